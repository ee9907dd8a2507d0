//! How the cost of creating, finding and trimming streams depends on their number.
//!
//! `cargo bench -p seawall-benches --bench streams -- --streams 100000`

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use seawall::groups::GroupOptions;
use seawall::streams::{Keep, Streams};
use seawall::{Flush, Options};
use seawall_test_support::bench_helpers::argument;

const SAMPLES: u32 = 64;
const THREADS: u32 = 16;
const HOUR: Duration = Duration::from_hours(1);

fn main() {
    let most: u64 = argument("--streams", 100_000);
    for count in [most / 100, most / 10, most].into_iter().filter(|count| *count > 0) {
        println!("{count} streams");
        run(count);
    }
}

fn run(count: u64) {
    let dir = tempfile::tempdir().unwrap();
    let hours = Arc::new(AtomicU64::new(0));
    let ahead = Arc::clone(&hours);
    let clock = move || SystemTime::now() + Duration::from_secs(3600 * ahead.load(Ordering::Relaxed));
    let streams =
        Streams::of(GroupOptions::new().wal(Options::new().clock(clock)).open(dir.path()).unwrap()).unwrap();
    let measure = |what: &str, calls: u32, work: &dyn Fn()| {
        let syncs = streams.log().wal().stats().syncs;
        let start = Instant::now();
        work();
        let time = start.elapsed() / calls;
        let syncs = streams.log().wal().stats().syncs - syncs;
        println!("  {what:<34} {time:>10.2?} {:>8.2} syncs", syncs as f64 / f64::from(calls));
    };
    for stream in streams.create_all((0..count).map(|n| format!("topic/{n}"))).unwrap() {
        drop(stream.submit([7; 100], 1, Flush::WithNext).unwrap());
    }
    streams.log().wal().commit(seawall::Batch::new()).unwrap();

    let create =
        |thread: u32| (0..SAMPLES).for_each(|n| drop(streams.stream(&format!("new/{thread}/{n}")).unwrap()));
    measure("create one", SAMPLES, &|| create(0));
    measure("create one, 16 threads", SAMPLES * THREADS, &|| {
        std::thread::scope(|scope| {
            (1..=THREADS).for_each(|thread| drop(scope.spawn(move || create(thread))))
        });
    });
    let names: Vec<String> = (0..100_000).map(|n| format!("topic/{}", n * 7919 % count)).collect();
    measure("find one", 100_000, &|| names.iter().for_each(|name| assert!(streams.find(name).is_some())));

    let trim = || streams.trim(|_| Keep::all().for_at_most(HOUR).about(1 << 30)).unwrap().records;
    measure("trim all, dropping nothing", 1, &|| assert_eq!(trim(), 0));
    hours.store(2, Ordering::Relaxed);
    measure("trim all, dropping everything", 1, &|| assert_eq!(trim(), count));
}
