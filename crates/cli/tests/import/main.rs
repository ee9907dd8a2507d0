//! `seawall import-raft-engine`. A program of its own: a process that another test starts would inherit raft-engine's lock.
#![cfg(feature = "import-raft-engine")]

mod import_support;

mod convert;
mod random_histories;
