//! `Node`: a safe driver for one member of one Raft group.
//!
//! ```text
//! Node = RawNode + ReadyLoop + proposals + reads + disk stall + healing
//! ```
//!
//! The [`ReadyLoop`] writes each Ready, and has every rule that raft needs. A `Node` owns it with
//! the `RawNode`, so that no caller can advance raft, or start an election, at the wrong moment. It
//! adds what an application would otherwise write itself:
//!
//! | module | job |
//! |---|---|
//! | `input`, `drive` | the calls that give raft its input, and that return its work as an [`Output`] |
//! | `proposal`, `reads` | each request gets exactly one outcome, at the latest at its deadline |
//! | `apply` | the state machine runs on any thread, and reports its progress |
//! | `snapshot` | snapshots are streamed, and saved when the application chooses |
//! | `disk_stall` | a leader whose disk has stalled hands over |
//! | `healing` | corrupt entries and snapshots are repaired from the peers |
//!
//! A failed write stops the node: it sends nothing more, and every later call returns the cause
//! ([`NodeError::Failed`]).
//!
//! A `Node` has no thread and no clock of its own. A process with thousands of groups owns
//! thousands of nodes, ticks them, and calls [`drive_all`] over those that have something to do.
//! The manual (`docs/embed/node.md`) has a complete program.

mod apply;
mod config;
mod disk_stall;
mod drive;
mod error;
mod healing;
mod input;
mod member;
mod output;
mod proposal;
mod reads;
mod snapshot;
mod status;
mod trace;

use std::sync::Arc;

use ::raft::{INVALID_ID, INVALID_INDEX};

use self::apply::Backlog;
use self::healing::Healing;
use self::member::Member;
use self::proposal::Proposals;
use self::reads::Reads;
use self::snapshot::incoming::Incoming;
#[cfg(doc)]
use crate::raft::ReadyLoop;
use crate::raft::store::raft_shared::Drive;
use crate::raft::{Error, GroupStorage, Refusal};

