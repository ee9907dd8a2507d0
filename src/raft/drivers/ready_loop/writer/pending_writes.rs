//! The queue of writes that are submitted but not yet durable, with the messages held for them.
//!
//! ```text
//!   raft's Ready ──> one batch, submitted ──> InFlight { its number, the messages that must wait, the ticket }
//!                                                │ in order: the front only
//!                                                v
//!                              ticket durable ──> on_persist_ready(number), messages go out
//!                              ticket failed  ──> the group fails; the messages are never seen
//! ```
//!
//! The queue is private to its driver. There is no value that an application could drop, forget or
//! resolve too early.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use ::raft::Ready;
use ::raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use parking_lot::{Mutex, MutexGuard};

use crate::raft::store::raft_shared::RaftShared;
use crate::{Error, Result, Submitter, Ticket, Wal};

/// Maximum overhead of an entry's record beyond its data and context: header, context length and
/// padding.
pub(in crate::raft) const RECORD_OVERHEAD: u64 = 40 + 4 + 7;

/// Bytes of the log's buffer that a Ready is assumed to need, beyond its entries, for the
/// HardState, ConfState and applied index.
const METADATA_SPACE: u64 = 512;

/// The most bytes that an entry takes in the log, before any codec.
pub(in crate::raft) fn size_in_log(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len()) as u64 + RECORD_OVERHEAD
}

/// A ticket shared by all groups whose Readys went into one batch.
#[derive(Debug)]
pub(in crate::raft) struct SharedTicket {
    /// Locked by the thread that polls or waits. `None` once there is an outcome.
    ticket: Mutex<Option<Ticket>>,
    outcome: OnceLock<Result<()>>,
    /// The wakers to wake when the ticket resolves.
    wakers: Mutex<Vec<Waker>>,
    /// Whether the log will wake this ticket. Until it does, another poll would only compete with
    /// the log's thread for the commit lock.
    is_polled: AtomicBool,
}

impl Wake for SharedTicket {
    fn wake(self: Arc<Self>) {
        self.is_polled.store(false, Ordering::SeqCst);
        self.notify();
    }
}

impl SharedTicket {
    pub(in crate::raft) fn new(ticket: Ticket) -> Arc<Self> {
        Arc::new(SharedTicket {
            ticket: Mutex::new(Some(ticket)),
            outcome: OnceLock::new(),
            wakers: Mutex::default(),
            is_polled: AtomicBool::new(false),
        })
    }

    /// A ticket whose polls start no flush until [`SharedTicket::ask_for_poll`].
    fn unrequested(ticket: Ticket) -> Arc<Self> {
        let shared = SharedTicket::new(ticket);
        shared.is_polled.store(true, Ordering::SeqCst);
        shared
    }

    /// Lets the next poll start the flush, and wakes those who would poll. Their wakers stay
    /// registered, because the outcome is still to come.
    #[cold]
    fn ask_for_poll(&self) {
        self.is_polled.store(false, Ordering::SeqCst);
        let wakers = self.wakers.lock().clone();
        for waker in wakers {
            waker.wake();
        }
    }

    /// Starts the flush of a batch that was submitted with `Flush::WithNext`.
    pub(in crate::raft) fn start_flush(self: &Arc<Self>) {
        // The outcome is kept for those who wait for it.
        drop(self.outcome());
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
        self.outcome_for(None)
    }

    /// The outcome for a driver that otherwise waits for `waker`.
    fn outcome_for(self: &Arc<Self>, waker: Option<&Waker>) -> Option<Result<()>> {
        if let Some(outcome) = self.outcome.get() {
            return Some(outcome.clone());
        }
        let Some(mut ticket) = self.ticket.try_lock() else {
            // The thread that holds the lock notifies once it has the outcome, but the log's wakeup
            // may have used up this driver's registration.
            self.register(waker?);
            return None;
        };
        let outcome = match &mut *ticket {
            None => return self.outcome.get().cloned(),
            Some(ticket) if ticket.is_durable() => Ok(()),
            Some(_) if self.is_polled.swap(true, Ordering::SeqCst) => return None,
            Some(ticket) => {
                let waker = Waker::from(Arc::clone(self));
                match Pin::new(ticket).poll(&mut Context::from_waker(&waker)) {
                    Poll::Ready(outcome) => outcome.map(|_| ()),
                    Poll::Pending => return None,
                }
            }
        };
        Some(self.resolve(ticket, outcome))
    }

