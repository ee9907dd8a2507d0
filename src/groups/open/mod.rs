//! The groups in memory follow the log: replay at open, and summaries as segments are sealed.

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost-only"))]
pub(super) mod field_positions;
pub(super) mod replay;
pub(super) mod summarizer;
