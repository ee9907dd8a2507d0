//! Stores a state machine's latest snapshot in the log, as the entries of a second group.
//!
//! In the log, a snapshot gets the same checksums, compression or encryption, group commit, standby
//! and backups as the entries that it replaces.
//!
//! ```text
//!   entries   old metadata | old data ... | new metadata | new data, in chunks ...
//!   field 8   manifest: version u8 = 1 | first u64 | end u64 | covered u64     little-endian
//! ```
//!
//! **Invariant.** The manifest names a complete snapshot. A save appends its entries after the
//! current snapshot, and then one durable batch replaces the manifest and purges the old entries.
//! The next save overwrites the entries of an interrupted one. A small snapshot is part of that
//! batch, which may use the log's reserve on a full disk.

use std::io::{self, Cursor};
use std::ops::Range;
use std::sync::Arc;

use futures_util::lock::Mutex;
use seawall::Wal;
use seawall::groups::Position;

use crate::error::{Error, Result};
use crate::purge_gate::PurgeGate;
use crate::raw::{COMMITTED, NewEntries, RawLog, SmallSnapshot};

/// The maximum bytes of snapshot data in one entry, which bounds the delay for other groups'
/// commits.
const CHUNK: u64 = 256 << 10;
/// The maximum bytes of a snapshot that is saved in one batch, which is exempt from backpressure.
const SMALL: usize = 16 << 10;
/// The maximum bytes read at once.
const READ: u64 = 4 << 20;
const VERSION: u8 = 1;

/// Snapshot data that can be stored as bytes, for
/// [`GroupStore::durable_snapshots`](crate::GroupStore::durable_snapshots).
pub trait SnapshotBytes: Sized {
    /// Returns the whole snapshot as bytes.
    ///
    /// # Errors
    /// If it cannot be serialized.
    fn to_bytes(&self) -> io::Result<Vec<u8>>;

    /// The inverse of [`SnapshotBytes::to_bytes`].
    ///
    /// # Errors
    /// If the bytes are not a snapshot.
    fn from_bytes(bytes: Vec<u8>) -> io::Result<Self>;
}

impl SnapshotBytes for Vec<u8> {
    fn to_bytes(&self) -> io::Result<Vec<u8>> {
        Ok(self.clone())
    }

    fn from_bytes(bytes: Vec<u8>) -> io::Result<Self> {
        Ok(bytes)
    }
}

impl SnapshotBytes for Cursor<Vec<u8>> {
    fn to_bytes(&self) -> io::Result<Vec<u8>> {
        Ok(self.get_ref().clone())
    }

    fn from_bytes(bytes: Vec<u8>) -> io::Result<Self> {
        Ok(Cursor::new(bytes))
    }
}

/// The id of the group that holds this group's snapshot.
pub(crate) fn snapshot_group(group: u64) -> u64 {
    group ^ (1 << 63)
}

/// A snapshot in bytes.
pub(crate) struct RawSnapshot {
    /// The snapshot covers the Raft entries below this index.
    pub(crate) covered: u64,
    pub(crate) meta: Vec<u8>,
    pub(crate) data: Vec<u8>,
}

struct Manifest {
    entries: Range<u64>,
    covered: u64,
}

/// Stores the latest snapshot of one Raft group, as the entries of a second group in the log.
pub(crate) struct SnapshotStore {
    raw: Arc<RawLog>,
    chunk: usize,
    /// Whether the group was removed. The lock serializes saves and loads.
    retired: Mutex<bool>,
}

impl SnapshotStore {
    pub(crate) fn new(raw: RawLog, wal: &Wal) -> SnapshotStore {
        let chunk = CHUNK.min(wal.max_record_size() / 2).min(wal.max_batch_size() / 8).max(1);
        let chunk = usize::try_from(chunk).unwrap_or(usize::MAX);
        SnapshotStore { raw: Arc::new(raw), chunk, retired: Mutex::new(false) }
    }

    /// Waits for a running save and rejects later ones, which would write into a new group with the
    /// same id.
    pub(crate) async fn retire(&self) {
        *self.retired.lock().await = true;
    }

    fn error(&self, why: impl ToString) -> Error {
        Error::Snapshot { group: snapshot_group(self.raw.id()), why: why.to_string() }
    }

