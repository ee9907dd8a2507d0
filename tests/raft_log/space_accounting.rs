//! `space` is accurate at any time, and a recount can run concurrently with a purge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use seawall::io::sim::SimDisk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall::{Options, Ticket};
use seawall_test_support::raft::{conf, entry, hard, recount};
use seawall_test_support::search::sized;

fn big(index: u64) -> raft::eraftpb::Entry {
    let mut big = entry(index, 1);
    big.data = vec![7; 9000].into();
    big
}

fn submit(log: &RaftLog, group: u64, index: u64) -> Ticket {
    let mut batch = log.batch();
    batch.append(group, &[big(index)]).unwrap();
    batch.set_hard_state(group, &hard(1, 1, index)).unwrap();
    batch.set_applied(group, index, 1).unwrap();
    log.submit(batch).unwrap()
}

/// Nothing is flushed until a caller waits, so the staged batches span three segments while only
/// one exists.
#[test]
fn staged_bytes_count_as_pending() {
    let wal = Options::new().segment_size(64 << 10).threads(false).mmap(false);
    let log =
        RaftOptions::new().first_start(true).node_id(1).wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    for group in 1..=2 {
        log.create_group(group, conf(&[1])).unwrap();
    }
    let tickets: Vec<_> = (1..=8).flat_map(|n| [submit(&log, 1, n), submit(&log, 2, n)]).collect();
    let before = log.space().unwrap();
    assert_eq!(before.segments.len(), 1);
    let capacity = (64 << 10) - 8192;
    assert!(before.segments[0].live_bytes < capacity, "{before:?}");
    assert!(before.pending_bytes > capacity, "{before:?}");
    assert_eq!(before.live_bytes, before.segments[0].live_bytes + before.pending_bytes);
    for ticket in tickets {
        ticket.wait().unwrap();
    }
    let after = log.space().unwrap();
    assert!(after.segments.len() >= 3 && after.pending_bytes == 0, "{after:?}");
    assert_eq!(after.segments[0].live_bytes, before.segments[0].live_bytes);
    assert_eq!(after, recount(&log));
    let by_segment = |space: &seawall::raft::Space| {
        let mut sums = BTreeMap::new();
        for (segment, bytes) in space.groups.iter().flat_map(|g| g.pins.iter().copied()) {
            *sums.entry(segment).or_insert(0) += bytes;
        }
        sums
    };
    assert_eq!(by_segment(&after).len(), after.segments.len());
}

#[test]
fn recount_during_purge() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().segment_size(32 << 10);
    let log = RaftOptions::new().first_start(true).node_id(1).wal(wal).open(dir.path()).unwrap();
    for group in 1..=3 {
        log.create_group(group, conf(&[1])).unwrap();
    }
    let stop = AtomicBool::new(false);
    let counts = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                recount(&log);
                counts.fetch_add(1, Ordering::Relaxed);
            }
        });
        let begun = Instant::now();
        let mut freed = 0;
        for n in 1u64.. {
            // The recounting thread may start late.
            let is_enough = counts.load(Ordering::Relaxed) > 20 || begun.elapsed() > Duration::from_mins(1);
            if n > sized(80, 300) && is_enough {
                break;
            }
            for group in 1..=3 {
                submit(&log, group, n).wait().unwrap();
            }
            if n % 4 == 0 {
                for group in 1..=3 {
                    let storage = log.group(group).unwrap();
                    storage.save_snapshot(n, conf(&[1]), b"state").unwrap();
                    let mut batch = log.batch();
                    batch.compact(group, n).unwrap();
                    log.commit(batch).unwrap();
                }
                freed += log.purge().unwrap().segments_freed;
            }
        }
        stop.store(true, Ordering::Relaxed);
        assert!(freed > sized(25, 100), "{freed}");
    });
    assert!(counts.load(Ordering::Relaxed) > 20);
}
