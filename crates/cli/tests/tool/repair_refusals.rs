//! The steps after a repair that would be unsafe are refused, not only warned of.

use std::path::Path;

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::raft::{RaftLog, RaftOptions};
use seawall::{Batch, Label, LogView, Options};
use seawall_test_support::copy::copy_log;
use tempfile::TempDir;

use crate::tool_support::{contents, edit, is_refused_for_lost_data, seawall, segments, text};

const SHARED: u64 = 1;
const ALONE: u64 = 2;

fn open_as(node: u64, dir: &Path) -> RaftLog {
    let wal = Options::new().segment_size(64 << 10).threads(false);
    RaftOptions::new().create_by_default().node_id(node).wal(wal).open(dir).unwrap()
}

fn append(log: &RaftLog, group: u64, index: u64, data: &str) {
    let mut entry = Entry::default();
    entry.index = index;
    entry.term = 4;
    entry.data = data.as_bytes().to_vec().into();
    let mut hard = HardState::default();
    hard.term = 4;
    hard.commit = index;
    let mut batch = log.batch();
    batch.append(group, &[entry]).unwrap();
    batch.set_hard_state(group, &hard).unwrap();
    batch.set_applied(group, index, 4).unwrap();
    log.commit(batch).unwrap();
}

/// A closed log with a group of three, and a group whose only voter is this node.
fn member(node: u64) -> TempDir {
    let dir = TempDir::new().unwrap();
    let log = open_as(node, dir.path());
    log.create_group(SHARED, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
    log.create_group(ALONE, ConfState::from((vec![node], vec![]))).unwrap();
    for index in 1..=10 {
        append(&log, SHARED, index, &format!("shared {index}."));
        append(&log, ALONE, index, &format!("node {node} alone {index}."));
    }
    log.close().unwrap();
    dir
}

/// Node 1, which has voted in term 5 and has then lost the segment with that vote.
fn member_that_lost_its_vote() -> TempDir {
    let dir = member(1);
    let log = open_as(1, dir.path());
    let mut hard = HardState::default();
    hard.term = 5;
    hard.vote = 2;
    hard.commit = 10;
    let mut batch = log.batch();
    batch.set_hard_state(SHARED, &hard).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    drop(log);
    std::fs::remove_file(segments(dir.path()).pop().unwrap()).unwrap();
    dir
}

#[track_caller]
fn run(status: i32, command: &str, dir: &TempDir, args: &[&str]) -> String {
    let output = seawall(&[&[command, dir.path().to_str().unwrap()], args].concat());
    assert_eq!(output.status.code(), Some(status), "{args:?}: {}", text(&output));
    text(&output)
}

/// The groups that are marked.
fn refused(dir: &TempDir) -> Vec<u64> {
    let log = open_as(1, dir.path());
    let refused = log.groups().into_iter().filter(|group| is_refused_for_lost_data(&log, *group)).collect();
    log.close().unwrap();
    refused
}

fn corrupt(dir: &TempDir, needle: &str) {
    let log = LogView::open_damaged(dir.path()).unwrap();
    edit(log.segments()[0].path(), |bytes| {
        let at = bytes.windows(needle.len()).position(|window| window == needle.as_bytes()).unwrap();
        bytes[at] ^= 1;
    });
}

#[test]
fn a_member_that_may_have_lost_a_vote_is_marked_until_a_recovery() {
    for how in [&[][..], &["--cut"]] {
        let dir = member_that_lost_its_vote();
        run(0, "repair", &dir, &[&["--yes", "--accept-loss"], how].concat());
        assert_eq!(refused(&dir), [SHARED, ALONE], "{how:?}");
        run(0, "recover", &dir, &["--group", "2", "--restored"]);
        assert_eq!(refused(&dir), [SHARED, ALONE], "{how:?}");
        let said = run(0, "recover", &dir, &["--group", "2", "--restored", "--yes"]);
        assert!(said.contains("group 2 may vote again"), "{said}");
        assert_eq!(refused(&dir), [SHARED], "{how:?}");
        run(0, "recover", &dir, &["--group", "1", "--voters", "1", "--yes"]);
        assert_eq!(refused(&dir), [0; 0], "{how:?}");
    }
}

/// A later release must find these files.
#[test]
fn the_names_of_the_files_that_record_a_loss_never_change() {
    let dir = member_that_lost_its_vote();
    let exists = |name: &str| dir.path().join(name).is_file();
    run(0, "repair", &dir, &["--cut", "--yes", "--accept-loss"]);
    let end = LogView::open(dir.path()).unwrap().end_lsn().get();
    assert!(exists("lost-data"));
    assert!(exists("repair-1/has-groups"));
    assert!(exists(&format!("repair-1/end-{end}")));

    session(1, &dir, |log| append(log, ALONE, 11, "later"));
    assert!(!exists("lost-data"));
    run(0, "repair", &dir, &["--undo", "--yes", "--accept-loss"]);
    assert!(exists("lost-data"));
    assert!(exists("repair-1/written-since"));
}

#[test]
fn a_forced_recovery_may_directly_follow_a_cut() {
    let dir = member_that_lost_its_vote();
    run(0, "repair", &dir, &["--cut", "--yes", "--accept-loss"]);
    run(0, "recover", &dir, &["--group", "1", "--voters", "1", "--yes"]);
    assert_eq!(refused(&dir), [ALONE]);
}

#[test]
fn only_the_group_that_loses_an_entry_is_marked() {
    let dir = member(1);
    corrupt(&dir, "alone 5.");
    run(0, "repair", &dir, &["--yes", "--accept-loss"]);
    assert_eq!(refused(&dir), [ALONE]);
}

#[test]
fn a_refused_start_does_not_keep_an_undo_from_removing_the_mark() {
    for how in [&[][..], &["--cut"]] {
        let dir = member(1);
        corrupt(&dir, "shared 5.");
        run(0, "repair", &dir, &[&["--yes", "--accept-loss"], how].concat());
        let log = open_as(1, dir.path());
        assert!(is_refused_for_lost_data(&log, SHARED), "{how:?}");
        log.close().unwrap();
        drop(log);
        run(0, "repair", &dir, &["--undo", "--yes"]);
        corrupt(&dir, "rhared 5.");
        assert_eq!(refused(&dir), [0; 0], "{how:?}");
    }
}

#[test]
fn a_late_undo_needs_consent_and_marks_the_member() {
    let dir = member(1);
    let peer = member(2);
    let from_peer = ["--from", peer.path().to_str().unwrap(), "--yes"];
    corrupt(&dir, "shared 5.");
    run(0, "repair", &dir, &from_peer);
    let log = open_as(1, dir.path());
    (11..=70).for_each(|index| append(&log, SHARED, index, "later"));
    log.close().unwrap();
    drop(log);
    let written = contents(dir.path());
    let said = run(2, "repair", &dir, &["--undo", "--yes"]);
    assert!(said.contains("--accept-loss") && contents(dir.path()) == written, "{said}");
    run(0, "repair", &dir, &["--undo", "--yes", "--accept-loss"]);
    run(0, "repair", &dir, &from_peer);
    assert_eq!(refused(&dir), [SHARED, ALONE]);
}

#[test]
fn an_undo_is_late_even_if_the_later_writes_are_lost() {
    let dir = member(1);
    let peer = member(2);
    corrupt(&dir, "shared 5.");
    run(0, "repair", &dir, &["--from", peer.path().to_str().unwrap(), "--yes"]);
    let repaired = segments(dir.path());
    let log = open_as(1, dir.path());
    append(&log, SHARED, 11, "later");
    log.close().unwrap();
    drop(log);
    let later: Vec<_> = segments(dir.path()).into_iter().filter(|it| !repaired.contains(it)).collect();
    assert!(!later.is_empty());
    later.iter().for_each(|segment| std::fs::remove_file(segment).unwrap());
    assert!(run(2, "repair", &dir, &["--undo", "--yes"]).contains("--accept-loss"));
}

#[test]
fn an_end_that_was_lost_before_the_repair_is_no_later_write() {
    let dir = member_that_lost_its_vote();
    let backup = TempDir::new().unwrap();
    copy_log(dir.path(), backup.path());
    corrupt(&dir, "shared 5.");
    // Without consent to the loss, the repair restores only the entry.
    run(1, "repair", &dir, &["--from", backup.path().to_str().unwrap(), "--yes"]);
    assert!(dir.path().join("repair-1/lacks-end").is_file());
    run(0, "repair", &dir, &["--undo", "--yes"]);
}

#[test]
fn the_labels_of_a_plain_log_do_not_hide_later_writes_from_an_undo() {
    let dir = TempDir::new().unwrap();
    let open = || Options::new().segment_size(64 << 10).threads(false).open(dir.path()).unwrap();
    let wal = open();
    wal.append(b"first").unwrap();
    wal.append(b"second").unwrap();
    wal.close().unwrap();
    drop(wal);
    corrupt(&dir, "second");
    run(0, "repair", &dir, &["--cut", "--yes", "--accept-loss"]);
    let wal = open();
    let mut batch = Batch::new();
    batch.push_labelled(Label { kind: 0xa0, stream: 1, sequence: 1, extra: 0 }, &[b"later"]);
    wal.submit(batch).unwrap().wait().unwrap();
    wal.close().unwrap();
    drop(wal);
    assert!(run(2, "repair", &dir, &["--undo", "--yes"]).contains("--accept-loss"));
}

#[test]
fn a_snapshot_that_may_be_another_clusters_needs_consent() {
    let [ours, other] = [(1, 5), (2, 9)].map(|(node, last)| {
        let dir = TempDir::new().unwrap();
        let log = open_as(node, dir.path());
        let group = log.create_group(SHARED, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
        // Equal empty entries are no evidence.
        (1..=last).for_each(|index| append(&log, SHARED, index, ""));
        group.save_snapshot(last, group.conf_state(), b"state").unwrap();
        let mut batch = log.batch();
        batch.compact(SHARED, 3).unwrap();
        log.commit(batch).unwrap();
        log.close().unwrap();
        dir
    });
    std::fs::remove_dir_all(ours.path().join("snapshots")).unwrap();
    let from = other.path().to_str().unwrap();
    let before = contents(ours.path());
    let said = run(1, "repair", &ours, &["--from", from, "--yes"]);
    assert!(said.contains("may be another cluster's") && !said.contains("lose nothing"), "{said}");
    assert!(contents(ours.path()) == before);
    run(0, "repair", &ours, &["--from", from, "--yes", "--accept-loss"]);
    assert_eq!(refused(&ours), [0; 0]);
}

#[test]
fn a_peer_with_a_group_of_its_own_supplies_only_the_shared_one() {
    let [ours, peer] = [1, 2].map(member);
    let from_peer = ["--from", peer.path().to_str().unwrap(), "--yes"];
    corrupt(&ours, "shared 5.");
    let said = run(0, "repair", &ours, &from_peer);
    assert!(said.contains("has other members and other entries in group 2"), "{said}");
    corrupt(&ours, "alone 5.");
    let said = run(1, "repair", &ours, &from_peer);
    assert!(said.contains("the other log has another group with this id"), "{said}");
}

#[test]
fn a_new_superblock_marks_the_groups_because_nothing_proves_the_end() {
    let dir = member(1);
    let log = open_as(1, dir.path());
    (11..=100).for_each(|index| append(&log, SHARED, index, &"later".repeat(400)));
    for group in [SHARED, ALONE].map(|id| log.group(id).unwrap()) {
        let last = group.recovered().last_index;
        group.save_snapshot(last, group.conf_state(), b"state").unwrap();
        let mut batch = log.batch();
        batch.compact(group.id(), last).unwrap();
        log.commit(batch).unwrap();
    }
    log.purge().unwrap();
    log.close().unwrap();
    drop(log);
    let view = LogView::open(dir.path()).unwrap();
    assert!(view.segments()[0].first_lsn().get() > 0);
    let oldest = view.oldest().get().to_string();
    drop(view);
    std::fs::remove_file(dir.path().join("superblock")).unwrap();
    run(0, "repair", &dir, &["--owner", "1", "--oldest", &oldest, "--yes", "--accept-loss"]);
    assert_eq!(refused(&dir), [SHARED, ALONE]);
}

#[test]
fn a_group_that_has_lost_its_first_records_is_named() {
    let dir = member(1);
    let log = open_as(1, dir.path());
    let mut batch = log.batch();
    batch.set_applied(SHARED, 10, 4).unwrap();
    log.commit(batch).unwrap();
    append(&log, SHARED, 11, "later");
    log.close().unwrap();
    drop(log);
    std::fs::remove_file(&segments(dir.path())[0]).unwrap();
    std::fs::remove_file(dir.path().join("superblock")).unwrap();
    let said = run(1, "repair", &dir, &["--owner", "1", "--yes"]);
    assert!(said.contains("group 1") && !said.contains("not a group of tikv/raft"), "{said}");
}

fn session(node: u64, dir: &TempDir, work: impl FnOnce(&RaftLog)) {
    let log = open_as(node, dir.path());
    work(&log);
    log.close().unwrap();
}

#[test]
fn a_former_only_voter_is_marked_if_a_source_shows_the_other_voters() {
    let [ours, peer] = [1, 2].map(|node| {
        let dir = TempDir::new().unwrap();
        session(node, &dir, |log| {
            log.create_group(SHARED, ConfState::from((vec![1], vec![]))).unwrap();
            (1..=10).for_each(|index| append(log, SHARED, index, "alone"));
        });
        session(node, &dir, |log| {
            append(log, SHARED, 11, "three voters");
            let mut batch = log.batch();
            batch.set_conf_state(SHARED, 11, &ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
            log.commit(batch).unwrap();
        });
        dir
    });
    std::fs::remove_file(segments(ours.path()).pop().unwrap()).unwrap();
    run(0, "repair", &ours, &["--yes", "--accept-loss", "--from", peer.path().to_str().unwrap()]);
    assert_eq!(refused(&ours), [SHARED]);
}

/// A copy is truncated and used, and its new files are put beside those of the intact log.
#[test]
fn the_files_of_a_diverged_copy_replace_nothing_without_consent() {
    for written in [0, 10, 30] {
        let dir = member(1);
        (11..=13).for_each(|index| session(1, &dir, |log| append(log, SHARED, index, "ours")));
        let copy = TempDir::new().unwrap();
        for (name, bytes) in contents(dir.path()) {
            std::fs::write(copy.path().join(name), bytes).unwrap();
        }
        std::fs::remove_file(&segments(copy.path())[2]).unwrap();
        run(0, "repair", &copy, &["--cut", "--yes", "--accept-loss"]);
        let data = "copy".repeat(1000);
        session(1, &copy, |log| {
            let last = log.group(SHARED).unwrap().recovered().last_index;
            (1..=written).for_each(|number| append(log, SHARED, last + number, &data));
        });
        for file in segments(copy.path()) {
            let target = dir.path().join(file.file_name().unwrap());
            if !target.exists() {
                std::fs::copy(file, target).unwrap();
            }
        }
        let before = contents(dir.path());
        run(1, "repair", &dir, &["--yes"]);
        assert!(contents(dir.path()) == before, "{written}");
    }
}

#[test]
fn a_torn_first_block_without_its_header_is_no_loss() {
    let dir = member(1);
    let superblock = std::fs::read(dir.path().join("superblock")).unwrap();
    let log = open_as(1, dir.path());
    append(&log, SHARED, 11, "torn");
    let written = contents(dir.path());
    log.close().unwrap();
    drop(log);
    written.iter().for_each(|(name, bytes)| std::fs::write(dir.path().join(name), bytes).unwrap());
    std::fs::write(dir.path().join("superblock"), superblock).unwrap();
    edit(&segments(dir.path()).pop().unwrap(), |bytes| bytes[4096..8192].fill(0));
    corrupt(&dir, "alone 5.");
    run(0, "repair", &dir, &["--yes", "--accept-loss"]);
    assert_eq!(refused(&dir), [ALONE]);
}
