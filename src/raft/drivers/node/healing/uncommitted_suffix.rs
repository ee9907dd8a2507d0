//! Lets a node vote for a candidate that lacks the node's corrupt entry, once the entry is proven
//! uncommitted.
//!
//! With an even number of voters, half of them intersect every quorum without being one. If they
//! lack an entry that the other half cannot read, they need a vote from that half, whose logs are
//! longer. The node then compares logs as if its own ended before the entry. It drops nothing: the
//! new leader's appends do. If those voters also lack committed entries, none of them can win, so
//! the node first leads for a few election timeouts and sends them those.
//!
//! # Why this is safe
//!
//! A vote must protect the entries that were, or still can be, committed with this node's
//! acknowledgement. Suppose that entry *i* of this log is committed in term *t* by a quorum that
//! includes this node.
//!
//! 1. *This log has an entry of term t,* because a leader commits by counting an entry of its own
//!    term. So *t* is at most this log's last term.
//! 2. *A vote request describes its sender's log in a durable term.* If that term is above this
//!    log's last term, the sender has left *t* for good. Had it been in the quorum, it would have
//!    had entry *i* by then, and every later leader, by induction over the terms below the
//!    election's, would have let it keep the entry.
//! 3. So if the voters whose requests show that they lack entry *i* intersect every quorum, no such
//!    *t* exists.
//!
//! Pre-votes change no state, so they are granted without the condition on terms.
//!
//! Step 3 must hold for this node's configuration, and for the next one if the log has an unapplied
//! change before entry *i*. A leader that was slow to apply the last change may have counted the
//! previous configuration, which this node does not know. In a group whose membership has changed,
//! the node therefore also waits until every member has replied that it has no intact copy.

use std::collections::BTreeMap;

use ::raft::ProgressState;
use ::raft::eraftpb::{ConfState, EntryType, Message, MessageType};

use super::read_with_corruption::{configured_through, unapplied};
use crate::groups::Position;
use crate::raft::drivers::node::Node;

/// The election timeouts for which a node may lead despite its corrupt suffix.
const CATCH_UP_TIMEOUTS: u64 = 4;

/// The other voters' logs, as their vote requests have shown them since this node has had a corrupt
/// entry.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    /// The latest request of each voter.
    requests: BTreeMap<u64, VoteRequest>,
    /// The tick until which this node may lead, because all of them lack committed entries.
    catch_up_until: u64,
}

#[derive(Clone, Copy, Debug)]
struct VoteRequest {
    /// The term of the election.
    election: u64,
    /// The sender's own term, which a pre-vote has not raised yet.
    sender_term: u64,
    last: Position,
}

enum NextConfiguration {
    Unchanged,
    Known(ConfState),
}

impl VoteRequest {
    fn of(m: &Message) -> Option<VoteRequest> {
        let sender_term = match m.get_msg_type() {
            MessageType::MsgRequestVote => m.term,
            MessageType::MsgRequestPreVote => m.term.saturating_sub(1),
            _ => return None,
        };
        Some(VoteRequest {
            election: m.term,
            sender_term,
            last: Position { index: m.index, term: m.log_term },
        })
    }

    fn is_pre_vote(self) -> bool {
        self.sender_term < self.election
    }
}

impl Node {
    /// If `m` is a vote request that only this log's uncommitted, corrupt suffix stands against,
    /// makes it claim a log as long as this one. Returns any other message unchanged.
    pub(super) fn waive_uncommitted_suffix(&mut self, m: Message) -> Message {
        let Some(request) = VoteRequest::of(&m) else { return m };
        if self.healing.wanted.is_empty() {
            self.healing.candidates.requests.clear();
        } else if self.raft.prs().conf().voters().contains(m.from) {
            let known = self.healing.candidates.requests.entry(m.from).or_insert(request);
            if known.sender_term <= request.sender_term {
                *known = request;
            }
        }
        let kept = self.last_to_protect(request);
        let has = |request: &VoteRequest, kept: Position| {
            (request.last.term, request.last.index) >= (kept.term, kept.index)
        };
        if kept.is_some_and(|kept| !self.healing.candidates.requests.values().any(|known| has(known, kept))) {
            self.allow_catch_up();
        }
        let is_waived = kept.is_some_and(|kept| has(&request, kept));
        let log = &self.raft.raft_log;
        if is_waived { Message { index: log.last_index(), log_term: log.last_term(), ..m } } else { m }
    }

