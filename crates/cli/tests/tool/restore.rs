//! `seawall archive restore`: restores a log from an archive to a point in time.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use crate::tool_support::{seawall, text};
use seawall::{Options, Wal};
use seawall_archive::{Archiver, Directory};
use tempfile::TempDir;

/// 2023-11-14 22:13:20 UTC.
const START: u64 = 1_700_000_000;

/// The archive of a log that got a record each minute for an hour, and was saved every ten.
pub(crate) fn archive() -> TempDir {
    let log = TempDir::new().unwrap();
    let archive = TempDir::new().unwrap();
    let clock = Arc::new(AtomicU64::new(START));
    let now = Arc::clone(&clock);
    let wal = Options::new().clock(move || UNIX_EPOCH + Duration::from_secs(now.load(Ordering::Relaxed)));
    let wal = wal.open(log.path()).unwrap();
    let mut archiver = Archiver::new(&wal, Arc::new(Directory::open(archive.path()).unwrap()));
    for minute in 0..60u64 {
        clock.store(START + 60 * minute, Ordering::Relaxed);
        wal.append(minute.to_string()).unwrap();
        if minute % 10 == 9 {
            archiver.save().unwrap();
        }
    }
    archive
}

/// Runs a log that gets a record each minute for an hour, takes a checkpoint every five minutes,
/// and is archived every ten. It is backed up with its state after twelve.
pub(crate) fn run_with_checkpoints(log: &Path, archive: &Path, backup: &Path) {
    let clock = Arc::new(AtomicU64::new(START));
    let now = Arc::clone(&clock);
    let wal = Options::new().clock(move || UNIX_EPOCH + Duration::from_secs(now.load(Ordering::Relaxed)));
    let wal = wal.segment_size(64 << 10).open(log).unwrap();
    let archiver = Archiver::new(&wal, Arc::new(Directory::open(archive).unwrap()));
    let mut archiver = archiver.keep_until_saved(1 << 30).unwrap();
    for minute in 0..60u8 {
        clock.store(START + 60 * u64::from(minute), Ordering::Relaxed);
        let lsn = wal.append([minute; 10_000]).unwrap();
        if minute % 10 == 9 {
            archiver.save().unwrap();
        }
        if minute % 5 == 4 {
            wal.checkpoint(lsn).unwrap();
        }
        if minute == 11 {
            wal.backup(backup, |_| Ok(())).unwrap();
        }
    }
}

/// The minutes of the records that the replay of such a log returns.
pub(crate) fn replayed_minutes(log: &Path) -> Vec<u8> {
    Wal::open(log).unwrap().replay().unwrap().map(|record| record.unwrap().payload()[0]).collect()
}

#[test]
fn a_log_with_a_checkpoint_is_restored_for_its_state() {
    let above = TempDir::new().unwrap();
    let [log, archive, backup, new] = ["log", "archive", "backup", "new"].map(|name| above.path().join(name));
    run_with_checkpoints(&log, &archive, &backup);
    let restore = |options: &[&str]| {
        seawall(
            &[&["archive", "restore", archive.to_str().unwrap(), new.to_str().unwrap()], options].concat(),
        )
    };
    let backup = backup.to_str().unwrap();
    for (options, why) in [
        (&[][..], "Add --state-backup BACKUP, --state-at TIME or --state-empty"),
        (&["--dry-run", "--force"], "Add --state-backup"),
        (&["--state-empty", "--state-backup", backup], "cannot be used with"),
        (&["--state-backup", backup, "--at", "2023-11-14 22:20:00", "--dry-run"], "newer than the time"),
        (&["--state-at", "2023-11-15 00:00:00"], "Keep the state and start a new log"),
        (&["--state-backup", log.to_str().unwrap()], "is not a backup"),
    ] {
        let refused = restore(options);
        assert!(refused.status.code() == Some(2) && text(&refused).contains(why), "{}", text(&refused));
        assert!(!new.exists());
    }
    for (options, first) in [
        (&["--state-backup", backup][..], 10),
        (&["--state-at", "2023-11-14 22:45:00"], 25),
        (&["--state-empty"], 0),
    ] {
        let json = |more: &[&str]| {
            let output = restore(&[options, more].concat());
            assert!(output.status.success(), "{}", text(&output));
            serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()
        };
        let planned = json(&["--json", "--dry-run"]);
        let restored = json(&["--json"]);
        assert_eq!(planned["segments"], restored["segments"]);
        assert_eq!(restored["marked_restored"], false);
        assert_eq!(replayed_minutes(&new), (first..60).collect::<Vec<_>>());
        std::fs::remove_dir_all(&new).unwrap();
    }
}

