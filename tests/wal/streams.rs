//! Named streams: offsets, times and retention, compared with a plain list over restarts and
//! purges.

use std::assert_matches;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seawall::Options;
use seawall::groups::GroupOptions;
use seawall::io::sim::SimDisk;
use seawall::streams::{Error, Keep, Stream, Streams};

const START: u64 = 1_800_000_000;

fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds)
}

struct Place {
    disk: SimDisk,
    clock: Arc<AtomicU64>,
}

impl Place {
    fn new() -> Self {
        Place { disk: SimDisk::new(), clock: Arc::new(AtomicU64::new(START)) }
    }

    fn open(&self) -> Streams {
        let clock = Arc::clone(&self.clock);
        let options = Options::new().segment_size(64 << 10).threads(false);
        let options = options.clock(move || at(clock.load(Ordering::Relaxed)));
        let log = GroupOptions::new().wal(options).open_on(Arc::new(self.disk.clone())).unwrap();
        Streams::of(log).unwrap()
    }
}

/// A record as it was appended.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Known {
    offsets: Range<u64>,
    payload: Vec<u8>,
    time: u64,
}

fn check(stream: &Stream, known: &[Known]) {
    let end = known.last().map_or(0, |last| last.offsets.end);
    let first = known.first().map_or(end, |first| first.offsets.start);
    assert_eq!(stream.offsets().unwrap(), first..end);
    let all = stream.read(stream.offsets().unwrap().start, u64::MAX).unwrap();
    let all: Vec<_> = all.into_iter().map(|m| (m.offsets, m.payload.to_vec())).collect();
    let expected: Vec<_> = known.iter().map(|k| (k.offsets.clone(), k.payload.clone())).collect();
    assert_eq!(all, expected);
    for offset in (first..end).step_by(37) {
        let holds = known.iter().find(|k| k.offsets.contains(&offset)).unwrap();
        assert_eq!(stream.read(offset, 1).unwrap()[0].offsets, holds.offsets, "offset {offset}");
    }
    let times = known.iter().map(|k| k.time).chain([START]);
    for time in times.step_by(11).flat_map(|time| [time, time + 1]) {
        let since = known.iter().find(|k| k.time >= time).map(|k| k.offsets.start);
        assert_eq!(stream.find_time(at(time)).unwrap(), since, "since {time}");
    }
}

/// A busy stream fills segments, so that purges relocate the few records of a quiet one repeatedly.
#[test]
fn offsets_and_times_are_right_after_restarts_trims_and_relocations() {
    let place = Place::new();
    let mut known: BTreeMap<&str, Vec<Known>> = BTreeMap::from([("busy", vec![]), ("quiet/0", vec![])]);
    let mut relocated = 0;
    for run in 0..6u64 {
        let streams = place.open();
        for n in 0..300u64 {
            let time = START + run * 1000 + n;
            place.clock.store(time, Ordering::Relaxed);
            for (name, known) in &mut known {
                if *name == "quiet/0" && n % 50 > 0 {
                    continue;
                }
                let count = if n % 3 == 0 { 1 + n % 500 } else { 1 };
                let payload = format!("{name} {run} {n}").repeat(if *name == "busy" { 60 } else { 1 });
                let stream = streams.stream(name).unwrap();
                let (offsets, ticket) = stream.write(&payload, count).unwrap();
                ticket.wait().unwrap();
                assert_eq!(offsets.end - offsets.start, count);
                known.push(Known { offsets, payload: payload.into_bytes(), time });
            }
        }
        let trimmed = streams
            .trim(|name| match name {
                "busy" => Keep::all().for_at_most(Duration::from_secs(50)),
                _ => Keep::all().for_at_most(Duration::from_secs(2500)),
            })
            .unwrap();
        relocated += trimmed.purge.entries_relocated;
        let now = START + run * 1000 + 299;
        let before: usize = known.values().map(Vec::len).sum();
        for (name, known) in &mut known {
            let age = if *name == "busy" { 50 } else { 2500 };
            known.retain(|k| k.time >= now - age);
        }
        assert_eq!(trimmed.records, (before - known.values().map(Vec::len).sum::<usize>()) as u64);
        for (name, known) in &known {
            check(&streams.find(name).unwrap(), known);
        }
        streams.log().close().unwrap();
        let streams = place.open();
        assert_eq!(streams.all().iter().map(Stream::name).collect::<Vec<_>>(), ["busy", "quiet/0"]);
        for (name, known) in &known {
            check(&streams.find(name).unwrap(), known);
        }
    }
    assert!(relocated > 10, "only {relocated} entries were written again");
}

