//! The errors of the files beside the log.

use std::io;

use tokio::task::JoinError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum IdentityError {
    #[error("cannot read {path}: {source}")]
    Read { path: String, source: io::Error },
    #[error("cannot read {path}: {source}")]
    Format { path: String, source: FormatError },
    #[error("cannot write {path}: {source}")]
    Write { path: String, source: io::Error },
    #[error(
        "this log was set aside in {path}, and the directory `replica` beside it belongs to the log that replaced \
         it. If the log was put back, replace `replica` with {path}/replica. If it is from a backup, move {path} \
         elsewhere"
    )]
    LeftBehind { path: String },
    #[error("the host is shut down")]
    Closed,
    #[error(transparent)]
    Task(#[from] JoinError),
}

impl IdentityError {
    pub(crate) fn is_shortage(&self) -> bool {
        matches!(self, IdentityError::Write { source, .. } if seawall::error::is_shortage(source))
    }

    pub(crate) fn is_full(&self) -> bool {
        let IdentityError::Write { source, .. } = self else { return false };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FormatError {
    #[error(
        "it is corrupt. Delete it; the other members then treat this one as having lost its data, and bring it \
         up to date"
    )]
    Corrupt,
    #[error("its version {0} is newer than this seawall-replica")]
    Newer(u8),
}
