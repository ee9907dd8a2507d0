//! The JSON output of `repair`.

use std::ops::Range;

use seawall::groups::Position;
use seawall::groups::repair::{GroupOutline, KeyOutline, LostEntries, NewSnapshot};
use seawall::repair::{FileAction, Loss, NewSuperblock, Plan};
use seawall::{Lsn, SegmentId};
use serde_json::{Value, json};

use super::next_step::NextStep;
use super::outcome::{Condition, Outcome};
use super::planned::Planned;

/// Everything but the outcome. It must be built before the plan is applied.
pub(super) fn of_plan(planned: &Planned) -> Value {
    let plan = planned.plan();
    let diagnosis = plan.diagnosis();
    let footers = diagnosis.steps().iter().filter(|step| step.action == FileAction::RewriteFooter);
    let mut footers: Vec<String> = footers.map(|step| step.file.clone()).collect();
    footers.extend(planned.cut().into_iter().flat_map(Plan::footers_to_rebuild));
    let mut document = json!({
        "problems": planned.corruption(),
        "opens_as_it_is": planned.opened_before(),
        "end_lsn": planned.end_lsn().get(),
        "footers": footers,
        "files": planned.cut().map_or(Vec::new(), Plan::files_to_remove),
        "superblock": planned.superblock().map(|new| superblock(planned, new)),
        "loss": planned.cut().and_then(Plan::loss).map(loss),
        "groups": groups(planned),
        "dropped": planned.groups().filter(|group| group.kept.is_none()).map(dropped).collect::<Vec<_>>(),
    });
    if let (Some(fields), Value::Object(more), None) =
        (document.as_object_mut(), of_full_plan(planned), diagnosis.request().only)
    {
        fields.extend(more);
    }
    document
}

/// The fields that `--cut` does not have.
fn of_full_plan(planned: &Planned) -> Value {
    let plan = planned.plan();
    let mut restored: Vec<&str> = plan.diagnosis().steps().iter().map(|step| step.file.as_str()).collect();
    restored.sort_unstable();
    restored.dedup();
    let changed = planned.groups().filter(|group| !group.is_unchanged());
    let gaps = plan.groups().map_or(&[][..], |steps| steps.gaps());
    json!({
        "verifies": false,
        "entries": planned.groups().flat_map(wanted_entries).collect::<Vec<_>>(),
        "snapshots": planned.groups().filter_map(wanted_snapshot).collect::<Vec<_>>(),
        "restored_files": restored,
        "rewrites": plan.rewrites(),
        "space": planned.space().map(|space| json!({ "undo_bytes": space.undo, "log_bytes": space.log })),
        "loses_data": plan.has_loss(),
        "first_lsn": planned.later_start().map(Lsn::get),
        "gaps": gaps.iter().map(gap).collect::<Vec<_>>(),
        "changed_groups": changed.map(changed_group).collect::<Vec<_>>(),
        "log_keys": plan.groups().map(|steps| keys(steps.log_keys())),
        "next_step": planned.next_step(),
    })
}

pub(super) fn with_outcome<'a>(document: &'a mut Value, outcome: &Outcome) -> &'a Value {
    let done = outcome.done.as_ref();
    let undo_dir = done.and_then(|done| done.undo_dir.as_ref());
    document["done"] = json!(undo_dir.is_some());
    document["undo_dir"] = json!(undo_dir.map(|dir| dir.display().to_string()));
    document["copied"] = json!(done.map_or(&[][..], |done| &done.copied));
    document["written"] = json!(done.and_then(|done| done.written.as_ref()));
    if let Some(verifies) = document.get_mut("verifies") {
        *verifies = json!(outcome.condition == Condition::Verifies);
    }
    document
}

fn superblock(planned: &Planned, new: &NewSuperblock) -> Value {
    json!({
        "uuid": new.uuid.to_string(),
        "oldest": new.oldest.get(),
        "before": new.before.map(SegmentId::get),
        "newest": new.newest.map(SegmentId::get),
        "durable_lsn": new.durable.get(),
        "owner": new.owner,
        "problems_left": planned.plan().diagnosis().problems_left(),
    })
}

