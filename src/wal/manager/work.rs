//! Carries out the jobs: the segment manager as the commit path sees it.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use parking_lot::MutexGuard;

use super::jobs::{Job, Jobs, Work};
use super::recycler::Surplus;
use super::segment_manager::SegmentManager;
use crate::error::Result;
use crate::io::Side;
use crate::lsn::{Lsn, SegmentId};
use crate::util::sync;
use crate::util::trace::{event, span};
use crate::wal::segment::{SealInput, Segment, SegmentReader, SegmentSource, SpacePool, Summary, Tip, seal};

impl SegmentSource for SegmentManager {
    fn request(&self, first_lsn: Lsn, pool: SpacePool) {
        self.jobs.lock().prepare = Some((first_lsn, pool));
        self.work.notify_all();
    }

    fn started(&self, segment: &Arc<Segment>, predecessor: Tip) {
        event!(debug, segment = segment.id().get(), first_lsn = segment.first_lsn().get(), "segment started");
        self.table.push(Arc::clone(segment), predecessor.end);
        self.spares.lock().note_start();
        let mut ready = self.ready.lock();
        ready.named.retain(|ready| ready.id() != segment.id());
        // No name leads to them any more.
        let left = std::mem::take(&mut ready.left);
        drop(ready);
        let has_left = !left.is_empty();
        self.surplus.lock().extend(left.into_iter().map(|s| Surplus::unused(s.name.clone(), s.file_bytes())));
        let mut jobs = self.jobs.lock();
        jobs.queue.push_back(Job::Started { newest: segment.id(), durable: predecessor.end });
        if let Some(id) = predecessor.segment {
            jobs.queue.push_back(Job::Seal { id, end: predecessor.end, digest: predecessor.digest });
        }
        if has_left {
            jobs.queue.push_back(Job::RemoveSurplus);
        }
        drop(jobs);
        self.work.notify_all();
    }

    fn pause_preallocation(&self) -> sync::MutexGuard<'_, ()> {
        // The segment that is being made need not be filled.
        self.progress.set_hurry(true);
        self.room.lock()
    }

    fn reclaim_space(&self) -> bool {
        let gave = self.give_up_files();
        if gave {
            // Releases need it, and they come when all room is used.
            self.note(&self.superblock.lock().write_again());
        }
        gave
    }

    fn fail_over(&self, left: &Arc<Segment>, first_lsn: Lsn) -> Option<Result<Arc<Segment>>> {
        self.fail_over_from(left, first_lsn)
    }

    fn is_degraded(&self) -> bool {
        self.pair().is_some_and(|pair| pair.here() == Side::Standby) || self.standby_failed().is_some()
    }

    fn take_failback(&self) -> bool {
        self.has_returned.load(Ordering::Relaxed) && self.has_returned.swap(false, Ordering::Relaxed)
    }

    fn discard(&self, segment: Arc<Segment>) {
        self.note(&self.give_up_segment(&segment));
    }

    fn discard_later(&self, segments: Vec<Arc<Segment>>) {
        self.jobs.lock().given_up.extend(segments);
    }

    fn watch_for_stalls(&self) {
        let mut jobs = self.jobs.lock();
        if jobs.asleep {
            jobs.watch = true;
            self.work.notify_all();
        }
    }

    fn request_file_check(&self) {
        self.jobs.lock().check = true;
        self.work.notify_all();
    }

    fn has_work(&self) -> bool {
        !self.jobs.lock().is_empty()
    }

    fn work(&self, offer: &dyn Fn(Result<Arc<Segment>>)) -> Result<()> {
        // In a log without threads another caller may have done it in the meantime.
        let Some(work) = self.jobs.lock().take() else { return Ok(()) };
        match work {
            Work::CheckFiles => {
                self.check_files().inspect_err(|_| self.let_go())?;
                self.try_other_directory();
            }
            Work::Prepare(id, first_lsn, pool) => {
                self.check_files().inspect_err(|_| self.let_go())?;
                let room = self.room.lock();
                let given_up = std::mem::take(&mut self.jobs.lock().given_up);
                given_up.into_iter().for_each(|segment| self.discard(segment));
                let made = self.prepare_segment(id, first_lsn, pool);
                self.note(&made);
                offer(made.clone());
                drop(room);
                {
                    // One at a time: its disk may still be sick.
                    let mut jobs = self.jobs.lock();
                    let again = jobs.put_off.pop();
                    jobs.queue.extend(again);
                }
                self.progress.set_hurry(false);
                self.tell_prepared(&made);
                self.try_other_directory();
            }
            // It reads the whole segment, and would wait for the disk.
            Work::Job(job) if self.hangs(&job) => self.jobs.lock().put_off.push(job),
            Work::Job(job) => {
                let done = self.run_job(&job);
                self.note(&done);
                self.tell_failure(&done);
                if done.is_err() && self.pair().is_some() && matches!(job, Job::Seal { .. }) {
                    self.jobs.lock().put_off.push(job);
                }
            }
        }
        Ok(())
    }

    fn wait_for_work(&self) -> bool {
        let mut jobs = self.jobs.lock();
        if jobs.is_empty() {
            if jobs.stop {
                return false;
            }
            self.sleep(&mut jobs);
        }
        true
    }

    fn stop(&self) {
        self.jobs.lock().stop = true;
        self.progress.set_hurry(true);
        self.work.notify_all();
    }
}

