//! The outcome of a command that ran to completion, which determines its exit status. A command
//! that ends early returns a `Failure` instead.

/// The condition of the log or the cluster, as a command found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Good,
    Damaged,
    /// The log opens, but the open truncates a torn tail. Only `verify` and `report` return this.
    Cuts,
    /// A group of a cluster has no leader.
    #[cfg(feature = "cluster")]
    Unavailable,
    /// A cluster works, but needs attention.
    #[cfg(feature = "cluster")]
    Degraded,
}
