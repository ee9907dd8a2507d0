//! Members come and go, lead and hand over, restart and catch up.

use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::Error;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, FILL, GROUP, How, Journal, Note, Server, address, fill, host, once};

#[tokio::test(start_paused = true)]
async fn a_member_is_added_promoted_and_removed() {
    let mut cluster = Cluster::of_three(1).await;
    for command in 0..10 {
        once(cluster.replica(2).clone(), command).await.unwrap();
    }
    cluster.start(4, SimDisk::new(), How::Join).await;
    let waiting = cluster.replica(4).status().await.unwrap();
    assert!(waiting.to_string().contains("waits to be added"), "{waiting}");

    let (asked, mut view) = (cluster.replica(3).clone(), cluster.replica(4).watch());
    asked.add_learner(4).await.unwrap();
    timeout(Duration::from_secs(60), view.wait_for(|view| view.learners == [4])).await.unwrap().unwrap();
    assert_eq!(cluster.replica(4).read(|journal| journal.0.len()).await.unwrap(), 10);
    assert_eq!(cluster.replica(4).propose(Note(10, 0)).await.unwrap(), 1);
    asked.promote(4).await.unwrap();
    asked.promote(4).await.unwrap();

    asked.transfer_leader(4).await.unwrap();
    assert_eq!(cluster.leader().await, 4);
    // A leader hands over before it goes.
    asked.remove(4).await.unwrap();
    let mut gone = asked.watch();
    gone.wait_for(|view| view.voters == [1, 2, 3]).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert!(matches!(cluster.replica(4).propose(Note(11, 0)).await, Err(Error::Removed { .. })));
    let e = asked.promote(5).await.unwrap_err();
    assert!(matches!(e, Error::Refused { .. }) && !e.is_transient(), "{e}");
    assert_eq!(cluster.replica(1).propose(Note(12, 0)).await.unwrap(), 1);
}

/// It begins again in the same process, and waits.
#[tokio::test(start_paused = true)]
async fn a_removed_member_is_added_again() {
    let mut cluster = Cluster::of_three(9).await;
    once(cluster.replica(1).clone(), 0).await.unwrap();
    let leader = cluster.leader().await;
    let (other, asked) = (1 + leader % 3, cluster.replica(leader).clone());
    for round in 1..4 {
        asked.remove(other).await.unwrap();
        let server = cluster.servers.get_mut(&other).unwrap();
        let why = timeout(Duration::from_secs(60), server.replica.ended()).await.unwrap();
        assert!(matches!(why, Error::Removed { .. }), "{why}");
        server.replica = server.host.join(GROUP, Journal::default()).await.unwrap();
        asked.add_learner(other).await.unwrap();
        asked.promote(other).await.unwrap();
        once(server.replica.clone(), round).await.unwrap();
    }
    assert_eq!(cluster.journal().await, [0, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_when_it_was_removed_learns_of_it() {
    let cluster = Cluster::of_three(10).await;
    once(cluster.replica(1).clone(), 0).await.unwrap();
    let leader = cluster.leader().await;
    let away = 1 + leader % 3;
    cluster.mesh.cut(&address(away));
    cluster.replica(leader).remove(away).await.unwrap();
    cluster.mesh.mend();
    let why = timeout(Duration::from_secs(60), cluster.replica(away).ended()).await.unwrap();
    assert!(matches!(why, Error::Removed { .. }), "{why}");
}

/// Snapshots are saved, the log is compacted behind them, and a member that was away gets one.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_for_long_gets_a_snapshot() {
    let mut cluster = Cluster::of_three(2).await;
    cluster.replica(1).propose(Note(0, 0)).await.unwrap();
    let away = 1 + cluster.leader().await % 3;
    let disk = cluster.kill(away, CrashStyle::LoseAll);
    let leader = cluster.replica(cluster.leader().await).clone();
    fill(&leader, 10).await;
    cluster.start(away, disk, How::Open).await;
    assert_eq!(cluster.journal().await.len() as u64, FILL + 1);
    once(cluster.replica(away).clone(), 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_host_stops_in_order_and_goes_on_where_it_was() {
    let mut cluster = Cluster::of_three(3).await;
    let leader = cluster.leader().await;
    cluster.replica(leader).propose(Note(1, 0)).await.unwrap();
    let Server { host: stopping, replica, .. } = cluster.servers.remove(&leader).unwrap();
    timeout(Duration::from_secs(5), stopping.shutdown()).await.unwrap();
    assert!(matches!(replica.propose(Note(2, 0)).await, Err(Error::Stopped { .. })));
    assert!(matches!(replica.ended().await, Error::Stopped { .. }));
    // Somebody else leads before anybody has missed it.
    timeout(Duration::from_millis(500), cluster.leader()).await.unwrap();
    assert_eq!(cluster.replica(1 + leader % 3).propose(Note(2, 0)).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn many_groups_share_a_host() {
    let mesh = crate::mesh::Mesh::default();
    let (mut hosts, mut replicas) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        hosts.push(host(&mesh, id, &SimDisk::new()).await);
    }
    for group in 1..=40 {
        for (host, _) in &hosts {
            let replica = host.create(group, [1, 2, 3], Journal::default()).await.unwrap();
            // It answers as soon as it is there.
            replica.status().await.unwrap();
            replicas.push(replica);
        }
    }
    for (n, replica) in replicas.iter().enumerate() {
        once(replica.clone(), n as u64).await.unwrap();
    }
    let (first, _) = &hosts[0];
    assert!(first.create(GROUP, [1, 2, 3], Journal::default()).await.is_err(), "it runs already");
}
