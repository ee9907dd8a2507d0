//! The crash test: kills, adds and removes nodes under load, then verifies their state.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::args::Trial;
use crate::cluster::{Cluster, Ended};
use crate::fault::Fault;
use crate::load::Load;
use crate::members_key;
use crate::report::{NodeReport, table};
use crate::scenario::{Differences, Scenario};

/// The Raft groups of the default [`Plan`]. Keys are distributed among them by hash.
pub const GROUPS: [u64; 4] = [1, 2, 3, 4];
const FIRST: [u64; 3] = [1, 2, 3];
const JOINING: u64 = 4;
const LEAVING: u64 = 1;
/// The timeout of an admin command.
const ORDER_WITHIN: Duration = Duration::from_secs(20);
/// The timeout for reaching [`Plan::min_operations`] and for compaction. It is generous because a
/// slow disk may acknowledge only twenty puts per second.
const LOAD_WITHIN: Duration = Duration::from_mins(2);

/// The settings in which the crash tests of the examples differ.
pub struct Plan {
    /// The Raft groups that every node runs.
    pub groups: &'static [u64],
    pub name_of_group: fn(u64) -> String,
    /// The key of the `n`th counter. Every group must get some of these keys.
    pub key_of_counter: fn(usize) -> String,
    /// Values that are stored once, while the counters are written.
    pub files: BTreeMap<String, Vec<u8>>,
    /// More command-line arguments for every node. `--first-start` is dropped once a node is up.
    pub node_args: Vec<String>,
    /// A cold start may take this many terms, plus one per second. More indicates an election bug,
    /// unless the nodes campaign without a pre-vote.
    pub max_terms: Option<u64>,
    /// How often the node that leads the most groups is killed.
    pub leader_kills: usize,
    /// The minimum number of puts and of checked reads for a meaningful run.
    pub min_operations: u64,
    /// Whether a fourth node joins, and the first one leaves.
    pub replaces_a_member: bool,
}

impl Default for Plan {
    fn default() -> Self {
        Plan {
            groups: &GROUPS,
            name_of_group: |group| format!("data {group}"),
            key_of_counter: |n| format!("key {n:04}"),
            files: BTreeMap::new(),
            node_args: vec!["--first-start".to_owned()],
            max_terms: None,
            leader_kills: 2,
            min_operations: 800,
            replaces_a_member: true,
        }
    }
}

/// Runs the crash test. Returns whether nothing was lost, wrong or stale.
pub fn run(trial: &Trial, plan: &Plan) -> Fallible<bool> {
    let scratch;
    let data = match &trial.data {
        Some(dir) => dir.clone(),
        None => {
            scratch = tempfile::Builder::new().prefix("seawall-trial-").tempdir()?;
            scratch.path().to_owned()
        }
    };
    let nodes = Vec::from_iter(FIRST.into_iter().chain(plan.replaces_a_member.then_some(JOINING)));
    let cluster = Cluster::new(data, &nodes)?;
    let load = Load::new(&cluster.addresses, plan.key_of_counter, &plan.files);
    let args = nodes.iter().map(|&id| (id, node_args(id, trial.fault, plan))).collect();
    let scenario = &mut Scenario::new(cluster, plan.groups, args);
    cold_start(scenario, plan.max_terms)?;
    FIRST.into_iter().for_each(|id| scenario.end_first_start(id));
    let done = load.during(|| {
        if trial.fault.is_none() {
            kill_leaders(scenario, plan.leader_kills)?;
            catch_up_by_snapshot(scenario)?;
        }
        wait_for_load(scenario, &load, plan.min_operations)?;
        // An injected bug shows either by the end of this step or in the final comparison.
        kill_all(scenario)?;
        if trial.fault.is_none() && plan.replaces_a_member {
            replace_a_member(scenario)?;
            kill_leaders(scenario, plan.leader_kills)?;
        }
        Fallible::Ok(())
    });
    match done.and_then(|()| verdict(scenario, &load, plan)) {
        // Raft itself may detect the lost data first and stop the node.
        Err(e) if e.is::<Ended>() => {
            println!("\nFAILED: {e}");
            Ok(false)
        }
        verdict => verdict,
    }
}

