//! `NodeStatus`: a point-in-time view of a node, for operators and monitoring.

use std::fmt;

use ::raft::eraftpb::ConfState;
use ::raft::{ProgressState, StateRole, Storage as _};

use super::Node;
use crate::raft::Forgotten;

/// A node's role in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
pub enum Role {
    /// Replicates entries from a leader.
    Follower,
    /// Is running a pre-vote.
    PreCandidate,
    /// Is requesting votes.
    Candidate,
    /// Is the leader.
    Leader,
}

impl From<StateRole> for Role {
    fn from(role: StateRole) -> Self {
        match role {
            StateRole::Follower => Role::Follower,
            StateRole::PreCandidate => Role::PreCandidate,
            StateRole::Candidate => Role::Candidate,
            StateRole::Leader => Role::Leader,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        })
    }
}

/// How a leader replicates to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
pub enum PeerState {
    /// One message at a time, to find where the peer's log matches.
    Probe,
    /// Entries are pipelined.
    Replicate,
    /// A snapshot is being sent.
    Snapshot,
}

impl From<ProgressState> for PeerState {
    fn from(state: ProgressState) -> Self {
        match state {
            ProgressState::Probe => PeerState::Probe,
            ProgressState::Replicate => PeerState::Replicate,
            ProgressState::Snapshot => PeerState::Snapshot,
        }
    }
}

impl fmt::Display for PeerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            PeerState::Probe => "probe",
            PeerState::Replicate => "replicate",
            PeerState::Snapshot => "snapshot",
        })
    }
}

/// A node's membership in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
pub enum Membership {
    /// A voting member.
    Voter,
    /// A member that replicates entries but does not vote.
    Learner,
    /// Not a member: the node is waiting to be added, or was removed.
    None,
}

/// A leader's information about one member, itself included.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct PeerStatus {
    /// The member's id.
    pub id: u64,
    /// The highest index that the member is known to have durably.
    pub matched: u64,
    /// The next index to send.
    pub next: u64,
    /// How entries are sent to the member.
    pub state: PeerState,
    /// Whether sending to the member is paused.
    pub paused: bool,
    /// Whether the member was heard from within the last election timeout.
    pub recent_active: bool,
    /// The index of the snapshot being sent to the member; 0 without one.
    pub pending_snapshot: u64,
    /// Bytes read so far from the latest snapshot sent to this peer. `None` once the peer has
    /// caught up.
    pub snapshot_bytes: Option<u64>,
}

/// An entry that a node cannot read, and is trying to repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct CorruptEntry {
    /// Its index.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// Whether the state machine needs the entry, and all other members have replied that they have
    /// neither an intact copy nor a snapshot that covers it.
    pub is_lost: bool,
}

/// The state of a node; displays as a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct NodeStatus {
    /// The node's id.
    pub id: u64,
    /// The group's id.
    pub group: u64,
    /// The node's role.
    pub role: Role,
    /// The id of the leader, if this node knows one.
    pub leader: Option<u64>,
    /// The current term.
    pub term: u64,
    /// The node that this node voted for in this term.
    pub vote: Option<u64>,
    /// The last index known to be committed.
    pub commit: u64,
    /// The last index that the state machine reported as applied.
    pub applied: u64,
    /// The last index handed to the state machine to be applied.
    pub handed_out: u64,
    /// The first index still in the log.
    pub first: u64,
    /// The last index in raft's log, including entries not yet submitted to the write-ahead log.
    pub last: u64,
    /// The last index readable from the write-ahead log, durable or not.
    pub visible: u64,
    /// The last index that is on the device.
    pub durable: u64,
    /// The number of proposals whose outcome is not known yet.
    pub pending_proposals: usize,
    /// Batches submitted and not known to be durable.
    pub in_flight: usize,
    /// Set if the node has lost acknowledged data: the position it must reach before it votes or
    /// campaigns again.
    pub forgotten: Option<Forgotten>,
    /// Whether the node's log writes have been stalled for
    /// [`NodeConfig::stuck_tick`](super::NodeConfig::stuck_tick) ticks, so that the node must not
    /// lead.
    pub stuck: bool,
    /// The index of a snapshot that a durable state machine is installing. Until that is done, the
    /// log may end below [`NodeStatus::commit`].
    pub installing: Option<u64>,
    /// Whether the node is a voter, a learner, or not a member.
    pub membership: Membership,
    /// Whether the node has failed and is inactive.
    pub failed: bool,
    /// Information about the members, if this node is the leader.
    pub peers: Vec<PeerStatus>,
    /// A committed index at which a leader's log has contradicted this node's since it started
    /// ([`NodeError::Diverged`](super::NodeError::Diverged)).
    pub diverged: Option<u64>,
    /// The first 100 corrupt entries as of the last tick, with
    /// [`NodeConfig::repair_from_peers`](super::NodeConfig::repair_from_peers).
    pub corrupt: Vec<CorruptEntry>,
    /// Whether the node's snapshot was corrupt at startup, so that the node applies nothing until
    /// it receives a snapshot from a peer.
    pub awaits_snapshot: bool,
    /// Corrupt entries that the node has replaced since it started.
    pub repaired: u64,
}

