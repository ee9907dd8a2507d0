//! openraft's traits for the faulty log store.

use std::fmt::Debug;
use std::ops::RangeBounds;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};

use super::{Entry, LogId, StoreError, Types, Vote};
use crate::early::EarlyAck;

impl RaftLogReader<Types> for EarlyAck {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, StoreError>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(range).await
    }
}

impl RaftLogStorage<Types> for EarlyAck {
    type LogReader = EarlyAck;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StoreError> {
        self.written().await?.store.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> EarlyAck {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StoreError> {
        self.unwritten().await.store.save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StoreError> {
        self.unwritten().await.store.read_vote().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result<(), StoreError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.add(entries).await?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Result<(), StoreError> {
        self.written().await?.store.truncate(from).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), StoreError> {
        self.written().await?.store.purge(upto).await
    }
}
