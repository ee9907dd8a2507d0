//! Writing or reading a snapshot of any size needs memory for only one chunk.
//!
//! This binary has a single test, because its allocator counts all allocations.
#![cfg(feature = "raft")]

use std::io::{Read as _, Write as _};

use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_test_support::counting_allocator::peak_of;
use seawall_test_support::raft::{conf, entry, hard};

#[global_allocator]
static ALLOCATOR: seawall_test_support::counting_allocator::Counting =
    seawall_test_support::counting_allocator::Counting;

const CHUNK: usize = 256 << 10;
const PIECES: u32 = 1024;
const PIECE: usize = 64 << 10;

#[test]
fn memory_is_bounded_by_chunk_size() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().segment_size(1 << 20).threads(false);
    let log = RaftOptions::new()
        .first_start(true)
        .node_id(1)
        .wal(wal)
        .snapshot_chunk(256 << 10)
        .open(dir.path())
        .unwrap();
    let group = log.create_group(1, conf(&[1])).unwrap();
    let mut batch = log.batch();
    batch.append(1, &[entry(1, 1)]).unwrap();
    batch.set_hard_state(1, &hard(1, 1, 1)).unwrap();
    batch.set_applied(1, 1, 1).unwrap();
    log.commit(batch).unwrap();

    // The words of piece `n` count up from `n`.
    let words: Vec<u8> = (0u32..).flat_map(u32::to_le_bytes).take(2 * PIECE).collect();
    let piece = |n: u32| &words[4 * n as usize..][..PIECE];
    let len = u64::from(PIECES) * PIECE as u64;
    let write = peak_of(|| {
        let mut sink = group.snapshot_sink(1, &conf(&[1])).unwrap();
        for n in 0..PIECES {
            sink.write_all(piece(n)).unwrap();
        }
        assert_eq!(sink.written(), len);
        sink.finish().unwrap();
    });
    let mut seen = vec![0; PIECE];
    let read = peak_of(|| {
        let mut source = group.snapshot_source().unwrap().unwrap();
        assert_eq!(source.len(), len);
        for n in 0..PIECES {
            source.read_exact(&mut seen).unwrap();
            assert!(seen == piece(n), "piece {n}");
        }
        assert_eq!((source.position(), source.remaining(), source.read(&mut seen).unwrap()), (len, 0, 0));
    });
    println!("{len} bytes in chunks of {CHUNK}: {write} bytes of heap to write, {read} to read");
    // A growing buffer may briefly exist twice.
    for used in [write, read] {
        assert!(used < 2 * CHUNK, "{used} bytes of heap");
    }
}
