//! With the default settings the log retains what is not archived, and that never fills its disk.

use std::sync::Arc;

use seawall::Wal;
use seawall::groups::GroupOptions;
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall_archive::{Archiver, Moment, StateAge, status};

use crate::world::{World, all, at, replayed};

const VOLUME: u64 = 4 << 20;
const SEGMENT: u64 = 64 << 10;

/// The records that an empty state gets from a restore to `second`.
fn replayed_up_to(world: &World, second: i64) -> Vec<i64> {
    replayed(&world.restore_for(Moment::At(at(second)), &StateAge::Empty).unwrap())
}

fn volume() -> SimDisk {
    let disk = SimDisk::new();
    disk.set_space(Some(VOLUME));
    disk
}

fn open(world: &World, disk: &SimDisk) -> Wal {
    world.options().open_on(Arc::new(disk.clone())).unwrap()
}

/// Writes a record at each second, and then sets a checkpoint at the last one.
fn checkpoint_after(world: &World, wal: &Wal, seconds: std::ops::Range<i64>) {
    let last = seconds.map(|second| world.write(wal, second)).max().unwrap();
    wal.checkpoint(last).unwrap();
}

fn len(wal: &Wal) -> u64 {
    wal.next_lsn().distance_from(wal.first_lsn()).unwrap()
}

/// Another file takes all but `left` bytes of the volume.
fn fill(disk: &SimDisk, left: u64) {
    disk.set_space(Some(VOLUME - disk.free_space().unwrap() + left));
}

#[test]
fn a_checkpoint_between_two_runs_leaves_no_gap() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, [1]);
    checkpoint_after(&world, &wal, 2..60);
    assert_eq!(archiver.save().unwrap().last_gap, None);
    assert_eq!(replayed_up_to(&world, 30), all(1..=30));
    assert!(status(&*world.store).unwrap().is_ok());
    checkpoint_after(&world, &wal, 60..61);
    assert!(len(&wal) <= 2 * SEGMENT, "what is archived is freed");
}

#[test]
fn a_checkpoint_before_the_archiver_starts_leaves_no_gap() {
    for is_from_last_release in [false, true] {
        let world = World::new();
        let disk = volume();
        let wal = open(&world, &disk);
        let mut archiver = world.archiver(&wal);
        world.run(&wal, &mut archiver, [1]);
        (2..40).for_each(|second| _ = world.write(&wal, second));
        let disk = disk.kill();
        if is_from_last_release {
            let directory = disk.open_dir("archiver").unwrap();
            let names = directory.list().unwrap();
            directory.remove(names.iter().find(|name| name.starts_with("saved-")).unwrap()).unwrap();
        }
        drop((archiver, wal));

        let wal = open(&world, &disk);
        checkpoint_after(&world, &wal, 40..60);
        assert_eq!(world.archiver(&wal).save().unwrap().last_gap, None);
        assert_eq!(replayed_up_to(&world, 30), all(1..=30));
        checkpoint_after(&world, &wal, 60..61);
        assert!(len(&wal) <= 2 * SEGMENT, "what is archived is freed");
    }
}

#[test]
fn a_restored_log_retains_its_records_until_its_archiver_starts() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 1..4);
    let restored = world.restore_and_open("restored", Moment::Latest);
    checkpoint_after(&world, &restored, 10..60);
    world.archiver(&restored).save().unwrap();
    assert_eq!(status(&*world.store).unwrap().gaps, []);
    assert_eq!(replayed_up_to(&world, 30), all((1..4).chain(10..=30)));
}

#[test]
fn each_store_has_its_own_backlog_across_a_restart() {
    let [world, second] = [World::new(), World::new()];
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), [1]);
    second.archiver(&wal).save().unwrap();
    drop(wal);

    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 2..40);
    checkpoint_after(&world, &wal, 40..41);
    assert_eq!(second.archiver(&wal).save().unwrap().last_gap, None);
    assert_eq!(replayed_up_to(&second, 20), all(1..=20));
}

