//! [`Corruption`]: the location of corrupt data, and the evidence that it had been durable.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::remedy::Remedy;
use super::shell_quoting::quoted;
use crate::lsn::{Lsn, SegmentId, StreamRange};

/// Corruption of data that is proven to have been durable, as opposed to a torn tail.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Corruption {
    /// The corrupt file. For a missing segment, this is the file that refers to it. For a missing
    /// side file of a higher layer, it is the missing file itself.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::path"))]
    pub file: PathBuf,
    /// The offset of the first byte that fails verification, or of the reference to the missing
    /// item.
    pub offset: u64,
    /// The LSNs that may be affected. For a side file (such as a snapshot), this is the empty range
    /// at zero.
    pub lsns: Range<Lsn>,
    /// The check that failed.
    pub reason: CorruptionReason,
    /// The evidence that the data had been durable.
    pub witness: Option<Witness>,
    /// The affected streams and sequence numbers, as far as intact record headers show them.
    pub hit: Vec<StreamRange>,
    /// The missing segment, if its id is known.
    pub missing: Option<SegmentId>,
    /// Whether the file is a side file of a higher layer, rather than a segment or the superblock.
    #[cfg_attr(feature = "serde", serde(skip))]
    beside: bool,
    #[cfg_attr(feature = "serde", serde(skip))]
    missing_superblock: Option<MissingSuperblock>,
    #[cfg_attr(feature = "serde", serde(skip))]
    remedy: Remedy,
}

/// The remaining contents of a directory that has no superblock file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissingSuperblock {
    /// Other files of the log.
    OfLog,
    /// No segment. Only the reserve file (disk space set aside for a full disk) shows that the
    /// directory held a log.
    OnlyReserveLeft,
    /// A backup or a restore that has not finished.
    OfUnfinishedCopy,
}

impl Corruption {
    pub(crate) fn new(
        file: impl AsRef<Path>,
        offset: u64,
        lsns: Range<Lsn>,
        reason: CorruptionReason,
    ) -> Self {
        Corruption {
            file: file.as_ref().to_owned(),
            offset,
            lsns,
            reason,
            witness: None,
            hit: Vec::new(),
            missing: None,
            beside: false,
            missing_superblock: None,
            remedy: Remedy::Backup,
        }
    }

    /// Corruption for a segment that the file `named_by` refers to and that does not exist.
    pub(crate) fn missing_segment(id: SegmentId, named_by: impl AsRef<Path>, offset: u64, lsn: Lsn) -> Self {
        let reason = CorruptionReason::MissingSegment;
        Corruption { missing: Some(id), ..Corruption::new(named_by, offset, lsn..lsn, reason) }
    }

    pub(crate) fn witnessed(mut self, witness: Option<Witness>) -> Self {
        self.witness = witness;
        self
    }

    pub(crate) fn with_missing_superblock(self, missing: MissingSuperblock) -> Self {
        Corruption { missing_superblock: Some(missing), ..self }
    }

    /// Whether the directory holds a backup or a restore that has not finished.
    #[doc(hidden)]
    #[must_use]
    pub fn is_unfinished_copy(&self) -> bool {
        self.missing_superblock == Some(MissingSuperblock::OfUnfinishedCopy)
    }

    /// The message without the advice at its end.
    #[doc(hidden)]
    #[must_use]
    pub fn without_advice(&self) -> impl fmt::Display + '_ {
        WithoutAdvice(self)
    }

    pub(super) fn set_remedy(&mut self, remedy: Remedy) {
        self.remedy = remedy;
    }

    pub(crate) fn hitting(mut self, hit: Vec<StreamRange>) -> Self {
        self.hit = hit;
        self
    }

    /// Whether the file is a side file, such as a snapshot.
    pub(crate) fn is_beside_the_log(&self) -> bool {
        self.beside
    }

    /// Corruption in a side file. A record refers to such a file, but it has no LSNs, and repairing
    /// the log does not touch it.
    #[cfg_attr(not(any(feature = "raft-protobuf", feature = "raft-prost-only")), allow(dead_code))] // for a layer above
    pub(crate) fn in_side_file(file: impl AsRef<Path>, offset: u64, reason: CorruptionReason) -> Self {
        Corruption { beside: true, ..Corruption::new(file, offset, Range::default(), reason) }
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remedy = self.remedy;
        if self.missing_superblock == Some(MissingSuperblock::OnlyReserveLeft)
            && let Some(dir) = self.file.parent()
        {
            return write!(
                f,
                "{} held a log, but its superblock and segments are gone and only the file `reserve` is left. Nothing was \
                 changed. If the log was deleted on purpose, delete `reserve` too, and the next open creates an empty log. \
                 Otherwise keep its standby, if it had one, and {remedy}",
                dir.display()
            );
        }
        if self.is_unfinished_copy()
            && let Some(dir) = self.file.parent()
        {
            return write!(
                f,
                "{} holds an unfinished backup or restore, not a log. Nothing was changed. If it was interrupted, run \
                 it again: that replaces these files",
                dir.display()
            );
        }
        write!(f, "{}", self.without_advice())?;
        let dir = self.file.ancestors().nth(if self.beside { 2 } else { 1 }).unwrap_or(&self.file);
        let dir = quoted(dir);
        if self.reason == CorruptionReason::Tombstone {
            return write!(
                f,
                ". The log still opens, and other entries are not affected: purge the group past this entry, copy the entry \
                 from another replica with `seawall repair {dir}`, or {remedy}"
            );
        }
        write!(
            f,
            ". Nothing was changed: keep the directory as it is, and run `seawall repair {dir}`, or {remedy}"
        )
    }
}

