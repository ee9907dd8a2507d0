//! Keeps a member that joins without a configuration from accepting a log that does not list the
//! group's initial members.
//!
//! Such a member would apply only the later changes, and could conclude that it is the only voter.
//! It must learn the members from a snapshot, which the leader sends in place of entry 1 once it
//! has a checkpoint after the change. A log that does list its initial members begins with a
//! configuration change.

use ::raft::eraftpb::{Entry, EntryType};
use ::raft::{Raft, RawNode};

use crate::raft::SafeStorage;

/// Takes back the appends that raft has accepted since the last Ready, if they begin such a log.
/// The member's log was empty and nothing was sent since, so this equals the loss of those
/// messages.
#[inline]
pub(super) fn drop_log_without_members(raw: &mut RawNode<SafeStorage>) {
    let raft = &mut raw.raft;
    let lacks_members = |first: &Entry| first.index == 1 && first.get_entry_type() == EntryType::EntryNormal;
    if raft.prs().iter().len() == 0 && raft.raft_log.unstable_entries().first().is_some_and(lacks_members) {
        drop_unwritten_log(raft);
    }
}

#[cold]
fn drop_unwritten_log(raft: &mut Raft<SafeStorage>) {
    // Another loop has stored entries, and the application may know the members from elsewhere.
    if raft.store().group().recovered().last_index > 0 {
        return;
    }
    slog::warn!(
        raft.raft_log.unstable.logger,
        "this member was created without members, so it waits for a snapshot: the leader must save a checkpoint"
    );
    raft.msgs.clear();
    raft.read_states.clear();
    raft.raft_log.unstable.entries.clear();
    raft.raft_log.unstable.entries_size = 0;
    raft.raft_log.committed = 0;
}
