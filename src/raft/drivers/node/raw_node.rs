//! A guarded wrapper around `RawNode`: one entry point, and a log view that is stable during each
//! call.
//!
//! raft 0.7.0 panics when one of its assumptions fails, and a panic takes down the process with all
//! its groups. The table lists every such place in its source, grouped by assumption, with the
//! guard that upholds it:
//!
//! ```text
//! assumption               where raft panics                     guard
//! ───────────────────────  ────────────────────────────────────  ────────────────────────────────
//! entries and snapshots    RaftLog::{slice, next_entries_since}, SafeStorage gives raft a safe
//! can be read              Raft::{hup, maybe_commit_by_vote},    answer; Raw::enter returns the
//!                          RaftCore::prepare_send_snapshot       error
//!
//! first index, last index  RaftLog::{new, term, first_index,     NodeLog: cached in memory, stable
//! and the terms between    last_term, commit_info, commit_to,    during a call, checked against
//! them are available and   must_check_outofbounds},              the group before each call
//! consistent               Unstable::slice,
//!                          Raft::handle_append_entries
//!
//! HardState, ConfState     Raft::{new, load_state},              Raw::start reads them atomically;
//! and applied index are    RaftLog::applied_to                   NodeConfig::validate
//! consistent with the log
//!
//! messages come from       RaftLog::{maybe_append, commit_to,    input.rs; data_loss.rs for
//! correct peers            restore}, Raft::{restore,             heartbeats beyond the log
//!                          step_leader}, RaftCore::send,
//!                          ReadOnly
//!
//! the log is durable when  Raft::become_leader, RawNode::ready   input.rs
//! a leader is elected
//!
//! a leader is a voter      Raft::{become_leader, maybe_commit,   guards.rs: a removed leader
//!                          on_persist_entries}                   steps down
//!
//! each Ready is advanced   RawNode::{ready, commit_ready},       readys.rs: no other call can
//! once, in order, before   Unstable::{stable_entries,            intervene
//! any other call           stable_snap},
//!                          RaftLog::maybe_persist_snap
//!
//! applied entries were     RaftLog::applied_to                   Node::report_applied
//! handed out and are
//! durable
//!
//! a peer's in-flight       Inflights::{new, add},                raft checks first, and creates
//! window is not full, and  Progress::update_state,               the fetch contexts itself;
//! it is not waiting for a  RawNode::on_entries_fetched           NodeConfig::validate limits the
//! snapshot                                                       window
//! ```
//!
//! Not used here: `RawNode::{advance, advance_append}`, and raft's test-only functions.

use std::ops::Deref;
use std::sync::Arc;

use ::raft::eraftpb::{ConfChangeV2, ConfState, Entry, Message, MessageType, Snapshot};
use ::raft::{
    Config, GetEntriesContext, INVALID_ID, Raft, RaftState, RawNode, Ready, SnapshotStatus, StateRole,
    Storage, StorageError,
};

use super::error::{NodeError, NodeResult};
use super::healing::read_with_corruption::GuardedReads;
use super::status::Role;
use super::trace;
use crate::groups::Position;
use crate::groups::raft_interface::{Terms, Versions};
use crate::raft::drivers::driving::guards::{self, IgnoredChange};
use crate::raft::drivers::driving::pending_writes::{Persists, SharedTicket, dedup_heartbeat_responses};
use crate::raft::drivers::driving::read_rounds::confirm_own_reads;
use crate::raft::drivers::driving::readys::{Advanced, Readys};
use crate::raft::store::reconcile_state_machine::check_members;
use crate::raft::store::safe_storage::Purpose;
use crate::raft::store::storage::{initial_state_of, last};
use crate::raft::store::validate_batch::compacted;
use crate::raft::{Error, GroupStorage, SafeStorage};

/// The wrapped `RawNode`. Its state can be read freely, but changed only through these methods,
/// which refresh the log view before the call and check for storage errors after it. After an
/// error, raft's output must be discarded and raft must not be called again.
pub(super) struct Raw {
    node: RawNode<NodeLog>,
    readys: Readys,
    /// The leadership as last traced.
    traced: Leadership,
}

/// A node's role, and the leader that it knows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Leadership {
    role: StateRole,
    leader: u64,
}

impl Leadership {
    fn of(raft: &Raft<NodeLog>) -> Self {
        Leadership { role: raft.state, leader: raft.leader_id }
    }
}

