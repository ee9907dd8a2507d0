//! Parts: the objects that hold byte ranges of archived files.
//!
//! Manifests name files, not parts. Any set of parts that covers a file is as good as any other, so
//! parts can be merged or uploaded again without touching a manifest.

use std::collections::BTreeMap;

use seawall::format::crc32;

use super::archived_file_names::{FileRef, SEGMENTS, SIDE_FILES};
use super::compression::{compress, decompress};
use crate::error::{CORRUPT, Error, INCOMPLETE, Result};
use crate::store::Client;

/// The most bytes of a file that one compressed part holds.
pub(crate) const MAX_PART: u64 = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Encoding {
    /// The file's bytes, uncompressed. Such parts are read, but no longer written.
    Raw,
    Compressed,
    /// Compressed, and the result of a merge. It is never merged again.
    Merged,
}

/// The name of a part, which gives its range and checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part {
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// The size of the object.
    pub(crate) stored: u64,
    pub(crate) encoding: Encoding,
    checksum: u32,
}

impl Part {
    /// Encodes the bytes at offset `from` of a file.
    pub(crate) fn encode(from: u64, raw: &[u8], encoding: Encoding) -> (Part, Vec<u8>) {
        let bytes = compress(raw);
        let to = from + raw.len() as u64;
        let stored = bytes.len() as u64;
        (Part { from, to, stored, encoding, checksum: crc32(&bytes) }, bytes)
    }

    pub(crate) fn len(&self) -> u64 {
        self.to - self.from
    }

    /// The memory that [`Part::read`] needs at its peak.
    pub(crate) fn memory(&self) -> u64 {
        self.len() + self.len().max(self.stored)
    }

    /// Downloads, checks and decodes the part.
    pub(crate) fn read(&self, client: Client<'_>, key: &str) -> Result<Vec<u8>> {
        let name = self.name(key);
        client.read(&name, |bytes| self.decode(bytes).ok_or_else(|| Error::damaged(&name, CORRUPT)))
    }

    fn decode(&self, bytes: Vec<u8>) -> Option<Vec<u8>> {
        if bytes.len() as u64 != self.stored || crc32(&bytes) != self.checksum {
            return None;
        }
        match self.encoding {
            Encoding::Raw => Some(bytes),
            Encoding::Compressed | Encoding::Merged => decompress(bytes, usize::try_from(self.len()).ok()?),
        }
    }

    pub(crate) fn name(&self, key: &str) -> String {
        let range = format!("{key}/{:012}-{:012}-{:08x}", self.from, self.to, self.checksum);
        match self.encoding {
            Encoding::Raw => range,
            Encoding::Compressed => format!("{range}-{}-c", self.stored),
            Encoding::Merged => format!("{range}-{}-m", self.stored),
        }
    }

    /// Splits an object's name into the file's key and the part.
    fn parse(name: &str) -> Option<(&str, Part)> {
        let (key, part) = name.rsplit_once('/')?;
        let fields: Vec<&str> = part.split('-').collect();
        let [from, to, checksum, rest @ ..] = fields.as_slice() else { return None };
        let from: u64 = from.parse().ok()?;
        let to: u64 = to.parse().ok()?;
        let len = to.checked_sub(from).filter(|len| *len > 0 && to < 1 << 48)?;
        let (stored, encoding) = match rest {
            [] => (len, Encoding::Raw),
            [stored, "c"] if len <= MAX_PART => (stored.parse::<u32>().ok()?.into(), Encoding::Compressed),
            [stored, "m"] if len <= MAX_PART => (stored.parse::<u32>().ok()?.into(), Encoding::Merged),
            _ => return None,
        };
        let part = Part { from, to, stored, encoding, checksum: u32::from_str_radix(checksum, 16).ok()? };
        (part.name(key) == name).then_some((key, part))
    }
}

/// The known parts of some files, by key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parts(BTreeMap<String, Vec<Part>>);

impl Parts {
    /// The first part of a segment, which has the two pages before its blocks.
    pub(crate) fn read_first(client: Client<'_>, segment: &FileRef) -> Result<Vec<u8>> {
        let parts = Parts::list(client, &[&segment.key])?.needed_for(segment)?;
        parts.first().map_or(Ok(Vec::new()), |part| part.read(client, &segment.key))
    }

    /// Lists every part in the archive.
    pub(crate) fn list_all(client: Client<'_>) -> Result<Parts> {
        Parts::list_below(client, &[SEGMENTS.to_owned(), SIDE_FILES.to_owned()])
    }

    /// Lists the parts of these files. Each of them gets an entry, even if it has no parts.
    ///
    /// This makes one request for each file. A listing of their common prefix would grow with the
    /// archive's age instead.
    pub(crate) fn list(client: Client<'_>, keys: &[&str]) -> Result<Parts> {
        let prefixes: Vec<String> = keys.iter().map(|key| format!("{key}/")).collect();
        let mut listed = Parts::list_below(client, &prefixes)?;
        let entry = |key: &&str| listed.0.remove_entry(*key).unwrap_or(((*key).to_owned(), Vec::new()));
        let unique: std::collections::BTreeSet<&str> = keys.iter().copied().collect();
        Ok(Parts(unique.iter().map(entry).collect()))
    }

