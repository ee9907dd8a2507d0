//! `seawall repair` with sources that only look right, after interruptions, and with losses that
//! the log does not show.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raft::eraftpb::{ConfState, Entry};
use seawall::format::segment::file_name;
use seawall::groups::GroupOptions;
use seawall::raft::RaftOptions;
use seawall::streams::Streams;
use seawall::{LogView, Options};
use tempfile::TempDir;

use crate::tool_support::{contents, damage_an_entry, edit, raft_log, seawall, segments, text};

fn options() -> Options {
    Options::new().segment_size(64 << 10).idle_marker(Duration::from_hours(1))
}

#[track_caller]
fn repair(status: i32, dir: &Path, args: &[&str]) -> String {
    let output = seawall(&[&["repair", dir.to_str().unwrap()], args].concat());
    assert_eq!(output.status.code(), Some(status), "{args:?}: {}", text(&output));
    text(&output)
}

#[track_caller]
fn assert_has(said: &str, part: &str) {
    assert!(said.contains(part), "no {part:?} in: {said}");
}

fn append(dir: &Path, tag: &str, count: usize) {
    let wal = options().open(dir).unwrap();
    for n in 0..count {
        wal.append(format!("{tag} {n:03}.")).unwrap();
    }
    wal.close().unwrap();
}

fn copy_of(dir: &Path) -> TempDir {
    let copy = TempDir::new().unwrap();
    for (name, bytes) in contents(dir) {
        std::fs::write(copy.path().join(name), bytes).unwrap();
    }
    copy
}

/// Corrupts the payload that contains `needle`, and returns its file.
fn corrupt(dir: &Path, needle: &str) -> PathBuf {
    let find = |bytes: &[u8]| bytes.windows(needle.len()).position(|window| window == needle.as_bytes());
    let has_it = |file: &PathBuf| find(&std::fs::read(file).unwrap()).is_some();
    let file = segments(dir).into_iter().rfind(has_it).unwrap();
    edit(&file, |bytes| {
        let at = find(bytes).unwrap();
        bytes[at] ^= 1;
    });
    file
}

/// A log and its copy, which have then each got records of the same sizes.
fn forked() -> [TempDir; 2] {
    let ours = TempDir::new().unwrap();
    append(ours.path(), "both", 5);
    let copy = copy_of(ours.path());
    append(ours.path(), "ours", 40);
    append(copy.path(), "copy", 40);
    [ours, copy]
}

#[test]
fn a_diverged_copy_replaces_no_segment() {
    for from_the_end in 1..=3 {
        let [ours, copy] = forked();
        let files = segments(ours.path());
        std::fs::remove_file(&files[files.len() - from_the_end]).unwrap();
        let from = copy.path().to_str().unwrap();
        assert_has(&repair(1, ours.path(), &["--from", from, "--yes"]), "has diverged from this log");
        repair(0, ours.path(), &["--from", from, "--yes", "--accept-loss"]);
        let dump = text(&seawall(&["dump", ours.path().to_str().unwrap()]));
        assert!(dump.contains("ours 0") && !dump.contains("copy 0"), "{dump}");
    }
}

#[test]
fn a_diverged_copy_supplies_only_the_bytes_before_the_fork() {
    for (record, status) in [("both 002.", 0), ("ours 000.", 1)] {
        let [ours, copy] = forked();
        corrupt(ours.path(), record);
        repair(status, ours.path(), &["--from", copy.path().to_str().unwrap(), "--yes"]);
    }
}

#[test]
fn a_true_copy_supplies_any_segment() {
    let [original, _] = forked();
    for file in segments(original.path()) {
        let ours = copy_of(original.path());
        std::fs::remove_file(ours.path().join(file.file_name().unwrap())).unwrap();
        repair(0, ours.path(), &["--from", original.path().to_str().unwrap(), "--yes"]);
    }
}

#[test]
fn a_contradiction_in_one_group_refuses_the_snapshot_of_another() {
    let [ours, other] = [b"ours", b"else"].map(|data| {
        let dir = TempDir::new().unwrap();
        raft_log(dir.path()).close().unwrap();
        let log = RaftOptions::new().create_by_default().open(dir.path()).unwrap();
        log.create_group(9, ConfState::from((vec![3], vec![]))).unwrap();
        let mut entry = Entry::default();
        entry.index = 1;
        entry.term = 1;
        entry.data = data.to_vec().into();
        let mut batch = log.batch();
        batch.append(9, &[entry]).unwrap();
        log.commit(batch).unwrap();
        log.close().unwrap();
        dir
    });
    std::fs::remove_dir_all(ours.path().join("snapshots")).unwrap();
    let said = repair(1, ours.path(), &["--from", other.path().to_str().unwrap(), "--yes"]);
    assert_has(&said, "different entries in group 9");
    assert_has(&said, "not of the same cluster");
}

