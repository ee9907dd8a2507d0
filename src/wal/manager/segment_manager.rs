//! The segment manager: decides what is kept and what is released.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::error::{Error, LogUuid, Result};
use crate::format::superblock::Superblock;
use crate::io::mapping::Watch;
use crate::io::{Dirs, Disk, File, Side};
use crate::lsn::{Lsn, SegmentId};
use crate::util::mutant::mutant;
use crate::util::sync;
use crate::util::trace::{event, span};
use crate::wal::observe::stats::Counters;
use crate::wal::options::Checked;
use crate::wal::segment::{Progress, Segment, Summarizer, SuperblockFile, size_of};
use crate::wal::stall_detector::{CallTracker, Monitor};

use super::jobs::Jobs;
use super::recycler::{Ready, ReleasedSegment, Spare, SparePool, Surplus, Unfreed};
use super::segment_size::Growth;
use super::standby::probe::IdleStandby;
use super::table::SegmentTable;

/// Bytes of the files beside the segments of the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BesideSegments {
    /// Released files, the prepared segment, and files to be removed.
    pub(crate) spare: u64,
    pub(crate) reserve: u64,
}

/// Manages the segments of one log.
pub(crate) struct SegmentManager {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dirs: Dirs,
    pub(super) options: Checked,
    pub(super) uuid: LogUuid,
    /// The format of the log.
    pub(crate) version: u32,
    /// The owner in the superblock. Read without a lock, because a forked child may ask.
    owner: Option<u64>,
    pub(super) superblock: Mutex<SuperblockFile>,
    /// The same file, without the lock that is held while it is written.
    pub(super) superblock_file: Arc<dyn File>,
    /// The newest segment that had ended when the files were last seen in their places.
    pub(super) ended_in_place: Mutex<Option<SegmentId>>,
    pub(crate) table: SegmentTable,
    pub(super) spares: Mutex<SparePool>,
    pub(super) surplus: Mutex<Vec<Surplus>>,
    unfreed: Mutex<Unfreed>,
    pub(super) ready: Mutex<Ready>,
    pub(super) growth: Mutex<Growth>,
    /// Bytes in the reserve of each directory, as far as this handle made or found it and has not used it.
    pub(super) reserves: [AtomicU64; 2],
    /// Whether a thread reads a segment in each directory: see `reading.rs`.
    pub(super) readers: [Arc<AtomicBool>; 2],
    /// Held while the reserve's file is made, used or given up.
    pub(super) reserve_at_work: Mutex<()>,
    pub(super) idle_standby: Mutex<IdleStandby>,
    /// See [`SegmentSource::take_failback`](crate::wal::segment::SegmentSource::take_failback).
    pub(super) has_returned: AtomicBool,
    /// Held during a release, and to prevent one.
    pub(super) releasing: Mutex<()>,
    /// Held while a segment is made, and while room is made for a block instead.
    pub(super) room: sync::Mutex<()>,
    pub(super) jobs: Mutex<Jobs>,
    /// Signalled when there is a job.
    pub(super) work: Condvar,
    pub(crate) progress: Arc<Progress>,
    pub(super) summarizer: Option<Arc<dyn Summarizer>>,
    pub(super) counters: Arc<Counters>,
    pub(super) monitor: Arc<Monitor>,
    pub(super) last_error: Mutex<Option<Error>>,
}

impl std::fmt::Debug for SegmentManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SegmentManager").field("dir", &self.disk.path()).finish_non_exhaustive()
    }
}

/// The starting state of a segment manager.
pub(crate) struct SegmentManagerParts {
    pub(crate) dirs: Dirs,
    pub(crate) options: Checked,
    pub(crate) superblock: SuperblockFile,
    pub(crate) segments: Vec<Arc<Segment>>,
    /// Files that do not belong to the log and can be reused.
    pub(crate) spare: Vec<String>,
    /// Files that do not belong to the log and should be removed.
    pub(crate) replaced: Vec<String>,
    /// The newest segment of the log.
    pub(crate) newest: Option<SegmentId>,
    pub(crate) next_id: SegmentId,
    pub(crate) progress: Arc<Progress>,
    pub(crate) summarizer: Option<Arc<dyn Summarizer>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) monitor: Arc<Monitor>,
}

