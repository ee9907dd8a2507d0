//! Process faults and restarts: power failures, kills, and disk errors.
//!
//! A process whose disk has failed is *faulty*: its nodes report the error at their next write, and
//! it must be restarted. Until then it may still receive requests, but must never report data as
//! durable that is not.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};

use seawall::io::Disk as _;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, Rng, SimDisk, SyncFailure, Trigger};
use seawall::raft::NodeError;

use super::Sabotage;
use super::driver::Pace;
use super::events::{Checked, Event, Kind, Violation};
use super::nodes::Cluster;

/// How a process ends.
#[derive(Clone, Copy, Debug)]
pub enum End {
    /// The power fails.
    Crash(CrashStyle),
    /// The process is killed. Its writes survive in the page cache, synced or not.
    Kill,
    /// The process closes its log cleanly.
    Stop,
}

#[derive(Clone, Copy, Debug, Default)]
struct FaultState {
    /// Whether a fault that makes calls fail is planned.
    armed: bool,
    /// Whether the planned fault is a power failure.
    power: bool,
    /// Whether the fault has struck: a node failed, the log is poisoned, or the power is off.
    broken: bool,
}

/// The faulty processes, and the state of each disk when its process started.
#[derive(Debug, Default)]
pub struct FaultyProcesses {
    ill: BTreeMap<u64, FaultState>,
    births: BTreeMap<u64, SimDisk>,
}

impl FaultyProcesses {
    pub fn is_faulty(&self, id: u64) -> bool {
        self.ill.get(&id).is_some_and(|ill| ill.broken)
    }

    pub fn may_fail(&self, id: u64) -> bool {
        self.ill.get(&id).is_some_and(|ill| ill.armed)
    }

    pub fn broken(&self) -> Option<u64> {
        self.ill.iter().find(|(_, ill)| ill.broken).map(|(id, _)| *id)
    }

    fn is_powerless(&self, id: u64) -> bool {
        self.ill.get(&id).is_some_and(|ill| ill.power && ill.broken)
    }

    pub fn born(&mut self, id: u64, disk: &SimDisk) {
        self.births.insert(id, disk.crash(CrashStyle::KeepAll));
    }
}

pub fn style(rng: &mut Rng) -> CrashStyle {
    match rng.below(6) {
        0 | 1 => CrashStyle::LoseAll,
        2 => CrashStyle::KeepAll,
        3 => CrashStyle::Subset(rng.draw()),
        _ => CrashStyle::Chaos(rng.draw()),
    }
}

/// Chooses a trigger and a fault, and whether the fault cuts the power.
fn plan(rng: &mut Rng) -> (Trigger, Fault, bool) {
    let n = rng.below(5);
    match rng.below(12) {
        0..=3 => (Trigger::At(rng.below(60)), Fault::PowerOff, true),
        4 | 5 => (Trigger::Nth(Call::Sync, n), Fault::Sync(SyncFailure::DropsPages), false),
        6 | 7 => (Trigger::Nth(Call::Sync, n), Fault::Sync(SyncFailure::KeepsDirty), false),
        8 => (Trigger::Nth(Call::SyncDir, rng.below(3)), Fault::Sync(SyncFailure::KeepsDirty), false),
        9 => (Trigger::Nth(Call::Write, n), Fault::Os(5), false),
        10 => (Trigger::Nth(Call::Write, rng.below(30)), Fault::Error(ErrorKind::StorageFull), false),
        _ => (
            Trigger::Nth([Call::Create, Call::Rename, Call::Remove][n as usize % 3], rng.below(2)),
            Fault::Error(ErrorKind::Other),
            false,
        ),
    }
}

impl Cluster {
    /// Plans a fault for this process.
    pub(super) fn arm(&mut self, id: u64) {
        let ails = self.processes[&id].read_faults.group().is_some();
        if ails || self.faulty.may_fail(id) || self.sabotage == Sabotage::Lies {
            return;
        }
        let (trigger, fault, power) = plan(&mut self.rng);
        self.processes[&id].disk.plan(FaultPlan::none().with(trigger, fault));
        self.faulty.ill.insert(id, FaultState { armed: true, power, broken: false });
        self.note(Event::Armed { node: id, what: format!("{trigger:?} {fault:?}") });
    }

    /// Leaves this process's disk without free space until its next start.
    pub(super) fn fill_disk(&mut self, id: u64) {
        let process = &self.processes[&id];
        if process.running.is_none() || !process.read_faults.is_quiet() || self.faulty.may_fail(id) {
            return;
        }
        process.disk.set_space(Some(process.disk_bytes()));
        self.faulty.ill.insert(id, FaultState { armed: true, power: false, broken: false });
        self.tally.full_disks += 1;
        self.note(Event::DiskFull { node: id });
    }

