//! A log with a standby, whose primary is full.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use seawall::groups::{Field, GroupLog, GroupOptions, Position, State};
use seawall::io::sim::SimDisk;
use seawall::io::{Disk, Failover, Pair};
use seawall::raft::RaftOptions;
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::raft::{conf, entry, hard};
use seawall_test_support::search::sized;

use super::small_log::{
    SPACE, append, assert_way_out, create_groups, options, set_field, small_disk, spend_reserve,
    take_free_space,
};

pub fn pair(primary: &dyn Disk, standby: &dyn Disk) -> Arc<Pair> {
    let failover = Failover { after: Duration::from_mins(1), back_after: Duration::from_hours(1) };
    Arc::new(Pair::new(primary.subdir("a").unwrap(), standby.subdir("b").unwrap(), failover))
}

pub fn open_pair(primary: &dyn Disk, standby: &dyn Disk) -> GroupLog {
    GroupOptions::new().wal(options()).open_on(pair(primary, standby)).unwrap()
}

/// A log that has some segments, and whose neighbours have filled both disks.
fn with_both_full(primary: &SimDisk, standby: &SimDisk) -> GroupLog {
    let log = open_pair(primary, standby);
    create_groups(&log, 0..1, 1);
    (0..300).for_each(|_| assert!(append(&log, 0, 3000)));
    take_free_space(primary);
    take_free_space(standby);
    log
}

/// Commits groups with large States until one is refused, and returns its id.
pub fn create_until_refused(log: &GroupLog) -> u64 {
    let state = State::new().with(Field::ALL[8], Position::default(), &[7; 3900]);
    let is_refused = |group: &u64| {
        let mut batch = log.batch();
        batch.create_group(*group, None, state.clone()).unwrap();
        log.commit(batch).is_err_and(|refused| refused.to_string().starts_with("grow"))
    };
    (1..200).find(is_refused).expect("the reserve refused no group")
}

#[test]
fn a_full_primary_fails_over_although_its_reserve_cannot_grow() {
    let primary = small_disk();
    let log = open_pair(&primary, &SimDisk::new());
    create_groups(&log, 0..1, 1);
    (0..5).for_each(|_| assert!(append(&log, 0, 50_000)));
    take_free_space(&primary);
    create_groups(&log, 1..20, 3900);
    (1..5).for_each(|round| create_groups(&log, round * 50..round * 50 + 50, 3900));
    assert!(log.wal().health().on_standby.is_some());
}

#[test]
fn two_full_disks_have_a_way_out() {
    // Each failed request for a segment tries the standby.
    for refusals in 0..2 {
        let log = with_both_full(&small_disk(), &small_disk());
        while append(&log, 0, 3000) {}
        (0..refusals).for_each(|_| assert!(!append(&log, 0, 3000)));
        assert!(log.wal().health().on_standby.is_none());
        spend_reserve(&log);
        assert_way_out(&log);
    }
}

/// A second reserve would keep space that the log needs for its next segment.
#[test]
fn a_standby_on_the_same_volume_gets_no_reserve() {
    let disk = small_disk();
    let log = open_pair(&disk, &disk);
    create_groups(&log, 0..1, 1);
    (0..300).for_each(|_| assert!(append(&log, 0, 3000)));
    disk.set_space(Some(SPACE - disk.free_space().unwrap() + (100 << 10)));
    while append(&log, 0, 3000) {}
    assert_eq!(disk.contents("b/reserve").map_or(0, |reserve| reserve.len()), 0);
    assert_way_out(&log);
}

/// Refuses to create segments and reserves, although its volume has free space.
#[derive(Clone)]
pub struct Quota;

impl Interceptor for Quota {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if matches!(op, Op::Allocate { .. }) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        call()
    }
}

