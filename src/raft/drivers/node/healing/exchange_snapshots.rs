//! Asks a peer for a snapshot when no copy of an entry can bring the state machine forward, and
//! answers such requests. [`adopt_snapshot`](super::adopt_snapshot) installs the result.
//!
//! ```text
//!   a node that lacks committed state              a peer, in any role
//!     ├── SnapshotWanted, from index n on ───────────>│ has one, or asks its application for one
//!     │<── MsgSnapshot without a term, and the data ──┤
//! ```
//!
//! No leader takes part, because there may be none: the node that lacks the state can be the only
//! one whose log wins an election, and be barred from campaigning by a configuration change that it
//! cannot apply. One peer is asked at a time, so that a large snapshot is sent only once.

use std::collections::{BTreeMap, BTreeSet};

use ::raft::eraftpb::{Message, MessageType};

use super::adopt_snapshot::learn_commit;
use super::message::Item;
use super::{Healing, RepairMessage};
use crate::groups::Position;
use crate::raft::drivers::node::member::Member;
use crate::raft::drivers::node::trace;
use crate::raft::drivers::ready_loop::guards::message_to;
use crate::util::size_conversions::in_memory;

/// The requests for snapshots that this node makes and serves.
#[derive(Debug, Default)]
pub(super) struct SnapshotRequests {
    /// The number of requests sent, which selects the next peer.
    sent: u64,
    /// The earliest tick of the next request.
    next_at: u64,
    /// The last seen value of `Incoming::progress`.
    progress: u64,
    /// The tick at which `progress` changed.
    progressed_at: u64,
    /// The unanswered requests by peer.
    open: BTreeMap<u64, OpenRequest>,
}

/// A peer's request for a snapshot.
#[derive(Debug)]
struct OpenRequest {
    /// The lowest acceptable index.
    at_least: u64,
    /// The tick of expiry.
    expires_at: u64,
}

impl SnapshotRequests {
    pub(super) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }
}

/// Whether a message answers a request for a snapshot, instead of coming from a leader. It has no
/// term, so a node that does not expect it refuses it, and never takes its sender for the leader.
/// The sender's term is in `log_term`.
pub(in crate::raft::drivers::node) fn is_peer_snapshot(m: &Message) -> bool {
    m.get_msg_type() == MessageType::MsgSnapshot && m.term == 0 && m.request_snapshot != 0
}

/// The element of `ids` whose turn it is.
fn in_turn(ids: impl IntoIterator<Item = u64>, turn: u64) -> Option<u64> {
    let ids: Vec<u64> = ids.into_iter().collect();
    ids.get(in_memory(turn.checked_rem(ids.len() as u64)?)).copied()
}

impl Healing {
    /// The entry that a snapshot must cover to unblock the state machine, and the peers that may
    /// have one.
    fn needed_snapshot(&self, member: &Member) -> Option<(Position, BTreeSet<u64>)> {
        let log = &member.raft().raft_log;
        if self.is_adopting() || member.raw.snap().is_some() {
            return None;
        }
        if self.lacks_state {
            let index = log.first_index() - 1;
            return Some((Position { index, term: log.term(index).ok()? }, self.sources(member)));
        }
        let mut overdue = self.overdue(member.core.applying().handed_out);
        let (index, wanted) = overdue.find(|(_, wanted)| !wanted.compacted_by.is_empty())?;
        Some((Position { index: *index, term: wanted.term }, wanted.compacted_by.clone()))
    }

    /// Asks the next peer for a snapshot if one is needed, once per election timeout.
    pub(super) fn seek_snapshot(&mut self, member: &mut Member, progress: Option<u64>) {
        let Some((at, holders)) = self.needed_snapshot(member) else { return };
        let now = self.ticks;
        let period = member.config.election_ticks();
        // A leader serves no client until the snapshot is installed, which may take long.
        if member.is_leader() && now.is_multiple_of(2 * period) {
            let voters = member.raft().prs().conf().voters();
            let successors = holders.iter().copied().filter(|id| voters.contains(*id));
            if let Some(to) = in_turn(successors, now / (2 * period)) {
                member.raw.transfer_leader(to);
            }
        }
        let requests = &mut self.snapshots;
        if let Some(progress) = progress {
            if progress != requests.progress {
                requests.progress = progress;
                requests.progressed_at = now;
            }
            if now - requests.progressed_at <= member.config.transfers.deadline {
                requests.next_at = now + period;
            }
        }
        if let Some(to) = in_turn(holders, requests.sent).filter(|_| now >= requests.next_at) {
            requests.sent += 1;
            requests.next_at = now + period;
            let committed_in =
                if at.index <= member.raft().raft_log.committed { member.raft().term } else { 0 };
            let items = vec![(at, Item::SnapshotWanted { committed_in })];
            member.out.repairs.push(RepairMessage { from: member.id(), to, items });
        }
    }

    /// Accepts a peer's request for a snapshot that covers the entry `at`.
    pub(super) fn note_snapshot_request(
        &mut self,
        member: &mut Member,
        from: u64,
        at: Position,
        committed_in: u64,
    ) {
        // Without a leader, this node might never learn otherwise that it may apply that far.
        if committed_in != 0 {
            learn_commit(member, at, committed_in);
        }
        let expires_at = self.ticks + member.config.election_ticks();
        self.snapshots.open.insert(from, OpenRequest { at_least: at.index, expires_at });
        self.serve_snapshot_requests(member);
    }

    /// Sends the snapshots that are ready, and asks the application for the others.
    pub(super) fn serve_snapshot_requests(&mut self, member: &mut Member) {
        for (to, OpenRequest { at_least, expires_at }) in std::mem::take(&mut self.snapshots.open) {
            if self.ticks > expires_at || self.lacks_state || send_snapshot(member, to, at_least) {
                continue;
            }
            self.snapshots.open.insert(to, OpenRequest { at_least, expires_at });
            // No snapshot below the stored members is offered.
            let index = at_least.max(member.core.members().newest_index());
            let applying = member.core.applying();
            if index <= applying.applied && applying.durable < Some(index) {
                member.want_snapshot(index);
            }
        }
    }
}

/// Outputs a snapshot at or above `at_least` for a peer. Returns `false` if there is none yet.
fn send_snapshot(member: &mut Member, to: u64, at_least: u64) -> bool {
    let found = member.storage().intact_snapshot_for(at_least, to).unwrap_or_else(|e| {
        trace::event!(
            warn,
            group = member.group(),
            to = to,
            error = e.to_string(),
            "a snapshot cannot be sent yet"
        );
        None
    });
    let Some(snapshot) = found else { return false };
    let mut message = message_to(member.raft(), to, MessageType::MsgSnapshot);
    message.set_snapshot(snapshot);
    let Some(data) = member.storage().take_snapshot(&mut message) else { return false };
    // A snapshot that is offered at the start of this log must reach the start of the peer's.
    let meta = message.mut_snapshot().mut_metadata();
    if meta.index < at_least {
        let Ok(term) = member.raft().raft_log.term(at_least) else { return false };
        meta.index = at_least;
        meta.term = term;
    }
    message.log_term = std::mem::take(&mut message.term);
    message.request_snapshot = at_least.max(1);
    member.send_snapshot(message, data);
    true
}
