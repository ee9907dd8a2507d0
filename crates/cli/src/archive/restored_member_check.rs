//! Checks the Raft members in a restored log.
//!
//! Safety does not depend on this module: unless the whole cluster is restored, the restore has
//! already marked the log as restored, so its Raft members neither vote nor campaign until they
//! have caught up. Opening the log here finds missing snapshots early, and counts the groups for
//! the operator.

use std::path::Path;

use seawall::LogView;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
use seawall::raft::{GroupStorage, RaftOptions};

use crate::failure::Failure;
use crate::open_log_view;
use crate::space_usage::{Kind, kind};

/// The outcome for the Raft groups of a restored log.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    /// The number of groups that do not vote until they have caught up.
    pub(super) waiting: usize,
    /// The groups whose snapshot is missing or corrupt.
    pub(super) lacking_snapshots: Vec<u64>,
    /// The log has groups whose codec or key is missing, so they were not counted.
    pub(super) are_unreadable: bool,
}

/// Checks the Raft groups of the restored log in `dir`. `is_raft` says whether it is a Raft log, if
/// the archive recorded that.
pub(super) fn prepare(dir: &Path, is_raft: Option<bool>) -> Result<Replicas, Failure> {
    let log = open_log_view::open_damaged(dir)?;
    let kind = if is_raft == Some(false) { Kind::Records } else { kind(dir, &log) };
    let is_raft = is_raft.unwrap_or(kind == Kind::Raft);
    let has_raft_layer = cfg!(any(feature = "raft-protobuf", feature = "raft-prost"));
    if is_raft && has_raft_layer {
        return prepare_groups(dir, log);
    }
    let is_readable = || has_raft_layer && crate::space_usage::can_read_groups(&log);
    let are_unreadable = (is_raft || kind == Kind::Groups) && !is_readable();
    Ok(Replicas { are_unreadable, ..Replicas::default() })
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn prepare_groups(_: &Path, _: LogView) -> Result<Replicas, Failure> {
    Err(Failure::Undone(crate::disabled_commands::hint("the Raft layer", "raft-protobuf")))
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn prepare_groups(dir: &Path, view: LogView) -> Result<Replicas, Failure> {
    let options = open_log_view::options_to_open(&view);
    drop(view);
    let log = match RaftOptions::new().wal(options).open(dir) {
        // An older release has let the application append records before its first group.
        Err(seawall::raft::Error::NotGroups { .. }) => return Ok(Replicas::default()),
        Err(seawall::raft::Error::Log(
            seawall::Error::UnknownCodec { .. } | seawall::Error::MissingKey { .. },
        )) => return Ok(Replicas { are_unreadable: true, ..Replicas::default() }),
        opened => opened?,
    };
    let groups: Vec<GroupStorage> = log.groups().into_iter().filter_map(|id| log.group(id)).collect();
    let lacking = groups.iter().filter(|group| group.snapshot_source().is_err());
    let lacking_snapshots = lacking.map(GroupStorage::id).collect();
    let is_waiting = |group: &&GroupStorage| group.recovered().forgotten.is_some();
    let waiting = groups.iter().filter(is_waiting).count();
    log.close()?;
    Ok(Replicas { waiting, lacking_snapshots, are_unreadable: false })
}
