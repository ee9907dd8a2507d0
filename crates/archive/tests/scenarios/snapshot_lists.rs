//! A snapshot list loses a part after its archiver has ended, so nothing can repair it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use seawall::Source as _;
use seawall::io::sim::SimDisk;
use seawall_archive::{Archiver, Moment, Store as _, restore, status, verify};

use crate::with_snapshots::WithSnapshots;
use crate::world::World;

fn log_with_a_list(world: &World) -> WithSnapshots {
    let log = WithSnapshots::new(world.options().open_on(Arc::new(SimDisk::new())).unwrap());
    (0..20).for_each(|group| log.save_snapshot(group, 1));
    log
}

/// Removes the only part of the only list. Returns its name and its bytes.
fn lose_the_list(world: &World) -> (String, Vec<u8>) {
    let [name] = world.objects("files/lists/").try_into().unwrap();
    let bytes = world.store.get(&name).unwrap();
    world.store.remove(&name).unwrap();
    (name, bytes)
}

fn requests_of(world: &World, work: impl FnOnce()) -> usize {
    let requests = Arc::new(AtomicUsize::new(0));
    let shared = Arc::clone(&requests);
    world.store.set(move |_, _, _| {
        shared.fetch_add(1, Ordering::Relaxed);
        Ok(None)
    });
    work();
    world.store.reset();
    requests.load(Ordering::Relaxed)
}

#[test]
fn a_lost_list_is_not_read_once_for_each_restore_point() {
    let world = World::new();
    let log = WithSnapshots::new({
        let options = world.options().segment_size(8 << 20).first_segment_size(8 << 20);
        options.open_on(Arc::new(SimDisk::new())).unwrap()
    });
    (0..20).for_each(|group| log.save_snapshot(group, 1));
    let mut archiver = Archiver::new(&log, world.store.clone());
    for second in 0..200 {
        world.set_clock(second);
        log.wal().append(b"entry").unwrap();
        archiver.save().unwrap();
    }
    drop(archiver);
    lose_the_list(&world);
    let mut archiver = Archiver::new(&log, world.store.clone());
    world.set_clock(200);
    archiver.save().unwrap();

    let expiry = requests_of(&world, || _ = archiver.forget_older_than(Duration::from_hours(1)).unwrap());
    let status = requests_of(&world, || assert_eq!(status(&*world.store).unwrap().damaged, 200));
    assert!(expiry < 50 && status < 100, "requests of an expiry: {expiry}, of status: {status}");
}

#[test]
fn a_lost_list_keeps_snapshots_but_no_expired_segment() {
    let world = World::new();
    let log = log_with_a_list(&world);
    let mut archiver = Archiver::new(&log, world.store.clone());
    for second in 0..100 {
        log.wal().release(world.write(log.wal(), second)).unwrap();
        archiver.save().unwrap();
    }
    drop(archiver);
    let (name, bytes) = lose_the_list(&world);
    // Only restore points of the lost list name the snapshots that these replace.
    (0..20).for_each(|group| log.save_snapshot(group, 2));
    let mut archiver = Archiver::new(&log, world.store.clone());
    world.set_clock(100);
    archiver.save().unwrap();

    let segments =
        || world.objects("segments/").iter().filter(|name| name.contains("/000000000000-")).count();
    let before = segments();
    assert_eq!(archiver.forget_older_than(Duration::from_secs(10)).unwrap(), 89);
    assert!(2 * segments() <= before, "{} of {before} segments are left", segments());

    assert_eq!(world.objects("files/snapshots/").len(), 40);
    world.store.put(&name, &bytes).unwrap();
    let report = verify(&*world.store, |_| {}).unwrap();
    assert!(report.is_ok(), "{:?}", report.problems);
    restore(&*world.store, world.dir("copy"), Moment::Latest).unwrap();
}
