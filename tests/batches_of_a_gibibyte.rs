//! A plain log takes a record or a batch of exactly 1 GiB, with a small multiple of that in memory,
//! and without taking its disk for stalled.
//!
//! This binary has a single test, because its allocator counts all allocations.
#![cfg(feature = "lz4")]

use std::sync::Arc;

use seawall::io::sim::Rng;
use seawall::{Compression, LogView, Lz4, Options, verify};
use seawall_test_support::counting_allocator::{Counting, allocated, peak_of};
use seawall_test_support::encryption::with_keys;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const MIB: usize = 1 << 20;
const GIB: usize = 1 << 30;

/// Runs `step`, which may allocate `most` GiB, and a fifth of one for everything else.
fn within(most: usize, name: &str, step: impl FnOnce()) {
    let peak = peak_of(step);
    println!("  {name}: {} MiB", peak / MIB);
    assert!(peak <= most * GIB + GIB / 5, "{name}");
}

/// `copies` are the most copies of the payload that an append and a read need at a time.
fn round_trip(name: &str, options: &Options, payload: &[u8], copies: [usize; 2]) {
    println!("{name}");
    let [dir, backup] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let wal = options.open(dir.path()).unwrap();
    wal.append(b"before").unwrap();
    let before = allocated();
    within(copies[0], "append", || _ = wal.append(payload).unwrap());
    let after = wal.append(b"after").unwrap();
    assert!(allocated() < before + MIB, "a buffer was kept");
    within(1, "backup", || _ = wal.backup(backup.path()).unwrap());
    wal.checkpoint(after).unwrap();
    wal.append(b"last").unwrap();
    let stats = wal.stats();
    assert!(stats.disk_bytes < 8 * MIB as u64 && stats.stalls == 0 && stats.failovers == 0, "{stats:?}");

    within(1, "verify", || assert!(verify(backup.path()).unwrap().is_ok()));
    let view = LogView::open(backup.path()).unwrap().with_codecs_of(options);
    let segment = &view.segments()[1];
    let lsn = segment.heads().next().unwrap().unwrap().lsn;
    within(copies[1], "read", || assert!(segment.read(lsn).unwrap().payload() == payload));
}

#[test]
fn a_gibibyte_is_written_and_read() {
    let mut rng = Rng::new(1);
    let noise: Vec<u8> = (0..MIB / 8).flat_map(|_| rng.draw().to_le_bytes()).collect();
    // LZ4 finds no match at this distance.
    let mut payload = noise.repeat(1024);
    let encrypted = || Options::new().encryption(with_keys(&[1]));
    let standby = tempfile::tempdir().unwrap();
    round_trip("no options", &Options::new(), &payload, [2, 1]);
    round_trip("a standby", &Options::new().standby(standby.path()), &payload, [2, 1]);
    round_trip("encryption", &encrypted(), &payload, [2, 2]);
    payload[..GIB / 8].fill(0);
    round_trip("LZ4", &Options::new().codec(Arc::new(Lz4)), &payload, [2, 2]);
    round_trip("LZ4 and encryption", &encrypted().codec(Arc::new(Lz4)), &payload, [2, 3]);

    println!("1,024 records");
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().compression(Compression::Always);
    let wal = options.open(dir.path()).unwrap();
    let mut batch = wal.batch();
    payload.chunks(MIB).for_each(|record| _ = batch.push(record));
    within(1, "commit", || _ = wal.commit(&batch).unwrap());
    drop((batch, wal));
    within(1, "open", || assert_eq!(options.open(dir.path()).unwrap().iter().count(), 1024));
}
