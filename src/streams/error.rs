//! Errors of the streams layer.

use std::fmt;
use std::io;

use crate::groups;

/// The result type of the streams layer.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from [`Streams`](super::Streams) or a [`Stream`](super::Stream).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Error {
    /// The underlying log failed, or the stream was removed.
    Groups(groups::Error),

    /// The name of a stream or a consumer is empty or too long.
    Name {
        /// The length of the name in bytes.
        len: usize,
        /// The maximum length.
        max: usize,
    },

    /// A record's offset count is 0, or would overflow the stream's offsets.
    Count {
        /// The count that was passed.
        count: u64,
    },

    /// A consumer position lies beyond the end of its stream, or the stream discarded offsets while
    /// the consumer waited.
    Position {
        /// The position that was passed.
        offset: u64,
        /// The stream's next offset.
        end: u64,
    },

    /// The message at this offset was trimmed. To skip the lost messages, read from `first`.
    Trimmed {
        /// The offset that was passed.
        offset: u64,
        /// The stream's first offset.
        first: u64,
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

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Groups(groups::Error::NoSuchGroup { group }) => write!(
                f,
                "the stream in group {group} was removed; `Streams::stream` finds or creates a new one by name"
            ),
            Error::Groups(e) => e.fmt(f),
            Error::Name { len, max } => {
                write!(f, "a stream's or consumer's name has {len} bytes, but must have from 1 to {max}")
            }
            Error::Count { count } => write!(
                f,
                "a record takes {count} offsets, but must take at least one, and a stream has at most 2^64 - 1"
            ),
            Error::Position { offset, end } if offset <= end => write!(
                f,
                "the stream was truncated during the wait for offset {offset}, and now ends at {end}: earlier \
                 offsets may hold other messages (`Stream::id`)"
            ),
            Error::Position { offset, end } => write!(
                f,
                "position {offset} is beyond the end of the stream, {end}: check that it came from this stream, \
                 and that the stream was not replaced, restored or truncated since (`Stream::id`)"
            ),
            Error::Trimmed { offset, first } => write!(
                f,
                "offset {offset} was trimmed: the stream starts at {first}. To skip the lost messages, read from there"
            ),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Groups(e) => e.source(),
            _ => None,
        }
    }
}

/// Converts as [`groups::Error`] does. A wrong name, count or position is `InvalidInput`.
impl From<Error> for io::Error {
    fn from(e: Error) -> Self {
        let kind = match &e {
            Error::Groups(below) => below.kind_for_io_error(),
            Error::Trimmed { .. } => io::ErrorKind::NotFound,
            _ => io::ErrorKind::InvalidInput,
        };
        io::Error::new(kind, e)
    }
}

impl From<groups::Error> for Error {
    fn from(e: groups::Error) -> Self {
        Error::Groups(e)
    }
}

impl From<crate::Error> for Error {
    fn from(e: crate::Error) -> Self {
        Error::Groups(e.into())
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    let len = name.len();
    let max = groups::types::stream_tag::MAX_NAME;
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
