//! Measures the totals in `docs/operate/disk-usage.md`, with the default options.

use std::path::Path;
use std::sync::Arc;

use seawall::Wal;
use seawall::raft::{Provided, RaftOptions, SnapshotProvider, SnapshotRequest};
use seawall_test_support::raft::{conf, entry, hard};

const ENTRY: usize = 10_000;
const PER_BATCH: u64 = 100;
/// With batches of 1 MB, each log writes 1 GB.
const BATCHES: u64 = 1000;
/// Each log drops all its entries after so many batches.
const KEPT: u64 = 100;

/// The largest sizes that a directory and its reserve have had.
#[derive(Default)]
struct Peak {
    total: u64,
    reserve: u64,
}

impl Peak {
    fn sample(&mut self, dir: &Path) {
        let mut total = 0;
        for file in std::fs::read_dir(dir).unwrap().flatten() {
            // The log may have deleted or renamed the file since it was listed.
            let Ok(metadata) = file.metadata() else { continue };
            total += metadata.len();
            if file.file_name() == "reserve" {
                self.reserve = self.reserve.max(metadata.len());
            }
        }
        self.total = self.total.max(total);
    }
}

/// Calls `write` with the number of each batch, and prints a row of the table.
fn measure(name: &str, dir: &Path, mut write: impl FnMut(u64)) {
    // The reserve grows in the background.
    std::thread::sleep(std::time::Duration::from_secs(1));
    let mut new = Peak::default();
    new.sample(dir);
    let mut peak = Peak::default();
    for batch in 0..BATCHES {
        write(batch);
        peak.sample(dir);
    }
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    println!("| {name} | {} MiB | {} MiB | {} MiB |", mib(new.total), mib(peak.total), mib(peak.reserve));
    assert!(peak.total < BATCHES * PER_BATCH * ENTRY as u64, "{name} has freed nothing");
}

fn plain_log() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path()).unwrap();
    wal.append(b"the first record").unwrap();
    measure("a plain log", dir.path(), |batch| {
        let lsn = wal.append(vec![7; PER_BATCH as usize * ENTRY]).unwrap();
        if (batch + 1) % KEPT == 0 {
            wal.release(lsn).unwrap();
        }
    });
}

/// Snapshot files depend on the application, so the table leaves them out.
struct NoSnapshots;

impl SnapshotProvider for NoSnapshots {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        Provided::BeingMade
    }
}

fn raft_groups(groups: u64) {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new()
        .first_start(true)
        .snapshots_on_demand(Arc::new(NoSnapshots))
        .open(dir.path())
        .unwrap();
    for first in (0..groups).step_by(1000) {
        let mut batch = log.batch();
        (first..groups.min(first + 1000)).for_each(|group| batch.create_group(group, &conf(&[1])).unwrap());
        log.commit(batch).unwrap();
    }
    measure(&format!("{groups} Raft groups"), dir.path(), |number| {
        let written = (number + 1) * PER_BATCH;
        let mut batch = log.batch();
        for n in written - PER_BATCH..written {
            let mut entry = entry(n / groups + 1, 1);
            entry.data = vec![7; ENTRY].into();
            batch.append(n % groups, &[entry]).unwrap();
        }
        log.commit(batch).unwrap();
        if (number + 1) % KEPT == 0 {
            let mut batch = log.batch();
            for group in 0..groups {
                let last = written / groups;
                batch.set_hard_state(group, &hard(1, 1, last)).unwrap();
                batch.set_applied(group, last, 1).unwrap();
                batch.set_durably_applied(group, last, 1).unwrap();
                batch.compact(group, last).unwrap();
            }
            log.commit(batch).unwrap();
            log.purge().unwrap();
        }
    });
}

#[test]
#[ignore = "a measurement that writes 4 GB"]
fn print_the_table() {
    plain_log();
    [1, 1000, 10_000].into_iter().for_each(raft_groups);
}
