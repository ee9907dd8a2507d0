//! Rebuilds a log directory from an archive.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use seawall::format::block::BLOCK_HEADER;
use seawall::format::superblock::Superblock;
use seawall::io::{Access, Disk, File, read_exact_at, write_all_at};
use seawall::{Lsn, Options, UnfinishedBackup};

use crate::catalog::Catalog;
use crate::download::{DEFAULT_MEMORY, Download};
use crate::error::{Error, Result, StateProblem};
use crate::group_scan::GroupScan;
use crate::layout::archived_file_names::FileRef;
use crate::layout::batch_boundaries::{BatchBoundaries, Boundary};
use crate::layout::manifest::{Contents, Lineage, Manifest, Parent};
use crate::layout::parts::Parts;
use crate::layout::restore_point::{Point, PointId};
use crate::local_archiver_state;
use crate::restore_target::{self, Cut, Moment, Target};
use crate::state_age::{self, StateAge};
use crate::status_and_verify::Progress;
use crate::store::{Client, Store};
use crate::truncate_restored_log::{self, Truncated};

/// The result of [`restore`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The end of the restored log.
    pub end: Lsn,
    /// The number of segments.
    pub segments: usize,
    /// The size of the files that were downloaded, after decompression.
    pub bytes: u64,
    /// Whether the log may end inside an atomic batch. Only [`Plan::force`] allows that.
    pub may_split_batch: bool,
    /// The number of Raft groups that lack their snapshot. Only [`Plan::force`] allows any.
    pub missing_snapshots: usize,
}

/// Lists the restore points of all timelines, each with the log's end and the time, in the order in
/// which they were saved on their timeline. [`status`](crate::status) says which of them, and which
/// seconds between them, can be restored.
///
/// # Errors
/// [`Error::Store`]; [`Error::NewerLayout`].
pub fn moments(store: &dyn Store) -> Result<Vec<(Lsn, SystemTime)>> {
    Ok(Catalog::load(Client::new(store))?.points().iter().map(Point::summary).collect())
}

/// Restores the log into `dir`, which must be empty or missing. All groups and streams are restored
/// to the same instant, and every byte is checked against its checksum.
///
/// The restored log has the identity of the archived one, and archives on a new timeline. It is
/// marked as restored: when a `RaftLog` opens it, its members neither vote nor campaign until they
/// have caught up with what they had acknowledged.
///
/// A log that keeps a checkpoint is restored with [`Plan::for_state`] instead.
///
/// # Errors
/// As [`Plan::new`]; [`Error::NeedsStateAge`]; [`Error::SplitsBatch`]; [`Error::MissingSnapshots`];
/// [`Error::Log`] if the directory is not empty or cannot be written. After an error, the directory
/// holds no log.
pub fn restore(store: &dyn Store, dir: impl AsRef<Path>, moment: Moment) -> Result<Restored> {
    Plan::new(store, moment)?.restore(dir, |_| {})
}

/// A restore that has been planned but not run, for dry runs and progress reports.
///
/// Call [`Plan::new`], then [`Plan::for_state`] if the application has a state outside the log, and
/// then [`Plan::restore`].
///
/// A program that restores whenever its directory is empty must first check that the volume is
/// mounted. [`Error::NoMoment`] does not prove a first start, because a wrong prefix gives it too.
pub struct Plan<'a> {
    catalog: Catalog<'a>,
    moment: Moment,
    target: Target,
    /// Whether the segments and the checkpoint were chosen for the application's state.
    has_state: bool,
    /// That of the restore point, with the checkpoint for the restored log.
    superblock: Superblock,
    is_forced: bool,
    max_memory: u64,
    segments: Vec<FileRef>,
    side_files: Vec<FileRef>,
    parts: Parts,
}

impl fmt::Debug for Plan<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (end, time) = self.saved();
        f.debug_struct("Plan")
            .field("moment", &self.moment)
            .field("end", &end)
            .field("time", &time)
            .finish_non_exhaustive()
    }
}

