//! Several copies of a log use one archive.

use std::assert_matches;

use seawall_archive::{Error, Moment, Plan, Role, moments, promote, status, verify};
use seawall_test_support::copy::copy_log;

use crate::world::{World, all, at, seconds_in};

fn roles(world: &World) -> Vec<Role> {
    status(&*world.store).unwrap().timelines.iter().map(|timeline| timeline.role).collect()
}

fn is_contested(world: &World) -> bool {
    matches!(world.restored(Moment::Latest), Err(Error::Contested { timelines }) if timelines == [1, 2])
}

#[test]
fn a_trial_restore_does_not_take_over() {
    let world = World::new();
    let production = world.open("production");
    let mut archiver = world.archiver(&production);
    world.run(&production, &mut archiver, 1..6);
    let trial = world.restore_and_open("trial", Moment::Latest);
    let mut tester = world.archiver(&trial);
    world.run(&trial, &mut tester, [10, 11]);
    assert!(is_contested(&world), "nothing says yet whether production is alive");
    assert_eq!(world.as_of(4).unwrap(), all(1..5));

    world.run(&production, &mut archiver, [20]);
    world.run(&trial, &mut tester, [21]);
    assert_eq!(roles(&world), [Role::Current, Role::Side]);
    assert_eq!(world.restored(Moment::Latest).unwrap(), [1, 2, 3, 4, 5, 20]);
    assert_eq!(world.as_of(11).unwrap(), all(1..6));
    Plan::on_timeline(&*world.store, 2, Moment::At(at(11)))
        .unwrap()
        .restore(world.dir("side"), |_| {})
        .unwrap();
    assert_eq!(seconds_in(&world.open("side")), [1, 2, 3, 4, 5, 10, 11]);

    // If only the "trial" keeps running, it may have been a real failover.
    world.run(&trial, &mut tester, [1000]);
    assert!(is_contested(&world));
    promote(&*world.store, 2).unwrap();
    assert_eq!(world.restored(Moment::Latest).unwrap(), seconds_in(&trial));
    assert_eq!(world.as_of(20).unwrap(), [1, 2, 3, 4, 5, 10, 11]);
    assert_matches!(promote(&*world.store, 9), Err(Error::NoSuchTimeline { timeline: 9 }));
}

#[test]
fn the_last_promotion_decides_the_timeline_of_past_seconds() {
    let world = World::new();
    let production = world.open("production");
    let mut archiver = world.archiver(&production);
    world.run(&production, &mut archiver, [1]);
    let side = world.restore_and_open("side", Moment::Latest);
    let mut side_archiver = world.archiver(&side);
    let mut run_both = |second| {
        world.run(&side, &mut side_archiver, [second]);
        world.run(&production, &mut archiver, [second + 1]);
    };
    run_both(10);
    run_both(20);
    assert_eq!(world.as_of(15).unwrap(), [1, 11]);

    promote(&*world.store, 2).unwrap();
    run_both(30);
    run_both(40);
    assert_eq!(world.as_of(15).unwrap(), [1, 10]);
    assert_eq!(world.as_of(35).unwrap(), [1, 10, 20, 30]);

    promote(&*world.store, 1).unwrap();
    assert_eq!(world.as_of(15).unwrap(), [1, 11]);
    assert_eq!(world.as_of(35).unwrap(), [1, 11, 21, 31]);
}

#[test]
fn a_restored_log_takes_over_from_a_dead_one_but_not_silently_from_one_that_returns() {
    let world = World::new();
    let old = world.open("old");
    let mut silent = world.archiver(&old);
    world.run(&old, &mut silent, 1..4);
    let new = world.restore_and_open("new", Moment::Latest);
    let mut archiver = world.archiver(&new);
    world.run(&new, &mut archiver, [100, 500]);
    assert!(is_contested(&world));
    world.run(&new, &mut archiver, [701]);
    assert_eq!(roles(&world), [Role::Former, Role::Current]);
    world.run(&old, &mut silent, [800]);
    assert!(is_contested(&world) && !status(&*world.store).unwrap().is_ok());
}

