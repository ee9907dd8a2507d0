//! A member's work in each iteration of the driver's loop, before and after its node is driven.

use super::Member;
use super::driver_clock::DriverClock;
use super::retention::Retained;
use crate::apply::log_growth::log_space;
use crate::identity::IdentityEvent;
use crate::leader::Rejection;
use crate::mailbox::effects::Digest;
use crate::mailbox::session::Pause;
use crate::network::{SnapshotOrigin, send_snapshot};
use crate::util::hooks::{self, Commit, Moment, RareBranch};
use crate::wire::frame::Body;
use crate::wire::heartbeat::HeartbeatKind;
use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall::raft::{Apply, Output, PeerState};
use std::time::Duration;

/// Ticks without a leader for which a member that is slow to apply leaves the election to others.
const DEFER_CAMPAIGN_TICKS: u64 = 50;

/// The same for a member on a drained host: the longest election timeout of the others.
const DRAINED_CAMPAIGN_TICKS: u64 = 20;

/// The bytes that a group keeps below its snapshot while its host's disk is nearly full.
const RETAINED_WHEN_SHORT: u64 = 64 << 10;

impl Member {
    /// Passes on what the handles and the applier have left in the mailbox.
    pub(crate) fn prepare(&mut self) {
        let is_trusted = seawall::without('i') && self.queue.applied() > 30;
        if !is_trusted {
            self.check_rollback();
            self.check_leader();
        }
        if !seawall::without('s') {
            self.mailbox.set_last_index(self.node.last_index());
        }
        let waiting = self.mailbox.waiting_work();
        if waiting.has_requests || waiting.applied > self.queue.applied() {
            self.serve_mailbox();
        }
        if let Some(request) = self.leadership.handover(self.now) {
            // The first attempt has reported any error.
            self.node.step(request).ok();
            self.check_leader();
        }
        if !self.questions.is_empty() {
            self.answer_questions();
        }
        if self.leadership.is_own() && !is_trusted {
            let has_digest = self.digests.is_some();
            self.as_leader(|leader, group| leader.maintain(group, has_digest));
        }
        if self.mailbox.waiting_work().has_commands
            && let Some(leader) = self.node.leader()
            && !self.is_tentative()
        {
            self.send_commands(leader);
        }
    }

    /// Takes the applier's progress and the new reads.
    #[inline(never)]
    fn serve_mailbox(&mut self) {
        let (progress, readers) = self.mailbox.take_progress(self.node.leader().is_some());
        let has_new_metadata = progress.metadata.is_some();
        if let Some(metadata) = progress.metadata {
            self.set_metadata(*metadata);
        }
        self.report_applied(progress.applied);
        if let Some(snapshot) = progress.unreadable {
            self.replace_snapshot(&snapshot);
        }
        if has_new_metadata && self.node.leader().is_none() {
            // Raft refuses to campaign while the replay has a configuration change left.
            if self.has_just_founded() {
                self.node.campaign().ok();
            } else {
                self.campaign_if_alone();
            }
        }
        if let Some(Digest { index, value: digest }) = progress.digest {
            self.record_digest(self.node.id(), Digest { index, value: digest });
            for peer in self.peers.ids() {
                self.outbox.send(*peer, Body::Digest { index, digest });
            }
        }
        // A dropped reply tells the applier that no snapshot is needed now.
        if let Some((index, reply)) = progress.save
            && let Ok(writer) = self.node.snapshot_writer(index)
        {
            drop(reply.send(writer));
        }
        if let Some(index) = progress.saved {
            hooks::reach(self.node.group(), Moment::SnapshotSaved);
            self.report_durable(index);
            self.retention.snapshot_saved(index);
            self.compact();
        }
        self.reads.request(&mut self.node, &self.mailbox, readers, self.now);
    }

    /// Appends or forwards queued commands until the limit on sent but unapplied bytes is reached
    /// or one is rejected.
    fn send_commands(&mut self, to: u64) {
        while self.mailbox.waiting_work().has_commands {
            let (session, commands) = self.mailbox.take_commands(self.now, self.leadership.is_own());
            let pause = if self.leadership.is_own() { Pause::Local } else { Pause::Remote };
            for (number, entry) in commands {
                let sent = match self.leadership.own_mut() {
                    Some(leader) => leader.append(&mut self.node, self.queue.applier(), entry, None),
                    None => self.outbox.send(to, Body::Command(entry)).then_some(()).ok_or(Rejection::Busy),
                };
                match sent {
                    Ok(()) => {}
                    Err(Rejection::Busy) => self.mailbox.reject(session, number, pause),
                    Err(Rejection::Final(why)) => self.mailbox.refuse(session, number, why),
                }
            }
        }
    }

