//! [`Diagnosis`]: the first half of a repair's plan. It finds the corruption, and plans every step
//! that works on files without knowing what the records mean.
//!
//! ```text
//!  superblock ── verify ── restore what can be ──┐      each round works on the overlay that the
//!       ^────────────────────────────────────────┘      earlier ones have left
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use super::new_segments::Layout;
use super::offline::OfflineLog;
use super::overlay::Overlay;
use super::rebuild_blocks::{Replacements, rebuild_blocks};
use super::restore_bytes::{FileAction, FileStep, Restorer};
use super::{Choice, NewSuperblock, Plan};
use crate::error::{Corruption, CorruptionReason, Error, LogUuid, RepairProblem, Result, StandbyProblem};
use crate::format::segment::{Predecessor, parse_file_name};
use crate::format::superblock::{Checkpoint, FILE_NAME, Superblock};
use crate::format::{DATA_START, PAGE, UNFINISHED_UNDO, WITH_TIMES, align_up};
use crate::inspect::verify::{damage_beyond, damage_on};
use crate::inspect::view::LogView;
use crate::io::patched::Patch;
use crate::io::{Access, Dirs, Disk, Side, names};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::options::{BLOCK_ALIGN, Options};
use crate::wal::recovery::{IntactSegments, SalvagedChain, UnchainedSegment, identity, rebuild};
use crate::wal::segment::{CHECKPOINTED, FoundSuperblock, SegmentReader, SuperblockFile, segments_from};

/// Restoring one structure can reveal the next: a page, a block's header, a record's header, its
/// payload, the footer. The limit only guards against a step that changes nothing.
const MAX_ROUNDS: usize = 16;

/// The operator's request for a repair.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Request {
    /// The codecs and the keys.
    pub options: Options,
    /// The directories of other members, and backups.
    pub sources: Vec<Arc<dyn Disk>>,
    /// Restricts the plan to one kind of step.
    pub only: Option<Only>,
    /// The owner for a rebuilt superblock.
    pub owner: Option<u64>,
    /// The segment that the log is to begin with, if anything before it is corrupt or missing.
    pub oldest: Option<SegmentId>,
}

impl Request {
    fn may_rebuild_superblock(&self) -> bool {
        matches!(self.only, None | Some(Only::Cut))
    }
}

/// The one kind of step that a restricted plan may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Only {
    /// Truncate the log at the first corruption, under a new superblock if that is lost.
    Cut,
    /// Drop the groups that need corrupt data.
    DropGroups,
    /// Replace corrupt entries and snapshots in a log that opens.
    Copies,
}

/// Bytes that a higher layer has reconstructed for a segment's file.
#[derive(Debug)]
pub(crate) struct FilePatch {
    pub(crate) file: String,
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
}

/// The corruption of a log, and the steps that restore its files.
#[derive(Debug)]
#[doc(hidden)]
pub struct Diagnosis {
    disk: Arc<dyn Disk>,
    lock: Option<OfflineLog>,
    request: Request,
    problems: Vec<Corruption>,
    problems_left: Vec<Corruption>,
    /// The intact segments of the real directory.
    intact: IntactSegments,
    overlay: Overlay,
    steps: Vec<FileStep>,
    superblock: Superblock,
    origin: Origin,
    diverged: BTreeMap<PathBuf, Lsn>,
    foreign_superblock: Option<LogUuid>,
    /// `None` once the files may change.
    cache: Option<Cache>,
    /// Outlives the cache, so that new segments are written as they were measured.
    layout: OnceLock<Layout>,
}

/// The log as the steps so far leave it. Reading a chain or a view scans the newest segment.
#[derive(Debug, Default)]
struct Cache {
    chain: OnceLock<Arc<SalvagedChain>>,
    view: OnceLock<LogView>,
}

fn cached<T: Clone>(cell: Option<&OnceLock<T>>, read: impl FnOnce() -> Result<T>) -> Result<T> {
    let Some(cell) = cell else { return read() };
    if let Some(value) = cell.get() {
        return Ok(value.clone());
    }
    let value = read()?;
    Ok(cell.get_or_init(|| value).clone())
}

