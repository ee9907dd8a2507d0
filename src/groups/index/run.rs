//! `Run`: the positions of consecutive entries of one group, mapped or in memory. See the [parent
//! module](super).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Range;
use std::sync::Arc;

use byteorder::{ByteOrder as _, LittleEndian};
use bytes::Bytes;

use crate::util::size_conversions::{in_header, in_memory};
use crate::util::yielding::yielding;
use crate::{Lsn, SegmentId};

/// The maximum number of entries in a memory run. It bounds both the copying on growth and the
/// unused capacity.
const CHUNK: usize = 1024;

/// Width of the positions of a segment: four bytes, unless the segment is too long for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Width {
    Four,
    Eight,
}

impl Width {
    pub(in crate::groups) fn bytes(self) -> usize {
        match self {
            Width::Four => 4,
            Width::Eight => 8,
        }
    }
}

/// The position array of one segment: each entry's offset from the segment's first LSN.
#[derive(Clone)]
pub(in crate::groups) struct SegmentPositions {
    pub(in crate::groups) segment: SegmentId,
    pub(in crate::groups) first_lsn: Lsn,
    pub(in crate::groups) end_lsn: Lsn,
    pub(in crate::groups) width: Width,
    pub(in crate::groups) body: Bytes,
}

impl std::fmt::Debug for SegmentPositions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SegmentPositions").field("segment", &self.segment).finish_non_exhaustive()
    }
}

impl SegmentPositions {
    /// Position number `n` of the array.
    pub(in crate::groups) fn get(&self, n: usize) -> Option<Lsn> {
        let width = self.width.bytes();
        let at = n.checked_mul(width)?;
        let bytes = self.body.get(at..at.checked_add(width)?)?;
        let distance = match self.width {
            Width::Four => u64::from(LittleEndian::read_u32(bytes)),
            Width::Eight => LittleEndian::read_u64(bytes),
        };
        Some(self.first_lsn.plus(distance))
    }

    /// Appends the positions `range` of the array to `out`; nothing if the array is shorter.
    fn copy(&self, range: Range<usize>, out: &mut Vec<Lsn>) {
        let width = self.width.bytes();
        let bytes = range.start.checked_mul(width).zip(range.end.checked_mul(width));
        let Some(bytes) = bytes.and_then(|(from, to)| self.body.get(from..to)) else { return };
        let lsn = |distance| self.first_lsn.plus(distance);
        match self.width {
            Width::Four => {
                out.extend(bytes.as_chunks().0.iter().map(|b| lsn(u64::from(u32::from_le_bytes(*b)))));
            }
            Width::Eight => out.extend(bytes.as_chunks().0.iter().map(|b| lsn(u64::from_le_bytes(*b)))),
        }
    }

    fn holds(&self, lsn: Lsn) -> bool {
        (self.first_lsn..self.end_lsn).contains(&lsn)
    }
}

/// A slice of a segment's position array: `count` positions starting at `at`, for the entries
/// starting at `first`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct Slice {
    pub(in crate::groups) first: u64,
    pub(in crate::groups) count: u32,
    pub(in crate::groups) at: u32,
    /// Bytes of the records, if known.
    pub(in crate::groups) bytes: Option<u64>,
}

/// A written entry and its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct Written {
    pub(in crate::groups) index: u64,
    pub(in crate::groups) lsn: Lsn,
    /// Size of the entry's record in bytes.
    pub(in crate::groups) size: u32,
}

/// Consecutive entries starting at `first`, whose records are contiguous from `lsn` and have these
/// sizes.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Adjacent<'a> {
    pub(in crate::groups) first: u64,
    pub(in crate::groups) lsn: Lsn,
    pub(in crate::groups) sizes: &'a [u32],
}

impl Written {
    pub(in crate::groups) fn alone(&self) -> Adjacent<'_> {
        Adjacent { first: self.index, lsn: self.lsn, sizes: std::slice::from_ref(&self.size) }
    }
}

