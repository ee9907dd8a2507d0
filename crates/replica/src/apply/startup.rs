//! Brings a state machine and its group's log together before the node starts.

use std::sync::Arc;

use seawall::raft::raft::Storage as _;
use seawall::raft::{Error as StoreError, GroupStorage, SnapshotPolicy, SnapshotSource};

use super::error::ApplyError;
use super::replicated_state::ReplicatedState;
use crate::application::state_machine::StateMachine;
use crate::context::Context;

/// Why a replica cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartupError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("its state cannot be loaded: {0}")]
    State(#[from] ApplyError),
    #[error("uses on-demand snapshots, which only a replica with a durable state machine supports")]
    NotDurable,
    #[error(
        "has a database at index {applied}, but its log starts after index {log_start}, and it has neither a \
         snapshot nor another member. Is it the right database? Otherwise restore a newer copy of it"
    )]
    LostDatabase { applied: u64, log_start: u64 },
}

/// Recovers the state, and gives the group the host's snapshot policy. Blocks.
pub(crate) fn recover_state<M: StateMachine>(
    context: &Arc<Context>,
    storage: &GroupStorage,
    machine: M,
) -> Result<ReplicatedState<M>, StartupError> {
    let group = storage.id();
    let mut state = ReplicatedState::recover(group, context, machine)?;
    if storage.snapshot_policy() == SnapshotPolicy::OnDemand && !state.is_durable() {
        return Err(StartupError::NotDurable);
    }
    if let Some(snapshot) = state.installed_snapshot()
        && storage.recovered().announced == Some((snapshot.index, snapshot.term))
    {
        // After a kill, the snapshot may be only in the page cache. The log cannot take it back.
        state.sync()?;
        storage.finish_snapshot(&snapshot)?;
    }
    if state.applied().index > storage.recovered().last_index && context.inventory.is_rebuilt(group) {
        state.await_snapshot();
    }
    state.restore(later_snapshot(context, storage, state.applied().index)?)?;
    let applied = state.applied().index;
    let log_start = storage.recovered().first_index.saturating_sub(1);
    if applied < log_start
        && storage.snapshot_policy() == SnapshotPolicy::OnDemand
        && !has_peers(context, storage)
    {
        return Err(StartupError::LostDatabase { applied, log_start });
    }
    if state.is_on_demand() {
        state.view()?.map(drop).ok_or(ApplyError::NoView)?;
        state.sync()?;
    }
    set_policy(storage, if state.is_on_demand() { SnapshotPolicy::OnDemand } else { SnapshotPolicy::Kept })?;
    Ok(state)
}

fn has_peers(context: &Context, storage: &GroupStorage) -> bool {
    let conf = storage.conf_state();
    conf.voters.iter().chain(&conf.learners).any(|id| *id != context.id)
}

/// The group's snapshot file, if it is above `applied` and can be used.
fn later_snapshot(
    context: &Context,
    storage: &GroupStorage,
    applied: u64,
) -> Result<Option<SnapshotSource>, StoreError> {
    // A failed load would leave the state machine half changed, so a snapshot that a peer could
    // replace is verified in full before it is loaded.
    let can_fetch = has_peers(context, storage);
    match storage.recovered().snapshot {
        Some((index, _)) if index <= applied => Ok(None),
        _ if can_fetch && storage.find_corrupt_snapshot()?.is_some() => Ok(None),
        _ => storage.snapshot_source(),
    }
}

fn set_policy(storage: &GroupStorage, policy: SnapshotPolicy) -> Result<(), StoreError> {
    if storage.snapshot_policy() == policy {
        return Ok(());
    }
    let log = storage.log();
    let mut batch = log.batch();
    match policy {
        SnapshotPolicy::Kept => batch.keep_snapshots(storage.id())?,
        SnapshotPolicy::OnDemand => {
            // The node raises this index, together with the members that belong to it.
            let start = storage.recovered().first_index.saturating_sub(1);
            batch.snapshots_on_demand(storage.id(), start, storage.term(start).unwrap_or(0))?;
        }
    }
    log.commit(batch).map(drop)
}
