//! The state of one group that is shared by the application's `Replica` handles, the driver (the
//! task that runs the Raft node) and the applier (which runs the state machine).
//!
//! ```text
//!   handles ──commands, reads──> Mailbox ──requests──> driver (owns the node)
//!      ^                          │   ^                   │
//!      └────────outcomes──────────┘   └── applier <── committed entries
//! ```
//!
//! The mailbox is a briefly held lock plus a wakeup for the driver, so an idle group needs no task
//! and no channel of its own.

pub(crate) mod admission;
pub(crate) mod corruption;
pub(crate) mod effects;
mod flags;
pub(crate) mod inbox;
pub(crate) mod reads;
pub(crate) mod route;
pub(crate) mod session;
pub(crate) mod view;
pub(crate) mod wakeup;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use seawall::groups::Position;
use seawall::raft::SnapshotWriter;
use seawall::raft::raft::eraftpb::Entry;
use tokio::sync::{Notify, oneshot, watch};

use crate::context::Context;
use crate::context::telemetry::{ProposalOutcome, event};
use crate::context::troubles::Troubles;
use crate::error::Error;
use crate::mailbox::admission::{Admission, AppliedBatch, ApplyWaits, Backlog, Overload};
use crate::mailbox::corruption::Corruption;
use crate::mailbox::effects::{Digest, Effects};
use crate::mailbox::flags::{Flags, WaitingWork};
use crate::mailbox::session::{AdmittedCommand, Outcome, Pause, Session};
use crate::mailbox::view::View;
use crate::mailbox::wakeup::Wakeup;
use crate::reason::FailureReason;
use crate::util::hooks::{self, AdmissionRefusal, Moment};
use crate::util::timestamp::Timestamp;
use crate::wire::dedup::CommandHeader;
use crate::wire::envelope::SystemState;
use crate::wire::load::Load;
use crate::wire::metadata::Metadata;

/// The memory of a pending command besides its bytes.
const PENDING_COMMAND_MEMORY: u64 = 256;

/// Tells a linearizable read that it may proceed.
pub(crate) type Reader = oneshot::Sender<Result<(), Error>>;

/// The applier's request for a writer of a snapshot at this index.
pub(crate) type SaveRequest = (u64, oneshot::Sender<SnapshotWriter>);

pub(crate) struct Mailbox {
    group: u64,
    context: Arc<Context>,
    wakeup: Arc<Wakeup>,
    inner: Mutex<Inner>,
    flags: Flags,
    /// The last index in the local log, as of the driver's last turn.
    last_index: AtomicU64,
    /// Whether `Inner::ended` is set. Every write of a snapshot checks it, and must not contend.
    has_ended: AtomicBool,
    /// The index at which this member's digest differs from that of a majority, or 0. Every command
    /// and read checks it, and must not contend.
    diverged_at: AtomicU64,
    view: watch::Sender<View>,
    /// Notified when entries have been applied, and when the replica diverges or ends.
    state_changed: Notify,
    troubles: Troubles,
}

struct Inner {
    session: Session,
    admission: Admission,
    /// This member's apply lag, as of the last tick.
    lag: Duration,
    /// As of the last sample of the gauges.
    corruption: Option<Corruption>,
    /// Reads for which no read index has been requested yet.
    readers: Vec<Reader>,
    /// Reads that wait for an index to be applied, with the time at which that read index was
    /// requested.
    waiting: BTreeMap<u64, (Timestamp, Vec<Reader>)>,
    /// The latest time for which the state machine is known to have applied everything that was
    /// committed by then.
    fresh_at: Option<Timestamp>,
    progress: Progress,
    /// New commands and reads are refused.
    is_closing: bool,
    ended: Option<Error>,
    /// Set if `ended` is a failure.
    failure: Option<FailureReason>,
    /// Whether the [`Activity`] has been dropped, so that neither the driver nor the applier works
    /// on the group any more.
    is_finished: bool,
}

