//! With a waker, no call but `next` waits for a stalled log whose buffer is full.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::task::Waker;
use std::time::{Duration, Instant};

use raft::Config;
use raft::eraftpb::{ConfChangeType, ConfState, EntryType, MessageType};
use seawall::groups::KeyScope;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{RaftLog, RaftOptions};
use seawall::{Batch, Options};
use seawall_test_support::gated_disk::{DEADLINE, Gate, HangingDisk};
use seawall_test_support::raft::{conf, entry};
use seawall_test_support::raw_records;

use super::member::{Member, Wakes, append_after, exchange};
use super::{GROUP, SEGMENT, options};

/// Waits until the next segment is prepared, so that only a flush can hang at the gate.
fn await_next_segment(log: &RaftLog) {
    let begun = Instant::now();
    while log.wal().stats().segments_prepared < 2 || log.wal().health().longest_call.is_some() {
        assert!(begun.elapsed() < DEADLINE, "no segment is prepared");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn stall_with_a_full_buffer(log: &RaftLog, gate: &Gate) {
    gate.close_all();
    let filler = |bytes| {
        let mut batch = Batch::new();
        batch.push(vec![0; bytes]);
        batch
    };
    drop(raw_records::submit(log.wal(), &filler(1)).unwrap());
    gate.await_hanging(1);
    for bytes in [1000, 1] {
        while raw_records::try_submit(log.wal(), &filler(bytes)).unwrap().is_some() {}
    }
}

/// A leader with a waker, and its follower.
struct Pair {
    leader: Member,
    follower: Member,
    log: RaftLog,
    gate: Arc<Gate>,
    wakes: Arc<Wakes>,
}

impl Pair {
    fn new() -> Pair {
        let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
        let wal = Options::new().segment_size(SEGMENT).max_staged_size(8 << 10).without_timers();
        let log = RaftOptions::new().create_by_default().wal(wal).open_on(disk).unwrap();
        let mut leader = Member::start(&Config::new(1), log.create_group(GROUP, conf(&[1, 2])).unwrap());
        let mut follower = Member::new(2, &conf(&[1, 2]));
        leader.saves_checkpoints = false;
        leader.lead();
        exchange(&mut leader, &mut follower, 2);
        await_next_segment(&log);
        let wakes = Arc::new(Wakes::default());
        leader.ready_loop.set_waker(&mut leader.raw, &Waker::from(Arc::clone(&wakes)));
        Pair { leader, follower, log, gate, wakes }
    }

    /// Lets the follower acknowledge the leader's entries, and leaves the Ready to the caller.
    fn acknowledge(&mut self) {
        self.leader.run();
        self.leader.send_to(&mut self.follower);
        self.follower.run();
        self.follower.send_to(&mut self.leader);
    }

    /// Stalls the disk and fills the buffer, and then runs the leader on a thread that must return.
    fn run_while_stalled(&mut self) {
        stall_with_a_full_buffer(&self.log, &self.gate);
        let (done, is_done) = mpsc::channel();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                self.leader.run_without_waiting();
                self.leader.raw.tick();
                self.leader.raw.tick();
                self.leader.run_without_waiting();
                done.send(()).unwrap();
            });
            let has_returned = is_done.recv_timeout(DEADLINE).is_ok();
            self.gate.open();
            assert!(has_returned, "`try_next` blocks");
        });
    }

    fn run_when_woken(&mut self) {
        while !self.leader.ready_loop.is_idle(&self.leader.raw) {
            self.wakes.wait();
            self.leader.run_without_waiting();
        }
    }
}

#[test]
fn a_commit_index_holds_back_neither_entries_nor_heartbeats() {
    let mut pair = Pair::new();
    pair.leader.raw.propose(vec![], b"x".to_vec()).unwrap();
    pair.acknowledge();
    pair.run_while_stalled();
    assert_eq!(pair.leader.state, b"x");
    assert!(pair.leader.outbox.iter().any(|message| message.get_msg_type() == MessageType::MsgHeartbeat));
    pair.run_when_woken();
    assert_eq!(pair.leader.storage().hard_state().commit, 2);
}

