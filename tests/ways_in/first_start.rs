//! A declared first start that stays in the configuration is noticed at the first restart.

use std::assert_matches;
use std::sync::Arc;

use seawall::io::sim::CrashStyle;
use seawall::raft::{Error, RaftLog, Result};

use crate::harness::{Cluster, WayIn, options, through};

fn first_start_after_a_crash(cluster: &Cluster, id: u64) -> Result<RaftLog> {
    options().first_start(true).open_on(Arc::new(cluster.disks[&id].crash(CrashStyle::LoseAll)))
}

#[test]
fn a_first_start_can_be_repeated_until_the_member_has_voted_or_committed() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = Cluster::new(way_in, &[1, 2, 3]);
        cluster.pass(1);
        first_start_after_a_crash(&cluster, 3).unwrap();
        cluster.restart(3);

        // Member 3 misses the election, so it only commits.
        cluster.cut_off.insert(3);
        cluster.elect(1);
        cluster.cut_off.clear();
        cluster.commit("a command");
        assert_eq!(cluster.member(3).storage.recovered().vote, 0);
        for id in [1, 2, 3] {
            let refused = first_start_after_a_crash(&cluster, id);
            assert_matches!(refused, Err(Error::NotFirstStart { group: 7, .. }), "member {id}");
        }
    });
}