impl SegmentManager {
    pub(crate) fn new(parts: SegmentManagerParts) -> Self {
        let spare = parts.spare;
        // A file is used again in its own directory, and the log begins in the first one.
        let is_first = |name: &String| {
            parts.dirs.pair().is_none_or(|pair| pair.side_of(&pair.path_of(name)) == Side::Primary)
        };
        let (mut spare, in_standby): (Vec<_>, Vec<_>) = spare.into_iter().partition(is_first);
        let mut surplus = spare.split_off(spare.len().min(*parts.options.spares.end()));
        surplus.extend(in_standby);
        surplus.extend(parts.replaced);
        let size = |name: &str| size_of(parts.dirs.disk(), name);
        let spares = spare
            .into_iter()
            .map(|name| Spare { bytes: size(&name), name, watch: Watch::nobody(), segment: None })
            .collect();
        let surplus: Vec<_> =
            surplus.into_iter().map(|name| Surplus::unused(name.clone(), size(&name))).collect();
        let jobs = Jobs::new(parts.next_id, !surplus.is_empty());
        let pool = SparePool::new(spares, parts.options.spares.clone());
        let table = SegmentTable::new(parts.segments, parts.options.mmap);
        let growth = Growth::new(table.newest().as_deref());
        SegmentManager {
            uuid: parts.superblock.content().uuid,
            version: parts.superblock.content().version,
            owner: parts.superblock.content().owner,
            ended_in_place: Mutex::new(table.newest_ended()),
            disk: Arc::clone(parts.dirs.disk()),
            dirs: parts.dirs,
            table,
            options: parts.options,
            superblock_file: Arc::clone(parts.superblock.file()),
            superblock: Mutex::new(parts.superblock),
            spares: Mutex::new(pool),
            surplus: Mutex::new(surplus),
            unfreed: Mutex::default(),
            growth: Mutex::new(growth),
            ready: Mutex::new(Ready {
                last: parts.newest,
                named: Vec::new(),
                unnamed: None,
                left: Vec::new(),
                is_urgent: parts.newest.is_none(),
            }),
            reserves: Default::default(),
            readers: Default::default(),
            reserve_at_work: Mutex::new(()),
            idle_standby: Mutex::default(),
            has_returned: AtomicBool::new(false),
            releasing: Mutex::new(()),
            room: sync::Mutex::default(),
            jobs: Mutex::new(jobs),
            work: Condvar::new(),
            progress: parts.progress,
            summarizer: parts.summarizer,
            counters: parts.counters,
            monitor: parts.monitor,
            last_error: Mutex::new(None),
        }
    }

    pub(crate) fn uuid(&self) -> LogUuid {
        self.uuid
    }

    pub(crate) fn owner(&self) -> Option<u64> {
        self.owner
    }

