//! An openraft log store on fjall, an embedded database. It follows openraft's RocksDB example: one
//! database per group, entries keyed by index, and a sync on a separate thread for each append.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{OptionalSend, RaftLogReader};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::store::Types;

const VOTE: &str = "vote";
const PURGED: &str = "purged";

#[derive(Clone)]
pub struct Fjall {
    database: Database,
    entries: Keyspace,
    state: Keyspace,
}

/// A database for each group.
pub fn open_one_each(dir: &Path, groups: usize) -> Vec<Fjall> {
    (0..groups).map(|group| Fjall::open(&database(&dir.join(group.to_string())), group)).collect()
}

/// A database for all groups.
pub fn open_one_for_all(dir: &Path, groups: usize) -> Vec<Fjall> {
    let database = database(dir);
    (0..groups).map(|group| Fjall::open(&database, group)).collect()
}

fn database(dir: &Path) -> Database {
    Database::builder(dir).open().expect("open")
}

fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(io::Error::other)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(io::Error::other)
}

impl Fjall {
    fn open(database: &Database, group: usize) -> Fjall {
        let keyspace = |what| {
            database.keyspace(&format!("{what}-{group}"), KeyspaceCreateOptions::default).expect("a keyspace")
        };
        Fjall { database: database.clone(), entries: keyspace("entries"), state: keyspace("state") }
    }

    async fn sync(&self) -> io::Result<()> {
        let database = self.database.clone();
        let synced = tokio::task::spawn_blocking(move || database.persist(PersistMode::SyncData));
        synced.await?.map_err(io::Error::other)
    }

    fn saved<T: DeserializeOwned>(&self, what: &str) -> io::Result<Option<T>> {
        let saved = self.state.get(what).map_err(io::Error::other)?;
        saved.map(|bytes| decode(&bytes)).transpose()
    }

    fn remove(&self, indexes: impl RangeBounds<u64>) -> io::Result<()> {
        let mut batch = self.database.batch();
        for pair in self.entries.range(keys(&indexes)) {
            batch.remove(&self.entries, pair.key().map_err(io::Error::other)?);
        }
        batch.commit().map_err(io::Error::other)
    }
}

/// Keys are indexes, big-endian, so that they are in order.
fn keys(indexes: &impl RangeBounds<u64>) -> (Bound<[u8; 8]>, Bound<[u8; 8]>) {
    (indexes.start_bound().map(|i| i.to_be_bytes()), indexes.end_bound().map(|i| i.to_be_bytes()))
}

impl RaftLogReader<Types> for Fjall {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<EntryOf<Types>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let pairs = self.entries.range(keys(&range));
        pairs.map(|pair| decode(&pair.value().map_err(io::Error::other)?)).collect()
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        self.saved(VOTE)
    }
}

impl RaftLogStorage<Types> for Fjall {
    type LogReader = Fjall;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_purged_log_id: Option<LogIdOf<Types>> = self.saved(PURGED)?;
        let last = self.entries.last_key_value().map(|pair| pair.value().map_err(io::Error::other));
        let last = last.transpose()?.map(|entry| decode::<EntryOf<Types>>(&entry)).transpose()?;
        Ok(LogState {
            last_purged_log_id,
            last_log_id: last.map(|entry| entry.log_id).or(last_purged_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Fjall {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.state.insert(VOTE, encode(vote)?).map_err(io::Error::other)?;
        self.sync().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = self.database.batch();
        for entry in entries {
            batch.insert(&self.entries, entry.log_id.index.to_be_bytes(), encode(&entry)?);
        }
        batch.commit().map_err(io::Error::other)?;
        let this = self.clone();
        tokio::spawn(async move { callback.io_completed(this.sync().await) });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.remove(last.map_or(0, |last| last.index + 1)..)?;
        self.sync().await
    }

    async fn purge(&mut self, upto: LogIdOf<Types>) -> io::Result<()> {
        self.state.insert(PURGED, encode(&upto)?).map_err(io::Error::other)?;
        self.remove(..=upto.index)
    }
}
