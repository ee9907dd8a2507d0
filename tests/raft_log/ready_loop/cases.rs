//! Single cases of `ReadyLoop` and of checkpoints.

use std::assert_matches;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::{Duration, Instant};

use raft::eraftpb::{ConfChange, ConfChangeType, ConfState, Message, MessageType, Snapshot};
use raft::{Config, RawNode, StateRole, Storage as _};
use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{
    Error, GroupStorage, Provided, RaftLog, RaftOptions, ReadyLoop, SafeStorage, SnapshotData,
    SnapshotPolicy, SnapshotProvider, SnapshotRequest, StartProblem, Work,
};
use seawall_test_support::gated_disk::HangingDisk;
use seawall_test_support::raft::{conf, entry, hard, snapshot};
use seawall_test_support::wait::until;

use super::member::{Member, Wakes, exchange, from_leader, logger, voter_and_learner};
use super::{GROUP, SEGMENT, options, released};

#[test]
fn a_copy_of_the_released_loop_restarts_with_a_limit_on_committed_entries() {
    let disk = SimDisk::new();
    let log = options(false).open_on(Arc::new(disk.clone())).unwrap();
    let storage = log.create_group(GROUP, conf(&[1])).unwrap();
    let config = Config { max_committed_size_per_ready: 4 << 10, ..Config::new(1) };
    let start =
        || released::Member::start(&config, storage.clone(), &logger(), released::App::default()).unwrap();
    let mut member = start();
    member.raw.campaign().unwrap();
    member.save_and_compact().unwrap();
    for _ in 0..20 {
        member.raw.propose(vec![], vec![0; 1 << 10]).unwrap();
        member.run().unwrap();
    }
    let mut restarted = start();
    restarted.run().unwrap();
    assert_eq!(restarted.app.state(), member.app.state());
    assert_eq!(storage.applied().0, 21);
}

#[test]
fn a_proposal_costs_one_sync() {
    let wal = Options::new().segment_size(4 << 20).threads(false);
    let log = RaftOptions::new().first_start(true).wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut member = Member::on(1, &log, &conf(&[1]));
    member.lead();
    let syncs = |member: &Member| member.storage().log().wal().stats().syncs;
    let before = syncs(&member);
    for _ in 0..300 {
        member.commit(b"x");
        assert!(!log.wal().is_flush_requested());
    }
    assert_eq!(member.state.len(), 300);
    assert!((300..=305).contains(&(syncs(&member) - before)), "{}", syncs(&member) - before);
}

/// The log is opened without `purge_in_background`, and nobody calls `purge`.
#[test]
fn the_loop_frees_space_by_itself() {
    // Unlike the logs of the other tests, this one has its purge thread.
    let wal = Options::new().segment_size(SEGMENT).spare_segments(2);
    let log = RaftOptions::new().first_start(true).wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut member = Member::on(1, &log, &conf(&[1]));
    member.ready_loop.checkpoint_every(SEGMENT);
    member.lead();
    (0..200).for_each(|_| member.commit(&[0; 16 << 10]));
    until("segments are freed", || log.wal().stats().disk_bytes <= 6 * SEGMENT);
}

#[test]
fn restarts_do_not_postpone_a_checkpoint() {
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = log.create_group(GROUP, conf(&[1])).unwrap();
    let mut applied = 0;
    for _ in 0..10 {
        let mut member = Member::start(&Config { applied, ..Config::new(1) }, storage.clone());
        member.ready_loop.checkpoint_every(5 << 10);
        member.lead();
        member.commit(&[0; 1 << 10]);
        applied = member.ready_loop.applied();
    }
    assert!(storage.first_index().unwrap() > 10, "{:?}", storage.recovered());
}

