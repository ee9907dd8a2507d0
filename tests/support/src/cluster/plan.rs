//! Everything that a seed decides before the first step.

use raft::eraftpb::ConfState;
use raft::{Config, NO_LIMIT};
use seawall::io::sim::Rng;

use super::driver::DriverKind;

pub fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

pub fn flip(rng: &mut Rng) -> bool {
    rng.below(2) == 0
}

/// The kind of an episode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mix {
    /// `Node`s in two or three groups of at least two voters, under every fault of a process, a
    /// disk or the network. Only this mix wipes disks.
    Faults,
    /// A random subset of those faults, and of everything else that an application does, its
    /// mistakes included. The groups have any size, and new members join without a configuration.
    Wide(DriverKind),
    /// Logs with threads and a small buffer, whose disks stall for real and lose power, while the
    /// members change. A seed does not determine such a run.
    Stalls(DriverKind),
}

impl Mix {
    pub fn driver(self) -> DriverKind {
        match self {
            Mix::Faults => DriverKind::Node,
            Mix::Wide(driver) | Mix::Stalls(driver) => driver,
        }
    }

    pub fn has_threads(self) -> bool {
        matches!(self, Mix::Stalls(_))
    }

    /// Draws the initial members of each group, for this many processes.
    pub fn draw_groups(self, processes: u64, rng: &mut Rng) -> Vec<ConfState> {
        let count = match self {
            Mix::Faults => 2 + rng.below(2),
            Mix::Wide(_) => pick(rng, &[1, 1, 1, 2, 3, 8]),
            Mix::Stalls(_) => pick(rng, &[2, 12]),
        };
        let mut voters = || match self {
            // Some groups grow later.
            Mix::Faults if processes == 5 && flip(rng) => 5,
            Mix::Faults | Mix::Stalls(_) => 3,
            Mix::Wide(_) => pick(rng, &[1, 2, 3, 3, 3, processes]),
        };
        (0..count).map(|_| ConfState::from(((1..=voters()).collect::<Vec<_>>(), vec![]))).collect()
    }
}

/// How an application takes a `ReadyLoop`'s work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// With the guide's own code, which does each piece at once.
    Guide,
    /// A few pieces at a time, and the state machine does its work later, as on a thread of its
    /// own.
    ApplyThread,
}

/// The choices of an application with a `ReadyLoop`.
#[derive(Clone)]
pub struct LoopPlan {
    pub config: Config,
    pub style: Style,
    /// Whether it calls `step`, `propose` and `campaign` on the `RawNode`, and not on the loop.
    pub calls_raw_node: bool,
    pub checkpoint_every: u64,
    pub streams_snapshots: bool,
    /// Whether it tells raft the fate of a snapshot that it sends inside a message.
    pub reports_snapshots: bool,
    /// The entries that a leader may apply before they are durable, in raft's master branch.
    pub apply_ahead: u64,
}

impl LoopPlan {
    pub fn draw(mix: Mix, rng: &mut Rng) -> LoopPlan {
        let max_size_per_msg = pick(rng, &[0, 1 << 10, 16 << 10, NO_LIMIT]);
        let config = Config {
            election_tick: 10,
            heartbeat_tick: pick(rng, &[1, 2]),
            max_size_per_msg,
            max_inflight_msgs: pick(rng, &[1, 4, 256, usize::MAX]),
            max_committed_size_per_ready: pick(rng, &[0, 1, 4 << 10, NO_LIMIT]),
            max_uncommitted_size: pick(rng, &[max_size_per_msg.max(32 << 10), NO_LIMIT]),
            batch_append: flip(rng),
            skip_bcast_commit: flip(rng),
            ..Config::default()
        };
        let style = pick(rng, &[Style::Guide, Style::ApplyThread]);
        LoopPlan {
            config,
            // The guide's checkpoints wait for the disk.
            style: if mix.has_threads() { Style::ApplyThread } else { style },
            calls_raw_node: rng.below(3) == 0,
            checkpoint_every: pick(rng, &[1 << 10, 8 << 10, 32 << 10]),
            streams_snapshots: rng.below(3) == 0,
            reports_snapshots: flip(rng),
            apply_ahead: pick(rng, &[0, 100]),
        }
    }
}
