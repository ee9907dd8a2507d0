//! The calls that differ between openraft's versions, for 0.10. Tests that use only these run with
//! both versions.

use std::collections::BTreeMap;
use std::future::Future;

use openraft::entry::RaftEntry as _;
use openraft::impls::BasicNode;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{IOFlushed, RaftLogReader as _, RaftLogStorage, StorageHelper};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::{EntryOf, LogIdOf, OneshotReceiverOf, VoteOf};
use openraft::{LogId, OptionalSend, RaftTypeConfig, StorageError};
use seawall_openraft::{GroupStore, Log};

use super::{Machine, Nodes};

pub type Entry = EntryOf<Nodes>;
pub type Id = LogIdOf<Nodes>;
pub type Vote = VoteOf<Nodes>;
/// Resolves when the entries are durable, or with the error.
pub type Callback = OneshotReceiverOf<Nodes, std::io::Result<()>>;

/// A state machine of `Nodes`.
pub type StateMachine = Machine<Nodes>;

pub type Failure = Box<dyn std::error::Error + Send + Sync>;

pub fn id(term: u64, node_id: u64, index: u64) -> Id {
    LogId::new(LeaderId { term, node_id }, index)
}

pub fn entry(id: Id, data: impl Into<String>) -> Entry {
    Entry::new_normal(id, data.into())
}

/// Returns when the entries can be read.
pub async fn append(
    _: &Log,
    store: &mut GroupStore<Nodes>,
    entries: Vec<Entry>,
) -> Result<Callback, Failure> {
    let (send, receive) = Nodes::oneshot();
    store.append(entries, IOFlushed::signal(send)).await?;
    Ok(receive)
}

pub async fn truncate_after(store: &mut GroupStore<Nodes>, last: Option<Id>) -> Result<(), Failure> {
    Ok(store.truncate_after(last).await?)
}

pub async fn read_vote(store: &mut GroupStore<Nodes>) -> Result<Option<Vote>, Failure> {
    Ok(store.get_log_reader().await.read_vote().await?)
}

/// A stored vote, as a newly opened store returns it.
pub fn at_start(vote: Vote) -> Vote {
    vote
}

/// Loads the initial state, as `Raft::new` does.
pub async fn start(store: &mut GroupStore<Nodes>, machine: &mut Machine<Nodes>) -> Result<(), Failure> {
    StorageHelper::new(store, machine).with_id(1).get_initial_state().await?;
    Ok(())
}

/// Runs openraft's storage test suite on stores from `make`. Panics on a failure.
pub async fn suite<C, S, F>(make: impl Fn() -> F + Send + Sync)
where
    C: RaftTypeConfig<R = String, Term = u64, NodeId = u64, Node = BasicNode>,
    C::Membership: From<BTreeMap<u64, BasicNode>>,
    S: RaftLogStorage<C>,
    F: Future<Output = S> + OptionalSend,
{
    Suite::<C, _, _, _, _>::test_all(Builder(make)).await.unwrap();
}

struct Builder<M>(M);

impl<C, S, M, F> StoreBuilder<C, S, Machine<C>> for Builder<M>
where
    C: RaftTypeConfig<R = String>,
    S: RaftLogStorage<C>,
    M: Fn() -> F + Send + Sync,
    F: Future<Output = S> + OptionalSend,
{
    async fn build(&self) -> Result<((), S, Machine<C>), StorageError<C>> {
        Ok(((), (self.0)().await, Machine::default()))
    }
}
