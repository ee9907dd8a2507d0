//! Snapshots from a leader.

use std::assert_matches;
use std::io::{self, Read as _};

use raft::eraftpb::ConfChangeType::AddLearnerNode;
use raft::eraftpb::{ConfState, Message, MessageType};
use raft::{Storage as _, StorageError};
use seawall::raft::{Error, PeerState, Refusal};
use seawall_test_support::node::change;

use crate::harness::{Cluster, GROUP, Input, WayIn, is_snapshot, message, storage_error, through};

pub const LAGGING: u64 = 3;

/// A group whose leader has compacted the entries that [`LAGGING`] needs.
pub fn left_behind(way_in: WayIn) -> Cluster {
    let mut cluster = Cluster::new(way_in, &[1, 2, LAGGING]);
    cluster.elect(1);
    cluster.cut_off.insert(LAGGING);
    // A leader keeps the entries since its previous checkpoint.
    for command in ["in the first snapshot", "in the second snapshot"] {
        cluster.commit(command);
        cluster.member(1).checkpoint(0).unwrap();
    }
    cluster.cut_off.clear();
    cluster
}

/// Takes the next snapshot out of the network.
pub fn next_snapshot(cluster: &mut Cluster) -> Message {
    for _ in 0..1000 {
        cluster.tick();
        let snapshot = cluster.deliver_until(is_snapshot);
        if let Some(snapshot) = snapshot {
            return snapshot;
        }
    }
    panic!("the leader sends no snapshot");
}

#[test]
fn a_lost_snapshot_is_sent_again_and_survives_a_restart() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = left_behind(way_in);
        drop(next_snapshot(&mut cluster));
        cluster.commit("after the snapshot");
        assert_eq!(cluster.member(LAGGING).app.restores, 1);
        cluster.restart(LAGGING);
        cluster.commit("after the restart");
        assert!(cluster.member(LAGGING).app.has("in the first snapshot"));
    });
}

/// The next snapshot, as a leader sends it that streams: the message, and the data.
pub fn next_streamed(cluster: &mut Cluster) -> (Message, Vec<u8>) {
    cluster.member(1).stream_snapshots();
    let mut message = next_snapshot(cluster);
    // A receiver of an earlier release takes any data in the message for the state.
    assert!(message.get_snapshot().data.is_empty());
    let mut data = Vec::new();
    cluster.member(1).take_stream(&mut message).read_to_end(&mut data).unwrap();
    (message, data)
}

#[test]
fn a_streamed_snapshot_is_installed_only_with_its_declared_length() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = left_behind(way_in);
        let (message, data) = next_streamed(&mut cluster);
        let index = message.get_snapshot().get_metadata().index;
        let longer = [&data[..], b"more"].concat();
        let undeclared = Message { reject_hint: 0, ..message.clone() };
        let member = cluster.member(LAGGING);
        for (message, data) in
            [(&message, &data[..0]), (&message, &data[1..]), (&message, &longer), (&undeclared, &data[1..])]
        {
            let refusal = member.receive(message.clone(), data).unwrap_err();
            assert!(refusal.to_string().contains("snapshot at"), "{refusal}");
            if way_in == WayIn::Node && message.reject_hint != 0 {
                assert_eq!(refusal.downcast_ref().map(io::Error::kind), Some(io::ErrorKind::InvalidData));
            }
            member.run().unwrap();
            assert_eq!((member.app.restores, member.storage.recovered().snapshot), (0, None));
            assert!(member.status().last < index);
        }
        member.receive(message, &data).unwrap();
        member.run().unwrap();
        assert!(member.app.has("in the second snapshot"));
        assert_eq!(member.status().last, index);

        cluster.commit("after the snapshot");
        assert_eq!(cluster.member(1).status().peers[&LAGGING].state, PeerState::Replicate);
        cluster.restart(LAGGING);
        assert_eq!(cluster.member(LAGGING).storage.recovered().snapshot.unwrap().0, index);
        cluster.commit("after the restart");
    });
}

