//! The new features behave as they did in the release.

use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::Entry;
use raft::storage::MemStorage;
use seawall::Wal;
use seawall::raft::RaftOptions;
use seawall::raft::migration::{MigrationError, OldGroup};
use seawall::streams::Streams;
use seawall_archive::{Archiver, Directory, Role, status};
use seawall_replica::{Error, HostOptions, InMemory, Tcp};

#[test]
fn a_batch_of_streams_stores_records_and_positions() {
    let dir = tempfile::tempdir().unwrap();
    let streams = Streams::open(dir.path()).unwrap();
    let created = streams.create_all(["inbox", "outbox"]).unwrap();
    let inbox = &created[0];
    let outbox = &created[1];
    inbox.append("a question").unwrap();

    let mut batch = streams.batch();
    batch.append(outbox, "three answers", 3);
    batch.set_position(inbox, "responder", 1);
    assert_eq!(streams.commit(&batch).unwrap().first(), Some(&(0..3)));
    assert_eq!(inbox.position("responder").unwrap(), Some(1));
    assert_eq!(outbox.record_at(2).unwrap(), Some(0..3));

    let mut batch = streams.batch();
    batch.remove(outbox);
    streams.commit(&batch).unwrap();
    assert!(outbox.append("too late").unwrap_err().is_removed());
    assert_ne!(streams.stream("outbox").unwrap().id(), outbox.id());
}

#[test]
fn a_store_is_migrated_only_once() {
    let old = MemStorage::new_with_conf_state((vec![1], vec![]));
    let mut entry = Entry::default();
    entry.index = 1;
    entry.term = 1;
    old.wl().append(&[entry]).unwrap();
    old.wl().commit_to(1).unwrap();
    let groups = [OldGroup { id: 7, storage: &old, applied: 0 }];
    let old_dir = tempfile::tempdir().unwrap();

    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().node_id(1).migrate(&dir, &old_dir, &groups).unwrap();
    assert_eq!(log.group(7).unwrap().recovered().last_index, 1);
    assert!(log.scrub().unwrap().problems.is_empty());

    let unmounted = tempfile::tempdir().unwrap();
    let again = RaftOptions::new().node_id(1).migrate(&unmounted, &old_dir, &groups);
    assert!(matches!(again, Err(MigrationError::AlreadyMigrated { .. })));
}

#[test]
fn an_archive_reports_its_timeline() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path().join("log")).unwrap();
    wal.append(b"a record").unwrap();
    let archive = tempfile::tempdir().unwrap();
    let store = Arc::new(Directory::open(archive.path()).unwrap());
    let mut archiver = Archiver::new(&wal, store.clone());
    let saved = archiver.check().unwrap();

    let status = status(&*store).unwrap();
    assert!(status.is_ok());
    let current = status.current().unwrap();
    assert_eq!(current.number, saved.timeline);
    assert_eq!(current.role, Role::Current);
}

#[tokio::test]
async fn a_group_is_stopped_reopened_and_deleted() {
    let counter = || {
        InMemory::new(0, |sum: &mut u64, add: u64| {
            *sum += add;
            *sum
        })
    };
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().node_id(1).open(dir.path()).unwrap();
    let tcp = Tcp::listen("127.0.0.1:0").await.unwrap();
    let address = tcp.local_addr().unwrap().to_string();
    let options = HostOptions::new().tick(Duration::from_millis(20)).timeout(Duration::from_secs(120));
    let host = options.cluster_name("released").transport(tcp).start(log, [(1, address)]).await.unwrap();

    let replica = host.create(7, [1], counter()).await.unwrap();
    assert_eq!(replica.propose(5).await.unwrap(), 5);
    host.stop_group(7).await;
    assert!(matches!(replica.propose(1).await, Err(Error::Stopped { group: 7 })));

    let replica = host.open(7, counter()).await.unwrap();
    assert_eq!(replica.propose(1).await.unwrap(), 6);
    host.delete_group(7).await.unwrap();
    assert!(matches!(host.open(7, counter()).await, Err(Error::Invalid { .. })));
    host.shutdown().await;
}
