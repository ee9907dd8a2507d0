//! Whether the directory that the log is not in would serve it.
//!
//! ```text
//!  the log is in      every                 if a little can be written in the other one      if not
//!  the first          `return_after`        nothing                                          `Health::standby_failed`
//!  its standby        second                it returns there after `return_after`            it stays
//! ```
//!
//! Without this, nobody would learn that the standby is gone before it is needed, and a log that is seldom written to would stay away.

use std::io;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};
use crate::format::segment::file_name;
use crate::format::{PAGE, TEMPORARY};
use crate::io::{Disk, Pair, Side, Urgent, write_all_at};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::manager::segment_manager::SegmentManager;

/// A first directory that the log has left is tried this often.
const SECOND: Duration = Duration::from_secs(1);

/// What is known of a standby that the log does not need now.
#[derive(Debug, Default)]
pub(in crate::wal::manager) struct IdleStandby {
    /// When one of the directories was last tried.
    tried: Option<Instant>,
    failed: Option<Error>,
}

impl SegmentManager {
    /// Whether the directory that the log is not in is tried now and then. In a log without threads nobody would do so, and where calls that hang
    /// are not given up, the segment manager would wait for a disk that the log does not need.
    pub(in crate::wal::manager) fn tries_directories(&self) -> bool {
        self.options.threads && self.pair().is_some_and(Pair::gives_up)
    }

    /// Why the standby would not take over, if it was tried and failed.
    pub(crate) fn standby_failed(&self) -> Option<Error> {
        let is_idle = self.pair().is_some_and(|pair| pair.here() == Side::Primary);
        if is_idle { self.idle_standby.lock().failed.clone() } else { None }
    }

    pub(in crate::wal::manager) fn try_other_directory(&self) {
        let Some(pair) = self.pair().filter(|_| self.tries_directories()) else { return };
        let here = pair.here();
        {
            let every = if here == Side::Primary { pair.back_after() } else { SECOND };
            let mut known = self.idle_standby.lock();
            if known.tried.is_some_and(|tried| tried.elapsed() < every) {
                return;
            }
            known.tried = Some(Instant::now());
        }
        match here {
            Side::Primary => self.try_standby(pair),
            Side::Standby => match self.write_a_little(&*pair.at(Side::Primary)) {
                Ok(()) if self.try_return() => {
                    self.forget_idle_standby();
                    self.has_returned.store(true, Ordering::Relaxed);
                }
                Ok(()) => {}
                Err(_) => pair.put_off_return(),
            },
        }
    }

    /// The log has another standby, or none.
    pub(in crate::wal::manager) fn forget_idle_standby(&self) {
        *self.idle_standby.lock() = IdleStandby::default();
    }

    fn try_standby(&self, pair: &Pair) {
        let outcome = self.write_a_little(&*pair.at(Side::Standby));
        let failed = outcome.as_ref().err().cloned();
        let before = std::mem::replace(&mut self.idle_standby.lock().failed, failed);
        if before.is_none() {
            self.note(&outcome);
            self.tell_failure(&outcome);
        }
    }

    fn write_a_little(&self, disk: &dyn Disk) -> Result<()> {
        // It must be quick enough for commits.
        let _urgent = Urgent::begin();
        // An open removes what has such a name.
        let name = format!("{}{TEMPORARY}", file_name(SegmentId::new(1), Lsn::ZERO));
        let (path, caller) = (disk.path_of(&name), &self.monitor.background);
        let remove = || match caller.call("remove", &path, || disk.remove(&name)) {
            // Whoever gives up the standby removes it, too.
            Err(e) if e.io_kind() == Some(io::ErrorKind::NotFound) => Ok(()),
            removed => removed,
        };
        remove()?;
        let file = caller.call("create", &path, || disk.create(&name))?;
        let written = caller
            .call("write", &path, || write_all_at(&*file, &[0; PAGE], 0))
            .and_then(|()| caller.call("fdatasync", &path, || file.sync_data()));
        remove()?;
        written?;
        // If the log goes there now, it makes a segment and perhaps a reserve.
        let segments = self.ready.lock().files().cloned().chain(self.table.newest()).collect::<Vec<_>>();
        let largest = segments.iter().map(|segment| segment.file_bytes()).max().unwrap_or(0);
        match caller.call("stat", disk.path(), || disk.free_space())? {
            free if free < 2 * largest => {
                Err(Error::io("allocate", disk.path(), io::ErrorKind::StorageFull.into()))
            }
            _ => Ok(()),
        }
    }
}
