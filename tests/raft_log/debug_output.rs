//! No `Debug` prints a mapping, or data that its value was not given.

use std::fmt::Debug;
use std::sync::Arc;

use seawall::io::{Disk, RealDisk};
use seawall::raft::inspect::RaftView;
use seawall::raft::{RaftOptions, ReadyLoop, SafeStorage};
use seawall::{Flush, LogView, Options};
use seawall_test_support::raft::{conf, entry};

const SECRET: &[u8] = b"swordfish";

#[track_caller]
fn check(value: &dyn Debug) {
    let text = format!("{value:?}");
    let as_numbers = format!("{SECRET:?}");
    let has_secret = text.contains("swordfish") || text.contains(as_numbers.trim_matches(['[', ']']));
    assert!(!has_secret && text.len() < 30_000, "{} bytes: {text:.3000}", text.len());
}

#[test]
fn handles_print_neither_records_nor_keys() {
    let dir = tempfile::tempdir().unwrap();
    let options =
        RaftOptions::new().create_by_default().wal(Options::new().segment_size(64 << 10).threads(false));
    let log = options.open(dir.path()).unwrap();
    let storage = log.create_group(7, conf(&[1])).unwrap();
    let wal = log.wal();
    let _unreleased = wal.hold(wal.first_lsn()).unwrap();
    let write = |index| {
        let mut entry = entry(index, 1);
        entry.data = SECRET.repeat(500).into();
        let mut batch = log.batch();
        batch.append(7, &[entry]).unwrap();
        batch.put(7, SECRET, SECRET).unwrap();
        batch
    };
    log.commit(write(1)).unwrap();
    // These readers map the first segment before its footer truncates the file.
    let mut reader = wal.reader();
    reader.read(wal.iter().next().unwrap().unwrap().lsn()).unwrap();
    let mut iter = wal.iter();
    iter.next();
    let mut follow = wal.follow(wal.first_lsn());
    follow.next();
    for index in 2..20 {
        log.commit(write(index)).unwrap();
    }
    assert!(wal.segments()[0].footer_bytes > 0);
    let ticket = log.submit_with(write(20), Flush::WithNext).unwrap();

    let mut batch = log.batch();
    batch.set_commit(7, 1).unwrap();
    let first = wal.segments()[0].id;
    let safe = SafeStorage::new(storage.clone());
    let handles: [&dyn Debug; 9] = [&reader, &iter, &follow, wal, &ticket, &batch, &log, &storage, &safe];
    handles.into_iter().for_each(check);
    check(&wal.segment_reader(first).unwrap());
    check(&wal.summary(first).unwrap());
    check(&wal.capture().unwrap());
    check(&log.submit_async(batch));
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    check(&ReadyLoop::start(&raft::Config::new(1), storage, &logger).unwrap().1);

    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path()).unwrap());
    let view = LogView::open_on(&disk).unwrap();
    check(&view);
    check(&seawall::groups::inspect::GroupView::of(&view).unwrap());
    check(&RaftView::of(&view).unwrap());
}

#[test]
fn streams_print_no_message() {
    let dir = tempfile::tempdir().unwrap();
    let streams = seawall::streams::Streams::open(dir.path()).unwrap();
    let stream = streams.stream("events").unwrap();
    stream.append(SECRET).unwrap();
    check(&streams);
    check(&stream);
}
