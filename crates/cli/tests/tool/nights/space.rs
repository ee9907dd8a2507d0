//! With little free space, a repair is either refused before it writes, or succeeds.

use std::io;
use std::sync::Arc;

use seawall::error::RepairProblem;
use seawall::format::PAGE;
use seawall::groups::repair::{RepairPlan, Rules};
use seawall::groups::{Error, GroupOptions};
use seawall::io::Disk;
use seawall::io::sim::{Rng, SimDisk};
use seawall::repair::{Consent, Diagnosis, Only, Request};
use seawall::{LogView, Options};
use seawall_test_support::codec::xor;
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::search;

use super::damage::damage;
use super::simulated::{contents, disk_of, on, plan, restricted_plan};
use super::world::World;

fn leave_free(disk: &SimDisk, bytes: u64) {
    const PLENTY: u64 = 1 << 40;
    disk.set_space(Some(PLENTY));
    let used = PLENTY - disk.free_space().unwrap();
    disk.set_space(Some(used + bytes));
}

/// Repairs the log with this many free bytes, or else with as many as the plan asks for.
fn repair_in(world: &World, disk: &SimDisk, free: u64, undo_dir: Option<&SimDisk>) -> Outcome {
    leave_free(disk, free);
    let undo_dir = undo_dir.map(on);
    let mut first = plan(world, disk).unwrap();
    let needed = first.space_needed(Consent::Loss).unwrap();
    let before = disk.files();
    match first.apply(Consent::Loss, undo_dir.as_ref()) {
        Ok(_) => return Outcome { was_refused: false, has_purged: first.purges() },
        Err(Error::Log(seawall::Error::Repair { problem: RepairProblem::NoSpace { .. }, .. })) => {}
        Err(e) => panic!("{free} bytes are free, and the plan needs {needed:?}: {e}"),
    }
    assert_eq!(disk.files(), before, "a refused repair has written");
    // The operator frees exactly what the plan has asked for.
    leave_free(disk, needed.log + if undo_dir.is_some() { 0 } else { needed.undo });
    let mut second = plan(world, disk).unwrap();
    second
        .apply(Consent::Loss, undo_dir.as_ref())
        .unwrap_or_else(|e| panic!("{needed:?} is too little: {e}"));
    Outcome { was_refused: true, has_purged: second.purges() }
}

#[derive(Clone, Copy, Debug)]
struct Outcome {
    was_refused: bool,
    has_purged: bool,
}

#[test]
fn a_repair_fits_into_the_space_that_its_plan_states() {
    let mut outcomes = Vec::new();
    for seed in search::seeds((0..12).chain([1024, 520_157_439_000_003])) {
        let mut rng = Rng::new(seed);
        let world = World::build(&mut rng);
        if world.setup.has_standby {
            continue;
        }
        let damage = damage(&world, &mut rng);
        let roomy = disk_of(&world);
        match plan(&world, &roomy) {
            Ok(mut plan) => drop(plan.apply(Consent::Loss, None).unwrap()),
            Err(e) if e.to_string().contains("no segment identifies the log") => continue,
            Err(e) => panic!("{damage:?}: {e}"),
        }
        let disk = disk_of(&world);
        let size: usize = world.files().values().map(Vec::len).sum();
        let elsewhere = (rng.below(2) == 0).then(SimDisk::new);
        outcomes.push(repair_in(&world, &disk, rng.below(size as u64), elsewhere.as_ref()));
        disk.set_space(None);
        let report = seawall::inspect::verify_on(&on(&disk)).unwrap();
        assert!(report.is_ok(), "{:?} after {damage:?}, {:?}: {report}", outcomes.last(), world.setup);
        assert!(
            contents(&world, &disk) == contents(&world, &roomy),
            "{:?} after {damage:?}",
            outcomes.last()
        );
    }
    let refused = outcomes.iter().filter(|outcome| outcome.was_refused).count();
    let purged = outcomes.iter().filter(|outcome| outcome.has_purged).count();
    println!("{} repairs, of which {refused} were first refused, and {purged} purged", outcomes.len());
    assert!(refused > 0 && refused < outcomes.len(), "{outcomes:?}");
}

