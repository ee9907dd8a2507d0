//! Faults that hit the leader of groups which are quiescent, because no client uses them.

use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::wire::{Answer, Request};

const ANSWER_WITHIN: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(50);

/// The groups must quiesce, and later find other leaders, within this time.
pub(crate) const REACT_WITHIN: Duration = Duration::from_secs(20);

/// Waits until, on each of `nodes`, the status line of every group satisfies `condition`. The error
/// has the last status.
fn await_all_groups(cluster: &Cluster, nodes: &[u64], condition: impl Fn(&str) -> bool) -> Fallible<()> {
    let mut client = Client::new(cluster.network.nodes());
    let end = Instant::now() + REACT_WITHIN;
    for node in nodes {
        loop {
            let answer = client.ask(*node, &Request::Status, ANSWER_WITHIN);
            let count = |text: &str| {
                text.lines().filter(|line| line.starts_with("group=") && condition(line)).count()
            };
            match answer {
                Ok(Answer::Text { text }) if count(&text) == cluster.kind.groups().len() => break,
                answer if Instant::now() > end => return Err(format!("node {node}: {answer:?}").into()),
                _ => thread::sleep(POLL),
            }
        }
    }
    Ok(())
}

pub(crate) fn await_quiescence(cluster: &Cluster) -> Fallible<()> {
    let quiescent =
        await_all_groups(cluster, &cluster.members.all(), |line| line.contains(" quiescent=true"));
    quiescent.map_err(|e| format!("idle groups have not quiesced: {e}").into())
}

/// Waits until the other members know a leader of every group that is not `victim`.
pub(crate) fn await_other_leaders(cluster: &Cluster, victim: u64) -> Fallible<()> {
    let others: Vec<_> = cluster.members.all().into_iter().filter(|id| *id != victim).collect();
    let old = format!(" leader={victim} ");
    let replaced =
        await_all_groups(cluster, &others, |line| !line.contains(&old) && !line.contains(" leader=0 "));
    replaced.map_err(|e| format!("quiescent groups have not replaced their leader {victim}: {e}").into())
}

/// Writes to one group at a node, because a disk can be seen to hang only in a call.
pub(crate) fn write_once(cluster: &Cluster, node: u64) {
    let put = Request::Put { key: "outside the history".to_owned(), value: vec![1] };
    // The node cannot answer while its disk hangs.
    drop(Client::new(cluster.network.nodes()).ask(node, &put, POLL));
}
