//! [`Stats`]: the counters, gauges and histograms of an open log.
//!
//! With the feature `metrics`, each counter is also reported to the `metrics` crate, named after
//! its field of [`Stats`] with the prefix `seawall_` and the suffix `_total`
//! (`seawall_records_total`, `seawall_syncs_total`, ...); the time of syncs is
//! `seawall_sync_nanoseconds_total`. Each histogram is exported too, with times in seconds as is
//! usual for that crate: `seawall_write_seconds`, `seawall_sync_seconds`, `seawall_commit_seconds`,
//! `seawall_block_bytes`, `seawall_block_records`. The layer `groups` has
//! `seawall_groups_relocated_bytes_total`.
//!
//! Counting takes some twenty relaxed atomic operations for a block and none for a record.

mod histogram;

use std::time::Duration;

pub use histogram::{Bucket, Histogram};

use crate::util::counter::Counter;
use crate::wal::observe::observer::Flushed;
use crate::wal::observe::recovery_report::Recovery;
use histogram::Recorder;

/// A histogram. With the feature `metrics`, its values are also reported to the `metrics` crate.
#[derive(Debug)]
pub(crate) struct Distribution {
    values: Recorder,
    #[cfg_attr(not(feature = "metrics"), allow(dead_code))]
    name: &'static str,
}

impl Distribution {
    fn named(name: &'static str) -> Self {
        Distribution { values: Recorder::default(), name }
    }

    fn get(&self) -> Histogram {
        self.values.read()
    }

    fn record(&self, value: u64) {
        self.values.record(value);
        #[cfg(feature = "metrics")]
        #[allow(clippy::cast_precision_loss)] // the facade's histograms are of f64
        metrics::histogram!(self.name).record(value as f64);
    }

