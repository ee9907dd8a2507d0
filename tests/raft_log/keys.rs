//! Keys and merged batches in a Raft log. The model and the crash sweep have keys in random
//! histories.

use std::assert_matches;

use raft::Storage;
use seawall::raft::{Error, KeyScope, ScanOrder};
use seawall_test_support::raft::*;

#[test]
fn compaction_and_snapshots_leave_keys_alone() {
    let mut node = seasoned();
    let mut batch = node.log().batch();
    batch.put(7, b"peer/2", b"address").unwrap();
    batch.put(KeyScope::Log, b"store", b"1").unwrap();
    batch.install_snapshot(7, &snapshot(90, 4, &[1, 2])).unwrap();
    node.log().commit(batch).unwrap();
    node.reopen();
    assert_eq!(node.log().scan(7, .., ScanOrder::Descending, 9).unwrap()[0].value, b"address");
    node.log().remove_group(7).unwrap();
    assert_matches!(node.log().get(7, b"peer/2"), Err(Error::NoSuchGroup { group: 7 }));
    assert_eq!(node.log().get(KeyScope::Log, b"store").unwrap().unwrap(), b"1");
}

/// The batch takes a new view of a group in which it has only written keys.
#[test]
fn a_key_survives_an_append_by_another_batch() {
    let node = seasoned();
    let log = node.log();
    let mut batch = log.batch();
    batch.put(7, b"key", b"value").unwrap();
    let mut other = log.batch();
    other.append(7, &[entry(41, 3)]).unwrap();
    log.commit(other).unwrap();
    batch.set_commit(7, 41).unwrap();
    log.commit(batch).unwrap();
    assert_eq!(log.get(7, b"key").unwrap().unwrap(), b"value");
}

#[test]
fn a_merged_batch_validates_against_both_parts() {
    for writer_first in [true, false] {
        let mut node = seasoned();
        let log = node.log();
        let mut writer = log.batch();
        writer.append(7, &[entry(41, 3)]).unwrap();
        writer.set_commit(7, 41).unwrap();
        let mut applier = log.batch();
        applier.set_applied(7, 25, log.group(7).unwrap().term(25).unwrap()).unwrap();
        let (mut batch, mut other) = if writer_first { (writer, applier) } else { (applier, writer) };
        batch.merge(&mut other).unwrap();
        assert!(other.is_empty());
        assert_matches!(batch.set_commit(7, 40), Err(Error::CommitFalls { current: 41, .. }));
        assert_matches!(batch.compact(7, 26), Err(Error::CompactBeyondApplied { applied: 25, .. }));
        batch.set_applied(7, 41, 3).unwrap();
        log.commit(batch).unwrap();
        drop(other);
        node.reopen();
        assert_eq!(node.log().group(7).unwrap().applied(), (41, 3));
    }
}

#[test]
fn an_oversized_batch_can_be_merged_and_is_then_refused() {
    let node = seasoned();
    let log = node.log();
    let mut batch = log.batch();
    for index in 41..46 {
        let mut large = entry(index, 3);
        large.data = vec![0; log.wal().max_batch_size() as usize / 4].into();
        batch.append(7, &[large]).unwrap();
    }
    batch.set_commit(7, 41).unwrap();
    let mut other = log.batch();
    other.put(7, b"key", b"value").unwrap();
    batch.merge(&mut other).unwrap();
    assert!(log.commit(batch).is_err());
    assert_eq!(log.get(7, b"key").unwrap(), None);
}

#[test]
fn a_merge_moves_the_snapshot_file() {
    let node = seasoned();
    let log = node.log();
    let installed = snapshot(90, 4, &[1, 2]);
    let mut other = log.batch();
    other.install_snapshot(7, &installed).unwrap();
    let mut batch = log.batch();
    batch.put(7, b"key", b"value").unwrap();
    batch.merge(&mut other).unwrap();
    drop(other);
    batch.append(7, &[entry(91, 4)]).unwrap();
    log.commit(batch).unwrap();
    log.purge().unwrap();
    assert_eq!(log.group(7).unwrap().snapshot_data().unwrap(), Some(installed));
}

/// A purge would free such records, and a release would free the entries of the groups.
#[test]
fn the_wal_below_groups_refuses_appends_releases_and_checkpoints() {
    use seawall::{Error, TrySubmitError};

    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let raft = seawall::raft::RaftOptions::new().create_by_default().open(&dirs[0]).unwrap();
    raft.create_group(1, seawall_test_support::raft::conf(&[1])).unwrap();
    // Streams and openraft's store expose the `Wal` through their `GroupLog`.
    let groups = seawall::groups::GroupLog::open(&dirs[1]).unwrap();
    groups.create_group(1, None).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    for wal in [raft.wal().clone(), groups.wal().clone()] {
        let records = wal.iter().count();
        let mut batch = wal.batch();
        batch.push(b"the application's own");
        let refusals = [
            wal.append(b"the application's own").unwrap_err(),
            wal.commit(&batch).unwrap_err(),
            wal.submit(&batch).unwrap_err(),
            wal.write(&batch).unwrap_err(),
            runtime.block_on(wal.submit_async(&batch)).unwrap_err(),
            match wal.try_submit(&batch) {
                Err(TrySubmitError::Failed { error, .. }) => error,
                other => panic!("{other:?}"),
            },
            wal.release(wal.durable_lsn()).unwrap_err(),
            wal.checkpoint(wal.iter().next().unwrap().unwrap().lsn()).unwrap_err(),
        ];
        for refused in refusals {
            assert_matches!(refused, Error::OwnedByGroups);
        }
        wal.sync().unwrap();
        assert_eq!(wal.iter().count(), records);
    }
}
