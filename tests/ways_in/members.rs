//! Changes of the members.

use std::assert_matches;
use std::sync::mpsc;

use raft::eraftpb::ConfChangeType::{self, AddLearnerNode, AddNode, RemoveNode};
use raft::eraftpb::{ConfChangeV2, ConfState};
use seawall::io::sim::CrashStyle;
use seawall::raft::{NodeError, Refusal};
use seawall_test_support::node::change;

use crate::harness::{Cluster, Input, Pace, TIMEOUT, Tuning, WayIn, through};

pub fn change_of(singles: &[(ConfChangeType, u64)]) -> ConfChangeV2 {
    let changes = singles.iter().map(|&(kind, id)| change(id, kind).changes[0].clone());
    ConfChangeV2 { changes: changes.collect(), ..ConfChangeV2::default() }
}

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

/// Whoever learns of the removal may delete the removed member, whose vote the leader would need if
/// it forgot that the removal is committed.
#[test]
fn a_leader_that_has_revealed_the_removal_of_its_only_peer_is_elected_after_a_power_failure() {
    const REMOVAL: u64 = 2;
    through(WayIn::ALL, |way_in| {
        for steps_down in [false, true] {
            let mut cluster = Cluster::new(way_in, &[1, 2]);
            cluster.elect(1);
            cluster.give(1, Input::Change(change(2, RemoveNode)));
            let acknowledgement = cluster.deliver_until(|message| message.to == 1).unwrap();
            cluster.running.remove(&2);
            let disk = cluster.disks[&1].clone();
            let (sender, revelations) = mpsc::channel();
            let leader = cluster.member(1);
            leader.app.on_commit = Some(Box::new(move |commit| {
                if commit >= REMOVAL {
                    sender.send(disk.crash(CrashStyle::LoseAll)).unwrap();
                }
            }));
            leader.step(acknowledgement).unwrap();
            // With `check_quorum`, a tick makes the leader step down without a new term.
            for _ in 0..2 * TIMEOUT {
                if steps_down && leader.is_leader() {
                    leader.give(Input::Tick).unwrap();
                }
            }
            assert_eq!(leader.is_leader(), !steps_down);
            leader.run().unwrap();

            let crashed_disks: Vec<_> = revelations.try_iter().collect();
            assert_eq!(crashed_disks.len(), 2, "one for the messages, and one for the entry");
            for disk in crashed_disks {
                cluster.start_on(1, disk).unwrap();
                cluster.run(1, Pace::All);
                cluster.elect(1);
            }
        }
    });
}

/// Raft's own call returns `Ok` for most of these.
#[test]
fn a_change_that_raft_would_drop_is_refused() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = Cluster::new(way_in, &[1, 2]);
        cluster.elect(1);
        let mut propose =
            |id, singles: &[_]| cluster.member(id).give(Input::CheckedChange(change_of(singles)));
        let at_follower = propose(2, &[(AddLearnerNode, 3)]).unwrap_err();
        let invalid =
            [&[][..], &[(AddLearnerNode, 0)], &[(RemoveNode, 1)], &[(AddLearnerNode, 1)], &[(RemoveNode, 9)]];
        let invalid = invalid.map(|singles| propose(1, singles).unwrap_err());
        propose(1, &[(AddLearnerNode, 3)]).unwrap();
        let too_early = propose(1, &[(AddLearnerNode, 4)]).unwrap_err();
        if way_in == WayIn::Node {
            assert_matches!(at_follower.downcast_ref(), Some(NodeError::NotLeader { .. }));
            for refusal in invalid.iter().chain([&too_early]) {
                assert_matches!(refusal.downcast_ref(), Some(NodeError::ConfChangeRefused { .. }));
            }
        } else {
            for refusal in [at_follower, too_early] {
                assert_matches!(refusal.downcast_ref(), Some(Refusal::NotNow { .. }));
            }
            for refusal in invalid {
                assert_matches!(refusal.downcast_ref(), Some(Refusal::InvalidChange { .. }));
            }
        }
        cluster.run(1, Pace::All);
        cluster.settle();
        let follower = cluster.member(2);
        assert_eq!((follower.app.applied, follower.storage.conf_state().learners), (2, vec![3]));
    });
}

/// Raft alone takes the dropped change for a pending one.
#[test]
fn a_change_that_was_dropped_at_the_limit_of_uncommitted_entries_blocks_no_later_one() {
    through(WayIn::DRIVERS, |way_in| {
        for is_checked in [false, true] {
            let tuning =
                |_| Tuning { max_uncommitted_size: Some(100), max_message_size: 100, ..Tuning::DEFAULT };
            let mut cluster = Cluster::tuned(way_in, &[1], tuning);
            cluster.elect(1);
            let leader = cluster.member(1);
            leader.give(Input::Propose(vec![1; 100])).unwrap();
            let input = if is_checked { Input::CheckedChange } else { Input::Change };
            let refusal = leader.give(input(change(2, AddLearnerNode))).unwrap_err();
            if is_checked && way_in != WayIn::Node {
                assert_matches!(refusal.downcast_ref(), Some(Refusal::ProposalDropped { .. }));
            }
            leader.run().unwrap();
            cluster.give(1, Input::CheckedChange(change(2, AddLearnerNode)));
            assert_eq!(cluster.member(1).storage.conf_state().learners, [2]);
        }
    });
}
