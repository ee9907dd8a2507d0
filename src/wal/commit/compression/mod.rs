//! Adaptive compression: large blocks are compressed if that makes them durable sooner.
//!
//! The policy measures instead of predicting. From time to time it runs a trial of the other mode,
//! and switches if that took clearly less time per byte of records, from the start of compression
//! to the end of the sync. It needs no knowledge of the device, the CPU or the data:
//!
//! ```text
//!   plain ... plain | compressed | plain ............ plain | compressed | compressed ...
//!                     slower: the pause doubles               faster: the mode changes
//! ```
//!
//! A trial is long because a throttled device lets several blocks through at full speed and then
//! delays one for all of them. A device that is always fast never pays for a trial: none is run if
//! compressing a block would take longer than two thirds of the time to flush it uncompressed.
//!
//! A compressed block is slower to read for as long as it exists. So the policy writes one only if
//! it saves a quarter of the bytes, and it ends a trial early on data that does not.

mod worker;

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::buffer::{Buffer, MAX_RETAINED};
use crate::format::WITH_COMPRESSION;
use crate::format::block::BLOCK_HEADER;
use crate::format::compressed::{CompressedBlockBuilder, Compressor, halves};
use crate::lsn::Lsn;
use crate::util::sync::Mutex;
use crate::wal::options::Compression;
use crate::wal::parallel::Cores;
use crate::wal::segment::Segment;
use worker::{Job, Worker};

/// The minimum size of a block that the adaptive mode compresses or measures. The device writes a
/// smaller block in about the same time as a single page.
const LARGE: usize = 32 << 10;

/// A larger block is not compressed. Compressing it, and reading one of its large records, would
/// take several times its size in memory.
const MAX_BLOCK: usize = 64 << 20;

/// The length of a trial of the other mode (compressed or uncompressed), in nanoseconds spent
/// flushing.
const TRIAL: u64 = 300_000_000;

/// Measurements are ignored for this long after a change of mode, because a throttled device may
/// still be spending credit or repaying debt from the previous mode.
const SETTLING: u64 = TRIAL / 2;

/// The minimum and maximum pause between trials, in nanoseconds spent flushing.
const PAUSE: (u64, u64) = (4 * TRIAL, 256 * TRIAL);

/// A trial of compression ends after this many blocks in a row that did not shrink enough.
const MAX_MISSES: u32 = 16;

/// A flush that takes longer than this per byte counts as a stall.
const STALL_NANOS_PER_BYTE: u64 = 100;

/// A lower bound for the CPU time to compress one byte. Compression is assumed to save at most two
/// thirds of the bytes.
const MIN_PICOS_PER_BYTE: u64 = 1500;

/// The compression policy, its buffers, and the worker thread. The flush leader takes the policy
/// out for the duration of a flush. A leader that stalls keeps the policy, and the next leader
/// starts with a new one.
#[derive(Default)]
pub(super) struct BlockCompressor {
    policy: Mutex<Option<Box<CompressionPolicy>>>,
    worker: Arc<Worker>,
}

#[derive(Debug)]
struct CompressionPolicy {
    compressor: Compressor,
    builder: CompressedBlockBuilder,
    /// The current mode: whether blocks are compressed outside a trial.
    compresses: bool,
    /// Whether a trial of the other mode is running.
    in_trial: bool,
    /// The time until the next trial starts, or the running one ends, in nanoseconds spent
    /// flushing.
    remaining: u64,
    /// The flush time, in nanoseconds, for which measurements are still ignored after a change of
    /// mode: see [`SETTLING`].
    settling: u64,
    /// The pause between trials: while compression is off, and while it is on.
    pauses: [u64; 2],
    /// The last change of mode turned compression off. Uncompressed writes may have won only by
    /// spending the throttling credit that compression had saved.
    was_turned_off: bool,
    /// The number of blocks in a row that did not shrink enough.
    misses: u32,
    /// The throughput of the current mode, and that of the other mode in the running trial.
    current: Throughput,
    trial: Throughput,
}

/// Recent flush time and bytes, with exponential decay.
#[derive(Clone, Copy, Debug, Default)]
struct Throughput {
    nanos: u64,
    bytes: u64,
}

/// The compression state of one flush.
pub(super) struct Session<'a> {
    owner: &'a BlockCompressor,
    policy: Option<Box<CompressionPolicy>>,
    begun: Instant,
    /// The uncompressed size of the block, or `None` if the policy does not measure this flush.
    measured_len: Option<u64>,
    compresses: bool,
}

impl std::fmt::Debug for BlockCompressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockCompressor").finish_non_exhaustive()
    }
}

impl BlockCompressor {
    /// Discards the measurements, which do not apply to another disk.
    pub(super) fn reset(&self) {
        *self.policy.lock() = None;
    }

    /// Stops the compression worker. Any later block is compressed by the flush leader alone.
    pub(super) fn stop(&self) {
        self.worker.stop();
    }

