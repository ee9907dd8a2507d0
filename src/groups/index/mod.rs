//! The index from a group's entry indexes to LSNs.
//!
//! The index is a sequence of *runs*, ranges of consecutive entries, ascending by index:
//!
//! ```text
//!   index   101 .. 180  | 181 .. 350 | 351 .. 360 | 361 ..
//!           mapped        mapped       memory       memory
//!           segment 7     segment 5    \__ segments without a summary yet __/
//!           (relocated)
//! ```
//!
//! LSNs increase within a memory run, but not necessarily from run to run, because relocated
//! entries are stored after newer ones. During replay there may be gaps between runs, which later
//! relocated entries fill.
//!
//! A *mapped* run is a slice of the position array in a sealed segment's summary, used in place at
//! a constant memory cost. A *memory* run takes four bytes per entry. When a segment's summary
//! becomes available, a mapped run replaces the memory runs for that segment
//! ([`Positions::adopt`]). Entries that were overwritten or purged in the meantime stay excluded.
//!
//! A run knows the total size of its records. After it is trimmed, its size is estimated from the
//! average entry size, until a purge finds it unchanged or several purges have used the estimate.
//! The exact size is then read once from the record headers ([`Positions::measure`]). For a mapped
//! run that lost a prefix, only the headers of that prefix are read, if it is shorter than the
//! rest.
//!
//! Mapped bytes are not trusted: readers compare each record's label with the entry that they
//! looked up.

use std::ops::Range;
use std::sync::Arc;

use thin_vec::ThinVec;

use crate::Lsn;
use crate::util::prefetch::{LINE, prefetch};
pub(super) use run::{Adjacent, Counted, SegmentPositions, Slice, Width, Written};
use run::{Run, Uncounted};

/// The accuracy required of record sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Accuracy {
    /// Exact, reading record headers where necessary.
    Exact,
    /// Estimate a trimmed run from its average entry size. Measure it once it has stopped changing,
    /// or after several estimates. The runs of busy groups are trimmed repeatedly and soon
    /// disappear, so measuring them would be wasted.
    ExactIfStable,
    /// Always estimate a trimmed run from its average entry size.
    Estimate,
}

/// The caller of [`Positions::measure`] adds a piece for the group's State, and one for its keys.
const OTHER_PIECES: usize = 2;

/// The positions of a group's entries, from its first index to its last.
#[derive(Clone, Debug, Default)]
pub(super) struct Positions {
    /// The run (range of consecutive entries) that appends extend. It is stored inline, since most
    /// groups have no other.
    last: Option<Run>,
    earlier: ThinVec<Run>,
}

impl Positions {
    /// The index of the first entry, if any.
    pub(super) fn first(&self) -> Option<u64> {
        self.runs().next().map(|run| run.first)
    }

    /// The index after the last entry, if any.
    pub(super) fn end(&self) -> Option<u64> {
        self.last.as_ref().map(Run::end)
    }

    fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> + Clone {
        self.earlier.iter().chain(&self.last)
    }

    /// Calls `change` on a list of all runs, including the last.
    fn change<T>(&mut self, change: impl FnOnce(&mut ThinVec<Run>) -> T) -> T {
        self.earlier.reserve_exact(1);
        self.earlier.extend(self.last.take());
        let changed = change(&mut self.earlier);
        self.last = self.earlier.pop();
        if self.earlier.is_empty() {
            // Free the empty list's allocation, which would be as large as the rest of the group.
            self.earlier = ThinVec::new();
        }
        changed
    }

    /// The first missing index between the first and the last entry.
    pub(super) fn gap(&self) -> Option<u64> {
        let pairs = self.runs().zip(self.runs().skip(1));
        pairs.map(|(a, b)| (a.end(), b.first)).find(|(end, first)| end != first).map(|(end, _)| end)
    }

