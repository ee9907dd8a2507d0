//! Online backup: a consistent copy of an open log.
//!
//! ```text
//!  state     hold all records ── read the checkpoint ── the application copies its state ── sync that
//!  capture   commit an empty batch ── read the durable LSN, D ── pin the segments up to D
//!  copy      for each segment: verify every record, copy the blocks up to D, sync ── set `LostData`
//!  finish    mark the copy as rewound, sync the directory ── write the superblock of a log that ends at D
//! ```
//!
//! The *capture* fixes the contents of the backup: the segments up to D.
//!
//! **Invariants.** The data being copied does not change in the original during the copy. Blocks
//! below D are never rewritten, and a captured segment is not recycled; it is unlinked only if its
//! file can be kept open. No segment is released between reading D and listing the segments, so the
//! listed segments reach up to D. No checkpoint is stored then either, so the backup's is below D.
//! Opening refuses a directory that has segments but no superblock, so an interrupted backup is
//! never mistaken for a log.
//!
//! The backup of a plain log has the checkpoint from before the copy of the state, and ends after
//! that copy. Its replay therefore has every record that the state may lack, and every record that
//! the state may already include.
//!
//! A failed backup is removed. An interrupted backup is recognized by the temporary name of its
//! superblock, which is the first file created and the last one renamed or removed. The next backup
//! into that directory removes the leftovers.
//!
//! Files are copied and never hard-linked, because they change in place: the active segment is
//! appended to, a sealed segment gets its footer, and a released segment is recycled.
//!
//! The backup is the same log up to D, with the same UUID. If both were appended to, two diverging
//! logs would share one identity, so restore a backup in place of the original, never alongside it.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::block::BlockHeader;
use crate::format::segment::parse_file_name;
use crate::format::superblock::{FILE_NAME, Superblock};
use crate::format::{DATA_START, PAGE};
use crate::io::Opener;
use crate::io::{
    Disk, File, Lock, copy_changed, create_in_place, make_directory, names, read_exact_at, sync_names,
};
use crate::lsn::Lsn;
use crate::util::size_conversions::in_memory;
use crate::wal::Wal;
use crate::wal::codec::Decoder;
use crate::wal::commit::{Batch, Flush, RecentBatches, SubmitOptions};
use crate::wal::manager::{ARCHIVER, Mark};
use crate::wal::recovery::{History, LOCK, LOST_DATA, LostData, RESTORED, REWOUND, is_drop_mark};
use crate::wal::segment::{
    CHECKPOINTED, Segment, SegmentReader, SuperblockFile, UNFINISHED, copy_checkpoint,
};
use crate::wal::state_copy::{self, StateCopy};

/// A summary of a completed backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct BackupReport {
    /// The first LSN in the backup.
    pub first_lsn: Lsn,
    /// The end of the backup (exclusive).
    pub end_lsn: Lsn,
    /// Number of segments.
    pub segments: usize,
    /// Number of records.
    pub records: u64,
    /// Number of bytes copied.
    pub bytes: u64,
}

/// A point-in-time view of the durable part of a log. Its segments are pinned until it is dropped.
#[derive(Debug)]
#[doc(hidden)]
pub struct Capture {
    opener: Opener,
    is_archived: bool,
    superblock: Superblock,
    segments: Vec<Arc<Segment>>,
    end: Lsn,
    side_files: Option<SideFiles>,
}

/// A log from which an archive takes successive restore points.
#[doc(hidden)]
pub trait Source: fmt::Debug + Send + Sync {
    /// The underlying log.
    fn wal(&self) -> &Wal;

    /// Like [`Wal::capture`], and also returns the side files (such as Raft snapshots) that belong
    /// to the same restore point.
    ///
    /// # Errors
    /// As [`Wal::capture`].
    fn moment(&self) -> Result<(Capture, Option<Box<dyn FilesBeside>>)>;
}

impl Source for Wal {
    fn wal(&self) -> &Wal {
        self
    }

    fn moment(&self) -> Result<(Capture, Option<Box<dyn FilesBeside>>)> {
        Ok((self.capture()?, None))
    }
}

/// Immutable side files of a log, such as Raft snapshots. While this value exists, no file that a
/// record has referred to is removed.
#[doc(hidden)]
pub trait FilesBeside: fmt::Debug + Send + Sync {
    /// The name of the subdirectory of the log's directory that holds the side files.
    fn directory(&self) -> &'static str;

