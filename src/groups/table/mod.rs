//! The in-memory table of all groups.

pub(super) mod entry_waiters;
mod key_totals;
pub(super) mod keys;
pub(super) mod known_corruption;
mod names;
mod packed_keys;
pub(super) mod shared_group;
mod stored_value;
mod tombstones;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::format::encrypted;
use crate::format::record::record_len;
use crate::groups::codec::state_record::{encode_root, encoded_len};
use crate::groups::codec::tombstone::TombstoneRecord;
use crate::groups::summary::change_cache::ChangeCache;
use crate::groups::types::error::{ContentProblem, Error};
use crate::groups::types::field::{Field, FieldSet};
use crate::groups::types::id_map::ById;
use crate::groups::types::raft_signature::{is_of_openraft, is_of_raft};
use crate::groups::types::stream_tag::{self, Role};
use crate::util::yielding::yielding;
use crate::{Label, Lsn, Options, StreamRange, Wal};
use keys::KeyTable;
use known_corruption::KnownCorruption;
use names::Names;
use shared_group::{GroupContents, SharedGroup};

/// The groups of one log.
#[derive(Debug, Default)]
pub(crate) struct GroupTable {
    by_id: RwLock<ById<Arc<SharedGroup>>>,
    /// Holds the keys of no group. It is not in `by_id`, and has no State and no entries.
    log_keys: Arc<SharedGroup>,
    /// The size of all keys, as they count against their limit. It changes under the commit lock.
    key_bytes: AtomicU64,
    /// The number of groups that have entries. It changes under the commit lock.
    with_entries: AtomicU64,
    pub(in crate::groups) recent: ChangeCache,
    /// The number of batches that have been applied to groups.
    applied: AtomicU64,
    pub(in crate::groups) names: Names,
    /// The highest id that was used or handed out since the log was opened.
    highest_id: AtomicU64,
    /// The sum of [`GroupTable::restated_bytes`], which each purge computes again.
    state_bytes: AtomicU64,
    /// The bytes that encryption adds to a record.
    envelope: usize,
    has_codec: bool,
    has_raft_groups: AtomicBool,
    /// The ranges of unreadable entries, as reported in
    /// [`Health::unreadable`](crate::Health::unreadable).
    unreadable: RwLock<Vec<StreamRange>>,
    pub(in crate::groups) corrupt: KnownCorruption,
}

/// Up to this size, the reserve counts a State as if it were not compressed.
const MEASURED_ABOVE: u64 = 512;

/// The fields that were set since a State was measured count as incompressible, up to this fraction
/// of the State. So a measurement costs at most so many times the bytes that were set before it.
const UNMEASURED_FRACTION: u64 = 8;

/// The size of a record with a group's present State.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct StateBytes {
    /// Without the codec.
    plain: u64,
    /// As the reserve counts it.
    pub(in crate::groups) restated: u64,
    /// Whether `restated` lacks large fields until [`GroupTable::measure_state`] is called.
    pub(in crate::groups) must_be_measured: bool,
}

/// The size of the values that were set since the group's State was measured.
fn unmeasured_bytes(group: &GroupContents) -> u64 {
    let unmeasured = group.state().fields().filter(|(field, ..)| group.unmeasured.contains(*field));
    unmeasured.map(|(.., value)| value.len() as u64).sum()
}

impl GroupTable {
    pub(in crate::groups) fn new(options: &Options) -> GroupTable {
        let envelope = if options.is_encrypted() { encrypted::OVERHEAD } else { 0 };
        GroupTable { envelope, has_codec: options.has_codec(), ..GroupTable::default() }
    }

    /// The number of applied batches. If it is unchanged under the commit lock, no batch has
    /// changed a group. A thread that reads a count sees the effects of all batches up to it.
    pub(in crate::groups) fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// Counts a batch after it has been fully applied.
    pub(in crate::groups) fn count_applied(&self) {
        self.applied.fetch_add(1, Ordering::Release);
    }

    pub(in crate::groups) fn get(&self, id: u64) -> Option<Arc<SharedGroup>> {
        let by_id = self.by_id.read();
        let group = by_id.get(&id)?;
        // The caller reads the group next. Its cache lines then arrive together with the first.
        SharedGroup::prefetch(Arc::as_ptr(group).addr());
        Some(Arc::clone(group))
    }

    pub(in crate::groups) fn has(&self, id: u64) -> bool {
        self.by_id.read().contains_key(&id)
    }

    pub(in crate::groups) fn put(&self, group: Arc<SharedGroup>) {
        self.register(&group);
        self.by_id.write().insert(group.id, group);
    }

    pub(in crate::groups) fn put_all(&self, groups: impl Iterator<Item = Arc<SharedGroup>>) {
        let groups = groups.inspect(|group| {
            self.register(group);
            let contents = group.contents.read();
            self.resize_keys(0, contents.keys.size());
            self.note_entries(false, contents.has_entries());
        });
        self.by_id.write().extend(groups.map(|group| (group.id, group)));
    }

    /// Sets the keys of no group, after replay.
    pub(in crate::groups) fn put_log_keys(&self, keys: KeyTable) {
        self.resize_keys(0, keys.size());
        self.log_keys.contents.write().keys = keys;
    }

