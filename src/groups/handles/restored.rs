//! Records that a log may have lost whole Raft groups, so that it marks the groups that it creates.

use super::log::GroupLog;
use crate::groups::store::batch::WriteBatch;
use crate::groups::store::new_groups::MarkedApply;
use crate::groups::types::error::Result;
use crate::groups::types::position::Position;
use crate::groups::types::raft_signature::{HARD_STATE, MARK, is_of_openraft, is_of_raft, mark_of};
use crate::groups::types::restore_key::RestoreKey;
use crate::groups::types::state::State;
use crate::{Flush, LostData, SubmitOptions, Wait};

impl WriteBatch {
    /// Marks a Raft group with this state, until a leader has said how much it must catch up.
    ///
    /// # Errors
    /// As [`WriteBatch::set`].
    #[doc(hidden)]
    pub fn mark(&mut self, group: u64, state: &State) -> Result<()> {
        const NOT_FINAL: [u8; 1] = [0];
        let (hard, _) = state.get(HARD_STATE).unwrap_or_default();
        let earlier = mark_of(state).unwrap_or_default();
        let at = Position { index: hard.index.max(earlier.index), term: hard.term.max(earlier.term) };
        self.set(group, MARK, at, &NOT_FINAL)
    }
}

impl GroupLog {
    /// Turns the log's record of a loss into the marks of its Raft groups, including those that it
    /// has yet to create. A Raft layer calls it at the end of its open.
    ///
    /// # Errors
    /// [`Error::Log`](crate::groups::Error::Log).
    #[doc(hidden)]
    pub fn note_loss(&self) -> Result<()> {
        let disk = self.wal().disk();
        if LostData::read(&**disk, self.wal().durable_lsn())?.affects_all {
            // The marks follow the keys in the log, and are synced before the record is cleared.
            match self.submit_keys_of_loss() {
                // A log must open on a full disk, and the reserve may hold only one key.
                Err(e) if e.is_full() => {
                    let mut batch = self.batch();
                    batch.put_restore_key(RestoreKey::Declaration)?;
                    self.submit_keys(batch)?;
                }
                submitted => submitted?,
            }
        }
        self.mark_after_loss()
    }

    fn submit_keys_of_loss(&self) -> Result<()> {
        let is_of_host = LostData::is_of_host(&**self.wal().disk())?;
        let mut batch = self.batch();
        let mut has_group = false;
        for group in self.groups().into_iter().filter_map(|id| self.group(id)) {
            let state = group.state()?;
            let is_hosted = is_of_host && !group.has_member_id()?;
            if is_of_openraft(&state) || (is_of_raft(&state) && !is_hosted) {
                batch.put_restore_key(RestoreKey::Group(group.id()))?;
                has_group = true;
                self.submit_keys_if_large(&mut batch)?;
            }
        }
        if !has_group && !is_of_host {
            batch.put_restore_key(RestoreKey::Declaration)?;
        }
        self.submit_keys(batch)
    }

    /// Durably marks these groups of a log that is an older copy, as an open does for a backup.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn mark_restored(&self, groups: &[u64]) -> Result<()> {
        let mut batch = self.batch();
        for group in groups.iter().filter_map(|id| self.group(*id)) {
            batch.mark(group.id(), &group.state()?)?;
            batch.put_restore_key(RestoreKey::Group(group.id()))?;
            self.submit_keys_if_large(&mut batch)?;
        }
        if self.groups().is_empty() {
            batch.put_restore_key(RestoreKey::Declaration)?;
        }
        self.submit_keys(batch)?;
        self.sync()
    }

    /// Whether a Raft group that is created now must start marked, because the log may have had it
    /// before a loss.
    ///
    /// # Errors
    /// [`Error::Content`](crate::groups::Error::Content) if a newer release has recorded the loss.
    #[doc(hidden)]
    pub fn marks_new_groups(&self) -> Result<bool> {
        self.wal().opener().check()?;
        self.batch().store().marked_apply.marks_new_groups(self.all_groups())
    }

    /// Makes the log mark its new groups until the result is dropped.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn marked_apply(&self) -> MarkedApply {
        self.batch().store().marked_apply.clone()
    }

    /// Stops marking the new groups of a log that had no group at its loss.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn declare_caught_up(&self) -> Result<()> {
        self.wal().opener().check()?;
        let mut batch = self.batch();
        batch.delete_restore_key(RestoreKey::Declaration)?;
        if batch.is_empty() {
            return Ok(());
        }
        self.submit_keys(batch)?;
        self.sync()
    }

    fn submit_keys_if_large(&self, batch: &mut WriteBatch) -> Result<()> {
        if batch.size_in_log() > self.wal().max_batch_size() / 2 {
            self.submit_keys(std::mem::replace(batch, self.batch()))?;
        }
        Ok(())
    }

    /// Makes no purge due, because the undo of an earlier repair needs the old segments.
    fn submit_keys(&self, mut batch: WriteBatch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        batch.allow_reserve();
        let options = SubmitOptions::new().flush(Flush::WithNext);
        drop(Wait::block(|wait| batch.submit(options, wait, &mut |_, _| {}))?);
        Ok(())
    }
}
