//! Bytes and requests. `benches/archive.rs` measures the time.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use seawall::io::sim::{Rng, SimDisk};
use seawall::{Compression, Source as _, Wal};
use seawall_archive::{Archiver, Moment, restore, status};

use crate::with_snapshots::WithSnapshots;
use crate::world::{World, noise};

fn open(world: &World, compression: Compression) -> Wal {
    let options = world.options().segment_size(8 << 20).first_segment_size(8 << 20).compression(compression);
    options.open_on(Arc::new(SimDisk::new())).unwrap()
}

/// Counts the calls of this operation, and their bytes.
fn count(world: &World, counted: &'static str) -> impl Fn() -> (usize, usize) + use<> {
    let totals = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let shared = Arc::clone(&totals);
    world.store.set(move |op, _, size| {
        shared[0].fetch_add(usize::from(op == counted), Ordering::Relaxed);
        shared[1].fetch_add(size, Ordering::Relaxed);
        Ok(None)
    });
    move || (totals[0].load(Ordering::Relaxed), totals[1].load(Ordering::Relaxed))
}

#[test]
fn small_commits_upload_at_most_three_times_their_payload() {
    let world = World::new();
    let mut rng = Rng::new(1);
    let wal = open(&world, Compression::Never);
    let puts = count(&world, "put");
    let mut archiver = world.archiver(&wal);
    for second in 0..32 {
        world.set_clock(second);
        (0..40).for_each(|_| _ = wal.append(noise(&mut rng, 100)).unwrap());
        archiver.save().unwrap();
    }
    println!("{} bytes for a payload of {}", puts().1, 32 * 4000);
    assert!(puts().1 <= 32 * (3 * 4000 + 1000), "{:?}", puts());
    assert_eq!(status(&*world.store).unwrap().objects, 2, "small parts are merged");
}

#[test]
fn compressible_data_is_compressed() {
    for compression in [Compression::Never, Compression::Always] {
        let world = World::new();
        let mut rng = Rng::new(2);
        let wal = open(&world, compression);
        let puts = count(&world, "put");
        (0..16).for_each(|_| _ = wal.append(noise(&mut rng, 8 << 10).repeat(8)).unwrap());
        world.archiver(&wal).save().unwrap();
        println!("{compression:?}: {} bytes for a payload of {}", puts().1, 1 << 20);
        assert!(puts().1 < (1 << 20) / 6, "{compression:?}: {:?}", puts());
    }
}

#[test]
fn a_restore_makes_few_requests_and_makes_them_in_parallel() {
    let world = World::new();
    let wal = open(&world, Compression::Never);
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 0..160);
    let gets = count(&world, "get");
    restore(&*world.store, world.dir("counted"), Moment::Latest).unwrap();
    assert!(gets().0 <= 16, "{} requests for 160 runs", gets().0);
    // The first four reads of parts return only once all four are in flight.
    let barrier = Barrier::new(4);
    let arrived = AtomicUsize::new(0);
    world.store.set(move |op, name, _| {
        if op == "get" && name.starts_with("segments/") && arrived.fetch_add(1, Ordering::Relaxed) < 4 {
            barrier.wait();
        }
        Ok(None)
    });
    restore(&*world.store, world.dir("parallel"), Moment::Latest).unwrap();
}

#[test]
fn a_slow_link_makes_progress() {
    for kind in [io::ErrorKind::TimedOut, io::ErrorKind::Other] {
        let world = World::new();
        let mut rng = Rng::new(3);
        let wal = open(&world, Compression::Never);
        // One block, larger than what 30 s allow at 20 kbit/s.
        let record = noise(&mut rng, 1 << 20);
        wal.append(&record).unwrap();
        world.store.set(move |_, _, size| if size > 75_000 { Err(kind.into()) } else { Ok(None) });
        let mut archiver = world.archiver(&wal);
        let failures = (0..20).take_while(|_| archiver.save().is_err()).count();
        assert!(failures <= if kind == io::ErrorKind::TimedOut { 0 } else { 19 }, "{failures}");
        let copy = world.restore_and_open("copy", Moment::Latest);
        assert!(copy.iter().next().unwrap().unwrap().payload() == record);
    }
}

#[test]
fn a_quiet_log_is_rarely_listed() {
    let world = World::new();
    let wal = world.options().open_on(Arc::new(SimDisk::new())).unwrap();
    (0..150).for_each(|_| _ = world.write(&wal, 0));
    assert!(wal.segments().len() >= 10);
    let mut archiver = world.archiver(&wal).keep_for(Duration::from_hours(7 * 24));
    archiver.save().unwrap();
    let lists = count(&world, "list");
    for minute in 1..=1440 {
        world.set_clock(60 * minute);
        archiver.save().unwrap();
    }
    println!("{} LIST requests in a quiet day", lists().0);
    // Each run lists the claims.
    assert!(lists().0 <= 1440 + 1000, "{}", lists().0);
}

#[test]
fn a_run_lists_only_its_own_snapshots() {
    let world = World::new();
    let log = WithSnapshots::new(open(&world, Compression::Never));
    let mut archiver = Archiver::new(&log, world.store.clone());
    world.store.set(|op, name, _| {
        assert!(op != "list" || !["files/", "files/snapshots/"].contains(&name), "all snapshots are listed");
        Ok(None)
    });
    for index in 1..4 {
        (0..40).for_each(|group| log.save_snapshot(group, index));
        archiver.save().unwrap();
    }
    restore(&*world.store, world.dir("copy"), Moment::Latest).unwrap();
    let lists = count(&world, "list");
    Archiver::new(&log, world.store.clone()).save().unwrap();
    assert!(lists().0 <= 20, "{} LIST requests after a restart", lists().0);
}

#[test]
fn a_run_writes_in_proportion_to_the_snapshots_that_changed() {
    let world = World::new();
    let log = WithSnapshots::new(open(&world, Compression::Never));
    let mut archiver = Archiver::new(&log, world.store.clone());
    // The second restore point also names the 1,000 snapshots that it has replaced.
    for index in 1..=2 {
        (0..1000).for_each(|group| log.save_snapshot(group, index));
        archiver.save().unwrap();
    }
    let mut second = 0;
    let mut bytes_of_run = || {
        let puts = count(&world, "put");
        second += 1;
        world.set_clock(second);
        archiver.save().unwrap();
        puts().1
    };
    let idle = bytes_of_run();
    log.wal().append(b"entry").unwrap();
    bytes_of_run();
    log.wal().append(b"entry").unwrap();
    let entry = bytes_of_run();
    let mut snapshots = 0;
    for group in 0..40 {
        log.save_snapshot(group, 3);
        snapshots += bytes_of_run();
    }
    let snapshot = snapshots / 40;
    println!("bytes of a run: idle {idle}, after an entry {entry}, after a snapshot {snapshot}");
    assert!(idle < 1000 && entry < 1000 && snapshot < 2000);
    assert!(world.objects("files/lists/").len() < 20, "small parts are merged");
}