impl Deref for Raw {
    type Target = Raft<NodeLog>;

    fn deref(&self) -> &Self::Target {
        &self.node.raft
    }
}

/// Generates guarded wrappers for `RawNode` methods. Raft's own errors are in the inner result.
macro_rules! of_raw_node {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        impl Raw {
            $(pub(super) fn $name(&mut self, $($argument: $type),*) -> NodeResult<$result> {
                self.enter(|node| node.$name($($argument),*))
            })*
        }
    };
}

of_raw_node! {
    tick() -> bool;
    campaign() -> ::raft::Result<()>;
    step(message: Message) -> ::raft::Result<()>;
    propose_conf_change(context: Vec<u8>, change: ConfChangeV2) -> ::raft::Result<()>;
    transfer_leader(to: u64) -> ();
    report_unreachable(peer: u64) -> ();
    report_snapshot(peer: u64, status: SnapshotStatus) -> ();
    on_entries_fetched(context: GetEntriesContext) -> ();
    on_persist_ready(number: u64) -> ();
    advance_apply_to(index: u64) -> ();
}

impl Raw {
    /// Starts raft on this group. With `guarded`, raft's reads stop before a corrupt entry; without
    /// it, reading one fails the node.
    pub(super) fn start(
        config: &Config,
        group: &GroupStorage,
        guarded: Option<GuardedReads>,
    ) -> NodeResult<Raw> {
        let id = group.id();
        let log = NodeLog { guarded, ..NodeLog::new(group, config.applied)? };
        let mut node =
            RawNode::new(config, log, &trace::logger(id)).map_err(|e| NodeError::of_raft(id, &e))?;
        node.mut_store().start = None;
        let readys = Readys::new(id, &node.raft);
        Ok(Raw { traced: Leadership::of(&node.raft), node, readys })
    }

    /// Applies the configuration change in a committed entry.
    pub(super) fn apply_change(&mut self, entry: &Entry) -> NodeResult<Result<ConfState, IgnoredChange>> {
        self.enter(|node| guards::apply_change(node, entry))
    }

    /// Coalesces queued heartbeat responses, so that they do not pile up while no Ready is taken.
    pub(super) fn coalesce_heartbeat_responses(&mut self) -> NodeResult<()> {
        self.enter(|node| dedup_heartbeat_responses(&mut node.raft.msgs))
    }

    /// See [`Readys::propose`].
    pub(super) fn propose(&mut self, context: Vec<u8>, data: Vec<u8>) -> NodeResult<::raft::Result<()>> {
        self.enter_with_readys(|node, readys| readys.propose(node, context, data))
    }

    /// Takes the next Ready, with at most `committed` bytes of committed entries (or one larger
    /// entry).
    pub(super) fn ready_with(&mut self, committed: u64) -> NodeResult<Ready> {
        let taken = self.enter_with_readys(|node, readys| {
            node.raft.set_max_committed_size_per_ready(committed);
            let ready = readys.take(node);
            readys.check_taken(&ready).map(|()| ready)
        })?;
        Ok(taken?)
    }

    fn enter<T>(&mut self, call: impl FnOnce(&mut RawNode<NodeLog>) -> T) -> NodeResult<T> {
        self.enter_with_readys(|node, _| call(node))
    }

    fn enter_with_readys<T>(
        &mut self,
        call: impl FnOnce(&mut RawNode<NodeLog>, &mut Readys) -> T,
    ) -> NodeResult<T> {
        self.refresh()?;
        let done = call(&mut self.node, &mut self.readys);
        if let Some(e) = self.node.store().group.error() {
            return Err(e.clone().into());
        }
        let leadership = Leadership::of(&self.node.raft);
        if std::mem::replace(&mut self.traced, leadership) != leadership {
            trace::event!(
                info,
                group = self.node.store().group.group().id(),
                node = self.id,
                role = Role::from(self.state) as u8,
                term = self.term,
                leader = self.leader_id,
                "role changed"
            );
        }
        Ok(done)
    }

    /// Refreshes raft's view of the group's log, for example after compaction.
    #[inline]
    pub(super) fn refresh(&mut self) -> NodeResult<()> {
        let applied = self.raft_log.applied;
        self.node.mut_store().refresh(applied)
    }