impl<'a> Plan<'a> {
    /// Finds the objects that `moment` needs, and checks that they exist. Corruption shows only
    /// when they are read.
    ///
    /// # Errors
    /// [`Error::NoMoment`], [`Error::BeyondEnd`], [`Error::Gap`] or [`Error::NotCovered`] if the
    /// archive does not have `moment`; [`Error::Contested`]; [`Error::Damaged`]; [`Error::Store`];
    /// [`Error::NewerLayout`].
    pub fn new(store: &'a dyn Store, moment: Moment) -> Result<Plan<'a>> {
        Plan::resolve(store, None, moment)
    }

    /// Like [`Plan::new`], on the given timeline instead of the current one.
    ///
    /// # Errors
    /// As [`Plan::new`]; [`Error::NoSuchTimeline`].
    pub fn on_timeline(store: &'a dyn Store, timeline: u32, moment: Moment) -> Result<Plan<'a>> {
        Plan::resolve(store, Some(timeline), moment)
    }

    fn resolve(store: &'a dyn Store, timeline: Option<u32>, moment: Moment) -> Result<Plan<'a>> {
        let catalog = Catalog::load(Client::new(store))?;
        let target = restore_target::resolve(&catalog, timeline, moment)?;
        let Contents { segments, side_files, replaced, .. } = target.manifest.contents.clone();
        let (segments, side_files) = match target.cut {
            Some(_) => (target.manifest.contents.segments_since_previous(), [replaced, side_files].concat()),
            None => (segments, side_files),
        };
        let parts = Parts::list_complete(catalog.client(), segments.iter().chain(&side_files))?;
        Ok(Plan {
            catalog,
            moment,
            has_state: false,
            superblock: target.manifest.contents.superblock,
            target,
            is_forced: false,
            max_memory: DEFAULT_MEMORY,
            segments,
            side_files,
            parts,
        })
    }

    /// Restores a plain log for the state onto which the application will replay it.
    ///
    /// The log then has all records that this state lacks, from as many earlier restore points as
    /// that takes, and a checkpoint from before the state was copied. Its replay may repeat records
    /// that the state includes, and skips none. A log that keeps a checkpoint cannot be restored
    /// without this call. An application that uses `Wal::replay_after` needs it whenever the log
    /// has released records since the state was copied.
    ///
    /// ```no_run
    /// use seawall_archive::{Directory, Moment, Plan, StateAge};
    ///
    /// fn main() -> Result<(), Box<dyn std::error::Error>> {
    ///     let store = Directory::open("/mnt/backup/log")?;
    ///     let age = StateAge::Backup("/mnt/backup/nightly".into());
    ///     Plan::new(&store, Moment::Latest)?.for_state(&age)?.restore("/var/lib/log", |_| {})?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::State`] if the archive cannot supply those records, or if the state has records
    /// that the restored log would lack; [`Error::Log`] if the backup cannot be read;
    /// [`Error::Damaged`]; [`Error::Store`]. A log of groups without Raft is refused only by
    /// [`Plan::restore`], because that takes reading its records.
    pub fn for_state(mut self, age: &StateAge) -> Result<Self> {
        let fit = state_age::fit(&self.catalog, &self.target, &self.segments, age)?;
        self.parts.replace(Parts::list_complete(self.client(), fit.earlier.iter())?);
        self.segments = [fit.earlier, self.segments].concat();
        self.superblock.checkpoint = fit.checkpoint;
        self.superblock.version = self.superblock.version.max(fit.version);
        self.has_state = true;
        Ok(self)
    }

    /// Whether the restore would fail with [`Error::NeedsStateAge`].
    #[must_use]
    pub fn needs_state_age(&self) -> bool {
        self.target.keeps_checkpoint && !self.has_state
    }

    fn client(&self) -> Client<'a> {
        self.catalog.client()
    }

    /// Restores even a state that is not consistent, instead of failing with
    /// [`Error::SplitsBatch`] or [`Error::MissingSnapshots`]. [`Restored`] says what is wrong.
    #[must_use]
    pub fn force(mut self) -> Self {
        self.is_forced = true;
        self
    }

    /// Limits the memory for the objects that are being downloaded. The default is 64 MiB.
    ///
    /// An object takes up to 16 MiB while it is decoded, and one is always read, even if it exceeds
    /// the limit. A higher limit allows more parallel reads from a distant bucket.
    #[must_use]
    pub fn max_memory(mut self, bytes: u64) -> Self {
        self.max_memory = bytes;
        self
    }

    /// The restore point that is read, with the log's end and the time: the requested one, or the
    /// next one after it. Records after the requested moment are left out.
    #[must_use]
    pub fn saved(&self) -> (Lsn, SystemTime) {
        self.target.manifest.point.summary()
    }

    /// The timeline of the restore point that is read ([`Plan::saved`]).
    #[must_use]
    pub fn timeline(&self) -> u32 {
        self.target.manifest.point.id.timeline
    }

    /// Where the archive ends: the end of the latest restore point, and the last time at which the
    /// log is known to have ended there.
    #[must_use]
    pub fn archive_end(&self) -> (Lsn, SystemTime) {
        (self.target.latest.end, self.target.latest.until().to_time())
    }

    /// Whether the archived log is a `RaftLog`. `None` if the release that saved the restore point
    /// did not record that.
    #[must_use]
    pub fn is_raft(&self) -> Option<bool> {
        self.target.manifest.is_raft
    }

    /// An upper bound on the number of segments to restore.
    #[must_use]
    pub fn segments(&self) -> usize {
        self.segments.len()
    }

    /// An upper bound on the number of bytes to write.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.segments.iter().chain(&self.side_files).fold(0, |sum, file| sum.saturating_add(file.len))
    }

    /// Runs the restore, calling `progress` as data arrives.
    ///
    /// # Errors
    /// As [`restore`].
    pub fn restore(&self, dir: impl AsRef<Path>, progress: impl FnMut(Progress)) -> Result<Restored> {
        self.restore_on(Options::new().disk(dir.as_ref())?, progress)
    }

    /// Like [`Plan::restore`], into a directory on any file system.
    ///
    /// # Errors
    /// As [`restore`].
    pub fn restore_on(&self, disk: Arc<dyn Disk>, mut progress: impl FnMut(Progress)) -> Result<Restored> {
        if self.needs_state_age() {
            return Err(Error::NeedsStateAge);
        }
        let archived = self.superblock;
        // Dropping `copy` before its `finish` removes everything that was written.
        let mut copy = UnfinishedBackup::begin(Arc::clone(&disk), archived)?;
        let mut directories: BTreeMap<&str, Arc<dyn Disk>> = BTreeMap::new();
        // Tools recognize a Raft log by its snapshot directory, so it must exist even if it is
        // empty.
        let of_raft = (self.is_raft() == Some(true)).then_some("snapshots");
        for name in self.side_files.iter().filter_map(FileRef::directory).chain(of_raft) {
            if !directories.contains_key(name) {
                directories.insert(name, copy.subdir(name)?);
            }
        }
        let place =
            |file: &FileRef| &**file.directory().and_then(|name| directories.get(name)).unwrap_or(&disk);
        let files: Vec<_> =
            self.segments.iter().chain(&self.side_files).map(|file| (file, place(file))).collect();
        let total = self.bytes();
        self.download(&files, &mut |done| progress(Progress { done: done.min(total), total }))?;
        for directory in directories.values() {
            directory.sync().map_err(Error::io("sync", directory.path()))?;
        }
        let log = truncate_restored_log::apply(&*disk, &self.segments, self.target.cut)?;
        let ids = || log.segments.iter().chain(&log.split).filter_map(FileRef::segment_id);
        let end = log.end.unwrap_or(archived.durable);
        let superblock = Superblock {
            oldest: ids().next().unwrap_or(archived.oldest),
            newest: ids().next_back(),
            durable: end,
            ..archived
        };
        let restored = Restored {
            end: superblock.durable,
            segments: ids().count(),
            bytes: total,
            may_split_batch: self.check_batches(&log)?,
            missing_snapshots: self.check_snapshots(&*disk, &log)?,
        };
        if self.has_state {
            // A manifest does not show groups without Raft, but those cannot take a checkpoint.
            if !self.target.keeps_checkpoint && scan_groups(&*disk, &log)?.has_groups() {
                return Err(StateProblem::HasGroups.into());
            }
            // A segment that was corrupt when it was archived may stop the replay.
            if log.segments.iter().any(|segment| segment.stored_len() > segment.len)
                && let Some(corrupt) = seawall::inspect::damage_under(&disk, &superblock)?.first()
            {
                let ends = self.catalog.points().iter().map(|point| point.end);
                let before = ends.filter(|end| *end <= corrupt.lsns.start).max().unwrap_or(Lsn::ZERO);
                return Err(StateProblem::Gap { before, after: corrupt.lsns.end }.into());
            }
        } else {
            // The mark keeps Raft members from voting until they have caught up. Every kind of log
            // is marked, so safety does not depend on knowing the kind.
            seawall::LostData::set(&*disk)?;
        }
        local_archiver_state::write_origin(
            &*copy.subdir(local_archiver_state::DIRECTORY)?,
            &self.origin(log, superblock),
        )?;
        copy.set_superblock(superblock);
        copy.finish()?;
        Ok(restored)
    }

    /// Describes the restored log as a restore point. The log's first archiver uses it as the
    /// predecessor of the new timeline's first restore point.
    fn origin(&self, log: Truncated, superblock: Superblock) -> Manifest {
        let source = &self.target.manifest;
        let end = superblock.durable;
        let time = match self.target.cut {
            Some(Cut::Time { second, .. }) => second,
            Some(Cut::Lsn(_)) => source.point.first_write.unwrap_or_default(),
            None => source.point.time,
        };
        let parent = Parent { point: source.point.id, fork: log.fork.unwrap_or(end), end };
        let id = PointId { timeline: 1, epoch: 1, run: 0 };
        let side_files = self.side_files.clone();
        let segments = log.segments;
        Manifest {
            point: Point {
                id,
                end,
                first_write: None,
                time,
                until_ms: time.to_millis(),
                translation: Default::default(),
                ..source.point
            },
            lineage: Lineage { parent: Some(parent), ..Lineage::default() },
            tail: None,
            contents: Contents {
                superblock,
                segments,
                side_files,
                replaced: Vec::new(),
                snapshot_list: None,
                released: Vec::new(),
            },
            ..*source
        }
    }

    /// Writes and syncs the files. `progress` gets the number of bytes so far.
    fn download(&self, files: &[(&FileRef, &dyn Disk)], progress: &mut dyn FnMut(u64)) -> Result<()> {
        let mut download =
            Download::of(self.client(), &self.parts, files.iter().map(|(file, _)| *file), self.max_memory)?;
        let mut done = 0;
        for (file, directory) in files {
            let output = Output::create(*directory, file)?;
            let mut reached = 0;
            download.read(file, |offset, bytes| {
                reached = file.len.min(offset + bytes.len() as u64).max(reached);
                output.write(offset, bytes).inspect(|()| progress(done + reached))
            })?;
            output.finish()?;
            done += file.len;
        }
        Ok(())
    }

    /// Refuses a log that may end inside a batch, unless it is forced. Returns whether it may.
    fn check_batches(&self, log: &Truncated) -> Result<bool> {
        let (Some(block), Some(end)) = (&log.divided_block, log.fork) else { return Ok(false) };
        let boundaries = BatchBoundaries::read(self.client(), self.target.manifest.point.id)?;
        let batch = match boundaries.map_or(Boundary::Unknown, |boundaries| boundaries.at(end)) {
            Boundary::BetweenBatches => return Ok(false),
            Boundary::Inside(batch) => batch,
            // A block holds whole batches.
            Boundary::Unknown => block.clone(),
        };
        if self.is_forced {
            return Ok(true);
        }
        let oldest = log.segments.iter().chain(&log.split).next();
        let first_record = oldest.map(|oldest| oldest.first_lsn().plus(BLOCK_HEADER as u64));
        let before = Some(batch.start).filter(|start| Some(*start) > first_record);
        Err(Error::SplitsBatch { before, after: batch.end })
    }

    /// Refuses a log whose Raft groups lack snapshots. Returns the number of such groups.
    fn check_snapshots(&self, disk: &dyn Disk, log: &Truncated) -> Result<usize> {
        if self.is_raft() != Some(true) {
            return Ok(0);
        }
        match scan_groups(disk, log)?.lacking_snapshots(&self.side_files) {
            groups if groups.is_empty() || self.is_forced => Ok(groups.len()),
            groups => Err(Error::MissingSnapshots { groups }),
        }
    }
}

fn scan_groups(disk: &dyn Disk, log: &Truncated) -> Result<GroupScan> {
    let mut scan = GroupScan::default();
    for segment in log.segments.iter().chain(&log.split) {
        let path = disk.path_of(segment.name());
        let file = disk.open(segment.name(), Access::Read).map_err(Error::io("open", &path))?;
        scan.add_segment(segment, |offset, bytes| {
            read_exact_at(&*file, bytes, offset).map_err(Error::io("read", &path))
        })?;
    }
    Ok(scan)
}

/// A file that is being restored.
struct Output {
    file: Arc<dyn File>,
    path: std::path::PathBuf,
    len: u64,
}

impl Output {
    fn create(directory: &dyn Disk, file: &FileRef) -> Result<Output> {
        let name = file.name();
        let path = directory.path_of(file.name());
        // An interrupted restore may have left a file of this name.
        match directory.remove(name) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(Error::io("remove", &path)(e)),
            _ => {}
        }
        Ok(Output {
            file: directory.create(name).map_err(Error::io("create", &path))?,
            path,
            len: file.stored_len(),
        })
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        write_all_at(&*self.file, bytes, offset).map_err(Error::io("write", &self.path))
    }

    fn finish(self) -> Result<()> {
        // The last part may extend past this restore point's length of the file.
        self.file.set_len(self.len).map_err(Error::io("truncate", &self.path))?;
        self.file.sync_all().map_err(Error::io("fsync", &self.path))
    }
}
