//! Options for opening a log.

use std::fmt;
use std::ops::{Deref, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::error::{Error, Result};
use crate::format::block::BLOCK_HEADER;
use crate::format::encrypted;
use crate::format::record::LABELLED_HEADER;
use crate::format::{DATA_START, PAGE, align_up};
use crate::io::Failover;
use crate::util::clock::Clock;
use crate::util::size_conversions::{at_most, in_header, in_memory};
use crate::wal::codec::cipher::Keys;
use crate::wal::codec::{Codec, Decoder, Encoder};
use crate::wal::observe::observer::{Observed, Observer};

/// How `open` handles a newest block that fails its checksum when no later write proves that it was
/// durable. This is the only case in which a torn write and corruption cannot be told apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TailPolicy {
    /// Treat the block as a torn write: truncate it and report it. On a device that honours fsync
    /// and does not corrupt data, such a block was never acknowledged.
    #[default]
    Truncate,
    /// Refuse to open.
    Refuse,
}

/// When the records of a block are compressed together; see [`Options::compression`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// When compression saves a quarter of a block, and makes blocks durable sooner. The log
    /// measures this periodically.
    #[default]
    WhenFaster,
    /// Whenever it reduces the bytes written, in blocks of up to 64 MiB.
    Always,
    /// Never.
    Never,
}

/// The settings of a log. They are validated when the log is opened.
#[derive(Clone)]
pub struct Options {
    segment_size: u64,
    /// Size of the first segment's file, if that is less than `segment_size`.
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
    /// The owner id, such as a Raft node id, to check against the log's, or to record if the log
    /// has none.
    pub(crate) owner: Option<u64>,
    create: Option<bool>,
    wait_for_lock: Duration,
    pub(crate) slow_sync: Duration,
    /// Whether the log may start threads.
    pub(crate) threads: bool,
    /// Whether a log of groups may purge by itself.
    pub(crate) purges_by_itself: bool,
    /// Whether to upgrade a log of an older format version.
    pub(crate) newest_format: bool,
    /// Whether the layer above keeps snapshot files, without which a backup would be incomplete.
    pub(crate) has_snapshot_files: bool,
    standby: Option<PathBuf>,
    /// Whether to detach the standby when opening, even if it holds segments.
    pub(crate) detach_standby: bool,
    failover_after: Duration,
    return_after: Duration,
    pub(crate) clock: Clock,
    pub(crate) observed: Observed,
    codec: Option<Arc<dyn Codec>>,
    /// Codecs that are used only to decode earlier records, in addition to `codec`.
    decoders: Vec<Arc<dyn Codec>>,
    keys: Keys,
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
            .field("create", &self.creates())
            .field("wait_for_lock", &self.wait_for_lock)
            .field("slow_sync", &self.slow_sync)
            .field("standby", &self.standby)
            .field("observed", &self.observed)
            .field("codec", &self.codec.as_ref().map(|codec| codec.id()))
            .field("encryption", &self.keys.cipher())
            .finish()
    }
}

/// The standby that a log is to be opened with.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WantedStandby<'a> {
    None,
    /// The standby recorded in the superblock, if any.
    AsNamed,
    At(&'a Path),
}

/// The sizes that a segment can have, in bytes.
const SEGMENT_SIZES: RangeInclusive<u64> = (16 << 10)..=(4 << 30);

/// The default of [`Options::segment_size`].
pub(crate) const SEGMENT_SIZE: u64 = 64 << 20;

/// The default block alignment.
pub(crate) const BLOCK_ALIGN: u32 = 4096;

const MAX_STAGED: u64 = 1 << 50;
const MAX_SYNC_DELAY: Duration = Duration::from_secs(1 << 30);

impl Options {
    /// The defaults: segments of up to 64 MiB, blocks at multiples of 4096, records up to 1 GiB.
    #[must_use]
    pub const fn new() -> Self {
        Options {
            segment_size: SEGMENT_SIZE,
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
            create: None,
            wait_for_lock: Duration::ZERO,
            slow_sync: Duration::from_millis(500),
            threads: true,
            purges_by_itself: true,
            newest_format: false,
            has_snapshot_files: false,
            standby: None,
            detach_standby: false,
            failover_after: Duration::from_millis(100),
            return_after: Duration::from_secs(10),
            clock: Clock::system(),
            observed: Observed::none(),
            codec: None,
            decoders: Vec::new(),
            keys: Keys::none(),
        }
    }