/// Entries of one group with consecutive indexes.
#[derive(Clone, Debug)]
pub(in crate::groups) struct Run {
    pub(in crate::groups) first: u64,
    /// The total size of the run's records; `None` if unknown.
    sum: Option<Sum>,
    addresses: Addresses,
}

/// The total record size of `count` entries. The run may have been trimmed since this was computed.
#[derive(Clone, Copy, Debug)]
struct Sum {
    first: u64,
    count: u32,
    bytes: u64,
    /// `false` if `bytes` is an estimate, prorated from a larger range.
    is_exact: bool,
    /// The run has not changed since a purge last saw it.
    was_seen: bool,
    /// The number of purges that have used an estimate.
    estimates: u8,
}

/// Read a run's exact size from its record headers after this many purges have estimated it. A busy
/// group's runs are gone by then, but a run that is trimmed slowly could keep a wrong estimate for
/// a long time.
const MAX_ESTIMATES: u8 = 3;

impl Sum {
    fn new(first: u64, count: u32, bytes: u64) -> Sum {
        Sum { first, count, bytes, is_exact: true, was_seen: false, estimates: 0 }
    }

    fn end(&self) -> u64 {
        self.first.saturating_add(self.count.into())
    }

    /// Estimates the size of `count` of these entries.
    fn share(&self, count: u64) -> Option<u64> {
        let all = u128::from(self.bytes) * u128::from(count);
        u64::try_from(all.checked_div(self.count.into())?).ok()
    }

    /// An estimate for a subrange. Exact sizes can be added to it, so the estimation error shrinks
    /// with each trim.
    fn part(&self, first: u64, count: u32) -> Option<Sum> {
        let bytes = self.share(count.into())?;
        Some(Sum { is_exact: false, ..Sum::new(first, count, bytes) })
    }

    /// Adds the sum of the following entries; `None` if the ranges are not adjacent.
    fn with(self, next: Sum) -> Option<Sum> {
        let follows = self.end() == next.first;
        let count = self.count.checked_add(next.count)?;
        let bytes = self.bytes.checked_add(next.bytes)?;
        let is_exact = self.is_exact && next.is_exact;
        follows.then_some(Sum { is_exact, ..Sum::new(self.first, count, bytes) })
    }
}

/// Records whose sizes must be read.
#[derive(Clone, Debug)]
pub(in crate::groups) struct Uncounted {
    /// A whole run, or the prefix that was trimmed from it.
    pub(in crate::groups) part: Run,
    /// The end index of the run.
    end: u64,
}

/// Record sizes that were read for a group's runs while its lock was not held.
#[derive(Debug, Default)]
pub(in crate::groups) struct Counted {
    /// The record sizes for memory runs.
    records: HashMap<Lsn, u64>,
    /// The sizes of mapped runs or their trimmed prefixes, keyed by the run's end index. `None` if
    /// a prefix is no longer readable.
    parts: HashMap<u64, (Run, Option<u64>)>,
}

impl Counted {
    /// Measures these records. `size` returns the size of one record.
    pub(in crate::groups) fn add<E>(
        &mut self,
        uncounted: Uncounted,
        mut size: impl FnMut(Lsn) -> Result<u64, E>,
    ) -> Result<(), E> {
        let Uncounted { part, end } = uncounted;
        if let Addresses::Memory { .. } = part.addresses {
            for lsn in yielding(part.lsns()) {
                if let Entry::Vacant(record) = self.records.entry(lsn) {
                    record.insert(size(lsn)?);
                }
            }
            return Ok(());
        }
        let bytes = match yielding(part.lsns()).map(size).sum::<Result<u64, E>>() {
            Ok(bytes) => Some(bytes),
            // The unreadable records are in the trimmed prefix. Measure the remaining ones instead.
            Err(_) if part.end() < end => None,
            Err(e) => return Err(e),
        };
        self.parts.insert(end, (part, bytes));
        Ok(())
    }
}

