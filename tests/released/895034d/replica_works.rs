//! Replicated state machines behave as they did in the release.

use std::path::Path;
use std::time::Duration;

use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_replica::{Data, Error, Host, HostOptions, InMemory, Json, Tcp};

const GROUP: u64 = 7;

fn counter() -> InMemory<u64, u64, u64> {
    InMemory::new(0, |sum, add| {
        *sum += add;
        *sum
    })
}

/// Starts members 1 to `count` on loopback, each with its log in a subdirectory of `dir`.
async fn start(dir: &Path, count: u64) -> Vec<Host> {
    let mut listeners = Vec::new();
    for id in 1..=count {
        listeners.push((id, Tcp::listen("127.0.0.1:0").await.unwrap()));
    }
    let addresses: Vec<_> =
        listeners.iter().map(|(id, tcp)| (*id, tcp.local_addr().unwrap().to_string())).collect();
    let mut hosts = Vec::new();
    for (id, tcp) in listeners {
        let options = RaftOptions::new().node_id(id).wal(Options::new().segment_size(1 << 20));
        let log = options.open(dir.join(id.to_string())).unwrap();
        let options = HostOptions::new().tick(Duration::from_millis(20)).timeout(Duration::from_secs(120));
        hosts.push(options.snapshot_every(4).transport(tcp).start(log, addresses.clone()).await.unwrap());
    }
    hosts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_apply_each_command_once() {
    let dir = tempfile::tempdir().unwrap();
    let hosts = start(dir.path(), 3).await;
    let mut replicas = Vec::new();
    for host in &hosts {
        replicas.push(host.create(GROUP, [1, 2, 3], counter()).await.unwrap());
    }
    for (replica, sum) in replicas.iter().zip([5, 10, 15]) {
        assert_eq!(replica.propose(5).await.unwrap(), sum);
    }
    for (replica, id) in replicas.iter().zip(1..) {
        assert_eq!(replica.read(|counter| counter.state).await.unwrap(), 15);
        let status = replica.status().await.unwrap();
        assert_eq!((status.group, status.id), (GROUP, id));
        assert_eq!(replica.watch().borrow().voters, [1, 2, 3]);
    }
    for host in hosts {
        host.shutdown().await;
    }
}

#[tokio::test]
async fn the_state_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let host = start(dir.path(), 1).await.remove(0);
    let replica = host.create(GROUP, [1], counter()).await.unwrap();
    // More commands than `snapshot_every`, so that the restart can load a snapshot.
    for sum in 1..=10 {
        assert_eq!(replica.submit(1).unwrap().answer().await.unwrap(), sum);
    }
    host.shutdown().await;
    assert!(matches!(replica.propose(1).await, Err(Error::Stopped { group: GROUP })));
    drop(replica);

    let host = start(dir.path(), 1).await.remove(0);
    assert!(matches!(host.open(GROUP + 1, counter()).await, Err(Error::Invalid { .. })));
    let replica = host.open(GROUP, counter()).await.unwrap();
    assert_eq!(replica.propose(1).await.unwrap(), 11);
    host.shutdown().await;
}

#[test]
fn commands_keep_their_encoding() {
    #[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
    struct Put {
        key: String,
    }
    impl Json for Put {}

    fn check<T: Data + PartialEq + std::fmt::Debug>(value: T, bytes: &[u8]) {
        assert_eq!(value.encode().unwrap(), bytes);
        assert_eq!(T::decode(bytes).unwrap(), value);
    }
    check(0x0102_u32, &[2, 1, 0, 0]);
    check((), &[]);
    check(true, &[1]);
    check("é".to_owned(), "é".as_bytes());
    check(vec![3_u8, 4], &[3, 4]);
    check(None::<u8>, &[]);
    check(Some(9_u8), &[1, 9]);
    check(Ok::<u8, u8>(9), &[0, 9]);
    check(Err::<u8, u8>(9), &[1, 9]);
    check(Put { key: "k".to_owned() }, br#"{"key":"k"}"#);
}
