//! How raft's output is written.

use raft::eraftpb::ConfChangeType::RemoveNode;
use seawall::io::sim::CrashStyle;
use seawall_test_support::node::change;

use crate::harness::{Cluster, Input, Pace, WayIn, through};

#[test]
fn a_proposal_costs_each_member_one_sync() {
    through(WayIn::ALL, |way_in| {
        for voters in [&[1][..], &[1, 2]] {
            let mut cluster = Cluster::new(way_in, voters);
            cluster.elect(1);
            let syncs = |cluster: &Cluster| -> u64 {
                cluster.running.values().map(|member| member.storage.log().wal().stats().syncs).sum()
            };
            let before = syncs(&cluster);
            for nth in 0..5 {
                cluster.give(1, Input::Propose(vec![nth]));
                cluster.settle();
            }
            assert!(cluster.running.values().all(|member| member.app.commands.len() == 5));
            assert_eq!(syncs(&cluster) - before, 5 * voters.len() as u64);
        }
    });
}

#[test]
fn a_ready_that_exceeds_one_batch_is_stored_whole() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = Cluster::new(way_in, &[1, 2]);
        cluster.elect(1);
        let wal = cluster.member(1).storage.log().wal().clone();
        let third = wal.max_batch_size() as usize / 3;
        // Such an entry leaves no space for a HardState in its batch. A node's limit is lower.
        let largest = if way_in == WayIn::Node { 2 * third } else { wal.max_record_size() as usize };
        let sizes = [third, largest];
        for nth in 0..6 {
            let proposal = || Input::Propose(vec![7; sizes[nth / 4]]);
            // A node limits the proposals that wait for a write.
            if cluster.member(1).give(proposal()).is_err() {
                assert_eq!(way_in, WayIn::Node);
                cluster.run(1, Pace::All);
                cluster.member(1).give(proposal()).unwrap();
            }
        }
        cluster.run(1, Pace::All);
        cluster.settle();
        assert_eq!(cluster.member(2).app.commands.len(), 6);
        cluster.restart(1);
        cluster.restart(2);
        cluster.commit("after the power failure");
        assert_eq!(cluster.member(2).app.commands.len(), 7);
    });
}

/// A member that restarted with the earlier members could need the vote of a deleted one.
#[test]
fn a_change_of_the_members_survives_a_power_failure_with_its_commit_index() {
    through(WayIn::ALL, |way_in| {
        for pace in [Pace::All, Pace::Little] {
            let mut cluster = Cluster::new(way_in, &[1, 2, 3]);
            cluster.elect(1);
            cluster.give(1, Input::Change(change(3, RemoveNode)));
            while let Some(message) = cluster.network.pop_front() {
                cluster.deliver(message, pace);
            }
            cluster.pass(5);
            for id in [1, 2] {
                let disk = cluster.disks[&id].crash(CrashStyle::LoseAll);
                cluster.start_on(id, disk).unwrap();
                let stored = cluster.member(id).storage.recovered();
                assert_eq!(stored.conf_state.voters.len(), 2, "member {id}");
                assert!(stored.commit >= stored.conf_state_index);
            }
        }
    });
}
