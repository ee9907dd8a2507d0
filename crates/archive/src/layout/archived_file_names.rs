//! The names under which a log's files are archived.
//!
//! A restored log can reuse a file name for different bytes, so a *key* adds the segment's salt or
//! the snapshot's checksum. A key and an offset therefore determine a byte for ever, whichever
//! timeline uploads it.

use seawall::format::DATA_START;
use seawall::format::segment::{parse_file_name, shrink_count};
use seawall::{Lsn, SegmentId};

use super::identity_and_claims::MAX_NUMBER;

/// The prefix of segment files.
pub(crate) const SEGMENTS: &str = "segments/";
/// The prefix of side files: the snapshots of Raft groups.
pub(crate) const SIDE_FILES: &str = "files/";

/// The first `len` bytes of an archived file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileRef {
    pub(crate) key: String,
    pub(crate) len: u64,
}

/// Whether a component of a key is safe to use as a file name. Manifests decide where a restore
/// writes, and come from outside the process.
fn is_plain(name: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    name.bytes().all(is_allowed) && name.starts_with(|c: char| c.is_ascii_alphanumeric())
}

/// The file name within a key.
pub(crate) fn file_name(key: &str) -> &str {
    let name = key.rsplit_once('/').map_or(key, |(_, name)| name);
    name.rsplit_once('.').map_or(name, |(file, _)| file)
}

impl FileRef {
    pub(crate) fn segment(name: &str, salt: u64, len: u64) -> FileRef {
        FileRef { key: format!("{SEGMENTS}{name}.{salt:016x}"), len }
    }

    /// The copy of a corrupt segment, whose file is `len_with_footer` long. It has a key of its
    /// own, because the same segment has other bytes in another timeline's log.
    pub(crate) fn salvaged(&self, timeline: u32, len_with_footer: u64) -> FileRef {
        FileRef { key: format!("{}-{timeline}-{len_with_footer}", self.key), len: self.len }
    }

    /// The number of bytes to store and to restore. For a [salvaged](FileRef::salvaged) segment
    /// that includes the footer, without which the log would not open.
    pub(crate) fn stored_len(&self) -> u64 {
        let suffix = self.key.rsplit_once('.').and_then(|(_, suffix)| suffix.rsplit_once('-'));
        let with_footer = suffix.and_then(|(_, len)| len.parse().ok()).filter(|len| *len < 1 << 48);
        with_footer.unwrap_or(0).max(self.len)
    }

    pub(crate) fn side_file(directory: &str, name: &str, checksum: u32, len: u64) -> FileRef {
        FileRef { key: format!("{SIDE_FILES}{directory}/{name}.{checksum:08x}"), len }
    }

    /// Parses `key length`, without checking the key.
    fn parse(line: &str) -> Option<FileRef> {
        let (key, len) = line.split_once(' ')?;
        Some(FileRef { key: key.to_owned(), len: len.parse().ok().filter(|len| *len < 1 << 48)? })
    }

    /// Parses the `key length` of a segment.
    pub(crate) fn parse_segment(line: &str) -> Option<FileRef> {
        let file = FileRef::parse(line)?;
        let (id, first) = parse_file_name(file.name())?;
        let in_range = id.get() < MAX_NUMBER && first.get() < MAX_NUMBER && file.len >= DATA_START;
        (file.key.strip_prefix(SEGMENTS).is_some_and(is_plain) && in_range).then_some(file)
    }

    /// Parses the `key length` of a side file.
    pub(crate) fn parse_side_file(line: &str) -> Option<FileRef> {
        let file = FileRef::parse(line)?;
        let (directory, name) = file.key.strip_prefix(SIDE_FILES)?.split_once('/')?;
        (is_plain(directory) && is_plain(name)).then_some(file)
    }

    pub(crate) fn name(&self) -> &str {
        file_name(&self.key)
    }

    /// The subdirectory of the log that holds this snapshot file. `None` for a segment.
    pub(crate) fn directory(&self) -> Option<&str> {
        Some(self.key.strip_prefix(SIDE_FILES)?.split_once('/')?.0)
    }

    pub(crate) fn segment_id(&self) -> Option<SegmentId> {
        parse_file_name(self.name()).map(|(id, _)| id)
    }

    /// Whether this is a segment that was written again without its dead records.
    pub(crate) fn is_shrunk(&self) -> bool {
        shrink_count(self.name()) > 0
    }

    /// The first LSN of a segment.
    pub(crate) fn first_lsn(&self) -> Lsn {
        parse_file_name(self.name()).map_or(Lsn::ZERO, |(_, first)| first)
    }

    /// The LSN at which this prefix of a segment ends.
    pub(crate) fn end_lsn(&self) -> Lsn {
        self.first_lsn().plus(self.len.saturating_sub(DATA_START))
    }
}
