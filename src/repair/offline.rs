//! [`OfflineLog`] locks, saves and reopens a log, for a higher layer that repairs its own data.
//!
//! ```text
//!  lock ── read the log again ── save ── open, with the lock held ── append the repair ── close
//!          \________ the log as it was ____/ \________ undo restores the earlier state _______/
//! ```

use std::fmt;
use std::sync::Arc;

use super::later_writes::{record_end, record_groups};
use super::repaired::Repaired;
use super::undo_dir::{Layer, Selection, UNFINISHED_LOSS, copy_to_undo_dir, create_empty, remove_if_present};
use crate::error::{Error, Result};
use crate::format::DATA_START;
use crate::format::superblock::Superblock;
use crate::inspect::verify::verify_on;
use crate::inspect::view::LogView;
use crate::io::{Access, Dirs, Disk, Lock, pin, sync_names, write_all_at};
use crate::util::size_conversions::in_memory;
use crate::wal::Wal;
use crate::wal::inner::FoundLog;
use crate::wal::options::{Options, SEGMENT_SIZE};
use crate::wal::recovery::{restore_blocks, take_lock};
use crate::wal::segment::{SegmentReader, Summarizer, SuperblockFile};

/// A log that is locked but not open. Dropping it releases the lock.
#[derive(Debug)]
#[doc(hidden)]
pub struct OfflineLog {
    dirs: Dirs,
    lock: Box<dyn Lock>,
}

impl OfflineLog {
    /// Takes the lock of the log in `disk`.
    ///
    /// # Errors
    /// [`Error::Locked`](crate::Error::Locked) when the log is open;
    /// [`Error::Io`](crate::Error::Io).
    pub fn lock(disk: &Arc<dyn Disk>) -> Result<OfflineLog> {
        let dirs = Dirs::of(disk);
        Ok(OfflineLog { lock: take_lock(&dirs)?, dirs })
    }

    /// Copies what a repair may change into `undo_dir`, which must be empty, or into a new
    /// directory `repair-<n>` in the log's directory, so that [`undo`](super::undo) can restore it.
    ///
    /// # Errors
    /// [`Error::Repair`](crate::Error::Repair) when `undo_dir` is in use;
    /// [`Error::Io`](crate::Error::Io). No record was changed.
    pub(super) fn save_files(
        &self,
        superblock: &Superblock,
        undo_dir: Option<&Arc<dyn Disk>>,
        selection: Selection<'_>,
        layers: &[Layer],
    ) -> Result<Saved> {
        let disk = self.dirs.disk();
        if !selection.rebuilds_superblock {
            SuperblockFile::write_to_primary(&self.dirs)?;
        }
        if self.dirs.pair().is_some() {
            // The plan was made as if the blocks that a failover saved were in their segments.
            restore_blocks(disk, superblock)?;
        }
        let (undo_dir, copied) = copy_to_undo_dir(disk, undo_dir, superblock.uuid, selection, layers)?;
        // An earlier process may have left directory entries unsynced.
        sync_names(&**disk)?;
        Ok(Saved { disk: Arc::clone(disk), undo_dir, copied })
    }

