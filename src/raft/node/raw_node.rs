//! Raft, as a node has it: entered through one door, and on a log that does not change while raft works with it.
//!
//! Raft 0.7.0 panics where it has no other answer, and a panic ends the process with all its groups. These are all such places
//! in its source, by what they rely on, and what keeps a node from them:
//!
//! ```text
//!  relies on                        where                                        here
//!  ───────────────────────────────  ───────────────────────────────────────────  ──────────────────────────────────────
//!  entries and snapshots can be     RaftLog::{slice, next_entries_since}, Raft:: SafeStorage has other answers, and
//!  read                             {hup, maybe_commit_by_vote}, RaftCore::      Raw::enter has the error
//!                                   prepare_send_snapshot
//!  first index, last index and the  RaftLog::{new, term, first_index, last_term, NodeLog: from memory, the same during a
//!  terms between them are there,    commit_info, commit_to, must_check_          call, compared with the group before it
//!  and agree                        outofbounds}, Unstable::slice, Raft::
//!                                   handle_append_entries
//!  HardState, members and applied   Raft::{new, load_state}, RaftLog::           Raw::start: one look at the group;
//!  index fit the log                applied_to                                   NodeConfig::validate
//!  messages are those of correct    RaftLog::{maybe_append, commit_to, restore}, check.rs; forgotten.rs for heartbeats
//!  peers                            Raft::{restore, step_leader}, RaftCore::     beyond the log
//!                                   send, ReadOnly
//!  all is durable when a leader is  Raft::become_leader, RawNode::ready          campaigning.rs
//!  elected
//!  a leader is a voter              Raft::{become_leader, maybe_commit,          membership.rs: it steps down
//!                                   on_persist_entries}
//!  a Ready is advanced once, in     RawNode::{ready, commit_ready}, Unstable::   drive.rs: nothing can come between
//!  order, before anything else      {stable_entries, stable_snap}, RaftLog::
//!                                   maybe_persist_snap
//!  what is applied was handed out,  RaftLog::applied_to                          Node::report_applied
//!  and is durable
//!  a member's window has room, and  Inflights::{new, add}, Progress::            raft looks first; NodeConfig::validate
//!  it does not wait for a snapshot  update_state, RawNode::on_entries_fetched    limits the window; contexts are raft's
//! ```
//!
//! Not used here: `RawNode::{advance, advance_append, request_snapshot}`, and what raft has for its own tests.

use std::ops::Deref;

use ::raft::eraftpb::{ConfChangeV2, ConfState, Entry, Message, MessageType, Snapshot};
use ::raft::{
    Config, GetEntriesContext, INVALID_ID, Raft, RaftState, RawNode, ReadState, Ready, SnapshotStatus,
    StateRole, Storage, StorageError,
};

use super::error::{NodeError, NodeResult};
use super::persist::keep_last_answers;
use super::status::Role;
use super::trace;
use crate::groups::Position;
use crate::groups::protocol::{Terms, Versions};
use crate::raft::check::compacted;
use crate::raft::start::check_members;
use crate::raft::storage::{initial_state_of, last};
use crate::raft::{Error, GroupStorage, SafeStorage};

/// Raft. All of its state can be read; it is changed only by the methods here, each of which looks at the log before and
/// after. Once one has failed nothing that raft did may leave the node, and raft must not be called again.
pub(super) struct Raw {
    node: RawNode<NodeLog>,
    /// What the last Ready had.
    last: Seen,
    /// Role and leader as last traced.
    role: (StateRole, u64),
}

/// What a Ready has, besides entries and messages.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Seen {
    /// Role and leader.
    role: (StateRole, u64),
    /// Term and vote.
    vote: (u64, u64),
    commit: u64,
}

impl Seen {
    fn of(raft: &Raft<NodeLog>) -> Self {
        let (role, vote) = ((raft.state, raft.leader_id), (raft.term, raft.vote));
        Seen { role, vote, commit: raft.raft_log.committed }
    }
}

impl Deref for Raw {
    type Target = Raft<NodeLog>;

