//! A restore never gives a log a checkpoint that was set after the requested moment.

use seawall::error::ReplayProblem;
use seawall::{Lsn, Wal};
use seawall_archive::Moment;

use crate::world::{World, at};

fn replayed(wal: &Wal) -> Result<Vec<Lsn>, ReplayProblem> {
    match wal.replay() {
        Ok(records) => Ok(records.map(|record| record.unwrap().lsn()).collect()),
        Err(seawall::Error::Replay { problem, .. }) => Err(problem),
        Err(e) => panic!("{e}"),
    }
}

#[test]
fn a_checkpoint_that_may_be_later_than_the_moment_is_lost() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    let mut lsns = Vec::new();
    for second in 1..=9 {
        lsns.push(world.write(&wal, second));
        match second {
            3 => wal.checkpoint(lsns[0]).unwrap(),
            9 => wal.checkpoint(lsns[6]).unwrap(),
            _ => {}
        }
        if second % 3 == 0 {
            archiver.save().unwrap();
        }
    }
    let restore = |name, moment| replayed(&world.restore_and_open(name, moment));
    assert_eq!(restore("unchanged", Moment::At(at(5))), Ok(lsns[1..5].to_vec()));
    // A state from second 8 includes only the first record, so it must not skip to the eighth.
    assert_eq!(restore("by-time", Moment::At(at(8))), Err(ReplayProblem::CheckpointLost));
    assert_eq!(restore("by-lsn", Moment::Below(lsns[8])), Err(ReplayProblem::CheckpointLost));
    assert_eq!(restore("latest", Moment::Latest), Ok(lsns[7..].to_vec()));
}

#[test]
fn a_checkpoint_without_new_records_is_archived() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    let last = world.write(&wal, 1);
    archiver.save().unwrap();
    wal.checkpoint(last).unwrap();
    archiver.save().unwrap();
    assert_eq!(replayed(&world.restore_and_open("restored", Moment::Latest)), Ok(Vec::new()));
}

#[test]
fn the_idle_time_before_a_checkpoint_stays_restorable() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    let last = world.write(&wal, 1);
    archiver.save().unwrap();
    world.set_clock(10);
    wal.checkpoint(last).unwrap();
    archiver.save().unwrap();
    assert_eq!(replayed(&world.restore_and_open("before", Moment::At(at(5)))), Ok(vec![last]));
    assert_eq!(replayed(&world.restore_and_open("after", Moment::At(at(10)))), Ok(Vec::new()));
}
