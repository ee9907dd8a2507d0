//! Calls that change a log.

use std::time::Duration;

use seawall::Options;
use seawall::groups::{KeyScope, Position, ScanOrder};
use seawall::streams::Keep;
use seawall_test_support::encryption::with_keys;

use crate::baseline::Step::{self, Commit, Files, Index, KeepValues, Read, Scan, Seek, Store, WriteEach};
use crate::logs::Interface::{self, Async, Blocking};
use crate::logs::{BATCH, Layer, Log, MESSAGES, payload, scattered, with_groups};
use crate::offline::view_job;
use crate::reasons::{
    HAND_OFF, NEW_SEGMENTS, NEXT_SEGMENT, PREALLOCATION, RECORD_CHECKS, SEARCH, SOME_PREALLOCATION,
};
use crate::report::Outcome;
use crate::run::{ALL, Case, GROUPED, MANY, Run, case, copy_durably};

pub(crate) const CASES: &[Case] = &[
    case("commit batches", ALL, |run| commit_batches(run, run.kind.options(), Blocking))
        .needs(&[PREALLOCATION]),
    case("commit batches, async", ALL, |run| commit_batches(run, run.kind.options(), Async))
        .needs(&[PREALLOCATION]),
    case("commit batches with a standby", "raft-few", |run| {
        commit_batches(run, run.kind.options().standby(run.empty_dir()), Blocking)
    })
    .needs(&[PREALLOCATION]),
    case("commit single records", ALL, |run| commit_singly(run, Blocking)),
    case("commit single records, async", "plain raft", |run| commit_singly(run, Async)).needs(&[HAND_OFF]),
    case("write without a sync", "plain streams", |run| {
        let log = run.new_log(run.kind.options());
        let write = |number: u64| match run.kind.layer {
            Layer::Plain => {
                let mut batch = log.wal().batch();
                batch.push(payload(number));
                log.wal().write(batch).unwrap()
            }
            _ => log.as_streams().1[(number % run.groups) as usize].write(payload(number), 1).unwrap().1,
        };
        run.measure(&[WriteEach(run.records / 10)], || {
            (0..run.records / 10).for_each(|number| drop(write(number)));
            log.wal().sync().unwrap();
        })
    })
    .needs(&[SOME_PREALLOCATION]),
    case("append beside waiting consumers", "streams-many", append_beside_consumers),
    case("open", ALL, |run| {
        let dir = run.copy();
        run.measure(&open_job(run), || run.open(&dir))
    })
    .needs(&[SEARCH, NEXT_SEGMENT]),
    case("open after a kill", "plain raft", |run| {
        let dir = run.empty_dir();
        let log = run.new_log(run.kind.options());
        log.write(0..run.records, BATCH, Blocking);
        copy_durably(log.wal().disk().path(), &dir);
        run.measure(&open_job(run), || run.open(&dir))
    })
    .needs(&[SEARCH, NEXT_SEGMENT]),
    case("close", "plain raft", |run| {
        let log = run.open_copy();
        log.write(run.records..run.records + BATCH, BATCH, Blocking);
        run.measure(&[Files(1)], || log.close())
    }),
    case("open, append and close, repeatedly", "plain-encrypted", |run| runs_of_a_tool(run, false))
        .needs(&[NEW_SEGMENTS]),
    case("open, append, checkpoint and close, repeatedly", "plain-encrypted", |run| {
        runs_of_a_tool(run, true)
    })
    .needs(&[NEW_SEGMENTS]),
    case("checkpoint", "plain", |run| {
        let log = run.open_copy();
        let step = (run.records / run.repeats()) as usize;
        let lsns: Vec<_> = log.wal().iter().step_by(step).map(|record| record.unwrap().lsn()).collect();
        run.measure(&[Files(run.repeats())], || {
            lsns.iter().for_each(|lsn| log.wal().checkpoint(*lsn).unwrap())
        })
    }),
    case("create groups in one commit", MANY, |run| {
        let log = run.open_copy();
        let job = [Commit { records: run.groups, syncs: 1 }, KeepValues(run.groups)];
        run.measure(&job, || log.create(run.groups + 1..2 * run.groups + 1))
    }),
    case("create groups one by one", MANY, |run| {
        let log = run.open_copy();
        let ids = run.groups + 1..=run.groups + run.repeats();
        run.measure(&[single_commits(run)], || ids.for_each(|id| log.create(id..id + 1)))
    }),
    case("remove groups one by one", MANY, |run| {
        let log = run.open_copy();
        let remove = |id| match run.kind.layer {
            Layer::Streams => assert!(log.as_streams().0.remove(&format!("stream-{id}")).unwrap()),
            _ => with_groups!(log, |log| log.remove_group(id).unwrap()),
        };
        run.measure(&[single_commits(run)], || (1..=run.repeats()).for_each(remove))
    }),
    case("put, get and scan keys", "groups raft", keys),
    case("set and get consumers' positions", "streams", |run| {
        let log = run.open_copy();
        let (streams, all) = log.as_streams();
        let count = run.records / 50;
        let consumers =
            || (0..count).map(|n| (&all[(n % run.groups) as usize], format!("c{}", n / run.groups % 50)));
        run.measure(&[Commit { records: count, syncs: 1 }, KeepValues(count)], || {
            let mut batch = streams.batch();
            consumers().for_each(|(stream, name)| batch.set_position(stream, name, MESSAGES));
            streams.commit(&batch).unwrap();
            consumers().for_each(|(stream, name)| assert!(stream.position(&name).unwrap().is_some()));
        })
    }),
    case("compact all groups and purge", "groups", |run| {
        let log = run.open_copy();
        run.measure(&purge_job(run), || {
            compact(run, &log);
            log.as_groups().purge().unwrap()
        })
    }),
    case("trim by size", "streams", |run| {
        let log = run.open_copy();
        run.measure(&purge_job(run), || log.as_streams().0.trim(|_| Keep::all().about(1)).unwrap())
    }),
    case("trim nothing, by different ages", "streams", |run| {
        let age = |name: &str| Duration::from_secs(3600 + name["stream-".len()..].parse::<u64>().unwrap());
        let streams = run.log().as_streams().0;
        let job = [Seek(run.groups), Index(run.groups)];
        run.measure(&job, || streams.trim(|name| Keep::all().for_at_most(age(name))).unwrap())
    }),
    case("purge with nothing to free, 100 times", GROUPED, |run| {
        let log = run.open_copy();
        let purge = |_| drop(with_groups!(log, |log| log.purge().unwrap()));
        // The first calls relocate what they can.
        (0..100).for_each(purge);
        // A purge decides, and reports, by the live bytes of each group in each segment.
        run.measure(&[Index(run.groups * run.segments); 100], || (0..100).for_each(purge))
    }),
    case("erase", "groups", |run| {
        let log = run.open_copy();
        log.as_groups().remove_group(1).unwrap();
        run.measure(&rewrite_job(run), || log.as_groups().erase().unwrap())
    })
    .needs(&[PREALLOCATION]),
    case("reencrypt", "groups-many", |run| {
        let log = run.open_with(run.kind.options().encryption(with_keys(&[1, 2])), &run.copy());
        run.measure(&rewrite_job(run), || log.as_groups().reencrypt().unwrap())
    })
    .needs(&[PREALLOCATION]),
    case("backup", "plain groups-few raft-many", |run| {
        let (log, to) = (run.log(), run.empty_dir().join("backup"));
        run.measure(&copy_job(run), || match run.kind.layer {
            Layer::Plain => log.wal().backup(to, |_| Ok(())).unwrap(),
            _ => with_groups!(log, |log| log.backup(to).unwrap()),
        })
    })
    .needs(&[RECORD_CHECKS]),
];

