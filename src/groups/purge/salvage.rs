//! Relocation of entries whose record cannot be read at its LSN.
//!
//! Segments are freed oldest first, so one such entry would pin the whole log. These steps are
//! tried in order:
//!
//! 1. The LSN may come from a corrupt summary, so the segment is scanned for the record.
//! 2. The record is read again, and one flipped bit in its header is corrected.
//! 3. While the log is within its space bound, the purge stops and reports the entry.
//! 4. Beyond the bound, or on a full disk, the entry is replaced by a tombstone, which keeps all
//!    that a replacement can be checked against. Reading it still fails with `Corruption`.
//!
//! A read error may be transient, and must then lose no data. So the segment's file is quarantined
//! (kept after the segment is freed) before step 4. Reads of the tombstone try that file, and so
//! does each purge, which restores the entry if it can. The file is deleted when no tombstone needs
//! it. On a full disk it is deleted even while tombstones refer to it, but only if all of it can be
//! read and the records still fail their checksums.
//!
//! A record that only fails to decode is intact, and is copied as it is stored.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};

use crate::groups::codec::Kind;
use crate::groups::codec::tombstone::Tombstone;
use crate::groups::store::Store;
use crate::groups::store::read::{entry_kind, is_unreadable, misplaced};
use crate::groups::summary::decode::Effects;
use crate::groups::types::error::Result;
use crate::groups::types::position::Position;
use crate::groups::types::state::EntryKind;
use crate::wal::segment::{Remains, SegmentReader};
use crate::{Error as LogError, Lsn, SegmentId, StoredRecord};

/// The result of reading an entry for relocation.
pub(super) enum Read {
    Intact(EntryKind, StoredRecord),
    /// The error, the entry's kind as far as it is known, and a tombstone for it.
    Unreadable(LogError, EntryKind, Tombstone),
}

/// Reads the entries of one segment. The scans that an unreadable entry requires are done once per
/// segment.
pub(super) struct EntryReader<'a> {
    store: &'a Store,
    segment: &'a SegmentReader,
    /// The LSN of each group's entries according to the record headers.
    scanned: OnceCell<HashMap<(u64, u64), Lsn>>,
    /// The LSNs of all entries according to the footer.
    summarized: OnceCell<BTreeSet<Lsn>>,
    /// Whether the segment's file is kept after the segment is freed; `None` until the first
    /// tombstone is prepared.
    is_quarantined: Option<bool>,
}

impl<'a> EntryReader<'a> {
    pub(super) fn new(store: &'a Store, segment: &'a SegmentReader) -> Self {
        let (scanned, summarized) = Default::default();
        EntryReader { store, segment, scanned, summarized, is_quarantined: None }
    }

    /// Reads an entry that the index has at `lsn`.
    pub(super) fn read(&self, group: u64, entry: Position, lsn: Lsn) -> Result<Read> {
        let kind_of = |label| entry_kind(label, group, entry.index, entry.term);
        let id = self.segment.id();
        let lsns = self.segment.first_lsn()..self.segment.end_lsn();
        let wrong_lsn = || misplaced(self.store, group, entry.index, lsn, Some(lsns.start));
        let error = match lsns.contains(&lsn).then(|| self.segment.read_stored(lsn)) {
            Some(Ok(record)) => match kind_of(record.label()) {
                Some(kind) => return Ok(Read::Intact(kind, record)),
                None => wrong_lsn(),
            },
            None | Some(Err(LogError::NotFound { .. })) => wrong_lsn(),
            Some(Err(e)) if is_unreadable(&e) => e,
            Some(Err(e)) => return Err(e.into()),
        };
        let found = self.scanned.get_or_init(|| scan(self.segment)).get(&(group, entry.index));
        let lsn = found.copied().unwrap_or(lsn);
        if !lsns.contains(&lsn) {
            return Ok(Read::Unreadable(
                error,
                EntryKind::ZERO,
                Tombstone::without_header(id, lsn, u64::MAX),
            ));
        }
        let remains = match self.segment.read_stored(lsn) {
            Ok(record) if kind_of(record.label()).is_some() => Remains::Intact(record),
            _ => self.segment.remains(lsn, |label| kind_of(label).is_some()),
        };
        Ok(match remains {
            Remains::Intact(record) => Read::Intact(kind_of(record.label()).unwrap_or_default(), record),
            Remains::Header(header, date) => {
                let kind = kind_of(header.label).unwrap_or_default();
                Read::Unreadable(error, kind, Tombstone::with_header(id, lsn, &header, date))
            }
            Remains::Nothing => {
                let next =
                    self.summarized.get_or_init(|| summarized(self.segment)).range(lsn.plus(1)..).next();
                let max_len = self.segment.max_payload_len(lsn, next.copied().unwrap_or(lsns.end));
                Read::Unreadable(error, EntryKind::ZERO, Tombstone::without_header(id, lsn, max_len))
            }
        })
    }

