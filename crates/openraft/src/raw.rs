//! One group's log as openraft needs it, in bytes. This file uses none of openraft's types.
//!
//! ```text
//!  openraft's value                    its location in the group
//!   an entry                            an entry: index, term, the codec's bytes
//!   the vote                            field 0
//!   the mark of lost data               field 1, which `seawall::groups` writes
//!   the last purged log id              field 4, and the group's first index
//!   the last committed log id           field 8
//!   "openraft/" and the codec's name     field 9
//! ```
//!
//! # Order and durability
//!
//! A group is written by one call at a time, and each call's batch is assigned its LSN before the
//! call returns. Votes and entries are therefore in call order, and when one of them is durable, so
//! is everything before it. This is why a purge and the committed log id need no sync: any later
//! acknowledged write covers them, and until then a crash restores an earlier state of the group.
//!
//! Truncation does need a sync. A follower may apply committed entries before they are durable in
//! its own log. If its state machine is durable and the power fails then, the state machine is
//! ahead of the log. openraft repairs that, but only if the log has no conflicting tail: truncated
//! entries of an earlier leader that reappeared would be reported as corruption at every start.
//!
//! # Reads are atomic
//!
//! A read looks up positions in several steps. A concurrent removal makes it fail, and replacement
//! entries could be mixed with older ones. So entries are always removed before they are replaced,
//! [`RawLog::truncations`] is incremented in between, and a read that overlaps an increment is
//! retried.

use std::iter::Peekable;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use seawall::groups::{self, Appender, Entry, EntryKind, Field, Group, GroupLog, Position, WriteBatch};
use seawall::{Flush, Ticket};

use crate::error::Result;
use crate::threads::Threads;

/// The field that stores the vote; its position has the vote's term and index 0. For detecting
/// conflicts between concurrent batches, this field counts as part of the group's entries.
pub(crate) const VOTE: Field = Field::ALL[0];
/// The last purged log id. For detecting conflicts between concurrent batches, this field counts as
/// part of the group's purge position.
pub(crate) const PURGED: Field = Field::ALL[4];
/// The last committed log id; empty without one.
pub(crate) const COMMITTED: Field = Field::ALL[8];
/// The group's kind, followed by the codec's name. Every group of this crate has it.
pub(crate) const CODEC: Field = Field::ALL[9];
/// The prefix of [`CODEC`] in a usable group.
pub(crate) const PROTOCOL: &str = "openraft/";
/// The prefix of [`CODEC`] while the group is being copied.
pub(crate) const UNFINISHED: &str = "openraft copy/";
/// The prefix of [`CODEC`] in a group that holds another group's snapshot.
pub(crate) const SNAPSHOT: &str = "openraft snapshot/";

/// An upper bound on a record's size in the log beyond its payload.
const RECORD: u64 = 64;

/// An encoded value with its position: a log id, or a vote with index 0.
pub(crate) struct Encoded {
    pub(crate) at: Position,
    pub(crate) bytes: Vec<u8>,
}

/// Entries to append, encoded back to back.
#[derive(Default)]
pub(crate) struct NewEntries {
    pub(crate) bytes: Vec<u8>,
    /// Each entry's position, and its end offset in `bytes`.
    pub(crate) ends: Vec<(Position, usize)>,
}

impl NewEntries {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Position, &[u8])> {
        let mut rest = self.bytes.as_slice();
        let mut begin = 0;
        self.ends.iter().map_while(move |(at, end)| {
            let (bytes, after) = rest.split_at_checked(end - begin)?;
            rest = after;
            begin = *end;
            Some((*at, bytes))
        })
    }
}

/// A snapshot that fits into one batch.
pub(crate) struct SmallSnapshot<'a> {
    pub(crate) entries: &'a [&'a [u8]],
    /// The last Raft entry that it covers, and the log that has this entry.
    pub(crate) index: u64,
    pub(crate) log: &'a RawLog,
}

/// One group's log, with openraft's values as encoded bytes. See the module's documentation.
pub(crate) struct RawLog {
    log: GroupLog,
    group: Group,
    threads: Threads,
    /// The number of tail truncations so far.
    truncations: AtomicU64,
}

impl RawLog {
    pub(crate) fn new(log: GroupLog, group: Group, threads: Threads) -> RawLog {
        RawLog { log, group, threads, truncations: AtomicU64::new(0) }
    }

    pub(crate) fn id(&self) -> u64 {
        self.group.id()
    }

