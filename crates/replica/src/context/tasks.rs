//! Tracks the tasks of a host, so that a shutdown can stop all of them.

use std::future::Future;
use std::io;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinError, JoinSet, spawn_blocking};

#[derive(Debug)]
pub(crate) struct Tasks {
    /// The runtime that the host was started on. A caller may be on another, or on none.
    runtime: Option<Handle>,
    /// The spawned tasks; `None` after a shutdown.
    running: Mutex<Option<JoinSet<()>>>,
    /// Each blocking function holds a receiver. Such a function cannot be aborted, so a shutdown
    /// waits until all receivers are dropped.
    blocking: watch::Sender<()>,
}

impl Tasks {
    pub(crate) fn new() -> Tasks {
        Tasks {
            runtime: Handle::try_current().ok(),
            running: Mutex::new(Some(JoinSet::new())),
            blocking: watch::Sender::new(()),
        }
    }

    /// Spawns a task, unless the host has shut down.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(running) = self.running.lock().as_mut() {
            while running.try_join_next().is_some() {}
            match &self.runtime {
                Some(runtime) => running.spawn_on(task, runtime),
                None => running.spawn(task),
            };
        }
    }

    /// Runs `work` to its end, even if the caller is cancelled. The future that `work` returns
    /// beside its result then undoes it, and is otherwise dropped. Returns `None` after a shutdown.
    pub(crate) async fn undo_if_cancelled<T: Send + 'static, U: Future<Output = ()> + Send>(
        &self,
        work: impl Future<Output = (T, U)> + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        let (confirm, taken) = oneshot::channel();
        self.spawn(async move {
            let (result, undo) = work.await;
            drop(sender.send(result));
            if taken.await.is_err() {
                undo.await;
            }
        });
        let result = result.await.ok()?;
        confirm.send(()).ok();
        Some(result)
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

    /// Runs a function on a thread of its own, because it waits for work that needs the blocking
    /// pool. A shutdown waits for it.
    pub(crate) fn spawn_thread(
        &self,
        name: &str,
        function: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let is_running = self.blocking.subscribe();
        let run = move || {
            function();
            drop(is_running);
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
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
