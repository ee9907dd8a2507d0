//! Prints the results of the rounds, and saves the evidence of a failed one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::Fallible;
use crate::history::Operation;
use crate::kind::Kind;
use crate::nemesis::Episode;
use crate::round::{Outcome, Round};
use crate::timeline;

/// All rounds so far.
pub(crate) struct Report {
    begun: Instant,
    kinds: BTreeMap<&'static str, Sums>,
    /// How often the rarer faults and settings occurred.
    counts: BTreeMap<&'static str, usize>,
    missing: BTreeSet<String>,
}

/// The rounds with one kind of node.
#[derive(Clone, Copy, Default)]
struct Sums {
    rounds: usize,
    operations: u64,
    unknown: u64,
    keys: usize,
    undecided: usize,
    faults: usize,
    elections: u64,
    without_leader: Duration,
    without_write: Duration,
}

impl Sums {
    fn of(outcome: &Outcome) -> Self {
        Sums {
            rounds: 1,
            operations: outcome.operations,
            unknown: outcome.unknown,
            keys: outcome.keys,
            undecided: outcome.undecided,
            faults: outcome.episodes.len(),
            elections: outcome.elections,
            without_leader: outcome.longest_without_leader,
            without_write: outcome.longest_without_write,
        }
    }

    fn and(self, other: Sums) -> Self {
        Sums {
            rounds: self.rounds + other.rounds,
            operations: self.operations + other.operations,
            unknown: self.unknown + other.unknown,
            keys: self.keys + other.keys,
            undecided: self.undecided + other.undecided,
            faults: self.faults + other.faults,
            elections: self.elections + other.elections,
            without_leader: self.without_leader.max(other.without_leader),
            without_write: self.without_write.max(other.without_write),
        }
    }
}

/// A directory for a round, which is removed if nothing goes wrong.
pub(crate) fn directory(data: Option<&Path>, kind: Kind, seed: u64) -> Fallible<TempDir> {
    let prefix = format!("torture-{}-{seed}-", kind.name());
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix(&prefix);
    Ok(match data {
        Some(data) => {
            fs::create_dir_all(data)?;
            builder.tempdir_in(data)?
        }
        None => builder.tempdir()?,
    })
}

impl Report {
    pub(crate) fn new() -> Self {
        Report {
            begun: Instant::now(),
            kinds: BTreeMap::new(),
            counts: BTreeMap::new(),
            missing: BTreeSet::new(),
        }
    }

    /// Adds a round; returns whether nothing was wrong in it.
    pub(crate) fn add(&mut self, round: &Round, outcome: Outcome, dir: TempDir) -> Fallible<bool> {
        let name = round.kind.name();
        let sums = Sums::of(&outcome);
        let all = self.kinds.entry(name).or_default();
        *all = all.and(sums);
        println!(
            "{:>6.0} s  {name} seed {}: {} operations, {} without an answer; {} faults, {} elections, at most {:.1} s without \
             a leader",
            self.begun.elapsed().as_secs_f64(),
            round.seed,
            sums.operations,
            sums.unknown,
            sums.faults,
            sums.elections,
            sums.without_leader.as_secs_f64()
        );
        let tls = round.uses_tls.then_some((&"rounds with TLS", &1));
        for (what, count) in outcome.counts.iter().chain(tls) {
            *self.counts.entry(what).or_default() += count;
        }
        self.missing.extend(outcome.missing.iter().cloned());
        if outcome.wrong.is_empty() {
            return Ok(true);
        }
        explain(round, &outcome, &dir.keep())?;
        Ok(false)
    }

    pub(crate) fn summarize(&self) {
        println!(
            "\n| nodes | rounds | operations | without an answer | histories | undecided | faults | elections | longest without a \
             leader | without a write |\n|---|---|---|---|---|---|---|---|---|---|"
        );
        for (name, s) in &self.kinds {
            println!(
                "| {name} | {} | {} | {} | {} | {} | {} | {} | {:.1} s | {:.1} s |",
                s.rounds,
                s.operations,
                s.unknown,
                s.keys,
                s.undecided,
                s.faults,
                s.elections,
                s.without_leader.as_secs_f64(),
                s.without_write.as_secs_f64()
            );
        }
        println!();
        self.counts.iter().for_each(|(what, count)| println!("{what}: {count}"));
        self.missing.iter().for_each(|what| println!("not tried here: {what}"));
        println!("\nPASSED: nothing was wrong in {:.0} s", self.begun.elapsed().as_secs_f64());
    }
}

/// Prints the violations, and saves the fault list and a timeline next to the nodes' directories.
fn explain(round: &Round, outcome: &Outcome, dir: &Path) -> Fallible<()> {
    println!("\nFAILED: {} seed {}", round.kind.name(), round.seed);
    outcome.wrong.iter().take(10).for_each(|what| println!("  {what}"));
    let fault =
        |e: &Episode| format!("{:.3} - {:.3} s  {}\n", e.begun.as_secs_f64(), e.ended.as_secs_f64(), e.what);
    fs::write(dir.join("faults.txt"), outcome.episodes.iter().map(fault).collect::<String>())?;
    if let Some((key, operations)) = &outcome.failing {
        println!("\nthe smallest part of the history of {key:?} that is not linearizable:");
        operations.iter().for_each(print);
        let title = format!("{} seed {}, {key:?}", round.kind.name(), round.seed);
        fs::write(dir.join("failure.svg"), timeline::draw(&title, operations, &outcome.episodes))?;
        println!("\nits picture: {}", dir.join("failure.svg").display());
    }
    println!("the faults, and the nodes' directories and messages: {}", dir.display());
    let fault = round.fault.as_ref().map_or_else(String::new, |fault| format!(" --fault {fault}"));
    let standbys = if round.disks.have_standbys { " --standbys" } else { "" };
    let compress = if round.disks.compress { " --compress" } else { "" };
    let tls = if round.uses_tls { " --tls" } else { "" };
    println!(
        "again: torture --nodes {} --seed {} --round {} --minutes 0{fault}{standbys}{compress}{tls}",
        round.kind.name(),
        round.seed,
        round.time.as_secs_f64()
    );
    Ok(())
}

fn print(operation: &Operation) {
    let ended = operation.ended.map_or_else(|| "?".to_owned(), |at| format!("{:.4}", at.as_secs_f64()));
    println!(
        "  {:>9.4} - {ended:>8} s  client {} at node {}: {}",
        operation.begun.as_secs_f64(),
        operation.client,
        operation.node,
        operation.action
    );
}
