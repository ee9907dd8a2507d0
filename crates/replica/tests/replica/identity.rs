//! Who is who is checked: before anything starts, and when members meet.

use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall::raft::RaftLog;
use seawall_replica::{Error, Host, HostOptions};
use tokio::time::sleep;

use crate::cluster::{self, GROUP, Journal, Syncing};
use crate::mesh::Mesh;

fn log(id: u64) -> (RaftLog, Syncing) {
    cluster::log(Some(id), &SimDisk::new())
}

async fn refusal((log, _syncing): (RaftLog, Syncing), addresses: &[(u64, &str)]) -> String {
    let options = HostOptions::new().transport(Mesh::default().listen("a"));
    match options.start(log, addresses.iter().copied()).await {
        Err(Error::Invalid { what }) => what,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn ids_and_addresses_must_fit_together() {
    assert!(refusal(log(1), &[(1, "a"), (2, "b"), (2, "c")]).await.contains("two members have the id 2"));
    assert!(refusal(log(1), &[(1, "a"), (2, "a")]).await.contains("two members have the address a"));
    assert!(refusal(log(3), &[(1, "a"), (2, "b")]).await.contains("belongs to member 3, which is not among"));
    assert!(refusal(log(1), &[(1, "a"), (0, "b")]).await.contains("ids begin at 1"));
    let nobodys = cluster::log(None, &SimDisk::new());
    assert!(refusal(nobodys, &[(1, "a")]).await.contains("node_id"));
}

#[tokio::test(start_paused = true)]
async fn a_group_begins_as_it_was_said() {
    let options = HostOptions::new().transport(Mesh::default().listen("a"));
    let (log, _syncing) = log(1);
    let host = options.start(log, [(1, "a"), (2, "b")]).await.unwrap();
    let why = |begun: Result<_, Error>| match begun {
        Err(e) => e.to_string(),
        Ok(replica) => format!("{replica:?}"),
    };
    assert!(why(host.open(GROUP, Journal::default()).await).contains("is it the right directory?"));
    assert!(
        why(host.create(GROUP, [1, 3], Journal::default()).await).contains("has member 3, whose address")
    );
    assert!(why(host.create(GROUP, [2], Journal::default()).await).contains("not among the first members"));
}

async fn host_at(mesh: &Mesh, id: u64, at: &str, addresses: [(u64, &str); 3]) -> (Host, Syncing) {
    let (log, syncing) = log(id);
    (HostOptions::new().transport(mesh.listen(at)).start(log, addresses).await.unwrap(), syncing)
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_somebody_else_is_named() {
    let mesh = Mesh::default();
    // Member 1 has the addresses of 2 and 3 the wrong way round.
    let (first, _syncing) = host_at(&mesh, 1, "a", [(1, "a"), (2, "c"), (3, "b")]).await;
    let (_second, _third) = (
        host_at(&mesh, 2, "b", [(1, "a"), (2, "b"), (3, "c")]).await,
        host_at(&mesh, 3, "c", [(1, "a"), (2, "b"), (3, "c")]).await,
    );
    let replica = first.create(GROUP, [1, 2, 3], Journal::default()).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    let status = replica.status().await.unwrap().to_string();
    assert!(status.contains("this is member 3, not member 2"), "{status}");
    assert!(
        status.contains("nobody leads") && status.contains("2 of 3 voters cannot be reached"),
        "{status}"
    );
}

#[tokio::test(start_paused = true)]
async fn two_processes_with_one_id_are_noticed() {
    let (mesh, addresses) = (Mesh::default(), [(1, "a"), (2, "b"), (3, "c")]);
    let (first, _syncing) = host_at(&mesh, 1, "a", addresses).await;
    let replica = first.create(GROUP, [1, 2, 3], Journal::default()).await.unwrap();
    let twins = [host_at(&mesh, 2, "b", addresses).await, host_at(&mesh, 2, "elsewhere", addresses).await];
    for (twin, _) in &twins {
        let begun = twin.create(GROUP, [1, 2, 3], Journal::default()).await.unwrap();
        drop(begun);
    }
    for _ in 0..100 {
        sleep(Duration::from_secs(1)).await;
        // Both must connect more than once.
        mesh.hang_up();
        if replica.status().await.unwrap().to_string().contains("two processes are member 2") {
            return;
        }
    }
    panic!("{}", replica.status().await.unwrap());
}