    fn deref(&self) -> &Self::Target {
        &self.node.raft
    }
}

/// The methods of `RawNode` that a node uses. Errors of raft's own are inside.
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
    propose(context: Vec<u8>, data: Vec<u8>) -> ::raft::Result<()>;
    propose_conf_change(context: Vec<u8>, change: ConfChangeV2) -> ::raft::Result<()>;
    apply_conf_change(change: &ConfChangeV2) -> ::raft::Result<ConfState>;
    transfer_leader(to: u64) -> ();
    read_index(context: Vec<u8>) -> ();
    report_unreachable(peer: u64) -> ();
    report_snapshot(peer: u64, status: SnapshotStatus) -> ();
    on_entries_fetched(context: GetEntriesContext) -> ();
    advance_append_async(ready: Ready) -> ();
    on_persist_ready(number: u64) -> ();
    advance_apply_to(index: u64) -> ();
}

impl Raw {
    /// Starts raft on this group.
    pub(super) fn start(config: &Config, group: &GroupStorage) -> NodeResult<Raw> {
        let id = group.id();
        let log = NodeLog::new(group, config.applied)?;
        let mut node =
            RawNode::new(config, log, &trace::logger(id)).map_err(|e| NodeError::of_raft(id, &e))?;
        node.mut_store().start = RaftState::default();
        let last = Seen::of(&node.raft);
        Ok(Raw { node, last, role: last.role })
    }

    /// Nobody takes a Ready for now: what it would repeat is left out.
    pub(super) fn thin_answers(&mut self) -> NodeResult<()> {
        self.enter(|node| keep_last_answers(&mut node.raft.msgs))
    }

    /// The next Ready, with at most so many bytes of committed entries, or one that is larger.
    pub(super) fn ready_with(&mut self, committed: u64) -> NodeResult<Ready> {
        self.enter(|node| {
            node.raft.set_max_committed_size_per_ready(committed);
            node.ready()
        })
    }

    fn enter<T>(&mut self, call: impl FnOnce(&mut RawNode<NodeLog>) -> T) -> NodeResult<T> {
        self.look()?;
        let done = call(&mut self.node);
        if let Some(e) = self.node.store().group.error() {
            return Err(e.clone().into());
        }
        let role = (self.state, self.leader_id);
        if std::mem::replace(&mut self.role, role) != role {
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

    /// Raft's log begins where the group's does.
    pub(super) fn look(&mut self) -> NodeResult<()> {
        let applied = self.raft_log.applied;
        self.node.mut_store().look(applied)
    }

    /// Whether raft wants something written.
    pub(super) fn wants_written(&self) -> bool {
        let (log, now) = (&self.raft_log, Seen::of(self));
        !log.unstable_entries().is_empty()
            || log.unstable_snapshot().is_some()
            || (now.vote, now.commit) != (self.last.vote, self.last.commit)
    }

    /// Whether there is a Ready.
    pub(super) fn has_ready(&self) -> bool {
        self.node.has_ready()
    }

    /// Whether a Ready has something besides committed entries.
    pub(super) fn has_more_than_committed(&self) -> bool {
        let is_quiet = self.msgs.is_empty() && self.read_states.is_empty();
        !is_quiet || self.wants_written() || Seen::of(self) != self.last
    }

    /// The node has put this Ready into the log. Returns whether it changes term or vote.
    pub(super) fn note_written(&mut self, ready: &Ready) -> bool {
        let log = self.node.mut_store();
        let meta = ready.snapshot().get_metadata();
        if meta.index != 0 {
            log.restored = meta.index;
            log.last = Position { index: meta.index, term: meta.term };
        }
        if let Some(e) = ready.entries().last() {
            log.last = Position { index: e.index, term: e.term };
        }
        let before = std::mem::replace(&mut self.last, Seen::of(&self.node.raft));
        ready.hs().is_some_and(|hs| (hs.term, hs.vote) != before.vote)
    }

    /// Follows nobody yet, in this term.
    pub(super) fn become_follower(&mut self, term: u64) -> NodeResult<()> {
        self.enter(|node| node.raft.become_follower(term, INVALID_ID))
    }

    /// Answers a read at the commit index, for a leader that need not ask others.
    pub(super) fn answer_read(&mut self, request_ctx: Vec<u8>) -> NodeResult<()> {
        self.enter(|RawNode { raft, .. }| {
            let index = raft.raft_log.committed;
            raft.read_states.push(ReadState { index, request_ctx });
        })
    }

    /// Takes back messages that have not left raft.
    pub(super) fn withdraw(&mut self, which: impl Fn(&Message) -> bool) -> NodeResult<()> {
        self.enter(|node| node.raft.msgs.retain(|m| !which(m)))
    }

    /// Answers to heartbeats, without a Ready. Those of a new term must wait until it is durable.
    pub(super) fn take_heartbeat_answers(&mut self) -> NodeResult<Vec<Message>> {
        let may_go = self.term == self.last.vote.0;
        let is_answer = |m: &mut Message| may_go && m.get_msg_type() == MessageType::MsgHeartbeatResponse;
        self.enter(|node| node.raft.msgs.extract_if(.., is_answer).collect())
    }

    /// Counts as having voted for its leader. If raft has just rejected the leader's append that began after this index, it also
    /// rejects the one after it, so that the leader looks for where the log here ends; and if the leader counts on more than is here, up to an
    /// index, the one after that.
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
            // Which one the leader heeds depends on its state: the last one here while it sends piece by piece, the one after `counted`
            // while it believes that all of it is here, `counted` after a snapshot.
            let (first, last) = (raft.raft_log.first_index(), raft.raft_log.last_index());
            let rejected = counted.into_iter().flat_map(|counted| [last, counted + 1, counted]);
            for index in rejected.filter(|index| *index >= first) {
                let mut beyond =
                    Message { to: raft.leader_id, from: raft.id, term: raft.term, ..Message::default() };
                beyond.set_msg_type(MessageType::MsgAppendResponse);
                (beyond.index, beyond.reject, beyond.reject_hint) = (index, true, last);
                raft.msgs.push(beyond);
            }
        })
    }
}

