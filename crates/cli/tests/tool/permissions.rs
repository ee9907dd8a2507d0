//! The modes of all files and directories that the library, the archive and the CLI create.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::Options;
use seawall_archive::{Archiver, Directory, Moment, Store as _};
use seawall_test_support::golden;
use seawall_test_support::process::{
    alone, drop_privileges, give_to_nobody, in_forked_child, set_mode, set_umask,
};

use crate::tool_support::{damage_an_entry, raft_log, seawall, text};

fn mode_of(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o7777
}

/// All files and directories below `dir`.
fn tree(dir: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            all.extend(tree(&path));
        }
        all.push(path);
    }
    all
}

#[track_caller]
fn assert_modes(dir: &Path, directories: u32, files: u32) {
    let all = tree(dir);
    assert!(!all.is_empty(), "{} is empty", dir.display());
    for path in all {
        let expected = if path.is_dir() { directories } else { files };
        assert!(mode_of(&path) == expected, "{}: {:o}, not {expected:o}", path.display(), mode_of(&path));
    }
}

#[track_caller]
fn run(words: &[&str], paths: &[&Path]) {
    let paths = paths.iter().map(|path| path.to_str().unwrap());
    let output = seawall(&words.iter().copied().chain(paths).collect::<Vec<_>>());
    assert!(output.status.success(), "{}", text(&output));
}

/// Creates one of everything, each in the directory that `dir` returns for its name.
fn create_everything(dir: &dyn Fn(&str) -> PathBuf) {
    let [log, archive] = ["log", "archive"].map(dir);
    let raft = raft_log(&log);
    raft.backup(dir("backup")).unwrap();
    let store = Arc::new(Directory::open(&archive).unwrap());
    Archiver::new(&raft, store.clone()).save().unwrap();
    raft.close().unwrap();
    drop(raft);
    seawall_archive::restore(&*store, dir("restored"), Moment::Latest).unwrap();
    run(&["archive", "restore"], &[&archive, &dir("restored by the CLI")]);

    let wal = Options::new().segment_size(64 << 10).standby(dir("standby")).open(dir("primary")).unwrap();
    let last = (0..20).map(|_| wal.append([7; 9000]).unwrap()).max().unwrap();
    wal.checkpoint(last).unwrap();
    wal.disk().subdir("state").unwrap().create("file").unwrap();
    wal.close().unwrap();

    let old = golden::copy_of(&golden::logs_of("raft")[0]);
    set_mode(old.path(), 0o755);
    run(&["upgrade"], &[old.path(), &dir("upgraded")]);

    damage_an_entry(&log, 0);
    run(&["repair", "--yes", "--accept-loss"], &[&log]);
    assert!(log.join("repair-1").is_dir());
    run(&["repair", "--yes", "--undo"], &[&log]);
    run(&["repair", "--yes", "--accept-loss", "--undo-dir"], &[&dir("undo"), &log]);
}

#[test]
fn modes_follow_the_directory_and_not_the_umask() {
    if !alone("permissions::modes_follow_the_directory_and_not_the_umask") {
        return;
    }
    for (umask, given, directories, files) in [
        (0o022, 0o755, 0o700, 0o600),
        (0o002, 0o775, 0o700, 0o600),
        (0o000, 0o1777, 0o700, 0o600),
        (0o022, 0o700, 0o700, 0o600),
        (0o077, 0o750, 0o750, 0o640),
        (0o022, 0o770, 0o770, 0o660),
        (0o077, 0o2750, 0o2750, 0o640),
        (0o022, 0o2775, 0o2770, 0o660),
    ] {
        set_umask(umask);
        let above = tempfile::tempdir().unwrap();
        set_mode(above.path(), given);
        // The first log also lacks its parent.
        create_everything(&|name| above.path().join("missing").join(name));
        assert_modes(above.path(), directories, files);

        let above = tempfile::tempdir().unwrap();
        create_everything(&|name| {
            let dir = above.path().join(name);
            fs::create_dir(&dir).unwrap();
            set_mode(&dir, given);
            dir
        });
        for entry in fs::read_dir(above.path()).unwrap() {
            let dir = entry.unwrap().path();
            assert_eq!(mode_of(&dir), given);
            assert_modes(&dir, directories, files);
        }
    }
}

#[test]
fn new_records_never_go_into_a_readable_file_of_an_older_release() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().segment_size(64 << 10).spare_segments(32).threads(false);
    let wal = options.open(dir.path()).unwrap();
    let last = (0..40).map(|_| wal.append([7; 9000]).unwrap()).max().unwrap();
    wal.close().unwrap();
    set_mode(dir.path(), 0o755);
    for file in tree(dir.path()) {
        set_mode(&file, 0o644);
    }

    let wal = options.open(dir.path()).unwrap();
    wal.release(last).unwrap();
    for _ in 0..40 {
        wal.append(b"secret".repeat(1500)).unwrap();
    }
    assert!(wal.stats().segments_recycled > 0);
    wal.close().unwrap();
    for file in tree(dir.path()) {
        if fs::read(&file).unwrap().windows(6).any(|bytes| bytes == b"secret") {
            assert_eq!(mode_of(&file), 0o600, "{}", file.display());
        }
    }
}

/// If this test runs as root, the child may write to the files but does not own them.
#[test]
fn a_refused_chmod_does_not_stop_the_log() {
    if !alone("permissions::a_refused_chmod_does_not_stop_the_log") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().segment_size(64 << 10).threads(false);
    options.open(dir.path()).unwrap().append(b"first").unwrap();
    set_mode(dir.path(), 0o777);
    for file in tree(dir.path()) {
        set_mode(&file, 0o666);
    }
    in_forked_child((), |()| {
        drop_privileges();
        let wal = options.open(dir.path()).unwrap();
        wal.append(b"second").unwrap();
        assert_eq!(wal.iter().map(Result::unwrap).count(), 2);
    });
}

/// The archiver could not read a private object that belongs to root, such as a promotion.
#[test]
fn what_root_adds_to_an_archive_or_restores_belongs_to_the_service() {
    let archive = crate::restore::archive();
    set_mode(archive.path(), 0o777);
    if tree(archive.path()).iter().any(|path| give_to_nobody(path).is_err()) {
        return;
    }
    let service = archive.path().join("catalog").metadata().unwrap().uid();
    let restored = tempfile::tempdir().unwrap();
    give_to_nobody(restored.path()).unwrap();
    run(&["archive", "restore"], &[archive.path(), restored.path()]);
    Directory::open(archive.path()).unwrap().put("catalog/new/object", b"by root").unwrap();
    for path in [tree(archive.path()), tree(restored.path())].concat() {
        assert_eq!(path.metadata().unwrap().uid(), service, "{}", path.display());
    }
}
