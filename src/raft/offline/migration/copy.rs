//! Copies one group from any `raft::Storage`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use ::raft::eraftpb::{Entry, Snapshot};
use ::raft::{GetEntriesContext, Storage, StorageError};

use super::{MigrationError, Progress, Result, SnapshotProblem};
use crate::Flush;
use crate::groups::Position;
use crate::raft::store::snapshot::Meta;
use crate::raft::{Error, GroupStorage, RaftLog, SnapshotPolicy};

/// The maximum bytes of entries that are read at once.
const CHUNK: u64 = 1 << 20;

/// A generous bound on the log's overhead per entry.
const OVERHEAD: u64 = 128;

/// A group in the store that a node migrates from.
#[derive(Debug)]
pub struct OldGroup<'a, S> {
    /// The group's id in the new log.
    pub id: u64,
    /// The group's storage. Its `initial_state` must give the members as of `applied`.
    pub storage: &'a S,
    /// The index that the group's state machine has durably applied.
    pub applied: u64,
}

impl<S: Storage> OldGroup<'_, S> {
    fn read<T>(&self, call: impl FnOnce(&S) -> ::raft::Result<T>) -> Result<T> {
        call(self.storage).map_err(|e| MigrationError::OldStore { group: self.id, source: Arc::new(e) })
    }

    pub(super) fn progress(&self) -> Result<Progress> {
        let hard = self.read(S::initial_state)?.hard_state;
        let first = self.read(S::first_index)?;
        let last = self.read(S::last_index)?;
        // Report 0 for an empty log. Its last index may be that of the state machine's snapshot,
        // which can advance although the old store has not changed.
        Ok(Progress { term: hard.term, vote: hard.vote, last: if first <= last { last } else { 0 } })
    }

    /// Copies the group into `log`, without its snapshot. The caller syncs once for all groups.
    pub(super) fn copy_to(&self, log: &RaftLog) -> Result<()> {
        let group = self.id;
        let applied = self.applied;
        let mut state = self.read(S::initial_state)?;
        let first = self.read(S::first_index)?;
        let last = self.read(S::last_index)?;
        let compacted = first.saturating_sub(1);
        if !(compacted..=last).contains(&applied) {
            return Err(
                Error::AppliedOutOfRange { group, index: applied, lowest: compacted, highest: last }.into()
            );
        }
        let start = self.start(first, log)?;
        let compacted = start.index;
        let new = log.submit_group(group, start, &state.conf_state)?;
        let mut copied = compacted;
        while copied < last {
            copied += self.copy_chunk(&new, copied + 1, last)?;
        }
        // The HardState comes last, because entries at or below the commit index are refused.
        state.hard_state.commit = state.hard_state.commit.max(applied);
        let mut batch = log.batch();
        batch.set_hard_state(group, &state.hard_state)?;
        if applied > compacted {
            batch.set_conf_state(group, applied, &state.conf_state)?;
            batch.set_applied(group, applied, self.read(|old| old.term(applied))?)?;
        }
        drop(log.submit_with(batch, Flush::WithNext)?);
        Ok(())
    }

    /// The position after which the new log begins. Raft needs the term of the entry before the
    /// first, but `MemStorage` and stores like it forget that term when they compact.
    ///
    /// The snapshot may have the term. Otherwise the first entry itself is left out, but only if no
    /// state machine can need it, because a log cannot grow at its start later.
    fn start(&self, first: u64, log: &RaftLog) -> Result<Position> {
        let index = first.saturating_sub(1);
        if index == 0 {
            return Ok(Position::default());
        }
        match self.storage.term(index) {
            Err(::raft::Error::Store(StorageError::Compacted | StorageError::Unavailable)) => {}
            term => return Ok(Position { index, term: self.read(|_| term)? }),
        }
        if keeps_snapshots(log) {
            let snapshot = self.snapshot(|at| at.index >= index && at.term != 0)?;
            let metadata = snapshot.get_metadata();
            if metadata.index == index {
                return Ok(Position { index, term: metadata.term });
            }
        }
        if self.applied < first {
            return Err(MigrationError::UnknownTerm { group: self.id, index });
        }
        Ok(Position { index: first, term: self.read(|old| old.term(first))? })
    }

    /// The snapshot that the old store would send to a lagging voter, at a position that `fits`.
    fn snapshot(&self, fits: impl Fn(Position) -> bool) -> Result<Snapshot> {
        let members = self.read(S::initial_state)?.conf_state;
        let mut problem = SnapshotProblem::NoVoter;
        // A store may serve only the members that its snapshot lists, who may have changed since.
        for &voter in members.voters.iter().chain(&members.voters_outgoing) {
            match self.snapshot_for(voter, &fits) {
                Ok(snapshot) => return Ok(snapshot),
                Err(found) => problem = found,
            }
            if matches!(problem, SnapshotProblem::Panicked) {
                break;
            }
        }
        Err(MigrationError::NoSnapshot { group: self.id, problem })
    }

    fn snapshot_for(&self, voter: u64, fits: impl Fn(Position) -> bool) -> Result<Snapshot, SnapshotProblem> {
        // A store that never had to send a snapshot may not implement the call.
        let snapshot = match catch_unwind(AssertUnwindSafe(|| self.storage.snapshot(0, voter))) {
            Ok(Ok(snapshot)) => snapshot,
            Ok(Err(e)) => return Err(SnapshotProblem::Failed(Arc::new(e))),
            Err(_) => return Err(SnapshotProblem::Panicked),
        };
        let metadata = snapshot.get_metadata();
        // `MemStorage` makes up a snapshot without data, whatever the state machine holds.
        if snapshot.data.is_empty() || metadata.get_conf_state().voters.is_empty() {
            return Err(SnapshotProblem::Empty);
        }
        if !fits(Position { index: metadata.index, term: metadata.term }) {
            return Err(SnapshotProblem::NotInLog { index: metadata.index, term: metadata.term });
        }
        Ok(snapshot)
    }

    /// Copies a snapshot that the copied entries continue from. The applied index stays the
    /// application's, even if the snapshot is ahead of it.
    pub(super) fn copy_snapshot_to(&self, log: &RaftLog) -> Result<()> {
        let group = self.id;
        let new = log.group(group).ok_or(Error::NoSuchGroup { group })?;
        // A log that begins at entry 1 rebuilds the state without a snapshot.
        if new.recovered().first_index == 1 || !keeps_snapshots(log) {
            return Ok(());
        }
        let snapshot =
            self.snapshot(|at| new.applied_position(at.index).is_ok_and(|found| found == Some(at)))?;
        let metadata = snapshot.get_metadata();
        let at = Position { index: metadata.index, term: metadata.term };
        let conf = metadata.get_conf_state();
        // If this fails, the next attempt removes the group, and the next open the file.
        let file = new.shared().snapshots().write(&Meta { group, at, conf }, &snapshot.data)?;
        let mut batch = log.batch();
        batch.set_commit(group, new.recovered().commit.max(at.index))?;
        batch.refer_to_file(group, file)?;
        log.commit(batch)?;
        Ok(())
    }

    /// Copies and compares some of the entries from `first` to `last`, and returns their number.
    fn copy_chunk(&self, new: &GroupStorage, first: u64, last: u64) -> Result<u64> {
        let log = new.log();
        let blocking = || GetEntriesContext::empty(false);
        let bytes = CHUNK.min(log.wal().max_batch_size() / 4);
        let end = last.min(first.saturating_add(bytes / OVERHEAD)).saturating_add(1);
        let entries = self.read(|old| old.entries(first, end, bytes, blocking()))?;
        let differs = MigrationError::Differs { group: self.id, index: first };
        if entries.first().is_none_or(|entry| entry.index != first) {
            return Err(differs);
        }
        let mut batch = log.batch();
        batch.append(self.id, &entries)?;
        drop(log.submit_with(batch, Flush::WithNext)?);
        let count = entries.len() as u64;
        match new.entries(first, first + count, None, blocking()) {
            Ok(copy) if copy.iter().map(stored_fields).eq(entries.iter().map(stored_fields)) => Ok(count),
            _ => Err(differs),
        }
    }
}

fn keeps_snapshots(log: &RaftLog) -> bool {
    log.shared().providers().policy() == SnapshotPolicy::Kept
}

/// Every field but the deprecated `sync_log`.
fn stored_fields(entry: &Entry) -> impl PartialEq + '_ {
    (entry.index, entry.term, entry.entry_type, &entry.data, &entry.context)
}
