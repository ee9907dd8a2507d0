//! The writes of a `ReadyLoop` that are no part of a Ready. They wait here while the log has no
//! buffer space, so that no call has to block for them.

use crate::groups::{KeyScope, Position};
use crate::raft::{GroupStorage, Result, WriteBatch};

/// A write of the application to one of its keys.
struct KeyWrite {
    scope: KeyScope,
    key: Vec<u8>,
    /// `None` deletes the key.
    value: Option<Vec<u8>>,
}

impl KeyWrite {
    fn stage(&self, batch: &mut WriteBatch) -> Result<()> {
        match &self.value {
            Some(value) => batch.put(self.scope, &self.key, value),
            None => batch.delete(self.scope, &self.key),
        }
    }
}

/// The application's keys for the loop's next write. They fit into one batch.
#[derive(Default)]
pub(super) struct Keys {
    writes: Vec<KeyWrite>,
    size_in_log: u64,
}

impl Keys {
    /// Adds a write, unless the log would refuse it.
    pub(super) fn add(
        &mut self,
        storage: &GroupStorage,
        scope: KeyScope,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        let write = KeyWrite { scope, key: key.to_vec(), value: value.map(<[u8]>::to_vec) };
        let mut trial = storage.log().batch();
        write.stage(&mut trial)?;
        let size = self.size_in_log + trial.size_in_log();
        let max = storage.shared().wal().max_batch_size();
        if size > max {
            return Err(crate::Error::BatchTooLarge { size, max }.into());
        }
        self.writes.push(write);
        self.size_in_log = size;
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(super) fn size_in_log(&self) -> u64 {
        self.size_in_log
    }

    pub(super) fn stage(&self, batch: &mut WriteBatch) -> Result<()> {
        self.writes.iter().try_for_each(|write| write.stage(batch))
    }

    /// Stages the keys together with whatever `stage` stages, or else nothing at all.
    pub(super) fn stage_with(
        &self,
        batch: &mut WriteBatch,
        storage: &GroupStorage,
        stage: impl FnOnce(&mut WriteBatch) -> Result<()>,
    ) -> Result<()> {
        if self.is_empty() {
            return stage(batch);
        }
        let mut keys = storage.log().batch();
        self.stage(&mut keys)?;
        stage(batch)?;
        batch.merge(&mut keys)
    }

    pub(super) fn clear(&mut self) {
        self.writes.clear();
        self.size_in_log = 0;
    }
}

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
    pub(super) fn is_empty(&self) -> bool {
        *self == Positions::default()
    }

    /// Forgets the positions of a checkpoint. Returns whether there were any.
    pub(super) fn forget_checkpoint(&mut self) -> bool {
        let before = std::mem::replace(self, Positions { commit: self.commit, ..Positions::default() });
        before != *self
    }

    /// Stages a postponed commit index, unless a later write has passed it.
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
