//! Takes raft's Readys, stages them, and advances raft once they are submitted.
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
use ::raft::{Raft, RawNode, ReadState, Ready, StateRole, Storage};

use super::guards::is_only_voter;
use super::pending_writes::{InFlight, Persists, SharedTicket, move_all};
use super::read_rounds::ReadRounds;
use crate::raft::{Error, ReceivedSnapshot, Result, WriteBatch};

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
    fn of<S: Storage>(raft: &Raft<S>) -> Reported {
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
pub(in crate::raft) struct Readys {
    group: u64,
    /// The state as of the last Ready that was advanced.
    last: Reported,
    /// The number of Readys that were taken. Raft numbers them, so a gap shows that the application
    /// has taken one itself.
    taken: u64,
    was_given_back: bool,
    /// Whether entries were proposed since the last Ready.
    has_proposals: bool,
    /// The index of the last committed entry that raft has handed over, or a lower one.
    handed_over: u64,
    /// Committed entries that raft has handed over, and that are not released yet.
    committed: Vec<Entry>,
    read_rounds: ReadRounds,
}

/// What a submitted Ready releases at once, and what waits for its write.
pub(in crate::raft) struct Advanced<T> {
    /// The caller must push this to its queue of writes.
    pub(in crate::raft) write: InFlight<T>,
    /// The messages that assert nothing about this member's disk.
    pub(in crate::raft) messages: Vec<Message>,
    pub(in crate::raft) reads: Vec<ReadState>,
    /// The snapshot that the write installs.
    pub(in crate::raft) snapshot: Option<Snapshot>,
}

/// Stages what a Ready has to store. `received` has the data of its snapshot, if that was streamed.
/// Returns whether there was anything.
#[inline]
pub(in crate::raft) fn stage(
    batch: &mut WriteBatch,
    group: u64,
    ready: &Ready,
    received: Option<&ReceivedSnapshot>,
) -> Result<bool> {
    if !ready.must_sync() {
        let Some(hard_state) = ready.hs() else { return Ok(false) };
        // Only committed entries can be compacted, so a full disk must take the commit index. On
        // any other disk, the right to use the reserve would only exempt it from backpressure.
        if batch.is_disk_full() {
            batch.allow_reserve_up_to(group, hard_state.commit)?;
        }
    }
    match received {
        Some(received) => batch.ready_received(group, ready, received.clone())?,
        None => batch.ready(group, ready)?,
    }
    Ok(true)
}

/// Stages only the Ready's snapshot, if it has one.
pub(in crate::raft) fn stage_snapshot(
    batch: &mut WriteBatch,
    group: u64,
    ready: &Ready,
    received: Option<&ReceivedSnapshot>,
) -> Result<()> {
    if ready.snapshot().is_empty() {
        return Ok(());
    }
    batch.install(group, ready.snapshot(), received.cloned())
}

impl Readys {
    pub(in crate::raft) fn new<S: Storage>(group: u64, raft: &Raft<S>) -> Readys {
        Readys {
            group,
            last: Reported::of(raft),
            taken: 0,
            was_given_back: false,
            has_proposals: false,
            handed_over: raft.raft_log.applied,
            committed: Vec::new(),
            read_rounds: ReadRounds::default(),
        }
    }

    #[inline]
    pub(in crate::raft) fn has_ready<S: Storage>(&self, raw: &RawNode<S>) -> bool {
        // Raft asks the storage for its first index before it says no, which is the usual answer.
        let log = &raw.raft.raft_log;
        let may_have_committed = log.committed.min(log.persisted) > self.handed_over;
        self.was_given_back
            || ((may_have_committed || self.has_more_than_committed(&raw.raft)) && raw.has_ready())
    }

    /// Whether the next Ready has entries, a snapshot, a term or a vote, which must be synced.
    #[inline]
    pub(in crate::raft) fn must_sync<S: Storage>(&self, raft: &Raft<S>) -> bool {
        !raft.raft_log.unstable_entries().is_empty()
            || raft.snap().is_some()
            || (raft.term, raft.vote) != (self.last.term, self.last.vote)
    }

    /// Whether the next Ready has anything to write, be it only a commit index.
    pub(in crate::raft) fn has_unwritten_state<S: Storage>(&self, raft: &Raft<S>) -> bool {
        self.must_sync(raft) || raft.raft_log.committed != self.last.commit
    }

    /// Whether the next Ready has something besides committed entries.
    #[inline]
    pub(in crate::raft) fn has_more_than_committed<S: Storage>(&self, raft: &Raft<S>) -> bool {
        let is_quiet = raft.msgs.is_empty() && raft.read_states.is_empty();
        !is_quiet || self.must_sync(raft) || Reported::of(raft) != self.last
    }

    /// Whether the commit index of a leader's next Ready may be the first to cover a change of the
    /// members that other voters have helped to commit. A new leader assumes that its last entry is
    /// a change.
    #[inline]
    pub(in crate::raft) fn commits_change<S: Storage>(&self, raft: &Raft<S>) -> bool {
        let newly_committed = self.last.commit + 1..=raft.raft_log.committed;
        let may_cover_change = if raft.state == StateRole::Leader {
            newly_committed.contains(&raft.pending_conf_index)
        } else {
            // A leader that has just stepped down has forgotten its change, but not its messages.
            self.last.role == StateRole::Leader && !newly_committed.is_empty()
        };
        may_cover_change && !is_only_voter(raft)
    }

    /// The term of the last Ready that was advanced.
    pub(in crate::raft) fn term(&self) -> u64 {
        self.last.term
    }

    /// Like `RawNode::propose`. That method lets a leader send each entry in a message of its own;
    /// here the entries wait for the next Ready and share messages.
    // `data` and `context` are `Bytes` under one codec.
    #[allow(clippy::useless_conversion)]
    pub(in crate::raft) fn propose<S: Storage>(
        &mut self,
        raw: &mut RawNode<S>,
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
    pub(in crate::raft) fn take<S: Storage>(&mut self, raw: &mut RawNode<S>) -> Ready {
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
        raw.ready()
    }

    /// Counts a Ready. Fails if the application has taken one itself.
    #[inline]
    pub(in crate::raft) fn check_taken(&mut self, ready: &Ready) -> Result<()> {
        if let Some(last) = ready.committed_entries().last() {
            self.handed_over = last.index;
        }
        self.was_given_back = false;
        self.taken += 1;
        if ready.number() != self.taken {
            return Err(Error::ReadyTakenElsewhere { group: self.group });
        }
        Ok(())
    }

    /// Undoes [`Readys::take`]. Raft keeps a Ready's entries and states until it is advanced, so
    /// only the parts that it has moved out need to be put back. The first `written` entries are in
    /// the log already, and count as durable when the rest does.
    pub(in crate::raft) fn give_back<S: Storage>(
        &mut self,
        raw: &mut RawNode<S>,
        mut ready: Ready,
        written: usize,
    ) {
        let raft = &mut raw.raft;
        debug_assert!(ready.number() == self.taken && raft.msgs.is_empty());
        raft.msgs = ready.take_messages();
        move_all(ready.take_persisted_messages(), &mut raft.msgs);
        raft.read_states = ready.take_read_states();
        self.keep_committed(ready.take_committed_entries());
        self.was_given_back = true;

        let unstable = &mut raft.raft_log.unstable;
        debug_assert!(written == 0 || (unstable.snapshot.is_none() && written < unstable.entries.len()));
        let skipped = unstable.entries.drain(..written);
        unstable.entries_size -= skipped.map(|entry| entry_approximate_size(&entry)).sum::<usize>();
        unstable.offset += written as u64;
    }

    /// Takes the output of a Ready that is in the log, which the caller must then pass to
    /// `RawNode::advance_append_async`. `ticket` is that of its batch, unless it needs no sync.
    #[inline(always)]
    pub(in crate::raft) fn advance<S: Storage, T>(
        &mut self,
        raw: &RawNode<S>,
        ready: &mut Ready,
        ticket: Option<&Arc<SharedTicket>>,
        persists: &Persists<T>,
    ) -> Advanced<T> {
        debug_assert_eq!(ready.number(), self.taken);
        debug_assert!(ticket.is_some() || !ready.must_sync(), "a Ready that must be synced has no write");
        debug_assert_eq!(ready.must_sync(), self.must_sync(&raw.raft));
        debug_assert_eq!(raw.snap().is_none(), ready.snapshot().is_empty());
        let snapshot = raw.snap().cloned();
        let before = std::mem::replace(&mut self.last, Reported::of(&raw.raft));
        let mut write = InFlight::of(0, ticket);
        write.number = Some(ready.number());
        write.changes_log = snapshot.is_some() || !raw.raft.raft_log.unstable_entries().is_empty();
        write.changes_vote = (before.term, before.vote) != (self.last.term, self.last.vote);
        let messages = persists.hold_messages(ready, &mut write);
        let reads = ready.take_read_states();
        if snapshot.is_some() {
            // The snapshot covers them.
            self.committed.clear();
        }
        if !ready.committed_entries().is_empty() {
            self.keep_committed(ready.take_committed_entries());
        }
        Advanced { write, messages, reads, snapshot }
    }

    #[inline]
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
    pub(in crate::raft) fn has_committed(&self) -> bool {
        !self.committed.is_empty()
    }

    /// Takes the committed entries that may be applied now.
    ///
    /// Raft's master branch can hand them over before they are durable
    /// (`max_apply_unpersisted_log_limit`). A state machine would then be ahead of the log after a
    /// crash, and a checkpoint could compact entries that raft does not count as applied.
    #[inline]
    pub(in crate::raft) fn take_committed<S: Storage>(&mut self, raft: &Raft<S>) -> Vec<Entry> {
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
fn send_new_entries<S: Storage>(raft: &mut Raft<S>) {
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