    /// The files that the log needs at this restore point.
    fn names(&self) -> &[String];

    /// Files that the log needed earlier and that still exist.
    fn earlier(&self) -> &[String];

    /// Opens one of the files and verifies its header. Also returns the file's length.
    ///
    /// # Errors
    /// [`Error::Corruption`] if the file is corrupt or missing; [`Error::Io`].
    fn open(&self, name: &str) -> Result<(Arc<dyn File>, u64)>;

    /// Reads and verifies one of the files in full.
    ///
    /// # Errors
    /// As [`FilesBeside::open`].
    fn verify(&self, name: &str) -> Result<()>;

    /// No file that was replaced above this LSN has been removed.
    fn complete_since(&self) -> Lsn;

    /// The total size of the side files that the log no longer needs, and that exist only because
    /// they are retained.
    fn kept_bytes(&self) -> u64;
}

/// A subdirectory of the backup for side files, and a predicate that recognizes their names.
#[derive(Clone, Copy, Debug)]
struct SideFiles {
    directory: &'static str,
    is_of_copy: fn(&str) -> bool,
}

/// One of a backup's directories.
#[derive(Debug)]
struct Directory {
    disk: Arc<dyn Disk>,
    /// The files that existed before the backup began.
    existing: Vec<String>,
}

/// A backup that has no superblock yet, so it cannot be opened as a log. Dropping it without
/// calling `finish` removes its files.
#[derive(Debug)]
#[must_use = "without `finish` the copy is removed"]
#[doc(hidden)]
pub struct UnfinishedBackup {
    opener: Opener,
    disk: Arc<dyn Disk>,
    superblock: Superblock,
    report: BackupReport,
    directories: Vec<Directory>,
    lock: Box<dyn Lock>,
}

/// # Backups
impl Wal {
    /// Backs up the log and your saved state into `dir`, which must be empty or missing. Every
    /// record that a replay needs is verified during the copy. Appends, reads and checkpoints
    /// continue meanwhile.
    ///
    /// `copy_state` gets the empty directory `dir/state`, and copies your saved state into it. The
    /// backup then has all records from the checkpoint before that copy to the end of the log after
    /// it, so the two fit together, even if you save a newer state in between. The log frees no
    /// space until `copy_state` returns, and it syncs the copy for you. If you keep no state beside
    /// the log, pass `|_| Ok(())`.
    ///
    /// ```
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let dir = tempfile::tempdir()?;
    /// # let [log, saved, backup] = ["log", "saved", "backup"].map(|name| dir.path().join(name));
    /// # std::fs::write(&saved, "the state")?;
    /// let wal = seawall::Wal::open(&log)?;
    /// wal.backup(&backup, |to| std::fs::copy(&saved, to.join("saved")).map(drop))?;
    /// assert!(backup.join("state/saved").exists());
    /// # Ok(()) }
    /// ```
    ///
    /// The backup has the same UUID as this log, because it is meant to replace it.
    ///
    /// # Errors
    /// [`Error::Io`], with `AlreadyExists` when the directory is not empty, or with the error of
    /// `copy_state`; [`Error::Corruption`] when a record of this log fails its checksum;
    /// [`Error::Poisoned`], [`Error::Closed`]; [`Error::LeavesOutSnapshots`] on the `Wal` of a
    /// `RaftLog`. The partial copy is removed on error. The leftovers of an interrupted backup are
    /// removed by the next backup.
    pub fn backup(
        &self,
        dir: impl AsRef<Path>,
        copy_state: impl FnOnce(&Path) -> std::io::Result<()>,
    ) -> Result<BackupReport> {
        self.log().pipeline.check_usable()?;
        if self.log().pipeline.has_snapshot_files() {
            return Err(Error::LeavesOutSnapshots);
        }
        let disk = make_directory(dir.as_ref())?;
        let all_records = self.log().holds.hold(Lsn::ZERO, || Ok::<_, Error>(()))?;
        let before = self.log().segments.superblock();
        let mut copy = UnfinishedBackup::claim(Arc::clone(&disk), before, state_copy::remove)?;
        // This is dropped before `copy`, whose marker must be the last file to go.
        let state = StateCopy::make(&*disk, copy_state)?;
        let mut capture = self.capture()?;
        drop(all_records);
        capture.superblock.checkpoint = before.checkpoint;
        capture.copy_into(&mut copy)?;
        copy.write_superblock()?;
        state.keep();
        copy.publish()
    }