#[derive(Clone, Debug)]
enum Addresses {
    /// `count` positions from number `at` of a segment's array.
    Mapped { count: u32, at: u32, from: Arc<SegmentPositions> },
    /// Increasing offsets from `base`, the LSN of the first entry when the run was started.
    Memory { base: Lsn, distances: Vec<u32> },
}

impl Run {
    pub(in crate::groups) fn mapped(slice: Slice, from: &Arc<SegmentPositions>) -> Run {
        let Slice { first, count, at, bytes } = slice;
        let sum = bytes.map(|bytes| Sum::new(first, count, bytes));
        Run { first, sum, addresses: Addresses::Mapped { count, at, from: Arc::clone(from) } }
    }

    /// Whether this run's positions are mapped from the segment's position array `array`.
    pub(in crate::groups) fn is_mapped_from(&self, array: &Arc<SegmentPositions>) -> bool {
        matches!(&self.addresses, Addresses::Mapped { from, .. } if Arc::ptr_eq(from, array))
    }

    /// Starts a run with these entries, and returns it with the entries that did not fit. `None` if
    /// `entries` is empty.
    pub(in crate::groups) fn begin(entries: Adjacent<'_>) -> Option<(Run, Adjacent<'_>)> {
        let Adjacent { first, lsn, sizes } = entries;
        let (size, sizes) = sizes.split_first().map(|(size, rest)| (u64::from(*size), rest))?;
        let addresses = Addresses::Memory { base: lsn, distances: vec![0] };
        let mut run = Run { first, sum: Some(Sum::new(first, 1, size)), addresses };
        let rest = run.take(Adjacent { first: first.saturating_add(1), lsn: lsn.plus(size), sizes });
        Some((run, rest))
    }

