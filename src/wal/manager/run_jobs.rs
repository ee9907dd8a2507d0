//! The segment manager's side of [`SegmentSource`]: accepts requests from the commit path, runs the
//! background jobs, and writes the final superblock at close.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use super::SegmentManager;
use super::jobs::{Job, Wanted, Work};
use super::recycle_pool::SMALL_SPARES;
use crate::error::{Error, Result};
use crate::format::PAGE;
use crate::format::superblock::Superblock;
use crate::io::{Dirs, Side};
use crate::lsn::{Lsn, SegmentId};
use crate::util::sync::MutexGuard;
use crate::util::trace::{event, span};
use crate::wal::segment::{
    SealInput, Segment, SegmentReader, SegmentSource, SpacePool, Summary, Tip, is_footer_space_pinned, seal,
};

impl SegmentSource for SegmentManager {
    fn request(&self, first_lsn: Lsn, pool: SpacePool) {
        self.jobs.request_segment(first_lsn, Wanted::From(pool));
    }

    fn request_oversized(&self, first_lsn: Lsn, batch: u64) {
        self.jobs.request_segment(first_lsn, Wanted::Oversized { batch });
    }

    fn started(&self, segment: &Arc<Segment>, predecessor: Tip) {
        event!(debug, segment = segment.id().get(), first_lsn = segment.first_lsn().get(), "segment started");
        let Tip { end, digest, .. } = predecessor;
        self.table.push(Arc::clone(segment), end);
        self.measure_skipped_lsns();
        self.recycler.note_segment_started();
        let unlinked = self.preallocator.mark_started(segment.id());
        unlinked.iter().for_each(|segment| self.recycler.discard_unused(segment));
        let has_obsolete = self.discard_block_copies(segment) || !unlinked.is_empty();
        let mut record_start = Some(Job::RecordStart { newest: segment.id(), durable: end });
        if predecessor.segment.is_none() && self.can_defer_first_start(segment) {
            record_start.take().into_iter().for_each(|job| self.jobs.defer(job));
        }
        let jobs = [
            record_start,
            predecessor.segment.map(|id| Job::WriteFooter { id, end, digest }),
            has_obsolete.then_some(Job::DeleteObsolete),
        ];
        self.jobs.push(jobs.into_iter().flatten());
    }

    fn note_idle(&self) {
        self.durable_mark.note_idle();
        // With a standby, the deferred jobs are footers, which wait for their disk to recover.
        if self.dirs.pair().is_none() {
            self.jobs.retry_all_deferred();
        }
    }

