//! [`LogView`]: reads a log without locking or changing it, even while a writer has it open.

use std::any::Any;
use std::num::NonZeroU16;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use crate::error::{Corruption, Error, LogUuid, Result};
use crate::format::encrypted;
use crate::format::segment::{parse_file_name, shrink_count};
use crate::format::superblock::{Checkpoint, Superblock};
use crate::inspect::read_retry::{Location, Outcome, overtaken, unsettled, until_certain};
use crate::inspect::verify::{VerifyProgress, VerifyReport, verify_beyond};
use crate::io::{Access, Dirs, Disk, names};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::codec::{Codec, Decoder};
use crate::wal::observe::recovery_report::Cut;
use crate::wal::options::{Options, ReadMode, TailPolicy};
use crate::wal::parallel::Cores;
use crate::wal::recovery::{
    Catalog, IntactSegments, ScanOptions, Unchained, assumed, open_log, predecessors_since, scan_tail,
};
use crate::wal::segment::{Segment, SegmentReader, SuperblockFile, last_block_end, load_footer};

/// A read-only, point-in-time view of a log. It does not include later writes.
///
/// A segment that a writer releases stays readable until its file is recycled. Its records then
/// read as corrupt, and [`LogView::has_released`] tells that from real corruption. The same can
/// happen to the last records after the writer recovers from a crash or fails over, which moves
/// them to another segment.
#[derive(Clone, Debug)]
pub struct LogView {
    uuid: LogUuid,
    owner: Option<u64>,
    closed: bool,
    /// The codec that the superblock requires of a writer.
    codec: Option<NonZeroU16>,
    end: Lsn,
    unproven: Option<Lsn>,
    segments: Vec<SegmentReader>,
    cuts: Vec<Cut>,
    damage: Option<Corruption>,
    disk: Arc<dyn Disk>,
    standby: Option<PathBuf>,
    /// The oldest segment that the log retained when the view was taken.
    oldest: SegmentId,
    checkpoint: Option<Checkpoint>,
    intact: IntactSegments,
    cache: Arc<Cache>,
}

/// Results that take a pass over the newest segment. Clones of a view share them, until their keys
/// or codecs change. A failure is never cached.
#[derive(Debug, Default)]
struct Cache {
    has_keys: OnceLock<()>,
    replayed: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl LogView {
    /// Reads the state of the log in `dir`.
    ///
    /// # Errors
    /// As [`Options::open`](crate::Options::open), except for the lock; [`Error::Io`] when a writer
    /// changes the log faster than it can be read.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        Self::open_on(&open_log(dir.as_ref())?)
    }

    /// Like [`LogView::open`], for a directory on the given disk.
    ///
    /// # Errors
    /// As [`LogView::open`].
    pub fn open_on(disk: &Arc<dyn Disk>) -> Result<Self> {
        let view = Self::open_damaged_on(disk)?;
        match view.damage {
            Some(damage) => Err(damage.into()),
            None => Ok(view),
        }
    }

    /// Like [`LogView::open`], but accepts a corrupt log; [`LogView::damage`] returns the
    /// corruption. The newest segment then ends after its last valid block. If the chain of
    /// segments is broken, each file is read on its own. Reads of a corrupt part return the error.
    ///
    /// # Errors
    /// As [`LogView::open`], except that [`Error::Corruption`] is returned only if no file
    /// identifies the log.
    pub fn open_damaged(dir: impl AsRef<Path>) -> Result<Self> {
        Self::open_damaged_on(&open_log(dir.as_ref())?)
    }

    /// Like [`LogView::open_damaged`], for a directory on the given disk.
    ///
    /// # Errors
    /// As [`LogView::open_damaged`].
    pub fn open_damaged_on(disk: &Arc<dyn Disk>) -> Result<Self> {
        Self::open_beyond(disk, &IntactSegments::default())
    }

    /// Adds all codecs of `options` to the view, and its encryption keys.
    #[must_use]
    pub fn with_codecs_of(mut self, options: &Options) -> Self {
        if options.is_encrypted() {
            self.segments.iter_mut().for_each(|segment| segment.decoder.set_keys(options.keys().clone()));
            self.cache = Arc::default();
        }
        options.codecs().fold(self, |view, codec| view.decode_with(Arc::clone(codec)))
    }

