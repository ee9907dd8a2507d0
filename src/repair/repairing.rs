//! [`Repairing`]: a locked log whose files have been saved for an undo. It carries out the steps of
//! a plan, and only a value of this type can.
//!
//! A crash between two steps leaves a log that a new plan continues with, or that the undo
//! restores. The [`Marks`] are written after the steps that need space, and before the first one
//! that discards anything.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::diagnosis::{Diagnosis, Only};
use super::discarded_groups::discarded_groups;
use super::new_segments::{Mode, NewSegments};
use super::offline::{OfflineLog, Saved};
use super::repaired::Repaired;
use super::salvage::Salvage;
use super::space::{SpaceNeeded, size_of_copy, usable_space};
use super::undo_dir::{Layer, Selection, copy, files_of, replace, size_of_copies};
use super::{Choice, Plan, replica_files};
use crate::error::{Error, RepairProblem, Result};
use crate::format::PAGE;
use crate::format::segment::parse_file_name;
use crate::format::superblock::{Checkpoint, FILE_NAME, Superblock};
use crate::format::{TEMPORARY, UNDO, VERSION};
use crate::io::{Access, Dirs, Disk, Side, names, sync_names, write_all_at};
use crate::lsn::SegmentId;
use crate::wal::recovery::{History, LostData};
use crate::wal::segment::{FoundSuperblock, SegmentReader, SuperblockFile};

#[derive(Debug)]
pub(crate) struct Repairing<'a> {
    diagnosis: &'a Diagnosis,
    dirs: Dirs,
    saved: Saved,
    changes: Repaired,
    has_superblock: bool,
    /// Those that are not written yet.
    marks: Marks,
    has_changed_log: bool,
}