impl fmt::Display for NodeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = |id: Option<u64>| id.map_or_else(|| "-".to_owned(), |id| id.to_string());
        write!(
            f,
            "node {} group {}: {}{} term {} leader {} vote {} | commit {} applied {} handed out {} | \
             log {}..{} visible {} durable {} | proposals {} in flight {}",
            self.id,
            self.group,
            self.role,
            if self.failed {
                " (failed)"
            } else if self.stuck {
                " (stuck)"
            } else if self.membership == Membership::None {
                " (not a member)"
            } else {
                ""
            },
            self.term,
            known(self.leader),
            known(self.vote),
            self.commit,
            self.applied,
            self.handed_out,
            self.first,
            self.last,
            self.visible,
            self.durable,
            self.pending_proposals,
            self.in_flight,
        )?;
        if let Some(Forgotten { index, is_final, .. }) = self.forgotten {
            let least = if is_final { "" } else { "at least " };
            write!(f, " | has forgotten: does not vote before it has {least}{index} again")?;
        }
        if let Some(index) = self.diverged {
            write!(f, " | DIVERGED from the leader at committed index {index}")?;
        }
        if self.awaits_snapshot {
            f.write_str(" | its snapshot is corrupt: waits for a peer's")?;
        }
        for (n, CorruptEntry { index, term, is_lost }) in self.corrupt.iter().enumerate() {
            let lead = if n == 0 { " | corrupt entries:" } else { "," };
            let lost = if *is_lost { ", LOST" } else { "" };
            write!(f, "{lead} {index} (term {term}{lost})")?;
        }
        for peer in &self.peers {
            write!(
                f,
                "\n  peer {:>3}  {:<9}  matched {:>8}  next {:>8}{}{}",
                peer.id,
                peer.state,
                peer.matched,
                peer.next,
                if peer.paused { "  paused" } else { "" },
                if peer.recent_active { "" } else { "  silent" },
            )?;
            if peer.pending_snapshot != 0 {
                write!(f, "  snapshot {}", peer.pending_snapshot)?;
            }
            if let Some(bytes) = peer.snapshot_bytes {
                write!(f, "  sent {bytes} bytes")?;
            }
        }
        Ok(())
    }
}

