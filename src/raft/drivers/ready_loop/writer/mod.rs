//! `ReadyWriter`: takes raft's Readys, writes them, and queues the work that they release.
//!
//! **Invariants.**
//!
//! * Taking a Ready, submitting it and advancing raft happen in one call, so the application can
//!   call raft between any two calls of the writer.
//! * The log holds what some prefix of raft's Readys leaves. A commit index that finds no buffer
//!   space is postponed, but only until the group's next write. Raft relies on that order: a member
//!   that has stored a change of the members must know that the previous one is committed.
//! * A ConfState, or a change of the member's mark, is submitted before the next Ready. A
//!   `ReadyLoop` also submits the ConfState before it hands out the change's entry, so it precedes
//!   in the log whatever the application writes about that entry.
//! * Committed entries are read from the log only when all earlier work is handed out, and never
//!   for a shared batch. So a replay holds one piece of work at a time, for any number of groups.
//! * A leader reveals that a change of the members is committed only once its commit index is
//!   durable. A removed member may be deleted as soon as anyone knows, and a leader that had
//!   forgotten the commit would wait for that member's vote forever.
//! * Raft panics if the only voter starts an election while any entry is being written. The owner
//!   of a `RawNode` may tick at any time, so in that rare state the writer waits for the disk.
//! * Otherwise only [`Pace::Wait`] blocks, if the loop has a waker. A write that finds no buffer
//!   space is left in raft or in the bookkeeping, and the waker is woken when it can proceed.
//!
//! | module | rule |
//! |---|---|
//! | `readys` | a Ready is advanced or given back before any other call of raft |
//! | `group_write`, `batching` | the Readys of many groups share one batch, and a refused one fails only its group |
//! | `parts` | a write that the log refuses as too large is submitted in parts |
//! | `pending_writes`, `release` | work is held until the writes that it depends on are durable |
//! | `read_rounds` | only a heartbeat that was sent after a read's arrival can confirm that read |
//! | `applying`, `bookkeeping` | the positions that are stored beside the Readys |

pub(in crate::raft) mod applying;
pub(in crate::raft) mod batching;
mod bookkeeping;
pub(super) mod group_write;
mod parts;
pub(in crate::raft) mod pending_writes;
mod read_rounds;
mod readys;
mod release;

use std::collections::VecDeque;

use ::raft::RawNode;
use ::raft::eraftpb::{Entry, Message, MessageType, Snapshot};

use self::applying::Applying;
use self::bookkeeping::Positions;
use self::group_write::{Content, GroupWrite};
use self::pending_writes::{Persists, SharedTicket, dedup_heartbeat_responses};
use self::read_rounds::confirm_own_reads;
use self::readys::Readys;
use super::input::guard::InputGuard;
use super::lost_data::DataLoss;
use super::members::{Members, joining};
use super::snapshots::incoming::{self, Incoming};
use super::snapshots::install::{Install, Step};
use super::work::Work;
use crate::groups::{KeyScope, Position};
use crate::raft::store::group_submit::{OnBackpressure, Submission, submit_for_group};
use crate::raft::store::safe_storage::CommittedReads;
use crate::raft::store::storage::Face;
use crate::raft::store::waiting_keys::WaitingKeys;
use crate::raft::{Error, GroupStorage, Result, SafeStorage, SnapshotPolicy, WriteBatch};
use crate::{Flush, SubmitOptions};

type Raw = RawNode<SafeStorage>;

/// Whether the caller is prepared to wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Pace {
    Wait,
    DoNotWait,
}

/// Whether a step has changed anything, so that the loop may have new work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Progress {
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

/// The public parts guard their own invariants.
pub(in crate::raft) struct ReadyWriter {
    storage: GroupStorage,
    pub(super) face: Face,
    /// The work that the application has not taken yet, oldest first.
    work: VecDeque<Work>,
    readys: Readys,
    keys: WaitingKeys,
    positions: Positions,
    failed: Option<Error>,
    pub(super) applying: Applying,
    pub(super) persists: Persists,
    pub(super) members: Members,
    pub(super) lost: DataLoss,
    pub(super) incoming: Incoming,
    pub(super) install: Install,
}

