//! Support for openraft's older trait `RaftStorage`, which combines log store and state machine.

// This file exists for users of the deprecated trait.
#![allow(deprecated)]

use std::fmt::Debug;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut, RangeBounds};
use std::sync::Arc;

use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine, RaftStorage, Snapshot};
use openraft::{LogState, OptionalSend, RaftLogReader, RaftTypeConfig, SnapshotMeta, StoredMembership};
use tokio::sync::Mutex;

use crate::traits::Stored;
use crate::version::{EntryOf, LogIdOf, VoteOf};

type Applied<C> =
    (Option<LogIdOf<C>>, StoredMembership<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node>);

/// One half of a storage that implements openraft's older trait [`RaftStorage`]: its log store or
/// its state machine. It replaces `openraft::storage::Adaptor`, which openraft's feature
/// `storage-v2` removes. With that feature the trait is deprecated, so its users need
/// `#[allow(deprecated)]`, and it is only exported as `openraft::storage::RaftStorage`.
///
/// [`Log::migrate_group`](crate::Log::migrate_group) copies the log out of one half, and
/// `Raft::new` takes the other, so the storage needs no changes:
///
/// ```
/// use openraft::storage::{RaftLogStorage, RaftStateMachine, RaftStorage};
/// use seawall_openraft::{Adaptor, Log, Result};
/// # use std::io::Cursor;
/// # openraft::declare_raft_types!(pub Types: D = String, R = u64);
///
/// /// Returns the log store and the state machine for `Raft::new`.
/// #[allow(deprecated)]
/// async fn open(
///     storage: impl RaftStorage<Types>,
///     storage_dir: &std::path::Path,
///     log: &Log,
/// ) -> Result<(impl RaftLogStorage<Types>, impl RaftStateMachine<Types>)> {
///     let (mut old_log, state_machine) = Adaptor::new(storage);
///     let store = log.migrate_group(1, &mut old_log, storage_dir).await?;
///     Ok((store, state_machine))
/// }
/// ```
///
/// After the migration openraft no longer calls the storage's log methods. Its `read_vote`,
/// `get_log_state` and `try_get_log_entries` keep returning the state at the time of the migration,
/// so neither the application nor the state machine may rely on them. Its entries are not purged
/// either: call `old_log.purge` with their last log id to free their space.
#[derive(Debug)]
pub struct Adaptor<C, S> {
    storage: Arc<Mutex<S>>,
    types: PhantomData<fn() -> C>,
}

impl<C: RaftTypeConfig, S: RaftStorage<C>> Adaptor<C, S> {
    /// The log store and the state machine of this storage.
    #[must_use]
    pub fn new(storage: S) -> (Adaptor<C, S>, Adaptor<C, S>) {
        let storage = Arc::new(Mutex::new(storage));
        (
            Adaptor { storage: Arc::clone(&storage), types: PhantomData },
            Adaptor { storage, types: PhantomData },
        )
    }

    /// Locks the storage for reading. Both halves wait until the guard is dropped.
    pub async fn storage(&self) -> impl Deref<Target = S> + '_ {
        self.storage.lock().await
    }

    /// Locks the storage for writing. Both halves wait until the guard is dropped.
    pub async fn storage_mut(&self) -> impl DerefMut<Target = S> + '_ {
        self.storage.lock().await
    }
}

impl<C, S> Clone for Adaptor<C, S> {
    fn clone(&self) -> Self {
        Adaptor { storage: Arc::clone(&self.storage), types: PhantomData }
    }
}

impl<C: RaftTypeConfig, S: RaftStorage<C>> RaftLogReader<C> for Adaptor<C, S> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Stored<C, Vec<EntryOf<C>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.storage.lock().await.try_get_log_entries(range).await
    }
}

impl<C: RaftTypeConfig, S: RaftStorage<C>> RaftLogStorage<C> for Adaptor<C, S> {
    type LogReader = S::LogReader;

    async fn get_log_state(&mut self) -> Stored<C, LogState<C>> {
        self.storage.lock().await.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> S::LogReader {
        self.storage.lock().await.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> Stored<C, ()> {
        self.storage.lock().await.save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Stored<C, Option<VoteOf<C>>> {
        self.storage.lock().await.read_vote().await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> Stored<C, ()> {
        self.storage.lock().await.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> Stored<C, Option<LogIdOf<C>>> {
        self.storage.lock().await.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> Stored<C, ()>
    where
        I: IntoIterator<Item = EntryOf<C>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // The older trait guarantees that entries are durable when it returns.
        self.storage.lock().await.append_to_log(entries).await?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogIdOf<C>) -> Stored<C, ()> {
        self.storage.lock().await.delete_conflict_logs_since(log_id).await
    }

    async fn purge(&mut self, log_id: LogIdOf<C>) -> Stored<C, ()> {
        self.storage.lock().await.purge_logs_upto(log_id).await
    }
}

impl<C: RaftTypeConfig, S: RaftStorage<C>> RaftStateMachine<C> for Adaptor<C, S> {
    type SnapshotBuilder = S::SnapshotBuilder;

    async fn applied_state(&mut self) -> Stored<C, Applied<C>> {
        self.storage.lock().await.last_applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<C, Vec<C::R>>
    where
        I: IntoIterator<Item = EntryOf<C>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        self.storage.lock().await.apply_to_state_machine(&entries).await
    }

    async fn get_snapshot_builder(&mut self) -> S::SnapshotBuilder {
        self.storage.lock().await.get_snapshot_builder().await
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<C, Box<C::SnapshotData>> {
        self.storage.lock().await.begin_receiving_snapshot().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<C::NodeId, C::Node>,
        snapshot: Box<C::SnapshotData>,
    ) -> Stored<C, ()> {
        self.storage.lock().await.install_snapshot(meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Stored<C, Option<Snapshot<C>>> {
        self.storage.lock().await.get_current_snapshot().await
    }
}
