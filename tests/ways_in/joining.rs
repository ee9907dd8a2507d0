//! A member that joins a group is created without members, waits for its first snapshot, and is
//! then a member like any other.

use std::assert_matches;

use raft::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use raft::eraftpb::{ConfChangeV2, ConfState, Message, MessageType};
use seawall::raft::{NodeError, PeerState, Refusal};
use seawall_test_support::node::change;

use crate::harness::{Cluster, Input, NEVER, TIMEOUT, Tuning, WayIn, is_snapshot, message, through};
use crate::members::change_of;

const LEADER: u64 = 1;
const NEWCOMER: u64 = 4;

/// Three members with ten commands. The leader takes a checkpoint only when the test says so.
fn three_members(way_in: WayIn) -> Cluster {
    let mut cluster = Cluster::new(way_in, &[LEADER, 2, 3]);
    cluster.member(LEADER).app.saves_checkpoints = false;
    cluster.elect(LEADER);
    for nth in 0..10 {
        cluster.propose(LEADER, &format!("command {nth}"));
    }
    cluster
}

fn add_newcomer(cluster: &mut Cluster) {
    cluster.add(NEWCOMER, ConfState::default());
    change_members(cluster, change(NEWCOMER, AddLearnerNode));
}

fn with_newcomer(way_in: WayIn) -> Cluster {
    let mut cluster = three_members(way_in);
    add_newcomer(&mut cluster);
    cluster
}

fn change_members(cluster: &mut Cluster, change: ConfChangeV2) {
    let Some(node) = cluster.member(LEADER).node() else {
        cluster.give(LEADER, Input::Change(change));
        return cluster.settle();
    };
    let proposal = node.propose_conf_change(change, NEVER).unwrap();
    cluster.pass(1);
    assert_matches!(proposal.outcome(), Some(Ok(_)));
}

/// Saves the snapshot that the newcomer waits for. Returns the messages that follow.
fn checkpoint(cluster: &mut Cluster) -> Vec<Message> {
    cluster.member(LEADER).checkpoint(0).unwrap();
    cluster.watch(10)
}

fn sorted(members: ConfState) -> ConfState {
    let mut voters = members.voters.clone();
    voters.sort_unstable();
    ConfState { voters, ..members }
}

/// Only a driver sees the leader's appends, and can reject them.
#[test]
fn a_new_member_follows_but_takes_no_entries_before_its_first_snapshot() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = with_newcomer(way_in);
        cluster.pass(10);
        let newcomer = cluster.member(NEWCOMER);
        let status = newcomer.status();
        assert_eq!((status.last, status.commit, status.leader), (0, 0, Some(LEADER)));
        let refusal = newcomer.give(Input::Campaign).unwrap_err();
        if way_in == WayIn::Node {
            assert_matches!(refusal.downcast_ref(), Some(NodeError::NotNow { .. }));
        } else {
            assert_matches!(refusal.downcast_ref(), Some(Refusal::NotNow { .. }));
        }
        (0..5 * TIMEOUT).for_each(|_| cluster.give(NEWCOMER, Input::Tick));
        cluster.settle();
        assert!(cluster.member(NEWCOMER).status().is_follower);
        assert_eq!(cluster.leader(), Some(LEADER));
    });
}

#[test]
fn a_new_member_joins_by_a_snapshot_survives_restarts_and_leads() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = three_members(way_in);
        // Only a driver holds entries back from a member that lacks the first members.
        cluster.member(LEADER).app.saves_checkpoints = way_in == WayIn::Bare;
        add_newcomer(&mut cluster);
        cluster.restart(NEWCOMER);
        checkpoint(&mut cluster);
        assert_eq!(cluster.member(NEWCOMER).app.commands.len(), 10);
        assert_eq!(sorted(cluster.member(NEWCOMER).members()), sorted(cluster.member(LEADER).members()));
        cluster.restart(NEWCOMER);
        cluster.commit("after the restart");

        change_members(&mut cluster, change(NEWCOMER, AddNode));
        // A restart ends the lease of the first leader.
        [LEADER, 2].into_iter().for_each(|id| cluster.restart(id));
        cluster.elect(NEWCOMER);
        assert_eq!(cluster.commit("of the newcomer"), NEWCOMER);
        assert!(cluster.agree(LEADER, NEWCOMER));
    });
}

