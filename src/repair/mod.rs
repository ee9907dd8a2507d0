//! Repair of a corrupt log. A repair runs only on request, first saves the files that it will
//! change, and can be undone.
//!
//! ```text
//!  Plan::of ──> what would be lost; nothing is changed
//!     |
//!   apply:  lock ── copies and manifest, synced ── new last segment, synced ── the rest removed ── superblock
//!           \____ the log as it was, and refused ____/ \______ refused, or the new log; undo gives back the old ______/
//! ```
//!
//! Opening refuses a log with corrupt durable data, because only the operator can judge the loss.
//! Without a replica or a backup, these are the ways to continue with the remaining data:
//!
//! * [`Choice::Cut`] truncates the log at the first corruption. Earlier records keep their LSNs.
//!   The last remaining segment is rewritten into a new file up to the corruption, so that no later
//!   data can come back, either as blocks or as evidence that something is missing. Corruption that
//!   the log's checkpoint covers does not count.
//! * [`Choice::RebuildFooters`] removes footers with a corrupt summary. The next open scans those
//!   segments and writes new footers. No record is lost.
//! * [`Choice::RebuildSuperblock`] rebuilds the superblock from the segments if the file is missing
//!   or both of its slots are corrupt. No existing record is lost.
//!
//! `seawall repair` combines these and other steps in one plan. Its part for a log's files is in
//! `diagnosis` (what loses nothing), `salvage` (what is kept of the rest) and `repairing` (the
//! writes).
//!
//! **A replica that lost acknowledged records must not vote**: it may have voted with them, or
//! counted towards a majority. A repair marks such a Raft group until it has caught up, even if the
//! repair drops the group and it is created again. A host of `seawall-replica` takes new replica
//! ids by itself.

mod backup;
mod consent;
mod diagnosis;
mod discarded_groups;
pub(crate) mod later_writes;
mod loss;
mod new_segments;
mod offline;
mod overlay;
mod rebuild_blocks;
mod repaired;
mod repairing;
mod replica_files;
mod restore_bytes;
mod salvage;
mod set_aside;
mod space;
mod undo;
mod undo_dir;

use std::sync::Arc;

use self::discarded_groups::discarded_groups;
use crate::error::{Corruption, Error, LogUuid, RepairProblem, Result};
use crate::format::segment::Predecessor;
use crate::format::superblock::{Checkpoint, Superblock};
use crate::format::{DATA_START, PAGE, align_up};
use crate::inspect::verify::{damage_beyond, damage_on};
use crate::inspect::view::LogView;
use crate::io::{Access, Dirs, Disk, Side, sync_names};
use crate::lsn::{Lsn, SegmentId};
use crate::util::random::random_u64;
use crate::wal::options::ReadMode;
use crate::wal::recovery::{
    Copied, FooterState, History, IntactSegments, KeptSegment, LostData, Prefix, Rebuilt, Rewrite, rebuild,
};
use crate::wal::segment::{Segment, SpacePool, SuperblockFile, clear_footer};

#[doc(hidden)]
pub use consent::Consent;
pub(crate) use diagnosis::FilePatch;
#[doc(hidden)]
pub use diagnosis::{Diagnosis, Only, Request};
#[doc(hidden)]
pub use later_writes::is_written_since;
pub use loss::Loss;
pub(crate) use new_segments::NewSegments;
pub use offline::OfflineLog;
pub(crate) use rebuild_blocks::{PlainRecord, Replacements};
pub use repaired::Repaired;
pub(crate) use repairing::{Marks, Repairing};
use repairing::{create_superblock, update_superblock};
#[doc(hidden)]
pub use restore_bytes::{FileAction, FileStep};
#[doc(hidden)]
pub use salvage::Salvage;
pub use set_aside::LogFiles;
#[doc(hidden)]
pub use space::SpaceNeeded;
#[doc(hidden)]
pub use undo::undo_with;
pub use undo::{Undone, undo};
use undo_dir::Selection;
#[doc(hidden)]
pub use undo_dir::UNFINISHED_LOSS;
pub use undo_dir::{Layer, UNDO_DIR_PREFIX};

/// The kind of repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// Truncate the log at the first corruption. Corrupt footers before it are removed too.
    Cut,
    /// Only remove corrupt footers, so that they are rewritten.
    RebuildFooters,
    /// Rebuild the superblock from the segments; nothing else. [`Plan::superblock`] shows the
    /// result. Segments that the log had released but not yet removed come back.
    RebuildSuperblock {
        /// The id of the owner that the directory belongs to
        /// ([`Options::owner`](crate::Options::owner)). The segments do not record it: with `None`
        /// the log has no owner until it is opened with one.
        owner: Option<u64>,
        /// The first segment of the log, if the segments do not determine it. All older segments
        /// are discarded.
        oldest: Option<SegmentId>,
    },
}

