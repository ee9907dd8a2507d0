//! Rewrites a whole log under its current encryption key.
//!
//! It is a purge that relocates every segment, so [`relocate`](super::relocate) has the argument
//! for crashes and concurrent changes. Dead records and the stale bytes of recycled files are under
//! old keys too, or in plain text, so every file that exists at the start is deleted and none is
//! reused.

use std::sync::atomic::Ordering;

use super::release;
use super::relocate::{Policy, Relocation, earlier_times};
use super::replace_corrupt_entry::seal;
use super::space::account;
use crate::groups::error::Result;
use crate::groups::index::Accuracy;
use crate::groups::store::Store;
use crate::{Batch, SegmentId};

pub(in crate::groups) fn reencrypt(store: &Store) -> Result<()> {
    let first_clean = store.wal.discard_stale_files()?;
    rotate_to(store, first_clean)?;
    let old = store.wal.segments().into_iter().filter(|segment| segment.sealed && segment.id < first_clean);
    // One segment at a time, so that purges run in between and the log needs little extra space.
    old.into_iter().try_for_each(|segment| relocate_and_release(store, segment.id))
}

/// Seals the active segment, and the preallocated ones, until the log writes to one from `id` on.
fn rotate_to(store: &Store, id: SegmentId) -> Result<()> {
    store.wal.commit(Batch::new())?;
    // A new segment needs a record, and without a group there is none to repeat.
    while !store.groups.ids().is_empty()
        && let Some(newest) = store.wal.segments().pop().filter(|newest| newest.id < id)
    {
        seal(store, newest.id)?;
    }
    Ok(())
}

fn relocate_and_release(store: &Store, id: SegmentId) -> Result<()> {
    let _one_at_a_time = store.hold_purges();
    let account = account(&store.wal, store.groups.all(), Accuracy::Estimate)?;
    let mut segments = account.segments.iter().zip(account.live_by_segment()).enumerate();
    // A purge may have freed it.
    let Some((n, (segment, live))) = segments.find(|(_, (segment, _))| segment.id == id) else {
        return Ok(());
    };
    let earlier = earlier_times(&store.wal, &account.segments);
    let size = account.segments.last().map_or(0, |newest| newest.file_bytes);
    let groups: Vec<_> = account.holders(n).into_iter().map(|(group, _)| group).collect();
    let mut relocation = Relocation::new(store, &earlier, size);
    // Not urgent: an unreadable entry must be reported, and not be replaced by a tombstone.
    let is_empty =
        relocation.segment(segment, &groups, Policy { limit: u64::MAX, live, is_urgent: false })?;
    relocation.flush()?;
    let moved = relocation.finish();
    store.written.reencrypted.fetch_add(moved.bytes, Ordering::Relaxed);
    release(store)?;
    match moved.unreadable {
        Some(unreadable) if !is_empty => Err(unreadable.into()),
        _ => Ok(()),
    }
}
