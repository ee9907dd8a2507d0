//! Submits a write that the log has refused as too large for one batch.
//!
//! Raft puts every entry that arrived since the previous Ready into the next one, without a limit,
//! and only the log knows what a codec makes of them. So no driver estimates whether a write fits.
//! A write that does not fit becomes these batches, in this order:
//!
//! 1. the application's keys;
//! 2. the snapshot, the term and the vote;
//! 3. runs of entries, each with the commit index as far as its last entry.
//!
//! **Invariant.** A crash between two batches leaves the state of a member that had received
//! shorter appends.

use ::raft::eraftpb::{Entry, HardState};
use ::raft::{Ready, Storage as _};

use super::group_write::{GroupWrite, OnBackpressure, Submission, submit_for_group};
use super::pending_writes::SharedTicket;
use crate::raft::store::codec::entry::{TooLarge, check_size};
use crate::raft::{Error, GroupStorage, Result, WriteBatch};
use crate::{Flush, SubmitOptions, Ticket};

/// Why the parts of a write were not all submitted.
enum Interrupted {
    /// The log has no buffer space for a batch of this many bytes.
    NoBufferSpace(u64),
    Failed(Error),
}

impl From<Error> for Interrupted {
    fn from(error: Error) -> Self {
        Interrupted::Failed(error)
    }
}

type Submitted = Result<Ticket, Interrupted>;

/// Whether the log has refused a batch for its size, or for that of a record.
pub(super) fn is_too_large(error: &Error) -> bool {
    matches!(error, Error::Log(crate::Error::BatchTooLarge { .. } | crate::Error::RecordTooLarge { .. }))
}

/// Submits a write that the log has refused with `refusal`, and advances, postpones or fails it.
pub(super) fn submit(mut write: GroupWrite<'_>, refusal: Error) {
    let mut written = 0;
    match submit_parts(&mut write, refusal, &mut written) {
        Ok(ticket) => write.submitted(Some(&SharedTicket::new(ticket))),
        Err(Interrupted::NoBufferSpace(bytes)) => write.postpone(bytes, written),
        Err(Interrupted::Failed(e)) => write.fail(e),
    }
}

/// Returns the ticket of the last part. `written` counts the entries that are in the log.
fn submit_parts(write: &mut GroupWrite<'_>, refusal: Error, written: &mut usize) -> Submitted {
    if let Some(ready) = write.ready() {
        check_sizes(write.storage(), ready.entries())?;
        if rewrites_stored_entries(write.storage(), ready) {
            return Err(refusal.into());
        }
    }
    let parts = Parts {
        storage: write.storage().clone(),
        hard_state: write.hard_state(),
        on_backpressure: write.on_backpressure,
    };
    drop(parts.submit(|batch| write.stage_keys(batch))?);
    write.writer.keys.clear();
    let entries = write.ready().map_or(&[][..], |ready| ready.entries());
    let Some(first) = entries.first() else { return parts.submit(|batch| write.stage(batch)) };
    let mut ticket = parts.submit(|batch| {
        write.stage_snapshot(batch)?;
        parts.stage_hard_state(batch, first.index - 1)
    })?;
    // The length of a run adapts to the sizes of its entries.
    let mut count = entries.len().div_ceil(2);
    while let Some(rest @ [next, ..]) = entries.get(*written..) {
        let run = rest.get(..count).unwrap_or(rest);
        ticket = match parts.submit_run(run) {
            Err(Interrupted::Failed(e)) if is_too_large(&e) && run.len() > 1 => {
                count = run.len() / 2;
                continue;
            }
            Err(Interrupted::Failed(e)) if is_too_large(&e) => parts.submit_alone(next)?,
            submitted => submitted?,
        };
        *written += run.len();
        count = run.len().saturating_mul(2);
    }
    if parts.storage.hard_state().commit < parts.hard_state.commit {
        write.postpone_commit();
    }
    Ok(ticket)
}

/// Fails for an entry that raft has accepted without a check of the driver.
fn check_sizes(storage: &GroupStorage, entries: &[Entry]) -> Result<()> {
    for entry in entries {
        if let Err(TooLarge { size, max }) = check_size(storage.shared().wal(), &entry.context, &entry.data) {
            return Err(Error::EntryTooLarge { group: storage.id(), index: entry.index, size, max });
        }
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
struct Parts {
    storage: GroupStorage,
    hard_state: HardState,
    on_backpressure: OnBackpressure,
}

impl Parts {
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

    fn submit(&self, stage: impl Fn(&mut WriteBatch) -> Result<()>) -> Submitted {
        let how = SubmitOptions::new().flush(Flush::Now);
        match submit_for_group(&self.storage, how, self.on_backpressure, stage)? {
            Submission::Accepted(ticket) => Ok(ticket),
            Submission::NoBufferSpace { bytes } => Err(Interrupted::NoBufferSpace(bytes)),
        }
    }
}