impl Drop for ReadyWriter {
    fn drop(&mut self) {
        self.keys.write_postponed(&self.storage);
    }
}

/// Starting, and the loop's state.
impl ReadyWriter {
    /// A writer for a state machine that is at `applied`. `changes` are the configuration changes
    /// that it contains, and that the stored ConfState lacks.
    pub(super) fn start(
        raw: &mut Raw,
        storage: GroupStorage,
        face: Face,
        applied: u64,
        restore: Option<Snapshot>,
        changes: &[Entry],
    ) -> Result<ReadyWriter> {
        let reports_durable = face == Face::Node && storage.snapshot_policy() == SnapshotPolicy::OnDemand;
        let durable = reports_durable.then_some(applied);
        let mut writer = ReadyWriter {
            face,
            work: restore.map(Work::Restore).into_iter().collect(),
            applying: Applying { handed_out: applied, applied, durable, is_paused: false },
            readys: Readys::new(storage.id(), &raw.raft),
            persists: Persists::default(),
            members: Members::load(&storage, raw.raft.id)?,
            lost: DataLoss::of(&storage, raw.raft.id),
            keys: WaitingKeys::default(),
            positions: Positions::default(),
            incoming: Incoming::default(),
            install: Install::default(),
            failed: None,
            storage,
        };
        writer.lost.leave_earlier_terms(&mut raw.raft);
        writer.members.note_committed(changes);
        writer.members.apply_up_to(raw, u64::MAX);
        writer.write_bookkeeping_now()?;
        Ok(writer)
    }

    pub(super) fn storage(&self) -> &GroupStorage {
        &self.storage
    }

    pub(in crate::raft) fn guard<'a>(&'a self, raw: &'a Raw) -> InputGuard<'a> {
        InputGuard { raft: &raw.raft, storage: &self.storage, is_writing_log: self.persists.any_log_change() }
    }

    /// See [`Readys::propose`].
    pub(super) fn propose(&mut self, raw: &mut Raw, context: Vec<u8>, data: Vec<u8>) -> ::raft::Result<()> {
        self.readys.propose(raw, context, data)
    }