    /// Prepares to replace an entry whose read failed with `error`, and returns the tombstone to
    /// write. `None` during an outage of the disk, when no other entry could be read either.
    pub(super) fn prepare_tombstone(
        &mut self,
        error: &LogError,
        tombstone: Tombstone,
    ) -> Result<Option<Tombstone>> {
        if !self.segment.is_reachable() {
            return Ok(None);
        }
        let is_quarantined = match self.is_quarantined {
            Some(known) => known,
            None => match self.store.wal.quarantine(self.segment.id()) {
                Ok(()) => true,
                Err(e)
                    if e.is_full()
                        && !matches!(error, LogError::Io { .. })
                        && !self.segment.has_io_errors() =>
                {
                    false
                }
                Err(e) => return Err(e.into()),
            },
        };
        self.is_quarantined = Some(is_quarantined);
        Ok(Some(if is_quarantined { tombstone.quarantined() } else { tombstone }))
    }
}

/// The LSN of the newest record of each group and index. Records before an unreadable range are
/// omitted, because that range may hold their replacement.
fn scan(segment: &SegmentReader) -> HashMap<(u64, u64), Lsn> {
    let mut found = HashMap::new();
    for head in segment.salvage() {
        match head {
            Ok(head) => {
                let label = head.label.filter(|label| Kind::entry(label.kind).is_some());
                found.extend(label.map(|label| ((label.stream, label.sequence), head.lsn)));
            }
            Err(_) => found.clear(),
        }
    }
    found
}

/// The LSNs in the segment's summary; none unless it passes its checksums.
fn summarized(segment: &SegmentReader) -> BTreeSet<Lsn> {
    let positions = segment.summary().and_then(|summary| Some(Effects::of(segment.id(), &summary).ok()?.0));
    positions.map_or_else(BTreeSet::new, |positions| (0..).map_while(|n| positions.get(n)).collect())
}

/// The quarantined segments whose files can be deleted.
pub(super) fn unneeded_quarantines(store: &Store) -> Vec<SegmentId> {
    let mut unneeded = store.wal.quarantined();
    if unneeded.is_empty() {
        return unneeded;
    }
    let mut originals: HashMap<SegmentId, Vec<Lsn>> = HashMap::new();
    for group in store.groups.all() {
        for (id, lsn) in group.contents.read().live_tombstones().filter_map(|record| record.body.original()) {
            originals.entry(id).or_default().push(lsn);
        }
    }
    let is_still_corrupt = |id: SegmentId, lsns: &[Lsn]| {
        store.wal.quarantined_reader(id).is_some_and(|segment| {
            let is_corrupt =
                |lsn: &Lsn| segment.read_stored(*lsn).is_err_and(|e| !matches!(e, LogError::Io { .. }));
            !segment.has_io_errors() && lsns.iter().all(is_corrupt)
        })
    };
    unneeded.retain(|id| {
        originals.get(id).is_none_or(|lsns| store.wal.is_disk_full() && is_still_corrupt(*id, lsns))
    });
    unneeded
}