impl SegmentManager {
    /// Requests a footer for an ended segment that was found without one.
    pub(crate) fn want_footer(&self, id: SegmentId, end: Lsn, digest: u32) {
        self.jobs.lock().queue.push_back(Job::Seal { id, end, digest });
        self.work.notify_all();
    }

    /// Sleeps until there is a job, or until another party's call may have to be reported.
    fn sleep(&self, jobs: &mut MutexGuard<'_, Jobs>) {
        let unused_from = self.spares.lock().unused_from();
        if unused_from.is_some_and(|from| from <= Instant::now()) {
            let unused = self.spares.lock().shrink();
            self.surplus.lock().extend(unused);
            jobs.queue.push_back(Job::RemoveSurplus);
            return;
        }
        let look = std::mem::take(&mut jobs.watch).then(|| self.monitor.limit());
        match self.monitor.next_check_in().or(look) {
            Some(time) => {
                // Whatever ended the wait, everything is checked again.
                let _timed_out = self.work.wait_for(jobs, time);
            }
            None => {
                jobs.asleep = true;
                match unused_from {
                    Some(from) => drop(self.work.wait_until(jobs, from)),
                    None => self.work.wait(jobs),
                }
                jobs.asleep = false;
            }
        }
    }

    /// The directory no longer holds this log: nothing more may be done to its files.
    fn let_go(&self) {
        self.jobs.lock().queue.clear();
        self.surplus.lock().clear();
        self.spares.lock().forget_missing(&HashSet::new());
    }

    fn tell_prepared(&self, made: &Result<Arc<Segment>>) {
        self.tell_failure(made);
        if let Ok(segment) = made {
            let recycled = segment.generation.recycled && segment.pool == SpacePool::Ordinary;
            self.options.observed.notify(|o| o.prepared(segment.id(), recycled));
        }
    }

    /// Whether the job is about a segment whose disk hangs.
    fn hangs(&self, job: &Job) -> bool {
        let Job::Seal { id, .. } = *job else { return false };
        let segment = self.table.get(id).filter(|segment| segment.footer().is_none());
        self.pair().zip(segment).is_some_and(|(pair, segment)| {
            pair.hangs(pair.side_of(&segment.path)) || !self.answers_reads(&segment)
        })
    }

    fn run_job(&self, job: &Job) -> Result<()> {
        match *job {
            Job::RemoveSurplus => self.remove_surplus(&self.monitor.background),
            Job::Started { newest, durable } => self.write_superblock(&mut self.superblock.lock(), |sb| {
                sb.newest = sb.newest.max(Some(newest));
                sb.durable = sb.durable.max(durable);
            }),
            Job::Seal { id, end, digest } => self.write_footer(id, end, digest),
        }
    }

    fn write_footer(&self, id: SegmentId, end: Lsn, digest: u32) -> Result<()> {
        // If it was released meanwhile, its file may already be in another generation, which only this thread starts.
        let Some(segment) = self.table.get(id).filter(|s| s.footer().is_none()) else { return Ok(()) };
        let _span = span!(DEBUG, "seal", segment = id.get());
        let reader = SegmentReader::new(Arc::clone(&segment), end, self.options.decoder.clone());
        let (blocks, records) = reader.count()?;
        let summary = match &self.summarizer {
            Some(summarizer) => summarizer.summarize(&reader, records)?,
            None => Summary::default(),
        };
        let input = SealInput { end, digest, records, blocks };
        seal(&segment, &input, &summary, self.options.mmap, &self.monitor.background)?;
        self.counters.segments_sealed.add(1);
        if let (Some(summarizer), Some(footer)) = (&self.summarizer, segment.footer()) {
            summarizer.sealed(id, &footer.summary);
        }
        self.options.observed.notify(|o| o.sealed(id));
        Ok(())
    }
}
