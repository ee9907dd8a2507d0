//! The simulated cluster, which checks and forwards the output of each call to a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::eraftpb::{ConfState, MessageType};
use seawall::Lsn;
use seawall::io::sim::{CrashStyle, Rng};
use seawall::raft::NodeError;

use super::application::Split;
use super::bit_rot::{self, Rot};
use super::driver::{DriverKind, Handout, Item, Pace};
use super::events::{Checked, Event, Events, Kind, MessageSummary, Tally, Violation};
use super::faults::FaultyProcesses;
use super::machine::Machine;
use super::network::{Envelope, FaultRates, Network};
use super::node_driver;
use super::oracle::Oracle;
use super::plan::{LoopPlan, Mix};
use super::process::{Persistence, Process, Replica, Setup};
use super::promises::{Promises, Submitted};
use super::ready_loop::LoopDriver;
use super::real_stalls::Watchdog;
use super::requests::Requests;
use super::stalls_and_wipes::Hangs;
use super::weights::Weights;
use super::{Checks, Sabotage};

/// Which nodes of a process are driven, and whether the caller waits for the disk.
#[derive(Clone, Copy, Debug)]
pub enum Drive {
    All(Pace),
    One(u64, Pace),
}

impl Drive {
    fn includes(self, group: u64) -> bool {
        !matches!(self, Drive::One(other, _) if other != group)
    }
}

pub struct Cluster {
    pub(super) rng: Rng,
    /// Chooses the outputs to compare with the disk. It is a separate generator, so that the choice
    /// of checks does not change a seed's run.
    sampler: Rng,
    pub(super) mix: Mix,
    pub(super) now: u64,
    pub(super) proposals: u64,
    pub(super) weights: Weights,
    pub(super) processes: BTreeMap<u64, Process>,
    /// The groups and the members that they start with.
    pub(super) groups: BTreeMap<u64, ConfState>,
    pub(super) network: Network,
    pub(super) oracle: Oracle,
    pub(super) promises: BTreeMap<(u64, u64), Promises>,
    pub(super) submitted: BTreeMap<(u64, u64), Submitted>,
    pub(super) faulty: FaultyProcesses,
    pub(super) hangs: Hangs,
    pub(super) requests: Requests,
    pub(super) events: Events,
    pub(super) tally: Tally,
    pub(super) checks: Checks,
    pub(super) sabotage: Sabotage,
    pub(super) rot: Rot,
    pub(super) split: Option<Split>,
    pub(super) watchdog: Option<Watchdog>,
}

impl Cluster {
    pub fn new(seed: u64, mix: Mix, checks: Checks, sabotage: Sabotage) -> Self {
        let mut rng = Rng::new(seed);
        let nodes = if rng.below(3) == 0 { 5 } else { 3 };
        let mut setup = Setup::of(&mut rng);
        setup.has_threads = mix.has_threads();
        if mix.driver() == DriverKind::ReadyLoop {
            let mut plan = LoopPlan::draw(mix, &mut rng);
            plan.config.pre_vote = setup.pre_vote;
            plan.config.check_quorum = setup.check_quorum;
            setup.ready_loop = Some(plan);
        }
        if mix != Mix::Faults {
            setup.widen(&mut rng);
        }
        let mut keeping = || match rng.below(4) {
            // A state machine that survived the disk rollback would detect it before the checks do.
            _ if sabotage == Sabotage::Rollback => Persistence::Nothing,
            0 => Persistence::Nothing,
            1 => Persistence::All,
            2 => Persistence::OnDemand,
            _ => Persistence::AllButAppliedIndex,
        };
        let mut processes: BTreeMap<u64, Process> =
            (1..=nodes).map(|id| (id, Process::new(id, setup.clone(), keeping()))).collect();
        if setup.ready_loop.as_ref().is_some_and(|plan| plan.streams_snapshots) && !mix.has_threads() {
            // Under prost, nothing marks a streamed snapshot for a direct call of `RawNode::step`.
            let calls_raw_node = setup.ready_loop.as_ref().is_some_and(|plan| plan.calls_raw_node);
            processes.get_mut(&nodes).unwrap().forgets_streaming =
                cfg!(feature = "raft-protobuf") || !calls_raw_node;
        }
        let groups: BTreeMap<u64, ConfState> = (1..).zip(mix.draw_groups(nodes, &mut rng)).collect();
        let mut oracle = Oracle::default();
        for (group, members) in &groups {
            oracle.facts(*group).found(members.clone(), Machine::default());
        }
        let watchdog = mix.has_threads().then(|| Watchdog::over(processes.values()));
        let rates = FaultRates::of(&mut rng);
        let weights = Weights::of(mix, &mut rng);
        Cluster {
            rng,
            sampler: Rng::new(!seed),
            mix,
            now: 0,
            proposals: 0,
            weights,
            processes,
            groups,
            network: Network::new(rates),
            oracle,
            promises: BTreeMap::new(),
            submitted: BTreeMap::new(),
            faulty: FaultyProcesses::default(),
            hangs: Hangs::default(),
            requests: Requests::default(),
            events: Events::default(),
            tally: Tally { episodes: 1, ..Tally::default() },
            checks,
            sabotage,
            rot: Rot::Nowhere,
            split: None,
            watchdog,
        }
    }