    pub(crate) fn max_record_size(&self) -> u64 {
        self.log.wal().max_record_size()
    }

    /// Fails if the log is poisoned, so that a group that only reads also learns of the failure.
    fn check(&self) -> Result<()> {
        self.log.wal().poisoned().map_or(Ok(()), |why| Err(why.into()))
    }

    /// The latest value of this field, durable or not.
    pub(crate) fn saved(&self, field: Field) -> Result<Option<Encoded>> {
        self.check()?;
        let state = self.group.state()?;
        Ok(state.get(field).map(|(at, bytes)| Encoded { at, bytes: bytes.to_vec() }))
    }

    /// Saves the vote; it is durable when this returns.
    pub(crate) async fn save_vote(&self, vote: &Encoded) -> Result<()> {
        let mut batch = self.log.batch();
        // A restarted follower of openraft 0.9 may save its stored vote again, which must work on a
        // full disk. An empty batch only waits until the earlier ones are durable.
        let is_stored = self.saved(VOTE)?.is_some_and(|stored| stored.bytes == vote.bytes);
        if !is_stored {
            batch.set(self.id(), VOTE, vote.at, &vote.bytes)?;
        }
        self.submit_durably(batch).await
    }

    /// Saves the last committed log id, which becomes durable with the next synced write.
    pub(crate) async fn save_committed(&self, committed: &Encoded) -> Result<()> {
        let mut batch = self.log.batch();
        batch.set(self.id(), COMMITTED, committed.at, &committed.bytes)?;
        self.submit_lazily(batch).await
    }

    /// Durably saves the vote and committed log id of a copied group, and marks the group as
    /// usable.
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

    /// The index of the last committed entry, durable or not. If the application does not save it,
    /// this is the index of the last entry.
    pub(crate) fn commit_index(&self) -> Result<u64> {
        match self.saved(COMMITTED)?.filter(|committed| !committed.bytes.is_empty()) {
            Some(committed) => Ok(committed.at.index),
            None => self.last_index(),
        }
    }

    /// The index of the last entry, durable or not.
    pub(crate) fn last_index(&self) -> Result<u64> {
        Ok(self.group.indexes()?.end.saturating_sub(1))
    }

    /// Atomically and durably sets [`COMMITTED`] and removes the entries before `first`, which must
    /// have term 0. In a group that stores snapshots as its entries, this replaces one snapshot
    /// with the next: `manifest` says which entries hold the new one.
    pub(crate) async fn commit_snapshot(&self, first: u64, manifest: &[u8]) -> Result<()> {
        self.submit_durably(self.snapshot_commit(first, manifest)?).await
    }

    /// Whether [`RawLog::commit_small_snapshot`] can take these entries.
    pub(crate) fn fits_in_one_batch(&self, entries: &[&[u8]]) -> bool {
        let size: u64 = entries.iter().map(|bytes| RECORD + bytes.len() as u64).sum();
        size <= self.log.wal().max_batch_size() / 2
    }

    /// Like [`RawLog::commit_snapshot`], but the same batch appends the snapshot's entries, so that
    /// a full disk can take all of them or none.
    pub(crate) async fn commit_small_snapshot(
        &self,
        first: u64,
        manifest: &[u8],
        snapshot: SmallSnapshot<'_>,
    ) -> Result<()> {
        let mut batch = self.snapshot_commit(first, manifest)?;
        let mut appender = batch.append(self.id(), first)?;
        for bytes in snapshot.entries {
            appender.push(0, EntryKind::ZERO, &[bytes])?;
        }
        let SmallSnapshot { index, log, .. } = snapshot;
        let replaced = self.group.bytes_up_to(u64::MAX) + log.group.bytes_up_to(index);
        batch.allow_reserve_for_snapshot(
            log.id(),
            index,
            log.commit_index()?,
            log.last_index()?,
            replaced,
        )?;
        self.submit_durably(batch).await
    }

    fn snapshot_commit(&self, first: u64, manifest: &[u8]) -> Result<WriteBatch> {
        let mut batch = self.log.batch();
        if let Some(index) = first.checked_sub(1) {
            batch.purge(self.id(), Position { index, term: 0 })?;
        }
        batch.set(self.id(), COMMITTED, Position::default(), manifest)?;
        Ok(batch)
    }

