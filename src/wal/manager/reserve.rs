//! Tracks the reserve: a file in each directory whose space the log can use when the disk is full.
//!
//! The reserve is spent in pieces, one segment at a time. A reopened log cannot append to its last
//! segment, and gets that segment's unused space back only after it has written to the next one. If
//! the whole reserve became one segment, a restart on a full disk would therefore be a dead end.
//!
//! The reserve can also *lend* its space to another file. No other thread grows the reserve or cuts
//! a piece off it during a loan, so none takes the lent space back. Only the primary's reserve
//! lends, because snapshot files do not fail over.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::{DATA_START, PAGE};
use crate::io::{Access, Dirs, Disk, Side};
use crate::lsn::Lsn;
use crate::util::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::util::sync::{Mutex, MutexGuard};
use crate::wal::segment::{RESERVE_FILE, ReserveSync, empty_reserve, make_reserve, size_of, sync_reserve};
use crate::wal::stall_detector::CallTracker;

/// The smallest piece that is split off the reserve to become a segment, or left as the remaining
/// reserve.
const MIN_PIECE: u64 = DATA_START + 4 * PAGE as u64;

/// The reserve files of a log. Methods act on the one in the active directory.
pub(super) struct Reserve {
    dirs: Dirs,
    primary: ReserveFile,
    standby: ReserveFile,
    /// Held while a reserve file is created, resized or consumed.
    lock: Mutex<()>,
    /// The size of the primary's reserve before the present loan, or 0.
    before_loan: AtomicU64,
    /// The size that the reserve should have.
    target: AtomicU64,
    /// Whether any reserve was allocated since the log was opened, as far as there was space.
    /// Until then, the size of the active one is read from its file.
    is_allocated: AtomicBool,
    /// The capacity that the layer above has chosen for the next piece, or 0.
    next_piece: AtomicU64,
    /// The first LSN and the limit of the last segment that was made from the reserve.
    segment: [AtomicU64; 2],
}

/// The reserve of one directory.
#[derive(Default)]
struct ReserveFile {
    /// The bytes known to be allocated. Zero means that the file must be allocated again before the
    /// next ordinary segment.
    bytes: AtomicU64,
    /// Whether the last attempt to grow it found the disk full.
    lacks_space: AtomicBool,
    /// Whether a power failure can neither remove the file nor undo its growth. The last process
    /// may have left either without a sync, so this is false at first.
    is_synced: AtomicBool,
    /// Held during a loan, and by the calls that must wait for its end. It is taken before
    /// `Reserve::lock`. A loan on a stalled primary does not block the standby.
    loan: Mutex<()>,
}

impl ReserveFile {
    /// Calls [`make_reserve`], and records the outcome. The caller holds `Reserve::lock`.
    fn resize(
        &self,
        disk: &Arc<dyn Disk>,
        wanted: u64,
        sync: ReserveSync,
        tracker: &CallTracker,
    ) -> Result<u64> {
        let made = make_reserve(disk, wanted, sync, tracker);
        let has_failed = made.is_err();
        // `Now` syncs only its own changes, so it leaves the reserve as durable as it was.
        if has_failed || sync != ReserveSync::Now {
            self.is_synced.store(!has_failed && sync == ReserveSync::Always, Ordering::Relaxed);
        }
        // A failed attempt may leave no reserve at all.
        self.bytes.store(made.as_ref().map_or(0, |allocated| *allocated), Ordering::Relaxed);
        made
    }
}

/// The state of the reserve, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReserveSpace {
    /// The size of the reserve file, with the space that it has lent.
    pub(crate) file: u64,
    /// The same for the primary's reserve, whether or not that directory is active.
    pub(crate) of_primary: u64,
    /// The size of the standby's reserve; 0 without one.
    pub(crate) of_standby: u64,
    /// The size that the file should have; 0 if the log has not worked that out since it was
    /// opened.
    pub(crate) target: u64,
    /// The unused space in the last segment made from the reserve. A restart loses it.
    pub(crate) in_segment: u64,
}

impl Reserve {
    pub(super) fn new(dirs: &Dirs) -> Self {
        Reserve {
            dirs: dirs.clone(),
            primary: ReserveFile::default(),
            standby: ReserveFile::default(),
            lock: Mutex::default(),
            before_loan: AtomicU64::new(0),
            target: Default::default(),
            is_allocated: AtomicBool::new(false),
            next_piece: AtomicU64::new(0),
            segment: Default::default(),
        }
    }

