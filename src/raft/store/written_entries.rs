//! Keeps a driver's entries in memory from their write until they are handed out to be applied.
//! That usually takes one round trip, and reading them back costs a system call for each group.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;

use ::raft::Ready;
use ::raft::eraftpb::Entry;
use parking_lot::Mutex;

/// Entries beyond this many bytes are read from the log.
const MAX_BYTES: usize = 2 << 20;

/// What a driver has written last.
#[derive(Default)]
pub(in crate::raft) struct WrittenEntries {
    /// Raft reads through a shared reference. The lock is never contended, and costs far less than
    /// a copy of the entries.
    unapplied: Mutex<Unapplied>,
    /// The term of the last entry, for which raft asks several times with each append.
    last_term: u64,
    /// Indexes at the end of the log that have `last_term`.
    of_last_term: Range<u64>,
}

/// Consecutive entries that equal those in the log.
#[derive(Default)]
struct Unapplied {
    entries: VecDeque<Entry>,
    bytes: usize,
}

/// A clone is empty, because no driver would tell it that entries are replaced.
impl Clone for WrittenEntries {
    fn clone(&self) -> Self {
        WrittenEntries::default()
    }
}

impl fmt::Debug for WrittenEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WrittenEntries").field("last_term", &self.last_term).finish_non_exhaustive()
    }
}

fn memory(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data.len() + entry.context.len()
}

impl WrittenEntries {
    /// Takes the entries out of a Ready that is in the log, and drops those that it hands out.
    #[inline(always)]
    pub(in crate::raft) fn advance(&mut self, ready: &mut Ready) {
        if ready.snapshot().has_metadata() {
            *self = WrittenEntries::default();
        }
        if !ready.entries().is_empty() {
            self.append(ready.take_entries());
        }
        if let Some(handed_out) = ready.committed_entries().last() {
            self.unapplied.get_mut().release(handed_out.index);
        }
    }

    /// Like [`WrittenEntries::advance`], for a Ready that is only partly in the log.
    pub(in crate::raft) fn give_back(&mut self, ready: &mut Ready, written: usize) {
        let mut entries = ready.take_entries();
        entries.truncate(written);
        self.append(entries);
    }

    /// Takes the entries of a write, which replace all entries from the first one's index on.
    #[inline]
    fn append(&mut self, entries: Vec<Entry>) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        if first.index != self.of_last_term.end || last.term != self.last_term {
            self.last_term = last.term;
            self.of_last_term.start = last.index;
        }
        self.of_last_term.end = last.index + 1;
        self.unapplied.get_mut().append(first.index, entries);
    }

    /// The term of a recent entry.
    #[inline]
    pub(in crate::raft) fn term(&self, index: u64) -> Option<u64> {
        if self.of_last_term.contains(&index) { Some(self.last_term) } else { None }
    }

    /// Moves out the entries of `range`, if they are the first ones here and have at most
    /// `max_size` bytes. Raft seldom asks for an entry twice, and then gets it from the log.
    #[inline]
    pub(in crate::raft) fn take(&self, range: Range<u64>, max_size: u64) -> Option<Vec<Entry>> {
        self.unapplied.try_lock()?.take(range, max_size)
    }
}

impl Unapplied {
    #[inline]
    fn append(&mut self, first: u64, entries: Vec<Entry>) {
        while let Some(replaced) = self.entries.back().filter(|last| last.index >= first) {
            self.bytes -= memory(replaced);
            self.entries.pop_back();
        }
        let is_next = self.entries.back().is_none_or(|last| last.index + 1 == first);
        let bytes = self.bytes + entries.iter().map(memory).sum::<usize>();
        // The log does not store that field, and a replay must hand out the same entries.
        let differs = entries.iter().any(|entry| entry.sync_log);
        if !is_next || differs || bytes > MAX_BYTES {
            return;
        }
        self.bytes = bytes;
        if self.entries.is_empty() {
            self.entries = entries.into();
        } else {
            self.entries.extend(entries);
        }
    }

    /// Drops the entries up to and including `index`.
    #[inline]
    fn release(&mut self, index: u64) {
        while let Some(released) = self.entries.front().filter(|first| first.index <= index) {
            self.bytes -= memory(released);
            self.entries.pop_front();
        }
        if self.entries.is_empty() && self.entries.capacity() > 0 {
            // An idle group holds no memory.
            self.entries = VecDeque::new();
        }
    }

    fn take(&mut self, range: Range<u64>, max_size: u64) -> Option<Vec<Entry>> {
        let count = usize::try_from(range.end.checked_sub(range.start)?).ok()?;
        if self.entries.front()?.index != range.start || count > self.entries.len() {
            return None;
        }
        let is_all = count == self.entries.len();
        let bytes = if is_all { self.bytes } else { self.entries.range(..count).map(memory).sum() };
        // An entry takes more memory than its encoding, by which raft counts.
        if bytes as u64 > max_size {
            return None;
        }
        self.bytes -= bytes;
        if is_all {
            return Some(std::mem::take(&mut self.entries).into());
        }
        Some(self.entries.drain(..count).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[allow(clippy::field_reassign_with_default, clippy::useless_conversion)]
    fn entries(indexes: Range<u64>, term: u64, bytes: usize) -> Vec<Entry> {
        let entry = |index| {
            let mut entry = Entry::default();
            entry.index = index;
            entry.term = term;
            entry.data = vec![0; bytes].into();
            entry
        };
        indexes.map(entry).collect()
    }

    fn terms(written: &WrittenEntries, range: Range<u64>) -> Option<Vec<u64>> {
        Some(written.take(range, u64::MAX)?.iter().map(|entry| entry.term).collect())
    }

    #[test]
    fn a_write_replaces_entries_even_if_it_is_too_large_to_be_kept() {
        let mut written = WrittenEntries::default();
        written.append(entries(5..9, 1, 10));
        written.append(entries(7..8, 2, 10));
        assert_eq!(terms(&written, 5..9), None);
        assert_eq!(terms(&written, 5..8), Some(vec![1, 1, 2]));
        written.append(entries(5..8, 2, 10));
        written.append(entries(6..7, 3, MAX_BYTES));
        written.append(entries(7..8, 3, 10));
        assert_eq!(terms(&written, 5..7), None);
        assert_eq!(written.take(5..6, 10), None);
        assert_eq!(terms(&written, 5..6), Some(vec![2]));
        written.append(entries(8..9, 3, 10));
        let unapplied = written.unapplied.get_mut();
        unapplied.release(8);
        assert_eq!((unapplied.bytes, unapplied.entries.capacity()), (0, 0));
    }
}