#[test]
fn a_standby_over_its_quota_leaves_a_way_out() {
    for refusals in sized(1, 0)..2 {
        let primary = small_disk();
        let standby = InterceptedDisk::wrap(Arc::new(SimDisk::new()), Quota);
        let log = open_pair(&primary, &*standby);
        create_groups(&log, 0..1, 1);
        (0..300).for_each(|_| assert!(append(&log, 0, 3000)));
        take_free_space(&primary);
        create_until_refused(&log);
        while append(&log, 0, 3000) {}
        (0..refusals).for_each(|_| assert!(!append(&log, 0, 3000)));
        assert!(log.wal().health().on_standby.is_none());
        assert_eq!(log.wal().stats().failovers, 0);
        spend_reserve(&log);
        assert_way_out(&log);
    }
}

#[test]
fn a_full_standby_does_not_excuse_data_that_the_reserve_cannot_grow_for() {
    let log = with_both_full(&small_disk(), &small_disk());
    create_until_refused(&log);
    while append(&log, 0, 3000) {}
    assert_way_out(&log);
}

#[test]
fn data_is_accepted_as_soon_as_either_disk_has_space() {
    for freed in 0..2 {
        let disks = [small_disk(), small_disk()];
        let log = with_both_full(&disks[0], &disks[1]);
        let refused = create_until_refused(&log);
        disks[freed].set_space(Some(2 * SPACE));
        create_groups(&log, refused..refused + 50, 3900);
        (0..200).for_each(|_| assert!(append(&log, 0, 3000)));
    }
}

/// The States grow after the failover, so only the standby's reserve provides for them.
#[test]
fn a_restart_finds_the_larger_reserve_on_the_standby() {
    let disks = [small_disk(), small_disk()];
    let log = open_pair(&disks[0], &disks[1]);
    create_groups(&log, 0..600, 1);
    while log.wal().health().on_standby.is_none() {
        assert!(append(&log, 0, 3000));
    }
    for first in (0..600).step_by(20) {
        let mut batch = log.batch();
        (first..first + 20)
            .for_each(|group| batch.set(group, Field::ALL[8], Position::default(), &[7; 980]).unwrap());
        log.commit(batch).unwrap();
    }
    while append(&log, 0, 3000) {}
    drop(log);
    let log = open_pair(&disks[0], &disks[1]);
    while set_field(&log, 0, &[7; 980]) {}
    assert_way_out(&log);
}

/// Once it is set, the next attempt to create a file fails.
#[derive(Clone, Default)]
struct OneError(Arc<AtomicBool>);

impl Interceptor for OneError {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if op == Op::Create && self.0.swap(false, Ordering::Relaxed) {
            return Err(io::Error::other("the device failed"));
        }
        call()
    }
}

#[test]
fn one_error_of_a_full_primary_does_not_leave_the_log_on_a_full_standby() {
    let disks = [small_disk(), small_disk()];
    let error = OneError::default();
    let log = open_pair(&*InterceptedDisk::wrap(Arc::new(disks[0].clone()), error.clone()), &disks[1]);
    create_groups(&log, 0..1, 1);
    take_free_space(&disks[1]);
    while append(&log, 0, 3000) {}
    take_free_space(&disks[0]);
    error.0.store(true, Ordering::Relaxed);
    assert!(!append(&log, 0, 3000));
    assert!(!error.0.load(Ordering::Relaxed));
    assert_way_out(&log);
}

#[test]
fn a_snapshot_gets_its_loan_on_the_primary_while_the_log_is_on_the_standby() {
    let disks = [small_disk(), small_disk()];
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(options())
        .open_on(pair(&disks[0], &disks[1]))
        .unwrap();
    let storage = log.create_group(0, conf(&[1, 2])).unwrap();
    let is_appended = |index: &u64| {
        let mut entry = entry(*index, 1);
        entry.data = vec![7; 3000].into();
        let mut batch = log.batch();
        batch.append(0, &[entry]).unwrap();
        batch.set_hard_state(0, &hard(1, 0, *index)).unwrap();
        log.commit(batch).is_ok()
    };
    let last = (1..).take_while(is_appended).last().unwrap();
    disks.iter().for_each(take_free_space);
    assert!(log.wal().health().on_standby.is_some());
    storage.checkpoint(last, &conf(&[1, 2]), [1; 3000], 0).unwrap();
    log.purge().unwrap();
    assert!(is_appended(&(last + 1)));
}
