//! Files that are removed, renamed or replaced while the log is open. What is written to them is lost with the process, so
//! the log says so, and acknowledges nothing more.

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

/// A log of some segments.
fn filled(dir: &Path, threads: bool) -> Wal {
    let wal = options().threads(threads).open(dir).unwrap();
    fill(&wal, 0..100);
    wal
}

/// The file of the segment with this number, counted from the oldest; negative numbers count from the newest.
fn segment(dir: &Path, nth: isize) -> PathBuf {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<PathBuf> =
        names.filter(|path| path.extension().is_some_and(|ending| ending == "seg")).collect();
    segments.sort();
    let at = nth.rem_euclid(segments.len().cast_signed()).cast_unsigned();
    segments.swap_remove(at)
}

fn replace(file: &Path) {
    let (old, new) = (file.with_extension("old"), file.with_extension("new"));
    fs::copy(file, &new).unwrap();
    fs::hard_link(file, old).unwrap();
    fs::rename(new, file).unwrap();
}

/// Does something to the log's files; returns the file that the error names.
type Deed = fn(&Path) -> PathBuf;

const DEEDS: &[(&str, Deed)] = &[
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
    // The last one is ready, and the log writes to the one before, or is about to.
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

/// Returns once the next segment is made, so that it is known which files there are.
fn settled(wal: &Wal, dir: &Path) {
    let begun = Instant::now();
    let files =
        || fs::read_dir(dir).unwrap().filter(|e| e.as_ref().unwrap().path().extension().is_some()).count();
    while files() <= wal.segments().len() || wal.segments().iter().any(|s| s.sealed && s.footer_bytes == 0) {
        assert!(begun.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[track_caller]
fn names(error: &Error, file: &Path, deed: &str) {
    assert_eq!(error.io_kind(), Some(ErrorKind::NotFound), "{deed}: {error}");
    let text = error.to_string();
    assert!(
        text.contains(&format!("find {} ", file.display()))
            || text.contains(&format!("find {}:", file.display())),
        "{deed}: {text}"
    );
    assert!(
        text.contains("while the log was open") && text.contains("copy them before you stop"),
        "{deed}: {text}"
    );
}

#[test]
#[cfg_attr(windows, ignore = "Windows keeps the directory of an open log in its place")]
fn files_that_are_gone_are_noticed_at_the_next_segment() {
    for threads in [true, false] {
        for (deed, on) in DEEDS {
            let above = tempfile::tempdir().unwrap();
            let dir = above.path().join("log");
            let wal = filled(&dir, threads);
            if threads {
                settled(&wal, &dir);
            }
            let gone = on(&dir);
            // More than what is ready holds.
            let refused = (0..60).find_map(|n| wal.append([n; 3000]).err());
            let error = refused.unwrap_or_else(|| panic!("{deed}: everything is acknowledged"));
            assert!(matches!(error, Error::Poisoned { .. }), "{deed}: {error}");
            names(&error, &gone, deed);
            assert!(matches!(wal.health().condition(), Condition::Poisoned(_)), "{deed}");
            assert!(wal.append(b"more").is_err() && wal.release(wal.durable_lsn()).is_err());
            // What the process has open can still be saved.
            assert!(wal.iter().take(100).all(|record| record.is_ok()), "{deed}");
            assert!(wal.close().is_err());
        }
    }
}

/// Does something to one file.
type Harm = fn(&Path);

/// Wine keeps the name of a removed file until nobody has it open, so the file is renamed here. For the second one, a copy takes
/// its name.
const ON_EACH_SYSTEM: [(&str, Harm); 2] = [
    ("renamed", |file| fs::rename(file, file.with_extension("old")).unwrap()),
    ("replaced", |file| {
        let old = file.with_extension("old");
        fs::rename(file, &old).unwrap();
        fs::copy(old, file).unwrap();
    }),
];

/// Also if the log needs no further segment.
#[test]
fn files_that_are_gone_are_noticed_after_a_second_and_at_the_close() {
    for (deed, on) in ON_EACH_SYSTEM {
        let dir = tempfile::tempdir().unwrap();
        let superblock = dir.path().join("superblock");
        let wal = options().open(dir.path()).unwrap();
        wal.append(b"first").unwrap();
        on(&superblock);
        // It has somebody look. On a slow machine that is over before the record is written.
        drop(wal.append(b"second"));
        let begun = Instant::now();
        while wal.health().is_healthy() {
            assert!(begun.elapsed() < Duration::from_secs(60), "{deed}: it says that it is healthy");
            std::thread::sleep(Duration::from_millis(10));
        }
        names(&wal.append(b"third").unwrap_err(), &superblock, deed);

        let dir = tempfile::tempdir().unwrap();
        let superblock = dir.path().join("superblock");
        let wal = options().threads(false).open(dir.path()).unwrap();
        wal.append(b"first").unwrap();
        on(&superblock);
        names(&wal.close().unwrap_err(), &superblock, deed);
    }
}

#[test]
fn a_name_leads_to_the_file_that_has_it() {
    let dir = tempfile::tempdir().unwrap();
    let disk = open_directory(dir.path()).unwrap();
    let (file, _other) = (disk.create("new").unwrap(), disk.create("other").unwrap());
    disk.rename("new", "file").unwrap();
    let leads = ["file", "new", "other"].map(|name| leads_to(&*disk, name, &*file));
    assert_eq!(leads, [true, false, false]);
}

/// A backup is restored in place of a log that is still open: nothing is done to its files.
#[test]
#[cfg_attr(windows, ignore = "Windows keeps the directory of an open log in its place")]
fn files_that_came_in_place_of_the_log_are_left_alone() {
    let above = tempfile::tempdir().unwrap();
    let (dir, copy) = (above.path().join("log"), above.path().join("copy"));
    let wal = filled(&dir, false);
    wal.backup(&copy).unwrap();
    fs::read_dir(&dir).unwrap().for_each(|entry| fs::remove_file(entry.unwrap().path()).unwrap());
    for entry in fs::read_dir(&copy).unwrap().map(|entry| entry.unwrap()) {
        fs::copy(entry.path(), dir.join(entry.file_name())).unwrap();
    }
    names(&wal.release(wal.durable_lsn()).unwrap_err(), &dir.join("superblock"), "before a release");
    drop(wal);
    assert!(verify(&dir).unwrap().is_ok());
    assert_eq!(options().open(&dir).unwrap().iter().count(), 100);
}

/// What the log can do without is made again, and what belongs to others is theirs.
#[test]
fn files_that_the_log_can_do_without_are_not_missed() {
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
    // Windows lets nobody remove it.
    assert_eq!(fs::remove_file(dir.path().join("lock")).is_ok(), !cfg!(windows));
    (0..usize::try_from(spare).unwrap()).for_each(|_| fs::remove_file(segment(dir.path(), 0)).unwrap());
    fill(&wal, 0..100);
    assert!(wal.segments().len() > kept && dir.path().join("reserve").exists());
    wal.close().unwrap();
    assert!(verify(dir.path()).unwrap().is_ok());
}

/// The simulated disk behaves like a real one.
#[test]
fn files_that_are_gone_from_the_simulated_disk_are_noticed_too() {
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
