//! Disk stalls and disk wipes.
//!
//! In a *stall*, none of a process's writes become durable for a while, but nothing fails. A log
//! without threads syncs only when a caller waits, so the simulation stalls it by not waiting.
//!
//! In a *wipe*, a process loses its disk and its state machines, restarts under the same id, and
//! declares the loss. Raft does not tolerate this in general, so wipes are limited to cases in
//! which guarantee W16 (such a replica neither votes nor campaigns until it has caught up) is
//! sufficient: one process at a time, never a leader, and only while each of its groups has at
//! least three voters and a leader in the highest term that any node knows. Messages in flight to
//! and from the process are dropped. (Otherwise its votes in higher terms, or messages from deposed
//! leaders, could still break safety.)

use std::collections::{BTreeMap, BTreeSet};

use raft::eraftpb::{EntryType, MessageType};
use raft::{GetEntriesContext, Storage as _};
use seawall::io::sim::SimDisk;
use seawall::raft::Node;

use super::Sabotage;
use super::driver::Handout;
use super::events::{Checked, Event, Kind, Violation};
use super::faults::End;
use super::nodes::Cluster;
use super::process::Replica;

/// Whether the node's log holds a configuration change that is not applied yet.
fn has_pending_conf_change(node: &Node) -> bool {
    let status = node.status();
    let from = status.first.max(status.applied + 1);
    let entries = node.storage().entries(from, status.last + 1, None, GetEntriesContext::empty(false));
    entries.map_or(true, |all| all.iter().any(|e| e.get_entry_type() != EntryType::EntryNormal))
}

/// The processes whose disks are stalled, and the step at which each stall ends.
#[derive(Debug, Default)]
pub struct Hangs(BTreeMap<u64, u64>);

impl Hangs {
    pub fn hangs(&self, id: u64, now: u64) -> bool {
        self.0.get(&id).is_some_and(|until| *until > now)
    }

    /// Forgets the stalls that are over, and returns their processes.
    pub fn take_ended(&mut self, now: u64) -> Vec<u64> {
        let ended: Vec<u64> = self.0.keys().copied().filter(|id| !self.hangs(*id, now)).collect();
        self.0.retain(|id, _| !ended.contains(id));
        ended
    }

    pub fn end_of(&mut self, id: u64) {
        self.0.remove(&id);
    }

    pub fn end(&mut self) {
        self.0.clear();
    }
}

impl Cluster {
    pub(super) fn is_hung(&self, id: u64) -> bool {
        // A real stall lasts until its gate is opened, after a step.
        self.hangs.hangs(id, if self.mix.has_threads() { 0 } else { self.now })
    }

    pub(super) fn hang(&mut self, id: u64) {
        if self.processes[&id].read_faults.group().is_some() {
            return;
        }
        let until = self.now + 200 + self.rng.below(800);
        self.hangs.0.insert(id, until);
        self.processes[&id].gate.close_all();
        self.tally.hangs += 1;
        self.note(Event::Hangs { node: id, until });
    }

    /// Whether any member of this group has lost acknowledged data.
    pub(super) fn has_member_with_data_loss(&self, group: u64) -> bool {
        let running = self.processes.values().filter_map(|p| p.running.as_ref());
        let mut replicas = running.filter_map(|r| r.replicas.get(&group));
        replicas.any(|r| r.driver.status().has_lost_data)
            || self.processes.values().any(|p| p.to_declare.contains(&group))
            // The disk of a stopped process is not inspected here, so assume the worst.
            || self.processes.values().any(|p| p.running.is_none() && p.was_wiped.contains(&group))
    }

    /// Wipes a process's disk, if the conditions in the module documentation hold.
    pub(super) fn wipe(&mut self, id: u64) -> Checked {
        let groups: BTreeSet<u64> =
            self.promises.range((id, 0)..=(id, u64::MAX)).map(|((_, group), _)| *group).collect();
        let is_running = self.processes[&id].running.is_some() && !self.faulty.is_faulty(id);
        if self.sabotage != Sabotage::None || !is_running || !groups.iter().all(|g| self.can_lose(id, *g)) {
            return Ok(());
        }
        self.down(id, End::Kill);
        self.network.lose_all_of(id);
        for group in &groups {
            self.promises.remove(&(id, *group));
            self.submitted.remove(&(id, *group));
            self.oracle.forget_log(id, *group);
        }
        let process = self.processes.get_mut(&id).unwrap();
        process.wiped(SimDisk::new(), groups);
        self.tally.wipes += 1;
        self.note(Event::Wiped { node: id });
        self.up(id)
    }

    fn can_lose(&self, id: u64, group: u64) -> bool {
        if self.has_member_with_data_loss(group) {
            return false;
        }
        let running = self.processes.values().filter_map(|p| p.running.as_ref());
        let nodes: Vec<_> = running.filter_map(|r| r.replicas.get(&group)).map(Replica::node).collect();
        let promised = self.promises.iter().filter(|((_, g), _)| *g == group).map(|(_, p)| p.term());
        let highest = nodes.iter().map(|n| n.status().term).chain(promised).max().unwrap_or(0);
        let leaders: Vec<_> = nodes.iter().filter(|n| n.is_leader()).collect();
        let [leader] = leaders.as_slice() else { return false };
        let status = leader.status();
        let members = leader.conf_state();
        status.id != id
            && status.term == highest
            && status.visible == status.last
            && !has_pending_conf_change(leader)
            && members.get_voters().len() >= 3
            && members.get_voters_outgoing().is_empty()
            && nodes.iter().all(|n| n.conf_state() == members)
    }

    /// Checks that a node that lost acknowledged data sends no votes (W16).
    pub(super) fn check_no_votes(&mut self, id: u64, outputs: &[Handout]) -> Checked {
        for out in outputs {
            let Some(replica) = self.replica(id, out.group) else { continue };
            if !replica.driver.status().has_lost_data {
                continue;
            }
            for m in out.messages.iter().map(|envelope| &envelope.message) {
                let votes = match m.get_msg_type() {
                    MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => true,
                    MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => !m.reject,
                    _ => false,
                };
                if votes {
                    let what =
                        format!("node {id}, group {}, lost acknowledged data but sends {m:?}", out.group);
                    return Err(Violation::new(Kind::VoteAfterDataLoss, what));
                }
            }
        }
        Ok(())
    }
}
