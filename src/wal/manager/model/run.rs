//! One execution of a scenario: a whole log on a simulated machine, and the checks that follow it.

use std::sync::{Arc, Mutex};

use shuttle::rand::{Rng as _, thread_rng};

use super::disk::{Environment, Outage, Scheduled};
use crate::error::Result;
use crate::format::segment::parse_file_name;
use crate::io::sim::{CrashStyle, SimDisk};
use crate::io::{Disk, Failover, Pair, Side};
use crate::{Lsn, Options, Stats, Wal};

/// A record of this size takes one aligned block, and a segment holds three such blocks.
const RECORD: usize = 2400;

/// The record that is filled with `byte`. One in six needs an oversized segment.
fn record(byte: u8) -> Vec<u8> {
    vec![byte; if byte % 6 == 1 { 6 * RECORD } else { RECORD }]
}

/// The number of randomly chosen crash points that are checked after each execution.
const CRASH_POINTS: usize = 3;

fn options() -> Options {
    Options::new().segment_size(20 << 10).mmap(false).spare_segments(1)
}

/// The log's directories on `machine`, each wrapped by `wrap`.
fn directories(
    machine: &SimDisk,
    failover: Option<Failover>,
    wrap: impl Fn(Arc<dyn Disk>, Side) -> Arc<dyn Disk>,
) -> Arc<dyn Disk> {
    let primary = wrap(machine.subdir("primary").unwrap(), Side::Primary);
    let Some(failover) = failover else { return primary };
    Arc::new(Pair::new(primary, wrap(machine.subdir("standby").unwrap(), Side::Standby), failover))
}

/// An open log, and the history of its acknowledged appends and its releases.
pub(super) struct Run {
    wal: Wal,
    machine: SimDisk,
    /// `None` if the log has no standby.
    failover: Option<Failover>,
    environment: Arc<Environment>,
    /// Whether both disks may fail, so that operations may fail too.
    may_fail: bool,
    /// This lock is never held at a scheduling point.
    promises: Mutex<Promises>,
}

/// Acknowledgements and releases, each with the number of disk calls that the machine had seen by
/// then.
#[derive(Clone, Default)]
struct Promises {
    /// The LSN and fill byte of each acknowledged record.
    acknowledged: Vec<(u64, Lsn, u8)>,
    /// The LSN of each release, noted before it begins.
    released: Vec<(u64, Lsn)>,
}

impl Run {
    pub(super) fn open(failover: Option<Failover>, outage: Option<Outage>) -> Self {
        let machine = SimDisk::new();
        let environment = Arc::new(Environment::default());
        let disk = directories(&machine, failover, |disk, side| Scheduled::new(disk, side, &environment));
        let wal = options().open_on(disk).unwrap();
        machine.keep_history();
        environment.set_outage(outage);
        let may_fail = outage.is_some_and(|outage| outage.standby_failure_rate > 0.0);
        Run { wal, machine, failover, environment, may_fail, promises: Mutex::default() }
    }

    /// Appends a record filled with `byte`. Returns its LSN if it was acknowledged.
    pub(super) fn append(&self, byte: u8) -> Option<Lsn> {
        let lsn = self.check_result("append", self.wal.append(record(byte)))?;
        self.promises.lock().unwrap().acknowledged.push((self.machine.calls(), lsn, byte));
        Some(lsn)
    }

    /// Releases everything below `lsn`.
    pub(super) fn release(&self, lsn: Lsn) {
        self.promises.lock().unwrap().released.push((self.machine.calls(), lsn));
        self.check_result("release", self.wal.release(lsn));
    }

    /// Asserts that the operation succeeded, unless the scenario lets both disks fail.
    fn check_result<T>(&self, operation: &str, result: Result<T>) -> Option<T> {
        result.inspect_err(|e| assert!(self.may_fail, "{operation} failed: {e}\n{}", self.trace())).ok()
    }

    pub(super) fn stats(&self) -> Stats {
        self.wal.stats()
    }

    pub(super) fn has_prepared_concurrently(&self) -> bool {
        self.environment.has_overlapped()
    }

    /// Checks the open log, closes it, and checks recovery from its final and some earlier states.
    pub(super) fn close_and_check(&self) {
        self.environment.set_outage(None);
        self.check_records(&self.wal, u64::MAX, "before the close");
        self.check_result("close", self.wal.close());
        let ids: Vec<_> = self.wal.segments().iter().map(|segment| segment.id).collect();
        assert!(ids.is_sorted_by(|a, b| a < b), "segment ids do not increase: {ids:?}");
        self.check_recovery(&self.machine, u64::MAX, CrashStyle::LoseAll);
        let calls = self.machine.history();
        for _ in 0..CRASH_POINTS {
            let call = calls[thread_rng().gen_range(0..calls.len())];
            let styles = [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(call)];
            let style = styles[thread_rng().gen_range(0..styles.len())];
            self.check_recovery(&self.machine.before(call).unwrap(), call, style);
        }
        self.check_no_file_leaked();
    }

    /// Cuts the power of `machine`, which is in its state before `call`, and reopens the log.
    fn check_recovery(&self, machine: &SimDisk, call: u64, style: CrashStyle) {
        let context = format!("after a crash before call {call}, {style:?}");
        let disk = directories(&machine.crash(style), self.failover, |disk, _| disk);
        let wal = options().threads(false).open_on(disk);
        let wal = wal.unwrap_or_else(|e| panic!("cannot open {context}: {e}\n{}", self.trace()));
        self.check_records(&wal, call, &context);
    }

    /// Checks that `wal` has every record that was acknowledged and not released before `call`.
    fn check_records(&self, wal: &Wal, call: u64, context: &str) {
        let Promises { acknowledged, released } = self.promises.lock().unwrap().clone();
        let first = released.iter().filter(|(at, _)| *at <= call).map(|(_, lsn)| *lsn).max();
        for (_, lsn, byte) in
            acknowledged.into_iter().filter(|(at, lsn, _)| *at <= call && Some(*lsn) >= first)
        {
            let read =
                wal.read(lsn).unwrap_or_else(|e| panic!("lost {lsn} {context}: {e}\n{}", self.trace()));
            assert!(read.payload() == record(byte), "wrong record at {lsn} {context}");
        }
    }

    /// Checks that the manager still tracks every segment file that it has created.
    fn check_no_file_leaked(&self) {
        let manager = &self.wal.log().segments;
        manager.recycler.delete_all();
        for name in manager.dirs.disk().list().unwrap() {
            let Some((id, _)) = parse_file_name(&name) else { continue };
            let is_tracked = manager.table.get(id).is_some() || manager.preallocator.any(|s| s.id() == id);
            assert!(is_tracked, "{name} has leaked\n{}", self.trace());
        }
    }

    fn trace(&self) -> String {
        self.machine.trace().join("\n")
    }
}
