//! `ReadyLoop`: handles the Readys of a `RawNode` that the application owns.
//!
//! ```text
//!   the application ── step, propose, campaign ──> ReadyLoop ── checked input ──> RawNode
//!          ^                                        │  │  ^                          │
//!          └─ Work: Send, Apply, Restore, Checkpoint┘  │  └───────── Ready ──────────┘
//!                                                      └──> RaftLog
//! ```
//!
//! | module | job |
//! |---|---|
//! | `start` | starts raft at the state machine's position |
//! | `input` | checks messages, proposals and elections, and passes them to raft |
//! | `work` | hands out the work |
//! | `lost_data` | keeps a member that has lost data out of elections until it has caught up |
//! | `writer` | writes each Ready, and queues the work that it releases |
//! | `many_groups` | runs the loops of many groups with one sync |
//! | `members` | applies and stores configuration changes, for members that join and leave too |
//! | `snapshots` | sends a leader's snapshots again if they are lost, and installs them |
//! | `checkpoint_requests`, `checkpoints` | asks for checkpoints, and saves them |
//! | `for_node` | the calls that a `Node` needs besides the public ones |
//! | `clock`, `guards` | counts raft's ticks; lists what makes raft panic |

// Rustdoc shows the methods in the order of their modules.
pub(super) mod start;

pub(super) mod input;
pub(super) mod work;

mod checkpoint_requests;
mod checkpoints;
mod clock;
mod for_node;
pub(super) mod guards;
pub(super) mod lost_data;
mod many_groups;
pub(super) mod members;
pub(super) mod snapshots;
pub(super) mod writer;

use std::fmt;
use std::sync::Arc;

use ::raft::RawNode;
use ::raft::eraftpb::{Entry, EntryType, MessageType};

use self::checkpoint_requests::CheckpointRequests;
use self::clock::Clock;
use self::input::snapshot_request::SnapshotRequest;
use self::snapshots::outgoing::{Compaction, Outgoing};
use self::writer::pending_writes::size_in_log;
use self::writer::{Progress, ReadyWriter};
use crate::groups::KeyScope;
use crate::raft::store::raft_shared::Drive;
use crate::raft::store::snapshot_thread::PendingFile;
use crate::raft::store::storage::Face;
use crate::raft::{Error, Result, SafeStorage};

pub use self::input::refusal::Refusal;
pub use self::many_groups::{GroupFailure, GroupHandler};
pub use self::members::ChangeOutcome;
pub use self::work::Work;