/// The part of a [`Corruption`]'s message that says what is corrupt.
struct WithoutAdvice<'a>(&'a Corruption);

impl fmt::Display for WithoutAdvice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WithoutAdvice(corruption) = self;
        let file = corruption.file.display();
        if corruption.missing_superblock.is_some() {
            return write!(f, "the file {file} is missing");
        }
        let offset = corruption.offset;
        match corruption.missing {
            // The rest of a segment's name is its first LSN, which only that file records.
            Some(id) => write!(
                f,
                "segment {id} is missing: there is no file {:020}-*.seg, which {file} refers to at offset {offset}",
                id.get()
            )?,
            None => write!(f, "{file} at offset {offset}: {}", corruption.reason)?,
        }
        if !corruption.beside {
            write!(f, " (LSN {} to {})", corruption.lsns.start, corruption.lsns.end)?;
        }
        if let Some(witness) = &corruption.witness {
            write!(f, "; it was durable: {witness}")?;
        }
        for (n, hit) in corruption.hit.iter().take(8).enumerate() {
            let lead = if n == 0 { "; it affects" } else { "," };
            write!(f, "{lead} stream {} [{}..={}]", hit.stream, hit.first, hit.last)?;
        }
        if corruption.hit.len() > 8 {
            write!(f, " and {} more streams", corruption.hit.len() - 8)?;
        }
        Ok(())
    }
}

/// The structure or check that failed verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum CorruptionReason {
    /// Both slots of the superblock.
    Superblock,
    /// The first page of a segment file, which starts a generation (one use of a file that may be
    /// recycled).
    GenerationPage,
    /// The header of a segment.
    SegmentHeader,
    /// The header of a block.
    BlockHeader,
    /// The chain checksum that links a block to its predecessor.
    BlockChain,
    /// The header of a record.
    RecordHeader,
    /// The payload of a record.
    Payload,
    /// Padding that is not zero.
    Padding,
    /// A footer, or the summary in it.
    Footer,
    /// A segment that this file refers to is missing. [`Corruption::missing`] is its id, if known.
    MissingSegment,
    /// Two segments claim the same LSNs, or adjacent segments disagree about their boundary.
    SegmentChain,
    /// The log ends before an LSN that is proven durable.
    MissingTail,
    /// A file is shorter than its contents require.
    ShortFile,
    /// The data of a higher layer is inconsistent.
    Content,
    /// A file that a record refers to is missing.
    MissingFile,
    /// The record is a tombstone: the original was unreadable when its segment was freed.
    Tombstone,
}

impl fmt::Display for CorruptionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CorruptionReason::Superblock => "both slots of the superblock are invalid",
            CorruptionReason::GenerationPage => "the first page of the segment is invalid",
            CorruptionReason::SegmentHeader => "the segment header is invalid",
            CorruptionReason::BlockHeader => "a block header is invalid",
            CorruptionReason::BlockChain => "a block does not chain to its predecessor",
            CorruptionReason::RecordHeader => "a record header is invalid",
            CorruptionReason::Payload => "a payload does not match its checksum",
            CorruptionReason::Padding => "padding is not zero",
            CorruptionReason::Footer => "the footer is invalid, or contradicts the next segment",
            CorruptionReason::MissingSegment => "a segment that must be there is missing",
            CorruptionReason::SegmentChain => "the segments contradict each other",
            CorruptionReason::MissingTail => "the log ends too early",
            CorruptionReason::ShortFile => "the file is too short",
            CorruptionReason::Content => "the content contradicts itself",
            CorruptionReason::MissingFile => "the file is missing",
            CorruptionReason::Tombstone => {
                "a tombstone for an entry that was unreadable when its segment was freed"
            }
        })
    }
}

/// Durability evidence: stored proof that the log had been synced up to some LSN. It distinguishes
/// corruption from a torn tail. Unrelated to a Raft witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Witness {
    /// Where the evidence is stored.
    pub source: WitnessSource,
    /// All data below this LSN had been synced.
    pub durable: Lsn,
}

impl Witness {
    /// The stronger of the two pieces of evidence; `other` wins a tie.
    pub(crate) fn better(self, other: Option<Self>) -> Self {
        other.filter(|other| other.durable >= self.durable).unwrap_or(self)
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.source {
            WitnessSource::Block(lsn) => write!(f, "the block at LSN {lsn}")?,
            WitnessSource::Footer => f.write_str("a segment's footer, or a file resized for one,")?,
            WitnessSource::Successor => f.write_str("the header of the next segment")?,
            WitnessSource::Superblock => f.write_str("the superblock")?,
        }
        write!(f, " says that everything below {} was", self.durable)
    }
}

/// The place where durability evidence ([`Witness`]) is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum WitnessSource {
    /// A later block, at this LSN.
    Block(Lsn),
    /// The footer of the segment that holds the data or of the previous segment, or a file length
    /// that was set for a footer.
    Footer,
    /// The header of the following segment.
    Successor,
    /// The superblock.
    Superblock,
}
