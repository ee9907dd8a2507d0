//! Compressed records are read, verified and backed up like any others. Corruption affects only the
//! records that were compressed together with the corrupt bytes.

use std::assert_matches;
use std::time::Duration;

use proptest::prelude::*;
use seawall::format::block::BLOCK_HEADER;
use seawall::inspect::verify_on;
use seawall::io::sim::{CrashStyle, Rng, SimDisk};
use seawall::io::{Access, Disk, RealDisk, read_exact_at, write_all_at};
use seawall::repair::{Choice, Plan};
use seawall::{Batch, Compression, Error, Label, LogView, Lsn, Options, Verdict, Wal, verify};
use seawall_test_support::damage::{disk_of, files_of};
use seawall_test_support::search::{cases, sized};
use std::sync::Arc;

fn options() -> Options {
    let options = Options::new().segment_size(256 << 10).first_segment_size(256 << 10);
    options.compression(Compression::Always).idle_marker(Duration::from_millis(1))
}

fn label(n: u64) -> Label {
    Label { kind: 1, stream: n % 7, sequence: n, extra: 3 }
}

/// Mostly JSON documents of a few hundred bytes; a few payloads are long, empty or random.
fn payload(n: u64, rng: &mut Rng) -> Vec<u8> {
    match rng.below(20) {
        0 => Vec::new(),
        1 => vec![0; 20_000],
        2 => (0..rng.below(600)).map(|_| rng.below(256) as u8).collect(),
        _ => {
            format!("{{\"order\":{},\"state\":\"paid\",\"number\":{n}}}", rng.below(1 << 40)).repeat(4).into()
        }
    }
}

type Records = Vec<(Lsn, Option<Label>, Vec<u8>)>;

/// Batches of different sizes, with and without labels.
fn write(wal: &Wal, from: u64, rng: &mut Rng) -> Records {
    let mut batch = wal.batch();
    let mut pushed = Vec::new();
    for n in from..from + 1 + rng.below(300) {
        let payload = payload(n, rng);
        let label = (rng.below(4) > 0).then_some(label(n));
        let at = match label {
            Some(label) => batch.push_labelled(label, &[&payload]),
            None => batch.push(&payload),
        };
        pushed.push((at, label, payload));
        if batch.size_in_log() > 100 << 10 {
            break;
        }
    }
    let ticket = wal.submit(&batch).unwrap();
    let records: Records =
        pushed.into_iter().map(|(at, label, payload)| (ticket.lsn_of(at), label, payload)).collect();
    let (last, _, payload) = records.last().unwrap();
    assert_eq!(wal.read(*last).unwrap().payload(), payload, "before it is durable");
    ticket.wait().unwrap();
    records
}

/// Checks that every read path returns the records as written.
fn check(wal: &Wal, records: &Records) {
    let found: Records = wal
        .iter()
        .map(|record| record.unwrap())
        .map(|record| (record.lsn(), record.label(), record.payload().to_vec()))
        .collect();
    assert!(found == *records, "{} of {} records", found.len(), records.len());
    let mut reader = wal.reader();
    for (lsn, label, payload) in records.iter().rev().step_by(3) {
        assert_eq!(reader.read(*lsn).unwrap().payload(), payload);
        assert_eq!(wal.read(*lsn).unwrap().label(), *label);
        assert_matches!(wal.read(lsn.plus(8)), Err(Error::NotFound { .. }) | Ok(_));
    }
    let heads = wal.segments().into_iter().flat_map(|segment| {
        let reader = wal.segment_reader(segment.id).unwrap();
        reader.heads().map(|head| head.unwrap()).map(|head| (head.lsn, head.label)).collect::<Vec<_>>()
    });
    assert!(heads.eq(records.iter().map(|(lsn, label, _)| (*lsn, *label))));
}

