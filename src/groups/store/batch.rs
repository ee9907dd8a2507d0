//! `WriteBatch`: the changes that one commit makes to any number of groups.
//!
//! Records are framed while operations are staged, outside any lock. Submitting then only checks
//! for conflicts, assigns the LSN and updates the groups in memory.

use std::sync::Arc;

use parking_lot::RwLockReadGuard;

use super::Store;
use super::submission::Submission;
use crate::groups::codec::key_record::KeyRecord;
use crate::groups::codec::{Kind, StateKind, label};
use crate::groups::reserve::admission::Decision;
use crate::groups::reserve::request::{ReserveUse, SMALL, frees_space};
use crate::groups::reserve::rule::Purpose;
use crate::groups::staged::draft::{Draft, Ends, check_start};
use crate::groups::staged::stream_rewind::StreamRewind;
use crate::groups::staged::{NewName, Replaces, Staged, push_state};
use crate::groups::summary::changes::Change;
use crate::groups::table::shared_group::{ConflictSet, GroupContents, SharedGroup, Touched};
use crate::groups::types::error::{Error, Result, StreamProblem};
use crate::groups::types::field::Field;
use crate::groups::types::group_tombstone::GroupTombstone;
use crate::groups::types::key_types::{KeyLimit, KeyScope, MAX_KEY_LEN, MAX_VALUE_LEN, counted_size};
use crate::groups::types::position::Position;
use crate::groups::types::raft_signature::MARK;
use crate::groups::types::restore_key::{self, RestoreKey};
use crate::groups::types::state::{EntryKind, Root, Start, State};
use crate::groups::types::stream_owner::{Owner, VALUE, new_state, random_id};
use crate::groups::types::stream_tag::{self, Role, Tag, end_offset};
use crate::{SubmitOptions, Ticket, Wait};

/// Operations on groups that become durable atomically.
///
/// Each call is validated against the group's current state plus the batch's earlier operations. A
/// call that returns an error stages nothing, and the batch stays usable. Nothing is visible before
/// [`GroupLog::submit`](crate::groups::GroupLog::submit) or
/// [`GroupLog::commit`](crate::groups::GroupLog::commit); a dropped batch has no effect.
///
/// Batches may be built concurrently. If two write to the same conflict set of a group (see
/// [`Field`]), the one submitted second fails with [`Error::BatchConflict`].
pub struct WriteBatch {
    store: Arc<Store>,
    staged: Staged,
    reserve: ReserveUse,
    /// The number of batches that had been applied before this one read any group.
    begun_after: u64,
    /// The number of groups that had been removed before this batch read any group.
    removals: u64,
}

impl std::fmt::Debug for WriteBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteBatch").field("size_in_log", &self.size_in_log()).finish_non_exhaustive()
    }
}

impl Drop for WriteBatch {
    fn drop(&mut self) {
        self.store.memory.keep(std::mem::take(&mut self.staged), self.removals);
    }
}

impl WriteBatch {
    pub(in crate::groups) fn new(store: Arc<Store>) -> Self {
        let begun_after = store.groups.applied();
        let removals = store.memory.removals();
        let staged = store.memory.take().unwrap_or_else(|| Staged::of(store.wal.batch()));
        WriteBatch { store, staged, reserve: ReserveUse::IfFreeing, begun_after, removals }
    }

    /// Binds the group's id to this incarnation of the group, and returns its slot in this batch.
    /// Fails if the group was removed, even if its id has been reused.
    pub(in crate::groups) fn bind(&mut self, store: &Arc<Store>, group: &Arc<SharedGroup>) -> Result<usize> {
        store.check_opener()?;
        if !Arc::ptr_eq(store, &self.store) {
            return Err(Error::ForeignBatch);
        }
        let nth = self.staged.nth_of(group.id).unwrap_or_else(|| self.staged.add_existing(Arc::clone(group)));
        let draft = self.draft(nth)?;
        if draft.is_removed() || !Arc::ptr_eq(&draft.group, group) {
            return Err(Error::NoSuchGroup { group: group.id });
        }
        Ok(nth)
    }

