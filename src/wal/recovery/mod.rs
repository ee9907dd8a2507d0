//! Crash recovery: turns a directory in any state into a consistent log, or into an error that
//! explains why it cannot.
//!
//! ```text
//! superblock -> files -> chain -> sealed segments: footer, else scan   -> newest: scan -> X
//!                                                                         evidence     -> D
//!      X below D ------------------------------> corruption: refused, unless it is `replaceable`,
//!                                                or the checkpoint covers it
//!      X at or above D, something torn there --> truncated (reported), or refused: TailPolicy
//!      blocks from D to X ---------------------> rewritten into a fresh segment, synced
//! ```
//!
//! X is the first position that fails verification. D is the highest LSN that any evidence proves
//! durable.
//!
//! **Invariants.** [`open`] changes no record. A higher layer then inspects the result and may
//! refuse the log. Only after that does [`Opened::settle`] commit the recovered state to the
//! directory. All data that recovery exposes is durable. A crash during recovery leads to the same
//! result at the next open, because a single rename is the only step that changes the log's
//! content.
//!
//! If the log is refused, [`open`] may still have made these changes:
//!
//! * It wrote a copy of the tail under a temporary name, replacing any copy left by an interrupted
//!   open. The copy is removed when the log is refused.
//! * It created a superblock in a directory that had no log (`find_superblock`).
//! * With `Options::give_up_standby`, it copied the standby's segments to the primary directory
//!   (see `open_standby`).
//! * It wrote a block that a failover had saved on the standby back to its segment
//!   (`restore_failover_block`).
//! * If the disk was too full for the copy of the tail, it removed files that hold no records, and
//!   their entries in the superblock (`Tail::copy`). It may then have written a tail of relocated
//!   records over itself.
//!
//! A reopened log never appends to its old tail. The previously active segment is sealed after its
//! last valid block, and new blocks go to another file. That holds after a clean close too, because
//! nothing in the directory shows whether it has been copied, or rolled back to a snapshot, since:
//!
//! * Two copies would write different blocks under one segment id and salt. The blocks of one would
//!   pass their checksums in the other, so recovery could take them for durability evidence, and an
//!   archive or a repair from a backup could join the two histories in one file.
//! * A new salt cannot be given to the old file, because all its checksums depend on it.
//!
//! So each run that appends leaves a segment, and a later open reads its header and its footer.
//! A checkpoint, a release or a purge frees those segments like any others. A plain log's run
//! prepares no second segment until it has appended 64 KiB.

mod broken_chain;
mod checkpoint;
mod covered;
mod file_classification;
mod find_corruption;
mod flipped_bit;
mod history;
mod intact_prefix;
mod intact_segments;
mod legacy_marks;
mod listing;
mod lost_data;
mod open_standby;
mod rebuild_pages;
mod rebuild_superblock;
mod replaceable;
mod restore_failover_block;
mod rewrite_tail;
mod salvaged_chain;
mod scan;
mod segment_catalog;
mod tail;
mod tail_verdict;
mod verify_ahead;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use crate::error::{Error, LogUuid, Result};
use crate::format::segment::{Predecessor, has_room};
use crate::format::superblock::{FILE_NAME, Superblock};
use crate::format::{VERSION, encrypted};
use crate::io::file_cache::FileCache;
use crate::io::{Access, Dirs, Disk, File as _, Side, StandbyDir, names, sync_names};
use crate::lsn::{Lsn, SegmentId};
use crate::util::trace::span;
use crate::wal::observe::recovery_report::Recovery;
use crate::wal::options::{Checked, ReadMode};
use crate::wal::parallel::Cores;
use crate::wal::segment::{
    Segment, SegmentReader, SpacePool, Summarizer, SuperblockFile, Tip, empty_reserve,
};
use scan::BlockBoundary;

