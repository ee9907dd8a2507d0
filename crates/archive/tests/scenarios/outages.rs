//! Archiving continues, and its limits hold, while something else is broken.

use std::assert_matches;
use std::io;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use seawall::groups::GroupOptions;
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, Trigger};
use seawall::io::{Failover, Pair};
use seawall::streams::Streams;
use seawall_archive::{Error, Moment, restore, status, verify};

use crate::world::{World, all, seconds_in};

#[test]
fn the_backlog_limit_holds_across_restarts() {
    let world = World::new();
    world.store.set(|_, _, _| Err(io::Error::other("away")));
    for _ in 0..10 {
        let wal = world.open("log");
        let mut archiver = world.archiver(&wal).keep_until_saved(200_000).unwrap();
        for second in 0..15 {
            wal.release(world.write(&wal, second)).unwrap();
        }
        archiver.save().unwrap_err();
        wal.release(wal.durable_lsn()).unwrap();
        let retained = wal.next_lsn().distance_from(wal.first_lsn()).unwrap();
        assert!(retained <= 200_000 + (64 << 10), "{retained} bytes are retained");
    }
}

#[test]
fn a_backlog_survives_a_restart_whenever_the_archiver_is_created() {
    for archiver_first in [true, false] {
        let world = World::new();
        let wal = world.open("log");
        let mut archiver = world.archiver(&wal).keep_until_saved(1 << 20).unwrap();
        world.run(&wal, &mut archiver, [1]);
        world.store.set(|_, _, _| Err(io::Error::other("away")));
        for second in 2..40 {
            wal.release(world.write(&wal, second)).unwrap();
        }
        archiver.save().unwrap_err();
        drop(archiver);
        wal.close().unwrap();

        let wal = world.open("log");
        if !archiver_first {
            wal.release(wal.durable_lsn()).unwrap();
        }
        let mut archiver = world.archiver(&wal).keep_until_saved(1 << 20).unwrap();
        wal.release(wal.durable_lsn()).unwrap();
        world.store.reset();
        assert_eq!(archiver.save().unwrap().last_gap, None);
        assert_eq!(world.as_of(20).unwrap(), all(1..=20));
    }
}

#[test]
fn a_log_on_its_standby_is_archived_on_the_same_timeline() {
    let world = World::new();
    let open = |primary: &SimDisk, standby: &SimDisk| {
        let pair = Pair::new(Arc::new(primary.clone()), Arc::new(standby.clone()), Failover::NEVER);
        world.options().open_on(Arc::new(pair)).unwrap()
    };
    let [primary, standby] = [SimDisk::new(), SimDisk::new()];
    let wal = open(&primary, &standby);
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, [1]);
    primary.plan(FaultPlan::none().with(Trigger::From(Call::Write, 0), Fault::Os(5)));
    world.run(&wal, &mut archiver, [2, 4000]);
    assert!(wal.health().on_standby.is_some());
    primary.plan(FaultPlan::none().with(Trigger::Since(0), Fault::Os(5)));
    world.run(&wal, &mut archiver, [8000, 12_000]);
    drop(archiver);

    let wal = open(&primary.kill(), &standby.kill());
    world.run(&wal, &mut world.archiver(&wal), [13_000]);
    assert_eq!(status(&*world.store).unwrap().timelines.len(), 1);
    assert_eq!(world.restored(Moment::Latest).unwrap(), [1, 2, 4000, 8000, 12_000, 13_000]);
}

