//! The state shared by all handles on a Raft log: the groups, the snapshot files and the
//! threads.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::raft::eraftpb::ConfState;
use parking_lot::{Mutex, RwLockReadGuard};

use super::async_fetch::Fetcher;
use super::codec::state_fields;
use super::entry_budget::EntryBudget;
use super::member_id::{DeferredMemberIds, Unidentified, check_member};
use super::options::RaftOptions;
use super::snapshot::backup_lock::{FrozenReferences, References};
use super::snapshot::provider::Providers;
use super::snapshot::{FileWriter, Meta, SnapshotDir};
use super::snapshot_receiver::ReceivedFiles;
use super::snapshot_thread::SnapshotThread;
use super::state::SnapshotRef;
use super::storage::last;
use super::validate_batch;
use super::waiting_keys::PostponedKeys;
use crate::groups::raft_interface::{Accept, AfterPurge, GroupTable, SMALL_SNAPSHOT, snapshot_file_bytes};
use crate::groups::{self, Group, GroupLog, Purpose};
use crate::raft::error::{Error, Result};
use crate::wal::inner::FoundLog;
use crate::{Lsn, Options, SubmitOptions, Summarizer, Ticket, Wait, Wal};

/// Held by every public handle. A clone refers to the same log.
#[derive(Clone, Debug)]
pub(crate) struct RaftShared {
    /// Declared first, so that the threads are joined before `log` is dropped.
    fetcher: Option<Arc<Fetcher>>,
    snapshot_thread: Arc<SnapshotThread>,
    log: GroupLog,
    files: Arc<Files>,
}

/// The state of a Raft log other than its groups.
#[derive(Debug)]
struct Files {
    snapshots: Arc<SnapshotDir>,
    references: References,
    /// The groups on which a `RawNode` was started, and is still running.
    driven: Mutex<HashSet<u64>>,
    entry_budget: EntryBudget,
    postponed_keys: PostponedKeys,
    deferred_member_ids: DeferredMemberIds,
    unidentified: Unidentified,
    providers: Providers,
    received: ReceivedFiles,
    /// Whether a host would replace the log by its peers' data after corruption.
    is_rebuildable: AtomicBool,
}

/// The snapshot that a new file may replace.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Replaces<'a> {
    /// An older or corrupt one. The new snapshot has this configuration.
    Older(&'a ConfState),
    /// Only this one, of which the new file is a copy.
    Original(SnapshotRef),
}

/// A guard for the exclusive right to drive a group.
#[derive(Debug)]
pub(crate) struct Drive {
    shared: RaftShared,
    group: u64,
    /// Whether the group streams its snapshots only as long as this guard exists.
    streams_snapshots: bool,
}

impl Drive {
    /// Streams the group's snapshots until the guard is dropped.
    pub(crate) fn streaming_snapshots(mut self) -> Drive {
        self.shared.providers().stream(self.group);
        self.streams_snapshots = true;
        self
    }
}

impl Drop for Drive {
    fn drop(&mut self) {
        // In a forked child, the lock may be held by a thread that does not exist there.
        if self.shared.is_here() {
            if self.streams_snapshots {
                self.shared.providers().stop(self.group);
            }
            self.shared.files.driven.lock().remove(&self.group);
            if let Some(fetcher) = self.shared.fetcher() {
                fetcher.forget(self.group);
            }
        }
    }
}