/// The only voter elects itself while its disk is stalled. If it sent messages before the term was
/// durable, it would reuse the term with different entries after the power failure, and the learner
/// would keep the old ones.
#[test]
fn voter_and_learner_agree_after_power_failure() {
    let disk = SimDisk::new();
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let mut voter = Member::on(1, &options(true).open_on(hanging).unwrap(), &voter_and_learner());
    let mut learner = Member::new(2, &voter_and_learner());
    gate.close("fdatasync", ".seg");
    voter.raw.campaign().unwrap();
    voter.run_without_waiting();
    voter.raw.propose(vec![], b"lost".to_vec()).unwrap();
    voter.run_without_waiting();
    assert!(voter.raw.raft.state == StateRole::Leader && voter.outbox.is_empty());

    let left: Arc<dyn Disk> = Arc::new(disk.crash(CrashStyle::LoseAll));
    gate.open();
    drop(voter);
    let mut voter = Member::on(1, &options(true).open_on(left).unwrap(), &voter_and_learner());
    voter.lead();
    voter.commit(b"kept");
    exchange(&mut voter, &mut learner, 5);
    assert_eq!((&voter.state[..], &learner.state[..]), (&b"k"[..], &b"k"[..]));
}

#[test]
fn a_leader_replicates_before_its_own_sync_and_is_woken_by_it() {
    let (hanging, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let mut voter = Member::on(1, &options(true).open_on(hanging).unwrap(), &voter_and_learner());
    let mut learner = Member::new(2, &voter_and_learner());
    voter.lead();
    exchange(&mut voter, &mut learner, 1);
    let wakes = Arc::new(Wakes::default());
    voter.ready_loop.set_waker(&mut voter.raw, &Waker::from(Arc::clone(&wakes)));
    gate.close("fdatasync", ".seg");
    voter.raw.propose(vec![], b"a".to_vec()).unwrap();
    voter.run_without_waiting();
    assert!(voter.outbox.iter().any(|m| m.get_msg_type() == MessageType::MsgAppend && m.entries.len() == 1));
    assert!(voter.state.is_empty() && !voter.ready_loop.is_idle(&voter.raw));
    gate.open();
    while voter.state.is_empty() {
        wakes.wait();
        voter.run_without_waiting();
    }
}

/// A leader with 20 commands, most of them in sealed segments, which the hold keeps there.
fn voter_with_old_entries() -> (Member, impl Sized) {
    let mut voter = Member::new(1, &voter_and_learner());
    let log = voter.storage().log();
    let hold = log.wal().hold(log.wal().first_lsn()).unwrap();
    voter.lead();
    (0..20).for_each(|_| voter.commit(&[1; 16 << 10]));
    let begun = Instant::now();
    while log.wal().segments()[0].footer_bytes == 0 || log.wal().segments()[1].footer_bytes == 0 {
        assert!(begun.elapsed() < Duration::from_mins(1));
        std::thread::sleep(Duration::from_millis(1));
    }
    (voter, hold)
}

#[test]
fn a_loop_without_a_waker_takes_the_background_reads_of_an_inherited_handle() {
    let (mut first, _hold) = voter_with_old_entries();
    first.ready_loop.set_waker(&mut first.raw, Waker::noop());
    let storage = first.storage();
    drop(first);
    let mut voter = Member::start(&Config::new(1), storage);
    let mut learner = Member::new(2, &voter_and_learner());
    voter.run();
    voter.lead();
    // Without ticks, raft repeats no read by itself.
    let begun = Instant::now();
    while learner.state.len() < 20 {
        assert!(begun.elapsed() < Duration::from_mins(1));
        voter.send_to(&mut learner);
        learner.run();
        learner.send_to(&mut voter);
        voter.run();
    }
}

#[test]
fn with_a_waker_old_entries_are_read_in_the_background() {
    let (mut voter, _hold) = voter_with_old_entries();
    let mut learner = Member::new(2, &voter_and_learner());
    let wakes = Arc::new(Wakes::default());
    voter.ready_loop.set_waker(&mut voter.raw, &Waker::from(Arc::clone(&wakes)));
    // The leader neither ticks nor writes from here on, so only a fetch can wake it.
    let mut fetches = 0;
    while learner.state.len() < 20 {
        if voter.outbox.is_empty() {
            wakes.wait();
            fetches += 1;
        }
        voter.send_to(&mut learner);
        learner.run();
        learner.send_to(&mut voter);
        voter.run_without_waiting();
    }
    assert!(fetches > 0 || wakes.0.load(Ordering::SeqCst) > 0);
}

/// The manual's `select!` calls the loop only while it is not idle.
#[test]
fn a_loop_is_not_idle_after_a_background_read() {
    let (mut voter, _hold) = voter_with_old_entries();
    let mut learner = Member::new(2, &voter_and_learner());
    let wakes = Arc::new(Wakes::default());
    voter.ready_loop.set_waker(&mut voter.raw, &Waker::from(Arc::clone(&wakes)));
    while learner.state.len() < 20 {
        if !voter.ready_loop.is_idle(&voter.raw) {
            voter.run_without_waiting();
        } else if voter.outbox.is_empty() {
            wakes.wait();
        } else {
            voter.send_to(&mut learner);
            learner.run();
            learner.send_to(&mut voter);
        }
    }
}

/// Handles a Ready without `ReadyLoop`, and returns its messages.
fn handle_by_hand(raw: &mut RawNode<SafeStorage>, log: &RaftLog) -> Vec<Message> {
    let mut ready = raw.ready();
    let mut batch = log.batch();
    batch.ready(GROUP, &ready).unwrap();
    log.commit(batch).unwrap();
    let mut messages = [ready.take_messages(), ready.take_persisted_messages()].concat();
    messages.extend(raw.advance(ready).take_messages());
    messages
}

#[test]
fn a_loop_of_ones_own_reads_old_entries_in_the_background() {
    let log = options(true).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = SafeStorage::new(log.create_group(GROUP, voter_and_learner()).unwrap());
    let mut raw = RawNode::new(&Config::new(1), storage, &logger()).unwrap();
    let mut learner = Member::new(2, &voter_and_learner());
    raw.campaign().unwrap();
    for _ in 0..20 {
        raw.propose(vec![], vec![1; 16 << 10]).unwrap();
        drop(handle_by_hand(&mut raw, &log));
    }
    let begun = Instant::now();
    while log.wal().segments()[..2].iter().any(|segment| segment.footer_bytes == 0) {
        assert!(begun.elapsed() < Duration::from_mins(1));
        std::thread::sleep(Duration::from_millis(1));
    }
    let wakes = Arc::new(Wakes::default());
    raw.mut_store().fetch_in_background(&Waker::from(Arc::clone(&wakes)));
    raw.ping();
    let mut fetches = 0;
    while learner.state.len() < 20 {
        if !raw.has_ready() {
            wakes.wait();
            for context in raw.store().take_fetched().unwrap() {
                fetches += 1;
                raw.on_entries_fetched(context);
            }
        }
        handle_by_hand(&mut raw, &log).into_iter().for_each(|message| learner.raw.step(message).unwrap());
        learner.run();
        learner.outbox.drain(..).for_each(|message| raw.step(message).unwrap());
    }
    assert!(fetches > 0);
    drop(raw);
    // The fetch thread may still be inside its last wake-up.
    log.close().unwrap();
    assert_eq!(Arc::strong_count(&wakes), 1, "the log keeps the waker");
}

#[tokio::test]
async fn an_async_loop_awaits_its_writes() {
    fn is_send(_: &impl Send) {}
    for has_threads in [true, false] {
        let log = options(has_threads).open_on(Arc::new(SimDisk::new())).unwrap();
        let mut member = Member::on(1, &log, &conf(&[1]));
        is_send(&member.ready_loop.next_async(&mut member.raw));
        member.raw.campaign().unwrap();
        // More than the log buffers, and more than one batch holds.
        (0..100).for_each(|_| member.raw.propose(vec![], vec![7; 16 << 10]).unwrap());
        while let Some(work) = member.ready_loop.next_async(&mut member.raw).await.unwrap() {
            member.handle(work);
        }
        assert_eq!(member.state, [7; 100]);
        assert!(member.ready_loop.is_idle(&member.raw));
    }
}

#[test]
fn a_member_joins_a_group_whose_log_began_at_entry_1() {
    let mut leader = Member::new(1, &conf(&[1]));
    leader.lead();
    leader.commit(b"a");
    leader.add_learner(2);
    let mut joiner = Member::new(2, &ConfState::default());
    exchange(&mut leader, &mut joiner, 3);
    assert_eq!((&joiner.state[..], joiner.storage().conf_state()), (&b"a"[..], voter_and_learner()));
}

#[test]
fn a_member_that_joins_waits_for_the_checkpoint_of_its_leader() {
    let mut leader = Member::new(1, &conf(&[1]));
    leader.saves_checkpoints = false;
    leader.lead();
    leader.commit(b"a");
    leader.add_learner(2);
    let mut joiner = Member::new(2, &ConfState::default());
    exchange(&mut leader, &mut joiner, 5);
    assert_eq!(joiner.storage().last_index().unwrap(), 0);
    assert_eq!(leader.raw.raft.prs().get(2).unwrap().matched, 0);

    leader.ready_loop.checkpoint(&leader.raw, leader.ready_loop.applied(), &leader.state, 100).unwrap();
    exchange(&mut leader, &mut joiner, 5);
    assert_eq!((&joiner.state[..], joiner.storage().conf_state()), (&b"a"[..], voter_and_learner()));
}

#[test]
fn a_lost_snapshot_is_sent_again() {
    let mut leader = Member::new(1, &conf(&[1]));
    leader.lead();
    leader.commit(b"a");
    leader.add_learner(2);
    let mut joiner = Member::new(2, &ConfState::default());
    let mut lost = 0;
    for _ in 0..1000 {
        leader.raw.tick();
        leader.run();
        if lost < 2 {
            lost += leader.outbox.extract_if(.., |m| m.get_msg_type() == MessageType::MsgSnapshot).count();
        }
        leader.send_to(&mut joiner);
        joiner.run();
        joiner.send_to(&mut leader);
    }
    assert_eq!((lost, &joiner.state[..]), (2, &b"a"[..]));
}

#[test]
fn the_entries_after_a_slow_snapshot_are_kept_within_a_bound() {
    for (commands, is_within_bound) in [(20, true), (100, false)] {
        let mut leader = Member::new(1, &conf(&[1]));
        leader.ready_loop.checkpoint_every(1 << 10);
        leader.lead();
        leader.add_learner(2);
        let mut joiner = Member::new(2, &ConfState::default());
        let is_snapshot = |m: &Message| m.get_msg_type() == MessageType::MsgSnapshot;
        while !leader.outbox.iter().any(is_snapshot) {
            leader.send_to(&mut joiner);
            joiner.run();
            joiner.send_to(&mut leader);
            leader.raw.tick();
            leader.run();
        }
        // Each of these is followed by a checkpoint.
        (0..commands).for_each(|_| leader.commit(&[1; 1 << 10]));
        assert_eq!(leader.storage().first_index().unwrap() == 3, is_within_bound);
        exchange(&mut leader, &mut joiner, 5);
        assert_eq!(joiner.state.len(), commands);
        // The leader is idle, so no further checkpoint frees the entries that it kept.
        assert!(leader.storage().first_index().unwrap() > commands as u64);
    }
}

#[test]
fn the_entries_after_a_slow_snapshot_are_kept_when_it_is_sent_again() {
    let mut leader = Member::new(1, &conf(&[1]));
    leader.lead();
    leader.add_learner(2);
    let mut joiner = Member::new(2, &ConfState::default());
    let mut in_transit = Vec::new();
    while in_transit.len() < 2 {
        leader.raw.tick();
        leader.run();
        in_transit.extend(leader.outbox.extract_if(.., |m| m.get_msg_type() == MessageType::MsgSnapshot));
        leader.send_to(&mut joiner);
        joiner.run();
        joiner.send_to(&mut leader);
        if !in_transit.is_empty() {
            leader.commit(b"x");
            leader.ready_loop.checkpoint(&leader.raw, leader.ready_loop.applied(), &leader.state, 0).unwrap();
        }
    }
    assert_eq!(
        leader.storage().first_index().unwrap(),
        in_transit[0].get_snapshot().get_metadata().index + 1
    );
}

#[test]
fn a_leader_replaces_its_corrupt_snapshot() {
    let disk = SimDisk::new();
    let mut leader = Member::on(1, &options(false).open_on(Arc::new(disk.clone())).unwrap(), &conf(&[1]));
    leader.lead();
    leader.commit(b"a");
    leader.add_learner(2);
    let name = disk.files().into_iter().find(|name| name.starts_with("snapshots/")).unwrap();
    let mut bytes = disk.take(&name).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    disk.put(&name, bytes);
    let mut joiner = Member::new(2, &ConfState::default());
    exchange(&mut leader, &mut joiner, 5);
    assert_eq!(joiner.state, b"a");
    assert_eq!(leader.storage().find_corrupt_snapshot().unwrap(), None);
}

/// Takes a view of the database at the first request, and has the snapshot at the thirtieth.
#[derive(Default)]
struct SlowProvider {
    applied: AtomicU64,
    view: AtomicU64,
    requests: AtomicU64,
}

impl SnapshotProvider for SlowProvider {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        match self.requests.fetch_add(1, Ordering::SeqCst) % 30 {
            0 => self.view.store(self.applied.load(Ordering::SeqCst), Ordering::SeqCst),
            29 => {
                let index = self.view.load(Ordering::SeqCst);
                return Provided::Snapshot { index, data: SnapshotData::from_bytes(vec![1]) };
            }
            _ => {}
        }
        Provided::BeingMade
    }
}