/// The arguments of a node: the bug to inject, if any, and the members of a new cluster.
fn node_args(id: u64, fault: Option<Fault>, plan: &Plan) -> Vec<String> {
    let mut args = plan.node_args.clone();
    if let Some(fault) = fault {
        args.extend(["--fault".to_owned(), fault.name().to_owned()]);
    }
    if FIRST.contains(&id) {
        args.extend(["--members".to_owned(), FIRST.map(|id| id.to_string()).join(",")]);
    }
    args
}

fn cold_start(scenario: &mut Scenario, max_terms: Option<u64>) -> Fallible<()> {
    let [founder, others @ ..] = FIRST;
    scenario.start_founder(founder)?;
    for id in others {
        scenario.start(id)?;
    }
    let reports = scenario.wait_for_leaders()?;
    let terms = reports.iter().flat_map(|report| report.groups.values()).map(|group| group.term);
    let term = terms.max().unwrap_or(0);
    if max_terms.is_some_and(|max| term > max + scenario.elapsed().as_secs()) {
        return Err(format!("a group needed {term} terms to elect its first leader").into());
    }
    scenario.say("cold start: every group has a leader; the load begins");
    Ok(())
}

/// Waits until a node has caught up with the current state of the others.
fn wait_until_caught_up(scenario: &mut Scenario, id: u64) -> Fallible<NodeReport> {
    let reports = scenario.wait_for_leaders()?;
    let commit =
        |group: &u64| reports.iter().filter_map(|r| r.groups.get(group)).map(|g| g.commit).max().unwrap_or(0);
    let targets: BTreeMap<u64, u64> = scenario.groups().iter().map(|group| (*group, commit(group))).collect();
    scenario.cluster.wait(&mut scenario.client, &format!("node {id} catches up"), |client| {
        let report = client.status(id).ok()?;
        let has =
            |(group, target): (&u64, &u64)| report.groups.get(group).is_some_and(|g| g.applied >= *target);
        targets.iter().all(has).then_some(report)
    })
}

fn kill_leaders(scenario: &mut Scenario, times: usize) -> Fallible<()> {
    for _ in 0..times {
        thread::sleep(Duration::from_millis(500));
        let victim = scenario.busiest()?;
        scenario.cluster.kill(victim)?;
        let killed = Instant::now();
        scenario.wait_for_leaders()?;
        let took = killed.elapsed().as_millis();
        scenario.say(&format!(
            "SIGKILL to node {victim}, which led the most groups; others lead after {took} ms"
        ));
        scenario.start(victim)?;
        wait_until_caught_up(scenario, victim)?;
        scenario.say(&format!("node {victim} is back"));
    }
    Ok(())
}

fn wait_for_load(scenario: &mut Scenario, load: &Load<'_>, min_operations: u64) -> Fallible<()> {
    scenario.cluster.wait_within(LOAD_WITHIN, &mut scenario.client, "enough puts and reads", |_| {
        let puts = load.puts.load(Ordering::Relaxed);
        let reads = load.reads.load(Ordering::Relaxed);
        (puts.min(reads) >= min_operations).then_some(())
    })
}

fn catch_up_by_snapshot(scenario: &mut Scenario) -> Fallible<()> {
    let before = scenario.kill_follower()?;
    let away = before.id;
    scenario.say(&format!("SIGKILL to node {away}; it stays down"));
    let others: Vec<u64> = scenario.running();
    scenario.cluster.wait_within(LOAD_WITHIN, &mut scenario.client, "compaction", |client| {
        let reports: Vec<_> = others.iter().filter_map(|id| client.status(*id).ok()).collect();
        let is_behind = |(id, old): (&u64, &crate::report::GroupReport)| {
            reports.iter().filter_map(|r| r.groups.get(id)).all(|now| now.first > old.last + 1)
        };
        (reports.len() == others.len() && before.groups.iter().all(is_behind)).then_some(())
    })?;
    scenario.say("the others have compacted beyond its last entry");
    scenario.start(away)?;
    let received: u64 = wait_until_caught_up(scenario, away)?.groups.values().map(|g| g.received).sum();
    scenario.say(&format!("node {away} is back, through {received} snapshots"));
    if received < scenario.groups().len() as u64 {
        return Err(format!("node {away} should have needed a snapshot of each group").into());
    }
    Ok(())
}

