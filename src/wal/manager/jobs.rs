//! The work queue of the segment manager's thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Instant;

use super::recycler::Recycler;
use crate::lsn::{Lsn, SegmentId};
use crate::util::sync::{Condvar, Mutex};
use crate::wal::segment::{Segment, SpacePool};
use crate::wal::stall_detector::Monitor;

/// With more queued jobs than this, the jobs take priority over preparing the next segment, and
/// commits may have to wait. Without this limit, a log that fills segments faster than their
/// footers are written would have to be scanned in full after a crash. Each rotation queues two
/// jobs.
const MAX_BACKLOG: usize = 4;

/// Background work that no commit waits for.
#[derive(Debug)]
pub(super) enum Job {
    /// Record in the superblock that a segment has its first durable block.
    RecordStart { newest: SegmentId, durable: Lsn },
    /// Delete the obsolete files.
    DeleteObsolete,
    /// Grow the reserve of a log that ends here, as far as there is space.
    RefillReserve { end: Lsn },
    /// Write the footer of a sealed segment whose successor has a durable block.
    WriteFooter { id: SegmentId, end: Lsn, digest: u32 },
    /// Tell a waiting thread that the earlier jobs are done, by dropping the sender.
    Notify { _done: Sender<()> },
}

/// The segment that the commit path has requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// A segment of the size that the manager chooses, with space from this pool.
    From(SpacePool),
    /// A segment for one batch of this many bytes, which no ordinary segment can hold.
    Oversized { batch: u64 },
}

/// The next piece of work.
#[derive(Debug)]
pub(super) enum Work {
    CheckFiles,
    /// Check that the log's files are still in place, then prepare the segment with this id and
    /// first LSN.
    Prepare(SegmentId, Lsn, Wanted),
    Job(Job),
}

/// Pending work, and the counter for segment ids. A commit may be waiting for the next segment, so
/// that has priority unless the backlog exceeds [`MAX_BACKLOG`].
pub(super) struct Jobs {
    queue: Mutex<Queue>,
    /// Notified when there is new work.
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    segment_request: Option<(Lsn, Wanted)>,
    /// Prepared segments to discard before the next one is prepared, newest first.
    discards: Vec<Arc<Segment>>,
    is_file_check_due: bool,
    jobs: VecDeque<Job>,
    /// Footers that could not be written because their disk stalled or failed or their space is
    /// pinned, and a new log's first [`Job::RecordStart`].
    deferred: Vec<Job>,
    next_id: SegmentId,
    is_stopping: bool,
    /// The manager is asleep and will not wake up in time to detect a stall.
    is_asleep: bool,
    /// Another thread has begun I/O that may stall. The manager's next wait has a timeout even if
    /// that I/O has finished by then, so that the manager need not be woken for every call.
    must_watch: bool,
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.segment_request.is_none() && !self.is_file_check_due && self.jobs.is_empty()
    }

    fn next_id(&mut self) -> SegmentId {
        let id = self.next_id;
        self.next_id = id.next();
        id
    }
}

impl Jobs {
    pub(super) fn new(next_id: SegmentId, has_obsolete_files: bool) -> Self {
        let jobs = has_obsolete_files.then_some(Job::DeleteObsolete).into_iter().collect();
        Jobs { queue: Mutex::new(Queue { jobs, next_id, ..Queue::default() }), changed: Condvar::new() }
    }

    /// Allocates a segment id that no file has had.
    pub(super) fn next_id(&self) -> SegmentId {
        self.queue.lock().next_id()
    }

    /// Requests the next segment. This replaces a request that has not been taken yet.
    pub(super) fn request_segment(&self, first_lsn: Lsn, wanted: Wanted) {
        self.queue.lock().segment_request = Some((first_lsn, wanted));
        self.changed.notify_all();
    }

    pub(super) fn request_file_check(&self) {
        self.queue.lock().is_file_check_due = true;
        self.changed.notify_all();
    }

    /// Every refused batch asks for this, so it is queued at most once.
    pub(super) fn request_refill(&self, end: Lsn) {
        let mut queue = self.queue.lock();
        if !queue.jobs.iter().any(|job| matches!(job, Job::RefillReserve { .. })) {
            queue.jobs.push_back(Job::RefillReserve { end });
            self.changed.notify_all();
        }
    }

    pub(super) fn push(&self, jobs: impl IntoIterator<Item = Job>) {
        self.queue.lock().jobs.extend(jobs);
        self.changed.notify_all();
    }

    pub(super) fn add_discards(&self, segments: Vec<Arc<Segment>>) {
        self.queue.lock().discards.extend(segments);
    }

    pub(super) fn take_discards(&self) -> Vec<Arc<Segment>> {
        std::mem::take(&mut self.queue.lock().discards)
    }

