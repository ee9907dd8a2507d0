//! `Scenario`: a running crash test, with the steps that it repeats.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::report::NodeReport;

/// The nodes of a crash test, and a client of theirs.
pub(crate) struct Scenario {
    /// The nodes' processes.
    pub(crate) cluster: Cluster,
    /// A client of all nodes.
    pub(crate) client: Client,
    /// The Raft groups that every node runs.
    groups: &'static [u64],
    /// The extra command-line arguments of each node.
    args: BTreeMap<u64, Vec<String>>,
    begun: Instant,
}

/// How the keys of the nodes differ from the acknowledged writes, summed over the nodes.
#[derive(Default)]
pub(crate) struct Differences {
    /// Keys that are missing.
    pub(crate) lost: usize,
    /// Keys that have another value, or should not exist.
    pub(crate) wrong: usize,
}

impl Differences {
    /// Compares the keys of the node `id`, and prints the result.
    pub(crate) fn add(
        &mut self,
        id: u64,
        found: &BTreeMap<String, Vec<u8>>,
        expected: &BTreeMap<String, Vec<u8>>,
    ) {
        let lost = expected.keys().filter(|key| !found.contains_key(*key)).count();
        let is_wrong = |(key, value): &(&String, &Vec<u8>)| expected.get(*key) != Some(*value);
        let wrong = found.iter().filter(is_wrong).count();
        println!("  node {id}: {} keys compared byte for byte, {lost} lost, {wrong} wrong", expected.len());
        self.lost += lost;
        self.wrong += wrong;
    }
}

impl Scenario {
    /// A test in which no node runs yet. `args` gives a node's extra command-line arguments.
    pub(crate) fn new(cluster: Cluster, groups: &'static [u64], args: BTreeMap<u64, Vec<String>>) -> Self {
        let client = Client::new(&cluster.addresses);
        Scenario { cluster, client, groups, args, begun: Instant::now() }
    }

    /// The Raft groups that every node runs.
    pub(crate) fn groups(&self) -> &'static [u64] {
        self.groups
    }

    /// The time since the test began.
    pub(crate) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Prints a line of progress.
    pub(crate) fn say(&self, what: &str) {
        println!("{:>6.2} s  {what}", self.elapsed().as_secs_f64());
    }

    /// Starts a node.
    pub(crate) fn start(&mut self, id: u64) -> Fallible<()> {
        self.cluster.start(id, self.args.get(&id).ok_or("no such node")?)
    }

    /// Starts the node that founds the groups. Its later starts must not do that again.
    pub(crate) fn start_founder(&mut self, id: u64) -> Fallible<()> {
        let mut args = self.args.get(&id).ok_or("no such node")?.clone();
        args.push("--init".to_owned());
        self.cluster.start(id, &args)
    }

    /// Stops passing `--first-start` to a node that is up. Its log refuses the flag once it has
    /// voted.
    pub(crate) fn end_first_start(&mut self, id: u64) {
        if let Some(args) = self.args.get_mut(&id) {
            args.retain(|arg| arg != "--first-start");
        }
    }

    /// The ids of the running nodes.
    pub(crate) fn running(&self) -> Vec<u64> {
        self.cluster.running.keys().copied().collect()
    }

    /// Waits until every group has a leader.
    pub(crate) fn wait_for_leaders(&mut self) -> Fallible<Vec<NodeReport>> {
        self.cluster.wait_for_leaders(&mut self.client, self.groups)
    }

    /// Waits until all running nodes have applied the same entries.
    pub(crate) fn wait_until_equal(&mut self) -> Fallible<Vec<NodeReport>> {
        self.cluster.wait_until_equal(&mut self.client, self.groups)
    }

    /// The node that leads the most groups.
    pub(crate) fn busiest(&mut self) -> Fallible<u64> {
        let reports = self.wait_for_leaders()?;
        Ok(reports.iter().max_by_key(|r| r.leads()).map(|r| r.id).ok_or("no node answers")?)
    }

    /// Kills a node other than the busiest, and returns its last report.
    pub(crate) fn kill_follower(&mut self) -> Fallible<NodeReport> {
        let leader = self.busiest()?;
        let follower = self.running().into_iter().find(|id| *id != leader).ok_or("no follower")?;
        let report = self.client.status(follower)?;
        self.cluster.kill(follower)?;
        Ok(report)
    }
}
