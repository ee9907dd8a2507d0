//! Empty replicas that know that their group exists do not found it again, also after a restart.

use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::HostOptions;
use tokio::time::sleep;

use crate::cluster::{Cluster, GROUP, Journal, once, status_says};
use crate::init::{assert_waits, founded};

const SOON: Duration = Duration::from_secs(20);

async fn assert_nobody_serves(cluster: &Cluster) {
    for (id, server) in &cluster.servers {
        let read = server.replica.within(SOON).read(Journal::clone).await;
        assert!(read.is_err(), "member {id} has read {read:?}");
    }
}

/// Members 2 and 3 lose their disks . Each meets only member 1, which then dies.
async fn two_restarted_empty_members() -> Cluster {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    cluster.servers.retain(|id, _| *id == 1);
    let mut disks = Vec::new();
    for id in [2, 3] {
        cluster.start(id, SimDisk::new()).await;

        status_says(cluster.replica(id), "until a leader has registered it").await;
        sleep(Duration::from_secs(1)).await;
        disks.push((id, cluster.kill(id, CrashStyle::KeepAll)));
    }
    cluster.kill(1, CrashStyle::KeepAll);
    for (id, disk) in disks {
        cluster.start(id, disk).await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn members_remember_that_they_have_lost_their_data() {
    let mut cluster = two_restarted_empty_members().await;
    assert_nobody_serves(&cluster).await;
    assert!(!cluster.replica(2).status().await.unwrap().awaits_init);
    cluster.start(1, SimDisk::new()).await;
    let refused = cluster.servers[&1].host.init(GROUP, 1..=3).await.unwrap_err();
    assert!(refused.had_no_effect() && refused.to_string().contains("has met a group"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn such_members_found_a_new_group_once_they_have_deleted_the_old_one() {
    let mut cluster = two_restarted_empty_members().await;
    for server in cluster.servers.values() {
        server.host.delete_group(GROUP).await.unwrap();
    }
    cluster.found_again(1..=3).await;
    once(cluster.replica(2).within(SOON), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_was_removed_while_empty_neither_leads_nor_votes() {
    let mut cluster = Cluster::new(2, |_| HostOptions::new());
    cluster.found_without(3).await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    cluster.replica(1).within(SOON).remove(3).await.unwrap();
    cluster.settle().await;
    cluster.start(3, SimDisk::new()).await;
    assert_waits(&cluster, 3).await;

    cluster.servers.retain(|id, _| *id == 3);
    cluster.restart(3).await;
    cluster.start(2, SimDisk::new()).await;
    assert_nobody_serves(&cluster).await;
}