/// The superblock that would be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewSuperblock {
    /// The log's identity.
    pub uuid: LogUuid,
    /// The first segment of the log.
    pub oldest: SegmentId,
    /// The segment before `oldest`, if there was one. Whether it was released or lost is unknown.
    pub before: Option<SegmentId>,
    /// The newest segment that has a durable block.
    pub newest: Option<SegmentId>,
    /// All data below this LSN is durable.
    pub durable: Lsn,
    /// The id of the owner, such as a Raft node, that the directory belongs to.
    pub owner: Option<u64>,
}

/// A planned repair. Creating a plan changes nothing.
#[derive(Debug)]
pub struct Plan {
    dirs: Dirs,
    choice: Choice,
    superblock: Superblock,
    rebuilt: Option<Rebuilt>,
    prefix: Prefix,
    intact: IntactSegments,
    problems: Vec<Corruption>,
    problems_left: Vec<Corruption>,
    loss: Option<Loss>,
    accepted: bool,
    directories: Vec<Layer>,
}

impl Plan {
    /// Examines the log in `disk` and plans the repair. Takes no lock and changes nothing.
    ///
    /// # Errors
    /// [`Error::Repair`] when no data would remain, or when the segments do not determine a
    /// superblock; [`Error::Corruption`] when the superblock is missing or corrupt and `choice`
    /// does not rebuild it; [`Error::Io`] when a read fails, in which case you should copy the
    /// directory to a healthy device and repair the copy; [`Error::UnsupportedVersion`],
    /// [`Error::Foreign`].
    pub fn of(disk: &Arc<dyn Disk>, choice: Choice) -> Result<Plan> {
        Plan::beyond(disk, choice, &IntactSegments::default())
    }

    /// Like [`Plan::of`], but does not verify the `intact` segments again.
    fn beyond(disk: &Arc<dyn Disk>, choice: Choice, intact: &IntactSegments) -> Result<Plan> {
        let found = SuperblockFile::read(disk);
        let (superblock, rebuilt) = match (choice, found) {
            (Choice::RebuildSuperblock { owner, oldest }, Err(Error::Corruption(_))) => {
                let rebuilt = rebuild(disk, oldest, owner)?.without_doubt()?;
                (rebuilt.superblock, Some(rebuilt))
            }
            (_, found) => (found?, None),
        };
        let problems = damage_on(disk, intact)?;
        let problems_left = match &rebuilt {
            Some(rebuilt) => damage_beyond(disk, &rebuilt.superblock, intact)?,
            None => Vec::new(),
        };
        let prefix = Prefix::read(disk, &superblock, intact)?;
        let broken = problems.iter().any(|p| p.reason != crate::error::CorruptionReason::Footer);
        let loss = match (choice, prefix.kept.last()) {
            (Choice::Cut, None) if broken => {
                let path = disk.path().to_owned();
                return Err(Error::Repair { path, problem: RepairProblem::NothingLeft });
            }
            (Choice::Cut, Some(last)) if broken => Some(Loss::after(last, &prefix.beyond, &superblock)?),
            _ => None,
        };
        let accepted = LogView::open_beyond(disk, intact).is_ok_and(|view| view.damage().is_none());
        let dirs = Dirs::of(disk);
        let directories = Vec::new();
        Ok(Plan {
            dirs,
            choice,
            superblock,
            rebuilt,
            prefix,
            intact: intact.clone(),
            problems,
            problems_left,
            loss,
            accepted,
            directories,
        })
    }