#[test]
fn a_log_that_is_no_longer_archived_retains_a_quarter_of_its_volume_and_then_nothing() {
    let world = World::new();
    let mut disk = volume();
    let wal = open(&world, &disk);
    world.run(&wal, &mut world.archiver(&wal), [1]);
    drop(wal);
    let mut lens = Vec::new();
    for start in (2..602).step_by(20) {
        disk = disk.kill();
        let wal = open(&world, &disk);
        checkpoint_after(&world, &wal, start..start + 20);
        lens.push(len(&wal));
    }
    let most = *lens.iter().max().unwrap();
    assert!((VOLUME / 6..=VOLUME / 4).contains(&most), "{lens:?}");
    assert!(lens[20..].iter().all(|len| *len <= 2 * SEGMENT), "{lens:?}");
}

#[test]
fn deleting_the_archivers_directory_ends_the_retention() {
    let world = World::new();
    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), [1]);
    drop(wal);
    std::fs::remove_dir_all(world.dir("log").join("archiver")).unwrap();
    let wal = world.open("log");
    checkpoint_after(&world, &wal, 2..60);
    assert!(len(&wal) <= 2 * SEGMENT);
}

#[test]
fn a_higher_limit_holds_from_the_next_open() {
    let world = World::new();
    let disk = volume();
    let wal = open(&world, &disk);
    world.run(&wal, &mut world.archiver(&wal).keep_until_saved(VOLUME / 2).unwrap(), [1]);
    let wal = open(&world, &disk.kill());
    checkpoint_after(&world, &wal, 2..350);
    assert!(len(&wal) > VOLUME / 4);
    assert_eq!(world.archiver(&wal).save().unwrap().last_gap, None);
}

#[test]
fn the_backlog_makes_way_for_writes_without_another_release() {
    for limit in [None, Some(u64::MAX)] {
        let world = World::new();
        let disk = volume();
        let wal = open(&world, &disk);
        let mut archiver = world.archiver(&wal);
        if let Some(limit) = limit {
            archiver = archiver.keep_until_saved(limit).unwrap();
        }
        world.run(&wal, &mut archiver, [1]);
        checkpoint_after(&world, &wal, 2..200);
        assert!(len(&wal) > 10 * SEGMENT);
        fill(&disk, 0);
        (200..300).for_each(|second| _ = world.write(&wal, second));
        assert!(archiver.save().unwrap().last_gap.is_some());
    }
}

#[test]
fn a_release_that_was_held_up_spares_a_later_checkpoint() {
    let world = World::new();
    let disk = volume();
    let wal = open(&world, &disk);
    world.run(&wal, &mut world.archiver(&wal), [1]);
    let lsns: Vec<_> = (2..200).map(|second| world.write(&wal, second)).collect();
    wal.release(wal.durable_lsn()).unwrap();
    wal.checkpoint(lsns[150]).unwrap();
    fill(&disk, 0);
    (200..250).for_each(|second| _ = world.write(&wal, second));
    assert_eq!(wal.replay().unwrap().count(), 47 + 50);
}

#[test]
fn groups_keep_writing_on_a_small_volume_while_nothing_is_archived() {
    let world = World::new();
    let disk = volume();
    let log = GroupOptions::new().wal(world.options()).open_on(Arc::new(disk.clone())).unwrap();
    let [idle, busy] = [1, 2].map(|id| log.create_group(id, None).unwrap());
    idle.append(&[b"stays"]).unwrap().1.wait().unwrap();
    let mut archiver = Archiver::new(log.wal(), world.store.clone()).keep_until_saved(u64::MAX).unwrap();
    archiver.save().unwrap();
    for round in 0..300 {
        for _ in 0..10 {
            let appended = busy.append(&[[1; 4000]]).unwrap_or_else(|e| panic!("round {round}: {e}"));
            appended.1.wait().unwrap();
        }
        let mut batch = log.batch();
        batch.purge(2, busy.last().unwrap().unwrap()).unwrap();
        log.commit(batch).unwrap();
        log.purge().unwrap();
    }
    assert_eq!(idle.entries(idle.indexes().unwrap(), u64::MAX).unwrap().len(), 1);
    assert!(archiver.save().unwrap().last_gap.is_some());
}