    /// Syncs all submitted batches and pins the durable part of the log, so that it can be copied
    /// later. Segments released meanwhile keep their disk space until the capture is dropped.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Closed`], [`Error::Io`].
    #[doc(hidden)]
    pub fn capture(&self) -> Result<Capture> {
        let barrier = SubmitOptions::new().flush(Flush::ByCaller);
        self.submit_with(Batch::new(), barrier, || Ok::<_, Error>(()), |_| {})?.wait()?;
        let segments = &self.log().segments;
        let held = segments.pause_releases();
        let end = self.durable_lsn();
        let mut captured = segments.table().all();
        captured.retain(|s| s.first_lsn() < end);
        let superblock = segments.superblock();
        drop(held);
        Ok(Capture {
            opener: self.opener().clone(),
            is_archived: self.backlog().is_archived(),
            superblock,
            segments: captured,
            end,
            side_files: None,
        })
    }

    /// The boundaries of the most recent batches.
    ///
    /// # Errors
    /// [`Error::OtherProcess`].
    #[doc(hidden)]
    pub fn recent_batches(&self) -> Result<RecentBatches> {
        self.opener().check()?;
        Ok(self.log().pipeline.recent_batches())
    }
}

impl Capture {
    /// The LSN at which the backup will end.
    #[must_use]
    pub fn end_lsn(&self) -> Lsn {
        self.end
    }

    /// Declares that the backup has side files in `directory` ([`UnfinishedBackup::subdir`]). Files
    /// there that match `is_of_copy` are removed if an interrupted backup left them.
    #[must_use]
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn with_files_in(self, directory: &'static str, is_of_copy: fn(&str) -> bool) -> Self {
        Capture { side_files: Some(SideFiles { directory, is_of_copy }), ..self }
    }

    /// The superblock for a backup of this capture.
    #[must_use]
    pub fn superblock(&self) -> Superblock {
        Superblock {
            sequence: 1,
            oldest: self.segments.first().map_or(self.superblock.oldest, |s| s.id()),
            newest: self.segments.last().map(|s| s.id()),
            durable: self.end,
            ready: None,
            // A backup has no standby: all segments are in one directory.
            other: None,
            ..self.superblock
        }
    }