    fn manifest(&self, retired: bool) -> Result<Option<Manifest>> {
        if retired {
            return Err(self.error("the group was removed"));
        }
        let Some(field) = self.raw.saved(COMMITTED)? else { return Ok(None) };
        match field.bytes.split_first().map(|(version, rest)| (*version, rest.as_chunks())) {
            Some((VERSION, (&[first, end, covered], [])))
                if u64::from_le_bytes(first) < u64::from_le_bytes(end) =>
            {
                let [first, end, covered] = [first, end, covered].map(u64::from_le_bytes);
                Ok(Some(Manifest { entries: first..end, covered }))
            }
            Some((version, _)) if version > VERSION => {
                Err(self.error("it was written by a newer version of seawall-openraft: upgrade it"))
            }
            _ => Err(self.error("its manifest is malformed")),
        }
    }

    /// Durably replaces the stored snapshot, unless the stored one covers at least as many entries:
    /// a snapshot that took long to build must not replace one that was installed meanwhile.
    async fn save(&self, snapshot: &RawSnapshot, log: &RawLog) -> Result<()> {
        let retired = self.retired.lock().await;
        let first = match self.manifest(*retired)? {
            Some(stored) if stored.covered >= snapshot.covered => return Ok(()),
            stored => stored.map_or(0, |stored| stored.entries.end),
        };
        let entries: Vec<&[u8]> =
            [snapshot.meta.as_slice()].into_iter().chain(snapshot.data.chunks(self.chunk)).collect();
        let end = first + entries.len() as u64;
        let mut manifest = vec![VERSION];
        manifest.extend([first, end, snapshot.covered].into_iter().flat_map(u64::to_le_bytes));
        if snapshot.meta.len() + snapshot.data.len() <= SMALL && self.raw.fits_in_one_batch(&entries) {
            let index = snapshot.covered.saturating_sub(1);
            let small = SmallSnapshot { entries: &entries, index, log };
            return self.raw.commit_small_snapshot(first, &manifest, small).await;
        }
        for (bytes, index) in entries.into_iter().zip(first..) {
            let entry =
                NewEntries { bytes: bytes.to_vec(), ends: vec![(Position { index, term: 0 }, bytes.len())] };
            // No need to wait here: the sync below, which commits the new snapshot, also makes
            // these entries durable.
            drop(self.raw.append(&entry).await?);
        }
        self.raw.commit_snapshot(first, &manifest).await
    }

    async fn load(&self) -> Result<Option<RawSnapshot>> {
        let retired = self.retired.lock().await;
        let Some(Manifest { entries, covered }) = self.manifest(*retired)? else { return Ok(None) };
        let mut snapshot = RawSnapshot { covered, meta: Vec::new(), data: Vec::new() };
        let mut next = entries.start;
        while next < entries.end {
            let read = self.raw.read(next..entries.end, READ).await?;
            if read.first().is_none_or(|entry| entry.index != next) {
                return Err(self.error("a part is missing: remove this node and add it under a new id"));
            }
            for entry in read {
                let part = if next == entries.start { &mut snapshot.meta } else { &mut snapshot.data };
                part.extend_from_slice(&entry.payload);
                next += 1;
            }
        }
        Ok(Some(snapshot))
    }
}

/// A state machine's handle on its snapshot store. It lets the group's log purge the entries that
/// the stored snapshot covers.
pub(crate) struct Snapshots {
    store: Arc<SnapshotStore>,
    /// The Raft group's own log.
    log: Arc<RawLog>,
    gate: Arc<PurgeGate>,
}

impl Snapshots {
    pub(crate) fn new(store: Arc<SnapshotStore>, log: Arc<RawLog>, gate: Arc<PurgeGate>) -> Snapshots {
        Snapshots { store, log, gate }
    }

    pub(crate) fn error(&self, why: impl ToString) -> Error {
        self.store.error(why)
    }

    pub(crate) async fn save(&self, snapshot: &RawSnapshot) -> Result<()> {
        self.store.save(snapshot, &self.log).await?;
        self.gate.advance(snapshot.covered);
        Ok(())
    }

    pub(crate) async fn load(&self) -> Result<Option<RawSnapshot>> {
        let snapshot = self.store.load().await?;
        self.gate.advance(snapshot.as_ref().map_or(0, |snapshot| snapshot.covered));
        Ok(snapshot)
    }

    /// Reports that a snapshot could not be installed, which fails the purge that waits for it.
    pub(crate) fn abandon(&self) {
        self.gate.close();
    }
}

impl Drop for Snapshots {
    fn drop(&mut self) {
        self.gate.close();
    }
}