pub(crate) use broken_chain::{LooseFile, Unchained, UnchainedSegment, witness};
pub(crate) use file_classification::{LOCK, is_foreign, is_log_name, is_temporary};
pub(crate) use find_corruption::{proven_by, walk};
pub(crate) use history::{History, REWOUND};
pub(crate) use intact_prefix::{FooterState, KeptSegment, Prefix};
pub(crate) use intact_segments::IntactSegments;
pub(crate) use legacy_marks::{RESTORED, is_drop_mark};
pub(crate) use listing::{identity, predecessors_since};
pub use lost_data::LostData;
pub(crate) use lost_data::{HOST_DIRECTORY, LOST_DATA};
use open_standby::Evacuated;
pub(crate) use open_standby::{clear_standby, take_lock, with_standby};
pub use open_standby::{forget_standby, open_log, open_log_with_standby, standby_of};
pub(crate) use rebuild_pages::rebuild_pages;
pub(crate) use rebuild_superblock::{Rebuilt, assumed, rebuild};
pub(crate) use replaceable::CorruptBlock;
pub(crate) use restore_failover_block::restore_blocks;
pub(crate) use rewrite_tail::{Copied, Rewrite};
pub(crate) use salvaged_chain::SalvagedChain;
pub(crate) use segment_catalog::{Catalog, ChainSegment};
use tail::Tail;
pub(crate) use tail::{Counts, ScanOptions, scan_sealed, scan_tail};

/// A recovered log. Its directory is unchanged until [`Opened::settle`].
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) superblock: SuperblockFile,
    /// Oldest first. All but `current` are sealed.
    pub(crate) segments: Vec<Arc<Segment>>,
    /// Bounds the number of open segment files.
    pub(crate) files: Arc<FileCache>,
    /// The current end of the log.
    pub(crate) tip: Tip,
    /// The segment in which the log ends, if it can be appended to.
    pub(crate) current: Option<Arc<Segment>>,
    /// The next segment id that no file has used.
    pub(crate) next_id: SegmentId,
    pub(crate) report: Recovery,
    pub(crate) history: History,
    /// Whether the directory has the mark of a log with a checkpoint.
    is_checkpointed: bool,
    /// The corruption that was accepted because the layer above can repair it.
    pub(crate) corrupt: Vec<CorruptBlock>,
    pub(crate) leftovers: Leftovers,
    /// The file names of the segments that have a quarantine marker, which keeps a file with
    /// unreadable entries after its release. From [`Catalog::quarantined`].
    pub(crate) quarantined: BTreeMap<SegmentId, String>,
    /// Files replaced by an empty segment that is itself being dropped. They must be removed first,
    /// or they would rejoin the log once that empty segment is gone.
    excluded: Vec<String>,
    ends: Vec<SealedSegment>,
    /// Unfinished files of an interrupted open.
    temporaries: Vec<String>,
    /// The standby that is being detached.
    left_standby: Option<StandbyDir>,
    /// The copy of the unconfirmed tail. It is the last of `segments`, and still has its temporary
    /// name.
    copied: Option<Copied>,
    since: Instant,
}

/// Segment files that are not part of the log. Cleaning them up can wait: after a crash, the next
/// open classifies them the same way.
#[derive(Debug, Default)]
pub(crate) struct Leftovers {
    /// Unused preallocated files and released files, which can be recycled.
    pub(crate) spare: Vec<String>,
    /// Former segments whose header is still valid. They must be removed rather than recycled:
    /// under a new name, the header would still claim its old position in the log.
    pub(crate) replaced: Vec<String>,
}

impl Leftovers {
    fn all(&self) -> Vec<String> {
        self.spare.iter().chain(&self.replaced).cloned().collect()
    }
}

