//! `seawall inspect`: shows a log's identity, segments and space usage.

use std::path::{Path, PathBuf};

use seawall::LogView;
use seawall::error::quoted;
use seawall::format::superblock::Checkpoint;
use seawall::report::Cut;
use serde_json::{Value, json};

use crate::corruption::Damage;
use crate::disk_usage::DiskUsage;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::space_usage::{Groups, Kind, Segment, Usage};
use crate::style;
use crate::verify::verify_for_display;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The log's directory
    pub(crate) dir: PathBuf,
    /// Show only this segment, with the usage of each stream in it
    #[arg(long)]
    segment: Option<u64>,
    /// Show only this stream (a Raft group), with its usage in each segment
    #[arg(long, conflicts_with = "segment")]
    group: Option<u64>,
}

/// The readable contents of the log, and its problems.
struct Contents {
    log: LogFacts,
    groups: Option<Groups>,
    segments: Vec<Segment>,
    damage: Damage,
}

/// Facts about the log as a whole.
struct LogFacts {
    uuid: String,
    owner: Option<u64>,
    standby: Option<Standby>,
    closed: bool,
    end: u64,
    checkpoint: Option<Checkpoint>,
    cuts: Vec<Cut>,
    files: DiskUsage,
}

/// A plain log's checkpoint, and how much follows it.
#[derive(serde::Serialize)]
struct Replay {
    /// `None` if a repair has lost the checkpoint.
    lsn: Option<u64>,
    records_after: u64,
    bytes_after: u64,
}

/// The standby directory, and the ids of the segments in it.
struct Standby {
    dir: PathBuf,
    segments: Vec<u64>,
}

impl Contents {
    /// `bytes`, which count live or dead data, if that is known. It is derived from the groups'
    /// state: in a log without groups, only the application knows which records are live.
    fn known(&self, bytes: u64) -> Option<u64> {
        self.groups.is_some().then_some(bytes)
    }

    /// [`Self::known`] as a cell of a table.
    fn cell(&self, bytes: u64) -> String {
        self.known(bytes).map_or("-".to_owned(), |bytes| bytes.to_string())
    }
}

fn look(dir: &Path, log: &LogView, kind: Kind) -> Result<Contents, Failure> {
    let Usage { groups, segments, damage } = Usage::of(log, kind)?;
    let facts = LogFacts {
        uuid: log.uuid().to_string(),
        owner: log.owner(),
        standby: log.standby().map(|dir| Standby { dir: dir.to_owned(), segments: segments_in(log, dir) }),
        closed: log.was_closed(),
        end: log.end_lsn().get(),
        checkpoint: log.checkpoint(),
        cuts: log.would_cut().to_vec(),
        files: DiskUsage::of(dir, log),
    };
    Ok(Contents { log: facts, groups, segments, damage })
}

fn segments_in(log: &LogView, dir: &Path) -> Vec<u64> {
    let there = log.segments().iter().filter(|segment| segment.path().parent() == Some(dir));
    there.map(|segment| segment.id().get()).collect()
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let verified = verify_for_display(&args.dir)?;
    let look = |log: &LogView, kind| look(&args.dir, log, kind);
    let mut found = verified.read(&args.dir, look, |found| !found.damage.is_none())?.certain()?;
    found.damage = Damage::of(verified, found.damage);
    match (args.segment, args.group) {
        (Some(id), _) => one_segment(args, &found, id, format)?,
        (_, Some(id)) => one_group(&found, id, format)?,
        _ => whole(&found, format),
    }
    if format == Format::Text {
        found.damage.print();
    }
    Ok(found.damage.health())
}

fn document(s: &Segment, found: &Contents) -> Value {
    let known = |bytes| found.known(bytes);
    json!({
        "file": s.file, "id": s.id, "first_lsn": s.first, "end_lsn": s.end,
        "blocks": s.blocks, "records": s.records, "bytes": s.bytes,
        "live_bytes": known(s.live()), "relocated_bytes": known(s.relocated()), "dead_bytes": known(s.dead()),
    })
}

