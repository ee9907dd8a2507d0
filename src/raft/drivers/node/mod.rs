//! `Node`: a safe driver for one member of one Raft group.
//!
//! tikv/raft leaves the Ready loop to its user: write a Ready, wait until it is durable, only then
//! advance, send some messages before that and others after, apply, report. Any step can be omitted
//! or reordered, and raft notices late or never. A `Node` owns the `RawNode`, never exposes it, and
//! performs all of these steps itself:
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
//! * Nothing can intervene between taking a Ready and submitting it: both happen in one call with
//!   `&mut self`.
//! * Everything that depends on durability (acknowledgements, votes, the leader's own match index)
//!   is held inside the node until the ticket is durable. There is no handle that a caller could
//!   drop, leak or resolve too early.
//! * A failed write stops the node: it sends nothing more, and every later call returns the cause
//!   ([`NodeError::Failed`]).
//! * The caller runs the state machine, on any thread, and reports progress with
//!   [`Node::report_applied`]. The node never blocks on it.
//!
//! # States
//!
//! ```text
//!   new ──> running ──(a write failed, or the store refused a Ready)──> failed ──> dropped, started again
//! ```
//!
//! A `Node` has no thread and no clock of its own. A process with thousands of groups owns
//! thousands of nodes, ticks them, and calls [`drive_all`] over those that have something to do.
//!
//! # Mistakes that do not compile
//!
//! Advancing raft before the write is durable: the `RawNode` is private.
//!
//! ```compile_fail,E0616
//! fn early(node: &mut seawall::raft::Node) {
//!     node.raft.on_persist_ready(1);
//! }
//! ```
//!
//! Proposing, ticking or stepping between a Ready and its submission: there is no intermediate
//! value to hold, and nodes are borrowed while they are driven.
//!
//! ```compile_fail,E0500
//! fn between(a: &mut seawall::raft::Node) {
//!     let nodes = [&mut *a].into_iter().inspect(|_| a.tick().unwrap());
//!     drop(seawall::raft::drive_all(nodes));
//! }
//! ```
//!
//! The manual (`docs/embed/node.md`) has a complete program.

mod apply;
mod campaigning;
mod config;
mod data_loss;
mod disk_stall;
mod drive;
mod drive_async;
mod error;
mod healing;
mod idle;
mod membership;
mod output;
mod proposal;
mod raw_node;
mod reads;
mod snapshot;
mod startup_checks;
mod status;
mod trace;
mod unwritten;
mod validate_message;

use std::sync::Arc;

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{SnapshotStatus, StateRole};

use self::apply::Applying;
use self::data_loss::DataLoss;
use self::disk_stall::DiskStall;
use self::drive::FollowUp;
use self::healing::Healing;
use self::healing::read_with_corruption::GuardedReads;
use self::proposal::Proposals;
use self::raw_node::Raw;
use self::reads::Reads;
use self::snapshot::incoming::Incoming;
use self::snapshot::outgoing::Outgoing;
use super::driving::configurations::Configurations;
use super::driving::guards;
use super::driving::install::Install;
use super::driving::pending_writes::Persists;
use crate::Wal;
use crate::groups::Position;
use crate::raft::GroupStorage;
use crate::raft::store::raft_shared::Drive;

pub use self::apply::Apply;
pub use self::config::NodeConfig;
pub use self::drive::{Driven, drive_all};
pub use self::drive_async::{Driving, DrivingAll, drive_all_async};
pub use self::error::{NodeError, NodeResult};
pub use self::healing::RepairMessage;
pub use self::output::Output;
pub use self::proposal::{Applied, Proposal, ProposalError, ProposalId};
pub use self::reads::{ReadError, ReadId};
pub use self::snapshot::SnapshotWriter;
pub use self::snapshot::incoming::{IncomingSnapshot, SnapshotReceiving};
pub use self::snapshot::outgoing::OutgoingSnapshot;
pub use self::status::{CorruptEntry, Membership, NodeStatus, PeerState, PeerStatus, Role};

/// One member of one group. See the [module](self).
pub struct Node {
    /// Identity, configuration and storage.
    config: NodeConfig,
    group: u64,
    storage: GroupStorage,

    /// The raft state machine, and the queue of its submitted writes. Anything that depends on a
    /// write is held in the queue until the write is durable.
    raft: Raw,
    persists: Persists<FollowUp>,

    /// Apply progress. Invariant: applied <= handed out <= committed.
    applying: Applying,
    configurations: Configurations,
    install: Install,

    /// Pending client requests. Each gets exactly one outcome, at the latest at its deadline.
    proposals: Proposals,
    reads: Reads,

    /// Snapshot transfers. A transfer that makes no progress times out.
    incoming: Incoming,
    outgoing: Outgoing,

