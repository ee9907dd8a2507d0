//! Runs a replica's state machine: applies committed entries, and saves and installs snapshots.
//!
//! Entries are applied in time slices, so that reads and Raft's ticks get their turn. A slice runs
//! on the cheapest thread that will not stall others:
//!
//! * in the driver, if there are few entries and nobody is reading the state;
//! * otherwise in a task, which exists only while there is work;
//! * on the blocking pool, if the state machine is durable or has been slow.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::Entry;
use seawall::raft::{Apply, IncomingSnapshot, SnapshotSink, SnapshotWriter};
use tokio::sync::RwLock;

use crate::host_context::Context;
use crate::replicated_state::State;
use crate::shared_group_state::{Activity, Mailbox};
use crate::state_machine::StateMachine;
use crate::telemetry::event;

/// The most entries that the driver (the task that runs the Raft nodes) applies itself, instead of
/// handing them to a separate task.
const MAX_INLINE: usize = 64;

/// How long entries are applied without a break (a time slice): the short slice is for the driver
/// or a task, the long one for the blocking pool.
const SHORT_SLICE: Duration = Duration::from_micros(500);
const LONG_SLICE: Duration = Duration::from_millis(20);

/// The length of a durable state machine's time slice, which is one transaction.
const DURABLE_SLICE: Duration = Duration::from_millis(50);

/// After the driver has used up a whole time slice applying entries itself, this many of the
/// following batches are applied in a separate task instead.
const INLINE_BACKOFF: u32 = 1000;

/// Queued batches are merged up to this many entries.
const MAX_BATCH: usize = 4096;

/// A snapshot is saved after this many bytes of entries, or twice the last snapshot's size if more.
const SNAPSHOT_AFTER: u64 = 4 << 20;

/// The log space of an entry besides its data.
const ENTRY_OVERHEAD: u64 = 64;

const ENDED: &str = "the replica has ended";

/// An [`Applier`] without its state machine's type, for the driver and the host.
pub(crate) trait AnyApplier: Send + Sync {
    /// Applies `work` after all earlier work. Returns the applied index if that was done at once;
    /// otherwise a task wakes the driver later.
    fn apply(self: Arc<Self>, work: Apply, activity: &Arc<Activity>) -> Option<u64>;

    /// Saves a snapshot soon, because a follower needs one.
    fn request_snapshot(self: Arc<Self>, activity: &Arc<Activity>);

    /// Drops the state machine, and with it any open transaction that would block other groups.
    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
}

pub(crate) struct Applier<M> {
    mailbox: Arc<Mailbox>,
    is_durable: bool,
    /// An asynchronous lock, because loading a snapshot may take long. `None` once closed.
    state: RwLock<Option<State<M>>>,
    queue: Mutex<Queue>,
    /// The number of coming batches that the driver must hand to a task instead of applying them
    /// itself, because it was slow to apply an earlier one; see [`INLINE_BACKOFF`].
    inline_backoff: AtomicU32,
    /// Whether the last time slice of applying entries took at least [`SHORT_SLICE`].
    is_slow: AtomicBool,
}

#[derive(Default)]
struct Queue {
    work: VecDeque<Work>,
    has_task: bool,
    is_saving: bool,
    is_snapshot_requested: bool,
    /// The number and the bytes of the entries applied since the last snapshot.
    entries: u64,
    bytes: u64,
    last_snapshot_length: u64,
    snapshots_received: u64,
}

enum Work {
    Entries(VecDeque<Entry>),
    Install(IncomingSnapshot),
    Save,
}

impl<M: StateMachine> Applier<M> {
    pub(crate) fn new(mailbox: &Arc<Mailbox>, state: State<M>) -> Arc<Self> {
        Arc::new(Applier {
            mailbox: Arc::clone(mailbox),
            is_durable: state.is_durable(),
            state: RwLock::new(Some(state)),
            queue: Mutex::default(),
            inline_backoff: AtomicU32::new(0),
            is_slow: AtomicBool::new(false),
        })
    }

    fn context(&self) -> &Context {
        self.mailbox.context()
    }

    /// Returns `None` if the replica has ended.
    pub(crate) async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Option<T> {
        self.state.read().await.as_ref().and_then(State::machine).map(read)
    }

    pub(crate) fn snapshots_received(&self) -> u64 {
        self.queue.lock().snapshots_received
    }

    /// Changes the queue, and starts the task that works through the queue unless that task is
    /// already running.
    fn schedule(self: Arc<Self>, activity: &Arc<Activity>, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.queue.lock();
        change(&mut queue);
        if !std::mem::replace(&mut queue.has_task, true) {
            drop(queue);
            let (context, activity) = (Arc::clone(self.mailbox.context()), Arc::clone(activity));
            context.tasks.spawn(async move {
                self.run().await;
                drop(activity);
            });
        }
    }

