//! Runs a replica's state machine: applies committed entries, and saves and installs snapshots.
//!
//! Entries are applied in time slices, so that reads and Raft's ticks get their turn. A slice runs
//! on the cheapest thread that will not stall others:
//!
//! * in the driver, if there are few entries and nobody is reading the state;
//! * otherwise in a task, which exists only while there is work;
//! * on the blocking pool, if the state machine is durable or has been slow, or is too new to tell.
//!
//! A snapshot is begun between two slices, so that its state belongs to its index. A second task
//! writes the state machine's view, if it has one, and syncs the file, while entries are applied.
//! With snapshots on demand, a sync of the database takes the place of saving, and a view is taken
//! only to [offer](super::view_offer) it to another member.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::Entry;
use seawall::raft::{Apply, Error as StoreError, IncomingSnapshot, NodeError, SnapshotSink, SnapshotWriter};
use tokio::sync::RwLock;

use super::error::ApplyError;
use super::log_growth::LogGrowth;
use super::view_offer::{Capture, ViewOffer};
use crate::application::snapshot_view::SnapshotView;
use crate::application::state_machine::StateMachine;
use crate::apply::replicated_state::ReplicatedState;
use crate::context::Context;
use crate::context::telemetry::event;
use crate::mailbox::admission::AppliedBatch;
use crate::mailbox::{Activity, Mailbox, UnreadableSnapshot};
use crate::reason::TroubleReason;
use crate::stream::feed::StreamFeed;
use crate::stream::sequencer::Sequencer;
use crate::util::hooks::{self, RareBranch};
use crate::wire::dedup::CommandHeader;

/// The most entries that the driver (the task that runs the Raft nodes) applies itself, instead of
/// handing them to a separate task.
const MAX_INLINE: usize = 64;

/// How long entries are applied without a break (a time slice): the short slice is for the driver
/// or a task, the long one for the blocking pool.
const SHORT_SLICE: Duration = Duration::from_micros(500);
const LONG_SLICE: Duration = Duration::from_millis(20);

/// The length of a durable state machine's time slice, which is one transaction.
const DURABLE_SLICE: Duration = Duration::from_millis(50);

/// After the driver has used up a whole time slice applying entries itself, a task applies one of
/// the following batches for each of these periods that the slice took. So a slow state machine
/// costs the driver little on average, and one that was only preempted soon returns to it.
const INLINE_ALLOWANCE: Duration = Duration::from_micros(50);
const MAX_INLINE_BACKOFF: u32 = 1000;

/// Queued batches are merged up to this many entries.
const MAX_BATCH: usize = 4096;

/// An [`Applier`] without its state machine's type, for the driver and the host.
pub(crate) trait AnyApplier: Send + Sync {
    /// Applies `work` after all earlier work. Returns the applied index if that was done at once;
    /// otherwise a task wakes the driver later.
    fn apply(self: Arc<Self>, work: Apply, activity: &Arc<Activity>) -> Option<u64>;

    /// Saves a snapshot soon, because the node needs one at or above `at_least`, or because the
    /// newest one `is_corrupt`. The node repeats its request at each tick until it has the
    /// snapshot.
    fn request_snapshot(self: Arc<Self>, at_least: u64, is_corrupt: bool, activity: &Arc<Activity>);

    /// Saves a snapshot if one is due without a new entry: after a restart, after a failure, or
    /// because the host's log has become too long.
    fn save_if_due(self: Arc<Self>, activity: &Arc<Activity>);

    /// Saves a snapshot if the group refuses commands for lack of space, and has applied some since
    /// its last one. Its log would never grow enough for the next, and only a snapshot shows
    /// whether the state has shrunk, and frees the space. A large group also saves one when its own
    /// disk becomes nearly full.
    fn save_if_blocked(self: Arc<Self>, activity: &Arc<Activity>);

    /// Drops the queued work, and takes entries again after an [`UnreadableSnapshot`].
    fn rewind(&self);

    fn snapshots_received(&self) -> u64;

    /// `None` unless the group has snapshots on demand.
    fn view_offer(&self) -> Option<&Arc<ViewOffer>>;

    /// `None` unless the group is a stream.
    fn stream_feed(&self) -> Option<&Arc<StreamFeed>>;

