//! Calls for a whole host: partitions that follow their membership, and changes of several steps.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall_replica::{Error, Factory, Host, HostOptions, InMemory, Partitions, Replica, TroubleReason};
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, Journal, Note, POISON, Syncing, address, found, host, log, once, status_says};
use crate::mesh::Mesh;

const PATIENCE: Duration = Duration::from_mins(1);

/// Records its calls, and cannot open group 13.
#[derive(Clone, Default)]
struct Recording(Arc<Mutex<Vec<String>>>);

impl Factory for Recording {
    type Machine = Journal;

    fn open(&self, group: u64) -> io::Result<Journal> {
        let mut calls = self.0.lock();
        calls.push(format!("open {group}"));
        if group == 13 && calls.len() > 2 { Err(io::Error::other("unlucky")) } else { Ok(Journal::default()) }
    }

    fn discard(&self, group: u64) -> io::Result<()> {
        self.0.lock().push(format!("discard {group}"));
        Ok(())
    }
}

struct Node {
    host: Host,
    partitions: Partitions<Journal>,
    disk: SimDisk,
    _syncing: Syncing,
}

#[derive(Default)]
struct Service {
    mesh: Mesh,
    nodes: BTreeMap<u64, Node>,
    factories: BTreeMap<u64, Recording>,
}

impl Service {
    /// Five hosts, of which the first three have the groups. Each group has its id as a command.
    async fn with(groups: RangeInclusive<u64>) -> Service {
        let mut service = Service::default();
        for id in 1..=5 {
            service.start(id, SimDisk::new()).await;
        }
        for group in groups.clone() {
            assert!(service.nodes[&1].host.init(group, 1..=3).await.unwrap());
        }
        for group in groups {
            once(service.replica(1, group).await, group).await.unwrap();
        }
        // The groups become idle.
        sleep(Duration::from_secs(3)).await;
        service
    }

    async fn start(&mut self, id: u64, disk: SimDisk) {
        let (host, syncing) = host(&self.mesh, id, &disk).await;
        self.adopt(host, disk, syncing).await;
    }

    /// Starts a host on an empty disk, with a list of only these hosts.
    async fn start_listing(&mut self, id: u64, listed: &[u64]) {
        let disk = SimDisk::new();
        let (log, syncing) = log(Some(id), &disk);
        let options = HostOptions::new().transport(self.mesh.listen(&address(id)));
        let host = options.start(log, listed.iter().map(|id| (*id, address(*id)))).await.unwrap();
        self.adopt(host, disk, syncing).await;
    }

    async fn adopt(&mut self, host: Host, disk: SimDisk, syncing: Syncing) {
        let id = host.id();
        let factory = self.factories.entry(id).or_default().clone();
        let partitions = Partitions::start(&host, 1..100, factory).await.unwrap();
        self.nodes.insert(id, Node { host, partitions, disk, _syncing: syncing });
    }

    fn kill(&mut self, id: u64) -> SimDisk {
        self.nodes.remove(&id).unwrap().disk.crash(CrashStyle::KeepAll)
    }

    async fn restart(&mut self, id: u64) {
        let disk = self.kill(id);
        self.start(id, disk).await;
    }

    async fn replica(&self, id: u64, group: u64) -> Replica<Journal> {
        let mut replicas = self.nodes[&id].partitions.watch();
        let added = timeout(PATIENCE, replicas.wait_for(|all| all.contains_key(&group))).await;
        added.expect("the group was not added").unwrap()[&group].within(PATIENCE)
    }

    async fn journal(&self, id: u64, group: u64) -> Vec<u64> {
        self.replica(id, group).await.read(|journal| journal.0.clone()).await.unwrap()
    }

    fn groups(&self, id: u64) -> Vec<u64> {
        self.nodes[&id].host.replicas().into_keys().collect()
    }

