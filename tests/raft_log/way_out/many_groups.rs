//! The share of the reserve that many Raft groups need for their last checkpoints.

use std::ops::Range;
use std::sync::Arc;

use raft::eraftpb::{Message, MessageType};
use raft::{Config, RawNode};
use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall::raft::{Node, NodeConfig, RaftLog, RaftOptions, ReadyLoop, Result, SafeStorage, SnapshotPolicy};
use seawall_test_support::raft::checkpoint_batch::CheckpointBatch;
use seawall_test_support::raft::{conf, entry, hard, store_commit};
use seawall_test_support::search::sized;
use seawall_test_support::way_out::{Append, Application as _};

use super::drivers::{Commit, Driver, Habits, Members};

fn create(disk: &SimDisk, space: u64, groups: u64) -> RaftLog {
    disk.set_space(Some(space));
    let wal = Options::new().segment_size(256 << 10).threads(false).mmap(false);
    let log =
        RaftOptions::new().create_by_default().node_id(1).wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    let mut batch = log.batch();
    (0..groups).for_each(|group| batch.create_group(group, &conf(&[1, 2])).unwrap());
    log.commit(batch).unwrap();
    log
}

fn last(log: &RaftLog, group: u64) -> u64 {
    log.group(group).unwrap().recovered().last_index
}

fn append(log: &RaftLog, group: u64) -> Result<()> {
    append_with_lag(log, group, 0)
}

/// Appends ten entries, and stores a commit index that is `lag` entries before the last.
fn append_with_lag(log: &RaftLog, group: u64, lag: u64) -> Result<()> {
    let first = last(log, group) + 1;
    let mut entries: Vec<_> = (first..first + 10).map(|index| entry(index, 1)).collect();
    entries.iter_mut().for_each(|entry| entry.data = vec![7; 700].into());
    let mut batch = log.batch();
    batch.append(group, &entries)?;
    batch.set_hard_state(group, &hard(1, 0, (first + 9).saturating_sub(lag)))?;
    log.commit(batch).map(drop)
}

/// A log whose groups have left no byte of the disk free.
fn full_log(groups: u64, space: u64, lag: u64) -> RaftLog {
    let disk = SimDisk::new();
    let log = create(&disk, space, groups);
    (0..groups).cycle().find(|group| append_with_lag(&log, *group, lag).is_err());
    disk.set_space(Some(space - disk.free_space().unwrap()));
    log
}

fn checkpoint(log: &RaftLog, group: u64, index: u64) -> Result<()> {
    let storage = log.group(group).unwrap();
    store_commit(&storage, index)?;
    storage.checkpoint(index, &conf(&[1, 2]), [1; 100], 0)
}

fn start(log: &RaftLog, group: u64) -> (RawNode<SafeStorage>, ReadyLoop) {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let (mut raw, mut ready_loop) =
        ReadyLoop::start(&Config::new(1), log.group(group).unwrap(), &logger).unwrap();
    while ready_loop.next(&mut raw).unwrap().is_some() {}
    (raw, ready_loop)
}

/// Checks that a checkpoint of each group, `lag` entries before its last, frees the disk.
fn assert_way_out(log: &RaftLog, lag: u64) {
    for group in log.groups() {
        let index = last(log, group) - lag;
        if checkpoint(log, group, index).is_err() {
            log.purge().unwrap();
            checkpoint(log, group, index).unwrap_or_else(|e| panic!("group {group}: {e}"));
        }
    }
    log.purge().unwrap();
    append(log, 0).unwrap();
}

#[test]
fn checkpoints_above_the_stored_commit_index_leave_a_way_out() {
    let log = full_log(10, 3 << 20, u64::MAX);
    assert!((1..last(&log, 0)).any(|index| checkpoint(&log, 0, index).is_err()));
    assert_way_out(&log, 0);
}

#[test]
fn groups_whose_last_entry_is_never_committed_have_a_way_out() {
    let log = full_log(40, 8 << 20, 1);
    assert!((1..last(&log, 0)).any(|index| checkpoint(&log, 0, index).is_err()));
    assert_way_out(&log, 1);
}