#[test]
fn a_copied_directory_gets_its_own_timeline() {
    let world = World::new();
    let original = world.open("original");
    let mut archiver = world.archiver(&original);
    world.run(&original, &mut archiver, 1..4);
    copy_log(&world.dir("original"), &world.dir("copy"));
    let copy = world.open("copy");
    world.write(&copy, 5);
    assert_eq!(world.archiver(&copy).save().unwrap().timeline, 2);
    world.run(&original, &mut archiver, [6]);
    assert_eq!(world.restored(Moment::Latest).unwrap(), [1, 2, 3, 6]);
}

#[test]
fn a_log_can_be_restored_again_and_again() {
    let world = World::new();
    let live = |name: &str, from: Option<i64>, seconds: std::ops::Range<i64>| {
        let wal =
            from.map_or_else(|| world.open(name), |from| world.restore_and_open(name, Moment::At(at(from))));
        let mut archiver = world.archiver(&wal);
        for second in seconds.clone() {
            wal.release(world.write(&wal, second)).unwrap();
            if second % 7 == 0 || second + 1 == seconds.end {
                archiver.save().unwrap();
            }
        }
    };
    live("first", None, 1..60);
    live("second", Some(5), 100..110);
    live("third", Some(50), 200..220);
    assert_eq!(world.ranges(), [(1, 59), (100, 109), (200, 219)]);
    for (second, expected) in [
        (30, all(1..=30)),
        (100, all((1..=5).chain([100]))),
        (109, all((1..=5).chain(100..110))),
        (200, all((1..=50).chain([200]))),
        (211, all((1..=50).chain(200..212))),
    ] {
        let restored = world.as_of(second).unwrap();
        assert!(expected.ends_with(&restored) && !restored.is_empty(), "second {second}: {restored:?}");
    }
    // The first log may have run on after its last restore point.
    assert_matches!(world.as_of(80), Err(Error::NotCovered { before, after }) if (before, after) == (at(59), at(100)));
    // LSNs follow the ancestry of the current timeline, which does not include the second log.
    let (end, _) = moments(&*world.store).unwrap()[2];
    assert_eq!(world.restored(Moment::Below(end)).unwrap().last(), Some(&21));
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

#[test]
fn a_trial_restore_that_has_ended_stays_a_side_branch() {
    let world = World::new();
    let production = world.open("production");
    let mut archiver = world.archiver(&production);
    world.run(&production, &mut archiver, [1]);
    let trial = world.restore_and_open("trial", Moment::Latest);
    world.run(&trial, &mut world.archiver(&trial), [10]);
    world.run(&production, &mut archiver, [20]);
    drop(archiver);
    let rival = world.restore_and_open("rival", Moment::Latest);
    world.run(&rival, &mut world.archiver(&rival), [30]);
    world.run(&production, &mut world.archiver(&production), [40]);
    assert_eq!(roles(&world), [Role::Contested, Role::Side, Role::Contested]);
}

#[test]
fn a_trial_restore_does_not_take_over_when_production_stops_before_its_next_run() {
    let world = World::new();
    let production = world.open("production");
    let mut archiver = world.archiver(&production);
    world.run(&production, &mut archiver, [1]);
    let trial = world.restore_and_open("trial", Moment::Latest);
    world.run(&trial, &mut world.archiver(&trial), [10]);
    drop(archiver);
    assert!(is_contested(&world));
    world.run(&production, &mut world.archiver(&production), [20]);
    assert_eq!(roles(&world), [Role::Current, Role::Side]);
}

#[test]
fn a_side_branch_stays_one_after_production_has_returned_and_seen_another() {
    let world = World::new();
    let wal = world.open("log");
    let mut production = world.archiver(&wal);
    world.run(&wal, &mut production, [1]);
    let copies = ["early", "rival", "late"].map(|name| world.restore_and_open(name, Moment::Latest));
    let mut archivers = copies.each_ref().map(|copy| world.archiver(copy));
    // Production has let its lease run out when it finds the second copy.
    for (nth, second) in [10, 2000, 2010].into_iter().enumerate() {
        world.run(&copies[nth], &mut archivers[nth], [second]);
        world.run(&wal, &mut production, [second + 1]);
    }
    assert_eq!(roles(&world), [Role::Contested, Role::Side, Role::Contested, Role::Side]);
}
