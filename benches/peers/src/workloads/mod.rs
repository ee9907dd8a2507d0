//! Whole workloads, each over all subjects, round by round.

pub mod append;
pub mod compression;
pub mod groups;
pub mod growing;
pub mod one_writer;
pub mod open;
pub mod regions;
pub mod small;
pub mod steady_state;
pub mod tail;
pub mod tasks;
pub mod unsynced;

use std::io::{Seek as _, SeekFrom, Write as _};
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// The device counts as idle once no sync has taken longer than `SLOW` for this long.
const CALM: Duration = Duration::from_millis(2500);
const SLOW: Duration = Duration::from_millis(10);
/// If the device is not idle within this time, the measurement proceeds anyway.
const CALM_WITHIN: Duration = Duration::from_secs(20);

/// Parameters of all workloads.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Directory for the logs; the device under it is measured.
    pub dir: PathBuf,
    pub rounds: usize,
    /// How long a subject is measured in one setting of one round.
    pub span: Duration,
    pub quick: bool,
    /// How many blocking writers there are, and the bytes of their records.
    pub writers: Vec<usize>,
    pub sizes: Vec<usize>,
    /// The most entries per second that workload i writes.
    pub pace: Option<NonZeroU64>,
    /// The filters of `--subjects` and `--setting`. An empty filter selects everything.
    pub subjects: Vec<String>,
    pub settings: Vec<String>,
}

impl Plan {
    pub fn has_subject(&self, name: &str) -> bool {
        self.subjects.is_empty() || self.subjects.iter().any(|word| name.ends_with(word))
    }

    pub fn has_setting(&self, description: &str) -> bool {
        self.settings.iter().all(|phrase| description.contains(phrase))
    }

    /// Waits until the device is idle, and returns a fresh directory on it that is removed on drop.
    ///
    /// The previous subject's files were just deleted. That frees gigabytes of page cache, which a
    /// virtual machine may return to its host. Until that finishes, syncs occasionally take a tenth
    /// of a second.
    pub fn place(&self) -> TempDir {
        let dir = tempfile::tempdir_in(&self.dir).expect("a directory");
        if !self.quick {
            self.wait_for_calm().expect("a file to sync");
        }
        dir
    }

    fn wait_for_calm(&self) -> std::io::Result<()> {
        let mut file = tempfile::tempfile_in(&self.dir)?;
        let bytes = vec![1; 1 << 18];
        let begun = Instant::now();
        let mut calm = Instant::now();
        while calm.elapsed() < CALM && begun.elapsed() < CALM_WITHIN {
            let start = Instant::now();
            file.seek(SeekFrom::Start(0))?;
            file.write_all(&bytes)?;
            file.sync_data()?;
            if start.elapsed() > SLOW {
                calm = Instant::now();
            }
            // Pause between probes, or a throttled device would never appear idle.
            std::thread::sleep(SLOW / 2);
        }
        Ok(())
    }

    /// Returns thousands of operations per second; each call returns how many it performed. A
    /// warm-up of the same length comes first, because a new log is still zero-filling its files.
    #[allow(clippy::cast_precision_loss)]
    pub fn rate(&self, mut call: impl FnMut() -> u64) -> f64 {
        let mut during = |span| {
            let start = Instant::now();
            let mut done = 0;
            while start.elapsed() < span {
                done += call();
            }
            done as f64 / start.elapsed().as_secs_f64() / 1000.0
        };
        during(self.span);
        during(self.span)
    }
}
