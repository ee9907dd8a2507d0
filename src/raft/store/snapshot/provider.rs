//! Provides snapshots for lagging members, from a stored file or on demand from the application.
//!
//! A state machine with its own durable storage needs no snapshot file, because it already is a
//! snapshot. Its content is needed only when a member lacks compacted entries, so the log requests
//! it then:
//!
//! ```text
//!   raft ── Storage::snapshot(request_index, to) ──> SnapshotProvider::provide(request)
//!                                                        ├── BeingMade: raft asks again later
//!                                                        └── Snapshot(index, data): metadata to raft,
//!                                                            data streamed to the member
//! ```
//!
//! Raft asks its storage for a snapshot while it builds a message. If the group streams its
//! snapshots, the message gets only the metadata, and the data is parked here until the sender
//! takes it. At most one snapshot is parked per receiver.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ::raft::eraftpb::ConfState;
use parking_lot::{Mutex, RwLock};

use super::SnapshotSource;
use crate::groups::Position;
use crate::raft::store::state::SnapshotPolicy;

/// Creates snapshots on demand for a state machine with its own durable storage.
///
/// Set with [`RaftOptions::snapshots_on_demand`](crate::raft::RaftOptions::snapshots_on_demand) for
/// all groups of a log, or with
/// [`GroupStorage::set_snapshot_provider`](crate::raft::GroupStorage::set_snapshot_provider) for
/// one.
///
/// # Example
///
/// A node whose state machine is a database. The manual has the rules
/// (`docs/embed/node.md`), and an example for a `ReadyLoop` (`docs/embed/database.md`).
///
/// ```
/// use std::sync::{Arc, Mutex};
/// use std::time::Duration;
///
/// use raft::eraftpb::ConfState;
/// use seawall::raft::{Apply, Node, NodeConfig, Provided, RaftOptions, SnapshotData, SnapshotProvider, SnapshotRequest};
///
/// /// A stand-in for a database. Each update represents one transaction.
/// #[derive(Clone, Default)]
/// struct Database {
///     at: (u64, u64),
///     members: ConfState,
///     lines: Vec<String>,
/// }
///
/// /// Creates a snapshot when a member needs one. A real provider reads the database in a
/// /// transaction on another thread, and returns `Provided::BeingMade` until that finishes.
/// struct Snapshots(Arc<Mutex<Database>>);
///
/// impl SnapshotProvider for Snapshots {
///     fn provide(&self, request: &SnapshotRequest) -> Provided {
///         let Ok(database) = self.0.lock() else { return Provided::BeingMade };
///         if database.at.0 > request.at_most {
///             return Provided::BeingMade;                   // a `Node` must first store it as durable
///         }
///         Provided::Snapshot {
///             index: database.at.0,
///             data: SnapshotData::from_bytes(database.lines.join("\n").into_bytes()),
///         }
///     }
/// }
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let dir = dir.path();
/// let database = Arc::new(Mutex::new(Database::default()));
/// let log = RaftOptions::new()
///     .first_start(true)
///     .snapshots_on_demand(Arc::new(Snapshots(Arc::clone(&database))))
///     .open(dir)?;
/// let members = ConfState::from((vec![1], vec![]));
/// let storage = log.create_group(7, members.clone())?;
/// database.lock().unwrap().members = members;
///
/// let Database { at, members, .. } = database.lock().unwrap().clone();
/// let mut node = Node::new(NodeConfig::new(1).state_machine(at.0, at.1, members), storage)?;
/// node.campaign()?;
/// let mut proposed = 0;
/// while database.lock().unwrap().lines.len() < 100 {
///     let out = node.wait_durable()?;
///     for apply in out.apply {
///         let mut transaction = database.lock().unwrap();
///         match &apply {
///             Apply::Entries(_) => {
///                 let text = |data: &[u8]| String::from_utf8_lossy(data).into_owned();
///                 transaction.lines.extend(apply.commands().map(|entry| text(&entry.data)));
///             }
///             Apply::Snapshot(snapshot) => {
///                 let text = String::from_utf8(snapshot.data()?)?;
///                 transaction.lines = text.lines().map(str::to_owned).collect();
///                 transaction.members = snapshot.conf_state().clone();
///             }
///         }
///         transaction.at = apply.last();
///         drop(transaction);                                // committed, and synced
///         node.report_durably_applied(apply.last().0)?;
///     }
///     let applied = node.status().applied;
///     node.compact(applied.saturating_sub(10))?;            // keep a few entries for lagging members
///     if node.is_leader() && proposed < 100 {
///         let _outcome = node.propose(format!("line {proposed}").into_bytes(), Duration::from_secs(5))?;
///         proposed += 1;
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait SnapshotProvider: Send + Sync {
    /// A snapshot for the member `request.to`.
    ///
    /// Called repeatedly while the member waits (about once per heartbeat), on the thread that
    /// drives the group, so it must not block. Do slow work on another thread, and return
    /// [`Provided::BeingMade`] until it is done.
    fn provide(&self, request: &SnapshotRequest) -> Provided;
}

