//! Files that are removed, renamed or replaced while the log is open. Writes to them would be lost
//! when the process exits, so the log reports an error and acknowledges nothing more.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::io::sim::SimDisk;
use seawall::io::{Disk, leads_to, open_directory};
use seawall::{Condition, Error, Options, Wal, verify};

fn options() -> Options {
    Options::new().segment_size(64 << 10)
}

/// Twenty records fill a segment.
fn fill(wal: &Wal, with: std::ops::Range<u8>) {
    for n in with {
        wal.append([n; 3000]).unwrap();
    }
}

/// Returns an open log of several segments.
fn filled(dir: &Path, threads: bool) -> Wal {
    let wal = options().threads(threads).open(dir).unwrap();
    fill(&wal, 0..100);
    wal
}

/// The file of the segment with this number, counted from the oldest; negative numbers count from
/// the newest.
fn segment(dir: &Path, nth: isize) -> PathBuf {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<PathBuf> =
        names.filter(|path| path.extension().is_some_and(|ending| ending == "seg")).collect();
    segments.sort();
    let at = nth.rem_euclid(segments.len().cast_signed()).cast_unsigned();
    segments.swap_remove(at)
}

fn replace(file: &Path) {
    let old = file.with_extension("old");
    let new = file.with_extension("new");
    fs::copy(file, &new).unwrap();
    fs::hard_link(file, old).unwrap();
    fs::rename(new, file).unwrap();
}

/// Tampers with the log's files, and returns the path that the error must name.
type Tamper = fn(&Path) -> PathBuf;

const TAMPERINGS: &[(&str, Tamper)] = &[
    ("the directory is removed", |dir| {
        fs::remove_dir_all(dir).unwrap();
        dir.join("superblock")
    }),
    ("all files are removed", |dir| {
        fs::read_dir(dir).unwrap().for_each(|entry| fs::remove_file(entry.unwrap().path()).unwrap());
        dir.join("superblock")
    }),
    ("the superblock is removed", |dir| {
        fs::remove_file(dir.join("superblock")).unwrap();
        dir.join("superblock")
    }),
    ("the superblock is replaced", |dir| {
        replace(&dir.join("superblock"));
        dir.join("superblock")
    }),
    ("the oldest segment is removed", |dir| {
        let file = segment(dir, 0);
        fs::remove_file(&file).unwrap();
        file
    }),
    ("an old segment is renamed", |dir| {
        let file = segment(dir, 1);
        fs::rename(&file, file.with_extension("seg.old")).unwrap();
        file
    }),
    // The last segment is the preallocated one, and the one before it is active or about to be.
    ("the segment that is ready is removed", |dir| {
        let file = segment(dir, -1);
        fs::remove_file(&file).unwrap();
        file
    }),
    ("the segment that is written to is replaced", |dir| {
        let file = segment(dir, -2);
        replace(&file);
        file
    }),
];

