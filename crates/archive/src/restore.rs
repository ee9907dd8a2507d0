//! Rebuilds a log directory from an archive.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use seawall::format::superblock::Superblock;
use seawall::io::{Disk, File, write_all_at};
use seawall::{Lsn, Options, UnfinishedBackup};

use crate::catalog::Catalog;
use crate::error::{Error, Result, tolerate_damage};
use crate::layout::archived_file_names::FileRef;
use crate::layout::manifest::{Contents, Lineage, Manifest, Parent};
use crate::layout::parts::{Part, Parts};
use crate::layout::restore_point::{Point, PointId};
use crate::local_archiver_state;
use crate::mutant::Mutant;
use crate::restore_target::{self, Cut, Moment, Target};
use crate::status_and_verify::Progress;
use crate::store::{Client, Store};
use crate::truncate_restored_log::{self, Truncated};

/// Parts are downloaded in parallel, in batches of at most this many parts and about this many
/// bytes.
const BATCH: (usize, u64) = (512, 128 << 20);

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
/// have caught up with what they had acknowledged. See [`Plan::for_node`] for a whole cluster.
///
/// # Errors
/// As [`Plan::new`]; [`Error::Log`] if the directory is not empty or cannot be written. After an
/// error, the directory holds no log.
pub fn restore(store: &dyn Store, dir: impl AsRef<Path>, moment: Moment) -> Result<Restored> {
    Plan::new(store, moment)?.restore(dir, |_| {})
}

/// A restore that has been planned but not run, for dry runs and progress reports.
pub struct Plan<'a> {
    client: Client<'a>,
    moment: Moment,
    target: Target,
    /// The node to restore for, if the whole cluster is being restored.
    node: Option<u64>,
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
        let client = Client::new(store);
        let target = restore_target::resolve(&Catalog::load(client)?, timeline, moment)?;
        let Contents { segments, side_files, replaced, released, .. } = target.manifest.contents.clone();
        let (segments, side_files) = match target.cut {
            Some(_) => ([released, segments].concat(), [replaced, side_files].concat()),
            None => (segments, side_files),
        };
        let files = segments.iter().chain(&side_files);
        let mut parts = Parts::list(client, &files.clone().map(|file| &*file.key).collect::<Vec<_>>())?;
        parts.relist_incomplete(client, files.clone())?;
        files.into_iter().try_for_each(|file| parts.needed_for(file).map(drop))?;
        Ok(Plan { client, moment, target, node: None, segments, side_files, parts })
    }

    /// Restores the log for node `id` of a cluster whose nodes are *all* restored from this plan.
    ///
    /// The log's owner becomes `id`, and the log is not marked as restored, so its members vote at
    /// once. That is safe only if no node of the old cluster ever runs again. Group membership is
    /// not changed.
    #[must_use]
    pub fn for_node(mut self, id: u64) -> Self {
        self.node = Some(id);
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
        let archived = self.target.manifest.contents.superblock;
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
        let superblock = Superblock {
            oldest: ids().next().unwrap_or(archived.oldest),
            newest: ids().next_back(),
            durable: log.end.unwrap_or(archived.durable),
            owner: self.node.or(archived.owner),
            ..archived
        };
        let restored = Restored { end: superblock.durable, segments: ids().count(), bytes: total };
        // Mark the log as restored, which keeps its Raft members from voting until they have caught
        // up. Every kind of log is marked, so safety does not depend on knowing the kind.
        if self.node.is_none() && !Mutant::SkipRestoredMark.is_on() {
            copy.mark_restored()?;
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
        let (source, end) = (&self.target.manifest, superblock.durable);
        let time = match self.target.cut {
            Some(Cut::Time { second, .. }) => second,
            Some(Cut::Lsn(_)) => source.point.first_write.unwrap_or_default(),
            None => source.point.time,
        };
        let parent = Parent { point: source.point.id, fork: log.fork.unwrap_or(end), end };
        let id = PointId { timeline: 1, epoch: 1, run: 0 };
        let (side_files, segments) = (self.side_files.clone(), log.segments);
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
                released: Vec::new(),
            },
            ..*source
        }
    }

    /// Writes and syncs the files. `progress` gets the number of bytes so far.
    fn download(&self, files: &[(&FileRef, &dyn Disk)], progress: &mut dyn FnMut(u64)) -> Result<()> {
        let mut queue = Vec::new();
        for (file, _) in files {
            queue.extend(self.parts.needed_for(file)?.into_iter().map(|part| (&*file.key, part)));
        }
        let mut downloads = Downloads { client: self.client, queue: &queue, ready: Vec::new().into_iter() };
        let mut done = 0;
        for (file, directory) in files {
            let output = Output::create(*directory, file)?;
            let mut is_whole = true;
            for part in self.parts.needed_for(file)? {
                match downloads.next()? {
                    Some(bytes) => output.write(&part, &bytes)?,
                    None => is_whole = false,
                }
                progress(done + part.to.min(file.len));
            }
            if !is_whole {
                // The archiver may have merged or repaired parts since they were listed.
                for part in Parts::list(self.client, &[&file.key])?.needed_for(file)? {
                    output.write(&part, &part.read(self.client, &file.key)?)?;
                }
            }
            output.finish()?;
            done += file.len;
        }
        Ok(())
    }
}

