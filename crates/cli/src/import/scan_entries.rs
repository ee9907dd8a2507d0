//! Scans the groups' entries for the terms, configuration changes and sizes that the plan needs.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, EntryType};

use super::decode_raft_state::known;
use super::rejection_reasons::Reason;
use super::source::{Source, Span, Unread};
use crate::failure::Failure;
use crate::new_log::write_and_verify_groups::{Boundary, GroupSource as _, Run};
use crate::style;

/// Why a group was not read to its end.
#[derive(Debug, PartialEq, Eq)]
enum Stop {
    /// The group cannot be imported.
    Group(Reason),
    /// Nothing can be imported.
    All(Failure),
}

impl From<Reason> for Stop {
    fn from(reason: Reason) -> Self {
        Stop::Group(reason)
    }
}

impl From<Unread> for Stop {
    fn from(unread: Unread) -> Self {
        match unread {
            Unread::Damaged(why) => Stop::All(Failure::Damaged(why)),
            Unread::NotEntry { index, why } => Stop::Group(Reason::NotEntry { index, why }),
        }
    }
}

/// A summary of contiguous entries with non-decreasing terms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Log {
    first: u64,
    next: u64,
    /// The index and term of the first entry of each term.
    terms: Vec<Boundary>,
    /// The indexes of the configuration changes, ascending.
    changes: Vec<u64>,
    /// Length of the largest entry.
    pub(super) largest: usize,
}

/// Summarizes the entries of each of these groups, or tells why the group cannot be imported.
pub(super) fn scan(source: &Source, groups: &[u64]) -> Result<BTreeMap<u64, Result<Log, Reason>>, Failure> {
    let mut logs: BTreeMap<_, _> = groups.iter().map(|group| (*group, Ok(Log::default()))).collect();
    let whole = |&group: &u64| source.span(group).map(|span| Run { group, indexes: span.first..=span.last });
    let runs: Vec<Run> = groups.iter().filter_map(whole).collect();
    let bar = style::bar(runs.iter().map(Run::entries).sum(), "entries read");
    for run in source.in_read_order(runs) {
        bar.inc(run.entries());
        let Some(Ok(log)) = logs.get_mut(&run.group) else { continue };
        match log.read(source, &run) {
            Ok(()) => {}
            Err(Stop::Group(reason)) => {
                logs.insert(run.group, Err(reason));
            }
            Err(Stop::All(failure)) => return Err(failure),
        }
    }
    bar.finish_and_clear();
    Ok(logs)
}

impl Log {
    fn read(&mut self, source: &Source, run: &Run) -> Result<(), Stop> {
        for some in source.entries(run.group, run.indexes.clone()) {
            for entry in some? {
                self.push(&entry)?;
            }
        }
        Ok(())
    }

    /// Adds an entry; raft-engine has checked its index.
    pub(super) fn push(&mut self, entry: &Entry) -> Result<(), Reason> {
        let index = entry.index;
        let term = entry.term;
        known(entry).map_err(|why| Reason::NotEntry { index, why: why.to_string() })?;
        let before = self.terms.last().map_or(0, |start| start.term);
        // Terms start at 1.
        if term < before.max(1) {
            return Err(Reason::TermFalls { index, term, before: before.max(1) });
        }
        if term > before {
            self.terms.push(Boundary { index, term });
        }
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.changes.push(index);
        }
        if self.is_empty() {
            self.first = index;
        }
        self.largest = self.largest.max(entry.data.len() + entry.context.len());
        self.next = index.saturating_add(1);
        Ok(())
    }

    fn is_empty(&self) -> bool {
        self.next == 0
    }

    pub(super) fn span(&self) -> Option<Span> {
        self.next.checked_sub(1).map(|last| Span { first: self.first, last })
    }

    pub(super) fn term(&self, index: u64) -> Option<u64> {
        let Span { first, last } = self.span()?;
        let run = self.terms.iter().rev().find(|start| start.index <= index);
        run.filter(|_| (first..=last).contains(&index)).map(|start| start.term)
    }

    /// The first entry above `index` that changes members.
    pub(super) fn change_above(&self, index: u64) -> Option<u64> {
        self.changes.iter().copied().find(|change| *change > index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(terms: &[(u64, u64)]) -> Result<Log, Reason> {
        let mut log = Log::default();
        for (index, term) in terms {
            let mut entry = Entry::default();
            entry.index = *index;
            entry.term = *term;
            log.push(&entry)?;
        }
        Ok(log)
    }

    #[test]
    fn terms_are_known_from_first_to_last() {
        let log = log(&[(5, 2), (6, 2), (7, 4)]).unwrap();
        assert_eq!(log.span(), Some(Span { first: 5, last: 7 }));
        let terms: Vec<_> = (4..=8).map(|index| log.term(index)).collect();
        assert_eq!(terms, [None, Some(2), Some(2), Some(4), None]);
        assert_eq!(Log::default().span(), None);
    }

    #[test]
    fn a_decreasing_term_and_term_0_are_rejected() {
        assert_eq!(log(&[(5, 2), (6, 1)]), Err(Reason::TermFalls { index: 6, term: 1, before: 2 }));
        assert_eq!(log(&[(1, 0)]), Err(Reason::TermFalls { index: 1, term: 0, before: 1 }));
    }
}
