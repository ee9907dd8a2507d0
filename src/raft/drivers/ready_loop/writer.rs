//! `ReadyWriter`: takes raft's Readys, writes them, and queues the work that they release.
//!
//! **Invariants.**
//!
//! * Taking a Ready, submitting it and advancing raft happen in one call, so the application can
//!   call raft between any two calls of the writer.
//! * The log holds what some prefix of raft's Readys leaves. A commit index that finds no buffer
//!   space is postponed, but only until the group's next write. Raft relies on that order: a member
//!   that has stored a change of the members must know that the previous one is committed.
//! * A ConfState is submitted before its entry is handed out, so it precedes in the log whatever
//!   the application writes about that entry.
//! * A leader reveals that a change of the members is committed only once its commit index is
//!   durable. A removed member may be deleted as soon as anyone knows, and a leader that had
//!   forgotten the commit would wait for that member's vote forever.
//! * Raft panics if it starts an election while a snapshot is being written, or if the only voter
//!   does so while any entry is. The application may tick at any time, so in these two rare states
//!   the writer waits for the disk before it returns.
//! * Otherwise only [`Pace::Wait`] blocks, if the loop has a waker. A write that finds no buffer
//!   space is left in raft or in the bookkeeping, and the waker is woken when it can proceed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, Waker};

use ::raft::eraftpb::{Entry, HardState, Message, MessageType, Snapshot, SnapshotMetadata};
use ::raft::{RawNode, Ready, SoftState, StateRole};

use super::bookkeeping::{Keys, Positions};
use super::members::Members;
use super::work::Work;
use super::{incoming, joining, streamed};
use crate::groups::{KeyScope, Position};
use crate::raft::drivers::driving::batching;
use crate::raft::drivers::driving::group_write::{GroupWrite, OnBackpressure, Submission, submit_for_group};
use crate::raft::drivers::driving::guards::{is_only_voter, may_advance_apply};
use crate::raft::drivers::driving::input::InputGuard;
use crate::raft::drivers::driving::install::{Install, Step};
use crate::raft::drivers::driving::pending_writes::{
    InFlight, Persists, SharedTicket, dedup_heartbeat_responses, size_in_log,
};
use crate::raft::drivers::driving::read_rounds::confirm_own_reads;
use crate::raft::drivers::driving::readys::{self, Advanced, Readys};
use crate::raft::store::snapshot_thread::{Job, Outcome, PendingFile};
use crate::raft::{Error, GroupStorage, ReceivedSnapshot, Result, SafeStorage, SnapshotPolicy, WriteBatch};
use crate::{Flush, SubmitOptions};

type Raw = RawNode<SafeStorage>;

/// Whether the caller is prepared to wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Wait,
    DoNotWait,
}

/// Whether a step has changed anything, so that the loop may have new work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// A write was taken, submitted or completed, or the writer has failed.
    Made,
    None,
}

/// The outcome of an attempt to write the bookkeeping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bookkeeping {
    Submitted,
    /// Some of it waits for buffer space.
    Postponed,
}

/// Marks a write that more than its own messages wait for.
#[derive(Debug, PartialEq, Eq)]
enum Awaited {
    /// The announcement of a snapshot, which the database gets afterwards.
    Announcement,
    /// The commit index of [`Readys::commits_change`]. All messages and entries wait for it.
    CommitOfChange,
}

pub(super) struct ReadyWriter {
    storage: GroupStorage,
    /// The work that the application has not taken yet, oldest first.
    work: VecDeque<Work>,
    /// The index of the last entry or snapshot that was handed out.
    applied: u64,
    readys: Readys,
    persists: Persists<Awaited>,
    members: Members,
    keys: Keys,
    positions: Positions,
    install: Install,
    /// The data of raft's pending snapshot, if it was streamed, or written in the background.
    received: Option<ReceivedSnapshot>,
    /// The job that writes it in the background.
    receiving: Option<PendingFile>,
    failed: Option<Error>,
}

