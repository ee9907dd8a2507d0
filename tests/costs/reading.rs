//! Reading a whole log, or parts of it.

use std::time::{Duration, SystemTime};

use seawall::groups::GroupOptions;
use seawall::io::sim::Rng;
use seawall::{Compression, LogView, Lsn, Options};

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
fn finding_a_time_searches_one_segment() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let meter = Meter::default();
    let options = Options::new().segment_size(16 << 10).threads(false).mmap(false).newest_format(true);
    let wal = options.open_on(meter.disk(dir.path())).unwrap();
    let lsns: Vec<Lsn> = (0..200).map(|_| wal.append([7; 100]).unwrap()).collect();
    let long_ago = SystemTime::now() - Duration::from_secs(86_400);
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
