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
//! Groups are removed with the same record that
//! [`WriteBatch::remove_group`](super::WriteBatch::remove_group) writes. The corrupt bytes stay:
//! `verify` reports them until a purge releases the segment, and relocation reads only live
//! records. An interrupted repair can be run again, and [`undo`](crate::repair::undo) restores
//! every byte.
//!
//! Both are restricted forms of the plan of `seawall repair`, which is in `plan` and also handles a
//! log with gaps: `remains` replays what is left, `group_steps` decides for each group, and `write`
//! stores the result.

mod affected_groups;
mod common_history;
mod consumers;
pub(super) mod draft;
pub(super) mod front;
mod group_steps;
mod outline;
mod plan;
mod read_order;
mod remains;
mod replacements;
pub(super) mod rules;
mod runs;
pub(super) mod source;
mod write;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::types::error::{Error, Result};
use crate::Options;
use crate::error::Corruption;
#[cfg(doc)]
use crate::error::Error as LogError;
use crate::io::Disk;
use crate::repair::Repaired;
use front::Front;

#[doc(hidden)]
pub use crate::repair::Consent;
#[doc(hidden)]
pub use group_steps::GroupSteps;
#[doc(hidden)]
pub use outline::{AuxiliaryOutline, GroupOutline, KeyOutline, NewSnapshot, ReplicaOutline};
pub use outline::{LostEntries, Wanted};
#[doc(hidden)]
pub use plan::RepairPlan;
#[doc(hidden)]
pub use rules::{GroupProblem, Rules};
#[doc(hidden)]
pub use source::SourceLimit;

/// A plan for copying entries from another log. Creating it changes nothing.
#[derive(Debug)]
pub struct CopyPlan(Front);

impl CopyPlan {
    /// Finds the unreadable entries of the log in `disk`, and looks for each in `source`: another
    /// member's directory, which may be in use or corrupt elsewhere, or a backup. Takes no lock.
    /// Uses the owner and the codecs of `options`. The plan keeps the copies, so `source` may
    /// change afterwards.
    ///
    /// # Errors
    /// As [`DropPlan::of`] if the log does not open, or if `source` has no log.
    pub fn of(disk: &Arc<dyn Disk>, source: &Arc<dyn Disk>, options: &Options) -> Result<CopyPlan> {
        Front::of(disk, Some(source), options, Rules::of_plain_groups).map(CopyPlan)
    }

    /// The unreadable entries, by ascending group and index.
    #[must_use]
    pub fn entries(&self) -> &[Wanted] {
        self.0.entries()
    }

    /// Performs the repair: saves undo copies, as [`DropPlan::apply`] does, and replaces the
    /// entries that have a copy. If every unreadable entry has one and all records of the log
    /// belong to groups, no corrupt byte remains: the entries are restored in place, or else their
    /// segments are purged. A segment that the log's archive lacks stays until it is archived.
    ///
    /// # Errors
    /// As [`DropPlan::apply`].
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        self.0.apply(undo_dir)
    }
}

/// A plan for dropping groups. Creating it changes nothing.
#[derive(Debug)]
pub struct DropPlan {
    front: Front,
    indexes: BTreeMap<u64, Range<u64>>,
    dropped: BTreeMap<u64, Vec<LostEntries>>,
}

impl DropPlan {
    /// Examines the log of groups in `disk` and determines which groups would be dropped. Takes no
    /// lock and changes nothing. Uses the owner and the codecs of `options`.
    ///
    /// # Errors
    /// [`Error::Log`] with [`LogError::Repair`] when the affected groups cannot
    /// be determined; its problem gives the reason and the alternatives. With `Corruption` when
    /// both superblock slots are corrupt. With `Io` when a read fails: copy the directory to a
    /// healthy device, and repair the copy. [`Error::Incomplete`] when a
    /// group's records are missing rather than corrupt, as after a truncation;
    /// [`Error::Content`].
    pub fn of(disk: &Arc<dyn Disk>, options: &Options) -> Result<DropPlan> {
        let mut indexes = BTreeMap::new();
        let mut dropped = BTreeMap::new();
        let front = Front::of(disk, None, options, Rules::of_plain_groups)?;
        front.for_each_group::<Error>(|outline, _| {
            indexes.insert(outline.group, outline.found.clone());
            if outline.kept.is_none() {
                dropped.insert(outline.group, outline.unreadable_runs());
            }
            Ok(())
        })?;
        Ok(DropPlan { front, indexes, dropped })
    }

    /// Whether no group would be dropped, because no live entry is corrupt.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.dropped.is_empty()
    }

    /// The indexes of a group's entries, readable or not; `None` if the group does not exist.
    #[must_use]
    pub fn indexes(&self, group: u64) -> Option<Range<u64>> {
        self.indexes.get(&group).cloned()
    }

    /// The corruption that was found.
    #[must_use]
    pub fn problems(&self) -> &[Corruption] {
        self.front.problems()
    }

    /// The groups that would be dropped, with their unreadable entries, ascending.
    #[must_use]
    pub fn dropped(&self) -> &BTreeMap<u64, Vec<LostEntries>> {
        &self.dropped
    }

    /// Performs the repair: copies files into `undo_dir`, which must be empty, or into a new
    /// directory `repair-<n>` in the log's directory, then removes the groups.
    /// [`undo`](crate::repair::undo) restores the earlier state, as long as the log has not
    /// released anything that was not copied.
    ///
    /// # Errors
    /// [`LogError::Locked`] while a writer has the log open. [`LogError::Repair`] when the log has
    /// changed since the plan was made, `undo_dir` is in use, or the undo copies do not fit;
    /// nothing was changed.
    /// [`LogError::Io`]: run the repair again, or undo it. Nothing was changed if the copies were
    /// not yet complete.
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        self.front.apply(undo_dir)
    }
}
