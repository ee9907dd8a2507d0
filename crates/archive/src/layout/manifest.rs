//! Manifests: the files that make up a restore point.
//!
//! A manifest depends on no other. It also names the files that were needed since the previous
//! restore point, so only a restore for an older state of the application reads a second
//! manifest.

use std::collections::BTreeSet;

use seawall::Lsn;
use seawall::format::segment::{Generation, Predecessor, SegmentHeader};
use seawall::format::superblock::Superblock;
use seawall::format::{DATA_START, PAGE, crc32, trim_zeros};

use super::archived_file_names::FileRef;
use super::envelope::{self, LAYOUT, Lines, NEWEST, WITH_CHECKPOINT, WITH_SHRINKING};
use super::identity_and_claims::MAX_NUMBER;
use super::restore_point::{Point, PointId};
use crate::error::Result;
use crate::time::Seconds;

/// The files of a restore point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) superblock: Superblock,
    /// The log's segments, oldest first.
    pub(crate) segments: Vec<FileRef>,
    /// The snapshots that the log refers to.
    pub(crate) side_files: Vec<FileRef>,
    /// Snapshots that were replaced since the previous restore point.
    pub(crate) replaced: Vec<FileRef>,
    /// Segments that were released since the previous restore point, and the originals of those
    /// that were shrunk, oldest first.
    pub(crate) released: Vec<FileRef>,
    /// The [list](super::snapshot_list) that stores `side_files` and `replaced`, if the manifest
    /// does not. It is no file of the log.
    pub(crate) snapshot_list: Option<FileRef>,
}

/// A restore point's last block that has records. Crash recovery may move it to another file, so it
/// is recognized by its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tail {
    pub(crate) start: Lsn,
    pub(crate) end: Lsn,
    pub(crate) fingerprint: u32,
    /// The digest of the restore point's very last block, which may be an empty block (a durability
    /// marker) after the block at `start`.
    pub(crate) last_digest: u32,
}

/// Where a timeline branched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parent {
    pub(crate) point: PointId,
    /// Both timelines have the same records below this LSN.
    pub(crate) fork: Lsn,
    /// Where the new timeline's own blocks can begin: `fork` plus padding.
    pub(crate) end: Lsn,
}

/// The origin of a timeline, and what its writer has seen of other timelines. Every manifest
/// repeats this, so it outlives the expiry of older objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The time at which the timeline began.
    pub(crate) started: Seconds,
    pub(crate) parent: Option<Parent>,
    /// The writer found another copy of the log writing to its previous timeline.
    pub(crate) is_split: bool,
    /// The highest timeline that appeared while this timeline's writer held its lease (see
    /// [`Point::lease`]).
    pub(crate) seen_while_alive: u32,
    /// The highest timeline that appeared while this timeline's writer was stopped, or had let its
    /// lease run out.
    pub(crate) seen_on_return: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) point: Point,
    /// The archive's identity; 0 if it had none yet.
    pub(crate) archive: u128,
    /// Whether the log is a `RaftLog`, if that is known.
    pub(crate) is_raft: Option<bool>,
    pub(crate) lineage: Lineage,
    pub(crate) tail: Option<Tail>,
    pub(crate) contents: Contents,
}

impl Contents {
    /// The snapshot list, as long as its snapshots are unknown. A list is never empty.
    pub(crate) fn unread_list(&self) -> Option<&FileRef> {
        if self.side_files.is_empty() && self.replaced.is_empty() {
            self.snapshot_list.as_ref()
        } else {
            None
        }
    }

    /// The files that the restore point itself needs.
    pub(crate) fn current(&self) -> impl Iterator<Item = &FileRef> + Clone {
        self.segments.iter().chain(&self.side_files)
    }