#[test]
fn a_member_joins_a_busy_database_whose_checkpoints_and_snapshots_are_slow() {
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = log.create_group_with(GROUP, conf(&[1]), SnapshotPolicy::OnDemand).unwrap();
    let provider = Arc::new(SlowProvider::default());
    storage.set_snapshot_provider(Arc::clone(&provider) as _);
    let (raw, ready_loop) =
        ReadyLoop::start_durable(&Config::new(1), storage, &logger(), &Default::default()).unwrap();
    let mut leader =
        Member { raw, ready_loop, state: Vec::new(), outbox: Vec::new(), saves_checkpoints: false };
    leader.lead();
    leader.add_learner(2);
    let mut joiner = Member::new(2, &ConfState::default());
    for _ in 0..40 {
        let before = leader.ready_loop.applied();
        leader.commit(b"x");
        provider.applied.store(leader.ready_loop.applied(), Ordering::SeqCst);
        leader.ready_loop.checkpoint_durable(&leader.raw, before, 0).unwrap();
        exchange(&mut leader, &mut joiner, 1);
    }
    assert_eq!(joiner.ready_loop.applied(), leader.ready_loop.applied());
}

/// The read cannot be answered without the follower, so every heartbeat carries its context.
#[test]
fn a_lost_snapshot_is_sent_again_while_a_read_waits() {
    let mut leader = Member::new(1, &conf(&[1, 2]));
    let mut follower = Member::new(2, &conf(&[1, 2]));
    leader.lead();
    exchange(&mut leader, &mut follower, 2);
    follower.raw.request_snapshot().unwrap();
    leader.raw.read_index(b"read".to_vec());
    let mut snapshots = 0;
    for _ in 0..200 {
        follower.run();
        follower.send_to(&mut leader);
        leader.raw.tick();
        leader.run();
        snapshots += leader.outbox.extract_if(.., |m| m.get_msg_type() == MessageType::MsgSnapshot).count();
        leader.send_to(&mut follower);
    }
    assert!(snapshots >= 2, "{snapshots}");
}

