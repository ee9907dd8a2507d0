//! Relocation of entries whose record cannot be read at its LSN.
//!
//! Segments are freed oldest first, so one such entry would pin the whole log. In order:
//!
//! 1. An I/O error is retried.
//! 2. The LSN may come from a corrupt summary, so the segment is scanned for the record.
//! 3. While the log is within its space bound, the purge stops and reports the entry. The bytes
//!    stay on disk for a repair.
//! 4. Beyond the bound, or on a full disk, the entry is replaced by a tombstone. It keeps its index
//!    and term, and reading it still fails with `Corruption`.
//!
//! A tombstone cannot be undone, and an I/O error may pass. So an I/O error counts only if it is a
//! media error, an earlier purge met one in the same segment, the rest of the file is readable, and
//! the log has not failed over.

use std::collections::HashMap;

use crate::groups::error::Result;
use crate::groups::inner::Store;
use crate::groups::read::{entry_kind, is_unreadable, misplaced};
use crate::groups::state::{EntryKind, Position};
use crate::{Error as LogError, Lsn, SegmentReader, StoredRecord};

/// The number of attempts to read a record after an I/O error.
const ATTEMPTS: usize = 3;

/// The result of reading an entry for relocation.
pub(super) enum Read {
    Intact(EntryKind, StoredRecord),
    Unreadable(LogError),
}

/// Reads the entries of one group in one segment.
pub(super) struct EntryReader<'a> {
    store: &'a Store,
    segment: &'a SegmentReader,
    group: u64,
    /// The LSN of each index according to the record headers; scanned on first use.
    scanned: Option<HashMap<u64, Lsn>>,
}

impl<'a> EntryReader<'a> {
    pub(super) fn new(store: &'a Store, segment: &'a SegmentReader, group: u64) -> Self {
        EntryReader { store, segment, group, scanned: None }
    }

    /// Reads an entry that the index has at `lsn`.
    pub(super) fn read(&mut self, entry: Position, lsn: Lsn) -> Result<Read> {
        let error = match self.read_at(entry, lsn) {
            Ok(read) => return Ok(read),
            Err(e) if is_unreadable(&e) => e,
            Err(e) => return Err(e.into()),
        };
        let (segment, group) = (self.segment, self.group);
        let found = self.scanned.get_or_insert_with(|| scan(segment, group)).get(&entry.index).copied();
        let read = found.filter(|found| *found != lsn).and_then(|found| self.read_at(entry, found).ok());
        Ok(read.unwrap_or(Read::Unreadable(error)))
    }

    fn read_at(&self, entry: Position, lsn: Lsn) -> crate::Result<Read> {
        let first = self.segment.first_lsn();
        let wrong_lsn = || misplaced(self.store, self.group, entry.index, lsn, Some(first));
        if !(first..self.segment.end_lsn()).contains(&lsn) {
            return Err(wrong_lsn());
        }
        let mut record = self.segment.read_stored(lsn);
        for _ in 1..ATTEMPTS {
            if let Err(LogError::Io { .. }) = record {
                record = self.segment.read_stored(lsn);
            }
        }
        let record =
            record.map_err(|e| if matches!(e, LogError::NotFound { .. }) { wrong_lsn() } else { e })?;
        let kind = entry_kind(record.label(), self.group, entry.index, entry.term).ok_or_else(wrong_lsn)?;
        Ok(Read::Intact(kind, record))
    }
}

/// The LSN of the newest record of each of the group's indexes. Records before an unreadable range
/// are omitted, because that range may hold their replacement.
fn scan(segment: &SegmentReader, group: u64) -> HashMap<u64, Lsn> {
    let mut found = HashMap::new();
    for head in segment.salvage() {
        let Ok(head) = head else {
            found.clear();
            continue;
        };
        let is_entry =
            |label: &crate::Label| entry_kind(Some(*label), group, label.sequence, label.extra).is_some();
        found.extend(head.label.filter(is_entry).map(|label| (label.sequence, head.lsn)));
    }
    found
}

/// Whether a later read would fail too. `failed_before` says whether an earlier purge met an
/// unreadable record in this segment.
pub(super) fn is_permanent(
    store: &Store,
    segment: &SegmentReader,
    error: &LogError,
    failed_before: bool,
) -> bool {
    if !matches!(error, LogError::Io { .. }) {
        return true;
    }
    error.is_media_error()
        && failed_before
        && segment.is_reachable()
        && store.wal.health().on_standby.is_none()
}