    /// The maximum size of a segment file in bytes, excluding the footer: 16 KiB to 4 GiB, and a
    /// multiple of [`Options::block_align`]. A log starts with 1 MiB segments, and later ones grow
    /// with the amount written. Existing segments keep their size.
    ///
    /// A plain log gives a larger batch a segment of its own. Groups, streams and Raft refuse it
    /// with [`Error::BatchTooLarge`]. If you lower this size, they cannot relocate an existing
    /// record that no longer fits into a segment until you raise it again.
    #[must_use]
    pub const fn segment_size(mut self, bytes: u64) -> Self {
        self.segment_size = bytes;
        self
    }

    /// The size of the first segments, capped at [`Options::segment_size`]. For tests.
    #[must_use]
    #[doc(hidden)]
    pub const fn first_segment_size(mut self, bytes: u64) -> Self {
        self.first_size = bytes;
        self
    }

    /// The alignment of blocks in bytes: a power of two from 8 to 4096. At the default, 4096, a
    /// sector that holds acknowledged data is never rewritten. An alignment below the device's
    /// sector size saves space when commits are small and rare, but relies on the device to
    /// preserve a sector's old bytes if a rewrite is interrupted.
    #[must_use]
    pub const fn block_align(mut self, bytes: u32) -> Self {
        self.block_align = bytes;
        self
    }

    /// Maximum payload size in bytes of new records. The default is 1 GiB for a plain log. For
    /// groups, streams and Raft it is 16 MiB, or what fits into a segment. Reading has no limit.
    #[must_use]
    pub const fn max_record_size(mut self, bytes: u32) -> Self {
        self.max_record_size = Some(bytes);
        self
    }

    /// The limit on bytes that are submitted but not yet written. Above it, `submit` blocks
    /// (backpressure). A single batch may exceed the limit, and batches that free space bypass it.
    #[must_use]
    pub const fn max_staged_size(mut self, bytes: u64) -> Self {
        self.max_staged = bytes;
        self
    }

    /// The maximum number of released segment files kept for recycling, in addition to the
    /// preallocated next segment.
    ///
    /// The default adapts to the workload: as many files as segments were started between two
    /// releases. It is at least 2, and at most 16, 1 GiB, or a quarter of the disk's free space.
    /// With a small fixed limit, a log that releases many segments at once would delete files only
    /// to zero-fill new ones. Files that go unused for a minute are removed, down to 2. By default
    /// a plain log then removes those too if they are large, as it does when it is closed.
    ///
    /// An idle plain log keeps 2 MiB of them. Its close keeps 2 MiB or a quarter of the log's size,
    /// whichever is more, or all of them if the disk has less free space than they take.
    #[must_use]
    pub const fn spare_segments(mut self, files: usize) -> Self {
        self.spare_segments = Some(files);
        self
    }

    /// How to handle a newest block that fails its checksum and is not proven durable.
    #[must_use]
    pub const fn tail_policy(mut self, policy: TailPolicy) -> Self {
        self.tail_policy = policy;
        self
    }

    /// The idle time after which the log writes a marker block: an empty block that proves to
    /// recovery that the last commit was durable. The superblock records the durable LSN once a
    /// second while the log is written, or at this interval if that is longer.
    #[must_use]
    pub const fn idle_marker(mut self, after: Duration) -> Self {
        self.idle_marker = after;
        self
    }

    /// The longest time that a batch from [`Wal::write`](crate::Wal::write) stays unsynced. 100 ms
    /// by default.
    ///
    /// This bounds the data that a power failure can lose. It does not delay other commits, and a
    /// batch that is synced earlier as part of another commit needs no sync of its own.
    #[must_use]
    pub const fn sync_every(mut self, at_most: Duration) -> Self {
        self.sync_every = at_most;
        self
    }

    /// Whether records are read through a memory mapping (the default) or by `pread`. If the device
    /// fails while a mapped page is read, the process dies of `SIGBUS`; with `pread` it is an
    /// error.
    #[must_use]
    pub const fn mmap(mut self, yes: bool) -> Self {
        self.mmap = yes;
        self
    }

    /// When to compress the records of a block together before writing it. By default the log
    /// compresses where that saves more I/O time than it costs CPU time, as on a 125 MB/s cloud
    /// volume. It measures this by writing a few large blocks each way.
    ///
    /// Compression only reduces the bytes written: records keep their LSNs, and files their size.
    /// It needs no codec, and does not help with payloads that a codec has already compressed or
    /// encrypted, so by default an encrypted log does not try it. A log of format version 1 is
    /// never compressed: see [`Options::newest_format`].
    #[must_use]
    pub const fn compression(mut self, when: Compression) -> Self {
        self.compression = when;
        self
    }

