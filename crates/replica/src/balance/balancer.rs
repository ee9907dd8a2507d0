//! A host's count of its leaders, the reports of its peers, and the moves that follow from them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;

use crate::wire::host_report::{Availability, HostReport, PARTS_PER_GROUP};

/// The ticks of a round. Its transfers are complete, and reported, before the next one begins.
const ROUND_TICKS: u64 = 20;

/// No transfer begins in this many ticks at the end of a round. The next plan would count its group
/// as still led here, and give away one too many.
const CLOSING_TICKS: u64 = 4;

/// An unchanged report is repeated at this interval, because frames may be lost.
const REPORT_TICKS: u64 = 10;

/// A report counts for this many ticks.
const REPORT_LIFETIME_TICKS: u64 = 3 * REPORT_TICKS;

/// A host is unready for this many ticks after its start, and after trouble. One that crashes soon
/// after each start thus takes no groups down with it.
const SETTLING_TICKS: u64 = 50;

/// The ticks for which a peer is offered nothing after a failed transfer.
const PAUSE_TICKS: u64 = 100;

/// Two hosts whose surpluses differ by at most this fraction of a share count as even.
const TOLERANCE_DIVISOR: i64 = 25;

pub(crate) struct Balancer {
    leaders: AtomicI64,
    share: AtomicI64,
    is_drained: AtomicBool,
    /// Whether this round has a move left. Every leader asks at every tick, and must not contend.
    has_quota: AtomicBool,
    state: Mutex<State>,
}

struct State {
    now: u64,
    ready_at: u64,
    drained_at: u64,
    reported: Option<HostReport>,
    /// As of the start of the round, less the leaderships that were given away since.
    surplus: i64,
    peers: BTreeMap<u64, PeerLoad>,
}

struct PeerLoad {
    report: HostReport,
    reported_at: u64,
    paused_until: u64,
    /// The leaderships that the peer may still be given in this round to even out the load.
    quota: i64,
    /// As of the start of the round, plus the leaderships that the peer was given since.
    surplus: i64,
    /// The difference in surplus that counts as even.
    tolerance: i64,
}

impl PeerLoad {
    fn availability(&self, now: u64) -> Availability {
        let least = if now < self.paused_until { Availability::Unready } else { Availability::Ready };
        self.report.availability.max(least)
    }
}

impl State {
    /// Sets the quotas of a new round.
    fn plan(&mut self, own: HostReport) {
        let hosts = i64::try_from(self.peers.len() + 1).unwrap_or(i64::MAX);
        self.surplus = own.surplus();
        for peer in self.peers.values_mut() {
            let gap = (own.surplus() - peer.report.surplus()) / PARTS_PER_GROUP;
            peer.quota = (gap / hosts).max(1);
            peer.surplus = peer.report.surplus();
            peer.tolerance =
                PARTS_PER_GROUP.max(i64::from(own.share.min(peer.report.share)) / TOLERANCE_DIVISOR);
        }
    }

    /// Whether a leadership should move to this peer to even out the load.
    fn is_due_to(&self, peer: &PeerLoad) -> bool {
        peer.quota > 0
            && self.surplus - peer.surplus > peer.tolerance
            && peer.availability(self.now) == Availability::Ready
    }

    fn has_quota(&self) -> bool {
        self.peers.values().any(|peer| self.is_due_to(peer))
    }

    /// A peer without a report has just been met.
    fn availability(&self, peer: u64) -> Availability {
        self.peers.get(&peer).map_or(Availability::Unready, |peer| peer.availability(self.now))
    }

    /// Chooses the most willing of these peers, and then the least loaded.
    fn give(&mut self, candidates: impl Iterator<Item = u64>) -> Option<u64> {
        let surplus = |id: &u64| self.peers.get(id).map(|peer| peer.surplus);
        let chosen = candidates.min_by_key(|id| (self.availability(*id), surplus(id)))?;
        if let Some(peer) = self.peers.get_mut(&chosen) {
            peer.surplus += PARTS_PER_GROUP;
            peer.quota -= 1;
        }
        self.surplus -= PARTS_PER_GROUP;
        Some(chosen)
    }
}

impl Balancer {
    pub(crate) fn new(is_drained: bool) -> Balancer {
        let state = State {
            now: 0,
            ready_at: SETTLING_TICKS,
            drained_at: 0,
            reported: None,
            surplus: 0,
            peers: BTreeMap::new(),
        };
        Balancer {
            leaders: AtomicI64::new(0),
            share: AtomicI64::new(0),
            is_drained: AtomicBool::new(is_drained),
            has_quota: AtomicBool::new(false),
            state: Mutex::new(state),
        }
    }

    pub(super) fn add_leaders(&self, count: i64) {
        self.leaders.fetch_add(count, Ordering::Relaxed);
    }

    pub(super) fn add_share(&self, parts: i64) {
        self.share.fetch_add(parts, Ordering::Relaxed);
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.is_drained.load(Ordering::Relaxed)
    }

    pub(crate) fn set_drained(&self, is_drained: bool) {
        let mut state = self.state.lock();
        if !self.is_drained.swap(is_drained, Ordering::Relaxed) {
            state.drained_at = state.now;
        }
    }

    /// The ticks since the present drain has begun, or since the host has started drained.
    pub(crate) fn ticks_drained(&self) -> u64 {
        let state = self.state.lock();
        state.now - state.drained_at
    }

    /// Asks the peers to offer this host no leadership for a while.
    pub(crate) fn set_unready(&self) {
        let mut state = self.state.lock();
        state.ready_at = state.now + SETTLING_TICKS;
    }

