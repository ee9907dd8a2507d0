//! Starting elections. Besides what raft needs
//! ([`InputGuard`](crate::raft::drivers::driving::input::InputGuard)), a node that has lost data,
//! whose disk has stalled or whose log is corrupt does not campaign.

use ::raft::StateRole;

use super::Node;
use super::error::{NodeError, NodeResult};
use super::raw_node::Raw;
use crate::raft::drivers::driving::guards;

impl Node {
    /// Starts an election now.
    ///
    /// # Errors
    /// [`NodeError::NotNow`] while entries or a snapshot are being written, or if this node is not
    /// a voter; [`NodeError::HasForgotten`] while it is recovering from the loss of acknowledged
    /// data.
    pub fn campaign(&mut self) -> NodeResult<()> {
        self.alive()?;
        if self.raft.state == StateRole::Leader {
            return Ok(());
        }
        if !self.lost.may_vote() {
            return Err(self.must_not_vote());
        }
        self.guard().check_is_voter().map_err(NodeError::of_refusal)?;
        if !self.may_campaign() {
            return Err(self.not_now());
        }
        self.with_raft(Raw::campaign)?.map_err(|e| self.raft_error(&e))
    }

    /// Bars this node from leading, or lifts the bar. A barred node steps down and starts no
    /// election, but still votes and follows.
    ///
    /// # Errors
    /// [`NodeError::Failed`].
    #[doc(hidden)]
    pub fn bar_from_leading(&mut self, is_barred: bool) -> NodeResult<()> {
        self.alive()?;
        self.is_barred = is_barred;
        if is_barred && self.raft.state != StateRole::Follower { self.step_down() } else { Ok(()) }
    }

    /// Whether raft may start an election now without panicking. `Raft::hup` also reads the
    /// committed entries above `applied`, which are missing until an incoming snapshot is durable
    /// and known to raft.
    pub(super) fn may_campaign(&self) -> bool {
        if !self.lost.may_vote() || self.is_stuck() || self.abstains() || self.is_barred {
            return false;
        }
        if self.is_writing_snapshot() || self.is_behind_its_snapshot() {
            return false;
        }
        self.guard().check_may_elect().is_ok()
    }

    /// Steps down to follower without changing the term.
    pub(super) fn step_down(&mut self) -> NodeResult<()> {
        self.with_raft(|raft| raft.become_follower(raft.term))
    }

    pub(super) fn is_only_voter(&self) -> bool {
        guards::is_only_voter(&self.raft)
    }

    /// The error for an election that the state of the log prevents.
    pub(super) fn not_now(&self) -> NodeError {
        let why = if self.is_stuck() {
            "the log is stuck: a write has been pending for an election timeout; retry when it completes, or at another member"
        } else if self.is_barred {
            "this node may not lead at present; campaign at another member"
        } else if self.abstains() {
            "this node has a corrupt entry that no peer has supplied yet; campaign at another member"
        } else {
            "the log is being written; drive the node and try again"
        };
        NodeError::NotNow { group: self.group, why }
    }
}
