//! A leader that was removed from its group.

use openraft::async_runtime::WatchReceiver as _;
use openraft::storage::RaftStateMachine;
use openraft::{Raft, RaftTypeConfig};

/// Whether this node still leads a group that it was removed from.
///
/// A removed leader steps down after a delay (`Config::removed_leader_step_down`). Leave the next
/// membership change to its successor: openraft 0.10.0-alpha.37 panics in a debug build if a
/// removed leader makes one (`ReplicationHandler::append_membership`).
pub(crate) fn is_removed_leader<C: RaftTypeConfig, SM: RaftStateMachine<C>>(raft: &Raft<C, SM>) -> bool {
    let now = raft.metrics().borrow_watched().clone();
    now.current_leader.as_ref() == Some(&now.id)
        && now.membership_config.membership().get_node(&now.id).is_none()
}
