//! A wrong clock neither changes nor costs history.

use std::assert_matches;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use seawall::Wal;
use seawall_archive::{Error, Moment, moments};

use crate::world::{TEN_YEARS, World, all, at};

const DAY: Duration = Duration::from_hours(24);

#[test]
fn a_process_that_starts_with_a_wrong_clock() {
    for error in [-TEN_YEARS, TEN_YEARS] {
        let world = World::new();
        let wal = world.open("log");
        world.run(&wal, &mut world.archiver(&wal), 1..=10);
        let mut archiver = world.archiver(&wal).keep_for(DAY);
        world.run(&wal, &mut archiver, (20..32).map(|second| second + error));
        assert_eq!(archiver.forget_older_than(DAY).unwrap(), 0);
        assert_eq!(world.as_of(5).unwrap(), all(1..=5));
        drop(archiver);

        let mut archiver = world.archiver(&wal).keep_for(DAY);
        world.run(&wal, &mut archiver, [7200, 7201]);
        assert_eq!(archiver.forget_older_than(DAY).unwrap(), 0);
        assert_eq!(moments(&*world.store).unwrap().len(), 24);
        assert_eq!(world.as_of(5).unwrap(), all(1..=5));
        assert_eq!(world.as_of(7200).unwrap().len(), 23);
        assert_eq!(world.restored(Moment::Latest).unwrap().len(), 24);
        // Nobody knows when the twelve records were really written.
        assert_matches!(world.as_of(25), Err(Error::NotCovered { .. }));
    }
}

#[test]
fn an_archive_that_begins_with_a_wrong_clock() {
    for error in [-TEN_YEARS, TEN_YEARS] {
        let world = World::new();
        let wal = world.open("log");
        let mut archiver = world.archiver(&wal).keep_for(Duration::from_secs(100));
        world.run(&wal, &mut archiver, (1..5).map(|second| second + error).chain(10..14));
        assert_eq!(moments(&*world.store).unwrap().len(), 8);
        assert_eq!(world.as_of(11).unwrap().len(), 6);
        // The wrong dates do not keep restore points for ever, either.
        world.run(&wal, &mut archiver, [60, 110, 160]);
        assert_eq!(moments(&*world.store).unwrap().len(), 4);
    }
}

#[test]
fn seconds_that_the_clock_showed_twice_are_refused() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, [10, 20, 30, 40]);
    drop((archiver, wal));
    world.set_clock(25);
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), [25, 35, 45, 55]);
    assert_eq!(world.ranges(), [(10, 24), (41, 55)]);
    assert_matches!(world.as_of(30), Err(Error::NotCovered { .. }));
    assert_eq!(world.as_of(50).unwrap(), [10, 20, 30, 40, 25, 35, 45]);
}

/// The archiver's thread pauses just before or after one of its readings of the clock. Meanwhile
/// the log is written in the seconds 2 and 3, and second 4 begins.
#[test]
fn a_run_that_pauses_hides_no_record_from_its_second() {
    for pauses_before_reading in [true, false] {
        let paused = (0..).take_while(|reading| check_paused_run(*reading, pauses_before_reading)).count();
        assert!(paused >= 2, "{paused}");
    }
}

/// Returns `false` if a run has no such reading.
fn check_paused_run(reading: i64, pauses_before_reading: bool) -> bool {
    #[derive(Default)]
    struct Clock {
        second: AtomicI64,
        readings: AtomicI64,
        log_to_write: Mutex<Option<Wal>>,
    }

    let world = World::new();
    let clock = Arc::new(Clock { second: 1.into(), ..Clock::default() });
    let shared = Arc::clone(&clock);
    let options = world.options().clock(move || {
        let before = shared.second.load(Ordering::Relaxed);
        let is_due = |_: &mut Wal| shared.readings.fetch_add(1, Ordering::Relaxed) == reading;
        let Some(wal) = shared.log_to_write.lock().unwrap().take_if(is_due) else { return at(before) };
        for second in [2, 3] {
            shared.second.store(second, Ordering::Relaxed);
            wal.append(second.to_le_bytes()).unwrap();
        }
        shared.second.store(4, Ordering::Relaxed);
        at(if pauses_before_reading { 4 } else { before })
    });
    let wal = options.open(world.dir("log")).unwrap();
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, [1]);

    *clock.log_to_write.lock().unwrap() = Some(wal.clone());
    archiver.save().unwrap();
    if clock.log_to_write.lock().unwrap().take().is_some() {
        return false;
    }
    archiver.save().unwrap();
    for second in 1..=4 {
        assert_eq!(world.as_of(second).unwrap(), all(1..=second.min(3)), "reading {reading}");
    }
    true
}
