//! The terms of a range of entries, run-length encoded because a group has few terms and many
//! entries.

use thin_vec::ThinVec;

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

/// The first index and the term of each run of consecutive entries with the same term. The owner
/// tracks the range of valid indexes and queries only within it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Terms {
    /// The newest run of entries with the same term, which is usually the only one. It is stored
    /// inline because every append reads it.
    last: Option<TermRun>,
    earlier: ThinVec<TermRun>,
}

impl Terms {
    /// Sets the term of the entry after the last one.
    #[inline]
    pub(in crate::groups) fn push(&mut self, index: u64, term: u64) {
        if self.last.is_none_or(|last| last.term != term)
            && let Some(before) = self.last.replace(TermRun { first: index, term })
        {
            // The default growth would allocate four runs.
            if self.earlier.is_empty() {
                self.earlier.reserve_exact(1);
            }
            self.earlier.push(before);
        }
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
        let after = self.earlier.partition_point(|run| run.first <= index);
        self.earlier.get(after.checked_sub(1)?).map(|run| run.term)
    }

    /// The term of the last entry.
    pub(in crate::groups) fn last(&self) -> Option<u64> {
        self.last.map(|run| run.term)
    }

    /// Removes `index` and everything after it.
    pub(in crate::groups) fn cut_from(&mut self, index: u64) {
        while self.last.is_some_and(|run| run.first >= index) {
            self.last = self.earlier.pop();
        }
    }

    /// Removes everything before `index`, which is in the range or right after its end.
    pub(in crate::groups) fn drop_below(&mut self, index: u64) {
        let gone = self.runs().skip(1).take_while(|run| run.first <= index).count();
        self.earlier.drain(..gone);
        if self.earlier.is_empty() {
            self.earlier = ThinVec::new();
        }
        if let Some(run) = self.earlier.first_mut().or(self.last.as_mut()) {
            run.first = index.max(run.first);
        }
    }

    pub(in crate::groups) fn clear(&mut self) {
        *self = Terms::default();
    }

    /// The runs of entries with the same term.
    pub(in crate::groups) fn runs(&self) -> impl Iterator<Item = TermRun> + '_ {
        self.earlier.iter().copied().chain(self.last)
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

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn runs_match_a_list_of_terms(
            ops in proptest::collection::vec((0u8..4, 0u64..20, 0u64..3), 1..60),
        ) {
            let mut first = 1u64;
            let mut list: Vec<u64> = Vec::new();
            let mut terms = Terms::default();
            for (op, at, rise) in ops {
                let end = first + list.len() as u64;
                match op {
                    0 | 1 => {
                        let term = list.last().copied().unwrap_or(1) + rise / 2;
                        terms.push(end, term);
                        list.push(term);
                    }
                    2 => {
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
            }
        }
    }
}