    /// Whether a waker tells the application when the disk has finished, so that nobody waits.
    #[inline]
    pub(super) fn is_async(&self) -> bool {
        self.persists.is_async(self.storage.shared())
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

    /// Fails after an earlier error.
    pub(super) fn check_running(&self) -> Result<()> {
        self.failed.as_ref().map_or(Ok(()), repeat)
    }

    /// The last entry that was written, if something else has written entries since.
    #[inline]
    pub(in crate::raft) fn overwritten_end(&self) -> Option<u64> {
        let end = self.readys.end_index();
        if self.storage.bounds()?.end_index == end { None } else { Some(end - 1) }
    }

    /// Fails if something else has compacted entries that are still to be handed out. Raft would
    /// skip them.
    pub(super) fn check_not_compacted(&self) -> Result<()> {
        let Some(first) = self.compacted_to() else { return Ok(()) };
        Err(Error::BelowFirst { group: self.storage.id(), index: self.readys.handed_over() + 1, first })
    }

    #[inline]
    fn compacted_to(&self) -> Option<u64> {
        Some(self.storage.bounds()?.first_index).filter(|first| *first > self.readys.handed_over() + 1)
    }

    #[inline]
    pub(super) fn has_failed(&self, raw: &Raw) -> bool {
        self.error(raw).is_some()
    }

    #[inline]
    fn error<'a>(&'a self, raw: &'a Raw) -> Option<&'a Error> {
        self.failed.as_ref().or_else(|| raw.store().error())
    }

    /// Stops the loop. Returns the error of this and all later calls.
    pub(super) fn fail(&mut self, error: Error) -> Error {
        self.discard();
        self.failed.get_or_insert(error).clone()
    }

    /// Discards all held messages and queued work.
    pub(in crate::raft) fn discard(&mut self) {
        self.persists.clear();
        self.persists.leave_wait_queue();
        self.work.clear();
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
        let has_ready = self.readys.has_ready(&raw.raft) || self.has_unread_committed(raw);
        let has_work = self.has_work() || (has_ready && !self.install.is_in_database());
        !has_work && !self.has_bookkeeping() && self.persists.len() == 0
    }

    /// The writes that are not durable yet, and a snapshot's file that is being written.
    pub(in crate::raft) fn in_flight(&self) -> usize {
        self.persists.len() + usize::from(self.incoming.is_receiving())
    }

    pub(super) fn has_work(&self) -> bool {
        !self.work.is_empty()
    }

    /// Must precede [`ReadyWriter::pop_work`]. Unless there is backpressure, the application then
    /// never sees other members, or another mark, in the log than in raft.
    #[inline]
    pub(super) fn store_state(&mut self) -> Result<()> {
        if self.has_unstored_state() {
            self.write_bookkeeping(self.on_backpressure())?;
        }
        Ok(())
    }

    #[inline]
    fn has_unstored_state(&self) -> bool {
        !self.members.is_stored() || self.lost.is_unstored()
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
        self.work.push_back(Work::Checkpoint(self.applying.applied));
    }

    pub(in crate::raft) fn shrink_to_fit(&mut self) {
        self.work.shrink_to_fit();
        self.persists.shrink_to_fit();
        self.members.shrink_to_fit();
    }
}

/// Taking and submitting.
impl ReadyWriter {
    /// Returns whether there is anything to write. If not, stops waiting for buffer space.
    #[inline(always)]
    pub(super) fn look_for_write(&mut self, raw: &mut Raw) -> bool {
        confirm_own_reads(&mut raw.raft);
        if self.readys.has_ready(&raw.raft) || self.has_bookkeeping() {
            return true;
        }
        self.persists.leave_wait_queue();
        false
    }

    /// Like [`ReadyWriter::take`], but submits the write in a batch of its own.
    pub(super) fn write_alone(&mut self, raw: &mut Raw, pace: Pace) -> Progress {
        let mut writes = Vec::with_capacity(1);
        let progress = self.take(raw, pace, CommittedReads::FromLog, &mut 0, &mut writes);
        batching::submit_all(writes, if pace == Pace::Wait { Flush::ByCaller } else { Flush::Now });
        progress
    }

