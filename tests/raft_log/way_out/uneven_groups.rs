//! Raft groups that save their checkpoints one by one: idle ones beside busy ones, and more of them
//! than the reserve could pay for.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{RaftLog, RaftOptions, Result};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::raft::{conf, entries, entry, hard, store_commit};

const LARGE: u64 = u64::MAX / 2;

fn options() -> RaftOptions {
    RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(Options::new().segment_size(256 << 10).threads(false).mmap(false))
}

fn create(disk: &SimDisk, space: u64, groups: u64) -> RaftLog {
    disk.set_space(Some(space));
    let log = options().open_on(Arc::new(disk.clone())).unwrap();
    add_groups(&log, 0..groups);
    log
}

fn last(log: &RaftLog, group: u64) -> u64 {
    log.group(group).unwrap().recovered().last_index
}

/// Appends `count` entries to each group in one batch. The commit index is `lag` behind.
fn append(log: &RaftLog, groups: std::ops::Range<u64>, count: u64, size: usize, lag: u64) -> Result<()> {
    let mut batch = log.batch();
    for group in groups {
        let first = last(log, group) + 1;
        let mut entries: Vec<_> = (first..first + count).map(|index| entry(index, 1)).collect();
        entries.iter_mut().for_each(|entry| entry.data = vec![7; size].into());
        batch.append(group, &entries)?;
        batch.set_hard_state(group, &hard(1, 0, (first + count - 1).saturating_sub(lag)))?;
    }
    log.commit(batch).map(drop)
}

fn take_free_space(disk: &SimDisk) {
    disk.set_space(Some(LARGE));
    disk.set_space(Some(LARGE - disk.free_space().unwrap()));
}

/// A full log in which only the last ten groups have more than two entries.
fn skewed_log(groups: u64, lag: u64) -> (SimDisk, RaftLog) {
    let disk = SimDisk::new();
    let log = create(&disk, LARGE, groups);
    (0..groups).step_by(20).for_each(|first| append(&log, first..first + 20, 2, 10, lag).unwrap());
    (0..100).for_each(|_| append(&log, groups - 10..groups, 2, 1000, lag).unwrap());
    take_free_space(&disk);
    while append(&log, groups - 10..groups, 2, 1000, lag).is_ok() {}
    take_free_space(&disk);
    (disk, log)
}

fn checkpoint(log: &RaftLog, group: u64, index: u64, size: usize) -> Result<()> {
    let storage = log.group(group).unwrap();
    store_commit(&storage, index)?;
    storage.checkpoint(index, &conf(&[1, 2]), vec![1; size], 0)
}

/// Repeats checkpoints and purges until neither makes progress, and then appends.
fn assert_way_out(log: &RaftLog, lag: u64, size: usize) {
    assert_way_out_for(log, log.groups(), lag, size);
}

fn assert_way_out_for(log: &RaftLog, mut left: Vec<u64>, lag: u64, size: usize) {
    loop {
        let before = left.len();
        left.retain(|group| checkpoint(log, *group, last(log, *group) - lag, size).is_err());
        let freed = log.purge().unwrap().segments_freed + log.purge().unwrap().segments_freed;
        if left.is_empty() || (left.len() == before && freed == 0) {
            break;
        }
    }
    let appended = append(log, 0..1, 1, 1000, 0);
    assert!(left.is_empty() && appended.is_ok(), "{} groups are refused; append: {appended:?}", left.len());
}

/// Takes the free space as soon as a snapshot's file is written, while its loan lasts.
#[derive(Clone)]
struct Neighbour(SimDisk, Arc<AtomicU64>);

impl Interceptor for Neighbour {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if op == Op::SyncAll && name.contains(".snap") && self.1.load(Ordering::Relaxed) > 0 {
            self.1.fetch_sub(1, Ordering::Relaxed);
            take_free_space(&self.0);
        }
        call()
    }
}

fn neighbour_takes_loans(times: u64) {
    let (disk, log) = skewed_log(100, 0);
    log.close().unwrap();
    drop(log);
    let neighbour = Neighbour(disk.clone(), Arc::default());
    let log = options().open_on(InterceptedDisk::wrap(Arc::new(disk.clone()), neighbour.clone())).unwrap();
    while append(&log, 0..1, 1, 1000, 0).is_ok() {}
    take_free_space(&disk);
    neighbour.1.store(times, Ordering::Relaxed);
    assert_way_out(&log, 0, 100);
    assert_eq!(neighbour.1.load(Ordering::Relaxed), 0);
}