/// What a pending snapshot needs next.
#[allow(clippy::large_enum_variant)] // under the prost codec
enum Prepared {
    TakeReady,
    Announce(SnapshotMetadata),
    /// The writer has completed the installation of an older snapshot, in a write of its own.
    FinishedOlder,
}

/// A write that can share its batch with those of other groups.
pub(super) struct Taken<'a> {
    writer: &'a mut ReadyWriter,
    raw: &'a mut Raw,
    content: Content,
    on_backpressure: OnBackpressure,
}

#[allow(clippy::large_enum_variant)] // Short-lived: one value for each write.
enum Content {
    Ready(Ready),
    Announcement(SnapshotMetadata),
}

/// Starting, and the loop's state.
impl ReadyWriter {
    /// A writer for a state machine that is at `applied`. `changes` are the configuration changes
    /// that it contains, and that the stored ConfState lacks.
    pub(super) fn start(
        raw: &mut Raw,
        storage: GroupStorage,
        applied: u64,
        restore: Option<Snapshot>,
        changes: &[Entry],
    ) -> Result<ReadyWriter> {
        let mut writer = ReadyWriter {
            work: restore.map(Work::Restore).into_iter().collect(),
            applied,
            readys: Readys::new(storage.id(), &raw.raft),
            persists: Persists::new(),
            members: Members::load(&storage)?,
            keys: Keys::default(),
            positions: Positions::default(),
            install: Install::default(),
            received: None,
            receiving: None,
            failed: None,
            storage,
        };
        writer.members.apply_changes(raw, changes);
        writer.write_bookkeeping_now()?;
        Ok(writer)
    }

    pub(super) fn storage(&self) -> &GroupStorage {
        &self.storage
    }

    pub(super) fn applied(&self) -> u64 {
        self.applied
    }

    pub(super) fn members(&self) -> &Members {
        &self.members
    }

    pub(super) fn guard<'a>(&'a self, raw: &'a Raw) -> InputGuard<'a, SafeStorage> {
        InputGuard::new(&raw.raft, &self.storage, &self.persists)
    }

    /// See [`Readys::propose`].
    pub(super) fn propose(&mut self, raw: &mut Raw, context: Vec<u8>, data: Vec<u8>) -> ::raft::Result<()> {
        self.readys.propose(raw, context, data)
    }

    pub(super) fn set_received(&mut self, received: ReceivedSnapshot) {
        self.received = Some(received);
    }

    pub(super) fn set_waker(&mut self, waker: &Waker) {
        self.persists.set_waker(waker);
    }

    /// Whether a waker tells the application when the disk has finished, so that nobody waits.
    #[inline]
    pub(super) fn is_async(&self) -> bool {
        self.persists.is_async(self.storage.shared())
    }

    /// Gives a job to the log's snapshot thread.
    pub(super) fn in_background(&self, job: Job) -> PendingFile {
        self.storage.shared().snapshot_thread().submit(job, self.persists.waker().cloned())
    }

    /// See [`Persists::end_turn`].
    pub(super) fn end_turn(&mut self) {
        self.persists.end_turn();
    }

    /// See [`Install::confirm`].
    pub(super) fn confirm_install(&mut self, index: u64) -> bool {
        self.install.confirm(index)
    }

    /// Whether the application's database is installing a snapshot.
    pub(super) fn is_in_database(&self) -> bool {
        self.install.in_database().is_some()
    }

    /// Fails if raft's output must not be used: after an earlier error, or if a read from storage
    /// has failed and raft has continued without the data.
    #[inline]
    pub(super) fn check(&self, raw: &Raw) -> Result<()> {
        match self.error(raw) {
            None => Ok(()),
            Some(e) => repeat(e),
        }
    }

    #[inline]
    pub(super) fn has_failed(&self, raw: &Raw) -> bool {
        self.error(raw).is_some()
    }

    #[inline]
    fn error<'a>(&'a self, raw: &'a Raw) -> Option<&'a Error> {
        self.failed.as_ref().or_else(|| raw.store().error())
    }

    /// Discards all held messages and queued work. Returns the error of this and all later calls.
    pub(super) fn fail(&mut self, error: Error) -> Error {
        self.persists.clear();
        self.persists.leave_wait_queue();
        self.work.clear();
        self.failed.get_or_insert(error).clone()
    }

