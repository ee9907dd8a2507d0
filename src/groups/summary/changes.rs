//! `Changes`: the ordered list of changes that records make to groups.
//!
//! ```text
//!   a batch is built ──> its Changes ── LSN is assigned ────┬──> groups in memory
//!                                                           └──> Changes of its segment ──┐
//!                                                                                         ├──> summary
//!   written before the log was opened: record headers ────────────────────────────────────┘
//! ```
//!
//! A segment's changes are cached, so that its summary can be built without reading it back.

use std::ops::Range;
use std::sync::Arc;

use super::keys::KeyChange;
use crate::groups::codec::StateKind;
use crate::groups::codec::key_record::{KeyKind, KeyRecord};
use crate::groups::codec::tombstone::Tombstone;
use crate::groups::index::Adjacent;
use crate::groups::index::location::RecordLocation;
use crate::groups::types::field::Field;
use crate::groups::types::position::Position;
use crate::groups::types::state::Root;
use crate::util::prefetch::{prefetch, prefetch_spare};
use crate::{Lsn, Placement};

/// A change to one group, from staging until it is summarized. `S` holds record sizes and `B` a
/// payload: a [`Change`] borrows them, and [`Changes`] stores them as ranges of its arrays.
#[derive(Clone, Debug)]
pub(in crate::groups) enum ChangeWith<S, B> {
    /// Entries of one term, whose records are contiguous from `lsn` and have these sizes.
    Append {
        first: u64,
        term: u64,
        lsn: Lsn,
        sizes: S,
    },
    /// An entry from an older segment was rewritten here, possibly as a tombstone.
    Relocate(Position, RecordLocation, Option<Arc<Tombstone>>),
    Truncate(u64),
    Purge(Position),
    Set(Field, Position, B),
    /// The `Arc` avoids copying the State under the commit lock.
    State(StateKind, RecordLocation, Arc<Root>),
    Remove,
    /// A key record with its payload, which is valid. A key of no group has the group 0.
    Key(KeyKind, RecordLocation, B),
}

pub(in crate::groups) type Change<'a> = ChangeWith<&'a [u32], &'a [u8]>;

impl<'a> Change<'a> {
    /// The change to a key, if this is one.
    pub(in crate::groups) fn key_change(&self) -> Option<KeyChange<'a>> {
        let Change::Key(kind, record, payload) = *self else { return None };
        let decoded = KeyRecord::decode(kind.action, payload);
        debug_assert!(decoded.is_ok(), "a payload is encoded by `push_key` or checked when it is read");
        Some(match decoded.ok()? {
            KeyRecord { key, value: Some(value) } => KeyChange::Put { key, value, record },
            KeyRecord { key, value: None } => KeyChange::Delete { key },
        })
    }
}

impl<S, B> ChangeWith<S, B> {
    /// Rebases the change onto a batch that starts at `start`, and converts its sizes and bytes.
    #[inline(always)]
    fn placed<T, C>(
        &self,
        start: Lsn,
        to_sizes: impl FnOnce(&S) -> T,
        to_bytes: impl FnOnce(&B) -> C,
    ) -> ChangeWith<T, C> {
        match self {
            ChangeWith::Append { first, term, lsn, sizes } => {
                let lsn = start.plus(lsn.get());
                let sizes = to_sizes(sizes);
                ChangeWith::Append { first: *first, term: *term, lsn, sizes }
            }
            ChangeWith::Relocate(at, record, tombstone) => {
                ChangeWith::Relocate(*at, record.placed(start), tombstone.clone())
            }
            ChangeWith::Truncate(from) => ChangeWith::Truncate(*from),
            ChangeWith::Purge(to) => ChangeWith::Purge(*to),
            ChangeWith::Set(field, at, bytes) => ChangeWith::Set(*field, *at, to_bytes(bytes)),
            ChangeWith::State(kind, record, root) => {
                ChangeWith::State(*kind, record.placed(start), Arc::clone(root))
            }
            ChangeWith::Remove => ChangeWith::Remove,
            ChangeWith::Key(kind, record, payload) => {
                ChangeWith::Key(*kind, record.placed(start), to_bytes(payload))
            }
        }
    }
}

