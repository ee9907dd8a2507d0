//! [`Overlay`]: a read-only view of a log's directory as it would be after some changes.
//!
//! Each step of a repair is planned on the result of the earlier ones, and the result is verified
//! by the same code that verifies a real directory. Nothing is written for that.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use crate::error::Result;
use crate::format::segment::parse_file_name;
use crate::format::superblock::{FILE_NAME, Superblock};
use crate::io::patched::{Patch, Patched};
use crate::io::read_only::{ReadDisk, ReadOnly};
use crate::io::{Access, Disk, File};
use crate::wal::recovery::{IntactSegments, Unchained, UnchainedSegment};

/// A file that takes the place of one of the log's segments.
#[derive(Clone, Debug)]
pub(super) struct Substitute {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) name: String,
}

#[derive(Clone, Debug)]
pub(super) struct Overlay {
    disk: Arc<dyn Disk>,
    superblock: Option<Superblock>,
    substitutes: BTreeMap<String, Substitute>,
    patches: BTreeMap<String, Vec<Patch>>,
    /// Shared with the real directory and with clones, until a segment differs.
    intact: IntactSegments,
}

impl Overlay {
    pub(super) fn over(disk: &Arc<dyn Disk>, intact: IntactSegments) -> Overlay {
        let disk = Arc::clone(disk);
        Overlay { disk, superblock: None, substitutes: BTreeMap::new(), patches: BTreeMap::new(), intact }
    }

    pub(super) fn as_disk(&self) -> Arc<dyn Disk> {
        Arc::new(ReadOnly(self.clone()))
    }

    /// The overlay is one directory, even if the log has a standby.
    pub(super) fn set_superblock(&mut self, superblock: Superblock) {
        self.superblock = Some(Superblock { other: None, ..superblock });
    }

    /// Shows `file` under `name`, and hides the other files of that segment.
    pub(super) fn substitute(&mut self, name: &str, file: Substitute) {
        self.patches.retain(|patched, _| parse_file_name(patched) != parse_file_name(name));
        self.substitutes.insert(name.to_owned(), file);
        self.intact = self.intact.without(|other| other == name);
    }

    pub(super) fn patch(&mut self, name: &str, patch: Patch) {
        self.patches.entry(name.to_owned()).or_default().push(patch);
        self.intact = self.intact.without(|other| other == name);
    }

    pub(super) fn intact(&self) -> &IntactSegments {
        &self.intact
    }

    /// The segments, each read on its own.
    pub(super) fn segments(&self, superblock: &Superblock) -> Result<Vec<UnchainedSegment>> {
        Ok(Unchained::read(&self.as_disk(), superblock, &self.intact)?.segments)
    }

    pub(super) fn substitutes(&self) -> &BTreeMap<String, Substitute> {
        &self.substitutes
    }

    pub(super) fn patches(&self) -> &BTreeMap<String, Vec<Patch>> {
        &self.patches
    }

    /// Whether the overlay changes, replaces or hides the real file with this name.
    pub(super) fn changes(&self, name: &str) -> bool {
        let segment = parse_file_name(name);
        self.patches.contains_key(name) || self.substitutes.keys().any(|it| parse_file_name(it) == segment)
    }
}

impl ReadDisk for Overlay {
    fn inner(&self) -> &dyn Disk {
        &*self.disk
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = match (self.superblock, self.substitutes.get(name)) {
            (Some(superblock), _) if name == FILE_NAME => Patched::in_memory(superblock.encode().repeat(2)),
            (_, Some(other)) => other.disk.open(&other.name, Access::Read)?,
            (_, None) => self.disk.open(name, Access::Read)?,
        };
        Ok(match self.patches.get(name) {
            Some(patches) => Patched::over(file, patches.clone()),
            None => file,
        })
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let replaced: BTreeSet<_> =
            self.substitutes.keys().filter_map(|name| parse_file_name(name)).collect();
        let mut names = self.disk.list()?;
        names.retain(|name| parse_file_name(name).is_none_or(|segment| !replaced.contains(&segment)));
        names.extend(self.substitutes.keys().cloned());
        if self.superblock.is_some() && !names.iter().any(|name| name == FILE_NAME) {
            names.push(FILE_NAME.to_owned());
        }
        Ok(names)
    }
}