/// Raft applies a change of the members only once it is committed, and accepts the next only after
/// that. A member that has stored the second without the commit of the first restarts two
/// configurations behind, and can win with a minority.
#[test]
fn a_postponed_commit_index_is_stored_no_later_than_the_next_entry() {
    let promotion = |index: u64| {
        let mut promotion = entry(index, 1);
        promotion.set_entry_type(EntryType::EntryConfChange);
        // A `ConfChange` that adds the voter 4 or 5.
        promotion.data = vec![0x18, 3 + index as u8].into();
        promotion
    };
    let disk = SimDisk::new();
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let wal = Options::new().segment_size(SEGMENT).max_staged_size(8 << 10).without_timers();
    let log = RaftOptions::new().first_start(true).wal(wal).open_on(hanging).unwrap();
    let mut follower = Member::on(2, &log, &ConfState::from((vec![1, 2, 3], vec![4, 5])));
    follower.saves_checkpoints = false;
    follower.ready_loop.set_waker(&mut follower.raw, &Waker::from(Arc::new(Wakes::default())));

    await_next_segment(&log);
    gate.close_all();
    follower.raw.step(append_after(0, &[promotion(1)], 0)).unwrap();
    follower.run_without_waiting();
    stall_with_a_full_buffer(&log, &gate);
    // The key waits for buffer space too, even where a commit index alone would be exempt.
    follower.ready_loop.put(GROUP, b"key", b"value").unwrap();
    follower.raw.step(append_after(1, &[], 1)).unwrap();
    follower.run_without_waiting();
    assert_eq!(follower.storage().hard_state().commit, 0);
    follower.raw.step(append_after(1, &[promotion(2)], 1)).unwrap();
    gate.open();
    while follower.storage().recovered().last_index < 2 {
        log.sync().unwrap();
        if let Some(work) = follower.ready_loop.try_next(&mut follower.raw).unwrap() {
            follower.handle(work);
        }
    }
    log.sync().unwrap();

    let left = options(false).open_on(Arc::new(disk.crash(CrashStyle::LoseAll))).unwrap();
    let mut restarted = Member::on(2, &left, &ConfState::default());
    restarted.run();
    assert_eq!(restarted.storage().recovered().last_index, 2);
    assert!(restarted.storage().conf_state().voters.contains(&4));
}

#[test]
fn a_change_of_the_members_waits_for_buffer_space_without_blocking() {
    let mut pair = Pair::new();
    pair.leader.propose_change(ConfChangeType::AddLearnerNode, 3);
    pair.acknowledge();
    pair.run_while_stalled();
    pair.run_when_woken();
    assert_eq!((pair.leader.ready_loop.applied(), pair.leader.storage().conf_state().learners), (2, vec![3]));
}

#[test]
fn a_ready_that_is_larger_than_a_batch_is_written_as_space_allows() {
    let mut pair = Pair::new();
    (0..40).for_each(|n| pair.leader.raw.propose(vec![], vec![n; 8 << 10]).unwrap());
    pair.run_while_stalled();
    pair.run_when_woken();
    assert_eq!(pair.leader.storage().durable_index(), 41);
    exchange(&mut pair.leader, &mut pair.follower, 2);
    assert_eq!(pair.follower.state, Vec::from_iter(0..40));
}

#[test]
fn the_commit_index_of_an_entry_that_fills_a_batch_waits_without_blocking() {
    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let wal = Options::new().segment_size(SEGMENT).max_staged_size(8 << 10).without_timers();
    let log = RaftOptions::new().create_by_default().wal(wal).open_on(disk).unwrap();
    let mut follower = Member::on(2, &log, &conf(&[1, 2]));
    follower.step(append_after(0, &[entry(1, 1)], 1)).unwrap();
    follower.run();
    let wakes = Arc::new(Wakes::default());
    follower.ready_loop.set_waker(&mut follower.raw, &Waker::from(Arc::clone(&wakes)));
    let mut large = entry(2, 1);
    large.data = vec![7; log.wal().max_record_size() as usize].into();
    follower.step(append_after(1, &[large], 2)).unwrap();

    // Segments are prepared, but no entry becomes durable.
    gate.close("fdatasync", ".seg");
    let (done, is_done) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..100 {
                follower.run_without_waiting();
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
            done.send(()).unwrap();
        });
        let has_returned = is_done.recv_timeout(DEADLINE).is_ok();
        gate.open();
        assert!(has_returned, "`try_next` blocks");
    });
    follower.run();
    assert_eq!((follower.ready_loop.applied(), follower.storage().hard_state().commit), (2, 2));
}

/// The loop waits for buffer space before it submits. That wait must not swallow the error.
#[test]
fn a_segment_that_cannot_be_prepared_fails_a_loop_with_a_waker() {
    let disk = SimDisk::new();
    let log = options(true).open_on(Arc::new(disk.clone())).unwrap();
    let mut member = Member::on(1, &log, &conf(&[1]));
    member.saves_checkpoints = false;
    member.lead();
    let wakes = Arc::new(Wakes::default());
    member.ready_loop.set_waker(&mut member.raw, &Waker::from(Arc::clone(&wakes)));
    disk.set_space(Some(0));
    let failure = (0..1000).find_map(|_| {
        if member.ready_loop.is_idle(&member.raw) {
            member.raw.propose(vec![], vec![7; 20 << 10]).unwrap();
        } else {
            wakes.wait();
        }
        std::iter::from_fn(|| member.ready_loop.try_next(&mut member.raw).transpose()).find_map(Result::err)
    });
    assert!(failure.as_ref().is_some_and(|error| error.is_full()), "{failure:?}");
}

