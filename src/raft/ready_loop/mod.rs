//! `ReadyLoop`: handles the Readys of a `RawNode` that the application owns.
//!
//! ```text
//!   the application ── tick, step, propose ──> RawNode ── Ready ──> ReadyLoop ──> RaftLog
//!          ^                                                            │
//!          └──────────── Work: Send, Apply, Restore, Checkpoint ────────┘
//! ```
//!
//! | module | job |
//! |---|---|
//! | `start` | the checks before raft starts |
//! | `writer` | writes each Ready, and queues the work that it releases |
//! | `oversized`, `install` | the Readys that need more than one batch |
//! | `joining` | makes a new member wait for a snapshot |
//! | `checkpoint_policy` | when to ask for a checkpoint, and how far to compact |
//! | `snapshot_deadlines` | sends a lost snapshot again |

mod checkpoint_policy;
mod install;
mod joining;
mod oversized;
mod snapshot_deadlines;
mod start;
mod work;
mod writer;

use std::future::poll_fn;
use std::task::{Poll, Waker};

use ::raft::eraftpb::{ConfState, Message, MessageType, SnapshotMetadata};
use ::raft::{Config, RawNode};
use slog::Logger;

use self::checkpoint_policy::CheckpointPolicy;
use self::snapshot_deadlines::SnapshotDeadlines;
use self::writer::ReadyWriter;
use super::driving::batching;
use super::driving::guards::may_advance_apply;
use super::raft_shared::Drive;
use super::{
    Error, GroupStorage, ReceivedSnapshot, Result, SafeStorage, SnapshotPolicy, SnapshotSink, Start,
    StartProblem,
};
use crate::Flush;
use crate::groups::Position;

pub use self::work::Work;

/// The Ready loop for one `RawNode`, which stays yours.
///
/// Call `tick`, `step`, `propose` and the like on the `RawNode` as before. Afterwards, call
/// [`ReadyLoop::next`] until it returns `None`, and do the [`Work`] that it returns. Do not call
/// `ready`, `advance` or `apply_conf_change`. [The guide](crate::guide::raw_node) has a complete
/// program.
///
/// The loop stores entries, HardState, members and snapshots with one fsync for each Ready that
/// needs one, and holds each message back until its writes are durable. It asks for checkpoints,
/// and starts the log's [purge thread](super::RaftOptions::purge_in_background), so the log does
/// not grow forever. Records that you append to the [`Wal`](crate::Wal) yourself need a
/// [hold](crate::Wal::hold).
///
/// An error from [`ReadyLoop::next`] or its variants is final: the loop releases nothing more, and
/// returns that error from then on. Drop it with its `RawNode`, remove the cause, and start both
/// again. Other groups are not affected, unless the log is poisoned.
#[derive(Debug)]
pub struct ReadyLoop {
    writer: ReadyWriter,
    /// The index of the last entry or snapshot that was handed out.
    applied: u64,
    /// Whether the last call found no work. After any work, a checkpoint may be due.
    is_drained: bool,
    checkpoints: CheckpointPolicy,
    deadlines: SnapshotDeadlines,
    /// The exclusive right to drive the group. Declared last so that it is released last.
    _drive: Drive,
}

/// Starting.
impl ReadyLoop {
    /// Starts raft on a group that keeps its snapshots beside the log, which is the default.
    ///
    /// `config.applied` is the index of the last entry that the state machine contains, so leave it
    /// at 0 for a state machine in memory. If the group has a newer snapshot, the first work is to
    /// restore it. The committed entries after that follow.
    ///
    /// # Errors
    /// [`Error::CannotStart`]; the errors of [`GroupStorage::start_from`]; [`Error::Log`] if the
    /// snapshot cannot be read.
    pub fn start(
        config: &Config,
        storage: GroupStorage,
        logger: &Logger,
    ) -> Result<(RawNode<SafeStorage>, ReadyLoop)> {
        let drive = start::claim(config, &storage)?;
        if storage.snapshot_policy() == SnapshotPolicy::OnDemand {
            return Err(Error::CannotStart { group: storage.id(), problem: StartProblem::NeedsPosition });
        }
        let snapshot = start::snapshot_to_restore(&storage, config.applied)?;
        let index = snapshot.as_ref().map_or(config.applied, |snapshot| snapshot.get_metadata().index);
        let term = storage.read()?.term(index).unwrap_or(0);
        let start = storage.start_from(index, term)?;
        let writer = ReadyWriter::new(storage, snapshot.map(Work::Restore));
        ReadyLoop::with(config, writer, &start, logger, drive)
    }

