//! W4: no corruption of the newest segment file, at any point in time, silently loses acknowledged
//! data.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

use seawall::format::PAGE;
use seawall::inspect::verify_on;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::{Compression, Error, Lsn, Options, TailPolicy, Wal};
use seawall_test_support::search::sized;

fn options() -> Options {
    Options::new().segment_size(32 << 10).spare_segments(1).threads(false).mmap(false)
}

fn open(disk: &SimDisk) -> Result<Wal, Error> {
    options().open_on(Arc::new(disk.clone()))
}

/// Puts back a corrupted version of a removed file, given its original bytes.
type Corrupt = fn(&SimDisk, &str, Vec<u8>);

const CORRUPTIONS: &[(&str, Corrupt)] = &[
    ("is gone", |_, _, _| {}),
    ("is empty", |disk, name, _| disk.put(name, [])),
    ("lost its first two pages", |disk, name, mut bytes| {
        let pages = bytes.len().min(2 * PAGE);
        bytes[..pages].fill(0);
        disk.put(name, bytes);
    }),
    ("has other bytes in its first two pages", |disk, name, mut bytes| {
        let pages = bytes.len().min(2 * PAGE);
        bytes[..pages].fill(0x55);
        disk.put(name, bytes);
    }),
    ("is cut down to its first two pages", |disk, name, mut bytes| {
        bytes.truncate(2 * PAGE);
        disk.put(name, bytes);
    }),
    ("is cut by a sector", |disk, name, mut bytes| {
        bytes.truncate(bytes.len() - PAGE);
        disk.put(name, bytes);
    }),
];

/// Appends and releases. Returns the disk, and each acknowledged LSN with the I/O call count at
/// that time.
fn run() -> (SimDisk, Vec<(u64, Lsn)>) {
    let disk = SimDisk::new();
    disk.keep_history();
    let wal = open(&disk).unwrap();
    let mut acknowledged = Vec::new();
    for n in 0..40u8 {
        let mut batch = wal.batch();
        batch.push([n; 3000]);
        // Waiting on a ticket only flushes, so the rotation work happens later.
        let lsn = wal.submit(&batch).unwrap().wait().unwrap().first;
        acknowledged.push((disk.calls(), lsn));
        if n == 20 {
            wal.release(lsn).unwrap();
        }
    }
    (disk, acknowledged)
}

#[test]
fn w4_lost_zeroed_or_short_file_is_detected() {
    let (disk, acknowledged) = run();
    let mut refused = 0;
    let mut opened = 0;
    for call in disk.history().into_iter().step_by(sized(5, 1)) {
        let state = disk.before(call).unwrap().kill();
        let held: BTreeSet<Lsn> =
            acknowledged.iter().filter(|(at, _)| *at <= call).map(|(_, lsn)| *lsn).collect();
        let first = open(&state.kill()).map_or(Lsn::MAX, |wal| wal.first_lsn());
        for name in state.files().into_iter().filter(|name| name.ends_with(".seg")) {
            for (what, corrupt) in CORRUPTIONS {
                let corrupted = state.kill();
                let bytes = corrupted.take(&name).unwrap();
                if bytes.len() < 2 * PAGE {
                    continue;
                }
                corrupt(&corrupted, &name, bytes);
                match open(&corrupted) {
                    Err(Error::Corruption(_)) => refused += 1,
                    Err(e) => panic!("before call {call} {name} {what}: {e}"),
                    Ok(wal) => {
                        opened += 1;
                        let lost = held.iter().find(|lsn| **lsn >= first && wal.read(**lsn).is_err());
                        assert_eq!(
                            lost,
                            None,
                            "before call {call} {name} {what}, and opens as {}",
                            wal.recovery()
                        );
                    }
                }
            }
        }
    }
    assert!(
        refused > sized(150, 1000) && opened > sized(15, 100),
        "{refused} refused, {opened} without harm"
    );
}