    /// The value passed to [`Options::owner`].
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn expected_owner(&self) -> Option<u64> {
        self.owner
    }

    /// Checks the owner `found` in the log in `dir` against [`Options::owner`].
    ///
    /// # Errors
    /// [`Error::OwnerMismatch`].
    pub(crate) fn check_owner(&self, dir: &Path, found: Option<u64>) -> Result<()> {
        match (self.owner, found) {
            (Some(expected), Some(found)) if expected != found => {
                Err(Error::OwnerMismatch { dir: dir.to_owned(), expected, found })
            }
            _ => Ok(()),
        }
    }

    /// Records an owner, such as a Raft node id, in a log that has none. Opening a log that records
    /// a different owner fails with [`Error::OwnerMismatch`].
    #[must_use]
    pub const fn owner(mut self, owner: u64) -> Self {
        self.owner = Some(owner);
        self
    }

    /// Whether to create a log if the directory holds none. That is the default, except in a Raft
    /// layer, whose option `first_start` sets this one.
    #[must_use]
    pub const fn create_if_missing(mut self, yes: bool) -> Self {
        self.create = Some(yes);
        self
    }

    /// Sets the default of [`Options::create_if_missing`], unless that option is set.
    #[doc(hidden)]
    #[must_use]
    pub const fn create_by_default(self, yes: bool) -> Self {
        if self.create.is_none() { self.create_if_missing(yes) } else { self }
    }

    /// Whether an open creates a missing log.
    #[doc(hidden)]
    #[must_use]
    pub fn creates(&self) -> bool {
        self.create.unwrap_or(true)
    }

    /// How long `open` waits for another process to release the log before it returns
    /// [`Error::Locked`]. Zero by default.
    ///
    /// Set this for a service that is restarted immediately. A killed process holds the lock until
    /// the OS has torn it down, which takes longer with more memory, and may wait for pending I/O.
    #[must_use]
    pub const fn wait_for_lock(mut self, at_most: Duration) -> Self {
        self.wait_for_lock = at_most;
        self
    }

    /// The duration from which an `fdatasync` is reported as slow. 500 ms by default. Any I/O call
    /// that is still running after this time, or after 5 ms if that is longer, is reported as
    /// stalled ([`Observer::stalled`]) and makes the log busy
    /// ([`Wal::health`](crate::Wal::health)).
    #[must_use]
    pub const fn slow_sync(mut self, from: Duration) -> Self {
        self.slow_sync = from;
        self
    }

    /// Upgrades a log of an older format version to the current one, which adds timestamps
    /// ([`Wal::find_time`](crate::Wal::find_time)) and block compression, and records the log's
    /// codec. Builds that support only the older version then refuse the log. By default an
    /// existing log keeps its version. New logs always use the current version.
    #[must_use]
    pub const fn newest_format(mut self, yes: bool) -> Self {
        self.newest_format = yes;
        self
    }

    /// Sets a standby: a directory on another disk, to which the log fails over when the primary
    /// disk stalls, fails or is full. Writers see a failover as a delay of slightly more than
    /// [`Options::failover_after`]. See the chapter on a second disk
    /// (`docs/operate/standby-disk.md`).
    ///
    /// The log records its standby, so later opens need not set it. Opening then requires both
    /// directories, unless the log was closed while the standby held no segments. A log of an older
    /// format version is upgraded ([`Options::newest_format`]).
    ///
    /// This applies only to logs that are opened by path.
    ///
    /// # Older copies
    ///
    /// Each directory records how far the other's superblock has advanced, and `open` refuses a
    /// directory that is behind that record. The standby's record is updated at close, at the open
    /// after a close, and with each probe. [`Options::give_up_standby`] opens an older primary
    /// deliberately. An older standby is accepted if the log was closed without needing it and it
    /// holds no segments.
    ///
    /// These mistakes cannot be detected:
    ///
    /// * Both directories are older copies from the same time.
    /// * The log crashed, or was closed while one directory stalled, and the copy is as recent as
    ///   its peer's record of it. A superblock changes with each new segment, not with each commit,
    ///   and the primary records the standby's changes only when its own superblock is next
    ///   written.
    /// * An older copy of a closed primary is opened while its unused standby is absent. Once it
    ///   has advanced far enough, the standby accepts it too.
    /// * This option names an empty directory that the log has not recorded. That creates a
    ///   standby.
    #[must_use]
    pub fn standby(mut self, dir: impl Into<PathBuf>) -> Self {
        self.standby = Some(dir.into());
        self
    }