#[test]
fn a_gap_fails_the_status_until_it_expires() {
    let world = World::new();
    let wal = world.open("log");
    let keep_for = std::time::Duration::from_secs(100);
    let mut archiver = world.archiver(&wal).keep_until_saved(0).unwrap().keep_for(keep_for);
    world.run(&wal, &mut archiver, [1]);
    checkpoint_after(&world, &wal, 2..60);
    world.run(&wal, &mut archiver, [60, 150]);
    assert!(!status(&*world.store).unwrap().is_ok());
    world.run(&wal, &mut archiver, [170]);
    assert!(status(&*world.store).unwrap().is_ok());
}

/// The position in the log's only mark.
fn stored_mark(disk: &SimDisk) -> u64 {
    let names = disk.open_dir("archiver").unwrap().list().unwrap();
    let mark = names.iter().find(|name| name.starts_with("saved-")).unwrap();
    u64::from_str_radix(mark.split('-').nth(2).unwrap(), 16).unwrap()
}

#[test]
fn the_open_lowers_a_mark_that_is_ahead_of_the_log() {
    for is_full in [false, true] {
        let world = World::new();
        let disk = volume();
        let wal = open(&world, &disk);
        world.run(&wal, &mut world.archiver(&wal), [1]);
        drop(wal);
        // The mark of a log that has lost its end since.
        let directory = disk.open_dir("archiver").unwrap();
        let name = directory.list().unwrap().into_iter().find(|name| name.starts_with("saved-")).unwrap();
        let ahead = format!("{}-{:016x}", name.rsplit_once('-').unwrap().0, 3 * SEGMENT);
        directory.rename(&name, &ahead).unwrap();
        directory.sync().unwrap();
        if is_full {
            fill(&disk, 0);
        }

        let wal = open(&world, &disk);
        assert_eq!(stored_mark(&disk), wal.durable_lsn().get());
        disk.set_space(Some(VOLUME));
        (2..60).for_each(|second| _ = world.write(&wal, second));
        let wal = open(&world, &disk.kill());
        checkpoint_after(&world, &wal, 60..61);
        assert_eq!(world.archiver(&wal).save().unwrap().last_gap, None);
        assert_eq!(replayed_up_to(&world, 30), all(1..=30));
    }
}

#[test]
fn a_block_that_recovery_has_moved_is_no_gap() {
    for saved in 1..20 {
        let world = World::new();
        let disk = volume();
        let wal = open(&world, &disk);
        (1..saved).for_each(|second| _ = world.write(&wal, second));
        world.run(&wal, &mut world.archiver(&wal), [saved]);

        let wal = open(&world, &disk.kill());
        (saved + 1..60).for_each(|second| checkpoint_after(&world, &wal, second..second + 1));
        assert_eq!(world.archiver(&wal).save().unwrap().last_gap, None, "{saved}");
        assert_eq!(replayed_up_to(&world, 30), all(1..=30));
    }
}

/// Archives a log that has released its first records, and returns the directory of its backup.
fn archive_an_old_log(world: &World) -> std::path::PathBuf {
    let wal = world.open("log");
    checkpoint_after(world, &wal, 1..40);
    let mut archiver = world.archiver(&wal);
    assert_eq!(archiver.save().unwrap().last_gap, None);
    wal.backup(world.dir("backup"), |_| Ok(())).unwrap();
    world.run(&wal, &mut archiver, [40]);
    assert_eq!(status(&*world.store).unwrap().gaps, []);
    world.dir("backup")
}

