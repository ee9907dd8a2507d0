//! Answers that raft survives.
//!
//! Raft 0.7.0 panics at an error of its storage that it has no use for. What it can take depends on what it asks for:
//!
//! | raft asks for | so an error becomes | and raft |
//! |---|---|---|
//! | entries for a member | `LogTemporarilyUnavailable` | sends nothing |
//! | committed entries | none | hands out nothing, or sees no configuration change among them |
//! | a snapshot for a member | `SnapshotTemporarilyUnavailable` | sends nothing |
//! | an index or a term, of a group that was removed | what it was at last | goes on |
//!
//! These answers are not true, so the error is remembered, and whoever entered raft must look for it before anything leaves.

use std::sync::OnceLock;

use ::raft::eraftpb::{Entry, Snapshot};
use ::raft::{GetEntriesContext, RaftState, Storage, StorageError};
use parking_lot::RwLockReadGuard;

use super::error::{Error, Result};
use super::storage::{GroupStorage, last, term_in};
use crate::groups::protocol::Contents;
use crate::util::mutant::mutant;

/// A group as raft's `Storage`, at whose errors raft does not panic: for programs that drive `RawNode` themselves.
///
/// When something cannot be read, or the group was removed, raft gets an answer that lets it do nothing, and the error is kept.
/// Look for it with [`SafeStorage::error`] after each call of `RawNode`. If there is one, the group's node is at its end:
/// use nothing that it returned since, and drop it. All other groups go on.
///
/// A [`Node`](super::Node) does this by itself.
///
/// ```
/// # use raft::eraftpb::ConfState;
/// use raft::{Config, RawNode};
/// use seawall::raft::{RaftOptions, SafeStorage};
///
/// # let dir = tempfile::tempdir()?;
/// # let logger = slog::Logger::root(slog::Discard, slog::o!());
/// let log = RaftOptions::new().node_id(1).open(dir.path())?;
/// let storage = log.create_group(7, ConfState::from((vec![1], vec![])))?;
/// let mut raw = RawNode::new(&Config::new(1), SafeStorage::new(storage), &logger)?;
/// log.remove_group(7)?;
/// drop(raw.campaign()); // would panic with the group itself as its storage
/// assert!(raw.store().error().is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct SafeStorage {
    group: GroupStorage,
    error: OnceLock<Error>,
}

impl SafeStorage {
    /// This group, for a new `RawNode`.
    #[must_use]
    pub fn new(group: GroupStorage) -> SafeStorage {
        SafeStorage { group, error: OnceLock::new() }
    }

    /// The group.
    #[must_use]
    pub fn group(&self) -> &GroupStorage {
        &self.group
    }

    /// The first error that raft did not see. It stays.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.error.get()
    }

    /// Keeps the error, and gives raft this answer.
    fn instead<T>(&self, error: Error, answer: ::raft::Result<T>) -> ::raft::Result<T> {
        self.error.get_or_init(|| error);
        answer
    }

    /// The group, also after its removal. In a process that did not open the log nobody may read it.
    fn read(&self) -> Result<RwLockReadGuard<'_, Contents>> {
        let group = self.group.read_last()?;
        if group.is_gone() {
            self.error.get_or_init(|| Error::NoSuchGroup { group: self.group.id() });
        }
        Ok(group)
    }
}

impl Storage for SafeStorage {
    /// An error is the result of `RawNode::new`.
    fn initial_state(&self) -> ::raft::Result<RaftState> {
        self.group.initial_state()
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> ::raft::Result<Vec<Entry>> {
        // Only for a member can raft do without.
        let for_member = context.can_async();
        let later = || Err(StorageError::LogTemporarilyUnavailable.into());
        match self.group.entries_for(low..high, max_size.into(), context) {
            Ok(Some(entries)) => Ok(entries),
            Ok(None) => later(),
            // It sends a snapshot.
            Err(Error::BelowFirst { .. }) if for_member => Err(StorageError::Compacted.into()),
            Err(e) if for_member => self.instead(e, later()),
            Err(e) => mutant!(self.instead(e, Ok(Vec::new())), ErrorToRaft => Err(e.into())),
        }
    }

    fn term(&self, idx: u64) -> ::raft::Result<u64> {
        term_in(&*self.read()?, idx)
    }

    fn first_index(&self) -> ::raft::Result<u64> {
        Ok(self.read()?.first_index())
    }

    fn last_index(&self) -> ::raft::Result<u64> {
        Ok(last(&*self.read()?).index)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> ::raft::Result<Snapshot> {
        let later = || Err(StorageError::SnapshotTemporarilyUnavailable.into());
        match self.group.snapshot_for(request_index, to) {
            Ok(Some(snapshot)) => Ok(snapshot),
            Ok(None) => later(),
            Err(e) => self.instead(e, later()),
        }
    }
}