/// The mailbox's lock. Its release updates the flags, so no change can forget them.
struct Locked<'a> {
    inner: MutexGuard<'a, Inner>,
    flags: &'a Flags,
}

impl Deref for Locked<'_> {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}

impl DerefMut for Locked<'_> {
    fn deref_mut(&mut self) -> &mut Inner {
        &mut self.inner
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        self.flags.store(self.inner.work());
    }
}

/// The applier's progress since the driver's last turn.
#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) applied: u64,
    pub(crate) metadata: Option<Box<Metadata>>,
    pub(crate) digest: Option<Digest>,
    pub(crate) save: Option<SaveRequest>,
    /// The index of a snapshot that has become durable, or up to which the database has synced.
    pub(crate) saved: Option<u64>,
    pub(crate) unreadable: Option<Box<UnreadableSnapshot>>,
}

/// A received snapshot whose file has become corrupt before the state machine could load it.
pub(crate) struct UnreadableSnapshot {
    pub(crate) index: u64,
    /// The state machine's position, which has not changed.
    pub(crate) state: Position,
    pub(crate) why: String,
}

/// Shared by the driver and by the applier's task while it runs. Once both have dropped this guard,
/// the group can be started on this host again.
pub(crate) struct Activity(pub(crate) Arc<Mailbox>);

impl Drop for Activity {
    fn drop(&mut self) {
        let mailbox = &self.0;
        // Also wakes `Mailbox::finished`.
        mailbox.view.send_modify(|view| {
            // Another member may still lead, and is where clients should go.
            view.leader = view.leader.filter(|leader| *leader != mailbox.context.id);
            mailbox.lock().is_finished = true;
        });
    }
}

impl Mailbox {
    pub(crate) fn new(group: u64, context: &Arc<Context>, wakeup: Arc<Wakeup>, applied: u64) -> Arc<Mailbox> {
        let inner = Inner {
            session: Session::new(&context.settings.limits),
            admission: Admission::default(),
            lag: Duration::ZERO,
            corruption: None,
            readers: Vec::new(),
            waiting: BTreeMap::new(),
            fresh_at: None,
            progress: Progress { applied, ..Progress::default() },
            is_closing: false,
            ended: None,
            failure: None,
            is_finished: false,
        };
        let context = Arc::clone(context);
        let flags = Flags::default();
        flags.store(inner.work());
        let inner = Mutex::new(inner);
        let view = watch::Sender::default();
        let has_ended = AtomicBool::new(false);
        Arc::new(Mailbox {
            group,
            context,
            wakeup,
            inner,
            flags,
            last_index: AtomicU64::new(applied),
            has_ended,
            diverged_at: AtomicU64::new(0),
            view,
            state_changed: Notify::new(),
            troubles: Troubles::default(),
        })
    }

