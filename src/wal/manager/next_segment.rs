//! Prepares the next segment from a recycled file, a new file or the reserve, and records it in
//! the superblock.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::SegmentManager;
use super::jobs::Wanted;
use super::preallocator::{Discard, Unrecorded};
use super::segment_size::{Demand, oversized_capacity};
use super::standby::Retry;
use crate::error::{Error, Result};
use crate::format::block::BLOCK_HEADER;
use crate::format::superblock::Superblock;
use crate::format::{DATA_START, align_up};
use crate::io::{Disk, reset_timeouts};
use crate::lsn::{Lsn, SegmentId};
use crate::util::random::random_u64;
use crate::util::sync::{has_passed, thread};
use crate::util::trace::span;
use crate::wal::segment::{
    LogLength, Plan, RESERVE_FILE, ReserveDemand, ReserveSync, Segment, SpacePool, Unprepared, prepare,
};

/// Larger segments may add at most this fraction of the volume to the reserve.
const VOLUME_FRACTION: u64 = 32;

impl SegmentManager {
    /// Prepares the segment that the commit path requested, failing over if necessary.
    pub(super) fn prepare_requested(
        &self,
        id: SegmentId,
        first_lsn: Lsn,
        wanted: Wanted,
    ) -> Result<Arc<Segment>> {
        // Try to fail back to the primary at each new segment, unless the log probes its
        // directories: it then fails back after a successful probe.
        if wanted != Wanted::From(SpacePool::Reserve) && !self.probes_directories() {
            self.try_fail_back();
        }
        let mut prepared = self
            .with_failover(id, Retry::WhileBothStall, |id| self.prepare_and_record(id, first_lsn, wanted));
        reset_timeouts();
        let pool = match wanted {
            Wanted::From(pool) => pool,
            // A disk without space for this segment need not be full for other batches.
            Wanted::Oversized { batch } => {
                return prepared.map_err(|e| e.needing_space(self.space_for_oversized(batch)));
            }
        };
        if prepared.as_ref().is_err_and(Error::is_full) {
            self.preallocator.note_disk_full();
            self.note_refusal();
            // The next attempt refills the reserve, and asks for the smallest segment that fits.
            let needed = self.reserve.missing() + DATA_START + self.next_capacity(first_lsn);
            prepared = prepared.map_err(|full| full.needing_space(needed));
        }
        if pool == SpacePool::Ordinary {
            self.monitor.note_segment(prepared.as_ref().err());
        }
        if prepared.as_ref().is_err_and(Error::is_full) {
            self.progress.forget_batches();
            self.errors.record(&self.reserve.sync(&self.monitor.background));
        }
        prepared
    }

    /// Returns a prepared segment that the superblock records. A segment whose superblock update
    /// failed earlier is used if it fits; otherwise a new one is created.
    fn prepare_and_record(&self, mut id: SegmentId, first_lsn: Lsn, wanted: Wanted) -> Result<Arc<Segment>> {
        let wants_oversized = matches!(wanted, Wanted::Oversized { .. });
        let segment = loop {
            match self.preallocator.unrecorded(first_lsn) {
                Some(Unrecorded::Usable(segment)) if self.is_oversized(&segment) == wants_oversized => {
                    break segment;
                }
                Some(Unrecorded::Usable(unusable) | Unrecorded::Unusable(unusable)) => {
                    self.discard_segment(&unusable)?;
                    self.preallocator.clear_unrecorded();
                }
                None => {}
            }
            let segment = Arc::new(self.create_wanted(id, first_lsn, wanted)?);
            if self.append_to_chain(&segment) {
                self.preallocator.set_unrecorded(&segment);
                break segment;
            }
            id = self.jobs.next_id();
        };
        self.record_prepared(&segment)?;
        self.counters.segments_prepared.add(1);
        Ok(segment)
    }

    /// Appends a new segment to the chain of prepared segments. If another thread prepared one
    /// first, schedules the file for deletion and returns `false`: the caller must start over.
    pub(super) fn append_to_chain(&self, segment: &Segment) -> bool {
        let is_appended = self.preallocator.try_append(segment);
        if !is_appended {
            self.recycler.discard_unused(segment);
        }
        is_appended
    }

