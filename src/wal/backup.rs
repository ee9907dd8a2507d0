//! A consistent copy of a running log.
//!
//! ```text
//!  capture   an empty batch ── durable: the copy ends here, D ── the segments up to D, held
//!  copy      each segment: every record verified, the blocks up to D copied, synced
//!  finish    the directory synced ── superblock: a log that ends at D
//! ```
//!
//! **Invariants.** What the copy holds does not change in the original while it is copied. Blocks below D are not
//! rewritten, and a held segment is not recycled; it is read through its open file, so it may lose its name. No
//! segment is released between reading D and listing the segments, so they reach up to D. A directory with segments
//! but no superblock is refused, so an interrupted copy is never taken for a log.
//!
//! A copy that fails is removed. One that was interrupted is known by the temporary name of its superblock, which is the
//! first file made and the last one finished or removed: the next backup into the directory removes it.
//!
//! Files are copied and never linked, because they change in place: the newest segment is appended to, an ended one
//! gets its footer, and a released one starts another generation.
//!
//! The copy is the same log up to D, with the same identity. If both continue, two logs claim to be the same one:
//! restore a copy in place of the original, not beside it.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::DATA_START;
use crate::format::segment::parse_file_name;
use crate::format::superblock::{FILE_NAME, Superblock};
use crate::io::Opener;
use crate::io::{
    Disk, File, Lock, copy_changed, create_in_place, make_directory, names, read_exact_at, sync_names,
};
use crate::lsn::Lsn;
use crate::util::mutant::mutant;
use crate::util::size::in_memory;
use crate::wal::Wal;
use crate::wal::codec::Decoder;
use crate::wal::commit::{Batch, Flush, SubmitOptions};
use crate::wal::recovery::LOCK;
use crate::wal::segment::{Segment, SegmentReader, SuperblockFile};

/// What a backup holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct BackupReport {
    /// The first address in the backup.
    pub first_lsn: Lsn,
    /// Where it ends: everything below is in it, nothing above.
    pub end_lsn: Lsn,
    /// Number of segments.
    pub segments: usize,
    /// Number of records.
    pub records: u64,
    /// Number of bytes copied.
    pub bytes: u64,
}

/// The log at one moment: what was durable then, held until it is copied.
#[derive(Debug)]
#[doc(hidden)]
pub struct Capture {
    opener: Opener,
    superblock: Superblock,
    segments: Vec<Arc<Segment>>,
    end: Lsn,
    beside: Option<Beside>,
}

/// A log of which an archive saves one moment after the other.
#[doc(hidden)]
pub trait Source: fmt::Debug + Send + Sync {
    /// The log below.
    fn wal(&self) -> &Wal;

    /// As [`Wal::capture`], with the files beside the log that belong to the same moment.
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

/// Files beside a log that never change. None that a record has named is removed while this exists.
#[doc(hidden)]
pub trait FilesBeside: fmt::Debug + Send + Sync {
    /// Their directory in that of the log.
    fn directory(&self) -> &'static str;

    /// Those that the log needs at this moment.
    fn names(&self) -> &[String];

    /// Others that it needed earlier, and that are still there.
    fn earlier(&self) -> &[String];

    /// Opens one of them, whose beginning is verified; returns its length too.
    ///
    /// # Errors
    /// [`Error::Corruption`], also when it is missing; [`Error::Io`].
    fn open(&self, name: &str) -> Result<(Arc<dyn File>, u64)>;

    /// Reads one of them to its end.
    ///
    /// # Errors
    /// As [`FilesBeside::open`].
    fn verify(&self, name: &str) -> Result<()>;

    /// Removes the earlier ones, unless somebody else keeps them.
    fn let_go_of_earlier(&self);

