//! The positions that a `ReadyLoop` writes without a Ready. They wait here while the log has no
//! buffer space, so that no call has to block for them.

use crate::groups::Position;
use crate::raft::{GroupStorage, Result, WriteBatch};

/// Positions that only grow, and that need no sync of their own. 0 stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Positions {
    pub(super) commit: u64,
    pub(super) durably_applied: Position,
    pub(super) compact_to: u64,
    /// The checkpoint that `compact_to` completes, if its snapshot may have used the reserve.
    pub(super) checkpoint: u64,
}

impl Positions {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        *self == Positions::default()
    }

    /// Forgets the positions of a checkpoint. Returns whether there were any.
    pub(super) fn forget_checkpoint(&mut self) -> bool {
        let before = std::mem::replace(self, Positions { commit: self.commit, ..Positions::default() });
        before != *self
    }

    /// Stages a postponed commit index, unless a later write has passed it.
    #[inline(always)]
    pub(super) fn stage_commit(&self, batch: &mut WriteBatch, storage: &GroupStorage) -> Result<()> {
        if self.commit > 0 && self.commit > storage.hard_state().commit {
            batch.set_commit(storage.id(), self.commit)?;
        }
        Ok(())
    }

    /// Stages those that a later write has not passed meanwhile. They may use the space that is
    /// reserved for a full disk, because they let a purge free space.
    pub(super) fn stage(&self, batch: &mut WriteBatch, storage: &GroupStorage) -> Result<()> {
        let group = storage.id();
        let Position { index, term } = self.durably_applied;
        let is_newly_durable = storage.durably_applied().is_some_and(|(stored, _)| stored < index);
        let mut reached = self.commit.max(self.compact_to).max(self.checkpoint);
        if is_newly_durable {
            reached = reached.max(index);
        }
        batch.allow_reserve_up_to(group, reached)?;
        self.stage_commit(batch, storage)?;
        if is_newly_durable {
            batch.set_durably_applied(group, index, term)?;
        }
        batch.compact(group, self.compact_to)
    }
}