impl Opened {
    /// Commits the recovered state to the directory.
    pub(crate) fn settle(&mut self, dirs: &Dirs, options: &Checked, random: Random<'_>) -> Result<()> {
        self.make_ready_for_changes(dirs)?;
        self.sync_newest_footer()?;
        let primary = dirs.at(Side::Primary);
        if self.report.lost_standby.is_some() {
            self.history.rewind(&*primary)?;
        }
        self.history.settle(&*primary, random)?;
        let version = version_of(dirs, options, self.superblock.content());
        // Raise the format version before writing anything that the old version cannot express.
        with_reserve_fallback(dirs, &mut self.superblock, |superblock| {
            superblock.update(|sb| sb.version = version)
        })?;
        match dirs.pair() {
            Some(pair) => with_reserve_fallback(dirs, &mut self.superblock, |superblock| {
                superblock.join(&pair.at(Side::Primary), &pair.at(Side::Standby))
            })?,
            None if options.detach_standby => {
                self.superblock.part()?;
                self.left_standby.take().map_or(Ok(()), clear_standby)?;
            }
            None => {}
        }
        if let Some(copied) = self.copied.take() {
            let named = copied.name()?;
            self.segments.pop();
            self.segments.push(Arc::clone(&named));
            self.current = Some(named);
        }
        let durable = self.tip.end;
        // Record only a segment with a durable block, because the next open takes the superblock's
        // `newest` as proof that the segment has one.
        let newest = self.segments.last().filter(|s| !s.is_sealed_empty()).map(|s| s.id());
        let checkpoint = self.judge_checkpoint();
        let change = |sb: &mut Superblock| {
            if let Some(checkpoint) = checkpoint {
                sb.set_checkpoint(checkpoint);
            }
            sb.durable = sb.durable.max(durable);
            sb.newest = newest.or(sb.newest);
            sb.owner = sb.owner.or(options.owner);
            sb.codec = options.encoder.id().filter(|_| version > 1);
            sb.ready = None;
        };
        with_reserve_fallback(dirs, &mut self.superblock, |superblock| superblock.update(change))?;
        self.settle_checkpoint_mark(&*primary)?;
        let excluded = std::mem::take(&mut self.excluded);
        if !excluded.is_empty() {
            remove_files(dirs.disk(), &excluded)?;
        }
        self.report.time = self.since.elapsed();
        Ok(())
    }

    /// Maps as many of the newest segments as a log keeps mapped. Their ends must be final, because
    /// a mapping pins its segment up to the end.
    fn map_newest_segments(&self, read_mode: ReadMode) {
        if read_mode != ReadMode::Mmap {
            return;
        }
        for (newer, segment) in self.segments.iter().rev().enumerate() {
            if segment.awaits_mapping() {
                segment.map_now();
            }
            let is_full = match segment.mapping() {
                Some(mapping) => newer + 1 >= mapping.limit_per_log(),
                None => !segment.lacks_mapping(),
            };
            if is_full {
                return;
            }
        }
    }

    /// Takes the newest segments, which hold no valid data, out of the log.
    fn drop_newest(&mut self, dropped: Vec<String>) {
        if !dropped.is_empty() {
            self.excluded = std::mem::take(&mut self.leftovers.replaced);
        }
        for name in dropped {
            self.segments.pop();
            self.ends.pop();
            self.leftovers.replaced.push(name);
        }
    }

    /// A killed process may have left its last footer in the page cache. The log relies on it from
    /// now on: only a footer describes a record whose header becomes corrupt. Footers are written
    /// oldest first, and each is synced before the next.
    fn sync_newest_footer(&self) -> Result<()> {
        let Some(segment) = self.segments.iter().rfind(|segment| segment.footer().is_some()) else {
            return Ok(());
        };
        segment.file.sync_data().map_err(Error::at("fdatasync", &segment.path))
    }

    /// Records a loss that recovery has found, makes the superblock safe to update, and removes
    /// temporary files. Must be called before the first change to the directory.
    fn make_ready_for_changes(&mut self, dirs: &Dirs) -> Result<()> {
        let primary = dirs.at(Side::Primary);
        let is_backup = self.history.is_rewound() && legacy_marks::is_unopened_backup(&names(&*primary)?);
        if is_backup || self.report.has_flipped_bit() || self.report.lost_standby.is_some() {
            LostData::set(&*primary)?;
        }
        with_reserve_fallback(dirs, &mut self.superblock, SuperblockFile::settle)?;
        remove_temporaries(dirs.disk(), &std::mem::take(&mut self.temporaries))?;
        self.superblock.move_in_place(dirs)
    }

