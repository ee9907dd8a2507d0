//! Recounts live bytes record by record, as a cross-check of the space accounting.
//!
//! [`account`](super::space) relies on the groups' positions and on sizes cached in the in-memory
//! index and in segment summaries. This module uses no cached size: it reads every record header
//! and tests it for liveness. Only the definition of liveness is shared.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use super::space::{Account, GroupLive, LiveInSegment};
use crate::groups::codec::Kind;
use crate::groups::codec::key_record::KeyKind;
use crate::groups::store::Store;
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::groups::types::error::{Error, Result};
use crate::{Batch, Lsn, SubmitOptions};

/// A point-in-time copy of a group's in-memory contents.
struct Copied {
    group: Arc<SharedGroup>,
    contents: GroupContents,
    by_segment: BTreeMap<usize, u64>,
}

/// A point-in-time copy of all groups.
#[derive(Default)]
struct Snapshot {
    end: Lsn,
    groups: HashMap<u64, Copied>,
    /// The LSNs of the newest records of all keys.
    keys: HashSet<Lsn>,
}

/// Computes the same result as [`super::space::account`] from all records, for a snapshot taken
/// during the call.
pub(in crate::groups) fn recount(store: &Store) -> Result<Account> {
    // A concurrent purge would free records that the snapshot needs.
    let purging = store.hold_purges();
    let Snapshot { end, mut groups, keys } = take_snapshot(store)?;
    let mut log_keys = BTreeMap::new();
    let mut segments = store.wal.segments();
    segments.retain(|segment| segment.first_lsn < end);
    for (n, segment) in segments.iter().enumerate() {
        for head in store.wal.segment_reader(segment.id)?.heads() {
            let head = head?;
            if head.lsn >= end {
                break;
            }
            let Some(label) = head.label else { continue };
            let is_live_key = keys.contains(&head.lsn);
            let by_segment = match (Kind::of(label), groups.get_mut(&label.stream)) {
                (Some(Kind::Key(KeyKind { is_of_log: true, .. })), _) if is_live_key => &mut log_keys,
                (_, Some(group)) if is_live_key || group.contents.needs(&head) => &mut group.by_segment,
                _ => continue,
            };
            *by_segment.entry(n).or_insert(0) += Batch::record_size(u64::from(head.payload_len), true);
        }
    }
    drop(purging);
    let of = |copied: Copied| GroupLive { group: copied.group, by_segment: shares(copied.by_segment) };
    let mut groups: Vec<GroupLive> = groups.into_values().map(of).collect();
    groups.sort_unstable_by_key(|live| live.group.id);
    Ok(Account { segments, groups, log_keys: shares(log_keys) })
}

fn shares(by_segment: BTreeMap<usize, u64>) -> Vec<LiveInSegment> {
    by_segment.into_iter().map(|(segment, bytes)| LiveInSegment { segment, bytes }).collect()
}

/// Takes a snapshot of all groups at one LSN, and waits until that LSN is durable.
fn take_snapshot(store: &Store) -> Result<Snapshot> {
    let mut snapshot = Snapshot::default();
    // Only durable records can be scanned. An empty batch's ticket resolves when all earlier
    // batches are durable.
    let ticket = store.wal.submit_with(
        Batch::new(),
        SubmitOptions::new(),
        || Ok::<_, Error>(()),
        |_| {
            store.groups.log_keys().for_each_key(|_, record| _ = snapshot.keys.insert(record.lsn));
            for group in store.groups.all() {
                let contents = group.contents.read().clone();
                snapshot.keys.extend(contents.keys.iter().map(|(_, stored)| stored.record.lsn));
                snapshot.groups.insert(group.id, Copied { group, contents, by_segment: BTreeMap::new() });
            }
        },
    )?;
    snapshot.end = ticket.end();
    ticket.wait()?;
    Ok(snapshot)
}
