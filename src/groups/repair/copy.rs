//! Repair that copies the unreadable entries from another member's log.
//!
//! ```text
//!  CopyPlan::of ──> which entries the other log has intact; nothing is changed
//!     |
//!   apply:  lock ── check again ── copies and manifest, synced ── open, lock held ── replace each ── purge ── close
//! ```

use std::sync::Arc;

use super::damage::Damage;
use super::remains::other_records;
use super::source::{EntryCopy, NO_SUCH_GROUP, SourceLog, StoredGroup};
use crate::groups::error::{Error, Result};
use crate::groups::log::GroupLog;
use crate::groups::options::GroupOptions;
use crate::groups::position::Position;
use crate::io::Disk;
use crate::repair::{Layer, OfflineLog, Repaired, Saved};
use crate::{Options, SegmentReader};

/// An unreadable entry or snapshot, and whether the repair's source log (another member's, or a
/// backup) has a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wanted {
    /// The group.
    pub group: u64,
    /// The index and term.
    pub at: Position,
    /// Why it cannot be copied; `None` if it can.
    pub problem: Option<&'static str>,
}

/// A plan for copying entries from another log. Creating it changes nothing.
#[derive(Debug)]
pub struct CopyPlan {
    pub(crate) damage: Damage,
    pub(crate) source: SourceLog,
    entries: Vec<Wanted>,
    copies: Vec<(Wanted, EntryCopy)>,
    frees_segments: bool,
}

impl CopyPlan {
    /// Finds the unreadable entries of the log in `disk`, and looks for each in `source`: another
    /// member's directory, which may be in use or corrupt elsewhere, or a backup. Takes no lock.
    /// Uses the owner and the codecs of `options`.
    ///
    /// # Errors
    /// As [`DropPlan::of`](super::DropPlan::of), or if `source` has no log.
    pub fn of(disk: &Arc<dyn Disk>, source: &Arc<dyn Disk>, options: &Options) -> Result<CopyPlan> {
        let damage = Damage::of(disk, options)?;
        let source = SourceLog::open(source, options)?;
        // A purge would also free records that belong to no group: the application protects those
        // with `Wal::hold` only while it runs. So purge only if the log has no such records.
        let frees_segments = damage.view.segments().iter().flat_map(other_records).next().is_none();
        let entries = Vec::new();
        let copies = Vec::new();
        let mut plan = CopyPlan { damage, source, entries, copies, frees_segments };
        for (group, lost) in plan.damage.lost.clone() {
            for at in
                lost.iter().flat_map(|l| (l.first..=l.last).map(|index| Position { index, term: l.term }))
            {
                let copy = plan.find(group, at);
                let wanted = Wanted { group, at, problem: copy.as_ref().err().copied() };
                plan.entries.push(wanted);
                plan.copies.extend(copy.ok().map(|copy| (wanted, copy)));
            }
        }
        Ok(plan)
    }

    /// The source log's copy of an entry, checked against the log under repair.
    fn find(&self, group: u64, at: Position) -> Result<EntryCopy, &'static str> {
        let (ours, theirs) = self.both(group)?;
        ours.copy_from(theirs, at)
    }

    /// The group in the log under repair, and in the source log.
    pub(crate) fn both(&self, id: u64) -> Result<(StoredGroup<'_>, StoredGroup<'_>), &'static str> {
        let Damage { view, groups, .. } = &self.damage;
        let ours = groups.get(&id).map(|contents| StoredGroup { id, view, contents });
        ours.zip(self.source.group(id).ok()).ok_or(NO_SUCH_GROUP)
    }

    /// The unreadable entries, by ascending group and index.
    #[must_use]
    pub fn entries(&self) -> &[Wanted] {
        &self.entries
    }

    /// Leaves the corrupt segments in the log, for example because an archiver has not uploaded
    /// all that a purge would free.
    #[must_use]
    pub fn keep_segments(self) -> Self {
        CopyPlan { frees_segments: false, ..self }
    }

    /// Performs the repair: copies all files into `undo_dir`, as
    /// [`DropPlan::apply`](super::DropPlan::apply) does, and replaces the entries that have a copy.
    /// If every unreadable entry has a copy and all records of the log belong to groups, it then
    /// purges until the corrupt segments are freed.
    ///
    /// # Errors
    /// As [`DropPlan::apply`](super::DropPlan::apply).
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        if self.copies.is_empty() {
            return Ok(Repaired::nothing());
        }
        let (log, saved) = self.lock_and_save(undo_dir, &[])?;
        let options = GroupOptions::new().wal(self.damage.options.clone());
        let log = GroupLog::open_for::<Error>(
            &options,
            |_, _| Ok(None),
            |below, summarizer, accept| log.open(below, &self.damage.view, summarizer, accept),
        )?;
        self.replace_entries(&log)?;
        log.close()?;
        Ok(saved.finish()?)
    }

    /// Locks the log, checks that it is unchanged, and makes the undo copies.
    pub(crate) fn lock_and_save(
        &self,
        undo_dir: Option<&Arc<dyn Disk>>,
        directories: &[Layer],
    ) -> Result<(OfflineLog, Saved)> {
        let log = OfflineLog::lock(&self.damage.disk)?;
        let again = Damage::of(&self.damage.disk, &self.damage.options)?;
        if !again.is_same(&self.damage) {
            return Err(again.changed().into());
        }
        // A purge may free any segment, so all are copied.
        let saved = log.save(&again.view, undo_dir, &[], directories)?;
        Ok((log, saved))
    }

    pub(crate) fn replace_entries(&self, log: &GroupLog) -> Result<()> {
        for (Wanted { group, at, .. }, EntryCopy { kind, record, .. }) in &self.copies {
            let group = log.group(*group).ok_or(Error::NoSuchGroup { group: *group })?;
            group.rewrite(*at, Some((*kind, record.payload())))?;
        }
        if self.frees_segments && self.copies.len() == self.entries.len() {
            let is_corrupt = |s: &&SegmentReader| self.damage.problems.iter().any(|c| c.file == s.path());
            let end = self.damage.view.segments().iter().rfind(is_corrupt).map(SegmentReader::end_lsn);
            log.all_groups().corrupt.free_segments_below(end.unwrap_or_default());
            while log.purge()?.bytes_relocated > 0 && log.has_corrupt_segment() {}
        }
        Ok(())
    }
}