impl RaftShared {
    /// Opens a log, and checks that raft can start on each of its groups. `open` opens the
    /// underlying WAL.
    pub(crate) fn open(
        options: &RaftOptions,
        open: impl FnOnce(&Options, Arc<dyn Summarizer>, Accept<'_, Error>) -> Result<Wal>,
    ) -> Result<RaftShared> {
        let groups = options.groups()?;
        let chunk = options.checked_chunk()?;
        let mut found = None;
        let mut referred = Vec::new();
        let accept = |all: &GroupTable, log: &FoundLog| {
            if let Some(e) =
                all.find(|id, group| validate_batch::verify_complete(id, group).err()).into_iter().next()
            {
                return Err(e);
            }
            // The open is about to record this node id, which would overrule the groups' own ids.
            if let (None, Some(node)) = (log.owner(), groups.below().expected_owner())
                && let Some(e) = all.find(|id, group| check_member(id, group, node).err()).into_iter().next()
            {
                return Err(e);
            }
            let snapshots = Arc::new(SnapshotDir::beside(log, chunk)?);
            // Snapshot files are not verified here. A missing or corrupt one affects only its
            // group, and is reported when it is read.
            referred = references(all);
            if log.keys().cipher().is_some() {
                snapshots.check_keys(&referred)?;
            }
            found = Some(Arc::clone(&snapshots));
            let sweep: AfterPurge = Arc::new(move |wal| {
                snapshots.sweep(wal.durable_lsn());
            });
            Ok(Some(sweep))
        };
        let log = GroupLog::open_for(&groups, accept, open)?;
        let accepted = || Error::Log(crate::Error::internal("a log was opened that was not accepted"));
        let snapshots = found.ok_or_else(accepted)?;
        snapshots.join_backlog(log.wal());
        snapshots.remove_orphans(&referred, log.wal().durable_lsn())?;
        let has_threads = groups.below().has_threads();
        let fetcher = has_threads.then(|| Arc::new(Fetcher::new(log.wal().opener().clone())));
        let references = References::default();
        let driven = Mutex::default();
        let files = Files {
            snapshots,
            references,
            driven,
            entry_budget: EntryBudget::default(),
            postponed_keys: PostponedKeys::default(),
            deferred_member_ids: DeferredMemberIds::default(),
            unidentified: Unidentified::new(groups.below().expected_owner()),
            providers: options.providers(),
            received: ReceivedFiles::default(),
            is_rebuildable: AtomicBool::new(false),
        };
        let snapshot_thread = Arc::new(SnapshotThread::new(log.wal().opener().clone()));
        Ok(RaftShared { fetcher, snapshot_thread, log, files: Arc::new(files) })
    }

    pub(crate) fn is_same(&self, other: &RaftShared) -> bool {
        Arc::ptr_eq(&self.files, &other.files)
    }

    pub(crate) fn wal(&self) -> &Wal {
        self.log.wal()
    }

    pub(crate) fn log(&self) -> &GroupLog {
        &self.log
    }

    pub(crate) fn snapshots(&self) -> &Arc<SnapshotDir> {
        &self.files.snapshots
    }

    pub(crate) fn has_threads(&self) -> bool {
        self.fetcher.is_some()
    }

    /// `None` in a log without threads.
    pub(crate) fn fetcher(&self) -> Option<&Fetcher> {
        self.fetcher.as_deref()
    }

    pub(crate) fn snapshot_thread(&self) -> &SnapshotThread {
        &self.snapshot_thread
    }

    /// Whether the current process opened the log. A forked child must take no lock, because the
    /// thread that held it may not exist there.
    pub(crate) fn is_here(&self) -> bool {
        self.log.is_here()
    }

    #[inline]
    pub(crate) fn check_opener(&self) -> Result<()> {
        Ok(self.wal().opener().check()?)
    }

    /// Claims the right to drive this group. `None` if it is already claimed.
    pub(crate) fn drive(&self, group: u64) -> Option<Drive> {
        if !self.files.driven.lock().insert(group) {
            return None;
        }
        Some(Drive { shared: self.clone(), group, streams_snapshots: false })
    }

    /// Whether this group is claimed.
    pub(super) fn is_driven(&self, group: u64) -> bool {
        self.files.driven.lock().contains(&group)
    }

    /// Whether more than one group has a driver.
    pub(crate) fn drives_many(&self) -> bool {
        self.files.driven.lock().len() > 1
    }

    pub(crate) fn entry_budget(&self) -> &EntryBudget {
        &self.files.entry_budget
    }

    pub(super) fn postponed_keys(&self) -> &PostponedKeys {
        &self.files.postponed_keys
    }

    pub(super) fn set_rebuildable(&self) {
        self.files.is_rebuildable.store(true, Ordering::Relaxed);
    }

    /// Refuses a key or a group of the application if a rebuild would start without it.
    pub(super) fn check_own_records(&self) -> Result<()> {
        if !self.files.is_rebuildable.load(Ordering::Relaxed) {
            return Ok(());
        }
        let what = "after corruption, the host would rebuild this log from its peers, which lack the \
                    application's own keys and groups; to store any, set `HostOptions::max_set_aside` to 0";
        Err(Error::Log(crate::Error::InvalidOptions { what: what.to_owned() }))
    }

    #[inline]
    pub(super) fn deferred_member_ids(&self) -> &DeferredMemberIds {
        &self.files.deferred_member_ids
    }

    pub(super) fn unidentified(&self) -> &Unidentified {
        &self.files.unidentified
    }

    pub(super) fn received_files(&self) -> &ReceivedFiles {
        &self.files.received
    }

    pub(crate) fn providers(&self) -> &Providers {
        &self.files.providers
    }

    /// Takes the lock that a batch holds while it changes a group's snapshot, until the batch is
    /// assigned its LSN. `None` if that would block and `wait` does not allow blocking.
    pub(crate) fn referring(&self, wait: &mut Wait<'_, '_>) -> Option<RwLockReadGuard<'_, ()>> {
        let references = &self.files.references;
        match wait {
            Wait::Blocking => Some(references.change()),
            Wait::Never => references.try_change(),
            Wait::Task(_, cx) => references.poll_change(cx),
        }
    }