/// The Ready loop for one `RawNode`, which stays yours.
///
/// Most programs need only these calls. [The crate's front page](crate) has an example, and the
/// manual (`docs/start/raft-storage.md`) a complete program.
///
/// 1. [`ReadyLoop::start`] starts raft with a [configuration](ReadyLoop::config).
/// 2. [`ReadyLoop::step`], [`ReadyLoop::propose`], [`ReadyLoop::propose_conf_change`] and
///    [`ReadyLoop::campaign`] give raft its input, and refuse what it would drop silently or panic
///    at. Call `tick` and the rest on the `RawNode`, except for `ready`, `advance` and
///    `apply_conf_change`, which you must not call.
/// 3. After any input, call [`ReadyLoop::next`] until it returns `None`, and do each [`Work`].
///    Change the state machine within [`ReadyLoop::apply`].
/// 4. [`ReadyLoop::checkpoint`] answers a [`Work::Checkpoint`].
///
/// | task | calls |
/// |---|---|
/// | [take work without waiting for the disk](#taking-work) | [`try_next`](Self::try_next), [`set_waker`](Self::set_waker), [`next_async`](Self::next_async) |
/// | [run many groups with one fsync](#many-groups) | [`run_all`](Self::run_all) |
/// | use a database as the state machine | [`start_durable`](Self::start_durable), [`checkpoint_durable`](Self::checkpoint_durable) |
/// | stream snapshots that do not fit into memory | [`snapshot_sink`](Self::snapshot_sink), [`step_snapshot`](Self::step_snapshot) |
/// | store keys with the next write | [`put`](Self::put), [`delete`](Self::delete) |
///
/// The loop stores entries, HardState, members and snapshots with one fsync for each Ready that
/// needs one, and holds each message back until its writes are durable. It asks for checkpoints,
/// and starts the log's [purge thread](crate::raft::RaftOptions::purge_in_background), so the log
/// does not grow forever.
///
/// An error from [`ReadyLoop::next`] or its variants is final: the loop releases nothing more, and
/// returns that error from then on. Drop it with its `RawNode`, remove the cause, and start both
/// again. Other groups are not affected, unless the log is poisoned.
pub struct ReadyLoop {
    pub(in crate::raft) writer: ReadyWriter,
    /// Whether the last call found no work. After any work, a checkpoint may be due.
    is_drained: bool,
    clock: Clock,
    outgoing: Outgoing,
    requests: CheckpointRequests,
    snapshot_request: SnapshotRequest,
    /// The compactions of the checkpoints that another thread has yet to save, oldest first.
    unsaved: Vec<Compaction>,
    /// The checkpoint that [`ReadyLoop::run_all`] has given to the log's snapshot thread.
    saving: Option<PendingFile>,
    /// A compaction that has left entries for the receiver of a snapshot.
    deferred: Option<Compaction>,
    _answers_from_memory: Arc<()>,
    /// The exclusive right to drive the group. Declared last so that it is released last.
    drive: Arc<Drive>,
}

impl fmt::Debug for ReadyLoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadyLoop")
            .field("group", &self.writer.storage().id())
            .field("applied", &self.applied())
            .finish_non_exhaustive()
    }
}

// Finding work.
impl ReadyLoop {
    /// Completes the writes that are durable. Returns whether there is more to write.
    fn prepare_write(&mut self, raw: &mut RawNode<SafeStorage>) -> bool {
        if let Err(e) = self.complete_writes(raw) {
            self.writer.fail(e);
            return false;
        }
        self.writer.look_for_write(raw)
    }

