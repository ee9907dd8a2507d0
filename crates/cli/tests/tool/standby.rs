//! Every command treats a log with a standby directory as one log.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::tool_support::{seawall, text};
use seawall::io::{Disk, Failover, Pair, RealDisk};
use seawall::{Options, Wal};
use seawall_test_support::gated_disk::{HangingDisk, quick_dir};
use seawall_test_support::wait::until;

/// Forty records, of which the first ones are in `first` and the others in `second`.
pub fn log_in_two_directories(dir: &Path) -> Wal {
    let disk = |name| Arc::new(RealDisk::open_or_create(&dir.join(name)).unwrap()) as Arc<dyn Disk>;
    let append = |wal: &Wal, range: std::ops::Range<u32>| {
        for n in range {
            wal.append([format!("record {n} ").as_bytes(), &[b'.'; 3000]].concat()).unwrap();
        }
    };
    let (first, gate) = HangingDisk::new(disk("first"));
    // High enough that only the gate causes a stall, even on a busy machine.
    let failover = Failover { after: Duration::from_secs(1), back_after: Duration::from_hours(1) };
    let pair = Arc::new(Pair::new(first, disk("second"), failover));
    let wal = Options::new().segment_size(64 << 10).open_on(pair).unwrap();
    append(&wal, 0..10);
    gate.close_all();
    append(&wal, 10..40);
    let arrived = gate.arrived();
    gate.open();
    // The close skips the primary's superblock while a stalled call has not returned. Until then,
    // the log makes no other call there.
    until("the primary is probed", || gate.arrived() > arrived);
    wal.close().unwrap();
    wal
}

#[test]
fn every_command_sees_both() {
    let dir = quick_dir();
    drop(log_in_two_directories(dir.path()));
    let [at, page] = ["first", "report.html"].map(|name| dir.path().join(name).to_str().unwrap().to_owned());
    let standby = dir.path().join("second").to_str().unwrap().to_owned();
    let shown = |args: &[&str]| {
        let output = seawall(args);
        assert_eq!(output.status.code(), Some(0), "{args:?}: {}", text(&output));
        text(&output)
    };
    assert!(shown(&["verify", &at]).contains("40 records verified"));
    let inspected = shown(&["inspect", &at]);
    assert!(inspected.contains(&format!("standby   {standby}, with segments ")), "{inspected}");
    let dumped = shown(&["dump", &at]);
    assert!((0..40).all(|n| dumped.contains(&format!("record {n} "))), "{dumped}");
    let is_segment =
        |line: &&str| line.split_whitespace().next().is_some_and(|word| word.parse::<u64>().is_ok());
    let segments = |shown: &str| shown.lines().filter(is_segment).count();
    assert!(segments(&inspected) > 2);
    assert_eq!(segments(&shown(&["map", &at])), segments(&inspected));
    shown(&["report", &at, "--html", &page]);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains(&format!("<dt>standby</dt><dd>{standby}, ")), "{page}");
    assert!(shown(&["repair", "--cut", &at]).contains("there is nothing to repair"));
}

/// An unreadable standby may hold the newest writes.
#[test]
fn an_unreadable_standby_is_not_detached() {
    let dir = quick_dir();
    drop(log_in_two_directories(dir.path()));
    let first = dir.path().join("first");
    let superblock = dir.path().join("second").join("superblock");
    let whole = std::fs::read(&superblock).unwrap();
    std::fs::write(&superblock, [7; 8192]).unwrap();
    let refused = seawall(&["repair", first.to_str().unwrap(), "--give-up-standby", "--yes"]);
    assert_eq!(refused.status.code(), Some(1), "{}", text(&refused));
    assert!(text(&refused).contains(superblock.to_str().unwrap()), "{}", text(&refused));
    std::fs::write(&superblock, whole).unwrap();
    assert_eq!(Options::new().open(&first).unwrap().iter().count(), 40);
}

fn give_up_standby(log: &Path, flags: &[&str], status: i32) -> String {
    let output = seawall(&[&["repair", log.to_str().unwrap(), "--give-up-standby"], flags].concat());
    assert_eq!(output.status.code(), Some(status), "{}", text(&output));
    text(&output)
}

#[test]
fn a_missing_standby_with_records_is_detached_only_if_the_loss_is_accepted() {
    let dir = quick_dir();
    drop(log_in_two_directories(dir.path()));
    let [first, second, away] = ["first", "second", "away"].map(|name| dir.path().join(name));
    std::fs::rename(&second, &away).unwrap();
    for flags in [&[][..], &["--yes"], &["--accept-loss"]] {
        assert!(give_up_standby(&first, flags, 1).contains("add --yes --accept-loss"));
    }
    std::fs::rename(&away, &second).unwrap();
    assert!(text(&seawall(&["verify", first.to_str().unwrap()])).contains("40 records verified"));

    std::fs::remove_dir_all(&second).unwrap();
    let output = seawall(&["repair", first.to_str().unwrap(), "--give-up-standby", "--yes", "--accept-loss"]);
    assert!(text(&output).contains("has one directory now"), "{}", text(&output));
    assert_eq!(output.status.code(), seawall(&["verify", first.to_str().unwrap()]).status.code());
}

#[test]
fn an_unused_standby_is_detached_without_a_loss_and_the_status_shows_corruption() {
    for is_corrupt in [false, true] {
        let dir = quick_dir();
        let [log, standby] = ["log", "standby"].map(|name| dir.path().join(name));
        let wal = Options::new().segment_size(64 << 10).standby(&standby).open(&log).unwrap();
        let lsns: Vec<_> = (0..60).map(|_| wal.append([b'.'; 3000]).unwrap()).collect();
        wal.close().unwrap();
        drop(wal);
        if is_corrupt {
            crate::repair::corrupt_record(&log, lsns[1]);
        }
        std::fs::remove_dir_all(&standby).unwrap();
        let status = i32::from(is_corrupt);
        assert!(give_up_standby(&log, &["--yes"], status).contains("has one directory now"));
        assert!(give_up_standby(&log, &["--yes"], status).contains("has no standby"));
    }
}

#[test]
fn verify_examines_a_moved_pair() {
    let dir = quick_dir();
    let moved = quick_dir();
    drop(log_in_two_directories(dir.path()));
    let [first, second] = ["first", "second"].map(|name| {
        std::fs::rename(dir.path().join(name), moved.path().join(name)).unwrap();
        moved.path().join(name).to_str().unwrap().to_owned()
    });
    let refused = seawall(&["verify", &first]);
    assert!(refused.status.code() == Some(2) && text(&refused).contains("--standby"), "{}", text(&refused));
    let verified = seawall(&["verify", &first, "--standby", &second]);
    assert!(
        verified.status.success() && text(&verified).contains("40 records verified"),
        "{}",
        text(&verified)
    );
    let absent = dir.path().join("absent");
    for wrong in [dir.path().to_str().unwrap(), absent.to_str().unwrap(), &first] {
        assert_eq!(seawall(&["verify", &first, "--standby", wrong]).status.code(), Some(2), "{wrong}");
    }
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}
