//! Key rotation for a Raft log, which has snapshot files beside its segments.

use super::log::RaftLog;
use super::raft_shared::Replaces;
use super::snapshot::{FileWriter, Meta, SnapshotSource};
use super::storage::GroupStorage;
use crate::error::KeyId;
use crate::raft::error::{Error, Result};
use crate::wal::codec::cipher::{KeyUsage, Scope};

/// # Encryption
impl RaftLog {
    /// The encryption keys that the log's segments and snapshots need. It syncs the log and reads
    /// all records.
    ///
    /// # Errors
    /// [`Error::Log`] when a file cannot be read, a snapshot is missing, or corruption may hide a
    /// key.
    pub fn key_usage(&self) -> Result<KeyUsage> {
        self.wal().keys().search(Scope::WithSnapshots, || self.search_segments_and_snapshots())
    }

    fn search_segments_and_snapshots(&self) -> Result<KeyUsage> {
        // The segments first: that includes the keys of the snapshots that are being written.
        let mut usage = self.wal().key_usage()?;
        self.shared().sweep_snapshots();
        self.shared().snapshots().add_key_usage(&mut usage)?;
        // A missing snapshot needs its key again once it is put back.
        for group in self.groups().into_iter().filter_map(|id| self.group(id)) {
            match group.open_snapshot() {
                Ok(_) | Err(Error::NoSuchGroup { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(usage)
    }

    /// Rewrites all entries, states and snapshots under the current encryption key, and returns the
    /// keys that are still needed: see [`GroupLog::reencrypt`](crate::groups::GroupLog::reencrypt).
    /// Nodes keep running.
    ///
    /// # Errors
    /// As [`GroupLog::reencrypt`](crate::groups::GroupLog::reencrypt), and for a corrupt snapshot.
    pub fn reencrypt(&self) -> Result<KeyUsage> {
        let current = self.shared().log().current_key()?;
        for group in self.groups().into_iter().filter_map(|id| self.group(id)) {
            match reencrypt_snapshot(&group, current) {
                // The group was removed meanwhile, or has got a newer snapshot.
                Ok(()) | Err(Error::NoSuchGroup { .. } | Error::SnapshotNotNewer { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        self.shared().log().reencrypt_segments()?;
        // This removes the replaced snapshots, which a crash must not bring back.
        let usage = self.key_usage()?;
        self.shared().snapshots().sync_removals()?;
        Ok(usage)
    }
}

/// Copies the group's snapshot into a new file, and makes the group refer to that.
fn reencrypt_snapshot(group: &GroupStorage, current: KeyId) -> Result<()> {
    let is_outdated = |source: &SnapshotSource| source.key() != Some(current) || !source.must_be_encrypted();
    let Some(mut source) = group.open_snapshot()?.filter(is_outdated) else {
        return Ok(());
    };
    let old = source.reference();
    let meta = Meta { group: group.id(), at: old.at, conf: source.conf_state() };
    let mut writer = FileWriter::create(group.shared().snapshots(), &meta)?;
    source.for_each_chunk(|chunk| writer.take_all(chunk))?;
    group.shared().commit_snapshot(group.as_group(), Replaces::Original(old), writer.finish()?)
}
