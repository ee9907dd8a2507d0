//! A crash at any call of a repair leaves the old log, the repaired one, or an undo.

use std::sync::Arc;

use seawall::groups::repair::RepairPlan;
use seawall::io::sim::{CrashStyle, Fate, FaultPlan, Rng, SECTOR, SimDisk};
use seawall::io::{Disk, Failover, Pair};
use seawall::repair::{Consent, Diagnosis, Request};
use seawall::{LogView, Options};
use seawall_test_support::search;

use super::contents::Contents;
use super::damage::damage;
use super::simulated::{Files, contents, disk_of, files, on, plan};
use super::world::World;

fn repair(world: &World, disk: &SimDisk) -> seawall::groups::Result<()> {
    plan(world, disk)?.apply(Consent::Loss, None).map(drop)
}

/// With blocks smaller than a sector, the log relies on a write not destroying the rest of its
/// sector, which holds acknowledged records.
fn crash(world: &World, disk: &SimDisk, style: CrashStyle) -> SimDisk {
    let shares_sectors = (world.setup.block_align as usize) < SECTOR;
    let spare = |fate| match fate {
        Fate::Zeroed | Fate::Garbage(_) if shares_sectors => Fate::Lost,
        fate => fate,
    };
    disk.crash_as(&disk.fates(style).into_iter().map(spare).collect::<Vec<_>>())
}

fn check_crash(world: &World, crashed: &SimDisk, old: &Files, repaired: &Contents) {
    let undone = crashed.kill();
    if undone.contents("repair-1/manifest").is_some() {
        seawall::repair::undo(&on(&undone), &undone.open_dir("repair-1").unwrap()).unwrap();
    }
    let mut found = files(&undone);
    // A power failure can fill the first page of a new file with garbage. By the format's rule that
    // file is foreign, and neither the log nor an undo touches it.
    let is_foreign = |name| seawall::inspect::verify_on(&on(&undone)).unwrap().foreign.contains(&name);
    found.retain(|name, _| old.contains_key(name) || !is_foreign(name.clone()));
    let differing: Vec<_> =
        old.keys().chain(found.keys()).filter(|name| old.get(*name) != found.get(*name)).collect();
    assert!(differing.is_empty(), "the undo does not restore {differing:?}");
    // The operator may just as well repeat the command.
    let again = crashed.kill();
    repair(world, &again).unwrap();
    assert!(contents(world, &again) == *repaired, "a second repair has another result");
}

/// An undo that was killed while it removed the repair's files can be repeated. A repair in its
/// place asks for that, instead of taking the remaining ones for the evidence of a loss.
fn check_killed_undo(world: &World, disk: &SimDisk, old: &Files, repaired: &Contents) {
    if disk.contents("repair-1/manifest").is_none() {
        return;
    }
    let disk = disk.kill();
    disk.plan(FaultPlan::none());
    disk.keep_history();
    seawall::repair::undo(&on(&disk), &disk.open_dir("repair-1").unwrap()).unwrap();
    let trace = disk.trace();
    let is_removal = |call: &u64| trace[*call as usize].contains("remove");
    for call in disk.history().into_iter().filter(is_removal) {
        let killed = disk.before(call).unwrap().kill();
        if repair(world, &killed.kill()).is_err_and(|e| e.to_string().contains("an undo was interrupted")) {
            seawall::repair::undo(&on(&killed), &killed.open_dir("repair-1").unwrap()).unwrap();
        }
        check_crash(world, &killed, old, repaired);
    }
}

#[test]
fn a_crash_at_any_call_can_be_undone_or_continued() {
    let mut crashes = 0;
    for seed in search::seeds(0..6) {
        let mut rng = Rng::new(seed);
        let world = World::build(&mut rng);
        if world.setup.has_standby {
            continue;
        }
        let damage = damage(&world, &mut rng);
        let disk = disk_of(&world);
        let old = files(&disk);
        disk.plan(FaultPlan::none());
        disk.keep_history();
        if let Err(e) = repair(&world, &disk) {
            assert!(e.to_string().contains("no segment identifies the log"), "{damage:?}: {e}");
            continue;
        }
        let repaired = contents(&world, &disk);
        check_killed_undo(&world, &disk, &old, &repaired);
        let calls = disk.history();
        let stride = search::sized(calls.len() / 8 + 1, 1);
        for call in calls.into_iter().rev().skip(seed as usize % stride).step_by(stride) {
            let style =
                [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(call)][rng.below(3) as usize];
            let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                check_crash(&world, &crash(&world, &disk.before(call).unwrap(), style), &old, &repaired);
            }));
            assert!(
                checked.is_ok(),
                "call {call} ({:?}), {style:?}, after {damage:?}",
                disk.trace().get(call as usize)
            );
            crashes += 1;
        }
    }
    assert!(crashes > 20, "{crashes}");
}

/// A patch shares its sectors with intact records.
#[test]
fn a_destroyed_sector_does_not_add_to_the_damage() {
    let mut rng = Rng::new(1002);
    let world = World::build(&mut rng);
    damage(&world, &mut rng);
    let disk = disk_of(&world);
    let old = files(&disk);
    disk.plan(FaultPlan::none());
    disk.keep_history();
    repair(&world, &disk).unwrap();
    let repaired = contents(&world, &disk);
    let trace = disk.trace();
    let is_sync = |call: &u64| {
        let line = &trace[*call as usize];
        line.contains("sync") && line.contains(".seg") && !line.contains("repair-")
    };
    let syncs: Vec<u64> = disk.history().into_iter().filter(is_sync).collect();
    assert!(!syncs.is_empty() && world.setup.block_align as usize == SECTOR);
    for call in syncs {
        let before = disk.before(call).unwrap();
        let destroyed = vec![Fate::Garbage(call); before.unsynced_sectors()];
        check_crash(&world, &before.crash_as(&destroyed), &old, &repaired);
    }
}

#[test]
fn an_interrupted_rebuild_of_the_superblock_keeps_the_standby() {
    let options = Options::new().segment_size(32 << 10).threads(false);
    let pair = |disk: &SimDisk| -> Arc<dyn Disk> {
        Arc::new(Pair::new(on(disk), disk.subdir("standby").unwrap(), Failover::NEVER))
    };
    let rebuild = |disk: &SimDisk| {
        let diagnosis = Diagnosis::locked(&pair(disk), Request::default()).unwrap();
        RepairPlan::of(diagnosis, None).unwrap().apply(Consent::Lossless, None).unwrap();
    };
    let intact = SimDisk::new();
    let wal = options.clone().open_on(pair(&intact)).unwrap();
    (0..20).for_each(|number| _ = wal.append([number; 4000]).unwrap());
    wal.close().unwrap();
    let view = LogView::open_on(&pair(&intact)).unwrap();
    let newest = view.segments().last().unwrap().file_name();
    intact.put(&format!("standby/{newest}"), intact.contents(newest).unwrap());
    intact.remove(newest).unwrap();
    for lost in ["superblock", "standby/superblock"] {
        let disk = intact.kill();
        disk.put(lost, [7; 8192]);
        disk.keep_history();
        rebuild(&disk);
        for call in disk.history() {
            for style in [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(call)] {
                let crashed = disk.before(call).unwrap().crash(style);
                rebuild(&crashed);
                let wal = options.clone().open_on(pair(&crashed)).unwrap();
                assert_eq!(wal.iter().map(Result::unwrap).count(), 20, "{lost}, call {call}, {style:?}");
            }
        }
    }
}
