//! Options for opening a log.

use std::fmt;
use std::ops::{Deref, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::error::{Error, Result};
use crate::format::block::BLOCK_HEADER;
use crate::format::record::LABELLED_HEADER;
use crate::format::{DATA_START, PAGE, align_up};
use crate::util::clock::Clock;
use crate::util::size::{at_most, in_header, in_memory};
use crate::wal::codec::{Codec, Decoder, Encoder};
use crate::wal::observe::observer::{Observed, Observer};

/// What `open` does in the one case that no evidence decides: the newest block is damaged, and nothing written after
/// it says whether it was durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TailPolicy {
    /// Treat it as a write that the crash interrupted: cut it off and report it. A device that keeps its promise
    /// damages nothing after acknowledging it, so what is cut was never acknowledged.
    #[default]
    Truncate,
    /// Refuse to open.
    Refuse,
}

/// When the records of a block are compressed together; see [`Options::compression`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// If blocks become durable sooner that way, which the log tries out now and then.
    #[default]
    WhenFaster,
    /// Whenever fewer bytes are written.
    Always,
    /// Never.
    Never,
}

/// The settings of a log. They are checked when it is opened.
#[derive(Clone)]
pub struct Options {
    segment_size: u64,
    /// Size of the first segment's file, if that is less than a full one.
    pub(crate) first_size: u64,
    pub(crate) block_align: u32,
    max_record_size: Option<u32>,
    pub(crate) max_staged: u64,
    spare_segments: Option<usize>,
    pub(crate) tail_policy: TailPolicy,
    pub(crate) idle_marker: Duration,
    pub(crate) sync_every: Duration,
    pub(crate) mmap: bool,
    pub(crate) compression: Compression,
    /// A log without an owner gets this one.
    pub(crate) owner: Option<u64>,
    pub(crate) create: bool,
    wait_for_lock: Duration,
    pub(crate) slow_sync: Duration,
    /// Whether the log may start threads.
    pub(crate) threads: bool,
    /// Whether an older log goes on in the present format.
    pub(crate) newest_format: bool,
    standby: Option<PathBuf>,
    /// Whether the log is opened without its standby, whatever that holds.
    pub(crate) gives_up_standby: bool,
    failover_after: Duration,
    return_after: Duration,
    pub(crate) clock: Clock,
    pub(crate) observed: Observed,
    codec: Option<Arc<dyn Codec>>,
    /// In addition to `codec`.
    decoders: Vec<Arc<dyn Codec>>,
}

impl Default for Options {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("segment_size", &self.segment_size)
            .field("block_align", &self.block_align)
            .field("max_record_size", &self.max_record_size)
            .field("max_staged", &self.max_staged)
            .field("spare_segments", &self.spare_segments)
            .field("tail_policy", &self.tail_policy)
            .field("idle_marker", &self.idle_marker)
            .field("sync_every", &self.sync_every)
            .field("mmap", &self.mmap)
            .field("compression", &self.compression)
            .field("owner", &self.owner)
            .field("create", &self.create)
            .field("wait_for_lock", &self.wait_for_lock)
            .field("slow_sync", &self.slow_sync)
            .field("standby", &self.standby)
            .field("observed", &self.observed)
            .field("codec", &self.codec.as_ref().map(|codec| codec.id()))
            .finish()
    }
}

/// The standby that a log is to be opened with.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WantedStandby<'a> {
    None,
    /// The one that the log names, if any.
    AsNamed,
    At(&'a Path),
}

/// The sizes that a segment can have, in bytes.
const SEGMENT_SIZES: RangeInclusive<u64> = (16 << 10)..=(4 << 30);

/// What blocks begin at multiples of, by default.
const BLOCK_ALIGN: u32 = 4096;

impl Options {
    /// The defaults: segments of up to 64 MiB, blocks at multiples of 4096, records up to 16 MiB.
    // See `Batch::new`.
    #[inline(never)]
    #[must_use]
    pub const fn new() -> Self {
        Options {
            segment_size: 64 << 20,
            first_size: 1 << 20,
            block_align: BLOCK_ALIGN,
            max_record_size: None,
            max_staged: 16 << 20,
            spare_segments: None,
            tail_policy: TailPolicy::Truncate,
            idle_marker: Duration::from_millis(5),
            sync_every: Duration::from_millis(100),
            mmap: true,
            compression: Compression::WhenFaster,
            owner: None,
            create: true,
            wait_for_lock: Duration::ZERO,
            slow_sync: Duration::from_millis(500),
            threads: true,
            newest_format: false,
            standby: None,
            gives_up_standby: false,
            failover_after: Duration::from_millis(100),
            return_after: Duration::from_secs(10),
            clock: Clock::of_the_system(),
            observed: Observed::by_nobody(),
            codec: None,
            decoders: Vec::new(),
        }
    }