pub use self::apply::Apply;
pub use self::config::NodeConfig;
pub use self::drive::{Driven, Driving, DrivingAll, drive_all, drive_all_async};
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
    proposals: Proposals,
    reads: Reads,
    backlog: Backlog,
    incoming: Incoming,
    healing: Healing,
    /// The application has barred the node from leading.
    is_barred: bool,
    /// Whether [`Output::removed`] was reported.
    was_removed: bool,
    /// See [`NodeStatus::diverged`].
    diverged: Option<u64>,
    failed: Option<Arc<NodeError>>,
    member: Member,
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
    /// [`NodeError::InvalidConfig`], [`NodeError::WrongDirectory`], [`NodeError::AlreadyDriven`];
    /// [`NodeError::Storage`] with the errors of [`GroupStorage::start_from`].
    pub fn new(config: NodeConfig, storage: GroupStorage) -> NodeResult<Node> {
        storage.shared().check_opener()?;
        let group = storage.id();
        config.validate(group)?;
        // A host purges from a task of its own.
        if config.is_hosted {
            storage.shared().log().leave_purges_to_caller();
        }
        let config = config.clamp_to_log(storage.shared().wal());
        let drive =
            storage.claim(&config.raft, config.is_hosted).map_err(NodeError::of_start)?.streaming_snapshots();
        let is_hosted = config.is_hosted;
        let storage = if config.retains_entries { storage.retaining_entries() } else { storage };
        let node = Node::start(config, &storage.fetching(), &Arc::new(drive))?;
        if !is_hosted {
            node.storage().shared().log().start_purger().map_err(crate::raft::Error::from)?;
        }
        Ok(node)
    }

    /// Starts this node again from its storage, as dropping it and calling [`Node::new`] would. The
    /// state machine is at this index and term, and has no work left. Set the waker again.
    ///
    /// # Errors
    /// As [`Node::new`]; the node is then unchanged.
    #[doc(hidden)]
    pub fn restart(&mut self, applied: u64, term: u64) -> NodeResult<()> {
        let config = self.member.config.clone().applied(applied, term);
        *self = Node::start(config, self.storage(), &self.member.core.drive())?;
        Ok(())
    }

    fn start(config: NodeConfig, storage: &GroupStorage, drive: &Arc<Drive>) -> NodeResult<Node> {
        let member = Member::start(config, storage, drive)?;
        Ok(Node {
            proposals: Proposals::new(storage.id(), member.id()),
            reads: Reads::default(),
            backlog: Backlog::default(),
            incoming: Incoming::default(),
            healing: Healing::new(&member),
            is_barred: false,
            was_removed: false,
            diverged: None,
            failed: None,
            member,
        })
    }

    /// The node's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.member.id()
    }

    /// The group's id.
    #[must_use]
    pub fn group(&self) -> u64 {
        self.member.group()
    }

    /// The group's storage, for reading.
    #[must_use]
    pub fn storage(&self) -> &GroupStorage {
        self.member.storage()
    }

    /// The leader known to this node, if any.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        Some(self.member.raft().leader_id).filter(|id| *id != INVALID_ID)
    }

    /// Advances the logical clock by one tick, which drives elections, heartbeats and deadlines. A
    /// leader whose disk has stalled hands over leadership ([`NodeConfig::stuck_tick`]). A commit
    /// index that no other write has made durable is synced now.
    ///
    /// # Errors
    /// [`NodeError::Failed`], including when another group's write poisoned the log.
    pub fn tick(&mut self) -> NodeResult<()> {
        self.check_log()?;
        let group = self.group();
        self.proposals.expire();
        self.reads.expire(group, &mut self.member.out.failed_reads);
        self.member.out.wanted_snapshot = None;
        let member = &mut self.member;
        free_unstable_buffer(member);
        member.stall.tick(member.config.ticks_until_stuck(), &member.core, &mut member.raw);
        let watched =
            self.healing.tick(member, self.incoming.progress()).and_then(|()| watch_members(member));
        watched.map_err(|e| self.fail(e.into()))?;
        self.member.core.skip_ticks(&self.member.raw);
        let raft = self.member.raft();
        let may_campaign = !self.member.is_leader() && self.check_may_campaign().is_ok();
        // Only a voter's timer starts again. `elect` would hide all later ticks of a removed member
        // from the core, which repeats the request for a confirmation by them.
        let is_due = raft.promotable() && raft.election_elapsed + 1 >= raft.randomized_election_timeout();
        if may_campaign && is_due {
            let outcome = self.member.core.elect(&mut self.member.raw, ::raft::RawNode::tick);
            self.finish_call(outcome)?;
        } else if may_campaign || self.member.is_leader() {
            self.member.raw.tick();
        } else if self.member.core.forgotten().is_some()
            || self.healing.abstains(&self.member)
            || self.is_barred
            || self.is_behind_its_snapshot()
        {
            // It must forget a silent leader, or it would ignore the vote requests of others.
            self.member.raw.raft.election_elapsed += 1;
            if self.member.raft().pass_election_timeout() {
                self.member.step_down();
            }
        }
        self.member.core.note_tick(&mut self.member.raw).map_err(|e| self.fail(e.into()))
    }

    /// Fails if raft must not be called: the node has failed, another group's write has poisoned
    /// the log, or something else has changed the group's entries.
    #[inline]
    fn check_log(&mut self) -> NodeResult<()> {
        let member = &self.member;
        let shared = member.storage().shared();
        shared.check_opener()?;
        if let Some(cause) = &self.failed {
            return Err(NodeError::Failed { group: self.group(), cause: Arc::clone(cause) });
        }
        if shared.wal().has_stopped() {
            return match shared.wal().poisoned() {
                Some(cause) if !shared.wal().is_closed() => Err(self.fail(Error::Log(cause).into())),
                _ => Err(Error::Log(crate::Error::Closed).into()),
            };
        }
        if let Err(e) = member.core.check_log(&member.raw) {
            return Err(self.fail(e.into()));
        }
        if let Some(last) = member.core.writer.overwritten_end() {
            let found = member.storage().recovered().last_index;
            return Err(self.fail(NodeError::WrittenByOthers { group: self.group(), last, found }));
        }
        Ok(())
    }

    /// Ends a call of raft, which may have read from the log. A failed read fails the node.
    #[inline]
    fn finish_call<T>(&mut self, outcome: Result<T, Refusal>) -> NodeResult<T> {
        self.member.core.skip_ticks(&self.member.raw);
        if let Some(e) = self.member.raw.store().error() {
            return Err(self.fail(e.clone().into()));
        }
        outcome.map_err(|refusal| self.refused(refusal))
    }

    #[cold]
    fn refused(&mut self, refusal: Refusal) -> NodeError {
        match refusal {
            Refusal::Stopped(cause) => return self.fail(cause.into()),
            Refusal::ProposalDropped { group } if self.member.raft().lead_transferee.is_some() => {
                let why = "leadership is being transferred; propose it again afterwards, at the leader at that time";
                return NodeError::Dropped { group, why };
            }
            Refusal::Diverged { index, .. } if self.diverged.is_none() => {
                self.diverged = Some(index);
                trace::event!(error, group = self.group(), error = refusal.to_string(), "log diverged");
            }
            _ => {}
        }
        NodeError::of_refusal(refusal)
    }

    /// Fails the node; returns the error for this and all later calls.
    #[cold]
    fn fail(&mut self, cause: NodeError) -> NodeError {
        let group = self.group();
        trace::event!(error, group = group, node = self.id(), error = cause.to_string(), "node failed");
        let error =
            NodeError::Failed { group, cause: Arc::clone(self.failed.get_or_insert(Arc::new(cause))) };
        self.proposals.fail(&error);
        self.member.core.writer.discard();
        self.member.out = Output::of(group);
        error
    }

    /// Frees the unused capacity of the node's queues, which adds up over many quiescent groups.
    #[doc(hidden)]
    pub fn shrink_to_fit(&mut self) {
        free_unstable_buffer(&mut self.member);
        let raft = &mut self.member.raw.raft;
        raft.maybe_free_inflight_buffers();
        raft.read_only.read_index_queue.shrink_to_fit();
        raft.read_only.pending_read_index.shrink_to_fit();
        self.member.core.writer.shrink_to_fit();
        self.backlog.shrink_to_fit();
        self.proposals.shrink_to_fit();
        self.reads.shrink_to_fit();
    }
}

/// Raft keeps the capacity of its largest write for good, which adds up over many idle groups.
fn free_unstable_buffer(member: &mut Member) {
    let entries = &mut member.raw.raft.raft_log.unstable.entries;
    if entries.is_empty() {
        *entries = Vec::new();
    }
}

/// Lets a leader ask its application for the snapshot that a member needs, if it has none.
fn watch_members(member: &mut Member) -> Result<(), Error> {
    if !member.is_leader() {
        return Ok(());
    }
    let first = member.raft().raft_log.first_index();
    let awaits = |peer: &::raft::Progress| match peer.pending_request_snapshot {
        INVALID_INDEX => (peer.next_idx < first).then(|| first - 1),
        index => Some(index),
    };
    let Some(awaited) = member.raft().prs().iter().filter_map(|(_, peer)| awaits(peer)).max() else {
        return Ok(());
    };
    // A member discards a snapshot that does not list it.
    let index = awaited.max(member.core.members().newest_index());
    let storage = member.storage();
    let newest = storage.recovered().snapshot.map(|(newest, _)| newest).or(member.core.applying().durable);
    if newest < Some(index) || storage.corrupt_snapshot().is_some() {
        member.want_snapshot(index);
    }
    member.store_durable_position()
}
