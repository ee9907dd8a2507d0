//! `Shared`: the state common to all handles, namely the store and its threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::scrubber::Scrubber;
use crate::groups::purge::purger::{AtStop, Purger, WriteKind};
use crate::groups::purge::{Purged, purge};
use crate::groups::store::Store;
use crate::groups::store::batch::WriteBatch;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::state::State;
use crate::util::trace::event;
use crate::{Flush, Lsn, Options, SubmitOptions, Ticket, Wait, Wal};

/// A value of [`PurgerSlot::starts_at`].
const NEVER: u64 = u64::MAX;

/// The size at which a log starts its purge thread by itself. With the default segment size, a
/// smaller log is within its bound on space whatever it holds, so it can do without the thread.
const PURGED_FROM: u64 = 128 << 20;

/// The place of a purge thread that may start later.
struct PurgerSlot {
    purger: OnceLock<Purger>,
    /// The write that reaches this LSN starts the thread, and so does one that finds the disk full.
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
        options: &Options,
        after_purge: Option<AfterPurge>,
    ) -> Result<Shared> {
        let has_threads = options.has_threads();
        let has_purger = has_threads && options.purges_by_itself;
        let scrubber = has_threads.then(|| Arc::new(Scrubber::new(store.wal.opener().clone())));
        let starts_at = AtomicU64::new(NEVER);
        let purger = has_purger.then(|| Arc::new(PurgerSlot { purger: OnceLock::new(), starts_at }));
        let shared = Shared { scrubber, purger, store, after_purge };
        if let Some(step) = shared.store.limits.every {
            shared.spawn_purger(step, AtStop::Skip)?;
        }
        Ok(shared)
    }

    /// Starts the purge thread, unless it is running or the log has no threads. The first purge
    /// follows soon, because earlier opens of the log may have left it due.
    pub(in crate::groups) fn start_purger(&self) -> Result<()> {
        if self.purger().is_none() {
            self.spawn_purger(self.store.wal.max_batch_size(), AtStop::Skip)?;
            self.request_purge();
        }
        Ok(())
    }

    /// Lets later writes start the purge thread. An open calls this after its own writes, and an
    /// offline change never does, because the undo of a repair needs the old segments.
    pub(in crate::groups) fn purge_when_large(&self) {
        self.start_purger_at(self.store.wal.first_lsn().get().saturating_add(PURGED_FROM));
    }

    /// Keeps writes from starting the purge thread.
    pub(in crate::groups) fn leave_purges_to_caller(&self) {
        self.start_purger_at(NEVER);
    }

    fn start_purger_at(&self, lsn: u64) {
        if let Some(slot) = &self.purger {
            slot.starts_at.store(lsn, Ordering::Relaxed);
        }
    }

    /// Starts the purge thread if it is due at `end`. Of several writers, only one does that.
    fn start_purger_if_due(&self, end: u64) {
        let Some(slot) = self.purger.as_deref().filter(|slot| slot.purger.get().is_none()) else { return };
        let claim = |at: u64| (at != NEVER && end >= at).then_some(NEVER);
        if slot.starts_at.try_update(Ordering::Relaxed, Ordering::Relaxed, claim).is_err() {
            return;
        }
        let wal = &self.store.wal;
        match self.spawn_purger(wal.max_batch_size(), AtStop::Purge) {
            Ok(()) => self.request_purge(),
            // The write has its own outcome, and cannot return this error. A later one tries again.
            Err(e) => {
                event!(warn, target: "seawall::groups", error = e.to_string(), "the purge thread did not start");
                self.start_purger_at(wal.next_lsn().get().saturating_add(PURGED_FROM));
            }
        }
    }

    /// Tells the purge thread of a write that ends at `end`.
    fn note_write(&self, end: Lsn, batch: &WriteBatch) {
        let Some(purger) = self.purger() else { return self.start_purger_if_due(end.get()) };
        let write = if batch.frees_space() { WriteKind::FreesSpace } else { WriteKind::Ordinary };
        purger.submitted(end, write);
    }

    fn spawn_purger(&self, step: u64, at_stop: AtStop) -> Result<()> {
        let Some(slot) = &self.purger else { return Ok(()) };
        let of_thread = Shared { scrubber: None, purger: None, ..self.clone() };
        let purge = move || of_thread.purge()?.unreadable.map_or(Ok(()), |e| Err(e.into()));
        // If another caller was faster, dropping this thread's handle stops it.
        drop(slot.purger.set(Purger::start(&self.store.wal, step, at_stop, purge)?));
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
        if submitted.as_ref().is_err_and(Error::is_full) {
            self.start_purger_if_due(u64::MAX);
            self.request_purge();
        }
        let ticket = submitted?;
        if let Some(ticket) = &ticket {
            self.note_write(ticket.end(), batch);
        }
        Ok(ticket)
    }

    /// Wakes the purge thread, so that it frees space and refills the reserve for the next write.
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