    /// Makes the repair also save the files of the log's subdirectory `name` for an undo. A higher
    /// layer keeps files there, and may remove them once the log has lost the references to them.
    /// Only names that end in `ending`, or in `ending` followed by `.tmp`, are copied; other files
    /// are left alone.
    #[must_use]
    pub fn with_directory(mut self, name: impl Into<String>, ending: impl Into<String>) -> Self {
        self.directories.push(Layer { directory: name.into(), ending: ending.into() });
        self
    }

    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rebuilt.is_none() && self.loss.is_none() && self.footers().next().is_none()
    }

    /// The superblock that would be written, if any.
    #[must_use]
    pub fn superblock(&self) -> Option<NewSuperblock> {
        let rebuilt = self.rebuilt.as_ref()?;
        let Superblock { uuid, oldest, newest, durable, owner, .. } = rebuilt.superblock;
        Some(NewSuperblock { uuid, oldest, before: rebuilt.before, newest, durable, owner })
    }

    /// The corruption that remains with the new superblock, and needs a further repair.
    #[must_use]
    pub fn problems_left(&self) -> &[Corruption] {
        &self.problems_left
    }

    /// The corruption found in the log.
    #[must_use]
    pub fn problems(&self) -> &[Corruption] {
        &self.problems
    }

    /// The data that the repair would discard; `None` if no record would be lost.
    #[must_use]
    pub fn loss(&self) -> Option<&Loss> {
        self.loss.as_ref()
    }

    /// Whether the log can be opened without a repair. If so, only reads of the corrupt parts fail,
    /// and truncating would discard more than those.
    #[must_use]
    pub fn opens_as_it_is(&self) -> bool {
        self.accepted
    }

    /// The log as it would be after the repair, ready to be read.
    #[must_use]
    pub fn remaining(&self) -> LogView {
        let segment = |k: &KeptSegment| (Arc::clone(&k.member.segment), k.end);
        let segments = self.prefix.kept.iter().map(segment).collect();
        LogView::of(self.dirs.disk(), &self.superblock, segments, &self.intact)
    }

    /// Whether the truncation discards the record of the log's checkpoint.
    fn loses_checkpoint(&self) -> bool {
        let Some(Checkpoint::At { next, .. }) = self.superblock.checkpoint else { return false };
        self.loss.as_ref().is_some_and(|loss| loss.lsns.start < next)
    }

    /// The size of the segment that a truncation writes; 0 if the plan has none.
    pub(crate) fn size_of_new_segment(&self) -> u64 {
        match (&self.loss, self.prefix.kept.last()) {
            (Some(_), Some(last)) => {
                align_up(DATA_START + last.end.since(last.member.segment.first_lsn()), PAGE as u64)
            }
            _ => 0,
        }
    }

    /// The files whose footer would be removed.
    #[must_use]
    pub fn footers_to_rebuild(&self) -> Vec<String> {
        self.footers().map(|k| k.member.segment.name.clone()).collect()
    }

    /// The files that would be removed from the log. The first is the last retained segment, whose
    /// data before the corruption would be copied to a new file beforehand.
    #[must_use]
    pub fn files_to_remove(&self) -> Vec<String> {
        match (&self.loss, self.prefix.kept.last()) {
            (Some(_), Some(last)) => {
                // The part that is not copied stays in its file.
                let copied = last.is_copied_whole().then(|| last.member.segment.name.clone());
                let beyond = self.prefix.beyond.iter().map(|b| b.name.clone());
                let superseded = self.prefix.superseded.iter().cloned();
                copied.into_iter().chain(beyond).chain(superseded).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Performs the repair: copies files into `undo_dir`, which must be empty, or into a new
    /// directory `repair-<n>` in the log's directory, then changes the log.
    ///
    /// # Errors
    /// [`Error::Locked`] when the log is open; [`Error::Repair`] when the log has changed since the
    /// plan was made, or `undo_dir` is in use. Nothing is changed in these cases. After
    /// [`Error::Io`], nothing was changed if the copies were incomplete; otherwise [`undo`]
    /// restores the earlier state.
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        let log = OfflineLog::lock(self.dirs.disk())?;
        let again = Plan::of(self.dirs.disk(), self.choice)?;
        if !again.does_the_same_as(self) {
            let path = self.dirs.disk().path().to_owned();
            return Err(Error::Repair { path, problem: RepairProblem::Changed });
        }
        if again.is_empty() {
            return Ok(Repaired::nothing());
        }
        let selection = Selection {
            untouched: &again.untouched(),
            corrupt: &[],
            rebuilds_superblock: again.rebuilt.is_some(),
        };
        let saved = log.save_files(&again.superblock, undo_dir, selection, &self.directories)?;
        self.close_files();
        let mut has_begun = false;
        let changed = again.change(|| {
            has_begun = true;
            Ok(())
        });
        match changed {
            Ok(changes) => saved.finish(changes),
            Err(e) => {
                if e.is_full() && !has_begun {
                    saved.abandon();
                }
                Err(e)
            }
        }
    }

    /// Windows may keep the name of a removed file for as long as the plan has it open.
    pub(crate) fn close_files(&self) {
        self.prefix.kept.iter().for_each(|kept| kept.member.segment.file.close_all_of_cache());
    }

    /// Compares everything that determines what a repair does.
    fn does_the_same_as(&self, other: &Plan) -> bool {
        self.superblock == other.superblock
            && self.prefix.end() == other.prefix.end()
            && self.files_to_remove() == other.files_to_remove()
            && self.footers_to_rebuild() == other.footers_to_rebuild()
    }

    /// The retained segments that have a corrupt footer and are not rewritten.
    fn footers(&self) -> impl Iterator<Item = &KeptSegment> {
        let wanted = !matches!(self.choice, Choice::RebuildSuperblock { .. });
        // If the log is truncated, its last retained segment is rewritten without a footer.
        let rewritten = self.loss.as_ref().and(self.prefix.kept.len().checked_sub(1));
        let kept = self.prefix.kept.iter().enumerate().filter(move |(n, _)| Some(*n) != rewritten);
        kept.map(|(_, k)| k).filter(move |k| wanted && k.footer_state == FooterState::Damaged)
    }

    /// The files that the log never writes to again; at most they are released.
    fn untouched(&self) -> Vec<&str> {
        let ended = self.prefix.kept.split_last().map_or(&[][..], |(_, ended)| ended);
        let good = ended.iter().filter(|k| k.footer_state == FooterState::Good);
        good.map(|k| k.member.segment.name.as_str()).collect()
    }

    /// Changes the log, whose directory entries must be synced. The step that needs space comes
    /// first, and then `begin`, so that a full disk leaves the log as it was.
    fn change(&self, begin: impl FnOnce() -> Result<()>) -> Result<Repaired> {
        let disk = self.dirs.disk();
        let primary = self.dirs.at(Side::Primary);
        let mut copy = None;
        if let Some(last) = self.prefix.kept.last()
            && self.loss.is_some()
            && self.rebuilt.is_none()
        {
            copy = Some((last, self.copy_intact_part(last)?));
        }
        // Without its superblock, nothing proves that the log still has its newest segments.
        let may_lose = self.loss.is_some() || self.rebuilt.is_some();
        if may_lose {
            LostData::set_with(&*primary, discarded_groups(disk, Some(&self.remaining()))?)?;
        }
        begin()?;
        if may_lose {
            History::mark_rewound_if_tracked(&*primary)?;
        }
        for kept in self.footers() {
            let segment = &kept.member.segment;
            let file = disk.open(&segment.name, Access::ReadWrite);
            let file = file.map_err(Error::at("open", &segment.path))?;
            clear_footer(&*file, segment, kept.end)?;
        }
        let mut written = None;
        if self.rebuilt.is_some() {
            create_superblock(&self.dirs, self.superblock)?;
            written = Some(crate::format::superblock::FILE_NAME.to_owned());
        } else if let Some((last, copy)) = copy {
            written = Some(self.cut(last, copy)?.name.clone());
        }
        let removed = self.files_to_remove();
        Ok(Repaired { written, removed, footers: self.footers_to_rebuild(), ..Repaired::nothing() })
    }

    /// Copies the part of the last segment that stays, under a temporary name.
    fn copy_intact_part(&self, last: &KeptSegment) -> Result<Copied> {
        let disk = self.dirs.disk();
        let segment = &last.member.segment;
        let start = last.copy_from.unwrap_or(last.member.start());
        let predecessor = if last.is_copied_whole() {
            last.member.header.predecessor
        } else {
            Some(Predecessor { id: segment.id(), end: start.lsn, digest: start.digest })
        };
        let rewrite = Rewrite {
            disk,
            from: segment,
            start: start.lsn,
            end: last.end,
            predecessor,
            previous: start.digest,
            id: self.prefix.highest_id.next(),
            salt: random_u64(),
            read_mode: ReadMode::Pread,
            version: segment.generation.version,
        };
        // An interrupted repair may have left this file. If it cannot be removed, `create` fails.
        drop(disk.remove(&rewrite.temporary()));
        rewrite.run(SpacePool::Ordinary)
    }

    /// Truncates the log. Until the superblock is updated, the old superblock and the files after
    /// the corruption prove that data is missing, so opening refuses the log. The new segment has
    /// the highest id, so a crash leaves the log either refused or fully truncated, in whatever
    /// order the files are removed.
    fn cut(&self, last: &KeptSegment, copy: Copied) -> Result<Arc<Segment>> {
        let disk = self.dirs.disk();
        let written = copy.name()?;
        for name in self.files_to_remove() {
            disk.remove(&name).map_err(Error::at("remove", disk.path_of(&name)))?;
        }
        sync_names(&**disk)?;
        update_superblock(&self.dirs, |sb| {
            sb.durable = last.end;
            sb.newest = Some(written.id());
            sb.ready = None;
        })?;
        Ok(written)
    }
}
