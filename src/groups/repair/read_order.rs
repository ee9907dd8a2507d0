//! [`in_read_order`]: reads the entries of many groups in one pass over a log.
//!
//! A log stores the entries of its groups interleaved. Reading group by group would take a system
//! call for each entry, and would read each page once for every group in it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::Lsn;

/// Merges the entries of several groups by their LSNs. Each group's entries keep their order, even
/// if a purge has relocated some of them to higher LSNs than their successors'.
pub(super) fn in_read_order<T>(
    groups: impl Iterator<Item = impl Iterator<Item = (Lsn, T)>>,
) -> impl Iterator<Item = T> {
    let mut groups: Vec<_> = groups.map(Iterator::peekable).collect();
    let mut queue = BinaryHeap::new();
    for (number, group) in groups.iter_mut().enumerate() {
        if let Some((lsn, _)) = group.peek() {
            queue.push(Reverse((*lsn, number)));
        }
    }
    std::iter::from_fn(move || {
        let Reverse((_, number)) = queue.pop()?;
        let group = groups.get_mut(number)?;
        let (_, entry) = group.next()?;
        if let Some((lsn, _)) = group.peek() {
            queue.push(Reverse((*lsn, number)));
        }
        Some(entry)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_group_keeps_its_order_despite_relocations() {
        let groups = [vec![1, 4, 6], vec![], vec![8, 9, 2], vec![3, 5]];
        let entries = groups.into_iter().map(|lsns| lsns.into_iter().map(|lsn| (Lsn::new(lsn), lsn)));
        assert_eq!(in_read_order(entries).collect::<Vec<_>>(), [1, 3, 4, 5, 6, 8, 9, 2]);
    }
}
