//! [`Uploader`]: makes sure that the store has every byte of the log's files.
//!
//! Uploading new data and repairing old data are the same operation: fill the holes that the
//! [`Inventory`] shows.
//!
//! A defect in one of the log's files must not cost all other groups their restore points. A
//! corrupt sealed segment is archived as it is, and an unreadable snapshot is left out.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use seawall::format::{PAGE, crc32};
use seawall::io::read_exact_at;

use super::holds::Holds;
use super::inventory::Inventory;
use crate::error::{Error, Result};
use crate::layout::archived_file_names::FileRef;
use crate::layout::manifest::Contents;
use crate::layout::parts::{Encoding, MAX_PART, Part};
use crate::layout::restore_point::PointId;
use crate::layout::snapshot_list::SnapshotList;
use crate::store::Client;

/// The minimum and the initial limit on the stored size of a part. The limit adapts to the
/// network's speed: the smallest size uploads within a 30 s timeout at 5 kbit/s.
const MIN_PART_SIZE: u64 = 16 << 10;
const FIRST_PART_SIZE: u64 = 1 << 20;

/// An upload that is faster than this doubles the part size. One that fails more slowly than this
/// is taken to have timed out, and is retried with a smaller part.
const QUICK: Duration = Duration::from_secs(5);

/// When a file ends in this many small parts, they are uploaded once more, as one part together
/// with the new data. No byte is merged twice.
const MERGE_AFTER: usize = 15;
const SMALL_PART: u64 = 64 << 10;

pub(super) struct Uploader {
    inventory: Inventory,
    /// The archive keys of snapshots, by file name. They are cached because computing one reads the
    /// file.
    side_files: BTreeMap<String, FileRef>,
    /// The copies of the corrupt segments that this session has found, by the segments' keys.
    salvaged: BTreeMap<String, FileRef>,
    snapshot_list: Option<SnapshotList>,
    timeline: u32,
    part_size: u64,
    /// The number of bytes stored since [`Uploader::take_stored`].
    stored: u64,
    /// A defect of the log that has not been reported yet.
    defect: Option<Error>,
}

impl Uploader {
    pub(super) fn new() -> Uploader {
        Uploader {
            inventory: Inventory::default(),
            side_files: BTreeMap::new(),
            salvaged: BTreeMap::new(),
            snapshot_list: None,
            timeline: 0,
            part_size: FIRST_PART_SIZE,
            stored: 0,
            defect: None,
        }
    }

