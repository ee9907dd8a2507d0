//! A node's part in the installation of a snapshot for a durable state machine, which
//! [`Install`](crate::raft::drivers::driving::install::Install) orders.
//!
//! Other snapshots are rejected meanwhile. Ticks and all other groups continue.

use ::raft::eraftpb::SnapshotMetadata;
use ::raft::{Ready, Storage as _};

use super::incoming::IncomingSnapshot;
use crate::groups::Position;
use crate::raft::drivers::driving::install::Step;
use crate::raft::drivers::node::Node;
use crate::raft::drivers::node::apply::Apply;
use crate::raft::drivers::node::error::NodeResult;
use crate::raft::drivers::node::raw_node::Raw;
use crate::raft::{Error, SnapshotPolicy};

/// The next thing to write for a node.
#[allow(clippy::large_enum_variant)] // Short-lived: one value per drive.
pub(in crate::raft::drivers::node) enum Taken {
    Nothing,
    Ready(Ready),
    /// An announcement of this snapshot, which must be durable before the Ready is taken.
    Announcement(SnapshotMetadata),
}

impl Node {
    /// The next Ready, unless the state machine must install a snapshot first.
    pub(in crate::raft::drivers::node) fn take_ready(&mut self) -> NodeResult<Taken> {
        self.finish_adoption()?;
        if let Some(snapshot) = self.raft.raft_log.unstable_snapshot()
            && self.storage.snapshot_policy() == SnapshotPolicy::OnDemand
        {
            match self.install.next_step(snapshot) {
                Step::Announce => return Ok(Taken::Announcement(snapshot.get_metadata().clone())),
                Step::Wait => return Ok(Taken::Nothing),
                Step::TakeReady => {}
                Step::FinishOlder(_) => debug_assert!(false, "a node accepts one snapshot at a time"),
            }
        }
        if !self.wants_ready() {
            return Ok(Taken::Nothing);
        }
        // Raft includes at least one committed entry in every Ready, so 1 is the lowest possible
        // limit.
        let most =
            if self.is_behind() || self.is_committing_change() { 1 } else { self.config.max_apply_size };
        self.with_raft(|raft| raft.ready_with(most)).map(Taken::Ready)
    }

    /// Whether a snapshot is being installed, so that nothing else may be written for the group.
    pub(in crate::raft::drivers::node) fn is_installing(&self) -> bool {
        self.install.is_in_progress()
    }

    /// Hands the snapshot to the state machine, once its announcement (the log record that the
    /// state machine is about to install it) is durable.
    pub(in crate::raft::drivers::node) fn announced(&mut self) {
        let Some(snapshot) = self.raft.raft_log.unstable_snapshot() else { return };
        let is_pending = self.install.announced(snapshot);
        debug_assert!(is_pending, "a node accepts one snapshot at a time");
        self.proposals.passed(self.applying.handed_out, snapshot.get_metadata().index);
        let snapshot = IncomingSnapshot::new(snapshot, self.incoming.content(snapshot));
        self.hand_out(Apply::Snapshot(snapshot));
    }

    /// Answers heartbeats during a snapshot installation. The responses assert nothing about this
    /// node's log, and without them the leader might conclude that it has lost its quorum.
    pub(in crate::raft::drivers::node) fn answer_heartbeats(&mut self) -> NodeResult<()> {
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
        if self.install.in_database() == Some(index) {
            // Raft is told the new applied index later, when the snapshot is durable in the log.
            self.install.confirm(index);
            self.applying.report(index);
        } else if index > self.applying.applied {
            self.report_applied(index)?;
        }
        self.applying.durable = self.applying.durable.max(Some(index));
        Ok(())
    }

    /// The durably applied index and its term, if the log has not recorded them yet.
    pub(in crate::raft::drivers::node) fn unstored_durable(&self) -> Option<Position> {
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
