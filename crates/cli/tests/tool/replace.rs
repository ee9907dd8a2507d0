//! `seawall cluster replace` beside a partition that nobody founds. The example `partitions` has
//! the test with foundings that finish.

use std::time::{Duration, Instant};

use crate::cluster::{Cluster, echo};

#[test]
fn a_replacement_does_not_wait_its_whole_timeout_for_an_abandoned_founding() {
    let cluster = Cluster::with(|options| options.require_init(true), &[]);
    cluster.run("init 1 --voters 1,2,3", 0);
    let _unfounded = cluster.runtime.block_on(cluster.hosts[&2].0.open(2, echo(2))).unwrap();
    cluster.run("status --group 1 --wait 60", 0);

    let began = Instant::now();
    let text = cluster.run("replace 3 4 --timeout 600", 3);
    assert!(text.contains("1 of 1 replicas moved") && text.contains("no replica runs: group 2"));
    assert!(began.elapsed() < Duration::from_secs(60));
}
