//! Checkpoints: a snapshot of the state machine, and the compaction that it allows, in one step.
//!
//! **Invariant.** The snapshot's file is durable first, and nothing refers to it. One batch then
//! stores the applied index, the members, the reference to the file and the compaction. A crash
//! therefore leaves either the whole checkpoint, or a file that the next open deletes.

use std::sync::Arc;

use ::raft::eraftpb::ConfState;

use super::codec::state_fields;
use super::raft_shared::purpose_of_checkpoint;
use super::snapshot::{Meta, NewFiles};
use super::state::{SnapshotRef, Snapshots};
use super::storage::{GroupStorage, last};
use crate::groups::Position;
use crate::raft::error::{Error, Result};
use crate::{Flush, Lsn, Ticket};

/// A snapshot to save, and the last entry to compact with it.
pub(in crate::raft) struct Checkpoint<'a> {
    pub(in crate::raft) storage: &'a GroupStorage,
    pub(in crate::raft) index: u64,
    pub(in crate::raft) members: &'a ConfState,
    pub(in crate::raft) data: &'a [u8],
    pub(in crate::raft) compact_to: u64,
}

/// A checkpoint that any thread can save later. It compacts nothing, because raft's log must not
/// change during a call of raft.
pub struct OwnedCheckpoint {
    pub(in crate::raft) storage: GroupStorage,
    pub(in crate::raft) index: u64,
    pub(in crate::raft) members: ConfState,
    pub(in crate::raft) data: Vec<u8>,
    /// Tells a `ReadyLoop` that its checkpoint is still being saved.
    pub(in crate::raft) _attempt: Arc<()>,
}

impl OwnedCheckpoint {
    /// Saves checkpoints of one log with shared syncs, as its snapshot thread does. A simulation
    /// calls this at a time of its own choice.
    ///
    /// # Errors
    /// The first error of a checkpoint. The others may have been saved.
    pub fn save_together(checkpoints: &[OwnedCheckpoint]) -> Result<()> {
        save_all(&checkpoints.iter().map(OwnedCheckpoint::borrow).collect::<Vec<_>>())
    }

    pub(in crate::raft) fn borrow(&self) -> Checkpoint<'_> {
        Checkpoint {
            storage: &self.storage,
            index: self.index,
            members: &self.members,
            data: &self.data,
            compact_to: 0,
        }
    }
}

/// A checkpoint whose file is written. It has none if the group's snapshot covers it already.
struct Written<'a> {
    /// The checkpoint's position among those that are saved together.
    position: usize,
    checkpoint: &'a Checkpoint<'a>,
    at: Position,
    file: Option<SnapshotRef>,
}

/// Saves checkpoints of any number of groups of one log, which share their syncs. One that fails
/// does not stop the others. Returns the first error. The caller must know that each index is
/// committed.
pub(in crate::raft) fn save_all(checkpoints: &[Checkpoint<'_>]) -> Result<()> {
    match save_each(checkpoints).into_iter().next() {
        Some(failure) => Err(failure.error),
        None => Ok(()),
    }
}

/// A checkpoint that was not saved, by its position among the others.
pub(super) struct Unsaved {
    pub(super) position: usize,
    pub(super) error: Error,
}

/// Like [`save_all`], but returns all errors, in the order in which they occurred.
pub(super) fn save_each(checkpoints: &[Checkpoint<'_>]) -> Vec<Unsaved> {
    let Some(shared) = checkpoints.first().map(|first| first.storage.shared()) else { return Vec::new() };
    if let Err(error) = shared.check_opener() {
        return (0..checkpoints.len()).map(|position| Unsaved { position, error: error.clone() }).collect();
    }
    let mut unsaved = Vec::new();
    let mut files = NewFiles::default();
    let mut all = Vec::new();
    for (position, checkpoint) in checkpoints.iter().enumerate() {
        match checkpoint.write(position, &mut files) {
            Ok(written) => all.extend(written),
            Err(error) => unsaved.push(Unsaved { position, error }),
        }
    }
    if let Err(e) = files.sync() {
        for written in &all {
            written.discard();
            unsaved.push(Unsaved { position: written.position, error: e.clone().into() });
        }
        return unsaved;
    }
    let mut tickets = Vec::new();
    for written in &all {
        match written.submit() {
            Ok(ticket) => tickets.push((written.position, ticket)),
            Err(error) => unsaved.push(Unsaved { position: written.position, error }),
        }
    }
    for (position, ticket) in tickets {
        if let Err(e) = ticket.wait() {
            unsaved.push(Unsaved { position, error: e.into() });
        }
    }
    shared.sweep_after_saving();
    unsaved
}

impl Checkpoint<'_> {
    /// `None` if there is nothing to do.
    fn write(&self, position: usize, files: &mut NewFiles) -> Result<Option<Written<'_>>> {
        let Some(at) = self.storage.applied_position(self.index)? else { return Ok(None) };
        let meta = Meta { group: self.storage.id(), at, conf: self.members };
        let mut file = None;
        if self.storage.lacks_snapshot(&meta)? {
            let shared = self.storage.shared();
            let write = || files.write(shared.snapshots(), &meta, self.data);
            file = Some(shared.write_snapshot_file(
                self.storage.as_group(),
                at.index,
                self.compact_to,
                self.data.len(),
                write,
            )?);
        }
        Ok(Some(Written { position, checkpoint: self, at, file }))
    }
}

