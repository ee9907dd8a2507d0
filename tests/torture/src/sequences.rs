//! Scripted fault sequences that random faults would rarely produce. Each targets one guarantee of
//! a voter.
//!
//! ```text
//!   a voter's acknowledged entries are durable     leader ── voter │ third         the voter loses data,
//!   a voter that lost data does not vote           leader │ voter ── third         and the third lacks committed entries
//!
//!   a vote is durable                              candidate ── voter │ third      killed when it has voted, and asked
//!                                                  candidate │ voter ── third      by the third in the same term
//!
//!   a snapshot is installed atomically             the voter lags far behind, and is killed while receiving one
//! ```
//!
//! Each function requires all nodes to be running and connected, restores that state, and returns a
//! description of its actions.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::Fallible;
use crate::admin::Operator;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::disk::DiskFault;
use crate::wire::{Answer, Request};

pub(crate) const LEAD_WITHIN: Duration = Duration::from_secs(5);
const LEARN_WITHIN: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Long enough for an election and a few committed writes.
pub(crate) const WHILE: Duration = Duration::from_millis(1500);
/// Long enough for the other nodes to compact their logs.
pub(crate) const LONG: Duration = Duration::from_secs(4);
const BETWEEN_STEPS: Duration = Duration::from_millis(40);

/// The leader and the third node in the first two lines of the module's diagram.
#[derive(Clone, Copy)]
pub(crate) struct Others {
    leader: u64,
    third: u64,
}

impl Others {
    pub(crate) fn new(leader: u64, third: u64) -> Others {
        Others { leader, third }
    }

    /// The voter is connected with the leader only.
    pub(crate) fn first_half(self, cluster: &Cluster) {
        cluster.network.cut(true, |from, to| from == self.third || to == self.third);
    }

    /// The voter is connected with the third only.
    pub(crate) fn second_half(self, cluster: &Cluster) {
        cluster.network.cut(true, |from, to| from == self.leader || to == self.leader);
        cluster.network.cut(false, |from, to| from != self.leader && to != self.leader);
    }
}

/// Stalls the voter's syncs, so that it can acknowledge little, and then kills it, so that it loses
/// its unwritten data.
pub(crate) fn killed_with_a_slow_disk(cluster: &mut Cluster, leader: u64) -> Fallible<String> {
    let voter = cluster.members.next(leader);
    let others = Others { leader, third: cluster.members.next(voter) };
    others.first_half(cluster);
    let slow = cluster.inject(voter, DiskFault::SlowSync(WHILE));
    thread::sleep(WHILE);
    cluster.kill(voter)?;
    others.second_half(cluster);
    cluster.start(voter)?;
    thread::sleep(WHILE);
    cluster.network.cut(false, |_, _| true);
    drop(slow?);
    Ok(format!("{voter} killed with a slow disk, when only {leader} had the same; then {leader} cut off"))
}

/// The voter loses its disk, and comes back empty under its old id.
///
/// An operator must never do this, because the voter cannot know about its loss until a leader
/// tells it. The sequence therefore waits for that moment. It then delays messages to the voter,
/// and cuts the leader off before they arrive.
pub(crate) fn emptied(cluster: &mut Cluster, operator: &mut Operator, voter: u64) -> Fallible<String> {
    let leader = cluster.members.next(voter);
    let others = Others { leader, third: cluster.members.next(leader) };
    if operator.order(&format!("lead {leader}"), LEAD_WITHIN).is_err() {
        return Ok(format!("{leader} does not lead every group"));
    }
    others.first_half(cluster);
    thread::sleep(WHILE);
    let mut client = Client::new(cluster.network.nodes());
    let before = commits(&mut client, leader);
    if before.is_empty() {
        cluster.network.cut(false, |_, _| true);
        return Ok(format!("{} cut off, and {leader} did not report its status", others.third));
    }
    cluster.network.delay(voter, Duration::from_millis(60));
    cluster.empty(voter)?;
    cluster.start(voter)?;
    wait_until_loss_detected(&mut client, voter, &before)?;
    others.second_half(cluster);
    cluster.network.delay(voter, Duration::ZERO);
    thread::sleep(WHILE);
    cluster.network.cut(false, |_, _| true);
    Ok(format!(
        "{voter} wiped while only {leader} had the same entries; {leader} cut off once the loss was detected"
    ))
}