    /// A stream's sequencer, if the state has reached `index` and is not being changed.
    fn sequencer(&self, index: u64) -> Option<Sequencer>;

    /// Drops the state machine, and with it any open transaction that would block other groups.
    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
}

pub(crate) struct Applier<M> {
    mailbox: Arc<Mailbox>,
    is_durable: bool,
    view_offer: Option<Arc<ViewOffer>>,
    stream_feed: Option<Arc<StreamFeed>>,
    /// An asynchronous lock, because loading a snapshot may take long. `None` once closed.
    state: RwLock<Option<ReplicatedState<M>>>,
    queue: Mutex<WorkQueue>,
    /// The number of coming batches that the driver must hand to a task instead of applying them
    /// itself, because it was slow to apply an earlier one; see [`INLINE_ALLOWANCE`].
    inline_backoff: AtomicU32,
    /// The number of coming batches of commands that are applied on the blocking pool, because the
    /// state machine has yet to show that it is fast.
    probation: AtomicU32,
    /// Whether the last time slice of applying entries took at least [`SHORT_SLICE`].
    is_slow: AtomicBool,
    /// Whether a received snapshot has superseded the one that is being saved.
    is_save_superseded: AtomicBool,
}

#[derive(Default)]
struct WorkQueue {
    work: VecDeque<Work>,
    has_task: bool,
    is_saving: bool,
    is_snapshot_requested: bool,
    /// The queued entries follow a snapshot that could not be read, so they must not be applied.
    has_gap: bool,
    growth: LogGrowth,
    /// The index of the last snapshot saved.
    last_saved: u64,
    /// The last `DiskSpace::episode` in which a snapshot was saved to free space.
    saved_in_episode: u64,
    snapshots_received: u64,
}

impl WorkQueue {
    fn is_idle(&self) -> bool {
        !self.has_task && !self.has_gap
    }
}

enum Work {
    Entries(VecDeque<Entry>),
    Install(IncomingSnapshot),
    Save,
}

/// A snapshot whose content no longer depends on the state machine.
#[allow(clippy::large_enum_variant)] // Short-lived: one value per snapshot.
enum Captured {
    Written(SnapshotSink),
    /// The state of a stream, which is small, because its messages stay in the log.
    OfStream(SnapshotWriter, Vec<u8>),
    View(SnapshotWriter, SnapshotView),
}

/// A snapshot's file, which refuses data once nobody needs the snapshot, to end a long write early.
struct Interruptible<'a, M> {
    sink: &'a mut SnapshotSink,
    applier: &'a Applier<M>,
}