/// Waits for the preallocation and the footers, so that the set of files is stable.
fn settled(wal: &Wal, dir: &Path) {
    let begun = Instant::now();
    let files =
        || fs::read_dir(dir).unwrap().filter(|e| e.as_ref().unwrap().path().extension().is_some()).count();
    while files() <= wal.segments().len() || wal.segments().iter().any(|s| s.sealed && s.footer_bytes == 0) {
        assert!(begun.elapsed() < Duration::from_mins(1));
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[track_caller]
fn names(error: &Error, file: &Path, case: &str) {
    assert_eq!(error.io_kind(), Some(ErrorKind::NotFound), "{case}: {error}");
    let text = error.to_string();
    assert!(
        text.contains(&format!("find {} ", file.display()))
            || text.contains(&format!("find {}:", file.display())),
        "{case}: {text}"
    );
    assert!(
        text.contains("while the log was open") && text.contains("copy them before you stop"),
        "{case}: {text}"
    );
}

#[test]
#[cfg_attr(windows, ignore = "Windows keeps the directory of an open log in its place")]
fn detected_at_next_rotation() {
    for threads in [true, false] {
        for (case, tamper) in TAMPERINGS {
            let above = tempfile::tempdir().unwrap();
            let dir = above.path().join("log");
            let wal = filled(&dir, threads);
            if threads {
                settled(&wal, &dir);
            }
            let gone = tamper(&dir);
            // Append more than the preallocated space holds.
            let refused = (0..60).find_map(|n| wal.append([n; 3000]).err());
            let error = refused.unwrap_or_else(|| panic!("{case}: everything is acknowledged"));
            assert!(matches!(error, Error::Poisoned { .. }), "{case}: {error}");
            names(&error, &gone, case);
            assert!(matches!(wal.health().condition(), Condition::Poisoned(_)), "{case}");
            assert!(wal.append(b"more").is_err() && wal.release(wal.durable_lsn()).is_err());
            // Records in files that are still open can be read and rescued.
            assert!(wal.iter().take(100).all(|record| record.is_ok()), "{case}");
            assert!(wal.close().is_err());
        }
    }
}

/// Tampers with one file.
type TamperFile = fn(&Path);

/// Wine keeps a removed file's name while the file is open, so these cases rename it instead. In
/// the second, a copy takes its name.
const PORTABLE_TAMPERINGS: [(&str, TamperFile); 2] = [
    ("renamed", |file| fs::rename(file, file.with_extension("old")).unwrap()),
    ("replaced", |file| {
        let old = file.with_extension("old");
        fs::rename(file, &old).unwrap();
        fs::copy(old, file).unwrap();
    }),
];

/// The loss is detected even if the log never rotates.
#[test]
fn detected_periodically_and_at_close() {
    for (case, tamper) in PORTABLE_TAMPERINGS {
        let dir = tempfile::tempdir().unwrap();
        let superblock = dir.path().join("superblock");
        let wal = options().open(dir.path()).unwrap();
        wal.append(b"first").unwrap();
        tamper(&superblock);
        // This append schedules the check. On a slow machine the check may finish first and fail
        // the append.
        drop(wal.append(b"second"));
        let begun = Instant::now();
        while wal.health().is_healthy() {
            assert!(begun.elapsed() < Duration::from_mins(1), "{case}: the log still reports healthy");
            std::thread::sleep(Duration::from_millis(10));
        }
        names(&wal.append(b"third").unwrap_err(), &superblock, case);

        let dir = tempfile::tempdir().unwrap();
        let superblock = dir.path().join("superblock");
        let wal = options().threads(false).open(dir.path()).unwrap();
        wal.append(b"first").unwrap();
        tamper(&superblock);
        names(&wal.close().unwrap_err(), &superblock, case);
    }
}

#[test]
fn leads_to_compares_file_identity() {
    let dir = tempfile::tempdir().unwrap();
    let disk = open_directory(dir.path()).unwrap();
    let file = disk.create("new").unwrap();
    let _other = disk.create("other").unwrap();
    disk.rename("new", "file").unwrap();
    let leads = ["file", "new", "other"].map(|name| leads_to(&*disk, name, &*file));
    assert_eq!(leads, [true, false, false]);
}

/// A backup is restored over a log that is still open. The open log must not modify the restored
/// files.
#[test]
#[cfg_attr(windows, ignore = "Windows keeps the directory of an open log in its place")]
fn restored_files_are_not_modified() {
    let above = tempfile::tempdir().unwrap();
    let dir = above.path().join("log");
    let copy = above.path().join("copy");
    let wal = filled(&dir, false);
    wal.backup(&copy, |_| Ok(())).unwrap();
    fs::remove_dir(copy.join("state")).unwrap();
    fs::read_dir(&dir).unwrap().for_each(|entry| fs::remove_file(entry.unwrap().path()).unwrap());
    for entry in fs::read_dir(&copy).unwrap().map(|entry| entry.unwrap()) {
        fs::copy(entry.path(), dir.join(entry.file_name())).unwrap();
    }
    names(&wal.release(wal.durable_lsn()).unwrap_err(), &dir.join("superblock"), "before a release");
    drop(wal);
    assert!(verify(&dir).unwrap().is_ok());
    assert_eq!(options().open(&dir).unwrap().iter().count(), 100);
}

/// Expendable files are recreated, and foreign files are ignored.
#[test]
fn expendable_files_may_be_removed() {
    let dir = tempfile::tempdir().unwrap();
    let wal = filled(dir.path(), false);
    fs::write(dir.path().join("note"), b"").unwrap();
    wal.release(wal.durable_lsn()).unwrap();
    let kept = wal.segments().len();
    let spare = wal.stats().spare_segments;
    assert!(spare > 0);
    for name in ["reserve", "note"] {
        fs::remove_file(dir.path().join(name)).unwrap();
    }
    // Windows does not allow removing the lock file.
    assert_eq!(fs::remove_file(dir.path().join("lock")).is_ok(), !cfg!(windows));
    (0..usize::try_from(spare).unwrap()).for_each(|_| fs::remove_file(segment(dir.path(), 0)).unwrap());
    fill(&wal, 0..100);
    assert!(wal.segments().len() > kept && dir.path().join("reserve").exists());
    wal.close().unwrap();
    assert!(verify(dir.path()).unwrap().is_ok());
}

/// The simulated disk behaves like a real one.
#[test]
fn detected_on_sim_disk() {
    for gone in ["superblock", "a segment", "the directory"] {
        let top = SimDisk::new();
        let wal = options().threads(false).open_on(top.subdir("log").unwrap()).unwrap();
        fill(&wal, 0..50);
        let disk: &Arc<dyn Disk> = wal.disk();
        match gone {
            "superblock" => disk.remove(gone).unwrap(),
            "a segment" => {
                let first = wal.segment_reader(wal.segments()[0].id).unwrap();
                disk.remove(first.file_name()).unwrap();
            }
            _ => top.remove_directory("log").unwrap(),
        }
        let error = (0..60).find_map(|n| wal.append([n; 3000]).err()).expect(gone);
        assert!(error.to_string().contains("while the log was open"), "{gone}: {error}");
    }
}

/// A large log does not list its directory for every segment, so it may pick a spare that is gone.
#[test]
fn a_large_log_survives_the_deletion_of_its_spare_files() {
    let disk = SimDisk::new();
    let options = Options::new().segment_size(16 << 10).spare_segments(8).threads(false);
    let wal = options.open_on(Arc::new(disk.clone())).unwrap();
    (0..300).for_each(|_| _ = wal.append([1; 7000]).unwrap());
    for _ in 0..5 {
        let mut files = disk.files();
        files.sort();
        wal.release(wal.segments()[2].first_lsn).unwrap();
        files[..2].iter().for_each(|name| disk.remove(name).unwrap());
        (0..3).for_each(|_| _ = wal.append([2; 7000]).unwrap());
    }
    assert!(wal.background_error().is_none(), "{:?}", wal.background_error());
}
