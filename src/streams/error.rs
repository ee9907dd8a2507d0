//! Errors of the streams layer.

use crate::groups;

/// The result type of the streams layer.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from [`Streams`](super::Streams) or a [`Stream`](super::Stream).
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The underlying log failed, or the stream was removed.
    #[error(transparent)]
    Groups(#[from] groups::Error),

    /// The name of a stream or a consumer is empty or too long.
    #[error("a stream's or consumer's name has {len} bytes, but must have from 1 to {max}")]
    Name {
        /// The length of the name in bytes.
        len: usize,
        /// The maximum length.
        max: usize,
    },

    /// A record's offset count is 0, or would overflow the stream's offsets.
    #[error("a record takes {count} offsets, but must take at least one, and a stream has at most 2^64 - 1")]
    Count {
        /// The count that was passed.
        count: u64,
    },

    /// A consumer position lies beyond the end of its stream.
    #[error(
        "position {offset} is beyond the end of the stream, {end}: check that it came from this stream, \
         and that the stream was not replaced, restored or truncated since (`Stream::id`)"
    )]
    Position {
        /// The position that was passed.
        offset: u64,
        /// The stream's next offset.
        end: u64,
    },
}

impl Error {
    /// Whether the disk or a quota is full. See [`crate::Error::is_full`].
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, Error::Groups(e) if e.is_full())
    }

    /// Whether the stream was removed. A new stream may have taken its name.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        matches!(self, Error::Groups(groups::Error::NoSuchGroup { .. }))
    }
}

impl From<crate::Error> for Error {
    fn from(e: crate::Error) -> Self {
        Error::Groups(e.into())
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    let (len, max) = (name.len(), groups::stream_tag::MAX_NAME);
    if (1..=max).contains(&len) { Ok(()) } else { Err(Error::Name { len, max }) }
}

/// Whether a batch lost a race with another one, and can be built again.
pub(super) fn is_conflict(error: &groups::Error) -> bool {
    use groups::Error::{BatchConflict, GroupExists, Stream};
    matches!(
        error,
        BatchConflict { .. } | GroupExists { .. } | Stream { problem: groups::StreamProblem::NameTaken, .. }
    )
}
