//! The queue of writes that are submitted but not yet durable, with the messages held for them.
//!
//! ```text
//!   raft's Ready ──> one batch, submitted ──> InFlight { its number, the messages that must wait, the ticket }
//!                                                │ in order: the front only
//!                                                v
//!                              ticket durable ──> on_persist_ready(number), messages go out
//!                              ticket failed  ──> the node fails; the messages are never seen
//! ```
//!
//! The queue belongs to the node. There is no value that a caller could drop, forget or resolve too
//! early.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Instant;

use ::raft::eraftpb::{Message, MessageType};
use parking_lot::Mutex;

use super::snapshot::incoming::IncomingSnapshot;
use crate::{Error, Result, Submitter, Ticket, Wal};

/// A ticket shared by all groups whose Readys went into one batch.
#[derive(Debug)]
pub(super) struct SharedTicket {
    state: Mutex<TicketState>,
    /// The wakers to wake when the ticket resolves.
    wakers: Mutex<Vec<Waker>>,
}

enum TicketState {
    Waiting(Ticket),
    Done(Result<()>),
}

impl std::fmt::Debug for TicketState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            TicketState::Waiting(_) => f.write_str("Waiting"),
            TicketState::Done(outcome) => f.debug_tuple("Done").field(outcome).finish(),
        }
    }
}

impl Wake for SharedTicket {
    fn wake(self: Arc<Self>) {
        self.notify();
    }
}

impl SharedTicket {
    pub(super) fn new(ticket: Ticket) -> Arc<Self> {
        Arc::new(SharedTicket { state: Mutex::new(TicketState::Waiting(ticket)), wakers: Mutex::default() })
    }

    fn notify(&self) {
        let wakers = std::mem::take(&mut *self.wakers.lock());
        for waker in wakers {
            waker.wake();
        }
    }

    /// Wakes `waker` once, when the outcome is known.
    fn register(self: &Arc<Self>, waker: &Waker) {
        self.register_unless(waker, |wakers| wakers.iter().any(|w| w.will_wake(waker)));
    }

    /// For each node of the batch, once. A search among all wakers would take quadratic time.
    fn register_new(self: &Arc<Self>, waker: &Waker) {
        self.register_unless(waker, |wakers| wakers.last().is_some_and(|w| w.will_wake(waker)));
    }

    fn register_unless(self: &Arc<Self>, waker: &Waker, is_known: impl FnOnce(&[Waker]) -> bool) {
        {
            let mut wakers = self.wakers.lock();
            if !is_known(&wakers) {
                wakers.push(waker.clone());
            }
        }
        // If the ticket resolved before the push above, nothing has woken this waker, so wake it
        // now.
        if self.outcome().is_some() {
            self.notify();
        }
    }

    /// The outcome, if known. Does not block.
    fn outcome(self: &Arc<Self>) -> Option<Result<()>> {
        // The lock is held only by a thread that polls or waits, and that notifies once it has the
        // outcome. So returning `None` when the lock is taken loses no wakeup.
        let mut state = self.state.try_lock()?;
        let done = match &mut *state {
            TicketState::Done(outcome) => return Some(outcome.clone()),
            TicketState::Waiting(ticket) if ticket.is_durable() => Ok(()),
            TicketState::Waiting(ticket) => {
                let waker = Waker::from(Arc::clone(self));
                match Pin::new(ticket).poll(&mut Context::from_waker(&waker)) {
                    Poll::Ready(outcome) => outcome.map(|_| ()),
                    Poll::Pending => return None,
                }
            }
        };
        *state = TicketState::Done(done.clone());
        drop(state);
        // Wake the pollers whose `try_lock` failed in the meantime.
        self.notify();
        Some(done)
    }

    /// Blocks until there is an outcome.
    fn wait(&self) -> Result<()> {
        let mut state = self.state.lock();
        let waiting = std::mem::replace(&mut *state, TicketState::Done(Err(Error::Closed)));
        let outcome = match waiting {
            TicketState::Done(outcome) => outcome,
            TicketState::Waiting(ticket) => ticket.wait().map(|_| ()),
        };
        *state = TicketState::Done(outcome.clone());
        drop(state);
        self.notify();
        outcome
    }
}

