//! openraft's traits for the faulty log store.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};

use super::{Entry, LogId, Types, Vote};
use crate::early::EarlyAck;

impl RaftLogReader<Types> for EarlyAck {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(range).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.unwritten().await.store.get_log_reader().await.read_vote().await
    }
}

impl RaftLogStorage<Types> for EarlyAck {
    type LogReader = EarlyAck;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        self.written().await?.store.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> EarlyAck {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.unwritten().await.store.save_vote(vote).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.add(entries).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.written().await?.store.truncate_after(last).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.written().await?.store.purge(upto).await
    }
}
