//! Membership changes, leader transfers, addresses, restarts and catching up.

use std::assert_matches;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Error, HostOptions};
use tokio::time::{sleep, timeout};

use crate::cluster::{
    Cluster, FILL, GROUP, Journal, Note, Server, address, fill, found, found_on, host, once, others,
    status_says, status_when,
};

#[tokio::test(start_paused = true)]
async fn a_member_is_added_promoted_and_removed() {
    let mut cluster = Cluster::of_three(1).await;
    for command in 0..10 {
        once(cluster.replica(2).clone(), command).await.unwrap();
    }
    cluster.start(4, SimDisk::new()).await;
    let waiting = cluster.replica(4).status().await.unwrap();
    assert!(waiting.to_string().contains("add this one if it is new"), "{waiting}");

    let asked = cluster.replica(3).clone();
    let mut view = cluster.replica(4).watch();
    asked.add_learner(4).await.unwrap();
    timeout(Duration::from_mins(1), view.wait_for(|view| view.learners == [4])).await.unwrap().unwrap();
    assert_eq!(cluster.replica(4).read(|journal| journal.0.len()).await.unwrap(), 10);
    assert_eq!(cluster.replica(4).propose(Note(10, 0)).await.unwrap(), 1);
    asked.promote(4).await.unwrap();
    asked.promote(4).await.unwrap();

    asked.transfer_leader(4).await.unwrap();
    assert_eq!(cluster.leader().await, 4);
    // A leader transfers leadership before it is removed.
    asked.remove(4).await.unwrap();
    let mut gone = asked.watch();
    gone.wait_for(|view| view.voters == [1, 2, 3]).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_matches!(cluster.replica(4).propose(Note(11, 0)).await, Err(Error::Removed { .. }));
    let e = asked.promote(5).await.unwrap_err();
    assert!(matches!(e, Error::Refused { .. }) && !e.is_transient(), "{e}");
    assert_eq!(cluster.replica(1).propose(Note(12, 0)).await.unwrap(), 1);
}

