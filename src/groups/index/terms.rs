//! The terms of a range of entries, run-length encoded because a group has few terms and many
//! entries.

use std::ops::Range;

use thin_vec::ThinVec;

use super::column::Column;

/// The most runs that are packed together. A pack has 88 bytes of overhead, and a loose run takes
/// 16 bytes.
const PACK: usize = if cfg!(test) { 4 } else { 256 };

/// The start of a run of consecutive entries with the same term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct TermRun {
    pub(in crate::groups) first: u64,
    pub(in crate::groups) term: u64,
}

#[cfg(test)]
impl TermRun {
    /// The runs with these first indexes and terms.
    pub(in crate::groups) fn all(runs: &[(u64, u64)]) -> Vec<TermRun> {
        runs.iter().map(|&(first, term)| TermRun { first, term }).collect()
    }
}

/// Consecutive runs of entries with the same term. There is at least one.
///
/// A stream stores offsets as terms, so each record with several messages is a run of its own. Its
/// indexes and terms then rise by steps of similar size, and only the deviations need memory: none
/// if all records have equally many messages, and usually two or three bytes per record otherwise.
#[derive(Clone, Debug)]
struct PackedRuns {
    len: usize,
    firsts: Column,
    terms: Column,
}

impl PackedRuns {
    fn of(runs: &[TermRun]) -> PackedRuns {
        debug_assert!(!runs.is_empty());
        PackedRuns {
            len: runs.len(),
            firsts: Column::of(runs.iter().map(|run| run.first)),
            terms: Column::of(runs.iter().map(|run| run.term)),
        }
    }

    fn first(&self) -> u64 {
        self.firsts.get(0)
    }

    fn iter(&self) -> impl Iterator<Item = TermRun> + '_ {
        (0..self.len).map(|n| self.run(n))
    }

    fn run(&self, n: usize) -> TermRun {
        TermRun { first: self.firsts.get(n), term: self.terms.get(n) }
    }

    /// The number of the last run that begins at or before `index`; 0 if none does.
    fn position(&self, index: u64) -> usize {
        let mut lo = 0;
        let mut hi = self.len;
        while hi - lo > 1 {
            let middle = lo + (hi - lo) / 2;
            if self.firsts.get(middle) <= index {
                lo = middle;
            } else {
                hi = middle;
            }
        }
        lo
    }

    /// Removes everything before `index`, which is not after the last run's end.
    fn drop_below(&mut self, index: u64) {
        if index > self.first() {
            let kept = self.iter().skip(self.position(index));
            let kept: Vec<TermRun> = kept.map(|run| TermRun { first: run.first.max(index), ..run }).collect();
            *self = PackedRuns::of(&kept);
        }
    }
}

/// All runs of a [`Terms`] that has any, oldest first.
#[derive(Clone, Debug)]
struct Runs {
    packed: ThinVec<PackedRuns>,
    /// At most [`PACK`] runs. Only streams usually have more.
    loose: ThinVec<TermRun>,
    /// The newest run, which is usually the only one. It is stored inline because every append
    /// reads it.
    last: TermRun,
}

impl Runs {
    #[inline(never)]
    fn push(&mut self, run: TermRun) {
        if self.loose.len() == PACK {
            // Frees the loose runs' buffer, which the stream may never fill again.
            self.packed.push(PackedRuns::of(&std::mem::take(&mut self.loose)));
        }
        // The default growth would allocate four runs.
        if self.loose.is_empty() {
            self.loose.reserve_exact(1);
        }
        self.loose.push(std::mem::replace(&mut self.last, run));
    }

    /// Removes the run before the last one.
    fn pop_earlier(&mut self) -> Option<TermRun> {
        if self.loose.is_empty() {
            self.loose = self.packed.pop()?.iter().collect();
        }
        self.loose.pop()
    }

    /// The number of packs that begin at or before `index`.
    fn packs_up_to(&self, index: u64) -> usize {
        self.packed.partition_point(|pack| pack.first() <= index)
    }

    /// All runs except those in the first `packs` packs.
    fn iter_after(&self, packs: usize) -> impl Iterator<Item = TermRun> + '_ {
        let packed = self.packed.iter().skip(packs).flat_map(PackedRuns::iter);
        packed.chain(self.loose.iter().copied()).chain([self.last])
    }
}

