//! The store lies, vanishes, loses objects, panics or hangs.

use std::assert_matches;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use seawall_archive::{Archiver, Directory, Error, Moment, Store, status, verify};
use seawall_test_support::wait::until;

use crate::world::{World, all, seconds_in};

#[test]
fn an_empty_listing_at_restart_does_not_reorder_history() {
    for is_persistent in [false, true] {
        let world = World::new();
        let wal = world.open("log");
        world.run(&wal, &mut world.archiver(&wal), 1..10);
        let lies = AtomicBool::new(true);
        world.store.set(move |op, _, _| {
            Ok((op == "list" && lies.swap(is_persistent, Ordering::Relaxed)).then(Vec::new))
        });
        let mut archiver = world.archiver(&wal);
        if is_persistent {
            let refused = archiver.save().unwrap_err();
            assert!(refused.to_string().contains("the listing is incomplete"), "{refused}");
            world.store.reset();
        }
        world.run(&wal, &mut archiver, 100..103);
        archiver.forget_older_than(Duration::from_secs(50)).unwrap();
        assert_eq!(world.restored(Moment::Latest).unwrap(), all((1..10).chain(100..103)));
        assert_eq!(world.ranges(), [(9, 102)]);
    }
}

#[test]
fn an_unmounted_volume_is_not_a_new_archive() {
    let world = World::new();
    let wal = world.open("log");
    let open = || Archiver::new(&wal, Arc::new(Directory::open(world.dir("archive")).unwrap()));
    let mut running = open();
    world.run(&wal, &mut running, 1..4);
    std::fs::rename(world.dir("archive"), world.dir("volume")).unwrap();
    let mut restarted = open();
    world.write(&wal, 4);
    for archiver in [&mut running, &mut restarted] {
        assert_matches!(archiver.save(), Err(Error::ArchiveMissing { record }) if record.is_file());
    }
    std::fs::remove_dir(world.dir("archive")).expect("nothing was written to the mount point");
    std::fs::rename(world.dir("volume"), world.dir("archive")).unwrap();
    world.run(&wal, &mut running, 5..8);
    (1..8).for_each(|second| assert_eq!(world.as_of(second).unwrap(), all(1..=second)));

    drop(running);
    std::fs::remove_dir_all(world.dir("archive")).unwrap();
    open().start_new_archive().save().unwrap();
    assert_eq!(world.restored(Moment::Latest).unwrap(), all(1..8));
}

#[test]
fn a_log_can_have_two_archives() {
    let world = World::new();
    let other = World::new();
    let wal = world.open("log");
    for second in 1..4 {
        world.run(&wal, &mut world.archiver(&wal), [second]);
        assert_eq!(other.archiver(&wal).save().unwrap().timeline, 1);
    }
    assert_eq!(other.restored(Moment::Latest).unwrap(), world.restored(Moment::Latest).unwrap());
}

#[test]
fn objects_that_a_quiet_log_needs_are_uploaded_again() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..40);
    for prefixes in
        [&["segments/"][..], &["catalog/points/"], &["catalog/version", "moments/", "catalog/claims/"]]
    {
        prefixes.iter().flat_map(|p| world.objects(p)).for_each(|name| world.store.remove(&name).unwrap());
        assert!(prefixes.len() > 1 || status(&*world.store).is_err(), "{prefixes:?}");
        archiver.save().unwrap();
        assert_eq!(world.restored(Moment::Latest).unwrap(), all(1..40), "{prefixes:?}");
        assert!(status(&*world.store).unwrap().is_ok() && !world.objects("catalog/version").is_empty());
    }
}