    pub(in crate::groups) fn log_keys(&self) -> &Arc<SharedGroup> {
        &self.log_keys
    }

    pub(in crate::groups) fn key_bytes(&self) -> u64 {
        self.key_bytes.load(Ordering::Relaxed)
    }

    pub(in crate::groups) fn count(&self) -> u64 {
        self.by_id.read().len() as u64
    }

    /// Divides the totals of the replayed keys among the segments that begin at `starts`.
    pub(in crate::groups) fn split_key_totals(&self, starts: &[Lsn]) {
        if self.key_bytes() == 0 {
            return;
        }
        for group in self.by_id.read().values().chain([&self.log_keys]) {
            group.contents.write().keys.split_totals(starts);
        }
    }

    /// Records that the size of one scope's keys has changed.
    #[inline]
    pub(in crate::groups) fn resize_keys(&self, before: u64, after: u64) {
        if before != after {
            self.key_bytes.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    pub(in crate::groups) fn with_entries(&self) -> u64 {
        self.with_entries.load(Ordering::Relaxed)
    }

    /// Records whether a group had entries before a change, and whether it has any after it.
    #[inline]
    pub(in crate::groups) fn note_entries(&self, before: bool, after: bool) {
        if after && !before {
            self.with_entries.fetch_add(1, Ordering::Relaxed);
        } else if before && !after {
            let counted = self.with_entries.fetch_sub(1, Ordering::Relaxed);
            debug_assert!(counted > 0, "every group with entries is counted");
        }
    }

    fn register(&self, group: &Arc<SharedGroup>) {
        let contents = group.contents.read();
        let tag = contents.state().tag();
        if let Some(tag) = tag.filter(|tag| tag.role != Role::UntaggedStream) {
            self.names.add(tag, group);
        }
        // A stream's auxiliary groups have large random ids, which must not affect the ids that
        // `unused_id` returns.
        if tag.is_none_or(|tag| tag.role != Role::Auxiliary) {
            self.highest_id.fetch_max(group.id, Ordering::Relaxed);
        }
        self.state_bytes.fetch_add(self.restated_bytes(&contents), Ordering::Relaxed);
        if is_of_raft(contents.state()) || is_of_openraft(contents.state()) {
            self.has_raft_groups.store(true, Ordering::Relaxed);
        }
    }

    /// Registers the names of the groups that may be streams from a release without stream tags.
    ///
    /// # Errors
    /// [`Error::Content`] if a group has a tag of a newer version.
    pub(crate) fn prepare_for_streams(&self) -> Result<(), Error> {
        for group in self.all() {
            let contents = group.contents.read();
            if let Some(version) =
                contents.state().get(stream_tag::FIELD).and_then(|(at, _)| stream_tag::newer_version(at))
            {
                let problem = ContentProblem::UnknownVersion(version.into());
                return Err(Error::Content { group: group.id, index: 0, lsn: contents.state_lsn(), problem });
            }
            if let Some(tag) =
                contents.state().tag().filter(|tag| tag.role == Role::UntaggedStream && !contents.gone)
            {
                self.names.add(tag, &group);
            }
        }
        Ok(())
    }

    /// An id that no group has. Concurrent callers get different ones.
    pub(crate) fn unused_id(&self) -> u64 {
        loop {
            // Wraps around if the application uses the highest id.
            let id = self.highest_id.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
            if !self.has(id) {
                return id;
            }
        }
    }

    /// Updates the list of unreadable entries: the tombstones of all groups, and `others`.
    pub(in crate::groups) fn list_unreadable(&self, others: Option<StreamRange>) {
        const MAX_RANGES: usize = 100;
        let mut ranges = Vec::from_iter(others);
        for group in self.scan() {
            for TombstoneRecord { index, .. } in group.contents.read().live_tombstones() {
                StreamRange::extend(&mut ranges, group.id, index);
            }
        }
        ranges.truncate(MAX_RANGES);
        *self.unreadable.write() = ranges;
    }

    /// The listed entries, and those that are known to be corrupt.
    pub(in crate::groups) fn unreadable(&self) -> Vec<StreamRange> {
        let mut ranges = self.unreadable.read().clone();
        self.corrupt.list(|id| self.get(id), &mut ranges);
        ranges
    }

    pub(in crate::groups) fn set_state_bytes(&self, bytes: u64) {
        self.state_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(in crate::groups) fn state_bytes(&self) -> u64 {
        self.state_bytes.load(Ordering::Relaxed)
    }

    #[inline]
    pub(in crate::groups) fn resize_states(&self, before: u64, after: u64) {
        if before != after {
            let resize = |bytes: u64| (bytes + after).saturating_sub(before);
            self.state_bytes.update(Ordering::Relaxed, Ordering::Relaxed, resize);
        }
    }

    /// The space for a group's State when it is relocated, with the fields that were set since its
    /// last record.
    #[inline]
    pub(in crate::groups) fn restated_bytes(&self, group: &GroupContents) -> u64 {
        self.state_size(group).restated
    }

    #[inline]
    pub(in crate::groups) fn state_size(&self, group: &GroupContents) -> StateBytes {
        let plain = record_len((encoded_len(&group.root) + self.envelope) as u64, true);
        let mut stored = plain;
        let mut must_be_measured = false;
        if self.is_measured(plain) {
            let unmeasured = unmeasured_bytes(group);
            let has_large_fields = unmeasured > plain / UNMEASURED_FRACTION;
            must_be_measured = group.measured_state == 0 || has_large_fields;
            // Counting large fields until the measurement would grow the reserve for nothing.
            let added = if has_large_fields { 0 } else { unmeasured };
            stored = MEASURED_ABOVE.max(u64::from(group.measured_state) + added).min(plain);
        }
        let restated = stored.max(group.state_bytes());
        StateBytes { plain, restated, must_be_measured }
    }

    /// Whether the reserve counts a State of this plain size as the codec compresses it.
    #[inline]
    fn is_measured(&self, plain: u64) -> bool {
        self.has_codec && plain > MEASURED_ABOVE
    }

    /// An upper bound on the bytes that setting a field adds to [`GroupTable::restated_bytes`].
    /// Positions that need more digits are not counted, so that raising one is never new data.
    pub(in crate::groups) fn growth_by(&self, group: &GroupContents, field: Field, value: &[u8]) -> u64 {
        /// The field's number, position and length.
        const NEW_FIELD: u64 = 16;
        let StateBytes { plain, restated, .. } = self.state_size(group);
        let new = value.len() as u64;
        let Some((_, old)) = group.state().get(field) else { return NEW_FIELD + new };
        let plain_growth = new.saturating_sub(old.len() as u64);
        if group.unmeasured.contains(field) {
            return plain_growth;
        }
        // The codec may have saved the old value's space, and may not save the new one's.
        new.min(plain_growth + plain.saturating_sub(restated))
    }

    /// Measures a large State with the log's codec. The caller must not hold the commit lock.
    pub(in crate::groups) fn measure_state(&self, group: &SharedGroup, wal: &Wal) {
        let contents = group.contents.read();
        if !self.is_measured(self.state_size(&contents).plain) {
            return;
        }
        let encoded = encode_root(&contents.root);
        drop(contents);
        let mut trial = wal.batch();
        trial.push_restated(Label::default(), &[&encoded]);
        let mut contents = group.contents.write();
        if contents.gone {
            return;
        }
        let before = self.restated_bytes(&contents);
        contents.measured_state = u32::try_from(trial.size_in_log()).unwrap_or(u32::MAX);
        // Another batch may have set a field meanwhile.
        if encoded.ends_with(contents.state().as_bytes()) {
            contents.unmeasured = FieldSet::default();
        }
        self.resize_states(before, self.restated_bytes(&contents));
    }

    /// Whether a group of either Raft library was seen since the log was opened.
    pub(in crate::groups) fn has_raft_groups(&self) -> bool {
        self.has_raft_groups.load(Ordering::Relaxed)
    }

    pub(in crate::groups) fn remove(&self, id: u64) {
        let Some(group) = self.by_id.write().remove(&id) else { return };
        // A purge may store a new total in between, which is as good.
        self.resize_states(self.restated_bytes(&group.contents.read()), 0);
    }

    /// All groups by ascending id, so that iteration is deterministic.
    pub(in crate::groups) fn all(&self) -> Vec<Arc<SharedGroup>> {
        // Reading an id from its group would be a cache miss in each comparison.
        let mut all: Vec<_> = self.by_id.read().iter().map(|(id, group)| (*id, Arc::clone(group))).collect();
        all.sort_unstable_by_key(|(id, _)| *id);
        all.into_iter().map(|(_, group)| group).collect()
    }

    /// All groups by ascending id, for a pass in the background. It yields the CPU to commits, and
    /// prefetches the groups, because thousands of them do not stay in the CPU's cache.
    pub(in crate::groups) fn scan(&self) -> impl Iterator<Item = Arc<SharedGroup>> + use<> {
        /// Runs are prefetched this many groups ahead. A group holds the address of its runs, so it
        /// is prefetched twice as far ahead.
        const AHEAD: usize = 4;
        let mut rest = self.all().into_iter();
        yielding(std::iter::from_fn(move || {
            if let Some(group) = rest.as_slice().get(2 * AHEAD) {
                SharedGroup::prefetch(Arc::as_ptr(group).addr());
            }
            if let Some(contents) = rest.as_slice().get(AHEAD).and_then(|group| group.contents.try_read()) {
                contents.positions.prefetch_runs();
            }
            rest.next()
        }))
    }

    /// Calls `look` on each group, by ascending id, and collects the results.
    pub(crate) fn find<T>(&self, look: impl Fn(u64, &GroupContents) -> Option<T>) -> Vec<T> {
        self.all().iter().filter_map(|group| look(group.id, &group.contents.read())).collect()
    }

    /// The ids of all groups, ascending.
    pub(in crate::groups) fn ids(&self) -> Vec<u64> {
        let mut ids: Vec<u64> = self.by_id.read().keys().copied().collect();
        ids.sort_unstable();
        ids
    }
}
