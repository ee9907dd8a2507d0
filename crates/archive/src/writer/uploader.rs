//! Makes sure that the store has every byte of the log's files.
//!
//! Uploading new data and repairing old data are the same operation: fill the holes that the known
//! parts leave. Checking means forgetting the parts that turn out to be missing or corrupt.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use seawall::format::{PAGE, crc32};
use seawall::io::read_exact_at;

use super::holds::Holds;
use crate::error::{Error, Result, tolerate_damage};
use crate::layout::archived_file_names::FileRef;
use crate::layout::parts::{Encoding, MAX_PART, Part, Parts};
use crate::mutant::Mutant;
use crate::store::Client;
use crate::time::Seconds;

/// The minimum, initial and maximum limit on the stored size of a part. The limit adapts to the
/// network's speed: the smallest size uploads within a 30 s timeout at 5 kbit/s.
const PART_SIZE: [u64; 3] = [16 << 10, 1 << 20, MAX_PART];

/// An upload that is faster than this doubles the part size. One that fails more slowly than this
/// is taken to have timed out, and is retried with a smaller part.
const QUICK: Duration = Duration::from_secs(5);

/// When a segment ends in this many small parts, they are uploaded once more, as one part together
/// with the new data. No byte is merged twice.
const MERGE_AFTER: usize = 15;
const SMALL_PART: u64 = 64 << 10;

/// The number of files whose parts each run lists, round-robin, to find missing ones. The oldest
/// and the newest segment are listed in addition.
const LISTED_PER_RUN: usize = 8;

/// The limits of scrubbing (reading parts back to check them): the most parts per run, the base
/// budget of a run in bytes, and a period in seconds. The budget is increased by enough to read all
/// live data once per period.
const SCRUB: (usize, u64, u64) = (4, 64 << 10, 7 * 86_400);

pub(super) struct Uploader {
    /// The parts (uploaded byte ranges) of the files that the log still needs.
    parts: Parts,
    /// The archive keys of snapshots, by file name. They are cached because computing one reads the
    /// file.
    side_files: BTreeMap<String, FileRef>,
    part_size: u64,
    /// The round-robin positions of listing and of scrubbing.
    cursors: (usize, usize),
    /// Bytes that scrubbing may read; negative after a large part.
    scrub_credit: i64,
}

impl Uploader {
    pub(super) fn new() -> Uploader {
        let (parts, side_files) = Default::default();
        Uploader { parts, side_files, part_size: PART_SIZE[1], cursors: (0, 0), scrub_credit: 0 }
    }

    /// Forgets all known parts. `epoch` determines which parts are read back first to check for
    /// corruption, so that short-lived processes do not all read the same parts.
    pub(super) fn reset(&mut self, epoch: u64) {
        self.parts = Parts::default();
        self.cursors.1 = usize::try_from(epoch % (1 << 24)).unwrap_or(0) * SCRUB.0;
    }

    pub(super) fn forget(&mut self, key: &str) {
        if self.parts.is_listed(key) {
            self.parts.retain(|other| other != key);
        }
    }

    /// Whether the last run needed this file.
    pub(super) fn is_live(&self, key: &str) -> bool {
        self.parts.is_listed(key)
    }

    /// Returns the archive keys and lengths of this run's snapshots: the current ones, and those
    /// that were replaced.
    pub(super) fn side_files(&mut self, holds: &Holds) -> Result<(Vec<FileRef>, Vec<FileRef>)> {
        let (directory, current, replaced) =
            holds.with_side_files(|f| Ok((f.directory(), f.names().to_vec(), f.earlier().to_vec())))?;
        let mut known = BTreeMap::new();
        let mut describe = |name: &String| {
            let file = match self.side_files.get(name) {
                Some(file) => file.clone(),
                None => {
                    let len = holds.with_side_files(|files| Ok(files.open(name)?.1))?;
                    // The end of a snapshot holds a checksum over all of it.
                    let end = read_side_file(holds, name, len.saturating_sub(PAGE as u64))?;
                    FileRef::side_file(directory, name, crc32(&end), len)
                }
            };
            known.insert(name.clone(), file.clone());
            Ok(file)
        };
        let current = current.iter().map(&mut describe).collect::<Result<_>>()?;
        let replaced = replaced.iter().map(&mut describe).collect::<Result<_>>()?;
        self.side_files = known;
        Ok((current, replaced))
    }

    /// Lists the parts of the files in `live` that were not listed before, and of some or `all` of
    /// the others. The first `segments` entries of `live` are the segments, oldest first.
    pub(super) fn list(
        &mut self,
        client: Client<'_>,
        live: &[&FileRef],
        segments: usize,
        all: bool,
    ) -> Result<()> {
        let keys: std::collections::BTreeSet<&str> = live.iter().map(|file| &*file.key).collect();
        self.parts.retain(|key| keys.contains(key));
        let start = self.cursors.0 % live.len().max(1);
        self.cursors.0 = start + LISTED_PER_RUN;
        // Always list the oldest segment: a bucket's lifecycle rule removes the oldest objects
        // first.
        let is_due = |at: usize| {
            at == 0 || at + 1 == segments || (at + live.len() - start) % live.len() < LISTED_PER_RUN
        };
        let wanted = |(at, file): &(usize, &&FileRef)| {
            !self.parts.is_listed(&file.key) || ((all || is_due(*at)) && !Mutant::SkipPresenceCheck.is_on())
        };
        let keys: Vec<&str> = live.iter().enumerate().filter(wanted).map(|(_, file)| &*file.key).collect();
        let mut listed = Parts::list(client, &keys)?;
        for key in keys {
            // Do not upload a whole file again because one listing was wrongly empty.
            if let (Some(part), []) = (self.parts.of(key).first(), listed.of(key))
                && client.get(&part.name(key))?.is_some()
            {
                listed.retain(|other| other != key);
            }
        }
        self.parts.replace(listed);
        Ok(())
    }

