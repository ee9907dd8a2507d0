use std::collections::VecDeque;

use seawall::Ticket;
use seawall::raft::raft::RawNode;
use seawall::raft::raft::eraftpb::{Entry, Message};
use seawall::raft::{RaftLog, Result, SafeStorage};

pub struct Member {
    pub group: u64,
    pub log: RaftLog,
    pub raw: RawNode<SafeStorage>,
    pub to_send: Vec<Message>,
    pub to_apply: Vec<Entry>,
    pub in_flight: VecDeque<Written>,
}

/// A submitted Ready, with the messages that must wait until it is durable.
pub struct Written {
    number: u64,
    ticket: Ticket,
    messages: Vec<Message>,
    speaks_anew: bool,
}

impl Member {
    /// Submits every pending Ready to the log without waiting for a sync.
    pub fn run(&mut self) -> Result<()> {
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            if let Some(e) = self.raw.store().error() {
                return Err(e.clone()); // only this group fails
            }
            // Send no message in a new term until the term and vote are durable.
            let stored = self.raw.store().group().hard_state();
            let speaks_anew = ready.hs().is_some_and(|hs| (hs.term, hs.vote) != (stored.term, stored.vote));
            let must_wait = speaks_anew || self.in_flight.iter().any(|written| written.speaks_anew);

            let mut batch = self.log.batch();
            batch.ready(self.group, &ready)?;
            let ticket = self.log.submit(batch)?; // ordered and readable, but not yet durable
            let mut messages = ready.take_persisted_messages();
            let a_leaders = if must_wait { &mut messages } else { &mut self.to_send };
            a_leaders.extend(ready.take_messages());
            self.to_apply.extend(ready.take_committed_entries());
            self.in_flight.push_back(Written { number: ready.number(), ticket, messages, speaks_anew });
            self.raw.advance_append_async(ready);
            self.raw.advance_apply();
        }
        Ok(())
    }

    /// Completes the Readys that are now durable. Await the oldest ticket to know when to call it.
    pub fn durable(&mut self) -> Result<()> {
        while self.in_flight.front().is_some_and(|written| written.ticket.is_durable())
            && let Some(written) = self.in_flight.pop_front()
        {
            self.raw.on_persist_ready(written.number);
            self.to_send.extend(written.messages);
        }
        self.run()
    }
}
