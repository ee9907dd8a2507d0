//! [`Ages`]: how old restore points are at least, even if clocks are wrong.
//!
//! A restore point is old only if two independent measures agree:
//!
//! * Its date, compared with the clock now. A date in the future says nothing.
//! * The sum of the steps that its timeline's clock took between runs. A step far longer than the
//!   others may be downtime or a wrong clock; nothing can tell which. It counts as zero, which at
//!   worst keeps restore points for one more retention period.
//!
//! Timelines overlap, and run on different clocks, so their steps are never added up blindly. The
//! time since another timeline's last run is the age of a restore point with a later claim.

use std::collections::BTreeMap;

use crate::catalog::Catalog;
use crate::layout::identity_and_claims::MAX_SESSION;
use crate::layout::restore_point::Point;
use crate::local_archiver_state::Outage;
use crate::restorable_times::{LONGEST_INTERVAL, points_of, usual_interval};
use crate::time::Seconds;

/// Steps of some length count as routine once this many have been seen, as the nights do for an
/// application that runs once a day.
const ROUTINE: usize = 3;

pub(super) struct Ages<'a> {
    now: Seconds,
    timelines: BTreeMap<u32, Measured<'a>>,
}

/// A restore point, with the time from it to its timeline's last run.
struct MeasuredPoint<'a> {
    point: &'a Point,
    to_last_run: Seconds,
}

struct Measured<'a> {
    points: Vec<MeasuredPoint<'a>>,
    since_last_run: Seconds,
    ending: Ending,
}

/// The last session of a timeline.
#[derive(Clone, Copy)]
struct Ending {
    epoch: u64,
    length: Seconds,
    lease: Seconds,
    /// The highest timeline that had been claimed by its last run, if that is known.
    newest_seen: Option<u32>,
}

impl Ending {
    fn of(catalog: &Catalog<'_>, last: &Point, points: &[MeasuredPoint<'_>]) -> Ending {
        let epoch = last.id.epoch;
        let length = match points.iter().find(|known| known.point.id.epoch == epoch) {
            Some(first) if first.point.id.run == 1 => MAX_SESSION.min(first.to_last_run),
            _ => MAX_SESSION,
        };
        let head = catalog.head(last.id.timeline).filter(|head| head.point.id == last.id);
        let newest_seen = head.map(|head| head.lineage.seen_while_alive.max(head.lineage.seen_on_return));
        Ending { epoch, length, lease: last.lease, newest_seen }
    }

    /// For how long `timeline`, which ended so, may have run after a later claim of `other`.
    fn overlap_with(self, timeline: u32, other: u32) -> Seconds {
        let ended_before = self.newest_seen.is_some_and(|seen| other > seen.max(timeline));
        if ended_before { Seconds::ZERO } else { self.length }
    }
}

impl<'a> Ages<'a> {
    /// If `now` is read from the clock of timeline `own`, its `outage` is given, and is brought up
    /// to date. Steps of up to `trusted` always count.
    pub(super) fn measure(
        catalog: &'a Catalog<'_>,
        own: u32,
        trusted: Seconds,
        mut outage: Option<&mut Outage>,
        now: Seconds,
    ) -> Ages<'a> {
        let mut ages = Ages { now, timelines: BTreeMap::new() };
        let mut timelines = catalog.timelines();
        let last_epoch = |timeline: u32| catalog.latest(timeline).map(|point| point.id.epoch);
        timelines.sort_by_key(|timeline| std::cmp::Reverse((*timeline == own, last_epoch(*timeline))));
        for timeline in timelines {
            let points = points_of(catalog, &[timeline]);
            let Some(last) = points.last() else { continue };
            let mut stopwatch = Stopwatch::new(&points, trusted);
            let points = stopwatch.measure(&points);
            let ending = Ending::of(catalog, last, &points);
            let since_last_run = match timeline == own {
                true => {
                    outage.take().map_or(Seconds::ZERO, |outage| stopwatch.measure_outage(last, outage, now))
                }
                false => ages.since_last_run_of(timeline, ending),
            };
            ages.timelines.insert(timeline, Measured { points, since_last_run, ending });
        }
        ages
    }

    /// The time since the last run of a timeline, from the timelines that are measured already.
    fn since_last_run_of(&self, timeline: u32, ending: Ending) -> Seconds {
        let by_one = |(other, measured): (&u32, &Measured<'_>)| {
            let later = measured.points.iter().find(|known| known.point.id.epoch > ending.epoch)?;
            Some(
                (later.to_last_run + measured.since_last_run)
                    .saturating_sub(ending.overlap_with(timeline, *other)),
            )
        };
        self.timelines.iter().filter_map(by_one).max().unwrap_or_default()
    }

    /// The age up to which `own` must keep its restore points, at least its own. They are the
    /// evidence for how long other timelines have been silent, which must reach their own ages and
    /// their leases before those can expire.
    pub(super) fn with_evidence(&self, own: u32, age_of: impl Fn(u32) -> Seconds) -> Seconds {
        let age = age_of(own);
        let Some(first_kept) = self.newest_older_than(own, age) else { return age };
        let silent = self
            .timelines
            .iter()
            .filter(|(other, measured)| **other != own && measured.ending.epoch < first_kept.id.epoch);
        let needed = silent.map(|(other, Measured { ending, .. })| {
            age_of(*other).max(ending.lease) + ending.overlap_with(*other, own)
        });
        needed.fold(age, Seconds::max)
    }

    fn exceeds(&self, age: Seconds, measured: Seconds, date: Seconds) -> bool {
        measured > age && self.now.checked_sub(date).is_none_or(|by_date| by_date > age)
    }

    /// The newest restore point of a timeline that is older than `age`, as all before it are.
    pub(super) fn newest_older_than(&self, timeline: u32, age: Seconds) -> Option<&'a Point> {
        let Measured { points, since_last_run, .. } = self.timelines.get(&timeline)?;
        let old = points.iter().take_while(|MeasuredPoint { point, to_last_run }| {
            self.exceeds(age, *to_last_run + *since_last_run, point.time)
        });
        old.last().map(|newest| newest.point)
    }

    /// Whether the timeline's last run is older than `age`.
    pub(super) fn is_silent_for(&self, timeline: u32, age: Seconds) -> bool {
        self.timelines.get(&timeline).is_some_and(|Measured { points, since_last_run, .. }| {
            points.last().is_some_and(|last| self.exceeds(age, *since_last_run, last.point.until()))
        })
    }
}

