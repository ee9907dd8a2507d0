//! Migrates a group from another log store exactly once.
//!
//! **Invariant.** Before the migrated group can accept a write, the old store's directory has a
//! durable record of the log that received it. A later start therefore never mistakes a missing
//! log, such as an unmounted volume, for a first start.
//!
//! | after a crash | the next start |
//! |---|---|
//! | during the copy | copies again |
//! | between the copy and the record | checks that the old store is not ahead, and writes the record |
//! | after the record | checks the log's identity and that the old store is unchanged |

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::io::{Disk as _, RealDisk, replace_file};
use serde_json::{Value, json};

use crate::codec::Codec;
use crate::copy::failed;
use crate::error::{Error, Result};
use crate::log::Log;
use crate::store::GroupStore;
use crate::version::{RaftLogStorage, RaftTypeConfig, VoteOf, follows, next_index, read_vote, term_of_vote};

const VERSION: u64 = 1;

impl Log {
    /// Returns the store of a group that used to be in the log store `old`, and is safe to call at
    /// every start-up.
    ///
    /// The first call copies the group's entries, its vote, and its committed and last purged log
    /// ids. The copy is decoded and compared before the group becomes usable, and a crash leaves
    /// either the whole group or none. The call then writes the file `seawall-migrated-group-<id>`
    /// into `old_dir`. That directory must exist, and must be on the old store's volume; use the
    /// old store's own directory. Later calls read the file and never copy again, because the old
    /// store is stale by then. `old` itself is not modified.
    ///
    /// Shut the group's `Raft` down first, and never start it on the old store again: the member
    /// would exist twice.
    ///
    /// # Opening the old store
    ///
    /// | the old store | open it as `old` |
    /// |---|---|
    /// | openraft's RocksDB example `rocksstore-v2`, or your copy of it | `let (mut old, state_machine) = new(dir).await;` |
    /// | `raft-kv-rocksdb` | `let (mut old, state_machine) = new_storage(dir).await;` |
    /// | `log-rocks`, of openraft 0.10 | `let mut old = RocksLogStore::new(db);` |
    /// | any implementation of the older `RaftStorage`, such as openraft-rocksstore and openraft-sledstore | `let (mut old, state_machine) = Adaptor::new(storage);`. These two packages do not compile with `storage-v2`: copy their `lib.rs` into your application, and import `openraft::storage::RaftStorage` there |
    /// | hiqlite-wal | `hiqlite_wal::LogStore::start(dir, LogSync::Immediate, size).await?`, with the file size that your application used; afterwards `old.stop().await?` |
    /// | your own store, for example on redb, sled or raft-log | as for `Raft::new` |
    ///
    /// # Errors
    /// [`Error::AlreadyMigrated`] if this log does not hold the copy, typically because its volume
    /// is not mounted; [`Error::SourceChanged`] if the old store was used again;
    /// [`Error::MigrationRecord`]; [`Error::OtherStore`]; [`Error::Differs`]; [`Error::Codec`]; the
    /// errors of [`Log::group`].
    pub async fn migrate_group<C, S>(
        &self,
        id: u64,
        old: &mut S,
        old_dir: impl AsRef<Path>,
    ) -> Result<GroupStore<C>>
    where
        C: RaftTypeConfig,
        S: RaftLogStorage<C>,
    {
        self.migrate_group_with_codec(id, old, old_dir).await
    }

    /// Like [`Log::migrate_group`], with another [`Codec`].
    ///
    /// # Errors
    /// As [`Log::migrate_group`].
    pub async fn migrate_group_with_codec<C, K, S>(
        &self,
        id: u64,
        old: &mut S,
        old_dir: impl AsRef<Path>,
    ) -> Result<GroupStore<C, K>>
    where
        C: RaftTypeConfig,
        K: Codec,
        S: RaftLogStorage<C>,
    {
        let file = RecordFile::new(old_dir.as_ref(), id);
        let reading = file.clone();
        let record = self.threads().run(move || reading.read()).await?.map_err(|e| file.error(e))?;
        let source = Source::<C>::read(id, old).await?;
        let wal = self.group_log().wal();
        let log = wal.uuid().to_string();
        if let Some(record) = record {
            if record.log != log || self.group_log().group(id).is_none() {
                let target = format!("the log {} in {}", record.log, record.path);
                return Err(Error::AlreadyMigrated { group: id, target, record: file.path() });
            }
            if source.term() > record.term || source.has_entries_from(record.end) {
                return Err(Error::SourceChanged { group: id });
            }
            return self.group_with_codec(id).await;
        }
        let store = match self.copy_if_missing(id, old).await? {
            Some(copy) => copy,
            None => self.adopt(id, old, &source).await?,
        };
        let path = wal.disk().path().display().to_string();
        let record = Record { log, path, term: source.term(), end: source.end };
        let writing = file.clone();
        self.threads().run(move || writing.write(&record)).await?.map_err(|e| file.error(e))?;
        Ok(store)
    }

