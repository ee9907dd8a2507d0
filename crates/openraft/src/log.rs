//! The handle on a log, which admits one writer per group.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use seawall::groups::{self, Group, GroupLog, GroupOptions, Position, State, WriteBatch};
use seawall::io::Disk;
use seawall::{Flush, Health};

use crate::error::{Error, Result};
use crate::options::{LogOptions, Parts, StoreOptions};
use crate::raw::{CODEC, COMMITTED, PROTOCOL, RawLog, SNAPSHOT, UNFINISHED, VOTE};
use crate::snapshots::{SnapshotStore, snapshot_group};
use crate::threads::{Threads, on_own_thread};

/// The groups that currently have a store.
type Leased = Arc<Mutex<HashSet<u64>>>;

/// One durable log for any number of openraft groups. They share its files, and group commit makes
/// the pending writes of all of them durable with one fsync.
///
/// [`Log::group`] returns openraft's log store for one group. A clone is another handle on the same
/// log. Dropping the last handle and the last store closes the log, which waits for the disk;
/// [`Log::close`] does so without blocking the calling task.
#[derive(Clone)]
pub struct Log {
    groups: GroupLog,
    threads: Threads,
    leased: Leased,
    /// The open snapshot stores, by group. A state machine may outlive its `Raft` for a moment, and
    /// then shares its snapshot store with the state machine of the group's next `Raft`.
    snapshots: Arc<Mutex<HashMap<u64, Weak<SnapshotStore>>>>,
    stores: StoreOptions,
    /// Whether this handle creates missing groups.
    is_first_start: bool,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("dir", &self.groups.wal().disk().path()).finish_non_exhaustive()
    }
}

/// The exclusive right to write a group, released on drop.
pub(crate) struct WriterLease {
    group: u64,
    leased: Leased,
}

impl WriterLease {
    fn take(leased: &Leased, group: u64) -> Result<WriterLease> {
        if !leased.lock().insert(group) {
            return Err(Error::InUse { group });
        }
        Ok(WriterLease { group, leased: Arc::clone(leased) })
    }
}

impl Drop for WriterLease {
    fn drop(&mut self) {
        self.leased.lock().remove(&self.group);
    }
}

/// The text in the group's field [`CODEC`], which gives its kind and codec, such as
/// `openraft/messagepack`. It is empty if another application created the group.
fn kind_of(group: &Group) -> Result<String> {
    let state = group.state()?;
    let kind = state.get(CODEC).map(|(_, bytes)| String::from_utf8_lossy(bytes).into_owned());
    Ok(kind.unwrap_or_default())
}

/// Fails if a group has voted or committed. A first start that stays in a service's configuration
/// is then noticed at the first restart, and not only when it has replaced a missing log.
fn check_is_unused(log: &GroupLog) -> Result<()> {
    for group in log.groups().into_iter().filter_map(|id| log.group(id)) {
        let state = group.state()?;
        let has_committed = state.get(COMMITTED).is_some_and(|(_, id)| !id.is_empty());
        if (state.get(VOTE).is_some() || has_committed) && kind_of(&group)?.starts_with(PROTOCOL) {
            return Err(Error::NotFirstStart { dir: log.wal().disk().path().to_owned(), group: group.id() });
        }
    }
    Ok(())
}

impl Log {
    fn new(options: LogOptions, open: impl FnOnce(GroupOptions) -> groups::Result<GroupLog>) -> Result<Log> {
        let Parts { groups, threads, stores, is_first_start } = options.into_parts()?;
        let opened = open(groups);
        if let Err(groups::Error::Log(e)) = &opened
            && let Some(dir) = e.missing_log()
            && !is_first_start
        {
            return Err(Error::NoLog { dir: dir.to_owned() });
        }
        let groups = opened?;
        groups.mark_after_loss()?;
        if is_first_start {
            check_is_unused(&groups)?;
        }
        Ok(Log {
            groups,
            threads,
            leased: Leased::default(),
            snapshots: Arc::default(),
            stores,
            is_first_start,
        })
    }