    /// Discards the messages that are not handed out yet, and that `keep` rejects.
    pub(super) fn retain_messages(&mut self, raw: &mut Raw, keep: impl Fn(&Message) -> bool) {
        raw.raft.msgs.retain(&keep);
        self.persists.retain_messages(&keep);
        self.work.retain_mut(|work| {
            let Work::Send(messages) = work else { return true };
            messages.retain(&keep);
            !messages.is_empty()
        });
    }

    /// Whether nothing is queued, to be written, or in flight.
    #[inline]
    pub(super) fn is_idle(&self, raw: &Raw) -> bool {
        let has_ready = self.readys.has_ready(raw) && !self.is_in_database();
        !has_ready && self.work.is_empty() && !self.has_bookkeeping() && self.persists.len() == 0
    }

    #[inline]
    pub(super) fn has_writes_in_flight(&self) -> bool {
        self.persists.len() > 0
    }

    pub(super) fn has_work(&self) -> bool {
        !self.work.is_empty()
    }

    /// Must precede [`ReadyWriter::pop_work`]. Unless there is backpressure, the application then
    /// never sees other members in the log than in raft.
    #[inline]
    pub(super) fn store_members(&mut self) -> Result<()> {
        if !self.members.is_stored() {
            self.write_bookkeeping(self.on_backpressure())?;
        }
        Ok(())
    }

    /// A write can be postponed only if a waker will tell the application when to repeat it.
    fn on_backpressure(&self) -> OnBackpressure {
        if self.is_async() { OnBackpressure::Postpone } else { OnBackpressure::Block }
    }

    /// Whether there is work that may be handed out now.
    #[inline]
    pub(super) fn may_pop_work(&self) -> bool {
        self.has_work() && (self.members.is_stored() || !matches!(self.work.front(), Some(Work::Apply(_))))
    }

    #[inline]
    pub(super) fn oldest_work(&mut self) -> Option<&mut Work> {
        self.work.front_mut()
    }

    #[inline]
    pub(super) fn pop_work(&mut self) -> Option<Work> {
        debug_assert!(self.may_pop_work());
        self.work.pop_front()
    }

    pub(super) fn queue_checkpoint(&mut self) {
        debug_assert!(!self.has_work());
        self.work.push_back(Work::Checkpoint(self.applied));
    }

    /// Records that the entries or the snapshot up to this index are handed out.
    #[inline]
    pub(super) fn note_applied(&mut self, raw: &mut Raw, applied: u64) {
        debug_assert!(applied >= self.applied);
        self.applied = applied;
        if may_advance_apply(&raw.raft, applied) {
            raw.advance_apply_to(applied);
        }
    }
}

/// Taking and submitting.
impl ReadyWriter {
    /// Returns whether there is anything to write. If not, stops waiting for buffer space.
    #[inline(always)]
    pub(super) fn look_for_write(&mut self, raw: &mut Raw) -> bool {
        confirm_own_reads(&mut raw.raft);
        if self.readys.has_ready(raw) || self.has_bookkeeping() {
            return true;
        }
        self.persists.leave_wait_queue();
        false
    }

    /// Like [`ReadyWriter::take`], but submits the write in a batch of its own.
    pub(super) fn write_alone(&mut self, raw: &mut Raw, pace: Pace) -> Progress {
        let mut writes = Vec::with_capacity(1);
        let progress = self.take(raw, pace, &mut 0, &mut writes);
        batching::submit_all(writes, if pace == Pace::Wait { Flush::ByCaller } else { Flush::Now });
        progress
    }

