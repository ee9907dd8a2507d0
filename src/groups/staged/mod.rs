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

pub(super) mod draft;
pub(super) mod key_limit;
pub(super) mod prefetcher;
pub(super) mod stream_rewind;

use std::sync::Arc;

use crate::groups::codec::key_record::{KeyAction, KeyKind, KeyRecord};
use crate::groups::codec::state_record::encode_header;
use crate::groups::codec::{Kind, StateKind, label};
use crate::groups::index::location::RecordLocation;
use crate::groups::summary::changes::{Appended, Change, Changes};
use crate::groups::table::shared_group::{ConflictSet, GroupContents, Seen, SharedGroup, Touched, Versions};
use crate::groups::types::error::{Error, Result};
use crate::groups::types::id_map::ById;
use crate::groups::types::key_types::{KeyScope, counted_size};
use crate::groups::types::position::Position;
use crate::groups::types::state::{Root, State};
use crate::groups::types::stream_tag::Role;
use crate::util::prefetch::{LINE, prefetch, prefetch_spare};
use crate::{Batch, Lsn, Placement, RecordOffset};
use draft::Draft;
use prefetcher::{GroupAddresses, Prefetcher};
use stream_rewind::StreamRewind;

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
    /// The changes to the keys of no group.
    log_keys: Option<ChangeList>,
    /// The size of the keys that the batch puts, as they count against their limit.
    put_bytes: u64,
    /// Whether the batch is admitted even if its keys exceed their total limit.
    pub(in crate::groups) may_exceed_key_limit: bool,
    /// The tagged groups (streams and their auxiliary groups) that the batch creates.
    pub(in crate::groups) names: Vec<NewName>,
    pub(in crate::groups) rewinds: Vec<StreamRewind>,
    /// The memory addresses to prefetch, one item per slot of `groups`.
    pub(in crate::groups) ahead: Prefetcher,
    /// The groups of the previous batch that `ahead` remembers, by slot. Taking a group from here
    /// saves the lookup in the group table, and four of the eight atomic operations that a group
    /// costs a batch.
    previous: Vec<Option<Arc<SharedGroup>>>,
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
    changes: Option<ChangeList>,
}

/// The first and the last change to a group; `Staged::next` links those between.
#[derive(Clone, Copy, Debug)]
struct ChangeList {
    first: usize,
    last: usize,
}

impl ChangeList {
    /// Links the list `later` after `list`, which may be empty.
    #[inline]
    fn join(list: &mut Option<ChangeList>, later: ChangeList, next: &mut [Option<usize>]) -> Result<()> {
        let first = match *list {
            Some(ChangeList { first, last }) => {
                *next.get_mut(last).ok_or_else(no_such_number)? = Some(later.first);
                first
            }
            None => later.first,
        };
        *list = Some(ChangeList { first, last: later.last });
        Ok(())
    }

    /// Adds the next change to `list`.
    #[inline]
    fn push(list: &mut Option<ChangeList>, next: &mut Vec<Option<usize>>) -> Result<()> {
        let number = next.len();
        ChangeList::join(list, ChangeList { first: number, last: number }, next)?;
        prefetch_spare(next, 1);
        next.push(None);
        Ok(())
    }
}

