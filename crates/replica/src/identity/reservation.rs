//! The key under which a voter reserves its replica for one founding.

use super::record::mix;

const FOUNDING_BITS: u64 = u32::MAX as u64;

/// The upper half is a hash of the coordinator's member id, so that the voter can ask that host
/// before it gives the replica to another. The lower half tells foundings apart, except those
/// that may take over from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReservationKey(u64);

impl ReservationKey {
    pub(crate) fn new(coordinator: u64, founding: u64) -> ReservationKey {
        ReservationKey((mix(coordinator) & !FOUNDING_BITS) | (founding & FOUNDING_BITS))
    }

    pub(crate) fn from_stored(key: u64) -> ReservationKey {
        ReservationKey(key)
    }

    pub(crate) fn stored(self) -> u64 {
        self.0
    }

    /// Whether both foundings may name the same replica. Only foundings by a majority of the same
    /// voters choose equal lower halves.
    pub(crate) fn shares_replica_with(self, other: ReservationKey) -> bool {
        self.0 & FOUNDING_BITS == other.0 & FOUNDING_BITS
    }

    pub(crate) fn is_held_by(self, host: u64) -> bool {
        self == ReservationKey::new(host, self.0)
    }
}
