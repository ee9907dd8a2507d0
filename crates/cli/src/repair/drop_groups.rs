//! `seawall repair --drop-groups`: drops only the groups that need corrupt data.

use std::path::Path;
use std::sync::Arc;

use seawall::LogView;
use seawall::error::Corruption;
use seawall::groups::repair::{DropPlan, LostEntries};
use seawall::io::Disk;
use seawall::repair::Repaired;
use serde_json::{Value, json};

use super::args::Args;
use super::log_and_undo_dirs::{open, undo_dir};
use super::print::{print_done, print_problems};
use super::undo::with_undo_hint;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::space_usage::{self, Kind};
use crate::{open_log_view, style};

const REJOIN: &str = "THE DROPPED REPLICAS LOSE ENTRIES AND VOTES THAT THEY HAD ACKNOWLEDGED. This node must not vote or rejoin as the \
                      same node in those groups: remove it from them, and add it again under a new id";

/// The groups to drop and to keep.
struct Plan {
    are_replicas: bool,
    problems: Vec<Corruption>,
    dropped: Vec<Dropped>,
    stay: Vec<Survivor>,
    end_lsn: u64,
}

/// A group that stays.
struct Survivor {
    group: u64,
    /// The index of its last entry, if it ever had one.
    last: Option<u64>,
}

/// A dropped group, as text and as JSON.
struct Dropped {
    group: u64,
    /// Descriptions of the entries or snapshot that the group needs but that cannot be read.
    needs: Vec<String>,
    /// A description of the intact data that is dropped with it.
    rest: String,
    json: Value,
}

/// Returns the log's problems and, with --yes, the result of the repair.
pub(super) fn run(
    args: &Args,
    disk: &Arc<dyn Disk>,
    format: Format,
) -> Result<(Vec<Corruption>, Option<Repaired>), Failure> {
    // An error from opening the log is ignored here: planning the repair below reports it.
    let look = |log: LogView| {
        let kind = space_usage::kind(&args.dir, &log);
        (kind, space_usage::are_replicas(kind, &log))
    };
    let (kind, are_replicas) = open_log_view::open_damaged(&args.dir).map_or((Kind::Raft, true), look);
    let Outcome { plan, done } = match kind {
        Kind::Groups => of_groups(args, disk, are_replicas)?,
        Kind::Raft => of_raft(args, disk)?,
        Kind::Records => return Err(Failure::Undone(format!("{} holds no groups", args.dir.display()))),
    };
    if format == Format::Json {
        say!("{:#}", plan.document(done.as_ref()));
    } else {
        print_problems(&plan.problems);
        plan.print_groups();
        plan.print_end(args, done.as_ref());
    }
    Ok((plan.problems, done))
}

/// The impact of corruption on the groups.
pub(crate) struct Cost {
    /// The groups that need corrupt data.
    pub(crate) groups: Vec<u64>,
    /// The number of unaffected groups.
    pub(crate) others: usize,
}

