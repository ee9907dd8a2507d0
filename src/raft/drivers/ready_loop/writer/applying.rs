//! How far the state machine is.

use ::raft::Storage as _;

use crate::groups::Position;
use crate::raft::{GroupStorage, Result, WriteBatch};

/// **Invariant.** `durable` <= `applied` <= `handed_out`.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Applying {
    /// The index of the last entry or snapshot that was handed out.
    pub(in crate::raft) handed_out: u64,
    /// The last index that was reported as applied.
    pub(in crate::raft) applied: u64,
    /// The last index that a `Node`'s database has reported as durable.
    pub(in crate::raft) durable: Option<u64>,
    /// Whether committed entries stay in the log, because the state machine cannot take any.
    pub(in crate::raft) is_paused: bool,
}

impl Applying {
    /// Adds the reported positions to a batch that is being written anyway. The members as of
    /// `applied` must be stored, and raft must have no pending snapshot.
    pub(super) fn stage(&self, batch: &mut WriteBatch, storage: &GroupStorage) -> Result<()> {
        let group = storage.id();
        if self.applied > batch.applied_index(group)?
            && let Ok(term) = storage.term(self.applied)
        {
            batch.set_applied(group, self.applied, term)?;
        }
        match self.unstored_durable(storage) {
            Some(at) => batch.set_durably_applied(group, at.index, at.term),
            None => Ok(()),
        }
    }

    /// The database's durable position, if the log has not recorded it yet.
    pub(in crate::raft) fn unstored_durable(&self, storage: &GroupStorage) -> Option<Position> {
        let index = self.durable?;
        let (stored, _) = storage.durably_applied()?;
        if index <= stored {
            return None;
        }
        Some(Position { index, term: storage.term(index).ok()? })
    }
}
