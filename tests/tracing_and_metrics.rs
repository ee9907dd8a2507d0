//! With the features `metrics` and `tracing`, a log reports its work through those facades, under
//! the documented names.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, SharedString, Unit,
};
use parking_lot::Mutex;
use seawall::groups::{GroupOptions, LargestGroups};
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall::{Options, Wal};
use seawall_test_support::gated_disk::{DEADLINE, HangingDisk};

/// `tracing` caches interest at a span's first use, so a concurrent test without a subscriber could
/// disable the span.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// A single thread does everything, so that a recorder and a subscriber of this thread see all of
/// it.
fn open(disk: &SimDisk) -> Wal {
    let options = Options::new().segment_size(64 << 10).slow_sync(Duration::ZERO).threads(false);
    options.open_on(Arc::new(disk.clone())).unwrap()
}

fn run_workload(wal: &Wal) {
    for n in 0..100u8 {
        let lsn = wal.append(vec![n; 3000]).unwrap();
        if n % 10 == 9 {
            wal.release(lsn).unwrap();
        }
    }
}

#[derive(Default)]
struct Sum {
    sum: AtomicU64,
    count: AtomicU64,
}

impl CounterFn for Sum {
    fn increment(&self, value: u64) {
        self.sum.fetch_add(value, Ordering::Relaxed);
    }
    fn absolute(&self, _: u64) {
        panic!("counters here are raised only");
    }
}

/// Whole numbers only.
impl GaugeFn for Sum {
    fn increment(&self, _: f64) {
        panic!("gauges here are set only");
    }
    fn decrement(&self, _: f64) {
        panic!("gauges here are set only");
    }
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    fn set(&self, value: f64) {
        self.sum.store(value as u64, Ordering::Relaxed);
        self.count.fetch_add(1, Ordering::Relaxed);
    }
}

impl HistogramFn for Sum {
    fn record(&self, _: f64) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct TestRecorder(Mutex<BTreeMap<String, Arc<Sum>>>);

impl TestRecorder {
    fn entry(&self, key: &Key) -> Arc<Sum> {
        Arc::clone(self.0.lock().entry(key.name().to_owned()).or_default())
    }
    fn sum(&self, name: &str) -> u64 {
        self.0.lock().get(name).map_or(0, |entry| entry.sum.load(Ordering::Relaxed))
    }
    fn count(&self, name: &str) -> u64 {
        self.0.lock().get(name).map_or(0, |entry| entry.count.load(Ordering::Relaxed))
    }
}

/// A recorder for the whole process must be owned.
struct SharedRecorder(Arc<TestRecorder>);

impl metrics::Recorder for SharedRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.0.register_counter(key, metadata)
    }
    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.0.register_gauge(key, metadata)
    }
    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.0.register_histogram(key, metadata)
    }
}

impl metrics::Recorder for TestRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.entry(key))
    }
    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let name =
            key.labels().fold(key.name().to_owned(), |name, label| format!("{name} of {}", label.value()));
        Gauge::from_arc(Arc::clone(self.0.lock().entry(name).or_default()))
    }
    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.entry(key))
    }
}

#[test]
fn metrics_match_documented_names_and_stats() {
    let _alone = ONE_AT_A_TIME.lock();
    let recorder = TestRecorder::default();
    let disk = SimDisk::new();
    let stats = metrics::with_local_recorder(&recorder, || {
        let wal = open(&disk);
        run_workload(&wal);
        wal.close().unwrap();
        wal.stats()
    });
    let counters = [
        ("records", stats.records),
        ("batches", stats.batches),
        ("batch_bytes", stats.batch_bytes),
        ("blocks", stats.blocks),
        ("markers", stats.markers),
        ("written_bytes", stats.written_bytes),
        ("syncs", stats.syncs),
        ("slow_syncs", stats.slow_syncs),
        ("rotations", stats.rotations),
        ("segment_waits", stats.segment_waits),
        ("segments_prepared", stats.segments_prepared),
        ("segments_recycled", stats.segments_recycled),
        ("segments_released", stats.segments_released),
        ("segments_sealed", stats.segments_sealed),
    ];
    for (name, value) in counters {
        assert!(value > 0, "{name}");
        assert_eq!(recorder.sum(&format!("seawall_{name}_total")), value, "{name}");
    }
    for name in ["block_bytes", "block_records", "commit_seconds"] {
        assert_eq!(recorder.count(&format!("seawall_{name}")), stats.blocks, "{name}");
    }
    for name in ["write_seconds", "sync_seconds"] {
        assert_eq!(recorder.count(&format!("seawall_{name}")), stats.syncs, "{name}");
    }
}

#[test]
fn largest_groups_get_own_gauges() {
    let _alone = ONE_AT_A_TIME.lock();
    let recorder = TestRecorder::default();
    let log = GroupOptions::new().open_on(Arc::new(SimDisk::new())).unwrap();
    let grow = |id: u64, bytes: usize| {
        let group = log.group(id).unwrap();
        group.append(&[vec![1; bytes]]).unwrap().1.wait().unwrap();
    };
    for id in 1..=4 {
        log.create_group(id, None).unwrap();
        grow(id, 1000 * usize::try_from(id).unwrap());
    }
    let mut largest = LargestGroups::new(2);
    let mut export = || {
        let space = log.space().unwrap();
        metrics::with_local_recorder(&recorder, || largest.export(&space, |id| format!("orders/{id}")));
        space.groups
    };
    let bytes = |group: u64| recorder.sum(&format!("seawall_group_live_bytes of orders/{group}"));
    let others = || recorder.sum("seawall_other_groups_live_bytes");

    let groups = export();
    assert_eq!((bytes(4), bytes(3)), (groups[0].live_bytes, groups[1].live_bytes));
    assert_eq!(others(), groups[2].live_bytes + groups[3].live_bytes);
    assert_eq!(recorder.sum("seawall_group_segments of orders/4"), 1);

    grow(1, 9000);
    let groups = export();
    assert_eq!((groups[0].group, bytes(1), bytes(4)), (1, groups[0].live_bytes, groups[1].live_bytes));
    assert_eq!(bytes(3), 0, "it is among the others");
    let exported = || recorder.count("seawall_group_live_bytes of orders/3");
    let before = exported();
    export();
    assert_eq!(exported(), before, "an exporter can forget it");
    assert_eq!(recorder.count("seawall_group_live_bytes of orders/2"), 0);
}

