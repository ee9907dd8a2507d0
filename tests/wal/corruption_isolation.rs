//! Corruption and unreadable sectors affect only the data stored there.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use seawall::format::DATA_START;
use seawall::groups::{GroupOptions, Position};
use seawall::io::sim::{Rng, SECTOR, SimDisk};
use seawall::io::{Access, Disk, read_exact_at, write_all_at};
use seawall::{Compression, Error, LogView, Lsn, Options, Wal};

const START: u64 = 1_800_000_000;

fn options() -> Options {
    let options = Options::new().segment_size(4 << 20).first_segment_size(4 << 20).threads(false);
    options.compression(Compression::Always)
}

/// Incompressible bytes.
fn noise(len: usize, rng: &mut Rng) -> Vec<u8> {
    (0..len).map(|_| rng.draw().to_le_bytes()[0]).collect()
}

/// Reopens the log, so that nothing about its blocks is cached. Also returns its first segment's
/// file name.
fn reopened(disk: &SimDisk, wal: Wal) -> (Wal, String) {
    wal.close().unwrap();
    (options().open_on(Arc::new(disk.clone())).unwrap(), first_segment(disk))
}

fn first_segment(disk: &SimDisk) -> String {
    disk.files().into_iter().find(|name| name.ends_with(".seg")).unwrap()
}

/// Flips a bit in place, so that an open log sees the change.
fn flip(disk: &SimDisk, name: &str, lsn: u64) {
    let file = disk.open(name, Access::ReadWrite).unwrap();
    let mut byte = [0];
    read_exact_at(&*file, &mut byte, DATA_START + lsn).unwrap();
    write_all_at(&*file, &[byte[0] ^ 1], DATA_START + lsn).unwrap();
}

/// Returns the LSN of the block whose first record is `first`.
fn block_of(first: Lsn) -> u64 {
    first.get() - seawall::format::block::BLOCK_HEADER as u64
}

#[test]
fn unreadable_blocks_do_not_affect_others() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(1);
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    // Alternate compressed and uncompressed blocks.
    let payload =
        |n: u8, rng: &mut Rng| if n.is_multiple_of(2) { vec![n; 20_000] } else { noise(20_000, rng) };
    let written: Vec<_> =
        (0..20).map(|n| payload(n, &mut rng)).map(|p| (wal.append(&p).unwrap(), p)).collect();
    let (wal, name) = reopened(&disk, wal);
    for unreadable in [4, 9] {
        let block = usize::try_from(DATA_START + block_of(written[unreadable].0)).unwrap();
        disk.break_sector(&name, block / SECTOR);
    }
    for (n, (lsn, payload)) in written.iter().enumerate().rev() {
        match wal.read(*lsn) {
            Ok(record) => assert!(record.payload() == payload && ![4, 9].contains(&n), "record {n}"),
            Err(e) => assert!(matches!(e, Error::Io { .. }) && [4, 9].contains(&n), "record {n}: {e}"),
        }
    }
}

/// Unreadable sectors between a record and its block header must not fail the read.
#[test]
fn unreadable_sectors_do_not_hide_later_records() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(4);
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    let compressed = wal.append([7; 20_000]).unwrap();
    let mut batch = wal.batch();
    batch.push(noise(60_000, &mut rng));
    let offset = batch.push(b"small");
    let small = offset.from_first(wal.commit(&batch).unwrap().first);
    let (wal, name) = reopened(&disk, wal);
    let first = usize::try_from(DATA_START + block_of(small)).unwrap() / SECTOR - 12;
    (first..first + 8).for_each(|sector| disk.break_sector(&name, sector));
    wal.read(compressed).unwrap();
    assert_eq!(wal.read(small).unwrap().payload(), b"small");
}