impl Node {
    /// Whether this node leads its group, as far as it knows.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.failed.is_none() && self.member.is_leader()
    }

    /// The index of the last entry in this node's log, which may not be written yet. It is
    /// [`NodeStatus::last`] without the cost of a whole status.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        if self.storage().shared().is_here() { self.member.raft().raft_log.last_index() } else { 0 }
    }

    /// [`NodeStatus::term`] without the cost of a whole status.
    #[doc(hidden)]
    #[must_use]
    pub fn term(&self) -> u64 {
        self.member.raft().term
    }

    /// The group's configuration in effect at this node.
    #[must_use]
    pub fn conf_state(&self) -> ConfState {
        self.member.raft().prs().conf().to_conf_state()
    }

    /// The index of the last configuration change that this node has applied, or of a later
    /// snapshot that it has installed.
    #[doc(hidden)]
    #[must_use]
    pub fn conf_state_index(&self) -> u64 {
        self.member.core.members().newest_index()
    }

    /// Whether this node has applied its removal, and waits for a leader to confirm it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.member.core.members().removal.unconfirmed().is_some()
    }

    /// This node's membership under the configuration currently in effect on it.
    #[doc(hidden)]
    #[must_use]
    pub fn membership(&self) -> Membership {
        let raft = self.member.raft();
        match raft.prs().get(raft.id) {
            None => Membership::None,
            Some(_) if raft.promotable() => Membership::Voter,
            Some(_) => Membership::Learner,
        }
    }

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
        let member = &self.member;
        let raft = member.raft();
        let wal = self.storage().shared().wal();
        let has_settled_role = match raft.state {
            StateRole::Leader => {
                raft.lead_transferee.is_none()
                    && raft.pending_read_count() == 0
                    && member.core.transfers().is_idle()
                    && !wal.is_busy()
            }
            StateRole::Follower => self.leader().is_some(),
            StateRole::Candidate | StateRole::PreCandidate => false,
        };
        has_settled_role
            && self.storage().shared().is_here()
            && self.failed.is_none()
            && !wal.has_stopped()
            && member.core.applying().applied == raft.raft_log.last_index()
            && member.core.is_settled(&member.raw)
            && member.out.is_empty()
            && !self.healing.has_work(member)
    }

    /// Whether committed entries remain that the state machine can apply without a peer's snapshot.
    /// Cheaper than [`Node::status`].
    #[doc(hidden)]
    #[must_use]
    pub fn has_entries_to_apply(&self) -> bool {
        self.member.core.applying().applied < self.member.raft().raft_log.committed
            && !self.healing.awaits_snapshot()
    }

    /// The present state of the node. Works on a failed node, too. In a process that did not open
    /// the log, values read from the log are 0.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let member = &self.member;
        let raft = member.raft();
        let here = self.storage().shared().is_here();
        let visible = self.storage().last_index().unwrap_or_default();
        let mut peers = Vec::new();
        if raft.state == StateRole::Leader {
            peers.extend(raft.prs().iter().map(|(id, p)| PeerStatus {
                id: *id,
                matched: p.matched,
                next: p.next_idx,
                state: p.state.into(),
                paused: p.is_paused(),
                recent_active: p.recent_active || *id == raft.id,
                pending_snapshot: p.pending_snapshot,
                snapshot_bytes: member.core.transfers().read_for(*id),
            }));
            peers.sort_by_key(|p| p.id);
        }
        NodeStatus {
            id: raft.id,
            group: self.group(),
            role: raft.state.into(),
            leader: self.leader(),
            term: raft.term,
            vote: Some(raft.vote).filter(|id| *id != 0),
            commit: raft.raft_log.committed,
            applied: member.core.applying().applied,
            handed_out: member.core.applying().handed_out,
            first: if here { raft.raft_log.first_index() } else { 0 },
            last: if here { raft.raft_log.last_index() } else { 0 },
            visible,
            durable: self.storage().durable_index(),
            pending_proposals: self.proposals.len(),
            in_flight: self.in_flight(),
            forgotten: member.core.forgotten(),
            stuck: here && member.is_stuck(),
            installing: raft
                .snap()
                .filter(|_| member.core.is_installing())
                .map(|snapshot| snapshot.get_metadata().index),
            membership: self.membership(),
            failed: self.failed.is_some(),
            peers,
            diverged: self.diverged,
            corrupt: self.healing.corrupt_entries(member),
            awaits_snapshot: self.healing.awaits_snapshot(),
            repaired: self.healing.repaired(),
        }
    }
}