/// Reported by a thread of the log, so both facades are installed for the whole process here.
#[test]
fn stall_is_reported_to_metrics_and_tracing() {
    let _alone = ONE_AT_A_TIME.lock();
    let recorder = Arc::new(TestRecorder::default());
    let written = Written::default();
    metrics::set_global_recorder(SharedRecorder(Arc::clone(&recorder))).ok().unwrap();
    tracing::subscriber::set_global_default(written.clone()).unwrap();

    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    // High enough that only the gate causes a stall, even on a busy machine.
    let options = Options::new().segment_size(64 << 10).slow_sync(Duration::from_secs(2));
    let wal = options.open_on(disk).unwrap();
    wal.append(b"in time").unwrap();
    assert!(!written.text().contains("hang"), "{}", written.text());
    let reported = |counter: &str, event: &str| recorder.sum(counter) > 0 && written.text().contains(event);
    let until = |what: &str, done: &dyn Fn() -> bool| {
        let begun = Instant::now();
        let in_time = || begun.elapsed() < DEADLINE;
        while in_time() && !done() {
            std::thread::sleep(Duration::from_millis(2));
        }
        if !in_time() {
            // Otherwise the log could not be closed.
            gate.open();
            panic!("timed out waiting until {what}, in\n{}", written.text());
        }
    };
    // Stall only segment syncs. A stalled superblock sync would block the reporting thread.
    gate.close("fdatasync", ".seg");
    let ticket = wal.submit({
        let mut batch = seawall::Batch::new();
        batch.push(b"hangs");
        batch
    });
    until("it is reported", &|| reported("seawall_stalls_total", "WARN a disk call hangs"));
    let before = written.text();
    assert!(recorder.sum("seawall_stalls_ended_total") == 0 && !before.contains("has returned"), "{before}");
    gate.open();
    ticket.unwrap().wait().unwrap();
    until("it is reported", &|| {
        reported("seawall_stalls_ended_total", "WARN a hanging disk call has returned")
    });
    wal.close().unwrap();
    let stats = wal.stats();
    assert_eq!(recorder.sum("seawall_stalls_total"), stats.stalls);
    assert_eq!(recorder.sum("seawall_stalls_ended_total"), stats.stalls_ended);
}

/// Writes spans as `(name`, `)` and events as `level message`.
#[derive(Clone, Default)]
struct Written(Arc<Mutex<(u64, String)>>);

impl Written {
    fn text(&self) -> String {
        self.0.lock().1.clone()
    }
}

impl tracing::Subscriber for Written {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target().starts_with("seawall")
    }
    fn new_span(&self, span: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        let mut written = self.0.lock();
        written.0 += 1;
        writeln!(written.1, "new {}", span.metadata().name()).unwrap();
        tracing::span::Id::from_u64(written.0)
    }
    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}
    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}
    fn event(&self, event: &tracing::Event<'_>) {
        struct Message(String);
        impl tracing::field::Visit for Message {
            fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
                if field.name() == "message" {
                    self.0 = format!("{value:?}");
                }
            }
        }
        let mut message = Message(String::new());
        event.record(&mut message);
        writeln!(self.0.lock().1, "{} {}", event.metadata().level(), message.0).unwrap();
    }
    fn enter(&self, _: &tracing::span::Id) {
        self.0.lock().1.push_str("( ");
    }
    fn exit(&self, _: &tracing::span::Id) {
        self.0.lock().1.push_str(") ");
    }
}

#[test]
fn documented_spans_and_events() {
    let _alone = ONE_AT_A_TIME.lock();
    let written = Written::default();
    let disk = SimDisk::new();
    tracing::subscriber::with_default(written.clone(), || {
        let wal = open(&disk);
        run_workload(&wal);
        disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Sync(SyncFailure::KeepsDirty)));
        wal.append(vec![0; 9000]).unwrap_err();
        drop(wal.close());
        drop(wal);
        let torn = (0..50).any(|seed| {
            let wal = open(&disk.crash(CrashStyle::Chaos(seed)));
            !wal.recovery().cut.is_empty()
        });
        assert!(torn);
    });
    let text = written.text();
    for span in ["open", "recovery", "rotation", "prepare", "seal", "release", "close"] {
        assert!(text.contains(&format!("new {span}\n")), "no span {span} in\n{text}");
    }
    let events = [
        "INFO log opened",
        "INFO log closed",
        "WARN slow fdatasync",
        "WARN torn tail truncated",
        "ERROR the log is poisoned",
        "DEBUG segment started",
        "DEBUG segments released",
    ];
    for event in events {
        assert!(text.contains(event), "no event {event} in\n{text}");
    }
    assert_eq!(text.matches("( ").count(), text.matches(") ").count());
}
