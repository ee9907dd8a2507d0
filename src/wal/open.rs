//! The methods that lock and open a log.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::Wal;
use crate::error::{Error, Result};
use crate::io::{Dirs, Disk, Lock, make_directory, open_directory};
use crate::wal::inner::{FoundLog, Log};
use crate::wal::options::{LogKind, Options};
use crate::wal::recovery::{take_lock, with_standby};
use crate::wal::segment::Summarizer;

impl Options {
    /// Locks the log's directory, waiting up to [`Options::wait_for_lock`] for another holder.
    fn wait_for_log(&self, dirs: &Dirs) -> Result<Box<dyn Lock>> {
        const PAUSE: Duration = Duration::from_millis(10);
        let start = Instant::now();
        loop {
            match take_lock(dirs) {
                Err(Error::Locked { .. }) if start.elapsed() < self.lock_timeout() => thread::sleep(PAUSE),
                taken => return taken,
            }
        }
    }

    /// Opens the log in `dir`, creating directory and log if they are missing.
    ///
    /// # Errors
    /// [`Error::Locked`] when the log is already open; [`Error::Corruption`] when data that is
    /// proven to have been durable is corrupt; [`Error::UnsupportedVersion`], [`Error::Foreign`],
    /// [`Error::OwnerMismatch`], [`Error::InvalidOptions`], [`Error::Io`]. A failed open changes no
    /// record, unless the failure occurs during one of recovery's own writes or while starting a
    /// thread.
    pub fn open(&self, dir: impl AsRef<Path>) -> Result<Wal> {
        self.open_on(self.disk(dir.as_ref())?)
    }

    /// Opens the log in a directory on the given disk.
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open_on(&self, disk: Arc<dyn Disk>) -> Result<Wal> {
        let dirs = Dirs::of(&disk);
        let options = self.check()?;
        let lock = self.wait_for_log(&dirs)?;
        Ok(Wal { log: Log::open(dirs, lock, &options, None, |_| Ok::<_, Error>(()))? })
    }

    /// Opens a log for a higher layer, whose `summarizer` produces the summary that is stored in
    /// each sealed segment's footer.
    ///
    /// # Errors
    /// As [`Options::open`].
    #[doc(hidden)]
    pub fn open_with_summarizer(&self, disk: Arc<dyn Disk>, summarizer: Arc<dyn Summarizer>) -> Result<Wal> {
        self.open_if(disk, summarizer, |_| Ok(()))
    }

    /// Like [`Options::open_with_summarizer`], for a layer that may refuse the log. If `accept`
    /// fails, the log is left unchanged.
    ///
    /// # Errors
    /// As [`Options::open`], and those of `accept`.
    pub(crate) fn open_if<E: From<Error> + fmt::Display>(
        &self,
        disk: Arc<dyn Disk>,
        summarizer: Arc<dyn Summarizer>,
        accept: impl FnOnce(&FoundLog) -> Result<(), E>,
    ) -> Result<Wal, E> {
        let dirs = Dirs::of(&disk);
        let lock = self.wait_for_log(&dirs)?;
        self.open_locked(dirs, lock, Some(summarizer), accept)
    }

    /// Like [`Options::open_if`], with a lock that the caller already holds.
    pub(crate) fn open_locked<E: From<Error> + fmt::Display>(
        &self,
        dirs: Dirs,
        lock: Box<dyn Lock>,
        summarizer: Option<Arc<dyn Summarizer>>,
        accept: impl FnOnce(&FoundLog) -> Result<(), E>,
    ) -> Result<Wal, E> {
        let kind = if summarizer.is_some() { LogKind::Layered } else { LogKind::Plain };
        Ok(Wal { log: Log::open(dirs, lock, &self.check_for(kind)?, summarizer, accept)? })
    }

    /// Opens the directory `dir` as the disk that [`Options::open_on`] takes.
    ///
    /// # Errors
    /// [`Error::Io`] when it cannot be opened or created.
    pub fn disk(&self, dir: &Path) -> Result<Arc<dyn Disk>> {
        self.disk_for(LogKind::Plain, dir)
    }

    /// Creates nothing if the options are invalid for this kind of log.
    pub(crate) fn disk_for(&self, kind: LogKind, dir: &Path) -> Result<Arc<dyn Disk>> {
        let first = if self.check_for(kind)?.creates() { make_directory(dir) } else { open_directory(dir) };
        with_standby(first?, self.wanted_standby(), self.failover())
    }
}

/// # Opening and closing
impl Wal {
    /// Opens the log in `dir` with the default options.
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        Options::new().open(dir)
    }

    /// Syncs all submitted batches, writes a final marker block (an empty block that proves the
    /// previous one durable), and releases the directory lock. This closes all handles to the log.
    ///
    /// # Errors
    /// [`Error::Poisoned`] when submitted batches could not be made durable. The log is closed
    /// regardless.
    pub fn close(&self) -> Result<()> {
        self.log.close()
    }
}
