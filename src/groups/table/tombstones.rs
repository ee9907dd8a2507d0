//! The entries of a group that are tombstones.
//!
//! A tombstone is live while the group's index still maps the entry to the tombstone's LSN. Purges,
//! truncations and resets therefore need not update this table.

use std::collections::BTreeMap;

use crate::Lsn;
use crate::groups::codec::tombstone::Tombstone;
use crate::groups::index::Positions;

/// The LSN and body of tombstones by index, live or not.
#[derive(Clone, Debug, Default)]
#[allow(clippy::box_collection)] // nearly all groups have none, and then this takes one word
pub(in crate::groups) struct Tombstones(Option<Box<BTreeMap<u64, (Lsn, Tombstone)>>>);

impl Tombstones {
    pub(in crate::groups) fn insert(&mut self, index: u64, lsn: Lsn, tombstone: Tombstone) {
        self.0.get_or_insert_default().insert(index, (lsn, tombstone));
    }

    pub(super) fn get(&self, index: u64, positions: &Positions) -> Option<Tombstone> {
        let (lsn, tombstone) = self.0.as_ref()?.get(&index)?;
        (positions.lsn(index) == Some(*lsn)).then_some(*tombstone)
    }

    /// The index, LSN and body of the live tombstones, by ascending index.
    pub(super) fn live<'a>(
        &'a self,
        positions: &'a Positions,
    ) -> impl Iterator<Item = (u64, Lsn, Tombstone)> + 'a {
        let all = self.0.iter().flat_map(|all| all.iter()).map(|(index, (lsn, body))| (*index, *lsn, *body));
        all.filter(|(index, lsn, _)| positions.lsn(*index) == Some(*lsn))
    }
}
