//! The loop answers raft from memory, and skips its housekeeping while nothing changes. Neither may
//! hide a change.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{Entry, Message, MessageType};
use raft::{Config, GetEntriesContext, Storage, StorageError};
use seawall::io::sim::{FaultPlan, SimDisk};
use seawall::raft::{Error, GroupStorage, SafeStorage, Work};
use seawall_test_support::gated_disk::HangingDisk;
use seawall_test_support::raft::{conf, entry, hard, snapshot};
use seawall_test_support::raw_records;

use super::member::{Member, append_after, from_leader, settle, voter_and_learner};
use super::{GROUP, options};

fn follower() -> Member {
    Member::new(2, &conf(&[1, 2, 3]))
}

fn in_term(term: u64, mut message: Message) -> Message {
    message.term = term;
    message
}

fn heartbeat(term: u64, commit: u64) -> Message {
    let mut heartbeat = in_term(term, from_leader(MessageType::MsgHeartbeat));
    heartbeat.commit = commit;
    heartbeat
}

/// Steps a message, and returns the entries that the loop then hands out.
fn applied_after(member: &mut Member, message: Message) -> Vec<Entry> {
    member.step(message).unwrap();
    let mut applied = Vec::new();
    for work in member.take_work() {
        if let Work::Apply(entries) = work {
            applied.extend(entries);
        }
    }
    applied
}

/// Compares what raft is told with what the group has under its lock.
#[track_caller]
fn assert_indexes_and_terms(store: &SafeStorage, first: u64, last: u64) {
    let group: &GroupStorage = store.group();
    assert_eq!((group.recovered().first_index, group.recovered().last_index), (first, last));
    assert_eq!((group.first_index(), group.last_index()), (Ok(first), Ok(last)));
    assert_eq!((store.first_index(), store.last_index()), (Ok(first), Ok(last)));
    for index in 0..last + 5 {
        assert_eq!(store.term(index), group.term(index), "at {index}");
    }
}

#[test]
fn indexes_terms_and_entries_follow_a_new_leader_a_compaction_and_a_snapshot() {
    let mut member = follower();
    for index in 1..=5 {
        assert_eq!(applied_after(&mut member, append_after(index - 1, &[entry(index, 1)], 0)), []);
        assert_indexes_and_terms(member.raw.store(), 1, index);
    }
    applied_after(&mut member, in_term(3, append_after(2, &[entry(3, 2), entry(4, 3)], 0)));
    assert_indexes_and_terms(member.raw.store(), 1, 4);
    assert_eq!(applied_after(&mut member, heartbeat(3, 1)), [entry(1, 1)]);
    assert_eq!(applied_after(&mut member, heartbeat(3, 4)), [entry(2, 1), entry(3, 2), entry(4, 3)]);

    let mut append = in_term(3, append_after(4, &[entry(5, 3), entry(6, 3), entry(7, 3)], 5));
    append.log_term = 3;
    assert_eq!(applied_after(&mut member, append), [entry(5, 3)]);
    member.ready_loop.checkpoint(&member.raw, 5, b"state", 0).unwrap();
    assert_indexes_and_terms(member.raw.store(), 6, 7);
    assert_eq!(member.raw.store().term(4), Err(StorageError::Compacted.into()));

    let mut install = in_term(4, from_leader(MessageType::MsgSnapshot));
    install.set_snapshot(snapshot(6, 4, &[1, 2, 3]));
    assert_eq!(applied_after(&mut member, install), []);
    assert_indexes_and_terms(member.raw.store(), 7, 6);
    let mut append = in_term(4, append_after(6, &[entry(7, 4)], 7));
    append.log_term = 4;
    assert_eq!(applied_after(&mut member, append), [entry(7, 4)]);
    assert_indexes_and_terms(member.raw.store(), 7, 7);
}

#[test]
fn an_entry_is_applied_as_the_log_stores_it() {
    let mut flagged = entry(1, 1);
    flagged.sync_log = true;
    let mut member = follower();
    applied_after(&mut member, append_after(0, &[flagged], 0));
    assert_eq!(applied_after(&mut member, heartbeat(1, 1)), [entry(1, 1)]);
}

#[test]
fn a_raw_node_that_outlives_its_loop_reads_the_log() {
    let mut member = follower();
    applied_after(&mut member, append_after(0, &[entry(1, 1)], 0));
    let log = member.raw.store().group().log();
    drop(member.ready_loop);
    let mut batch = log.batch();
    batch.set_hard_state(GROUP, &hard(2, 0, 0)).unwrap();
    batch.append(GROUP, &[entry(1, 2)]).unwrap();
    log.commit(batch).unwrap();
    assert_eq!(member.raw.store().term(1), Ok(2));
    assert_eq!(
        member.raw.store().entries(1, 2, None, GetEntriesContext::empty(false)),
        Ok(vec![entry(1, 2)])
    );
}

#[test]
fn entries_that_the_application_has_read_are_still_applied() {
    let entries = [entry(1, 1), entry(2, 1), entry(3, 1)];
    for (low, high) in [(1, 2), (1, 4), (2, 3), (2, 4)] {
        let mut member = follower();
        applied_after(&mut member, append_after(0, &entries, 0));
        for _ in 0..2 {
            let read = member.raw.store().entries(low, high, None, GetEntriesContext::empty(false));
            assert_eq!(read.unwrap(), entries[low as usize - 1..high as usize - 1]);
        }
        assert_eq!(applied_after(&mut member, heartbeat(1, 3)), entries);
    }
}

