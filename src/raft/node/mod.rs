//! `Node`: drives one member of one Raft group so that the usual mistakes cannot be written.
//!
//! tikv/raft leaves the sequence of steps to its user: write a Ready, wait until it is durable, only then advance,
//! send these messages before and those after, apply, report. Each step can be forgotten or swapped, and raft notices
//! late or never. A `Node` owns the `RawNode`, never lends it, and performs all of these steps itself:
//!
//! ```text
//!     tick, step, propose, campaign, read_index, transfer_leader, report_applied
//!        │                    (only change what raft wants to do next)
//!        v
//!     drive ──> Ready ──> entries + HardState + snapshot + ConfState + applied ──> one batch, submitted
//!        ^        │           (Readys of any number of groups in one batch: drive_all)     │
//!        │        │                                                                        │ ticket, kept by the node
//!        │        ├──> a leader's appends and heartbeats ─────────────────────> Output     │
//!        │        └──> committed entries, for the state machine ──────────────> Output     v
//!        └──── durable, in order: on_persist_ready, votes and acknowledgements ─> Output <─┘
//! ```
//!
//! * Between a Ready and its submission nothing can interfere: it is a single call with `&mut self`.
//! * Whatever depends on durability (an acknowledgement, a vote, a leader's own match) stays inside the node until
//!   the ticket is durable. There is no handle that a caller could drop, forget or resolve too early.
//! * A failed write ends the node: nothing is sent any more, and every later call returns the reason
//!   ([`NodeError::Failed`]).
//! * The caller runs the state machine, on any thread, and reports progress with [`Node::report_applied`]. Nothing
//!   here waits for it.
//!
//! # States
//!
//! ```text
//!   new ──> running ──(a write failed, or the store refused a Ready)──> failed ──> dropped, started again
//! ```
//!
//! A `Node` has no thread and no clock of its own. A process with thousands of groups owns thousands of nodes, ticks
//! them, and calls [`drive_all`] over those that have something to do.
//!
//! # What does not compile
//!
//! Advancing before the disk, or doing something in between: the `RawNode` is private.
//!
//! ```compile_fail,E0616
//! fn early(node: &mut seawall::raft::Node) {
//!     node.raft.on_persist_ready(1);
//! }
//! ```
//!
//! Proposing, ticking or stepping between a Ready and its submission: there is no intermediate value to hold, and
//! nodes are borrowed while they are driven.
//!
//! ```compile_fail,E0499
//! fn between(a: &mut seawall::raft::Node) {
//!     let nodes = [&mut *a].into_iter().inspect(|_| a.tick().unwrap());
//!     drop(seawall::raft::drive_all(nodes));
//! }
//! ```
//!
//! The chapter [Raft in an afternoon](crate::guide::raft) has a whole program.

mod apply;
mod campaigning;
mod check;
mod config;
mod data_loss;
mod disk_stall;
mod drive;
mod drive_async;
mod error;
mod membership;
mod output;
mod persist;
mod proposal;
mod raw_node;
mod reads;
mod snapshot;
mod start;
mod status;
mod trace;

use std::sync::Arc;

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{SnapshotStatus, StateRole};

use self::apply::{Applying, Configurations};
use self::data_loss::Lost;
use self::disk_stall::Stuck;
use self::persist::Persists;
use self::proposal::Proposals;
use self::raw_node::Raw;
use self::reads::Reads;
use self::snapshot::incoming::Incoming;
use self::snapshot::install::Install;
use self::snapshot::outgoing::Outgoing;
use super::inner::Drive;
use super::{GroupStorage, SnapshotPolicy};
use crate::Wal;

