//! Runs the loops of many groups on one thread, in rounds that share one sync.
//!
//! ```text
//!   ┌─> submit all Readys in one batch ──> hand out the work ──> flush the transport ──> sync ─┐
//!   └──────────────────────────── the groups that may have more to do ─────────────────────────┘
//! ```
//!
//! **Invariants.**
//!
//! * Nothing polls a ticket between the submit and the wait, because a poll would hand the sync to
//!   the log's thread, at the cost of two context switches.
//! * A leader's appends leave before its sync begins, so the members sync at the same time.
//! * In a log with threads, no snapshot file is written on the caller's thread.

use std::ops::DerefMut;
use std::task::Poll;

use ::raft::RawNode;

use super::work::apply_or_stop;
use super::writer::{Pace, Progress, batching};
use super::{ReadyLoop, Work};
use crate::Flush;
use crate::raft::store::safe_storage::CommittedReads;
use crate::raft::store::snapshot_thread::{Job, Outcome, PendingFile};
use crate::raft::{Error, Result, SafeStorage};

/// The application's side of [`ReadyLoop::run_all`]. Implement it for the type that has what all
/// groups share, such as the transport. The manual (`docs/embed/many-groups.md`) has an example.
pub trait GroupHandler {
    /// Your type for one group, which has its loop, its `RawNode` and its state machine.
    type Member;

    /// The error of [`GroupHandler::handle`].
    type Error;

    /// The member's loop and its `RawNode`.
    fn parts(member: &mut Self::Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>);

    /// Does one piece of a member's work. It gets a [`Work::Checkpoint`] only if
    /// [`GroupHandler::snapshot`] has returned `None`.
    ///
    /// # Errors
    /// The member gets no more work in this call, which returns [`GroupFailure::Handler`]. After a
    /// [`Work::Apply`] or a [`Work::Restore`], its loop stops for good.
    fn handle(&mut self, member: &mut Self::Member, work: Work) -> Result<(), Self::Error>;

    /// The member's state for a checkpoint, as of the last work that it was given. The log saves it
    /// in the background, and the loop then compacts.
    ///
    /// Return `None` to get the [`Work::Checkpoint`] instead: for a database, a streamed snapshot,
    /// or a state machine on another thread.
    fn snapshot(&mut self, member: &mut Self::Member) -> Option<Vec<u8>>;

    /// Sends the messages that [`GroupHandler::handle`] has buffered, if it buffers any. It is
    /// called after the messages of each round, before the wait for the disk.
    fn flush(&mut self) {}
}

/// The failure of one group in [`ReadyLoop::run_all`]. `E` is [`GroupHandler::Error`].
#[derive(Debug, thiserror::Error)]
pub enum GroupFailure<E> {
    /// The group's loop has stopped for good, as after an error of [`ReadyLoop::next`].
    #[error("the loop of group {group} has stopped: {error}")]
    Stopped {
        /// The group.
        group: u64,
        /// The cause.
        error: Error,
    },

    /// A checkpoint was not saved. The loop continues, and asks again.
    #[error("a checkpoint of group {group} has failed, and will be repeated: {error}")]
    Checkpoint {
        /// The group.
        group: u64,
        /// The cause.
        error: Error,
    },

    /// [`GroupHandler::handle`] has failed. If that work was for the state machine, the loop has
    /// stopped with [`Error::NotApplied`]. Otherwise it continues with the next piece.
    #[error("the handler has failed for group {group}: {error}")]
    Handler {
        /// The group.
        group: u64,
        /// The handler's error.
        error: E,
    },
}

/// One call of [`ReadyLoop::run_all`].
struct Run<'h, H: GroupHandler> {
    handler: &'h mut H,
    keep: u64,
    failures: Vec<GroupFailure<H::Error>>,
    has_unflushed_messages: bool,
}

/// A member that takes part in the next round.
struct Active<M> {
    member: M,
    state: State,
}

