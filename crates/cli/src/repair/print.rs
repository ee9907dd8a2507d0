//! The output of `repair`.

use seawall::SegmentId;
use seawall::error::Corruption;
use seawall::repair::{Loss, NewSuperblock, Plan, Repaired};
use serde_json::{Value, json};

use super::args::Args;
use super::remaining_groups::RemainingGroups;
use super::undo;
use crate::output::say;
use crate::style;

pub(super) fn print_problems(problems: &[Corruption]) {
    for problem in problems {
        say!("{}", style::wrong(&format!("corrupt: {problem}")));
    }
    if problems.is_empty() {
        say!("the log is intact: there is nothing to repair");
    }
}

pub(super) fn print_plan(plan: &Plan, args: &Args) {
    if args.cut && plan.loss().is_some() && plan.opens_as_it_is() {
        say!(
            "{}",
            style::wrong(
                "this log opens as it is, and only reads of the corrupt part fail: --cut discards more than that"
            )
        );
    }
    for name in plan.footers_to_rebuild() {
        say!("footer to be rewritten: {name}");
    }
    if let Some(superblock) = plan.superblock() {
        print_superblock(plan, &superblock);
    }
    if let Some(loss) = plan.loss() {
        print_loss(plan, loss);
    }
}

fn print_superblock(plan: &Plan, new: &NewSuperblock) {
    let number = |id: Option<SegmentId>| id.map_or("none".to_owned(), |id| id.to_string());
    say!("{} for log {}", style::heading("a new superblock"), new.uuid);
    say!("  segments {} to {}, durable up to LSN {}", new.oldest, number(new.newest), new.durable);
    match new.owner {
        Some(owner) => say!("  owner {owner}"),
        None => {
            say!("  no owner: if the log had one (for a Raft log: its node id), give it with --owner")
        }
    }
    if let Some(before) = new.before {
        say!(
            "  segment {before} and older are discarded: the log had released them, or they are lost; nothing left \
             tells which"
        );
    } else {
        say!("  it has no predecessor; segments that the log had released but not yet removed come back");
    }
    for problem in plan.problems_left() {
        say!("{}", style::wrong(&format!("also corrupt: {problem}")));
    }
}

fn print_loss(plan: &Plan, loss: &Loss) {
    say!(
        "{}: LSN {} to {}, with {} records ({} bytes) that can still be read",
        style::heading("discarded"),
        loss.lsns.start,
        loss.lsns.end,
        loss.records,
        loss.bytes
    );
    for s in &loss.streams {
        say!("  stream (group) {}: sequence numbers (indexes) {} to {}", s.stream, s.first, s.last);
    }
    for c in &loss.damage {
        say!(
            "  unreadable: {} from offset {} on, LSN {} to {}",
            c.file.display(),
            c.offset,
            c.lsns.start,
            c.lsns.end
        );
    }
    for name in &loss.unreadable {
        say!("  unreadable: all of {name}");
    }
    say!("files: {}", plan.files_to_remove().join(", "));
    say!("the rest ends at LSN {}", plan.remaining().end_lsn());
}

pub(super) fn print_end(args: &Args, plan: &Plan, problems: &[Corruption], done: Option<&Repaired>) {
    match done {
        Some(done) if done.undo_dir.is_some() => print_done(args, done),
        _ if plan.is_empty() && !problems.is_empty() => {
            say!("this option repairs none of it; nothing was changed");
        }
        _ if plan.is_empty() => {}
        _ => say!("nothing was changed; add --yes to apply"),
    }
}

/// The undo directory, and how to restore from it.
pub(super) fn print_done(args: &Args, done: &Repaired) {
    let Some(undo_dir) = &done.undo_dir else { return };
    say!(
        "done; {} files were copied to {} first. This restores them:",
        done.copied.len(),
        undo_dir.display()
    );
    say!("  {}", undo::command(&args.dir, undo_dir));
}

pub(super) fn document(
    plan: &Plan,
    problems: &[Corruption],
    groups: Option<&RemainingGroups>,
    done: Option<&Repaired>,
) -> Value {
    json!({
        "done": done.is_some_and(|d| d.undo_dir.is_some()),
        "problems": problems,
        "opens_as_it_is": plan.opens_as_it_is(),
        "end_lsn": plan.remaining().end_lsn().get(),
        "footers": plan.footers_to_rebuild(),
        "files": plan.files_to_remove(),
        "superblock": plan.superblock().map(|new| json!({
            "uuid": new.uuid.to_string(),
            "oldest": new.oldest.get(),
            "before": new.before.map(SegmentId::get),
            "newest": new.newest.map(SegmentId::get),
            "durable_lsn": new.durable.get(),
            "owner": new.owner,
            "problems_left": plan.problems_left(),
        })),
        "loss": plan.loss().map(|l| json!({
            "first_lsn": l.lsns.start.get(),
            "end_lsn": l.lsns.end.get(),
            "records": l.records,
            "bytes": l.bytes,
            "streams": l.streams.iter().map(|s| json!({ "stream": s.stream, "first": s.first, "last": s.last })).collect::<Vec<_>>(),
            "unreadable": l.damage,
            "unreadable_files": l.unreadable,
        })),
        "groups": groups.map(|groups| groups.json()),
        "dropped": [],
        "undo_dir": done.and_then(|d| d.undo_dir.as_ref()).map(|undo_dir| undo_dir.display().to_string()),
        "copied": done.map(|d| d.copied.clone()),
        "written": done.and_then(|d| d.written.clone()),
    })
}
