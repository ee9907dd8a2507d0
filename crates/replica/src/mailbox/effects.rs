//! The results that the applier leaves in the mailbox.

use super::session::Outcome;
use crate::wire::metadata::Metadata;

/// The results of applying a batch.
#[derive(Default)]
pub(crate) struct Effects {
    /// The outcomes of the local session's commands, by number.
    pub(crate) outcomes: Vec<(u64, Outcome)>,
    pub(crate) is_session_evicted: bool,
    /// The group's new metadata, if the batch changed it.
    pub(crate) metadata: Option<Metadata>,
    /// The index and value of the last digest that was computed.
    pub(crate) digest: Option<(u64, u64)>,
    /// The indexes of commands that the operator had skipped.
    pub(crate) skipped: Vec<u64>,
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}