    /// The part of each segment below [`Capture::end_lsn`], for a caller that does the copying
    /// itself.
    pub fn segments(&self) -> impl Iterator<Item = CapturedSegment<'_>> {
        self.segments.iter().map(|segment| CapturedSegment { capture: self, segment })
    }

    /// Unpins the first segment and removes it from the capture.
    pub fn let_go_of_first(&mut self) {
        if !self.segments.is_empty() {
            self.segments.remove(0);
        }
    }

    /// Calls `visit` for each block from the one that contains `from`.
    ///
    /// # Errors
    /// [`Error::Corruption`], [`Error::Io`].
    pub fn for_each_block(&self, from: Lsn, mut visit: impl FnMut(CapturedBlock)) -> Result<()> {
        for segment in self.segments.iter().filter(|segment| from < self.end_in(segment)) {
            let mut at = self.block_start(segment, from)?;
            let end = self.end_in(segment);
            while at < end {
                let header = segment.read_block_header(at, end)?;
                at = header.end(segment.generation.block_align);
                let digest = BlockHeader::digest(&header.encode(&segment.identity));
                let BlockHeader { lsn, time, records, .. } = header;
                visit(CapturedBlock { lsn, end: at, time, records, digest });
            }
        }
        Ok(())
    }

    /// A checksum of the records of the block at `lsn`, which stays the same if the block is copied
    /// to another segment. `None` if no block begins there.
    ///
    /// # Errors
    /// [`Error::Corruption`], [`Error::Io`].
    pub fn fingerprint(&self, lsn: Lsn) -> Result<Option<u32>> {
        let found = self.segments.iter().find(|s| s.first_lsn() <= lsn && lsn < self.end_in(s));
        let Some(segment) = found else { return Ok(None) };
        if self.block_start(segment, lsn)? != lsn {
            return Ok(None);
        }
        let end = self.end_in(segment);
        let header = segment.read_block_header(lsn, end)?;
        let reader = SegmentReader::new(Arc::clone(segment), end, Decoder::new());
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&[header.time, header.body_len].map(u32::to_le_bytes).concat());
        for head in reader.heads_within(&(lsn..header.end(segment.generation.block_align))) {
            hasher.update(reader.read_stored(head?.lsn)?.bytes());
        }
        Ok(Some(hasher.finalize()))
    }

    /// The start of the block that contains `lsn`, or of the first block if `lsn` precedes it.
    fn block_start(&self, segment: &Segment, lsn: Lsn) -> Result<Lsn> {
        let mut at = segment.first_lsn();
        let end = self.end_in(segment);
        // Callers nearly always pass a block boundary, which saves walking the block headers from
        // the segment's start.
        if at < lsn && (lsn >= end || segment.read_block_header(lsn, end).is_ok()) {
            return Ok(lsn.min(end));
        }
        while at < lsn {
            let next = segment.read_block_header(at, end)?.end(segment.generation.block_align);
            if next > lsn {
                break;
            }
            at = next;
        }
        Ok(at)
    }

    /// Copies the segments into an empty directory.
    ///
    /// # Errors
    /// As [`Wal::backup`].
    pub fn copy_to(self, disk: Arc<dyn Disk>) -> Result<UnfinishedBackup> {
        self.opener.check()?;
        let remove_side_files =
            |disk: &dyn Disk| self.side_files.map_or(Ok(()), |files| files.remove_from(disk));
        let mut copy = UnfinishedBackup::claim(disk, self.superblock(), remove_side_files)?;
        self.copy_into(&mut copy)?;
        Ok(copy)
    }

    fn copy_into(&self, copy: &mut UnfinishedBackup) -> Result<()> {
        copy.superblock = self.superblock();
        copy.report.first_lsn = self.segments.first().map_or(self.end, |s| s.first_lsn());
        copy.report.end_lsn = self.end;
        self.copy_segments(&*copy.disk, &mut copy.report)?;
        if self.is_archived {
            // The backup then retains its records from its open until its archiver starts.
            let directory = copy.subdir(ARCHIVER)?;
            Mark::without_store(self.end).write(&*copy.disk).map_err(Error::at("write", directory.path()))?;
        }
        LostData::set(&*copy.disk)
    }

    fn copy_segments(&self, disk: &dyn Disk, report: &mut BackupReport) -> Result<()> {
        let newest = self.segments.last().map(|s| s.id());
        for segment in &self.segments {
            let path = disk.path().join(&segment.name);
            let to = create_in_place(disk, &segment.name).map_err(Error::at("create", &path))?;
            if report.segments == 0 {
                // From here on, a crash leaves a directory that opening refuses, rather than one
                // that looks unused.
                sync_names(disk)?;
            }
            report.records += self.verify(segment)?;
            let bytes = self.extent(segment, Some(segment.id()) == newest);
            report.bytes += bytes.copied;
            let gaps = self.gaps(segment)?;
            bytes.copy(segment, &*to, &gaps).map_err(Error::at("copy into", path))?;
            report.segments += 1;
        }
        Ok(())
    }

    /// Verifies the records of a segment up to the LSN at which the backup ends, and returns their
    /// number. Those that the checkpoint covers may be corrupt.
    fn verify(&self, segment: &Arc<Segment>) -> Result<u64> {
        // Verifying does not need decoding; records are copied as stored.
        let reader = SegmentReader::new(Arc::clone(segment), self.end_in(segment), Decoder::new());
        let reader = reader.for_one_pass();
        let covered = self.superblock.covered();
        match reader.verify_from(segment.first_lsn()) {
            Err(Error::Corruption(_)) if covered > segment.first_lsn() => reader.verify_from(covered),
            verified => verified,
        }
    }

    /// The ranges of the segment's file that are zeros in the copy: see [`clear`].
    fn gaps(&self, segment: &Segment) -> Result<Vec<Range<u64>>> {
        let end = self.end_in(segment);
        let covered = self.superblock.covered();
        match segment.gaps(segment.first_lsn(), end) {
            // After a corrupt header the gaps cannot be found, so no covered block is copied.
            Err(Error::Corruption(_)) if covered > segment.first_lsn() => {
                let needed = if covered < end { segment.seek_block(covered)? } else { end };
                let mut gaps = segment.gaps(needed, end)?;
                gaps.push(DATA_START..segment.offset(needed));
                Ok(gaps)
            }
            gaps => gaps,
        }
    }

    fn end_in(&self, segment: &Segment) -> Lsn {
        segment.end().map_or(self.end, |end| end.min(self.end))
    }

    /// Computes how much of a segment is copied. The backup's last segment is copied without its
    /// footer, which would imply a successor, and is extended to the full length of an active
    /// segment.
    fn extent(&self, segment: &Segment, is_newest: bool) -> Extent {
        let blocks = segment.offset(self.end_in(segment));
        let footer = segment.footer().filter(|_| !is_newest).map_or(0, |f| f.footer.total_len());
        let full = segment.generation.file_len();
        let copied = blocks.saturating_add(footer);
        Extent { copied, len: if is_newest { full } else { copied } }
    }
}