/// Where the superblock of a [`Diagnosis`] comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// It is intact, and says that the log begins with this segment.
    Found { oldest: SegmentId },
    /// It is rebuilt from the segments. If one is missing between the others, it was lost, or it
    /// was released together with the files before it. The log then begins with `newest_chain`.
    Rebuilt { newest_chain: Option<SegmentId> },
}

impl Diagnosis {
    /// Examines the log in `disk`. Takes no lock and changes nothing.
    ///
    /// # Errors
    /// As [`Plan::of`].
    pub fn of(disk: &Arc<dyn Disk>, request: Request) -> Result<Diagnosis> {
        let mut foreign_superblock = None;
        let intact = IntactSegments::default();
        let (problems, found) = match SuperblockFile::read(disk) {
            Ok(superblock) if request.may_rebuild_superblock() && is_of_another_log(disk, &superblock) => {
                foreign_superblock = Some(superblock.uuid);
                (vec![unusable_superblock(disk)], None)
            }
            Ok(superblock) => (damage_on(disk, &intact)?, Some(superblock)),
            Err(e) => (lost_superblock(disk, &request, e)?, None),
        };
        if !problems.is_empty() && names(&**disk)?.iter().any(|name| name == UNFINISHED_UNDO) {
            let path = disk.path_of(UNFINISHED_UNDO);
            return Err(Error::Repair { path, problem: RepairProblem::UnfinishedUndo });
        }
        let mut diagnosis = Diagnosis {
            disk: Arc::clone(disk),
            lock: None,
            problems_left: problems.clone(),
            problems,
            overlay: Overlay::over(disk, intact.clone()),
            intact,
            steps: Vec::new(),
            superblock: match found {
                Some(superblock) => superblock,
                None => Superblock::of_new_log(identity(disk)?.ok_or_else(|| no_segment(disk))?),
            },
            origin: match found {
                Some(found) => Origin::Found { oldest: found.oldest },
                None => Origin::Rebuilt { newest_chain: None },
            },
            diverged: BTreeMap::new(),
            foreign_superblock,
            cache: None,
            layout: OnceLock::new(),
            request,
        };
        if !diagnosis.problems.is_empty() {
            match diagnosis.request.only {
                None => diagnosis.restore_files()?,
                Some(_) if diagnosis.is_superblock_lost() => diagnosis.settle_superblock()?,
                Some(_) => diagnosis.overlay.set_superblock(diagnosis.superblock),
            }
        }
        diagnosis.cache = Some(Cache::default());
        Ok(diagnosis)
    }

    /// Like [`Diagnosis::of`], but takes the log's lock first, so that the plan can be applied.
    ///
    /// # Errors
    /// As [`Diagnosis::of`]; [`Error::Locked`] when the log is open.
    pub fn locked(disk: &Arc<dyn Disk>, request: Request) -> Result<Diagnosis> {
        // Taking the lock creates a file, which must not appear in a directory without a log.
        if let Err(e @ Error::Io { .. }) = SuperblockFile::read(disk) {
            return Err(e);
        }
        let lock = OfflineLog::lock(disk)?;
        Ok(Diagnosis { lock: Some(lock), ..Diagnosis::of(disk, request)? })
    }

