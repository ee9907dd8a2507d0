//! `StreamBatch`: atomic changes across streams and consumer positions.
//!
//! Offsets are assigned optimistically: a batch is framed for the streams' current ends, and framed
//! again if another append commits first.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use super::auxiliary_groups;
use super::error::{Error, Result, check_name, is_conflict};
use super::stream::Stream;
use super::streams_handle::Streams;
use crate::groups::types::stream_owner::POSITION;
use crate::groups::types::stream_tag::end_offset;
use crate::groups::{EntryKind, Error as GroupError, GroupLog, Purpose, ReserveUse, WriteBatch};
use crate::{Flush, Ticket};

/// After this many conflicts, a batch makes the other writers pause. A batch over many busy streams
/// would otherwise lose every race.
const MAX_CONFLICTS: usize = 4;

/// The longest time that a batch waits to pause the other writers, or waits while paused. The lock
/// that pauses writers (`GroupLog::turnstile`) is only advisory, so waits for it can time out,
/// which rules out deadlocks.
const MAX_PAUSE: Duration = Duration::from_millis(50);

/// The maximum number of auxiliary groups (consumer positions and clock marks) that are removed
/// together with their stream. Any others are invisible from then on, and the next trim removes
/// them.
const MAX_AUXILIARY: usize = 64;

/// Appends, consumer positions and removals that become durable atomically.
///
/// The batch borrows or owns its payloads, and nothing is refused before
/// [`Streams::commit`]. Offsets are assigned there, so concurrent batches never conflict.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # let streams = seawall::streams::Streams::open(dir.path())?;
/// let inbox = streams.stream("inbox")?;
/// let outbox = streams.stream("outbox")?;
/// inbox.append("question")?;
///
/// let mut batch = streams.batch();
/// batch.append(&outbox, "answer", 1);
/// batch.set_position(&inbox, "responder", 1);
/// assert_eq!(streams.commit(&batch)?, [0..1]);
/// assert_eq!(inbox.position("responder")?, Some(1));
/// # Ok::<(), seawall::streams::Error>(())
/// ```
#[derive(Default)]
pub struct StreamBatch<'a> {
    appends: Vec<Append<'a>>,
    positions: Vec<PositionChange>,
    removals: Vec<Stream>,
}

struct Append<'a> {
    stream: Stream,
    payload: Payload<'a>,
    /// The number of offsets that the record takes.
    count: u64,
}

struct PositionChange {
    stream: Stream,
    /// The consumer's name; an error if it is invalid.
    consumer: Result<String>,
    /// `None` removes the position.
    offset: Option<u64>,
}

type Payload<'a> = Box<dyn AsRef<[u8]> + Send + Sync + 'a>;

impl fmt::Debug for StreamBatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamBatch")
            .field("appends", &self.appends.len())
            .field("positions", &self.positions.len())
            .field("removals", &self.removals.len())
            .finish()
    }
}

impl<'a> StreamBatch<'a> {
    /// Appends a record that takes `count` offsets.
    pub fn append(&mut self, stream: &Stream, payload: impl AsRef<[u8]> + Send + Sync + 'a, count: u64) {
        self.appends.push(Append { stream: stream.clone(), payload: Box::new(payload), count });
    }

    /// Stores the next offset that `consumer` will read from this stream. It may move backwards,
    /// but not beyond the end of the stream, including this batch's appends.
    ///
    /// A batch without appends also works on a full disk (`docs/recover/full-disk.md`), where each
    /// commit takes a block of the log's reserve. If it fails with `is_full`, keep consuming: a
    /// part of the reserve is kept for positions at the end of their stream, and another for
    /// `trim`. An unchanged position takes no space.
    pub fn set_position(&mut self, stream: &Stream, consumer: impl AsRef<str>, offset: u64) {
        let consumer = checked_copy(consumer.as_ref());
        self.positions.push(PositionChange { stream: stream.clone(), consumer, offset: Some(offset) });
    }

    /// Removes a consumer's position, if it has one.
    pub fn remove_position(&mut self, stream: &Stream, consumer: impl AsRef<str>) {
        let consumer = checked_copy(consumer.as_ref());
        self.positions.push(PositionChange { stream: stream.clone(), consumer, offset: None });
    }

    /// Removes a stream with its records and consumer positions, after the batch's other
    /// operations. A batch that only removes streams also works on a full disk.
    pub fn remove(&mut self, stream: &Stream) {
        self.removals.push(stream.clone());
    }

