//! Snapshots from a leader.

use raft::eraftpb::{Message, MessageType};

use crate::harness::{Cluster, WayIn, through};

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
