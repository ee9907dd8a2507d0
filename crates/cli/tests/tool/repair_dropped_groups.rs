//! A group that a repair has dropped does not vote again when the application creates it anew.

use std::sync::Arc;

use raft::eraftpb::{ConfState, Entry, HardState, Message, MessageType};
use seawall::raft::{Node, NodeConfig, RaftLog, RaftOptions};
use seawall::{LogView, Options};
use seawall_archive::{Archiver, Directory};
use tempfile::TempDir;

use crate::tool_support::{edit, is_refused_for_lost_data as is_refused, seawall, text};

const GROUP: u64 = 7;

fn options() -> RaftOptions {
    RaftOptions::new().create_by_default().wal(Options::new().segment_size(64 << 10).threads(false))
}

/// The log records no node id, as when each group has replica ids of its own.
fn open(dir: &TempDir) -> RaftLog {
    options().open(dir).unwrap()
}

fn open_as_node_1(dir: &TempDir) -> RaftLog {
    options().node_id(1).open(dir).unwrap()
}

/// A loss that may have taken any group marks all new ones, until the groups that are left have
/// caught up. This ends that time, so that only a tombstone can still mark a new group.
fn end_marking_of_new_groups(log: &RaftLog) {
    const PROBE: u64 = 1000;
    log.create_group(PROBE, voters(&[1, 2, 3])).unwrap();
    assert!(is_refused(log, PROBE));
    let left = log.groups();
    log.unmark(|group| left.contains(&group)).unwrap();
    log.declare_caught_up().unwrap();
}

fn voters(ids: &[u64]) -> ConfState {
    ConfState::from((ids.to_vec(), vec![]))
}

/// Member 1, which has voted in term 5, and whose only base is a snapshot with a flipped byte.
fn member_with_corrupt_snapshot(members: &[u64]) -> TempDir {
    let dir = TempDir::new().unwrap();
    let log = open(&dir);
    let group = log.create_group(GROUP, voters(members)).unwrap();
    let entries: Vec<_> = (1..=3).map(|index| Entry { index, term: 4, ..Entry::default() }).collect();
    let vote = *members.last().unwrap();
    let mut batch = log.batch();
    batch.append(GROUP, &entries).unwrap();
    batch.set_hard_state(GROUP, &HardState { term: 5, vote, commit: 3, ..HardState::default() }).unwrap();
    batch.set_applied(GROUP, 3, 4).unwrap();
    log.commit(batch).unwrap();
    group.save_snapshot(3, voters(members), b"state").unwrap();
    let mut batch = log.batch();
    batch.compact(GROUP, 3).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    let snapshot = std::fs::read_dir(dir.path().join("snapshots")).unwrap().next().unwrap().unwrap();
    edit(&snapshot.path(), |bytes| *bytes.last_mut().unwrap() ^= 1);
    dir
}

#[track_caller]
fn repair(dir: &TempDir, args: &[&str]) {
    let output = seawall(&[&["repair", dir.path().to_str().unwrap(), "--yes"], args].concat());
    assert_eq!(output.status.code(), Some(0), "{args:?}: {}", text(&output));
}

/// Creates the group on node 1. Returns whether a `Node` then grants member 2 its vote in term 5.
fn grants_vote(dir: &TempDir, group: u64) -> bool {
    let storage = options().node_id(1).open_group(dir, group, Some(voters(&[1, 2, 3]))).unwrap();
    let mut node = Node::new(NodeConfig::new(1), storage).unwrap();
    let mut request = Message { from: 2, to: 1, term: 5, index: 3, log_term: 4, ..Message::default() };
    request.set_msg_type(MessageType::MsgRequestVote);
    node.step(request).unwrap();
    node.status().vote == Some(2)
}

#[test]
fn a_dropped_group_casts_no_second_vote() {
    // A founder's initial members are only itself, and a joining member has none.
    for members in [&[1, 2, 3][..], &[1], &[]] {
        let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
        repair(&dir, &["--accept-loss"]);
        for _ in 0..2 {
            let log = open(&dir);
            log.create_group(GROUP, voters(members)).unwrap();
            assert!(is_refused(&log, GROUP), "{members:?}");
            log.remove_group(GROUP).unwrap();
        }
        assert!(!grants_vote(&dir, GROUP));
        assert!(grants_vote(&dir, 8));
    }
}

#[test]
fn an_only_voter_starts_afresh_once_the_operator_accepts_the_loss() {
    let dir = member_with_corrupt_snapshot(&[1]);
    repair(&dir, &["--accept-loss"]);
    let output = seawall(&["recover", dir.path().to_str().unwrap(), "--all-groups", "--restored", "--yes"]);
    assert!(text(&output).contains("group 7 may vote again"), "{}", text(&output));
    let log = open(&dir);
    log.create_group(GROUP, voters(&[1])).unwrap();
    assert!(!is_refused(&log, GROUP));
}