    fn voters(&self, id: u64, group: u64) -> Vec<u64> {
        self.nodes[&id].host.replicas()[&group].clone().unwrap().voters
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_follows_its_membership_away_and_back() {
    let mut service = Service::with(1..=2).await;
    // The caller's own member leaves too.
    service.replica(1, 1).await.set_members([3, 4, 5], []).await.unwrap();
    assert_eq!(service.journal(5, 1).await, [1]);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(service.voters(4, 1), [3, 4, 5]);
    assert_eq!([service.groups(1), service.groups(2), service.groups(4)], [[2], [2], [1]]);

    service.restart(1).await;
    assert!(!service.nodes[&1].partitions.init_new(1, 1..=3).await.unwrap());
    for _ in 0..2 {
        service.replica(4, 1).await.set_members([1, 4, 5], [2]).await.unwrap();
    }
    assert_eq!([service.journal(1, 1).await, service.journal(2, 1).await], [[1], [1]]);
    assert_eq!(*service.factories[&2].0.lock(), ["open 1", "open 2", "discard 1", "discard 1", "open 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_group_returns_only_with_a_new_membership() {
    let mut service = Service::with(1..=2).await;
    service.nodes[&3].partitions.delete(1).await.unwrap();
    service.nodes[&3].host.delete_group(2).await.unwrap();
    for _ in 0..2 {
        for group in 1..=2 {
            once(service.replica(1, group).await, 100 + service.journal(1, group).await.len() as u64)
                .await
                .unwrap();
            assert!(!service.nodes[&3].partitions.init_new(group, 1..=3).await.unwrap());
        }
        sleep(Duration::from_secs(20)).await;
        assert!(service.groups(3).is_empty());
        service.restart(3).await;
    }
    let replica = service.replica(1, 1).await;
    replica.remove(3).await.unwrap();
    replica.set_members(1..=3, []).await.unwrap();
    assert_eq!(service.journal(3, 1).await, [1, 101, 102]);
}

#[tokio::test(start_paused = true)]
async fn a_wiped_host_and_a_late_founder_join_by_themselves() {
    let mut service = Service::with(1..=3).await;
    sleep(Duration::from_secs(20)).await;
    service.kill(3);
    service.nodes[&1].partitions.init_new(4, 1..=3).await.unwrap();
    service.start(3, SimDisk::new()).await;
    once(service.replica(1, 4).await, 4).await.unwrap();
    for group in 1..=4 {
        assert_eq!(service.journal(3, group).await, [group]);
    }
    // Its votes count.
    sleep(Duration::from_secs(3)).await;
    service.kill(1);
    for group in 1..=4 {
        once(service.replica(3, group).await, 50).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_removed_while_it_was_down_deletes_its_replica() {
    let mut service = Service::with(1..=1).await;
    let disk = service.kill(3);
    service.replica(1, 1).await.set_members([1, 2, 4], []).await.unwrap();
    service.start(3, disk).await;
    sleep(Duration::from_secs(20)).await;
    assert!(service.groups(3).is_empty());
}

/// The round trip exceeds an election timeout, so the leader answers several requests for votes
/// with the removal. The later answers arrive after the deletion.
#[tokio::test(start_paused = true)]
async fn a_late_notice_of_a_removal_does_not_start_the_replica_again() {
    let mut service = Service::with(1..=1).await;
    let disk = service.kill(3);
    service.replica(1, 1).await.set_members([1, 2, 4], []).await.unwrap();
    service.start(3, disk).await;
    sleep(Duration::from_millis(500)).await;
    service.mesh.set_latency(&address(3), Duration::from_millis(1200));
    sleep(Duration::from_secs(20)).await;
    assert_eq!(*service.factories[&3].0.lock(), ["open 1", "open 1", "discard 1"]);
}

#[tokio::test(start_paused = true)]
async fn an_empty_replica_that_no_leader_wants_is_deleted() {
    let mut service = Service::with(1..=1).await;
    // As if the member had been removed before it received anything.
    service.nodes[&4].host.open(1, Journal::default()).await.unwrap();
    service.restart(4).await;
    assert_eq!(service.groups(4), [1]);
    sleep(Duration::from_secs(40)).await;
    assert!(service.groups(4).is_empty());
    service.replica(1, 1).await.set_members([1, 2, 4], []).await.unwrap();
    assert_eq!(service.journal(4, 1).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_replacement_is_completed_on_another_host() {
    for interruption in (100..1000).step_by(150).map(Duration::from_millis) {
        let mut service = Service::with(20..=39).await;
        service.kill(3);
        let host = service.nodes[&1].host.clone();
        assert!(timeout(interruption, host.replace_member(3, 4, PATIENCE, drop)).await.is_err());
        drop(host);
        service.restart(1).await;
        let mut remaining = Vec::new();
        let host = &service.nodes[&2].host;
        host.replace_member(3, 4, PATIENCE, |step| remaining.push(step.remaining)).await.unwrap();
        assert!(remaining.iter().rev().copied().eq(0..remaining.len()) && !remaining.is_empty());
        sleep(Duration::from_secs(1)).await;
        for group in 20..=39 {
            assert_eq!(service.journal(4, group).await, [group]);
            assert_eq!(service.voters(4, group), [1, 2, 4]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_replacements_by_one_member_remove_only_one_voter() {
    let service = Service::with(20..=25).await;
    let host = &service.nodes[&1].host;
    let results =
        tokio::join!(host.replace_member(2, 4, PATIENCE, drop), host.replace_member(3, 4, PATIENCE, drop));
    assert!(format!("{results:?}").contains("removed a voter meanwhile"), "{results:?}");
    sleep(Duration::from_secs(1)).await;
    assert!((20..=25).all(|group| service.voters(1, group).len() == 3));
}

#[tokio::test(start_paused = true)]
async fn two_replacements_of_one_member_never_leave_a_surplus_voter_silently() {
    for delay in (0..500).step_by(50).map(Duration::from_millis) {
        let service = Service::with(20..=20).await;
        let replace = async |at: u64, old, new, delay| {
            sleep(delay).await;
            service.nodes[&at].host.replace_member(old, new, PATIENCE, drop).await
        };
        let results = tokio::join!(replace(1, 3, 4, Duration::ZERO), replace(2, 3, 5, delay));
        sleep(Duration::from_secs(1)).await;
        let view = service.nodes[&1].host.replicas()[&20].clone().unwrap();
        let has_surplus = view.voters.len() + view.learners.len() > 3;
        assert!(has_surplus || !delay.is_zero(), "the calls did not overlap");
        let is_reported = format!("{results:?}").contains("`seawall cluster move 20 --from");
        assert_eq!(is_reported, has_surplus, "{delay:?}: {view:?}, {results:?}");
        let denies_effect = |result: &Result<(), Error>| result.as_ref().is_err_and(Error::had_no_effect);
        assert!(!denies_effect(&results.0) && !denies_effect(&results.1), "{results:?}");
        let surplus = view.learners.first().copied().unwrap_or(5);
        if has_surplus {
            replace(1, surplus, 1, Duration::ZERO).await.unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        assert_eq!(service.voters(1, 20).len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn two_identical_replacements_both_succeed() {
    let service = Service::with(20..=25).await;
    let replace = |at: u64| service.nodes[&at].host.replace_member(3, 4, PATIENCE, drop);
    tokio::try_join!(replace(1), replace(2)).unwrap();
    assert!((20..=25).all(|group| service.voters(1, group) == [1, 2, 4]));
}

#[tokio::test(start_paused = true)]
async fn reachable_hosts_without_a_replica_are_no_majority() {
    let mut service = Service::with(1..=1).await;
    service.kill(2);
    service.kill(3);
    sleep(Duration::from_secs(5)).await;
    for id in [2, 3] {
        service.start(id, SimDisk::new()).await;
    }
    let replica = service.replica(1, 1).await;
    let status = status_says(&replica, "voters [2, 3] can be reached but do not answer").await;
    assert!(status.to_string().contains("seawall recover"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_mistaken_change_costs_no_voter() {
    let mut service = Service::with(20..=59).await;
    service.kill(5);
    let host = &service.nodes[&1].host;
    let mut tried = 0;
    let e = host.replace_member(3, 5, Duration::from_secs(5), |_| tried += 1).await.unwrap_err();
    assert!(e.to_string().contains("member 5 has not received any entry") && tried == 16, "{e}, {tried}");
    let e = host.replace_member(3, 2, PATIENCE, drop).await.unwrap_err();
    assert!(e.to_string().contains("both vote already"), "{e}");
    assert_matches!(host.replace_member(3, 3, PATIENCE, drop).await, Err(Error::Invalid { .. }));
    let replica = service.replica(1, 20).await;
    assert_matches!(replica.set_members([], [1]).await, Err(Error::Invalid { .. }));
    assert_matches!(replica.set_members([1, 2], [3]).await, Err(Error::Refused { .. }));
    assert_matches!(replica.set_members([1, 2, 9], []).await, Err(Error::Refused { .. }));
    // A member that is there already takes the place of the learners that were left behind.
    host.replace_member(5, 1, PATIENCE, drop).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert!(host.replicas().into_values().all(|view| view.unwrap().learners.is_empty()));
    assert!((20..=59).all(|group| service.voters(1, group) == [1, 2, 3]));
}

#[tokio::test(start_paused = true)]
async fn replicas_that_do_not_run_are_listed_with_the_reason() {
    let mut service = Service::with(12..=13).await;
    service.restart(1).await;
    let Node { host, partitions, .. } = &service.nodes[&1];
    for group in [14, 15] {
        partitions.init_new(group, [1]).await.unwrap();
    }
    service.replica(1, 14).await.propose(Note(POISON, 0)).await.unwrap_err();
    host.stop_group(15).await;
    let replicas = host.replicas();
    assert_eq!(replicas[&12].as_ref().unwrap().voters, [1, 2, 3]);
    assert_matches!(&replicas[&13], Err(Error::Failed { why, .. }) if why.contains("unlucky"));
    assert_matches!(replicas[&14], Err(Error::Failed { .. }));
    assert_matches!(replicas[&15], Err(Error::Stopped { .. }));
    partitions.delete(13).await.unwrap();
    assert_eq!(service.groups(1), [12, 14, 15]);

    assert_matches!(partitions.init_new(100, [1]).await, Err(Error::Invalid { .. }));
    found(host, 200, [1], Journal::default()).await;
    for groups in [99..101, 150..250, 300..300] {
        let started = Partitions::start(host, groups, |_| Journal::default()).await;
        assert_matches!(started, Err(Error::Invalid { .. }));
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_the_change_or_with_the_replica() {
    let cluster = Cluster::of_three(1).await;
    let replica = cluster.replica(2).clone();
    let waiting = tokio::spawn(async move {
        let mut checks = 0;
        let first = replica
            .wait_for(|journal| {
                journal.0.first().copied().or_else(|| {
                    checks += 1;
                    None
                })
            })
            .await;
        (first, checks, replica.wait_for(|_| None::<()>).await)
    });
    sleep(Duration::from_mins(10)).await;
    once(cluster.replica(1).clone(), 42).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    cluster.servers[&2].host.clone().shutdown().await;
    let (first, checks, second) = waiting.await.unwrap();
    assert!(first.unwrap() == 42 && checks < 20, "{checks}");
    assert_matches!(second, Err(Error::Stopped { .. }));
}

/// Leaves host 3 as a crash does between applying its removal from group 1 and recording that.
async fn crash_after_removal(service: &mut Service) -> SimDisk {
    // The host runs on without `Partitions`, so nothing records the removal.
    let Node { host, partitions, disk, _syncing } = service.nodes.remove(&3).unwrap();
    let leaving = partitions.get(1).unwrap();
    drop(partitions);
    leaving.transfer_leader(3).await.unwrap();
    leaving.set_members([1, 2, 4], []).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert!(!host.log().unwrap().group(1).unwrap().conf_state().voters.contains(&3));
    disk.crash(CrashStyle::KeepAll)
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_applied_its_removal_before_a_crash_is_deleted() {
    let mut service = Service::with(1..=1).await;
    let disk = crash_after_removal(&mut service).await;
    let stopped = [1, 2].map(|id| (id, service.kill(id)));
    service.start(3, disk).await;
    sleep(Duration::from_mins(1)).await;
    assert_eq!(service.groups(3), [1], "only a majority can confirm the removal");
    for (id, disk) in stopped {
        service.start(id, disk).await;
    }
    sleep(Duration::from_secs(20)).await;
    assert!(service.groups(3).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_member_was_added_again_meanwhile_is_kept() {
    let mut service = Service::with(1..=1).await;
    let disk = crash_after_removal(&mut service).await;
    service.replica(1, 1).await.set_members([1, 2, 4], [3]).await.unwrap();
    service.start(3, disk).await;
    sleep(Duration::from_mins(1)).await;
    assert_eq!(service.journal(3, 1).await, [1]);
    assert_eq!(*service.factories[&3].0.lock(), ["open 1", "open 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_replica_is_deleted_once_it_has_been_moved_away() {
    let mut service = Service::with(12..=13).await;
    // On host 3, group 13 fails to open, and group 200 fails at its first command.
    service.restart(3).await;
    let mut counters = BTreeMap::new();
    for (&id, node) in &service.nodes {
        let is_faulty = AtomicBool::new(id == 3);
        let counter = move |_| match is_faulty.swap(false, Ordering::Relaxed) {
            true => InMemory::new(0_u64, |_, _| panic!("a fault of one host")),
            false => InMemory::new(0_u64, |sum: &mut u64, add: u64| *sum += add),
        };
        let partitions = Partitions::start(&node.host, 200.., counter).await.unwrap();
        counters.insert(id, partitions);
    }
    counters[&1].init_new(200, 1..=3).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let counter = counters[&1].get(200).unwrap().within(PATIENCE);
    counter.propose(5).await.unwrap();
    sleep(Duration::from_mins(1)).await;
    let replicas = service.nodes[&3].host.replicas();
    assert!([13, 200].iter().all(|group| matches!(replicas[group], Err(Error::Failed { .. }))));

    service.nodes[&1].host.replace_member(3, 4, PATIENCE, drop).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert!(service.groups(3).is_empty() && counters[&3].get(200).is_none());
    counter.set_members(1..=3, []).await.unwrap();
    assert_eq!(counters[&3].get(200).unwrap().read(|counter| counter.state).await.unwrap(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_listed_host_vouches_for_the_leaders_that_a_wiped_host_does_not_list() {
    let mut service = Service::with(1..=2).await;
    service.nodes[&1].host.replace_member(3, 4, PATIENCE, drop).await.unwrap();
    service.kill(3);
    // Host 2 first leads nothing, and then has no replica at all.
    service.nodes[&2].host.drain().await.unwrap();
    for voters in [[1, 2, 4], [1, 4, 5]] {
        for group in 1..=2 {
            service.replica(4, group).await.set_members(voters, []).await.unwrap();
        }
        sleep(Duration::from_secs(5)).await;
        service.kill(1);
        service.start_listing(1, &[1, 2, 3]).await;
        assert_eq!([service.journal(1, 1).await, service.journal(1, 2).await], [[1], [2]]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_no_listed_host_knows_stays_a_stranger() {
    let mut service = Service::with(1..=1).await;
    service.start_listing(9, &[4, 9]).await;
    service.nodes[&9].partitions.init_new(2, [9]).await.unwrap();
    let replica = service.replica(9, 2).await.within(Duration::from_secs(20));
    replica.set_members([4, 9], []).await.unwrap_err();
    assert!(service.groups(4).is_empty());
    let status = replica.status().await.unwrap().to_string();
    assert!(status.contains("add it to the addresses with which host 4 is started"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_host_joins_once_it_or_a_listed_host_is_given_the_address_of_a_connected_leader() {
    for told in [1, 2] {
        let mut service = Service::with(1..=1).await;
        service.start_listing(9, &[1, 9]).await;
        service.nodes[&9].partitions.init_new(2, [9]).await.unwrap();
        once(service.replica(9, 2).await, 7).await.unwrap();
        service.replica(9, 2).await.add_learner(1).await.unwrap();
        sleep(Duration::from_secs(20)).await;
        assert_eq!(service.groups(1), [1]);
        status_says(&service.replica(1, 1).await, "member 1 has no address of member 9").await;

        service.nodes[&told].host.set_address(9, address(9));
        assert_eq!(service.journal(1, 2).await, [7], "host {told} was told");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_says_why_it_declines_a_group_that_was_deleted_there() {
    let service = Service::with(1..=1).await;
    service.nodes[&4].partitions.delete(1).await.unwrap();
    service.nodes[&4].partitions.init_new(2, [4]).await.unwrap();
    let other = service.replica(4, 2).await;
    service.replica(1, 1).await.add_learner(4).await.unwrap();
    crate::cluster::status_with(&other, TroubleReason::DeletedHere { group: 1 }).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_restarted_by_hand_is_deleted_after_its_removal() {
    let service = Service::with(1..=1).await;
    service.nodes[&3].host.stop_group(1).await;
    let _replica = service.nodes[&3].host.open(1, Journal::default()).await.unwrap();
    service.replica(1, 1).await.remove(3).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert!(service.nodes[&3].host.replicas().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_empty_replica_that_was_opened_by_hand_is_deleted_if_no_leader_wants_it() {
    let service = Service::with(1..=1).await;
    let _replica = service.nodes[&4].host.open(1, Journal::default()).await.unwrap();
    sleep(PATIENCE).await;
    assert!(service.groups(4).is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_empty_replica_that_has_heard_a_leader_is_deleted_after_its_removal() {
    let mut service = Service::default();
    for id in [1, 2, 4] {
        service.start(id, SimDisk::new()).await;
    }
    service.nodes[&1].partitions.init_new(1, 1..=3).await.unwrap();
    service.mesh.set_latency(&address(4), Duration::from_millis(100));
    let member = service.replica(1, 1).await;
    member.add_learner(4).await.unwrap();
    let mut view = service.replica(4, 1).await.watch();
    assert!(view.wait_for(|view| view.leader.is_some()).await.unwrap().voters.is_empty());
    service.mesh.cut(&address(4));
    service.mesh.disconnect_all();
    member.remove(4).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert!(service.voters(4, 1).is_empty());
    service.mesh.heal();
    sleep(PATIENCE).await;
    assert!(service.groups(4).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_removal_could_not_be_recorded_can_be_added_again() {
    let mut service = Service::with(1..=1).await;
    service.mesh.set_latency(&address(4), Duration::from_millis(100));
    let member = service.replica(1, 1).await;
    member.add_learner(4).await.unwrap();
    service.replica(4, 1).await.watch().wait_for(|view| view.leader.is_some()).await.unwrap();
    let no_renames =
        FaultPlan::none().with(Trigger::From(Call::Rename, 0), Fault::Error(io::ErrorKind::Other));
    service.nodes[&4].disk.plan(no_renames);
    member.remove(4).await.unwrap();
    sleep(PATIENCE).await;
    service.restart(4).await;
    member.set_members([1, 2, 3], [4]).await.unwrap();
    assert_eq!(service.journal(4, 1).await, [1]);
}
