//! Tells `tail` when a log may have new records, because opening a view scans the newest segment.
//!
//! A writer adds records at the end of the newest segment, and updates the superblock when it
//! begins another one. Those bytes are compared, and not the files' sizes and times: segments are
//! preallocated, and some systems update a file's time only when it is closed.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use seawall::LogView;
use seawall::format::block::BLOCK_HEADER;
use seawall::format::superblock;

/// An unchanged log is read at least once in this many polls.
const MAX_BACKOFF: u64 = 256;

/// An unchanged log without a torn tail is first read again after this many polls.
const MIN_BACKOFF_IF_INTACT: u64 = 16;

/// More than the size of a superblock's file.
const SUPERBLOCK_LIMIT: u64 = 64 << 10;

/// The parts of a log's files that change when it gets a record.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Probes {
    parts: Vec<Probe>,
    /// A write that has only begun usually reads as a torn tail.
    is_torn: bool,
}

#[derive(Clone, PartialEq, Eq)]
struct Probe {
    file: PathBuf,
    range: Range<u64>,
}

impl Probes {
    pub(super) fn of(dir: &Path, log: &LogView) -> Probes {
        let mut probes = Vec::new();
        for dir in [Some(dir), log.standby()].into_iter().flatten() {
            probes.push(Probe { file: dir.join(superblock::FILE_NAME), range: 0..SUPERBLOCK_LIMIT });
        }
        if let Some(newest) = log.segments().last() {
            // The last block may grow into its padding, or another block may follow it.
            let end = newest.used_bytes();
            let range = end.saturating_sub(u64::from(newest.block_align()))..end + BLOCK_HEADER as u64;
            probes.push(Probe { file: newest.path().to_owned(), range });
        }
        Probes { parts: probes, is_torn: !log.would_cut().is_empty() }
    }

    fn sample(&self) -> io::Result<Sample> {
        let mut bytes = Vec::with_capacity(16 << 10);
        for Probe { file, range } in &self.parts {
            let mut file = match File::open(file) {
                Ok(file) => file,
                // A file's absence is a state like any other.
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                Err(e) => return Err(e),
            };
            file.seek(SeekFrom::Start(range.start))?;
            file.take(range.end - range.start).read_to_end(&mut bytes)?;
        }
        Ok(Sample { probes: self.clone(), bytes })
    }
}

#[derive(PartialEq, Eq)]
struct Sample {
    probes: Probes,
    bytes: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Watch {
    /// Taken before the log was last read, so that no write can fall between the two.
    sample: Option<Sample>,
    unchanged_polls: u64,
}

impl Watch {
    /// Polls once. If this returns true, the caller must read the log before it polls again.
    pub(super) fn should_read(&mut self, probes: &Probes) -> bool {
        // The caller's own read reports an error.
        let sample = probes.sample().ok();
        if sample.is_none() || sample != self.sample {
            *self = Watch { sample, unchanged_polls: 0 };
            return true;
        }
        // A write that had only begun when the log was read may complete beyond the probes, so an
        // unchanged log is still read, with exponential backoff.
        self.unchanged_polls += 1;
        if !probes.is_torn && self.unchanged_polls < MIN_BACKOFF_IF_INTACT {
            return false;
        }
        self.unchanged_polls.is_power_of_two() || self.unchanged_polls.is_multiple_of(MAX_BACKOFF)
    }
}

#[cfg(test)]
mod tests {
    use seawall::{Batch, Options};

    use super::*;

    #[test]
    fn an_unchanged_log_is_read_again_soon_only_if_it_is_torn() {
        let dir = tempfile::tempdir().unwrap();
        Options::new().open(dir.path()).unwrap().append(b"record").unwrap();
        let intact = Probes::of(dir.path(), &LogView::open(dir.path()).unwrap());
        let torn = Probes { is_torn: true, ..intact.clone() };
        let reads = |probes| {
            let mut watch = Watch::default();
            (0..40).filter(|_| watch.should_read(probes)).collect::<Vec<_>>()
        };
        assert_eq!(reads(&intact), [0, 16, 32]);
        assert_eq!(reads(&torn), [0, 1, 2, 4, 8, 16, 32]);
    }

    #[test]
    fn every_write_changes_the_probed_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let wal = Options::new().segment_size(16 << 10).open(dir.path()).unwrap();
        for n in 0..60 {
            let view = LogView::open(dir.path()).unwrap();
            let probes = Probes::of(dir.path(), &view);
            let before = probes.sample().unwrap();
            let mut batch = Batch::new();
            batch.push(vec![7; 1 + 100 * n]);
            // Some records join a block that is not synced yet.
            if n % 10 < 5 {
                wal.commit(batch).unwrap();
            } else {
                drop(wal.write(batch).unwrap());
            }
            // After a segment's first block, the superblock is written in the background.
            let has_changed = || {
                std::thread::sleep(std::time::Duration::from_millis(1));
                probes.sample().unwrap() != before
            };
            assert!(std::iter::repeat_with(has_changed).take(30_000).any(|changed| changed), "record {n}");
        }
        assert!(wal.segments().len() > 5);
    }
}