    /// Copies the tail without the reserve. The inner error says that the disk is too full.
    fn copy_into_free_space(&mut self, dirs: &Dirs, rewrite: &Rewrite<'_>) -> Result<Result<Copied>> {
        let disk = dirs.disk();
        // An interrupted open may have left a file with the temporary name that the tail's copy
        // needs.
        let (left, others) = self.temporaries.drain(..).partition(|name| *name == rewrite.temporary());
        self.temporaries = others;
        remove_temporaries(disk, &left)?;
        match rewrite.run(SpacePool::Ordinary) {
            Err(e) if e.is_full() => {}
            done => return done.map(Ok),
        }
        // The log may still be refused, so free only files that hold no records.
        self.make_ready_for_changes(dirs)?;
        // The preallocated segment is among the files to be removed. Clear it from the superblock
        // first, or the next open would report it missing.
        with_reserve_fallback(dirs, &mut self.superblock, |superblock| {
            superblock.update(|sb| sb.ready = None)
        })?;
        remove_files(disk, &std::mem::take(&mut self.excluded))?;
        remove_files(disk, &std::mem::take(&mut self.leftovers).all())?;
        match rewrite.run(SpacePool::Ordinary) {
            Err(e) if e.is_full() => Ok(Err(e)),
            done => done.map(Ok),
        }
    }

    /// The sealed segments that lack a footer and may get one. A footer implies that the successor
    /// has a durable block, so a segment with an empty successor gets none.
    pub(crate) fn without_footer(&self) -> Vec<MissingFooter> {
        let successors = self.segments.iter().skip(1);
        self.ends
            .iter()
            .zip(successors)
            .filter(|(sealed, successor)| sealed.segment.footer().is_none() && !successor.is_sealed_empty())
            .map(|(sealed, _)| MissingFooter {
                id: sealed.segment.id(),
                end: sealed.end,
                digest: sealed.digest,
            })
            .collect()
    }
}

#[derive(Debug)]
struct SealedSegment {
    segment: Arc<Segment>,
    end: Lsn,
    /// The digest of the last block.
    digest: u32,
}

impl SealedSegment {
    fn all(catalog: &Catalog) -> Vec<SealedSegment> {
        let sealed = catalog.sealed().map(|(member, last)| SealedSegment {
            segment: Arc::clone(&member.segment),
            end: last.end,
            digest: last.digest,
        });
        sealed.collect()
    }
}

/// A sealed segment that still needs its footer.
#[derive(Debug)]
pub(crate) struct MissingFooter {
    pub(crate) id: SegmentId,
    pub(crate) end: Lsn,
    /// The digest of the last block.
    pub(crate) digest: u32,
}

/// The source of UUIDs and salts. It is a parameter so that tests are repeatable.
pub(crate) type Random<'a> = &'a mut dyn FnMut() -> u64;

