//! Many groups on one thread share their syncs, whatever they do.

use std::sync::Arc;

use raft::eraftpb::{ConfChangeType, ConfState, MessageType};
use raft::{Config, RawNode};
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{Error, GroupHandler, RaftLog, RaftOptions, ReadyLoop, SafeStorage, Work};
use seawall::{Compression, Options};
use seawall_test_support::raft::checkpoint_batch::CheckpointBatch;
use seawall_test_support::raft::{conf, snapshot};
use seawall_test_support::raw_records;

use super::member::{Member, from_leader};

const GROUPS: u64 = 200;

fn open(disk: &SimDisk) -> RaftLog {
    RaftOptions::new()
        .create_by_default()
        .wal(Options::new().segment_size(4 << 20).threads(false))
        .open_on(Arc::new(disk.clone()))
        .unwrap()
}

/// Checks the syncs of segments and directories that `work` takes. Those of the superblock depend
/// on how much the log has grown, and each snapshot file has its own.
#[track_caller]
fn assert_syncs(disk: &SimDisk, expected: usize, work: impl FnOnce()) {
    let before = disk.trace().len();
    work();
    let mut syncs = disk.trace().split_off(before);
    syncs.retain(|call| call.contains("sync") && !call.contains("superblock") && !call.contains(".snap"));
    assert_eq!(syncs.len(), expected, "{syncs:#?}");
}

fn create_all(log: &RaftLog, id: u64, members: &ConfState) -> Vec<Member> {
    let mut batch = log.batch();
    (1..=GROUPS).for_each(|group| batch.create_group(group, members).unwrap());
    log.commit(batch).unwrap();
    (1..=GROUPS).map(|group| Member::start(&Config::new(id), log.group(group).unwrap())).collect()
}

/// Collects the checkpoints of all groups in one batch.
#[derive(Default)]
struct Batching {
    checkpoints: CheckpointBatch,
    count: usize,
}

impl GroupHandler for Batching {
    type Member = Member;
    type Error = Error;

    fn parts(member: &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Member, work: Work) -> Result<(), Error> {
        let Work::Checkpoint(index) = work else {
            member.handle(work);
            return Ok(());
        };
        self.count += 1;
        self.checkpoints.add(&mut member.ready_loop, index, member.state.clone(), 0)
    }

    fn snapshot(&mut self, _: &mut Member) -> Option<Vec<u8>> {
        None
    }
}

/// Returns the number of checkpoints.
fn run_all(members: &mut [Member]) -> usize {
    let mut handler = Batching::default();
    assert!(ReadyLoop::run_all(&mut handler, members, 0).is_empty());
    handler.checkpoints.commit().unwrap();
    handler.count
}

#[test]
fn many_groups_share_one_sync() {
    let log = RaftOptions::new()
        .first_start(true)
        .wal(Options::new().threads(false))
        .open_on(Arc::new(SimDisk::new()))
        .unwrap();
    let start = |group| Member::start(&Config::new(1), log.create_group(group, conf(&[1])).unwrap());
    let mut members: Vec<Member> = (1..=50).map(start).collect();
    members.iter_mut().for_each(Member::lead);
    members.iter_mut().for_each(|member| member.raw.propose(vec![], b"x".to_vec()).unwrap());
    log.remove_group(25).unwrap();
    let before = log.wal().stats().syncs;
    assert_eq!(ReadyLoop::run_all(&mut Batching::default(), &mut members, 0).len(), 1);
    for (member, group) in members.iter_mut().zip(1..) {
        match member.try_run() {
            Ok(()) => assert_eq!(member.state, b"x"),
            Err(e) => assert!(matches!(e, Error::NoSuchGroup { group: 25 }) && group == 25, "{e}"),
        }
    }
    assert!(members[24].try_run().is_err() && members[24].state.is_empty());
    assert_eq!(log.wal().stats().syncs - before, 1);
}

#[test]
fn creation_elections_changes_and_checkpoints_take_few_syncs() {
    let disk = SimDisk::new();
    let log = open(&disk);
    // A new log creates its reserve and its next segment once it has grown a little.
    raw_records::append(log.wal(), vec![0; 600 << 10]).unwrap();
    log.create_group(0, conf(&[1])).unwrap();
    let mut members = Vec::new();
    assert_syncs(&disk, 1, || members = create_all(&log, 1, &conf(&[1])));

    members.iter_mut().for_each(|member| member.raw.campaign().unwrap());
    assert_syncs(&disk, 1, || assert_eq!(run_all(&mut members), 0));

    // Two for the log, and then one for the directory of the snapshots and one for the log.
    members.iter_mut().for_each(|member| member.propose_change(ConfChangeType::AddLearnerNode, 2));
    assert_syncs(&disk, 4, || assert_eq!(run_all(&mut members), 200));

    let left = open(&disk.crash(CrashStyle::LoseAll));
    assert!((1..=GROUPS).all(|group| left.group(group).unwrap().snapshot_data().unwrap().is_some()));
}