    /// Sets a job aside until [`Jobs::retry_one_deferred`] or [`Jobs::retry_all_deferred`].
    pub(super) fn defer(&self, job: Job) {
        self.queue.lock().deferred.push(job);
    }

    pub(super) fn retry_one_deferred(&self) {
        let mut queue = self.queue.lock();
        let job = queue.deferred.pop();
        queue.jobs.extend(job);
    }

    pub(super) fn retry_all_deferred(&self) {
        let mut queue = self.queue.lock();
        let deferred = std::mem::take(&mut queue.deferred);
        if !deferred.is_empty() {
            queue.jobs.extend(deferred);
            self.changed.notify_all();
        }
    }

    /// Drops the queued jobs.
    pub(super) fn cancel_queued(&self) {
        self.queue.lock().jobs.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.lock().is_empty()
    }

    /// Takes the work with the highest priority.
    pub(super) fn take(&self) -> Option<Work> {
        let mut queue = self.queue.lock();
        // Writing a footer truncates its file, and a request for a segment from the reserve (the
        // space set aside for a full disk) needs the space that this frees.
        let is_for_reserve = matches!(queue.segment_request, Some((_, Wanted::From(SpacePool::Reserve))));
        if queue.jobs.len() > if is_for_reserve { 0 } else { MAX_BACKLOG } {
            return queue.jobs.pop_front().map(Work::Job);
        }
        // Preparing a segment includes the check that the log's files still exist.
        let is_file_check_due = std::mem::take(&mut queue.is_file_check_due);
        match queue.segment_request.take() {
            Some((first_lsn, wanted)) => Some(Work::Prepare(queue.next_id(), first_lsn, wanted)),
            None if is_file_check_due => Some(Work::CheckFiles),
            None => queue.jobs.pop_front().map(Work::Job),
        }
    }

    /// Makes a sleeping manager look again at when the recycler has work.
    pub(super) fn note_pool_grown(&self) {
        if self.queue.lock().is_asleep {
            self.changed.notify_all();
        }
    }

    /// Makes a sleeping manager wake up in time to report a stall of I/O that begins now.
    pub(super) fn watch_for_stalls(&self) {
        let mut queue = self.queue.lock();
        if queue.is_asleep {
            queue.must_watch = true;
            self.changed.notify_all();
        }
    }

    /// Sleeps until there is work, a stall may have to be reported, or the recycle pool should
    /// shrink. Returns `false` once the manager is stopping and no work is left.
    pub(super) fn wait(&self, recycler: &Recycler, monitor: &Monitor) -> bool {
        let mut queue = self.queue.lock();
        if !queue.is_empty() {
            return true;
        }
        if queue.is_stopping {
            return false;
        }
        let shrink_deadline = recycler.shrink_deadline();
        if shrink_deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            recycler.shrink_idle_pool();
            queue.jobs.push_back(Job::DeleteObsolete);
            return true;
        }
        let retry_deadline = recycler.retry_deadline();
        if retry_deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            queue.jobs.push_back(Job::DeleteObsolete);
            return true;
        }
        let watch_timeout = std::mem::take(&mut queue.must_watch).then(|| monitor.limit());
        // The caller checks everything again, so it does not matter why a wait ends.
        if let Some(timeout) = monitor.next_check_in().or(watch_timeout) {
            let _timed_out = self.changed.wait_for(&mut queue, timeout);
            return true;
        }
        queue.is_asleep = true;
        match shrink_deadline.into_iter().chain(retry_deadline).min() {
            Some(deadline) => {
                let timeout = deadline.saturating_duration_since(Instant::now());
                let _timed_out = self.changed.wait_for(&mut queue, timeout);
            }
            None => self.changed.wait(&mut queue),
        }
        queue.is_asleep = false;
        true
    }

    /// Makes [`Jobs::wait`] return `false` once the queue is empty. `before_waking` runs after
    /// `is_stopping` is set and before the manager is woken.
    pub(super) fn stop(&self, before_waking: impl FnOnce()) {
        self.queue.lock().is_stopping = true;
        before_waking();
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn footer(n: u64) -> Job {
        Job::WriteFooter { id: SegmentId::new(n), end: Lsn::ZERO, digest: 0 }
    }

    #[test]
    fn the_next_segment_has_priority_unless_the_backlog_is_too_long() {
        let jobs = Jobs::new(SegmentId::new(1), false);
        jobs.push((0..MAX_BACKLOG as u64 + 2).map(footer));
        jobs.request_segment(Lsn::ZERO, Wanted::From(SpacePool::Ordinary));
        let before =
            std::iter::from_fn(|| jobs.take()).take_while(|work| matches!(work, Work::Job(_))).count();
        assert_eq!(before, 2);
        let after = std::iter::from_fn(|| jobs.take()).filter(|work| matches!(work, Work::Job(_))).count();
        assert_eq!(after, MAX_BACKLOG);
        assert_eq!(jobs.next_id(), SegmentId::new(2));
    }
}
