//! Rewrites a whole log under its current encryption key.
//!
//! It is a purge that relocates every segment, so [`relocate`](super::relocate) has the argument
//! for crashes and concurrent changes. Dead records and the stale bytes of recycled files are under
//! old keys too, or in plain text, so every file that exists at the start is deleted and none is
//! reused.
//!
//! **Invariant.** Success means that every live entry was rewritten. An entry that cannot be is
//! named in an error.

use std::sync::atomic::Ordering;

use super::relocate::{Policy, Relocation, earlier_times};
use super::replace_corrupt_entry::seal;
use super::space::{account, release_interval};
use super::{release, restore_quarantined};
use crate::error::KeyId;
use crate::groups::index::Accuracy;
use crate::groups::store::Store;
use crate::groups::types::error::Result;
use crate::wal::codec::cipher::KeyUsage;
use crate::{Batch, Error as LogError, SegmentId};

/// `write_filler` commits a record that changes nothing, in a log without groups.
pub(in crate::groups) fn reencrypt(
    store: &Store,
    current: KeyId,
    write_filler: &dyn Fn() -> Result<()>,
) -> Result<()> {
    restore_quarantined(store)?;
    let copied = || store.written.stored_form_batches.load(Ordering::Relaxed);
    loop {
        let copied_before = copied();
        rewrite_all(store, write_filler)?;
        // Otherwise a purge has moved an entry into a new segment without converting it.
        if copied() == copied_before {
            return check_quarantined(store, current);
        }
    }
}

/// Rewrites the live records into new files, and durably deletes the others unless they are held.
/// Returns the id of the first new segment.
pub(super) fn rewrite_all(store: &Store, write_filler: &dyn Fn() -> Result<()>) -> Result<SegmentId> {
    let first_clean = store.wal.discard_stale_files()?;
    rotate_to(store, first_clean, write_filler)?;
    relocate_older_than(store, first_clean)?;
    store.wal.finish_discarding()?;
    Ok(first_clean)
}

/// Seals the active segment, and the preallocated ones, until the log writes to one from `id` on.
fn rotate_to(store: &Store, id: SegmentId, write_filler: &dyn Fn() -> Result<()>) -> Result<()> {
    store.wal.commit(Batch::new())?;
    while let Some(newest) = store.wal.segments().pop().filter(|newest| newest.id < id) {
        seal(store, newest.id)?;
        // A new segment needs a record, and without a group there was no State to repeat.
        if store.groups.ids().is_empty() {
            write_filler()?;
        }
    }
    Ok(())
}

/// Fails with the corruption of an entry whose quarantined file has plain text or another key.
fn check_quarantined(store: &Store, current: KeyId) -> Result<()> {
    let is_unconverted = |id: &SegmentId| {
        let mut usage = KeyUsage::default();
        // A file is quarantined because of read errors, so they are expected here.
        drop(store.wal.quarantined_reader(*id).map(|reader| reader.add_key_usage(&mut usage)));
        usage.has_plain_text || usage.keys.iter().any(|key| *key != current)
    };
    let unconverted: Vec<SegmentId> = store.wal.quarantined().into_iter().filter(is_unconverted).collect();
    let _no_relocation = store.hold_purges();
    for group in store.groups.all() {
        let tombstones: Vec<_> = group.contents.read().live_tombstones().collect();
        for tombstone in tombstones {
            if tombstone.body.original().is_some_and(|(id, _)| unconverted.contains(&id))
                && let Err(e @ LogError::Corruption(_)) = store.wal.read(tombstone.lsn)
            {
                return Err(e.into());
            }
        }
    }
    Ok(())
}

/// Relocates and releases the sealed segments below `first_clean`. Their live records are counted
/// once: no record becomes live in a sealed segment, and relocation skips those that have died.
fn relocate_older_than(store: &Store, first_clean: SegmentId) -> Result<()> {
    let no_purges = store.hold_purges();
    let account = account(&store.wal, &store.groups, Accuracy::Estimate)?;
    let earlier = earlier_times(&store.wal, &account.segments);
    drop(no_purges);
    let size = account.segments.last().map_or(0, |newest| newest.file_bytes);
    let segments = account.segments.iter().zip(account.live_by_segment()).zip(account.holders_by_segment());
    let interval = release_interval(&store.groups);
    let mut unreleased = 0;
    // One segment at a time, so that purges run in between and the log needs little extra space.
    for ((segment, live), groups) in segments.filter(|((s, _), _)| s.sealed && s.id < first_clean) {
        let _one_at_a_time = store.hold_purges();
        // A purge may have freed it.
        if !store.wal.has_segment(segment.id) {
            continue;
        }
        let mut relocation = Relocation::new(store, &earlier, size).reencrypting();
        // Not urgent: an unreadable entry must be reported, and not be replaced by a tombstone.
        let is_empty =
            relocation.segment(segment, &groups, Policy { limit: u64::MAX, live, is_urgent: false })?;
        relocation.flush()?;
        let moved = relocation.finish();
        store.written.reencrypted.fetch_add(moved.bytes, Ordering::Relaxed);
        let unreadable = moved.unreadable.filter(|_| !is_empty);
        unreleased += segment.file_bytes;
        if unreleased >= interval || unreadable.is_some() || store.wal.is_disk_full() {
            release(store)?;
            unreleased = 0;
        }
        if let Some(unreadable) = unreadable {
            return Err(unreadable.into());
        }
    }
    if unreleased > 0 {
        let _one_at_a_time = store.hold_purges();
        release(store)?;
    }
    Ok(())
}