/// The ordered changes of a segment, or of a batch with LSNs relative to its start.
#[derive(Debug, Default)]
pub(in crate::groups) struct Changes {
    records: u64,
    steps: Vec<Step>,
    /// The sizes of appended records, and the payloads of fields and keys, in the order of `steps`.
    sizes: Vec<u32>,
    bytes: Vec<u8>,
    /// Where the batch added last ends.
    end: Lsn,
}

#[derive(Debug)]
struct Step {
    group: u64,
    change: ChangeWith<Range<usize>, Range<usize>>,
}

/// Entries of one term that a change appends to a group.
pub(in crate::groups) struct Appended<'a> {
    pub(in crate::groups) term: u64,
    pub(in crate::groups) entries: Adjacent<'a>,
}

impl Changes {
    /// An empty list with capacity for as many changes as this one holds.
    pub(in crate::groups) fn with_same_capacity(&self) -> Changes {
        Changes {
            steps: Vec::with_capacity(self.steps.len()),
            sizes: Vec::with_capacity(self.sizes.len()),
            bytes: Vec::with_capacity(self.bytes.len()),
            ..Changes::default()
        }
    }

    /// The number of records that make these changes.
    pub(in crate::groups) fn records(&self) -> u64 {
        self.records
    }

    /// Bytes of memory in use.
    pub(in crate::groups) fn size(&self) -> usize {
        size_of_val(&*self.steps) + size_of_val(&*self.sizes) + self.bytes.len()
    }

    /// Bytes of memory that [`Changes::clear`] keeps.
    pub(in crate::groups) fn capacity(&self) -> usize {
        self.steps.capacity() * size_of::<Step>()
            + self.sizes.capacity() * size_of::<u32>()
            + self.bytes.capacity()
    }

    /// Adds the change that a record makes.
    pub(in crate::groups) fn push(&mut self, group: u64, change: &Change<'_>) {
        let change = change.placed(
            Lsn::ZERO,
            |sizes| put(&mut self.sizes, sizes),
            |bytes| put(&mut self.bytes, bytes),
        );
        self.records += 1;
        self.steps.push(Step { group, change });
    }

    /// Adds the change that a key record makes.
    pub(in crate::groups) fn push_key(
        &mut self,
        group: u64,
        kind: KeyKind,
        record: RecordLocation,
        content: KeyRecord<'_>,
    ) {
        let start = self.bytes.len();
        content.encode(|parts| parts.iter().for_each(|part| self.bytes.extend_from_slice(part)));
        self.records += 1;
        self.steps.push(Step { group, change: ChangeWith::Key(kind, record, start..self.bytes.len()) });
    }

    /// Adds an entry whose record directly follows the previous one. Returns `false` if it was
    /// merged into the last change, and `true` if it started a new one.
    #[inline]
    pub(in crate::groups) fn append(&mut self, group: u64, entry: Position, record: RecordLocation) -> bool {
        let is_new = !self.lengthen(group, entry, 1);
        if is_new {
            let Position { index: first, term } = entry;
            let at = self.sizes.len();
            let change = ChangeWith::Append { first, term, lsn: record.lsn, sizes: at..at + 1 };
            prefetch_spare(&self.steps, 1);
            self.steps.push(Step { group, change });
        }
        self.records += 1;
        self.sizes.push(record.bytes);
        is_new
    }

    /// Adds the changes of a batch that was assigned the LSNs `at`. This runs under the commit
    /// lock, so it copies whole arrays.
    pub(in crate::groups) fn add(&mut self, batch: &Changes, at: &Placement) {
        // Merge consecutive appends: a group's entries may arrive one per batch, and a change for
        // each would waste memory.
        let continues = match batch.steps.first() {
            Some(Step { group, change: ChangeWith::Append { first, term, sizes, .. } }) => {
                let next = Position { index: *first, term: *term };
                self.end == at.lsn() && self.lengthen(*group, next, sizes.len())
            }
            _ => false,
        };
        self.extend_from(batch, usize::from(continues), at.lsn());
        self.end = at.end();
    }

    /// Adds the changes of another batch, whose records now begin at the offset `start`.
    pub(in crate::groups) fn merge(&mut self, batch: &Changes, start: Lsn) {
        self.extend_from(batch, 0, start);
    }

