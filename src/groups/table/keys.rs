//! `KeyTable`: the keys of one scope in memory, with their values and the locations of their
//! records.
//!
//! The table is the only source of reads and of relocation, so neither can meet a corrupt record.

use std::collections::BTreeMap;
use std::ops::{Bound, Range, RangeBounds};

use super::key_totals::KeyTotals;
use super::packed_keys::PackedKeys;
use super::stored_value::StoredValue;
use crate::Lsn;
use crate::groups::index::location::RecordLocation;
use crate::groups::summary::keys::KeyChange;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::group_tombstone::GroupTombstone;
use crate::groups::types::key_types::{KeyValue, ScanOrder, counted_size};
use crate::groups::types::restore_key;
use crate::util::size_conversions::at_most;

/// Keys move into a B-tree once their [`counted_size`] exceeds this. Most groups have two or three
/// small ones.
const MAX_PACKED_SIZE: u64 = 1024;

/// The keys of one scope.
#[derive(Clone, Default)]
pub(in crate::groups) struct KeyTable {
    /// The sum of [`counted_size`] over all keys.
    size: u64,
    keys: Keys,
}

#[derive(Clone)]
enum Keys {
    Few(PackedKeys),
    /// Boxed, because every group would pay for the larger variant.
    Many(Box<Tree>),
}

#[derive(Clone)]
struct Tree {
    values: BTreeMap<Box<[u8]>, OwnedValue>,
    totals: KeyTotals,
    /// The sum of [`tombstone_size`] over all keys.
    tombstones: u64,
}

impl Tree {
    fn of(packed: &PackedKeys, key: &[u8], stored: StoredValue<'_>) -> Tree {
        let keys = packed.iter().chain([(key, stored)]);
        let values: BTreeMap<Box<[u8]>, _> =
            keys.map(|(key, stored)| (key.into(), OwnedValue::of(stored))).collect();
        // The segments are unknown here, so each record gets a total of its own.
        let mut starts: Vec<Lsn> = values.values().map(|stored| stored.record.lsn).collect();
        starts.sort_unstable();
        let totals = KeyTotals::of(values.values().map(|stored| stored.record), &starts);
        let tombstones = values.iter().map(|(key, stored)| tombstone_size(key, &stored.value)).sum();
        Tree { values, totals, tombstones }
    }
}

/// The [`counted_size`] of a [`GroupTombstone`], and 0 for any other key.
#[inline]
fn tombstone_size(key: &[u8], value: &[u8]) -> u64 {
    if GroupTombstone::group_of(key).is_some() { counted_size(key, value) } else { 0 }
}

#[derive(Clone)]
struct OwnedValue {
    value: Box<[u8]>,
    record: RecordLocation,
}

impl OwnedValue {
    fn of(stored: StoredValue<'_>) -> OwnedValue {
        OwnedValue { value: stored.value.into(), record: stored.record }
    }

    fn borrowed(&self) -> StoredValue<'_> {
        StoredValue { value: &self.value, record: self.record }
    }
}

impl Default for Keys {
    fn default() -> Keys {
        Keys::Few(PackedKeys::default())
    }
}

/// Keys are users' data.
impl std::fmt::Debug for KeyTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyTable").field("size", &self.size).finish_non_exhaustive()
    }
}

impl KeyTable {
    /// The sum of [`counted_size`] over all keys.
    #[inline]
    pub(in crate::groups) fn size(&self) -> u64 {
        self.size
    }

    /// The part of [`KeyTable::size`] that the tombstones of groups take.
    pub(in crate::groups) fn size_of_tombstones(&self) -> u64 {
        match &self.keys {
            Keys::Few(packed) => packed.iter().map(|(key, stored)| tombstone_size(key, stored.value)).sum(),
            Keys::Many(tree) => tree.tombstones,
        }
    }

    /// The memory that a change to a key probably touches, for prefetching.
    #[inline]
    pub(in crate::groups) fn addresses(&self) -> Range<usize> {
        const MOST: usize = 256;
        match &self.keys {
            Keys::Few(packed) => packed.address()..packed.address() + at_most(MOST, self.size),
            Keys::Many(_) => 0..0,
        }
    }

