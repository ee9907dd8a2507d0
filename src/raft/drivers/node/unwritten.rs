//! Backpressure: bounds the entries that raft has accepted and the node has not written yet.

use ::raft::eraftpb::Message;

use super::Node;
use super::error::{NodeError, NodeResult};
use crate::raft::drivers::driving::pending_writes::RECORD_OVERHEAD;

impl Node {
    /// Whether [`Node::step`] would return `Busy` for this message until the node has been driven.
    #[doc(hidden)]
    pub fn must_write_before(&self, message: &Message) -> bool {
        self.check_message_fits(message).is_err()
    }

    pub(super) fn check_message_fits(&self, message: &Message) -> NodeResult<()> {
        let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        self.check_unwritten_limit(bytes, message.entries.len())
    }

    /// Returns `Busy` if `entries` more entries with `more` bytes would exceed the limits on
    /// unwritten data.
    pub(super) fn check_unwritten_limit(&self, more: u64, entries: usize) -> NodeResult<()> {
        let waiting = self.raft.raft_log.unstable();
        let unwritten = waiting.entries_size as u64;
        let bytes = unwritten.saturating_add(more);
        let in_log =
            bytes.saturating_add(RECORD_OVERHEAD.saturating_mul((waiting.entries.len() + entries) as u64));
        let too_much = bytes > self.config.max_unwritten_size || in_log > self.config.max_unwritten_encoded;
        if more > 0 && unwritten > 0 && too_much {
            return Err(NodeError::Busy { group: self.group, bytes: unwritten });
        }
        Ok(())
    }
}