    fn lock(&self) -> Locked<'_> {
        let inner = self.inner.lock();
        debug_assert_eq!(self.flags.load(), inner.work(), "the driver may have skipped work");
        Locked { inner, flags: &self.flags }
    }

    fn unapplied(&self, inner: &Inner) -> u64 {
        self.last_index.load(Ordering::Relaxed).saturating_sub(inner.progress.applied)
    }

    pub(crate) fn group(&self) -> u64 {
        self.group
    }

    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    pub(crate) fn wakeup(&self) -> &Arc<Wakeup> {
        &self.wakeup
    }

    pub(crate) fn view(&self) -> &watch::Sender<View> {
        &self.view
    }

    pub(crate) fn state_changed(&self) -> &Notify {
        &self.state_changed
    }

    pub(crate) fn troubles(&self) -> &Troubles {
        &self.troubles
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    /// The error for a call that found the replica ended.
    pub(crate) fn end_reason(&self) -> Error {
        self.lock().ended.clone().unwrap_or(Error::Stopped { group: self.group })
    }

    /// Waits until neither the driver nor the applier works on the replica any more.
    pub(crate) async fn finished(&self) {
        // Cannot fail, because `self` owns the sender.
        drop(self.view.subscribe().wait_for(|_| self.lock().is_finished).await);
    }

    /// Whether no command or read is pending.
    pub(crate) fn is_idle(&self) -> bool {
        let inner = self.lock();
        inner.session.is_idle() && inner.readers.is_empty() && inner.waiting.is_empty()
    }

    pub(crate) fn failure(&self) -> Option<FailureReason> {
        self.lock().failure
    }

    pub(crate) fn fail(&self, reason: FailureReason, why: impl Display) {
        let why = why.to_string();
        if !self.has_ended() {
            self.context.metrics.failures.increment(1);
            event!(error, "replica failed", member = self.context.id, group = self.group, error = why);
        }
        self.end_with(&Error::Failed { group: self.group, why }, Some(reason));
    }

    /// Fails a replica that its driver has dropped in a panic, so that no caller waits forever.
    pub(crate) fn abandon(&self) {
        if !self.has_ended() {
            self.fail(FailureReason::Internal, "its driver task ended unexpectedly; see the panic message");
        }
    }

    /// Ends the replica and fails everything that is pending. The first reason is kept.
    pub(crate) fn end(&self, why: &Error) {
        self.end_with(why, None);
    }

    fn end_with(&self, why: &Error, failure: Option<FailureReason>) {
        let mut inner = self.lock();
        if inner.ended.is_none() {
            inner.ended = Some(why.clone());
            inner.failure = failure;
        }
        self.has_ended.store(true, Ordering::Release);
        inner.session.fail_all(why);
        inner.progress.save = None;
        let waiting = std::mem::take(&mut inner.waiting).into_values().flat_map(|(_, readers)| readers);
        let readers: Vec<_> = waiting.chain(std::mem::take(&mut inner.readers)).collect();
        drop(inner);
        readers.into_iter().for_each(|reader| drop(reader.send(Err(why.clone()))));
        self.state_changed.notify_waiters();
        self.wakeup.wake_driver();
    }

    /// Refuses new commands and reads from now on.
    pub(crate) fn close(&self) {
        self.lock().is_closing = true;
    }
}

/// Methods that the application's `Replica` handles call.
impl Mailbox {
    /// Fails unless the application's clients may see this replica's state. The library's own reads
    /// of the membership do not ask, so that a diverged member can still be replaced.
    pub(crate) fn check_serving(&self) -> Result<(), Error> {
        if self.has_ended() {
            return Err(self.end_reason());
        }
        match self.diverged_at.load(Ordering::Acquire) {
            0 => Ok(()),
            index => Err(Error::Diverged { group: self.group, index }),
        }
    }

    /// Admits a command, or refuses it without effect.
    pub(crate) fn submit(
        &self,
        bytes: Vec<u8>,
        required_version: u32,
        timeout: Duration,
    ) -> Result<(u64, oneshot::Receiver<Outcome>), Error> {
        let settings = &self.context.settings;
        let members = self.view.borrow().members().count() as u64;
        let overloaded = |why: Overload| {
            let refusal = match why {
                Overload::Backlog(_) | Overload::LaggingPeer { .. } => AdmissionRefusal::Backlog { timeout },
                Overload::PendingBytes | Overload::PendingCommands => AdmissionRefusal::Pending,
            };
            hooks::reach(self.group, Moment::Refused(refusal));
            self.context.metrics.count_proposal(ProposalOutcome::Overloaded);
            Error::Unavailable { group: self.group, why: why.to_string() }
        };
        let max_bytes = settings.max_pending_bytes;
        let max_backlog = settings.backlog_limit(timeout);
        let mut inner = self.lock();
        inner.check_open(self.group)?;
        let backlog = Backlog {
            own: inner.session.pending(),
            total: self.unapplied(&inner) + inner.session.queued(),
            members,
        };
        inner.admission.check(backlog, max_backlog).map_err(overloaded)?;
        // One group gets at most half of the host's budget for pending bytes, so that a group
        // without a leader does not block the others.
        let size = bytes.len() as u64 + PENDING_COMMAND_MEMORY;
        let fits_group = inner.session.is_idle() || inner.session.bytes() + size <= max_bytes / 2;
        let reservation = fits_group.then(|| self.context.pending_bytes.reserve(size, max_bytes)).flatten();
        let reservation = reservation.ok_or_else(|| overloaded(Overload::PendingBytes))?;
        let applied = inner.progress.applied;
        let submitted =
            inner.session.submit(applied, AdmittedCommand { bytes, required_version, reservation });
        drop(inner);
        self.wakeup.wake_driver();
        submitted.ok_or_else(|| overloaded(Overload::PendingCommands))
    }