    pub(in crate::groups) fn get(&self, key: &[u8]) -> Option<StoredValue<'_>> {
        match &self.keys {
            Keys::Few(packed) => packed.get(key),
            Keys::Many(tree) => tree.values.get(key).map(OwnedValue::borrowed),
        }
    }

    pub(in crate::groups) fn apply(&mut self, change: KeyChange<'_>) {
        match change {
            KeyChange::Put { key, value, record } => self.put(key, StoredValue { value, record }),
            KeyChange::Delete { key } => self.delete(key),
        }
    }

    fn put(&mut self, key: &[u8], stored: StoredValue<'_>) {
        self.size += counted_size(key, stored.value);
        match &mut self.keys {
            Keys::Few(packed) => {
                self.size -= packed.get(key).map_or(0, |old| counted_size(key, old.value));
                if self.size > MAX_PACKED_SIZE || packed.put(key, stored).is_none() {
                    self.keys = Keys::Many(Box::new(Tree::of(packed, key, stored)));
                }
            }
            Keys::Many(tree) => {
                tree.totals.add(stored.record);
                tree.tombstones += tombstone_size(key, stored.value);
                let Some(old) = tree.values.get_mut(key) else {
                    tree.values.insert(key.into(), OwnedValue::of(stored));
                    return;
                };
                tree.totals.remove(old.record);
                tree.tombstones -= tombstone_size(key, &old.value);
                self.size -= counted_size(key, &old.value);
                old.record = stored.record;
                // This runs under the commit lock, and a key that each batch rewrites rarely
                // changes its length.
                if old.value.len() == stored.value.len() {
                    old.value.copy_from_slice(stored.value);
                } else {
                    old.value = stored.value.into();
                }
            }
        }
    }

    /// Records the new location of a key's record.
    pub(in crate::groups) fn relocate(&mut self, key: &[u8], record: RecordLocation) {
        match &mut self.keys {
            Keys::Few(packed) => packed.set_record(key, record),
            Keys::Many(tree) => {
                let Some(stored) = tree.values.get_mut(key) else { return };
                tree.totals.add(record);
                tree.totals.remove(stored.record);
                stored.record = record;
            }
        }
    }

    fn delete(&mut self, key: &[u8]) {
        self.size -= self.get(key).map_or(0, |old| counted_size(key, old.value));
        match &mut self.keys {
            keys if self.size == 0 => *keys = Keys::default(),
            Keys::Few(packed) => packed.remove(key),
            Keys::Many(tree) => {
                if let Some(old) = tree.values.remove(key) {
                    tree.tombstones -= tombstone_size(key, &old.value);
                    tree.totals.remove(old.record);
                }
            }
        }
    }

    /// Announces that the next records are in the segment that begins at `start`.
    #[inline]
    pub(in crate::groups) fn enter_segment(&mut self, start: Lsn) {
        if let Keys::Many(tree) = &mut self.keys {
            tree.totals.enter_segment(start);
        }
    }

    /// Makes each of the [totals](KeyTable::totals) lie within one of the segments that begin at
    /// `starts`. That visits the keys only after replay or a failover.
    pub(in crate::groups) fn split_totals(&mut self, starts: &[Lsn]) {
        if let Keys::Many(tree) = &mut self.keys
            && tree.totals.crosses(starts)
        {
            tree.totals = KeyTotals::of(tree.values.values().map(|stored| stored.record), starts);
        }
    }

    /// The bytes of the keys' records, in a few totals, each with a lower bound on its LSNs.
    pub(in crate::groups) fn totals(&self) -> impl Iterator<Item = (Lsn, u64)> {
        let (few, many) = match &self.keys {
            Keys::Few(packed) => (packed.iter(), None),
            Keys::Many(tree) => (Default::default(), Some(tree.totals.iter())),
        };
        let few = few.map(|(_, stored)| (stored.record.lsn, stored.record.bytes.into()));
        few.chain(many.into_iter().flatten())
    }

    /// The keys between two bounds, ascending. There are none if the start is above the end.
    pub(in crate::groups) fn range<'a, 'b>(
        &'a self,
        start: Bound<&'b [u8]>,
        end: Bound<&'b [u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], StoredValue<'a>)> + use<'a, 'b> {
        let (few, many) = match &self.keys {
            Keys::Few(packed) => (packed.iter(), Default::default()),
            Keys::Many(tree) if is_ordered(start, end) => {
                (Default::default(), tree.values.range::<[u8], _>((start, end)))
            }
            // `BTreeMap::range` would panic.
            Keys::Many(_) => Default::default(),
        };
        let few = few.filter(move |(key, _)| RangeBounds::<[u8]>::contains(&(start, end), *key));
        few.chain(many.map(|(key, stored)| (&**key, stored.borrowed())))
    }

    /// All keys, ascending.
    pub(in crate::groups) fn iter(&self) -> impl Iterator<Item = (&[u8], StoredValue<'_>)> {
        self.range(Bound::Unbounded, Bound::Unbounded)
    }

    /// Copies at most `limit` keys between two bounds.
    pub(in crate::groups) fn scan(
        &self,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
        order: ScanOrder,
        limit: usize,
    ) -> Vec<KeyValue> {
        let copy = |(key, stored): (&[u8], StoredValue<'_>)| KeyValue {
            key: key.to_vec(),
            value: stored.value.to_vec(),
        };
        let is_internal =
            |key: &[u8]| GroupTombstone::group_of(key).is_some() || key.starts_with(restore_key::PREFIX);
        let range = self.range(start, end).filter(|(key, _)| !is_internal(key));
        match order {
            ScanOrder::Ascending => range.take(limit).map(copy).collect(),
            ScanOrder::Descending => range.rev().take(limit).map(copy).collect(),
        }
    }

    /// The tombstone of a group among the keys of the log; the default if there is none.
    pub(in crate::groups) fn tombstone(&self, group: u64) -> Result<GroupTombstone> {
        let Some(stored) = self.get(&GroupTombstone::key(group)) else {
            return Ok(GroupTombstone::default());
        };
        let unreadable = |problem| Error::Content { group, index: 0, lsn: stored.record.lsn, problem };
        GroupTombstone::decode(stored.value).map_err(unreadable)
    }
}

