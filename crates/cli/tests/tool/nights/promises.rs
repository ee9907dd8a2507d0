//! A repair's promises, checked against the contents that the log had.

use std::collections::BTreeSet;
use std::ops::Range;

use serde_json::Value;

use super::contents::{Contents, Entry, Group, Keys, Log};
use super::member::snapshot_data;

macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}

fn range(value: &Value) -> Range<u64> {
    value["first"].as_u64().unwrap_or(0)..value["end"].as_u64().unwrap_or(0)
}

fn is_in(ranges: &Value, index: u64) -> bool {
    ranges.as_array().unwrap().iter().any(|value| range(value).contains(&index))
}

/// Everything that the plan does not name is unchanged.
pub fn only_named_changes(plan: &Value, before: &Contents, after: &Contents) -> Result<(), String> {
    only_named_records(plan, before, after)?;
    only_named_keys(&plan["log_keys"], &before.keys, &after.keys)?;
    let has_gap = plan["gaps"].as_array().is_some_and(|gaps| !gaps.is_empty());
    let named = |id: u64| plan["changed_groups"].as_array()?.iter().find(|group| group["group"] == id);
    for (id, group) in &after.groups {
        require!(before.groups.contains_key(id) || named(*id).is_some(), "group {id} appears");
        let replica = group.replica.iter().filter(|replica| replica.snapshot.is_some());
        for replica in replica {
            require!(
                replica.snapshot == Some(snapshot_data(*id, replica.base)),
                "group {id} has a wrong snapshot"
            );
        }
    }
    for (id, old) in &before.groups {
        let changes = match (named(*id), after.groups.get(id)) {
            (None, None) if has_gap => Ok(()),
            (None, new) if new == Some(old) => Ok(()),
            (None, new) => Err(format!("it is not named, and changes from {old:?} to {new:?}")),
            (Some(named), None) if named["kept"].is_null() && plan["loses_data"] == true => Ok(()),
            (Some(_), None) => Err("it is gone".to_owned()),
            (Some(named), Some(new)) => only_named_in_group(named, old, new, plan["loses_data"] == true),
        };
        changes.map_err(|why| format!("group {id}: {why}"))?;
    }
    Ok(())
}

fn only_named_records(plan: &Value, before: &Contents, after: &Contents) -> Result<(), String> {
    let first = plan["first_lsn"].as_u64().unwrap_or(0);
    let end = plan["loss"]["first_lsn"].as_u64().unwrap_or(u64::MAX);
    // An empty record is the filler at the end, which may be in a torn tail.
    for (lsn, payload) in before.records.iter().filter(|(_, payload)| !payload.is_empty()) {
        let expected = (first..end).contains(lsn).then_some(payload);
        require!(after.records.get(lsn) == expected, "the record at LSN {lsn} is not as planned");
        require!(expected.is_some() || plan["loses_data"] == true, "a loss is not called one");
    }
    Ok(())
}

fn only_named_keys(named: &Value, old: &Keys, new: &Keys) -> Result<(), String> {
    for key in old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key)) {
        let is_outdated = named["outdated"].as_array().is_some_and(|keys| keys.iter().any(|it| it == key));
        let may_be_missing = named["may_be_missing"] == true && !new.contains_key(key);
        require!(
            is_outdated || may_be_missing,
            "{key:?} changes from {:?} to {:?}",
            old.get(key),
            new.get(key)
        );
    }
    Ok(())
}

fn only_named_in_group(named: &Value, old: &Group, new: &Group, loses_data: bool) -> Result<(), String> {
    let kept = new.first..new.first + new.entries.len() as u64;
    require!(range(&named["kept"]) == kept, "it has the entries {kept:?}");
    only_named_keys(&named["keys"], &old.keys, &new.keys)?;
    let is_outdated = |index| range(&named["outdated_entries"]).contains(index);
    let may_lack = named["may_lack_entries"] == true;
    for (index, entry) in &old.entries {
        let is_covered = new.replica.as_ref().is_some_and(|replica| *index <= replica.base);
        let is_named = match new.entries.get(index) {
            Some(found) => found == entry || is_outdated(index) || is_in(&named["copied"], *index),
            None if is_in(&named["compacted"], *index) && (is_covered || is_replaced(old, new)) => true,
            None => loses_data && (is_in(&named["lost"], *index) || (may_lack && *index >= kept.end)),
        };
        require!(is_named, "entry {index} changes from {entry:?} to {:?}", new.entries.get(index));
    }
    let has_new_snapshot = !named["new_snapshot"].is_null();
    let is_state_named =
        named["has_outdated_state"] == true || may_lack || named["lost"] != Value::Array(Vec::new());
    require!(
        new.state == old.state || is_state_named || has_new_snapshot,
        "its state changes from {} to {}",
        old.state,
        new.state
    );
    Ok(())
}

/// Whether a later leader's snapshot has replaced all entries, including those after it.
fn is_replaced(old: &Group, new: &Group) -> bool {
    let replicas = old.replica.as_ref().zip(new.replica.as_ref());
    replicas.is_some_and(|(was, now)| now.base > was.commit) && new.entries.is_empty()
}

