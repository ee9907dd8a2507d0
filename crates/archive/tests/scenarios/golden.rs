//! Archives that released versions wrote, in `tests/golden`. Never change these files.
//!
//! `plain` is the same history in layouts 1 and 2: a record in each of the seconds 1 to 20, saved
//! every five seconds; then a restore to second 17, and records in the seconds 101 to 106.
//! `plain/log` is that restored log. `layout-3/shrunk` is from a log with shrunk segments,
//! and `checkpoint` in layouts 4 and 5 from one that keeps a checkpoint. `layout-5/snapshots` has a
//! snapshot list.

use std::assert_matches;
use std::path::Path;

use seawall::Lsn;
use seawall::format::superblock::{Checkpoint, Superblock};
use seawall::groups::{GroupLog, GroupOptions};
use seawall_archive::{Error, Moment, Plan, StateAge, Store, status, verify};

use crate::with_snapshots::WithSnapshots;
use crate::world::{World, all, at, replayed, seconds_in};

pub fn copy_tree(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.path().is_dir() {
            true => copy_tree(&entry.path(), &to.join(entry.file_name())),
            false => drop(std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

pub fn golden(name: &str) -> World {
    let world = World::new();
    copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name), &world.dir(""));
    world
}

fn check_history(world: &World) {
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
    for second in (1..=20).chain(101..=106) {
        let expected = if second > 100 { all((1..=17).chain(101..=second)) } else { all(1..=second) };
        let restored = world.as_of(second).unwrap();
        let released = if second < 13 { 0 } else { 12 };
        assert!(
            expected.ends_with(&restored) && restored.len() + released >= expected.len(),
            "{second}: {restored:?}"
        );
    }
}

#[test]
fn both_layouts_restore_every_second() {
    for (name, first) in [("layout-1/plain", 5), ("layout-2/plain", 1)] {
        let world = golden(name);
        check_history(&world);
        assert_eq!(world.ranges(), [(first, 20), (101, 106)], "{name}");
        assert_matches!(world.as_of(107), Err(Error::BeyondEnd { .. }));
        let (end, _) = seawall_archive::moments(&*world.store).unwrap()[1];
        assert_eq!(world.restored(Moment::Below(end)).unwrap(), all(1..=10), "{name}");
    }
}

/// Group 1 keeps its entry of each second. Group 2 drops all its entries in every twelfth second.
const LAST_SHRUNK_SECOND: u8 = 38;

#[test]
fn layout_3_restores_every_second() {
    let world = golden("layout-3/shrunk");
    let manifest = world.store.get(world.objects("catalog/points/").last().unwrap()).unwrap();
    assert!(manifest.starts_with(b"seawall archive 3\n"));
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
    for second in 1..=LAST_SHRUNK_SECOND {
        let dir = tempfile::tempdir().unwrap();
        seawall_archive::restore(&*world.store, dir.path(), Moment::At(at(second.into()))).unwrap();
        let log = GroupLog::open(dir.path()).unwrap();
        let seconds_of = |id| -> Vec<u8> {
            let group = log.group(id).unwrap();
            let entries = group.entries(group.indexes().unwrap(), u64::MAX).unwrap();
            entries.iter().map(|entry| entry.payload[0]).collect()
        };
        assert_eq!(seconds_of(1), Vec::from_iter(1..=second));
        assert_eq!(seconds_of(2), Vec::from_iter(second - second % 12 + 1..=second));
    }
}

/// The log has a record in each of the seconds 1 to 6, a checkpoint at the fourth, and one restore
/// point at the end.
#[test]
fn layouts_4_and_5_have_the_checkpoint() {
    check_checkpoint(4, |fourth| fourth.plus(1));
    check_checkpoint(5, |fourth| Lsn::new(fourth.get().next_multiple_of(4096)));
}

fn check_checkpoint(layout: u32, replay_start: fn(Lsn) -> Lsn) {
    let world = golden(&format!("layout-{layout}/checkpoint"));
    let manifest = world.store.get(world.objects("catalog/points/").last().unwrap()).unwrap();
    assert!(manifest.starts_with(format!("seawall archive {layout}\n").as_bytes()));
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
    for second in 1..=6 {
        assert_matches!(world.as_of(second), Err(Error::NeedsStateAge));
        // No restore point precedes the state, so the replay begins with the first record.
        let wal = world.restore_for(Moment::At(at(second)), &StateAge::At(at(second))).unwrap();
        assert_eq!(replayed(&wal), all(1..=second));
    }
    let manifest = String::from_utf8(manifest).unwrap();
    let hex = manifest.lines().find_map(|line| line.strip_prefix("superblock ")).unwrap();
    let mut page = [0; seawall::format::PAGE];
    for (byte, digits) in page.iter_mut().zip(hex.as_bytes().chunks(2)) {
        *byte = u8::from_str_radix(std::str::from_utf8(digits).unwrap(), 16).unwrap();
    }
    let wal = world.restore_for(Moment::Latest, &StateAge::Empty).unwrap();
    let fourth = wal.iter().nth(3).unwrap().unwrap().lsn();
    assert_eq!(
        Superblock::decode(&page).unwrap().checkpoint,
        Some(Checkpoint::At { lsn: fourth, next: replay_start(fourth) })
    );
}

/// 17 groups take a snapshot at index 1 in the first second. Group 0 replaces its own in the
/// seconds 2 and 4, at those indexes. There are restore points at the seconds 1, 2 and 4.
#[test]
fn layout_5_has_a_snapshot_list() {
    let world = golden("layout-5/snapshots");
    let manifest = world.store.get(world.objects("catalog/points/").last().unwrap()).unwrap();
    assert!(manifest.starts_with(b"seawall archive 5\n"));
    assert!(verify(&*world.store, |_| {}).unwrap().is_ok());
    let restored_snapshots = |moment| {
        let dir = tempfile::tempdir().unwrap();
        seawall_archive::restore(&*world.store, dir.path(), moment).unwrap();
        let files = std::fs::read_dir(dir.path().join("snapshots")).unwrap();
        files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect::<Vec<_>>()
    };
    let has = |names: &[String], group: u64, index: u64| {
        names.iter().any(|name| name.starts_with(&format!("{group:016x}-{index:016x}-")))
    };
    let ends = seawall_archive::moments(&*world.store).unwrap();
    assert_eq!(ends.len(), 3);
    for ((end, _), index) in ends.iter().zip([1, 2, 4]) {
        let names = restored_snapshots(Moment::Below(*end));
        assert!(has(&names, 0, index) && (1..17).all(|group| has(&names, group, 1)), "{names:?}");
    }
    assert_eq!(restored_snapshots(Moment::Latest).len(), 17);
    // This state lies within the last link, and needs a snapshot that was replaced in it.
    assert!(has(&restored_snapshots(Moment::At(at(3))), 0, 2));
}

#[test]
fn a_gap_in_layout_1_is_reported() {
    let world = golden("layout-1/gap");
    assert_eq!(world.ranges(), [(2, 2), (20, 22)]);
    assert_eq!(status(&*world.store).unwrap().gaps.len(), 1);
    assert_matches!(world.as_of(10), Err(Error::Gap { .. }));
    assert_eq!(world.as_of(2).unwrap(), [1, 2]);
}

#[test]
fn layout_1_is_continued_and_expired() {
    let world = golden("layout-1/plain");
    world.set_clock(107);
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    assert!(archiver.save().unwrap().bytes < 1000, "the log was uploaded again");
    world.run(&wal, &mut archiver, 108..112);
    check_history(&world);
    assert_eq!(world.ranges(), [(5, 20), (101, 111)]);
    assert_eq!(status(&*world.store).unwrap().timelines.len(), 1);
    archiver.forget_older_than(std::time::Duration::from_secs(1)).unwrap();
    assert_eq!(world.objects("moments/").len(), 1, "only the guard is left");
    assert_eq!(world.restored(Moment::Latest).unwrap(), seconds_in(&wal));
}

#[test]
fn a_log_restored_from_layout_1_continues_on_a_new_timeline() {
    let world = golden("layout-1/plain");
    let wal = world.restore_and_open("again", Moment::At(at(8)));
    world.write(&wal, 200);
    world.run(&wal, &mut world.archiver(&wal), [205]);
    check_history(&world);
    assert_eq!(world.as_of(202).unwrap(), all((1..=8).chain([200])));
}

#[test]
fn a_raft_log_in_layout_1_is_marked() {
    let world = golden("layout-1/raft");
    assert_eq!(Plan::new(&*world.store, Moment::Latest).unwrap().is_raft(), Some(true));
    drop(world.restore_and_open("member", Moment::Latest));
    assert!(world.dir("member/lost-data").is_file());
    assert_eq!(std::fs::read_dir(world.dir("member/snapshots")).unwrap().count(), 1);
}

/// Three groups had snapshots at index 1. The log was restored, and groups 1 and 2 replaced theirs
/// before the next run of the archiver.
#[test]
fn a_fork_record_of_layout_1_is_restored_with_its_snapshots() {
    for has_source in [true, false] {
        let world = golden("layout-1/raft-restored");
        let (fork, _) = seawall_archive::moments(&*world.store).unwrap()[2];
        let is_of_first_log = |name: &&String| name.contains("-00170000000");
        for name in world.objects("moments/").iter().filter(is_of_first_log).filter(|_| !has_source) {
            world.store.remove(name).unwrap();
        }
        assert_eq!(world.objects("moments/").len(), if has_source { 4 } else { 2 });
        seawall_archive::restore(&*world.store, world.dir("copy"), Moment::Below(fork)).unwrap();
        let files = std::fs::read_dir(world.dir("copy/snapshots")).unwrap();
        let names: Vec<String> = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        for group in 1..=3 {
            let snapshot = format!("{group:016x}-{:016x}-", 1);
            assert!(names.iter().any(|name| name.starts_with(&snapshot)), "group {group}: {names:?}");
        }
    }
}

#[test]
fn a_newer_layout_is_refused_as_newer() {
    let text = "seawall archive 6\nanything\n";
    let newer = format!("{text}checksum {:08x}\n", seawall::format::crc32(text.as_bytes()));
    // The last name is the version of this manifest from before its writer stopped.
    let last_manifest = golden("layout-2/plain").objects("catalog/points/").into_iter().nth_back(1).unwrap();
    for name in ["catalog/version", &last_manifest, "catalog/points/0003-new-scheme", "moments/0a-1-2-3-4-5"]
    {
        let world = golden("layout-2/plain");
        world.store.put(name, newer.as_bytes()).unwrap();
        let wal = world.open("log");
        let before = world.objects("");
        let errors = [
            status(&*world.store).unwrap_err(),
            verify(&*world.store, |_| {}).unwrap_err(),
            world.restored(Moment::Latest).unwrap_err(),
            world.archiver(&wal).save().unwrap_err(),
        ];
        assert!(errors.iter().all(|e| matches!(e, Error::NewerLayout { .. })), "{name}: {errors:?}");
        assert_eq!(world.objects(""), before);
    }
}

/// Writes the golden archive of a new layout.
#[test]
#[ignore = "run once per layout, with SEAWALL_GOLDEN set to the directory to write"]
fn write_golden_archive() {
    let world = World::new();
    let options = world.options().segment_size(16 << 10).block_align(512).spare_segments(0);
    let live = |name: &str, seconds: std::ops::RangeInclusive<i64>| {
        let wal = options.open(world.dir(name)).unwrap();
        let mut archiver = world.archiver(&wal).keep_until_saved(1 << 30).unwrap();
        for second in seconds {
            world.set_clock(second);
            let lsn = wal.append(second.to_le_bytes().repeat(250)).unwrap();
            if second == 13 {
                wal.release(lsn).unwrap();
            }
            if second % 5 == 0 || second == 106 {
                archiver.save().unwrap();
            }
        }
    };
    live("first", 1..=20);
    seawall_archive::restore(&*world.store, world.dir("log"), Moment::At(at(17))).unwrap();
    live("log", 101..=106);
    ["log/lock", "log/reserve"].into_iter().for_each(|name| std::fs::remove_file(world.dir(name)).unwrap());
    let out = std::path::PathBuf::from(std::env::var_os("SEAWALL_GOLDEN").unwrap());
    ["archive", "log"].into_iter().for_each(|name| copy_tree(&world.dir(name), &out.join(name)));
}

#[test]
#[ignore = "run once, with SEAWALL_GOLDEN set to the directory to write"]
fn write_golden_shrunk_archive() {
    let world = World::new();
    let options = GroupOptions::new().wal(world.options().segment_size(256 << 10));
    let log = options.open(world.dir("log")).unwrap();
    log.allow_shrinking();
    let [keeps, drops] = [1, 2].map(|id| log.create_group(id, None).unwrap());
    let mut archiver = world.archiver(log.wal()).keep_until_saved(1 << 30).unwrap();
    for second in 1..=LAST_SHRUNK_SECOND {
        world.set_clock(second.into());
        keeps.append(&[vec![second; 20_000]]).unwrap().1.wait().unwrap();
        drops.append(&[vec![second; 100_000]]).unwrap().1.wait().unwrap();
        if second.is_multiple_of(12) {
            let mut batch = log.batch();
            batch.purge(2, drops.last().unwrap().unwrap()).unwrap();
            log.commit(batch).unwrap();
            log.purge().unwrap();
        }
        if second % 6 == 2 {
            archiver.save().unwrap();
        }
    }
    assert!(log.wal().segment_names().iter().any(|name| name.ends_with(".1.seg")));
    let out = std::path::PathBuf::from(std::env::var_os("SEAWALL_GOLDEN").unwrap());
    copy_tree(&world.dir("archive"), &out.join("archive"));
}

#[test]
#[ignore = "run once, with SEAWALL_GOLDEN set to the directory to write"]
fn write_golden_checkpoint_archive() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    let lsns: Vec<_> = (1..=6).map(|second| world.write(&wal, second)).collect();
    wal.checkpoint(lsns[3]).unwrap();
    archiver.save().unwrap();
    let out = std::path::PathBuf::from(std::env::var_os("SEAWALL_GOLDEN").unwrap());
    copy_tree(&world.dir("archive"), &out.join("archive"));
}

#[test]
#[ignore = "run once, with SEAWALL_GOLDEN set to the directory to write"]
fn write_golden_snapshots_archive() {
    let world = World::new();
    let wal = world.open("log");
    let log = WithSnapshots::new(wal.clone());
    let mut archiver = seawall_archive::Archiver::new(&log, world.store.clone());
    world.set_clock(1);
    (0..17).for_each(|group| log.save_snapshot(group, 1));
    archiver.save().unwrap();
    world.set_clock(2);
    log.save_snapshot(0, 2);
    archiver.save().unwrap();
    world.write(&wal, 3);
    world.set_clock(4);
    log.save_snapshot(0, 4);
    archiver.save().unwrap();
    let out = std::path::PathBuf::from(std::env::var_os("SEAWALL_GOLDEN").unwrap());
    copy_tree(&world.dir("archive"), &out.join("archive"));
}
