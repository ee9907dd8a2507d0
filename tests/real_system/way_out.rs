//! The ways out of a full file system: by the reserve where it suffices, and else by the ballast
//! file of `docs/operate/disk-usage.md`.

use std::path::{Path, PathBuf};
use std::process::Command;

use libtest_mimic::{Failed, Trial};
use seawall::Options;
use seawall::groups::{GroupLog, GroupOptions, Position, State};
use seawall::raft::{RaftLog, RaftOptions};
use seawall_test_support::process::{alone, drop_privileges, give_to_nobody, in_forked_child};
use seawall_test_support::raft::{conf, entry, hard};
use seawall_test_support::way_out::needed_bytes;

use crate::mounted::{Mounted, fill_up};

const MIB: u64 = 1 << 20;

/// The part of the manual's ballast that does not depend on the snapshots.
const FOUR_SEGMENTS: u64 = 256 * MIB;

pub fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for kind in ["ext4", "xfs", "btrfs"] {
        let is_missing = Mounted::new(kind).is_none();
        let mut add = |name: &str, test: fn(&str) -> Result<(), Failed>| {
            let name = format!("{name}_on_{kind}");
            // Some of these tests fork.
            let run = {
                let name = name.clone();
                move || if alone(&name) { test(kind) } else { Ok(()) }
            };
            trials.push(Trial::test(name, run).with_kind("needs mount").with_ignored_flag(is_missing));
        };
        add("reserve_lends_to_a_state_of_2_mb", reserve_lends_to_a_state_of_2_mb);
        add("ballast_makes_space_for_a_state_of_50_mb", ballast_makes_space_for_a_state_of_50_mb);
        if kind == "btrfs" {
            add("ballast_makes_space_after_ten_restarts", ballast_makes_space_after_ten_restarts);
        }
        if kind == "ext4" {
            add("service_frees_what_root_has_filled", service_frees_what_root_has_filled);
            add("ballast_makes_space_for_a_killed_service", ballast_makes_space_for_a_killed_service);
        }
    }
    trials
}

/// A volume of 512 MiB that has a ballast file, and `free` bytes for the log.
fn volume(kind: &str, ballast: u64, free: u64) -> Result<Mounted, Failed> {
    let mounted = Mounted::with_size(kind, 512 * MIB).ok_or("mounting failed, although it worked earlier")?;
    if ballast > 0 {
        let mut fallocate = Command::new("fallocate");
        fallocate.arg("-l").arg(ballast.to_string()).arg(mounted.path().join("ballast"));
        assert!(fallocate.status()?.success());
    }
    assert!(mounted.leave(free));
    Ok(mounted)
}

fn open(dir: &Path) -> seawall::raft::Result<RaftLog> {
    RaftOptions::new().create_by_default().node_id(1).open(dir)
}

fn last_index(log: &RaftLog) -> u64 {
    log.group(1).unwrap().recovered().last_index
}

/// Commits so many entries of 100 KB in one batch.
fn append(log: &RaftLog, count: u64) -> seawall::raft::Result<()> {
    let last = last_index(log) + count;
    let mut batch = log.batch();
    for index in last_index(log) + 1..=last {
        let mut entry = entry(index, 1);
        entry.data = vec![7; 100_000].into();
        batch.append(1, &[entry])?;
    }
    batch.set_hard_state(1, &hard(1, 1, last))?;
    log.commit(batch).map(drop)
}

/// A refusal makes the next segment smaller, so only several in a row show that the disk is full.
fn append_until_full(log: &RaftLog) {
    while (0..3).any(|_| append(log, 5).map_err(|e| assert!(e.is_full(), "{e}")).is_ok()) {}
}

fn checkpoint(log: &RaftLog, state: usize) -> seawall::raft::Result<()> {
    log.group(1).unwrap().checkpoint(last_index(log), &conf(&[1]), vec![1; state], 0)
}

/// The log's own thread may free the segments before the explicit purge does.
fn free_by_checkpoint(log: &RaftLog, state: usize) -> Result<(), Failed> {
    let oldest = log.wal().first_lsn();
    checkpoint(log, state)?;
    log.purge()?;
    assert!(log.wal().first_lsn() > oldest);
    Ok(())
}

/// The log's segments grow large, and then get small again as the disk fills.
fn filled_by_one_group(mounted: &Mounted) -> Result<RaftLog, Failed> {
    let log = open(&mounted.path().join("log"))?;
    log.create_group(1, conf(&[1]))?;
    // This batch needs a segment of 16 MiB, however slowly the test runs.
    append(&log, 100)?;
    append_until_full(&log);
    Ok(log)
}

fn reserve_lends_to_a_state_of_2_mb(kind: &str) -> Result<(), Failed> {
    let mounted = volume(kind, 0, 100 * MIB)?;
    let log = filled_by_one_group(&mounted)?;
    free_by_checkpoint(&log, 2_000_000)?;
    Ok(append(&log, 5)?)
}

fn ballast_makes_space_for_a_state_of_50_mb(kind: &str) -> Result<(), Failed> {
    const STATE: usize = 50_000_000;
    let mounted = volume(kind, STATE as u64 + FOUR_SEGMENTS, 80 * MIB)?;
    let log = filled_by_one_group(&mounted)?;
    let refused = checkpoint(&log, STATE).unwrap_err();
    assert!(refused.is_full(), "{refused}");
    let needed = needed_bytes(&refused);
    assert!((STATE as u64..STATE as u64 + 20 * MIB).contains(&needed), "{refused}");
    drop(log);

    mounted.remove("ballast")?;
    let log = open(&mounted.path().join("log"))?;
    // A member that is started again appends an entry before it can save a checkpoint.
    append(&log, 1)?;
    free_by_checkpoint(&log, STATE)?;
    Ok(append(&log, 5)?)
}

