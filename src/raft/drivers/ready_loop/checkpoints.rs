//! The calls with which an application answers [`Work::Checkpoint`](super::Work::Checkpoint).

use ::raft::RawNode;
use ::raft::eraftpb::ConfState;

use super::ReadyLoop;
use super::snapshots::outgoing::Compaction;
use crate::Flush;
use crate::raft::store::checkpoint::{Checkpoint, OwnedCheckpoint, save_all};
use crate::raft::{Error, Result, SafeStorage, SnapshotPolicy, SnapshotSink};

/// # Checkpoints
impl ReadyLoop {
    /// Sets how many bytes of entries are applied between two
    /// [`Work::Checkpoint`](super::Work::Checkpoint)s. If the last snapshot was larger, its size
    /// applies instead. In a log with several groups, each group's first interval is shortened by a
    /// different part, so that they do not all take their checkpoints at once.
    ///
    /// Without this call, the interval is 16 MiB. It also ends once all such groups of the log
    /// together have applied 0.5 to 1 GiB since it began, which limits what slow groups keep.
    ///
    /// The loop also asks for a checkpoint after each change of the members, and when a member
    /// waits for a snapshot that is corrupt, or older than it has requested.
    pub fn checkpoint_every(&mut self, bytes: u64) {
        self.requests.set_interval(bytes);
    }

    /// Saves `data`, the state machine as of the entry at `index`, as the group's snapshot, and
    /// compacts the log. It keeps `keep` entries up to `index`, so that a member that lags a little
    /// needs no snapshot. A leader also keeps the entries that a peer still needs: since the
    /// previous checkpoint, and up to 64 [intervals](ReadyLoop::checkpoint_every) after a snapshot
    /// that it has sent.
    ///
    /// Call it for each [`Work::Checkpoint`](super::Work::Checkpoint), and at any other time. As
    /// with `GroupStorage::checkpoint`, the call can be repeated, is durable when it returns, and
    /// is atomic. It does nothing at index 0, and it may do nothing while a replay has not reached
    /// the last change of the members.
    ///
    /// # Errors
    /// [`Error::SnapshotBeyondApplied`] for an index that was not handed out; otherwise as
    /// [`GroupStorage::checkpoint`](crate::raft::GroupStorage::checkpoint). The loop continues
    /// after an error, and repeats its request after an election timeout. That pause doubles with
    /// each further failure, up to five times.
    pub fn checkpoint(
        &mut self,
        raw: &RawNode<SafeStorage>,
        index: u64,
        data: impl AsRef<[u8]>,
        keep: u64,
    ) -> Result<()> {
        self.check(raw)?;
        let _attempt = self.requests.begin_attempt(index);
        let Some(members) = self.prepare_snapshot(index)? else { return Ok(()) };
        let compact_to = self.plan_compaction(raw, index, keep);
        let data = data.as_ref();
        let saved = save_all(&[Checkpoint {
            storage: self.writer.storage(),
            index,
            members: &members,
            data,
            compact_to,
        }]);
        if saved.as_ref().is_err_and(Error::is_full) {
            // A purge may refill the reserve for the next attempt.
            self.writer.purge_without_threads()?;
        }
        saved?;
        self.requests.note_snapshot_size(data.len());
        self.requests.note_checkpoint(index);
        self.writer.purge_without_threads()
    }

    /// A checkpoint for another thread to save. The loop compacts for it once it is saved. `None`
    /// if no snapshot is needed at this index.
    ///
    /// # Errors
    /// [`Error::SnapshotBeyondApplied`], [`Error::SnapshotsOnDemand`].
    #[doc(hidden)]
    pub fn begin_checkpoint(
        &mut self,
        index: u64,
        data: Vec<u8>,
        keep: u64,
    ) -> Result<Option<OwnedCheckpoint>> {
        let storage = self.writer.storage().clone();
        storage.shared().check_opener()?;
        if storage.snapshot_policy() == SnapshotPolicy::OnDemand {
            return Err(Error::SnapshotsOnDemand { group: storage.id() });
        }
        let attempt = self.requests.begin_attempt(index);
        let Some(members) = self.prepare_snapshot(index)? else { return Ok(None) };
        self.requests.note_snapshot_size(data.len());
        self.unsaved.retain(|earlier| earlier.index < index);
        self.unsaved.push(Compaction { index, keep, previous: storage.checkpoint_index() });
        Ok(Some(OwnedCheckpoint { storage, index, members, data, _attempt: attempt }))
    }

    /// Like [`ReadyLoop::checkpoint`], for a state that is already durable up to `index`: in a
    /// database that has synced, or in a finished [`ReadyLoop::snapshot_sink`]. It does not wait
    /// for a sync, nor under backpressure if the loop has a waker.
    ///
    /// After a database was given a [`Work::Restore`](super::Work::Restore), the group waits for
    /// this call.
    ///
    /// # Errors
    /// [`Error::SnapshotBeyondApplied`] for an index that was not handed out;
    /// [`Error::CompactBeyondSnapshot`] if the group keeps snapshots and has none at `index`;
    /// [`Error::Log`]. The loop continues after an error.
    pub fn checkpoint_durable(&mut self, raw: &RawNode<SafeStorage>, index: u64, keep: u64) -> Result<()> {
        self.check(raw)?;
        self.check_handed_out(index)?;
        if self.writer.install.confirm(index) {
            return Ok(());
        }
        let _attempt = self.requests.begin_attempt(index);
        let storage = self.writer.storage().clone();
        let Some(at) = storage.applied_position(index)? else { return Ok(()) };
        let is_database = storage.snapshot_policy() == SnapshotPolicy::OnDemand;
        let snapshot = storage.checkpoint_index();
        if !is_database && snapshot < index {
            return Err(Error::CompactBeyondSnapshot { group: storage.id(), index, snapshot });
        }
        self.requests.measure_snapshot_file(&storage);
        let compact_to = self.plan_compaction(raw, index, keep);
        self.writer.record_checkpoint(is_database.then_some(at), 0, compact_to)?;
        self.requests.note_checkpoint(index);
        Ok(())
    }