    /// Detaches the standby while opening the log. If the standby is available, its segments are
    /// first moved to the primary directory. If it is lost, so are the records that were
    /// acknowledged on it; [`Recovery::lost_standby`](crate::Recovery::lost_standby) reports that.
    /// If it held segments older than the primary's newest, opening fails and the log must be
    /// repaired with `seawall repair DIR --give-up-standby --yes --accept-loss`.
    #[must_use]
    pub const fn give_up_standby(mut self, yes: bool) -> Self {
        self.detach_standby = yes;
        self
    }

    /// How long an I/O call may take before the log fails over. Large writes are allowed somewhat
    /// longer. 100 ms by default. Zero turns the timeout off, and any other time below 1 ms counts
    /// as 1 ms.
    #[must_use]
    pub const fn failover_after(mut self, time: Duration) -> Self {
        self.failover_after = time;
        self
    }

    /// How long a disk must stay healthy after a stall or failure before the log fails back to it.
    /// 10 s by default.
    #[must_use]
    pub const fn return_after(mut self, time: Duration) -> Self {
        self.return_after = time;
        self
    }

    /// Replaces the system clock as the source of timestamps, for simulations and tests. `now` is
    /// called under one of the log's locks, so it must not call into the log.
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

    /// Sets the codec, for example for compression (`Lz4`, with the feature `lz4`). Each new
    /// payload is encoded separately, and decoded when it is read. Labels, lengths, empty payloads,
    /// footer summaries and side files are not encoded, so use
    /// encryption (`docs/operate/encryption.md`) for secrecy.
    ///
    /// Create batches with [`Wal::batch`](crate::Wal::batch); payloads are encoded on the thread
    /// that pushes them. Changing the codec does not rewrite existing records, but records that a
    /// higher layer relocates are re-encoded with the current codec. A log can thus migrate
    /// gradually to another codec, or to none, as long as the old codec is passed to
    /// [`Options::decode_with`]. As an exception, a record is relocated unchanged if it would no
    /// longer fit into a segment, or exceeds a lowered size limit.
    ///
    /// [`Options::max_record_size`] limits the payload before encoding. If the codec makes it
    /// longer, the encoded record must still be within
    /// [`Wal::max_batch_size`](crate::Wal::max_batch_size).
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

    /// Encrypts all new data: payloads, the state of groups, and Raft's snapshots. The
    /// [codec](Options::codec), if there is one, runs first. From then on the log opens only with
    /// every key that it needs, and a log of format version 1 is upgraded. See the chapter on
    /// encryption (`docs/operate/encryption.md`).
    #[cfg(feature = "encryption")]
    #[must_use]
    pub fn encryption(self, encryption: crate::wal::codec::encryption::Encryption) -> Self {
        self.with_keys(encryption.keys())
    }

