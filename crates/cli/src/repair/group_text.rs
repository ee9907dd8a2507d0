//! The lines of a plan that concern one group.

use std::ops::Range;

use seawall::groups::KeyScope;
use seawall::groups::repair::{AuxiliaryOutline, GroupOutline, KeyOutline, NewSnapshot, Wanted};

fn title(group: &GroupOutline) -> String {
    if let Some(AuxiliaryOutline { stream, consumer, .. }) = &group.auxiliary {
        return match consumer {
            Some(consumer) => format!("the position of consumer {consumer:?} in stream {stream:?}"),
            None => format!("the metadata of stream {stream:?}"),
        };
    }
    match &group.name {
        Some(name) => format!("group {} (stream {name:?})", group.group),
        None => format!("group {}", group.group),
    }
}

fn entries(range: &Range<u64>) -> String {
    match range.end - range.start {
        1 => format!("entry {}", range.start),
        _ => format!("entries {} to {}", range.start, range.end - 1),
    }
}

/// Consecutive entries with the same term and outcome.
fn runs(wanted: &[Wanted]) -> impl Iterator<Item = (Range<u64>, &Wanted)> {
    let continues =
        |a: &Wanted, b: &Wanted| (a.at.index + 1, a.at.term, a.problem) == (b.at.index, b.at.term, b.problem);
    wanted
        .chunk_by(continues)
        .filter_map(|run| Some((run.first()?.at.index..run.last()?.at.index + 1, run.first()?)))
}

fn quoted_keys(keys: &[Vec<u8>]) -> String {
    const NAMED: usize = 10;
    let mut names: Vec<String> =
        keys.iter().take(NAMED).map(|key| format!("\"{}\"", key.escape_ascii())).collect();
    if keys.len() > NAMED {
        names.push(format!("and {} more", keys.len() - NAMED));
    }
    format!("{} {}", if keys.len() == 1 { "key" } else { "keys" }, names.join(", "))
}

/// The steps that keep or restore the group's data. `is_applied` chooses the tense.
pub(super) fn steps(group: &GroupOutline, is_applied: bool) -> Vec<String> {
    let mut lines = Vec::new();
    let Some(kept) = &group.kept else { return lines };
    let title = title(group);
    let be = if is_applied { "" } else { "would be " };
    if group.is_from_source {
        lines.push(format!("{title}: only the other log has it, and this log may have lost it: {be}created"));
    }
    for (range, wanted) in runs(&group.unreadable).filter(|(_, wanted)| wanted.problem.is_none()) {
        lines.push(format!("{title}, {} (term {}): {be}replaced", entries(&range), wanted.at.term));
    }
    lines.extend(group.copied.iter().map(|range| format!("{title}, {}: {be}copied", entries(range))));
    if let Some((replica, new)) = group.replica.as_ref().and_then(|it| Some((it, it.new_snapshot?))) {
        let old = replica.snapshot.map(|at| format!("snapshot at {} (term {})", at.index, at.term));
        let old = old.unwrap_or_else(|| "snapshot".to_owned());
        lines.push(match new {
            NewSnapshot::NotNeeded => format!("{title}, {old}: {be}removed; the log has every entry from index 1 on"),
            NewSnapshot::Own(at) => format!("{title}, {old}: {be}replaced by its own newer file, at {}", at.index),
            NewSnapshot::Copied { at, .. } if Some(at) == replica.snapshot => format!("{title}, {old}: {be}replaced"),
            NewSnapshot::Copied { at, .. } => format!(
                "{title}, {old}: {be}replaced by the other log's, at {} (term {}); a state machine that is behind \
                 must load it",
                at.index, at.term
            ),
        });
        if group.has_unconfirmed_snapshot() {
            lines.push(format!(
                "{title}: the two logs have no data in common, so that snapshot may be another cluster's. Check the \
                 directory that you gave to --from"
            ));
        }
    }
    for range in &group.covered {
        let why = if range.start < kept.start {
            "its snapshot or its state machine covers that"
        } else {
            "a later leader has replaced that"
        };
        lines.push(format!("{title}, {}: {be}compacted, because {why}", entries(range)));
    }
    lines
}

