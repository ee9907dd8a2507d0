//! `ReadyLoop::run_all` syncs once on its caller's thread, waits for no snapshot file, and isolates
//! failures.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::task::Waker;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::eraftpb::{ConfChangeType, ConfState, MessageType};
use raft::{Config, RawNode};
use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::raft::{Error, GroupFailure, GroupHandler, RaftLog, RaftOptions, ReadyLoop, SafeStorage, Work};
use seawall_test_support::gated_disk::{DEADLINE, HangingDisk};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::raft::checkpoint_batch::CheckpointBatch;
use seawall_test_support::raft::{conf, snapshot};

use super::member::{Member, Wakes, from_leader};

const GROUPS: u64 = 200;

#[derive(Debug, PartialEq)]
enum Event {
    Flush,
    Sync(ThreadId),
}

#[derive(Clone, Default)]
struct Events(Arc<Mutex<Vec<Event>>>);

impl Interceptor for Events {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if matches!(op, Op::SyncData) && name.ends_with(".seg") {
            self.0.lock().push(Event::Sync(std::thread::current().id()));
        }
        call()
    }
}

/// Fails at the command `poison`.
#[derive(Default)]
struct Server {
    events: Events,
    snapshots: u64,
}

impl GroupHandler for Server {
    type Member = Member;
    type Error = &'static str;

    fn parts(member: &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Member, work: Work) -> Result<(), &'static str> {
        match &work {
            Work::Checkpoint(_) => panic!("the handler has a snapshot"),
            Work::Apply(entries) if entries.iter().any(|entry| &entry.data[..] == b"poison") => {
                return Err("poison");
            }
            _ => member.handle(work),
        }
        Ok(())
    }

    fn snapshot(&mut self, member: &mut Member) -> Option<Vec<u8>> {
        self.snapshots += 1;
        Some(member.state.clone())
    }

    fn flush(&mut self) {
        self.events.0.lock().push(Event::Flush);
    }
}

impl Server {
    #[track_caller]
    fn run(&mut self, members: &mut [Member]) {
        let failures = ReadyLoop::run_all(self, members, 0);
        assert!(failures.is_empty(), "{failures:?}");
    }

    /// Runs the members, without input, until `is_done` holds for all.
    fn run_until(&mut self, members: &mut [Member], is_done: impl Fn(&Member) -> bool) {
        let begun = Instant::now();
        while !members.iter().all(&is_done) {
            assert!(begun.elapsed() < DEADLINE);
            std::thread::sleep(Duration::from_millis(1));
            self.run(members);
        }
    }

    fn lead(&mut self, log: &RaftLog, count: u64, members: &ConfState) -> Vec<Member> {
        let mut leaders = create(log, count, 1, members);
        leaders.iter_mut().for_each(|member| member.campaign().unwrap());
        self.run(&mut leaders);
        leaders
    }
}

fn open(disk: Arc<dyn Disk>) -> RaftLog {
    let wal = Options::new().segment_size(4 << 20).without_timers();
    RaftOptions::new().create_by_default().wal(wal).open_on(disk).unwrap()
}

fn create(log: &RaftLog, count: u64, id: u64, members: &ConfState) -> Vec<Member> {
    let mut batch = log.batch();
    (1..=count).for_each(|group| batch.create_group(group, members).unwrap());
    log.commit(batch).unwrap();
    (1..=count).map(|group| Member::start(&Config::new(id), log.group(group).unwrap())).collect()
}

fn add_learners(members: &mut [Member]) {
    members.iter_mut().for_each(|member| member.propose_change(ConfChangeType::AddLearnerNode, 2));
}

fn is_compacted(member: &Member) -> bool {
    member.storage().recovered().first_index == member.ready_loop.applied() + 1
}

#[test]
fn all_groups_share_one_sync_on_the_callers_thread_after_the_appends_have_left() {
    let mut server = Server::default();
    let log = open(InterceptedDisk::wrap(Arc::new(SimDisk::new()), server.events.clone()));
    let mut members = server.lead(&log, 16, &ConfState::from((vec![1], vec![2])));
    let expected = [Event::Flush, Event::Sync(std::thread::current().id())];
    let mut as_expected = 0;
    for round in 1..=20 {
        for member in &mut members {
            member.propose(b"", b"x").unwrap();
            member.raw.ping();
        }
        server.events.0.lock().clear();
        server.run(&mut members);
        assert!(
            members
                .iter()
                .all(|member| member.state.len() == round && member.ready_loop.is_idle(&member.raw))
        );
        as_expected += u32::from(*server.events.0.lock() == expected);
    }
    // The log's threads sync too, when they prepare a segment.
    assert!(as_expected >= 15, "{as_expected}");
}