impl Written<'_> {
    fn submit(&self) -> Result<Ticket> {
        let Checkpoint { storage, members, compact_to, .. } = *self.checkpoint;
        let group = storage.id();
        let mut is_referenced = false;
        let submitted = storage.submit_until_admitted(Flush::ByCaller, |batch| {
            let reached = if self.file.is_some() { self.at.index } else { compact_to };
            batch.allow_reserve_for(purpose_of_checkpoint(storage.as_group(), reached, compact_to));
            batch.note_applied(group, self.at, members)?;
            is_referenced = self.file.map_or(Ok(false), |file| batch.refer_to_file(group, file))?;
            batch.compact(group, compact_to)
        });
        if submitted.is_err() || !is_referenced {
            self.discard();
        }
        submitted
    }

    fn discard(&self) {
        let storage = self.checkpoint.storage;
        self.file.inspect(|file| storage.shared().snapshots().discard(storage.id(), *file, Lsn::ZERO));
    }
}

impl GroupStorage {
    /// Saves `data`, the state machine as of the entry at `index`, as the group's snapshot, and
    /// compacts the log up to `keep` entries before that index. `conf_state` is the group's members
    /// as of that entry. The checkpoint is durable when this returns, and a crash leaves all or
    /// nothing of it.
    ///
    /// The call can be repeated. If the group already has a snapshot at `index` or above, `data` is
    /// ignored, and the call only compacts. At index 0 it does nothing. Call it on the thread that
    /// drives raft.
    ///
    /// `index` is the state machine's position, so raft must have handed that entry out as
    /// committed. The stored commit index rises to it, if necessary.
    ///
    /// The next [purge](crate::raft::RaftLog::purge) frees the disk space of the compacted entries.
    /// With a [`ReadyLoop`](crate::raft::ReadyLoop), use its own `checkpoint`, which knows the
    /// members. On a full disk, a small snapshot's file gets its space from the log's reserve.
    ///
    /// # Errors
    /// [`Error::AppliedBeyondCommit`] for an entry that is not known to be committed;
    /// [`Error::EmptyConfState`], [`Error::SnapshotsOnDemand`], [`Error::NoSuchGroup`];
    /// [`Error::Log`] when it cannot be written.
    pub fn checkpoint(
        &self,
        index: u64,
        conf_state: &ConfState,
        data: impl AsRef<[u8]>,
        keep: u64,
    ) -> Result<()> {
        self.shared().check_opener()?;
        self.check_committed(index)?;
        let compact_to = index.saturating_sub(keep);
        save_all(&[Checkpoint { storage: self, index, members: conf_state, data: data.as_ref(), compact_to }])
    }

    /// A checkpoint stores its index as committed, so the caller's word is not enough: an entry
    /// that another leader replaces would stay in the snapshot.
    fn check_committed(&self, index: u64) -> Result<()> {
        let group = self.id();
        let commit = state_fields::commit_of(self.read()?.state());
        if index <= commit || self.as_group().is_durably_committed(index) {
            return Ok(());
        }
        Err(Error::AppliedBeyondCommit { group, index, commit })
    }

    /// The index of the group's newest checkpoint; 0 without one.
    pub(in crate::raft) fn checkpoint_index(&self) -> u64 {
        self.read().map_or(0, |group| state_fields::fixed_of(group.state()).checkpoint_index())
    }

    /// The position of an entry that a state machine has applied. `None` for index 0, and for an
    /// entry before the compaction point, which an earlier checkpoint covers.
    pub(in crate::raft) fn applied_position(&self, index: u64) -> Result<Option<Position>> {
        let group = self.read()?;
        if index > last(&group).index {
            let applied = state_fields::fixed_of(group.state()).applied.index;
            return Err(Error::SnapshotBeyondApplied { group: self.id(), index, applied });
        }
        Ok(group.term(index).filter(|_| index > 0).map(|term| Position { index, term }))
    }

    /// Whether a snapshot with this metadata would be newer than the group's, or replace a corrupt
    /// one.
    fn lacks_snapshot(&self, meta: &Meta<'_>) -> Result<bool> {
        let group = self.id();
        let index = meta.at.index;
        let Snapshots::Kept(newest) = state_fields::fixed_of(self.read()?.state()).snapshots else {
            return Err(Error::SnapshotsOnDemand { group });
        };
        if meta.conf.voters.is_empty() {
            return Err(Error::EmptyConfState { group, index });
        }
        let is_corrupt = self.as_group().corrupt_file().is_some();
        let covers = |file: SnapshotRef| file.at.index > index || (file.at.index == index && !is_corrupt);
        Ok(!newest.is_some_and(covers))
    }
}
