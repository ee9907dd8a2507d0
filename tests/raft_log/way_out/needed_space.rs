//! The error of a full disk says how much free space the refused write needs.

use std::fmt::Display;
use std::sync::Arc;

use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall::raft::RaftOptions;
use seawall_test_support::raft::{conf, entry};
use seawall_test_support::way_out::needed_bytes;

use super::small_log::{append, open, options, set_field};

fn leave_free(disk: &SimDisk, bytes: u64) {
    const LARGE: u64 = u64::MAX / 2;
    disk.set_space(Some(LARGE));
    disk.set_space(Some(LARGE - disk.free_space().unwrap() + bytes));
}

/// Repeats `write` on a full disk until it is refused, and then with the space that its error asks
/// for. Returns that space.
fn needed_for<T, E: Display>(disk: &SimDisk, mut write: impl FnMut() -> Result<T, E>) -> u64 {
    leave_free(disk, 0);
    let refused = std::iter::repeat_with(&mut write).find_map(Result::err).unwrap();
    let needed = needed_bytes(&refused);
    leave_free(disk, needed);
    // The log may have asked for its next segment before the space was added.
    if let Err(again) = write().or_else(|_| write()) {
        panic!("{refused}, and then: {again}");
    }
    needed
}

#[test]
fn an_append_needs_a_segment_that_holds_it() {
    for (size, segment) in [(30_000, 1 << 20), (3_000_000, 4 << 20)] {
        let disk = SimDisk::new();
        let wal = Options::new().threads(false).open_on(Arc::new(disk.clone())).unwrap();
        wal.append(b"the first record").unwrap();
        let needed = needed_for(&disk, || wal.append(vec![7; size]));
        assert!((segment..2 * segment).contains(&needed), "{needed}");
    }
}

#[test]
fn an_append_needs_the_space_that_the_reserve_has_spent() {
    let disk = SimDisk::new();
    let log = open(&disk, options());
    let queue = log.create_group(0, None).unwrap();
    (0..100).for_each(|_| assert!(append(&log, 0, 10_000)));
    let write = || queue.append(&[[7; 10_000]]).map(|(_, ticket)| ticket.wait().unwrap());
    leave_free(&disk, 0);
    while write().is_ok() {}
    super::small_log::spend_reserve(&log);
    assert!(needed_for(&disk, write) > 256 << 10);
    assert!(set_field(&log, 0, b"there is space again"));
}

#[test]
fn a_snapshot_needs_the_space_for_its_file() {
    const STATE: usize = 5_000_000;
    let disk = SimDisk::new();
    let log = RaftOptions::new().first_start(true).wal(options()).open_on(Arc::new(disk.clone())).unwrap();
    let group = log.create_group(1, conf(&[1])).unwrap();
    let mut batch = log.batch();
    batch.append(1, &[entry(1, 1)]).unwrap();
    batch.set_commit(1, 1).unwrap();
    log.commit(batch).unwrap();
    let needed = needed_for(&disk, || group.checkpoint(1, &conf(&[1]), vec![1; STATE], 0));
    assert!((STATE as u64..STATE as u64 + (1 << 20)).contains(&needed), "{needed}");
}