    /// Size of what is only there because it is kept.
    fn kept_bytes(&self) -> u64;
}

/// A directory in that of the copy, for files that belong to it, which are known by their names.
#[derive(Clone, Copy, Debug)]
struct Beside {
    directory: &'static str,
    is_of_copy: fn(&str) -> bool,
}

/// The name of the copy's superblock until the copy is finished.
const UNFINISHED: &str = "superblock.tmp";

/// A copy without a superblock. No open accepts it as a log. Unless it is finished, its files are removed on drop.
#[derive(Debug)]
#[must_use = "without `finish` the copy is removed"]
#[doc(hidden)]
pub struct UnfinishedBackup {
    opener: Opener,
    disk: Arc<dyn Disk>,
    superblock: Superblock,
    report: BackupReport,
    /// The directories, each with the files that were there before.
    places: Vec<(Arc<dyn Disk>, Vec<String>)>,
    lock: Box<dyn Lock>,
}

impl Wal {
    /// Copies everything that is durable now into this directory, which must be empty or missing. Afterwards the
    /// directory holds a separate log, closed at [`BackupReport::end_lsn`]; every record was verified on the way.
    /// Appends, reads and releases continue meanwhile.
    ///
    /// The copy has the identity of this log: it is meant to take its place. A replica restored from a backup has
    /// forgotten what it promised since: read [what to do](crate::guide::slow_disk#acknowledged-entries-are-gone) before you start one.
    ///
    /// # Errors
    /// [`Error::Io`], with `AlreadyExists` when the directory is not empty; [`Error::Corruption`] when a record of
    /// this log does not verify; [`Error::Poisoned`], [`Error::Closed`]. What was copied so far is removed then, and what an
    /// interrupted backup left is removed by the next one.
    pub fn backup(&self, dir: impl AsRef<Path>) -> Result<BackupReport> {
        self.opener().check()?;
        self.capture()?.copy_to(make_directory(dir.as_ref())?)?.finish()
    }

    /// Makes everything submitted so far durable and holds what is durable then, so that it can be copied later.
    /// Segments released meanwhile keep their space until then.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Closed`], [`Error::Io`].
    #[doc(hidden)]
    pub fn capture(&self) -> Result<Capture> {
        let barrier = SubmitOptions::new().flush(Flush::ByCaller);
        self.submit_with(Batch::new(), barrier, || Ok::<_, Error>(()), |_| {})?.wait()?;
        let segments = &self.log().segments;
        let held = segments.hold_releases();
        let end = self.durable_lsn();
        let mut captured = segments.table.all();
        captured.retain(|s| s.first_lsn() < end);
        let superblock = segments.superblock();
        drop(held);
        Ok(Capture { opener: self.opener().clone(), superblock, segments: captured, end, beside: None })
    }
}

impl Capture {
    /// Where the copy will end.
    #[must_use]
    pub fn end_lsn(&self) -> Lsn {
        self.end
    }

    /// The copy will have files in this directory ([`UnfinishedBackup::subdir`]), which are known by their names: those that an
    /// interrupted backup left are removed.
    #[must_use]
    pub fn with_files_in(self, directory: &'static str, is_of_copy: fn(&str) -> bool) -> Self {
        Capture { beside: Some(Beside { directory, is_of_copy }), ..self }
    }

    /// The superblock of a copy.
    #[must_use]
    pub fn superblock(&self) -> Superblock {
        Superblock {
            sequence: 1,
            oldest: self.segments.first().map_or(self.superblock.oldest, |s| s.id()),
            newest: self.segments.last().map(|s| s.id()),
            durable: self.end,
            ready: None,
            // All of it is in one directory.
            other: None,
            ..self.superblock
        }
    }

    /// What the copy will have of each segment, for a copy that is made elsewhere.
    pub fn segments(&self) -> impl Iterator<Item = CapturedSegment<'_>> {
        self.segments.iter().map(|segment| CapturedSegment { capture: self, segment })
    }

    /// Its first segment is not needed any more.
    pub fn let_go_of_first(&mut self) {
        if !self.segments.is_empty() {
            self.segments.remove(0);
        }
    }

    /// Copies the segments into an empty directory.
    ///
    /// # Errors
    /// As [`Wal::backup`].
    pub fn copy_to(self, disk: Arc<dyn Disk>) -> Result<UnfinishedBackup> {
        self.opener.check()?;
        let lock = claim(&disk, self.beside)?;
        let mut copy = UnfinishedBackup {
            opener: self.opener.clone(),
            superblock: self.superblock(),
            report: BackupReport {
                first_lsn: self.segments.first().map_or(self.end, |s| s.first_lsn()),
                end_lsn: self.end,
                ..BackupReport::default()
            },
            places: vec![(Arc::clone(&disk), Vec::new())],
            disk,
            lock,
        };
        self.copy_segments(&*copy.disk, &mut copy.report)?;
        Ok(copy)
    }