    /// Blocks all changes of snapshot references while the guard is held.
    pub(crate) fn hold_references(&self) -> FrozenReferences<'_> {
        self.files.references.hold()
    }

    /// Removes obsolete snapshot files; returns the number that must wait, because their
    /// replacement is not durable or not archived yet, or because they cannot be removed.
    pub(crate) fn sweep_snapshots(&self) -> usize {
        self.wal().measure_volume();
        self.files.snapshots.sweep(self.wal().durable_lsn())
    }

    /// Removes the files that a save has replaced or discarded. The reserve may have lent their
    /// space, and takes it back.
    pub(super) fn sweep_after_saving(&self) {
        self.sweep_snapshots();
        self.wal().refill_reserve_if_full();
    }

    /// Calls `write`, which writes the file of the group's snapshot at `index`. On a full disk,
    /// calls it again with a loan from the reserve. The commit that refers to the file will compact
    /// up to `compact_to`.
    pub(super) fn write_snapshot_file(
        &self,
        group: &Group,
        index: u64,
        compact_to: u64,
        data_len: usize,
        write: impl FnMut() -> Result<SnapshotRef, crate::Error>,
    ) -> Result<SnapshotRef> {
        let purpose = || match purpose_of_checkpoint(group, index, compact_to) {
            Purpose::Final => Purpose::FinalSnapshot {
                bytes: snapshot_file_bytes(data_len as u64),
                replaced: group.bytes_up_to(index) + self.snapshot_bytes(group).unwrap_or(0),
            },
            other => other,
        };
        Ok(self.log.write_snapshot_file(group.id(), purpose, data_len, write)?)
    }

    /// The space that the group's snapshot takes, if it has a readable one.
    fn snapshot_bytes(&self, group: &Group) -> Option<u64> {
        let file = state_fields::fixed_of(group.read().ok()?.state()).snapshot()?;
        let source = self.snapshots().open(group.id(), file).ok()?;
        Some(snapshot_file_bytes(source.len()))
    }

    /// Completes a streamed file. A small one is still in memory, so it can be written again with a
    /// loan.
    pub(super) fn finish_snapshot_file(
        &self,
        group: &Group,
        conf: &ConfState,
        writer: FileWriter,
    ) -> Result<SnapshotRef> {
        let Some(data) = writer.unwritten_data().filter(|data| data.len() <= SMALL_SNAPSHOT) else {
            return Ok(writer.finish()?);
        };
        let data = data.to_vec();
        let meta = Meta { group: group.id(), at: writer.position(), conf };
        let mut first_attempt = Some(writer);
        self.write_snapshot_file(group, meta.at.index, 0, data.len(), || match first_attempt.take() {
            Some(writer) => writer.finish(),
            None => self.snapshots().write(&meta, &data),
        })
    }

    /// Durably makes a fully written snapshot file the group's newest snapshot, or removes the file
    /// on failure. Conflicts on the snapshot field are detected separately from the other fields,
    /// so saving a snapshot does not invalidate a concurrent batch that leaves that field alone.
    pub(crate) fn commit_snapshot(
        &self,
        group: &Group,
        replaces: Replaces<'_>,
        file: SnapshotRef,
    ) -> Result<()> {
        let saved = self.submit_snapshot_reference(group, replaces, file);
        if saved.is_err() {
            self.files.snapshots.discard(group.id(), file, Lsn::ZERO);
        }
        let durable = saved.and_then(|ticket| Ok(ticket.wait()?));
        self.sweep_after_saving();
        durable.map(|_| ())
    }

    /// Submits the log record that references the snapshot file. This is the commit point of a
    /// saved snapshot.
    fn submit_snapshot_reference(
        &self,
        group: &Group,
        replaces: Replaces<'_>,
        file: SnapshotRef,
    ) -> Result<Ticket> {
        let id = group.id();
        let value = state_fields::snapshot(file);
        let _referring = self.files.references.change();
        loop {
            let mut batch = self.log.batch();
            batch.set(id, state_fields::SNAPSHOT, value.at, &value.bytes)?;
            // A newer snapshot may have been installed or saved while the file was being written.
            // If that happens from here on, the batch is refused and this check is repeated.
            let is_corrupt = group.corrupt_file().is_some();
            let now = group.read()?;
            let fixed = state_fields::fixed_of(now.state());
            let old = fixed.snapshot();
            match replaces {
                Replaces::Older(conf) => {
                    validate_batch::save_snapshot(id, &now, file.at.index, conf, is_corrupt)?;
                }
                Replaces::Original(original) if old == Some(original) => {}
                Replaces::Original(_) => {
                    let current = old.map_or(0, |old| old.at.index);
                    return Err(Error::SnapshotNotNewer { group: id, index: file.at.index, current });
                }
            }
            let last_index = last(&now).index;
            drop(now);
            if old.is_some_and(|old| old.at.index > file.at.index) {
                // This snapshot replaces one at a higher index. Rewrite the applied index
                // unchanged, to force a conflict with a concurrent compaction that relies on that
                // higher index.
                batch.set(id, state_fields::APPLIED, fixed.applied, &[])?;
            }
            // Use the disk reserve: on a full disk, nothing can be compacted without a snapshot.
            batch.allow_reserve_up_to(file.at.index, fixed.hard.commit, last_index);
            match Wait::block(|wait| {
                self.log.submit_noting(&batch, SubmitOptions::new(), wait, &mut |_, _| {})
            }) {
                Ok(ticket) => {
                    if let Some(old) = old {
                        self.files.snapshots.discard(id, old, ticket.end());
                    }
                    return Ok(ticket);
                }
                Err(groups::Error::BatchConflict { .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }
    }
}

/// The purpose of a checkpoint at `index`, whose commit also compacts up to `compact_to`.
pub(super) fn purpose_of_checkpoint(group: &Group, index: u64, compact_to: u64) -> Purpose {
    // A group that was removed meanwhile fails at that commit.
    let Ok(now) = group.read() else { return Purpose::Repeats };
    let last = last(&now).index;
    // A driver may not have stored its commit index yet, so the log may not know that end of a
    // group. But only a few checkpoints in a row can each drop most of the entries.
    let dropped = compact_to.saturating_add(1).saturating_sub(now.first_index());
    if dropped > last.saturating_sub(compact_to) {
        return Purpose::Final;
    }
    Purpose::of_step(index, state_fields::fixed_of(now.state()).hard.commit, last)
}

/// The snapshots that groups refer to.
pub(crate) fn references(groups: &GroupTable) -> Vec<(u64, SnapshotRef)> {
    groups.find(|id, group| Some((id, state_fields::fixed_of(group.state()).snapshot()?)))
}
