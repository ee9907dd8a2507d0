//! Small helpers that know nothing of the other modules.

pub(crate) mod bad_sector;
pub(crate) mod deadline;
pub(crate) mod fork;
pub(crate) mod group_locks;
#[allow(unreachable_pub)] // Exported only with the feature `test-hooks`.
pub mod hooks;
pub(crate) mod random;
pub(crate) mod timestamp;
