//! Removes the bytes of dropped records from a log's files.
//!
//! A purge only marks records as dead. Their bytes stay until their segment is freed, and then in a
//! spare file until it is overwritten, which in a quiet log is never. Segments are immutable and
//! freed oldest first, so the only way to remove a record is to rewrite the live ones around it.
//!
//! **Invariant.** Every file that existed at the start is durably deleted, or named in the result.

use std::path::PathBuf;

use super::reencrypt::rewrite_all;
use super::restore_quarantined;
use crate::groups::store::Store;
use crate::groups::types::error::Result;

/// The result of [`GroupLog::erase`](crate::groups::GroupLog::erase).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Erased {
    /// The files and directories that may still have dropped records: held and quarantined
    /// segments, undo directories, logs that were set aside, and files on a failed disk. If this is
    /// empty, none is left in the log's directory or its standby's.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::paths"))]
    pub remaining: Vec<PathBuf>,
}

pub(in crate::groups) fn erase(store: &Store, write_filler: &dyn Fn() -> Result<()>) -> Result<Erased> {
    restore_quarantined(store)?;
    let first_clean = rewrite_all(store, write_filler)?;
    Ok(Erased { remaining: store.wal.files_from_before(first_clean) })
}
