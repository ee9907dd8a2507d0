//! Iterators over a log ([`Iter`], [`Follow`]) and a random-access [`Reader`].

use std::ops::Range;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::record::record_len;
use crate::lsn::Lsn;
use crate::wal::inner::{Log, durable_end};
use crate::wal::segment::{Blocks, Record, RecordHead, Segment};

/// The durable records of a log, oldest first. See [`Wal::iter`](crate::Wal::iter) and
/// [`Wal::replay`](crate::Wal::replay).
#[derive(Debug)]
pub struct Iter {
    cursor: Cursor,
    /// Whether the first item is whichever record is the oldest by then.
    seeks_oldest: bool,
    /// In a replay, the last record so far.
    replayed: Option<Lsn>,
    failed: bool,
}

/// The durable records of a log, as they are written. See [`Wal::follow`](crate::Wal::follow).
#[derive(Debug)]
pub struct Follow {
    cursor: Cursor,
    failed: bool,
}

/// A position between two records.
#[derive(Debug)]
struct Cursor {
    log: Arc<Log>,
    /// Records below this LSN are skipped.
    from: Lsn,
    /// The cursor stops at this block boundary, even if the log has grown since.
    end: Lsn,
    /// Where the next block begins; `None` until the block of `from` is found.
    block: Option<Lsn>,
    /// The unread part of the current block: the LSN of the next record, and the end of the
    /// records.
    rest: Option<Range<Lsn>>,
}

impl Cursor {
    fn new(log: Arc<Log>, from: Lsn) -> Self {
        Cursor { log, from, end: Lsn::MAX, block: None, rest: None }
    }

    /// The next record, or `None` at the durable LSN.
    fn next(&mut self) -> Result<Option<Record>> {
        self.log.opener.check()?;
        loop {
            let Some(Range { start: at, end }) = self.rest.take().filter(|rest| !rest.is_empty()) else {
                if self.next_block()? {
                    continue;
                }
                return Ok(None);
            };
            let segment = self.log.table().find(at).ok_or_else(|| self.log.released(at))?;
            if at < self.from {
                let (_, next): (RecordHead, Lsn) = segment.read_head(at, end)?;
                self.rest = Some(next..end);
                continue;
            }
            let record = segment.read_record(at, end, self.log.decoder())?;
            let size = record_len(u64::from(record.stored_len()), record.label().is_some());
            self.rest = Some(at.plus(size)..end);
            return Ok(Some(record));
        }
    }

    /// Advances to the next block with records. Returns `false` at the durable LSN.
    fn next_block(&mut self) -> Result<bool> {
        loop {
            let durable = self.log.durable_lsn().min(self.end);
            let at = self.block.unwrap_or(self.from);
            if at >= durable {
                return Ok(false);
            }
            let Some(segment) = self.log.table().find(at) else {
                self.block = Some(self.first_block_after_released(at)?);
                continue;
            };
            let limit = durable_end(&segment, durable);
            if at >= limit {
                // There may be unused LSNs between two segments.
                let Some(next) = self.log.table().after(at) else { return Ok(false) };
                // After a concurrent release, `next` need not be the successor of `segment`.
                if self.log.first_lsn() <= at {
                    self.block = Some(next.first_lsn());
                }
                continue;
            }
            let block = match self.block {
                Some(block) => block,
                None if at == segment.first_lsn() => at,
                None => segment.seek_block(at)?,
            };
            let mut blocks = Blocks::new(&segment, block, limit);
            let Some(span) = blocks.next() else { return Ok(false) };
            let span = span?;
            self.block = Some(blocks.position());
            if span.records > 0 && span.end > self.from {
                let mut records = span.start..span.end;
                if self.from > records.start {
                    records.start = segment.seek_record(self.from, &records)?;
                }
                self.rest = Some(records);
                return Ok(true);
            }
        }
    }

    /// The start of the log, if only unused LSNs lie between it and `at`. A reader at the end of a
    /// released segment has missed no record.
    #[cold]
    fn first_block_after_released(&self, at: Lsn) -> Result<Lsn> {
        if let Some(oldest) = self.log.table().oldest()
            && oldest.follows_directly(at)
        {
            return Ok(oldest.first_lsn());
        }
        Err(self.log.released(at))
    }
}