    /// The active directory and the size of its reserve.
    fn active(&self) -> (Arc<dyn Disk>, &AtomicU64) {
        self.at(self.dirs.active())
    }

    fn at(&self, side: Side) -> (Arc<dyn Disk>, &AtomicU64) {
        (self.dirs.at(side), &self.file(side).bytes)
    }

    fn file(&self, side: Side) -> &ReserveFile {
        if side == Side::Primary { &self.primary } else { &self.standby }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.active().1.load(Ordering::Relaxed)
    }

    pub(super) fn target(&self) -> u64 {
        self.target.load(Ordering::Relaxed)
    }

    /// The bytes that the reserve lacks. It takes those from any new space before a write can.
    pub(super) fn missing(&self) -> u64 {
        self.target().saturating_sub(self.bytes())
    }

    /// Records that the reserve becomes the segment with these LSNs.
    pub(super) fn note_segment(&self, first: Lsn, capacity: u64) {
        let [start, limit] = &self.segment;
        start.store(first.get(), Ordering::Relaxed);
        limit.store(first.plus(capacity).get(), Ordering::Relaxed);
    }

    /// The space that is left if the log ends at `end`.
    pub(super) fn space(&self, end: Lsn) -> ReserveSpace {
        let [start, limit] = self.segment.each_ref().map(|lsn| lsn.load(Ordering::Relaxed));
        let in_segment = limit.saturating_sub(start.max(end.get()));
        let active = self.dirs.active();
        let size_at = |side: Side| match side == active && !self.is_allocated.load(Ordering::Relaxed) {
            true => size_of(&self.dirs.at(side), RESERVE_FILE),
            false => self.file(side).bytes.load(Ordering::Relaxed),
        };
        let of_primary = size_at(Side::Primary).max(self.before_loan.load(Ordering::Relaxed));
        let of_standby = size_at(Side::Standby);
        let file = if active == Side::Primary { of_primary } else { of_standby };
        ReserveSpace { file, of_primary, of_standby, target: self.target(), in_segment }
    }

    /// Whether the reserve has been allocated at its full size since the log was opened, and still
    /// has it.
    pub(super) fn is_whole(&self) -> bool {
        self.is_allocated.load(Ordering::Relaxed) && self.bytes() >= self.target()
    }

    pub(super) fn lacks_space(&self) -> bool {
        self.lacks_space_at(self.dirs.active())
    }

    pub(super) fn lacks_space_at(&self, side: Side) -> bool {
        self.file(side).lacks_space.load(Ordering::Relaxed)
    }

    /// The size of the reserve file of `side`, or 0 if the disk was too full to keep its space.
    /// Some file systems accept an allocation, and report that only in the sync.
    pub(super) fn usable_size_at(&self, side: Side) -> u64 {
        let (disk, bytes) = self.at(side);
        let is_void = self.lacks_space_at(side) && bytes.load(Ordering::Relaxed) == 0;
        if is_void { 0 } else { size_of(&disk, RESERVE_FILE) }
    }

    pub(super) fn size_next_piece(&self, capacity: u64) {
        self.next_piece.store(capacity, Ordering::Relaxed);
    }

    /// The file size of the next segment from a reserve of `bytes`, for a block of `block` bytes.
    /// If possible, the remaining reserve is at least as large as that segment, so that recovery
    /// can copy that segment's tail. Appends can neither use nor free the newest piece, so it is no
    /// larger than an ordinary segment of capacity `ordinary`.
    fn piece_of(&self, bytes: u64, block: u64, ordinary: u64) -> u64 {
        let chosen = self.next_piece.load(Ordering::Relaxed);
        if chosen > 0 {
            return bytes.min(DATA_START + chosen.max(block));
        }
        let usual = (self.target().max(bytes) / 4).min(bytes / 2).min(ordinary) / PAGE as u64 * PAGE as u64;
        let piece = usual.max(MIN_PIECE).max(DATA_START + block);
        if piece + MIN_PIECE > bytes { bytes } else { piece }
    }

