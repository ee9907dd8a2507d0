//! The report that a host sends to its peers for leader balancing.

use super::cursor::{Cursor, put_u32};

/// The parts into which one group's leadership is divided among its voters. Every number of voters
/// up to eight divides it.
pub(crate) const PARTS_PER_GROUP: i64 = 840;

/// Whether a host takes over leadership, from the most willing to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Availability {
    Ready = 0,
    /// The host has just started, is stopping, or has trouble with its disk.
    Unready = 1,
    Drained = 2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostReport {
    pub(crate) availability: Availability,
    /// The number of groups that the host leads.
    pub(crate) leaders: u32,
    /// The groups that it would lead if each voter led equally often, in parts of a group.
    pub(crate) share: u32,
}

impl HostReport {
    /// How much more than its share the host leads, in parts of a group.
    pub(crate) fn surplus(&self) -> i64 {
        i64::from(self.leaders) * PARTS_PER_GROUP - i64::from(self.share)
    }

    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        to.push(self.availability as u8);
        put_u32(to, self.leaders);
        put_u32(to, self.share);
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<HostReport> {
        let availability = match from.u8()? {
            0 => Availability::Ready,
            1 => Availability::Unready,
            2 => Availability::Drained,
            _ => return None,
        };
        Some(HostReport { availability, leaders: from.u32()?, share: from.u32()? })
    }
}
