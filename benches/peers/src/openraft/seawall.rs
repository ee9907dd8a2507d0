//! The Seawall log store: one log shared by all groups.

use std::path::Path;

use seawall_openraft::seawall::Options;
use seawall_openraft::{GroupStore, LogOptions};

use crate::store::Types;

/// Smaller than the default, so that segments are being recycled before the measurement starts.
const SEGMENT: u64 = 8 << 20;

pub async fn open(dir: &Path, groups: usize) -> Vec<GroupStore<Types>> {
    let options = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .wal(Options::new().segment_size(SEGMENT))
        .purge_in_background(SEGMENT);
    let log = options.open_async(dir).await.expect("open");
    let mut stores = Vec::new();
    for group in 0..groups {
        stores.push(log.group(group as u64).await.expect("a group"));
    }
    stores
}
