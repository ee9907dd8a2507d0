//! Random ids and timestamps.

pub(crate) mod random;
pub(crate) mod timestamp;
