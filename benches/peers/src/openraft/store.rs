//! The interface under measurement: one group's log store.

use std::fmt;
use std::future::Future;

use openraft::entry::RaftEntry as _;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt as _};
use openraft::{Entry, LogId};
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(pub Types: D = Command, R = ());

/// Some bytes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command(#[serde(with = "serde_bytes")] pub Vec<u8>);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

pub trait Store: Send + 'static {
    /// Appends the entry with this index, and waits for openraft's callback: it is durable.
    fn append(&mut self, index: u64, data: &[u8]) -> impl Future<Output = ()> + Send;

    /// Entries up to and including this one are no longer needed.
    fn purge(&mut self, index: u64) -> impl Future<Output = ()> + Send;

    fn close(self) -> impl Future<Output = ()> + Send;
}

fn id(index: u64) -> LogId<LeaderId<u64, u64>> {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

impl<S: RaftLogStorage<Types>> Store for S {
    async fn append(&mut self, index: u64, data: &[u8]) {
        let entry = Entry::new_normal(id(index), Command(data.to_vec()));
        self.blocking_append([entry]).await.expect("append");
    }

    async fn purge(&mut self, index: u64) {
        RaftLogStorage::purge(self, id(index)).await.expect("purge");
    }

    async fn close(self) {}
}
