//! A full disk on which one kind of call on the reserve fails.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use seawall::groups::{Field, GroupLog, GroupOptions, Position, State};
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};

use super::small_log::{
    SPACE, append, assert_way_out, create_groups, drop_entries, options, small_disk, spend_reserve,
    take_free_space,
};
use super::standby::{create_until_refused, open_pair};
use super::two_reserves::{ENTRIES, GROUPS, checkpoint, filled, reserve_of};

/// While it is on, each call `op` on a reserve file fails with `error`.
#[derive(Clone)]
struct ReserveFault {
    op: Op<'static>,
    error: ErrorKind,
    is_on: Arc<AtomicBool>,
}

impl ReserveFault {
    fn new(op: Op<'static>, error: ErrorKind) -> Self {
        ReserveFault { op, error, is_on: Arc::default() }
    }

    fn wrap(&self, disk: &SimDisk) -> Arc<dyn Disk> {
        InterceptedDisk::wrap(Arc::new(disk.clone()), self.clone())
    }

    fn set(&self, is_on: bool) {
        self.is_on.store(is_on, Ordering::Relaxed);
    }
}

impl Interceptor for ReserveFault {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if op == self.op && name.ends_with("reserve") && self.is_on.load(Ordering::Relaxed) {
            return Err(self.error.into());
        }
        call()
    }
}

fn reserve_size(disk: &SimDisk) -> usize {
    disk.contents("reserve").map_or(0, |bytes| bytes.len())
}

fn with_some_segments(disk: Arc<dyn Disk>) -> GroupLog {
    let log = GroupOptions::new().wal(options()).open_on(disk).unwrap();
    create_groups(&log, 0..1, 1);
    (0..300).for_each(|_| assert!(append(&log, 0, 3000)));
    log
}

#[test]
fn a_failed_sync_does_not_excuse_data_that_the_reserve_cannot_grow_for() {
    let disk = small_disk();
    let fault = ReserveFault::new(Op::SyncAll, ErrorKind::Other);
    let log = with_some_segments(fault.wrap(&disk));
    create_groups(&log, 1000..1010, 3900);
    take_free_space(&disk);
    fault.set(true);
    create_until_refused(&log);
    fault.set(false);
    assert_way_out(&log);
}

#[test]
fn growth_whose_sync_has_failed_is_synced_with_the_next_attempt() {
    let disk = small_disk();
    let fault = ReserveFault::new(Op::SyncAll, ErrorKind::Other);
    let log = with_some_segments(fault.wrap(&disk));
    let space = SPACE - disk.free_space().unwrap();
    disk.set_space(Some(space));
    create_until_refused(&log);
    let before = reserve_size(&disk);

    disk.set_space(Some(space + 4096));
    // Each refusal follows an attempt to grow the reserve.
    for is_failing in [true, false] {
        fault.set(is_failing);
        let mut batch = log.batch();
        let state = State::new().with(Field::ALL[8], Position::default(), &[7; 3900]);
        (1000..1005).for_each(|group| batch.create_group(group, None, state.clone()).unwrap());
        assert!(log.commit(batch).is_err_and(|refused| refused.is_full()));
    }
    assert!(reserve_size(&disk) > before);
    assert_eq!(reserve_size(&disk), reserve_size(&disk.crash(CrashStyle::LoseAll)));
}

#[test]
fn a_recreated_reserve_whose_sync_has_failed_is_synced_with_the_next_attempt() {
    let disk = small_disk();
    let fault = ReserveFault::new(Op::SyncAll, ErrorKind::Other);
    let log = with_some_segments(fault.wrap(&disk));
    take_free_space(&disk);
    while append(&log, 0, 3000) {}
    let whole = reserve_size(&disk);

    // The reserve becomes a segment, and the rest of its space becomes a new file.
    fault.set(true);
    drop_entries(&log, 0);
    fault.set(false);
    assert!(!append(&log, 0, 3000));
    assert!((1..whole).contains(&reserve_size(&disk)));
    assert_eq!(reserve_size(&disk), reserve_size(&disk.crash(CrashStyle::LoseAll)));
}

/// Fails this many of the next allocations of the reserve for lack of space.
#[derive(Clone)]
struct FailedAllocations(Arc<AtomicU32>);

impl Interceptor for FailedAllocations {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let count = || self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        if op == Op::Allocate && name == "reserve" && count().is_ok() {
            return Err(ErrorKind::StorageFull.into());
        }
        call()
    }
}

#[test]
fn a_reserve_that_shrinks_and_regains_its_size_is_synced() {
    for failures in 1..5 {
        let disk = small_disk();
        let left = Arc::new(AtomicU32::new(0));
        let fault = FailedAllocations(Arc::clone(&left));
        let log = with_some_segments(InterceptedDisk::wrap(Arc::new(disk.clone()), fault));
        take_free_space(&disk);
        while append(&log, 0, 3000) {}
        drop_entries(&log, 0);
        assert!(!append(&log, 0, 3000));
        let before = reserve_size(&disk);

        left.store(failures, Ordering::Relaxed);
        assert!(!append(&log, 0, 3000));
        assert_eq!(reserve_size(&disk), before);
        for seed in 0..50 {
            assert!(reserve_size(&disk.crash(CrashStyle::Chaos(seed))) >= before, "{failures}, seed {seed}");
        }
    }
}

#[test]
fn the_log_leaves_a_standby_whose_reserve_finds_no_space_in_the_sync() {
    let [primary, standby] = [small_disk(), SimDisk::new()];
    let fault = ReserveFault::new(Op::SyncAll, ErrorKind::StorageFull);
    let log = open_pair(&primary, &*fault.wrap(&standby));
    fault.set(true);
    create_groups(&log, 0..1, 1);
    (0..300).for_each(|_| assert!(append(&log, 0, 3000)));
    take_free_space(&primary);
    create_until_refused(&log);
    while append(&log, 0, 3000) {}
    assert!(log.wal().health().on_standby.is_none());
    spend_reserve(&log);
    assert_way_out(&log);
}

#[test]
fn the_inactive_primary_regains_its_reserve_after_an_error() {
    let primary = small_disk();
    let fault = ReserveFault::new(Op::Allocate, ErrorKind::Other);
    let log = filled(&*fault.wrap(&primary));
    take_free_space(&primary);
    let whole = reserve_of(&primary);
    (1..=GROUPS).for_each(|group| assert!(checkpoint(&log, group, ENTRIES, 3000)));
    fault.set(true);
    log.purge().unwrap();
    assert!(reserve_of(&primary) < whole);
    fault.set(false);
    log.purge().unwrap();
    assert!(reserve_of(&primary) >= whole, "{} of {whole}", reserve_of(&primary));
}
