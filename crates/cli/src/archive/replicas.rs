//! What the replicas in a restored log may do. Raft counts on every vote and every acknowledgement, and a restored replica has forgotten some.

use std::path::Path;

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
use seawall::raft::{GroupStorage, RaftLog, RaftOptions};

use crate::failure::Failure;
use crate::usage::{Kind, kind};
use crate::view;

/// What became of the replicas of Raft groups in a restored log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Replicas {
    /// Number of groups that do not vote until they are up to date.
    pub(super) waiting: usize,
    /// Number of groups that this node is no member of.
    pub(super) removed: usize,
}

/// Prepares the replicas in a log that nobody has used since it was restored. `cluster` is the node that it is for if all nodes begin anew with
/// this log.
pub(super) fn prepare(at: &Path, cluster: Option<u64>) -> Result<Replicas, Failure> {
    match (kind(at, &view::open_damaged(at)?), cluster) {
        (Kind::Raft, _) => prepare_groups(at, cluster),
        (_, None) => Ok(Replicas::default()),
        (_, Some(_)) => {
            Err(Failure::Undone("--whole-cluster is for logs of Raft groups, and this is none".to_owned()))
        }
    }
}

/// Otherwise its replicas would vote.
#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn prepare_groups(_: &Path, _: Option<u64>) -> Result<Replicas, Failure> {
    Err(Failure::Undone("this build has no Raft layer, which a log of Raft groups needs".to_owned()))
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn prepare_groups(at: &Path, cluster: Option<u64>) -> Result<Replicas, Failure> {
    let log = RaftOptions::new().wal(view::options()).open(at)?;
    let groups: Vec<GroupStorage> = log.groups().into_iter().filter_map(|id| log.group(id)).collect();
    groups.iter().try_for_each(check_snapshot)?;
    let replicas = match cluster {
        Some(node) => Replicas { removed: remove_foreign(&log, &groups, node)?, waiting: 0 },
        None => Replicas { removed: 0, waiting: log.declare_restored()?.len() },
    };
    log.close()?;
    Ok(replicas)
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn check_snapshot(group: &GroupStorage) -> Result<(), Failure> {
    group.snapshot_source().map(drop).map_err(|e| {
        Failure::Undone(format!(
            "group {} needs a snapshot that the archive does not have, because the node ended before it was saved. Choose another second, or one of the moments \
             that were saved: {e}",
            group.id()
        ))
    })
}

/// Removes the groups that this node is no member of.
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
            "node {node} is a member of none of these groups: look at them with `seawall groups`"
        )));
    }
    foreign.iter().try_for_each(|id| log.remove_group(*id))?;
    let has_forgotten = |group: &&GroupStorage| is_member(group) && group.recovered().forgotten.is_some();
    if let Some(group) = groups.iter().find(has_forgotten) {
        return Err(Failure::Undone(format!(
            "in group {} the archived node itself was waiting for others at that moment: take the archive of another node, or another time",
            group.id()
        )));
    }
    Ok(foreign.len())
}
