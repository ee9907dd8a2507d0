//! The decisions about raft's state that the application's own loop shares with the drivers.

use ::raft::eraftpb::{ConfState, Entry};
use ::raft::{INVALID_ID, Raft, RawNode, StateRole, Storage};

use super::codec::conf_change::decode_change;
use crate::groups::ContentProblem;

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

/// The state that raft's previous write has stored.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct PreviousWrite {
    pub(in crate::raft) commit: u64,
    pub(in crate::raft) may_have_led: bool,
}

/// Whether a leader's commit index may be the first to cover a change of the members that other
/// voters have helped to commit. A new leader assumes that its last entry is a change.
///
/// Such a commit index must be durable before anyone learns of it. A removed member may then be
/// deleted, and a leader that had forgotten the commit would wait for that member's vote forever.
#[inline]
pub(in crate::raft) fn commits_change<S: Storage>(raft: &Raft<S>, previous: PreviousWrite) -> bool {
    let newly_committed = previous.commit + 1..=raft.raft_log.committed;
    let may_cover_change = if raft.state == StateRole::Leader {
        newly_committed.contains(&raft.pending_conf_index)
    } else {
        // A leader that has just stepped down has forgotten its change, but not its messages.
        previous.may_have_led && !newly_committed.is_empty()
    };
    may_cover_change && !is_only_voter(raft)
}

/// Why a committed configuration change has no effect. That depends only on the entry and the
/// configuration, so every member reaches the same verdict.
#[derive(Debug, thiserror::Error)]
pub(in crate::raft) enum ChangeError {
    #[error(transparent)]
    Unreadable(#[from] ContentProblem),
    #[error(transparent)]
    DoesNotFit(#[from] ::raft::Error),
}

/// Applies the change in a committed entry, and returns the new configuration.
///
/// A leader or candidate that is no longer a voter steps down: raft lets it continue, and panics at
/// its next commit (`Raft::maybe_commit` looks up its own progress).
pub(in crate::raft) fn apply_change<S: Storage>(
    raw: &mut RawNode<S>,
    entry: &Entry,
) -> Result<ConfState, ChangeError> {
    let applied = match decode_change(entry) {
        Ok(change) => raw.apply_conf_change(&change).map_err(ChangeError::from),
        Err(problem) => Err(problem.into()),
    };
    let raft = &mut raw.raft;
    if let Err(why) = &applied {
        let logger = &raft.raft_log.unstable.logger;
        slog::warn!(logger, "ignoring the configuration change at {}: {}", entry.index, why);
    } else if raft.state != StateRole::Follower && !raft.promotable() {
        raft.become_follower(raft.term, INVALID_ID);
    }
    applied
}
