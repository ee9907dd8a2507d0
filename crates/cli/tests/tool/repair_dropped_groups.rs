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
    RaftOptions::new().wal(Options::new().segment_size(64 << 10).threads(false))
}

/// The log records no node id, as when each group has replica ids of its own.
fn open(dir: &TempDir) -> RaftLog {
    options().open(dir).unwrap()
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
    let log = open(&dir);
    log.create_group(8, voters(&[1, 2, 3])).unwrap();
    assert!(is_refused(&log, 8, 1));
}

#[test]
fn a_group_that_no_record_names_any_more_is_refused_too() {
    for how in ["--accept-loss", "--cut"] {
        let dir = TempDir::new().unwrap();
        for group in [6, GROUP] {
            let log = open(&dir);
            log.create_group(group, voters(&[1, 2, 3])).unwrap();
            log.close().unwrap();
        }
        let newest = LogView::open(dir.path()).unwrap().segments().last().unwrap().path().to_owned();
        std::fs::remove_file(newest).unwrap();
        repair(&dir, &[how]);
        assert_eq!(marks(dir.path()), ["dropped-group-any"]);
        let log = open(&dir);
        log.create_group(GROUP, voters(&[1, 2, 3])).unwrap();
        assert!(is_refused(&log, GROUP, 1), "{how}");
        log.create_group(8, voters(&[1])).unwrap();
        assert!(!is_refused(&log, 8, 1), "{how}");
        drop(log);
        assert!(!grants_vote(&dir, GROUP), "{how}");
    }
}
