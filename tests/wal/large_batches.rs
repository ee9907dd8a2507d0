//! A plain log takes a record or a batch of up to 1 GiB. One that exceeds `segment_size` gets an
//! oversized segment of its own. `crash_states.rs` searches the crashes, and
//! `batches_of_a_gibibyte.rs` has the limit itself.

use std::assert_matches;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::io::{Failover, Pair};
use seawall::{Batch, Compression, Error, Options, Wal};
use seawall_test_support::raw_records;
use seawall_test_support::search::sized;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
const SEGMENT: usize = 64 * KIB;

fn small_segments() -> Options {
    Options::new().segment_size(SEGMENT as u64).compression(Compression::Never)
}

fn open(options: &Options, disk: &SimDisk) -> Wal {
    options.open_on(Arc::new(disk.clone())).unwrap()
}

fn batch_of(wal: &Wal, len: usize) -> Batch {
    let mut batch = wal.batch();
    batch.push(vec![7; len]);
    batch
}

fn lengths(wal: &Wal) -> Vec<usize> {
    wal.iter().map(|record| record.unwrap().payload().len()).collect()
}

/// The number of files that are larger than an ordinary segment with its footer.
fn oversized_files(disk: &SimDisk) -> usize {
    let files = disk.files().into_iter().filter_map(|name| disk.contents(&name));
    files.filter(|file| file.len() > SEGMENT + 4 * KIB).count()
}

/// fjall accepts both.
#[test]
fn a_value_of_20_mib_and_a_transaction_of_70_mib_need_no_option() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path()).unwrap();
    let value = vec![1; 20 * MIB];
    let lsn = wal.append(&value).unwrap();
    let mut transaction = wal.batch();
    for _ in 0..70 {
        transaction.push(&value[..MIB]);
    }
    wal.commit(&transaction).unwrap();
    wal.append(b"small").unwrap();
    drop(wal);
    assert!(seawall::verify(dir.path()).unwrap().is_ok());
    let wal = Options::new().segment_size(1 << 20).max_record_size(100).open(dir.path()).unwrap();
    assert!(wal.read(lsn).unwrap().payload() == value);
    assert_eq!(lengths(&wal), [&[20 * MIB][..], &[MIB; 70], &[5]].concat());
}

#[cfg(feature = "lz4")]
#[test]
fn a_compressed_record_is_read_under_any_limit() {
    let disk = SimDisk::new();
    let options = Options::new().codec(Arc::new(seawall::Lz4));
    let value = vec![1; 17 * MIB];
    let lsn = open(&options, &disk).append(&value).unwrap();
    assert!(open(&options.max_record_size(100), &disk).read(lsn).unwrap().payload() == value);
}

#[test]
fn more_than_a_gibibyte_is_refused_at_once() {
    let wal = open(&small_segments(), &SimDisk::new());
    // Nothing touches these pages, so they take no memory.
    let huge = vec![0; (1 << 30) + 1];
    assert_matches!(wal.append(&huge), Err(Error::RecordTooLarge { max: 0x4000_0000, .. }));
    let mut batch = wal.batch();
    batch.push(&huge[..2 * MIB]);
    batch.push(&huge[1..]);
    assert!(batch.capacity() < 8 * MIB);
    assert_matches!(wal.commit(&batch), Err(Error::BatchTooLarge { .. }));
    wal.append(b"small").unwrap();
    assert_eq!(lengths(&wal), [5]);
}

