//! The text output of `repair`.

use std::path::Path;

use indicatif::HumanBytes;
use seawall::error::{CorruptionReason, quoted};
use seawall::groups::KeyScope;
use seawall::groups::repair::{Consent, GroupSteps, SourceLimit};
use seawall::repair::{FileAction, FileStep, Loss, NewSuperblock, Plan, Repaired, Salvage, SpaceNeeded};
use seawall::{Lsn, SegmentId, StreamRange};

use super::args::Args;
use super::log_and_undo_dirs::earlier_undo_dir;
use super::next_step::{NextStep, UNPROVEN_END};
use super::outcome::{Condition, Outcome};
use super::planned::Planned;
use super::summary::summarized;
use super::{group_text, undo};
use crate::output::say;
use crate::phrases::{list, repair_command};
use crate::space_usage::Kind;
use crate::style;

/// Prints the problems and the plan. `applied` is set if the plan is about to be applied.
pub(super) fn print(args: &Args, planned: &Planned, applied: Option<Consent>) {
    let plan = planned.plan();
    let corrupt = plan.corruption().map(|problem| match plan.diagnosis().foreign_superblock() {
        Some(other) if problem.reason == CorruptionReason::Superblock => {
            format!("the superblock belongs to log {other}, but all segments belong to another log")
        }
        _ => format!("corrupt: {}", problem.without_advice()),
    });
    let mut problems = summarized(corrupt, "corrupt places");
    // After a gap, the lines about each group say more than the refusal of an open does.
    if plan.diagnosis().problems().is_empty() {
        let without_advice =
            |why: &str| format!("refused: {}", why.split(". Nothing was changed").next().unwrap_or(why));
        problems.extend(summarized(planned.refusals().map(without_advice), "refused groups"));
    }
    for line in problems {
        say!("{}", style::wrong(&line));
    }
    if args.cut {
        return print_cut(args, planned);
    }
    section("Sources that are not used in full:", &source_limits(planned));
    if plan.has_loss() {
        print_what_could_help(args, planned);
    }
    let is_applied = match applied {
        Some(Consent::Lossless) if plan.has_loss() => plan.has_lossless_edits(),
        applied => applied.is_some(),
    };
    section("Free space that the repair needs:", &space(planned));
    section("Steps that lose nothing:", &lossless_steps(planned, is_applied));
    section("Steps that lose data:", &loss(args, planned));
    print_next_step(planned);
}

fn section(heading: &str, lines: &[String]) {
    if !lines.is_empty() {
        say!("\n{}", style::heading(heading));
        lines.iter().for_each(|line| say!("  {line}"));
    }
}

fn space(planned: &Planned) -> Vec<String> {
    let Some(SpaceNeeded { undo, log }) = planned.space() else { return Vec::new() };
    vec![format!(
        "{} for the undo copies, and {} for new files of the log",
        HumanBytes(undo),
        HumanBytes(log)
    )]
}

fn source_limits(planned: &Planned) -> Vec<String> {
    let plan = planned.plan();
    let diverged = plan.diagnosis().diverged().iter().map(|(dir, lsn)| {
        format!(
            "{} has diverged from this log, so none of its bytes from LSN {lsn} on are used",
            dir.display()
        )
    });
    let limits = plan.groups().into_iter().flat_map(GroupSteps::source_limits);
    diverged.chain(limits.map(|(dir, limit)| source_limit(dir, &limit))).collect()
}

fn source_limit(dir: &Path, limit: &SourceLimit) -> String {
    let dir = dir.display();
    match limit {
        SourceLimit::Contradicts(group) => format!(
            "{dir} has different entries in group {group}, so it only replaces corrupt entries, in groups that have \
             the same data in both logs"
        ),
        SourceLimit::OtherGroups(groups) => {
            format!(
                "{dir} has other members and other entries in {}, which it does not supply",
                list("group", groups)
            )
        }
        SourceLimit::GapAt(lsn) => {
            format!(
                "{dir} is corrupt too: its records after LSN {lsn} only replace corrupt entries, and no missing ones"
            )
        }
    }
}