#[test]
fn a_large_snapshot_is_saved_and_sent_as_a_stream() {
    let mut leader = Member::new(1, &conf(&[1]));
    leader.saves_checkpoints = false;
    leader.storage().stream_snapshots();
    leader.lead();
    leader.add_learner(2);
    let index = leader.ready_loop.applied();
    let unsaved = leader.ready_loop.checkpoint_durable(&leader.raw, index, 0).unwrap_err();
    assert_matches!(unsaved, Error::CompactBeyondSnapshot { .. });
    let mut sink = leader.ready_loop.snapshot_sink(index).unwrap().unwrap();
    std::thread::spawn(move || sink.write_all(b"large").map(|()| sink.finish().unwrap()))
        .join()
        .unwrap()
        .unwrap();
    leader.ready_loop.checkpoint_durable(&leader.raw, index, 0).unwrap();
    assert!(leader.ready_loop.snapshot_sink(index).unwrap().is_none());

    let mut joiner = Member::new(2, &ConfState::default());
    for _ in 0..10 {
        leader.raw.tick();
        leader.run();
        for mut message in std::mem::take(&mut leader.outbox) {
            if message.get_msg_type() != MessageType::MsgSnapshot {
                joiner.raw.step(message).unwrap();
                continue;
            }
            let mut data = leader.storage().take_snapshot(&mut message).unwrap();
            let mut receiver = joiner.storage().snapshot_receiver(&message).unwrap();
            std::io::copy(&mut data, &mut receiver).unwrap();
            joiner.ready_loop.step_snapshot(&mut joiner.raw, message, receiver.finish().unwrap()).unwrap();
        }
        joiner.run();
        joiner.send_to(&mut leader);
    }
    assert_eq!(joiner.ready_loop.applied(), index);
    assert_eq!(&joiner.storage().snapshot_data().unwrap().unwrap().data[..], b"large");
}