#[test]
fn an_entry_is_applied_without_reading_it_back() {
    let mut member = Member::new(1, &conf(&[1]));
    member.lead();
    member.propose(b"", b"command").unwrap();
    let proposed = member.raw.raft.raft_log.unstable_entries()[0].clone();
    let work = member.take_work();
    let [Work::Apply(applied)] = &work[..] else { panic!("{work:?}") };
    // Only one of raft's codecs shares an entry's data among its clones.
    let shares_data = proposed.clone().data.as_ptr() == proposed.data.as_ptr();
    assert_eq!(applied[0].data.as_ptr() == proposed.data.as_ptr(), shares_data);
    assert_eq!(*applied, [proposed]);
}

#[test]
fn a_removal_is_noticed_although_the_answer_is_in_memory() {
    let questions: [fn(&SafeStorage); 5] = [
        |store| assert_eq!(store.first_index(), Ok(1)),
        |store| assert_eq!(store.last_index(), Ok(1)),
        |store| assert_eq!(store.term(1), Ok(1)),
        |store| assert_eq!(store.entries(1, 2, None, GetEntriesContext::empty(false)), Ok(vec![])),
        |store| assert!(store.group().last_index().is_err() && store.clone().first_index().is_ok()),
    ];
    for ask in questions {
        let mut member = follower();
        applied_after(&mut member, append_after(0, &[entry(1, 1)], 0));
        member.storage().log().remove_group(GROUP).unwrap();
        ask(member.raw.store());
        assert_matches!(member.raw.store().error(), Some(Error::NoSuchGroup { group: GROUP }));
    }
}

#[test]
fn an_idle_loop_notices_that_its_group_was_replaced() {
    let mut member = follower();
    member.run();
    assert!(member.ready_loop.is_idle(&member.raw));
    let log = member.storage().log();
    log.remove_group(GROUP).unwrap();
    log.create_group(GROUP, conf(&[1, 2, 3])).unwrap();
    assert!(!member.ready_loop.is_idle(&member.raw));
    assert_matches!(member.try_run(), Err(Error::NoSuchGroup { group: GROUP }));
}

#[test]
fn an_idle_loop_notices_that_another_write_has_poisoned_the_log() {
    let disk = SimDisk::new();
    let log = options(false).open_on(Arc::new(disk.clone())).unwrap();
    let mut member = Member::on(1, &log, &conf(&[1]));
    member.lead();
    disk.plan(FaultPlan::power_off_at(disk.calls()));
    while raw_records::append(log.wal(), b"record").is_ok() {}
    assert!(log.wal().poisoned().is_some());
    assert_matches!(member.ready_loop.try_next(&mut member.raw), Err(Error::Log(_)));
}

#[test]
fn an_idle_loop_notices_a_shorter_checkpoint_interval() {
    let mut member = Member::new(1, &conf(&[1]));
    member.lead();
    member.commit(&[1; 1000]);
    assert!(member.take_work().is_empty());
    member.ready_loop.checkpoint_every(1000);
    assert_matches!(member.take_work()[..], [Work::Checkpoint(2)]);
}

#[test]
fn proposals_that_exceed_one_message_are_all_sent_at_once() {
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let config = Config { max_size_per_msg: 0, ..Config::new(1) };
    let mut leader = Member::start(&config, log.create_group(GROUP, voter_and_learner()).unwrap());
    let mut learner = Member::new(2, &voter_and_learner());
    leader.lead();
    settle(&mut [&mut leader, &mut learner]);
    for command in [b"a", b"b", b"c"] {
        leader.propose(b"", command).unwrap();
    }
    let Some(Work::Send(sent)) = leader.ready_loop.next(&mut leader.raw).unwrap() else { panic!() };
    let sent: Vec<_> = sent.iter().map(|append| (append.index, append.entries.len())).collect();
    assert_eq!(sent, [(1, 1), (2, 1), (3, 1)]);
}

#[test]
fn a_ready_without_a_write_waits_for_the_sync_before_it() {
    let (hanging, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let mut member = Member::on(2, &options(true).open_on(hanging).unwrap(), &conf(&[1, 2, 3]));
    applied_after(&mut member, heartbeat(1, 0));
    gate.close("fdatasync", ".seg");
    // The second copy has nothing to write, but its response acknowledges the entry too.
    for _ in 0..2 {
        member.step(append_after(0, &[entry(1, 1)], 0)).unwrap();
        member.run_without_waiting();
    }
    let early = member.outbox.len();
    gate.open();
    member.run();
    assert_eq!((early, member.outbox.len()), (0, 2));
}

/// The entry is too large to stay in memory, and raft has a Ready at each call.
#[test]
fn a_large_entry_is_applied_although_input_arrives_between_any_two_calls() {
    let wal = seawall::Options::new().segment_size(8 << 20).threads(false);
    let log = options(false).wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut leader = Member::on(1, &log, &super::member::voter_and_learner());
    leader.lead();
    leader.propose(b"", &vec![b'a'; 3 << 20]).unwrap();
    for _ in 0..50 {
        // This makes a message for the learner.
        leader.raw.ping();
        if let Some(work) = leader.ready_loop.try_next(&mut leader.raw).unwrap() {
            leader.handle(work);
        }
        log.sync().unwrap();
    }
    assert_eq!(leader.state, b"a");
}