fn print_what_could_help(args: &Args, planned: &Planned) {
    let plan = planned.plan();
    let mut hints = Vec::new();
    if args.from.is_empty() && plan.groups().is_none_or(GroupSteps::loses_content) {
        hints.push(match planned.kind() {
            Kind::Records => {
                "A backup of this log may have what would be lost: add --from with its directory."
            }
            _ => "Another member or a backup may have what would be lost: add --from with its directory.",
        });
    }
    if plan.diagnosis().problems().iter().any(|problem| problem.missing.is_some()) {
        hints.push("If you still have a missing file, put it back.");
    }
    if plan.diagnosis().is_superblock_lost() && !planned.has_standby() {
        hints.push(
            "If the log has a standby, the missing records may be there: add --standby with its directory.",
        );
    }
    let refusals = planned.groups().filter(|_| !args.from.is_empty()).flat_map(group_text::refusals);
    let mut lines: Vec<String> =
        hints.into_iter().map(str::to_owned).chain(summarized(refusals, "that cannot be copied")).collect();
    if !args.from.is_empty() && plan.groups().is_some_and(GroupSteps::loses_content) {
        lines.push("A further --from, with another member or a backup, may supply more.".to_owned());
    }
    section("Before you accept a loss:", &lines);
}

fn file_step(FileStep { file, action }: &FileStep) -> String {
    match action {
        FileAction::RebuildPage(offset) => format!("{file}: rebuild the page at offset {offset}"),
        FileAction::RebuildBlock(offset) => format!("{file}: rebuild the block at offset {offset}"),
        FileAction::CorrectByte(offset) => {
            format!("{file}: correct the byte at offset {offset} by its checksum")
        }
        FileAction::ZeroPadding(offset) => format!("{file}: zero the padding at offset {offset}"),
        FileAction::RewriteFooter => format!("footer to be rewritten: {file}"),
        FileAction::CopyBytes(offset, from) => {
            format!("{file}: copy the bytes at offset {offset} from {}", from.display())
        }
        FileAction::CopyFile(from) => format!("{file}: copy the whole file from {}", from.display()),
    }
}

const REWRITE: &str =
    "write all live records into new segments, and remove the old ones with their corrupt bytes";

fn lossless_steps(planned: &Planned, is_applied: bool) -> Vec<String> {
    let plan = planned.plan();
    let mut lines = Vec::new();
    if plan.diagnosis().is_superblock_lost() {
        lines.extend(planned.superblock().into_iter().flat_map(|new| superblock(planned, new)));
    }
    if let Some(oldest) = plan.diagnosis().after_covered_segments() {
        lines.push(format!("free the segments before {oldest}, which the checkpoint covers"));
    }
    lines.extend(plan.diagnosis().steps().iter().map(file_step));
    let is_copy =
        |step: &FileStep| matches!(step.action, FileAction::CopyBytes(..) | FileAction::CopyFile(_));
    if !plan.diagnosis().request().sources.is_empty() && plan.diagnosis().steps().iter().any(is_copy) {
        lines.push(
            "  a copy that was written to can differ in just the lost bytes: use only one that no application has opened"
                .to_owned(),
        );
    }
    let torn = plan.torn().iter().filter(|cut| !cut.has_flipped_bit);
    lines.extend(torn.map(|cut| format!("truncate the torn tail, as any open would: {cut}")));
    let confirmed = planned.groups().filter(|group| !group.has_unconfirmed_snapshot());
    lines.extend(summarized(
        confirmed.flat_map(|group| group_text::steps(group, is_applied)),
        "steps in groups",
    ));
    if plan.purges() {
        lines.push("purge the oldest segments, up to the last one with corrupt bytes".to_owned());
    }
    if plan.rewrites() && !plan.has_loss() {
        lines.push(REWRITE.to_owned());
    }
    lines
}

fn superblock(planned: &Planned, new: &NewSuperblock) -> Vec<String> {
    let newest = new.newest.map_or("the newest".to_owned(), |id: SegmentId| id.to_string());
    let owner = match new.owner {
        Some(owner) => format!("  owner {owner}"),
        None => {
            "  no owner: if the log had one (for a Raft log: its node id), give it with --owner".to_owned()
        }
    };
    let mut lines = vec![
        format!("write a new superblock for log {}", new.uuid),
        format!("  segments {} to {newest}, which end at LSN {}", new.oldest, planned.end_lsn()),
        owner,
    ];
    if planned.plan().diagnosis().is_superblock_lost() {
        if !planned.has_standby() {
            lines.push(
                "  no standby: if the log had one, its newest records may be there; give it with --standby"
                    .to_owned(),
            );
        }
        lines.push(
            "  only the superblock recorded the log's first and last segment. If other files are gone too, or \
             the end of the newest segment is, the log may have lost data without a trace"
                .to_owned(),
        );
    }
    lines
}

