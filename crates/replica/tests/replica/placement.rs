//! Hosts with many groups: where the leaders are, how snapshots queue, and how long the log gets.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Error, Host, HostOptions, Replica};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::cluster::{self, Journal, Note, Syncing, address, found, once, status_when};
use crate::mesh::Mesh;

const HALF_A_MINUTE: Duration = Duration::from_secs(30);

const CONCURRENT_FOUNDINGS: usize = 100;

pub struct Server {
    host: Host,
    pub replicas: BTreeMap<u64, Replica<Journal>>,
    pub disk: SimDisk,
    _syncing: Syncing,
}

/// Three hosts that all vote in the groups from 1 to `groups`.
pub struct Hosts {
    pub mesh: Mesh,
    pub groups: u64,
    pub options: fn() -> HostOptions,
    pub servers: BTreeMap<u64, Server>,
}

impl Hosts {
    async fn new(groups: u64, options: fn() -> HostOptions) -> Hosts {
        let mut hosts = Hosts { mesh: Mesh::seeded(1), groups, options, servers: BTreeMap::new() };
        hosts.found().await;
        sleep(Duration::from_secs(6)).await;
        hosts
    }

    /// Starts the three hosts on empty disks, and founds the groups.
    pub async fn found(&mut self) {
        for id in 1..=2 {
            self.start(id, SimDisk::new()).await;
        }
        let disk = SimDisk::new();
        let (host, syncing) = cluster::host_with(&self.mesh, 3, &disk, (self.options)()).await;
        let mut replicas = BTreeMap::new();
        for batch in Vec::from_iter(1..=self.groups).chunks(CONCURRENT_FOUNDINGS) {
            let mut foundings = JoinSet::new();
            for &group in batch {
                let host = host.clone();
                foundings.spawn(async move { (group, found(&host, group, 1..=3, Journal::default()).await) });
            }
            replicas.extend(foundings.join_all().await);
        }
        self.servers.insert(3, Server { host, replicas, disk, _syncing: syncing });
    }

    pub async fn start(&mut self, id: u64, disk: SimDisk) {
        let (host, syncing) = cluster::host_with(&self.mesh, id, &disk, (self.options)()).await;
        let mut replicas = BTreeMap::new();
        for group in 1..=self.groups {
            replicas.insert(group, host.open(group, Journal::default()).await.unwrap());
        }
        self.servers.insert(id, Server { host, replicas, disk, _syncing: syncing });
    }

    async fn shut_down(&mut self, id: u64) -> SimDisk {
        let server = self.servers.remove(&id).unwrap();
        server.host.clone().shutdown().await;
        server.disk.crash(CrashStyle::KeepAll)
    }

    async fn restart(&mut self, id: u64) {
        let disk = self.shut_down(id).await;
        self.start(id, disk).await;
    }

    fn host(&self, id: u64) -> &Host {
        &self.servers[&id].host
    }

    fn replica(&self, id: u64, group: u64) -> &Replica<Journal> {
        &self.servers[&id].replicas[&group]
    }

    fn leaders(&self) -> Vec<usize> {
        let count = |server: &Server| server.replicas.values().filter(|replica| replica.is_leader()).count();
        self.servers.values().map(count).collect()
    }

    async fn terms(&self, id: u64) -> u64 {
        let mut sum = 0;
        for replica in self.servers[&id].replicas.values() {
            sum += replica.status().await.unwrap().node.term;
        }
        sum
    }
}

#[tokio::test(start_paused = true)]
async fn leaders_spread_after_a_rolling_restart_without_a_failed_command_and_then_stay() {
    let mut hosts = Hosts::new(30, HostOptions::new).await;
    // Successors are chosen by their last reports, which lag while the first leaders still move.
    sleep(HALF_A_MINUTE).await;
    assert_eq!(hosts.leaders(), [10, 10, 10]);
    let disk = hosts.shut_down(1).await;
    sleep(Duration::from_millis(300)).await;
    assert!(matches!(hosts.leaders()[..], [14..=16, 14..=16]), "{:?}", hosts.leaders());
    hosts.start(1, disk).await;
    for id in [2, 3] {
        hosts.restart(id).await;
    }
    let end = Instant::now() + HALF_A_MINUTE;
    for command in 0.. {
        let replica = hosts.replica(1 + command / 30 % 3, 1 + command % 30);
        replica.propose(Note(command, 0)).await.unwrap();
        sleep(Duration::from_millis(50)).await;
        if Instant::now() > end {
            break;
        }
    }
    assert_eq!(hosts.leaders(), [10, 10, 10]);
    let terms = hosts.terms(1).await;
    sleep(HALF_A_MINUTE).await;
    assert_eq!(hosts.terms(1).await, terms);
}