    /// Blocks until there is an outcome.
    fn wait(&self) -> Result<()> {
        let mut ticket = self.ticket.lock();
        let outcome = ticket.take().map_or(Err(Error::Closed), |ticket| ticket.wait().map(|_| ()));
        self.resolve(ticket, outcome)
    }

    /// Keeps and returns the first outcome, and wakes the pollers that have found the lock taken.
    fn resolve(&self, mut ticket: MutexGuard<'_, Option<Ticket>>, outcome: Result<()>) -> Result<()> {
        let first = self.outcome.get_or_init(|| outcome);
        *ticket = None;
        drop(ticket);
        self.notify();
        first.clone()
    }
}

/// Marks a write that more than its own messages wait for.
#[derive(Debug)]
pub(in crate::raft) enum Awaited {
    /// The announcement of a snapshot, which the database gets afterwards.
    Announcement,
    /// A leader's commit index that covers a change of the members. All messages and entries wait
    /// for it.
    CommitOfChange,
    /// A snapshot, which the state machine gets afterwards, unless it has it already.
    Snapshot(Option<Box<Snapshot>>),
}

/// One group's part of a submitted batch, and the actions to take once it is durable.
#[derive(Debug)]
pub(in crate::raft) struct InFlight {
    /// The Ready's number; `None` if only the driver's own bookkeeping was written.
    pub(in crate::raft) number: Option<u64>,
    /// Messages that state or imply that the written data is durable.
    pub(in crate::raft) messages: Vec<Message>,
    /// Another action of the driver that must wait until the write is durable.
    pub(in crate::raft) follow_up: Option<Awaited>,
    /// Whether the write holds entries or a snapshot.
    pub(in crate::raft) changes_log: bool,
    /// Whether the write changes term or vote.
    pub(in crate::raft) changes_vote: bool,
    /// `None` if nothing had to be written. This queue item then completes with its predecessor in
    /// the queue.
    pub(in crate::raft) ticket: Option<Arc<SharedTicket>>,
}

impl InFlight {
    /// An item with no Ready and no held messages.
    #[inline]
    pub(in crate::raft) fn of(ticket: Option<&Arc<SharedTicket>>) -> Self {
        InFlight {
            number: None,
            messages: Vec::new(),
            follow_up: None,
            changes_log: false,
            changes_vote: false,
            ticket: ticket.map(Arc::clone),
        }
    }

    /// Whether this queue item wrote nothing and only holds responses.
    fn holds_only_responses(&self) -> bool {
        self.ticket.is_none() && self.follow_up.is_none()
    }

    /// Merges a later item that waits for the same writes.
    #[cold]
    fn join(&mut self, later: Self) {
        self.number = later.number.or(self.number);
        self.changes_log |= later.changes_log;
        self.changes_vote |= later.changes_vote;
        self.messages.extend(later.messages);
        dedup_heartbeat_responses(&mut self.messages);
    }
}