    /// Adds bit rot to the faults, and lets the nodes repair it.
    pub fn with_bit_rot(mut self) -> Self {
        self.rot = if self.rng.below(2) == 0 { Rot::Everywhere } else { Rot::Only(1 + self.rng.below(3)) };
        self.processes
            .values_mut()
            .for_each(|process| (process.setup.repairs, process.setup.segment) = (true, 24 << 10));
        self
    }

    /// Starts all processes and creates the groups on their initial members.
    pub fn found(&mut self) -> Checked {
        for id in self.ids() {
            self.up(id)?;
            for (group, members) in self.groups.clone() {
                if members.get_voters().contains(&id) {
                    self.join(id, group)?;
                }
            }
            self.faulty.born(id, &self.processes[&id].disk);
        }
        Ok(())
    }

    pub fn now(&self) -> u64 {
        self.now
    }

    pub fn tally(&self) -> Tally {
        let Network { delivered, lost, duplicated, .. } = self.network;
        Tally {
            messages_delivered: delivered,
            messages_lost: lost,
            messages_duplicated: duplicated,
            installations_completed: self.processes.values().map(|p| p.completed).sum(),
            ..self.tally
        }
    }

    pub fn digest(&self) -> u64 {
        self.events.digest()
    }

    pub fn last_events(&self) -> Vec<String> {
        self.events.last()
    }

    pub(super) fn note(&mut self, event: Event) {
        self.events.note(self.now, event);
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.processes.keys().copied().collect()
    }

    pub(super) fn replica(&mut self, id: u64, group: u64) -> Option<&mut Replica> {
        self.processes.get_mut(&id)?.running.as_mut()?.replicas.get_mut(&group)
    }

    /// Creates a group's node on a process, if it does not exist.
    pub(super) fn join(&mut self, id: u64, group: u64) -> Checked {
        let mut members = self.groups[&group].clone();
        let is_split_off = self.split.as_ref().is_some_and(|split| split.child == group);
        if self.mix != Mix::Faults && (is_split_off || !members.voters.contains(&id)) {
            members = ConfState::default();
        }
        // A group that was created on a failed log exists only in memory.
        let ill = self.faulty.is_faulty(id) || self.is_hung(id);
        let Some(process) = self.processes.get_mut(&id) else { return Ok(()) };
        if ill || process.running.as_ref().is_none_or(|r| r.replicas.contains_key(&group)) {
            return Ok(());
        }
        match process.join(group, members, &mut self.rng) {
            Ok(()) => {
                self.promises.entry((id, group)).or_default();
                self.check_start(id, group)
            }
            Err(e) => self.failed(id, &e),
        }
    }

    /// Checks a node that has just started, and takes its log as the new baseline.
    pub(super) fn check_start(&mut self, id: u64, group: u64) -> Checked {
        self.oracle.forget_log(id, group);
        let Some(replica) = self.replica(id, group) else { return Ok(()) };
        let storage = replica.driver.storage().clone();
        let machine = replica.machine;
        if self.mix != Mix::Faults {
            self.oracle.facts(group).forget_terms_after(id, storage.hard_state().term);
        }
        let read_faults = Arc::clone(&self.processes[&id].read_faults);
        match read_faults.without(|| self.oracle.check_log(id, &storage)) {
            // This read may itself have triggered the planned power failure.
            Err(_) if self.lost_power(id) => return Ok(()),
            looked => looked?,
        }
        self.oracle.facts(group).applies(id, &machine)?;
        let mut submitted = Submitted::default();
        submitted.note(Lsn::ZERO, &storage);
        self.submitted.insert((id, group), submitted);
        self.check_configuration(id, group)
    }

