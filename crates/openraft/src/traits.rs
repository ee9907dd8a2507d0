//! The storage traits of openraft 0.10.

use std::fmt::Debug;
use std::io;
use std::ops::{Range, RangeBounds};

use futures_util::{Stream, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader, RaftTypeConfig};

use crate::codec::Codec;
use crate::store::{GroupReader, GroupStore, indexes};
use crate::version::{EntryOf, LogIdOf, VoteOf, position, position_of_entry};

impl<C: RaftTypeConfig, K: Codec> RaftLogReader<C> for GroupReader<C, K> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<EntryOf<C>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        Ok(self.read(indexes(&range), u64::MAX).await?)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<EntryOf<C>>> {
        Ok(self.read_some(start..end).await?)
    }

    /// Reads the entries in chunks, so that a lagging state machine does not hold them all in
    /// memory.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<EntryOf<C>>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let chunks = Chunks {
            reader: self.clone(),
            rest: indexes(&range),
            has_begun: false,
            read: Vec::new().into_iter(),
        };
        stream::unfold(chunks, |mut chunks| async move {
            let next = chunks.next().await.transpose()?;
            Some((next, chunks))
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        Ok(self.vote()?)
    }
}

/// The entries of a range, read in chunks.
struct Chunks<C: RaftTypeConfig, K: Codec> {
    reader: GroupReader<C, K>,
    rest: Range<u64>,
    has_begun: bool,
    read: std::vec::IntoIter<EntryOf<C>>,
}

impl<C: RaftTypeConfig, K: Codec> Chunks<C, K> {
    async fn next(&mut self) -> io::Result<Option<EntryOf<C>>> {
        if self.read.as_slice().is_empty() && !self.rest.is_empty() {
            let rest = std::mem::take(&mut self.rest);
            let chunk = self.reader.read_some(rest.clone()).await?;
            // openraft tolerates purged entries only at the beginning of a range.
            let first = chunk.first().map(|entry| position_of_entry::<C>(entry).index);
            if self.has_begun && first != Some(rest.start) {
                self.reader.check_not_purged(rest.start)?;
            }
            self.has_begun = true;
            if let Some(last) = chunk.last() {
                self.rest = position_of_entry::<C>(last).index.saturating_add(1)..rest.end;
            }
            self.read = chunk.into_iter();
        }
        Ok(self.read.next())
    }
}

impl<C: RaftTypeConfig, K: Codec> RaftLogStorage<C> for GroupStore<C, K> {
    type LogReader = GroupReader<C, K>;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        Ok(self.log_state().await?)
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        Ok(self.set_vote(vote).await?)
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        Ok(self.set_committed(committed).await?)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<C>>> {
        Ok(self.committed()?)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<C>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        Ok(self.add(entries, |outcome| callback.io_completed(outcome)).await?)
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogIdOf<C>>) -> io::Result<()> {
        let from = last_log_id.map_or(0, |last| position::<C>(&last).index.saturating_add(1));
        Ok(self.remove_from(from).await?)
    }

    async fn purge(&mut self, log_id: LogIdOf<C>) -> io::Result<()> {
        Ok(self.remove_upto(&log_id).await?)
    }
}
