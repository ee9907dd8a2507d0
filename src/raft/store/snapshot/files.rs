//! The snapshot directory: file identities, garbage collection and copying.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use ::raft::eraftpb::ConfState;
use parking_lot::Mutex;

use super::header::{Identity, encrypted_serial, missing_at, parse_serial};
use super::source::SnapshotSource;
use crate::error::{CorruptionReason, LogUuid};
use crate::format::{TEMPORARY, UNDO};
use crate::groups::Position;
use crate::io::{Access, Disk, File, Opener, copy_first, leads_to, names, sync_names};
use crate::raft::store::state::SnapshotRef;
use crate::wal::codec::cipher::{KeyUsage, Keys};
use crate::wal::inner::FoundLog;
use crate::wal::manager::{Backlog, RetainedFiles};
use crate::{Error, Lsn, Wal};

/// The directory's name.
pub(crate) const DIRECTORY: &str = "snapshots";

/// The metadata of a snapshot to be written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meta<'a> {
    pub(crate) group: u64,
    pub(crate) at: Position,
    pub(crate) conf: &'a ConfState,
}

/// A file to remove once the log is durable, and archived, up to `after`.
#[derive(Clone, Debug)]
pub(super) struct ObsoleteFile {
    pub(super) name: String,
    after: Lsn,
    /// Its size, once it has been measured.
    bytes: Option<u64>,
}

/// The snapshot files of one log.
#[derive(Debug)]
pub(crate) struct SnapshotDir {
    pub(super) opener: Opener,
    /// Replaced if the directory is removed under the open log.
    disk: Mutex<Arc<dyn Disk>>,
    /// The log's directory. `None` for offline inspection.
    log: Option<Arc<dyn Disk>>,
    pub(super) uuid: LogUuid,
    pub(super) keys: Keys,
    /// Bytes of data per checksum; not 0.
    pub(super) chunk: usize,
    pub(super) next_serial: AtomicU64,
    pub(super) obsolete: Mutex<Vec<ObsoleteFile>>,
    /// Number of users, such as backups, that currently prevent the removal of obsolete files.
    pub(super) holders: AtomicUsize,
    /// Unset for offline inspection.
    backlog: OnceLock<Arc<Backlog>>,
    /// No file that was replaced above this LSN has been removed. It changes under `obsolete`.
    pub(super) complete_since: AtomicU64,
}

/// Whether a file of this name may be a snapshot, complete or not.
pub(crate) fn is_snapshot(name: &str) -> bool {
    let undone = name.strip_suffix(TEMPORARY).and_then(|name| name.strip_suffix(UNDO));
    parse_serial(undone.unwrap_or(name)).is_some()
}

impl SnapshotDir {
    /// The snapshots of a log that is being opened.
    pub(crate) fn beside(log: &FoundLog, chunk: usize) -> Result<Self, Error> {
        let path = log.disk().path().join(DIRECTORY);
        // A snapshot counts only once a record refers to it. That record goes into a segment that
        // is prepared after this call, and preparing a segment syncs the log's directory.
        let disk = log.disk().subdir_unsynced(DIRECTORY).map_err(Error::at("open", path))?;
        log.keys().expect_snapshots();
        Ok(SnapshotDir {
            log: Some(Arc::clone(log.disk())),
            keys: log.keys().clone(),
            ..SnapshotDir::new(disk, log.uuid(), chunk)
        })
    }

    pub(crate) fn new(disk: Arc<dyn Disk>, uuid: LogUuid, chunk: usize) -> Self {
        SnapshotDir {
            opener: Opener::of(disk.path()),
            disk: Mutex::new(disk),
            log: None,
            uuid,
            keys: Keys::none(),
            chunk,
            next_serial: AtomicU64::new(1),
            obsolete: Mutex::new(Vec::new()),
            holders: AtomicUsize::new(0),
            backlog: OnceLock::new(),
            complete_since: AtomicU64::new(0),
        }
    }

    /// The snapshots of a log that a repair has locked. New files get serial numbers above `used`
    /// and above those in the directory.
    pub(crate) fn for_repair(
        disk: Arc<dyn Disk>,
        uuid: LogUuid,
        chunk: usize,
        keys: &Keys,
        used: u64,
    ) -> Result<Self, Error> {
        let highest = names(&*disk)?.iter().filter_map(|name| parse_serial(name)).fold(used, u64::max);
        let next_serial = AtomicU64::new(highest.saturating_add(1));
        Ok(SnapshotDir { keys: keys.clone(), next_serial, ..SnapshotDir::new(disk, uuid, chunk) })
    }