/// Reads the log in `disk`, or creates one. The lock must be held. Without a higher `layer`, all
/// corruption that a scan finds in durable blocks is refused.
pub(crate) fn open(
    dirs: &Dirs,
    options: &Checked,
    layer: Option<&dyn Summarizer>,
    random: Random<'_>,
) -> Result<Opened> {
    let _span = span!(INFO, "recovery");
    let since = Instant::now();
    let disk = dirs.disk();
    file_classification::check_reserve(disk)?;
    let evacuated = if options.detach_standby { open_standby::evacuate(disk)? } else { Evacuated::default() };
    let (superblock, created) = find_superblock(dirs, options, random)?;
    let sb = *superblock.content();
    options.check_owner(disk.path(), sb.owner)?;
    check_codec(disk, options, &sb)?;
    if dirs.pair().is_some() {
        restore_blocks(disk, &sb)?;
    }
    let scan_options = ScanOptions {
        policy: options.tail_policy,
        read_mode: options.read_mode(),
        cores: Cores::available(options.threads),
        newest_only: false,
        is_replaceable: layer.and_then(Summarizer::replaceable),
        intact: &IntactSegments::default(),
    };
    let catalog = Catalog::read(disk, &sb, Access::ReadWrite)?;
    let tail_scan = scan_tail(&catalog, &sb, scan_options)?;
    let is_lost = options.detach_standby && !evacuated.was_found;
    let lost_standby = if is_lost { used_standby(&sb) } else { None };
    let mut report = Recovery { created, lost_standby, ..Recovery::default() };
    // Stay at or above the oldest retained id: the next open treats lower ids as released.
    let next_id = catalog.highest_id.next().max(sb.oldest);
    if !has_room(next_id.next(), tail_scan.tip.end, 0) {
        return Err(Error::Exhausted { dir: disk.path().to_owned(), lsn: tail_scan.tip.end, id: next_id });
    }
    tail_scan.fill(&mut report, &catalog);
    report.follows_loss = report.has_flipped_bit() && LostData::awaits_host(&**disk)?;
    let mut opened = Opened {
        superblock,
        segments: catalog.members.iter().map(|m| Arc::clone(&m.segment)).collect(),
        files: Arc::clone(&catalog.files),
        tip: tail_scan.tip,
        current: None,
        next_id,
        report,
        history: catalog.history.clone(),
        is_checkpointed: catalog.is_checkpointed,
        corrupt: tail_scan.corrupt,
        ends: SealedSegment::all(&catalog),
        leftovers: Leftovers { spare: catalog.recyclable, replaced: catalog.replaced },
        quarantined: catalog.quarantined,
        excluded: Vec::new(),
        temporaries: catalog.temporaries,
        left_standby: evacuated.to_clear,
        copied: None,
        since,
    };
    if !created {
        // A killed process may have left directory entries unsynced, and the following steps depend
        // on them.
        sync_names(&**disk)?;
    }
    opened.drop_newest(tail_scan.dropped);
    if let Some(tail) = tail_scan.tail {
        tail.copy(dirs, options, layer, random, &mut opened)?;
    }
    opened.map_newest_segments(options.read_mode());
    opened.report.leftovers = opened.leftovers.all();
    Ok(opened)
}

/// The standby directory, if the superblock records one that may hold records.
fn used_standby(sb: &Superblock) -> Option<PathBuf> {
    let standby = sb.other.filter(|other| other.is_standby && !other.is_unused)?;
    Some(standby.path.path().to_owned())
}

/// Updates the superblock, freeing the reserve (the file that holds spare disk space) if the disk
/// is full. An update needs new space if a reflink copy shares the file. Both slots of the
/// superblock are then rewritten, so that later updates need none.
fn with_reserve_fallback(
    dirs: &Dirs,
    superblock: &mut SuperblockFile,
    change: impl Fn(&mut SuperblockFile) -> Result<()>,
) -> Result<()> {
    let made = change(superblock);
    let here = dirs.at(superblock.side());
    match made {
        Err(e) if e.is_full() && matches!(empty_reserve(&*here), Ok(true)) => {
            superblock.write_again()?;
            change(superblock)
        }
        done => done,
    }
}

fn find_superblock(dirs: &Dirs, options: &Checked, random: Random<'_>) -> Result<(SuperblockFile, bool)> {
    let disk = dirs.disk();
    let mut found = SuperblockFile::find(dirs, Access::ReadWrite)?;
    if options.detach_standby {
        found.without_standby();
    }
    if let Some(file) = found.in_directory(disk)? {
        return Ok((file, false));
    }
    if !options.creates() {
        return Err(Error::io(crate::error::FIND_LOG, disk.path(), std::io::ErrorKind::NotFound.into()));
    }
    let mut uuid = [0; 16];
    let (low, high) = uuid.split_at_mut(8);
    low.copy_from_slice(&random().to_le_bytes());
    high.copy_from_slice(&random().to_le_bytes());
    let owner = options.owner;
    let codec = options.encoder.id();
    let content = Superblock { owner, codec, ..Superblock::of_new_log(LogUuid(uuid)) };
    Ok((SuperblockFile::create_log(dirs, content)?, true))
}

/// Refuses to open a log without its codec, which would append plain text to an encrypted log.
fn check_codec(disk: &Arc<dyn Disk>, options: &Checked, sb: &Superblock) -> Result<()> {
    match sb.codec.filter(|id| !options.decoder.knows(*id)) {
        Some(encrypted::CODEC) => {
            Err(Error::MissingKey { file: disk.path().to_owned(), key: None, given: Vec::new() })
        }
        Some(id) => Err(Error::UnknownCodec { file: disk.path_of(FILE_NAME), lsn: sb.durable, id }),
        None => Ok(()),
    }
}

