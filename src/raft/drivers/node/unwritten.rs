//! Bounds the entries that raft has accepted and the node has not written yet.
//!
//! **Invariant.** Those entries fit into one batch of the log, because raft puts all of them into
//! its next Ready.

use ::raft::eraftpb::{Entry, Message, MessageType};

use super::Node;
use super::config::BATCH_OVERHEAD;
use super::error::{NodeError, NodeResult};
use crate::format::encrypted;
use crate::raft::drivers::driving::pending_writes::{RECORD_OVERHEAD, size_in_log};

const ENCRYPTION_OVERHEAD: u64 = encrypted::OVERHEAD as u64;

impl Node {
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

    /// Drops those entries of an append that the next batch could not take. The leader sends them
    /// again, as after a lost message.
    ///
    /// The leader's limit on a message does not suffice: a small entry takes several times as much
    /// in the log as on the wire, and the leader may have larger segments.
    pub(super) fn truncate_to_one_batch(&self, message: &mut Message) {
        if message.get_msg_type() != MessageType::MsgAppend {
            return;
        }
        let waiting = self.raft.raft_log.unstable();
        let overhead = waiting.entries.len() as u64 * (RECORD_OVERHEAD + ENCRYPTION_OVERHEAD);
        let mut bytes = BATCH_OVERHEAD + waiting.entries_size as u64 + overhead;
        let limit = self.wal().max_batch_size();
        let fits = |entry: &&Entry| {
            bytes += size_in_log(entry) + ENCRYPTION_OVERHEAD;
            bytes <= limit
        };
        let fitting = message.entries.iter().take_while(fits).count();
        // The estimate is too high for the largest entries, which only the log can judge.
        let least = usize::from(waiting.entries.is_empty());
        message.entries.truncate(fitting.max(least));
    }
}