    /// Starts raft on a group whose state machine is a database, which creates snapshots
    /// [on demand](SnapshotPolicy::OnDemand).
    ///
    /// `position` has the index and term of the last entry that the database contains, and the
    /// members of the last snapshot that it installed, if there was one. `config.applied` is
    /// ignored.
    ///
    /// # Errors
    /// [`Error::CannotStart`]; the errors of [`GroupStorage::start_from`].
    pub fn start_durable(
        config: &Config,
        storage: GroupStorage,
        logger: &Logger,
        position: &SnapshotMetadata,
    ) -> Result<(RawNode<SafeStorage>, ReadyLoop)> {
        let drive = start::claim(config, &storage)?;
        if storage.snapshot_policy() == SnapshotPolicy::Kept {
            return Err(Error::CannotStart { group: storage.id(), problem: StartProblem::KeepsSnapshots });
        }
        if storage.shared().providers().provider(storage.id()).is_none() {
            return Err(Error::CannotStart { group: storage.id(), problem: StartProblem::NoProvider });
        }
        // If the database is ahead of the log for another reason, `start_from` reports that.
        if storage.recovered().announced == Some((position.index, position.term)) {
            storage.finish_snapshot(position)?;
        }
        let start = storage.start_from(position.index, position.term)?;
        let config = Config { applied: position.index, ..config.clone() };
        ReadyLoop::with(&config, ReadyWriter::new(storage, None), &start, logger, drive)
    }

    fn with(
        config: &Config,
        mut writer: ReadyWriter,
        start: &Start,
        logger: &Logger,
        drive: Drive,
    ) -> Result<(RawNode<SafeStorage>, ReadyLoop)> {
        let storage = writer.storage().clone();
        let from_start = Config { applied: start.applied, ..config.clone() };
        let mut raw = RawNode::new(&from_start, SafeStorage::new(storage.for_ready_loop()), logger)
            .map_err(|e| start::invalid_config(storage.id(), &e))?;
        writer.apply_changes(&mut raw, &start.conf_changes)?;
        storage.shared().log().start_purger()?;
        let ready_loop = ReadyLoop {
            writer,
            applied: config.applied,
            is_drained: false,
            checkpoints: CheckpointPolicy::new(&storage, start.applied),
            deadlines: SnapshotDeadlines::default(),
            _drive: drive,
        };
        Ok((raw, ready_loop))
    }
}

