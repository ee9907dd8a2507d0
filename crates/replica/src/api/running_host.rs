//! A running host: its drivers, its network, and the log under all its groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use seawall::groups::Position;
use seawall::raft::{GroupStorage, Node, NodeConfig, RaftLog};
use tokio::time::interval;

use super::space_watch::watch_space;
use crate::api::group_handle::GroupHandle;
use crate::application::state_machine::StateMachine;
use crate::apply::applier::{AnyApplier, Applier};
use crate::apply::log_growth::{LogGrowth, StoredEntries};
use crate::apply::startup::{StartupError, recover_state};
use crate::context::Context;
use crate::driver::DriverHandle;
use crate::error::Error;
use crate::identity::{GroupStart, Standing};
use crate::init;
use crate::mailbox::Mailbox;
use crate::mailbox::route::{EventKind, Route};
use crate::member::{Member, Parts};
use crate::network::Network;
use crate::reason::{FailureReason, TroubleReason};
use crate::util::group_locks::{GroupLock, GroupLocks};
use crate::wire::envelope::COMMAND_OVERHEAD;

/// The interval at which the log is purged, if that may free something.
const PURGE_INTERVAL: Duration = Duration::from_secs(2);

/// The ticks for which entries are kept for the receiver of a snapshot that makes no progress.
const TRANSFER_HOLD_TICKS: u64 = 1000;

/// An entry's bytes besides the command: the envelope and the node's context.
const ENTRY_ENVELOPE_BYTES: u64 = COMMAND_OVERHEAD as u64 + 82;

/// A running host. Dropping this value stops the host abruptly, as if the process were killed.
pub(crate) struct RunningHost {
    network: Arc<Network>,
    /// `None` after a shutdown.
    log: Mutex<Option<RaftLog>>,
    /// Held while the log is being closed.
    closing: Arc<tokio::sync::Mutex<()>>,
    /// Held while `Partitions` starts, and while a cancelled start is undone.
    partitions_start: Arc<tokio::sync::Mutex<()>>,
    /// Held during a backup or a key rotation that an operator has asked for.
    #[cfg(feature = "admin")]
    maintenance: Arc<tokio::sync::Mutex<()>>,
    drivers: Vec<DriverHandle>,
    /// Groups started so far. They are assigned to the drivers round-robin.
    started: AtomicUsize,
    groups: Mutex<HashMap<u64, HostedGroup>>,
    locks: Arc<GroupLocks>,
    /// The groups in the log whose start has failed, with the cause.
    unstartable: Mutex<HashMap<u64, FailedStart>>,
}

struct FailedStart {
    reason: FailureReason,
    error: Error,
}

/// The latest replica of a group on this host, which may have ended.
#[derive(Clone)]
struct HostedGroup {
    mailbox: Arc<Mailbox>,
    route: Route,
    applier: Weak<dyn AnyApplier>,
}

/// A replica that has been started.
pub(crate) struct Started<M> {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) applier: Arc<Applier<M>>,
    pub(crate) route: Route,
}

impl RunningHost {
    pub(crate) fn start(log: RaftLog, network: Arc<Network>) -> RunningHost {
        let context = network.context();
        let drivers =
            (0..context.settings.drivers).map(|number| DriverHandle::start(&network, number)).collect();
        context.tasks.spawn(Arc::clone(context).keep_identity_synced());
        context.sync_identity_soon();
        context.tasks.spawn(purge(log.clone(), Arc::clone(context)));
        context.tasks.spawn(watch_space(log.clone(), Arc::clone(context)));
        let locks = Arc::<GroupLocks>::default();
        init::serve(&network, log.clone(), Arc::clone(&locks));
        RunningHost {
            network,
            log: Mutex::new(Some(log)),
            closing: Arc::default(),
            partitions_start: Arc::default(),
            #[cfg(feature = "admin")]
            maintenance: Arc::default(),
            drivers,
            started: AtomicUsize::new(0),
            groups: Mutex::default(),
            locks,
            unstartable: Mutex::default(),
        }
    }

    pub(crate) fn network(&self) -> &Arc<Network> {
        &self.network
    }

