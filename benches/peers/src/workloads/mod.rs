//! Whole workloads, each over all subjects, round by round.

pub mod append;
pub mod at_work;
pub mod compression;
pub mod early;
pub mod groups;
pub mod open;
pub mod small;
pub mod tail;
pub mod tasks;

use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// The device is calm if no sync took longer than `SLOW` for this time.
const CALM: Duration = Duration::from_millis(2500);
const SLOW: Duration = Duration::from_millis(10);
/// A device that is never calm is measured as it is.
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
}

impl Plan {
    /// A fresh directory on the device, which is calm by then; removed on drop.
    ///
    /// The files of the subject before were just removed. That frees gigabytes of the page cache, which a virtual machine
    /// may return to its host, and syncs take a tenth of a second every now and then until that is done.
    pub fn place(&self) -> TempDir {
        let dir = tempfile::tempdir_in(&self.dir).expect("a directory");
        if !self.quick {
            self.wait_for_calm().expect("a file to sync");
        }
        dir
    }

    fn wait_for_calm(&self) -> std::io::Result<()> {
        let (mut file, bytes) = (tempfile::tempfile_in(&self.dir)?, vec![1; 1 << 18]);
        let (begun, mut calm) = (Instant::now(), Instant::now());
        while calm.elapsed() < CALM && begun.elapsed() < CALM_WITHIN {
            let start = Instant::now();
            file.seek(SeekFrom::Start(0))?;
            file.write_all(&bytes)?;
            file.sync_data()?;
            if start.elapsed() > SLOW {
                calm = Instant::now();
            }
            // A device with a limit would hold up a probe that writes without a pause, and never seem calm.
            std::thread::sleep(SLOW / 2);
        }
        Ok(())
    }

    /// Thousands of operations per second: each call returns how many it did. A log at work is measured, not one that
    /// was just made and is still filling its files, so the same time passes first.
    #[allow(clippy::cast_precision_loss)]
    pub fn rate(&self, mut call: impl FnMut() -> u64) -> f64 {
        let mut during = |span| {
            let (start, mut done) = (Instant::now(), 0);
            while start.elapsed() < span {
                done += call();
            }
            done as f64 / start.elapsed().as_secs_f64() / 1000.0
        };
        during(self.span);
        during(self.span)
    }
}
