//! The only caller of a [`Store`]: converts errors and panics, retries reads, and runs reads in
//! parallel.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::Store;
use crate::error::{Error, MISSING, Result, UNREADABLE, panic_message};
use crate::layout::SENTINELS;

/// Attempts to read an object before it counts as corrupt: bytes may be garbled in transit.
const ATTEMPTS: usize = 3;

/// The name of an object that never exists.
const ABSENT: &str = "catalog/absent";

#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    store: &'a dyn Store,
    concurrency: usize,
}

/// Runs a call to the store, turning a panic into an error.
fn guarded<T>(call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(call))
        .unwrap_or_else(|panic| Err(io::Error::other(format!("it panicked: {}", panic_message(&*panic)))))
}

/// Whether an error says that the store will not serve this object, as opposed to not now. That
/// needs evidence: an error of an unknown kind may be a throttled request or a broken connection.
pub(super) fn is_refusal(e: &io::Error) -> bool {
    use io::ErrorKind::*;
    // `ENFILE` and `EMFILE`, which have no kind.
    const OUT_OF_DESCRIPTORS: [i32; 2] = [23, 24];
    match e.kind() {
        PermissionDenied | InvalidData => true,
        TimedOut | Interrupted | WouldBlock | ResourceBusy | OutOfMemory | StaleNetworkFileHandle => false,
        ConnectionReset | ConnectionAborted | ConnectionRefused | NotConnected | BrokenPipe => false,
        NetworkDown | NetworkUnreachable | HostUnreachable | AddrNotAvailable => false,
        // The OS's errors for a bad sector or a corrupt file system have no kind either.
        _ => e.raw_os_error().is_some_and(|code| !OUT_OF_DESCRIPTORS.contains(&code)),
    }
}

impl<'a> Client<'a> {
    pub(crate) fn new(store: &'a dyn Store) -> Self {
        Client { store, concurrency: store.max_concurrent_reads().clamp(1, 256) }
    }

    /// A client with fewer reads in flight, or `None` if this one is already sequential.
    pub(crate) fn slower(self) -> Option<Self> {
        (self.concurrency > 1).then_some(Client { concurrency: self.concurrency.div_ceil(4), ..self })
    }

    pub(crate) fn location(self) -> Option<String> {
        self.store.location()
    }

    pub(crate) fn put(self, name: &str, bytes: &[u8]) -> Result<()> {
        guarded(|| self.store.put(name, bytes)).map_err(Error::store("write", name))
    }

    /// Runs `call`, which concerns only optional objects. Returns `None` if the store refuses it
    /// twice, as it does with credentials that do not cover their prefix.
    pub(crate) fn unless_refused<T>(self, call: impl Fn(Self) -> Result<T>) -> Result<Option<T>> {
        match call(self).or_else(|_| call(self)) {
            Err(Error::Store { source, .. }) if is_refusal(&source) => Ok(None),
            done => done.map(Some),
        }
    }

    /// Creates the object unless it exists. Returns whether the object now has these bytes. The
    /// object is read back, because a request that the store's client retried can conflict with its
    /// own first attempt.
    pub(crate) fn put_if_absent(self, name: &str, bytes: &[u8]) -> Result<bool> {
        match guarded(|| self.store.put_if_absent(name, bytes)) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(Error::store("write", name)(e)),
            _ => Ok(self.get(name)?.is_some_and(|stored| stored == bytes)),
        }
    }

    pub(crate) fn list(self, prefix: &str) -> Result<Vec<String>> {
        guarded(|| self.store.list(prefix)).map_err(Error::store("list", prefix))
    }

    pub(crate) fn remove(self, name: &str) -> Result<()> {
        guarded(|| self.store.remove(name)).map_err(Error::store("remove", name))
    }

    /// Removes an object that has been replaced, and returns whether it is gone. A failure is no
    /// error: the object only costs space until expiry, and credentials without the right to delete
    /// must still be able to archive.
    pub(crate) fn discard(self, name: &str) -> bool {
        self.remove(name).is_ok()
    }

    pub(crate) fn get(self, name: &str) -> Result<Option<Vec<u8>>> {
        match guarded(|| self.store.get(name)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(Error::store("read", name)),
        }
    }

    /// Reads and decodes an object, retrying if either step fails.
    pub(crate) fn read<T>(self, name: &str, decode: impl Fn(Vec<u8>) -> Result<T>) -> Result<T> {
        let attempt = || decode(self.get(name)?.ok_or_else(|| Error::damaged(name, MISSING))?);
        let mut result = attempt();
        for _ in 1..ATTEMPTS {
            if result.as_ref().is_err_and(|e| !e.is_missing()) {
                result = attempt();
            }
        }
        match result {
            Err(Error::Store { source, .. }) if is_refusal(&source) && self.reads_other_than(name) => {
                // The store may have been down for the earlier attempts.
                attempt().map_err(|e| match e {
                    Error::Store { source, .. } if is_refusal(&source) && self.reads_other_than(name) => {
                        Error::damaged(name, UNREADABLE)
                    }
                    e => e,
                })
            }
            result => result,
        }
    }

    /// Whether the store works: it finds that an object is absent, and reads a sentinel unless the
    /// archive has none.
    fn reads_other_than(self, name: &str) -> bool {
        if !self.get(ABSENT).is_ok_and(|found| found.is_none()) {
            return false;
        }
        let others: Vec<_> =
            SENTINELS.iter().filter(|other| **other != name).map(|other| self.get(other)).collect();
        others.iter().any(|read| matches!(read, Ok(Some(_)))) || others.iter().all(Result::is_ok)
    }

    /// Applies `read` to all items in parallel, keeping their order. Stops at the first error.
    pub(crate) fn map<I: Sync, T: Send>(
        self,
        items: &[I],
        read: impl Fn(&I) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        let threads = self.concurrency.min(items.len());
        if threads <= 1 {
            return items.iter().map(read).collect();
        }
        let next = AtomicUsize::new(0);
        let work = || {
            let mut done = Vec::new();
            loop {
                let at = next.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(at) else { return Ok(done) };
                let result = read(item).inspect_err(|_| next.store(items.len(), Ordering::Relaxed));
                done.push((at, result?));
            }
        };
        let results: Result<Vec<_>> = thread::scope(|scope| {
            // The calling thread works too, so a failure to spawn only costs speed.
            let spawn = |_| thread::Builder::new().spawn_scoped(scope, work).ok();
            let workers: Vec<_> = (1..threads).filter_map(spawn).collect();
            let own = work();
            let others = workers.into_iter().map(|worker| worker.join().unwrap_or_else(|p| resume_unwind(p)));
            others.chain([own]).collect()
        });
        let mut all: Vec<(usize, T)> = results?.into_iter().flatten().collect();
        all.sort_unstable_by_key(|(at, _)| *at);
        Ok(all.into_iter().map(|(_, result)| result).collect())
    }
}
