//! Proposals: tracks each one from `propose` until it is applied or fails.
//!
//! ```text
//!   propose ──NotLeader, Dropped──> never accepted (the caller gets the error; there is no handle)
//!      │
//!      v                 another term's entry committed at its index
//!   appended at (index, term) ────────────────────────────────────────> Dropped   certainly not applied
//!      │   │      a snapshot passed its index
//!      │   ├──────────────────────────────────────────────────────────> Unknown   may have been applied
//!      │   │      deadline passed
//!      │   ├──────────────────────────────────────────────────────────> TimedOut  may still be applied
//!      │   └──the node failed or was dropped──────────────────────────> Failed    may still be applied
//!      v
//!   committed with its own term and context, handed out, reported as applied ──> Applied
//! ```
//!
//! Losing leadership does not resolve a proposal: the next leader may commit the entry or overwrite
//! it. The proposal stays pending until an entry at its index is committed on this node, or until
//! its deadline.
//!
//! The entry's `context` is reserved for the node: 24 bytes that are unique across all nodes and
//! restarts. An entry is matched by index, term *and* context.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use ::raft::eraftpb::Entry;
use parking_lot::{Condvar, Mutex};

use super::error::NodeError;
use crate::groups::Position;
use crate::io::Process;
use crate::util::random::random_u64;

/// Identifies a proposal. Unique across all nodes and restarts.
///
/// To reply to a client with the state machine's result, store the client under this id, and look
/// up [`ProposalId::of`] for each applied entry. The lookup finds nothing for entries proposed on
/// other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProposalId(EntryContext);

impl ProposalId {
    /// The proposal that this entry came from; `None` for an entry that raft made itself, or that
    /// was not proposed by a [`Node`](super::Node).
    #[must_use]
    pub fn of(entry: &Entry) -> Option<ProposalId> {
        EntryContext::from_bytes(&entry.context).map(ProposalId)
    }
}

/// The proposal took effect: its entry is committed and the state machine has applied it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The entry's index.
    pub index: u64,
    /// The entry's term.
    pub term: u64,
}

/// Why an accepted proposal did not complete.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ProposalError {
    /// Another leader's entry was committed at the proposal's index. The proposal had no effect and
    /// never will.
    #[error(
        "group {group}: another leader's entry was committed at index {index} in its place; propose it again{}",
        leader.map_or_else(String::new, |id| format!(" at node {id}"))
    )]
    Dropped {
        /// The group.
        group: u64,
        /// The proposal's index.
        index: u64,
        /// The leader, if known.
        leader: Option<u64>,
    },
    /// The configuration change was committed, but every node rejects it because it does not fit
    /// the configuration.
    #[error(
        "group {group}: the configuration change at index {index} was rejected and has no effect: {why}; check \
         `Node::conf_state`, and propose a change that fits it"
    )]
    Rejected {
        /// The group.
        group: u64,
        /// The change's index.
        index: u64,
        /// Raft's reason.
        why: String,
    },
    /// A snapshot replaced the entry at the proposal's index. Whether the proposal took effect is
    /// unknown here.
    #[error(
        "group {group}: a snapshot replaced index {index}, so whether the proposal took effect is unknown here: check \
         the state machine before proposing it again"
    )]
    Unknown {
        /// The group.
        group: u64,
        /// The proposal's index.
        index: u64,
    },
    /// The deadline passed. Whether the proposal takes effect is unknown: it still may.
    #[error(
        "group {group}: no outcome within the deadline, but the proposal may still take effect: propose it again \
         only if a repetition is harmless"
    )]
    TimedOut {
        /// The group.
        group: u64,
    },
    /// The node failed. Whether the proposal takes effect is unknown: it still may.
    #[error(
        "the proposal's node failed, but the proposal may still take effect: propose it again only if a \
         repetition is harmless. {0}"
    )]
    Failed(NodeError),
    /// The node was dropped. Whether the proposal takes effect is unknown: it still may.
    #[error(
        "group {group}: the node was dropped, but the proposal may still take effect: propose it again only if a \
         repetition is harmless"
    )]
    NodeGone {
        /// The group.
        group: u64,
    },
}

