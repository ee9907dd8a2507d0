//! [`Repairing`]: a locked log whose files have been saved for an undo. It carries out the steps of
//! a plan, and only a value of this type can.
//!
//! A crash between two steps leaves a log that a new plan continues with, or that the undo
//! restores.

use std::sync::Arc;

use super::diagnosis::{Diagnosis, Only};
use super::new_segments::{Mode, NewSegments};
use super::offline::OfflineLog;
use super::repaired::{Repaired, Saved};
use super::salvage::Salvage;
use super::space::{SpaceNeeded, size_of_copy};
use super::undo_dir::{
    Layer, Selection, UNFINISHED_LOSS, copy, copy_to_undo_dir, create_empty, files_of, size_of_copies,
};
use super::{Choice, Plan, replica_files};
use crate::error::{Error, RepairProblem, Result};
use crate::format::segment::parse_file_name;
use crate::format::superblock::{FILE_NAME, Superblock};
use crate::format::{TEMPORARY, UNDO, VERSION};
use crate::io::{Access, Dirs, Disk, Side, names, sync_names, write_all_at};
use crate::lsn::SegmentId;
use crate::wal::recovery::{History, restore_blocks};
use crate::wal::segment::{FoundSuperblock, SegmentReader, SuperblockFile};

#[derive(Debug)]
pub(crate) struct Repairing<'a> {
    diagnosis: &'a Diagnosis,
    dirs: Dirs,
    log: OfflineLog,
    undo_dir: Arc<dyn Disk>,
    done: Repaired,
    /// The first segment of the log before the repair, if the superblock says so.
    oldest_before: Option<SegmentId>,
    has_superblock: bool,
}

impl Diagnosis {
    /// The lock that [`Diagnosis::locked`] has taken.
    pub(crate) fn lock(&mut self) -> Result<OfflineLog> {
        // Without the lock, a writer may have changed the log since it was examined.
        let path = self.real_disk().path().to_owned();
        self.take_lock().ok_or(Error::Repair { path, problem: RepairProblem::Changed })
    }

    /// Whether a host of `seawall-replica` has run on the log.
    pub(crate) fn is_of_host(&self) -> Result<bool> {
        Ok(replica_files::directory(self.real_disk())?.is_some())
    }

    /// Saves all files for an undo, except the `untouched` ones.
    pub(crate) fn save(
        &self,
        log: OfflineLog,
        undo_dir: Option<&Arc<dyn Disk>>,
        untouched: &[String],
        layers: &[Layer],
    ) -> Result<Repairing<'_>> {
        let disk = self.real_disk();
        let dirs = Dirs::of(disk);
        let has_superblock = !self.is_superblock_lost();
        let mut oldest_before = None;
        if has_superblock {
            oldest_before = Some(SuperblockFile::read(disk)?.oldest);
            SuperblockFile::write_to_primary(&dirs)?;
        }
        if dirs.pair().is_some() {
            // The plan was made as if the blocks that a failover saved were in their segments.
            restore_blocks(disk, &self.superblock())?;
        }
        let untouched = self.left_alone(untouched);
        let selection = Selection {
            untouched: &untouched,
            corrupt: &self.corrupt_files(),
            rebuilds_superblock: !has_superblock,
        };
        let (undo_dir, copied) = copy_to_undo_dir(disk, undo_dir, self.superblock().uuid, selection, layers)?;
        // An earlier process may have left directory entries unsynced.
        sync_names(&**disk)?;
        let done = Repaired { undo_dir: Some(undo_dir.path().to_owned()), copied, ..Repaired::nothing() };
        Ok(Repairing { diagnosis: self, dirs, log, undo_dir, done, oldest_before, has_superblock })
    }

    /// Those of the `untouched` files that the steps neither change nor discard.
    fn left_alone<'a>(&self, untouched: &'a [String]) -> Vec<&'a str> {
        let is_left = |name: &&str| match parse_file_name(name) {
            Some((id, _)) => id >= self.superblock().oldest && !self.overlay().changes(name),
            None => true,
        };
        untouched.iter().map(String::as_str).filter(is_left).collect()
    }

    /// The space that [`Diagnosis::save`] needs.
    pub(crate) fn size_of_copies(&self, untouched: &[String], layers: &[Layer]) -> Result<u64> {
        size_of_copies(self.real_disk(), &self.left_alone(untouched), layers)
    }

    /// The space that [`Repairing::restore_files`] needs for the files of backups.
    pub(crate) fn size_of_restored_files(&self) -> Result<u64> {
        let mut added = 0;
        let mut peak = 0;
        for (name, source) in self.overlay().substitutes() {
            added += size_of_copy(&source.disk, &source.name)?;
            peak = added.max(peak);
            added = added.saturating_sub(size_of_copy(self.real_disk(), name)?);
        }
        Ok(peak)
    }

    /// Segments that are only laid out, to learn their size.
    pub(crate) fn measured_segments(&self) -> Result<NewSegments> {
        Ok(NewSegments::new(Arc::clone(self.real_disk()), Mode::Measure, self.superblock(), self.layout()?))
    }

    /// Fails unless the space is free.
    pub(crate) fn check_space(&self, needed: SpaceNeeded, undo_dir: Option<&Arc<dyn Disk>>) -> Result<()> {
        needed.check(self.real_disk(), undo_dir)
    }

    /// The files of a higher layer, for a repair that leaves them all untouched.
    pub(crate) fn files_of(&self, layer: &Layer) -> Result<Vec<String>> {
        files_of(self.real_disk(), layer)
    }

    /// The intact, sealed segments with a valid footer, up to the first corruption. They are never
    /// written again, and only a rewrite removes them.
    pub(crate) fn untouched_files(&self) -> Result<Vec<String>> {
        let view = self.view()?;
        let is_intact =
            |segment: &&SegmentReader| !self.problems_left().iter().any(|c| c.file == segment.path());
        let sealed = view.segments().split_last().map_or(&[][..], |(_, sealed)| sealed);
        let mut kept: Vec<_> = sealed.iter().filter(is_intact).collect();
        let only_edits = matches!(self.request().only, Some(Only::DropGroups | Only::Copies));
        if !only_edits && !self.problems_left().is_empty() {
            // A truncation rewrites the last segment that it keeps.
            kept = sealed.iter().take_while(is_intact).collect();
            kept.truncate(self.chain()?.segments.iter().skip(1).take_while(|next| !next.follows_gap).count());
            kept.pop();
        }
        Ok(kept.into_iter().filter(|it| it.has_whole_footer()).map(|it| it.file_name().to_owned()).collect())
    }

    /// The names of the files that are the log's, even if they no longer look like it.
    fn corrupt_files(&self) -> Vec<&str> {
        let problems = self.problems().iter().chain(self.problems_left());
        let named = problems.filter_map(|c| c.file.file_name()?.to_str());
        let replaced = self.overlay().patches().keys().chain(self.overlay().substitutes().keys());
        named.chain(replaced.map(String::as_str)).collect()
    }
}