/// What must be durable before a repair discards anything.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// Any group may lose acknowledged records, and these may be gone afterwards.
    pub(crate) lost_data: Option<BTreeSet<u64>>,
    /// The log will use some LSNs, indexes or offsets again.
    pub(crate) is_rewound: bool,
    /// A repeated repair must warn that a replica has lost acknowledged data.
    pub(crate) has_loss_of_replica: bool,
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

    /// The groups that lie wholly outside the log that the plan keeps. A truncation finds those
    /// after its end by itself.
    pub(crate) fn discarded_groups(&self, salvage: Option<&Salvage>) -> Result<BTreeSet<u64>> {
        if salvage.is_some_and(|salvage| salvage.cut().is_none()) {
            return discarded_groups(self.real_disk(), None);
        }
        discarded_groups(self.real_disk(), Some(&self.view()?))
    }

    /// Saves all files for an undo, except the `untouched` ones.
    pub(crate) fn save(
        &self,
        log: &OfflineLog,
        undo_dir: Option<&Arc<dyn Disk>>,
        untouched: &[String],
        layers: &[Layer],
        marks: Marks,
    ) -> Result<Repairing<'_>> {
        let selection = Selection {
            untouched: &self.left_alone(untouched),
            corrupt: &self.corrupt_files(),
            rebuilds_superblock: self.is_superblock_lost(),
        };
        Ok(Repairing {
            diagnosis: self,
            dirs: Dirs::of(self.real_disk()),
            saved: log.save_files(&self.superblock(), undo_dir, selection, layers)?,
            changes: Repaired::nothing(),
            has_superblock: !self.is_superblock_lost(),
            marks,
            has_changed_log: false,
        })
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

    /// The space that the files of backups need at their peak, or together with a new superblock.
    pub(crate) fn size_of_restored_files(&self) -> Result<u64> {
        let mut added = 0;
        let mut peak = 0;
        for (name, source) in self.overlay().substitutes() {
            added += size_of_copy(&source.disk, &source.name)?;
            peak = added.max(peak);
            added = added.saturating_sub(size_of_copy(self.real_disk(), name)?);
        }
        Ok(peak.max(added + self.growth_of_superblock()?))
    }

    /// The space that a new superblock needs beyond the file that it overwrites.
    pub(crate) fn growth_of_superblock(&self) -> Result<u64> {
        if !self.is_superblock_lost() {
            return Ok(0);
        }
        Ok((2 * PAGE as u64).saturating_sub(size_of_copy(self.real_disk(), FILE_NAME)?))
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

impl Repairing<'_> {
    pub(crate) fn saved(&self) -> &Saved {
        &self.saved
    }

    /// Writes the marks, unless an earlier step has.
    pub(crate) fn write_marks(&mut self) -> Result<()> {
        let marks = std::mem::take(&mut self.marks);
        let primary = self.dirs.at(Side::Primary);
        if let Some(discarded) = marks.lost_data {
            LostData::set_with(&*primary, discarded)?;
        }
        self.has_changed_log = true;
        if marks.has_loss_of_replica {
            self.saved.begin_loss()?;
        }
        if marks.is_rewound {
            History::mark_rewound_if_tracked(&*primary)?;
        }
        Ok(())
    }

    /// Notes that a higher layer is about to add files, which only an undo removes.
    pub(crate) fn expect_new_files(&mut self) {
        self.has_changed_log = true;
    }

    /// Ends a repair that has found the disk full. It needs no undo if it has changed nothing.
    pub(crate) fn abandon(self) {
        if !self.has_changed_log {
            self.saved.abandon();
        }
    }

    /// Writes the overlay's files and patches. The later steps need `reserved` bytes of free space.
    pub(crate) fn restore_files(&mut self, reserved: u64) -> Result<()> {
        let disk = self.dirs.disk();
        let overlay = self.diagnosis.overlay();
        self.has_changed_log |= !overlay.substitutes().is_empty() || !overlay.patches().is_empty();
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
            // A power failure can destroy the sector that is being written, with its intact
            // records. So a patched copy replaces the file, unless there is no space for one.
            let side = match self.dirs.standby() {
                Some(standby) if names(&*standby)?.contains(name) => standby,
                _ => self.dirs.at(Side::Primary),
            };
            let needed = reserved.saturating_add(size_of_copy(disk, name)?);
            if usable_space(&side).is_ok_and(|free| free >= needed) {
                replace(&overlay.as_disk(), &side, name, name)?;
                sync_names(&*side)?;
                continue;
            }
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
        if self.diagnosis.oldest_found() == Some(planned.oldest) {
            return Ok(());
        }
        self.write_marks()?;
        let Superblock { version, oldest, newest, checkpoint, .. } = planned;
        self.update_superblock(|sb| Superblock {
            version: version.max(sb.version),
            oldest,
            newest,
            checkpoint,
            ..sb
        })?;
        self.changes.written = Some(FILE_NAME.to_owned());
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
        let first = self.diagnosis.oldest_found().unwrap_or(self.diagnosis.superblock().oldest);
        for name in names(&**disk)? {
            let is_old = parse_file_name(&name).is_some_and(|(id, _)| (first..oldest).contains(&id));
            let is_ours = self.saved.has_copy_of(&name) || self.diagnosis.overlay().changes(&name);
            if is_old && is_ours {
                disk.remove(&name).map_err(Error::at("remove", disk.path_of(&name)))?;
                self.changes.removed.push(name);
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
        let cut = Plan::of(self.dirs.disk(), Choice::Cut)?.change(|| self.write_marks())?;
        self.changes.removed.extend(cut.removed);
        self.changes.footers = cut.footers;
        self.changes.written = cut.written.or(self.changes.written.take());
        Ok(())
    }

    pub(crate) fn new_segments(&self) -> Result<NewSegments> {
        let primary = self.dirs.at(Side::Primary);
        Ok(NewSegments::new(primary, Mode::Write, self.diagnosis.superblock(), self.diagnosis.layout()?))
    }

    /// Makes the log consist of these segments, which must be finished.
    pub(crate) fn replace_all_segments(&mut self, segments: NewSegments) -> Result<()> {
        let oldest = segments.recorded_in(self.diagnosis.superblock()).oldest;
        self.write_marks()?;
        segments.install(|segments| {
            self.update_superblock(|sb| {
                let mut sb = segments.recorded_in(sb);
                // The loss is accepted, so a replay continues with the records that follow it.
                match sb.checkpoint {
                    Some(Checkpoint::At { lsn, .. }) if lsn < sb.durable => {
                        sb.set_checkpoint(Checkpoint::At { lsn, next: sb.durable });
                    }
                    Some(_) => sb.set_checkpoint(Checkpoint::Lost),
                    None => {}
                }
                sb
            })
        })?;
        self.remove_files_before(oldest)
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        self.dirs.disk()
    }

    /// Ends the repair, while the log must still be locked.
    pub(crate) fn finish(self) -> Result<Repaired> {
        self.saved.finish(self.changes)
    }
}

/// A crash halfway leaves the new superblock, or a log that is still refused.
pub(super) fn create_superblock(dirs: &Dirs, superblock: Superblock) -> Result<()> {
    match dirs.pair() {
        Some(pair) => {
            let version = superblock.version.max(VERSION);
            SuperblockFile::create_in_both(pair, Superblock { version, ..superblock })
        }
        None => SuperblockFile::create(dirs, superblock).map(drop),
    }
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
