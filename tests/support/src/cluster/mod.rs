//! A deterministic simulation of a Raft cluster under faults. Each of several processes has its own
//! disk with one log and several groups, and a simulated network connects them. One seed determines
//! every step, and every guarantee is checked at each step.
//!
//! ```text
//!   schedule ── picks a step ──> cluster ──> process (disk, log, nodes, state machines)
//!                                  │ ^                │ outputs
//!                         messages v │ messages       v
//!                                network          promises: was it durable?   oracle: is it still Raft?
//! ```
//!
//! An *episode* is the life of one cluster: a few thousand steps with faults, then a fault-free
//! phase in which all groups must make progress. It runs on one thread and its logs have no
//! background threads, so the seed determines the run.
mod bit_rot;
mod events;
mod faults;
pub mod machine;
mod network;
mod nodes;
pub mod oracle;
mod process;
mod promises;
mod read_faults;
mod requests;
mod schedule;
mod settle;
mod stalls_and_wipes;

pub use events::{Finding, Kind, Tally};
pub use nodes::Cluster;

/// Selects the durability checks. The Raft safety checks always run.
#[derive(Clone, Copy, Debug)]
pub struct Checks {
    /// Check that promised data is below the log's durable LSN.
    pub by_log: bool,
    /// One in this many outputs is compared with the disk after a crash; 0 for none.
    pub by_crash: u64,
    /// Check that data promised before a restart is present after it.
    pub at_restart: bool,
    /// A node that detects that it lost entries, or a message that no correct peer sends, is a
    /// violation.
    pub by_nodes: bool,
}

impl Checks {
    pub const ALL: Checks = Checks { by_log: true, by_crash: 50, at_restart: true, by_nodes: true };
    pub const NONE: Checks = Checks { by_log: false, by_crash: 0, at_restart: false, by_nodes: false };

    /// Every output is compared with the disk.
    pub const fn paranoid() -> Checks {
        Checks { by_crash: 1, ..Checks::ALL }
    }
}

/// A deliberate bug, used as a negative control for the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    None,
    /// Disks claim to sync but do not: everything is promised before it is durable.
    Lies,
    /// A crash rolls the disk back to its state at process start, losing votes and acknowledged
    /// entries.
    Rollback,
}

/// The result of an episode.
#[derive(Debug)]
pub struct Report {
    pub tally: Tally,
    pub finding: Option<Finding>,
    pub digest: u64,
}

/// Runs one episode, up to the first violation.
pub fn episode(seed: u64, steps: u64, checks: Checks, sabotage: Sabotage) -> Report {
    run(Cluster::new(seed, checks, sabotage), seed, steps)
}

/// Like [`episode`], with bit rot among the faults and nodes that repair it.
pub fn episode_with_bit_rot(seed: u64, steps: u64, checks: Checks) -> Report {
    run(Cluster::new(seed, checks, Sabotage::None).with_bit_rot(), seed, steps)
}

fn run(mut cluster: Cluster, seed: u64, steps: u64) -> Report {
    let mut run = || {
        cluster.without_panic(Cluster::found)?;
        for _ in 0..steps {
            cluster.step()?;
        }
        cluster.without_panic(Cluster::settle)
    };
    let violation = run().err();
    let finding = violation.map(|violation| Finding {
        seed,
        step: cluster.now(),
        violation,
        events: cluster.last_events(),
    });
    Report { tally: cluster.tally(), finding, digest: cluster.digest() }
}
