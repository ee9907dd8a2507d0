//! The hiqlite-wal log store for openraft 0.9: one memory-mapped log per group.

use std::io::Cursor;
use std::path::Path;

use hiqlite_wal::{LogStore, LogSync};
use openraft_09::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft_09::{CommittedLeaderId, Entry, EntryPayload, LogId};

use crate::store::{Command, Store};

openraft_09::declare_raft_types!(pub Types: D = Command, R = ());

/// The default of hiqlite.
const FILE: u32 = 2 << 20;

pub struct Hiqlite(LogStore<Types>);

pub async fn open(dir: &Path, groups: usize) -> Vec<Hiqlite> {
    let mut stores = Vec::new();
    for group in 0..groups {
        let dir = dir.join(group.to_string()).to_str().expect("a path").to_owned();
        // This is the only setting in which the callback runs after the sync.
        stores.push(Hiqlite(LogStore::start(dir, LogSync::Immediate, FILE).await.expect("start")));
    }
    stores
}

fn id(index: u64) -> LogId<u64> {
    LogId::new(CommittedLeaderId::new(1, 1), index)
}

impl Store for Hiqlite {
    async fn append(&mut self, index: u64, data: &[u8]) {
        let log_id = id(index);
        let entry = Entry { log_id, payload: EntryPayload::Normal(Command(data.to_vec())) };
        self.0.blocking_append([entry]).await.expect("append");
    }

    async fn purge(&mut self, index: u64) {
        self.0.purge(id(index)).await.expect("purge");
    }

    async fn close(self) {
        self.0.stop().await.expect("stop");
    }
}