    /// Removes the entries up to and including this one, which may lie beyond the end.
    pub(crate) async fn purge(&self, upto: &Encoded) -> Result<()> {
        if self.saved(PURGED)?.is_some_and(|purged| purged.at.index >= upto.at.index) {
            return Ok(());
        }
        let mut batch = self.log.batch();
        batch.purge(self.id(), upto.at)?;
        batch.set(self.id(), PURGED, upto.at, &upto.bytes)?;
        batch.allow_reserve_up_to(upto.at.index, self.commit_index()?, self.last_index()?);
        self.submit_lazily(batch).await
    }

    /// Durably removes the entries from this index on.
    pub(crate) async fn truncate(&self, from: u64) -> Result<()> {
        self.check()?;
        let present = self.group.indexes()?;
        if from >= present.end {
            return Ok(());
        }
        let mut batch = self.log.batch();
        batch.truncate(self.id(), from.max(present.start))?;
        let ticket = self.log.submit_async(batch).await?;
        self.truncations.fetch_add(1, Ordering::AcqRel);
        self.threads.durable(ticket).await
    }

    /// Appends entries, in as many batches as they need. They are readable when this returns. The
    /// ticket is the last batch's, so it completes when all are durable. Returns `None` if there
    /// are no entries.
    pub(crate) async fn append(&self, entries: &NewEntries) -> Result<Option<Ticket>> {
        let mut rest = entries.iter().peekable();
        let begin = self.group.indexes()?.start;
        if rest.peek().is_some_and(|(first, _)| first.index < begin) {
            // Skip entries that were already purged. Only openraft's test suite appends them again.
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

    /// Moves the start of an empty log to openraft's first index: any index if nothing was purged,
    /// otherwise the one after the last purged entry. The log rejects every other gap.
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

    /// Stages at least one entry, and at most an eighth of a segment. That bounds both the delay
    /// for other groups' commits and the space left unused at the end of a segment.
    fn fill<'a>(
        &self,
        mut appender: Appender<'_>,
        entries: &mut Peekable<impl Iterator<Item = (Position, &'a [u8])>>,
    ) -> Result<()> {
        let limit = self.log.wal().max_batch_size() / 8;
        let mut size = 0;
        while let Some((at, bytes)) = entries.next_if(|(_, bytes)| {
            let is_first = size == 0;
            size += RECORD + bytes.len() as u64;
            is_first || size <= limit
        }) {
            let group = self.id();
            let expected = appender.next_index();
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

    /// Submits a batch that becomes durable with the next synced write.
    async fn submit_lazily(&self, batch: WriteBatch) -> Result<()> {
        drop(self.log.submit_async_with(batch, Flush::WithNext).await?);
        Ok(())
    }

    pub(crate) fn check_not_purged(&self, index: u64) -> Result<()> {
        let first = self.group.indexes()?.start;
        if index < first {
            return Err(seawall::groups::Error::BelowFirst { group: self.id(), index, first }.into());
        }
        Ok(())
    }

    /// The last entry, if there is one.
    pub(crate) async fn last(self: &Arc<Self>) -> Result<Option<Entry>> {
        let end = self.group.indexes()?.end;
        Ok(self.read(end.saturating_sub(1)..end, u64::MAX).await?.pop())
    }

    /// A consistent view of the existing entries of `range`: as many as fit into `max_bytes`, but
    /// at least one. The entries are read on the thread pool, unless all are recent and so probably
    /// cached.
    pub(crate) async fn read(self: &Arc<Self>, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>> {
        self.check()?;
        let present = self.group.indexes()?;
        let wanted = range.start.max(present.start)..range.end.min(present.end);
        if wanted.is_empty() || self.group.are_recent(wanted)? {
            return self.read_blocking(range, max_bytes);
        }
        let this = Arc::clone(self);
        self.threads.run(move || this.read_blocking(range, max_bytes)).await?
    }

    fn read_blocking(&self, wanted: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>> {
        loop {
            let truncations = self.truncations.load(Ordering::Acquire);
            let present = self.group.indexes()?;
            let range = wanted.start.max(present.start)..wanted.end.min(present.end);
            if range.is_empty() {
                return Ok(Vec::new());
            }
            let read = self.group.entries(range, max_bytes);
            let now = self.group.indexes()?;
            let was_truncated = self.truncations.load(Ordering::Acquire) != truncations;
            match read {
                Ok(entries) if !was_truncated => return Ok(entries),
                Err(e) if !was_truncated && now.start <= present.start && now.end >= present.end => {
                    return Err(e.into());
                }
                _ => {}
            }
        }
    }
}