    /// Grows the reserve to `wanted` bytes. With `shrink`, a larger reserve is cut to that size.
    ///
    /// `syncs_later` tells whether the sync can be left to [`Reserve::sync`]. While the
    /// disk is too full, `free_space` is called; it returns `false` if it has nothing left to free.
    pub(super) fn replenish(
        &self,
        wanted: u64,
        shrink: bool,
        tracker: &CallTracker,
        syncs_later: impl Fn() -> bool,
        free_space: impl Fn() -> Result<bool>,
    ) -> Result<()> {
        let side = self.dirs.active();
        let ReserveFile { bytes, loan, .. } = self.file(side);
        let _no_loan = loan.lock();
        self.target.store(wanted, Ordering::Relaxed);
        if shrink && bytes.load(Ordering::Relaxed) > wanted {
            bytes.store(0, Ordering::Relaxed);
        }
        self.grow(side, tracker, syncs_later, free_space)
    }

    /// Grows an inactive directory's reserve, unless a loan is about to do that. A whole one is
    /// allocated again, because nothing else shows that its disk still works.
    pub(super) fn top_up(&self, side: Side, tracker: &CallTracker) -> Result<()> {
        let Some(_no_loan) = self.file(side).loan.try_lock() else { return Ok(()) };
        let allocated = self.allocate(side, self.target(), tracker, || false);
        // Another error says nothing about the space, and the reserve must not stop waiting for it.
        if allocated.as_ref().err().is_none_or(Error::is_full) {
            let is_full = allocated.as_ref().is_err_and(Error::is_full);
            self.file(side).lacks_space.store(is_full, Ordering::Relaxed);
        }
        allocated
    }