    /// Appends as many entries as fit, if they directly follow the run. Returns the rest.
    #[inline(always)]
    pub(in crate::groups) fn take<'a>(&mut self, entries: Adjacent<'a>) -> Adjacent<'a> {
        let Adjacent { first, lsn, mut sizes } = entries;
        let follows = first == self.end();
        let Addresses::Memory { base, distances } = &mut self.addresses else { return entries };
        let is_after_last = |start: &u64| distances.last().is_some_and(|last| u64::from(*last) < *start);
        let Some(start) = lsn.distance_from(*base).filter(|start| follows && is_after_last(start)) else {
            return entries;
        };
        let mut next = start;
        let mut count = 0;
        while let (Some((size, rest)), Ok(distance)) = (sizes.split_first(), u32::try_from(next))
            && distances.len() < CHUNK
        {
            distances.push(distance);
            next += u64::from(*size);
            count += 1;
            sizes = rest;
        }
        if count > 0 {
            self.sum = self.sum.and_then(|sum| sum.with(Sum::new(first, count, next - start)));
        }
        Adjacent { first: first.saturating_add(count.into()), lsn: base.plus(next), sizes }
    }

    /// The memory address of the next position, for prefetching.
    #[inline]
    pub(in crate::groups) fn address_of_next(&self) -> Option<usize> {
        match &self.addresses {
            Addresses::Memory { distances, .. } => Some(distances.as_ptr_range().end.addr()),
            Addresses::Mapped { .. } => None,
        }
    }

    /// Whether this run and a mapped one have the same positions for the entries in `[lo, hi)`.
    pub(in crate::groups) fn is_confirmed_by(&self, array: &Run, lo: u64, hi: u64) -> bool {
        if let Addresses::Memory { base, distances } = &self.addresses
            && let Addresses::Mapped { at, from, .. } = &array.addresses
            && from.width == Width::Four
        {
            let part =
                |first: u64| Some(in_memory(lo.checked_sub(first)?)..in_memory(hi.checked_sub(first)?));
            let own = part(self.first).and_then(|part| distances.get(part));
            let mapped = from.body.as_chunks::<4>().0.get(*at as usize..);
            let mapped = part(array.first).filter(|_| hi <= array.end()).and_then(|part| mapped?.get(part));
            let is_same = |(own, mapped): (&u32, &[u8; 4])| {
                base.plus(u64::from(*own)) == from.first_lsn.plus(u32::from_le_bytes(*mapped).into())
            };
            return own.zip(mapped).is_some_and(|(own, mapped)| own.iter().zip(mapped).all(is_same));
        }
        (lo..hi).all(|index| array.lsn(index).is_some() && array.lsn(index) == self.lsn(index))
    }

    /// The size of the run's records in bytes, if it is known exactly.
    pub(in crate::groups) fn bytes(&self) -> Option<u64> {
        let is_its_own = |sum: &Sum| sum.is_exact && (sum.first, sum.end()) == (self.first, self.end());
        self.sum.filter(is_its_own).map(|sum| sum.bytes)
    }

    /// The exact size that the run had before it was trimmed, if that is known.
    pub(in crate::groups) fn untrimmed_bytes(&self) -> Option<u64> {
        let covers = |sum: &Sum| sum.is_exact && sum.first <= self.first && self.end() <= sum.end();
        self.sum.filter(covers).map(|sum| sum.bytes)
    }

    /// Estimates the size of the run's records from the average entry size. `None` if no size is
    /// known.
    pub(in crate::groups) fn about(&self) -> Option<u64> {
        self.sum?.share(self.len())
    }

    /// Whether the run is worth measuring: it is unchanged since the last purge, or has been
    /// estimated several times.
    pub(in crate::groups) fn is_stable(&self) -> bool {
        self.sum.is_some_and(|sum| sum.was_seen || sum.estimates >= MAX_ESTIMATES)
    }

    /// Records that a purge has used the run's size.
    pub(in crate::groups) fn note_seen(&mut self) {
        let more = u8::from(self.bytes().is_none());
        self.sum =
            self.sum.map(|sum| Sum { was_seen: true, estimates: sum.estimates.saturating_add(more), ..sum });
    }

    /// Copies the size from another run over the same records, if that run knows it exactly.
    pub(in crate::groups) fn copy_size_from(&mut self, same: &Run) {
        if same.bytes().is_some() {
            self.sum = same.sum;
        }
    }

    /// Sets the run's size from `counted`. Returns the records that must still be measured.
    pub(in crate::groups) fn resolve_size(&mut self, counted: &Counted) -> Option<Uncounted> {
        if self.bytes().is_some() {
            return None;
        }
        let first = self.first;
        let end = self.end();
        let Addresses::Mapped { at, from, .. } = &self.addresses else {
            let bytes = self.lsns().map(|lsn| counted.records.get(&lsn).copied()).sum::<Option<u64>>();
            self.sum = bytes.map(|bytes| Sum::new(first, in_header(in_memory(self.len())), bytes));
            return if self.sum.is_none() { Some(Uncounted { part: self.clone(), end }) } else { None };
        };
        if let Some((part, bytes)) = counted.parts.get(&end)
            && part.is_mapped_from(from)
        {
            // More of the run may have been trimmed since the measurement.
            let count = in_header(in_memory(part.len()));
            self.sum = match self.sum.filter(|sum| sum.end() == end) {
                Some(sum) if sum.first == part.first => bytes.and_then(|lost| {
                    let count = sum.count.checked_sub(count)?;
                    let bytes = sum.bytes.checked_sub(lost)?;
                    Some(Sum::new(part.end(), count, bytes))
                }),
                None if part.first <= first && part.end() == end => {
                    bytes.map(|bytes| Sum::new(part.first, count, bytes))
                }
                as_it_was => as_it_was,
            };
        }
        let lost = self.sum.filter(|sum| sum.end() == end).and_then(|sum| {
            let count = u32::try_from(first.checked_sub(sum.first)?).ok()?;
            let slice = Slice { first: sum.first, count, at: at.checked_sub(count)?, bytes: None };
            (u64::from(count) < self.len()).then_some(slice)
        });
        match lost {
            Some(Slice { count: 0, .. }) => None,
            Some(slice) => Some(Uncounted { part: Run::mapped(slice, from), end }),
            None => {
                self.sum = None;
                Some(Uncounted { part: self.clone(), end })
            }
        }
    }

    pub(super) fn lsns(&self) -> impl Iterator<Item = Lsn> + '_ {
        (self.first..self.end()).filter_map(|index| self.lsn(index))
    }

    pub(in crate::groups) fn len(&self) -> u64 {
        match &self.addresses {
            Addresses::Mapped { count, .. } => u64::from(*count),
            Addresses::Memory { distances, .. } => distances.len() as u64,
        }
    }

    pub(in crate::groups) fn end(&self) -> u64 {
        self.first.saturating_add(self.len())
    }

    pub(in crate::groups) fn lsn(&self, index: u64) -> Option<Lsn> {
        let n = usize::try_from(index.checked_sub(self.first)?).ok()?;
        match &self.addresses {
            Addresses::Mapped { count, at, from } => {
                if n >= *count as usize {
                    return None;
                }
                from.get(*at as usize + n)
            }
            Addresses::Memory { base, distances } => Some(base.plus(u64::from(*distances.get(n)?))),
        }
    }

    /// Appends the positions of the run's entries in `[lo, hi)` to `out`; returns their number.
    pub(in crate::groups) fn copy(&self, lo: u64, hi: u64, out: &mut Vec<Lsn>) -> u64 {
        let lo = lo.max(self.first);
        let hi = hi.min(self.end());
        let from = in_memory(lo.saturating_sub(self.first));
        let to = in_memory(hi.saturating_sub(self.first));
        let before = out.len();
        match &self.addresses {
            Addresses::Mapped { at, from: array, .. } => {
                let at = *at as usize;
                array.copy(at.saturating_add(from)..at.saturating_add(to), out);
            }
            Addresses::Memory { base, distances } => {
                out.extend(distances.iter().take(to).skip(from).map(|d| base.plus(u64::from(*d))));
            }
        }
        (out.len() - before) as u64
    }

    /// The first LSN of the segment whose summary backs this run, if it is mapped.
    pub(in crate::groups) fn summarized_in(&self) -> Option<Lsn> {
        match &self.addresses {
            Addresses::Mapped { from, .. } => Some(from.first_lsn),
            Addresses::Memory { .. } => None,
        }
    }

    /// A lower bound on the LSNs of the run's records, in the same segment as the lowest.
    pub(in crate::groups) fn lowest(&self) -> Option<Lsn> {
        match &self.addresses {
            // The mapped position array is not verified, but the segment it belongs to is.
            Addresses::Mapped { from, .. } => Some(from.first_lsn),
            Addresses::Memory { .. } => self.lsn(self.first),
        }
    }

    /// The part of the run with indexes in `[lo, hi)`, if any.
    pub(in crate::groups) fn part(&self, lo: u64, hi: u64) -> Option<Run> {
        let lo = lo.max(self.first);
        let hi = hi.min(self.end());
        if lo >= hi {
            return None;
        }
        if lo == self.first && hi == self.end() {
            return Some(self.clone());
        }
        // `skip` and `count` fit in a `u32`: they lie inside a run, which has at most u32::MAX
        // positions.
        let skip = u32::try_from(lo - self.first).ok()?;
        let count = u32::try_from(hi - lo).ok()?;
        Some(match &self.addresses {
            Addresses::Mapped { at, from, .. } => {
                let slice = Slice { first: lo, count, at: at.checked_add(skip)?, bytes: None };
                let sum = self.sum.map(|sum| Sum { was_seen: false, ..sum });
                Run { sum, ..Run::mapped(slice, from) }
            }
            Addresses::Memory { base, distances } => {
                let distances = distances.get(skip as usize..(skip + count) as usize)?.to_vec();
                let sum = self.sum.and_then(|sum| sum.part(lo, count));
                Run { first: lo, sum, addresses: Addresses::Memory { base: *base, distances } }
            }
        })
    }

    /// Whether some of the run's records may lie in `lsns`.
    pub(in crate::groups) fn touches(&self, lsns: &Range<Lsn>) -> bool {
        match &self.addresses {
            Addresses::Mapped { from, .. } => from.first_lsn < lsns.end && lsns.start < from.end_lsn,
            Addresses::Memory { .. } => {
                let last = self.end().checked_sub(1).and_then(|last| self.lsn(last));
                self.lowest().is_some_and(|lsn| lsn < lsns.end) && last.is_some_and(|lsn| lsns.start <= lsn)
            }
        }
    }

    /// The first index whose record lies in a later segment than the run's first. `bounds` are the
    /// first LSNs of the segments, ascending.
    pub(in crate::groups) fn crossing(&self, bounds: &[Lsn]) -> Option<u64> {
        let Addresses::Memory { base, distances } = &self.addresses else { return None };
        let first = self.lsn(self.first)?;
        let lsn = *bounds.get(bounds.partition_point(|bound| *bound <= first))?;
        let below = distances.partition_point(|d| base.plus(u64::from(*d)) < lsn);
        (0 < below && below < distances.len()).then_some(self.first + below as u64)
    }

    /// The indexes whose records lie in the segment of `from`: one range, because LSNs rise within
    /// a memory run.
    pub(in crate::groups) fn indexes_in(&self, from: &SegmentPositions) -> Option<Range<u64>> {
        match &self.addresses {
            Addresses::Mapped { from: old, .. } => {
                (old.segment == from.segment).then_some(self.first..self.end())
            }
            Addresses::Memory { base, distances } => {
                let lsn = |d: &u32| base.plus(u64::from(*d));
                let lo = distances.partition_point(|d| lsn(d) < from.first_lsn) as u64;
                let hi = distances.partition_point(|d| lsn(d) < from.end_lsn) as u64;
                debug_assert!(lo >= hi || self.lsn(self.first + lo).is_none_or(|l| from.holds(l)));
                (lo < hi).then_some(self.first + lo..self.first + hi)
            }
        }
    }

    /// Removes `index`, which is in the run but not its first, and everything after it.
    pub(in crate::groups) fn cut_from(&mut self, index: u64) {
        let keep = in_memory(index.saturating_sub(self.first));
        match &mut self.addresses {
            Addresses::Mapped { count, .. } => {
                debug_assert!(keep < *count as usize, "the cut lies inside the run");
                *count = in_header(keep);
                self.sum = self.sum.map(|sum| Sum { was_seen: false, ..sum });
            }
            Addresses::Memory { distances, .. } => {
                distances.truncate(keep);
                self.sum = self.sum.and_then(|sum| sum.part(self.first, in_header(keep)));
            }
        }
    }

    /// Joins a mapped run that continues this one in the same array.
    pub(in crate::groups) fn join(&mut self, next: &Run) -> bool {
        if let Addresses::Mapped { count, at, from } = &next.addresses
            && self.end() == next.first
            && let Addresses::Mapped { count: c, at: a, from: before } = &mut self.addresses
            && Arc::ptr_eq(before, from)
            && a.checked_add(*c) == Some(*at)
            && let Some(sum) = c.checked_add(*count)
        {
            *c = sum;
            self.sum = self.sum.zip(next.sum).and_then(|(sum, more)| sum.with(more));
            return true;
        }
        false
    }

    /// Number of positions kept in memory; `None` if they are mapped.
    #[cfg(test)]
    pub(in crate::groups) fn in_memory(&self) -> Option<usize> {
        match &self.addresses {
            Addresses::Memory { distances, .. } => Some(distances.len()),
            Addresses::Mapped { .. } => None,
        }
    }

    #[cfg(test)]
    pub(in crate::groups) fn capacity(&self) -> usize {
        match &self.addresses {
            Addresses::Memory { distances, .. } => distances.capacity(),
            Addresses::Mapped { .. } => 0,
        }
    }
}
