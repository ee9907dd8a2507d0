//! W19: a leader whose disk stalls stays the leader, because its log fails over to the standby.

use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::io::{Disk, Failover, Pair, RealDisk};
use seawall::raft::RaftOptions;
use seawall_test_support::gated_disk::{DEADLINE, HangingDisk, quick_dir};
use seawall_test_support::multi_group_cluster::{Cluster, ELECTION_TICKS};

/// Stalls the disk of process 1, which leads all groups. Returns whether it still leads them, and
/// the terms before and after.
fn run_with_stalled_disk(groups: u64, has_standby: bool) -> (bool, [u64; 2]) {
    let dir = quick_dir();
    let disk =
        |name: &str| Arc::new(RealDisk::open_or_create(&dir.path().join(name)).unwrap()) as Arc<dyn Disk>;
    let (first, gate) = HangingDisk::new(disk("1"));
    let mut cluster = Cluster::new(groups, |id| {
        let failover = Failover { after: Duration::from_millis(100), back_after: 10 * DEADLINE };
        let log = RaftOptions::new().create_by_default().node_id(id).wal(Options::new().without_timers());
        match id {
            1 if has_standby => {
                let pair = Pair::new(Arc::clone(&first) as _, disk("standby"), failover);
                log.open_on(Arc::new(pair)).unwrap()
            }
            1 => log.open_on(Arc::clone(&first) as _).unwrap(),
            id => log.open_on(disk(&id.to_string())).unwrap(),
        }
    });
    if !has_standby {
        cluster.stalled = Some(1);
    }
    let before = cluster.terms();
    gate.close_all();
    let stall = gate.open_on_drop();
    let mut next = 0;
    // With a standby, each tick waits for the leader's writes, and so for the failover.
    for _ in 0..2 * ELECTION_TICKS {
        // Keep proposing, so that the leaders need the log.
        for _ in 0..groups.div_ceil(50) {
            next = next % groups + 1;
            drop(cluster.leader().nodes.get_mut(&next).unwrap().propose(vec![7; 100], DEADLINE));
        }
        cluster.tick();
    }
    let outcome = (cluster.leads(), [before, cluster.terms()]);
    drop(stall);
    assert_eq!(cluster.leader().log.wal().stats().failovers > 0, has_standby);
    outcome
}

#[test]
fn w19_thousand_groups_keep_their_leaders() {
    let (leads, [before, after]) = run_with_stalled_disk(1000, true);
    assert!(leads && before == after, "{before} {after}");
}

/// The negative control.
#[test]
fn without_standby_leaders_change() {
    let (leads, [before, after]) = run_with_stalled_disk(20, false);
    assert!(!leads && before < after, "{before} {after}");
}