#[test]
fn a_position_moves_back_with_the_end_of_its_stream() {
    let dir = TempDir::new().unwrap();
    let open = || Streams::of(GroupOptions::new().wal(options()).open(dir.path()).unwrap()).unwrap();
    {
        let streams = open();
        let stream = streams.stream("orders").unwrap();
        for n in 0..30 {
            stream.append(format!("order {n}.").as_bytes()).unwrap();
        }
        let mut batch = streams.batch();
        batch.set_position(&stream, "ahead", 30);
        batch.set_position(&stream, "behind", 7);
        streams.commit(&batch).unwrap();
        streams.log().close().unwrap();
    }
    corrupt(dir.path(), "order 25.");
    let said = repair(0, dir.path(), &["--yes", "--accept-loss"]);
    assert_has(&said, r#"the position of consumer "ahead" in stream "orders" moves back from 30 to 25"#);
    let streams = open();
    let positions = streams.stream("orders").unwrap().positions().unwrap();
    assert_eq!((positions["ahead"], positions["behind"]), (25, 7));
}

#[test]
fn a_truncation_replaces_the_file_that_an_interrupted_one_has_left() {
    let dir = TempDir::new().unwrap();
    append(dir.path(), "ours", 20);
    corrupt(dir.path(), "ours 017.");
    let finished = copy_of(dir.path());
    repair(0, finished.path(), &["--yes", "--accept-loss"]);
    let log = LogView::open(finished.path()).unwrap();
    let written = log.segments().last().unwrap();
    let temporary = format!("{}.tmp", file_name(written.id(), written.first_lsn()));
    std::fs::copy(written.path(), dir.path().join(temporary)).unwrap();
    repair(0, dir.path(), &["--yes", "--accept-loss"]);
}

#[test]
fn a_member_is_warned_of_an_unproven_end_and_of_an_undo() {
    let dir = TempDir::new().unwrap();
    raft_log(dir.path()).close().unwrap();
    std::fs::remove_file(dir.path().join("superblock")).unwrap();
    assert_has(&repair(0, dir.path(), &["--owner", "3", "--yes"]), "NOTHING PROVES WHERE THIS LOG ENDED");
    for args in [&["--undo"][..], &["--undo", "--yes"]] {
        assert_has(&repair(0, dir.path(), args), "must not vote");
    }
}

#[test]
fn the_superblock_of_another_log_is_rebuilt() {
    let [ours, other] = [(); 2].map(|()| TempDir::new().unwrap());
    append(ours.path(), "ours", 20);
    (0..3).for_each(|_| append(other.path(), "else", 20));
    std::fs::copy(other.path().join("superblock"), ours.path().join("superblock")).unwrap();
    let before = contents(ours.path());
    assert_has(&repair(0, ours.path(), &["--yes"]), "the superblock belongs to log");
    assert_has(&text(&seawall(&["dump", ours.path().to_str().unwrap()])), "ours 019.");
    let undone = repair(0, ours.path(), &["--undo", "--yes"]);
    assert!(!undone.contains("RAFT") && contents(ours.path()) == before, "{undone}");
}

#[test]
fn a_repeat_warns_of_an_interrupted_loss_and_an_undo_names_the_earlier_repair() {
    let dir = TempDir::new().unwrap();
    raft_log(dir.path()).close().unwrap();
    damage_an_entry(dir.path(), 1);
    repair(0, dir.path(), &["--yes", "--accept-loss"]);
    assert!(!repair(0, dir.path(), &[]).contains("must not vote"));
    // A repair that is killed at its last step leaves this file.
    std::fs::write(dir.path().join("repair-1").join(seawall::repair::UNFINISHED_LOSS), b"").unwrap();
    assert_has(&repair(0, dir.path(), &["--yes", "--accept-loss"]), "must not vote");
    std::fs::remove_file(dir.path().join("superblock")).unwrap();
    assert_has(&repair(0, dir.path(), &["--owner", "3", "--yes"]), "repair-1 is of an earlier repair");
    let undone = repair(0, dir.path(), &["--undo", "--yes"]);
    assert!(undone.contains("an earlier repair") && undone.contains("repair-1"), "{undone}");
}

#[test]
fn a_group_without_fields_is_no_raft_member() {
    let dir = TempDir::new().unwrap();
    let log = GroupOptions::new().wal(options()).open(dir.path()).unwrap();
    let group = log.create_group(1, Some(seawall::groups::Position::default())).unwrap();
    for entry in ["first.", "second.", "third."] {
        group.append(&[entry]).unwrap().1.wait().unwrap();
    }
    log.close().unwrap();
    corrupt(dir.path(), "third.");
    let said = repair(1, dir.path(), &[]);
    assert!(said.contains("group 1 loses") && !said.contains("RAFT"), "{said}");
}