/// The requirements for an on-demand snapshot.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct SnapshotRequest {
    /// The group.
    pub group: u64,
    /// The member that needs the snapshot.
    pub to: u64,
    /// The lowest acceptable index. A snapshot outside the acceptable range is dropped, and raft
    /// asks again.
    pub at_least: u64,
    /// The highest acceptable index: the durably applied index recorded in the log
    /// ([`WriteBatch::set_durably_applied`](crate::raft::WriteBatch::set_durably_applied)). While a
    /// member waits, a [`Node`](crate::raft::Node) records new progress even if it has nothing else
    /// to write. Under a [`ReadyLoop`](crate::raft::ReadyLoop) it is the commit index, so the
    /// database is never beyond it.
    pub at_most: u64,
    /// The group's configuration, which is the same at every acceptable index.
    pub conf_state: ConfState,
}

/// The answer of a [`SnapshotProvider`].
#[derive(Debug)]
pub enum Provided {
    /// The snapshot.
    Snapshot {
        /// The index of the last entry that the snapshot covers.
        index: u64,
        /// Its content.
        data: SnapshotData,
    },
    /// The snapshot is not ready yet. Raft is told `SnapshotTemporarilyUnavailable` and asks again.
    BeingMade,
}

/// The content of a snapshot, of any size, to be read once from beginning to end.
pub struct SnapshotData {
    len: u64,
    read: u64,
    source: Source,
    progress: Arc<DataProgress>,
    /// `Providers::activity`, once the application has taken the data.
    activity: Option<Arc<AtomicU64>>,
}

/// The progress of a snapshot's data, as far as its sender can see.
#[derive(Debug, Default)]
pub(in crate::raft) struct DataProgress {
    pub(in crate::raft) bytes: AtomicU64,
    /// The transport has dropped the data before its end.
    pub(in crate::raft) is_aborted: AtomicBool,
    pub(in crate::raft) is_unreadable: AtomicBool,
    /// The sender no longer leads.
    pub(in crate::raft) is_obsolete: AtomicBool,
}

enum Source {
    File(Box<SnapshotSource>),
    /// Never locked: the mutex lets a node that holds this reader, which need not be `Sync`, be
    /// shared between threads.
    Program(Mutex<Box<dyn Read + Send>>),
    /// The same, and its end is the end of the data.
    Unbounded(Mutex<Box<dyn Read + Send>>),
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotData")
            .field("len", &self.len)
            .field("read", &self.read)
            .finish_non_exhaustive()
    }
}

impl SnapshotData {
    /// `len` bytes from this source. If the source ends earlier, reading fails with
    /// `UnexpectedEof`; what follows them is not read.
    pub fn new(len: u64, source: impl Read + Send + 'static) -> Self {
        SnapshotData::of(len, Source::Program(Mutex::new(Box::new(source))))
    }

    fn of(len: u64, source: Source) -> Self {
        SnapshotData { len, read: 0, source, progress: Arc::default(), activity: None }
    }

    /// The [length](SnapshotData::len) of data whose end has not been read yet.
    #[doc(hidden)]
    pub const UNKNOWN_LENGTH: u64 = u64::MAX;

    /// All bytes up to the end of this source.
    #[doc(hidden)]
    pub fn of_unknown_length(source: impl Read + Send + 'static) -> Self {
        SnapshotData::of(SnapshotData::UNKNOWN_LENGTH, Source::Unbounded(Mutex::new(Box::new(source))))
    }

    /// Wraps in-memory data.
    #[must_use]
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        SnapshotData::new(bytes.len() as u64, io::Cursor::new(bytes))
    }

    pub(crate) fn from_file(source: SnapshotSource) -> Self {
        SnapshotData::of(source.len(), Source::File(Box::new(source)))
    }

    /// Shows how far the data has been read, also after it was dropped.
    pub(in crate::raft) fn progress(&self) -> &Arc<DataProgress> {
        &self.progress
    }

    /// The index at which the snapshot was saved, if it comes from a file.
    pub(crate) fn file_index(&self) -> Option<u64> {
        match &self.source {
            Source::File(source) => Some(source.index()),
            Source::Program(_) | Source::Unbounded(_) => None,
        }
    }

    /// Its length in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether it has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes left to read.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.len - self.read
    }

    /// Reads everything that is left.
    ///
    /// # Errors
    /// Those of the source.
    pub fn read_rest(&mut self) -> io::Result<Vec<u8>> {
        let mut data = Vec::new();
        self.read_to_end(&mut data)?;
        Ok(data)
    }
}

impl Read for SnapshotData {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let outcome = self.read_source(buf);
        match &outcome {
            Ok(0) => {}
            Ok(_) => {
                self.progress.bytes.store(self.read, Ordering::Relaxed);
                if let Some(activity) = &self.activity {
                    activity.fetch_add(1, Ordering::Relaxed);
                }
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => self.progress.is_unreadable.store(true, Ordering::Relaxed),
        }
        outcome
    }
}

