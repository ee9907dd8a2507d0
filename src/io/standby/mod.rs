//! I/O for a log with a standby: the two directories, timeouts for calls that may stall, and the
//! watchdog that takes over from a thread that is stuck in such a call.

pub(super) mod dirs;
pub(super) mod pair;
pub(super) mod timeout;
pub(super) mod watchdog;
