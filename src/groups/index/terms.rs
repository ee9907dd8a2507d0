//! The terms of a range of entries, run-length encoded because a group has few terms and many
//! entries.

use thin_vec::ThinVec;

use super::column::Column;

/// This many runs are packed together.
const PACK: usize = if cfg!(test) { 4 } else { 512 };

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

    fn len(&self) -> usize {
        self.len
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
}

/// One run, or several in their compact form.
#[derive(Clone, Debug)]
enum Runs {
    One(TermRun),
    Packed { first: u64, runs: Box<PackedRuns> },
}

impl Runs {
    fn packed(runs: &[TermRun]) -> Runs {
        let runs = Box::new(PackedRuns::of(runs));
        Runs::Packed { first: runs.run(0).first, runs }
    }

    fn first(&self) -> u64 {
        match self {
            Runs::One(TermRun { first, .. }) | Runs::Packed { first, .. } => *first,
        }
    }

    /// The term at `index`, which is not before the first run.
    fn term(&self, index: u64) -> u64 {
        match self {
            Runs::One(run) => run.term,
            Runs::Packed { runs, .. } => runs.run(runs.position(index)).term,
        }
    }

    fn iter(&self) -> impl Iterator<Item = TermRun> + '_ {
        let len = match self {
            Runs::One(_) => 1,
            Runs::Packed { runs, .. } => runs.len(),
        };
        (0..len).map(move |n| match self {
            Runs::One(run) => *run,
            Runs::Packed { runs, .. } => runs.run(n),
        })
    }

    /// Removes everything before `index`, which is not after the last run's end.
    fn drop_below(&mut self, index: u64) {
        match self {
            Runs::One(run) => run.first = index.max(run.first),
            Runs::Packed { first, .. } if index <= *first => {}
            Runs::Packed { runs, .. } => {
                let kept = (runs.position(index)..runs.len()).map(|n| runs.run(n));
                let kept: Vec<TermRun> =
                    kept.map(|run| TermRun { first: run.first.max(index), ..run }).collect();
                *self = Runs::packed(&kept);
            }
        }
    }
}

/// The first index and the term of each run of consecutive entries with the same term. The owner
/// tracks the range of valid indexes and queries only within it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Terms {
    /// The newest run of entries with the same term, which is usually the only one. It is stored
    /// inline because every append reads it.
    last: Option<TermRun>,
    /// Packed runs, followed by fewer than [`PACK`] single ones.
    earlier: ThinVec<Runs>,
}

impl Terms {
    /// Sets the term of the entry after the last one.
    #[inline]
    pub(in crate::groups) fn push(&mut self, index: u64, term: u64) {
        if self.last.is_none_or(|last| last.term != term)
            && let Some(before) = self.last.replace(TermRun { first: index, term })
        {
            self.push_earlier(before);
        }
    }

    #[inline(never)]
    fn push_earlier(&mut self, run: TermRun) {
        // The default growth would allocate four runs.
        if self.earlier.is_empty() {
            self.earlier.reserve_exact(1);
        }
        self.earlier.push(Runs::One(run));
        if let Some(start) = self.earlier.len().checked_sub(PACK)
            && let Some(Runs::One(_)) = self.earlier.get(start)
        {
            let runs: Vec<TermRun> = self.earlier.iter().skip(start).flat_map(Runs::iter).collect();
            self.earlier.truncate(start);
            self.earlier.push(Runs::packed(&runs));
        }
    }

    fn pop_earlier(&mut self) -> Option<TermRun> {
        let popped = self.earlier.pop()?;
        let mut runs = popped.iter();
        let mut last = runs.next()?;
        for next in runs {
            self.earlier.push(Runs::One(last));
            last = next;
        }
        Some(last)
    }

    /// Sets the terms of the entries in `[first, end)` to these runs, the first of which begins at
    /// `first`; all others keep theirs. During replay there may be gaps between entries, where no
    /// term is known.
    pub(in crate::groups) fn put(&mut self, first: u64, end: u64, runs: &[TermRun]) {
        let after = self.get(end);
        let mut merged = Terms::default();
        for run in self.runs().filter(|run| run.first < first).chain(runs.iter().copied()) {
            merged.push(run.first, run.term);
        }
        if let Some(after) = after {
            merged.push(end, after);
        }
        for run in self.runs().filter(|run| run.first > end) {
            merged.push(run.first, run.term);
        }
        *self = merged;
    }

    /// The term at `index`.
    pub(crate) fn get(&self, index: u64) -> Option<u64> {
        let TermRun { first, term } = self.last?;
        if first <= index {
            return Some(term);
        }
        let after = self.earlier.partition_point(|runs| runs.first() <= index);
        self.earlier.get(after.checked_sub(1)?).map(|runs| runs.term(index))
    }

    /// The term of the last entry.
    pub(in crate::groups) fn last(&self) -> Option<u64> {
        self.last.map(|run| run.term)
    }

    /// Removes `index` and everything after it.
    pub(in crate::groups) fn cut_from(&mut self, index: u64) {
        while self.last.is_some_and(|run| run.first >= index) {
            self.last = self.pop_earlier();
        }
    }

    /// Removes everything before `index`, which is in the range or right after its end.
    pub(in crate::groups) fn drop_below(&mut self, index: u64) {
        let Some(last) = &mut self.last else { return };
        if last.first <= index {
            last.first = index;
            self.earlier = ThinVec::new();
            return;
        }
        let gone = self.earlier.iter().skip(1).take_while(|runs| runs.first() <= index).count();
        self.earlier.drain(..gone);
        if let Some(runs) = self.earlier.first_mut() {
            runs.drop_below(index);
        }
    }

    pub(in crate::groups) fn clear(&mut self) {
        *self = Terms::default();
    }

    /// The runs of entries with the same term.
    pub(in crate::groups) fn runs(&self) -> impl Iterator<Item = TermRun> + '_ {
        self.earlier.iter().flat_map(Runs::iter).chain(self.last)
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

    /// Terms wrap, so they also fall.
    fn rises() -> impl Strategy<Value = u64> {
        prop_oneof![8 => 0u64..3, 2 => 0u64..1000, 1 => any::<u64>()]
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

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
