//! Many streams, many records, and many consumers that wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, SystemTime};

use seawall::Options;
use seawall::groups::GroupOptions;
use seawall::io::Disk;
use seawall::streams::{Keep, Streams};
use seawall_test_support::counting_allocator::{allocated, allocated_in_total};

use crate::{ALONE, Meter};

fn open(disk: Arc<dyn Disk>, wal: Options) -> Streams {
    Streams::of(GroupOptions::new().wal(wal.newest_format(true)).open_on(disk).unwrap()).unwrap()
}

/// How often the calling thread has gone to sleep.
#[cfg(target_os = "linux")]
fn sleeps() -> u64 {
    let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
    let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    count.unwrap().trim().parse().unwrap()
}

#[test]
#[cfg(target_os = "linux")]
fn a_commit_wakes_no_consumer_of_another_stream() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let streams = open(Meter::default().disk(dir.path()), Options::new());
    let busy = streams.stream("busy").unwrap();
    let idle = streams.stream("idle").unwrap();
    let woken = std::thread::scope(|scope| {
        let consumer = scope.spawn(|| {
            let before = sleeps();
            assert!(idle.wait_for(0).unwrap());
            sleeps() - before
        });
        for _ in 0..300 {
            busy.append(b"for another consumer").unwrap();
            // Lets a consumer that was woken go back to sleep.
            std::thread::sleep(Duration::from_micros(200));
        }
        idle.append(b"at last").unwrap();
        consumer.join().unwrap()
    });
    println!("woken {woken} times");
    assert!(woken < 30, "{woken}");
}

#[test]
fn a_consumer_of_the_highest_index_learns_of_a_removal() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let log = GroupOptions::new().open_on(Meter::default().disk(dir.path())).unwrap();
    let group = log.create_group(1, None).unwrap();
    let task = seawall_test_support::task::Task::new();
    let mut waiting = Box::pin(group.wait_for_async(u64::MAX));
    task.poll_pending(&mut waiting);
    log.remove_group(1).unwrap();
    assert!(task.was_woken());
}

/// Notes how many calls the disk had received when it was woken.
struct CallsAtWake {
    meter: Meter,
    calls: AtomicU64,
}

impl Wake for CallsAtWake {
    fn wake(self: Arc<Self>) {
        self.calls.store(self.meter.calls(), Ordering::Relaxed);
    }
}

/// Another thread can make the entry durable while the appender is stalled in a disk call.
#[test]
fn an_appender_wakes_consumers_before_its_own_io() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let meter = Meter::default();
    let wal = Options::new().threads(false).segment_size(256 << 10);
    let log = GroupOptions::new().wal(wal).open_on(meter.disk(dir.path())).unwrap();
    let group = log.create_group(1, None).unwrap();
    let mut calls = 0;
    for index in 0..20 {
        let woken = Arc::new(CallsAtWake { meter: meter.clone(), calls: AtomicU64::new(u64::MAX) });
        let waker = Waker::from(Arc::clone(&woken));
        let mut waiting = Box::pin(group.wait_for_async(index));
        assert!(waiting.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        calls += meter.cost_of(|| drop(group.write(&[[1; 8000]]).unwrap())).calls;
        assert_eq!(woken.calls.load(Ordering::Relaxed), 0, "entry {index}");
        log.sync().unwrap();
    }
    assert!(calls >= 20, "{calls}");
}

/// The heap of each of several reopened streams with this many records.
fn heap_per_stream(records: usize, messages: u64) -> usize {
    const STREAMS: usize = 20;
    let dir = tempfile::tempdir().unwrap();
    let open = || open(Meter::default().disk(dir.path()), Options::new().threads(false));
    let streams = open();
    for stream in streams.create_all((0..STREAMS).map(|n| n.to_string())).unwrap() {
        let mut batch = streams.batch();
        (0..records).for_each(|_| batch.append(&stream, b"x", messages));
        streams.commit(&batch).unwrap();
    }
    drop(streams);
    open().stream("other").unwrap().append(b"x").unwrap();
    let before = allocated();
    let _streams = open();
    (allocated() - before) / STREAMS
}