/// The format version that the log will have after this open.
fn version_of(dirs: &Dirs, options: &Checked, sb: &Superblock) -> u32 {
    // Format version 1 cannot record a standby, or that the log is encrypted.
    if options.newest_format || options.is_encrypted() || dirs.pair().is_some() {
        VERSION.max(sb.version)
    } else {
        sb.version
    }
}

/// Removes the temporary files of an interrupted open, whose names may be needed again.
fn remove_temporaries(disk: &Arc<dyn Disk>, names: &[String]) -> Result<()> {
    if names.is_empty() { Ok(()) } else { remove_files(disk, names) }
}

fn remove_files(disk: &Arc<dyn Disk>, names: &[String]) -> Result<()> {
    for name in names {
        disk.remove(name).map_err(Error::at("remove", disk.path_of(name)))?;
    }
    sync_names(&**disk)
}

impl Tail {
    /// Whether the blocks from `start` on have only relocated records.
    fn is_relocation(&self, start: Lsn, options: &Checked, layer: Option<&dyn Summarizer>) -> bool {
        let Some(layer) = layer else { return false };
        let reader = SegmentReader::new(Arc::clone(&self.segment), self.end, options.decoder.clone());
        let blocks = start..self.end;
        let mut labels = reader.heads_within(&blocks).map(|head| head.ok()?.label);
        labels.all(|label| label.is_some_and(|label| layer.is_relocation(label)))
    }

    /// Seals the newest segment, and copies its blocks that are not proven durable to a new
    /// segment.
    fn copy(
        self,
        dirs: &Dirs,
        options: &Checked,
        layer: Option<&dyn Summarizer>,
        random: Random<'_>,
        opened: &mut Opened,
    ) -> Result<()> {
        let Some(BlockBoundary { lsn: start, digest: previous }) = self.unproven else {
            self.segment.set_end(self.end);
            return Ok(());
        };
        let predecessor = match &self.replaces {
            Some(header) => header.predecessor,
            None => Some(Predecessor { id: self.segment.id(), end: start, digest: previous }),
        };
        let rewrite = Rewrite {
            disk: &dirs.at(Side::Primary),
            from: &self.segment,
            start,
            end: self.end,
            predecessor,
            previous,
            id: opened.next_id,
            salt: random(),
            read_mode: options.read_mode(),
            version: version_of(dirs, options, opened.superblock.content()),
        };
        // A standby that is being attached must hold no file of the log yet.
        let standby = dirs.standby().filter(|_| opened.superblock.content().other.is_some());
        let copied = match opened.copy_into_free_space(dirs, &rewrite)? {
            Err(_) if !rewrite.fits_reserve() && self.is_relocation(start, options, layer) => {
                rewrite.run_in_place(self.replaces.as_ref())?;
                self.segment.set_end(self.end);
                opened.report.rewritten = self.end.since(start);
                return Ok(());
            }
            // Report the full disk, rather than the reason why the reserve did not help.
            Err(full) => rewrite.run_from_either_reserve(standby.as_ref()).map_err(|_| full)?,
            Ok(copied) => copied,
        };
        self.segment.set_end(start);
        let segment = Arc::clone(&copied.segment);
        opened.next_id = opened.next_id.next();
        opened.tip = Tip { segment: Some(segment.id()), end: self.end, digest: copied.digest };
        opened.report.rewritten = self.end.since(start);
        opened.current = Some(Arc::clone(&segment));
        if self.replaces.is_some() {
            opened.segments.pop();
            opened.leftovers.replaced.push(self.segment.name.clone());
        } else {
            opened.ends.push(SealedSegment {
                segment: Arc::clone(&self.segment),
                end: start,
                digest: previous,
            });
        }
        opened.segments.push(segment);
        opened.copied = Some(copied);
        Ok(())
    }
}