#[test]
fn a_streamed_snapshot_is_not_installed_without_its_data() {
    let mut member = Member::new(2, &conf(&[1, 2]));
    member.storage().stream_snapshots();
    member.state = b"kept".to_vec();
    let mut message = from_leader(MessageType::MsgSnapshot);
    let metadata = message.mut_snapshot().mut_metadata();
    metadata.index = 5;
    metadata.term = 1;
    metadata.set_conf_state(conf(&[1, 2]));
    member.raw.step(message).unwrap();

    let error = member.try_run().unwrap_err();
    assert_matches!(error, Error::SnapshotNotReceived { group: GROUP, index: 5 });
    assert_eq!(member.state, b"kept");
    assert!(member.outbox.is_empty());
    assert!(member.storage().snapshot_data().unwrap().is_none());
}

#[test]
fn a_streamed_snapshot_delays_the_next_checkpoint_by_its_size() {
    const SNAPSHOT: usize = 40_000;
    const ENTRY: usize = 1000;
    let log = options(true).open_on(Arc::new(SimDisk::new())).unwrap();
    log.create_group(GROUP, conf(&[1])).unwrap().stream_snapshots();
    let start = |applied| {
        let mut member = Member::start(&Config { applied, ..Config::new(1) }, log.group(GROUP).unwrap());
        member.ready_loop.checkpoint_every(ENTRY as u64);
        member.saves_checkpoints = false;
        member.lead();
        member
    };
    let save = |member: &mut Member| {
        let index = member.ready_loop.applied();
        let mut sink = member.ready_loop.snapshot_sink(index).unwrap().unwrap();
        sink.write_all(&[7; SNAPSHOT]).unwrap();
        sink.finish().unwrap();
        member.ready_loop.checkpoint_durable(&member.raw, index, 0).unwrap();
    };
    let bytes_until_checkpoint = |member: &mut Member| {
        let mut is_asked = |_: &usize| {
            member.raw.propose(vec![], vec![1; ENTRY]).unwrap();
            let work = std::iter::from_fn(|| member.ready_loop.next(&mut member.raw).unwrap());
            work.filter(|work| matches!(work, Work::Checkpoint(_))).count() > 0
        };
        ENTRY * (1..100).find(&mut is_asked).unwrap()
    };
    let expected = SNAPSHOT * 9 / 10..=SNAPSHOT;

    let mut member = start(0);
    save(&mut member);
    assert!(expected.contains(&bytes_until_checkpoint(&mut member)));
    // A state machine in memory is restored at a restart, and a database is not.
    for is_restored in [true, false] {
        save(&mut member);
        let applied = if is_restored { 0 } else { member.ready_loop.applied() };
        drop(member);
        member = start(applied);
        assert!(expected.contains(&bytes_until_checkpoint(&mut member)), "{is_restored}");
    }
}