    /// The additional files that are needed to restore a state between the previous restore point
    /// and this one.
    pub(crate) fn earlier(&self) -> impl Iterator<Item = &FileRef> + Clone {
        self.released.iter().chain(&self.replaced)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &FileRef> + Clone {
        self.current().chain(self.earlier())
    }

    /// Fills in the files that `previous` had and this restore point no longer has. Returns
    /// `false`, and changes nothing, if records between the two are missing. `first_pages` reads
    /// the beginning of the oldest segment.
    pub(crate) fn link_to(
        &mut self,
        previous: Option<&Contents>,
        first_pages: impl FnOnce(&FileRef) -> Result<Vec<u8>>,
    ) -> Result<bool> {
        let Some(first) = self.segments.first() else { return Ok(true) };
        let before = previous.map_or(&[][..], |previous| &previous.segments);
        let mut released: Vec<FileRef> =
            before.iter().filter(|segment| segment.first_lsn() < first.first_lsn()).cloned().collect();
        // Compare by first LSN, not by key: crash recovery may have replaced the segment's file,
        // but the replacement begins at the same LSN.
        let is_known = before.iter().any(|segment| segment.first_lsn() == first.first_lsn());
        if !is_known && first.first_lsn() > Lsn::ZERO {
            let (Some(last), Some(expected)) = (released.last_mut(), predecessor_in(&first_pages(first)?))
            else {
                return Ok(false);
            };
            let len = expected.end.distance_from(last.first_lsn());
            match len.filter(|_| last.segment_id() == Some(expected.id) && expected.end <= last.end_lsn()) {
                Some(len) => last.len = DATA_START + len,
                None => return Ok(false),
            }
        }
        let Some(originals) = self.originals_in(before) else { return Ok(false) };
        self.released = [released, originals].concat();
        // A restored log may have reused a name; the later file counts.
        let mut names: BTreeSet<String> =
            self.side_files.iter().chain(&self.replaced).map(|file| file.name().to_owned()).collect();
        let earlier = previous.into_iter().flat_map(|previous| &previous.side_files);
        self.replaced.extend(earlier.filter(|file| names.insert(file.name().to_owned())).cloned());
        Ok(true)
    }

    /// The files in `before` that shrunk segments have replaced, because those lack entries that
    /// the states in between still had. `None` if one is missing, or may be incomplete.
    fn originals_in(&self, before: &[FileRef]) -> Option<Vec<FileRef>> {
        let mut originals = Vec::new();
        for shrunk in self.segments.iter().filter(|segment| segment.is_shrunk()) {
            let at = before.binary_search_by_key(&shrunk.segment_id(), FileRef::segment_id).ok()?;
            let original = before.get(at).filter(|_| at + 1 < before.len())?;
            if original.name() != shrunk.name() {
                originals.push(original.clone());
            }
        }
        Some(originals)
    }

    /// The segments of the states between the previous restore point and this one, oldest first.
    pub(crate) fn segments_since_previous(&self) -> Vec<FileRef> {
        let mut segments = [&self.released[..], &self.segments].concat();
        // The sort is stable, so an original stays in front of the segment that has replaced it.
        segments.sort_by_key(FileRef::segment_id);
        segments.dedup_by_key(|segment| segment.segment_id());
        segments
    }

    /// Computes [`Point::file_set`] for a log that ends at `end`.
    pub(crate) fn file_set(&self, end: Lsn) -> u32 {
        let mut normalized = self.clone();
        if let Some(last) = normalized.segments.last_mut() {
            last.len = end.get().wrapping_sub(last.len);
        }
        crc32(normalized.encode_files().as_bytes())
    }

    fn encode_files(&self) -> String {
        let mut lists = vec![("segment", self.segments.as_slice())];
        if self.snapshot_list.is_some() {
            lists.push(("list", self.snapshot_list.as_slice()));
        } else {
            lists.push(("beside", &self.side_files));
            lists.push(("earlier", &self.replaced));
        }
        lists.push(("released", &self.released));
        let lines = lists.into_iter().flat_map(|(word, files)| files.iter().map(move |file| (word, file)));
        lines.map(|(word, file)| format!("{word} {} {}\n", file.key, file.len)).collect()
    }

    fn encode(&self) -> String {
        let page = self.superblock.encode();
        let digits = trim_zeros(&page).iter().flat_map(|byte| [byte >> 4, byte & 15]);
        let hex: String = digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect();
        format!("superblock {hex}\n{}", self.encode_files())
    }

    /// Parses the superblock and the file lists.
    pub(super) fn parse(lines: &mut Lines<'_>) -> Option<Contents> {
        let mut page = [0; PAGE];
        for (byte, digits) in page.iter_mut().zip(lines.take("superblock")?.as_bytes().chunks(2)) {
            *byte = u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
        }
        let mut files = |word: &str, parse: fn(&str) -> Option<FileRef>| -> Option<Vec<FileRef>> {
            std::iter::from_fn(|| lines.take(word)).map(parse).collect()
        };
        let segments = files("segment", FileRef::parse_segment)?;
        let mut lists = files("list", FileRef::parse_side_file)?;
        let contents = Contents {
            superblock: Superblock::decode(&page).ok()?,
            segments,
            side_files: files("beside", FileRef::parse_side_file)?,
            replaced: files("earlier", FileRef::parse_side_file)?,
            released: files("released", FileRef::parse_segment)?,
            snapshot_list: lists.pop(),
        };
        if !lists.is_empty() || contents.snapshot_list.as_ref() != contents.unread_list() {
            return None;
        }
        Some(contents)
    }
}

/// Reads a segment's predecessor from the first two pages of its file.
pub(crate) fn predecessor_in(bytes: &[u8]) -> Option<Predecessor> {
    let (generation, rest) = bytes.split_first_chunk::<PAGE>()?;
    let uuid = Generation::decode(generation).ok()?.uuid;
    SegmentHeader::decode(rest.first_chunk::<PAGE>()?, uuid).ok()?.predecessor
}

impl Manifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Lineage { started, parent, is_split, seen_while_alive, seen_on_return } = self.lineage;
        let kind = match self.is_raft {
            Some(true) => "raft",
            Some(false) => "plain",
            None => "unknown",
        };
        let parent = parent.map(|Parent { point: PointId { timeline, epoch, run }, fork, end }| {
            format!("parent {timeline} {epoch} {run} {} {}\n", fork.get(), end.get())
        });
        let tail = self.tail.map(|Tail { start, end, fingerprint, last_digest }| {
            format!("tail {} {} {fingerprint} {last_digest}\n", start.get(), end.get())
        });
        let layout = match self.contents.superblock.version {
            _ if self.contents.snapshot_list.is_some() => NEWEST,
            seawall::format::WITH_REPLAY_START.. => NEWEST,
            seawall::format::WITH_CHECKPOINT => WITH_CHECKPOINT,
            seawall::format::WITH_SHRINKING => WITH_SHRINKING,
            _ => LAYOUT,
        };
        envelope::encode_as(
            layout,
            &format!(
                "point {}\narchive {:032x}\nkind {kind}\ntimeline {started} {} {seen_while_alive} {seen_on_return}\n{}{}{}",
                self.point.name(),
                self.archive,
                u8::from(is_split),
                parent.unwrap_or_default(),
                tail.unwrap_or_default(),
                self.contents.encode(),
            ),
        )
    }

    /// Decodes the manifest of `point`, without reading its snapshot list. A manifest that was
    /// copied to another name is corrupt.
    pub(crate) fn decode(point: &Point, bytes: &[u8]) -> Result<Manifest> {
        let name = point.name();
        envelope::decode(&name, bytes, LAYOUT, |lines| Manifest::parse(lines).filter(|m| m.point == *point))
    }

    pub(crate) fn parse(lines: &mut Lines<'_>) -> Option<Manifest> {
        let lsn = |raw: u64| (raw < MAX_NUMBER).then_some(Lsn::new(raw));
        let point = Point::parse(lines.take("point")?)?;
        let archive = lines.hex("archive")?;
        let is_raft = match lines.take("kind")? {
            "raft" => Some(true),
            "plain" => Some(false),
            "unknown" => None,
            _ => return None,
        };
        let [started, is_split, alive, returned] = lines.optional("timeline")??;
        let parent = match lines.optional("parent")? {
            Some([timeline, epoch, run, fork, end]) => {
                let point = PointId { timeline: timeline.try_into().ok()?, epoch, run };
                Some(Parent { point, fork: lsn(fork)?, end: lsn(end)? })
            }
            None => None,
        };
        let tail = match lines.optional("tail")? {
            Some([start, end, fingerprint, digest]) => {
                let fingerprint = fingerprint.try_into().ok()?;
                let last_digest = digest.try_into().ok()?;
                Some(Tail { start: lsn(start)?, end: lsn(end)?, fingerprint, last_digest })
            }
            None => None,
        };
        let seen_while_alive = alive.try_into().ok()?;
        let seen_on_return = returned.try_into().ok()?;
        let started = Seconds::new(started);
        let lineage = Lineage { started, parent, is_split: is_split != 0, seen_while_alive, seen_on_return };
        Some(Manifest { point, archive, is_raft, lineage, tail, contents: Contents::parse(lines)? })
    }
}

