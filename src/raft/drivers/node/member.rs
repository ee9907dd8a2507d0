//! `Member`: a node's `RawNode` with its loop, and the output that they have produced.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ::raft::eraftpb::{Message, SnapshotMetadata};
use ::raft::{INVALID_ID, Raft, RawNode, StateRole};

use super::config::NodeConfig;
use super::disk_stall::DiskStall;
use super::error::{NodeError, NodeResult};
use super::output::Output;
use super::snapshot::outgoing::OutgoingSnapshot;
use super::trace;
use crate::groups::Position;
use crate::groups::raft_interface::is_unreadable;
use crate::raft::drivers::ready_loop::guards::is_only_voter;
use crate::raft::drivers::ready_loop::start::StateMachine;
use crate::raft::store::raft_shared::Drive;
use crate::raft::store::storage::Face;
use crate::raft::{Error, GroupStorage, ReadyLoop, Result, SafeStorage, SnapshotData, SnapshotPolicy};

/// What the node's own calls and its repairs both work on.
pub(super) struct Member {
    pub(super) config: NodeConfig,
    pub(super) raw: RawNode<SafeStorage>,
    pub(super) stall: DiskStall,
    /// The output for the next `drive`.
    pub(super) out: Output,
    /// The index of a snapshot that a transfer has found to be corrupt, or 0.
    corrupt_snapshot: Arc<AtomicU64>,
    /// Declared last, because it has the exclusive right to drive the group.
    pub(super) core: ReadyLoop,
}

/// Starting.
impl Member {
    /// Starts raft for the state machine that `config` describes. A node that repairs itself may
    /// start it elsewhere:
    ///
    /// * **Above it,** at the compaction point, if the state machine is too far behind because the
    ///   snapshot is corrupt, or its database was lost. It then needs a peer's snapshot.
    /// * **Below it,** if an entry that the state machine already has is corrupt, and may be a
    ///   configuration change that the log has not recorded. The node reads those entries again,
    ///   without handing them out.
    pub(super) fn start(
        config: NodeConfig,
        storage: &GroupStorage,
        drive: &Arc<Drive>,
    ) -> NodeResult<Member> {
        prepare_start(&config, storage)?;
        let start = |state| {
            let logger = trace::logger(storage.id());
            ReadyLoop::start_at(state, Face::Node, &config.raft, storage.clone(), &logger, Arc::clone(drive))
        };
        let start_at = |index| start(StateMachine { index, term: None, restores: false });
        let Position { index, term } = config.applied.unwrap_or_default();
        let is_behind = storage.recovered().snapshot.is_some_and(|(snapshot, _)| snapshot > index);
        let is_corrupt = config.repairs && is_behind && storage.find_corrupt_snapshot()?.is_some();
        let restores = !config.retains_entries && !is_corrupt;
        let (mut raw, mut core) = match start(StateMachine { index, term: Some(term), restores }) {
            Err(Error::AppliedOutOfRange { lowest, .. })
                if index < lowest
                    && (is_corrupt || config.syncs_on_request)
                    && has_peers(&config, storage) =>
            {
                start_at(lowest)?
            }
            Err(Error::Log(e))
                if config.repairs && is_unreadable(&e) && storage.configured_through() < index =>
            {
                if index > storage.hard_state().commit {
                    let mut batch = storage.log().batch();
                    batch.set_commit(storage.id(), index)?;
                    storage.log().commit(batch)?;
                }
                start_at(storage.configured_through())?
            }
            started => started?,
        };
        if config.repairs {
            raw.mut_store().stop_at_corruption();
        }
        core.set_transfer_limits(config.transfers);
        let out = Output::of(storage.id());
        Ok(Member { config, raw, stall: DiskStall::default(), out, corrupt_snapshot: Arc::default(), core })
    }
}

/// Whether there is a member from which this one would repair itself.
fn has_peers(config: &NodeConfig, storage: &GroupStorage) -> bool {
    let members = storage.conf_state();
    let mut all = members.voters.iter().chain(&members.learners).chain(&members.voters_outgoing);
    config.repairs && all.any(|peer| *peer != config.raft.id)
}