/// The clock is two days behind for a while. The records written then follow records that are known
/// to be young.
#[test]
fn a_purge_makes_no_record_older_than_those_before_it() {
    let place = Place::new();
    let streams = place.open();
    let [busy, quiet] = ["busy", "quiet"].map(|name| streams.stream(name).unwrap());
    let day = 86_400;
    let fill = |time: u64| {
        place.clock.store(time, Ordering::Relaxed);
        let last = |log: &Streams| log.log().wal().segments().last().unwrap().id;
        let before = last(&streams);
        while last(&streams) == before {
            busy.append([7; 5000]).unwrap();
        }
    };
    let now = START + 10 * day;
    fill(now);
    fill(now - 2 * day);
    quiet.append(b"an hour old at most").unwrap();
    (0..4).for_each(|_| fill(now + 3600));
    let keep = |name: &str| match name {
        "busy" => Keep::all().about(1000),
        _ => Keep::all().for_at_most(Duration::from_secs(day)),
    };
    let relocated = streams.trim(keep).unwrap().purge.entries_relocated;
    assert!(relocated > 0, "the test relocates nothing");
    streams.trim(keep).unwrap();
    assert_eq!(quiet.offsets().unwrap(), 0..1);
    assert_eq!(quiet.find_time(at(now)).unwrap(), Some(0));
}

#[test]
fn a_stream_keeps_about_as_many_bytes_as_it_should() {
    let streams = Place::new().open();
    let stream = streams.stream("one").unwrap();
    for _ in 0..2000 {
        stream.append([7; 900]).unwrap();
    }
    let keep = 500_000;
    streams.trim(|_| Keep::all().about(keep)).unwrap();
    // With its header, and up to the next multiple of 8.
    let left = stream.read(stream.offsets().unwrap().start, u64::MAX).unwrap().len() as u64 * (900 + 44);
    assert!((keep..keep + (64 << 10)).contains(&left), "{left} bytes are left");
    assert_eq!(stream.offsets().unwrap().end, 2000);
}

/// An earlier trim leaves part of a segment's records, whose size must then be measured.
#[test]
fn a_stream_is_trimmed_to_the_same_size_each_time() {
    let streams = Place::new().open();
    let stream = streams.stream("one").unwrap();
    let keep = 500_000;
    for round in 0..20 {
        for n in 0..200 {
            stream.append(vec![7; if n < 20 { 9000 } else { 300 }]).unwrap();
        }
        streams.trim(|_| Keep::all().about(keep)).unwrap();
        let records = stream.read(stream.offsets().unwrap().start, u64::MAX).unwrap();
        let left = records.iter().map(|record| (record.payload.len() as u64 + 40).next_multiple_of(8)).sum();
        assert!(round < 3 || (keep..keep + (64 << 10)).contains(&left), "{left} bytes are left");
    }
}

