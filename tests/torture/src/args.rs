//! The command line.

use std::path::PathBuf;

use clap::Parser;

use crate::kind::Kind;

/// Checks what clients of Seawall's example clusters see while processes, networks and disks fail.
///
/// Exit status: 0 if everything was right, 1 if something was wrong, 2 if the check itself did not work.
#[derive(Debug, Parser)]
#[command(name = "torture")]
pub(crate) struct Args {
    /// How long to run, in rounds with a new cluster each
    #[arg(long, default_value_t = 2.0)]
    pub(crate) minutes: f64,
    /// The seed of the first round; each next round has the next one. By default one that nobody used
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Seconds of faults in a round
    #[arg(long, default_value_t = 25.0)]
    pub(crate) round: f64,
    /// The kinds of nodes, which take turns
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Kind::DurableKv])]
    pub(crate) nodes: Vec<Kind>,
    /// Where the nodes' programs are, if not in `examples` beside this one
    #[arg(long, value_name = "DIR")]
    pub(crate) programs: Option<PathBuf>,
    /// Where the nodes keep their data; of a round that fails, they stay there
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// A deliberate fault of the nodes, which must be found: `stale-reads`, `early-answers`, or one of the library's in a build with
    /// `--cfg mutation`
    #[arg(long)]
    pub(crate) fault: Option<String>,
    /// Give each log a standby. What happens to a node's disk then happens to the first directory of its log only, and the node must go on
    #[arg(long)]
    pub(crate) standbys: bool,
    /// Have each log compress what it writes, which it does only on slow disks otherwise
    #[arg(long)]
    pub(crate) compress: bool,
    /// Measure instead how long writes stand still when a node or a link fails, this many times for each event
    #[arg(long, value_name = "TIMES")]
    pub(crate) outages: Option<usize>,
}