/// Prints the message rather than the fields, like [`crate::Error`].
impl fmt::Debug for ProposalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

type Outcome = Result<Applied, ProposalError>;

#[derive(Debug, Default)]
struct Slot {
    outcome: Option<Outcome>,
    waker: Option<Waker>,
}

#[derive(Debug, Default)]
struct SharedOutcome {
    slot: Mutex<Slot>,
    decided: Condvar,
}

/// A pending proposal. Block on it with [`Proposal::wait`], or await it.
///
/// Either way, waiting ends at the proposal's deadline: `wait` enforces the deadline itself, and
/// the future is woken by the node's [`tick`](super::Node::tick). Dropping the handle does not
/// affect the entry.
#[derive(Debug)]
#[must_use]
pub struct Proposal {
    shared: Arc<SharedOutcome>,
    group: u64,
    deadline: Instant,
    at: Applied,
    context: EntryContext,
}

impl Proposal {
    /// The proposal's id, which its entry carries ([`ProposalId::of`]).
    #[must_use]
    pub fn id(&self) -> ProposalId {
        ProposalId(self.context)
    }

    /// The entry's index in this node's log, and its term there.
    #[must_use]
    pub fn position(&self) -> (u64, u64) {
        (self.at.index, self.at.term)
    }

    /// The outcome, if known.
    #[must_use]
    pub fn outcome(&self) -> Option<Result<Applied, ProposalError>> {
        self.shared.slot.lock().outcome.clone()
    }

    /// Waits for the outcome, at most until the deadline. Must not be called on the thread that
    /// drives the node.
    ///
    /// # Errors
    /// A [`ProposalError`] that says whether the proposal may still take effect.
    pub fn wait(self) -> Result<Applied, ProposalError> {
        let mut slot = self.shared.slot.lock();
        self.shared.decided.wait_while_until(&mut slot, |slot| slot.outcome.is_none(), self.deadline);
        slot.outcome.clone().unwrap_or(Err(ProposalError::TimedOut { group: self.group }))
    }
}

impl Future for Proposal {
    type Output = Result<Applied, ProposalError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut slot = self.shared.slot.lock();
        if let Some(outcome) = &slot.outcome {
            return Poll::Ready(outcome.clone());
        }
        if Instant::now() >= self.deadline {
            return Poll::Ready(Err(ProposalError::TimedOut { group: self.group }));
        }
        slot.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Proposal {
    fn drop(&mut self) {
        // The node would keep the task until the deadline. Any other holder of the lock is taking
        // the waker.
        let waker = self.shared.slot.try_lock().and_then(|mut slot| slot.waker.take());
        drop(waker);
    }
}

/// The node's half of a proposal. If dropped without an outcome, it reports `NodeGone`.
#[derive(Debug)]
struct Pending {
    context: EntryContext,
    deadline: Instant,
    /// Whether its entry was handed to the state machine.
    is_committed: bool,
    shared: Arc<SharedOutcome>,
    group: u64,
    process: Process,
}

impl Pending {
    fn complete(&self, outcome: Outcome) {
        let waker = {
            let mut slot = self.shared.slot.lock();
            slot.outcome.get_or_insert(outcome);
            slot.waker.take()
        };
        self.shared.decided.notify_all();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        // In a forked child the node is not gone: it still belongs to the process that opened the
        // log.
        if self.process.is_current() {
            self.complete(Err(ProposalError::NodeGone { group: self.group }));
        }
    }
}

/// The context of an entry: the node id, a random number chosen when the node starts, and a
/// counter; all little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct EntryContext([u8; 24]);

impl EntryContext {
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(EntryContext)
    }
}

pub(super) fn deadline_after(timeout: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(timeout).unwrap_or_else(|| now + Duration::from_hours(365 * 24))
}