    /// Decides whether to compress a closed block. Returns `None` if it is neither compressed nor
    /// measured.
    #[inline]
    pub(super) fn begin(&self, segment: &Segment, bytes: &Buffer, mode: Compression) -> Option<Session<'_>> {
        let len = bytes.block().len();
        let is_possible = segment.generation.version >= WITH_COMPRESSION && bytes.end() > BLOCK_HEADER;
        let measured_len = match mode {
            Compression::Never => return None,
            _ if !is_possible => return None,
            Compression::WhenFaster if len < LARGE => return None,
            _ if len > MAX_BLOCK => return None,
            Compression::WhenFaster => Some(len as u64),
            Compression::Always => None,
        };
        let policy = self.policy.lock().take().unwrap_or_default();
        let compresses = measured_len.is_none() || policy.compresses != policy.in_trial;
        Some(Session { owner: self, policy: Some(policy), begun: Instant::now(), measured_len, compresses })
    }
}

impl Session<'_> {
    /// The compressed block, if this session compresses and the result is short enough.
    pub(super) fn compress(
        &mut self,
        segment: &Segment,
        lsn: Lsn,
        block: &Arc<Buffer>,
        threads: bool,
    ) -> Option<&[u8]> {
        if !self.compresses {
            return None;
        }
        let CompressionPolicy { compressor, builder, misses, .. } = &mut **self.policy.as_mut()?;
        let worker = &self.owner.worker;
        let align = segment.generation.block_align;
        let (_, records) = block.used().split_at(BLOCK_HEADER);
        let origin = |at: usize| (lsn.plus(at as u64), segment.identity);
        let (start, identity) = origin(BLOCK_HEADER);
        let mut half = None;
        if records.len() < 2 * LARGE || !worker.ensure_started(|| Cores::available(threads)) {
            compressor.compress(records, start, &identity)?;
        } else {
            let (first, _) = halves(records);
            let begin = BLOCK_HEADER + first.len();
            worker.submit(Job { block: Arc::clone(block), begin, origin: origin(begin) });
            let first_half = compressor.compress(first, start, &identity);
            half = Some((worker.result(), origin(begin)));
            first_half?;
        }
        let plain = block.block();
        let compressed = match half {
            None => builder.build(plain, lsn, &[compressor], &identity, align),
            Some((mut half, origin)) => {
                let compressed =
                    builder.build(plain, lsn, &[compressor, half.result_for(origin)?], &identity, align);
                half.shrink();
                compressed
            }
        };
        let is_adaptive = self.measured_len.is_some();
        let compressed =
            compressed.filter(|compressed| !is_adaptive || compressed.len() <= plain.len() / 4 * 3);
        *misses = if compressed.is_some() { 0 } else { misses.saturating_add(1) };
        compressed
    }

    /// Records that the block became durable at `at`, and returns the compression policy to the
    /// `BlockCompressor` for the next flush.
    pub(super) fn finish(mut self, at: Instant) {
        let Some(mut policy) = self.policy.take() else { return };
        if let Some(bytes) = self.measured_len {
            policy.record(bytes, at.duration_since(self.begun));
        }
        if policy.compressor.capacity() + policy.builder.capacity() > MAX_RETAINED {
            policy.compressor = Compressor::default();
            policy.builder = CompressedBlockBuilder::default();
        }
        *self.owner.policy.lock() = Some(policy);
    }
}

impl Default for CompressionPolicy {
    fn default() -> Self {
        let throughput = Throughput::default();
        CompressionPolicy {
            compressor: Compressor::default(),
            builder: CompressedBlockBuilder::default(),
            compresses: false,
            in_trial: false,
            remaining: TRIAL,
            settling: 0,
            pauses: [PAUSE.0; 2],
            was_turned_off: false,
            misses: 0,
            current: throughput,
            trial: throughput,
        }
    }
}

impl CompressionPolicy {
    /// Records the flush of a block of `bytes` uncompressed bytes.
    fn record(&mut self, bytes: u64, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        if nanos > TRIAL.max(bytes.saturating_mul(STALL_NANOS_PER_BYTE)) {
            // A stall says nothing about the disk's throughput.
            return;
        }
        if self.in_trial && !self.compresses && self.misses >= MAX_MISSES {
            return self.end_trial(false);
        }
        if self.settling > 0 {
            self.settling = self.settling.saturating_sub(nanos);
            return;
        }
        if self.in_trial { &mut self.trial } else { &mut self.current }.add(bytes, nanos);
        self.remaining = self.remaining.saturating_sub(nanos);
        if self.remaining > 0 {
            return;
        }
        if self.in_trial {
            // The mode on trial (compressed or uncompressed) must win by a margin, which keeps two
            // equally fast modes from alternating. A clear winner makes trials rarer. The margin
            // favours compression, because on a throttled device fewer bytes also help other
            // writers.
            let is_better = self.trial.takes_less_than(if self.compresses { 90 } else { 95 }, &self.current);
            self.end_trial(is_better);
        } else if self.compresses || self.current.is_slow() {
            self.in_trial = true;
            self.remaining = TRIAL;
            self.settling = SETTLING;
            self.trial = Throughput::default();
            self.misses = 0;
        } else {
            self.remaining = TRIAL;
        }
    }