    /// Whether nothing is staged.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }

    /// Bytes that the batch takes in the log.
    #[must_use]
    pub fn size_in_log(&self) -> u64 {
        self.staged.records.size_in_log()
    }

    /// Stages a new group whose log begins after the entry `after`, or at index 0 if that is
    /// `None`.
    ///
    /// # Errors
    /// [`Error::GroupExists`]; [`Error::IndexExhausted`]; [`Error::RaftDirectory`].
    pub fn create_group(&mut self, group: u64, after: Option<Position>, state: State) -> Result<()> {
        self.store.check_opener()?;
        let known = self.staged.nth_of(group).map(|nth| self.draft(nth)).transpose()?;
        let replaces = match known {
            Some(known) if known.is_removed() => Replaces::Removed,
            None if !self.store.groups.has(group) => Replaces::None,
            _ => return Err(Error::GroupExists { group }),
        };
        check_start(group, after)?;
        self.store.check_new_group(group, &state)?;
        let root = Root { start: Start::after(after), state };
        let record = push_state(&mut self.staged.records, StateKind::Created, group, &root);
        let nth = self.staged.create(group, &root, replaces);
        if let Some(tag) = root.state.tag().filter(|tag| tag.role != Role::UntaggedStream) {
            self.staged.names.push(NewName { nth, key: tag.key.into() });
        }
        let change = Change::State(StateKind::Created, record, Arc::new(root));
        self.staged.note(nth, &change, Touched::ALL)
    }