    /// See [`Inventory::begin_session`]. Corrupt segments are read again, in case they have healed.
    pub(super) fn begin_session<'a>(
        &mut self,
        session: PointId,
        archived: impl Iterator<Item = &'a FileRef>,
    ) {
        self.inventory.begin_session(session.epoch, archived);
        self.timeline = session.timeline;
        self.salvaged.clear();
    }

    pub(super) fn inventory(&mut self) -> &mut Inventory {
        &mut self.inventory
    }

    pub(super) fn take_stored(&mut self) -> u64 {
        std::mem::take(&mut self.stored)
    }

    pub(super) fn take_defect(&mut self) -> Option<Error> {
        self.defect.take()
    }

    /// The key and length under which a segment is archived, as far as that is known yet.
    pub(super) fn archived_as(&self, segment: &FileRef) -> FileRef {
        self.salvaged.get(&segment.key).unwrap_or(segment).clone()
    }

    /// Returns `None` instead of an error that concerns only one file of the log, and keeps the
    /// error for the end of the run.
    fn tolerate_defect<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(e) if e.is_defect_of_log() => {
                self.defect = Some(e);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// The archive keys and lengths of those snapshots that can be read, or are among `archived`.
    pub(super) fn describe(
        &mut self,
        holds: &Holds,
        names: &[String],
        archived: &[FileRef],
    ) -> Result<Vec<FileRef>> {
        let mut files = Vec::new();
        for name in names {
            let file = self.side_files.get(name).cloned().map_or_else(|| describe_side_file(holds, name), Ok);
            let file = file.or_else(|e| archived.iter().find(|file| file.name() == name).cloned().ok_or(e));
            files.extend(self.tolerate_defect(file)?);
        }
        Ok(files)
    }

    /// Keeps the keys of these snapshots for the next run.
    pub(super) fn remember<'a>(&mut self, side_files: impl Iterator<Item = &'a FileRef>) {
        self.side_files = side_files.map(|file| (file.name().to_owned(), file.clone())).collect();
    }

    /// Uploads what the store lacks of these snapshots. Returns those that it then has.
    pub(super) fn side_files(
        &mut self,
        client: Client<'_>,
        holds: &Holds,
        files: Vec<FileRef>,
    ) -> Result<Vec<FileRef>> {
        let mut stored = Vec::new();
        for file in files {
            let uploaded = match self.inventory.has(&file) {
                true => Ok(()),
                false => holds
                    .with_side_files(|files| Ok(files.verify(file.name())?))
                    .and_then(|()| self.fill(client, &file, |from| read_side_file(holds, file.name(), from))),
            };
            stored.extend(self.tolerate_defect(uploaded)?.map(|()| file));
        }
        Ok(stored)
    }

    pub(super) fn snapshot_list(&self) -> Option<FileRef> {
        self.snapshot_list.as_ref().map(SnapshotList::file)
    }

    /// Stores the snapshots of a new restore point in a list, if they need one, and returns it.
    pub(super) fn extend_snapshot_list(
        &mut self,
        client: Client<'_>,
        contents: &Contents,
    ) -> Result<Option<FileRef>> {
        self.snapshot_list = SnapshotList::continued(self.snapshot_list.take(), contents);
        self.upload_snapshot_list(client)?;
        Ok(self.snapshot_list())
    }

    /// Uploads what the store lacks of the snapshot list.
    pub(super) fn upload_snapshot_list(&mut self, client: Client<'_>) -> Result<()> {
        let Some(list) = self.snapshot_list.take() else { return Ok(()) };
        let uploaded = self.growing_file(client, &list.file(), |from| Ok(list.bytes_from(from).to_vec()));
        self.snapshot_list = Some(list);
        uploaded
    }

    /// Uploads what the store lacks of `file`, the oldest segment in `holds`. Returns its copy in
    /// the archive.
    pub(super) fn segment(&mut self, client: Client<'_>, holds: &Holds, file: &FileRef) -> Result<FileRef> {
        let mut defect = None;
        if !self.salvaged.contains_key(&file.key) {
            let read = |from| holds.with_segment(|segment| segment.read(from, MAX_PART));
            let e = match self.growing_file(client, file, read) {
                Err(e) if e.is_defect_of_log() => e,
                uploaded => return uploaded.map(|()| file.clone()),
            };
            // Without its footer, a corrupt segment keeps the log from opening.
            let Some(len) = holds.with_segment(|segment| Ok(segment.len_with_footer()))? else {
                return Err(e);
            };
            self.inventory.list(client, &[&file.salvaged(self.timeline, len).key])?;
            self.salvaged.insert(file.key.clone(), file.salvaged(self.timeline, len));
            defect = Some(e);
        }
        let copy = self.archived_as(file);
        if !self.inventory.has(&copy) {
            let len = copy.stored_len();
            let read = |from: u64| {
                holds.with_segment(|segment| segment.read_unverified(from..len.min(from + MAX_PART)))
            };
            self.fill(client, &copy, read).inspect_err(|_| drop(self.salvaged.remove(&file.key)))?;
            self.defect = defect.or(self.defect.take());
        }
        Ok(copy)
    }

    /// Uploads what the store lacks of a segment or a snapshot list, and merges its small parts.
    fn growing_file(
        &mut self,
        client: Client<'_>,
        file: &FileRef,
        read: impl Fn(u64) -> Result<Vec<u8>>,
    ) -> Result<()> {
        let small = self.mergeable(file);
        let Some(oldest) = small.last() else { return self.fill(client, file, read) };
        match self.upload(client, &file.key, oldest.from..file.len, Encoding::Merged, &read) {
            // A merge reads old records again, which the archive has intact.
            Err(e) if e.is_defect_of_log() => return self.fill(client, file, read),
            merged => merged?,
        }
        for part in small {
            self.inventory.remove(&file.key, part);
            client.discard(&part.name(&file.key));
        }
        Ok(())
    }

    /// The small parts at the end of a file that has grown, newest first. Empty if there are
    /// fewer than [`MERGE_AFTER`].
    fn mergeable(&self, file: &FileRef) -> Vec<Part> {
        let mut chain = self.inventory.parts().chain(&file.key);
        let covered = chain.last().map_or(0, |part| part.to);
        // Merge at most `part_size` bytes, so that a merge does not delay new data on a slow
        // network.
        let mut size = 0;
        chain.reverse();
        let is_small = |part: &&Part| {
            size += part.stored;
            part.encoding != Encoding::Merged && part.stored < SMALL_PART && size <= self.part_size
        };
        let count = chain.iter().take_while(is_small).count();
        chain.truncate(if count >= MERGE_AFTER && covered < file.len { count } else { 0 });
        chain
    }

    fn fill(
        &mut self,
        client: Client<'_>,
        file: &FileRef,
        read: impl Fn(u64) -> Result<Vec<u8>>,
    ) -> Result<()> {
        while !self.inventory.has(file) {
            let parts = self.inventory.parts();
            let from = parts.covered(&file.key);
            let later = parts.of(&file.key).iter().map(|part| part.from).filter(|start| *start > from);
            let to = later.fold(file.stored_len(), u64::min);
            self.upload(client, &file.key, from..to, Encoding::Compressed, &read)?;
        }
        Ok(())
    }

    fn upload(
        &mut self,
        client: Client<'_>,
        key: &str,
        mut range: Range<u64>,
        encoding: Encoding,
        read: impl Fn(u64) -> Result<Vec<u8>>,
    ) -> Result<()> {
        while !range.is_empty() {
            let chunk = read(range.start)?;
            let mut rest = prefix(&chunk, range.end - range.start);
            if rest.is_empty() {
                return Err(Error::io("read", key)(io::ErrorKind::UnexpectedEof.into()));
            }
            while !rest.is_empty() {
                let part = self.put_prefix(client, key, range.start, rest, encoding)?;
                rest = rest.split_at(prefix(rest, part.len()).len()).1;
                range.start = part.to;
                self.stored += part.stored;
                self.inventory.insert(key, part);
            }
        }
        Ok(())
    }

    /// Stores as much of `raw` as fits into one part.
    fn put_prefix(
        &mut self,
        client: Client<'_>,
        key: &str,
        from: u64,
        raw: &[u8],
        how: Encoding,
    ) -> Result<Part> {
        // Start with up to 64 times the part size, in case the data compresses well. The loop
        // shortens the input until the result fits.
        let mut raw = prefix(raw, MAX_PART.min(64 * self.part_size));
        loop {
            let (part, bytes) = Part::encode(from, raw, how);
            if part.stored > self.part_size + self.part_size / 8 {
                let pages = part.len() * self.part_size / part.stored / PAGE as u64;
                raw = prefix(raw, pages.max(1) * PAGE as u64);
                continue;
            }
            // A store that does not delete a damaged part may not overwrite it either. A shorter
            // part has another name.
            if self.inventory.is_damaged(key, part) && part.len() > 1 {
                raw = prefix(raw, part.len() / 2);
                continue;
            }
            let begun = Instant::now();
            let result = client.put(&part.name(key), &bytes);
            let is_quick = begun.elapsed() < QUICK;
            let Err(e) = result else {
                if is_quick && part.stored > self.part_size / 2 {
                    self.part_size = (2 * self.part_size).min(MAX_PART);
                }
                return Ok(part);
            };
            if part.stored <= 2 * MIN_PART_SIZE && self.part_size == MIN_PART_SIZE
                || part.stored <= MIN_PART_SIZE
            {
                return Err(e);
            }
            self.part_size = (part.stored / 4).max(MIN_PART_SIZE);
            let timed_out =
                matches!(&e, Error::Store { source, .. } if source.kind() == io::ErrorKind::TimedOut);
            if is_quick && !timed_out {
                return Err(e);
            }
        }
    }
}

fn prefix(bytes: &[u8], len: u64) -> &[u8] {
    usize::try_from(len).ok().and_then(|len| bytes.get(..len)).unwrap_or(bytes)
}

fn describe_side_file(holds: &Holds, name: &str) -> Result<FileRef> {
    let (directory, len) = holds.with_side_files(|files| Ok((files.directory(), files.open(name)?.1)))?;
    // The end of a snapshot holds a checksum over all of it.
    let end = read_side_file(holds, name, len.saturating_sub(PAGE as u64))?;
    Ok(FileRef::side_file(directory, name, crc32(&end), len))
}

fn read_side_file(holds: &Holds, name: &str, from: u64) -> Result<Vec<u8>> {
    holds.with_side_files(|files| {
        let (file, len) = files.open(name)?;
        let mut bytes = vec![0; usize::try_from(len.saturating_sub(from).min(MAX_PART)).unwrap_or(0)];
        let path = PathBuf::from(files.directory()).join(name);
        read_exact_at(&*file, &mut bytes, from).map_err(Error::io("read", path))?;
        Ok(bytes)
    })
}
