//! Reports what becomes of the groups after `--cut`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use seawall::format::segment::shrink_count;
use seawall::groups::KeyScope;
use seawall::groups::inspect::GroupView;
use seawall::{LogView, Lsn};
use serde_json::{Value, json};

use super::summary::summarized;
use crate::output::say;
use crate::space_usage::{self, Kind};
use crate::{open_log_view, style};

const MIXED: &str = "THE LOG MAY OPEN IN A STATE THAT IT NEVER HAD. Purges have removed records that later ones had \
                     replaced or relocated, and those later ones are discarded: old keys can stand beside newer entries";

/// The groups of a log after the repair.
pub(super) struct RemainingGroups {
    is_raft: bool,
    /// Whether the plan discards data.
    loses_data: bool,
    groups: Groups,
    /// The error, if the groups could not be reconstructed from the remaining records.
    unread: Option<String>,
    /// Whether it discards the records after a purge.
    is_mixed: bool,
    /// The groups of which no record remains.
    vanished: Vec<u64>,
    /// The keys that the repair changes, as far as the discarded records can be read.
    changed_keys: Vec<String>,
}

#[derive(Default)]
struct Groups {
    complete: Vec<Complete>,
    /// The problems of the incomplete groups, for which an open would fail.
    incomplete: Vec<String>,
}

/// A complete group, and the index of its last entry.
struct Complete {
    group: u64,
    last: u64,
}

impl RemainingGroups {
    /// Evaluates the groups in `log`, which is what remains of the log in `dir`. `None` if it has
    /// no groups.
    pub(super) fn of(dir: &Path, log: &LogView, loses_data: bool) -> Option<RemainingGroups> {
        let kind = space_usage::kind(dir, log);
        let read = match kind {
            Kind::Raft => of_raft(dir, log),
            Kind::Groups => of_groups(log),
            Kind::Records => return None,
        };
        let before = if loses_data { open_log_view::open_damaged(dir).ok() } else { None };
        let is_truncated = before
            .as_ref()
            .is_some_and(|before| before.end_lsn() > log.end_lsn() || before.damage().is_some());
        let view_of = |log: &LogView| GroupView::salvage(log).ok().map(|(view, _)| view);
        let views = before.and_then(|before| view_of(&before).zip(view_of(log)));
        let vanished = |(before, after): &(GroupView, GroupView)| {
            before.groups().into_iter().filter(|group| after.indexes(*group).is_none()).collect()
        };
        Some(RemainingGroups {
            is_raft: space_usage::are_replicas(kind, log),
            loses_data,
            unread: read.as_ref().err().cloned(),
            groups: read.unwrap_or_default(),
            is_mixed: is_truncated && is_purged(log),
            vanished: views.as_ref().map_or(Vec::new(), vanished),
            changed_keys: views.as_ref().map_or(Vec::new(), |(before, after)| changed_keys(before, after)),
        })
    }

    pub(super) fn print(&self) {
        if self.loses_data {
            let end = |Complete { group, last }: &Complete| format!("group {group} ends at index {last}");
            for line in summarized(self.groups.complete.iter().map(end), "groups") {
                say!("{line}");
            }
        }
        let vanished = self.vanished.iter().map(|group| format!("group {group} is lost, with its state"));
        let mixed = self.is_mixed.then(|| MIXED.to_owned());
        let what = if self.is_raft { "the Raft log" } else { "the groups" };
        let incomplete = self.groups.incomplete.iter().map(|why| {
            format!(
                "still incomplete in {what}: {}",
                why.split(". Nothing was changed").next().unwrap_or(why)
            )
        });
        let mut lines = summarized(self.changed_keys.iter().cloned(), "changed keys");
        lines.extend(vanished);
        lines.extend(mixed);
        lines.extend(summarized(incomplete, "incomplete groups"));
        for line in lines {
            say!("{}", style::wrong(&line));
        }
        if let Some(why) = &self.unread {
            say!("the remaining records form no groups: {why}");
        }
    }

    pub(super) fn json(&self, must_not_rejoin: bool) -> Value {
        let mut document = json!({
            "must_not_rejoin": must_not_rejoin,
            "incomplete": self.groups.incomplete,
            "changed_keys": self.changed_keys,
            "unread": self.unread,
            "stay": self.groups.complete.iter().map(|Complete { group, last }| json!({ "group": group, "last": last })).collect::<Vec<_>>(),
        });
        if self.is_mixed
            && let Some(fields) = document.as_object_mut()
        {
            fields.insert("is_mixed_state".to_owned(), true.into());
        }
        document
    }
}

/// Whether a purge has released or shrunk a segment, so that a prefix of the log is not its past.
fn is_purged(log: &LogView) -> bool {
    let has_released = log.segments().first().is_some_and(|first| first.first_lsn() > Lsn::ZERO);
    has_released || log.segments().iter().any(|segment| shrink_count(segment.file_name()) > 0)
}

/// Compares the keys before and after the repair. A purge relocates old keys, so a truncation can
/// lose a key that was written long before the corruption.
fn changed_keys(before: &GroupView, after: &GroupView) -> Vec<String> {
    let groups: BTreeSet<u64> = before.groups().into_iter().chain(after.groups()).collect();
    let mut changes = Vec::new();
    for scope in [KeyScope::Log].into_iter().chain(groups.into_iter().map(KeyScope::Group)) {
        let mut say =
            |key: &[u8], what| changes.push(format!("{scope}: key \"{}\" {what}", key.escape_ascii()));
        let mut kept: BTreeMap<&[u8], &[u8]> = after.keys(scope).collect();
        for (key, value) in before.keys(scope) {
            match kept.remove(key) {
                None => say(key, "is lost"),
                Some(older) if older != value => say(key, "reverts to an earlier value"),
                Some(_) => {}
            }
        }
        kept.into_keys().for_each(|key| say(key, "was deleted, and returns"));
    }
    changes
}

fn of_groups(log: &LogView) -> Result<Groups, String> {
    let (view, incomplete) = GroupView::with_incomplete(log).map_err(|e| e.to_string())?;
    let complete = |id: &u64| view.last(*id).map(|last| Complete { group: *id, last: last.index });
    Ok(Groups {
        complete: view.groups().iter().filter_map(complete).collect(),
        incomplete: incomplete.iter().map(ToString::to_string).collect(),
    })
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn of_raft(dir: &Path, log: &LogView) -> Result<Groups, String> {
    use seawall::raft::inspect::RaftView;
    let failed = |e: seawall::raft::Error| e.to_string();
    let (view, incomplete) = RaftView::with_incomplete(log).map_err(failed)?;
    let disk = seawall::open_log(dir).map_err(|e| e.to_string())?;
    let lost = view.lost_snapshots(&disk, log.uuid()).map_err(failed)?;
    let mut incomplete: Vec<String> = incomplete.iter().map(ToString::to_string).collect();
    // A repair can leave a group without its snapshot file. For example, truncating the log may
    // discard the record of the snapshot that replaced the missing one, so that the group needs the
    // deleted file again.
    incomplete.extend(lost.iter().map(|(group, e)| format!("group {group} needs its snapshot: {e}")));
    let stays = |group: &u64| !lost.iter().any(|(id, _)| id == group);
    let complete = |group: u64| view.recovered(group).map(|state| Complete { group, last: state.last_index });
    Ok(Groups {
        complete: view.groups().into_iter().filter(stays).filter_map(complete).collect(),
        incomplete,
    })
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn of_raft(_: &Path, _: &LogView) -> Result<Groups, String> {
    Err("this build has no Raft layer".to_owned())
}