    /// Records a prepared segment in the superblock, along with the newest segment that has a block
    /// and the end of that segment's predecessor, up to which the log is known to be durable.
    pub(super) fn record_prepared(&self, segment: &Arc<Segment>) -> Result<()> {
        let started = self.table.newest_with_a_block();
        let mut superblock = self.superblock.lock();
        if self.dirs.attachable().is_some_and(|pair| !pair.contains(&segment.path)) {
            return Err(Error::internal("the standby was removed while a segment was being created in it"));
        }
        let record = |sb: &mut Superblock| {
            // If a later segment is already recorded, it links back to `segment`, so recovery finds
            // both.
            if sb.ready.is_none_or(|(id, _)| id < segment.id()) {
                sb.ready = Some((segment.id(), segment.first_lsn()));
            }
            if let Some((newest, start)) = started {
                sb.newest = sb.newest.max(Some(newest));
                if let Some(start) = start {
                    sb.durable = sb.durable.max(start);
                }
            }
        };
        match segment.generation.before {
            None => self.record_in_superblock(&mut superblock, record)?,
            Some(_) => self.update_superblock(&mut superblock, record)?,
        }
        self.preallocator.mark_recorded(segment);
        Ok(())
    }

    /// Discards a prepared segment that has no block. Its file is deleted later, and only once the
    /// superblock no longer refers to it, directly or through a later prepared segment: if such a
    /// file is missing, recovery must assume that it held acknowledged blocks.
    pub(super) fn discard_segment(&self, segment: &Arc<Segment>) -> Result<()> {
        let Discard::RollBackTo(previous) = self.preallocator.begin_discard(segment) else { return Ok(()) };
        self.update_superblock(&mut self.superblock.lock(), |sb| {
            self.record_progress(sb);
            if sb.ready.is_none_or(|(id, _)| id == segment.id()) {
                sb.ready = previous;
            }
        })?;
        if self.preallocator.finish_discard(segment) {
            self.recycler.discard_unused(segment);
        }
        Ok(())
    }

    pub(super) fn is_oversized(&self, segment: &Segment) -> bool {
        segment.pool == SpacePool::Ordinary && self.options.is_oversized(segment.generation.capacity)
    }

    fn create_wanted(&self, id: SegmentId, first_lsn: Lsn, wanted: Wanted) -> Result<Segment> {
        match wanted {
            Wanted::From(SpacePool::Ordinary) => match self.create_ordinary(id, first_lsn) {
                Err(e) if e.is_full() && self.recycler.shrink_pool() => {
                    self.create_ordinary(self.jobs.next_id(), first_lsn)
                }
                created => created,
            },
            Wanted::From(SpacePool::Reserve) => self.create_from_reserve(id, first_lsn),
            Wanted::Oversized { batch } => self.create_oversized(id, first_lsn, batch),
        }
    }

    pub(super) fn space_for_oversized(&self, batch: u64) -> u64 {
        self.reserve.missing() + DATA_START + oversized_capacity(batch, &self.options)
    }

    /// The most space that a new file can get.
    pub(super) fn free_space(&self) -> u64 {
        let disk = self.dirs.active_disk();
        disk.free_space().unwrap_or(u64::MAX).saturating_add(disk.privileged_space())
    }

    /// Creates the segment of an oversized batch in a new file. It is not zero-filled, which would
    /// double the bytes written to save time in a few syncs.
    fn create_oversized(&self, id: SegmentId, first_lsn: Lsn, batch: u64) -> Result<Segment> {
        let _span = span!(DEBUG, "prepare", segment = id.get());
        self.errors.record(&self.recycler.delete_obsolete(&self.monitor.background));
        let capacity = oversized_capacity(batch, &self.options);
        // A hopeless attempt would cost the spare files, and fill the disk for a moment.
        if self.free_space().saturating_add(self.recycler.bytes()) < DATA_START + capacity {
            let disk = self.dirs.active_disk();
            return Err(Error::io("allocate a segment in", disk.path(), ErrorKind::StorageFull.into()));
        }
        self.replenish_reserve(first_lsn, self.next_capacity(first_lsn), ReserveSync::Now)?;
        let plan = Plan { id, first_lsn, fill: false, ..self.plan(capacity, SpacePool::Ordinary) };
        let segment = match self.create_new_file(&plan) {
            Err(e) if e.is_full() && self.recycler.delete_all() => {
                self.create_new_file(&Plan { id: self.jobs.next_id(), ..plan })?
            }
            created => created?,
        };
        self.preallocator.note_oversized();
        Ok(segment)
    }

