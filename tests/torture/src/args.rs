//! Command-line arguments.

use std::path::PathBuf;

use clap::Parser;

use crate::kind::Kind;

/// Checks that Seawall's example clusters stay linearizable while processes, networks and disks
/// fail.
///
/// Exit status: 0 if the check passed, 1 if it found a violation, 2 if it could not run.
#[derive(Debug, Parser)]
#[command(name = "torture")]
pub(crate) struct Args {
    /// How long to run; each round uses a new cluster
    #[arg(long, default_value_t = 2.0)]
    pub(crate) minutes: f64,
    /// The seed of the first round, incremented for each further round (default: a fresh seed)
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Seconds of faults in a round
    #[arg(long, default_value_t = 25.0)]
    pub(crate) round: f64,
    /// Milliseconds that each client waits between operations, to leave CPU time to other work
    #[arg(long, value_name = "MS", default_value_t = 0)]
    pub(crate) think_time: u64,
    /// The kinds of nodes, used in rotation
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Kind::DurableKv])]
    pub(crate) nodes: Vec<Kind>,
    /// The directory of the node binaries (default: `examples` next to this binary)
    #[arg(long, value_name = "DIR")]
    pub(crate) programs: Option<PathBuf>,
    /// The directory for the nodes' data, which is kept if a round fails
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Inject a bug that the check must detect: `stale-reads`, `early-answers`, or a library mutant
    /// in a build of the copy that `mutations --copy` makes
    #[arg(long)]
    pub(crate) fault: Option<String>,
    /// Give each log a standby. Disk faults then hit only the primary directory, and the node must
    /// keep running
    #[arg(long)]
    pub(crate) standbys: bool,
    /// Make each log always compress; by default it does so only on slow disks
    #[arg(long)]
    pub(crate) compress: bool,
    /// Use mutual TLS in half of the rounds of `durable_kv` and `kv_cluster`, which must be built
    /// with `--features tls`
    #[arg(long)]
    pub(crate) tls: bool,
    /// Instead of checking, measure how long writes are unavailable when a node or link fails, this
    /// many times per event
    #[arg(long, value_name = "TIMES")]
    pub(crate) outages: Option<usize>,
}
