//! openraft 0.9's types, under the names that the version-independent files use.

use std::cmp::Ordering;

use openraft::{LogId, RaftLogId as _, StorageError, Vote};
use seawall::Ticket;
use seawall::groups::Position;

pub(crate) use openraft::storage::{LogState, RaftLogStorage};
pub(crate) use openraft::{OptionalSend, RaftLogReader, RaftTypeConfig};

pub(crate) type EntryOf<C> = <C as RaftTypeConfig>::Entry;
pub(crate) type LogIdOf<C> = LogId<<C as RaftTypeConfig>::NodeId>;
pub(crate) type VoteOf<C> = Vote<<C as RaftTypeConfig>::NodeId>;

pub(crate) fn position<C: RaftTypeConfig>(id: &LogIdOf<C>) -> Position {
    Position { index: id.index, term: id.leader_id.term }
}

pub(crate) fn position_of_entry<C: RaftTypeConfig>(entry: &EntryOf<C>) -> Position {
    position::<C>(entry.get_log_id())
}

pub(crate) fn log_id<C: RaftTypeConfig>(entry: &EntryOf<C>) -> LogIdOf<C> {
    entry.get_log_id().clone()
}

pub(crate) fn term_of_vote<C: RaftTypeConfig>(vote: &VoteOf<C>) -> u64 {
    vote.leader_id.term
}

/// Whether a vote may replace the stored one. With `single-term-leader`, openraft's own comparison
/// panics for two leaders of one term.
pub(crate) fn follows<C: RaftTypeConfig>(vote: &VoteOf<C>, stored: &VoteOf<C>) -> bool {
    match PartialOrd::partial_cmp(&vote.leader_id, &stored.leader_id) {
        Some(Ordering::Equal) => vote.committed >= stored.committed,
        Some(order) => order == Ordering::Greater,
        None => vote.committed && !stored.committed,
    }
}

/// Reads the vote of any log store.
#[allow(clippy::result_large_err)] // it is openraft's
pub(crate) async fn read_vote<C: RaftTypeConfig, S: RaftLogStorage<C>>(
    store: &mut S,
) -> Result<Option<VoteOf<C>>, StorageError<C::NodeId>> {
    store.read_vote().await
}

/// Calls `done` when the ticket's batch is durable, on the thread that flushed it.
#[cfg(not(feature = "single-threaded"))]
#[allow(clippy::extra_unused_type_parameters)] // The single-threaded variant needs it.
pub(crate) fn on_durable<C: RaftTypeConfig>(
    ticket: Ticket,
    done: impl FnOnce(seawall::Result<()>) + OptionalSend + 'static,
) {
    ticket.on_done(move |outcome| done(outcome.map(drop)));
}

/// Calls `done` when the ticket's batch is durable, from a local task, because it is not `Send`.
#[cfg(feature = "single-threaded")]
pub(crate) fn on_durable<C: RaftTypeConfig>(
    ticket: Ticket,
    done: impl FnOnce(seawall::Result<()>) + 'static,
) {
    let (send, receive) = futures_channel::oneshot::channel();
    ticket.on_done(move |outcome| drop(send.send(outcome.map(drop))));
    drop(<C::AsyncRuntime as openraft::AsyncRuntime>::spawn(async move {
        if let Ok(outcome) = receive.await {
            done(outcome);
        }
    }));
}

/// The index after this log id; 0 without one.
pub(crate) fn next_index<C: RaftTypeConfig>(id: Option<&LogIdOf<C>>) -> u64 {
    id.map_or(0, |id| id.index.saturating_add(1))
}
