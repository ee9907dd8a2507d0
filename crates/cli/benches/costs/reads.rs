//! Calls that read an open log.

use std::hint::black_box;
use std::task::{Context, Waker};
use std::time::SystemTime;

use raft::Storage as _;
use seawall::Lsn;

use crate::baseline::Step::{self, Index, Read, Seek};
use crate::logs::{Layer, Log, MESSAGES, block_on, scattered, with_groups};
use crate::run::{ALL, Case, GROUPED, Run, case};

/// The calls of a case that asks for little, whatever the size of the log.
const FEW: u64 = 2000;

pub(crate) const CASES: &[Case] = &[
    case("iterate", "plain", |run| run.measure_on(&[Read(run.records)], |log| drain(log.wal().iter()))),
    case("replay", "plain", |run| {
        run.measure_on(&[Read(run.records)], |log| drain(log.wal().replay().unwrap()))
    }),
    case("follow", "plain", |run| {
        run.measure_on(&[Read(run.records)], |log| {
            drain(log.wal().follow(Lsn::ZERO).take(run.records as usize))
        })
    }),
    case("read records at random", "plain", |run| {
        let lsns = random_lsns(run);
        run.measure_on(&[Seek(FEW)], |log| drain(lsns.iter().map(|lsn| log.wal().read(*lsn))))
    }),
    case("iterate over one record, from random LSNs", "plain", |run| {
        let lsns = random_lsns(run);
        run.measure_on(&[Seek(FEW)], |log| {
            lsns.iter().for_each(|lsn| drain(log.wal().iter_from(*lsn).take(1)))
        })
    }),
    case("read every group", GROUPED, |run| {
        let read = |log: &Log| (1..=run.groups).for_each(|id| log.read(id, 0..run.records / run.groups));
        // The records of a small group are scattered over the log.
        run.measure_on(&[if run.kind.has_many { Seek(run.records) } else { Read(run.records) }], read)
    }),
    case("read entries at random", GROUPED, |run| {
        run.measure_on(&[Seek(FEW)], |log| {
            for number in (0..FEW).map(|n| scattered(n) % run.records) {
                log.read(number % run.groups + 1, number / run.groups..number / run.groups + 1);
            }
        })
    }),
    case("look up each group and its bounds", GROUPED, |run| {
        run.measure_on(&[Index(2 * run.groups)], |log| {
            for id in 1..=run.groups {
                black_box(match run.kind.layer {
                    Layer::Raft => log.as_raft().unwrap().group(id).unwrap().term(1).unwrap(),
                    Layer::Streams => {
                        log.as_streams().0.find(&format!("stream-{id}")).unwrap().offsets().unwrap().end
                    }
                    _ => log.as_groups().group(id).unwrap().indexes().unwrap().end,
                });
            }
        })
    }),
    case("wait for a durable message, blocking and async", "streams", |run| {
        run.measure_on(&[Index(2 * FEW)], |log| {
            for stream in log.as_streams().1.iter().cycle().take(FEW as usize) {
                assert!(stream.wait_for(0).unwrap() && block_on(stream.wait_for_async(0)).unwrap());
            }
        })
    }),
    case("abandon long polls, async", "streams", |run| {
        run.measure_on(&[Index(run.records / 10)], |log| {
            let end = run.records / run.groups * MESSAGES;
            for stream in log.as_streams().1.iter().cycle().take(run.records as usize / 10) {
                let poll = std::pin::pin!(stream.wait_for_async(end));
                assert!(poll.poll(&mut Context::from_waker(Waker::noop())).is_pending());
            }
        })
    }),
    case("find a time, 100 times", "plain streams", |run| {
        let wal = run.log().wal();
        let time: SystemTime = wal.time_of(random_lsns(run)[0]).unwrap().unwrap();
        run.measure_on(&[Seek(100 * u64::from(run.records.ilog2()))], |log| {
            for n in 0..100 {
                match run.kind.layer {
                    Layer::Plain => _ = black_box(wal.find_time(time).unwrap()),
                    _ => _ = black_box(log.as_streams().1[n % run.groups as usize].find_time(time).unwrap()),
                }
            }
        })
    }),
    case("stats and health, 100 times", ALL, |run| {
        run.measure_on(&[Index(100 * run.segments)], |log| {
            (0..100).for_each(|_| drop(black_box((log.wal().stats(), log.wal().health()))));
        })
    }),
    case("space", GROUPED, |run| {
        run.measure_on(&[Index(run.groups * run.segments)], |log| {
            with_groups!(log, |log| log.space().unwrap())
        })
    }),
    // No footer says whether its segment has plain text, so this reads every record.
    case("key usage", "plain-encrypted groups-many", |run| {
        run.measure_on(&[Read(run.records)], |log| log.wal().key_usage().unwrap())
    }),
    case("scrub", GROUPED, |run| {
        run.measure_on(&[Step::read_bytes(run.bytes)], |log| with_groups!(log, |log| log.scrub().unwrap()))
    }),
];

fn drain(records: impl Iterator<Item = seawall::Result<seawall::Record>>) {
    records.for_each(|record| drop(black_box(record.unwrap())));
}

fn random_lsns(run: &Run<'_>) -> Vec<Lsn> {
    let all: Vec<Lsn> = run.log().wal().iter().map(|record| record.unwrap().lsn()).collect();
    (0..FEW).map(|n| all[scattered(n) as usize % all.len()]).collect()
}