    /// Whether raft has entries, a snapshot or a HardState to write.
    pub(super) fn has_unwritten_state(&self) -> bool {
        self.readys.has_unwritten_state(self)
    }

    /// See [`Readys::commits_change`].
    pub(super) fn commits_change(&self) -> bool {
        self.readys.commits_change(self)
    }

    /// Whether there is a Ready.
    pub(super) fn has_ready(&self) -> bool {
        self.readys.has_ready(&self.node)
    }

    /// Whether a Ready has something besides committed entries.
    pub(super) fn has_more_than_committed(&self) -> bool {
        self.readys.has_more_than_committed(self)
    }

    /// See [`Readys::give_back`].
    pub(super) fn give_back(&mut self, mut ready: Ready, written: usize) {
        let log = self.node.mut_store();
        log.note_written(ready.entries().get(..written).unwrap_or_default());
        log.group.written_mut().give_back(&mut ready, written);
        self.readys.give_back(&mut self.node, ready, written);
    }

    /// Advances raft, because this Ready was submitted to the log.
    pub(super) fn advance<T>(
        &mut self,
        mut ready: Ready,
        ticket: Option<&Arc<SharedTicket>>,
        persists: &Persists<T>,
    ) -> NodeResult<Advanced<T>> {
        let log = self.node.mut_store();
        let meta = ready.snapshot().get_metadata();
        if meta.index != 0 {
            log.restored = meta.index;
            log.guarded = log.guarded.map(|_| GuardedReads::default());
            log.last = Position { index: meta.index, term: meta.term };
        }
        log.note_written(ready.entries());
        log.group.written_mut().advance(&mut ready);
        self.enter_with_readys(|node, readys| {
            let advanced = readys.advance(node, &mut ready, ticket, persists);
            node.advance_append_async(ready);
            advanced
        })
    }

    /// See [`Readys::take_committed`].
    pub(super) fn take_committed(&mut self) -> Vec<Entry> {
        self.readys.take_committed(&self.node.raft)
    }

    /// Raft keeps the capacity of its largest write for good, which adds up over many idle groups.
    pub(super) fn free_unstable_buffer(&mut self) {
        let entries = &mut self.node.raft.raft_log.unstable.entries;
        if entries.is_empty() {
            *entries = Vec::new();
        }
    }

    /// Frees the buffers that raft keeps for its next messages, reads and appends.
    pub(super) fn shrink_to_fit(&mut self) {
        self.free_unstable_buffer();
        let raft = &mut self.node.raft;
        raft.maybe_free_inflight_buffers();
        raft.read_only.read_index_queue.shrink_to_fit();
        raft.read_only.pending_read_index.shrink_to_fit();
    }

    /// Becomes a follower in `term`, with no known leader.
    pub(super) fn become_follower(&mut self, term: u64) -> NodeResult<()> {
        self.enter(|node| node.raft.become_follower(term, INVALID_ID))
    }

    /// Whether the state machine could not be restored, or is about to be replaced, so that nothing
    /// can be applied until a snapshot is installed.
    pub(super) fn lacks_state(&self) -> bool {
        self.node.store().guarded.is_some_and(|reads| reads.lacks_state)
    }

    /// Like `on_entries_fetched`, but for a background read that failed. Raft repeats the read
    /// synchronously on this thread, which locates the corrupt entry.
    pub(super) fn on_fetch_failed(&mut self, context: GetEntriesContext) -> NodeResult<()> {
        self.enter(|node| {
            let before = node.store().guarded;
            node.mut_store().guarded = before.map(|reads| GuardedReads { is_synchronous: true, ..reads });
            node.on_entries_fetched(context);
            node.mut_store().guarded = before;
        })
    }

    /// Withholds committed entries from Readys, and allows a compaction up to `index`, while a
    /// peer's snapshot at that index is installed.
    pub(super) fn pause_applying(&mut self, index: u64) {
        let log = self.node.mut_store();
        log.restored = log.restored.max(index);
        log.guarded = log.guarded.map(|reads| GuardedReads { lacks_state: true, ..reads });
    }

    pub(super) fn resume_applying(&mut self) -> NodeResult<()> {
        self.enter(|node| node.mut_store().guarded = node.store().guarded.map(|_| GuardedReads::default()))
    }

    /// Raises a follower's commit index to an entry of its log.
    pub(super) fn commit_to(&mut self, index: u64) -> NodeResult<()> {
        self.enter(|node| node.raft.raft_log.commit_to(index))
    }

