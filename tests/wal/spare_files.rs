//! A closed plain log keeps its live segments, its reserve and little else.

use std::sync::Arc;

use seawall::groups::GroupOptions;
use seawall::io::Disk;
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

/// Another program takes all free space, before the close and again after it.
#[test]
fn a_close_on_a_full_disk_keeps_the_files_that_the_next_open_needs() {
    let disk = SimDisk::new();
    disk.set_space(Some(10 * SEGMENT));
    let fill_disk = |name| disk.put(name, vec![0; usize::try_from(disk.free_space().unwrap()).unwrap()]);
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    fill_and_release(&wal);
    fill_disk("before");
    wal.close().unwrap();
    fill_disk("after");

    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    for _ in 0..4 {
        wal.checkpoint(wal.append(vec![7; 3 << 20]).unwrap()).unwrap();
    }
}

#[test]
fn the_log_of_groups_restarts_on_recycled_files() {
    let disk = SimDisk::new();
    let open = || GroupOptions::new().wal(options()).open_on(Arc::new(disk.clone())).unwrap();
    let log = open();
    let group = log.create_group(1, None).unwrap();
    group.append(&[vec![7; 3 << 20]]).unwrap().1.wait().unwrap();
    group.append(&[vec![7; 3 << 20]]).unwrap().1.wait().unwrap();
    let spare = log.wal().stats().spare_bytes;
    assert!(spare >= SEGMENT, "{spare}");
    log.close().unwrap();

    let log = open();
    log.create_group(2, None).unwrap();
    assert_eq!(log.wal().stats().segments_recycled, 1);
}

/// The segments of a new log double in size, which takes many more rotations.
#[test]
fn a_busy_log_returns_to_its_segment_size_soon_after_a_restart() {
    const LARGE: u64 = 16 << 20;
    let disk = SimDisk::new();
    let open = || options().segment_size(LARGE).open_on(Arc::new(disk.clone())).unwrap();
    let wal = open();
    wal.append(vec![7; 9 << 20]).unwrap();
    wal.close().unwrap();
    assert_eq!((wal.segments().last().unwrap().file_bytes, segment_files(&disk)), (LARGE, 1));

    let wal = open();
    while wal.stats().rotations < 3 {
        wal.append(vec![7; 256 << 10]).unwrap();
    }
    assert_eq!(wal.segments().last().unwrap().file_bytes, LARGE);
}
