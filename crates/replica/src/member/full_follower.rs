//! Lets a stream's follower free its full disk, although it cannot store the trim's entry.
//!
//! A leader that has compacted beyond the follower's log sends a snapshot, which replaces that log.
//! Otherwise it would send entries for ever. So it also says how far the stream is trimmed, and the
//! follower compacts up to there. The trim is committed, so the follower would do that anyway.

use super::apply_queue::ApplyQueue;
use super::outbox::Outbox;
use super::retention::Retention;
use crate::wire::frame::Body;

/// On a leader: tells the followers that are short of space how far the stream is trimmed.
pub(super) fn tell_of_trim(queue: &ApplyQueue, peers: &[u64], outbox: &Outbox) {
    let disk_space = &queue.context().disk_space;
    let Some(feed) = queue.applier().stream_feed().filter(|_| disk_space.has_shortages()) else { return };
    let index = feed.bounds().start.index;
    for peer in peers.iter().filter(|peer| index > 0 && disk_space.is_short(**peer)) {
        outbox.send(*peer, Body::Trimmed { index });
    }
}

/// The index up to which this member could compact ahead of its own state, if it needs to. It takes
/// no entries meanwhile, because each attempt to store them pauses its node.
pub(super) fn early_trim(retention: &Retention, queue: &ApplyQueue) -> Option<u64> {
    let index = retention.leaders_trim().min(queue.applied());
    if retention.has_compacted(index) || !queue.context().disk_space.is_short(queue.context().id) {
        return None;
    }
    // A state that is ahead of its log cannot be saved.
    let bounds = queue.applier().stream_feed()?.bounds();
    (!bounds.is_behind).then_some(index)
}

/// The log is compacted only up to a snapshot.
pub(super) fn save_for_early_trim(retention: &Retention, queue: &ApplyQueue) {
    if let Some(index) = early_trim(retention, queue).filter(|index| !retention.has_snapshot_at(*index)) {
        queue.request_snapshot(index, false);
    }
}
