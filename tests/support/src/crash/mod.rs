//! The crash-state sweep, which crashes a workload on a simulated disk in every possible way.
//!
//! A test case is plain data, so it can be replayed and minimised. It is a sequence of runs, each
//! with its operations, its end (a power failure at a call, or a failing call), and the machine's
//! state afterwards.
//!
//! ```text
//!  run 1: open, check, operations ... call c |power off| fates of what was not synced
//!  run 2: open (recovery) .. call r          |power off| fates            <- a crash in recovery
//!  run 3: open, check, operations ...        |killed|                     <- written on, where stale tails lie
//!  at last: open, check
//! ```
//!
//! One run yields a crash state for each of its calls, because the disk records its state before
//! every call.

pub mod checkpoints;
pub mod controls;
pub mod core;
pub mod minimise;
#[cfg(feature = "raft")]
pub mod raft;
pub mod run;
pub mod standby;
pub mod sweep;

use std::fmt;
use std::sync::Arc;

use seawall::Wal;
use seawall::io::Disk;
use seawall::io::sim::{Fate, Fault, FaultPlan, SimDisk, Trigger};

use crate::common::{evidence, skip_sync};

/// A workload under test, with the oracle that tracks its acknowledged state.
pub trait Subject: Sync {
    /// An open log.
    type Log;
    /// Tracks which operations were submitted and which were acknowledged.
    type Oracle: Clone + Default + Send;

    /// Opens the log, or returns why not.
    fn open(&self, disk: Arc<dyn Disk>) -> Result<Self::Log, NotOpened>;

    /// The underlying `Wal`.
    fn wal<'a>(&self, log: &'a Self::Log) -> &'a Wal;

    /// Performs the step derived from `seed`.
    fn step(&self, log: &Self::Log, oracle: &mut Self::Oracle, seed: u64) -> Result<Step, Wrong>;

    /// Checks the contents of a reopened log. From then on they count as acknowledged.
    fn check(&self, log: &Self::Log, oracle: &mut Self::Oracle) -> Result<(), Wrong>;

    /// The oracle for a crash in the middle of the step from `before` to `after`.
    fn during(&self, before: &Self::Oracle, after: &Self::Oracle) -> Self::Oracle;

    /// A hash of the oracle's state, for deduplication.
    fn key(&self, oracle: &Self::Oracle) -> u64;
}

/// Why a log could not be opened.
#[derive(Debug)]
pub struct NotOpened {
    /// Whether the cause was an I/O error, as opposed to the engine rejecting the files.
    pub io: bool,
    pub why: String,
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The step was acknowledged.
    Done,
    /// The step failed without any effect.
    Refused,
    /// The step may or may not have taken effect. The handle must not acknowledge anything further.
    InDoubt,
}

/// The kinds of violation, which are also the columns of the summary. W1 to W7 are guarantees in
/// `docs/reference/guarantees.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// W1: something acknowledged is missing.
    Lost,
    /// W2: a batch is only partly present.
    Half,
    /// W3: a record was never submitted, or is at the wrong LSN.
    Phantom,
    /// W4: the open failed although the log had only a torn tail.
    Refused,
    /// W4: recovery truncated data that evidence on the disk proves durable.
    TruncatedDurable,
    /// W6: a write was acknowledged after a failed write or sync had poisoned the log.
    AckAfterFailure,
    /// W7: a panic.
    Panic,
}

impl Kind {
    pub const ALL: [(Kind, &'static str); 7] = [
        (Kind::Lost, "acknowledged lost"),
        (Kind::Half, "half batches"),
        (Kind::Phantom, "phantoms"),
        (Kind::Refused, "refused though merely torn"),
        (Kind::TruncatedDurable, "cut though proven"),
        (Kind::AckAfterFailure, "acknowledged after a failure"),
        (Kind::Panic, "panics"),
    ];
}

/// A violated guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrong {
    pub kind: Kind,
    pub what: String,
}

impl Wrong {
    pub fn new(kind: Kind, what: impl fmt::Display) -> Self {
        Wrong { kind, what: what.to_string() }
    }
}

/// How a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The power goes off at this call.
    PowerOff(u64),
    /// This call fails, and the run continues to its last operation.
    Fault(u64, Fault),
    /// After the last operation, before the log is closed.
    After,
}

/// The state found after a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A power failure, with the outcome of each unsynced write. Writes not listed are lost.
    Crashed(Vec<Fate>),
    /// Only the process is gone; the cache is unchanged.
    Killed,
    /// The process is killed, and the OS has evicted the clean pages from its cache.
    Evicted,
}

impl Found {
    pub fn of(&self, disk: &SimDisk) -> SimDisk {
        match self {
            Found::Crashed(fates) => disk.crash_as(fates),
            Found::Killed => disk.kill(),
            Found::Evicted => {
                let disk = disk.kill();
                disk.evict();
                disk
            }
        }
    }
}

/// One lifetime of a process that uses the log: its operations, its end, and the state it leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The seed of each operation.
    pub steps: Vec<u64>,
    pub end: End,
    pub found: Found,
}