/// With a codec, no copy determines the stored bytes, and the live records do not fit twice.
#[test]
fn a_nearly_full_log_is_repaired_by_purges_if_the_undo_copies_are_elsewhere() {
    let options = Options::new().segment_size(32 << 10).block_align(512).threads(false).codec(xor(7));
    let open = |disk: &SimDisk| GroupOptions::new().wal(options.clone()).open_on(on(disk)).unwrap();
    let [intact, peer] = [(); 2].map(|()| {
        let disk = SimDisk::new();
        let log = open(&disk);
        let group = log.create_group(1, None).unwrap();
        (0..100).for_each(|number| _ = group.append(&[[number; 4000]]).unwrap().1.wait().unwrap());
        log.close().unwrap();
        disk
    });
    let segments = LogView::open_on(&on(&intact)).unwrap().segments().to_vec();
    for segment in [0, segments.len() / 2, segments.len() - 1].map(|at| segments[at].file_name()) {
        let disk = intact.kill();
        let mut bytes = disk.contents(segment).unwrap();
        bytes[10_000] ^= 1;
        disk.put(segment, bytes);
        leave_free(&disk, 64 << 10);
        let request = Request { options: options.clone(), sources: vec![on(&peer)], ..Request::default() };
        let diagnosis = Diagnosis::locked(&on(&disk), request).unwrap();
        let mut plan = RepairPlan::of(diagnosis, Some(Rules::of_plain_groups())).unwrap();
        assert!(plan.purges(), "{segment}");
        plan.apply(Consent::Lossless, Some(&on(&SimDisk::new()))).unwrap();
        assert!(seawall::inspect::verify_on(&on(&disk)).unwrap().is_ok(), "{segment}");
        let entries = |disk: &SimDisk| open(disk).group(1).unwrap().entries(0..100, u64::MAX).unwrap();
        assert!(entries(&disk) == entries(&peer), "{segment}");
    }
}

/// A disk that does not tell its free space gets no check, so it shows which repairs fit.
#[derive(Clone)]
struct UnknownSpace;

impl Interceptor for UnknownSpace {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if matches!(op, Op::FreeSpace) { Err(io::ErrorKind::Unsupported.into()) } else { call() }
    }
}

#[test]
fn a_repair_that_fits_is_not_refused() {
    let mut fitted = 0;
    for seed in search::seeds(0..16) {
        let mut rng = Rng::new(seed);
        let world = World::build(&mut rng);
        if world.setup.has_standby {
            continue;
        }
        let damage = damage(&world, &mut rng);
        let free = rng.below(10) * PAGE as u64;
        let repair = |wrap: fn(&SimDisk) -> Arc<dyn Disk>| {
            let disk = disk_of(&world);
            leave_free(&disk, free);
            let mut plan = restricted_plan(&world, &wrap(&disk), Some(Only::Cut)).ok()?;
            Some(plan.apply(Consent::Loss, Some(&on(&SimDisk::new()))))
        };
        if let Some(Ok(_)) = repair(|disk| InterceptedDisk::wrap(on(disk), UnknownSpace)) {
            repair(on).unwrap().unwrap_or_else(|e| panic!("{free} bytes suffice after {damage:?}: {e}"));
            fitted += 1;
        }
    }
    assert!(fitted > 2, "{fitted}");
}

#[test]
fn an_undo_directory_on_the_logs_volume_is_refused_before_the_first_copy() {
    let options = Options::new().segment_size(32 << 10).threads(false);
    let disk = SimDisk::new();
    let log = GroupOptions::new().wal(options.clone()).open_on(on(&disk)).unwrap();
    let group = log.create_group(1, None).unwrap();
    (0..20).for_each(|number| _ = group.append(&[[number; 4000]]).unwrap().1.wait().unwrap());
    log.close().unwrap();
    let disk = disk.kill();
    disk.remove(LogView::open_on(&on(&disk)).unwrap().segments()[1].file_name()).unwrap();
    let undo_dir = disk.subdir("elsewhere").unwrap();
    let diagnosis = Diagnosis::locked(&on(&disk), Request { options, ..Request::default() }).unwrap();
    let mut plan = RepairPlan::of(diagnosis, Some(Rules::of_plain_groups())).unwrap();
    let needed = plan.space_needed(Consent::Loss).unwrap();
    leave_free(&disk, needed.undo.max(needed.log));
    let before = disk.files();
    let refusal = plan.apply(Consent::Loss, Some(&undo_dir)).unwrap_err();
    let Error::Log(seawall::Error::Repair { problem, .. }) = &refusal else { panic!("{refusal}") };
    let RepairProblem::NoSpace { needed: total, free, .. } = *problem else { panic!("{refusal}") };
    assert_eq!((total, free), (needed.undo + needed.log, needed.undo.max(needed.log)));
    let sizes = format!("needs {total} bytes on this volume, but only {free} are free");
    assert!(refusal.to_string().contains(&sizes), "{refusal}");
    assert_eq!(disk.files(), before);
}