#[test]
fn a_database_restarts_between_two_snapshots_of_its_leader() {
    let disk = SimDisk::new();
    let start = |disk: &SimDisk, position: &Snapshot| {
        let log = options(false).open_on(Arc::new(disk.clone())).unwrap();
        let create = || log.create_group_with(GROUP, conf(&[1, 2]), SnapshotPolicy::OnDemand).unwrap();
        let storage = log.group(GROUP).unwrap_or_else(create);
        storage.set_snapshot_provider(Arc::new(SlowProvider::default()));
        ReadyLoop::start_durable(&Config::new(2), storage, &logger(), position.get_metadata()).unwrap()
    };
    let (mut raw, mut ready_loop) = start(&disk, &Snapshot::default());
    let [first, second] = [10, 20].map(|index| snapshot(index, 1, &[1, 2]));
    let mut receive = |ready_loop: &mut ReadyLoop, sent: &Snapshot, confirms: Option<u64>| {
        let mut message = from_leader(MessageType::MsgSnapshot);
        message.set_snapshot(sent.clone());
        raw.step(message).unwrap();
        confirms.into_iter().for_each(|index| ready_loop.checkpoint_durable(&raw, index, 0).unwrap());
        let work: Vec<Work> = std::iter::from_fn(|| ready_loop.next(&mut raw).unwrap()).collect();
        assert!(matches!(&work[..], [Work::Restore(got), Work::Checkpoint(_)] if got == sent), "{work:?}");
    };
    receive(&mut ready_loop, &first, None);
    receive(&mut ready_loop, &second, Some(10));
    for installed in [&first, &second] {
        let (raw, _) = start(&disk.crash(CrashStyle::LoseAll), installed);
        assert_eq!(raw.raft.raft_log.applied, installed.get_metadata().index);
    }
}

