//! Small helpers that know nothing of Raft.

pub(crate) mod bad_sector;
pub(crate) mod mutant;
pub(crate) mod random;
pub(crate) mod timestamp;