    fn copy_segments(&self, disk: &dyn Disk, report: &mut BackupReport) -> Result<()> {
        create_in_place(disk, UNFINISHED).map_err(Error::at("create", disk.path().join(UNFINISHED)))?;
        sync_names(disk)?;
        let newest = self.segments.last().map(|s| s.id());
        for segment in &self.segments {
            let path = disk.path().join(&segment.name);
            let to = create_in_place(disk, &segment.name).map_err(Error::at("create", &path))?;
            if report.segments == 0 {
                // From here on a crash leaves a directory that is refused, rather than one that looks unused.
                sync_names(disk)?;
            }
            report.records += self.verify(segment)?;
            let bytes = self.extent(segment, Some(segment.id()) == newest);
            report.bytes += bytes.copied;
            let gaps = segment.gaps(segment.first_lsn(), self.end_in(segment))?;
            bytes.copy(segment, &*to, &gaps).map_err(Error::at("copy into", path))?;
            report.segments += 1;
        }
        Ok(())
    }

    /// Reads every record of a segment up to the end of the copy.
    fn verify(&self, segment: &Arc<Segment>) -> Result<u64> {
        // Verifying does not need decoding; records are copied as stored.
        let reader = SegmentReader::new(Arc::clone(segment), self.end_in(segment), Decoder::new(0));
        let mut records = 0;
        for head in reader.heads() {
            reader.read_stored(head?.lsn)?;
            records += 1;
        }
        Ok(records)
    }

    fn end_in(&self, segment: &Segment) -> Lsn {
        segment.end().map_or(self.end, |end| end.min(self.end))
    }

    /// How much of a segment is copied. The newest segment of the copy gets no footer, which would promise a
    /// successor, and gets its full length, as an unsealed file has.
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

impl CapturedSegment<'_> {
    /// The name of its file.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.segment.name
    }

    /// The salt of its checksums, which no other file has had: a log that was restored may use a name again.
    #[must_use]
    pub fn salt(&self) -> u64 {
        self.segment.generation.salt
    }

    /// How much of the file belongs to the copy: the pages before the blocks, and the blocks.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.segment.offset(self.capture.end_in(self.segment))
    }

    /// Whether it has no block.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == DATA_START
    }

    /// The bytes of the file from `from`, where a block begins or which is 0, up to about `most` bytes later and the end of a block. Every record
    /// in them was verified.
    ///
    /// # Errors
    /// [`Error::Corruption`], [`Error::Io`].
    pub fn read(&self, from: u64, most: u64) -> Result<Vec<u8>> {
        let (first, end) = (self.segment.first_lsn(), self.capture.end_in(self.segment));
        let reader = SegmentReader::new(Arc::clone(self.segment), end, Decoder::new(0));
        let begin = first.plus(from.saturating_sub(DATA_START));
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
}

/// How much of a file is copied, and the length of the copy.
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

/// Clears what lies in the gaps of a file; `bytes` are those at `from`. A copy has nothing of records that were released before.
fn clear(bytes: &mut [u8], from: u64, gaps: &[Range<u64>]) {
    let end = from + bytes.len() as u64;
    for gap in gaps.iter().filter(|gap| gap.start < end && from < gap.end) {
        let (start, end) = (gap.start.max(from) - from, gap.end.min(end) - from);
        let stale = bytes.split_at_mut(in_memory(end)).0.split_at_mut(in_memory(start)).1;
        mutant!(stale.fill(0), Gap => ());
    }
}