    /// Lists the parts of these files, and fails unless they are all there.
    pub(crate) fn list_complete<'a>(
        client: Client<'_>,
        files: impl Iterator<Item = &'a FileRef> + Clone,
    ) -> Result<Parts> {
        let mut parts = Parts::list(client, &files.clone().map(|file| &*file.key).collect::<Vec<_>>())?;
        parts.relist_incomplete(client, files.clone())?;
        for file in files {
            parts.needed_for(file)?;
        }
        Ok(parts)
    }

    /// Whether the store has all of these files.
    pub(crate) fn cover<'a>(
        client: Client<'_>,
        mut files: impl Iterator<Item = &'a FileRef> + Clone,
    ) -> Result<bool> {
        let parts = Parts::list(client, &files.clone().map(|file| &*file.key).collect::<Vec<_>>())?;
        Ok(files.all(|file| parts.covers(file)))
    }

    fn list_below(client: Client<'_>, prefixes: &[String]) -> Result<Parts> {
        let mut parts = Parts::default();
        for name in client.map(prefixes, |prefix| client.list(prefix))?.iter().flatten() {
            if let Some((key, part)) = Part::parse(name) {
                parts.insert(key, part);
            }
        }
        Ok(parts)
    }

    /// Lists these files again if they look incomplete: a listing that overlaps with a merge can
    /// miss both the merged part and the parts that it replaces.
    pub(crate) fn relist_incomplete<'a>(
        &mut self,
        client: Client<'_>,
        files: impl Iterator<Item = &'a FileRef>,
    ) -> Result<()> {
        let keys: Vec<&str> = files.filter(|file| !self.covers(file)).map(|file| &*file.key).collect();
        self.replace(Parts::list(client, &keys)?);
        Ok(())
    }

    /// Replaces the known parts of each file in `newer` with those that `newer` lists.
    pub(crate) fn replace(&mut self, newer: Parts) {
        self.0.extend(newer.0);
    }

    pub(crate) fn insert(&mut self, key: &str, part: Part) {
        match self.0.get_mut(key) {
            Some(parts) => parts.push(part),
            None => drop(self.0.insert(key.to_owned(), vec![part])),
        }
    }

    pub(crate) fn remove(&mut self, key: &str, part: Part) {
        if let Some(parts) = self.0.get_mut(key) {
            parts.retain(|other| *other != part);
        }
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&str) -> bool) {
        self.0.retain(|key, _| keep(key));
    }

    pub(crate) fn is_listed(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(crate) fn of(&self, key: &str) -> &[Part] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &[Part])> {
        self.0.iter().map(|(key, parts)| (key.as_str(), parts.as_slice()))
    }

    /// The fewest parts that cover the longest prefix of the file.
    pub(crate) fn chain(&self, key: &str) -> Vec<Part> {
        chain(self.of(key).to_vec())
    }

    /// The length of the prefix that the parts cover.
    pub(crate) fn covered(&self, key: &str) -> u64 {
        self.chain(key).last().map_or(0, |part| part.to)
    }

    pub(crate) fn covers(&self, file: &FileRef) -> bool {
        self.covered(&file.key) >= file.stored_len()
    }

    /// The parts to read for `file`.
    pub(crate) fn needed_for(&self, file: &FileRef) -> Result<Vec<Part>> {
        let mut parts = self.chain(&file.key);
        parts.retain(|part| part.from < file.stored_len());
        let is_complete = parts.last().map_or(0, |part| part.to) >= file.stored_len();
        if is_complete { Ok(parts) } else { Err(incomplete(&file.key)) }
    }
}

pub(crate) fn incomplete(key: &str) -> Error {
    Error::damaged(key, INCOMPLETE)
}

/// Chooses the fewest parts that cover the longest prefix of a file. Parts overlap after a merge,
/// or when an upload whose response was lost is repeated with more data. Where they overlap, they
/// hold the same bytes.
fn chain(mut parts: Vec<Part>) -> Vec<Part> {
    parts.sort_unstable();
    let mut chosen = Vec::new();
    let mut end = 0;
    let mut longest = None::<Part>;
    for part in parts {
        if part.from > end {
            let Some(next) = longest.take() else { break };
            end = next.to;
            chosen.push(next);
        }
        if part.from <= end && part.to > longest.map_or(end, |part| part.to) {
            longest = Some(part);
        }
    }
    chosen.extend(longest);
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_parts_form_a_chain() {
        let (part, _) = Part::encode(8192, b"some bytes", Encoding::Merged);
        assert_eq!(Part::parse(&part.name("segments/a.seg")), Some(("segments/a.seg", part)));
        let parts = |all: &[(u64, u64)]| -> Vec<Part> {
            all.iter().map(|(from, to)| Part { from: *from, to: *to, ..part }).collect()
        };
        assert_eq!(chain(parts(&[(5, 9), (0, 5), (12, 20)])), parts(&[(0, 5), (5, 9)]));
        let overlapping = [(0, 3), (0, 5), (3, 4), (5, 6), (5, 7), (5, 9), (7, 12), (10, 11), (14, 15)];
        assert_eq!(chain(parts(&overlapping)), parts(&[(0, 5), (5, 9), (7, 12)]));
        assert_eq!(chain(parts(&[(1, 2)])), []);
    }
}