/// Raft asserts that a new leader's log is durable, and the only voter needs no vote.
#[test]
fn a_follower_that_becomes_the_only_voter_may_be_ticked_at_once() {
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut member = Member::on(2, &log, &conf(&[1, 2]));
    member.saves_checkpoints = false;
    let mut removal = entry(1, 1);
    removal.set_entry_type(raft::eraftpb::EntryType::EntryConfChange);
    // A `ConfChange` that removes node 1.
    removal.data = vec![0x10, 1, 0x18, 1].into();
    for (entry, commit) in [(removal, 0), (entry(2, 1), 1)] {
        log.sync().unwrap();
        member.run_without_waiting();
        let mut append = from_leader(MessageType::MsgAppend);
        append.index = commit;
        append.log_term = commit;
        append.commit = commit;
        append.entries.push(entry);
        member.raw.step(append).unwrap();
        member.run_without_waiting();
    }
    for _ in 0..40 {
        member.raw.tick();
        member.run_without_waiting();
    }
    assert_eq!(member.raw.raft.state, StateRole::Leader);
}

#[test]
fn a_change_that_does_not_fit_is_handed_out_and_ignored() {
    let mut member = Member::new(1, &conf(&[1]));
    member.lead();
    let mut change = ConfChange::default();
    change.set_change_type(ConfChangeType::RemoveNode);
    change.node_id = 1;
    member.raw.propose_conf_change(vec![], change).unwrap();
    member.commit(b"a");
    assert_eq!((member.ready_loop.applied(), member.storage().conf_state()), (3, conf(&[1])));
}

#[test]
fn a_start_that_would_be_unsafe_is_refused() {
    let log = options(false).node_id(1).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = log.create_group(GROUP, conf(&[1, 2, 3])).unwrap();
    let problem =
        |id, storage: &GroupStorage| match ReadyLoop::start(&Config::new(id), storage.clone(), &logger()) {
            Err(Error::CannotStart { problem, .. }) => Some(problem),
            started => started.map(|_| None).unwrap(),
        };
    assert_matches!(problem(0, &storage), Some(StartProblem::InvalidConfig { .. }));
    assert_eq!(problem(2, &storage), Some(StartProblem::OtherNode { configured: 2, owner: 1 }));
    let mut running = Member::start(&Config::new(1), storage.clone());
    assert_eq!(problem(1, &storage), Some(StartProblem::AlreadyDriven));

    let mut other = Member::start(&Config::new(1), log.create_group(8, conf(&[1])).unwrap());
    assert_matches!(running.ready_loop.next(&mut other.raw), Err(Error::OtherRawNode { group: GROUP }));
    drop(running);
    assert_eq!(problem(1, &storage), None);

    let on_demand = log.create_group_with(9, conf(&[1]), SnapshotPolicy::OnDemand).unwrap();
    assert_eq!(problem(1, &on_demand), Some(StartProblem::NeedsPosition));
    let unprovided = ReadyLoop::start_durable(&Config::new(1), on_demand, &logger(), &Default::default());
    assert!(matches!(unprovided, Err(Error::CannotStart { problem: StartProblem::NoProvider, .. })));
    log.declare_restored().unwrap();
    assert_eq!(problem(1, &storage), None);
}

