//! W8: only one writer at a time, even if the `lock` file is tampered with or the other writer is
//! an older release.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use seawall::io::sim::SimDisk;
use seawall::io::{Disk, RealDisk};
use seawall::repair::{Choice, Plan, undo};
use seawall::{Error, Options, Wal, verify};
use seawall_test_support::process::{alone, flock, in_forked_child, unlock};

fn options() -> Options {
    Options::new().segment_size(64 << 10).threads(false)
}

#[track_caller]
fn locked<T>(result: Result<T, Error>) {
    assert!(matches!(result, Err(Error::Locked { .. })), "{:?}", result.err());
}

/// Ways in which an operator might clean up what looks like a stale lock file.
type Tamper = fn(&Path);

const TAMPERINGS: &[(&str, Tamper)] = &[
    ("removed", |file| fs::remove_file(file).unwrap()),
    ("renamed", |file| fs::rename(file, file.with_extension("old")).unwrap()),
    ("replaced", |file| {
        let other = file.with_extension("new");
        fs::write(&other, b"").unwrap();
        fs::rename(other, file).unwrap();
    }),
    ("removed and made again", |file| {
        fs::remove_file(file).unwrap();
        fs::write(file, b"").unwrap();
    }),
];

#[test]
#[cfg_attr(windows, ignore = "Windows refuses to touch the file")]
fn w8_lock_survives_tampering() {
    if !alone("one_writer::w8_lock_survives_tampering") {
        return;
    }
    for (case, on) in TAMPERINGS {
        let dir = tempfile::tempdir().unwrap();
        let copies = tempfile::tempdir().unwrap();
        let wal = options().open(dir.path()).unwrap();
        wal.append(b"first").unwrap();
        on(&dir.path().join("lock"));
        let everybody_else = || {
            locked(options().open(dir.path()));
            let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path()).unwrap());
            locked(Plan::of(&disk, Choice::Cut).unwrap().apply(None));
            locked(undo(&disk, &(Arc::new(RealDisk::open(copies.path()).unwrap()) as _)));
        };
        everybody_else();
        let wal = in_forked_child(wal, |_inherited| everybody_else());
        wal.append(case).unwrap();
        wal.close().unwrap();
        // Closing the log still releases the lock.
        let wal = in_forked_child(wal, |_closed| {
            let next = options().open(dir.path()).unwrap();
            next.append(b"third").unwrap();
            next.close().unwrap();
        });
        drop(wal);
        assert!(verify(dir.path()).unwrap().is_ok());
        let wal = options().open(dir.path()).unwrap();
        let read: Vec<Vec<u8>> = wal.iter().map(|record| record.unwrap().payload().to_vec()).collect();
        assert_eq!(read, [b"first", case.as_bytes(), b"third"], "{case}");
    }
}

/// Earlier releases take only an `flock` on the lock file.
#[test]
#[cfg_attr(windows, ignore = "no earlier release runs on Windows")]
fn w8_excludes_earlier_release() {
    let dir = tempfile::tempdir().unwrap();
    options().open(dir.path()).unwrap().close().unwrap();
    let file = File::open(dir.path().join("lock")).unwrap();
    assert!(flock(&file));
    locked(options().open(dir.path()));
    unlock(&file);
    let wal = options().open(dir.path()).unwrap();
    assert!(!flock(&file), "an earlier release could open the log too");
    wal.close().unwrap();
    assert!(flock(&file));
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no `flock`")]
fn unrelated_locks_do_not_conflict() {
    let dir = tempfile::tempdir().unwrap();
    // A service may be started by `flock DIRECTORY COMMAND`.
    let around = File::open(dir.path()).unwrap();
    assert!(flock(&around));
    let wal = options().open(dir.path()).unwrap();
    let own = wal.disk().lock("of the program").unwrap();
    assert!(wal.disk().lock("of the program").is_err());
    drop(own);
    wal.disk().lock("of the program").unwrap();
}

/// Checks the simulated disk too, which must behave like a real one.
#[test]
#[cfg_attr(windows, ignore = "Windows refuses to move the directory of an open log")]
fn w8_lock_follows_renamed_directory() {
    let real = tempfile::tempdir().unwrap();
    let top = SimDisk::new();
    let above = RealDisk::open(real.path()).unwrap();
    let rename: [(&dyn Disk, &dyn Fn()); 2] = [
        (&top, &|| top.move_directory("log", "old").unwrap()),
        (&above, &|| fs::rename(real.path().join("log"), real.path().join("old")).unwrap()),
    ];
    for (disk, rename) in rename {
        let open = |name: &str| options().open_on(disk.subdir(name).unwrap());
        let wal: Wal = open("log").unwrap();
        rename();
        locked(open("old"));
        let another = open("log").unwrap();
        another.append(b"another").unwrap();
        wal.close().unwrap();
        open("old").unwrap();
    }
}

/// A service restarts while its previous process is still shutting down.
#[test]
fn open_waits_for_lock() {
    let dir = tempfile::tempdir().unwrap();
    let earlier = options().open(dir.path()).unwrap();
    earlier.append(b"first").unwrap();
    let patient = options().wait_for_lock(Duration::from_millis(50));
    let start = Instant::now();
    locked(patient.open(dir.path()));
    assert!(start.elapsed() >= Duration::from_millis(50));
    let ending = thread::spawn(move || {
        thread::sleep(Duration::from_millis(100));
        drop(earlier);
    });
    let wal = patient.wait_for_lock(Duration::from_mins(1)).open(dir.path()).unwrap();
    assert_eq!(wal.iter().count(), 1);
    ending.join().unwrap();
}

/// Volumes of containers often have such modes.
#[test]
#[cfg(unix)]
fn a_directory_that_others_may_write_is_locked_and_keeps_its_mode() {
    use std::os::unix::fs::PermissionsExt as _;

    for mode in [0o775, 0o777, 0o1777] {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(mode)).unwrap();
        let lsn = options().open(&dir).unwrap().append(b"record").unwrap();
        let wal = options().open(&dir).unwrap();
        assert_eq!(wal.read(lsn).unwrap().payload(), b"record");
        locked(options().open(&dir));
        assert_eq!(fs::metadata(&dir).unwrap().permissions().mode() & 0o7777, mode);
    }
}