#[test]
fn checkpoints_that_keep_fewer_and_fewer_entries_leave_a_way_out() {
    let log = full_log(10, 3 << 20, 0);
    let (mut raw, mut ready_loop) = start(&log, 0);
    let index = ready_loop.applied();
    for keep in (1..index).rev() {
        let mut batch = CheckpointBatch::new();
        batch.add(&mut ready_loop, index, vec![1; 100], keep).unwrap();
        batch.commit().unwrap();
        while ready_loop.next(&mut raw).unwrap().is_some() {}
    }
    assert_way_out(&log, 0);
}

#[test]
fn a_follower_learns_its_commit_index_on_a_full_disk() {
    let log = full_log(1, 1 << 20, u64::MAX);
    let (mut raw, mut ready_loop) = start(&log, 0);
    for commit in [1, 2, last(&log, 0)] {
        let mut heartbeat = Message { from: 2, to: 1, term: 1, commit, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        ready_loop.step(&mut raw, heartbeat).unwrap();
        while ready_loop.next(&mut raw).unwrap().is_some() {}
        log.sync().unwrap();
        assert_eq!(ready_loop.applied(), commit);
    }
    assert_way_out(&log, 0);
}

/// A leader's snapshot would free its disk, and it gets one only while it follows.
#[test]
fn a_repairing_follower_stores_a_commit_index_below_its_last_entry() {
    let log = full_log(2, 4 << 20, u64::MAX);
    assert!((1..last(&log, 0)).any(|index| checkpoint(&log, 0, index).is_err()));
    let mut node = Node::new(NodeConfig::new(1).repair_from_peers(true), log.group(1).unwrap()).unwrap();
    for commit in 1..10 {
        let mut heartbeat = Message { from: 2, to: 1, term: 1, commit, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        node.step(heartbeat).unwrap();
        drop(node.wait_durable().unwrap());
        log.sync().unwrap();
    }
    assert_eq!(log.group(1).unwrap().hard_state().commit, 9);
}

#[test]
fn keys_that_are_written_with_a_commit_index_leave_a_way_out() {
    let log = full_log(40, 8 << 20, 1);
    for group in 0..40 {
        let (mut raw, mut ready_loop) = start(&log, group);
        for key in 0..200u64 >> (group / 6) {
            ready_loop.put(group, &key.to_be_bytes(), &[7; 1000]).unwrap();
        }
        let commit = last(&log, group);
        let mut heartbeat = Message { from: 2, to: 1, term: 1, commit, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        ready_loop.step(&mut raw, heartbeat).unwrap();
        if let Err(refused) = ready_loop.next(&mut raw) {
            assert!(refused.is_full(), "{refused}");
        }
        log.sync().unwrap();
    }
    log.purge().unwrap();
    assert_way_out(&log, 0);
}

#[test]
fn a_database_that_is_ahead_of_the_commit_index_starts_on_a_full_disk() {
    let log = full_log(1, 1 << 20, u64::MAX);
    // The first of these may still fit into the last segment.
    for index in [1, 2, 3, last(&log, 0)] {
        log.group(0).unwrap().start_from(index, 1).unwrap();
    }
    assert_way_out(&log, 0);
}

/// Each group drops its first append, which frees nothing, and then learns that the second is
/// committed too.
#[test]
fn each_group_can_take_a_checkpoint_at_its_commit_index_and_another_at_its_last_entry() {
    const GROUPS: u64 = 150;
    let drivers = [Driver::ReadyLoop, Driver::None, Driver::ReadyLoopWithBatches, Driver::Node];
    for driver in drivers.into_iter().take(sized(1, 4)) {
        let disk = SimDisk::new();
        let wal = Options::new().segment_size(64 << 10).threads(false).mmap(false);
        let habits = Habits { commit: Commit::OneAppendLater, ..Habits::PLAIN };
        let mut members =
            Members::open(Arc::new(disk.clone()), wal, driver, SnapshotPolicy::Kept, habits).unwrap();
        members.create(0..GROUPS).unwrap();
        for group in 0..GROUPS {
            members.append(group, 0..1, 100).unwrap();
            members.append(group, 1..2, 20_000).unwrap();
        }
        disk.set_space(Some(u64::MAX / 2));
        disk.set_space(Some(u64::MAX / 2 - disk.free_space().unwrap()));
        (2..).find(|item| members.append(0, *item..item + 1, 100).is_err());
        drop_all_in_rounds(&mut members, GROUPS);
    }
}

/// No file slows these groups down, and all their commits would take more than the reserve.
#[test]
fn compactions_without_files_leave_the_space_for_a_relocation() {
    const GROUPS: u64 = 300;
    let disk = SimDisk::new();
    disk.set_space(Some(3 << 20));
    let wal = Options::new().segment_size(256 << 10).threads(false).mmap(false);
    let policy = SnapshotPolicy::OnDemand;
    let mut members =
        Members::open(Arc::new(disk.clone()), wal, Driver::Node, policy, Habits::PLAIN).unwrap();
    members.create(0..GROUPS).unwrap();
    let round = |groups: Range<u64>, item| {
        groups.map(|group| Append { group, items: item..item + 1 }).collect::<Vec<_>>()
    };
    members.append_together(&round(0..GROUPS, 0), 10);
    // Only the last groups can free anything.
    (1..).find(|item| members.append_together(&round(GROUPS - 20..GROUPS, *item), 2000) == 0);
    disk.set_space(Some((3 << 20) - disk.free_space().unwrap()));
    drop_all_in_rounds(&mut members, GROUPS);
}

/// Each round of checkpoints must make progress.
fn drop_all_in_rounds(members: &mut Members, groups: u64) {
    let all: Vec<_> = (0..groups).map(|group| 0..members.count(group)).collect();
    let progress = |members: &mut Members| (members.prepared(), members.space().live_bytes);
    let mut before = progress(members);
    while let Err(refused) = members.drop_items(&all, 200) {
        let now = progress(members);
        assert_ne!(now, before, "{refused:?}");
        before = now;
        members.purge();
    }
}

/// Each restart ends a piece of the reserve, and takes another one for its copy of the last block.
#[test]
fn a_restart_between_any_two_final_writes_leaves_a_way_out() {
    let mut disk = SimDisk::new();
    disk.set_space(Some(1 << 20));
    let open = |disk: &SimDisk| {
        let wal = Options::new().segment_size(64 << 10).threads(false).mmap(false);
        RaftOptions::new().create_by_default().node_id(1).wal(wal).open_on(Arc::new(disk.clone())).unwrap()
    };
    let mut log = open(&disk);
    log.create_group(0, conf(&[1, 2])).unwrap();
    while append_with_lag(&log, 0, u64::MAX).is_ok() {}
    let end = last(&log, 0);
    let learn_commit = |log: &RaftLog, index| log.group(0).unwrap().start_from(index, 1).map(drop);
    let commit = (1..end).take_while(|index| learn_commit(&log, *index).is_ok()).last().unwrap();
    let save = |log: &RaftLog, index| log.group(0).unwrap().checkpoint(index, &conf(&[1, 2]), [1; 3800], end);
    for step in 0..5 {
        disk = disk.kill();
        log = open(&disk);
        let written = match step {
            0 => save(&log, commit),
            1 => checkpoint(&log, 0, commit),
            2 => learn_commit(&log, end),
            3 => save(&log, end),
            _ => checkpoint(&log, 0, end),
        };
        written.unwrap_or_else(|e| panic!("step {step}: {e}"));
    }
    assert_way_out(&log, 0);
}

#[test]
fn a_batch_of_checkpoints_that_keep_entries_frees_a_full_disk() {
    const GROUPS: u64 = 100;
    let log = full_log(GROUPS, 12 << 20, 0);
    let mut members: Vec<_> = (0..GROUPS).map(|group| start(&log, group)).collect();
    // Each round frees space for more files.
    for _ in 0..4 {
        let mut batch = CheckpointBatch::new();
        for (_, ready_loop) in &mut members {
            let index = ready_loop.applied();
            batch.add(ready_loop, index, vec![1; 3800], 1).unwrap();
        }
        batch.commit().unwrap_or_else(|refused| assert!(refused.is_full(), "{refused}"));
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