#[test]
fn corruption_is_repaired_while_the_log_has_the_bytes_and_reported_afterwards() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..20);
    let corrupt =
        || std::fs::write(world.dir("archive").join(&world.objects("segments/")[1]), b"rot").unwrap();
    corrupt();
    let report = verify(&*world.store, |_| {}).unwrap();
    assert_eq!((report.problems.len(), report.lost.len(), report.ranges.len()), (1, 18, 1));
    (0..5).for_each(|_| _ = archiver.save().unwrap());
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
    corrupt();
    archiver.check().unwrap();
    corrupt();
    wal.release(wal.durable_lsn()).unwrap();
    assert_matches!(archiver.check(), Err(Error::Damaged { .. }));
    assert_eq!(world.restored(Moment::Latest).unwrap(), seconds_in(&wal));
}

#[test]
fn a_panic_in_the_store_is_an_error_and_archiving_goes_on() {
    let world = World::new();
    let wal = world.open("log");
    world.write(&wal, 1);
    world.store.set(|_, _, _| std::panic::resume_unwind(Box::new("a bug")));
    let running = world.archiver(&wal).every(Duration::from_millis(5));
    while running.last().is_none() {
        thread::sleep(Duration::from_millis(1));
    }
    let error = running.last().unwrap().unwrap_err();
    assert!(error.to_string().contains("panicked: a bug"), "{error}");
    world.archiver(&wal).every(Duration::from_mins(1)).stop().unwrap_err();
    world.store.reset();
    running.stop().unwrap();
    assert_eq!(world.restored(Moment::Latest).unwrap(), [1]);
}

#[test]
fn credentials_that_cannot_delete_can_still_archive() {
    let world = World::new();
    let wal = world.options().segment_size(1 << 20).open(world.dir("log")).unwrap();
    world
        .store
        .set(|op, _, _| if op == "remove" { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(None) });
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..20);
    for second in 20..24 {
        world.set_clock(second);
        archiver.save().unwrap();
    }
    assert_eq!(world.as_of(23).unwrap(), all(1..20));
}

#[test]
fn a_conditional_put_in_a_directory_has_one_winner() {
    let dir = tempfile::tempdir().unwrap();
    let store = &Directory::open(dir.path()).unwrap();
    let won: Vec<u8> = thread::scope(|scope| {
        let racers =
            [1, 2, 3, 4].map(|n| scope.spawn(move || store.put_if_absent("a/claim", &[n]).map(|()| n)));
        racers.into_iter().filter_map(|racer| racer.join().unwrap().ok()).collect()
    });
    assert_eq!(store.get("a/claim").unwrap(), won);
    assert_eq!(store.list("").unwrap(), ["a/claim"]);
}

#[test]
fn a_store_that_hangs_does_not_fill_the_disk_of_the_log() {
    let world = World::new();
    let wal = world.open("log");
    let (resume, resumed) = channel::<()>();
    let (hang, hung) = channel();
    let resumed = Mutex::new(resumed);
    world.store.set(move |op, name, _| {
        if op == "put" && name.starts_with("segments/") {
            _ = hang.send(());
            _ = resumed.lock().unwrap().recv();
        }
        Ok(None)
    });
    let first = world.write(&wal, 1);
    (0..40).for_each(|_| _ = world.write(&wal, 1));
    // The call that hangs still has the bytes of the first segment.
    let second = &wal.segments()[1];
    let pinned = world.dir("log").join(seawall::format::segment::file_name(second.id, second.first_lsn));
    let mut archiver = world.archiver(&wal).keep_until_saved(300_000).unwrap();
    let saving = thread::spawn(move || (archiver.save(), archiver.save()));
    hung.recv().unwrap();
    until("the log has released more than the limit", || {
        wal.release(world.write(&wal, 2)).unwrap();
        wal.first_lsn().distance_from(first).is_some_and(|released| released >= 400_000)
    });
    until("the archiver lets go of its segments", || {
        wal.release(world.write(&wal, 2)).unwrap();
        !pinned.exists()
    });
    drop(resume);
    let (abandoned, next) = saving.join().unwrap();
    assert_matches!(abandoned, Err(Error::TooSlow { most: 300_000 }));
    next.unwrap();
    assert_eq!(world.restored(Moment::Latest).unwrap(), seconds_in(&wal));
}

