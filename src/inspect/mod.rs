//! Read-only inspection and verification of a log that is not open. It takes no lock, changes
//! nothing, and works while another process writes to the log.

mod keys;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost-only"))]
pub(crate) mod masked_disk;
pub(crate) mod read_retry;
pub(crate) mod verify;
pub(crate) mod view;
