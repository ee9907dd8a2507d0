//! Probes the inactive directory with a small synced write.
//!
//! | active | interval | if the probe succeeds | if it fails |
//! |---|---|---|---|
//! | primary | `return_after` | updates the standby's superblock | sets `Health::standby_failed` |
//! | standby | one second | fails back after `return_after` | stays on the standby |
//!
//! Without probes, a broken standby would go unnoticed until it is needed, and a log with few
//! writes would never fail back.

use std::io::ErrorKind;
use std::time::Duration;

use crate::error::{Error, Result, StandbyProblem};
use crate::format::segment::file_name;
use crate::format::{PAGE, TEMPORARY};
use crate::io::{Disk, Pair, Side, Urgent, write_all_at};
use crate::lsn::{Lsn, SegmentId};
use crate::wal::manager::SegmentManager;

/// How often the primary is probed while the log runs on the standby.
const PRIMARY_PROBE_INTERVAL: Duration = Duration::from_secs(1);

impl SegmentManager {
    /// Whether probing is enabled. It needs a background thread, and it needs timeouts: without
    /// them the manager could block on a disk that the log does not depend on.
    pub(in crate::wal::manager) fn probes_directories(&self) -> bool {
        self.options.threads && self.dirs.pair().is_some_and(Pair::has_timeouts)
    }

    /// The error of the last probe of the standby, while the log runs on the primary, or the reason
    /// why the log runs without the standby that it records.
    pub(crate) fn standby_failed(&self) -> Option<Error> {
        match self.dirs.pair().map(Pair::active) {
            Some(Side::Primary) => self.standby.probe_error(),
            Some(Side::Standby) => None,
            None => self.standby.unavailable(),
        }
    }

    /// Reports a background error if the log was opened without the standby that its superblock
    /// records.
    pub(crate) fn report_unavailable_standby(&self) {
        let Some(recorded) = self.superblock().other.filter(|_| self.dirs.pair().is_none()) else { return };
        let dir = self.dirs.disk().path().to_owned();
        let standby = recorded.path.path().to_owned();
        let error = Error::Standby { dir, standby, problem: StandbyProblem::Unavailable };
        self.standby.set_unavailable(error.clone());
        let outcome = Err::<(), _>(error);
        self.errors.record(&outcome);
        self.errors.report(&outcome);
    }

    /// Records the sequence number of the primary's superblock in the standby's superblock, so that
    /// opening refuses an older copy of the primary even after a crash.
    fn update_standby_superblock(&self) -> Result<()> {
        // Use the short timeout of a commit: a failover needs the superblock's lock, so a write to
        // a stalled standby must not hold it for long.
        let _urgent = Urgent::begin();
        let mut superblock = self.superblock.lock();
        if superblock.is_standby_behind() { superblock.update_inactive_copy() } else { Ok(()) }
    }

    /// Probes the inactive directory if that is due, and fails back if possible.
    pub(in crate::wal::manager) fn probe_inactive_dir(&self) {
        let Some(pair) = self.dirs.pair().filter(|_| self.probes_directories()) else { return };
        let active = pair.active();
        let interval = if active == Side::Primary { pair.failback_delay() } else { PRIMARY_PROBE_INTERVAL };
        if !self.standby.begin_probe(interval) {
            return;
        }
        let outcome = self.probe(&*pair.at(active.other()));
        match active {
            Side::Primary => {
                let outcome = outcome.and_then(|()| self.update_standby_superblock());
                // Report only the first of a series of failures.
                if self.standby.set_probe_error(outcome.as_ref().err().cloned()) {
                    self.errors.record(&outcome);
                    self.errors.report(&outcome);
                }
            }
            Side::Standby if outcome.is_err() => pair.postpone_failback(),
            Side::Standby if self.try_fail_back() => self.standby.note_failback(),
            Side::Standby => {}
        }
    }

    fn probe(&self, disk: &dyn Disk) -> Result<()> {
        // Use the timeout of a commit: the disk must be fast enough to serve commits.
        let _urgent = Urgent::begin();
        // Name the probe like a temporary segment file, which recovery deletes after a crash.
        let name = format!("{}{TEMPORARY}", file_name(SegmentId::new(1), Lsn::ZERO));
        let path = disk.path_of(&name);
        let tracker = &self.monitor.background;
        let remove = || match tracker.call("remove", &path, || disk.remove(&name)) {
            // A concurrent removal of the standby deletes the file too.
            Err(e) if e.io_kind() == Some(ErrorKind::NotFound) => Ok(()),
            removed => removed,
        };
        remove()?;
        let file = tracker.call("create", &path, || disk.create(&name))?;
        let written = tracker
            .call("write", &path, || write_all_at(&*file, &[0; PAGE], 0))
            .and_then(|()| tracker.call("fdatasync", &path, || file.sync_data()));
        remove()?;
        written?;
        // Switching to this directory needs space for two files: a segment and the reserve.
        let segments = self.preallocator.segments().into_iter().chain(self.table.newest());
        let largest = segments.map(|segment| segment.file_bytes()).max().unwrap_or(0);
        match tracker.call("stat", disk.path(), || disk.free_space())? {
            free if free < 2 * largest => {
                Err(Error::io("allocate", disk.path(), ErrorKind::StorageFull.into()))
            }
            _ => Ok(()),
        }
    }
}
