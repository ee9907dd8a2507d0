//! One group's log as openraft needs it, in bytes: this file knows none of openraft's types.
//!
//! ```text
//!  what openraft saves                 where it is in the group
//!   an entry                            an entry: index, term, the codec's bytes
//!   the vote                            field 0
//!   the last purged log id              field 4, and where the entries begin
//!   the last committed log id           field 8
//!   "openraft/" and the codec's name     field 9
//! ```
//!
//! # Order and durability
//!
//! One task writes a group, one call after the other, and each call's batch gets its place in the log before the call returns.
//! So votes and entries are in the order of the calls, and when one of them is durable, so is everything before it.
//! This is why purging and the committed log id need no sync: whatever is acknowledged later covers them, and until then a crash
//! gives back a state that the group had.
//!
//! Truncating does need one. A follower applies entries that others have committed, maybe before its own log has them durably. If the
//! state machine is durable and the power fails then, it is ahead of its log. openraft mends that, but only if the log ends where the state
//! machine goes on; entries of an earlier leader, which had been truncated there, would look like damage for ever.
//!
//! # Reads are atomic
//!
//! A read looks up positions in several steps. Entries that are removed meanwhile make it fail, and entries that replaced them would be
//! mixed with older ones. So entries are always removed before others take their place, with [`RawLog::cuts`] raised in between, and a
//! read during which that happened is repeated.

use std::iter::Peekable;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use seawall::groups::{self, Appender, Entry, EntryKind, Field, Group, GroupLog, Position, WriteBatch};
use seawall::{Flush, Ticket};

use crate::error::Result;
use crate::threads::Threads;

/// The vote; its position has only the term. It belongs with the entries.
pub(crate) const VOTE: Field = Field::ALL[0];
/// The last purged log id. It belongs with purging.
pub(crate) const PURGED: Field = Field::ALL[4];
/// The last committed log id; empty without one.
pub(crate) const COMMITTED: Field = Field::ALL[8];
/// What the group is, and the codec's name. Every group of this crate has it.
pub(crate) const CODEC: Field = Field::ALL[9];
/// The beginning of [`CODEC`].
pub(crate) const PROTOCOL: &str = "openraft/";
/// The same while the group is being copied.
pub(crate) const UNFINISHED: &str = "openraft copy/";

/// What a record takes in the log beside its payload, generously.
const RECORD: u64 = 64;

/// A value whose place in the log is known: a log id, or a vote with index 0.
pub(crate) struct Encoded {
    pub(crate) at: Position,
    pub(crate) bytes: Vec<u8>,
}

/// Entries to append, encoded one after the other.
#[derive(Default)]
pub(crate) struct NewEntries {
    pub(crate) bytes: Vec<u8>,
    /// The position of each, and where it ends in `bytes`.
    pub(crate) ends: Vec<(Position, usize)>,
}

impl NewEntries {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Position, &[u8])> {
        let mut rest = self.bytes.as_slice();
        let mut begin = 0;
        self.ends.iter().map_while(move |(at, end)| {
            let (bytes, after) = rest.split_at_checked(end - begin)?;
            (rest, begin) = (after, *end);
            Some((*at, bytes))
        })
    }
}

/// See the module's documentation.
pub(crate) struct RawLog {
    log: GroupLog,
    group: Group,
    threads: Threads,
    /// How often entries were removed at the end.
    cuts: AtomicU64,
}

impl RawLog {
    pub(crate) fn new(log: GroupLog, group: Group, threads: Threads) -> RawLog {
        RawLog { log, group, threads, cuts: AtomicU64::new(0) }
    }

    pub(crate) fn id(&self) -> u64 {
        self.group.id()
    }

    /// The error of every later call, if the log is poisoned: a group that only reads must not go on as if nothing had
    /// happened.
    fn check(&self) -> Result<()> {
        self.log.wal().poisoned().map_or(Ok(()), |why| Err(why.into()))
    }

    /// What was saved last in this field, durable or not.
    pub(crate) fn saved(&self, field: Field) -> Result<Option<Encoded>> {
        self.check()?;
        let state = self.group.state()?;
        Ok(state.get(field).map(|(at, bytes)| Encoded { at, bytes: bytes.to_vec() }))
    }

    /// Saves the vote; it is durable when this returns.
    pub(crate) async fn save_vote(&self, vote: &Encoded) -> Result<()> {
        let mut batch = self.log.batch();
        batch.set(self.id(), VOTE, vote.at, &vote.bytes)?;
        self.submit_durably(batch).await
    }

    /// Saves the last committed log id. If `durably`, it is durable when this returns, and so are the entries up to it.
    pub(crate) async fn save_committed(&self, committed: &Encoded, durably: bool) -> Result<()> {
        let mut batch = self.log.batch();
        batch.set(self.id(), COMMITTED, committed.at, &committed.bytes)?;
        if durably { self.submit_durably(batch).await } else { self.submit_lazily(batch).await }
    }

    /// Saves the last of what a copied group has, durably. From then on it is like any other.
    pub(crate) async fn finish_copy(
        &self,
        vote: Option<&Encoded>,
        committed: Option<&Encoded>,
        codec: &str,
    ) -> Result<()> {
        let mut batch = self.log.batch();
        for (field, value) in [(VOTE, vote), (COMMITTED, committed)] {
            if let Some(value) = value {
                batch.set(self.id(), field, value.at, &value.bytes)?;
            }
        }
        batch.set(self.id(), CODEC, Position::default(), [PROTOCOL, codec].concat().as_bytes())?;
        self.submit_durably(batch).await
    }

