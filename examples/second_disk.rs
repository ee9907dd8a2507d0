//! Failover to a standby on a second disk: the latency a writer sees when the primary stalls.
//!
//! `cargo run --example second_disk -- /mnt/a/log /mnt/b/log 60` appends for a minute. Meanwhile,
//! freeze the primary's file system from another terminal: `sudo fsfreeze --freeze /mnt/a; sleep
//! 10; sudo fsfreeze --unfreeze /mnt/a`. Without arguments, the example appends for one second in a
//! temporary directory.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::{Observer, Options};

/// Prints each failover and failback.
struct PrintFailovers;

impl Observer for PrintFailovers {
    fn changed_directory(&self, to: &Path) {
        println!("the log now writes to {}", to.display());
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let temporary = tempfile::tempdir()?;
    let mut args = std::env::args().skip(1);
    let mut directory = |name| args.next().map_or_else(|| temporary.path().join(name), PathBuf::from);
    let first = directory("first");
    let second = directory("second");
    let seconds = args.next().map_or(Ok(1), |seconds| seconds.parse())?;

    let wal = Options::new().standby(&second).observer(Arc::new(PrintFailovers)).open(&first)?;
    let begun = Instant::now();
    let mut appends = 0;
    let mut longest = Duration::ZERO;
    while begun.elapsed() < Duration::from_secs(seconds) {
        let before = Instant::now();
        wal.append(b"an entry")?;
        appends += 1;
        longest = longest.max(before.elapsed());
        std::thread::sleep(Duration::from_millis(5));
    }
    println!("{appends} appends, the longest took {longest:.1?}");
    wal.close()?;

    // The log records its standby directory, so later opens need not specify it.
    let wal = Options::new().open(&first)?;
    println!("{} records found, {} segments", wal.iter().count(), wal.segments().len());
    Ok(())
}