/// The superblock records a segment as non-empty only after its first block is durable.
#[test]
fn w4_lost_first_block_is_detected() {
    let disk = SimDisk::new();
    let wal = open(&disk).unwrap();
    let lsn = wal.append([1; 3000]).unwrap();
    let found = disk.kill();
    let name = found.files().into_iter().filter(|name| name.ends_with(".seg")).min().unwrap();
    let mut bytes = found.take(&name).unwrap();
    bytes[2 * PAGE..].fill(0);
    found.put(&name, bytes);
    let error = open(&found.kill()).unwrap_err();
    assert_matches!(&error, Error::Corruption(c) if c.lsns.start <= lsn);
    let disk: Arc<dyn Disk> = Arc::new(found);
    assert!(!verify_on(&disk).unwrap().is_ok());
}

/// The one undecidable case: the newest block of a zero-filled file is zeroed right after it was
/// acknowledged. Under either tail policy it looks like unwritten space. A marker block closes this
/// window.
#[test]
fn zeroed_newest_block_looks_unwritten() {
    let disk = SimDisk::new();
    let wal = open(&disk).unwrap();
    wal.append([1; 3000]).unwrap();
    let lsn = wal.append([2; 3000]).unwrap();
    let zeroed = |disk: &SimDisk| {
        let name = disk.files().into_iter().filter(|name| name.ends_with(".seg")).min().unwrap();
        let mut bytes = disk.take(&name).unwrap();
        let at = 2 * PAGE + usize::try_from(lsn.get()).unwrap() / PAGE * PAGE;
        bytes[at..at + PAGE].fill(0);
        disk.put(&name, bytes);
    };
    let found = disk.kill();
    zeroed(&found);
    for policy in [TailPolicy::Truncate, TailPolicy::Refuse] {
        let wal = options().tail_policy(policy).open_on(Arc::new(found.kill())).unwrap();
        assert!(wal.recovery().cut.is_empty() && wal.read(lsn).is_err());
    }
    wal.close().unwrap();
    let found = disk.kill();
    zeroed(&found);
    assert_matches!(open(&found), Err(Error::Corruption(_)));
}

/// A log with threads verifies a long segment on several cores.
#[test]
fn a_long_scan_has_the_same_result_with_and_without_threads() {
    let options = Options::new().segment_size(12 << 20).first_segment_size(12 << 20).mmap(false);
    // By default, timing decides whether blocks are compressed. A flip could then hit unused bytes.
    let options = options.compression(Compression::Never);
    let disk = SimDisk::new();
    let wal = options.clone().threads(false).open_on(Arc::new(disk.clone())).unwrap();
    let mut sizes = [100, 700_000, 5000, 90_000, 2_500_000].into_iter().cycle();
    while wal.next_lsn().get() < 9 << 20 {
        wal.append(vec![7; sizes.next().unwrap()]).unwrap();
    }
    assert_eq!(wal.segments().len(), 1);
    let name = disk.files().into_iter().filter(|name| name.ends_with(".seg")).min().unwrap();
    let end = usize::try_from(wal.next_lsn().get()).unwrap();
    let killed = disk.kill();
    let outcome = |flipped: Option<usize>, threads: bool| {
        let disk = SimDisk::new();
        killed.files().iter().for_each(|name| disk.put(name, killed.contents(name).unwrap()));
        let mut bytes = disk.contents(&name).unwrap();
        flipped.into_iter().for_each(|at| bytes[at] ^= 1);
        disk.put(&name, bytes);
        match options.clone().threads(threads).open_on(Arc::new(disk)) {
            Ok(wal) => Ok((wal.recovery().records, wal.recovery().bytes, wal.recovery().cut.len())),
            Err(e) => Err(e.to_string()),
        }
    };
    let flips = [None, Some(3 << 20), Some(4 << 20), Some((6 << 20) + 9), Some(end - 10_000)];
    let outcomes = flips.map(|flipped| outcome(flipped, false));
    assert_eq!(outcomes.clone().map(|outcome| outcome.is_ok()), [true, false, false, false, true]);
    assert_eq!(flips.map(|flipped| outcome(flipped, true)), outcomes);
}
