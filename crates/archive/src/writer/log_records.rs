//! [`LogRecords`]: a log's records of its archives, shared by all its archivers.
//!
//! The files of [`local_archiver_state`] are on the log's primary disk. That disk may be full, or
//! may have failed while the log runs on its standby, and archiving matters most then. So the files
//! are read once, and memory is authoritative for as long as the log has an archiver.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::DropGuard;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use seawall::Wal;

use crate::error::{Error, Result};
use crate::layout::manifest::Manifest;
use crate::local_archiver_state::{self, Record, State};
use crate::store::Store;

/// The records of each open log that has an archiver, by the address of the log's `Disk`.
static OPEN_LOGS: Mutex<BTreeMap<usize, Weak<LogRecords>>> = Mutex::new(BTreeMap::new());

pub(super) struct LogRecords {
    wal: Wal,
    /// `None` until the files have been read.
    files: Mutex<Option<Files>>,
    /// The stores to which an archiver of this log is attaching.
    attaching: Mutex<BTreeSet<u64>>,
}

/// The contents of the log's `archiver` directory.
#[derive(Clone)]
pub(super) struct Files {
    /// Identifies the log's directory, to tell a copy from the original.
    pub(super) directory: u64,
    pub(super) records: Vec<Record>,
    pub(super) origin: Option<Arc<Manifest>>,
}

/// Identifies a store within this process.
pub(super) fn store_id(store: &Arc<dyn Store>) -> u64 {
    match store.location() {
        Some(location) => local_archiver_state::hash_location(Some(&location)),
        None => Arc::as_ptr(store).addr() as u64,
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Files {
    pub(super) fn record(&self, archive: u128) -> Option<Record> {
        self.records.iter().find(|record| record.archive == archive).copied()
    }
}

impl LogRecords {
    pub(super) fn of(wal: &Wal) -> Arc<LogRecords> {
        let disk = Arc::as_ptr(wal.disk()).addr();
        let mut open = locked(&OPEN_LOGS);
        open.retain(|_, log| log.strong_count() > 0);
        // A log that was closed and reopened on the same `Disk` may have other files by now.
        let known = open.get(&disk).and_then(Weak::upgrade).filter(|log| !log.wal.is_closed());
        let log = known.unwrap_or_else(|| {
            Arc::new(LogRecords { wal: wal.clone(), files: Mutex::default(), attaching: Mutex::default() })
        });
        open.insert(disk, Arc::downgrade(&log));
        drop(open);
        // The disk may fail before the first run. If it already has, that run reports the error.
        drop(log.files());
        log
    }

    pub(super) fn files(&self) -> Result<Files> {
        let mut files = locked(&self.files);
        if let Some(files) = &*files {
            return Ok(files.clone());
        }
        let state = State::of(&**self.wal.disk());
        let read = Files {
            directory: state.directory_id()?,
            records: state.records()?,
            origin: state.origin()?.map(Arc::new),
        };
        Ok(files.insert(read).clone())
    }

    /// Replaces the record of an archive in memory.
    pub(super) fn remember(&self, record: Record) {
        if let Some(files) = &mut *locked(&self.files) {
            files.records.retain(|other| other.archive != record.archive);
            files.records.push(record);
        }
    }

    /// Writes a record to the log's directory. Returns whether that succeeded.
    pub(super) fn persist(&self, record: &Record) -> bool {
        // A call to a primary that has stalled might never return.
        self.wal.health().on_standby.is_none() && State::of(&**self.wal.disk()).save(record).is_ok()
    }

    pub(super) fn path_of(&self, archive: u128) -> PathBuf {
        State::of(&**self.wal.disk()).path_of(archive)
    }

    /// Between its claim and its record, an archiver looks like another copy of the log. A second
    /// archiver of the same log would then start a new timeline.
    pub(super) fn begin_attaching(&self, store: u64) -> Result<impl Drop> {
        if !locked(&self.attaching).insert(store) {
            let why = "another archiver of this log is starting; run one archiver per log and store";
            return Err(Error::store("claim", "a timeline")(io::Error::other(why)));
        }
        Ok(DropGuard::new(self, move |log| _ = locked(&log.attaching).remove(&store)))
    }
}
