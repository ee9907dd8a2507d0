//! Linearizable reads (ReadIndex).
//!
//! Raft silently drops a request if its messages are lost or the node is removed, so each request
//! has a deadline.

use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, Instant};

use ::raft::StateRole;

use super::Node;
use super::error::{NodeError, NodeResult};
use super::proposal::EntryContext;

/// Identifies a request of [`Node::read_index`](super::Node::read_index) until its answer is
/// returned.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ReadId(pub(super) EntryContext);

/// Why a request of [`Node::read_index`](super::Node::read_index) has no answer.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The deadline passed.
    #[error(
        "group {group}: no leader has confirmed the read within its deadline: ask again, perhaps at another node"
    )]
    TimedOut {
        /// The group.
        group: u64,
    },
    /// This node is no longer a member of the group.
    #[error("group {group}: this node was removed from the group: ask a member")]
    Removed {
        /// The group.
        group: u64,
    },
}

/// Prints the message rather than the fields, like [`crate::Error`].
impl fmt::Debug for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The pending read requests, oldest first.
#[derive(Debug, Default)]
pub(super) struct Reads {
    open: VecDeque<(EntryContext, Instant)>,
}

impl Reads {
    pub(super) fn shrink_to_fit(&mut self) {
        self.open.shrink_to_fit();
    }

    pub(super) fn asked(&mut self, context: EntryContext, timeout: Duration) {
        let now = Instant::now();
        let deadline = now.checked_add(timeout).unwrap_or_else(|| now + Duration::from_secs(86_400 * 365));
        self.open.push_back((context, deadline));
    }

    /// Removes a request whose answer has arrived. Returns whether it was still pending.
    pub(super) fn answered(&mut self, context: EntryContext) -> bool {
        let before = self.open.len();
        self.open.retain(|(open, _)| *open != context);
        self.open.len() < before
    }

    pub(super) fn expire(&mut self, group: u64, failed: &mut Vec<(ReadId, ReadError)>) {
        if !self.open.is_empty() {
            let now = Instant::now();
            self.fail(ReadError::TimedOut { group }, |deadline| deadline <= now, failed);
        }
    }

    pub(super) fn removed(&mut self, group: u64, failed: &mut Vec<(ReadId, ReadError)>) {
        self.fail(ReadError::Removed { group }, |_| true, failed);
    }

    fn fail(
        &mut self,
        why: ReadError,
        which: impl Fn(Instant) -> bool,
        failed: &mut Vec<(ReadId, ReadError)>,
    ) {
        self.open.retain(|(context, deadline)| {
            let fails = which(*deadline);
            if fails {
                failed.push((ReadId(*context), why));
            }
            !fails
        });
    }
}

impl Node {
    /// Requests an index such that a state machine that has applied it may serve reads that start
    /// now. It is returned in [`Output::reads`](super::Output::reads); without an answer within
    /// `timeout`, the request is in [`Output::failed_reads`](super::Output::failed_reads) after the
    /// next [`Node::tick`].
    ///
    /// # Example
    ///
    /// A node that answers a command and a read.
    ///
    /// ```
    /// use std::collections::HashMap;
    /// use std::time::Duration;
    /// use seawall::raft::ProposalId;
    /// # use raft::eraftpb::ConfState;
    /// # use seawall::raft::{Node, NodeConfig, RaftOptions};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let log = RaftOptions::new().node_id(1).open(dir.path())?;
    /// # let mut node = Node::new(NodeConfig::new(1), log.create_group(7, ConfState::from((vec![1], vec![])))?)?;
    /// # node.campaign()?;
    /// # while !node.is_leader() || node.status().applied == 0 {
    /// #     for apply in node.wait_durable()?.apply { node.report_applied(apply.last().0)?; }
    /// # }
    /// # let soon = Duration::from_secs(5);
    ///
    /// let mut sum = 0;                                              // the state machine
    /// let mut writers = HashMap::new();
    /// let mut readers = HashMap::new();
    /// writers.insert(node.propose(b"20".to_vec(), soon)?.id(), "Ada");
    /// readers.insert(node.read_index(soon)?, "Grace");              // at any member, not only the leader
    /// let mut reads = Vec::new();
    /// while !writers.is_empty() || !readers.is_empty() {
    ///     let out = node.wait_durable()?;
    ///     for apply in out.apply {
    ///         for entry in apply.commands() {
    ///             sum += std::str::from_utf8(&entry.data)?.parse::<u64>()?;
    ///             if let Some(client) = ProposalId::of(entry).and_then(|id| writers.remove(&id)) {
    ///                 println!("{client}'s command made it {sum}");
    ///             }
    ///         }
    ///         node.report_applied(apply.last().0)?;
    ///     }
    ///     reads.extend(out.reads);                                  // answer each read once its index is applied
    ///     let applied = node.status().applied;
    ///     for (read, _) in reads.extract_if(.., |(_, index)| *index <= applied) {
    ///         println!("{} reads {sum}", readers.remove(&read).unwrap_or("nobody"));
    ///     }
    /// }
    /// # assert_eq!(sum, 20);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`NodeError::NotLeader`] if no leader is known; [`NodeError::NotNow`] if this leader has not
    /// committed an entry of its term yet, or this node is not a member of its group.
    pub fn read_index(&mut self, timeout: Duration) -> NodeResult<ReadId> {
        self.check_log()?;
        let raft = &self.raft;
        if raft.prs().get(self.config.id).is_none() {
            return Err(NodeError::NotNow {
                group: self.group,
                why: "this node is not a member of the group; ask one that is",
            });
        }
        if raft.leader_id == 0 {
            return Err(NodeError::NotLeader { group: self.group, leader: None });
        }
        let log = &raft.raft_log;
        if raft.state == StateRole::Leader && !log.match_term(log.committed, raft.term) {
            return Err(NodeError::NotNow {
                group: self.group,
                why: "this leader has not committed an entry of its term yet; drive the node and ask again",
            });
        }
        let context = self.proposals.next_context();
        self.reads.asked(context, timeout);
        self.with_raft(|raft| raft.read_index(context.as_bytes().to_vec()))?;
        Ok(ReadId(context))
    }
}
