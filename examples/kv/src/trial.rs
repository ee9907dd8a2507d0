//! The crash test: kills, adds and removes nodes under load, then verifies their state.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::args::Trial;
use crate::client::Client;
use crate::cluster::{Cluster, Ended};
use crate::load::Load;
use crate::members_key;
use crate::report::{NodeReport, table};

/// The Raft groups that every node runs. Keys are distributed among them by hash.
pub const GROUPS: [u64; 4] = [1, 2, 3, 4];
/// All nodes; the last one joins later.
const NODES: [u64; 4] = [1, 2, 3, 4];
const FIRST: [u64; 3] = [1, 2, 3];
const JOINING: u64 = 4;
const LEAVING: u64 = 1;
/// The timeout of an admin command.
const ORDER_WITHIN: Duration = Duration::from_secs(20);
/// The minimum number of puts and of checked reads for a meaningful run.
const MIN_OPERATIONS: u64 = 800;
/// The timeout for reaching [`MIN_OPERATIONS`] and for compaction. It is generous because a slow
/// disk may acknowledge only twenty puts per second.
const LOAD_WITHIN: Duration = Duration::from_secs(120);

/// Runs the crash test. Returns whether nothing was lost, wrong or stale.
pub fn run(trial: &Trial) -> Fallible<bool> {
    let scratch;
    let data = match &trial.data {
        Some(dir) => dir.clone(),
        None => {
            scratch = tempfile::Builder::new().prefix("seawall-trial-").tempdir()?;
            scratch.path().to_owned()
        }
    };
    let cluster = Cluster::new(data, &NODES)?;
    let client = Client::new(&cluster.addresses);
    let load = Load::new(&cluster.addresses);
    let fault = trial.fault.map(|fault| vec!["--fault".to_owned(), fault.name().to_owned()]);
    let mut scenario = Scenario { cluster, client, fault: fault.unwrap_or_default(), begun: Instant::now() };
    scenario.cold_start()?;
    let done = load.during(|| {
        if trial.fault.is_none() {
            scenario.kill_leaders()?;
            scenario.catch_up_by_snapshot()?;
        }
        scenario.wait_for_load(&load)?;
        // An injected bug shows either by the end of this step or in the final comparison.
        scenario.kill_all()?;
        if trial.fault.is_none() {
            scenario.replace_a_member()?;
            scenario.kill_leaders()?;
        }
        Fallible::Ok(())
    });
    match done.and_then(|()| scenario.verdict(&load)) {
        // Raft itself may detect the lost data first and stop the node.
        Err(e) if e.is::<Ended>() => {
            println!("\nFAILED: {e}");
            Ok(false)
        }
        verdict => verdict,
    }
}

/// The state of a running crash test.
struct Scenario {
    cluster: Cluster,
    client: Client,
    /// The `--fault` arguments that every node is started with; empty if no bug is injected.
    fault: Vec<String>,
    begun: Instant,
}

impl Scenario {
    fn say(&self, what: &str) {
        println!("{:>6.2} s  {what}", self.begun.elapsed().as_secs_f64());
    }

    fn start(&mut self, id: u64) -> Fallible<()> {
        let mut args = self.fault.clone();
        if FIRST.contains(&id) {
            args.extend(["--members".to_owned(), FIRST.map(|id| id.to_string()).join(",")]);
        }
        self.cluster.start(id, &args)
    }

    fn wait_for_leaders(&mut self) -> Fallible<Vec<NodeReport>> {
        self.cluster.wait_for_leaders(&mut self.client, &GROUPS)
    }

    fn cold_start(&mut self) -> Fallible<()> {
        for id in FIRST {
            self.start(id)?;
        }
        self.wait_for_leaders()?;
        self.say("cold start: every group has a leader; the load begins");
        Ok(())
    }

    /// The node that leads the most groups.
    fn busiest(&mut self) -> Fallible<u64> {
        let reports = self.wait_for_leaders()?;
        Ok(reports.iter().max_by_key(|r| r.leads()).map(|r| r.id).ok_or("no node answers")?)
    }

    /// Waits until a node has caught up with the current state of the others.
    fn wait_until_caught_up(&mut self, id: u64) -> Fallible<NodeReport> {
        let reports = self.wait_for_leaders()?;
        let commit = |group: &u64| {
            reports.iter().filter_map(|r| r.groups.get(group)).map(|g| g.commit).max().unwrap_or(0)
        };
        let targets: BTreeMap<u64, u64> = GROUPS.iter().map(|group| (*group, commit(group))).collect();
        self.cluster.wait(&mut self.client, &format!("node {id} catches up"), |client| {
            let report = client.status(id).ok()?;
            let has = |(group, target): (&u64, &u64)| {
                report.groups.get(group).is_some_and(|g| g.applied >= *target)
            };
            targets.iter().all(has).then_some(report)
        })
    }

    fn kill_leaders(&mut self) -> Fallible<()> {
        for _ in 0..2 {
            thread::sleep(Duration::from_millis(500));
            let victim = self.busiest()?;
            self.cluster.kill(victim)?;
            let killed = Instant::now();
            self.wait_for_leaders()?;
            let took = killed.elapsed().as_millis();
            self.say(&format!(
                "SIGKILL to node {victim}, which led the most groups; others lead after {took} ms"
            ));
            self.start(victim)?;
            self.wait_until_caught_up(victim)?;
            self.say(&format!("node {victim} is back"));
        }
        Ok(())
    }