fn loss(loss: &Loss) -> Value {
    let streams =
        loss.streams.iter().map(|s| json!({ "stream": s.stream, "first": s.first, "last": s.last }));
    json!({
        "first_lsn": loss.lsns.start.get(),
        "end_lsn": loss.lsns.end.get(),
        "records": loss.records,
        "bytes": loss.bytes,
        "streams": streams.collect::<Vec<_>>(),
        "unreadable": loss.damage,
        "unreadable_files": loss.unreadable,
    })
}

fn groups(planned: &Planned) -> Value {
    let must_not_rejoin = planned.next_step() == NextStep::ReplaceMember;
    if let Some(remaining) = planned.remaining() {
        return remaining.json(must_not_rejoin);
    }
    if planned.plan().groups().is_none() {
        return Value::Null;
    }
    let stays = |group: &GroupOutline| {
        Some(json!({ "group": group.group, "last": group.kept.as_ref()?.end.checked_sub(1) }))
    };
    json!({
        "must_not_rejoin": must_not_rejoin,
        "incomplete": [],
        "unread": null,
        "stay": planned.groups().filter_map(stays).collect::<Vec<_>>(),
    })
}

fn dropped(group: &GroupOutline) -> Value {
    let run = |run: &LostEntries| json!({ "first": run.first, "last": run.last, "term": run.term });
    let entries: Vec<Value> = group.unreadable_runs().iter().map(run).collect();
    let Some(replica) = &group.replica else {
        return json!({ "group": group.group, "entries": entries, "first": group.found.start, "end": group.found.end });
    };
    let snapshot = replica.snapshot.zip(replica.snapshot_problem);
    json!({
        "group": group.group,
        "entries": entries,
        "snapshot": snapshot.map(|(at, why)| json!({ "index": at.index, "term": at.term, "reason": why.to_string() })),
        "first": group.found.start,
        "last": group.found.end.saturating_sub(1),
        "commit": replica.commit,
        "term": replica.term,
        "vote": replica.vote,
    })
}

fn wanted(group: u64, at: Position, problem: Option<&str>) -> Value {
    json!({ "group": group, "index": at.index, "term": at.term, "problem": problem })
}

fn wanted_entries(group: &GroupOutline) -> impl Iterator<Item = Value> + '_ {
    group.unreadable.iter().map(|entry| wanted(entry.group, entry.at, entry.problem))
}

fn wanted_snapshot(group: &GroupOutline) -> Option<Value> {
    let replica = group.replica.as_ref().filter(|replica| replica.snapshot_problem.is_some())?;
    let problem = replica.new_snapshot.is_none().then(|| replica.refusal.unwrap_or("no other log was given"));
    Some(wanted(group.group, replica.snapshot?, problem))
}

fn gap(lsns: &Range<Lsn>) -> Value {
    json!({ "first_lsn": lsns.start.get(), "end_lsn": (lsns.end != Lsn::MAX).then(|| lsns.end.get()) })
}

fn range(indexes: &Range<u64>) -> Value {
    json!({ "first": indexes.start, "end": indexes.end })
}

fn ranges(all: &[Range<u64>]) -> Vec<Value> {
    all.iter().map(range).collect()
}

fn keys(keys: &KeyOutline) -> Value {
    let names = |keys: &[Vec<u8>]| keys.iter().map(|key| key.escape_ascii().to_string()).collect::<Vec<_>>();
    json!({ "lost": names(&keys.lost), "outdated": names(&keys.outdated), "may_be_missing": keys.may_be_missing })
}

fn changed_group(group: &GroupOutline) -> Value {
    let new_snapshot = group.replica.as_ref().and_then(|replica| replica.new_snapshot).map(|new| match new {
        NewSnapshot::NotNeeded => 0,
        NewSnapshot::Own(at) | NewSnapshot::Copied { at, .. } => at.index,
    });
    json!({
        "group": group.group,
        "kept": group.kept.as_ref().map(range),
        "copied": ranges(&group.copied),
        "compacted": ranges(&group.covered),
        "lost": ranges(&group.lost),
        "new_snapshot": new_snapshot,
        "is_from_source": group.is_from_source,
        "has_outdated_state": group.has_outdated_state,
        "may_lack_entries": group.may_lack_entries,
        "outdated_entries": group.outdated_entries.as_ref().map(range),
        "keys": keys(&group.keys),
    })
}
