//! Scripted mistakes of an operator, against which `seawall-replica` must protect a cluster.
//!
//! Like those in [`sequences`](crate::sequences), each function requires all nodes to be running
//! and connected, and restores that state.

use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::admin::Operator;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::sequences::{LEAD_WITHIN, LONG, Others, WHILE};
use crate::wire::{Answer, Request};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const START_WITHIN: Duration = Duration::from_secs(30);

/// A key that only the other cluster has.
pub(crate) const FOREIGN_KEY: &str = "of the other cluster";

/// The only member of another cluster has the id `twin`, and adds `victim` as a learner under the
/// address that `victim` has in the cluster under test. Afterwards all connections break, so that
/// the real `twin` has to call `victim` again.
pub(crate) fn crossed_address(cluster: &mut Cluster, twin: u64, victim: u64) -> Fallible<()> {
    let stranger = cluster.start_stranger(twin, victim)?;
    let mut client = Client::new(&[(twin, stranger.address())].into());
    let put = Request::Put { key: FOREIGN_KEY.to_owned(), value: vec![1] };
    let add = |group: &u64| Request::Order { group: *group, words: format!("learner {victim}") };
    let end = Instant::now() + START_WITHIN;
    for request in [put].into_iter().chain(cluster.kind.groups().iter().map(add)) {
        while client.ask(twin, &request, ANSWER_WITHIN) != Ok(Answer::Done) {
            if Instant::now() > end {
                return Err(format!("the other cluster did not answer {request:?}").into());
            }
            thread::sleep(Duration::from_millis(20));
        }
    }
    thread::sleep(WHILE);
    cluster.network.break_connections();
    thread::sleep(WHILE / 3);
    Ok(())
}

/// The voter is wiped, and restarts connected only to the third node, which lacks the latest
/// writes. No leader can tell it what it has lost, so the third node must recognize the new
/// directory.
pub(crate) fn wiped_behind_the_leaders_back(
    cluster: &mut Cluster,
    operator: &mut Operator,
    voter: u64,
) -> Fallible<String> {
    let leader = cluster.members.next(voter);
    let third = cluster.members.next(leader);
    let others = Others::new(leader, third);
    if operator.order(&format!("lead {leader}"), LEAD_WITHIN).is_err() {
        return Ok(format!("{leader} does not lead every group"));
    }
    others.first_half(cluster);
    thread::sleep(WHILE);
    cluster.empty(voter)?;
    others.second_half(cluster);
    cluster.start(voter)?;
    thread::sleep(LONG);
    cluster.network.cut(false, |_, _| true);
    thread::sleep(LONG);
    Ok(format!("{voter} wiped, and connected only to {third}, which lacked writes"))
}

/// While one member is down, the operator tries to remove another. Returns whether that was
/// refused.
pub(crate) fn unsafe_removal(cluster: &mut Cluster, operator: &mut Operator, down: u64) -> Fallible<bool> {
    cluster.kill(down)?;
    let is_refused = operator.order(&format!("remove {}", cluster.members.next(down)), LONG).is_err();
    // A request that is still queued at the leader would be safe, and succeed, after the restart.
    thread::sleep(WHILE);
    cluster.start(down)?;
    Ok(is_refused)
}
