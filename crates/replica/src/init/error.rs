//! The reasons for which a call ends although it may have founded its group.

use std::collections::BTreeSet;

use super::survey::Obstacle;

#[derive(Debug, thiserror::Error)]
pub(super) enum Unfinished {
    #[error("host {coordinator}, which founds the group, has not answered")]
    NoAnswer { coordinator: u64 },
    #[error("host {coordinator} is still founding the group, for this call or another")]
    Busy { coordinator: u64 },
    #[error(transparent)]
    Blocked(Obstacle),
    /// The coordinator's reason, as it has sent it.
    #[error("{0}")]
    Failed(String),
    #[error("the group exists, but no host has shown whether this call has founded it")]
    UnknownFounder,
    #[error("the group is founded, but the hosts {lacking:?} have not received it yet")]
    NotReceived { lacking: BTreeSet<u64> },
    #[error(
        "the group is founded on the hosts {holders:?}, but has not elected its first leader, or that leader \
         has not reached a majority: start its other voters. \
         If they have lost their directories, `seawall cluster status` says what to do"
    )]
    NoFirstLeader { holders: Vec<u64> },
}
