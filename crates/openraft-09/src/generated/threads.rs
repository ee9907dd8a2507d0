//! A thread pool for calls that may wait for the disk, so that no task blocks.
//!
//! A read of old entries may miss the page cache. Tasks hand such reads to the pool and await them:
//!
//! ```text
//!   task ── job ──> queue ──> up to THREADS threads, started on demand, stopped when idle
//!     <──────────── result ───────────┘
//! ```
//!
//! The runtime's `spawn_blocking` is not used: openraft's default starts a thread for each call,
//! and ten thousand groups may read at once.
//!
//! **Invariant.** A job drops its handles on the log before it sends its result. So once an
//! application has all its results and has dropped its own handles, the log is closed.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;
use parking_lot::{Condvar, Mutex, MutexGuard};
use seawall::Ticket;

use crate::error::{Error, Result};

/// The maximum number of threads in the pool. More concurrent reads than this only add latency on
/// most devices.
const THREADS: usize = 4;

/// How long an idle thread waits for work before it exits.
const IDLE: Duration = Duration::from_secs(5);

type Job = Box<dyn FnOnce() + Send>;

/// The pool. Its threads exit when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Threads {
    /// `None` in a simulation, where the calling thread does everything.
    shared: Option<Arc<Handle>>,
}

/// Shared by the pool's users, but not its threads, so that dropping it can stop the threads.
#[derive(Default)]
struct Handle(Arc<Shared>);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.queue.lock().ended = true;
        self.0.wake.notify_all();
    }
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
    ended: bool,
}

impl Threads {
    pub(crate) fn new(allowed: bool) -> Threads {
        Threads { shared: allowed.then(Arc::default) }
    }

    /// Waits until a batch is durable.
    pub(crate) async fn durable(&self, ticket: Ticket) -> Result<()> {
        match &self.shared {
            Some(_) => ticket.await?,
            // A log without threads flushes only on the thread that waits.
            None => ticket.wait()?,
        };
        Ok(())
    }

    /// Runs `work` on the pool.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let Some(shared) = &self.shared else { return Ok(work()) };
        let (send, receive) = oneshot::channel();
        shared.0.push(Box::new(move || {
            if !send.is_canceled() {
                // Sending fails if the task that awaits the result was dropped meanwhile.
                drop(send.send(work()));
            }
        }))?;
        receive.await.map_err(Error::thread)
    }
}

impl Shared {
    fn push(self: &Arc<Self>, job: Job) -> Result<()> {
        let mut queue = self.queue.lock();
        queue.jobs.push_back(job);
        if queue.jobs.len() <= queue.idle || queue.threads == THREADS {
            self.wake.notify_one();
            return Ok(());
        }
        let shared = Arc::clone(self);
        let spawned = std::thread::Builder::new().name("seawall-read".into()).spawn(move || shared.work());
        match spawned {
            Ok(_) => queue.threads += 1,
            // An existing thread will run the job.
            Err(_) if queue.threads > 0 => {}
            Err(e) => {
                queue.jobs.clear();
                return Err(Error::thread(e));
            }
        }
        Ok(())
    }

    fn work(&self) {
        let mut queue = self.queue.lock();
        loop {
            if let Some(job) = queue.jobs.pop_front() {
                MutexGuard::unlocked(&mut queue, || {
                    // A panic here is a bug. The panic hook reports it, and the task that awaits
                    // the job gets an error.
                    drop(catch_unwind(AssertUnwindSafe(job)));
                });
                continue;
            }
            if !queue.ended {
                queue.idle += 1;
                let waited = self.wake.wait_for(&mut queue, IDLE);
                queue.idle -= 1;
                if !waited.timed_out() || !queue.jobs.is_empty() {
                    continue;
                }
            }
            queue.threads -= 1;
            return;
        }
    }
}

/// Runs `work` on a dedicated thread, for one-off calls such as opening a log.
pub(crate) async fn on_own_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let (send, receive) = oneshot::channel();
    let spawned =
        std::thread::Builder::new().name("seawall-open".into()).spawn(move || drop(send.send(work())));
    spawned.map_err(Error::thread)?;
    receive.await.map_err(Error::thread)
}
