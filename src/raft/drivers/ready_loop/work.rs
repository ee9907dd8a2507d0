//! The work that a `ReadyLoop` hands to the application, and the calls that take it.

use std::future::poll_fn;
use std::mem::DropGuard;
use std::sync::Arc;
use std::task::{Poll, Waker};

use ::raft::eraftpb::{Entry, EntryType, Message, Snapshot};
use ::raft::{RawNode, ReadState, SoftState};

use super::ReadyLoop;
use super::writer::{Pace, Progress, ReadyWriter};
use crate::raft::{Error, Result, SafeStorage};

/// One piece of work for the application. Do the pieces in the order in which a
/// [`ReadyLoop`] returns them.
///
/// The enum is exhaustive, so that the compiler points out a piece that a loop does not handle.
#[derive(Debug)]
#[must_use = "messages must be sent and committed entries applied"]
pub enum Work {
    /// Send these messages. Everything that they depend on is durable.
    Send(Vec<Message>),

    /// Apply these committed entries, within [`ReadyLoop::apply`]. They include each new leader's
    /// empty entry and the configuration changes, which [`Work::commands`] leaves out.
    ///
    /// The loop has already passed each configuration change among them to raft, and has stored the
    /// result: do not call `RawNode::apply_conf_change`. Raft ignores a change that does not fit,
    /// such as the removal of the last voter, so ask
    /// [`ReadyLoop::change_outcome`] before you act on one.
    ///
    /// The entry that removes this member comes only when the other members no longer need it.
    Apply(Vec<Entry>),

    /// Replace the whole state machine by this snapshot, which is the group's own after a restart,
    /// or else the leader's. If the group [streams](crate::raft::GroupStorage::stream_snapshots)
    /// its snapshots, this one has no data: read it from `GroupStorage::snapshot_source`.
    /// Restore it within [`ReadyLoop::apply`].
    Restore(Snapshot),

    /// Make the state machine durable as of the entry at this index, which is the last one that was
    /// handed out. Then call [`ReadyLoop::checkpoint`], or
    /// [`ReadyLoop::checkpoint_durable`] for a database.
    ///
    /// Without checkpoints the log grows forever, and a member that joins without the group's
    /// initial members cannot catch up. If a checkpoint fails, the loop asks again.
    Checkpoint(u64),

    /// The answers to `RawNode::read_index`. Serve each read once the state machine has applied its
    /// index.
    Reads(Vec<ReadState>),

    /// This member's role has changed, or the leader that it knows.
    Leader(SoftState),
}

impl Work {
    /// The entries of a [`Work::Apply`] that carry a command, that is, the data and context of a
    /// proposal. Any other work has none.
    pub fn commands(&self) -> impl Iterator<Item = &Entry> {
        match self {
            Work::Apply(entries) => commands_among(entries),
            _ => commands_among(&[]),
        }
    }
}

pub(in crate::raft) fn commands_among(entries: &[Entry]) -> impl Iterator<Item = &Entry> {
    entries.iter().filter(|entry| {
        // Entries that raft appends itself have neither data nor context.
        let is_empty = entry.data.is_empty() && entry.context.is_empty();
        entry.get_entry_type() == EntryType::EntryNormal && !is_empty
    })
}

/// Calls `change` on a member's state machine, and stops the member's loop if that fails or panics.
/// The loop would otherwise save a state that lacks work, and send it to other members.
#[inline]
pub(super) fn apply_or_stop<M, T, E>(
    member: &mut M,
    loop_of: impl FnOnce(&mut M) -> &mut ReadyLoop,
    change: impl FnOnce(&mut M) -> Result<T, E>,
) -> Result<T, E> {
    let mut member = DropGuard::new(member, |member| {
        let ready_loop = loop_of(member);
        ready_loop.writer.fail(ready_loop.not_applied(None));
    });
    let outcome = change(&mut member)?;
    DropGuard::dismiss(member);
    Ok(outcome)
}

/// # Taking work
impl ReadyLoop {
    /// Returns the next piece of work, and waits for the disk when nothing else is left to do.
    /// `None` means that raft has nothing ready and that all its writes are durable.
    ///
    /// # Errors
    /// [`Error::Log`] if a read or a write fails; [`Error::EntryTooLarge`]; [`Error::NoSuchGroup`]
    /// after the group was removed; [`Error::OtherRawNode`], [`Error::ReadyTakenElsewhere`],
    /// [`Error::SnapshotNotReceived`], [`Error::NotApplied`].
    pub fn next(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<Option<Work>> {
        self.run(raw, |writer, raw| match write_or_read(writer, raw, Pace::Wait)? {
            Progress::Made => Ok(Progress::Made),
            Progress::None => writer.wait_for_oldest(raw),
        })
    }

    /// Calls `change`, in which your state machine does a [`Work::Apply`] or a [`Work::Restore`].
    ///
    /// The loop does not hand out work twice. So if `change` fails or panics, the loop stops for
    /// good: it hands out no later entry, and saves no snapshot of the incomplete state. Start the
    /// member again, as `docs/recover/ready-loop-failed.md` describes.
    ///
    /// A command that every member rejects, such as an invalid request, is no failure.
    ///
    /// # Errors
    /// [`Error::NotApplied`], with the error of `change` as its cause. Later calls repeat that
    /// error, and do not call `change`.
    #[inline]
    pub fn apply<T, E>(&mut self, change: impl FnOnce() -> Result<T, E>) -> Result<T>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        // After any other error, the work that was handed out is still valid.
        if let Err(earlier @ Error::NotApplied { .. }) = self.writer.check_running() {
            return Err(earlier);
        }
        let outcome = apply_or_stop(self, |ready_loop| ready_loop, |_| change());
        outcome.map_err(|cause| self.not_applied(Some(Arc::from(cause.into()))))
    }

