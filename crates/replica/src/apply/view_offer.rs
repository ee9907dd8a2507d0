//! Snapshots on demand: offers a view of a database to the member that needs it.
//!
//! ```text
//!   Idle ──Raft asks──> Wanted ──the applier──> Capturing ──> Ready ──Raft asks──> Sending ──> Idle
//!                                 syncs, and takes a view       └──not taken in time───────────┘
//! ```
//!
//! Invariants:
//!
//! 1. The log is compacted only behind a sync of the database, and a view is of a synced state.
//! 2. A replica has one view at a time. It syncs for nothing else meanwhile, so the entries after
//!    the view stay in the log.
//! 3. A receiver sees the end of the data only if the view has returned without an error.
//! 4. A stalled receiver does not keep the view from another member: see [`ViewContention`].

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use seawall::raft::{Provided, SnapshotData, SnapshotProvider, SnapshotRequest};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::timeout;

use super::error::ApplyError;
use super::pipe::{Pipe, PipeReader};
use super::view_contention::ViewContention;
use crate::application::snapshot_view::SnapshotView;
use crate::mailbox::Mailbox;

/// The ticks for which a view waits until Raft asks for it again.
const OFFER_TICKS: u64 = 30;

pub(crate) struct ViewOffer {
    mailbox: Arc<Mailbox>,
    stage: Mutex<OfferStage>,
    contention: Mutex<ViewContention>,
}

enum OfferStage {
    Idle,
    Wanted(OwnedSemaphorePermit),
    Capturing,
    Ready { index: u64, reader: PipeReader },
    Sending,
}

/// The right to offer one view. Dropping it lets Raft ask for the next.
pub(super) struct Capture {
    offer: Arc<ViewOffer>,
    _permit: OwnedSemaphorePermit,
}

/// The log keeps its providers for as long as it is open, which a replica must not outlast.
struct WeakOffer(Weak<ViewOffer>);

impl SnapshotProvider for WeakOffer {
    fn provide(&self, request: &SnapshotRequest) -> Provided {
        self.0.upgrade().map_or(Provided::BeingMade, |offer| offer.provide(request))
    }
}

impl ViewOffer {
    pub(super) fn new(mailbox: &Arc<Mailbox>) -> Arc<ViewOffer> {
        Arc::new(ViewOffer {
            mailbox: Arc::clone(mailbox),
            stage: Mutex::new(OfferStage::Idle),
            contention: Mutex::default(),
        })
    }

    pub(crate) fn provider(self: &Arc<Self>) -> Arc<dyn SnapshotProvider> {
        Arc::new(WeakOffer(Arc::downgrade(self)))
    }

    pub(crate) fn is_wanted(&self) -> bool {
        matches!(*self.stage.lock(), OfferStage::Wanted(_))
    }

    pub(crate) fn record_waiting(&self, member: u64) {
        self.contention.lock().record_request(member);
    }

    fn provide(&self, request: &SnapshotRequest) -> Provided {
        let mut stage = self.stage.lock();
        *stage = match std::mem::replace(&mut *stage, OfferStage::Sending) {
            OfferStage::Idle => {
                let permit = self.mailbox.context().view_permits.try_take(request.to);
                permit.map_or(OfferStage::Idle, OfferStage::Wanted)
            }
            // The members have changed since. Dropping the reader ends the view.
            OfferStage::Ready { index, .. } if index < request.at_least => OfferStage::Sending,
            OfferStage::Ready { index, reader } if index <= request.at_most => {
                self.contention.lock().begin_transfer(request.to);
                return Provided::Snapshot { index, data: SnapshotData::of_unknown_length(reader) };
            }
            other => other,
        };
        self.record_waiting(request.to);
        Provided::BeingMade
    }

    /// Takes Raft's request for a view, if there is one.
    pub(super) fn begin_capture(self: &Arc<Self>) -> Option<Capture> {
        let mut stage = self.stage.lock();
        match std::mem::replace(&mut *stage, OfferStage::Capturing) {
            OfferStage::Wanted(permit) => Some(Capture { offer: Arc::clone(self), _permit: permit }),
            other => {
                *stage = other;
                None
            }
        }
    }
}

impl Capture {
    /// Offers the view of the state at `index`, and returns when it has been dropped. The transfer
    /// is abandoned as soon as `check` fails. The error is only that of the view itself.
    pub(super) async fn offer(
        self,
        index: u64,
        view: SnapshotView,
        check: impl Fn() -> Result<(), ApplyError>,
    ) -> Result<(), ApplyError> {
        let context = self.offer.mailbox.context();
        let pipe = Arc::new(Pipe::default());
        let (mut writer, reader) = pipe.ends();
        let (report, mut outcome) = oneshot::channel();
        let of_thread = Arc::clone(&pipe);
        context.tasks.spawn_thread("seawall-view", move || {
            let saved =
                view.save(&mut writer).or_else(|e| if of_thread.is_broken() { Ok(()) } else { Err(e) });
            match &saved {
                Ok(()) => writer.finish(),
                Err(e) => of_thread.fail(e),
            }
            // The host may have been dropped.
            drop(report.send(saved));
        })?;
        *self.offer.stage.lock() = OfferStage::Ready { index, reader };
        let mut ticks = 0;
        loop {
            if let Ok(saved) = timeout(context.settings.tick, &mut outcome).await {
                if pipe.is_drained() {
                    self.offer.contention.lock().record_completion();
                }
                return Ok(saved.unwrap_or(Ok(()))?);
            }
            ticks += 1;
            let is_preempted = self.offer.contention.lock().tick(pipe.blocked_at());
            if let Err(why) = check() {
                pipe.fail(why);
            } else if is_preempted {
                pipe.fail(ApplyError::Preempted);
            } else if ticks == OFFER_TICKS {
                *self.offer.stage.lock() = OfferStage::Sending;
            }
        }
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        self.offer.contention.lock().end_transfer();
        *self.offer.stage.lock() = OfferStage::Idle;
    }
}
