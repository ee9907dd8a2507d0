//! `GroupStorage`: the implementation of `raft::Storage` for one group.
//!
//! All methods answer from memory, except `entries` and `snapshot`, which read from disk and can
//! find corruption. raft 0.7 panics on such an error; [`SafeStorage`](crate::raft::SafeStorage)
//! prevents that.

use std::ops::{ControlFlow, Range};

use ::raft::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use ::raft::{GetEntriesContext, RaftState, Storage, StorageError};
use parking_lot::RwLockReadGuard;

use super::async_fetch::{Fetch, FetchRange};
use super::codec::{entry, state_fields};
use super::raft_shared::RaftShared;
use super::read_purpose::ReadPurpose;
use super::snapshot::SnapshotSource;
use super::state::{Fixed, ForcedConf, Forgotten, SnapshotPolicy, SnapshotRef, Snapshots};
use super::validate_batch::compacted;
use crate::groups::raft_interface::{Bounds, GroupContents};
use crate::groups::{Group, Position};
use crate::raft::error::{Error, Missing, Result, StartProblem};

/// Initial capacity for entries to be read; it grows as they come.
const CAPACITY: usize = 256;

/// The state of a group as last written: what a node needs to start raft and its state machine.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Recovered {
    /// The last index that was stored as applied. The state machine may be at another index: one in
    /// memory restarts from its snapshot, and a durable one may be ahead.
    ///
    /// It is not the value for `raft::Config::applied`: raft would not deliver the entries up to it
    /// again. Pass the state machine's own position to [`GroupStorage::start`].
    pub applied: u64,
    /// Its term.
    pub applied_term: u64,
    /// The commit index of the HardState.
    pub commit: u64,
    /// The term of the HardState.
    pub term: u64,
    /// The vote of the HardState.
    pub vote: u64,
    /// The first index that has or would have an entry.
    pub first_index: u64,
    /// The last index; one below the first if there are no entries.
    pub last_index: u64,
    /// The term of the last entry, or of the compacted one before the first index.
    pub last_term: u64,
    /// The members.
    pub conf_state: ConfState,
    /// The index from which `conf_state` holds: membership changes up to it are included.
    pub conf_state_index: u64,
    /// Index and term of the newest snapshot kept beside the log.
    pub snapshot: Option<(u64, u64)>,
    /// Index and term up to which the state machine was reported as durably applied; `None` if
    /// the group stores snapshot files (`SnapshotPolicy::Kept`).
    pub durably_applied: Option<(u64, u64)>,
    /// Index and term of a snapshot that a durable state machine was about to install, according to
    /// a record in the log, and that is not installed in the log yet.
    pub announced: Option<(u64, u64)>,
    /// The last recovery from a lost quorum that was done on this replica.
    pub forced_conf: Option<ForcedConf>,
    /// Set if this replica has lost acknowledged data: the position it must reach before it votes
    /// again.
    pub forgotten: Option<Forgotten>,
}

impl Forgotten {
    /// The state for a replica that the application declared to be restored from a backup, merged
    /// with any earlier data-loss state.
    pub(in crate::raft) fn declared(recovered: &Recovered) -> Forgotten {
        let (index, term) = recovered.forgotten.map_or((0, 0), |before| (before.index, before.term));
        Forgotten { index: recovered.commit.max(index), term: recovered.term.max(term), is_final: false }
    }
}

impl Recovered {
    /// Decodes a group's stored state. The group's fields must have been validated.
    pub(crate) fn of(contents: &GroupContents) -> Recovered {
        let state = contents.state();
        let Fixed { hard, applied, conf_index, snapshots, forgotten } = state_fields::fixed_of(state);
        let last = contents.last().unwrap_or_default();
        let pair = |at: Position| (at.index, at.term);
        let (snapshot, durable) = match snapshots {
            Snapshots::Kept(file) => (file, None),
            Snapshots::OnDemand(durable) => (None, Some(durable)),
        };
        Recovered {
            applied: applied.index,
            applied_term: applied.term,
            commit: hard.commit,
            term: hard.term,
            vote: hard.vote,
            first_index: contents.first_index(),
            last_index: last.index,
            last_term: last.term,
            conf_state: state_fields::checked_conf_of(state),
            conf_state_index: conf_index,
            snapshot: snapshot.map(|file| pair(file.at)),
            durably_applied: durable.map(|durable| pair(durable.applied)),
            announced: durable.and_then(|durable| durable.announced).map(pair),
            forced_conf: state_fields::checked_forced_of(state),
            forgotten,
        }
    }
}

