//! Checks that everything a node has promised is on its disk.
//!
//! Each of these implies that some data is durable: a vote, a vote request, an accepted append, a
//! leader's own match index, a committed entry handed to the state machine, a saved snapshot, and
//! a leader's commit index beyond a change of the members.
//! These promises are compared
//!
//! * at each output, with the log's durable LSN, using the LSNs at which the states were submitted;
//! * at some or all outputs, with a copy of the disk that is crashed at that instant, loses all
//!   unsynced data, and is reopened;
//! * at each restart, with the recovered state.

use std::collections::VecDeque;

use raft::Storage as _;
use raft::eraftpb::{Message, MessageType};
use seawall::Lsn;
use seawall::raft::GroupStorage;

use super::driver::{Handout, Item, Status};

/// The promises of one node in one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Promises {
    /// The highest term in which the node sent a message or led.
    term: u64,
    /// The node's vote in `term`, which may be for itself; 0 if it promised none.
    vote: u64,
    /// The highest index that the node acknowledged in `term` or, as leader, counted as its own
    /// match index.
    acked: u64,
    /// The highest entry, and its term, handed to the state machine.
    applied: (u64, u64),
    /// The newest snapshot that was saved.
    snapshot: u64,
    /// The newest change of the members that the node has announced as committed, as their leader.
    change: u64,
}

impl Promises {
    pub fn term(&self) -> u64 {
        self.term
    }

    fn speaks_in(&mut self, term: u64) -> bool {
        if term > self.term {
            self.term = term;
            self.vote = 0;
            self.acked = 0;
        }
        term == self.term
    }

    /// Records a message that left the node.
    pub fn said(&mut self, m: &Message) {
        let kind = m.get_msg_type();
        // A pre-candidate asks in a term that is not its own, and the answers have no term.
        let hypothetical = [MessageType::MsgRequestPreVote, MessageType::MsgRequestPreVoteResponse];
        // A forwarded request has a term although it asserts nothing.
        // So does the request for a snapshot of a node that is joining.
        let asserts_nothing = kind == MessageType::MsgTransferLeader || m.request_snapshot != 0;
        // A `Node` answers heartbeats while it installs a snapshot, and can write nothing. If it
        // then forgets that term, the voters that elected the leader still keep earlier leaders
        // out.
        let asserts_nothing = asserts_nothing || kind == MessageType::MsgHeartbeatResponse;
        if hypothetical.contains(&kind) || asserts_nothing || !self.speaks_in(m.term) {
            return;
        }
        match kind {
            MessageType::MsgRequestVote | MessageType::MsgAppend | MessageType::MsgHeartbeat => {
                self.vote = m.from
            }
            MessageType::MsgRequestVoteResponse if !m.reject => self.vote = m.to,
            MessageType::MsgAppendResponse if !m.reject => self.acked = self.acked.max(m.index),
            _ => {}
        }
    }

    /// Records the promises in a call's output: its messages, and the data handed to the state
    /// machine. With `on_demand` the state machine is itself durable, so a snapshot handed to it
    /// promises nothing about the log.
    pub fn gave(&mut self, out: &Handout, on_demand: bool) {
        out.messages.iter().for_each(|envelope| self.said(&envelope.message));
        let says_something = |item: &&Item| !(on_demand && matches!(item, Item::Snapshot { .. }));
        out.items
            .iter()
            .filter(says_something)
            .map(Item::last)
            .for_each(|at| self.applied = self.applied.max(at));
    }

    pub fn counts(&mut self, status: &Status) {
        // The only voter leads before its term is durable, and has promised nothing until then.
        if status.is_leader && status.term == self.term {
            self.acked = self.acked.max(status.own_match);
        }
    }

    /// Returns whether the promise is new.
    pub fn announced_change(&mut self, index: u64) -> bool {
        let is_new = index > self.change;
        self.change = self.change.max(index);
        is_new
    }

    pub fn saved_snapshot(&mut self, index: u64) {
        self.snapshot = self.snapshot.max(index);
    }

    /// A peer's snapshot may replace a corrupt one at a higher index.
    pub fn lost_snapshot(&mut self) {
        self.snapshot = 0;
    }

    /// Checks that a log holds everything promised. The error describes the missing data.
    pub fn kept_by(&self, found: &GroupStorage) -> Result<(), String> {
        let r = found.recovered();
        self.term_and_vote(r.term, r.vote)?;
        // Compare only within the same term: a later leader may have replaced the entries that the
        // node acknowledged.
        if r.term == self.term && r.last_index < self.acked {
            return Err(format!("acknowledged {self:?}, found up to {}", r.last_index));
        }
        if r.commit < self.change {
            return Err(format!("announced {self:?}, found the commit index {}", r.commit));
        }
        let (index, term) = self.applied;
        match found.term(index) {
            _ if index == 0 => {}
            Ok(t) if t == term => {}
            Err(raft::Error::Store(raft::StorageError::Compacted)) => {}
            other => return Err(format!("applied {self:?}, found {other:?}")),
        }
        if r.snapshot.map_or(0, |(index, _)| index) < self.snapshot {
            return Err(format!("saved {self:?}, found {:?}", r.snapshot));
        }
        Ok(())
    }

    fn term_and_vote(&self, term: u64, vote: u64) -> Result<(), String> {
        if term < self.term || (term == self.term && self.vote != 0 && vote != self.vote) {
            return Err(format!("spoke and voted as {self:?}, found term {term}, vote {vote}"));
        }
        Ok(())
    }
}

/// The term and vote submitted up to each LSN. The newest pair below the durable LSN is durable.
#[derive(Clone, Debug, Default)]
pub struct Submitted(VecDeque<(Lsn, u64, u64)>);

impl Submitted {
    /// Records, after a call, that the current in-memory state was submitted below `end`.
    pub fn note(&mut self, end: Lsn, storage: &GroupStorage) {
        let hs = storage.hard_state();
        if self.0.back().is_none_or(|(_, term, vote)| (*term, *vote) != (hs.term, hs.vote)) {
            self.0.push_back((end, hs.term, hs.vote));
        }
    }

    /// Checks that everything promised is below the log's durable LSN. Returns `false` if that
    /// cannot be determined, because a snapshot that is not yet durable has replaced the entries.
    pub fn covers(&mut self, promises: &Promises, storage: &GroupStorage) -> Result<bool, String> {
        let durable = storage.log().wal().durable_lsn();
        while self.0.get(1).is_some_and(|(end, ..)| *end <= durable) {
            self.0.pop_front();
        }
        let Some((_, term, vote)) = self.0.front().filter(|(end, ..)| *end <= durable) else {
            return Err("nothing was submitted".to_owned());
        };
        promises.term_and_vote(*term, *vote)?;
        let known = storage.durable_index();
        if storage.hard_state().term != promises.term || known >= promises.acked {
            return Ok(true);
        }
        if known == 0 { Ok(false) } else { Err(format!("acknowledged {promises:?}, durable up to {known}")) }
    }
}
