//! The state that a member has only while it leads. It is dropped at every leader change.

pub(crate) mod admin_queue;
mod controller;
pub(crate) mod forwarded_commands;
pub(crate) mod handover;
mod lag_watch;
pub(crate) mod led_group;
pub(crate) mod placement;

use std::collections::VecDeque;
use std::time::SystemTime;

use seawall::raft::{Node, NodeError, PeerStatus};
use tokio::time::Instant;

use crate::apply::applier::AnyApplier;
use crate::context::limits::Limits;
use crate::context::telemetry::Metrics;
use crate::health::liveness::ACTIVE_TICKS;
use crate::leader::admin_queue::AdminQueue;
use crate::leader::controller::Controller;
use crate::leader::forwarded_commands::{ForwardedCommand, ForwardedCommands};
use crate::leader::lag_watch::LagWatch;
use crate::leader::led_group::LedGroup;
use crate::leader::placement::Placement;
use crate::mailbox::route::Seat;
use crate::stream::reader::millis_of;
use crate::stream::sequencer::{Sequencer, Stamped};
use crate::util::hooks::{self, RareBranch};
use crate::wire::admin_request::{Request, Responder};

#[derive(Clone, Copy)]
struct AppendedCommand {
    index: u64,
    bytes: u64,
}

/// The seat of a postponed snapshot, which Raft offers again when the receiver next responds.
struct HeldSeat {
    seat: Seat,
    last_tick: u64,
}

pub(crate) struct Leader {
    controller: Controller,
    admin: AdminQueue,
    placement: Placement,
    lag_watch: LagWatch,
    seats: Vec<HeldSeat>,
    /// The commands appended in this term and not yet applied.
    unapplied: VecDeque<AppendedCommand>,
    unapplied_bytes: u64,
    max_unapplied_bytes: u64,
    forwarded: ForwardedCommands,
    /// The end of the log at the election.
    inherited_index: u64,
    /// In a stream, from the first command on.
    sequencer: Option<Box<Sequencer>>,
    /// One uncommitted entry whose commit latency is being measured.
    sample: Option<(u64, Instant)>,
}

/// The reason why the leader did not append a command.
pub(crate) enum Rejection {
    /// The leader cannot accept the command now. The command can be sent again later.
    Busy,
    /// Every leader would refuse the command, for this reason.
    Final(String),
}

impl Leader {
    pub(crate) fn new(last_index: u64, limits: &Limits, now: u64) -> Leader {
        Leader {
            controller: Controller::new(last_index, now),
            admin: AdminQueue::default(),
            placement: Placement::new(now),
            lag_watch: LagWatch::default(),
            seats: Vec::new(),
            unapplied: VecDeque::new(),
            unapplied_bytes: 0,
            max_unapplied_bytes: limits.appended_bytes,
            forwarded: ForwardedCommands::default(),
            inherited_index: last_index,
            sequencer: None,
            sample: None,
        }
    }

    /// Appends a command, unless it is a resent copy of one that this leader has appended.
    pub(crate) fn append(
        &mut self,
        node: &mut Node,
        applier: &dyn AnyApplier,
        mut entry: Vec<u8>,
        forwarded: Option<ForwardedCommand>,
    ) -> Result<(), Rejection> {
        if forwarded.is_some_and(|command| self.forwarded.contains(command)) {
            return Ok(());
        }
        let is_full =
            self.unapplied_bytes >= self.max_unapplied_bytes || hooks::takes(RareBranch::BusyLeader);
        if is_full {
            return Err(Rejection::Busy);
        }
        let stamped = applier.stream_feed().map(|_| self.stamp(applier, &mut entry)).transpose()?;
        let bytes = entry.len() as u64;
        let index = match node.propose_untracked(entry) {
            Ok(index) => index,
            Err(e @ NodeError::EntryTooLarge { .. }) => return Err(Rejection::Final(e.to_string())),
            Err(_) => return Err(Rejection::Busy),
        };
        if let Some((sequencer, stamped)) = self.sequencer.as_mut().zip(stamped) {
            sequencer.appended(index, stamped);
        }
        if let Some(command) = forwarded {
            self.forwarded.insert(command);
        }
        self.unapplied.push_back(AppendedCommand { index, bytes });
        self.unapplied_bytes += bytes;
        self.sample.get_or_insert_with(|| (index, Instant::now()));
        Ok(())
    }