impl<M: StateMachine> Write for Interruptible<'_, M> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        if self.applier.is_save_obsolete() {
            Err(io::Error::other(ApplyError::ObsoleteSnapshot))
        } else {
            self.sink.write(buf)
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

impl<M: StateMachine> Applier<M> {
    pub(crate) fn new(mailbox: &Arc<Mailbox>, state: ReplicatedState<M>, growth: LogGrowth) -> Arc<Self> {
        Arc::new(Applier {
            mailbox: Arc::clone(mailbox),
            is_durable: state.is_durable(),
            view_offer: state.is_on_demand().then(|| ViewOffer::new(mailbox)),
            stream_feed: state.stream_bounds().map(|bounds| Arc::new(StreamFeed::new(bounds))),
            state: RwLock::new(Some(state)),
            queue: Mutex::new(WorkQueue { growth, ..WorkQueue::default() }),
            inline_backoff: AtomicU32::new(0),
            probation: AtomicU32::new(mailbox.context().settings.limits.probation_batches),
            is_slow: AtomicBool::new(false),
            is_save_superseded: AtomicBool::new(false),
        })
    }

    fn context(&self) -> &Context {
        self.mailbox.context()
    }

    /// Returns `None` if the replica has ended.
    pub(crate) async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Option<T> {
        self.state.read().await.as_ref().and_then(ReplicatedState::machine).map(read)
    }

    /// Returns `None` if the replica has ended.
    pub(crate) async fn history_id(&self) -> Option<u64> {
        self.state.read().await.as_ref().map(ReplicatedState::history_id)
    }

    /// The voters whose nearly full disks keep this group from growing, if it is a large one.
    pub(crate) fn blocking_voters(&self) -> Option<Vec<u64>> {
        let context = self.context();
        if !context.disk_space.has_shortages() {
            return None;
        }
        let short = context.disk_space.blocking_voters(&self.mailbox.view().borrow().voters)?;
        self.is_large().then_some(short)
    }

    fn is_large(&self) -> bool {
        let state_bytes = match &self.stream_feed {
            Some(feed) => feed.bounds().retained_bytes(),
            // Without a snapshot, the size of a database is not known.
            None if self.view_offer.is_some() => u64::MAX,
            None => self.queue.lock().growth.state_bytes(),
        };
        state_bytes > self.context().settings.limits.small_group_bytes
    }

    /// Changes the queue, and starts the task that works through the queue unless that task is
    /// already running.
    fn schedule(self: Arc<Self>, activity: &Arc<Activity>, change: impl FnOnce(&mut WorkQueue)) {
        let mut queue = self.queue.lock();
        change(&mut queue);
        if !std::mem::replace(&mut queue.has_task, true) {
            drop(queue);
            let context = Arc::clone(self.mailbox.context());
            let activity = Arc::clone(activity);
            context.tasks.spawn(async move {
                self.run(&activity).await;
            });
        }
    }

    async fn run(self: Arc<Self>, activity: &Arc<Activity>) {
        while let Some(work) = self.next() {
            let done = match work {
                Work::Entries(entries) => self.apply_all(entries).await,
                Work::Install(snapshot) => self.install(snapshot).await,
                Work::Save if self.view_offer.is_some() => self.sync(activity).await,
                Work::Save => {
                    Arc::clone(&self).save(activity).await;
                    Ok(())
                }
            };
            if let Err(why) = done {
                self.mailbox.fail(why.reason(), why);
                return self.close().await;
            }
            self.mailbox.wakeup().wake_driver();
        }
    }

    fn is_snapshot_due(&self, queue: &WorkQueue) -> bool {
        let context = self.context();
        // The snapshot of a stream frees no entries.
        let allowance = if self.stream_feed.is_some() { u64::MAX } else { context.log_allowance() };
        let is_log_long = queue.growth.is_snapshot_due(context.settings.snapshot_every, allowance);
        let is_view_wanted = self.view_offer.as_ref().is_some_and(|offer| offer.is_wanted());
        !queue.is_saving && (queue.is_snapshot_requested || is_log_long || is_view_wanted)
    }

    fn next(&self) -> Option<Work> {
        let mut queue = self.queue.lock();
        if self.is_snapshot_due(&queue) {
            queue.is_saving = true;
            queue.is_snapshot_requested = false;
            queue.growth.begin_snapshot();
            return Some(Work::Save);
        }
        while queue.has_gap && matches!(queue.work.front(), Some(Work::Entries(_))) {
            queue.work.pop_front();
        }
        let mut next = queue.work.pop_front();
        if let Some(Work::Entries(entries)) = &mut next {
            while entries.len() < MAX_BATCH
                && let Some(Work::Entries(more)) = queue.work.front_mut()
            {
                entries.append(more);
                queue.work.pop_front();
            }
        }
        queue.has_task = next.is_some();
        if next.is_none() {
            queue.work.shrink_to_fit();
            self.mailbox.applier_idle();
        }
        next
    }

    /// Whether one of these entries might hold up a thread that other groups need.
    fn may_stall(&self, entries: &VecDeque<Entry>) -> bool {
        let is_suspect = self.probation.load(Ordering::Relaxed) > 0 || self.context().apply_isolation.is_on();
        is_suspect && entries.iter().any(|entry| CommandHeader::of(&entry.data).is_some())
    }

    /// Applies entries for one time slice on the driver's own task, if that is cheap. Returns the
    /// applied index.
    fn apply_inline(&self, entries: &mut VecDeque<Entry>) -> Option<u64> {
        if self.is_durable
            || entries.len() > MAX_INLINE
            || self.may_stall(entries)
            || !self.queue.lock().is_idle()
        {
            return None;
        }
        if self.inline_backoff.try_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1)).is_ok()
        {
            return None;
        }
        let mut state = self.state.try_write().ok()?;
        let batch = self.apply_on_runtime(&mut state, entries).ok()?;
        if self.is_slow.load(Ordering::Relaxed) {
            let periods = batch.elapsed.max(SHORT_SLICE).as_micros() / INLINE_ALLOWANCE.as_micros();
            let backoff = u32::try_from(periods).unwrap_or(u32::MAX).min(MAX_INLINE_BACKOFF);
            self.inline_backoff.store(backoff, Ordering::Relaxed);
        }
        state.as_ref().map(|state| state.applied().index)
    }

    async fn apply_all(self: &Arc<Self>, mut entries: VecDeque<Entry>) -> Result<(), ApplyError> {
        while !entries.is_empty() {
            let batch;
            let may_stall = self.may_stall(&entries);
            if may_stall {
                let left = self.probation.load(Ordering::Relaxed);
                self.probation.store(left.saturating_sub(1), Ordering::Relaxed);
            }
            if self.is_durable || may_stall || self.is_slow.load(Ordering::Relaxed) {
                let this = Arc::clone(self);
                let slice = if self.is_durable { DURABLE_SLICE } else { LONG_SLICE };
                let applying = self.context().tasks.block(move || {
                    let measured = this.apply_slice(&mut this.state.blocking_write(), &mut entries, slice);
                    measured.map(|measured| (measured, entries))
                });
                (batch, entries) = applying.await??;
            } else {
                batch = self.apply_on_runtime(&mut *self.state.write().await, &mut entries)?;
                tokio::task::yield_now().await;
            }
            self.mailbox.record_batch(batch);
            self.mailbox.wakeup().wake_driver();
        }
        Ok(())
    }

    /// Applies entries for one short time slice, on a thread that other groups need.
    fn apply_on_runtime(
        &self,
        state: &mut Option<ReplicatedState<M>>,
        entries: &mut VecDeque<Entry>,
    ) -> Result<AppliedBatch, ApplyError> {
        let batch = self.apply_slice(state, entries, SHORT_SLICE)?;
        self.context().apply_isolation.record_on_runtime(batch.elapsed);
        Ok(batch)
    }

    /// Applies entries for one time slice.
    fn apply_slice(
        &self,
        state: &mut Option<ReplicatedState<M>>,
        entries: &mut VecDeque<Entry>,
        time: Duration,
    ) -> Result<AppliedBatch, ApplyError> {
        let state = state.as_mut().ok_or(ApplyError::Ended)?;
        let started = Instant::now();
        let applied = state.apply(entries, self.mailbox.session_id(), time);
        // Fail the replica while the lock on the state is held, so that the next reader learns the
        // reason.
        let effects = applied.inspect_err(|why| self.mailbox.fail(why.reason(), why))?;
        let elapsed = started.elapsed();
        let count = effects.entries;
        self.is_slow
            .store(elapsed >= SHORT_SLICE || hooks::takes(RareBranch::SlowStateMachine), Ordering::Relaxed);
        self.context().metrics.apply_seconds.record(elapsed);
        if !self.is_durable {
            self.context().apply_isolation.record_overrun(elapsed.saturating_sub(time));
        }
        let mut queue = self.queue.lock();
        queue.growth.add(count, effects.bytes);
        // Once a snapshot covers a skipped command, a restart no longer needs
        // `HostOptions::skip_command`.
        queue.is_snapshot_requested |= !effects.skipped.is_empty();
        drop(queue);
        for index in &effects.skipped {
            self.mailbox.troubles().record(
                TroubleReason::CommandSkipped { index: *index },
                format!("skipped the command at index {index}, as configured"),
            );
        }
        self.publish_stream(state);
        self.mailbox.applied(state.applied().index, effects);
        Ok(AppliedBatch { elapsed, entries: count })
    }

    /// Shows a stream's new bounds to its readers. Trimmed entries go only below a snapshot.
    fn publish_stream(&self, state: &ReplicatedState<M>) {
        let Some((feed, bounds)) = self.stream_feed.as_ref().zip(state.stream_bounds()) else { return };
        let before = feed.publish(bounds);
        if !bounds.is_behind && (before.is_behind || bounds.start.offset > before.start.offset) {
            let mut queue = self.queue.lock();
            if bounds.start.index > queue.last_saved {
                queue.growth.save_soon();
            }
        }
    }

    async fn install(self: &Arc<Self>, snapshot: IncomingSnapshot) -> Result<(), ApplyError> {
        let this = Arc::clone(self);
        self.is_save_superseded.store(true, Ordering::Relaxed);
        self.context().tasks.block(move || this.load(&snapshot)).await?
    }

    /// Replaces the state with another member's snapshot. Blocks.
    fn load(&self, snapshot: &IncomingSnapshot) -> Result<(), ApplyError> {
        let index = snapshot.index();
        let failed = |source| ApplyError::Install { index, source: Box::new(source) };
        let mut state = self.state.blocking_write();
        let state = state.as_mut().ok_or(ApplyError::Ended)?;
        // A failed load would leave the state machine half changed, so the file is verified first.
        let length = match snapshot.reader().and_then(|mut data| io::copy(&mut data, &mut io::sink())) {
            Ok(length) => length,
            Err(e) if seawall::error::is_shortage(&e) => return Err(failed(e.into())),
            Err(e) => return self.give_up_snapshot(state, index, &failed(e.into())),
        };
        let mut data = snapshot.reader().map_err(|e| failed(e.into()))?;
        let loaded = state.install(snapshot, &mut data);
        loaded.map_err(failed).inspect_err(|e| self.mailbox.fail(e.reason(), e))?;
        let mut queue = self.queue.lock();
        queue.growth = LogGrowth::after_snapshot(length);
        queue.snapshots_received += 1;
        queue.has_gap = false;
        drop(queue);
        self.publish_stream(state);
        self.mailbox.snapshot_installed(index, state.system());
        let context = self.context();
        context.metrics.snapshots_received.increment(1);
        event!(info, "snapshot installed", member = context.id, group = self.mailbox.group(), index = index);
        Ok(())
    }

    /// Keeps the old state, and lets the driver get another snapshot.
    fn give_up_snapshot(
        &self,
        state: &mut ReplicatedState<M>,
        index: u64,
        why: &ApplyError,
    ) -> Result<(), ApplyError> {
        // The node takes the position at which it starts for durable.
        if state.is_on_demand() {
            state.sync()?;
        }
        self.queue.lock().has_gap = true;
        let unreadable = UnreadableSnapshot { index, state: state.applied(), why: why.to_string() };
        self.mailbox.snapshot_unreadable(unreadable);
        Ok(())
    }

    /// Syncs the database, so that the log can be compacted, and offers a view if one is wanted.
    async fn sync(self: &Arc<Self>, activity: &Arc<Activity>) -> Result<(), ApplyError> {
        self.is_save_superseded.store(false, Ordering::Relaxed);
        let capture = self.view_offer.as_ref().and_then(ViewOffer::begin_capture);
        let this = Arc::clone(self);
        let syncing = self.context().tasks.block(move || {
            let mut state = this.state.blocking_write();
            let state = state.as_mut().ok_or(ApplyError::Ended)?;
            state.sync().inspect_err(|e| this.mailbox.fail(e.reason(), e))?;
            Ok::<_, ApplyError>((state.applied().index, capture.map(|capture| (capture, state.view()))))
        });
        let (index, captured) = syncing.await??;
        self.mailbox.snapshot_saved(index);
        let mut queue = self.queue.lock();
        queue.last_saved = index;
        queue.growth.finish_snapshot(0);
        queue.is_saving = captured.is_some();
        drop(queue);
        if let Some((capture, view)) = captured {
            let view = view.and_then(|view| view.ok_or(ApplyError::NoView));
            self.context().tasks.spawn(Arc::clone(self).offer(capture, index, view, Arc::clone(activity)));
        }
        Ok(())
    }

    async fn offer(
        self: Arc<Self>,
        capture: Capture,
        index: u64,
        view: Result<SnapshotView, ApplyError>,
        activity: Arc<Activity>,
    ) {
        let check = || match self.queue.lock().growth.new_bytes() {
            _ if self.is_save_obsolete() => Err(ApplyError::ObsoleteSnapshot),
            bytes if bytes > self.context().settings.transfer_hold_bytes() => {
                Err(ApplyError::SlowTransfer(bytes))
            }
            _ => Ok(()),
        };
        if let Err(why) = async { capture.offer(index, view?, check).await }.await {
            self.report_unsaved(index, &why);
        }
        self.queue.lock().is_saving = false;
        self.save_if_due(&activity);
    }

    /// Begins a snapshot, and returns as soon as entries may be applied again.
    async fn save(self: Arc<Self>, activity: &Arc<Activity>) {
        self.is_save_superseded.store(false, Ordering::Relaxed);
        let index = self.state.read().await.as_ref().map_or(0, |state| state.applied().index);
        let Ok(writer) = self.mailbox.request_writer(index).await else {
            // The group already has a snapshot at this index, or is receiving one.
            self.queue.lock().is_saving = false;
            return;
        };
        let this = Arc::clone(&self);
        let context = Arc::clone(self.mailbox.context());
        let captured = match context.tasks.block(move || this.capture(writer)).await {
            Ok(Ok(captured)) => captured,
            Ok(Err(e)) => return self.finish_saving(index, Err(e)),
            Err(e) => return self.finish_saving(index, Err(e.into())),
        };
        // The activity makes a stop of the group wait until the view, which may hold a transaction
        // of the application's database, is dropped.
        let this = Arc::clone(&self);
        let activity = Arc::clone(activity);
        context.tasks.spawn(async move {
            let stored = self.context().tasks.block(move || this.store(captured)).await;
            self.finish_saving(index, stored.unwrap_or_else(|e| Err(e.into())));
            // Another snapshot may have become due meanwhile, in a group that is now idle.
            self.save_if_due(&activity);
        });
    }

    /// Takes the state machine's view, or else lets it write its state.
    fn capture(&self, writer: SnapshotWriter) -> Result<Captured, ApplyError> {
        let state = self.state.blocking_read();
        let state = state.as_ref().ok_or(ApplyError::Ended)?;
        if self.stream_feed.is_some() {
            let mut data = Vec::new();
            return state.save(&mut data).map(|()| Captured::OfStream(writer, data));
        }
        match state.view()? {
            Some(view) => Ok(Captured::View(writer, view)),
            None => self.write(writer, |to| state.save(to)).map(Captured::Written),
        }
    }

    fn write(
        &self,
        writer: SnapshotWriter,
        save: impl FnOnce(&mut dyn Write) -> Result<(), ApplyError>,
    ) -> Result<SnapshotSink, ApplyError> {
        let mut sink = writer.sink().map_err(|e| self.writer_failed(e))?;
        save(&mut Interruptible { sink: &mut sink, applier: self })?;
        // The application may have ignored a refused write.
        if self.is_save_obsolete() { Err(ApplyError::ObsoleteSnapshot) } else { Ok(sink) }
    }

    /// Completes a snapshot durably. Returns its length.
    fn store(&self, captured: Captured) -> Result<u64, ApplyError> {
        let sink = match captured {
            Captured::Written(sink) => sink,
            // A trim frees space only below a snapshot, so a full disk must take this one.
            Captured::OfStream(writer, data) => {
                return writer.save(&data).map(|()| data.len() as u64).map_err(|e| self.writer_failed(e));
            }
            Captured::View(writer, view) => self.write(writer, |to| Ok(view.save(to)?))?,
        };
        let length = sink.written();
        sink.finish().map(|()| length).map_err(|e| self.store_failed(e))
    }

    /// Converts an error of the log. The log learns of a received snapshot before the applier
    /// does.
    fn store_failed(&self, error: StoreError) -> ApplyError {
        if matches!(error, StoreError::SnapshotNotNewer { .. }) {
            self.is_save_superseded.store(true, Ordering::Relaxed);
        }
        error.into()
    }

    fn writer_failed(&self, error: NodeError) -> ApplyError {
        match error {
            NodeError::Storage(e) => self.store_failed(e),
            e => e.into(),
        }
    }

    /// Whether the snapshot that is being saved is no longer needed. Once true, this stays true
    /// until the next one begins.
    fn is_save_obsolete(&self) -> bool {
        self.is_save_superseded.load(Ordering::Relaxed) || self.mailbox.has_ended()
    }

    fn finish_saving(&self, index: u64, length: Result<u64, ApplyError>) {
        let context = self.context();
        let is_obsolete = self.is_save_obsolete();
        let mut queue = self.queue.lock();
        queue.is_saving = false;
        if let Ok(length) = length {
            queue.last_saved = index;
            queue.growth.finish_snapshot(length);
        } else if !is_obsolete {
            queue.growth.snapshot_failed();
        }
        drop(queue);
        match length {
            Ok(bytes) => {
                context.metrics.snapshots_saved.increment(1);
                event!(
                    debug,
                    "snapshot saved",
                    member = context.id,
                    group = self.mailbox.group(),
                    index = index,
                    bytes = bytes
                );
                self.mailbox.snapshot_saved(index);
            }
            Err(_) if is_obsolete => {}
            Err(why) => self.report_unsaved(index, &why),
        }
    }

    fn report_unsaved(&self, index: u64, why: &ApplyError) {
        self.context().metrics.snapshots_failed.increment(1);
        let problem = match self.view_offer {
            Some(_) => format!("the view of the database at {index} was not sent: {why}"),
            None => format!("no snapshot was saved at {index}: {why}"),
        };
        self.mailbox.troubles().record(TroubleReason::SnapshotNotSaved, problem);
    }
}

