//! The recovery report: the state in which opening found the log, and any torn tail that it
//! truncated.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use crate::error::CorruptionReason;
use crate::lsn::{Lsn, StreamRange};

/// The report of the recovery that runs when a log is opened.
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Recovery {
    /// Whether this open created the log.
    pub created: bool,
    /// Whether the log was shut down cleanly: all of its data is proven durable, and no write was
    /// in progress. Also `true` if the previous process exited before it could write anything.
    pub clean: bool,
    /// Segments that are part of the log.
    pub segments: u64,
    /// Segments that had to be scanned in full.
    pub scanned: u64,
    /// Blocks in the log.
    pub blocks: u64,
    /// Records in the log.
    pub records: u64,
    /// Bytes of blocks in the log.
    pub bytes: u64,
    /// Bytes that were valid but not proven durable. They were rewritten and synced before this
    /// open returned.
    pub rewritten: u64,
    /// Segments that are read by `pread` because `mmap` failed, although
    /// [`Options::mmap`](crate::Options::mmap) is set; see
    /// [`Stats::without_mapping`](crate::Stats).
    pub without_mapping: u64,
    /// The parts of a torn tail that were truncated.
    pub cut: Vec<Cut>,
    /// A lost standby that was detached
    /// ([`Options::give_up_standby`](crate::Options::give_up_standby)) although it may have held
    /// acknowledged records. Any such records are lost; they came after the newest remaining
    /// record.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::optional_path"))]
    pub lost_standby: Option<PathBuf>,
    /// Segment files that were not part of the log: unused spares, and files that were released or
    /// replaced. They are reused or removed in the background.
    pub leftovers: Vec<String>,
    /// The duration of recovery.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::nanos"))]
    pub time: Duration,
    /// Whether a host had yet to act on an earlier loss when this open found a flipped bit.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) follows_loss: bool,
}

impl Recovery {
    pub(crate) fn has_flipped_bit(&self) -> bool {
        self.cut.iter().any(|cut| cut.has_flipped_bit)
    }

    /// Whether a block with a flipped bit is all that the log of a host may have lost.
    #[doc(hidden)]
    #[must_use]
    pub fn has_lost_only_its_tail(&self) -> bool {
        self.has_flipped_bit() && self.lost_standby.is_none() && !self.follows_loss
    }
}

/// A part of a torn tail that recovery truncated.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Cut {
    /// The segment file that held the truncated data.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::path"))]
    pub file: PathBuf,
    /// The file offset of the truncation: the start of a block, or the segment header if that is
    /// invalid.
    pub offset: u64,
    /// The truncated LSNs.
    pub lsns: Range<Lsn>,
    /// Number of truncated bytes.
    pub bytes: u64,
    /// The check that failed at `offset`.
    pub reason: CorruptionReason,
    /// The highest LSN that is proven durable. The truncation begins at or above it, so no
    /// truncated record is known to have been acknowledged.
    pub proven: Lsn,
    /// The streams of the truncated records, as far as intact headers show them.
    pub streams: Vec<StreamRange>,
    /// The first truncated block is valid apart from one bit, which no torn write explains. It was
    /// written completely, so its records may have been acknowledged, and a Raft layer marks its
    /// groups. Larger corruption cannot be told from a torn write, and leaves this `false`.
    pub has_flipped_bit: bool,
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "cut {} bytes of {} at offset {} (LSN {} to {}): {}; not proven durable: the highest LSN known to be durable is {}",
            self.bytes,
            self.file.display(),
            self.offset,
            self.lsns.start,
            self.lsns.end,
            self.reason,
            self.proven
        )?;
        if self.has_flipped_bit {
            f.write_str(
                "; the block was complete apart from one flipped bit, and may have been acknowledged",
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.created {
            return write!(f, "new log");
        }
        let counted = |n: u64, what: &str| format!("{n} {what}{}", if n == 1 { "" } else { "s" });
        write!(
            f,
            "{} ({} scanned), {}, {}, {} bytes in {:.1} ms; {}",
            counted(self.segments, "segment"),
            self.scanned,
            counted(self.blocks, "block"),
            counted(self.records, "record"),
            self.bytes,
            self.time.as_secs_f64() * 1e3,
            if self.clean { "closed cleanly" } else { "not closed cleanly" }
        )?;
        if self.rewritten > 0 {
            write!(
                f,
                "; its last {} bytes were rewritten, because they were not proven durable",
                self.rewritten
            )?;
        }
        if self.without_mapping > 0 {
            write!(f, "; {} segments could not be mapped and are read by pread", self.without_mapping)?;
        }
        if let Some(lost) = &self.lost_standby {
            write!(f, "; its standby {} is lost, with any records acknowledged on it", lost.display())?;
        }
        for cut in &self.cut {
            write!(f, "; {cut}")?;
        }
        Ok(())
    }
}
