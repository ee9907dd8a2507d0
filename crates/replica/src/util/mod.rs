//! Random ids and timestamps.

pub(crate) mod bad_sector;
pub(crate) mod random;
pub(crate) mod timestamp;