    fn pause_preallocation(&self) -> MutexGuard<'_, ()> {
        // Cut short the zero-fill of a segment that is being prepared.
        self.progress.set_urgent(true);
        self.preallocator.exclusive()
    }

    fn reclaim_space(&self) -> bool {
        self.free_space_for_block()
    }

    fn is_plain(&self) -> bool {
        !self.has_higher_layer()
    }

    fn is_reserve_whole(&self) -> bool {
        self.reserve.is_whole()
    }

    fn space_for_segment(&self) -> u64 {
        self.reserve.missing() + self.options.first_size
    }

    fn request_refill(&self, end: Lsn) {
        self.jobs.request_refill(end);
    }

    fn fail_over(&self, failed: &Arc<Segment>, first_lsn: Lsn) -> Option<Result<Arc<Segment>>> {
        self.replace_segment(failed, first_lsn)
    }

    fn save_last_block(&self, tip: Tip) {
        self.errors.record(&self.copy_last_block(tip));
    }

    fn is_degraded(&self) -> bool {
        self.dirs.pair().is_some_and(|pair| pair.active() == Side::Standby || self.standby_failed().is_some())
    }

    fn take_failback(&self) -> bool {
        self.standby.take_failback()
    }

    fn discard(&self, segment: Arc<Segment>) {
        self.errors.record(&self.discard_segment(&segment));
    }

    fn discard_later(&self, segments: Vec<Arc<Segment>>) {
        self.jobs.add_discards(segments);
    }

    fn watch_for_stalls(&self) {
        self.jobs.watch_for_stalls();
    }

    fn request_durable_mark(&self) {
        self.durable_mark.request();
    }

    fn request_file_check(&self) {
        self.file_check.request_listing();
        self.jobs.request_file_check();
    }

    fn has_work(&self) -> bool {
        !self.jobs.is_empty()
    }

    fn work(&self, offer: &dyn Fn(Result<Arc<Segment>>)) -> Result<()> {
        // In a log without threads, another caller may have done the work in the meantime.
        let Some(work) = self.jobs.take() else { return Ok(()) };
        match work {
            Work::CheckFiles => {
                self.check_files().inspect_err(|_| self.abandon_files())?;
                self.record_durable_lsn();
                self.probe_inactive_dir();
            }
            Work::Prepare(id, first_lsn, wanted) => {
                self.check_files_before_preparing().inspect_err(|_| self.abandon_files())?;
                self.errors.record(&self.free_backlog_if_short_of_space());
                if let Wanted::Oversized { batch } = wanted {
                    self.errors.record(&self.free_backlog_for(self.space_for_oversized(batch)));
                }
                let exclusive = self.preallocator.exclusive();
                self.jobs.take_discards().into_iter().for_each(|segment| self.discard(segment));
                let prepared = self.prepare_requested(id, first_lsn, wanted);
                self.errors.record(&prepared);
                // Of the footers that could not be written earlier, retry only one for each
                // prepared segment, because the footer's disk may still be unhealthy. This precedes
                // the offer, or it could pick up the job that this segment's first block defers.
                self.jobs.retry_one_deferred();
                offer(prepared.clone());
                drop(exclusive);
                self.progress.set_urgent(false);
                self.report_prepared(&prepared);
                self.record_durable_lsn();
                self.probe_inactive_dir();
            }
            Work::Job(job) if self.would_stall(&job) => self.jobs.defer(job),
            Work::Job(job) => {
                let done = self.run_job(&job);
                self.errors.record(&done);
                self.errors.report(&done);
                if done.is_err() && self.dirs.pair().is_some() && matches!(job, Job::WriteFooter { .. }) {
                    self.jobs.defer(job);
                }
            }
        }
        Ok(())
    }

    fn wait_for_work(&self) -> bool {
        self.jobs.wait(&self.recycler, &self.monitor)
    }

    fn stop(&self) {
        self.jobs.stop(|| self.progress.set_urgent(true));
    }
}

impl SegmentManager {
    /// Requests a footer for a sealed segment that recovery found without one.
    pub(crate) fn request_footer(&self, id: SegmentId, end: Lsn, digest: u32) {
        self.jobs.push([Job::WriteFooter { id, end, digest }]);
    }

    /// Waits for the queued jobs, but only briefly, because their disk may stall. A log without
    /// threads has none queued after a commit.
    pub(crate) fn wait_for_jobs(&self) {
        const MAX_WAIT: Duration = Duration::from_secs(1);
        if self.options.threads {
            let (_done, is_done) = channel();
            self.jobs.push([Job::Notify { _done }]);
            let _done_or_timed_out = is_done.recv_timeout(MAX_WAIT);
        }
    }

    /// Writes the final superblock. Call it after the commit path has closed and synced everything.
    pub(crate) fn finish(&self) -> Result<()> {
        self.check_files()?;
        self.errors.record(&self.delete_unused_oversized());
        let mut superblock = self.superblock.lock();
        let finished = self.record_in_superblock(&mut superblock, |sb| {
            self.record_progress(sb);
            // The prepared segment will never be used.
            sb.ready = None;
            if let Some(other) = &mut sb.other {
                other.is_unused = other.is_unused || self.is_standby_unused();
            }
        });
        // Update the superblock of an unused standby too. It records the primary's sequence number,
        // by which an open detects that the primary was replaced with an older copy.
        if finished.is_ok()
            && self.dirs.pair().is_some_and(|pair| !pair.is_stalled(superblock.side().other()))
        {
            // Give the standby's disk the background timeout, which is longer than a commit's. The
            // close succeeds even if this update fails.
            self.progress.set_urgent(false);
            self.errors.record(&superblock.update_inactive_copy());
        }
        // An update with one sync permits no deletion, but such a new log has no spare files.
        let may_delete = finished.is_ok() && !superblock.is_new();
        drop(superblock);
        if may_delete && self.frees_large_files && self.can_replace_spare_files() {
            self.errors.record(&self.delete_spare_files());
        }
        self.monitor.report_resumed();
        finished
    }