    /// Adds the write that [`ReadyWriter::look_for_write`] has found to `writes`, or submits it if
    /// it cannot share a batch. `ahead` has the bytes that other groups are about to submit.
    pub(super) fn take<'a>(
        &'a mut self,
        raw: &'a mut Raw,
        pace: Pace,
        ahead: &mut u64,
        writes: &mut Vec<Taken<'a>>,
    ) -> Progress {
        let must_block = pace == Pace::Wait || raw.snap().is_some() || may_elect_itself(raw);
        let on_backpressure = if must_block { OnBackpressure::Block } else { self.on_backpressure() };
        // There is something to write, so raft is asked only if it may be just the bookkeeping.
        let has_only_bookkeeping = self.has_bookkeeping() && !self.readys.has_ready(raw);
        if !has_only_bookkeeping && self.may_take(raw, on_backpressure, ahead) {
            self.take_ready(raw, on_backpressure, writes);
            return Progress::Made;
        }
        if !self.has_bookkeeping() {
            return Progress::None;
        }
        match self.write_bookkeeping(on_backpressure) {
            Ok(Bookkeeping::Postponed) => return Progress::None,
            Ok(Bookkeeping::Submitted) => {}
            // A refused compaction is no reason to stop: the next checkpoint includes it.
            Err(e) if e.is_full() && self.positions.forget_checkpoint() => {}
            Err(e) => drop(self.fail(e)),
        }
        Progress::Made
    }

    /// Whether raft's Ready, or its announcement, can be written now.
    fn may_take(&mut self, raw: &mut Raw, on_backpressure: OnBackpressure, ahead: &mut u64) -> bool {
        let is_held_back = match raw.snap() {
            _ if !self.members.is_stored() => true,
            Some(pending) => self.must_hold_back(pending),
            None => !self.claim_buffer_space(raw, on_backpressure, ahead),
        };
        if is_held_back {
            dedup_heartbeat_responses(&mut raw.raft.msgs);
        }
        !is_held_back
    }

    #[cold]
    fn must_hold_back(&self, pending: &Snapshot) -> bool {
        // The application reads a streamed snapshot from the group's newest file.
        let is_restore_queued = self.work.iter().any(|work| matches!(work, Work::Restore(_)));
        is_restore_queued || matches!(self.install.next_step(pending), Step::Wait)
    }

    fn claim_buffer_space(&mut self, raw: &Raw, on_backpressure: OnBackpressure, ahead: &mut u64) -> bool {
        let must_sync = self.readys.must_sync(&raw.raft) || self.readys.commits_change(&raw.raft);
        // A Ready that needs no sync can be advanced even if its write is refused.
        if on_backpressure == OnBackpressure::Block || !must_sync {
            self.stop_waiting_for_space();
            return true;
        }
        let mut claimed = *ahead + self.keys.size_in_log();
        let entries = raw.raft.raft_log.unstable_entries();
        let has_space = self.persists.claim_buffer_space(self.storage.shared().wal(), entries, &mut claimed);
        if has_space {
            *ahead = claimed;
        }
        has_space
    }

    fn stop_waiting_for_space(&mut self) {
        if !self.has_bookkeeping() {
            self.persists.leave_wait_queue();
        }
    }

    /// Adds raft's Ready to `writes`, unless its snapshot needs another write first.
    fn take_ready<'a>(
        &'a mut self,
        raw: &'a mut Raw,
        on_backpressure: OnBackpressure,
        writes: &mut Vec<Taken<'a>>,
    ) {
        if raw.snap().is_some() {
            match self.prepare_install(raw) {
                Ok(Prepared::TakeReady) => {}
                Ok(Prepared::FinishedOlder) => return,
                Ok(Prepared::Announce(metadata)) => {
                    let content = Content::Announcement(metadata);
                    return writes.push(Taken { writer: self, raw, content, on_backpressure });
                }
                Err(e) => return drop(self.fail(e)),
            }
        }
        joining::drop_log_without_members(raw);
        let ready = self.readys.take(raw);
        match self.readys.check_taken(&ready).and_then(|()| self.check(raw)) {
            Ok(()) => {
                writes.push(Taken { writer: self, raw, content: Content::Ready(ready), on_backpressure })
            }
            Err(e) => drop(self.fail(e)),
        }
    }

    /// Checks raft's pending snapshot, and finds the next step of its installation.
    #[cold]
    fn prepare_install(&mut self, raw: &mut Raw) -> Result<Prepared> {
        incoming::keep_later_entries(&mut raw.raft)?;
        let Some(pending) = raw.snap() else { return Ok(Prepared::TakeReady) };
        if self.received_for(pending).is_none() && self.lacks_data(pending) {
            let index = pending.get_metadata().index;
            return Err(Error::SnapshotNotReceived { group: self.storage.id(), index });
        }
        if self.storage.snapshot_policy() == SnapshotPolicy::Kept {
            return Ok(Prepared::TakeReady);
        }
        match self.install.next_step(pending) {
            Step::Announce => Ok(Prepared::Announce(pending.get_metadata().clone())),
            Step::FinishOlder(older) => self.finish_older_install(&older).map(|()| Prepared::FinishedOlder),
            Step::Wait | Step::TakeReady => Ok(Prepared::TakeReady),
        }
    }

    fn lacks_data(&self, pending: &Snapshot) -> bool {
        // After a direct call of `RawNode::step`, only this mark tells a stream from an empty
        // state.
        let is_empty_state = !streamed::is_marked(pending);
        incoming::lacks_data(&self.storage, pending, is_empty_state)
    }

    /// Lets the log's snapshot thread write the file of raft's pending snapshot, if it needs one.
    /// Pending until the Ready can be taken without a write of that file.
    #[cold]
    pub(super) fn receive_in_background(&mut self, raw: &mut Raw) -> Poll<()> {
        match self.receiving.as_ref().map(PendingFile::take_outcome) {
            Some(Poll::Pending) => {
                dedup_heartbeat_responses(&mut raw.raft.msgs);
                return Poll::Pending;
            }
            Some(Poll::Ready(Some(Outcome::Failed(e)))) => {
                self.fail(e);
                return Poll::Pending;
            }
            // Raft may have accepted a newer snapshot meanwhile, which may have a file already.
            Some(Poll::Ready(Some(Outcome::Received(received)))) => {
                if raw.snap().is_some_and(|pending| pending.get_metadata().index == received.file().at.index)
                {
                    self.received = Some(received);
                }
            }
            Some(Poll::Ready(Some(Outcome::Saved) | None)) | None => {}
        }
        self.receiving = None;
        let Some(pending) = raw.snap() else { return Poll::Ready(()) };
        let needs_file =
            self.storage.snapshot_policy() == SnapshotPolicy::Kept && self.received_for(pending).is_none();
        if !needs_file || self.lacks_data(pending) || !self.storage.shared().has_threads() {
            return Poll::Ready(());
        }
        self.receiving = Some(self.in_background(Job::Receive(self.storage.clone(), pending.clone())));
        Poll::Pending
    }

    fn finish_older_install(&mut self, older: &SnapshotMetadata) -> Result<()> {
        self.storage.finish_snapshot(older)?;
        self.install.finish();
        Ok(())
    }

    #[inline]
    fn received_for(&self, snapshot: &Snapshot) -> Option<&ReceivedSnapshot> {
        self.received.as_ref().filter(|received| received.file().at.index == snapshot.get_metadata().index)
    }

    /// Submits a batch of the loop's own records.
    fn submit_own(
        &mut self,
        on_backpressure: OnBackpressure,
        stage: impl Fn(&ReadyWriter, &mut WriteBatch) -> Result<()>,
    ) -> Result<Submission> {
        let how = SubmitOptions::new().flush(Flush::WithNext);
        let submission = submit_for_group(&self.storage, how, on_backpressure, |batch| stage(self, batch))?;
        if let Submission::NoBufferSpace { bytes } = submission {
            self.persists.await_buffer_space(self.storage.shared().wal(), bytes);
        }
        Ok(submission)
    }
}

