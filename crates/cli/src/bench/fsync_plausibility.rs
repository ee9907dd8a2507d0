//! Detects the file system, and judges whether the measured fsync latency is plausible.

use std::fmt;
use std::path::Path;

use super::latency::{Latencies, shown};

/// A median fsync latency below this many nanoseconds is too fast for flash or a spinning disk.
/// Only a memory cache responds that quickly, and it may or may not have power-loss protection.
const IMPLAUSIBLE: u64 = 30_000;

/// The file system that a directory is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileSystemKind {
    /// An in-memory file system.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))] // other systems are not asked
    Memory(&'static str),
    /// Another file system, with its name if known.
    Other(Option<&'static str>),
}

impl FileSystemKind {
    #[cfg(target_os = "linux")]
    pub(super) fn of(dir: &Path) -> Self {
        #[allow(clippy::unnecessary_cast)] // the field is narrower on some machines
        let kind = rustix::fs::statfs(dir).map(|found| found.f_type as i64);
        match kind {
            Ok(0x0102_1994) => FileSystemKind::Memory("tmpfs"),
            Ok(0x8584_58f6) => FileSystemKind::Memory("ramfs"),
            Ok(0xef53) => FileSystemKind::Other(Some("ext4 (or ext2, ext3)")),
            Ok(0x5846_5342) => FileSystemKind::Other(Some("xfs")),
            Ok(0x9123_683e) => FileSystemKind::Other(Some("btrfs")),
            Ok(0x2fc1_2fc1) => FileSystemKind::Other(Some("zfs")),
            Ok(0xf2f5_2010) => FileSystemKind::Other(Some("f2fs")),
            Ok(0x794c_7630) => FileSystemKind::Other(Some("overlayfs")),
            Ok(0x6969) => FileSystemKind::Other(Some("nfs")),
            Ok(0x0102_1997) => FileSystemKind::Other(Some("9p")),
            Ok(0x6573_5546) => FileSystemKind::Other(Some("fuse")),
            _ => FileSystemKind::Other(None),
        }
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn of(_: &Path) -> Self {
        FileSystemKind::Other(None)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            FileSystemKind::Memory(name) => name,
            FileSystemKind::Other(name) => name.unwrap_or("an unknown file system"),
        }
    }

    /// Describes how a log behaves when this file system is full.
    pub(super) fn when_full(self) -> &'static str {
        match self {
            FileSystemKind::Memory(_) | FileSystemKind::Other(Some("ext4 (or ext2, ext3)")) => {
                "the log returns an error and resumes once space is free; preallocated space is reliable"
            }
            FileSystemKind::Other(Some("xfs")) => {
                "the log returns an error and resumes once space is free. A reflink copy (`cp`) uses its reserve \
                 to unshare blocks, and needs space for a new reserve before it accepts more writes"
            }
            FileSystemKind::Other(Some("btrfs")) => {
                "the log returns an error and resumes once space is free, unless its subvolume was snapshotted: \
                 every block is then copied on its first write, and the log may be poisoned until space is freed \
                 and it is reopened. Keep it in a separate subvolume without snapshots"
            }
            FileSystemKind::Other(Some("zfs")) => {
                "the log may be poisoned until space is freed and it is reopened, because space cannot be \
                 preallocated. Give it a separate dataset with a `reservation`"
            }
            FileSystemKind::Other(_) => {
                "whether preallocated space is reliable here is unknown. To find out, fill a test disk that holds a log"
            }
        }
    }

    pub(super) fn verdict(self, syncs: &Latencies) -> Verdict {
        let median = syncs.quantile(0.5);
        match self {
            FileSystemKind::Memory(_) => Verdict::Memory,
            FileSystemKind::Other(_) if median < IMPLAUSIBLE => Verdict::TooFast(median),
            FileSystemKind::Other(_) => Verdict::Plausible(median),
        }
    }
}

/// Whether the fsync latency is plausible. Latency alone cannot prove or disprove durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Memory,
    /// Syncs are too fast for flash or a spinning disk. Holds their median in nanoseconds.
    TooFast(u64),
    Plausible(u64),
}

impl Verdict {
    pub(super) fn word(self) -> &'static str {
        match self {
            Verdict::Memory => "memory",
            Verdict::TooFast(_) => "too_fast",
            Verdict::Plausible(_) => "plausible",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Memory => f.write_str(
                "this is memory: nothing on it survives a power loss, and the figures say nothing about a device",
            ),
            Verdict::TooFast(median) => write!(
                f,
                "half of the syncs return within {}, faster than flash can be written. That is fine if the write \
                 cache is protected against power loss (a drive with capacitors, a controller with a battery). If you do \
                 not know of one, something between the application and the medium acknowledges data that is not durable: a drive's \
                 cache, a virtual machine, a mount without barriers. No figure tells which; only cutting the power does",
                shown(*median)
            ),
            Verdict::Plausible(median) => write!(
                f,
                "half of the syncs take {} or more, as if something was written. That is plausible, but no proof: only cutting \
                 the power is",
                shown(*median)
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn implausible_latency_and_memory_are_reported() {
        let with = |micros| {
            let mut syncs = Latencies::default();
            (0..10).for_each(|_| syncs.add(Duration::from_micros(micros)));
            syncs
        };
        let word = |medium: FileSystemKind, micros| medium.verdict(&with(micros)).word();
        assert_eq!(word(FileSystemKind::Memory("tmpfs"), 500), "memory");
        assert_eq!(word(FileSystemKind::Other(None), 5), "too_fast");
        assert_eq!(word(FileSystemKind::Other(Some("xfs")), 60), "plausible");
    }

    #[test]
    fn each_file_system_has_its_own_disk_full_advice() {
        let said = |name| FileSystemKind::Other(name).when_full();
        let all = [Some("ext4 (or ext2, ext3)"), Some("xfs"), Some("btrfs"), Some("zfs"), None].map(said);
        let different: std::collections::BTreeSet<_> = all.into_iter().collect();
        assert_eq!(different.len(), all.len());
        assert_eq!(FileSystemKind::Memory("tmpfs").when_full(), all[0]);
    }
}
