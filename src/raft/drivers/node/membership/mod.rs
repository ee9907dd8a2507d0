//! Configuration changes: checked when proposed, applied in order, and stored for the next start.

pub(super) mod joining;
pub(super) mod removed;

use std::time::Duration;

use ::raft::eraftpb::{ConfChangeV2, ConfState, Entry};

use super::error::{NodeError, NodeResult};
use super::proposal::Proposal;
use super::status::Membership;
use super::{Node, trace};
use crate::groups::Position;
use crate::raft::drivers::driving::changes::{ChangeProblem, check_change, try_change};
use crate::raft::store::codec::conf_change::{decode_change, encode_change};

impl Node {
    /// Proposes a change of the group's members. It takes effect on each node when that node
    /// reports the entry as applied; the handle completes when this node has done so.
    ///
    /// An empty change leaves a joint configuration. It is refused outside one, and any other
    /// change is refused inside one.
    ///
    /// # Example
    ///
    /// ```
    /// use std::time::Duration;
    /// use seawall::raft::raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
    /// use seawall::raft::{Node, NodeResult, Proposal};
    ///
    /// /// `AddLearnerNode` adds a learner, `AddNode` promotes it, and `RemoveNode` removes a member.
    /// fn change(leader: &mut Node, id: u64, kind: ConfChangeType) -> NodeResult<Proposal> {
    ///     let mut single = ConfChangeSingle::default();
    ///     single.node_id = id;
    ///     single.set_change_type(kind);
    ///     let mut change = ConfChangeV2::default();
    ///     change.set_changes(vec![single].into());
    ///     leader.propose_conf_change(change, Duration::from_secs(5))
    /// }
    /// ```
    ///
    /// # Errors
    /// [`NodeError::ConfChangeRefused`] for a change that raft would silently turn into an empty
    /// entry, that does not fit the configuration, or that removes or demotes this leader (raft
    /// 0.7.0 panics when a removed leader commits again: transfer leadership first); otherwise as
    /// [`Node::propose`].
    pub fn propose_conf_change(&mut self, change: ConfChangeV2, timeout: Duration) -> NodeResult<Proposal> {
        self.check_leader()?;
        self.check_change(&change)?;
        let context = self.proposals.next_context();
        // Do not encode a change with an oversized context just to measure it: that would copy the
        // context.
        if change.context.len() as u64 > self.config.max_entry_size {
            self.check_proposal(context.as_bytes(), &change.context)?;
        }
        self.check_proposal(context.as_bytes(), &encode_change(&change))?;
        self.propose_entry(context, timeout, |raft, context| raft.propose_conf_change(context, change))
    }

    /// The group's configuration in effect at this node.
    #[must_use]
    pub fn conf_state(&self) -> ConfState {
        self.raft.prs().conf().to_conf_state()
    }

    /// The index of the last configuration change that this node has applied, or of a later
    /// snapshot that it has installed.
    #[doc(hidden)]
    #[must_use]
    pub fn conf_state_index(&self) -> u64 {
        self.configurations.newest_index()
    }

    /// The index of a snapshot that was received or is being written.
    pub(super) fn pending_snapshot_index(&self) -> Option<u64> {
        let snapshot = self.raft.raft_log.unstable_snapshot();
        snapshot.as_ref().map(|snapshot| snapshot.get_metadata().index)
    }

    fn check_change(&self, change: &ConfChangeV2) -> NodeResult<()> {
        let why = match check_change(&self.raft, change) {
            Ok(()) => return Ok(()),
            Err(ChangeProblem::DoesNotFit(e)) => {
                format!("{e}; check `Node::conf_state`, and propose a change that fits it")
            }
            Err(problem) => problem.to_string(),
        };
        Err(NodeError::ConfChangeRefused { group: self.group, why })
    }

    /// The configuration after applying this entry next. A change that does not fit has no effect.
    pub(super) fn configuration_after(&self, entry: &Entry) -> ConfState {
        let changed = decode_change(entry).ok().and_then(|change| try_change(&self.raft, &change).ok());
        changed.unwrap_or_else(|| self.raft.prs().conf().to_conf_state())
    }

    /// Applies a committed configuration change in raft, and queues the resulting ConfState to be
    /// stored with the next batch.
    pub(super) fn change_configuration(&mut self, entry: &Entry) -> NodeResult<()> {
        // The configuration from a snapshot, or one stored before a restart, may already include
        // this change. Raft adopts a received snapshot's configuration before the snapshot is
        // written and recorded in `self.configurations`.
        if entry.index <= self.configurations.newest_index().max(self.pending_snapshot_index().unwrap_or(0)) {
            return Ok(());
        }
        let was_member = self.membership() != Membership::None;
        match self.with_raft(|raft| raft.apply_change(entry))? {
            Ok(state) => {
                trace::event!(info, group = self.group, index = entry.index, "configuration changed");
                self.configurations.push(entry.index, state);
            }
            Err(why) => {
                self.proposals.rejected(Position { index: entry.index, term: entry.term }, &why.to_string());
            }
        }
        self.note_removal(was_member);
        Ok(())
    }

    /// Reports the node's removal, if its new configuration is the first without it.
    pub(super) fn note_removal(&mut self, was_member: bool) {
        if was_member && self.membership() == Membership::None {
            self.out.removed = true;
            self.reads.removed(self.group, &mut self.out.failed_reads);
        }
    }

    /// This node's membership under the configuration currently in effect on it.
    #[doc(hidden)]
    #[must_use]
    pub fn membership(&self) -> Membership {
        let raft = &self.raft;
        match raft.prs().get(self.config.id) {
            None => Membership::None,
            Some(_) if raft.promotable() => Membership::Voter,
            Some(_) => Membership::Learner,
        }
    }
}
