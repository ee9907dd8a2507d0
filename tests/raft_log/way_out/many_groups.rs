//! The share of the reserve that many Raft groups need for their last checkpoints.

use std::sync::Arc;

use raft::Config;
use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall::raft::{CheckpointBatch, RaftLog, RaftOptions, ReadyLoop, Result};
use seawall_test_support::raft::{conf, entry, hard};

fn create(disk: &SimDisk, space: u64, groups: u64) -> RaftLog {
    disk.set_space(Some(space));
    let wal = Options::new().segment_size(256 << 10).threads(false).mmap(false);
    let log = RaftOptions::new().node_id(1).wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    let mut batch = log.batch();
    (0..groups).for_each(|group| batch.create_group(group, &conf(&[1, 2])).unwrap());
    log.commit(batch).unwrap();
    log
}

fn last(log: &RaftLog, group: u64) -> u64 {
    log.group(group).unwrap().recovered().last_index
}

fn append(log: &RaftLog, group: u64) -> Result<()> {
    let first = last(log, group) + 1;
    let mut entries: Vec<_> = (first..first + 10).map(|index| entry(index, 1)).collect();
    entries.iter_mut().for_each(|entry| entry.data = vec![7; 700].into());
    let mut batch = log.batch();
    batch.append(group, &entries)?;
    batch.set_hard_state(group, &hard(1, 0, first + 9))?;
    log.commit(batch).map(drop)
}

#[test]
fn a_batch_of_checkpoints_that_keep_entries_frees_a_full_disk() {
    const GROUPS: u64 = 100;
    const SPACE: u64 = 12 << 20;
    let disk = SimDisk::new();
    let log = create(&disk, SPACE, GROUPS);
    (0..GROUPS).cycle().find(|group| append(&log, *group).is_err());
    disk.set_space(Some(SPACE - disk.free_space().unwrap()));
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut batch = CheckpointBatch::new();
    let mut members = Vec::new();
    for group in 0..GROUPS {
        let (mut raw, mut ready_loop) =
            ReadyLoop::start(&Config::new(1), log.group(group).unwrap(), &logger).unwrap();
        while ready_loop.next(&mut raw).unwrap().is_some() {}
        ready_loop.checkpoint_in(&mut batch, ready_loop.applied(), vec![1; 3800], 1).unwrap();
        members.push((raw, ready_loop));
    }
    batch.commit().unwrap();
    for _ in 0..3 {
        for (raw, ready_loop) in &mut members {
            while ready_loop.next(raw).unwrap().is_some() {}
        }
        log.sync().unwrap();
        log.purge().unwrap();
    }
    assert!((0..GROUPS).all(|group| log.group(group).unwrap().recovered().first_index > 1));
    append(&log, 0).unwrap();
}

#[test]
fn a_volume_that_is_smaller_than_the_share_still_takes_appends() {
    for (groups, space) in [(20, 1 << 20), (200, 4 << 20), (1000, 5 << 20)] {
        let disk = SimDisk::new();
        let log = create(&disk, space, groups);
        while append(&log, 0).is_ok() {}
        log.group(0).unwrap().checkpoint(last(&log, 0), &conf(&[1, 2]), [1; 100], 0).unwrap();
        log.purge().unwrap();
        log.purge().unwrap();
        append(&log, 0).unwrap_or_else(|e| panic!("{groups} groups: {e}"));
    }
}