    fn create_ordinary(&self, id: SegmentId, first_lsn: Lsn) -> Result<Segment> {
        let _span = span!(DEBUG, "prepare", segment = id.get());
        // Obsolete files may be filling the disk. Failing to delete them is no reason to stop.
        self.errors.record(&self.recycler.delete_obsolete(&self.monitor.background));
        let capacity = self.next_capacity(first_lsn);
        self.progress.set_in_use(self.preallocator.current_capacity());
        let is_urgent = self.preallocator.take_urgent();
        if !is_urgent {
            self.wait_for_first_block();
        }
        if !is_urgent || self.table.oldest().is_none() {
            self.replenish_reserve(first_lsn, capacity, ReserveSync::Now)?;
        }
        // The reserve may have grown without a sync, for new groups or with the first segment.
        if !is_urgent && self.table.oldest().is_some() {
            self.errors.record(&self.reserve.sync(&self.monitor.background));
        }
        let mut plan = Plan { id, first_lsn, fill: !is_urgent, ..self.plan(capacity, SpacePool::Ordinary) };
        while let Some(recycled) = self.recycler.take() {
            plan.recycles_filled = recycled.is_filled();
            match self.create_in(&self.dirs.active_disk(), &plan, Some(recycled.name())) {
                // The recycled file was too short and could not be extended. It has been deleted,
                // which frees space for the next attempt. That attempt needs a new id, and so a new
                // file name, in case the deletion failed and is still pending.
                Err(e) if e.is_full() => plan.id = self.jobs.next_id(),
                // Someone has deleted the recycled file since the directory was last listed.
                Err(Error::Io { op: "rename", source, .. }) if source.kind() == ErrorKind::NotFound => {
                    plan.id = self.jobs.next_id();
                }
                created => {
                    let segment = created?;
                    self.preallocator.note_created(capacity);
                    self.counters.segments_recycled.add(u64::from(segment.generation.recycled));
                    return Ok(segment);
                }
            }
        }
        let segment = self.create_new_file(&plan)?;
        self.preallocator.note_created(capacity);
        Ok(segment)
    }

    fn create_from_reserve(&self, id: SegmentId, first_lsn: Lsn) -> Result<Segment> {
        let align = u64::from(self.options.block_align);
        let block = align_up(BLOCK_HEADER as u64 + self.progress.largest_batch(), align);
        // Footers that were written just now may have freed the unused end of an earlier segment
        // made from the reserve. Return that space to the reserve first.
        self.try_refill_reserve(first_lsn)?;
        self.unshare_superblock()?;
        let ordinary = self.largest_capacity(self.next_capacity(first_lsn));
        self.reserve.consume(block, ordinary, &self.monitor.background, |disk, bytes| {
            let plan = self.plan((bytes - DATA_START) & !(align - 1), SpacePool::Reserve);
            self.reserve.note_segment(first_lsn, plan.capacity);
            self.create_in(disk, &Plan { id, first_lsn, ..plan }, Some(RESERVE_FILE))
        })
    }

    /// Creates a segment in a new file in the active directory. If something else has created a
    /// file of that name since the log was opened, leaves it alone and tries the next id.
    pub(super) fn create_new_file(&self, plan: &Plan) -> Result<Segment> {
        const ATTEMPTS: usize = 16;
        let mut plan = *plan;
        for _ in 1..ATTEMPTS {
            match self.create_in(&self.dirs.active_disk(), &plan, None) {
                Err(Error::Io { op: "create", source, .. }) if source.kind() == ErrorKind::AlreadyExists => {
                    plan.id = self.jobs.next_id();
                }
                created => return created,
            }
        }
        self.create_in(&self.dirs.active_disk(), &plan, None)
    }

    fn create_in(&self, disk: &Arc<dyn Disk>, plan: &Plan, recycled: Option<&str>) -> Result<Segment> {
        // Each segment links to the one prepared before it, and has a higher id.
        let before = self.preallocator.last();
        let id = if Some(plan.id) > before { plan.id } else { self.jobs.next_id() };
        let plan = &Plan { id, before, ..*plan };
        prepare(disk, plan, recycled, &self.progress, &self.monitor.background).map_err(
            |Unprepared { error, left }| {
                // If the reserve file still exists, it remains the reserve.
                self.recycler.discard_files(left.into_iter().filter(|(name, _)| name != RESERVE_FILE));
                error
            },
        )
    }

    /// The parameters of a new segment. The caller sets `id` and `first_lsn`.
    pub(super) fn plan(&self, capacity: u64, pool: SpacePool) -> Plan {
        Plan {
            version: self.version(),
            uuid: self.uuid(),
            id: SegmentId::default(),
            before: self.preallocator.last(),
            first_lsn: Lsn::ZERO,
            capacity,
            block_align: self.options.block_align,
            salt: random_u64(),
            read_mode: self.options.read_mode(),
            pool,
            fill: true,
            recycles_filled: false,
        }
    }

    /// Waits briefly until a new log's first block is durable. That block triggers the request for
    /// the second segment, and would otherwise queue at the device behind the zero-fill.
    fn wait_for_first_block(&self) {
        const MAX_WAIT: Duration = Duration::from_millis(10);
        let deadline = Instant::now() + MAX_WAIT;
        while self.table.oldest().is_none() && !self.progress.is_urgent() && !has_passed(deadline) {
            thread::sleep(MAX_WAIT / 20);
        }
    }

    /// The length of a log that ends at `end`.
    fn log_len(&self, end: Lsn) -> u64 {
        self.table.oldest().and_then(|oldest| end.distance_from(oldest.first_lsn())).unwrap_or(0)
    }