/// The effect of the present round on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unchanged,
    Changed,
    Failed,
}

/// # Many groups
impl ReadyLoop {
    /// Does the work of many groups, whose Readys share one batch and one fsync. Pass every member
    /// that has had a tick, a message or any other input, or whose waker was woken. A member is a
    /// `&mut` or a guard, such as that of a `RefCell`, so a server can look up just these by id.
    ///
    /// The call syncs on the caller's thread, and returns when all Readys are durable and their
    /// work is done. It does not wait for a loop that has a [waker](ReadyLoop::set_waker), with the
    /// exceptions of [`ReadyLoop::try_next`].
    ///
    /// Nor does it wait for snapshot files. A thread of the log writes those of the checkpoints,
    /// and those that leaders have sent. The group's first call after that compacts its log, up to
    /// `keep` entries before the checkpoint, or installs the snapshot. Dropping a loop waits for a
    /// file that is being written. A log without threads writes the files within the call.
    ///
    /// Returns the groups that have failed. They do not keep the others from running.
    #[must_use = "a group may have stopped"]
    pub fn run_all<H: GroupHandler>(
        handler: &mut H,
        members: impl IntoIterator<Item = impl DerefMut<Target = H::Member>>,
        keep: u64,
    ) -> Vec<GroupFailure<H::Error>> {
        ReadyLoop::run_rounds(handler, members, keep, Pace::Wait)
    }

    /// Like [`ReadyLoop::run_all`]. With [`Pace::DoNotWait`], it leaves every sync to the log.
    pub(in crate::raft) fn run_rounds<H: GroupHandler>(
        handler: &mut H,
        members: impl IntoIterator<Item = impl DerefMut<Target = H::Member>>,
        keep: u64,
        pace: Pace,
    ) -> Vec<GroupFailure<H::Error>> {
        let mut run = Run { handler, keep, failures: Vec::new(), has_unflushed_messages: false };
        let mut active: Vec<_> =
            members.into_iter().map(|member| Active { member, state: State::Unchanged }).collect();
        let mut saving = Vec::new();
        while !active.is_empty() {
            submit::<H>(&mut active, pace);
            for Active { member, state } in &mut active {
                run.hand_out(member, state);
            }
            if std::mem::take(&mut run.has_unflushed_messages) {
                run.handler.flush();
            }
            for Active { mut member, .. } in active.extract_if(.., |active| !finish_round::<H>(active, pace))
            {
                if H::parts(&mut member).0.saving.is_some() {
                    saving.push(member);
                }
            }
        }
        for mut member in saving {
            let (ready_loop, _) = H::parts(&mut member);
            let shared = ready_loop.writer.storage().shared();
            if !shared.has_threads() && shared.is_here() {
                shared.snapshot_thread().run_here();
            }
            run.collect_checkpoint(ready_loop);
        }
        run.failures
    }

    /// Whether a request for a checkpoint has to wait for the log's snapshot thread. That bounds
    /// the memory of the unsaved states.
    pub(super) fn must_delay_checkpoint(&self) -> bool {
        let is_saving = self.saving.as_ref().is_some_and(|file| !file.is_finished());
        is_saving || self.writer.storage().shared().snapshot_thread().is_busy()
    }
}

/// Submits the next write of each member, in one batch.
fn submit<H: GroupHandler>(active: &mut [Active<impl DerefMut<Target = H::Member>>], pace: Pace) {
    let mut flush = if pace == Pace::Wait { Flush::ByCaller } else { Flush::Now };
    let mut ahead = 0;
    let mut writes = Vec::new();
    let count = active.len();
    for (position, Active { member, state }) in active.iter_mut().enumerate() {
        *state = State::Unchanged;
        let (ready_loop, raw) = H::parts(member);
        if !ready_loop.prepare_write(raw) {
            continue;
        }
        if ready_loop.writer.is_async() {
            flush = Flush::Now;
        }
        // A Ready is large, so growing the list step by step would copy a lot.
        writes.reserve(count - position);
        if ready_loop.writer.take(raw, Pace::DoNotWait, CommittedReads::FromMemory, &mut ahead, &mut writes)
            == Progress::Made
        {
            *state = State::Changed;
        }
    }
    batching::submit_all(writes, flush);
}