    /// Saves all files except the `untouched` ones, which neither a higher layer's repair nor later
    /// use of the log writes to. Fails if `view` lacks a key or a codec that the open requires.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn save(
        &self,
        view: &LogView,
        undo_dir: Option<&Arc<dyn Disk>>,
        untouched: &[&str],
        layers: &[Layer],
    ) -> Result<Saved> {
        // The open would refuse too, but the copy would then look like an interrupted repair.
        view.check_keys_and_codecs()?;
        let selection = Selection { untouched, corrupt: &[], rebuilds_superblock: false };
        self.save_files(&SuperblockFile::read(self.dirs.disk())?, undo_dir, selection, layers)
    }

    /// Opens the log with the lock already held, so that no other process can open it in between.
    /// `accept` may refuse the log. New segments get the size and alignment of those in `view`,
    /// overriding `options`, and new records get its encryption key.
    ///
    /// # Errors
    /// As [`Options::open_if`].
    pub(crate) fn open<E: From<Error> + fmt::Display>(
        self,
        options: &Options,
        view: &LogView,
        summarizer: Arc<dyn Summarizer>,
        accept: impl FnOnce(&FoundLog) -> Result<(), E>,
    ) -> Result<Wal, E> {
        options_for(options, view, u64::MAX).open_locked(self.dirs, self.lock, Some(summarizer), accept)
    }

    /// Zeroes a torn tail that an open has truncated. Its bytes otherwise stay in the file, and
    /// verification reports them, until the log's next write.
    pub(crate) fn erase_torn_tail(&self) -> Result<()> {
        let disk = self.dirs.disk();
        for cut in verify_on(disk)?.torn.iter().filter(|cut| cut.offset >= DATA_START) {
            let Some(name) = cut.file.file_name().and_then(|name| name.to_str()) else { continue };
            let file = disk.open(name, Access::ReadWrite).map_err(Error::at("open", &cut.file))?;
            if !pin::is_pinned_from(&*file, &cut.file, cut.offset) {
                let zeros = vec![0; in_memory(cut.bytes)];
                write_all_at(&*file, &zeros, cut.offset).map_err(Error::at("write", &cut.file))?;
                file.sync_data().map_err(Error::at("fdatasync", &cut.file))?;
            }
        }
        Ok(())
    }

    /// Like [`OfflineLog::open`], for a log without groups.
    pub(crate) fn open_plain(self, options: &Options, view: &LogView) -> Result<Wal> {
        // The largest segment may be an oversized one, which must not size the next.
        options_for(options, view, SEGMENT_SIZE).open_locked(self.dirs, self.lock, None, |_| Ok(()))
    }
}

/// The undo copies of a repair that may still write to the log.
#[derive(Debug)]
#[must_use]
pub(crate) struct Saved {
    disk: Arc<dyn Disk>,
    undo_dir: Arc<dyn Disk>,
    copied: Vec<String>,
}

impl Saved {
    pub(super) fn has_copy_of(&self, name: &String) -> bool {
        self.copied.contains(name)
    }

    /// Lets an undo pass over the records that a later purge only relocates.
    pub(crate) fn record_groups(&self) -> Result<()> {
        record_groups(&self.undo_dir)
    }

    /// Durably records that a replica is about to lose acknowledged data, so that a repeated repair
    /// can still warn of it.
    pub(crate) fn begin_loss(&self) -> Result<()> {
        create_empty(&self.undo_dir, UNFINISHED_LOSS)
    }

    /// Gives the space of the copies back, because the repair has failed before its first change.
    pub(super) fn abandon(self) {
        // Best effort: the repair's own error is the one to report.
        drop(super::undo_dir::remove_copies(&self.undo_dir));
    }

    /// Ends the repair, which has made these `changes`. An undo takes all later writes for the
    /// application's.
    pub(crate) fn finish(self, changes: Repaired) -> Result<Repaired> {
        remove_if_present(&self.undo_dir, UNFINISHED_LOSS)?;
        record_end(&self.disk, &self.undo_dir)?;
        Ok(Repaired { undo_dir: Some(self.undo_dir.path().to_owned()), copied: self.copied, ..changes })
    }
}

fn options_for(options: &Options, view: &LogView, max_segment: u64) -> Options {
    let capacity = view.segments().iter().map(SegmentReader::capacity).max();
    // Use the size of the largest segment, because a segment that was made from the reserve
    // (the space set aside for a full disk) may be smaller than the configured size.
    let size = capacity.map_or(0, |capacity| capacity.saturating_add(DATA_START));
    let align = view.segments().last().map(SegmentReader::block_align);
    view.keeping_encryption(options.as_found(size.min(max_segment), align))
}
