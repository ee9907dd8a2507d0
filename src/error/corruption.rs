//! Damage to what was durable, and the evidence that it was.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::shell::quoted;
use crate::lsn::{Lsn, SegmentId, StreamRange};

/// Damage to bytes that are proven to have been durable.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Corruption {
    /// The damaged file. If a segment is missing: the file that names it. If a file of a higher layer is missing:
    /// that file.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::path"))]
    pub file: PathBuf,
    /// Offset of the first byte that does not verify, or of the name of what is missing.
    pub offset: u64,
    /// The LSNs that may be affected; the empty range at zero if the file is not one of the log's own.
    pub lsns: Range<Lsn>,
    /// What is wrong there.
    pub reason: CorruptionReason,
    /// The evidence that this was durable.
    pub witness: Option<Witness>,
    /// The streams and sequence numbers affected, as far as surviving headers tell.
    pub hit: Vec<StreamRange>,
    /// The missing segment, if its number is known.
    pub missing: Option<SegmentId>,
    /// Whether the file is not one of the log's own.
    #[cfg_attr(feature = "serde", serde(skip))]
    beside: bool,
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
        }
    }

    /// A segment named by this file is missing.
    pub(crate) fn missing_segment(id: SegmentId, named_by: impl AsRef<Path>, offset: u64, lsn: Lsn) -> Self {
        let reason = CorruptionReason::MissingSegment;
        Corruption { missing: Some(id), ..Corruption::new(named_by, offset, lsn..lsn, reason) }
    }

    pub(crate) fn witnessed(mut self, witness: Option<Witness>) -> Self {
        self.witness = witness;
        self
    }

    pub(crate) fn hitting(mut self, hit: Vec<StreamRange>) -> Self {
        self.hit = hit;
        self
    }

    /// Whether the file lies beside the log and is not one of its own.
    pub(crate) fn is_beside_the_log(&self) -> bool {
        self.beside
    }

    /// The file is not one of the log's own: a record names it, it has no addresses, and a repair of the log leaves
    /// it alone.
    #[cfg_attr(not(any(feature = "raft-protobuf", feature = "raft-prost-only")), allow(dead_code))] // for a layer above
    pub(crate) fn beside_the_log(file: impl AsRef<Path>, offset: u64, reason: CorruptionReason) -> Self {
        Corruption { beside: true, ..Corruption::new(file, offset, Range::default(), reason) }
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}: ", self.file.display(), self.offset)?;
        match self.missing {
            Some(id) => write!(f, "segment {id}, which it names, is missing")?,
            None => write!(f, "{}", self.reason)?,
        }
        if !self.beside {
            write!(f, " (LSN {} to {})", self.lsns.start, self.lsns.end)?;
        }
        if let Some(witness) = &self.witness {
            write!(f, "; it was durable: {witness}")?;
        }
        for (n, hit) in self.hit.iter().take(8).enumerate() {
            let lead = if n == 0 { "; it affects" } else { "," };
            write!(f, "{lead} stream {} [{}..={}]", hit.stream, hit.first, hit.last)?;
        }
        if self.hit.len() > 8 {
            write!(f, " and {} more streams", self.hit.len() - 8)?;
        }
        write!(
            f,
            ". Nothing was changed: keep the directory as it is, and restore this node from a replica or a backup"
        )?;
        if let Some(dir) = self.file.parent().filter(|_| !self.beside) {
            write!(f, "; without either, `seawall report {}` shows what can be kept", quoted(dir))?;
        }
        Ok(())
    }
}

/// What does not verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum CorruptionReason {
    /// Both slots of the superblock.
    Superblock,
    /// The first page of a segment file, which starts its generation.
    GenerationPage,
    /// The header of a segment.
    SegmentHeader,
    /// The header of a block.
    BlockHeader,
    /// A block's chain to the one before it.
    BlockChain,
    /// The header of a record.
    RecordHeader,
    /// The payload of a record.
    Payload,
    /// Padding that is not zero.
    Padding,
    /// A footer, or the summary in it.
    Footer,
    /// A segment that this file says must exist does not: [`Corruption::missing`] is its number, if known.
    MissingSegment,
    /// Two segments claim the same addresses, or neighbours disagree about where one ends.
    SegmentChain,
    /// The log ends before an address that is proven durable.
    MissingTail,
    /// A file is shorter than its contents require.
    ShortFile,
    /// The content of a higher layer contradicts itself.
    Content,
    /// A file that a record refers to is not there.
    MissingFile,
}

impl fmt::Display for CorruptionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CorruptionReason::Superblock => "neither slot of the superblock verifies",
            CorruptionReason::GenerationPage => "the first page of the segment does not verify",
            CorruptionReason::SegmentHeader => "the segment header does not verify",
            CorruptionReason::BlockHeader => "a block header does not verify",
            CorruptionReason::BlockChain => "a block does not follow from the one before it",
            CorruptionReason::RecordHeader => "a record header does not verify",
            CorruptionReason::Payload => "a payload does not match its checksum",
            CorruptionReason::Padding => "padding is not zero",
            CorruptionReason::Footer => "the footer does not verify, or contradicts what follows",
            CorruptionReason::MissingSegment => "a segment that must be there is missing",
            CorruptionReason::SegmentChain => "the segments contradict each other",
            CorruptionReason::MissingTail => "the log ends too early",
            CorruptionReason::ShortFile => "the file is too short",
            CorruptionReason::Content => "the content contradicts itself",
            CorruptionReason::MissingFile => "the file is missing",
        })
    }
}

/// The evidence that an address was durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Witness {
    /// Its source.
    pub source: WitnessSource,
    /// Everything below this address was on the device.
    pub durable: Lsn,
}

impl Witness {
    /// The other one, if there is one and this one does not prove more.
    pub(crate) fn better(self, other: Option<Self>) -> Self {
        other.filter(|other| other.durable >= self.durable).unwrap_or(self)
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.source {
            WitnessSource::Block(lsn) => write!(f, "the block at LSN {lsn}")?,
            WitnessSource::Footer => f.write_str("a segment's footer, or the room made for one,")?,
            WitnessSource::Successor => f.write_str("the header of the next segment")?,
            WitnessSource::Superblock => f.write_str("the superblock")?,
        }
        write!(f, " says that everything below {} was", self.durable)
    }
}

/// Source of the evidence that an address was durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum WitnessSource {
    /// A later block, at this address.
    Block(Lsn),
    /// The footer of the segment or of the one before it, or the length that its file got for a footer.
    Footer,
    /// The header of the following segment.
    Successor,
    /// The superblock.
    Superblock,
}
