//! A tool that opens a log, appends and closes it.

use seawall::Options;

use crate::{ALONE, Meter};

#[test]
fn a_run_prepares_a_second_segment_only_after_64_kib() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let meter = Meter::default();
    let segments_prepared = |len| {
        let wal = Options::new().threads(false).open_on(meter.disk(dir.path())).unwrap();
        wal.append(vec![7; len]).unwrap();
        wal.checkpoint(wal.append(b"last").unwrap()).unwrap();
        wal.close().unwrap();
        wal.stats().segments_prepared
    };
    assert_eq!([10, 10, 10, 64 << 10, 10].map(segments_prepared), [1, 1, 1, 2, 1]);
}
