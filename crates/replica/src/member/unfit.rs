//! A member that is up, but cannot do the work: it lacks disk space or another resource, its disk
//! hangs, its state machine hangs or has diverged, or a snapshot that it has received is corrupt.

use super::Member;
use super::driver_clock::DriverClock;
use crate::context::telemetry::event;
use crate::health::liveness::{ACTIVE_TICKS, HANGING_AFTER};
use crate::mailbox::UnreadableSnapshot;
use crate::reason::{FailureReason, TroubleReason};
use crate::wire::frame::Body;
use seawall::groups::Position;
use seawall::raft::{NodeError, PeerStatus};

/// Ticks between attempts to start a node again that has failed in a shortage.
const RESTART_TICKS: u64 = 10;

impl Member {
    /// Takes the failure of the node. After a shortage, such as a full disk, the node is started
    /// again.
    pub(crate) fn node_failed(&mut self, error: &NodeError) {
        let cause = if let NodeError::Failed { cause, .. } = error { cause } else { error };
        let shortage = match cause {
            NodeError::Storage(e) if e.is_shortage() => e,
            _ => return self.mailbox.fail(FailureReason::of_node(error), error),
        };
        if self.node.storage().log().wal().poisoned().is_some() {
            return self.mailbox.fail(FailureReason::Storage, error);
        }
        if self.restart_at.is_some() {
            return;
        }
        self.restart_at = Some(self.now + RESTART_TICKS);
        let context = self.context();
        context.balancer.set_unready();
        let (reason, until) = if shortage.is_full() {
            // A quota does not show in the free space.
            context.disk_space.record_shortage(context.id);
            (TroubleReason::FullDisk, "the disk has space")
        } else {
            (TroubleReason::Shortage, "this shortage has passed")
        };
        self.mailbox.troubles().record(reason, format_args!("this replica pauses until {until}: {cause}"));
        self.check_leader();
    }

    pub(super) fn restart_node(&mut self) {
        let is_due = self.restart_at.is_some_and(|tick| tick <= self.now);
        let Some(Position { index, term }) = self.queue.resting_position().filter(|_| is_due) else { return };
        self.restart_at = None;
        if let Some(Err(e)) =
            self.queue.installed_snapshot().map(|it| self.node.storage().finish_snapshot(it))
        {
            return self.node_failed(&e.into());
        }
        if let Err(e) = self.node.restart(index, term) {
            return self.node_failed(&e);
        }
        self.node_restarted(index);
    }

    /// Starts the node again at the state machine's position, as a restart of the process would.
    /// The node then gets another snapshot from a peer.
    pub(super) fn replace_snapshot(&mut self, unreadable: &UnreadableSnapshot) {
        let UnreadableSnapshot { index, state, why } = unreadable;
        // A later snapshot does as well, whether the applier has it already, or only the log.
        if !self.queue.has_snapshot_at(*index) {
            return;
        }
        if let Err(e) = self.node.restart(state.index, state.term) {
            if self.node.storage().recovered().snapshot.is_none_or(|(newest, _)| newest <= *index) {
                self.mailbox.fail(FailureReason::Storage, format_args!("{why}. It cannot be replaced: {e}"));
            }
            return;
        }
        let trouble = format!("a received snapshot is corrupt, and a peer sends another: {why}");
        self.mailbox.troubles().record(TroubleReason::SnapshotTransfer, trouble);
        self.restart_at = None;
        self.queue.rewind(*state);
        self.node_restarted(state.index);
    }

    fn node_restarted(&mut self, applied: u64) {
        self.node.set_waker(&self.mailbox.wakeup().waker());
        self.pause.node_restarted();
        self.is_rereading = self.node.status().applied < applied;
        self.update_membership();
        self.update_bar();
        self.campaign_if_alone();
    }

    /// Whether a member's digest differs from that of a majority.
    pub(super) fn is_outvoted(&self, member: u64) -> bool {
        self.outvoted_at(member).is_some()
    }

    fn outvoted_at(&self, member: u64) -> Option<u64> {
        self.digests.as_ref()?.outvoted_at(member)
    }