impl SnapshotData {
    fn read_source(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let wanted = usize::try_from(self.remaining()).unwrap_or(usize::MAX).min(buf.len());
        let buf = buf.get_mut(..wanted).unwrap_or_default();
        let n = match &mut self.source {
            // Read even with an empty buffer, so that the trailer is verified at the end.
            Source::File(source) => source.read(buf)?,
            Source::Program(_) | Source::Unbounded(_) if buf.is_empty() => 0,
            Source::Unbounded(source) => {
                let n = source.get_mut().read(buf)?;
                if n == 0 {
                    self.len = self.read;
                }
                n
            }
            Source::Program(source) => match source.get_mut().read(buf)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => n,
            },
        };
        self.read += n as u64;
        Ok(n)
    }
}

/// A driver's view of the data that waits for its sender.
pub(in crate::raft) struct Parked {
    pub(in crate::raft) len: u64,
    pub(in crate::raft) progress: Arc<DataProgress>,
}

/// The snapshot providers of all groups in a log, and the data of outgoing snapshots, which is
/// parked here until the sender takes it.
pub(crate) struct Providers {
    /// The snapshot policy for new groups.
    policy: SnapshotPolicy,
    /// The default provider, for groups without a provider of their own.
    provider: Option<Arc<dyn SnapshotProvider>>,
    providers: RwLock<HashMap<u64, Arc<dyn SnapshotProvider>>>,
    /// For each group that streams its snapshots, the data that the sender has yet to take, by the
    /// receiver's id.
    streaming: Mutex<HashMap<u64, HashMap<u64, Waiting>>>,
    /// Grows whenever the application takes or reads a stream of any group.
    activity: Arc<AtomicU64>,
}

/// The data of a snapshot whose message was built but not yet sent.
struct Waiting {
    at: Position,
    data: SnapshotData,
}

impl std::fmt::Debug for Providers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Providers").finish_non_exhaustive()
    }
}

impl Providers {
    pub(crate) fn new(policy: SnapshotPolicy, provider: Option<Arc<dyn SnapshotProvider>>) -> Providers {
        Providers {
            policy,
            provider,
            providers: RwLock::default(),
            streaming: Mutex::default(),
            activity: Arc::default(),
        }
    }

    /// The snapshot policy for new groups.
    pub(crate) fn policy(&self) -> SnapshotPolicy {
        self.policy
    }

    pub(crate) fn set_provider(&self, group: u64, provider: Arc<dyn SnapshotProvider>) {
        self.providers.write().insert(group, provider);
    }

    pub(crate) fn provider(&self, group: u64) -> Option<Arc<dyn SnapshotProvider>> {
        self.providers.read().get(&group).or(self.provider.as_ref()).map(Arc::clone)
    }

    /// Enables streaming: this group's snapshot messages no longer carry data.
    pub(crate) fn stream(&self, group: u64) {
        self.streaming.lock().entry(group).or_default();
    }

    /// Disables streaming for the group, and drops the snapshot data that its sender has not taken.
    pub(crate) fn stop(&self, group: u64) {
        self.streaming.lock().remove(&group);
    }

    pub(crate) fn streams(&self, group: u64) -> bool {
        self.streaming.lock().contains_key(&group)
    }

    /// Stores a snapshot's data until the sender of the snapshot message calls `take`. Returns the
    /// data instead if the group does not stream its snapshots.
    pub(crate) fn put(&self, group: u64, to: u64, at: Position, data: SnapshotData) -> Option<SnapshotData> {
        match self.streaming.lock().get_mut(&group) {
            Some(waiting) => {
                waiting.insert(to, Waiting { at, data });
                None
            }
            None => Some(data),
        }
    }

    /// The data that waits for the sender of a snapshot to this member.
    pub(in crate::raft) fn parked(&self, group: u64, to: u64) -> Option<Parked> {
        let streaming = self.streaming.lock();
        let data = &streaming.get(&group)?.get(&to)?.data;
        Some(Parked { len: data.len(), progress: Arc::clone(data.progress()) })
    }

    pub(crate) fn take(&self, group: u64, to: u64, at: Position) -> Option<SnapshotData> {
        let mut streaming = self.streaming.lock();
        let by_receiver = streaming.get_mut(&group)?;
        let waiting = by_receiver.remove(&to)?;
        // Most groups send snapshots only once, when they are founded.
        by_receiver.shrink_to_fit();
        drop(streaming);
        if waiting.at != at {
            return None;
        }
        self.activity.fetch_add(1, Ordering::Relaxed);
        Some(SnapshotData { activity: Some(Arc::clone(&self.activity)), ..waiting.data })
    }

    /// A number that grows while the application's senders make progress with any stream.
    pub(in crate::raft) fn sender_activity(&self) -> u64 {
        self.activity.load(Ordering::Relaxed)
    }
}
