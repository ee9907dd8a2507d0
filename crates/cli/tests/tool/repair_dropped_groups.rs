//! A group that a repair has dropped does not vote again when the application creates it anew.

use std::path::Path;

use raft::eraftpb::{ConfState, Entry, HardState, Message, MessageType};
use seawall::raft::{Error, Node, NodeConfig, RaftLog, RaftOptions, ReadyLoop, StartProblem};
use seawall::{LogView, Options};
use tempfile::TempDir;

use crate::tool_support::{edit, seawall, text};

const GROUP: u64 = 7;
const MARK: &str = "dropped-group-7.term-5.commit-3.members-1-2-3";

fn options() -> RaftOptions {
    RaftOptions::new().first_start(true).wal(Options::new().segment_size(64 << 10).threads(false))
}

/// The log records no node id, as when each group has replica ids of its own.
fn open(dir: &TempDir) -> RaftLog {
    options().open(dir).unwrap()
}

fn open_as_node_1(dir: &TempDir) -> RaftLog {
    options().node_id(1).open(dir).unwrap()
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

fn marks(dir: &Path) -> Vec<String> {
    let names = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with("dropped-")).collect()
}

fn is_refused(log: &RaftLog, group: u64, member: u64) -> bool {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    match ReadyLoop::start(&raft::Config::new(member), log.group(group).unwrap(), &logger) {
        Ok(_) => false,
        Err(Error::CannotStart { problem: StartProblem::LostData, .. }) => true,
        Err(e) => panic!("{e}"),
    }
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
    for how in ["--accept-loss", "--drop-groups"] {
        // A founder's initial members are only itself, and a joining member has none.
        for members in [&[1, 2, 3][..], &[1], &[]] {
            let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
            repair(&dir, &[how]);
            // The name is the whole format, so a later release must find it.
            assert_eq!(marks(dir.path()), [MARK]);
            for _ in 0..2 {
                let log = open(&dir);
                log.create_group(GROUP, voters(members)).unwrap();
                assert!(is_refused(&log, GROUP, 1), "{how}, {members:?}");
                log.remove_group(GROUP).unwrap();
            }
            assert!(!grants_vote(&dir, GROUP), "{how}");
            assert!(grants_vote(&dir, 8), "{how}");
        }
    }
}

#[test]
fn a_new_member_id_another_group_and_an_only_voter_start_afresh() {
    let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
    repair(&dir, &["--accept-loss"]);
    let log = open(&dir);
    log.create_group(8, voters(&[1, 2, 3])).unwrap();
    assert!(!is_refused(&log, 8, 1));
    log.create_group(GROUP, ConfState::default()).unwrap();
    assert!(!is_refused(&log, GROUP, 4));

    let dir = member_with_corrupt_snapshot(&[1]);
    repair(&dir, &["--accept-loss"]);
    let log = open(&dir);
    log.create_group(GROUP, voters(&[1])).unwrap();
    assert!(!is_refused(&log, GROUP, 1));
}

#[test]
fn an_undo_removes_the_mark_unless_it_discards_writes() {
    let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
    repair(&dir, &["--accept-loss"]);
    repair(&dir, &["--undo"]);
    assert_eq!(marks(dir.path()), [""; 0]);

    repair(&dir, &["--accept-loss"]);
    open(&dir).create_group(8, voters(&[1, 2, 3])).unwrap();
    repair(&dir, &["--undo", "--accept-loss"]);
    let log = open_as_node_1(&dir);
    log.create_group(8, voters(&[1, 2, 3])).unwrap();
    assert!(is_refused(&log, 8, 1));
    log.create_group(9, voters(&[1, 2, 3])).unwrap();
    assert!(!is_refused(&log, 9, 1));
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
    repair(&dir, &["--cut"]);
    dir
}

#[test]
fn a_log_without_a_node_id_takes_a_new_member_after_a_truncation() {
    let dir = truncated(open);
    let log = open(&dir);
    log.create_group(GROUP, ConfState::default()).unwrap();
    assert!(!is_refused(&log, GROUP, 4));
}

#[test]
fn a_truncation_marks_the_groups_that_it_discards_and_no_others() {
    let dir = truncated(open_as_node_1);
    let log = open_as_node_1(&dir);
    // A dropped group, a dropped only voter, a removed group, and a new one.
    for (group, members) in [(GROUP, &[1, 2, 3][..]), (8, &[1]), (9, &[1, 2, 3]), (10, &[1, 2, 3])] {
        log.create_group(group, voters(members)).unwrap();
        assert_eq!(is_refused(&log, group, 1), group == GROUP, "group {group}");
    }
    assert!(!is_refused(&log, 1, 1));
}

#[test]
fn a_new_group_starts_after_the_loss_of_a_segment() {
    for how in ["--accept-loss", "--cut"] {
        let dir = TempDir::new().unwrap();
        for group in [5, 6] {
            let log = open(&dir);
            log.create_group(group, voters(&[1])).unwrap();
            log.close().unwrap();
        }
        let newest = LogView::open(dir.path()).unwrap().segments().last().unwrap().path().to_owned();
        std::fs::remove_file(newest).unwrap();
        repair(&dir, &[how]);
        let log = open(&dir);
        log.create_group(8, voters(&[1, 2, 3])).unwrap();
        log.create_group(9, ConfState::default()).unwrap();
        assert!(!is_refused(&log, 8, 1) && !is_refused(&log, 9, 1), "{how}");
        drop(log);
        assert!(grants_vote(&dir, GROUP), "{how}");
    }
}

#[test]
fn the_group_id_is_free_again_once_a_new_member_has_started() {
    let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
    repair(&dir, &["--accept-loss"]);
    let log = open(&dir);
    log.create_group(GROUP, ConfState::default()).unwrap();
    assert!(!is_refused(&log, GROUP, 4));
    log.remove_group(GROUP).unwrap();
    log.create_group(GROUP, voters(&[1, 2, 3])).unwrap();
    assert!(!is_refused(&log, GROUP, 1));
    assert_eq!(marks(dir.path()), [""; 0]);
}

#[test]
fn a_log_that_gets_a_new_node_id_creates_the_group_afresh() {
    let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
    repair(&dir, &["--accept-loss"]);
    let storage = options().node_id(4).open_group(&dir, GROUP, Some(ConfState::default())).unwrap();
    assert_eq!(storage.recovered().forgotten, None);
}

#[test]
fn a_backup_has_the_marks() {
    let dir = member_with_corrupt_snapshot(&[1, 2, 3]);
    repair(&dir, &["--accept-loss"]);
    let backup = TempDir::new().unwrap();
    // An interrupted backup has left these.
    for name in [seawall::UnfinishedBackup::MARKER, "dropped-group-8.term-1.commit-1.members-1"] {
        std::fs::write(backup.path().join(name), b"").unwrap();
    }
    open(&dir).backup(&backup).unwrap();
    assert_eq!(marks(backup.path()), [MARK]);
    assert!(!grants_vote(&backup, GROUP));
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
    for (group, expected) in [(GROUP, Some((5, 3))), (8, Some((0, 0))), (9, Some((0, 0))), (10, None)] {
        let forgotten = log.create_group(group, voters(&[1, 2, 3])).unwrap().recovered().forgotten;
        assert_eq!(forgotten.map(|it| (it.term, it.index)), expected, "group {group}");
    }
}