    pub(crate) fn context(&self) -> &Arc<Context> {
        self.network.context()
    }

    pub(crate) fn log(&self, group: u64) -> Result<RaftLog, Error> {
        self.log.lock().clone().ok_or(Error::Stopped { group })
    }

    pub(super) async fn lock_group(&self, group: u64) -> GroupLock {
        self.locks.lock(group).await
    }

    pub(crate) async fn lock_partitions_start(&self) -> tokio::sync::OwnedMutexGuard<()> {
        Arc::clone(&self.partitions_start).lock_owned().await
    }

    #[cfg(feature = "admin")]
    pub(crate) fn try_lock_maintenance(&self) -> Option<tokio::sync::OwnedMutexGuard<()>> {
        Arc::clone(&self.maintenance).try_lock_owned().ok()
    }

    /// Recovers a group's state and hands the group to a driver. Blocks.
    pub(crate) fn start_group<M: StateMachine>(
        &self,
        storage: GroupStorage,
        start: GroupStart,
        machine: M,
    ) -> Result<Started<M>, Error> {
        let context = self.context();
        let group = storage.id();
        let refused = |e| self.refuse_start(group, e);
        let state = recover_state(context, &storage, machine).map_err(refused)?;
        let Position { index: applied, term } = state.applied();
        let has_digest = state.digest().map_err(|e| refused(e.into()))?.is_some();
        let is_stream = state.stream_bounds().is_some();
        if is_stream {
            // A stream's entries may outlive those of all other groups by far.
            self.log(group)?.allow_shrinking();
        }
        let config = if is_stream { stream_config(context) } else { node_config(context) };
        let config = config.hosted(state.is_durable());
        let config = config.state_machine(applied, term, storage.conf_state());
        let stored = StoredEntries::estimate(&storage, applied);
        // A stream's own retention limits its bytes.
        let stored = if is_stream { StoredEntries { bytes: 0, ..stored } } else { stored };
        let growth = LogGrowth::recover(&storage, stored);
        let is_empty = storage.recovered().last_index == 0;
        let mut node = Node::new(config, storage)?;
        if is_empty {
            self.identify_empty_replica(group, start)?;
        }

        let number = self.started.fetch_add(1, Ordering::Relaxed);
        let count = self.drivers.len().max(1);
        let driver = self.drivers.get(number % count).ok_or(Error::Stopped { group })?;
        let (route, wakeup) = driver.address(number / count);
        node.set_waker(&wakeup.waker());
        let mailbox = Mailbox::new(group, context, wakeup, applied);
        let metadata = state.system().metadata.clone();
        let applier = Applier::new(&mailbox, state, growth);
        if let Some(offer) = applier.view_offer() {
            node.storage().set_snapshot_provider(offer.provider());
        }
        let erased: Arc<dyn AnyApplier> = Arc::<Applier<M>>::clone(&applier);
        let hosted = HostedGroup {
            mailbox: Arc::clone(&mailbox),
            route: route.clone(),
            applier: Arc::downgrade(&erased),
        };
        let parts = Parts {
            network: Arc::clone(&self.network),
            mailbox: Arc::clone(&mailbox),
            applier: erased,
            route: route.clone(),
            applied: Position { index: applied, term },
            metadata,
            has_digest,
            stored,
        };
        if !driver.add(Member::new(node, parts)) {
            return Err(Error::Stopped { group });
        }
        self.network.set_route(group, route.clone());
        self.groups.lock().insert(group, hosted);
        self.unstartable.lock().remove(&group);
        Ok(Started { mailbox, applier, route })
    }

    fn refuse_start(&self, group: u64, why: StartupError) -> Error {
        match why {
            StartupError::Store(e) => e.into(),
            StartupError::State(ref e) => self.start_failed(group, e.reason(), Error::failed(group, &why)),
            StartupError::NotDurable | StartupError::LostDatabase { .. } => {
                Error::invalid(format!("group {group} {why}"))
            }
        }
    }