    /// Reads back some parts, or all of them, and removes those that are corrupt. `elapsed` is the
    /// number of seconds since the last run.
    pub(super) fn scrub(&mut self, client: Client<'_>, elapsed: Seconds, all: bool) -> Result<()> {
        let parts = self.parts.iter().flat_map(|(key, parts)| parts.iter().map(move |part| (key, *part)));
        let parts: Vec<(&str, Part)> = parts.filter(|_| !Mutant::SkipScrub.is_on()).collect();
        let stored: u64 = parts.iter().map(|(_, part)| part.stored).sum();
        let budget = SCRUB.1 + (stored / SCRUB.2).saturating_mul(elapsed.get().min(SCRUB.2));
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        self.scrub_credit = self.scrub_credit.min(0).saturating_add(signed(budget));
        let (start, mut due) = (self.cursors.1 % parts.len().max(1), Vec::new());
        for (key, part) in parts.iter().cycle().skip(start).take(parts.len()) {
            if !all {
                if due.len() == SCRUB.0 || self.scrub_credit <= 0 {
                    break;
                }
                self.scrub_credit -= signed(part.stored);
            }
            due.push(((*key).to_owned(), *part));
        }
        self.cursors.1 = start + due.len();
        let results = client.map(&due, |(key, part)| tolerate_damage(part.read(client, key).map(drop)))?;
        for ((key, part), result) in due.iter().zip(results) {
            if let Some(e) = result.err().filter(|e| !e.is_missing() || !Mutant::SkipPresenceCheck.is_on()) {
                // Remove a corrupt part, because a reader might prefer it to its replacement.
                if !e.is_missing() {
                    client.remove(&part.name(key))?;
                }
                self.parts.remove(key, *part);
            }
        }
        Ok(())
    }

    /// Uploads what the store lacks of a snapshot. Returns the number of bytes stored.
    pub(super) fn side_file(&mut self, client: Client<'_>, holds: &Holds, file: &FileRef) -> Result<u64> {
        if !self.parts.covers(file) {
            holds.with_side_files(|files| Ok(files.verify(file.name())?))?;
        }
        self.fill(client, file, |from| read_side_file(holds, file.name(), from))
    }

    /// Uploads what the store lacks of the oldest segment in `holds`.
    pub(super) fn segment(&mut self, client: Client<'_>, holds: &Holds, file: &FileRef) -> Result<u64> {
        let read = |from| holds.read_segment(from, MAX_PART);
        let small = self.mergeable(file);
        let Some(oldest) = small.last() else { return self.fill(client, file, read) };
        let stored = self.upload(client, &file.key, oldest.from..file.len, Encoding::Merged, read)?;
        for part in small {
            self.parts.remove(&file.key, part);
            client.discard(&part.name(&file.key));
        }
        Ok(stored)
    }

    /// The small parts at the end of a segment that has grown, newest first. Empty if there are
    /// fewer than [`MERGE_AFTER`].
    fn mergeable(&self, file: &FileRef) -> Vec<Part> {
        let mut chain = self.parts.chain(&file.key);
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
    ) -> Result<u64> {
        let mut stored = 0;
        loop {
            let from = self.parts.covered(&file.key);
            if from >= file.len {
                return Ok(stored);
            }
            let later = self.parts.of(&file.key).iter().map(|part| part.from).filter(|start| *start > from);
            let to = later.min().unwrap_or(file.len).min(file.len);
            stored += self.upload(client, &file.key, from..to, Encoding::Compressed, &read)?;
        }
    }

    fn upload(
        &mut self,
        client: Client<'_>,
        key: &str,
        mut range: std::ops::Range<u64>,
        encoding: Encoding,
        read: impl Fn(u64) -> Result<Vec<u8>>,
    ) -> Result<u64> {
        let mut stored = 0;
        while !range.is_empty() {
            let chunk = read(range.start)?;
            let mut rest = prefix(&chunk, range.end - range.start);
            if rest.is_empty() {
                return Err(Error::io("read", key)(io::ErrorKind::UnexpectedEof.into()));
            }
            while !rest.is_empty() {
                let part = self.put_prefix(client, key, range.start, rest, encoding)?;
                rest = rest.split_at(prefix(rest, part.len()).len()).1;
                (range.start, stored) = (part.to, stored + part.stored);
                self.parts.insert(key, part);
            }
        }
        Ok(stored)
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
            let begun = Instant::now();
            let result = client.put(&part.name(key), &bytes);
            let is_quick = begun.elapsed() < QUICK;
            let Err(e) = result else {
                if is_quick && part.stored > self.part_size / 2 {
                    self.part_size = (2 * self.part_size).min(PART_SIZE[2]);
                }
                return Ok(part);
            };
            if part.stored <= 2 * PART_SIZE[0] && self.part_size == PART_SIZE[0]
                || part.stored <= PART_SIZE[0]
            {
                return Err(e);
            }
            self.part_size = (part.stored / 4).max(PART_SIZE[0]);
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

fn read_side_file(holds: &Holds, name: &str, from: u64) -> Result<Vec<u8>> {
    holds.with_side_files(|files| {
        let (file, len) = files.open(name)?;
        let mut bytes = vec![0; usize::try_from(len.saturating_sub(from).min(MAX_PART)).unwrap_or(0)];
        let path = PathBuf::from(files.directory()).join(name);
        read_exact_at(&*file, &mut bytes, from).map_err(Error::io("read", path))?;
        Ok(bytes)
    })
}
