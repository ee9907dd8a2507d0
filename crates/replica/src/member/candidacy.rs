//! A member's side of the [election queue](super::election_queue).

use seawall::raft::{Node, PeerStatus};

use super::driver_clock::{DriverClock, Pool};
use super::election_queue::{Parked, Permit};
use crate::health::failure_detector::FailureDetector;
use crate::health::liveness::ACTIVE_TICKS;
use crate::leader::Leader;
use crate::mailbox::Mailbox;
use crate::network::Network;

/// The ticks for which a permit lasts: the longest election timeout before a campaign, and the
/// shortest one after its start. A new leader's permit is renewed with each of its own entries.
const TIMER_TICKS: u64 = 2 * ACTIVE_TICKS;
const CAMPAIGN_TICKS: u64 = ACTIVE_TICKS;

/// Permits that expired under congestion would admit groups faster than the hosts settle them.
const CONGESTED_SETTLING_TICKS: u64 = 5 * ACTIVE_TICKS;

#[derive(Default)]
pub(super) enum Candidacy {
    #[default]
    None,
    Parked(Pool),
    Running {
        _permit: Permit,
        stage: Stage,
        /// The driver's tick at which the stage began.
        since: u64,
        /// The member's own ticks since, which are fewer while its driver is overloaded.
        ticks: u64,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The election timer runs.
    Waiting,
    Campaigning,
    /// The member has won, and commits the entries that begin its term.
    Settling {
        last_change: u64,
    },
}

fn pool_of(node: &Node) -> Pool {
    if node.last_index() == 0 { Pool::EmptyReplicas } else { Pool::Members }
}

/// The voters that campaign before this one. The order depends on the group, to spread the leaders.
fn rank_of(node: &Node, voters: &[u64]) -> u64 {
    let count = voters.len().max(1) as u64;
    let key = |id: u64| (id.wrapping_add(node.group()) % count, id);
    voters.iter().filter(|id| key(**id) < key(node.id())).count() as u64
}

/// Whether a new leader's own entries have reached all live hosts, so that the slowest host sets
/// the pace. Its clients may keep it from ever being idle.
fn has_spread(node: &Node, last_change: u64, hosts: &FailureDetector) -> bool {
    let is_behind = |peer: &PeerStatus| peer.matched < last_change && hosts.epoch(peer.id).is_some();
    !node.status().peers.iter().any(is_behind)
}

impl Candidacy {
    fn running(permit: Permit, stage: Stage, since: u64) -> Candidacy {
        Candidacy::Running { _permit: permit, stage, since, ticks: 0 }
    }

    fn parked(node: &Node, mailbox: &Mailbox, clock: &mut DriverClock, ticks: u64) -> Candidacy {
        let parked = Parked { due: clock.now() + ticks, slot: mailbox.wakeup().slot() };
        clock.elections(pool_of(node)).park(parked);
        Candidacy::Parked(pool_of(node))
    }

    pub(super) fn parked_in(&self) -> Option<Pool> {
        if let Candidacy::Parked(pool) = self { Some(*pool) } else { None }
    }

    pub(super) fn tick(&mut self, node: &Node, mailbox: &Mailbox, clock: &mut DriverClock) {
        if let Candidacy::Running { stage, ticks, .. } = self {
            *ticks += 1;
            let lifetime = match stage {
                Stage::Waiting => TIMER_TICKS,
                Stage::Settling { .. } if clock.elections(Pool::Members).is_congested() => {
                    CONGESTED_SETTLING_TICKS
                }
                Stage::Campaigning | Stage::Settling { .. } => CAMPAIGN_TICKS,
            };
            if *ticks >= lifetime {
                *self = Candidacy::None;
            }
        }
        if !matches!(self, Candidacy::None) || node.leader().is_some() {
            return;
        }
        let now = clock.now();
        *self = match clock.elections(pool_of(node)).free_permit(now) {
            Some(permit) => Candidacy::running(permit, Stage::Waiting, now),
            None => {
                // Parked members have no random timeout, so their ranks keep them apart.
                let rank = rank_of(node, &mailbox.view().borrow().voters);
                Candidacy::parked(node, mailbox, clock, ACTIVE_TICKS * (1 + rank))
            }
        };
    }

    /// Returns whether the campaign that the node has begun may continue.
    pub(super) fn admit_campaign(&mut self, node: &Node, mailbox: &Mailbox, clock: &mut DriverClock) -> bool {
        if self.parked_in().is_some() {
            return false;
        }
        let now = clock.now();
        let permit = match std::mem::take(self) {
            Candidacy::Running { _permit: permit, .. } => Some(permit),
            _ => clock.elections(pool_of(node)).free_permit(now),
        };
        *self = match permit {
            Some(permit) => Candidacy::running(permit, Stage::Campaigning, now),
            None => Candidacy::parked(node, mailbox, clock, 0),
        };
        self.parked_in().is_none()
    }

    /// Campaigns, because this member's turn has come.
    pub(super) fn unpark(
        &mut self,
        node: &mut Node,
        mailbox: &Mailbox,
        network: &Network,
        clock: &mut DriverClock,
    ) {
        // Groups that cannot elect a leader must not keep the permits from those that can.
        let voters = mailbox.view().borrow().voters.clone();
        let unreachable = voters.iter().filter(|id| network.error(**id).is_some()).count();
        if unreachable > 0 && 2 * unreachable >= voters.len() {
            *self = Candidacy::parked(node, mailbox, clock, ACTIVE_TICKS);
            return;
        }
        *self = Candidacy::running(clock.elections(pool_of(node)).permit(), Stage::Campaigning, clock.now());
        // A member that cannot campaign still needs its ticks.
        node.campaign().ok();
        mailbox.wakeup().wake_driver();
    }

    /// Runs after every turn. `leader` is this member's state if it leads.
    pub(super) fn review(
        &mut self,
        node: &Node,
        leader: Option<&Leader>,
        applied: u64,
        clock: &mut DriverClock,
    ) {
        if matches!(self, Candidacy::None) || node.leader().is_none() {
            return;
        }
        let Some(last_change) = leader.map(Leader::last_change) else {
            *self = Candidacy::None;
            return;
        };
        let now = clock.now();
        let has_settled = applied >= last_change && has_spread(node, last_change, clock.hosts());
        let next = (!has_settled).then_some(Stage::Settling { last_change });
        match *self {
            Candidacy::Running { stage, .. } if Some(stage) == next => return,
            // The election was a transfer, or its start is unknown.
            Candidacy::Running { stage: Stage::Waiting, .. } | Candidacy::Parked(_) | Candidacy::None => {}
            Candidacy::Running { since, .. } => clock.elections(Pool::Members).record_step(now - since),
        }
        *self = match next {
            Some(stage) => Candidacy::running(clock.elections(Pool::Members).permit(), stage, now),
            None => Candidacy::None,
        };
    }
}
