//! The page `docs/embed/openraft.md` works with openraft's default configuration.

#[path = "../../examples/replace_your_store/service.rs"]
mod service;

use std::sync::Arc;
use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_openraft::LogOptions;

use crate::support::any_start::AnyStart as _;
use service::{Failure, Types, Visits, start, visit};

/// Makes 5,100 writes, after which openraft has purged the log behind a snapshot. Then stops the
/// node in an orderly way, restarts it, and counts one more visit.
async fn restart_after_a_purge(durable_snapshots: bool) -> Result<u64, Failure> {
    let disk = SimDisk::new();
    let open = async || {
        let log = LogOptions::new().node_id(1).open_or_create_on(Arc::new(disk.clone())).unwrap();
        let store = log.group::<Types>(1).await.unwrap();
        let raft = if durable_snapshots {
            let machine = store.durable_snapshots(Visits::default()).await?;
            start(store, machine).await?
        } else {
            start(store, Visits::default()).await?
        };
        Ok::<_, Failure>((log, raft))
    };
    let (log, raft) = open().await.unwrap();
    for _ in 0..5100 {
        raft.client_write(String::new()).await.unwrap();
    }
    raft.wait(Some(Duration::from_mins(1))).metrics(|now| now.purged.is_some(), "purged").await.unwrap();
    raft.shutdown().await.unwrap();
    log.close().await.unwrap();
    visit(open().await?.1).await
}

#[tokio::test]
async fn the_service_restarts_after_a_purge() {
    assert_eq!(restart_after_a_purge(true).await.unwrap(), 5101);
}

#[tokio::test]
async fn without_durable_snapshots_it_restarts_from_the_whole_log() {
    assert_eq!(restart_after_a_purge(false).await.unwrap(), 5101);
}