/// Waits for a member's writes, unless it has a waker. Returns whether it needs another round.
fn finish_round<H: GroupHandler>(active: &mut Active<impl DerefMut<Target = H::Member>>, pace: Pace) -> bool {
    if active.state == State::Failed {
        return false;
    }
    let (ready_loop, raw) = H::parts(&mut active.member);
    let writer = &mut ready_loop.writer;
    if writer.persists.len() > 0 && pace == Pace::Wait && !writer.is_async() {
        if let Err(e) = writer.wait_for_all(raw) {
            // The next round reports it.
            writer.fail(e);
        }
        return true;
    }
    // Without a change, a write that is left waits for buffer space, a file or a database.
    active.state == State::Changed && writer.look_for_write(raw)
}

impl<H: GroupHandler> Run<'_, H> {
    /// Does the work that a member has without any further write.
    fn hand_out(&mut self, member: &mut H::Member, state: &mut State) {
        loop {
            let (ready_loop, raw) = H::parts(member);
            let group = ready_loop.writer.storage().id();
            let outcome = match ready_loop.run(raw, |writer, raw| writer.read_committed(raw)) {
                Ok(None) => return,
                Ok(Some(work)) => {
                    self.handle(member, work).map_err(|error| GroupFailure::Handler { group, error })
                }
                Err(error) => Err(GroupFailure::Stopped { group, error }),
            };
            *state = State::Changed;
            if let Err(failure) = outcome {
                self.failures.push(failure);
                *state = State::Failed;
                return;
            }
        }
    }

    fn handle(&mut self, member: &mut H::Member, work: Work) -> Result<(), H::Error> {
        match work {
            Work::Checkpoint(index) => {
                if let Some(data) = self.handler.snapshot(member) {
                    self.save(H::parts(member).0, index, data);
                    return Ok(());
                }
            }
            Work::Send(_) => self.has_unflushed_messages = true,
            Work::Apply(_) | Work::Restore(_) => {
                return apply_or_stop(member, |it| H::parts(it).0, |it| self.handler.handle(it, work));
            }
            Work::Reads(_) | Work::Leader(_) => {}
        }
        self.handler.handle(member, work)
    }

    #[cold]
    fn save(&mut self, ready_loop: &mut ReadyLoop, index: u64, data: Vec<u8>) {
        self.collect_checkpoint(ready_loop);
        match ready_loop.begin_checkpoint(index, data, self.keep) {
            Ok(Some(checkpoint)) => {
                let writer = &ready_loop.writer;
                let thread = writer.storage().shared().snapshot_thread();
                ready_loop.saving =
                    Some(thread.submit(Job::Save(checkpoint), writer.persists.waker().cloned()));
            }
            Ok(None) => {}
            Err(error) => self.fail_checkpoint(ready_loop, error),
        }
    }

    /// Takes the outcome of the loop's checkpoint, if that has finished.
    fn collect_checkpoint(&mut self, ready_loop: &mut ReadyLoop) {
        let Some(Poll::Ready(outcome)) = ready_loop.saving.as_ref().map(PendingFile::take_outcome) else {
            return;
        };
        ready_loop.saving = None;
        if let Some(Outcome::Failed(error)) = outcome {
            self.fail_checkpoint(ready_loop, error);
        }
    }

    fn fail_checkpoint(&mut self, ready_loop: &ReadyLoop, error: Error) {
        self.failures.push(GroupFailure::Checkpoint { group: ready_loop.writer.storage().id(), error });
    }
}
