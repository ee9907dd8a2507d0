//! Purging a log with many segments.

use seawall::Options;
use seawall::groups::{EntryKind, GroupOptions, State};
use seawall_test_support::counting_allocator::allocated_in_total;

use crate::{ALONE, Meter};

/// The bytes that a purge allocates for each segment, when it relocates all of them.
fn allocated_per_segment(segments: u64) -> u64 {
    let dir = seawall_test_support::gated_disk::quick_dir();
    let wal = Options::new().segment_size(16 << 10).threads(false).mmap(false);
    let options = GroupOptions::new().wal(wal).max_relocated_size(u64::MAX);
    let log = options.open_on(Meter::default().disk(dir.path())).unwrap();
    let group = log.create_group(1, None).unwrap();
    for _ in 0..2 * segments {
        group.append(&[[7; 1500]]).unwrap().1.wait().unwrap();
    }
    let before = allocated_in_total();
    assert!(log.purge().unwrap().entries_relocated as u64 > segments);
    (allocated_in_total() - before) / segments
}

#[test]
#[cfg_attr(windows, ignore = "hundreds of files take long under wine")]
fn relocating_a_segment_copies_no_list_of_all_segments() {
    let _alone = ALONE.lock();
    let few = allocated_per_segment(150);
    let many = allocated_per_segment(600);
    println!("{few} bytes for each of 150 segments, {many} for each of 600");
    assert!(many < few + few / 10);
}

#[test]
fn an_idle_purge_allocates_little_for_each_group() {
    const GROUPS: u64 = 2000;
    let _alone = ALONE.lock();
    let dir = seawall_test_support::gated_disk::quick_dir();
    let log = GroupOptions::new().wal(Options::new().threads(false)).open(dir.path()).unwrap();
    let mut batch = log.batch();
    for id in 0..GROUPS {
        batch.create_group(id, None, State::new()).unwrap();
        batch.append(id, 0).unwrap().push(1, EntryKind::ZERO, &[b"entry"]).unwrap();
    }
    log.commit(batch).unwrap();
    let before = allocated_in_total();
    assert_eq!(log.purge().unwrap().segments_freed, 0);
    let for_each_group = (allocated_in_total() - before) / GROUPS;
    println!("{for_each_group} bytes for each group");
    assert!(for_each_group < 400);
}
