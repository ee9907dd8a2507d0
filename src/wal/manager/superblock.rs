//! The superblock of an open log, shared by the threads that update it.

use std::io::ErrorKind;
use std::sync::Arc;

use crate::error::{Error, LogUuid, Result};
use crate::format::superblock::{FILE_NAME, Superblock};
use crate::io::{Dirs, File, Pair, Side, leads_to};
use crate::util::sync::{Mutex, MutexGuard};
use crate::wal::segment::SuperblockFile;

/// The superblock file behind its lock, and copies of the values that never change after the open.
///
/// The copies are read without the lock, because the lock is held during disk I/O, and in a forked
/// child its holder may not exist.
pub(super) struct SharedSuperblock {
    file: Mutex<SuperblockFile>,
    /// The open file in the primary directory.
    primary: Arc<dyn File>,
    uuid: LogUuid,
    version: u32,
    owner: Option<u64>,
}

impl SharedSuperblock {
    pub(super) fn new(file: SuperblockFile) -> Self {
        let Superblock { uuid, version, owner, .. } = *file.content();
        SharedSuperblock { primary: Arc::clone(file.file()), file: Mutex::new(file), uuid, version, owner }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SuperblockFile> {
        self.file.lock()
    }

    pub(super) fn uuid(&self) -> LogUuid {
        self.uuid
    }

    pub(super) fn version(&self) -> u32 {
        self.version
    }

    pub(super) fn owner(&self) -> Option<u64> {
        self.owner
    }

    /// Checks that the directory still holds this log. Call it before deleting files by name: a
    /// backup may have been restored over the log, and the names would then refer to its files.
    ///
    /// # Errors
    /// [`Error::Io`] if the superblock was deleted or replaced.
    pub(super) fn check_not_replaced(&self, dirs: &Dirs) -> Result<()> {
        match leads_to(&*dirs.at(Side::Primary), FILE_NAME, &*self.primary) {
            true => Ok(()),
            false => Err(Error::gone(&dirs.disk().path().join(FILE_NAME))),
        }
    }
}

/// Applies `change` durably, in the active directory or, if that fails, in the inactive one.
///
/// On a full disk the update is retried for as long as `reclaim_space` returns `true`.
pub(super) fn update_in_either_dir(
    superblock: &mut SuperblockFile,
    dirs: &Dirs,
    change: impl Fn(&mut Superblock),
    reclaim_space: impl Fn() -> bool,
) -> Result<()> {
    let active = dirs.pair().map(Pair::active);
    if let Some(active) = active {
        superblock.switch_to(active);
    }
    let mut timed_out = None;
    loop {
        match superblock.update(&change) {
            Err(e) if e.is_full() && reclaim_space() => {}
            Err(e) => {
                let Some(active) = active.filter(|active| superblock.side() == *active) else {
                    // Prefer the timeout: it tells the caller that a later retry may succeed.
                    return Err(timed_out.filter(|_| !e.is_full()).unwrap_or(e));
                };
                timed_out = (e.io_kind() == Some(ErrorKind::TimedOut)).then_some(e);
                // Recovery reads both superblocks and uses the newer one.
                superblock.switch_to(active.other());
            }
            done => return done,
        }
    }
}
