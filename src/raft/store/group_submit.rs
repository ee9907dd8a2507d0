//! Submits the batch of one group's loop, which may or may not wait for buffer space.

use super::batch::WriteBatch;
use super::storage::GroupStorage;
use crate::raft::error::{Error, Result};
use crate::{Flush, SubmitOptions, Ticket, Wait};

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

/// Submits a loop's batch.
pub(in crate::raft) fn submit_batch(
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

impl GroupStorage {
    /// Builds a batch for this group with `stage`, and submits it. Builds it again if another
    /// thread has written to the group in between.
    pub(super) fn submit_blocking(
        &self,
        flush: Flush,
        mut stage: impl FnMut(&mut WriteBatch) -> Result<()>,
    ) -> Result<Ticket> {
        let log = self.log();
        loop {
            // A batch finds its group by id, which may belong to a new group by now.
            drop(self.read()?);
            let mut batch = log.batch();
            match stage(&mut batch).and_then(|()| log.submit_with(batch, flush)) {
                Err(Error::BatchConflict { .. }) => {}
                submitted => return submitted,
            }
        }
    }

    /// Like [`GroupStorage::submit_blocking`], for a small batch that may use the disk space that
    /// is reserved for a full disk, because it lets a purge free space.
    pub(in crate::raft) fn submit_until_admitted(
        &self,
        flush: Flush,
        mut stage: impl FnMut(&mut WriteBatch) -> Result<()>,
    ) -> Result<Ticket> {
        self.submit_blocking(flush, |batch| {
            batch.allow_reserve();
            stage(batch)
        })
    }
}