/// A random-access reader that caches the last segment it used. It is faster than
/// [`Wal::read`](crate::Wal::read) when consecutive reads hit the same segment. See
/// [`Wal::reader`](crate::Wal::reader).
#[derive(Debug)]
pub struct Reader {
    log: Arc<Log>,
    last: Option<Arc<Segment>>,
}

impl Reader {
    pub(crate) fn new(log: Arc<Log>) -> Self {
        Reader { log, last: None }
    }

    /// Hints that the record at `lsn` will be read soon. Has an effect only within the cached
    /// segment.
    #[inline]
    pub fn prefetch(&self, lsn: Lsn) {
        if let Some(segment) = self.last.as_ref().filter(|s| s.holds(lsn)) {
            segment.prefetch(lsn);
        }
    }

    /// Reads and verifies the record at `lsn`. A submitted record can be read before it is durable.
    ///
    /// Records in the cached segment may remain readable after they are released.
    ///
    /// # Errors
    /// As [`Wal::read`](crate::Wal::read).
    #[inline]
    pub fn read(&mut self, lsn: Lsn) -> Result<Record> {
        self.log.opener.check()?;
        let durable = self.log.durable_lsn();
        if lsn >= durable {
            return self.log.read(lsn);
        }
        if !self.last.as_ref().is_some_and(|s| s.holds(lsn)) {
            self.last = self.log.table().find(lsn);
        }
        match &self.last {
            Some(segment) => {
                let limit = durable_end(segment, durable);
                segment.read_record(lsn, limit, self.log.decoder())
            }
            None => self.log.read(lsn),
        }
    }
}

impl Iter {
    pub(crate) fn new(log: Arc<Log>, from: Lsn) -> Self {
        Iter { cursor: Cursor::new(log, from), seeks_oldest: false, replayed: None, failed: false }
    }

    /// Begins with the record that is the oldest when the first item is read.
    pub(crate) fn from_oldest(log: Arc<Log>) -> Self {
        let first = log.first_lsn();
        Iter { seeks_oldest: true, ..Iter::new(log, first) }
    }

    /// The records that begin within `lsns`, which must end at a durable block boundary. If any of
    /// them is released before it is read, the iterator fails.
    pub(crate) fn replay(log: Arc<Log>, lsns: Range<Lsn>) -> Self {
        let cursor = Cursor { log, from: lsns.start, end: lsns.end, block: None, rest: None };
        Iter { cursor, seeks_oldest: false, replayed: Some(Lsn::ZERO), failed: false }
    }
}

impl Iterator for Iter {
    type Item = Result<Record>;

    /// After an error the iteration ends.
    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let mut next = self.cursor.next();
        while self.seeks_oldest
            && let Err(Error::Released { first, .. }) = next
        {
            self.cursor = Cursor::new(Arc::clone(&self.cursor.log), first);
            next = self.cursor.next();
        }
        self.seeks_oldest = false;
        match (&next, self.replayed) {
            (Ok(Some(record)), Some(_)) => self.replayed = Some(record.lsn()),
            (Ok(None), Some(last)) => self.cursor.log.pipeline.note_last_record(last),
            _ => {}
        }
        self.failed = next.is_err();
        next.transpose()
    }
}

impl Follow {
    pub(crate) fn new(log: Arc<Log>, from: Lsn) -> Self {
        Follow { cursor: Cursor::new(log, from), failed: false }
    }

    fn wait(&mut self) -> Result<Option<Record>> {
        loop {
            let seen = self.cursor.log.durable_lsn();
            if let Some(record) = self.cursor.next()? {
                return Ok(Some(record));
            }
            if !self.cursor.log.pipeline.wait_durable_beyond(seen)? {
                return self.cursor.next();
            }
        }
    }
}

impl Iterator for Follow {
    type Item = Result<Record>;

    /// Blocks until there is a record. `None` when the log was closed; after an error the iteration
    /// ends.
    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let next = self.wait();
        self.failed = next.is_err();
        next.transpose()
    }
}