    /// Abandons a command. Returns true if it certainly has no effect.
    pub(crate) fn withdraw(&self, number: u64) -> bool {
        self.lock().session.withdraw(number)
    }

    /// The receiver completes when the state machine has everything that is committed now.
    pub(crate) fn read_barrier(&self) -> Result<oneshot::Receiver<Result<(), Error>>, Error> {
        let (reader, barrier) = oneshot::channel();
        let mut inner = self.lock();
        inner.check_open(self.group)?;
        inner.readers.push(reader);
        drop(inner);
        self.wakeup.wake_driver();
        Ok(barrier)
    }

    /// The latest time at which the state machine is known to have had every committed command.
    pub(crate) fn fresh_at(&self) -> Result<Option<Timestamp>, Error> {
        let inner = self.lock();
        inner.ended.clone().map_or(Ok(inner.fresh_at), Err)
    }

    pub(crate) fn corruption(&self) -> Option<Corruption> {
        self.lock().corruption
    }

    pub(crate) fn set_corruption(&self, corruption: Option<Corruption>) {
        self.lock().corruption = corruption;
    }

    pub(crate) fn lag(&self) -> Duration {
        self.lock().lag
    }
}

/// Methods that the driver calls.
impl Mailbox {
    pub(crate) fn waiting_work(&self) -> WaitingWork {
        self.flags.load()
    }

    pub(crate) fn set_last_index(&self, index: u64) {
        self.last_index.store(index, Ordering::Relaxed);
    }

    /// Also stores the verdict for the next start.
    pub(crate) fn set_diverged_at(&self, index: Option<u64>) {
        let number = index.unwrap_or(0);
        if self.diverged_at.swap(number, Ordering::AcqRel) != number {
            self.context().set_diverged(self.group, index);
            self.state_changed.notify_waiters();
        }
    }

    /// Frees the unused capacity of the queues.
    pub(crate) fn shrink_to_fit(&self) {
        let mut inner = self.lock();
        inner.session.shrink_to_fit();
        if inner.waiting.is_empty() {
            // An empty map keeps its last node.
            inner.waiting = BTreeMap::new();
        }
    }

    /// Takes the applier's progress since the last call. Also takes the new reads, unless there is
    /// no leader to ask.
    pub(crate) fn take_progress(&self, has_leader: bool) -> (Progress, Vec<Reader>) {
        let mut inner = self.lock();
        let mut readers = if has_leader { std::mem::take(&mut inner.readers) } else { Vec::new() };
        readers.retain(|reader| !reader.is_closed());
        let applied = inner.progress.applied;
        (std::mem::replace(&mut inner.progress, Progress { applied, ..Progress::default() }), readers)
    }

    /// The id of this replica's proposer session, and the next commands to send to the leader.
    pub(crate) fn take_commands(&self, now: u64, is_leader: bool) -> (u128, Vec<(u64, Vec<u8>)>) {
        let mut inner = self.lock();
        (inner.session.id(), inner.session.take_queued(now, is_leader))
    }

    /// Takes back reads that did not get a read index.
    pub(crate) fn requeue_readers(&self, readers: Vec<Reader>) {
        let mut inner = self.lock();
        match inner.ended.clone() {
            Some(why) => readers.into_iter().for_each(|reader| drop(reader.send(Err(why.clone())))),
            None => inner.readers.extend(readers),
        }
    }