    /// Advances by one tick. Returns the report that is due to the peers, if any.
    pub(crate) fn tick(&self) -> Option<HostReport> {
        let mut state = self.state.lock();
        state.now += 1;
        let now = state.now;
        let availability = match self.is_drained() {
            true => Availability::Drained,
            false if now < state.ready_at => Availability::Unready,
            false => Availability::Ready,
        };
        let read = |counter: &AtomicI64| u32::try_from(counter.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        let own = HostReport { availability, leaders: read(&self.leaders), share: read(&self.share) };
        state.peers.retain(|_, peer| now < peer.reported_at + REPORT_LIFETIME_TICKS);
        if now.is_multiple_of(ROUND_TICKS) {
            state.plan(own);
            self.has_quota.store(state.has_quota(), Ordering::Relaxed);
        } else if (now + CLOSING_TICKS).is_multiple_of(ROUND_TICKS) {
            state.peers.values_mut().for_each(|peer| peer.quota = 0);
            self.has_quota.store(false, Ordering::Relaxed);
        }
        let is_news = state.reported.replace(own) != Some(own);
        (is_news || now.is_multiple_of(REPORT_TICKS)).then_some(own)
    }

    pub(crate) fn receive(&self, peer: u64, report: HostReport) {
        let mut state = self.state.lock();
        let reported_at = state.now;
        let new = PeerLoad {
            report,
            reported_at,
            paused_until: 0,
            quota: 0,
            surplus: report.surplus(),
            tolerance: 0,
        };
        let known = state.peers.entry(peer).or_insert(new);
        known.report = report;
        known.reported_at = reported_at;
    }

    pub(crate) fn availability(&self, peer: u64) -> Availability {
        self.state.lock().availability(peer)
    }

    pub(crate) fn has_quota(&self) -> bool {
        self.has_quota.load(Ordering::Relaxed)
    }

    /// Chooses the peer that takes a leadership to even out the load, if any of these does.
    pub(crate) fn take_quota(&self, candidates: &[u64]) -> Option<u64> {
        let mut state = self.state.lock();
        let takes = |id: &u64| state.peers.get(id).is_some_and(|peer| state.is_due_to(peer));
        let taking: Vec<_> = candidates.iter().copied().filter(takes).collect();
        let chosen = state.give(taking.into_iter());
        self.has_quota.store(state.has_quota(), Ordering::Relaxed);
        chosen
    }

    /// Chooses the next leader of a group that this host must hand over. A drained peer is never
    /// chosen.
    pub(crate) fn choose_successor(&self, candidates: &[u64]) -> Option<u64> {
        let mut state = self.state.lock();
        let is_willing = |id: &u64| state.availability(*id) != Availability::Drained;
        let willing: Vec<_> = candidates.iter().copied().filter(is_willing).collect();
        state.give(willing.into_iter())
    }

    pub(crate) fn transfer_failed(&self, peer: u64) {
        let mut state = self.state.lock();
        let paused_until = state.now + PAUSE_TICKS;
        if let Some(peer) = state.peers.get_mut(&peer) {
            peer.paused_until = paused_until;
        }
    }
}

#[cfg(test)]
#[allow(clippy::cast_possible_truncation)]
mod tests {
    use super::*;

    /// Runs hosts that all vote in all groups, and all act on the reports of the tick before.
    /// Returns the number of moves.
    fn converge(leaders: &mut [i64], ticks: u64) -> u64 {
        let count = leaders.len() as u64;
        let share = leaders.iter().sum::<i64>() * PARTS_PER_GROUP / count as i64;
        let hosts: Vec<_> = leaders.iter().map(|_| Balancer::new(false)).collect();
        for (host, leaders) in hosts.iter().zip(&*leaders) {
            host.add_leaders(*leaders);
            host.add_share(share);
        }
        let mut moves = 0;
        for _ in 0..ticks {
            let reports: Vec<_> = hosts.iter().map(Balancer::tick).collect();
            for (id, host) in (0..).zip(&hosts) {
                let peers: Vec<u64> = (0..count).filter(|peer| *peer != id).collect();
                while let Some(to) = host.take_quota(&peers) {
                    host.add_leaders(-1);
                    hosts[to as usize].add_leaders(1);
                    moves += 1;
                }
                for peer in peers {
                    reports[peer as usize].inspect(|report| host.receive(peer, *report));
                }
            }
        }
        for (host, leaders) in hosts.iter().zip(leaders) {
            *leaders = host.leaders.load(Ordering::Relaxed);
        }
        moves
    }

    #[test]
    fn no_transfer_begins_just_before_a_plan() {
        let host = Balancer::new(false);
        host.add_leaders(2);
        for tick in 1..=2 * ROUND_TICKS {
            host.receive(2, HostReport { availability: Availability::Ready, leaders: 0, share: 840 });
            host.tick();
            if tick == 2 * ROUND_TICKS - 1 {
                assert_eq!(host.take_quota(&[2]), None);
            }
        }
        assert_eq!(host.take_quota(&[2]), Some(2));
    }

    #[test]
    fn any_placement_evens_out_within_half_a_minute_and_then_rests() {
        let mut random = 1_u64;
        let mut draw = |bound: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % bound
        };
        for _ in 0..300 {
            let most = [2, 5, 40, 300][draw(4) as usize];
            let start: Vec<i64> = (0..2 + draw(6)).map(|_| (draw(2) * draw(most)) as i64).collect();
            let mut leaders = start.clone();
            let moves = converge(&mut leaders, 300);
            let total: i64 = leaders.iter().sum();
            let spread = leaders.iter().max().unwrap() - leaders.iter().min().unwrap();
            assert!(spread <= (total / leaders.len() as i64 / 20).max(1), "{start:?} ends as {leaders:?}");
            assert_eq!(converge(&mut start.clone(), 600), moves, "{start:?} does not rest");
        }
    }
}
