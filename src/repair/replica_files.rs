//! The files that keep a replica from voting after it has lost acknowledged records.
//!
//! | log | mark | acted on by |
//! |---|---|---|
//! | a host's of `seawall-replica` | `replica/truncated` | its next start, which takes new replica ids |
//! | any other Raft log | `lost-data` | its next open, which marks the groups |
//!
//! A mark is durable before the records are dropped. Every repair saves these files, so that its
//! undo restores the log together with the identity and the marks that it had.

use std::sync::Arc;

use super::undo_dir::{Layer, Manifest, create_empty, existing, fingerprint_of};
use crate::error::Result;
use crate::io::Disk;
use crate::wal::recovery::LOST_DATA;

const DIRECTORY: &str = "replica";
/// A host changes this file at every start.
const INCARNATIONS: &str = "incarnations";
const TRUNCATED: &str = "truncated";
/// Every Raft log has this directory, from its first open.
const SNAPSHOTS: &str = "snapshots";

pub(super) fn layer() -> Layer {
    Layer { directory: DIRECTORY.to_owned(), ending: String::new() }
}

/// Returns `None` if no host has run on the log.
pub(super) fn directory(disk: &Arc<dyn Disk>) -> Result<Option<Arc<dyn Disk>>> {
    existing(disk, Some(DIRECTORY))
}

/// Whether the log is a host's, which has not started since the repair of this manifest.
pub(super) fn has_no_new_start(disk: &Arc<dyn Disk>, manifest: &Manifest) -> bool {
    let path = format!("{DIRECTORY}/{INCARNATIONS}");
    let saved = manifest.entries.iter().find(|entry| entry.path() == path);
    let Some((saved, dir)) = saved.zip(directory(disk).ok().flatten()) else { return false };
    fingerprint_of(&dir, INCARNATIONS).is_ok_and(|present| present == saved.fingerprint)
}

/// Whether the directory shows that it holds Raft groups.
pub(super) fn is_raft_log(disk: &Arc<dyn Disk>) -> Result<bool> {
    Ok(existing(disk, Some(SNAPSHOTS))?.is_some())
}

/// Durably records that the log is about to lose records, if a host has run on it.
pub(super) fn mark_host(disk: &Arc<dyn Disk>) -> Result<()> {
    match directory(disk)? {
        Some(dir) => create_empty(&dir, TRUNCATED),
        None => Ok(()),
    }
}

/// Durably records that any group of a Raft log is about to lose records. A host's groups are not
/// marked, because its replicas must still vote for one that an operator has recovered.
pub(super) fn mark_all_groups(disk: &Arc<dyn Disk>) -> Result<()> {
    match directory(disk)? {
        Some(_) => Ok(()),
        None => create_empty(disk, LOST_DATA),
    }
}