/// Yields the contents of a queue of parts in order, reading ahead in parallel.
struct Downloads<'a> {
    client: Client<'a>,
    queue: &'a [(&'a str, Part)],
    ready: std::vec::IntoIter<Result<Vec<u8>>>,
}

impl Downloads<'_> {
    /// Returns the contents of the next part in the queue, or `None` if that part is missing or
    /// corrupt.
    fn next(&mut self) -> Result<Option<Vec<u8>>> {
        if self.ready.as_slice().is_empty() {
            let mut bytes = 0;
            let fits = |(_, part): &&(&str, Part)| {
                bytes += part.len();
                bytes - part.len() < BATCH.1
            };
            let (batch, rest) = self.queue.split_at(self.queue.iter().take(BATCH.0).take_while(fits).count());
            self.ready = self.fetch(batch)?.into_iter();
            self.queue = rest;
        }
        Ok(self.ready.next().and_then(Result::ok))
    }

    fn fetch(&mut self, batch: &[(&str, Part)]) -> Result<Vec<Result<Vec<u8>>>> {
        loop {
            let client = self.client;
            let fetched = client.map(batch, |(key, part)| tolerate_damage(part.read(client, key)));
            // On a slow link, parallel requests starve each other until they all time out.
            match client.slower() {
                Some(slower) if fetched.is_err() && batch.len() > 1 => self.client = slower,
                _ => return fetched,
            }
        }
    }
}

/// A file that is being restored.
struct Output {
    file: Arc<dyn File>,
    path: std::path::PathBuf,
    len: u64,
}

impl Output {
    fn create(directory: &dyn Disk, file: &FileRef) -> Result<Output> {
        let (name, path) = (file.name(), directory.path_of(file.name()));
        // An interrupted restore may have left a file of this name.
        match directory.remove(name) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(Error::io("remove", &path)(e)),
            _ => {}
        }
        Ok(Output { file: directory.create(name).map_err(Error::io("create", &path))?, path, len: file.len })
    }

    fn write(&self, part: &Part, bytes: &[u8]) -> Result<()> {
        write_all_at(&*self.file, bytes, part.from).map_err(Error::io("write", &self.path))
    }

    fn finish(self) -> Result<()> {
        // The last part may extend past this restore point's length of the file.
        self.file.set_len(self.len).map_err(Error::io("truncate", &self.path))?;
        self.file.sync_all().map_err(Error::io("fsync", &self.path))
    }
}
