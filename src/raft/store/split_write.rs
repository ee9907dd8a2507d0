//! Submits a Ready that the log has refused as too large for one batch.
//!
//! Raft puts every entry that arrived since the previous Ready into the next one, without a limit,
//! and only the log knows what a codec makes of them. So nothing estimates whether a Ready fits.
//! One that does not fit becomes these batches, in this order:
//!
//! 1. the snapshot, the term and the vote;
//! 2. runs of entries, each with the commit index as far as its last entry.
//!
//! **Invariant.** A crash between two batches leaves the state of a member that had received
//! shorter appends.

use ::raft::eraftpb::{Entry, HardState};
use ::raft::{Ready, Storage as _};

use super::batch::WriteBatch;
use super::codec::entry::{TooLarge, check_size};
use super::group_submit::{OnBackpressure, Submission, submit_for_group};
use super::storage::GroupStorage;
use crate::raft::error::{Error, Result};
use crate::{Flush, SubmitOptions, Ticket};

/// Why the parts of a write were not all submitted.
pub(in crate::raft) enum Interrupted {
    /// The log has no buffer space for a batch of this many bytes.
    NoBufferSpace(u64),
    Failed(Error),
}

impl From<Error> for Interrupted {
    fn from(error: Error) -> Self {
        Interrupted::Failed(error)
    }
}

impl Interrupted {
    /// The error of a write that waits for buffer space.
    pub(super) fn into_error(self) -> Error {
        match self {
            Interrupted::Failed(error) => error,
            Interrupted::NoBufferSpace(_) => crate::Error::internal("a blocking write did not wait").into(),
        }
    }
}

pub(in crate::raft) type Submitted = Result<Ticket, Interrupted>;

/// Whether the log has refused a batch for its size, or for that of a record.
pub(in crate::raft) fn is_too_large(error: &Error) -> bool {
    matches!(error, Error::Log(crate::Error::BatchTooLarge { .. } | crate::Error::RecordTooLarge { .. }))
}

/// Fails if parts would not help a Ready that the log has refused with `refusal`.
pub(in crate::raft) fn check_splittable(storage: &GroupStorage, ready: &Ready, refusal: Error) -> Result<()> {
    for entry in ready.entries() {
        if let Err(TooLarge { size, max }) = check_size(storage.shared().wal(), &entry.context, &entry.data) {
            return Err(Error::EntryTooLarge { group: storage.id(), index: entry.index, size, max });
        }
    }
    if rewrites_stored_entries(storage, ready) {
        return Err(refusal);
    }
    Ok(())
}

/// Whether the Ready's snapshot discards stored entries that the Ready then appends again. The
/// member may have acknowledged them, so the two must not be separated.
fn rewrites_stored_entries(storage: &GroupStorage, ready: &Ready) -> bool {
    let is_stored = |entry: &Entry| storage.term(entry.index) == Ok(entry.term);
    !ready.snapshot().is_empty() && ready.entries().first().is_some_and(is_stored)
}

/// The values that all parts of one write share.
pub(in crate::raft) struct Parts {
    storage: GroupStorage,
    hard_state: HardState,
    on_backpressure: OnBackpressure,
}

impl Parts {
    /// `hard_state` is raft's, even if the Ready has none.
    pub(in crate::raft) fn new(
        storage: GroupStorage,
        hard_state: HardState,
        on_backpressure: OnBackpressure,
    ) -> Parts {
        Parts { storage, hard_state, on_backpressure }
    }

    /// Returns the ticket of the last part. `written` counts the entries that are in the log. If
    /// the last entry fills a batch, the commit index is stored only up to the entry before it.
    pub(in crate::raft) fn submit_ready(
        &self,
        stage_snapshot: impl Fn(&mut WriteBatch) -> Result<()>,
        entries: &[Entry],
        written: &mut usize,
    ) -> Submitted {
        let before_entries = entries.first().map_or(u64::MAX, |first| first.index - 1);
        let mut ticket = self.submit(|batch| {
            stage_snapshot(batch)?;
            self.stage_hard_state(batch, before_entries)
        })?;
        // The length of a run adapts to the sizes of its entries.
        let mut count = entries.len().div_ceil(2);
        while let Some(rest @ [next, ..]) = entries.get(*written..) {
            let run = rest.get(..count).unwrap_or(rest);
            ticket = match self.submit_run(run) {
                Err(Interrupted::Failed(e)) if is_too_large(&e) && run.len() > 1 => {
                    count = run.len() / 2;
                    continue;
                }
                Err(Interrupted::Failed(e)) if is_too_large(&e) => self.submit_alone(next)?,
                submitted => submitted?,
            };
            *written += run.len();
            count = run.len().saturating_mul(2);
        }
        Ok(ticket)
    }

    /// Submits the whole HardState, after all entries.
    pub(super) fn submit_hard_state(&self) -> Submitted {
        self.submit(|batch| batch.set_hard_state(self.storage.id(), &self.hard_state))
    }

    fn submit_run(&self, run: &[Entry]) -> Submitted {
        self.submit(|batch| {
            batch.append(self.storage.id(), run)?;
            self.stage_hard_state(batch, run.last().map_or(0, |last| last.index))
        })
    }

    /// Submits an entry that fills a batch, after the commit index for the entries before it.
    fn submit_alone(&self, entry: &Entry) -> Submitted {
        drop(self.submit(|batch| self.stage_hard_state(batch, entry.index - 1))?);
        self.submit(|batch| batch.append(self.storage.id(), std::slice::from_ref(entry)))
    }

    /// Stages raft's HardState for a log that ends at `last`, unless that is stored already.
    fn stage_hard_state(&self, batch: &mut WriteBatch, last: u64) -> Result<()> {
        let mut hard_state = self.hard_state.clone();
        hard_state.commit = hard_state.commit.min(last);
        if hard_state == self.storage.hard_state() {
            return Ok(());
        }
        batch.set_hard_state(self.storage.id(), &hard_state)
    }

    pub(in crate::raft) fn submit(&self, stage: impl Fn(&mut WriteBatch) -> Result<()>) -> Submitted {
        let how = SubmitOptions::new().flush(Flush::Now);
        match submit_for_group(&self.storage, how, self.on_backpressure, stage)? {
            Submission::Accepted(ticket) => Ok(ticket),
            Submission::NoBufferSpace { bytes } => Err(Interrupted::NoBufferSpace(bytes)),
        }
    }
}
