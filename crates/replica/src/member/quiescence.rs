//! Decides when a member of an idle group is *quiescent*: its Raft node gets no ticks, so it sends
//! no heartbeats and starts no elections. It still handles every message, command and read.
//!
//! ```text
//!   leader                                        follower
//!   idle for two ticks ──────── Quiesce ────────> idle at that commit index: stops ticking
//!   stops ticking once all <─── Quiesced ────────
//!   have answered or are silent
//!   ticks again <────────────── Wake ──────────── has work, or no longer trusts the leader's host
//!   leads no longer, or ends ── Wake ───────────> ticks again
//! ```
//!
//! **Safety** does not depend on any of this. Raft is safe without ticks, and a linearizable read
//! asks a quorum instead of relying on a lease.
//!
//! **Liveness** rests on one invariant: a member is quiescent only while it has a valid promise
//! from each peer that it would otherwise monitor. `Quiesce` promises "I lead", `Quiesced` promises
//! "I follow you and have caught up", and each adds "and I will send `Wake` when that changes".
//!
//! * A `Wake` may be lost, or the peer's process may die without sending it. A promise is therefore
//!   valid only within the epoch in which it arrived (no heartbeat frame was lost since, and the
//!   connection is the same), and while the peer's host is not silent.
//! * A leader needs no promise from a silent host, provided that it has a quorum without that
//!   host. It wakes when the host is heard again.
//! * A follower that wakes with work relies on the leader's promise until the leader's heartbeats
//!   resume, so that the round trip does not count towards its election timeout.
//! * A leader whose disk stalls is not idle, so it ticks and hands over leadership.

use seawall::raft::raft::eraftpb::Message;

use crate::health::failure_detector::FailureDetector;
use crate::member::outbox::Outbox;
use crate::wire::heartbeat::{Heartbeat, HeartbeatKind};

/// A leader asks its followers to quiesce once it has been idle at this many consecutive ticks.
const IDLE_TICKS: u64 = 2;

#[derive(Default)]
pub(crate) struct Quiescence {
    idle_ticks: u64,
    is_quiescent: bool,
    /// The peers that have this member's promise, and the term in which it was given.
    promised_to: Vec<u64>,
    term: u64,
    /// The promises of the followers on a leader, and that of the leader on a follower.
    promises: Vec<Promise>,
}

struct Promise {
    from: u64,
    epoch: u64,
    /// The `Quiesce` or `Quiesced`.
    heartbeat: Heartbeat,
    /// Whether a `Quiesce` has been answered. The leader repeats it until an answer arrives.
    is_answered: bool,
}

/// An idle member's view of its group.
pub(crate) struct IdleGroup<'a> {
    /// The end of the log, which is committed and applied.
    pub(crate) index: u64,
    pub(crate) peers: &'a [u64],
    pub(crate) voters: &'a [u64],
    /// Whether a peer has sent a Raft message lately, even if its host seems silent.
    pub(crate) is_heard: &'a dyn Fn(u64) -> bool,
}

impl Promise {
    fn is_valid(&self, hosts: &FailureDetector) -> bool {
        hosts.epoch(self.from) == Some(self.epoch)
    }
}

impl Quiescence {
    pub(crate) fn is_quiescent(&self) -> bool {
        self.is_quiescent
    }

    /// Whether the member has had no work since the last tick.
    pub(crate) fn has_been_idle(&self) -> bool {
        self.idle_ticks > 0
    }

    pub(crate) fn count_idle_tick(&mut self) {
        self.idle_ticks += 1;
    }

    /// The peers whose promises are valid, which shows that they are running.
    pub(crate) fn live_peers(&self, hosts: &FailureDetector) -> impl Iterator<Item = u64> {
        self.promises.iter().filter(|promise| promise.is_valid(hosts)).map(|promise| promise.from)
    }

    /// On the follower `own`: the heartbeat that its leader would send if it were not quiescent,
    /// while the leader's promise is valid.
    pub(crate) fn promised_heartbeat(&self, own: u64, hosts: &FailureDetector) -> Option<Message> {
        let is_of_leader = |promise: &&Promise| promise.heartbeat.kind == HeartbeatKind::Quiesce;
        let promise = self.promises.first().filter(is_of_leader).filter(|promise| promise.is_valid(hosts))?;
        promise.heartbeat.to_message(promise.from, own)
    }