/// The key of the new group in slot `nth`.
#[derive(Debug)]
pub(in crate::groups) struct NewName {
    pub(in crate::groups) nth: usize,
    pub(in crate::groups) key: Box<[u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Replaces {
    None,
    Removed,
}

/// The place of a group in the batch that its own batch is merged into.
#[derive(Clone, Copy, Debug)]
enum Target {
    NewSlot,
    /// The slot in which that batch has the same group.
    Slot(usize),
    /// The group was only read, and that batch has its own view of it.
    Nowhere,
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
        let contents = GroupContents {
            root: Root { start: root.start, state: State::new() },
            ..GroupContents::default()
        };
        let shared = SharedGroup::new(group, GroupContents::default());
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

    /// Whether the batch writes to the group. Keys are in no conflict set, so `touched` may be
    /// empty even then.
    #[inline]
    pub(in crate::groups) fn is_changed(&self) -> bool {
        self.changes.is_some()
    }

    /// Decides how `theirs`, from another batch, merges with this group of the same id in `slot`.
    fn target_for(&self, theirs: &InBatch, slot: usize) -> Result<Target> {
        let group = self.id();
        if theirs.created.is_some() {
            return if self.draft.is_removed() {
                Ok(Target::NewSlot)
            } else {
                Err(Error::GroupExists { group })
            };
        }
        if !theirs.is_changed() && !theirs.depends.any() {
            return Ok(Target::Nowhere);
        }
        if self.draft.is_removed() {
            return Err(Error::NoSuchGroup { group });
        }
        let writes_dependency =
            self.touched.and(theirs.depends).any() || theirs.touched.and(self.depends).any();
        // At most one of two different views can still be current at submit.
        let views_differ = self.versions.differ(theirs.versions, self.depends.and(theirs.depends));
        let (base, rest) = if self.yields_to(theirs) { (theirs, self) } else { (self, theirs) };
        let purges_too_far = rest.depends.has(ConflictSet::Purge) && !base.draft.allows_purge_of(&rest.draft);
        let is_same = Arc::ptr_eq(&self.draft.group, &theirs.draft.group);
        if !is_same || writes_dependency || views_differ || purges_too_far {
            return Err(Error::BatchConflict { group });
        }
        Ok(Target::Slot(slot))
    }

    /// Whether a merge keeps the draft of `theirs`: that of the batch which depends on the entries,
    /// or else on the purge position.
    fn yields_to(&self, theirs: &InBatch) -> bool {
        let rank = |of: &InBatch| (of.depends.has(ConflictSet::Log), of.depends.has(ConflictSet::Purge));
        rank(theirs) > rank(self)
    }

    /// Merges the view and the conflict sets of `theirs` into this group, after
    /// [`InBatch::target_for`].
    fn absorb(&mut self, mut theirs: InBatch) {
        if self.yields_to(&theirs) {
            std::mem::swap(&mut self.draft, &mut theirs.draft);
            std::mem::swap(&mut self.versions, &mut theirs.versions);
            std::mem::swap(&mut self.depends, &mut theirs.depends);
        }
        if theirs.depends.has(ConflictSet::Purge) {
            self.draft.adopt_purge_of(&theirs.draft);
        }
        self.versions = self.versions.with(theirs.versions, theirs.depends);
        self.depends.add(theirs.depends);
        self.touched.add(theirs.touched);
    }

    /// Takes a new view of the group. The batch must not depend on the old one.
    pub(in crate::groups) fn refresh(&mut self, seen: Seen) {
        debug_assert!(!self.depends.any());
        *self = InBatch { changes: self.changes, ..InBatch::of(Arc::clone(&self.draft.group), seen) };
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

    /// Adds an existing group in its current state.
    pub(in crate::groups) fn add_existing(&mut self, group: Arc<SharedGroup>) -> usize {
        let (seen, at) = look_at(&group);
        self.add(|| InBatch::of(group, seen), at)
    }

    /// Like [`Staged::add_existing`], if the previous batch had this group and it still exists.
    #[inline(always)]
    pub(in crate::groups) fn add_from_previous(&mut self, id: u64) -> Option<usize> {
        let slot = self.ahead.expect_after(id)?;
        let group = self.previous.get_mut(slot)?.take_if(|group| group.id == id)?;
        let (seen, at) = look_at(&group);
        // The id of a removed group may belong to a new one by now.
        (!seen.gone).then(|| self.add(|| InBatch::of(group, seen), at))
    }

    /// Drops the references to the groups of the previous batch.
    pub(in crate::groups) fn forget_previous(&mut self) {
        self.previous.clear();
    }

    /// Adds a group that the batch creates.
    pub(in crate::groups) fn create(&mut self, group: u64, root: &Root, replaces: Replaces) -> usize {
        self.add(
            || InBatch::created(group, root, replaces),
            GroupAddresses { id: group, ..GroupAddresses::default() },
        )
    }

    #[inline(always)]
    fn add(&mut self, in_batch: impl FnOnce() -> InBatch, at: GroupAddresses) -> usize {
        self.highest = self.highest.max(Some(at.id));
        self.ahead.note(at);
        prefetch_spare(&self.groups, 1);
        // This builds the item in its place. `push` would copy it from the stack, with wide loads
        // that stall on the narrow stores of its fields.
        self.groups.extend(std::iter::once_with(in_batch));
        self.groups.len() - 1
    }

    #[inline]
    pub(in crate::groups) fn at(&self, nth: usize) -> Result<&InBatch> {
        self.groups.get(nth).ok_or_else(no_such_number)
    }

    #[inline]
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
        let group = self.groups.get_mut(nth).ok_or_else(no_such_number)?;
        group.depends.add(depends);
        group.touched.add(touched);
        ChangeList::push(&mut group.changes, &mut self.next)?;
        Ok(group.id())
    }

    /// Puts or deletes a key of the group in slot `nth`, or of no group. That depends on no
    /// conflict set: the last write of a key wins.
    pub(in crate::groups) fn write_key(&mut self, nth: Option<usize>, content: KeyRecord<'_>) -> Result<()> {
        let scope = match nth {
            Some(nth) => KeyScope::Group(self.link(nth, Touched::default(), Touched::default())?),
            None => ChangeList::push(&mut self.log_keys, &mut self.next).map(|()| KeyScope::Log)?,
        };
        let action = if content.value.is_some() { KeyAction::Put } else { KeyAction::Delete };
        push_key(&mut self.records, &mut self.changes, scope, action, content);
        self.put_bytes += content.value.map_or(0, |value| counted_size(content.key, value));
        Ok(())
    }

    /// An upper bound on the growth of the log's keys.
    pub(in crate::groups) fn put_bytes(&self) -> u64 {
        self.put_bytes
    }

    /// The numbers of the changes in `list`, in order.
    #[inline]
    fn numbers(&self, list: Option<ChangeList>) -> impl Iterator<Item = usize> {
        let first = list.map(|list| list.first);
        std::iter::successors(first, |number| self.next.get(*number).copied().flatten())
    }

    /// The changes in `list`, in order, with `start` added to their LSNs.
    fn listed(&self, list: Option<ChangeList>, start: Lsn) -> impl Iterator<Item = Change<'_>> {
        self.numbers(list).filter_map(move |number| Some(self.changes.get(number, start)?.1))
    }

    /// The changes to one group, in order.
    pub(in crate::groups) fn changes_of(&self, in_batch: &InBatch) -> impl Iterator<Item = Change<'_>> {
        self.listed(in_batch.changes, Lsn::ZERO)
    }