#[test]
fn groups_commit_while_their_checkpoints_wait_for_the_disk() {
    let disk = SimDisk::new();
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let mut server = Server::default();
    let mut members = server.lead(&open(hanging), GROUPS, &conf(&[1]));
    gate.close("fsync", ".snap");
    add_learners(&mut members);
    server.run(&mut members);
    gate.await_hanging(1);
    for member in &mut members {
        member.ready_loop.checkpoint_every(1);
        member.propose(b"", b"x").unwrap();
    }
    server.run(&mut members);
    let applied = members.iter().filter(|member| member.state == b"x").count() as u64;
    let snapshots = server.snapshots;
    gate.open();
    assert_eq!((applied, snapshots), (GROUPS, GROUPS), "a group has one unsaved state at a time");

    server.run_until(&mut members, is_compacted);
    // A compaction is visible before the sync that it shares with its snapshot's record.
    members[0].storage().log().sync().unwrap();
    let left = open(Arc::new(disk.crash(CrashStyle::LoseAll)));
    assert!(
        (1..=GROUPS)
            .all(|group| &left.group(group).unwrap().snapshot_data().unwrap().unwrap().data[..] == b"x")
    );
}

#[test]
fn unsaved_states_take_bounded_memory() {
    let (hanging, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let mut server = Server::default();
    let mut members = server.lead(&open(hanging), 3, &conf(&[1]));
    gate.close("create", ".snap");
    members.iter_mut().for_each(|member| member.state = vec![0; 32 << 20]);
    add_learners(&mut members);
    server.run(&mut members);
    gate.let_fail(true);
    gate.await_hanging(1);
    gate.open();
    assert_eq!(server.snapshots, 2);
}

#[test]
fn a_new_node_answers_while_its_snapshots_wait_for_the_disk() {
    let disk = SimDisk::new();
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let mut server = Server::default();
    let mut members = create(&open(hanging), GROUPS, 2, &ConfState::default());
    let send = |member: &mut Member, index| {
        let mut message = from_leader(MessageType::MsgSnapshot);
        message.set_snapshot(snapshot(index, 1, &[1, 2]));
        member.step(message).unwrap();
    };
    gate.close("fsync", ".snap");
    members[1..].iter_mut().for_each(|member| send(member, 10));
    server.run(&mut members);
    gate.await_hanging(1);
    members[0].step(from_leader(MessageType::MsgHeartbeat)).unwrap();
    // These replace the snapshots that are being written.
    members[1..].iter_mut().step_by(2).for_each(|member| send(member, 20));
    server.run(&mut members);
    let answered: Vec<_> =
        members.iter().filter(|member| !member.outbox.is_empty()).map(|m| m.storage().id()).collect();
    gate.open();
    assert_eq!(answered, [1]);

    // `next` does not depend on the thread.
    members[2].run();
    server.run_until(&mut members[1..], |member| !member.outbox.is_empty());
    let left = open(Arc::new(disk.crash(CrashStyle::LoseAll)));
    for (member, group) in members.iter().zip(1..).skip(1) {
        let sent = snapshot(if group % 2 == 0 { 20 } else { 10 }, 1, &[1, 2]);
        assert_eq!(member.state, &sent.data[..]);
        assert_eq!(left.group(group).unwrap().snapshot_data().unwrap(), Some(sent));
    }
}

#[test]
fn a_failure_names_its_group_and_stops_no_other() {
    let log = open(Arc::new(SimDisk::new()));
    let mut server = Server::default();
    let mut members = server.lead(&log, 5, &conf(&[1]));
    for (member, command) in members.iter_mut().zip(["x", "x", "x", "poison", "x"]) {
        member.propose(b"", command.as_bytes()).unwrap();
    }
    log.remove_group(2).unwrap();
    let failures = ReadyLoop::run_all(&mut server, &mut members, 0);
    assert!(
        matches!(
            failures[..],
            [
                GroupFailure::Stopped { group: 2, error: Error::NoSuchGroup { .. } },
                GroupFailure::Handler { group: 4, error: "poison" }
            ]
        ),
        "{failures:?}"
    );
    assert_eq!(Vec::from_iter(members.iter().map(|member| member.state.len())), [1, 0, 1, 0, 1]);
}

/// The state that lacks a command must not reach a snapshot, from which it would spread.
#[test]
fn a_failed_apply_stops_the_loop() {
    let mut server = Server::default();
    let mut members = server.lead(&open(Arc::new(SimDisk::new())), 1, &conf(&[1]));
    members[0].ready_loop.checkpoint_every(1);
    members[0].propose(b"", b"poison").unwrap();
    assert_eq!(ReadyLoop::run_all(&mut server, &mut members, 0).len(), 1);
    let snapshots_before = server.snapshots;

    let failures = ReadyLoop::run_all(&mut server, &mut members, 0);
    assert_eq!(server.snapshots, snapshots_before);
    assert!(matches!(
        failures[..],
        [GroupFailure::Stopped { error: Error::NotApplied { index: 2, .. }, .. }]
    ));
    let Member { raw, ready_loop, .. } = &mut members[0];
    ready_loop.propose(raw, vec![], b"x".to_vec()).unwrap_err();
    ready_loop.checkpoint(raw, 2, b"", 0).unwrap_err();
    CheckpointBatch::new().add(ready_loop, 2, vec![], 0).unwrap_err();
    ready_loop.snapshot_sink(2).unwrap_err();
}

#[test]
fn a_key_is_written_while_a_leaders_snapshot_waits_for_the_disk() {
    let disk = SimDisk::new();
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let log = open(hanging);
    let mut members = create(&log, 1, 2, &ConfState::default());
    gate.close("fsync", ".snap");
    let mut message = from_leader(MessageType::MsgSnapshot);
    message.set_snapshot(snapshot(10, 1, &[1, 2]));
    members[0].step(message).unwrap();
    members[0].ready_loop.put(1, b"key", b"value").unwrap();
    Server::default().run(&mut members);
    log.sync().unwrap();
    let left = disk.crash(CrashStyle::LoseAll);
    gate.open();
    assert_eq!(open(Arc::new(left)).get(1, b"key").unwrap().as_deref(), Some(&b"value"[..]));
}

#[test]
fn a_server_passes_only_the_groups_with_input() {
    let mut server = Server::default();
    let members = server.lead(&open(Arc::new(SimDisk::new())), 5, &conf(&[1]));
    let by_id: HashMap<u64, RefCell<Member>> = (1..).zip(members.into_iter().map(RefCell::new)).collect();
    by_id.values().for_each(|member| member.borrow_mut().propose(b"", b"x").unwrap());
    assert!(ReadyLoop::run_all(&mut server, [2, 4].map(|id| by_id[&id].borrow_mut()), 0).is_empty());
    assert_eq!(Vec::from_iter((1..=5).map(|id| by_id[&id].borrow().state.len())), [0, 1, 0, 1, 0]);
}

#[test]
fn a_checkpoint_that_fails_in_the_background_is_reported_and_repeated() {
    let disk = SimDisk::new();
    let mut server = Server::default();
    let mut members = server.lead(&open(Arc::new(disk.clone())), 1, &conf(&[1]));
    let wakes = Arc::new(Wakes::default());
    let Member { raw, ready_loop, .. } = &mut members[0];
    ready_loop.set_waker(raw, &Waker::from(Arc::clone(&wakes)));
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Rename, 0), Fault::Os(5)));
    add_learners(&mut members);
    let mut failures = ReadyLoop::run_all(&mut server, &mut members, 0);
    while failures.is_empty() {
        wakes.wait();
        failures = ReadyLoop::run_all(&mut server, &mut members, 0);
    }
    assert!(matches!(failures[..], [GroupFailure::Checkpoint { group: 1, .. }]), "{failures:?}");
    while server.snapshots < 2 {
        members[0].raw.tick();
        server.run(&mut members);
    }
    server.run_until(&mut members, |member| member.storage().recovered().snapshot == Some((2, 1)));
}