    /// Starts a snapshot as of `index` for a state that is too large for
    /// [`ReadyLoop::checkpoint`]. Any thread can write and finish the sink. Afterwards call
    /// [`ReadyLoop::checkpoint_durable`]. `None` if no snapshot is needed at this index. If the
    /// sink fails or is dropped, the loop asks again.
    ///
    /// # Errors
    /// As [`ReadyLoop::checkpoint`].
    pub fn snapshot_sink(&mut self, index: u64) -> Result<Option<SnapshotSink>> {
        let storage = self.writer.storage().clone();
        storage.shared().check_opener()?;
        let attempt = self.requests.begin_attempt(index);
        let Some(members) = self.record_applied(index)? else { return Ok(None) };
        match storage.snapshot_sink(index, &members) {
            Err(Error::SnapshotNotNewer { .. }) => Ok(None),
            sink => Ok(Some(sink?.holding(attempt))),
        }
    }

    /// Stores `index` as applied, so that the store accepts a snapshot there. Returns the members
    /// as of that index; `None` if a later checkpoint or change has replaced them.
    pub(in crate::raft) fn record_applied(&mut self, index: u64) -> Result<Option<ConfState>> {
        let Some(members) = self.prepare_snapshot(index)? else { return Ok(None) };
        let storage = self.writer.storage();
        let Some(at) = storage.applied_position(index)? else { return Ok(None) };
        if storage.applied().0 < index {
            // The record of the snapshot follows this batch in the log, and makes it durable.
            drop(storage.submit_until_admitted(Flush::WithNext, |batch| {
                batch.allow_reserve_up_to(storage.id(), index)?;
                batch.note_applied(storage.id(), at, &members)
            })?);
        }
        Ok(Some(members))
    }

    fn check_handed_out(&self, index: u64) -> Result<()> {
        // The state machine of a stopped loop may have missed work.
        self.writer.check_running()?;
        let applied = self.applied();
        if index > applied {
            return Err(Error::SnapshotBeyondApplied { group: self.writer.storage().id(), index, applied });
        }
        Ok(())
    }

    /// Writes what must precede a snapshot in the log, and returns the members as of its index.
    /// `None` if they are no longer known, because a later checkpoint or change has replaced them.
    fn prepare_snapshot(&mut self, index: u64) -> Result<Option<ConfState>> {
        self.check_handed_out(index)?;
        self.writer.write_bookkeeping_now()?;
        Ok(self.writer.members.at(index).cloned())
    }

    /// The last entry that a checkpoint at `index` compacts at once. If that leaves entries for the
    /// receiver of a snapshot, they are compacted when it has caught up.
    fn plan_compaction(&mut self, raw: &RawNode<SafeStorage>, index: u64, keep: u64) -> u64 {
        let previous = self.writer.storage().checkpoint_index();
        self.compaction_point(raw, Compaction { index, keep, previous })
    }

    fn compaction_point(&mut self, raw: &RawNode<SafeStorage>, compaction: Compaction) -> u64 {
        let interval = self.requests.interval();
        let point = self.outgoing.compaction_point(&raw.raft, compaction, interval);
        self.deferred = self.outgoing.keeps_from(&raw.raft, interval).map(|_| compaction);
        point
    }

    /// Compacts for a checkpoint that another thread has saved, or whose entries no receiver needs
    /// any more. An idle group would otherwise keep them until its next checkpoint.
    pub(super) fn compact_if_due(&mut self, raw: &RawNode<SafeStorage>) -> Result<()> {
        let saved = self.writer.storage().checkpoint_index();
        let newly_saved = self.unsaved.extract_if(.., |compaction| compaction.index <= saved).last();
        let is_released = self.outgoing.keeps_from(&raw.raft, self.requests.interval()).is_none();
        // The checkpoint of a deferred compaction may have failed.
        let released = self.deferred.take_if(|_| is_released).filter(|compaction| compaction.index <= saved);
        let Some(compaction) = newly_saved.or(released) else { return Ok(()) };
        self.requests.note_checkpoint(compaction.index);
        let compact_to = self.compaction_point(raw, compaction);
        // A repeated checkpoint has saved no snapshot, so its compaction completes nothing.
        let completed = if compaction.previous < compaction.index { compaction.index } else { 0 };
        match self.writer.record_checkpoint(None, completed, compact_to) {
            // A refused compaction is no reason to stop: the next checkpoint includes it.
            Err(e) if e.is_full() => Ok(()),
            recorded => recorded,
        }
    }
}
