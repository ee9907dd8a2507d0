//! `Stream`: appending to one stream, and reading it from an offset or a time.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use bytes::Bytes;

use super::auxiliary_groups;
use super::batch::{stage_append, submit_retrying};
use super::error::{Error, Result, check_name};
use crate::groups::types::stream_owner::{Owner, POSITION};
use crate::groups::types::stream_tag::end_offset;
use crate::groups::{Error as GroupError, Group, GroupContents, Position};
use crate::{Flush, Ticket};

/// A handle to one stream of [`Streams`](super::Streams). Clones refer to the same stream.
///
/// After the stream is removed, calls fail ([`Error::is_removed`](super::Error::is_removed)), even
/// if a new stream has its name.
///
/// # Offsets beyond the end
///
/// [`Stream::read`] and [`Stream::wait_for`] accept an offset beyond the end, unless a consumer may
/// have reached it before the stream lost offsets (`docs/log/consumers.md`). They
/// then fail with [`Error::Position`], because the consumer would skip the replacements.
///
/// * After a truncation since the log was opened, that applies up to the former end.
/// * After a restore or an earlier truncation, the former end is unknown. It then applies to a
///   consumer that is resuming: one whose handle has not yet returned the stream's offsets or a
///   stored position, nor been given an offset up to the end. A clone starts with the state of its
///   original, so give each consumer its own handle.
///
/// The error therefore does not replace a comparison of [`Stream::id`]. An old offset is also valid
/// again once the stream has grown past it.
#[derive(Clone, Debug)]
pub struct Stream {
    name: Arc<str>,
    tag_id: u64,
    group: Group,
    resumed: Resumed,
}

/// Whether the user of a handle has found its position in the stream as it is now. Its later
/// offsets then do not stem from before the log was opened.
#[derive(Debug, Default)]
struct Resumed(AtomicBool);

impl Resumed {
    fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Clone for Resumed {
    fn clone(&self) -> Self {
        Resumed(AtomicBool::new(self.get()))
    }
}

/// A record of a stream: one message, or several that were appended together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The offsets that the record takes.
    pub offsets: Range<u64>,
    /// The payload. Where possible it is a slice of the mapped file.
    pub payload: Bytes,
}

impl Stream {
    pub(super) fn new(name: &str, tag_id: u64, group: Group) -> Self {
        Stream { name: name.into(), tag_id, group, resumed: Resumed::default() }
    }

    /// The stream that a group holds, unless it holds none or was removed.
    pub(super) fn of(group: Group) -> Option<Self> {
        let contents = group.read().ok()?;
        let tag = contents.state().tag()?;
        let name = tag.name()?.into();
        let tag_id = tag.id;
        drop(contents);
        Some(Stream { name, tag_id, group, resumed: Resumed::default() })
    }

    pub(super) fn owner(&self) -> Owner {
        Owner { group: self.group.id(), id: self.tag_id }
    }

    /// The stream's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// A random number that changes whenever the stream's offsets may be used again: when the
    /// stream is removed and created again, when its group is truncated or reset, and when the log
    /// is restored or loses records to a repair. A consumer that keeps its offset outside the log
    /// keeps the id with it, and starts over when the id differs: see the
    /// manual (`docs/log/consumers.md`).
    ///
    /// Until one of these events, it is 0 for a stream written by a release without stream ids.
    #[must_use]
    pub fn id(&self) -> u64 {
        let log = self.group.log();
        let owner = self.owner();
        let rewind = auxiliary_groups::number(&log, &owner.rewind_key()).unwrap_or(0);
        owner.public_id(log.wal().history(), rewind)
    }

