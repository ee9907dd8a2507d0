//! Reports which groups a repair would leave complete, and which not.

use std::path::Path;

use seawall::error::{Corruption, CorruptionReason};
use seawall::groups::{Error, GroupView};
use seawall::repair::Plan;
use serde_json::{Value, json};

use crate::output::say;
use crate::space_usage::{self, Kind};
use crate::{open_log_view, style};

const REJOIN: &str = "THIS RAFT REPLICA LOSES ENTRIES AND VOTES THAT IT HAD ACKNOWLEDGED. It must not vote or rejoin as the same \
                      node: remove it from its groups, and add it again under a new id";

/// The groups of a log after the repair.
pub(super) struct RemainingGroups {
    is_raft: bool,
    /// The incomplete groups, for which an open would fail.
    incomplete: Vec<String>,
    /// The id and last index of each complete group.
    last: Vec<(u64, u64)>,
    /// The error, if the groups could not be reconstructed from the remaining records.
    unread: Option<String>,
    /// The entries that were unreadable when a purge freed their segment, and that it replaced by
    /// tombstone records.
    tombstones: Vec<Corruption>,
}

impl RemainingGroups {
    /// Evaluates the groups that remain after the plan. `None` if the log has no groups.
    pub(super) fn of(dir: &Path, plan: &Plan) -> Option<RemainingGroups> {
        let log = open_log_view::decoding(plan.remaining());
        let kind = space_usage::kind(dir, &log);
        let read = match kind {
            Kind::Raft => of_raft(dir, &log),
            Kind::Groups => of_groups(&log),
            Kind::Records => return None,
        };
        let is_raft = space_usage::are_replicas(kind, &log);
        let ((last, incomplete), unread) = match read {
            Ok(read) => (read, None),
            Err(why) => (Default::default(), Some(why)),
        };
        Some(RemainingGroups { is_raft, incomplete, last, unread, tombstones: tombstones(&log) })
    }

    pub(super) fn tombstones(&self) -> &[Corruption] {
        &self.tombstones
    }

    pub(super) fn print(&self, loses: bool) {
        if loses {
            for (group, last) in &self.last {
                say!("group {group} ends at index {last}");
            }
            if self.is_raft {
                say!("{}", style::wrong(REJOIN));
            }
        }
        let what = if self.is_raft { "the Raft log" } else { "the groups" };
        for group in &self.incomplete {
            say!("{}", style::wrong(&format!("still incomplete in {what}: {group}")));
        }
        if let Some(why) = &self.unread {
            say!("the remaining records form no groups: {why}");
        }
    }

    pub(super) fn json(&self, loses: bool) -> Value {
        json!({
            "must_not_rejoin": self.is_raft && loses,
            "incomplete": self.incomplete,
            "unread": self.unread,
            "stay": self.last.iter().map(|(group, last)| json!({ "group": group, "last": last })).collect::<Vec<_>>(),
        })
    }
}

/// The last index of each complete group, and the problems of the others; or why there are no
/// groups.
type Read = Result<(Vec<(u64, u64)>, Vec<String>), String>;

fn tombstones(log: &seawall::LogView) -> Vec<Corruption> {
    let problems = GroupView::salvage(log).into_iter().flat_map(|(_, problems)| problems);
    let tombstone = |problem| match problem {
        Error::Log(seawall::Error::Corruption(c)) if c.reason == CorruptionReason::Tombstone => Some(*c),
        _ => None,
    };
    problems.filter_map(tombstone).collect()
}

fn of_groups(log: &seawall::LogView) -> Read {
    let (view, incomplete) = GroupView::with_incomplete(log).map_err(|e| e.to_string())?;
    let last = |id: &u64| view.last(*id).map(|last| (*id, last.index));
    let last = view.groups().iter().filter_map(last).collect();
    Ok((last, incomplete.iter().map(ToString::to_string).collect()))
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn of_raft(dir: &Path, log: &seawall::LogView) -> Read {
    use seawall::raft::RaftView;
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
    let last = |group: u64| view.recovered(group).map(|state| (group, state.last_index));
    Ok((view.groups().into_iter().filter(stays).filter_map(last).collect(), incomplete))
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn of_raft(_: &Path, _: &seawall::LogView) -> Read {
    Err("this build has no Raft layer".to_owned())
}
