//! The writes of a `ReadyLoop` that are no part of a Ready. They wait here while the log has no
//! buffer space, so that no call has to block for them.

use crate::groups::{KeyScope, Position};
use crate::raft::{GroupStorage, Result, WriteBatch};

/// The most bytes that a key's record takes beside the key and its value.
const KEY_OVERHEAD: u64 = 64;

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

/// The application's keys for the loop's next write.
#[derive(Default)]
pub(super) struct Keys(Vec<KeyWrite>);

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
        write.stage(&mut storage.log().batch())?;
        self.0.push(write);
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn size_in_log(&self) -> u64 {
        let size = |write: &KeyWrite| (write.key.len() + write.value.as_ref().map_or(0, Vec::len)) as u64;
        self.0.iter().map(|write| size(write) + KEY_OVERHEAD).sum()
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
        self.0.iter().try_for_each(|write| write.stage(&mut keys))?;
        stage(batch)?;
        batch.merge(&mut keys)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

/// Positions that only grow, and that need no sync of their own. 0 stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Positions {
    pub(super) commit: u64,
    pub(super) durably_applied: Position,
    pub(super) compact_to: u64,
}

impl Positions {
    pub(super) fn is_empty(&self) -> bool {
        *self == Positions::default()
    }

    /// Stages a postponed commit index, unless a later write has passed it.
    pub(super) fn stage_commit(&self, batch: &mut WriteBatch, storage: &GroupStorage) -> Result<()> {
        if self.commit > 0 && self.commit > storage.hard_state().commit {
            batch.set_commit(storage.id(), self.commit)?;
        }
        Ok(())
    }

    /// Stages those that a later write has not passed meanwhile.
    pub(super) fn stage(&self, batch: &mut WriteBatch, storage: &GroupStorage) -> Result<()> {
        let group = storage.id();
        self.stage_commit(batch, storage)?;
        let Position { index, term } = self.durably_applied;
        if storage.durably_applied().is_some_and(|(stored, _)| stored < index) {
            batch.set_durably_applied(group, index, term)?;
        }
        batch.compact(group, self.compact_to)
    }
}
