//! While a snapshot is on its way, a leader's driver keeps the entries that the receiver needs
//! next, and abandons a transfer that makes no progress. Raft does not do that.

use std::io::Read as _;
use std::sync::Arc;

use raft::eraftpb::ConfChangeType::AddLearnerNode;
use raft::eraftpb::{ConfState, Message, MessageType};
use seawall::io::sim::SimDisk;
use seawall::raft::PeerState;
use seawall_test_support::node::change;
use seawall_test_support::raft::conf;

use crate::harness::{
    Cluster, Input, Member, Pace, Peer, TIMEOUT, Tuning, WayIn, is_snapshot, message, options, through,
};
use crate::snapshots::{LAGGING, left_behind, next_snapshot, next_streamed};

const LEADER: u64 = 1;
const LEARNER: u64 = 2;

/// The ticks that a stream may take without progress, with the default settings.
fn deadline(way_in: WayIn) -> usize {
    if way_in == WayIn::Node { 100 } else { 10 * TIMEOUT }
}

/// The leaders of this many groups on one log. Each has sent this message of a streamed snapshot to
/// its new learner.
fn sending_leaders(way_in: WayIn, groups: u64) -> Vec<(Member, Message)> {
    let log = options().first_start(true).open_on(Arc::new(SimDisk::new())).unwrap();
    let begin_sending = |group| {
        let storage = log.create_group(group, conf(&[LEADER])).unwrap();
        let mut leader = Member::start(way_in, LEADER, Tuning::DEFAULT, storage).unwrap();
        leader.stream_snapshots();
        let mut cluster = Cluster::new(way_in, &[]);
        cluster.running.insert(LEADER, leader);
        cluster.add(LEARNER, ConfState::default());
        cluster.elect(LEADER);
        cluster.propose(LEADER, "the state");
        cluster.give(LEADER, Input::Change(change(LEARNER, AddLearnerNode)));
        let message = next_snapshot(&mut cluster);
        (cluster.running.remove(&LEADER).unwrap(), message)
    };
    (1..=groups).map(begin_sending).collect()
}

fn learner_after(leader: &mut Member, ticks: usize) -> PeerState {
    leader.pass(ticks);
    leader.status().peers[&LEARNER].state
}

#[test]
fn a_stream_is_lost_only_if_it_makes_no_progress() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut leader, mut message) = sending_leaders(way_in, 1).remove(0);
        let mut data = leader.take_stream(&mut message);
        for _ in 0..10 {
            data.read_exact(&mut [0; 1]).unwrap();
            assert_eq!(learner_after(&mut leader, deadline(way_in) - 10), PeerState::Snapshot);
        }
        assert_eq!(learner_after(&mut leader, 20), PeerState::Probe);
    });
}

/// One sender serves all groups. Its queue holds either the data, or only the messages.
#[test]
fn a_stream_is_not_lost_while_it_waits_in_the_senders_queue() {
    through(WayIn::DRIVERS, |way_in| {
        for is_data_queued in [false, true] {
            let mut leaders = sending_leaders(way_in, 6);
            let mut queue = Vec::new();
            if is_data_queued {
                queue.extend(leaders.iter_mut().map(|(leader, message)| leader.take_stream(message)));
            }
            while let Some((mut sending, mut message)) = leaders.pop() {
                let mut stream = queue.pop().unwrap_or_else(|| sending.take_stream(&mut message));
                let mut data = Vec::new();
                stream.read_to_end(&mut data).unwrap();
                assert_eq!(data, sending.app.state());
                drop(stream);
                for (waiting, _) in &mut leaders {
                    assert_eq!(learner_after(waiting, deadline(way_in) / 2), PeerState::Snapshot);
                }
            }
        }
    });
}

/// The sender of the first group stalls, before or after its first read. The transport has dropped
/// the message of the second group.
#[test]
fn a_sender_that_stalls_stops_no_deadline() {
    through(WayIn::DRIVERS, |way_in| {
        for bytes_read in [0, 1] {
            let mut leaders = sending_leaders(way_in, 2);
            let (first, message) = &mut leaders[0];
            let mut data = first.take_stream(message);
            data.read_exact(&mut vec![0; bytes_read]).unwrap();
            for (leader, _) in &mut leaders {
                assert_eq!(learner_after(leader, deadline(way_in) + 10), PeerState::Probe);
            }
        }
    });
}

