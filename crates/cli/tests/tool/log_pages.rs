//! The procedures of the manual that recover a single log.

use std::path::Path;
use std::sync::Arc;

use seawall::Wal;
use seawall_archive::{Archiver, Directory, Moment, restore};
use tempfile::TempDir;

use crate::archive::a_part;
use crate::page_support::Page;
use crate::restore::archive;
use crate::standby::log_in_two_directories;
use crate::tool_support::{damage_an_entry, edit, raft_log, seawall};

#[test]
fn a_corrupt_log_is_repaired() {
    let root = TempDir::new().unwrap();
    let mut page = Page::read("recover/corrupt-log.md", root.path());
    let log = page.path("/var/lib/node-1");
    let _running = raft_log(&page.path("/mnt/node-2"));
    let create_corrupt_log = || {
        raft_log(&log).close().unwrap();
        damage_an_entry(&log, 0);
    };
    let verify = || seawall(&["verify", log.to_str().unwrap()]).status.code();

    create_corrupt_log();
    page.run(1);
    page.run(1);
    assert_eq!(verify(), Some(1));
    page.run(0);
    assert_eq!(verify(), Some(0));

    // Without a source, and the undo.
    std::fs::remove_dir_all(&log).unwrap();
    create_corrupt_log();
    page.run(1);
    assert_eq!(verify(), Some(1));
    page.run(0);
    assert_eq!(verify(), Some(0));
    page.run(0);
    assert_eq!(verify(), Some(1));
}

#[test]
fn a_log_is_checked_after_a_stall() {
    let root = TempDir::new().unwrap();
    let mut page = Page::read("recover/failed-write.md", root.path());
    raft_log(&page.path("/var/lib/node-1")).close().unwrap();
    page.run(0);
}

#[cfg(unix)]
#[test]
fn a_log_and_its_state_are_restored() {
    use crate::restore::{replayed_minutes, run_with_checkpoints};

    let root = TempDir::new().unwrap();
    let mut page = Page::read("recover/restore.md#A log and its state", root.path());
    let [log, state] = ["/var/lib/log", "/var/lib/state"].map(|path| page.path(path));
    run_with_checkpoints(&log, &page.path("/mnt/backup/log"), &page.path("/mnt/backup/nightly"));
    std::fs::create_dir(&state).unwrap();
    (0..4).for_each(|_| page.run(0));
    assert_eq!(replayed_minutes(&log), [10, 11]);

    std::fs::remove_dir_all(&log).unwrap();
    std::fs::remove_dir(&state).unwrap();
    (0..4).for_each(|_| page.run(0));
    assert!(state.is_dir());
    assert_eq!(replayed_minutes(&log), (10..27).collect::<Vec<_>>());
}

#[test]
fn an_archive_with_a_corrupt_object_is_restored_to_an_earlier_time() {
    let root = TempDir::new().unwrap();
    let mut page = Page::read("recover/archive.md#An object is missing or corrupt", root.path());
    let location = page.path("/mnt/backup/log");
    std::fs::rename(archive(), &location).unwrap();
    edit(&a_part(&location), |bytes| bytes[100] ^= 1);
    page.run(1);
    page.run(0);
    page.run(0);
}

#[test]
fn a_contested_timeline_is_promoted() {
    let root = TempDir::new().unwrap();
    let mut page = Page::read("recover/archive.md#Timelines are contested", root.path());
    let store = Arc::new(Directory::open(page.path("/mnt/backup/log")).unwrap());
    let start = |dir: &Path| {
        let wal = Wal::open(dir).unwrap();
        wal.append(b"a record").unwrap();
        let mut archiver = Archiver::new(&wal, store.clone());
        archiver.save().unwrap();
        archiver
    };
    let _original = start(&page.path("original"));
    restore(&*store, page.path("copy"), Moment::Latest).unwrap();
    let _copy = start(&page.path("copy"));
    page.run(1);
    page.run(0);
    page.run(0);
}

#[test]
fn a_log_is_inspected_and_dumped() {
    for name in ["recover/full-disk.md", "recover/replay-refused.md"] {
        let root = TempDir::new().unwrap();
        let mut page = Page::read(name, root.path());
        Wal::open(page.path("/var/lib/log")).unwrap().append(b"a record").unwrap();
        page.run(0);
    }
}

#[test]
fn a_lost_standby_is_detached_and_a_copied_pair_is_checked() {
    let root = TempDir::new().unwrap();
    let mut page = Page::read("operate/standby-disk.md", root.path());
    let create = |primary: &Path| {
        let pair = TempDir::new_in(root.path()).unwrap();
        drop(log_in_two_directories(pair.path()));
        std::fs::rename(pair.path().join("first"), primary).unwrap();
        pair
    };
    drop(create(&page.path("/var/lib/log")));
    // The log lacks the standby's segments, so it needs a repair.
    page.run(1);
    let pair = create(&page.path("/mnt/new/log"));
    std::fs::rename(pair.path().join("second"), page.path("/mnt/other/standby")).unwrap();
    page.run(0);
}

#[test]
#[cfg(feature = "encryption")]
fn a_missing_key_is_imported() {
    let root = TempDir::new().unwrap();
    let mut page = Page::read("operate/encryption.md#A key is missing", root.path());
    for file in ["/etc/seawall/keys", "/mnt/backup/keys"] {
        assert!(seawall(&["key", "new", page.path(file).to_str().unwrap()]).status.success());
    }
    let keys = seawall::encryption::Encryption::from_key_file(page.path("/mnt/backup/keys")).unwrap();
    let wal = seawall::Options::new().encryption(keys).open(page.path("/var/lib/log")).unwrap();
    wal.append(b"a record").unwrap();
    wal.close().unwrap();
    (0..3).for_each(|_| page.run(0));
}