    /// Opens the existing log in this directory with the default options. It blocks; a task uses
    /// [`Log::open_async`].
    ///
    /// # Errors
    /// As [`LogOptions::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Log> {
        LogOptions::new().open(dir)
    }

    /// Like [`Log::open`], but opens the log on another thread.
    ///
    /// # Errors
    /// As [`LogOptions::open_async`].
    pub async fn open_async(dir: impl AsRef<Path>) -> Result<Log> {
        LogOptions::new().open_async(dir).await
    }

    /// Returns a handle whose [`Log::group`] creates a missing group, as after
    /// [`LogOptions::first_start`]. Use it when a running node founds or joins another group:
    /// `log.first_start().group(id)`.
    #[must_use]
    pub fn first_start(&self) -> Log {
        Log { is_first_start: true, ..self.clone() }
    }

    /// Claims a group for one writer, and creates it at a first start. The creation needs no sync,
    /// because every later acknowledged write follows it in the log.
    pub(crate) async fn raw(&self, id: u64, codec: &'static str) -> Result<(RawLog, WriterLease)> {
        let lease = WriterLease::take(&self.leased, id)?;
        let group = match self.groups.group(id) {
            Some(group) => group,
            None if self.is_first_start => self.create(self.groups.batch(), id, PROTOCOL, codec).await?,
            None => return Err(Error::NoGroup { group: id }),
        };
        Ok((self.checked(group, codec)?, lease))
    }

    /// Like [`Log::raw`], but blocks under backpressure.
    pub(crate) fn raw_blocking(&self, id: u64, codec: &'static str) -> Result<(RawLog, WriterLease)> {
        let lease = WriterLease::take(&self.leased, id)?;
        if self.groups.group(id).is_none() {
            if !self.is_first_start {
                return Err(Error::NoGroup { group: id });
            }
            let batch = self.creation(self.groups.batch(), id, PROTOCOL, codec)?;
            drop(self.groups.submit_with(batch, Flush::WithNext)?);
        }
        Ok((self.checked(self.existing(id)?, codec)?, lease))
    }

    /// Checks that the group is a usable openraft group with this codec.
    fn checked(&self, group: Group, codec: &'static str) -> Result<RawLog> {
        let id = group.id();
        let kind = kind_of(&group)?;
        if kind.starts_with(UNFINISHED) {
            return Err(Error::HalfCopied { group: id });
        }
        let stored = kind.strip_prefix(PROTOCOL).ok_or(Error::NotOpenraft { group: id })?;
        if stored != codec {
            return Err(Error::OtherCodec { group: id, stored: stored.to_owned(), asked: codec });
        }
        if group.is_marked()? {
            return Err(self.lost_data(id));
        }
        Ok(self.raw_log(group))
    }

    /// Creates a group that cannot be opened until the copy from another log store into it is
    /// finished. Removes the remains of an earlier, unfinished copy. Returns `None` if a usable
    /// group has this id.
    pub(crate) async fn begin_copy(
        &self,
        id: u64,
        codec: &'static str,
    ) -> Result<Option<(RawLog, WriterLease)>> {
        let lease = WriterLease::take(&self.leased, id)?;
        let mut batch = self.groups.batch();
        if let Some(group) = self.groups.group(id) {
            if !kind_of(&group)?.starts_with(UNFINISHED) {
                return Ok(None);
            }
            batch.remove_group(id)?;
        }
        let group = self.create(batch, id, UNFINISHED, codec).await?;
        Ok(Some((self.raw_log(group), lease)))
    }

    /// Stages the creation of a group.
    fn creation(&self, mut batch: WriteBatch, id: u64, kind: &str, codec: &str) -> Result<WriteBatch> {
        // A restored log creates the group marked, so that the operator can unmark it by its id.
        let starts_marked = kind != SNAPSHOT && self.groups.marks_new_groups()?;
        if kind != SNAPSHOT && !starts_marked && self.groups.tombstone(id)?.has_lost_data {
            return Err(self.lost_data(id));
        }
        // A new group must not inherit the snapshot of an earlier one with the same id.
        if self.holds_snapshot(snapshot_group(id)) {
            batch.remove_group(snapshot_group(id))?;
        }
        let state = State::new().with(CODEC, Position::default(), [kind, codec].concat().as_bytes());
        batch.create_group(id, None, state)?;
        if starts_marked {
            batch.mark(id, &State::new())?;
        }
        Ok(batch)
    }

    async fn create(&self, batch: WriteBatch, id: u64, kind: &str, codec: &str) -> Result<Group> {
        let batch = self.creation(batch, id, kind, codec)?;
        drop(self.groups.submit_async_with(batch, Flush::WithNext).await?);
        self.existing(id)
    }

    fn existing(&self, id: u64) -> Result<Group> {
        Ok(self.groups.group(id).ok_or(groups::Error::NoSuchGroup { group: id })?)
    }

    /// Whether the group with this id exists and holds another group's snapshot.
    fn holds_snapshot(&self, id: u64) -> bool {
        self.groups
            .group(id)
            .is_some_and(|group| kind_of(&group).is_ok_and(|kind| kind.starts_with(SNAPSHOT)))
    }

    /// The snapshot store of a group, created if it is missing. The caller is the group's writer.
    pub(crate) async fn snapshot_store(&self, id: u64, codec: &str) -> Result<Arc<SnapshotStore>> {
        if let Some(open) = self.snapshots.lock().get(&id).and_then(Weak::upgrade) {
            return Ok(open);
        }
        let holder = snapshot_group(id);
        let group = match self.groups.group(holder) {
            None => self.create(self.groups.batch(), holder, SNAPSHOT, codec).await?,
            Some(group) if self.holds_snapshot(holder) => group,
            Some(_) => {
                let why =
                    format!("its snapshots need the group id {holder}, which is taken: use ids below 2^63");
                return Err(Error::Snapshot { group: id, why });
            }
        };
        let store = Arc::new(SnapshotStore::new(self.raw_log(group), self.groups.wal()));
        self.snapshots.lock().insert(id, Arc::downgrade(&store));
        Ok(store)
    }

    fn lost_data(&self, group: u64) -> Error {
        Error::LostData { group, dir: self.groups.wal().disk().path().to_owned() }
    }

    pub(crate) fn threads(&self) -> &Threads {
        &self.threads
    }

    fn raw_log(&self, group: Group) -> RawLog {
        RawLog::new(self.groups.clone(), group, self.threads.clone())
    }

    /// Durably removes a group with all its data, including its snapshot. Its `Raft` must have been
    /// shut down. A new group can reuse the id, at a [first start](Log::first_start). This node may
    /// rejoin the same group only under a new node id, because it has forgotten its votes.
    ///
    /// # Errors
    /// [`Error::InUse`]; [`Error::Log`] with `NoSuchGroup`, or when the log fails.
    pub async fn remove_group(&self, id: u64) -> Result<()> {
        let _lease = WriterLease::take(&self.leased, id)?;
        let mut batch = self.groups.batch();
        batch.remove_replica(id, None)?;
        let snapshots = self.snapshots.lock().remove(&id).and_then(|store| store.upgrade());
        if let Some(snapshots) = snapshots {
            snapshots.retire().await;
        }
        if self.holds_snapshot(snapshot_group(id)) {
            batch.remove_group(snapshot_group(id))?;
        }
        self.threads.durable(self.groups.submit_async(batch).await?).await
    }

    /// The ids of all groups, ascending, without those that only hold another group's snapshot.
    #[must_use]
    pub fn groups(&self) -> Vec<u64> {
        self.groups.groups().into_iter().filter(|id| !self.holds_snapshot(*id)).collect()
    }

    /// Whether writes are completing. openraft learns of a failed disk from each group's next call,
    /// but does not notice a stalled one. Poll this, as `docs/recover/openraft.md` describes.
    #[must_use]
    pub fn health(&self) -> Health {
        self.groups.wal().health()
    }

    /// The underlying [`GroupLog`], for statistics, space usage per group, and backups. Do not
    /// modify openraft's groups through it.
    #[must_use]
    pub fn group_log(&self) -> &GroupLog {
        &self.groups
    }

    pub(crate) fn store_options(&self) -> StoreOptions {
        self.stores
    }

    /// Waits until all writes of all groups are durable.
    ///
    /// # Errors
    /// [`Error::Log`] when a write fails.
    pub async fn sync(&self) -> Result<()> {
        self.threads.durable(self.groups.submit_async(self.groups.batch()).await?).await
    }

    /// Makes all writes durable and closes the log, on another thread. Later calls through any
    /// handle fail. Shut each `Raft` down first.
    ///
    /// # Errors
    /// [`Error::Log`] when the last writes fail; [`Error::Thread`].
    pub async fn close(&self) -> Result<()> {
        let groups = self.groups.clone();
        Ok(on_own_thread(move || groups.close()).await??)
    }
}

