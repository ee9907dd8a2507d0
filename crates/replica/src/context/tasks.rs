//! Tracks the tasks of a host, so that a shutdown can stop all of them.

use std::future::Future;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet, spawn_blocking};

#[derive(Debug)]
pub(crate) struct Tasks {
    /// The spawned tasks; `None` after a shutdown.
    running: Mutex<Option<JoinSet<()>>>,
    /// Each blocking function holds a receiver. Such a function cannot be aborted, so a shutdown
    /// waits until all receivers are dropped.
    blocking: watch::Sender<()>,
}

impl Tasks {
    pub(crate) fn new() -> Tasks {
        Tasks { running: Mutex::new(Some(JoinSet::new())), blocking: watch::Sender::new(()) }
    }

    /// Spawns a task, unless the host has shut down.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(running) = self.running.lock().as_mut() {
            while running.try_join_next().is_some() {}
            running.spawn(task);
        }
    }

    /// Runs a function on the blocking pool. Fails if it panics.
    pub(crate) async fn block<T: Send + 'static>(
        &self,
        function: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let is_running = self.blocking.subscribe();
        let done = spawn_blocking(move || {
            let done = function();
            drop(is_running);
            done
        });
        done.await
    }

    /// Aborts all tasks.
    pub(crate) fn abort(&self) {
        drop(self.running.lock().take());
    }

    /// Aborts all tasks, and waits for them and for all blocking functions.
    pub(crate) async fn shutdown(&self) {
        let running = self.running.lock().take();
        if let Some(mut running) = running {
            running.shutdown().await;
        }
        self.blocking.closed().await;
    }
}