/// Stores what `config` declares about the time before this start.
fn prepare_start(config: &NodeConfig, storage: &GroupStorage) -> NodeResult<()> {
    let group = storage.id();
    let refuse = |what: &str| Err(NodeError::InvalidConfig { group, what: what.to_owned() });
    if storage.snapshot_policy() == SnapshotPolicy::OnDemand {
        let announced = storage.recovered().announced;
        match (config.applied, &config.conf_state) {
            (Some(at), Some(members)) => {
                let mut position = SnapshotMetadata { index: at.index, term: at.term, ..Default::default() };
                position.set_conf_state((**members).clone());
                storage.finish_announced(&position)?;
            }
            (Some(at), None) if announced != Some((at.index, at.term)) => {}
            _ => {
                return refuse(
                    "the group has a durable state machine (snapshots on demand): pass its position and its members \
                     with `NodeConfig::state_machine`",
                );
            }
        }
    }
    let recovered = storage.recovered();
    if config.is_restored && recovered.forgotten.is_none() {
        let members = &recovered.conf_state;
        if members.voters.iter().chain(&members.voters_outgoing).all(|id| *id == config.raft.id) {
            return refuse(
                "restored_from_backup needs another voter that has not lost data, but this node is the only voter; \
                 start it without that option",
            );
        }
        storage.shared().log().mark_restored(&[group]).map_err(Error::from)?;
    }
    Ok(())
}

impl Member {
    #[inline]
    pub(super) fn raft(&self) -> &Raft<SafeStorage> {
        &self.raw.raft
    }

    #[inline]
    pub(super) fn storage(&self) -> &GroupStorage {
        self.core.storage()
    }

    pub(super) fn id(&self) -> u64 {
        self.raw.raft.id
    }

    pub(super) fn group(&self) -> u64 {
        self.out.group
    }

    pub(super) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub(super) fn is_only_voter(&self) -> bool {
        is_only_voter(self.raft())
    }

    pub(super) fn not_now(&self, why: &'static str) -> NodeError {
        NodeError::NotNow { group: self.group(), why }
    }

    /// Steps down to follower without changing the term.
    pub(super) fn step_down(&mut self) {
        self.raw.raft.become_follower(self.raw.raft.term, INVALID_ID);
    }

    /// Whether the log has stalled, so that this node must not lead.
    pub(super) fn is_stuck(&self) -> bool {
        self.stall.is_stuck(self.config.ticks_until_stuck(), &self.core)
    }

    /// Whether a write of this size would not block.
    pub(super) fn can_write(&mut self, bytes: u64) -> bool {
        !self.is_stuck() && self.core.has_buffer_space(&self.raw, bytes)
    }

    /// Whether the application saves a snapshot, or syncs its state machine, when the output asks.
    fn saves_on_request(&self) -> bool {
        self.config.syncs_on_request || self.core.applying().durable.is_none()
    }

    /// Asks the application for a snapshot at `index` or above.
    pub(super) fn want_snapshot(&mut self, index: u64) {
        if self.saves_on_request() {
            self.out.wanted_snapshot = self.out.wanted_snapshot.max(Some(index));
        }
    }

    /// Stores a database's durable position, beyond which no snapshot is offered. Usually another
    /// write stores it, but an idle group has none.
    pub(super) fn store_durable_position(&mut self) -> Result<()> {
        match self.core.compact(&self.raw, 0) {
            Err(e) if e.is_full() => Ok(()),
            stored => stored,
        }
    }

    /// Outputs a snapshot for a peer.
    pub(super) fn send_snapshot(&mut self, mut message: Message, data: SnapshotData) {
        if self.config.retains_entries {
            message.commit = data.file_index().unwrap_or(0);
        }
        self.out.snapshots.push(OutgoingSnapshot::new(message, data, Arc::clone(&self.corrupt_snapshot)));
    }

    /// The index of a snapshot that a transfer has found to be corrupt since the last call.
    pub(super) fn take_corrupt_snapshot(&self) -> Option<u64> {
        Some(self.corrupt_snapshot.swap(0, Ordering::Relaxed)).filter(|index| *index != 0)
    }

    pub(super) fn has_found_corruption(&self) -> bool {
        self.corrupt_snapshot.load(Ordering::Relaxed) != 0
    }

    /// Compacts up to `index`, which a durable snapshot covers, but keeps the entries that the
    /// receivers of snapshots need. Returns the last index removed.
    pub(super) fn compact(&mut self, index: u64) -> Result<u64> {
        let index = index.min(self.core.keeps_from(&self.raw).unwrap_or(index));
        if index >= self.storage().recovered().first_index {
            self.core.compact(&self.raw, index)?;
        }
        Ok(self.storage().recovered().first_index.saturating_sub(1))
    }
}