    /// Replaces a follower's configuration by a valid `conf`. Raft builds a configuration from a
    /// ConfState only when it starts or discards its log, so a temporary instance builds it.
    pub(super) fn set_configuration(&mut self, config: &Config, conf: &ConfState) -> NodeResult<()> {
        let group = self.node.store().group.group().id();
        let storage = ::raft::storage::MemStorage::new_with_conf_state(conf.clone());
        let mut built =
            Raft::new(config, storage, &trace::logger(group)).map_err(|e| NodeError::of_raft(group, &e))?;
        self.enter(|RawNode { raft, .. }| {
            std::mem::swap(raft.mut_prs(), built.mut_prs());
            raft.post_conf_change();
        })
    }

    /// Ticks a node that must not campaign. It still forgets a silent leader, because it would
    /// otherwise ignore the vote requests of others.
    pub(super) fn tick_without_campaign(&mut self) -> NodeResult<()> {
        self.enter(|RawNode { raft, .. }| {
            raft.election_elapsed += 1;
            if raft.pass_election_timeout() {
                raft.become_follower(raft.term, INVALID_ID);
            }
        })
    }

    /// Forgets which entries a peer has.
    pub(super) fn reset_progress(&mut self, peer: u64) -> NodeResult<()> {
        self.enter(|RawNode { raft, .. }| {
            let last = raft.raft_log.last_index();
            if let Some(progress) = raft.mut_prs().get_mut(peer) {
                progress.become_probe();
                progress.matched = 0;
                progress.committed_index = 0;
                progress.pending_request_snapshot = 0;
                progress.next_idx = last.max(1);
            }
        })
    }

    pub(super) fn read_index(&mut self, context: Vec<u8>) -> NodeResult<()> {
        self.enter(|node| {
            node.read_index(context);
            confirm_own_reads(&mut node.raft);
        })
    }

    /// Removes matching messages from raft's outbox.
    pub(super) fn withdraw(&mut self, which: impl Fn(&Message) -> bool) -> NodeResult<()> {
        self.enter(|node| node.raft.msgs.retain(|m| !which(m)))
    }

    /// Takes heartbeat responses from the outbox without a Ready. Responses in a new term stay
    /// there, because the term must be durable first.
    pub(super) fn take_heartbeat_responses(&mut self) -> NodeResult<Vec<Message>> {
        let may_go = self.term == self.readys.term();
        let is_answer = |m: &mut Message| may_go && m.get_msg_type() == MessageType::MsgHeartbeatResponse;
        self.enter(|node| node.raft.msgs.extract_if(.., is_answer).collect())
    }

    /// After data loss: records a vote for the current leader, and queues rejections that make the
    /// leader probe for the end of the local log.
    ///
    /// If raft has just rejected the append whose previous index was `began`, the next index is
    /// rejected too. `counted` is an index beyond the local log that the leader believes this node
    /// has; the indexes around it are rejected as well.
    pub(super) fn adopt_leader(&mut self, began: Option<u64>, counted: Option<u64>) -> NodeResult<()> {
        let is_rejection = |m: &&Message| {
            m.get_msg_type() == MessageType::MsgAppendResponse && m.reject && Some(m.index) == began
        };
        self.enter(|RawNode { raft, .. }| {
            if raft.vote == INVALID_ID {
                raft.vote = raft.leader_id;
            }
            if let Some(mut beyond) = raft.msgs.last().filter(is_rejection).cloned() {
                beyond.index += 1;
                raft.msgs.push(beyond);
            }
            // The rejection that the leader acts on depends on its state: `last` while it is
            // probing, `counted + 1` while it believes that this node is up to date, and `counted`
            // after a snapshot.
            let first = raft.raft_log.first_index();
            let last = raft.raft_log.last_index();
            let rejected = counted.into_iter().flat_map(|counted| [last, counted + 1, counted]);
            for index in rejected.filter(|index| *index >= first) {
                let mut beyond =
                    Message { to: raft.leader_id, from: raft.id, term: raft.term, ..Message::default() };
                beyond.set_msg_type(MessageType::MsgAppendResponse);
                beyond.index = index;
                beyond.reject = true;
                beyond.reject_hint = last;
                raft.msgs.push(beyond);
            }
        })
    }
}

