//! A restored log fits the application's state, or the restore is refused.

use std::assert_matches;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use seawall::Wal;
use seawall::groups::GroupOptions;
use seawall_archive::{Archiver, Error, Moment, Plan, StateAge, StateProblem, Store, restore};

use crate::with_snapshots::WithSnapshots;
use crate::world::{World, all, at, replayed, seconds_in};

/// Writes a record each second, takes a checkpoint every 20 seconds, and archives every 60.
struct Program<'a> {
    world: &'a World,
    archiver: Archiver,
    wal: Wal,
}

impl<'a> Program<'a> {
    fn start(world: &'a World, wal: Wal) -> Self {
        Program { world, archiver: world.archiver(&wal).keep_until_saved(1 << 30).unwrap(), wal }
    }

    fn run(&mut self, seconds: RangeInclusive<i64>) {
        for second in seconds {
            let lsn = self.world.write(&self.wal, second);
            if second % 20 == 0 {
                self.wal.checkpoint(lsn).unwrap();
            }
            if second % 60 == 0 {
                self.archiver.save().unwrap();
            }
        }
    }
}

#[track_caller]
fn problem(result: Result<Wal, Error>) -> StateProblem {
    match result {
        Err(Error::State(problem)) => problem,
        other => panic!("{other:?}"),
    }
}

#[test]
fn last_nights_state_gets_all_that_it_lacks() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=100);
    let backup = world.backup(&program.wal);
    program.run(101..=1010);
    program.archiver.save().unwrap();
    let live_segments = program.wal.segment_names().len();
    drop(program);

    let plan = Plan::new(&*world.store, Moment::Latest).unwrap().for_state(&backup).unwrap();
    let wal = world.restore_for(Moment::Latest, &backup).unwrap();
    assert_eq!(replayed(&wal), all(101..=1010));
    assert!(plan.segments() > 10 * live_segments && plan.bytes() > 910 * 4000, "{}", plan.segments());
    assert_eq!(replayed(&world.restore_for(Moment::Latest, &StateAge::Empty).unwrap()), all(1..=1010));

    // The restored log frees the old segments, and the same backup can be restored again.
    let mut program = Program::start(&world, wal);
    program.run(1021..=1100);
    assert!(program.wal.segment_names().len() <= 2 * live_segments);
    assert_eq!(program.archiver.save().unwrap().timeline, 2);
    let wal = world.restore_for(Moment::Latest, &backup).unwrap();
    assert_eq!(replayed(&wal), all((101..=1010).chain(1021..=1100)));
    assert!(seawall_archive::verify(&*world.store, |_| {}).unwrap().is_ok());
}

#[test]
fn every_restore_to_a_time_replays() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=45);
    let backup = world.backup(&program.wal);
    program.run(46..=300);
    for second in (50..).step_by(13).take(20) {
        let moment = Moment::At(at(second));
        assert_eq!(replayed(&world.restore_for(moment, &backup).unwrap()), all(41..=second));
        let checkpoint = (second - 2) / 60 * 60;
        let wal = world.restore_for(moment, &StateAge::At(at(second))).unwrap();
        assert_eq!(replayed(&wal), all(checkpoint + 1..=second));
    }
}

#[test]
fn a_log_with_a_checkpoint_is_refused_without_the_age_of_the_state() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=10);
    program.archiver.save().unwrap();
    assert_eq!(world.as_of(5).unwrap(), all(1..=5));
    program.run(11..=60);
    world.store.set(|op, name, _| {
        assert!(op != "get" || !name.starts_with("segments/"));
        Ok(None)
    });
    for moment in [Moment::Latest, Moment::At(at(5))] {
        let refused = restore(&*world.store, world.dir("copy"), moment);
        assert_matches!(refused, Err(Error::NeedsStateAge));
    }
}

#[test]
fn a_first_checkpoint_after_the_last_run_is_restored_from_the_backup() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=9);
    let checkpoint = world.write(&program.wal, 10);
    program.run(11..=12);
    program.archiver.save().unwrap();
    program.wal.checkpoint(checkpoint).unwrap();
    let wal = world.restore_for(Moment::Latest, &world.backup(&program.wal)).unwrap();
    assert_eq!(replayed(&wal), [11, 12]);
}