/// Bookkeeping.
impl ReadyWriter {
    pub(super) fn add_key(&mut self, scope: KeyScope, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.failed.clone().map_or(Ok(()), Err)?;
        self.keys.add(&self.storage, scope, key, value)
    }

    /// Records a database's durable position and a compaction. An error does not stop the loop.
    pub(super) fn record_checkpoint(
        &mut self,
        durably_applied: Option<Position>,
        checkpoint: u64,
        compact_to: u64,
    ) -> Result<()> {
        let before = self.positions;
        if let Some(at) = durably_applied.filter(|at| at.index > before.durably_applied.index) {
            self.positions.durably_applied = at;
        }
        if compact_to > before.compact_to {
            self.positions.compact_to = compact_to;
            self.positions.checkpoint = checkpoint;
        }
        self.write_bookkeeping(self.on_backpressure()).map(drop).inspect_err(|_| self.positions = before)
    }

    #[inline]
    fn has_bookkeeping(&self) -> bool {
        !(self.members.is_stored() && self.keys.is_empty() && self.positions.is_empty())
    }

    pub(super) fn write_bookkeeping_now(&mut self) -> Result<()> {
        self.write_bookkeeping(OnBackpressure::Block).map(drop)
    }

    fn write_bookkeeping(&mut self, on_backpressure: OnBackpressure) -> Result<Bookkeeping> {
        // The keys have a batch of their own, which they may fill.
        if !self.keys.is_empty() {
            match self.submit_own(on_backpressure, |writer, batch| writer.keys.stage(batch))? {
                Submission::Accepted(_) => self.keys.clear(),
                Submission::NoBufferSpace { .. } => return Ok(Bookkeeping::Postponed),
            }
        }
        if !self.has_bookkeeping() {
            return Ok(Bookkeeping::Submitted);
        }
        let checkpoint = self.storage.checkpoint_index().min(self.applied);
        if !self.members.is_stored() {
            self.members.forget_up_to(checkpoint);
        }
        let submission = self.submit_own(on_backpressure, |writer, batch| {
            writer.positions.stage(batch, &writer.storage)?;
            if !writer.members.is_stored() {
                // No later entry is applied, and so none is compacted, before they are stored.
                batch.allow_reserve();
            }
            writer.members.stage(batch, &writer.storage, checkpoint)
        })?;
        let Submission::Accepted(ticket) = submission else { return Ok(Bookkeeping::Postponed) };
        if !self.members.is_stored() {
            // After a restart with the old members, the vote of a removed one could be needed.
            self.persists.push_for_next_turn(ticket);
            self.members.set_stored();
        }
        if std::mem::take(&mut self.positions).compact_to > 0 {
            self.purge_without_threads()?;
        }
        Ok(Bookkeeping::Submitted)
    }