/// Taking work.
impl ReadyLoop {
    /// Returns the next piece of work, and waits for the disk when nothing else is left to do.
    /// `None` means that raft has nothing ready and that all its writes are durable.
    ///
    /// # Errors
    /// [`Error::Log`] if a read or a write fails; [`Error::EntryTooLarge`]; [`Error::NoSuchGroup`]
    /// after the group was removed; [`Error::OtherRawNode`], [`Error::ReadyTakenElsewhere`],
    /// [`Error::SnapshotNotReceived`].
    pub fn next(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<Option<Work>> {
        self.run(raw, |writer, raw| {
            Ok(submit_ready(writer, raw, None, Flush::ByCaller)? || writer.wait_for_oldest(raw)?)
        })
    }

    /// Like [`ReadyLoop::next`], but returns `None` instead of waiting for the disk, so raft can
    /// take more messages and proposals during an fsync. Call it again when a write completes:
    /// [`ReadyLoop::set_waker`] says when.
    ///
    /// It still waits while it stores a leader's snapshot, and for the entries of a follower that
    /// has become the only voter. Without a waker it also waits under backpressure.
    ///
    /// # Errors
    /// As [`ReadyLoop::next`].
    pub fn try_next(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<Option<Work>> {
        self.run(raw, |writer, raw| {
            Ok(writer.complete_oldest(raw)? || submit_ready(writer, raw, Some(&mut 0), Flush::Now)?)
        })
    }

    /// Like [`ReadyLoop::next`], but awaits the disk instead of blocking the thread, with the
    /// exceptions of [`ReadyLoop::try_next`]. It works with any executor, and is cancellation safe.
    ///
    /// In a `select!`, disable its branch while [`ReadyLoop::is_idle`].
    ///
    /// # Errors
    /// As [`ReadyLoop::next`].
    pub async fn next_async(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<Option<Work>> {
        // Without threads, nobody else would flush the log and wake the task.
        if !self.writer.storage().shared().has_threads() {
            return self.next(raw);
        }
        poll_fn(|cx| {
            self.writer.storage().shared().check_opener()?;
            self.writer.set_waker(cx.waker());
            match self.try_next(raw) {
                Ok(None) if !self.is_idle(raw) => Poll::Pending,
                done => Poll::Ready(done),
            }
        })
        .await
    }

    /// Whether the loop has no work and no write in flight, so that only another call of the
    /// `RawNode` can give it some.
    #[must_use]
    pub fn is_idle(&self, raw: &RawNode<SafeStorage>) -> bool {
        let writer = &self.writer;
        let has_ready = raw.has_ready() && !writer.is_in_database();
        self.is_drained
            && !has_ready
            && !writer.has_work()
            && !writer.has_writes_in_flight()
            && writer.check(raw).is_ok()
    }

    /// Registers a waker that is woken whenever [`ReadyLoop::try_next`] may have new work. It stays
    /// registered.
    ///
    /// From then on, old entries for a lagging member are read on a background thread, so that a
    /// slow read cannot delay the ticks of other groups.
    pub fn set_waker(&mut self, raw: &mut RawNode<SafeStorage>, waker: &Waker) {
        if self.writer.storage().shared().is_here() {
            self.writer.set_waker(waker);
            raw.mut_store().fetch_in_background(waker);
        }
    }

    /// Writes the Readys of many groups in one batch, so that they share one fsync. Afterwards take
    /// each group's work as usual, which also returns any error of that group.
    pub fn submit_all<'a>(
        groups: impl IntoIterator<Item = (&'a mut ReadyLoop, &'a mut RawNode<SafeStorage>)>,
    ) {
        let mut ahead = 0;
        let mut writes = Vec::new();
        for (ready_loop, raw) in groups {
            if let Err(e) = ready_loop.prepare(raw) {
                ready_loop.writer.fail(e);
            } else if ready_loop.writer.may_take(raw, Some(&mut ahead)) {
                writes.extend(ready_loop.writer.take(raw));
            }
        }
        batching::submit_all(writes, Flush::Now);
    }

    /// Passes a snapshot message to raft whose data was [streamed](GroupStorage::stream_snapshots)
    /// into `received`. If raft accepts it, [`Work::Restore`] has only the metadata: read the data
    /// from [`GroupStorage::snapshot_source`].
    ///
    /// # Errors
    /// Those of `RawNode::step`; [`Error::OtherSnapshot`] if `received` does not match the message.
    pub fn step_snapshot(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        message: Message,
        received: ReceivedSnapshot,
    ) -> ::raft::Result<()> {
        let metadata = message.get_snapshot().get_metadata();
        let at = Position { index: metadata.index, term: metadata.term };
        received.check(Some(self.writer.storage().as_group()), at, metadata.get_conf_state())?;
        raw.step(message)?;
        if raw.snap().is_some_and(|pending| pending.get_metadata().index == at.index) {
            self.writer.set_received(received);
        }
        Ok(())
    }

    /// Calls `make_progress` until there is work, or until it returns `false`.
    fn run(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        mut make_progress: impl FnMut(&mut ReadyWriter, &mut RawNode<SafeStorage>) -> Result<bool>,
    ) -> Result<Option<Work>> {
        let mut next = || -> Result<Option<Work>> {
            self.prepare(raw)?;
            loop {
                if let Some(work) = self.hand_out(raw)? {
                    return Ok(Some(work));
                }
                if !make_progress(&mut self.writer, raw)? {
                    return self.writer.check(raw).map(|()| None);
                }
            }
        };
        let work = next().map_err(|e| self.writer.fail(e))?;
        self.is_drained = work.is_none();
        Ok(work)
    }

    /// Checks the `RawNode` and the log, and tells raft about entries that were fetched.
    fn prepare(&self, raw: &mut RawNode<SafeStorage>) -> Result<()> {
        self.check(raw)?;
        let storage = self.writer.storage();
        // A batch finds its group by id, which may belong to a new group by now.
        drop(storage.read()?);
        let wal = storage.shared().wal();
        // Another group's write may have poisoned the log. A leader would keep sending heartbeats
        // without ever committing again.
        if let Some(cause) = wal.poisoned().or(wal.is_closed().then_some(crate::Error::Closed)) {
            return Err(cause.into());
        }
        for context in raw.store().take_fetched()? {
            raw.on_entries_fetched(context);
        }
        Ok(())
    }

    fn check(&self, raw: &RawNode<SafeStorage>) -> Result<()> {
        let storage = self.writer.storage();
        storage.shared().check_opener()?;
        if !raw.store().group().as_group().is_same(storage.as_group()) {
            return Err(Error::OtherRawNode { group: storage.id() });
        }
        self.writer.check(raw)
    }

    /// The oldest queued work, or else the request for a checkpoint if one is due.
    fn hand_out(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<Option<Work>> {
        let work = self.writer.pop_work(raw)?;
        match &work {
            Some(Work::Send(messages)) => {
                for message in messages {
                    self.deadlines.note(raw, message);
                    if message.get_msg_type() == MessageType::MsgSnapshot {
                        let index = message.get_snapshot().get_metadata().index;
                        self.checkpoints.note_snapshot_sent(&raw.raft, message.to, index);
                    }
                }
            }
            Some(Work::Apply(entries)) => {
                self.applied = entries.last().map_or(self.applied, |last| last.index);
                self.checkpoints.count(entries);
                if may_advance_apply(&raw.raft, self.applied) {
                    raw.advance_apply_to(self.applied);
                }
            }
            Some(Work::Restore(snapshot)) => {
                self.applied = snapshot.get_metadata().index;
                self.checkpoints.note_checkpoint(self.applied);
                self.checkpoints.note_snapshot_size(snapshot.data.len());
                if snapshot.data.is_empty() {
                    self.checkpoints.measure_snapshot_file(self.writer.storage());
                }
            }
            Some(Work::Checkpoint(_) | Work::Reads(_) | Work::Leader(_)) => {}
            None => {
                if let Some(index) = self.checkpoints.take_deferred(&raw.raft) {
                    self.compact(index)?;
                }
                let members_index = self.writer.configurations().newest_index();
                if self.checkpoints.is_due(&raw.raft, self.applied, members_index)? {
                    self.checkpoints.note_checkpoint(self.applied);
                    return Ok(Some(Work::Checkpoint(self.applied)));
                }
            }
        }
        Ok(work)
    }
}

/// Submits raft's Ready in a batch of its own. Returns whether there was one to take.
fn submit_ready(
    writer: &mut ReadyWriter,
    raw: &mut RawNode<SafeStorage>,
    ahead: Option<&mut u64>,
    flush: Flush,
) -> Result<bool> {
    if !writer.may_take(raw, ahead) {
        return Ok(false);
    }
    batching::submit_all(Vec::from_iter(writer.take(raw)), flush);
    Ok(true)
}

/// Checkpoints.
impl ReadyLoop {
    /// The index of the last entry or snapshot that was handed out. A state machine that applies
    /// its work at once is at this index.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Sets how many bytes of entries are applied between two [`Work::Checkpoint`]s. The default is
    /// 16 MiB; choose less for a log with thousands of groups. If the last snapshot was larger, its
    /// size applies instead.
    ///
    /// The loop also asks for a checkpoint after each change of the members, and when a member
    /// waits for a snapshot that is corrupt, or older than it has requested.
    pub fn checkpoint_every(&mut self, bytes: u64) {
        self.checkpoints.set_interval(bytes);
    }

    /// Saves `data`, the state machine as of the entry at `index`, as the group's snapshot, and
    /// compacts the log. It keeps `keep` entries up to `index`, so that a member that lags a little
    /// needs no snapshot. A leader also keeps the entries that a peer still needs: since the
    /// previous checkpoint, and up to 64 [intervals](ReadyLoop::checkpoint_every) after a snapshot
    /// that it has sent.
    ///
    /// Call it for each [`Work::Checkpoint`], and at any other time. As with
    /// [`GroupStorage::checkpoint`], the call can be repeated, is durable when it returns, and is
    /// atomic. It does nothing at index 0, and while a replay has not reached the last change of
    /// the members.
    ///
    /// # Errors
    /// [`Error::SnapshotBeyondApplied`] for an index that was not handed out; otherwise as
    /// [`GroupStorage::checkpoint`]. The loop continues after an error.
    pub fn checkpoint(
        &mut self,
        raw: &RawNode<SafeStorage>,
        index: u64,
        data: impl AsRef<[u8]>,
        keep: u64,
    ) -> Result<()> {
        self.check(raw)?;
        let Some(members) = self.members_at(index)? else { return Ok(()) };
        let keep = index - self.compaction_point(raw, index, keep);
        self.writer.storage().checkpoint(index, &members, data.as_ref(), keep)?;
        self.checkpoints.note_snapshot_size(data.as_ref().len());
        self.finish_checkpoint(index)
    }

    /// Like [`ReadyLoop::checkpoint`], for a state that is already durable up to `index`: in a
    /// database that has synced, or in a finished [`ReadyLoop::snapshot_sink`]. It does not wait
    /// for the disk.
    ///
    /// After a database was given a [`Work::Restore`], the group waits for this call.
    ///
    /// # Errors
    /// [`Error::SnapshotBeyondApplied`] for an index that was not handed out;
    /// [`Error::CompactBeyondSnapshot`] if the group keeps snapshots and has none at `index`;
    /// [`Error::Log`]. The loop continues after an error.
    pub fn checkpoint_durable(&mut self, raw: &RawNode<SafeStorage>, index: u64, keep: u64) -> Result<()> {
        self.check(raw)?;
        self.check_handed_out(index)?;
        if self.writer.install().confirm(index) {
            return Ok(());
        }
        let storage = self.writer.storage().clone();
        let group = storage.id();
        let Some(at) = storage.applied_position(index)? else { return Ok(()) };
        let recovered = storage.recovered();
        let snapshot = recovered.snapshot.map_or(0, |(index, _)| index);
        if recovered.durably_applied.is_none() && snapshot < index {
            return Err(Error::CompactBeyondSnapshot { group, index, snapshot });
        }
        self.checkpoints.measure_snapshot_file(&storage);
        let compacted = self.compaction_point(raw, index, keep);
        drop(storage.submit_until_admitted(Flush::WithNext, |batch| {
            if recovered.durably_applied.is_some_and(|(durable, _)| durable < index) {
                batch.set_durably_applied(group, at.index, at.term)?;
            }
            batch.compact(group, compacted)
        })?);
        self.finish_checkpoint(index)
    }

    /// Starts a snapshot as of `index` for a state that is too large for
    /// [`ReadyLoop::checkpoint`]. Any thread can write and finish the sink. Afterwards call
    /// [`ReadyLoop::checkpoint_durable`]. `None` if no snapshot is needed at this index.
    ///
    /// # Errors
    /// As [`ReadyLoop::checkpoint`].
    pub fn snapshot_sink(&mut self, index: u64) -> Result<Option<SnapshotSink>> {
        let storage = self.writer.storage().clone();
        storage.shared().check_opener()?;
        let Some(members) = self.members_at(index)? else { return Ok(None) };
        let Some(at) = storage.applied_position(index)? else { return Ok(None) };
        // The record of the snapshot follows this batch in the log, and makes it durable.
        drop(storage.submit_until_admitted(Flush::WithNext, |batch| {
            batch.note_applied(storage.id(), at, &members)
        })?);
        match storage.snapshot_sink(index, &members) {
            Err(Error::SnapshotNotNewer { .. }) => Ok(None),
            sink => sink.map(Some),
        }
    }

    fn check_handed_out(&self, index: u64) -> Result<()> {
        if index > self.applied {
            let group = self.writer.storage().id();
            return Err(Error::SnapshotBeyondApplied { group, index, applied: self.applied });
        }
        Ok(())
    }

    /// The members as of an entry that was handed out. `None` if a later checkpoint or a later
    /// stored ConfState has replaced them.
    fn members_at(&mut self, index: u64) -> Result<Option<ConfState>> {
        self.check_handed_out(index)?;
        Ok(self.writer.configurations().at(index).cloned())
    }

    /// The last entry that a checkpoint at `index` compacts.
    fn compaction_point(&mut self, raw: &RawNode<SafeStorage>, index: u64, keep: u64) -> u64 {
        // A member that joins learns the initial members only from a snapshot, and raft sends one
        // only if the log no longer begins at entry 1.
        let have_members_changed = self.writer.configurations().newest_index() > 0;
        self.checkpoints
            .compaction_point(&raw.raft, index, keep)
            .max(u64::from(have_members_changed))
            .min(index)
    }

    fn finish_checkpoint(&mut self, index: u64) -> Result<()> {
        self.checkpoints.note_checkpoint(index);
        self.writer.configurations().forget_below(index);
        self.purge_without_threads()
    }

    fn compact(&self, index: u64) -> Result<()> {
        let storage = self.writer.storage();
        drop(storage.submit_until_admitted(Flush::WithNext, |batch| batch.compact(storage.id(), index))?);
        self.purge_without_threads()
    }

    fn purge_without_threads(&self) -> Result<()> {
        let shared = self.writer.storage().shared();
        if !shared.has_threads() {
            shared.log().purge()?;
        }
        Ok(())
    }
}
