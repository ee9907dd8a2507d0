//! `seawall repair --undo` restores exactly what the last repair changed, and is suggested only
//! when it applies.

use std::path::{Path, PathBuf};

use crate::tool_support::{edit, seawall, segments, text};
use seawall::{Options, Wal};

fn open(dir: &Path) -> Wal {
    Options::new().segment_size(64 << 10).open(dir).unwrap()
}

/// Appends records and corrupts the last but one. Returns the corrupt file and its contents.
fn write_and_damage(dir: &Path) -> (PathBuf, Vec<u8>) {
    let wal = open(dir);
    (0..10_u8).for_each(|n| assert!(wal.append([n; 2000]).is_ok()));
    wal.close().unwrap();
    drop(wal);
    let file = segments(dir).pop().unwrap();
    edit(&file, |bytes| {
        let last = bytes.windows(2000).rposition(|payload| payload == [8; 2000]).unwrap();
        bytes[last + 7] ^= 1;
    });
    let bytes = std::fs::read(&file).unwrap();
    (file, bytes)
}

fn repair(dir: &Path, more: &[&str]) -> (Option<i32>, String) {
    let done = seawall(&[&["repair", dir.to_str().unwrap()], more].concat());
    (done.status.code(), text(&done))
}

/// Undoing the earlier repair would discard everything written since.
#[test]
fn an_earlier_repair_is_not_offered_for_undoing_when_nothing_was_copied() {
    let dir = tempfile::tempdir().unwrap();
    write_and_damage(dir.path());
    assert_eq!(repair(dir.path(), &["--yes", "--accept-loss"]).0, Some(0));
    let wal = open(dir.path());
    let (status, said) = repair(dir.path(), &["--yes", "--accept-loss"]);
    assert!(status == Some(2) && said.contains("is locked") && !said.contains("--undo"), "{said}");
    drop(wal);
}

#[test]
fn the_copies_that_were_made_last_are_restored() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        write_and_damage(dir.path());
        assert_eq!(repair(dir.path(), &["--yes", "--accept-loss"]).0, Some(0));
    }
    std::fs::remove_dir_all(dir.path().join("repair-1")).unwrap();
    let (file, damaged) = write_and_damage(dir.path());
    assert_eq!(repair(dir.path(), &["--yes", "--accept-loss"]).0, Some(0));
    let (status, said) = repair(dir.path(), &["--undo", "--yes"]);
    assert!(status == Some(0) && said.contains("repair-3"), "{said}");
    assert!(std::fs::read(file).unwrap() == damaged);
}

#[test]
fn a_newer_manifest_is_refused_as_newer() {
    let dir = tempfile::tempdir().unwrap();
    write_and_damage(dir.path());
    assert_eq!(repair(dir.path(), &["--yes", "--accept-loss"]).0, Some(0));
    let body = "seawall repair 2\nsomething new\n";
    let manifest = format!("{body}end {:08x}\n", seawall::format::crc32(body.as_bytes()));
    std::fs::write(dir.path().join("repair-1/manifest"), manifest).unwrap();
    let (status, said) = repair(dir.path(), &["--undo", "--yes"]);
    assert!(status == Some(2) && said.contains("newer release"), "{said}");
}
