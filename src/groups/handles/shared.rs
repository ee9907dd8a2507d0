//! `Shared`: the state common to all handles, namely the store and its threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::scrubber::Scrubber;
use crate::groups::purge::purger::{FirstPurge, Purger, WriteKind};
use crate::groups::purge::{Purged, purge};
use crate::groups::store::Store;
use crate::groups::store::batch::WriteBatch;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::options::BackgroundPurge;
use crate::groups::types::state::State;
use crate::util::trace::event;
use crate::{Flush, Lsn, SubmitOptions, Ticket, Wait, Wal};

/// The size at which a log starts its purge thread by itself. With the default segment size, a
/// smaller log is within its bound on space whatever it holds, so it can do without the thread.
const PURGED_FROM: u64 = 128 << 20;

/// The place of a purge thread that may start later.
struct PurgerSlot {
    purger: OnceLock<Purger>,
    /// The write that reaches this LSN starts the thread. `u64::MAX` if none does.
    starts_at: AtomicU64,
}

/// Owned by every public handle. Clones refer to the same log.
#[derive(Clone)]
pub(in crate::groups) struct Shared {
    /// Declared first, so that the scrubber stops before the other fields are dropped. `None` in a
    /// log without threads, and in the handles that the background threads hold.
    scrubber: Option<Arc<Scrubber>>,
    /// Dropping this joins the purge thread, so it is dropped before `store`. `None` in a log
    /// without threads, and in that thread's own handle.
    purger: Option<Arc<PurgerSlot>>,
    store: Arc<Store>,
    after_purge: Option<AfterPurge>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Shared").field(&self.store).finish()
    }
}

/// A protocol's hook that runs after each purge, for example to delete its unreferenced files.
pub(crate) type AfterPurge = Arc<dyn Fn(&Wal) + Send + Sync>;

impl Shared {
    /// Wraps an open store, and starts the purge thread if one is configured.
    pub(in crate::groups) fn of(
        store: Arc<Store>,
        has_threads: bool,
        after_purge: Option<AfterPurge>,
    ) -> Result<Shared> {
        let scrubber = has_threads.then(|| Arc::new(Scrubber::new(store.wal.opener().clone())));
        let starts_at = AtomicU64::new(match store.limits.background {
            BackgroundPurge::WhenLarge => store.wal.first_lsn().get().saturating_add(PURGED_FROM),
            BackgroundPurge::Every(_) | BackgroundPurge::Never => u64::MAX,
        });
        let purger = has_threads.then(|| Arc::new(PurgerSlot { purger: OnceLock::new(), starts_at }));
        let shared = Shared { scrubber, purger, store, after_purge };
        if let BackgroundPurge::Every(step) = shared.store.limits.background {
            shared.spawn_purger(step, FirstPurge::WhenDue)?;
        }
        Ok(shared)
    }

    /// Starts the purge thread, unless it is running or the log has no threads. The first purge
    /// follows soon, because earlier opens of the log may have left it due.
    pub(in crate::groups) fn start_purger(&self) -> Result<()> {
        if self.purger().is_none() {
            self.spawn_purger(self.store.wal.max_batch_size(), FirstPurge::WhenDue)?;
            self.request_purge();
        }
        Ok(())
    }

    /// Keeps the log's growth from starting the purge thread.
    pub(in crate::groups) fn leave_purges_to_caller(&self) {
        if let Some(slot) = &self.purger {
            slot.starts_at.store(u64::MAX, Ordering::Relaxed);
        }
    }

    /// Tells the purge thread of a write, or starts that thread if the log has become large.
    fn note_write(&self, end: Lsn, batch: &WriteBatch) {
        let Some(slot) = &self.purger else { return };
        if let Some(purger) = slot.purger.get() {
            let write = if batch.frees_space() { WriteKind::FreesSpace } else { WriteKind::Ordinary };
            purger.submitted(end, write);
            return;
        }
        // Only one of several writers starts the thread.
        let claim = |at: u64| (end.get() >= at).then_some(u64::MAX);
        if slot.starts_at.try_update(Ordering::Relaxed, Ordering::Relaxed, claim).is_err() {
            return;
        }
        if let Err(e) = self.spawn_purger(self.store.wal.max_batch_size(), FirstPurge::AtOnce) {
            // The write has succeeded, so it cannot return this error. A later write tries again.
            event!(warn, target: "seawall::groups", error = e.to_string(), "the purge thread did not start");
            slot.starts_at.store(end.get().saturating_add(PURGED_FROM), Ordering::Relaxed);
        }
    }

    fn spawn_purger(&self, step: u64, first: FirstPurge) -> Result<()> {
        let Some(slot) = &self.purger else { return Ok(()) };
        let of_thread = Shared { scrubber: None, purger: None, ..self.clone() };
        let purge = move || of_thread.purge()?.unreadable.map_or(Ok(()), |e| Err(e.into()));
        // If another caller was faster, dropping this thread's handle stops it.
        drop(slot.purger.set(Purger::start(&self.store.wal, step, first, purge)?));
        Ok(())
    }

    pub(in crate::groups) fn scrubber(&self) -> Option<&Scrubber> {
        self.scrubber.as_deref()
    }

    /// A handle for the scrubber's thread, which must not own that thread.
    pub(in crate::groups) fn without_scrubber(&self) -> Shared {
        Shared { scrubber: None, ..self.clone() }
    }

    pub(in crate::groups) fn purge(&self) -> Result<Purged> {
        if let Some(purger) = self.purger() {
            purger.postpone(self.store.wal.next_lsn());
        }
        let purged = purge(&self.store)?;
        if let Some(after) = &self.after_purge {
            after(&self.store.wal);
        }
        Ok(purged)
    }

    /// Submits a batch. Returns `None` under backpressure if `wait` does not allow blocking.
    pub(in crate::groups) fn submit(
        &self,
        batch: &WriteBatch,
        flush: Flush,
        wait: Wait<'_, '_>,
    ) -> Result<Option<Ticket>> {
        self.submit_noting(batch, SubmitOptions::new().flush(flush), wait, &mut |_, _| {})
    }

    /// Like [`Shared::submit`]. `lost` is called under the commit lock with each state that a reset
    /// or removal discards.
    pub(in crate::groups) fn submit_noting(
        &self,
        batch: &WriteBatch,
        how: SubmitOptions,
        wait: Wait<'_, '_>,
        lost: &mut dyn FnMut(u64, &State),
    ) -> Result<Option<Ticket>> {
        self.store.check_opener()?;
        if !Arc::ptr_eq(&self.store, batch.store()) {
            return Err(Error::ForeignBatch);
        }
        let submitted = batch.submit(how, wait, lost);
        if submitted.as_ref().is_err_and(Error::is_full) && batch.asks_for_reserve() {
            self.request_purge();
        }
        let ticket = submitted?;
        if let Some(ticket) = &ticket {
            self.note_write(ticket.end(), batch);
        }
        Ok(ticket)
    }

    /// Wakes the purge thread after a refused write, so that it refills the reserve for the next.
    pub(in crate::groups) fn request_purge(&self) {
        if let Some(purger) = self.purger() {
            purger.submitted(self.store.wal.next_lsn(), WriteKind::FreesSpace);
        }
    }

    pub(in crate::groups) fn store(&self) -> &Arc<Store> {
        &self.store
    }

    pub(in crate::groups) fn purger(&self) -> Option<&Purger> {
        self.purger.as_deref()?.purger.get()
    }
}
