//! The errors and losses of a cluster's restore.

use std::fmt;
use std::path::PathBuf;

use crate::raft::Error;
use crate::raft::lost_quorum::RecoverError;

/// Data that the copies know of, and that the restored cluster may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Loss {
    /// No copy is of these members. They may have later entries, or groups that no copy knows.
    Members {
        /// Their ids.
        members: Vec<u64>,
    },
    /// Each replica of this group is empty, corrupt, or was still catching up.
    Group {
        /// The group.
        group: u64,
    },
    /// A replica that cannot be restored shows entries after the last restored one.
    Entries {
        /// The group.
        group: u64,
        /// The last restored index.
        last: u64,
        /// The index that the group had reached.
        reached: u64,
        /// The copy that shows it.
        copy: PathBuf,
    },
    /// A copy has keys that belong to no group, and does not record which member it is of.
    LogKeys {
        /// The copy.
        copy: PathBuf,
    },
    /// A copy has committed other entries than the chosen one.
    OtherHistory {
        /// The group.
        group: u64,
        /// The copy that is not restored.
        copy: PathBuf,
    },
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Members { members } => write!(
                f,
                "no copy is of members {members:?}, which may have later entries, or groups that the others lack"
            ),
            Loss::Group { group } => {
                write!(
                    f,
                    "group {group} has no copy: each replica is empty, corrupt, or was still catching up"
                )
            }
            Loss::Entries { group, last, reached, copy } => write!(
                f,
                "group {group} had reached entry {reached}, as {} shows, but can be restored only up to entry {last}",
                copy.display()
            ),
            Loss::LogKeys { copy } => write!(
                f,
                "{} does not record its member, so no restored log gets the keys that it has outside its groups",
                copy.display()
            ),
            Loss::OtherHistory { group, copy } => write!(
                f,
                "group {group} has other committed entries in {}, which may be of another cluster, or from before a \
                 recovery",
                copy.display()
            ),
        }
    }
}

/// Errors of a cluster's restore.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// A copy could not be read, or the new log could not be written.
    #[error(transparent)]
    Storage(#[from] Error),

    /// A group's first leader could not be recovered.
    #[error(transparent)]
    Recovery(RecoverError),

    /// The restore would lose data.
    #[error(
        "the restore would lose data: {}. Add any missing copy, or call `Plan::accept_loss`",
        .0.iter().map(Loss::to_string).collect::<Vec<_>>().join("; ")
    )]
    Losses(Vec<Loss>),

    /// The member belongs to none of the groups.
    #[error("member {member} belongs to no group in these copies, whose members are {members:?}")]
    NoGroups {
        /// The requested member.
        member: u64,
        /// The members of all groups.
        members: Vec<u64>,
    },

    /// The directory for the new log has files.
    #[error("{} is not empty: restore into an empty directory", dir.display())]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
    },

    /// A copy's groups have different member ids, so no id names one machine's log.
    #[error(
        "the groups in {} have different member ids. Start a majority of each group on its own backups instead, after \
         you have removed their marks",
        copy.display()
    )]
    SeveralMembers {
        /// The copy.
        copy: PathBuf,
    },
}

impl From<RecoverError> for RestoreError {
    fn from(e: RecoverError) -> Self {
        match e {
            RecoverError::Storage(e) => RestoreError::Storage(e),
            other => RestoreError::Recovery(other),
        }
    }
}

impl From<crate::groups::Error> for RestoreError {
    fn from(e: crate::groups::Error) -> Self {
        RestoreError::Storage(e.into())
    }
}

impl From<crate::Error> for RestoreError {
    fn from(e: crate::Error) -> Self {
        RestoreError::Storage(e.into())
    }
}

/// Prints the message rather than the fields, like [`crate::Error`].
impl fmt::Debug for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