    /// Lets these reads proceed once `index`, which was requested at `requested`, is applied.
    pub(crate) fn release_readers_at(&self, index: u64, requested: Timestamp, readers: Vec<Reader>) {
        let mut inner = self.lock();
        if inner.ended.is_some() {
            drop(inner);
            return self.requeue_readers(readers);
        }
        let (latest, all) = inner.waiting.entry(index).or_insert_with(|| (requested, Vec::new()));
        *latest = requested.max(*latest);
        all.extend(readers);
        inner.release_readers();
    }

    /// Queues a command for resending, because the copy that was sent did not reach the log.
    pub(crate) fn reject(&self, session: u128, number: u64, pause: Pause) {
        let mut inner = self.lock();
        if inner.session.id() == session {
            inner.session.reject(number, pause);
        }
    }

    /// Fails a command that no leader will ever append.
    pub(crate) fn refuse(&self, session: u128, number: u64, why: String) {
        let mut inner = self.lock();
        if inner.session.id() == session {
            inner.session.complete(number, Err(Error::Refused { group: self.group, why }));
        }
    }

    /// Stops resending this replica's commands that are among `entries`, which come from the
    /// current leader and so are in its log.
    pub(crate) fn confirm(&self, entries: &[Entry]) {
        let mut inner = self.lock();
        let session = &mut inner.session;
        if session.is_idle() {
            return;
        }
        let own = session.id();
        for header in
            entries.iter().filter_map(|entry| CommandHeader::of(&entry.data)).filter(|h| h.session == own)
        {
            session.confirm(header.number);
        }
    }

    /// Resends all pending commands, because there is a new leader, or the same one in a new term.
    pub(crate) fn leader_changed(&self) {
        let mut inner = self.lock();
        if !inner.session.is_idle() {
            inner.session.resend_all();
            drop(inner);
            self.wakeup.wake_driver();
        }
    }

    /// Advances the resend timers and updates admission control. Returns this member's load.
    pub(crate) fn tick(&self, now: u64, waits: ApplyWaits, peers: impl Iterator<Item = (u64, Load)>) -> Load {
        let mut inner = self.lock();
        inner.readers.retain(|reader| !reader.is_closed());
        inner.session.tick(now);
        inner.admission.set_peers(peers);
        let load = inner.admission.load(self.unapplied(&inner), waits);
        inner.lag = load.lag;
        load
    }
}

/// Methods that the applier calls.
impl Mailbox {
    pub(crate) fn session_id(&self) -> u128 {
        self.inner.lock().session.id()
    }

    /// Publishes the results of applying a batch of entries up to `index`.
    pub(crate) fn applied(&self, index: u64, effects: Effects) {
        let mut inner = self.lock();
        let is_news = effects.metadata.is_some() || effects.digest.is_some() || effects.is_session_evicted;
        inner.progress.applied = index;
        inner.progress.metadata = effects.metadata.or(inner.progress.metadata.take());
        inner.progress.digest = effects.digest.or(inner.progress.digest);
        for (number, outcome) in effects.outcomes {
            inner.session.complete(number, outcome);
        }
        // Renew the session only after delivering the outcomes, because a new session resends every
        // command that has no outcome.
        if effects.is_session_evicted {
            inner.session.renew(index);
        }
        inner.session.entries_applied();
        inner.release_readers();
        let needs_turn = is_news || inner.session.can_send();
        // The driver sees the work only once the lock is released.
        drop(inner);
        self.state_changed.notify_waiters();
        if needs_turn {
            self.wakeup.wake_driver();
        }
    }

    pub(crate) fn snapshot_installed(&self, index: u64, system: &SystemState) {
        self.lock().session.snapshot_installed(index, &system.dedup, self.group);
        self.applied(
            index,
            Effects { metadata: Some(Box::new(system.metadata.clone())), ..Effects::default() },
        );
    }

