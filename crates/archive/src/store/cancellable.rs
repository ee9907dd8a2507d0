//! [`Cancellable`]: a store whose calls can be abandoned, so that an archiver can stop while the
//! store hangs.
//!
//! Each call runs on a thread of its own, which holds nothing but the store. An abandoned put may
//! still take effect later, like one whose response was lost.

use std::io;
use std::panic::resume_unwind;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use super::Store;

/// How often a call that is waiting checks its [`Deadline`].
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// When to abandon the calls to the store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Deadline {
    /// Once this much time has passed in all.
    Total(Duration),
    /// Once a single call has taken this long.
    PerCall(Duration),
}

pub(crate) struct Cancellable {
    store: Arc<dyn Store>,
    /// The deadline, and when it was set.
    deadline: OnceLock<(Deadline, Instant)>,
    has_expired: OnceLock<()>,
}

impl Cancellable {
    pub(crate) fn new(store: Arc<dyn Store>) -> Cancellable {
        Cancellable { store, deadline: OnceLock::new(), has_expired: OnceLock::new() }
    }

    /// Once the deadline has passed, all calls fail at once. Only the first deadline counts.
    pub(crate) fn set_deadline(&self, deadline: Deadline) {
        self.deadline.get_or_init(|| (deadline, Instant::now()));
    }

    fn check_deadline(&self, call_began: Instant) -> io::Result<()> {
        let is_late = match self.deadline.get() {
            Some((Deadline::Total(limit), set_at)) => set_at.elapsed() >= *limit,
            Some((Deadline::PerCall(limit), set_at)) => call_began.max(*set_at).elapsed() >= *limit,
            None => false,
        };
        if is_late || self.has_expired.get().is_some() {
            self.has_expired.get_or_init(|| ());
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the archiver is stopping, and its deadline has passed",
            ));
        }
        Ok(())
    }

    fn call<T: Send + 'static>(
        &self,
        name: &str,
        call: impl FnOnce(&dyn Store, &str) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let began = Instant::now();
        self.check_deadline(began)?;
        let store = Arc::clone(&self.store);
        let name = name.to_owned();
        // The sender is dropped when the call returns or panics.
        let (running, finished) = channel::<()>();
        let thread = thread::Builder::new().name("seawall-store".to_owned()).spawn(move || {
            let _running = running;
            call(&*store, &name)
        })?;
        while finished.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            self.check_deadline(began)?;
        }
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Store for Cancellable {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let bytes = bytes.to_vec();
        self.call(name, move |store, name| store.put(name, &bytes))
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let bytes = bytes.to_vec();
        self.call(name, move |store, name| store.put_if_absent(name, &bytes))
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.call(name, |store, name| store.get(name))
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        self.call(prefix, |store, prefix| store.list(prefix))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.call(name, |store, name| store.remove(name))
    }

    fn location(&self) -> Option<String> {
        self.store.location()
    }

    fn max_concurrent_reads(&self) -> usize {
        self.store.max_concurrent_reads()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Directory;

    #[test]
    fn a_deadline_per_call_spares_calls_that_return() {
        let dir = tempfile::tempdir().unwrap();
        let store = Cancellable::new(Arc::new(Directory::open(dir.path()).unwrap()));
        store.set_deadline(Deadline::PerCall(Duration::from_secs(1)));
        thread::sleep(Duration::from_millis(1100));
        store.call("", |_, _| Ok(())).unwrap();
        let (_hanging, hang) = channel::<()>();
        let abandoned = store.call("", move |_, _| Ok(hang.recv())).unwrap_err();
        assert_eq!(abandoned.kind(), io::ErrorKind::TimedOut);
        store.list("").unwrap_err();
    }
}