#[test]
fn every_way_to_submit_takes_an_oversized_batch() {
    let disk = SimDisk::new();
    let wal = open(&small_segments().max_staged_size(8192), &disk);
    let batch = batch_of(&wal, 3 * SEGMENT);
    wal.commit(&batch).unwrap();
    drop(wal.submit(&batch).unwrap());
    drop(raw_records::submit_from_reserve(&wal, &batch).unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    drop(runtime.block_on(wal.submit_async(&batch)).unwrap());
    while let Err(e) = wal.try_submit(&batch) {
        assert_matches!(e, seawall::TrySubmitError::WouldBlock(_));
        std::thread::sleep(Duration::from_millis(1));
    }
    drop(wal.write(&batch).unwrap());
    assert_eq!(lengths(&open(&small_segments(), &disk.kill())), [3 * SEGMENT; 6]);
}

/// The small writers never wait for their tickets, so the staging area is rarely empty.
#[test]
fn large_and_small_writers_all_make_progress() {
    let disk = SimDisk::new();
    let wal = open(&small_segments().max_staged_size(32 << 10), &disk);
    let is_done = AtomicBool::new(false);
    let small: usize = std::thread::scope(|scope| {
        let stream = || {
            let batch = batch_of(&wal, 3000);
            let mut count = 0;
            while count < 50 || !is_done.load(Ordering::Relaxed) {
                drop(wal.submit(&batch).unwrap());
                count += 1;
                assert!(count < 20_000, "the large writers starve");
            }
            count
        };
        let small = [scope.spawn(stream), scope.spawn(stream)];
        let wal = &wal;
        let large = [2, 3, 5].map(|segments| {
            scope.spawn(move || (0..5).for_each(|_| _ = wal.append(vec![7; segments * SEGMENT]).unwrap()))
        });
        large.into_iter().for_each(|writer| writer.join().unwrap());
        is_done.store(true, Ordering::Relaxed);
        small.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    wal.close().unwrap();
    assert_eq!(oversized_files(&disk), 15);
    let found = lengths(&open(&small_segments(), &disk.crash(CrashStyle::LoseAll)));
    assert_eq!((found.iter().filter(|len| **len > SEGMENT).count(), found.len()), (15, 15 + small));
}

#[test]
fn an_oversized_file_is_not_recycled_and_later_segments_stay_small() {
    for reopens in [false, true] {
        let disk = SimDisk::new();
        let options = Options::new().segment_size(256 << 10).first_segment_size(16 << 10).threads(false);
        let mut wal = open(&options, &disk);
        wal.append(b"small").unwrap();
        wal.append(vec![7; 4 * MIB]).unwrap();
        if reopens {
            drop(wal);
            wal = open(&options, &disk);
        }
        let lsn = wal.append(b"small").unwrap();
        wal.checkpoint(lsn).unwrap();
        assert!(wal.stats().disk_bytes <= 6 * (16 << 10), "{:?}", wal.stats());
    }
}

/// A caller that is refused with `WouldBlock` need not try again.
#[test]
fn the_segment_of_an_abandoned_batch_is_deleted() {
    for is_killed in [false, true] {
        let mut disk = SimDisk::new();
        let options = small_segments().threads(false);
        let mut wal = open(&options, &disk);
        wal.append(b"small").unwrap();
        assert_matches!(wal.try_submit(batch_of(&wal, MIB)), Err(seawall::TrySubmitError::WouldBlock(_)));
        wal.append(b"small").unwrap();
        assert_eq!(oversized_files(&disk), 1);
        if is_killed {
            disk = disk.kill();
            wal = open(&options, &disk);
        }
        for _ in 0..3 {
            wal.append([7; 30_000]).unwrap();
        }
        assert_eq!(oversized_files(&disk), 0);
        assert_eq!(lengths(&wal).len(), 5);
    }
}

#[test]
fn a_disk_without_space_for_the_batch_takes_smaller_ones() {
    for threads in [false, true] {
        let disk = SimDisk::new();
        disk.set_space(Some(MIB as u64));
        let wal = open(&small_segments().threads(threads), &disk);
        let large = batch_of(&wal, MIB);
        for _ in 0..3 {
            let refused = wal.commit(&large).unwrap_err();
            assert!(refused.is_full() && refused.to_string().contains("needs 1081344 bytes"), "{refused}");
            assert!(raw_records::submit_from_reserve(&wal, &large).unwrap_err().is_full());
            assert!(wal.health().full.is_none());
            assert_eq!(oversized_files(&disk), 0);
            for _ in 0..3 {
                wal.append([7; 30_000]).unwrap();
            }
        }
        if threads {
            let begun = Instant::now();
            // Other callers in between do not keep the error from this one.
            while let seawall::TrySubmitError::WouldBlock(_) = wal.try_submit(&large).unwrap_err() {
                drop(wal.try_submit(Batch::new()));
                assert!(begun.elapsed() < Duration::from_mins(1));
            }
        }
        disk.set_space(None);
        wal.commit(&large).unwrap();
        assert_eq!(lengths(&wal).len(), 10);
    }
}

/// With these options, a block of 2.5 MiB is written and synced in three pieces.
fn in_pieces() -> Options {
    small_segments().max_staged_size(4096).threads(false)
}

const THREE_PIECES: usize = 5 * MIB / 2;

#[test]
fn a_crash_between_the_pieces_of_a_block_keeps_all_of_it_or_nothing() {
    let disk = SimDisk::new();
    let wal = open(&in_pieces(), &disk);
    wal.append(b"small").unwrap();
    disk.keep_history();
    wal.append(vec![7; THREE_PIECES]).unwrap();
    let mut kept = 0;
    for call in disk.history().into_iter().rev().step_by(sized(3, 1)) {
        let before = disk.before(call).unwrap();
        for crashed in
            [before.kill(), before.crash(CrashStyle::LoseAll), before.crash(CrashStyle::Chaos(call))]
        {
            let wal = open(&in_pieces(), &crashed);
            wal.append(b"after").unwrap();
            let found = lengths(&wal);
            assert!(found == [5, 5] || found == [5, THREE_PIECES, 5], "before call {call}: {found:?}");
            kept += found.len() - 2;
        }
    }
    assert!(kept > 0);
}

#[test]
fn the_log_fails_over_at_any_call_of_an_oversized_batch() {
    for call in [Call::Write, Call::Sync] {
        for nth in 0.. {
            let disks = [SimDisk::new(), SimDisk::new()];
            let open_pair = |[primary, standby]: [SimDisk; 2]| {
                let pair = Pair::new(Arc::new(primary), Arc::new(standby), Failover::NEVER);
                in_pieces().open_on(Arc::new(pair)).unwrap()
            };
            let wal = open_pair(disks.clone());
            wal.append(b"small").unwrap();
            disks[0]
                .plan(FaultPlan::none().with(Trigger::From(call, nth), Fault::Error(ErrorKind::TimedOut)));
            wal.append(vec![7; THREE_PIECES]).unwrap();
            let has_failed_over = wal.stats().failovers > 0;
            wal.append(b"after").unwrap();
            let wal = open_pair(disks.each_ref().map(|disk| disk.crash(CrashStyle::LoseAll)));
            assert_eq!(lengths(&wal), [5, THREE_PIECES, 5], "{call:?} {nth}");
            if !has_failed_over {
                assert!(nth > 3);
                break;
            }
        }
    }
}