/// The first index and the term of each run of consecutive entries with the same term. The owner
/// tracks the range of valid indexes and queries only within it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Terms(Option<Runs>);

impl Terms {
    /// Sets the term of the entry after the last one.
    #[inline]
    pub(in crate::groups) fn push(&mut self, index: u64, term: u64) {
        let run = TermRun { first: index, term };
        match &mut self.0 {
            Some(runs) if runs.last.term == term => {}
            Some(runs) => runs.push(run),
            None => self.0 = Some(Runs { packed: ThinVec::new(), loose: ThinVec::new(), last: run }),
        }
    }

    /// Sets the terms of the entries in `[first, end)` to these runs, the first of which begins at
    /// `first`; all others keep theirs. During replay there may be gaps between entries, where no
    /// term is known.
    ///
    /// Replay calls this for each relocated range, so it rebuilds only the packs around the range.
    pub(in crate::groups) fn put(&mut self, first: u64, end: u64, new: &[TermRun]) {
        let after = self.get(end).map(|term| TermRun { first: end, term });
        let merge = |mut old: Vec<TermRun>| {
            let start = old.partition_point(|run| run.first < first);
            let stop = old.partition_point(|run| run.first <= end);
            drop(old.splice(start..stop, new.iter().copied().chain(after)));
            old.dedup_by_key(|run| run.term);
            old
        };
        let Some(runs) = &mut self.0 else {
            merge(Vec::new()).iter().for_each(|run| self.push(run.first, run.term));
            return;
        };
        // Include the run before the range, which the first new run may continue.
        let start = runs.packs_up_to(first.saturating_sub(1)).saturating_sub(1);
        // Include at least one pack, so that a short range does not become a pack of its own.
        let stop = runs.packs_up_to(end).max(start + 1);
        if stop < runs.packed.len() {
            let old = runs.packed.iter().take(stop).skip(start);
            let merged = merge(old.flat_map(PackedRuns::iter).collect());
            // Packs of equal size are at least half full.
            let size = merged.len().div_ceil(merged.len().div_ceil(PACK));
            drop(runs.packed.splice(start..stop, merged.chunks(size).map(PackedRuns::of)));
            return;
        }
        let mut merged = merge(runs.iter_after(start).collect()).into_iter();
        let Some(oldest) = merged.next() else { return };
        runs.packed.truncate(start);
        runs.loose = ThinVec::new();
        runs.last = oldest;
        merged.for_each(|run| runs.push(run));
    }

    /// The term at `index`.
    pub(crate) fn get(&self, index: u64) -> Option<u64> {
        let runs = self.0.as_ref()?;
        if runs.last.first <= index {
            return Some(runs.last.term);
        }
        if let Some(n) = runs.loose.partition_point(|run| run.first <= index).checked_sub(1) {
            return runs.loose.get(n).map(|run| run.term);
        }
        let pack = runs.packed.get(runs.packs_up_to(index).checked_sub(1)?)?;
        Some(pack.run(pack.position(index)).term)
    }

    /// The term of the last entry.
    pub(in crate::groups) fn last(&self) -> Option<u64> {
        self.0.as_ref().map(|runs| runs.last.term)
    }

    /// Removes `index` and everything after it.
    pub(in crate::groups) fn cut_from(&mut self, index: u64) {
        while let Some(runs) = &mut self.0
            && runs.last.first >= index
        {
            match runs.pop_earlier() {
                Some(run) => runs.last = run,
                None => self.clear(),
            }
        }
    }

    /// Removes everything before `index`, which is in the range or right after its end.
    pub(in crate::groups) fn drop_below(&mut self, index: u64) {
        let Some(runs) = &mut self.0 else { return };
        if runs.last.first <= index {
            runs.packed = ThinVec::new();
            runs.loose = ThinVec::new();
            runs.last.first = index;
        } else if let Some(gone) = runs.loose.partition_point(|run| run.first <= index).checked_sub(1) {
            runs.packed = ThinVec::new();
            runs.loose.drain(..gone);
            if let Some(run) = runs.loose.first_mut() {
                run.first = index;
            }
        } else if let Some(gone) = runs.packs_up_to(index).checked_sub(1) {
            runs.packed.drain(..gone);
            if let Some(pack) = runs.packed.first_mut() {
                pack.drop_below(index);
            }
        }
    }

    pub(in crate::groups) fn clear(&mut self) {
        self.0 = None;
    }