    /// The indexes in `[lo, hi)` that have an entry.
    pub(super) fn overlaps(&self, lo: u64, hi: u64) -> impl Iterator<Item = Range<u64>> + '_ {
        let start = self.run_of(lo).unwrap_or(0);
        let runs = self.runs().skip(start).take_while(move |run| run.first < hi);
        runs.map(move |run| run.first.max(lo)..run.end().min(hi)).filter(|range| !range.is_empty())
    }

    /// The position of the entry at `index`.
    pub(super) fn lsn(&self, index: u64) -> Option<Lsn> {
        self.run_at(index).and_then(|run| run.lsn(index))
    }

    /// The first LSN of the segment whose mapped summary holds the position of entry `index`.
    pub(super) fn summarized_in(&self, index: u64) -> Option<Lsn> {
        self.run_at(index).and_then(Run::summarized_in)
    }

    /// Whether none of these entries has its position in a segment's mapped summary.
    pub(super) fn are_in_memory(&self, range: &Range<u64>) -> bool {
        let runs = self.runs().skip(self.run_of(range.start).unwrap_or(0));
        let mut touched = runs.take_while(|run| run.first < range.end);
        range.is_empty() || touched.all(|run| run.summarized_in().is_none())
    }

    /// A lower bound on the LSNs of all entries, in the same segment as the lowest.
    pub(super) fn lowest(&self) -> Option<Lsn> {
        self.runs().filter_map(Run::lowest).min()
    }

    /// Appends to `out` the positions of the entries in `[lo, hi)`, up to the first missing one.
    pub(super) fn copy(&self, lo: u64, hi: u64, out: &mut Vec<Lsn>) {
        let Some(start) = self.run_of(lo) else { return };
        let mut next = lo;
        for run in self.runs().skip(start) {
            if next >= hi || next < run.first {
                return;
            }
            next += run.copy(next, hi, out);
            if next < hi.min(run.end()) {
                return;
            }
        }
    }

    /// The first index of the shortest suffix of runs with at least `bytes` in total; `None` if all
    /// runs together are smaller. Runs of unknown size count as empty.
    pub(super) fn newest(&self, bytes: u64) -> Option<u64> {
        let mut sum = 0u64;
        self.runs().rev().find_map(|run| {
            sum = sum.saturating_add(run.bytes().unwrap_or(0));
            (sum >= bytes).then_some(run.first)
        })
    }

    /// An estimate of the size of the entries up to `index`. Runs of unknown size count as empty.
    pub(super) fn bytes_up_to(&self, index: u64) -> u64 {
        let mut sum = 0;
        for run in self.runs().take_while(|run| run.first <= index) {
            let bytes = run.about().unwrap_or(0);
            sum += if run.end() - 1 <= index {
                bytes
            } else {
                bytes / (run.end() - run.first) * (index + 1 - run.first)
            };
        }
        sum
    }

    /// The entries with records in `lsns`: index and position, ascending by index.
    pub(super) fn within(&self, lsns: &Range<Lsn>) -> Vec<(u64, Lsn)> {
        let runs = self.runs().filter(|run| run.touches(lsns));
        let all = runs.flat_map(|run| {
            // A mapped run belongs to its segment even if a corrupt position points elsewhere.
            let is_within = |lsn: &Lsn| lsns.contains(&run.summarized_in().unwrap_or(*lsn));
            (run.first..run.end())
                .filter_map(move |index| run.lsn(index).filter(is_within).map(|lsn| (index, lsn)))
        });
        all.collect()
    }

    /// The record sizes per segment, as pairs of an LSN in the segment and a byte count. `bounds`
    /// are the first LSNs of the segments, ascending. If some sizes are known neither to the runs
    /// nor to `counted`, `Err` lists the records that must be measured first.
    pub(super) fn measure(
        &mut self,
        bounds: &[Lsn],
        counted: &Counted,
        accuracy: Accuracy,
    ) -> std::result::Result<Vec<(Lsn, u64)>, Vec<Uncounted>> {
        self.split_at(bounds);
        let mut pieces = Vec::with_capacity(self.earlier.len() + 1 + OTHER_PIECES);
        let mut uncounted = Vec::new();
        for run in self.earlier.iter_mut().chain(&mut self.last) {
            let about = match accuracy {
                Accuracy::Exact => None,
                Accuracy::ExactIfStable if run.is_stable() => None,
                Accuracy::ExactIfStable | Accuracy::Estimate => run.about(),
            };
            if about.is_none() {
                uncounted.extend(run.resolve_size(counted));
            }
            pieces.extend(run.lowest().zip(about.or_else(|| run.bytes())));
        }
        if !uncounted.is_empty() {
            return Err(uncounted);
        }
        if accuracy == Accuracy::ExactIfStable {
            self.earlier.iter_mut().chain(&mut self.last).for_each(Run::note_seen);
        }
        Ok(pieces)
    }

    /// Like [`Positions::measure`], but reads nothing, and returns upper bounds.
    pub(super) fn upper_bounds<'a>(&'a mut self, bounds: &'a [Lsn]) -> impl Iterator<Item = (Lsn, u64)> + 'a {
        self.split_at(bounds);
        self.runs().filter_map(|run| {
            let lowest = run.lowest()?;
            if let Some(bytes) = run.bytes() {
                return Some((lowest, bytes));
            }
            let segment_end = bounds.get(bounds.partition_point(|bound| *bound <= lowest));
            // A relocation can put a run's later entries before its first.
            let to_end = segment_end.zip(run.lsns().min()).and_then(|(end, start)| end.distance_from(start));
            let known = to_end.into_iter().chain(run.untrimmed_bytes()).min();
            Some((lowest, known.unwrap_or(u32::MAX.into())))
        })
    }

    /// Splits runs that extend over the end of a segment.
    fn split_at(&mut self, bounds: &[Lsn]) {
        if !self.runs().any(|run| run.crossing(bounds).is_some()) {
            return;
        }
        self.change(|runs| {
            let mut n = 0;
            while let Some(run) = runs.get(n) {
                if let Some(index) = run.crossing(bounds)
                    && let (Some(low), Some(high)) = (run.part(0, index), run.part(index, u64::MAX))
                {
                    runs.insert(n + 1, high);
                    if let Some(run) = runs.get_mut(n) {
                        *run = low;
                    }
                }
                n += 1;
            }
        });
    }

    /// Adds a run (the positions of consecutive entries) after the existing runs.
    fn add(&mut self, run: Run) {
        if let Some(before) = self.last.replace(run) {
            if self.earlier.is_empty() {
                self.earlier.reserve_exact(1);
            }
            self.earlier.push(before);
        }
    }

    /// The number of the run that has the entry at `index`, if there is one.
    fn run_of(&self, index: u64) -> Option<usize> {
        match &self.last {
            Some(last) if last.first <= index => Some(self.earlier.len()),
            _ => run_of(&self.earlier, index),
        }
    }

    fn run_at(&self, index: u64) -> Option<&Run> {
        let last = self.last.as_ref().filter(|last| last.first <= index);
        last.or_else(|| self.earlier.get(run_of(&self.earlier, index)?))
    }

    /// Adds entries after the last one.
    #[inline]
    pub(super) fn push(&mut self, entries: Adjacent<'_>) {
        let mut rest = self.last.as_mut().map_or(entries, |run| run.take(entries));
        while let Some((run, more)) = Run::begin(rest) {
            self.add(run);
            rest = more;
        }
    }

    /// The memory address that [`Positions::push`] would write, for prefetching.
    #[inline]
    pub(super) fn address_of_next(&self) -> Option<usize> {
        self.last.as_ref()?.address_of_next()
    }

    /// Prefetches a fixed number of runs, about as many as a quiet group has in a log of a few
    /// segments. The list stores its length beside the runs, so reading it would be a cache miss.
    pub(super) fn prefetch_runs(&self) {
        const RUNS: usize = 8;
        let start = self.earlier.as_ptr().addr();
        (0..RUNS * size_of::<Run>()).step_by(LINE).for_each(|at| prefetch(start.wrapping_add(at)));
    }

    /// Adds the entries after the last one whose positions are in a segment summary's position
    /// array.
    pub(super) fn push_mapped(&mut self, slice: Slice, from: &Arc<SegmentPositions>) {
        if slice.count > 0 {
            self.add(Run::mapped(slice, from));
        }
    }

    /// Sets new positions of existing entries. Consecutive ones are kept together.
    pub(super) fn relocate(&mut self, entries: &[Written]) {
        let mut run: Option<Run> = None;
        for entry in entries {
            let rest = run.as_mut().map_or(entry.alone(), |run| run.take(entry.alone()));
            if let Some((next, _)) = Run::begin(rest)
                && let Some(full) = run.replace(next)
            {
                self.place(full);
            }
        }
        if let Some(last) = run {
            self.place(last);
        }
    }

    /// Sets the positions of entries, known or not, to those in a segment summary's position array.
    pub(super) fn place_mapped(&mut self, slice: Slice, from: &Arc<SegmentPositions>) {
        if slice.count > 0 {
            self.place(Run::mapped(slice, from));
        }
    }

    fn place(&mut self, placed: Run) {
        let lo = placed.first;
        let hi = placed.end();
        self.change(|runs| {
            let start = runs.partition_point(|run| run.end() <= lo);
            let stop = runs.partition_point(|run| run.first < hi).max(start);
            let covered: Vec<Run> = runs.drain(start..stop).collect();
            let below = covered.first().and_then(|run| run.part(0, lo));
            let above = covered.last().and_then(|run| run.part(hi, u64::MAX));
            for run in above.into_iter().chain([placed]).chain(below) {
                runs.insert(start, run);
            }
        });
    }

    /// Removes `index` and everything after it.
    pub(super) fn cut_from(&mut self, index: u64) {
        while self.last.as_ref().is_some_and(|run| run.first >= index) {
            self.last = self.earlier.pop();
        }
        if let Some(back) = &mut self.last
            && index < back.end()
        {
            back.cut_from(index);
        }
    }

    /// Removes everything before `index`.
    pub(super) fn drop_below(&mut self, index: u64) {
        if self.end().is_some_and(|end| end <= index) {
            self.clear();
        }
        let gone = self.earlier.iter().take_while(|run| run.end() <= index).count();
        self.earlier.drain(..gone);
        if let Some(front) = self.earlier.first_mut().or(self.last.as_mut())
            && front.first < index
            && let Some(part) = front.part(index, u64::MAX)
        {
            *front = part;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Positions::default();
    }

    /// Replaces the in-memory positions of one segment's entries by a slice of the segment's own
    /// array. Positions that the array does not confirm stay as they are.
    pub(super) fn adopt(&mut self, slice: Slice, from: &Arc<SegmentPositions>) {
        self.change(|runs| adopt(runs, slice, from));
    }

    /// Moves the entries of `slice` that are in the segment of `original` to their positions in
    /// `shrunk`, the array of that segment's replacement.
    pub(super) fn rebind(
        &mut self,
        slice: Slice,
        original: &SegmentPositions,
        shrunk: &Arc<SegmentPositions>,
    ) {
        let array = Run::mapped(slice, shrunk);
        let start = self.run_of(slice.first).unwrap_or(0);
        let runs = self.runs().skip(start).take_while(|run| run.first < array.end());
        let indexes = runs.filter_map(|run| run.indexes_in(original));
        let parts: Vec<Run> = indexes.filter_map(|indexes| array.part(indexes.start, indexes.end)).collect();
        parts.into_iter().for_each(|part| self.place(part));
    }

    /// The number of positions of each run that keeps them in memory.
    #[cfg(test)]
    pub(super) fn in_memory(&self) -> impl Iterator<Item = usize> {
        self.runs().filter_map(Run::in_memory)
    }
}

