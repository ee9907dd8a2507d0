//! Segments start small and grow with the write volume. A batch of any allowed size is accepted
//! right away.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::io::Disk as _;
use seawall::io::sim::{Rng, SimDisk};
use seawall::{Options, SubmitOptions, Wal};
use seawall_test_support::search::{seeds, sized};

const MIB: u64 = 1 << 20;

/// Sizes of the segments' files in MiB, ascending by number.
fn sizes(dir: &Path) -> Vec<u64> {
    let mut files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap()).collect();
    files.retain(|file| file.file_name().to_string_lossy().ends_with(".seg"));
    files.sort_by_key(std::fs::DirEntry::file_name);
    // The log may remove one meanwhile.
    files.iter().filter_map(|file| Some(file.metadata().ok()?.len().div_ceil(MIB))).collect()
}

/// Waits until the segment sizes, including the preallocated segment, equal `expected`.
fn until_ready(dir: &Path, expected: &[u64]) {
    let begun = Instant::now();
    while sizes(dir) != expected {
        assert!(begun.elapsed() < Duration::from_mins(1), "{:?}, not {expected:?}", sizes(dir));
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn small_log_uses_little_space() {
    let dir = tempfile::tempdir().unwrap();
    // Each open begins a new segment, and no run appends enough to preallocate the next one.
    for run in 0..3 {
        let wal = Wal::open(dir.path()).unwrap();
        wal.append(b"a record").unwrap();
        until_ready(dir.path(), &vec![1; run + 1]);
        assert!(wal.stats().disk_bytes < (run as u64 + 3) * MIB, "{:?}", wal.stats());
        wal.close().unwrap();
    }
}

#[test]
fn busy_log_with_releases_stays_small() {
    let disk = SimDisk::new();
    let wal = Options::new().threads(false).open_on(Arc::new(disk.clone())).unwrap();
    for n in 1..=4000 {
        let lsn = wal.append([7; 256]).unwrap();
        if n % 1000 == 0 {
            wal.release(lsn).unwrap();
            let bytes: usize =
                disk.files().iter().filter_map(|name| disk.contents(name)).map(|file| file.len()).sum();
            assert!(bytes < 10_000_000, "{bytes} bytes in {:?}", disk.files());
        }
    }
}

#[test]
fn first_append_does_not_wait_for_preallocation() {
    for _ in 0..10 {
        let dir = tempfile::tempdir().unwrap();
        let wal = Wal::open(dir.path()).unwrap();
        let mut batch = wal.batch();
        batch.push(b"the first record");
        wal.try_submit(batch).unwrap().wait().unwrap();
        assert_eq!(wal.stats().segment_waits, 0);
    }
}

#[test]
fn segments_grow_under_load() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().segment_size(8 * MIB).open(dir.path()).unwrap();
    for _ in 0..400 {
        wal.append([7; 100_000]).unwrap();
    }
    let largest = sizes(dir.path()).into_iter().max();
    assert!(largest > Some(1) && largest <= Some(8), "{:?}", sizes(dir.path()));
}

/// The preallocated segment is too small for the batch, so a larger one is allocated and the unused
/// one is deleted.
#[test]
fn large_first_batch() {
    for how in ["append", "try", "task"] {
        let dir = tempfile::tempdir().unwrap();
        let wal = Wal::open(dir.path()).unwrap();
        let large = vec![1; 5 << 20];
        let mut batch = wal.batch();
        batch.push(&large);
        let lsn = match how {
            "append" => wal.append(&large).unwrap(),
            "try" => loop {
                match wal.try_submit(&batch) {
                    Ok(ticket) => break ticket.wait().unwrap().first,
                    Err(e) => assert_matches!(e, seawall::TrySubmitError::WouldBlock(_)),
                }
                std::thread::sleep(Duration::from_millis(1));
            },
            _ => {
                let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
                runtime.block_on(async { wal.submit_async(&batch).await.unwrap().await.unwrap() }).first
            }
        };
        assert_eq!(wal.read(lsn).unwrap().payload(), large);
        let small = wal.append(b"small").unwrap();
        let begun = Instant::now();
        while sizes(dir.path()).contains(&1) {
            assert!(begun.elapsed() < Duration::from_mins(1), "{how}: {:?}", sizes(dir.path()));
            std::thread::sleep(Duration::from_millis(5));
        }
        drop(wal);
        let wal = Wal::open(dir.path()).unwrap();
        assert_eq!(wal.iter().map(|record| record.unwrap().lsn()).collect::<Vec<_>>(), [lsn, small]);
    }
}

/// Mixes small batches with batches that exceed the active segment. Each reopen finds all of them.
#[test]
fn mixed_batch_sizes() {
    for seed in 0..30_u64 {
        let disk = SimDisk::new();
        let options =
            Options::new().segment_size(64 << 10).first_segment_size(16 << 10).threads(seed % 2 == 0);
        let mut rng = Rng::new(seed);
        let mut written = Vec::new();
        for _ in 0..6 {
            let wal = options.clone().open_on(Arc::new(disk.clone())).unwrap();
            let found: Vec<_> = wal.iter().map(|record| record.unwrap().payload().len() as u64).collect();
            assert_eq!(found, written, "seed {seed}");
            for _ in 0..8 {
                let most = [100, 5_000, 55_000, 150_000][rng.below(4) as usize];
                let len = rng.below(most);
                let mut batch = wal.batch();
                batch.push(vec![7; len as usize]);
                if rng.below(3) == 0 {
                    // A batch refused just before its LSN is assigned can leave a segment without a
                    // block.
                    let refuse = || Err(seawall::Error::Closed);
                    assert!(wal.submit_with(&batch, SubmitOptions::new(), refuse, |_| {}).is_err());
                } else {
                    wal.commit(&batch).unwrap();
                    written.push(len);
                }
            }
            if rng.below(2) == 0 {
                wal.close().unwrap();
            }
        }
    }
}

/// On a disk with space for small segments only, a large batch is refused and small ones still
/// succeed.
#[test]
fn refused_large_batch_does_not_block_small_ones() {
    for threads in [false, true] {
        let disk = SimDisk::new();
        disk.set_space(Some(6 * MIB));
        let wal = Options::new().threads(threads).open_on(Arc::new(disk.clone())).unwrap();
        for round in 0..3 {
            wal.append(b"small").unwrap();
            let refused = wal.append(vec![1; 7 << 20]).unwrap_err();
            assert!(refused.is_full(), "{refused}");
            for _ in 0..20 {
                wal.append([2; 20_000]).unwrap_or_else(|e| panic!("round {round}, threads {threads}: {e}"));
            }
            wal.release(wal.durable_lsn()).unwrap();
        }
    }
}

/// Mixed batch sizes on a disk that is intermittently full: the log reopens with all accepted
/// batches.
#[test]
fn intermittently_full_disk_leaves_no_gap() {
    let known = sized(15, 60);
    let mut refused = 0;
    for seed in seeds(0..known) {
        let disk = SimDisk::new();
        let options = Options::new().segment_size(64 << 10).first_segment_size(16 << 10).threads(false);
        let mut rng = Rng::new(seed);
        let mut written = Vec::new();
        for _ in 0..4 {
            disk.set_space(None);
            let wal = options.clone().open_on(Arc::new(disk.clone())).unwrap();
            let found: Vec<_> = wal.iter().map(|record| record.unwrap().payload().len() as u64).collect();
            assert_eq!(found, written, "seed {seed}");
            for _ in 0..12 {
                disk.set_space(None);
                if rng.below(2) == 0 {
                    let used = u64::MAX / 2 - {
                        disk.set_space(Some(u64::MAX / 2));
                        disk.free_space().unwrap()
                    };
                    disk.set_space(Some(used + rng.below(80 << 10)));
                }
                let most = [100, 5_000, 55_000, 90_000][rng.below(4) as usize];
                let len = rng.below(most);
                let mut batch = wal.batch();
                batch.push(vec![7; len as usize]);
                if rng.below(4) == 0 {
                    let refuse = || Err(seawall::Error::Closed);
                    assert!(wal.submit_with(&batch, SubmitOptions::new(), refuse, |_| {}).is_err());
                    continue;
                }
                match wal.commit(&batch) {
                    Ok(_) => written.push(len),
                    Err(e) => {
                        assert!(e.is_full(), "seed {seed}: {e}");
                        refused += 1;
                    }
                }
            }
        }
    }
    assert!(refused > known, "{refused} were refused");
}
