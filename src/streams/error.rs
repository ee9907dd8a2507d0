//! Errors of streams.

use crate::groups;

/// The result of everything in this module that can fail.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What can go wrong with streams.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log below failed, or the stream was removed.
    #[error(transparent)]
    Groups(#[from] groups::Error),

    /// The name is too long, or empty.
    #[error("a stream's name has {len} bytes, but must have from 1 to {max}")]
    Name {
        /// The length of the name.
        len: usize,
        /// The longest one that is possible.
        max: usize,
    },

    /// No record takes so many offsets.
    #[error("a record takes {count} offsets, but must take at least one, and a stream has at most 2^64 - 1")]
    Count {
        /// The number given.
        count: u64,
    },
}

impl From<crate::Error> for Error {
    fn from(e: crate::Error) -> Self {
        Error::Groups(e.into())
    }
}
