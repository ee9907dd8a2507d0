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
//! A group's state is stored in the summary itself, so an unreadable State or field record loses
//! nothing. **Without a valid footer, repair does not guess**: the unreadable data could belong to
//! any group, so [`DropPlan::of`] refuses and names the alternatives.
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

mod affected_groups;
mod copy;
mod lost_entries;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::codec::{Kind, label};
use super::error::Result;
use super::state::Position;
use super::table::shared_group::Contents;
use super::table::{GroupSummarizer, GroupTable};
use super::view::tombstones;
use crate::error::{Corruption, CorruptionReason, Error as LogError, RepairProblem};
use crate::io::Disk;
use crate::repair::{Layer, OfflineLog, Repaired};
use crate::{Batch, LogView, Lsn, Options, SegmentReader, verify_on};

pub use copy::{CopyPlan, Wanted};
pub use lost_entries::LostEntries;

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

/// The corruption in a log, and the groups that it affects.
#[derive(Debug)]
pub(crate) struct Damage {
    disk: Arc<dyn Disk>,
    options: Options,
    /// The log, as it was found.
    pub(crate) view: LogView,
    /// The corruption that was found.
    pub(crate) problems: Vec<Corruption>,
    /// The files that neither this repair nor later use of the log writes to.
    untouched: Vec<String>,
    /// All groups, as an open would find them.
    pub(crate) groups: BTreeMap<u64, Contents>,
    /// The unreadable entries of the affected groups.
    pub(crate) lost: BTreeMap<u64, Vec<LostEntries>>,
}

impl Damage {
    /// Verifies a closed log and replays its groups.
    ///
    /// # Errors
    /// When the log cannot be read or repaired, or belongs to another owner.
    pub(crate) fn of(disk: &Arc<dyn Disk>, options: &Options) -> Result<Damage> {
        let report = verify_on(disk)?;
        // Check the owner now: open would do so only after all files were copied.
        options.check_owner(disk.path(), report.owner)?;
        let mut problems = report.problems;
        // Without a superblock it is unknown where the log begins.
        if let Some(c) = problems.iter().find(|c| c.reason == CorruptionReason::Superblock) {
            return Err(LogError::from(c.clone()).into());
        }
        let view = LogView::open_damaged_on(disk).map(|view| view.with_codecs_of(options));
        // Without its key, a footer would count as missing, and its corruption as unattributable.
        view.iter().try_for_each(LogView::check_keys)?;
        let (view, damaged) = affected_groups::damaged_segments(disk, view, &problems)?;
        let groups = lost_entries::groups_of(&view)?;
        let tombstones: Vec<Corruption> =
            groups.iter().flat_map(|(id, contents)| tombstones(&view, *id, contents)).collect();
        let is_affected = |s: &&SegmentReader| {
            damaged.iter().any(|d| d.id() == s.id()) || tombstones.iter().any(|c| c.file == s.path())
        };
        let affected: Vec<SegmentReader> = view.segments().iter().filter(is_affected).cloned().collect();
        problems.extend(tombstones);
        let mut lost = BTreeMap::new();
        for (id, contents) in &groups {
            let entries = lost_entries::lost_entries(*id, contents, &affected)?;
            if !entries.is_empty() {
                lost.insert(*id, entries);
            }
        }
        Ok(Damage {
            disk: Arc::clone(disk),
            options: options.clone(),
            untouched: untouched(&view, &affected),
            view,
            problems,
            groups,
            lost,
        })
    }

    /// Whether `self` and `other` describe the same corruption in the same log.
    pub(crate) fn is_same(&self, other: &Damage) -> bool {
        let places = |damage: &Damage| -> Vec<(PathBuf, u64)> {
            damage.problems.iter().map(|p| (p.file.clone(), p.offset)).collect()
        };
        let groups = |damage: &Damage| -> Vec<_> {
            let of = |(id, c): (&u64, &Contents)| (*id, c.root.clone(), c.end_index());
            damage.groups.iter().map(of).collect()
        };
        let log = |damage: &Damage| (damage.view.uuid(), damage.view.oldest(), damage.view.end_lsn());
        log(self) == log(other)
            && self.lost == other.lost
            && self.untouched == other.untouched
            && places(self) == places(other)
            && groups(self) == groups(other)
    }

    /// The error for a log that has changed since the repair was planned.
    pub(crate) fn changed(&self) -> LogError {
        LogError::Repair { path: self.disk.path().to_owned(), problem: RepairProblem::Changed }
    }

    /// Saves undo copies of the files that may change, including those in the auxiliary
    /// `directories`, then removes `groups`.
    pub(crate) fn drop_groups(
        &self,
        log: OfflineLog,
        undo_dir: Option<&Arc<dyn Disk>>,
        directories: &[Layer],
        groups: impl ExactSizeIterator<Item = u64>,
    ) -> Result<Repaired> {
        if groups.len() == 0 {
            return Ok(Repaired::nothing());
        }
        // Corrupt segments are copied too. They may be released once the groups are dropped, and
        // they hold the remaining entries of those groups.
        let untouched: Vec<&str> = self.untouched.iter().map(String::as_str).collect();
        let saved = log.save(&self.view, undo_dir, &untouched, directories)?;
        self.remove(log, groups)?;
        Ok(saved)
    }

    /// Writes the removal records. The WAL is opened with an empty group table, so pending footers
    /// are built from the records, and nothing is purged.
    fn remove(&self, log: OfflineLog, groups: impl Iterator<Item = u64>) -> Result<()> {
        let summarizer = GroupSummarizer::new(Arc::<GroupTable>::default());
        let wal = log.open(&self.options, &self.view, Arc::new(summarizer), |_| Ok::<_, LogError>(()))?;
        let mut batch = wal.batch();
        for group in groups {
            if batch.size_in_log() + Batch::record_size(0, true) > wal.max_batch_size() {
                wal.submit_from_reserve(&batch)?.wait()?;
                batch = wal.batch();
            }
            batch.push_labelled(label(Kind::Removed, group, Position::default()), &[]);
        }
        wal.submit_from_reserve(&batch)?.wait()?;
        Ok(wal.close()?)
    }
}

/// The intact, sealed segments with a valid footer. They are never written again.
fn untouched(view: &LogView, damaged: &[SegmentReader]) -> Vec<String> {
    let ended = view.segments().split_last().map_or(&[][..], |(_, ended)| ended);
    let is_whole = |s: &&SegmentReader| s.summary().is_some() && !damaged.iter().any(|d| d.id() == s.id());
    ended.iter().filter(is_whole).map(|s| s.file_name().to_owned()).collect()
}
