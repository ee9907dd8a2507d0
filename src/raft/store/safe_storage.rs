//! `SafeStorage`: a `Storage` wrapper that keeps raft from panicking on storage errors.
//!
//! raft 0.7.0 panics on any storage error that it does not expect. The answers that it tolerates
//! depend on the request:
//!
//! | raft requests | an error is replaced by | so that raft |
//! |---|---|---|
//! | entries for a member | `LogTemporarilyUnavailable` | sends nothing |
//! | committed entries | an empty list | applies nothing |
//! | committed entries, before an election | a made-up configuration change | does not campaign |
//! | a snapshot for a member | `SnapshotTemporarilyUnavailable` | sends nothing |
//! | an index or term of a removed group | the last value before the removal | continues |
//!
//! These answers are false, so the real error is recorded. The caller must check for it before it
//! uses any of raft's output.

use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Wake, Waker};

use ::raft::eraftpb::{Entry, Snapshot};
use ::raft::{Config, GetEntriesContext, RaftState, RawNode, Ready, Storage, StorageError};
use parking_lot::RwLockReadGuard;
use slog::Logger;

use super::async_fetch::Fetcher;
use super::intact_reads::possible_change;
use super::raft_shared::Drive;
use super::read_purpose::ReadPurpose;
use super::storage::{GroupStorage, last, term_in};
use super::written_entries::WrittenEntries;
use crate::groups::raft_interface::GroupContents;
use crate::raft::error::{Error, Result};
use crate::util::size_conversions::in_memory;

/// The most entries that a driver's read, or a search for a change, returns.
/// Raft limits a read by the encoded size, and a small entry takes ten times as much memory.
const MAX_ENTRIES: u64 = 1 << 16;

/// A `Storage` for one group whose errors do not make raft panic. [`GroupStorage::start`] returns a
/// `RawNode` on it, for an application that handles each `Ready` itself.
///
/// When a read fails or the group was removed, raft gets a harmless answer and the error is
/// recorded. [`SafeStorage::save_ready`] and [`SafeStorage::save_commit`] return it. A loop that
/// writes through a `WriteBatch` must check [`SafeStorage::error`] instead. After an error, discard
/// raft's output, and drop the `RawNode`. Other groups are not affected.
///
/// A [`ReadyLoop`](crate::raft::ReadyLoop) or a [`Node`](crate::raft::Node) does this
/// automatically.
///
/// Clones share the recorded error, so give a new `RawNode` a new `SafeStorage`.
///
/// ```
/// # use raft::eraftpb::ConfState;
/// use seawall::raft::{RaftOptions, ReadyLoop};
///
/// # let dir = tempfile::tempdir()?;
/// # let logger = slog::Logger::root(slog::Discard, slog::o!());
/// let log = RaftOptions::new().first_start(true).open(dir.path())?;
/// let storage = log.create_group(7, ConfState::from((vec![1], vec![])))?;
/// let mut raw = storage.start(&ReadyLoop::config(1), &logger, &Default::default())?;
/// log.remove_group(7)?;
/// drop(raw.campaign()); // would panic with the group itself as its storage
/// assert!(raw.store().error().is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct SafeStorage {
    group: GroupStorage,
    error: Arc<OnceLock<Error>>,
    /// The waker for background reads.
    waker: Option<Arc<Waker>>,
    /// Empty unless a driver fills it.
    written: WrittenEntries,
    /// Lives as long as the `ReadyLoop` that keeps `written` current. The application may drop
    /// that, and write its Readys by hand.
    ready_loop: Weak<()>,
    /// Set while the driver takes a Ready.
    committed_reads: Option<CommittedReads>,
    /// Whether reads stop before a corrupt entry, which the driver repairs from its peers.
    stops_at_corruption: bool,
    /// Set while raft repeats a read that has failed in the background, so that the read on this
    /// thread finds the corrupt entry.
    is_repeating_fetch: bool,
    /// Set while the store itself creates the `RawNode`, and decides whether a marked group starts.
    is_starting: bool,
    /// The exclusive right to run raft on the group, unless a driver has it.
    drive: Option<Arc<Drive>>,
}

/// The committed entries that a driver lets raft put into a Ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum CommittedReads {
    None,
    /// Only those that are still in memory since their write.
    FromMemory,
    FromLog,
}

/// The log holds a waker weakly. The waker may own the log, which would otherwise never close.
struct WeakWaker(Weak<Waker>);

