//! `seawall repair --from`: copies the unreadable entries and snapshots from another member's log.

use std::path::Path;
use std::sync::Arc;

use seawall::groups::repair::{CopyPlan, Wanted};
use seawall::io::Disk;
use seawall::repair::Repaired;
use serde_json::{Value, json};

use super::args::Args;
use super::log_and_undo_dirs::{open, undo_dir};
use super::print::print_done;
use super::undo::with_undo_hint;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::space_usage::{self, Kind};
use crate::{open_log_view, style};

/// The unreadable entries and snapshots and, with --yes, the result of the repair.
struct Outcome {
    entries: Vec<Wanted>,
    snapshots: Vec<Wanted>,
    done: Option<Repaired>,
}

pub(super) fn run(
    args: &Args,
    disk: &Arc<dyn Disk>,
    other: &Path,
    format: Format,
) -> Result<Health, Failure> {
    let source = open(other)?;
    // An error from opening the log is ignored here: planning the repair below reports it.
    let kind =
        open_log_view::open_damaged(&args.dir).map_or(Kind::Groups, |log| space_usage::kind(&args.dir, &log));
    let Outcome { entries, snapshots, done } = match kind {
        Kind::Groups => of_groups(args, disk, &source)?,
        Kind::Raft => of_raft(args, disk, &source)?,
        Kind::Records => return Err(Failure::Undone(format!("{} holds no groups", args.dir.display()))),
    };
    let done = done.filter(|done| done.undo_dir.is_some());
    let all = entries.len() + snapshots.len();
    let left = entries.iter().chain(&snapshots).filter(|wanted| wanted.problem.is_some()).count();
    if format == Format::Json {
        let undo_dir = done.as_ref().and_then(|done| Some(done.undo_dir.as_ref()?.display().to_string()));
        let entries = to_json(&entries);
        let snapshots = to_json(&snapshots);
        say!(
            "{:#}",
            json!({ "done": done.is_some(), "entries": entries, "snapshots": snapshots, "undo_dir": undo_dir })
        );
    } else {
        print("entries", &entries, done.is_some());
        print("snapshot at", &snapshots, done.is_some());
        match &done {
            Some(done) => print_done(args, done),
            None if all == 0 => say!("no group needs corrupt data; nothing was changed"),
            None if left < all => say!("nothing was changed; add --yes to apply"),
            None => say!("nothing was changed"),
        }
        if left > 0 {
            say!("{left} of {all} cannot be copied: repeat the repair with --from another member or backup");
        }
    }
    Ok(if all == 0 || (done.is_some() && left == 0) { Health::Good } else { Health::Damaged })
}

/// Whether the log has an archiver, which may not have uploaded the segments that a purge frees.
fn is_archived(args: &Args) -> bool {
    args.dir.join("archiver").exists()
}

fn apply<E: Into<Failure>>(
    args: &Args,
    repair: impl FnOnce(Option<&Arc<dyn Disk>>) -> Result<Repaired, E>,
) -> Result<Option<Repaired>, Failure> {
    let run = || undo_dir(args).and_then(|undo_dir| with_undo_hint(args, || repair(undo_dir.as_ref())));
    args.yes.then(run).transpose()
}

fn of_groups(args: &Args, disk: &Arc<dyn Disk>, source: &Arc<dyn Disk>) -> Result<Outcome, Failure> {
    let plan = CopyPlan::of(disk, source, &open_log_view::options())?;
    let plan = if is_archived(args) { plan.keep_segments() } else { plan };
    let entries = plan.entries().to_vec();
    let done = apply(args, |undo_dir| plan.apply(undo_dir))?;
    Ok(Outcome { entries, snapshots: Vec::new(), done })
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn of_raft(args: &Args, disk: &Arc<dyn Disk>, source: &Arc<dyn Disk>) -> Result<Outcome, Failure> {
    use seawall::raft::{RaftOptions, repair};
    let plan = repair::CopyPlan::of(disk, source, &RaftOptions::new().wal(open_log_view::options()))?;
    let plan = if is_archived(args) { plan.keep_segments() } else { plan };
    let entries = plan.entries().to_vec();
    let snapshots = plan.snapshots().to_vec();
    let done = apply(args, |undo_dir| plan.apply(undo_dir))?;
    Ok(Outcome { entries, snapshots, done })
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn of_raft(_: &Args, _: &Arc<dyn Disk>, _: &Arc<dyn Disk>) -> Result<Outcome, Failure> {
    Err(Failure::Undone("this build has no Raft layer".to_owned()))
}

fn to_json(wanted: &[Wanted]) -> Vec<Value> {
    let one = |w: &Wanted| json!({ "group": w.group, "index": w.at.index, "term": w.at.term, "problem": w.problem });
    wanted.iter().map(one).collect()
}

/// Prints one line for each run of consecutive indexes with the same outcome.
fn print(what: &str, wanted: &[Wanted], is_done: bool) {
    let continues = |a: &Wanted, b: &Wanted| {
        (a.group, a.at.index + 1, a.at.term, a.problem) == (b.group, b.at.index, b.at.term, b.problem)
    };
    for run in wanted.chunk_by(continues) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
        let group = first.group;
        let index = first.at.index;
        let term = first.at.term;
        let name = match (what, run.len()) {
            ("entries", 1) => format!("group {group}, entry {index} (term {term})"),
            (_, 1) => format!("group {group}, {what} {index} (term {term})"),
            _ => format!("group {group}, {what} {index} to {} (term {term})", last.at.index),
        };
        match first.problem {
            Some(why) => say!("{name}: {}", style::wrong(&format!("cannot be copied: {why}"))),
            None => say!("{name}: {}", if is_done { "replaced" } else { "would be replaced" }),
        }
    }
}
