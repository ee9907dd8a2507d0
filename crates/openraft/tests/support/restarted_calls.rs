//! openraft's traits for [`Restarted`].

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{OptionalSend, RaftTypeConfig};

use super::restarted::Restarted;

impl<C: RaftTypeConfig> RaftLogReader<C> for Restarted<C> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<C::Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.restart().await.store().get_log_reader().await.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<C::Entry>> {
        self.restart().await.store().get_log_reader().await.limited_get_log_entries(start, end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        self.restart().await.store().get_log_reader().await.read_vote().await
    }
}

impl<C: RaftTypeConfig> RaftLogStorage<C> for Restarted<C> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        self.restart().await.store().get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        self.restart().await.store().save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        let mut machine = self.restart().await;
        machine.store().save_committed(committed).await?;
        machine.cover().await;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<C>>> {
        self.restart().await.store().read_committed().await
    }

    /// Waits for the callback, because nothing is guaranteed to survive the next restart before it.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut machine = self.restart().await;
        let (send, receive) = C::oneshot();
        machine.store().append(entries, IOFlushed::signal(send)).await?;
        callback.io_completed(receive.await.unwrap());
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.restart().await.store().truncate_after(last).await
    }

    async fn purge(&mut self, upto: LogIdOf<C>) -> io::Result<()> {
        let mut machine = self.restart().await;
        machine.store().purge(upto).await?;
        machine.cover().await;
        Ok(())
    }
}
