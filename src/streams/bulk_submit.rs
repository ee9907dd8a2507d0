//! Submits one small change for each of many groups, in few batches and without a sync.

use super::error::is_conflict;
use crate::groups::{Error as GroupError, GroupLog, ReserveUse, WriteBatch};
use crate::{Batch, Flush};

/// The maximum size of a batch. It bounds the time under the commit lock.
const MAX_BATCH: u64 = 256 << 10;

/// Stages each item with `stage`, which adds one record with a payload of at most `payload` bytes,
/// and adds its results to `total`. After an error, some of the batches may have been submitted.
pub(super) fn submit_in_batches<T>(
    log: &GroupLog,
    items: &[T],
    payload: usize,
    reserve: ReserveUse,
    stage: &impl Fn(&mut WriteBatch, &T) -> Result<u64, GroupError>,
    total: &mut u64,
) -> Result<(), GroupError> {
    let per_batch =
        (log.wal().max_batch_size() / 4).min(MAX_BATCH) / Batch::record_size(payload as u64, true);
    let per_batch = usize::try_from(per_batch).unwrap_or(1).max(1);
    items.chunks(per_batch).try_for_each(|chunk| submit_all(log, chunk, reserve, stage, total))
}

/// Stages all items in one batch and submits it without a sync. After a conflict, each half is
/// tried on its own, so that one busy group does not hold up the others. Removed groups are
/// skipped.
fn submit_all<T>(
    log: &GroupLog,
    items: &[T],
    reserve: ReserveUse,
    stage: &impl Fn(&mut WriteBatch, &T) -> Result<u64, GroupError>,
    total: &mut u64,
) -> Result<(), GroupError> {
    loop {
        let mut batch = log.batch();
        batch.set_reserve_use(reserve);
        let staged = items.iter().map(|item| match stage(&mut batch, item) {
            Err(GroupError::NoSuchGroup { .. }) => Ok(0),
            staged => staged,
        });
        let submitted = staged.sum::<Result<u64, _>>().and_then(|sum| {
            if !batch.is_empty() {
                drop(log.submit_with(batch, Flush::WithNext)?);
            }
            Ok(sum)
        });
        match submitted {
            Ok(sum) => {
                *total += sum;
                return Ok(());
            }
            Err(e) if !is_conflict(&e) && !matches!(e, GroupError::NoSuchGroup { .. }) => return Err(e),
            Err(_) if items.len() > 1 => {
                let (low, high) = items.split_at(items.len() / 2);
                submit_all(log, low, reserve, stage, total)?;
                return submit_all(log, high, reserve, stage, total);
            }
            Err(_) => {}
        }
    }
}