/// The first groups are idle, with one entry each and a state of 60 KB.
#[test]
fn large_final_snapshots_leave_the_share_of_other_groups() {
    let disk = SimDisk::new();
    let log = create(&disk, LARGE, 60);
    append(&log, 0..40, 1, 10, 0).unwrap();
    (0..200).for_each(|_| append(&log, 40..60, 1, 1000, 0).unwrap());
    take_free_space(&disk);
    while append(&log, 40..60, 1, 1000, 0).is_ok() {}
    take_free_space(&disk);
    for _ in 0..3 {
        (0..60).for_each(|g| drop(checkpoint(&log, g, last(&log, g), if g < 40 { 60_000 } else { 100 })));
        log.purge().unwrap();
    }
    let refused = (40..60).filter(|g| log.group(*g).unwrap().recovered().first_index == 1).count();
    let appended = append(&log, 40..41, 1, 1000, 0);
    assert!(refused == 0 && appended.is_ok(), "{refused} small groups are refused: {appended:?}");
}

#[test]
fn last_entry_never_commits_and_commit_index_is_never_stored() {
    assert_way_out(&skewed_log(100, u64::MAX).1, 1, 100);

    // The share pays for each of these groups, and one of them spends all the rest.
    let disk = SimDisk::new();
    let log = create(&disk, 3 << 20, 10);
    while append(&log, 0..10, 2, 1000, u64::MAX).is_ok() {}
    take_free_space(&disk);
    assert!((1..last(&log, 0)).any(|index| checkpoint(&log, 0, index, 100).is_err()));
    assert_way_out(&log, 1, 100);
}

#[test]
fn idle_groups_leave_the_space_for_those_that_fill_the_log() {
    let (_, log) = skewed_log(1800, 0);
    // The files of the idle groups would take 7 MB, which is more than the volume has.
    let is_refused = |group| checkpoint(&log, group, 2, 3800).is_err();
    assert!((0..1790).any(|group| is_refused(group) && log.purge().is_ok() && is_refused(group)));
    assert_way_out_for(&log, (1790..1800).collect(), 0, 3800);
}

/// Fills a volume with batches of 100 entries, and returns the log and the bytes of their data.
fn dense_log(disk: &SimDisk, options: RaftOptions, groups: u64, size: usize) -> (RaftLog, usize) {
    let log = options.open_on(Arc::new(disk.clone())).unwrap();
    add_groups(&log, 0..groups);
    let firsts = (0..groups).step_by(100).cycle();
    let batches = firsts.take_while(|first| append(&log, *first..first + 100, 1, size, 0).is_ok()).count();
    take_free_space(disk);
    (log, batches * 100 * size)
}

/// No segment has a dead byte to begin with, and each checkpoint frees a little of every segment.
#[test]
fn more_groups_than_the_reserve_pays_for_follow_each_other() {
    let disk = SimDisk::new();
    disk.set_space(Some(8 << 20));
    // A batch fills its pages.
    let (log, _) = dense_log(&disk, options(), 600, 1190);
    assert_way_out(&log, 0, 3800);
}

/// The reserve cannot relocate a segment until nearly all groups have dropped their part of it.
#[test]
fn few_groups_in_large_segments_save_large_snapshots() {
    let disk = SimDisk::new();
    let wal = Options::new().segment_size(16 << 20).max_staged_size(256 << 10).threads(false).mmap(false);
    let log = options().wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    add_groups(&log, 0..40);
    while log.wal().segments().last().unwrap().file_bytes < 16 << 20 {
        append(&log, 0..40, 1, 6000, 0).unwrap();
    }
    assert_way_out(&log, 0, 100);
    take_free_space(&disk);
    while append(&log, 0..40, 1, 6000, 0).is_ok() {}
    take_free_space(&disk);
    assert_way_out(&log, 0, 64 << 10);
}

/// The log cannot know that these checkpoints are the last ones.
#[test]
fn checkpoints_that_keep_a_third_of_the_entries_follow_each_other() {
    let disk = SimDisk::new();
    let log = create(&disk, 8 << 20, 100);
    (0..100).step_by(10).cycle().find(|first| append(&log, *first..first + 10, 1, 8000, u64::MAX).is_err());
    take_free_space(&disk);
    assert_way_out(&log, 3, 100);
}

