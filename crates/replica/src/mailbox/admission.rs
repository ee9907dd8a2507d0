//! Admission control (guarantee W23 in `docs/reference/guarantees.md`): refuses a new
//! command, before it has any effect, when accepting it would exceed the memory limit or the group
//! could not apply it soon.
//!
//! The backlog is measured in time: unapplied entries times the state machine's cost per entry. The
//! cost is known only while the state machine is continuously busy, so a burst into an idle group
//! is limited by bytes alone.

use std::collections::VecDeque;
use std::time::Duration;

use crate::wire::load::Load;

/// The number of recently applied batches from which the apply cost per entry is estimated.
const MAX_SAMPLES: usize = 16;

/// An estimate needs this many batches and this much time, not counting the slowest batch: a single
/// pause of the process must not look like overload.
const MIN_SAMPLES: usize = 3;
const MIN_MEASURED: Duration = Duration::from_millis(60);

/// The reason why a command is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Overload {
    #[error(
        "overloaded: this member is slow to apply, and needs {} ms for its backlog (`HostOptions::max_backlog`)",
        .0.as_millis()
    )]
    Backlog(Duration),
    #[error("overloaded: member {peer} is {} ms behind in applying", .lag.as_millis())]
    LaggingPeer { peer: u64, lag: Duration },
    #[error("overloaded: too many bytes of commands are pending (`HostOptions::max_pending_bytes`)")]
    PendingBytes,
    #[error("overloaded: too many commands of this replica have no outcome yet")]
    PendingCommands,
}

/// The queue lengths of one member of a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    /// The number of commands that this member has proposed and that are still pending.
    pub(crate) own: u64,
    /// All entries that a new command would wait for.
    pub(crate) total: u64,
    pub(crate) members: u64,
}

/// How long the applier's work has waited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyWaits {
    /// The age of the oldest unapplied entry.
    pub(crate) oldest: Duration,
    /// The time since the applier last made progress.
    pub(crate) stalled: Duration,
}

/// One time slice of the state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AppliedBatch {
    pub(crate) elapsed: Duration,
    pub(crate) entries: u64,
}

/// Estimates the apply cost of one replica and decides on admission.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// The latest batches since the state machine was last idle.
    samples: VecDeque<AppliedBatch>,
    cost: Option<Duration>,
    /// The latest estimate of the time to apply one entry. Unlike `cost`, it is kept when the state
    /// machine goes idle.
    last_cost: Duration,
    /// The apply lags of the peers that are about as fast as this member.
    peer_lags: Vec<(u64, Duration)>,
}

fn times(cost: Duration, entries: u64) -> Duration {
    cost.saturating_mul(u32::try_from(entries).unwrap_or(u32::MAX))
}

impl Admission {
    pub(crate) fn record_batch(&mut self, batch: AppliedBatch) {
        self.samples.push_front(batch);
        self.samples.truncate(MAX_SAMPLES);
        let slowest = self.samples.iter().max().copied().unwrap_or_default();
        let time = self.samples.iter().map(|sample| sample.elapsed).sum::<Duration>() - slowest.elapsed;
        let entries = self.samples.iter().map(|sample| sample.entries).sum::<u64>() - slowest.entries;
        let is_reliable = self.samples.len() > MIN_SAMPLES && time >= MIN_MEASURED;
        self.cost = u32::try_from(entries).ok().and_then(|n| time.checked_div(n)).filter(|_| is_reliable);
        self.last_cost = self.cost.unwrap_or(self.last_cost);
    }

    pub(crate) fn set_idle(&mut self) {
        self.samples = VecDeque::new();
        self.cost = None;
    }

    pub(crate) fn load(&self, unapplied: u64, waits: ApplyWaits) -> Load {
        match self.cost {
            // Without a cost, no peer slows down for a state machine that has stalled.
            Some(cost) if waits.stalled > times(cost, unapplied) => {
                Load { lag: waits.stalled, cost: Duration::ZERO }
            }
            // The last entries of a burst are old, but a new command would not wait long for them.
            Some(cost) => Load { lag: times(cost, unapplied), cost },
            None => Load { lag: waits.oldest, cost: Duration::ZERO },
        }
    }

    /// Takes the peers' current reports of their apply lag. Under sustained load a peer that is
    /// slightly slower would fall behind without limit and starve its own clients, so this member
    /// slows down for it. A peer that is more than 25 % slower, or catching up from far behind, is
    /// ignored, so that it does not throttle the whole group.
    pub(crate) fn set_peers(&mut self, peers: impl Iterator<Item = (u64, Load)>) {
        let is_comparable = |load: &Load| !load.cost.is_zero() && load.cost <= times(self.last_cost, 5) / 4;
        self.peer_lags =
            peers.filter(|(_, load)| is_comparable(load)).map(|(peer, load)| (peer, load.lag)).collect();
    }

    /// Refuses a new command, with a reason, if this member's backlog is too long or a peer lags
    /// too far behind in applying.
    ///
    /// Unless a peer lags, a command is admitted while applying the backlog takes at most half of
    /// `limit`. Between half and all of `limit`, a command is admitted only if this member's own
    /// backlog is within an equal share (`limit / 2 / members`), so that a busy member cannot
    /// starve others.
    pub(crate) fn check(&self, backlog: Backlog, limit: Duration) -> Result<(), Overload> {
        let cost = self.cost.unwrap_or_default();
        let own = times(cost, backlog.own);
        let total = times(cost, backlog.total.max(backlog.own));
        if total > limit || (total > limit / 2 && times(own, backlog.members) > limit / 2) {
            return Err(Overload::Backlog(total));
        }
        let is_lagging = |lag: Duration| lag > times(limit / 4, 3) && lag < times(limit, 2);
        match self.peer_lags.iter().find(|(_, lag)| is_lagging(*lag)) {
            Some(&(peer, lag)) => Err(Overload::LaggingPeer { peer, lag }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// The admission state of a member whose state machine is busy and takes 2 ms per entry.
    fn busy() -> Admission {
        let mut admission = Admission::default();
        (0..5).for_each(|_| admission.record_batch(AppliedBatch { elapsed: ms(20), entries: 10 }));
        admission
    }

    fn admits(admission: &Admission, own: u64, total: u64) -> bool {
        admission.check(Backlog { own, total, members: 3 }, LIMIT).is_ok()
    }

    #[test]
    fn a_busy_member_leaves_a_share_of_the_backlog_to_the_others() {
        let mut admission = busy();
        assert!(admits(&admission, 250, 250) && !admits(&admission, 251, 251));
        assert!(admits(&admission, 83, 400) && !admits(&admission, 84, 400));
        assert!(!admits(&admission, 0, 501));
        admission.set_idle();
        assert!(admits(&admission, 10_000, 10_000));
    }

    #[test]
    fn one_pause_is_not_overload() {
        let mut admission = Admission::default();
        for elapsed in [1, 1, 5000, 1, 1, 1] {
            admission.record_batch(AppliedBatch { elapsed: ms(elapsed), entries: 64 });
            assert!(admits(&admission, 10_000, 10_000));
        }
    }

    #[test]
    fn only_a_peer_of_comparable_speed_holds_the_group() {
        let mut admission = busy();
        for (lag, cost_micros, is_admitted) in
            [(800, 2200, false), (700, 2200, true), (800, 3000, true), (60_000, 2000, true), (800, 0, true)]
        {
            let load = Load { lag: ms(lag), cost: Duration::from_micros(cost_micros) };
            admission.set_peers([(2, load)].into_iter());
            assert_eq!(admits(&admission, 0, 0), is_admitted, "{load:?}");
        }
    }
}
