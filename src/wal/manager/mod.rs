//! The segment manager: preallocates segments, records in the superblock which files belong to the
//! log, writes footers, and recycles or deletes released files.
//!
//! The commit path runs the manager on a background thread, through
//! [`SegmentSource`](crate::wal::segment::SegmentSource). A release runs on the caller's thread.
//! During a failover or on a full disk the flush leader also calls the manager directly, so two
//! threads may prepare segments at the same time.
//!
//! | part | owns |
//! |---|---|
//! | [`SegmentTable`] | the segments of the log, and the bound on their mappings |
//! | [`FileCache`] | the bound on the descriptors of sealed segments |
//! | [`SharedSuperblock`] | the open superblock file |
//! | [`Preallocator`] | prepared segments without a durable block, and the size of the next one |
//! | [`Recycler`] | released files, until they are reused or deleted |
//! | [`Quarantine`] | released files that are kept, because they had read errors |
//! | [`Backlog`] | how far each archive has the log, and the limits on retaining the rest |
//! | [`Reserve`] | the file whose space is used when the disk is full |
//! | [`Standby`] | the results of probing the inactive directory |
//! | [`Jobs`] | the queue of the background thread, and the next segment id |
//!
//! Each part keeps its state and locks private. The operations that involve several parts are
//! methods of [`SegmentManager`], in `next_segment`, `release`, `shrink`, `disk_full`,
//! `file_check`, `durable_mark`, `run_jobs` and `standby`.
//!
//! # Lock order
//!
//! A thread takes locks from top to bottom. Only the first five levels are held during disk I/O.
//!
//! | level | lock | held |
//! |---|---|---|
//! | 1 | the log's directory lock (`inner`) | to close the log, or to add or remove the standby |
//! | 1 | [`Holds`] | during a release or a checkpoint, and while a replay starts |
//! | 2 | [`SegmentManager::pause_releases`] | during a release, or while a backup starts |
//! | 2 | the commit path's write lock | by a flush leader, which may fail over or free space |
//! | 3 | the replacement lock of [`SegmentTable`] | while a shrunk segment's LSNs change, without I/O |
//! | 3 | [`Preallocator::exclusive`] | to prepare a segment in the background, or to prevent that |
//! | 4 | [`SharedSuperblock::lock`] | across a superblock update and the change that it permits |
//! | 5 | the lock of [`Reserve`] | while the reserve file is created, resized or consumed |
//! | 6 | the commit path's state lock | while it requests or returns a segment |
//! | 7 | the queue of [`Jobs`] | briefly; the idle manager trims the recycle pool under it |
//! | 8 | all other locks of the parts | briefly, and one at a time |
//! | 9 | the locks of [`Pair`](crate::io::Pair) and [`Monitor`] | briefly |
//!
//! No thread holds two locks of the same level among levels 1 to 8. A failover does not take
//! [`Preallocator::exclusive`], because the background thread may hold it while it waits for the
//! stalled disk. [`Preallocator::try_append`] resolves the resulting race.

mod background_errors;
mod backlog;
mod disk_full;
mod durable_mark;
mod file_check;
mod hold;
mod jobs;
#[cfg(all(test, shuttle))]
mod model;
mod next_segment;
mod preallocator;
mod quarantine;
mod recycle_pool;
mod recycler;
mod release;
mod reserve;
mod run_jobs;
mod segment_size;
mod shrink;
mod standby;
mod superblock;
mod table;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::error::{Error, LogUuid, Result};
use crate::format::superblock::Superblock;
use crate::io::Dirs;
use crate::io::file_cache::FileCache;
use crate::lsn::{Lsn, SegmentId, StreamRange};
use crate::util::sync::Mutex;
use crate::wal::observe::stats::Counters;
use crate::wal::options::Checked;
use crate::wal::segment::{Progress, Segment, Summarizer, SuperblockFile};
use crate::wal::stall_detector::Monitor;

use background_errors::BackgroundErrors;
#[cfg(feature = "raft")]
pub(crate) use backlog::RetainedFiles;
pub(crate) use backlog::{ARCHIVER, ArchiverId, Backlog, Mark};
use durable_mark::DurableMark;
use file_check::FileCheck;
pub use hold::Hold;
pub(crate) use hold::Holds;
use jobs::Jobs;
use preallocator::Preallocator;
use quarantine::Quarantine;
pub(crate) use recycle_pool::ReleasedSegment;
use recycler::Recycler;
use reserve::Reserve;
pub(crate) use reserve::ReserveSpace;
use segment_size::SegmentSizer;
use standby::Standby;
use superblock::SharedSuperblock;
pub(crate) use table::{SegmentTable, ShrinkEpoch};

/// Manages the segment files of one log.
pub(crate) struct SegmentManager {
    table: SegmentTable,
    files: Arc<FileCache>,
    superblock: SharedSuperblock,
    preallocator: Preallocator,
    recycler: Recycler,
    quarantine: Quarantine,
    reserve: Reserve,
    backlog: Arc<Backlog>,
    holds: Arc<Holds>,
    standby: Standby,
    jobs: Jobs,
    file_check: FileCheck,
    durable_mark: DurableMark,
    errors: BackgroundErrors,
    /// Held during a release, or to keep releases from running: see
    /// [`SegmentManager::pause_releases`].
    release_lock: Mutex<()>,
    /// Whether the close deletes large spare files.
    frees_large_files: bool,

    // Fixed at open, and shared with the rest of the log.
    dirs: Dirs,
    options: Checked,
    progress: Arc<Progress>,
    summarizer: Option<Arc<dyn Summarizer>>,
    counters: Arc<Counters>,
    monitor: Arc<Monitor>,
}