impl Wake for WeakWaker {
    fn wake(self: Arc<Self>) {
        if let Some(waker) = self.0.upgrade() {
            waker.wake_by_ref();
        }
    }
}

/// The entries that replace unreadable ones. The search of raft's master branch panics if it gets
/// none.
fn stand_in(purpose: ReadPurpose) -> Vec<Entry> {
    if purpose == ReadPurpose::FindChange { vec![possible_change()] } else { Vec::new() }
}

impl SafeStorage {
    /// Wraps a group, for a `Storage` of your own that delegates to it. Otherwise call
    /// [`GroupStorage::start`], which also checks the member's id and the state machine's position.
    #[must_use]
    pub fn new(group: GroupStorage) -> SafeStorage {
        SafeStorage {
            group,
            error: Arc::default(),
            waker: None,
            written: WrittenEntries::default(),
            ready_loop: Weak::new(),
            committed_reads: None,
            stops_at_corruption: false,
            is_repeating_fetch: false,
            is_starting: false,
            drive: None,
        }
    }

    /// Like `RawNode::new`, even for a marked group.
    pub(super) fn new_raw_node(
        config: &Config,
        group: GroupStorage,
        logger: &Logger,
    ) -> ::raft::Result<RawNode<SafeStorage>> {
        let store = SafeStorage { is_starting: true, ..SafeStorage::new(group) };
        let mut raw = RawNode::new(config, store, logger)?;
        raw.mut_store().is_starting = false;
        Ok(raw)
    }

    pub(super) fn hold(&mut self, drive: Arc<Drive>) {
        self.drive = Some(drive);
    }

    /// Whether a driver handles the Readys of this store's `RawNode`.
    #[inline]
    pub(super) fn has_ready_loop(&self) -> bool {
        self.ready_loop.strong_count() > 0
    }

    /// The group.
    #[must_use]
    pub fn group(&self) -> &GroupStorage {
        &self.group
    }

    /// The first error that was hidden from raft. It is never cleared.
    #[must_use]
    #[inline]
    pub fn error(&self) -> Option<&Error> {
        self.error.get()
    }

