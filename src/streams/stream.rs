//! One stream: appending, and reading from an offset or a time.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;

use super::error::{Error, Result};
use crate::groups::{EntryKind, Error as GroupError, Group, Position};
use crate::{Flush, Ticket};

/// A stream of a [`Streams`](super::Streams). A clone is another handle on the same one.
#[derive(Clone, Debug)]
pub struct Stream {
    name: Arc<str>,
    pub(super) group: Group,
}

/// A record of a stream: one message, or several that were appended together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The offsets that it takes.
    pub offsets: Range<u64>,
    /// Its bytes; where possible a slice of the mapped file.
    pub payload: Bytes,
}

impl Stream {
    pub(super) fn new(name: Arc<str>, group: Group) -> Self {
        Stream { name, group }
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The group that holds it.
    #[must_use]
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Appends a message, and returns its offset. It is durable when this returns.
    ///
    /// # Errors
    /// [`Error::Groups`]: as for [`Group::append`].
    pub fn append(&self, payload: impl AsRef<[u8]>) -> Result<u64> {
        let (offsets, ticket) = self.submit(payload, 1, Flush::ByCaller)?;
        ticket.wait()?;
        Ok(offsets.start)
    }

    /// Appends a record that takes `count` offsets. When this returns it survives the end of the
    /// process, and it is synced soon: see [`Wal::write`](crate::Wal::write). The ticket says when.
    ///
    /// # Errors
    /// [`Error::Count`]; [`Error::Groups`] as for [`Group::append`].
    pub fn write(&self, payload: impl AsRef<[u8]>, count: u64) -> Result<(Range<u64>, Ticket)> {
        self.submit(payload, count, Flush::Soon)
    }

    /// Appends a record that takes `count` offsets, with a choice of who makes it durable. Nothing
    /// is before the ticket says so.
    ///
    /// # Errors
    /// As [`Stream::write`].
    pub fn submit(
        &self,
        payload: impl AsRef<[u8]>,
        count: u64,
        flush: Flush,
    ) -> Result<(Range<u64>, Ticket)> {
        let refused = Error::Count { count };
        let (log, id) = (self.group.log(), self.group.id());
        loop {
            let mut batch = self.group.batch()?;
            let index = batch.end_index(id)?;
            let last = self.group.last()?;
            if last.map_or(0, |last| last.index + 1) != index {
                continue;
            }
            let first = last.map_or(0, end_of);
            let end = first.checked_add(count).filter(|_| count > 0).ok_or(refused.clone())?;
            // So many more offsets than entries.
            let term = end - (index + 1);
            batch.append(id, index)?.push(term, EntryKind::default(), &[payload.as_ref()])?;
            match log.submit_with(batch, flush) {
                Ok(ticket) => return Ok((first..end, ticket)),
                // Another thread appended first.
                Err(GroupError::BatchConflict { .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }
    }

    /// The offsets in use, durable or not.
    ///
    /// # Errors
    /// [`Error::Groups`] when the stream was removed.
    pub fn offsets(&self) -> Result<Range<u64>> {
        let indexes = self.group.indexes()?;
        let end = self.group.last()?.map_or(0, end_of);
        Ok(self.first_offset(indexes.start)?.min(end)..end)
    }

    /// Durable records, starting with the one that has this offset, or with the first one if that
    /// was trimmed: as many as fit into `max_bytes`, but at least one if there is any.
    ///
    /// # Errors
    /// [`Error::Groups`] when a record cannot be read, or the stream was removed.
    pub fn read(&self, offset: u64, max_bytes: u64) -> Result<Vec<Message>> {
        loop {
            let from = self.index_of(offset)?;
            let end = self.group.durable_end()?;
            if from >= end {
                return Ok(Vec::new());
            }
            let mut first = self.first_offset(from)?;
            match self.group.entries(from..end, max_bytes) {
                Ok(entries) => {
                    let messages = entries.into_iter().map(|entry| {
                        let end = end_of(Position { index: entry.index, term: entry.term });
                        Message { offsets: std::mem::replace(&mut first, end)..end, payload: entry.payload }
                    });
                    return Ok(messages.collect());
                }
                // It was trimmed meanwhile.
                Err(GroupError::BelowFirst { .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }
    }

    /// The first offset of a record that was appended at this time or later, if there is a durable
    /// one. Exact to the second, and never too late: see [`Group::find_time`].
    ///
    /// # Errors
    /// [`Error::Groups`] when a record cannot be read, or the stream was removed.
    pub fn find_time(&self, time: SystemTime) -> Result<Option<u64>> {
        let index = self.group.find_time(time)?;
        index.map(|index| self.first_offset(index)).transpose()
    }

    /// Waits until this offset is durable. `false` if the log was closed first.
    ///
    /// # Errors
    /// [`Error::Groups`] when the log fails, or the stream was removed.
    pub fn wait_for(&self, offset: u64) -> Result<bool> {
        while let Some(index) = self.awaited(offset)? {
            if !self.group.wait_for(index)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Like [`Stream::wait_for`], for a task: no thread waits, however many consumers there are.
    ///
    /// # Errors
    /// As [`Stream::wait_for`].
    pub async fn wait_for_async(&self, offset: u64) -> Result<bool> {
        while let Some(index) = self.awaited(offset)? {
            if !self.group.wait_for_async(index).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The entry that is missing before this offset is durable. What comes may take many offsets,
    /// or one.
    fn awaited(&self, offset: u64) -> Result<Option<u64>> {
        let (index, durable) = (self.index_of(offset)?, self.group.durable_end()?);
        Ok((index >= durable).then_some(index))
    }

    /// The entry that has this offset, or the first one after it; the end if there is none.
    fn index_of(&self, offset: u64) -> Result<u64> {
        let indexes = self.group.indexes()?;
        let (mut lo, mut hi) = (indexes.start, indexes.end);
        while lo < hi {
            let index = lo + (hi - lo) / 2;
            match self.group.term(index)? {
                Some(term) if end_of(Position { index, term }) > offset => hi = index,
                // One that was trimmed meanwhile lies before it, too.
                _ => lo = index + 1,
            }
        }
        Ok(lo)
    }

    /// The first offset of the entry at `index`.
    fn first_offset(&self, index: u64) -> Result<u64> {
        let Some(before) = index.checked_sub(1) else { return Ok(0) };
        let term = self.group.term(before)?;
        Ok(term.map_or(0, |term| end_of(Position { index: before, term })))
    }
}

/// The offset after an entry: its term is the number of offsets that its stream has up to there
/// beyond one for each entry.
fn end_of(at: Position) -> u64 {
    at.index.saturating_add(1).saturating_add(at.term)
}
