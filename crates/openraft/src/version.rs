//! openraft 0.10's types, under the names that the version-independent files use.

use std::any::Any;
use std::cmp::Ordering;
use std::io;

use openraft::entry::RaftEntry as _;
use openraft::type_config::alias::{CommittedLeaderIdOf, LeaderIdOf, TermOf};
use openraft::vote::{RaftLeaderId as _, RaftTerm as _, RaftVote, leader_id_std};
use seawall::Ticket;
use seawall::groups::Position;

pub(crate) use openraft::storage::{LogState, RaftLogStorage};
pub(crate) use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
pub(crate) use openraft::{OptionalSend, RaftLogReader, RaftTypeConfig};

/// A leader's term, for the log's index and the CLI; the whole log id is stored beside it. Returns
/// 0 for application-defined leader ids that expose no term.
fn term_of<C: RaftTypeConfig>(leader: &CommittedLeaderIdOf<C>) -> u64 {
    let leader: &dyn Any = leader;
    let by_term = || leader.downcast_ref::<leader_id_std::CommittedLeaderId<TermOf<C>>>().map(|id| id.term);
    let term = leader.downcast_ref::<LeaderIdOf<C>>().map(|id| id.term()).or_else(by_term);
    term.and_then(|term| term.as_u64()).unwrap_or(0)
}

pub(crate) fn position<C: RaftTypeConfig>(id: &LogIdOf<C>) -> Position {
    Position { index: id.index, term: term_of::<C>(&id.leader_id) }
}

pub(crate) fn position_of_entry<C: RaftTypeConfig>(entry: &EntryOf<C>) -> Position {
    let (leader, index) = entry.log_id_parts();
    Position { index, term: term_of::<C>(leader) }
}

pub(crate) fn log_id<C: RaftTypeConfig>(entry: &EntryOf<C>) -> LogIdOf<C> {
    entry.log_id()
}

pub(crate) fn term_of_vote<C: RaftTypeConfig>(vote: &VoteOf<C>) -> u64 {
    vote.leader_id().term().as_u64().unwrap_or(0)
}

/// Whether a vote may replace the stored one.
pub(crate) fn follows<C: RaftTypeConfig>(vote: &VoteOf<C>, stored: &VoteOf<C>) -> bool {
    matches!(RaftVote::partial_cmp(vote, stored), Some(Ordering::Greater | Ordering::Equal))
}

/// Reads the vote of any log store.
pub(crate) async fn read_vote<C: RaftTypeConfig, S: RaftLogStorage<C>>(
    store: &mut S,
) -> io::Result<Option<VoteOf<C>>> {
    store.get_log_reader().await.read_vote().await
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

/// Calls `done` when the ticket's batch is durable, from a local task, because `done` is not
/// `Send`.
#[cfg(feature = "single-threaded")]
pub(crate) fn on_durable<C: RaftTypeConfig>(
    ticket: Ticket,
    done: impl FnOnce(seawall::Result<()>) + 'static,
) {
    let (send, receive) = futures_channel::oneshot::channel();
    ticket.on_done(move |outcome| drop(send.send(outcome.map(drop))));
    drop(<C as openraft::type_config::TypeConfigExt>::spawn(async move {
        if let Ok(outcome) = receive.await {
            done(outcome);
        }
    }));
}

/// The index after this log id; 0 without one.
pub(crate) fn next_index<C: RaftTypeConfig>(id: Option<&LogIdOf<C>>) -> u64 {
    id.map_or(0, |id| id.index.saturating_add(1))
}