#[test]
#[cfg_attr(windows, ignore = "footers are not mapped on Windows")]
fn a_short_stream_takes_no_more_heap_than_a_vector_of_its_offsets() {
    let _alone = ALONE.lock();
    // The first log of a process initializes static variables.
    heap_per_stream(1, 1);
    for records in [100, 257, 258, 300, 513, 600] {
        let heap = heap_per_stream(records, 10).saturating_sub(heap_per_stream(records, 1));
        println!("{records} records: {heap} bytes");
        let vector = 16 * (records - 1).next_power_of_two();
        assert!(heap <= vector.min(4096) + records + 32, "{records} records: {heap} bytes");
    }
}

/// Measures the allocations of an open, after a stream was relocated out of this many segments.
fn allocated_by_open_after_relocation(segments: u64) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let open =
        || open(Meter::default().disk(dir.path()), Options::new().segment_size(64 << 10).threads(false));
    let streams = open();
    let kept = streams.stream("kept").unwrap();
    let junk = streams.stream("junk").unwrap();
    for _ in 0..segments {
        let mut batch = streams.batch();
        (0..100).for_each(|_| batch.append(&kept, b"x", 10));
        batch.append(&junk, vec![1; 50_000], 1);
        streams.commit(&batch).unwrap();
    }
    let keep = |name: &str| if name == "junk" { Keep::all().about(0) } else { Keep::all() };
    assert!(streams.trim(keep).unwrap().purge.entries_relocated as u64 >= segments * 50);
    drop((kept, junk, streams));
    drop(open());
    let before = allocated_in_total();
    let streams = open();
    let total = allocated_in_total() - before;
    let kept = streams.stream("kept").unwrap();
    for first in (0..segments * 1000).step_by(70) {
        assert_eq!(kept.record_at(first + 9).unwrap(), Some(first..first + 10));
    }
    total
}

#[test]
fn replaying_relocated_records_takes_linear_work() {
    let _alone = ALONE.lock();
    let short = allocated_by_open_after_relocation(50);
    let long = allocated_by_open_after_relocation(200);
    println!("opening allocates {short} bytes for 5,000 records, and {long} for 20,000");
    assert!(long < 5 * short);
}

/// The heap of a reopened stream with this many records.
fn heap_of_stream(records: u64, messages_in: fn(u64) -> u64) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let open =
        || open(Meter::default().disk(dir.path()), Options::new().segment_size(256 << 10).threads(false));
    let streams = open();
    let stream = streams.stream("s").unwrap();
    let mut offsets = Vec::new();
    for first in (0..records).step_by(1000) {
        let mut batch = streams.batch();
        for record in first..first + 1000 {
            batch.append(&stream, b"x", messages_in(record));
        }
        offsets.extend(streams.commit(&batch).unwrap());
    }
    drop((stream, streams));
    // The last segment gets its footer after the next one has a block.
    open().stream("other").unwrap().append(b"x").unwrap();
    let before = allocated();
    let streams = open();
    let heap = allocated() - before;
    let stream = streams.stream("s").unwrap();
    for record in offsets.iter().step_by(97) {
        assert_eq!(stream.record_at(record.end - 1).unwrap().as_ref(), Some(record));
    }
    heap
}

#[test]
#[cfg_attr(windows, ignore = "footers are not mapped on Windows")]
fn records_of_several_messages_take_little_heap() {
    const RECORDS: usize = 60_000;
    let _alone = ALONE.lock();
    let single = heap_of_stream(RECORDS as u64, |_| 1);
    let equal = heap_of_stream(RECORDS as u64, |_| 10).saturating_sub(single);
    let varying = heap_of_stream(RECORDS as u64, |record| 1 + record * record % 101).saturating_sub(single);
    println!(
        "{RECORDS} records: {single} bytes, {equal} more with 10 messages, {varying} more with 1 to 101"
    );
    assert!(equal < RECORDS && varying < 4 * RECORDS);
}

