//! Finds, lists and replaces the corrupt entries and snapshots of a [`GroupStorage`].

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ::raft::eraftpb::{Entry, SnapshotMetadata};

use super::codec::{entry, state_fields};
use super::log::RaftLog;
use super::state::SnapshotRef;
use super::storage::GroupStorage;
use crate::groups::raft_interface::{FileReference, ScrubFiles, ScrubSchedule, is_unreadable};
use crate::groups::{Group, Position, ScrubReport};
use crate::raft::error::{Error, Result};
use crate::util::trace::event;

impl GroupStorage {
    /// Index and term of the entries that are known to be corrupt: see [`Group::corrupt_entries`].
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn corrupt_entries(&self) -> Result<Vec<(u64, u64)>> {
        Ok(self.as_group().corrupt_entries()?.into_iter().map(|at| (at.index, at.term)).collect())
    }

    /// Reads all entries of the group, and then returns [`GroupStorage::corrupt_entries`].
    ///
    /// # Errors
    /// As [`Group::find_corrupt_entries`].
    pub fn find_corrupt_entries(&self) -> Result<Vec<(u64, u64)>> {
        self.as_group().find_corrupt_entries()?;
        self.corrupt_entries()
    }

    /// Replaces a corrupt entry with another member's copy: see [`Group::replace`]. The group's
    /// node may be running.
    ///
    /// # Errors
    /// As [`Group::replace`].
    pub fn replace_entry(&self, copy: &Entry) -> Result<bool> {
        let (kind, payload) = entry::encode(copy);
        Ok(self.as_group().replace(Position { index: copy.index, term: copy.term }, kind, &payload)?)
    }

    /// Index and term of the newest snapshot, if it is known to be corrupt. A replacement may then
    /// be saved at any applied index from the compaction point on, even if that is not above the
    /// corrupt snapshot's index.
    #[must_use]
    pub fn corrupt_snapshot(&self) -> Option<(u64, u64)> {
        let at = self.shared().is_here().then(|| self.as_group().corrupt_file())??;
        Some((at.index, at.term))
    }

    /// Reads the newest snapshot to its end, and then returns [`GroupStorage::corrupt_snapshot`]. A
    /// missing file and an unreadable sector count as corruption.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the file cannot be opened.
    pub fn find_corrupt_snapshot(&self) -> Result<Option<(u64, u64)>> {
        if let Some(file) = self.snapshot_ref()? {
            let verified = self.shared().snapshots().verify(self.id(), file);
            verified.or_else(|e| record_snapshot_error(self.as_group(), file, e))?;
        }
        Ok(self.corrupt_snapshot())
    }

    /// Replaces a corrupt snapshot with another member's. The replacement's last entry must be
    /// applied on this member, and must be in the log or be the last compacted one. The snapshot is
    /// durable when this returns. Returns `false`, and changes nothing, if the group's snapshot is
    /// intact.
    ///
    /// # Errors
    /// [`Error::TermMismatch`], and those of [`GroupStorage::save_snapshot`]; [`Error::Log`] also
    /// when `data` cannot be read.
    pub fn replace_snapshot(&self, metadata: &SnapshotMetadata, mut data: impl Read) -> Result<bool> {
        if self.corrupt_snapshot().is_none() && self.find_corrupt_snapshot()?.is_none() {
            return Ok(false);
        }
        let group = self.id();
        let index = metadata.index;
        let term = metadata.term;
        let mut sink = self.snapshot_sink(index, metadata.get_conf_state())?;
        if let Some(expected) = self.read()?.term(index).filter(|expected| *expected != term) {
            return Err(Error::TermMismatch { group, index, term, expected });
        }
        let dir = self.shared().wal().disk().path();
        io::copy(&mut data, &mut sink).map_err(crate::Error::at("copy a snapshot into", dir))?;
        sink.finish().map(|()| true)
    }
}

/// Whether an error from reading a snapshot means that its file is corrupt. A failure to open the
/// file, a lack of memory or a timeout says nothing about the stored bytes.
pub(in crate::raft) fn shows_corrupt_snapshot(error: &crate::Error) -> bool {
    use io::ErrorKind::{Interrupted, OutOfMemory, TimedOut, WouldBlock};
    let is_transient = matches!(error.io_kind(), Some(Interrupted | OutOfMemory | TimedOut | WouldBlock));
    is_unreadable(error) && !is_transient && !matches!(error, crate::Error::Io { op, .. } if *op != "read")
}

/// Records that a snapshot is corrupt if `error` says so, and otherwise returns the error.
pub(super) fn record_snapshot_error(group: &Group, file: SnapshotRef, error: crate::Error) -> Result<()> {
    if !shows_corrupt_snapshot(&error) {
        return Err(error.into());
    }
    event!(warn, target: "seawall::raft", group = group.id(), error = error.to_string(), "found a corrupt snapshot");
    mark_snapshot(group, file);
    Ok(())
}

/// Records that a snapshot is corrupt, unless another one has replaced it.
pub(in crate::raft) fn mark_snapshot(group: &Group, file: SnapshotRef) {
    if group.read().is_ok_and(|contents| state_fields::fixed_of(contents.state()).snapshot() == Some(file)) {
        let value = state_fields::snapshot(file);
        group.mark_corrupt_file(&FileReference {
            field: state_fields::SNAPSHOT,
            at: value.at,
            bytes: value.bytes.to_vec(),
        });
    }
}

/// # Scrubbing
impl RaftLog {
    /// Makes one pass of the [scrubber](crate::raft::RaftOptions::scrub) on this thread, at full
    /// speed.
    ///
    /// # Errors
    /// As [`GroupLog::scrub`](crate::groups::GroupLog::scrub).
    pub fn scrub(&self) -> Result<ScrubReport> {
        Ok(self.shared().log().scrub_with(Some(&self.snapshot_scrubber()))?)
    }

    /// Starts the scrubber as [`RaftOptions::scrub`](crate::raft::RaftOptions::scrub) does, unless
    /// it already runs. It runs until the log is closed.
    ///
    /// # Errors
    /// [`Error::Log`] for a rate or an interval of 0, or if the thread cannot be started.
    pub fn scrub_in_background(&self, bytes_per_second: u64, interval: Duration) -> Result<()> {
        let schedule = ScrubSchedule { bytes_per_second, interval };
        schedule.check()?;
        Ok(self.shared().log().start_scrubber(schedule, Some(self.snapshot_scrubber()))?)
    }

    fn snapshot_scrubber(&self) -> ScrubFiles {
        let snapshots = Arc::clone(self.shared().snapshots());
        Arc::new(move |group, pace, is_stopped| {
            let file = state_fields::fixed_of(group.read().ok()?.state()).snapshot()?;
            let error = snapshots
                .scrub(group.id(), file, pace)
                .err()
                .filter(|_| !is_stopped.load(Ordering::Relaxed))?;
            record_snapshot_error(group, file, error.clone()).ok()?;
            // A newer snapshot may have replaced the file meanwhile.
            group.corrupt_file().map(|_| error)
        })
    }

    /// Whether the log still has a corrupt segment that [`RaftLog::purge`] has yet to free: see
    /// [`GroupLog::has_corrupt_segment`](crate::groups::GroupLog::has_corrupt_segment).
    #[must_use]
    pub fn has_corrupt_segment(&self) -> bool {
        self.shared().log().has_corrupt_segment()
    }
}