impl fmt::Debug for SegmentManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SegmentManager").field("dir", &self.dirs.disk().path()).finish_non_exhaustive()
    }
}

/// The arguments of [`SegmentManager::new`].
pub(crate) struct SegmentManagerParts {
    pub(crate) dirs: Dirs,
    pub(crate) options: Checked,
    pub(crate) superblock: SuperblockFile,
    pub(crate) segments: Vec<Arc<Segment>>,
    /// The cache that holds the files of the sealed `segments`.
    pub(crate) files: Arc<FileCache>,
    /// Files that are not part of the log and can be reused.
    pub(crate) recyclable: Vec<String>,
    /// The file names of the segments that have a quarantine marker: an empty file that keeps the
    /// segment's file from being recycled.
    pub(crate) quarantined: BTreeMap<SegmentId, String>,
    /// Files that are not part of the log and must be deleted.
    pub(crate) obsolete: Vec<String>,
    /// The newest segment of the log.
    pub(crate) newest: Option<SegmentId>,
    pub(crate) next_id: SegmentId,
    pub(crate) backlog: Backlog,
    pub(crate) holds: Arc<Holds>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) summarizer: Option<Arc<dyn Summarizer>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) monitor: Arc<Monitor>,
}

/// Disk space used by files other than the segments of the log, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Overhead {
    /// Recycled files, prepared segments, and files that await deletion.
    pub(crate) spare: u64,
    pub(crate) reserve: u64,
}

impl SegmentManager {
    pub(crate) fn new(parts: SegmentManagerParts) -> Self {
        let SegmentManagerParts { dirs, options, counters, .. } = parts;
        let mut spares = options.spares;
        if parts.summarizer.is_some() {
            // A higher layer cannot restart with small segments, because its reserve depends on
            // their size. Without its spare files, it would commit to a large file that is not
            // zero-filled.
            spares.frees_large_files = false;
        }
        let recycler = Recycler::new(&dirs, &counters, &options, spares, parts.recyclable, parts.obsolete);
        if options.is_encrypted() {
            // Nothing records which of the existing files once held plain text.
            recycler.drain_pool();
            recycler.reuse_only_from(parts.next_id);
        }
        let table = SegmentTable::new(parts.segments, options.read_mode());
        let newest = table.newest().filter(|segment| !options.is_oversized(segment.generation.capacity));
        let mut sizer = SegmentSizer::new(newest.as_deref());
        if spares.frees_large_files && recycler.pooled_files() == 0 {
            sizer.start_small();
        }
        SegmentManager {
            superblock: SharedSuperblock::new(parts.superblock),
            preallocator: Preallocator::new(parts.newest, sizer),
            quarantine: Quarantine::new(parts.quarantined),
            reserve: Reserve::new(&dirs),
            backlog: Arc::new(parts.backlog),
            holds: parts.holds,
            standby: Standby::default(),
            jobs: Jobs::new(parts.next_id, recycler.has_obsolete()),
            file_check: FileCheck::new(&table),
            durable_mark: DurableMark::new(),
            errors: BackgroundErrors::new(&counters, &options.observed),
            release_lock: Mutex::default(),
            frees_large_files: spares.frees_large_files,
            table,
            files: parts.files,
            recycler,
            dirs,
            options,
            progress: parts.progress,
            summarizer: parts.summarizer,
            counters,
            monitor: parts.monitor,
        }
    }

    #[inline]
    pub(crate) fn table(&self) -> &SegmentTable {
        &self.table
    }

    pub(crate) fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }

    pub(crate) fn uuid(&self) -> LogUuid {
        self.superblock.uuid()
    }

    /// The format version of the log.
    pub(crate) fn version(&self) -> u32 {
        self.superblock.version()
    }

    pub(crate) fn owner(&self) -> Option<u64> {
        self.superblock.owner()
    }

    /// Whether a higher layer, such as the groups, owns the log.
    pub(crate) fn has_higher_layer(&self) -> bool {
        self.summarizer.is_some()
    }

    /// The current content of the superblock.
    pub(crate) fn superblock(&self) -> Superblock {
        *self.superblock.lock().content()
    }

    /// The number of files in the recycle pool.
    pub(crate) fn spare_files(&self) -> usize {
        self.recycler.pooled_files()
    }

    /// The first LSNs of the prepared segments that have no durable block yet, in ascending order.
    pub(crate) fn segments_to_come(&self) -> Vec<Lsn> {
        self.preallocator.first_lsns()
    }

    /// The space that batches may still take from the reserve (the disk space set aside for a full
    /// disk), if the log ends at `end`.
    pub(crate) fn reserve_space(&self, end: Lsn) -> ReserveSpace {
        self.reserve.space(end)
    }

    /// The records that the layer above needs and knows to be unreadable, as reported by
    /// [`Summarizer::unreadable`].
    pub(crate) fn unreadable(&self) -> Vec<StreamRange> {
        self.summarizer.as_ref().map_or_else(Vec::new, |layer| layer.unreadable())
    }

    pub(crate) fn overhead(&self) -> Overhead {
        let released = self.recycler.bytes();
        let prepared: u64 = self.preallocator.segments().iter().map(|segment| segment.file_bytes()).sum();
        Overhead { spare: released + prepared, reserve: self.reserve.bytes() }
    }

    /// The released segments whose files are deleted, but whose space a reader still pins.
    pub(crate) fn unfreed(&self) -> Vec<ReleasedSegment> {
        self.recycler.unfreed()
    }

    /// The most recent failure of background work.
    pub(crate) fn last_error(&self) -> Option<Error> {
        self.errors.last()
    }

    /// Records a failure that puts no acknowledged data at risk.
    pub(crate) fn record_error<T>(&self, result: &Result<T>) {
        self.errors.record(result);
    }
}
