//! Takes raft's Readys, and advances raft once they are submitted.
//!
//! ```text
//!   take ──> stage ──┬── the batch is submitted ──> advance: messages, reads, committed entries
//!                    └── it would have to wait ───> give_back: raft has the same Ready again
//! ```
//!
//! **Invariants.**
//!
//! * No other call of raft comes between `take` and `advance` or `give_back`.
//! * Raft is advanced only when the log has all of the Ready, so raft can read it back.
//! * Committed entries are released in order, and only once they are durable in this log.

use std::sync::Arc;

use ::raft::eraftpb::{Entry, Message, Snapshot};
use ::raft::util::entry_approximate_size;
use ::raft::{Raft, RawNode, ReadState, Ready, StateRole};

use super::pending_writes::{InFlight, Persists, SharedTicket, move_all};
use super::read_rounds::ReadRounds;
use crate::raft::store::raft_rules::{PreviousWrite, commits_change};
use crate::raft::store::safe_storage::CommittedReads;
use crate::raft::{Error, Result, SafeStorage};

/// The soft and hard state that a Ready reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reported {
    role: StateRole,
    leader: u64,
    term: u64,
    vote: u64,
    commit: u64,
}

impl Reported {
    fn of(raft: &Raft<SafeStorage>) -> Reported {
        Reported {
            role: raft.state,
            leader: raft.leader_id,
            term: raft.term,
            vote: raft.vote,
            commit: raft.raft_log.committed,
        }
    }
}

/// The Readys of one `RawNode`.
pub(super) struct Readys {
    group: u64,
    /// The state as of the last Ready that was advanced.
    last: Reported,
    /// The number of Readys that were taken. Raft numbers them, so a gap shows that the application
    /// has taken one itself.
    taken: u64,
    /// Whether entries were proposed since the last Ready.
    has_proposals: bool,
    /// The index of the last committed entry or snapshot that raft has handed over.
    handed_over: u64,
    /// The index after the last entry that was written.
    end_index: u64,
    /// Committed entries that raft has handed over, and that are not released yet.
    committed: Vec<Entry>,
    read_rounds: ReadRounds,
}

/// What a submitted Ready releases at once, and what waits for its write.
pub(super) struct Advanced {
    /// The caller must push this to its queue of writes.
    pub(super) write: InFlight,
    /// The messages that assert nothing about this member's disk.
    pub(super) messages: Vec<Message>,
    pub(super) reads: Vec<ReadState>,
    /// The snapshot that the write installs.
    pub(super) snapshot: Option<Snapshot>,
}

impl Readys {
    pub(super) fn new(group: u64, raft: &Raft<SafeStorage>) -> Readys {
        Readys {
            group,
            last: Reported::of(raft),
            taken: 0,
            has_proposals: false,
            handed_over: raft.raft_log.applied,
            end_index: raft.raft_log.unstable.offset,
            committed: Vec::new(),
            read_rounds: ReadRounds::default(),
        }
    }

    pub(super) fn handed_over(&self) -> u64 {
        self.handed_over
    }

    pub(super) fn end_index(&self) -> u64 {
        self.end_index
    }

    /// Whether the log has committed entries that raft has not handed over.
    #[inline]
    pub(super) fn has_unread(&self, raft: &Raft<SafeStorage>) -> bool {
        raft.raft_log.committed.min(raft.raft_log.persisted) > self.handed_over
    }

    /// Continues after a snapshot, which covers the committed entries that wait here.
    pub(super) fn skip_to(&mut self, index: u64) {
        self.handed_over = self.handed_over.max(index);
        self.committed.clear();
    }

    /// Whether the next Ready has entries, a snapshot, a term or a vote, which must be synced.
    #[inline]
    pub(super) fn must_sync(&self, raft: &Raft<SafeStorage>) -> bool {
        !raft.raft_log.unstable_entries().is_empty()
            || raft.snap().is_some()
            || (raft.term, raft.vote) != (self.last.term, self.last.vote)
    }

    /// Whether raft has a Ready with something besides committed entries.
    #[inline]
    pub(super) fn has_ready(&self, raft: &Raft<SafeStorage>) -> bool {
        let is_quiet = raft.msgs.is_empty() && raft.read_states.is_empty();
        !is_quiet || self.must_sync(raft) || Reported::of(raft) != self.last
    }