#[tokio::test(start_paused = true)]
async fn leaders_stay_where_a_program_has_put_them_or_if_balancing_is_off() {
    let hosts = Hosts::new(9, HostOptions::new).await;
    for group in 1..=9 {
        hosts.replica(2, group).transfer_leader(1).await.unwrap();
    }
    sleep(HALF_A_MINUTE).await;
    assert_eq!(hosts.leaders(), [9, 0, 0]);

    let mut hosts = Hosts::new(9, || HostOptions::new().balance_leaders(false)).await;
    hosts.restart(3).await;
    sleep(HALF_A_MINUTE).await;
    assert_eq!(hosts.leaders()[2], 0);
}

#[tokio::test(start_paused = true)]
async fn the_preferred_leader_leads_whenever_it_can() {
    let mut hosts = Hosts::new(1, || HostOptions::new().snapshot_every(2)).await;
    let refused = hosts.replica(1, 1).prefer_leader(Some(4)).await;
    assert_matches!(refused, Err(Error::Refused { .. }));
    hosts.replica(1, 1).transfer_leader(1).await.unwrap();
    hosts.replica(1, 1).prefer_leader(Some(3)).await.unwrap();
    for command in 0..5 {
        once(hosts.replica(1, 1).clone(), command).await.unwrap();
    }
    for id in [1, 2, 3] {
        hosts.restart(id).await;
        sleep(HALF_A_MINUTE / 2).await;
        assert_eq!(hosts.leaders(), [0, 0, 1]);
    }
    assert_eq!(hosts.replica(2, 1).watch().borrow().preferred_leader, Some(3));

    hosts.replica(1, 1).transfer_leader(2).await.unwrap();
    sleep(HALF_A_MINUTE).await;
    assert_eq!(hosts.leaders(), [0, 1, 0]);
    hosts.replica(1, 1).remove(3).await.unwrap();
    assert_eq!(hosts.replica(2, 1).watch().borrow().preferred_leader, None);
}