    /// Takes over the verdict from before the start. An empty replica gets its state from a peer.
    pub(super) fn recall_verdict(&mut self) {
        let group = self.node.group();
        let Some(index) = self.context().diverged.get(group) else { return };
        if self.node.last_index() == 0 || self.digests.is_none() {
            return self.context().set_diverged(group, None);
        }
        self.record_outvoted(self.node.id(), index);
        self.mailbox.set_diverged_at(Some(index));
    }

    pub(super) fn record_outvoted(&mut self, member: u64, index: u64) {
        if let Some(digests) = &mut self.digests {
            digests.record_outvoted(member, index);
        }
    }

    /// Records a peer's digest, and repeats this member's if a majority contradicts the peer. One
    /// that has reached the comparison late, or again after a restart, has missed the first copy.
    pub(super) fn receive_digest(&mut self, peer: u64, index: u64, theirs: u64) {
        let Some(digests) = &mut self.digests else { return };
        digests.record(peer, index, theirs, self.now);
        let own = self.node.id();
        if let Some(digest) = digests.in_majority(own, index, &[self.peers.ids(), &[own]].concat())
            && digest != theirs
        {
            self.outbox.send(peer, Body::Digest { index, digest });
        }
    }

    /// Whether a snapshot would pass a diverged state on. That is also reported as a trouble.
    pub(super) fn withholds_snapshot(&self, receiver: u64) -> bool {
        let is_diverged = self.is_outvoted(self.node.id());
        if is_diverged {
            self.mailbox.troubles().record(TroubleReason::SnapshotWithheld { member: receiver }, format_args!(
                "the snapshot for member {receiver} is withheld, because this member's state has diverged. Another \
                 voter that is up to date must send it: start one, or promote a learner. If no other copy is left, \
                 accept its state: stop its host, and delete the file `replica/diverged`"
            ));
        }
        is_diverged
    }

    /// Whether this member leads with a diverged state, although the group has other voters.
    pub(super) fn must_hand_over(&self) -> bool {
        self.leadership.is_own()
            && self.is_outvoted(self.node.id())
            && !self.identity.credentials().is_only_voter
    }

    /// The node notices a hanging disk only by a write. A leader without one appends an empty
    /// entry, if a follower waits for entries or a snapshot that it may be unable to read.
    pub(super) fn probe_hanging_disk(&mut self) {
        let is_due = !self.is_quiescent() && self.now.is_multiple_of(ACTIVE_TICKS);
        let Some(leader) = self.leadership.own_mut().filter(|_| is_due) else { return };
        let status = self.node.status();
        let is_waiting =
            |peer: &&PeerStatus| peer.matched < status.last && self.liveness.is_active(peer.id, self.now);
        let waiting = status.peers.iter().filter(is_waiting).map(|peer| peer.matched);
        let watch = leader.lag_watch();
        let is_due = watch.check(waiting);
        // Uncommitted entries may merely be in flight on a slow link, so they get more time.
        let is_written =
            status.commit == status.last || (status.durable == status.last && watch.has_lasted());
        if is_due && is_written {
            // A leader that refuses the entry is handing over already.
            self.node.propose_untracked(Vec::new()).ok();
        }
    }

    /// Hands leadership over if this member's state machine hangs, or has diverged. The same holds
    /// if another driver is blocked: tokio may have queued the task of any connection behind it.
    pub(super) fn hand_over_if_unfit(&mut self, clock: &DriverClock) {
        let stalled = self.queue.stalled_ticks(self.now).max(clock.own_silence());
        let is_hanging = self.context().settings.ticks(stalled) > HANGING_AFTER;
        if self.leadership.is_own()
            && (is_hanging || self.is_outvoted(self.node.id()))
            && self.now.is_multiple_of(ACTIVE_TICKS)
            && let Some(successor) = self.successor()
            && !self.liveness.is_hanging(successor, self.now)
            && !self.is_outvoted(successor)
        {
            event!(warn, "an unfit leader hands over", group = self.node.group(), peer = successor);
            // A successor that has restarted since the comparison might otherwise hand back.
            if let Some(index) = self.outvoted_at(self.node.id()) {
                self.outbox.send(successor, Body::Outvoted { index });
            }
            let transferred = self.node.transfer_leader(successor);
            self.check(transferred);
        }
    }
}
