//! The crash sweep's workload ([`Subject`]) for a log with a standby: two directories whose disks
//! stall, fail and fill up independently.
//!
//! Both directories are on one simulated machine, so a power failure hits both at the same instant,
//! and each keeps any subset of its unsynced writes.
//!
//! ```text
//!  calls of one disk   ok ok ok ok |hang ....... takes effect or not, late| all fail | ok ok ok ok
//! ```
//!
//! Some opens hit a failing disk. The log is then reopened with both disks healthy.

use std::io;
use std::sync::{Arc, Mutex};

use seawall::Wal;
use seawall::io::sim::Rng;
use seawall::io::{Disk, Failover, Pair};

use super::{NotOpened, Step, Subject, Wrong};
use crate::intercepted_disk::{InterceptedDisk, Interceptor, Op};

/// Runs a subject on a primary and a standby that both inject faults.
#[derive(Debug)]
pub struct OnTwoDisks<S>(pub S);

/// Combines this machine's two directories into one disk with a standby.
fn pair(disk: &dyn Disk) -> io::Result<(Arc<dyn Disk>, Arc<Health>)> {
    let [first, second] = [disk.subdir("first")?, disk.subdir("second")?];
    let mut names: Vec<String> = first.list()?.into_iter().chain(second.list()?).collect();
    names.sort();
    // Derive the faults from the disk's contents, so that a run can be replayed.
    let seed = names.iter().flat_map(|n| n.bytes()).fold(7, |sum, b| Rng::new(sum ^ u64::from(b)).draw());
    let health = Arc::new(Health {
        phase: Mutex::new(Phase::Opening),
        disks: [0, 1].map(|n| FaultyDisk::of(seed ^ n)),
    });
    let [first, second] = [(first, 0), (second, 1)].map(|(disk, which)| {
        InterceptedDisk::wrap(disk, FaultInjector { which, health: Arc::clone(&health) }) as Arc<dyn Disk>
    });
    Ok((Arc::new(Pair::new(first, second, Failover::NEVER)), health))
}

/// The fault state of the two disks.
#[derive(Debug)]
pub struct Health {
    phase: Mutex<Phase>,
    disks: [Mutex<FaultyDisk>; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// During an open, a stalled call is awaited, because the open cannot proceed without it.
    Opening,
    /// The log is being reopened, with both disks healthy.
    OpeningAgain,
    Open,
}

#[derive(Debug)]
struct FaultyDisk {
    rng: Rng,
    /// The number of calls until the current fault, or the current healthy period, ends.
    left: u64,
    fault_kind: Option<DiskFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskFault {
    Hangs,
    Fails,
    IsFull,
}

/// The outcome of a call.
enum Fate {
    Made,
    /// The call takes effect, but the caller sees an error.
    Late(io::Error),
    Refused(io::Error),
}

impl FaultyDisk {
    fn of(seed: u64) -> Mutex<Self> {
        let mut rng = Rng::new(seed);
        let left = rng.below(120);
        Mutex::new(FaultyDisk { rng, left, fault_kind: None })
    }

    fn next(&mut self) -> Fate {
        let begins = self.left == 0;
        if begins {
            self.fault_kind = match self.fault_kind {
                Some(_) => None,
                None => Some(
                    [DiskFault::Hangs, DiskFault::Hangs, DiskFault::Fails, DiskFault::IsFull]
                        [usize::try_from(self.rng.below(4)).unwrap()],
                ),
            };
            self.left = 1 + self.rng.below(if self.fault_kind.is_some() { 30 } else { 150 });
        }
        self.left -= 1;
        let error = match self.fault_kind {
            None => return Fate::Made,
            Some(DiskFault::Hangs) => io::ErrorKind::TimedOut.into(),
            Some(DiskFault::Fails) => io::Error::from_raw_os_error(5),
            Some(DiskFault::IsFull) => io::ErrorKind::StorageFull.into(),
        };
        if begins && self.rng.below(2) == 0 { Fate::Late(error) } else { Fate::Refused(error) }
    }
}

impl Health {
    fn begin(&self, phase: Phase) {
        *self.phase.lock().unwrap() = phase;
    }

    fn call<T>(&self, which: usize, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let phase = *self.phase.lock().unwrap();
        if phase == Phase::OpeningAgain {
            return call();
        }
        let fate = self.disks[which].lock().unwrap().next();
        match fate {
            Fate::Made => call(),
            Fate::Late(error) | Fate::Refused(error)
                if phase == Phase::Opening && error.kind() == io::ErrorKind::TimedOut =>
            {
                call()
            }
            Fate::Late(error) => call().and(Err(error)),
            Fate::Refused(error) => Err(error),
        }
    }
}

/// Injects the faults of one of the two disks.
#[derive(Clone)]
struct FaultInjector {
    which: usize,
    health: Arc<Health>,
}

impl Interceptor for FaultInjector {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match op {
            Op::Create
            | Op::Rename { .. }
            | Op::Remove
            | Op::SyncDirectory
            | Op::Write
            | Op::SyncData
            | Op::SyncAll
            | Op::SetLen
            | Op::Allocate => self.health.call(self.which, call),
            _ => call(),
        }
    }

    fn for_subdirectory(&self) -> Option<Self> {
        None
    }
}

impl<S: Subject> Subject for OnTwoDisks<S> {
    type Log = S::Log;
    type Oracle = S::Oracle;

    fn open(&self, disk: Arc<dyn Disk>) -> Result<S::Log, NotOpened> {
        let two = || pair(&*disk).map_err(|e| NotOpened { io: true, why: e.to_string() });
        let (both, health) = two()?;
        match self.0.open(both) {
            Ok(log) => {
                health.begin(Phase::Open);
                return Ok(log);
            }
            Err(refused) if !refused.io => return Err(refused),
            Err(_) => {}
        }
        // Start from scratch, as a new process would.
        let (both, health) = two()?;
        health.begin(Phase::OpeningAgain);
        let log = self.0.open(both)?;
        health.begin(Phase::Open);
        Ok(log)
    }
    fn wal<'a>(&self, log: &'a S::Log) -> &'a Wal {
        self.0.wal(log)
    }
    fn step(&self, log: &S::Log, oracle: &mut S::Oracle, seed: u64) -> Result<Step, Wrong> {
        self.0.step(log, oracle, seed)
    }
    fn check(&self, log: &S::Log, oracle: &mut S::Oracle) -> Result<(), Wrong> {
        self.0.check(log, oracle)
    }
    fn during(&self, before: &S::Oracle, after: &S::Oracle) -> S::Oracle {
        self.0.during(before, after)
    }
    fn key(&self, oracle: &S::Oracle) -> u64 {
        self.0.key(oracle)
    }
}
