//! Many groups that start, fail over or wake at once all settle, even on slow hosts.
//!
//! A throttled network stands in for a slow processor, because both limit the messages per tick.

use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Host, Replica};
use tokio::time::{Instant, sleep};

use crate::cluster::{Journal, Syncing, address, host};
use crate::mesh::Mesh;

const GROUPS: u64 = 1000;

/// Less than the heartbeats of all groups need.
const BYTES_PER_SECOND: u32 = 130_000;

const MAX_SETTLING: Duration = Duration::from_secs(60);

struct Server {
    _host: Host,
    _syncing: Syncing,
    replicas: Vec<Replica<Journal>>,
}

/// Starts a host that is cut off until the next [`settle`], so that its groups appear at once.
async fn start(mesh: &Mesh, id: u64, disk: &SimDisk) -> Server {
    mesh.cut(&address(id));
    let (host, syncing) = host(mesh, id, disk).await;
    let mut replicas = Vec::new();
    for group in 1..=GROUPS {
        replicas.push(host.create(group, [1, 2, 3], Journal::default()).await.unwrap());
    }
    Server { _host: host, _syncing: syncing, replicas }
}

async fn is_settled(servers: &[Server]) -> bool {
    for replica in servers.iter().flat_map(|server| server.replicas.iter().rev()) {
        let status = replica.status().await.unwrap();
        if !status.is_quiescent || status.leader > Some(servers.len() as u64) {
            return false;
        }
    }
    true
}

/// Waits until every group is quiescent under one of these servers, which are the first members.
async fn settle(mesh: &Mesh, servers: &[Server], after: &str) {
    mesh.heal();
    let begun = Instant::now();
    while !is_settled(servers).await {
        assert!(begun.elapsed() < MAX_SETTLING, "the groups do not settle after {after}");
        sleep(Duration::from_secs(1)).await;
    }
    println!("settled {:?} after {after}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn more_groups_than_the_hosts_can_keep_awake_settle_after_each_storm() {
    let mesh = Mesh::default();
    mesh.throttle(BYTES_PER_SECOND);
    let disks = [SimDisk::new(), SimDisk::new(), SimDisk::new()];
    let mut servers = Vec::new();
    for (id, disk) in (1..).zip(&disks) {
        servers.push(start(&mesh, id, disk).await);
    }
    settle(&mesh, &servers, "their creation").await;

    let image = disks[2].crash(CrashStyle::LoseAll);
    servers.pop();
    settle(&mesh, &servers, "a crash").await;

    servers.push(start(&mesh, 3, &image).await);
    settle(&mesh, &servers, "the host's return").await;
}