    /// The group that holds the stream.
    ///
    /// Fields 0 to 10 are yours. The log enforces the stream's rules for every batch, and rejects a
    /// violation with `groups::Error::Stream`:
    ///
    /// * Field 11 holds the name, which cannot change and must be unique.
    /// * An entry's term encodes its offsets. Term 0 appends a record with the next offset; a term
    ///   that would lower the offsets is rejected. Truncating or resetting the group is allowed,
    ///   and reuses offsets (`docs/log/consumers.md`).
    ///
    /// Consumer positions are small groups with ids from 2^63 up, which `GroupLog::groups` also
    /// lists.
    #[must_use]
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Appends a message and returns its offset. The message is durable when this returns.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups): as for [`Group::append`].
    pub fn append(&self, payload: impl AsRef<[u8]>) -> Result<u64> {
        let (offsets, ticket) = self.submit(payload, 1, Flush::ByCaller)?;
        ticket.wait()?;
        Ok(offsets.start)
    }

    /// Appends a record that takes `count` offsets, without an immediate sync. When this returns
    /// the record survives a process crash. It is durable when the ticket resolves: see
    /// [`Wal::write`](crate::Wal::write).
    ///
    /// # Errors
    /// [`Error::Count`](super::Error::Count); [`Error::Groups`](super::Error::Groups) as for
    /// [`Group::append`].
    pub fn write(&self, payload: impl AsRef<[u8]>, count: u64) -> Result<(Range<u64>, Ticket)> {
        self.submit(payload, count, Flush::Soon)
    }

    /// Appends a record that takes `count` offsets, with a choice of flush policy. It is durable
    /// when the ticket resolves.
    ///
    /// # Errors
    /// As [`Stream::write`].
    pub fn submit(
        &self,
        payload: impl AsRef<[u8]>,
        count: u64,
        flush: Flush,
    ) -> Result<(Range<u64>, Ticket)> {
        submit_retrying(&self.group.log(), flush, |batch| stage_append(batch, self, payload.as_ref(), count))
    }

    /// The offsets in use, including those that are not yet durable. A power failure can take those
    /// back, so a consumer that starts at the end first [waits for](Stream::wait_for) the last one,
    /// unless the range is empty.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) when the stream was removed.
    pub fn offsets(&self) -> Result<Range<u64>> {
        self.resumed.set();
        Ok(self.group.read()?.offsets())
    }

    /// The offsets of the record that holds `offset`, if there is one. It reads no record, so a
    /// consumer can use it to skip one that is corrupt.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) when the stream was removed.
    pub fn record_at(&self, offset: u64) -> Result<Option<Range<u64>>> {
        let contents = self.group.read()?;
        let index = index_of(&contents, offset);
        let offsets = contents.offset_of(index)..contents.offset_of(index.saturating_add(1));
        Ok(Some(offsets).filter(|offsets| offsets.contains(&offset)))
    }

    /// Reads durable records, starting with the one that holds `offset`. Returns as many as fit
    /// into `max_bytes`, but at least one if there is any. The result ends before a record that
    /// cannot be read. The oldest message is at the start of [`Stream::offsets`].
    ///
    /// # Errors
    /// [`Error::Trimmed`] if `offset` was trimmed. [`Error::Groups`](super::Error::Groups) when the
    /// first record cannot be read, or the stream was removed. [`Error::Position`] for an offset
    /// [beyond the end](Stream#offsets-beyond-the-end) that the stream may have lost.
    pub fn read(&self, offset: u64, max_bytes: u64) -> Result<Vec<Message>> {
        self.check_not_lost(offset)?;
        loop {
            match self.group.read_consistent(|| self.read_once(offset, max_bytes)) {
                // The first record was trimmed after the lookup. The next lookup reports that.
                Err(Error::Groups(GroupError::BelowFirst { .. })) => {}
                read => return read,
            }
        }
    }

    /// Fails if `offset` is beyond the end, and the caller may have reached it before the stream
    /// lost offsets.
    fn check_not_lost(&self, offset: u64) -> Result<()> {
        let end = self.group.read()?.offsets().end;
        if offset <= end {
            self.resumed.set();
            return Ok(());
        }
        let was_discarded = offset <= self.group.end_before_rewinds();
        let may_predate_open = !self.resumed.get() && self.id() != self.tag_id;
        if was_discarded || may_predate_open {
            return Err(Error::Position { offset, end });
        }
        Ok(())
    }

    fn read_once(&self, offset: u64, max_bytes: u64) -> Result<Vec<Message>> {
        let end = self.group.durable_end()?;
        let contents = self.group.read()?;
        let from = index_of(&contents, offset);
        let mut first = contents.offset_of(from);
        drop(contents);
        if offset < first {
            return Err(Error::Trimmed { offset, first });
        }
        let mut messages = Vec::new();
        let mut bytes = 0u64;
        let read = self.group.read_each(from..end, |entry| {
            let payload = entry.record.into_bytes();
            bytes = bytes.saturating_add(payload.len() as u64);
            if bytes > max_bytes && !messages.is_empty() {
                return Ok(ControlFlow::Break(()));
            }
            let end = end_offset(Position { index: entry.index, term: entry.term });
            messages.push(Message { offsets: std::mem::replace(&mut first, end)..end, payload });
            Ok(ControlFlow::Continue(()))
        });
        match read {
            Err(e) if messages.is_empty() => Err(e),
            // The next call starts at the record that failed, and reports it.
            _ => Ok(messages),
        }
    }

    /// The first offset of the first retained durable record that was appended at or after `time`.
    /// The result errs towards earlier records: see [`Group::find_time`].
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) when the stream was removed.
    pub fn find_time(&self, time: SystemTime) -> Result<Option<u64>> {
        while let Some(index) = self.group.find_time(time)? {
            let contents = self.group.read()?;
            // Search again if the record found was trimmed in the meantime.
            if index >= contents.first_index() {
                return Ok(Some(contents.offset_of(index)));
            }
        }
        Ok(None)
    }

    /// The position that [`StreamBatch::set_position`](super::StreamBatch::set_position) stored for
    /// this consumer, as soon as that batch is submitted.
    ///
    /// # Errors
    /// [`Error::Name`](super::Error::Name); [`Error::Groups`](super::Error::Groups) when the stream
    /// was removed.
    pub fn position(&self, consumer: &str) -> Result<Option<u64>> {
        check_name(consumer)?;
        let position = auxiliary_groups::number(&self.group.log(), &self.owner().key(POSITION, consumer));
        drop(self.group.read()?);
        self.resumed.set();
        Ok(position)
    }

    /// The positions of all consumers, by name.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) when the stream was removed.
    pub fn positions(&self) -> Result<BTreeMap<String, u64>> {
        let position = |group: &Group| auxiliary_groups::position(group.read().ok()?.state());
        let groups = self.group.log().named_with_prefix(&self.owner().key(POSITION, ""));
        let positions = groups.iter().filter_map(position).collect();
        drop(self.group.read()?);
        self.resumed.set();
        Ok(positions)
    }

    /// Waits until this offset is durable or trimmed, so that [`Stream::read`] has a message or an
    /// error for it. Returns `false` if the log was closed first.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) when the log fails, or the stream was removed.
    /// [`Error::Position`] as for [`Stream::read`], and when the stream's group is truncated,
    /// overwritten or reset during the wait.
    pub fn wait_for(&self, offset: u64) -> Result<bool> {
        let rewinds = self.group.rewinds();
        while let Some(index) = self.awaited(offset, rewinds)? {
            if !self.group.wait_for_or(index, || self.group.rewinds() != rewinds)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The async form of [`Stream::wait_for`]. It blocks no thread, however many consumers wait.
    ///
    /// # Errors
    /// As [`Stream::wait_for`].
    pub async fn wait_for_async(&self, offset: u64) -> Result<bool> {
        let rewinds = self.group.rewinds();
        while let Some(index) = self.awaited(offset, rewinds)? {
            if !self.group.wait_for_or_async(index, || self.group.rewinds() != rewinds).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The next entry to wait for, unless `offset` is durable or trimmed. The caller must check
    /// again afterwards, because a future entry may take any number of offsets. `rewinds` is the
    /// group's count from the start of the wait.
    fn awaited(&self, offset: u64, rewinds: u64) -> Result<Option<u64>> {
        self.check_not_lost(offset)?;
        let durable = self.group.durable_end()?;
        let contents = self.group.read()?;
        let is_durable = offset < contents.offset_of(durable);
        let is_trimmed = offset < contents.offsets().start;
        let awaited = if is_durable || is_trimmed { None } else { Some(index_of(&contents, offset)) };
        drop(contents);
        if self.group.rewinds() != rewinds {
            return Err(Error::Position { offset, end: self.group.read()?.offsets().end });
        }
        Ok(awaited.filter(|index| *index >= durable))
    }
}

/// The first entry that holds `offset` or a later one; the end index if there is none.
fn index_of(contents: &GroupContents, offset: u64) -> u64 {
    let mut lo = contents.first_index();
    let mut hi = contents.end_index();
    // A consumer that has caught up asks this at every poll.
    if contents.offset_of(hi) <= offset {
        return hi;
    }
    while lo < hi {
        let index = lo + (hi - lo) / 2;
        if contents.offset_of(index + 1) > offset {
            hi = index;
        } else {
            lo = index + 1;
        }
    }
    lo
}
