//! Linearizable reads. Raft alone breaks both rules, so they do not hold for a bare `RawNode`.

use raft::eraftpb::ConfState;
use seawall_test_support::raft::conf;

use crate::harness::{Cluster, Input, READ, Tuning, WayIn, through};

#[test]
fn a_repeated_read_request_does_not_let_a_deposed_leader_answer() {
    const DEPOSED: u64 = 1;
    through(WayIn::DRIVERS, |way_in| {
        for steps_raft_directly in [false, true] {
            let mut cluster = Cluster::tuned(way_in, &[DEPOSED, 2, 3], Tuning::without_leases);
            cluster.elect(DEPOSED);
            cluster.give(2, Input::Read);
            let mut late = cluster.settle_and_watch();
            late.retain(|message| message.to == DEPOSED);
            assert_eq!((late.len(), cluster.member(2).app.reads.len()), (3, 1));
            cluster.without(DEPOSED, |cluster| cluster.elect(2));
            assert_eq!(cluster.member(2).status().commit, 2);

            let deposed = cluster.member(DEPOSED);
            assert!(deposed.is_leader());
            match deposed.raw() {
                // Raft ignores a request with the context of one that is pending.
                Some(raw) => raw.read_index(b"another read".to_vec()),
                None => deposed.give(Input::Read).unwrap(),
            }
            for message in late {
                match deposed.raw() {
                    Some(raw) if steps_raft_directly => raw.step(message).unwrap(),
                    _ => deposed.step(message).unwrap(),
                }
            }
            deposed.run().unwrap();
            assert!(deposed.app.reads.is_empty());
        }
    });
}

#[test]
fn the_only_voter_of_a_joint_configuration_answers_a_read() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = Cluster::new(way_in, &[]);
        cluster.add(1, ConfState { voters_outgoing: vec![1], ..conf(&[1]) });
        cluster.elect(1);
        cluster.give(1, Input::Read);
        assert_eq!(cluster.member(1).app.reads, [READ]);
    });
}