    async fn run(self: Arc<Self>) {
        while let Some(work) = self.next() {
            let done = match work {
                Work::Entries(entries) => self.apply_all(entries).await,
                Work::Install(snapshot) => self.install(snapshot).await,
                Work::Save => {
                    Arc::clone(&self).save().await;
                    Ok(())
                }
            };
            if let Err(why) = done {
                self.mailbox.fail(why);
                return self.close().await;
            }
            self.mailbox.wakeup().wake_driver();
        }
    }

    fn is_snapshot_due(&self, queue: &Queue) -> bool {
        let is_log_long = match self.context().settings.snapshot_every {
            Some(entries) => queue.entries >= entries,
            None => queue.bytes >= SNAPSHOT_AFTER.max(2 * queue.last_snapshot_length),
        };
        !queue.is_saving && (queue.is_snapshot_requested || is_log_long)
    }

    fn next(&self) -> Option<Work> {
        let mut queue = self.queue.lock();
        if self.is_snapshot_due(&queue) {
            (queue.is_saving, queue.is_snapshot_requested) = (true, false);
            (queue.entries, queue.bytes) = (0, 0);
            return Some(Work::Save);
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
            self.mailbox.applier_idle();
        }
        next
    }

    /// Applies entries for one time slice on the driver's own task, if that is cheap. Returns the
    /// applied index.
    fn apply_inline(&self, entries: &mut VecDeque<Entry>) -> Option<u64> {
        if self.is_durable || entries.len() > MAX_INLINE || self.queue.lock().has_task {
            return None;
        }
        if self
            .inline_backoff
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1))
            .is_ok()
        {
            return None;
        }
        let mut state = self.state.try_write().ok()?;
        self.apply_slice(&mut state, entries, SHORT_SLICE).ok()?;
        if self.is_slow.load(Ordering::Relaxed) {
            self.inline_backoff.store(INLINE_BACKOFF, Ordering::Relaxed);
        }
        state.as_ref().map(|state| state.applied().0)
    }

    async fn apply_all(self: &Arc<Self>, mut entries: VecDeque<Entry>) -> Result<(), String> {
        while !entries.is_empty() {
            let (elapsed, count);
            if self.is_durable || self.is_slow.load(Ordering::Relaxed) {
                let (this, slice) =
                    (Arc::clone(self), if self.is_durable { DURABLE_SLICE } else { LONG_SLICE });
                let applying = self.context().tasks.block(move || {
                    let measured = this.apply_slice(&mut this.state.blocking_write(), &mut entries, slice);
                    measured.map(|measured| (measured, entries))
                });
                ((elapsed, count), entries) = applying.await??;
            } else {
                (elapsed, count) =
                    self.apply_slice(&mut *self.state.write().await, &mut entries, SHORT_SLICE)?;
                tokio::task::yield_now().await;
            }
            self.mailbox.record_batch(elapsed, count);
            self.mailbox.wakeup().wake_driver();
        }
        Ok(())
    }

    /// Applies entries for one time slice. Returns the time taken and the number of entries
    /// applied.
    fn apply_slice(
        &self,
        state: &mut Option<State<M>>,
        entries: &mut VecDeque<Entry>,
        time: Duration,
    ) -> Result<(Duration, u64), String> {
        let (state, started) = (state.as_mut().ok_or(ENDED)?, Instant::now());
        let applied = state.apply(entries, self.mailbox.session_id(), time);
        // Fail the replica while the lock on the state is held, so that the next reader learns the
        // reason.
        let effects = applied.inspect_err(|why| self.mailbox.fail(why.clone()))?;
        let (elapsed, count) = (started.elapsed(), effects.entries);
        self.is_slow.store(elapsed >= SHORT_SLICE, Ordering::Relaxed);
        self.context().metrics.apply_seconds.record(elapsed);
        let mut queue = self.queue.lock();
        queue.entries += count;
        queue.bytes += effects.bytes + count * ENTRY_OVERHEAD;
        // Once a snapshot covers a skipped command, a restart no longer needs
        // `HostOptions::skip_command`.
        queue.is_snapshot_requested |= !effects.skipped.is_empty();
        drop(queue);
        for index in &effects.skipped {
            self.mailbox.troubles().record(&format!("skipped the command at index {index}, as configured"));
        }
        self.mailbox.applied(state.applied().0, effects);
        Ok((elapsed, count))
    }

    /// Replaces the state with the leader's snapshot.
    async fn install(self: &Arc<Self>, snapshot: IncomingSnapshot) -> Result<(), String> {
        let (this, index) = (Arc::clone(self), snapshot.index());
        let failed = move |why: &String| format!("the snapshot at index {index} cannot be loaded: {why}");
        let installing = self.context().tasks.block(move || {
            let mut data = snapshot.reader().map_err(|e| e.to_string())?;
            let length = data.len();
            let mut state = this.state.blocking_write();
            let state = state.as_mut().ok_or(ENDED)?;
            state
                .load((index, snapshot.term()), &mut data)
                .inspect_err(|why| this.mailbox.fail(failed(why)))?;
            let mut queue = this.queue.lock();
            (queue.entries, queue.bytes, queue.last_snapshot_length) = (0, 0, length);
            queue.snapshots_received += 1;
            drop(queue);
            this.mailbox.snapshot_installed(index, state.system());
            Ok::<_, String>(())
        });
        installing.await?.map_err(|why| failed(&why))?;
        self.context().metrics.snapshots_received.increment(1);
        event!(
            info,
            "snapshot installed",
            member = self.context().id,
            group = self.mailbox.group(),
            index = index
        );
        Ok(())
    }

    /// Saves a snapshot. After a failure, the next attempt comes when another one is due.
    async fn save(self: Arc<Self>) {
        let index = self.state.read().await.as_ref().map_or(0, |state| state.applied().0);
        let Ok(writer) = self.mailbox.request_writer(index).await else {
            // The group already has a snapshot at this index, or is receiving one.
            self.queue.lock().is_saving = false;
            return;
        };
        let (this, context) = (Arc::clone(&self), Arc::clone(self.mailbox.context()));
        let sink = match context.tasks.block(move || this.write(writer)).await {
            Ok(Ok(sink)) => sink,
            Ok(Err(why)) | Err(why) => return self.finish_saving(index, Err(why)),
        };
        // Sync the snapshot in a separate task, so that commands are applied meanwhile.
        context.tasks.spawn(async move {
            let length = sink.written();
            let synced = self.context().tasks.block(move || sink.finish().map_err(|e| e.to_string())).await;
            self.finish_saving(index, synced.and_then(|synced| synced).map(|()| length));
        });
    }

    fn write(&self, writer: SnapshotWriter) -> Result<SnapshotSink, String> {
        let mut sink = writer.sink().map_err(|e| e.to_string())?;
        self.state.blocking_read().as_ref().ok_or(ENDED)?.save(&mut sink)?;
        Ok(sink)
    }

    fn finish_saving(&self, index: u64, length: Result<u64, String>) {
        let (context, mut queue) = (self.context(), self.queue.lock());
        queue.is_saving = false;
        queue.last_snapshot_length = *length.as_ref().unwrap_or(&queue.last_snapshot_length);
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
            Err(why) => {
                context.metrics.snapshots_failed.increment(1);
                self.mailbox.troubles().record(&format!("no snapshot was saved at {index}: {why}"));
            }
        }
    }
}

