//! A member's side of the [election queue](super::election_queue).

use seawall::raft::PeerStatus;

use super::Member;
use super::driver_clock::{DriverClock, Pool};
use super::election_queue::{Parked, Permit};
use crate::health::failure_detector::FailureDetector;
use crate::health::liveness::ACTIVE_TICKS;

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

impl Candidacy {
    fn running(permit: Permit, stage: Stage, since: u64) -> Candidacy {
        Candidacy::Running { _permit: permit, stage, since, ticks: 0 }
    }
}

impl Member {
    pub(crate) fn is_parked(&self) -> bool {
        matches!(self.candidacy, Candidacy::Parked(_))
    }

    pub(crate) fn is_parked_in(&self, pool: Pool) -> bool {
        matches!(self.candidacy, Candidacy::Parked(own) if own == pool)
    }

    fn pool(&self) -> Pool {
        if self.node.last_index() == 0 { Pool::EmptyReplicas } else { Pool::Members }
    }

    /// The voters that campaign before this one. The order depends on the group, to spread the
    /// leaders.
    fn rank(&self, voters: &[u64]) -> usize {
        let count = voters.len().max(1) as u64;
        let key = |id: u64| (id.wrapping_add(self.node.group()) % count, id);
        voters.iter().filter(|id| key(**id) < key(self.node.id())).count()
    }

    fn park(&mut self, clock: &mut DriverClock, ticks: u64) {
        self.candidacy = Candidacy::Parked(self.pool());
        clock
            .elections(self.pool())
            .park(Parked { due: self.now + ticks, slot: self.mailbox.wakeup().slot() });
    }

    pub(super) fn tick_candidacy(&mut self, clock: &mut DriverClock) {
        if let Candidacy::Running { stage, ticks, .. } = &mut self.candidacy {
            *ticks += 1;
            let lifetime = match stage {
                Stage::Waiting => TIMER_TICKS,
                Stage::Settling { .. } if clock.elections(Pool::Members).is_congested() => {
                    CONGESTED_SETTLING_TICKS
                }
                Stage::Campaigning | Stage::Settling { .. } => CAMPAIGN_TICKS,
            };
            if *ticks >= lifetime {
                self.candidacy = Candidacy::None;
            }
        }
        if !matches!(self.candidacy, Candidacy::None) || self.node.leader().is_some() {
            return;
        }
        match clock.elections(self.pool()).free_permit(self.now) {
            Some(permit) => self.candidacy = Candidacy::running(permit, Stage::Waiting, self.now),
            None => {
                // Parked members have no random timeout, so their ranks keep them apart.
                let rank = self.rank(&self.mailbox.view().borrow().voters) as u64;
                self.park(clock, ACTIVE_TICKS * (1 + rank));
            }
        }
    }

    /// Returns whether the campaign that the node has begun may continue.
    pub(super) fn admit_campaign(&mut self, clock: &mut DriverClock) -> bool {
        if self.is_parked() {
            return false;
        }
        let permit = match std::mem::take(&mut self.candidacy) {
            Candidacy::Running { _permit: permit, .. } => Some(permit),
            _ => clock.elections(self.pool()).free_permit(self.now),
        };
        match permit {
            Some(permit) => self.candidacy = Candidacy::running(permit, Stage::Campaigning, self.now),
            None => self.park(clock, 0),
        }
        !self.is_parked()
    }

    /// Campaigns, because this member's turn has come.
    pub(crate) fn unpark(&mut self, clock: &mut DriverClock) {
        // Groups that cannot elect a leader must not keep the permits from those that can.
        let voters = self.mailbox.view().borrow().voters.clone();
        let unreachable = voters.iter().filter(|id| self.network.error(**id).is_some()).count();
        if unreachable > 0 && 2 * unreachable >= voters.len() {
            return self.park(clock, ACTIVE_TICKS);
        }
        self.candidacy =
            Candidacy::running(clock.elections(self.pool()).permit(), Stage::Campaigning, self.now);
        // A member that cannot campaign still needs its ticks.
        self.node.campaign().ok();
        self.mailbox.wakeup().wake_driver();
    }

    /// Whether a new leader's own entries have reached all live hosts, so that the slowest host
    /// sets the pace. Its clients may keep it from ever being idle.
    fn has_settled(&self, last_change: u64, hosts: &FailureDetector) -> bool {
        let is_live = |peer: u64| hosts.epoch(peer).is_some();
        let is_behind = |peer: &PeerStatus| peer.matched < last_change && is_live(peer.id);
        self.queue.applied() >= last_change && !self.node.status().peers.iter().any(is_behind)
    }

    /// Runs after every turn.
    pub(super) fn review_candidacy(&mut self, clock: &mut DriverClock) {
        if matches!(self.candidacy, Candidacy::None) || self.node.leader().is_none() {
            return;
        }
        let Some(last_change) = self.leadership.own().map(|leader| leader.last_change()) else {
            self.candidacy = Candidacy::None;
            return;
        };
        let next = (!self.has_settled(last_change, clock.hosts())).then_some(Stage::Settling { last_change });
        match self.candidacy {
            Candidacy::Running { stage, .. } if Some(stage) == next => return,
            // The election was a transfer, or its start is unknown.
            Candidacy::Running { stage: Stage::Waiting, .. } | Candidacy::Parked(_) | Candidacy::None => {}
            Candidacy::Running { since, .. } => clock.elections(Pool::Members).record_step(self.now - since),
        }
        self.candidacy = match next {
            Some(stage) => Candidacy::running(clock.elections(Pool::Members).permit(), stage, self.now),
            None => Candidacy::None,
        };
    }
}