fn run_of(runs: &[Run], index: u64) -> Option<usize> {
    runs.partition_point(|run| run.first <= index).checked_sub(1)
}

/// Replaces the in-memory positions in `runs` by a slice of the segment's position array, where the
/// two agree. Implements [`Positions::adopt`].
fn adopt(runs: &mut ThinVec<Run>, slice: Slice, from: &Arc<SegmentPositions>) {
    let array = Run::mapped(slice, from);
    // Begin one run early, because the adopted part may join that run.
    let start = run_of(runs, slice.first).unwrap_or(0).saturating_sub(1);
    let stop = runs.partition_point(|run| run.first < array.end()).max(start);
    let covered: Vec<Run> = runs.drain(start..stop).collect();
    let mut adopted: Vec<Run> = Vec::new();
    for run in covered {
        let found = run.indexes_in(from).map(|own| own.start.max(array.first)..own.end.min(array.end()));
        let Some(Range { start: lo, end: hi }) = found.filter(|both| !both.is_empty()) else {
            adopted.push(run);
            continue;
        };
        adopted.extend(run.part(0, lo));
        match array.part(lo, hi).filter(|_| run.is_confirmed_by(&array, lo, hi)) {
            Some(mut mapped) => {
                if (lo, hi) == (run.first, run.end()) {
                    mapped.copy_size_from(&run);
                }
                // Merge `mapped` into the previous run, if the two are adjacent in the same
                // position array.
                if !adopted.last_mut().is_some_and(|before| before.join(&mapped)) {
                    adopted.push(mapped);
                }
            }
            None => adopted.extend(run.part(lo, hi)),
        }
        adopted.extend(run.part(hi, u64::MAX));
    }
    drop(runs.splice(start..start, adopted));
    // Give trimmed runs the summary's total size, from which their own is estimated. Check the
    // array first, because entries relocated since may form a different run with the same indexes.
    let first = runs.partition_point(|run| run.first < slice.first);
    let its = runs.iter_mut().skip(first).take_while(|run| run.end() <= array.end());
    its.filter(|run| run.is_mapped_from(from) && run.bytes().is_none())
        .for_each(|run| run.copy_size_from(&array));
}

mod column;
pub(super) mod location;
pub(super) mod run;
pub(super) mod terms;
#[cfg(test)]
#[allow(clippy::cast_possible_truncation)]
mod tests;
