//! The replicated state: a map in memory for each group, and its snapshot in a file.
//!
//! The map is rebuilt at each start from the snapshot and the log. A snapshot must therefore be
//! durable before openraft learns of it, because openraft then purges the entries that it covers.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::EntryPayload;
use seawall_openraft::seawall::io::{Disk as _, RealDisk};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::rpc::{decode, encode};
use crate::version::{Entry, LogId, Members, SnapshotMeta, meta};

/// A command that changes the value of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) key: String,
    pub(crate) change: Change,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    Put(ByteBuf),
    Append(ByteBuf),
    /// Only if the value is `old`.
    Swap {
        old: ByteBuf,
        new: ByteBuf,
    },
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a write to {:?}", self.key)
    }
}

/// The result of all applied entries. Its encoding is the snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) applied: Option<LogId>,
    pub(crate) members: Members,
    pub(crate) pairs: BTreeMap<String, ByteBuf>,
}

impl State {
    /// Returns `false` if a swap found another value.
    pub(crate) fn apply(&mut self, entry: Entry) -> bool {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(write) => return self.write(write),
            EntryPayload::Membership(members) => self.members = Members::new(Some(entry.log_id), members),
        }
        true
    }

    /// Returns `false` if a swap found another value.
    fn write(&mut self, write: Write) -> bool {
        let value = self.pairs.entry(write.key).or_default();
        match write.change {
            Change::Put(new) => *value = new,
            Change::Append(more) => value.extend_from_slice(&more),
            Change::Swap { old, new } if *value == old => *value = new,
            Change::Swap { .. } => return false,
        }
        true
    }

    fn meta(&self) -> SnapshotMeta {
        meta(self.applied, self.members.clone())
    }
}

/// One group's state machine. Clones share their state.
#[derive(Clone)]
pub(crate) struct Machine {
    state: Arc<Mutex<State>>,
    file: PathBuf,
    received: Arc<AtomicU64>,
}

impl Machine {
    /// Starts from the snapshot in this file, if there is one.
    pub(crate) fn open(file: PathBuf) -> io::Result<Machine> {
        let state = read(&file)?.map(|bytes| decode(&bytes)).transpose()?.unwrap_or_default();
        Ok(Machine { state: Arc::new(Mutex::new(state)), file, received: Arc::default() })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Snapshots received from a leader since the start.
    pub(crate) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Builds a snapshot and saves it.
    pub(crate) async fn build(&self) -> io::Result<(SnapshotMeta, Vec<u8>)> {
        let state = self.state().clone();
        Ok((state.meta(), self.save(encode(&state)?).await?))
    }

    /// Saves a snapshot received from a leader, and replaces the state with it.
    pub(crate) async fn install(&self, snapshot: Vec<u8>) -> io::Result<()> {
        let state = decode(&snapshot)?;
        self.save(snapshot).await?;
        *self.state() = state;
        self.received.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// The snapshot that was saved last.
    pub(crate) fn saved(&self) -> io::Result<Option<(SnapshotMeta, Vec<u8>)>> {
        let Some(snapshot) = read(&self.file)? else { return Ok(None) };
        Ok(Some((decode::<State>(&snapshot)?.meta(), snapshot)))
    }

    async fn save(&self, snapshot: Vec<u8>) -> io::Result<Vec<u8>> {
        let file = self.file.clone();
        tokio::task::spawn_blocking(move || replace(&file, &snapshot).map(|()| snapshot)).await?
    }
}

fn read(file: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(file) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Durably and atomically replaces the file's content.
fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    let dir = file.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let mut new = tempfile::NamedTempFile::new_in(dir)?;
    new.write_all(content)?;
    new.as_file().sync_all()?;
    new.persist(file)?;
    // `RealDisk` also handles Windows, where a directory cannot be opened as a file.
    RealDisk::open(dir)?.sync()
}
