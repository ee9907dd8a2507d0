//! Accounts for every file in a log's directories, as `du` does.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::path::{Path, PathBuf};

use indicatif::HumanBytes;
use seawall::LogView;
use seawall::format::segment::{parse_file_name, quarantine_marker};
use serde::Serialize;

use crate::output::{say, warn};
use crate::style;

/// The purpose of a file in a log's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Purpose {
    Segments,
    /// Preallocated segments, and released ones that await reuse or deletion.
    Spare,
    Quarantined,
    Reserve,
    Snapshots,
    /// Undo directories, and logs that were set aside.
    Copies,
    /// The superblock, the directories themselves, and anything that is not the log's.
    Other,
}

impl Purpose {
    fn label(self) -> &'static str {
        match self {
            Purpose::Segments => "segments",
            Purpose::Spare => "spare segments",
            Purpose::Quarantined => "quarantined segments",
            Purpose::Reserve => "reserve",
            Purpose::Snapshots => "snapshots",
            Purpose::Copies => "repair-*, corrupt-*",
            Purpose::Other => "other",
        }
    }

    /// The purpose of the entry at `path`, which is directly in one of the log's directories.
    fn of(path: &Path, live: &BTreeSet<&Path>) -> Purpose {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_numbered =
            |prefix| name.strip_prefix(prefix).is_some_and(|number| number.parse::<u64>().is_ok());
        match &*name {
            "reserve" => Purpose::Reserve,
            "snapshots" => Purpose::Snapshots,
            _ if is_numbered("repair-") || is_numbered("corrupt-") => Purpose::Copies,
            _ if parse_file_name(&name).is_none() => Purpose::Other,
            _ if live.contains(path) => Purpose::Segments,
            _ if path.with_file_name(quarantine_marker(&name)).exists() => Purpose::Quarantined,
            _ => Purpose::Spare,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Sum {
    files: u64,
    /// The lengths of the files.
    bytes: u64,
    /// The disk space of the files and their directories.
    allocated_bytes: u64,
}

impl Sum {
    fn add(&mut self, metadata: &Metadata) {
        if !metadata.is_dir() {
            self.files += 1;
            self.bytes += metadata.len();
        }
        self.allocated_bytes += allocated(metadata);
    }
}

#[cfg(unix)]
fn allocated(metadata: &Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::blocks(metadata) * 512
}

#[cfg(not(unix))]
fn allocated(metadata: &Metadata) -> u64 {
    metadata.len()
}

/// The device and inode of a file that has several names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LinkedFile {
    device: u64,
    inode: u64,
}

impl LinkedFile {
    #[cfg(unix)]
    fn of(metadata: &Metadata) -> Option<LinkedFile> {
        use std::os::unix::fs::MetadataExt as _;
        let is_linked = !metadata.is_dir() && metadata.nlink() > 1;
        is_linked.then(|| LinkedFile { device: metadata.dev(), inode: metadata.ino() })
    }

    #[cfg(not(unix))]
    fn of(_: &Metadata) -> Option<LinkedFile> {
        None
    }
}

/// The files in a log's directory and its standby's. Symbolic links in them are not followed.
#[derive(Debug, Default)]
pub(crate) struct DiskUsage {
    by_purpose: BTreeMap<Purpose, Sum>,
    total: Sum,
    /// The files with several names that are counted already.
    linked: BTreeSet<LinkedFile>,
    unreadable: Vec<PathBuf>,
}

/// The field `files` of `--json`.
#[derive(Serialize)]
pub(crate) struct Document {
    by_purpose: Vec<Row>,
    total: Sum,
}

#[derive(Serialize)]
struct Row {
    purpose: Purpose,
    #[serde(flatten)]
    sum: Sum,
}

impl DiskUsage {
    /// Warns of each directory that cannot be listed.
    pub(crate) fn of(dir: &Path, log: &LogView) -> DiskUsage {
        let mut usage = DiskUsage::default();
        // The view may spell the directories differently.
        let canonical = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let live: Vec<PathBuf> = log.segments().iter().map(|segment| canonical(segment.path())).collect();
        let live = live.iter().map(PathBuf::as_path).collect();
        for root in [dir].into_iter().chain(log.standby()).map(canonical) {
            for entry in usage.add(&root, Purpose::Other) {
                let purpose = Purpose::of(&entry, &live);
                let mut pending = vec![entry];
                while let Some(path) = pending.pop() {
                    pending.extend(usage.add(&path, purpose));
                }
            }
        }
        for path in &usage.unreadable {
            warn(&format!("{} cannot be read, so its size is not counted", path.display()));
        }
        usage
    }

    /// Counts a file or a directory itself, and returns a directory's entries.
    fn add(&mut self, path: &Path, purpose: Purpose) -> Vec<PathBuf> {
        let entries = path.symlink_metadata().and_then(|metadata| {
            if LinkedFile::of(&metadata).is_none_or(|file| self.linked.insert(file)) {
                self.total.add(&metadata);
                self.by_purpose.entry(purpose).or_default().add(&metadata);
            }
            if !metadata.is_dir() {
                return Ok(Vec::new());
            }
            path.read_dir()?.map(|entry| Ok(entry?.path())).collect()
        });
        // A running writer removes files.
        if entries.as_ref().is_err_and(|e| e.kind() != std::io::ErrorKind::NotFound) {
            self.unreadable.push(path.to_owned());
        }
        entries.unwrap_or_default()
    }

    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.total.allocated_bytes
    }

    pub(crate) fn document(&self) -> Document {
        let by_purpose =
            self.by_purpose.iter().map(|(purpose, sum)| Row { purpose: *purpose, sum: *sum }).collect();
        Document { by_purpose, total: self.total }
    }

    pub(crate) fn print(&self) {
        say!(
            "{}",
            style::heading(&format!("{:<22} {:>7} {:>12} {:>12}", "files", "count", "length", "on disk"))
        );
        let rows = self.by_purpose.iter().map(|(purpose, sum)| (purpose.label(), sum));
        for (label, sum) in rows.chain([("total", &self.total)]) {
            let [length, on_disk] =
                [sum.bytes, sum.allocated_bytes].map(|bytes| HumanBytes(bytes).to_string());
            say!("{label:<22} {:>7} {length:>12} {on_disk:>12}", sum.files);
        }
    }
}