/// Determines which groups need corrupt data. `None` if the affected groups cannot be determined,
/// so that --drop-groups does not apply.
pub(crate) fn cost(dir: &Path) -> Option<Cost> {
    let disk = open(dir).ok()?;
    match space_usage::kind(dir, &open_log_view::open_damaged(dir).ok()?) {
        Kind::Groups => {
            let plan = DropPlan::of(&disk, &open_log_view::options()).ok()?;
            let groups = plan.dropped().keys().copied().collect();
            Some(Cost { groups, others: plan.survivors().count() })
        }
        Kind::Raft => cost_of_raft(&disk),
        Kind::Records => None,
    }
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn cost_of_raft(disk: &Arc<dyn Disk>) -> Option<Cost> {
    use seawall::raft::RaftOptions;
    use seawall::raft::repair::DropPlan;
    let plan = DropPlan::of(disk, &RaftOptions::new().wal(open_log_view::options())).ok()?;
    let groups = plan.dropped().iter().map(|dropped| dropped.group).collect();
    Some(Cost { groups, others: plan.survivors().len() })
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn cost_of_raft(_: &Arc<dyn Disk>) -> Option<Cost> {
    None
}

/// The plan and, with --yes, the result of the repair.
struct Outcome {
    plan: Plan,
    done: Option<Repaired>,
}

fn of_groups(args: &Args, disk: &Arc<dyn Disk>, are_replicas: bool) -> Result<Outcome, Failure> {
    let plan = DropPlan::of(disk, &open_log_view::options())?;
    let dropped = plan.dropped().iter().map(|(group, lost)| {
        let indexes = plan.indexes(*group).unwrap_or_default();
        Dropped {
            group: *group,
            needs: needs(lost),
            rest: format!("all entries from index {} to below {}, its state", indexes.start, indexes.end),
            json: json!({
                "group": group,
                "entries": entries(lost),
                "first": indexes.start,
                "end": indexes.end,
            }),
        }
    });
    let survivor =
        |group| Survivor { group, last: plan.indexes(group).and_then(|indexes| indexes.end.checked_sub(1)) };
    let seen = Plan {
        are_replicas,
        problems: plan.problems().to_vec(),
        dropped: dropped.collect(),
        stay: plan.survivors().map(survivor).collect(),
        end_lsn: plan.end_lsn().get(),
    };
    let done = match args.yes {
        true => {
            let undo_dir = undo_dir(args)?;
            Some(with_undo_hint(args, || plan.apply(undo_dir.as_ref()))?)
        }
        false => None,
    };
    Ok(Outcome { plan: seen, done })
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn of_raft(args: &Args, disk: &Arc<dyn Disk>) -> Result<Outcome, Failure> {
    use seawall::raft::RaftOptions;
    use seawall::raft::repair::DropPlan;
    let plan = DropPlan::of(disk, &RaftOptions::new().wal(open_log_view::options()))?;
    let seen = Plan {
        are_replicas: true,
        problems: plan.problems().to_vec(),
        dropped: plan.dropped().iter().map(raft_group).collect(),
        stay: plan
            .survivors()
            .iter()
            .map(|(group, state)| Survivor { group: *group, last: Some(state.last_index) })
            .collect(),
        end_lsn: plan.end_lsn().get(),
    };
    let done = match args.yes {
        true => {
            let undo_dir = undo_dir(args)?;
            Some(with_undo_hint(args, || plan.apply(undo_dir.as_ref()))?)
        }
        false => None,
    };
    Ok(Outcome { plan: seen, done })
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn of_raft(_: &Args, _: &Arc<dyn Disk>) -> Result<Outcome, Failure> {
    Err(Failure::Undone("this build has no Raft layer".to_owned()))
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn raft_group(dropped: &seawall::raft::repair::Dropped) -> Dropped {
    let state = &dropped.state;
    let mut needs = needs(&dropped.entries);
    needs.extend(dropped.snapshot.iter().map(|s| {
        format!(
            "it needs its snapshot at index {} (term {}), which cannot be read: {}",
            s.index, s.term, s.reason
        )
    }));
    let snapshot =
        state.snapshot.map_or(String::new(), |(index, _)| format!(", its snapshot at index {index}"));
    Dropped {
        group: dropped.group,
        needs,
        rest: format!(
            "entries {} to {}, commit {}, term {}, its vote, its members{snapshot}",
            state.first_index, state.last_index, state.commit, state.term
        ),
        json: json!({
            "group": dropped.group,
            "entries": entries(&dropped.entries),
            "snapshot": dropped.snapshot.map(|s| json!({ "index": s.index, "term": s.term, "reason": s.reason.to_string() })),
            "first": state.first_index,
            "last": state.last_index,
            "commit": state.commit,
            "term": state.term,
            "vote": state.vote,
        }),
    }
}

fn needs(lost: &[LostEntries]) -> Vec<String> {
    let text = |e: &LostEntries| {
        format!("it needs entries {} to {} (term {}), which cannot be read", e.first, e.last, e.term)
    };
    lost.iter().map(text).collect()
}

fn entries(lost: &[LostEntries]) -> Vec<Value> {
    lost.iter().map(|e| json!({ "first": e.first, "last": e.last, "term": e.term })).collect()
}

impl Plan {
    fn print_groups(&self) {
        for dropped in &self.dropped {
            let title = style::heading(&format!("group {} is dropped", dropped.group));
            say!("{title}: {}", dropped.needs.join("; "));
            say!("  everything else it has is dropped as well: {}", dropped.rest);
        }
        if !self.dropped.is_empty() {
            say!("{} groups stay, with everything they have", self.stay.len());
            if self.are_replicas {
                say!("{}", style::wrong(REJOIN));
            }
        }
    }

    fn print_end(&self, args: &Args, done: Option<&Repaired>) {
        match done {
            Some(done) if done.undo_dir.is_some() => {
                print_done(args, done);
                say!(
                    "the corruption remains in its segment until a purge frees it; `verify` reports it until then"
                );
            }
            _ if self.dropped.is_empty() && !self.problems.is_empty() => {
                say!(
                    "no group needs the corrupt data: none is dropped, nothing was changed, and a purge will free the segment"
                );
            }
            _ if self.dropped.is_empty() => {}
            _ => say!("nothing was changed; add --yes to apply"),
        }
    }

    /// The same JSON as for the other repair modes, with the dropped groups filled in.
    fn document(&self, done: Option<&Repaired>) -> Value {
        let stay = self.stay.iter();
        json!({
            "done": done.is_some_and(|d| d.undo_dir.is_some()),
            "problems": self.problems,
            // An open fails only for corruption that cannot be attributed to individual groups.
            "opens_as_it_is": true,
            "end_lsn": self.end_lsn,
            "footers": [],
            "files": [],
            "superblock": null,
            "loss": null,
            "groups": {
                "must_not_rejoin": self.are_replicas && !self.dropped.is_empty(),
                "incomplete": [],
                "unread": null,
                "stay": stay.map(|Survivor { group, last }| json!({ "group": group, "last": last })).collect::<Vec<_>>(),
            },
            "dropped": self.dropped.iter().map(|dropped| &dropped.json).collect::<Vec<_>>(),
            "undo_dir": done.and_then(|d| d.undo_dir.as_ref()).map(|undo_dir| undo_dir.display().to_string()),
            "copied": done.map(|d| d.copied.clone()),
            "written": null,
        })
    }
}
