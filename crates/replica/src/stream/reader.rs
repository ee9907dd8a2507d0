//! Finds and reads the messages of a stream in its log. Everything here blocks.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use seawall::raft::raft::eraftpb::{Entry, EntryType};
use seawall::raft::{Error as StoreError, GroupStorage};
use seawall::streams::Keep;

use super::command::{BatchStamp, Cut, StreamCommand};
use super::feed::{Bookmark, StreamBounds, StreamFeed};
use crate::wire::envelope::Payload;

/// A message of a [`Stream`](crate::Stream).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamMessage {
    /// Its offset.
    pub offset: u64,
    /// When its leader appended it, in whole milliseconds. No message is older than an earlier one,
    /// so after a leader whose clock was ahead, messages keep its last time until that has come.
    pub time: SystemTime,
    /// Its bytes. Where possible they are a slice of the log's mapped file.
    pub payload: Bytes,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamReadError {
    #[error(
        "entry {index}, which may hold offset {offset}, is corrupt here. This member fetches a copy from its peers, and \
         another member may have an intact one"
    )]
    Corrupt { index: u64, offset: u64 },
    #[error("offset {offset} was trimmed: the stream starts at {first}")]
    Trimmed { offset: u64, first: u64 },
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A stream's command in the log.
#[derive(Clone, Copy)]
struct StoredBatch {
    index: u64,
    stamp: BatchStamp,
    command: StreamCommand,
}

pub(crate) struct StreamReader<'a> {
    storage: &'a GroupStorage,
    feed: &'a StreamFeed,
    bounds: StreamBounds,
    /// The first entry that may hold a retained message.
    first_index: u64,
}

/// Milliseconds since 1970.
pub(crate) fn millis_of(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

impl StoredBatch {
    fn of(entry: &Entry) -> Option<StoredBatch> {
        if entry.get_entry_type() != EntryType::EntryNormal {
            return None;
        }
        let Ok(Payload::Command { command, .. }) = Payload::decode(&entry.data) else { return None };
        let command = StreamCommand::parse(command).ok()?;
        Some(StoredBatch { index: entry.index, stamp: command.stamp?, command })
    }

    /// The cut just before this entry.
    fn start(&self) -> Cut {
        Cut { offset: self.stamp.offset, index: self.index.saturating_sub(1), bytes: self.stamp.bytes }
    }

    /// The cut just after this entry.
    fn end(&self) -> Cut {
        Cut {
            offset: self.stamp.offset.saturating_add(self.command.count()),
            index: self.index,
            bytes: self.stamp.bytes.saturating_add(self.command.length),
        }
    }
}

/// Adds the messages of an entry from `offset` on.
fn collect_messages(entry: Entry, offset: u64, into: &mut Vec<StreamMessage>) {
    let Some(StoredBatch { stamp, command, .. }) = StoredBatch::of(&entry) else { return };
    #[allow(clippy::useless_conversion)] // The field's type differs between raft's codecs.
    let data = Bytes::from(entry.data);
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(stamp.time));
    let time = time.unwrap_or(SystemTime::UNIX_EPOCH);
    let messages = (stamp.offset..).zip(command.messages(&data).unwrap_or_default());
    let wanted = messages.filter(|(at, _)| *at >= offset);
    into.extend(wanted.map(|(offset, bytes)| StreamMessage { offset, time, payload: data.slice_ref(bytes) }));
}

