//! Decides which segments are shrunk.
//!
//! A log that frees only its oldest segments must move long-lived entries out of the way of every
//! short-lived one that follows them, over and over. A log that may shrink its segments leaves them
//! where they are, and rewrites each segment without its dead records (`shrink_segment`).
//!
//! It does so while the files exceed the live bytes by a fifth plus two segments, and takes the
//! sparsest segments first. A segment is shrunk only if at most half of it is live, so a long-lived
//! entry is usually copied once, and all copies together are smaller than what was appended.
//!
//! The smaller file needs space before the original frees any. On a full disk the log's spare files
//! make room for it, or a part of the reserve. If that is not enough, relocation takes over.

use super::shrink_segment::{Shrunk, shrink_segment};
use super::space::{Account, disk_bytes, span};
use crate::SegmentInfo;
use crate::groups::store::Store;
use crate::groups::store::read::is_unreadable;
use crate::groups::types::error::{Error, Result};
use crate::util::trace::event;

/// Segments are shrunk while the dead bytes exceed 1/`SLACK` of the live ones.
const SLACK: u64 = 5;

/// Amounts below 1/`SMALL` of a full segment are not worth a file. So many live bytes are relocated
/// instead, and every file counts as at least that large against the log's bound on space. That
/// limits the number of files behind a group that never purges.
const SMALL: u64 = 64;

/// The live bytes up to which a segment is relocated instead of shrunk, in a log whose segments
/// have `size` bytes. `None` if the log does not shrink its segments.
pub(super) fn small_amount(store: &Store, size: u64) -> Option<u64> {
    (store.shrinking.is_allowed() && store.wal.can_shrink()).then_some(size / SMALL)
}

/// The bytes of the segments that only a hold keeps from being shrunk. They must not make the log
/// relocate older entries, which would not free them.
pub(super) fn held_bytes(store: &Store, segments: &[SegmentInfo]) -> u64 {
    let Some(held) = store.wal.lowest_hold() else { return 0 };
    disk_bytes(segments.split_at(segments.partition_point(|segment| segment.end_lsn < held)).1)
}

/// The result of [`shrink_segments`].
#[derive(Default)]
pub(super) struct ShrinkPass {
    pub(super) total: Shrunk,
    /// The pass stopped because the disk is full.
    pub(super) no_room: bool,
}

/// Shrinks segments until the log is dense enough, or `limit` bytes have been written.
pub(super) fn shrink_segments(store: &Store, account: &Account, limit: u64) -> Result<ShrinkPass> {
    let size = account.segments.last().map_or(0, |newest| newest.file_bytes);
    let Some(small) = small_amount(store, size) else { return Ok(ShrinkPass::default()) };
    let live_by_segment = account.live_by_segment();
    // Relocation is about to free these.
    let leading = live_by_segment.iter().take_while(|live| **live <= small).count();
    let (_, segments) = account.segments.split_at(leading);
    let live = account.live_bytes();
    let excess = disk_bytes(segments).saturating_sub(live + live / SLACK + 2 * size);
    if excess == 0 {
        return Ok(ShrinkPass::default());
    }
    let mut total = Shrunk::default();
    for Candidate { segment, live } in candidates(store, segments, live_by_segment.split_at(leading).1, small)
    {
        if total.bytes_freed >= excess || total.bytes_written >= limit {
            break;
        }
        match shrink_segment(store, segment, live) {
            Ok(Some(shrunk)) => {
                store.shrinking.add_written(shrunk.bytes_written);
                total.entries += shrunk.entries;
                total.bytes_written += shrunk.bytes_written;
                total.bytes_freed += shrunk.bytes_freed;
            }
            Ok(None) => {}
            // The segment is tried again once there is space.
            Err(e) if e.is_full() => return Ok(ShrinkPass { total, no_room: true }),
            // Relocation keeps the log within its bound, and knows what to do with corruption.
            Err(Error::Log(e)) if is_unreadable(&e) => {
                event!(warn, target: "seawall::groups", error = e.to_string(), "cannot shrink a segment");
            }
            Err(e) => return Err(e),
        }
        store.shrinking.note_attempt(segment.id, live);
    }
    Ok(ShrinkPass { total, no_room: false })
}

struct Candidate<'a> {
    segment: &'a SegmentInfo,
    live: u64,
}

/// The segments that may be shrunk, the sparsest first.
fn candidates<'a>(
    store: &Store,
    segments: &'a [SegmentInfo],
    live: &[u64],
    small: u64,
) -> Vec<Candidate<'a>> {
    segments.first().into_iter().for_each(|oldest| store.shrinking.forget_below(oldest.id));
    let held = store.wal.lowest_hold();
    let quarantined = store.wal.quarantined();
    // The successor must be final, because recovery may replace a newer segment. It must begin
    // below every hold too, so that an archive knows that it has the whole original.
    let is_settled = |next: &SegmentInfo| next.sealed && held.is_none_or(|held| next.first_lsn < held);
    let is_intact = |segment: &SegmentInfo| {
        !store.groups.corrupt.should_free(segment.first_lsn) && !quarantined.contains(&segment.id)
    };
    let is_sparse = |Candidate { segment, live }: &Candidate<'_>| {
        *live <= span(segment) / 2 && span(segment) - live >= 2 * small
    };
    let settled =
        segments.iter().zip(live).zip(segments.iter().skip(1)).take_while(|(_, next)| is_settled(next));
    let mut found: Vec<Candidate<'a>> = settled
        .map(|((segment, live), _)| Candidate { segment, live: *live })
        .filter(|it| it.segment.footer_bytes > 0 && is_sparse(it) && is_intact(it.segment))
        .filter(|it| store.shrinking.is_worth_trying(it.segment.id, it.live))
        .collect();
    found.sort_by_key(|it| it.live.saturating_mul(1024) / span(it.segment).max(1));
    found
}
