//! One group's log store, which encodes and decodes openraft's values. `traits` maps openraft's
//! methods onto it.

use std::borrow::Borrow;
use std::fmt::{self, Debug};
use std::io;
use std::marker::PhantomData;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::lock::Mutex as AsyncMutex;
use parking_lot::Mutex;
use seawall::groups::{Entry, Position};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{Codec, MessagePack};
use crate::error::{ALLOW_PURGES, Error, Result};
use crate::log::{Log, WriterLease};
use crate::options::StoreOptions;
use crate::purge_gate::PurgeGate;
use crate::raw::{COMMITTED, Encoded, NewEntries, PURGED, RawLog, VOTE};
use crate::snapshots::Snapshots;
use crate::version::{
    EntryOf, LogIdOf, LogState, OptionalSend, RaftTypeConfig, VoteOf, follows, log_id, on_durable, position,
    position_of_entry, term_of_vote,
};

impl Log {
    /// Returns openraft's log store for this group, to be passed to `Raft::new`. A missing group is
    /// created only at a [first start](crate::LogOptions::first_start). The creation waits only if
    /// the log is under backpressure, and is durable with the next write or [`Log::sync`].
    ///
    /// # Errors
    /// [`Error::NoGroup`]; [`Error::InUse`] while there is another store of the group;
    /// [`Error::OtherCodec`]; [`Error::NotOpenraft`]; [`Error::LostData`]; [`Error::Log`].
    pub async fn group<C: RaftTypeConfig>(&self, id: u64) -> Result<GroupStore<C>> {
        self.group_with_codec(id).await
    }

    /// Like [`Log::group`], with another [`Codec`].
    ///
    /// # Errors
    /// As [`Log::group`].
    pub async fn group_with_codec<C: RaftTypeConfig, K: Codec>(&self, id: u64) -> Result<GroupStore<C, K>> {
        Ok(GroupStore::new(self, self.raw(id, K::NAME).await?))
    }

    /// Like [`Log::group`], for code that is not async. It blocks only if it has to create the
    /// group while the log is under backpressure.
    ///
    /// # Errors
    /// As [`Log::group`].
    pub fn group_blocking<C: RaftTypeConfig>(&self, id: u64) -> Result<GroupStore<C>> {
        self.group_blocking_with_codec(id)
    }

    /// Like [`Log::group_blocking`], with another [`Codec`].
    ///
    /// # Errors
    /// As [`Log::group`].
    pub fn group_blocking_with_codec<C: RaftTypeConfig, K: Codec>(
        &self,
        id: u64,
    ) -> Result<GroupStore<C, K>> {
        Ok(GroupStore::new(self, self.raw_blocking(id, K::NAME)?))
    }
}

/// One group's `RaftLogStorage`, returned by [`Log::group`].
///
/// | call | when it returns |
/// |---|---|
/// | `append` | the entries are readable; the flushing thread invokes the callback once they are durable |
/// | `save_vote`, `truncate`, `truncate_after` | the change is durable |
/// | `purge`, `save_committed` | the change is visible, and becomes durable no later than the next write |
///
/// No call waits for the disk on the thread that polls it.
///
/// A clone is another handle on the same store; writes through clones are serialized. The group
/// stays in use until the last clone is dropped.
///
/// # Purging
///
/// A member can restart only if durable state covers the entries that it has purged.
///
/// | the state machine | `purge` |
/// |---|---|
/// | is wrapped with `durable_snapshots` | waits until the stored snapshot covers the entries |
/// | is [declared durable](crate::LogOptions::durable_state_machines) | removes the entries |
/// | any other | keeps the entries and logs a warning; fails with [`Error::NotDurable`] if the log lacks them |
///
/// In the last case, a group that has already been purged does not start: `read_committed` fails
/// with [`Error::UndeclaredPurge`], and so does `Raft::new`.
pub struct GroupStore<C: RaftTypeConfig, K: Codec = MessagePack> {
    reader: GroupReader<C, K>,
    writer: Arc<Writer>,
}

/// The state that the clones of a [`GroupStore`] share.
struct Writer {
    /// Held during each write, because [`RawLog`] expects one at a time.
    lock: AsyncMutex<()>,
    /// Set if the log stores the state machine's snapshots.
    purge_gate: Mutex<Option<Arc<PurgeGate>>>,
    /// Whether the stored vote was saved through this store, and not before it was opened.
    has_saved_vote: AtomicBool,
    /// Each reader that `get_log_reader` has returned holds a clone.
    readers: Arc<()>,
    log: Log,
    _lease: WriterLease,
}

