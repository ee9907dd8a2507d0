//! Reading a whole log, or parts of it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use seawall::groups::{EntryKind, GroupOptions};
use seawall::io::sim::{Rng, SimDisk};
use seawall::io::{Disk, File};
use seawall::{Compression, LogView, Lsn, Options};
use seawall_test_support::counting_allocator::allocated_in_total;
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor};

use crate::{ALONE, Meter};

/// Bytes of which one half can be compressed away.
fn half_noise(rng: &mut Rng, len: usize) -> Vec<u8> {
    let mut bytes: Vec<u8> = (0..len / 16).flat_map(|_| rng.draw().to_le_bytes()).collect();
    bytes.resize(len, 0);
    bytes
}

#[test]
fn a_view_reads_ahead_only_for_a_sequential_reader() {
    const RECORDS: u64 = 20_000;
    let _alone = ALONE.lock();
    for compression in [Compression::Never, Compression::Always] {
        let dir = tempfile::tempdir().unwrap();
        let meter = Meter::default();
        let disk = meter.disk(dir.path());
        let options = Options::new().threads(false).compression(compression);
        let wal = options.open_on(disk.clone()).unwrap();
        let mut rng = Rng::new(1);
        for _ in 0..RECORDS / 2000 {
            let mut batch = wal.batch();
            for _ in 0..2000 {
                batch.push(half_noise(&mut rng, 100));
            }
            wal.commit(batch).unwrap();
        }
        wal.close().unwrap();
        let view = LogView::open_on(&disk).unwrap();
        let size: u64 = view.segments().iter().map(|segment| segment.used_bytes()).sum();

        let mut records = Vec::new();
        let all = meter.cost_of(|| {
            for segment in view.segments() {
                for head in segment.heads() {
                    records.push((segment, segment.read(head.unwrap().lsn).unwrap().lsn()));
                }
            }
        });
        let every = |step: usize| {
            meter.cost_of(|| {
                for (segment, lsn) in records.iter().step_by(step) {
                    assert_eq!(segment.read(*lsn).unwrap().payload().len(), 100);
                }
            })
        };
        let near = every(10);
        let far = every(500);
        println!("{compression:?}, {size} bytes: all {all:?}, every 10th {near:?}, every 500th {far:?}");
        assert_eq!(records.len() as u64, RECORDS);
        for cost in [all, near] {
            assert!(cost.calls < RECORDS / 50 && cost.bytes_read < 2 * size, "{cost:?}");
        }
        if compression == Compression::Never {
            assert!(far.calls <= 2 * 40 && far.bytes_read < size / 10, "{far:?}");
        }
    }
}

#[derive(Clone, Default)]
struct FailedReads(Arc<AtomicUsize>);

impl Interceptor for FailedReads {
    fn read_at(&self, file: &dyn File, _: &str, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let result = file.read_at(buf, offset);
        self.0.fetch_add(usize::from(result.is_err()), Ordering::Relaxed);
        result
    }
}

/// A drive can take seconds to fail a read.
#[test]
fn a_view_does_not_read_ahead_into_a_bad_sector_again() {
    let _alone = ALONE.lock();
    for (len, sector) in [(100, 5), (100, 90), (3000, 40)] {
        let sim = SimDisk::new();
        let options = Options::new().threads(false).compression(Compression::Never);
        let options = options.segment_size(1 << 20).first_segment_size(1 << 20);
        let wal = options.open_on(Arc::new(sim.clone())).unwrap();
        let mut batch = wal.batch();
        for _ in 0..500_000 / len {
            batch.push(vec![7; len]);
        }
        wal.commit(batch).unwrap();
        wal.close().unwrap();
        let failed = FailedReads::default();
        let disk: Arc<dyn Disk> = InterceptedDisk::wrap(Arc::new(sim.clone()), failed.clone());
        let view = LogView::open_on(&disk).unwrap();
        let segment = view.segments().iter().max_by_key(|segment| segment.used_bytes()).unwrap();
        let lsns: Vec<Lsn> = segment.heads().map(|head| head.unwrap().lsn).collect();

        sim.break_sector(segment.file_name(), sector);
        let lost = lsns.iter().filter(|lsn| segment.read(**lsn).is_err()).count();
        let failed = failed.0.load(Ordering::Relaxed);
        println!("records of {len} bytes, sector {sector}: {lost} lost, {failed} failed reads");
        assert!((1..=4096 / len + 2).contains(&lost), "{lost}");
        assert!(failed <= lost + 5, "{failed} failed reads for {lost} records");
    }
}

#[test]
fn a_scrub_reads_compressed_blocks_once() {
    let _alone = ALONE.lock();
    // A record of 200 kB is a piece of its own.
    for len in [1000, 200_000] {
        let dir = tempfile::tempdir().unwrap();
        let wal = Options::new().threads(false).compression(Compression::Always);
        let log = GroupOptions::new().wal(wal).open_on(Meter::default().disk(dir.path())).unwrap();
        let group = log.create_group(1, None).unwrap();
        let mut rng = Rng::new(2);
        for _ in 0..3 {
            let entries: Vec<_> = (0..2_000_000 / len).map(|_| half_noise(&mut rng, len)).collect();
            group.append(&entries).unwrap().1.wait().unwrap();
        }
        let report = log.scrub().unwrap();
        println!("records of {len} bytes: read {} bytes for 3 MB", report.bytes);
        assert!(report.problems.is_empty());
        assert!((3_000_000..5_000_000).contains(&report.bytes), "{report:?}");
    }
}