/// The file [`UNFINISHED_LOSS`] in an undo directory.
pub(crate) struct UnfinishedLoss(Arc<dyn Disk>);

impl UnfinishedLoss {
    pub(crate) fn finish(self) -> Result<()> {
        self.0.remove(UNFINISHED_LOSS).map_err(Error::at("remove", self.0.path_of(UNFINISHED_LOSS)))
    }
}

impl Repairing<'_> {
    /// Durably records that a replica is about to lose acknowledged data, so that a repeated repair
    /// can still warn of it.
    pub(crate) fn begin_loss(&self) -> Result<UnfinishedLoss> {
        create_empty(&self.undo_dir, UNFINISHED_LOSS)?;
        Ok(UnfinishedLoss(Arc::clone(&self.undo_dir)))
    }

    /// Durably records that the log is about to use some LSNs, indexes or offsets again.
    pub(crate) fn mark_rewound(&self) -> Result<()> {
        History::mark_rewound_if_tracked(&*self.dirs.at(Side::Primary))
    }

    /// Durably records for a host that its replicas are about to lose acknowledged records.
    pub(crate) fn mark_host(&self) -> Result<()> {
        replica_files::mark_host(self.dirs.disk())
    }

    /// Durably records for the next open of a Raft log that any group may lose acknowledged data.
    pub(crate) fn mark_all_groups(&self) -> Result<()> {
        replica_files::mark_all_groups(self.dirs.disk())
    }

    /// Writes the overlay's files and patches.
    pub(crate) fn restore_files(&mut self) -> Result<()> {
        let disk = self.dirs.disk();
        let overlay = self.diagnosis.overlay();
        for (name, source) in overlay.substitutes() {
            let temporary = format!("{name}{UNDO}{TEMPORARY}");
            copy(&source.disk, disk, &source.name, &temporary)?;
            // The old file may be on the standby, or have been shrunk.
            for old in names(&**disk)?.iter().filter(|old| parse_file_name(old) == parse_file_name(name)) {
                disk.remove(old).map_err(Error::at("remove", disk.path_of(old)))?;
            }
            disk.rename(&temporary, name).map_err(Error::at("rename", disk.path_of(&temporary)))?;
        }
        sync_names(&**disk)?;
        for (name, patches) in overlay.patches() {
            let path = disk.path_of(name);
            let file = disk.open(name, Access::ReadWrite).map_err(Error::at("open", &path))?;
            for patch in patches {
                write_all_at(&*file, &patch.bytes, patch.offset).map_err(Error::at("write", &path))?;
            }
            file.sync_data().map_err(Error::at("fdatasync", &path))?;
        }
        Ok(())
    }

    /// Writes the planned superblock, if it differs from the log's.
    fn write_superblock(&mut self) -> Result<()> {
        let planned = self.diagnosis.superblock();
        if self.oldest_before == Some(planned.oldest) {
            return Ok(());
        }
        self.update_superblock(|sb| Superblock { oldest: planned.oldest, newest: planned.newest, ..sb })?;
        self.done.written = Some(FILE_NAME.to_owned());
        self.remove_files_before(planned.oldest)
    }

    fn update_superblock(&mut self, change: impl FnOnce(Superblock) -> Superblock) -> Result<()> {
        if !std::mem::replace(&mut self.has_superblock, true) {
            return create_superblock(&self.dirs, change(self.diagnosis.superblock()));
        }
        update_superblock(&self.dirs, |sb| *sb = change(*sb))
    }

    /// Removes the segments that the superblock no longer includes. A corrupt file must not be
    /// recycled. Files that the log had released before are left to it.
    fn remove_files_before(&mut self, oldest: SegmentId) -> Result<()> {
        let disk = self.dirs.disk();
        let first = self.oldest_before.unwrap_or(self.diagnosis.superblock().oldest);
        for name in names(&**disk)? {
            let is_old = parse_file_name(&name).is_some_and(|(id, _)| (first..oldest).contains(&id));
            let is_ours = self.done.copied.contains(&name) || self.diagnosis.overlay().changes(&name);
            if is_old && is_ours {
                disk.remove(&name).map_err(Error::at("remove", disk.path_of(&name)))?;
                self.done.removed.push(name);
            }
        }
        sync_names(&**disk)
    }

    /// Writes the planned superblock, and discards the records that `salvage` does not keep.
    pub(crate) fn salvage(&mut self, salvage: Option<&Salvage>) -> Result<()> {
        match salvage.map(Salvage::cut) {
            Some(None) => {
                let mut nothing = self.new_segments()?;
                nothing.finish()?;
                self.replace_all_segments(nothing)
            }
            Some(Some(cut)) if !cut.is_empty() => self.write_superblock().and_then(|()| self.cut()),
            _ => self.write_superblock(),
        }
    }

    fn cut(&mut self) -> Result<()> {
        let plan = Plan::of(self.dirs.disk(), Choice::Cut)?;
        self.done.removed.extend(plan.files_to_remove());
        self.done.footers = plan.footers_to_rebuild();
        self.done.written = plan.change()?.or(self.done.written.take());
        Ok(())
    }

    pub(crate) fn new_segments(&self) -> Result<NewSegments> {
        let primary = self.dirs.at(Side::Primary);
        Ok(NewSegments::new(primary, Mode::Write, self.diagnosis.superblock(), self.diagnosis.layout()?))
    }

    /// Makes the log consist of these segments, which must be finished.
    pub(crate) fn replace_all_segments(&mut self, segments: NewSegments) -> Result<()> {
        let oldest = segments.recorded_in(self.diagnosis.superblock()).oldest;
        segments.install(|segments| self.update_superblock(|sb| segments.recorded_in(sb)))?;
        self.remove_files_before(oldest)
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        self.dirs.disk()
    }

    /// The log, still locked, and the result so far.
    pub(crate) fn finish(self) -> (OfflineLog, Saved) {
        (self.log, Saved::new(self.dirs.disk(), self.undo_dir, self.done))
    }
}

/// A crash halfway leaves the superblock as corrupt as before, so the log is still refused.
pub(super) fn create_superblock(dirs: &Dirs, superblock: Superblock) -> Result<()> {
    let pair = dirs.pair();
    let version = if pair.is_some() { superblock.version.max(VERSION) } else { superblock.version };
    let mut made = SuperblockFile::create(dirs, Superblock { version, ..superblock })?;
    pair.map_or(Ok(()), |pair| made.join(&pair.at(Side::Primary), &pair.at(Side::Standby)))
}

pub(super) fn update_superblock(dirs: &Dirs, change: impl FnOnce(&mut Superblock)) -> Result<()> {
    match SuperblockFile::find(dirs, Access::ReadWrite)? {
        FoundSuperblock::Some(mut file) => {
            file.settle()?;
            file.update(change)
        }
        FoundSuperblock::Damaged(c) => Err(c.into()),
        FoundSuperblock::None => {
            Err(Error::io("open", dirs.disk().path_of(FILE_NAME), std::io::ErrorKind::NotFound.into()))
        }
    }
}
