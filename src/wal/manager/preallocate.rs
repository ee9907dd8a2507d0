//! Prepares the next segment from a released file, a new file, or the reserve.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::recycler::Surplus;
use super::segment_manager::SegmentManager;
use super::segment_size::Need;
use super::standby::Patience;
use crate::error::{Error, Result};
use crate::format::DATA_START;
use crate::format::superblock::Superblock;
use crate::io::{Disk, reset_timeouts};
use crate::lsn::{Lsn, SegmentId};
use crate::util::mutant::mutant;
use crate::util::trace::span;
use crate::wal::segment::{
    Plan, RESERVE_FILE, Segment, SpacePool, Unprepared, make_reserve, prepare, size_of,
};

impl SegmentManager {
    pub(super) fn prepare_segment(
        &self,
        id: SegmentId,
        first_lsn: Lsn,
        pool: SpacePool,
    ) -> Result<Arc<Segment>> {
        // Otherwise it returns when its first directory was tried.
        if pool == SpacePool::Ordinary && !self.tries_directories() {
            self.try_return();
        }
        let made = self.in_either(id, Patience::None, |id| self.ready_segment(id, first_lsn, pool));
        reset_timeouts();
        if pool == SpacePool::Ordinary {
            self.monitor.note_segment(made.as_ref().err());
        }
        if made.as_ref().is_err_and(Error::is_full) {
            self.progress.forget_batches();
            self.growth.lock().note_full();
        }
        made
    }

    /// A prepared segment, named in the superblock: one that could not be named before, or else a new one.
    fn ready_segment(&self, id: SegmentId, first_lsn: Lsn, pool: SpacePool) -> Result<Arc<Segment>> {
        let mut unnamed = self.ready.lock().unnamed.clone();
        let last = self.ready.lock().last;
        // It would leave a gap between the addresses of two segments, or its number would be too low.
        if let Some(unfit) =
            unnamed.take_if(|segment| segment.first_lsn() != first_lsn || Some(segment.id()) < last)
        {
            self.give_up_segment(&unfit)?;
            self.ready.lock().unnamed = None;
        }
        let segment = match unnamed {
            Some(segment) => segment,
            None => {
                let made = match pool {
                    SpacePool::Ordinary => match self.prepare_ordinary(id, first_lsn) {
                        Err(e) if e.is_full() && self.give_up_spares() => {
                            let id = self.jobs.lock().take_id();
                            self.prepare_ordinary(id, first_lsn)
                        }
                        made => made,
                    },
                    SpacePool::Reserve => self.prepare_from_reserve(id, first_lsn),
                };
                let segment = Arc::new(made?);
                if !self.note_prepared(&segment) {
                    let id = self.jobs.lock().take_id();
                    return self.ready_segment(id, first_lsn, pool);
                }
                self.ready.lock().unnamed = Some(Arc::clone(&segment));
                segment
            }
        };
        self.name_ready(&segment)?;
        self.counters.segments_prepared.add(1);
        Ok(segment)
    }

