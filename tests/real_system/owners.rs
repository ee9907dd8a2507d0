//! After root opens or repairs a service's log, the service's user can still use it.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;
use std::sync::Arc;

use libtest_mimic::{Failed, Trial};
use seawall::io::{Disk, RealDisk};
use seawall::repair::{Choice, Plan, undo};
use seawall::{Options, Wal};
use seawall_test_support::process::{alone, drop_privileges, in_forked_child};

/// The uid and gid that [`drop_privileges`] switches to.
const SERVICE: u32 = 65_534;

pub fn trials() -> Vec<Trial> {
    let is_root =
        tempfile::tempdir().is_ok_and(|dir| chown(dir.path(), Some(SERVICE), Some(SERVICE)).is_ok());
    let trial = |name, test: fn() -> Result<(), Failed>| {
        Trial::test(name, move || if alone(name) { test() } else { Ok(()) })
            .with_kind("needs root")
            .with_ignored_flag(!is_root)
    };
    vec![
        trial("root_preserves_ownership", used_by_root),
        trial("new_log_inherits_directory_owner", made_by_root),
    ]
}

fn options() -> Options {
    Options::new().segment_size(64 << 10).threads(false)
}

/// Rotates a few times.
fn fill(wal: &Wal) {
    for n in 0..50u8 {
        wal.append([n; 3000]).unwrap();
    }
}

/// The service: opens the log as its own user, and uses it.
fn serve(dir: &Path) {
    in_forked_child((), |()| {
        drop_privileges();
        let wal = options().open(dir).unwrap();
        fill(&wal);
        wal.release(wal.durable_lsn()).unwrap();
        fill(&wal);
        wal.close().unwrap();
    });
}

/// The owners, groups and permissions of all files in the directory and those below it.
fn owners(dir: &Path) -> BTreeSet<(u32, u32, u32)> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(dir).unwrap() {
        let (path, of) = entry.map(|e| (e.path(), e.metadata().unwrap())).unwrap();
        if of.is_dir() {
            assert_eq!((of.uid(), of.gid()), (SERVICE, SERVICE), "{}", path.display());
            found.extend(owners(&path));
        } else {
            found.insert((of.uid(), of.gid(), of.mode() & 0o777));
        }
    }
    found
}

fn used_by_root() -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    // The directory belongs to root, and the service may use it through its group.
    chown(dir.path(), Some(0), Some(SERVICE))?;
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o770))?;
    serve(dir.path());
    fs::remove_file(dir.path().join("lock"))?;
    let theirs = BTreeSet::from([(SERVICE, SERVICE, 0o660)]);

    // Root opens the log and writes to it.
    let wal = options().open(dir.path())?;
    fill(&wal);
    wal.disk().subdir("beside")?.create("a file")?;
    wal.close()?;
    let damaged = wal.segments().iter().rev().nth(1).map(|segment| segment.id).ok_or("one segment")?;
    let damaged = dir.path().join(wal.segment_reader(damaged)?.file_name());
    drop(wal);
    assert_eq!(owners(dir.path()), theirs);

    // Root repairs the corrupt log and undoes the repair.
    let mut bytes = fs::read(&damaged)?;
    bytes[9000] ^= 1;
    fs::write(&damaged, &bytes)?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path())?);
    assert!(Plan::of(&disk, Choice::Cut)?.apply(None)?.undo_dir.is_some());
    assert_eq!(owners(dir.path()), theirs);
    undo(&disk, &disk.open_dir("repair-1")?)?;
    assert_eq!(owners(dir.path()), theirs);
    assert_eq!(fs::read(&damaged)?, bytes);
    Plan::of(&disk, Choice::Cut)?.apply(None)?;
    serve(dir.path());

    // Control: other files created by root stay root's, and `owners` sees that.
    fs::write(dir.path().join("note"), b"by root")?;
    assert!(owners(dir.path()).iter().any(|(user, ..)| *user == 0));
    Ok(())
}

fn made_by_root() -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    chown(dir.path(), Some(SERVICE), Some(SERVICE))?;
    let wal = options().open(dir.path())?;
    fill(&wal);
    wal.close()?;
    serve(dir.path());
    Ok(())
}