/// The type through which the application drives a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Face {
    /// The application has the `RawNode`, and may tick it at any time. An entry counts as applied
    /// when it is handed out, and the loop asks for checkpoints and frees their space.
    ReadyLoop,
    /// The node guards the ticks. The application reports what it has applied, and decides when to
    /// save, compact and purge.
    Node,
}

/// A group of a [`RaftLog`](crate::raft::RaftLog); raft's `Storage`.
///
/// Start raft on it with [`ReadyLoop::start`](crate::raft::ReadyLoop::start), or with
/// [`GroupStorage::start`] if you handle each `Ready` yourself.
///
/// A clone is another handle on the same group. Once the group is removed, its handles return
/// [`Error::NoSuchGroup`] (or empty values where nothing can fail), even if the id is used again.
/// In a process that did not open the log they return [`OtherProcess`](crate::Error::OtherProcess).
#[derive(Clone, Debug)]
pub struct GroupStorage {
    shared: RaftShared,
    group: Group,
    /// Whether entries may be fetched asynchronously. The caller must then call
    /// `RawNode::on_entries_fetched`.
    fetches: bool,
    /// The driver whose `RawNode` this handle serves.
    driver: Option<Face>,
    /// Whether snapshots are offered at the start of the log, because its entries are the data.
    retains_entries: bool,
}

impl GroupStorage {
    pub(crate) fn new(shared: RaftShared, group: Group) -> Self {
        GroupStorage { shared, group, fetches: false, driver: None, retains_entries: false }
    }

    /// A handle for a `Node`, which fetches cold (not recently written) entries asynchronously.
    pub(crate) fn fetching(&self) -> GroupStorage {
        GroupStorage { fetches: true, ..self.clone() }
    }

    #[inline]
    pub(super) fn fetches(&self) -> bool {
        self.fetches
    }

    /// A handle for the `RawNode` of this driver, or of the application's own loop.
    pub(super) fn driven_by(&self, driver: Option<Face>) -> GroupStorage {
        GroupStorage { driver, ..self.clone() }
    }

    /// Whether the ConfState is stored before the state machine can apply its entry.
    pub(super) fn stores_members_first(&self) -> bool {
        self.driver == Some(Face::ReadyLoop)
    }

    /// A handle for a `Node` with `NodeConfig::retain_entries`.
    pub(in crate::raft) fn retaining_entries(self) -> GroupStorage {
        GroupStorage { retains_entries: true, ..self }
    }

    pub(in crate::raft) fn retains_entries(&self) -> bool {
        self.retains_entries
    }

