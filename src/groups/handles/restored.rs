//! Records that a log may have lost whole Raft groups, so that it marks the groups that it creates.

use super::group::Group;
use super::log::GroupLog;
use crate::LostData;
use crate::groups::store::new_groups::MarkedApply;
use crate::groups::types::error::Result;
use crate::groups::types::restore_key::RestoreKey;
use crate::util::trace::event;

#[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
impl Group {
    /// If this group is marked, makes the log mark its new groups until [`Group::end_loading`].
    pub(crate) fn begin_loading(&self) -> Result<()> {
        if self.is_marked()? {
            self.shared().store().marked_apply.begin_loading(self.id());
        }
        Ok(())
    }

    pub(crate) fn end_loading(&self) {
        self.shared().store().marked_apply.end_loading(self.id());
    }
}

impl GroupLog {
    /// Submits the keys for a loss that affects all groups. The marks follow them in the log.
    pub(super) fn submit_restore_keys(&self) -> Result<()> {
        match self.submit_keys_of_loss() {
            // A log must open on a full disk, and the reserve may hold only one key.
            Err(e) if e.is_full() => {
                event!(
                    warn,
                    target: "seawall::groups",
                    "the disk is full, so this log marks its new groups until it is declared caught up"
                );
                let mut batch = self.batch();
                batch.put_restore_key(RestoreKey::Declaration)?;
                self.submit_marks(batch)
            }
            submitted => submitted,
        }
    }

    fn submit_keys_of_loss(&self) -> Result<()> {
        let is_of_host = LostData::is_of_host(&**self.wal().disk())?;
        let mut batch = self.batch();
        let mut has_group = false;
        for group in self.groups().into_iter().filter_map(|id| self.group(id)) {
            if group.takes_mark(is_of_host)? {
                batch.put_restore_key(RestoreKey::Group(group.id()))?;
                has_group = true;
                self.submit_if_large(&mut batch)?;
            }
        }
        if !has_group && !is_of_host {
            batch.put_restore_key(RestoreKey::Declaration)?;
        }
        self.submit_marks(batch)
    }

    /// Durably marks these groups of a log that is an older copy, as an open does for a backup.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn mark_restored(&self, groups: &[u64]) -> Result<()> {
        let mut batch = self.batch();
        for group in groups.iter().filter_map(|id| self.group(*id)) {
            batch.mark(group.id(), &group.state()?)?;
            batch.put_restore_key(RestoreKey::Group(group.id()))?;
            self.submit_if_large(&mut batch)?;
        }
        if self.groups().is_empty() {
            batch.put_restore_key(RestoreKey::Declaration)?;
        }
        self.commit_marks(batch)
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
    ///
    /// # Errors
    /// [`Error::Log`](crate::groups::Error::Log).
    #[doc(hidden)]
    pub fn declare_caught_up(&self) -> Result<()> {
        self.wal().opener().check()?;
        let mut batch = self.batch();
        batch.delete_restore_key(RestoreKey::Declaration)?;
        if batch.is_empty() {
            return Ok(());
        }
        self.commit_marks(batch)
    }
}
