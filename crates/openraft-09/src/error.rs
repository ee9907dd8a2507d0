//! Errors of this crate; openraft gets them as [`io::Error`].

use std::fmt;
use std::io;
use std::sync::Arc;

use seawall::groups;

/// The result of everything in this crate that can fail.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Errors of a log of openraft groups.
///
/// The storage traits return them in an [`io::Error`], whose `get_ref` gives this type back. To openraft each of them is fatal:
/// the `Raft` of the group stops.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log failed, found damage, or refused what does not fit: a hole, for example.
    #[error(transparent)]
    Log(#[from] groups::Error),

    /// Another [`GroupStore`](crate::GroupStore) writes the group.
    #[error("group {group} is in use: shut its `Raft` down and drop its store first")]
    InUse {
        /// The group.
        group: u64,
    },

    /// The group was not made by this crate.
    #[error("group {group} is not openraft's: open the directory with the program that made it")]
    NotOpenraft {
        /// The group.
        group: u64,
    },

    /// The group was made with another codec.
    #[error("group {group} is stored in \"{stored}\", not \"{asked}\": open it with the codec of that name")]
    OtherCodec {
        /// The group.
        group: u64,
        /// The name of its codec.
        stored: String,
        /// The name of the codec that it was to be opened with.
        asked: &'static str,
    },

    /// The group was to be copied, and is there already.
    #[error("group {group} is there already: remove it first, if nothing that it has is needed")]
    Exists {
        /// The group.
        group: u64,
    },

    /// The group was being copied when the program ended.
    #[error("group {group} was not copied to its end: copy it again")]
    HalfCopied {
        /// The group.
        group: u64,
    },

    /// The store that a group was to be copied from fails.
    #[error("group {group} cannot be read from its other store: {why}")]
    OtherStore {
        /// The group.
        group: u64,
        /// What that store said.
        why: Arc<io::Error>,
    },

    /// A copied group is not what the other store has.
    #[error(
        "group {group} was not copied, because its {what} differ: make sure that nobody writes to the other store"
    )]
    Differs {
        /// The group.
        group: u64,
        /// What differs.
        what: &'static str,
    },

    /// A vote that is lower than the stored one. A member that went back could vote twice in a term.
    #[error(
        "group {group} has the vote {stored}, which {offered} does not follow: look for a second node on it"
    )]
    VoteFalls {
        /// The group.
        group: u64,
        /// The stored vote.
        stored: String,
        /// The vote that was to be saved.
        offered: String,
    },

    /// The codec cannot encode a value, or cannot decode what is stored.
    #[error("group {group}: the codec fails for its {what}: {source}")]
    Codec {
        /// The group.
        group: u64,
        /// The kind of value.
        what: &'static str,
        /// Why.
        source: Arc<io::Error>,
    },

    /// The thread that was to do it cannot be started, or ended.
    #[error("a thread for this cannot be had: {0}")]
    Thread(Arc<io::Error>),
}

/// As in `seawall::Error`: whoever prints it with `Debug` reads what to do.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<seawall::Error> for Error {
    fn from(e: seawall::Error) -> Self {
        Error::Log(e.into())
    }
}

impl Error {
    pub(crate) fn thread(e: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::Thread(Arc::new(io::Error::other(e)))
    }
}

impl From<Error> for io::Error {
    fn from(e: Error) -> Self {
        io::Error::other(e)
    }
}