#[test]
fn a_scrub_reuses_its_buffer() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().threads(false).compression(Compression::Never);
    let log = GroupOptions::new().wal(wal).open(dir.path()).unwrap();
    let group = log.create_group(1, None).unwrap();
    for _ in 0..30 {
        group.append(&vec![[7; 1000]; 200]).unwrap().1.wait().unwrap();
    }
    let before = allocated_in_total();
    let report = log.scrub().unwrap();
    let allocated = allocated_in_total() - before;
    println!("allocated {allocated} bytes to scrub {}", report.bytes);
    assert!(report.problems.is_empty() && report.bytes > 6_000_000, "{report:?}");
    // Each record is copied once.
    assert!(allocated < 2 * report.bytes, "{allocated} bytes for {report:?}");
}

#[test]
fn finding_a_time_searches_one_segment() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let meter = Meter::default();
    let options = Options::new().segment_size(16 << 10).threads(false).mmap(false).newest_format(true);
    let wal = options.open_on(meter.disk(dir.path())).unwrap();
    let lsns: Vec<Lsn> = (0..200).map(|_| wal.append([7; 100]).unwrap()).collect();
    let long_ago = SystemTime::now() - Duration::from_hours(24);
    let cost = meter.cost_of(|| assert_eq!(wal.find_time(long_ago).unwrap(), Some(lsns[0])));
    println!("{} segments: {cost:?}", wal.segments().len());
    assert!(cost.calls < 30, "{cost:?}");
}

#[test]
fn each_earlier_run_of_a_tool_adds_few_calls() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let meter = Meter::default();
    let run = |_| {
        meter.cost_of(|| {
            let wal = Options::new().threads(false).open_on(meter.disk(dir.path())).unwrap();
            wal.append(b"one record").unwrap();
            wal.close().unwrap();
        })
    };
    let costs: Vec<_> = (0..=60).map(run).collect();
    println!("run 10: {:?}, run 60: {:?}", costs[10], costs[60]);
    assert!(costs[60].calls <= costs[10].calls + 50 * 4);
}

/// Each run begins a segment, for the reason in the header of `wal::recovery`.
#[test]
fn the_runs_of_a_tool_that_checkpoints_or_purges_leave_no_files() {
    let _alone = ALONE.lock();
    let checkpoint = |disk, _| {
        let wal = Options::new().open_on(disk).unwrap();
        wal.checkpoint(wal.append(b"one record").unwrap()).unwrap();
        wal.close().unwrap();
    };
    // The group keeps all its entries, so the purge must relocate them. It does so once the files
    // exceed two segments. Without threads, each footer has shortened its file by then, which is
    // the case with the most files.
    let purge = |disk, run| {
        let wal = Options::new().segment_size(64 << 10).threads(false);
        let log = GroupOptions::new().wal(wal).open_on(disk).unwrap();
        let group = if run == 0 { log.create_group(1, None).unwrap() } else { log.group(1).unwrap() };
        group.append(&[b"one entry"]).unwrap().1.wait().unwrap();
        log.purge().unwrap();
        log.close().unwrap();
    };
    let tools: [fn(Arc<dyn Disk>, u64); 2] = [checkpoint, purge];
    for tool in tools {
        let dir = seawall_test_support::gated_disk::quick_dir();
        let disk = Meter::default().disk(dir.path());
        let files_after = |run| {
            tool(disk.clone(), run);
            disk.list().unwrap().len()
        };
        let files: Vec<usize> = (0..60).map(files_after).collect();
        println!("{files:?}");
        assert!(files.iter().all(|count| *count <= 12), "{files:?}");
    }
}

#[test]
fn a_log_without_mappings_reads_ahead_when_it_passes_over_a_segment() {
    const ENTRIES: u64 = 20_000;
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let meter = Meter::default();
    let options = || GroupOptions::new().wal(Options::new().threads(false).mmap(false));
    let log = options().open_on(meter.disk(dir.path())).unwrap();
    log.create_group(1, None).unwrap();
    let mut batch = log.batch();
    for index in 0..ENTRIES {
        batch.append(1, index).unwrap().push(0, EntryKind::ZERO, &[&[7; 20]]).unwrap();
    }
    log.commit(batch).unwrap();
    log.close().unwrap();
    drop(log);

    // The open replays the newest segment, and the first write makes it get its footer.
    let cost = meter.cost_of(|| {
        let log = options().open_on(meter.disk(dir.path())).unwrap();
        log.create_group(2, None).unwrap();
        log.close().unwrap();
    });
    assert!(cost.calls < ENTRIES / 20, "{cost:?}");
}