    /// Makes this process's disk acknowledge syncs without performing them.
    pub(super) fn lie(&mut self, id: u64) {
        let lies = FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Lie);
        self.processes[&id].disk.plan(lies.with(Trigger::From(Call::SyncDir, 0), Fault::Lie));
    }

    /// Handles a failed call. It is a violation unless a fault was planned, and a node that failed
    /// permanently must stay failed.
    pub(super) fn failed(&mut self, id: u64, error: &NodeError) -> Checked {
        if !self.faulty.may_fail(id) {
            if self.is_planned_failure(id, error)? || self.is_read_fault(id, error)? {
                return Ok(());
            }
            return Err(Violation::new(Kind::Unexplained, format!("node {id}: {error}")));
        }
        let Some(running) = self.processes.get_mut(&id).and_then(|p| p.running.as_mut()) else {
            return Ok(());
        };
        let poisoned = running.is_poisoned();
        let ended = running.replicas.values_mut().filter(|r| r.driver.status().has_failed);
        let mut any = false;
        for replica in ended {
            any = true;
            let handout = replica.driver.drive(Pace::NeverWait);
            let mut answers = vec![!handout.errors.is_empty() && handout.promises_nothing()];
            if let Some(node) = replica.driver.as_node_mut() {
                answers.extend([node.tick().is_err(), node.campaign().is_err()]);
            }
            if answers.contains(&false) {
                let what = format!("node {id} keeps working after it failed: {answers:?}");
                return Err(Violation::new(Kind::SentBeforeDurable, what));
            }
        }
        let ill = self.faulty.ill.entry(id).or_default();
        if (any || poisoned) && !ill.broken {
            ill.broken = true;
            let count = if poisoned { &mut self.tally.poisonings } else { &mut self.tally.failures };
            *count += 1;
            self.note(Event::Broken { node: id, poisoned });
        }
        Ok(())
    }

    /// Runs a closure. A panic is a violation, whatever faults were injected.
    pub(super) fn without_panic(&mut self, what: impl FnOnce(&mut Self) -> Checked) -> Checked {
        catch_unwind(AssertUnwindSafe(|| what(self))).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
            Err(Violation::new(Kind::Panic, text.unwrap_or_default()))
        })
    }

    /// Whether this process has lost power. If so, it can end only by a crash.
    pub(super) fn lost_power(&mut self, id: u64) -> bool {
        let off = self.processes[&id].disk.list().is_err();
        if off {
            self.faulty.ill.insert(id, FaultState { armed: true, power: true, broken: true });
        }
        off
    }

    /// Ends a process. Its memory is gone; its disk keeps as much as `end` allows.
    pub(super) fn down(&mut self, id: u64, end: End) {
        // A log on a stalled disk cannot be closed.
        let end = if self.is_hung(id) && matches!(end, End::Stop) { End::Kill } else { end };
        let end = if self.faulty.is_powerless(id) { End::Crash(style(&mut self.rng)) } else { end };
        let Some(process) = self.processes.get_mut(&id) else { return };
        let running = process.running.take();
        if running.is_none() && !self.faulty.is_powerless(id) {
            return;
        }
        let calls = process.disk.calls();
        let disk = match end {
            End::Crash(style) => process.disk.crash(style),
            End::Kill => process.disk.kill(),
            End::Stop => {
                // On a failing disk, a close has the same effect as a kill.
                drop(running.as_ref().map(|r| r.log.close()));
                process.disk.kill()
            }
        };
        if self.mix.has_threads() {
            // The log's threads must end. They write to a disk that nobody reads again.
            process.gate.open();
            self.hangs.end_of(id);
        }
        drop(running);
        disk.set_space(None);
        process.disk = match (end, self.sabotage, self.faulty.births.get(&id)) {
            (End::Crash(_), Sabotage::Rollback, Some(birth)) => birth.crash(CrashStyle::KeepAll),
            _ => disk,
        };
        match end {
            End::Crash(_) => self.tally.crashes += 1,
            End::Kill => self.tally.kills += 1,
            End::Stop => self.tally.clean_stops += 1,
        }
        self.faulty.ill.remove(&id);
        self.requests.gone(id);
        self.note(Event::Down { node: id, how: format!("{end:?}"), calls });
    }

    /// Starts a process from its disk, which may fail again during recovery.
    pub(super) fn up(&mut self, id: u64) -> Checked {
        while self.now > 0 && self.weights.faults && self.rng.below(4) == 0 {
            self.arm(id);
            if self.start(id).is_ok() {
                return self.check_process(id);
            }
            let powerless = self.faulty.ill.remove(&id).is_some_and(|ill| ill.power);
            let style = style(&mut self.rng);
            let process = self.processes.get_mut(&id).unwrap();
            process.disk = if powerless { process.disk.crash(style) } else { process.disk.kill() };
            self.tally.crashes_in_recovery += 1;
        }
        match self.start(id) {
            Ok(()) => self.check_process(id),
            Err(e) => Err(Violation::new(
                Kind::Forgotten,
                format!("node {id} cannot be started from its disk: {e}"),
            )),
        }
    }

    fn start(&mut self, id: u64) -> Result<(), NodeError> {
        self.processes.get_mut(&id).unwrap().start(&mut self.rng)
    }

    /// Checks that a restarted process still has everything it ever promised.
    fn check_process(&mut self, id: u64) -> Checked {
        self.note(Event::Up { node: id });
        // A group whose creation was never acknowledged may exist anyway.
        for group in self.processes[&id].running.iter().flat_map(|r| r.replicas.keys()) {
            self.promises.entry((id, *group)).or_default();
        }
        let promised: Vec<_> =
            self.promises.range((id, 0)..=(id, u64::MAX)).map(|((_, group), p)| (*group, *p)).collect();
        for (group, promises) in promised {
            let found = self.replica(id, group).map(|r| r.driver.storage().clone());
            let kept = found.ok_or_else(|| "it is not there".to_owned()).and_then(|s| promises.kept_by(&s));
            match kept {
                Err(why) if self.checks.at_restart => {
                    let what = format!("node {id}, group {group}, after a restart: {why}");
                    return Err(Violation::new(Kind::Forgotten, what));
                }
                // An error gets here only in a negative control, which turns this check off to show
                // that the checks of Raft's guarantees also detect the loss.
                _ => self.check_start(id, group)?,
            }
        }
        if self.sabotage == Sabotage::Rollback {
            let disk = self.processes[&id].disk.clone();
            self.faulty.born(id, &disk);
        }
        Ok(())
    }
}