    /// Grows the reserve of `side` to its target. The caller excludes loans.
    fn grow(
        &self,
        side: Side,
        tracker: &CallTracker,
        syncs_later: impl Fn() -> bool,
        free_space: impl Fn() -> Result<bool>,
    ) -> Result<()> {
        let wanted = self.target();
        let ReserveFile { bytes, lacks_space, .. } = self.file(side);
        while bytes.load(Ordering::Relaxed) < wanted {
            match self.allocate(side, wanted, tracker, &syncs_later) {
                Err(e) if !e.is_full() => return Err(e),
                Err(full) if !free_space()? => {
                    lacks_space.store(true, Ordering::Relaxed);
                    return Err(full);
                }
                _ => {}
            }
        }
        lacks_space.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Allocates as much of `wanted` bytes as there is space for, and fails unless that is all.
    fn allocate(
        &self,
        side: Side,
        wanted: u64,
        tracker: &CallTracker,
        syncs_later: impl Fn() -> bool,
    ) -> Result<()> {
        let _locked = self.lock.lock();
        let sync = match side {
            Side::Primary if syncs_later() => ReserveSync::ByCaller,
            Side::Primary => ReserveSync::Now,
            // A loan from the primary's reserve relies on this one, even after a power failure.
            Side::Standby => ReserveSync::Always,
        };
        let disk = self.dirs.at(side);
        let made = self.file(side).resize(&disk, wanted, sync, tracker);
        if made.as_ref().err().is_none_or(Error::is_full) {
            self.is_allocated.store(true, Ordering::Relaxed);
        }
        if made? < wanted {
            // No further segment, which would sync it, may ever be prepared in this directory.
            // The lack of space is the error to report, because it stops new data. A failed sync is
            // repeated with the next attempt.
            drop(self.sync_file(side, tracker));
            return Err(Error::io("fill", disk.path().join(RESERVE_FILE), ErrorKind::StorageFull.into()));
        }
        Ok(())
    }

    /// Passes the reserve's directory and a file size to `convert`, which turns the file into a
    /// segment of that size, for a block of `block` bytes. The space that this frees becomes the
    /// new reserve. The reserve counts as used up if `convert` fails.
    pub(super) fn consume<T>(
        &self,
        block: u64,
        ordinary: u64,
        tracker: &CallTracker,
        convert: impl FnOnce(&Arc<dyn Disk>, u64) -> Result<T>,
    ) -> Result<T> {
        let side = self.dirs.active();
        let _no_loan = self.file(side).loan.lock();
        let _locked = self.lock.lock();
        let (disk, bytes) = self.at(side);
        let had = bytes.load(Ordering::Relaxed);
        if had == 0 {
            let path = disk.path().join(RESERVE_FILE);
            return Err(Error::io("use the reserve, which is used up:", path, ErrorKind::StorageFull.into()));
        }
        let piece = self.piece_of(had, block, ordinary);
        let converted = convert(&disk, piece);
        if converted.is_ok() && piece < had {
            // After a failure, the request for the next segment tries again, and reports the error.
            drop(self.file(side).resize(&disk, had - piece, ReserveSync::Now, tracker));
        } else {
            bytes.store(0, Ordering::Relaxed);
        }
        converted
    }

    /// Makes the allocation of the reserve durable. On a full disk, another program could
    /// take its space after a power failure.
    pub(super) fn sync(&self, tracker: &CallTracker) -> Result<()> {
        let _locked = self.lock.lock();
        self.sync_file(self.dirs.active(), tracker)
    }

    /// The caller holds `lock`.
    fn sync_file(&self, side: Side, tracker: &CallTracker) -> Result<()> {
        let (disk, bytes) = self.at(side);
        let is_synced = &self.file(side).is_synced;
        if bytes.load(Ordering::Relaxed) == 0 || is_synced.load(Ordering::Relaxed) {
            return Ok(());
        }
        let path = disk.path().join(RESERVE_FILE);
        let file = tracker.call("open", &path, || disk.open(RESERVE_FILE, Access::ReadWrite))?;
        sync_reserve(&*disk, &*file, tracker)?;
        is_synced.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Frees all of the reserve's space. Returns whether it had any.
    pub(super) fn free_all(&self) -> bool {
        let _locked = self.lock.lock();
        let (disk, bytes) = self.active();
        bytes.store(0, Ordering::Relaxed);
        matches!(empty_reserve(&*disk), Ok(true))
    }

    /// Frees just enough space for the superblock. Writes are still being accepted, and a block may
    /// need the rest. Returns whether the reserve was large enough.
    pub(super) fn free_for_superblock(&self) -> Result<bool> {
        const SUPERBLOCK: u64 = 2 * PAGE as u64;
        self.cut(self.dirs.active(), |bytes| {
            Some(bytes.saturating_sub(SUPERBLOCK)).filter(|rest| *rest > DATA_START + SUPERBLOCK)
        })
    }

    /// Begins a loan, after any other one has ended.
    pub(super) fn begin_loan(&self) -> Loan<'_> {
        let _exclusive = self.primary.loan.lock();
        self.before_loan.store(self.primary.bytes.load(Ordering::Relaxed), Ordering::Relaxed);
        Loan { reserve: self, _exclusive }
    }

    /// Truncates the reserve of `side` to the size that `rest` gives for its present one, if any.
    fn cut(&self, side: Side, rest: impl FnOnce(u64) -> Option<u64>) -> Result<bool> {
        let _locked = self.lock.lock();
        let (disk, bytes) = self.at(side);
        let Some(rest) = rest(bytes.load(Ordering::Relaxed)) else { return Ok(false) };
        let path = disk.path().join(RESERVE_FILE);
        let file = disk.open(RESERVE_FILE, Access::ReadWrite).map_err(Error::at("open", &path))?;
        file.set_len(rest).map_err(Error::at("truncate", &path))?;
        bytes.store(rest, Ordering::Relaxed);
        Ok(true)
    }

    /// Forgets the reserve if its file was deleted. `names` lists the files of all directories.
    pub(super) fn forget_if_missing(&self, names: &HashSet<String>) {
        let (disk, bytes) = self.active();
        // With a standby, the listed file may be the reserve of the inactive directory.
        let may_exist = self.dirs.pair().is_none() || disk.open(RESERVE_FILE, Access::Read).is_ok();
        if !(names.contains(RESERVE_FILE) && may_exist) {
            bytes.store(0, Ordering::Relaxed);
        }
    }

    /// Forgets the reserve of a standby that was detached, or cannot be used.
    pub(super) fn forget_standby(&self) {
        self.standby.bytes.store(0, Ordering::Relaxed);
        self.standby.lacks_space.store(false, Ordering::Relaxed);
    }
}

/// The right to lend the reserve's space. The holder must not wait for a commit or a new segment.
pub(super) struct Loan<'a> {
    reserve: &'a Reserve,
    _exclusive: MutexGuard<'a, ()>,
}

impl Loan<'_> {
    /// Frees as much space as the reserve has above `kept` bytes. Returns whether there was any.
    pub(super) fn free_above(&self, kept: u64) -> Result<bool> {
        self.reserve.cut(Side::Primary, |bytes| Some(kept).filter(|kept| *kept < bytes))
    }

    /// Takes back the space that is still free, as [`Reserve::replenish`] does.
    pub(super) fn end(self, tracker: &CallTracker, free_space: impl Fn() -> Result<bool>) -> Result<()> {
        self.reserve.grow(Side::Primary, tracker, || false, free_space)
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.reserve.before_loan.store(0, Ordering::Relaxed);
    }
}
