//! Collects the report's data: the verification result, the log's contents and the disk usage.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use seawall::{LogView, Verdict};

use crate::failure::Failure;
use crate::groups::{self, Row};
use crate::map::Picture;
use crate::open_log_view::Seen;
use crate::repair::{self, Cost};
use crate::space_usage::{self, Kind, Segment, Usage};
use crate::verify;

pub(super) struct Facts {
    pub(super) dir: PathBuf,
    pub(super) found: verify::Verified,
    /// The readable contents, or the reason why nothing can be read.
    pub(super) contents: Result<Contents, String>,
    /// The impact of corruption on the groups. `None` if there is no corruption, or the impact is
    /// unknown.
    pub(super) cost: Option<Cost>,
    /// The size and free space of the log's file system. `None` if the OS does not report them.
    pub(super) disk: Option<Disk>,
    pub(super) standby: Option<Standby>,
    /// The files of the log.
    pub(super) files: Files,
    /// The snapshot files of the log's Raft groups.
    pub(super) snapshots: Files,
    /// When the facts were collected, in Unix seconds.
    pub(super) now: u64,
}

/// A log's standby directory.
pub(super) struct Standby {
    pub(super) dir: PathBuf,
    /// `None` if the OS does not report the size and free space of its file system.
    pub(super) disk: Option<Disk>,
}

/// The readable contents of the log.
pub(super) struct Contents {
    pub(super) map: Picture,
    pub(super) segments: Vec<Segment>,
    /// `None` if the log has no groups.
    pub(super) groups: Option<Vec<Row>>,
    /// Whether an open would fail.
    pub(super) refused: bool,
    /// False if a concurrent writer may have caused spurious problems or omissions.
    pub(super) is_certain: bool,
}

/// The size and free space of a file system.
pub(super) struct Disk {
    pub(super) size: u64,
    /// Bytes available to an unprivileged process.
    pub(super) free: u64,
}

/// Totals over a set of files.
#[derive(Debug, Default)]
pub(super) struct Files {
    pub(super) count: u64,
    pub(super) bytes: u64,
    pub(super) largest: u64,
    /// The latest modification time, in Unix seconds.
    pub(super) written: Option<u64>,
}

impl Facts {
    pub(super) fn of(dir: &Path) -> Result<Facts, Failure> {
        let found = verify::verify_for_display(dir)?;
        let mut standby = None;
        let look = |log: &LogView, kind| {
            standby = log.standby().map(Path::to_owned);
            Contents::of(log, kind, &found)
        };
        let contents = match found.read(dir, look, Contents::is_wrong).map(Seen::with_warning) {
            Ok(seen) => Ok(Contents { is_certain: seen.is_certain, ..seen.found }),
            Err(Failure::Damaged(why)) => Err(why),
            Err(e) => return Err(e),
        };
        let cost = if found.verdict == Verdict::Damaged { repair::cost(dir) } else { None };
        let layer = space_usage::files_of_raft(dir);
        let snapshots = layer.map_or_else(Files::default, |layer| {
            Files::ending_with(&dir.join(layer.directory), &layer.ending)
        });
        Ok(Facts {
            dir: path_of(dir)?,
            found,
            contents,
            cost,
            disk: Disk::of(dir),
            files: [Some(dir), standby.as_deref()]
                .into_iter()
                .flatten()
                .fold(Files::default(), |files, dir| files.and(Files::ending_with(dir, ".seg"))),
            snapshots,
            standby: standby
                .map(|dir| path_of(&dir).unwrap_or(dir))
                .map(|dir| Standby { disk: Disk::of(&dir), dir }),
            now: seconds(SystemTime::now()),
        })
    }

    /// Whether the contents may be wrong, because a writer released segments each time they were
    /// read.
    pub(super) fn are_uncertain(&self) -> bool {
        self.contents.as_ref().is_ok_and(|contents| !contents.is_certain)
    }
}

/// The directory's canonical path, without a trailing slash, for use in printed commands.
fn path_of(dir: &Path) -> std::io::Result<PathBuf> {
    // On Windows, `canonicalize` would add the prefix `\\?\`, which few programs understand.
    let full = if cfg!(windows) { std::path::absolute(dir) } else { std::fs::canonicalize(dir) };
    Ok(full?.components().collect())
}

impl Contents {
    fn of(log: &LogView, kind: Kind, verified: &verify::Verified) -> Result<Contents, Failure> {
        let Usage { groups, segments, damage } = Usage::of(log, kind)?;
        let rows = groups.as_ref().map(|groups| groups::rows(groups, &segments));
        let refused = log.damage().is_some() || !damage.refused.is_empty();
        let map = Picture::of(log, groups.filter(|_| !refused).as_ref(), verified)?;
        Ok(Contents { map, segments, groups: rows, refused, is_certain: true })
    }

    fn is_wrong(&self) -> bool {
        self.refused || self.map.is_damaged()
    }
}

impl Disk {
    fn of(dir: &Path) -> Option<Disk> {
        let found = fs2::statvfs(dir).ok()?;
        Some(Disk { size: found.total_space(), free: found.available_space() })
    }
}

impl Files {
    fn and(self, other: Files) -> Files {
        Files {
            count: self.count + other.count,
            bytes: self.bytes + other.bytes,
            largest: self.largest.max(other.largest),
            written: self.written.max(other.written),
        }
    }

    fn ending_with(dir: &Path, ending: &str) -> Files {
        let mut files = Files::default();
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let name = entry.file_name();
            // A writer may remove files meanwhile.
            let Ok(data) = entry.metadata() else { continue };
            if !data.is_file() || !name.to_string_lossy().ends_with(ending) {
                continue;
            }
            files.count += 1;
            files.bytes += data.len();
            files.largest = files.largest.max(data.len());
            files.written = files.written.max(data.modified().ok().map(seconds));
        }
        files
    }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