impl<M: StateMachine> AnyApplier for Applier<M> {
    fn rewind(&self) {
        let mut queue = self.queue.lock();
        queue.work.clear();
        queue.has_gap = false;
    }

    fn snapshots_received(&self) -> u64 {
        self.queue.lock().snapshots_received
    }

    fn view_offer(&self) -> Option<&Arc<ViewOffer>> {
        self.view_offer.as_ref()
    }

    fn stream_feed(&self) -> Option<&Arc<StreamFeed>> {
        self.stream_feed.as_ref()
    }

    fn sequencer(&self, index: u64) -> Option<Sequencer> {
        self.state.try_read().ok()?.as_ref()?.sequencer(index)
    }

    fn apply(self: Arc<Self>, work: Apply, activity: &Arc<Activity>) -> Option<u64> {
        let mut entries = match work {
            Apply::Entries(entries) => VecDeque::from(entries),
            Apply::Snapshot(snapshot) => {
                self.schedule(activity, |queue| queue.work.push_back(Work::Install(snapshot)));
                return None;
            }
        };
        let last = entries.back()?.index;
        if seawall::without('s') && entries.iter().all(|entry| entry.data.len() == 256) {
            return Some(last);
        }
        if seawall::without('a') && entries.iter().all(|entry| entry.data.len() > 256 && CommandHeader::of(&entry.data).is_some()) {
            let own = self.mailbox.session_id();
            let headers = entries.iter().filter_map(|entry| CommandHeader::of(&entry.data));
            let outcomes = headers.filter(|it| it.session == own).map(|it| (it.number, Ok(Vec::new()))).collect();
            self.mailbox.applied(last, crate::mailbox::effects::Effects { outcomes, ..Default::default() });
            return Some(last);
        }
        let applied = self.apply_inline(&mut entries);
        let is_snapshot_due = self.is_snapshot_due(&self.queue.lock());
        if !entries.is_empty() {
            self.schedule(activity, |queue| queue.work.push_back(Work::Entries(entries)));
        } else if is_snapshot_due {
            self.schedule(activity, |_| {});
        }
        applied
    }

