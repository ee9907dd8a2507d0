//! A log store on RocksDB, in the design of openraft's own example: a database for each group, with
//! entries under their indexes, and one thread for each append that syncs RocksDB's log.
//!
//! Values are encoded as MessagePack instead of the example's JSON, which would be four times
//! larger.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{OptionalSend, RaftLogReader};
use rocksdb::{ColumnFamily, DB, Direction, IteratorMode, Options};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::store::Types;

const ENTRIES: &str = "entries";
const STATE: &str = "state";
const VOTE: &str = "vote";
const PURGED: &str = "purged";

#[derive(Clone)]
pub struct Rocks(Arc<DB>);

pub fn open(dir: &Path, groups: usize) -> Vec<Rocks> {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let open = |group: usize| DB::open_cf(&options, dir.join(group.to_string()), [ENTRIES, STATE]);
    (0..groups).map(|group| Rocks(Arc::new(open(group).expect("open")))).collect()
}

fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(io::Error::other)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(io::Error::other)
}

impl Rocks {
    fn family(&self, name: &str) -> &ColumnFamily {
        self.0.cf_handle(name).expect("made when the database was opened")
    }

    fn saved<T: DeserializeOwned>(&self, what: &str) -> io::Result<Option<T>> {
        let saved = self.0.get_cf(self.family(STATE), what).map_err(io::Error::other)?;
        saved.map(|bytes| decode(&bytes)).transpose()
    }

    fn save(&self, what: &str, value: &impl Serialize) -> io::Result<()> {
        self.0.put_cf(self.family(STATE), what, encode(value)?).map_err(io::Error::other)
    }

    fn remove(&self, from: u64, to: u64) -> io::Result<()> {
        let from = from.to_be_bytes();
        let to = to.to_be_bytes();
        self.0.delete_range_cf(self.family(ENTRIES), from, to).map_err(io::Error::other)
    }
}

impl RaftLogReader<Types> for Rocks {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<EntryOf<Types>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let first = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let key = first.to_be_bytes();
        let mut entries = Vec::new();
        for pair in self.0.iterator_cf(self.family(ENTRIES), IteratorMode::From(&key, Direction::Forward)) {
            let entry: EntryOf<Types> = decode(&pair.map_err(io::Error::other)?.1)?;
            if !range.contains(&entry.log_id.index) {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        self.saved(VOTE)
    }
}

impl RaftLogStorage<Types> for Rocks {
    type LogReader = Rocks;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_purged_log_id: Option<LogIdOf<Types>> = self.saved(PURGED)?;
        let last = self.0.iterator_cf(self.family(ENTRIES), IteratorMode::End).next();
        let last = last.transpose().map_err(io::Error::other)?;
        let last = last.map(|(_, entry)| decode::<EntryOf<Types>>(&entry)).transpose()?;
        Ok(LogState {
            last_purged_log_id,
            last_log_id: last.map(|entry| entry.log_id).or(last_purged_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Rocks {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.save(VOTE, vote)?;
        let database = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || database.flush_wal(true)).await?.map_err(io::Error::other)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        for entry in entries {
            let key = entry.log_id.index.to_be_bytes();
            self.0.put_cf(self.family(ENTRIES), key, encode(&entry)?).map_err(io::Error::other)?;
        }
        let database = Arc::clone(&self.0);
        std::thread::spawn(move || {
            callback.io_completed(database.flush_wal(true).map_err(io::Error::other));
        });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.remove(last.map_or(0, |last| last.index + 1), u64::MAX)
    }

    async fn purge(&mut self, upto: LogIdOf<Types>) -> io::Result<()> {
        self.save(PURGED, &upto)?;
        self.remove(0, upto.index + 1)
    }
}