    fn wait_for_load(&mut self, load: &Load) -> Fallible<()> {
        self.cluster.wait_within(LOAD_WITHIN, &mut self.client, "enough puts and reads", |_| {
            let puts = load.puts.load(Ordering::Relaxed);
            let reads = load.reads.load(Ordering::Relaxed);
            (puts.min(reads) >= MIN_OPERATIONS).then_some(())
        })
    }

    fn catch_up_by_snapshot(&mut self) -> Fallible<()> {
        let leader = self.busiest()?;
        let away = FIRST.into_iter().find(|id| *id != leader).ok_or("no follower")?;
        let before = self.client.status(away)?;
        self.cluster.kill(away)?;
        self.say(&format!("SIGKILL to node {away}; it stays down"));
        let others: Vec<u64> = self.cluster.running.keys().copied().collect();
        self.cluster.wait_within(LOAD_WITHIN, &mut self.client, "compaction", |client| {
            let reports: Vec<_> = others.iter().filter_map(|id| client.status(*id).ok()).collect();
            let is_behind = |(id, old): (&u64, &crate::report::GroupReport)| {
                reports.iter().filter_map(|r| r.groups.get(id)).all(|now| now.first > old.last + 1)
            };
            (reports.len() == others.len() && before.groups.iter().all(is_behind)).then_some(())
        })?;
        self.say("the others have compacted beyond its last entry");
        self.start(away)?;
        let received: u64 = self.wait_until_caught_up(away)?.groups.values().map(|g| g.received).sum();
        self.say(&format!("node {away} is back, through {received} snapshots"));
        if received < GROUPS.len() as u64 {
            return Err(format!("node {away} should have needed a snapshot of each group").into());
        }
        Ok(())
    }

    fn kill_all(&mut self) -> Fallible<()> {
        let running: Vec<u64> = self.cluster.running.keys().copied().collect();
        for id in &running {
            self.cluster.kill(*id)?;
        }
        self.say(&format!("SIGKILL to all {}", running.len()));
        let begun = Instant::now();
        for id in &running {
            self.start(*id)?;
        }
        self.wait_for_leaders()?;
        self.say(&format!("started again, and elected after {} ms", begun.elapsed().as_millis()));
        Ok(())
    }

    /// Adds a member, promotes it, hands leadership over to it, and removes another one.
    fn replace_a_member(&mut self) -> Fallible<()> {
        self.start(JOINING)?;
        for group in GROUPS {
            self.client.order(group, &format!("learner {JOINING}"), ORDER_WITHIN)?;
            // Try to kill the joining node after its first snapshot was sent, but before it has
            // finished installing that snapshot.
            thread::sleep(Duration::from_millis(12 * group));
            self.cluster.kill(JOINING)?;
            self.start(JOINING)?;
        }
        self.wait_until_caught_up(JOINING)?;
        self.say(&format!(
            "node {JOINING} is a learner, and has caught up, in spite of {} times SIGKILL",
            GROUPS.len()
        ));
        self.order_all(&format!("voter {JOINING}"))?;
        self.say(&format!("node {JOINING} is a voter"));
        self.order_all(&format!("lead {JOINING}"))?;
        self.say(&format!("node {JOINING} leads every group"));
        self.order_all(&format!("remove {LEAVING}"))?;
        self.cluster.kill(LEAVING)?;
        self.say(&format!("node {LEAVING} was removed and stopped"));
        Ok(())
    }

    fn order_all(&mut self, words: &str) -> Fallible<()> {
        GROUPS.into_iter().try_for_each(|group| self.client.order(group, words, ORDER_WITHIN))
    }

    fn verdict(&mut self, load: &Load) -> Fallible<bool> {
        let reports = self.cluster.wait_until_equal(&mut self.client, &GROUPS)?;
        println!("\n{}", table(&reports, |group| format!("data {group}")));
        let mut expected = load.expected();
        let members: Vec<u64> = self.cluster.running.keys().copied().collect();
        let members = format!("voters {members:?}, learners []").into_bytes();
        expected.extend(GROUPS.map(|group| (members_key(group), members.clone())));
        let mut lost = 0;
        let mut wrong = 0;
        for id in self.cluster.running.keys() {
            let found = self.client.dump(*id)?;
            let missing = expected.keys().filter(|key| !found.contains_key(*key)).count();
            let other = found.iter().filter(|(key, value)| expected.get(*key) != Some(*value)).count();
            println!(
                "  node {id}: {} keys compared byte for byte, {missing} lost, {other} wrong",
                expected.len()
            );
            lost += missing;
            wrong += other;
        }
        let blamed = load.wrong();
        blamed.iter().take(5).for_each(|what| println!("  {what}"));
        let puts = load.puts.load(Ordering::Relaxed);
        let reads = load.reads.load(Ordering::Relaxed);
        let good = lost == 0 && wrong == 0 && blamed.is_empty();
        println!(
            "\n{}: acknowledged {puts}, lost {lost}, wrong {wrong}; reads {reads}, stale or failed {}; in {:.1} s",
            if good { "PASSED" } else { "FAILED" },
            blamed.len(),
            self.begun.elapsed().as_secs_f64()
        );
        Ok(good)
    }
}
