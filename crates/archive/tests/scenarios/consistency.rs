//! A restore yields a consistent state, or says why it cannot.

use seawall::Source as _;
use seawall_archive::{Archiver, Error, Moment, Plan, moments, restore};

use crate::with_snapshots::WithSnapshots;
use crate::world::{World, at, seconds_in};

#[test]
fn a_state_whose_snapshot_was_never_archived_is_refused() {
    let world = World::new();
    let log = WithSnapshots::new(world.open("log"));
    let mut archiver = Archiver::new(&log, world.store.clone());
    for second in 1..=3 {
        world.set_clock(second);
        log.save_snapshot(7, second.unsigned_abs());
        if second != 2 {
            archiver.save().unwrap();
        }
    }
    let refused = restore(&*world.store, world.dir("copy"), Moment::At(at(2))).unwrap_err();
    assert!(refused.to_string().contains("group 7"), "{refused}");
    assert!(!world.dir("copy/superblock").exists());
    restore(&*world.store, world.dir("copy"), Moment::At(at(1))).unwrap();
}

#[test]
fn a_lost_snapshot_of_one_group_does_not_stop_the_others() {
    let world = World::new();
    let log = WithSnapshots::new(world.open("log"));
    (1..=3).for_each(|group| log.save_snapshot(group, 5));
    log.lose_snapshot(2);
    let mut archiver = Archiver::new(&log, world.store.clone());
    archiver.save().unwrap_err();
    assert_eq!(moments(&*world.store).unwrap().len(), 1);
    restore(&*world.store, world.dir("refused"), Moment::Latest).unwrap_err();
    let forced =
        Plan::new(&*world.store, Moment::Latest).unwrap().force().restore(world.dir("forced"), |_| {});
    assert_eq!(forced.unwrap().missing_snapshots, 1);
    log.save_snapshot(2, 6);
    assert_eq!(archiver.save().unwrap().end, log.wal().durable_lsn());
    restore(&*world.store, world.dir("copy"), Moment::Latest).unwrap();
}

#[test]
fn a_batch_is_not_split() {
    let world = World::new();
    let wal = world.open("log");
    world.write(&wal, 0);
    let submit = |seconds: &[i64]| {
        let mut batch = wal.batch();
        seconds.iter().for_each(|second| _ = batch.push(second.to_le_bytes()));
        wal.submit(&batch).unwrap()
    };
    let tickets = [submit(&[1]), submit(&[2, 3, 4]), submit(&[5])];
    tickets.into_iter().for_each(|ticket| _ = ticket.wait().unwrap());
    let lsns: Vec<_> = wal.iter().map(|record| record.unwrap().lsn()).collect();
    world.archiver(&wal).save().unwrap();
    for inside in [lsns[3], lsns[4], lsns[2].plus(1)] {
        let refused = world.restored(Moment::Below(inside)).unwrap_err().to_string();
        assert!(refused.contains(&format!("LSN {} or {}", lsns[2], lsns[5])), "{refused}");
    }
    assert_eq!(world.restored(Moment::Below(lsns[2])).unwrap(), [0, 1]);
    assert_eq!(world.restored(Moment::Below(lsns[4].plus(1))).unwrap(), [0, 1, 2, 3, 4]);
    let restore = |name: &str, lsn| {
        let plan = Plan::new(&*world.store, Moment::Below(lsn)).unwrap();
        plan.force().restore(world.dir(name), |_| {}).unwrap()
    };
    assert!(!restore("whole", lsns[5]).may_split_batch);
    assert!(restore("split", lsns[3]).may_split_batch);
    assert_eq!(seconds_in(&world.open("split")), [0, 1, 2]);
}

#[test]
fn a_group_commit_whose_batches_are_unknown_is_not_divided() {
    let world = World::new();
    let wal = world.open("log");
    world.write(&wal, 0);
    let mut batch = wal.batch();
    (1..=2i64).for_each(|second| _ = batch.push(second.to_le_bytes()));
    wal.commit(batch).unwrap();
    world.write(&wal, 3);
    drop(wal);
    // Only the process that wrote a batch knows where it ends.
    let wal = world.open("log");
    let inside = Moment::Below(wal.iter().nth(2).unwrap().unwrap().lsn());
    world.archiver(&wal).save().unwrap();
    let Err(Error::SplitsBatch { before: Some(before), after }) = world.restored(inside) else {
        panic!("the batch is split");
    };
    assert_eq!(world.restored(Moment::Below(before)).unwrap(), [0]);
    assert_eq!(world.restored(Moment::Below(after)).unwrap(), [0, 1, 2]);
    let forced = Plan::new(&*world.store, inside).unwrap().force().restore(world.dir("forced"), |_| {});
    assert!(forced.unwrap().may_split_batch);
}

#[test]
fn batches_that_were_written_without_a_sync_are_not_split() {
    let world = World::new();
    let wal = world.open("log");
    for second in 1..=9i64 {
        world.set_clock(second);
        let mut batch = wal.batch();
        (0..3).for_each(|_| _ = batch.push(second.to_le_bytes().repeat(200)));
        drop(wal.write(&batch).unwrap());
        if second % 4 == 0 {
            wal.sync().unwrap();
        }
    }
    // A killed process leaves its last block partial.
    crate::golden::copy_tree(&world.dir("log"), &world.dir("killed"));
    let killed = world.open("killed");
    for log in [&wal, &killed] {
        let world = World::new();
        world.archiver(log).save().unwrap();
        let by_time = (4..=9).map(|second| Moment::At(at(second)));
        let by_lsn = log.iter().skip(3).map(|record| Moment::Below(record.unwrap().lsn()));
        for moment in by_time.chain(by_lsn) {
            match world.restored(moment) {
                Ok(seconds) => assert_eq!(seconds.len() % 3, 0, "{moment:?}: {seconds:?}"),
                Err(e) => {
                    assert!(matches!((moment, &e), (Moment::Below(_), Error::SplitsBatch { .. })), "{e}")
                }
            }
        }
        assert_eq!(world.restored(Moment::Latest).unwrap().len(), 27);
    }
}

#[test]
fn a_split_of_the_first_batch_suggests_only_its_end() {
    let world = World::new();
    let wal = world.open("log");
    let mut batch = wal.batch();
    (1..=2i64).for_each(|second| _ = batch.push(second.to_le_bytes()));
    let ticket = wal.submit(&batch).unwrap();
    let end = ticket.end();
    ticket.wait().unwrap();
    let inside = wal.iter().nth(1).unwrap().unwrap().lsn();
    world.archiver(&wal).save().unwrap();
    let refused = world.restored(Moment::Below(inside)).unwrap_err().to_string();
    assert!(refused.contains(&format!("below LSN {end},")), "{refused}");
    assert_eq!(world.restored(Moment::Below(end)).unwrap(), [1, 2]);
}
