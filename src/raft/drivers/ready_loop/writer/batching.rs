//! Writes the Readys of any number of groups with as few batches as possible.

use std::sync::Arc;

use super::group_write::GroupWrite;
use super::parts;
use super::pending_writes::SharedTicket;
use crate::raft::Error;
use crate::raft::store::group_submit::{OnBackpressure, Submission, submit_batch};
use crate::raft::store::split_write::is_too_large;
use crate::{Flush, SubmitOptions};

/// Target size of a batch in bytes of entries. Readys of further groups go into another batch.
const BATCH_TARGET: u64 = 16 << 20;

/// Maximum number of attempts to build and submit a batch. An attempt is repeated if another
/// thread wrote to one of the batch's groups between those two steps (for example, saved a
/// snapshot).
const CONFLICT_ATTEMPTS: usize = 64;

/// Submits all `writes`, and advances or fails each. `flush` applies to a batch that must be
/// synced.
pub(in crate::raft) fn submit_all(mut writes: Vec<GroupWrite<'_>>, flush: Flush) {
    while !writes.is_empty() {
        let rest = writes.split_off(count_fitting_one_batch(&writes));
        submit(writes, flush, false);
        writes = rest;
    }
}

/// The number of leading `writes` that fit into one batch: they must share a log and stay within
/// the target size.
fn count_fitting_one_batch(writes: &[GroupWrite<'_>]) -> usize {
    let Some(first) = writes.first() else { return 0 };
    let mut bytes = 0;
    let fits = |write: &&GroupWrite<'_>| {
        bytes += write.bytes();
        write.storage().shared().is_same(first.storage().shared()) && bytes <= BATCH_TARGET
    };
    writes.iter().take_while(fits).count().max(1)
}

/// Submits one batch for `writes`, which may be a part of a batch that was refused.
fn submit(mut writes: Vec<GroupWrite<'_>>, flush: Flush, is_part: bool) {
    for _ in 0..CONFLICT_ATTEMPTS {
        let Some(first) = writes.first() else { return };
        let log = first.storage().log();
        let mut batch = log.batch();
        batch.share_file_syncs();
        batch.expect_groups(writes.len());
        let was_full = batch.is_disk_full();
        writes.retain_mut(|write| write.stage(&mut batch).map_err(|e| write.fail(e)).is_ok());
        if batch.is_empty() {
            return advance_all(writes, None);
        }
        let must_sync = writes.iter().any(GroupWrite::must_sync);
        // The ticket must be polled anyway. If that starts the flush, the log's thread does not
        // wake up in between and take the commit lock.
        let is_started_by_ticket = must_sync && flush == Flush::Now;
        let flush_on_submit = if must_sync && !is_started_by_ticket { flush } else { Flush::WithNext };
        let how = SubmitOptions::new().flush(flush_on_submit).part_of_refused(is_part);
        match submit_batch(&mut batch, how, on_backpressure(&writes)) {
            Ok(Submission::NoBufferSpace { bytes }) => {
                return writes.into_iter().for_each(|write| write.postpone(bytes, 0));
            }
            Ok(Submission::Accepted(ticket)) => {
                debug_assert!(writes.iter().all(has_its_commit_index));
                let ticket = SharedTicket::new(ticket);
                if is_started_by_ticket {
                    ticket.start_flush();
                }
                return advance_all(writes, Some(&ticket));
            }
            Err(Error::BatchConflict { .. }) => {}
            // A commit index asks for the reserve only once the disk is known to be full.
            Err(e)
                if e.is_full() && !was_full && batch.is_disk_full() && writes.iter().all(has_only_commit) => {
            }
            // A single group's Ready may have caused the error. Retry each group in its own batch,
            // so that the others do not fail with it.
            Err(_) if writes.len() > 1 => {
                return writes.into_iter().for_each(|write| submit(vec![write], flush, true));
            }
            Err(e) if is_too_large(&e) => {
                drop(batch);
                return writes.into_iter().for_each(|write| parts::submit(write, e.clone()));
            }
            Err(e) => return writes.iter_mut().for_each(|write| write.fail(e.clone())),
        }
    }
    for write in &mut writes {
        let group = write.storage().id();
        write.fail(Error::BatchConflict { group });
    }
}

/// A batch blocks if any of its writes cannot be postponed.
fn on_backpressure(writes: &[GroupWrite<'_>]) -> OnBackpressure {
    if writes.iter().any(|write| write.on_backpressure == OnBackpressure::Block) {
        OnBackpressure::Block
    } else {
        OnBackpressure::Postpone
    }
}

fn advance_all(writes: Vec<GroupWrite<'_>>, ticket: Option<&Arc<SharedTicket>>) {
    for write in writes {
        write.submitted(ticket);
    }
}

fn has_only_commit(write: &GroupWrite<'_>) -> bool {
    write.ready().is_some_and(|ready| !ready.must_sync())
}

/// Whether a write that was just submitted has left no commit index behind its entries.
fn has_its_commit_index(write: &GroupWrite<'_>) -> bool {
    let has_entries = write.ready().is_some_and(|ready| !ready.entries().is_empty());
    !has_entries || write.storage().hard_state().commit >= write.hard_state().commit
}
