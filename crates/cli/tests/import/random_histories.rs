//! Property test: for any valid Raft history written to raft-engine, the imported log has the same
//! content.

use std::collections::BTreeMap;

use crate::import_support::*;
use proptest::prelude::*;
use raft::Storage as _;
use raft::eraftpb::{ConfState, Entry, HardState};
use seawall_test_support::raft::model::Model;

#[derive(Clone, Debug)]
enum Step {
    /// Truncates up to `cut` uncommitted entries, then appends `count` entries in a term that is
    /// `rise` higher.
    Append {
        group: u64,
        cut: u64,
        entries: u64,
        rise: u64,
    },
    /// Commits this many more entries, and writes the HardState.
    Commit {
        group: u64,
        entries: u64,
    },
    /// Compacts this many committed entries.
    Compact {
        group: u64,
        entries: u64,
    },
    Purge,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let group = 1..4u64;
    prop_oneof![
        4 => (group.clone(), 0..30u64, 1..200u64, 0..3u64)
            .prop_map(|(group, cut, entries, rise)| Step::Append { group, cut, entries, rise }),
        3 => (group.clone(), 0..200u64).prop_map(|(group, entries)| Step::Commit { group, entries }),
        2 => (group, 0..150u64).prop_map(|(group, entries)| Step::Compact { group, entries }),
        1 => Just(Step::Purge),
        1 => Just(Step::Restart),
    ]
}

fn append(model: &mut Model, cut: u64, count: u64, rise: u64) -> Vec<Entry> {
    let (last, _) = model.last();
    let (term, _, commit) = model.hard;
    let from = last.saturating_sub(cut).max(commit) + 1;
    // An entry is only replaced by one of a later term.
    let term = (term + rise).max(1 + if from <= last { term } else { 0 });
    model.hard = (term, 2, commit);
    model.entries.retain(|e| e.index < from);
    let new = entries(from..=from + count - 1, term);
    model.entries.extend_from_slice(&new);
    new
}

fn hard_state(model: &Model) -> HardState {
    let (term, vote, commit) = model.hard;
    hard(term, vote, commit)
}

fn take(source: &mut Source, groups: &mut BTreeMap<u64, Model>, step: Step) {
    match step {
        Step::Append { group, cut, entries, rise } => {
            let model = groups.entry(group).or_default();
            let new = append(model, cut, entries, rise);
            source.append(group, &new);
            source.put(group, "hs", &hard_state(model));
        }
        Step::Commit { group, entries } => {
            let Some(model) = groups.get_mut(&group) else { return };
            model.hard.2 = (model.hard.2 + entries).min(model.last().0);
            source.put(group, "hs", &hard_state(model));
        }
        Step::Compact { group, entries } => {
            let Some(model) = groups.get_mut(&group) else { return };
            let index = (model.compacted.0 + entries).min(model.hard.2);
            let term = model.term(index).unwrap();
            model.compacted = (index, term);
            model.entries.retain(|e| e.index > index);
            source.put(group, "meta", &metadata(index, term, &[]));
            source.compact(group, index + 1);
        }
        Step::Purge => source.purge(),
        Step::Restart => {
            source.close();
            source.reopen();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn the_imported_log_equals_the_source(steps in proptest::collection::vec(step(), 1..40), compressed: bool) {
        let mut source = Source::compressing(if compressed { 1 << 10 } else { 0 });
        let mut groups = BTreeMap::new();
        take(&mut source, &mut groups, Step::Append { group: 1, cut: 0, entries: 1, rise: 1 });
        for step in steps {
            take(&mut source, &mut groups, step);
        }
        source.close();
        let before = contents(&source.old());
        let log = source.imported(&[&KEYS[..4], &["--voters", "1,2,3"]].concat());
        prop_assert!(source.old_files() == before, "the source changed");
        prop_assert_eq!(log.groups(), groups.keys().copied().collect::<Vec<_>>());
        for (id, model) in &groups {
            let group = log.group(*id).unwrap();
            let got = read(&log, *id);
            let differing = got.iter().zip(&model.entries).find(|(got, want)| got != want);
            prop_assert!(differing.is_none(), "group {}: {:?}", id, differing);
            prop_assert_eq!(got.len(), model.entries.len());
            prop_assert_eq!(group.hard_state(), hard_state(model));
            prop_assert_eq!((group.first_index().unwrap(), group.last_index().unwrap()), (model.compacted.0 + 1, model.last().0));
            prop_assert_eq!(group.term(model.compacted.0).unwrap(), model.compacted.1);
            prop_assert_eq!(group.conf_state(), ConfState::from((vec![1, 2, 3], vec![])));
        }
    }
}
