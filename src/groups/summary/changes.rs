//! What records do to the groups, one after the other.
//!
//! ```text
//!   a batch is built ──> its Changes ── it gets its place ──┬──> groups in memory
//!                                                           └──> Changes of its segment ──┐
//!                                                                                         ├──> summary
//!   written before the log was opened: record headers ────────────────────────────────────┘
//! ```
//!
//! The changes of a segment are remembered, so that it need not be read again when it has ended.

use std::ops::Range;
use std::sync::Arc;

use crate::groups::codec::StateKind;
use crate::groups::index::location::Stored;
use crate::groups::state::{Field, Position, Root};
use crate::{Lsn, Placement};

/// A change to one group, from the moment a batch stages it until it is in a summary. `S` has the sizes of records, and `B` the content of a
/// field: a [`Change`] borrows them, and in [`Changes`] they are parts of its arrays.
#[derive(Clone, Debug)]
pub(in crate::groups) enum ChangeWith<S, B> {
    /// Entries of one term, whose records lie one after the other from `lsn` on and have these sizes.
    Append {
        first: u64,
        term: u64,
        lsn: Lsn,
        sizes: S,
    },
    /// An entry of an older segment has another record here.
    Relocate(Position, Stored),
    Truncate(u64),
    Purge(Position),
    Set(Field, Position, B),
    /// Shared, so that it is not copied under the commit lock to be remembered.
    State(StateKind, Stored, Arc<Root>),
    Remove,
}

pub(in crate::groups) type Change<'a> = ChangeWith<&'a [u32], &'a [u8]>;

impl<S, B> ChangeWith<S, B> {
    /// The same change when its batch begins at `start`, with what these functions make of the sizes and the content.
    #[inline(always)]
    fn placed<T, C>(
        &self,
        start: Lsn,
        to_sizes: impl FnOnce(&S) -> T,
        to_bytes: impl FnOnce(&B) -> C,
    ) -> ChangeWith<T, C> {
        match self {
            ChangeWith::Append { first, term, lsn, sizes } => {
                let (lsn, sizes) = (start.plus(lsn.get()), to_sizes(sizes));
                ChangeWith::Append { first: *first, term: *term, lsn, sizes }
            }
            ChangeWith::Relocate(at, record) => ChangeWith::Relocate(*at, record.placed(start)),
            ChangeWith::Truncate(from) => ChangeWith::Truncate(*from),
            ChangeWith::Purge(to) => ChangeWith::Purge(*to),
            ChangeWith::Set(field, at, bytes) => ChangeWith::Set(*field, *at, to_bytes(bytes)),
            ChangeWith::State(kind, record, root) => {
                ChangeWith::State(*kind, record.placed(start), Arc::clone(root))
            }
            ChangeWith::Remove => ChangeWith::Remove,
        }
    }
}

/// The changes that records make, in their order: those of a segment, or of a batch as if it began at address 0.
#[derive(Debug, Default)]
pub(in crate::groups) struct Changes {
    records: u64,
    steps: Vec<Step>,
    /// The sizes of appended records, and the contents of fields, in the order of the steps.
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

impl Changes {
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

    /// Adds an entry whose record lies behind the last one. Returns whether that is one more change: not if the last one appends the entries before
    /// it.
    #[inline]
    pub(in crate::groups) fn append(&mut self, group: u64, entry: Position, record: Stored) -> bool {
        let is_new = !self.lengthen(group, entry, 1);
        if is_new {
            let (Position { index: first, term }, at) = (entry, self.sizes.len());
            let change = ChangeWith::Append { first, term, lsn: record.lsn, sizes: at..at + 1 };
            self.steps.push(Step { group, change });
        }
        self.records += 1;
        self.sizes.push(record.bytes);
        is_new
    }

    /// Adds the changes of a batch that has got this place. Nobody can submit meanwhile, so whole arrays are appended.
    pub(in crate::groups) fn add(&mut self, batch: &Changes, at: &Placement) {
        let behind = |len: usize| move |part: &Range<usize>| part.start + len..part.end + len;
        let (sizes, bytes) = (behind(self.sizes.len()), behind(self.bytes.len()));
        // A group's entries may come one by one; a change for each would take much memory.
        let continues = match batch.steps.first() {
            Some(Step { group, change: ChangeWith::Append { first, term, sizes, .. } }) => {
                let next = Position { index: *first, term: *term };
                self.end == at.lsn() && self.lengthen(*group, next, sizes.len())
            }
            _ => false,
        };
        self.steps.extend(
            batch
                .steps
                .iter()
                .skip(usize::from(continues))
                .map(|step| Step { group: step.group, change: step.change.placed(at.lsn(), sizes, bytes) }),
        );
        self.sizes.extend_from_slice(&batch.sizes);
        self.bytes.extend_from_slice(&batch.bytes);
        self.records += batch.records;
        self.end = at.end();
    }

    /// Has the last change append `count` more entries, if `next` follows those that it appends. Their sizes must be added to the array.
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

    /// One of the changes of a batch whose first record is at `first`.
    #[inline]
    pub(in crate::groups) fn get(&self, number: usize, first: Lsn) -> Option<Change<'_>> {
        self.steps.get(number).map(|step| self.change(step, first))
    }

    #[inline(always)]
    fn change(&self, step: &Step, start: Lsn) -> Change<'_> {
        step.change.placed(start, |sizes| part(&self.sizes, sizes), |bytes| part(&self.bytes, bytes))
    }

    /// Forgets everything, and keeps the memory for another batch.
    pub(in crate::groups) fn clear(&mut self) {
        self.records = 0;
        self.steps.clear();
        self.sizes.clear();
        self.bytes.clear();
    }
}

/// Adds these to an array; returns where they are.
fn put<T: Copy>(array: &mut Vec<T>, more: &[T]) -> Range<usize> {
    let start = array.len();
    array.extend_from_slice(more);
    start..array.len()
}

/// A part of an array. A step names only what was added with it.
fn part<'a, T>(array: &'a [T], range: &Range<usize>) -> &'a [T] {
    array.split_at(range.end).0.split_at(range.start).1
}
