//! Checks and recovery steps that run before a node starts.

use ::raft::eraftpb::{ConfState, SnapshotMetadata};

use super::config::NodeConfig;
use super::error::{NodeError, NodeResult};
use crate::groups::Position;
use crate::raft::{GroupStorage, SnapshotPolicy};

/// Checks that the group has another voter. A node that was restored from a backup waits for a
/// leader and cannot elect itself.
pub(super) fn check_others_can_vote(config: &NodeConfig, members: &ConfState, group: u64) -> NodeResult<()> {
    let mut voters = members.get_voters().iter().chain(members.get_voters_outgoing());
    if voters.any(|id| *id != config.id) {
        return Ok(());
    }
    let what = "restored_from_backup needs another voter that has not lost data, but this node is the \
                only voter; start it without that option"
        .to_owned();
    Err(NodeError::InvalidConfig { group, what })
}

/// Completes a snapshot installation that a crash interrupted after the state machine had installed
/// the snapshot and before the log had.
pub(super) fn finish_snapshot(config: &NodeConfig, storage: &GroupStorage) -> NodeResult<()> {
    let group = storage.id();
    if storage.snapshot_policy() == SnapshotPolicy::Kept {
        return Ok(());
    }
    let Some(Position { index, term }) = config.applied else {
        let what = "the group has a durable state machine (snapshots on demand): pass its position with \
                    `NodeConfig::state_machine`"
            .to_owned();
        return Err(NodeError::InvalidConfig { group, what });
    };
    if storage.recovered().announced != Some((index, term)) {
        // If the state machine is ahead of the log, `start_from` rejects it and reports the log's
        // bounds.
        return Ok(());
    }
    let Some(conf_state) = config.conf_state.as_deref() else {
        let what = format!(
            "the state machine has installed the snapshot at {index}, and the log has not: pass the snapshot's \
             members with `NodeConfig::state_machine`"
        );
        return Err(NodeError::InvalidConfig { group, what });
    };
    let mut metadata = SnapshotMetadata::default();
    metadata.index = index;
    metadata.term = term;
    metadata.set_conf_state(conf_state.clone());
    storage.finish_snapshot(&metadata)?;
    Ok(())
}
