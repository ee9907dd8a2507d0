//! Founding with `Host::init` and `Partitions::init_new`.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Error, Host, HostOptions, Partitions};
use tokio::sync::RwLock;
use tokio::time::sleep;

use crate::cluster::{Cluster, GROUP, Journal, Note, Syncing, host_among, once, status_says, status_when};
use crate::restores::partitioned;

pub const LONG: Duration = Duration::from_secs(30);

/// No hosts yet, of which each will list the hosts from 1 to `hosts`.
pub fn planned(hosts: usize) -> Cluster {
    let mut cluster = Cluster::new(1, |_| HostOptions::new());
    cluster.addresses.truncate(hosts);
    cluster
}

async fn waiting(hosts: u64) -> Cluster {
    let mut cluster = planned(hosts as usize);
    for id in 1..=hosts {
        cluster.start(id, SimDisk::new()).await;
    }
    cluster
}

/// A group of `hosts` voters that has the command 1.
pub async fn founded(hosts: u64) -> Cluster {
    let cluster = waiting(hosts).await;
    assert!(cluster.servers[&hosts].host.init(GROUP, 1..=hosts).await.unwrap());
    once(cluster.replica(1).clone(), 1).await.unwrap();
    cluster
}

/// Starts the hosts up to `hosts`, and makes them voters.
pub async fn grow(cluster: &mut Cluster, hosts: u64) {
    cluster.addresses = planned(hosts as usize).addresses;
    for id in 2..=hosts {
        cluster.start(id, SimDisk::new()).await;
        cluster.servers[&1].host.set_address(id, crate::cluster::address(id));
        cluster.replica(1).within(LONG).add_learner(id).await.unwrap();
        cluster.replica(1).within(LONG).promote(id).await.unwrap();
    }
    cluster.settle().await;
}

/// Asserts that a member neither leads nor acknowledges for a long time.
pub async fn assert_waits(cluster: &Cluster, id: u64) {
    let refused = cluster.replica(id).within(LONG).propose(Note(99, 0)).await.unwrap_err();
    assert!(refused.had_no_effect(), "{refused}");
    assert!(!cluster.replica(id).is_leader());
}