    /// The largest size of a segment file in bytes, without the footer; 16 KiB to 4 GiB, a multiple of [`Options::block_align`]. A log begins with
    /// segments of 1 MiB, and they grow with what is written. Existing segments keep their size. A record larger than a segment cannot be rewritten
    /// ([`Error::BatchTooLarge`]) until the log is opened with larger segments again.
    #[must_use]
    pub const fn segment_size(mut self, bytes: u64) -> Self {
        self.segment_size = bytes;
        self
    }

    /// The size that the first segments have, if that is less than [`Options::segment_size`]. For tests.
    #[must_use]
    #[doc(hidden)]
    pub const fn first_segment_size(mut self, bytes: u64) -> Self {
        self.first_size = bytes;
        self
    }

    /// Alignment of blocks in bytes: a power of two from 8 to 4096. At the default, 4096, a sector that holds
    /// acknowledged bytes is never rewritten, so nothing depends on the device preserving them during a write. Below
    /// the device's sector size it does depend on that, in exchange for less space when commits are small and rare.
    #[must_use]
    pub const fn block_align(mut self, bytes: u32) -> Self {
        self.block_align = bytes;
        self
    }

    /// Maximum payload size in bytes; by default 16 MiB, or what fits into a segment. Records already in the log may
    /// be larger.
    #[must_use]
    pub const fn max_record_size(mut self, bytes: u32) -> Self {
        self.max_record_size = Some(bytes);
        self
    }

    /// Maximum number of bytes submitted and not yet written; beyond it, `submit` waits. A single batch may be
    /// larger, and what frees space does not wait.
    #[must_use]
    pub const fn max_staged_size(mut self, bytes: u64) -> Self {
        self.max_staged = bytes;
        self
    }

    /// The earlier name of [`Options::max_staged_size`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `max_staged_size`")]
    #[must_use]
    pub const fn max_staged_bytes(self, bytes: u64) -> Self {
        self.max_staged_size(bytes)
    }

    /// Maximum number of released segment files kept for reuse, in addition to the one that is always ready.
    ///
    /// By default it follows the log: as many as were started between two releases, at least 2, and at most 16 or 1 GiB
    /// or a quarter of the disk's free space.
    /// A log that releases much at a time would otherwise remove files and fill new ones with zeros. What
    /// was not needed for a minute is removed, except 2.
    #[must_use]
    pub const fn spare_segments(mut self, files: usize) -> Self {
        self.spare_segments = Some(files);
        self
    }

    /// What to do with a damaged newest block when nothing says whether it was durable.
    #[must_use]
    pub const fn tail_policy(mut self, policy: TailPolicy) -> Self {
        self.tail_policy = policy;
        self
    }

    /// Idle time after which a marker block is written that proves the last commit durable.
    #[must_use]
    pub const fn idle_marker(mut self, after: Duration) -> Self {
        self.idle_marker = after;
        self
    }

    /// The earlier name of [`Options::idle_marker`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `idle_marker`")]
    #[must_use]
    pub const fn idle_mark(self, after: Duration) -> Self {
        self.idle_marker(after)
    }

    /// How long a batch that need not be durable at once ([`Wal::write`](crate::Wal::write)) may wait for its sync. 100 ms by default.
    ///
    /// That much may be lost in a power failure. Nothing else waits for it, and a batch that is synced earlier, together with
    /// another one, costs nothing extra.
    #[must_use]
    pub const fn sync_every(mut self, at_most: Duration) -> Self {
        self.sync_every = at_most;
        self
    }

    /// Whether records are read through a memory mapping (the default) or by `pread`. If the device fails while a
    /// mapped page is read, the process dies of `SIGBUS`; with `pread` it is an error.
    #[must_use]
    pub const fn mmap(mut self, yes: bool) -> Self {
        self.mmap = yes;
        self
    }

