//! Tells why raft reads entries.

use std::io::Write as _;

use ::raft::GetEntriesContext;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadPurpose {
    Send,
    /// The entries are committed, and go into a `Ready` or a `LightReady`.
    Apply,
    /// Raft looks for a configuration change that is committed and not applied.
    FindChange,
    /// The application reads through raft's trait.
    Other,
}

impl ReadPurpose {
    pub(super) fn of(context: &GetEntriesContext) -> ReadPurpose {
        if context.can_async() {
            return ReadPurpose::Send;
        }
        // Raft shows the rest of a context only through `Debug`. A longer text is cut off.
        let mut text = [0; 48];
        drop(write!(text.as_mut_slice(), "{context:?}"));
        let name = text.strip_prefix(b"GetEntriesContext(").unwrap_or_default();
        if name.starts_with(b"GenReady") {
            ReadPurpose::Apply
        } else if name.starts_with(b"TransferLeader") || name.starts_with(b"CommitByVote") {
            ReadPurpose::FindChange
        } else {
            ReadPurpose::Other
        }
    }
}
