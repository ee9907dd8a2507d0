//! Conditions that raft 0.7.0 assumes of its caller, and panics or misbehaves without.

use ::raft::eraftpb::{ConfState, Entry};
use ::raft::{INVALID_ID, Raft, RawNode, StateRole, Storage};

use crate::groups::ContentProblem;
use crate::raft::store::codec::conf_change::decode_change;
use crate::raft::{GroupStorage, Result};

/// Upper bound for `Config::max_inflight_msgs`. Raft preallocates 8 bytes per slot for each peer.
pub(in crate::raft) const MAX_INFLIGHT: usize = 1 << 24;

/// Why a committed configuration change has no effect. That depends only on the entry and the
/// configuration, so every member reaches the same verdict.
#[derive(Debug, thiserror::Error)]
pub(in crate::raft) enum IgnoredChange {
    #[error(transparent)]
    Unreadable(#[from] ContentProblem),
    #[error(transparent)]
    DoesNotFit(#[from] ::raft::Error),
}

/// Waits until the group is durable, because raft assumes that its initial state is. An earlier
/// driver on the same open log may have left a batch in flight. An untouched group does not wait
/// for the writes of others, or a host would pay a sync for each group that it starts.
pub(in crate::raft) fn wait_until_durable(storage: &GroupStorage) -> Result<()> {
    let wal = storage.shared().wal();
    let durable = wal.durable_lsn();
    if durable < wal.next_lsn() && !storage.read()?.is_untouched(durable) {
        wal.sync()?;
    }
    Ok(())
}

/// Applies the configuration change in a committed entry, and returns the new configuration.
///
/// A leader or candidate that is no longer a voter steps down: raft lets it continue, and panics at
/// its next commit (`Raft::maybe_commit` looks up its own progress).
pub(in crate::raft) fn apply_change<S: Storage>(
    node: &mut RawNode<S>,
    entry: &Entry,
) -> Result<ConfState, IgnoredChange> {
    let members = node.apply_conf_change(&decode_change(entry)?)?;
    let raft = &mut node.raft;
    if raft.state != StateRole::Follower && !raft.promotable() {
        raft.become_follower(raft.term, INVALID_ID);
    }
    Ok(members)
}

/// Whether this node is the only voter, which elects itself without sending a message. Unlike
/// `ProgressTracker::is_singleton`, this also covers a joint configuration in which it is the only
/// voter of both halves.
#[inline]
pub(in crate::raft) fn is_only_voter<S: Storage>(raft: &Raft<S>) -> bool {
    let members = raft.prs();
    let voters = members.iter().len() - members.conf().learners().len();
    debug_assert_eq!(voters, members.conf().voters().ids().iter().count());
    raft.promotable() && voters == 1
}

/// Whether raft accepts `index` as its new applied index. After a snapshot, its applied index may
/// already be higher, and the snapshot's own index is accepted only once it is durable in the log.
pub(in crate::raft) fn may_advance_apply<S: Storage>(raft: &Raft<S>, index: u64) -> bool {
    let log = &raft.raft_log;
    index > log.applied && index <= log.committed.min(log.persisted)
}
