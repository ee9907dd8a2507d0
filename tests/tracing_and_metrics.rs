//! With the features `metrics` and `tracing`, a log reports its work through those facades, under
//! the documented names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, SharedString, Unit,
};
use parking_lot::Mutex;
use seawall::groups::{GroupOptions, LargestGroups, Position};
use seawall::io::Disk as _;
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
    /// A gauge's name includes its labels, except for the directory of a simulated disk.
    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let labels = key.labels().filter(|label| label.value() != SimDisk::new().path().to_str().unwrap());
        let name = labels.fold(key.name().to_owned(), |name, label| format!("{name} of {}", label.value()));
        Gauge::from_arc(Arc::<Sum>::clone(self.0.lock().entry(name).or_default()))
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

/// The gauges that the log's alert rules name.
fn gauges_of_alerts() -> BTreeSet<&'static str> {
    let rules = include_str!("../examples/metrics/alerts.yml");
    let words = rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let is_of_log = |word: &&str| word.starts_with("seawall_") && !word.starts_with("seawall_replica_");
    let is_gauge = |word: &&str| !word.ends_with("_total") && !word.starts_with("seawall_sync_seconds");
    words.filter(is_of_log).filter(is_gauge).collect()
}

fn recorded(set_gauges: impl FnOnce()) -> TestRecorder {
    let recorder = TestRecorder::default();
    metrics::with_local_recorder(&recorder, set_gauges);
    recorder
}

#[test]
fn one_call_sets_every_gauge_that_an_alert_needs() {
    let _alone = ONE_AT_A_TIME.lock();
    assert_eq!(gauges_of_alerts().len(), 10);
    let unset = |recorder: TestRecorder, suffix: &str| -> Vec<&str> {
        gauges_of_alerts()
            .into_iter()
            .filter(|name| recorder.count(&format!("{name}{suffix}")) != 1)
            .collect()
    };
    let wal = open(&SimDisk::new());
    assert_eq!(unset(recorded(|| wal.set_gauges(&[])), ""), ["seawall_live_bytes"]);
    let groups = GroupOptions::new().open_on(Arc::new(SimDisk::new())).unwrap();
    assert_eq!(unset(recorded(|| groups.set_gauges(&[("log", "orders")])), " of orders"), [""; 0]);
    #[cfg(feature = "raft")]
    {
        let raft =
            seawall::raft::RaftOptions::new().first_start(true).open_on(Arc::new(SimDisk::new())).unwrap();
        assert_eq!(unset(recorded(|| raft.set_gauges(&[])), ""), [""; 0]);
    }
}

#[test]
fn two_logs_without_labels_keep_their_own_gauges() {
    let _alone = ONE_AT_A_TIME.lock();
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let wal = Options::new().open(dirs[0].path()).unwrap();
    let groups = GroupOptions::new().open(dirs[1].path()).unwrap();
    let recorder = recorded(|| {
        wal.set_gauges(&[]);
        groups.set_gauges(&[]);
    });
    for dir in &dirs {
        assert_eq!(recorder.count(&format!("seawall_poisoned of {}", dir.path().display())), 1);
    }
}

#[test]
fn an_alert_covers_a_key_that_is_only_in_memory() {
    use seawall::encryption::{Encryption, KeyFile};

    const GAUGE: &str = "seawall_keys_only_in_memory";
    let _alone = ONE_AT_A_TIME.lock();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys");
    KeyFile::new(&path).create().unwrap();
    let keys = Encryption::from_key_file(&path).unwrap();
    let options = Options::new().segment_size(64 << 10).threads(false).encryption(keys.clone());
    let wal = options.open_on(Arc::new(SimDisk::new())).unwrap();
    wal.append(b"a secret").unwrap();
    assert_eq!(recorded(|| wal.set_gauges(&[])).sum(GAUGE), 0);

    std::fs::remove_file(&path).unwrap();
    KeyFile::new(&path).create().unwrap();
    keys.reload().unwrap();
    assert_eq!(recorded(|| wal.set_gauges(&[])).sum(GAUGE), 1);
    assert!(gauges_of_alerts().contains(GAUGE));
}

#[test]
fn gauges_follow_the_log_until_it_is_poisoned() {
    let _alone = ONE_AT_A_TIME.lock();
    let disk = SimDisk::new();
    let options = Options::new().segment_size(64 << 10).threads(false);
    let log = GroupOptions::new().wal(options).open_on(Arc::new(disk.clone())).unwrap();
    let group = log.create_group(1, None).unwrap();
    for _ in 0..100 {
        group.append(&[vec![1; 3000]]).unwrap().1.wait().unwrap();
    }
    let mut batch = log.batch();
    batch.put(1, b"of a group", &[1; 100]).unwrap();
    log.commit(batch).unwrap();
    let healthy = recorded(|| log.set_gauges(&[]));
    let stats = log.wal().stats();
    assert_eq!(healthy.sum("seawall_poisoned"), 0);
    assert_eq!(healthy.sum("seawall_segments"), stats.segments);
    assert_eq!(healthy.sum("seawall_disk_bytes"), stats.disk_bytes);
    assert_eq!(healthy.sum("seawall_live_bytes"), log.space().unwrap().live_bytes);

    disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Sync(SyncFailure::KeepsDirty)));
    group.append(&[b"lost"]).unwrap().1.wait().unwrap_err();
    assert_eq!(recorded(|| log.set_gauges(&[])).sum("seawall_poisoned"), 1);
}

/// `GroupLog::space` would block here: it reads the record headers of a partly purged log.
#[test]
fn gauges_are_set_while_the_disk_is_stalled() {
    let _alone = ONE_AT_A_TIME.lock();
    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let options = Options::new().segment_size(64 << 10).mmap(false).slow_sync(DEADLINE);
    let log = GroupOptions::new().wal(options).open_on(disk).unwrap();
    let group = log.create_group(1, None).unwrap();
    for _ in 0..100 {
        group.append(&[vec![1; 3000]]).unwrap().1.wait().unwrap();
    }
    let mut batch = log.batch();
    batch.purge(1, Position { index: 49, term: 0 }).unwrap();
    log.commit(batch).unwrap();

    gate.close("read", "");
    gate.also_close_all();
    let (sender, receiver) = std::sync::mpsc::channel();
    let stalled = std::thread::scope(|scope| {
        scope.spawn(|| group.append(&[b"stalled"]).unwrap().1.wait().unwrap());
        while log.wal().health().oldest_write.is_none_or(|age| age < Duration::from_secs(1)) {
            std::thread::sleep(Duration::from_millis(10));
        }
        scope.spawn(|| sender.send(recorded(|| log.set_gauges(&[]))));
        let stalled = receiver.recv_timeout(DEADLINE);
        gate.open();
        stalled.expect("the call waits for the disk")
    });
    assert!(stalled.sum("seawall_oldest_write_seconds") >= 1);
    let exact = log.space().unwrap().live_bytes;
    let estimate = stalled.sum("seawall_live_bytes");
    assert!(estimate.abs_diff(exact) < exact / 50, "{estimate} for {exact}");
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
