//! A closed log keeps its live segments, its reserve and little else.

use std::sync::Arc;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::{Lsn, Options, Wal};

const SEGMENT: u64 = 4 << 20;

fn options() -> Options {
    Options::new().segment_size(SEGMENT).threads(false)
}

/// Fills four segments, and releases all but the last. Returns the LSN of the last record.
fn fill_and_release(wal: &Wal) -> Lsn {
    let last = (0..4).map(|_| wal.append(vec![7; 3 << 20]).unwrap()).max().unwrap();
    wal.release(last).unwrap();
    assert!(wal.stats().spare_bytes > SEGMENT, "{:?}", wal.stats());
    last
}

fn segment_files(disk: &SimDisk) -> usize {
    disk.files().iter().filter(|name| name.ends_with(".seg")).count()
}

#[test]
fn a_close_deletes_large_spare_files() {
    let disk = SimDisk::new();
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    let last = fill_and_release(&wal);
    disk.keep_history();
    wal.close().unwrap();
    assert_eq!((segment_files(&disk), wal.stats().spare_bytes), (1, 0), "{:?}", disk.files());

    // A crash during the close must not leave a superblock that records a deleted file.
    for call in disk.history() {
        let crashed = disk.before(call).unwrap().crash(CrashStyle::KeepAll);
        options().open_on(Arc::new(crashed)).unwrap().read(last).unwrap();
    }

    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    wal.append(b"small").unwrap();
    assert_eq!(wal.segments().last().unwrap().file_bytes, 1 << 20, "the segments start small again");
}

#[test]
fn a_fixed_number_of_spare_files_survives_a_close() {
    let disk = SimDisk::new();
    let wal = options().spare_segments(2).open_on(Arc::new(disk.clone())).unwrap();
    fill_and_release(&wal);
    let before = segment_files(&disk);
    wal.close().unwrap();
    assert_eq!(segment_files(&disk), before);
}