    /// Gives a replica that has no entries its id, and makes the id durable. Blocks.
    fn identify_empty_replica(&self, group: u64, start: GroupStart) -> Result<(), Error> {
        let context = self.context();
        let has_new_id = context.incarnations.start_empty(group, start);
        // A directory that loses its id in a crash would count as having lost this replica's data.
        if has_new_id || !context.directories.has_stored_id() {
            self.sync_identity_for(group)?;
        }
        Ok(())
    }

    /// Makes it durable that a deleted founder's id is not reserved any more, before the group is
    /// created again. A crash would otherwise pass that id on. Blocks.
    ///
    /// The rest of the record stays until the log has the group, because `Partitions` decides by it
    /// whether to join.
    pub(super) fn end_reservation(&self, group: u64) -> Result<(), Error> {
        let incarnations = &self.context().incarnations;
        let Some(predecessor) = incarnations.record(group) else { return Ok(()) };
        if matches!(predecessor.standing, Standing::Founding { .. }) {
            incarnations.mark_deleted(group);
        }
        self.sync_identity_for(group)
    }

    fn sync_identity_for(&self, group: u64) -> Result<(), Error> {
        self.context().sync_identity_blocking().map_err(|e| {
            let reason = if e.is_shortage() { FailureReason::Shortage } else { FailureReason::Storage };
            self.start_failed(group, reason, Error::failed(group, e))
        })
    }

    /// Stops a group's replica and drops its state machine.
    pub(crate) async fn stop_group(&self, group: u64) {
        let hosted = self.groups.lock().get(&group).cloned();
        let Some(HostedGroup { mailbox, route, applier }) = hosted else { return };
        route.send(EventKind::Stop).await;
        mailbox.finished().await;
        if let Some(applier) = applier.upgrade() {
            applier.close().await;
        }
    }

    /// Records why a group in the log cannot be started, and returns the error.
    pub(crate) fn start_failed(&self, group: u64, reason: FailureReason, error: Error) -> Error {
        self.unstartable.lock().insert(group, FailedStart { reason, error: error.clone() });
        error
    }

    pub(crate) fn failure(&self, group: u64) -> Option<FailureReason> {
        let at_start = self.unstartable.lock().get(&group).map(|failed| failed.reason);
        at_start.or_else(|| self.handle(group)?.mailbox().failure())
    }

    pub(crate) fn has_failed_to_start(&self, group: u64) -> bool {
        self.unstartable.lock().contains_key(&group)
    }

    /// The latest replica of a group, which may have ended.
    pub(crate) fn handle(&self, group: u64) -> Option<GroupHandle> {
        let groups = self.groups.lock();
        groups.get(&group).map(|hosted| GroupHandle::new(&self.network, &hosted.mailbox, &hosted.route))
    }

    #[cfg(feature = "admin")]
    pub(crate) fn snapshots_received(&self, group: u64) -> u64 {
        let applier = self.groups.lock().get(&group).and_then(|hosted| hosted.applier.upgrade());
        applier.map_or(0, |applier| applier.snapshots_received())
    }

    /// For each group in the log, its running replica, or why it has none.
    pub(crate) fn replicas(&self) -> BTreeMap<u64, Result<GroupHandle, Error>> {
        let stored = self.log(0).map(|log| log.groups()).unwrap_or_default();
        stored.into_iter().map(|group| (group, self.running(group))).collect()
    }

    /// The replicas that were started and have not been deleted, in the order of their groups.
    pub(crate) fn mailboxes(&self) -> Vec<Arc<Mailbox>> {
        let mut mailboxes: Vec<_> =
            self.groups.lock().values().map(|hosted| Arc::clone(&hosted.mailbox)).collect();
        mailboxes.sort_unstable_by_key(|mailbox| mailbox.group());
        mailboxes
    }

    pub(crate) fn running(&self, group: u64) -> Result<GroupHandle, Error> {
        let ended = match self.handle(group) {
            Some(handle) if !handle.mailbox().has_ended() => return Ok(handle),
            Some(handle) => handle.mailbox().end_reason(),
            None => Error::Stopped { group },
        };
        Err(self.unstartable.lock().get(&group).map_or(ended, |failed| failed.error.clone()))
    }

