//! The versions of the protocol between members.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Protocol(pub(crate) u8);

impl Protocol {
    pub(crate) const V1: Protocol = Protocol(1);
    /// Adds introductions, cluster ids, replicated metadata, merged heartbeats, keepalives in both
    /// directions, and repairs.
    pub(crate) const V2: Protocol = Protocol(2);
    /// Adds replica ids, the registry, and the count of starts.
    pub(crate) const V3: Protocol = Protocol(3);
    /// Adds frames that locate a group and report on disk space, and snapshots of unknown length.
    pub(crate) const V4: Protocol = Protocol(4);
    /// Adds the frames that found a group, and that tell a full follower of a trim. Only hosts with
    /// `HostOptions::require_init` speak it.
    pub(crate) const V5: Protocol = Protocol(5);
    /// Adds the founding of a partition by a majority, and details of a group that exists already.
    /// Only hosts with `HostOptions::require_init` speak it.
    pub(crate) const V6: Protocol = Protocol(6);
    pub(crate) const NEWEST: Protocol = Protocol::V6;
    /// The newest version that changes what a group stores. No group requires a later one.
    pub(crate) const NEWEST_STORED: Protocol = Protocol::V3;

    /// Whether this version has everything that `other` has.
    pub(crate) fn includes(self, other: Protocol) -> bool {
        self >= other
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
