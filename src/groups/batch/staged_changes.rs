//! `Staged`: a batch's records, its groups, and the changes to each group.
//!
//! ```text
//!   groups    [ 7 ]───┐        [ 3 ]──┐
//!   changes   [ append 2 ]─┐   [ append 1 ]   [ set ]<─┘     a group's changes, in order
//! ```
//!
//! Everything is stored in a few flat arrays that the next batch reuses. Otherwise a batch over a
//! thousand groups would allocate thousands of times, and the kernel would zero fresh pages for
//! every batch.

use std::sync::Arc;

use super::cpu_prefetch::{GroupAddresses, Prefetcher};
use super::pending_group_state::Draft;
use crate::groups::codec::state_record::encode_header;
use crate::groups::codec::{Kind, StateKind, label};
use crate::groups::error::{Error, Result};
use crate::groups::id_map::ById;
use crate::groups::index::in_memory_group::{ConflictSet, Contents, Seen, SharedGroup, Touched, Versions};
use crate::groups::index::location::Stored;
use crate::groups::state::{Position, Root, State};
use crate::groups::stream_tag::Role;
use crate::groups::summary::changes::{Change, Changes};
use crate::util::prefetch::prefetch_spare;
use crate::{Batch, Placement, RecordOffset};

/// The contents of a batch.
#[derive(Debug, Default)]
pub(in crate::groups) struct Staged {
    pub(in crate::groups) records: Batch,
    groups: Vec<InBatch>,
    /// The highest id in `groups`. Most batches add groups in ascending order, and then need no
    /// lookup.
    highest: Option<u64>,
    /// Maps an id to its latest slot in `groups`. Built lazily; it covers the first `named` slots.
    nth_of: ById<usize>,
    named: usize,
    pub(in crate::groups) changes: Changes,
    /// For each change, the index of the next change to the same group. Changes to different groups
    /// are independent.
    next: Vec<Option<usize>>,
    /// The slot and the key of each tagged group (a stream or its auxiliary group) that the batch
    /// creates.
    pub(in crate::groups) names: Vec<(usize, Box<[u8]>)>,
    /// The memory addresses to prefetch, one item per slot of `groups`.
    pub(in crate::groups) ahead: Prefetcher,
}

