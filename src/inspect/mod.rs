//! Read-only inspection and verification of a log that is not open. It takes no lock, changes
//! nothing, and works while another process writes to the log.
//!
//! Begin with [`LogView`](crate::LogView), which returns a [`SegmentReader`] for each segment, or
//! with [`seawall::verify`](crate::verify). [`groups::inspect`](crate::groups::inspect) and
//! `raft::inspect` also interpret the records of their layers.

mod keys;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost-only"))]
pub(crate) mod masked_disk;
pub(crate) mod read_retry;
pub(crate) mod verify;
pub(crate) mod view;

pub use crate::wal::segment::{RecordHead, SegmentReader};
#[doc(hidden)]
pub use verify::damage_under;
pub use verify::{SegmentCheck, verify_on, verify_on_with};
