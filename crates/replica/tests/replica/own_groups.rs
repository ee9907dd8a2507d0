//! A Raft group of the application's own, in the log of a host.

use std::path::Path;

use seawall::raft::{Node, NodeConfig, RaftLog, RaftOptions};
use seawall_replica::HostOptions;

const OWN: u64 = 500;

/// Starts and stops a host. Returns whether the application's group is marked afterwards.
async fn is_marked_beside_a_host(dir: &Path) -> bool {
    let log = RaftLog::open(dir).unwrap();
    let host = HostOptions::new().start(log.clone(), [(1, "127.0.0.1:0")]).await.unwrap();
    let created = || log.create_group(OWN, (vec![1, 2, 3], vec![]).into()).unwrap();
    let is_marked = log.group(OWN).unwrap_or_else(created).recovered().forgotten.is_some();
    host.shutdown().await;
    log.close().unwrap();
    is_marked
}

#[tokio::test]
async fn it_is_marked_on_a_backup_and_after_a_loss() {
    let dir = tempfile::tempdir().unwrap();
    let [original, backup] = ["original", "backup"].map(|name| dir.path().join(name));
    let log = RaftOptions::new().create_by_default().node_id(1).open(&original).unwrap();
    let storage = log.create_group(OWN, (vec![1, 2, 3], vec![]).into()).unwrap();
    drop(Node::new(NodeConfig::new(1), storage).unwrap());
    log.sync().unwrap();
    log.backup(&backup).unwrap();
    log.close().unwrap();
    drop(log);
    assert!(!is_marked_beside_a_host(&original).await);
    assert!(is_marked_beside_a_host(&backup).await);

    // The host leaves the mark in the group's tombstone too.
    RaftLog::open(&backup).unwrap().remove_group(OWN).unwrap();
    assert!(is_marked_beside_a_host(&backup).await);

    // A repair, a flipped bit and a lost standby leave this file.
    std::fs::write(original.join("lost-data"), b"").unwrap();
    assert!(is_marked_beside_a_host(&original).await);
}
