//! A member's side of the [election queue](super::election_queue).

use super::Member;
use super::driver_clock::DriverClock;
use super::election_queue::{Parked, Ticket};
use crate::health::liveness::ACTIVE_TICKS;

/// The ticks for which a ticket lasts: the longest election timeout before a campaign, and the
/// shortest one after its start.
const TIMER_TICKS: u64 = 2 * ACTIVE_TICKS;
const CAMPAIGN_TICKS: u64 = ACTIVE_TICKS;

#[derive(Default)]
pub(super) enum Candidacy {
    #[default]
    None,
    Parked,
    Running {
        _ticket: Ticket,
        ticks_left: u64,
    },
}

impl Member {
    pub(crate) fn is_parked(&self) -> bool {
        matches!(self.candidacy, Candidacy::Parked)
    }

    /// The voters that campaign before this one. The order depends on the group, to spread the
    /// leaders.
    pub(super) fn rank(&self, voters: &[u64]) -> usize {
        let count = voters.len().max(1) as u64;
        let key = |id: u64| (id.wrapping_add(self.node.group()) % count, id);
        voters.iter().filter(|id| key(**id) < key(self.node.id())).count()
    }

    fn park(&mut self, clock: &mut DriverClock, ticks: u64) {
        self.candidacy = Candidacy::Parked;
        clock.elections().park(Parked { due: self.now + ticks, slot: self.mailbox.wakeup().slot() });
    }

    pub(super) fn tick_candidacy(&mut self, clock: &mut DriverClock) {
        if let Candidacy::Running { ticks_left, .. } = &mut self.candidacy {
            *ticks_left -= 1;
            if *ticks_left == 0 {
                self.candidacy = Candidacy::None;
            }
        }
        if !matches!(self.candidacy, Candidacy::None) || self.node.leader().is_some() {
            return;
        }
        match clock.elections().free_ticket(self.now) {
            Some(ticket) => self.candidacy = Candidacy::Running { _ticket: ticket, ticks_left: TIMER_TICKS },
            None => {
                // Parked members have no random timeout, so their ranks keep them apart.
                let rank = self.rank(&self.mailbox.view().borrow().voters) as u64;
                self.park(clock, ACTIVE_TICKS * (1 + rank));
            }
        }
    }

    /// Returns whether the campaign that the node has begun may continue.
    pub(super) fn admit_campaign(&mut self, clock: &mut DriverClock) -> bool {
        let ticket = match std::mem::replace(&mut self.candidacy, Candidacy::Parked) {
            Candidacy::Parked => return false,
            Candidacy::Running { _ticket: ticket, .. } => Some(ticket),
            Candidacy::None => clock.elections().free_ticket(self.now),
        };
        match ticket {
            Some(ticket) => {
                self.candidacy = Candidacy::Running { _ticket: ticket, ticks_left: CAMPAIGN_TICKS }
            }
            None => self.park(clock, 0),
        }
        !self.is_parked()
    }

    /// Campaigns, because this member's turn has come.
    pub(crate) fn unpark(&mut self, clock: &mut DriverClock) {
        // Groups that cannot elect a leader must not keep the tickets from those that can.
        let voters = self.mailbox.view().borrow().voters.clone();
        let unreachable = voters.iter().filter(|id| self.network.error(**id).is_some()).count();
        if unreachable > 0 && 2 * unreachable >= voters.len() {
            return self.park(clock, ACTIVE_TICKS);
        }
        self.candidacy =
            Candidacy::Running { _ticket: clock.elections().ticket(), ticks_left: CAMPAIGN_TICKS };
        // A member that cannot campaign still needs its ticks.
        self.node.campaign().ok();
        self.mailbox.wakeup().wake_driver();
    }

    /// Runs after every turn. A new leader keeps its ticket while it has work.
    pub(super) fn review_candidacy(&mut self) {
        let is_settling = self.leadership.is_own() && !self.quiescence.has_been_idle() && !self.is_parked();
        if !matches!(self.candidacy, Candidacy::None) && self.node.leader().is_some() && !is_settling {
            self.candidacy = Candidacy::None;
        }
    }
}
