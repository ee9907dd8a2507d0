//! Which peers and hosts are up.

pub(crate) mod failure_detector;
pub(crate) mod liveness;