/// One segment of a [`Capture`].
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct CapturedSegment<'a> {
    capture: &'a Capture,
    segment: &'a Arc<Segment>,
}

/// One block of a [`Capture`].
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct CapturedBlock {
    /// The LSN of its header.
    pub lsn: Lsn,
    /// The LSN after its padding.
    pub end: Lsn,
    /// Its timestamp in seconds since 1970; 0 in format version 1.
    pub time: u32,
    /// The number of its records; 0 for a marker block.
    pub records: u32,
    /// The digest of this block's header, which the next block stores to chain the two.
    pub digest: u32,
}

impl CapturedSegment<'_> {
    /// The segment's file name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.segment.name
    }

    /// The salt of the segment's checksums. The salt identifies the segment uniquely, unlike the
    /// file name, which a restored log may reuse.
    #[must_use]
    pub fn salt(&self) -> u64 {
        self.segment.generation.salt
    }

    /// The length of the captured part of the file: the header pages and the blocks.
    #[must_use]
    #[allow(clippy::len_without_is_empty, reason = "the header pages are always there")]
    pub fn len(&self) -> u64 {
        self.segment.offset(self.capture.end_in(self.segment))
    }

    /// Reads the file from offset `from`, for about `most` bytes, to the end of a block. Every
    /// record in those blocks is verified first.
    ///
    /// # Errors
    /// [`Error::Corruption`], [`Error::Io`].
    pub fn read(&self, from: u64, most: u64) -> Result<Vec<u8>> {
        let first = self.segment.first_lsn();
        let end = self.capture.end_in(self.segment);
        let reader = SegmentReader::new(Arc::clone(self.segment), end, Decoder::new());
        let begin = self.capture.block_start(self.segment, first.plus(from.saturating_sub(DATA_START)))?;
        let mut until = begin;
        while until < end && until.since(begin) < most {
            let block = self.segment.read_block_header(until, end)?;
            let next = block.end(self.segment.generation.block_align);
            for head in reader.heads_within(&(until..next)) {
                reader.read_stored(head?.lsn)?;
            }
            until = next;
        }
        let mut bytes = vec![0; in_memory(self.segment.offset(until) - from)];
        read_exact_at(&*self.segment.file, &mut bytes, from)
            .map_err(Error::at("read", &self.segment.path))?;
        clear(&mut bytes, from, &self.segment.gaps(begin, until)?);
        Ok(bytes)
    }

    /// The length of the file with its footer. `None` if it has none, or if the capture lacks the
    /// successor that a footer implies.
    #[must_use]
    pub fn len_with_footer(&self) -> Option<u64> {
        let footer =
            self.segment.footer().filter(|_| self.capture.end_in(self.segment) < self.capture.end)?;
        Some(self.len() + footer.footer.total_len())
    }

    /// Reads a range of the file without verifying it. Unreadable pages between the header pages
    /// and the footer read as zeros, so their records fail their checksums in the copy too.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn read_unverified(&self, range: Range<u64>) -> Result<Vec<u8>> {
        let mut bytes = vec![0; in_memory(range.end.saturating_sub(range.start))];
        for (at, page) in range.clone().step_by(PAGE).zip(bytes.chunks_mut(PAGE)) {
            match read_exact_at(&*self.segment.file, page, at) {
                Err(_) if at >= DATA_START && at + page.len() as u64 <= self.len() => page.fill(0),
                read => read.map_err(Error::at("read", &self.segment.path))?,
            }
        }
        // After a corrupt block header, the unwritten ranges cannot be found.
        if range.end > DATA_START
            && let Ok(gaps) = self.segment.gaps(self.segment.first_lsn(), self.capture.end_in(self.segment))
        {
            clear(&mut bytes, range.start, &gaps);
        }
        Ok(bytes)
    }
}

