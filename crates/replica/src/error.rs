//! The errors of this crate.

use std::fmt::Display;

use seawall::error::Remedy;
use seawall::raft::NodeError;

/// The error of a call on a host or a replica.
///
/// [`Error::is_transient`] says whether a retry may succeed, and [`Error::had_no_effect`] whether
/// the call certainly changed nothing.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The arguments or options are invalid. Nothing was started or sent.
    #[error("{what}")]
    Invalid {
        /// The problem and its remedy.
        what: String,
    },

    /// The host has no TLS, and other machines may be able to reach it. It was not started.
    #[error(
        "without TLS, whoever reaches {address} can read and change the replicated state. Turn on \
         `HostOptions::tls`, or listen on a loopback address. If only the cluster's hosts can reach this one, \
         declare that with `HostOptions::trust_network`"
    )]
    UntrustedNetwork {
        /// The member's address.
        address: String,
    },

    /// rustls has no provider of cryptography.
    #[error(
        "TLS needs a provider of cryptography: enable the feature `tls-aws-lc` or `tls-ring` of seawall-replica, \
         or first call `CryptoProvider::install_default` of rustls"
    )]
    NoCryptoProvider,

    /// The log, or a group in it, cannot be used.
    #[error(transparent)]
    Storage(NodeError),

    /// The request was not accepted: there was no leader in time, or the group is overloaded. It
    /// had no effect, and never will.
    #[error("group {group}: the request was not accepted: {why}. It had no effect; retry")]
    Unavailable {
        /// The group.
        group: u64,
        /// The cause.
        why: String,
    },

    /// There was no result before the timeout. A command may have been applied, or may still be;
    /// [`Replica::submit`](crate::Replica::submit) allows waiting longer without applying it twice.
    /// A membership change or leader transfer can always be repeated.
    #[error(
        "group {group}: no result before the timeout: {why}. The request may have taken effect, or may still"
    )]
    Undecided {
        /// The group.
        group: u64,
        /// The most likely cause.
        why: String,
    },

    /// A member refused the request, and a plain retry would be refused too.
    #[error("group {group}: refused: {why}")]
    Refused {
        /// The group.
        group: u64,
        /// The reason, and what to do.
        why: String,
    },

    /// A change of several steps has stopped after the first, and a plain retry would not
    /// complete it.
    #[error("group {group}: the change is incomplete: {why}")]
    Incomplete {
        /// The group.
        group: u64,
        /// The reason, and what to do.
        why: String,
    },

    /// The command was applied exactly once, but its answer is lost. The answer could not be
    /// encoded or decoded, this member has [diverged](Error::Diverged), or it has caught up from a
    /// snapshot that no longer has the answer: a group caches 1 MiB of answers for each proposing
    /// replica.
    #[error("group {group}: the command was applied, but its answer is not known: {why}")]
    NoAnswer {
        /// The group.
        group: u64,
        /// The reason.
        why: String,
    },

    /// It is no longer known whether the command was applied. While this member was disconnected,
    /// the group evicted the member's session from the table that detects duplicate commands, and a
    /// snapshot replaced the entries that the member missed. The command was applied before that
    /// snapshot, or never will be. Check the state with [`Replica::read`](crate::Replica::read),
    /// and propose the command again if it has left no trace.
    ///
    /// A group has a session for each start of a replica that has proposed commands, and keeps the
    /// 64 that were used last.
    #[error(
        "group {group}: a snapshot has replaced the entries that tell whether the command was applied. It was, or never will be: \
         read the state, and propose it again if it is not there"
    )]
    Forgotten {
        /// The group.
        group: u64,
    },

    /// The stream has evicted this producer from its table, or has never known it. This call has
    /// appended nothing, but an earlier attempt with the same batch may have. Read the stream to
    /// find out, and [register](crate::Stream::register_producer) again.
    #[error(
        "group {group}: producer {producer} is not known, or no longer. An earlier attempt may have appended the batch: \
         read the stream, and register a new producer"
    )]
    UnknownProducer {
        /// The group.
        group: u64,
        /// The producer's id.
        producer: u64,
    },

    /// The stream's message at this offset was trimmed. To skip the lost messages, read from
    /// `first`.
    #[error(
        "group {group}: offset {offset} was trimmed: the stream starts at {first}. To skip the lost messages, read from there"
    )]
    Trimmed {
        /// The group.
        group: u64,
        /// The offset that was passed.
        offset: u64,
        /// The first offset that this member retains.
        first: u64,
    },

    /// This member's [digest](crate::StateMachine::digest) differs from that of a majority, so it
    /// serves no command or read. The call had no effect.
    #[error(
        "group {group}: this member's state has diverged from the others' at index {index}; ask another member, \
         and replace this one: see docs/recover/diverged-member.md"
    )]
    Diverged {
        /// The group.
        group: u64,
        /// The log index of the latest comparison.
        index: u64,
    },

    /// This member was removed from the group.
    #[error("group {group}: this member was removed from the group; ask another one")]
    Removed {
        /// The group.
        group: u64,
    },

    /// This replica has failed. The host's other groups keep running.
    /// [`Host::failure`](crate::Host::failure) gives the reason as a value.
    #[error("group {group}: this replica has failed: {why}. Fix the cause, then restart the process")]
    Failed {
        /// The group.
        group: u64,
        /// The cause.
        why: String,
    },

    /// This replica or its host has been stopped, or is stopping. The other members keep running. A
    /// pending command may have been applied.
    #[error("group {group}: this replica is stopped, or its host is shut down; ask another member")]
    Stopped {
        /// The group.
        group: u64,
    },
}

impl Error {
    /// Whether the same call on this replica may succeed later. This is false for
    /// [`Error::Stopped`], [`Error::Removed`], [`Error::Failed`] and [`Error::Diverged`], although
    /// other members may still serve the call.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Error::Unavailable { .. } | Error::Undecided { .. })
    }

    /// Whether the call certainly had no effect and never will, so that any retry is safe.
    #[must_use]
    pub fn had_no_effect(&self) -> bool {
        matches!(
            self,
            Error::Invalid { .. }
                | Error::UntrustedNetwork { .. }
                | Error::NoCryptoProvider
                | Error::Diverged { .. }
                | Error::Unavailable { .. }
                | Error::Refused { .. }
                | Error::Trimmed { .. }
        )
    }

    /// The error of a call whose earlier steps have had an effect, and whose next has this error.
    pub(crate) fn after_earlier_steps(self) -> Error {
        match self {
            Error::Unavailable { group, why } => Error::Undecided { group, why },
            Error::Refused { group, why } => Error::Incomplete { group, why },
            other => other,
        }
    }

    pub(crate) fn invalid(what: impl Display) -> Error {
        Error::Invalid { what: what.to_string() }
    }

    pub(crate) fn failed(group: u64, why: impl Display) -> Error {
        Error::Failed { group, why: why.to_string() }
    }
}

impl From<NodeError> for Error {
    fn from(e: NodeError) -> Self {
        use seawall::raft::Error::Log;
        Error::Storage(match e {
            NodeError::Storage(Log(e)) => NodeError::Storage(Log(e.with_remedy(Remedy::EmptyDirectory))),
            other => other,
        })
    }
}

impl From<seawall::raft::Error> for Error {
    fn from(e: seawall::raft::Error) -> Self {
        NodeError::from(e).into()
    }
}