    pub(super) fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk.lock())
    }

    /// Creates a file, and the directory too if that was removed. The snapshots that were in it
    /// count as missing files, and could not be saved again otherwise.
    pub(super) fn create(&self, name: &str) -> Result<Arc<dyn File>, Error> {
        let created = match (self.disk().create(name), &self.log) {
            (Err(e), Some(log)) if e.kind() == io::ErrorKind::NotFound => {
                let disk = log.subdir(DIRECTORY).map_err(Error::at("create", log.path_of(DIRECTORY)))?;
                // An operator may have created the directory, without a sync.
                sync_names(&**log)?;
                *self.disk.lock() = Arc::clone(&disk);
                disk.create(name)
            }
            (created, _) => created,
        };
        created.map_err(Error::at("create", self.path(name)))
    }

    pub(super) fn identity(&self, group: u64, file: SnapshotRef) -> Identity {
        Identity { uuid: self.uuid, group, file }
    }

    /// The identity of a new snapshot, with a new serial number.
    pub(super) fn next_identity(&self, meta: &Meta<'_>) -> Identity {
        let serial = self.next_serial.fetch_add(1, Ordering::Relaxed);
        let serial = if self.keys.cipher().is_some() { encrypted_serial(serial) } else { serial };
        self.identity(meta.group, SnapshotRef { at: meta.at, serial })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.disk().path().join(name)
    }

    /// Checks that the next open of the log will find this file, in case the directory was renamed
    /// or replaced.
    pub(super) fn check_still_in_place(&self, name: &str, file: &dyn File) -> Result<(), Error> {
        let Some(log) = &self.log else { return Ok(()) };
        let is_there = match log.open_dir(DIRECTORY) {
            Ok(found) => leads_to(&*found, name, file),
            Err(e) => !matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
        };
        if is_there { Ok(()) } else { Err(Error::gone(self.disk().path())) }
    }
}

/// A guard that prevents the removal of snapshot files.
#[derive(Debug)]
pub(crate) struct SweepPause<'a>(&'a AtomicUsize);

impl Drop for SweepPause<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Release);
    }
}