    /// Conditions that bar the node from voting or leading: lost acknowledged data, and a stalled
    /// disk.
    lost: DataLoss,
    stuck: DiskStall,
    /// The application has barred the node from leading.
    is_barred: bool,
    /// Repairs of corrupt entries.
    healing: Healing,

    /// The output for the next `drive`, and the cause of failure. A failed node produces no output.
    out: Output,
    failed: Option<Arc<NodeError>>,
    /// A committed index at which a leader's log has contradicted this node's log. Reported as
    /// [`NodeStatus::diverged`].
    diverged: Option<u64>,

    /// The exclusive right to drive the group. Declared last so that it is released last.
    drive: Arc<Drive>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Node").field(&self.status()).finish()
    }
}

impl Node {
    /// Starts the node on its group's storage. A node that joins a group later is created without
    /// members (`ConfState::default()`), and waits for a snapshot that includes it.
    ///
    /// # Errors
    /// [`NodeError::InvalidConfig`], [`NodeError::AlreadyDriven`]; [`NodeError::Storage`] with
    /// `CannotStart` for another member's group, or the errors of [`GroupStorage::start_from`].
    pub fn new(config: NodeConfig, storage: GroupStorage) -> NodeResult<Node> {
        storage.shared().check_opener()?;
        let group = storage.id();
        config.validate(group)?;
        let log = storage.log();
        let config = config.clamp_to_log(log.wal());
        storage.bind_member(config.id)?;
        let drive = storage.shared().drive(group).ok_or(NodeError::AlreadyDriven { group })?;
        let drive = drive.streaming_snapshots();
        let storage = if config.retains_entries { storage.retaining_entries() } else { storage };
        Node::start(config, storage, Arc::new(drive))
    }

    /// Starts this node again from its storage, as dropping it and calling [`Node::new`] would. The
    /// state machine is at this index and term, and has no work left. Set the waker again.
    ///
    /// # Errors
    /// As [`Node::new`]; the node is then unchanged.
    #[doc(hidden)]
    pub fn restart(&mut self, applied: u64, term: u64) -> NodeResult<()> {
        let config = self.config.clone().applied(applied, term);
        *self = Node::start(config, self.storage.clone(), Arc::clone(&self.drive))?;
        Ok(())
    }