/// The recorded state of a run at each of its calls.
#[derive(Debug)]
pub struct RunRecord<O> {
    pub disk: SimDisk,
    /// For the open and then each step: the number of disk calls made by its end, and the oracle
    /// for a crash during it.
    parts: Vec<(u64, O)>,
    /// The oracle at the end of the run.
    pub oracle: O,
    /// The disk calls in `opened_at..checked_at` belong to the check of the log's contents.
    pub opened_at: u64,
    pub checked_at: u64,
}

impl<O: Clone> RunRecord<O> {
    /// The oracle for a power failure at `call`.
    pub fn oracle_at(&self, call: u64) -> O {
        self.parts.iter().find(|(until, _)| call < *until).map_or(&self.oracle, |(_, o)| o).clone()
    }

    /// The disk and the oracle as they are if the run ends with `end`.
    pub fn ended(&self, end: End) -> (SimDisk, O) {
        match end {
            End::PowerOff(call) => match self.disk.before(call) {
                Some(disk) => (disk, self.oracle_at(call)),
                None => (self.disk.clone(), self.oracle.clone()),
            },
            End::Fault(..) | End::After => (self.disk.clone(), self.oracle.clone()),
        }
    }
}

/// A log that was opened and checked, and can run further steps.
pub struct Alive<'a, S: Subject> {
    subject: &'a S,
    /// `None` if an injected fault prevented the opening.
    pub log: Option<S::Log>,
    pub recorded: RunRecord<S::Oracle>,
}

impl<'a, S: Subject> Alive<'a, S> {
    /// Opens the log on `disk` and checks its contents.
    pub fn begin(
        subject: &'a S,
        disk: &SimDisk,
        oracle: S::Oracle,
        fault: Option<(u64, Fault)>,
    ) -> Result<Self, Wrong> {
        let before = disk.kill();
        disk.plan(match fault {
            Some((call, fault)) => FaultPlan::none().with(Trigger::At(call), fault),
            None => FaultPlan::none(),
        });
        disk.keep_history();
        let opened = subject.open(skip_sync::disk(disk));
        let opened_at = disk.calls();
        let mut recorded = RunRecord {
            disk: disk.clone(),
            parts: vec![(opened_at, oracle.clone())],
            oracle,
            opened_at,
            checked_at: opened_at,
        };
        let log = match opened {
            Ok(log) => log,
            Err(e) if e.io && fault.is_some_and(|(call, _)| call < opened_at) => {
                return Ok(Alive { subject, log: None, recorded });
            }
            Err(e) => return Err(Wrong::new(Kind::Refused, e.why)),
        };
        check_cuts(subject.wal(&log), &before)?;
        subject.check(&log, &mut recorded.oracle)?;
        recorded.checked_at = disk.calls();
        Ok(Alive { subject, log: Some(log), recorded })
    }

    /// Takes steps until the power fails.
    pub fn run_steps(&mut self, steps: &[u64], end: End) -> Result<(), Wrong> {
        let Some(log) = &self.log else { return Ok(()) };
        for seed in steps {
            if matches!(end, End::PowerOff(call) if call < self.recorded.disk.calls()) {
                break;
            }
            let mut after = self.recorded.oracle.clone();
            self.subject.step(log, &mut after, *seed)?;
            let during = self.subject.during(&self.recorded.oracle, &after);
            self.recorded.parts.push((self.recorded.disk.calls(), during));
            self.recorded.oracle = after;
        }
        Ok(())
    }
}

/// Checks that recovery truncated nothing that the disk proves durable.
fn check_cuts(wal: &Wal, before: &SimDisk) -> Result<(), Wrong> {
    let Some(cut) = wal.recovery().cut.iter().min_by_key(|c| c.lsns.start) else { return Ok(()) };
    let files =
        before.files().into_iter().filter_map(|n| before.contents(&n).map(|bytes| (n, bytes))).collect();
    let proven = evidence::proven(&files);
    if cut.lsns.start < proven {
        return Err(Wrong::new(Kind::TruncatedDurable, format!("{cut}; the disk proves {proven}")));
    }
    Ok(())
}

/// A sequence of runs that leads to a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    pub runs: Vec<Run>,
}

/// Repeats a case; returns the error if it still occurs.
pub fn replay<S: Subject>(subject: &S, case: &Case) -> Option<Wrong> {
    replay_with(subject, case, |_, _| {})
}

/// Like [`replay`], but shows each run and its final disk state to a callback.
pub fn replay_with<S: Subject>(
    subject: &S,
    case: &Case,
    mut show: impl FnMut(&Run, &SimDisk),
) -> Option<Wrong> {
    let mut disk = SimDisk::new();
    let mut oracle = S::Oracle::default();
    for run in &case.runs {
        let fault = match run.end {
            End::Fault(call, fault) => Some((call, fault)),
            _ => None,
        };
        let mut alive = match Alive::begin(subject, &disk, oracle, fault) {
            Ok(alive) => alive,
            Err(wrong) => {
                show(run, &disk);
                return Some(wrong);
            }
        };
        let gone_on = alive.run_steps(&run.steps, run.end);
        show(run, &alive.recorded.disk);
        if let Err(wrong) = gone_on {
            return Some(wrong);
        }
        let (left, known) = alive.recorded.ended(run.end);
        disk = run.found.of(&left);
        oracle = known;
    }
    Alive::begin(subject, &disk, oracle, None).err()
}