impl<C: RaftTypeConfig, K: Codec> Clone for GroupStore<C, K> {
    fn clone(&self) -> Self {
        GroupStore { reader: self.reader.clone(), writer: Arc::clone(&self.writer) }
    }
}

/// One group's `RaftLogReader`. It sees appended entries immediately.
pub struct GroupReader<C: RaftTypeConfig, K: Codec = MessagePack> {
    raw: Arc<RawLog>,
    options: StoreOptions,
    /// Lets the store count its readers.
    token: Option<Arc<()>>,
    types: PhantomData<fn() -> (C, K)>,
}

impl<C: RaftTypeConfig, K: Codec> Clone for GroupReader<C, K> {
    fn clone(&self) -> Self {
        let token = self.token.clone();
        GroupReader { raw: Arc::clone(&self.raw), options: self.options, token, types: PhantomData }
    }
}

impl<C: RaftTypeConfig, K: Codec> Debug for GroupStore<C, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupStore").field("group", &self.reader.raw.id()).finish_non_exhaustive()
    }
}

impl<C: RaftTypeConfig, K: Codec> Debug for GroupReader<C, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupReader").field("group", &self.raw.id()).finish_non_exhaustive()
    }
}

pub(crate) fn indexes(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl<C: RaftTypeConfig, K: Codec> GroupReader<C, K> {
    fn failed(&self, what: &'static str) -> impl FnOnce(io::Error) -> Error {
        let group = self.raw.id();
        move |source| Error::Codec { group, what, source: Arc::new(source) }
    }

    fn encode<T: Serialize + DeserializeOwned>(
        &self,
        what: &'static str,
        at: Position,
        value: &T,
    ) -> Result<Encoded> {
        let mut bytes = Vec::new();
        K::encode_verified(value, &mut bytes).map_err(self.failed(what))?;
        Ok(Encoded { at, bytes })
    }

    fn decode<T: DeserializeOwned>(&self, what: &'static str, bytes: &[u8]) -> Result<T> {
        K::decode(bytes).map_err(self.failed(what))
    }

    fn entries(&self, read: &[Entry]) -> Result<Vec<EntryOf<C>>> {
        read.iter().map(|entry| self.decode("entries", &entry.payload)).collect()
    }

    pub(crate) fn vote(&self) -> Result<Option<VoteOf<C>>> {
        self.raw.saved(VOTE)?.map(|vote| self.decode("vote", &vote.bytes)).transpose()
    }

    pub(crate) async fn read(&self, range: Range<u64>, max_bytes: u64) -> Result<Vec<EntryOf<C>>> {
        self.entries(&self.raw.read(range, max_bytes).await?)
    }

    /// Fails if the entry at `index` was purged.
    #[allow(dead_code)] // Only openraft 0.10 reads a range in chunks.
    pub(crate) fn check_not_purged(&self, index: u64) -> Result<()> {
        self.raw.check_not_purged(index)
    }

    /// The first entries of `range`, up to the configured read size.
    pub(crate) async fn read_some(&self, range: Range<u64>) -> Result<Vec<EntryOf<C>>> {
        self.read(range, self.options.read_bytes).await
    }
}

impl<C: RaftTypeConfig, K: Codec> GroupStore<C, K> {
    pub(crate) fn new(log: &Log, (raw, lease): (RawLog, WriterLease)) -> Self {
        let reader =
            GroupReader { raw: Arc::new(raw), options: log.store_options(), token: None, types: PhantomData };
        let writer = Writer {
            lock: AsyncMutex::new(()),
            purge_gate: Mutex::new(None),
            has_saved_vote: AtomicBool::new(false),
            readers: Arc::default(),
            log: log.clone(),
            _lease: lease,
        };
        GroupStore { reader, writer: Arc::new(writer) }
    }

    /// Opens the group's snapshot store. From now on a purge waits until a stored snapshot covers
    /// the entries to be purged.
    #[allow(dead_code)] // Unused if `machine` is not compiled.
    pub(crate) async fn open_snapshots(&self) -> Result<Snapshots> {
        let _writing = self.writer.lock.lock().await;
        let store = self.writer.log.snapshot_store(self.reader.raw.id(), K::NAME).await?;
        let gate = Arc::new(PurgeGate::default());
        *self.writer.purge_gate.lock() = Some(Arc::clone(&gate));
        Ok(Snapshots::new(store, Arc::clone(&self.reader.raw), gate))
    }

    pub(crate) fn reader(&self) -> GroupReader<C, K> {
        GroupReader { token: Some(Arc::clone(&self.writer.readers)), ..self.reader.clone() }
    }

    /// Whether a reader of this store exists.
    #[allow(dead_code)] // Only openraft 0.9 needs it.
    pub(crate) fn has_readers(&self) -> bool {
        Arc::strong_count(&self.writer.readers) > 1
    }

    /// The log's [node id](crate::LogOptions::node_id).
    #[allow(dead_code)] // Only openraft 0.9 needs it.
    pub(crate) fn node_id(&self) -> Option<u64> {
        self.writer.log.group_log().wal().owner()
    }

    fn encode_log_id(&self, id: &LogIdOf<C>) -> Result<Encoded> {
        self.reader.encode("log id", position::<C>(id), id)
    }

    /// The last purged log id and the last log id.
    pub(crate) async fn log_state(&self) -> Result<LogState<C>> {
        let reader = &self.reader;
        let purged: Option<LogIdOf<C>> =
            reader.raw.saved(PURGED)?.map(|id| reader.decode("log id", &id.bytes)).transpose()?;
        let last = reader.entries(reader.raw.last().await?.as_slice())?;
        let last = last.first().map(log_id::<C>).or_else(|| purged.clone());
        Ok(LogState { last_purged_log_id: purged, last_log_id: last })
    }

    /// Saves a vote durably, unless it is lower than the stored one.
    pub(crate) async fn set_vote(&self, vote: &VoteOf<C>) -> Result<()> {
        let _writing = self.writer.lock.lock().await;
        let group = self.reader.raw.id();
        let stored = self.reader.vote()?;
        if let Some(stored) = &stored
            && !follows::<C>(vote, stored)
        {
            return Err(Error::VoteFalls { group, stored: stored.to_string(), offered: vote.to_string() });
        }
        self.reader.raw.save_vote(&self.encode_vote(vote)?).await?;
        self.writer.has_saved_vote.store(true, Ordering::Release);
        Ok(())
    }

    #[allow(dead_code)] // Only openraft 0.9 needs it.
    pub(crate) fn has_saved_vote(&self) -> bool {
        self.writer.has_saved_vote.load(Ordering::Acquire)
    }

    /// Durably saves the vote that `replace` returns for the stored one, even if it is lower.
    #[allow(dead_code)] // Only openraft 0.9 needs it.
    pub(crate) async fn replace_vote(
        &self,
        replace: impl FnOnce(VoteOf<C>) -> Option<VoteOf<C>>,
    ) -> Result<()> {
        let _writing = self.writer.lock.lock().await;
        let Some(vote) = self.reader.vote()?.and_then(replace) else { return Ok(()) };
        self.reader.raw.save_vote(&self.encode_vote(&vote)?).await
    }

    fn encode_vote(&self, vote: &VoteOf<C>) -> Result<Encoded> {
        self.reader.encode("vote", Position { index: 0, term: term_of_vote::<C>(vote) }, vote)
    }

    pub(crate) async fn set_committed(&self, committed: Option<LogIdOf<C>>) -> Result<()> {
        let committed = match &committed {
            Some(id) => self.encode_log_id(id)?,
            None => Encoded { at: Position::default(), bytes: Vec::new() },
        };
        let _writing = self.writer.lock.lock().await;
        self.reader.raw.save_committed(&committed).await
    }

    /// The last committed log id. openraft reads it only at its start, so this also checks that the
    /// group may start. [`Log::group`] could not, because a state machine is wrapped after it.
    pub(crate) fn committed(&self) -> Result<Option<LogIdOf<C>>> {
        let is_wrapped = self.writer.purge_gate.lock().is_some();
        let is_declared = is_wrapped || self.reader.options.durable_state_machines;
        if !is_declared && let Some(purged) = self.reader.raw.saved(PURGED)? {
            return Err(Error::UndeclaredPurge { group: self.reader.raw.id(), index: purged.at.index });
        }
        let saved = self.reader.raw.saved(COMMITTED)?.filter(|id| !id.bytes.is_empty());
        saved.map(|id| self.reader.decode("log id", &id.bytes)).transpose()
    }

    /// Appends entries, and calls `done` when they are durable, or, if the append fails, with the
    /// error that this function also returns.
    pub(crate) async fn add<I>(
        &self,
        entries: I,
        done: impl FnOnce(io::Result<()>) + OptionalSend + 'static,
    ) -> Result<()>
    where
        I: IntoIterator<Item = EntryOf<C>> + OptionalSend,
    {
        let submitted = match self.new_entries(entries) {
            Ok(entries) => {
                let _writing = self.writer.lock.lock().await;
                self.reader.raw.append(&entries).await
            }
            Err(e) => Err(e),
        };
        match submitted {
            Ok(Some(ticket)) => {
                on_durable::<C>(ticket, move |outcome| done(outcome.map_err(|e| Error::from(e).into())));
            }
            Ok(None) => done(Ok(())),
            Err(e) => {
                done(Err(e.clone().into()));
                return Err(e);
            }
        }
        Ok(())
    }

    pub(crate) fn new_entries<E: Borrow<EntryOf<C>>>(
        &self,
        entries: impl IntoIterator<Item = E>,
    ) -> Result<NewEntries> {
        let mut new = NewEntries::default();
        let max = self.reader.raw.max_record_size();
        for entry in entries {
            let entry: &EntryOf<C> = entry.borrow();
            if let Some(size) = K::length_above(entry, max) {
                return Err(seawall::Error::RecordTooLarge { size, max }.into());
            }
            K::encode_verified(entry, &mut new.bytes).map_err(self.reader.failed("entries"))?;
            new.ends.push((position_of_entry::<C>(entry), new.bytes.len()));
        }
        Ok(new)
    }

    /// Whether the stored entries of `range` equal `entries`.
    pub(crate) async fn has(&self, range: Range<u64>, entries: &NewEntries) -> Result<bool> {
        let stored = self.reader.raw.read(range, u64::MAX).await?;
        let at = |entry: &Entry| Position { index: entry.index, term: entry.term };
        Ok(entries.iter().eq(stored.iter().map(|entry| (at(entry), &*entry.payload))))
    }

    /// Saves the vote and committed log id of a copied group, and marks the group as usable.
    pub(crate) async fn finish_copy(
        &self,
        vote: Option<VoteOf<C>>,
        committed: Option<LogIdOf<C>>,
    ) -> Result<()> {
        let vote = vote.map(|vote| self.encode_vote(&vote)).transpose()?;
        let committed = committed.map(|id| self.encode_log_id(&id)).transpose()?;
        self.reader.raw.finish_copy(vote.as_ref(), committed.as_ref(), K::NAME).await
    }

    /// Durably removes the entries from this index on.
    pub(crate) async fn remove_from(&self, index: u64) -> Result<()> {
        let _writing = self.writer.lock.lock().await;
        self.reader.raw.truncate(index).await
    }

    /// Removes the entries up to and including `id`, if durable state covers them.
    pub(crate) async fn remove_upto(&self, id: &LogIdOf<C>) -> Result<()> {
        let gate = self.writer.purge_gate.lock().clone();
        let group = self.reader.raw.id();
        let index = position::<C>(id).index;
        if let Some(gate) = gate {
            if !gate.wait(index).await {
                let why = format!(
                    "the entries up to {index} were not purged, because no saved snapshot covers them"
                );
                return Err(Error::Snapshot { group, why });
            }
        } else if !self.reader.options.durable_state_machines {
            tracing::warn!(
                target: "seawall::openraft",
                "group {group} has no durable state declared, so its log may grow without limit, and a \
                 member may be unable to install a snapshot: {ALLOW_PURGES}"
            );
            return self.check_can_replay_upto(id).await;
        }
        self.force_purge(id).await
    }

    /// Fails unless the log has the entry `id`. If it has, a purge can be skipped: openraft appends
    /// after that entry, and the next start replays the log from its beginning.
    async fn check_can_replay_upto(&self, id: &LogIdOf<C>) -> Result<()> {
        let index = position::<C>(id).index;
        let stored = self.reader.read(index..index.saturating_add(1), u64::MAX).await?;
        if stored.first().map(log_id::<C>).as_ref() != Some(id) {
            return Err(Error::NotDurable { group: self.reader.raw.id(), index });
        }
        Ok(())
    }

    /// Removes the entries up to and including `id`, whatever covers them.
    pub(crate) async fn force_purge(&self, id: &LogIdOf<C>) -> Result<()> {
        let _writing = self.writer.lock.lock().await;
        self.reader.raw.purge(&self.encode_log_id(id)?).await
    }
}