    /// Like [`LogView::open_damaged_on`], but does not scan the `intact` segments.
    pub(crate) fn open_beyond(disk: &Arc<dyn Disk>, intact: &IntactSegments) -> Result<Self> {
        let faults = |result: &Result<Self>| match result {
            Ok(view) => view.damage.iter().map(Location::of).collect(),
            Err(e) => Location::of_failure(e).into_iter().collect(),
        };
        match until_certain(disk, || Self::read_once(disk, intact), faults) {
            Outcome::Intact(result) | Outcome::Faulty(result, _) => result,
            Outcome::Unsettled => Err(unsettled(disk.path())),
        }
    }

    fn read_once(disk: &Arc<dyn Disk>, intact: &IntactSegments) -> Result<Self> {
        let sb = match SuperblockFile::read(disk) {
            Ok(sb) => sb,
            Err(Error::Corruption(c)) => {
                return match assumed(disk)? {
                    Some(sb) => Self::file_by_file(disk, &sb, *c, intact),
                    None => Err(Error::Corruption(c)),
                };
            }
            Err(e) => return Err(e),
        };
        let catalog = match Catalog::read(disk, &sb, Access::Read) {
            Ok(catalog) => catalog,
            Err(Error::Corruption(c)) => return Self::file_by_file(disk, &sb, *c, intact),
            Err(e) => return Err(e),
        };
        let options = ScanOptions {
            policy: TailPolicy::Truncate,
            is_replaceable: None,
            read_mode: ReadMode::Pread,
            cores: Cores::all(),
            newest_only: false,
            intact,
        };
        let scanned = scan_tail(&catalog, &sb, options);
        let unproven = scanned.as_ref().ok().and_then(|found| found.unproven());
        let (end, closed, cuts, damage) = match scanned {
            Ok(found) => (found.end(), found.was_closed(), found.into_cuts(), None),
            Err(Error::Corruption(c)) => (last_good(&catalog)?, false, Vec::new(), Some(*c)),
            Err(e) => return Err(e),
        };
        let newest = catalog.members.last().map_or(sb.oldest, |m| m.segment.id());
        if let Some(fault) = overtaken(disk, newest, SuperblockFile::read(disk)?.oldest) {
            return Err(fault.into());
        }
        let of = |m: &crate::wal::recovery::ChainSegment| {
            let own_end = m.segment.end().unwrap_or(end).max(m.segment.first_lsn());
            reader(Arc::clone(&m.segment), own_end)
        };
        Ok(LogView {
            uuid: sb.uuid,
            owner: sb.owner,
            codec: sb.codec,
            closed,
            end,
            unproven,
            segments: catalog.members.iter().map(of).collect(),
            cuts,
            damage,
            disk: Arc::clone(disk),
            standby: standby_of(disk),
            oldest: sb.oldest,
            checkpoint: sb.checkpoint,
            intact: intact.clone(),
            cache: Arc::default(),
        })
    }

    /// Builds a view from each segment file on its own, for a log whose chain of segments is
    /// broken.
    fn file_by_file(
        disk: &Arc<dyn Disk>,
        sb: &Superblock,
        damage: Corruption,
        intact: &IntactSegments,
    ) -> Result<Self> {
        let mut segments = Vec::new();
        for unchained in Unchained::read(disk, sb, intact)?.segments {
            if let (Some(end), Some(footer)) =
                (unchained.ended, load_footer(&unchained.segment, unchained.end, ReadMode::Pread)?)
                && footer.footer.digest == end.digest
            {
                unchained.segment.set_footer(footer);
            }
            segments.push((unchained.segment, unchained.end));
        }
        Ok(LogView { damage: Some(damage), ..Self::of(disk, sb, segments, intact) })
    }