    /// Lets a background thread read the old entries that raft wants for a lagging member, so that
    /// a slow read cannot block raft's thread. Call it on `RawNode::mut_store`.
    ///
    /// Raft sends that member nothing until the read is done. `waker` is then woken, and you must
    /// pass the result of [`SafeStorage::take_fetched`] to raft. A log without threads keeps
    /// reading synchronously.
    pub fn fetch_in_background(&mut self, waker: &Waker) {
        if self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            return;
        }
        let shared = self.group.shared();
        if let Some(fetcher) = shared.fetcher().filter(|_| shared.is_here()) {
            let waker = Arc::new(waker.clone());
            let weak = Waker::from(Arc::new(WeakWaker(Arc::downgrade(&waker))));
            if self.waker.replace(waker).is_none() {
                // An earlier `RawNode` of this group may have left results behind.
                fetcher.forget(self.group.id());
            }
            fetcher.set_waker(self.group.id(), &weak);
            self.group = self.group.fetching();
        }
    }

    /// The background reads that have finished since the last call. Pass each to
    /// `RawNode::on_entries_fetched`, which then sends the entries.
    ///
    /// # Errors
    /// [`Error::Log`] if a read has failed. Drop the `RawNode` then, as for
    /// [`SafeStorage::error`].
    pub fn take_fetched(&self) -> Result<Vec<GetEntriesContext>> {
        let shared = self.group.shared();
        shared.check_opener()?;
        let Some(fetcher) = shared.fetcher() else { return Ok(Vec::new()) };
        let answers = fetcher.answers(self.group.id());
        answers.into_iter().map(|(context, outcome)| outcome.map(|()| context)).collect()
    }

    /// Passes the finished background reads to raft.
    pub(in crate::raft) fn deliver_fetched(raw: &mut RawNode<SafeStorage>) -> Result<()> {
        let group = &raw.store().group;
        let Some(fetcher) = group.shared().fetcher() else { return Ok(()) };
        for (context, outcome) in fetcher.answers(group.id()) {
            match outcome {
                Err(e) if !raw.store().stops_at_corruption => return Err(e),
                _ => raw.mut_store().is_repeating_fetch = outcome.is_err(),
            }
            raw.on_entries_fetched(context);
            raw.mut_store().is_repeating_fetch = false;
        }
        Ok(())
    }

    /// Takes raft's Ready, with only these committed entries.
    #[inline]
    pub(in crate::raft) fn take_ready(raw: &mut RawNode<SafeStorage>, reads: CommittedReads) -> Ready {
        raw.mut_store().committed_reads = Some(reads);
        let ready = raw.ready();
        raw.mut_store().committed_reads = None;
        ready
    }

    pub(in crate::raft) fn stop_at_corruption(&mut self) {
        self.stops_at_corruption = true;
    }

    #[inline]
    pub(in crate::raft) fn stops_at_corruption(&self) -> bool {
        self.stops_at_corruption
    }

    /// Whether reads stop before the entry at `index`.
    pub(in crate::raft) fn stops_at(&self, index: u64) -> bool {
        self.stops_at_corruption && !self.group.as_group().known_corrupt(index..index + 1, 1).is_empty()
    }

    /// The configuration changes among these stored entries, which are read in small pieces. A
    /// change with index 0 stands for a corrupt entry that may be one.
    pub(in crate::raft) fn changes_among(&self, range: Range<u64>) -> Result<Vec<Entry>> {
        if self.stops_at_corruption {
            return self.group.possible_changes(range);
        }
        self.group.conf_changes(range.start, range.end.saturating_sub(1))
    }

    /// Answers raft's search for a change among the unapplied entries, which looks only at their
    /// types. Without a change, their number must be right, or raft would ignore the unwritten
    /// entries after them. A member whose backlog is too long for that first has to apply it.
    fn stand_ins(&self, range: Range<u64>) -> Result<Option<Vec<Entry>>> {
        let count = range.end.saturating_sub(range.start);
        if count > MAX_ENTRIES || !self.changes_among(range)?.is_empty() {
            return Ok(Some(vec![possible_change()]));
        }
        Ok(Some(vec![Entry::default(); in_memory(count)]))
    }

    fn read_entries(
        &self,
        range: Range<u64>,
        max_size: Option<u64>,
        context: GetEntriesContext,
    ) -> Result<Option<Vec<Entry>>> {
        if !self.stops_at_corruption {
            return self.group.entries_for(range, max_size, context);
        }
        let is_for_member = context.can_async();
        let context = if self.is_repeating_fetch { GetEntriesContext::empty(false) } else { context };
        let found = self.group.intact_prefix(range, max_size, context)?;
        Ok(found.filter(|entries| !is_for_member || !entries.is_empty()))
    }

    /// Answers raft while the driver takes a Ready.
    #[inline]
    fn committed(
        &self,
        range: Range<u64>,
        max_size: u64,
        reads: CommittedReads,
    ) -> ::raft::Result<Vec<Entry>> {
        if reads != CommittedReads::None
            && self.is_current(range.start)
            && let Some(entries) = self.written.take(range.clone(), max_size)
        {
            return Ok(entries);
        }
        if reads != CommittedReads::FromLog {
            return Ok(Vec::new());
        }
        let range = range.start..range.end.min(range.start + MAX_ENTRIES);
        let read = self.read_entries(range, Some(max_size), GetEntriesContext::empty(false));
        self.answer_entries(read, ReadPurpose::Apply)
    }

    /// Answers raft from the written entries until the result is dropped.
    pub(in crate::raft) fn answer_from_memory(&mut self) -> Arc<()> {
        let guard = Arc::new(());
        self.ready_loop = Arc::downgrade(&guard);
        guard
    }

    /// The caller must pass it every write of entries.
    pub(in crate::raft) fn written_mut(&mut self) -> &mut WrittenEntries {
        &mut self.written
    }

    /// Whether [`SafeStorage::take_fetched`] may return anything.
    #[inline]
    pub(in crate::raft) fn may_have_fetched(&self) -> bool {
        self.group.fetches() && self.group.shared().fetcher().is_some_and(Fetcher::has_answers)
    }

    /// Whether [`SafeStorage::take_fetched`] would return anything.
    pub(in crate::raft) fn has_fetched(&self) -> bool {
        let shared = self.group.shared();
        if !self.may_have_fetched() || !shared.is_here() {
            return false;
        }
        shared.fetcher().is_some_and(|fetcher| fetcher.has_answers_for(self.group.id()))
    }

    /// Records the error, and returns `answer` to raft instead.
    fn record_error<T>(&self, error: Error, answer: ::raft::Result<T>) -> ::raft::Result<T> {
        self.error.get_or_init(|| error);
        answer
    }

    /// The answer to raft for this result of reading entries.
    fn answer_entries(
        &self,
        read: Result<Option<Vec<Entry>>>,
        purpose: ReadPurpose,
    ) -> ::raft::Result<Vec<Entry>> {
        let for_member = purpose == ReadPurpose::Send;
        // Raft accepts "temporarily unavailable" only when it reads entries to send to a member.
        let later = || Err(StorageError::LogTemporarilyUnavailable.into());
        match read {
            Ok(Some(entries)) => Ok(entries),
            Ok(None) => later(),
            // Raft then sends a snapshot instead.
            Err(Error::BelowFirst { .. }) if for_member => Err(StorageError::Compacted.into()),
            Err(e) if for_member => self.record_error(e, later()),
            Err(e) => self.record_error(e, Ok(stand_in(purpose))),
        }
    }

    /// The answer to raft for this result of reading a snapshot.
    fn answer_snapshot(&self, read: Result<Option<Snapshot>>) -> ::raft::Result<Snapshot> {
        let later = || Err(StorageError::SnapshotTemporarilyUnavailable.into());
        match read {
            Ok(Some(snapshot)) => Ok(snapshot),
            Ok(None) => later(),
            Err(e) => self.record_error(e, later()),
        }
    }

    /// Locks the group for reading, even after its removal. Fails in a process that did not open
    /// the log.
    fn read(&self) -> Result<RwLockReadGuard<'_, GroupContents>> {
        let group = self.group.read_last()?;
        if group.is_gone() {
            self.error.get_or_init(|| Error::NoSuchGroup { group: self.group.id() });
        }
        Ok(group)
    }

    /// Answers raft if there are no [`GroupStorage::bounds`].
    #[cold]
    fn index_under_lock(&self, index: fn(&GroupContents) -> u64) -> ::raft::Result<u64> {
        Ok(index(&*self.read()?))
    }

    #[inline(never)]
    fn term_under_lock(&self, index: u64) -> ::raft::Result<u64> {
        term_in(&*self.read()?, index)
    }

    /// Whether `written` may answer for this entry. The application may compact it, or remove the
    /// group, without the driver's knowledge.
    #[inline]
    fn is_current(&self, index: u64) -> bool {
        self.has_ready_loop()
            && self
                .group
                .bounds()
                .is_some_and(|bounds| (bounds.first_index..bounds.end_index).contains(&index))
    }
}

