//! Background purging frees space and keeps the space bound. Its thread ends before the log closes.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::Entry;
use seawall::groups::{GroupLog, GroupOptions};
use seawall::io::sim::SimDisk;
use seawall::raft::{Error, RaftLog, RaftOptions};
use seawall::{Lsn, Options};
use seawall_test_support::raft::*;
use seawall_test_support::wait::until;

fn purging() -> RaftOptions {
    options().purge_in_background(SEGMENT)
}

/// Appends and commits about one kilobyte to group `id`.
fn grow(node: &Node, id: u64) {
    let next = node.group(id).recovered().last_index + 1;
    node.append_committed(id, next, next + 5, 1);
}

fn disk_and_live(log: &RaftLog) -> (u64, u64) {
    let space = log.space().unwrap();
    (space.disk_bytes, space.live_bytes)
}

#[test]
fn space_bound_holds_without_explicit_purge() {
    let mut node = Node::with(purging());
    (1..=3).for_each(|id| node.create(id));
    grow(&node, 1);
    for round in 0..300 {
        grow(&node, 2 + round % 2);
        if round % 20 == 19 {
            for id in 2..=3 {
                let last = node.group(id).recovered().last_index;
                node.snapshot_at(id, last - 5);
                node.compact(id, last - 5);
            }
        }
    }
    // The bound allows three segments, plus the one that is written between two purges.
    until("the bound", || {
        let (disk, live) = disk_and_live(node.log());
        disk <= 2 * live + 4 * SEGMENT
    });
    until("segments freed", || {
        let stats = node.log().wal().stats();
        stats.segments_removed + stats.segments_recycled > 10
    });
    assert!(node.log().background_purge_error().is_none());
    // The lagging group has everything it had, before and after a reopen.
    node.before_and_after_reopen(|node| {
        let (first, last, terms) = shape(&node.group(1));
        assert_eq!((first, last, terms.len()), (1, 6, 7));
        assert_eq!(entries(&node.group(1), 1, 7, None).unwrap()[5], entry(6, 1));
    });
}

#[test]
fn compaction_alone_triggers_purge() {
    let node = Node::with(purging());
    node.create(1);
    for _ in 0..200 {
        grow(&node, 1);
    }
    until("quiet", || node.log().wal().segments().len() > 5);
    let last = node.group(1).recovered().last_index;
    node.snapshot_at(1, last);
    node.compact(1, last);
    until("segments freed", || node.log().wal().segments().len() <= 2);
}

/// Appends 32 MiB to group 1, and drops them again.
fn append_and_drop(log: &GroupLog) {
    let group = log.group(1).map_or_else(|| log.create_group(1, None), Ok).unwrap();
    (0..32).for_each(|_| drop(group.append(&[vec![7; 1 << 20]]).unwrap()));
    let mut batch = log.batch();
    batch.purge(1, group.last().unwrap().unwrap()).unwrap();
    log.commit(batch).unwrap();
}

#[test]
fn a_large_log_frees_space_with_the_default_options() {
    let dir = tempfile::tempdir().unwrap();
    let log = GroupLog::open(dir.path()).unwrap();
    (0..5).for_each(|_| append_and_drop(&log));
    until("segments freed", || log.wal().first_lsn().get() > 64 << 20);
}

#[test]
fn a_program_that_runs_only_briefly_frees_space_too() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..5 {
        append_and_drop(&GroupLog::open(dir.path()).unwrap());
    }
    assert!(GroupLog::open(dir.path()).unwrap().wal().first_lsn().get() > 64 << 20);
}

/// The purge's budget follows the bytes that were appended since the open.
#[test]
fn brief_runs_keep_the_bound_beside_a_lagging_group() {
    let dir = tempfile::tempdir().unwrap();
    let open = || GroupOptions::new().wal(Options::new().segment_size(4 << 20)).open(dir.path()).unwrap();
    let lagging = open().create_group(2, None).unwrap();
    (0..80).for_each(|_| drop(lagging.append(&[vec![7; 1 << 20]]).unwrap()));
    drop(lagging);
    for _ in 0..8 {
        append_and_drop(&open());
    }
    let space = open().space().unwrap();
    assert!(space.disk_bytes < 2 * space.live_bytes + (48 << 20), "{} MiB", space.disk_bytes >> 20);
}

#[test]
fn a_small_log_frees_a_full_disk_with_the_default_options() {
    let disk = SimDisk::new();
    disk.set_space(Some(4 << 20));
    let wal = Options::new().segment_size(256 << 10);
    let log = GroupOptions::new().wal(wal).open_on(Arc::new(disk)).unwrap();
    let group = log.create_group(1, None).unwrap();
    let append = || group.append(&[vec![7; 50_000]]).map(|(_, ticket)| ticket.wait().unwrap());
    let hold = log.wal().hold(Lsn::ZERO).unwrap();
    while append().is_ok() {}
    let mut batch = log.batch();
    batch.purge(1, group.last().unwrap().unwrap()).unwrap();
    log.commit(batch).unwrap();
    // The purge that follows the commit finds nothing to free, so a refusal must ask for another.
    std::thread::sleep(Duration::from_millis(700));
    drop(hold);
    // The piece of the reserve that took the commit has space for a few appends only.
    (0..30).for_each(|_| until("an append", || append().is_ok()));
}

