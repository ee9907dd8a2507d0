//! Orders the cached changes of a segment by group.
//!
//! In commit order, each change would touch the state of another of thousands of groups, and miss
//! the CPU's cache several times. In the order of groups, only the changes themselves are far
//! apart, and their addresses are known early enough to prefetch them.

use super::changes::Changes;
use crate::groups::types::id_map::ById;
use crate::util::size_conversions::in_header;
use crate::util::yielding::yielding;

/// The prefetch distance for a change's sizes and payload, in changes. The change itself is
/// prefetched twice as early, because it has their addresses.
const AHEAD: usize = 6;

/// One of the cached changes.
#[derive(Clone, Copy, Debug, Default)]
struct Place {
    piece: u32,
    number: u32,
}

/// The changes of a segment by ascending group. Those of one group stay in commit order.
#[derive(Debug)]
pub(super) struct ByGroup<'a> {
    pieces: &'a [Changes],
    places: Vec<Place>,
}

impl<'a> ByGroup<'a> {
    /// Sorts by counting.
    pub(super) fn of(pieces: &'a [Changes]) -> Self {
        // First the number of each group's changes, and then the position of its next one.
        let mut next: ById<usize> = ById::default();
        for group in yielding(pieces.iter().flat_map(Changes::groups)) {
            *next.entry(group).or_default() += 1;
        }
        let mut ascending: Vec<_> = next.iter_mut().map(|(group, count)| (*group, count)).collect();
        ascending.sort_unstable_by_key(|(group, _)| *group);
        let mut total = 0;
        for (_, count) in ascending {
            total += std::mem::replace(count, total);
        }
        let mut places = vec![Place::default(); total];
        for (piece, changes) in pieces.iter().enumerate() {
            for (number, group) in yielding(changes.groups().enumerate()) {
                let position = next.entry(group).or_default();
                if let Some(place) = places.get_mut(*position) {
                    *place = Place { piece: in_header(piece), number: in_header(number) };
                }
                *position += 1;
            }
        }
        ByGroup { pieces, places }
    }

    /// Each change, as its list and its number in that list.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&'a Changes, usize)> {
        (0..self.places.len()).filter_map(|position| {
            self.at(position + 2 * AHEAD).into_iter().for_each(|(list, number)| list.prefetch_step(number));
            self.at(position + AHEAD).into_iter().for_each(|(list, number)| list.prefetch_data(number));
            self.at(position)
        })
    }

    fn at(&self, position: usize) -> Option<(&'a Changes, usize)> {
        let Place { piece, number } = *self.places.get(position)?;
        Some((self.pieces.get(piece as usize)?, number as usize))
    }
}