    /// Whether the next Ready must be synced for its commit index: see [`commits_change`].
    #[inline]
    pub(super) fn commits_change(&self, raft: &Raft<SafeStorage>) -> bool {
        let may_have_led = self.last.role == StateRole::Leader;
        commits_change(raft, PreviousWrite { commit: self.last.commit, may_have_led })
    }

    /// The term of the last Ready that was advanced.
    pub(super) fn term(&self) -> u64 {
        self.last.term
    }

    /// Like `RawNode::propose`. That method lets a leader send each entry in a message of its own;
    /// here the entries wait for the next Ready and share messages.
    // `data` and `context` are `Bytes` under one codec.
    #[allow(clippy::useless_conversion)]
    pub(super) fn propose(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        context: Vec<u8>,
        data: Vec<u8>,
    ) -> ::raft::Result<()> {
        let raft = &mut raw.raft;
        if raft.state != StateRole::Leader {
            return raw.propose(context, data);
        }
        if raft.prs().get(raft.id).is_none() || raft.lead_transferee.is_some() {
            return Err(::raft::Error::ProposalDropped);
        }
        let mut entry = Entry::default();
        entry.context = context.into();
        entry.data = data.into();
        if !raft.append_entry(&mut [entry]) {
            return Err(::raft::Error::ProposalDropped);
        }
        self.has_proposals = true;
        Ok(())
    }

    /// Takes raft's Ready, which must pass [`Readys::check_taken`] next. A Ready is large, and
    /// wrapping it in a `Result` would copy it twice.
    #[inline]
    pub(super) fn take(&mut self, raw: &mut RawNode<SafeStorage>, reads: CommittedReads) -> Ready {
        if std::mem::take(&mut self.has_proposals) && raw.raft.state == StateRole::Leader {
            send_new_entries(&mut raw.raft);
        }
        if raw.raft.pending_read_count() > 0 {
            self.read_rounds.relabel(&mut raw.raft);
        }
        if raw.raft.state == StateRole::Leader && self.last.role != StateRole::Leader {
            // In a new leader's first Ready, raft forgets the earlier ones, and panics if one had
            // entries. Those are the leader's own, in a Ready that was never advanced. They are not
            // in the log, so this call cannot count them as durable.
            raw.on_persist_ready(u64::MAX);
        }
        SafeStorage::take_ready(raw, reads)
    }

    /// Counts a Ready. Fails if the application has taken one itself.
    #[inline]
    pub(super) fn check_taken(&mut self, ready: &Ready) -> Result<()> {
        if let Some(last) = ready.committed_entries().last() {
            self.handed_over = last.index;
        }
        self.taken += 1;
        if ready.number() != self.taken {
            return Err(Error::ReadyTakenElsewhere { group: self.group });
        }
        Ok(())
    }

    /// Undoes [`Readys::take`]. Raft keeps a Ready's entries and states until it is advanced, so
    /// only the parts that it has moved out need to be put back. The first `written` entries are in
    /// the log already, and count as durable when the rest does.
    pub(super) fn give_back(&mut self, raw: &mut RawNode<SafeStorage>, mut ready: Ready, written: usize) {
        let raft = &mut raw.raft;
        debug_assert!(ready.number() == self.taken && raft.msgs.is_empty());
        raft.msgs = ready.take_messages();
        move_all(ready.take_persisted_messages(), &mut raft.msgs);
        raft.read_states = ready.take_read_states();
        self.keep_committed(ready.take_committed_entries());

        let unstable = &mut raft.raft_log.unstable;
        debug_assert!(written == 0 || (unstable.snapshot.is_none() && written < unstable.entries.len()));
        let skipped = unstable.entries.drain(..written);
        unstable.entries_size -= skipped.map(|entry| entry_approximate_size(&entry)).sum::<usize>();
        unstable.offset += written as u64;
        if written > 0 {
            self.end_index = unstable.offset;
        }
    }

