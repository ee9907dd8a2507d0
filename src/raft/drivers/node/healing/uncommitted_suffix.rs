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
use ::raft::eraftpb::{ConfState, Message, MessageType};

use super::{Healing, peers};
use crate::groups::Position;
use crate::raft::drivers::node::member::Member;
use crate::raft::drivers::ready_loop::input::changes::try_change;
use crate::raft::store::codec::conf_change::decode_change;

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

impl Healing {
    /// If `m` is a vote request that only this log's uncommitted, corrupt suffix stands against,
    /// makes it claim a log as long as this one. Returns any other message unchanged.
    pub(super) fn waive_uncommitted_suffix(&mut self, member: &Member, m: Message) -> Message {
        let Some(request) = VoteRequest::of(&m) else { return m };
        if self.wanted.is_empty() {
            self.candidates.requests.clear();
        } else if member.raft().prs().conf().voters().contains(m.from) {
            let known = self.candidates.requests.entry(m.from).or_insert(request);
            if known.sender_term <= request.sender_term {
                *known = request;
            }
        }
        let kept = self.last_to_protect(member, request);
        let has = |request: &VoteRequest, kept: Position| {
            (request.last.term, request.last.index) >= (kept.term, kept.index)
        };
        if kept.is_some_and(|kept| !self.candidates.requests.values().any(|known| has(known, kept))) {
            self.allow_catch_up(member);
        }
        let is_waived = kept.is_some_and(|kept| has(&request, kept));
        let log = &member.raft().raft_log;
        if is_waived { Message { index: log.last_index(), log_term: log.last_term(), ..m } } else { m }
    }

    fn allow_catch_up(&mut self, member: &Member) {
        let ticks = CATCH_UP_TIMEOUTS * member.config.election_ticks();
        self.candidates.catch_up_until = self.ticks + ticks;
    }

    /// Whether this node may lead despite its corrupt suffix, to send the entries before it.
    pub(super) fn is_catching_up_voters(&self) -> bool {
        self.ticks < self.candidates.catch_up_until
    }

    /// Stepping down would abort the transfer of a snapshot, however often it is repeated.
    pub(super) fn extend_catch_up(&mut self, member: &Member) {
        let sends_snapshot =
            || member.raft().prs().iter().any(|(_, peer)| peer.state == ProgressState::Snapshot);
        if self.is_catching_up_voters() && member.is_leader() && sends_snapshot() {
            self.allow_catch_up(member);
        }
    }

    /// The last entry that may be committed, if it is proven to precede a corrupt entry.
    fn last_to_protect(&self, member: &Member, request: VoteRequest) -> Option<Position> {
        let log = &member.raft().raft_log;
        let (corrupt, wanted) = self.overdue(log.committed).next()?;
        let has_changed = member.core.members().newest_index() > 0;
        if member.core.writer.guard(&member.raw).is_log_unsettled()
            || (has_changed && !peers(member).is_subset(&wanted.replied))
        {
            return None;
        }
        let bound = |conf: &ConfState| {
            // A joint configuration commits with a majority of both halves, so either one is proof.
            let halves = [&conf.voters, &conf.voters_outgoing];
            halves.into_iter().filter_map(|voters| self.commit_bound(member, voters, request)).min()
        };
        let mut index = bound(&member.raft().prs().conf().to_conf_state())?.max(log.committed);
        if index < *corrupt
            && let NextConfiguration::Known(next) = next_configuration(member, index)?
        {
            index = index.max(bound(&next)?);
            // The longer prefix may have a further change.
            next_configuration(member, index)?;
        }
        (index < *corrupt).then_some(Position { index, term: log.term(index).ok()? })
    }

    /// The highest index of this log that a majority of `voters` can have acknowledged, if enough
    /// of them have sent vote requests that count in the election of `request`.
    fn commit_bound(&self, member: &Member, voters: &[u64], request: VoteRequest) -> Option<u64> {
        let last_term = member.raft().raft_log.last_term();
        let counts = |known: &&VoteRequest| {
            request.is_pre_vote() || (known.sender_term > last_term && known.election <= request.election)
        };
        let requests = voters.iter().filter_map(|id| self.candidates.requests.get(id)).filter(counts);
        let mut shared: Vec<u64> = requests.map(|known| shared_at_most(member, known.last)).collect();
        shared.sort_unstable();
        shared.get(voters.len().div_ceil(2).checked_sub(1)?).copied()
    }
}

/// An upper bound of the prefix that this log shares with one that ends at `last`.
fn shared_at_most(member: &Member, last: Position) -> u64 {
    let log = &member.raft().raft_log;
    // Terms never decrease along a log, so the other log has no entry of a term above its last.
    log.find_conflict_by_term(last.index.min(log.last_index()), last.term).0
}

/// The configuration after the log's unapplied change up to `index`. `None` if there may be several
/// changes, or an unreadable one.
fn next_configuration(member: &Member, index: u64) -> Option<NextConfiguration> {
    let raft = member.raft();
    let applied = raft.raft_log.applied.max(member.storage().configured_through());
    match &raft.store().changes_among(applied + 1..index.max(applied) + 1).ok()?[..] {
        [] => Some(NextConfiguration::Unchanged),
        [change] if change.index > 0 => {
            // A change that does not fit has no effect.
            let changed = decode_change(change).ok().and_then(|change| try_change(raft, &change).ok());
            Some(NextConfiguration::Known(changed.unwrap_or_else(|| raft.prs().conf().to_conf_state())))
        }
        _ => None,
    }
}
