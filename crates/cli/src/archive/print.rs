//! Output and error messages that the archive commands share.

use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};

use seawall::Lsn;
use seawall_archive::{Error, Gap, Progress, Role, Timeline};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::{Format, say};
use crate::{style, time};

/// Text output shows at most this many ranges: the newest ones.
const SHOWN_RANGES: usize = 20;

pub(super) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

pub(super) fn utc(time: SystemTime) -> String {
    time::utc(seconds(time))
}

pub(crate) fn point((end, time): (Lsn, SystemTime)) -> String {
    format!("{}  up to LSN {end}", utc(time))
}

pub(super) fn point_json((end, time): (Lsn, SystemTime)) -> Value {
    json!({ "time": seconds(time), "end_lsn": end.get() })
}

pub(super) fn ranges_json(ranges: &[RangeInclusive<SystemTime>]) -> Value {
    ranges
        .iter()
        .map(|range| json!({ "from": seconds(*range.start()), "to": seconds(*range.end()) }))
        .collect()
}

pub(super) fn gaps_json(gaps: &[Gap]) -> Value {
    gaps.iter()
        .map(|gap| json!({ "before": point_json(gap.before), "after": point_json(gap.after) }))
        .collect()
}

/// Prints the newest gaps.
pub(super) fn gaps(gaps: &[Gap]) {
    if gaps.is_empty() {
        return;
    }
    let heading = "gaps, where records were released before they were archived, or were corrupt:";
    say!("{}", style::wrong(heading));
    let hidden = gaps.len().saturating_sub(SHOWN_RANGES);
    if hidden > 0 {
        say!("  {hidden} earlier gaps, which --json lists");
    }
    for Gap { before, after, .. } in gaps.iter().skip(hidden) {
        say!("  between {} (LSN {}) and {} (LSN {})", utc(before.1), before.0, utc(after.1), after.0);
    }
}

fn role(timeline: &Timeline) -> &'static str {
    match timeline.role {
        Role::Current => "current",
        Role::Former => "former",
        Role::Side => "side",
        _ => "contested",
    }
}

pub(super) fn timelines_json(timelines: &[Timeline]) -> Value {
    let one = |timeline: &Timeline| {
        json!({
            "number": timeline.number, "role": role(timeline), "end": point_json(timeline.end),
            "parent": timeline.parent.map(|(number, lsn)| json!({ "number": number, "lsn": lsn.get() })),
            "ranges": ranges_json(&timeline.ranges),
        })
    };
    timelines.iter().map(one).collect()
}

fn print_ranges(ranges: &[RangeInclusive<SystemTime>]) {
    let hidden = ranges.len().saturating_sub(SHOWN_RANGES);
    if hidden > 0 {
        say!("  {hidden} earlier ranges, which --json lists");
    } else if ranges.is_empty() {
        say!("  no second");
    }
    for range in ranges.iter().skip(hidden) {
        say!("  {} to {}", utc(*range.start()), utc(*range.end()));
    }
}

/// Prints the restorable ranges, and the timelines if the log was ever restored.
pub(super) fn coverage(ranges: &[RangeInclusive<SystemTime>], timelines: &[Timeline]) {
    say!("restorable with --at:");
    print_ranges(ranges);
    for timeline in timelines.iter().filter(|_| timelines.len() > 1) {
        let parent = timeline.parent.map(|(number, lsn)| format!(", branched from {number} at LSN {lsn}"));
        let number = timeline.number;
        let parent = parent.unwrap_or_default();
        say!("timeline {number} ({}{parent}) ends at {}", role(timeline), point(timeline.end));
        print_ranges(&timeline.ranges);
    }
    let contested = timelines.iter().filter(|timeline| timeline.role == Role::Contested);
    let timelines: Vec<u32> = contested.map(|timeline| timeline.number).collect();
    if !timelines.is_empty() {
        say!("{}", style::wrong(&Failure::from(Error::Contested { timelines }).to_string()));
    }
}

/// Runs `work` with a progress bar, unless the output is JSON.
pub(crate) fn with_progress<T>(
    label: &'static str,
    format: Format,
    work: impl FnOnce(&mut dyn FnMut(Progress)) -> T,
) -> T {
    if format == Format::Json {
        return work(&mut |_| {});
    }
    let bar = style::byte_bar(label);
    let result = work(&mut |at| {
        bar.set_length(at.total);
        bar.set_position(at.done);
    });
    bar.finish_and_clear();
    result
}

impl From<Error> for Failure {
    fn from(e: Error) -> Self {
        Failure::Undone(match e {
            Error::Log(e) => return e.into(),
            e @ Error::Damaged { .. } => return Failure::Damaged(e.to_string()),
            Error::BeyondEnd { end, until } => format!(
                "the archive ends at {}, and the log may have been written since. Nothing was restored: ask \
                 for an earlier time or LSN, or leave out --at and --below for the latest restore point",
                point((end, until))
            ),
            Error::Gap { before, after } => format!(
                "the archive has a gap there: the log released records before they were archived, or they were \
                 corrupt. The nearest restore points are --below {before} and --below {after}"
            ),
            Error::NotCovered { before, after } => format!(
                "the archive cannot tell what the log held at that time: no timeline covers it, or the clock \
                 was stepped. The nearest restorable times are {} and {}; --below does not depend on the clock",
                utc(before),
                utc(after)
            ),
            Error::SplitsBatch { before, after } => format!(
                "that LSN lies inside a batch, or inside a group commit whose batches the archive does not \
                 know. Nothing was restored: use {}--below {after}, or accept a split batch with --force",
                before.map(|before| format!("--below {before} or ")).unwrap_or_default()
            ),
            Error::NeedsStateAge => {
                "this log keeps a checkpoint, so the records to restore depend on how old \
                the application's state is. Add --state-backup BACKUP, --state-at TIME or --state-empty"
                    .to_owned()
            }
            e @ Error::MissingSnapshots { .. } => e.to_string().replace("`Plan::force`", "--force"),
            Error::Contested { timelines } => format!(
                "timelines {timelines:?} may each be the one in production: restore with --timeline, or \
                 decide with `seawall archive promote`"
            ),
            other => other.to_string(),
        })
    }
}