#[test]
fn a_state_that_is_too_new_is_refused() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=99);
    let last = world.write(&program.wal, 100);
    let backup = world.backup(&program.wal);
    for age in [&backup, &StateAge::At(at(100))] {
        let refused = problem(world.restore_for(Moment::Latest, age));
        assert_matches!(refused, StateProblem::NewerThanArchive { .. });
    }
    program.run(101..=180);
    for age in [&backup, &StateAge::At(at(100))] {
        for moment in [Moment::At(at(99)), Moment::At(at(60)), Moment::Below(last)] {
            assert_eq!(problem(world.restore_for(moment, age)), StateProblem::NewerThanTarget);
        }
        for moment in [Moment::At(at(100)), Moment::Below(last.plus(1))] {
            assert_eq!(replayed(&world.restore_for(moment, age).unwrap()).last(), Some(&100));
        }
    }
}

#[test]
fn a_state_from_a_discarded_history_is_refused() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=70);
    let shared = world.backup(&program.wal);
    program.run(71..=110);
    let discarded = world.backup(&program.wal);
    program.run(111..=120);
    drop(program);
    let mut program = Program::start(&world, world.restore_for(Moment::At(at(100)), &shared).unwrap());
    program.run(201..=300);
    for age in [&discarded, &StateAge::At(at(101)), &StateAge::At(at(150))] {
        assert_eq!(problem(world.restore_for(Moment::Latest, age)), StateProblem::OtherHistory);
    }
    for age in [&shared, &StateAge::At(at(100))] {
        assert_eq!(
            replayed(&world.restore_for(Moment::Latest, age).unwrap()),
            all((61..=100).chain(201..=300))
        );
    }
    Plan::on_timeline(&*world.store, 1, Moment::Latest).unwrap().for_state(&discarded).unwrap();
}

#[test]
fn a_gap_and_expired_records_are_refused() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=30);
    let before_gap = world.backup(&program.wal);
    program.run(31..=120);
    let Program { wal, archiver, .. } = program;
    let mut program = Program { world: &world, archiver: archiver.keep_until_saved(0).unwrap(), wal };
    for second in 121..=179 {
        program.wal.checkpoint(world.write(&program.wal, second)).unwrap();
    }
    program.archiver = program.archiver.keep_until_saved(1 << 30).unwrap();
    program.run(181..=250);
    let after_gap = world.backup(&program.wal);
    program.run(251..=480);
    for age in [&before_gap, &StateAge::At(at(100)), &StateAge::Empty] {
        let StateProblem::Gap { before, .. } = problem(world.restore_for(Moment::Latest, age)) else {
            panic!()
        };
        assert_eq!(replayed(&world.restore_for(Moment::Below(before), age).unwrap()).last(), Some(&120));
    }
    assert_eq!(replayed(&world.restore_for(Moment::Latest, &after_gap).unwrap()), all(241..=480));

    program.archiver.forget_older_than(Duration::from_secs(50)).unwrap();
    for age in [&after_gap, &StateAge::At(at(250)), &StateAge::Empty] {
        let refused = problem(world.restore_for(Moment::Latest, age));
        assert_matches!(refused, StateProblem::Expired { .. });
    }
}

#[test]
fn a_segment_that_was_archived_corrupt_is_a_gap() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=110);
    let names = program.wal.segment_names();
    let unarchived = world.dir("log").join(&names[names.len() - 3]);
    let mut bytes = std::fs::read(&unarchived).unwrap();
    bytes[8192 + 1000] ^= 1;
    std::fs::write(&unarchived, bytes).unwrap();
    program.archiver.save().unwrap_err();
    program.archiver.save().unwrap();
    program.run(111..=240);
    let refused = problem(world.restore_for(Moment::Latest, &StateAge::Empty));
    assert_matches!(refused, StateProblem::Gap { .. });
}

