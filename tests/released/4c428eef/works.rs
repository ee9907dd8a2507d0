//! The new features behave as they did in the release.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall::encryption::{Encryption, KeyFile};
use seawall::raft::RaftOptions;
use seawall::{Error, Options, Wal};
use seawall_replica::{HostOptions, InMemory, Partitions, Tcp};

#[test]
fn an_encrypted_log_needs_its_keys_also_after_a_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys");
    let log = dir.path().join("log");
    let first_key = KeyFile::new(&keys).create().unwrap();
    let encryption = Encryption::from_key_file(&keys).unwrap();
    let wal = Options::new().encryption(encryption.clone()).open(&log).unwrap();
    let lsn = wal.append(b"before the rotation").unwrap();

    let second_key = KeyFile::new(&keys).add_key().unwrap();
    assert_eq!(encryption.reload().unwrap(), second_key);
    wal.append(b"after the rotation").unwrap();
    let usage = wal.key_usage().unwrap();
    assert_eq!(usage.keys, BTreeSet::from([first_key, second_key]));
    assert!(!usage.has_plain_text);
    wal.close().unwrap();
    drop(wal);

    assert!(matches!(Wal::open(&log), Err(Error::MissingKey { .. })));
    let wal = Options::new().encryption(Encryption::from_key_file(&keys).unwrap()).open(&log).unwrap();
    assert_eq!(wal.read(lsn).unwrap().payload(), b"before the rotation");
}

#[tokio::test]
async fn partitions_restart_by_themselves_unless_they_were_deleted() {
    let counter = |_group| {
        InMemory::new(0, |sum: &mut u64, add: u64| {
            *sum += add;
            *sum
        })
    };
    let dir = tempfile::tempdir().unwrap();
    let start = async || {
        let tcp = Tcp::listen("127.0.0.1:0").await.unwrap();
        let address = tcp.local_addr().unwrap().to_string();
        let options = HostOptions::new().tick(Duration::from_millis(20)).timeout(Duration::from_secs(120));
        let log = RaftOptions::new().node_id(1);
        options.transport(tcp).start_in(dir.path(), log, [(1, address)]).await.unwrap()
    };

    let host = start().await;
    let partitions = Partitions::start(&host, 1.., counter).await.unwrap();
    for group in [7, 8] {
        let replica = partitions.create(group, [1]).await.unwrap().unwrap();
        assert_eq!(replica.propose(5).await.unwrap(), 5);
    }
    partitions.delete(8).await.unwrap();
    host.shutdown().await;
    drop(partitions);

    let host = start().await;
    let partitions = Partitions::start(&host, 1.., counter).await.unwrap();
    let replica = partitions.get(7).unwrap();
    replica.wait_for(|counter| (counter.state == 5).then_some(())).await.unwrap();
    assert!(partitions.create(8, [1]).await.unwrap().is_none());
    assert_eq!(Vec::from_iter(host.replicas().into_keys()), [7]);
    host.shutdown().await;
}
