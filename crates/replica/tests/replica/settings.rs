//! Options of a host.

use std::assert_matches;
use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_replica::{Error, Host, HostOptions, Replica};
use tokio::time::timeout;

use crate::cluster::{GROUP, Journal, Note, Syncing, found, log};
use crate::mesh::Mesh;

const ADDRESSES: [(u64, &str); 2] = [(1, "a"), (2, "b")];

async fn host(mesh: &Mesh, id: u64, options: HostOptions) -> (Host, Syncing) {
    let (log, syncing) = log(Some(id), &SimDisk::new());
    let at = ADDRESSES[id as usize - 1].1;
    (options.transport(mesh.listen(at)).start(log, ADDRESSES).await.unwrap(), syncing)
}

async fn propose(replica: &Replica<Journal>, commands: std::ops::Range<u64>) {
    for command in commands {
        assert_eq!(replica.propose(Note(command, 0)).await.unwrap(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_size_limit_of_a_command_is_exact() {
    let (host, _syncing) = host(&Mesh::default(), 1, HostOptions::new().largest_command(10_000)).await;
    let replica = found(&host, GROUP, [1], Journal::default()).await;
    assert_eq!(replica.propose(Note(1, 10_000 - 8)).await.unwrap(), 1);
    let e = replica.propose(Note(2, 10_000 - 7)).await.unwrap_err();
    assert!(e.to_string().contains("has 10001 bytes, and may have 10000"), "{e}");
    assert!(matches!(e, Error::Refused { .. }) && e.had_no_effect());
}

#[tokio::test(start_paused = true)]
async fn snapshots_are_saved_at_the_configured_interval() {
    let mesh = Mesh::default();
    let often = || HostOptions::new().snapshot_every(20);
    let first = host(&mesh, 1, often()).await;
    let second = host(&mesh, 2, often()).await;
    let replica = found(&first.0, GROUP, [1], Journal::default()).await;
    for round in 1..10 {
        propose(&replica, round * 30..round * 30 + 30).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = replica.status().await.unwrap();
        // Some entries below the last snapshot are kept for followers that lag a little.
        let entries = status.node.last + 1 - status.node.first;
        assert!((20..60).contains(&entries), "{entries} entries in round {round}: {status}");
    }
    // The entries that the new member needs have been compacted.
    let joining = second.0.open(GROUP, Journal::default()).await.unwrap();
    replica.add_learner(2).await.unwrap();
    let learned = joining.read(|journal| journal.0.len());
    assert_eq!(timeout(Duration::from_mins(1), learned).await.unwrap().unwrap(), 270);
    assert_eq!(joining.status().await.unwrap().snapshots_received, 1);
    assert_eq!(replica.status().await.unwrap().snapshots_received, 0);
}

#[tokio::test(start_paused = true)]
async fn invalid_options_are_refused() {
    for options in [
        HostOptions::new().snapshot_every(0),
        HostOptions::new().largest_command(1 << 30),
        HostOptions::new().drivers(0),
        HostOptions::new().max_pending_bytes(0),
        HostOptions::new().cluster_name("x".repeat(256)),
        HostOptions::new().tick(Duration::ZERO),
    ] {
        let (log, _syncing) = log(Some(1), &SimDisk::new());
        let refused = options.transport(Mesh::default().listen("a")).start(log, ADDRESSES).await;
        assert_matches!(refused, Err(Error::Invalid { .. }));
    }
}