    /// The runs of entries with the same term.
    pub(in crate::groups) fn runs(&self) -> impl Iterator<Item = TermRun> + '_ {
        self.0.iter().flat_map(|runs| runs.iter_after(0))
    }

    /// The indexes in this range at which a run begins.
    pub(in crate::groups) fn run_starts(&self, range: &Range<u64>) -> impl Iterator<Item = u64> {
        let near =
            self.0.iter().flat_map(|runs| runs.iter_after(runs.packs_up_to(range.start).saturating_sub(1)));
        near.map(|run| run.first)
            .skip_while(|first| *first < range.start)
            .take_while(|first| *first < range.end)
    }
}

#[cfg(test)]
#[allow(clippy::cast_possible_truncation)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn terms_put_between_others_leave_those_as_they_are() {
        let mut terms = Terms::default();
        terms.put(10, 13, &TermRun::all(&[(10, 5), (12, 6)]));
        terms.put(4, 6, &TermRun::all(&[(4, 2)]));
        terms.put(1, 4, &TermRun::all(&[(1, 1)]));
        terms.put(6, 10, &TermRun::all(&[(6, 2), (9, 5)]));
        let all: Vec<_> = (1..13).map(|i| terms.get(i).unwrap()).collect();
        assert_eq!(all, [1, 1, 1, 2, 2, 2, 2, 2, 5, 5, 5, 6]);
        assert_eq!(terms.runs().collect::<Vec<_>>(), TermRun::all(&[(1, 1), (4, 2), (9, 5), (12, 6)]));
    }

    /// Every group has one, and so does every group of a batch.
    #[test]
    fn packing_adds_nothing_to_a_group_with_few_terms() {
        assert_eq!(size_of::<Terms>(), size_of::<Option<TermRun>>() + size_of::<ThinVec<TermRun>>());
    }

    /// Terms wrap, so they also fall.
    fn rises() -> impl Strategy<Value = u64> {
        prop_oneof![8 => 0u64..3, 2 => 0u64..1000, 1 => any::<u64>()]
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn puts_match_a_map_of_terms(
            puts in proptest::collection::vec((0u64..80, proptest::collection::vec(0u64..4, 1..12)), 1..40),
        ) {
            let mut map = std::collections::BTreeMap::new();
            let mut terms = Terms::default();
            for (first, list) in puts {
                let range = first..first + list.len() as u64;
                let mut runs: Vec<_> = range.clone().zip(&list).map(|(first, &term)| TermRun { first, term }).collect();
                runs.dedup_by_key(|run| run.term);
                terms.put(range.start, range.end, &runs);
                map.extend(range.clone().zip(list));
                for (index, want) in &map {
                    prop_assert_eq!(terms.get(*index), Some(*want));
                }
                let all: Vec<_> = terms.runs().collect();
                prop_assert!(all.is_sorted_by(|a, b| a.first < b.first && a.term != b.term));
                let starts = all.iter().map(|run| run.first).filter(|first| range.contains(first));
                prop_assert!(terms.run_starts(&range).eq(starts));
            }
        }

        #[test]
        fn runs_match_a_list_of_terms(
            ops in proptest::collection::vec((0u8..12, 0u64..40, rises()), 1..120),
        ) {
            let mut first = 1u64;
            let mut list: Vec<u64> = Vec::new();
            let mut terms = Terms::default();
            for (op, at, rise) in ops {
                let end = first + list.len() as u64;
                match op {
                    0..10 => {
                        let term = list.last().copied().unwrap_or(1).wrapping_add(rise);
                        terms.push(end, term);
                        list.push(term);
                    }
                    10 => {
                        let cut = (first + at).min(end);
                        terms.cut_from(cut);
                        list.truncate((cut - first) as usize);
                    }
                    _ => {
                        let to = (first + at / 4).min(end);
                        list.drain(..(to - first) as usize);
                        first = to;
                        terms.drop_below(to);
                        if list.is_empty() {
                            terms.clear();
                        }
                    }
                }
                for (i, want) in list.iter().enumerate() {
                    prop_assert_eq!(terms.get(first + i as u64), Some(*want));
                }
                prop_assert_eq!(terms.get(first - 1), None);
                prop_assert_eq!(terms.runs().count(), list.chunk_by(|a, b| a == b).count());
            }
        }
    }
}