fn loss(args: &Args, planned: &Planned) -> Vec<String> {
    let plan = planned.plan();
    let flipped = plan.torn().iter().filter(|cut| cut.has_flipped_bit);
    let mut lines: Vec<String> =
        flipped.map(|cut| format!("truncate a last block that was probably acknowledged: {cut}")).collect();
    lines.extend(discarded_start(planned));
    if let Some(cut) = planned.cut() {
        lines.extend(cut.loss().into_iter().flat_map(|loss| truncation(cut, loss)));
    }
    if let Some(other) = plan.salvage().and_then(Salvage::alternative).filter(|_| args.oldest.is_none()) {
        lines.push(match planned.superblock().is_some_and(|new| other < new.oldest) {
            true => "to keep the records before the corruption instead, use --cut".to_owned(),
            false => format!("to keep the records from segment {other} on instead, add --oldest {other}"),
        });
    }
    let Some(steps) = plan.groups().filter(|_| plan.has_loss()) else { return lines };
    // The certain losses come last, where the operator reads before accepting them.
    if plan.rewrites() {
        lines.extend(rewrite(steps));
    }
    let has_gap = !steps.gaps().is_empty();
    lines.extend(group_text::keys(KeyScope::Log, steps.log_keys(), has_gap));
    let keys =
        steps.groups().flat_map(|group| group_text::keys(KeyScope::Group(group.group), &group.keys, has_gap));
    lines.extend(summarized(keys, "groups whose keys may have changed"));
    lines.extend(summarized(steps.groups().filter_map(group_text::doubts), "groups that may have lost data"));
    let unconfirmed = steps.groups().filter(|group| group.has_unconfirmed_snapshot());
    let snapshots = unconfirmed.flat_map(|group| group_text::steps(group, args.yes && args.accept_loss));
    lines.extend(summarized(snapshots, "lines about such snapshots"));
    for gap in steps.gaps().iter().filter(|gap| gap.end > Lsn::ZERO) {
        let range = match (gap.start, gap.end) {
            (Lsn::ZERO, Lsn::MAX) => "all records".to_owned(),
            (Lsn::ZERO, end) => format!("the records before LSN {end}"),
            (start, Lsn::MAX) => format!("the records from LSN {start} on"),
            (start, end) => format!("the records from LSN {start} to {end}"),
        };
        lines.push(format!("{range} are lost, with every group and key that has no other record"));
    }
    lines.extend(summarized(steps.groups().flat_map(group_text::loss), "lines about certain losses"));
    lines
}

fn rewrite(steps: &GroupSteps) -> Vec<String> {
    let mut lines = vec![REWRITE.to_owned()];
    if steps.other_records() > 0 {
        lines.push(format!(
            "  the {} records that belong to no group get new LSNs; corrupt ones are lost",
            steps.other_records()
        ));
    }
    if steps.has_archiver() {
        lines.push("  the archive cannot restore the times since its last restore point".to_owned());
    }
    if steps.has_other_users() && steps.opens() && !steps.loses_content() {
        lines.push(
            "  you can skip this: the log opens, and the application's own purges free those bytes"
                .to_owned(),
        );
    }
    lines
}

fn discarded_start(planned: &Planned) -> Option<String> {
    let start = planned.later_start()?;
    Some(match (planned.superblock(), planned.plan().salvage().map(Salvage::cut)) {
        (Some(new), None | Some(Some(_))) => format!(
            "discard the segments before {}, and all records before LSN {start}; a replay needs a checkpoint that covers them",
            new.oldest
        ),
        _ => "discard all records, because the first one that is needed is lost".to_owned(),
    })
}

fn truncation(plan: &Plan, loss: &Loss) -> Vec<String> {
    let Loss { lsns, records, bytes, .. } = loss;
    let mut lines = vec![format!(
        "discarded: LSN {} to {}, with {records} records ({bytes} bytes) that can still be read",
        lsns.start, lsns.end
    )];
    let stream = |s: &StreamRange| {
        format!("  stream (group) {}: sequence numbers (indexes) {} to {}", s.stream, s.first, s.last)
    };
    lines.extend(summarized(loss.streams.iter().map(stream), "streams"));
    for c in &loss.damage {
        let file = c.file.display();
        lines.push(format!(
            "  unreadable: {file} from offset {} on, LSN {} to {}",
            c.offset, c.lsns.start, c.lsns.end
        ));
    }
    lines.extend(loss.unreadable.iter().map(|name| format!("  unreadable: all of {name}")));
    let files = plan.files_to_remove();
    if !files.is_empty() {
        lines.push(format!("files: {}", files.join(", ")));
    }
    lines.push(format!("the rest ends at LSN {}", plan.remaining().end_lsn()));
    lines
}