/// The undo of a repair needs the segments that the log had before.
#[test]
fn marking_or_unmarking_a_large_log_frees_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).open(dir.path()).unwrap();
    log.create_group(1, conf(&[1, 2, 3])).unwrap();
    let _hold = log.wal().hold(Lsn::ZERO).unwrap();
    // Each entry replaces the one before it.
    for term in 1..=17 {
        let mut batch = log.batch();
        batch.append(1, &[Entry { data: vec![7; 8 << 20].into(), ..entry(1, term) }]).unwrap();
        log.commit(batch).unwrap();
    }
    log.close().unwrap();
    std::fs::write(dir.path().join("lost-data"), []).unwrap();
    for _ in 0..2 {
        let log = RaftLog::open(dir.path()).unwrap();
        assert!(log.group(1).unwrap().recovered().forgotten.is_some());
        assert_eq!(log.wal().first_lsn(), Lsn::ZERO);
        log.close().unwrap();
    }
    let log = RaftLog::open(dir.path()).unwrap();
    assert_eq!(log.unmark(|_| true).unwrap(), [1]);
    log.close().unwrap();
    assert_eq!(log.wal().first_lsn(), Lsn::ZERO);
}

/// The negative control of the tests with the option.
#[test]
fn a_small_log_has_no_purge_thread_by_default() {
    let node = Node::new();
    node.create(1);
    for _ in 0..200 {
        grow(&node, 1);
    }
    let last = node.group(1).recovered().last_index;
    node.snapshot_at(1, last);
    node.compact(1, last);
    std::thread::sleep(Duration::from_millis(900));
    assert!(node.log().wal().segments().len() > 5);
}

#[test]
fn dropping_last_handle_stops_thread() {
    let mut node = Node::with(purging());
    node.create(1);
    for round in 0..40 {
        for _ in 0..4 {
            grow(&node, 1);
        }
        // A purge is due or under way. Opening would fail if the log were still locked.
        match round % 2 {
            0 => node.reopen(),
            _ => {
                node.log().close().unwrap();
                node.reopen();
            }
        }
    }
    assert_eq!(node.group(1).recovered().last_index, 40 * 4 * 6);
}

#[test]
fn errors_are_reported_and_appends_continue() {
    let mut node = Node::new();
    (1..=2).for_each(|id| node.create(id));
    grow(&node, 1);
    for _ in 0..200 {
        grow(&node, 2);
    }
    node.log().close().unwrap();
    node.close();
    damage(&node, &entry(1, 1).data);
    // The segment has a footer, so opening does not read it.
    let log = purging().open(node.dir.path()).unwrap();
    let group = log.group(2).unwrap();
    let last = group.recovered().last_index;
    let term = 1;
    let mut batch = log.batch();
    batch.set_applied(2, last, term).unwrap();
    log.commit(batch).unwrap();
    group.save_snapshot(last, conf(&[1, 2, 3]), b"state").unwrap();
    let mut batch = log.batch();
    batch.compact(2, last).unwrap();
    log.commit(batch).unwrap();
    // Group 1's corrupt records cannot be relocated, and the purge must not discard them.
    until("an error", || log.background_purge_error().is_some());
    let error = log.background_purge_error().unwrap();
    assert_matches!(error, Error::Log(seawall::Error::Corruption(_)));
    let mut batch = log.batch();
    batch.append(2, &[entry(last + 1, 1)]).unwrap();
    log.commit(batch).unwrap();
}

/// Corrupts a byte of the record that contains `content`.
fn damage(node: &Node, content: &[u8]) {
    let mut damaged = 0;
    for file in std::fs::read_dir(node.dir.path()).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(content.len()).position(|w| w == content) {
            bytes[at] ^= 1;
            std::fs::write(&path, bytes).unwrap();
            damaged += 1;
        }
    }
    assert_eq!(damaged, 1);
}

/// Relocation is written in small batches, so that a concurrent commit waits for at most one of
/// them.
#[test]
fn relocation_uses_small_batches() {
    let wal = seawall::Options::new().segment_size(256 << 10).threads(false);
    let node = Node::with(RaftOptions::new().create_by_default().node_id(1).wal(wal));
    (1..=2).for_each(|id| node.create(id));
    for _ in 0..150 {
        grow(&node, 1);
    }
    // Group 2 repeatedly replaces what it has, so that nearly all of the rest is dead.
    for term in 1..2000 {
        node.append(2, &[entry(1, term)]);
    }
    let before = node.log().wal().stats();
    let report = node.log().purge().unwrap();
    let after = node.log().wal().stats();
    assert!(report.bytes_relocated > 100 << 10, "{report:?}");
    let batches = report.bytes_relocated / (32 << 10);
    assert!(
        after.blocks - before.blocks >= batches,
        "{} blocks for {batches} batches",
        after.blocks - before.blocks
    );
    assert!(after.block_bytes.max() <= 36 << 10, "a block of {} bytes", after.block_bytes.max());
}
