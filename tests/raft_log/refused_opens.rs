//! A refused open leaves the directory unchanged, whether the log, the group layer or the Raft
//! layer refuses it. All checks run before the first write.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use seawall::groups::{self, GroupOptions};
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::raft::{Error, RaftLog, RaftOptions};
use seawall::{Error as LogError, Options};
use seawall_test_support::codec::xor;
use seawall_test_support::raft::{conf, options, write_applied};

fn shared(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

/// Returns all files with their contents, except the lock file.
fn files(disk: &SimDisk) -> BTreeMap<String, Vec<u8>> {
    let names = disk.files().into_iter().filter(|name| name != "lock");
    names.map(|name| (name.clone(), disk.contents(&name).unwrap())).collect()
}

#[track_caller]
fn unchanged(before: &BTreeMap<String, Vec<u8>>, disk: &SimDisk) {
    let after = files(disk);
    let names = |files: &BTreeMap<String, Vec<u8>>| files.keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(&after), names(before));
    let changed: Vec<_> =
        before.iter().filter(|(name, bytes)| after[*name] != **bytes).map(|(name, _)| name).collect();
    assert!(changed.is_empty(), "{changed:?}");
}

fn open_raft(disk: &SimDisk) -> Result<RaftLog, Error> {
    options().open_on(shared(disk))
}

#[test]
fn plain_log_is_unchanged() {
    let disk = SimDisk::new();
    let wal = Options::new().segment_size(64 << 10).threads(false).open_on(shared(&disk)).unwrap();
    let records: Vec<_> = (0..100u8).map(|n| wal.append([n; 3000]).unwrap()).collect();
    wal.release(records[60]).unwrap();
    // After the kill, released files remain and the last block is unconfirmed, so recovery has work
    // to do.
    let disk = disk.kill();
    let before = files(&disk);
    let refused = GroupOptions::new().open_on(shared(&disk)).unwrap_err();
    assert_matches!(refused, groups::Error::NotGroups { .. });
    unchanged(&before, &disk);
    let refused = open_raft(&disk).unwrap_err();
    assert_matches!(refused, Error::NotGroups { .. });
    unchanged(&before, &disk);
    // The control: an open that succeeds changes it.
    Options::new().open_on(shared(&disk)).unwrap().close().unwrap();
    assert!(files(&disk) != before);
}

/// The open lacks the codec that the entries need.
#[test]
fn log_with_missing_codec_is_unchanged() {
    let with_codec = |codec| {
        let wal = Options::new().segment_size(64 << 10).threads(false);
        RaftOptions::new().create_by_default().node_id(1).wal(if codec { wal.codec(xor(3)) } else { wal })
    };
    let disk = SimDisk::new();
    let log = with_codec(true).open_on(shared(&disk)).unwrap();
    let group = log.create_group(7, conf(&[1])).unwrap();
    (1..=100).for_each(|index| write_applied(&log, 7, index, 3000));
    group.save_snapshot(90, conf(&[1]), b"state").unwrap();
    let mut batch = log.batch();
    batch.compact(7, 80).unwrap();
    log.commit(batch).unwrap();
    log.purge().unwrap();
    write_applied(&log, 7, 101, 3000);
    let disk = disk.kill();
    let before = files(&disk);
    let refused = with_codec(false).open_on(shared(&disk)).unwrap_err();
    assert_matches!(refused, Error::Log(LogError::UnknownCodec { .. }));
    unchanged(&before, &disk);
    let log = with_codec(true).open_on(shared(&disk)).unwrap();
    assert_eq!(log.group(7).unwrap().recovered().last_index, 101);
}

#[test]
fn a_group_log_adds_no_plain_group_to_a_raft_directory() {
    let disk = SimDisk::new();
    open_raft(&disk).unwrap().create_group(7, conf(&[1])).unwrap();
    let plain = GroupOptions::new().open_on(shared(&disk)).unwrap();
    let refused = plain.create_group(9, None).unwrap_err();
    assert_matches!(refused, groups::Error::RaftDirectory { group: 9 });
    let streams = seawall::streams::Streams::of(plain).unwrap();
    assert!(streams.stream("events").is_err());
    drop(streams);
    assert_eq!(open_raft(&disk).unwrap().groups(), [7]);
}

/// A log without groups does not show who will use it, so this mistake is still possible.
#[test]
fn a_plain_group_in_a_raft_directory_is_not_called_corruption() {
    let disk = SimDisk::new();
    drop(open_raft(&disk).unwrap());
    let plain = || GroupOptions::new().open_on(shared(&disk)).unwrap();
    plain().create_group(9, None).unwrap();
    assert_eq!(
        open_raft(&disk).unwrap_err().to_string(),
        "group 9 cannot be opened: it is not a group of tikv/raft. Nothing is corrupt: open this directory with \
         the application that wrote the group. If it was added to a Raft log by mistake, remove it with \
         `GroupLog::remove_group`"
    );
    plain().remove_group(9).unwrap();
    open_raft(&disk).unwrap();
}