    fn restore_files(&mut self) -> Result<()> {
        let uuid = self.superblock.uuid;
        let is_backup = |source: &&Arc<dyn Disk>| identity(source).is_ok_and(|found| found == Some(uuid));
        let backups: Vec<_> = self.request.sources.iter().filter(is_backup).cloned().collect();
        let is_intact = !self.is_superblock_lost();
        // A missing segment is known only from its successor, so each may take a round of its own.
        let files = backups.iter().map(|backup| Ok(names(&**backup)?.len())).sum::<Result<usize>>()?;
        for round in 0..MAX_ROUNDS + files {
            if round > 0 || !is_intact {
                self.settle_superblock()?;
            }
            self.overlay.set_superblock(self.superblock);
            let before = self.steps.clone();
            let mut restorer = Restorer {
                overlay: &mut self.overlay,
                steps: &mut self.steps,
                superblock: &self.superblock,
                problems: &self.problems_left,
                diverged: &mut self.diverged,
            };
            if is_intact && round == 0 {
                restorer.first_round(&self.disk, &backups)?;
            } else {
                restorer.next_round(&backups, is_intact)?;
            }
            if self.steps == before {
                break;
            }
        }
        let oldest = match self.request.oldest {
            None => self.segment_of_checkpoint()?,
            chosen => chosen,
        };
        match oldest.filter(|oldest| is_intact && self.has_problem_before(*oldest)) {
            Some(oldest) => self.begin_with(oldest),
            None => Ok(()),
        }
    }

    /// The segment with the checkpoint's record, or its successor if that was its last. No replay
    /// needs an earlier one.
    fn segment_of_checkpoint(&self) -> Result<Option<SegmentId>> {
        let Some(Checkpoint::At { lsn, .. }) = self.superblock.checkpoint else { return Ok(None) };
        let segments = self.overlay.segments(&self.superblock)?;
        let has_it = |one: &&UnchainedSegment| (one.segment.first_lsn()..one.end).contains(&lsn);
        let follows_it =
            |one: &&UnchainedSegment| one.checkpoint_at_start(self.superblock.checkpoint).is_some();
        Ok(segments
            .iter()
            .rfind(has_it)
            .or_else(|| segments.iter().rfind(follows_it))
            .map(|one| one.segment.id()))
    }

    /// Whether the application lets the log keep its checkpoint, even if that is lost.
    pub(super) fn keeps_checkpoint(&self) -> Result<bool> {
        let is_marked = names(&*self.disk)?.iter().any(|name| name == CHECKPOINTED);
        Ok(is_marked || self.superblock.checkpoint.is_some())
    }

    /// Rebuilds a lost superblock from the overlay, and verifies the overlay with it.
    fn settle_superblock(&mut self) -> Result<()> {
        if self.is_superblock_lost() {
            let Request { oldest, owner, .. } = self.request;
            let rebuilt = rebuild(&self.overlay.as_disk(), oldest, owner)?;
            self.superblock = rebuilt.superblock;
            self.origin = Origin::Rebuilt { newest_chain: rebuilt.after_gap };
            self.use_surviving_superblock()?;
        }
        self.verify_overlay()
    }

    /// The superblock of the log's other directory may be outdated, but what it proves still holds.
    fn use_surviving_superblock(&mut self) -> Result<()> {
        let dirs = Dirs::of(&self.disk);
        for side in dirs.pair().map(|_| Side::BOTH).into_iter().flatten() {
            let found = SuperblockFile::find(&Dirs::single(&dirs.at(side)), Access::Read)?;
            let FoundSuperblock::Some(file) = found else { continue };
            let survivor = file.content();
            let sb = &mut self.superblock;
            if survivor.uuid != sb.uuid {
                continue;
            }
            sb.owner = sb.owner.or(survivor.owner);
            sb.codec = sb.codec.or(survivor.codec);
            sb.oldest = sb.oldest.max(survivor.oldest);
            sb.durable = sb.durable.max(survivor.durable);
            sb.newest = sb.newest.max(survivor.newest).filter(|newest| *newest >= sb.oldest);
        }
        Ok(())
    }

    fn verify_overlay(&mut self) -> Result<()> {
        self.overlay.set_superblock(self.superblock);
        self.problems_left = self.damage_of(&self.overlay)?;
        Ok(())
    }

    /// The plan that truncates the log as it will be after the steps.
    pub(crate) fn plan_cut(&self) -> Result<Plan> {
        Plan::beyond(&self.disk(), Choice::Cut, &self.intact_after_steps())
    }

    fn damage_of(&self, overlay: &Overlay) -> Result<Vec<Corruption>> {
        damage_beyond(&overlay.as_disk(), &self.superblock, overlay.intact())
    }

