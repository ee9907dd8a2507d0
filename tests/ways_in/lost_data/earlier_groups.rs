//! A log in which a removed group had the id of the present one.

use raft::eraftpb::ConfChangeType::AddLearnerNode;
use raft::eraftpb::Message;
use seawall::io::sim::SimDisk;
use seawall_test_support::node::change;
use seawall_test_support::raft::conf;

use super::catching_up::backup;
use super::proofs::{alone, heartbeat};
use super::ways::{GROUP, on};
use super::{ALL, LEADER, VICTIM};
use crate::harness::{Cluster, Input, TIMEOUT, Tuning, WayIn, open, through};

/// The victim has followed this leader in this term.
fn earlier_group(way_in: WayIn, voters: &[u64], leader: u64, term: u64) -> Cluster {
    let mut earlier = alone(way_in, voters);
    earlier.give(VICTIM, Input::Step(heartbeat(leader, term, 0).into()));
    earlier
}

/// Removes the group, and creates it again with these voters.
fn replace_group(disk: SimDisk, voters: &[u64]) -> SimDisk {
    let log = open(on(&disk)).unwrap();
    log.remove_group(GROUP).unwrap();
    log.create_group(GROUP, conf(voters)).unwrap();
    disk
}

#[test]
fn the_mark_of_a_removed_group_ends_in_a_new_one_with_lower_terms() {
    through(WayIn::DRIVERS, |way_in| {
        let restored = backup(&mut earlier_group(way_in, &[VICTIM, 4, 5], 4, 50));
        let mut cluster = Cluster::tuned(way_in, &ALL, Tuning::without_leases);
        cluster.start_on(VICTIM, replace_group(restored, &ALL)).unwrap();
        assert!(cluster.member(VICTIM).is_marked());
        cluster.pass(10 * TIMEOUT);
        assert!(!cluster.member(VICTIM).is_marked());
    });
}

#[test]
fn a_heartbeat_in_a_term_of_a_removed_group_proves_a_loss_only_of_another_member() {
    through(WayIn::DRIVERS, |way_in| {
        for (id, proves_loss) in [(VICTIM, false), (4, true)] {
            let earlier = earlier_group(way_in, &ALL, LEADER, 5).disks[&VICTIM].kill();
            let mut cluster = Cluster::new(way_in, &[]);
            cluster.start_on(id, replace_group(earlier, &[])).unwrap();
            let outcome = cluster.member(id).step(Message { to: id, ..heartbeat(LEADER, 5, 50) });
            assert_eq!(outcome.is_err(), proves_loss, "{outcome:?}");
        }
    });
}

/// The new group begins in the term of the removed one, with the same leader.
#[test]
fn a_member_that_joins_moves_its_new_group_above_the_terms_of_the_removed_one() {
    through(WayIn::DRIVERS, |way_in| {
        let earlier = earlier_group(way_in, &ALL, LEADER, 1).disks[&VICTIM].kill();
        let mut cluster = Cluster::tuned(way_in, &[LEADER], Tuning::without_leases);
        cluster.start_on(VICTIM, replace_group(earlier, &[])).unwrap();
        cluster.elect(LEADER);
        cluster.propose(LEADER, "committed");
        cluster.give(LEADER, Input::Change(change(VICTIM, AddLearnerNode)));
        cluster.pass(5 * TIMEOUT);
        assert!(cluster.member(VICTIM).app.has("committed"));

        cluster.give(LEADER, Input::Propose(b"not known to be committed".into()));
        let append = cluster.network.iter().find(|append| !append.entries.is_empty()).unwrap().clone();
        let late = heartbeat(LEADER, 1, append.index + 1);
        let victim = cluster.member(VICTIM);
        victim.step(append).unwrap();
        victim.step(late).unwrap();
        victim.run().unwrap();
        assert_eq!(victim.app.commands.len(), 1);
    });
}
