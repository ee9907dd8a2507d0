//! A log that has failed over from a full primary, and has a reserve in each directory.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use seawall::groups::GroupOptions;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall::io::{Access, Disk, Failover, Pair};
use seawall::raft::{RaftLog, RaftOptions};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::raft::{conf, entry, hard};
use seawall_test_support::search::sized;

use super::small_log::{self, SPACE, create_groups, options, small_disk, take_free_space};
use super::standby::{Quota, open_pair, pair};

pub const GROUPS: u64 = 40;

/// Each group has this many entries before the failover.
pub const ENTRIES: u64 = 10;

pub fn reserve_of(primary: &SimDisk) -> usize {
    primary.contents("a/reserve").unwrap().len()
}

fn append(log: &RaftLog, group: u64) {
    let index = log.group(group).unwrap().recovered().last_index + 1;
    let mut entry = entry(index, 1);
    entry.data = vec![7; 3000].into();
    let mut batch = log.batch();
    batch.append(group, &[entry]).unwrap();
    batch.set_hard_state(group, &hard(1, 0, index)).unwrap();
    log.commit(batch).unwrap();
}

/// Group 0 has filled the primary. The standby has space.
fn failed_over(primary: &SimDisk) -> RaftLog {
    let log = filled(primary);
    take_free_space(primary);
    log
}

/// Appends to group 0 until the log fails over.
pub fn filled(primary: &dyn Disk) -> RaftLog {
    let log = RaftOptions::new()
        .first_start(true)
        .node_id(1)
        .wal(options())
        .open_on(pair(primary, &SimDisk::new()))
        .unwrap();
    (0..=GROUPS).for_each(|group| drop(log.create_group(group, conf(&[1, 2])).unwrap()));
    for _ in 0..ENTRIES {
        (1..=GROUPS).for_each(|group| append(&log, group));
    }
    while log.wal().health().on_standby.is_none() {
        append(&log, 0);
    }
    log
}

pub fn checkpoint(log: &RaftLog, group: u64, index: u64, size: usize) -> bool {
    let saved = log.group(group).unwrap().checkpoint(index, &conf(&[1, 2]), vec![1; size], 0);
    saved.map_err(|refused| assert!(refused.is_full(), "{refused}")).is_ok()
}

#[test]
fn earlier_snapshots_leave_the_space_for_the_last_ones() {
    let primary = small_disk();
    let log = failed_over(&primary);
    let is_saved = |group: &u64| checkpoint(&log, *group, 1, 20_000);
    let saved = (1..=GROUPS).filter(is_saved).count();
    assert!((2..GROUPS as usize).contains(&saved), "{saved}");
    (1..=GROUPS).rev().for_each(|group| assert!(checkpoint(&log, group, ENTRIES, 100), "group {group}"));
}

#[test]
fn last_snapshots_get_the_whole_reserve_of_the_primary() {
    const SIZE: usize = 25_000;
    let primary = small_disk();
    let log = failed_over(&primary);
    assert!(!(1..=GROUPS).all(|group| checkpoint(&log, group, ENTRIES, SIZE)));
    assert!(reserve_of(&primary) < SIZE + 4096, "{}", reserve_of(&primary));
}

#[test]
fn a_purge_refills_the_reserve_of_the_inactive_primary() {
    let primary = small_disk();
    let log = failed_over(&primary);
    let whole = reserve_of(&primary);
    (1..=GROUPS).for_each(|group| assert!(checkpoint(&log, group, ENTRIES, 3000)));
    assert!(reserve_of(&primary) < whole);
    log.purge().unwrap();
    assert!(log.wal().health().on_standby.is_some());
    assert!(reserve_of(&primary) >= whole, "{} of {whole}", reserve_of(&primary));
}

#[test]
fn a_power_failure_keeps_the_growth_of_the_reserve_that_the_log_has_left() {
    let primary = small_disk();
    let log = open_pair(&primary, &SimDisk::new());
    create_groups(&log, 0..1, 1);
    (0..10).for_each(|_| assert!(small_log::append(&log, 0, 50_000)));
    create_groups(&log, 1..20, 3900);
    take_free_space(&primary);
    create_groups(&log, 20..60, 3900);
    (0..10).for_each(|_| assert!(small_log::append(&log, 0, 50_000)));
    assert!(log.wal().health().on_standby.is_some());
    assert_eq!(reserve_of(&primary), reserve_of(&primary.crash(CrashStyle::LoseAll)));
}

/// Last snapshots may empty the primary's reserve because of that one.
#[test]
fn a_reserve_that_new_groups_create_on_the_standby_is_durable() {
    let [primary, standby] = [small_disk(), SimDisk::new()];
    let log = open_pair(&primary, &standby);
    create_groups(&log, 0..1, 1);
    (0..10).for_each(|_| assert!(small_log::append(&log, 0, 50_000)));
    take_free_space(&primary);
    let fails_over = |group: u64| {
        create_groups(&log, group..group + 1, 3900);
        log.wal().health().on_standby.is_some()
    };
    assert!((1..100).any(fails_over));
    let reserve = |disk: &SimDisk| disk.contents("b/reserve").map(|bytes| bytes.len());
    assert_eq!(reserve(&standby.crash(CrashStyle::LoseAll)), Some(reserve(&standby).unwrap()));
}

/// The calls that a failed disk refuses.
#[derive(Clone, Copy, Debug)]
enum Refuses {
    All,
    AllButReads,
    WritesAndSyncs,
}