#[test]
fn each_deadline_repeats_a_snapshot_once() {
    through(WayIn::DRIVERS, |way_in| {
        let (mut leader, sent) = sending_leaders(way_in, 1).remove(0);
        for _ in 0..deadline(way_in) * 3 / 2 {
            leader.pass(1);
            leader.step(message(MessageType::MsgHeartbeatResponse, LEARNER, LEADER, sent.term)).unwrap();
            leader.run().unwrap();
        }
        assert_eq!(leader.take_messages().into_iter().filter(is_snapshot).count(), 1);
    });
}

#[test]
fn a_stream_that_was_read_but_not_reported_is_repeated_at_its_deadline() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = left_behind(way_in);
        cluster.tuning = |_| Tuning::DEFAULT;
        [LEADER, 2].into_iter().for_each(|id| cluster.restart(id));
        cluster.without(LAGGING, |cluster| cluster.elect(LEADER));
        let (lost, _) = next_streamed(&mut cluster);
        assert!(!cluster.watch(deadline(way_in) - 10).iter().any(is_snapshot));
        assert_eq!(lagging(&mut cluster).state, PeerState::Snapshot);
        cluster.member(LEADER).pass(12);
        assert_eq!(lagging(&mut cluster).state, PeerState::Probe);

        let (message, data) = next_streamed(&mut cluster);
        cluster.member(LAGGING).receive(message, &data).unwrap();
        cluster.pass(2);
        assert!(cluster.agree(LEADER, LAGGING));
        assert_eq!(snapshot_index(&mut cluster, LAGGING), lost.get_snapshot().get_metadata().index);
    });
}

fn lagging(cluster: &mut Cluster) -> Peer {
    cluster.member(LEADER).status().peers[&LAGGING]
}

fn snapshot_index(cluster: &mut Cluster, id: u64) -> u64 {
    cluster.member(id).storage.recovered().snapshot.unwrap().0
}

/// Commits a command, and takes a checkpoint. Returns the last entry that the leader has compacted.
fn commit_and_compact(cluster: &mut Cluster) -> u64 {
    cluster.propose(LEADER, "meanwhile");
    cluster.pass(1);
    cluster.member(LEADER).checkpoint(0).unwrap();
    cluster.run(LEADER, Pace::All);
    cluster.member(LEADER).storage.recovered().first_index - 1
}

#[test]
fn a_leader_keeps_the_entries_after_a_snapshot_in_transit() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = left_behind(way_in);
        let snapshot = next_snapshot(&mut cluster);
        let index = snapshot_index(&mut cluster, LEADER);
        for round in 0..25 {
            assert_eq!(cluster.without(LAGGING, commit_and_compact), index, "round {round}");
        }
        cluster.deliver(snapshot, Pace::All);
        cluster.pass(4);
        assert!(cluster.agree(LEADER, LAGGING));
        assert_eq!(lagging(&mut cluster).state, PeerState::Replicate);
        // One snapshot was enough, and the leader holds nothing back any more.
        assert_eq!(snapshot_index(&mut cluster, LAGGING), index);
        assert_eq!(commit_and_compact(&mut cluster), cluster.member(LEADER).app.applied);
    });
}

#[test]
fn a_leader_keeps_those_entries_until_the_receiver_has_them() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = left_behind(way_in);
        let snapshot = next_snapshot(&mut cluster);
        let index = snapshot_index(&mut cluster, LEADER);
        cluster.without(LAGGING, |cluster| {
            cluster.propose(LEADER, "during the transfer");
            cluster.pass(1);
        });
        cluster.deliver(snapshot, Pace::All);
        // The acknowledgement is already in the network.
        cluster.running.remove(&LAGGING);
        cluster.pass(1);
        assert_eq!(lagging(&mut cluster).matched, index);
        // The second checkpoint would discard what a leader keeps for any peer.
        for _ in 0..2 {
            assert_eq!(commit_and_compact(&mut cluster), index);
        }
    });
}

#[test]
fn a_receiver_that_has_caught_up_and_become_unreachable_holds_no_entries() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = left_behind(way_in);
        let snapshot = next_snapshot(&mut cluster);
        cluster.deliver(snapshot, Pace::All);
        cluster.settle();
        let matched = cluster.member(LAGGING).status().last;
        assert_eq!(lagging(&mut cluster), Peer { state: PeerState::Replicate, matched });
        // It becomes unreachable before the leader's next tick.
        cluster.running.remove(&LAGGING);
        cluster.give(LEADER, Input::Unreachable(LAGGING));
        assert_eq!(lagging(&mut cluster).state, PeerState::Probe);
        if way_in != WayIn::Node {
            // A `ReadyLoop` keeps the entries since its previous checkpoint for any peer.
            commit_and_compact(&mut cluster);
        }
        assert_eq!(commit_and_compact(&mut cluster), cluster.member(LEADER).app.applied);
    });
}