pub use self::apply::Apply;
pub use self::config::NodeConfig;
pub use self::drive::{Driven, drive_all};
pub use self::drive_async::{Driving, DrivingAll, drive_all_async};
pub use self::error::{NodeError, NodeResult};
pub use self::output::Output;
pub use self::proposal::{Applied, Proposal, ProposalError, ProposalId};
pub use self::reads::{ReadError, ReadId};
pub use self::snapshot::SnapshotWriter;
pub use self::snapshot::incoming::{IncomingSnapshot, SnapshotReceiving};
pub use self::snapshot::outgoing::OutgoingSnapshot;
pub use self::status::{Membership, NodeStatus, PeerState, PeerStatus, Role};

/// Maximum size of a record in addition to an entry's data and context: header, length of the context, padding.
const RECORD: u64 = 40 + 4 + 7;

/// One member of one group. See the [module](self).
pub struct Node {
    /// Which member of which group it is.
    config: NodeConfig,
    group: u64,
    storage: GroupStorage,

    /// Raft, which only its own methods change, and what was written for it: whatever depends on a write waits there until
    /// the write is durable.
    raft: Raw,
    persists: Persists,

    /// The state machine. It has applied no more than it was handed out, and was handed out only what is committed.
    applying: Applying,
    configurations: Configurations,
    install: Option<Install>,

    /// What the program waits for. Each request has one outcome, at the latest when its time is up.
    proposals: Proposals,
    reads: Reads,

    /// Snapshots from and for other members. One that does not arrive is given up in time.
    incoming: Incoming,
    outgoing: Outgoing,

    /// Why it must not vote or lead: it has lost what it acknowledged, or its log hangs.
    lost: Lost,
    stuck: Stuck,

    /// What the next drive returns. Once the node has failed, nothing leaves it.
    out: Output,
    failed: Option<Arc<NodeError>>,

    /// No other node drives the group. Given up last.
    _drive: Drive,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Node").field(&self.status()).finish()
    }
}

impl Node {
    /// Starts the node on its group's storage. A node that joins a group later is created without members
    /// (`ConfState::default()`), and waits for a snapshot that includes it.
    ///
    /// # Errors
    /// [`NodeError::InvalidConfig`], [`NodeError::WrongDirectory`], [`NodeError::AlreadyDriven`]; [`NodeError::Storage`] with the
    /// errors of [`GroupStorage::start_from`].
    pub fn new(config: NodeConfig, storage: GroupStorage) -> NodeResult<Node> {
        storage.shared().check_opener()?;
        let group = storage.id();
        config.validate(group)?;
        let log = storage.log();
        let config = config.fitting(log.wal());
        if log.node_id() != Some(config.id) {
            return Err(NodeError::WrongDirectory { group, configured: config.id, log: log.node_id() });
        }
        let drive = storage.shared().drive(group).ok_or(NodeError::AlreadyDriven { group })?;
        start::wait_until_durable(&log)?;
        start::finish_snapshot(&config, &storage)?;
        let recovered = storage.recovered();
        let (index, term) = config.applied.unwrap_or((recovered.applied, recovered.applied_term));
        let start = storage.start_from(index, term)?;
        if config.is_restored {
            start::check_others_can_vote(&config, &recovered.conf_state, group)?;
            data_loss::declare(&storage)?;
        }
        let mut node = Node {
            group,
            raft: Raw::start(&config.to_raft(index), &storage)?,
            persists: Persists::default(),
            applying: Applying::new(index, storage.snapshot_policy() == SnapshotPolicy::OnDemand),
            configurations: Configurations::new(start.conf_state_index, recovered.conf_state),
            install: None,
            proposals: Proposals::new(group, config.id),
            reads: Reads::default(),
            incoming: Incoming::default(),
            outgoing: Outgoing::default(),
            lost: Lost::of(&storage),
            stuck: Stuck::default(),
            out: Output::of(group),
            failed: None,
            config,
            storage,
            _drive: drive,
        };
        start.conf_changes.iter().try_for_each(|entry| node.change_configuration(entry))?;
        Ok(node)
    }

