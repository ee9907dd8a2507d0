//! The thread that writes the snapshot files of a log's groups, so that the thread which ticks them
//! never waits for a file's fsync.
//!
//! **Invariants.**
//!
//! * A job holds a handle on the log, but never outlives its [`PendingFile`]: dropping that cancels
//!   the job, or waits for it. So the thread keeps no log open, and saves nothing for a group whose
//!   driver is gone.
//! * The thread holds the lock of a job's slot exactly while it works on that job.
//! * The thread starts with the first job, and ends before the log is closed.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use ::raft::eraftpb::Snapshot;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::checkpoint::{OwnedCheckpoint, save_each};
use super::snapshot::NewFiles;
use super::snapshot_receiver::ReceivedSnapshot;
use super::storage::GroupStorage;
use crate::groups::raft_interface::{Stop, Worker};
use crate::io::Opener;
use crate::raft::error::Error;
use crate::util::trace::event;

/// The most jobs that share their syncs. Their groups wait for the last of them.
const JOBS_TOGETHER: usize = 64;

/// With this many bytes of unwritten snapshots, no further checkpoint is asked for.
const BUSY_BYTES: usize = 64 << 20;

#[allow(clippy::large_enum_variant)] // under the prost codec
pub(in crate::raft) enum Job {
    Save(OwnedCheckpoint),
    /// Write the file of a leader's snapshot, which the group's next Ready then installs.
    Receive(GroupStorage, Snapshot),
}

#[allow(clippy::large_enum_variant)] // There is one for each job.
pub(in crate::raft) enum Outcome {
    Saved,
    Received(ReceivedSnapshot),
    Failed(Error),
}

#[derive(Default)]
#[allow(clippy::large_enum_variant)] // It is behind an `Arc`.
enum Slot {
    Queued(Job),
    Done(Outcome),
    #[default]
    Empty,
}

/// A driver's handle on its job.
pub(in crate::raft) struct PendingFile {
    slot: Arc<Mutex<Slot>>,
    waker: SharedWaker,
    opener: Opener,
}

struct Queued {
    slot: Arc<Mutex<Slot>>,
    bytes: usize,
    waker: SharedWaker,
}

/// It has its own lock, because the driver may replace it while the thread works on the job.
type SharedWaker = Arc<Mutex<Option<Waker>>>;

#[derive(Debug)]
pub(crate) struct SnapshotThread {
    worker: Worker<JobQueue>,
    opener: Opener,
}

#[derive(Default)]
struct JobQueue {
    state: Mutex<State>,
    wake: Condvar,
    /// The bytes of the jobs that are queued or in progress.
    bytes: AtomicUsize,
}

#[derive(Default)]
struct State {
    is_stopped: bool,
    jobs: VecDeque<Queued>,
}

impl fmt::Debug for JobQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobQueue").finish_non_exhaustive()
    }
}

impl SnapshotThread {
    pub(super) fn new(opener: Opener) -> SnapshotThread {
        SnapshotThread { worker: Worker::new(opener.clone(), JobQueue::default()), opener }
    }

    /// Queues a job, and wakes `waker` when it is done. In a log without threads, the job waits for
    /// [`SnapshotThread::run_here`].
    pub(in crate::raft) fn submit(&self, job: Job, waker: Option<Waker>) -> PendingFile {
        let (storage, bytes) = match &job {
            Job::Save(checkpoint) => (&checkpoint.storage, checkpoint.data.len()),
            Job::Receive(storage, snapshot) => (storage, snapshot.data.len()),
        };
        let has_threads = storage.shared().has_threads();
        let slot = Arc::new(Mutex::new(Slot::Queued(job)));
        let waker = Arc::new(Mutex::new(waker));
        let queue = self.worker.shared();
        queue.bytes.fetch_add(bytes, Ordering::Relaxed);
        queue.state.lock().jobs.push_back(Queued {
            slot: Arc::clone(&slot),
            bytes,
            waker: Arc::clone(&waker),
        });
        if has_threads && self.is_running() {
            queue.wake.notify_one();
        } else if has_threads {
            self.run_here();
        }
        PendingFile { slot, waker, opener: self.opener.clone() }
    }

    /// Whether the thread is running. Starts it on the first call.
    fn is_running(&self) -> bool {
        self.worker.start("seawall-snapshot", |queue| queue.run()).unwrap_or_else(|e| {
            event!(warn, target: "seawall::raft", error = e.to_string(), "no thread for writing snapshots");
            false
        })
    }