/// Whether a replica has lost a vote, or an entry that it had acknowledged. An entry that a later
/// leader's committed snapshot has replaced is not lost.
pub fn has_lost_acknowledged(before: &Contents, after: &Contents) -> bool {
    before.groups.iter().any(|(id, old)| has_group_lost(old, after.groups.get(id)))
}

fn has_group_lost(old: &Group, new: Option<&Group>) -> bool {
    let Some(was) = &old.replica else { return false };
    let Some((new, now)) = new.and_then(|new| Some((new, new.replica.as_ref()?))) else { return true };
    let has_lost_vote = now.term < was.term || (now.term == was.term && now.vote != was.vote);
    let is_kept =
        |(index, entry)| new.entries.get(index) == Some(entry) || *index <= now.base || is_replaced(old, new);
    has_lost_vote || !old.entries.iter().all(is_kept)
}

/// No replica that has lost a vote or an acknowledged entry can be started.
pub fn no_replica_starts_after_a_loss(
    before: &Contents,
    after: &Contents,
    refused: &[u64],
) -> Result<(), String> {
    for (id, new) in &after.groups {
        let has_lost = before.groups.get(id).is_some_and(|old| has_group_lost(old, Some(new)));
        require!(!has_lost || refused.contains(id), "group {id} starts, although it has lost data");
    }
    Ok(())
}

/// No group that the log has lost can be started after the application has created it again,
/// provided that it is among those that the repair could read.
pub fn no_dropped_group_starts_again(
    before: &Contents,
    readable: &BTreeSet<u64>,
    log: &Log,
) -> Result<(), String> {
    let Log::Raft(raft) = log else { return Ok(()) };
    let dropped: Vec<u64> = before.groups.keys().copied().filter(|id| raft.group(*id).is_none()).collect();
    log.create_missing_groups(before);
    let refused = log.refused_groups();
    for id in dropped {
        let is_safe = refused.contains(&id) || !readable.contains(&id);
        require!(is_safe, "group {id} was dropped with its vote, and starts afresh");
        raft.remove_group(id).unwrap();
    }
    Ok(())
}

/// The entries that the plan loses because nothing proves that the peer's are the same: a gap has
/// left a hole, and a later leader has replaced the peer's entries of the term that follows it.
/// `repair_cases` has two logs that differ only within such a hole.
fn unprovable(plan: &Value, id: u64, old: &Group, theirs: &Group) -> Option<Range<u64>> {
    let (last, Entry { term, .. }) = old.entries.last_key_value()?;
    let has_gap = !plan["gaps"].as_array()?.is_empty();
    let has_term = theirs.entries.values().any(|entry| entry.term == *term);
    let has_diverged = theirs.entries.range(..=last).any(|(_, entry)| entry.term > *term);
    if !has_gap || has_term || !has_diverged {
        return None;
    }
    let named = plan["changed_groups"].as_array()?.iter().find(|group| group["group"] == id)?;
    named["lost"].as_array()?.iter().map(range).find(|lost| lost.contains(last))
}

/// Every entry that both the log and its peer had is still there, or in the log's snapshot, unless
/// it is [`unprovable`].
pub fn nothing_lost_that_the_peer_has(
    plan: &Value,
    before: &Contents,
    peer: &Contents,
    after: &Contents,
) -> Result<(), String> {
    for (id, old) in &before.groups {
        let Some(theirs) = peer.groups.get(id) else { continue };
        // The peer's state machine is not in its directory, so nothing can bridge the entries that
        // the peer has compacted.
        if old.replica.as_ref().is_some_and(|replica| replica.is_on_demand) && theirs.first > 1 {
            continue;
        }
        let Some(new) = after.groups.get(id) else {
            return Err(format!("group {id} is lost, and the peer has it"));
        };
        let base = new.replica.as_ref().map(|replica| replica.base);
        let unprovable = unprovable(plan, *id, old, theirs).unwrap_or_default();
        for (index, entry) in
            old.entries.iter().filter(|(index, entry)| theirs.entries.get(index) == Some(entry))
        {
            let is_kept = new.entries.get(index) == Some(entry) || Some(*index) <= base;
            require!(
                is_kept || unprovable.contains(index),
                "entry {index} of group {id} is lost, and the peer has it"
            );
        }
    }
    Ok(())
}

/// A Raft group's entries are a part of a log that existed: those that count as committed are the
/// ones that the group has committed.
pub fn commits_are_real(before: &Contents, after: &Contents) -> Result<(), String> {
    for (id, new) in &after.groups {
        let Some((old, now)) = before.groups.get(id).zip(new.replica.as_ref()) else { continue };
        let commit = now.commit.min(old.replica.as_ref().unwrap().commit);
        for (index, entry) in new.entries.range(..=commit) {
            require!(
                old.entries.get(index).is_none_or(|it| it == entry),
                "group {id} commits a wrong entry {index}"
            );
        }
    }
    Ok(())
}
