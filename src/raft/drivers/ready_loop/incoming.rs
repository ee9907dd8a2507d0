//! Checks a leader's snapshot before the loop acts on it.

use ::raft::eraftpb::{Message, MessageType, Snapshot};
use ::raft::{Raft, StateRole};

use crate::raft::store::storage::last;
use crate::raft::{GroupStorage, Result, SafeStorage, SnapshotPolicy};

/// Whether a snapshot for which no file was received has come without its data. Installing it would
/// replace the state machine by an empty one. `is_empty_state` says whether the sender has no data.
pub(super) fn lacks_data(storage: &GroupStorage, snapshot: &Snapshot, is_empty_state: bool) -> bool {
    if !snapshot.data.is_empty() {
        return false;
    }
    if !storage.shared().providers().streams(storage.id()) {
        return !is_empty_state;
    }
    // A database that streams receives the data by itself.
    storage.snapshot_policy() == SnapshotPolicy::Kept
}

/// Gives raft back the stored entries that follow its pending snapshot.
///
/// After `request_snapshot`, raft accepts any snapshot from its commit index on, even a late copy
/// of an earlier one, and discards the whole log. This member may have acknowledged the later
/// entries. `ReadyLoop::step` ignores such a copy, so this is for direct calls of `RawNode::step`.
#[inline]
pub(super) fn keep_later_entries(raft: &mut Raft<SafeStorage>) -> Result<()> {
    if raft.snap().is_some() { append_stored_entries(raft) } else { Ok(()) }
}

#[cold]
fn append_stored_entries(raft: &mut Raft<SafeStorage>) -> Result<()> {
    let storage = raft.store().group();
    let kept = raft.raft_log.last_index();
    let stored = storage.read()?;
    let stored_last = last(&stored).index;
    // By log matching, the stored log then begins with raft's.
    let is_prefix = stored.term(kept) == Some(raft.raft_log.last_term());
    drop(stored);
    if is_prefix && kept < stored_last && raft.state != StateRole::Leader {
        let entries = storage.collect(kept + 1..stored_last + 1, None)?;
        raft.raft_log.append(&entries);
        // Raft may have compared a candidate's log with the shortened one.
        let grants_vote = |m: &Message| m.get_msg_type() == MessageType::MsgRequestVoteResponse && !m.reject;
        raft.msgs.retain(|message| !grants_vote(message));
    }
    // Entries that were not stored yet are gone, but their acknowledgements are still to be sent.
    let end = raft.raft_log.last_index();
    let is_untrue =
        |m: &Message| m.get_msg_type() == MessageType::MsgAppendResponse && !m.reject && m.index > end;
    raft.msgs.retain(|message| !is_untrue(message));
    Ok(())
}
