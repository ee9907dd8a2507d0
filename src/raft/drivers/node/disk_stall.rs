//! Makes a leader hand over leadership when its disk stalls (guarantee W15 in
//! `docs/reference/guarantees.md`).
//!
//! A stalled disk returns no error, and heartbeats need no disk. The leader would keep leading and
//! accepting proposals without completing any, although another member could. A node therefore
//! counts the ticks during which a write to its log (from any group) is outstanding and nothing
//! becomes durable:
//!
//! ```text
//!           NodeConfig::stuck_tick ticks without progress
//! leader ───────────────────────────────────────────> transfers to the most advanced active voter
//!   ^                                                     │ no voter is active, or the transfer
//!   │                                                     v takes over an election timeout
//!   └── may lead again once the log makes progress ── steps down
//! ```
//!
//! * A transfer does not need the local disk: raft sends the missing entries and `MsgTimeoutNow`
//!   before they are durable on the leader (Raft thesis, 10.2.1). Acknowledged entries are on a
//!   quorum even without this write, so none is lost; entries that were only proposed may be.
//! * A sole voter remains leader, even in a joint configuration, because no other member could
//!   lead.
//! * Reads remain linearizable: `Node::read_index` confirms every read with a quorum and never
//!   uses a lease.
//! * Detection needs ticks. A `Node::drive` with data to write may itself block on the stalled
//!   log, waiting for buffer space or the next segment. Ticks and heartbeats then stop, and the
//!   other members elect a leader after an election timeout.

use ::raft::{INVALID_ID, Raft, RawNode, StateRole};

use super::trace;
use crate::Lsn;
use crate::raft::drivers::ready_loop::guards::is_only_voter;
use crate::raft::{ReadyLoop, SafeStorage};

/// Counts the ticks for which the log has made no progress.
#[derive(Debug, Default)]
pub(super) struct DiskStall {
    /// The durable LSN at the previous tick.
    durable: Lsn,
    ticks: usize,
    /// Whether a leadership transfer was already attempted during this stall.
    handed_over: bool,
}

impl DiskStall {
    /// Whether a write is outstanding and nothing has become durable since the previous tick.
    fn is_without_progress(&self, core: &ReadyLoop) -> bool {
        let wal = core.storage().shared().wal();
        wal.durable_lsn() == self.durable && wal.has_unfinished_write()
    }

    /// Whether the log has been stalled for `limit` ticks, so that this node must not lead.
    ///
    /// A write that is not this node's counts only if an I/O call has been running for
    /// `Options::slow_sync`. Otherwise it could be a write that is merely waiting for the next
    /// flush, or the empty marker block that the log writes when it becomes idle, which no caller
    /// waits for.
    pub(super) fn is_stuck(&self, limit: usize, core: &ReadyLoop) -> bool {
        limit > 0
            && self.ticks >= limit
            && self.is_without_progress(core)
            && (core.writer.in_flight() > 0 || core.storage().shared().wal().is_busy())
    }

    /// Advances the counter by one tick, and hands over leadership if the log is stalled.
    pub(super) fn tick(&mut self, limit: usize, core: &ReadyLoop, raw: &mut RawNode<SafeStorage>) {
        self.ticks = if self.is_without_progress(core) { self.ticks.saturating_add(1) } else { 0 };
        self.durable = core.storage().shared().wal().durable_lsn();
        if !self.is_stuck(limit, core) {
            self.handed_over = false;
            return;
        }
        let raft = &mut raw.raft;
        if raft.state != StateRole::Leader || is_only_voter(raft) || raft.lead_transferee.is_some() {
            return;
        }
        let group = core.storage().id();
        match most_advanced_voter(raft) {
            Some(to) if !self.handed_over => {
                self.handed_over = true;
                trace::event!(warn, group = group, to = to, "the log has stalled: leadership is handed over");
                raw.transfer_leader(to);
            }
            _ => {
                trace::event!(warn, group = group, "the log has stalled: the leader steps down");
                raft.become_follower(raft.term, INVALID_ID);
            }
        }
    }
}

/// The recently active voter, other than this node, with the highest match index.
fn most_advanced_voter(raft: &Raft<SafeStorage>) -> Option<u64> {
    let voters = raft.prs().conf().voters();
    let peers =
        raft.prs().iter().filter(|(id, peer)| **id != raft.id && peer.recent_active && voters.contains(**id));
    peers.max_by_key(|(_, peer)| peer.matched).map(|(id, _)| *id)
}