/// One group's part of a submitted batch, and the actions to take once it is durable.
#[derive(Debug)]
pub(super) struct InFlight {
    /// The Ready's number; `None` if only the node's own bookkeeping was written.
    pub(super) number: Option<u64>,
    /// Messages that state or imply that the written data is durable.
    pub(super) messages: Vec<Message>,
    /// The installed snapshot.
    pub(super) snapshot: Option<Installed>,
    /// Whether the write only records that a durable state machine is about to install a snapshot.
    pub(super) is_announcement: bool,
    /// Whether the write holds entries or a snapshot.
    pub(super) changes_log: bool,
    /// Whether the write changes term or vote.
    pub(super) changes_vote: bool,
    /// Bytes of entries and snapshot.
    pub(super) bytes: u64,
    /// When the write was submitted.
    pub(super) since: Instant,
    /// `None` if nothing had to be written. This queue item then completes with its predecessor in
    /// the queue.
    pub(super) ticket: Option<Arc<SharedTicket>>,
}

impl InFlight {
    /// An item with no Ready and no held messages.
    pub(super) fn of(bytes: u64, ticket: Option<&Arc<SharedTicket>>) -> Self {
        InFlight {
            number: None,
            messages: Vec::new(),
            snapshot: None,
            is_announcement: false,
            changes_log: false,
            changes_vote: false,
            bytes,
            since: Instant::now(),
            ticket: ticket.map(Arc::clone),
        }
    }
}

impl InFlight {
    /// Whether this queue item wrote nothing and only holds responses.
    fn holds_only_responses(&self) -> bool {
        self.ticket.is_none() && self.snapshot.is_none() && !self.is_announcement
    }

    /// Merges a later item that waits for the same writes.
    fn join(&mut self, later: InFlight) {
        self.number = later.number.or(self.number);
        self.changes_log |= later.changes_log;
        self.changes_vote |= later.changes_vote;
        self.bytes += later.bytes;
        self.messages.extend(later.messages);
        dedup_heartbeat_responses(&mut self.messages);
    }
}

/// Coalesces heartbeat responses. For each peer, keeps the last response without a read context and
/// the last one with one; the latter also confirms all earlier reads.
pub(super) fn dedup_heartbeat_responses(messages: &mut Vec<Message>) {
    let answers = |m: &Message| {
        (m.get_msg_type() == MessageType::MsgHeartbeatResponse).then_some((m.to, m.context.is_empty()))
    };
    let mut seen = Vec::new();
    messages.reverse();
    messages.retain(|message| match answers(message) {
        Some(answer) if seen.contains(&answer) => false,
        answer => {
            seen.extend(answer);
            true
        }
    });
    messages.reverse();
}

/// A snapshot that is installed in the log once the batch is durable.
#[derive(Debug)]
pub(super) struct Installed {
    pub(super) index: u64,
    /// The snapshot that the state machine must restore; `None` if it has done so already.
    pub(super) for_state_machine: Option<IncomingSnapshot>,
}

/// A node's writes that are submitted but not yet known to be durable, oldest first.
#[derive(Debug, Default)]
pub(super) struct Persists {
    queue: VecDeque<InFlight>,
    /// The latest write, if it changed nothing that must be durable (only the commit index and the
    /// applied index). It is not in the queue, so nothing waits for it and it causes no sync.
    commit_index: Option<Arc<SharedTicket>>,
    /// Set in async use, where the node must not block.
    waker: Option<Waker>,
    submitter: Option<Submitter>,
}

impl Persists {
    pub(super) fn push(&mut self, item: InFlight) {
        // Merge consecutive items that wrote nothing; otherwise heartbeat responses would pile up
        // behind a stalled write.
        if let Some(last) =
            self.queue.back_mut().filter(|last| last.holds_only_responses() && item.holds_only_responses())
        {
            return last.join(item);
        }
        if let Some(ticket) = &item.ticket {
            self.commit_index = None;
            self.waker.iter().for_each(|waker| ticket.register_new(waker));
        }
        self.queue.push_back(item);
    }