#[cfg(test)]
mod tests {
    use seawall::LogUuid;

    use super::*;

    #[test]
    fn a_manifest_round_trips_and_every_change_is_detected() {
        let segment = |id: u64| FileRef::segment(&format!("{id:020}-{:016x}.seg", id << 20), id, 8192);
        let manifest = Manifest {
            point: Point::parse("catalog/points/0002-000003-00000004-0-1000-c-5-6-7000-60-00000009").unwrap(),
            archive: 77,
            is_raft: Some(true),
            lineage: Lineage {
                parent: Some(Parent { point: PointId::default(), fork: Lsn::new(8), end: Lsn::new(16) }),
                ..Lineage::default()
            },
            tail: Some(Tail { start: Lsn::ZERO, end: Lsn::new(4096), fingerprint: 1, last_digest: 2 }),
            contents: Contents {
                superblock: Superblock::of_new_log(LogUuid::from_bytes([5; 16])),
                segments: vec![segment(2), segment(3)],
                side_files: vec![FileRef::side_file("snapshots", "a.snap", 9, 100)],
                replaced: vec![FileRef::side_file("snapshots", "b.snap", 9, 0)],
                released: vec![segment(1)],
                snapshot_list: None,
            },
        };
        let bytes = manifest.encode();
        let point = manifest.point;
        assert_eq!(Manifest::decode(&point, &bytes).unwrap(), manifest);
        Manifest::decode(&Point { time: Seconds::new(7), ..point }, &bytes).unwrap_err();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(
                matches!(Manifest::decode(&point, &changed), Err(crate::Error::Damaged { .. })),
                "byte {at}"
            );
            Manifest::decode(&point, &bytes[..at]).unwrap_err();
        }
    }

    #[test]
    fn a_file_cannot_leave_the_restored_directory() {
        for key in ["files/../b.snap.1", "files/snapshots/...1", "files/snapshots/a\\b.1", "files/a/b/c.1"] {
            assert_eq!(FileRef::parse_side_file(&format!("{key} 1")), None, "{key}");
        }
    }
}
