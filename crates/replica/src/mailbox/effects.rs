//! The results that the applier leaves in the mailbox.

use super::session::Outcome;
use crate::wire::metadata::Metadata;

/// The digest of the state at a log index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest {
    pub(crate) index: u64,
    pub(crate) value: u64,
}

/// The results of applying a batch.
#[derive(Default)]
pub(crate) struct Effects {
    /// The outcomes of the local session's commands, by number.
    pub(crate) outcomes: Vec<(u64, Outcome)>,
    pub(crate) is_session_evicted: bool,
    /// The group's new metadata, if the batch changed it.
    pub(crate) metadata: Option<Box<Metadata>>,
    /// The last digest that was computed.
    pub(crate) digest: Option<Digest>,
    /// The indexes of commands that the operator had skipped.
    pub(crate) skipped: Vec<u64>,
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}
