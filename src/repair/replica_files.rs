//! The files in which a host of `seawall-replica` keeps the identity of its replicas. Every repair
//! saves them, so that its undo restores the log together with the identity that it had.

use std::sync::Arc;

use super::undo_dir::{Layer, Manifest, existing, fingerprint_of};
use crate::error::Result;
use crate::io::Disk;
use crate::wal::recovery::HOST_DIRECTORY;

/// A host changes this file at every start.
const INCARNATIONS: &str = "incarnations";
/// Every Raft log has this directory, from its first open.
const SNAPSHOTS: &str = "snapshots";

pub(super) fn layer() -> Layer {
    Layer { directory: HOST_DIRECTORY.to_owned(), ending: String::new() }
}

/// Returns `None` if no host has run on the log.
pub(super) fn directory(disk: &Arc<dyn Disk>) -> Result<Option<Arc<dyn Disk>>> {
    existing(disk, Some(HOST_DIRECTORY))
}

/// Whether the log is a host's, which has not started since the repair of this manifest.
pub(super) fn has_no_new_start(disk: &Arc<dyn Disk>, manifest: &Manifest) -> bool {
    let path = format!("{HOST_DIRECTORY}/{INCARNATIONS}");
    let saved = manifest.entries.iter().find(|entry| entry.path() == path);
    let Some((saved, dir)) = saved.zip(directory(disk).ok().flatten()) else { return false };
    fingerprint_of(&dir, INCARNATIONS).is_ok_and(|present| present == saved.fingerprint)
}

/// Whether the directory shows that it holds Raft groups.
pub(super) fn is_raft_log(disk: &Arc<dyn Disk>) -> Result<bool> {
    Ok(existing(disk, Some(SNAPSHOTS))?.is_some())
}
