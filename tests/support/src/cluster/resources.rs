//! The bounds on the syncs and the disk space of a `ReadyLoop`.

use super::driver::{DriverKind, Handout, Item};
use super::events::{Checked, Kind, Violation};
use super::members::ids;
use super::nodes::Cluster;
use super::plan::Mix;

/// The most segments in a directory whose process has written twice as much, and keeps little.
const MAX_SEGMENTS: u64 = 14;

/// The rounds of proposals whose syncs are counted.
const COUNTED: u64 = 10;

/// The syncs that rotations may add to those of the counted rounds.
const SPARE_SYNCS: u64 = 4;

impl Cluster {
    /// Checks that the groups which one call has driven shared the sync of their snapshots' names.
    pub(super) fn check_shared_syncs(&self, id: u64, before: u64, handouts: &[Handout]) -> Checked {
        let syncs = self.processes[&id].read_faults.snapshot_syncs() - before;
        let items = handouts.iter().flat_map(|handout| &handout.items);
        let has_installed = items.into_iter().any(|item| matches!(item, Item::Snapshot { .. }));
        let has_failed = handouts.iter().any(|handout| !handout.errors.is_empty());
        // A round of `Node`s, which promise no shared sync, may hand out nothing.
        let is_of_guide = !handouts.is_empty() && handouts.iter().all(|handout| handout.was_run_together);
        if is_of_guide && !has_failed && syncs > 1 + u64::from(has_installed) {
            let what = format!("node {id} has synced its directory of snapshots {syncs} times in one round");
            return Err(Violation::new(Kind::Waste, what));
        }
        Ok(())
    }

    /// Measures some of the episodes, because that takes longer than their random steps.
    pub(super) fn measure(&mut self) -> Checked {
        let setup = &self.processes[&1].setup;
        let is_small = self.groups.len() <= 3 && setup.segment <= 32 << 10;
        if self.mix != Mix::Wide(DriverKind::ReadyLoop) || !is_small || self.rng.below(3) > 0 {
            return Ok(());
        }
        self.tally.measured += 1;
        while self.exchange()? {}
        self.remove_former_members();
        self.converge(10)?;
        self.check_space()?;
        self.check_syncs()
    }

    /// A member that has missed its removal disturbs with elections, and never compacts.
    pub(super) fn remove_former_members(&mut self) {
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            let members = ids(self.oracle.facts(group).members());
            for id in self.ids().into_iter().filter(|id| !members.contains(id)) {
                let running = self.processes.get_mut(&id).unwrap().running.as_mut().unwrap();
                if running.replicas.remove(&group).is_some() {
                    running.log.remove_group(group).unwrap();
                    self.promises.remove(&(id, group));
                }
            }
        }
    }

    /// Proposes a command to each group, and lets every member apply it without a tick.
    fn commit_everywhere(&mut self, bytes: usize, count: u64) -> Checked {
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            (0..count).try_for_each(|_| self.propose_bytes(group, bytes).map(drop))?;
        }
        while self.exchange()? {}
        Ok(())
    }

    fn set_checkpoint_intervals(&mut self, bytes: u64) {
        let running = self.processes.values_mut().filter_map(|process| process.running.as_mut());
        for replica in running.flat_map(|running| running.replicas.values_mut()) {
            replica.driver.as_loop().unwrap().set_checkpoint_interval(bytes);
        }
    }

    fn check_space(&mut self) -> Checked {
        let limit = MAX_SEGMENTS * self.processes[&1].setup.segment + self.groups.len() as u64 * (128 << 10);
        self.set_checkpoint_intervals(8 << 10);
        for _ in 0..limit / 8000 / self.groups.len() as u64 {
            self.commit_everywhere(1000, 8)?;
        }
        let members: Vec<u64> = ids(self.oracle.facts(1).members());
        for process in self.processes.values().filter(|process| members.contains(&process.id)) {
            // Without relocation, one idle group pins every later segment.
            if process.setup.relocate > 8 << 10 && process.disk_bytes() > limit {
                let what = format!("node {} takes {} bytes", process.id, process.disk_bytes());
                return Err(Violation::new(Kind::Waste, what));
            }
        }
        Ok(())
    }

    /// One proposal costs each member one sync.
    fn check_syncs(&mut self) -> Checked {
        self.set_checkpoint_intervals(u64::MAX);
        self.converge(10)?;
        let syncs = |cluster: &Cluster| -> Vec<u64> {
            let logs = cluster.processes.values().map(|process| &process.running.as_ref().unwrap().log);
            logs.map(|log| log.wal().stats().syncs).collect()
        };
        let before = syncs(self);
        for _ in 0..COUNTED {
            self.propose_bytes(1, 64)?;
            while self.exchange()? {}
        }
        let most = syncs(self).iter().zip(before).map(|(after, before)| after - before).max().unwrap();
        if most > COUNTED + SPARE_SYNCS {
            return Err(Violation::new(Kind::Waste, format!("{COUNTED} proposals took {most} syncs")));
        }
        Ok(())
    }
}
