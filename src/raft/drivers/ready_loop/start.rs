//! Starts raft on a group, at the position of its state machine.

use std::sync::Arc;

use ::raft::eraftpb::{Snapshot, SnapshotMetadata};
use ::raft::{Config, RawNode};
use slog::Logger;

use super::ReadyLoop;
use super::checkpoint_requests::CheckpointRequests;
use super::clock::Clock;
use super::input::snapshot_request::SnapshotRequest;
use super::snapshots::outgoing::Outgoing;
use super::writer::ReadyWriter;
#[cfg(doc)]
use crate::raft::Error;
use crate::raft::store::raft_shared::Drive;
use crate::raft::store::storage::Face;
use crate::raft::{GroupStorage, Result, SafeStorage, SnapshotPolicy, StartProblem};

/// The bytes of entries in one piece of work, unless the application has set a limit.
pub(in crate::raft) const MAX_APPLY_SIZE: u64 = 16 << 20;

/// The state machine at the start.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct StateMachine {
    /// The last entry that it contains.
    pub(in crate::raft) index: u64,
    /// That entry's term, if the state machine knows it. The log must then agree.
    pub(in crate::raft) term: Option<u64>,
    /// Whether it first gets the group's snapshot, if that is newer.
    pub(in crate::raft) restores: bool,
}

/// # Starting
impl ReadyLoop {
    /// Raft's configuration for the member with this id. Four fields differ from raft's defaults:
    ///
    /// | field | value | with raft's default |
    /// |---|---|---|
    /// | `max_uncommitted_size` | 256 MiB | a leader without a quorum keeps appending entries that it cannot commit |
    /// | `check_quorum` | on | such a leader does not step down |
    /// | `pre_vote` | on | a member that was cut off forces an election when it returns |
    /// | `max_size_per_msg` | 1 MiB | each message has one entry, so a lagging member catches up slowly |
    ///
    /// A follower's `campaign` then does not take over from a live leader. Call
    /// `RawNode::transfer_leader` instead.
    #[must_use]
    pub fn config(id: u64) -> Config {
        Config {
            max_uncommitted_size: 256 << 20,
            check_quorum: true,
            pre_vote: true,
            max_size_per_msg: 1 << 20,
            ..Config::new(id)
        }
    }

    /// Starts raft on a group that keeps its snapshots beside the log, which is the default. Begin
    /// with [`ReadyLoop::config`].
    ///
    /// `config.applied` is the index of the last entry that the state machine contains, so leave it
    /// at 0 for a state machine in memory. If the group has a newer snapshot, the first work is to
    /// restore it. The committed entries after that follow, in pieces of at most
    /// `config.max_committed_size_per_ready` bytes, or 16 MiB if that is not set.
    ///
    /// # Errors
    /// [`Error::CannotStart`]; the errors of [`GroupStorage::start_from`]; [`Error::Log`] if the
    /// snapshot cannot be read.
    pub fn start(
        config: &Config,
        storage: GroupStorage,
        logger: &Logger,
    ) -> Result<(RawNode<SafeStorage>, ReadyLoop)> {
        let drive = Arc::new(storage.claim(config, false)?);
        if storage.snapshot_policy() == SnapshotPolicy::OnDemand {
            return Err(storage.cannot_start(StartProblem::NeedsPosition));
        }
        let state = StateMachine { index: config.applied, term: None, restores: true };
        ReadyLoop::start_at(state, Face::ReadyLoop, config, storage, logger, drive)
    }

    /// Starts raft on a group whose state machine is a database, which creates snapshots
    /// [on demand](SnapshotPolicy::OnDemand).
    ///
    /// `position` has the index and term of the last entry that the database contains, and the
    /// members of the last snapshot that it installed, if there was one. `config.applied` is
    /// ignored.
    ///
    /// # Errors
    /// [`Error::CannotStart`]; the errors of [`GroupStorage::start_from`].
    pub fn start_durable(
        config: &Config,
        storage: GroupStorage,
        logger: &Logger,
        position: &SnapshotMetadata,
    ) -> Result<(RawNode<SafeStorage>, ReadyLoop)> {
        let drive = Arc::new(storage.claim(config, false)?);
        if storage.snapshot_policy() == SnapshotPolicy::Kept {
            return Err(storage.cannot_start(StartProblem::KeepsSnapshots));
        }
        storage.check_provider()?;
        storage.finish_announced(position)?;
        let state = StateMachine { index: position.index, term: Some(position.term), restores: false };
        ReadyLoop::start_at(state, Face::ReadyLoop, config, storage, logger, drive)
    }

    /// Starts raft on a group that `GroupStorage::claim` has granted.
    pub(in crate::raft) fn start_at(
        state: StateMachine,
        face: Face,
        config: &Config,
        storage: GroupStorage,
        logger: &Logger,
        drive: Arc<Drive>,
    ) -> Result<(RawNode<SafeStorage>, ReadyLoop)> {
        storage.wait_until_durable()?;
        let restore = if state.restores { snapshot_to_restore(&storage, state.index)? } else { None };
        let (start, _commit) = match (restore.as_ref().map(Snapshot::get_metadata), state.term) {
            (Some(snapshot), _) => storage.submit_start(snapshot.index, snapshot.term)?,
            (None, Some(term)) => storage.submit_start(state.index, term)?,
            (None, None) => {
                let term = storage.read()?.term(state.index).unwrap_or(0);
                storage.submit_start(state.index, term)?
            }
        };
        let mut config = Config { applied: start.applied, ..config.clone() };
        if config.max_committed_size_per_ready == ::raft::NO_LIMIT {
            config.max_committed_size_per_ready = MAX_APPLY_SIZE;
        }
        let mut raw = storage.new_raw_node(&config, Some(face), logger)?;
        let mut requests = CheckpointRequests::default();
        if face == Face::ReadyLoop {
            storage.shared().log().start_purger()?;
            requests = CheckpointRequests::new(&storage, start.applied);
        }
        let ready_loop = ReadyLoop {
            writer: ReadyWriter::start(&mut raw, storage, face, state.index, restore, &start.conf_changes)?,
            requests,
            is_drained: false,
            clock: Clock::default(),
            outgoing: Outgoing::default(),
            snapshot_request: SnapshotRequest::default(),
            unsaved: Vec::new(),
            saving: None,
            deferred: None,
            _answers_from_memory: raw.mut_store().answer_from_memory(),
            drive,
        };
        Ok((raw, ready_loop))
    }
}

/// The group's snapshot, if a state machine that has applied the entry at `applied` is behind it.
/// If the group streams its snapshots, the data is left in the file.
fn snapshot_to_restore(storage: &GroupStorage, applied: u64) -> Result<Option<Snapshot>> {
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
