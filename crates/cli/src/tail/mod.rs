//! `seawall tail`: follows the records that a running writer appends.

mod watch;

use std::path::PathBuf;
use std::time::Duration;

use seawall::error::CorruptionReason;
use seawall::inspect::{RecordHead, SegmentReader};
use seawall::{Error, LogView, Lsn};

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};
use crate::record_display::{DisplayRecord, Filter, Selection};
use crate::space_usage::{self, Kind};
use crate::stream_display::Streams;
use crate::{dump, keys, open_log_view, progress};
use watch::{Probes, Watch};

/// Follow a running log until Ctrl-C.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The log's directory
    dir: PathBuf,
    /// Start at this LSN; by default at the present end of the log
    #[arg(long)]
    from: Option<u64>,
    /// Stop after this many records
    #[arg(long)]
    count: Option<u64>,
    /// Polling interval in milliseconds
    #[arg(long, default_value_t = 100)]
    every: u64,
    #[command(flatten)]
    filter: Filter,
}

/// Maximum bytes of records buffered before they are printed.
const AT_ONCE: usize = 32 << 20;

/// The position up to which records were printed.
struct Progress {
    /// Records that begin below this LSN were shown or skipped.
    next: Lsn,
    /// Whether more records are already available.
    is_behind: bool,
}

/// The result of reading the log once.
struct Poll {
    /// One for each new record.
    lines: Vec<String>,
    seen: Progress,
    probes: Probes,
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let args = &Args { dir: args.dir.clone(), filter: args.filter.for_log(&args.dir)?, ..*args };
    let begin = |log: &LogView| {
        let next = args.from.map_or_else(|| end(log), Lsn::new);
        dump::check_reached(whole(log)?, next)?;
        let selection = args.filter.select(log, space_usage::likely_kind(&args.dir, log))?;
        selection.check_group(log)?;
        Ok((selection, Progress { next, is_behind: false }, log.clone()))
    };
    let (selection, mut at, log) = open_log_view::read(&args.dir, begin, |_| false)?;
    let mut opened = Some(log);
    // Waiting for a writer is not work.
    progress::stop();
    let mut watch = Watch::default();
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut is_doubtful = false;
    while left > 0 {
        let read = |log: &LogView| read_new_records(args, &selection, log, &at, left, format);
        let poll = open_log_view::read_from(opened.take(), &args.dir, read, |_| false);
        let Poll { lines, seen, probes } = match poll.and_then(open_log_view::Seen::certain) {
            // Retry once: a read that races with the writer may fail spuriously, and the writer may
            // have rotated to a key that was added to the key file.
            Err(_) if !std::mem::replace(&mut is_doubtful, true) => {
                std::thread::sleep(Duration::from_millis(args.every));
                keys::reload();
                continue;
            }
            found => found?,
        };
        is_doubtful = false;
        at = seen;
        for line in &lines {
            say!("{line}");
            left -= 1;
        }
        if !output::flush() {
            break;
        }
        while left > 0 && !at.is_behind && output::flush() {
            std::thread::sleep(Duration::from_millis(args.every));
            if watch.should_read(&probes) {
                break;
            }
        }
    }
    Ok(Health::Good)
}

/// Fails for a log that would not open, because it has no well-defined end to follow.
fn whole(log: &LogView) -> Result<&LogView, Failure> {
    log.damage().map_or(Ok(log), |c| Err(Failure::Damaged(c.to_string())))
}

/// The LSN just after the start of the last record. The log's end LSN would be too high, because
/// `Wal::write` may add records to the last block.
fn end(log: &LogView) -> Lsn {
    let newest = log.segments().last();
    let last = newest.and_then(|segment| heads(segment, segment.end_lsn()).map_while(Result::ok).last());
    last.map_or(log.end_lsn(), |head| head.lsn.plus(1))
}

/// The record headers, starting with the block before `lsn`.
fn heads(segment: &SegmentReader, lsn: Lsn) -> impl Iterator<Item = Result<RecordHead, Error>> {
    segment.heads_from(Lsn::new(lsn.get().saturating_sub(1)))
}

/// Reads up to `most` new records and about [`AT_ONCE`] bytes.
fn read_new_records(
    args: &Args,
    selection: &Selection,
    log: &LogView,
    at: &Progress,
    most: u64,
    format: Format,
) -> Result<Poll, Failure> {
    dump::check_retained(whole(log)?, at.next)?;
    let mut records = Vec::new();
    let mut next = at.next;
    let mut bytes = 0;
    let mut is_behind = false;
    'all: for segment in log.segments().iter().filter(|s| s.end_lsn() > at.next) {
        for head in heads(segment, at.next) {
            is_behind = bytes >= AT_ONCE || records.len() as u64 >= most;
            if is_behind {
                break 'all;
            }
            let head = head?;
            // A power failure may still lose this record, and the log would then reuse its LSN.
            if head.lsn >= log.proven_lsn() {
                break 'all;
            }
            if head.lsn < next {
                continue;
            }
            next = head.lsn.plus(1);
            if selection.matches(&head) {
                let record = match DisplayRecord::read(segment, head.lsn) {
                    Err(Error::Corruption(c)) if c.reason == CorruptionReason::Tombstone => Err(c),
                    read => Ok(read?),
                };
                bytes += record.as_ref().map_or(0, DisplayRecord::size);
                records.push((head, record));
            }
        }
    }
    // Leave the segments that were read to their end, so that their release is no gap.
    if !is_behind && let Some(newest) = log.segments().last() {
        next = next.max(newest.first_lsn().min(log.proven_lsn()));
    }
    let kind = if records.is_empty() { Kind::Records } else { space_usage::likely_kind(&args.dir, log) };
    let streams = (kind == Kind::Groups).then(|| Streams::of(log, selection.group(), at.next)).flatten();
    let lines = records.into_iter().map(|(head, record)| match record {
        Ok(record) => {
            let entry = streams.as_ref().and_then(|streams| streams.entry(&head));
            args.filter.line(&record, kind, entry.as_ref(), format)
        }
        Err(tombstone) => dump::damage(&tombstone, format),
    });
    Ok(Poll {
        lines: lines.collect(),
        seen: Progress { next, is_behind },
        probes: Probes::of(&args.dir, log),
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use seawall::{Batch, Options};

    use super::*;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn a_record_is_shown_only_once_it_is_durable() {
        let dir = tempfile::tempdir().unwrap();
        let args = Command::parse_from(["tail".as_ref(), dir.path().as_os_str()]).args;
        let mut at = Progress { next: Lsn::ZERO, is_behind: false };
        let mut poll = || {
            let log = LogView::open(dir.path()).unwrap();
            let selection = args.filter.select(&log, Kind::Records).ok().unwrap();
            let poll = read_new_records(&args, &selection, &log, &at, u64::MAX, Format::Text).ok().unwrap();
            at = poll.seen;
            poll.lines
        };
        // Without threads, nothing becomes durable by chance.
        let wal = Options::new().threads(false).open(dir.path()).unwrap();
        wal.append(b"first").unwrap();
        let mut batch = Batch::new();
        batch.push(b"second");
        assert!(!wal.write(batch).unwrap().is_durable());
        let lines = poll();
        assert!(lines.len() == 1 && lines[0].contains("first"), "{lines:?}");

        wal.close().unwrap();
        let lines = poll();
        assert!(lines.len() == 1 && lines[0].contains("second"), "{lines:?}");
    }
}
