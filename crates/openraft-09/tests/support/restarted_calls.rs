//! openraft's traits for [`Restarted`].

use std::fmt::Debug;
use std::ops::RangeBounds;

use openraft::storage::{LogFlushed, RaftLogStorage, RaftLogStorageExt as _};
use openraft::{LogId, LogState, OptionalSend, RaftLogReader, RaftTypeConfig, StorageError, Vote};

use super::restarted::Restarted;

type Stored<C, T> = Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;

impl<C: RaftTypeConfig> RaftLogReader<C> for Restarted<C> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Stored<C, Vec<C::Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.restart().await.store().try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Stored<C, Vec<C::Entry>> {
        self.restart().await.store().limited_get_log_entries(start, end).await
    }
}

impl<C: RaftTypeConfig> RaftLogStorage<C> for Restarted<C> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<C, LogState<C>> {
        self.restart().await.store().get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<C::NodeId>) -> Stored<C, ()> {
        self.restart().await.store().save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Stored<C, Option<Vote<C::NodeId>>> {
        self.restart().await.store().read_vote().await
    }

    async fn save_committed(&mut self, committed: Option<LogId<C::NodeId>>) -> Stored<C, ()> {
        let mut machine = self.restart().await;
        machine.store().save_committed(committed).await?;
        machine.cover().await;
        Ok(())
    }

    async fn read_committed(&mut self) -> Stored<C, Option<LogId<C::NodeId>>> {
        self.restart().await.store().read_committed().await
    }

    /// Waits for the callback, because nothing is guaranteed to survive the next restart before it.
    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> Stored<C, ()>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.restart().await.store().blocking_append(entries).await?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId<C::NodeId>) -> Stored<C, ()> {
        self.restart().await.store().truncate(log_id).await
    }

    async fn purge(&mut self, log_id: LogId<C::NodeId>) -> Stored<C, ()> {
        let mut machine = self.restart().await;
        machine.store().purge(log_id).await?;
        machine.cover().await;
        Ok(())
    }
}