/// The pending proposals of one node, by index and term.
#[derive(Debug)]
pub(super) struct Proposals {
    group: u64,
    /// Ordered by index, then by term.
    open: BTreeMap<Position, Pending>,
    /// The node id, the random number chosen at start, and the last counter value used.
    context: [u64; 3],
}

impl Proposals {
    pub(super) fn new(group: u64, id: u64) -> Self {
        Proposals { group, open: BTreeMap::new(), context: [id, random_u64(), 0] }
    }

    /// An empty map keeps its last node.
    pub(super) fn shrink_to_fit(&mut self) {
        if self.open.is_empty() {
            self.open = BTreeMap::new();
        }
    }

    /// Returns a new, unique context for an entry or a read.
    pub(super) fn next_context(&mut self) -> EntryContext {
        let [id, run, count] = &mut self.context;
        *count += 1;
        let mut bytes = [0; 24];
        for (to, from) in bytes.as_chunks_mut().0.iter_mut().zip([id, run, count]) {
            *to = from.to_le_bytes();
        }
        EntryContext(bytes)
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// Registers a proposal whose entry is at `at`.
    pub(super) fn open(&mut self, at: Position, context: EntryContext, timeout: Duration) -> Proposal {
        let shared = Arc::new(SharedOutcome::default());
        let deadline = deadline_after(timeout);
        let group = self.group;
        let process = Process::current();
        self.open.insert(
            at,
            Pending { context, deadline, is_committed: false, shared: Arc::clone(&shared), group, process },
        );
        Proposal { shared, group, deadline, at: Applied { index: at.index, term: at.term }, context }
    }

    /// Handles a committed entry: fails any different proposal that was pending at its index.
    pub(super) fn committed(&mut self, entry: &Entry, leader: Option<u64>) {
        let index = entry.index;
        let mut lost = Vec::new();
        for (at, pending) in
            self.open.range_mut(Position { index, term: 0 }..=Position { index, term: u64::MAX })
        {
            pending.is_committed = at.term == entry.term && pending.context.as_bytes() == &entry.context[..];
            if !pending.is_committed {
                lost.push(*at);
            }
        }
        for at in lost {
            self.complete(at, Err(ProposalError::Dropped { group: self.group, index, leader }));
        }
    }

    /// Everything up to `index` is applied; the remaining proposals up to there complete.
    pub(super) fn applied(&mut self, index: u64) {
        while let Some((&at, _)) = self.open.first_key_value().filter(|(at, _)| at.index <= index) {
            self.complete(at, Ok(Applied { index: at.index, term: at.term }));
        }
    }

    /// Fails a configuration change that was committed but is invalid for the current
    /// configuration.
    pub(super) fn rejected(&mut self, at: Position, why: &str) {
        let outcome = ProposalError::Rejected { group: self.group, index: at.index, why: why.to_owned() };
        self.complete(at, Err(outcome));
    }

    /// Fails the proposals whose entries the snapshot at `index` has replaced.
    pub(super) fn passed(&mut self, index: u64) {
        let covered = self.open.range(..=Position { index, term: u64::MAX });
        let passed: Vec<_> =
            covered.filter(|(_, pending)| !pending.is_committed).map(|(at, _)| *at).collect();
        for at in passed {
            self.complete(at, Err(ProposalError::Unknown { group: self.group, index: at.index }));
        }
    }

    /// Fails the proposals whose deadline has passed.
    pub(super) fn expire(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let now = Instant::now();
        let group = self.group;
        self.open.retain(|_, p| {
            let keep = p.deadline > now;
            if !keep {
                p.complete(Err(ProposalError::TimedOut { group }));
            }
            keep
        });
    }

    /// Fails all pending proposals because the node failed.
    pub(super) fn fail(&mut self, cause: &NodeError) {
        for (_, pending) in std::mem::take(&mut self.open) {
            pending.complete(Err(ProposalError::Failed(cause.clone())));
        }
    }

    fn complete(&mut self, at: Position, outcome: Outcome) {
        if let Some(pending) = self.open.remove(&at) {
            pending.complete(outcome);
        }
    }
}