#[cfg(feature = "lz4")]
#[test]
fn entries_stay_compressed_if_the_codec_is_turned_off_on_a_full_disk() {
    let disk = SimDisk::new();
    disk.set_space(Some(2 << 20));
    let wal = Options::new().segment_size(256 << 10).threads(false).mmap(false);
    let (log, _) = dense_log(&disk, options().wal(wal.clone().codec(Arc::new(seawall::Lz4))), 100, 2000);
    log.close().unwrap();
    drop(log);
    let log = options().wal(wal.decode_with(Arc::new(seawall::Lz4))).open_on(Arc::new(disk)).unwrap();
    assert_way_out(&log, 0, 100);
}

/// Relocation writes blocks of at most 1 MiB, whatever the segments' size.
#[test]
fn the_segment_size_can_be_lowered_to_a_mebibyte_on_a_full_disk() {
    let disk = SimDisk::new();
    disk.set_space(Some(24 << 20));
    let wal = Options::new().segment_size(4 << 20).first_segment_size(4 << 20).threads(false).mmap(false);
    drop(dense_log(&disk, options().wal(wal), 300, 1190));
    let log = open_with_large_segments(&disk);
    while append(&log, 0..100, 1, 1190, 0).is_ok() {}
    take_free_space(&disk);
    assert_way_out(&log, 0, 3800);
}

fn open_with_large_segments(disk: &SimDisk) -> RaftLog {
    let wal = Options::new().segment_size(1 << 20).threads(false).mmap(false);
    options().wal(wal).open_on(Arc::new(disk.clone())).unwrap()
}

/// Opens the log, and checks the only entry of group 0.
fn open_with_entry(disk: &SimDisk, size: usize) -> RaftLog {
    let log = open_with_large_segments(disk);
    assert_eq!(entries(&log.group(0).unwrap(), 1, 2, None).unwrap()[0].data, vec![7; size]);
    log
}

/// The purge leaves less of the reserve than recovery would need for a copy of the entry.
#[test]
fn the_log_opens_at_each_point_of_a_purge_that_relocates_a_large_entry() {
    const SIZE: usize = 700_000;
    let disk = SimDisk::new();
    disk.set_space(Some(5 << 20));
    let log = open_with_large_segments(&disk);
    (0..2).for_each(|group| drop(log.create_group(group, conf(&[1, 2])).unwrap()));
    append(&log, 0..1, 1, SIZE, 1).unwrap();
    while append(&log, 1..2, 1, 20_000, 0).is_ok() {}
    take_free_space(&disk);
    checkpoint(&log, 1, last(&log, 1), 100).unwrap();
    disk.keep_history();
    assert_eq!(log.purge().unwrap().entries_relocated, 1);
    let mut without_space = 0;
    for call in disk.history() {
        let killed = disk.before(call).unwrap();
        let space =
            killed.free_space().unwrap() as usize + killed.contents("reserve").map_or(0, |file| file.len());
        killed.keep_history();
        let log = open_with_entry(&killed, SIZE);
        assert!(!log.wal().recovery().clean, "call {call}");
        if space >= SIZE || log.wal().recovery().rewritten < SIZE as u64 {
            continue;
        }
        without_space += 1;
        for call in killed.history() {
            open_with_entry(&killed.before(call).unwrap().crash(CrashStyle::Chaos(call)), SIZE);
        }
        log.purge().unwrap();
        open_with_entry(&killed.crash(CrashStyle::LoseAll), SIZE);
        append(&log, 1..2, 1, 20_000, 0).unwrap();
    }
    assert!(without_space > 0);
}

#[test]
fn a_neighbour_takes_the_rest_of_three_loans() {
    neighbour_takes_loans(3);
}

#[test]
fn a_thousand_groups_fill_most_of_a_volume() {
    let growing =
        RaftOptions::new().create_by_default().node_id(1).wal(Options::new().threads(false).mmap(false));
    for (options, least) in [(options(), 19_000_000), (growing, 17_000_000)] {
        let disk = SimDisk::new();
        disk.set_space(Some(24 << 20));
        let (_, bytes) = dense_log(&disk, options, 1000, 1000);
        let reserve = disk.contents("reserve").unwrap().len();
        assert!(bytes > least, "{bytes} bytes, beside a reserve of {reserve}");
    }
}

