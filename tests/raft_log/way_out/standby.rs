//! A log with a standby, whose primary is full.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use seawall::groups::{Field, GroupLog, GroupOptions, Position, State};
use seawall::io::sim::SimDisk;
use seawall::io::{Disk, Failover, Pair};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};

use super::small_log::{
    SPACE, append, assert_way_out, create_groups, options, small_disk, spend_reserve, take_free_space,
};

fn open_pair(primary: &SimDisk, standby: &dyn Disk) -> GroupLog {
    let failover = Failover { after: Duration::from_secs(60), back_after: Duration::from_secs(3600) };
    let pair = Pair::new(primary.subdir("a").unwrap(), standby.subdir("b").unwrap(), failover);
    GroupOptions::new().wal(options()).open_on(Arc::new(pair)).unwrap()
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
fn create_until_refused(log: &GroupLog) -> u64 {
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
    // Each failed request for a segment tries the other directory.
    for refusals in 0..2 {
        let log = with_both_full(&small_disk(), &small_disk());
        while append(&log, 0, 3000) {}
        (0..refusals).for_each(|_| assert!(!append(&log, 0, 3000)));
        assert!(log.wal().health().on_standby.is_none());
        spend_reserve(&log);
        assert_way_out(&log);
    }
}

/// Refuses to create segments and reserves, although its volume has free space.
#[derive(Clone)]
struct Quota;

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
    for refusals in 0..2 {
        let primary = small_disk();
        let standby = InterceptedDisk::wrap(Arc::new(SimDisk::new()), Quota);
        let log = open_pair(&primary, &*standby);
        create_groups(&log, 0..1, 1);
        while append(&log, 0, 3000) {}
        take_free_space(&primary);
        (0..refusals).for_each(|_| assert!(!append(&log, 0, 3000)));
        assert!(log.wal().health().on_standby.is_none());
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