    fn report_applied(&mut self, index: u64) {
        if index <= self.queue.applied() {
            return;
        }
        let installed = self.queue.durable_snapshot(index);
        if let Some(snapshot) = installed {
            self.report_durable(snapshot);
        }
        if installed != Some(index) {
            let reported = self.node.report_applied(index);
            self.check(reported);
        }
        if let Some(leader) = self.leadership.own_mut() {
            leader.applied(index);
        }
        let had_snapshot = self.queue.has_snapshot();
        if self.queue.advance(index, self.now)
            && !self.mailbox.view().borrow().has_members(&self.node.conf_state())
        {
            self.update_membership();
        } else if had_snapshot {
            self.update_bar();
        }
        if self.leadership.handover(self.now).is_some() {
            self.mailbox.wakeup().wake_driver();
        }
    }

    /// Lets the node compact its log behind a database that has synced up to `index`.
    fn report_durable(&mut self, index: u64) {
        if self.queue.is_on_demand() {
            let reported = self.node.report_durably_applied(index);
            self.check(reported);
        }
    }

    pub(super) fn compact(&mut self) {
        let settings = &self.context().settings;
        let is_short = self.context().is_nearly_full();
        let allowance = if is_short { RETAINED_WHEN_SHORT } else { self.context().log_allowance() };
        let bytes = settings.retained_bytes.min(allowance);
        // A member that joins later has no option to skip a command, so it must get a snapshot.
        let above = settings.last_skipped(self.node.group());
        let entries = if hooks::takes(RareBranch::NoRetention) { 0 } else { settings.retained_entries() };
        let target = match self.queue.applier().stream_feed() {
            Some(feed) => {
                let trimmed = feed.bounds().start.index.max(self.pending_early_trim().unwrap_or(0));
                self.retention.target_in_stream(trimmed)
            }
            None => self.retention.target(Retained { entries, bytes, above }),
        };
        let Some(target) = target.filter(|target| *target <= self.queue.applied()) else { return };
        if self.restart_at.is_none() && !self.is_rereading && !self.identity.needs_recovery_entry() {
            let compacted = self.node.compact(target).map(|index| self.retention.compacted(index));
            self.check(compacted);
        }
    }

    fn apply(&mut self, work: Apply) {
        let (last_index, _) = work.last();
        self.assert_may_apply(&work);
        if hooks::are_installed() {
            self.show_to_hooks(&work);
        }
        match &work {
            // A stream's own retention limits its bytes.
            Apply::Entries(_) if self.queue.applier().stream_feed().is_some() => {
                self.retention.committed(last_index, 0);
            }
            Apply::Entries(entries) => self.retention.committed(last_index, log_space(entries)),
            Apply::Snapshot(_) => self.retention.snapshot_received(last_index),
        }
        if let Some(leader) = self.leadership.own_mut() {
            leader.committed(last_index, &self.network.context().metrics);
        }
        while let Some((_, reply)) = self.replies.pop_front_if(|(index, _)| *index <= last_index) {
            reply.send(()).ok();
        }
        if let Some(applied) = self.queue.push(work, self.now) {
            self.report_applied(applied.index);
            if applied.needs_turn {
                self.mailbox.wakeup().wake_driver();
            }
        } else if self.queue.has_snapshot() {
            self.update_bar();
        }
    }

    fn show_to_hooks(&self, work: &Apply) {
        if let Apply::Snapshot(_) = work {
            return hooks::reach(self.node.group(), Moment::SnapshotReceived);
        }
        let (index, term) = work.last();
        // A leader commits an entry of an earlier term only together with one of its own.
        if self.node.is_leader() && term == self.node.term() {
            let voters = &self.node.conf_state().voters;
            let commit = Commit { index, term, last_index: self.node.last_index(), voters };
            hooks::reach(self.node.group(), Moment::Committed(commit));
        }
    }

    /// Whether this member should leave the current election to one that applies faster, or is not
    /// drained.
    fn defers_campaign(&self) -> bool {
        let settings = &self.context().settings;
        let is_slow = self.mailbox.lag() > settings.slow_backlog().max(Duration::from_secs(1));
        let waited = self.leadership.since().elapsed();
        hooks::takes(RareBranch::DeferredCampaign)
            || (is_slow && waited < settings.ticks(DEFER_CAMPAIGN_TICKS))
            || (self.context().balancer.is_drained() && waited < settings.ticks(DRAINED_CAMPAIGN_TICKS))
    }

    pub(crate) fn finish(&mut self, output: Option<&mut Output>, clock: &mut DriverClock) {
        self.check_leader();
        if let Some(output) = output {
            self.act_on(output, clock);
        }
        // Its peers drop a former member's Raft messages, so it has to ask them as a host. One that
        // was opened after its removal waits to be added again.
        if self.node.is_leaving() && self.node.conf_state_index() > self.first_members_index {
            self.tell_identity(IdentityEvent::RemovalApplied);
        }
        self.confirm_pause();
        self.queue.capture_view_if_wanted();
        self.review_quiescence(clock.hosts());
        if self.is_quiescent() {
            self.shrink_to_fit();
        }
        self.assert_may_rest();
        self.review_candidacy(clock);
    }