    /// The changes to the keys of no group, in order, with `start` added to their LSNs.
    pub(in crate::groups) fn log_key_changes(&self, start: Lsn) -> impl Iterator<Item = Change<'_>> {
        self.listed(self.log_keys, start)
    }

    pub(in crate::groups) fn has_log_keys(&self) -> bool {
        self.log_keys.is_some()
    }

    /// Appends the entry whose record, at `at`, was added last.
    #[inline]
    pub(in crate::groups) fn append(&mut self, nth: usize, entry: Position, at: RecordOffset) -> Result<()> {
        let group = self.at(nth)?.id();
        let record = RecordLocation::last_of(&self.records, at);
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
            + self.previous.capacity() * size_of::<usize>()
            + self.next.capacity() * size_of::<Option<usize>>()
    }

    /// Applies one group's changes in order. `lost` receives each state that is discarded.
    #[inline]
    pub(in crate::groups) fn apply(
        &self,
        in_batch: &InBatch,
        contents: &mut GroupContents,
        at: &Placement,
        lost: &mut dyn FnMut(u64, &State),
    ) {
        for number in self.numbers(in_batch.changes) {
            if let Some(Appended { term, entries }) = self.changes.appended(number, at.lsn()) {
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

    /// Moves the contents of `other` to the end of this batch. Returns the new slot of each slot of
    /// `other` that was kept. An error changes neither batch.
    pub(in crate::groups) fn merge(&mut self, other: &mut Staged) -> Result<Vec<Option<usize>>> {
        let mut targets = Vec::with_capacity(other.groups.len());
        for theirs in &other.groups {
            let ours = self.nth_of(theirs.id());
            let ours = ours.and_then(|nth| Some((nth, self.groups.get(nth)?)));
            targets.push(match ours {
                None => Target::NewSlot,
                // `other` has removed the group itself, in an earlier slot.
                Some(_) if theirs.created == Some(Replaces::Removed) => Target::NewSlot,
                Some((slot, ours)) => ours.target_for(theirs, slot)?,
            });
        }
        let offset = self.next.len();
        let shifted = |list: ChangeList| ChangeList { first: list.first + offset, last: list.last + offset };
        self.changes.merge(&other.changes, Lsn::new(self.records.size_in_log()));
        self.records.merge(&other.records);
        self.next.extend(other.next.iter().map(|next| next.map(|number| number + offset)));
        let mut slots = Vec::with_capacity(targets.len());
        for (mut theirs, target) in other.groups.drain(..).zip(targets) {
            theirs.changes = theirs.changes.map(shifted);
            slots.push(match target {
                Target::Nowhere => None,
                Target::NewSlot => {
                    let at = GroupAddresses { id: theirs.id(), ..GroupAddresses::default() };
                    Some(self.add(|| theirs, at))
                }
                Target::Slot(nth) => {
                    let ours = self.groups.get_mut(nth).ok_or_else(no_such_number)?;
                    if let Some(list) = theirs.changes {
                        ChangeList::join(&mut ours.changes, list, &mut self.next)?;
                    }
                    ours.absorb(theirs);
                    Some(nth)
                }
            });
        }
        if let Some(list) = other.log_keys {
            ChangeList::join(&mut self.log_keys, shifted(list), &mut self.next)?;
        }
        for NewName { nth, key } in other.names.drain(..) {
            let nth = slots.get(nth).copied().flatten().ok_or_else(no_such_number)?;
            self.names.push(NewName { nth, key });
        }
        self.rewinds.append(&mut other.rewinds);
        self.put_bytes += other.put_bytes;
        self.may_exceed_key_limit |= other.may_exceed_key_limit;
        other.clear();
        Ok(slots)
    }

    /// Empties the batch, and keeps its memory for reuse.
    pub(in crate::groups) fn clear(&mut self) {
        self.records.clear();
        if self.ahead.clear() {
            // A group that the batch creates is not in the table, unless the batch was submitted.
            let is_in_table = |group: &InBatch| group.created.is_none() && !group.draft.is_removed();
            self.previous.clear();
            self.previous.extend(self.groups.drain(..).map(|g| is_in_table(&g).then_some(g.draft.group)));
        }
        self.groups.clear();
        self.highest = None;
        self.nth_of.clear();
        self.named = 0;
        self.changes.clear();
        self.next.clear();
        self.log_keys = None;
        self.put_bytes = 0;
        self.may_exceed_key_limit = false;
        self.names.clear();
        self.rewinds.clear();
    }
}

/// A group's current state and memory addresses.
#[inline(always)]
fn look_at(group: &Arc<SharedGroup>) -> (Seen, GroupAddresses) {
    let contents = group.contents.read();
    let address = Arc::as_ptr(group).addr();
    let positions = contents.positions.address_of_next().unwrap_or(address);
    // The batch is applied much later, under the commit lock.
    prefetch(positions);
    contents.keys.addresses().step_by(LINE).for_each(prefetch);
    (contents.seen(), GroupAddresses { id: group.id, group: address, positions })
}

/// Adds the State record of a group to a batch.
pub(in crate::groups) fn push_state(
    batch: &mut Batch,
    kind: StateKind,
    group: u64,
    root: &Root,
) -> RecordLocation {
    let label = label(Kind::State(kind), group, root.start.as_position());
    let header = encode_header(root);
    let fields = root.state.as_bytes();
    let at = match kind {
        StateKind::Created | StateKind::Reset => batch.push_labelled(label, &[&header, fields]),
        // A State that relocation rewrites combines the fields of several records, so it may exceed
        // the record size limit.
        StateKind::Restated => batch.push_restated(label, &[&header, fields]),
    };
    RecordLocation::last_of(batch, at)
}

/// Adds the record of a key to a batch, and its change to `changes`.
pub(in crate::groups) fn push_key(
    batch: &mut Batch,
    changes: &mut Changes,
    scope: KeyScope,
    action: KeyAction,
    content: KeyRecord<'_>,
) -> RecordLocation {
    let (kind, stream) = KeyKind::with_stream(action, scope);
    let label = label(Kind::Key(kind), stream, Position::default());
    let at = content.encode(|parts| match action {
        KeyAction::Put | KeyAction::Delete => batch.push_labelled(label, parts),
        // The record size limit may have been lowered since the key was put.
        KeyAction::Relocate => batch.push_restated(label, parts),
    });
    let record = RecordLocation::last_of(batch, at);
    // An oversized batch is never applied, so do not copy the value here either.
    let value = content.value.map(|value| if batch.is_complete() { value } else { &[] });
    changes.push_key(stream, kind, record, KeyRecord { value, ..content });
    record
}

fn no_such_number() -> Error {
    Error::internal("a batch was asked for a group or a change at an unknown position")
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use crate::Options;
    use crate::groups::{EntryKind, Error, GroupLog, GroupOptions, Position, Result, State, WriteBatch};
    use crate::io::sim::SimDisk;

    /// Appends entry `index` to each of ten groups.
    fn append_to_all(log: &GroupLog, index: u64) -> Result<WriteBatch> {
        let mut batch = log.batch();
        for group in 0..10 {
            batch.append(group, index)?.push(1, EntryKind::ZERO, &[b"entry"])?;
        }
        Ok(batch)
    }

    fn ten_groups() -> GroupLog {
        let log = GroupOptions::new().wal(Options::new().threads(false));
        let log = log.open_on(Arc::new(SimDisk::new())).unwrap();
        (0..10).for_each(|group| drop(log.create_group(group, None).unwrap()));
        log
    }

    #[test]
    fn a_batch_does_not_reuse_a_group_that_was_removed_or_never_created() {
        let log = ten_groups();
        drop(append_to_all(&log, 0).unwrap());
        // This batch takes the references of the dropped one before the group is replaced.
        let mut batch = log.batch();
        log.remove_group(5).unwrap();
        log.create_group(5, Some(Position { index: 7, term: 1 })).unwrap();
        assert_eq!([4, 5, 6].map(|group| batch.end_index(group).unwrap()), [0, 8, 0]);
        (20..30).for_each(|group| batch.create_group(group, None, State::new()).unwrap());
        let mut unsubmitted = log.batch();
        (20..30).for_each(|group| unsubmitted.create_group(group, None, State::new()).unwrap());
        drop(unsubmitted);
        assert_matches!(log.batch().end_index(20), Err(Error::NoSuchGroup { group: 20 }));
    }

    /// A group keeps the files of its segments from being recycled.
    #[test]
    fn pooled_batches_do_not_keep_a_removed_group_alive() {
        let log = ten_groups();
        let [pooled, in_use, mut removal] = [(); 3].map(|()| append_to_all(&log, 0).unwrap());
        let group = Arc::downgrade(&pooled.store().groups.get(5).unwrap());
        drop(pooled);
        removal.remove_group(5).unwrap();
        log.commit(removal).unwrap();
        drop(in_use);
        assert_eq!(group.strong_count(), 0);
    }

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