#[cfg(feature = "object-store")]
#[test]
fn a_bucket_outlives_the_runtime_of_its_caller() {
    use object_store::throttle::{ThrottleConfig, ThrottledStore};
    let world = World::new();
    let wal = world.open("log");
    // Throttling needs a timer, which a runtime that has shut down no longer has.
    let slow = ThrottleConfig { wait_put_per_call: Duration::from_millis(1), ..ThrottleConfig::default() };
    let bucket = Arc::new(ThrottledStore::new(object_store::memory::InMemory::new(), slow));
    for is_owned_by_a_task in [false, true] {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let store = Arc::new(seawall_archive::Bucket::open(bucket.clone(), "log"));
        let mut running = Some(Archiver::new(&wal, store.clone()).every(Duration::from_hours(1)));
        let owned = running.take_if(|_| is_owned_by_a_task);
        runtime.spawn(async move {
            std::future::pending::<()>().await;
            drop(owned);
        });
        world.write(&wal, 1);
        drop(runtime);
        running.into_iter().for_each(|running| _ = running.stop().unwrap());
        assert_eq!(status(&*store).unwrap().last.0, wal.durable_lsn());
    }
}

#[test]
fn credentials_for_only_the_required_prefixes_can_archive_expire_and_restore() {
    let world = World::new();
    let wal = world.open("log");
    world.store.set(|_, name, _| {
        let is_allowed = ["catalog/", "segments/", "files/", "moments/"].iter().any(|p| name.starts_with(p));
        // A `Bucket` reports a refusal as `Other`.
        if is_allowed { Ok(None) } else { Err(io::Error::from(io::ErrorKind::PermissionDenied)) }
    });
    let mut archiver = world.archiver(&wal).keep_for(Duration::from_secs(100));
    for second in [1, 2, 200, 400] {
        world.set_clock(second);
        let mut batch = wal.batch();
        (0..2).for_each(|_| _ = batch.push(second.to_le_bytes()));
        wal.commit(batch).unwrap();
        archiver.save().unwrap();
    }
    archiver.forget_older_than(Duration::from_secs(100)).unwrap();
    assert_eq!(world.restored(Moment::Latest).unwrap(), [1, 1, 2, 2, 200, 200, 400, 400]);
    assert!(world.as_of(1).is_err());
    let inside = wal.iter().last().unwrap().unwrap().lsn();
    assert_matches!(world.restored(Moment::Below(inside)), Err(seawall_archive::Error::SplitsBatch { .. }));
}

#[test]
fn a_restore_reads_ahead_no_further_than_its_memory_limit() {
    use std::sync::atomic::AtomicU64;

    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), [1]);
    (0..200).for_each(|_| _ = world.write(&wal, 2));
    world.archiver(&wal).save().unwrap();
    // The largest number of parts that were requested between two writes.
    let read_ahead = |name: &str, limit: u64| {
        let requested = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&requested);
        world.store.set(move |op, name, _| {
            counter.fetch_add(u64::from(op == "get" && name.starts_with("segments/")), Ordering::Relaxed);
            Ok(None)
        });
        let mut most = 0;
        let plan = seawall_archive::Plan::new(&*world.store, Moment::Latest).unwrap().max_memory(limit);
        plan.restore(world.dir(name), |_| most = requested.swap(0, Ordering::Relaxed).max(most)).unwrap();
        assert_eq!(seconds_in(&world.open(name)), seconds_in(&wal));
        most
    };
    assert_eq!(read_ahead("least", 0), 1);
    // A part has up to 64 KiB, and takes twice that while it is decoded.
    assert!((4..=5).contains(&read_ahead("some", 512 << 10)));
    assert!(read_ahead("all", u64::MAX) > 12);
}
