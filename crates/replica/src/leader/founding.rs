//! The first leader of a group holds commands back until the replicas are registered.
//!
//! It can do so only while all founders take part. A founder that has never met the group cannot
//! tell an emptied founder from a new one, so a registry without it would protect nothing. A
//! majority of the founders must serve all the same, and so the wait is short.

use super::led_group::LedGroup;
use crate::wire::protocol::Protocol;

/// The ticks for which commands wait for a founder that has not stored the first entry. One that
/// starts just after the election needs three.
const MEETING_TICKS: u64 = 4;

/// The ticks for which they wait for the registry, which takes four round trips.
const FOUNDING_TICKS: u64 = 20;

pub(super) struct Founding {
    elected_at: u64,
}

impl Founding {
    /// `None` unless the leader's own entry is the first in the log.
    pub(super) fn begin(last_index: u64, now: u64) -> Option<Founding> {
        (last_index <= 1).then_some(Founding { elected_at: now })
    }

    pub(super) fn is_over(&self, group: &LedGroup<'_>) -> bool {
        let cannot_register = |member: &u64| match group.network.versions(*member) {
            // An error may date from before the founder's start.
            Some(its) => !its.protocol.includes(Protocol::V3),
            None => group.network.error(*member).is_some(),
        };
        let patience = if group.have_all_stored(1) { FOUNDING_TICKS } else { MEETING_TICKS };
        group.metadata.registry.is_some()
            || group.peers.iter().chain([&group.node.id()]).any(cannot_register)
            || group.now >= self.elected_at + patience
    }
}