    /// Stages the removal of a group with its entries, state and keys. The id can then be reused,
    /// even in this batch.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn remove_group(&mut self, group: u64) -> Result<()> {
        let nth = self.existing(group)?;
        self.staged.records.push_labelled(label(Kind::Removed, group, Position::default()), &[]);
        self.staged.at_mut(nth)?.draft.remove();
        self.staged.note(nth, &Change::Remove, Touched::LOG_AND_PURGE)?;
        self.delete_restore_key(RestoreKey::Group(group))
    }

    /// Like [`WriteBatch::remove_group`], for a Raft group, which leaves a tombstone if it has had
    /// a term or a mark. `member` is this log's member in it, if that is known.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Content`] if a newer release has written its last
    /// tombstone.
    #[doc(hidden)]
    pub fn remove_replica(&mut self, group: u64, member: Option<u64>) -> Result<()> {
        let nth = self.existing(group)?;
        let stored = self.stored_tombstone(group)?;
        let tombstone = GroupTombstone::of(&self.staged_state(nth)?, stored);
        self.remove_group(group)?;
        if tombstone == stored {
            return Ok(());
        }
        self.put_tombstone(group, GroupTombstone { member: member.unwrap_or(0), ..tombstone })
    }

    /// The tombstone that a new group with this id would follow, even if this batch has left it.
    /// It has lost data too while the log marks its new groups.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn tombstone(&mut self, group: u64) -> Result<GroupTombstone> {
        self.store.check_opener()?;
        let stored = self.stored_tombstone(group)?;
        let mut tombstone = match self.staged.nth_of(group) {
            Some(nth) => GroupTombstone::of(&self.staged_state(nth)?, stored),
            None => stored,
        };
        tombstone.has_lost_data |= self.store.marked_apply.marks_new_groups(&self.store.groups)?;
        Ok(tombstone)
    }

    fn stored_tombstone(&self, group: u64) -> Result<GroupTombstone> {
        self.store.groups.log_keys().contents.read().keys.tombstone(group)
    }

    pub(in crate::groups) fn put_tombstone(&mut self, group: u64, tombstone: GroupTombstone) -> Result<()> {
        // The application's keys must not keep a group from being removed or marked.
        self.allow_exceeding_key_limit();
        self.put(KeyScope::Log, &GroupTombstone::key(group), &tombstone.encode())
    }

    pub(in crate::groups) fn put_restore_key(&mut self, key: RestoreKey) -> Result<()> {
        self.allow_exceeding_key_limit();
        self.put(KeyScope::Log, &key.encode(), restore_key::VALUE)
    }

    /// Stages nothing if the log lacks the key.
    pub(in crate::groups) fn delete_restore_key(&mut self, key: RestoreKey) -> Result<()> {
        let key = key.encode();
        let exists = self.store.groups.log_keys().contents.read().keys.get(&key).is_some();
        if exists {
            self.delete(KeyScope::Log, &key)?;
        }
        Ok(())
    }

    /// Starts appending consecutive entries at `first`. Existing entries from the first new one on
    /// are replaced; nothing is replaced before the first one is pushed.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Gap`], [`Error::BelowFirst`], [`Error::IndexExhausted`].
    pub fn append(&mut self, group: u64, first: u64) -> Result<Appender<'_>> {
        let nth = self.existing(group)?;
        self.append_to(nth, first)
    }

    /// Like [`WriteBatch::append`], for the group at position `nth` in this batch, as returned by
    /// [`WriteBatch::existing`].
    #[inline]
    pub(crate) fn append_to(&mut self, nth: usize, first: u64) -> Result<Appender<'_>> {
        let draft = self.draft(nth)?;
        draft.exists()?;
        draft.check_append(first)?;
        Ok(Appender { group: draft.group.id, batch: self, nth, next: first })
    }

    /// Stages the removal of all entries from `from` on, without replacement.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::BelowFirst`]; [`Error::Gap`] beyond the end.
    pub fn truncate(&mut self, group: u64, from: u64) -> Result<()> {
        let nth = self.existing(group)?;
        if self.staged.at_mut(nth)?.draft.truncate(from)? {
            self.staged.note(nth, &Change::Truncate(from), Touched::only(ConflictSet::Log))?;
            let at = Position { index: from, term: 0 };
            self.staged.records.push_labelled(label(Kind::Truncated, group, at), &[]);
            self.note_rewind(nth, from, self.draft(nth)?.ends().last)?;
        }
        Ok(())
    }

    /// Must follow each change that discards the entries from `index` on of the group in slot
    /// `nth`. `kept` is the position that the group's log continues after.
    #[cold]
    fn note_rewind(&mut self, nth: usize, index: u64, kept: Option<Position>) -> Result<()> {
        let group = &self.draft(nth)?.group;
        if !group.is_stream() {
            return Ok(());
        }
        let from = kept.map_or(0, end_offset);
        let contents = group.contents.read();
        // No consumer can have seen the entries that this batch appended itself.
        let was_visible = index < contents.end_index() || from < contents.offsets().end;
        let owner = contents.state().tag().map(|tag| Owner { group: group.id, id: tag.id });
        drop(contents);
        let Some(owner) = owner.filter(|_| was_visible) else { return Ok(()) };
        self.staged.at_mut(nth)?.touched.add(Touched::only(ConflictSet::Rest));
        self.stage_rewind(owner, from)
    }

    /// Stages the consequences of discarding a stream's offsets from `from` on, unless an earlier
    /// rewind of this batch covers them.
    fn stage_rewind(&mut self, owner: Owner, from: u64) -> Result<()> {
        match StreamRewind::latest_offset(&self.staged.rewinds, owner) {
            Some(earlier) if earlier <= from => return Ok(()),
            Some(_) => {}
            None => {
                self.change_stream_id(owner)?;
                // Clock marks refer to indexes, which new entries will take.
                for marks in self.store.groups.names.get(&owner.clock_marks_key()) {
                    unless_removed(self.remove_group(marks.id))?;
                }
            }
        }
        let rewind = StreamRewind::new(&self.store.groups, owner, from);
        for group in rewind.moved() {
            unless_removed(self.set(*group, VALUE, Position { index: from, term: 0 }, &[]))?;
        }
        self.staged.rewinds.push(rewind);
        Ok(())
    }

    fn change_stream_id(&mut self, owner: Owner) -> Result<()> {
        let key = owner.rewind_key();
        let number = Position { index: random_id(), term: 0 };
        let group = self.store.groups.names.get(&key).pop();
        match group.map(|group| self.set(group.id, VALUE, number, &[])) {
            None | Some(Err(Error::NoSuchGroup { .. })) => {
                self.create_group(random_id(), None, new_state(&key, number, &[]))
            }
            Some(set) => set,
        }
    }

    /// Stages the removal of all entries up to and including `to`. If `to` is beyond the last
    /// entry, the group's log restarts after it. Purging entries that are already purged does
    /// nothing.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::TermMismatch`] when the log has an entry of another term
    /// there; [`Error::IndexExhausted`].
    pub fn purge(&mut self, group: u64, to: Position) -> Result<()> {
        let nth = self.existing(group)?;
        let draft = &mut self.staged.at_mut(nth)?.draft;
        let end = draft.end_index();
        if draft.purge(to)? {
            let mut touched = Touched::only(ConflictSet::Purge);
            if to.index >= end {
                // The index of the next entry has changed.
                touched.add(Touched::only(ConflictSet::Log));
            }
            self.staged.note(nth, &Change::Purge(to), touched)?;
            self.staged.records.push_labelled(label(Kind::Purged, group, to), &[]);
        }
        Ok(())
    }

    /// Stages a new value of a field of the group's state.
    ///
    /// A purge rewrites all fields of a group as one record, so together they must fit into a
    /// segment. Otherwise it fails with [`Error::StateNotRelocated`]. Larger metadata belongs in
    /// [keys](WriteBatch::put).
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Stream`] if it would change a stream's name.
    pub fn set(&mut self, group: u64, field: Field, at: Position, bytes: &[u8]) -> Result<()> {
        let nth = self.existing(group)?;
        let at = stream_tag::escape(field, at, bytes);
        if field == stream_tag::FIELD {
            self.check_tag(nth, Tag::of(at, bytes))?;
        }
        self.set_stored(nth, field, at, bytes)?;
        if field == MARK && bytes.is_empty() {
            self.delete_restore_key(RestoreKey::Group(group))?;
        }
        Ok(())
    }

    /// Stages a value for a key of a group, or of [`KeyScope::Log`]. The key stays until it is
    /// deleted or its group is removed; purging, truncating and resetting the group leave it alone.
    /// [`GroupLog::get`](crate::groups::GroupLog::get) reads it.
    ///
    /// Keys cause no [`Error::BatchConflict`]: of two batches that write one key, the one submitted
    /// second wins. Submitting fails with [`Error::KeyLimit`] if the log's keys would exceed
    /// [`MAX_TOTAL_KEY_BYTES`](crate::groups::MAX_TOTAL_KEY_BYTES).
    ///
    /// # Disk space
    ///
    /// A key counts as live bytes, and is relocated like an entry. A segment's footer repeats the
    /// last change to each key in that segment, and the reserve for a full disk grows by 1.9 times
    /// the size of the keys. On a full disk, deletes are written into the reserve. If one is
    /// refused, call `purge`, which refills the reserve, and repeat the delete.
    ///
    /// # Corruption
    ///
    /// Corruption in a segment with a footer loses no key, because the footer has a copy. In the
    /// newest segment it makes the next open fail with `CorruptKey`, or with `Corruption` if a
    /// record's header or a compressed block is affected. If the scrubber finds it while the log is
    /// still open, no key is lost: the segment is sealed, and its footer is written from memory.
    ///
    /// A repair with loss can bring back deleted keys, and loses older keys that a purge had
    /// relocated into the lost part. Its plan lists the affected keys that it can still read.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::KeyLimit`] above [`MAX_KEY_LEN`] or [`MAX_VALUE_LEN`], or
    /// if the key and its value do not fit into a segment.
    pub fn put(&mut self, scope: impl Into<KeyScope>, key: &[u8], value: &[u8]) -> Result<()> {
        self.write_key(scope.into(), KeyRecord { key, value: Some(value) })
    }

    /// Stages the deletion of a key, which need not exist.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::KeyLimit`] above [`MAX_KEY_LEN`].
    pub fn delete(&mut self, scope: impl Into<KeyScope>, key: &[u8]) -> Result<()> {
        self.write_key(scope.into(), KeyRecord { key, value: None })
    }

    fn write_key(&mut self, scope: KeyScope, content: KeyRecord<'_>) -> Result<()> {
        if content.key.len() > MAX_KEY_LEN {
            return Err(Error::KeyLimit { limit: KeyLimit::Key, size: content.key.len() as u64 });
        }
        if let Some(value) = content.value.filter(|value| value.len() > MAX_VALUE_LEN) {
            return Err(Error::KeyLimit { limit: KeyLimit::Value, size: value.len() as u64 });
        }
        let size = counted_size(content.key, content.value.unwrap_or_default());
        if size > self.store.wal.max_batch_size() {
            return Err(Error::KeyLimit { limit: KeyLimit::Segment, size });
        }
        let nth = match scope {
            KeyScope::Group(group) => Some(self.existing(group)?),
            KeyScope::Log => self.store.check_opener().map(|()| None)?,
        };
        self.staged.write_key(nth, content)
    }

    /// Stages a stream tag (the state field that marks a group as a stream) for the group in slot
    /// `nth`, if it is a stream written by a release that had no stream tags.
    pub(crate) fn tag_stream(&mut self, nth: usize) -> Result<()> {
        let untagged = |contents: &GroupContents| {
            contents.state().tag().filter(|tag| tag.role == Role::UntaggedStream).map(|tag| tag.key.to_vec())
        };
        let name = untagged(&self.draft(nth)?.group.contents.read());
        name.map_or(Ok(()), |name| self.set_stored(nth, stream_tag::FIELD, Tag::position(0), &name))
    }

    fn set_stored(&mut self, nth: usize, field: Field, at: Position, bytes: &[u8]) -> Result<()> {
        let group = self.draft(nth)?.group.id;
        self.staged.records.push_labelled(label(Kind::Field(field), group, at), &[bytes]);
        // An oversized batch is never applied, so do not copy a large value here either. A merge
        // still reads the small ones.
        let bytes = if self.staged.records.is_complete() || bytes.len() <= SMALL { bytes } else { &[] };
        self.staged.note(nth, &Change::Set(field, at, bytes), Touched::only(ConflictSet::of(field)))
    }

    /// Stages a restart of the group's log after the entry `after`, or at index 0: all entries are
    /// removed, and this state replaces the present one. The group keeps its keys.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::IndexExhausted`]; [`Error::Stream`] if `state` would change
    /// a stream's name.
    pub fn reset(&mut self, group: u64, after: Option<Position>, state: State) -> Result<()> {
        let nth = self.existing(group)?;
        self.check_tag(nth, state.tag())?;
        self.staged.at_mut(nth)?.draft.reset(after)?;
        let root = Root { start: Start::after(after), state };
        let record = push_state(&mut self.staged.records, StateKind::Reset, group, &root);
        let first = root.start.first;
        let change = Change::State(StateKind::Reset, record, Arc::new(root));
        self.staged.note(nth, &change, Touched::LOG_AND_PURGE)?;
        self.note_rewind(nth, first, after)
    }

    /// Checks that `new` may replace the stream tag (the state field that marks a stream) of the
    /// group in slot `nth`: a group is tagged from its creation to its removal, or never. An
    /// untagged stream can be turned into an ordinary group.
    fn check_tag(&self, nth: usize, new: Option<Tag<'_>>) -> Result<()> {
        let group = &self.draft(nth)?.group;
        let is_tagged = |tag: &Tag<'_>| tag.role != Role::UntaggedStream;
        let is_created_with_tag = self.staged.names.iter().any(|name| name.nth == nth);
        if is_created_with_tag
            || group.contents.read().state().tag().filter(is_tagged) != new.filter(is_tagged)
        {
            return Err(Error::Stream { group: group.id, problem: StreamProblem::NameChanged });
        }
        Ok(())
    }

    /// Moves the operations of `other` to the end of this batch, and leaves `other` empty. Threads
    /// can thus build batches apart, and one of them submits all as a unit. No record is framed or
    /// checksummed again.
    ///
    /// Both batches may write to one group, unless they write to the same conflict set (see
    /// [`Field`]). Keys never conflict, and those of `other` win.
    ///
    /// # Errors
    /// [`Error::BatchConflict`]; [`Error::NoSuchGroup`] if this batch removes a group that `other`
    /// writes to; [`Error::GroupExists`] if both create one; [`Error::ForeignBatch`]. Both batches
    /// are then unchanged.
    pub fn merge(&mut self, other: &mut WriteBatch) -> Result<()> {
        self.merge_slots(other).map(drop)
    }

    /// Like [`WriteBatch::merge`]. Returns the slot in this batch for each slot of `other`, or
    /// `None` for a group that `other` has only read and this batch already has.
    pub(crate) fn merge_slots(&mut self, other: &mut WriteBatch) -> Result<Vec<Option<usize>>> {
        self.store.check_opener()?;
        if !Arc::ptr_eq(&self.store, &other.store) {
            return Err(Error::ForeignBatch);
        }
        let slots = self.staged.merge(&mut other.staged)?;
        self.begun_after = self.begun_after.min(other.begun_after);
        self.removals = self.removals.min(other.removals);
        Ok(slots)
    }

    /// The id of the group in slot `nth`.
    pub(crate) fn id_at(&self, nth: usize) -> Result<u64> {
        Ok(self.draft(nth)?.group.id)
    }

    /// The state of the group in slot `nth`, including this batch's changes.
    pub(crate) fn staged_state(&self, nth: usize) -> Result<State> {
        let in_batch = self.staged.at(nth)?;
        let mut state = in_batch.draft.group.contents.read().state().clone();
        for change in self.staged.changes_of(in_batch) {
            match change {
                Change::Set(field, at, bytes) => state.set_stored(field, at, bytes),
                Change::State(_, _, root) => state.clone_from(&root.state),
                _ => {}
            }
        }
        Ok(state)
    }

    /// The index after the group's last entry, including the changes of this batch.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn end_index(&mut self, group: u64) -> Result<u64> {
        let nth = self.existing(group)?;
        Ok(self.draft(nth)?.end_index())
    }

    /// Calls `look` on the committed contents of the group in slot `nth`, without this batch's
    /// changes. If the group's entries have changed since the batch first read it and nothing but
    /// keys is staged for it, the batch refreshes its draft (its own view of the group).
    ///
    /// # Errors
    /// [`Error::BatchConflict`] if its log has changed and something is staged;
    /// [`Error::NoSuchGroup`] if it was removed.
    pub(crate) fn look<T>(&mut self, nth: usize, look: impl FnOnce(&GroupContents) -> T) -> Result<T> {
        if let Ok(contents) = self.before(nth) {
            return Ok(look(&contents));
        }
        let in_batch = self.staged.at_mut(nth)?;
        let group = Arc::clone(&in_batch.draft.group);
        let contents = group.contents.read();
        if in_batch.depends.any() {
            return Err(Error::BatchConflict { group: group.id });
        }
        in_batch.refresh(contents.seen());
        in_batch.draft.exists()?;
        Ok(look(&contents))
    }

    /// As `Group::is_durably_committed`, for the group in slot `nth`. `durable` is the log's LSN.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn is_durably_committed(&self, nth: usize, index: u64, durable: crate::Lsn) -> Result<bool> {
        Ok(self.staged.at(nth)?.draft.group.is_durably_committed(index, durable))
    }

    /// Read-locks the group in slot `nth`. The contents exclude this batch's changes.
    ///
    /// # Errors
    /// [`Error::BatchConflict`] if its entries have changed since the batch first read it.
    pub(crate) fn before(&self, nth: usize) -> Result<RwLockReadGuard<'_, GroupContents>> {
        let in_batch = self.staged.at(nth)?;
        let group = &in_batch.draft.group;
        let contents = group.contents.read();
        if contents.versions.differ(in_batch.versions, Touched::only(ConflictSet::Log)) {
            return Err(Error::BatchConflict { group: group.id });
        }
        Ok(contents)
    }

    /// The term of an entry, or of the last purged entry, of the group in slot `nth`, including
    /// this batch's changes.
    pub(crate) fn term(&self, nth: usize, index: u64) -> Option<u64> {
        self.draft(nth).ok()?.term(index)
    }

    /// The last purged entry and the last entry of the group in slot `nth`, including this batch's
    /// changes.
    #[inline]
    pub(crate) fn ends(&self, nth: usize) -> Result<Ends> {
        Ok(self.draft(nth)?.ends())
    }

    /// The group that this batch creates.
    pub(in crate::groups) fn created(&mut self, group: u64) -> Result<Arc<SharedGroup>> {
        let nth = self.staged.nth_of(group).ok_or(Error::NoSuchGroup { group })?;
        Ok(Arc::clone(&self.draft(nth)?.group))
    }

    /// The group's slot in this batch. Fails if the group does not exist or the batch removes it.
    #[inline]
    pub(crate) fn existing(&mut self, group: u64) -> Result<usize> {
        self.store.check_opener()?;
        let nth = match self.staged.nth_of(group) {
            Some(nth) => nth,
            None => self.add_existing(group)?,
        };
        self.draft(nth)?.exists()?;
        Ok(nth)
    }

    /// Adds an existing group to the batch and returns its slot.
    fn add_existing(&mut self, group: u64) -> Result<usize> {
        if let Some(nth) = self.staged.add_from_previous(group) {
            return Ok(nth);
        }
        let found = self.store.groups.get(group).ok_or(Error::NoSuchGroup { group })?;
        Ok(self.staged.add_existing(found))
    }

    /// The number of groups that the batch has read, which is also the next slot.
    #[must_use]
    pub(crate) fn looked_at(&self) -> usize {
        self.staged.groups().len()
    }

    /// The batch's view, including its own changes, of the group in slot `nth`.
    fn draft(&self, nth: usize) -> Result<&Draft> {
        Ok(&self.staged.at(nth)?.draft)
    }

    pub(in crate::groups) fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// Lets a small batch use all of the reserve (disk space set aside for writes that free space)
    /// that is above its floor. For rare batches that must precede a purge.
    pub(crate) fn allow_reserve(&mut self) {
        self.reserve = ReserveUse::Bookkeeping(Purpose::Final);
    }

    /// Exempts the batch from the limit on all keys of the log. For a small key of the library's
    /// own, which the application's keys must not crowd out.
    pub(crate) fn allow_exceeding_key_limit(&mut self) {
        self.staged.may_exceed_key_limit = true;
    }

    /// On a full disk, lets a small batch use the reserve, because it raises a Raft group's
    /// compaction, or a position that must precede it, to `index`. `commit` and `last` are the
    /// group's commit index and last index without the batch.
    #[doc(hidden)]
    pub fn allow_reserve_up_to(&mut self, index: u64, commit: u64, last: u64) {
        self.reserve = ReserveUse::Bookkeeping(Purpose::of_step(index, commit, last));
    }

    /// Like [`WriteBatch::allow_reserve_up_to`], for a batch whose entries are a whole snapshot of
    /// `group`. `replaced` is the size of the last snapshot, and of the entries that this one
    /// covers.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    #[doc(hidden)]
    pub fn allow_reserve_for_snapshot(
        &mut self,
        group: u64,
        index: u64,
        commit: u64,
        last: u64,
        replaced: u64,
    ) -> Result<()> {
        // The rule asks which segments the batch's groups hold.
        self.existing(group)?;
        let purpose = match Purpose::of_step(index, commit, last) {
            Purpose::Final => Purpose::FinalSnapshot { bytes: self.staged.records.size_in_log(), replaced },
            other => other,
        };
        self.reserve = ReserveUse::Snapshot(purpose);
        Ok(())
    }

    pub(crate) fn set_reserve_use(&mut self, reserve: ReserveUse) {
        self.reserve = reserve;
    }

    /// Makes the batch conflict with the removal of the group in slot `nth`, without changing it.
    pub(crate) fn depend_on(&mut self, nth: usize) -> Result<()> {
        self.staged.at_mut(nth)?.depends.add(Touched::only(ConflictSet::Rest));
        Ok(())
    }

    /// Calls `submit_parts` if the reserve can take this batch, which may be larger than the log's
    /// limit. The call submits the same changes in batches with [`ReserveUse::Admitted`].
    pub(crate) fn if_reserve_admits<T>(&self, submit_parts: impl FnOnce() -> T) -> Option<T> {
        match self.store.admission().decide_for_parts(&self.staged) {
            Decision::Admitted(_claim) => Some(submit_parts()),
            Decision::Ordinary | Decision::Refused => None,
        }
    }

    /// Whether the batch is small and frees space.
    pub(in crate::groups) fn frees_space(&self) -> bool {
        frees_space(&self.staged)
    }

    /// Submits the batch unless one of its groups has a conflicting change. Returns `None` under
    /// backpressure if `wait` does not allow blocking. `lost` is called under the commit lock with
    /// each state that a reset or removal discards.
    pub(crate) fn submit(
        &self,
        how: SubmitOptions,
        mut wait: Wait<'_, '_>,
        lost: &mut dyn FnMut(u64, &State),
    ) -> Result<Option<Ticket>> {
        let admission = self.store.admission();
        let submission = Submission::new(&self.store, &self.staged, self.begun_after);
        match admission.decide_for_batch(self.reserve, &self.staged) {
            Decision::Ordinary => {
                admission.check_new_data(&self.staged, matches!(wait, Wait::Blocking))?;
                return submission.submit(how, wait, lost).inspect_err(|_| admission.prepare_bound());
            }
            Decision::Admitted(_claim) => return submission.submit(how.use_reserve(true), wait, lost),
            Decision::Refused => {}
        }
        let full = match submission.submit(how, wait.reborrow(), lost) {
            Err(Error::Log(e)) if e.is_full() => e,
            submitted => return submitted,
        };
        // The request for a segment that has just failed may have refilled the reserve.
        match admission.decide_for_batch(self.reserve, &self.staged) {
            Decision::Admitted(_claim) => submission.submit(how.use_reserve(true), wait, lost),
            Decision::Ordinary | Decision::Refused => Err(admission.explain(full).into()),
        }
    }
}