fn ballast_makes_space_after_ten_restarts(kind: &str) -> Result<(), Failed> {
    let mounted = volume(kind, FOUR_SEGMENTS, 40 * MIB)?;
    let dir = mounted.path().join("log");
    drop(filled_by_one_group(&mounted)?);
    for restart in 0..10 {
        fill_up(&mounted.path().join(format!("neighbour-{restart}")))?;
        in_forked_child((), |()| match open(&dir) {
            Ok(log) => {
                let group = log.group(1).unwrap();
                // Each of these drops too little to free a segment.
                let saved = group.checkpoint(restart + 1, &conf(&[1]), [1; 100], 0);
                saved.unwrap_or_else(|e| assert!(e.is_full(), "{e}"));
                // The process ends with its log open, as if it was killed.
                std::mem::forget(group);
                std::mem::forget(log);
            }
            Err(e) => assert!(e.is_full(), "{e}"),
        });
    }
    mounted.remove("ballast")?;
    let log = open(&dir)?;
    free_by_checkpoint(&log, 100)?;
    Ok(append(&log, 5)?)
}

const QUEUES: u64 = 3;

/// The unused end of a larger segment could exceed root's blocks, and so give the service space.
fn service_options() -> GroupOptions {
    GroupOptions::new().wal(Options::new().segment_size(4 * MIB))
}

/// Runs `work` on the log, in a process that has no access to the blocks that ext4 keeps for root.
fn as_service(dir: &Path, work: impl FnOnce(GroupLog)) {
    in_forked_child((), |()| {
        drop_privileges();
        work(service_options().open(dir).unwrap());
    });
}

fn service_dir(mounted: &Mounted) -> Result<PathBuf, Failed> {
    let dir = mounted.path().join("log");
    std::fs::create_dir(&dir)?;
    give_to_nobody(mounted.path().parent().ok_or("no parent")?)?;
    give_to_nobody(&dir)?;
    Ok(dir)
}

/// Returns `false` if the disk is full.
fn append_to_queue(log: &GroupLog, queue: u64) -> bool {
    match log.group(queue).unwrap().append(&[vec![7; 200_000]]) {
        Ok((_, ticket)) => ticket.wait().is_ok(),
        Err(refused) => {
            assert!(refused.is_full(), "{refused}");
            false
        }
    }
}

/// Uses up the segment that the log has preallocated.
fn append_until_refused(log: &GroupLog) {
    while (0..QUEUES).any(|queue| append_to_queue(log, queue)) {}
}

/// Writes 60 MB, which is more than the 5 % of the volume that only root may use.
fn write_queues(log: &GroupLog) {
    let mut batch = log.batch();
    (0..QUEUES).for_each(|queue| batch.create_group(queue, None, State::new()).unwrap());
    log.commit(batch).unwrap();
    assert!((0..300).all(|n| append_to_queue(log, n % QUEUES)));
}

fn drop_everything_and_append(log: GroupLog) {
    let oldest = log.wal().first_lsn();
    for queue in 0..QUEUES {
        let mut batch = log.batch();
        batch.purge(queue, log.group(queue).unwrap().last().unwrap().unwrap()).unwrap();
        log.commit(batch).unwrap();
    }
    log.purge().unwrap();
    assert!(log.wal().first_lsn() > oldest);
    assert!(append_to_queue(&log, 0));
    log.close().unwrap();
}

/// Takes all free space, including the blocks that ext4 keeps for root.
fn fill_as_root(mounted: &Mounted) -> Result<(), Failed> {
    let free = fs2::available_space(mounted.path())?;
    let mut fallocate = Command::new("fallocate");
    fallocate.arg("-l").arg(free.to_string()).arg(mounted.path().join("most"));
    assert!(fallocate.status()?.success());
    Ok(fill_up(&mounted.path().join("rest"))?)
}

/// The space that the service frees goes to root's blocks, so the first piece ends the reserve.
fn service_frees_what_root_has_filled(kind: &str) -> Result<(), Failed> {
    let mounted = volume(kind, 0, 300 * MIB)?;
    let dir = service_dir(&mounted)?;
    as_service(&dir, |log| {
        write_queues(&log);
        log.close().unwrap();
    });
    fill_as_root(&mounted)?;
    as_service(&dir, |log| {
        append_until_refused(&log);
        log.close().unwrap();
    });
    as_service(&dir, drop_everything_and_append);
    Ok(())
}

fn ballast_makes_space_for_a_killed_service(kind: &str) -> Result<(), Failed> {
    let of_root = 512 * MIB / 20;
    let mounted = volume(kind, FOUR_SEGMENTS + of_root, 160 * MIB)?;
    let dir = service_dir(&mounted)?;
    as_service(&dir, |log| {
        write_queues(&log);
        log.close().unwrap();
    });
    fill_as_root(&mounted)?;
    as_service(&dir, |log| {
        append_until_refused(&log);
        let mut batch = log.batch();
        batch.purge(0, Position { index: 1, term: 0 }).unwrap();
        log.commit(batch).unwrap();
        // The process ends with its log open, as if it was killed.
        std::mem::forget(log);
    });
    in_forked_child((), |()| {
        drop_privileges();
        // The log opens unless its last block is unconfirmed, for whose copy it has no reserve.
        if let Err(refused) = service_options().open(&dir) {
            assert!(refused.is_full() && needed_bytes(&refused) < FOUR_SEGMENTS, "{refused}");
        }
    });
    mounted.remove("ballast")?;
    as_service(&dir, drop_everything_and_append);
    Ok(())
}
