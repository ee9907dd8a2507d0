//! [`OfflineLog`] locks, saves and reopens a log, for a higher layer that repairs its own data.
//!
//! ```text
//!  lock ── read the log again ── save ── open, with the lock held ── append the repair ── close
//!          \________ the log as it was ____/ \________ undo restores the earlier state _______/
//! ```

use std::fmt;
use std::sync::Arc;

use super::repaired::{Repaired, Saved};
use super::undo_dir::{Layer, Selection, copy_to_undo_dir};
use crate::error::{Error, Result};
use crate::format::DATA_START;
use crate::inspect::verify::verify_on;
use crate::inspect::view::LogView;
use crate::io::{Access, Dirs, Disk, Lock, pin, write_all_at};
use crate::util::size_conversions::in_memory;
use crate::wal::Wal;
use crate::wal::inner::FoundLog;
use crate::wal::options::Options;
use crate::wal::recovery::take_lock;
use crate::wal::segment::{SegmentReader, Summarizer};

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
    /// directory `repair-<n>` in the log's directory, so that [`undo`](super::undo) can restore it:
    /// all files of the log except the `untouched` ones, which neither the repair nor later use of
    /// the log writes to. The files of the `layers` are copied too.
    ///
    /// # Errors
    /// [`Error::Repair`](crate::Error::Repair) when `undo_dir` is in use; `MissingKey` or
    /// `UnknownCodec` when `view` lacks what the open requires;
    /// [`Error::Io`](crate::Error::Io). Nothing was changed.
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
        let disk = self.dirs.disk();
        let (undo_dir, copied) = copy_to_undo_dir(disk, undo_dir, view.uuid(), selection, layers)?;
        let done = Repaired { undo_dir: Some(undo_dir.path().to_owned()), copied, ..Repaired::nothing() };
        Ok(Saved::new(disk, undo_dir, done))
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
        options_for(options, view).open_locked(self.dirs, self.lock, Some(summarizer), accept)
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
        options_for(options, view).open_locked(self.dirs, self.lock, None, |_| Ok(()))
    }
}

fn options_for(options: &Options, view: &LogView) -> Options {
    let capacity = view.segments().iter().map(SegmentReader::capacity).max();
    // Use the size of the largest segment, because a segment that was made from the reserve
    // (the space set aside for a full disk) may be smaller than the configured size.
    let size = capacity.map_or(0, |capacity| capacity.saturating_add(DATA_START));
    let align = view.segments().last().map(SegmentReader::block_align);
    view.keeping_encryption(options.as_found(size, align))
}