/// A group in a batch.
#[derive(Debug)]
pub(in crate::groups) struct InBatch {
    pub(in crate::groups) draft: Draft,
    /// The group's versions when the batch took its view of the group, `draft`.
    pub(in crate::groups) versions: Versions,
    /// The conflict sets that must be unchanged at submit.
    pub(in crate::groups) depends: Touched,
    /// The conflict sets that the batch changes.
    pub(in crate::groups) touched: Touched,
    /// Set if the batch creates the group, in which case no other batch may have created it. Says
    /// whether the batch first removes an earlier group with this id.
    pub(in crate::groups) created: Option<Replaces>,
    /// The first and the last change to the group.
    changes: Option<(usize, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Replaces {
    None,
    Removed,
}

impl InBatch {
    /// An existing group, in the state `seen`.
    #[inline]
    pub(in crate::groups) fn of(group: Arc<SharedGroup>, seen: Seen) -> InBatch {
        InBatch {
            draft: Draft::of(group, seen),
            versions: seen.versions,
            depends: Touched::default(),
            touched: Touched::default(),
            created: None,
            changes: None,
        }
    }

    /// A group that the batch creates.
    fn created(group: u64, root: &Root, replaces: Replaces) -> InBatch {
        let contents =
            Contents { root: Root { start: root.start, state: State::new() }, ..Contents::default() };
        let shared = SharedGroup::new(group, Contents::default());
        shared.set_stream(root.state.tag().is_some_and(|tag| tag.role == Role::Stream));
        InBatch {
            draft: Draft::of(shared, contents.seen()),
            versions: Versions::default(),
            depends: Touched::ALL,
            touched: Touched::ALL,
            created: Some(replaces),
            changes: None,
        }
    }

    fn id(&self) -> u64 {
        self.draft.group.id
    }
}

impl Staged {
    /// An empty batch that stages its records in `records`.
    pub(in crate::groups) fn of(records: Batch) -> Staged {
        Staged { records, ..Staged::default() }
    }

    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.next.is_empty()
    }

    pub(in crate::groups) fn groups(&self) -> &[InBatch] {
        &self.groups
    }

    /// The group's index in `groups`, if the group is already in the batch.
    #[inline]
    pub(in crate::groups) fn nth_of(&mut self, group: u64) -> Option<usize> {
        // Most operations concern the same group as the one before.
        match self.groups.last() {
            _ if self.highest.is_none_or(|highest| highest < group) => None,
            Some(last) if last.id() == group => Some(self.groups.len() - 1),
            _ => self.look_up(group),
        }
    }

    fn look_up(&mut self, group: u64) -> Option<usize> {
        let unnamed = self.groups.iter().enumerate().skip(self.named);
        self.nth_of.extend(unnamed.map(|(nth, in_batch)| (in_batch.id(), nth)));
        self.named = self.groups.len();
        self.nth_of.get(&group).copied()
    }

    /// Adds an existing group in its current state. `in_map` is the address of its hash table slot,
    /// for prefetching.
    #[inline(always)]
    pub(in crate::groups) fn add_existing(&mut self, group: Arc<SharedGroup>, in_map: usize) -> usize {
        let contents = group.contents.read();
        let (seen, positions) = (contents.seen(), contents.positions.address_of_next());
        drop(contents);
        let address = Arc::as_ptr(&group).addr();
        let at =
            GroupAddresses { id: group.id, in_map, group: address, positions: positions.unwrap_or(address) };
        self.add(InBatch::of(group, seen), at)
    }

    /// Adds a group that the batch creates.
    pub(in crate::groups) fn create(&mut self, group: u64, root: &Root, replaces: Replaces) -> usize {
        self.add(
            InBatch::created(group, root, replaces),
            GroupAddresses { id: group, ..GroupAddresses::default() },
        )
    }

    #[inline(always)]
    fn add(&mut self, in_batch: InBatch, at: GroupAddresses) -> usize {
        self.highest = self.highest.max(Some(at.id));
        self.ahead.note(at);
        prefetch_spare(&self.groups, 1);
        self.groups.push(in_batch);
        self.groups.len() - 1
    }

    pub(in crate::groups) fn at(&self, nth: usize) -> Result<&InBatch> {
        self.groups.get(nth).ok_or_else(no_such_number)
    }

    pub(in crate::groups) fn at_mut(&mut self, nth: usize) -> Result<&mut InBatch> {
        self.groups.get_mut(nth).ok_or_else(no_such_number)
    }

    /// Adds a change that depends on and modifies the conflict sets `depends`. A reset or removal
    /// modifies all sets.
    pub(in crate::groups) fn note(
        &mut self,
        nth: usize,
        change: &Change<'_>,
        depends: Touched,
    ) -> Result<()> {
        let leaves_nothing = matches!(change, Change::State(StateKind::Reset, ..) | Change::Remove);
        let group = self.link(nth, depends, if leaves_nothing { Touched::ALL } else { depends })?;
        self.changes.push(group, change);
        Ok(())
    }

    /// Links the next change into the list of the group in slot `nth`, and returns the group's id.
    #[inline]
    fn link(&mut self, nth: usize, depends: Touched, touched: Touched) -> Result<u64> {
        let number = self.next.len();
        let group = self.groups.get_mut(nth).ok_or_else(no_such_number)?;
        group.depends.add(depends);
        group.touched.add(touched);
        let first = match group.changes {
            Some((first, last)) => {
                *self.next.get_mut(last).ok_or_else(no_such_number)? = Some(number);
                first
            }
            None => number,
        };
        group.changes = Some((first, number));
        prefetch_spare(&self.next, 1);
        self.next.push(None);
        Ok(group.id())
    }

    /// Appends the entry whose record, at `at`, was added last.
    #[inline]
    pub(in crate::groups) fn append(&mut self, nth: usize, entry: Position, at: RecordOffset) -> Result<()> {
        let (group, record) = (self.at(nth)?.id(), Stored::last_of(&self.records, at));
        if self.changes.append(group, entry, record) {
            let log = Touched::only(ConflictSet::Log);
            self.link(nth, log, log)?;
        }
        Ok(())
    }

    /// Allocated memory in bytes.
    pub(in crate::groups) fn capacity(&self) -> usize {
        self.records.capacity()
            + self.groups.capacity() * size_of::<InBatch>()
            + self.changes.capacity()
            + self.ahead.capacity()
            + self.next.capacity() * size_of::<Option<usize>>()
    }

    /// Applies one group's changes in order. `lost` receives each state that is discarded.
    #[inline]
    pub(in crate::groups) fn apply(
        &self,
        in_batch: &InBatch,
        contents: &mut Contents,
        at: &Placement,
        lost: &mut dyn FnMut(u64, &State),
    ) {
        let first = in_batch.changes.map(|(first, _)| first);
        let numbers = std::iter::successors(first, |number| self.next.get(*number).copied().flatten());
        for number in numbers {
            if let Some((_, term, entries)) = self.changes.appended(number, at.lsn()) {
                contents.append(term, entries);
                continue;
            }
            let Some((_, change)) = self.changes.get(number, at.lsn()) else { continue };
            if matches!(change, Change::State(StateKind::Reset, ..) | Change::Remove) {
                lost(in_batch.id(), &contents.root.state);
            }
            contents.apply(change);
        }
        contents.versions.raise(in_batch.touched);
    }

    /// Empties the batch, and keeps its memory for reuse.
    pub(in crate::groups) fn clear(&mut self) {
        self.records.clear();
        self.groups.clear();
        self.highest = None;
        self.nth_of.clear();
        self.named = 0;
        self.changes.clear();
        self.next.clear();
        self.names.clear();
        self.ahead.clear();
    }
}

/// Adds the State record of a group to a batch.
pub(in crate::groups) fn push_state(batch: &mut Batch, kind: StateKind, group: u64, root: &Root) -> Stored {
    let label = label(Kind::State(kind), group, root.start.as_position());
    let (header, fields) = (encode_header(root), root.state.as_bytes());
    let at = match kind {
        StateKind::Created | StateKind::Reset => batch.push_labelled(label, &[&header, fields]),
        // A State that relocation rewrites combines the fields of several records, so it may exceed
        // the record size limit.
        StateKind::Restated => batch.push_restated(label, &[&header, fields]),
    };
    Stored::last_of(batch, at)
}

fn no_such_number() -> Error {
    Error::internal("a batch was asked for a group or a change at an unknown position")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::Options;
    use crate::groups::{EntryKind, GroupOptions, State};
    use crate::io::sim::SimDisk;

    #[test]
    fn entries_of_one_append_keep_their_terms() {
        let log = GroupOptions::new().wal(Options::new().threads(false));
        let log = log.open_on(Arc::new(SimDisk::new())).unwrap();
        let mut batch = log.batch();
        batch.create_group(7, None, State::new()).unwrap();
        let mut appender = batch.append(7, 0).unwrap();
        for term in [1, 1, 2, 5] {
            appender.push(term, EntryKind::ZERO, &[b"entry"]).unwrap();
        }
        log.commit(batch).unwrap();
        let group = log.group(7).unwrap();
        assert_eq!([0, 1, 2, 3].map(|index| group.term(index).unwrap()), [1, 1, 2, 5].map(Some));
        assert_eq!(group.entries(0..4, u64::MAX).unwrap().len(), 4);
    }
}
