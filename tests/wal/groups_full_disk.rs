//! Single commits that free space on a full disk. Each takes a block of the reserve, so they use it
//! up. A purge must then be able to refill it, however often the log was reopened in between.

use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::groups::{Error, GroupLog, GroupOptions, KeyScope, Position, WriteBatch};
use seawall::io::sim::{Rng, SimDisk};
use seawall_test_support::search::{seeds, sized};

const SMALL: u64 = 64 << 10;

/// The reserve has the size of a segment, and more if the log has keys.
fn open(disk: &SimDisk, segment_size: u64) -> GroupLog {
    let wal =
        Options::new().segment_size(segment_size).max_staged_size(8 << 10).block_align(4096).mmap(false);
    let wal = wal.threads(false).idle_marker(Duration::from_hours(1));
    GroupOptions::new().wal(wal).open_on(Arc::new(disk.clone())).unwrap()
}

fn stop(log: GroupLog, disk: &mut SimDisk, is_killed: bool) {
    if is_killed {
        *disk = disk.kill();
    }
    drop(log);
}

fn small_disk(rng: &mut Rng, scale: u64) -> SimDisk {
    let disk = SimDisk::new();
    disk.set_space(Some((scale * (700 + rng.below(900))) << 10));
    disk
}

fn commit(log: &GroupLog, stage: impl FnOnce(&mut WriteBatch) -> Result<(), Error>) -> Result<(), Error> {
    let mut batch = log.batch();
    stage(&mut batch)?;
    log.commit(batch).map(drop)
}

/// Commits a batch that frees space. If the disk is full, one purge must make room for it.
fn free(log: &GroupLog, case: &str, stage: impl Fn(&mut WriteBatch) -> Result<(), Error>) {
    let Err(refused) = commit(log, &stage) else { return };
    assert!(refused.is_full(), "{case}: {refused}");
    let report = log.purge().unwrap();
    assert!(commit(log, &stage).is_ok(), "{case}: {report:?}");
}

#[test]
fn keys_that_fill_a_disk_can_be_deleted_one_by_one() {
    let few_keys_left = [5295, 6783];
    let many_restarts = [416, 6711, 7845, 12851, 13811, 16453, 1_332_704_688_000_039];
    let freed_during_the_purge = 6235;
    let known = (0..6).chain(few_keys_left).chain(many_restarts).chain([freed_during_the_purge]);
    for seed in seeds(known.step_by(sized(7, 1))) {
        let mut rng = Rng::new(seed);
        let mut disk = small_disk(&mut rng, 1);
        let mut log = open(&disk, SMALL);
        let value = vec![1; 500 + rng.below(3000) as usize];
        let per_batch = 1 + rng.below(10);
        let put = |first: u64| {
            let mut keys = first..first + per_batch;
            commit(&log, |batch| keys.try_for_each(|n| batch.put(KeyScope::Log, &n.to_be_bytes(), &value)))
        };
        let count = (0..).step_by(per_batch as usize).find(|first| put(*first).is_err()).unwrap();
        let mut left: Vec<u64> = (0..count).collect();
        while !left.is_empty() {
            let newest = left.len() as u64 - 1;
            let next = [newest, 0, rng.below(newest + 1)][(seed % 3) as usize];
            let key = left.remove(next as usize).to_be_bytes();
            if seed % 2 == 1 && rng.below(if seed % 8 == 3 { 5 } else { 40 }) == 0 {
                stop(log, &mut disk, seed % 8 == 1);
                log = open(&disk, SMALL);
            }
            let case = format!("seed {seed}, {} of {count} left", left.len());
            free(&log, &case, |batch| batch.delete(KeyScope::Log, &key));
        }
        assert_eq!(log.space().unwrap().live_bytes, 0);
    }
}

#[test]
fn entries_that_fill_a_disk_can_be_dropped_a_few_at_a_time() {
    for seed in seeds((0..8).chain([107, 395, 415, 856, 1099, 3307]).step_by(sized(4, 1))) {
        let mut rng = Rng::new(seed);
        // Only a large reserve keeps a piece for a restart.
        let has_restarts = seed % 4 == 3;
        let scale = if has_restarts { 6 } else { 1 };
        let mut disk = small_disk(&mut rng, scale);
        let mut log = open(&disk, scale * SMALL);
        let groups = 1 + rng.below(3);
        (0..groups).for_each(|group| drop(log.create_group(group, None).unwrap()));
        let entries = vec![vec![1; 500 + rng.below(3000) as usize]; 1 + rng.below(10) as usize];
        let append = |group| Ok::<_, Error>(log.group(group).unwrap().append(&entries)?.1.wait()?);
        (0..groups).cycle().find(|group| append(*group).is_err());
        // A few commits drop more than a segment, so the reserve lasts until a purge can help.
        let step = 24_000 / entries[0].len() + rng.below(20) as usize;
        let last = log.group(groups - 1).unwrap().last().unwrap().unwrap();
        for index in (step as u64..=last.index).step_by(step) {
            for group in 0..groups {
                if has_restarts && rng.below(10) == 0 {
                    stop(log, &mut disk, seed % 8 == 3);
                    log = open(&disk, scale * SMALL);
                }
                let case = format!("seed {seed}, group {group} of {groups}, entry {index} of {}", last.index);
                free(&log, &case, |batch| batch.purge(group, Position { index, ..last }));
            }
        }
    }
}