impl SnapshotDir {
    /// Keeps all existing files, even if they become obsolete, until the guard is dropped.
    pub(crate) fn keep(&self) -> SweepPause<'_> {
        // Take the `obsolete` lock, which `sweep` also takes, so that a concurrent sweep cannot
        // remove a file that was still referenced before this call.
        let obsolete = self.obsolete.lock();
        self.holders.fetch_add(1, Ordering::Acquire);
        drop(obsolete);
        SweepPause(&self.holders)
    }

    /// Schedules a snapshot for removal once the log is durable up to `after`.
    pub(crate) fn discard(&self, group: u64, file: SnapshotRef, after: Lsn) {
        if !self.opener.is_here() {
            return;
        }
        let name = self.identity(group, file).name();
        self.obsolete.lock().push(ObsoleteFile { name, after, bytes: None });
    }

    /// Removes files that nothing refers to, if they exist.
    pub(crate) fn abandon(&self, names: impl IntoIterator<Item = String>) {
        if !self.opener.is_here() {
            return;
        }
        self.obsolete.lock().extend(names.into_iter().map(|name| ObsoleteFile {
            name,
            after: Lsn::ZERO,
            bytes: None,
        }));
        self.sweep(Lsn::ZERO);
    }

    /// Removes the files that are no longer needed; returns the number left for later.
    ///
    /// A file that cannot be removed does no harm, so that is not an error: it is retried next time
    /// and at open.
    pub(crate) fn sweep(&self, durable: Lsn) -> usize {
        if !self.opener.is_here() {
            return 0;
        }
        let Some(backlog) = self.backlog.get().filter(|backlog| backlog.is_archived()) else {
            return self.sweep_up_to(durable);
        };
        // The files that the archives have must go first, or they would count toward the limit.
        self.sweep_up_to(durable.min(backlog.lowest().unwrap_or(durable)));
        backlog.set_side_file_bytes(self.obsolete_bytes());
        let left = self.sweep_up_to(durable.min(backlog.lowest().unwrap_or(durable)));
        backlog.set_side_file_bytes(self.obsolete_bytes());
        left
    }

    /// Removes the files that were replaced at or below `lsn`.
    fn sweep_up_to(&self, lsn: Lsn) -> usize {
        let mut obsolete = self.obsolete.lock();
        if self.holders.load(Ordering::Acquire) > 0 {
            return obsolete.len();
        }
        let gone: Vec<ObsoleteFile> = obsolete.extract_if(.., |file| file.after <= lsn).collect();
        for file in &gone {
            self.complete_since.fetch_max(file.after.get(), Ordering::Relaxed);
        }
        drop(obsolete);
        self.remove_all(gone)
    }

    /// Lets the next sweep or purge free what is retained only for an archive.
    pub(super) fn abandon_backlog(&self) {
        if let Some(backlog) = self.backlog.get() {
            backlog.abandon();
        }
    }

    /// Removes files that were already taken off the obsolete list. Runs outside the lock, so that
    /// a stalled disk blocks no other thread. Returns the number of files still to be removed.
    fn remove_all(&self, mut files: Vec<ObsoleteFile>) -> usize {
        let is_there =
            |name: &str| self.disk().remove(name).is_err_and(|e| e.kind() != io::ErrorKind::NotFound);
        files.retain(|file| is_there(&file.name));
        let mut obsolete = self.obsolete.lock();
        obsolete.extend(files);
        obsolete.len()
    }

    /// Size of the files that are no longer needed.
    pub(super) fn obsolete_bytes(&self) -> u64 {
        let obsolete = self.obsolete.lock();
        let new: Vec<String> =
            obsolete.iter().filter(|file| file.bytes.is_none()).map(|file| file.name.clone()).collect();
        drop(obsolete);
        // Measure outside the lock, so that a stalled disk blocks no other thread.
        let len = |name: &str| self.disk().open(name, Access::Read).and_then(|file| file.len()).unwrap_or(0);
        let measured: BTreeMap<&String, u64> = new.iter().map(|name| (name, len(name))).collect();
        let mut total = 0;
        for file in self.obsolete.lock().iter_mut() {
            file.bytes = file.bytes.or(measured.get(&file.name).copied());
            total += file.bytes.unwrap_or(0);
        }
        total
    }

    /// Makes replaced files a part of the backlog of `wal`, which has just been opened.
    pub(crate) fn join_backlog(self: &Arc<Self>, wal: &Wal) {
        // Nothing records which files an earlier process has removed.
        self.complete_since.store(wal.durable_lsn().get(), Ordering::Relaxed);
        self.backlog.get_or_init(|| Arc::clone(wal.backlog())).include(Arc::<Self>::downgrade(self));
    }

    /// Removes the unreferenced snapshot files of a log that ends at `end`, unless an archive may
    /// lack them. Advances the serial counter, so that no serial is reused.
    pub(crate) fn remove_orphans(&self, referred: &[(u64, SnapshotRef)], end: Lsn) -> Result<(), Error> {
        let unarchived = self.backlog.get().and_then(|backlog| backlog.lowest());
        let has_backlog = unarchived.is_some_and(|unarchived| unarchived < end);
        let kept: HashSet<String> =
            referred.iter().map(|(g, file)| self.identity(*g, *file).name()).collect();
        let highest = referred.iter().map(|(_, file)| file.serial).max().unwrap_or(0);
        self.next_serial.fetch_max(highest.saturating_add(1), Ordering::Relaxed);
        let mut removed = false;
        for name in self.disk().list().map_err(Error::at("list", self.path("")))? {
            // Leave files that are not snapshots alone.
            let Some(serial) = parse_serial(&name) else { continue };
            self.next_serial.fetch_max(serial.saturating_add(1), Ordering::Relaxed);
            if kept.contains(&name) {
                continue;
            }
            if has_backlog && Identity::named(self.uuid, &name).is_some() {
                self.obsolete.lock().push(ObsoleteFile { name, after: end, bytes: None });
            } else {
                self.disk().remove(&name).map_err(Error::at("remove", self.path(&name)))?;
                removed = true;
            }
        }
        if removed {
            sync_names(&*self.disk())?;
        }
        Ok(())
    }
}

