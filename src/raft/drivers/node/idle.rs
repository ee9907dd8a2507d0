//! Tells whether a node has any use for ticks, so that a host of many groups can stop ticking it.

use ::raft::StateRole;

use super::Node;

impl Node {
    /// Whether this node is a leader or follower whose whole log is durable, committed and applied,
    /// and which has no transfer or repair in progress. A leader is not idle while it confirms a
    /// read, or while its log has a stalled disk call, because it may have to hand over.
    ///
    /// The ticks of an idle node serve only to send heartbeats and to detect silent peers. An
    /// application that detects failures for a whole host, and knows that the followers have caught
    /// up, may therefore stop ticking an idle group (*quiescence*), as `seawall-replica` does. That
    /// cannot affect safety, because no guarantee of a node depends on time. Keep driving the node
    /// after every other call, and ask again afterwards and from time to time: a scrubber may find
    /// corruption, and a disk may stall. Also keep ticking while you wait for a proposal or a read,
    /// whose deadlines expire only at ticks.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let raft = &self.raft;
        let log = &self.raft.raft_log;
        let has_settled_role = match raft.state {
            StateRole::Leader => {
                raft.lead_transferee.is_none()
                    && raft.pending_read_count() == 0
                    && self.outgoing.transfers.is_idle()
                    && !self.wal().is_busy()
            }
            StateRole::Follower => self.leader().is_some(),
            StateRole::Candidate | StateRole::PreCandidate => false,
        };
        has_settled_role
            && self.alive().is_ok()
            && self.wal().poisoned().is_none()
            && self.applying.applied == log.last_index()
            && self.persists.is_idle()
            && self.lost.known().is_none()
            && !self.is_installing()
            && !raft.has_ready()
            && self.out.is_empty()
            && !self.is_healing()
    }

    /// Frees the unused capacity of the node's queues, which adds up over many quiescent groups.
    #[doc(hidden)]
    pub fn shrink_to_fit(&mut self) {
        self.raft.shrink_to_fit();
        self.persists.shrink_to_fit();
        self.applying.shrink_to_fit();
        self.configurations.shrink_to_fit();
        self.proposals.shrink_to_fit();
        self.reads.shrink_to_fit();
    }
}