/// Each group keeps one entry, as after an election, or with `keep > 0`.
#[test]
fn a_small_volume_takes_appends_if_each_group_has_an_entry() {
    let disk = SimDisk::new();
    let log = create(&disk, 4 << 20, 200);
    append(&log, 0..200, 1, 10, 0).unwrap();
    for round in 0..200 {
        if append(&log, 0..1, 10, 700, 0).is_err() {
            checkpoint(&log, 0, last(&log, 0), 100).unwrap();
            log.purge().unwrap();
            log.purge().unwrap();
            let reserve = disk.contents("reserve").unwrap().len();
            append(&log, 0..1, 10, 700, 0)
                .unwrap_or_else(|e| panic!("round {round}, reserve {reserve}: {e}"));
        }
    }
}

/// Adds these groups in one batch.
fn add_groups(log: &RaftLog, groups: std::ops::Range<u64>) {
    let mut batch = log.batch();
    groups.for_each(|group| batch.create_group(group, &conf(&[1, 2])).unwrap());
    log.commit(batch).unwrap();
}

#[test]
fn the_reserve_grows_when_groups_are_created() {
    let disk = SimDisk::new();
    let log = create(&disk, LARGE, 1);
    (0..40).for_each(|_| append(&log, 0..1, 1, 8000, 0).unwrap());
    let reserve = || disk.contents("reserve").unwrap().len();
    let before = reserve();
    add_groups(&log, 1..100);
    assert!(reserve() >= before + (256 << 10), "from {before} to {} bytes", reserve());
}

/// The reserve cannot grow for the late groups, and their checkpoints come first.
fn late_groups_have_a_way_out(entry_size: usize, snapshot_size: usize) {
    let disk = SimDisk::new();
    // This reserve is much smaller than a segment.
    let wal = Options::new().segment_size(1 << 20).max_staged_size(64 << 10).threads(false).mmap(false);
    let log = options().wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    add_groups(&log, 0..2);
    while log.wal().segments().len() < 3 {
        append(&log, 0..2, 1, 20_000, 0).unwrap();
    }
    take_free_space(&disk);
    add_groups(&log, 2..202);
    let refused = (2..202).find(|group| append(&log, *group..group + 1, 1, entry_size, 0).is_err()).unwrap();
    assert!(refused >= 7, "only {refused} groups got entries");
    while append(&log, 0..2, 1, 20_000, 0).is_ok() {}
    take_free_space(&disk);
    assert_way_out_for(&log, (0..refused).rev().collect(), 0, snapshot_size);
}

/// The rule sees totals only, so it provides for the large snapshots in both cases.
#[test]
fn late_groups_get_entries_only_as_far_as_the_reserve_pays_for_them() {
    late_groups_have_a_way_out(3000, 100);
    late_groups_have_a_way_out(64_000, 60_000);
}

#[test]
fn a_log_of_two_segments_keeps_its_share_when_a_neighbour_fills_the_disk() {
    let disk = SimDisk::new();
    let log = open_with_large_segments(&disk);
    add_groups(&log, 0..200);
    append(&log, 0..200, 1, 1000, 0).unwrap();
    take_free_space(&disk);
    let reserve = disk.contents("reserve").unwrap().len();
    while append(&log, 0..200, 1, 1000, 0).is_ok() {
        take_free_space(&disk);
    }
    assert!(disk.contents("reserve").unwrap().len() >= reserve);
    take_free_space(&disk);
    assert_way_out(&log, 0, 100);
}

/// The log has less than 512 KiB, and earlier snapshots have spent all that they may.
#[test]
fn a_short_log_pays_for_a_large_last_snapshot() {
    let disk = SimDisk::new();
    // The reserve for a larger segment would have space for the snapshot anyway.
    let wal = Options::new().segment_size(96 << 10).threads(false).mmap(false);
    let log = options().wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    add_groups(&log, 0..3);
    let grow = || -> Result<()> {
        append(&log, 0..1, 30, 1000, 0)?;
        let mut batch = log.batch();
        batch.set_applied(0, last(&log, 0), 1)?;
        log.commit(batch)?;
        append(&log, 1..3, 10, 1000, 0)
    };
    (0..3).for_each(|_| grow().unwrap());
    take_free_space(&disk);
    while grow().is_ok() {}
    take_free_space(&disk);
    let save = |index| log.group(0).unwrap().save_snapshot(index, conf(&[1, 2]), [1; 10]);
    let refused = (1..90).find_map(|index| save(index).err()).unwrap();
    assert!(refused.is_full(), "{refused}");
    checkpoint(&log, 0, last(&log, 0), 64 << 10).unwrap();
    assert_way_out_for(&log, vec![1, 2], 0, 100);
}