#[test]
fn error_has_extent_of_corruption() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(2);
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    let lsns: Vec<Lsn> = (0..10).map(|_| wal.append(noise(500, &mut rng)).unwrap()).collect();
    let (wal, name) = reopened(&disk, wal);
    flip(&disk, &name, block_of(lsns[3]) + 9);
    flip(&disk, &name, lsns[7].get() + 4);
    let found = wal.read(lsns[7]).map(|record| record.lsn());
    let Err(Error::Corruption(damage)) = found else {
        panic!("the header of record 7 is damaged: {found:?}")
    };
    assert_eq!(damage.lsns.start, lsns[7], "{damage}");
    // The block is intact, and no record starts at this LSN.
    assert_matches!(wal.read(lsns[5].plus(8)), Err(Error::NotFound { .. }));
    // With a corrupt block header, record boundaries are unknown.
    let Err(Error::Corruption(damage)) = wal.read(lsns[3].plus(8)) else { panic!("block 3 is damaged") };
    assert_eq!(
        damage.lsns.start.get()..damage.lsns.end.get(),
        block_of(lsns[3])..block_of(lsns[4]),
        "{damage}"
    );
}

/// Otherwise time-based retention would drop every record.
#[test]
fn find_time_with_corrupt_last_block() {
    let disk = SimDisk::new();
    let clock = Arc::new(AtomicU64::new(START));
    let log_clock = Arc::clone(&clock);
    let time = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
    let options = options().clock(move || time(log_clock.load(Ordering::Relaxed)));
    let wal = options.clone().open_on(Arc::new(disk.clone())).unwrap();
    let append = |n| {
        clock.store(START + n, Ordering::Relaxed);
        wal.append([7; 500]).unwrap()
    };
    let lsns: Vec<Lsn> = (0..10).map(append).collect();
    wal.close().unwrap();
    let wal = options.open_on(Arc::new(disk.clone())).unwrap();
    let name = &first_segment(&disk);
    let bytes = disk.contents(name).unwrap();
    let mut blocks = (0..bytes.len() - 4096).step_by(4096).filter(|at| bytes[at + 4..at + 6] == *b"SB");
    flip(&disk, name, blocks.next_back().unwrap() as u64 - DATA_START + 9);
    assert_eq!(wal.find_time(time(START + 5)).unwrap(), Some(lsns[5]));
}

#[test]
fn reads_after_corrupt_header_stay_cheap() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(3);
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    let compressed = wal.append([7; 20_000]).unwrap();
    let mut batch = wal.batch();
    let offsets: Vec<_> = (0..2000).map(|_| batch.push(noise(500, &mut rng))).collect();
    let first = wal.commit(&batch).unwrap();
    let (wal, name) = reopened(&disk, wal);
    flip(&disk, &name, block_of(first.first) + 9);
    wal.read(compressed).unwrap();
    let before = disk.calls();
    for offset in &offsets {
        assert_eq!(wal.read(offset.from_first(first.first)).unwrap().payload().len(), 500);
    }
    let calls = (disk.calls() - before) / offsets.len() as u64;
    assert!(calls < 20, "{calls} calls for each record");
}

/// Blocks after corruption stay readable, even if the corruption extends to the end of the range
/// that was scanned.
#[test]
fn corruption_ends_at_next_block() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(5);
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    let mut batch = wal.batch();
    // The view's first read must not reach the second record, which it would then have intact.
    batch.push(noise(1500, &mut rng));
    batch.push(noise(1500, &mut rng));
    let damaged = wal.commit(&batch).unwrap();
    wal.append(noise(500, &mut rng)).unwrap();
    let compressed = [wal.append([7; 20_000]).unwrap(), wal.append([8; 20_000]).unwrap()];
    let (wal, name) = reopened(&disk, wal);
    let view = LogView::open_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>)).unwrap();
    let segment = &view.segments()[0];
    let mut heads = segment.heads();
    heads.next().unwrap().unwrap();
    // Overwrite the block during the iteration.
    let file = disk.open(&name, Access::ReadWrite).unwrap();
    write_all_at(&*file, &[1; 4096], DATA_START + block_of(damaged.first)).unwrap();
    assert_matches!(heads.next(), Some(Err(Error::Corruption(_))));
    for (lsn, byte) in compressed.into_iter().zip([7, 8]) {
        assert!(segment.read(lsn).unwrap().payload() == [byte; 20_000]);
        assert!(wal.read(lsn).unwrap().payload() == [byte; 20_000]);
    }
    // The records stay readable when their block headers are corrupt too.
    compressed.iter().for_each(|lsn| flip(&disk, &name, block_of(*lsn) + 9));
    assert!(segment.read(compressed[1]).unwrap().payload() == [8; 20_000]);
}

