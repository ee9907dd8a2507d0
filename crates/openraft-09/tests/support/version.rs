//! The calls that differ between openraft's versions, for 0.9. Tests that use only these run with
//! both versions.

use std::convert::Infallible;
use std::future::Ready;
use std::pin::pin;

use futures_util::FutureExt as _;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt as _};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{CommittedLeaderId, EntryPayload, LogId, StorageError, StorageHelper};
use seawall_openraft::{GroupStore, Log};

use super::{Machine, Nodes, Program};

pub type Entry = openraft::Entry<Nodes>;
pub type Id = LogId<u64>;
pub type Vote = openraft::Vote<u64>;
/// Always ready: openraft 0.9 waits for each append to be durable.
pub type Callback = Ready<Result<std::io::Result<()>, Infallible>>;

/// A state machine of `Nodes`.
pub type StateMachine = Machine;

pub type Failure = Box<dyn std::error::Error + Send + Sync>;

pub fn id(term: u64, node: u64, index: u64) -> Id {
    LogId::new(CommittedLeaderId::new(term, node), index)
}

pub fn entry(log_id: Id, data: impl Into<String>) -> Entry {
    Entry { log_id, payload: EntryPayload::Normal(data.into()) }
}

/// Returns when the entries are durable, because openraft waits for that. A log without threads
/// needs a blocking call to flush them.
pub async fn append(
    log: &Log,
    store: &mut GroupStore<Nodes>,
    entries: Vec<Entry>,
) -> Result<Callback, Failure> {
    let mut appending = pin!(store.blocking_append(entries));
    if let Some(done) = appending.as_mut().now_or_never() {
        done?;
    } else {
        let below = log.group_log();
        below.commit(below.batch())?;
        appending.await?;
    }
    Ok(std::future::ready(Ok(Ok(()))))
}

pub async fn truncate_after(store: &mut GroupStore<Nodes>, last: Option<Id>) -> Result<(), Failure> {
    let first = id(0, 0, last.map_or(0, |last| last.index + 1));
    Ok(store.truncate(first).await?)
}

pub async fn read_vote(store: &mut GroupStore<Nodes>) -> Result<Option<Vote>, Failure> {
    Ok(store.read_vote().await?)
}

/// A stored vote, as a newly opened store returns it.
pub fn at_start(vote: Vote) -> Vote {
    Vote { committed: false, ..vote }
}

/// Loads the initial state, as `Raft::new` does.
pub async fn start(store: &mut GroupStore<Nodes>, machine: &mut Machine) -> Result<(), Failure> {
    StorageHelper::<Nodes, _, _>::new(store, machine).get_initial_state().await?;
    Ok(())
}

/// Runs openraft's storage test suite on stores from `make`. Panics on a failure.
pub async fn suite<C, S, F>(make: impl Fn() -> F + Send + Sync + 'static)
where
    C: Program,
    S: RaftLogStorage<C>,
    F: Future<Output = S> + Send + 'static,
{
    // The suite creates a runtime for each case.
    let run = || Suite::<C, _, _, _, _>::test_all(Builder(make)).unwrap();
    tokio::task::spawn_blocking(run).await.unwrap();
}

struct Builder<M>(M);

impl<C, S, M, F> StoreBuilder<C, S, Machine> for Builder<M>
where
    C: Program,
    S: RaftLogStorage<C>,
    M: Fn() -> F + Send + Sync,
    F: Future<Output = S> + Send,
{
    async fn build(&self) -> Result<((), S, Machine), StorageError<u64>> {
        Ok(((), (self.0)().await, Machine::default()))
    }
}