#[test]
fn a_gap_at_the_start_of_a_timeline_is_reported() {
    for is_from_backup in [false, true] {
        for has_gap in [false, true] {
            let world = World::new();
            let backup = archive_an_old_log(&world);
            let wal = match is_from_backup {
                true => world.options().open(backup).unwrap(),
                false => world.restore_for(Moment::Latest, &StateAge::Backup(backup)).unwrap(),
            };
            let mut archiver = world.archiver(&wal);
            if has_gap {
                archiver = archiver.keep_until_saved(0).unwrap();
            }
            checkpoint_after(&world, &wal, 100..160);
            let gap = archiver.save().unwrap().last_gap;
            assert_eq!(gap.is_some(), has_gap, "from a backup: {is_from_backup}");
            let status = status(&*world.store).unwrap();
            assert_eq!(status.gaps, Vec::from_iter(gap));
            assert_eq!(status.is_ok(), !has_gap);
        }
    }
}

#[test]
fn the_backlog_of_a_log_that_never_gets_its_archiver_lapses() {
    let world = World::new();
    let mut disk = volume();
    drop(open(&world, &disk));
    disk.subdir("archiver").unwrap();
    let mut lens = Vec::new();
    for start in (2..602).step_by(20) {
        disk = disk.kill();
        let wal = open(&world, &disk);
        checkpoint_after(&world, &wal, start..start + 20);
        lens.push(len(&wal));
    }
    assert!(lens[5] > 5 * SEGMENT, "{lens:?}");
    assert!(lens[20..].iter().all(|len| *len <= 2 * SEGMENT), "{lens:?}");
}

#[test]
fn a_backup_retains_its_records_until_its_archiver_starts() {
    let world = World::new();
    let wal = world.options().open(archive_an_old_log(&world)).unwrap();
    let first = wal.first_lsn();
    checkpoint_after(&world, &wal, 100..160);
    assert_eq!(wal.first_lsn(), first);
    assert_eq!(world.archiver(&wal).save().unwrap().last_gap, None);
    drop(wal);
    let wal = world.open("backup");
    checkpoint_after(&world, &wal, 160..161);
    assert!(len(&wal) <= 2 * SEGMENT, "what is archived is freed");
}

#[test]
fn a_full_disk_frees_the_backlog_after_a_restart_but_no_held_record() {
    for threads in [false, true] {
        let world = World::new();
        let disk = volume();
        let wal = open(&world, &disk);
        world.run(&wal, &mut world.archiver(&wal), [1]);
        let lsns: Vec<_> = (2..200).map(|second| world.write(&wal, second)).collect();
        wal.checkpoint(lsns[197]).unwrap();
        let disk = disk.kill();
        fill(&disk, 0);

        let wal = world.options().threads(threads).open_on(Arc::new(disk)).unwrap();
        // The background thread finds the disk full meanwhile.
        std::thread::sleep(std::time::Duration::from_millis(50));
        let _hold = wal.hold(lsns[150]).unwrap();
        (200..260).for_each(|second| _ = world.write(&wal, second));
        wal.read(lsns[150]).unwrap();
    }
}

#[test]
fn a_release_that_was_held_up_spares_a_later_replay() {
    let world = World::new();
    let disk = volume();
    let wal = open(&world, &disk);
    world.run(&wal, &mut world.archiver(&wal), [1]);
    (2..200).for_each(|second| _ = world.write(&wal, second));
    wal.release(wal.durable_lsn()).unwrap();
    let replay = wal.replay().unwrap();
    fill(&disk, 0);
    (0..50).for_each(|_| drop(wal.append([0; 4000])));
    assert_eq!(replay.map(Result::unwrap).count(), 199);
}

#[test]
fn the_backlog_makes_way_for_an_oversized_batch_only_if_that_helps() {
    const LEFT: usize = 1 << 20;
    for (is_archived, batch, fits) in
        [(true, LEFT * 3 / 2, true), (false, LEFT * 3 / 2, true), (false, 3 * LEFT, false)]
    {
        let world = World::new();
        let disk = volume();
        let wal = open(&world, &disk);
        let mut archiver = world.archiver(&wal).keep_until_saved(u64::MAX).unwrap();
        world.run(&wal, &mut archiver, [1]);
        checkpoint_after(&world, &wal, 2..200);
        if is_archived {
            archiver.save().unwrap();
        }
        fill(&disk, LEFT as u64);
        assert_eq!(wal.append(vec![0; batch]).is_ok(), fits);
        disk.set_space(Some(4 * VOLUME));
        assert_eq!(archiver.save().unwrap().last_gap.is_some(), fits && !is_archived);
    }
}

