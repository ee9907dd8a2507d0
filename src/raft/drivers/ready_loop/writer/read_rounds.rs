//! Gives each linearizable read a heartbeat context of its own.
//!
//! A leader confirms a read with a round of heartbeats. Raft labels that round with the requester's
//! context, and takes a quorum of responses with that label as confirmation of the read and of all
//! earlier ones. If the network repeats a request that was already answered, raft queues its
//! context again. A late response from the first round then confirms every read in between, even if
//! the leader was deposed long ago.
//!
//! **Invariant.** No heartbeat leaves with a requester's context. It has a label that this leader
//! has never used before the read arrived. Raft takes the context of the answer from the request,
//! so requesters never see a label.

use ::raft::eraftpb::MessageType;
use ::raft::{Raft, StateRole, Storage};

use crate::raft::drivers::ready_loop::guards::is_only_voter;

/// Keeps labels apart from the contexts that applications choose.
const PREFIX: [u8; 8] = *b"\0seawall";

#[derive(Debug, Default)]
pub(super) struct ReadRounds {
    /// The number of labels so far. It may start again with each process, because a restarted
    /// member leads only in a new term, in which raft ignores all earlier responses.
    count: u64,
}

impl ReadRounds {
    fn next_label(&mut self) -> Vec<u8> {
        self.count += 1;
        [PREFIX, self.count.to_le_bytes()].concat()
    }

    /// Relabels the reads that have arrived since the last call, and the heartbeats that raft is
    /// about to send. At least one read must be pending.
    pub(super) fn relabel<S: Storage>(&mut self, raft: &mut Raft<S>) {
        let reads = &mut raft.read_only;
        // A requester may choose any context, even one that looks like a label.
        let has_own_context = |key: &&Vec<u8>| {
            let request = reads.pending_read_index.get(*key).and_then(|read| read.req.entries.first());
            request.is_some_and(|request| request.data == key.as_slice())
        };
        let unlabelled = reads.read_index_queue.iter().rev().take_while(has_own_context).count();
        let contexts = reads.read_index_queue.split_off(reads.read_index_queue.len() - unlabelled);
        let requests: Vec<_> =
            contexts.iter().filter_map(|context| reads.pending_read_index.remove_entry(context)).collect();
        for (context, request) in requests {
            let mut label = self.next_label();
            if label == context {
                label = self.next_label();
            }
            reads.read_index_queue.push_back(label.clone());
            reads.pending_read_index.insert(label, request);
        }
        debug_assert_eq!(reads.read_index_queue.len(), reads.pending_read_index.len());

        // These heartbeats leave after the newest read has arrived, so each may confirm it.
        let newest = reads.last_pending_request_ctx().unwrap_or_default();
        let heartbeats = raft.msgs.iter_mut().filter(|m| m.get_msg_type() == MessageType::MsgHeartbeat);
        for heartbeat in heartbeats {
            #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
            heartbeat.set_context(newest.clone().into());
        }
    }
}

/// Answers the reads of a leader that is its own quorum. In a joint configuration raft would wait
/// for another member's response, even if there is no other member.
#[inline]
pub(in crate::raft) fn confirm_own_reads<S: Storage>(raft: &mut Raft<S>) {
    if raft.pending_read_count() > 0 && raft.state == StateRole::Leader && is_only_voter(raft) {
        // This is raft's own check for reads that a smaller quorum has confirmed.
        raft.post_conf_change();
    }
}
