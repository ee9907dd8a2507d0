//! The read path for a group's entries.
//!
//! An entry's LSN may come from a mapped summary, of which only the head is checksummed at open.
//! The label of each record must therefore confirm its group, index and term. A wrong LSN is
//! reported as corruption of the summary that supplied it.

use std::ops::{ControlFlow, Range};

use super::Store;
use crate::error::{Corruption, CorruptionReason};
use crate::groups::codec::Kind;
use crate::groups::codec::tombstone::Tombstone;
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::groups::types::error::{Error, Result};
use crate::groups::types::state::EntryKind;
use crate::wal::segment::SegmentReader;
use crate::{Label, Lsn, Reader, Record, StoredRecord, StreamRange};

/// The number of positions that are looked up per acquisition of the group's lock.
const STRIDE: u64 = 256;

/// The size of the first lookup in a range that exceeds [`STRIDE`]. Such a range often only says
/// where the group ends, and a limit on the bytes stops the read after a few entries.
const FIRST_STRIDE: u64 = 16;

/// Prefetch distance, in entries. When groups interleave, each entry is on a different page.
const AHEAD: usize = 4;

/// An entry whose record was verified.
#[derive(Clone, Debug)]
pub(crate) struct ReadEntry {
    /// The entry's index.
    pub(crate) index: u64,
    /// The entry's term.
    pub(crate) term: u64,
    /// The entry's kind.
    pub(crate) kind: EntryKind,
    /// The record with its payload.
    pub(crate) record: Record,
}

/// A reader for one group.
pub(in crate::groups) struct Entries<'a> {
    store: &'a Store,
    group: &'a SharedGroup,
}

impl<'a> Entries<'a> {
    pub(in crate::groups) fn of(store: &'a Store, group: &'a SharedGroup) -> Entries<'a> {
        Entries { store, group }
    }

    /// Passes each existing entry of `range` to `each`, until `each` breaks.
    #[inline]
    pub(in crate::groups) fn read<E: From<Error>>(
        &self,
        range: Range<u64>,
        mut each: impl FnMut(ReadEntry) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        let mut lsns = Vec::new();
        let mut terms = Vec::new();
        let mut epoch = self.store.wal.shrink_epoch();
        let mut reader = self.store.wal.reader();
        let mut next = range.start;
        let mut stride = if range.end.saturating_sub(next) > STRIDE { FIRST_STRIDE } else { STRIDE };
        while next < range.end {
            self.look_up(next..range.end.min(next.saturating_add(stride)), &mut lsns, &mut terms)?;
            stride = STRIDE;
            for (n, (lsn, term)) in lsns.iter().zip(&terms).enumerate() {
                if let Some(ahead) = lsns.get(n + AHEAD) {
                    reader.prefetch(*ahead);
                }
                let entry = match self.entry_at(&mut reader, next, *term, *lsn) {
                    Ok(entry) => entry,
                    Err(_) if self.store.wal.has_shrunk_since(&mut epoch) => {
                        // The reader may still have the original of the shrunk segment.
                        reader = self.store.wal.reader();
                        break;
                    }
                    Err(e) => return Err(e.into()),
                };
                if each(entry)?.is_break() {
                    return Ok(());
                }
                next += 1;
            }
        }
        Ok(())
    }

    /// Looks up the LSNs and terms of the entries of `range` that exist, which is at least one.
    fn look_up(&self, range: Range<u64>, lsns: &mut Vec<Lsn>, terms: &mut Vec<u64>) -> Result<()> {
        lsns.clear();
        terms.clear();
        let contents = self.group.contents.read();
        self.check_range(range.start, &contents)?;
        let end = range.end.min(contents.end_index());
        contents.positions.copy(range.start, end, lsns);
        terms.extend((range.start..end).map_while(|index| contents.terms.get(index)));
        if lsns.len() as u64 != end - range.start || terms.len() != lsns.len() {
            let index = range.start + lsns.len() as u64;
            let lowest = contents.positions.lowest().unwrap_or_default();
            drop(contents);
            return Err(self.corruption(index, lowest, None));
        }
        Ok(())
    }

    fn check_range(&self, index: u64, contents: &GroupContents) -> Result<()> {
        let group = self.group.id;
        let first = contents.first_index();
        let end = contents.end_index();
        match index {
            _ if contents.gone => Err(Error::NoSuchGroup { group }),
            _ if index < first => Err(Error::BelowFirst { group, index, first }),
            _ if index >= end => Err(Error::Gap { group, index, expected: end }),
            _ => Ok(()),
        }
    }

    /// The error for a record at `lsn` that is not entry `index`. It names the file of the summary
    /// that supplied the LSN, because a corrupt summary can point anywhere, or the log's directory
    /// if that file is unknown.
    fn corruption(&self, index: u64, lsn: Lsn, summary: Option<Lsn>) -> Error {
        misplaced(self.store, self.group.id, index, lsn, summary).into()
    }

    /// Whether `lsn` is in the segment that begins at `first`, as every LSN in that segment's
    /// summary must be.
    fn lies_in(&self, first: Lsn, lsn: Lsn) -> bool {
        self.store.wal.segments().iter().any(|s| s.first_lsn == first && (first..s.end_lsn).contains(&lsn))
    }

    /// The entry at `index`, whose record should be at `lsn`.
    #[inline]
    fn entry_at(&self, reader: &mut Reader, index: u64, term: u64, lsn: Lsn) -> Result<ReadEntry> {
        match reader.read(lsn) {
            Ok(record) => self.confirmed(index, term, record),
            Err(e) => self.moved(reader, index, term, lsn, e),
        }
    }

    /// The entry in `record`, if the record's label has the expected group, `index` and `term`.
    #[inline]
    fn confirmed(&self, index: u64, term: u64, record: Record) -> Result<ReadEntry> {
        match entry_kind(record.label(), self.group.id, index, term) {
            Some(kind) => Ok(ReadEntry { index, term, kind, record }),
            None => Err(self.not_the_entry(index, record.lsn())),
        }
    }

    #[cold]
    fn not_the_entry(&self, index: u64, lsn: Lsn) -> Error {
        let summary = self.group.contents.read().positions.summarized_in(index);
        self.corruption(index, lsn, summary)
    }

    /// Handles a failed read at `lsn`: retries if the entry has been relocated, and otherwise
    /// classifies `error`.
    #[cold]
    fn moved(
        &self,
        reader: &mut Reader,
        index: u64,
        term: u64,
        mut lsn: Lsn,
        mut error: crate::Error,
    ) -> Result<ReadEntry> {
        loop {
            let contents = self.group.contents.read();
            self.check_range(index, &contents)?;
            match contents.positions.lsn(index) {
                // The entry was relocated, and its old segment released, after the lookup.
                Some(now) if now != lsn && contents.terms.get(index) == Some(term) => lsn = now,
                Some(now) if now == lsn => {
                    let summary = contents.positions.summarized_in(index);
                    let tombstone = contents.tombstone(index);
                    drop(contents);
                    if let Some((segment, record)) =
                        tombstone.and_then(|t| read_original(self.store, &t).ok())
                    {
                        return self.confirmed(index, term, segment.decode(record)?);
                    }
                    // An LSN outside its segment means that the summary is corrupt, whatever the
                    // read returned.
                    let outside_segment = summary.is_some_and(|first| !self.lies_in(first, lsn));
                    let nothing =
                        matches!(error, crate::Error::NotFound { .. } | crate::Error::Released { .. });
                    let wrong = outside_segment || nothing;
                    return Err(if wrong { self.corruption(index, lsn, summary) } else { error.into() });
                }
                // The entry was overwritten after the lookup.
                _ => return Err(error.into()),
            }
            drop(contents);
            match reader.read(lsn) {
                Ok(record) => return self.confirmed(index, term, record),
                Err(e) => error = e,
            }
        }
    }
}