/// The number of bytes to copy from a file, and the length of the new file.
struct Extent {
    copied: u64,
    len: u64,
}

impl Extent {
    fn copy(&self, from: &Segment, to: &dyn File, gaps: &[Range<u64>]) -> std::io::Result<()> {
        copy_changed(&*from.file, to, self.copied, |at, piece| clear(piece, at, gaps))?;
        to.set_len(self.len)?;
        to.sync_all()
    }
}

/// Zeroes the parts of `bytes`, read at offset `from`, that lie in `gaps`. Gaps are the file ranges
/// that compressed blocks leave unwritten. In a recycled file they may hold released records, which
/// must not leak into a backup.
fn clear(bytes: &mut [u8], from: u64, gaps: &[Range<u64>]) {
    let end = from + bytes.len() as u64;
    for gap in gaps.iter().filter(|gap| gap.start < end && from < gap.end) {
        let start = gap.start.max(from) - from;
        let end = gap.end.min(end) - from;
        let stale = bytes.split_at_mut(in_memory(end)).0.split_at_mut(in_memory(start)).1;
        stale.fill(0);
    }
}

/// Locks the target directory of a backup, and removes an unfinished backup from it.
fn lock_vacant(
    disk: &Arc<dyn Disk>,
    remove_side_files: impl FnOnce(&dyn Disk) -> Result<()>,
) -> Result<Box<dyn Lock>> {
    let occupied = || Error::io("back up into", disk.path(), std::io::ErrorKind::AlreadyExists.into());
    // A process that was killed while it held the lock leaves the lock file behind.
    let is_vacant = |names: &[String]| names.iter().all(|name| name == LOCK);
    let found = names(&**disk)?;
    if !is_vacant(&found) && !UnfinishedBackup::has_left(&found) {
        return Err(occupied());
    }
    let lock = disk.lock(LOCK).map_err(Error::at("lock", disk.path()))?;
    // List again under the lock: another backup may have finished meanwhile.
    let found = names(&**disk)?;
    if UnfinishedBackup::has_left(&found) {
        remove_side_files(&**disk)?;
        remove_those(&**disk, &found, is_copied_file)?;
        remove_those(&**disk, &found, |name| name == UNFINISHED)?;
    } else if !is_vacant(&found) {
        return Err(occupied());
    }
    Ok(lock)
}

/// Whether a backup or a restore writes a file with this name before its superblock.
fn is_copied_file(name: &str) -> bool {
    parse_file_name(name).is_some()
        || [LOST_DATA, RESTORED, REWOUND, CHECKPOINTED].contains(&name)
        || is_drop_mark(name)
}

/// Removes the files in `found` that match `which`, and syncs the directory.
fn remove_those(disk: &dyn Disk, found: &[String], which: impl Fn(&str) -> bool) -> Result<()> {
    for name in found.iter().filter(|name| which(name)) {
        disk.remove(name).map_err(Error::at("remove", disk.path().join(name)))?;
    }
    sync_names(disk)
}

impl SideFiles {
    /// Removes the side files that an interrupted backup left.
    fn remove_from(self, copy: &dyn Disk) -> Result<()> {
        let path = copy.path().join(self.directory);
        let there = match copy.open_dir(self.directory) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            there => there.map_err(Error::at("open", path))?,
        };
        remove_those(&*there, &names(&*there)?, self.is_of_copy)
    }
}

impl UnfinishedBackup {
    /// The file that marks a directory as an unfinished backup. It must be removed last.
    pub const MARKER: &str = UNFINISHED;

