//! A wrong clock neither changes nor costs history.

use std::time::Duration;

use seawall_archive::{Error, Moment, moments};

use crate::world::{TEN_YEARS, World, all};

const DAY: Duration = Duration::from_secs(86_400);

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
        assert!(matches!(world.as_of(25), Err(Error::NotCovered { .. })));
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
    assert!(matches!(world.as_of(30), Err(Error::NotCovered { .. })));
    assert_eq!(world.as_of(50).unwrap(), [10, 20, 30, 40, 25, 35, 45]);
}
