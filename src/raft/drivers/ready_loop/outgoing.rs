//! What a leader owes its lagging members: another snapshot for a lost one, and the entries that
//! they need next.

use std::sync::Arc;

use ::raft::eraftpb::Message;
use ::raft::{INVALID_INDEX, Progress, ProgressState, Raft, RawNode, SnapshotStatus, StateRole};

use super::streamed;
use crate::raft::drivers::driving::snapshot_data::{self, Declared};
use crate::raft::drivers::driving::transfers::{HoldLimits, Sent, Transfers};
use crate::raft::{SafeStorage, SnapshotPolicy};

/// The election timeouts that a small snapshot may take at the first attempt.
const ELECTION_TIMEOUTS: u64 = 3;

/// The election timeouts that a stream may take without progress. It may have to wait for a
/// connection.
const STREAM_ELECTION_TIMEOUTS: u64 = 10;

/// A snapshot may take one more election timeout for each of this many bytes.
const BYTES_PER_TIMEOUT: u64 = 4 << 20;

/// The most times that a deadline is doubled, in case the link is slow.
const MAX_DOUBLINGS: u32 = 5;

/// For a member that catches up from a snapshot, a leader keeps the entries of at most this many
/// checkpoint intervals: 1 GiB by default.
const HELD_INTERVALS: u64 = 64;

/// The compaction that a checkpoint allows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Compaction {
    /// The checkpoint's index.
    pub(super) index: u64,
    /// The entries up to `index` that the application wants to keep.
    pub(super) keep: u64,
    /// The index of the checkpoint before it.
    pub(super) previous: u64,
}

#[derive(Debug, Default)]
pub(super) struct Outgoing {
    transfers: Transfers,
    /// The value of `Providers::sender_activity` that was last seen.
    sender_activity: u64,
}

fn hold_limits(interval: u64) -> HoldLimits {
    HoldLimits { ticks: u64::MAX, bytes: interval.saturating_mul(HELD_INTERVALS) }
}

/// The entry after which a leader continues to replicate to this peer.
fn position(peer: &Progress) -> u64 {
    match peer.state {
        ProgressState::Snapshot => peer.pending_snapshot,
        ProgressState::Probe => peer.next_idx.saturating_sub(1),
        ProgressState::Replicate => peer.matched,
    }
}

/// A leader's peers that answer it, and to which it is not replicating.
pub(super) fn probed_peers(raft: &Raft<SafeStorage>) -> impl Iterator<Item = (&u64, &Progress)> {
    let is_leader = raft.state == StateRole::Leader;
    let peers = raft.prs().iter().take_while(move |_| is_leader);
    peers.filter(|(_, peer)| peer.state == ProgressState::Probe && peer.recent_active)
}

/// The peers that answer a leader, and for which raft has not got the snapshot that they need.
pub(super) fn waiting_for_snapshot(raft: &Raft<SafeStorage>) -> impl Iterator<Item = (&u64, &Progress)> {
    probed_peers(raft).filter(|(_, peer)| {
        let has_requested = peer.pending_request_snapshot != INVALID_INDEX;
        !peer.is_paused() && (has_requested || peer.next_idx < raft.store().group().first_to_send())
    })
}

