//! Many groups that start, fail over or wake at once all settle, even on slow hosts.
//!
//! A throttled network stands in for a slow processor, because both limit the messages per tick.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::HostOptions;
use tokio::time::{Instant, sleep};

use crate::cluster::{Journal, address, host_among};
use crate::mesh::Mesh;
use crate::placement::Hosts;

const GROUPS: u64 = 1000;

/// Less than the heartbeats of all groups need.
const BYTES_PER_SECOND: u32 = 130_000;

const MAX_SETTLING: Duration = Duration::from_mins(1);

/// Starts a host that is cut off until the next [`settle`], so that its groups appear at once.
async fn start(hosts: &mut Hosts, id: u64, disk: SimDisk) {
    hosts.mesh.cut(&address(id));
    hosts.start(id, disk).await;
}

async fn is_settled(hosts: &Hosts) -> bool {
    for replica in hosts.servers.values().flat_map(|server| server.replicas.values().rev()) {
        let status = replica.status().await.unwrap();
        if !status.is_quiescent || status.leader > Some(hosts.servers.len() as u64) {
            return false;
        }
    }
    true
}

/// Waits until every group is quiescent under one of these hosts, which are the first members.
async fn settle(hosts: &Hosts, after: &str) {
    hosts.mesh.heal();
    let begun = Instant::now();
    while !is_settled(hosts).await {
        assert!(begun.elapsed() < MAX_SETTLING, "the groups do not settle after {after}");
        sleep(Duration::from_secs(1)).await;
    }
    println!("settled {:?} after {after}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn more_groups_than_the_hosts_can_keep_awake_settle_after_each_storm() {
    let mesh = Mesh::default();
    let mut hosts = Hosts { mesh, groups: GROUPS, options: HostOptions::new, servers: BTreeMap::new() };
    hosts.found().await;
    let disks = Vec::from_iter(hosts.servers.values().map(|server| server.disk.crash(CrashStyle::KeepAll)));
    hosts.servers.clear();
    hosts.mesh.throttle(BYTES_PER_SECOND);
    for (id, disk) in (1..).zip(disks) {
        start(&mut hosts, id, disk).await;
    }
    settle(&hosts, "their start").await;

    let image = hosts.servers[&3].disk.crash(CrashStyle::LoseAll);
    hosts.servers.remove(&3);
    settle(&hosts, "a crash").await;

    start(&mut hosts, 3, image).await;
    settle(&hosts, "the host's return").await;
}

#[tokio::test(start_paused = true)]
async fn replicas_that_wait_for_init_do_not_delay_a_founding() {
    let mesh = Mesh::default();
    let addresses = [1, 2, 3].map(|id| (id, address(id)));
    let mut hosts = Vec::new();
    let mut replicas = Vec::new();
    for id in 1..=3 {
        let (host, syncing) = host_among(&mesh, id, &SimDisk::new(), HostOptions::new(), &addresses).await;
        for group in 1..=2 * GROUPS {
            replicas.push(host.open(group, Journal::default()).await.unwrap());
        }
        hosts.push((host, syncing));
    }
    sleep(Duration::from_secs(5)).await;
    for group in (1..=2 * GROUPS).step_by(200) {
        let begun = Instant::now();
        assert!(hosts[0].0.init(group, 1..=3).await.unwrap());
        assert!(begun.elapsed() < Duration::from_secs(2), "group {group} took {:?}", begun.elapsed());
    }
}