    /// Deletes the segment that was prepared for an oversized batch which never returned.
    fn delete_unused_oversized(&self) -> Result<()> {
        // With a standby, a write that timed out may have put a block into the file.
        if self.dirs.pair().is_some() {
            return Ok(());
        }
        for segment in self.preallocator.segments().iter().filter(|segment| self.is_oversized(segment)) {
            self.discard_segment(segment)?;
            self.recycler.delete_obsolete(&self.monitor.background)?;
        }
        Ok(())
    }

    /// Whether the disk has space for as many files again. Otherwise the program that is filling it
    /// could take their space, and the log could not append after the next open.
    fn can_replace_spare_files(&self) -> bool {
        let prepared: u64 = self.preallocator.segments().iter().map(|segment| segment.file_bytes()).sum();
        self.dirs.disk().free_space().is_ok_and(|free| free >= prepared + self.recycler.bytes())
    }

    /// Deletes the spare files of a closed log, except those that are small beside its segments.
    /// The superblock must no longer record a prepared segment.
    fn delete_spare_files(&self) -> Result<()> {
        const FRACTION_OF_LOG: u64 = 4;
        let live: u64 = self.table.all().iter().map(|segment| segment.file_bytes()).sum();
        let mut allowed = SMALL_SPARES.max(live / FRACTION_OF_LOG);
        for segment in self.preallocator.segments() {
            match allowed.checked_sub(segment.file_bytes()) {
                Some(rest) => allowed = rest,
                // With a standby, a write that timed out may have put a block into the file. Only
                // recovery knows in which order such files may go.
                None if self.dirs.pair().is_some() => allowed = 0,
                None => self.recycler.discard_unused(&segment),
            }
        }
        self.preallocator.clear();
        self.recycler.shrink_pool_to_bytes(allowed);
        self.recycler.delete_obsolete(&self.monitor.background)
    }

    /// Whether these directories are this log's, even if they were renamed, or if a repair or a
    /// restore has replaced its files.
    pub(crate) fn is_in(&self, dirs: &Dirs) -> bool {
        let has_same_path = self.dirs.at(Side::Primary).path() == dirs.at(Side::Primary).path();
        has_same_path || self.superblock.check_not_replaced(dirs).is_ok()
    }

    /// Closes and unmaps the files of a closed log. A segment that is being read stays mapped.
    pub(crate) fn release_files(&self) {
        self.preallocator.clear();
        self.table.unmap_all();
        for segment in self.table.all() {
            self.files.adopt(&segment.file, &segment.name);
            if let (Some(summarizer), Some(footer)) = (&self.summarizer, segment.footer()) {
                summarizer.summary_moved(segment.id(), &footer.summary);
            }
        }
        self.files.disable();
    }

    /// Updates `sb` with the durable LSN and the newest segment that has a durable block.
    pub(super) fn record_progress(&self, sb: &mut Superblock) {
        let newest = self.table.newest_with_a_block().map(|(id, _)| id);
        sb.durable = sb.durable.max(self.progress.durable());
        sb.newest = sb.newest.max(newest);
    }

    /// Whether recording the start of the log's first segment can wait until the log falls idle,
    /// prepares its second segment, or closes. The last two update the superblock anyway. A log
    /// without threads never notices that it is idle.
    fn can_defer_first_start(&self, segment: &Segment) -> bool {
        self.options.threads && self.dirs.pair().is_none() && self.preallocator.last() == Some(segment.id())
    }

    /// Stops all work on the files, because the directory no longer holds this log.
    fn abandon_files(&self) {
        self.jobs.cancel_queued();
        self.recycler.forget_all();
    }

