//! Several threads append, overwrite, snapshot, compact, abandon, remove and recreate groups in one
//! log, which is purged and reopened repeatedly. Every read is correct, and the segments stay
//! within twice the live bytes plus three segments.
//!
//! The quick form of the program `soak`, which also monitors memory, file descriptors and threads
//! for any length of time.
#![cfg(feature = "raft")]

use std::sync::atomic::Ordering;
use std::time::Duration;

use seawall_test_support::soak::load::Shared;
use seawall_test_support::soak::{live, open, start};

const SEGMENT: u64 = 512 << 10;

#[test]
fn many_groups_stay_within_space_bound() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), SEGMENT).unwrap();
    let mut workers = start(&log, 60, 4, 1).unwrap();
    for run in 0..4 {
        let shared = Shared::default();
        live(&log, &mut workers, &shared, || {
            std::thread::sleep(Duration::from_millis(700));
            // Wait for enough operations to include appends, which takes longer on a slow disk.
            while shared.operations.load(Ordering::Relaxed) < 100 && !shared.stop.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(10));
            }
            Ok(())
        })
        .unwrap();
        let report = log.purge().unwrap();
        assert!(report.disk_bytes <= 2 * report.live_bytes + 3 * SEGMENT, "{report:?}");
        assert!(run == 0 || report.total_appended > 0, "{report:?}");
        if run % 2 == 0 {
            log.close().unwrap();
        }
        drop(log);
        log = open(dir.path(), SEGMENT).unwrap();
        workers.iter_mut().for_each(|worker| worker.verify(&log, true).unwrap());
    }
}
