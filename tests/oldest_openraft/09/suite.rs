//! openraft's storage test suite passes with the oldest supported 0.9 release.

#[path = "../../../crates/openraft-09/tests/support/mod.rs"]
mod support;

use std::sync::Arc;

use seawall::io::sim::SimDisk;
use seawall_openraft::LogOptions;
use support::Nodes;

#[tokio::test]
async fn the_suite_passes() {
    support::version::suite::<Nodes, _, _>(|| async {
        LogOptions::new()
            .durable_state_machines(true)
            .first_start(true)
            .node_id(1)
            .open_on(Arc::new(SimDisk::new()))
            .unwrap()
            .group::<Nodes>(1)
            .await
            .unwrap()
    })
    .await;
}