#[test]
fn an_undo_removes_the_mark_unless_it_discards_writes() {
    let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
    repair(&dir, &["--accept-loss"]);
    repair(&dir, &["--undo"]);
    assert!(!is_refused(&open(&dir), GROUP));

    repair(&dir, &["--accept-loss"]);
    open(&dir).create_group(8, voters(&[1, 2, 3])).unwrap();
    repair(&dir, &["--undo", "--accept-loss"]);
    let log = open_as_node_1(&dir);
    end_marking_of_new_groups(&log);
    log.create_group(8, voters(&[1, 2, 3])).unwrap();
    assert!(is_refused(&log, 8));
    log.create_group(9, voters(&[1, 2, 3])).unwrap();
    assert!(!is_refused(&log, 9));
}

/// A log of which `--cut` has kept only group 1.
fn truncated(open: fn(&TempDir) -> RaftLog) -> TempDir {
    let dir = TempDir::new().unwrap();
    let log = open(&dir);
    log.create_group(1, voters(&[1])).unwrap();
    let mut batch = log.batch();
    batch.put(1, b"key", b"the corrupt value").unwrap();
    log.commit(batch).unwrap();
    log.create_group(GROUP, voters(&[1, 2, 3])).unwrap();
    log.create_group(8, voters(&[1])).unwrap();
    log.create_group(9, voters(&[1, 2, 3])).unwrap();
    log.remove_group(9).unwrap();
    log.close().unwrap();
    let segment = LogView::open(dir.path()).unwrap().segments()[0].path().to_owned();
    edit(&segment, |bytes| {
        let at = bytes.windows(7).position(|part| part == b"corrupt").unwrap();
        bytes[at] ^= 1;
    });
    repair(&dir, &["--cut", "--accept-loss"]);
    dir
}

#[test]
fn a_truncation_marks_the_groups_that_it_discards_and_no_others() {
    for open in [open, open_as_node_1] {
        let dir = truncated(open);
        let log = open(&dir);
        end_marking_of_new_groups(&log);
        // A dropped group, a dropped only voter, one whose tombstone is lost, and a new one.
        for (group, members) in [(GROUP, &[][..]), (8, &[1]), (9, &[1, 2, 3]), (10, &[1, 2, 3])] {
            log.create_group(group, voters(members)).unwrap();
            assert_eq!(is_refused(&log, group), group != 10, "group {group}");
        }
    }
}

#[test]
fn a_new_group_starts_after_the_loss_of_a_segment() {
    for how in [&["--accept-loss"][..], &["--cut", "--accept-loss"]] {
        let dir = TempDir::new().unwrap();
        for group in [5, 6] {
            let log = open(&dir);
            log.create_group(group, voters(&[1])).unwrap();
            log.close().unwrap();
        }
        let newest = LogView::open(dir.path()).unwrap().segments().last().unwrap().path().to_owned();
        std::fs::remove_file(newest).unwrap();
        repair(&dir, how);
        let log = open(&dir);
        end_marking_of_new_groups(&log);
        log.create_group(8, voters(&[1, 2, 3])).unwrap();
        log.create_group(9, ConfState::default()).unwrap();
        assert!(!is_refused(&log, 8) && !is_refused(&log, 9), "{how:?}");
        drop(log);
        assert!(grants_vote(&dir, GROUP), "{how:?}");
    }
}

#[test]
fn a_backup_and_an_archive_have_the_tombstones() {
    let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
    repair(&dir, &["--accept-loss"]);
    let backup = TempDir::new().unwrap();
    // An interrupted backup has left these.
    for name in [seawall::UnfinishedBackup::MARKER, "lost-data", "dropped-group-8.term-1.commit-1.members-1"]
    {
        std::fs::write(backup.path().join(name), b"").unwrap();
    }
    let log = open(&dir);
    log.backup(&backup).unwrap();
    end_marking_of_new_groups(&open(&backup));
    assert!(!grants_vote(&backup, GROUP));

    let archive = TempDir::new().unwrap();
    Archiver::new(&log, Arc::new(Directory::open(archive.path()).unwrap())).save().unwrap();
    let restored = TempDir::new().unwrap();
    let output =
        seawall(&["archive", "restore", archive.path().to_str().unwrap(), restored.path().to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    end_marking_of_new_groups(&open(&restored));
    assert!(!grants_vote(&restored, GROUP));
    assert!(grants_vote(&restored, 8));
}

#[test]
fn the_golden_marks_and_a_form_of_a_later_release_apply_to_their_groups() {
    use seawall_test_support::golden;
    let dir = tempfile::tempdir().unwrap();
    // The marks are among the library's golden files, and this package has its own.
    let marks = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/v1-drop-marks");
    golden::put(dir.path(), &golden::files_in(&marks));
    std::fs::write(dir.path().join("dropped-group-9.v2.anything"), b"").unwrap();
    let log = open_as_node_1(&dir);
    for (group, expected) in [(GROUP, Some((5, 0))), (8, Some((0, 0))), (9, Some((0, 0))), (10, None)] {
        let forgotten = log.create_group(group, voters(&[1, 2, 3])).unwrap().recovered().forgotten;
        assert_eq!(forgotten.map(|it| (it.term, it.index)), expected, "group {group}");
    }
}
