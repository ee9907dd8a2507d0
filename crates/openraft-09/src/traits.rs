//! The storage traits of openraft 0.9.

use std::fmt::Debug;
use std::ops::RangeBounds;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{
    ErrorSubject, ErrorVerb, LogState, OptionalSend, RaftLogReader, RaftTypeConfig, StorageError,
};

use crate::codec::Codec;
use crate::error::{Error, Result};
use crate::store::{GroupReader, GroupStore, indexes};
use crate::version::{EntryOf, LogIdOf, VoteOf};

pub(crate) type Stored<C, T> = std::result::Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;

/// Converts this crate's errors to openraft's.
pub(crate) trait IntoStorageResult<T> {
    #[allow(clippy::result_large_err)] // it is openraft's
    fn or_failed<C: RaftTypeConfig>(self, subject: ErrorSubject<C::NodeId>, verb: ErrorVerb) -> Stored<C, T>;
}

impl<T> IntoStorageResult<T> for Result<T> {
    fn or_failed<C: RaftTypeConfig>(self, subject: ErrorSubject<C::NodeId>, verb: ErrorVerb) -> Stored<C, T> {
        self.map_err(|e: Error| StorageError::from_io_error(subject, verb, e.into()))
    }
}

impl<C: RaftTypeConfig, K: Codec> RaftLogReader<C> for GroupReader<C, K> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Stored<C, Vec<EntryOf<C>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(indexes(&range), u64::MAX).await.or_failed::<C>(ErrorSubject::Logs, ErrorVerb::Read)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Stored<C, Vec<EntryOf<C>>> {
        self.read_some(start..end).await.or_failed::<C>(ErrorSubject::Logs, ErrorVerb::Read)
    }
}

impl<C: RaftTypeConfig, K: Codec> RaftLogReader<C> for GroupStore<C, K> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Stored<C, Vec<EntryOf<C>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.reader().try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Stored<C, Vec<EntryOf<C>>> {
        self.reader().limited_get_log_entries(start, end).await
    }
}

impl<C: RaftTypeConfig, K: Codec> RaftLogStorage<C> for GroupStore<C, K> {
    type LogReader = GroupReader<C, K>;

    async fn get_log_state(&mut self) -> Stored<C, LogState<C>> {
        self.log_state().await.or_failed::<C>(ErrorSubject::Logs, ErrorVerb::Read)
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> Stored<C, ()> {
        self.set_vote(vote).await.or_failed::<C>(ErrorSubject::Vote, ErrorVerb::Write)
    }

    /// Returns this member's own vote from before this store was opened as not committed, so that a
    /// restarted leader holds an election.
    async fn read_vote(&mut self) -> Stored<C, Option<VoteOf<C>>> {
        self.vote_to_start_with().or_failed::<C>(ErrorSubject::Vote, ErrorVerb::Read)
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> Stored<C, ()> {
        self.set_committed(committed).await.or_failed::<C>(ErrorSubject::Store, ErrorVerb::Write)
    }

    async fn read_committed(&mut self) -> Stored<C, Option<LogIdOf<C>>> {
        self.committed().or_failed::<C>(ErrorSubject::Store, ErrorVerb::Read)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> Stored<C, ()>
    where
        I: IntoIterator<Item = EntryOf<C>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.demote_vote_if_leading().await.or_failed::<C>(ErrorSubject::Vote, ErrorVerb::Write)?;
        let added = self.add(entries, |outcome| callback.log_io_completed(outcome)).await;
        added.or_failed::<C>(ErrorSubject::Logs, ErrorVerb::Write)
    }

    async fn truncate(&mut self, log_id: LogIdOf<C>) -> Stored<C, ()> {
        self.remove_from(log_id.index).await.or_failed::<C>(ErrorSubject::Logs, ErrorVerb::Delete)
    }

    async fn purge(&mut self, log_id: LogIdOf<C>) -> Stored<C, ()> {
        self.remove_upto(&log_id).await.or_failed::<C>(ErrorSubject::Logs, ErrorVerb::Delete)
    }
}