fn log(seed: u64, batches: u64) -> (tempfile::TempDir, Wal, Records) {
    let dir = tempfile::tempdir().unwrap();
    let align = [8, 64, 512, 4096][usize::try_from(seed % 4).unwrap()];
    let wal = options().block_align(align).open(dir.path()).unwrap();
    let mut rng = Rng::new(seed);
    let records = (0..batches).flat_map(|n| write(&wal, n * 1000, &mut rng)).collect();
    (dir, wal, records)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: cases(3, 12), ..ProptestConfig::default() })]

    #[test]
    fn records_round_trip(seed in any::<u64>(), mapped in any::<bool>()) {
        let (dir, wal, mut records) = log(seed, 12);
        check(&wal, &records);
        let stats = wal.stats();
        prop_assert!(stats.written_bytes < stats.batch_bytes, "{stats:?}");
        drop(wal);
        // A handle with compression off can read the log and append to it.
        let wal = options().compression(Compression::Never).mmap(mapped).open(dir.path()).unwrap();
        check(&wal, &records);
        records.extend(write(&wal, 1 << 20, &mut Rng::new(seed)));
        check(&wal, &records);
        let copy = tempfile::tempdir().unwrap();
        let report = wal.backup(copy.path(), |_| Ok(())).unwrap();
        prop_assert_eq!(report.records, records.len() as u64);
        check(&options().open(copy.path()).unwrap(), &records);
        wal.close().unwrap();
        let report = verify(dir.path()).unwrap();
        prop_assert_eq!(report.verdict(), Verdict::Whole);
        let viewed = LogView::open(dir.path()).unwrap();
        let viewed: usize = viewed.segments().iter().map(|segment| segment.heads().count()).sum();
        prop_assert_eq!(viewed, records.len());
    }

    #[test]
    fn acknowledged_records_survive_crash(seed in any::<u64>()) {
        let mut disk = SimDisk::new();
        let mut rng = Rng::new(seed);
        let mut records = Records::new();
        for run in 0..4 {
            let wal = options().threads(false).open_on(Arc::new(disk.clone())).unwrap();
            check(&wal, &records);
            for n in 0..3 {
                records.extend(write(&wal, run * 10_000 + n * 1000, &mut rng));
            }
            // A crash keeps, loses or tears unsynced writes. A kill leaves an unconfirmed tail,
            // which recovery rewrites.
            disk = if run % 2 == 0 { disk.crash(CrashStyle::Chaos(rng.below(1 << 40))) } else { disk.kill() };
        }
        check(&options().threads(false).open_on(Arc::new(disk)).unwrap(), &records);
    }
}

/// The stored bytes of a compressed block can end at any offset between two alignment boundaries.
#[test]
fn cold_read_at_every_compressed_length() {
    for align in [8, 512, 4096] {
        let disk = SimDisk::new();
        let mut rng = Rng::new(align.into());
        let options = options().segment_size(64 << 20).first_segment_size(64 << 20).threads(false);
        let wal = options.clone().block_align(align).open_on(Arc::new(disk.clone())).unwrap();
        let mut last = Vec::new();
        for n in 0..520 {
            let noise: Vec<u8> = (0..n * 8).map(|_| rng.draw().to_le_bytes()[0]).collect();
            let mut batch = wal.batch();
            batch.push(vec![1; 10_000]);
            batch.push(noise);
            let offset_in_batch = batch.push(vec![2; 10_000]);
            last.push(offset_in_batch.from_first(wal.commit(&batch).unwrap().first));
        }
        wal.close().unwrap();
        let wal = options.open_on(Arc::new(disk)).unwrap();
        for (n, lsn) in last.into_iter().enumerate() {
            let read = wal.read(lsn).unwrap_or_else(|e| panic!("block {n}, aligned to {align}: {e}"));
            assert!(read.payload() == [2; 10_000], "block {n}, aligned to {align}");
        }
    }
}

