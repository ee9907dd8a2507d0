//! Repairs a Raft log by dropping only the groups that need a corrupt entry
//! ([`crate::groups::repair`]) or a corrupt snapshot. If another member has an intact copy,
//! [`CopyPlan`] loses nothing.
//!
//! A group's other state (HardState, ConfState, applied index, snapshot reference) is repeated in
//! the segment summaries, so a corrupt record of that kind loses nothing.
//!
//! **A dropped replica has lost acknowledged entries and votes.** It leaves a tombstone, so if the
//! group is created again, its driver neither votes nor campaigns until it has caught up.
//!
//! ```no_run
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use seawall::Options;
//! use seawall::raft::RaftOptions;
//! use seawall::raft::repair::DropPlan;
//!
//! let disk = Options::new().create_if_missing(false).disk("/var/lib/node-1".as_ref())?;
//! let plan = DropPlan::of(&disk, &RaftOptions::new())?;
//! for dropped in plan.dropped() {
//!     println!("group {} cannot continue: {:?} {:?}", dropped.group, dropped.entries, dropped.snapshot);
//! }
//! let done = plan.apply(None)?;
//! println!("the copies are in {:?}", done.undo_dir);
//! # Ok(())
//! # }
//! ```

use std::sync::Arc;

use super::repair_rules::rules_with_trusted_source;
#[cfg(doc)]
use crate::error::Error as LogError;
use crate::error::{Corruption, CorruptionReason};
use crate::groups::raft_interface::Front;
use crate::groups::repair::GroupOutline;
use crate::io::Disk;
use crate::raft::error::{Error, Result};
use crate::raft::store::options::RaftOptions;
use crate::raft::store::storage::Recovered;
use crate::raft::store::validate_batch;
use crate::repair::Repaired;

pub use super::repair_rules::files_beside_the_log;
#[doc(hidden)]
pub use super::repair_rules::rules;
pub use crate::groups::repair::{LostEntries, Wanted};

/// A plan for replacing unreadable entries and snapshots with copies from another member's log. It
/// extends [`groups::repair::CopyPlan`](crate::groups::repair::CopyPlan) to snapshots. The replica
/// keeps its id, because it loses nothing.
#[derive(Debug)]
pub struct CopyPlan(Front);

impl CopyPlan {
    /// Finds the unreadable entries and snapshots of the log in `disk`, and looks for them in
    /// `source`. Takes no lock and changes nothing.
    ///
    /// # Errors
    /// As [`DropPlan::of`] if the log does not open, or if `source` has no log.
    pub fn of(disk: &Arc<dyn Disk>, source: &Arc<dyn Disk>, options: &RaftOptions) -> Result<CopyPlan> {
        Ok(CopyPlan(Front::of(disk, Some(source), &options.below()?, rules_with_trusted_source)?))
    }

    /// The unreadable entries, by ascending group and index.
    #[must_use]
    pub fn entries(&self) -> &[Wanted] {
        self.0.entries()
    }

    /// The unreadable snapshots, by ascending group. A copy may be newer than the snapshot that it
    /// replaces, and a state machine that is behind must then load it.
    #[must_use]
    pub fn snapshots(&self) -> &[Wanted] {
        self.0.snapshots()
    }

    /// Performs the repair: see
    /// [`groups::repair::CopyPlan::apply`](crate::groups::repair::CopyPlan::apply).
    ///
    /// # Errors
    /// As [`DropPlan::apply`].
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        Ok(self.0.apply(undo_dir)?)
    }
}

/// A plan for dropping the groups affected by corruption. Creating it changes nothing.
#[derive(Debug)]
pub struct DropPlan {
    front: Front,
    dropped: Vec<Dropped>,
}

/// A group that needs corrupt data. The whole group is dropped.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Dropped {
    /// The group.
    pub group: u64,
    /// Its last known state.
    pub state: Recovered,
    /// The unreadable entries that it needs, ascending.
    pub entries: Vec<LostEntries>,
    /// Its snapshot, if that is unreadable.
    pub snapshot: Option<LostSnapshot>,
}

/// An unreadable snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostSnapshot {
    /// The index of the last entry that the snapshot covers.
    pub index: u64,
    /// The term of the last entry that the snapshot covers.
    pub term: u64,
    /// The problem with its file.
    pub reason: CorruptionReason,
}

impl DropPlan {
    /// Examines the Raft log in `disk` and determines which groups would be dropped. Takes no lock
    /// and changes nothing. Uses the node id and the codecs of `options`.
    ///
    /// # Errors
    /// [`Error::Log`] with [`LogError::Repair`] when the affected groups
    /// cannot be determined; its problem gives the reason and the alternatives. With `Corruption`
    /// when both slots of the superblock are corrupt. With `Io` when a read fails: copy the
    /// directory to a healthy device, and repair the copy. With `OwnerMismatch` for another node's
    /// directory. [`Error::Incomplete`] when a group's data is
    /// missing rather than corrupt, as after a truncation;
    /// [`Error::Content`].
    pub fn of(disk: &Arc<dyn Disk>, options: &RaftOptions) -> Result<DropPlan> {
        let mut dropped = Vec::new();
        let front = Front::of(disk, None, &options.below()?, rules)?;
        front.for_each_group::<Error>(|outline, contents| {
            let group = outline.group;
            validate_batch::verify_complete(group, contents)?;
            if outline.kept.is_none() {
                let state = Recovered::of(contents);
                let entries = outline.unreadable_runs();
                dropped.push(Dropped { group, state, entries, snapshot: lost_snapshot(outline) });
            }
            Ok(())
        })?;
        Ok(DropPlan { front, dropped })
    }

    /// Whether no group would be dropped, because no live data is corrupt.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.dropped.is_empty()
    }

    /// All corruption found in segments and in referenced snapshots.
    #[must_use]
    pub fn problems(&self) -> &[Corruption] {
        self.front.problems()
    }

    /// The groups that would be dropped, by ascending id.
    #[must_use]
    pub fn dropped(&self) -> &[Dropped] {
        &self.dropped
    }

    /// Performs the repair: copies files into `undo_dir`, which must be empty, or into a new
    /// directory `repair-<n>` in the log's directory, then removes the groups.
    /// [`undo`](crate::repair::undo) restores the earlier state, as long as the log has not
    /// released anything that was not copied.
    ///
    /// # Errors
    /// [`LogError::Locked`] while a writer has the log open; [`LogError::Repair`] when the log has
    /// changed since the plan was made, `undo_dir` is in use, or the undo copies do not fit. In
    /// these cases nothing was changed. After [`LogError::Io`], run the repair again or undo it;
    /// nothing was changed if the undo copies were not complete yet.
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        Ok(self.front.apply(undo_dir)?)
    }
}

fn lost_snapshot(outline: &GroupOutline) -> Option<LostSnapshot> {
    let replica = outline.replica.as_ref()?;
    let at = replica.snapshot?;
    Some(LostSnapshot { index: at.index, term: at.term, reason: replica.snapshot_problem? })
}