#[tokio::test(start_paused = true)]
async fn a_drain_tries_another_voter_after_a_transfer_has_failed() {
    let hosts = Hosts::new(1, HostOptions::new).await;
    let replica = hosts.replica(1, 1);
    // The preferred leader is the first choice of a drain.
    replica.transfer_leader(1).await.unwrap();
    replica.prefer_leader(Some(3)).await.unwrap();
    replica.transfer_leader(1).await.unwrap();
    sleep(Duration::from_secs(4)).await;
    once(replica.clone(), 1).await.unwrap();
    assert_eq!(hosts.leaders(), [1, 0, 0]);

    hosts.mesh.cut(&address(3));
    hosts.host(1).drain().await.unwrap();
    status_when(replica, |status| status.leader == Some(2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_a_transfer_to_the_host_that_is_under_way() {
    let hosts = Hosts::new(1, HostOptions::new).await;
    hosts.replica(1, 1).transfer_leader(1).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    hosts.mesh.set_latency(&address(2), Duration::from_millis(100));
    let replica = hosts.replica(1, 1).clone();
    let transfer = tokio::spawn(async move { replica.transfer_leader(2).await });
    sleep(Duration::from_millis(10)).await;

    hosts.host(2).drain().await.unwrap();
    transfer.abort();
    for _ in 0..100 {
        assert_eq!(hosts.leaders()[1], 0);
        sleep(Duration::from_millis(20)).await;
    }
    let repeated = Instant::now();
    hosts.host(2).drain().await.unwrap();
    assert!(repeated.elapsed() < Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn a_drained_host_leads_nothing_while_another_can() {
    let mut hosts = Hosts::new(12, HostOptions::new).await;
    hosts.replica(1, 1).transfer_leader(1).await.unwrap();
    hosts.replica(1, 2).prefer_leader(Some(1)).await.unwrap();
    hosts.host(1).drain().await.unwrap();
    assert_eq!(hosts.leaders()[0], 0);
    let why = hosts.replica(2, 3).transfer_leader(1).await.unwrap_err();
    assert_matches!(&why, seawall_replica::Error::Refused { why, .. } if why.contains("is drained"));
    hosts.restart(1).await;
    assert!(hosts.host(1).is_drained());
    sleep(HALF_A_MINUTE).await;
    assert_eq!(hosts.leaders(), [0, 6, 6]);

    hosts.host(2).drain().await.unwrap();
    let why = hosts.host(3).drain().await.unwrap_err();
    assert!(why.to_string().contains("still leads 12 groups"), "{why}");
    hosts.servers.remove(&3);
    once(hosts.replica(1, 1).clone(), 1).await.unwrap();

    hosts.host(1).resume().await.unwrap();
    sleep(HALF_A_MINUTE).await;
    assert_eq!(hosts.leaders(), [12, 0]);
}

#[tokio::test(start_paused = true)]
async fn more_snapshots_than_there_are_seats_all_arrive_at_the_first_attempt() {
    let mut hosts = Hosts::new(20, || HostOptions::new().snapshot_every(2).tiny_limits()).await;
    for group in 1..=20 {
        for command in 0..8 {
            once(hosts.replica(1, group).clone(), command).await.unwrap();
        }
    }
    hosts.servers.remove(&3);
    sleep(Duration::from_secs(5)).await;
    hosts.mesh.set_latency(&address(3), Duration::from_millis(20));
    hosts.start(3, SimDisk::new()).await;
    for replica in hosts.servers[&3].replicas.values() {
        let status = status_when(replica, |status| status.node.applied >= 8).await;
        assert_eq!(status.snapshots_received, 1, "{status}");
    }
    for id in [1, 2] {
        let status = hosts.replica(id, 1).status().await.unwrap();
        assert!(status.troubles.iter().all(|trouble| !trouble.contains("snapshot")), "{status}");
    }
}

async fn entries_in_log(replica: &Replica<Journal>) -> u64 {
    let node = replica.status().await.unwrap().node;
    node.last + 1 - node.first
}

#[tokio::test(start_paused = true)]
async fn a_group_retains_no_more_bytes_than_its_option_allows_also_after_a_restart() {
    let mut hosts = Hosts::new(1, || HostOptions::new().snapshot_every(100)).await;
    for command in 0..100 {
        hosts.replica(1, 1).propose(Note(command, 10_000)).await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    assert!(entries_in_log(hosts.replica(1, 1)).await >= 100);
    hosts.options = || HostOptions::new().snapshot_every(100).retained_bytes(100_000);
    hosts.restart(1).await;
    sleep(Duration::from_secs(5)).await;
    let kept = entries_in_log(hosts.replica(1, 1)).await;
    assert!((9..=22).contains(&kept), "{kept}");
}

#[tokio::test(start_paused = true)]
async fn a_host_keeps_its_log_within_the_limit_and_lets_one_busy_group_use_it() {
    let hosts = Hosts::new(8, || HostOptions::new().max_log_bytes(2_000_000)).await;
    for command in 0..30 {
        hosts.replica(1, 1).propose(Note(command, 50_000)).await.unwrap();
    }
    assert!(entries_in_log(hosts.replica(1, 1)).await > 30);
    for group in 2..=8 {
        for command in 0..20 {
            hosts.replica(1, group).propose(Note(command, 50_000)).await.unwrap();
        }
    }
    sleep(Duration::from_secs(5)).await;
    for server in hosts.servers.values() {
        let live = server.host.log().unwrap().space().unwrap().live_bytes;
        assert!(live < 2_100_000, "{live}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_removed_although_only_drained_hosts_can_take_over() {
    let hosts = Hosts::new(12, HostOptions::new).await;
    hosts.mesh.set_latency(&address(3), Duration::from_millis(60));
    for id in [1, 2] {
        hosts.servers[&id].host.drain().await.unwrap();
    }
    for replica in hosts.servers[&1].replicas.values() {
        let term = replica.status().await.unwrap().node.term;
        replica.remove(3).await.unwrap();
        assert_eq!(replica.status().await.unwrap().node.term, term + 1);
    }
}