impl Outgoing {
    /// Starts the transfer of a snapshot whose message is about to be sent.
    #[cold]
    pub(super) fn send(&mut self, raft: &mut Raft<SafeStorage>, message: &mut Message) {
        let to = message.to;
        let storage = raft.store().group();
        let providers = storage.shared().providers();
        self.sender_activity = providers.sender_activity();
        let mut bytes = message.get_snapshot().data.len() as u64;
        let mut election_timeouts = ELECTION_TIMEOUTS;
        let mut progress = Arc::default();
        if bytes == 0 && providers.streams(storage.id()) {
            election_timeouts = STREAM_ELECTION_TIMEOUTS;
            // Without parked data the message is out of date, and the application drops it.
            if let Some(parked) = providers.parked(storage.id(), to) {
                bytes = parked.len;
                progress = parked.progress;
                if bytes == 0 {
                    snapshot_data::declare(message, Declared::Empty);
                } else {
                    snapshot_data::declare(message, Declared::Streamed);
                    streamed::mark(message.mut_snapshot());
                }
            }
        } else if bytes == 0 {
            snapshot_data::declare(message, Declared::Empty);
        }
        election_timeouts += bytes / BYTES_PER_TIMEOUT;
        let ticks = election_timeouts.saturating_mul(raft.election_timeout() as u64);
        let deadline = ticks.saturating_mul(1 << self.transfers.timeouts(to).min(MAX_DOUBLINGS));
        let index = message.get_snapshot().get_metadata().index;
        let sent = Sent { to, index, deadline, progress, is_view: false };
        self.transfers.begin_again(sent, raft.raft_log.first_index() - 1);
        // Raft forgets a member's request only when the application reports the outcome, and would
        // otherwise answer each acknowledgement with another snapshot. The member repeats a request
        // that is still open.
        if let Some(peer) = raft.mut_prs().get_mut(to).filter(|peer| peer.pending_request_snapshot <= index) {
            peer.pending_request_snapshot = INVALID_INDEX;
        }
    }

    pub(super) fn has_transfers(&self) -> bool {
        !self.transfers.is_idle()
    }

    /// Counts bytes of applied entries.
    pub(super) fn count(&mut self, bytes: u64) {
        self.transfers.count(bytes);
    }

    /// Lets some ticks pass, and reports the snapshots that seem to be lost.
    pub(super) fn advance(&mut self, raw: &mut RawNode<SafeStorage>, ticks: u64, interval: u64) {
        let raft = &raw.raft;
        if raft.state != StateRole::Leader {
            return self.transfers.abandon_all();
        }
        if self.has_transfers() {
            // A stream that nobody reads yet may be queued behind those of other groups. Only
            // progress counts, because a sender that hangs must not stop the deadlines.
            let activity = raft.store().group().shared().providers().sender_activity();
            if activity != self.sender_activity {
                self.transfers.restart_unread();
            }
            self.sender_activity = activity;
        }
        for lost in self.transfers.advance(ticks, raft.prs(), raft.raft_log.committed, hold_limits(interval))
        {
            raw.report_snapshot(lost.to, SnapshotStatus::Failure);
        }
    }

    /// Whether entries are kept for the receiver of a snapshot.
    pub(super) fn is_holding(&self, raft: &Raft<SafeStorage>, interval: u64) -> bool {
        self.transfers.keeps_from(hold_limits(interval), raft.raft_log.first_index() - 1).is_some()
    }

    /// The last entry that a checkpoint may compact now.
    ///
    /// A leader keeps the entries that a peer needs next: since the previous checkpoint for any
    /// peer, and for much longer after a snapshot, which would otherwise be out of date when it
    /// arrives. Both are bounded, so a dead peer cannot fill the disk.
    pub(super) fn compaction_point(
        &mut self,
        raft: &Raft<SafeStorage>,
        compaction: Compaction,
        interval: u64,
    ) -> u64 {
        let wanted = compaction.index.saturating_sub(compaction.keep);
        if raft.state != StateRole::Leader {
            return wanted;
        }
        let compacted = raft.raft_log.first_index() - 1;
        if raft.store().group().snapshot_policy() == SnapshotPolicy::OnDemand {
            waiting_for_snapshot(raft).for_each(|(id, _)| self.transfers.await_snapshot(*id, compacted));
        }
        let positions = raft.prs().iter().map(|(_, peer)| position(peer));
        let recent = positions.filter(|position| *position >= compaction.previous);
        recent.chain(self.transfers.keeps_from(hold_limits(interval), compacted)).fold(wanted, u64::min)
    }
}
