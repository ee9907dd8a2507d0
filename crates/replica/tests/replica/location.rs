//! A host finds the groups that it does not run.

use std::assert_matches;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::Error;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, GROUP, address, host, others};

#[tokio::test(start_paused = true)]
async fn a_host_without_a_replica_finds_a_group_and_follows_its_changes() {
    let mut cluster = Cluster::of_three(1).await;
    let leader = cluster.settle().await;
    let (outsider, _syncing) = host(&cluster.mesh, 5, &SimDisk::new()).await;
    let found = outsider.locate(GROUP).await.unwrap();
    assert_eq!(
        (found.leader, &found.voters[..], &found.learners[..]),
        (Some(leader), &[1, 2, 3][..], &[][..])
    );
    assert_eq!(cluster.servers[&1].host.locate(GROUP).await.unwrap(), found);

    // A replica that waits to be added knows no members, and asks too.
    cluster.start(4, SimDisk::new()).await;
    assert_eq!(cluster.servers[&4].host.locate(GROUP).await.unwrap(), found);
    cluster.replica(1).add_learner(4).await.unwrap();
    assert_eq!(outsider.locate(GROUP).await.unwrap().learners, [4]);

    cluster.kill(leader, CrashStyle::KeepAll);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(outsider.locate(GROUP).await.unwrap().leader, Some(cluster.leader().await));
}

#[tokio::test(start_paused = true)]
async fn a_group_without_a_leader_is_found_and_one_that_does_not_exist_is_not() {
    let cluster = Cluster::of_three(2).await;
    let (first, second) = others(cluster.settle().await);
    let (outsider, _syncing) = host(&cluster.mesh, 5, &SimDisk::new()).await;
    assert_matches!(outsider.locate(GROUP + 1).await, Err(Error::Unavailable { .. }));

    cluster.mesh.cut(&address(first));
    cluster.mesh.cut(&address(second));
    sleep(Duration::from_secs(10)).await;
    let began = Instant::now();
    let found = outsider.locate(GROUP).await.unwrap();
    assert_eq!((found.leader, found.voters), (None, vec![1, 2, 3]));
    assert!(began.elapsed() < Duration::from_secs(2));
}