#[test]
fn loops_with_wakers_do_not_wait_for_the_sync() {
    let (hanging, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let mut server = Server::default();
    let mut members = server.lead(&open(hanging), 3, &conf(&[1]));
    let wakes = Arc::new(Wakes::default());
    gate.close("fdatasync", ".seg");
    for member in &mut members {
        member.ready_loop.set_waker(&mut member.raw, &Waker::from(Arc::clone(&wakes)));
        member.propose(b"", b"x").unwrap();
    }
    server.run(&mut members);
    gate.await_hanging(1);
    let has_applied = members.iter().any(|member| !member.state.is_empty());
    gate.open();
    assert!(!has_applied);
    while members.iter().any(|member| member.state.is_empty()) {
        wakes.wait();
        server.run(&mut members);
    }
}

#[test]
fn the_directory_is_free_once_the_loops_are_dropped_amid_their_checkpoints() {
    let disk = SimDisk::new();
    let mut server = Server::default();
    let mut members = server.lead(&open(Arc::new(disk.clone())), GROUPS, &conf(&[1]));
    add_learners(&mut members);
    server.run(&mut members);
    drop(members);
    let log = open(Arc::new(disk));
    for group in 1..=GROUPS {
        log.group(group).unwrap().snapshot_data().unwrap();
    }
}
