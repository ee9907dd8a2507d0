//! `repair --from` copies unreadable entries and snapshots from another member's directory.

use std::path::Path;

use seawall::Options;
use seawall::groups::GroupOptions;
use tempfile::TempDir;

use crate::tool_support::{contents, edit, raft_log, seawall, segments, text};

/// Flips the bits of one byte, at `distance` from the first `needle` in the oldest segment.
fn corrupt(dir: &Path, needle: &[u8], distance: isize) {
    edit(&segments(dir)[0], |bytes| {
        let at = bytes.windows(needle.len()).position(|window| window == needle).unwrap();
        bytes[at.checked_add_signed(distance).unwrap()] ^= 0xff;
    });
}

fn run(dir: &Path, args: &[&str]) -> (Option<i32>, String) {
    let output = seawall(&[&[args[0], dir.to_str().unwrap()], &args[1..]].concat());
    (output.status.code(), text(&output))
}

/// Two members. The first has lost entries 2 and 3 of group 8, and its snapshot; the second entry
/// 3.
pub fn corrupt_members() -> [TempDir; 2] {
    let dirs = [(); 2].map(|()| TempDir::new().unwrap());
    dirs.iter().for_each(|dir| raft_log(dir.path()).close().unwrap());
    for (dir, letter) in [(0, b'c'), (0, b'd'), (1, b'd')] {
        // The entry of group 8 follows that of group 7.
        corrupt(dirs[dir].path(), &[letter; 1000], 1500);
    }
    let snapshots = dirs[0].path().join("snapshots");
    std::fs::remove_file(snapshots.join(contents(&snapshots).remove(0).0)).unwrap();
    dirs
}

#[test]
fn a_raft_log_is_repaired_from_two_others_and_the_repair_is_undone() {
    let [ours, second] = corrupt_members();
    let third = TempDir::new().unwrap();
    let _running = raft_log(third.path());
    let dir = ours.path();
    let second = second.path().to_str().unwrap();
    let third = third.path().to_str().unwrap();
    let before = contents(dir);
    let (status, plan) = run(dir, &["repair", "--from", second]);
    for line in [
        "group 8, entry 2 (term 2): would be replaced",
        "group 8, entry 3 (term 2): cannot be copied: the other log's copy is unreadable too",
        "group 7, snapshot at 25 (term 2): would be replaced",
    ] {
        assert!(plan.contains(line), "{plan}");
    }
    assert!(status == Some(1) && contents(dir) == before, "{plan}");
    assert_eq!(run(dir, &["repair", "--from", second, "--yes"]).0, Some(1));
    let (status, done) = run(dir, &["repair", "--from", third, "--yes"]);
    assert!(status == Some(0) && done.contains("group 8, entry 3 (term 2): replaced"), "{done}");
    let (status, verified) = run(dir, &["verify"]);
    assert_eq!(status, Some(0), "{verified}");
    for _ in 0..2 {
        let (status, undone) = run(dir, &["repair", "--undo", "--yes"]);
        assert_eq!(status, Some(0), "{undone}");
    }
    // The reserve holds no data, and each open sizes it for the log's contents.
    let without_reserve = |mut files: Vec<(String, Vec<u8>)>| {
        files.retain(|(name, _)| name != "reserve");
        files
    };
    assert!(dir.join("reserve").exists());
    assert!(without_reserve(contents(dir)) == without_reserve(before));
}

#[test]
fn an_unrelated_log_is_refused_even_if_only_the_footer_survives() {
    let [ours, same, unrelated] = ["ours", "ours", "else"].map(|name| {
        let dir = TempDir::new().unwrap();
        let log = GroupOptions::new().wal(Options::new().segment_size(64 << 10)).open(dir.path()).unwrap();
        let group = log.create_group(1, None).unwrap();
        for n in 0..10 {
            group.append(&[format!("{name} {n} {}", "x".repeat(10_000))]).unwrap().1.wait().unwrap();
        }
        log.close().unwrap();
        dir
    });
    // One wrong byte in a header would be corrected without any source.
    corrupt(ours.path(), b"ours 1", -20);
    corrupt(ours.path(), b"ours 1", -21);
    let from =
        |other: &TempDir| run(ours.path(), &["repair", "--from", other.path().to_str().unwrap(), "--yes"]);
    let (status, refused) = from(&unrelated);
    assert!(status == Some(1) && refused.contains("not of the same cluster"), "{refused}");
    assert_eq!((from(&same).0, run(ours.path(), &["verify"]).0), (Some(0), Some(0)));
}

#[test]
fn a_repair_gives_an_archive_no_gap_without_consent() {
    let [ours, _] = corrupt_members();
    std::fs::create_dir(ours.path().join("archiver")).unwrap();
    let other = TempDir::new().unwrap();
    raft_log(other.path()).close().unwrap();
    let oldest = segments(ours.path()).remove(0);
    let repair = ["repair", "--from", other.path().to_str().unwrap(), "--yes"];
    let (status, done) = run(ours.path(), &repair);
    assert!(status == Some(1) && done.contains("the archive cannot restore") && oldest.exists(), "{done}");
    let (status, done) = run(ours.path(), &[&repair[..], &["--accept-loss"]].concat());
    assert_eq!((status, run(ours.path(), &["verify"]).0), (Some(0), Some(0)), "{done}");
}