/// A segment can be freed as long as its live records are readable.
#[test]
fn purge_reads_only_live_records() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(6);
    let log = GroupOptions::new().wal(options()).open_on(Arc::new(disk.clone())).unwrap();
    let group = log.create_group(1, None).unwrap();
    let (_, ticket) = group.append(&[noise(20_000, &mut rng), b"live".to_vec()]).unwrap();
    let block = usize::try_from(DATA_START + block_of(ticket.wait().unwrap().first)).unwrap();
    let other = log.create_group(2, None).unwrap();
    for _ in 0..100 {
        other.append(&[noise(100_000, &mut rng)]).unwrap().1.wait().unwrap();
    }
    let mut batch = log.batch();
    batch.purge(1, Position { index: 0, term: 0 }).unwrap();
    batch.purge(2, Position { index: 98, term: 0 }).unwrap();
    log.commit(batch).unwrap();
    let first = log.wal().first_lsn();
    disk.break_sector(&first_segment(&disk), block / SECTOR);
    log.purge().unwrap();
    assert!(log.wal().first_lsn() > first);
    assert_eq!(group.entries(1..2, u64::MAX).unwrap()[0].payload, "live");
}

#[test]
fn find_time_skips_unreadable_pages() {
    let disk = SimDisk::new();
    let clock = Arc::new(AtomicU64::new(START));
    let mut rng = Rng::new(7);
    let log_clock = Arc::clone(&clock);
    let time = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
    let options = options().clock(move || time(log_clock.load(Ordering::Relaxed)));
    let wal = options.open_on(Arc::new(disk.clone())).unwrap();
    let lsns: Vec<Lsn> = (0..8)
        .map(|n| {
            clock.store(START + n, Ordering::Relaxed);
            wal.append(noise(400_000, &mut rng)).unwrap()
        })
        .collect();
    // Break sectors inside each payload, which a search for block headers does not need.
    for lsn in &lsns {
        let middle = usize::try_from(DATA_START + lsn.get()).unwrap() + 100_000;
        (0..80).step_by(10).for_each(|n| disk.break_sector(&first_segment(&disk), middle / SECTOR + n));
    }
    for (n, lsn) in lsns.iter().enumerate() {
        assert_eq!(wal.find_time(time(START + n as u64)).unwrap(), Some(*lsn));
    }
}

#[test]
fn corruption_with_unreadable_page_is_one_extent() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(8);
    let wal = options().open_on(Arc::new(disk.clone())).unwrap();
    let mut batch = wal.batch();
    let offsets: Vec<_> = (0..30).map(|_| batch.push(noise(2_000, &mut rng))).collect();
    let first = wal.commit(&batch).unwrap();
    let next = wal.append(noise(500, &mut rng)).unwrap();
    let (wal, name) = reopened(&disk, wal);
    let lost = offsets[25].from_first(first.first);
    flip(&disk, &name, block_of(first.first) + 9);
    flip(&disk, &name, lost.get() + 4);
    disk.break_sector(&name, usize::try_from(DATA_START + block_of(first.first)).unwrap() / SECTOR + 2);
    let Err(Error::Corruption(damage)) = wal.read(lost) else {
        panic!("expected corruption: the record boundary is unknown")
    };
    assert_eq!(
        damage.lsns.start.get()..damage.lsns.end.get(),
        block_of(first.first)..block_of(next),
        "{damage}"
    );
}