    /// Ends a trial, and switches to the mode on trial if that `is_better`.
    fn end_trial(&mut self, is_better: bool) {
        let is_clear = self.trial.takes_less_than(70, &self.current);
        let [plain, compressed] = &mut self.pauses;
        match (self.compresses, is_better) {
            (false, false) => (*plain, *compressed, self.was_turned_off) = (longer(*plain), PAUSE.0, false),
            (false, true) if self.was_turned_off => *compressed = longer(*compressed),
            (false, true) => *compressed = if is_clear { 8 * PAUSE.0 } else { PAUSE.0 },
            (true, false) => *compressed = longer(*compressed),
            (true, true) => (*plain, self.was_turned_off) = (PAUSE.0, true),
        }
        if is_better {
            self.compresses = !self.compresses;
            self.current = self.trial;
        } else {
            self.settling = SETTLING;
        }
        let [plain, compressed] = self.pauses;
        self.in_trial = false;
        self.remaining = if self.compresses { compressed } else { plain };
    }
}

fn longer(pause: u64) -> u64 {
    (pause * 2).min(PAUSE.1)
}

impl Throughput {
    fn add(&mut self, bytes: u64, nanos: u64) {
        if self.nanos > 4 * TRIAL {
            self.nanos /= 2;
            self.bytes /= 2;
        }
        self.nanos = self.nanos.saturating_add(nanos);
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Whether uncompressed blocks take so long to flush that compression could save time.
    fn is_slow(&self) -> bool {
        u128::from(self.nanos) * 1000 * 2 > u128::from(self.bytes) * u128::from(MIN_PICOS_PER_BYTE) * 3
    }

    /// Whether these flushes take less than `share` percent of the time that `other` takes per
    /// byte.
    fn takes_less_than(&self, share: u128, other: &Throughput) -> bool {
        let product = |nanos: u64, bytes: u64| u128::from(nanos) * u128::from(bytes);
        product(self.nanos, other.bytes) * 100 < product(other.nanos, self.bytes) * share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Flushes blocks of 200 KiB for `seconds`. Returns the fraction of that time with compression
    /// on.
    fn compressed_share(
        policy: &mut CompressionPolicy,
        seconds: u64,
        mut nanos: impl FnMut(bool) -> u64,
    ) -> f64 {
        let mut all = 0;
        let mut compressed = 0;
        while all < seconds * 1_000_000_000 {
            let compresses = policy.compresses != policy.in_trial;
            let took = nanos(compresses);
            policy.record(200 << 10, Duration::from_nanos(took));
            all += took;
            compressed += if compresses { took } else { 0 };
        }
        compressed as f64 / all as f64
    }

    #[test]
    fn a_trial_ends_early_if_blocks_do_not_shrink() {
        let mut policy = CompressionPolicy::default();
        let mut compressed = 0;
        for _ in 0..10_000 {
            if policy.compresses != policy.in_trial {
                policy.misses += 1;
                compressed += 1;
            }
            policy.record(200 << 10, Duration::from_millis(1));
        }
        // The pause doubles after each trial.
        assert_eq!(compressed, 3 * MAX_MISSES);
    }

    #[test]
    fn the_policy_finds_and_keeps_the_faster_mode() {
        let mut policy = CompressionPolicy::default();
        let fast = |compresses| if compresses { 500_000 } else { 200_000 };
        assert_eq!(
            compressed_share(&mut policy, 20, fast),
            0.0,
            "compression is never tried on a fast device"
        );
        let no_gain = |compresses| if compresses { 990_000 } else { 1_000_000 };
        assert!(compressed_share(&mut policy, 100, no_gain) < 0.03);
        // A throttled device: about forty blocks pass, and the next one is delayed for all of them.
        let mut policy = CompressionPolicy::default();
        let mut owed = 0;
        let mut throttled = |compresses: bool| {
            owed += if compresses { 700_000 } else { 1_700_000 };
            let own = if compresses { 800_000 } else { 600_000 };
            let delay = if owed > 60_000_000 { std::mem::take(&mut owed) / 2 } else { 0 };
            own + delay
        };
        assert!(compressed_share(&mut policy, 2, &mut throttled) > 0.5);
        assert!(compressed_share(&mut policy, 100, &mut throttled) > 0.9);
        // A throttled device that, during a trial, first repays the debt of the earlier blocks.
        let mut debt = 0;
        let indebted = |compresses: bool| {
            debt = if compresses { u64::saturating_sub(debt, 3_000_000) } else { 100_000_000 };
            if !compresses {
                1_000_000
            } else if debt > 0 {
                3_000_000
            } else {
                750_000
            }
        };
        assert!(compressed_share(&mut CompressionPolicy::default(), 10, indebted) > 0.8);
        // If compression more than halves the time, the next trial of uncompressed writes comes
        // much later.
        let slow = |compresses| if compresses { 1_000_000 } else { 2_500_000 };
        assert!(compressed_share(&mut CompressionPolicy::default(), 10, slow) > 0.95);
        // The disk has been replaced by a fast one.
        compressed_share(&mut policy, 100, fast);
        assert!(compressed_share(&mut policy, 100, fast) < 0.01);
    }
}
