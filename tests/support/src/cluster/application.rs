//! What an application does beside proposing and applying: splits, bursts, failing checkpoints, and
//! its mistakes.

use raft::eraftpb::{ConfState, Snapshot, SnapshotMetadata};
use seawall::io::sim::Rng;
use seawall::raft::{Error, NodeError, RaftLog};

use super::database::Database;
use super::driver::Pace;
use super::events::{Checked, Event, Kind, Violation};
use super::machine::Machine;
use super::nodes::{Cluster, Drive};
use super::plan::flip;
use super::process::Persistence;
use super::read_faults::FAILED_SAVE;

/// The state with which a split creates its group.
const SPLIT_STATE: Machine = Machine { index: 5, term: 5, hash: 77 };

/// The group that a split creates.
#[derive(Debug)]
pub struct Split {
    pub child: u64,
    members: ConfState,
}

impl Split {
    fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
        snapshot.set_data(SPLIT_STATE.encode(&mut Rng::new(0)).into());
        snapshot.set_metadata(self.position());
        snapshot
    }

    fn position(&self) -> SnapshotMetadata {
        Database { machine: SPLIT_STATE, members: self.members.clone() }.position()
    }

    /// The guide's recipe.
    fn create_with_snapshot(&self, log: &RaftLog) -> Result<(), Error> {
        let mut batch = log.batch();
        match batch.create_group(self.child, &ConfState::default()) {
            Err(Error::GroupExists { .. }) => return Ok(()),
            created => created?,
        }
        batch.install_snapshot(self.child, &self.snapshot())?;
        log.commit(batch).map(drop)
    }

    /// The recipe of earlier releases, which must stay safe to repeat.
    fn install_in_existing_group(&self, log: &RaftLog) -> Result<(), Error> {
        if log.group(self.child).is_none() {
            log.create_group(self.child, ConfState::default())?;
        }
        let mut batch = log.batch();
        match batch.install_snapshot(self.child, &self.snapshot()) {
            Err(Error::SnapshotOutOfDate { .. }) => Ok(()),
            staged => staged.and_then(|()| log.commit(batch).map(drop)),
        }
    }
}

impl Cluster {
    /// Lets a process apply the command that splits a group, for the first time or in a replay.
    pub(super) fn split(&mut self, id: u64) -> Checked {
        if self.split.is_none() {
            let child = self.groups.len() as u64 + 1;
            let members = ConfState::from((vec![1, 2, 3], vec![]));
            self.oracle.facts(child).found(members.clone(), SPLIT_STATE);
            self.groups.insert(child, members.clone());
            self.split = Some(Split { child, members });
        }
        let is_well = !self.faulty.may_fail(id) && !self.is_hung(id);
        let split = self.split.as_ref().unwrap();
        let child = split.child;
        let process = self.processes.get_mut(&id).unwrap();
        let is_well = is_well && process.read_faults.is_quiet() && split.members.voters.contains(&id);
        let Some(running) = process.running.as_mut().filter(|_| is_well) else { return Ok(()) };
        running.replicas.remove(&child);
        let log = running.log.clone();
        let applied = match process.keeping {
            Persistence::OnDemand if log.group(child).is_some() => Ok(()),
            Persistence::OnDemand => {
                process
                    .databases
                    .sync(child, Database { machine: SPLIT_STATE, members: split.members.clone() });
                log.create_group_behind(child, &split.position()).map(drop)
            }
            _ if flip(&mut self.rng) => split.create_with_snapshot(&log),
            _ => split.install_in_existing_group(&log),
        };
        applied.map_err(|e| Violation::new(Kind::Unexplained, format!("node {id} cannot split: {e}")))?;
        self.tally.splits += 1;
        self.note(Event::Split { node: id });
        self.replace(id, child)?;
        let storage = log.group(child).unwrap();
        let kept = self.promises.entry((id, child)).or_default().kept_by(&storage);
        kept.map_err(|why| Violation::new(Kind::Forgotten, format!("node {id}, after a split: {why}")))
    }

    /// Proposes many commands to one group, or some to each, without a write in between.
    pub(super) fn burst(&mut self, group: u64) -> Checked {
        let all: Vec<u64> = self.groups.keys().copied().collect();
        let (groups, count, bytes) = match self.rng.below(5) {
            0 | 1 => (vec![group], 12, 1900),
            2 | 3 => (all, 2, 1900),
            // With padding, these are more than a small segment holds.
            _ => (vec![group], 80, 8),
        };
        for group in groups {
            (0..count).try_for_each(|_| self.propose_bytes(group, bytes).map(drop))?;
        }
        Ok(())
    }

    /// Lets the next checkpoint fail, in the application or on the disk.
    pub(super) fn spoil_checkpoint(&mut self, id: u64, group: u64) {
        let is_in_application = flip(&mut self.rng);
        match self.replica(id, group).and_then(|replica| replica.driver.as_loop()) {
            Some(driver) if is_in_application => driver.drop_next_checkpoint(),
            _ => self.processes[&id].read_faults.fail_next_save(),
        }
        self.tally.checkpoints_spoiled += 1;
    }

    /// Takes a Ready beside the loop, which must then stop.
    pub(super) fn take_stray_ready(&mut self, id: u64, group: u64) -> Checked {
        let campaigns_first = flip(&mut self.rng);
        if self.faulty.may_fail(id) || !self.processes[&id].read_faults.is_quiet() {
            return Ok(());
        }
        if campaigns_first && self.replica(id, group).is_some() {
            self.replace(id, group)?;
            drop(self.replica(id, group).unwrap().driver.campaign());
        }
        let driver = self.replica(id, group).and_then(|replica| replica.driver.as_loop());
        let Some(driver) = driver.filter(|driver| driver.is_running()) else { return Ok(()) };
        if !driver.take_stray_ready() {
            return Ok(());
        }
        self.tally.mistakes += 1;
        // The next Ready shows the mistake at the latest.
        let mut handout = self.replica(id, group).unwrap().driver.as_loop().unwrap().drive_with_a_ready();
        let is_refusal = |e: &NodeError| matches!(e, NodeError::Storage(Error::ReadyTakenElsewhere { .. }));
        if !handout.errors.iter().any(is_refusal) {
            let what = format!("node {id}, group {group}: a stray Ready led to {:?}", handout.errors);
            return Err(Violation::new(Kind::BrokenPromise, what));
        }
        handout.errors.clear();
        self.absorb(id, vec![handout], Drive::One(group, Pace::Wait))?;
        self.replace(id, group)
    }

    /// Whether `error` is the refusal of a planned mistake, or a planned failure to save a
    /// snapshot. If it has stopped drivers, starts them again without the mistake.
    pub(super) fn is_planned_failure(&mut self, id: u64, error: &NodeError) -> Checked<bool> {
        let process = self.processes.get_mut(&id).unwrap();
        let is_planned = match error {
            NodeError::Storage(Error::SnapshotNotReceived { .. }) => {
                self.tally.mistakes += 1;
                process.forgets_streaming = false;
                process.has_forgotten_streaming
            }
            other => other.to_string().contains(FAILED_SAVE),
        };
        if !is_planned {
            return Ok(false);
        }
        process.read_faults.cure();
        let replicas = process.running.iter().flat_map(|running| &running.replicas);
        let stopped = replicas.filter(|(_, replica)| replica.driver.status().has_failed);
        let stopped: Vec<u64> = stopped.map(|(group, _)| *group).collect();
        stopped.into_iter().try_for_each(|group| self.replace(id, group))?;
        Ok(true)
    }
}
