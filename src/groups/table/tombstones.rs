//! The entries of a group that are tombstones.
//!
//! A tombstone is live while the group's index still maps the entry to the tombstone's LSN. Purges,
//! truncations and resets therefore need not update this table.

use std::collections::BTreeMap;

use crate::Lsn;
use crate::groups::codec::tombstone::{Tombstone, TombstoneRecord};
use crate::groups::index::Positions;

/// The tombstones by index, live or not.
#[derive(Clone, Debug, Default)]
#[allow(clippy::box_collection)] // nearly all groups have none, and then this takes one word
pub(in crate::groups) struct Tombstones(Option<Box<BTreeMap<u64, TombstoneRecord>>>);

impl Tombstones {
    pub(in crate::groups) fn insert(&mut self, index: u64, lsn: Lsn, body: Tombstone) {
        self.0.get_or_insert_default().insert(index, TombstoneRecord { index, lsn, body });
    }

    pub(super) fn get(&self, index: u64, positions: &Positions) -> Option<Tombstone> {
        let record = self.0.as_ref()?.get(&index)?;
        (positions.lsn(index) == Some(record.lsn)).then_some(record.body)
    }

    /// The live tombstones, by ascending index.
    pub(super) fn live<'a>(&'a self, positions: &'a Positions) -> impl Iterator<Item = TombstoneRecord> + 'a {
        let all = self.0.iter().flat_map(|all| all.values().copied());
        all.filter(|record| positions.lsn(record.index) == Some(record.lsn))
    }
}