fn is_ordered(start: Bound<&[u8]>, end: Bound<&[u8]>) -> bool {
    match (start, end) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => true,
        (Bound::Included(start), Bound::Included(end)) => start <= end,
        (Bound::Included(start) | Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) => {
            start < end
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Key 0 is empty, and some keys are prefixes of others.
    fn key(number: u8) -> Vec<u8> {
        vec![number / 3; usize::from(number % 3) + usize::from(number > 0)]
    }

    proptest! {
        #[test]
        fn it_behaves_like_a_b_tree(
            changes in proptest::collection::vec((0..30u8, 0..6u8), 0..80),
            start in any::<Bound<u8>>(),
            end in any::<Bound<u8>>(),
        ) {
            let mut table = KeyTable::default();
            let mut model = BTreeMap::<Vec<u8>, (Vec<u8>, RecordLocation)>::new();
            for (step, (number, action)) in (1..).zip(changes) {
                let key = key(number);
                let record = RecordLocation { lsn: Lsn::new(u64::from(step) << 33), bytes: step.into() };
                // A segment has eight steps. The table does not learn of every third one.
                let segment_of = |lsn: Lsn| usize::try_from(lsn.get() >> 36).unwrap();
                let starts: Vec<Lsn> = (0..11).map(|segment| Lsn::new(segment << 36)).collect();
                if segment_of(record.lsn) % 3 != 2 {
                    table.enter_segment(starts[segment_of(record.lsn)]);
                }
                match action {
                    0 | 1 => {
                        table.apply(KeyChange::Delete { key: &key });
                        model.remove(&key);
                    }
                    2 => {
                        table.relocate(&key, record);
                        model.entry(key.clone()).and_modify(|stored| stored.1 = record);
                    }
                    _ => {
                        let value = vec![step; usize::from(action - 3) * 20];
                        table.apply(KeyChange::Put { key: &key, value: &value, record });
                        model.insert(key.clone(), (value, record));
                    }
                }
                let found = table.get(&key).map(|stored| (stored.value.to_vec(), stored.record));
                prop_assert_eq!(found.as_ref(), model.get(&key));
                let size = model.iter().map(|(key, (value, _))| counted_size(key, value)).sum::<u64>();
                prop_assert_eq!(table.size(), size);
                if step % 5 == 0 {
                    table.split_totals(&starts);
                    let mut counted = [0; 11];
                    table.totals().for_each(|(lsn, bytes)| counted[segment_of(lsn)] += bytes);
                    let mut expected = [0; 11];
                    for (_, record) in model.values() {
                        expected[segment_of(record.lsn)] += u64::from(record.bytes);
                    }
                    prop_assert_eq!(counted, expected);
                }
            }
            let [start, end] = [start, end].map(|bound| bound.map(|number| key(number % 30)));
            let expected = model
                .iter()
                .filter(|(key, _)| (start.as_ref(), end.as_ref()).contains(key))
                .map(|(key, (value, record))| (&key[..], StoredValue { value, record: *record }));
            let found = || table.range(start.as_ref().map(Vec::as_slice), end.as_ref().map(Vec::as_slice));
            prop_assert!(found().eq(expected.clone()));
            prop_assert!(found().rev().eq(expected.rev()));
        }
    }
}