/// An open also creates a file to write to.
pub(crate) fn open_job(run: &Run<'_>) -> Vec<Step> {
    [&view_job(run)[..], &[Files(1)]].concat()
}

pub(crate) fn copy_job(run: &Run<'_>) -> [Step; 3] {
    [Scan(run.bytes), Store(run.bytes), Files(run.segments)]
}

pub(crate) fn rewrite_job(run: &Run<'_>) -> [Step; 3] {
    [Read(run.records), Commit { records: run.records, syncs: run.records / BATCH }, Index(run.records)]
}

/// A record for each group, and a change of the directory for each segment.
pub(crate) fn purge_job(run: &Run<'_>) -> [Step; 3] {
    [Commit { records: run.groups, syncs: 1 }, Index(run.groups * run.segments), Files(run.segments)]
}

pub(crate) fn single_commits(run: &Run<'_>) -> Step {
    Commit { records: run.repeats(), syncs: run.repeats() }
}

fn commit_batches(run: &Run<'_>, options: Options, interface: Interface) -> Outcome {
    let log = run.new_log(options);
    // The entries of many groups are indexed one by one.
    let indexed = if run.kind.has_many { run.records } else { 0 };
    let job = [Commit { records: run.records, syncs: run.records / BATCH }, Index(indexed)];
    run.measure(&job, || log.write(0..run.records, BATCH, interface))
}