#[test]
fn an_unreadable_object_is_damage_and_not_an_outage() {
    for prefix in ["catalog/points/", "segments/", "catalog/version", "catalog/claims/"] {
        let world = World::new();
        let wal = world.open("log");
        let mut archiver = world.archiver(&wal);
        world.run(&wal, &mut archiver, 1..6);
        let unreadable = world.objects(prefix).pop().unwrap();
        world.store.set(move |op, name, _| match op == "get" && name == unreadable {
            true => Err(io::Error::from_raw_os_error(5)),
            false => Ok(None),
        });
        status(&*world.store).unwrap();
        let is_needed = ["catalog/points/", "segments/"].contains(&prefix);
        assert_eq!(verify(&*world.store, |_| {}).unwrap().is_ok(), !is_needed, "{prefix}");
        assert_eq!(world.as_of(3).unwrap(), all(1..=3), "{prefix}");
        world.run(&wal, &mut archiver, 6..12);
        assert_eq!(world.restored(Moment::Latest).unwrap(), all(1..12), "{prefix}");
    }
}

#[test]
fn an_archive_that_has_lost_all_its_parts_is_damaged_and_not_empty() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 1..6);
    for part in world.objects("segments/") {
        std::fs::remove_file(world.dir("archive").join(part)).unwrap();
    }
    let error = status(&*world.store).unwrap_err();
    assert_matches!(error, Error::Damaged { .. });
}

#[test]
fn a_corrupt_part_is_replaced_without_the_right_to_delete() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 1..6);
    let corrupt = world.objects("segments/").remove(1);
    std::fs::write(world.dir("archive").join(&corrupt), b"rot").unwrap();
    world.store.set(move |op, name, _| match op == "remove" || (op == "put" && name == corrupt) {
        true => Err(io::ErrorKind::PermissionDenied.into()),
        false => Ok(None),
    });
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 6..10);
    assert_eq!(world.restored(Moment::Latest).unwrap(), all(1..10));
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
}

#[test]
fn a_corrupt_record_of_one_stream_does_not_stop_the_others() {
    let world = World::new();
    let open = |name: &str| {
        Streams::of(GroupOptions::new().wal(world.options()).open(world.dir(name)).unwrap()).unwrap()
    };
    let streams = open("log");
    streams.stream("broken").unwrap().append(b"a needle in the log").unwrap();
    let healthy = streams.stream("healthy").unwrap();
    (0..60).for_each(|n| _ = healthy.append([n; 3000]).unwrap());
    drop((healthy, streams));
    let files = std::fs::read_dir(world.dir("log")).unwrap().map(|entry| entry.unwrap().path());
    let oldest = files.filter(|path| path.extension().is_some_and(|ending| ending == "seg")).min().unwrap();
    let mut bytes = std::fs::read(&oldest).unwrap();
    let needle = bytes.windows(6).position(|window| window == b"needle").unwrap();
    bytes[needle] ^= 0xff;
    std::fs::write(&oldest, bytes).unwrap();

    let streams = open("log");
    let mut archiver = world.archiver(streams.log().wal());
    let reported = archiver.save().unwrap_err();
    assert_matches!(reported, Error::Log(seawall::Error::Corruption(_)));
    streams.stream("healthy").unwrap().append([60; 3000]).unwrap();
    archiver.save().unwrap();
    assert_eq!(world.archiver(streams.log().wal()).save().unwrap().bytes, 0);
    restore(&*world.store, world.dir("copy"), Moment::Latest).unwrap();
    let copy = open("copy");
    assert_eq!(copy.stream("healthy").unwrap().read(0, u64::MAX).unwrap().len(), 61);
    copy.stream("broken").unwrap().read(0, u64::MAX).unwrap_err();
}

#[test]
fn a_second_archiver_at_the_first_start_does_not_fork_the_timeline() {
    let world = World::new();
    let wal = world.open("log");
    world.write(&wal, 1);
    let (claimed, has_claimed) = channel();
    let (resume, resumed) = channel::<()>();
    let resumed = Mutex::new(Some(resumed));
    let store = world.store.directory.clone();
    // The first archiver pauses when it reads its claim back, before it has recorded that locally.
    world.store.set(move |op, name, _| {
        let is_claimed =
            name.starts_with("catalog/claims/") && seawall_archive::Store::get(&store, name).is_ok();
        let pause = resumed.lock().unwrap().take_if(|_| op == "get" && is_claimed);
        if let Some(resumed) = pause {
            claimed.send(()).unwrap();
            _ = resumed.recv_timeout(Duration::from_mins(1));
        }
        Ok(None)
    });
    let mut first = world.archiver(&wal);
    let saving = std::thread::spawn(move || first.save());
    has_claimed.recv().unwrap();
    let mut second = world.archiver(&wal);
    let raced = second.save();
    drop(resume);
    assert!(saving.join().unwrap().is_ok() || raced.is_ok());
    assert_eq!(second.save().unwrap().timeline, 1);
    assert_eq!(world.restored(Moment::Latest).unwrap(), seconds_in(&wal));
}

