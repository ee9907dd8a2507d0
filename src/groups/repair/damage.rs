//! `Damage`: the corruption in a closed log, from which every repair of groups is planned.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::affected_groups;
use super::lost_entries::{self, LostEntries};
use crate::error::{Corruption, CorruptionReason, Error as LogError, RepairProblem};
use crate::groups::codec::{Kind, label};
use crate::groups::error::Result;
use crate::groups::position::Position;
use crate::groups::table::shared_group::GroupContents;
use crate::groups::table::{GroupSummarizer, GroupTable};
use crate::groups::view::tombstones;
use crate::io::Disk;
use crate::repair::{Layer, OfflineLog, Repaired};
use crate::{Batch, LogView, Options, SegmentReader, verify_on};

/// The corruption in a log, and the groups that it affects.
#[derive(Debug)]
pub(crate) struct Damage {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) options: Options,
    /// The log, as it was found.
    pub(crate) view: LogView,
    /// The corruption that was found.
    pub(crate) problems: Vec<Corruption>,
    /// The files that neither this repair nor later use of the log writes to.
    untouched: Vec<String>,
    /// All groups, as an open would find them.
    pub(crate) groups: BTreeMap<u64, GroupContents>,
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
            let of = |(id, c): (&u64, &GroupContents)| (*id, c.root.clone(), c.end_index());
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
        Ok(saved.finish()?)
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