    /// The group's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.group.id()
    }

    pub(crate) fn shared(&self) -> &RaftShared {
        &self.shared
    }

    pub(in crate::raft) fn as_group(&self) -> &Group {
        &self.group
    }

    /// The stored state that a node needs to start this group.
    #[must_use]
    pub fn recovered(&self) -> Recovered {
        self.try_read()
            .map_or_else(|| Recovered::of(&GroupContents::default()), |group| Recovered::of(&group))
    }

    /// The HardState.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.try_read()
            .map_or_else(HardState::default, |group| state_fields::fixed_of(group.state()).hard.to_raft())
    }

    /// The members.
    #[must_use]
    pub fn conf_state(&self) -> ConfState {
        self.try_read().map_or_else(ConfState::default, |group| state_fields::checked_conf_of(group.state()))
    }

    /// Index and term of the last entry known to be applied.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        let applied =
            self.try_read().map(|group| state_fields::fixed_of(group.state()).applied).unwrap_or_default();
        (applied.index, applied.term)
    }

    /// Index and term up to which the state machine was reported as durably applied; `None` if
    /// the group stores snapshot files (`SnapshotPolicy::Kept`).
    #[must_use]
    pub fn durably_applied(&self) -> Option<(u64, u64)> {
        match state_fields::fixed_of(self.try_read()?.state()).snapshots {
            Snapshots::OnDemand(durable) => Some((durable.applied.index, durable.applied.term)),
            Snapshots::Kept(_) => None,
        }
    }

    /// The group's snapshot policy.
    #[must_use]
    pub fn snapshot_policy(&self) -> SnapshotPolicy {
        match self.try_read().map(|group| state_fields::fixed_of(group.state()).snapshots) {
            Some(Snapshots::OnDemand(_)) => SnapshotPolicy::OnDemand,
            Some(Snapshots::Kept(_)) | None => SnapshotPolicy::Kept,
        }
    }

    /// The highest index up to which all entries are durable; at most the last index. It is 0 while
    /// a snapshot that replaced the log is not yet durable.
    #[must_use]
    pub fn durable_index(&self) -> u64 {
        let durable = self.shared.wal().durable_lsn();
        self.try_read().map_or(0, |group| group.durable_end(durable).saturating_sub(1))
    }

    /// Completes a snapshot installation that a crash interrupted after a durable state machine had
    /// installed the snapshot and before the log had. Returns whether there was anything to
    /// complete. It takes the state machine's position and configuration. [`GroupStorage::start`]
    /// and the drivers call it automatically.
    ///
    /// The log then begins after the snapshot, exactly as if it had not been interrupted. Term and
    /// vote stay, unless the snapshot's term is higher.
    ///
    /// # Errors
    /// [`Error::SnapshotNotAnnounced`] if the state machine is ahead of the log and no snapshot was
    /// announced. The log has then lost entries, and this node must not rejoin with it: see what
    /// to do (`docs/recover/lost-data.md`). [`Error::NoSuchGroup`],
    /// [`Error::EmptyConfState`], [`Error::Log`].
    pub fn finish_snapshot(&self, metadata: &SnapshotMetadata) -> Result<bool> {
        let group = self.read()?;
        let Snapshots::OnDemand(durable) = state_fields::fixed_of(group.state()).snapshots else {
            return Ok(false);
        };
        let at = Position { index: metadata.index, term: metadata.term };
        let is_known = group.term(at.index) == Some(at.term);
        let is_ahead = at.index >= group.end_index();
        drop(group);
        if is_known || durable.announced != Some(at) {
            return match is_ahead {
                true => Err(Error::SnapshotNotAnnounced { group: self.id(), index: at.index }),
                false => Ok(false),
            };
        }
        let mut snapshot = Snapshot::default();
        snapshot.set_metadata(metadata.clone());
        let log = self.log();
        let mut batch = log.batch();
        batch.install_snapshot(self.id(), &snapshot)?;
        log.commit(batch)?;
        Ok(true)
    }

    /// Opens the newest snapshot for streaming. `None` if the group has none. With snapshots on
    /// demand, it opens the [received](GroupStorage::snapshot_receiver) snapshot that the database
    /// has to install, if there is one.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the file cannot be opened, or its header is
    /// corrupt.
    pub fn snapshot_source(&self) -> Result<Option<SnapshotSource>> {
        let source = self.open_snapshot()?;
        if source.is_some() {
            // The application may restore it, and create the groups that it lists.
            self.group.begin_loading()?;
        }
        Ok(source)
    }

    /// Like [`GroupStorage::snapshot_source`], for a reader that restores no state machine.
    pub(in crate::raft) fn open_snapshot(&self) -> Result<Option<SnapshotSource>> {
        let snapshots = state_fields::fixed_of(self.read()?.state()).snapshots;
        if let Snapshots::OnDemand(durable) = snapshots {
            let received =
                durable.announced.and_then(|at| self.shared.received_files().find(&self.group, at));
            return received.map(|received| received.source()).transpose();
        }
        loop {
            let Some(file) = self.snapshot_ref()? else { return Ok(None) };
            match self.shared.snapshots().open(self.id(), file) {
                Ok(source) => return Ok(Some(source)),
                // A newer snapshot has replaced this one, and the file is gone or about to be
                // removed.
                Err(_) if self.snapshot_ref()? != Some(file) => {}
                Err(e) => return Err(e.into()),
            }
        }
    }

    /// The newest snapshot with its data, for restoring the state machine at start; `None` if the
    /// group has none.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`]; [`Error::Log`] when the file cannot be read or is corrupt.
    pub fn snapshot_data(&self) -> Result<Option<Snapshot>> {
        let Some(mut source) = self.snapshot_source()? else { return Ok(None) };
        let mut snapshot = Snapshot::default();
        #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
        let data = source.read_rest()?.into();
        snapshot.data = data;
        let meta = snapshot.mut_metadata();
        meta.index = source.index();
        meta.term = source.term();
        meta.set_conf_state(source.conf_state().clone());
        Ok(Some(snapshot))
    }

    /// The group, for methods that cannot fail: `None` in a process that did not open the log.
    fn try_read(&self) -> Option<RwLockReadGuard<'_, GroupContents>> {
        self.group.read_last().ok()
    }

    pub(crate) fn read(&self) -> Result<RwLockReadGuard<'_, GroupContents>> {
        Ok(self.group.read()?)
    }

    /// The group's indexes, without its lock. `None` whenever [`GroupStorage::read`] would fail,
    /// because even an error that is never built makes this several times as slow.
    #[inline]
    pub(in crate::raft) fn bounds(&self) -> Option<Bounds> {
        self.group.bounds()
    }

    /// Answers raft if there are no [`GroupStorage::bounds`].
    #[cold]
    fn index_under_lock(&self, index: fn(&GroupContents) -> u64) -> ::raft::Result<u64> {
        Ok(index(&*self.read()?))
    }

    /// Locks the group for reading. A removed group shows its last state.
    pub(super) fn read_last(&self) -> Result<RwLockReadGuard<'_, GroupContents>> {
        Ok(self.group.read_last()?)
    }

    /// The snapshot that the group refers to.
    pub(in crate::raft) fn snapshot_ref(&self) -> Result<Option<SnapshotRef>> {
        Ok(state_fields::fixed_of(self.read()?.state()).snapshot())
    }

    /// Reads the entries in `range`, up to a total of `max_size` bytes, but at least one.
    pub(in crate::raft) fn collect(&self, range: Range<u64>, max_size: Option<u64>) -> Result<Vec<Entry>> {
        collect(&self.group, range, max_size)
    }

    /// The HardState and ConfState that raft starts with, even if the group is marked.
    pub(super) fn raft_state(&self) -> Result<RaftState> {
        let group = self.read()?;
        let hard = state_fields::fixed_of(group.state()).hard;
        Ok(RaftState::new(hard.to_raft(), state_fields::checked_conf_of(group.state())))
    }

    /// Learns from a read of raft's that the entries below `end` are committed. The application may
    /// then report them as applied before it has stored their commit index.
    pub(super) fn note_read(&self, end: u64, purpose: ReadPurpose) {
        if purpose == ReadPurpose::Apply {
            self.group.note_committed(end.saturating_sub(1));
        }
    }

    /// Reads entries for raft. For a [`Node`](crate::raft::Node), cold (not recently written)
    /// entries are fetched asynchronously if raft allows it, and the result is `None` until they
    /// have arrived.
    pub(in crate::raft) fn entries_for(
        &self,
        range: Range<u64>,
        max_size: Option<u64>,
        context: GetEntriesContext,
    ) -> Result<Option<Vec<Entry>>> {
        let group = self.read()?;
        let id = self.id();
        let first = group.first_index();
        let end = group.end_index();
        if range.start < first {
            return Err(Error::BelowFirst { group: id, index: range.start, first });
        }
        if range.end > end {
            return Err(Error::Incomplete { group: id, index: end, what: Missing::Entries });
        }
        let is_cold = self.fetches && context.can_async() && !group.are_recent(&range);
        drop(group);
        if is_cold {
            let wanted = FetchRange { group: id, low: range.start, high: range.end, max_size };
            return self.fetch(wanted, context);
        }
        self.collect(range, max_size).map(Some)
    }

    /// Returns entries from the fetch thread, or `None` while they are still being read.
    fn fetch(&self, wanted: FetchRange, context: GetEntriesContext) -> Result<Option<Vec<Entry>>> {
        let group = self.group.clone();
        let term = |index| self.try_read()?.term(index);
        let read = move || collect_concurrently(&group, wanted);
        let fetched = self.shared.fetcher().map(|fetcher| fetcher.fetch(wanted, context, term, read));
        match fetched {
            Some(Fetch::Ready(entries)) => Ok(Some(entries)),
            Some(Fetch::Pending) => Ok(None),
            Some(Fetch::ReadSynchronously) | None => {
                self.collect(wanted.low..wanted.high, wanted.max_size).map(Some)
            }
        }
    }
}

