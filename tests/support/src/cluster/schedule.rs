//! The scheduler, which picks the next simulation step at random.

use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};
use seawall::raft::{NodeError, NodeResult};

use super::Sabotage;
use super::bit_rot::Rot;
use super::driver::Pace;
use super::events::{Checked, Event};
use super::faults::{End, style};
use super::nodes::{Cluster, Drive};
use super::plan::{Mix, flip, pick};
use super::ready_loop::LoopDriver;
use super::weights::Action;

impl Cluster {
    /// One step.
    pub fn step(&mut self) -> Checked {
        self.now += 1;
        self.tally.steps += 1;
        self.without_panic(|cluster| cluster.watched(Cluster::act))
    }

    fn act(&mut self) -> Checked {
        let action = self.weights.pick(&mut self.rng);
        let id = 1 + self.rng.below(self.processes.len() as u64);
        let group = 1 + self.rng.below(self.groups.len() as u64);
        match action {
            Action::Deliver => return self.deliver_some(),
            Action::DriveAll => return self.drive(id, Drive::All(Pace::NeverWait)),
            Action::DriveOne => return self.drive(id, Drive::One(group, Pace::NeverWait)),
            Action::Wait => return self.drive(id, Drive::One(group, Pace::Wait)),
            Action::Tick if self.rng.below(2) == 0 => {
                return self.ids().into_iter().try_for_each(|id| self.tick(id));
            }
            Action::Tick => return self.tick(id),
            Action::Propose => return self.propose(group).map(|_| ()),
            Action::Apply => {
                let most = 1 + self.rng.below(4);
                return (1..=self.groups.len() as u64).try_for_each(|group| self.apply(id, group, most));
            }
            Action::Snapshot => {
                let later = self.rng.below(2) == 0;
                return self.snapshot(id, group, later);
            }
            Action::Compact => return self.compact(id, group),
            Action::Purge => return self.purge(id),
            Action::Read => return self.read(id, group),
            Action::Campaign => return self.campaign(id, group),
            Action::Transfer => return self.transfer(group),
            Action::ChangeConf => return self.change_conf(group),
            Action::Round => return self.round(2),
            Action::WaitAll => return self.drive(id, Drive::All(Pace::Wait)),
            Action::Burst => return self.burst(group),
            Action::Echo => return self.echo(id, group),
            Action::Split => return self.split(id),
            Action::StrayReady => return self.take_stray_ready(id, group),
            Action::SpoilCheckpoint => self.spoil_checkpoint(id, group),
            Action::RequestSnapshot => self.call_loop(id, group, LoopDriver::request_snapshot),
            Action::WriteKey => self.call_loop(id, group, LoopDriver::write_key),
            Action::Forward => self.call_loop(id, group, LoopDriver::forward_proposal),
            fault => return self.inject(fault, id, group),
        }
        Ok(())
    }

    fn inject(&mut self, fault: Action, id: u64, group: u64) -> Checked {
        match fault {
            Action::Restart => return self.restart(),
            Action::Isolate => self.isolate_leader(group),
            Action::FillDisk => self.fill_disk(id),
            Action::Part => {
                let nodes = self.processes.len() as u64;
                self.network.part(nodes, &mut self.rng);
                self.tally.partitions += 1;
                self.note(Event::Partition);
            }
            Action::Heal => {
                self.network.heal();
                self.note(Event::Heal);
            }
            Action::Crash => {
                let style = style(&mut self.rng);
                self.down(id, End::Crash(style));
            }
            Action::CrashAll => self.ids().into_iter().for_each(|id| {
                let style = style(&mut self.rng);
                self.down(id, End::Crash(style));
            }),
            Action::Kill => self.down(id, End::Kill),
            Action::Stop => self.down(id, End::Stop),
            Action::Hang if self.mix.has_threads() => return self.stall_for_real(id),
            Action::Hang => self.hang(id),
            Action::ReadFault | Action::Wipe if self.rot != Rot::Nowhere && self.rng.below(4) > 0 => {
                return self.rot(id, group);
            }
            // A wipe could take the only intact copy.
            Action::Wipe if matches!(self.rot, Rot::Only(_)) => {}
            Action::ReadFault => return self.toggle_read_fault(id, group),
            Action::Wipe => return self.wipe(id),
            Action::Arm if self.sabotage == Sabotage::Lies => self.lie(id),
            Action::Arm if self.processes[&id].running.is_some() => self.arm(id),
            Action::Arm => {}
            other => unreachable!("{other:?} is no fault"),
        }
        Ok(())
    }