    pub(crate) fn with_keys(self, keys: Keys) -> Self {
        Options { keys, ..self }
    }

    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.keys.cipher().is_some()
    }

    pub(crate) fn has_codec(&self) -> bool {
        self.codec.is_some()
    }

    /// Whether the log runs background threads (the default). Without them, callers do all the
    /// work: the next segment is created on demand, and a submitted batch is flushed when a caller
    /// waits for it or for a later batch. With a single calling thread, the log is then
    /// deterministic, as a simulation requires.
    #[cfg(any(test, feature = "sim"))]
    #[must_use]
    pub const fn threads(mut self, yes: bool) -> Self {
        self.threads = yes;
        self
    }

    /// Turns off the idle marker and the purge thread, which write when time has passed. A test
    /// that ticks Raft by hand, or counts syncs, then sees only the writes that it has caused.
    #[cfg(any(test, feature = "sim"))]
    #[doc(hidden)]
    #[must_use]
    pub const fn without_timers(mut self) -> Self {
        self.purges_by_itself = false;
        self.idle_marker(Duration::from_hours(24))
    }

    /// The standby that these options ask for.
    pub(crate) fn wanted_standby(&self) -> WantedStandby<'_> {
        match &self.standby {
            _ if self.detach_standby => WantedStandby::None,
            Some(dir) => WantedStandby::At(dir),
            None => WantedStandby::AsNamed,
        }
    }

    pub(crate) fn failover(&self) -> Failover {
        // Handing a call to another thread takes longer than that, so no call would be in time.
        const SHORTEST: Duration = Duration::from_millis(1);
        let after =
            if self.failover_after.is_zero() { Duration::ZERO } else { self.failover_after.max(SHORTEST) };
        Failover { after, back_after: self.return_after }
    }

    pub(crate) fn lock_timeout(&self) -> Duration {
        self.wait_for_lock
    }

    /// Whether the log runs background threads. Only simulations turn this off.
    #[must_use]
    pub const fn has_threads(&self) -> bool {
        self.threads
    }

    /// Options for appending to an existing log with its own geometry: this segment size and
    /// alignment, the default record limit, no mmap, and no creation of a new log.
    pub(crate) fn as_found(&self, segment_size: u64, block_align: Option<u32>) -> Self {
        let align = block_align.unwrap_or(BLOCK_ALIGN);
        let size = segment_size.clamp(*SEGMENT_SIZES.start(), *SEGMENT_SIZES.end());
        Options {
            // Round down, because the size may come from an older segment with another alignment.
            segment_size: size & !(u64::from(align).saturating_sub(1)),
            block_align: align,
            max_record_size: None,
            mmap: false,
            create: Some(false),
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
                "segment_size is {}, which is not a multiple of block_align ({align}): {below} bytes would be used; choose that or {}",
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

    pub(crate) fn read_mode(&self) -> ReadMode {
        if self.mmap { ReadMode::Mmap } else { ReadMode::Pread }
    }

    /// Validates the options of a plain log.
    pub(crate) fn check(&self) -> Result<Checked> {
        self.check_for(LogKind::Plain)
    }

    pub(crate) fn check_for(&self, kind: LogKind) -> Result<Checked> {
        self.check_numbers()?;
        let refuse = |what: String| Err(Error::InvalidOptions { what });
        let align = u64::from(self.block_align);
        let capacity = (self.segment_size - DATA_START) & !(align - 1);
        // A block's length is a u32; one record fills at most a block.
        let max_body = (capacity - BLOCK_HEADER as u64).min(u64::from(u32::MAX) & !7);
        let max_batch = match kind {
            LogKind::Plain => max_body.max(MAX_PLAIN_BATCH),
            LogKind::Layered => max_body,
        };
        let fits = in_header(in_memory((max_batch - LABELLED_HEADER as u64) & !7));
        let overhead = if self.is_encrypted() { in_header(encrypted::OVERHEAD) } else { 0 };
        let max_record = match (self.max_record_size, kind) {
            (None, LogKind::Plain) => MAX_PLAIN_RECORD,
            (None, LogKind::Layered) => (fits - overhead).min(MAX_LAYERED_RECORD),
            (Some(max), _) if max <= fits => max,
            (Some(max), LogKind::Plain) => {
                return refuse(format!(
                    "max_record_size is {max}, which is more than a log takes; leave it out for the default of 1 GiB"
                ));
            }
            (Some(max), LogKind::Layered) => {
                return refuse(format!(
                    "max_record_size is {max}, but a segment of {} bytes holds at most {fits}: lower it, or raise segment_size",
                    self.segment_size
                ));
            }
        };
        // These bounds keep all sums in range, and are as good as no limit.
        let max_staged = self.max_staged.clamp(align_up(1, align), MAX_STAGED);
        let first_size = self.first_size.min(*SEGMENT_SIZES.end());
        let sync_every = self.sync_every.min(MAX_SYNC_DELAY);
        let options =
            Options { max_staged, first_size, sync_every, keys: self.keys.for_one_log(), ..self.clone() };
        let block_compression = match self.compression {
            Compression::WhenFaster if self.is_encrypted() => Compression::Never,
            chosen => chosen,
        };
        let most_rewritten = align_up(max_staged.max(MIN_RESERVE_BYTES) + PAGE as u64, align);
        Ok(Checked {
            kind,
            block_compression,
            decoder: options.decoder()?,
            options,
            capacity,
            max_record,
            max_promised_record: max_record.min(fits - overhead),
            max_batch,
            max_body,
            max_shared_body: max_body.min(max_staged),
            spares: self.spares(),
            encoder: Encoder::new(self.codec.clone(), &self.keys),
            most_rewritten,
        })
    }

    fn spares(&self) -> SpareLimits {
        match self.spare_segments {
            Some(files) => SpareLimits::fixed(files),
            None => {
                let most = at_most(MAX_SPARES, MAX_SPARE_BYTES / self.segment_size.max(1));
                SpareLimits::adaptive(most)
            }
        }
    }

    fn decoder(&self) -> Result<Decoder> {
        let mut decoder = Decoder::new();
        decoder.set_keys(self.keys.clone());
        for codec in self.codec.iter().chain(&self.decoders) {
            if !decoder.add(Arc::clone(codec)) || (self.is_encrypted() && codec.id() == encrypted::CODEC) {
                let what = format!("two codecs have the id {}", codec.id());
                return Err(Error::InvalidOptions { what });
            }
        }
        Ok(decoder)
    }
}

/// How many released files are kept for recycling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SpareLimits {
    pub(crate) min: usize,
    pub(crate) max: usize,
    /// Whether the log deletes its large spare files when it is idle or closed, even below `min`.
    pub(crate) frees_large_files: bool,
}