    #[inline(always)]
    fn complete_writes(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<()> {
        if self.must_prepare(raw) {
            self.prepare(raw)?;
        }
        while self.writer.complete_oldest(raw)? == Progress::Made {}
        Ok(())
    }

    /// Hands out the next work, if [`ReadyLoop::find_work`] finds any.
    fn run(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        make_progress: impl FnMut(&mut ReadyWriter, &mut RawNode<SafeStorage>) -> Result<Progress>,
    ) -> Result<Option<Work>> {
        match self.find_work(raw, make_progress) {
            Ok(has_work) => self.is_drained = !has_work,
            Err(e) => return Err(self.writer.fail(e)),
        }
        debug_assert!(self.clock.is_current(&raw.raft));
        if self.is_drained {
            return Ok(None);
        }
        self.note_oldest_work(raw);
        Ok(self.writer.pop_work())
    }

    /// Calls `make_progress` until there is work, or until it makes none. Returns whether
    /// there is work.
    fn find_work(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        mut make_progress: impl FnMut(&mut ReadyWriter, &mut RawNode<SafeStorage>) -> Result<Progress>,
    ) -> Result<bool> {
        if self.must_prepare(raw) {
            self.prepare(raw)?;
        }
        loop {
            self.writer.store_state()?;
            if !self.writer.has_work() && self.writer.face == Face::ReadyLoop {
                self.request_checkpoint(raw)?;
            }
            if self.writer.may_pop_work() {
                return Ok(true);
            }
            if make_progress(&mut self.writer, raw)? == Progress::None {
                self.writer.persists.end_turn();
                return self.writer.check(raw).map(|()| false);
            }
            self.clock.skip(&raw.raft);
            self.writer.check(raw)?;
        }
    }

    /// Whether [`ReadyLoop::prepare`] would fail or do anything. The loop is called about five
    /// times for each Ready, so this only reads flags.
    #[inline(always)]
    fn must_prepare(&self, raw: &RawNode<SafeStorage>) -> bool {
        let storage = self.writer.storage();
        storage.bounds().is_none()
            || !self.drives(raw)
            || self.writer.has_failed(raw)
            || storage.shared().wal().has_stopped()
            || raw.store().may_have_fetched()
            || !self.clock.is_current(&raw.raft)
            || self.snapshot_request.exists(&raw.raft)
            || raw.snap().is_some()
            || self.outgoing.has_transfers()
            || self.is_restricted()
    }

    /// Whether the member has lost data, or waits for the confirmation of its removal.
    #[inline]
    fn is_restricted(&self) -> bool {
        self.writer.lost.is_marked() || self.writer.members.removal.unconfirmed().is_some()
    }

    /// Checks the `RawNode` and the log, tells raft about entries that were fetched, and acts on
    /// the ticks since the last call.
    #[cold]
    fn prepare(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<()> {
        self.check(raw)?;
        let storage = self.writer.storage();
        // A batch finds its group by id, which may belong to a new group by now.
        if storage.bounds().is_none() {
            return Err(Error::NoSuchGroup { group: storage.id() });
        }
        let wal = storage.shared().wal();
        // Another group's write may have poisoned the log. A leader would keep sending heartbeats
        // without ever committing again.
        if wal.has_stopped() {
            return Err(wal.poisoned().unwrap_or(crate::Error::Closed).into());
        }
        if raw.store().may_have_fetched() {
            SafeStorage::deliver_fetched(raw)?;
        }
        let ticks = self.clock.take_ticks(&raw.raft);
        if self.writer.lost.is_marked() {
            self.abstain(raw);
            self.writer.lost.review(&mut raw.raft, &self.writer.applying, ticks);
        }
        if self.writer.members.removal.unconfirmed().is_some() {
            self.writer.review_removal(raw, ticks);
        }
        self.snapshot_request.review(&mut raw.raft);
        if raw.snap().is_some() {
            // No vote request could be sent, so an election would only raise the term.
            raw.raft.election_elapsed = 0;
        }
        self.clock.skip(&raw.raft);
        if ticks > 0 || self.outgoing.has_transfers() {
            self.requests.advance(ticks);
            self.outgoing.advance(raw, ticks, self.requests.interval());
        }
        // Raft may have read from its storage.
        self.writer.check(raw)
    }

    #[inline]
    fn drives(&self, raw: &RawNode<SafeStorage>) -> bool {
        raw.store().group().as_group().is_same(self.writer.storage().as_group())
    }

    #[inline]
    fn check(&self, raw: &RawNode<SafeStorage>) -> Result<()> {
        let storage = self.writer.storage();
        storage.shared().check_opener()?;
        if !self.drives(raw) {
            return Err(Error::OtherRawNode { group: storage.id() });
        }
        self.writer.check(raw)
    }

    /// Records that the oldest work is about to be handed out.
    #[inline(always)]
    fn note_oldest_work(&mut self, raw: &mut RawNode<SafeStorage>) {
        let saves_checkpoints = self.writer.face == Face::ReadyLoop;
        let Some(work) = self.writer.oldest_work() else { return };
        match work {
            Work::Send(messages) => {
                for message in messages.iter_mut().filter(|m| m.get_msg_type() == MessageType::MsgSnapshot) {
                    self.outgoing.send(&mut raw.raft, message);
                }
            }
            Work::Apply(entries) => {
                let bytes = entries.iter().map(size_in_log).sum();
                self.requests.count(bytes);
                self.outgoing.transfers.count(bytes);
                if let Some(&Entry { index, .. }) = entries.last() {
                    self.note_handed_out(raw, index);
                }
            }
            Work::Restore(snapshot) => {
                let index = snapshot.get_metadata().index;
                self.requests.note_checkpoint(index);
                self.requests.note_snapshot_size(snapshot.data.len());
                if snapshot.data.is_empty() && saves_checkpoints {
                    self.requests.measure_snapshot_file(self.writer.storage());
                }
                self.note_handed_out(raw, index);
            }
            Work::Checkpoint(index) if saves_checkpoints => self.requests.note_request(&raw.raft, *index),
            Work::Checkpoint(_) | Work::Reads(_) | Work::Leader(_) => {}
        }
    }

    #[inline(always)]
    fn note_handed_out(&mut self, raw: &mut RawNode<SafeStorage>, index: u64) {
        self.writer.applying.handed_out = index;
        if self.writer.lost.is_marked() {
            self.writer.lost.begin_apply(raw.store().group());
        }
        self.writer.storage().as_group().note_committed(index);
        if self.writer.face == Face::ReadyLoop {
            self.writer.note_applied(raw, index);
        }
    }

    /// Queues the request for a checkpoint if one is due.
    #[inline(always)]
    fn request_checkpoint(&mut self, raw: &RawNode<SafeStorage>) -> Result<()> {
        if !self.unsaved.is_empty() || self.deferred.is_some() {
            self.compact_if_due(raw)?;
        }
        let members_index = self.writer.members.newest_index();
        if !self.requests.may_be_due(&raw.raft, members_index) || self.must_delay_checkpoint() {
            return Ok(());
        }
        if self.requests.take_due(
            &raw.raft,
            self.applied(),
            members_index,
            self.writer.install.is_in_database(),
        )? {
            self.writer.queue_checkpoint();
        }
        Ok(())
    }
}

/// # Applying entries, and storing keys
impl ReadyLoop {
    /// The index of the last entry or snapshot that was handed out. A state machine that applies
    /// its work at once is at this index.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.writer.applying.applied
    }

    /// What a configuration change in a [`Work::Apply`] has done. The answer is the same on every
    /// member, and when the entry is applied again after a restart. Ask before you take further
    /// work.
    ///
    /// `None` if the entry is no configuration change. In a replay, the outcome is also unknown for
    /// a change that a later one has replaced while no `ReadyLoop` drove the group,
    /// and for one that a hundred others have followed without a checkpoint.
    #[must_use]
    pub fn change_outcome(&self, entry: &Entry) -> Option<ChangeOutcome> {
        if entry.get_entry_type() == EntryType::EntryNormal || entry.index > self.applied() {
            return None;
        }
        self.writer.members.outcome(entry.index)
    }

    /// Adds a key (`docs/log/keys.md`) to the loop's next write, atomically with the entries and
    /// the HardState in that write if one batch holds them all, and otherwise before them. If raft
    /// has nothing to write at the loop's next call, the keys are written alone.
    /// [`RaftLog::get`](crate::raft::RaftLog::get) sees them from then on.
    ///
    /// A key costs no sync. It is durable no later than any entry, vote or checkpoint that is
    /// begun after this call, or once you have taken the loop's work and called
    /// [`RaftLog::sync`](crate::raft::RaftLog::sync). Under backpressure, a drop waits for it.
    ///
    /// # Errors
    /// As [`WriteBatch::put`](crate::raft::WriteBatch::put), and
    /// [`BatchTooLarge`](crate::Error::BatchTooLarge) if the keys that wait for the next write
    /// would no longer fit into one batch. The loop continues. If the log's keys together exceed
    /// their limit, or the key's group is removed before the write, the loop fails.
    pub fn put(&mut self, scope: impl Into<KeyScope>, key: &[u8], value: &[u8]) -> Result<()> {
        self.writer.add_key(scope.into(), key, Some(value))
    }

    /// Like [`ReadyLoop::put`], but deletes the key, which need not exist.
    ///
    /// # Errors
    /// As [`ReadyLoop::put`].
    pub fn delete(&mut self, scope: impl Into<KeyScope>, key: &[u8]) -> Result<()> {
        self.writer.add_key(scope.into(), key, None)
    }
}
