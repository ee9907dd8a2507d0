//! Retention: what is kept of each stream.

use std::time::Duration;

use super::error::Result;
use super::stream::Stream;
use super::streams::Streams;
use crate::groups::{Error as GroupError, Position, PurgeReport};

/// What to keep of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keep {
    time: Option<Duration>,
    bytes: Option<u64>,
}

/// What was dropped of the streams, and what that freed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Trimmed {
    /// The number of records dropped.
    pub records: u64,
    /// The files freed.
    pub purge: PurgeReport,
}

impl Keep {
    /// Everything.
    #[must_use]
    pub const fn all() -> Self {
        Keep { time: None, bytes: None }
    }

    /// Nothing that was appended longer ago than this.
    #[must_use]
    pub const fn for_at_most(mut self, time: Duration) -> Self {
        self.time = Some(time);
        self
    }

    /// Only the newest records that take about this many bytes of the log: at least so many, and at
    /// most a segment more.
    #[must_use]
    pub const fn about(mut self, bytes: u64) -> Self {
        self.bytes = Some(bytes);
        self
    }

    /// The first entry to keep.
    fn first(self, stream: &Stream) -> Result<u64, GroupError> {
        let group = stream.group();
        let by_size = self.bytes.map_or(Ok(0), |bytes| group.find_size(bytes))?;
        let Some(since) = self.time.and_then(|time| group.log().wal().now().checked_sub(time)) else {
            return Ok(by_size);
        };
        // What is not durable yet is young, and so is what comes after this.
        let durable = group.durable_end()?;
        let by_time = group.find_time(since)?.unwrap_or(durable);
        Ok(by_size.max(by_time))
    }
}

impl Streams {
    /// Drops what need not be kept of each stream, and frees the files that only held that. Call
    /// this regularly.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups).
    pub fn trim(&self, keep: impl Fn(&str) -> Keep) -> Result<Trimmed> {
        let mut records = 0;
        for stream in self.all() {
            records += match trim(self, &stream, keep(stream.name())) {
                // It was removed meanwhile, or has changed: then it is trimmed the next time.
                Err(GroupError::NoSuchGroup { .. } | GroupError::BatchConflict { .. }) => 0,
                trimmed => trimmed?,
            };
        }
        Ok(Trimmed { records, purge: self.log().purge()? })
    }
}

/// Returns the number of records dropped.
fn trim(streams: &Streams, stream: &Stream, keep: Keep) -> Result<u64, GroupError> {
    let group = stream.group();
    let (first, indexes) = (keep.first(stream)?, group.indexes()?);
    let Some(last) = first.checked_sub(1).filter(|last| indexes.contains(last)) else { return Ok(0) };
    let Some(term) = group.term(last)? else { return Ok(0) };
    let mut batch = group.batch()?;
    batch.purge(group.id(), Position { index: last, term })?;
    streams.log().commit(batch)?;
    Ok(first - indexes.start)
}