    fn start(config: NodeConfig, storage: GroupStorage, drive: Arc<Drive>) -> NodeResult<Node> {
        let group = storage.id();
        guards::wait_until_durable(&storage)?;
        startup_checks::finish_snapshot(&config, &storage)?;
        let recovered = storage.recovered();
        let stored = Position { index: recovered.applied, term: recovered.applied_term };
        let Position { index, term } = config.applied.unwrap_or(stored);
        let start = match config.repairs {
            true => healing::start_with_corruption::start_from(&storage, &config, index, term)?,
            false => storage.start_from(index, term)?,
        };
        let reads = config
            .repairs
            .then_some(GuardedReads { lacks_state: start.applied > index, is_synchronous: false });
        if config.is_restored {
            startup_checks::check_others_can_vote(&config, &recovered.conf_state, group)?;
            data_loss::declare(&storage)?;
        }
        let mut node = Node {
            group,
            raft: Raw::start(&config.to_raft(start.applied), &storage, reads)?,
            persists: Persists::new(),
            applying: Applying::new(start.applied, storage.snapshot_policy()),
            configurations: Configurations::new(start.conf_state_index, recovered.conf_state),
            install: Install::default(),
            proposals: Proposals::new(group, config.id),
            reads: Reads::default(),
            incoming: Incoming::default(),
            outgoing: Outgoing::default(),
            lost: DataLoss::of(&storage),
            stuck: DiskStall::default(),
            is_barred: false,
            healing: Healing::new(index),
            out: Output::of(group),
            failed: None,
            diverged: None,
            config,
            storage,
            drive,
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

    /// The index of the last entry in this node's log, which may not be written yet. It is
    /// [`NodeStatus::last`] without the cost of a whole status.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        if self.storage.shared().is_here() { self.raft.raft_log.last_index() } else { 0 }
    }

    /// [`NodeStatus::term`] without the cost of a whole status.
    #[doc(hidden)]
    #[must_use]
    pub fn term(&self) -> u64 {
        self.raft.term
    }

    /// Advances the logical clock by one tick, which drives elections, heartbeats and deadlines. A
    /// leader whose disk has stalled hands over leadership ([`NodeConfig::stuck_tick`]). A commit
    /// index that no other write has made durable is synced now.
    ///
    /// # Errors
    /// [`NodeError::Failed`], including when another group's write poisoned the log.
    pub fn tick(&mut self) -> NodeResult<()> {
        self.check_log()?;
        self.persists.sync_commit_index();
        self.raft.free_unstable_buffer();
        self.proposals.expire();
        self.reads.expire(self.group, &mut self.out.failed_reads);
        self.watch_snapshots()?;
        self.tick_disk_stall()?;
        self.tick_healing()?;
        // A leader must keep ticking to send heartbeats. A follower's ticks can start an election,
        // in which raft 0.7.0 panics if the log is not fully durable, so its clock pauses during
        // the fsync.
        if self.raft.state == StateRole::Leader || self.may_campaign() {
            self.with_raft(Raw::tick)?;
        } else if self.abstains() || self.is_barred || self.is_behind_its_snapshot() {
            self.with_raft(Raw::tick_without_campaign)?;
        }
        Ok(())
    }

    /// Processes a message from a peer.
    ///
    /// # Errors
    /// A message that is not for this node, that no correct peer sends, or that would make raft
    /// panic; [`NodeError::Busy`] when too much is waiting to be written. The message is then
    /// dropped, which raft can handle.
    ///
    /// [`NodeError::LostEntries`] or [`NodeError::LostTerm`] for each message that proves that this
    /// node has lost acknowledged data. The node keeps following, but neither votes nor campaigns
    /// until it has caught up ([`NodeStatus::forgotten`]).
    pub fn step(&mut self, message: Message) -> NodeResult<()> {
        self.validate(&message)?;
        self.check_has_its_data(&message)?;
        self.step_validated(message)
    }

    fn validate(&mut self, message: &Message) -> NodeResult<()> {
        self.alive()?;
        self.check_message(message).inspect_err(|e| self.note_divergence(e))
    }

    fn step_validated(&mut self, message: Message) -> NodeResult<()> {
        if self.guard().must_ignore(&message) {
            return Ok(());
        }
        let Some(message) = self.filter_while_healing(message)? else { return Ok(()) };
        let proof = self.detect_data_loss(&message);
        let Some(message) = self.filter_after_data_loss(message)? else { return proof };
        self.check_message_fits(&message)?;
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
        self.notify_removed_member(&message);
        let from = message.from;
        let term = message.term;
        let began = message.entries.first().map(|_| message.index);
        self.note_delivery(&message)?;
        let done = self.with_raft(|raft| raft.step(message))?.map_err(|e| self.raft_error(&e));
        let counted = match proof {
            Err(NodeError::LostEntries { commit, .. }) => Some(commit),
            _ => None,
        };
        self.help_leader_probe(from, term, began, counted)?;
        proof.and(done)
    }

    /// Transfers leadership to another voter. Proposals are refused until the transfer completes or
    /// is abandoned.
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

    /// Makes a leader forget what this peer has acknowledged, because another replica now has the
    /// peer's id. The leader probes for the end of its log, as for a new member.
    ///
    /// # Errors
    /// [`NodeError::UnknownPeer`], [`NodeError::Failed`].
    #[doc(hidden)]
    pub fn reset_peer(&mut self, peer: u64) -> NodeResult<()> {
        self.check_peer(peer)?;
        self.with_raft(|raft| raft.reset_progress(peer))
    }

    /// Reports whether a snapshot (a message of type `MsgSnapshot`) was delivered to this peer.
    /// The peer gets no entries until this report, its acknowledgement or the transfer's deadline.
    ///
    /// # Errors
    /// [`NodeError::UnknownPeer`], [`NodeError::Failed`].
    pub fn report_snapshot(&mut self, peer: u64, delivered: bool) -> NodeResult<()> {
        self.check_peer(peer)?;
        let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.with_raft(|raft| raft.report_snapshot(peer, status))
    }

    fn note_divergence(&mut self, error: &NodeError) {
        if let (NodeError::Diverged { index, .. }, None) = (error, self.diverged) {
            self.diverged = Some(*index);
            trace::event!(
                error,
                group = self.group,
                node = self.config.id,
                error = error.to_string(),
                "log diverged"
            );
        }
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
            true => Err(crate::raft::Error::Log(crate::Error::Closed).into()),
            false => Ok(()),
        }
    }

    /// The error of every call once the node has failed.
    fn failure(&self) -> Option<NodeError> {
        let cause = self.failed.as_ref()?;
        Some(NodeError::Failed { group: self.group, cause: Arc::clone(cause) })
    }

    /// Like [`Node::alive`], and also fails the node if the log is poisoned, whichever group hit
    /// the error. Otherwise a leader would keep sending heartbeats without ever acknowledging
    /// anything again.
    pub(super) fn check_log(&mut self) -> NodeResult<()> {
        self.alive()?;
        match self.wal().poisoned() {
            Some(cause) => Err(self.fail(crate::raft::Error::Log(cause).into())),
            None => Ok(()),
        }
    }

    /// Calls into raft, which may read from the log. A failed read fails the node, and discards any
    /// output of the call.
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

    fn raft_error(&self, e: &::raft::Error) -> NodeError {
        NodeError::of_raft(self.group, e)
    }
}