    pub(super) fn check_configuration(&mut self, id: u64, group: u64) -> Checked {
        let replica = self.processes.get(&id).and_then(|p| p.running.as_ref()?.replicas.get(&group));
        replica.map_or(Ok(()), |replica| self.oracle.facts(group).configured(&*replica.driver))
    }

    /// Drives groups of a process and handles their output.
    pub(super) fn drive(&mut self, id: u64, which: Drive) -> Checked {
        let pace = match which {
            Drive::All(pace) | Drive::One(_, pace) => pace,
        };
        if pace == Pace::Wait && self.is_hung(id) {
            return Ok(());
        }
        let process = self.processes.get_mut(&id).unwrap();
        let Some(running) = &mut process.running else { return Ok(()) };
        let syncs_before = process.read_faults.snapshot_syncs();
        let replicas = running.replicas.iter_mut().filter(|(group, _)| which.includes(**group));
        let mut drivers: Vec<_> = replicas.map(|(_, replica)| &mut replica.driver).collect();
        let handouts = match (which, self.mix.driver()) {
            (Drive::One(..), _) if drivers.is_empty() => return Ok(()),
            (Drive::One(..), _) => vec![drivers[0].drive(pace)],
            (Drive::All(_), DriverKind::Node) => node_driver::drive_all(
                drivers.into_iter().filter_map(|driver| driver.as_node_mut()).collect(),
            ),
            (Drive::All(_), DriverKind::ReadyLoop) => LoopDriver::drive_all(
                drivers.into_iter().filter_map(|driver| driver.as_loop()).collect(),
                pace,
            ),
        };
        self.note(Event::Drove { node: id, waited: pace == Pace::Wait });
        self.check_shared_syncs(id, syncs_before, &handouts)?;
        self.absorb(id, handouts, which)
    }

    /// Checks what the groups of a process have handed out, and passes it on.
    pub(super) fn absorb(&mut self, id: u64, mut handouts: Vec<Handout>, which: Drive) -> Checked {
        let is_applied = self.mix.driver() == DriverKind::ReadyLoop;
        for handout in handouts.iter().filter(|_| is_applied) {
            let term = self.replica(id, handout.group).unwrap().driver.status().term;
            for item in &handout.items {
                if let Item::Entries(entries) = item {
                    self.oracle.facts(handout.group).handed_out(id, term, entries)?;
                }
            }
        }
        let seen = if self.lost_power(id) { Ok(()) } else { self.check_nodes(id, which) };
        if self.lost_power(id) {
            // The output never left the process.
            return Ok(());
        }
        seen?;
        self.check_no_votes(id, &handouts)?;
        self.check_outputs(id, &handouts)?;
        let errors: Vec<NodeError> =
            handouts.iter_mut().flat_map(|out| std::mem::take(&mut out.errors)).collect();
        handouts.into_iter().try_for_each(|handout| self.pass_on(id, handout))?;
        let had_read_fault = self.processes[&id].read_faults.group().is_some();
        for error in &errors {
            // The first error of a read fault cures it.
            if !had_read_fault || self.processes[&id].read_faults.group().is_some() {
                self.failed(id, error)?;
            }
        }
        Ok(())
    }

    /// Checks the nodes that were just driven. Only at this point do their logs match raft-rs's
    /// in-memory state.
    fn check_nodes(&mut self, id: u64, which: Drive) -> Checked {
        let Some(process) = self.processes.get(&id) else { return Ok(()) };
        let Some(running) = &process.running else { return Ok(()) };
        let end = running.log.wal().next_lsn();
        let mut committed = Vec::new();
        for (group, replica) in &running.replicas {
            let mut status = replica.driver.status();
            let storage = replica.driver.storage();
            // Under backpressure, raft's state is ahead of the log, and so are applied entries.
            if self.mix.has_threads() && storage.recovered().commit < status.commit {
                status.commit = storage.recovered().commit.max(status.handed_out);
                status.is_leader = false;
            }
            if status.has_failed || !which.includes(*group) {
                continue;
            }
            process.read_faults.without(|| self.oracle.check_log(id, storage))?;
            let news = self.oracle.check_node(&status, storage)?;
            if news.elected {
                self.tally.elections += 1;
                self.events.note(self.now, Event::Leads { group: *group, node: id, term: status.term });
            }
            if news.committed > 0 {
                self.tally.entries_committed += news.committed;
                let index = status.commit;
                let term = status.term;
                self.events.note(self.now, Event::Committed { group: *group, node: id, index, term });
                committed.push(*group);
            }
            self.submitted.entry((id, *group)).or_default().note(end, storage);
            self.promises.entry((id, *group)).or_default().counts(&status);
        }
        committed.into_iter().try_for_each(|group| self.check_old_leaders(group))
    }

