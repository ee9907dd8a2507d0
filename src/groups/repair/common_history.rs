//! Compares the terms of a group that has holes with those of a source.
//!
//! A log that has an entry of some term equals the log of that term's leader up to that entry. So
//! two logs that both have an entry of one term are equal up to the lower of the two indexes.
//!
//! ```text
//!  index    1 2 3 4 5 6
//!  ours     1 1 ? ? ? 2
//!  theirs   1 1 2 2 3 3     both have term 2, so they are equal up to index 4; index 5 conflicts
//! ```

use std::ops::Range;

use super::runs::{Run, Runs};

/// The terms of a source's entries, and of the last entry that it has purged.
pub(super) struct SourceTerms<'a> {
    indexes: Range<u64>,
    term: &'a dyn Fn(u64) -> Option<u64>,
}

impl<'a> SourceTerms<'a> {
    pub(super) fn new(entries: Range<u64>, term: &'a dyn Fn(u64) -> Option<u64>) -> SourceTerms<'a> {
        SourceTerms { indexes: entries.start.saturating_sub(1)..entries.end, term }
    }

    fn at(&self, index: u64) -> Option<u64> {
        (self.term)(index)
    }

    pub(super) fn are_sorted(&self) -> bool {
        self.indexes.clone().filter_map(self.term).is_sorted()
    }

    /// The first index with a term above `term`, or else the end. The terms must be sorted.
    fn end_of_term(&self, term: u64) -> u64 {
        let mut candidates = self.indexes.clone();
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            if self.at(middle) > Some(term) {
                candidates.end = middle;
            } else {
                candidates.start = middle + 1;
            }
        }
        candidates.start
    }
}

/// The remains of our log.
pub(super) struct OurTerms<'a> {
    pub(super) runs: &'a Runs,
    /// The index at which the log begins.
    pub(super) first: u64,
    /// Whether the terms name leaders. Otherwise only the terms at the same index prove anything.
    pub(super) has_leaders: bool,
    /// If a gap may have moved the log's end: the epoch of the records after the last gap.
    pub(super) epoch_after_gaps: Option<usize>,
}

/// The part of a source that belongs into our log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CommonHistory {
    /// The source's entries belong into our log up to this index.
    pub(super) end: u64,
    /// Our entries from this index on are discarded, because the source's have replaced them.
    pub(super) replaced_from: Option<u64>,
}

/// Our entries give way only if a gap follows all of them, and the source is more up to date by
/// Raft's rule.
pub(super) fn common_history(ours: &OurTerms<'_>, theirs: &SourceTerms<'_>) -> CommonHistory {
    let Comparison { equal_end, conflict } = compare(ours.runs, ours.first, theirs, ours.has_leaders);
    let last_run = ours.runs.iter().next_back();
    let our_end = last_run.map_or(ours.first, |run| run.indexes.end);
    let their_end = theirs.indexes.end;
    let Some(conflict) = conflict else {
        let end = if ours.epoch_after_gaps.is_some() { their_end } else { their_end.min(our_end) };
        return CommonHistory { end, replaced_from: None };
    };
    debug_assert!((equal_end..our_end).contains(&conflict), "{conflict} is outside {equal_end}..{our_end}");
    let mut conflicting = ours.runs.iter().filter(|run| run.indexes.end > conflict);
    let precede_a_gap = conflicting.all(|run| Some(run.slot.epoch) < ours.epoch_after_gaps);
    let our_progress = (last_run.map(|run| run.slot.term), our_end);
    let their_progress = (theirs.at(their_end.saturating_sub(1)), their_end);
    if precede_a_gap && their_progress > our_progress {
        return CommonHistory { end: their_end, replaced_from: Some(conflict) };
    }
    CommonHistory { end: equal_end, replaced_from: None }
}

/// The result of comparing the terms of two logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Comparison {
    /// Below this index, the source has the entries that our log had.
    equal_end: u64,
    /// The first index from `equal_end` on at which the logs are known to differ.
    conflict: Option<u64>,
}

impl Comparison {
    /// A match overrides all earlier conflicts, because those entries of ours were replaced within
    /// a gap.
    fn prove_equal(&mut self, end: u64) {
        debug_assert!(end >= self.equal_end, "{self:?} shrinks to {end}");
        self.equal_end = end;
        self.conflict = None;
    }

    fn add_conflict(&mut self, index: u64) {
        debug_assert!(index >= self.equal_end, "{self:?} has a conflict at {index}");
        if self.conflict.is_none_or(|known| index < known) {
            self.conflict = Some(index);
        }
    }

    /// The source may leave the run's term before the run begins, for example within our hole.
    fn compare_before(&mut self, run: &Run, theirs: &SourceTerms<'_>) {
        let term_end = theirs.end_of_term(run.slot.term);
        if term_end < self.equal_end || term_end > run.indexes.start {
            return;
        }
        if term_end > 0 && theirs.at(term_end - 1) == Some(run.slot.term) {
            self.prove_equal(term_end);
        }
        // An entry of a later term cannot precede the run.
        if term_end < theirs.indexes.end {
            self.add_conflict(term_end);
        }
    }

    fn compare_within(&mut self, run: &Run, theirs: &SourceTerms<'_>) {
        let start = run.indexes.start.max(theirs.indexes.start);
        let end = run.indexes.end.min(theirs.indexes.end);
        for index in start..end {
            if theirs.at(index) == Some(run.slot.term) {
                self.prove_equal(index + 1);
            } else {
                self.add_conflict(index);
            }
        }
    }
}

