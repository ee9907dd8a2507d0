//! Member ids, directories and clusters are never mistaken for one another.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::Disk as _;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::raft::RaftLog;
use seawall_replica::{Error, Host, HostOptions, TroubleReason};
use tokio::time::{sleep, timeout};

use crate::cluster::{
    self, Cluster, GROUP, Journal, Note, Syncing, address, once, others, status_says, status_when,
    status_with,
};
use crate::mesh::Mesh;

fn log(id: u64) -> (RaftLog, Syncing) {
    cluster::log(Some(id), &SimDisk::new())
}

async fn refusal((log, _syncing): (RaftLog, Syncing), addresses: &[(u64, &str)]) -> String {
    let options = HostOptions::new().max_set_aside(0).transport(Mesh::default().listen("a"));
    match options.start(log, addresses.iter().copied()).await {
        Err(Error::Invalid { what }) => what,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn inconsistent_ids_and_addresses_are_refused() {
    assert!(refusal(log(1), &[(1, "a"), (2, "b"), (2, "c")]).await.contains("two members have the id 2"));
    assert!(refusal(log(1), &[(1, "a"), (2, "a")]).await.contains("two members have the address a"));
    assert!(refusal(log(3), &[(1, "a"), (2, "b")]).await.contains("belongs to member 3, which is not among"));
    assert!(refusal(log(1), &[(1, "a"), (0, "b")]).await.contains("ids begin at 1"));
    let without_id = cluster::log(None, &SimDisk::new());
    assert!(refusal(without_id, &[(1, "a")]).await.contains("node_id"));
}

async fn host_at(mesh: &Mesh, id: u64, at: &str, addresses: [(u64, &str); 3]) -> (Host, Syncing) {
    let (log, syncing) = log(id);
    (HostOptions::new().transport(mesh.listen(at)).start(log, addresses).await.unwrap(), syncing)
}

#[tokio::test(start_paused = true)]
async fn swapped_addresses_are_reported() {
    let mesh = Mesh::default();
    // Member 1 has the addresses of 2 and 3 the wrong way round.
    let (first, _syncing) = host_at(&mesh, 1, "a", [(1, "a"), (2, "c"), (3, "b")]).await;
    let _second = host_at(&mesh, 2, "b", [(1, "a"), (2, "b"), (3, "c")]).await;
    let _third = host_at(&mesh, 3, "c", [(1, "a"), (2, "b"), (3, "c")]).await;
    let _replica = first.open(GROUP, Journal::default()).await.unwrap();
    let refused = first.init(GROUP, 1..=3).await.unwrap_err();
    assert!(
        refused.had_no_effect() && refused.to_string().contains("this is member 3, not member 2"),
        "{refused}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_status_counts_the_voters_that_cannot_be_reached() {
    let mut cluster = Cluster::of_three(1).await;
    cluster.servers.retain(|id, _| *id == 1);
    let status = status_says(cluster.replica(1), "nobody leads").await.to_string();
    assert!(status.contains("2 of 3 voters cannot be reached"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn two_processes_with_one_id_are_noticed() {
    let mesh = Mesh::default();
    let addresses = [(1, "a"), (2, "b"), (3, "c")];
    let (first, _syncing) = host_at(&mesh, 1, "a", addresses).await;
    let replica = first.open(GROUP, Journal::default()).await.unwrap();
    let twins = [host_at(&mesh, 2, "b", addresses).await, host_at(&mesh, 2, "elsewhere", addresses).await];
    for (twin, _) in &twins {
        let begun = twin.open(GROUP, Journal::default()).await.unwrap();
        drop(begun);
    }
    for _ in 0..100 {
        // An empty replica calls nobody by itself. These calls fail, because host 3 is down.
        let results = tokio::join!(twins[0].0.init(GROUP, 1..=3), twins[1].0.init(GROUP, 1..=3));
        assert!(results.0.is_err() && results.1.is_err());
        // Both must connect more than once.
        mesh.disconnect_all();
        if replica.status().await.unwrap().to_string().contains("two processes are member 2") {
            return;
        }
    }
    panic!("{}", replica.status().await.unwrap());
}

/// A test cluster with a higher term and a longer log than the production cluster's.
async fn busy_neighbour(production: &Cluster) -> Cluster {
    let test = production.neighbour(|_| HostOptions::new()).with_three().await;
    for command in 1000..1020 {
        test.replica(1).transfer_leader(1 + command % 3).await.unwrap();
        once(test.replica(1).clone(), command).await.unwrap();
    }
    test
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_an_address_in_another_cluster_is_refused() {
    let complaint = "belongs to another cluster";
    let production = Cluster::of_three(1).await;
    production.settle().await;
    once(production.replica(1).clone(), 1).await.unwrap();
    let test = busy_neighbour(&production).await;
    let leader = test.leader().await;
    let term = production.replica(1).status().await.unwrap().node.term;
    let (victim, _) = others(leader);
    test.servers[&leader].host.set_address(victim, address(victim));
    once(test.replica(leader).clone(), 2000).await.unwrap();
    sleep(Duration::from_secs(5)).await;

    assert_eq!(production.replica(victim).read(Clone::clone).await.unwrap().0, [1]);
    assert_eq!(status_says(production.replica(victim), complaint).await.node.term, term);
    status_says(test.replica(leader), complaint).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_member_of_another_cluster_cannot_take_over_an_id_by_calling_in() {
    let production = Cluster::of_three(2).await;
    production.settle().await;
    let mut test = production.neighbour(|_| HostOptions::new());
    test.addresses[1].1 = address(2);
    test.start(1, SimDisk::new()).await;
    let refused = test.servers[&1].host.init(GROUP, 1..=3).await.unwrap_err();
    assert!(refused.to_string().contains("with another directory"), "{refused}");
    assert_unharmed(&production).await;
}

/// The caller has the id of a real member, and a newer process than that member.
#[tokio::test(start_paused = true)]
async fn a_refused_caller_does_not_lock_the_real_member_out() {
    let production = Cluster::new(2, |_| HostOptions::new().application_version(5)).with_three().await;
    production.settle().await;
    let test = busy_neighbour(&production).await;
    test.replica(1).transfer_leader(1).await.unwrap();
    test.servers[&1].host.set_address(2, address(2));
    status_says(production.replica(2), "another cluster").await;
    assert_unharmed(&production).await;
    assert_eq!(production.replica(2).status().await.unwrap().lowest_version, 5);
}

/// After all connections were broken, each member can lead, and serves the others.
async fn assert_unharmed(cluster: &Cluster) {
    cluster.mesh.disconnect_all();
    sleep(Duration::from_secs(5)).await;
    for leader in 1..=3 {
        cluster.replica(leader).within(Duration::from_mins(1)).transfer_leader(leader).await.unwrap();
        for id in 1..=3 {
            once(cluster.replica(id).clone(), 10 * leader + id).await.unwrap();
            let status = cluster.replica(id).status().await.unwrap();
            assert!(!status.to_string().contains("lost its data"), "{status}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_process_on_a_copy_of_a_directory_is_noticed() {
    let mut cluster = Cluster::of_three(8).await;
    cluster.settle().await;
    let disk = cluster.kill(2, CrashStyle::KeepAll);
    cluster.start(2, disk.crash(CrashStyle::KeepAll)).await;
    cluster.settle().await;
    let mut copy = cluster.neighbour(|_| HostOptions::new());
    copy.addresses[0].1 = address(1);
    copy.addresses[2].1 = address(3);
    copy.start(2, disk.crash(CrashStyle::KeepAll)).await;
    sleep(Duration::from_secs(2)).await;
    cluster.mesh.disconnect_all();
    status_says(cluster.replica(1), "two processes are member 2").await;
}

#[tokio::test(start_paused = true)]
async fn a_name_protects_the_first_start() {
    let mut production = Cluster::new(3, |_| HostOptions::new().cluster_name("production"));
    let mut test = production.neighbour(|_| HostOptions::new().cluster_name("test"));
    test.addresses[1].1 = address(2);
    production.start(2, SimDisk::new()).await;
    test.start(1, SimDisk::new()).await;
    let refused = test.servers[&1].host.init(GROUP, 1..=3).await.unwrap_err();
    assert!(refused.to_string().contains("another cluster, \"production\""), "{refused}");
    assert_eq!(test.replica(1).status().await.unwrap().leader, None);
    status_says(production.replica(2), "another cluster, \"test\"").await;
}

#[tokio::test(start_paused = true)]
async fn a_stranger_at_a_members_address_is_refused_if_only_one_side_has_a_name() {
    for (of_cluster, of_stranger) in [("production", ""), ("", "test")] {
        for is_restored in [false, true] {
            let mut cluster =
                Cluster::new(3, move |_| HostOptions::new().cluster_name(of_cluster)).with_three().await;
            cluster.settle().await;
            let member = cluster.kill(3, CrashStyle::KeepAll);
            let disk = SimDisk::new();
            if is_restored {
                cluster::log(Some(3), &member).0.backup_on(Arc::new(disk.clone())).unwrap();
            }
            cluster.options = Box::new(move |_| HostOptions::new().cluster_name(of_stranger));
            cluster.start(3, disk).await;
            let proposed = cluster.replica(3).within(Duration::from_secs(30)).propose(Note(1, 0)).await;
            assert!(proposed.is_err(), "{of_cluster:?}, restored: {is_restored}");
            for id in [1, 3] {
                status_says(cluster.replica(id), "has no cluster name").await;
            }
            assert_eq!(cluster.replica(1).read(Clone::clone).await.unwrap(), Journal::default());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_cluster_gets_its_name_host_by_host() {
    let mut cluster = Cluster::of_three(3).await;
    cluster.settle().await;
    cluster.options = Box::new(|_| HostOptions::new().cluster_name("production"));
    for restarted in 1..=3 {
        cluster.restart(restarted).await;
        for id in 1..=3 {
            once(cluster.replica(id).clone(), 10 * restarted + id).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_cluster_id_is_the_same_everywhere_and_survives_restarts() {
    let mut cluster = Cluster::new(4, |_| HostOptions::new().snapshot_every(5)).with_three().await;
    cluster.settle().await;
    let id = cluster.replica(1).status().await.unwrap().cluster_id;
    for command in 0..20 {
        once(cluster.replica(1).clone(), command).await.unwrap();
    }
    for member in 1..=3 {
        cluster.restart(member).await;
        assert_eq!(cluster.replica(member).status().await.unwrap().cluster_id, id);
    }
}

/// Only the leader and one follower have command 2. The leader stops, that follower loses its data,
/// and the two followers start.
#[tokio::test(start_paused = true)]
async fn a_member_that_lost_its_data_does_not_help_to_elect_a_stale_leader() {
    for loss in ["wiped", "restored", "deleted"] {
        let mut cluster = Cluster::of_three(5).await;
        let leader = cluster.settle().await;
        let (stale, victim) = others(leader);
        once(cluster.replica(leader).clone(), 1).await.unwrap();
        let backup = SimDisk::new();
        let disk = cluster.kill(victim, CrashStyle::KeepAll);
        cluster::log(Some(victim), &disk).0.backup_on(Arc::new(backup.clone())).unwrap();
        cluster.start(victim, disk.crash(CrashStyle::KeepAll)).await;
        let of_stale = cluster.kill(stale, CrashStyle::LoseAll);
        once(cluster.replica(leader).clone(), 2).await.unwrap();
        let of_leader = cluster.kill(leader, CrashStyle::LoseAll);
        if loss == "deleted" {
            cluster.servers[&victim].host.delete_group(GROUP).await.unwrap();
        }
        let of_victim = cluster.kill(victim, CrashStyle::LoseAll);
        let disk = match loss {
            "wiped" => SimDisk::new(),
            "restored" => backup,
            _ => of_victim,
        };
        cluster.start(victim, disk).await;
        cluster.start(stale, of_stale).await;
        status_with(cluster.replica(victim), TroubleReason::LostData).await;
        // The loss is remembered across a restart, although the peer now knows the new directory.
        cluster.restart(victim).await;
        sleep(Duration::from_secs(20)).await;
        let status = cluster.replica(stale).status().await.unwrap();
        assert_eq!(status.leader, None, "{loss}: {status}");

        cluster.start(leader, of_leader).await;
        let leader = cluster.settle().await;
        assert_eq!(cluster.journal().await, [1, 2], "{loss}");
        // Once it has caught up, its vote counts again.
        cluster.kill(if leader == victim { stale } else { leader }, CrashStyle::LoseAll);
        once(cluster.replica(victim).clone(), 3).await.unwrap();
    }
}

/// The member has every entry, so an idle leader has no reason to send it the append that it waits
/// for.
#[tokio::test(start_paused = true)]
async fn a_corrupt_identity_file_is_reported_and_can_be_deleted() {
    let mut cluster = Cluster::of_three(6).await;
    let (follower, _) = others(cluster.settle().await);
    let disk = cluster.kill(follower, CrashStyle::KeepAll);
    let dir = disk.open_dir("replica").unwrap();
    dir.open("identity", seawall::io::Access::ReadWrite).unwrap().write_at(b"x", 20).unwrap();
    let why = refusal(cluster::log(Some(follower), &disk), &[(follower, "a")]).await;
    assert!(why.contains("identity") && why.contains("corrupt"), "{why}");

    dir.remove("identity").unwrap();
    cluster.start(follower, disk.crash(CrashStyle::KeepAll)).await;
    status_with(cluster.replica(follower), TroubleReason::LostData).await;
    status_when(cluster.replica(follower), |status| status.node.forgotten.is_none()).await;
}

/// No peer can notice the image of a running host, so writes are lost. The member that still has
/// them must say so.
#[tokio::test(start_paused = true)]
async fn a_member_whose_committed_entry_is_contradicted_fails_loudly() {
    let mut cluster = Cluster::of_three(7).await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    let leader = cluster.leader().await;
    let (stale, rolled_back) = others(leader);
    cluster.journal().await;
    let image = cluster.servers[&rolled_back].disk.crash(CrashStyle::KeepAll);
    let of_stale = cluster.kill(stale, CrashStyle::KeepAll);
    for command in 2..5 {
        once(cluster.replica(leader).clone(), command).await.unwrap();
    }
    let of_leader = cluster.kill(leader, CrashStyle::KeepAll);
    cluster.kill(rolled_back, CrashStyle::LoseAll);
    cluster.start(rolled_back, image).await;
    cluster.start(stale, of_stale).await;
    cluster.replica(stale).within(Duration::from_mins(1)).propose(Note(9, 0)).await.unwrap();

    cluster.start(leader, of_leader).await;
    let why = timeout(Duration::from_mins(1), cluster.replica(leader).ended()).await.unwrap();
    assert!(
        matches!(why, Error::Failed { .. }) && why.to_string().contains("contradicts the entry committed"),
        "{why}"
    );
}

/// An operator who sees that one member has recovered may go on to wipe the next.
#[tokio::test(start_paused = true)]
async fn a_recovery_that_the_status_reports_survives_a_power_failure() {
    let mut cluster = Cluster::of_three(1).await;
    let (wiped, _) = others(cluster.settle().await);
    cluster.kill(wiped, CrashStyle::LoseAll);
    cluster.start(wiped, SimDisk::new()).await;
    for is_forgotten in [true, false] {
        let begun = tokio::time::Instant::now();
        while cluster.replica(wiped).status().await.unwrap().node.forgotten.is_some() != is_forgotten {
            assert!(begun.elapsed() < Duration::from_mins(1));
            sleep(Duration::from_millis(1)).await;
        }
    }
    sleep(Duration::from_millis(5)).await;
    let disk = cluster.kill(wiped, CrashStyle::LoseAll);
    cluster.mesh.cut(&address(wiped));
    cluster.start(wiped, disk).await;
    // The replica learns of its registration from its own log, which it replays first.
    status_when(cluster.replica(wiped), |status| status.node.applied == status.node.commit).await;
    assert_eq!(cluster.replica(wiped).status().await.unwrap().node.forgotten, None);
}

#[tokio::test(start_paused = true)]
async fn a_group_is_not_created_before_the_directory_has_stored_its_id() {
    let disk = SimDisk::new();
    let (log, _syncing) = cluster::log(Some(1), &disk);
    let refusal = Fault::Error(std::io::ErrorKind::Other);
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Rename, 0), refusal));
    let options = HostOptions::new().transport(Mesh::default().listen("a"));
    let host = options.start(log, [(1, "a"), (2, "b")]).await.unwrap();
    let why = host.open(GROUP, Journal::default()).await.unwrap_err();
    assert!(why.to_string().contains("replica/identity"), "{why}");
    disk.plan(FaultPlan::none());
    host.open(GROUP, Journal::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn peers_do_not_learn_a_directory_id_that_a_restart_would_lose() {
    let mut cluster = Cluster::new(1, |_| HostOptions::new());
    let disk = SimDisk::new();
    let (log, syncing) = cluster::log(Some(1), &disk);
    disk.plan(
        FaultPlan::none().with(Trigger::From(Call::Rename, 0), Fault::Error(std::io::ErrorKind::Other)),
    );
    let options = HostOptions::new().transport(cluster.mesh.listen(&cluster::address(1)));
    let host = options.start(log, cluster.addresses.clone()).await.unwrap();
    cluster.found_without(1).await;
    once(cluster.replica(2).clone(), 1).await.unwrap();
    status_says(cluster.replica(2), "cannot store the id of its new directory").await;
    let disk = disk.crash(CrashStyle::KeepAll);
    drop((host, syncing));
    sleep(Duration::from_secs(5)).await;
    cluster.start(1, disk).await;
    let status = cluster.replica(cluster.settle().await).status().await.unwrap();
    assert!(!status.trouble_reasons.contains(&TroubleReason::PeerLostData), "{status}");
    cluster.kill(3, CrashStyle::KeepAll);
    once(cluster.replica(1).clone(), 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn emptied_founders_that_reach_a_survivor_found_no_second_group() {
    start_two_emptied_founders(Duration::ZERO).await;
}

/// The survivor refuses a new directory until it has called that member itself.
#[tokio::test(start_paused = true)]
async fn emptied_founders_wait_for_a_survivor_that_calls_back_slowly() {
    start_two_emptied_founders(Duration::from_millis(150)).await;
}

async fn start_two_emptied_founders(connect_time: Duration) {
    let mut cluster = Cluster::of_three(1).await;
    cluster.replica(1).transfer_leader(2).await.unwrap();
    once(cluster.replica(1).clone(), 1).await.unwrap();
    status_when(cluster.replica(1), |status| status.is_protected && status.is_quiescent).await;
    for id in [2, 3] {
        cluster.kill(id, CrashStyle::KeepAll);
    }
    cluster.mesh.set_connect_time(connect_time);
    for id in [2, 3] {
        cluster.start(id, SimDisk::new()).await;
    }
    assert!(!cluster.servers[&2].host.init(GROUP, 1..=3).await.unwrap());
    let refused = cluster.replica(2).within(Duration::from_secs(30)).propose(Note(2, 0)).await;
    assert_matches!(refused, Err(Error::Unavailable { .. }));
}
