//! Checks the Raft members in a restored log.
//!
//! Safety does not depend on this module: unless the whole cluster is restored, the restore has
//! already marked the log as restored, so its Raft members neither vote nor campaign until they
//! have caught up. Opening the log here finds missing snapshots early, and counts the groups for
//! the operator.

use std::path::Path;

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
use seawall::raft::{GroupStorage, RaftLog, RaftOptions};

use crate::failure::Failure;
use crate::open_log_view;
use crate::space_usage::{Kind, kind};

/// The outcome for the Raft groups of a restored log.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    /// The number of groups that do not vote until they have caught up.
    pub(super) waiting: usize,
    /// The number of groups that were removed because this node is not a member.
    pub(super) removed: usize,
    /// The groups whose snapshot is missing or corrupt.
    pub(super) lacking_snapshots: Vec<u64>,
    /// The log has groups whose codec or key is missing, so they were not counted.
    pub(super) are_unreadable: bool,
}

/// Checks the Raft groups of the restored log in `dir`. `is_raft` says whether it is a Raft log, if
/// the archive recorded that. `cluster` is the id of the node that the log is for, if the whole
/// cluster is being restored.
pub(super) fn prepare(dir: &Path, is_raft: Option<bool>, cluster: Option<u64>) -> Result<Replicas, Failure> {
    let log = open_log_view::open_damaged(dir)?;
    let kind = if is_raft == Some(false) { Kind::Records } else { kind(dir, &log) };
    let is_raft = is_raft.unwrap_or(kind == Kind::Raft);
    let has_raft_layer = cfg!(any(feature = "raft-protobuf", feature = "raft-prost"));
    let is_readable = || has_raft_layer && crate::space_usage::can_read_groups(&log);
    if (is_raft || kind == Kind::Groups) && !is_readable() {
        return match cluster {
            None => Ok(Replicas { are_unreadable: true, ..Replicas::default() }),
            Some(_) => Err(Failure::Undone(
                "--whole-cluster must read the Raft groups, and lacks their key, their codec or the Raft \
                 layer. For an encrypted log, add --key-file. Otherwise restore from the application, as the \
                 guide's chapter on restoring Raft members shows"
                    .to_owned(),
            )),
        };
    }
    drop(log);
    match cluster {
        _ if is_raft => prepare_groups(dir, cluster),
        None => Ok(Replicas::default()),
        Some(_) => {
            Err(Failure::Undone("--whole-cluster is for logs of Raft groups, and this is not one".to_owned()))
        }
    }
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn prepare_groups(_: &Path, _: Option<u64>) -> Result<Replicas, Failure> {
    Err(Failure::Undone(crate::disabled_commands::hint("the Raft layer", "raft-protobuf")))
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn prepare_groups(dir: &Path, cluster: Option<u64>) -> Result<Replicas, Failure> {
    let options = open_log_view::options_to_open(&open_log_view::open_damaged(dir)?);
    let log = match RaftOptions::new().wal(options).open(dir) {
        // An older release has let the application append records before its first group.
        Err(seawall::raft::Error::NotGroups { .. }) => return Ok(Replicas::default()),
        opened => opened?,
    };
    let groups: Vec<GroupStorage> = log.groups().into_iter().filter_map(|id| log.group(id)).collect();
    let lacking = groups.iter().filter(|group| group.snapshot_source().is_err());
    let lacking_snapshots = lacking.map(GroupStorage::id).collect();
    let removed = cluster.map_or(Ok(0), |node| remove_foreign(&log, &groups, node))?;
    let is_waiting = |group: &&GroupStorage| cluster.is_none() && group.recovered().forgotten.is_some();
    let waiting = groups.iter().filter(is_waiting).count();
    log.close()?;
    Ok(Replicas { waiting, removed, lacking_snapshots, are_unreadable: false })
}

/// Removes the groups that this node is not a member of.
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn remove_foreign(log: &RaftLog, groups: &[GroupStorage], node: u64) -> Result<usize, Failure> {
    let is_member = |group: &&GroupStorage| {
        let conf = group.recovered().conf_state;
        [&conf.voters, &conf.voters_outgoing, &conf.learners, &conf.learners_next]
            .iter()
            .any(|ids| ids.contains(&node))
    };
    let foreign: Vec<u64> = groups.iter().filter(|group| !is_member(group)).map(GroupStorage::id).collect();
    if foreign.len() == groups.len() {
        return Err(Failure::Undone(format!(
            "node {node} is a member of none of these groups: list them with `seawall groups`"
        )));
    }
    foreign.iter().try_for_each(|id| log.remove_group_without_tombstone(*id))?;
    let has_lost_data = |group: &&GroupStorage| is_member(group) && group.recovered().forgotten.is_some();
    if let Some(group) = groups.iter().find(has_lost_data) {
        return Err(Failure::Undone(format!(
            "in group {} the archived node was itself catching up after a data loss: use another node's \
             archive, or another time",
            group.id()
        )));
    }
    Ok(foreign.len())
}
