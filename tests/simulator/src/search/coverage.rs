//! The actions, pairs of actions, calls and rare states that a search has reached.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use clap::ValueEnum as _;

use crate::operator::Action;
use crate::report::Report;

/// Each count is a number of runs.
#[derive(Default)]
pub struct Coverage {
    simulated_seconds: u64,
    actions: BTreeMap<String, u64>,
    /// An action, and one that took effect later in the same run.
    pairs: BTreeSet<[String; 2]>,
    calls: BTreeMap<String, u64>,
    states: BTreeMap<String, u64>,
}

fn count<'a>(counts: &mut BTreeMap<String, u64>, names: impl IntoIterator<Item = &'a String>) {
    names.into_iter().for_each(|name| *counts.entry(name.clone()).or_default() += 1);
}

impl Coverage {
    pub fn add(&mut self, report: &Report) {
        self.simulated_seconds += report.simulated_seconds;
        let mut earlier = BTreeSet::new();
        for action in &report.actions {
            self.pairs.extend(earlier.iter().map(|first: &&String| [(*first).clone(), action.clone()]));
            earlier.insert(action);
        }
        count(&mut self.actions, earlier);
        count(&mut self.calls, &report.calls);
        count(&mut self.states, &report.states);
    }

    pub fn has(&self, name: &str) -> bool {
        self.actions.contains_key(name) || self.states.contains_key(name)
    }

    pub fn summary(&self) -> String {
        let kinds = Action::value_variants().len();
        format!(
            "{:.1} simulated hours; {} of {kinds} actions, {} of {} ordered pairs, {} rare states",
            self.simulated_seconds as f64 / 3600.0,
            self.actions.len(),
            self.pairs.len(),
            kinds * kinds,
            self.states.len()
        )
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for action in Action::value_variants().iter().map(Action::to_string) {
            let partners = self.pairs.iter().filter(|[first, _]| *first == action).count();
            let runs = self.actions.get(&action).unwrap_or(&0);
            writeln!(f, "{runs:7} action {action}, followed by {partners} kinds")?;
        }
        for (kind, counts) in [("call", &self.calls), ("state", &self.states)] {
            counts.iter().try_for_each(|(name, runs)| writeln!(f, "{runs:7} {kind} {name}"))?;
        }
        Ok(())
    }
}
