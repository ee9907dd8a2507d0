//! A worker thread that compresses half of each large block, which halves the delay before the
//! write.
//!
//! ```text
//!   flush leader  | first half ...... | assemble, write, sync
//!   worker        |    second half .. |
//! ```
//!
//! The leader never waits for the worker to start. If, on a busy machine, the worker has not
//! started when the first half is done, the leader compresses the second half too.
//!
//! **Gain.** On two cores, a writer that waits for each compressed batch of 200 kB has 1.26 times
//! (1.15-1.36) the rate that it has without the worker:
//! `peers --only c --quick --millis 300 --setting "100 groups" --setting typical --subjects always`
//! (`peers` is the program in `benches/peers`).

use std::sync::{Arc, OnceLock};

use crate::format::Identity;
use crate::format::compressed::Compressor;
use crate::lsn::Lsn;
use crate::util::sync::thread::{Builder, JoinHandle};
use crate::util::sync::{Condvar, Mutex, MutexGuard};
use crate::wal::commit::buffer::{Buffer, MAX_RETAINED};
use crate::wal::parallel::Cores;

const WORKER: &str = "seawall-pack";

/// A request to compress the records of a block from offset `begin` on.
pub(super) struct Job {
    pub(super) block: Arc<Buffer>,
    pub(super) begin: usize,
    pub(super) origin: Origin,
}

/// The LSN of the first record, and the identity of its segment.
pub(super) type Origin = (Lsn, Identity);

/// The state shared by the worker and the leader. It stays locked while a job runs.
#[derive(Default)]
pub(super) struct Shared {
    job: Option<Job>,
    /// The first LSN and the segment identity of the records that were compressed last.
    done: Option<Origin>,
    compressor: Compressor,
    stopped: bool,
}

impl Shared {
    /// Runs the pending job, if there is one.
    fn run_job(&mut self) {
        let Some(job) = self.job.take() else { return };
        let (lsn, identity) = job.origin;
        let records = job.block.used().get(job.begin..);
        let compressed = records.and_then(|records| self.compressor.compress(records, lsn, &identity));
        self.done = compressed.map(|()| job.origin);
    }

    /// Frees memory that only a very large block needed.
    pub(super) fn shrink(&mut self) {
        if self.compressor.capacity() > MAX_RETAINED {
            self.compressor = Compressor::default();
            self.done = None;
        }
    }

    /// The compressed records that begin at `origin`, or `None` if one of them is corrupt.
    pub(super) fn result_for(&self, origin: Origin) -> Option<&Compressor> {
        (self.done == Some(origin)).then_some(&self.compressor)
    }
}

/// The worker thread that compresses the second half of a large block while the flush leader
/// compresses the first.
#[derive(Default)]
pub(super) struct Worker {
    shared: Mutex<Shared>,
    submitted: Condvar,
    /// Whether the thread could be started. It is started on first use.
    has_thread: OnceLock<bool>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Worker {
    /// Starts the thread if there is more than one core. Returns whether it is running.
    pub(super) fn ensure_started(self: &Arc<Self>, cores: impl FnOnce() -> Cores) -> bool {
        *self.has_thread.get_or_init(|| {
            let this = Arc::clone(self);
            let start = || Builder::new().name(WORKER.into()).spawn(move || this.run()).ok();
            let thread = if cores() == Cores::ONE { None } else { start() };
            let has_thread = thread.is_some();
            *self.thread.lock() = thread;
            has_thread
        })
    }

    /// Hands a job to the thread without waiting for it.
    pub(super) fn submit(&self, job: Job) {
        let mut shared = self.shared.lock();
        shared.job = Some(job);
        shared.done = None;
        drop(shared);
        self.submitted.notify_one();
    }

    /// Waits for the result of the submitted compression job. If the worker has not started the
    /// job, the calling thread runs it.
    pub(super) fn result(&self) -> MutexGuard<'_, Shared> {
        let mut shared = self.shared.lock();
        shared.run_job();
        shared
    }

    fn run(&self) {
        let mut shared = self.shared.lock();
        while !shared.stopped {
            shared.run_job();
            self.submitted.wait(&mut shared);
        }
    }

    /// Stops the thread.
    pub(super) fn stop(&self) {
        self.shared.lock().stopped = true;
        self.submitted.notify_one();
        let thread = self.thread.lock().take();
        // A panic no longer matters, because the thread has no work left.
        drop(thread.map(JoinHandle::join));
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;
    use crate::error::LogUuid;
    use crate::format::record::{encode_unmasked, remask};

    #[test]
    fn a_job_completes_with_and_without_a_thread() {
        let identity = Identity::new(LogUuid([3; 16]), 9);
        for cores in [1, 2] {
            let worker = Arc::new(Worker::default());
            assert_eq!(worker.ensure_started(|| Cores::of(cores)), cores > 1);
            for n in 1..200 {
                let origin = (Lsn::new(4096 * n), identity);
                let mut records = Vec::new();
                encode_unmasked(&mut records, None, None, &[&[7; 5000]], 5000);
                remask(&mut records, origin.0, |lsn| identity.mask(lsn));
                let mut block = Buffer::default();
                block.begin();
                let begin = block.end();
                block.append(&records);
                worker.submit(Job { block: Arc::new(block), begin, origin });
                let shared = worker.result();
                assert!(shared.result_for(origin).is_some());
                assert!(shared.result_for((Lsn::ZERO, identity)).is_none());
            }
            worker.stop();
        }
    }
}