    pub(crate) fn snapshot_unreadable(&self, snapshot: UnreadableSnapshot) {
        self.lock().progress.unreadable = Some(Box::new(snapshot));
    }

    pub(crate) fn record_batch(&self, batch: AppliedBatch) {
        self.lock().admission.record_batch(batch);
    }

    pub(crate) fn applier_idle(&self) {
        self.lock().admission.set_idle();
    }

    /// Asks the driver for a writer of a snapshot at `index`, which is applied.
    pub(crate) fn request_writer(&self, index: u64) -> oneshot::Receiver<SnapshotWriter> {
        let (reply, writer) = oneshot::channel();
        let mut inner = self.lock();
        if inner.ended.is_none() {
            inner.progress.save = Some((index, reply));
        }
        drop(inner);
        self.wakeup.wake_driver();
        writer
    }

    pub(crate) fn snapshot_saved(&self, index: u64) {
        self.lock().progress.saved = Some(index);
        self.wakeup.wake_driver();
    }
}

impl Inner {
    fn check_open(&self, group: u64) -> Result<(), Error> {
        match &self.ended {
            Some(why) => Err(why.clone()),
            None if self.is_closing => Err(Error::Stopped { group }),
            None => Ok(()),
        }
    }

    fn work(&self) -> WaitingWork {
        let Progress { applied, metadata, digest, save, saved, unreadable } = &self.progress;
        let has_results = metadata.is_some()
            || digest.is_some()
            || save.is_some()
            || saved.is_some()
            || unreadable.is_some();
        WaitingWork {
            applied: *applied,
            has_requests: has_results || !self.readers.is_empty(),
            has_commands: self.session.can_send(),
        }
    }

    fn release_readers(&mut self) {
        while let Some(first) =
            self.waiting.first_entry().filter(|first| *first.key() <= self.progress.applied)
        {
            let (requested, readers) = first.remove();
            self.fresh_at = self.fresh_at.max(Some(requested));
            readers.into_iter().for_each(|reader| drop(reader.send(Ok(()))));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Wake, Waker};

    use super::*;
    use crate::mailbox::wakeup::Wakeups;

    /// Stands for a driver on another thread that takes its turn as soon as it is woken.
    struct PromptDriver {
        mailbox: Arc<Mailbox>,
        found: Mutex<Option<WaitingWork>>,
    }

    impl Wake for PromptDriver {
        fn wake(self: Arc<Self>) {
            *self.found.lock() = Some(self.mailbox.waiting_work());
        }
    }

    #[test]
    fn a_woken_driver_finds_the_results_of_the_applier() {
        let wakeups = Arc::new(Wakeups::default());
        let mailbox = Mailbox::new(7, &Context::for_test(), Wakeup::new(0, &wakeups), 0);
        let driver = Arc::new(PromptDriver { mailbox: Arc::clone(&mailbox), found: Mutex::default() });
        let waker = Waker::from(Arc::clone(&driver));
        let mut waiting = std::pin::pin!(wakeups.wait());
        assert!(waiting.as_mut().poll(&mut std::task::Context::from_waker(&waker)).is_pending());

        mailbox.applied(5, Effects { metadata: Some(Box::default()), ..Effects::default() });
        let expected = WaitingWork { applied: 5, has_requests: true, has_commands: false };
        assert_eq!(*driver.found.lock(), Some(expected));
    }

    #[test]
    fn a_driver_that_panics_fails_the_pending_commands() {
        let mailbox = Mailbox::new(7, &Context::for_test(), Wakeup::new(0, &Arc::default()), 0);
        let (_, mut outcome) = mailbox.submit(b"a command".to_vec(), 0, Duration::MAX).unwrap();
        mailbox.abandon();
        assert!(outcome.try_recv().is_ok(), "the command is still pending");
        assert!(matches!(
            mailbox.submit(b"another".to_vec(), 0, Duration::MAX),
            Err(Error::Failed { group: 7, .. })
        ));
    }
}