/// A log's own thread would begin a sync for each group whose write is asked for alone.
#[test]
fn changes_of_the_members_share_their_syncs_in_a_log_with_threads() {
    let wal = Options::new().segment_size(4 << 20).without_timers();
    let log = RaftOptions::new().first_start(true).wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut members = create_all(&log, 1, &conf(&[1]));
    members.iter_mut().for_each(|member| member.raw.campaign().unwrap());
    run_all(&mut members);
    let before = log.wal().stats().syncs;
    members.iter_mut().for_each(|member| member.propose_change(ConfChangeType::AddLearnerNode, 2));
    assert_eq!(run_all(&mut members), 200);
    let syncs = log.wal().stats().syncs - before;
    // The commit thread adds one whenever it wakes for a check of its own.
    assert!(syncs <= GROUPS / 4, "{syncs}");
}

#[test]
fn a_new_node_installs_its_snapshots_with_few_syncs() {
    let disk = SimDisk::new();
    let mut members = create_all(&open(&disk), 2, &ConfState::default());
    let sent = snapshot(10, 1, &[1, 2]);
    for member in &mut members {
        let mut message = from_leader(MessageType::MsgSnapshot);
        message.set_snapshot(sent.clone());
        member.raw.step(message).unwrap();
    }
    assert_syncs(&disk, 2, || assert_eq!(run_all(&mut members), 0));
    let left = open(&disk.crash(CrashStyle::LoseAll));
    assert!(
        (1..=GROUPS).all(|group| left.group(group).unwrap().snapshot_data().unwrap().as_ref() == Some(&sent))
    );
}

#[test]
fn evenly_loaded_groups_take_their_checkpoints_at_different_times() {
    const ROUNDS_PER_INTERVAL: usize = 20;
    let mut members = create_all(&open(&SimDisk::new()), 1, &conf(&[1]));
    for member in &mut members {
        // An entry of 49 bytes counts as 100.
        member.ready_loop.checkpoint_every(ROUNDS_PER_INTERVAL as u64 * 100);
        member.raw.campaign().unwrap();
    }
    let round = |_| {
        members.iter_mut().for_each(|member| member.raw.propose(vec![], vec![1; 49]).unwrap());
        run_all(&mut members)
    };
    let checkpoints: Vec<usize> = (0..2 * ROUNDS_PER_INTERVAL).map(round).collect();
    assert_eq!(checkpoints.iter().sum::<usize>() / 20, 20, "{checkpoints:?}");
    assert!(checkpoints.iter().all(|count| *count <= 20), "{checkpoints:?}");
    run_all(&mut members);
    for member in &members {
        let stored = member.storage().recovered();
        assert_eq!(stored.snapshot.map(|(index, _)| index + 1), Some(stored.first_index));
    }
}

#[test]
fn a_crash_leaves_each_snapshot_of_a_batch_whole_or_absent() {
    let disk = SimDisk::new();
    let log = open(&disk);
    let mut members = create_all(&log, 1, &conf(&[1]));
    members.truncate(10);
    let mut batch = CheckpointBatch::new();
    for member in &mut members {
        member.lead();
        batch.add(&mut member.ready_loop, 1, b"state".to_vec(), 0).unwrap();
    }
    disk.keep_history();
    batch.commit().unwrap();
    // The last calls are the syncs, the renames and the log's write.
    for (call, seed) in disk.history().into_iter().rev().take(16).zip(0..) {
        let left = open(&disk.before(call).unwrap().crash(CrashStyle::Chaos(seed)));
        for group in 1..=10 {
            let found = left.group(group).unwrap().snapshot_data().unwrap();
            assert!(found.is_none_or(|snapshot| &snapshot.data[..] == b"state"));
        }
    }
}

/// No group reaches its own interval of 16 MiB.
#[test]
fn by_default_all_groups_together_keep_a_gibibyte_of_entries() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().compression(Compression::Never).threads(false);
    let log = RaftOptions::new().first_start(true).wal(wal).open(dir.path()).unwrap();
    let mut members = create_all(&log, 1, &conf(&[1]));
    for member in &mut members {
        member.lead();
        // Only a group's first interval is shortened.
        member.ready_loop.checkpoint(&member.raw, 1, b"state", 0).unwrap();
        (0..6).for_each(|_| member.commit(&vec![0; 1 << 20]));
    }
    let kept = |member: &Member| {
        let stored = member.storage().recovered();
        stored.last_index + 1 - stored.first_index
    };
    // The early groups have become idle, and make way for the others at their next tick.
    for member in &mut members {
        member.raw.tick();
        if !member.ready_loop.is_idle(&member.raw) {
            member.run();
        }
    }
    let mebibytes: u64 = members.iter().map(kept).sum();
    assert!((512..=1024).contains(&mebibytes), "{mebibytes} MiB");

    // The idle groups do not shorten the interval of a busy one, whose followers would suffer.
    let busy = members.last_mut().unwrap();
    let before = kept(busy);
    (0..9).for_each(|_| busy.commit(&vec![0; 1 << 20]));
    assert_eq!(kept(busy), before + 9);
}
