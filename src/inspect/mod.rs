//! Reads and verifies a log that is not open: without its lock, without changing it, and even while
//! another process writes to it.

pub(crate) mod recheck;
pub(crate) mod verify;
pub(crate) mod view;