impl<M: StateMachine> AnyApplier for Applier<M> {
    fn apply(self: Arc<Self>, work: Apply, activity: &Arc<Activity>) -> Option<u64> {
        let mut entries = match work {
            Apply::Entries(entries) => VecDeque::from(entries),
            Apply::Snapshot(snapshot) => {
                self.schedule(activity, |queue| queue.work.push_back(Work::Install(snapshot)));
                return None;
            }
        };
        let applied = self.apply_inline(&mut entries);
        let is_snapshot_due = self.is_snapshot_due(&self.queue.lock());
        if !entries.is_empty() {
            self.schedule(activity, |queue| queue.work.push_back(Work::Entries(entries)));
        } else if is_snapshot_due {
            self.schedule(activity, |_| {});
        }
        applied
    }

    fn request_snapshot(self: Arc<Self>, activity: &Arc<Activity>) {
        self.schedule(activity, |queue| queue.is_snapshot_requested = true);
    }

    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            // Hold the lock until the state machine is dropped, so that a second caller waits for
            // that too.
            let mut slot = self.state.write().await;
            let state = slot.take();
            // A panic in the application's `Drop` no longer matters.
            drop(self.context().tasks.block(move || drop(state)).await);
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};

    use super::*;
    use crate::command_encoding::Data as _;
    use crate::dedup::CommandHeader;
    use crate::driver_wakeups::Wakeup;
    use crate::envelope::Payload;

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
        (entry.index, entry.term) = (index, 1);
        entry.data = Payload::Command { header, required_version: 0, command: &amount.encode().unwrap() }
            .encode()
            .into();
        [entry].into()
    }

    #[tokio::test]
    async fn a_half_applied_command_is_never_read() {
        let context = Context::for_test();
        let mailbox = Mailbox::new(7, &context, Wakeup::new(0, &Arc::default()), 0);
        let applier = Applier::new(&mailbox, State::recover(7, &context, Accounts(100, 0)).unwrap());
        applier.apply_all(entry(1, 5)).await.unwrap();
        assert_eq!(applier.read(|accounts| accounts.0 + accounts.1).await, Some(100));
        assert!(applier.apply_all(entry(2, 50)).await.unwrap_err().contains("at index 2"));
        assert!(applier.apply_all(entry(3, 5)).await.is_err());
        assert_eq!(applier.read(|accounts| accounts.0 + accounts.1).await, None);
        assert!(mailbox.has_ended());
    }
}
