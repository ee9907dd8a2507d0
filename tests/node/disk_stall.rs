//! W15: a leader whose log has stalled steps down, and no acknowledged entry is lost.

use std::assert_matches;

use raft::eraftpb::{ConfState, HardState, Message, MessageType};
use seawall::raft::{Node, NodeConfig, NodeError, Role};
use seawall_test_support::node::{GROUP, Group, Member, SOON, two_learners};

/// Two election timeouts.
const TWO_TIMEOUTS: usize = 20;

/// Ticks the group until a node other than 1 leads, and returns the number of ticks.
fn until_another_leads(group: &mut Group, most: usize) -> Option<usize> {
    (1..=most).find(|_| {
        group.tick();
        group.leader().is_some_and(|id| id != 1)
    })
}

#[test]
fn w15_stalled_leader_transfers_leadership() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let acknowledged: Vec<_> = (0..5_u8).map(|n| group.propose(1, &[n])).collect();
    group.settle();
    assert!(acknowledged.into_iter().all(|p| p.wait().is_ok()));

    group.member(1).gate.shut();
    let open = group.propose(1, b"in flight");
    let ticks =
        until_another_leads(&mut group, TWO_TIMEOUTS).unwrap_or_else(|| panic!("{}", group.node(1).status()));
    assert!(ticks >= 10, "not before an election timeout: {ticks}");
    assert!(!group.node(1).is_leader() && group.node(1).status().stuck);
    // The in-flight entry reached two of the three disks, so the new leader has it.
    let new = group.leader().unwrap();
    let after = group.propose(new, b"after");
    group.settle();
    assert!(after.wait().is_ok());

    // For a minute of ticks, the stalled node neither leads nor disrupts the others.
    for _ in 0..600 {
        group.tick();
        assert_eq!(group.leader(), Some(new));
    }
    let refused = group.node(1).campaign().unwrap_err();
    assert!(refused.to_string().contains("the log is stuck"), "{refused}");
    let mut now = Message::default();
    now.set_msg_type(MessageType::MsgTimeoutNow);
    now.from = new;
    now.to = 1;
    now.term = group.node(1).status().term;
    let refused = group.node(1).step(now).unwrap_err();
    assert_matches!(refused, NodeError::NotNow { .. });

    // Once the disk recovers, the node catches up and can lead again.
    group.member(1).gate.open();
    for _ in 0..3 {
        group.tick();
    }
    assert!(!group.node(1).status().stuck);
    assert_eq!(group.commands(1).len(), 7);
    assert_eq!(group.commands(1), group.commands(2));
    assert_eq!(group.commands(1), group.commands(3));
    assert!(open.wait().is_ok());
    group.elect(1);
}

/// Negative control: with `stuck_tick(0)`, the node leads forever and acknowledges nothing.
#[test]
fn disabled_step_down_keeps_leader() {
    let mut group = Group::new(&[1, 2, 3]);
    group.member(1).start(NodeConfig::new(1).stuck_tick(0)).unwrap();
    group.elect(1);
    group.member(1).gate.shut();
    let open = group.propose(1, b"a");
    assert_eq!(until_another_leads(&mut group, 200), None);
    assert!(open.outcome().is_none());
    group.member(1).gate.open();
}

/// The leader keeps sending heartbeats, and each response has to wait for the stalled disk.
#[test]
fn responses_do_not_pile_up() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.settle();
    group.member(2).gate.shut();
    let open = group.propose(1, b"in flight");
    for _ in 0..1000 {
        group.tick();
    }
    let waiting = group.node(2).in_flight();
    assert!((1..5).contains(&waiting), "{waiting} items wait for the disk");
    assert!(open.wait().is_ok());
    group.member(2).gate.open();
    group.tick();
    assert_eq!(group.commands(2), group.commands(1));
}

#[test]
fn slow_disk_is_not_a_stall() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    for n in 0..10_u8 {
        group.member(1).gate.shut();
        drop(group.propose(1, &[n]));
        for _ in 0..9 {
            group.tick();
        }
        group.member(1).gate.open();
        group.settle();
    }
    assert_eq!(group.leader(), Some(1));
    // An idle disk is not a stall either.
    for _ in 0..100 {
        group.tick();
    }
    assert_eq!(group.leader(), Some(1));
}

