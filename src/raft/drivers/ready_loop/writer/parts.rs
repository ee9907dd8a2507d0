//! Submits a write that the log has refused as too large for one batch: first the application's
//! keys, and then the parts into which the store splits the Ready.

use super::group_write::GroupWrite;
use super::pending_writes::SharedTicket;
use crate::raft::Error;
use crate::raft::store::split_write::{Interrupted, Parts, Submitted, check_splittable};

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
        check_splittable(write.storage(), ready, refusal)?;
    }
    let parts = Parts::new(write.storage().clone(), write.hard_state(), write.on_backpressure);
    drop(parts.submit(|batch| write.stage_keys(batch))?);
    write.writer.keys.clear();
    let entries = write.ready().map_or(&[][..], |ready| ready.entries());
    if entries.is_empty() {
        return parts.submit(|batch| write.stage(batch));
    }
    let ticket = parts.submit_ready(|batch| write.stage_snapshot(batch), entries, written)?;
    if write.storage().hard_state().commit < write.hard_state().commit {
        write.postpone_commit();
    }
    Ok(ticket)
}
