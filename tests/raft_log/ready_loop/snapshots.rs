//! A snapshot that is lost, lacks its data or cannot be installed is noticed.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{ConfState, Message, MessageType};
use raft::{Config, ProgressState};
use seawall::io::sim::SimDisk;
use seawall::raft::{Provided, ReadyLoop, SnapshotPolicy, SnapshotProvider, SnapshotRequest, Work};
use seawall_test_support::raft::{conf, snapshot};

use super::member::{Member, from_leader, logger, settle};
use super::{GROUP, options};

struct NoSnapshots;

impl SnapshotProvider for NoSnapshots {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        Provided::BeingMade
    }
}

fn database(members: ConfState) -> Member {
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = log.create_group_with(GROUP, members, SnapshotPolicy::OnDemand).unwrap();
    storage.set_snapshot_provider(Arc::new(NoSnapshots));
    let (raw, ready_loop) =
        ReadyLoop::start_durable(&Config::new(2), storage, &logger(), &Default::default()).unwrap();
    Member { raw, ready_loop, state: Vec::new(), outbox: Vec::new(), saves_checkpoints: false }
}

fn is_snapshot(message: &mut Message) -> bool {
    message.get_msg_type() == MessageType::MsgSnapshot
}

/// A leader that streams its snapshots, and the message of one for its new learner.
fn sending_leader(state: &[u8]) -> (Member, Message) {
    let mut leader = Member::new(1, &conf(&[1]));
    leader.storage().stream_snapshots();
    leader.state = state.to_vec();
    leader.lead();
    leader.add_learner(2);
    let mut joiner = Member::new(2, &ConfState::default());
    loop {
        leader.raw.tick();
        leader.run();
        let sent = leader.outbox.extract_if(.., is_snapshot).next();
        if let Some(message) = sent {
            return (leader, message);
        }
        leader.send_to(&mut joiner);
        joiner.run();
        joiner.send_to(&mut leader);
    }
}

/// The message as a transport delivers it whose own message type has only the snapshot.
fn copied(message: &Message) -> Message {
    let mut copy = from_leader(MessageType::MsgSnapshot);
    copy.mut_snapshot().set_metadata(message.get_snapshot().get_metadata().clone());
    copy
}

/// Release 44f94140 sent these bytes, with a field that raft's schema lacks.
#[test]
#[cfg(feature = "raft-protobuf")]
fn the_declarations_of_a_snapshot_are_the_released_ones() {
    use protobuf::Message as _;
    use seawall_test_support::golden::golden_file;
    for (name, state) in [("empty", &b""[..]), ("streamed", b"state")] {
        let released = std::fs::read(golden_file("snapshot-messages").join(name)).unwrap();
        let (leader, mut message) = sending_leader(state);
        drop(leader.storage().take_snapshot(&mut message));
        assert_eq!(message.context, Message::parse_from_bytes(&released).unwrap().context);
        let outcome =
            Member::new(2, &ConfState::default()).step(Message::parse_from_bytes(&released).unwrap());
        assert_eq!(outcome.is_ok(), state.is_empty(), "{name}: {outcome:?}");
    }
}

#[test]
fn a_streamed_snapshot_stops_a_receiver_that_steps_it_directly() {
    let (_leader, message) = sending_leader(b"state");
    for mut receiver in [Member::new(2, &ConfState::default()), database(ConfState::default())] {
        // The prost codec keeps no field that raft's schema lacks.
        receiver.raw.step(copied(&message)).unwrap();
        assert_matches!(receiver.try_run(), Err(seawall::raft::Error::SnapshotNotReceived { .. }));
        assert_eq!(receiver.ready_loop.applied(), 0);
    }
}

/// The application may move the data by other means, and report the outcome later.
#[test]
fn a_stream_that_is_dropped_unread_is_lost_at_its_deadline() {
    let (mut leader, message) = sending_leader(b"state");
    drop(leader.storage().take_snapshot(&mut message.clone()));
    let lost_at = (1..300).find(|_| {
        leader.raw.tick();
        leader.run();
        leader.raw.raft.prs().get(2).unwrap().state == ProgressState::Probe
    });
    assert_eq!(lost_at, Some(201));
}

/// The manual's `select!` calls the loop only while it is not idle.
#[test]
fn a_loop_that_is_called_only_while_it_has_work_repeats_its_request_for_a_checkpoint() {
    let mut follower = database(conf(&[1, 2]));
    let mut message = from_leader(MessageType::MsgSnapshot);
    message.set_snapshot(snapshot(10, 1, &[1, 2]));
    follower.raw.step(message).unwrap();
    let mut requests = 0;
    for round in 0..100 {
        if round % 2 == 0 {
            follower.raw.step(from_leader(MessageType::MsgHeartbeat)).unwrap();
        } else {
            follower.raw.tick();
        }
        if !follower.ready_loop.is_idle(&follower.raw) {
            requests +=
                follower.take_work().iter().filter(|work| matches!(work, Work::Checkpoint(10))).count();
        }
    }
    assert_eq!(requests, 2);
}

#[test]
fn a_heartbeat_between_a_tick_and_the_next_drive_does_not_hide_the_tick() {
    let [mut leader, mut follower] = [1, 2].map(|id| Member::new(id, &conf(&[1, 2])));
    leader.campaign().unwrap();
    settle(&mut [&mut leader, &mut follower]);
    follower.saves_checkpoints = false;
    leader.add_learner(3);
    settle(&mut [&mut leader, &mut follower]);
    // This checkpoint fails.
    drop(follower.ready_loop.snapshot_sink(2).unwrap());
    follower.saves_checkpoints = true;
    for _ in 0..25 {
        follower.raw.tick();
        follower.step(from_leader(MessageType::MsgHeartbeat)).unwrap();
        follower.run();
    }
    assert_eq!(follower.storage().recovered().snapshot, Some((2, 1)));
}
