//! A driver's write for one group, and the submission of one batch of it.

use std::sync::Arc;

use ::raft::Ready;
use ::raft::eraftpb::HardState;

use super::pending_writes::SharedTicket;
use crate::raft::{Error, GroupStorage, Result, WriteBatch};
use crate::{SubmitOptions, Ticket, Wait};

/// The data that one group is about to write. It borrows the group's driver mutably from taking the
/// Ready to submitting it, so nothing can intervene.
pub(in crate::raft) trait GroupWrite {
    fn storage(&self) -> &GroupStorage;

    /// The Ready, unless the driver writes only records of its own.
    fn ready(&self) -> Option<&Ready>;

    /// Raft's HardState, even if the Ready has none.
    fn hard_state(&self) -> HardState;

    /// Bytes of entries and snapshot.
    fn bytes(&self) -> u64;

    /// False if only the commit index and the applied index are written. Raft needs neither to be
    /// durable before the next entry is: a restarted member learns the commit index again from a
    /// leader, and `GroupStorage::start_from` raises it to a durable state machine's position.
    fn must_sync(&self) -> bool;

    fn on_backpressure(&self) -> OnBackpressure;

    /// Stages the whole write.
    fn stage(&self, batch: &mut WriteBatch) -> Result<()>;

    /// Stages only the driver's own records, which may precede the Ready in the log.
    fn stage_own(&self, batch: &mut WriteBatch) -> Result<()>;

    /// Records that the batch of [`GroupWrite::stage_own`] was submitted.
    fn own_submitted(&mut self);

    /// Stages only the Ready's snapshot, if it has one.
    fn stage_snapshot(&self, batch: &mut WriteBatch) -> Result<()>;

    /// Asks the driver to store raft's commit index with the group's next write, because the last
    /// entry has filled its batch. Returns whether it can.
    fn postpone_commit(&mut self) -> bool;

    /// Stops the group's driver, which returns the error from its next call.
    fn fail(&mut self, error: Error);

    /// Advances raft, because the write is ordered and readable. `None` if the batch was empty.
    fn submitted(self, ticket: Option<&Arc<SharedTicket>>);

    /// Gives the Ready back, because the log had no buffer space for a batch of this size. A driver
    /// checks for space before it takes a Ready, but another thread can be faster. The first
    /// `written` entries are in the log already.
    fn postpone(self, bytes: u64, written: usize);
}

/// The behaviour of a write while the log has no buffer space for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum OnBackpressure {
    Block,
    /// The write stays with its driver, whose waker is woken when it can proceed.
    Postpone,
}

/// The log's answer to a batch that may not wait.
pub(in crate::raft) enum Submission {
    Accepted(Ticket),
    NoBufferSpace { bytes: u64 },
}

/// Submits a driver's batch.
pub(super) fn submit_batch(
    batch: &mut WriteBatch,
    how: SubmitOptions,
    on_backpressure: OnBackpressure,
) -> Result<Submission> {
    let wait = match on_backpressure {
        OnBackpressure::Block => Wait::Blocking,
        OnBackpressure::Postpone => Wait::Never,
    };
    Ok(match batch.submit(how.skip_queue(), wait)? {
        Some(ticket) => Submission::Accepted(ticket),
        None => Submission::NoBufferSpace { bytes: batch.size_in_log() },
    })
}

/// Builds a batch for this group alone, and submits it.
pub(in crate::raft) fn submit_for_group(
    storage: &GroupStorage,
    how: SubmitOptions,
    on_backpressure: OnBackpressure,
    stage: impl Fn(&mut WriteBatch) -> Result<()>,
) -> Result<Submission> {
    loop {
        // A batch finds its group by id, which may belong to a new group by now.
        drop(storage.read()?);
        let mut batch = storage.log().batch();
        match stage(&mut batch).and_then(|()| submit_batch(&mut batch, how, on_backpressure)) {
            // Another thread has saved a snapshot in between.
            Err(Error::BatchConflict { .. }) => {}
            submitted => return submitted,
        }
    }
}