impl Storage for SafeStorage {
    /// Errors are passed through, because `RawNode::new` returns them.
    fn initial_state(&self) -> ::raft::Result<RaftState> {
        if self.is_starting {
            return Ok(self.group.raft_state()?);
        }
        self.group.initial_state()
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> ::raft::Result<Vec<Entry>> {
        let max_size = max_size.into();
        if context.can_async() {
            return self.answer_entries(self.read_entries(low..high, max_size, context), ReadPurpose::Send);
        }
        if let Some(reads) = self.committed_reads {
            return self.committed(low..high, max_size.unwrap_or(::raft::NO_LIMIT), reads);
        }
        let purpose = ReadPurpose::of(&context);
        if purpose == ReadPurpose::FindChange {
            return self.answer_entries(self.stand_ins(low..high), purpose);
        }
        self.group.note_read(high, purpose);
        self.answer_entries(self.read_entries(low..high, max_size, GetEntriesContext::empty(false)), purpose)
    }

    #[inline]
    fn term(&self, idx: u64) -> ::raft::Result<u64> {
        match self.written.term(idx) {
            Some(term) if self.is_current(idx) => Ok(term),
            _ => self.term_under_lock(idx),
        }
    }

    #[inline]
    fn first_index(&self) -> ::raft::Result<u64> {
        match self.group.bounds() {
            Some(bounds) => Ok(bounds.first_index),
            None => self.index_under_lock(GroupContents::first_index),
        }
    }

    #[inline]
    fn last_index(&self) -> ::raft::Result<u64> {
        match self.group.bounds() {
            Some(bounds) => Ok(bounds.end_index.saturating_sub(1)),
            None => self.index_under_lock(|group| last(group).index),
        }
    }

    fn snapshot(&self, request_index: u64, to: u64) -> ::raft::Result<Snapshot> {
        self.answer_snapshot(self.group.intact_snapshot_for(request_index, to))
    }
}
