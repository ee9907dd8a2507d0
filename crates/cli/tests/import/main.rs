//! Tests of `seawall import-raft-engine`, and the comparison with raft-engine. They are a separate
//! binary, because a process spawned by another test would inherit raft-engine's lock.
#![cfg(feature = "import-raft-engine")]

mod import_support;
#[cfg(target_os = "linux")]
#[path = "../tool/read_counts.rs"]
mod read_counts;

mod convert;
#[cfg(target_os = "linux")]
mod costs;
mod differential;
mod random_histories;
