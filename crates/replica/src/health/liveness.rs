//! When each peer of a group was last heard from, and how far behind it is in applying.
//!
//! Raft's own `recent_active` flag is cleared every election timeout, so it calls a healthy
//! follower silent until the next heartbeat response.

use std::time::Duration;

use seawall::raft::{Node, NodeStatus, PeerState, PeerStatus};

use crate::balance::Balancer;
use crate::wire::host_report::Availability;
use crate::wire::load::Load;

/// A peer is active for this many ticks after a message: one election timeout.
pub(crate) const ACTIVE_TICKS: u64 = 10;

const HEARD_TICKS: u64 = 3;

/// A follower that is being replicated to can take over if it lacks at most this many committed
/// entries. Commands wait while it catches up.
const MAX_LAG: u64 = 1000;

/// A lagging peer reports its load every tick. A peer that sends no report for this many ticks
/// counts as caught up.
const LOAD_TICKS: u64 = 3;

/// An announcement counts for two election timeouts, within which a candidate asks again.
const ANNOUNCEMENT_TICKS: u64 = 50;

/// A state machine that has applied nothing for this long, although it has work, counts as hanging.
pub(crate) const HANGING_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Liveness(Vec<PeerActivity>);

struct PeerActivity {
    id: u64,
    heard_at: Option<u64>,
    /// When a replica that is not registered has last answered for it.
    announced_at: Option<u64>,
    load: Option<(u64, Load)>,
}

impl Liveness {
    /// Tracks exactly these peers from now on.
    pub(crate) fn set_peers(&mut self, ids: &[u64]) {
        self.0.retain(|peer| ids.contains(&peer.id));
        for &id in ids {
            if self.0.iter().all(|peer| peer.id != id) {
                self.0.reserve_exact(1);
                self.0.push(PeerActivity { id, heard_at: None, announced_at: None, load: None });
            }
        }
    }

    pub(crate) fn record_message(&mut self, from: u64, tick: u64) {
        let peers = self.0.iter_mut().filter(|peer| peer.id == from);
        peers.for_each(|peer| peer.heard_at = peer.heard_at.max(Some(tick)));
    }

    pub(crate) fn record_announcement(&mut self, from: u64, now: u64) {
        self.0.iter_mut().filter(|peer| peer.id == from).for_each(|peer| peer.announced_at = Some(now));
    }

    /// The peers whose last answer, a recent one, came from a replica that is not registered.
    pub(crate) fn unregistered(&self, now: u64) -> impl Iterator<Item = u64> {
        let is_recent = move |peer: &&PeerActivity| {
            peer.announced_at > peer.heard_at
                && peer.announced_at.is_some_and(|at| at + ANNOUNCEMENT_TICKS >= now)
        };
        self.0.iter().filter(is_recent).map(|peer| peer.id)
    }

    /// The peers that have not answered for longer than a candidate takes to ask again.
    pub(crate) fn silent(&self, now: u64) -> impl Iterator<Item = u64> {
        let is_silent =
            move |peer: &&PeerActivity| peer.heard_at.is_none_or(|at| at + ANNOUNCEMENT_TICKS < now);
        self.0.iter().filter(is_silent).map(|peer| peer.id)
    }

    pub(crate) fn record_load(&mut self, from: u64, load: Load, now: u64) {
        self.0.iter_mut().filter(|peer| peer.id == from).for_each(|peer| peer.load = Some((now, load)));
    }

    /// Whether a message of the peer arrived at `tick` or later.
    pub(crate) fn was_heard_since(&self, id: u64, tick: u64) -> bool {
        self.0.iter().any(|peer| peer.id == id && peer.heard_at >= Some(tick))
    }

    pub(crate) fn is_active(&self, id: u64, now: u64) -> bool {
        self.was_heard_since(id, now.saturating_sub(ACTIVE_TICKS))
    }

    pub(crate) fn loads(&self, now: u64) -> impl Iterator<Item = (u64, Load)> {
        let current = move |peer: &PeerActivity| {
            peer.load.filter(|(at, _)| at + LOAD_TICKS >= now).map(|(_, load)| (peer.id, load))
        };
        self.0.iter().filter_map(current)
    }

    /// Whether a peer is so far behind in applying that its state machine may hang.
    pub(crate) fn is_hanging(&self, id: u64, now: u64) -> bool {
        self.loads(now).any(|(peer, load)| peer == id && load.lag > HANGING_AFTER)
    }

    /// Whether a peer has just sent a message, even if its host seems silent.
    pub(crate) fn is_heard(&self, peer: u64, now: u64) -> bool {
        self.was_heard_since(peer, now.saturating_sub(HEARD_TICKS))
    }

    /// The voters that could take over at once, and would do the work.
    pub(crate) fn fit_successors(
        &self,
        node: &Node,
        is_outvoted: impl Fn(u64) -> bool,
        now: u64,
    ) -> Vec<u64> {
        let voters = node.conf_state().voters;
        let status = node.status();
        let is_fit = |peer: &&PeerStatus| {
            let is_close = peer.state == PeerState::Replicate && peer.matched + MAX_LAG >= status.commit;
            voters.contains(&peer.id)
                && (is_close || peer.matched == status.last)
                && self.is_heard(peer.id, now)
                && self.loads(now).all(|(lagging, _)| lagging != peer.id)
                && !is_outvoted(peer.id)
        };
        status.peers.iter().filter(is_fit).map(|peer| peer.id).collect()
    }

    /// The best next leader among the voters heard since `tick` that need no snapshot: one that
    /// does not hang, then one that has not diverged, then one that is not drained, then the one
    /// with the least apply lag, because clients wait for the leader to apply their commands, and
    /// then with the longest log.
    pub(crate) fn successor(
        &self,
        node: &Node,
        balancer: &Balancer,
        is_outvoted: impl Fn(u64) -> bool,
        tick: u64,
        now: u64,
    ) -> Option<u64> {
        let voters = node.conf_state().voters;
        let NodeStatus { peers, first, .. } = node.status();
        let lag =
            |id| self.loads(now).find(|(peer, _)| *peer == id).map_or(Duration::ZERO, |(_, load)| load.lag);
        let candidates =
            peers.iter().filter(|peer| voters.contains(&peer.id) && self.was_heard_since(peer.id, tick));
        // Between two attempts to send a snapshot, its receiver is being probed.
        let ready = candidates.filter(|peer| peer.state != PeerState::Snapshot && peer.next >= first);
        let is_drained = |id| balancer.availability(id) == Availability::Drained;
        ready
            .min_by_key(|peer| {
                (
                    self.is_hanging(peer.id, now),
                    is_outvoted(peer.id),
                    is_drained(peer.id),
                    lag(peer.id),
                    std::cmp::Reverse(peer.matched),
                )
            })
            .map(|peer| peer.id)
    }
}