    fn stamp(&mut self, applier: &dyn AnyApplier, entry: &mut Vec<u8>) -> Result<Stamped, Rejection> {
        if self.sequencer.is_none() {
            self.sequencer = applier.sequencer(self.inherited_index).map(Box::new);
        }
        let sequencer = self.sequencer.as_ref().ok_or(Rejection::Busy)?;
        let refusal = || {
            Rejection::Final(
                "the group's leader runs it as a stream, and this is no command of one".to_owned(),
            )
        };
        sequencer.stamp(entry, millis_of(SystemTime::now())).ok_or_else(refusal)
    }

    pub(crate) fn committed(&mut self, index: u64, metrics: &Metrics) {
        if let Some((_, appended)) = self.sample.take_if(|(sampled, _)| *sampled <= index) {
            metrics.commit_seconds.record(appended.elapsed());
        }
    }

    pub(crate) fn applied(&mut self, applied: u64) {
        while let Some(&AppendedCommand { bytes, .. }) =
            self.unapplied.front().filter(|command| command.index <= applied)
        {
            self.unapplied.pop_front();
            self.unapplied_bytes -= bytes;
        }
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.unapplied.shrink_to_fit();
    }

    pub(crate) fn has_unapplied_commands(&self) -> bool {
        !self.unapplied.is_empty()
    }

    /// The index of the last change of the members or the metadata, or else of the term's start.
    pub(crate) fn last_change(&self) -> u64 {
        self.controller.last_change()
    }

    pub(crate) fn hold_seat(&mut self, seat: Seat, now: u64) {
        self.seats.push(HeldSeat { seat, last_tick: now + ACTIVE_TICKS });
    }

    pub(crate) fn take_seat(&mut self, receiver: u64) -> Option<Seat> {
        let position = self.seats.iter().position(|held| held.seat.receiver() == receiver)?;
        Some(self.seats.swap_remove(position).seat)
    }

    pub(crate) fn has_requests(&self) -> bool {
        !self.admin.is_empty() || !self.seats.is_empty()
    }

    pub(crate) fn request(&mut self, group: &mut LedGroup<'_>, request: Request, responder: Responder) {
        match self.check_placement_request(group, &request) {
            Some(reply) => responder(reply),
            None => self.admin.push(group, request, responder),
        }
    }

    /// The node notices a hanging disk only by a write. A leader without one appends an empty
    /// entry, if a follower waits for entries or a snapshot that it may be unable to read.
    pub(crate) fn probe_hanging_disk(&mut self, group: &mut LedGroup<'_>) {
        let status = group.node.status();
        let is_waiting =
            |peer: &&PeerStatus| peer.matched < status.last && group.liveness.is_active(peer.id, group.now);
        let waiting = status.peers.iter().filter(is_waiting).map(|peer| peer.matched);
        let is_due = self.lag_watch.check(waiting);
        // Uncommitted entries may merely be in flight on a slow link, so they get more time.
        let is_written =
            status.commit == status.last || (status.durable == status.last && self.lag_watch.has_lasted());
        if is_due && is_written {
            // A leader that refuses the entry is handing over already.
            group.node.propose_untracked(Vec::new()).ok();
        }
    }

    /// Serves admin requests, and proposes the library's own entries.
    pub(crate) fn maintain(&mut self, group: &mut LedGroup<'_>, has_digest: bool) {
        self.seats.retain(|held| group.now <= held.last_tick);
        self.controller.update_metadata(group);
        self.admin.serve(group, &mut self.controller);
        if has_digest {
            self.controller.compare_digests(group);
        }
    }
}