    /// Applies the patches, and rebuilds the blocks that are still corrupt from their segment's
    /// `replacements`. Adds all of that to the steps if the log then verifies, and `is_faithful`
    /// accepts each rebuilt segment. Returns whether it does.
    pub(crate) fn try_patches(
        &mut self,
        patches: Vec<FilePatch>,
        replacements: &BTreeMap<SegmentId, Replacements>,
        is_faithful: impl Fn(&SegmentReader) -> bool,
    ) -> Result<bool> {
        let mut overlay = self.overlay.clone();
        for FilePatch { file, offset, bytes } in patches {
            overlay.patch(&file, Patch { offset, bytes });
        }
        let mut steps = Vec::new();
        for one in overlay.segments(&self.superblock)? {
            let Some(replacements) = replacements.get(&one.segment.id()) else { continue };
            for patch in rebuild_blocks(&one, replacements)? {
                let file = one.segment.name.clone();
                steps.push(FileStep { file, action: FileAction::RebuildBlock(patch.offset) });
                overlay.patch(&one.segment.name, patch);
            }
        }
        if !self.damage_of(&overlay)?.is_empty() {
            return Ok(false);
        }
        let view = LogView::open_beyond(&overlay.as_disk(), overlay.intact())?;
        let view = view.with_codecs_of(&self.request.options);
        let is_rebuilt = |segment: &&SegmentReader| steps.iter().any(|step| step.file == segment.file_name());
        if !view.segments().iter().filter(is_rebuilt).all(is_faithful) {
            return Ok(false);
        }
        self.steps.extend(steps);
        self.overlay = overlay;
        self.problems_left.clear();
        self.clear_cache();
        Ok(true)
    }

    fn has_problem_before(&self, segment: SegmentId) -> bool {
        let of_file = |c: &Corruption| Some(parse_file_name(c.file.file_name()?.to_str()?)?.0);
        self.problems_left.iter().filter_map(|c| c.missing.or_else(|| of_file(c))).any(|id| id < segment)
    }

    /// Discards the segments before `oldest`.
    pub(crate) fn begin_with(&mut self, oldest: SegmentId) -> Result<()> {
        let is_it = |name: &String| parse_file_name(name).is_some_and(|(id, _)| id == oldest);
        if !names(&*self.overlay.as_disk())?.iter().any(is_it) {
            let path = self.disk.path().to_owned();
            return Err(Error::Repair { path, problem: RepairProblem::UnknownBefore });
        }
        self.clear_cache();
        self.superblock.oldest = oldest;
        self.superblock.newest = self.superblock.newest.filter(|newest| *newest >= oldest);
        self.steps.retain(|step| parse_file_name(&step.file).is_some_and(|(id, _)| id >= oldest));
        if let checkpoint @ Some(Checkpoint::At { .. }) = self.superblock.checkpoint {
            let segments = self.overlay.segments(&self.superblock)?;
            let first = segments.iter().find(|one| one.segment.id() == oldest);
            if let Some(checkpoint) = first.and_then(|first| first.checkpoint_at_start(checkpoint)) {
                self.superblock.set_checkpoint(checkpoint);
            }
        }
        self.verify_overlay()
    }

    /// The corruption that was found.
    #[must_use]
    pub fn problems(&self) -> &[Corruption] {
        &self.problems
    }

    /// The corruption that the steps leave.
    #[must_use]
    pub fn problems_left(&self) -> &[Corruption] {
        &self.problems_left
    }

    /// The steps that restore the files.
    #[must_use]
    pub fn steps(&self) -> &[FileStep] {
        &self.steps
    }

    /// The sources that began as copies of this log and have diverged from it, each with the LSN
    /// from which it supplies no bytes.
    #[must_use]
    pub fn diverged(&self) -> &BTreeMap<PathBuf, Lsn> {
        &self.diverged
    }

    /// The log that the superblock belongs to, if that is not the log of the segments.
    #[must_use]
    pub fn foreign_superblock(&self) -> Option<LogUuid> {
        self.foreign_superblock
    }

