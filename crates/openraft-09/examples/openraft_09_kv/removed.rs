//! A leader that was removed from its group.

use crate::version::{Raft, metrics};

/// Whether this node still leads a group that it was removed from. Membership changes are left to
/// its successor.
pub(crate) fn is_removed_leader(raft: &Raft) -> bool {
    let now = metrics(raft);
    now.current_leader == Some(now.id) && now.membership_config.membership().get_node(&now.id).is_none()
}
