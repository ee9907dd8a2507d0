//! W14: a log never touches foreign files, whatever their names.

use std::assert_matches;
use std::path::Path;

use seawall::io::open_directory;
use seawall::repair::{Choice, Plan, undo};
use seawall::{Error, Options, Wal, verify};
use seawall_test_support::process::{make_fifo, make_socket, symlink};

fn options() -> Options {
    Options::new().segment_size(64 << 10).spare_segments(0)
}

fn segment_name(id: u64, lsn: u64) -> String {
    format!("{id:020}-{lsn:016x}.seg")
}

/// Creates a log whose first segments were released.
fn released(dir: &Path) {
    let wal = options().open(dir).unwrap();
    for _ in 0..40 {
        wal.append([7; 10_000]).unwrap();
    }
    wal.release(wal.durable_lsn()).unwrap();
    wal.close().unwrap();
    assert!(wal.segments().first().unwrap().id.get() > 5);
}

fn reopen_and_rotate(dir: &Path) {
    let wal = options().open(dir).unwrap();
    for _ in 0..40 {
        wal.append([7; 10_000]).unwrap();
    }
    wal.release(wal.durable_lsn()).unwrap();
    wal.close().unwrap();
}

#[test]
fn w14_foreign_tmp_files_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    released(dir.path());
    std::fs::write(dir.path().join("notes.tmp"), "mine").unwrap();
    reopen_and_rotate(dir.path());
    assert_eq!(std::fs::read(dir.path().join("notes.tmp")).unwrap(), b"mine");
    // The log's own temporary files are deleted.
    let own = dir.path().join(format!("{}.tmp", segment_name(1000, 4096)));
    std::fs::write(&own, [0; 4096]).unwrap();
    reopen_and_rotate(dir.path());
    assert!(!own.exists());
}

#[test]
#[cfg_attr(windows, ignore = "not every user of Windows may make links")]
fn w14_tmp_symlinks_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    released(dir.path());
    let target = elsewhere.path().join("precious");
    std::fs::write(&target, "mine").unwrap();
    symlink(&target, &dir.path().join("link.tmp"));
    reopen_and_rotate(dir.path());
    assert_eq!(std::fs::read(dir.path().join("link.tmp")).unwrap(), b"mine");
}

#[test]
fn w14_foreign_file_named_like_segment_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    released(dir.path());
    let old = segment_name(2, 1 << 16);
    let new = segment_name(1 << 20, 1 << 40);
    for name in [&old, &new] {
        std::fs::write(dir.path().join(name), "a letter that somebody saved here").unwrap();
    }
    reopen_and_rotate(dir.path());
    reopen_and_rotate(dir.path());
    for name in [&old, &new] {
        assert_eq!(std::fs::read(dir.path().join(name)).unwrap(), b"a letter that somebody saved here");
    }
    // Another log's segment is kept too. If its id is in the live range, the open is refused.
    let other = tempfile::tempdir().unwrap();
    released(other.path());
    let names =
        std::fs::read_dir(other.path()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap());
    let segment = names.filter(|n| n.ends_with(".seg")).max().unwrap();
    std::fs::copy(other.path().join(&segment), dir.path().join(segment_name(3, 3 << 16))).unwrap();
    reopen_and_rotate(dir.path());
    assert!(dir.path().join(segment_name(3, 3 << 16)).exists());
    std::fs::copy(other.path().join(&segment), dir.path().join(segment_name(1 << 21, 1 << 41))).unwrap();
    assert_matches!(options().open(dir.path()), Err(Error::Foreign { .. }));
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no such files in directories")]
fn w14_special_files_are_refused_or_ignored() {
    let dir = tempfile::tempdir().unwrap();
    released(dir.path());
    // Opening a FIFO that has no writer must not block.
    make_fifo(&dir.path().join(segment_name(1, 0)));
    make_fifo(&dir.path().join(segment_name(1 << 20, 1 << 40)));
    make_socket(&dir.path().join(segment_name(1 << 21, 1 << 41)));
    symlink(Path::new("/etc/hosts"), &dir.path().join(segment_name(1 << 22, 1 << 42)));
    reopen_and_rotate(dir.path());
    // Special files in place of files that the log needs.
    for name in ["reserve", "superblock", "lock"] {
        let path = dir.path().join(name);
        let kept = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        let error = options().open(dir.path()).unwrap_err();
        assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
        assert!(error.to_string().contains("this is a directory"), "{error}");
        std::fs::remove_dir(&path).unwrap();
        make_fifo(&path);
        let error = options().open(dir.path()).unwrap_err();
        assert!(error.to_string().contains("not a regular file"), "{error}");
        std::fs::remove_file(&path).unwrap();
        symlink(Path::new("/etc/hosts"), &path);
        assert!(options().open(dir.path()).is_err());
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, kept).unwrap();
    }
    reopen_and_rotate(dir.path());
}