/// Takes the lock of a directory that is to hold a copy, and removes an unfinished one.
fn claim(disk: &Arc<dyn Disk>, beside: Option<Beside>) -> Result<Box<dyn Lock>> {
    let occupied = || Error::io("back up into", disk.path(), std::io::ErrorKind::AlreadyExists.into());
    let is_unfinished = |names: &[String]| {
        names.iter().any(|name| name == UNFINISHED)
            && names
                .iter()
                .all(|name| parse_file_name(name).is_some() || [LOCK, UNFINISHED].contains(&&**name))
    };
    // Whoever was killed while it held the lock has left its file.
    let is_vacant = |names: &[String]| names.iter().all(|name| name == LOCK);
    let found = names(&**disk)?;
    if !is_vacant(&found) && !is_unfinished(&found) {
        return Err(occupied());
    }
    let lock = disk.lock(LOCK).map_err(Error::at("lock", disk.path()))?;
    // Looked at again, because another backup may have finished meanwhile.
    let found = names(&**disk)?;
    if is_unfinished(&found) {
        beside.map_or(Ok(()), |beside| beside.remove_from(&**disk))?;
        remove_those(&**disk, &found, |name| parse_file_name(name).is_some())?;
        remove_those(&**disk, &found, |name| name == UNFINISHED)?;
    } else if !is_vacant(&found) {
        return Err(occupied());
    }
    Ok(lock)
}

/// Removes these of the files found in a directory, durably.
fn remove_those(disk: &dyn Disk, found: &[String], which: impl Fn(&str) -> bool) -> Result<()> {
    for name in found.iter().filter(|name| which(name)) {
        disk.remove(name).map_err(Error::at("remove", disk.path().join(name)))?;
    }
    sync_names(disk)
}

impl Beside {
    /// Removes the files that an interrupted copy left.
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
    /// Begins a copy from elsewhere in an empty directory: the caller writes and syncs the segments, and then finishes it as the log with this superblock.
    ///
    /// # Errors
    /// As [`Wal::backup`].
    pub fn begin(disk: Arc<dyn Disk>, superblock: Superblock) -> Result<Self> {
        let lock = claim(&disk, None)?;
        let places = vec![(Arc::clone(&disk), Vec::new())];
        create_in_place(&*disk, UNFINISHED).map_err(Error::at("create", disk.path().join(UNFINISHED)))?;
        sync_names(&*disk)?;
        let (opener, report) = (Opener::of(disk.path()), BackupReport::default());
        Ok(UnfinishedBackup { opener, disk, superblock, report, places, lock })
    }

    /// Says where the copy ends after all.
    pub fn set_superblock(&mut self, superblock: Superblock) {
        self.superblock = superblock;
    }

    /// The directory of the copy.
    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// A directory in that of the copy, for files that belong beside the log. They must be durable before the copy is
    /// finished.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn subdir(&mut self, name: &str) -> Result<Arc<dyn Disk>> {
        let path = self.disk.path().join(name);
        let beside = self.disk.subdir(name).map_err(Error::at("open", path))?;
        self.places.push((Arc::clone(&beside), names(&*beside)?));
        Ok(beside)
    }

    /// Turns the copy into a log.
    ///
    /// # Errors
    /// [`Error::Io`]: the copy is removed.
    pub fn finish(mut self) -> Result<BackupReport> {
        self.opener.check()?;
        sync_names(&*self.disk)?;
        SuperblockFile::create_as(UNFINISHED, &self.disk, self.superblock)?;
        // From here on it may be the log, also if the rest fails.
        self.places.clear();
        self.disk
            .rename(UNFINISHED, FILE_NAME)
            .map_err(Error::at("rename", self.disk.path().join(UNFINISHED)))?;
        sync_names(&*self.disk)?;
        Ok(self.report)
    }
}

impl Drop for UnfinishedBackup {
    fn drop(&mut self) {
        if !self.opener.is_here() || self.places.is_empty() {
            return;
        }
        // The copy's own directory comes last.
        for (disk, before) in self.places.iter().rev() {
            let made = disk.list().unwrap_or_default().into_iter();
            let made = made.filter(|name| !before.contains(name) && name != LOCK);
            // The name that tells an unfinished copy goes last. What cannot be removed is left to the next backup.
            let (last, first): (Vec<_>, Vec<_>) = made.partition(|name| name == UNFINISHED);
            first.iter().for_each(|name| drop(disk.remove(name)));
            drop(disk.sync());
            last.iter().for_each(|name| drop(disk.remove(name)));
        }
        // Not every system removes the file of a lock that is held. If another backup takes the lock now, it keeps it without
        // the file.
        drop(self.lock.release());
        drop(self.disk.remove(LOCK));
    }
}