    /// A view of the log that these segments would form.
    pub(crate) fn of(
        disk: &Arc<dyn Disk>,
        sb: &Superblock,
        segments: Vec<(Arc<Segment>, Lsn)>,
        intact: &IntactSegments,
    ) -> Self {
        let segments: Vec<_> = segments.into_iter().map(|(segment, end)| reader(segment, end)).collect();
        LogView {
            uuid: sb.uuid,
            owner: sb.owner,
            codec: sb.codec,
            closed: false,
            end: segments.last().map_or(Lsn::ZERO, SegmentReader::end_lsn),
            unproven: None,
            segments,
            cuts: Vec::new(),
            damage: None,
            standby: standby_of(disk),
            disk: Arc::clone(disk),
            oldest: sb.oldest,
            checkpoint: sb.checkpoint,
            intact: intact.clone(),
            cache: Arc::default(),
        }
    }

    /// The same view, of a log that cannot be opened because of `damage`.
    pub(crate) fn with_damage(self, damage: Corruption) -> Self {
        LogView { damage: Some(damage), ..self }
    }

    /// A number that changes whenever the log may have lost acknowledged records.
    pub(crate) fn history(&self) -> Result<u64> {
        Ok(crate::wal::recovery::History::of(&names(&*self.disk)?).number())
    }

    /// Adds a codec that records in the log were encoded with. If two codecs have the same id, the
    /// first is used.
    #[must_use]
    pub fn decode_with(mut self, codec: Arc<dyn Codec>) -> Self {
        for segment in &mut self.segments {
            segment.decoder.add(Arc::clone(&codec));
        }
        self.cache = Arc::default();
        self
    }

    /// Like [`verify_with`](crate::verify_with), without the segments that this view has verified.
    ///
    /// # Errors
    /// As [`verify`](crate::verify).
    #[doc(hidden)]
    pub fn verify(&self, progress: impl FnMut(VerifyProgress)) -> Result<VerifyReport> {
        verify_beyond(&self.disk, &self.intact, progress)
    }

    pub(crate) fn intact(&self) -> &IntactSegments {
        &self.intact
    }

    /// The kinds that the labels in this segment may have; a record without a label counts as kind
    /// 0. Only a verification of the segment narrows the range.
    #[doc(hidden)]
    #[must_use]
    pub fn label_kinds(&self, segment: &SegmentReader) -> RangeInclusive<u8> {
        let kinds = self.intact.label_kinds(segment);
        kinds.lowest..=kinds.highest
    }

    /// Set once [`LogView::check_keys`] has succeeded.
    pub(super) fn has_keys(&self) -> &OnceLock<()> {
        &self.cache.has_keys
    }

    /// A higher layer's result of replaying the records, once it has one.
    pub(crate) fn replayed(&self) -> &OnceLock<Box<dyn Any + Send + Sync>> {
        &self.cache.replayed
    }

    /// The log's identity.
    #[must_use]
    pub fn uuid(&self) -> LogUuid {
        self.uuid
    }

    /// The log's standby directory, if it has one and it exists.
    #[must_use]
    pub fn standby(&self) -> Option<&Path> {
        self.standby.as_deref()
    }

    /// The id of the owner, such as a Raft node, that the directory belongs to.
    #[must_use]
    pub fn owner(&self) -> Option<u64> {
        self.owner
    }