    fn record_time(&self, time: Duration) {
        self.values.record(nanos(time));
        #[cfg(feature = "metrics")]
        metrics::histogram!(self.name).record(time.as_secs_f64());
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Defines [`Counters`] from a table of fields and their metric names. The rows before the
/// semicolon are also fields of [`Stats`].
macro_rules! counters {
    ($($field:ident: $kind:ident = $name:literal),+; $($other:ident: Counter = $other_name:literal),+) => {
        /// The live counters of a log.
        #[derive(Debug)]
        pub(crate) struct Counters {
            $(pub(crate) $field: $kind,)+
            $(pub(crate) $other: Counter,)+
        }

        impl Default for Counters {
            fn default() -> Self {
                Counters {
                    $($field: $kind::named($name),)+
                    $($other: Counter::named($other_name),)+
                }
            }
        }

        impl Counters {
            fn read_same(&self) -> Stats {
                Stats { $($field: self.$field.get(),)+ ..Stats::default() }
            }
        }
    };
}

counters! {
    records: Counter = "seawall_records_total",
    batches: Counter = "seawall_batches_total",
    batch_bytes: Counter = "seawall_batch_bytes_total",
    blocks: Counter = "seawall_blocks_total",
    markers: Counter = "seawall_markers_total",
    written_bytes: Counter = "seawall_written_bytes_total",
    syncs: Counter = "seawall_syncs_total",
    slow_syncs: Counter = "seawall_slow_syncs_total",
    stalls: Counter = "seawall_stalls_total",
    stalls_ended: Counter = "seawall_stalls_ended_total",
    rotations: Counter = "seawall_rotations_total",
    segment_waits: Counter = "seawall_segment_waits_total",
    space_waits: Counter = "seawall_space_waits_total",
    segments_prepared: Counter = "seawall_segments_prepared_total",
    segments_recycled: Counter = "seawall_segments_recycled_total",
    segments_removed: Counter = "seawall_segments_removed_total",
    segments_sealed: Counter = "seawall_segments_sealed_total",
    poisonings: Counter = "seawall_poisonings_total",
    background_errors: Counter = "seawall_background_errors_total",
    failovers: Counter = "seawall_failovers_total",
    segments_released: Counter = "seawall_segments_released_total",
    recoveries: Counter = "seawall_recoveries_total",
    cuts: Counter = "seawall_cuts_total",
    cut_bytes: Counter = "seawall_cut_bytes_total",
    block_bytes: Distribution = "seawall_block_bytes",
    block_records: Distribution = "seawall_block_records",
    write_times: Distribution = "seawall_write_seconds",
    sync_times: Distribution = "seawall_sync_seconds",
    commit_times: Distribution = "seawall_commit_seconds";
    // `sync_time`, in nanoseconds.
    sync_nanos: Counter = "seawall_sync_nanoseconds_total"
}

/// A snapshot of a log's counters, all since it was opened. The feature `serde` writes its times in
/// nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Stats {
    /// Records whose write has begun.
    pub records: u64,
    /// Batches whose write has begun; each `append` counts as one.
    pub batches: u64,
    /// Bytes of the batches whose write has begun: payloads and record headers.
    pub batch_bytes: u64,
    /// Blocks written, without marker blocks. Batches per block shows how well commits are grouped.
    pub blocks: u64,
    /// Marker blocks written: blocks without records that prove the previous block durable.
    pub markers: u64,
    /// Bytes written to segments on the commit path, headers and padding included.
    pub written_bytes: u64,
    /// `fdatasync` calls on the commit path.
    pub syncs: u64,
    /// Time spent in `fdatasync` calls on the commit path.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::nanos"))]
    pub sync_time: Duration,
    /// `fdatasync` calls on the commit path that took at least
    /// [`Options::slow_sync`](crate::Options::slow_sync).
    pub slow_syncs: u64,
    /// I/O calls, on or off the commit path, that stalled for at least
    /// [`Options::slow_sync`](crate::Options::slow_sync). Another thread counts them while they are
    /// still stalled.
    pub stalls: u64,
    /// Stalled calls that have since returned.
    pub stalls_ended: u64,
    /// Rotations to a new segment.
    pub rotations: u64,
    /// Times a submit had to wait because the next segment was not ready.
    pub segment_waits: u64,
    /// Times a submit had to wait because the staging buffer was full (backpressure).
    pub space_waits: u64,
    /// Segment files preallocated, including recycled files and those created from the reserve (the
    /// file that holds space for a full disk).
    pub segments_prepared: u64,
    /// Segment files prepared from a released one.
    pub segments_recycled: u64,
    /// Segment files removed.
    pub segments_removed: u64,
    /// Footers written. A footer is written some time after
    /// [`SegmentInfo::sealed`](crate::SegmentInfo::sealed) becomes true.
    pub segments_sealed: u64,
    /// 1 once the log is poisoned by a failed write or sync on the commit path.
    pub poisonings: u64,
    /// Failures of background work (footer, superblock, preallocation). They do not endanger
    /// acknowledged data.
    pub background_errors: u64,
    /// Failovers, because the disk in use failed, stalled or was full; see
    /// [`Options::standby`](crate::Options::standby).
    pub failovers: u64,
    /// Segments released because they are no longer needed ([`Wal::release`](crate::Wal::release)).
    pub segments_released: u64,
    /// 1 if this open found a log that was not closed cleanly.
    pub recoveries: u64,
    /// Parts of a torn tail that recovery truncated; see [`Wal::recovery`](crate::Wal::recovery).
    pub cuts: u64,
    /// The total size of the truncated parts in bytes.
    pub cut_bytes: u64,
    /// Bytes written for each block, header and padding included; marker blocks not counted.
    pub block_bytes: Histogram,
    /// Records in each block; marker blocks not counted.
    pub block_records: Histogram,
    /// Duration of each block's `write` in nanoseconds, marker blocks included.
    pub write_times: Histogram,
    /// Duration of each `fdatasync` on the commit path in nanoseconds.
    pub sync_times: Histogram,
    /// Time of each block from staging its first batch to the end of its sync, in nanoseconds;
    /// marker blocks not counted. It is the longest that anyone waited for the block.
    pub commit_times: Histogram,
    /// The age of the oldest I/O call in progress; zero if there is none.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::nanos"))]
    pub longest_call: Duration,
    /// Bytes submitted and not yet written.
    pub staged_bytes: u64,
    /// Segments that are part of the log.
    pub segments: u64,
    /// Total size in bytes of the files of the log's segments.
    pub disk_bytes: u64,
    /// The size of the segment files that are not part of the log: released files, the preallocated
    /// next segment, and files that could not be removed yet. Adding `disk_bytes`, `reserve_bytes`
    /// and the 8 KiB superblock gives the size of all of the log's files.
    pub spare_bytes: u64,
    /// The size of released segments that records or readers still pin. No other field includes it.
    /// [`Wal::unfreed_segments`](crate::Wal::unfreed_segments) lists them.
    pub unfreed_bytes: u64,
    /// Bytes reserved for operations that free space on a full disk.
    pub reserve_bytes: u64,
    /// Segments that are read by `pread` because `mmap` failed, although
    /// [`Options::mmap`](crate::Options::mmap) is set.
    pub without_mapping: u64,
    /// Released files waiting to be recycled, in addition to the preallocated next segment.
    pub spare_segments: u64,
}

impl Counters {
    /// Counts a block that became durable.
    pub(crate) fn flushed(&self, block: &Flushed) {
        self.written_bytes.add(block.bytes);
        self.sync_nanos.add(nanos(block.sync));
        self.syncs.add(1);
        self.write_times.record_time(block.write);
        self.sync_times.record_time(block.sync);
        if block.records == 0 {
            self.markers.add(1);
            return;
        }
        self.blocks.add(1);
        self.block_bytes.record(block.bytes);
        self.block_records.record(u64::from(block.records));
        self.commit_times.record_time(block.commit);
    }

    /// Counts the findings of the recovery that opened the log.
    pub(crate) fn opened(&self, found: &Recovery) {
        self.recoveries.add(u64::from(!found.created && !found.clean));
        self.cuts.add(found.cut.len() as u64);
        self.cut_bytes.add(found.cut.iter().map(|cut| cut.bytes).sum());
    }

    /// Reads the counters. [`Wal::stats`](crate::Wal::stats) fills in the gauges.
    pub(crate) fn read(&self) -> Stats {
        Stats { sync_time: Duration::from_nanos(self.sync_nanos.get()), ..self.read_same() }
    }
}
