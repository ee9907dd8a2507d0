//! Old restore points go, however the archiver is run.

use std::io;
use std::time::Duration;

use seawall_archive::{Moment, moments, promote, verify};

use crate::world::{World, at, seconds_in};

fn first(world: &World) -> std::time::SystemTime {
    moments(&*world.store).unwrap()[0].1
}

#[test]
fn with_save_and_in_short_lived_processes() {
    let world = World::new();
    let wal = world.open("log");
    for second in (0..20).map(|n| n * 100) {
        world.write(&wal, second);
        let mut archiver = world.archiver(&wal).keep_for(Duration::from_secs(450));
        if second % 200 == 0 {
            archiver.save().unwrap();
        } else {
            archiver.every(Duration::from_hours(1)).stop().unwrap();
        }
        assert_eq!(first(&world), at((second - 500).max(0)));
    }
    assert_eq!(world.objects("catalog/claims/").len(), 6);
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

#[test]
fn in_a_full_store() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    for second in 0..60 {
        wal.release(world.write(&wal, second)).unwrap();
        archiver.save().unwrap();
    }
    drop(archiver);
    let capacity = world.objects("").len();
    let directory = world.store.directory.clone();
    world.store.set(move |op, _, _| {
        match op == "put" && seawall_archive::Store::list(&directory, "")?.len() >= capacity {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(None),
        }
    });
    // Each attempt is a new process, and no single step of the clock is as long as the retention.
    let attempt = |hour: i64| {
        world.write(&wal, hour * 3600);
        world.archiver(&wal).keep_for(Duration::from_secs(10_000)).save().is_ok()
    };
    assert_eq!([1, 2, 3, 4].map(attempt), [false, false, false, true]);
    assert_eq!(world.restored(Moment::Latest).unwrap(), seconds_in(&wal));
}

#[test]
fn empty_directories_go_too() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    for second in 0..100 {
        wal.release(world.write(&wal, second)).unwrap();
        archiver.save().unwrap();
    }
    let directories = || std::fs::read_dir(world.dir("archive/segments")).unwrap().count();
    assert!(directories() > 6);
    assert_eq!(archiver.forget_older_than(Duration::ZERO).unwrap(), 98);
    assert!(directories() <= 3, "{}", directories());
}

#[test]
fn but_not_the_parts_that_another_archiver_is_about_to_name() {
    let world = World::new();
    let wal = world.open("log");
    let mut saving = world.archiver(&wal);
    for second in [100, 200, 300] {
        (0..30).for_each(|_| _ = world.write(&wal, second));
        saving.save().unwrap();
        wal.release(wal.next_lsn()).unwrap();
    }
    (0..30).for_each(|_| _ = world.write(&wal, 400));
    let refuses = |op: &str, name: &str| op == "put" && name.starts_with("catalog/points/");
    world
        .store
        .set(move |op, name, _| if refuses(op, name) { Err(io::Error::other("down")) } else { Ok(None) });
    saving.save().unwrap_err();
    let newest = world.objects("segments/").pop();
    assert_eq!(world.archiver(&wal).forget_older_than(Duration::from_secs(150)).unwrap(), 1);
    assert_eq!(world.objects("segments/").pop(), newest);
    world.store.reset();
    assert_eq!(saving.save().unwrap().bytes, 0);
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

#[test]
fn but_a_trial_restore_expires_only_its_own() {
    let world = World::new();
    let wal = world.open("log");
    let mut production = world.archiver(&wal);
    world.run(&wal, &mut production, 1..5);
    let trial = world.restore_and_open("trial", Moment::Latest);
    world.run(&trial, &mut world.archiver(&trial).keep_for(Duration::from_secs(1)), 10..20);
    assert_eq!(first(&world), at(1));
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

const DAY: i64 = 86_400;
const WEEK: Duration = Duration::from_hours(7 * 24);

#[test]
fn but_not_recent_ones_after_a_mistaken_promotion() {
    let world = World::new();
    let wal = world.open("log");
    let mut production = world.archiver(&wal).keep_for(WEEK);
    world.run(&wal, &mut production, [1]);
    let trial = world.restore_and_open("trial", Moment::Latest);
    let mut tester = world.archiver(&trial).keep_for(WEEK);
    for half_days in 1..=16 {
        world.run(&trial, &mut tester, [half_days * DAY / 2]);
        world.run(&wal, &mut production, [half_days * DAY / 2 + 1]);
    }
    promote(&*world.store, 2).unwrap();
    world.run(&trial, &mut tester, [8 * DAY + 7200]);
    promote(&*world.store, 1).unwrap();
    for day in 2..=8 {
        assert_eq!(world.as_of(day * DAY + 1).unwrap().last(), Some(&(day * DAY + 1)));
    }
}

#[test]
fn in_a_program_that_runs_briefly_once_a_day() {
    let world = World::new();
    let wal = world.open("log");
    for day in 0..20 {
        let mut archiver = world.archiver(&wal).keep_for(Duration::from_hours(3 * 24));
        world.run(&wal, &mut archiver, (0..4).map(|run| day * DAY + 10 * run));
    }
    assert!((at(15 * DAY)..=at(16 * DAY)).contains(&first(&world)), "{:?}", first(&world));
}

#[test]
fn of_a_trial_restore_once_it_has_ended() {
    let world = World::new();
    let wal = world.open("log");
    let mut production = world.archiver(&wal).keep_for(Duration::from_hours(2));
    world.run(&wal, &mut production, [1]);
    let trial = world.restore_and_open("trial", Moment::Latest);
    let mut tester = world.archiver(&trial);
    for second in (1..12).map(|n| n * 300) {
        world.run(&trial, &mut tester, [second]);
        world.run(&wal, &mut production, [second]);
    }
    drop(tester);
    let timelines = || seawall_archive::status(&*world.store).unwrap().timelines.len();
    world.run(&wal, &mut production, (12..35).map(|n| n * 300));
    assert_eq!(timelines(), 2);
    world.run(&wal, &mut production, (35..60).map(|n| n * 300));
    assert_eq!(timelines(), 1);
    assert!(first(&world) >= at(59 * 300 - 7200 - 900));
}

#[test]
fn but_not_by_the_clock_of_a_restored_copy() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 1..6);
    world.set_clock(10 * DAY);
    let copy = world.restore_and_open("copy", Moment::Latest);
    assert_eq!(world.archiver(&copy).forget_older_than(WEEK).unwrap(), 0);
}

