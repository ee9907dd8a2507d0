//! Small helpers that know nothing about logs. Every layer may use them.

pub(crate) mod clock;
pub(crate) mod counter;
pub(crate) mod prefetch;
pub(crate) mod random;
#[cfg(feature = "serde")]
pub(crate) mod serialize;
pub(crate) mod size_conversions;
pub(crate) mod sync;
pub(crate) mod trace;
pub(crate) mod yielding;
pub(crate) mod zeros;