    /// Opens a group that exists although no migration was recorded: after a crash before the
    /// migration record was written, or after [`Log::group`].
    async fn adopt<C, K, S>(&self, id: u64, old: &mut S, source: &Source<C>) -> Result<GroupStore<C, K>>
    where
        C: RaftTypeConfig,
        K: Codec,
        S: RaftLogStorage<C>,
    {
        let store = self.group_with_codec::<C, K>(id).await?;
        let vote = store.reader().vote()?;
        let end = next_index::<C>(store.log_state().await?.last_log_id.as_ref());
        if vote.is_none() && end == 0 {
            drop(store);
            self.remove_group(id).await?;
            // If the group exists again, another task has opened it meanwhile.
            return self.copy_if_missing(id, old).await?.ok_or(Error::InUse { group: id });
        }
        let source_is_ahead = match (&vote, &source.vote) {
            (None, Some(_)) => true,
            (Some(vote), Some(old)) if vote != old => !follows::<C>(vote, old),
            _ => source.has_entries_from(end),
        };
        if source_is_ahead { Err(Error::SourceChanged { group: id }) } else { Ok(store) }
    }
}

/// The vote and the index range of the old store.
struct Source<C: RaftTypeConfig> {
    vote: Option<VoteOf<C>>,
    /// The index after the last purged entry.
    start: u64,
    /// The index after the last entry.
    end: u64,
}

impl<C: RaftTypeConfig> Source<C> {
    async fn read<S: RaftLogStorage<C>>(id: u64, old: &mut S) -> Result<Self> {
        let vote = read_vote::<C, S>(old).await.map_err(|e| failed(id, e))?;
        let state = old.get_log_state().await.map_err(|e| failed(id, e))?;
        let start = next_index::<C>(state.last_purged_log_id.as_ref());
        Ok(Source { vote, start, end: start.max(next_index::<C>(state.last_log_id.as_ref())) })
    }

    fn term(&self) -> u64 {
        self.vote.as_ref().map_or(0, term_of_vote::<C>)
    }

    /// Whether the old store has entries at or after `index`. A purge beyond the last entry does
    /// not count as a write: a store that is also the state machine may do such a purge when it
    /// installs a snapshot.
    fn has_entries_from(&self, index: u64) -> bool {
        self.end > self.start.max(index)
    }
}

/// The record of a migration: the log that received the group, and the old store's position at that
/// time.
struct Record {
    log: String,
    path: String,
    term: u64,
    end: u64,
}

#[derive(Clone)]
struct RecordFile {
    dir: PathBuf,
    name: String,
}

impl RecordFile {
    fn new(dir: &Path, group: u64) -> RecordFile {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        RecordFile { dir: dir.to_owned(), name: format!("seawall-migrated-group-{group}") }
    }

    fn path(&self) -> PathBuf {
        self.dir.join(&self.name)
    }

    fn error(&self, source: io::Error) -> Error {
        Error::MigrationRecord { path: self.path(), source: Arc::new(source) }
    }

    fn read(&self) -> io::Result<Option<Record>> {
        // Fail if the directory is missing: its volume may be unmounted, so the migration record
        // may exist.
        drop(fs::read_dir(&self.dir)?);
        let record: Value = match fs::read(self.path()) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => serde_json::from_slice(&bytes?)?,
        };
        // The process that wrote the migration record may have been killed before it synced the
        // directory.
        RealDisk::open(&self.dir)?.sync()?;
        let missing =
            |name| io::Error::new(io::ErrorKind::InvalidData, format!("it lacks the field {name:?}"));
        let number = |name| record.get(name).and_then(Value::as_u64).ok_or_else(|| missing(name));
        let text =
            |name| record.get(name).and_then(Value::as_str).map(str::to_owned).ok_or_else(|| missing(name));
        if number("version")? > VERSION {
            return Err(io::Error::other(
                "it was written by a newer version of seawall-openraft: upgrade it",
            ));
        }
        Ok(Some(Record {
            log: text("log")?,
            path: text("path")?,
            term: number("term")?,
            end: number("end")?,
        }))
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        let Record { log, path, term, end } = record;
        let record = json!({ "version": VERSION, "log": log, "path": path, "term": term, "end": end });
        let dir = RealDisk::open(&self.dir)?;
        replace_file(&dir, &format!("{}.tmp", self.name), &self.name, format!("{record}\n").as_bytes())?;
        dir.sync()
    }
}
