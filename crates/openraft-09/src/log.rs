//! The handle on a log, and who writes which group.

use std::collections::HashSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use seawall::groups::{self, Group, GroupLog, Position, State, WriteBatch};
use seawall::io::Disk;
use seawall::{Flush, Health};

use crate::error::{Error, Result};
use crate::options::{LogOptions, StoreOptions};
use crate::raw::{CODEC, PROTOCOL, RawLog, UNFINISHED};
use crate::threads::{Threads, on_a_thread};

/// The groups that have a store now.
type Taken = Arc<Mutex<HashSet<u64>>>;

/// One durable log for any number of openraft groups: they share its files, and one sync makes durable what all of them
/// wait for.
///
/// [`Log::group`] gives openraft's log store of one group. A clone is another handle on the same log. The log is closed when the last
/// handle and the last store are dropped, which waits for the disk; [`Log::close`] does not block the task that
/// awaits it.
#[derive(Clone)]
pub struct Log {
    groups: GroupLog,
    threads: Threads,
    taken: Taken,
    stores: StoreOptions,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("dir", &self.groups.wal().disk().path()).finish_non_exhaustive()
    }
}

/// The right to write a group: only one store has it, until it is dropped.
pub(crate) struct Seat {
    group: u64,
    taken: Taken,
}

impl Seat {
    fn take(taken: &Taken, group: u64) -> Result<Seat> {
        if !taken.lock().insert(group) {
            return Err(Error::InUse { group });
        }
        Ok(Seat { group, taken: Arc::clone(taken) })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.taken.lock().remove(&self.group);
    }
}

/// What the group says of itself; empty if it is another program's.
fn kind_of(group: &Group) -> Result<String> {
    let state = group.state()?;
    let kind = state.get(CODEC).map(|(_, bytes)| String::from_utf8_lossy(bytes).into_owned());
    Ok(kind.unwrap_or_default())
}

impl Log {
    fn new(groups: GroupLog, threads: Threads, stores: StoreOptions) -> Log {
        Log { groups, threads, taken: Taken::default(), stores }
    }

    /// Opens the log in this directory with the default options, creating it if it is missing. It blocks; a task uses
    /// [`Log::open_async`].
    ///
    /// # Errors
    /// As [`LogOptions::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Log> {
        LogOptions::new().open(dir)
    }

    /// Like [`Log::open`], for a task: a thread opens the log.
    ///
    /// # Errors
    /// As [`LogOptions::open_async`].
    pub async fn open_async(dir: impl AsRef<Path>) -> Result<Log> {
        LogOptions::new().open_async(dir).await
    }

    /// The log of a group, for one writer. A missing group is made; that needs no sync, because everything that is acknowledged
    /// later comes after it.
    pub(crate) async fn raw(&self, id: u64, codec: &'static str) -> Result<(RawLog, Seat)> {
        let seat = Seat::take(&self.taken, id)?;
        let group = match self.groups.group(id) {
            Some(group) => group,
            None => self.create(self.groups.batch(), id, PROTOCOL, codec).await?,
        };
        let kind = kind_of(&group)?;
        if kind.starts_with(UNFINISHED) {
            return Err(Error::HalfCopied { group: id });
        }
        let stored = kind.strip_prefix(PROTOCOL).ok_or(Error::NotOpenraft { group: id })?;
        if stored != codec {
            return Err(Error::OtherCodec { group: id, stored: stored.to_owned(), asked: codec });
        }
        Ok((self.raw_log(group), seat))
    }

    /// A new group that is refused until its copy is finished. What an earlier attempt left is removed.
    pub(crate) async fn begin_copy(&self, id: u64, codec: &'static str) -> Result<(RawLog, Seat)> {
        let seat = Seat::take(&self.taken, id)?;
        let mut batch = self.groups.batch();
        if let Some(group) = self.groups.group(id) {
            if !kind_of(&group)?.starts_with(UNFINISHED) {
                return Err(Error::Exists { group: id });
            }
            batch.remove_group(id)?;
        }
        let group = self.create(batch, id, UNFINISHED, codec).await?;
        Ok((self.raw_log(group), seat))
    }

    async fn create(&self, mut batch: WriteBatch, id: u64, kind: &str, codec: &str) -> Result<Group> {
        let state = State::new().with(CODEC, Position::default(), [kind, codec].concat().as_bytes());
        batch.create_group(id, None, state)?;
        drop(self.groups.submit_async_with(batch, Flush::WithNext).await?);
        Ok(self.groups.group(id).ok_or(groups::Error::NoSuchGroup { group: id })?)
    }

    fn raw_log(&self, group: Group) -> RawLog {
        RawLog::new(self.groups.clone(), group, self.threads.clone())
    }

    /// Durably removes a group with everything it has. Its `Raft` must have been shut down. The id can be used again.
    ///
    /// # Errors
    /// [`Error::InUse`]; [`Error::Log`] with `NoSuchGroup`, or when the log fails.
    pub async fn remove_group(&self, id: u64) -> Result<()> {
        let _seat = Seat::take(&self.taken, id)?;
        let mut batch = self.groups.batch();
        batch.remove_group(id)?;
        self.threads.durable(self.groups.submit_async(batch).await?).await
    }

    /// The ids of all groups, ascending.
    #[must_use]
    pub fn groups(&self) -> Vec<u64> {
        self.groups.groups()
    }

    /// Whether writes get through. openraft learns that the disk fails from the next call of each group; it does not learn
    /// that a disk call hangs. See the guide for a task that looks at this.
    #[must_use]
    pub fn health(&self) -> Health {
        self.groups.wal().health()
    }

    /// The log of groups below: for statistics, the space that each group takes, and backups. Do not change openraft's groups through it.
    #[must_use]
    pub fn group_log(&self) -> &GroupLog {
        &self.groups
    }

    pub(crate) fn store_options(&self) -> StoreOptions {
        self.stores
    }

    /// Makes everything durable and closes the log, on a thread; later calls of any handle fail. Shut each `Raft` down first.
    ///
    /// # Errors
    /// [`Error::Log`] when the last writes fail; [`Error::Thread`].
    pub async fn close(&self) -> Result<()> {
        let groups = self.groups.clone();
        Ok(on_a_thread(move || groups.close()).await??)
    }
}

impl LogOptions {
    /// Opens the log in this directory, creating it if it is missing. It blocks while it reads what was written last; a task
    /// uses [`LogOptions::open_async`].
    ///
    /// # Errors
    /// As [`GroupOptions::open`](seawall::groups::GroupOptions::open).
    pub fn open(self, dir: impl AsRef<Path>) -> Result<Log> {
        let (groups, threads, stores) = self.below();
        Ok(Log::new(groups.open(dir)?, threads, stores))
    }

    /// Like [`LogOptions::open`], for a task: a thread opens the log.
    ///
    /// # Errors
    /// As [`LogOptions::open`]; [`Error::Thread`].
    pub async fn open_async(self, dir: impl AsRef<Path>) -> Result<Log> {
        let dir = dir.as_ref().to_owned();
        on_a_thread(move || self.open(dir)).await?
    }

    /// Opens the log in this directory on any file system, for example a simulated one.
    ///
    /// # Errors
    /// As [`LogOptions::open`].
    pub fn open_on(self, disk: Arc<dyn Disk>) -> Result<Log> {
        let (groups, threads, stores) = self.below();
        Ok(Log::new(groups.open_on(disk)?, threads, stores))
    }
}
