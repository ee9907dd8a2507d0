//! Disks that hang, and disks that are emptied.
//!
//! A *hang*: nothing that a process writes becomes durable for a while, and nothing fails. Logs without threads become durable
//! only when somebody waits, so nobody does.
//!
//! A *wipe*: a process loses its disk and its state machines, and starts again under its id, which it declares. Raft
//! allows for no such loss, so it is chosen so that what a node under W16 does is enough: one process at a time, no leader,
//! while a leader of the highest term known to anyone serves each of its groups with at least three voters; what is under way
//! to and from it is lost. (Its votes in higher terms, and messages of deposed leaders, could harm even then.)

use std::collections::{BTreeMap, BTreeSet};

use raft::eraftpb::{EntryType, MessageType};
use raft::{GetEntriesContext, Storage as _};
use seawall::io::sim::SimDisk;
use seawall::raft::{Node, Output};

use super::Sabotage;
use super::cluster::Cluster;
use super::events::{Checked, Event, Kind, Violation};
use super::faults::End;

/// Whether its log has a change of the members that is not applied.
fn has_changes_to_come(node: &Node) -> bool {
    let status = node.status();
    let from = status.first.max(status.applied + 1);
    let entries = node.storage().entries(from, status.last + 1, None, GetEntriesContext::empty(false));
    entries.map_or(true, |all| all.iter().any(|e| e.get_entry_type() != EntryType::EntryNormal))
}

/// The processes whose disks hang, and until when.
#[derive(Debug, Default)]
pub struct Hangs(BTreeMap<u64, u64>);

impl Hangs {
    pub fn hangs(&self, id: u64, now: u64) -> bool {
        self.0.get(&id).is_some_and(|until| *until > now)
    }

    pub fn end(&mut self) {
        self.0.clear();
    }
}

impl Cluster {
    pub(super) fn is_hung(&self, id: u64) -> bool {
        self.hangs.hangs(id, self.now)
    }

    pub(super) fn hang(&mut self, id: u64) {
        if self.processes[&id].ailments.group().is_some() {
            return;
        }
        let until = self.now + 200 + self.rng.below(800);
        self.hangs.0.insert(id, until);
        self.tally.hangs += 1;
        self.note(Event::Hangs { node: id, until });
    }

    /// Whether somebody in this group has forgotten something.
    pub(super) fn is_anyone_forgetful(&self, group: u64) -> bool {
        let running = self.processes.values().filter_map(|p| p.running.as_ref());
        let mut replicas = running.filter_map(|r| r.replicas.get(&group));
        replicas.any(|r| r.node.status().forgotten.is_some())
            || self.processes.values().any(|p| p.to_declare.contains(&group))
            // What is on the disk of one that does not run is not known here.
            || self.processes.values().any(|p| p.running.is_none() && p.was_wiped.contains(&group))
    }

    /// Empties the disk of a process, if that is fair.
    pub(super) fn wipe(&mut self, id: u64) -> Checked {
        let groups: BTreeSet<u64> =
            self.promises.range((id, 0)..=(id, u64::MAX)).map(|((_, group), _)| *group).collect();
        let is_running = self.processes[&id].running.is_some() && !self.ills.is_ill(id);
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
        if self.is_anyone_forgetful(group) {
            return false;
        }
        let running = self.processes.values().filter_map(|p| p.running.as_ref());
        let nodes: Vec<_> = running.filter_map(|r| r.replicas.get(&group)).map(|r| &r.node).collect();
        let promised = self.promises.iter().filter(|((_, g), _)| *g == group).map(|(_, p)| p.term());
        let highest = nodes.iter().map(|n| n.status().term).chain(promised).max().unwrap_or(0);
        let leaders: Vec<_> = nodes.iter().filter(|n| n.is_leader()).collect();
        let [leader] = leaders.as_slice() else { return false };
        let (status, members) = (leader.status(), leader.conf_state());
        status.id != id
            && status.term == highest
            && status.visible == status.last
            && !has_changes_to_come(leader)
            && members.get_voters().len() >= 3
            && members.get_voters_outgoing().is_empty()
            && nodes.iter().all(|n| n.conf_state() == members)
    }

    /// A node under W16 sends nothing that is a vote.
    pub(super) fn see_no_votes(&mut self, id: u64, outputs: &[Output]) -> Checked {
        for out in outputs {
            let Some(replica) = self.replica(id, out.group) else { continue };
            if replica.node.status().forgotten.is_none() {
                continue;
            }
            for m in &out.messages {
                let votes = match m.get_msg_type() {
                    MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => true,
                    MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => !m.reject,
                    _ => false,
                };
                if votes {
                    let what = format!("node {id}, group {}, has forgotten and sends {m:?}", out.group);
                    return Err(Violation::new(Kind::VotesForgetful, what));
                }
            }
        }
        Ok(())
    }
}