    fn stage(&self, log: &GroupLog, batch: &mut WriteBatch) -> Result<Vec<Range<u64>>> {
        let append = |Append { stream, payload, count }: &Append<'_>| {
            stage_append(batch, stream, (**payload).as_ref(), *count)
        };
        let offsets = self.appends.iter().map(append).collect::<Result<_>>()?;
        // The last operation on a position wins.
        let mut positions = BTreeMap::new();
        // Storing positions lets an outbox drain. A full disk refuses appends, so a consumer
        // reaches the end of its stream only once.
        let mut purpose = Purpose::Final;
        for PositionChange { stream, consumer, offset } in &self.positions {
            let consumer = consumer.as_ref().map_err(Error::clone)?;
            let nth = stream.group().add_to(batch)?;
            batch.depend_on(nth)?;
            let end = batch.ends(nth)?.last.map_or(0, end_offset);
            if let Some(offset) = offset.filter(|offset| *offset > end) {
                return Err(Error::Position { offset, end });
            }
            if offset.is_some_and(|offset| offset < end) {
                purpose = Purpose::Repeats;
            }
            positions.insert(stream.owner().key(POSITION, consumer), *offset);
        }
        if self.appends.is_empty() && !positions.is_empty() {
            batch.set_reserve_use(ReserveUse::Bookkeeping(purpose));
            // An idle consumer that keeps storing its position must not use up the reserve.
            positions.retain(|key, offset| auxiliary_groups::number(log, key) != *offset);
        }
        let mut removals = BTreeMap::new();
        for (key, offset) in positions {
            match offset {
                Some(offset) => auxiliary_groups::put(log, batch, &key, offset, &[])?,
                None => removals.extend(log.named(&key).into_iter().map(|group| (group.id(), group))),
            }
        }
        for stream in &self.removals {
            stream.group().add_to(batch)?;
            let auxiliary = auxiliary_groups::all_of(log, stream.owner()).take(MAX_AUXILIARY);
            removals.extend(auxiliary.chain([stream.group().clone()]).map(|group| (group.id(), group)));
        }
        removals.values().try_for_each(|group| auxiliary_groups::remove(batch, group))?;
        Ok(offsets)
    }

    fn concerns(&self, group: u64) -> bool {
        let streams =
            self.appends.iter().map(|op| &op.stream).chain(self.positions.iter().map(|op| &op.stream));
        streams.chain(&self.removals).any(|stream| stream.group().id() == group)
    }
}

fn checked_copy(name: &str) -> Result<String> {
    check_name(name).map(|()| name.to_owned())
}

impl Streams {
    /// An empty batch.
    #[must_use]
    pub fn batch<'a>(&self) -> StreamBatch<'a> {
        StreamBatch::default()
    }

    /// Commits a batch and waits until it is durable. Returns the offsets of its appends, in order.
    ///
    /// # Errors
    /// As [`Streams::submit`]; and [`Error::Groups`] when the batch cannot be made durable.
    pub fn commit(&self, batch: &StreamBatch<'_>) -> Result<Vec<Range<u64>>> {
        let (offsets, ticket) = self.submit(batch, Flush::ByCaller)?;
        ticket.wait()?;
        Ok(offsets)
    }

    /// Like [`Streams::commit`], with a choice of flush policy. The batch is durable when the
    /// ticket resolves.
    ///
    /// # Errors
    /// [`Error::Count`], [`Error::Name`], [`Error::Position`]; [`Error::Groups`] if a stream was
    /// removed or belongs to another log, or as for [`GroupLog::submit`]. No part of the batch is
    /// applied.
    pub fn submit(&self, batch: &StreamBatch<'_>, flush: Flush) -> Result<(Vec<Range<u64>>, Ticket)> {
        loop {
            match submit_retrying(self.log(), flush, |staged| batch.stage(self.log(), staged)) {
                // Another thread removed a consumer position.
                Err(Error::Groups(GroupError::NoSuchGroup { group })) if !batch.concerns(group) => {}
                submitted => return submitted,
            }
        }
    }
}

/// Builds a batch with `stage` and submits it, again after each conflict.
pub(super) fn submit_retrying<T>(
    log: &GroupLog,
    flush: Flush,
    stage: impl Fn(&mut WriteBatch) -> Result<T>,
) -> Result<(T, Ticket)> {
    log.wal().opener().check()?;
    let turnstile = log.turnstile();
    let mut conflicts = 0;
    loop {
        let is_starving = conflicts >= MAX_CONFLICTS;
        let _exclusive = is_starving.then(|| turnstile.try_write_for(MAX_PAUSE));
        if !is_starving && turnstile.is_locked_exclusive() {
            drop(turnstile.try_read_for(MAX_PAUSE));
        }
        let mut batch = log.batch();
        match stage(&mut batch).and_then(|staged| Ok((staged, log.submit_with(batch, flush)?))) {
            Err(Error::Groups(e)) if is_conflict(&e) => conflicts += 1,
            submitted => return submitted,
        }
    }
}

/// Stages a record that takes the stream's next `count` offsets.
pub(super) fn stage_append(
    batch: &mut WriteBatch,
    stream: &Stream,
    payload: &[u8],
    count: u64,
) -> Result<Range<u64>> {
    stream.group().confirm_stream();
    let nth = stream.group().add_to(batch)?;
    let last = batch.ends(nth)?.last;
    let (index, first) = last.map_or((0, 0), |last| (last.index + 1, end_offset(last)));
    let end = first.checked_add(count).filter(|_| count > 0).ok_or(Error::Count { count })?;
    batch.append_to(nth, index)?.push(end - 1 - index, EntryKind::ZERO, &[payload])?;
    Ok(first..end)
}