#[test]
fn a_trim_searches_the_log_once_for_all_ages() {
    const STREAMS: u64 = 1000;
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let meter = Meter::default();
    let seconds = Arc::new(AtomicU64::new(1_700_000_000));
    let now = Arc::clone(&seconds);
    let clock = move || SystemTime::UNIX_EPOCH + Duration::from_secs(now.load(Ordering::Relaxed));
    let wal = Options::new().segment_size(32 << 10).threads(false).mmap(false).clock(clock);
    let streams = open(meter.disk(dir.path()), wal);
    let all = streams.create_all((0..STREAMS).map(|n| n.to_string())).unwrap();
    for some in all.chunks(10) {
        let mut batch = streams.batch();
        some.iter().for_each(|stream| batch.append(stream, [7; 1000], 1));
        streams.commit(&batch).unwrap();
        seconds.fetch_add(1, Ordering::Relaxed);
    }
    let trim = |age: fn(u64) -> u64| {
        let keep = |name: &str| Keep::all().for_at_most(Duration::from_secs(age(name.parse().unwrap())));
        let before = allocated_in_total();
        let cost = meter.cost_of(|| assert_eq!(streams.trim(keep).unwrap().records, 0));
        (cost.calls, allocated_in_total() - before)
    };
    trim(|_| 1000);
    let same = trim(|_| 1000);
    let different = trim(|n| 1000 + n);
    println!("calls and allocated bytes: {same:?} with one age, {different:?} with {STREAMS}");
    assert!(different.0 <= same.0 + 100 && different.1 <= same.1 * 3 / 2);

    // Stream n is 100 - n / 10 seconds old. The even ones are one second too old.
    let age = |n: u64| 100 - n / 10 - (1 - n % 2);
    let keep = |name: &str| Keep::all().for_at_most(Duration::from_secs(age(name.parse().unwrap())));
    assert_eq!(streams.trim(keep).unwrap().records, STREAMS / 2);
    assert!(all.iter().step_by(2).all(|stream| stream.offsets().unwrap().is_empty()));
}

#[test]
fn reading_one_message_looks_up_few_entries() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let options = GroupOptions::new().wal(Options::new().threads(false));
    let streams = Streams::of(options.open_on(Meter::default().disk(dir.path())).unwrap()).unwrap();
    let stream = streams.stream("orders").unwrap();
    let mut batch = streams.batch();
    (0..1000).for_each(|_| batch.append(&stream, [7; 10], 1));
    streams.commit(&batch).unwrap();
    assert_eq!(stream.read(0, u64::MAX).unwrap().len(), 1000);
    // Each entry that is looked up takes 16 bytes.
    let before = allocated_in_total();
    assert_eq!(stream.read(500, 10).unwrap().len(), 1);
    let allocated = allocated_in_total() - before;
    assert!(allocated < 2000, "{allocated} bytes");
}

#[test]
fn creating_many_streams_takes_few_batches() {
    let _alone = ALONE.lock();
    let dir = tempfile::tempdir().unwrap();
    let streams = open(Meter::default().disk(dir.path()), Options::new());
    let existing = streams.stream("7").unwrap();
    let names: Vec<String> = (0..3000).map(|n| (n % 2000).to_string()).collect();
    let created = streams.create_all(&names).unwrap();
    assert!(created.iter().map(|stream| stream.name()).eq(&names));
    assert_eq!([created[7].id(), created[2007].id()], [existing.id(); 2]);
    assert_eq!(streams.all().len(), 2000);
    let batches = streams.log().wal().stats().batches;
    assert!(batches < 10, "{batches} batches");
}
