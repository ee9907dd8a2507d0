//! Type-checks the items of `seawall::error`.

use std::fmt::{Debug, Display};
use std::ops::Range;
use std::path::PathBuf;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::error {
        Corruption, CorruptionReason, DecodeError, Error, LogUuid, RepairProblem, Result, StandbyProblem,
        Witness, WitnessSource,
    });

    fields!(Corruption {
        file: PathBuf,
        hit: Vec<seawall::StreamRange>,
        lsns: Range<seawall::Lsn>,
        missing: Option<seawall::SegmentId>,
        offset: u64,
        reason: CorruptionReason,
        witness: Option<Witness>,
    });
    bounds!(Corruption: Send, Sync, Unpin);
    implements!(Corruption: Clone, serde::Serialize, Debug, Display);

    variants!(CorruptionReason {
        BlockChain {}, BlockHeader {}, Content {}, Footer {}, GenerationPage {}, MissingFile {},
        MissingSegment {}, MissingTail {}, Padding {}, Payload {}, RecordHeader {}, SegmentChain {},
        SegmentHeader {}, ShortFile {}, Superblock {},
    });
    bounds!(CorruptionReason: Send, Sync, Unpin);
    implements!(CorruptionReason: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug, Display);

    variants!(RepairProblem {
        BrokenChain {}, Changed {}, ChangedSince {}, CopyDamaged {}, DamagedFooter {}, Manifest {},
        NewestSegment {}, NoFooter {}, NoManifest {}, NoSegment {}, NothingLeft {}, OlderSegments {},
        UndoDirInUse {}, UnknownBefore {},
    });
    bounds!(RepairProblem: Send, Sync, Unpin);
    implements!(RepairProblem: Clone, Copy, Eq, PartialEq, std::error::Error, Debug, Display);

    variants!(StandbyProblem {
        AnotherLog {}, FirstMissing {}, InUse {}, Missing {}, OpenedAlone {}, Outdated {},
    });
    bounds!(StandbyProblem: Send, Sync, Unpin);
    implements!(StandbyProblem: Clone, Copy, Eq, PartialEq, Debug);

    fields!(Witness { durable: seawall::Lsn, source: WitnessSource });
    bounds!(Witness: Send, Sync, Unpin);
    implements!(Witness: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug, Display);

    variants!(WitnessSource { Block { 0: seawall::Lsn }, Footer {}, Successor {}, Superblock {} });
    bounds!(WitnessSource: Send, Sync, Unpin);
    implements!(WitnessSource: Clone, Copy, Eq, PartialEq, serde::Serialize, Debug);
}
