//! Has the processor fetch the groups of a batch before their turn.
//!
//! While a thread waits for the disk, its caches go to others. Then each group of the next batch costs three reads from memory, and each of those
//! needs the one before it:
//!
//! ```text
//!   its place in the map ──> the group ──> its newest positions
//! ```
//!
//! Where these lie is noted when a batch takes a group in. That serves twice: when the batch is applied, and for the next batch, because a service
//! goes through its groups in the same order each time, or by ascending id.
//!
//! **Addresses are hints.** Nothing is read through them, so one that is out of date costs a useless fetch.

use crate::groups::index::contents::SharedGroup;

/// So many groups take longer than memory does.
const AHEAD: usize = 3;

/// What a processor fetches at once.
const LINE: usize = 64;

/// Where a group was in memory.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct Whereabouts {
    pub(in crate::groups) id: u64,
    pub(in crate::groups) in_map: usize,
    pub(in crate::groups) group: usize,
    pub(in crate::groups) positions: usize,
}

impl Whereabouts {
    #[inline]
    fn fetch(&self) {
        // The counts of its handles lie before it.
        let first = self.group.wrapping_sub(2 * size_of::<usize>());
        let len = 2 * size_of::<usize>() + size_of::<SharedGroup>();
        (0..len).step_by(LINE).chain([len - 1]).for_each(|at| fetch(first.wrapping_add(at)));
        fetch(self.positions);
    }
}

/// The whereabouts of the groups of a batch, and of those of the one before it.
#[derive(Debug, Default)]
pub(in crate::groups) struct Ahead {
    present: Vec<Whereabouts>,
    earlier: Vec<Whereabouts>,
    /// Which of the earlier ones is expected next.
    expected: usize,
}

impl Ahead {
    /// The batch takes this group in: fetches one that followed it in the batch before.
    #[inline]
    pub(in crate::groups) fn expect_after(&mut self, id: u64) {
        if let Some(later) = self.later_than(id) {
            fetch(later.in_map);
            later.fetch();
        }
    }

    /// Goes through the earlier groups once for a whole batch, whatever order that has.
    #[inline]
    fn later_than(&mut self, id: u64) -> Option<&Whereabouts> {
        let rest = self.earlier.get(self.expected..)?;
        self.expected += rest.iter().take_while(|earlier| earlier.id < id).count();
        self.earlier.get(self.expected).filter(|earlier| earlier.id == id)?;
        self.expected += 1;
        self.earlier.get(self.expected - 1 + AHEAD)
    }

    /// The batch has one more group.
    #[inline]
    pub(in crate::groups) fn note(&mut self, group: Whereabouts) {
        self.present.push(group);
    }

    /// The batch's group with this number is changed now: fetches one of the next.
    #[inline]
    pub(in crate::groups) fn fetch_after(&self, nth: usize) {
        self.present.get(nth + AHEAD).into_iter().for_each(Whereabouts::fetch);
    }

    /// Another batch begins. One of a few groups says nothing about the next large one.
    pub(in crate::groups) fn clear(&mut self) {
        if self.present.len() > AHEAD {
            std::mem::swap(&mut self.present, &mut self.earlier);
        }
        self.present.clear();
        self.expected = 0;
    }

    /// Bytes of memory that it keeps.
    pub(in crate::groups) fn capacity(&self) -> usize {
        (self.present.capacity() + self.earlier.capacity()) * size_of::<Whereabouts>()
    }
}

#[inline]
fn fetch(address: usize) {
    let nothing: &[u8] = &[];
    prefetch_index::prefetch_index(nothing, address.wrapping_sub(nothing.as_ptr().addr()));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups that are fetched while a batch takes these in.
    fn fetched(ahead: &mut Ahead, ids: &[u64]) -> Vec<u64> {
        let take_in = |id: &u64| {
            ahead.note(Whereabouts { id: *id, ..Whereabouts::default() });
            ahead.later_than(*id).map(|later| later.id)
        };
        let fetched = ids.iter().filter_map(take_in).collect();
        ahead.clear();
        fetched
    }

    #[test]
    fn groups_are_expected_in_the_order_of_the_batch_before() {
        let mut ahead = Ahead::default();
        let unsorted = [9, 2, 7, 1, 8, 3];
        assert!(fetched(&mut ahead, &unsorted).is_empty());
        assert_eq!(fetched(&mut ahead, &unsorted), [1, 8, 3]);
        fetched(&mut ahead, &[5]);
        assert_eq!(fetched(&mut ahead, &unsorted), [1, 8, 3], "a small batch changes nothing");
        fetched(&mut ahead, &[1, 2, 3, 5, 6, 7, 8, 9, 10]);
        assert_eq!(fetched(&mut ahead, &[2, 4, 5, 7]), [6, 8, 10], "some are missing, and one is new");
    }
}