    fn report_prepared(&self, prepared: &Result<Arc<Segment>>) {
        self.errors.report(prepared);
        if let Ok(segment) = prepared {
            let recycled = segment.generation.recycled && segment.pool == SpacePool::Ordinary;
            self.options.observed.notify(|o| o.prepared(segment.id(), recycled));
        }
    }

    /// Whether the job would block on a stalled disk. Writing a footer reads the whole segment, and
    /// reads have no timeout.
    fn would_stall(&self, job: &Job) -> bool {
        let Job::WriteFooter { id, .. } = *job else { return false };
        let segment = self.table.get(id).filter(|segment| segment.footer().is_none());
        self.dirs.pair().zip(segment).is_some_and(|(pair, segment)| {
            pair.is_stalled(pair.side_of(&segment.path)) || !self.prefetch(&segment)
        })
    }

    fn run_job(&self, job: &Job) -> Result<()> {
        match *job {
            Job::DeleteObsolete => self.recycler.delete_obsolete(&self.monitor.background),
            Job::RefillReserve { end } => self.refill_for_prepared_segments(end),
            Job::RecordStart { newest, durable } => {
                self.record_in_superblock(&mut self.superblock.lock(), |sb| {
                    sb.newest = sb.newest.max(Some(newest));
                    sb.durable = sb.durable.max(durable);
                })
            }
            Job::WriteFooter { id, end, digest } => self.write_footer(id, end, digest),
            Job::Notify { .. } => Ok(()),
        }
    }

    fn write_footer(&self, id: SegmentId, end: Lsn, digest: u32) -> Result<()> {
        // Skip a released segment: its file may already be reused. A release after this check is
        // harmless, because only this thread reuses files.
        let Some(segment) = self.table.get(id).filter(|s| s.footer().is_none()) else { return Ok(()) };
        if is_footer_space_pinned(&segment, end)? {
            self.jobs.defer(Job::WriteFooter { id, end, digest });
            return Ok(());
        }
        let _span = span!(DEBUG, "seal", segment = id.get());
        self.table.map_for_reading(&segment);
        let reader = SegmentReader::new(Arc::clone(&segment), end, self.options.decoder.clone());
        let (blocks, records) = match reader.count() {
            // An archiver copies a corrupt segment only with its footer.
            Err(Error::Corruption(c)) if c.lsns.start < self.superblock().covered() => (0, 0),
            counts => counts?,
        };
        let mut summary = match &self.summarizer {
            Some(summarizer) => summarizer.summarize(&reader, records)?,
            None => Summary::default(),
        };
        if self.needs_unused_end(&segment, end) && summary.head.len() + summary.body.len() > PAGE {
            summary = Summary::default();
        }
        let input = SealInput { end, digest, records, blocks };
        seal(
            &segment,
            &input,
            &reader.encrypt_summary(&summary)?,
            self.options.read_mode(),
            &self.monitor.background,
        )?;
        self.counters.segments_sealed.add(1);
        if let (Some(summarizer), Some(summary)) = (&self.summarizer, reader.summary_head()) {
            summarizer.sealed(id, &summary);
        }
        self.options.observed.notify(|o| o.sealed(id));
        // The footer has cut off the segment's unused end, which another program could take.
        if self.monitor.is_full() {
            self.refill_reserve(end.max(self.progress.durable()));
        }
        Ok(())
    }

    /// Gives the free space to the reserve before a footer can take it. Returns whether the
    /// reserve also needs the segment's unused end, as it does after an interrupted purge. A large
    /// summary is then left out, and an open reads the segment's records instead.
    fn needs_unused_end(&self, segment: &Segment, end: Lsn) -> bool {
        if self.summarizer.is_none() || self.reserve.is_whole() {
            return false;
        }
        self.errors.record(&self.refill_for_prepared_segments(end.max(self.progress.durable())));
        let unused = segment.limit().distance_from(end).unwrap_or(0);
        self.reserve.lacks_space() && unused > segment.generation.capacity / 8
    }
}
