//! The replicated state: a map in memory for each group.
//!
//! The map is rebuilt at each start from the snapshot and the log. A snapshot must therefore be
//! durable before openraft learns of it, because openraft then purges the entries that it covers.
//! `GroupStore::durable_snapshots` ensures that, so the state machine itself stores nothing.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::EntryPayload;
use seawall_example_kv::Fallible;
use seawall_openraft::{DurableSnapshots, GroupStore};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::rpc::{decode, encode};
use crate::version::{Entry, LogId, Members, SnapshotMeta, Types, meta};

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
    received: Arc<AtomicU64>,
}

impl Machine {
    /// Starts empty, or from the file in which the releases 7355f8a and 895034d kept the snapshot.
    pub(crate) fn open(old_snapshot: &Path) -> io::Result<Machine> {
        let state = match fs::read(old_snapshot) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => State::default(),
            read => decode(&read?)?,
        };
        Ok(Machine { state: Arc::new(Mutex::new(state)), received: Arc::default() })
    }

    /// Restores the snapshot that is in the log, and returns the state machine for `Raft::new`,
    /// which stores each new snapshot there.
    pub(crate) async fn stored_in(
        &self,
        store: &GroupStore<Types>,
    ) -> Fallible<DurableSnapshots<Types, Machine>> {
        let durable = store.durable_snapshots(self.clone()).await?;
        // The restored snapshot did not come from a leader.
        self.received.store(0, Ordering::Relaxed);
        Ok(durable)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Snapshots received from a leader since the start.
    pub(crate) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Builds a snapshot of the present state.
    pub(crate) fn build(&self) -> io::Result<(SnapshotMeta, Vec<u8>)> {
        let state = self.state().clone();
        Ok((state.meta(), encode(&state)?))
    }

    /// Replaces the state with a snapshot.
    pub(crate) fn install(&self, snapshot: &[u8]) -> io::Result<()> {
        *self.state() = decode(snapshot)?;
        self.received.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
