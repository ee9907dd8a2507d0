//! Recoveries that are needless, late or concurrent elect a leader, and lose no command.

use std::sync::Arc;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::NewMembers;
use tokio::time::sleep;

use crate::cluster::{GROUP, fill, once};
use crate::init::{LONG, founded, planned};
use crate::restores::recover;

#[tokio::test(start_paused = true)]
async fn one_of_two_calls_on_one_host_founds_the_group() {
    for caller in 1..=3 {
        let mut cluster = planned(3);
        for id in 1..=3 {
            cluster.start(id, SimDisk::new()).await;
        }
        let host = &cluster.servers[&caller].host;
        let (first, second) = tokio::join!(host.init(GROUP, 1..=3), host.init(GROUP, 1..=3));
        assert_ne!(first.unwrap(), second.unwrap(), "caller {caller}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_original_that_is_recovered_needlessly_compacts_its_log() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let [first, second, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    recover(Arc::new(first.clone()), 1, &NewMembers::voters(1..=3).restored());
    cluster.start(1, first).await;
    cluster.start(2, second).await;
    once(cluster.replica(2).clone(), 2).await.unwrap();
    cluster.start(3, third).await;
    fill(cluster.replica(1), 100).await;
    sleep(LONG).await;
    fill(cluster.replica(1), 10_000).await;
    sleep(LONG).await;
    let mut firsts = Vec::new();
    for server in cluster.servers.values() {
        firsts.push(server.replica.status().await.unwrap().node.first);
    }
    assert!(firsts[0] > 100, "{firsts:?}");
}

/// The recovered member loses power before, during or after its election.
#[tokio::test(start_paused = true)]
async fn a_needless_recovery_and_a_power_failure_lose_no_command() {
    for millis in (0..2400).step_by(150) {
        let mut cluster = founded(3).await;
        cluster.settle().await;
        let [first, second, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
        recover(Arc::new(first.clone()), 1, &NewMembers::voters(1..=3).restored());
        for (id, disk) in (1..).zip([first, second, third]) {
            cluster.start(id, disk).await;
        }
        sleep(std::time::Duration::from_millis(millis)).await;
        let first = cluster.kill(1, CrashStyle::LoseAll);
        once(cluster.replica(2).clone(), 2).await.unwrap();
        let second = cluster.kill(2, CrashStyle::LoseAll);
        cluster.restart(3).await;
        cluster.start(1, first).await;
        sleep(LONG / 3).await;
        cluster.start(2, second).await;
        once(cluster.replica(3).clone(), 3).await.unwrap();
        assert_eq!(cluster.replica(2).read(|journal| journal.0.clone()).await.unwrap(), [1, 2, 3]);
    }
}
