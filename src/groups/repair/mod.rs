//! Repair of a closed log of groups. [`CopyPlan`] takes the unreadable entries from another
//! member and loses nothing. [`DropPlan`] drops only the groups that have such entries.
//!
//! Truncation ([`crate::repair`]) discards everything after the first corruption, for all groups.
//! Often less is enough: a valid footer lists each group's entries in the segment, and only the
//! groups that still need an unreadable record have lost data.
//!
//! ```text
//!  segment 4   |7: e e|8: e|9: e|########|8: e|  footer: which group has which entry where
//!                               \_ 9: e e, 7: e (purged since)
//!              group 9 is dropped; 7 and 8 stay, with everything they have
//! ```
//!
//! States and keys are stored in the summary itself, so an unreadable State, field or key record
//! loses nothing. **Without a valid footer, repair does not guess**: the unreadable data could
//! belong to any group, so [`DropPlan::of`] refuses and names the alternatives.
//!
//! ```text
//!  DropPlan::of ──> what would be dropped; nothing is changed
//!     |
//!   apply:  lock ── check again ── copies and manifest, synced ── open, lock held ── one record a group: removed ── close
//!           \____________ the log as it was ___________________________________/ \_ some or all of the groups dropped _/
//! ```
//!
//! The log is opened as a plain WAL, so that no entry of a dropped group has to be read. Groups are
//! removed with the same record that [`WriteBatch::remove_group`](super::WriteBatch::remove_group)
//! writes. The corrupt bytes stay: `verify` reports them until a purge releases the segment, and
//! relocation reads only live records. An interrupted repair can be run again, and
//! [`undo`](crate::repair::undo) restores every byte.
//!
//! `seawall repair` does not choose between these two. Its plan is in `plan`, which also handles a
//! log with gaps: `remains` replays what is left, `group_steps` decides for each group, and `write`
//! stores the result.

mod affected_groups;
mod common_history;
mod consumers;
mod copy;
pub(super) mod damage;
pub(super) mod draft;
mod group_steps;
mod lost_entries;
mod outline;
mod plan;
mod remains;
pub(super) mod rules;
mod runs;
pub(super) mod source;
mod write;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::error::Result;
use crate::error::Corruption;
#[cfg(doc)]
use crate::error::Error as LogError;
use crate::io::Disk;
use crate::repair::{OfflineLog, Repaired};
use crate::{Lsn, Options};
use damage::Damage;

#[doc(hidden)]
pub use crate::repair::Consent;
pub use copy::{CopyPlan, Wanted};
#[doc(hidden)]
pub use group_steps::GroupSteps;
pub use lost_entries::LostEntries;
#[doc(hidden)]
pub use outline::{AuxiliaryOutline, GroupOutline, KeyOutline, NewSnapshot, ReplicaOutline};
#[doc(hidden)]
pub use plan::RepairPlan;
#[doc(hidden)]
pub use rules::{GroupProblem, Rules};
#[doc(hidden)]
pub use source::SourceLimit;

/// A plan for dropping groups. Creating it changes nothing.
#[derive(Debug)]
pub struct DropPlan {
    damage: Damage,
}

impl DropPlan {
    /// Examines the log of groups in `disk` and determines which groups would be dropped. Takes no
    /// lock and changes nothing. Uses the owner and the codecs of `options`.
    ///
    /// # Errors
    /// [`Error::Log`](super::Error::Log) with [`LogError::Repair`] when the affected groups cannot
    /// be determined; its problem gives the reason and the alternatives. With `Corruption` when
    /// both superblock slots are corrupt. With `Io` when a read fails: copy the directory to a
    /// healthy device, and repair the copy. [`Error::Incomplete`](super::Error::Incomplete) when a
    /// group's records are missing rather than corrupt, as after a truncation;
    /// [`Error::Content`](super::Error::Content).
    pub fn of(disk: &Arc<dyn Disk>, options: &Options) -> Result<DropPlan> {
        Ok(DropPlan { damage: Damage::of(disk, options)? })
    }

    /// Whether no group would be dropped, because no live entry is corrupt.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.damage.lost.is_empty()
    }

    /// The indexes of a group's entries, readable or not; `None` if the group does not exist.
    #[must_use]
    pub fn indexes(&self, group: u64) -> Option<Range<u64>> {
        self.damage.groups.get(&group).map(|contents| contents.first_index()..contents.end_index())
    }

    /// The end of the log. Dropping groups keeps the records after the corruption.
    #[must_use]
    pub fn end_lsn(&self) -> Lsn {
        self.damage.view.end_lsn()
    }

    /// The corruption that was found.
    #[must_use]
    pub fn problems(&self) -> &[Corruption] {
        &self.damage.problems
    }

    /// The groups that would be dropped, with their unreadable entries, ascending.
    #[must_use]
    pub fn dropped(&self) -> &BTreeMap<u64, Vec<LostEntries>> {
        &self.damage.lost
    }

    /// The groups that would be kept intact, ascending.
    pub fn survivors(&self) -> impl Iterator<Item = u64> + '_ {
        self.damage.groups.keys().copied().filter(|id| !self.damage.lost.contains_key(id))
    }

    /// Performs the repair: copies files into `undo_dir`, which must be empty, or into a new
    /// directory `repair-<n>` in the log's directory, then removes the groups.
    /// [`undo`](crate::repair::undo) restores the earlier state, as long as the log has not
    /// released anything that was not copied.
    ///
    /// # Errors
    /// [`LogError::Locked`] while a writer has the log open. [`LogError::Repair`] when the log has
    /// changed since the plan was made or `undo_dir` is in use; nothing was changed.
    /// [`LogError::Io`]: run the repair again, or undo it. Nothing was changed if the copies were
    /// not yet complete.
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        let log = OfflineLog::lock(&self.damage.disk)?;
        let again = Damage::of(&self.damage.disk, &self.damage.options)?;
        if !again.is_same(&self.damage) {
            return Err(again.changed().into());
        }
        again.drop_groups(log, undo_dir, &[], again.lost.keys().copied())
    }
}