#[tokio::test(start_paused = true)]
async fn empty_replicas_wait_for_init() {
    let mut cluster = planned(3);
    for id in 1..=3 {
        cluster.start(id, SimDisk::new()).await;
        let status = status_says(cluster.replica(id), "run `seawall cluster init`").await;
        assert!(status.awaits_init && !status.is_protected, "{status}");
    }
    assert_waits(&cluster, 1).await;

    assert!(cluster.servers[&2].host.init(GROUP, [3, 2, 1]).await.unwrap());
    for server in cluster.servers.values() {
        let status = status_when(&server.replica, |status| status.is_protected).await;
        assert!(!status.awaits_init && status.members.len() == 3, "{status}");
    }
    once(cluster.replica(3).clone(), 1).await.unwrap();
    assert!(!cluster.servers[&1].host.init(GROUP, [1]).await.unwrap());
    assert_eq!(cluster.journal().await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_former_only_voter_on_an_empty_volume_waits_and_cannot_be_founded_again() {
    let mut cluster = founded(1).await;
    grow(&mut cluster, 3).await;
    let disks = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.start(1, SimDisk::new()).await;
    assert_waits(&cluster, 1).await;
    let refused = cluster.servers[&1].host.init(GROUP, [1]).await.unwrap_err();
    assert!(refused.had_no_effect() && refused.to_string().contains("host 2 does not answer"), "{refused}");

    cluster.start(2, disks[1].clone()).await;
    assert!(!cluster.servers[&1].host.init(GROUP, [1]).await.unwrap());
    cluster.start(3, disks[2].clone()).await;
    once(cluster.replica(1).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn init_names_the_host_that_is_in_its_way() {
    let mut cluster = planned(2);
    cluster.start(1, SimDisk::new()).await;
    let host = cluster.servers[&1].host.clone();
    assert_matches!(host.init(GROUP, []).await, Err(Error::Invalid { .. }));
    assert_matches!(host.init(GROUP, [1, 9]).await, Err(Error::Invalid { .. }));
    let _other = host_among(&cluster.mesh, 2, &SimDisk::new(), HostOptions::new(), &cluster.addresses).await;
    let refused = host.init(GROUP, [1, 2]).await.unwrap_err();
    assert!(
        refused.had_no_effect() && refused.to_string().contains("host 2 has not started the group"),
        "{refused}"
    );
    assert!(cluster.replica(1).status().await.unwrap().awaits_init);
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_found_one_group() {
    for lists in [[&[1, 2, 3][..], &[1, 2, 3]], [&[1, 3], &[2, 3]], [&[1], &[2]]] {
        let cluster = waiting(3).await;
        let init = |id: u64| cluster.servers[&id].host.init(GROUP, lists[id as usize - 1].to_vec());
        let (first, second) = tokio::join!(init(1), init(2));
        assert!(first.unwrap() != second.unwrap(), "{lists:?}");
        let mut cluster_ids = Vec::new();
        for server in cluster.servers.values() {
            cluster_ids.extend(server.replica.status().await.unwrap().cluster_id);
        }
        cluster_ids.dedup();
        assert_eq!(cluster_ids.len(), 1, "{lists:?}");
    }
}

/// Only host 5 lists all hosts, so neither coordinator can ask the other.
#[tokio::test(start_paused = true)]
async fn calls_that_share_only_one_voter_found_one_group() {
    let lists = [[1, 2, 5], [3, 4, 5]];
    for head_start in [0, 5, 10, 20, 40] {
        let mut cluster = planned(5);
        for id in 1..=5 {
            let is_listed = |other: u64| lists.iter().any(|list| list.contains(&id) && list.contains(&other));
            cluster.addresses = planned(5).addresses;
            cluster.addresses.retain(|(other, _)| is_listed(*other));
            cluster.start(id, SimDisk::new()).await;
            cluster.mesh.set_latency(&crate::cluster::address(id), Duration::from_millis(2));
        }
        let first = cluster.servers[&1].host.init(GROUP, lists[0]);
        let second = async {
            sleep(Duration::from_millis(head_start)).await;
            cluster.servers[&3].host.init(GROUP, lists[1]).await
        };
        let results = tokio::join!(first, second);
        let mut cluster_ids = BTreeSet::new();
        for server in cluster.servers.values() {
            cluster_ids.extend(server.replica.status().await.unwrap().cluster_id);
        }
        assert_eq!(cluster_ids.len(), 1, "{head_start} ms: {results:?}");
        assert!(results.0.unwrap() != results.1.unwrap(), "{head_start} ms");
    }
}

/// The caller, host 3, is cut off while host 1 founds the group and answers.
#[tokio::test(start_paused = true)]
async fn a_call_knows_its_own_group_although_the_answer_is_lost() {
    let cluster = waiting(3).await;
    let caller = crate::cluster::address(3);
    cluster.mesh.set_latency(&crate::cluster::address(2), Duration::from_millis(20));
    let log = cluster.servers[&1].host.log().unwrap();
    let losing = async {
        // The file has version 2 once the caller has reserved its replica. Host 2 answers later.
        while cluster.servers[&3].disk.contents("replica/incarnations").is_none_or(|file| file[8] != 2) {
            sleep(Duration::from_millis(1)).await;
        }
        sleep(Duration::from_millis(10)).await;
        assert_eq!(log.group(GROUP).unwrap().recovered().last_index, 0);
        cluster.mesh.cut(&caller);
        sleep(Duration::from_millis(300)).await;
        cluster.mesh.heal();
    };
    let (result, ()) = tokio::join!(cluster.servers[&3].host.init(GROUP, 1..=3), losing);
    assert!(result.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_founding_that_can_never_elect_a_leader_is_no_success() {
    let mut cluster = waiting(3).await;
    (1..=3).for_each(|id| cluster.mesh.set_latency(&crate::cluster::address(id), Duration::from_millis(20)));
    let log = cluster.servers[&1].host.log().unwrap();
    let written = async {
        while log.group(GROUP).unwrap().recovered().last_index == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        result = cluster.servers[&1].host.init(GROUP, 1..=3) => panic!("{result:?}"),
        () = written => {}
    }
    for id in [2, 3] {
        cluster.kill(id, CrashStyle::KeepAll);
        cluster.start(id, SimDisk::new()).await;
    }
    let error = cluster.servers[&2].host.init(GROUP, 1..=3).await.unwrap_err();
    assert!(error.to_string().contains("has not elected its first leader"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_call_learns_of_the_group_although_its_coordinator_has_stopped() {
    let mut cluster = waiting(3).await;
    (1..=3).for_each(|id| cluster.mesh.set_latency(&crate::cluster::address(id), Duration::from_millis(1)));
    let calls = [2, 3].map(|id| {
        let host = cluster.servers[&id].host.clone();
        tokio::spawn(async move { host.init(GROUP, 1..=3).await })
    });
    for id in [2, 3] {
        while cluster.replica(id).status().await.unwrap().members.is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
    }
    cluster.kill(1, CrashStyle::KeepAll);
    let mut have_founded = Vec::new();
    for call in calls {
        have_founded.push(call.await.unwrap().unwrap());
    }
    assert_ne!(have_founded, [true, true]);
}

#[tokio::test(start_paused = true)]
async fn a_blackout_at_any_time_leaves_a_group_that_works_or_can_be_founded() {
    let mut outcomes = Vec::new();
    for millis in (0..400).step_by(30) {
        let mut cluster = waiting(3).await;
        (1..=3)
            .for_each(|id| cluster.mesh.set_latency(&crate::cluster::address(id), Duration::from_millis(5)));
        drop(
            tokio::time::timeout(Duration::from_millis(millis), cluster.servers[&2].host.init(GROUP, 1..=3))
                .await,
        );
        let disks = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::LoseAll));
        for (id, disk) in (1..).zip(disks) {
            cluster.start(id, disk).await;
        }
        outcomes.push(cluster.servers[&3].host.init(GROUP, 1..=3).await.unwrap());
        once(cluster.replica(3).clone(), 1).await.unwrap();
        assert_eq!(cluster.journal().await, [1], "after {millis} ms");
    }
    assert!(outcomes.contains(&true) && outcomes.contains(&false), "{outcomes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_deleted_everywhere_can_be_founded_again() {
    let mut cluster = founded(3).await;
    for server in cluster.servers.values() {
        server.host.delete_group(GROUP).await.unwrap();
    }
    for server in cluster.servers.values_mut() {
        server.replica = server.host.open(GROUP, Journal::default()).await.unwrap();
    }
    assert!(cluster.servers[&1].host.init(GROUP, 1..=3).await.unwrap());
    once(cluster.replica(2).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_has_only_met_a_group_is_named_and_can_forget_it() {
    let mut cluster = founded(3).await;
    cluster.kill(2, CrashStyle::KeepAll);
    cluster.kill(3, CrashStyle::KeepAll);
    cluster.start(3, SimDisk::new()).await;
    status_says(cluster.replica(3), "has lost").await;
    cluster.kill(1, CrashStyle::KeepAll);
    for id in 1..=2 {
        cluster.start(id, SimDisk::new()).await;
    }
    sleep(LONG).await;
    let refused = cluster.servers[&1].host.init(GROUP, 1..=3).await.unwrap_err();
    assert!(refused.had_no_effect() && refused.to_string().contains("host 3 has met a group"), "{refused}");

    let server = cluster.servers.get_mut(&3).unwrap();
    server.host.delete_group(GROUP).await.unwrap();
    server.replica = server.host.open(GROUP, Journal::default()).await.unwrap();
    assert!(cluster.servers[&1].host.init(GROUP, 1..=3).await.unwrap());
    once(cluster.replica(3).clone(), 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_founded_by_any_host_once_all_have_answered() {
    let cluster = planned(4);
    let mut hosts = Vec::<(Host, _, _)>::new();
    for id in 1..=4 {
        if let Some((caller, _, _)) = hosts.first() {
            // The host that is down may have the only replica.
            let refused = caller.init(100, [1]).await.unwrap_err();
            assert!(refused.to_string().contains(&format!("host {id} does not answer")), "{refused}");
        }
        let (host, syncing) =
            host_among(&cluster.mesh, id, &SimDisk::new(), (cluster.options)(id), &cluster.addresses).await;
        let partitions = Partitions::start(&host, 100.., |_| Journal::default()).await.unwrap();
        hosts.push((host, partitions, syncing));
    }
    let (caller, own, _) = &hosts[0];
    assert!(caller.init(100, [2, 3]).await.unwrap());
    assert!(own.get(100).is_none());
    once(hosts[2].1.get(100).unwrap(), 1).await.unwrap();
    assert!(!caller.init(100, [1]).await.unwrap());

    for (_, partitions, _) in &hosts[1..3] {
        partitions.delete(100).await.unwrap();
    }
    assert!(!caller.init(100, [2, 3]).await.unwrap(), "a deleted partition has returned");
}

#[tokio::test(start_paused = true)]
async fn a_new_partition_is_founded_while_a_minority_is_down() {
    for down in 1..=3 {
        let cluster = planned(4);
        let mut hosts = Vec::new();
        for id in (1..=3).filter(|id| *id != down) {
            hosts.push(partitioned(&cluster, id, &SimDisk::new()).await);
        }
        let [first, second] = [&hosts[0].1, &hosts[1].1];
        assert_matches!(first.init_new(GROUP - 1, 1..=3).await, Err(Error::Invalid { .. }));
        let refused = first.init_new(GROUP + 1, [hosts[0].0.id(), down, 4]).await.unwrap_err();
        assert!(refused.had_no_effect() && first.get(GROUP + 1).is_none(), "{refused}");

        let results = tokio::join!(first.init_new(GROUP, 1..=3), second.init_new(GROUP, 1..=3));
        assert!(results.0.unwrap() != results.1.unwrap());
        once(second.get(GROUP).unwrap(), 1).await.unwrap();

        let (_host, returned, _syncing) = partitioned(&cluster, down, &SimDisk::new()).await;
        assert!(!returned.init_new(GROUP, 1..=3).await.unwrap());
        sleep(LONG).await;
        drop(hosts.remove(0));
        once(returned.get(GROUP).unwrap(), 2).await.unwrap();
        assert_eq!(returned.get(GROUP).unwrap().read(|journal| journal.0.clone()).await.unwrap(), [1, 2]);
    }
}

fn slow_down(cluster: &Cluster, hosts: u64) {
    (1..=hosts)
        .for_each(|id| cluster.mesh.set_latency(&crate::cluster::address(id), Duration::from_millis(20)));
}

#[tokio::test(start_paused = true)]
async fn init_new_returns_false_for_a_founding_with_other_voters_that_is_under_way() {
    let cluster = planned(3);
    let mut hosts = Vec::new();
    for id in 1..=3 {
        hosts.push(partitioned(&cluster, id, &SimDisk::new()).await);
    }
    slow_down(&cluster, 3);
    let log = hosts[0].0.log().unwrap();
    let late_call = async {
        while log.group(GROUP).is_none_or(|storage| storage.recovered().last_index == 0) {
            sleep(Duration::from_millis(1)).await;
        }
        hosts[0].1.init_new(GROUP, [1, 3]).await
    };
    let (first, second) = tokio::join!(hosts[0].0.init(GROUP, [1, 2]), late_call);
    assert!(first.unwrap() && !second.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_new_partition_is_founded_once_whenever_its_coordinator_stops() {
    let mut superseded = 0;
    for millis in (20..800).step_by(90) {
        let cluster = planned(3);
        let disk = SimDisk::new();
        let coordinator = partitioned(&cluster, 1, &disk).await;
        let (_second, second, _syncing) = partitioned(&cluster, 2, &SimDisk::new()).await;
        let (_third, third, _syncing) = partitioned(&cluster, 3, &SimDisk::new()).await;
        // This connects the hosts.
        assert!(second.init_new(GROUP + 1, 1..=3).await.unwrap());
        slow_down(&cluster, 3);
        drop(tokio::time::timeout(Duration::from_millis(millis), second.init_new(GROUP, 1..=3)).await);
        let mut first_id = None;
        if let Some(replica) = coordinator.1.get(GROUP) {
            first_id = replica.status().await.unwrap().cluster_id;
        }
        drop(coordinator);
        let disk = disk.crash(CrashStyle::KeepAll);

        sleep(Duration::from_millis(200)).await;
        third.init_new(GROUP, 1..=3).await.unwrap_or_else(|e| panic!("after {millis} ms: {e}"));
        once(third.get(GROUP).unwrap(), 1).await.unwrap();
        let final_id = third.get(GROUP).unwrap().status().await.unwrap().cluster_id;
        superseded += usize::from(first_id.is_some() && first_id != final_id);

        let (_first, first, _syncing) = partitioned(&cluster, 1, &disk).await;
        assert!(!first.init_new(GROUP, 1..=3).await.unwrap());
        sleep(Duration::from_secs(8)).await;
        let journal = first.get(GROUP).unwrap().read(|journal| journal.0.clone()).await;
        assert_eq!(journal.unwrap(), [1], "after {millis} ms");
    }
    assert!(superseded > 0);
}

/// Host 1 dies when only it has the first entries, and hosts 2 and 3 found the partition anew.
/// Returns the disk of host 1, and the other two.
async fn taken_over(cluster: &Cluster) -> (SimDisk, [(Host, Partitions<Journal>, Syncing); 2]) {
    let disk = SimDisk::new();
    let coordinator = partitioned(cluster, 1, &disk).await;
    let second = partitioned(cluster, 2, &SimDisk::new()).await;
    let third = partitioned(cluster, 3, &SimDisk::new()).await;
    slow_down(cluster, 3);
    let written = async {
        let mut replicas = coordinator.1.watch();
        let replica = replicas.wait_for(|all| all.contains_key(&GROUP)).await.unwrap()[&GROUP].clone();
        status_when(&replica, |status| status.cluster_id.is_some()).await.cluster_id
    };
    let first_id = tokio::select! {
        result = second.1.init_new(GROUP, 1..=3) => panic!("{result:?}"),
        id = written => id,
    };
    drop(coordinator);
    let disk = disk.crash(CrashStyle::KeepAll);
    assert!(third.1.init_new(GROUP, 1..=3).await.unwrap());
    let replica = third.1.get(GROUP).unwrap();
    once(replica.clone(), 1).await.unwrap();
    assert_ne!(replica.status().await.unwrap().cluster_id, first_id);
    (disk, [second, third])
}

#[tokio::test(start_paused = true)]
async fn a_superseded_coordinator_joins_even_if_another_voter_has_been_replaced() {
    let cluster = planned(4);
    let (disk, [_second, third]) = taken_over(&cluster).await;
    let _fourth = partitioned(&cluster, 4, &SimDisk::new()).await;
    let replica = third.1.get(GROUP).unwrap().within(LONG);
    replica.add_learner(4).await.unwrap();
    replica.promote(4).await.unwrap();
    replica.remove(2).await.unwrap();

    sleep(LONG).await;
    let (_first, first, _syncing) = partitioned(&cluster, 1, &disk).await;
    sleep(LONG).await;
    assert_eq!(first.get(GROUP).unwrap().read(|journal| journal.0.clone()).await.unwrap(), [1]);
}

#[tokio::test(start_paused = true)]
async fn any_host_may_be_lost_once_any_call_has_succeeded() {
    for lost in 0..3 {
        let cluster = planned(3);
        let mut hosts = Vec::new();
        for id in 1..=3 {
            hosts.push(partitioned(&cluster, id, &SimDisk::new()).await);
        }
        slow_down(&cluster, 3);
        let late_call = async {
            sleep(Duration::from_millis(100)).await;
            hosts[0].1.init_new(GROUP, 1..=3).await
        };
        let result = tokio::select! {
            result = hosts[1].1.init_new(GROUP, 1..=3) => result,
            result = late_call => result,
        };
        result.unwrap();
        drop(hosts.remove(lost));
        let replica = hosts[0].1.get(GROUP).unwrap();
        replica.within(LONG).propose(Note(1, 0)).await.unwrap();
    }
}

/// Real time, because a paused clock does not advance while a thread blocks.
#[tokio::test]
async fn a_partition_is_founded_while_its_first_voter_is_stalled() {
    let cluster = planned(3);
    let gate = Arc::new(RwLock::new(()));
    let mut hosts = Vec::new();
    for id in 1..=3 {
        let options = (cluster.options)(id).timeout(LONG);
        let (host, syncing) =
            host_among(&cluster.mesh, id, &SimDisk::new(), options, &cluster.addresses).await;
        let gate = Arc::clone(&gate);
        let factory = move |_| {
            if id == 1 {
                drop(gate.blocking_read());
            }
            Journal::default()
        };
        hosts.push((Partitions::start(&host, GROUP.., factory).await.unwrap(), host, syncing));
    }
    let stall = gate.write().await;
    for group in [GROUP, GROUP + 1] {
        assert!(hosts[2].0.init_new(group, 1..=3).await.unwrap());
        once(hosts[2].0.get(group).unwrap(), 1).await.unwrap();
    }
    drop(stall);
    hosts[0].0.watch().wait_for(|replicas| replicas.contains_key(&GROUP)).await.unwrap();
    assert_eq!(hosts[0].0.get(GROUP).unwrap().read(|journal| journal.0.clone()).await.unwrap(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_has_missed_the_founding_is_not_said_to_have_lost_data() {
    let cluster = planned(3);
    let (_first, first, _syncing) = partitioned(&cluster, 1, &SimDisk::new()).await;
    let second = partitioned(&cluster, 2, &SimDisk::new()).await;
    assert!(first.init_new(GROUP, 1..=3).await.unwrap());
    let leader = first.get(GROUP).unwrap();
    once(leader.clone(), 1).await.unwrap();
    drop(second);
    let (_third, third, _syncing) = partitioned(&cluster, 3, &SimDisk::new()).await;
    sleep(LONG).await;
    let status = status_says(&leader, "the voters [3] have not received the group yet").await;
    assert!(status.to_string().contains("`seawall recover` without [3]"), "{status}");
    let status = third.get(GROUP).unwrap().status().await.unwrap();
    assert!(!status.to_string().contains("has lost"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_running_host_that_does_not_list_the_caller_never_counts_as_down() {
    let cluster = planned(2);
    let start = async |id: u64, listed: usize| {
        let addresses = &cluster.addresses[..listed];
        let (host, syncing) =
            host_among(&cluster.mesh, id, &SimDisk::new(), (cluster.options)(id), addresses).await;
        let partitions = Partitions::start(&host, 100.., |_| Journal::default()).await.unwrap();
        (host, partitions, syncing)
    };
    // Host 2 has seen host 1 down.
    let (new, new_partitions, _syncing) = start(2, 2).await;
    assert!(new.init(200, [2]).await.unwrap_err().to_string().contains("remove it"));
    let (old, _partitions, _syncing) = start(1, 1).await;

    // Host 1 refuses the connection while it has no group, and then accepts it provisionally.
    for has_group in [false, true] {
        if has_group {
            assert!(old.init(100, [1]).await.unwrap());
            sleep(LONG).await;
        }
        for voters in [&[2][..], &[1, 2]] {
            let refused = new.init(100, voters.to_vec()).await.unwrap_err();
            let text = refused.to_string();
            assert!(refused.had_no_effect() && text.contains("host 1 does not list host 2"), "{text}");
            assert!(!text.contains("remove it"), "{text}");
        }
    }
    old.set_address(2, crate::cluster::address(2));
    sleep(LONG).await;
    assert!(!new.init(100, [2]).await.unwrap());
    assert!(new_partitions.get(100).is_none());
}

#[tokio::test(start_paused = true)]
async fn partitions_have_a_replica_that_open_has_started() {
    let cluster = planned(1);
    let (host, _syncing) =
        host_among(&cluster.mesh, 1, &SimDisk::new(), HostOptions::new(), &cluster.addresses).await;
    let partitions = Partitions::start(&host, 100.., |_| Journal::default()).await.unwrap();
    let _joined = host.open(100, Journal::default()).await.unwrap();
    assert!(partitions.get(100).is_some() && partitions.watch().borrow().contains_key(&100));
    host.delete_group(100).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert!(partitions.get(100).is_none());
}