/// The kind of the entry if a record's label identifies it as this entry.
#[inline]
pub(in crate::groups) fn entry_kind(
    label: Option<Label>,
    group: u64,
    index: u64,
    term: u64,
) -> Option<EntryKind> {
    let label = label?;
    let is_it = (label.stream, label.sequence, label.extra) == (group, index, term);
    if is_it { Kind::entry(label.kind) } else { None }
}

/// The error for a record at `lsn` that is not the expected entry. `summary` is the first LSN of
/// the segment whose mapped summary supplied `lsn`, if any.
pub(in crate::groups) fn misplaced(
    store: &Store,
    group: u64,
    index: u64,
    lsn: Lsn,
    summary: Option<Lsn>,
) -> crate::Error {
    let wal = &store.wal;
    let place = summary.unwrap_or(lsn);
    let segment = wal.segments().into_iter().find(|s| (s.first_lsn..s.end_lsn).contains(&place));
    let file = wal.file_at(place);
    let offset =
        segment.filter(|s| lsn < s.end_lsn).and_then(|s| lsn.distance_from(s.first_lsn)).unwrap_or(0);
    let hit = StreamRange { stream: group, first: index, last: index };
    Corruption::new(file, offset, lsn..lsn, CorruptionReason::Content).hitting(vec![hit]).into()
}

/// Whether a failed read concerns only the record or its LSN, and not the log as a whole.
pub(crate) fn is_unreadable(error: &crate::Error) -> bool {
    use crate::Error::{Corruption, Io, NotFound, Released};
    matches!(error, Corruption(_) | Io { .. } | NotFound { .. } | Released { .. })
}

/// Tries to read the record that a tombstone stands for from its quarantined file. The error is
/// `None` if there is no such file.
pub(in crate::groups) fn read_original(
    store: &Store,
    tombstone: &Tombstone,
) -> Result<(SegmentReader, StoredRecord), Option<crate::Error>> {
    let (segment, lsn) = tombstone.original().ok_or(None)?;
    let segment = store.wal.quarantined_reader(segment).ok_or(None)?;
    let record = segment.read_stored(lsn)?;
    Ok((segment, record))
}