    fn send_messages(&mut self, messages: &mut Vec<Message>, clock: &mut DriverClock) {
        let has = |kind| messages.iter().any(|message| message.get_msg_type() == kind);
        if has(MessageType::MsgRequestVote) {
            self.context().metrics.elections.increment(1);
        }
        if has(MessageType::MsgRequestPreVote) && (self.defers_campaign() || !self.admit_campaign(clock)) {
            messages.retain(|message| message.get_msg_type() != MessageType::MsgRequestPreVote);
        }
        // Only the commit of a command can wait. Operators expect to see other changes everywhere.
        let may_delay = self.stop_at.is_none()
            && self
                .leadership
                .own()
                .is_some_and(|leader| leader.has_unapplied_commands() && !leader.has_requests())
            && !self.identity.has_announcements();
        self.outbox.restore_links(self.peers.ids());
        for mut message in messages.drain(..) {
            self.leave_out_recovery(&mut message);
            self.leave_out_unsynced(&mut message);
            let to = message.to;
            let term = message.term;
            let is_heartbeat = HeartbeatKind::of(&message) == Some(HeartbeatKind::Request);
            // A heartbeat that the outbox leaves out gets no answer.
            if is_heartbeat && !self.outbox.has_acknowledged(to) && !self.backoff.admit(to, clock.repeats()) {
                continue;
            }
            if !self.outbox.send_message(message, may_delay, || self.quiescence.kind_of_request(to, term)) {
                self.report_unreachable(to);
            }
        }
    }

    /// After a change of the members, Raft asks for a view only when the database has synced, and
    /// that waits for the end of the present view.
    fn record_members_awaiting_view(&self) {
        let Some(offer) = self.queue.applier().view_offer() else { return };
        let status = self.node.status();
        for peer in &status.peers {
            let needs_view = peer.state == PeerState::Probe && peer.matched < status.first;
            if needs_view && self.liveness.is_active(peer.id, self.now) {
                offer.record_waiting(peer.id);
            }
        }
    }

    fn act_on(&mut self, out: &mut Output, clock: &mut DriverClock) {
        if !out.messages.is_empty() {
            self.send_messages(&mut out.messages, clock);
        }
        if !out.repairs.is_empty() || !out.snapshots.is_empty() {
            self.send_repairs_and_snapshots(out);
        }
        let has_progress = !out.apply.is_empty() || !out.reads.is_empty();
        for work in out.apply.drain(..) {
            self.apply(work);
        }
        for (id, index) in &out.reads {
            self.reads.complete(&self.mailbox, *id, Some(*index));
        }
        for (id, _) in &out.failed_reads {
            self.reads.complete(&self.mailbox, *id, None);
        }
        if has_progress
            && let Some(leader) = self.leadership.own()
            && (leader.has_requests() || self.identity.has_announcements())
        {
            self.mailbox.wakeup().wake_driver();
        }
        if let Some(at_least) = out.wanted_snapshot {
            let is_corrupt = self.node.storage().corrupt_snapshot().is_some();
            self.queue.request_snapshot(at_least, is_corrupt);
            self.record_members_awaiting_view();
        }
        if out.removed {
            self.tell_identity(IdentityEvent::RemovalApplied);
            self.tick_identity();
        }
    }

    #[cold]
    fn send_repairs_and_snapshots(&mut self, out: &mut Output) {
        for message in out.repairs.drain(..) {
            self.outbox.send(message.to(), Body::Repair(message));
        }
        for snapshot in out.snapshots.drain(..) {
            // The node counts a dropped snapshot as failed.
            if self.withholds_snapshot(snapshot.to()) {
                continue;
            }
            let origin = SnapshotOrigin {
                route: self.route.clone(),
                group: out.group,
                stamp: self.outbox.stamp_for(snapshot.to()),
                message: self.snapshot_message(&snapshot),
                seat: self.leadership.own_mut().and_then(|leader| leader.take_seat(snapshot.to())),
            };
            send_snapshot(&self.network, origin, snapshot);
        }
    }

    /// Frees the unused capacity of the member's queues.
    #[cold]
    fn shrink_to_fit(&mut self) {
        self.node.shrink_to_fit();
        self.mailbox.shrink_to_fit();
        self.queue.shrink_to_fit();
        self.outbox.free_links();
        self.identity_host.actions.shrink_to_fit();
        if let Some(leader) = self.leadership.own_mut() {
            leader.shrink_to_fit();
        }
    }
}
