//! The end of an episode: without further faults, every group must elect a leader, commit and
//! agree.

use super::driver::{DriverKind, Pace};
use super::events::{Checked, Kind, Violation};
use super::faults::End;
use super::members::{ids, sorted};
use super::nodes::{Cluster, Drive};
use super::plan::Mix;

/// Enough ticks for several elections, each of which takes at most 20, and for a lost snapshot that
/// was already repeated to be sent once more.
const TICKS: u64 = 1500;

/// The exchanges of messages between two ticks.
const EXCHANGES: u64 = 8;

impl Cluster {
    pub fn settle(&mut self) -> Checked {
        self.weights.faults = false;
        self.hangs.end();
        self.end_stalls();
        self.network.calm_down();
        self.end_rot()?;
        for id in self.ids() {
            self.heal(id)?;
        }
        if let Some(child) = self.split.as_ref().map(|split| split.child) {
            self.groups[&child].voters.clone().into_iter().try_for_each(|id| self.split(id))?;
        }
        // A lagging member must not need a pause in the proposals.
        if self.mix.driver() == DriverKind::ReadyLoop {
            self.converge(1)?;
        }
        self.converge(50)?;
        self.await_owed_work()?;
        self.measure()?;
        self.drill()
    }

    /// Ends a process's faults. A `ReadyLoop` that has none must recover without a restart.
    fn heal(&mut self, id: u64) -> Checked {
        let process = self.processes.get_mut(&id).unwrap();
        let is_well = process.running.is_some() && process.read_faults.group().is_none();
        process.read_faults.cure();
        process.end_priorities();
        if self.mix == Mix::Wide(DriverKind::ReadyLoop) && is_well && !self.faulty.may_fail(id) {
            return Ok(());
        }
        // A process with planned faults would still fail.
        self.down(id, End::Kill);
        self.processes.get_mut(&id).unwrap().reasonable();
        self.up(id)
    }

    /// Waits until every member has applied a new proposal. A proposal may be lost if its leader is
    /// deposed, so another one is made after each `period` of ticks.
    pub(super) fn converge(&mut self, period: u64) -> Checked {
        let groups: Vec<u64> = self.groups.keys().copied().collect();
        let targets: Vec<u64> =
            groups.iter().map(|group| self.oracle.facts(*group).committed() + 1).collect();
        for tick in 0..TICKS {
            if tick % 50 == 49 && self.mix.driver() == DriverKind::Node {
                self.end_rot()?;
                // A member added since the last snapshot cannot use it.
                self.save_everywhere(&groups)?;
            }
            let mut is_done = true;
            for (group, target) in groups.iter().zip(&targets) {
                if !self.agree(*group, *target) {
                    is_done = false;
                    if tick % period == 0 {
                        self.propose(*group)?;
                    }
                }
            }
            if is_done {
                return Ok(());
            }
            self.round(EXCHANGES)?;
        }
        Err(Violation::new(Kind::NotLive, format!("after {TICKS} ticks: {}", self.picture())))
    }

    /// Waits until each member's loop has repeated its failed checkpoint, and has the snapshot that
    /// it requested.
    fn await_owed_work(&mut self) -> Checked {
        let groups: Vec<u64> = self.groups.keys().copied().collect();
        for _ in 0..TICKS {
            let mut is_owed = false;
            for &group in &groups {
                for id in ids(self.oracle.facts(group).members()) {
                    let driver = self.replica(id, group).and_then(|replica| replica.driver.as_loop());
                    is_owed |= driver.is_some_and(|driver| driver.owes_work());
                }
            }
            if !is_owed {
                return Ok(());
            }
            self.round(EXCHANGES)?;
        }
        Err(Violation::new(
            Kind::NotLive,
            format!("a loop owes work after {TICKS} ticks: {}", self.picture()),
        ))
    }

    fn save_everywhere(&mut self, groups: &[u64]) -> Checked {
        for id in self.ids() {
            groups.iter().try_for_each(|group| self.snapshot(id, *group, false))?;
        }
        Ok(())
    }

    /// Ticks every process, and exchanges messages at most `exchanges` times.
    pub(super) fn round(&mut self, exchanges: u64) -> Checked {
        self.ids().into_iter().try_for_each(|id| self.tick(id))?;
        for _ in 0..exchanges {
            if !self.exchange()? {
                break;
            }
        }
        Ok(())
    }

    /// Lets every process drive and apply, and delivers the messages. Returns whether there is more
    /// to do.
    pub(super) fn exchange(&mut self) -> Checked<bool> {
        let mut has_moved = false;
        let groups: Vec<u64> = self.groups.keys().copied().collect();
        for id in self.ids() {
            let pace = if self.is_hung(id) { Pace::NeverWait } else { Pace::Wait };
            self.drive(id, Drive::All(pace))?;
            for &group in &groups {
                if self.replica(id, group).is_some_and(|replica| replica.driver.is_writing()) {
                    has_moved = true;
                    self.drive(id, Drive::One(group, Pace::Wait))?;
                }
                let Some(replica) = self.replica(id, group) else { continue };
                let has_backlog = replica.driver.as_loop().is_some_and(|driver| driver.has_backlog());
                if has_backlog || !replica.waiting.is_empty() || replica.unreported.is_some() {
                    has_moved = true;
                    self.apply(id, group, u64::MAX)?;
                }
            }
        }
        self.now += 10;
        while self.deliver()? {
            has_moved = true;
        }
        Ok(has_moved)
    }

    /// Whether all members have applied the entry at `target` and have the same configuration. The
    /// entries themselves are compared as they are applied.
    fn agree(&mut self, group: u64, target: u64) -> bool {
        let members = self.oracle.facts(group).members().clone();
        !members.auto_leave
            && self.a_leader(group).is_some()
            && ids(&members).into_iter().all(|id| {
                self.replica(id, group).is_some_and(|replica| {
                    replica.machine.index >= target && sorted(replica.driver.conf_state()) == members
                })
            })
    }

    pub(super) fn picture(&self) -> String {
        let replicas =
            self.processes.values().filter_map(|p| p.running.as_ref()).flat_map(|r| r.replicas.values());
        replicas.map(|replica| format!("\n    {}", replica.driver.describe())).collect()
    }
}
