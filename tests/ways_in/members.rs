//! Changes of the members.

use raft::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use raft::eraftpb::ConfState;
use seawall::io::sim::CrashStyle;
use seawall_test_support::node::change;

use crate::harness::{Cluster, Input, Pace, TIMEOUT, WayIn, through};

#[test]
fn a_new_member_catches_up_and_takes_over() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = Cluster::new(way_in, &[1, 2]);
        cluster.elect(1);
        cluster.commit("before the change");
        cluster.add(3, ConfState::default());
        cluster.give(1, Input::Change(change(3, AddLearnerNode)));
        cluster.commit("with a learner");
        cluster.give(1, Input::Change(change(3, AddNode)));
        cluster.commit("with three voters");
        cluster.restart(3);
        cluster.cut_off.insert(1);
        cluster.commit("without the first leader");
        assert!(cluster.member(3).app.has("before the change"));
    });
}

/// The first leader restarts before the commit. The other member wins, and commits its own removal.
#[test]
fn a_member_learns_of_its_removal_only_when_the_survivor_can_do_without_it() {
    const SURVIVOR: u64 = 1;
    const REMOVED: u64 = 2;
    through(WayIn::DRIVERS, |way_in| {
        for restarts in [false, true] {
            let mut cluster = Cluster::new(way_in, &[SURVIVOR, REMOVED]);
            cluster.elect(SURVIVOR);
            cluster.give(SURVIVOR, Input::Change(change(REMOVED, RemoveNode)));
            cluster.deliver_until(|message| message.to == SURVIVOR);
            cluster.network.clear();
            cluster.restart(SURVIVOR);
            cluster.give(REMOVED, Input::Campaign);
            while cluster.member(REMOVED).members().voters != [SURVIVOR] {
                let message = cluster.network.pop_front().unwrap();
                cluster.deliver(message, Pace::All);
            }
            cluster.network.clear();
            if restarts {
                cluster.restart(REMOVED);
            }

            for _ in 0..1000 {
                if !cluster.member(REMOVED).app.is_removed {
                    cluster.pass(1);
                }
            }
            assert!(cluster.member(REMOVED).app.is_removed, "restarts: {restarts}");
            cluster.running.remove(&REMOVED);
            assert_eq!(cluster.commit("alone"), SURVIVOR);
        }
    });
}

/// Member 1 leads, and removes member 3. After this many messages, `interrupt` is called. Returns
/// whether the change had needed that many.
fn remove_member_3(way_in: WayIn, messages: usize, interrupt: impl FnOnce(&mut Cluster)) -> bool {
    let mut cluster = Cluster::new(way_in, &[1, 2, 3]);
    cluster.elect(1);
    cluster.commit("before the change");
    cluster.give(1, Input::Change(change(3, RemoveNode)));
    for _ in 0..messages {
        let Some(message) = cluster.network.pop_front() else { return false };
        cluster.deliver(message, Pace::All);
    }
    interrupt(&mut cluster);

    let leader = cluster.commit("after the interruption");
    let is_removed = !cluster.member(leader).members().voters.contains(&3);
    for _ in 0..20 * TIMEOUT {
        if is_removed && !cluster.member(3).app.is_removed {
            cluster.pass(1);
        }
    }
    // A leader sends a former member no snapshot, so it can tell only those that its log reaches.
    let first = cluster.member(leader).storage.recovered().first_index;
    let member = cluster.member(3);
    let is_out_of_reach =
        member.storage.recovered().commit + 1 < first && member.members().voters.contains(&3);
    assert!(!is_out_of_reach || way_in != WayIn::Node, "a node compacts only if it is told to");
    assert_eq!(member.app.is_removed, is_removed && !is_out_of_reach, "after {messages} messages");
    true
}

#[test]
fn a_member_learns_of_its_removal_although_the_leader_restarts() {
    through(WayIn::DRIVERS, |way_in| {
        // In the long outage, the removed member's first requests for a confirmation are lost.
        for outage in [0, 3 * TIMEOUT] {
            let restart_leader = |cluster: &mut Cluster| {
                cluster.network.retain(|message| message.from != 1);
                cluster.cut_off.insert(1);
                cluster.restart(1);
                cluster.pass(outage);
                cluster.cut_off.clear();
            };
            let points = (0..).take_while(|&messages| remove_member_3(way_in, messages, restart_leader));
            assert!(points.count() > 4);
        }
    });
}

#[test]
fn a_member_learns_of_its_removal_again_after_its_own_crash() {
    through(WayIn::DRIVERS, |way_in| {
        for style in [CrashStyle::LoseAll, CrashStyle::KeepAll] {
            for checkpoints in [false, true] {
                let crash = |cluster: &mut Cluster| {
                    let member = cluster.member(3);
                    if checkpoints {
                        member.checkpoint(0).unwrap();
                    }
                    // A `ReadyLoop` tells by the entry, which it skips if a snapshot covers it.
                    let saved = member.storage.recovered().snapshot.unwrap_or_default();
                    let has_saved_it = member.app.is_removed && saved.0 == member.app.applied;
                    cluster.start_on(3, cluster.disks[&3].crash(style)).unwrap();
                    cluster.member(3).app.is_removed = has_saved_it && way_in != WayIn::Node;
                };
                let points = (0..).take_while(|&messages| remove_member_3(way_in, messages, crash));
                assert!(points.count() > 4);
            }
        }
    });
}
