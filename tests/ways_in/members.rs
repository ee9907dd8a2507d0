//! Changes of the members.

use raft::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use raft::eraftpb::ConfState;
use seawall_test_support::node::change;

use crate::harness::{Cluster, Input, Pace, WayIn, through};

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