impl LogOptions {
    /// Opens the log in this directory. It creates a missing one only at a
    /// [first start](LogOptions::first_start). It blocks during recovery; a task uses
    /// [`LogOptions::open_async`].
    ///
    /// # Errors
    /// [`Error::NoLog`]; [`Error::NotFirstStart`]; [`Error::NoNodeId`]; otherwise as
    /// [`GroupOptions::open`](seawall::groups::GroupOptions::open).
    pub fn open(self, dir: impl AsRef<Path>) -> Result<Log> {
        Log::new(self, |groups| groups.open(dir))
    }

    /// Like [`LogOptions::open`], but opens the log on another thread.
    ///
    /// # Errors
    /// As [`LogOptions::open`]; [`Error::Thread`].
    pub async fn open_async(self, dir: impl AsRef<Path>) -> Result<Log> {
        let dir = dir.as_ref().to_owned();
        on_own_thread(move || self.open(dir)).await?
    }

    /// Opens the log in this directory on any file system, for example a simulated one.
    ///
    /// With `Options::threads(false)` everything runs on the calling thread, and a seed determines
    /// the run. An append then becomes durable during the next call that waits, such as
    /// `save_vote`.
    ///
    /// # Errors
    /// As [`LogOptions::open`].
    pub fn open_on(self, disk: Arc<dyn Disk>) -> Result<Log> {
        Log::new(self, |groups| groups.open_on(disk))
    }
}