/// The log of a node's group, for raft. It changes between two calls of raft, and never during one.
pub(super) struct NodeLog {
    group: SafeStorage,
    /// Until raft has started.
    start: RaftState,
    /// Those of the group when it was looked at.
    versions: Versions,
    /// The entry before the first, the last one, and the terms between them.
    before: Position,
    last: Position,
    terms: Terms,
    /// The newest snapshot that replaced the log. Raft has applied it when it is durable.
    restored: u64,
}

impl NodeLog {
    fn new(storage: &GroupStorage, applied: u64) -> NodeResult<NodeLog> {
        let group = storage.read()?;
        let (before, last) = (compacted(&group), last(&group));
        let start = initial_state_of(&group);
        let (lowest, highest) = (before.index, start.hard_state.commit);
        if !(lowest..=highest).contains(&applied) {
            return Err(
                Error::AppliedOutOfRange { group: storage.id(), index: applied, lowest, highest }.into()
            );
        }
        check_members(storage.id(), highest, &start.conf_state)?;
        Ok(NodeLog {
            group: SafeStorage::new(storage.fetching()),
            start,
            versions: group.versions(),
            before,
            last,
            terms: group.terms().clone(),
            restored: 0,
        })
    }

    /// Looks at the group again, of which raft has applied everything up to this index.
    fn look(&mut self, applied: u64) -> NodeResult<()> {
        if let Some(e) = self.group.error() {
            return Err(e.clone().into());
        }
        let group = self.group.group().read()?;
        if group.versions() == self.versions {
            return Ok(());
        }
        let (id, before, last) = (self.group.group().id(), compacted(&group), last(&group));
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
        (self.before, self.versions) = (before, group.versions());
        Ok(())
    }
}

impl Storage for NodeLog {
    fn initial_state(&self) -> ::raft::Result<RaftState> {
        Ok(self.start.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> ::raft::Result<Vec<Entry>> {
        self.group.entries(low, high, max_size, context)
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
        self.group.snapshot(request_index, to)
    }
}