impl<'a> StreamReader<'a> {
    /// Calls `read` until no compaction has overtaken it.
    pub(crate) fn with<T>(
        storage: &'a GroupStorage,
        feed: &'a StreamFeed,
        read: impl Fn(&StreamReader<'a>) -> Result<T, StreamReadError>,
    ) -> Result<T, StreamReadError> {
        loop {
            let bounds = feed.bounds();
            // After a restart the log may be ahead of the state, which has yet to replay a trim.
            let first_index = storage.recovered().first_index.max(bounds.start.index + 1);
            match read(&StreamReader { storage, feed, bounds, first_index }) {
                Err(StreamReadError::Store(StoreError::BelowFirst { .. })) => {}
                result => return result,
            }
        }
    }

    /// The first readable command in the entries from `from` to `to`.
    fn first_in(&self, from: u64, to: u64) -> Result<Option<StoredBatch>, StoreError> {
        for index in from..=to {
            if let Some(batch) =
                self.storage.intact_entries(index..index + 1, 0)?.first().and_then(StoredBatch::of)
            {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// The last readable command that `is_early` accepts. It must accept a prefix of the log.
    fn last_where(&self, is_early: impl Fn(&StoredBatch) -> bool) -> Result<Option<StoredBatch>, StoreError> {
        let mut low = self.first_index;
        let mut high = self.bounds.applied;
        let mut found = None;
        while low <= high {
            let middle = low + (high - low) / 2;
            match self.first_in(middle, high)?.filter(&is_early) {
                Some(batch) => {
                    low = batch.index + 1;
                    found = Some(batch);
                }
                None => high = middle - 1,
            }
        }
        Ok(found)
    }

    /// See [`Stream::read`](crate::Stream::read).
    pub(crate) fn read(&self, offset: u64, max_bytes: u64) -> Result<Vec<StreamMessage>, StreamReadError> {
        if offset < self.bounds.start.offset {
            return Err(StreamReadError::Trimmed { offset, first: self.bounds.start.offset });
        }
        let mut messages = Vec::new();
        if offset >= self.bounds.end.offset {
            return Ok(messages);
        }
        let holder = match self.feed.bookmarked_index(offset) {
            Some(index) => Some(index),
            None => self.last_where(|batch| batch.stamp.offset <= offset)?.map(|batch| batch.index),
        };
        let mut index = holder.unwrap_or(0).max(self.first_index);
        while messages.is_empty() && index <= self.bounds.applied {
            let entries = self.storage.intact_entries(index..self.bounds.applied + 1, max_bytes)?;
            index = entries.last().ok_or(StreamReadError::Corrupt { index, offset })?.index + 1;
            entries.into_iter().for_each(|entry| collect_messages(entry, offset, &mut messages));
        }
        // After a restart, the bounds may lack a trim that has already compacted the log.
        if let Some(first) = messages.first()
            && first.offset > offset
        {
            return Err(StreamReadError::Trimmed { offset, first: first.offset });
        }
        if let Some(last) = messages.last() {
            self.feed.add_bookmark(Bookmark { offset: last.offset + 1, index });
        }
        Ok(messages)
    }

    /// See [`Stream::find_time`](crate::Stream::find_time).
    pub(crate) fn find_time(&self, time: SystemTime) -> Result<Option<u64>, StreamReadError> {
        let time = millis_of(time);
        let earlier = self.last_where(|batch| batch.stamp.time < time)?;
        let offset = earlier.map_or(0, |batch| batch.end().offset).max(self.bounds.start.offset);
        Ok(Some(offset).filter(|offset| *offset < self.bounds.end.offset))
    }

    /// The cut that drops the messages below `offset`. It is taken from the batch that has the
    /// offset, if possible, so that it also drops a corrupt batch just before that one.
    pub(crate) fn cut_before(&self, offset: u64) -> Result<Cut, StreamReadError> {
        if offset >= self.bounds.end.offset {
            return Ok(Cut { offset, index: self.bounds.applied, bytes: self.bounds.end.bytes });
        }
        let cut = match self.last_where(|batch| batch.stamp.offset <= offset)? {
            Some(batch) if offset < batch.end().offset => batch.start(),
            Some(earlier) => earlier.end(),
            None => self.bounds.start,
        };
        Ok(Cut { offset, ..cut })
    }

    /// The cut that drops the batches that a policy does not keep.
    pub(crate) fn cut_for(&self, keep: Keep, now: SystemTime) -> Result<Cut, StreamReadError> {
        let too_many = keep.bytes().and_then(|bytes| self.bounds.end.bytes.checked_sub(bytes));
        let too_old = keep.time().and_then(|age| now.checked_sub(age)).map(millis_of);
        let has_expired =
            |batch: &StoredBatch| Some(batch.end().bytes) <= too_many || Some(batch.stamp.time) < too_old;
        Ok(self.last_where(has_expired)?.map_or(self.bounds.start, |batch| batch.end()))
    }
}