    #[cold]
    fn not_applied(&self, cause: Option<Arc<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::NotApplied { group: self.writer.storage().id(), index: self.writer.applying.handed_out, cause }
    }

    /// Like [`ReadyLoop::next`], but returns `None` instead of waiting for the disk, so raft can
    /// take more messages and proposals during an fsync. Call it again when a write completes:
    /// [`ReadyLoop::set_waker`] says when.
    ///
    /// It still waits for the entries of a follower that has become the only voter. Without a waker
    /// it also waits under backpressure.
    ///
    /// # Errors
    /// As [`ReadyLoop::next`].
    pub fn try_next(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<Option<Work>> {
        self.run(raw, |writer, raw| match writer.complete_oldest(raw)? {
            Progress::Made => Ok(Progress::Made),
            Progress::None => write_or_read(writer, raw, Pace::DoNotWait),
        })
    }

    /// Like [`ReadyLoop::next`], but awaits the disk instead of blocking the thread, with the
    /// exceptions of [`ReadyLoop::try_next`]. It works with any executor, and is cancellation safe.
    ///
    /// In a `select!`, disable its branch while [`ReadyLoop::is_idle`].
    ///
    /// # Errors
    /// As [`ReadyLoop::next`].
    pub async fn next_async(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<Option<Work>> {
        // Without threads, nobody else would flush the log and wake the task.
        if !self.writer.storage().shared().has_threads() {
            return self.next(raw);
        }
        poll_fn(|cx| {
            self.writer.storage().shared().check_opener()?;
            self.wake_on_writes(cx.waker());
            match self.try_next(raw) {
                Ok(None) if !self.is_idle(raw) => {
                    // A read that has just finished wakes only the waker of `set_waker`.
                    if raw.store().has_fetched() {
                        cx.waker().wake_by_ref();
                    }
                    Poll::Pending
                }
                done => Poll::Ready(done),
            }
        })
        .await
    }

    /// Whether the loop has no work and no write in flight, so that only another call of the
    /// `RawNode` or more input can give it some. A tick is work while the loop waits to repeat a
    /// snapshot, or to make or repeat its request for a checkpoint. A background read is work once
    /// it has finished, which wakes the waker of [`ReadyLoop::set_waker`].
    #[must_use]
    pub fn is_idle(&self, raw: &RawNode<SafeStorage>) -> bool {
        let has_timer =
            self.requests.is_unanswered() || self.outgoing.has_transfers() || self.is_restricted();
        if (has_timer || self.requests.is_over_budget()) && self.clock.has_ticks(&raw.raft) {
            return false;
        }
        let has_error = self.writer.has_failed(raw) || self.writer.storage().bounds().is_none();
        self.is_drained && self.writer.is_idle(raw) && !has_error && !raw.store().has_fetched()
    }

    /// Registers a waker that is woken whenever [`ReadyLoop::try_next`] may have new work. It stays
    /// registered.
    ///
    /// From then on, old entries for a lagging member are read on a background thread, so that a
    /// slow read cannot delay the ticks of other groups.
    pub fn set_waker(&mut self, raw: &mut RawNode<SafeStorage>, waker: &Waker) {
        if self.writer.storage().shared().is_here() {
            self.wake_on_writes(waker);
            raw.mut_store().fetch_in_background(waker);
        }
    }

    fn wake_on_writes(&mut self, waker: &Waker) {
        self.writer.persists.set_waker(waker);
        self.saving.iter().chain(&self.writer.incoming.receiving).for_each(|file| file.set_waker(waker));
    }
}

/// Submits the group's next write in a batch of its own, or else reads committed entries.
#[inline(always)]
fn write_or_read(writer: &mut ReadyWriter, raw: &mut RawNode<SafeStorage>, pace: Pace) -> Result<Progress> {
    if writer.look_for_write(raw) && writer.write_alone(raw, pace) == Progress::Made {
        return Ok(Progress::Made);
    }
    writer.read_committed(raw)
}
