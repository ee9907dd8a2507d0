//! The reasons why a corrupt log stays where it is.

use crate::identity::IdentityError;

#[derive(Debug, thiserror::Error)]
pub(super) enum NotRebuilt {
    #[error("no host has recorded its groups")]
    UnknownGroups,
    #[error("group {0} is not known to have a majority of voters on other hosts")]
    NoMajority(u64),
    #[error("it has a standby")]
    Standby,
    #[error(
        "{bytes} bytes would then be set aside, and `HostOptions::max_set_aside` allows {limit}; remove any \
         directory `corrupt-<n>` beside it"
    )]
    TooLarge { bytes: u64, limit: u64 },
    #[error(
        "too many logs were set aside before: remove the directories `corrupt-<n>`, and replace the disk"
    )]
    TooOften,
    #[error(transparent)]
    Log(#[from] seawall::Error),
    #[error(transparent)]
    Inventory(#[from] IdentityError),
}