    pub(super) fn purge_without_threads(&self) -> Result<()> {
        let shared = self.storage.shared();
        if !shared.has_threads() {
            shared.log().purge()?;
        }
        Ok(())
    }
}

/// Releasing work.
impl ReadyWriter {
    /// Advances raft after its Ready was submitted, and queues the work that need not wait.
    #[inline(always)]
    fn advance(&mut self, raw: &mut Raw, mut ready: Ready, ticket: Option<&Arc<SharedTicket>>) -> Result<()> {
        raw.mut_store().written_mut().advance(&mut ready);
        if let Some(&SoftState { leader_id, raft_state }) = ready.ss() {
            self.work.push_back(Work::Leader(SoftState { leader_id, raft_state }));
        }
        let commits_change = self.readys.commits_change(&raw.raft);
        let ticket = if ready.must_sync() || commits_change { ticket } else { None };
        debug_assert!(ticket.is_some() || !commits_change);
        let Advanced { mut write, mut messages, reads, snapshot } =
            self.readys.advance(raw, &mut ready, ticket, &self.persists);
        raw.advance_append_async(ready);
        debug_assert!(!self.readys.must_sync(&raw.raft));
        debug_assert!(
            self.storage.read().is_err()
                || raw.raft.raft_log.unstable.offset == self.storage.recovered().last_index + 1
        );
        if commits_change {
            write.follow_up = Some(Awaited::CommitOfChange);
        }
        if commits_change || self.is_committing_change() {
            messages.append(&mut write.messages);
            write.messages = messages;
        } else {
            self.queue_messages(messages);
        }
        // Only a write that waits for a sync, its own or an earlier one, needs the queue.
        if ticket.is_none() && self.persists.len() == 0 {
            self.complete(raw, write);
        } else {
            self.persists.push(write);
        }
        if let Some(snapshot) = snapshot {
            self.finish_install(raw, snapshot)?;
        }
        self.queue_committed(raw);
        if !reads.is_empty() {
            self.work.push_back(Work::Reads(reads));
        }
        if may_elect_itself(raw) && self.persists.any_log_change() {
            self.wait_for_all(raw)?;
        }
        Ok(())
    }