fn whole(found: &Contents, format: Format) {
    let log = &found.log;
    let segments = &found.segments;
    let sum = |f: fn(&Segment) -> u64| segments.iter().map(f).sum::<u64>();
    let replay = log.checkpoint.map(|checkpoint| Replay {
        lsn: match checkpoint {
            Checkpoint::At { lsn, .. } | Checkpoint::BeyondEnd { lsn, .. } => Some(lsn.get()),
            Checkpoint::Lost => None,
        },
        records_after: sum(|s| s.replayed.records),
        bytes_after: sum(|s| s.replayed.bytes),
    });
    if format == Format::Json {
        let document = json!({
            "uuid": log.uuid,
            "owner": log.owner,
            "standby": log.standby.as_ref().map(|Standby { dir, segments }| json!({ "dir": dir.display().to_string(), "segments": segments })),
            "closed": log.closed,
            "end_lsn": log.end,
            "checkpoint": replay,
            "segments": segments.iter().map(|s| document(s, found)).collect::<Vec<_>>(),
            "files": log.files.document(),
            "torn": log.cuts,
            "damage": found.damage.places,
            "wrong": found.damage.refused,
        });
        say!("{document:#}");
        return;
    }
    say!("log       {}", log.uuid);
    say!("owner     {}", log.owner.map_or("none".to_owned(), |o| o.to_string()));
    if let Some(Standby { dir, segments }) = &log.standby {
        let there = match segments.as_slice() {
            [] => "no segment".to_owned(),
            some => format!("segments {}", some.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")),
        };
        say!("standby   {}, with {there}", dir.display());
    }
    say!("last run {}", if log.closed { "closed cleanly" } else { "not closed, or still running" });
    say!("ends at   LSN {}", log.end);
    if let Some(Replay { lsn, records_after, bytes_after }) = replay {
        let at = lsn.map_or("unknown".to_owned(), |lsn| format!("at LSN {lsn}"));
        say!("checkpoint {at}, followed by {records_after} records ({bytes_after} bytes)");
    }
    say!("");
    log.files.print();
    say!("");
    say!("{}", heading());
    for s in segments {
        say!("{}", line(s, found));
    }
    let of_groups = |f: fn(&Segment) -> u64| found.cell(sum(f));
    say!(
        "{:>8} {:>16} {:>16} {:>9} {:>10} {:>12} {:>12} {:>12}",
        "all",
        "",
        "",
        sum(|s| s.blocks),
        sum(|s| s.records),
        sum(|s| s.bytes),
        of_groups(Segment::live),
        of_groups(Segment::dead)
    );
    for cut in &log.cuts {
        say!("\n{} {cut}", style::wrong("the next open would truncate:"));
    }
}

fn heading() -> String {
    style::heading(&format!(
        "{:>8} {:>16} {:>16} {:>9} {:>10} {:>12} {:>12} {:>12}",
        "segment", "first LSN", "end LSN", "blocks", "records", "bytes", "live", "dead"
    ))
}

fn line(s: &Segment, found: &Contents) -> String {
    format!(
        "{:>8} {:>16} {:>16} {:>9} {:>10} {:>12} {:>12} {:>12}",
        s.id,
        s.first,
        s.end,
        s.blocks,
        s.records,
        s.bytes,
        found.cell(s.live()),
        found.cell(s.dead())
    )
}

fn one_segment(args: &Args, found: &Contents, id: u64, format: Format) -> Result<(), Failure> {
    let none = || {
        format!("the log has no segment {id}. Those that it has:\n  seawall inspect {}", quoted(&args.dir))
    };
    let segment = found.segments.iter().find(|s| s.id == id).ok_or_else(|| Failure::Undone(none()))?;
    if format == Format::Json {
        let mut document = document(segment, found);
        let streams = segment.streams.iter().map(|(stream, p)| {
            json!({
                "stream": stream, "records": p.records, "bytes": p.bytes,
                "live_bytes": found.known(p.live), "relocated_bytes": found.known(p.relocated),
            })
        });
        if let Value::Object(fields) = &mut document {
            fields.insert("streams".to_owned(), streams.collect());
        }
        say!("{document:#}");
        return Ok(());
    }
    say!("{}\n{}\n", heading(), line(segment, found));
    say!("{}", style::heading(&format!("{:>20} {:>10} {:>12} {:>12}", "stream", "records", "bytes", "live")));
    for (stream, p) in &segment.streams {
        say!("{stream:>20} {:>10} {:>12} {:>12}", p.records, p.bytes, found.cell(p.live));
    }
    Ok(())
}

fn one_group(found: &Contents, id: u64, format: Format) -> Result<(), Failure> {
    let parts: Vec<_> = found.segments.iter().filter_map(|s| Some((s, s.streams.get(&id)?))).collect();
    if parts.is_empty() {
        return Err(Failure::Undone(format!("the log has nothing for group {id}")));
    }
    let state = state(found.groups.as_ref(), &found.segments, id);
    if format == Format::Json {
        let list = parts.iter().map(|(s, p)| {
            json!({
                "segment": s.id, "records": p.records, "bytes": p.bytes,
                "live_bytes": found.known(p.live), "relocated_bytes": found.known(p.relocated),
            })
        });
        let state = state.map(|(_, json)| json);
        say!("{:#}", json!({ "stream": id, "state": state, "segments": list.collect::<Vec<_>>() }));
        return Ok(());
    }
    match state {
        Some((text, _)) => say!("{text}\n"),
        None => say!("stream {id}: not a present group\n"),
    }
    say!("{}", style::heading(&format!("{:>8} {:>10} {:>12} {:>12}", "segment", "records", "bytes", "live")));
    for (s, p) in &parts {
        say!("{:>8} {:>10} {:>12} {:>12}", s.id, p.records, p.bytes, found.cell(p.live));
    }
    Ok(())
}

/// The group's row in the output of `seawall groups`, as text and JSON.
fn state(groups: Option<&Groups>, segments: &[Segment], id: u64) -> Option<(String, Value)> {
    use crate::groups::{heading, line, recovered, rows};
    let row = rows(groups?, segments).into_iter().find(|row| row.id == id)?;
    let trace = recovered(&row).map_or_else(String::new, |trace| format!("\n{trace}"));
    Some((format!("{}\n{}{trace}", heading(&row), line(&row)), row.json()))
}