#[test]
fn a_disk_that_is_no_longer_full_keeps_the_backlog() {
    let world = World::new();
    let disk = volume();
    let wal = open(&world, &disk);
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, [1]);
    (2..60).for_each(|second| _ = world.write(&wal, second));
    fill(&disk, 0);
    let last = std::iter::from_fn(|| wal.append([0; 4000]).ok()).last().unwrap();
    disk.set_space(Some(VOLUME));
    wal.checkpoint(last).unwrap();
    assert_eq!(archiver.save().unwrap().last_gap, None);
}

#[test]
fn the_lsns_that_oversized_batches_skip_are_no_backlog() {
    const MIB: u64 = 1 << 20;
    let world = World::new();
    let wal = world.options().segment_size(MIB).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut archiver = world.archiver(&wal).keep_until_saved(9 * MIB).unwrap();
    world.run(&wal, &mut archiver, [1]);
    let start = wal.durable_lsn();
    for second in 2..10 {
        wal.append(vec![0; MIB as usize]).unwrap();
        checkpoint_after(&world, &wal, second..second + 1);
    }
    assert!(wal.durable_lsn().distance_from(start).unwrap() > 9 * MIB);
    assert_eq!(archiver.save().unwrap().last_gap, None);
}

#[test]
fn close_deletes_the_file_of_an_abandoned_oversized_batch() {
    let world = World::new();
    let disk = SimDisk::new();
    // On a volume this full, a close keeps its ordinary spare files.
    let space = VOLUME * 3 / 2;
    disk.set_space(Some(space));
    let wal = world.options().threads(true).open_on(Arc::new(disk.clone())).unwrap();
    world.write(&wal, 1);
    let used = || space - disk.free_space().unwrap();
    let mut batch = wal.batch();
    batch.push(vec![0; VOLUME as usize]);
    // An ordinary segment that is being prepared delays the request.
    while used() < VOLUME {
        if wal.try_submit(&batch).is_ok() {
            return;
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    wal.close().unwrap();
    assert!(used() < VOLUME / 2, "{}", used());
}

/// The repair rewrites the log's only segment under another key, and the log begins a new timeline.
#[test]
fn a_repair_keeps_the_earlier_history_restorable() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..36);
    let lsns: Vec<_> = (36..40).map(|second| world.write(&wal, second)).collect();
    archiver.save().unwrap();
    wal.checkpoint(lsns[0]).unwrap();
    drop((archiver, wal));

    let view = seawall::LogView::open(world.dir("log")).unwrap();
    let [segment] = view.segments() else { panic!("{:?}", view.segments()) };
    assert!(segment.first_lsn() > seawall::Lsn::ZERO);
    let mut bytes = std::fs::read(segment.path()).unwrap();
    bytes[8192 + lsns[2].distance_from(segment.first_lsn()).unwrap() as usize + 100] ^= 1;
    std::fs::write(segment.path(), bytes).unwrap();
    let disk = seawall::open_log(&world.dir("log")).unwrap();
    seawall::repair::Plan::of(&disk, seawall::repair::Choice::Cut).unwrap().apply(None).unwrap();

    let wal = world.open("log");
    world.run(&wal, &mut world.archiver(&wal), 5000..5002);
    assert_eq!(status(&*world.store).unwrap().gaps, []);
    let restored = seawall_archive::Plan::on_timeline(&*world.store, 2, Moment::Latest).unwrap();
    restored.for_state(&StateAge::Empty).unwrap().restore(world.dir("new"), |_| {}).unwrap();
    assert_eq!(replayed(&world.open("new")), all((1..38).chain(5000..5002)));
}