/// Coalesces heartbeat responses. For each peer, keeps the last response without a read context and
/// the last one with one; the latter also confirms all earlier reads.
pub(in crate::raft) fn dedup_heartbeat_responses(messages: &mut Vec<Message>) {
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

/// A group's writes that are submitted but not yet known to be durable, oldest first.
#[derive(Debug, Default)]
pub(in crate::raft) struct Persists {
    queue: VecDeque<InFlight>,
    /// The latest write, if it changed nothing that must be durable (only the commit index and the
    /// applied index). It is not in the queue, so nothing waits for it and it causes no sync.
    commit_index: Option<Arc<SharedTicket>>,
    /// The write in the queue whose sync waits for [`Persists::end_turn`].
    unrequested: Option<Arc<SharedTicket>>,
    /// Set in async use, where the driver must not block.
    waker: Option<Waker>,
    submitter: Option<Submitter>,
    /// The size of the last batch, if the log had no buffer space for it.
    refused_bytes: u64,
}

impl Persists {
    /// Takes the messages of a submitted Ready. Returns those that may be sent now, and holds the
    /// others in `item`, the Ready's write, which the caller is about to push.
    #[inline(always)]
    pub(super) fn hold_messages(&self, ready: &mut Ready, item: &mut InFlight) -> Vec<Message> {
        // A sole voter becomes leader without an election, so its vote is in this same Ready, and
        // its messages for the new term must wait until that is durable. Responses always wait, in
        // every role, because they assert durability.
        let mut early = ready.take_messages();
        if !early.is_empty() {
            let hold_all = item.changes_vote || self.any_vote_change();
            let must_wait = |message: &Message| hold_all || !may_send_before_durable(message);
            if early.iter().any(must_wait) {
                item.messages.extend(early.extract_if(.., |message| must_wait(message)));
            }
        }
        if !ready.persisted_messages().is_empty() {
            move_all(ready.take_persisted_messages(), &mut item.messages);
        }
        early
    }

    #[inline(always)]
    pub(in crate::raft) fn push(&mut self, item: InFlight) {
        debug_assert!(item.ticket.is_some() || !(item.changes_log || item.changes_vote));
        debug_assert!(
            item.number.is_none() || self.queue.back().is_none_or(|last| last.number < item.number)
        );
        // Merge consecutive items that wrote nothing; otherwise heartbeat responses would pile up
        // behind a stalled write.
        if let Some(last) =
            self.queue.back_mut().filter(|last| last.holds_only_responses() && item.holds_only_responses())
        {
            return last.join(item);
        }
        if let Some(ticket) = &item.ticket {
            self.commit_index = None;
            self.refused_bytes = 0;
            self.waker.iter().for_each(|waker| ticket.register_new(waker));
        }
        self.queue.push_back(item);
    }

    /// Queues a write whose sync only the group's next turn asks for. The other groups of the
    /// thread have their turns in between, so their writes share that sync.
    pub(in crate::raft) fn push_for_next_turn(&mut self, ticket: Ticket) {
        self.end_turn();
        let ticket = SharedTicket::unrequested(ticket);
        self.push(InFlight::of(Some(&ticket)));
        self.unrequested = Some(ticket);
    }

    /// Records that the driver has no more work for now. Wakes the waker if another turn is needed.
    #[inline(always)]
    pub(in crate::raft) fn end_turn(&mut self) {
        if let Some(ticket) = self.unrequested.take() {
            ticket.ask_for_poll();
        }
    }

    /// Records a write that the log's next sync will include, whatever causes that sync.
    pub(in crate::raft) fn defer(&mut self, ticket: &Arc<SharedTicket>) {
        self.commit_index = Some(Arc::clone(ticket));
    }

    /// Asks for a sync of the deferred write. That limits how much a restarted node has to learn
    /// again from a leader.
    pub(in crate::raft) fn sync_commit_index(&mut self) {
        // Asking for the outcome starts the flush. A failed flush poisons the log, which fails the
        // node.
        drop(self.commit_index.take_if(|ticket| ticket.outcome().is_some()));
    }

    pub(in crate::raft) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.commit_index.is_none()
    }

    pub(in crate::raft) fn shrink_to_fit(&mut self) {
        self.queue.shrink_to_fit();
    }

    pub(in crate::raft) fn set_waker(&mut self, waker: &Waker) {
        match &mut self.waker {
            Some(old) => old.clone_from(waker),
            none => *none = Some(waker.clone()),
        }
        for ticket in self.queue.iter().filter_map(|item| item.ticket.as_ref()) {
            ticket.register(waker);
        }
    }

    pub(in crate::raft) fn waker(&self) -> Option<&Waker> {
        self.waker.as_ref()
    }

    /// Whether a submit must not block. In a log without threads, nobody would wake the driver.
    pub(in crate::raft) fn is_async(&self, shared: &RaftShared) -> bool {
        self.waker.is_some() && shared.has_threads()
    }

    /// Arranges for the waker to be woken when a batch that was refused can be submitted.
    pub(in crate::raft) fn await_buffer_space(&mut self, wal: &Wal, bytes: u64) {
        self.refused_bytes = bytes;
        if self.has_buffer_space(wal, bytes) {
            self.waker.iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Whether a batch of this size can be submitted without blocking. If not, the waker is woken
    /// when it can. Always true without a waker.
    pub(in crate::raft) fn has_buffer_space(&mut self, wal: &Wal, bytes: u64) -> bool {
        let Some(waker) = &self.waker else { return true };
        let submitter = self.submitter.get_or_insert_with(|| wal.submitter());
        // An error also counts as ready: the submission returns it again, and fails the node.
        submitter.poll_room(&mut Context::from_waker(waker), bytes.min(wal.max_batch_size())).is_ready()
    }

    /// Whether the log has buffer space for a Ready with these entries, in addition to the `ahead`
    /// bytes that other groups have claimed. On success, adds the Ready's bytes to `ahead`.
    pub(in crate::raft) fn claim_buffer_space(
        &mut self,
        wal: &Wal,
        entries: &[Entry],
        ahead: &mut u64,
    ) -> bool {
        let bytes = *ahead + entries.iter().map(size_in_log).sum::<u64>() + METADATA_SPACE;
        let is_there = self.has_buffer_space(wal, bytes.max(self.refused_bytes));
        if is_there {
            *ahead = bytes;
        }
        is_there
    }

    /// Leaves the wait queue for buffer space, because there is nothing to submit.
    #[inline]
    pub(in crate::raft) fn leave_wait_queue(&mut self) {
        self.refused_bytes = 0;
        if let Some(submitter) = &mut self.submitter {
            submitter.leave();
        }
    }

    pub(in crate::raft) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Pops the oldest pending write if it is durable. Returns an error if it failed.
    #[inline(always)]
    pub(in crate::raft) fn pop_durable(&mut self) -> Result<Option<InFlight>> {
        if self.is_oldest_durable()? { Ok(self.queue.pop_front()) } else { Ok(None) }
    }

    /// Whether there is a pending write, and the oldest is durable. Returns an error if it failed.
    #[inline(always)]
    fn is_oldest_durable(&self) -> Result<bool> {
        let Some(oldest) = self.queue.front() else { return Ok(false) };
        let Some(ticket) = &oldest.ticket else { return Ok(true) };
        if matches!(ticket.outcome.get(), Some(Ok(()))) {
            return Ok(true);
        }
        match ticket.outcome_for(self.waker.as_ref()) {
            None => Ok(false),
            Some(outcome) => outcome.map(|()| true),
        }
    }

    /// Blocks until the oldest pending write is durable or has failed.
    pub(in crate::raft) fn wait_oldest(&self) -> Result<()> {
        match self.queue.front().and_then(|item| item.ticket.as_ref()) {
            Some(ticket) => ticket.wait(),
            None => Ok(()),
        }
    }

    pub(in crate::raft) fn retain_messages(&mut self, keep: impl Fn(&Message) -> bool) {
        for item in &mut self.queue {
            item.messages.retain(&keep);
        }
    }

    pub(in crate::raft) fn any_log_change(&self) -> bool {
        self.queue.iter().any(|item| item.changes_log)
    }

    pub(in crate::raft) fn any_vote_change(&self) -> bool {
        self.queue.iter().any(|item| item.changes_vote)
    }

    #[inline]
    pub(in crate::raft) fn is_committing_change(&self) -> bool {
        self.queue.iter().any(|item| matches!(item.follow_up, Some(Awaited::CommitOfChange)))
    }

    pub(in crate::raft) fn is_writing_snapshot(&self) -> bool {
        self.queue.iter().any(|item| matches!(item.follow_up, Some(Awaited::Snapshot(_))))
    }

    pub(in crate::raft) fn clear(&mut self) {
        self.queue.clear();
        self.commit_index = None;
    }
}

/// Appends `messages`, and reuses their allocation if it can. Messages are so large that even the
/// smallest list of them misses the allocator's fast path.
#[inline(always)]
pub(in crate::raft) fn move_all(mut messages: Vec<Message>, to: &mut Vec<Message>) {
    if to.is_empty() {
        *to = messages;
    } else {
        to.append(&mut messages);
    }
}

/// Whether a leader may send this message before its own write is durable (Raft thesis, 10.2.1).
/// These types assert nothing about the sender's disk.
fn may_send_before_durable(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgAppend
            | MessageType::MsgHeartbeat
            | MessageType::MsgSnapshot
            | MessageType::MsgTimeoutNow
            | MessageType::MsgReadIndexResp
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    #[test]
    fn a_group_is_woken_again_if_another_thread_was_taking_the_outcome() {
        let dir = tempfile::tempdir().unwrap();
        let wal = crate::Options::new().open(dir.path()).unwrap();
        let ticket = SharedTicket::new(wal.submit(crate::Batch::new()).unwrap());
        let other_thread = ticket.ticket.lock();
        let woken = Arc::new(Flag::default());
        let mut writes = Persists::default();
        writes.set_waker(&Waker::from(Arc::clone(&woken)));
        writes.push(InFlight::of(Some(&ticket)));

        ticket.wake_by_ref();
        assert!(woken.0.swap(false, Ordering::SeqCst));
        assert!(writes.pop_durable().unwrap().is_none());
        drop(other_thread);
        ticket.wait().unwrap();
        assert!(woken.0.load(Ordering::SeqCst));
    }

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