    /// Whether the superblock is missing, corrupt or another log's.
    #[must_use]
    pub fn is_superblock_lost(&self) -> bool {
        self.oldest_found().is_none()
    }

    /// The first segment of the log before the repair, if the superblock says so.
    pub(super) fn oldest_found(&self) -> Option<SegmentId> {
        match self.origin {
            Origin::Found { oldest } => Some(oldest),
            Origin::Rebuilt { .. } => None,
        }
    }

    /// The superblock that would be written, if it is lost or the log is to begin later.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn new_superblock(&self) -> Result<Option<NewSuperblock>> {
        let Superblock { uuid, oldest, newest, durable, owner, .. } = self.superblock;
        if self.origin == (Origin::Found { oldest }) {
            return Ok(None);
        }
        let before = self.chain()?.predecessor;
        Ok(Some(NewSuperblock { uuid, oldest, before, newest, durable, owner }))
    }

    /// Whether the log is to begin with a segment that the operator has chosen, so that the
    /// segments before it may still be needed.
    pub(crate) fn begins_later(&self) -> Result<bool> {
        Ok(match self.origin {
            Origin::Found { oldest } if oldest == self.superblock.oldest => false,
            Origin::Found { .. } => Some(self.superblock.oldest) > self.segment_of_checkpoint()?,
            _ => self.request.oldest.is_some() && self.chain()?.predecessor.is_some(),
        })
    }

    /// The segment that the log is to begin with, if its checkpoint covers all earlier ones, and
    /// some of those are corrupt or missing.
    #[must_use]
    pub fn after_covered_segments(&self) -> Option<SegmentId> {
        let oldest = self.superblock.oldest;
        let begins_later = self.oldest_found().is_some_and(|found| found != oldest);
        if begins_later && !self.begins_later().unwrap_or(true) { Some(oldest) } else { None }
    }

    /// The segment that the log begins with if the files before its last gap were released.
    pub(crate) fn newest_chain(&self) -> Option<SegmentId> {
        match self.origin {
            Origin::Rebuilt { newest_chain } if self.request.oldest.is_none() => newest_chain,
            _ => None,
        }
    }

    /// The log as the steps leave it, with the request's codecs and keys. It omits a torn tail.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn view(&self) -> Result<LogView> {
        if let Some(damage) = self.problems_left.first() {
            return Ok(self.view_of(&*self.chain()?).with_damage(damage.clone()));
        }
        self.open_view()
    }

    /// Like [`Diagnosis::view`], but shows a corrupt log as an open would find it.
    pub(crate) fn open_view(&self) -> Result<LogView> {
        let read = || LogView::open_beyond(&self.disk(), &self.intact_after_steps());
        let read = || Ok(read()?.with_codecs_of(&self.request.options));
        cached(self.cache.as_ref().map(|cache| &cache.view), read)
    }

    /// The log before the steps, as an open would find it. The files must not have changed.
    ///
    /// # Errors
    /// As [`LogView::open_damaged`].
    pub fn view_as_found(&self) -> Result<LogView> {
        debug_assert!(self.cache.is_some());
        LogView::open_beyond(&self.disk, &self.intact)
    }

    /// The intact segments of [`Diagnosis::disk`]. None is known once the files may change.
    fn intact_after_steps(&self) -> IntactSegments {
        match self.cache {
            Some(_) => self.overlay.intact().clone(),
            None => IntactSegments::default(),
        }
    }

    /// Must accompany any change of the overlay or the superblock.
    fn clear_cache(&mut self) {
        self.layout.take();
        if let Some(cache) = &mut self.cache {
            *cache = Cache::default();
        }
    }

    /// Must precede any change of the files, which outdates a view.
    pub(crate) fn close_view(&mut self) {
        self.cache = None;
    }

    pub(crate) fn view_of(&self, chain: &SalvagedChain) -> LogView {
        let segments = chain.segments.iter().map(|one| (Arc::clone(&one.segment), one.end)).collect();
        LogView::of(&self.disk(), &self.superblock, segments, &self.intact_after_steps())
            .with_codecs_of(&self.request.options)
    }

    pub(crate) fn chain(&self) -> Result<Arc<SalvagedChain>> {
        let read = || self.chain_from(self.superblock.oldest).map(Arc::new);
        cached(self.cache.as_ref().map(|cache| &cache.chain), read)
    }

    pub(crate) fn chain_from(&self, oldest: SegmentId) -> Result<SalvagedChain> {
        SalvagedChain::read(
            &self.disk(),
            &Superblock { oldest, ..self.superblock },
            &self.intact_after_steps(),
        )
    }

    /// The directory as the steps leave it.
    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        if self.problems.is_empty() { Arc::clone(&self.disk) } else { self.overlay.as_disk() }
    }

    /// The operator's request.
    #[must_use]
    pub fn request(&self) -> &Request {
        &self.request
    }

    pub(super) fn real_disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub(super) fn overlay(&self) -> &Overlay {
        &self.overlay
    }

    pub(super) fn superblock(&self) -> Superblock {
        self.superblock
    }

    pub(super) fn take_lock(&mut self) -> Option<OfflineLog> {
        self.lock.take()
    }

    /// The layout of segments that replace all of the log's.
    pub(super) fn layout(&self) -> Result<Layout> {
        cached(Some(&self.layout), || self.read_layout())
    }

    fn read_layout(&self) -> Result<Layout> {
        let chain = self.chain()?;
        let view = self.view_of(&chain);
        let segments = view.segments();
        let block_align = segments.last().map_or(BLOCK_ALIGN, SegmentReader::block_align);
        let capacity = segments.iter().map(SegmentReader::capacity).fold((64 << 10) - DATA_START, u64::max);
        let has_times = self.superblock.version >= WITH_TIMES;
        // A lost segment may have had LSNs that no remaining file shows.
        let end = chain.lsn_limit.plus(if chain.ends_in_gap { capacity } else { 0 });
        let end = Lsn::new(align_up(end.get().max(1), PAGE as u64));
        Ok(Layout {
            capacity: align_up(capacity, block_align.into()),
            block_align,
            time: segments.iter().map(SegmentReader::last_time).max().filter(|_| has_times).unwrap_or(0),
            after: Predecessor { id: chain.highest_id.next(), end, digest: 0 },
        })
    }
}

