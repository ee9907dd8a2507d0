//! The key under which a voter reserves its replica for one founding.

use crate::identity::mix;

const FOUNDING_BITS: u64 = u32::MAX as u64;

/// The upper half is a hash of the coordinator's member id, so that the voter can ask that host
/// before it gives the replica to another. The lower half tells that host's foundings apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReservationKey(u64);

impl ReservationKey {
    pub(super) fn new(coordinator: u64, founding: u64) -> ReservationKey {
        ReservationKey((mix(coordinator) & !FOUNDING_BITS) | (founding & FOUNDING_BITS))
    }

    pub(super) fn from_stored(key: u64) -> ReservationKey {
        ReservationKey(key)
    }

    pub(super) fn stored(self) -> u64 {
        self.0
    }

    pub(super) fn is_held_by(self, host: u64) -> bool {
        self == ReservationKey::new(host, self.0)
    }
}
