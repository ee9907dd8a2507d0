//! Snapshots from a leader.

use raft::eraftpb::{ConfState, Message, MessageType};
use raft::{Storage as _, StorageError};
use seawall_test_support::raft::streamed;

use crate::harness::{Cluster, Input, WayIn, through};

const LAGGING: u64 = 3;

/// A group whose leader has compacted the entries that [`LAGGING`] needs.
fn left_behind(way_in: WayIn) -> Cluster {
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
fn next_snapshot(cluster: &mut Cluster) -> Message {
    for _ in 0..1000 {
        cluster.tick();
        let snapshot = cluster.deliver_until(|message| message.get_msg_type() == MessageType::MsgSnapshot);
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
fn next_streamed(cluster: &mut Cluster) -> (Message, Vec<u8>) {
    for member in cluster.running.values() {
        member.storage.stream_snapshots();
    }
    let mut message = next_snapshot(cluster);
    if cluster.way_in == WayIn::Node {
        // The harness has put a node's stream into its message.
        let data = message.get_snapshot().data.to_vec();
        let Message { from, to, term, .. } = message;
        return (Message { from, to, term, ..streamed(message.get_snapshot(), data.len()) }, data);
    }
    let data = cluster.member(1).storage.take_snapshot(&mut message).unwrap().read_rest().unwrap();
    (message, data)
}

#[test]
fn a_streamed_snapshot_is_installed_only_with_its_declared_length() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = left_behind(way_in);
        let (message, data) = next_streamed(&mut cluster);
        let longer = [&data[..], b"more"].concat();
        let undeclared = Message { reject_hint: 0, ..message.clone() };
        let member = cluster.member(LAGGING);
        for (message, data) in
            [(&message, &data[..0]), (&message, &data[1..]), (&message, &longer), (&undeclared, &data[1..])]
        {
            let refusal = member.receive(message.clone(), data).unwrap_err();
            assert!(refusal.to_string().contains("snapshot at"), "{refusal}");
            member.run().unwrap();
            assert_eq!((member.app.restores, member.storage.recovered().snapshot), (0, None));
        }
        member.receive(message, &data).unwrap();
        member.run().unwrap();
        assert!(member.app.has("in the second snapshot"));
    });
}

#[test]
fn a_streamed_snapshot_is_not_installed_from_its_message_alone() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = left_behind(way_in);
        let (message, _) = next_streamed(&mut cluster);
        let member = cluster.member(LAGGING);
        let refusal = member.step(message).and_then(|()| member.run()).unwrap_err();
        assert!(refusal.to_string().contains("no data"), "{refusal}");
        assert_eq!((member.app.restores, member.storage.recovered().snapshot), (0, None));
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
