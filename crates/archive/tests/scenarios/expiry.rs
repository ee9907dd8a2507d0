//! Old restore points go, however the archiver is run.

use std::io;
use std::time::Duration;

use seawall_archive::{Moment, moments, verify};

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
            archiver.every(Duration::from_secs(3600)).stop().unwrap();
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
    let (capacity, directory) = (world.objects("").len(), world.store.directory.clone());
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