#[test]
fn the_waker_is_woken_when_new_members_are_durable() {
    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let log = options(true).open_on(disk).unwrap();
    let mut member = Member::on(2, &log, &conf(&[1, 2, 3]));
    member.saves_checkpoints = false;
    let mut promotion = entry(1, 1);
    promotion.set_entry_type(EntryType::EntryConfChange);
    // A `ConfChange` that adds voter 4, in either codec.
    promotion.data = vec![0x18, 4].into();
    member.step(append_after(0, &[promotion], 0)).unwrap();
    member.run();
    let wakes = Arc::new(Wakes::default());
    member.ready_loop.set_waker(&mut member.raw, &Waker::from(Arc::clone(&wakes)));

    gate.close("fdatasync", ".seg");
    member.step(append_after(1, &[], 1)).unwrap();
    member.run_without_waiting();
    assert!(wakes.0.swap(0, Ordering::SeqCst) > 0, "the loop asks for the turn that starts the sync");
    member.run_without_waiting();
    gate.await_hanging(1);
    wakes.0.store(0, Ordering::SeqCst);
    gate.open();
    let opened = Instant::now();
    while wakes.0.load(Ordering::SeqCst) == 0 {
        assert!(opened.elapsed() < DEADLINE, "the end of the sync woke nobody");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// A member whose key waits for buffer space, on a disk that is still stalled.
fn with_postponed_key(disk: &SimDisk) -> (Member, RaftLog, Arc<Gate>) {
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let wal = Options::new().segment_size(SEGMENT).max_staged_size(8 << 10).without_timers();
    let log = RaftOptions::new().create_by_default().wal(wal).open_on(hanging).unwrap();
    let mut member = Member::on(2, &log, &conf(&[1, 2]));
    member.ready_loop.set_waker(&mut member.raw, &Waker::from(Arc::new(Wakes::default())));
    await_next_segment(&log);
    stall_with_a_full_buffer(&log, &gate);
    member.ready_loop.put(GROUP, b"key", b"first").unwrap();
    member.run_without_waiting();
    (member, log, gate)
}

#[test]
fn a_sync_makes_a_key_durable_that_has_waited_for_buffer_space() {
    for ending in ["sync", "close", "drop"] {
        let disk = SimDisk::new();
        let (member, log, gate) = with_postponed_key(&disk);
        let was_written = log.get(GROUP, b"key").unwrap().is_some();
        gate.open();
        assert!(!was_written);
        let _kept = (ending != "drop").then_some(member);
        if ending == "close" { log.close() } else { log.sync() }.unwrap();
        let left = options(false).open_on(Arc::new(disk.crash(CrashStyle::LoseAll))).unwrap();
        assert_eq!(left.get(GROUP, b"key").unwrap().as_deref(), Some(&b"first"[..]), "{ending}");
    }
}

#[test]
fn a_sync_on_another_thread_neither_blocks_the_loop_nor_reorders_its_keys() {
    let (mut member, log, gate) = with_postponed_key(&SimDisk::new());
    let (done, is_done) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| log.sync().unwrap());
        scope.spawn(|| {
            for _ in 0..100 {
                member.run_without_waiting();
                std::thread::sleep(Duration::from_millis(1));
            }
            member.ready_loop.put(GROUP, b"key", b"second").unwrap();
            done.send(()).unwrap();
            member.run();
        });
        let has_returned = is_done.recv_timeout(DEADLINE).is_ok();
        gate.open();
        assert!(has_returned, "`try_next` blocks");
    });
    assert_eq!(log.get(GROUP, b"key").unwrap().as_deref(), Some(&b"second"[..]));
}

#[test]
fn only_the_postponed_keys_of_a_removed_group_go_with_it() {
    let (mut member, log, gate) = with_postponed_key(&SimDisk::new());
    member.ready_loop.put(KeyScope::Log, b"key", b"of the log").unwrap();
    member.run_without_waiting();
    gate.open();
    log.remove_group(GROUP).unwrap();
    log.create_group(GROUP, conf(&[1])).unwrap();
    log.sync().unwrap();
    assert_eq!(log.get(GROUP, b"key").unwrap(), None);
    assert!(log.get(KeyScope::Log, b"key").unwrap().is_some());
}