/// The removed member rejoins without restarting its process.
#[tokio::test(start_paused = true)]
async fn a_removed_member_is_added_again() {
    let mut cluster = Cluster::of_three(9).await;
    once(cluster.replica(1).clone(), 0).await.unwrap();
    let leader = cluster.leader().await;
    let other = 1 + leader % 3;
    let asked = cluster.replica(leader).clone();
    for round in 1..4 {
        asked.remove(other).await.unwrap();
        let server = cluster.servers.get_mut(&other).unwrap();
        let why = timeout(Duration::from_mins(1), server.replica.ended()).await.unwrap();
        assert_matches!(why, Error::Removed { .. });
        server.replica = server.host.open(GROUP, Journal::default()).await.unwrap();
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
    cluster.mesh.heal();
    let why = timeout(Duration::from_mins(1), cluster.replica(away).ended()).await.unwrap();
    assert_matches!(why, Error::Removed { .. });
}

/// Snapshots are saved, the log is compacted, and a member that was away gets one.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_for_long_gets_a_snapshot() {
    let mut cluster = Cluster::of_three(2).await;
    cluster.replica(1).propose(Note(0, 0)).await.unwrap();
    let away = 1 + cluster.leader().await % 3;
    let disk = cluster.kill(away, CrashStyle::LoseAll);
    let leader = cluster.replica(cluster.leader().await).clone();
    fill(&leader, 10).await;
    cluster.start(away, disk).await;
    assert_eq!(cluster.journal().await.len() as u64, FILL + 1);
    once(cluster.replica(away).clone(), 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_leader_hands_over_when_its_host_shuts_down() {
    let mut cluster = Cluster::of_three(3).await;
    let leader = cluster.leader().await;
    cluster.replica(leader).propose(Note(1, 0)).await.unwrap();
    let Server { host: stopping, replica, syncing: _syncing, .. } = cluster.servers.remove(&leader).unwrap();
    timeout(Duration::from_secs(5), stopping.shutdown()).await.unwrap();
    assert_matches!(replica.propose(Note(2, 0)).await, Err(Error::Stopped { .. }));
    assert_matches!(replica.ended().await, Error::Stopped { .. });
    // There is a new leader before any election timeout.
    timeout(Duration::from_millis(500), cluster.leader()).await.unwrap();
    assert_eq!(cluster.replica(1 + leader % 3).propose(Note(2, 0)).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn many_groups_share_a_host() {
    let mesh = crate::mesh::Mesh::default();
    let mut hosts = Vec::new();
    let mut replicas = Vec::new();
    for id in 1..=3 {
        hosts.push(host(&mesh, id, &SimDisk::new()).await);
    }
    for group in 1..=40 {
        replicas
            .extend(found_on(hosts.iter().map(|(host, _)| host), group, 1..=3, |_| Journal::default()).await);
    }
    for (n, replica) in replicas.iter().enumerate() {
        once(replica.clone(), n as u64).await.unwrap();
    }
    let (first, _) = &hosts[0];
    assert!(first.open(GROUP, Journal::default()).await.is_err(), "it runs already");
}

#[tokio::test(start_paused = true)]
async fn a_change_that_leaves_no_live_majority_is_refused_unless_forced() {
    let mut cluster = Cluster::of_three(11).await;
    let leader = cluster.settle().await;
    let (live, dead) = others(leader);
    // The member was heard from an instant ago.
    let disk = cluster.kill(dead, CrashStyle::LoseAll);
    for (caller, removed) in [(leader, live), (live, leader)] {
        let e = cluster.replica(caller).remove(removed).await.unwrap_err();
        assert!(matches!(e, Error::Refused { .. }) && e.to_string().contains("no live majority"), "{e}");
    }
    cluster.start(4, SimDisk::new()).await;
    cluster.replica(live).add_learner(4).await.unwrap();
    once(cluster.replica(4).clone(), 1).await.unwrap();
    cluster.kill(4, CrashStyle::LoseAll);
    let e = cluster.replica(live).promote(4).await.unwrap_err();
    assert!(e.to_string().contains("no live majority"), "{e}");
    once(cluster.replica(live).clone(), 2).await.unwrap();

    cluster.replica(live).forced().remove(live).await.unwrap();
    assert!(cluster.replica(leader).propose(Note(3, 0)).await.is_err());
    cluster.start(dead, disk).await;
    once(cluster.replica(leader).clone(), 4).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_is_not_answered_from_before_an_undecided_change() {
    let cluster = Cluster::of_three(12).await;
    let leader = cluster.settle().await;
    let (first, second) = others(leader);
    for follower in [first, second] {
        cluster.mesh.set_latency(&address(follower), Duration::from_millis(150));
    }
    let e = cluster.replica(leader).within(Duration::from_millis(100)).remove(second).await.unwrap_err();
    assert_matches!(e, Error::Undecided { .. });
    let e = cluster.replica(leader).promote(second).await.unwrap_err();
    assert!(e.to_string().contains("is not in the group"), "{e}");
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_does_not_confirm_its_old_membership() {
    let cluster = Cluster::of_three(13).await;
    let leader = cluster.settle().await;
    cluster.mesh.cut(&address(leader));
    let e = cluster.replica(leader).promote(others(leader).0).await.unwrap_err();
    assert_matches!(e, Error::Undecided { .. });
}

#[tokio::test(start_paused = true)]
async fn healthy_followers_are_never_called_silent() {
    let cluster = Cluster::of_three(14).await;
    let leader = cluster.settle().await;
    for follower in <[u64; 2]>::from(others(leader)) {
        cluster.mesh.set_latency(&address(follower), Duration::from_millis(20));
    }
    for _ in 0..500 {
        sleep(Duration::from_millis(7)).await;
        let status = cluster.replica(leader).status().await.unwrap();
        assert!(status.members.iter().all(|member| member.is_active == Some(true)), "{status}");
    }
    cluster.mesh.cut(&address(others(leader).0));
    status_says(cluster.replica(leader), "silent").await;
}

/// Only the host that adds member 4 is ever told its address.
#[tokio::test(start_paused = true)]
async fn addresses_are_replicated_in_the_log_and_in_snapshots() {
    for snapshot_every in [5, 1000] {
        let mut cluster = Cluster::new(15, move |_| HostOptions::new().snapshot_every(snapshot_every));
        let all = cluster.addresses.clone();
        cluster.addresses.truncate(3);
        let mut cluster = cluster.with_three().await;
        let (caller, away) = others(cluster.settle().await);
        let disk = cluster.kill(away, CrashStyle::KeepAll);
        let first_three = std::mem::replace(&mut cluster.addresses, all);
        cluster.start(4, SimDisk::new()).await;
        cluster.addresses = first_three;
        cluster.servers[&caller].host.set_address(4, address(4));
        cluster.replica(caller).add_learner(4).await.unwrap();
        cluster.replica(caller).promote(4).await.unwrap();
        cluster.replica(caller).transfer_leader(4).await.unwrap();
        for command in 0..20 {
            once(cluster.replica(4).clone(), command).await.unwrap();
        }
        // This member's leader is now a host that it has never heard of.
        cluster.start(away, disk).await;
        once(cluster.replica(away).clone(), 20).await.unwrap();
        for id in 1..=3 {
            cluster.restart(id).await;
            once(cluster.replica(id).clone(), 20 + id).await.unwrap();
            let status = cluster.replica(id).status().await.unwrap();
            assert_eq!(status.members[3].address, Some(address(4)), "{status}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_machine_vanished_returns_at_another_address() {
    for is_told_to_hosts in [true, false] {
        let mut cluster = Cluster::of_three(16).await;
        let leader = cluster.settle().await;
        let (moved, other) = others(leader);
        cluster.mesh.cut(&address(moved));
        let disk = cluster.kill(moved, CrashStyle::KeepAll);
        let original = cluster.addresses.clone();
        cluster.addresses[moved as usize - 1].1 = "elsewhere".to_owned();
        cluster.start(moved, disk).await;
        if is_told_to_hosts {
            [leader, other].iter().for_each(|id| cluster.servers[id].host.set_address(moved, "elsewhere"));
        } else {
            cluster.replica(other).set_address(moved, "elsewhere").await.unwrap();
        }
        cluster.replica(moved).within(Duration::from_secs(3)).propose(Note(1, 0)).await.unwrap();

        // A follower that has stored the move restarts with its outdated list.
        cluster.settle().await;
        cluster.addresses = original;
        cluster.restart(other).await;
        cluster.kill(leader, CrashStyle::KeepAll);
        once(cluster.replica(moved).clone(), 2).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_delivers_nothing_is_detected() {
    let cluster = Cluster::of_three(17).await;
    let leader = cluster.settle().await;
    cluster.mesh.cut(&address(others(leader).0));
    timeout(Duration::from_secs(15), status_says(cluster.replica(leader), "cannot be reached"))
        .await
        .unwrap();
}

/// At 16 kB/s the command takes 13 s on each hop, longer than any timeout of the connections.
#[tokio::test(start_paused = true)]
async fn a_large_command_crosses_a_slow_link_without_an_election() {
    let cluster = Cluster::new(18, |_| HostOptions::new());
    cluster.mesh.throttle(16_000);
    cluster.mesh.set_connect_time(Duration::from_secs(6));
    let cluster = cluster.with_three().await;
    let follower = cluster.replica(others(cluster.settle().await).0).within(Duration::from_mins(1));
    let term = follower.status().await.unwrap().node.term;
    assert_eq!(follower.propose(Note(1, 210_000)).await.unwrap(), 1);
    assert_eq!(follower.status().await.unwrap().node.term, term);
}

#[tokio::test(start_paused = true)]
async fn a_group_is_stopped_restarted_and_deleted_on_a_running_host() {
    let mut cluster = Cluster::of_three(19).await;
    let leader = cluster.settle().await;
    let host = cluster.servers[&leader].host.clone();
    let bystander = found(&host, GROUP + 1, [leader], Journal::default()).await;
    once(cluster.replica(leader).clone(), 1).await.unwrap();

    host.stop_group(GROUP).await;
    assert_matches!(cluster.replica(leader).propose(Note(2, 0)).await, Err(Error::Stopped { .. }));
    timeout(
        Duration::from_millis(500),
        status_when(cluster.replica(others(leader).0), |s| s.leader.is_some_and(|id| id != leader)),
    )
    .await
    .unwrap();
    let reopened = host.open(GROUP, Journal::default()).await.unwrap();
    assert_eq!(reopened.read(Clone::clone).await.unwrap().0, [1]);

    for server in cluster.servers.values() {
        server.host.delete_group(GROUP).await.unwrap();
    }
    assert_matches!(host.delete_group(GROUP).await, Err(Error::Invalid { .. }));
    cluster.found_again(1..=3).await;
    once(cluster.replica(1).clone(), 3).await.unwrap();
    assert_eq!(cluster.journal().await, [3]);
    once(bystander, 4).await.unwrap();
}

/// Raft discards a snapshot that does not list its receiver. Only a member that joins without a
/// configuration asks for a later one by itself.
#[tokio::test(start_paused = true)]
async fn a_snapshot_from_the_absence_of_a_member_is_replaced_for_it() {
    let mut cluster = Cluster::new(1, |_| HostOptions::new().snapshot_every(20)).with_three().await;
    let id = cluster.settle().await;
    let leader = cluster.replica(id).clone();
    let absent = 1 + id % 3;
    let disk = cluster.kill(absent, CrashStyle::KeepAll);
    leader.remove(absent).await.unwrap();
    let mut commands = 0;
    while leader.status().await.unwrap().node.first < 20 {
        commands += 1;
        once(leader.clone(), commands).await.unwrap();
    }
    leader.add_learner(absent).await.unwrap();
    cluster.start(absent, disk).await;
    assert_eq!(cluster.journal().await.len() as u64, commands);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_file_that_a_received_one_replaces_is_removed_without_a_purge() {
    let options = |_| HostOptions::new().snapshot_every(5).retained_bytes(0);
    let cluster = Cluster::new(12, options).with_three().await;
    let leader = cluster.settle().await;
    let away = 1 + leader % 3;
    for round in 0..3 {
        cluster.mesh.cut(&address(away));
        sleep(Duration::from_secs(15)).await;
        for command in 0..20 {
            cluster.replica(leader).propose(Note(20 * round + command, 0)).await.unwrap();
        }
        cluster.mesh.heal();
        cluster.journal().await;
    }
    sleep(Duration::from_secs(10)).await;
    let files = cluster.servers[&away].disk.files();
    assert_eq!(files.iter().filter(|name| name.ends_with(".snap")).count(), 1, "{files:?}");
}