/// Production writes and releases enough that all its earlier files expire.
fn expire_all_before(
    world: &World,
    wal: &seawall::Wal,
    archiver: &mut seawall_archive::Archiver,
    second: i64,
) {
    for second in second..second + 60 {
        wal.release(world.write(wal, second)).unwrap();
        archiver.save().unwrap();
    }
    archiver.forget_older_than(Duration::ZERO).unwrap();
}

#[test]
fn and_a_restored_log_does_not_name_their_files() {
    let world = World::new();
    let wal = world.open("log");
    let mut production = world.archiver(&wal);
    world.run(&wal, &mut production, 1..30);
    let copy = world.restore_and_open("copy", Moment::Latest);
    expire_all_before(&world, &wal, &mut production, 100);
    copy.release(world.write(&copy, 200)).unwrap();
    world.archiver(&copy).save().unwrap();
    assert_eq!(verify(&*world.store, |_| {}).unwrap().problems.len(), 0);
}

#[test]
fn and_an_archiver_that_stops_does_not_bring_one_back() {
    let world = World::new();
    let old = world.open("old");
    let mut dormant = world.archiver(&old);
    world.run(&old, &mut dormant, [1]);
    let new = world.restore_and_open("new", Moment::Latest);
    world.run(&new, &mut world.archiver(&new), [2]);
    world.run(&old, &mut dormant, [3]);
    promote(&*world.store, 2).unwrap();
    let mut production = world.archiver(&new);
    world.run(&new, &mut production, [10, 1000, 2000]);
    expire_all_before(&world, &new, &mut production, 2001);
    assert_eq!(world.objects("catalog/points/0001"), [""; 0]);
    drop(dormant);
    assert_eq!(world.objects("catalog/points/0001"), [""; 0]);
}

#[test]
fn but_not_before_the_retention_of_their_own_timeline() {
    let hour = Duration::from_hours(1);
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal).keep_for(WEEK), (1..=48).map(|n| n * 3600));
    let of_production = || moments(&*world.store).unwrap().iter().filter(|(_, t)| *t <= at(2 * DAY)).count();
    let trial = world.restore_and_open("trial", Moment::Latest);
    let mut tester = world.archiver(&trial).keep_for(hour);
    assert_eq!(tester.forget_older_than(hour).unwrap(), 0);
    world.run(&trial, &mut tester, [2 * DAY + 5]);
    assert_eq!(tester.forget_older_than(hour).unwrap(), 0);
    world.run(&trial, &mut tester, (9..=27).map(|n| n * DAY / 4));
    assert_eq!(of_production(), 48);
    world.run(&trial, &mut tester, (28..=44).map(|n| n * DAY / 4));
    assert!(first(&world) >= at(10 * DAY), "{:?}", first(&world));
    assert_eq!(world.objects("catalog/retention/").len(), 1);
}

#[test]
fn and_a_log_can_shorten_its_own_retention() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal).keep_for(WEEK), (1..10).map(|n| n * 100));
    world.run(&wal, &mut world.archiver(&wal).keep_for(Duration::from_secs(150)), [1000]);
    assert_eq!(first(&world), at(800));
    assert_eq!(world.objects("catalog/retention/"), ["catalog/retention/1-2-150"]);
}