    /// Records a write that the log's next sync will include, whatever causes that sync.
    pub(super) fn defer(&mut self, ticket: &Arc<SharedTicket>) {
        self.commit_index = Some(Arc::clone(ticket));
    }

    /// Asks for a sync of the deferred write. That limits how much a restarted node has to learn
    /// again from a leader.
    pub(super) fn sync_commit_index(&mut self) {
        // Asking for the outcome starts the flush. A failed flush poisons the log, which fails the
        // node.
        drop(self.commit_index.take_if(|ticket| ticket.outcome().is_some()));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.commit_index.is_none()
    }

    pub(super) fn set_waker(&mut self, waker: &Waker) {
        match &mut self.waker {
            Some(old) => old.clone_from(waker),
            none => *none = Some(waker.clone()),
        }
        for ticket in self.queue.iter().filter_map(|item| item.ticket.as_ref()) {
            ticket.register(waker);
        }
    }

    /// Whether a batch of this size can be submitted without blocking. If not, the waker is woken
    /// when it can. Always true without a waker.
    pub(super) fn has_buffer_space(&mut self, wal: &Wal, bytes: u64) -> bool {
        let Some(waker) = &self.waker else { return true };
        let submitter = self.submitter.get_or_insert_with(|| wal.submitter());
        // An error also counts as ready: the submission returns it again, and fails the node.
        submitter.poll_room(&mut Context::from_waker(waker), bytes.min(wal.max_batch_size())).is_ready()
    }

    /// Leaves the wait queue for buffer space, because there is nothing to submit.
    pub(super) fn leave_wait_queue(&mut self) {
        if let Some(submitter) = &mut self.submitter {
            submitter.leave();
        }
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Pops the oldest pending write if it is durable. Returns an error if it failed.
    pub(super) fn pop_durable(&mut self) -> Result<Option<InFlight>> {
        match self.queue.front() {
            None => Ok(None),
            Some(InFlight { ticket: None, .. }) => Ok(self.queue.pop_front()),
            Some(InFlight { ticket: Some(ticket), .. }) => match ticket.outcome() {
                None => Ok(None),
                Some(Ok(())) => Ok(self.queue.pop_front()),
                Some(Err(e)) => Err(e),
            },
        }
    }

    /// Blocks until the oldest pending write is durable or has failed.
    pub(super) fn wait_oldest(&self) -> Result<()> {
        match self.queue.front().and_then(|item| item.ticket.as_ref()) {
            Some(ticket) => ticket.wait(),
            None => Ok(()),
        }
    }

    pub(super) fn retain_messages(&mut self, keep: impl Fn(&Message) -> bool) {
        for item in &mut self.queue {
            item.messages.retain(&keep);
        }
    }

    pub(super) fn any_log_change(&self) -> bool {
        self.queue.iter().any(|item| item.changes_log)
    }

    pub(super) fn any_vote_change(&self) -> bool {
        self.queue.iter().any(|item| item.changes_vote)
    }

    pub(super) fn any_snapshot(&self) -> bool {
        self.queue.iter().any(|item| item.snapshot.is_some())
    }

    pub(super) fn clear(&mut self) {
        self.queue.clear();
        self.commit_index = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_heartbeat_responses_per_peer_are_kept() {
        let message = |kind, to, context: &'static [u8]| {
            let mut message = Message::default();
            message.set_msg_type(kind);
            message.to = to;
            message.context = context.into();
            message
        };
        let beat = |to, context| message(MessageType::MsgHeartbeatResponse, to, context);
        let append = message(MessageType::MsgAppendResponse, 1, b"");
        let mut messages =
            vec![beat(1, b""), beat(1, b"a"), append.clone(), beat(2, b""), beat(1, b"b"), beat(1, b"")];
        messages.push(append.clone());
        dedup_heartbeat_responses(&mut messages);
        assert_eq!(messages, [append.clone(), beat(2, b""), beat(1, b"b"), beat(1, b""), append]);
    }
}
