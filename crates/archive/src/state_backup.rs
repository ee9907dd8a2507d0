//! [`StateBackup`]: what a directory that `Wal::backup` wrote says about the state in it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use seawall::LogView;
use seawall::Lsn;
use seawall::format::segment::Generation;
use seawall::format::superblock::{self, Checkpoint, Superblock};
use seawall::format::{DATA_START, PAGE};
use seawall::io::{Access, Disk, open_directory, read_exact_at};

use crate::error::{Error, Result, StateProblem};
use crate::layout::archived_file_names::FileRef;
use crate::segment_walk::{Found, walk, walk_archived};
use crate::store::Client;

/// The file that a backup has until it is opened as a log. After that, its checkpoint may be newer
/// than its state.
const UNOPENED: &str = "rewound";

pub(crate) struct StateBackup {
    disk: Arc<dyn Disk>,
    /// It has the checkpoint from before the state was copied.
    pub(crate) superblock: Superblock,
    segments: Vec<FileRef>,
    /// The newest record that the state may include. The backup's end would not do: it counts
    /// marker blocks, which a restore may leave out.
    pub(crate) last_record: Option<Lsn>,
}

/// Identifies a record, even after crash recovery or a restore has moved it to another segment.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint {
    lsn: Lsn,
    time: u32,
    checksum: u32,
}

impl Fingerprint {
    fn within(range: &Range<Lsn>, found: Found<'_>) -> Option<Fingerprint> {
        match found {
            Found::Record(record) if range.contains(&record.lsn) => {
                Some(Fingerprint { lsn: record.lsn, time: record.time, checksum: record.header.payload_crc })
            }
            _ => None,
        }
    }
}

impl StateBackup {
    pub(crate) fn read(dir: &Path) -> Result<StateBackup> {
        let disk = open_directory(dir)?;
        let names = disk.list().map_err(Error::io("list", dir))?;
        if ![UNOPENED, superblock::FILE_NAME].iter().all(|name| names.iter().any(|found| found == name)) {
            return Err(not_a_backup(&*disk));
        }
        let view = LogView::open_on(&disk)?;
        let mut segments = Vec::new();
        for segment in view.segments() {
            let page = read_page(&*disk, segment.file_name(), 0)?;
            let generation = Generation::decode(&page).map_err(|_| not_a_backup(&*disk))?;
            let len = segment.end_lsn().distance_from(segment.first_lsn()).unwrap_or(0);
            segments.push(FileRef::segment(segment.file_name(), generation.salt, DATA_START + len));
        }
        // Both slots of a backup's superblock have the same content.
        let superblock = match Superblock::decode(&read_page(&*disk, superblock::FILE_NAME, 0)?) {
            Ok(superblock) => superblock,
            Err(_) => Superblock::decode(&read_page(&*disk, superblock::FILE_NAME, PAGE as u64)?)
                .map_err(|_| not_a_backup(&*disk))?,
        };
        // Records that the checkpoint covers may be corrupt, its own included.
        let mut newest_first = view.segments().iter().rev();
        let last_head = newest_first.find_map(|segment| segment.salvage().flatten().last());
        let mut last_record = last_head.map(|head| head.lsn);
        if let Some(Checkpoint::At { lsn, .. }) = superblock.checkpoint {
            last_record = last_record.max(Some(lsn));
        }
        Ok(StateBackup { disk, superblock, segments, last_record })
    }

    pub(crate) fn first_lsn(&self) -> Lsn {
        self.segments.first().map_or(self.superblock.durable, FileRef::first_lsn)
    }

    /// Whether the backup has the same records below `limit` as the `archived` segments, where the
    /// two overlap.
    pub(crate) fn agrees_with(&self, client: Client<'_>, archived: &[FileRef], limit: Lsn) -> Result<bool> {
        // A segment that both have proves all records up to its shorter copy's end. Usually that is
        // the whole backup, and nothing is downloaded.
        let own: BTreeMap<&str, &FileRef> = self.segments.iter().map(|file| (file.name(), file)).collect();
        let mut proven = self.first_lsn();
        for file in archived {
            // The key of a corrupt segment's copy has a suffix.
            if let Some(same) = own.get(file.name())
                && file.key.starts_with(&same.key)
            {
                proven = file.end_lsn().min(same.end_lsn());
            }
        }
        for (position, file) in archived.iter().enumerate() {
            let end = archived.get(position + 1).map_or(file.end_lsn(), FileRef::first_lsn);
            let range = proven.max(file.first_lsn())..end.min(limit);
            if range.is_empty() {
                continue;
            }
            let mut records = Vec::new();
            walk_archived(client, file, None, |found| records.extend(Fingerprint::within(&range, found)))?;
            if records != self.records_in(&range)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn records_in(&self, range: &Range<Lsn>) -> Result<Vec<Fingerprint>> {
        let mut records = Vec::new();
        for segment in &self.segments {
            if segment.end_lsn() <= range.start || range.end <= segment.first_lsn() {
                continue;
            }
            let path = self.disk.path_of(segment.name());
            let file = self.disk.open(segment.name(), Access::Read).map_err(Error::io("open", &path))?;
            let read = |offset, bytes: &mut [u8]| {
                read_exact_at(&*file, bytes, offset).map_err(Error::io("read", &path))
            };
            walk(segment, None, read, |found| records.extend(Fingerprint::within(range, found)))?;
        }
        Ok(records)
    }
}

fn not_a_backup(disk: &dyn Disk) -> Error {
    StateProblem::NotABackup { dir: disk.path().to_owned() }.into()
}

fn read_page(disk: &dyn Disk, name: &str, offset: u64) -> Result<[u8; PAGE]> {
    let mut page = [0; PAGE];
    let read = disk.open(name, Access::Read).and_then(|file| read_exact_at(&*file, &mut page, offset));
    read.map_err(Error::io("read", disk.path_of(name)))?;
    Ok(page)
}
