//! The options of a running host.

use std::collections::BTreeSet;
use std::time::Duration;

use super::limits::Limits;

/// Entries kept in the log below a snapshot, so that a follower that lags a little needs no
/// snapshot.
const RETAINED_ENTRIES: u64 = 1000;

/// The least that [`Settings::transfer_hold_bytes`] returns.
const TRANSFER_HOLD_BYTES: u64 = 1 << 30;

/// The options of a running host. Each is documented at one of the methods of
/// [`HostOptions`](crate::HostOptions), usually under the same name.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) tick: Duration,
    pub(crate) timeout: Duration,
    pub(crate) drivers: usize,
    pub(crate) largest_command: u64,
    pub(crate) snapshot_every: Option<u64>,
    pub(crate) snapshots_on_demand: bool,
    pub(crate) retained_bytes: u64,
    pub(crate) max_log_bytes: u64,
    pub(crate) min_free_bytes: Option<u64>,
    pub(crate) isolates_apply: bool,
    pub(crate) balances_leaders: bool,
    #[cfg(feature = "admin")]
    pub(crate) backup_dir: Option<std::path::PathBuf>,
    #[cfg(feature = "admin")]
    pub(crate) intended_voters: Option<usize>,
    /// Empty if the cluster has no name.
    pub(crate) cluster_name: String,
    pub(crate) trusts_network: bool,
    pub(crate) application_version: u32,
    pub(crate) max_pending_bytes: u64,
    pub(crate) max_backlog: Option<Duration>,
    pub(crate) digest_interval: Duration,
    /// In bytes per second; 0 for no scrubber.
    pub(crate) scrub_rate: u64,
    pub(crate) scrub_interval: Duration,
    pub(crate) max_set_aside: u64,
    /// Group and log index of each command to skip.
    pub(crate) skipped: BTreeSet<(u64, u64)>,
    pub(crate) limits: Limits,
}

impl Default for Settings {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Settings {
            tick: Duration::from_millis(100),
            timeout: Duration::from_secs(5),
            // Each driver sends its own frames and writes its own batches, so more drivers make
            // both smaller. The other cores are left to the log and the application.
            drivers: (cores / 2).clamp(1, 4),
            largest_command: 8 << 20,
            snapshot_every: None,
            snapshots_on_demand: false,
            retained_bytes: 8 << 20,
            max_log_bytes: 1 << 30,
            min_free_bytes: None,
            isolates_apply: false,
            balances_leaders: true,
            #[cfg(feature = "admin")]
            backup_dir: None,
            #[cfg(feature = "admin")]
            intended_voters: None,
            cluster_name: String::new(),
            trusts_network: false,
            application_version: 0,
            max_pending_bytes: 128 << 20,
            max_backlog: None,
            digest_interval: Duration::from_mins(1),
            scrub_rate: 8 << 20,
            scrub_interval: Duration::from_hours(1),
            max_set_aside: 64 << 30,
            skipped: BTreeSet::new(),
            limits: Limits::DEFAULT,
        }
    }
}

impl Settings {
    /// The number of entries that compaction keeps below a snapshot.
    pub(crate) fn retained_entries(&self) -> u64 {
        self.snapshot_every.map_or(RETAINED_ENTRIES, |every| every.min(RETAINED_ENTRIES))
    }

    /// The bytes by which a group's log may grow while it is kept for the receiver of a snapshot.
    pub(crate) fn transfer_hold_bytes(&self) -> u64 {
        self.max_log_bytes.max(TRANSFER_HOLD_BYTES)
    }

    /// The highest index at which a command of this group is skipped; 0 if there is none.
    pub(crate) fn last_skipped(&self, group: u64) -> u64 {
        self.skipped.range((group, 0)..=(group, u64::MAX)).next_back().map_or(0, |(_, index)| *index)
    }

    /// The backlog at which every command with this timeout is refused. By default that leaves a
    /// fifth of the timeout for replication.
    pub(crate) fn backlog_limit(&self, timeout: Duration) -> Duration {
        self.max_backlog.unwrap_or(timeout / 5 * 4)
    }

    /// The backlog from which a member counts as slow to apply. It reports a quarter of it.
    pub(crate) fn slow_backlog(&self) -> Duration {
        self.max_backlog.unwrap_or(Duration::from_secs(1))
    }

    /// The duration of a number of ticks.
    pub(crate) fn ticks(&self, count: u64) -> Duration {
        self.tick.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
    }
}
