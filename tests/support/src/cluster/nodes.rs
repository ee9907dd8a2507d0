//! The simulated cluster, which checks and forwards the output of each call to a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::eraftpb::{ConfState, Message, MessageType};
use seawall::Lsn;
use seawall::io::sim::{CrashStyle, Rng};
use seawall::raft::{Driven, NodeError, Output, drive_all};

use super::bit_rot::{self, Rot};
use super::events::{Checked, Event, Events, Kind, MessageSummary, Tally, Violation};
use super::faults::FaultyProcesses;
use super::network::{Envelope, FaultRates, Network};
use super::oracle::Oracle;
use super::process::{Persistence, Process, Replica, Setup};
use super::promises::{Promises, Submitted};
use super::requests::Requests;
use super::schedule::Weights;
use super::stalls_and_wipes::Hangs;
use super::{Checks, Sabotage};

/// Which nodes of a process are driven, and whether the caller waits for the disk.
#[derive(Clone, Copy, Debug)]
pub enum Drive {
    All,
    One(u64),
    Wait(u64),
}

pub struct Cluster {
    pub(super) rng: Rng,
    /// Chooses the outputs to compare with the disk. It is a separate generator, so that the choice
    /// of checks does not change a seed's run.
    sampler: Rng,
    pub(super) now: u64,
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
}