/// Whether all segments agree with each other against the superblock. One that records a standby
/// is not replaced, because that would also overwrite the superblock of the other log's standby.
fn is_of_another_log(disk: &Arc<dyn Disk>, superblock: &Superblock) -> bool {
    Dirs::of(disk).pair().is_none()
        && identity(disk).is_ok_and(|found| found.is_some_and(|uuid| uuid != superblock.uuid))
}

fn unusable_superblock(disk: &Arc<dyn Disk>) -> Corruption {
    Corruption::new(disk.path_of(FILE_NAME), 0, Lsn::ZERO..Lsn::MAX, CorruptionReason::Superblock)
}

fn no_segment(disk: &Arc<dyn Disk>) -> Error {
    Error::Repair { path: disk.path_of(""), problem: RepairProblem::NoSegment }
}

/// The corruption of a log whose superblock could not be read because of `error`. Returns the error
/// if the plan cannot rebuild that superblock.
fn lost_superblock(disk: &Arc<dyn Disk>, request: &Request, error: Error) -> Result<Vec<Corruption>> {
    let may_rebuild = request.may_rebuild_superblock();
    match (&error, Dirs::of(disk).standby()) {
        // A new superblock would turn the part that was copied into a log that looks whole.
        (Error::Corruption(c), _) if c.is_unfinished_copy() => Err(error),
        (Error::Corruption(_), _) if may_rebuild => damage_on(disk, &IntactSegments::default()),
        (Error::Standby { problem: StandbyProblem::Missing, .. }, Some(standby))
            if may_rebuild && !segments_from(SegmentId::default(), &standby)?.is_empty() =>
        {
            Ok(vec![unusable_superblock(&standby)])
        }
        _ => Err(error),
    }
}
