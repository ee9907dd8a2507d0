//! Threads for what may wait for the disk, so that no task does.
//!
//! A read of entries that were written long ago may have to wait for the device. Tasks hand such reads over and await them:
//!
//! ```text
//!   task ── job ──> queue ──> up to THREADS threads, started when there is work, ended when there is no more
//!     <──────────── result ───────────┘
//! ```
//!
//! The runtime's own way is not used: openraft's default starts a thread for each call, and ten thousand groups may read at
//! once.
//!
//! **Invariant.** A job's handles on the log are dropped before its result is sent. So a program that has all its
//! results, and dropped its own handles, has closed the log.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;
use parking_lot::{Condvar, Mutex, MutexGuard};
use seawall::Ticket;

use crate::error::{Error, Result};

/// More reads at once than a device serves well make each of them slower.
const THREADS: usize = 4;

/// How long a thread waits for more work.
const IDLE: Duration = Duration::from_secs(5);

type Job = Box<dyn FnOnce() + Send>;

/// A few threads that do what would block a task. They end when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Threads {
    /// `None` in a simulation, where the calling thread does everything.
    shared: Option<Arc<Handle>>,
}

/// Held by those who have work.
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
            // In a log without threads nobody else would make it so.
            None => ticket.wait()?,
        };
        Ok(())
    }

    /// Does `work` on one of the threads.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let Some(shared) = &self.shared else { return Ok(work()) };
        let (send, receive) = oneshot::channel();
        shared.0.push(Box::new(move || {
            if !send.is_canceled() {
                // Nobody waits for the result if the task was dropped meanwhile.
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
            // Another thread does it later.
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
                    // A panic would be a defect here, and is reported as one; the task gets an error.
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

/// Does `work` on a thread of its own: for what is done once, such as opening a log.
pub(crate) async fn on_a_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let (send, receive) = oneshot::channel();
    let spawned =
        std::thread::Builder::new().name("seawall-open".into()).spawn(move || drop(send.send(work())));
    spawned.map_err(Error::thread)?;
    receive.await.map_err(Error::thread)
}
