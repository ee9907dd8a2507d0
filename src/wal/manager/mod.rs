//! Upkeep: makes the next segment, names in the superblock what belongs to the log, and frees or reuses the rest.
//!
//! Everything here is off the commit path. The *segment manager* prepares the next segment, writes the superblock
//! after a rotation, and gives ended segments their footers; the commit path runs it in a thread of its own. Releases
//! run on the caller's thread.
//!
//! **Order of a release.** The superblock that names the new oldest segment is durable before any older file is
//! touched: a crash in between leaves files that the next open removes, never a log whose oldest segment is missing
//! unexplained. The newest segment with a durable block is never released: it records where the log ends.

mod disk_full;
mod file_check;
mod hold;
mod jobs;
mod preallocate;
mod recycler;
mod segment_manager;
mod segment_size;
mod standby;
mod table;
mod work;

pub use hold::Hold;
pub(crate) use hold::Holds;
pub(crate) use preallocate::random_salt;
pub(crate) use recycler::ReleasedSegment;
pub(crate) use segment_manager::{SegmentManager, SegmentManagerParts};
pub(crate) use table::SegmentTable;
