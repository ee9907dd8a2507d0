//! Saving snapshots of the state machine, and compacting the log.

pub(super) mod incoming;
pub(super) mod install;
pub(super) mod outgoing;
pub(super) mod retained_entries;

use ::raft::eraftpb::ConfState;

use super::Node;
use super::error::{NodeError, NodeResult};
use super::raw_node::Raw;
use crate::raft::{GroupStorage, SnapshotPolicy, SnapshotSink};

/// Saves one snapshot of the state machine, on any thread, because writing it must not delay ticks.
///
/// It carries the configuration as of its index, which only the node knows.
#[must_use = "the snapshot is only saved by `save`, or by `sink` and its `finish`"]
pub struct SnapshotWriter {
    storage: GroupStorage,
    index: u64,
    conf_state: ConfState,
}

impl std::fmt::Debug for SnapshotWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotWriter")
            .field("group", &self.storage.id())
            .field("index", &self.index)
            .finish()
    }
}

impl SnapshotWriter {
    /// The index at which the state machine's data must be taken.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Saves the state machine's data as of [`SnapshotWriter::index`]. It is durable when this
    /// returns.
    ///
    /// # Errors
    /// Errors of the store; nothing is changed.
    pub fn save(self, data: impl AsRef<[u8]>) -> NodeResult<()> {
        Ok(self.storage.save_snapshot(self.index, self.conf_state, data)?)
    }

    /// The same as [`SnapshotWriter::save`].
    #[doc(hidden)]
    pub fn save_to_free_space(self, data: &[u8]) -> crate::raft::Result<()> {
        self.storage.save_snapshot(self.index, self.conf_state, data)
    }

    /// Returns a sink for streaming data that does not fit into memory. The snapshot is durable
    /// when [`SnapshotSink::finish`](crate::raft::SnapshotSink::finish) returns.
    ///
    /// # Errors
    /// Errors of the store; nothing is changed.
    pub fn sink(self) -> NodeResult<SnapshotSink> {
        Ok(self.storage.snapshot_sink(self.index, &self.conf_state)?)
    }
}

impl Node {
    /// Prepares a snapshot as of `index`, which must be applied. The writer can be moved to another
    /// thread.
    ///
    /// The writer captures the index and the membership. Its `sink` is a `Write` that buffers one
    /// chunk, and the snapshot exists only once `finish` returns. `GroupStorage::snapshot_source`
    /// is the matching `Read`: it returns only verified bytes, and stays readable if a newer
    /// snapshot replaces it. The old file is then deleted later
    /// (`RaftLog::remove_obsolete_snapshots`).
    ///
    /// # Errors
    /// [`NodeError::BadIndex`] for an index that is not applied, that is below the newest snapshot
    /// or the start of the log, or whose configuration is no longer known.
    pub fn snapshot_writer(&mut self, index: u64) -> NodeResult<SnapshotWriter> {
        self.alive()?;
        let recovered = self.storage.recovered();
        let applied = self.applying.applied;
        let refuse = |why: String| NodeError::BadIndex { group: self.group, what: "snapshot", index, why };
        if index > applied || index == 0 {
            return Err(refuse(format!("the state machine has applied 1 to {applied}; choose one of these")));
        }
        if self.raft.lacks_state() || applied < self.healing.already_applied {
            return Err(refuse(
                "the state machine is not at that index; wait until the repair has finished".to_owned(),
            ));
        }
        if let Some(coming) = self.pending_snapshot_index() {
            return Err(refuse(format!(
                "a leader's snapshot at {coming} is being received; choose an index above it when it is applied"
            )));
        }
        if let Some((newest, _)) = recovered.snapshot.filter(|(newest, _)| *newest >= index)
            && self.storage.as_group().corrupt_file().is_none()
        {
            return Err(refuse(format!(
                "the newest snapshot is at {newest}; keep that one, or choose an index above it"
            )));
        }
        let lowest = recovered.first_index.saturating_sub(1).max(self.configurations.known_from());
        if index < lowest {
            return Err(refuse(format!(
                "the entries it needs are kept from {lowest} on; choose an index from there on"
            )));
        }
        let conf_state = match self.configurations.at(index) {
            Some(state) => state.clone(),
            None => {
                return Err(refuse("its configuration is no longer known; choose a higher index".to_owned()));
            }
        };
        // The store accepts a snapshot only at an index that it knows to be applied.
        if self.storage.applied().0 < index {
            self.write_bookkeeping(None)?;
        }
        Ok(SnapshotWriter { storage: self.storage.clone(), index, conf_state })
    }

