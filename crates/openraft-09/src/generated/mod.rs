//! Copies of the files of `seawall-openraft` that do not depend on openraft's version.
//!
//! Do not edit them here. Edit the originals in `crates/openraft/src`, and run `.ci/copy`.

pub(crate) mod codec;
pub(crate) mod copy;
pub(crate) mod error;
pub(crate) mod log;
pub(crate) mod migrate;
pub(crate) mod options;
pub(crate) mod purge_gate;
pub(crate) mod raw;
pub(crate) mod snapshots;
pub(crate) mod store;
pub(crate) mod threads;