#[derive(Clone)]
struct Failing {
    has_failed: Arc<AtomicBool>,
    refuses: Refuses,
}

impl Interceptor for Failing {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let is_refused = match self.refuses {
            Refuses::All => true,
            Refuses::AllButReads => {
                !matches!(op, Op::Open(Access::Read) | Op::Read | Op::Len | Op::List | Op::FreeSpace)
            }
            Refuses::WritesAndSyncs => {
                matches!(op, Op::Write | Op::SyncData | Op::SyncAll | Op::SyncDirectory)
            }
        };
        if is_refused && self.has_failed.load(Ordering::Relaxed) {
            return Err(io::Error::other("the device failed"));
        }
        call()
    }
}

#[test]
fn a_failed_standby_does_not_stand_in_for_the_reserve_of_the_primary() {
    for refuses in [Refuses::All, Refuses::AllButReads, Refuses::WritesAndSyncs] {
        let primary = small_disk();
        let failing = Failing { has_failed: Arc::default(), refuses };
        let standby = InterceptedDisk::wrap(SimDisk::new().subdir("b").unwrap(), failing.clone());
        let failover = Failover { after: Duration::ZERO, back_after: Duration::ZERO };
        let dirs = Pair::new(primary.subdir("a").unwrap(), standby, failover);
        let log =
            RaftOptions::new().create_by_default().node_id(1).wal(options()).open_on(Arc::new(dirs)).unwrap();
        (0..=GROUPS).for_each(|group| drop(log.create_group(group, conf(&[1, 2])).unwrap()));
        (0..ENTRIES).for_each(|_| (1..=GROUPS).for_each(|group| append(&log, group)));

        // The standby gets its reserve during a short failover.
        primary.set_space(Some(SPACE - primary.free_space().unwrap()));
        while log.wal().health().on_standby.is_none() {
            append(&log, 0);
        }
        primary.set_space(Some(2 * SPACE));
        while log.wal().health().on_standby.is_some() {
            append(&log, 0);
        }
        // The log uses up the segments that it has prepared on the standby.
        (0..150).for_each(|_| append(&log, 0));
        failing.has_failed.store(true, Ordering::Relaxed);
        primary.set_space(Some(2 * SPACE - primary.free_space().unwrap()));

        assert!(!(1..=GROUPS).all(|group| checkpoint(&log, group, ENTRIES, 25_000)));
        assert!(reserve_of(&primary) > 64 << 10, "{refuses:?}: {}", reserve_of(&primary));
        assert!(log.wal().health().on_standby.is_none(), "{refuses:?}");
    }
}

/// Both disks are full, and the primary has lent all of its reserve.
fn killed_with_a_tail() -> [SimDisk; 2] {
    let disks = [small_disk(), small_disk()];
    let log = open_pair(&disks[0], &disks[1]);
    create_groups(&log, 0..1, 1);
    while small_log::append(&log, 0, 3000) {}
    let killed = disks.each_ref().map(SimDisk::kill);
    killed[0].put("a/reserve", []);
    killed.iter().for_each(take_free_space);
    killed
}

#[test]
fn recovery_copies_the_tail_into_the_reserve_of_the_standby() {
    let [primary, standby] = killed_with_a_tail();
    let dirs = pair(&primary, &standby);
    standby.plan(FaultPlan::none());
    standby.keep_history();
    let log = GroupOptions::new().wal(options()).open_on(dirs).unwrap();
    assert!(log.wal().recovery().rewritten > 0);
    let entries = log.group(0).unwrap().indexes().unwrap();
    let calls = standby.history();
    small_log::assert_way_out(&log);

    // A kill at any change of the standby leaves a log that opens.
    for call in calls.into_iter().step_by(sized(5, 1)) {
        let [primary, standby] = killed_with_a_tail();
        let dirs = pair(&primary, &standby);
        standby.plan(FaultPlan::power_off_at(call));
        let first = GroupOptions::new().wal(options()).open_on(dirs);
        let killed = [primary, standby].each_ref().map(SimDisk::kill);
        drop(first);
        let log = open_pair(&killed[0], &killed[1]);
        assert_eq!(log.group(0).unwrap().indexes().unwrap(), entries, "call {call}");
        small_log::assert_way_out(&log);
    }
}

#[test]
fn recovery_tries_the_standby_if_a_quota_refuses_the_free_space_of_the_primary() {
    let [primary, standby] = killed_with_a_tail();
    primary.set_space(Some(2 * SPACE));
    let log = open_pair(&*InterceptedDisk::wrap(Arc::new(primary), Quota), &standby);
    assert!(log.wal().recovery().rewritten > 0);
}

/// The standby's superblock was the last to be written.
#[test]
fn the_reserve_of_the_primary_takes_a_drop_after_a_full_standby_has_failed() {
    let disks = [small_disk(), small_disk()];
    let failing = Failing { has_failed: Arc::default(), refuses: Refuses::WritesAndSyncs };
    let log = open_pair(&disks[0], &*InterceptedDisk::wrap(Arc::new(disks[1].clone()), failing.clone()));
    create_groups(&log, 0..1, 1);
    while small_log::append(&log, 0, 3000) {}
    disks.iter().for_each(take_free_space);
    assert!(log.wal().health().on_standby.is_some());
    failing.has_failed.store(true, Ordering::Relaxed);
    small_log::drop_entries(&log, 0);
}
