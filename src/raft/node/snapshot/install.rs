//! Installs a snapshot for a durable state machine: in the state machine first, then in the log.
//!
//! ```text
//! raft has a pending snapshot
//!   └─> Announcing         the announcement is written to the log
//!         │ it is durable
//!         v
//!       InStateMachine     the node outputs Apply::Snapshot
//!         │ report_durably_applied
//!         v
//!       Installed          the Ready is taken, and the snapshot is installed in the log
//! ```
//!
//! The group takes no Ready until the state machine has installed the snapshot, because everything
//! in that Ready follows the snapshot. Other snapshots are rejected meanwhile. Ticks and all other
//! groups continue. Nothing has been acknowledged at this point.
//!
//! After a crash, the log may hold the announcement, and the state machine either has the snapshot
//! or does not. If it does not, nothing has changed and the leader sends a snapshot again. If it
//! does, [`GroupStorage::finish_snapshot`] completes the installation at the next start. The
//! opposite order would be unrecoverable: a log that starts after the state machine's position
//! lacks the entries to replay.
//!
//! [`GroupStorage::finish_snapshot`]: crate::raft::GroupStorage::finish_snapshot

use ::raft::eraftpb::SnapshotMetadata;
use ::raft::{Ready, Storage as _};

use super::incoming::IncomingSnapshot;
use crate::groups::Position;
use crate::raft::node::Node;
use crate::raft::node::apply::Apply;
use crate::raft::node::error::NodeResult;
use crate::raft::node::raw_node::Raw;
use crate::raft::{Error, SnapshotPolicy};
use crate::util::mutant::mutant;

/// The phase of a snapshot installation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft::node) enum Install {
    /// The announcement, a record that the state machine is about to install the snapshot, is being
    /// written to the log.
    Announcing,
    /// The state machine is installing the snapshot.
    InStateMachine,
    /// The state machine has installed the snapshot durably.
    Installed,
}

/// The next thing to write for a node.
#[allow(clippy::large_enum_variant)] // Short-lived: one value per drive.
pub(in crate::raft::node) enum Taken {
    Nothing,
    Ready(Ready),
    /// An announcement of this snapshot, which must be durable before the Ready is taken.
    Announcement(SnapshotMetadata),
}

impl Node {
    /// The earlier name of [`Node::report_applied`].
    ///
    /// # Errors
    /// As [`Node::report_applied`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `report_applied`")]
    pub fn applied(&mut self, index: u64) -> NodeResult<()> {
        self.report_applied(index)
    }

    /// The next Ready, unless the state machine must install a snapshot first.
    pub(in crate::raft::node) fn take_ready(&mut self) -> NodeResult<Taken> {
        self.finish_adoption()?;
        if let Some(snapshot) = self.raft.raft_log.unstable_snapshot()
            && mutant!(self.storage.snapshot_policy() == SnapshotPolicy::OnDemand, SnapshotOrder => false)
        {
            match self.install {
                None => {
                    self.install = Some(Install::Announcing);
                    return Ok(Taken::Announcement(snapshot.get_metadata().clone()));
                }
                Some(Install::Announcing | Install::InStateMachine) => return Ok(Taken::Nothing),
                Some(Install::Installed) => self.install = None,
            }
        }
        if !self.wants_ready() {
            return Ok(Taken::Nothing);
        }
        // Raft includes at least one committed entry in every Ready, so 1 is the lowest possible
        // limit.
        let most = if self.is_behind() { 1 } else { self.config.max_apply_size };
        self.with_raft(|raft| raft.ready_with(most)).map(Taken::Ready)
    }

    /// Whether a snapshot is being installed, so that nothing else may be written for the group.
    pub(in crate::raft::node) fn is_installing(&self) -> bool {
        self.install.is_some()
    }

    /// Hands the snapshot to the state machine, once its announcement (the log record that the
    /// state machine is about to install it) is durable.
    pub(in crate::raft::node) fn announced(&mut self) {
        let Some(snapshot) = self.raft.raft_log.unstable_snapshot() else { return };
        self.install = Some(Install::InStateMachine);
        self.proposals.passed(self.applying.handed_out, snapshot.get_metadata().index);
        let snapshot = IncomingSnapshot::new(snapshot, self.incoming.content(snapshot));
        self.hand_out(Apply::Snapshot(snapshot));
    }

    /// Answers heartbeats during a snapshot installation. The responses assert nothing about this
    /// node's log, and without them the leader might conclude that it has lost its quorum.
    pub(in crate::raft::node) fn answer_heartbeats(&mut self) -> NodeResult<()> {
        if !self.is_installing() {
            return Ok(());
        }
        let answers = self.with_raft(Raw::take_heartbeat_responses)?;
        self.out.messages.extend(answers);
        Ok(())
    }

    /// Reports that a durable state machine has **durably** applied everything up to `index`, so
    /// that it survives any process or machine crash. Implies [`Node::report_applied`].
    ///
    /// The log may then be compacted up to here ([`Node::compact`]); and a snapshot that was handed
    /// out ([`Apply::Snapshot`]) is installed in the log only after this report.
    ///
    /// # Errors
    /// As [`Node::report_applied`]; [`Error::SnapshotsAreKept`] in a group whose snapshots are kept
    /// beside the log.
    pub fn report_durably_applied(&mut self, index: u64) -> NodeResult<()> {
        self.alive()?;
        if self.storage.snapshot_policy() == SnapshotPolicy::Kept {
            return Err(Error::SnapshotsAreKept { group: self.group }.into());
        }
        if self.install == Some(Install::InStateMachine) && self.pending_snapshot_index() == Some(index) {
            // Raft is told the new applied index later, when the snapshot is durable in the log.
            self.install = Some(Install::Installed);
            self.applying.report(index);
        } else if index > self.applying.applied {
            self.report_applied(index)?;
        }
        self.applying.durable = self.applying.durable.max(Some(index));
        Ok(())
    }

    /// The durably applied index and its term, if the log has not recorded them yet.
    pub(in crate::raft::node) fn unstored_durable(&self) -> Option<Position> {
        let index = self.applying.durable?.min(self.applying.applied);
        let (stored, _) = self.storage.durably_applied()?;
        // While a snapshot is pending, configuration changes below its index are skipped, so the
        // applied index must not be stored: see `Node::stage_bookkeeping`.
        if self.is_installing() || self.pending_snapshot_index().is_some() || index <= stored {
            return None;
        }
        self.storage.term(index).ok().map(|term| Position { index, term })
    }
}