    /// Takes the output of a Ready that is in the log, which the caller must then pass to
    /// `RawNode::advance_append_async`. `ticket` is that of its batch, unless it needs no sync.
    #[inline(always)]
    pub(super) fn advance(
        &mut self,
        raw: &RawNode<SafeStorage>,
        ready: &mut Ready,
        ticket: Option<&Arc<SharedTicket>>,
        persists: &Persists,
    ) -> Advanced {
        debug_assert_eq!(ready.number(), self.taken);
        debug_assert!(ticket.is_some() || !ready.must_sync(), "a Ready that must be synced has no write");
        debug_assert_eq!(ready.must_sync(), self.must_sync(&raw.raft));
        debug_assert_eq!(raw.snap().is_none(), ready.snapshot().is_empty());
        let snapshot = raw.snap().cloned();
        let before = std::mem::replace(&mut self.last, Reported::of(&raw.raft));
        let mut write = InFlight::of(ticket);
        write.number = Some(ready.number());
        write.changes_log = snapshot.is_some() || !raw.raft.raft_log.unstable_entries().is_empty();
        write.changes_vote = (before.term, before.vote) != (self.last.term, self.last.vote);
        let messages = persists.hold_messages(ready, &mut write);
        let reads = ready.take_read_states();
        if write.changes_log {
            let unstable = &raw.raft.raft_log.unstable;
            self.end_index = unstable.offset + unstable.entries.len() as u64;
        }
        if !ready.committed_entries().is_empty() {
            self.keep_committed(ready.take_committed_entries());
        }
        Advanced { write, messages, reads, snapshot }
    }

    /// Undoes [`Readys::take_committed`] for the last of its entries.
    pub(super) fn put_back(&mut self, entries: Vec<Entry>) {
        let later = std::mem::replace(&mut self.committed, entries);
        self.keep_committed(later);
    }

    #[inline(always)]
    fn keep_committed(&mut self, mut entries: Vec<Entry>) {
        let Some(last) = self.committed.last() else {
            self.committed = entries;
            return;
        };
        debug_assert!(entries.first().is_none_or(|first| first.index == last.index + 1));
        self.committed.append(&mut entries);
    }

    /// Whether any committed entries wait for [`Readys::take_committed`].
    #[inline]
    pub(super) fn has_committed(&self) -> bool {
        !self.committed.is_empty()
    }

    /// Takes the committed entries that may be applied now.
    ///
    /// Raft's master branch can hand them over before they are durable
    /// (`max_apply_unpersisted_log_limit`). A state machine would then be ahead of the log after a
    /// crash, and a checkpoint could compact entries that raft does not count as applied.
    #[inline]
    pub(super) fn take_committed(&mut self, raft: &Raft<SafeStorage>) -> Vec<Entry> {
        // The commit index of a Ready that was given back is not in the log yet.
        let limit = raft.raft_log.persisted.min(self.last.commit);
        if self.committed.last().is_none_or(|last| last.index <= limit) {
            return std::mem::take(&mut self.committed);
        }
        let releasable = self.committed.partition_point(|entry| entry.index <= limit);
        let rest = self.committed.split_off(releasable);
        std::mem::replace(&mut self.committed, rest)
    }
}

/// Sends each peer the entries that it has not been sent, as far as its in-flight window allows.
fn send_new_entries(raft: &mut Raft<SafeStorage>) {
    let own = raft.id;
    let last = raft.raft_log.last_index();
    // Usually each peer lacks just the unwritten entries, and one message holds them.
    let unwritten = raft.raft_log.unstable.offset;
    if unwritten <= last && raft.prs().iter().all(|(id, peer)| *id == own || peer.next_idx == unwritten) {
        raft.bcast_append();
        // A message holds at least one entry.
        if unwritten == last {
            return;
        }
    }
    let behind = raft.prs().iter().filter(|(id, peer)| **id != own && peer.next_idx <= last);
    let peers: Vec<u64> = behind.map(|(id, _)| *id).collect();
    for peer in peers {
        let mut sent_from = 0;
        while let Some(next) = raft.prs().get(peer).map(|progress| progress.next_idx)
            && (sent_from + 1..=last).contains(&next)
        {
            sent_from = next;
            raft.send_append(peer);
        }
    }
}
