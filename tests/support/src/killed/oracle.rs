//! The parent's oracle in the kill test: each group's acknowledged state and its in-flight
//! operations.
//!
//! The child prints one line before it submits an operation and another after the acknowledgement.
//! The recovered state must therefore be the acknowledged state plus a prefix of the in-flight
//! operations, and a batch that spans two groups must apply to both or neither.

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{Hash as _, Hasher as _};

use seawall::raft::RaftLog;

use super::ops::Op;
use super::read;
use crate::raft::model::Model;

/// A hash of a group's state, including the bytes of its entries and its snapshot.
pub fn digest(model: Option<&Model>) -> u64 {
    let mut hasher = DefaultHasher::new();
    format!("{model:?}").hash(&mut hasher);
    hasher.finish()
}

#[derive(Default)]
struct Group {
    acknowledged: Option<Model>,
    /// The in-flight operations, each with its batch number.
    in_flight: VecDeque<(u64, Op)>,
}

#[derive(Default)]
pub struct Known {
    groups: BTreeMap<u64, Group>,
    /// The digests that a child reports after opening the log.
    reported: BTreeMap<u64, u64>,
    pub acknowledged: u64,
    pub opened: u64,
    /// Operations that were found although they were never acknowledged.
    pub recovered_in_flight: u64,
    pub by_kind: BTreeMap<String, u64>,
    pub purges_that_freed: u64,
    pub entries_relocated: u64,
}

impl Known {
    /// Processes a line from a child.
    ///
    /// # Panics
    /// If the child recovered an unexpected state.
    pub fn take(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |at: usize| words.get(at).and_then(|w| w.parse::<u64>().ok());
        match (words.first().copied(), number(1), number(2)) {
            (Some("at"), Some(group), Some(digest)) => drop(self.reported.insert(group, digest)),
            (Some("open"), ..) => {
                let found = std::mem::take(&mut self.reported);
                self.opened += 1;
                self.found(&found);
            }
            (Some("do"), Some(batch), Some(group)) => {
                let op = Op::from_words(&words[3..]).unwrap();
                *self.by_kind.entry(words[3].to_owned()).or_default() += 1;
                self.groups.entry(group).or_default().in_flight.push_back((batch, op));
            }
            (Some("ack"), Some(group), _) => {
                let group = self.groups.get_mut(&group).unwrap();
                let (_, op) = group.in_flight.pop_front().unwrap();
                group.acknowledged = op.apply(group.acknowledged.as_ref());
                self.acknowledged += 1;
            }
            (Some("purged"), Some(freed), Some(relocated)) => {
                self.purges_that_freed += u64::from(freed > 0);
                self.entries_relocated += relocated;
            }
            _ => {}
        }
    }

    /// Compares with a log that was opened after a kill.
    ///
    /// # Panics
    /// If the log's state is not one that the oracle allows.
    pub fn check(&mut self, log: &RaftLog) {
        let found = |id: u64| (id, digest(Some(&read(log, id))));
        let found = log.groups().into_iter().map(found).collect();
        self.found(&found);
    }

    /// Checks the recovered groups, given as digests of their states. A group that is absent from
    /// `found` did not exist.
    fn found(&mut self, found: &BTreeMap<u64, u64>) {
        let mut done = BTreeSet::new();
        let mut undone = BTreeSet::new();
        assert!(found.keys().all(|id| self.groups.contains_key(id)), "a group that nobody made: {found:?}");
        for (id, group) in &mut self.groups {
            let is = found.get(id).copied().unwrap_or_else(|| digest(None));
            let mut model = group.acknowledged.clone();
            let mut way = std::mem::take(&mut group.in_flight);
            let before = (model.as_ref().map(Model::brief), way.clone());
            while digest(model.as_ref()) != is {
                let Some((batch, op)) = way.pop_front() else {
                    panic!(
                        "group {id}: matches neither the acknowledged state nor an in-flight one: {before:?}"
                    );
                };
                model = op.apply(model.as_ref());
                done.insert(batch);
                self.recovered_in_flight += 1;
            }
            undone.extend(way.into_iter().map(|(batch, _)| batch));
            group.acknowledged = model;
        }
        let torn: Vec<_> = done.intersection(&undone).collect();
        assert!(torn.is_empty(), "half a batch: {torn:?}");
    }
}
