//! Runs the cases, and gives each the logs that it asks for.

use std::cell::{Cell, LazyCell, OnceCell, RefCell};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::io::{Disk, RealDisk};
use seawall_test_support::bench_helpers::argument;
use seawall_test_support::copy::copy_log;
use tempfile::TempDir;

use crate::baseline::{Baseline, Step};
use crate::logs::{BATCH, Interface, KINDS, Kind, Layer, Log};
use crate::probe::{Cost, Probe};
use crate::reasons::Reason;
use crate::report::{Measured, Outcome, Report};
use crate::{commands, offline, raft_drivers, reads, writes};

pub(crate) struct Case {
    pub(crate) name: &'static str,
    /// The case runs on the kinds whose names begin with one of these words.
    kinds: &'static str,
    run: fn(&Run<'_>) -> Outcome,
    /// Why the job may need more than three times its baseline.
    pub(crate) reasons: &'static [Reason],
}

/// An id that no case uses.
const SPARE_GROUP: u64 = 1 << 40;

pub(crate) const ALL: &str = "plain groups streams raft";
pub(crate) const GROUPED: &str = "groups streams raft";
pub(crate) const MANY: &str = "groups-many streams-many raft-many";

pub(crate) const fn case(name: &'static str, kinds: &'static str, run: fn(&Run<'_>) -> Outcome) -> Case {
    Case { name, kinds, run, reasons: &[] }
}

impl Case {
    pub(crate) const fn needs(mut self, reasons: &'static [Reason]) -> Case {
        self.reasons = reasons;
        self
    }

    fn measure(&self, run: &Run<'_>) -> Measured {
        let once = || {
            let outcome = (self.run)(run);
            run.job_time.set(Duration::from_micros(outcome.baseline.cpu_micros));
            let steps: Vec<Step> = self.reasons.iter().flat_map(|reason| (reason.steps)(run)).collect();
            let of_reasons = if steps.is_empty() { Cost::default() } else { run.baseline_of(&steps, || {}) };
            run.scratch.take();
            Measured { outcome, of_reasons }
        };
        let first = once();
        if first.is_within_limit() {
            return first;
        }
        // CPU times are noisy, so a case above the limit gets the median of three.
        let mut all = [first, once(), once()];
        all.sort_by(|a, b| a.ratio_with_reasons().total_cmp(&b.ratio_with_reasons()));
        all[1]
    }

    fn is_chosen(&self, kind: Kind, words: &[String]) -> bool {
        let title = format!("{} {}", self.name, kind.name);
        self.kinds.split(' ').any(|prefix| kind.name.starts_with(prefix))
            && words.iter().all(|word| title.contains(word))
    }
}

pub(crate) fn main() {
    if commands::launch_if_asked() {
        return;
    }
    let mut words = Vec::new();
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--bench" => {}
            "--records" | "--cli" => drop(args.next()),
            _ => words.push(arg),
        }
    }
    let records: u64 = argument("--records", 20_000);
    let probe = Probe::new();
    let baseline = Baseline::new(10 * records);
    let mut report = Report::begin(records, probe.counts_all_calls());
    let cases = [
        writes::CASES,
        reads::CASES,
        raft_drivers::CASES,
        #[cfg(peers)]
        crate::openraft_store::CASES,
        #[cfg(feature = "cluster")]
        crate::service::CASES,
        offline::CASES,
        commands::CASES,
    ];
    for kind in KINDS {
        let sizes = LazyCell::new(|| [records, 10 * records].map(|n| Run::new(kind, n, &probe, &baseline)));
        for case in cases.into_iter().flatten().filter(|case| case.is_chosen(kind, &words)) {
            report.add(case, kind, sizes.each_ref().map(|run| case.measure(run)));
        }
    }
    report.end();
}

/// A closed log of one kind and size.
pub(crate) struct Run<'a> {
    pub(crate) kind: Kind,
    pub(crate) records: u64,
    pub(crate) groups: u64,
    /// The used bytes of the log's segments.
    pub(crate) bytes: u64,
    pub(crate) segments: u64,
    /// The used bytes of the newest segment, which has no footer.
    pub(crate) newest_bytes: u64,
    /// The rest of the newest segment.
    pub(crate) unwritten_bytes: u64,
    /// The CPU time of the last case's baseline, for the steps of its reasons.
    pub(crate) job_time: Cell<Duration>,
    probe: &'a Probe,
    baseline: &'a Baseline,
    shared: OnceCell<Log>,
    root: TempDir,
    /// The directories of the running case.
    scratch: RefCell<Vec<TempDir>>,
}

