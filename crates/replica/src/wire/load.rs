//! A member's report of its backlog.

use std::time::Duration;

/// How far a member's state machine is behind its log. Members broadcast this report while they
/// lag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    /// The time needed to apply the backlog, or the age of its oldest entry if that is longer.
    pub(crate) lag: Duration,
    /// The time to apply one entry; zero if unknown.
    pub(crate) cost: Duration,
}