/// Any corrupt byte in a block's table or pieces is detected, and each read returns an error or the
/// original record.
#[test]
fn corruption_is_limited_to_its_chunk() {
    let disk = SimDisk::new();
    let wal = options().threads(false).open_on(Arc::new(disk.clone())).unwrap();
    let mut batch = Batch::new();
    let offsets: Vec<_> = (0..500u64).map(|n| batch.push_labelled(label(n), &[text(n).as_bytes()])).collect();
    let first = wal.commit(&batch).unwrap();
    let lsns: Vec<Lsn> = offsets.into_iter().map(|at| at.from_first(first.first)).collect();
    wal.append(b"what proves it durable").unwrap();
    wal.close().unwrap();
    let files = files_of(&disk);
    let name = files.keys().find(|name| name.ends_with(".seg")).unwrap().clone();
    let begin = 8192 + BLOCK_HEADER;
    let used = files[&name][begin..].windows(64).position(|bytes| bytes.iter().all(|b| *b == 0)).unwrap();
    assert!(used > 10_000 && used * 2 < lsns.len() * text(0).len(), "{used} bytes");
    // No read needs the padding after the pieces, or the copy of the table's head that follows it.
    for at in (begin..begin + used - (7 + 16)).step_by(sized(1499, 199)) {
        let mut damaged = files.clone();
        damaged.get_mut(&name).unwrap()[at] ^= 4;
        let disk = disk_of(&damaged);
        let report = verify_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>)).unwrap();
        assert_eq!(report.verdict(), Verdict::Damaged, "byte {at}");
        let view = LogView::open_damaged_on(&(Arc::new(disk) as Arc<dyn Disk>)).unwrap();
        let mut hit = 0;
        for (n, lsn) in lsns.iter().enumerate() {
            match view.segments()[0].read(*lsn) {
                Ok(record) => {
                    assert_eq!(record.payload(), text(n as u64).as_bytes());
                    assert_eq!(record.label(), Some(label(n as u64)));
                }
                Err(Error::Corruption(_)) => hit += 1,
                Err(e) => panic!("{e}"),
            }
        }
        let in_table = at < begin + 200;
        assert!(hit > 0 && (in_table || hit < lsns.len() / 3), "byte {at}: {hit} records");
    }
}

/// `open` and `verify` both report the file offset of the corrupt chunk, not the offset that its
/// records would have uncompressed. The chunks that still decompress identify the affected streams.
#[test]
fn corruption_is_reported_at_stored_offset() {
    let disk = SimDisk::new();
    let wal = options().threads(false).open_on(Arc::new(disk.clone())).unwrap();
    for stream in [20, 30] {
        let mut batch = Batch::new();
        for n in 0..200 {
            batch.push_labelled(Label { kind: 1, stream, sequence: n, extra: 0 }, &[text(n).as_bytes()]);
        }
        wal.commit(&batch).unwrap();
    }
    wal.close().unwrap();
    let mut files = files_of(&disk);
    let name = files.keys().find(|name| name.ends_with(".seg")).unwrap().clone();
    // An offset in the middle of the first block's stored bytes.
    let at = 8192 + 5000;
    files.get_mut(&name).unwrap()[at] ^= 1;
    let disk = Arc::new(disk_of(&files)) as Arc<dyn Disk>;
    let report = verify_on(&disk).unwrap();
    assert_eq!(report.problems.len(), 1, "{report}");
    let Err(Error::Corruption(refused)) = options().threads(false).open_on(disk) else { panic!("{report}") };
    assert_eq!(refused.offset, report.problems[0].offset);
    assert!((at as u64 - 4000..=at as u64).contains(&refused.offset), "{refused}");
    let streams: Vec<u64> = refused.hit.iter().map(|hit| hit.stream).collect();
    assert_eq!(streams, [20, 30], "{refused}");
}

