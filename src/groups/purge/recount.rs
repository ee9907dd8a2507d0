//! Recounts live bytes record by record, as a cross-check of the space accounting.
//!
//! [`account`](super::space) relies on the groups' positions and on sizes cached in the in-memory
//! index and in segment summaries. This module uses no cached size: it reads every record header
//! and tests it for liveness. Only the definition of liveness is shared.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::space::{Account, GroupLive};
use crate::groups::error::{Error, Result};
use crate::groups::store::Store;
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::{Batch, Lsn, SubmitOptions};

/// A point-in-time copy of a group's in-memory contents.
struct Copied {
    group: Arc<SharedGroup>,
    contents: GroupContents,
    by_segment: BTreeMap<usize, u64>,
}

/// Computes the same result as [`super::space::account`] from all records, for a snapshot taken
/// during the call.
pub(in crate::groups) fn recount(store: &Store) -> Result<Account> {
    // A concurrent purge would free records that the snapshot needs.
    let purging = store.hold_purges();
    let (end, mut groups) = copy_groups(store)?;
    let mut segments = store.wal.segments();
    segments.retain(|segment| segment.first_lsn < end);
    for (n, segment) in segments.iter().enumerate() {
        for head in store.wal.segment_reader(segment.id)?.heads() {
            let head = head?;
            if head.lsn >= end {
                break;
            }
            let Some(group) = head.label.and_then(|label| groups.get_mut(&label.stream)) else { continue };
            if group.contents.needs(&head) {
                let bytes = Batch::record_size(u64::from(head.payload_len), true);
                *group.by_segment.entry(n).or_insert(0) += bytes;
            }
        }
    }
    drop(purging);
    let of = |copied: Copied| GroupLive { group: copied.group, by_segment: copied.by_segment };
    let mut groups: Vec<GroupLive> = groups.into_values().map(of).collect();
    groups.sort_unstable_by_key(|live| live.group.id);
    Ok(Account { segments, groups })
}

/// Takes a snapshot of all groups at one LSN, waits until that LSN is durable, and returns both.
fn copy_groups(store: &Store) -> Result<(Lsn, HashMap<u64, Copied>)> {
    let mut copied = HashMap::new();
    // Only durable records can be scanned. An empty batch's ticket resolves when all earlier
    // batches are durable.
    let ticket = store.wal.submit_with(
        Batch::new(),
        SubmitOptions::new(),
        || Ok::<_, Error>(()),
        |_| {
            for group in store.groups.all() {
                let contents = group.contents.read().clone();
                copied.insert(group.id, Copied { group, contents, by_segment: BTreeMap::new() });
            }
        },
    )?;
    let end = ticket.end();
    ticket.wait()?;
    Ok((end, copied))
}