    /// Forgets a group that has been stopped.
    pub(crate) fn unregister(&self, group: u64) {
        self.unstartable.lock().remove(&group);
        self.network.remove_route(group);
        self.groups.lock().remove(&group);
    }

    /// Hands leadership over, stops all tasks, and closes the log.
    pub(crate) async fn shutdown(&self) {
        let stopping: Vec<_> = self.drivers.iter().map(DriverHandle::stop).collect();
        for driver in stopping {
            // An error means that the driver had already exited.
            drop(driver.await);
        }
        // A concurrent caller also returns only after the log is closed.
        let closing = Arc::clone(&self.closing).lock_owned().await;
        self.context().tasks.shutdown().await;
        self.end_replicas();
        let log = self.log.lock().take();
        let network = Arc::clone(&self.network);
        // Closing the log blocks. It stays open while the application has a handle of its own.
        let close = move || {
            network.context().flush_identity();
            network.context().close_identity();
            network.release_log();
            drop(log);
            drop(closing);
        };
        drop(tokio::task::spawn_blocking(close).await);
    }

    fn end_replicas(&self) {
        for (group, hosted) in self.groups.lock().drain() {
            hosted.mailbox.end(&Error::Stopped { group });
        }
    }
}

impl Drop for RunningHost {
    fn drop(&mut self) {
        self.end_replicas();
        self.context().tasks.abort();
        self.context().close_identity();
        self.network.release_log();
    }
}

fn node_config(context: &Context) -> NodeConfig {
    NodeConfig::new(context.id)
        .repair_from_peers(true)
        .hold_for_snapshots(TRANSFER_HOLD_TICKS, context.settings.transfer_hold_bytes())
        // The network reports the end of every transfer, and measures its progress more finely.
        .snapshot_deadline(u64::MAX)
        .max_apply_size(context.settings.limits.apply_batch_bytes)
        .max_unapplied_size(context.settings.limits.unapplied_bytes)
        .max_entry_size(context.settings.largest_command + ENTRY_ENVELOPE_BYTES)
}

/// A new member of a stream may lack gigabytes of entries. Raft reads a whole window of them in one
/// turn of the driver, while commands wait, so the window is small.
fn stream_config(context: &Context) -> NodeConfig {
    node_config(context).retain_entries(true).max_message_size(256 << 10).max_inflight_messages(16)
}

/// Frees the segments and snapshot files that no group needs, for as long as the host runs.
async fn purge(log: RaftLog, context: Arc<Context>) {
    let mut clock = interval(PURGE_INTERVAL);
    // The end of the log when a purge last found nothing to do.
    let mut clean_at = None;
    // The lowest hold at that time. An archiver moves it while the log is idle.
    let mut held_from = None;
    // The end of the log when no obsolete snapshot file was left.
    let mut swept_at = None;
    loop {
        clock.tick().await;
        let end = log.wal().next_lsn();
        if swept_at != Some(end) {
            let log = log.clone();
            let left = context.tasks.block(move || log.remove_obsolete_snapshots()).await;
            swept_at = left.is_ok_and(|left| left == 0).then_some(end);
        }
        // A release keeps the lock of the holds during its I/O.
        let of_task = log.clone();
        let held = context.tasks.block(move || of_task.wal().lowest_hold()).await.unwrap_or(held_from);
        if held != held_from {
            held_from = held;
            clean_at = None;
        }
        let is_clean = clean_at == Some(end) || log.wal().segments().len() < 2;
        if is_clean && !log.has_corrupt_segment() {
            continue;
        }
        let log = log.clone();
        match context.tasks.block(move || log.purge()).await {
            Ok(Ok(report)) => clean_at = (report.bytes_freed == 0 && !report.no_room).then_some(end),
            Ok(Err(e)) => {
                context.troubles.record(TroubleReason::Storage, format_args!("cannot free log segments: {e}"))
            }
            Err(e) => {
                context.troubles.record(TroubleReason::Storage, format_args!("cannot free log segments: {e}"))
            }
        }
    }
}
