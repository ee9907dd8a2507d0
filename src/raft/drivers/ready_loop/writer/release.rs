//! Turns submitted Readys and durable writes into work.

use std::sync::Arc;

use ::raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use ::raft::{Ready, SoftState, StateRole};

use super::pending_writes::{Awaited, InFlight, SharedTicket};
use super::readys::Advanced;
use super::{Progress, Raw, ReadyWriter};
use crate::Ticket;
use crate::raft::Result;
use crate::raft::drivers::ready_loop::guards::{is_only_voter, may_advance_apply};
use crate::raft::drivers::ready_loop::snapshots::incoming::Incoming;
use crate::raft::drivers::ready_loop::work::Work;
use crate::raft::store::storage::Face;

impl ReadyWriter {
    /// Advances raft after its Ready was submitted, and queues the work that need not wait.
    #[inline(always)]
    pub(super) fn advance(
        &mut self,
        raw: &mut Raw,
        mut ready: Ready,
        ticket: Option<&Arc<SharedTicket>>,
    ) -> Result<()> {
        raw.mut_store().written_mut().advance(&mut ready);
        if let Some(&SoftState { leader_id, raft_state }) = ready.ss() {
            self.work.push_back(Work::Leader(SoftState { leader_id, raft_state }));
        }
        let commits_change = self.readys.commits_change(&raw.raft);
        let must_sync = ready.must_sync() || commits_change;
        if self.face == Face::Node && !must_sync && ready.hs().is_some() {
            ticket.inspect(|ticket| self.persists.defer(ticket));
        }
        let ticket = if must_sync { ticket } else { None };
        debug_assert!(ticket.is_some() || !commits_change);
        let Advanced { mut write, mut messages, reads, snapshot } =
            self.readys.advance(raw, &mut ready, ticket, &self.persists);
        raw.advance_append_async(ready);
        debug_assert!(!self.readys.must_sync(&raw.raft));
        debug_assert_eq!(raw.raft.raft_log.unstable.offset, self.readys.end_index());
        if let Some(snapshot) = snapshot {
            write.follow_up = Some(self.note_installed(raw, snapshot));
        } else if commits_change {
            write.follow_up = Some(Awaited::CommitOfChange);
        }
        if commits_change || self.persists.is_committing_change() {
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
        self.queue_committed(raw);
        if !reads.is_empty() {
            self.work.push_back(Work::Reads(reads));
        }
        if self.may_elect_itself(raw) && self.persists.any_log_change() {
            self.wait_for_all(raw)?;
        }
        Ok(())
    }

    /// Whether a tick that the loop cannot prevent could make this member the leader at once.
    #[inline]
    pub(super) fn may_elect_itself(&self, raw: &Raw) -> bool {
        raw.raft.state != StateRole::Leader && is_only_voter(&raw.raft) && self.face == Face::ReadyLoop
    }

    /// Follows the write of a leader's snapshot.
    #[cold]
    fn note_installed(&mut self, raw: &mut Raw, snapshot: Snapshot) -> Awaited {
        let metadata = snapshot.get_metadata();
        self.members.note_snapshot(
            raw.raft.id,
            self.incoming.members_index(&snapshot),
            metadata.get_conf_state(),
        );
        self.incoming = Incoming::default();
        self.skip_to(raw, metadata.index);
        let is_in_database = self.install.finish();
        Awaited::Snapshot(if is_in_database { None } else { Some(Box::new(snapshot)) })
    }

    /// Hands out a snapshot of a prefix of the log, once the write with this ticket is durable.
    pub(in crate::raft) fn restore_after(&mut self, raw: &mut Raw, ticket: Ticket, snapshot: Snapshot) {
        self.skip_to(raw, snapshot.get_metadata().index);
        let follow_up = Some(Awaited::Snapshot(Some(Box::new(snapshot))));
        self.persists.push(InFlight { follow_up, ..InFlight::of(Some(&SharedTicket::new(ticket))) });
    }

    /// Whether committed entries are on their way to the application.
    pub(in crate::raft) fn is_releasing_entries(&self) -> bool {
        self.readys.handed_over() > self.applying.handed_out || self.persists.is_committing_change()
    }

    /// Continues after a snapshot that is being written.
    fn skip_to(&mut self, raw: &mut Raw, index: u64) {
        self.readys.skip_to(index);
        // Before an election, raft reads the entries after its applied index, and panics if they
        // are gone. It would not accept this index before the snapshot is durable.
        let log = &mut raw.raft.raft_log;
        log.applied = log.applied.max(index);
    }

    #[inline(always)]
    fn queue_committed(&mut self, raw: &mut Raw) {
        if !self.readys.has_committed() || self.persists.is_committing_change() {
            return;
        }
        let mut committed = self.readys.take_committed(&raw.raft);
        if self.members.note_committed(&committed) && self.face == Face::ReadyLoop {
            self.apply_changes(raw, &mut committed);
        }
        if !committed.is_empty() {
            self.work.push_back(Work::Apply(committed));
        }
    }

    /// Lets the changes among these entries take effect, because they are about to be handed out.
    /// Keeps back this member's removal until it is confirmed: the application may then delete it.
    #[cold]
    fn apply_changes(&mut self, raw: &mut Raw, committed: &mut Vec<Entry>) {
        self.members.apply_up_to(raw, u64::MAX);
        if let Some(removal) = self.members.removal.unconfirmed() {
            let kept = committed.split_off(committed.partition_point(|entry| entry.index < removal));
            self.readys.put_back(kept);
        }
    }

    /// Lets some ticks pass, and hands out this member's removal once that is confirmed.
    pub(in crate::raft) fn review_removal(&mut self, raw: &mut Raw, ticks: u64) {
        self.members.removal.review(&mut raw.raft, ticks);
        if self.members.removal.is_confirmed() && raw.snap().is_none() {
            self.queue_committed(raw);
        }
    }

    /// Records that the state machine has the entries or the snapshot up to this index.
    #[inline]
    pub(in crate::raft) fn note_applied(&mut self, raw: &mut Raw, applied: u64) {
        debug_assert!((self.applying.applied..=self.applying.handed_out).contains(&applied));
        self.applying.applied = applied;
        if may_advance_apply(&raw.raft, applied) {
            raw.advance_apply_to(applied);
        }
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

    /// Waits for the oldest write, or else for a snapshot's file, and leaves it to be completed.
    pub(in crate::raft) fn wait_for_disk(&self) -> Result<()> {
        if self.persists.len() == 0 {
            self.incoming.wait_for_file();
        }
        Ok(self.persists.wait_oldest()?)
    }

    /// Waits for the oldest write, if there is one, and completes it.
    pub(in crate::raft) fn wait_for_oldest(&mut self, raw: &mut Raw) -> Result<Progress> {
        self.persists.wait_oldest()?;
        let progress = self.complete_oldest(raw)?;
        // Another thread may be looking at a ticket that it shares with this group.
        Ok(if self.persists.len() > 0 { Progress::Made } else { progress })
    }

    pub(in crate::raft) fn wait_for_all(&mut self, raw: &mut Raw) -> Result<()> {
        while self.wait_for_oldest(raw)? == Progress::Made {}
        Ok(())
    }

    /// Completes the oldest write if it is durable.
    #[inline(always)]
    pub(in crate::raft) fn complete_oldest(&mut self, raw: &mut Raw) -> Result<Progress> {
        let Some(write) = self.persists.pop_durable()? else { return Ok(Progress::None) };
        self.complete(raw, write);
        Ok(Progress::Made)
    }

    /// Tells raft that a write is durable, and queues the work that has waited for it.
    #[inline(always)]
    fn complete(&mut self, raw: &mut Raw, write: InFlight) {
        if let Some(number) = write.number {
            raw.on_persist_ready(number);
        }
        self.queue_messages(write.messages);
        if let Some(awaited) = write.follow_up {
            self.queue_snapshot(raw, awaited);
        }
        // With a pending snapshot, raft has its members already, so no earlier change may be
        // applied.
        if raw.snap().is_none() {
            self.queue_committed(raw);
        }
    }

    /// Queues the snapshot that has waited for a write, if there is one.
    #[cold]
    fn queue_snapshot(&mut self, raw: &Raw, awaited: Awaited) {
        match awaited {
            Awaited::CommitOfChange => {}
            Awaited::Announcement => {
                if let Some(pending) = raw.snap()
                    && self.install.announced(pending)
                {
                    self.incoming.keep_for_database(pending);
                    self.work.push_back(Work::Restore(pending.clone()));
                    self.work.push_back(Work::Checkpoint(pending.get_metadata().index));
                }
            }
            Awaited::Snapshot(snapshot) => {
                if self.face == Face::ReadyLoop {
                    self.storage.shared().sweep_snapshots();
                }
                self.work.extend(snapshot.map(|snapshot| Work::Restore(*snapshot)));
            }
        }
    }
}

/// Whether an append has entries that do not follow its previous index. With `batch_append`, raft
/// 0.7.0 adds entries to any unsent append that has none (`util::is_continuous_ents`), even if the
/// peer's position has changed since. The receiver would panic, or acknowledge entries that it does
/// not have. Raft treats the dropped message as lost.
fn is_wrongly_batched(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend
        && message.entries.first().is_some_and(|first| first.index != message.index + 1)
}