#[test]
fn w14_taken_segment_names_are_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    wal.append([7; 10_000]).unwrap();
    while wal.stats().segments_prepared < 2 {
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    // Occupy the names of the segments after the preallocated one.
    let first = wal.segments()[0].first_lsn.get();
    let capacity = (64 << 10) - 8192;
    for (id, nth) in [(3, 2), (4, 3), (5, 3)] {
        std::fs::write(dir.path().join(segment_name(id, first + nth * capacity)), "mine").unwrap();
    }
    for _ in 0..40 {
        wal.append([7; 10_000]).unwrap();
    }
    let taken = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|e| e.unwrap().path())
        .filter(|path| path.is_file() && std::fs::read(path).unwrap() == b"mine");
    assert_eq!(taken.count(), 3);
    wal.close().unwrap();
    assert_eq!(Wal::open(dir.path()).unwrap().iter().count(), 41);
}

/// A closed log of 40 records, and the names of its segments.
fn filled(dir: &Path) -> Vec<String> {
    let wal = options().open(dir).unwrap();
    for _ in 0..40 {
        wal.append([7; 10_000]).unwrap();
    }
    wal.close().unwrap();
    wal.segments().into_iter().map(|s| segment_name(s.id.get(), s.first_lsn.get())).collect()
}

fn count(dir: &Path) -> usize {
    options().open(dir).unwrap().iter().map(Result::unwrap).count()
}

/// Verifies, repairs and restores a log with a broken segment chain, then one without a superblock.
/// `theirs` lists foreign files in the same directory.
fn repair_with_foreign_files(dir: &Path, segments: &[String], theirs: &[String]) {
    let disk = open_directory(dir).unwrap();
    let damage = || {
        let path = dir.join(&segments[2]);
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[4096 + 40] ^= 1;
        std::fs::write(path, bytes).unwrap();
    };
    damage();
    let report = verify(dir).unwrap();
    assert_eq!((report.problems.len(), report.foreign.as_slice()), (1, theirs), "{report}");
    let plan = Plan::of(&disk, Choice::Cut).unwrap();
    assert!(plan.files_to_remove().iter().all(|name| !theirs.contains(name)), "{plan:?}");
    let done = plan.apply(None).unwrap();
    assert!(done.copied.iter().all(|name| !theirs.contains(name)), "{done:?}");
    // The plan holds deleted files open, and some systems keep their names until they are closed.
    drop(plan);
    let report = verify(dir).unwrap();
    assert_eq!((report.is_ok(), report.foreign.as_slice()), (true, theirs), "{report}");
    assert!((1..40).contains(&count(dir)));

    undo(&disk, &disk.subdir("repair-1").unwrap()).unwrap();
    damage();
    assert_eq!(count(dir), 40);
    std::fs::remove_file(dir.join("superblock")).unwrap();
    let report = verify(dir).unwrap();
    assert_eq!((report.problems.len(), report.foreign.as_slice()), (1, theirs), "{report}");
    let rebuild = Choice::RebuildSuperblock { owner: None, oldest: None };
    Plan::of(&disk, rebuild).unwrap().apply(None).unwrap();
    assert_eq!(count(dir), 40);
}

#[test]
fn w14_repair_keeps_foreign_files() {
    let dir = tempfile::tempdir().unwrap();
    let segments = filled(dir.path());
    // The first has the id of a real segment and sorts after it.
    let theirs = [segment_name(2, 1 << 40), segment_name(1 << 20, 1 << 41)];
    for name in &theirs {
        std::fs::write(dir.path().join(name), "a letter that somebody saved here").unwrap();
    }
    repair_with_foreign_files(dir.path(), &segments, &theirs);
    for name in &theirs {
        assert_eq!(std::fs::read(dir.path().join(name)).unwrap(), b"a letter that somebody saved here");
    }
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no such files in directories")]
fn w14_repair_keeps_special_files() {
    let dir = tempfile::tempdir().unwrap();
    let segments = filled(dir.path());
    let theirs = [20, 21, 22].map(|n| segment_name(1 << n, 1 << 40));
    symlink(Path::new("/etc/hosts"), &dir.path().join(&theirs[0]));
    make_fifo(&dir.path().join(&theirs[1]));
    make_socket(&dir.path().join(&theirs[2]));
    repair_with_foreign_files(dir.path(), &segments, &theirs);
    for name in &theirs {
        assert!(!std::fs::symlink_metadata(dir.path().join(name)).unwrap().is_file());
    }
}

#[test]
fn w14_undo_keeps_foreign_segments() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    released(dir.path());
    let segment = filled(other.path()).swap_remove(0);
    let disk = open_directory(dir.path()).unwrap();
    std::fs::remove_file(dir.path().join("superblock")).unwrap();
    let rebuild = Choice::RebuildSuperblock { owner: None, oldest: None };
    Plan::of(&disk, rebuild).unwrap().apply(None).unwrap();
    std::fs::copy(other.path().join(&segment), dir.path().join(&segment)).unwrap();
    undo(&disk, &disk.subdir("repair-1").unwrap()).unwrap();
    assert!(dir.path().join(&segment).exists());
}

#[cfg(feature = "raft")]
#[test]
#[cfg_attr(windows, ignore = "not every user of Windows may make links")]
fn w14_symlinked_snapshot_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let foreign =
        elsewhere.path().join("0000000000000007-0000000000000001-0000000000000001-0000000000000001.snap");
    std::fs::write(&foreign, "another log's snapshot").unwrap();
    symlink(elsewhere.path(), &dir.path().join("snapshots"));
    let error = seawall::raft::RaftOptions::new().create_by_default().open(dir.path()).unwrap_err();
    assert!(error.to_string().contains("snapshots"), "{error}");
    assert!(foreign.exists());
}