#[test]
fn only_an_unopened_backup_of_the_same_log_counts() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    program.run(1..=60);
    let other = world.backup(&world.open("other"));
    assert_matches!(problem(world.restore_for(Moment::Latest, &other)), StateProblem::OtherLog { .. });
    let StateAge::Backup(opened) = world.backup(&program.wal) else { panic!() };
    drop(world.options().open(&opened).unwrap());
    for dir in [opened, world.dir("log"), world.dir("archive")] {
        let refused = problem(world.restore_for(Moment::Latest, &StateAge::Backup(dir.clone())));
        assert!(matches!(refused, StateProblem::NotABackup { .. }), "{}: {refused}", dir.display());
    }
}

#[test]
fn a_state_with_its_own_checkpoint_gets_the_released_records() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal).keep_until_saved(1 << 30).unwrap();
    let mut run = |seconds: RangeInclusive<i64>| {
        let last = seconds.map(|second| world.write(&wal, second)).collect::<Vec<_>>().pop().unwrap();
        archiver.save().unwrap();
        wal.release(last).unwrap();
        archiver.save().unwrap();
        last
    };
    let saved = run(1..=50);
    let backup = world.backup(&wal);
    run(55..=100);
    run(101..=150);
    for age in [&backup, &StateAge::At(at(54))] {
        let restored = world.restore_for(Moment::Latest, age).unwrap();
        assert_eq!(restored.replay_after(Some(saved)).unwrap().count(), 96);
        assert!(seconds_in(&restored)[0] > 1);
    }
}

#[test]
fn groups_and_raft_are_not_restored_for_a_state() {
    let world = World::new();
    let log = WithSnapshots::new(world.open("log"));
    log.save_snapshot(1, 5);
    Archiver::new(&log, world.store.clone()).save().unwrap();
    assert_eq!(problem(world.restore_for(Moment::Latest, &StateAge::Empty)), StateProblem::HasGroups);

    let world = World::new();
    let log = GroupOptions::new().wal(world.options()).open(world.dir("log")).unwrap();
    log.create_group(1, None).unwrap().append(&[b"entry"]).unwrap().1.wait().unwrap();
    world.archiver(log.wal()).save().unwrap();
    assert_eq!(problem(world.restore_for(Moment::Latest, &StateAge::Empty)), StateProblem::HasGroups);
}

#[test]
fn a_long_range_reads_one_manifest_for_each_segment_and_survives_a_corrupt_one() {
    let world = World::new();
    let mut program = Program::start(&world, world.open("log"));
    for second in 1..=200 {
        program.run(second..=second);
        program.archiver.save().unwrap();
    }
    let read = Arc::new(std::sync::Mutex::new(Vec::new()));
    let downloads = Arc::new(AtomicUsize::new(0));
    let (names, count) = (Arc::clone(&read), Arc::clone(&downloads));
    world.store.set(move |op, name, _| {
        if op == "get" && name.starts_with("catalog/points/") {
            names.lock().unwrap().push(name.to_owned());
        }
        count.fetch_add(usize::from(op == "get" && name.starts_with("segments/")), Ordering::Relaxed);
        Ok(None)
    });
    let plan = Plan::new(&*world.store, Moment::Latest).unwrap().for_state(&StateAge::Empty).unwrap();
    let read = read.lock().unwrap().clone();
    assert!(read.len() <= plan.segments() && plan.segments() < 20, "{read:?}");
    assert_eq!(downloads.load(Ordering::Relaxed), 0);

    world.store.put(&read[read.len() / 2], b"corrupt").unwrap();
    assert_eq!(replayed(&world.restore_for(Moment::Latest, &StateAge::Empty).unwrap()), all(1..=200));
}

#[test]
fn a_checkpoint_without_new_records_is_archived() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    let last = world.write(&wal, 1);
    archiver.save().unwrap();
    world.set_clock(10);
    wal.checkpoint(last).unwrap();
    archiver.save().unwrap();
    world.set_clock(20);
    archiver.save().unwrap();
    let replay =
        |second| replayed(&world.restore_for(Moment::At(at(second)), &StateAge::At(at(second))).unwrap());
    assert_eq!(replay(5), [1]);
    assert!(replay(15).is_empty());
}