#[test]
fn stopping_has_a_deadline_while_the_store_hangs() {
    let world = World::new();
    let wal = world.open("log");
    world.write(&wal, 1);
    let (hang, hangs) = channel();
    let (_resume, resumed) = channel::<()>();
    let resumed = Mutex::new(resumed);
    world.store.set(move |op, name, _| {
        if op == "put" && name.starts_with("segments/") {
            hang.send(()).unwrap();
            return Err(io::Error::other(resumed.lock().unwrap().recv().unwrap_err()));
        }
        Ok(None)
    });
    let running = world.archiver(&wal).keep_until_saved(1 << 20).unwrap().every(Duration::from_mins(1));
    hangs.recv().unwrap();
    let stopped = running.stop_within(Duration::from_millis(100)).unwrap_err();
    assert_matches!(&stopped, Error::Store { source, .. } if source.kind() == io::ErrorKind::TimedOut);
    drop(wal);
    assert_eq!(seconds_in(&world.open("log")), [1]);
}

#[test]
fn a_running_archiver_checks_and_repairs_the_archive() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 1..14);
    let running = world.archiver(&wal).every(Duration::from_hours(1));
    running.check().unwrap();
    let corrupt = |name: &String| std::fs::write(world.dir("archive").join(name), b"rot").unwrap();
    world.objects("segments/").iter().for_each(corrupt);
    running.check().unwrap();
    assert_eq!(world.restored(Moment::Latest).unwrap(), all(1..14));
    corrupt(&world.objects("catalog/points/")[0]);
    assert_matches!(running.check(), Err(Error::Damaged { .. }));
}

#[test]
fn a_store_that_can_read_no_object_is_down() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..4);
    let objects = world.objects("");
    let existing = objects.clone();
    // As when the key of an encrypted bucket is revoked.
    world.store.set(move |op, name, _| match op == "get" && existing.iter().any(|other| other == name) {
        true => Err(io::ErrorKind::PermissionDenied.into()),
        false => Ok(None),
    });
    assert_matches!(archiver.save(), Err(Error::Store { op: "read", .. }));
    assert_matches!(verify(&*world.store, |_| {}), Err(Error::Store { .. }));
    assert_eq!(world.objects(""), objects);
}

#[test]
fn a_corrupt_record_that_is_archived_already_does_not_stop_a_merge() {
    let world = World::new();
    let wal = world.options().segment_size(1 << 20).open(world.dir("log")).unwrap();
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..4);
    let oldest = &wal.segments()[0];
    let name = seawall::format::segment::file_name(oldest.id, oldest.first_lsn);
    let file = wal.disk().open(&name, seawall::io::Access::ReadWrite).unwrap();
    seawall::io::write_all_at(&*file, b"rot", seawall::format::DATA_START + 100).unwrap();
    world.run(&wal, &mut archiver, 4..20);
    assert_eq!(world.restored(Moment::Latest).unwrap(), all(1..20));
}

#[test]
fn a_check_succeeds_without_the_right_to_delete() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 1..6);
    world.store.set(|op, _, _| match op {
        "remove" => Err(io::ErrorKind::PermissionDenied.into()),
        _ => Ok(None),
    });
    let mut archiver = world.archiver(&wal).keep_for(Duration::from_secs(1));
    archiver.check().unwrap();
    assert_matches!(archiver.save(), Err(Error::Store { op: "remove", .. }));
}