/// Appends entries to one group, in a [`WriteBatch`].
#[derive(Debug)]
pub struct Appender<'a> {
    batch: &'a mut WriteBatch,
    group: u64,
    nth: usize,
    next: u64,
}

impl Appender<'_> {
    /// Appends an entry whose payload is the concatenation of `parts`. Returns its index.
    ///
    /// In the group of a [stream](crate::streams), the term encodes the offset. Pass 0 for an entry
    /// that takes the next offset.
    ///
    /// # Errors
    /// [`Error::IndexExhausted`]; [`Error::Stream`] for a term that would lower a stream's offsets.
    #[inline]
    pub fn push(&mut self, term: u64, kind: EntryKind, parts: &[&[u8]]) -> Result<u64> {
        let index = self.next;
        if index == u64::MAX {
            return Err(Error::IndexExhausted { group: self.group, index });
        }
        let staged = &mut self.batch.staged;
        let draft = &mut staged.at_mut(self.nth)?.draft;
        let term = draft.term_to_store(index, term)?;
        let replaces = index < draft.end_index();
        let kept = replaces.then(|| draft.before(index)).transpose()?;
        draft.append(index, term)?;
        let entry = Position { index, term };
        let at = staged.records.push_labelled(label(Kind::Entry(kind), self.group, entry), parts);
        staged.append(self.nth, entry, at)?;
        if let Some(kept) = kept {
            self.batch.note_rewind(self.nth, index, kept)?;
        }
        self.next = index + 1;
        Ok(index)
    }

    /// The index of the next entry.
    #[must_use]
    pub fn next_index(&self) -> u64 {
        self.next
    }
}

/// An auxiliary group that was removed meanwhile needs no change.
fn unless_removed(staged: Result<()>) -> Result<()> {
    match staged {
        Err(Error::NoSuchGroup { .. }) => Ok(()),
        staged => staged,
    }
}
