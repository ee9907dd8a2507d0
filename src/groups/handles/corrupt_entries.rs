//! Lists and replaces the corrupt entries of a [`Group`].

use std::ops::{ControlFlow, Range};

use super::group::Group;
use crate::Batch;
use crate::groups::purge::purger::WriteKind;
use crate::groups::purge::replace_corrupt_entry::{Rewrite, rewrite};
use crate::groups::store::read::is_unreadable;
use crate::groups::table::known_corruption::{FileReference, KnownCorruption};
use crate::groups::types::error::{Error, Result};
use crate::groups::types::position::Position;
use crate::groups::types::state::EntryKind;
use crate::util::trace::event;

impl Group {
    /// The entries that are known to be corrupt or on an unreadable sector, ascending. Reads
    /// nothing: it lists the tombstones (placeholders for entries that were unreadable when their
    /// segment was freed), and the corrupt entries found since the log was opened.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn corrupt_entries(&self) -> Result<Vec<Position>> {
        let contents = self.read()?;
        let at = |index| Some(Position { index, term: contents.term(index)? });
        let mut found: Vec<Position> =
            contents.live_tombstones().filter_map(|tombstone| at(tombstone.index)).collect();
        drop(contents);
        found.extend(self.known_corrupt(0..u64::MAX, usize::MAX));
        found.sort_unstable_by_key(|at| at.index);
        found.dedup();
        Ok(found)
    }

    /// Reads all entries of the group, and then returns [`Group::corrupt_entries`].
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the log fails.
    pub fn find_corrupt_entries(&self) -> Result<Vec<Position>> {
        self.scan(self.indexes()?, u64::MAX)?;
        self.corrupt_entries()
    }

    /// Replaces a corrupt entry with an intact copy. The copy is checked against all that survives
    /// of the original: index and term, and kind, length and checksum if the record's header is
    /// intact. It is durable when this returns, and later purges free the corrupt segment. Returns
    /// `false`, and changes nothing, if the entry is intact.
    ///
    /// The protocol must ensure that entries with the same index and term are equal.
    ///
    /// A replacement is atomic under crashes. With encryption or a randomized codec, the checksum
    /// cannot be compared. If the record's header is lost, that of the next record gives an upper
    /// bound of the length.
    ///
    /// # Example
    ///
    /// [`Group::find_corrupt_entries`] would read the whole group first.
    ///
    /// ```no_run
    /// use seawall::groups::{Entry, Group, Position, Result};
    /// # fn fetch_from_a_peer(_: Position) -> Entry { unimplemented!() }
    ///
    /// fn heal(group: &Group) -> Result<()> {
    ///     for at in group.corrupt_entries()? {
    ///         let copy = fetch_from_a_peer(at);
    ///         group.replace(Position { index: copy.index, term: copy.term }, copy.kind, &copy.payload)?;
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::TermMismatch`], [`Error::WrongReplacement`]; [`Error::BelowFirst`], [`Error::Gap`]
    /// or [`Error::NoSuchGroup`] if there is no such entry; [`Error::Log`] when the write fails.
    pub fn replace(&self, at: Position, kind: EntryKind, payload: &[u8]) -> Result<bool> {
        let is_replaced = self.rewrite(at, Some((kind, payload)))? == Rewrite::Submitted;
        self.shared().store().wal.commit(Batch::new())?;
        Ok(is_replaced)
    }

    /// Like [`Group::replace`], but the intact `copy` of the entry is optional, and the write is
    /// only submitted.
    pub(crate) fn rewrite(&self, at: Position, copy: Option<(EntryKind, &[u8])>) -> Result<Rewrite> {
        let store = self.shared().store();
        store.check_opener()?;
        let done = rewrite(store, self.contents(), at, copy)?;
        if let (Rewrite::Submitted, Some(purger)) = (done, self.shared().purger()) {
            purger.submitted(store.wal.next_lsn(), WriteKind::FreesSpace);
        }
        Ok(done)
    }

    fn corruption(&self) -> &KnownCorruption {
        &self.shared().store().groups.corrupt
    }

    /// The first `most` entries in `range` that were found to be corrupt.
    pub(crate) fn known_corrupt(&self, range: Range<u64>, most: usize) -> Vec<Position> {
        self.corruption().entries(self.contents(), range, most)
    }

    /// Reads about `max_bytes` of the entries in `range`, and records the unreadable ones.
    pub(crate) fn scan(&self, range: Range<u64>, max_bytes: u64) -> Result<()> {
        let mut next = range.start;
        let mut bytes = 0u64;
        while next < range.end && bytes <= max_bytes {
            // A known bad sector is not read again.
            let end = self.known_corrupt(next..range.end, 1).first().map_or(range.end, |at| at.index);
            let read = self.read_each::<Error>(next..end, |entry| {
                next = entry.index + 1;
                bytes = bytes + 1 + entry.record.payload().len() as u64;
                Ok(if bytes > max_bytes { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            });
            match read {
                Ok(()) => next = next.saturating_add(1),
                Err(Error::Log(e)) if is_unreadable(&e) => {
                    self.record_unreadable(next, e)?;
                    next += 1;
                    bytes += 1024;
                }
                Err(Error::BelowFirst { first, .. }) => next = first,
                Err(Error::Gap { .. }) => break,
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Records a failed read of an entry, or returns the error if the entry cannot be replaced.
    fn record_unreadable(&self, index: u64, error: crate::Error) -> Result<()> {
        let durable = self.shared().store().wal.durable_lsn();
        let contents = self.read()?;
        let Some(lsn) = contents.lsn(index) else { return Ok(()) };
        let within = contents.positions.summarized_in(index).unwrap_or(lsn);
        if contents.tombstone(index).is_none() && within >= durable {
            return Err(error.into());
        }
        drop(contents);
        event!(warn, target: "seawall::groups", group = self.id(), index = index, error = error.to_string(), "found a corrupt entry");
        self.corruption().add_entry(self.id(), index, lsn);
        Ok(())
    }

    /// Records that one of the protocol's own files, such as a snapshot, is corrupt. `file` is the
    /// state field that refers to that file, with its value.
    pub(crate) fn mark_corrupt_file(&self, file: &FileReference) {
        self.corruption().add_file(self.id(), file);
    }

    /// The position stored in the state field that refers to a corrupt protocol file, such as a
    /// snapshot, while that field is unchanged.
    pub(crate) fn corrupt_file(&self) -> Option<Position> {
        self.corruption().file(self.contents())
    }
}