fn kill_all(scenario: &mut Scenario) -> Fallible<()> {
    let running: Vec<u64> = scenario.running();
    for id in &running {
        scenario.cluster.kill(*id)?;
    }
    scenario.say(&format!("SIGKILL to all {}", running.len()));
    let begun = Instant::now();
    for id in &running {
        scenario.start(*id)?;
    }
    scenario.wait_for_leaders()?;
    scenario.say(&format!("started again, and elected after {} ms", begun.elapsed().as_millis()));
    Ok(())
}

/// Adds a member, promotes it, hands leadership over to it, and removes another one.
fn replace_a_member(scenario: &mut Scenario) -> Fallible<()> {
    scenario.start(JOINING)?;
    let is_up = format!("node {JOINING} is up");
    scenario.cluster.wait(&mut scenario.client, &is_up, |client| client.status(JOINING).ok())?;
    scenario.end_first_start(JOINING);
    for &group in scenario.groups() {
        scenario.client.order(group, &format!("learner {JOINING}"), ORDER_WITHIN)?;
        // Try to kill the joining node after its first snapshot was sent, but before it has
        // finished installing that snapshot.
        thread::sleep(Duration::from_millis(12 * group));
        scenario.cluster.kill(JOINING)?;
        scenario.start(JOINING)?;
    }
    wait_until_caught_up(scenario, JOINING)?;
    scenario.say(&format!(
        "node {JOINING} is a learner, and has caught up, in spite of {} times SIGKILL",
        scenario.groups().len()
    ));
    order_all(scenario, &format!("voter {JOINING}"))?;
    scenario.say(&format!("node {JOINING} is a voter"));
    order_all(scenario, &format!("lead {JOINING}"))?;
    scenario.say(&format!("node {JOINING} leads every group"));
    order_all(scenario, &format!("remove {LEAVING}"))?;
    scenario.cluster.kill(LEAVING)?;
    scenario.say(&format!("node {LEAVING} was removed and stopped"));
    Ok(())
}

fn order_all(scenario: &mut Scenario, words: &str) -> Fallible<()> {
    scenario.groups().iter().try_for_each(|&group| scenario.client.order(group, words, ORDER_WITHIN))
}

fn verdict(scenario: &mut Scenario, load: &Load<'_>, plan: &Plan) -> Fallible<bool> {
    let reports = scenario.wait_until_equal()?;
    println!("\n{}", table(&reports, plan.name_of_group));
    let mut expected = load.expected();
    let members: Vec<u64> = scenario.running();
    let members = format!("voters {members:?}, learners []").into_bytes();
    expected.extend(plan.groups.iter().map(|&group| (members_key(group), members.clone())));
    let mut differences = Differences::default();
    for id in scenario.running() {
        differences.add(id, &scenario.client.dump(id)?, &expected);
    }
    let Differences { lost, wrong } = differences;
    let blamed = load.wrong();
    blamed.iter().take(5).for_each(|what| println!("  {what}"));
    let puts = load.puts.load(Ordering::Relaxed);
    let reads = load.reads.load(Ordering::Relaxed);
    let good = lost == 0 && wrong == 0 && blamed.is_empty();
    println!(
        "\n{}: acknowledged {puts}, lost {lost}, wrong {wrong}; reads {reads}, stale or failed {}; in {:.1} s",
        if good { "PASSED" } else { "FAILED" },
        blamed.len(),
        scenario.elapsed().as_secs_f64()
    );
    Ok(good)
}