    /// Adds the write that [`ReadyWriter::look_for_write`] has found to `writes`, or submits it if
    /// it cannot share a batch. `ahead` has the bytes that other groups are about to submit.
    pub(super) fn take<'a>(
        &'a mut self,
        raw: &'a mut Raw,
        pace: Pace,
        reads: CommittedReads,
        ahead: &mut u64,
        writes: &mut Vec<GroupWrite<'a>>,
    ) -> Progress {
        let must_block = pace == Pace::Wait || self.may_elect_itself(raw);
        let on_backpressure = if must_block { OnBackpressure::Block } else { self.on_backpressure() };
        // There is something to write, so raft is asked only if it may be just the bookkeeping.
        let has_ready = !self.has_bookkeeping() || self.readys.has_ready(&raw.raft);
        if has_ready && !self.has_unstored_state() {
            let may_take = match raw.snap() {
                None => Ok(true),
                Some(_) => self.prepare_snapshot(raw, pace),
            };
            match may_take {
                Ok(true) if self.claim_buffer_space(raw, on_backpressure, ahead) => {
                    self.take_ready(raw, on_backpressure, reads, writes);
                    return Progress::Made;
                }
                Ok(true) => dedup_heartbeat_responses(&mut raw.raft.msgs),
                Ok(false) => {
                    if self.answer_heartbeats(raw) == Progress::Made {
                        return Progress::Made;
                    }
                }
                Err(e) => {
                    self.fail(e);
                    return Progress::Made;
                }
            }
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

    /// Checks raft's pending snapshot, and has its file written. Returns whether its Ready, or its
    /// announcement, can be written now.
    #[cold]
    fn prepare_snapshot(&mut self, raw: &mut Raw, pace: Pace) -> Result<bool> {
        incoming::keep_later_entries(&mut raw.raft)?;
        let Some(pending) = raw.snap() else { return Ok(true) };
        self.incoming.check(&self.storage, pending)?;
        if pace == Pace::Wait {
            self.incoming.wait_for_file();
        }
        if self.incoming.poll_file(pending)?.is_ready() && pace == Pace::DoNotWait {
            self.incoming.write_file(&self.storage, pending, self.persists.waker());
        }
        // The application reads a streamed snapshot from the group's newest file, and asks for the
        // outcomes of changes that this snapshot replaces.
        let has_earlier_work = self.work.iter().any(|work| matches!(work, Work::Apply(_) | Work::Restore(_)));
        if has_earlier_work || self.persists.is_writing_snapshot() || self.incoming.is_receiving() {
            return Ok(false);
        }
        if let Step::FinishOlder(older) = self.install.next_step(pending) {
            self.storage.finish_snapshot(&older)?;
            self.install.finish();
        }
        Ok(!matches!(self.install.next_step(pending), Step::Wait))
    }

    /// Answers heartbeats while a snapshot holds back the Ready, so that the leader keeps its
    /// quorum. A response asserts nothing about this member's disk but its term.
    #[cold]
    fn answer_heartbeats(&mut self, raw: &mut Raw) -> Progress {
        dedup_heartbeat_responses(&mut raw.raft.msgs);
        if raw.raft.term != self.readys.term() || self.persists.any_vote_change() {
            return Progress::None;
        }
        let is_response = |m: &mut Message| m.get_msg_type() == MessageType::MsgHeartbeatResponse;
        let responses: Vec<Message> = raw.raft.msgs.extract_if(.., is_response).collect();
        if responses.is_empty() {
            return Progress::None;
        }
        self.work.push_back(Work::Send(responses));
        Progress::Made
    }

    fn claim_buffer_space(&mut self, raw: &Raw, on_backpressure: OnBackpressure, ahead: &mut u64) -> bool {
        let must_sync = self.readys.must_sync(&raw.raft) || self.readys.commits_change(&raw.raft);
        // A Ready that needs no sync can be advanced even if its write is refused.
        if on_backpressure == OnBackpressure::Block || !must_sync {
            if !self.has_bookkeeping() {
                self.persists.leave_wait_queue();
            }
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

    /// Adds raft's Ready to `writes`, unless its snapshot needs another write first.
    fn take_ready<'a>(
        &'a mut self,
        raw: &'a mut Raw,
        mut on_backpressure: OnBackpressure,
        mut reads: CommittedReads,
        writes: &mut Vec<GroupWrite<'a>>,
    ) {
        if let Some(pending) = raw.snap() {
            // Raft cannot take a snapshot's Ready back.
            on_backpressure = OnBackpressure::Block;
            let is_database = self.storage.snapshot_policy() == SnapshotPolicy::OnDemand;
            if is_database && matches!(self.install.next_step(pending), Step::Announce) {
                let content = Content::Announcement(pending.get_metadata().clone());
                return writes.push(GroupWrite { writer: self, raw, content, on_backpressure });
            }
        }
        joining::drop_log_without_members(&mut raw.raft);
        if !self.takes_committed() {
            reads = CommittedReads::None;
        } else if self.has_work() || self.compacted_to().is_some() {
            reads = CommittedReads::FromMemory;
        }
        let ready = self.readys.take(raw, reads);
        match self.readys.check_taken(&ready).and_then(|()| self.check(raw)) {
            Ok(()) => {
                writes.push(GroupWrite { writer: self, raw, content: Content::Ready(ready), on_backpressure })
            }
            Err(e) => drop(self.fail(e)),
        }
    }

    /// Whether raft may hand over further committed entries.
    #[inline]
    fn takes_committed(&self) -> bool {
        !self.applying.is_paused && !self.readys.has_committed()
    }

    #[inline]
    fn has_unread_committed(&self, raw: &Raw) -> bool {
        self.readys.has_unread(&raw.raft)
            && self.takes_committed()
            && !raw.store().stops_at(self.readys.handed_over() + 1)
    }

    /// Takes a Ready that has only committed entries, if no other work waits.
    #[inline(always)]
    pub(super) fn read_committed(&mut self, raw: &mut Raw) -> Result<Progress> {
        if !self.has_unread_committed(raw) || self.has_work() || self.readys.has_ready(&raw.raft) {
            return Ok(Progress::None);
        }
        self.take_committed_ready(raw).map(|()| Progress::Made)
    }

    #[inline(never)]
    fn take_committed_ready(&mut self, raw: &mut Raw) -> Result<()> {
        self.check_not_compacted()?;
        let ready = self.readys.take(raw, CommittedReads::FromLog);
        self.readys.check_taken(&ready)?;
        self.check(raw)?;
        self.advance(raw, ready, None)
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
        self.check_running()?;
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
        self.has_unstored_state() || !self.keys.is_empty() || !self.positions.is_empty()
    }

    pub(super) fn write_bookkeeping_now(&mut self) -> Result<()> {
        self.write_bookkeeping(OnBackpressure::Block).map(drop)
    }

    fn write_bookkeeping(&mut self, on_backpressure: OnBackpressure) -> Result<Bookkeeping> {
        // The keys have a batch of their own, which they may fill.
        if !self.keys.is_empty() {
            match self.submit_own(on_backpressure, |writer, batch| writer.keys.stage(batch))? {
                Submission::Accepted(_) => self.keys.clear(),
                Submission::NoBufferSpace { .. } => {
                    self.keys.postpone(&self.storage);
                    return Ok(Bookkeeping::Postponed);
                }
            }
        }
        if !self.has_bookkeeping() {
            return Ok(Bookkeeping::Submitted);
        }
        let checkpoint = self.storage.checkpoint_index().min(self.applying.applied);
        if !self.members.is_stored() {
            self.members.forget_up_to(checkpoint);
        }
        let submission = self.submit_own(on_backpressure, |writer, batch| {
            writer.positions.stage(batch, &writer.storage)?;
            if writer.has_unstored_state() {
                // No later Ready is written, and so no entry is compacted, before they are stored.
                batch.allow_reserve();
            }
            writer.lost.stage(writer.storage.id(), batch)?;
            writer.members.stage(batch, &writer.storage, checkpoint, writer.face)
        })?;
        let Submission::Accepted(ticket) = submission else { return Ok(Bookkeeping::Postponed) };
        if self.has_unstored_state() {
            // After a restart with the old members, the vote of a removed one could be needed. A
            // mark must be durable before the next acknowledgement.
            self.persists.push_for_next_turn(ticket);
            self.members.set_stored();
            self.lost.set_stored();
        } else if self.face == Face::Node {
            self.persists.defer(&SharedTicket::new(ticket));
        }
        if std::mem::take(&mut self.positions).compact_to > 0 {
            self.purge_without_threads()?;
        }
        Ok(Bookkeeping::Submitted)
    }

    pub(super) fn purge_without_threads(&self) -> Result<()> {
        let shared = self.storage.shared();
        if self.face == Face::ReadyLoop && !shared.has_threads() {
            shared.log().purge()?;
        }
        Ok(())
    }
}

/// Cloning an error takes much code, which would keep a check from being inlined.
#[cold]
#[inline(never)]
fn repeat(error: &Error) -> Result<()> {
    Err(error.clone())
}