    /// Whether `names`, the files of a directory, are those of an unfinished backup or restore.
    #[must_use]
    pub fn has_left(names: &[String]) -> bool {
        names.iter().any(|name| name == UNFINISHED)
            && names.iter().all(|name| is_copied_file(name) || name == LOCK || name == UNFINISHED)
    }

    /// Begins a backup in an empty directory, for a caller that supplies the segments itself. The
    /// caller writes and syncs them, then calls `finish`, which writes `superblock`.
    ///
    /// # Errors
    /// As [`Wal::backup`].
    pub fn begin(disk: Arc<dyn Disk>, superblock: Superblock) -> Result<Self> {
        UnfinishedBackup::claim(disk, superblock, |_| Ok(()))
    }

    /// Locks and marks the directory. `remove_side_files` runs if a backup into it was interrupted.
    fn claim(
        disk: Arc<dyn Disk>,
        superblock: Superblock,
        remove_side_files: impl FnOnce(&dyn Disk) -> Result<()>,
    ) -> Result<Self> {
        let copy = UnfinishedBackup {
            lock: lock_vacant(&disk, remove_side_files)?,
            opener: Opener::of(disk.path()),
            superblock,
            report: BackupReport::default(),
            directories: vec![Directory { disk: Arc::clone(&disk), existing: Vec::new() }],
            disk,
        };
        create_in_place(&*copy.disk, UNFINISHED)
            .map_err(Error::at("create", copy.disk.path_of(UNFINISHED)))?;
        sync_names(&*copy.disk)?;
        Ok(copy)
    }

    /// Replaces the superblock that `finish` will write, for example to move the end of the log.
    pub fn set_superblock(&mut self, superblock: Superblock) {
        self.superblock = superblock;
    }

    /// Opens or creates a subdirectory of the backup for side files. The caller must sync those
    /// files before it calls `finish`.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn subdir(&mut self, name: &str) -> Result<Arc<dyn Disk>> {
        let path = self.disk.path().join(name);
        let side_files = self.disk.subdir(name).map_err(Error::at("open", path))?;
        self.directories.push(Directory { disk: Arc::clone(&side_files), existing: names(&*side_files)? });
        Ok(side_files)
    }

    /// Writes the superblock, which turns the backup into a log that can be opened.
    ///
    /// # Errors
    /// [`Error::Io`]. The backup is then removed.
    pub fn finish(self) -> Result<BackupReport> {
        self.write_superblock()?;
        self.publish()
    }

    /// Writes the superblock under its temporary name.
    fn write_superblock(&self) -> Result<()> {
        self.opener.check()?;
        // This also syncs the directory entries of the segments.
        History::mark_rewound(&*self.disk)?;
        if self.superblock.checkpoint.is_some() {
            copy_checkpoint(&*self.disk, &self.superblock)?;
        }
        SuperblockFile::create_as(UNFINISHED, &self.disk, self.superblock)?;
        Ok(())
    }

    fn publish(mut self) -> Result<BackupReport> {
        // From here on the directory may be a valid log even if a later step fails, so `drop` must
        // keep it.
        self.directories.clear();
        self.disk
            .rename(UNFINISHED, FILE_NAME)
            .map_err(Error::at("rename", self.disk.path().join(UNFINISHED)))?;
        sync_names(&*self.disk)?;
        Ok(self.report)
    }
}

impl Drop for UnfinishedBackup {
    fn drop(&mut self) {
        if !self.opener.is_here() || self.directories.is_empty() {
            return;
        }
        // Clean up subdirectories first, and the backup's own directory last.
        for Directory { disk, existing } in self.directories.iter().rev() {
            let made = disk.list().unwrap_or_default().into_iter();
            let made = made.filter(|name| !existing.contains(name) && name != LOCK);
            // Remove the file that marks an unfinished backup last. The next backup removes any
            // leftovers.
            let (last, first): (Vec<_>, Vec<_>) = made.partition(|name| name == UNFINISHED);
            first.iter().for_each(|name| drop(disk.remove(name)));
            drop(disk.sync());
            last.iter().for_each(|name| drop(disk.remove(name)));
        }
        // Unlock first, because some platforms cannot remove a locked file. If another backup takes
        // the lock in between, its lock stays valid without the file.
        drop(self.lock.release());
        drop(self.disk.remove(LOCK));
    }
}
