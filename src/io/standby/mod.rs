//! I/O for a log with a standby directory: the two directories, timeouts for calls that may hang, and
//! the watchdog that takes over from a thread that is stuck in such a call.

pub(super) mod dirs;
pub(super) mod pair;
pub(super) mod timeout;
pub(super) mod watchdog;