    /// Whether the application saves a snapshot, or syncs its state machine, when the output asks.
    pub(super) fn saves_on_request(&self) -> bool {
        self.config.syncs_on_request || self.storage.snapshot_policy() == SnapshotPolicy::Kept
    }

    /// Saves a snapshot of the state machine as of `index` on this thread. It is durable when this
    /// returns, and the call blocks until then; [`Node::snapshot_writer`] lets another thread do
    /// the work.
    ///
    /// # Errors
    /// As [`Node::snapshot_writer`], and errors of the store.
    pub fn save_snapshot(&mut self, index: u64, data: impl AsRef<[u8]>) -> NodeResult<()> {
        self.snapshot_writer(index)?.save(data)
    }

    /// Removes entries up to and including `index`, and returns the last index removed. It may
    /// remove fewer, because entries that follow an outgoing snapshot are retained for its receiver
    /// ([`NodeConfig::hold_for_snapshots`](super::NodeConfig::hold_for_snapshots)). Peers that need
    /// removed entries get a snapshot.
    ///
    /// # Example
    ///
    /// ```
    /// # use raft::eraftpb::ConfState;
    /// use std::time::Duration;
    /// use seawall::raft::{Node, NodeConfig, RaftOptions};
    ///
    /// /// Entries to keep before the snapshot. A member that lags further is sent the snapshot.
    /// const BEHIND: u64 = 100;
    ///
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let log = RaftOptions::new().node_id(1).open(dir.path())?;
    /// # let storage = log.create_group(7, ConfState::from((vec![1], vec![])))?;
    /// # let mut node = Node::new(NodeConfig::new(1), storage)?;
    /// # node.campaign()?;
    /// let mut count = 0u64;                                     // the state machine counts commands
    /// let mut snapshot_at = 0;
    /// # let mut proposed = 0;
    /// # while count < 500 {
    /// let out = node.wait_durable()?;
    /// for apply in out.apply {
    ///     count += apply.commands().count() as u64;
    ///     let applied = apply.last().0;
    ///     node.report_applied(applied)?;
    ///     if applied >= snapshot_at + 2 * BEHIND {
    ///         node.save_snapshot(applied, count.to_le_bytes())?; // waits for the disk
    ///         node.compact(applied - BEHIND)?;
    ///         snapshot_at = applied;
    ///     }
    /// }
    /// # while node.is_leader() && proposed < 500 { drop(node.propose(b"x".to_vec(), Duration::from_secs(5))?); proposed += 1; }
    /// # }
    /// # assert!(snapshot_at > 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`NodeError::BadIndex`] for an index that is not applied or that no durable snapshot covers;
    /// with a durable state machine, for an index that was not reported as durably applied.
    pub fn compact(&mut self, index: u64) -> NodeResult<u64> {
        self.alive()?;
        let applied = self.applying.applied;
        let refuse = |why: String| NodeError::BadIndex { group: self.group, what: "compaction", index, why };
        if index > applied {
            return Err(refuse(format!(
                "the state machine has applied up to {applied}; apply first, or compact less"
            )));
        }
        let recovered = self.storage.recovered();
        let covered = match self.storage.snapshot_policy() {
            SnapshotPolicy::OnDemand => {
                let durable = self.applying.durable.unwrap_or(0);
                if index > durable {
                    return Err(refuse(format!(
                        "the state machine has durably applied up to {durable}; report more as durable first, or compact less"
                    )));
                }
                durable
            }
            SnapshotPolicy::Kept => recovered.snapshot.map_or(0, |(index, _)| index),
        };
        if index > covered {
            return Err(refuse(format!(
                "the newest durable snapshot is at {covered}; save one first, or compact less"
            )));
        }
        let index = self.compactable(index);
        if index < recovered.first_index || self.is_installing() || self.pending_snapshot_index().is_some() {
            return Ok(recovered.first_index.saturating_sub(1));
        }
        self.write_bookkeeping(Some(index))?;
        // Let raft see the new first index.
        self.with_raft(Raw::refresh)?;
        self.configurations.forget_below(covered);
        Ok(index)
    }
}