#[test]
fn a_log_is_restored_as_it_was_at_a_time() {
    let archive = archive();
    let above = TempDir::new().unwrap();
    let of = archive.path().to_str().unwrap();
    let points = text(&seawall(&["archive", "list", of]));
    assert_eq!(points.lines().count(), 6, "{points}");
    assert!(points.starts_with("2023-11-14 22:22:20 UTC  up to LSN "), "{points}");
    for (at, records) in [(None, 60), (Some("2023-11-14 22:13:20"), 1), (Some("2023-11-14T22:40:00Z"), 27)] {
        let new = above.path().join(records.to_string());
        let mut args = vec!["archive", "restore", of, new.to_str().unwrap()];
        at.iter().for_each(|at| args.extend(["--at", at]));
        let output = seawall(&args);
        assert!(output.status.success(), "{}", text(&output));
        let wal = Wal::open(&new).unwrap();
        let found: Vec<_> = wal.iter().map(|record| record.unwrap().payload().to_vec()).collect();
        assert_eq!(found, (0..records).map(|n| n.to_string().into_bytes()).collect::<Vec<_>>());
    }
    let taken = above.path().join("60");
    for (args, why) in [
        (&["archive", "list", "/nowhere/at/all"][..], "there is no such directory"),
        (&["archive", "restore", of, taken.to_str().unwrap()], "is not empty"),
        (&["archive", "restore", of, "new", "--at", "yesterday"], "give a time in UTC"),
        (&["archive", "restore", of, "--at", "2023-11-14"], "required arguments"),
    ] {
        let refused = seawall(args);
        assert!(refused.status.code() == Some(2) && text(&refused).contains(why), "{}", text(&refused));
    }
    // A corrupt archive gives status 1, and leaves no partial log.
    let parts = archive.path().join("segments");
    let segment = std::fs::read_dir(parts).unwrap().next().unwrap().unwrap().path();
    let part = std::fs::read_dir(segment).unwrap().next().unwrap().unwrap().path();
    let mut bytes = std::fs::read(&part).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&part, bytes).unwrap();
    let damaged = seawall(&["archive", "restore", of, above.path().join("damaged").to_str().unwrap()]);
    assert!(
        damaged.status.code() == Some(1) && text(&damaged).contains("not what was saved"),
        "{}",
        text(&damaged)
    );
    assert!(!above.path().join("damaged").exists());
}

#[test]
fn a_killed_restore_of_the_library_is_recognized_and_replaced() {
    let archive = archive();
    let store = Directory::open(archive.path()).unwrap();
    let [running, killed] = [(); 2].map(|()| TempDir::new().unwrap());
    let plan = seawall_archive::Plan::new(&store, seawall_archive::Moment::Latest).unwrap();
    let copy_files = |_| {
        for entry in std::fs::read_dir(running.path()).unwrap().map(Result::unwrap) {
            std::fs::copy(entry.path(), killed.path().join(entry.file_name())).unwrap();
        }
    };
    plan.restore(running.path(), copy_files).unwrap();
    let dir = killed.path().to_str().unwrap();
    let verified = seawall(&["verify", dir]);
    assert_eq!(verified.status.code(), Some(1), "{}", text(&verified));
    assert!(text(&verified).contains("unfinished backup or restore"), "{}", text(&verified));
    let page = running.path().join("report.html");
    seawall(&["report", dir, "--html", page.to_str().unwrap()]);
    let report = std::fs::read_to_string(page).unwrap();
    assert!(report.contains("Do not repair"), "{report}");

    let restore = ["archive", "restore", archive.path().to_str().unwrap(), dir];
    let statuses =
        || [&[&restore[..], &["--dry-run"]].concat(), &restore[..]].map(|a| seawall(a).status.code());
    let snapshots = killed.path().join("snapshots");
    std::fs::create_dir(&snapshots).unwrap();
    std::fs::write(snapshots.join("notes"), "not of the restore").unwrap();
    assert_eq!(statuses(), [Some(2); 2]);
    std::fs::rename(snapshots.join("notes"), snapshots.join("1.snap")).unwrap();
    assert_eq!(statuses(), [Some(0); 2]);
    assert!(!killed.path().join("superblock.tmp").exists() && !snapshots.exists());
    assert_eq!(Wal::open(dir).unwrap().iter().count(), 60);
}