/// With no follower to transfer to, the leader steps down so that clients do not wait on it.
#[test]
fn w15_steps_down_without_active_follower() {
    let mut group = Group::new(&[1, 2, 3]);
    // Otherwise the quorum check would make it step down.
    group.member(1).start(NodeConfig::new(1).check_quorum(false)).unwrap();
    group.elect(1);
    group.cut = [1].into();
    group.member(1).gate.shut();
    drop(group.propose(1, b"a"));
    let mut ticks = 0;
    while group.node(1).is_leader() {
        group.node(1).tick().unwrap();
        group.settle();
        ticks += 1;
        assert!(ticks <= 2 * TWO_TIMEOUTS, "{}", group.node(1).status());
    }
    assert_eq!(group.node(1).status().role, Role::Follower);
    let refused = group.node(1).propose(b"b".to_vec(), SOON);
    assert_matches!(refused, Err(NodeError::NotLeader { .. }));
    group.member(1).gate.open();
}

/// A follower that has lost its leader does not campaign while its log is stalled.
#[test]
fn stalled_follower_does_not_campaign() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.member(2).gate.shut();
    drop(group.propose(1, b"a"));
    group.settle();
    // The stall is counted from the first tick that sees the pending write. That tick's heartbeat
    // also resets the election timeout.
    group.tick();
    group.cut = [2].into();
    for _ in 0..100 {
        group.tick();
        assert_eq!(group.node(2).status().role, Role::Follower);
    }
    assert!(group.node(2).status().stuck);
    group.member(2).gate.open();
    group.settle();
    let mut ticks = 0;
    while group.node(2).status().role == Role::Follower {
        group.tick();
        ticks += 1;
        assert!(ticks < 60, "{}", group.node(2).status());
    }
}

/// This includes a joint configuration in which both halves have only this voter.
#[test]
fn sole_voter_stays_leader() {
    for is_joint in [false, true] {
        let mut one = Member::new(1, &[1], &[]);
        one.node().campaign().unwrap();
        one.settle();
        if is_joint {
            let _open = one.node().propose_conf_change(two_learners(), SOON).unwrap();
            one.settle();
            assert_eq!(one.node().conf_state().voters_outgoing, [1]);
        }
        stays_the_leader(one);
    }
}

fn stays_the_leader(mut one: Member) {
    one.gate.shut();
    drop(one.node().propose(b"a".to_vec(), SOON).unwrap());
    for _ in 0..100 {
        one.node().tick().unwrap();
        one.settle();
    }
    assert!(one.node().is_leader() && one.node().status().stuck);
    one.gate.open();
    one.settle();
    assert!(!one.node().status().stuck);
}

/// An idle leader notices that another group's write has stalled.
#[test]
fn w15_stalled_write_of_other_group_counts() {
    let one = Member::new(1, &[1], &[]);
    let members = ConfState::from((vec![1, 2], vec![]));
    let storage = one.log().create_group(GROUP + 1, members).unwrap();
    let mut other = Node::new(NodeConfig::new(1).check_quorum(false).pre_vote(false), storage).unwrap();
    other.campaign().unwrap();
    let until_settled = |node: &mut Node| {
        drop(node.drive().unwrap());
        while node.in_flight() > 0 {
            drop(node.wait_durable().unwrap());
        }
    };
    until_settled(&mut other);
    let mut vote = Message::default();
    vote.set_msg_type(MessageType::MsgRequestVoteResponse);
    vote.from = 2;
    vote.to = 1;
    vote.term = 1;
    other.step(vote).unwrap();
    until_settled(&mut other);
    assert!(other.is_leader());

    one.gate.shut();
    let mut hard = HardState::default();
    hard.term = 9;
    let mut batch = one.log().batch();
    batch.set_hard_state(GROUP, &hard).unwrap();
    let ticket = one.log().submit(batch).unwrap();
    let mut ticks = 0;
    while other.is_leader() {
        // Tick in real time, because the I/O call must exceed `Options::slow_sync`.
        std::thread::sleep(std::time::Duration::from_millis(100));
        other.tick().unwrap();
        drop(other.drive().unwrap());
        ticks += 1;
        assert!(ticks <= 2 * TWO_TIMEOUTS, "{}", other.status());
    }
    assert!(ticks >= 10);
    one.gate.open();
    ticket.wait().unwrap();
    assert!(!other.status().stuck);
}
