//! Holds back `RawNode::request_snapshot` until the leader can serve it.
//!
//! Raft asks for a snapshot at the follower's last index, and rejects every append until one comes.
//! If the leader needs this follower in order to commit that index, the group stops for good.
//!
//! **Invariant.** Raft has an open request only for an entry of the present leader, which has
//! either committed that entry, or gets its acknowledgement with each repetition of the request.

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{INVALID_INDEX, Raft, StateRole};

use crate::raft::SafeStorage;
use crate::raft::drivers::ready_loop::guards::message_to;

/// A request waits for a pause in the load until this many further entries are committed.
const MAX_WAIT: u64 = 16;

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::raft) enum SnapshotRequest {
    #[default]
    None,
    /// The request was taken away from raft when the log ended at this index.
    Held { since: u64 },
    /// Raft has the request, since a moment in this term.
    Open { term: u64 },
}

fn is_request(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppendResponse && message.request_snapshot != INVALID_INDEX
}

impl SnapshotRequest {
    /// Whether there is a request to review, here or in raft.
    #[inline]
    pub(in crate::raft) fn exists(&self, raft: &Raft<SafeStorage>) -> bool {
        !matches!(self, SnapshotRequest::None) || raft.pending_request_snapshot != INVALID_INDEX
    }

    /// Takes raft's request away, or gives it back. Call it before raft's messages are taken.
    pub(in crate::raft) fn review(&mut self, raft: &mut Raft<SafeStorage>) {
        let is_open = raft.pending_request_snapshot != INVALID_INDEX;
        let since = match *self {
            SnapshotRequest::Open { term } if is_open && term == raft.term => return acknowledge(raft),
            // Raft too forgets a request when its member campaigns.
            SnapshotRequest::Held { since } if raft.state == StateRole::Follower => since,
            _ if is_open => raft.pending_request_snapshot,
            _ => {
                *self = SnapshotRequest::None;
                return;
            }
        };
        // While the request is open, a late copy of an older snapshot makes raft discard the
        // entries after the commit index. So wait for a moment without any, unless the load never
        // pauses.
        let log = &raft.raft_log;
        let is_due = log.committed == log.last_index() || log.committed >= since + MAX_WAIT;
        if is_due && log.last_term() == raft.term && (is_open || raft.request_snapshot().is_ok()) {
            *self = SnapshotRequest::Open { term: raft.term };
            acknowledge(raft);
        } else {
            *self = SnapshotRequest::Held { since };
            raft.pending_request_snapshot = INVALID_INDEX;
            raft.msgs.retain(|message| !is_request(message));
        }
    }
}

/// Adds the acknowledgement of the requested entry to a request that is about to be sent.
fn acknowledge(raft: &mut Raft<SafeStorage>) {
    let index = raft.raft_log.last_index();
    let is_response = |message: &&Message| message.get_msg_type() == MessageType::MsgAppendResponse;
    let Some(request) = raft.msgs.iter().rfind(is_response).filter(|last| is_request(last)) else { return };
    if raft.raft_log.committed < index {
        let mut response = message_to(raft, request.to, MessageType::MsgAppendResponse);
        response.index = index;
        response.commit = raft.raft_log.committed;
        raft.msgs.push(response);
    }
}
