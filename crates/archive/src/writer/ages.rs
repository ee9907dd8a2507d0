//! The age of restore points, measured so that a wrong clock does not inflate it.
//!
//! An age is the sum of the steps that the clock took between runs. A step that is far longer than
//! the others may be downtime or a wrong clock; nothing can tell which. It counts as zero, which at
//! worst keeps restore points for one more retention period.

use crate::layout::restore_point::Point;
use crate::local_archiver_state::Outage;
use crate::mutant::Mutant;
use crate::restorable_times::{LONGEST_INTERVAL, usual_interval};
use crate::time::Seconds;

/// Automatic expiry always counts a clock step of up to this many seconds as elapsed time.
pub(super) const AUTOMATIC: Seconds = Seconds::HOUR;

/// Explicit expiry (`Archiver::forget_older_than`) counts every clock step of up to this many
/// seconds as elapsed time. A longer step never counts.
pub(super) const EXPLICIT: Seconds = LONGEST_INTERVAL;

/// Converts readings of the clock to elapsed time.
pub(super) struct Stopwatch {
    usual: Seconds,
    longest: Seconds,
    /// Seconds that the clock has stepped back. The jump forward that undoes this counts as zero.
    setback: Seconds,
}

impl Stopwatch {
    pub(super) fn new(points: &[&Point], believed: Seconds) -> Stopwatch {
        let usual = usual_interval(points).min(EXPLICIT);
        Stopwatch { usual, longest: usual.max(believed), setback: Seconds::ZERO }
    }

    fn step(&mut self, from: Seconds, to: Seconds) -> Seconds {
        self.setback = self.setback + from.saturating_sub(to);
        let step = to.saturating_sub(from);
        if step <= self.usual || Mutant::AgeByClock.is_on() {
            return step;
        }
        // A forward step of at least half of `setback`, the time that the clock has stepped back,
        // is taken for the clock's correction. It counts as zero, because it is unknown how much of
        // the real time around the two jumps passed before the restore points between them were
        // saved.
        let is_return = self.setback > Seconds::ZERO && step >= self.setback / 2;
        if is_return {
            self.setback = self.setback.saturating_sub(step);
        }
        if is_return || step > self.longest { Seconds::ZERO } else { step }
    }

    /// Returns the position of the newest restore point that is older than `age`, and brings
    /// `outage` up to date.
    pub(super) fn newest_expired(
        mut self,
        points: &[&Point],
        outage: &mut Outage,
        now: Seconds,
        age: Seconds,
    ) -> Option<usize> {
        let (mut elapsed, mut clock) = (Seconds::ZERO, points.first()?.time);
        let mut saved_at = Vec::with_capacity(points.len());
        for point in points {
            elapsed += self.step(clock, point.time);
            saved_at.push(elapsed);
            elapsed += point.until().saturating_sub(point.time);
            clock = point.until();
        }
        if outage.since != clock {
            *outage = Outage { since: clock, clock, elapsed: Seconds::ZERO };
        }
        let setback = outage.clock.saturating_sub(now);
        outage.elapsed = (outage.elapsed + self.step(outage.clock, now)).saturating_sub(setback);
        outage.clock = now;
        let cutoff = (elapsed + outage.elapsed).checked_sub(age)?;
        saved_at.partition_point(|at| *at < cutoff).checked_sub(1)
    }
}