/// Raft's view of the group's log. It is refreshed between calls into raft, never during one.
pub(super) struct NodeLog {
    group: SafeStorage,
    /// The initial state; cleared once raft has started.
    start: Option<Box<RaftState>>,
    /// The group's change counters at the last refresh. While they are unchanged, this view is
    /// current.
    versions: Versions,
    /// The compaction point, the last entry, and the terms between them.
    before: Position,
    last: Position,
    terms: Terms,
    /// The index of the newest snapshot that replaced the log. Raft treats it as applied once it is
    /// durable.
    restored: u64,
    guarded: Option<GuardedReads>,
}

impl NodeLog {
    fn new(storage: &GroupStorage, applied: u64) -> NodeResult<NodeLog> {
        let group = storage.read()?;
        let before = compacted(&group);
        let last = last(&group);
        let start = initial_state_of(&group);
        let lowest = before.index;
        let highest = start.hard_state.commit;
        if !(lowest..=highest).contains(&applied) {
            return Err(
                Error::AppliedOutOfRange { group: storage.id(), index: applied, lowest, highest }.into()
            );
        }
        check_members(storage.id(), highest, &start.conf_state)?;
        Ok(NodeLog {
            group: SafeStorage::new(storage.fetching()),
            start: Some(Box::new(start)),
            versions: group.versions(),
            before,
            last,
            terms: group.terms().clone(),
            restored: 0,
            guarded: None,
        })
    }

    /// Adds entries that the node has submitted to the log.
    fn note_written(&mut self, entries: &[Entry]) {
        if let Some(last) = entries.last() {
            self.last = Position { index: last.index, term: last.term };
        }
    }

    /// Refreshes the view from the group. `applied` is raft's applied index.
    #[inline]
    fn refresh(&mut self, applied: u64) -> NodeResult<()> {
        if self.group.error().is_none() && self.group.group().is_unchanged_since(self.versions) {
            return Ok(());
        }
        self.reload(applied)
    }

    fn reload(&mut self, applied: u64) -> NodeResult<()> {
        if let Some(e) = self.group.error() {
            return Err(e.clone().into());
        }
        let group = self.group.group().read()?;
        let id = self.group.group().id();
        let before = compacted(&group);
        let last = last(&group);
        if last != self.last {
            return Err(NodeError::WrittenByOthers { group: id, last: self.last.index, found: last.index });
        }
        let needed = applied.max(self.restored).saturating_add(1);
        if before.index >= needed {
            return Err(Error::BelowFirst { group: id, index: needed, first: before.index + 1 }.into());
        }
        if &self.terms != group.terms() {
            self.terms.clone_from(group.terms());
        }
        self.before = before;
        self.versions = group.versions();
        Ok(())
    }
}

impl Storage for NodeLog {
    fn initial_state(&self) -> ::raft::Result<RaftState> {
        Ok(self.start.as_deref().cloned().unwrap_or_default())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> ::raft::Result<Vec<Entry>> {
        let max_size = max_size.into();
        let is_applying = !context.can_async() && !self.guarded.is_some_and(|reads| reads.lacks_state);
        if let Some(max_size) = max_size.filter(|_| is_applying)
            && let Some(entries) = self.group.written().take(low..high, max_size)
        {
            return Ok(entries);
        }
        let Some(reads) = self.guarded else { return self.group.entries(low, high, max_size, context) };
        let purpose = Purpose::of(&context);
        self.group.answer_entries(reads.entries(self.group.group(), low..high, max_size, context), purpose)
    }

    fn term(&self, idx: u64) -> ::raft::Result<u64> {
        match idx {
            _ if idx == self.before.index => Ok(self.before.term),
            _ if idx < self.before.index => Err(StorageError::Compacted.into()),
            _ if idx > self.last.index => Err(StorageError::Unavailable.into()),
            _ => Ok(self.terms.get(idx).ok_or(StorageError::Unavailable)?),
        }
    }

    fn first_index(&self) -> ::raft::Result<u64> {
        Ok(self.before.index + 1)
    }

    fn last_index(&self) -> ::raft::Result<u64> {
        Ok(self.last.index)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> ::raft::Result<Snapshot> {
        match self.guarded {
            Some(_) => self.group.answer_snapshot(self.group.group().intact_snapshot_for(request_index, to)),
            None => self.group.snapshot(request_index, to),
        }
    }
}
