//! One round: start a cluster, run clients under faults, heal the faults, and check the history.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::check::{Verdict, check, smallest_failing};
use crate::client::Client;
use crate::cluster::{Cluster, Disks, ExitedNode};
use crate::convergence::laggards;
use crate::history::Operation;
use crate::kind::Kind;
use crate::load::{CLIENTS, Load};
use crate::nemesis::{Episode, Nemesis};
use crate::operator_errors::FOREIGN_KEY;
use crate::watch::Watch;
use crate::wire::{Answer, Request};

/// The time limit of the linearizability search.
const CHECK_WITHIN: Duration = Duration::from_secs(10);
const ELECT_WITHIN: Duration = Duration::from_secs(30);

/// The parameters of a round. The seed determines the actions but not their timing.
pub(crate) struct Round {
    pub(crate) kind: Kind,
    pub(crate) program: PathBuf,
    pub(crate) seed: u64,
    pub(crate) time: Duration,
    pub(crate) think_time: Duration,
    pub(crate) fault: Option<String>,
    pub(crate) disks: Disks,
    pub(crate) uses_tls: bool,
}

/// The result of a round.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) operations: u64,
    pub(crate) unknown: u64,
    pub(crate) keys: usize,
    pub(crate) undecided: usize,
    pub(crate) elections: u64,
    pub(crate) longest_without_leader: Duration,
    pub(crate) longest_without_write: Duration,
    pub(crate) episodes: Vec<Episode>,
    pub(crate) counts: BTreeMap<&'static str, usize>,
    /// Faults that could not be injected on this machine, with the reasons.
    pub(crate) missing: BTreeSet<String>,
    /// Descriptions of the violations found.
    pub(crate) wrong: Vec<String>,
    /// The smallest part of a history that is not linearizable, with its key.
    pub(crate) failing: Option<(String, Vec<Operation>)>,
}

impl Round {
    /// Runs it in this directory.
    pub(crate) fn run(&self, dir: &Path) -> Fallible<Outcome> {
        let mut cluster = Cluster::new(
            self.kind,
            self.program.clone(),
            dir,
            self.fault.clone(),
            self.disks,
            self.uses_tls,
        )?;
        let begun = Instant::now();
        let watch = Watch::default();
        let load = Load::new(begun, &cluster.members);
        let network = Arc::clone(&cluster.network);
        let mut outcome = thread::scope(|scope| {
            let load = &load;
            let watch = &watch;
            let network = &network;
            scope.spawn(move || watch.run(network, || load.is_over()));
            for id in 0..CLIENTS {
                let seed = self.seed.wrapping_mul(1000).wrapping_add(id as u64);
                scope.spawn(move || load.run(id, seed, network, self.think_time));
            }
            let mut nemesis = Nemesis::new(&mut cluster, watch, load, self.seed, begun);
            let done = self.wait_for_leaders(watch).and_then(|()| {
                load.forget_pauses();
                nemesis.run(self.time)
            });
            let Nemesis { episodes, counts, wrong, missing, .. } = nemesis;
            load.end();
            done.map(|()| Outcome { episodes, counts, wrong, missing, ..Outcome::default() })
        })?;
        // Do not wait for convergence if a violation was already found.
        if outcome.wrong.is_empty() {
            outcome.wrong.extend(self.not_settled(&load, &cluster));
        }
        outcome.wrong.extend(cluster.exited()?.iter().filter_map(ExitedNode::complaint));
        drop(cluster);
        (outcome.elections, outcome.longest_without_leader) = watch.elections();
        outcome.counts.insert("bit rot: entries replaced", usize::try_from(watch.repaired())?);
        outcome.wrong.extend(watch.wrong());
        self.judge(&load, &mut outcome);
        Ok(outcome)
    }

    /// Checks that every key is readable and that all members have converged. Returns the
    /// violations.
    fn not_settled(&self, load: &Load, cluster: &Cluster) -> Vec<String> {
        let unread = load.read_all(&cluster.network);
        let keys = unread.first().map(|key| {
            let count = unread.len();
            let all = load.keys().len();
            format!("{count} of {all} keys could not be read in the end: {key:?} and others")
        });
        let lagging = laggards(self.kind, &cluster.network, &cluster.members.all());
        let mut client = Client::new(cluster.network.nodes());
        let foreign = Request::Get { key: FOREIGN_KEY.to_owned() };
        let mixed = cluster.members.all().into_iter().filter_map(|node| {
            let has_key = matches!(client.ask(node, &foreign, ELECT_WITHIN), Ok(Answer::Value { .. }));
            has_key.then(|| format!("node {node} has data of another cluster"))
        });
        keys.into_iter().chain(lagging).chain(mixed).collect()
    }

    fn wait_for_leaders(&self, watch: &Watch) -> Fallible<()> {
        let begun = Instant::now();
        while !self.kind.groups().iter().all(|group| watch.leader(*group).is_some()) {
            if begun.elapsed() > ELECT_WITHIN {
                return Err(format!("no leader in every group within {ELECT_WITHIN:?}").into());
            }
            thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    fn judge(&self, load: &Load, outcome: &mut Outcome) {
        use std::sync::atomic::Ordering::Relaxed;

        outcome.operations = load.operations.load(Relaxed);
        outcome.unknown = load.unknown.load(Relaxed);
        outcome.longest_without_write = Duration::from_millis(load.longest_pause.load(Relaxed));
        let keys = load.keys();
        outcome.keys = keys.len();
        for key in keys {
            let operations = key.operations.lock();
            match check(&operations, CHECK_WITHIN) {
                Verdict::Linearizable => {}
                Verdict::Undecided => outcome.undecided += 1,
                Verdict::Wrong => {
                    outcome.wrong.push(format!("the history of {:?} is not linearizable", key.name));
                    if outcome.failing.is_none() {
                        let smallest = smallest_failing(operations.clone(), CHECK_WITHIN);
                        outcome.failing = Some((key.name.clone(), smallest));
                    }
                }
            }
        }
    }
}
