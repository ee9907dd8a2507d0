//! Three hosts with real disks, threads and connections.

use std::time::Duration;

use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_replica::{Host, HostOptions};
use seawall_test_support::ports::free_address;
use tokio::task::JoinSet;

use crate::cluster::{GROUP, Journal, once};

#[tokio::test(flavor = "multi_thread")]
async fn a_group_over_tcp_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = [1, 2, 3].map(|id| (id, free_address()));
    let start = async |id: u64| -> Host {
        let wal = Options::new().segment_size(1 << 20);
        let log = RaftOptions::new()
            .create_by_default()
            .node_id(id)
            .wal(wal)
            .open(dir.path().join(id.to_string()))
            .unwrap();
        // The three share a disk, and a slow one delays elections.
        let options = HostOptions::new().timeout(Duration::from_mins(1));
        options.start(log, addresses.clone()).await.unwrap()
    };
    let mut hosts = Vec::new();
    let mut replicas = Vec::new();
    for id in 1..=3 {
        let host = start(id).await;
        replicas.push(host.open(GROUP, Journal::default()).await.unwrap());
        hosts.push(host);
    }
    hosts[0].init(GROUP, 1..=3).await.unwrap();
    let mut clients = JoinSet::new();
    for command in 0..300 {
        clients.spawn(once(replicas[command as usize % 3].clone(), command));
    }
    while let Some(done) = clients.join_next().await {
        done.unwrap().unwrap();
    }
    replicas.clear();
    for host in hosts {
        host.shutdown().await;
    }
    let mut hosts = Vec::new();
    let mut replicas = Vec::new();
    for id in 1..=3 {
        let host = start(id).await;
        replicas.push(host.open(GROUP, Journal::default()).await.unwrap());
        hosts.push(host);
    }
    for replica in &replicas {
        assert_eq!(replica.read(|journal| journal.0.len()).await.unwrap(), 300);
    }
}