/// Converts the readings of one timeline's clock to elapsed time.
struct Stopwatch {
    /// A step up to this length is never taken for the correction of a wrong clock.
    usual: Seconds,
    /// A longer step counts as zero.
    longest: Seconds,
    /// How far the clock has stepped back. The jump forward that undoes this counts as zero.
    setback: Seconds,
}

impl Stopwatch {
    fn new(points: &[&Point], trusted: Seconds) -> Stopwatch {
        let usual =
            usual_interval(points).min(if points.len() > ROUTINE { LONGEST_INTERVAL } else { trusted });
        let mut credulous = Stopwatch { usual, longest: LONGEST_INTERVAL, setback: Seconds::ZERO };
        let pairs = points.iter().zip(points.iter().skip(1));
        let mut steps: Vec<Seconds> = pairs.map(|(a, b)| credulous.step(a.until(), b.time)).collect();
        steps.sort_unstable();
        let routine = steps.iter().nth_back(ROUTINE - 1);
        let routine = routine.map_or(Seconds::ZERO, |step| *step * 2).min(LONGEST_INTERVAL);
        Stopwatch { usual, longest: usual.max(routine).max(trusted), setback: Seconds::ZERO }
    }

    fn step(&mut self, from: Seconds, to: Seconds) -> Seconds {
        self.setback += from.saturating_sub(to);
        let step = to.saturating_sub(from);
        if step <= self.usual {
            return step;
        }
        // A forward step of at least half of the setback is taken for the clock's correction. It is
        // unknown how much of the real time around the two jumps passed before the restore points
        // between them were saved.
        let is_return = self.setback > Seconds::ZERO && step >= self.setback / 2;
        if is_return {
            self.setback = self.setback.saturating_sub(step);
        }
        if is_return || step > self.longest { Seconds::ZERO } else { step }
    }

    /// Pairs each restore point with the time from it to the last run.
    fn measure<'a>(&mut self, points: &[&'a Point]) -> Vec<MeasuredPoint<'a>> {
        let mut elapsed = Seconds::ZERO;
        let mut clock = None;
        let mut saved_at = Vec::with_capacity(points.len());
        for point in points {
            elapsed += self.step(clock.unwrap_or(point.time), point.time);
            saved_at.push((*point, elapsed));
            elapsed += point.until().saturating_sub(point.time);
            clock = Some(point.until());
        }
        saved_at
            .into_iter()
            .map(|(point, at)| MeasuredPoint { point, to_last_run: elapsed.saturating_sub(at) })
            .collect()
    }

    /// Brings `outage` up to date, and returns the time since the last run.
    fn measure_outage(&mut self, last: &Point, outage: &mut Outage, now: Seconds) -> Seconds {
        if outage.since != last.until() {
            *outage = Outage { since: last.until(), clock: last.until(), elapsed: Seconds::ZERO };
        }
        let setback = outage.clock.saturating_sub(now);
        outage.elapsed = (outage.elapsed + self.step(outage.clock, now)).saturating_sub(setback);
        outage.clock = now;
        outage.elapsed
    }
}
