//! Maps seconds to restore points. `restore`, `status` and `verify` all use this map, so they
//! cannot disagree about what is restorable.
//!
//! ```text
//!   previous point              first_write        time              until
//!   ─────────────┤ still quiet ├──── link, cut ────┤──── this point ────┤
//! ```
//!
//! In the diagram, the *link* is the log's history between two restore points. A second within it
//! is restored by cutting off (truncating) the later restore point's newer blocks.
//!
//! Timestamps come from the log's clock, which may be wrong. The order of restore points never
//! depends on them. Where the clock stepped back, two stretches of history can cover the same
//! second; such a second is refused rather than guessed. A long interval that contains the times of
//! other restore points was a jump of the clock, not elapsed time, so its seconds are not mapped to
//! it.

use crate::catalog::Catalog;
use crate::current_timeline::Succession;
use crate::layout::restore_point::{Link, Point};
use crate::time::Seconds;

/// The longest interval between two runs of the archiver that counts as elapsed time.
/// A longer one is taken for a jump of the clock.
pub(crate) const LONGEST_INTERVAL: Seconds = Seconds::new(90 * 86_400);

/// How much of a restore point a restore takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    Whole,
    /// The seconds lie between the previous restore point and this one, so a restore must truncate
    /// the blocks that are newer than the requested second.
    CutAtSecond,
}

/// The seconds `from..=to`, and how to restore them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span<'a> {
    pub(crate) from: Seconds,
    pub(crate) to: Seconds,
    pub(crate) point: &'a Point,
    pub(crate) extent: Extent,
}

/// The restore points of these timelines, in order.
pub(crate) fn points_of<'a>(catalog: &'a Catalog<'_>, timelines: &[u32]) -> Vec<&'a Point> {
    let points = timelines.iter().flat_map(|timeline| catalog.timeline(*timeline));
    points.filter(|point| !point.is_fork_record()).collect()
}

/// The longest interval between two runs of the archiver that counts as usual: four
/// times the median interval between `points`.
pub(crate) fn usual_interval(points: &[&Point]) -> Seconds {
    let pairs = points.iter().zip(points.iter().skip(1));
    let mut intervals: Vec<Seconds> = pairs.filter_map(|(a, b)| b.time.checked_sub(a.until())).collect();
    intervals.sort_unstable();
    let median = intervals.get(intervals.len().saturating_sub(1) / 2).copied().unwrap_or_default();
    median.max(Seconds::ONE) * 4
}

/// The restorable ranges of seconds on one timeline, sorted and disjoint.
pub(crate) fn of_timeline<'a>(catalog: &'a Catalog<'_>, timeline: u32) -> Vec<Span<'a>> {
    spans(&points_of(catalog, &[timeline]), None)
}

/// The spans of whichever timeline was current (in production) at each second. If other timelines
/// may be the current one too, the spans end where the first of these rivals began.
pub(crate) fn of_mainline<'a>(catalog: &'a Catalog<'_>, succession: &Succession) -> Vec<Span<'a>> {
    let promoted = catalog.promotion().map(|promotion| promotion.timeline);
    let mut spans = spans(&points_of(catalog, succession.mainline()), promoted);
    for rival in succession.rivals() {
        let first = catalog
            .timeline(*rival)
            .first()
            .map_or(Seconds::ZERO, |point| point.first_write.unwrap_or(point.time));
        truncate(&mut spans, first.min(catalog.lineage(*rival).started));
    }
    spans
}

fn spans<'a>(points: &[&'a Point], promoted: Option<u32>) -> Vec<Span<'a>> {
    let usual = usual_interval(points);
    // A promoted timeline ran at the same time as the one that it replaced, so an overlap of their
    // times is no sign of a wrong clock.
    let takeover = points.iter().find(|point| Some(point.id.timeline) == promoted);
    let is_replaced = |point: &Point, time: Seconds| {
        takeover.is_some_and(|first| point.id < first.id && time >= first.first_write.unwrap_or(first.time))
    };
    let readings = points.iter().flat_map(|point| [(point, point.time), (point, point.until())]);
    let mut times: Vec<Seconds> =
        readings.filter(|(point, time)| !is_replaced(point, *time)).map(|(_, time)| time).collect();
    times.sort_unstable();
    let is_jump = |from: Seconds, to: Seconds| {
        let next = times.get(times.partition_point(|time| *time <= from));
        to.saturating_sub(from) > usual && next.is_some_and(|next| *next < to)
    };
    // `stretch` holds the spans since the clock last stepped back.
    let mut all = Vec::new();
    let mut stretch = Vec::new();
    let mut previous = None::<&Point>;
    for point in points.iter().copied() {
        let same_timeline = previous.filter(|previous| previous.id.timeline == point.id.timeline);
        let first_write = point.first_write.filter(|_| point.link != Link::Gap);
        let takes_over = same_timeline.is_none() && promoted == Some(point.id.timeline);
        let is_too_long = same_timeline
            .is_some_and(|previous| point.time.saturating_sub(previous.until()) > LONGEST_INTERVAL);
        let first_write = first_write.filter(|_| !is_too_long).filter(|first| {
            // An estimated start of the archive is not a reading of the clock.
            let is_placeholder = previous.is_none() && !point.is_exact();
            takes_over || is_placeholder || !is_jump(same_timeline.map_or(*first, Point::until), point.time)
        });
        let mut start = first_write.unwrap_or(point.time);
        match (previous, same_timeline) {
            (_, Some(previous)) if point.time >= previous.until() => {
                start = start.max(previous.until());
                // The log was idle from the previous restore point until `start`. That is not known
                // if `point.base` is above `previous.end`: restore points in between were lost.
                if first_write.is_some() && point.base <= previous.end && point.is_exact() {
                    push(&mut stretch, previous.until().next(), start, previous, Extent::Whole);
                }
            }
            (Some(previous), None) if takes_over || start >= previous.until() => {}
            _ => all.append(&mut stretch),
        }
        push(&mut stretch, start, point.time, point, Extent::CutAtSecond);
        push(&mut stretch, point.time, point.until().next(), point, Extent::Whole);
        previous = Some(point);
    }
    all.append(&mut stretch);
    without_overlaps(all)
}

/// Appends a span that maps the seconds `from..end` to `point`. Existing spans are first truncated
/// at `from`: a restore yields the state at the end of a second, so the later span wins a shared
/// second.
fn push<'a>(stretch: &mut Vec<Span<'a>>, from: Seconds, end: Seconds, point: &'a Point, extent: Extent) {
    if from < end {
        truncate(stretch, from);
        stretch.push(Span { from, to: end.previous(), point, extent });
    }
}

/// Drops all seconds from `end` on.
fn truncate(spans: &mut Vec<Span<'_>>, end: Seconds) {
    spans.truncate(spans.partition_point(|span| span.from < end));
    if let Some(last) = spans.last_mut() {
        last.to = last.to.min(end.previous());
    }
}

/// Sorts the spans, and removes every second that more than one of them claims.
fn without_overlaps(mut spans: Vec<Span<'_>>) -> Vec<Span<'_>> {
    spans.sort_by_key(|span| span.from);
    // `free` is the first second that no earlier span reaches.
    let mut free = Seconds::ZERO;
    let mut result = Vec::<Span<'_>>::new();
    for span in spans {
        if let Some(last) = result.last().copied().filter(|last| last.to >= span.from) {
            truncate(&mut result, span.from);
            push(&mut result, last.from.max(span.to.next()), last.to.next(), last.point, last.extent);
        }
        push(&mut result, span.from.max(free), span.to.next(), span.point, span.extent);
        free = free.max(span.to.next());
    }
    result
}