    #[inline]
    fn is_committing_change(&self) -> bool {
        self.persists.follow_ups().any(|awaited| *awaited == Awaited::CommitOfChange)
    }

    #[inline(always)]
    fn queue_committed(&mut self, raw: &mut Raw) {
        if !self.readys.has_committed() || self.is_committing_change() {
            return;
        }
        let committed = self.readys.take_committed(&raw.raft);
        if !committed.is_empty() {
            self.members.apply_changes(raw, &committed);
            self.work.push_back(Work::Apply(committed));
        }
    }

    #[cold]
    fn finish_install(&mut self, raw: &mut Raw, snapshot: Snapshot) -> Result<()> {
        self.wait_for_all(raw)?;
        self.storage.shared().sweep_snapshots();
        let metadata = snapshot.get_metadata();
        self.members.note_snapshot(metadata.index, metadata.get_conf_state().clone());
        if may_advance_apply(&raw.raft, metadata.index) {
            raw.advance_apply_to(metadata.index);
        }
        self.received = None;
        self.receiving = None;
        if !self.install.finish() {
            self.work.push_back(Work::Restore(streamed::unmarked(snapshot)));
        }
        Ok(())
    }

    #[inline(always)]
    fn queue_messages(&mut self, mut messages: Vec<Message>) {
        if messages.iter().any(is_wrongly_batched) {
            messages.retain(|message| !is_wrongly_batched(message));
        }
        if !messages.is_empty() {
            self.work.push_back(Work::Send(messages));
        }
    }

    /// Waits for the oldest write, if there is one, and completes it.
    pub(super) fn wait_for_oldest(&mut self, raw: &mut Raw) -> Result<Progress> {
        self.persists.wait_oldest()?;
        let progress = self.complete_oldest(raw)?;
        // Another thread may be looking at a ticket that it shares with this group.
        Ok(if self.persists.len() > 0 { Progress::Made } else { progress })
    }

    pub(super) fn wait_for_all(&mut self, raw: &mut Raw) -> Result<()> {
        while self.wait_for_oldest(raw)? == Progress::Made {}
        Ok(())
    }

    /// Completes the oldest write if it is durable.
    #[inline(always)]
    pub(super) fn complete_oldest(&mut self, raw: &mut Raw) -> Result<Progress> {
        let Some(write) = self.persists.pop_durable()? else { return Ok(Progress::None) };
        self.complete(raw, write);
        Ok(Progress::Made)
    }

    /// Tells raft that a write is durable, and queues the work that has waited for it.
    #[inline(always)]
    fn complete(&mut self, raw: &mut Raw, write: InFlight<Awaited>) {
        if let Some(number) = write.number {
            raw.on_persist_ready(number);
        }
        self.queue_messages(write.messages);
        match raw.snap() {
            // Raft has the snapshot's members already, so no earlier change may be applied.
            None => self.queue_committed(raw),
            Some(pending)
                if write.follow_up == Some(Awaited::Announcement) && self.install.announced(pending) =>
            {
                self.work.push_back(Work::Restore(streamed::unmarked(pending.clone())));
                self.work.push_back(Work::Checkpoint(pending.get_metadata().index));
            }
            Some(_) => {}
        }
    }
}

/// Cloning an error takes much code, which would keep a check from being inlined.
#[cold]
#[inline(never)]
fn repeat(error: &Error) -> Result<()> {
    Err(error.clone())
}

/// Whether a tick could make this member the leader at once.
#[inline]
fn may_elect_itself(raw: &Raw) -> bool {
    raw.raft.state != StateRole::Leader && is_only_voter(&raw.raft)
}

