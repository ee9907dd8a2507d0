//! A restore yields exactly what was asked for, or fails.

use std::assert_matches;

use seawall::{Compression, Wal};
use seawall_archive::{Error, Moment, moments, restore, status, verify};

use crate::world::{World, all, at, second_of};

#[test]
fn a_time_past_the_end_is_restored_only_if_the_log_is_known_to_have_been_quiet() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..4);
    let end = wal.durable_lsn();
    for moment in [Moment::At(at(4)), Moment::At(at(3 * 86_400)), Moment::Below(end.plus(1))] {
        let refused = world.restored(moment);
        assert_matches!(refused, Err(Error::BeyondEnd { end: e, until }) if (e, until) == (end, at(3)));
        assert!(refused.unwrap_err().to_string().contains("2023-11-14 22:13:23 UTC"));
    }
    for second in 4..50 {
        world.set_clock(second);
        assert_eq!(archiver.save().unwrap().bytes, 0);
    }
    assert_eq!(world.as_of(49).unwrap(), all(1..4));
    assert_eq!((status(&*world.store).unwrap().until, world.ranges()), (at(49), vec![(1, 49)]));
    assert_eq!(moments(&*world.store).unwrap().len(), 3);
    assert!(world.objects("catalog/points/").len() <= 4, "heartbeats pile up");
}

#[test]
fn a_record_that_is_larger_than_a_segment_and_a_part_is_restored() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal);
    world.run(&wal, &mut archiver, 1..2);
    world.set_clock(2);
    wal.append(2i64.to_le_bytes().repeat(9 << 17)).unwrap();
    archiver.save().unwrap();
    world.run(&wal, &mut archiver, 3..4);
    for second in 1..4 {
        assert_eq!(world.as_of(second).unwrap(), all(1..=second));
    }
}

#[test]
fn status_and_verify_leave_out_a_gap() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal).keep_until_saved(0).unwrap();
    for second in 1..100 {
        let newest = world.write(&wal, second);
        if second % 40 == 1 {
            archiver.save().unwrap();
        } else if second % 40 == 39 {
            wal.release(newest).unwrap();
        }
    }
    let saved = moments(&*world.store).unwrap();
    assert_eq!(world.ranges(), [(1, 1), (41, 41), (81, 81)]);
    assert_eq!(verify(&*world.store, |_| {}).unwrap().ranges, status(&*world.store).unwrap().ranges);
    let gap = world.as_of(60).unwrap_err();
    assert_matches!(gap, Error::Gap { before, after } if (before, after) == (saved[1].0, saved[2].0));
    for (end, time) in saved {
        let restored = world.restored(Moment::At(time)).unwrap();
        assert_eq!(restored.last(), Some(&second_of(time)));
        assert_eq!(world.restored(Moment::Below(end)).unwrap(), restored);
    }
}

#[test]
fn a_restore_by_lsn_has_every_record_below_it() {
    for compression in [Compression::Never, Compression::Always] {
        let world = World::new();
        let wal = world.options().compression(compression).open(world.dir("log")).unwrap();
        let mut ends = Vec::new();
        // The first block has one batch. The others share theirs, as in a group commit.
        for together in [1, 3, 2] {
            let submit = |n: usize| {
                let mut batch = wal.batch();
                batch.push(i64::try_from(ends.len() + n).unwrap().to_le_bytes().repeat(1500));
                wal.submit(&batch).unwrap()
            };
            let tickets: Vec<_> = (0..together).map(submit).collect();
            ends.extend(tickets.iter().map(seawall::Ticket::end));
            tickets.into_iter().for_each(|ticket| _ = ticket.wait().unwrap());
        }
        world.archiver(&wal).save().unwrap();
        for (last, end) in (0..).zip(&ends) {
            assert_eq!(world.restored(Moment::Below(*end)).unwrap(), all(0..=last));
        }
        // A log that was cut inside a block continues, and the records after the cut stay gone.
        let cut = world.restore_and_open("cut", Moment::Below(ends[1]));
        let next = world.write(&cut, 100);
        world.archiver(&cut).save().unwrap();
        assert_eq!(world.restored(Moment::Latest).unwrap(), [0, 1, 100]);
        for below in [next, ends[1].plus(64)] {
            assert_eq!(world.restored(Moment::Below(below)).unwrap(), [0, 1]);
        }
    }
}

#[test]
fn an_unsynced_write_counts_from_the_second_of_its_sync() {
    let world = World::new();
    let wal = world.open("log");
    world.write(&wal, 1);
    let mut batch = wal.batch();
    batch.push(2i64.to_le_bytes());
    world.set_clock(2);
    let ticket = wal.write(&batch).unwrap();
    world.set_clock(3);
    ticket.wait().unwrap();
    world.set_clock(4);
    world.archiver(&wal).save().unwrap();
    assert_eq!((world.as_of(2).unwrap(), world.as_of(3).unwrap()), (vec![1], vec![1, 2]));
}

#[test]
fn an_empty_log_is_restored_as_an_empty_log() {
    let world = World::new();
    let wal = world.open("log");
    world.archiver(&wal).save().unwrap();
    restore(&*world.store, world.dir("copy"), Moment::Latest).unwrap();
    let copy = Wal::open(world.dir("copy")).unwrap();
    assert_eq!((copy.uuid(), copy.iter().count()), (wal.uuid(), 0));
}

#[test]
fn a_gap_is_named_although_a_later_run_shares_its_last_second() {
    let world = World::new();
    let wal = world.open("log");
    let mut archiver = world.archiver(&wal).keep_until_saved(0).unwrap();
    world.run(&wal, &mut archiver, [1]);
    (2..60).for_each(|second| wal.release(world.write(&wal, second)).unwrap());
    world.run(&wal, &mut archiver, [60, 60]);
    let refused = world.as_of(30).unwrap_err();
    assert_matches!(refused, Error::Gap { .. });
}

#[test]
fn a_gap_from_exceeding_the_backlog_limit_is_reported() {
    for restarts in [false, true] {
        let world = World::new();
        let wal = world.open("log");
        let start = || world.archiver(&wal).keep_until_saved(100_000).unwrap();
        let mut archiver = start();
        world.write(&wal, 1);
        let before = archiver.save().unwrap();
        assert_eq!(before.last_gap, None);
        (2..80).for_each(|second| wal.release(world.write(&wal, second)).unwrap());
        if restarts {
            archiver = start();
        }
        wal.release(world.write(&wal, 80)).unwrap();
        let after = archiver.save().unwrap();
        let gap = after.last_gap.unwrap();
        assert_eq!([gap.before, gap.after], [(before.end, at(1)), (after.end, at(80))]);
        assert_eq!(archiver.check().unwrap().last_gap, Some(gap));
        drop(archiver);
        let status = status(&*world.store).unwrap();
        assert!(!status.is_ok());
        assert_eq!(status.gaps, [gap]);
        assert_eq!(verify(&*world.store, |_| {}).unwrap().gaps, [gap]);
    }
}
