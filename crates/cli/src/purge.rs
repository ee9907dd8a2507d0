//! `seawall purge`: frees the segments that no group needs, while the application is stopped.

use std::path::PathBuf;

use indicatif::HumanBytes;
use seawall::groups::{GroupOptions, PurgeReport};
use seawall::inspect::SegmentReader;
use seawall::{LogView, Options};
use serde_json::json;

use crate::disk_usage::DiskUsage;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::open_log_view;
use crate::output::{Format, say};
use crate::space_usage::{self, Kind};

/// The bytes of a segment file before its first block.
const SEGMENT_HEADERS: u64 = 8192;

/// The groups that the text names as pinning the oldest segment.
const PINS_SHOWN: usize = 8;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The log's directory
    dir: PathBuf,
}

struct Purged {
    segments: usize,
    bytes: u64,
    last: PurgeReport,
}

/// Keeps the log's geometry, so that the purge needs no more space than the application would, and
/// deletes the freed files instead of recycling them.
pub(crate) fn options(log: &LogView) -> Options {
    let options = open_log_view::options_to_open(log).create_if_missing(false).spare_segments(0);
    let options = log.owner().into_iter().fold(options, Options::owner);
    match log.segments().iter().max_by_key(|segment| segment.capacity()) {
        Some(largest) => options.segment_size(file_size(largest)).block_align(largest.block_align()),
        None => options,
    }
}

fn file_size(segment: &SegmentReader) -> u64 {
    segment.capacity() + SEGMENT_HEADERS
}

/// One purge relocates a limited amount, so this repeats it for as long as the log shrinks.
fn repeat<E>(mut purge: impl FnMut() -> Result<PurgeReport, E>) -> Result<Purged, E> {
    let mut purged = Purged { segments: 0, bytes: 0, last: PurgeReport::default() };
    let mut smallest = u64::MAX;
    loop {
        purged.last = purge()?;
        purged.segments += purged.last.segments_freed;
        purged.bytes += purged.last.bytes_freed;
        if purged.last.segments_freed == 0 || purged.last.disk_bytes >= smallest {
            return Ok(purged);
        }
        smallest = purged.last.disk_bytes;
    }
}

fn purge(args: &Args, view: LogView) -> Result<Purged, Failure> {
    let kind = space_usage::kind(&args.dir, &view);
    let options = options(&view);
    let relocatable = view.segments().iter().map(file_size).sum::<u64>().max(1);
    drop(view);
    match kind {
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        Kind::Raft => {
            let log = seawall::raft::RaftOptions::new()
                .wal(options)
                .max_relocated_size(relocatable)
                .open(&args.dir)?;
            let purged = repeat(|| log.purge())?;
            log.close()?;
            Ok(purged)
        }
        #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
        Kind::Raft => {
            Err(Failure::Undone(crate::disabled_commands::hint("support for Raft logs", "raft-protobuf")))
        }
        Kind::Groups => {
            let log = GroupOptions::new().wal(options).max_relocated_size(relocatable).open(&args.dir)?;
            let purged = repeat(|| log.purge())?;
            log.close()?;
            Ok(purged)
        }
        Kind::Records => Err(Failure::Undone(format!(
            "{} holds no groups, so only its application knows which records it still needs",
            args.dir.display()
        ))),
    }
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let view = open_log_view::open_damaged(&args.dir)?;
    let before = DiskUsage::of(&args.dir, &view).allocated_bytes();
    let Purged { segments, bytes, last } = purge(args, view)?;
    let files = DiskUsage::of(&args.dir, &LogView::open_damaged(&args.dir)?);
    let pins: Vec<_> = last.pinned_by.iter().map(|pin| pin.group).collect();
    if format == Format::Json {
        let document = json!({
            "segments_freed": segments, "bytes_freed": bytes, "disk_bytes": last.disk_bytes,
            "live_bytes": last.live_bytes, "pinned_by": pins, "full": last.no_room,
            "allocated_bytes_before": before, "files": files.document(),
        });
        say!("{document:#}");
    } else {
        say!("freed {segments} segments, {}", HumanBytes(bytes));
        say!(
            "the log takes {} on disk, and took {} before; about {} of its records are live",
            HumanBytes(files.allocated_bytes()),
            HumanBytes(before),
            HumanBytes(last.live_bytes)
        );
        if !pins.is_empty() {
            say!("the oldest segment is needed most by groups {:?}", pins.get(..PINS_SHOWN).unwrap_or(&pins));
        }
        if let Some(lsn) = last.held_from {
            say!("the records from LSN {lsn} on are retained until they are archived");
        }
        say!("");
        files.print();
    }
    crate::output::flush();
    if let Some(range) = last.unreadable {
        return Err(Failure::Damaged(format!(
            "entry {} of group {} is corrupt, and keeps its segment from being freed: run `seawall verify`",
            range.first, range.stream
        )));
    }
    if last.no_room {
        return Err(Failure::Undone(
            "the disk is too full to relocate live records: free some space first".to_owned(),
        ));
    }
    Ok(Health::Good)
}
