//! Runs many seeds, each in a process of its own, and explains the failures.

mod child;
mod coverage;
mod shrink;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

pub use self::child::{CHILD_ARGUMENT, child_variables, perform};
use self::coverage::Coverage;
pub use self::shrink::shrink;
use crate::report::{Property, Violation};
use crate::run::Run;

pub struct Search {
    /// The run that is repeated with each seed.
    pub template: Run,
    pub seeds: Range<u64>,
    pub time_limit: Option<Duration>,
    /// The search ends after this many failures.
    pub max_failures: usize,
    /// The search also ends at a violation of one of these properties.
    pub until: Vec<Property>,
    /// It also ends at an action or a state of this name.
    pub reach: Option<String>,
    pub jobs: usize,
}

#[derive(Default)]
pub struct Findings {
    pub runs: u64,
    pub coverage: Coverage,
    /// By seed.
    pub failures: BTreeMap<u64, Violation>,
}

impl Search {
    pub fn run(&self) -> Findings {
        let started = Instant::now();
        let seeds = Mutex::new(self.seeds.clone());
        let findings = Mutex::new(Findings::default());
        let next_seed = || {
            let has_time = self.time_limit.is_none_or(|limit| started.elapsed() < limit);
            let findings = findings.lock().unwrap();
            let wants_more =
                findings.failures.len() < self.max_failures && findings.first_of(&self.until).is_none();
            let has_reached = self.reach.as_ref().is_some_and(|name| findings.coverage.has(name));
            if has_time && wants_more && !has_reached { seeds.lock().unwrap().next() } else { None }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| {
                    while let Some(seed) = next_seed() {
                        let report = perform(&Run { seed, ..self.template.clone() });
                        let mut findings = findings.lock().unwrap();
                        findings.runs += 1;
                        findings.coverage.add(&report);
                        if findings.runs.is_multiple_of(1000) {
                            eprintln!("{} seeds in {} s", findings.runs, started.elapsed().as_secs());
                        }
                        if let Some(violation) = report.violation {
                            println!(
                                "seed {seed}: {}",
                                violation.to_string().lines().next().unwrap_or_default()
                            );
                            findings.failures.insert(seed, violation);
                        }
                    }
                });
            }
        });
        findings.into_inner().unwrap()
    }
}

impl Findings {
    /// The lowest seed that violates one of these properties.
    pub fn first_of(&self, properties: &[Property]) -> Option<(&u64, &Violation)> {
        self.failures.iter().find(|(_, violation)| properties.contains(&violation.property))
    }

    pub fn failures_by_property(&self) -> BTreeMap<Property, usize> {
        let mut counts = BTreeMap::new();
        self.failures.values().for_each(|violation| *counts.entry(violation.property).or_default() += 1);
        counts
    }
}
