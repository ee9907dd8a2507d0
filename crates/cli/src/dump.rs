//! `seawall dump`: prints the records of a log.

use std::path::PathBuf;

use seawall::error::Corruption;
use seawall::inspect::SegmentReader;
use seawall::{Error, LogView, Lsn};
use serde_json::json;

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format};
use crate::record_display::{DisplayRecord, Filter, Selection};
use crate::space_usage::{self, Kind};
use crate::stream_display::Streams;
use crate::{open_log_view, style};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The log's directory
    dir: PathBuf,
    /// Start at this LSN; by default at the oldest record
    #[arg(long)]
    from: Option<u64>,
    /// Stop before this LSN
    #[arg(long, default_value_t = u64::MAX)]
    to: u64,
    #[command(flatten)]
    filter: Filter,
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let args = &Args { dir: args.dir.clone(), filter: args.filter.for_log(&args.dir)?, ..*args };
    let log = open_log_view::open_damaged(&args.dir)?;
    let from = args.from.unwrap_or(0);
    check_range(args, &log)?;
    let kind = space_usage::likely_kind(&args.dir, &log);
    let selection = args.filter.select(&log, kind)?;
    let streams =
        (kind == Kind::Groups).then(|| Streams::of(&log, selection.group(), Lsn::new(from))).flatten();
    let mut health = Health::Good;
    let mut has_printed = false;
    let bar = style::bar(log.segments().len() as u64, "segments");
    for segment in log.segments() {
        bar.inc(1);
        if !output::flush() {
            break;
        }
        if segment.end_lsn().get() <= from
            || segment.first_lsn().get() >= args.to
            || !selection.includes(segment)
        {
            continue;
        }
        for line in lines(args, &selection, kind, streams.as_ref(), segment, format) {
            let mut line = match line {
                Ok(line) => line,
                Err(Error::Corruption(_)) if log.has_released(segment.id()).unwrap_or(false) => {
                    // The newest segment may have been moved to a file that this view lacks.
                    let is_newest = log.segments().last().is_some_and(|last| last.id() == segment.id());
                    if args.from.is_none() && !has_printed && !is_newest {
                        break;
                    }
                    return Err(Failure::Undone(format!(
                        "the dump is incomplete: a writer released or moved the records of segment {} while they were read. \
                         Try again",
                        segment.id()
                    )));
                }
                Err(Error::Corruption(c)) => {
                    health = Health::Damaged;
                    damage(&c, format)
                }
                Err(e) => return Err(e.into()),
            };
            line.push('\n');
            output::print(line.as_bytes());
            has_printed = true;
            if !output::is_open() {
                return Ok(health);
            }
        }
    }
    bar.finish_and_clear();
    if !has_printed {
        selection.check_group(&log)?;
        selection.check_indexes(&log)?;
    }
    // Corruption that is not in any record, but in the metadata that proves where the log ends.
    if let Some(c) = log.damage().filter(|_| health == Health::Good) {
        return Err(Failure::Damaged(c.to_string()));
    }
    Ok(health)
}

/// Fails if `--from` and `--to` name no part of the log.
fn check_range(args: &Args, log: &LogView) -> Result<(), Failure> {
    let to = Lsn::new(args.to);
    let Some(from) = args.from.map(Lsn::new) else { return check_retained(log, to) };
    if to < from {
        return Err(Failure::Undone(format!("the range from LSN {from} to {to} ends before it begins")));
    }
    check_retained(log, from)?;
    check_reached(log, from)
}

/// Fails if the log ends before `lsn`. The end of a corrupt log is not known.
pub(crate) fn check_reached(log: &LogView, lsn: Lsn) -> Result<(), Failure> {
    let end = log.end_lsn();
    if lsn > end && log.damage().is_none() {
        return Err(Failure::Undone(format!("the log has no LSN {lsn}: it ends at LSN {end}")));
    }
    Ok(())
}

/// Fails if records at or after `lsn` may have been released.
pub(crate) fn check_retained(log: &LogView, lsn: Lsn) -> Result<(), Failure> {
    let first = log.segments().first().map_or(Lsn::ZERO, SegmentReader::first_lsn);
    if lsn < first {
        return Err(Failure::Undone(format!(
            "LSN {lsn} was released before it was read. To skip to the oldest record, pass --from {first}"
        )));
    }
    Ok(())
}

/// One output line per selected record of a segment, interleaved with the corruption found.
fn lines<'a>(
    args: &'a Args,
    selection: &'a Selection,
    kind: Kind,
    streams: Option<&'a Streams>,
    segment: &'a SegmentReader,
    format: Format,
) -> impl Iterator<Item = seawall::Result<String>> + 'a {
    let from = args.from.unwrap_or(0);
    let heads = segment.salvage().take_while(|head| !matches!(head, Ok(head) if head.lsn.get() >= args.to));
    heads.filter_map(move |head| match head {
        Ok(head) if head.lsn.get() < from || !selection.matches(&head) => None,
        Ok(head) => {
            let entry = streams.and_then(|streams| streams.entry(&head));
            let line = |record| args.filter.line(&record, kind, entry.as_ref(), format);
            Some(DisplayRecord::read(segment, head.lsn).map(line))
        }
        Err(Error::Corruption(c)) if c.lsns.end.get() <= from || c.lsns.start.get() >= args.to => None,
        Err(e) => Some(Err(e)),
    })
}

pub(crate) fn damage(c: &Corruption, format: Format) -> String {
    if format == Format::Json {
        json!({ "damage": c }).to_string()
    } else {
        style::wrong(&format!("corrupt: {c}"))
    }
}