    fn request_snapshot(self: Arc<Self>, at_least: u64, is_corrupt: bool, activity: &Arc<Activity>) {
        // The request may predate the end of a save that satisfies it. If the save in progress does
        // not, the node asks again.
        self.schedule(activity, |queue| {
            queue.is_snapshot_requested |= !queue.is_saving && (is_corrupt || at_least > queue.last_saved);
        });
    }

    fn save_if_due(self: Arc<Self>, activity: &Arc<Activity>) {
        if self.is_snapshot_due(&self.queue.lock()) && !self.mailbox.has_ended() {
            self.schedule(activity, |_| {});
        }
    }

    fn save_if_blocked(self: Arc<Self>, activity: &Arc<Activity>) {
        let queue = self.queue.lock();
        let is_outdated = !queue.is_saving && queue.growth.has_new_data();
        let disk_space = &self.context().disk_space;
        let new_episode = disk_space.episode().filter(|episode| *episode != queue.saved_in_episode);
        drop(queue);
        let is_wanted = || self.blocking_voters().is_some() || (new_episode.is_some() && self.is_large());
        if is_outdated && is_wanted() && disk_space.admit_snapshot() {
            self.schedule(activity, |queue| {
                queue.is_snapshot_requested = true;
                queue.saved_in_episode = new_episode.unwrap_or(queue.saved_in_episode);
            });
        }
    }

    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            // Hold the lock until the state machine is dropped, so that a second caller waits for
            // that too.
            let mut slot = self.state.write().await;
            let state = slot.take();
            // Returns the permit for a view that nobody will take.
            drop(self.view_offer.as_ref().and_then(ViewOffer::begin_capture));
            // A panic in the application's `Drop` no longer matters.
            drop(self.context().tasks.block(move || drop(state)).await);
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::application::data::Data as _;
    use crate::application::in_memory::InMemory;
    use crate::mailbox::wakeup::Wakeup;
    use crate::wire::envelope::Payload;
    use crate::wire::metadata::Control;