fn print_next_step(planned: &Planned) {
    let affected: Vec<u64> =
        planned.groups().filter(|group| group.loses_acknowledged()).map(|group| group.group).collect();
    let plan = planned.plan();
    if planned.next_step() != NextStep::Start {
        say!("");
    }
    for undo_dir in planned.unfinished_losses() {
        say!("the repair that made {} was interrupted while it discarded data", undo_dir.display());
    }
    let is_known = !plan.affects_all_groups() && planned.unfinished_losses().is_empty();
    planned.next_step().print(is_known.then_some(&affected));
    if planned.next_step() == NextStep::Start && plan.has_replicas() && plan.diagnosis().is_superblock_lost()
    {
        say!("\n{}", style::wrong(UNPROVEN_END));
    }
}

fn print_cut(args: &Args, planned: &Planned) {
    let plan = planned.plan();
    if plan.has_loss() && planned.kind() != Kind::Records {
        say!("`{}` shows a repair that may lose less", repair_command(&args.dir));
    }
    let mut lines = planned.superblock().map_or(Vec::new(), |new| superblock(planned, new));
    if let Some(cut) = planned.cut() {
        if cut.loss().is_some() && planned.opened_before() {
            let warning = "this log opens as it is, and only reads of the corrupt part fail: --cut discards more than that";
            lines.push(style::wrong(warning));
        }
        lines.extend(cut.footers_to_rebuild().iter().map(|name| format!("footer to be rewritten: {name}")));
        lines.extend(cut.loss().into_iter().flat_map(|loss| truncation(cut, loss)));
    }
    lines.extend(space(planned).into_iter().map(|space| format!("free space needed: {space}")));
    lines.iter().for_each(|line| say!("{line}"));
    if let Some(remaining) = planned.remaining() {
        remaining.print();
    }
    print_next_step(planned);
}

/// The last lines: what was done, and what is left to do.
pub(super) fn print_outcome(args: &Args, planned: &Planned, outcome: &Outcome) {
    let plan = planned.plan();
    if !args.cut && !(planned.is_intact() && plan.torn().is_empty()) {
        say!("");
    }
    if let Some(done) = &outcome.done {
        print_undo(args, done);
    }
    let again = repair_command(&args.dir);
    match outcome.condition {
        Condition::Verifies if outcome.done.is_some() => say!("the log opens and verifies"),
        Condition::Verifies if plan.torn().is_empty() => {
            say!("the log is intact: there is nothing to repair")
        }
        Condition::Verifies => {
            say!(
                "the log is not corrupt, and nothing was changed; add --yes to apply, or leave it to the next open"
            )
        }
        Condition::Unchecked => say!("all checksums match"),
        Condition::StillCorrupt if plan.has_loss() && !args.accept_loss => {
            say!("the log is still corrupt; add --accept-loss to apply the other steps");
        }
        Condition::StillCorrupt => say!("the log is still corrupt: run `{again}`"),
        Condition::Unchanged if plan.has_loss() && plan.has_steps(Consent::Lossless) => {
            say!(
                "nothing was changed; add --yes to apply the steps that lose nothing, or --yes --accept-loss to apply all"
            );
        }
        Condition::Unchanged if plan.has_loss() => {
            say!("nothing was changed; add --yes --accept-loss to apply")
        }
        Condition::Unchanged if plan.has_steps(Consent::Loss) => {
            say!("nothing was changed; add --yes to apply")
        }
        Condition::Unchanged if args.cut => {
            say!("--cut repairs none of it, and nothing was changed: run `{again}`")
        }
        Condition::Unchanged => {
            say!("no step repairs this, and nothing was changed: restore a backup, or replace the member")
        }
    }
}

/// The undo directory, and how to restore from it.
fn print_undo(args: &Args, done: &Repaired) {
    let Some(undo_dir) = &done.undo_dir else { return };
    if let Some(earlier) = earlier_undo_dir(&args.dir, undo_dir) {
        say!("{} is of an earlier repair, which the undo of this one leaves in place", earlier.display());
    }
    say!(
        "done; {} files were copied to {} first. This restores them:",
        done.copied.len(),
        undo_dir.display()
    );
    let standby = args.standby.as_ref().map_or(String::new(), |dir| format!(" --standby {}", quoted(dir)));
    say!("  {}{standby}", undo::command(&args.dir, undo_dir));
}
