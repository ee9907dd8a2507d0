//! W22: an empty mount point, an older copy or the remains of a log are not taken for the log's
//! directories.

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use seawall::error::StandbyProblem;
use seawall::{Error, Options, Wal};
use seawall_test_support::copy::copy_log;
use seawall_test_support::gated_disk::{DEADLINE, quick_dir};

fn options() -> Options {
    Options::new().segment_size(64 << 10).wait_for_lock(DEADLINE).failover_after(DEADLINE)
}

fn problem(error: Option<Error>) -> StandbyProblem {
    match error {
        Some(Error::Standby { problem, .. }) => problem,
        other => panic!("{other:?}"),
    }
}

/// A closed log with one record and an unused standby, and a third path.
fn closed_log() -> (tempfile::TempDir, [PathBuf; 3]) {
    let dir = quick_dir();
    let [primary, standby, other] = ["primary", "standby", "other"].map(|name| dir.path().join(name));
    options().standby(&standby).open(&primary).unwrap().append(b"first").unwrap();
    (dir, [primary, standby, other])
}

fn replace(dir: &Path, by: &Path) {
    if dir.exists() {
        fs::remove_dir_all(dir).unwrap();
    }
    fs::rename(by, dir).unwrap();
}

#[test]
fn unmounted_standby_is_reported_and_not_recreated() {
    for (has_mount_point, is_named) in [(false, false), (false, true), (true, false), (true, true)] {
        let (_dir, [primary, standby, volume]) = closed_log();
        let open = || if is_named { options().standby(&standby) } else { options() }.open(&primary).unwrap();
        fs::rename(&standby, &volume).unwrap();
        if has_mount_point {
            fs::create_dir(&standby).unwrap();
        }
        let wal = open();
        assert_eq!(problem(wal.health().standby_failed), StandbyProblem::Unavailable);
        assert!(!wal.health().is_healthy());
        wal.append(b"second").unwrap();
        drop(wal);
        assert_eq!(fs::read_dir(&standby).ok().map(Iterator::count), has_mount_point.then_some(0));
        replace(&standby, &volume);
        let wal = open();
        assert_eq!((wal.iter().count(), wal.health().standby_failed.is_none()), (2, true));
    }
}

/// The operator creates a new standby on the mount point, and the old volume comes back later.
#[test]
fn unused_standby_can_be_replaced_and_come_back() {
    let (_dir, [primary, standby, volume]) = closed_log();
    fs::rename(&standby, &volume).unwrap();
    let wal = options().open(&primary).unwrap();
    wal.add_standby(&standby).unwrap();
    assert!(wal.health().standby_failed.is_none());
    wal.append(b"second").unwrap();
    drop(wal);
    replace(&standby, &volume);
    for _ in 0..2 {
        let wal = options().open(&primary).unwrap();
        assert_eq!((wal.iter().count(), wal.health().standby_failed.is_none()), (2, true));
    }
}

#[test]
fn older_copy_of_the_primary_is_refused_after_a_close() {
    for is_copied_while_open in [false, true] {
        let (_dir, [primary, _, older]) = closed_log();
        let early = is_copied_while_open.then(|| options().threads(false).open(&primary).unwrap());
        copy_log(&primary, &older);
        early.unwrap_or_else(|| options().open(&primary).unwrap()).append(b"second").unwrap();
        replace(&primary, &older);
        assert_eq!(problem(options().open(&primary).err()), StandbyProblem::Outdated);
        assert_eq!(options().give_up_standby(true).open(&primary).unwrap().iter().count(), 1);
    }
}

/// A copy of the standby of an open log stands for the state after a crash.
#[test]
fn older_copy_of_the_primary_is_refused_after_a_crash() {
    let (dir, [primary, standby, older]) = closed_log();
    let wal = options().return_after(Duration::ZERO).open(&primary).unwrap();
    let scratch = dir.path().join("scratch");
    let copy_superblock = |from: &Path, to: &Path| {
        fs::create_dir_all(to).unwrap();
        fs::copy(from.join("superblock"), to.join("superblock")).unwrap();
    };
    copy_superblock(&primary, &older);
    let deadline = Instant::now() + DEADLINE;
    loop {
        wal.append([7; 30_000]).unwrap();
        copy_superblock(&standby, &scratch);
        let both = seawall::open_log_with_standby(&older, &scratch).unwrap();
        if let Err(Error::Standby { problem: StandbyProblem::Outdated, .. }) =
            seawall::inspect::verify_on(&both)
        {
            break;
        }
        assert!(Instant::now() < deadline, "the standby does not record the primary's progress");
    }
}

#[test]
fn leftover_reserve_is_named_as_the_cause() {
    let dir = quick_dir();
    options().open(dir.path()).unwrap().append(b"first").unwrap();
    for entry in fs::read_dir(dir.path()).unwrap().map(Result::unwrap).filter(|e| e.file_name() != "reserve")
    {
        fs::remove_file(entry.path()).unwrap();
    }
    let refused = Wal::open(dir.path()).unwrap_err();
    assert_matches!(refused, Error::Corruption(_));
    assert!(refused.to_string().contains("only the file `reserve` is left"), "{refused}");
    fs::remove_file(dir.path().join("reserve")).unwrap();
    assert_eq!(Wal::open(dir.path()).unwrap().iter().count(), 0);
}