fn compare(ours: &Runs, first: u64, theirs: &SourceTerms<'_>, has_leaders: bool) -> Comparison {
    let mut comparison = Comparison { equal_end: first, conflict: None };
    for run in ours.iter() {
        if has_leaders {
            comparison.compare_before(run, theirs);
        }
        comparison.compare_within(run, theirs);
    }
    comparison
}

#[cfg(test)]
mod tests {
    use super::super::runs::{Origin, Slot};
    use super::*;

    const HOLE: u64 = 0;

    /// Both logs begin at index 0.
    fn compare_terms(ours: &[u64], theirs: &[u64], has_leaders: bool) -> Comparison {
        let mut runs = Runs::default();
        for (index, &term) in (0..).zip(ours) {
            if term != HOLE {
                runs.set(index, Slot { term, origin: Origin::Own, epoch: 0 });
            }
        }
        let term = |index| theirs.get(usize::try_from(index).unwrap()).copied();
        compare(&runs, 0, &SourceTerms::new(0..theirs.len() as u64, &term), has_leaders)
    }

    #[test]
    fn a_common_term_proves_a_part_of_a_hole_only_if_terms_name_leaders() {
        let ours = [1, 1, HOLE, HOLE, HOLE, 2];
        let theirs = [1, 1, 2, 2, 3, 3];
        assert_eq!(compare_terms(&ours, &theirs, true), Comparison { equal_end: 4, conflict: Some(4) });
        assert_eq!(compare_terms(&ours, &theirs, false), Comparison { equal_end: 2, conflict: Some(5) });
    }

    #[test]
    fn a_match_after_a_hole_overrides_a_conflict_before_it() {
        let found = compare_terms(&[1, 1, HOLE, 2], &[1, 2, 2, 2], true);
        assert_eq!(found, Comparison { equal_end: 4, conflict: None });
    }

    /// Our first three entries precede the only gap.
    fn history(ours: &[u64], theirs: &[u64], is_end_unknown: bool) -> (u64, Option<u64>) {
        let mut runs = Runs::default();
        for (index, &term) in (0..).zip(ours) {
            runs.set(index, Slot { term, origin: Origin::Own, epoch: usize::from(index >= 3) });
        }
        let epoch_after_gaps = is_end_unknown.then_some(1);
        let ours = OurTerms { runs: &runs, first: 0, has_leaders: true, epoch_after_gaps };
        let term = |index| theirs.get(usize::try_from(index).unwrap()).copied();
        let found = common_history(&ours, &SourceTerms::new(0..theirs.len() as u64, &term));
        (found.end, found.replaced_from)
    }

    #[test]
    fn our_entries_give_way_only_before_a_gap_and_to_a_more_recent_log() {
        assert_eq!(history(&[1, 1, 1], &[1, 2], true), (2, Some(1)));
        assert_eq!(history(&[1, 1, 1], &[1, 2], false), (1, None), "the end is known");
        assert_eq!(history(&[1, 1, 1, 1], &[1, 2], true), (1, None), "an entry follows the gap");
        assert_eq!(history(&[1, 3, 3], &[1, 2, 2, 2], true), (1, None), "the source is outdated");
    }

    #[test]
    fn a_source_extends_our_log_only_if_its_end_is_unknown() {
        assert_eq!(history(&[1, 1], &[1, 1, 2], true), (3, None));
        assert_eq!(history(&[1, 1], &[1, 1, 2], false), (2, None));
    }

    /// All logs of up to five entries whose terms do not decrease.
    fn all_logs() -> Vec<Vec<u64>> {
        let mut logs = vec![Vec::new()];
        let mut next = 0;
        while logs[next].len() < 5 {
            for term in logs[next].last().copied().unwrap_or(1)..=3 {
                logs.push([&logs[next][..], &[term]].concat());
            }
            next += 1;
        }
        logs
    }

    /// The length of the prefix that ends with the last entry of a term that both logs have.
    fn proven_by_terms(ours: &[u64], theirs: &[u64]) -> usize {
        let end = |log: &[u64], term| log.iter().rposition(|it| *it == term).map_or(0, |at| at + 1);
        (1..=3).map(|term| end(ours, term).min(end(theirs, term))).max().unwrap()
    }

    #[test]
    fn exactly_the_provable_prefix_is_equal_in_all_small_logs() {
        let logs = all_logs();
        for (ours, theirs) in logs.iter().flat_map(|ours| logs.iter().map(move |theirs| (ours, theirs))) {
            let common = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
            if proven_by_terms(ours, theirs) > common {
                // No leader writes two different logs.
                continue;
            }
            for holes in 0..1 << ours.len() {
                let hide = |(at, term): (usize, &u64)| if holes >> at & 1 == 1 { HOLE } else { *term };
                let remains: Vec<u64> = ours.iter().enumerate().map(hide).collect();
                let found = compare_terms(&remains, theirs, true);
                let case = format!("{remains:?} of {ours:?} and {theirs:?}: {found:?}");
                assert_eq!(found.equal_end, proven_by_terms(&remains, theirs) as u64, "{case}");
                if let Some(conflict) = found.conflict {
                    assert!((common..ours.len()).contains(&usize::try_from(conflict).unwrap()), "{case}");
                }
            }
        }
    }
}