/// The last entry, or the last compacted one.
pub(in crate::raft) fn last(group: &GroupContents) -> Position {
    group.last().unwrap_or(compacted(group))
}

/// The term at an index, for raft.
pub(super) fn term_in(group: &GroupContents, index: u64) -> ::raft::Result<u64> {
    let is_compacted = index < group.first_index();
    let missing = if is_compacted { StorageError::Compacted } else { StorageError::Unavailable };
    Ok(group.term(index).ok_or(missing)?)
}

/// Reads entries while the group may be written concurrently. Returns an empty list if they were
/// compacted or overwritten by another leader since the request.
fn collect_concurrently(group: &Group, wanted: FetchRange) -> Result<Vec<Entry>> {
    // By log matching, comparing the last entry of the range is enough.
    let last_of = |group: &GroupContents| {
        let end = wanted.high.min(group.end_index());
        let is_there = !group.is_gone() && (group.first_index()..end).contains(&wanted.low);
        is_there.then(|| (end, group.term(end - 1)))
    };
    let Some((end, term)) = last_of(&*group.read_last()?) else { return Ok(Vec::new()) };
    collect(group, wanted.low..end, wanted.max_size).or_else(|e| {
        let now = group.read_last()?;
        let is_the_log = last_of(&now).is_some() && now.term(end - 1) == term;
        if is_the_log { Err(e) } else { Ok(Vec::new()) }
    })
}