#[test]
fn a_name_has_one_stream_until_it_is_removed() {
    let place = Place::new();
    let streams = place.open();
    // Another user of the same log.
    streams.log().create_group(1, None).unwrap();
    let ids: Vec<u64> = std::thread::scope(|scope| {
        let made = [(); 4].map(|()| scope.spawn(|| streams.stream("täglich/1").unwrap().group().id()));
        made.map(|made| made.join().unwrap()).to_vec()
    });
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    assert_eq!(streams.stream("täglich/1").unwrap().append(b"0").unwrap(), 0);
    for name in ["", &"x".repeat(1025)] {
        let refused = streams.stream(name).unwrap_err();
        assert_matches!(refused, Error::Name { len, max: 1024 } if len == name.len());
    }
    assert_matches!(streams.stream("a").unwrap().write(b"", 0), Err(Error::Count { count: 0 }));
    assert!(streams.remove("täglich/1").unwrap() && !streams.remove("täglich/1").unwrap());
    assert!(streams.find("täglich/1").is_none());
    assert_eq!(streams.stream("täglich/1").unwrap().offsets().unwrap(), 0..0);
    drop(streams);
    assert_eq!(place.open().all().iter().map(Stream::name).collect::<Vec<_>>(), ["a", "täglich/1"]);
}

/// Counts how often its task is woken.
#[derive(Default)]
struct Woken(AtomicUsize);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_consumer_is_woken_for_its_message_and_for_no_other() {
    let streams = Place::new().open();
    let mine = streams.stream("mine").unwrap();
    let other = streams.stream("other").unwrap();
    let woken = Arc::new(Woken::default());
    let waker = Arc::clone(&woken).into();
    let mut context = Context::from_waker(&waker);
    let mut message = pin!(mine.wait_for_async(700));
    assert!(message.as_mut().poll(&mut context).is_pending());
    other.append(b"something else").unwrap();
    assert_eq!(woken.0.load(Ordering::Relaxed), 0);
    // This takes the offsets up to 599.
    mine.submit(b"", 600, seawall::Flush::ByCaller).unwrap().1.wait().unwrap();
    assert!(woken.0.load(Ordering::Relaxed) > 0);
    assert!(message.as_mut().poll(&mut context).is_pending());
    let (_, ticket) = mine.submit(b"", 200, seawall::Flush::WithNext).unwrap();
    assert!(message.as_mut().poll(&mut context).is_pending(), "it is there, and not durable");
    let before = woken.0.load(Ordering::Relaxed);
    ticket.wait().unwrap();
    assert_eq!(woken.0.load(Ordering::Relaxed), before + 1);
    assert_matches!(message.as_mut().poll(&mut context), Poll::Ready(Ok(true)));

    let mut never = pin!(mine.wait_for_async(10_000));
    assert!(never.as_mut().poll(&mut context).is_pending());
    let before = woken.0.load(Ordering::Relaxed);
    streams.log().close().unwrap();
    assert!(woken.0.load(Ordering::Relaxed) > before, "the end of the log is worth knowing");
    assert_matches!(never.as_mut().poll(&mut context), Poll::Ready(Ok(false)));
}

/// A consumer that alternates between `wait_for` and `read` must neither spin nor hang on an
/// empty stream.
#[test]
fn waiting_for_a_trimmed_offset_of_an_empty_stream_ends_at_once() {
    let place = Place::new();
    let streams = place.open();
    let stream = streams.stream("expired").unwrap();
    let offset = stream.append(b"old").unwrap();
    place.clock.fetch_add(100, Ordering::Relaxed);
    streams.trim(|_| Keep::all().for_at_most(Duration::from_secs(10))).unwrap();
    assert_eq!(stream.offsets().unwrap(), 1..1);

    let waker = Arc::new(Woken::default()).into();
    let mut context = Context::from_waker(&waker);
    let mut message = pin!(stream.wait_for_async(offset));
    assert_matches!(message.as_mut().poll(&mut context), Poll::Ready(Ok(true)));
    assert_matches!(stream.read(offset, u64::MAX), Err(Error::Trimmed { offset: 0, first: 1 }));
    assert!(pin!(stream.wait_for_async(1)).poll(&mut context).is_pending());
}
