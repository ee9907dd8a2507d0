//! A member's timers, and the decision to stop them while it is [quiescent](super::quiescence).

use super::Member;
use super::driver_clock::DriverClock;
use super::full_follower::{save_for_early_trim, tell_of_trim};
use super::quiescence::IdleGroup;
use crate::context::telemetry::event;
use crate::health::failure_detector::{FailureDetector, SILENT_TICKS};
use crate::health::liveness::{ACTIVE_TICKS, HANGING_AFTER};
use crate::leader::Leader;
use crate::leader::handover::Occasion;
use crate::mailbox::admission::ApplyWaits;
use crate::wire::frame::Body;

impl Member {
    pub(crate) fn tick(&mut self, clock: &mut DriverClock) {
        self.candidacy.tick(&self.node, &self.mailbox, clock);
        let hosts = clock.hosts();
        let now = self.now;
        self.restart_node();
        self.check_rollback();
        // The turn after this tick decides whether an awake member is idle. Until then, a heartbeat
        // that has arrived with the tick would count as work.
        if !self.is_quiescent() || self.is_idle() {
            self.quiescence.count_idle_tick();
        } else {
            self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        if !self.is_quiescent() && !self.is_paused() {
            if let Some(heartbeat) = self.quiescence.promised_heartbeat(self.node.id(), hosts) {
                self.step(heartbeat);
            }
            let ticked = self.node.tick();
            self.check(ticked);
        }
        self.reads.tick(&mut self.node, &self.mailbox, now);
        let settings = &self.network.context().settings;
        let waits = ApplyWaits {
            oldest: settings.ticks(self.queue.oldest_age(now)),
            stalled: settings.ticks(self.queue.stalled_ticks(now).saturating_sub(1)),
        };
        let load = self.mailbox.tick(now, waits, self.liveness.loads(now));
        if load.lag > settings.slow_backlog() / 4 {
            self.peers.ids().iter().for_each(|peer| _ = self.outbox.send(*peer, Body::Load(load)));
        }
        // Admission control forgets a lag only at a tick, so the ticks must go on until it has.
        if !load.lag.is_zero() || self.liveness.loads(now).next().is_some() {
            self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        self.peers.connect_to_missing(&self.network);
        self.divergence.tick(&self.node, self.peers.ids(), &self.mailbox, &mut self.gauges, now);
        self.gauges.set_recovering(self.identity.is_displaced());
        self.tick_identity();
        self.addresses().maintain(hosts, now);
        self.hand_over_if_unfit(clock);
        let is_slow_tick = now.is_multiple_of(ACTIVE_TICKS);
        if is_slow_tick && !self.is_quiescent() {
            self.as_leader(Leader::probe_hanging_disk);
        }
        self.place_leader(Occasion::Tick);
        if is_slow_tick && self.leadership.is_own() {
            tell_of_trim(&self.queue, self.peers.ids(), &self.outbox);
        }
        save_for_early_trim(&self.retention, &self.queue);
        self.compact();
        self.queue.save_if_blocked();
        if self.is_quiescent() || is_slow_tick {
            self.queue.save_if_due();
        }
        if self.run.finish_rereading(&self.node, self.queue.applied()) {
            self.update_membership();
        }
        self.gauges.tick(&self.node, &self.mailbox, load.lag, now);
    }

    /// Hands leadership over if this member's state machine hangs, or has diverged. The same holds
    /// if another driver is blocked: tokio may have queued the task of any connection behind it.
    fn hand_over_if_unfit(&mut self, clock: &DriverClock) {
        let stalled = self.queue.stalled_ticks(self.now).max(clock.own_silence());
        let is_hanging = self.context().settings.ticks(stalled) > HANGING_AFTER;
        if self.leadership.is_own()
            && (is_hanging || self.divergence.is_outvoted(self.node.id()))
            && self.now.is_multiple_of(ACTIVE_TICKS)
            && let Some(successor) = self.successor()
            && !self.liveness.is_hanging(successor, self.now)
            && !self.divergence.is_outvoted(successor)
        {
            event!(warn, "an unfit leader hands over", group = self.node.group(), peer = successor);
            // A successor that has restarted since the comparison might otherwise hand back.
            if let Some(index) = self.divergence.outvoted_at(self.node.id()) {
                self.outbox.send(successor, Body::Outvoted { index });
            }
            self.transfer_leader(successor);
        }
    }

    /// Whether this member leads with a diverged state, although the group has other voters.
    fn must_hand_over(&self) -> bool {
        self.leadership.is_own()
            && self.divergence.is_outvoted(self.node.id())
            && !self.identity.credentials().is_only_voter
    }

    fn is_idle(&self) -> bool {
        self.queue.is_empty()
            && self.stop_at.is_none()
            && !self.must_hand_over()
            && !self.identity.is_busy()
            && self.identity_host.questions.is_empty()
            && !self.run.is_rereading()
            && !self.leadership.own().is_some_and(|leader| leader.has_requests())
            && self.reads.is_empty()
            && self.mailbox.is_idle()
            && self.node.is_idle()
    }

    /// Runs after every turn of this member, so that none stays quiescent without good reason.
    pub(super) fn review_quiescence(&mut self, hosts: &FailureDetector) {
        if !(self.quiescence.has_been_idle() && self.is_idle()) {
            return self.quiescence.set_busy(self.leadership.is_own(), &self.outbox);
        }
        if self.leadership.is_own() {
            let view = self.mailbox.view().borrow();
            let is_heard = &|peer| self.liveness.is_heard(peer, self.now);
            let group = IdleGroup {
                index: self.queue.applied(),
                peers: self.peers.ids(),
                voters: &view.voters,
                is_heard,
            };
            return self.quiescence.review_leader(self.node.id(), &group, hosts);
        }
        let was_quiescent = self.is_quiescent();
        self.quiescence.review_follower(self.queue.applied(), hosts, &self.outbox);
        if was_quiescent && self.node.leader().is_some_and(|leader| hosts.epoch(leader).is_none()) {
            // The election timer would have run during the silence, and failover must not take
            // longer than in an active group.
            let ticked = (0..SILENT_TICKS).try_for_each(|_| self.node.tick());
            self.check(ticked);
        }
    }
}