    /// No segment is released while this is held.
    pub(crate) fn hold_releases(&self) -> MutexGuard<'_, ()> {
        self.releasing.lock()
    }

    /// Number of files waiting for reuse.
    pub(crate) fn spare_files(&self) -> usize {
        self.spares.lock().len()
    }

    /// First addresses of the segments that have no durable block yet, ascending.
    pub(crate) fn segments_to_come(&self) -> Vec<Lsn> {
        self.ready.lock().named.iter().map(|segment| segment.first_lsn()).collect()
    }

    /// Sizes of the files beside the segments of the log.
    pub(crate) fn beside_segments(&self) -> BesideSegments {
        let spares = self.spares.lock().bytes();
        let surplus: u64 = self.surplus.lock().iter().map(|surplus| surplus.bytes).sum();
        let ready: u64 = self.ready.lock().files().map(|segment| segment.file_bytes()).sum();
        BesideSegments {
            spare: spares + surplus + ready,
            reserve: self.reserve_here().1.load(Ordering::Relaxed),
        }
    }

    /// The released segments whose space is still in use.
    pub(crate) fn unfreed(&self) -> Vec<ReleasedSegment> {
        self.unfreed.lock().list()
    }

    /// The superblock's present content.
    pub(crate) fn superblock(&self) -> Superblock {
        *self.superblock.lock().content()
    }

    /// The last failure off the commit path.
    pub(crate) fn last_error(&self) -> Option<Error> {
        self.last_error.lock().clone()
    }

    /// Releases the segments that end at or below `lsn`, oldest first. Returns their number.
    pub(crate) fn release(&self, lsn: Lsn) -> Result<usize> {
        let _span = span!(DEBUG, "release", below = lsn.get());
        let released = self.release_segments(lsn);
        self.monitor.report_resumed();
        let (ids, reused) = released?;
        ids.iter().for_each(|id| self.options.observed.notify(|o| o.released(*id)));
        reused?;
        Ok(ids.len())
    }

    /// Like [`SegmentManager::release`], without reporting. Returns the released segments, and whether everything
    /// that had to be done to their files succeeded.
    fn release_segments(&self, lsn: Lsn) -> Result<(Vec<SegmentId>, Result<()>)> {
        let one_at_a_time = self.hold_releases();
        let mut superblock = self.superblock.lock();
        let Some((count, oldest)) = self.table.releasable(lsn) else { return Ok((Vec::new(), Ok(()))) };
        self.check_superblock()?;
        let newest = self.table.newest_with_a_block().map(|(id, _)| id);
        let name_what_is_kept = |sb: &mut Superblock| {
            sb.oldest = oldest;
            // What stays may be the only evidence that there was a log.
            sb.newest = sb.newest.max(newest);
        };
        mutant!(self.write_superblock(&mut superblock, name_what_is_kept)?, ReleaseOrder => ());
        let released = self.table.remove_oldest(count);
        drop(superblock);
        event!(debug, segments = count, oldest = oldest.get(), "segments released");
        self.counters.segments_released.add(count as u64);
        let ids: Vec<SegmentId> = released.iter().map(|segment| segment.id()).collect();
        // Where the free space is unknown, only the least is kept.
        self.spares.lock().note_release(self.disk.free_space().unwrap_or(0));
        // All of them, even if one fails: none is in the table any more.
        released.into_iter().for_each(|segment| self.reuse_or_discard(&segment));
        let removed = self.remove_surplus(&self.monitor.release);
        mutant!(ReleaseOrder => self.superblock.lock().update(name_what_is_kept)?);
        drop(one_at_a_time);
        Ok((ids, removed))
    }

    fn reuse_or_discard(&self, segment: &Segment) {
        let file = Spare::of(segment);
        let surplus =
            if self.is_here(segment) { self.spares.lock().keep(file) } else { vec![Surplus::from(file)] };
        self.surplus.lock().extend(surplus);
    }

    /// Removes the files that should be removed. What fails is retried when a segment is prepared or released.
    pub(super) fn remove_surplus(&self, caller: &CallTracker) -> Result<()> {
        let (mut left, mut result) = (Vec::new(), Ok(()));
        // Taken out one by one: the lock is not held during a disk call.
        while let Some(file) = { self.surplus.lock().pop() } {
            let path = self.disk.path_of(&file.name);
            match caller.call("remove", &path, || self.disk.remove(&file.name)) {
                Ok(()) => {
                    self.counters.segments_removed.add(1);
                    self.unfreed.lock().note(&file);
                }
                // It is already gone.
                Err(e) if e.io_kind() == Some(std::io::ErrorKind::NotFound) => {}
                Err(e) => {
                    left.push(file);
                    // A disk that hangs or has failed keeps its files until it is well.
                    if self.pair().is_none() {
                        result = result.and(Err(e));
                    }
                }
            }
        }
        self.surplus.lock().extend(left);
        result
    }

    /// Called after the log was closed and everything submitted is on the device.
    pub(crate) fn finish(&self) -> Result<()> {
        self.check_files()?;
        let mut superblock = self.superblock.lock();
        let finished = self.write_superblock(&mut superblock, |sb| {
            self.note_progress(sb);
            // The prepared segment will not be used any more.
            sb.ready = None;
            if let Some(other) = &mut sb.other {
                other.is_unused = other.is_unused || self.standby_is_unused();
            }
        });
        let is_in_both = superblock.content().other.is_some_and(|other| !other.is_unused);
        if finished.is_ok()
            && is_in_both
            && self.pair().is_some_and(|pair| !pair.hangs(superblock.side().other()))
        {
            // Its disk may be slow, or have failed; the log is closed all the same.
            self.progress.set_hurry(false);
            self.note(&superblock.tell_other());
        }
        drop(superblock);
        self.monitor.report_resumed();
        finished
    }

    /// Counts and keeps a failure. It is reported ([`SegmentManager::tell_failure`]) after all the work is done.
    pub(crate) fn note<T>(&self, result: &Result<T>) {
        if let Err(e) = result {
            event!(
                warn,
                error = e.to_string(),
                "work off the commit path failed; nothing acknowledged is at risk"
            );
            self.counters.background_errors.add(1);
            *self.last_error.lock() = Some(e.clone());
        }
    }

    pub(super) fn tell_failure<T>(&self, result: &Result<T>) {
        if let Err(e) = result {
            self.options.observed.notify(|o| o.background_error(e));
        }
    }
}