    /// Adds all data of `batch`, and its changes from number `first` on with `start` added to their
    /// LSNs.
    #[inline(always)]
    fn extend_from(&mut self, batch: &Changes, first: usize, start: Lsn) {
        let shifted = |len: usize| move |part: &Range<usize>| part.start + len..part.end + len;
        let sizes = shifted(self.sizes.len());
        let bytes = shifted(self.bytes.len());
        self.steps.extend(
            batch
                .steps
                .iter()
                .skip(first)
                .map(|step| Step { group: step.group, change: step.change.placed(start, sizes, bytes) }),
        );
        self.sizes.extend_from_slice(&batch.sizes);
        self.bytes.extend_from_slice(&batch.bytes);
        self.records += batch.records;
    }

    /// Extends the last change by `count` entries, if it is an append that `next` follows. The
    /// caller must add their record sizes to `self.sizes`.
    #[inline]
    fn lengthen(&mut self, group: u64, next: Position, count: usize) -> bool {
        let Some(Step { group: last, change: ChangeWith::Append { first, term, sizes, .. } }) =
            self.steps.last_mut()
        else {
            return false;
        };
        let end = first.checked_add(sizes.len() as u64);
        let follows = (*last, *term, end) == (group, next.term, Some(next.index));
        if follows {
            sizes.end += count;
        }
        follows
    }

    /// All changes, in order, each with its group.
    pub(in crate::groups) fn iter(&self) -> impl Iterator<Item = (u64, Change<'_>)> {
        self.steps.iter().map(|step| (step.group, self.change(step, Lsn::ZERO)))
    }

    /// The group of each change, in order.
    pub(in crate::groups) fn groups(&self) -> impl Iterator<Item = u64> {
        self.steps.iter().map(|step| step.group)
    }

    /// Prefetches one of the changes, without its record sizes or its payload.
    #[inline]
    pub(super) fn prefetch_step(&self, number: usize) {
        let start = self.steps.as_ptr().addr() + number * size_of::<Step>();
        prefetch(start);
        prefetch(start + size_of::<Step>() - 1);
    }

    /// Prefetches the record sizes or the payload of one of the changes.
    #[inline]
    pub(super) fn prefetch_data(&self, number: usize) {
        match self.steps.get(number).map(|step| &step.change) {
            Some(ChangeWith::Append { sizes, .. }) => prefetch(part(&self.sizes, sizes).as_ptr().addr()),
            Some(ChangeWith::Key(.., bytes) | ChangeWith::Set(.., bytes)) => {
                prefetch(part(&self.bytes, bytes).as_ptr().addr());
            }
            _ => {}
        }
    }

    /// One of the changes and its group, with `start` added to its LSNs.
    pub(in crate::groups) fn get(&self, number: usize, start: Lsn) -> Option<(u64, Change<'_>)> {
        self.steps.get(number).map(|step| (step.group, self.change(step, start)))
    }

    /// The fast path of [`Changes::get`]: the term and entries of a change that is an
    /// append. These stay in registers, whereas a `Change` is built and copied on the stack.
    #[inline(always)]
    pub(in crate::groups) fn appended(&self, number: usize, start: Lsn) -> Option<Appended<'_>> {
        let ChangeWith::Append { first, term, lsn, sizes } = &self.steps.get(number)?.change else {
            return None;
        };
        let lsn = start.plus(lsn.get());
        let sizes = part(&self.sizes, sizes);
        Some(Appended { term: *term, entries: Adjacent { first: *first, lsn, sizes } })
    }

    #[inline(always)]
    fn change(&self, step: &Step, start: Lsn) -> Change<'_> {
        step.change.placed(start, |sizes| part(&self.sizes, sizes), |bytes| part(&self.bytes, bytes))
    }

    /// Empties the list, and keeps its memory for reuse.
    pub(in crate::groups) fn clear(&mut self) {
        self.records = 0;
        self.steps.clear();
        self.sizes.clear();
        self.bytes.clear();
    }
}

/// Appends `more` to `array` and returns its range.
fn put<T: Copy>(array: &mut Vec<T>, more: &[T]) -> Range<usize> {
    let start = array.len();
    array.extend_from_slice(more);
    start..array.len()
}

/// Slices one of the arrays of a [`Changes`]. A stored change's ranges are always in bounds,
/// because the elements were added together with the change.
fn part<'a, T>(array: &'a [T], range: &Range<usize>) -> &'a [T] {
    array.split_at(range.end).0.split_at(range.start).1
}
