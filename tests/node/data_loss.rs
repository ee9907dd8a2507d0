//! W16: a node with evidence that it lost acknowledged data neither votes nor campaigns until it
//! has caught up. These cases need a stalled disk, a thread, or an option that only a node has. The
//! others are in `tests/ways_in/lost_data`.

use std::assert_matches;

use raft::eraftpb::{Message, MessageType};
use seawall::raft::{Forgotten, NodeConfig, NodeError};
use seawall_test_support::node::{Group, Member, SOON};
use seawall_test_support::wait::until;

const MEMBERS: &[u64] = &[1, 2, 3];

/// Partitions node 1 off, and returns whether node 2 wins an election with node 3's vote.
fn try_to_elect_2(group: &mut Group) -> bool {
    group.cut = [1].into();
    for _ in 0..60 {
        group.node(2).tick().unwrap();
        group.node(3).tick().unwrap();
        group.settle();
        assert!(!group.node(3).is_leader());
    }
    group.node(2).is_leader()
}

fn forgotten(group: &mut Group, id: u64) -> Option<Forgotten> {
    group.node(id).status().forgotten
}

fn message(kind: MessageType, from: u64, to: u64, term: u64) -> Message {
    let mut m = Message::default();
    m.set_msg_type(kind);
    m.from = from;
    m.to = to;
    m.term = term;
    m
}

/// A vote was granted before the evidence arrived, and still waits for the disk.
#[test]
fn unsent_votes_are_withdrawn() {
    let mut three = Member::new(3, MEMBERS, &[]);
    three.gate.shut();
    three.node().step(message(MessageType::MsgRequestVote, 2, 3, 4)).unwrap();
    assert!(three.node().drive().unwrap().is_empty(), "it waits for the disk");
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 3);
    m.commit = 5;
    three.node().step(m).unwrap_err();
    three.gate.open();
    let votes = |m: &Message| m.get_msg_type() == MessageType::MsgRequestVoteResponse;
    assert!(!three.settle().iter().any(votes));
    assert_eq!(three.node().status().vote, Some(2), "the vote itself stays");
}

/// No response is sent until the data-loss state is durable.
#[test]
fn w16_state_is_durable_before_next_message() {
    let mut three = Member::new(3, MEMBERS, &[]);
    three.gate.shut();
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 4);
    m.commit = 5;
    three.node().step(m).unwrap_err();
    for _ in 0..3 {
        assert!(three.node().drive().unwrap().is_empty());
    }
    three.gate.open();
    assert_eq!(three.next_output().messages.len(), 3);
    three.restart();
    assert_eq!(three.node().status().forgotten.map(|f| f.index), Some(5));
}

#[test]
fn restored_backup_does_not_vote() {
    let mut group = Group::new(MEMBERS);
    group.elect(1);
    for n in 2..=5_u8 {
        drop(group.propose(1, &[n]));
        group.settle();
    }
    group.member(3).start(NodeConfig::new(3).restored_from_backup()).unwrap();
    let declared = forgotten(&mut group, 3).unwrap();
    assert!(!declared.is_final && declared.index >= 4, "{declared:?}");
    // It is recorded: the next start needs no declaration.
    group.member(3).start(NodeConfig::new(3)).unwrap();
    assert_eq!(forgotten(&mut group, 3), Some(declared));
    assert!(group.node(3).campaign().is_err());
    assert!(!try_to_elect_2(&mut group));
    // The leader's next append sets the index to reach, which the node already has.
    group.cut.clear();
    for _ in 0..40 {
        group.tick();
    }
    let leader = group.leader().unwrap();
    drop(group.propose(leader, b"more"));
    for _ in 0..3 {
        group.tick();
    }
    assert_eq!(forgotten(&mut group, 3), None);

    let mut alone = Member::new(1, &[1], &[2]);
    let refused = alone.start(NodeConfig::new(1).restored_from_backup()).unwrap_err();
    assert_matches!(&refused, NodeError::InvalidConfig { what, .. } if what.contains("only voter"));
    alone.start(NodeConfig::new(1)).unwrap();
    alone.node().campaign().unwrap();
    drop(alone.node().propose(b"a".to_vec(), SOON));
}

/// The leader believes that the emptied node is up to date, and nothing is proposed. The entries do
/// not fit in one message, and a thread reads them for the leader.
#[test]
fn same_leader_resends_entries_that_a_thread_reads() {
    let mut group = Group::new(MEMBERS);
    group.elect(1);
    group.cut = [2].into();
    for n in 2..=10_u8 {
        drop(group.propose(1, &vec![n; 150 << 10]));
        group.settle();
    }
    group.members.insert(3, Member::new(3, MEMBERS, &[]));
    until("the node has caught up", || {
        group.node(1).tick().unwrap();
        group.settle();
        group.node(3).status().commit == 10
    });
    let status = group.node(3).status();
    assert_eq!((status.forgotten, status.term), (None, 1), "{status}");
    assert_eq!(group.commands(3).len(), 9);
    assert_eq!(group.node(1).status().peers[2].matched, 10);
}