    /// Names a segment in the superblock, and records what has become of the earlier ones.
    pub(super) fn name_ready(&self, segment: &Arc<Segment>) -> Result<()> {
        let started = self.table.newest_with_a_block();
        let mut superblock = self.superblock.lock();
        if self.dirs.attachable().is_some_and(|pair| !pair.has(&segment.path)) {
            return Err(Error::internal("a segment was made in a standby that was removed meanwhile"));
        }
        let name = |sb: &mut Superblock| {
            // A later one names this one.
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
        mutant!(self.write_superblock(&mut superblock, name)?, ReadyName => ());
        let mut ready = self.ready.lock();
        ready.unnamed = None;
        ready.named.push(Arc::clone(segment));
        Ok(())
    }

    /// Notes a segment that was prepared. `false` if another one was prepared meanwhile, by a commit that has left its disk: this one does not name it, and
    /// must be made again.
    pub(super) fn note_prepared(&self, segment: &Segment) -> bool {
        let mut ready = self.ready.lock();
        let is_next = segment.generation.before == ready.last;
        if is_next {
            ready.last = Some(segment.id());
        }
        drop(ready);
        if !is_next {
            self.surplus.lock().push(Surplus::unused(segment.name.clone(), segment.file_bytes()));
        }
        is_next
    }

    fn prepare(&self, plan: &Plan, recycled: Option<&str>) -> Result<Segment> {
        self.prepare_in(&self.here(), plan, recycled)
    }

    fn prepare_in(&self, disk: &Arc<dyn Disk>, plan: &Plan, recycled: Option<&str>) -> Result<Segment> {
        // Numbers rise, and each segment names the one before it.
        let before = self.ready.lock().last;
        let id = if Some(plan.id) > before { plan.id } else { self.jobs.lock().take_id() };
        let plan = &Plan { id, before, ..*plan };
        prepare(disk, plan, recycled, &self.progress, &self.monitor.background).map_err(
            |Unprepared { error, left }| {
                // What is left of the reserve stays the reserve.
                let left = left.into_iter().filter(|(name, _)| name != RESERVE_FILE);
                self.surplus.lock().extend(left.map(|(name, bytes)| Surplus::unused(name, bytes)));
                error
            },
        )
    }

    /// Like [`SegmentManager::prepare`], with a new file. A name taken since the log was opened is left alone.
    pub(super) fn prepare_new(&self, plan: &Plan) -> Result<Segment> {
        const ATTEMPTS: usize = 16;
        let mut plan = *plan;
        for _ in 1..ATTEMPTS {
            match self.prepare(&plan, None) {
                Err(Error::Io { op: "create", source, .. })
                    if source.kind() == std::io::ErrorKind::AlreadyExists =>
                {
                    plan.id = self.jobs.lock().take_id();
                }
                made => return made,
            }
        }
        self.prepare(&plan, None)
    }

    fn prepare_ordinary(&self, id: SegmentId, first_lsn: Lsn) -> Result<Segment> {
        let _span = span!(DEBUG, "prepare", segment = id.get());
        // Leftover files may be what fills the disk. A failure to remove them is no reason to stop.
        let removed = self.remove_surplus(&self.monitor.background);
        self.note(&removed);
        let capacity = self.capacity_of_next(first_lsn);
        self.progress.set_in_use(self.growth.lock().in_use());
        let is_urgent = std::mem::take(&mut self.ready.lock().is_urgent);
        if !is_urgent {
            self.let_first_block_pass();
        }
        if !is_urgent || self.table.oldest().is_none() {
            self.replenish_reserve(capacity)?;
        }
        let mut plan = Plan { id, first_lsn, fill: !is_urgent, ..self.plan(capacity, SpacePool::Ordinary) };
        while let Some(recycled) = self.take_spare() {
            match self.prepare(&plan, Some(&recycled)) {
                // It was too short, and there was no room for the rest. It is gone, and others can have its room. The name is
                // not used again: if the file could not be removed, that is still to be done.
                Err(e) if e.is_full() => plan.id = self.jobs.lock().take_id(),
                made => {
                    let segment = made?;
                    self.growth.lock().note(capacity);
                    self.counters.segments_recycled.add(u64::from(segment.generation.recycled));
                    return Ok(segment);
                }
            }
        }
        let segment = self.prepare_new(&plan)?;
        self.growth.lock().note(capacity);
        Ok(segment)
    }

    /// The first block of a new log asks for the second segment, and would wait at the device behind its zeros.
    fn let_first_block_pass(&self) {
        const MOST: Duration = Duration::from_millis(10);
        let begun = Instant::now();
        while self.table.oldest().is_none() && !self.progress.is_in_a_hurry() && begun.elapsed() < MOST {
            std::thread::sleep(MOST / 20);
        }
    }

    /// Bytes for blocks in the segment that begins at `first_lsn`.
    fn capacity_of_next(&self, first_lsn: Lsn) -> u64 {
        let oldest = self.table.oldest();
        let need = Need {
            log: oldest.map_or(0, |oldest| first_lsn.distance_from(oldest.first_lsn()).unwrap_or(0)),
            batch: self.progress.largest_batch(),
            block: self.progress.block_len(),
        };
        self.growth.lock().next(&need, &self.options)
    }

    fn prepare_from_reserve(&self, id: SegmentId, first_lsn: Lsn) -> Result<Segment> {
        self.make_room_for_superblock()?;
        let _whole = self.reserve_at_work.lock();
        let (disk, reserve) = self.reserve_here();
        let bytes = reserve.swap(0, Ordering::Relaxed);
        if bytes == 0 {
            let full = std::io::ErrorKind::StorageFull.into();
            return Err(Error::io(
                "use the reserve, which is used up:",
                disk.path().join(RESERVE_FILE),
                full,
            ));
        }
        let align = u64::from(self.options.block_align);
        let plan = self.plan((bytes - DATA_START) & !(align - 1), SpacePool::Reserve);
        self.prepare_in(&disk, &Plan { id, first_lsn, ..plan }, Some(RESERVE_FILE))
    }

    pub(super) fn plan(&self, capacity: u64, pool: SpacePool) -> Plan {
        Plan {
            version: self.version,
            uuid: self.uuid,
            id: SegmentId::default(),
            before: self.ready.lock().last,
            first_lsn: Lsn::ZERO,
            capacity,
            block_align: self.options.block_align,
            salt: mutant!(random_salt(), Salt => 1),
            mmap: self.options.mmap,
            pool,
            fill: true,
        }
    }

    /// On a full disk: frees the room of the files that are kept beyond the least. Returns whether there were any.
    fn give_up_spares(&self) -> bool {
        let given_up = self.spares.lock().shrink();
        let any = !given_up.is_empty();
        self.surplus.lock().extend(given_up);
        any
    }

    fn take_spare(&self) -> Option<String> {
        self.spares.lock().take()
    }

    /// Restores the reserve if necessary, with the space of a spare if it must. An open may need it to write again what is in the newest
    /// segment.
    fn replenish_reserve(&self, next: u64) -> Result<()> {
        let caller = &self.monitor.background;
        let (disk, reserve) = self.reserve_here();
        let growth = self.growth.lock();
        let want = DATA_START + growth.in_use().max(next).min(self.options.most_rewritten);
        if growth.is_tight() && reserve.load(Ordering::Relaxed) > want {
            // It was made for a larger segment, and takes the room of a small one.
            reserve.store(0, Ordering::Relaxed);
        }
        drop(growth);
        while reserve.load(Ordering::Relaxed) < want {
            let whole = self.reserve_at_work.lock();
            // If it fails, there may be none.
            reserve.store(0, Ordering::Relaxed);
            let made = make_reserve(&disk, want, self.table.oldest().is_none(), caller);
            let have = match &made {
                Ok(have) => *have,
                Err(e) if e.is_full() => 0,
                Err(e) => return Err(e.clone()),
            };
            reserve.store(have, Ordering::Relaxed);
            drop(whole);
            if have < want {
                let full = || {
                    Error::io("fill", disk.path().join(RESERVE_FILE), std::io::ErrorKind::StorageFull.into())
                };
                let name = self.take_spare().ok_or_else(|| made.err().unwrap_or_else(full))?;
                let bytes = size_of(&self.disk, &name);
                self.surplus.lock().push(Surplus::unused(name, bytes));
                self.remove_surplus(caller)?;
            }
        }
        Ok(())
    }
}

/// A number not drawn by any earlier generation of any file; from the randomness that the standard library seeds its
/// maps with.
pub(crate) fn random_salt() -> u64 {
    use std::hash::{BuildHasher as _, Hasher as _};
    let mut hasher = std::collections::hash_map::RandomState::new().build_hasher();
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    hasher.write_u128(now.as_nanos());
    hasher.finish()
}