    /// When the records of a block are compressed together before they are written. By default it is done where it pays: on a device that takes longer for
    /// the bytes than the processor takes to save them, such as a rented disk of 125 MB/s. The log finds out by doing both with a few large blocks.
    ///
    /// Records keep their addresses, and files their size; only less of them is written. It needs no codec, and does nothing for payloads that a
    /// codec has compressed or encrypted. A log of an older format is written as before: see [`Options::newest_format`].
    #[must_use]
    pub const fn compression(mut self, when: Compression) -> Self {
        self.compression = when;
        self
    }

    /// What was given to [`Options::owner`].
    #[must_use]
    #[doc(hidden)]
    pub fn expected_owner(&self) -> Option<u64> {
        self.owner
    }

    /// Refuses the log in `dir` if it is pinned to another owner than [`Options::owner`].
    ///
    /// # Errors
    /// [`Error::OwnerMismatch`].
    #[doc(hidden)]
    pub fn check_owner(&self, dir: &Path, found: Option<u64>) -> Result<()> {
        match (self.owner, found) {
            (Some(expected), Some(found)) if expected != found => {
                Err(Error::OwnerMismatch { dir: dir.to_owned(), expected, found })
            }
            _ => Ok(()),
        }
    }

    /// Pins the directory to an owner, or checks that it is pinned to this one.
    #[must_use]
    pub const fn owner(mut self, owner: u64) -> Self {
        self.owner = Some(owner);
        self
    }

    /// Whether to create a log if the directory holds none (the default).
    #[must_use]
    pub const fn create_if_missing(mut self, yes: bool) -> Self {
        self.create = yes;
        self
    }

    /// How long an open waits for another process that has the log open, before it returns [`Error::Locked`]. Not at all by default.
    ///
    /// For a service that is started again at once: a killed process has its files open until the system has taken it down, which takes
    /// longer the more memory it had, and may wait for its disk.
    #[must_use]
    pub const fn wait_for_lock(mut self, at_most: Duration) -> Self {
        self.wait_for_lock = at_most;
        self
    }

    /// Threshold at which an `fdatasync` counts as slow and is reported as an event. A disk call that has not
    /// returned after this time is reported while it hangs ([`Observer::stalled`]) and makes the log busy
    /// ([`Wal::health`](crate::Wal::health)), but never before 5 ms. 500 ms by default.
    #[must_use]
    pub const fn slow_sync(mut self, from: Duration) -> Self {
        self.slow_sync = from;
        self
    }

    /// Has a log that an earlier release made go on in the present format, which has times ([`Wal::find_time`](crate::Wal::find_time)) and
    /// names the log's codec. Releases that do not know the format refuse the log from then on. By default it stays as it
    /// is; new logs begin with the present format.
    #[must_use]
    pub const fn newest_format(mut self, yes: bool) -> Self {
        self.newest_format = yes;
        self
    }

    /// Gives the log a standby: a directory on another disk, in which it goes on when the disk of its own directory hangs, fails or is full. For waiting
    /// writers that is a delay, of [`Options::failover_after`] and a little more. See the chapter on [a second disk](crate::guide::second_disk).
    ///
    /// The log remembers its standby, so later opens need not name it. From now on it needs both directories, unless it was closed while the
    /// standby held nothing. A log of an older format goes on in the present one ([`Options::newest_format`]).
    ///
    /// For logs that are opened by the path of their directory.
    #[must_use]
    pub fn standby(mut self, dir: impl Into<PathBuf>) -> Self {
        self.standby = Some(dir.into());
        self
    }

    /// Opens the log without its standby. If that is there, the segments in it are first copied into the log's own directory, and removed there. If it is lost,
    /// records that were acknowledged while the log used it are lost too; and if older segments were there, the log is refused and must be
    /// repaired: `seawall repair DIR --give-up-standby`. [`Recovery::lost_standby`](crate::Recovery::lost_standby) says what was lost.
    #[must_use]
    pub const fn give_up_standby(mut self, yes: bool) -> Self {
        self.gives_up_standby = yes;
        self
    }

    /// How long a call to a disk may last before the log goes on in its other directory; a little longer if it has much to write. 100 ms by default.
    #[must_use]
    pub const fn failover_after(mut self, time: Duration) -> Self {
        self.failover_after = time;
        self
    }

    /// How long a disk must be well, after it hung or failed, before the log returns to it. 10 s by default.
    #[must_use]
    pub const fn return_after(mut self, time: Duration) -> Self {
        self.return_after = time;
        self
    }