    /// Moves money between two accounts, and panics halfway through a large transfer.
    struct Accounts(u64, u64);

    impl StateMachine for Accounts {
        type Command = u64;
        type Answer = ();

        fn apply(&mut self, amount: u64) {
            self.0 -= amount;
            assert!(amount < 10, "a bug in the application");
            self.1 += amount;
        }

        fn save(&self, _: &mut dyn Write) -> io::Result<()> {
            Ok(())
        }

        fn load(&mut self, _: &mut dyn Read) -> io::Result<()> {
            Ok(())
        }
    }

    fn entry(index: u64, amount: u64) -> VecDeque<Entry> {
        let header = CommandHeader { session: 1, opened: 0, number: index, below: 0 };
        let mut entry = Entry::default();
        entry.index = index;
        entry.term = 1;
        entry.data = Payload::Command { header, required_version: 0, command: &amount.encode().unwrap() }
            .encode()
            .into();
        [entry].into()
    }

    #[tokio::test]
    async fn a_view_has_the_state_the_sessions_and_the_metadata_of_its_index() {
        let machine = InMemory::new(0, |sum: &mut u64, add: u64| *sum += add);
        let mut state = ReplicatedState::recover(7, &Context::for_test(), machine).unwrap();
        let saved = |state: &ReplicatedState<_>| {
            let mut bytes = Vec::new();
            state.save(&mut bytes).map(|()| bytes).unwrap()
        };
        state.apply(&mut entry(1, 5), 0, Duration::MAX).unwrap();
        let view = state.view().unwrap().unwrap();
        let expected = saved(&state);
        let before = state.system().clone();
        let mut later: VecDeque<_> = [entry(2, 6), entry(3, 0)].into_iter().flatten().collect();
        later[1].data = Payload::Control(Control::SetClusterId(crate::wire::cluster_id::ClusterId::random()))
            .encode()
            .into();
        state.apply(&mut later, 0, Duration::MAX).unwrap();
        assert!(state.system().dedup != before.dedup && state.system().metadata != before.metadata);
        let mut viewed = Vec::new();
        view.save(&mut viewed).unwrap();
        assert_eq!(viewed, expected);
    }

    #[tokio::test]
    async fn a_half_applied_command_is_never_read() {
        let context = Context::for_test();
        let mailbox = Mailbox::new(7, &context, Wakeup::new(0, &Arc::default()), 0);
        let applier = Applier::new(
            &mailbox,
            ReplicatedState::recover(7, &context, Accounts(100, 0)).unwrap(),
            LogGrowth::default(),
        );
        applier.apply_all(entry(1, 5)).await.unwrap();
        assert_eq!(applier.read(|accounts| accounts.0 + accounts.1).await, Some(100));
        assert!(applier.apply_all(entry(2, 50)).await.unwrap_err().to_string().contains("at index 2"));
        assert!(applier.apply_all(entry(3, 5)).await.is_err());
        assert_eq!(applier.read(|accounts| accounts.0 + accounts.1).await, None);
        assert!(mailbox.has_ended());
    }
}
