//! Installs a snapshot in a state machine that is durable by itself: the state machine first, then the log.
//!
//! ```text
//!   raft has a snapshot
//!     └─> Announcing ──(notice durable)──> WithProgram ──(durably applied)──> Installed ──> its Ready is taken
//!             log: notice                    out: Apply::Snapshot               in: report_durably_applied
//! ```
//!
//! The group takes no Ready until the state machine has the snapshot, because everything in it comes after the snapshot;
//! another snapshot is refused meanwhile. Ticks continue, and so do all other groups. Nothing was promised.
//!
//! After a crash the log is at the notice, or behind it, and the state machine either has the snapshot or not. If not,
//! nothing happened, and the leader sends one again. If so, [`GroupStorage::finish_snapshot`] completes it at the next
//! start. The other order could not be completed: a log that begins behind its state machine's position has nothing to
//! replay.
//!
//! [`GroupStorage::finish_snapshot`]: crate::raft::GroupStorage::finish_snapshot

use ::raft::eraftpb::SnapshotMetadata;
use ::raft::{Ready, Storage as _};

use super::incoming::IncomingSnapshot;
use crate::raft::node::Node;
use crate::raft::node::apply::Apply;
use crate::raft::node::error::NodeResult;
use crate::raft::node::raw_node::Raw;
use crate::raft::{Error, SnapshotPolicy};
use crate::util::mutant::mutant;

/// How far the installation of raft's snapshot is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft::node) enum Install {
    /// The notice is being written.
    Announcing,
    /// The state machine is installing it.
    WithProgram,
    /// The state machine has it, durably.
    Installed,
}

/// What a node may take from raft.
#[allow(clippy::large_enum_variant)] // It exists for a moment, once per drive.
pub(in crate::raft::node) enum Taken {
    Nothing,
    Ready(Ready),
    /// A notice of this snapshot must be written first.
    Notice(SnapshotMetadata),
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

    /// The next Ready, unless a snapshot must be installed before.
    pub(in crate::raft::node) fn take_ready(&mut self) -> NodeResult<Taken> {
        let program_is_first = self.storage.snapshot_policy() == SnapshotPolicy::OnDemand;
        if let Some(snapshot) = self.raft.raft_log.unstable_snapshot()
            && mutant!(program_is_first, SnapshotOrder => false)
        {
            match self.install {
                None => {
                    self.install = Some(Install::Announcing);
                    return Ok(Taken::Notice(snapshot.get_metadata().clone()));
                }
                Some(Install::Announcing | Install::WithProgram) => return Ok(Taken::Nothing),
                Some(Install::Installed) => self.install = None,
            }
        }
        if !self.wants_ready() {
            return Ok(Taken::Nothing);
        }
        // Whatever else a Ready is for, raft puts at least one committed entry into it.
        let most = if self.is_behind() { 1 } else { self.config.max_apply_size };
        self.with_raft(|raft| raft.ready_with(most)).map(Taken::Ready)
    }

    /// Whether a snapshot is being installed, so that nothing else may be written for the group.
    pub(in crate::raft::node) fn is_installing(&self) -> bool {
        self.install.is_some()
    }

    /// The notice is durable: the state machine's turn.
    pub(in crate::raft::node) fn announced(&mut self) {
        let Some(snapshot) = self.raft.raft_log.unstable_snapshot() else { return };
        self.install = Some(Install::WithProgram);
        self.proposals.passed(self.applying.handed_out, snapshot.get_metadata().index);
        let snapshot = IncomingSnapshot::new(snapshot, self.incoming.content(snapshot));
        self.hand_out(Apply::Snapshot(snapshot));
    }

    /// Answers heartbeats while a snapshot is being installed: they say nothing about this node's log, and without them
    /// a leader may believe that it has lost its quorum.
    pub(in crate::raft::node) fn answer_heartbeats(&mut self) -> NodeResult<()> {
        if !self.is_installing() {
            return Ok(());
        }
        let answers = self.with_raft(Raw::take_heartbeat_answers)?;
        self.out.messages.extend(answers);
        Ok(())
    }

    /// Reports that the state machine, which is durable by itself, has **durably** applied everything up to `index`: it
    /// will be there after any crash of the process or the machine. Includes [`Node::report_applied`].
    ///
    /// The log may then be compacted up to here ([`Node::compact`]); and a snapshot that was handed out
    /// ([`Apply::Snapshot`]) is installed in the log only after this report.
    ///
    /// # Errors
    /// As [`Node::report_applied`]; [`Error::SnapshotsAreKept`] in a group whose snapshots are kept beside the log.
    pub fn report_durably_applied(&mut self, index: u64) -> NodeResult<()> {
        self.alive()?;
        if self.storage.snapshot_policy() == SnapshotPolicy::Kept {
            return Err(Error::SnapshotsAreKept { group: self.group }.into());
        }
        if self.install == Some(Install::WithProgram) && self.coming_snapshot() == Some(index) {
            // Raft is told when the log has it.
            self.install = Some(Install::Installed);
            self.applying.report(index);
        } else if index > self.applying.applied {
            self.report_applied(index)?;
        }
        self.applying.durable = self.applying.durable.max(Some(index));
        Ok(())
    }

    /// What the log does not know to be durably applied yet.
    pub(in crate::raft::node) fn unstored_durable(&self) -> Option<(u64, u64)> {
        let index = self.applying.durable?.min(self.applying.applied);
        let (stored, _) = self.storage.durably_applied()?;
        // Configuration changes below a snapshot that is coming in are skipped: see `Node::stage_bookkeeping`.
        if self.is_installing() || self.coming_snapshot().is_some() || index <= stored {
            return None;
        }
        self.storage.term(index).ok().map(|term| (index, term))
    }
}