/// The commit index of each group at this node. A group that has detected its data loss counts as
/// far ahead.
fn commits(client: &mut Client, node: u64) -> BTreeMap<u64, u64> {
    let Ok(Answer::Text { text }) = client.ask(node, &Request::Status, ANSWER_WITHIN) else {
        return BTreeMap::new();
    };
    let group = |line: &str| {
        let fields: BTreeMap<&str, &str> =
            line.split(' ').filter_map(|field| field.split_once('=')).collect();
        let has_forgotten = fields.get("forgotten") == Some(&"true");
        let commit = fields.get("commit")?.parse().ok()?;
        Some((fields.get("group")?.parse().ok()?, if has_forgotten { u64::MAX } else { commit }))
    };
    text.lines().filter_map(group).collect()
}

/// Waits until each of the voter's groups has either detected its data loss or caught up. Until
/// then, the voter is unsafe to rely on.
fn wait_until_loss_detected(client: &mut Client, voter: u64, before: &BTreeMap<u64, u64>) -> Fallible<()> {
    let begun = Instant::now();
    while begun.elapsed() < LEARN_WITHIN {
        let now = commits(client, voter);
        if before.iter().all(|(group, commit)| now.get(group).is_some_and(|now| now >= commit)) {
            return Ok(());
        }
        thread::sleep(Duration::from_millis(2));
    }
    Err(format!("node {voter} did not detect its data loss within {LEARN_WITHIN:?}").into())
}

/// Tries to make a voter vote twice in one term. The leader is cut off, and a candidate is paused
/// at about the time the voter answers it. The voter is then killed, and asked for its vote by the
/// old leader, which has missed that election and whose log is up to date. Finally the candidate
/// resumes and reads its answer.
pub(crate) fn asked_by_two_candidates(
    cluster: &mut Cluster,
    operator: &mut Operator,
    leader: u64,
    random: &mut Rng,
) -> Fallible<String> {
    // It is enough if it leads some groups.
    drop(operator.order(&format!("lead {leader}"), LEAD_WITHIN));
    let voter = cluster.members.next(leader);
    let candidate = cluster.members.next(voter);
    let others = Others { leader: candidate, third: leader };
    let times = random.u8(2..4);
    for _ in 0..times {
        // Slow messages leave more time between a request and its answer.
        let delay = Duration::from_millis(random.u64(80..120));
        cluster.network.delay(voter, delay);
        others.first_half(cluster);
        thread::sleep(Duration::from_millis(random.u64(600..1000)));
        cluster.pause(candidate, true)?;
        thread::sleep(delay * 5 / 2);
        cluster.kill(voter)?;
        cluster.network.delay(voter, Duration::ZERO);
        others.second_half(cluster);
        cluster.start(voter)?;
        thread::sleep(WHILE);
        cluster.pause(candidate, false)?;
        thread::sleep(delay);
        cluster.network.cut(false, |_, _| true);
        thread::sleep(WHILE / 3);
    }
    Ok(format!("{voter} killed {times} times when {candidate} may have its vote, and asked by {leader}"))
}

/// Keeps the voter down until the others have compacted the entries it needs, and kills it while it
/// catches up.
pub(crate) fn killed_behind(cluster: &mut Cluster, voter: u64, random: &mut Rng) -> Fallible<String> {
    cluster.kill(voter)?;
    thread::sleep(LONG);
    let times = random.u8(3..10);
    for _ in 0..times {
        cluster.start(voter)?;
        // Each step of a snapshot installation ends with a sync, so slow syncs widen the gaps
        // between steps. Without `strace`, hitting one is left to chance.
        let slow = cluster.inject(voter, DiskFault::SlowSync(BETWEEN_STEPS));
        thread::sleep(Duration::from_millis(random.u64(20..300)));
        cluster.kill(voter)?;
        drop(slow);
    }
    cluster.start(voter)?;
    Ok(format!("{voter} away for long, and killed {times} times while it caught up"))
}