#[test]
fn clones_of_a_safe_storage_share_its_error() {
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = SafeStorage::new(log.create_group(GROUP, conf(&[1])).unwrap());
    let mut raw = RawNode::new(&Config::new(1), storage.clone(), &logger()).unwrap();
    log.remove_group(GROUP).unwrap();
    drop(raw.campaign());
    assert_matches!(storage.error(), Some(Error::NoSuchGroup { group: GROUP }));
}

/// A group with 30 entries, of which the log knows only 10 to be committed and none to be applied.
fn group_of_30(disk: &SimDisk) -> GroupStorage {
    let log = options(false).open_on(Arc::new(disk.clone())).unwrap();
    let storage = log.create_group(GROUP, conf(&[1, 2, 3])).unwrap();
    let mut batch = log.batch();
    batch.append(GROUP, &(1..=30).map(|index| entry(index, 1)).collect::<Vec<_>>()).unwrap();
    batch.set_hard_state(GROUP, &hard(1, 1, 30)).unwrap();
    log.commit(batch).unwrap();
    storage
}

#[test]
fn a_checkpoint_can_be_repeated() {
    let disk = SimDisk::new();
    let storage = group_of_30(&disk);
    let members = conf(&[1, 2]);
    storage.checkpoint(0, &members, b"nothing", 0).unwrap();
    storage.checkpoint(20, &members, b"first", 5).unwrap();
    let once = storage.recovered();
    assert_eq!((once.first_index, once.applied, once.commit, &once.conf_state), (16, 20, 30, &members));
    storage.checkpoint(20, &members, b"second", 5).unwrap();
    storage.checkpoint(18, &conf(&[1, 2, 3]), b"older", 5).unwrap();
    storage.checkpoint(3, &conf(&[1, 2, 3]), b"compacted", 0).unwrap();
    assert_eq!(storage.recovered(), once);
    assert_eq!(&storage.snapshot_data().unwrap().unwrap().data[..], b"first");

    let beyond = storage.checkpoint(31, &members, b"", 0).unwrap_err();
    assert_matches!(beyond, Error::AppliedBeyondCommit { index: 31, .. });
    storage.checkpoint(30, &members, b"last", 0).unwrap();
    assert_eq!(disk.files().iter().filter(|name| name.starts_with("snapshots/")).count(), 1);
}

#[test]
fn a_crash_leaves_all_or_nothing_of_a_checkpoint() {
    let disk = SimDisk::new();
    let storage = group_of_30(&disk);
    storage.checkpoint(5, &conf(&[1, 2, 3]), b"old", 0).unwrap();
    let before = storage.recovered();
    disk.keep_history();
    storage.checkpoint(20, &conf(&[1, 2]), b"new", 5).unwrap();
    let after = storage.recovered();
    let mut disks: Vec<SimDisk> = disk.history().into_iter().map(|call| disk.before(call).unwrap()).collect();
    disks.push(disk);
    let mut outcomes = Vec::new();
    for (disk, seed) in disks.iter().zip(0..) {
        for style in [CrashStyle::KeepAll, CrashStyle::Chaos(seed), CrashStyle::LoseAll] {
            let left = disk.crash(style);
            let found = options(false).open_on(Arc::new(left.clone())).unwrap().group(GROUP).unwrap();
            let data = found.snapshot_data().unwrap().unwrap().data.to_vec();
            assert_eq!(&found.recovered(), if data == b"old" { &before } else { &after });
            assert_eq!(left.files().iter().filter(|name| name.starts_with("snapshots/")).count(), 1);
            outcomes.push(data);
        }
    }
    assert_eq!((&outcomes[0][..], &outcomes[outcomes.len() - 1][..]), (&b"old"[..], &b"new"[..]));
}
