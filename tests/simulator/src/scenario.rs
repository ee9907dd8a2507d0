//! The options of one run, which its seed decides.

use std::time::Duration;

use seawall::raft::RaftOptions;
use seawall::{Compression, Options};
use seawall_replica::HostOptions;

use crate::random::Random;

/// `retained_bytes` and `max_log_bytes` of a short log.
pub const SHORT_LOG_BYTES: u64 = 100_000;

/// The newest version of the application. Version 1 misreads some commands.
pub const NEWEST_VERSION: u32 = 2;

/// When hosts start with `HostOptions::snapshots_on_demand`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDemand {
    Never,
    Always,
    /// Each start decides anew.
    Switching,
}

#[derive(Clone, Debug)]
pub struct Scenario {
    pub hosts: u64,
    pub groups: u64,
    /// The most voters that a group is created with.
    pub voters: usize,
    /// The most learners that are added to the first group as soon as it runs.
    pub learners: usize,
    pub latency: Duration,
    pub sync_time: Duration,
    /// The least time that a fault lasts, in milliseconds. Long faults overlap more often.
    pub shortest_fault: u64,
    pub segment_size: u64,
    pub largest_command: u64,
    /// The most bytes of commands that a state machine retains.
    pub state_bytes: u64,
    /// Groups whose id is a multiple of this have durable state machines.
    pub durable_every: u64,
    pub on_demand: OnDemand,
    /// The other groups whose id is a multiple of this are streams.
    pub stream_every: u64,
    pub has_snapshot_views: bool,
    pub has_digests: bool,
    pub snapshot_every: Option<u64>,
    pub timeout: Duration,
    pub max_pending_bytes: u64,
    /// Whether the queues are so short that a few small commands fill them.
    pub has_tiny_limits: bool,
    /// Whether the limits on the bytes in the log are so low that a run reaches them.
    pub has_short_log: bool,
    /// Whether the hosts leave it to `Partitions` to open, join and delete replicas.
    pub uses_partitions: bool,
    pub is_encrypted: bool,
    /// Bit rot that is aimed at a command by its bytes misses a compressed one.
    pub compression: Compression,
    pub has_tls: bool,
    pub drivers: usize,
    /// The worker threads of each tokio runtime; with 0 it has only its main thread.
    pub workers: usize,
    pub has_cluster_name: bool,
    /// The version of the application that all hosts begin with.
    pub first_version: u32,
}

impl Scenario {
    pub fn draw(random: &mut Random) -> Scenario {
        let largest_command: u64 = match random.one_in(20) {
            true => 2 << 20,
            false => random.one_of([16, 16, 16, 16, 1000, 1000, 1000, 20_000, 20_000, 200_000]),
        };
        Scenario {
            hosts: random.one_of([1, 2, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 6, 7]),
            groups: if random.one_in(8) { random.magnitude(4..=50) } else { random.one_of([1, 1, 1, 2, 3]) },
            voters: random.one_of([1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 7]),
            learners: random.one_of([0, 0, 0, 0, 1, 3]),
            latency: Duration::from_millis(random.one_of([0, 0, 1, 1, 5, 20, 40, 100])),
            sync_time: Duration::from_micros(random.one_of([100, 1000, 1000, 10_000])),
            shortest_fault: random.one_of([20, 20, 4000]),
            segment_size: (4 * largest_command).next_power_of_two().max(random.one_of([64 << 10, 256 << 10])),
            largest_command,
            state_bytes: random.one_of([0, 0, 10_000, 600_000]),
            durable_every: random.one_of([1, 2, u64::MAX, u64::MAX]),
            has_snapshot_views: random.one_in(2),
            has_digests: random.one_in(2),
            snapshot_every: random.one_of([None, None, Some(3), Some(10), Some(50)]),
            timeout: Duration::from_secs(random.one_of([1, 5, 5, 5, 60])),
            max_pending_bytes: random.one_of([128 << 20, 16 * largest_command + 10_000]),
            has_tiny_limits: largest_command <= 1000 && random.one_in(2),
            has_short_log: random.one_in(3),
            uses_partitions: random.one_in(4),
            is_encrypted: random.one_in(5),
            compression: random.one_of([Compression::Never, Compression::Never, Compression::Always]),
            has_tls: random.one_in(20),
            drivers: random.one_of([1, 2, 2, 3]),
            workers: random.one_of([0, 0, 2]),
            has_cluster_name: random.one_in(2),
            first_version: random.one_of([1, 2, 2, 2]),
            on_demand: random.one_of([OnDemand::Never, OnDemand::Always, OnDemand::Switching]),
            stream_every: random.one_of([1, 2, u64::MAX]),
        }
    }

    /// A scenario that runs quickly, and has hosts to move replicas to. [`Scenario::draw`] could
    /// have drawn it.
    pub fn with_little_data(self, random: &mut Random) -> Scenario {
        let largest_command = self.largest_command.min(1000);
        Scenario {
            hosts: self.hosts.max(random.one_of([3, 4])),
            groups: if self.groups > 3 { 2 } else { self.groups },
            largest_command,
            segment_size: self.segment_size.min(256 << 10),
            state_bytes: self.state_bytes.min(10_000),
            uses_partitions: self.uses_partitions || random.one_in(3),
            ..self
        }
    }

    pub fn is_durable(&self, group: u64) -> bool {
        group.is_multiple_of(self.durable_every)
    }

    pub fn is_stream(&self, group: u64) -> bool {
        group.is_multiple_of(self.stream_every) && !self.is_durable(group)
    }

    /// Whether any host may start with snapshots on demand.
    pub fn has_on_demand(&self) -> bool {
        self.on_demand != OnDemand::Never
    }

    /// The options of a member's log, without its id.
    pub fn wal_options(&self, member: u64) -> Options {
        self.options_with_keys_of(member..=member)
    }

    /// The options of a tool that reads the logs of all hosts.
    pub fn restore_options(&self) -> Options {
        self.options_with_keys_of(1..=self.hosts).threads(false)
    }

    fn options_with_keys_of(&self, members: std::ops::RangeInclusive<u64>) -> Options {
        let options = Options::new().segment_size(self.segment_size).compression(self.compression);
        if self.is_encrypted {
            return options.encryption(crate::environment::keys::encryption_of(members));
        }
        options
    }

    /// The options of a tool that works on a stopped member's log.
    pub fn offline_options(&self, member: u64) -> RaftOptions {
        RaftOptions::new().create_by_default().node_id(member).wal(self.wal_options(member).threads(false))
    }

    pub fn host_options(&self, application_version: u32, cluster_name: &str) -> HostOptions {
        let mut options = HostOptions::new()
            .timeout(self.timeout)
            .drivers(self.drivers)
            .max_pending_bytes(self.max_pending_bytes)
            .digest_interval(Duration::from_secs(2))
            .scrub(8 << 20, Duration::from_secs(15))
            .application_version(application_version);
        if let Some(entries) = self.snapshot_every {
            options = options.snapshot_every(entries);
        }
        if self.has_tiny_limits {
            options = options.tiny_limits();
        }
        if self.has_short_log {
            options = options.retained_bytes(SHORT_LOG_BYTES).max_log_bytes(SHORT_LOG_BYTES);
        }
        if self.has_cluster_name {
            options = options.cluster_name(cluster_name);
        }
        options
    }
}