fn commit_singly(run: &Run<'_>, interface: Interface) -> Outcome {
    let log = run.open_copy();
    run.measure(&[single_commits(run)], || log.write(run.records..run.records + run.repeats(), 1, interface))
}

fn append_beside_consumers(run: &Run<'_>) -> Outcome {
    let log = run.open_copy();
    let all = log.as_streams().1;
    std::thread::scope(|scope| {
        for stream in &all[1..all.len() / 10] {
            scope.spawn(|| stream.wait_for(u64::MAX / 2));
        }
        let append = |number| _ = all[0].append(payload(number)).unwrap();
        let outcome = run.measure(&[single_commits(run)], || (0..run.repeats()).for_each(append));
        log.close();
        outcome
    })
}

fn runs_of_a_tool(run: &Run<'_>, checkpoints: bool) -> Outcome {
    let dir = run.empty_dir();
    let one_run = |number| {
        let log = run.open(&dir);
        let lsn = log.wal().append(payload(number)).unwrap();
        if checkpoints {
            log.wal().checkpoint(lsn).unwrap();
        }
        log.close();
    };
    let files = run.repeats() * (1 + u64::from(checkpoints));
    run.measure(&[Files(files), single_commits(run)], || (0..run.repeats()).for_each(one_run))
}

fn keys(run: &Run<'_>) -> Outcome {
    let log = run.open_copy();
    let count = run.records / 10;
    let scope = |number: u64| KeyScope::Group(number % run.groups + 1);
    let key = |number: u64| scattered(number).to_be_bytes();
    run.measure(&[Commit { records: count, syncs: count / BATCH }, KeepValues(count)], || {
        with_groups!(log, |log| {
            for first in (0..count).step_by(BATCH as usize) {
                let mut batch = log.batch();
                (first..first + BATCH).for_each(|n| batch.put(scope(n), &key(n), &payload(n)).unwrap());
                log.commit(batch).unwrap();
            }
            (0..count).for_each(|n| assert!(log.get(scope(n), &key(n)).unwrap().is_some()));
            (0..run.groups)
                .for_each(|n| drop(log.scan(scope(n), .., ScanOrder::Ascending, usize::MAX).unwrap()));
        });
    })
}

/// Drops all entries of every group.
fn compact(run: &Run<'_>, log: &Log) {
    let mut batch = log.as_groups().batch();
    let last = Position { index: run.records / run.groups - 1, term: 0 };
    (1..=run.groups).for_each(|id| batch.purge(id, last).unwrap());
    log.as_groups().commit(batch).unwrap();
}