    /// The kind of the heartbeat that this leader is about to send.
    pub(crate) fn kind_of_request(&mut self, to: u64, term: u64) -> HeartbeatKind {
        if self.idle_ticks < IDLE_TICKS {
            return HeartbeatKind::Request;
        }
        self.add_promised(to);
        self.term = term;
        HeartbeatKind::Quiesce
    }

    /// On a leader: takes a follower's heartbeat, which arrived in this epoch of its host.
    pub(crate) fn receive_from_follower(&mut self, from: u64, epoch: Option<u64>, heartbeat: Heartbeat) {
        match heartbeat.kind {
            HeartbeatKind::Quiesced => self.replace_promise(from, epoch.zip(Some(heartbeat))),
            HeartbeatKind::Wake => self.replace_promise(from, None),
            HeartbeatKind::Request | HeartbeatKind::Response | HeartbeatKind::Quiesce => {}
        }
    }

    /// On a follower: takes a heartbeat of the member that leads in `term`.
    pub(crate) fn receive_from_leader(
        &mut self,
        (from, term): (u64, u64),
        epoch: Option<u64>,
        heartbeat: Heartbeat,
    ) {
        match heartbeat.kind {
            HeartbeatKind::Quiesce if heartbeat.term == term => {
                self.replace_promise(from, epoch.zip(Some(heartbeat)))
            }
            // The leader's own heartbeats have resumed.
            HeartbeatKind::Request if !self.is_quiescent => self.replace_promise(from, None),
            HeartbeatKind::Wake => self.replace_promise(from, None),
            _ => {}
        }
    }

    fn replace_promise(&mut self, from: u64, new: Option<(u64, Heartbeat)>) {
        self.promises.retain(|promise| promise.from != from);
        if let Some((epoch, heartbeat)) = new {
            self.promises.reserve_exact(1);
            self.promises.push(Promise { from, epoch, heartbeat, is_answered: false });
        }
    }

    fn add_promised(&mut self, peer: u64) {
        if !self.promised_to.contains(&peer) {
            self.promised_to.push(peer);
        }
    }

    /// Revokes this member's promises and forgets those of its peers, because the leader or the
    /// members have changed, or this member ends.
    pub(crate) fn reset(&mut self, outbox: &Outbox) {
        self.revoke(outbox);
        *self = Quiescence::default();
    }

    fn revoke(&mut self, outbox: &Outbox) {
        self.is_quiescent = false;
        self.promises.iter_mut().for_each(|promise| promise.is_answered = false);
        while let Some(peer) = self.promised_to.pop() {
            outbox.send_heartbeat(peer, HeartbeatKind::Wake, 0, 0);
        }
    }

    /// Records that the member has work. A leader's promise holds all the same, so its followers
    /// stay quiescent until they have work too.
    pub(crate) fn set_busy(&mut self, is_leader: bool, outbox: &Outbox) {
        self.idle_ticks = 0;
        self.is_quiescent = false;
        if !is_leader {
            self.revoke(outbox);
        }
    }

    /// Decides whether the idle leader `own` is quiescent.
    pub(crate) fn review_leader(&mut self, own: u64, group: &IdleGroup<'_>, hosts: &FailureDetector) {
        let has_quiesced = |peer: u64| {
            let is_current = |promise: &Promise| {
                (promise.heartbeat.term, promise.heartbeat.commit) == (self.term, group.index)
            };
            self.promises
                .iter()
                .any(|promise| promise.from == peer && is_current(promise) && promise.is_valid(hosts))
        };
        let is_down = |peer: u64| hosts.epoch(peer).is_none() && !(group.is_heard)(peer);
        let live_voters = group.voters.iter().filter(|id| **id == own || has_quiesced(**id)).count();
        self.is_quiescent = self.idle_ticks >= IDLE_TICKS
            && group.peers.iter().all(|peer| has_quiesced(*peer) || is_down(*peer))
            && 2 * live_voters > group.voters.len();
    }

    /// Decides whether a follower that is idle at `index` is quiescent, and tells the leader.
    pub(crate) fn review_follower(&mut self, index: u64, hosts: &FailureDetector, outbox: &Outbox) {
        match self.promises.first_mut() {
            Some(promise) if promise.heartbeat.commit == index && promise.is_valid(hosts) => {
                if !std::mem::replace(&mut promise.is_answered, true) {
                    outbox.send_heartbeat(
                        promise.from,
                        HeartbeatKind::Quiesced,
                        promise.heartbeat.term,
                        index,
                    );
                }
                let leader = promise.from;
                self.add_promised(leader);
                self.is_quiescent = true;
            }
            _ => self.revoke(outbox),
        }
    }
}
