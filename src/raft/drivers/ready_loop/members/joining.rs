//! Keeps a member that joins without a configuration from accepting a log that does not list the
//! group's initial members.
//!
//! Such a member would apply only the later changes, and could conclude that it is the only voter.
//! It must learn the members from a snapshot, so it answers the first entries with a request for
//! one. A log that does list its initial members begins with a change that adds a voter.

use ::raft::Raft;
use ::raft::eraftpb::{EntryType, MessageType};

use crate::raft::SafeStorage;
use crate::raft::drivers::ready_loop::guards::message_to;
use crate::raft::drivers::ready_loop::input::changes::try_change;
use crate::raft::store::codec::conf_change::decode_change;

/// Takes back the appends that raft has accepted since the last Ready, if they begin such a log.
/// The member's log was empty and nothing was sent since, so this equals the loss of those
/// messages.
#[inline]
pub(in crate::raft) fn drop_log_without_members(raft: &mut Raft<SafeStorage>) {
    if raft.prs().iter().len() == 0 {
        request_first_snapshot(raft);
    }
}

#[cold]
fn request_first_snapshot(raft: &mut Raft<SafeStorage>) {
    let Some(first) = raft.raft_log.unstable_entries().first() else { return };
    let adds_voter = first.get_entry_type() != EntryType::EntryNormal
        && decode_change(first).is_ok_and(|change| try_change(raft, &change).is_ok());
    // If another loop has stored entries, the application may know the members from elsewhere.
    if first.index != 1 || adds_voter || raft.store().group().recovered().last_index > 0 {
        return;
    }
    raft.msgs.clear();
    raft.read_states.clear();
    raft.raft_log.unstable.entries.clear();
    raft.raft_log.unstable.entries_size = 0;
    raft.raft_log.committed = 0;
    if raft.leader_id != ::raft::INVALID_ID {
        let mut request = message_to(raft, raft.leader_id, MessageType::MsgAppendResponse);
        request.reject = true;
        request.request_snapshot = 1;
        raft.msgs.push(request);
    }
}
