//! The archiver's files in the log's directory.
//!
//! ```text
//! archiver/<archive id>    one record per archive: where it is, and which timeline this log writes
//! archiver/origin          written by a restore: the restore point that this log came from
//! archiver/saved-*         written by the log: how far each store has it
//! ```
//!
//! Losing them loses no data. A log without a record starts a new timeline.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use seawall::format::crc32;
use seawall::format::superblock;
use seawall::io::{Access, Disk, read_exact_at, write_all_at};

use crate::error::{Error, Result, tolerate_damage};
use crate::layout::envelope::{self, LAYOUT, Lines};
use crate::layout::manifest::Manifest;
use crate::time::Seconds;

pub(crate) const DIRECTORY: &str = "archiver";
const ORIGIN: &str = "origin";

/// A log's record of one of its archives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) archive: u128,
    /// A hash of [`Store::location`](crate::Store::location); 0 if there is none.
    pub(crate) location: u64,
    /// Identifies the log's directory, to tell a copy from the original.
    pub(crate) directory: u64,
    pub(crate) timeline: u32,
    /// The epoch of the last claim on a timeline that was made from this directory.
    pub(crate) epoch: u64,
    pub(crate) outage: Outage,
}

/// Time that has passed without a successful run of the archiver. It is stored so that restore
/// points keep ageing while the store is full, even if the process restarts often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outage {
    /// When the outage began: the last time of the latest restore point.
    pub(crate) since: Seconds,
    /// The clock's reading when `elapsed` was last updated.
    pub(crate) clock: Seconds,
    /// The length of the outage, not counting jumps of the clock.
    pub(crate) elapsed: Seconds,
}

pub(crate) fn hash_location(location: Option<&str>) -> u64 {
    location.map_or(0, |location| 1 << 32 | u64::from(crc32(location.as_bytes())))
}

/// Accesses the archiver's state files in one log's directory.
#[derive(Clone, Copy)]
pub(crate) struct State<'a>(&'a dyn Disk);

impl<'a> State<'a> {
    pub(crate) fn of(log: &'a dyn Disk) -> Self {
        State(log)
    }

    pub(crate) fn path_of(self, archive: u128) -> PathBuf {
        self.0.path().join(DIRECTORY).join(format!("{archive:032x}"))
    }

    /// Identifies the log's directory: the superblock's inode number, or else a hash of the
    /// directory's path.
    pub(crate) fn directory_id(self) -> Result<u64> {
        let identity = self.0.open(superblock::FILE_NAME, Access::Read).and_then(|file| file.identity());
        let identity = identity.map_err(Error::io("open", self.0.path_of(superblock::FILE_NAME)))?;
        Ok(identity.unwrap_or_else(|| hash_location(Some(&self.0.path().to_string_lossy()))))
    }

    fn open(self) -> Result<Option<Arc<dyn Disk>>> {
        match self.0.open_dir(DIRECTORY) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some).map_err(Error::io("open", self.0.path().join(DIRECTORY))),
        }
    }

    pub(crate) fn records(self) -> Result<Vec<Record>> {
        let Some(directory) = self.open()? else { return Ok(Vec::new()) };
        let mut records = Vec::new();
        for name in directory.list().map_err(Error::io("list", directory.path()))? {
            if name.len() == 32 {
                records.extend(read(&*directory, &name, parse_record)?);
            }
        }
        Ok(records)
    }

    /// Writes `record` to its file in the log's directory. These files have a fixed size below one
    /// sector, and are overwritten in place, so an update needs no free space.
    pub(crate) fn save(self, record: &Record) -> Result<()> {
        let Record { archive, location, directory, timeline, epoch, outage } = *record;
        let Outage { since, clock, elapsed } = outage;
        let body = format!(
            "archive {archive:032x}\nwriter {location:020} {directory:020} {timeline:010} {epoch:020}\n\
             outage {since:020} {clock:020} {elapsed:020}\n"
        );
        let path = self.0.path().join(DIRECTORY);
        let directory = self.0.subdir(DIRECTORY).map_err(Error::io("create", path))?;
        write(&*directory, &format!("{archive:032x}"), &envelope::encode(&body))
    }

    pub(crate) fn origin(self) -> Result<Option<Manifest>> {
        self.open()?.map_or(Ok(None), |directory| read(&*directory, ORIGIN, Manifest::parse))
    }
}

/// Writes `origin`, the restore point that a restored log came from, into its [`DIRECTORY`].
pub(crate) fn write_origin(directory: &dyn Disk, origin: &Manifest) -> Result<()> {
    write(directory, ORIGIN, &origin.encode())
}

fn parse_record(lines: &mut Lines<'_>) -> Option<Record> {
    let archive = lines.hex("archive")?;
    let [location, directory, timeline, epoch] = lines.optional("writer")??;
    let [since, clock, elapsed] = lines.optional("outage")??.map(Seconds::new);
    let outage = Outage { since, clock, elapsed };
    Some(Record { archive, location, directory, timeline: timeline.try_into().ok()?, epoch, outage })
}

/// Reads and parses one of the archiver's files. A file that a crash has torn counts as missing.
fn read<T>(directory: &dyn Disk, name: &str, parse: fn(&mut Lines<'_>) -> Option<T>) -> Result<Option<T>> {
    let bytes = directory.open(name, Access::Read).and_then(|file| {
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        read_exact_at(&*file, &mut bytes, 0).map(|()| bytes)
    });
    match bytes {
        Ok(bytes) => Ok(tolerate_damage(envelope::decode(name, &bytes, LAYOUT, parse))?.ok()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Error::io("read", directory.path_of(name))(e)),
    }
}

fn write(directory: &dyn Disk, name: &str, bytes: &[u8]) -> Result<()> {
    let write = || {
        let file = match directory.open(name, Access::ReadWrite) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => directory.create(name)?,
            file => file?,
        };
        write_all_at(&*file, bytes, 0)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_all()?;
        directory.sync()
    };
    write().map_err(Error::io("write", directory.path_of(name)))
}