    fn allow_catch_up(&mut self) {
        let ticks = CATCH_UP_TIMEOUTS * self.config.election_ticks();
        self.healing.candidates.catch_up_until = self.healing.ticks + ticks;
    }

    /// Whether this node may lead despite its corrupt suffix, to send the entries before it.
    pub(super) fn is_catching_up_voters(&self) -> bool {
        self.healing.ticks < self.healing.candidates.catch_up_until
    }

    /// Stepping down would abort the transfer of a snapshot, however often it is repeated.
    pub(super) fn extend_catch_up(&mut self) {
        let sends_snapshot = || self.raft.prs().iter().any(|(_, peer)| peer.state == ProgressState::Snapshot);
        if self.is_catching_up_voters() && self.is_leader() && sends_snapshot() {
            self.allow_catch_up();
        }
    }

    /// The last entry that may be committed, if it is proven to precede a corrupt entry.
    fn last_to_protect(&self, request: VoteRequest) -> Option<Position> {
        let log = &self.raft.raft_log;
        let (corrupt, wanted) = self.healing.overdue(log.committed).next()?;
        let has_changed = self.configurations.newest_index() > 0;
        if self.guard().is_log_unsettled() || (has_changed && !self.peers().is_subset(&wanted.replied)) {
            return None;
        }
        let bound = |conf: &ConfState| {
            // A joint configuration commits with a majority of both halves, so either one is proof.
            let halves = [&conf.voters, &conf.voters_outgoing];
            halves.into_iter().filter_map(|voters| self.commit_bound(voters, request)).min()
        };
        let mut index = bound(&self.raft.prs().conf().to_conf_state())?.max(log.committed);
        if index < *corrupt
            && let NextConfiguration::Known(next) = self.next_configuration(index)?
        {
            index = index.max(bound(&next)?);
            // The longer prefix may have a further change.
            self.next_configuration(index)?;
        }
        Some(Position { index, term: log.term(index).ok()? }).filter(|_| index < *corrupt)
    }

    /// The highest index of this log that a majority of `voters` can have acknowledged, if enough
    /// of them have sent vote requests that count in the election of `request`.
    fn commit_bound(&self, voters: &[u64], request: VoteRequest) -> Option<u64> {
        let last_term = self.raft.raft_log.last_term();
        let counts = |known: &&VoteRequest| {
            request.is_pre_vote() || (known.sender_term > last_term && known.election <= request.election)
        };
        let requests = voters.iter().filter_map(|id| self.healing.candidates.requests.get(id)).filter(counts);
        let mut shared: Vec<u64> = requests.map(|known| self.shared_at_most(known.last)).collect();
        shared.sort_unstable();
        shared.get(voters.len().div_ceil(2).checked_sub(1)?).copied()
    }

    /// An upper bound of the prefix that this log shares with one that ends at `last`.
    fn shared_at_most(&self, last: Position) -> u64 {
        let log = &self.raft.raft_log;
        // Terms never decrease along a log, so the other log has no entry of a term above its last.
        log.find_conflict_by_term(last.index.min(log.last_index()), last.term).0
    }

    /// The configuration after the log's unapplied change up to `index`. `None` if there may be
    /// several changes, or an unreadable one.
    fn next_configuration(&self, index: u64) -> Option<NextConfiguration> {
        let applied = self.raft.raft_log.applied.max(configured_through(&self.storage));
        let mut changes = unapplied(&self.storage, applied + 1..index.max(applied) + 1).ok()?;
        changes.retain(|entry| entry.get_entry_type() != EntryType::EntryNormal);
        match &changes[..] {
            [] => Some(NextConfiguration::Unchanged),
            // The stand-in for an unreadable entry has index 0.
            [change] if change.index > 0 => Some(NextConfiguration::Known(self.configuration_after(change))),
            _ => None,
        }
    }
}