/// A failed read is not cached. A compressed record stays readable if only its block header is
/// corrupt.
#[test]
fn failed_read_is_not_cached() {
    for (mapped, at, is_read) in [(true, 5, true), (true, 45, false), (false, 5, true), (false, 45, false)] {
        let dir = tempfile::tempdir().unwrap();
        let wal = options().open(dir.path()).unwrap();
        let lsns: Vec<Lsn> = (0..4u8).map(|n| wal.append([n; 20_000]).unwrap()).collect();
        wal.close().unwrap();
        drop(wal);
        // A new handle has no cached block information.
        let wal = options().mmap(mapped).open(dir.path()).unwrap();
        let name = seawall::format::segment::file_name(wal.segments()[0].id, Lsn::ZERO);
        let file = RealDisk::open(dir.path()).unwrap().open(&name, Access::ReadWrite).unwrap();
        let offset = 8192 + lsns[1].get() - BLOCK_HEADER as u64 + at;
        let mut byte = [0];
        read_exact_at(&*file, &mut byte, offset).unwrap();
        write_all_at(&*file, &[byte[0] ^ 1], offset).unwrap();
        let read = |n: usize| wal.read(lsns[n]).map(|record| record.payload()[0]);
        assert_eq!(read(2).unwrap(), 2);
        assert_eq!(read(1).is_ok(), is_read, "byte {at}");
        write_all_at(&*file, &byte, offset).unwrap();
        assert_eq!(read(1).unwrap(), 1, "byte {at}");
    }
}

fn text(n: u64) -> String {
    format!("{{\"order\":{},\"state\":\"paid\"}}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(5)
}

/// A compressed block fills only the start of its extent. In a recycled file the rest holds stale
/// data.
#[test]
fn backup_omits_stale_bytes() {
    const OLD: &[u8] = b"of the time before";
    let dir = tempfile::tempdir().unwrap();
    let copy = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    for _ in 0..300 {
        wal.append(OLD.repeat(100)).unwrap();
    }
    wal.release(wal.durable_lsn()).unwrap();
    let mut records: Records = (0..20).flat_map(|n| write(&wal, n * 1000, &mut Rng::new(n))).collect();
    // Also release the segment that holds both old and new records.
    wal.release(wal.segments()[1].first_lsn).unwrap();
    records.retain(|(lsn, ..)| *lsn >= wal.first_lsn());
    // The log may remove or rename a file meanwhile.
    let is_old = |path: std::path::PathBuf| {
        std::fs::read(path).is_ok_and(|bytes| bytes.windows(OLD.len()).any(|bytes| bytes == OLD))
    };
    let has_stale_bytes = |dir: &std::path::Path| {
        let files = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
        files.filter(|path| path.extension().is_some_and(|e| e == "seg")).any(is_old)
    };
    assert!(has_stale_bytes(dir.path()), "no file was recycled");
    wal.backup(copy.path(), |_| Ok(())).unwrap();
    assert!(!has_stale_bytes(copy.path()));
    check(&options().open(copy.path()).unwrap(), &records);
}

/// A repair rewrites the blocks before the corruption.
#[test]
fn repair_keeps_blocks_before_corruption() {
    let disk = SimDisk::new();
    let mut rng = Rng::new(5);
    let on = |disk: &SimDisk| Arc::new(disk.clone()) as Arc<dyn Disk>;
    let options = || options().segment_size(1 << 20).first_segment_size(1 << 20);
    let wal = options().threads(false).open_on(on(&disk)).unwrap();
    let batches: Vec<Records> = (0..4).map(|n| write(&wal, n * 1000, &mut rng)).collect();
    wal.close().unwrap();
    let name = disk.files().into_iter().find(|name| name.ends_with(".seg")).unwrap();
    let mut bytes = disk.contents(&name).unwrap();
    let last = usize::try_from(batches[3][0].0.get()).unwrap() + 8192;
    assert!(bytes.len() > last, "the log must fit in its first segment");
    // Corrupt the last block's chunk table.
    bytes[last + 4] ^= 1;
    disk.put(&name, bytes);
    assert!(options().threads(false).open_on(on(&disk)).is_err());
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(None).unwrap();
    let wal = options().threads(false).open_on(on(&disk)).unwrap();
    check(&wal, &batches[..3].concat());
}