    /// Removes the entries up to and including this one, which may lie beyond the end.
    pub(crate) async fn purge(&self, upto: &Encoded) -> Result<()> {
        if self.saved(PURGED)?.is_some_and(|purged| purged.at.index >= upto.at.index) {
            return Ok(());
        }
        let mut batch = self.log.batch();
        batch.purge(self.id(), upto.at)?;
        batch.set(self.id(), PURGED, upto.at, &upto.bytes)?;
        self.submit_lazily(batch).await
    }

    /// Removes the entries from this one on; durably, when this returns.
    pub(crate) async fn truncate(&self, from: u64) -> Result<()> {
        self.check()?;
        let present = self.group.indexes()?;
        if from >= present.end {
            return Ok(());
        }
        let mut batch = self.log.batch();
        batch.truncate(self.id(), from.max(present.start))?;
        let ticket = self.log.submit_async(batch).await?;
        self.cuts.fetch_add(1, Ordering::AcqRel);
        self.threads.durable(ticket).await
    }

    /// Appends entries, in as many batches as they need. They can be read when this returns; the ticket is the last batch's, so
    /// they are all durable when it says so. `None` if there are no entries.
    pub(crate) async fn append(&self, entries: &NewEntries) -> Result<Option<Ticket>> {
        let mut rest = entries.iter().peekable();
        let begin = self.group.indexes()?.start;
        if rest.peek().is_some_and(|(first, _)| first.index < begin) {
            // What was purged stays purged. Only openraft's own suite appends it again.
            let purged = self.saved(PURGED)?.map(|purged| purged.at.index);
            while rest.next_if(|(at, _)| Some(at.index) <= purged).is_some() {}
        }
        if let Some((first, _)) = rest.peek() {
            self.truncate(first.index).await?;
        }
        let mut ticket = None;
        while let Some((first, _)) = rest.peek().copied() {
            let mut batch = self.log.batch();
            self.begin_at(&mut batch, first.index)?;
            self.fill(batch.append(self.id(), first.index)?, &mut rest)?;
            ticket = Some(self.log.submit_async(batch).await?);
        }
        Ok(ticket)
    }

    /// Moves the beginning of an empty log to where openraft begins: at any index if nothing was purged, otherwise after the
    /// last purged entry. Everything else that leaves a hole is refused by the log.
    fn begin_at(&self, batch: &mut WriteBatch, first: u64) -> Result<()> {
        let present = self.group.indexes()?;
        if !present.is_empty() || present.start == first {
            return Ok(());
        }
        let purged = self.saved(PURGED)?.map(|purged| purged.at);
        if purged.is_some_and(|purged| purged.index.checked_add(1) != Some(first)) {
            return Ok(());
        }
        let before = first.checked_sub(1).map(|index| Position { index, term: 0 });
        batch.reset(self.id(), purged.or(before), self.group.state()?)?;
        Ok(())
    }

    /// Stages entries up to an eighth of what fits into a segment, but at least one: no commit of another group waits long for
    /// them, and hardly anything of a segment stays empty.
    fn fill<'a>(
        &self,
        mut appender: Appender<'_>,
        entries: &mut Peekable<impl Iterator<Item = (Position, &'a [u8])>>,
    ) -> Result<()> {
        let (limit, mut size) = (self.log.wal().max_batch_size() / 8, 0);
        while let Some((at, bytes)) = entries.next_if(|(_, bytes)| {
            let is_first = size == 0;
            size += RECORD + bytes.len() as u64;
            is_first || size <= limit
        }) {
            let (group, expected) = (self.id(), appender.next_index());
            if at.index != expected {
                return Err(groups::Error::NotContiguous { group, index: at.index, expected }.into());
            }
            appender.push(at.term, EntryKind::ZERO, &[bytes])?;
        }
        Ok(())
    }

    async fn submit_durably(&self, batch: WriteBatch) -> Result<()> {
        self.threads.durable(self.log.submit_async(batch).await?).await
    }

    /// Submits what need not be durable by itself.
    async fn submit_lazily(&self, batch: WriteBatch) -> Result<()> {
        drop(self.log.submit_async_with(batch, Flush::WithNext).await?);
        Ok(())
    }

    /// The last entry, if there is one.
    pub(crate) async fn last(self: &Arc<Self>) -> Result<Option<Entry>> {
        let end = self.group.indexes()?.end;
        Ok(self.read(end.saturating_sub(1)..end, u64::MAX).await?.pop())
    }

    /// The entries of `range` that exist, as of one moment: as many as fit into `max_bytes`, but at least one. A thread
    /// reads them if one of them is not recent.
    pub(crate) async fn read(self: &Arc<Self>, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>> {
        self.check()?;
        let present = self.group.indexes()?;
        let wanted = range.start.max(present.start)..range.end.min(present.end);
        if wanted.is_empty() || self.group.are_recent(wanted)? {
            return self.read_here(range, max_bytes);
        }
        let this = Arc::clone(self);
        self.threads.run(move || this.read_here(range, max_bytes)).await?
    }

    fn read_here(&self, wanted: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>> {
        loop {
            let (cuts, present) = (self.cuts.load(Ordering::Acquire), self.group.indexes()?);
            let range = wanted.start.max(present.start)..wanted.end.min(present.end);
            if range.is_empty() {
                return Ok(Vec::new());
            }
            let read = self.group.entries(range, max_bytes);
            let now = self.group.indexes()?;
            let is_cut = self.cuts.load(Ordering::Acquire) != cuts;
            match read {
                Ok(entries) if !is_cut => return Ok(entries),
                Err(e) if !is_cut && now.start <= present.start && now.end >= present.end => {
                    return Err(e.into());
                }
                _ => {}
            }
        }
    }
}