    fn check_old_leaders(&mut self, group: u64) -> Checked {
        for process in self.processes.values() {
            let replica = process.running.as_ref().and_then(|r| r.replicas.get(&group));
            if let Some(driver) = replica.map(|r| &r.driver).filter(|driver| driver.status().is_leader) {
                self.oracle.check_old_leader(&driver.status(), driver.storage())?;
            }
        }
        Ok(())
    }

    /// Records the durability promises in `outputs`, and checks them before delivery.
    fn check_outputs(&mut self, id: u64, outputs: &[Handout]) -> Checked {
        for out in outputs {
            let on_demand = self.processes.get(&id).is_some_and(|p| p.keeping == Persistence::OnDemand);
            self.promises.entry((id, out.group)).or_default().gave(out, on_demand);
        }
        let has_announced = self.note_announced_changes(id, outputs);
        if outputs.iter().all(Handout::promises_nothing) {
            return Ok(());
        }
        self.tally.promises_checked += 1;
        let told = !self.checks.by_log || self.compare_with_log(id)?;
        let always = (self.faulty.is_faulty(id) || !told || has_announced) && self.checks.by_crash > 0;
        if always || (self.checks.by_crash > 0 && self.sampler.below(self.checks.by_crash) == 0) {
            self.tally.promises_checked_by_crash += 1;
            self.compare_with_disk(id)?;
        }
        Ok(())
    }