    /// The node's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.config.id
    }

    /// The group's id.
    #[must_use]
    pub fn group(&self) -> u64 {
        self.group
    }

    /// The group's storage, for reading.
    #[must_use]
    pub fn storage(&self) -> &GroupStorage {
        &self.storage
    }

    /// Whether this node leads its group, as far as it knows.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.failed.is_none() && self.raft.state == StateRole::Leader
    }

    /// The leader known to this node, if any.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        Some(self.raft.leader_id).filter(|id| *id != 0)
    }

    /// One tick of the clock: elections, heartbeats, deadlines. A leader whose log is stuck gives up its leadership
    /// ([`NodeConfig::stuck_tick`]).
    ///
    /// # Errors
    /// [`NodeError::Failed`], also when the log was poisoned by another group.
    pub fn tick(&mut self) -> NodeResult<()> {
        self.check_log()?;
        self.proposals.expire();
        self.reads.expire(self.group, &mut self.out.failed_reads);
        self.watch_snapshots()?;
        self.tick_writes()?;
        // A leader's ticks are heartbeats and must continue. A follower's ticks lead to an election, in which raft
        // 0.7.0 panics while the log is unsettled; so its clock stops for the duration of an fsync.
        if self.raft.state == StateRole::Leader || self.may_campaign() {
            self.with_raft(Raw::tick)?;
        }
        Ok(())
    }

    /// Processes a message from a peer.
    ///
    /// # Errors
    /// A message that is not for this node, that no correct peer sends, or that would make raft panic;
    /// [`NodeError::Busy`] when too much is waiting to be written. The message is then dropped, which raft can
    /// handle.
    ///
    /// [`NodeError::LostEntries`] or [`NodeError::LostTerm`] each time a message proves that this node has forgotten what it
    /// acknowledged. It then neither votes nor campaigns until it has that again ([`NodeStatus::forgotten`]), and
    /// continues to follow.
    pub fn step(&mut self, message: Message) -> NodeResult<()> {
        self.alive()?;
        self.check_message(&message)?;
        let proof = self.look_for_proof(&message);
        let Some(message) = self.only_following(message)? else { return proof };
        let bytes: u64 = message.entries.iter().map(|e| e.data.len() as u64).sum();
        self.check_room(bytes, message.entries.len())?;
        if message.get_msg_type() == MessageType::MsgTimeoutNow && !self.may_campaign() {
            return Err(self.not_now());
        }
        trace::event!(
            trace,
            group = self.group,
            from = message.from,
            kind = message.get_msg_type() as i32,
            term = message.term,
            index = message.index,
            entries = message.entries.len(),
            "message in"
        );
        if self.answer_without_members(&message) {
            return Ok(());
        }
        self.tell_removed(&message);
        let (from, term) = (message.from, message.term);
        let began = message.entries.first().map(|_| message.index);
        self.note_delivery(&message)?;
        let done = self.with_raft(|raft| raft.step(message))?.map_err(|e| self.raft_error(&e));
        let counted = match proof {
            Err(NodeError::LostEntries { commit, .. }) => Some(commit),
            _ => None,
        };
        self.after_leader(from, term, began, counted)?;
        proof.and(done)
    }

    /// Transfers leadership to another voter. Proposals are refused until the transfer completes or is abandoned.
    ///
    /// # Errors
    /// [`NodeError::NotLeader`], [`NodeError::UnknownPeer`].
    pub fn transfer_leader(&mut self, to: u64) -> NodeResult<()> {
        self.check_leader()?;
        if self.raft.prs().get(to).is_none() {
            return Err(NodeError::UnknownPeer { group: self.group, peer: to });
        }
        self.with_raft(|raft| raft.transfer_leader(to))
    }

    /// Reports that a message to this peer could not be delivered.
    ///
    /// # Errors
    /// [`NodeError::UnknownPeer`], [`NodeError::Failed`].
    pub fn report_unreachable(&mut self, peer: u64) -> NodeResult<()> {
        self.check_peer(peer)?;
        self.with_raft(|raft| raft.report_unreachable(peer))
    }

    /// Reports whether a snapshot (a message of type `MsgSnapshot`) was delivered to this peer. Without this report
    /// nothing more is sent to the peer.
    ///
    /// # Errors
    /// [`NodeError::UnknownPeer`], [`NodeError::Failed`].
    pub fn report_snapshot(&mut self, peer: u64, delivered: bool) -> NodeResult<()> {
        self.check_peer(peer)?;
        let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.with_raft(|raft| raft.report_snapshot(peer, status))
    }

    fn wal(&self) -> &Wal {
        self.storage.shared().wal()
    }

    fn alive(&self) -> NodeResult<()> {
        self.storage.shared().check_opener()?;
        if let Some(e) = self.failure() {
            return Err(e);
        }
        match self.wal().is_closed() {
            true => Err(super::Error::Log(crate::Error::Closed).into()),
            false => Ok(()),
        }
    }

    /// The error of every call once the node has failed.
    fn failure(&self) -> Option<NodeError> {
        let cause = self.failed.as_ref()?;
        Some(NodeError::Failed { group: self.group, cause: Arc::clone(cause) })
    }

    /// As [`Node::alive`]. A poisoned log fails the node, whichever group on it met the error: it could go on sending heartbeats
    /// as a leader, and would never acknowledge anything again.
    pub(super) fn check_log(&mut self) -> NodeResult<()> {
        self.alive()?;
        match self.wal().poisoned() {
            Some(cause) => Err(self.fail(super::Error::Log(cause).into())),
            None => Ok(()),
        }
    }

    /// Calls raft, which may read from the log. If that fails, so does the node, and nothing that raft did leaves it.
    fn with_raft<T>(&mut self, call: impl FnOnce(&mut Raw) -> NodeResult<T>) -> NodeResult<T> {
        call(&mut self.raft).map_err(|e| self.fail(e))
    }

    /// Fails the node; returns the error for this and all later calls.
    fn fail(&mut self, cause: NodeError) -> NodeError {
        trace::event!(
            error,
            group = self.group,
            node = self.config.id,
            error = cause.to_string(),
            "node failed"
        );
        let error = NodeError::Failed {
            group: self.group,
            cause: Arc::clone(self.failed.get_or_insert(Arc::new(cause))),
        };
        self.proposals.fail(&error);
        self.persists.clear();
        self.out = Output::of(self.group);
        error
    }

    fn check_leader(&self) -> NodeResult<()> {
        self.alive()?;
        if self.raft.state == StateRole::Leader {
            Ok(())
        } else {
            Err(NodeError::NotLeader { group: self.group, leader: self.leader() })
        }
    }

    fn check_peer(&self, peer: u64) -> NodeResult<()> {
        self.alive()?;
        match self.raft.prs().get(peer) {
            Some(_) if peer != self.config.id => Ok(()),
            _ => Err(NodeError::UnknownPeer { group: self.group, peer }),
        }
    }

    /// Whether there is room for `more` bytes in this many entries, besides those waiting for the next Ready.
    fn check_room(&self, more: u64, entries: usize) -> NodeResult<()> {
        let waiting = self.raft.raft_log.unstable();
        let unwritten = waiting.entries_size as u64;
        let bytes = unwritten.saturating_add(more);
        let in_log = bytes.saturating_add(RECORD.saturating_mul((waiting.entries.len() + entries) as u64));
        let too_much = bytes > self.config.max_unwritten_size || in_log > self.config.room;
        if more > 0 && unwritten > 0 && too_much {
            return Err(NodeError::Busy { group: self.group, bytes: unwritten });
        }
        Ok(())
    }

    fn raft_error(&self, e: &::raft::Error) -> NodeError {
        NodeError::of_raft(self.group, e)
    }
}
