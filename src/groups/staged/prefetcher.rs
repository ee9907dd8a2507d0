//! CPU prefetching of the groups that a batch is about to touch.
//!
//! A thread's cache lines are evicted while it waits for the disk. Each group of its next batch
//! then costs two dependent cache misses:
//!
//! ```text
//!   the group ──> its newest positions
//! ```
//!
//! These addresses are recorded when a batch first reads a group. They are used when the batch is
//! applied, and again for the next batch, because an application usually visits its groups in the
//! same order each time, or by ascending id.
//!
//! **Addresses are only hints.** They are never dereferenced, so a stale one costs only a useless
//! prefetch.
//!
//! **Gain.** Batches with one small entry for each of 8,000 groups have 1.28 times (1.15-1.38) the
//! rate that they have without this module and `Staged::previous`:
//! `peers --only c --quick --millis 300 --setting "8000 groups" --subjects seawall`
//! (`peers` is the program in `benches/peers`). With 1,000 groups, which stay in the CPU's cache,
//! the gain is at most 5 %.

use crate::groups::table::shared_group::SharedGroup;
use crate::util::prefetch::{prefetch, prefetch_spare};

/// Prefetch distance: processing this many groups takes longer than a cache miss.
const AHEAD: usize = 3;

/// The last known memory addresses of a group.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct GroupAddresses {
    pub(in crate::groups) id: u64,
    pub(in crate::groups) group: usize,
    pub(in crate::groups) positions: usize,
}

impl GroupAddresses {
    #[inline]
    fn fetch(&self) {
        SharedGroup::prefetch(self.group);
        prefetch(self.positions);
    }
}

/// The addresses of the groups in the current batch and in the previous one.
#[derive(Debug, Default)]
pub(in crate::groups) struct Prefetcher {
    present: Vec<GroupAddresses>,
    earlier: Vec<GroupAddresses>,
    /// The index in `earlier` of the group that is expected next.
    expected: usize,
}

impl Prefetcher {
    /// Called when the batch adds group `id`. Prefetches a group that followed it in the previous
    /// batch, and returns the slot that `id` had in that batch.
    #[inline]
    pub(in crate::groups) fn expect_after(&mut self, id: u64) -> Option<usize> {
        let slot = self.earlier_slot(id)?;
        self.earlier.get(slot + AHEAD).into_iter().for_each(GroupAddresses::fetch);
        Some(slot)
    }

    /// Searches the previous batch for `id`, from the last match on. All calls together scan
    /// `earlier` at most once per batch, whatever the order of the batch.
    #[inline]
    fn earlier_slot(&mut self, id: u64) -> Option<usize> {
        let rest = self.earlier.get(self.expected..)?;
        self.expected += rest.iter().take_while(|earlier| earlier.id < id).count();
        self.earlier.get(self.expected).filter(|earlier| earlier.id == id)?;
        self.expected += 1;
        Some(self.expected - 1)
    }

    /// Records the addresses of a group that was added to the batch.
    #[inline]
    pub(in crate::groups) fn note(&mut self, group: GroupAddresses) {
        prefetch_spare(&self.present, 1);
        self.present.push(group);
    }

    /// Called when the group in slot `nth` is processed. Prefetches a later one.
    #[inline]
    pub(in crate::groups) fn fetch_after(&self, nth: usize) {
        self.present.get(nth + AHEAD).into_iter().for_each(GroupAddresses::fetch);
    }

    /// Starts a new batch. A batch of only a few groups is not remembered, since its addresses do
    /// not predict those of the next large batch. Returns whether the batch is remembered.
    pub(in crate::groups) fn clear(&mut self) -> bool {
        let is_remembered = self.present.len() > AHEAD;
        if is_remembered {
            std::mem::swap(&mut self.present, &mut self.earlier);
        }
        self.present.clear();
        self.expected = 0;
        is_remembered
    }

    /// Allocated memory in bytes.
    pub(in crate::groups) fn capacity(&self) -> usize {
        (self.present.capacity() + self.earlier.capacity()) * size_of::<GroupAddresses>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups that are prefetched while a batch adds `ids`.
    fn fetched(ahead: &mut Prefetcher, ids: &[u64]) -> Vec<u64> {
        let add_existing = |id: &u64| {
            ahead.note(GroupAddresses { id: *id, ..GroupAddresses::default() });
            let slot = ahead.expect_after(*id)?;
            ahead.earlier.get(slot + AHEAD).map(|later| later.id)
        };
        let fetched = ids.iter().filter_map(add_existing).collect();
        ahead.clear();
        fetched
    }

    #[test]
    fn groups_are_expected_in_the_order_of_the_batch_before() {
        let mut ahead = Prefetcher::default();
        let unsorted = [9, 2, 7, 1, 8, 3];
        assert!(fetched(&mut ahead, &unsorted).is_empty());
        assert_eq!(fetched(&mut ahead, &unsorted), [1, 8, 3]);
        fetched(&mut ahead, &[5]);
        assert_eq!(fetched(&mut ahead, &unsorted), [1, 8, 3], "a small batch changes nothing");
        fetched(&mut ahead, &[1, 2, 3, 5, 6, 7, 8, 9, 10]);
        assert_eq!(fetched(&mut ahead, &[2, 4, 5, 7]), [6, 8, 10], "some are missing, and one is new");
    }
}