    /// A member that learns of its removal may delete its group, so its leader must never need its
    /// vote again. Returns whether a leader has announced a new change.
    fn note_announced_changes(&mut self, id: u64, outputs: &[Handout]) -> bool {
        let mut has_announced = false;
        for envelope in outputs.iter().flat_map(|out| &out.messages) {
            let message = &envelope.message;
            if matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat) {
                let change = self.oracle.facts(envelope.group).last_shared_change(message.commit);
                has_announced |=
                    self.promises.entry((id, envelope.group)).or_default().announced_change(change);
            }
        }
        has_announced
    }

    /// Compares the promises with the log's durable LSN. Returns whether the check was conclusive.
    fn compare_with_log(&mut self, id: u64) -> Checked<bool> {
        let mut told = true;
        let Some(running) = self.processes.get(&id).and_then(|p| p.running.as_ref()) else { return Ok(told) };
        for (group, replica) in &running.replicas {
            let promises = self.promises.entry((id, *group)).or_default();
            let submitted = self.submitted.entry((id, *group)).or_default();
            told &= match submitted.covers(promises, replica.driver.storage()) {
                Ok(is_conclusive) => is_conclusive,
                // One call can sync and then write again, which hides where a vote ends.
                Err(_) if self.mix != Mix::Faults => false,
                Err(why) => {
                    return Err(Violation::new(
                        Kind::SentBeforeDurable,
                        format!("node {id}, group {group}: {why}"),
                    ));
                }
            };
        }
        Ok(told)
    }

    /// Checks that every promise would survive a power failure that lost all unsynced data now.
    fn compare_with_disk(&self, id: u64) -> Checked {
        let process = &self.processes[&id];
        let wrong = |why: String| {
            Err(Violation::new(Kind::SentBeforeDurable, format!("node {id}, after a crash now: {why}")))
        };
        let log = match process.setup.open(id, &process.disk.crash(CrashStyle::LoseAll)) {
            Ok(log) => log,
            Err(e) => return wrong(format!("the log cannot be opened: {e}")),
        };
        for ((_, group), promises) in self.promises.range((id, 0)..=(id, u64::MAX)) {
            let Some(storage) = log.group(*group) else {
                return wrong(format!("group {group} is not there"));
            };
            if let Err(why) = promises.kept_by(&storage) {
                return wrong(format!("group {group}: {why}"));
            }
        }
        Ok(())
    }

    /// Sends the messages, passes on the work for the state machine, and answers the reads.
    fn pass_on(&mut self, id: u64, out: Handout) -> Checked {
        let group = out.group;
        out.violations.into_iter().try_for_each(Err)?;
        let repairs = out.repairs.iter().map(|repair| Envelope::of(group, bit_rot::wrap(repair)));
        for envelope in out.messages.into_iter().chain(repairs) {
            let message = &envelope.message;
            self.note(Event::Sent(MessageSummary::of(group, message)));
            self.tally.snapshots_sent += u64::from(message.get_msg_type() == MessageType::MsgSnapshot);
            self.network.send(self.now, envelope, &mut self.rng);
        }
        if self.mix.driver() == DriverKind::ReadyLoop {
            out.items.iter().try_for_each(|item| self.apply_item(id, group, item))?;
            self.check_configuration(id, group)?;
        } else if let Some(replica) = self.replica(id, group) {
            replica.waiting.extend(out.items);
        }
        for change in &out.changes {
            self.oracle.facts(group).check_change(id, change)?;
            self.tally.outcomes_checked += 1;
        }
        self.tally.snapshots_saved += out.checkpoints;
        for (read, index) in out.reads {
            self.tally.reads_answered += u64::from(self.requests.answered(id, group, read, index)?);
        }
        let answers = self.rot != Rot::Nowhere || self.mix != Mix::Faults;
        let is_wanted = out.wants_snapshot && answers && !self.faulty.may_fail(id);
        if is_wanted { self.snapshot(id, group, false) } else { Ok(()) }
    }

    /// The next due message arrives or is lost; returns whether there was one.
    pub(super) fn deliver(&mut self) -> Checked<bool> {
        let Some((envelope, arrives)) = self.network.next(self.now, &mut self.rng) else { return Ok(false) };
        self.deliver_envelope(envelope, arrives).map(|()| true)
    }

    pub(super) fn deliver_envelope(&mut self, envelope: Envelope, arrives: bool) -> Checked {
        let group = envelope.group;
        let summary = MessageSummary::of(group, &envelope.message);
        let from = envelope.message.from;
        let to = envelope.message.to;
        let is_snapshot = envelope.message.get_msg_type() == MessageType::MsgSnapshot;
        let heard_of = self.rng.below(4) == 0;
        if arrives {
            // A process that first hears of a group creates it.
            self.join(to, group)?;
        }
        // Both drivers wait for the disk while they store a snapshot.
        let would_block = is_snapshot && self.mix.has_threads() && self.is_hung(to);
        let arrives = arrives && !would_block && self.replica(to, group).is_some();
        if arrives {
            self.note(Event::Delivered(summary));
            self.hand_in(to, envelope)?;
        } else {
            self.note(Event::Lost(summary));
        }
        if let Some(sender) = self.replica(from, group) {
            if is_snapshot {
                sender.driver.report_snapshot(to, arrives);
            } else if !arrives && heard_of {
                sender.driver.report_unreachable(to);
            }
        }
        Ok(())
    }

    fn hand_in(&mut self, to: u64, envelope: Envelope) -> Checked {
        let group = envelope.group;
        if envelope.message.get_msg_type() == MessageType::MsgHup {
            return self.hand_in_repair(group, &envelope.message);
        }
        let Some(replica) = self.replica(to, group) else { return Ok(()) };
        let had_data_loss = replica.driver.status().has_lost_data;
        let Err(e) = replica.driver.step(envelope) else { return Ok(()) };
        let why = match &e {
            // These errors are legitimate only on a node that really lost data.
            NodeError::LostEntries { .. } | NodeError::LostTerm { .. } if had_data_loss => {
                self.tally.losses_proved += 1;
                "lost entries"
            }
            NodeError::HasForgotten { .. } => "has forgotten",
            NodeError::NotNow { .. } => "not now",
            NodeError::Busy { .. } => "busy",
            NodeError::UnknownPeer { .. } => "unknown peer",
            NodeError::Refused { why: why @ "it answers a request that has not been sent", .. } => why,
            NodeError::Failed { .. } | NodeError::Storage(_) => return self.failed(to, &e),
            _ if !self.checks.by_nodes => "refused",
            _ => return Err(Violation::new(Kind::Unexplained, format!("node {to} refused a message: {e}"))),
        };
        self.note(Event::NotTaken { group, to, why });
        Ok(())
    }
}