/// Reads the entries in `range`, up to a total of `max_size` bytes, but at least one.
fn collect(group: &Group, range: Range<u64>, max_size: Option<u64>) -> Result<Vec<Entry>> {
    let most = usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(CAPACITY).min(CAPACITY);
    group.read_consistent(|| {
        let mut limit = SizeLimit::new(max_size);
        let mut entries = Vec::with_capacity(most);
        group.read_each(range.clone(), |read| {
            let index = read.index;
            let lsn = read.record.lsn();
            let content = |problem| Error::Content { group: group.id(), index, lsn, problem };
            let shape = entry::Shape::of_kind(read.kind).map_err(content)?;
            let entry = entry::decode(shape, index, read.term, read.record.into_bytes()).map_err(content)?;
            if !limit.admits(&entry) {
                return Ok(ControlFlow::Break(()));
            }
            entries.push(entry);
            Ok::<_, Error>(ControlFlow::Continue(()))
        })?;
        // The limit may have admitted only one entry, and callers queue many such results.
        entries.shrink_to(2 * entries.len());
        Ok(entries)
    })
}

/// Selects the entries that raft wants, counted as in the raft crate's `util.rs`, `limit_size`:
/// always the first, then as long as the sum of their protobuf sizes stays within the limit.
#[derive(Debug)]
struct SizeLimit {
    max: u64,
    size: u64,
}

impl SizeLimit {
    fn new(max: Option<u64>) -> Self {
        SizeLimit { max: max.unwrap_or(::raft::NO_LIMIT), size: 0 }
    }

    fn admits(&mut self, entry: &Entry) -> bool {
        if self.max == ::raft::NO_LIMIT {
            return true;
        }
        let first = self.size == 0;
        self.size = self.size.saturating_add(entry::wire_size(entry));
        first || self.size <= self.max
    }
}

impl Storage for GroupStorage {
    /// Fails with [`StartProblem::NeedsDriver`] for a group that may have lost data, so that no
    /// `RawNode` votes on it.
    fn initial_state(&self) -> ::raft::Result<RaftState> {
        if state_fields::fixed_of(self.read()?.state()).forgotten.is_some() {
            return Err(self.cannot_start(StartProblem::NeedsDriver).into());
        }
        if !self.shared.is_driven(self.id()) {
            self.shared.unidentified().insert(self.id());
        }
        Ok(self.raft_state()?)
    }

