//! Interleaves the groups' entries in the order in which a source stores them. Group by group, each
//! group would read the same blocks again.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::write_and_verify_groups::Run;

/// Consecutive entries of a group that the source stores in one place. Earlier places compare
/// lower.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent<P> {
    pub(crate) place: P,
    pub(crate) last: u64,
}

/// Splits the runs, and yields the parts by their places. The parts of one run stay in their order,
/// and cover it exactly. `extent_at` finds the extent with a group's entry at an index.
pub(crate) fn in_storage_order<P: Copy + Ord>(
    mut runs: Vec<Run>,
    extent_at: impl Fn(u64, u64) -> Option<Extent<P>>,
) -> impl Iterator<Item = Run> {
    runs.retain(|run| !run.indexes.is_empty());
    let first_extent =
        |(slot, run): (usize, &Run)| Reverse((extent_at(run.group, *run.indexes.start()), slot));
    let mut queue: BinaryHeap<_> = runs.iter().enumerate().map(first_extent).collect();
    std::iter::from_fn(move || {
        let Reverse((mut extent, slot)) = queue.pop()?;
        let rest = runs.get_mut(slot)?;
        let (first, last) = rest.indexes.clone().into_inner();
        // The part grows until another run has an earlier extent.
        while let Some(split) = extent.map(|extent| extent.last).filter(|split| *split < last) {
            extent = extent_at(rest.group, split + 1);
            if queue.peek().is_some_and(|Reverse((other, _))| *other < extent) {
                rest.indexes = split + 1..=last;
                queue.push(Reverse((extent, slot)));
                return Some(Run { group: rest.group, indexes: first..=split });
            }
        }
        Some(Run { group: rest.group, indexes: first..=last })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// Each group has a list of places, one for each entry. A place may be unknown, or lie
        /// before that of an earlier entry, as after a relocation.
        #[test]
        fn each_group_keeps_its_entries_in_order(
            groups in prop::collection::vec(prop::collection::vec(prop::option::of(0..20u8), 0..12), 0..5),
        ) {
            let whole = |(group, places): (u64, &Vec<_>)| Run { group, indexes: 1..=places.len() as u64 };
            let extent_at = |group: u64, index: u64| {
                let places = &groups[usize::try_from(group).unwrap()];
                Some(Extent { place: places[usize::try_from(index).unwrap() - 1]?, last: index })
            };
            let parts = Vec::from_iter(in_storage_order((0..).zip(&groups).map(whole).collect(), extent_at));
            for run in (0..).zip(&groups).map(whole) {
                let own = parts.iter().filter(|part| part.group == run.group);
                prop_assert!(own.flat_map(|part| part.indexes.clone()).eq(run.indexes));
            }
        }
    }
}
