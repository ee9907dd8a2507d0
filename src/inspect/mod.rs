//! Read-only inspection and verification of a log that is not open. It takes no lock, changes
//! nothing, and works while another process writes to the log.

mod keys;
pub(crate) mod read_retry;
pub(crate) mod verify;
pub(crate) mod view;
