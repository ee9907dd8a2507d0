//! The failures of a state machine and of its snapshots.

use std::io;

use seawall::raft::{Error as StoreError, NodeError};
use tokio::task::JoinError;

use crate::reason::FailureReason;
use crate::wire::envelope::EnvelopeError;

const RUNBOOK: &str = "Deploy a fix, or skip the command on every member with `HostOptions::skip_command`";

/// A call of the application's code has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplicationError {
    #[error("{0}")]
    Panic(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The data that requires an application version.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Versioned {
    #[error("the stored state")]
    StoredState,
    #[error("it")]
    Snapshot,
    #[error("the command at index {0}")]
    Command(u64),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error("the replica has ended")]
    Ended,
    #[error("the state machine failed earlier")]
    FailedEarlier,
    #[error("{what} requires application version {required}, and this member has {own}; upgrade it")]
    OldApplication { what: Versioned, required: u32, own: u32 },
    #[error("the state machine's position {0}")]
    Position(EnvelopeError),
    #[error("the entry at index {index} {source}")]
    Entry { index: u64, source: EnvelopeError },
    #[error("the command at index {index} cannot be decoded: {source}. {RUNBOOK}")]
    Undecodable { index: u64, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("decoding the command at index {index} panicked: {source}. {RUNBOOK}")]
    DecoderPanic { index: u64, source: ApplicationError },
    #[error("the state machine panicked at the command at index {index}: {source}. {RUNBOOK}")]
    ApplyPanic { index: u64, source: ApplicationError },
    #[error(
        "the command at index {index} does not continue this stream. Check that all members run the group as a stream"
    )]
    UnexpectedStamp { index: u64 },
    #[error(
        "as the command of a stream, the entry at index {index} {source}. Was the group created as a stream?"
    )]
    NoStream { index: u64, source: EnvelopeError },
    #[error("the entry at index {index} is not the one that this stream's snapshot was taken at")]
    OtherStream { index: u64 },
    #[error("`StateMachine::digest` panicked: {0}")]
    DigestPanic(ApplicationError),
    #[error("the state machine's transaction has failed to begin: {0}")]
    Begin(ApplicationError),
    #[error("the state machine's transaction has failed: {0}")]
    CommitOfSnapshot(ApplicationError),
    #[error(
        "the state machine's transaction has failed at index {index}: {source}. If the command there is the cause: \
         {RUNBOOK}"
    )]
    CommitOfCommand { index: u64, source: ApplicationError },
    #[error(
        "the state machine's transaction has failed at indexes {first} to {last}: {source}{}",
        if *.is_recorded { ". The next start applies them one at a time, to find the command" } else { "" }
    )]
    CommitOfBatch { first: u64, last: u64, is_recorded: bool, source: ApplicationError },
    #[error("the snapshot at index {index} cannot be loaded: {source}")]
    Install { index: u64, source: Box<ApplyError> },
    #[error("the snapshot is no longer needed: the replica has ended, or has a newer one")]
    ObsoleteSnapshot,
    #[error("the state machine has failed to sync: {0}")]
    Sync(ApplicationError),
    #[error("`HostOptions::snapshots_on_demand` needs an implementation of `StateMachine::snapshot_view`")]
    NoView,
    #[error(
        "the log has grown by {0} bytes during the transfer, and must be compacted. Raise `HostOptions::max_log_bytes`"
    )]
    SlowTransfer(u64),
    #[error("the transfer has stalled while another member waited for a snapshot, and will be repeated")]
    Preempted,
    #[error(transparent)]
    Application(#[from] ApplicationError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Task(#[from] JoinError),
}

impl ApplyError {
    fn is_shortage(&self) -> bool {
        use ApplicationError::Io;
        match self {
            ApplyError::Begin(Io(e))
            | ApplyError::Sync(Io(e))
            | ApplyError::CommitOfSnapshot(Io(e))
            | ApplyError::CommitOfCommand { source: Io(e), .. }
            | ApplyError::CommitOfBatch { source: Io(e), .. }
            | ApplyError::Application(Io(e))
            | ApplyError::Io(e) => seawall::error::is_shortage(e),
            ApplyError::Store(e) => e.is_shortage(),
            _ => false,
        }
    }

    pub(crate) fn reason(&self) -> FailureReason {
        if self.is_shortage() {
            return FailureReason::Shortage;
        }
        match self {
            ApplyError::Undecodable { index, .. }
            | ApplyError::DecoderPanic { index, .. }
            | ApplyError::ApplyPanic { index, .. }
            | ApplyError::CommitOfCommand { index, .. } => FailureReason::Command { index: *index },
            ApplyError::FailedEarlier
            | ApplyError::DigestPanic(_)
            | ApplyError::Begin(_)
            | ApplyError::Sync(_)
            | ApplyError::NoView
            | ApplyError::CommitOfSnapshot(_)
            | ApplyError::CommitOfBatch { .. }
            | ApplyError::Application(_) => FailureReason::StateMachine,
            ApplyError::OldApplication { required, .. } => {
                FailureReason::OldApplication { required: *required }
            }
            ApplyError::Position(_)
            | ApplyError::Entry { .. }
            | ApplyError::NoStream { .. }
            | ApplyError::UnexpectedStamp { .. } => FailureReason::UnknownFormat,
            ApplyError::OtherStream { .. } => FailureReason::OtherHistory,
            ApplyError::Install { source, .. } => source.reason(),
            ApplyError::Io(_) | ApplyError::Store(_) => FailureReason::Storage,
            ApplyError::Node(e) => FailureReason::of_node(e),
            ApplyError::Ended
            | ApplyError::ObsoleteSnapshot
            | ApplyError::SlowTransfer(_)
            | ApplyError::Preempted
            | ApplyError::Task(_) => FailureReason::Internal,
        }
    }
}