impl SpareLimits {
    /// The number that the application has set.
    pub(crate) fn fixed(files: usize) -> Self {
        SpareLimits { min: files, max: files, frees_large_files: false }
    }

    /// From [`MIN_SPARES`] to `max` files, depending on the workload.
    pub(crate) fn adaptive(max: usize) -> Self {
        SpareLimits { min: MIN_SPARES, max: max.max(MIN_SPARES), frees_large_files: true }
    }
}

/// The number of released files that a busy log keeps for recycling by default, at the least.
const MIN_SPARES: usize = 2;

/// The most released files that are kept by default, for a log that releases many segments at once.
const MAX_SPARES: usize = 16;
const MAX_SPARE_BYTES: u64 = 1 << 30;

/// The default limits on a payload.
const MAX_PLAIN_RECORD: u32 = 1 << 30;
const MAX_LAYERED_RECORD: u32 = 16 << 20;

/// The limit on a plain log's batch: 1 GiB of payloads, and 1 MiB for their headers and envelopes.
const MAX_PLAIN_BATCH: u64 = MAX_PLAIN_RECORD as u64 + (1 << 20);

/// Who owns a log, which decides its size limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogKind {
    /// The application. An *oversized* batch, which exceeds [`Checked::max_body`], gets a segment
    /// of its own.
    Plain,
    /// Groups, streams or Raft. Their batches must fit into an ordinary segment, because the size
    /// of their reserve relies on that.
    Layered,
}

/// The minimum size of the reserve, the disk space set aside for commits that free space on a full
/// disk. Each such commit takes a block, so this is enough for a few hundred of them.
const MIN_RESERVE_BYTES: u64 = 1 << 20;

/// How a segment is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// Through a memory mapping, or with `pread` if the file cannot be mapped.
    Mmap,
    Pread,
}

/// Validated options, with the values derived from them.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    options: Options,
    pub(crate) kind: LogKind,
    /// Bytes for blocks in an ordinary segment of the largest size.
    pub(crate) capacity: u64,
    /// Maximum payload size.
    pub(crate) max_record: u32,
    /// The payload size up to which every record also fits into a batch, with its label and its
    /// encryption envelope.
    pub(crate) max_promised_record: u32,
    /// Maximum size of a batch in the log.
    pub(crate) max_batch: u64,
    /// Maximum body size of a block in an ordinary segment.
    pub(crate) max_body: u64,
    /// The size up to which batches may join a block. On a full disk, recovery copies the last
    /// block into the reserve file, which is sized for `max_staged`; batches that are exempt from
    /// backpressure must not grow a block beyond that.
    pub(crate) max_shared_body: u64,
    pub(crate) spares: SpareLimits,
    /// `compression`, without trials on ciphertext.
    pub(crate) block_compression: Compression,
    pub(crate) encoder: Encoder,
    pub(crate) decoder: Decoder,
    /// The space needed for the largest staged block. This is also the size of the reserve (the
    /// disk space set aside for a full disk), capped at one segment.
    pub(crate) most_rewritten: u64,
}

impl Checked {
    /// Whether a segment with this capacity is larger than those in which a plain log continues.
    pub(crate) fn is_oversized(&self, capacity: u64) -> bool {
        self.kind == LogKind::Plain && capacity > self.capacity
    }
}

/// Gives access to the fields of the underlying [`Options`].
impl Deref for Checked {
    type Target = Options;

    fn deref(&self) -> &Options {
        &self.options
    }
}