    /// Does the queued jobs on the caller's thread.
    pub(in crate::raft) fn run_here(&self) {
        let queue = self.worker.shared();
        loop {
            let jobs = queue.state.lock().take_jobs();
            if jobs.is_empty() {
                return;
            }
            queue.work_on(jobs);
        }
    }

    /// Whether the unwritten snapshots take so much memory that no checkpoint should be added.
    pub(in crate::raft) fn is_busy(&self) -> bool {
        self.worker.shared().bytes.load(Ordering::Relaxed) >= BUSY_BYTES
    }

    /// Stops the thread after its current jobs.
    pub(super) fn stop(&self) {
        self.worker.stop();
    }
}

impl Stop for JobQueue {
    const WRITES: bool = true;

    fn request_stop(&self) {
        self.state.lock().is_stopped = true;
        self.wake.notify_one();
    }
}

impl State {
    fn take_jobs(&mut self) -> Vec<Queued> {
        let count = if self.is_stopped { 0 } else { self.jobs.len().min(JOBS_TOGETHER) };
        self.jobs.drain(..count).collect()
    }
}

impl JobQueue {
    fn run(&self) {
        let mut state = self.state.lock();
        while !state.is_stopped {
            let jobs = state.take_jobs();
            if jobs.is_empty() {
                self.wake.wait(&mut state);
            } else {
                MutexGuard::unlocked(&mut state, || self.work_on(jobs));
            }
        }
    }

    fn work_on(&self, jobs: Vec<Queued>) {
        complete(jobs.iter().map(|job| job.slot.lock()).collect());
        for Queued { bytes, waker, .. } in jobs {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            let waker = waker.lock().take();
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }
}

/// Replaces the job in each slot by its outcome.
fn complete(mut slots: Vec<MutexGuard<'_, Slot>>) {
    let mut checkpoints = Vec::new();
    let mut checkpoint_slots = Vec::new();
    let mut files = NewFiles::default();
    let mut received = Vec::new();
    for slot in &mut slots {
        match std::mem::take(&mut **slot) {
            Slot::Queued(Job::Save(checkpoint)) => {
                checkpoints.push(checkpoint);
                checkpoint_slots.push(slot);
            }
            Slot::Queued(Job::Receive(storage, snapshot)) => {
                received.push((slot, ReceivedSnapshot::write(&storage, &snapshot, &mut files)));
            }
            // The job was cancelled, or its driver has done it.
            finished @ (Slot::Done(_) | Slot::Empty) => **slot = finished,
        }
    }

    let synced = files.sync();
    for (slot, written) in received {
        **slot = Slot::Done(match (written, &synced) {
            (Ok(snapshot), Ok(())) => Outcome::Received(snapshot),
            (Ok(_), Err(e)) => Outcome::Failed(e.clone().into()),
            (Err(e), _) => Outcome::Failed(e),
        });
    }

    let unsaved = save_each(&checkpoints.iter().map(OwnedCheckpoint::borrow).collect::<Vec<_>>());
    for (position, slot) in checkpoint_slots.into_iter().enumerate() {
        **slot = Slot::Done(match unsaved.iter().find(|failure| failure.position == position) {
            Some(failure) => Outcome::Failed(failure.error.clone()),
            None => Outcome::Saved,
        });
    }
}

impl PendingFile {
    pub(in crate::raft) fn set_waker(&self, waker: &Waker) {
        *self.waker.lock() = Some(waker.clone());
    }

    /// Takes the job's outcome. It has none if the thread has panicked.
    pub(in crate::raft) fn take_outcome(&self) -> Poll<Option<Outcome>> {
        let Some(mut slot) = self.slot.try_lock() else { return Poll::Pending };
        match std::mem::take(&mut *slot) {
            Slot::Done(outcome) => Poll::Ready(Some(outcome)),
            Slot::Empty => Poll::Ready(None),
            queued @ Slot::Queued(_) => {
                *slot = queued;
                Poll::Pending
            }
        }
    }

    /// Waits for the job. If the thread has not begun it, does it on the caller's thread.
    pub(in crate::raft) fn finish_here(&self) {
        let slot = self.slot.lock();
        if matches!(*slot, Slot::Queued(_)) {
            complete(vec![slot]);
        }
    }

    pub(in crate::raft) fn is_finished(&self) -> bool {
        self.slot.try_lock().is_some_and(|slot| !matches!(*slot, Slot::Queued(_)))
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        // In a forked child or a callback of the log, the thread could never finish its job.
        let may_wait = self.opener.is_here() && self.opener.may_close().is_ok();
        let slot = if may_wait { Some(self.slot.lock()) } else { self.slot.try_lock() };
        if let Some(mut slot) = slot {
            *slot = Slot::Empty;
        }
    }
}