    fn deliver_some(&mut self) -> Checked {
        for _ in 0..1 + self.rng.below(8) {
            if !self.deliver()? {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn tick(&mut self, id: u64) -> Checked {
        let Some(running) = self.processes.get_mut(&id).and_then(|p| p.running.as_mut()) else {
            return Ok(());
        };
        let ticks: Vec<NodeResult<()>> = running.replicas.values_mut().map(|r| r.driver.tick()).collect();
        let nodes = running.replicas.values().filter_map(|r| r.driver.as_node());
        self.tally.stuck_leaders +=
            nodes.filter(|node| node.is_leader() && node.status().stuck).count() as u64;
        self.note(Event::Tick { node: id });
        ticks.into_iter().filter_map(Result::err).try_for_each(|e| self.failed(id, &e))
    }

    fn campaign(&mut self, id: u64, group: u64) -> Checked {
        let Some(replica) = self.replica(id, group) else { return Ok(()) };
        let done = replica.driver.campaign();
        self.asked(id, done).map(|_| ())
    }

    /// Makes a call that only an application with a `ReadyLoop` has.
    fn call_loop(&mut self, id: u64, group: u64, call: fn(&mut LoopDriver)) {
        self.replica(id, group).and_then(|replica| replica.driver.as_loop()).into_iter().for_each(call);
    }

    fn isolate_leader(&mut self, group: u64) {
        if let Some(leader) = self.a_leader(group) {
            self.network.isolate(leader, self.processes.len() as u64);
            self.note(Event::Isolated { node: leader });
        }
    }

    fn echo(&mut self, id: u64, group: u64) -> Checked {
        let id = if flip(&mut self.rng) { self.a_leader(group).unwrap_or(id) } else { id };
        self.read(id, group)?;
        for envelope in self.network.echoes(id, group, &mut self.rng) {
            self.deliver_envelope(envelope, true)?;
        }
        Ok(())
    }

    /// Classifies the result of a request: `None` for a legitimate refusal, and a violation for an
    /// unexplained failure.
    pub(super) fn asked<T>(&mut self, id: u64, done: NodeResult<T>) -> Checked<Option<T>> {
        match done {
            Ok(done) => Ok(Some(done)),
            Err(
                NodeError::NotNow { .. }
                | NodeError::NotLeader { .. }
                | NodeError::Dropped { .. }
                | NodeError::Busy { .. }
                | NodeError::BadIndex { .. }
                | NodeError::UnknownPeer { .. }
                | NodeError::HasForgotten { .. }
                | NodeError::ConfChangeRefused { .. },
            ) => Ok(None),
            Err(e) => self.failed(id, &e).map(|()| None),
        }
    }

    /// A node that considers itself the leader.
    pub(super) fn a_leader(&mut self, group: u64) -> Option<u64> {
        let leads = |id: &u64| {
            let replica = self.processes[id].running.as_ref().and_then(|r| r.replicas.get(&group));
            replica.is_some_and(|r| r.driver.status().is_leader)
        };
        let leaders: Vec<u64> = self.processes.keys().copied().filter(leads).collect();
        let at = self.rng.below(leaders.len() as u64) as usize;
        leaders.get(at).copied()
    }

    /// Proposes a command; returns its index.
    pub(super) fn propose(&mut self, group: u64) -> Checked<Option<u64>> {
        let Some(id) = self.a_leader(group) else { return Ok(None) };
        let bytes = if self.rng.below(20) == 0 { 1900 } else { 64 + self.rng.below(400) as usize };
        self.propose_at(id, group, bytes)
    }

    pub(super) fn propose_bytes(&mut self, group: u64, bytes: usize) -> Checked<Option<u64>> {
        self.a_leader(group).map_or(Ok(None), |id| self.propose_at(id, group, bytes))
    }

    fn propose_at(&mut self, id: u64, group: u64, bytes: usize) -> Checked<Option<u64>> {
        // Read faults find a command by its bytes, and a burst proposes many in one step.
        self.proposals += 1;
        let number = if self.mix == Mix::Faults { self.now } else { self.proposals };
        let mut data = number.to_le_bytes().to_vec();
        data.resize(bytes, 0x5a);
        let Some(replica) = self.replica(id, group) else { return Ok(None) };
        let leader = replica.driver.status();
        let done = replica.driver.propose(data);
        let Some(proposed) = self.asked(id, done)?.flatten() else { return Ok(None) };
        self.oracle.facts(group).proposed(&leader, proposed.index);
        self.note(Event::Proposed { group, node: id, index: proposed.index, bytes });
        if let Some(handle) = proposed.handle {
            self.requests.proposed(id, group, false, handle);
        }
        Ok(Some(proposed.index))
    }

    fn purge(&mut self, id: u64) -> Checked {
        if self.is_hung(id) {
            return Ok(());
        }
        let Some(running) = self.processes.get(&id).and_then(|p| p.running.as_ref()) else { return Ok(()) };
        match running.log.purge() {
            Ok(report) => {
                self.tally.purges_that_freed += u64::from(report.segments_freed > 0);
                let freed = report.segments_freed;
                let relocated = report.entries_relocated;
                self.note(Event::Purged { node: id, freed, relocated });
                Ok(())
            }
            Err(e) => self.failed(id, &e.into()),
        }
    }

    pub(super) fn read(&mut self, id: u64, group: u64) -> Checked {
        let committed = self.oracle.facts(group).committed();
        let Some(replica) = self.replica(id, group) else { return Ok(()) };
        let done = replica.driver.read_index();
        if let Some(read) = self.asked(id, done)? {
            self.note(Event::Reads { group, node: id });
            self.requests.asked(id, group, read, committed);
        }
        Ok(())
    }

    fn transfer(&mut self, group: u64) -> Checked {
        let Some(from) = self.a_leader(group) else { return Ok(()) };
        let to = 1 + self.rng.below(self.processes.len() as u64);
        let Some(replica) = self.replica(from, group) else { return Ok(()) };
        let done = replica.driver.transfer_leader(to);
        if self.asked(from, done)?.is_some() {
            self.tally.transfers += 1;
            self.note(Event::Transfers { group, from, to });
        }
        Ok(())
    }

    /// Adds, promotes, demotes or removes a member, or two at once through a joint state. A removed
    /// member keeps its disk: with an empty one it might vote twice.
    fn change_conf(&mut self, group: u64) -> Checked {
        // A member that lost data does not vote, so a group of two could not make progress.
        if self.has_member_with_data_loss(group) {
            return Ok(());
        }
        let Some(id) = self.a_leader(group) else { return Ok(()) };
        let Some(replica) = self.replica(id, group) else { return Ok(()) };
        let conf = replica.driver.conf_state();
        let mut voters = conf.get_voters().len();
        let is_free = matches!(self.mix, Mix::Wide(_));
        let is_joint = !conf.get_voters_outgoing().is_empty();
        if is_free && is_joint && flip(&mut self.rng) {
            return self.propose_change(id, group, ConfChangeV2::default());
        }
        let mut singles = Vec::new();
        for _ in 0..1 + self.rng.below(2) {
            let node = 1 + self.rng.below(self.processes.len() as u64);
            let kinds = match (conf.get_voters().contains(&node), conf.get_learners().contains(&node)) {
                // Keep at least two voters, so that no single node decides everything.
                (true, _) if !is_free && (voters < 3 || node == id) => continue,
                (true, _) => [ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode],
                (_, true) => [ConfChangeType::AddNode, ConfChangeType::RemoveNode],
                _ => [ConfChangeType::AddLearnerNode, ConfChangeType::AddNode],
            };
            let kind = kinds[self.rng.below(2) as usize];
            if singles.iter().any(|s: &ConfChangeSingle| s.node_id == node) {
                continue;
            }
            voters -= usize::from(conf.get_voters().contains(&node));
            let mut single = ConfChangeSingle::default();
            single.node_id = node;
            single.set_change_type(kind);
            singles.push(single);
            self.join(node, group)?;
        }
        if singles.is_empty() {
            return Ok(());
        }
        let mut change = ConfChangeV2::default();
        change.set_changes(singles.into());
        if is_free {
            use ConfChangeTransition::{Auto, Explicit, Implicit};
            change.set_transition(pick(&mut self.rng, &[Auto, Auto, Auto, Explicit, Implicit]));
        }
        self.propose_change(id, group, change)
    }

    fn propose_change(&mut self, id: u64, group: u64, change: ConfChangeV2) -> Checked {
        let singles = change.changes.iter().map(|s| format!("{:?} {}", s.get_change_type(), s.node_id));
        let what = singles.collect::<Vec<_>>().join(", ");
        let Some(replica) = self.replica(id, group) else { return Ok(()) };
        let leader = replica.driver.status();
        let done = replica.driver.propose_change(change);
        if let Some(proposed) = self.asked(id, done)?.flatten() {
            self.oracle.facts(group).proposed(&leader, proposed.index);
            self.note(Event::ChangesConf { group, node: id, what });
            if let Some(handle) = proposed.handle {
                self.requests.proposed(id, group, true, handle);
            }
        }
        Ok(())
    }

    /// Starts a process that is down, or stops a faulty one.
    fn restart(&mut self) -> Checked {
        if let Some(id) = self.faulty.broken() {
            let end = if self.rng.below(2) == 0 { End::Kill } else { End::Crash(style(&mut self.rng)) };
            self.down(id, end);
            return Ok(());
        }
        let down: Vec<u64> =
            self.ids().into_iter().filter(|id| self.processes[id].running.is_none()).collect();
        let at = self.rng.below(down.len() as u64) as usize;
        down.get(at).map_or(Ok(()), |id| self.up(*id))
    }
}