impl RetainedFiles for SnapshotDir {
    fn free(&self, durable: Lsn) {
        self.sweep(durable);
    }
}

impl SnapshotDir {
    /// Copies these snapshots, verified, into another directory; returns the number of bytes. They
    /// are durable there when this returns.
    pub(crate) fn copy_to(&self, directory: &dyn Disk, files: &[(u64, SnapshotRef)]) -> Result<u64, Error> {
        let mut bytes = 0;
        for (group, file) in files {
            bytes += copy(self.open(*group, *file)?, directory, &self.identity(*group, *file).name())?;
        }
        sync_names(directory)?;
        Ok(bytes)
    }
}

/// Copies a file unchanged and verifies its source; returns its length.
fn copy(mut source: SnapshotSource, directory: &dyn Disk, name: &str) -> Result<u64, Error> {
    let path = directory.path().join(name);
    let to = directory.create(name).map_err(Error::at("create", &path))?;
    let len = source.file_len();
    copy_first(&**source.file(), &*to, len).map_err(Error::at("copy into", &path))?;
    to.sync_all().map_err(Error::at("fsync", path))?;
    source.verify_rest()?;
    Ok(len)
}

/// The snapshot files of a log that is not open: nothing is created, removed or written.
#[derive(Debug)]
pub(crate) struct SnapshotFiles {
    uuid: LogUuid,
    directory: PathBuf,
    /// `None` if there is no directory.
    found: Option<SnapshotDir>,
}

impl SnapshotFiles {
    /// The snapshot files of the log in `disk`.
    pub(crate) fn of(disk: &Arc<dyn Disk>, uuid: LogUuid) -> Result<Self, Error> {
        let directory = disk.path().join(DIRECTORY);
        let found = match disk.open_dir(DIRECTORY) {
            Ok(found) => Some(SnapshotDir::new(found, uuid, 1)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => None,
            Err(e) => return Err(Error::io("open", directory, e)),
        };
        Ok(SnapshotFiles { uuid, directory, found })
    }

    /// The same files, which can be decrypted with `keys`.
    pub(crate) fn with_keys(self, keys: Keys) -> Self {
        SnapshotFiles { found: self.found.map(|found| SnapshotDir { keys, ..found }), ..self }
    }

    /// Each group's newest complete file, for a reader that cannot decode the references.
    pub(crate) fn newest(&self) -> Result<BTreeMap<u64, SnapshotRef>, Error> {
        let mut files = self.found.as_ref().map_or(Ok(Vec::new()), SnapshotDir::list)?;
        files.sort_by_key(|identity| identity.file.serial);
        Ok(files.into_iter().map(|identity| (identity.group, identity.file)).collect())
    }

    /// An error for each group that has no file at the position in `referred`, for a reader that
    /// cannot decode the serial numbers.
    pub(crate) fn lacking(&self, mut referred: BTreeMap<u64, Position>) -> Result<Vec<Error>, Error> {
        for found in self.found.as_ref().map_or(Ok(Vec::new()), SnapshotDir::list)? {
            if referred.get(&found.group) == Some(&found.file.at) {
                referred.remove(&found.group);
            }
        }
        Ok(referred.into_iter().map(|(group, at)| missing_at(&self.directory, group, at)).collect())
    }

    pub(crate) fn add_key_usage(&self, usage: &mut KeyUsage) -> Result<(), Error> {
        self.found.as_ref().map_or(Ok(()), |found| found.add_key_usage(usage))
    }

    /// Verifies the checksums of a snapshot that a record refers to.
    pub(crate) fn verify(&self, group: u64, file: SnapshotRef) -> Result<(), Error> {
        self.here(group, file)?.verify(group, file)
    }

    /// Checks that the file exists and has a valid header.
    pub(crate) fn check(&self, group: u64, file: SnapshotRef) -> Result<(), Error> {
        self.open(group, file).map(drop)
    }

    pub(crate) fn open(&self, group: u64, file: SnapshotRef) -> Result<SnapshotSource, Error> {
        self.here(group, file)?.open(group, file)
    }

    fn here(&self, group: u64, file: SnapshotRef) -> Result<&SnapshotDir, Error> {
        let identity = Identity { uuid: self.uuid, group, file };
        let missing = || identity.corruption(&self.directory, 0, CorruptionReason::MissingFile);
        self.found.as_ref().ok_or_else(missing)
    }
}