/// The entries and snapshots that no source could supply, with the reasons.
pub(super) fn refusals(group: &GroupOutline) -> Vec<String> {
    let title = title(group);
    let is_covered =
        |range: &Range<u64>| group.covered.iter().any(|it| it.start <= range.start && range.end <= it.end);
    let of_entries =
        runs(&group.unreadable).filter(|(range, _)| !is_covered(range)).filter_map(|(range, wanted)| {
            Some(format!(
                "{title}, {} (term {}): cannot be copied: {}",
                entries(&range),
                wanted.at.term,
                wanted.problem?
            ))
        });
    let of_snapshot =
        group.replica.as_ref().filter(|it| it.snapshot_problem.is_some() && it.new_snapshot.is_none());
    let of_snapshot = of_snapshot.and_then(|it| {
        let at = it.snapshot?;
        Some(format!(
            "{title}, snapshot at {} (term {}): cannot be copied: {}",
            at.index, at.term, it.refusal?
        ))
    });
    let mut lines: Vec<String> = of_entries.chain(of_snapshot).collect();
    if let Some(why) = group.missing_problem
        && (group.kept.is_none() || !group.lost.is_empty())
    {
        lines.push(format!("{title}, missing entries: cannot be copied: {why}"));
    }
    lines
}

/// The group's certain losses.
pub(super) fn loss(group: &GroupOutline) -> Vec<String> {
    let title = title(group);
    let Some(kept) = &group.kept else { return dropped(group) };
    if let Some(offsets) = group.auxiliary.as_ref().and_then(|it| it.moved_back.as_ref()) {
        return vec![format!("{title} moves back from {} to {}", offsets.end, offsets.start)];
    }
    let rest = if kept.is_empty() { "no entry".to_owned() } else { entries(kept) };
    group.lost.iter().map(|range| format!("{title} loses {}, and keeps {rest}", entries(range))).collect()
}

/// The group's possible losses.
pub(super) fn doubts(group: &GroupOutline) -> Option<String> {
    let kept = group.kept.as_ref()?;
    if group.auxiliary.as_ref().is_some_and(|it| it.moved_back.is_some()) {
        return None;
    }
    let mut doubts = Vec::new();
    if group.has_outdated_state {
        let state = if group.replica.is_some() { "its term, vote and members" } else { "its state" };
        doubts.push(format!("{state} may be outdated"));
    }
    if group.replica.as_ref().is_some_and(|replica| replica.lacks_members) {
        doubts.push("its list of members is lost".to_owned());
    }
    if group.may_lack_entries && group.auxiliary.is_none() {
        doubts.push(format!("it may have had entries from index {} on", kept.end));
    }
    doubts.extend(
        group.outdated_entries.iter().map(|range| format!("{} may have been replaced", entries(range))),
    );
    if doubts.is_empty() {
        return None;
    }
    Some(format!("{}: {}", title(group), doubts.join("; ")))
}

fn dropped(group: &GroupOutline) -> Vec<String> {
    let unreadable = runs(&group.unreadable).map(|(range, wanted)| {
        let Range { start, end } = range;
        format!("it needs entries {start} to {} (term {}), which cannot be read", end - 1, wanted.at.term)
    });
    let snapshot = group.replica.iter().filter_map(|replica| {
        let (at, why) = replica.snapshot.zip(replica.snapshot_problem)?;
        Some(format!(
            "it needs its snapshot at index {} (term {}), which cannot be read: {why}",
            at.index, at.term
        ))
    });
    let mut needs: Vec<String> = unreadable.chain(snapshot).collect();
    if needs.is_empty() {
        needs.push("records that it needs are missing".to_owned());
    }
    let Range { start, end } = group.found;
    let mut rest = match &group.replica {
        Some(replica) => {
            let snapshot =
                replica.snapshot.map_or(String::new(), |at| format!(", its snapshot at index {}", at.index));
            let last = end.saturating_sub(1);
            format!(
                "entries {start} to {last}, commit {}, term {}, its vote, its members{snapshot}",
                replica.commit, replica.term
            )
        }
        None => format!("all entries from index {start} to below {end}, its state"),
    };
    if !group.keys.lost.is_empty() {
        rest = format!("{rest}, {}", quoted_keys(&group.keys.lost));
    }
    vec![
        format!("{} is dropped: {}", title(group), needs.join("; ")),
        format!("  everything else it has is dropped as well: {rest}"),
    ]
}

/// The keys of one scope that may have changed. After a gap, one line says for all scopes that
/// keys may be missing.
pub(super) fn keys(scope: KeyScope, keys: &KeyOutline, has_gap: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if keys.may_be_missing && !has_gap {
        lines.push(format!(
            "{scope}: the record of a key is corrupt; if it was that key's first, the key is lost"
        ));
    }
    if !keys.outdated.is_empty() {
        lines.push(format!(
            "{scope}: {} may be outdated, or may have been deleted",
            quoted_keys(&keys.outdated)
        ));
    }
    lines
}
