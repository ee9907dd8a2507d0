//! The reported progress of a verification only moves forward, and reaches the end.

use std::path::Path;

use seawall::{Lsn, Options, VerifyProgress, VerifyReport, verify_with};

const SEGMENT: u64 = 64 << 10;

fn log(dir: &Path) {
    let wal = Options::new().segment_size(SEGMENT).open(dir).unwrap();
    for n in 0..40 {
        wal.append([n; 9000]).unwrap();
    }
    wal.close().unwrap();
}

/// The reported progress, and the result.
fn verify_with_progress(dir: &Path) -> (Vec<VerifyProgress>, VerifyReport) {
    let mut progress = Vec::new();
    let report = verify_with(dir, |at| progress.push(at)).unwrap();
    (progress, report)
}

fn assert_monotonic_and_complete(progress: &[VerifyProgress]) {
    assert!(progress.windows(2).all(|w| w[0].done <= w[1].done && w[0].total <= w[1].total), "{progress:?}");
    assert!(progress.iter().all(|at| at.done <= at.total), "{progress:?}");
    let last = progress.last().unwrap();
    assert_eq!(last.done, last.total, "{progress:?}");
}

#[test]
fn progress_is_reported_per_segment() {
    let dir = tempfile::tempdir().unwrap();
    log(dir.path());
    let (progress, report) = verify_with_progress(dir.path());
    assert!(report.is_ok() && report.segments.len() > 3, "{report}");
    assert_monotonic_and_complete(&progress);
    // One report at the start and one per segment. The newest segment may count up to its capacity.
    assert_eq!(progress.len(), report.segments.len() + 1);
    assert_eq!(progress[0].done, 0);
    let extent = |from: Lsn, to: Lsn| to.distance_from(from).unwrap();
    let (newest, sealed) = report.segments.split_last().unwrap();
    for (segment, at) in sealed.iter().zip(progress.windows(2)) {
        assert_eq!(at[1].done - at[0].done, extent(segment.first_lsn, segment.end_lsn), "{progress:?}");
    }
    let used = extent(newest.first_lsn, newest.end_lsn);
    let read = progress[progress.len() - 1].done - progress[progress.len() - 2].done;
    assert!((used..=SEGMENT).contains(&read), "{used} {progress:?}");
}

/// A corrupt log is read twice, which raises the total but never moves progress backwards.
#[test]
fn second_pass_raises_total() {
    let dir = tempfile::tempdir().unwrap();
    log(dir.path());
    let (whole, report) = verify_with_progress(dir.path());
    for damaged in [report.segments.first().unwrap(), report.segments.last().unwrap()] {
        let path = dir.path().join(&damaged.file);
        let good = std::fs::read(&path).unwrap();
        let mut bytes = good.clone();
        bytes[8192 + 4096 + 100] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        let (progress, report) = verify_with_progress(dir.path());
        assert_eq!(report.problems.len(), 1, "{report}");
        assert_monotonic_and_complete(&progress);
        assert_eq!(progress.last().unwrap().total, 2 * whole.last().unwrap().total, "{progress:?}");
        std::fs::write(&path, good).unwrap();
    }
}
