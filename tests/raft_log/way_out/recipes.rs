//! Cases that once were dead ends, or were refused without need.

use std::sync::Arc;

use raft::Config;
use seawall::Options;
use seawall::groups::{Error, GroupLog, GroupOptions, Position, State};
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall::raft::{RaftOptions, ReadyLoop, Work};
use seawall_test_support::raft::{conf, entry};

/// A log whose only group has filled the disk.
fn full_queue(wal: Options, space: u64, entries: &[Vec<u8>]) -> GroupLog {
    let disk = SimDisk::new();
    disk.set_space(Some(space));
    let log = GroupOptions::new().wal(wal.threads(false)).open_on(Arc::new(disk)).unwrap();
    let queue = log.create_group(0, None).unwrap();
    while let Ok((_, ticket)) = queue.append(entries) {
        ticket.wait().unwrap();
    }
    log
}

fn compact(log: &GroupLog, index: u64) -> Result<(), Error> {
    let mut batch = log.batch();
    batch.purge(0, Position { index, term: 0 })?;
    log.commit(batch).map(drop)
}

#[test]
fn a_queue_that_drops_one_entry_for_each_commit_gets_its_space_back() {
    let log = full_queue(Options::new(), 8 << 20, &vec![vec![7; 200]; 100]);
    let oldest = log.wal().first_lsn();
    let mut refusals = 0;
    for index in 0..10_000 {
        if let Err(refused) = compact(&log, index) {
            assert!(refused.is_full(), "{refused}");
            assert!(refused.to_string().contains("held by group 0"), "{refused}");
            refusals += 1;
        }
        if index % 100 == 0 && log.purge().unwrap().segments_freed > 0 {
            break;
        }
    }
    assert!(refusals > 0 && log.wal().first_lsn() > oldest, "{refusals} refusals");
    compact(&log, log.group(0).unwrap().last().unwrap().unwrap().index).unwrap();
    log.purge().unwrap();
    log.group(0).unwrap().append(&["there is space again"]).unwrap().1.wait().unwrap();
}

/// The first commits leave whole segments to a purge, so the later ones take no way out away.
#[test]
fn seventy_compactions_need_no_purge_between_them() {
    for (entries_per_append, step) in [(30, 1), (5, 1), (1, 1), (30, 30), (1, 30)] {
        let entries = vec![vec![7; 3000]; entries_per_append];
        let log = full_queue(Options::new().segment_size(256 << 10), 1500 << 10, &entries);
        for n in 1..=70 {
            let compacted = compact(&log, step * n - 1);
            assert!(
                compacted.is_ok(),
                "{entries_per_append} entries per append, {step} per commit, commit {n}: {compacted:?}"
            );
        }
        assert!(log.purge().unwrap().segments_freed > 0);
        compact(&log, 10_000).unwrap();
        log.purge().unwrap();
        log.group(0).unwrap().append(&entries).unwrap().1.wait().unwrap();
    }
}

#[test]
fn a_queue_can_be_removed_after_its_commits_were_refused() {
    let log = full_queue(Options::new().segment_size(256 << 10), 1500 << 10, &vec![vec![7; 40]; 100]);
    assert!((0..200).any(|index| compact(&log, index).is_err()));
    log.remove_group(0).unwrap();
    assert!(log.purge().unwrap().segments_freed > 0);
    log.create_group(1, None).unwrap().append(&["there is space again"]).unwrap().1.wait().unwrap();
}

/// Two thirds of each segment stay live, so only the reserve's need makes a purge relocate them.
#[test]
fn a_purge_relocates_live_segments_to_refill_the_reserve() {
    let disk = SimDisk::new();
    disk.set_space(Some(16 << 20));
    let wal = Options::new().segment_size(256 << 10).threads(false);
    let log = GroupOptions::new().wal(wal).open_on(Arc::new(disk)).unwrap();
    let queues: Vec<_> = (0..3).map(|group| log.create_group(group, None).unwrap()).collect();
    // These raise the floor above the cost of relocating a segment.
    let mut batch = log.batch();
    (3..2000).for_each(|group| batch.create_group(group, None, State::new()).unwrap());
    log.commit(batch).unwrap();
    for queue in queues.iter().cycle() {
        let Ok((_, ticket)) = queue.append(&[[7; 1000]; 19]) else {
            break;
        };
        ticket.wait().unwrap();
    }
    log.remove_group(2).unwrap();
    let mut refusals = 0;
    for index in 0..500 {
        if refusals < 3 && compact(&log, index).is_err() {
            refusals += 1;
            log.purge().unwrap();
            compact(&log, index).unwrap();
        }
    }
    assert!(refusals > 1, "{refusals}");
}