    /// `Compacted` below the first index. A `high` beyond the last index plus one violates the
    /// caller's contract and returns `Unavailable`. Entries are read immediately.
    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> ::raft::Result<Vec<Entry>> {
        if self.bounds().is_some_and(|bounds| high > bounds.end_index) {
            return Err(StorageError::Unavailable.into());
        }
        self.note_read(high, ReadPurpose::of(&context));
        let entries = self.entries_for(low..high, max_size.into(), context)?;
        Ok(entries.ok_or(StorageError::LogTemporarilyUnavailable)?)
    }

    fn term(&self, idx: u64) -> ::raft::Result<u64> {
        term_in(&*self.read()?, idx)
    }

    #[inline]
    fn first_index(&self) -> ::raft::Result<u64> {
        match self.bounds() {
            Some(bounds) => Ok(bounds.first_index),
            None => self.index_under_lock(GroupContents::first_index),
        }
    }

    #[inline]
    fn last_index(&self) -> ::raft::Result<u64> {
        match self.bounds() {
            Some(bounds) => Ok(bounds.end_index.saturating_sub(1)),
            None => self.index_under_lock(|group| last(group).index),
        }
    }

    /// The newest snapshot stored beside the log, or one made on demand
    /// ([`SnapshotProvider`](crate::raft::SnapshotProvider)). `SnapshotTemporarilyUnavailable`
    /// without a snapshot, with one below `request_index`, or with one from before the member `to`
    /// was added: the application must save one first ([`GroupStorage::checkpoint`]), or its
    /// provider is still making one; raft asks again.
    fn snapshot(&self, request_index: u64, to: u64) -> ::raft::Result<Snapshot> {
        Ok(self.snapshot_for(request_index, to)?.ok_or(StorageError::SnapshotTemporarilyUnavailable)?)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Seek as _, SeekFrom, Write as _};

    use super::*;
    use crate::Options;
    use crate::format::DATA_START;
    use crate::raft::RaftOptions;

    fn entry(index: u64, term: u64) -> Entry {
        let mut e = Entry::default();
        e.index = index;
        e.term = term;
        e.data = vec![7; 100].into();
        e
    }

    /// The fetch thread reads entries for a node that has lost its leadership, or has compacted its
    /// log, since it requested them.
    #[test]
    fn fetching_compacted_or_overwritten_entries_is_not_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let log =
            RaftOptions::new().first_start(true).wal(Options::new().mmap(false)).open(dir.path()).unwrap();
        let group = log.create_group(1, ConfState::default()).unwrap();
        let append = |entries: &[Entry]| {
            let mut batch = log.batch();
            batch.append(1, entries).unwrap();
            log.commit(batch).unwrap();
        };
        append(&(1..=50).map(|index| entry(index, 1)).collect::<Vec<_>>());
        let read = |low| {
            collect_concurrently(&group.group, FetchRange { group: 1, low, high: 51, max_size: None })
                .map(|entries| entries.len())
        };
        assert_eq!(read(41).unwrap(), 10);
        // Another leader replaces the last six entries with one.
        append(&[entry(45, 2)]);
        assert_eq!((read(41).unwrap(), read(46).unwrap()), (5, 0));
        let groups = group.shared.log();
        let mut batch = groups.batch();
        batch.purge(1, Position { index: 42, term: 1 }).unwrap();
        groups.commit(batch).unwrap();
        assert_eq!((read(41).unwrap(), read(43).unwrap()), (0, 3));
        // Corruption is still an error.
        let lsn = group.read().unwrap().lsn(44).unwrap();
        let first = log.wal().segments()[0].first_lsn;
        let mut file = std::fs::File::options().write(true).open(log.wal().file_at(lsn)).unwrap();
        file.seek(SeekFrom::Start(DATA_START + lsn.distance_from(first).unwrap())).unwrap();
        file.write_all(&[0xff; 100]).unwrap();
        read(43).unwrap_err();
        log.remove_group(1).unwrap();
        assert_eq!(read(43).unwrap(), 0);
    }
}