    /// Sets the clock that says when something was written: the system's by default. For simulations and tests. It is asked under a lock of the log, so it
    /// must not use the log.
    #[must_use]
    pub fn clock(mut self, now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        self.clock = Clock::by(now);
        self
    }

    /// Sets an observer.
    #[must_use]
    pub fn observer(mut self, observer: Arc<dyn Observer>) -> Self {
        self.observed = Observed::by(observer);
        self
    }

    /// Sets the codec, for compression (`Lz4`, with the feature `lz4`) or encryption. Payloads of new records pass
    /// through it on their way into the log, and those it encoded on their way back. Each payload is encoded
    /// separately. Labels, lengths, empty payloads, summaries in footers, and files beside the log are stored as they
    /// are.
    ///
    /// A layer above may keep some of its data in those: see its documentation before relying on a codec for
    /// secrecy.
    ///
    /// Batches for the log are made by [`Wal::batch`](crate::Wal::batch), on the caller's thread as always. Records
    /// in the log stay as they are stored, whichever codec is set. Records that a layer above relocates are decoded
    /// and encoded again by the present codec. So a log moves gradually from one codec to another, or to none, as
    /// long as the earlier one is passed to [`Options::decode_with`]. Exception: a record that would then no longer
    /// fit into a segment, or that exceeds a lowered limit, is relocated as it is stored.
    ///
    /// [`Options::max_record_size`] limits the payload before encoding. If the codec makes it longer, the encoded
    /// record must still fit into a segment; otherwise it is [`Error::BatchTooLarge`].
    ///
    /// An encoded record longer than both [`Options::max_record_size`] and 16 MiB is not decoded.
    #[must_use]
    pub fn codec(mut self, codec: Arc<dyn Codec>) -> Self {
        self.codec = Some(codec);
        self
    }

    /// Adds a codec that earlier records were encoded with. New records do not pass through it.
    #[must_use]
    pub fn decode_with(mut self, codec: Arc<dyn Codec>) -> Self {
        self.decoders.push(codec);
        self
    }

    /// Whether the log has threads of its own (the default). Without them, the calling threads do the work: the next
    /// segment is made when it is needed, and a submitted batch is flushed when a caller waits for it or for a later
    /// one. With a single calling thread everything then happens in one fixed order, as a simulation needs.
    #[cfg(any(test, feature = "sim"))]
    #[must_use]
    pub const fn threads(mut self, yes: bool) -> Self {
        self.threads = yes;
        self
    }