/// A segment that is full of keys takes more than its own size to relocate.
#[test]
fn the_reserve_can_relocate_a_segment_of_live_keys() {
    const SPACE: u64 = 28 << 20;
    let disk = SimDisk::new();
    disk.set_space(Some(SPACE));
    let wal = Options::new().segment_size(1 << 20).threads(false);
    let log = GroupOptions::new().wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    let queue = log.create_group(0, None).unwrap();
    let append = || queue.append(&[[7; 1000]; 19]).map(|(_, ticket)| ticket.wait().unwrap());
    // The first segments of a log are small.
    assert!((0..500).all(|_| append().is_ok()));
    let before_keys = queue.last().unwrap().unwrap().index;
    for first in (0..4000u64).step_by(20) {
        let mut batch = log.batch();
        (first..first + 20).for_each(|key| batch.put(0, &key.to_be_bytes(), &[7; 1000]).unwrap());
        log.commit(batch).unwrap();
    }
    while append().is_ok() {}
    compact(&log, before_keys).unwrap();
    log.purge().unwrap();
    while append().is_ok() {}
    disk.set_space(Some(SPACE - disk.free_space().unwrap()));
    compact(&log, queue.last().unwrap().unwrap().index).unwrap();
    log.purge().unwrap();
    assert!((0..200).all(|_| append().is_ok()));
}

#[test]
fn a_ready_loop_saves_a_checkpoint_when_no_byte_is_free() {
    let disk = SimDisk::new();
    let wal = Options::new().segment_size(64 << 10).threads(false);
    let log = RaftOptions::new().first_start(true).wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let storage = log.create_group(1, conf(&[1])).unwrap();
    let (mut raw, mut ready_loop) = ReadyLoop::start(&Config::new(1), storage, &logger).unwrap();
    raw.campaign().unwrap();
    let mut applied = 0;
    while applied < 100 {
        match ready_loop.next(&mut raw).unwrap() {
            Some(Work::Apply(entries)) => applied = entries.last().unwrap().index,
            Some(_) => {}
            None => raw.propose(vec![], vec![7; 3000]).unwrap(),
        }
    }
    disk.set_space(Some(u64::MAX / 2));
    disk.set_space(Some(u64::MAX / 2 - disk.free_space().unwrap()));
    let segments = log.wal().segments().len();

    ready_loop.checkpoint(&raw, applied, [1; 100], 0).unwrap();
    log.purge().unwrap();
    assert!(log.wal().segments().len() < segments / 2, "{:?}", log.wal().segments());
}

/// The segments get smaller as the disk fills, and the reserve must not follow them.
#[test]
fn a_filling_disk_leaves_the_reserve_for_a_snapshot_of_two_megabytes() {
    let disk = SimDisk::new();
    disk.set_space(Some(50 << 20));
    let log = RaftOptions::new()
        .first_start(true)
        .wal(Options::new().threads(false))
        .open_on(Arc::new(disk))
        .unwrap();
    let group = log.create_group(1, conf(&[1])).unwrap();
    let append = |size| {
        let index = group.recovered().last_index + 1;
        let mut entry = entry(index, 1);
        entry.data = vec![7; size].into();
        let mut batch = log.batch();
        batch.append(1, &[entry]).unwrap();
        batch.set_commit(1, index).unwrap();
        log.commit(batch).is_ok()
    };
    // This entry needs a segment of 8 MiB, however slowly the test runs.
    assert!(append(5_000_000));
    // A refusal makes the next segment smaller.
    while (0..3).any(|_| append(500_000)) {}
    group.checkpoint(group.recovered().last_index, &conf(&[1]), vec![1; 2_000_000], 0).unwrap();
    log.purge().unwrap();
    assert!(append(500_000));
}
