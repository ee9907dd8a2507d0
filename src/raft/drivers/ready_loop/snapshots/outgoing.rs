//! What a leader owes its lagging members: another snapshot for a lost one, and the entries that
//! they need next.

use std::sync::Arc;

use ::raft::eraftpb::Message;
use ::raft::{INVALID_INDEX, Progress, ProgressState, Raft, RawNode, SnapshotStatus, StateRole};

use super::transfers::{HoldLimits, Lost, Sent, Transfers};
use crate::raft::store::codec::declaration::{self, Declared};
use crate::raft::{SafeStorage, SnapshotData, SnapshotPolicy};
use crate::util::trace::event;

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
pub(in crate::raft) struct Compaction {
    /// The checkpoint's index.
    pub(in crate::raft) index: u64,
    /// The entries up to `index` that the application wants to keep.
    pub(in crate::raft) keep: u64,
    /// The index of the checkpoint before it.
    pub(in crate::raft) previous: u64,
}

/// The two settings of a leader's transfers.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct TransferLimits {
    /// The ticks that a small snapshot may take without progress at the first attempt.
    pub(in crate::raft) deadline: u64,
    pub(in crate::raft) hold: HoldLimits,
}

#[derive(Debug, Default)]
pub(in crate::raft) struct Outgoing {
    pub(in crate::raft) transfers: Transfers,
    /// Without them, the limits follow from the election timeout and the checkpoint interval.
    pub(in crate::raft) limits: Option<TransferLimits>,
    /// The value of `Providers::sender_activity` that was last seen.
    sender_activity: u64,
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
#[inline]
pub(in crate::raft) fn probed_peers(raft: &Raft<SafeStorage>) -> impl Iterator<Item = (&u64, &Progress)> {
    let is_leader = raft.state == StateRole::Leader;
    let peers = raft.prs().iter().take_while(move |_| is_leader);
    peers.filter(|(_, peer)| peer.state == ProgressState::Probe && peer.recent_active)
}

/// The peers that answer a leader, and for which raft has not got the snapshot that they need.
pub(in crate::raft) fn waiting_for_snapshot(
    raft: &Raft<SafeStorage>,
) -> impl Iterator<Item = (&u64, &Progress)> {
    probed_peers(raft).filter(|(_, peer)| {
        let has_requested = peer.pending_request_snapshot != INVALID_INDEX;
        !peer.is_paused() && (has_requested || peer.next_idx < raft.raft_log.first_index())
    })
}

/// Treats an acknowledgement at or above a pending snapshot's index as the report of its delivery.
/// Raft does so only if the acknowledgement is news, and would otherwise wait for the deadline.
#[cold]
pub(in crate::raft) fn note_delivery(raw: &mut RawNode<SafeStorage>, response: &Message) {
    let Some(peer) = raw.raft.prs().get(response.from) else { return };
    let has_snapshot = peer.state == ProgressState::Snapshot && response.index >= peer.pending_snapshot;
    if has_snapshot && response.term == raw.raft.term {
        raw.report_snapshot(response.from, SnapshotStatus::Finish);
    }
}

impl Outgoing {
    fn hold_limits(&self, interval: u64) -> HoldLimits {
        match self.limits {
            Some(limits) => limits.hold,
            None => HoldLimits { ticks: u64::MAX, bytes: interval.saturating_mul(HELD_INTERVALS) },
        }
    }

    /// Starts the transfer of a snapshot whose message is about to be sent.
    #[cold]
    pub(in crate::raft) fn send(&mut self, raft: &mut Raft<SafeStorage>, message: &mut Message) {
        let to = message.to;
        let storage = raft.store().group();
        let providers = storage.shared().providers();
        self.sender_activity = providers.sender_activity();
        let mut bytes = message.get_snapshot().data.len() as u64;
        let mut election_timeouts = ELECTION_TIMEOUTS;
        let mut progress = Arc::default();
        let mut has_its_data = true;
        if bytes == 0 && providers.streams(storage.id()) {
            election_timeouts = STREAM_ELECTION_TIMEOUTS;
            match providers.parked(storage.id(), to) {
                Some(parked) => {
                    bytes = parked.len;
                    progress = parked.progress;
                }
                // The message is out of date, and the application drops it.
                None => has_its_data = false,
            }
        }
        if bytes == 0 && has_its_data {
            declaration::declare(message, Declared::Empty);
        }
        let is_view = bytes == SnapshotData::UNKNOWN_LENGTH;
        let timeout = raft.election_timeout() as u64;
        let base = self.limits.map_or(election_timeouts.saturating_mul(timeout), |limits| limits.deadline);
        let for_size = if is_view { 0 } else { (bytes / BYTES_PER_TIMEOUT).saturating_mul(timeout) };
        let doublings = self.transfers.timeouts(to).min(MAX_DOUBLINGS);
        let deadline = base.saturating_add(for_size).saturating_mul(1 << doublings);
        let index = message.get_snapshot().get_metadata().index;
        self.transfers
            .begin(Sent { to, index, deadline, progress, is_view }, raft.raft_log.first_index() - 1);
        // Raft forgets a member's request only when the application reports the outcome, and would
        // otherwise answer each acknowledgement with another snapshot. The member repeats a request
        // that is still open.
        if let Some(peer) = raft.mut_prs().get_mut(to).filter(|peer| peer.pending_request_snapshot <= index) {
            peer.pending_request_snapshot = INVALID_INDEX;
        }
    }

    pub(in crate::raft) fn has_transfers(&self) -> bool {
        !self.transfers.is_idle()
    }

    /// Lets some ticks pass, and reports the snapshots that seem to be lost.
    pub(in crate::raft) fn advance(&mut self, raw: &mut RawNode<SafeStorage>, ticks: u64, interval: u64) {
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
        let group = raft.store().group().id();
        let limits = self.hold_limits(interval);
        for Lost { to, why } in self.transfers.advance(ticks, raft.prs(), raft.raft_log.committed, limits) {
            event!(warn, target: "seawall::raft", group = group, to = to, reason = why, "snapshot was not delivered");
            raw.report_snapshot(to, SnapshotStatus::Failure);
        }
    }

    /// The entry after which all are kept for the receivers of snapshots, if there are any.
    pub(in crate::raft) fn keeps_from(&self, raft: &Raft<SafeStorage>, interval: u64) -> Option<u64> {
        self.transfers.keeps_from(self.hold_limits(interval), raft.raft_log.first_index() - 1)
    }

    /// The last entry that a checkpoint may compact now.
    ///
    /// A leader keeps the entries that a peer needs next: since the previous checkpoint for any
    /// peer, and for much longer after a snapshot, which would otherwise be out of date when it
    /// arrives. Both are bounded, so a dead peer cannot fill the disk.
    pub(in crate::raft) fn compaction_point(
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
        recent.chain(self.keeps_from(raft, interval)).fold(wanted, u64::min)
    }
}