/// The member's own acknowledgement confirms the snapshot, so a late report changes nothing. Raft
/// alone waits for the report.
#[test]
fn a_new_member_catches_up_without_a_report_of_its_snapshot() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = with_newcomer(way_in);
        let mut sent = checkpoint(&mut cluster);
        for nth in 0..3 {
            assert!(cluster.agree(LEADER, NEWCOMER));
            cluster.member(LEADER).give(Input::Propose(vec![nth])).unwrap();
            cluster.give(LEADER, Input::SnapshotDelivered(NEWCOMER));
            sent.extend(cluster.watch(10));
        }
        assert!(cluster.agree(LEADER, NEWCOMER));
        assert_eq!(sent.into_iter().filter(is_snapshot).count(), 1);
    });
}

/// The member is up to date when it requests the snapshot. Only a driver has a deadline.
#[test]
fn a_requested_snapshot_that_is_lost_is_abandoned_at_its_deadline() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = with_newcomer(way_in);
        checkpoint(&mut cluster);
        cluster.tuning = |id| Tuning { snapshot_deadline: Some(20), ..Tuning::staggered(id) };
        [LEADER, 2].into_iter().for_each(|id| cluster.restart(id));
        cluster.elect(LEADER);
        let status = cluster.member(NEWCOMER).status();
        let response = message(MessageType::MsgAppendResponse, NEWCOMER, LEADER, status.term);
        let request = Message { index: status.last, reject: true, request_snapshot: 1, ..response };
        cluster.give(LEADER, Input::Step(request.into()));
        cluster.deliver_until(is_snapshot).unwrap();
        assert_eq!(cluster.member(LEADER).status().peers[&NEWCOMER].state, PeerState::Snapshot);
        cluster.propose(LEADER, "later");
        // A `ReadyLoop` waits for three election timeouts, which are 30 ticks here.
        cluster.pass(40);
        assert!(cluster.member(NEWCOMER).app.has("later"));
    });
}

/// Only a driver asks for the checkpoint that the new member needs.
#[test]
fn a_snapshot_from_before_the_member_joined_is_not_used() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = three_members(way_in);
        // The leader keeps all its entries.
        cluster.member(LEADER).checkpoint(100).unwrap();
        add_newcomer(&mut cluster);
        cluster.pass(10);
        assert_eq!(cluster.member(NEWCOMER).status().last, 0);
        let leader = cluster.member(LEADER);
        let (newest, _) = leader.storage.recovered().snapshot.unwrap();
        assert_eq!(leader.app.wanted_checkpoint, Some(newest + 1));
        checkpoint(&mut cluster);
        assert!(cluster.agree(LEADER, NEWCOMER));
    });
}

/// Raft enters and leaves the joint configuration by itself.
#[test]
fn one_change_replaces_a_member() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = three_members(way_in);
        cluster.member(LEADER).app.saves_checkpoints = true;
        add_newcomer(&mut cluster);
        cluster.pass(10);
        change_members(&mut cluster, change_of(&[(AddNode, NEWCOMER), (RemoveNode, 2)]));
        cluster.pass(10);
        let members = sorted(cluster.member(LEADER).members());
        assert_eq!((members.voters, members.voters_outgoing), (vec![LEADER, 3, NEWCOMER], vec![]));
        assert!(cluster.agree(LEADER, NEWCOMER));
        assert!(cluster.member(NEWCOMER).storage.conf_state().voters.contains(&NEWCOMER));
    });
}
