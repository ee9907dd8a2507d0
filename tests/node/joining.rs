//! A node that joins a group is created without members, waits for its first snapshot, and is then
//! a member like any other.

use std::assert_matches;

use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Message, MessageType,
};
use seawall::raft::{NodeConfig, NodeError, PeerState, Role};
use seawall_test_support::node::{GROUP, Group, Member, SOON, change, encode};

/// Three members with some entries, and node 4, which joins as a learner.
fn three_and_a_newcomer() -> Group {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    for n in 0..10_u8 {
        let _open = group.propose(1, &[n]);
    }
    group.settle();
    group.members.insert(4, Member::new(4, &[], &[]));
    changed(&mut group, change(4, ConfChangeType::AddLearnerNode));
    group
}

fn changed(group: &mut Group, change: ConfChangeV2) {
    let open = group.node(1).propose_conf_change(change, SOON).unwrap();
    group.settle();
    assert!(matches!(open.outcome(), Some(Ok(_))), "{open:?}");
}

fn tick(group: &mut Group) {
    for _ in 0..10 {
        group.tick();
    }
}

fn save(group: &mut Group) {
    let applied = group.node(1).status().applied;
    let data = group.member(1).snapshot_data();
    group.node(1).save_snapshot(applied, data).unwrap();
}

#[test]
fn accepts_no_entries_before_first_snapshot() {
    let mut group = three_and_a_newcomer();
    tick(&mut group);
    let status = group.node(4).status();
    assert_eq!((status.last, status.commit, status.leader), (0, 0, Some(1)));
    // The new node follows the leader, and neither campaigns nor disrupts the group.
    assert_matches!(group.node(4).campaign(), Err(NodeError::NotNow { .. }));
    for _ in 0..100 {
        group.node(4).tick().unwrap();
    }
    group.settle();
    assert_eq!(group.node(4).status().role, Role::Follower);
    assert_eq!(group.leader(), Some(1));
}

#[test]
fn joins_by_snapshot_and_survives_restart() {
    let mut group = three_and_a_newcomer();
    // Restart it before and after it receives its snapshot.
    group.member(4).restart();
    save(&mut group);
    tick(&mut group);
    let commands = group.commands(1);
    assert_eq!(commands.len(), 10);
    assert_eq!(group.commands(4), commands);
    assert_eq!(group.node(4).conf_state(), group.node(1).conf_state());
    group.member(4).restart();
    let _open = group.propose(1, b"later");
    tick(&mut group);
    assert_eq!(group.commands(4), group.commands(1));
    // Promoted, it votes and leads.
    changed(&mut group, change(4, ConfChangeType::AddNode));
    group.elect(4);
    let open = group.propose(4, b"from the newcomer");
    group.settle();
    assert_matches!(open.outcome(), Some(Ok(_)));
    assert_eq!(group.commands(1), group.commands(4));
}

/// The new node's own response confirms the snapshot, so a late `report_snapshot` changes nothing.
#[test]
fn catches_up_without_snapshot_report() {
    let mut group = three_and_a_newcomer();
    group.unreported = true;
    save(&mut group);
    for n in 0..3_u8 {
        tick(&mut group);
        assert_eq!(group.commands(4), group.commands(1));
        let _open = group.propose(1, &[n]);
        group.node(1).report_snapshot(4, true).unwrap();
    }
    tick(&mut group);
    assert_eq!(group.commands(4), group.commands(1));
    assert_eq!(group.snapshots, 1);
}

/// An up-to-date member requests another snapshot, which is lost in transit.
#[test]
fn lost_snapshot_is_abandoned_after_deadline() {
    let mut group = three_and_a_newcomer();
    group.member(1).config = NodeConfig::new(1).snapshot_deadline(20);
    save(&mut group);
    group.member(1).restart();
    group.elect(1);
    group.tick_until_equal();
    let status = group.node(4).status();
    let mut asks = Message::default();
    asks.set_msg_type(MessageType::MsgAppendResponse);
    asks.from = 4;
    asks.to = 1;
    asks.term = status.term;
    asks.index = status.last;
    asks.reject = true;
    asks.request_snapshot = 1;
    group.unreported = true;
    group.cut = [4].into();
    group.node(1).step(asks).unwrap();
    group.settle();
    assert_eq!(group.node(1).status().peers[3].state, PeerState::Snapshot);
    group.cut.clear();
    let _open = group.propose(1, b"later");
    (0..4).for_each(|_| tick(&mut group));
    assert_eq!(group.commands(4), group.commands(1));
}

#[test]
fn leader_reports_wanted_snapshot() {
    let mut group = three_and_a_newcomer();
    let wanted = |group: &mut Group| {
        tick(group);
        group.node(1).tick().unwrap();
        group.node(1).drive().unwrap().wanted_snapshot
    };
    // The request repeats until a snapshot is saved, even in an idle group.
    let change = group.node(1).conf_state_index();
    assert_eq!([wanted(&mut group), wanted(&mut group)], [Some(change); 2]);
    assert_eq!(group.node(1).drive().unwrap().wanted_snapshot, None);
    save(&mut group);
    assert_eq!(wanted(&mut group), None);
    assert_eq!(group.commands(4), group.commands(1));
}

#[test]
fn snapshot_from_before_join_is_not_used() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    for n in 0..10_u8 {
        let _open = group.propose(1, &[n]);
    }
    group.settle();
    save(&mut group);
    group.members.insert(4, Member::new(4, &[], &[]));
    changed(&mut group, change(4, ConfChangeType::AddLearnerNode));
    tick(&mut group);
    assert_eq!(group.node(4).status().last, 0);
    let newest = group.node(1).storage().recovered().snapshot.unwrap().0;
    group.node(1).tick().unwrap();
    assert_eq!(group.node(1).drive().unwrap().wanted_snapshot, Some(newest + 1));
    save(&mut group);
    tick(&mut group);
    assert_eq!(group.commands(4), group.commands(1));
}

/// Raft enters and leaves the joint configuration automatically.
#[test]
fn replaces_member_in_one_change() {
    let mut group = three_and_a_newcomer();
    save(&mut group);
    tick(&mut group);
    let single = |id, kind| {
        let mut single = ConfChangeSingle::default();
        single.node_id = id;
        single.set_change_type(kind);
        single
    };
    let mut replace = ConfChangeV2::default();
    replace.set_transition(ConfChangeTransition::Auto);
    replace
        .set_changes(vec![single(4, ConfChangeType::AddNode), single(2, ConfChangeType::RemoveNode)].into());
    changed(&mut group, replace);
    tick(&mut group);
    let conf = group.node(1).conf_state();
    let mut voters = conf.voters.clone();
    voters.sort_unstable();
    assert_eq!((voters, conf.voters_outgoing.len()), (vec![1, 3, 4], 0));
    assert_eq!(encode(&group.member(4).commands), encode(&group.member(1).commands));
    assert!(group.member(4).log().group(GROUP).unwrap().conf_state().voters.contains(&4));
}