impl Cluster {
    pub fn new(seed: u64, checks: Checks, sabotage: Sabotage) -> Self {
        let mut rng = Rng::new(seed);
        let nodes = if rng.below(3) == 0 { 5 } else { 3 };
        let setup = Setup::of(&mut rng);
        let mut keeping = || match rng.below(4) {
            // A state machine that survived the disk rollback would detect it before the checks do.
            _ if sabotage == Sabotage::Rollback => Persistence::Nothing,
            0 => Persistence::Nothing,
            1 => Persistence::All,
            2 => Persistence::OnDemand,
            _ => Persistence::AllButAppliedIndex,
        };
        let processes = (1..=nodes).map(|id| (id, Process::new(id, setup, keeping()))).collect();
        let groups = (1..=2 + rng.below(2)).map(|group| {
            // Some groups grow later.
            let members = if nodes == 5 && rng.below(2) == 0 { 5 } else { 3 };
            (group, ConfState::from(((1..=members).collect::<Vec<_>>(), vec![])))
        });
        let groups = groups.collect();
        let rates = FaultRates::of(&mut rng);
        let weights = Weights::of(&mut rng);
        Cluster {
            rng,
            sampler: Rng::new(!seed),
            now: 0,
            weights,
            processes,
            groups,
            network: Network::new(rates),
            oracle: Oracle::default(),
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
        let members = self.groups[&group].clone();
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
        let storage = replica.node.storage().clone();
        let machine = replica.machine;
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
        replica.map_or(Ok(()), |replica| self.oracle.facts(group).configured(&replica.node))
    }

    /// Drives nodes of a process and handles their output.
    pub(super) fn drive(&mut self, id: u64, which: Drive) -> Checked {
        if matches!(which, Drive::Wait(_)) && self.is_hung(id) {
            return Ok(());
        }
        let Some(running) = self.processes.get_mut(&id).and_then(|p| p.running.as_mut()) else {
            return Ok(());
        };
        let replicas = &mut running.replicas;
        let driven = match which {
            Drive::All => drive_all(replicas.values_mut().map(|r| &mut r.node)),
            Drive::One(group) | Drive::Wait(group) => {
                let Some(node) = replicas.get_mut(&group).map(|r| &mut r.node) else { return Ok(()) };
                let out = if matches!(which, Drive::Wait(_)) { node.wait_durable() } else { node.drive() };
                match out {
                    Ok(out) => Driven { outputs: vec![out], failed: vec![] },
                    Err(e) => Driven { outputs: vec![], failed: vec![(group, e)] },
                }
            }
        };
        self.note(Event::Drove { node: id, waited: matches!(which, Drive::Wait(_)) });
        if self.lost_power(id) {
            // The output never left the process.
            return Ok(());
        }
        match self.check_nodes(id, which) {
            Err(_) if self.lost_power(id) => return Ok(()),
            seen => seen?,
        }
        self.check_no_votes(id, &driven.outputs)?;
        self.check_outputs(id, &driven.outputs)?;
        for mut out in driven.outputs {
            // A snapshot that cannot be read counts as a lost message.
            drop(out.inline_snapshots());
            self.pass_on(id, out)?;
        }
        driven.failed.iter().try_for_each(|(_, e)| self.failed(id, e))
    }

    /// Checks the nodes that were just driven. Only at this point do their logs match raft-rs's
    /// in-memory state.
    fn check_nodes(&mut self, id: u64, which: Drive) -> Checked {
        let Some(process) = self.processes.get(&id) else { return Ok(()) };
        let Some(running) = &process.running else { return Ok(()) };
        let end = running.log.wal().next_lsn();
        let mut committed = Vec::new();
        for (group, replica) in &running.replicas {
            let status = replica.node.status();
            let storage = replica.node.storage();
            if status.failed || matches!(which, Drive::One(g) | Drive::Wait(g) if g != *group) {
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
            if let Some(node) = replica.map(|r| &r.node).filter(|n| n.is_leader()) {
                self.oracle.check_old_leader(&node.status(), node.storage())?;
            }
        }
        Ok(())
    }

    /// Records the durability promises in `outputs`, and checks them before delivery.
    fn check_outputs(&mut self, id: u64, outputs: &[Output]) -> Checked {
        for out in outputs {
            let on_demand = self.processes.get(&id).is_some_and(|p| p.keeping == Persistence::OnDemand);
            self.promises.entry((id, out.group)).or_default().gave(out, on_demand);
        }
        if outputs.iter().all(Output::is_empty) {
            return Ok(());
        }
        self.tally.promises_checked += 1;
        let told = !self.checks.by_log || self.compare_with_log(id)?;
        let always = (self.faulty.is_faulty(id) || !told) && self.checks.by_crash > 0;
        if always || (self.checks.by_crash > 0 && self.sampler.below(self.checks.by_crash) == 0) {
            self.tally.promises_checked_by_crash += 1;
            self.compare_with_disk(id)?;
        }
        Ok(())
    }

    /// Compares the promises with the log's durable LSN. Returns whether the check was conclusive.
    fn compare_with_log(&mut self, id: u64) -> Checked<bool> {
        let mut told = true;
        let Some(running) = self.processes.get(&id).and_then(|p| p.running.as_ref()) else { return Ok(told) };
        for (group, replica) in &running.replicas {
            let promises = self.promises.entry((id, *group)).or_default();
            let submitted = self.submitted.entry((id, *group)).or_default();
            told &= submitted.covers(promises, replica.node.storage()).map_err(|why| {
                Violation::new(Kind::SentBeforeDurable, format!("node {id}, group {group}: {why}"))
            })?;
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

    /// Sends the messages, queues the entries to apply, and answers the reads.
    fn pass_on(&mut self, id: u64, out: Output) -> Checked {
        let Output { group, messages, apply, reads, repairs, wanted_snapshot, .. } = out;
        for message in messages.into_iter().chain(repairs.iter().map(bit_rot::wrap)) {
            self.note(Event::Sent(MessageSummary::of(group, &message)));
            self.tally.snapshots_sent += u64::from(message.get_msg_type() == MessageType::MsgSnapshot);
            self.network.send(self.now, Envelope { group, message }, &mut self.rng);
        }
        if let Some(replica) = self.replica(id, group) {
            replica.waiting.extend(apply);
        }
        for (read, index) in reads {
            self.tally.reads_answered += u64::from(self.requests.answered(id, group, read, index)?);
        }
        let is_wanted = wanted_snapshot.is_some() && self.rot != Rot::Nowhere && !self.faulty.may_fail(id);
        if is_wanted { self.snapshot(id, group, false) } else { Ok(()) }
    }

    /// The next due message arrives or is lost; returns whether there was one.
    pub(super) fn deliver(&mut self) -> Checked<bool> {
        let Some((envelope, arrives)) = self.network.next(self.now, &mut self.rng) else { return Ok(false) };
        let Envelope { group, message } = envelope;
        let from = message.from;
        let to = message.to;
        let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
        let heard_of = self.rng.below(4) == 0;
        if arrives {
            // A process that first hears of a group creates it.
            self.join(to, group)?;
        }
        let arrives = arrives && self.replica(to, group).is_some();
        if arrives {
            self.note(Event::Delivered(MessageSummary::of(group, &message)));
            self.hand_in(group, to, message)?;
        } else {
            self.note(Event::Lost(MessageSummary::of(group, &message)));
        }
        if let Some(sender) = self.replica(from, group) {
            // Both calls fail only if the peer is no longer a member or the node is about to be
            // restarted.
            if is_snapshot {
                drop(sender.node.report_snapshot(to, arrives));
            } else if !arrives && heard_of {
                drop(sender.node.report_unreachable(to));
            }
        }
        Ok(true)
    }

    fn hand_in(&mut self, group: u64, to: u64, message: Message) -> Checked {
        if message.get_msg_type() == MessageType::MsgHup {
            return self.hand_in_repair(group, &message);
        }
        let Some(replica) = self.replica(to, group) else { return Ok(()) };
        let had_data_loss = replica.node.status().forgotten.is_some();
        let Err(e) = replica.node.step(message) else { return Ok(()) };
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