impl<'a> Run<'a> {
    fn new(kind: Kind, records: u64, probe: &'a Probe, baseline: &'a Baseline) -> Run<'a> {
        let groups = match kind.layer {
            Layer::Plain => 0,
            _ if kind.has_many => records / 50,
            _ => 4,
        };
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("log");
        let log = Log::open(kind.layer, kind.options(), groups, &dir);
        log.create(1..groups + 1);
        log.write(0..records, BATCH, Interface::Blocking);
        log.close();
        let view = seawall::LogView::open(&dir).unwrap();
        let bytes = view.segments().iter().map(|segment| segment.used_bytes()).sum();
        let segments = view.segments().len() as u64;
        let newest = view.segments().last().unwrap();
        let newest_bytes = newest.used_bytes();
        let unwritten_bytes = newest.capacity().saturating_sub(newest_bytes);
        let (job_time, shared, scratch) = Default::default();
        Run {
            kind,
            records,
            groups,
            bytes,
            segments,
            newest_bytes,
            unwritten_bytes,
            job_time,
            probe,
            baseline,
            shared,
            root,
            scratch,
        }
    }

    /// The closed log, which no case may change.
    pub(crate) fn dir(&self) -> PathBuf {
        self.root.path().join("log")
    }

    /// A directory that lasts as long as the log, for what several cases need.
    pub(crate) fn beside(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// An empty directory that lasts until the case ends.
    pub(crate) fn empty_dir(&self) -> PathBuf {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_owned();
        self.scratch.borrow_mut().push(dir);
        path
    }

    /// A copy of the log that the case may change.
    pub(crate) fn copy(&self) -> PathBuf {
        let dir = self.empty_dir();
        copy_durably(&self.dir(), &dir);
        dir
    }

    pub(crate) fn open(&self, dir: &Path) -> Log {
        self.open_with(self.kind.options(), dir)
    }

    pub(crate) fn open_with(&self, options: Options, dir: &Path) -> Log {
        Log::open(self.kind.layer, options, self.groups, dir)
    }

    /// An open copy that has been written to, so that its next segment is already preallocated.
    pub(crate) fn open_copy(&self) -> Log {
        let log = self.open(&self.copy());
        match self.kind.layer {
            // A plain log waits for 64 KiB before it preallocates.
            Layer::Plain => log.write(0..400, BATCH, Interface::Blocking),
            _ => log.create(SPARE_GROUP..SPARE_GROUP + 1),
        }
        log
    }

    /// A new log with the groups, but without records.
    pub(crate) fn new_log(&self, options: Options) -> Log {
        let log = self.open_with(options, &self.empty_dir());
        log.create(1..self.groups + 1);
        log
    }

    /// An open copy of the log, which all cases share that only read.
    pub(crate) fn log(&self) -> &Log {
        self.shared.get_or_init(|| {
            copy_durably(&self.dir(), &self.beside("shared"));
            self.open(&self.beside("shared"))
        })
    }

    /// The number of calls in a case that repeats a call with a sync.
    pub(crate) fn repeats(&self) -> u64 {
        self.records / 1000
    }

    /// Measures `work` and the baseline of its job. The result is dropped afterwards.
    pub(crate) fn measure<T>(&self, job: &[Step], work: impl FnOnce() -> T) -> Outcome {
        Outcome { cost: self.cost_of(work).1, baseline: self.baseline_of(job, || {}) }
    }

    /// Like [`Run::measure`], for work on the shared log.
    pub(crate) fn measure_on<T>(&self, job: &[Step], work: impl FnOnce(&Log) -> T) -> Outcome {
        let log = self.log();
        self.measure(job, || work(log))
    }

    pub(crate) fn cost_of<T>(&self, work: impl FnOnce() -> T) -> (T, Cost) {
        self.probe.measure(work)
    }

    /// The cost of a job's steps and of `more`.
    pub(crate) fn baseline_of(&self, job: &[Step], more: impl FnOnce()) -> Cost {
        let dir = self.empty_dir();
        let work = || {
            job.iter().for_each(|step| self.baseline.run(*step, self.kind.encoding, &dir));
            more();
        };
        self.cost_of(work).1
    }
}

pub(crate) fn disk(dir: &Path) -> Arc<dyn Disk> {
    Arc::new(RealDisk::open_or_create(dir).unwrap())
}

/// Without the syncs, the case would pay for writing the copy back.
pub(crate) fn copy_durably(from: &Path, to: &Path) {
    copy_log(from, to);
    for file in std::fs::read_dir(to).unwrap() {
        File::open(file.unwrap().path()).unwrap().sync_all().unwrap();
    }
}