#[test]
fn a_streamed_snapshot_is_not_installed_from_its_message_alone() {
    through(WayIn::ALL, |way_in| {
        // A transport whose own message type has only the snapshot drops the declaration.
        for (is_declared, receiver_streams) in [(true, true), (true, false), (false, true), (false, false)] {
            let mut cluster = left_behind(way_in);
            let (sent, data) = next_streamed(&mut cluster);
            let mut undeclared = message(MessageType::MsgSnapshot, sent.from, sent.to, sent.term);
            undeclared.set_snapshot(sent.get_snapshot().clone());
            let member = cluster.member(LAGGING);
            // A bare `RawNode` installs an empty state unless its own group streams, because the
            // store does not see the message, and an empty state looks the same in a Ready.
            if way_in == WayIn::Bare || receiver_streams {
                member.stream_snapshots();
            }
            let before = (member.app.applied, member.storage.recovered().last_index);
            let stepped = member.step(if is_declared { sent } else { undeclared.clone() });
            // The store sees the snapshot of a bare `RawNode` only in its Ready.
            let refusal = if way_in == WayIn::Bare { member.run() } else { stepped }.unwrap_err();
            assert!(refusal.to_string().contains("no data"), "{refusal}");
            match way_in {
                WayIn::Bare => {
                    assert_matches!(refusal.downcast_ref(), Some(Error::SnapshotNotReceived { .. }))
                }
                WayIn::Node => assert!(refusal.to_string().contains("receive_snapshot"), "{refusal}"),
                WayIn::Next | WayIn::RunAll => {
                    assert_matches!(
                        refusal.downcast_ref(),
                        Some(Refusal::SnapshotWithoutData { group: GROUP, .. })
                    );
                }
            }
            if way_in != WayIn::Bare {
                member.run().unwrap();
            }
            assert_eq!((member.app.restores, member.storage.recovered().snapshot), (0, None));
            assert_eq!((member.app.applied, member.storage.recovered().last_index), before);

            if way_in != WayIn::Bare {
                undeclared.mut_snapshot().data = data.into();
                cluster.give(LAGGING, Input::Step(undeclared.into()));
                assert!(cluster.agree(1, LAGGING));
            }
        }
    });
}

#[test]
fn an_empty_state_needs_no_data() {
    through(WayIn::ALL, |way_in| {
        for streams in [false, true] {
            let mut cluster = Cluster::new(way_in, &[1]);
            if streams {
                cluster.member(1).stream_snapshots();
            }
            cluster.add(2, ConfState::default());
            cluster.elect(1);
            cluster.give(1, Input::Change(change(2, AddLearnerNode)));
            let snapshot = next_snapshot(&mut cluster);
            cluster.give(2, Input::Step(snapshot.into()));
            assert_eq!(cluster.member(2).storage.recovered().snapshot, Some((2, 1)));
        }
    });
}

/// The leader would otherwise repeat its snapshot for ever.
#[test]
fn an_outdated_stream_is_answered_with_the_commit_index() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = left_behind(way_in);
        let (message, data) = next_streamed(&mut cluster);
        let index = message.get_snapshot().get_metadata().index;
        cluster.member(LAGGING).receive(message.clone(), &data).unwrap();
        cluster.commit("later");

        let member = cluster.member(LAGGING);
        let refusal = member.receive(message.clone(), &data).unwrap_err();
        assert_matches!(storage_error(&*refusal), Some(Error::SnapshotOutOfDate { .. }));
        // `docs/embed/large-snapshots.md` asks for this call, which a `Node` makes by itself.
        if way_in != WayIn::Node {
            member.step(message).unwrap();
        }
        member.run().unwrap();
        let answers = member.take_messages();
        let answers: Vec<_> = answers.iter().map(|m| (m.get_msg_type(), m.to, m.index, m.reject)).collect();
        assert_eq!(answers, [(MessageType::MsgAppendResponse, 1, index + 1, false)]);
    });
}

/// Nobody reports the outcome of the transfer, so the leader repeats it at its deadline.
#[test]
fn a_member_catches_up_although_its_acknowledgement_of_a_stream_is_lost() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = left_behind(way_in);
        let (message, data) = next_streamed(&mut cluster);
        let member = cluster.member(LAGGING);
        member.receive(message, &data).unwrap();
        member.run().unwrap();
        member.take_messages();
        cluster.give(1, Input::Propose(b"later".into()));
        let mut refusals = Vec::new();
        for _ in 0..1000 {
            if cluster.member(LAGGING).app.has("later") {
                return;
            }
            cluster.tick();
            if let Some(mut message) = cluster.deliver_until(is_snapshot) {
                let mut data = Vec::new();
                cluster.member(1).take_stream(&mut message).read_to_end(&mut data).unwrap();
                refusals.extend(cluster.member(LAGGING).receive(message, &data).err());
            }
        }
        panic!("the member does not catch up: {refusals:?}");
    });
}

/// The member would discard it, and raft would wait for an acknowledgement that never comes.
#[test]
fn a_snapshot_is_not_offered_to_a_member_that_it_does_not_list() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = Cluster::new(way_in, &[1]);
        cluster.elect(1);
        cluster.commit("in the snapshot");
        let leader = cluster.member(1);
        leader.checkpoint(0).unwrap();
        // The members change, and the checkpoint for that is still to come.
        leader.give(Input::Propose(b"stands for the change".to_vec())).unwrap();
        leader.run().unwrap();
        let log = leader.storage.log();
        let mut batch = log.batch();
        let members = ConfState::from((vec![1], vec![2]));
        batch.set_conf_state(leader.storage.id(), leader.app.applied, &members).unwrap();
        log.commit(batch).unwrap();

        let unavailable = Err(StorageError::SnapshotTemporarilyUnavailable.into());
        assert_eq!(leader.storage.snapshot(0, 2), unavailable);
        leader.storage.checkpoint(leader.app.applied, &members, leader.app.state(), 0).unwrap();
        assert_eq!(leader.storage.snapshot(0, 2).unwrap().get_metadata().get_conf_state(), &members);
    });
}