    /// The capacity for the segment that starts at `first_lsn`.
    pub(super) fn next_capacity(&self, first_lsn: Lsn) -> u64 {
        // Larger ordinary segments would not lower the number of oversized ones.
        let log_len = self.log_len(first_lsn).saturating_sub(self.oversized_len());
        let demand = Demand::new(log_len, self.progress.largest_batch(), self.progress.block_len());
        let mut capacity = self.preallocator.next_capacity(&demand, &self.options);
        loop {
            let size = DATA_START + capacity;
            let half = demand.at_most(size.next_power_of_two() / 2);
            let smaller = self.preallocator.next_capacity(&half, &self.options);
            if smaller >= capacity || self.can_afford(first_lsn, size) {
                return capacity;
            }
            capacity = smaller;
        }
    }

    /// The total capacity of the oversized segments, including those without a durable block.
    fn oversized_len(&self) -> u64 {
        let len =
            |segment: &Arc<Segment>| if self.is_oversized(segment) { segment.generation.capacity } else { 0 };
        self.table.sum(len) + self.preallocator.segments().iter().map(len).sum::<u64>()
    }

    /// Larger segments can need a larger reserve, which must not take much of a small volume.
    fn can_afford(&self, first_lsn: Lsn, size: u64) -> bool {
        // With a fixed length of the log, the answer does not change as the volume fills up.
        let headroom = |segment| self.headroom(0, segment, LogLength::Planned(4 * size));
        let added = headroom(size).saturating_sub(headroom(self.options.first_size));
        let free = || self.dirs.active_disk().free_space().unwrap_or(u64::MAX);
        added == 0 || added <= free().saturating_add(self.log_len(first_lsn)) / VOLUME_FRACTION
    }

    /// The size of the largest segment for which the reserve provides. A log can have larger ones
    /// than it can afford, from before it had its groups. The limit does not depend on the free
    /// space, so that the reserve keeps its size when another program fills the disk.
    fn largest_affordable_segment(&self, capacity: u64) -> u64 {
        const ON_ANY_VOLUME: u64 = 4 << 20;
        let largest = self.table.largest().max(DATA_START + capacity);
        if largest <= ON_ANY_VOLUME || self.summarizer.is_none() {
            return largest;
        }
        let volume = self.dirs.active_disk().volume_size().unwrap_or(u64::MAX);
        largest.min(ON_ANY_VOLUME + volume / VOLUME_FRACTION)
    }

    /// The bytes that the layer above adds to a reserve of `base` bytes, for segments of this size.
    fn headroom(&self, base: u64, segment: u64, log_len: LogLength) -> u64 {
        let Some(layer) = &self.summarizer else { return 0 };
        layer.reserve_headroom(ReserveDemand { base, segment, max_batch: self.options.max_body, log_len })
    }

    /// The larger capacity of the current segment and the next ordinary one.
    fn largest_capacity(&self, next_capacity: u64) -> u64 {
        // A piece of a large reserve can exceed the size of a segment, but its batches cannot.
        self.preallocator.current_capacity().min(self.options.capacity).max(next_capacity)
    }

    /// Restores the reserve, deleting recycled files if their space is needed. Recovery may need
    /// the reserve to rewrite the tail of the newest segment, so the largest possible tail
    /// determines the reserve's size.
    pub(super) fn replenish_reserve(
        &self,
        next_start: Lsn,
        next_capacity: u64,
        sync: ReserveSync,
    ) -> Result<()> {
        let tracker = &self.monitor.background;
        let largest = self.largest_capacity(next_capacity);
        let was_full = self.preallocator.was_disk_full();
        // A disk that is full after two segments could hold no log beside the reserve of a long
        // one, or of larger segments.
        let present = self.log_len(next_start);
        let is_short = was_full && present <= 2 * largest;
        let log_len =
            if is_short { LogLength::Present(present) } else { LogLength::Planned(present + next_capacity) };
        let base = DATA_START + largest.min(self.options.most_rewritten);
        let mut wanted = base + self.headroom(base, self.largest_affordable_segment(largest), log_len);
        // Any other full disk gets back only the headroom that the groups no longer need. The base
        // does not follow the segments as they get smaller, because snapshots borrow from it.
        if was_full && !is_short {
            let most = DATA_START + self.options.capacity.min(self.options.most_rewritten);
            let earlier_base = self.table.largest().min(most).max(base);
            wanted = self.reserve.bytes().clamp(wanted, wanted + earlier_base - base);
        }
        // A new log syncs its directory soon anyway.
        let syncs_later = || sync == ReserveSync::ByCaller || self.table.oldest().is_none();
        self.reserve
            .replenish(wanted, was_full, tracker, syncs_later, || self.recycler.delete_one_pooled(tracker))
    }
}
