//! The checks before a `ReadyLoop` starts, and the position at which it starts.

use ::raft::Config;
use ::raft::eraftpb::Snapshot;

use crate::raft::drivers::driving::guards::wait_until_durable;
use crate::raft::store::raft_shared::Drive;
use crate::raft::{Error, GroupStorage, Result, StartProblem};

/// Checks that raft may start on this group with this configuration, and claims the group.
pub(super) fn claim(config: &Config, storage: &GroupStorage) -> Result<Drive> {
    storage.shared().check_opener()?;
    let group = storage.id();
    let refuse = |problem| Error::CannotStart { group, problem };
    // Raft's own check doubles `election_tick`, and overflows.
    if config.max_election_tick == 0 && config.election_tick > usize::MAX / 2 {
        return Err(refuse(StartProblem::InvalidConfig { why: "election_tick is out of range".to_owned() }));
    }
    config.validate().map_err(|e| invalid_config(group, &e))?;
    if let Some(owner) = storage.log().node_id().filter(|owner| *owner != config.id) {
        return Err(refuse(StartProblem::OtherNode { configured: config.id, owner }));
    }
    if storage.recovered().forgotten.is_some() {
        return Err(refuse(StartProblem::LostData));
    }
    let drive = storage.shared().drive(group).ok_or(refuse(StartProblem::AlreadyDriven))?;
    wait_until_durable(storage)?;
    Ok(drive)
}

pub(super) fn invalid_config(group: u64, error: &::raft::Error) -> Error {
    Error::CannotStart { group, problem: StartProblem::InvalidConfig { why: error.to_string() } }
}

/// The group's snapshot, if a state machine that has applied the entry at `applied` is behind it.
/// If the group streams its snapshots, the data is left in the file.
pub(super) fn snapshot_to_restore(storage: &GroupStorage, applied: u64) -> Result<Option<Snapshot>> {
    if storage.recovered().snapshot.is_none_or(|(index, _)| index <= applied) {
        return Ok(None);
    }
    if !storage.shared().providers().streams(storage.id()) {
        return storage.snapshot_data();
    }
    let Some(source) = storage.snapshot_source()? else { return Ok(None) };
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = source.index();
    metadata.term = source.term();
    metadata.set_conf_state(source.conf_state().clone());
    Ok(Some(snapshot))
}