    /// What was said about a standby.
    pub(crate) fn wanted_standby(&self) -> WantedStandby<'_> {
        match &self.standby {
            _ if self.gives_up_standby => WantedStandby::None,
            Some(dir) => WantedStandby::At(dir),
            None => WantedStandby::AsNamed,
        }
    }

    /// When a log with a standby leaves a disk, and how long it stays away.
    pub(crate) fn failover_times(&self) -> (Duration, Duration) {
        (self.failover_after, self.return_after)
    }

    pub(crate) fn lock_patience(&self) -> Duration {
        self.wait_for_lock
    }

    /// Whether the log has threads of its own. Only simulations turn this off.
    #[must_use]
    pub const fn has_threads(&self) -> bool {
        self.threads
    }

    /// For continuing a log as it is: segments of this size and alignment, no limit on records beyond what fits, no
    /// mapping, and never a new log.
    pub(crate) fn as_found(&self, segment_size: u64, block_align: Option<u32>) -> Self {
        let align = block_align.unwrap_or(BLOCK_ALIGN);
        let size = segment_size.clamp(*SEGMENT_SIZES.start(), *SEGMENT_SIZES.end());
        Options {
            // Older segments may have another alignment.
            segment_size: size & !(u64::from(align).saturating_sub(1)),
            block_align: align,
            max_record_size: None,
            mmap: false,
            create: false,
            ..self.clone()
        }
    }

    /// All codecs that records may have been encoded with.
    pub(crate) fn codecs(&self) -> impl Iterator<Item = &Arc<dyn Codec>> {
        self.codec.iter().chain(&self.decoders)
    }

    fn check_numbers(&self) -> Result<()> {
        let refuse = |what: String| Err(Error::InvalidOptions { what });
        if !self.block_align.is_power_of_two() || !(8..=4096).contains(&self.block_align) {
            return refuse(format!(
                "block_align is {}, but must be a power of two from 8 to 4096",
                self.block_align
            ));
        }
        if !SEGMENT_SIZES.contains(&self.segment_size) {
            return refuse(format!(
                "segment_size is {}, but must be from 16 KiB to 4 GiB",
                self.segment_size
            ));
        }
        let align = u64::from(self.block_align);
        let below = self.segment_size & !(align - 1);
        if below != self.segment_size {
            return refuse(format!(
                "segment_size is {}, which is no multiple of block_align ({align}): {below} bytes would be used; choose that or {}",
                self.segment_size,
                below + align
            ));
        }
        for (name, is_zero) in
            [("max_record_size", self.max_record_size == Some(0)), ("max_staged_size", self.max_staged == 0)]
        {
            if is_zero {
                return refuse(format!(
                    "{name} is 0, so nothing could be written; leave it out for the default"
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn check(&self) -> Result<Checked> {
        self.check_numbers()?;
        let refuse = |what: String| Err(Error::InvalidOptions { what });
        let align = u64::from(self.block_align);
        let capacity = (self.segment_size - DATA_START) & !(align - 1);
        // A block's length is a u32; one record fills at most a block.
        let max_body = (capacity - BLOCK_HEADER as u64).min(u64::from(u32::MAX) & !7);
        let fits = in_header(in_memory((max_body - LABELLED_HEADER as u64) & !7));
        let max_record = match self.max_record_size {
            None => fits.min(16 << 20),
            Some(max) if max <= fits => max,
            Some(max) => {
                return refuse(format!(
                    "max_record_size is {max}, but a segment of {} bytes has room for {fits}: lower it, or raise segment_size",
                    self.segment_size
                ));
            }
        };
        Ok(Checked {
            options: Options { max_staged: self.max_staged.max(align_up(1, align)), ..self.clone() },
            capacity,
            max_record,
            max_body,
            spares: self.spares(),
            encoder: Encoder::new(self.codec.clone()),
            decoder: self.decoder(max_record)?,
            most_rewritten: align_up(self.max_staged.max(MIN_RESERVE_BYTES) + PAGE as u64, align),
        })
    }

    fn spares(&self) -> RangeInclusive<usize> {
        match self.spare_segments {
            Some(files) => files..=files,
            None => {
                let most = at_most(MOST_SPARES, MOST_SPARE_BYTES / self.segment_size.max(1));
                LEAST_SPARES..=most.max(LEAST_SPARES)
            }
        }
    }

    fn decoder(&self, max_record: u32) -> Result<Decoder> {
        let mut decoder = Decoder::new((max_record as usize).max(MOST_DECODED));
        for codec in self.codec.iter().chain(&self.decoders) {
            if !decoder.add(Arc::clone(codec)) {
                let what = format!("two codecs have the number {}", codec.id());
                return Err(Error::InvalidOptions { what });
            }
        }
        Ok(decoder)
    }
}

/// Released files that are kept by default, however little the log is used.
const LEAST_SPARES: usize = 2;

/// The same for a log that releases much at a time.
const MOST_SPARES: usize = 16;
const MOST_SPARE_BYTES: u64 = 1 << 30;

/// Limit for decoded payloads, unless the longest record is longer. It also holds for records from before the limit
/// was lowered.
pub(crate) const MOST_DECODED: usize = 16 << 20;

/// A commit that frees space takes a block; this is enough for a few hundred of them.
const MIN_RESERVE_BYTES: u64 = 1 << 20;

/// Options that passed the checks, and what follows from them.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    options: Options,
    /// Bytes for blocks in a new segment.
    pub(crate) capacity: u64,
    /// Maximum payload size.
    pub(crate) max_record: u32,
    /// Maximum body size of a block.
    pub(crate) max_body: u64,
    /// Released files to keep for reuse: the least that is always kept, and the most.
    pub(crate) spares: RangeInclusive<usize>,
    pub(crate) encoder: Encoder,
    pub(crate) decoder: Decoder,
    /// Room for the largest block that is staged. The reserve has as much, but at most a segment.
    pub(crate) most_rewritten: u64,
}

/// What nothing had to be computed for is read as it was given.
impl Deref for Checked {
    type Target = Options;

    fn deref(&self) -> &Options {
        &self.options
    }
}
