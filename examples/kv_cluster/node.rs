//! One node: a log, and a replica of each group on that log.

use std::time::{Duration, Instant};

use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_example_kv::args::NodeArgs;
use seawall_example_kv::replica::host_args::HostArgs;
use seawall_example_kv::replica::listen::{self, Sharding};
use seawall_example_kv::{Fallible, cluster};

use crate::machine::Map;

/// The group that stores the cluster's metadata.
const META: u64 = 1;
/// The groups among which keys are distributed by hash.
const DATA: [u64; 4] = [2, 3, 4, 5];
pub(crate) const GROUPS: [u64; 5] = [META, DATA[0], DATA[1], DATA[2], DATA[3]];
/// Prefix of the keys in the meta group.
pub(crate) const META_PREFIX: &str = "meta/";

/// The Raft tick. The election timeout is 10 to 20 ticks.
const TICK: Duration = Duration::from_millis(30);
/// The request timeout, after which the client is told to retry.
const WITHIN: Duration = Duration::from_secs(1);
/// Large enough for the largest input file and its path, with some margin.
const LARGEST_COMMAND: u64 = 10 << 20;
const SEGMENT: u64 = 32 << 20;

/// A group's display name.
pub(crate) fn name_of(group: u64) -> String {
    if group == META { "meta".to_owned() } else { format!("data {}", group - 1) }
}

/// The group that a key belongs to: FNV-1a over its bytes.
pub(crate) fn group_of(key: &str) -> u64 {
    if key.starts_with(META_PREFIX) {
        return META;
    }
    let hash =
        key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3));
    let spread = (hash >> 32) ^ hash;
    DATA.get((spread % DATA.len() as u64) as usize).copied().unwrap_or(META)
}

/// Runs a node until it is killed or fails.
#[tokio::main]
pub(crate) async fn run(args: &NodeArgs, host: &HostArgs, snapshot_every: u64) -> Fallible<()> {
    if args.managed {
        cluster::end_with_the_parent()?;
    }
    let begun = Instant::now();
    let wal = host.log_options(Options::new().segment_size(SEGMENT));
    // A host is safe on a new log, so any start may be the first.
    let log = RaftOptions::new().first_start(true).node_id(args.id).wal(wal).open(&args.data)?;
    let options = host
        .options(args.id)?
        .tick(TICK)
        .timeout(WITHIN)
        .largest_command(LARGEST_COMMAND)
        .snapshot_every(snapshot_every);
    listen::run(args, Sharding { groups: &GROUPS, group_of }, (log, begun.elapsed()), options, |_| {
        Map::default()
    })
    .await
}