    /// Whether the log encrypts new data.
    #[doc(hidden)]
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.codec == Some(encrypted::CODEC)
    }

    /// The codec that the superblock requires of a writer, if this view lacks it.
    pub(super) fn missing_codec(&self) -> Option<NonZeroU16> {
        let decoder = &self.segments.first()?.decoder;
        self.codec.filter(|id| !decoder.knows(*id))
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub(super) fn path(&self) -> &Path {
        self.disk.path()
    }

    /// Whether the log was closed cleanly, rather than killed or left running.
    #[must_use]
    pub fn was_closed(&self) -> bool {
        self.closed
    }

    /// Where the log ends.
    #[must_use]
    pub fn end_lsn(&self) -> Lsn {
        self.end
    }

    /// Where the records end that the files prove durable, in a log without damage.
    #[doc(hidden)]
    #[must_use]
    pub fn proven_lsn(&self) -> Lsn {
        self.unproven.unwrap_or(self.end)
    }

    /// The log's checkpoint, if it keeps one.
    #[doc(hidden)]
    #[must_use]
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.checkpoint
    }

    /// The segments, oldest first.
    #[must_use]
    pub fn segments(&self) -> &[SegmentReader] {
        &self.segments
    }

    /// The oldest segment that the log retained when the view was taken.
    #[must_use]
    pub fn oldest(&self) -> SegmentId {
        self.oldest
    }

    /// Whether a writer has since released or shrunk this segment, or moved its last records to
    /// another one. If so, its file may be gone or overwritten, and corruption read from it is a
    /// false alarm; open a new view to see the current state. Call this after reading. Corruption
    /// in any other segment of the view is real.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::Corruption`] when the superblock cannot be read any more.
    pub fn has_released(&self, segment: SegmentId) -> Result<bool> {
        // Check first whether the segment's last records were moved. Only the header of a later
        // segment shows the move, and if that later segment has been released, so has `segment`,
        // which the superblock then shows.
        let is_rewritten = self.shortened()?.contains(&segment) || self.shrunk()?.contains(&segment);
        Ok(is_rewritten || SuperblockFile::read(&self.disk)?.oldest > segment)
    }

    /// Whether [`LogView::has_released`] is true for any of the view's segments.
    ///
    /// # Errors
    /// As [`LogView::has_released`].
    pub fn has_changed(&self) -> Result<bool> {
        let is_rewritten = !self.shortened()?.is_empty() || !self.shrunk()?.is_empty();
        Ok(is_rewritten || SuperblockFile::read(&self.disk)?.oldest > self.oldest)
    }

    /// The segments of the view whose file has been replaced by a shrunk one.
    fn shrunk(&self) -> Result<Vec<SegmentId>> {
        let replaces = |name: &String| {
            let (id, _) = parse_file_name(name)?;
            let at = self.segments.binary_search_by_key(&id, SegmentReader::id).ok()?;
            (shrink_count(name) > shrink_count(self.segments.get(at)?.file_name())).then_some(id)
        };
        Ok(names(&*self.disk)?.iter().filter_map(replaces).collect())
    }

    /// The segments of the view that now end earlier, because their unconfirmed blocks were moved
    /// to a new segment. The new segment begins where the proven part ends. If none of a segment
    /// was proven, the new segment's predecessor is the segment before it, or none:
    ///
    /// ```text
    ///   the view    7 |==== durable ====|   8 |== written ==|
    ///   now         7 |==== durable ====|   9 |== the same ==|== more ==|    9 follows 7; 8 is dropped
    /// ```
    fn shortened(&self) -> Result<Vec<SegmentId>> {
        let newest = self.segments.iter().map(SegmentReader::id).max().unwrap_or(self.oldest);
        let proven = predecessors_since(&self.disk, self.uuid, newest)?;
        let goes_beyond = |s: &&SegmentReader| {
            proven.iter().any(|p| p.is_none_or(|p| (p.id, p.end) < (s.id(), s.end_lsn())))
        };
        Ok(self.segments.iter().filter(goes_beyond).map(SegmentReader::id).collect())
    }

    /// The corruption for which opening the log would fail, as far as the newest segment and the
    /// footers show.
    #[must_use]
    pub fn damage(&self) -> Option<&Corruption> {
        self.damage.as_ref()
    }

    /// The torn tail that opening the log would truncate.
    #[must_use]
    pub fn would_cut(&self) -> &[Cut] {
        &self.cuts
    }
}

fn standby_of(disk: &Arc<dyn Disk>) -> Option<PathBuf> {
    Dirs::of(disk).standby().map(|standby| standby.path().to_owned())
}

/// The end of the last valid block of the newest segment.
fn last_good(catalog: &Catalog) -> Result<Lsn> {
    match catalog.members.last() {
        Some(newest) => last_block_end(&newest.segment),
        None => Ok(Lsn::ZERO),
    }
}

/// A reader of `segment` up to `end`, without a codec.
fn reader(segment: Arc<Segment>, end: Lsn) -> SegmentReader {
    let reader = SegmentReader::new(segment, end, Decoder::new());
    reader.enable_read_ahead();
    reader
}