/// Whether an append has entries that do not follow its previous index. With `batch_append`, raft
/// 0.7.0 adds entries to any unsent append that has none (`util::is_continuous_ents`), even if the
/// peer's position has changed since. The receiver would panic, or acknowledge entries that it does
/// not have. Raft treats the dropped message as lost.
fn is_wrongly_batched(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend
        && message.entries.first().is_some_and(|first| first.index != message.index + 1)
}

impl Taken<'_> {
    #[inline(always)]
    fn stage_content(&self, batch: &mut WriteBatch) -> Result<()> {
        let group = self.writer.storage.id();
        match &self.content {
            Content::Ready(ready) => {
                readys::stage(batch, group, ready, self.writer.received_for(ready.snapshot())).map(drop)
            }
            Content::Announcement(metadata) => batch.announce_snapshot(group, metadata),
        }
    }
}

impl GroupWrite for Taken<'_> {
    fn storage(&self) -> &GroupStorage {
        &self.writer.storage
    }

    fn ready(&self) -> Option<&Ready> {
        match &self.content {
            Content::Ready(ready) => Some(ready),
            Content::Announcement(_) => None,
        }
    }

    fn hard_state(&self) -> HardState {
        self.raw.raft.hard_state()
    }

    #[inline]
    fn bytes(&self) -> u64 {
        let Some(ready) = self.ready() else { return 0 };
        ready.entries().iter().map(size_in_log).sum::<u64>() + self.writer.keys.size_in_log()
    }

    fn must_sync(&self) -> bool {
        match &self.content {
            Content::Ready(ready) => ready.must_sync() || self.writer.readys.commits_change(&self.raw.raft),
            Content::Announcement(_) => true,
        }
    }

    fn on_backpressure(&self) -> OnBackpressure {
        self.on_backpressure
    }

    #[inline]
    fn stage(&self, batch: &mut WriteBatch) -> Result<()> {
        let writer = &*self.writer;
        if !writer.has_bookkeeping() {
            return self.stage_content(batch);
        }
        writer.positions.stage_commit(batch, &writer.storage)?;
        writer.keys.stage_with(batch, &writer.storage, |batch| self.stage_content(batch))
    }

    fn stage_own(&self, batch: &mut WriteBatch) -> Result<()> {
        self.writer.keys.stage(batch)
    }

    fn own_submitted(&mut self) {
        self.writer.keys.clear();
    }

    fn stage_snapshot(&self, batch: &mut WriteBatch) -> Result<()> {
        let Some(ready) = self.ready() else { return Ok(()) };
        readys::stage_snapshot(batch, self.storage().id(), ready, self.writer.received_for(ready.snapshot()))
    }

    fn postpone_commit(&mut self) -> bool {
        self.writer.positions.commit = self.raw.raft.raft_log.committed;
        true
    }

    fn fail(&mut self, error: Error) {
        self.writer.fail(error);
    }

    #[inline(always)]
    fn submitted(self, ticket: Option<&Arc<SharedTicket>>) {
        let Taken { writer, raw, .. } = self;
        if !writer.keys.is_empty() {
            writer.keys.clear();
        }
        match self.content {
            Content::Ready(ready) => {
                if let Err(e) = writer.advance(raw, ready, ticket) {
                    writer.fail(e);
                }
            }
            Content::Announcement(metadata) => {
                writer.install.begin(metadata);
                writer
                    .persists
                    .push(InFlight { follow_up: Some(Awaited::Announcement), ..InFlight::of(0, ticket) });
            }
        }
    }

    fn postpone(self, bytes: u64, written: usize) {
        let must_sync = self.must_sync();
        let Taken { writer, raw, content, .. } = self;
        let Content::Ready(mut ready) = content else { return };
        if must_sync {
            raw.mut_store().written_mut().give_back(&mut ready, written);
            writer.readys.give_back(raw, ready, written);
            return writer.persists.await_buffer_space(writer.storage.shared().wal(), bytes);
        }
        // Heartbeats and committed entries need not wait for the commit index. The next write has
        // it.
        writer.positions.commit = ready.hs().map_or(writer.positions.commit, |hard_state| hard_state.commit);
        if let Err(e) = writer.advance(raw, ready, None) {
            writer.fail(e);
        }
    }
}
