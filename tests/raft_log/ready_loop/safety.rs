//! Late messages and mistakes that must not cause a wrong answer or lose an entry.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{ConfState, MessageType};
use seawall::io::sim::SimDisk;
use seawall::raft::{Error, RaftOptions, Work};
use seawall_test_support::raft::{conf, entry, hard, snapshot};

use super::member::{Member, after_a_split, append_after, exchange, from_leader, settle};
use super::{GROUP, options};

#[test]
fn a_replayed_split_keeps_an_acknowledged_entry() {
    let log = after_a_split().storage().log();
    let mut batch = log.batch();
    let created = batch.create_group(GROUP, &ConfState::default());
    assert_matches!(created, Err(Error::GroupExists { .. }));
    let installed = batch.install_snapshot(GROUP, &snapshot(5, 1, &[1, 2]));
    assert_matches!(installed, Err(Error::SnapshotOutOfDate { .. }));
}

#[test]
fn a_late_snapshot_after_a_request_keeps_an_acknowledged_entry() {
    let mut member = after_a_split();
    member.raw.request_snapshot().unwrap();
    let mut late = from_leader(MessageType::MsgSnapshot);
    late.set_snapshot(snapshot(5, 1, &[1, 2]));
    member.raw.step(late).unwrap();
    assert!(member.take_work().iter().any(|work| matches!(work, Work::Restore(_))));
    assert_eq!((member.storage().durable_index(), member.raw.raft.raft_log.last_index()), (6, 6));
}

#[test]
fn a_late_snapshot_after_a_request_withdraws_the_acknowledgement_of_an_unwritten_entry() {
    let mut member = after_a_split();
    member.raw.step(append_after(6, &[entry(7, 1)], 0)).unwrap();
    member.raw.request_snapshot().unwrap();
    let mut late = from_leader(MessageType::MsgSnapshot);
    late.set_snapshot(snapshot(5, 1, &[1, 2]));
    member.raw.step(late).unwrap();
    member.run();
    let stored = member.storage().durable_index();
    assert!(member.outbox.iter().all(|response| response.reject || response.index <= stored));
}

#[test]
fn a_stray_ready_of_the_only_voter_is_an_error() {
    let mut member = Member::new(1, &conf(&[1]));
    member.raw.campaign().unwrap();
    drop(member.raw.ready());
    assert_matches!(member.try_run(), Err(Error::ReadyTakenElsewhere { group: GROUP }));
}

#[test]
fn a_requested_snapshot_is_sent_once() {
    let [mut leader, mut follower] = [1, 2].map(|id| Member::new(id, &conf(&[1, 2])));
    leader.lead();
    exchange(&mut leader, &mut follower, 2);
    follower.raw.request_snapshot().unwrap();
    let mut snapshots = 0;
    for _ in 0..10 {
        leader.raw.tick();
        let delivered = settle(&mut [&mut leader, &mut follower]);
        snapshots +=
            delivered.iter().filter(|message| message.get_msg_type() == MessageType::MsgSnapshot).count();
    }
    assert_eq!(snapshots, 1);
}

#[test]
fn only_a_declared_first_start_creates_the_log_and_the_group() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("log");
    let open = |group, members| RaftOptions::new().node_id(1).open_group(&dir, group, members);
    assert!(matches!(open(GROUP, None), Err(Error::NoLog { .. })) && !dir.exists());
    open(GROUP, Some(conf(&[1]))).unwrap();
    assert_eq!(open(GROUP, Some(conf(&[1, 2]))).unwrap().conf_state(), conf(&[1]));
    assert_eq!(open(GROUP, None).unwrap().conf_state(), conf(&[1]));
    assert_matches!(open(8, None), Err(Error::NoSuchGroup { group: 8 }));
}

#[test]
fn a_request_for_an_uncommitted_snapshot_does_not_stop_the_group() {
    let mut leader = Member::new(1, &conf(&[1, 2]));
    let mut follower = Member::new(2, &conf(&[1, 2]));
    leader.lead();
    exchange(&mut leader, &mut follower, 2);
    leader.commit(b"x");
    leader.send_to(&mut follower);
    follower.run();
    follower.outbox.clear();
    follower.raw.request_snapshot().unwrap();
    exchange(&mut leader, &mut follower, 5);
    assert_eq!((&leader.state[..], &follower.state[..]), (&b"x"[..], &b"x"[..]));
    assert_eq!(follower.storage().recovered().snapshot, Some((2, 1)));
}

#[test]
fn a_request_for_a_snapshot_waits_for_the_commit_of_a_new_leader() {
    let mut leader = Member::new(1, &conf(&[1, 2]));
    let mut follower = Member::new(2, &conf(&[1, 2]));
    leader.lead();
    exchange(&mut leader, &mut follower, 2);
    leader.commit(b"x");
    exchange(&mut leader, &mut follower, 2);
    follower.raw.request_snapshot().unwrap();
    // The leader comes back with its entries, but without their commit index.
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut batch = log.batch();
    batch.create_group(GROUP, &conf(&[1, 2])).unwrap();
    batch
        .append(
            GROUP,
            &raft::Storage::entries(&leader.storage(), 1, 3, None, raft::GetEntriesContext::empty(false))
                .unwrap(),
        )
        .unwrap();
    batch.set_hard_state(GROUP, &hard(1, 1, 0)).unwrap();
    log.commit(batch).unwrap();
    let mut leader = Member::on(1, &log, &conf(&[1, 2]));
    leader.lead();
    exchange(&mut leader, &mut follower, 8);
    assert_eq!(leader.state, b"x");
    assert_eq!(follower.storage().recovered().snapshot, Some((3, 2)));
}

#[test]
fn a_database_that_is_ahead_of_the_stored_commit_index_can_switch_to_snapshots_on_demand() {
    let log = after_a_split().storage().log();
    let mut batch = log.batch();
    assert!(batch.snapshots_on_demand(GROUP, 6, 2).is_err());
    batch.snapshots_on_demand(GROUP, 6, 1).unwrap();
    log.commit(batch).unwrap();
    assert_eq!(log.group(GROUP).unwrap().recovered().durably_applied, Some((6, 1)));
}

#[test]
fn a_request_for_a_snapshot_is_served_although_the_load_never_pauses() {
    let mut leader = Member::new(1, &conf(&[1, 2]));
    let mut follower = Member::new(2, &conf(&[1, 2]));
    leader.lead();
    exchange(&mut leader, &mut follower, 2);
    for round in 0..40 {
        leader.raw.tick();
        leader.commit(b"x");
        leader.send_to(&mut follower);
        if round == 0 {
            follower.raw.request_snapshot().unwrap();
        }
        follower.raw.tick();
        follower.run();
        // The acknowledgements that precede the first request are lost.
        let first_request = follower.outbox.iter().position(|message| message.request_snapshot != 0);
        follower.outbox.drain(..first_request.unwrap_or(0));
        follower.send_to(&mut leader);
    }
    // Nobody reports the snapshot's outcome, so the leader continues after its deadline.
    exchange(&mut leader, &mut follower, 40);
    assert!(follower.storage().recovered().snapshot.is_some_and(|(index, _)| index < 30));
    assert_eq!(follower.state.len(), 40);
}
