//! Three members of a Raft cluster, each with any number of groups on one log, driven by one
//! thread. Time passes only when the test ticks.

use std::collections::BTreeMap;

use raft::eraftpb::{ConfState, Message};
use seawall::raft::{Apply, Driven, Node, NodeConfig, RaftLog, drive_all};

/// Longer than any election timeout, which is ten to twenty ticks.
pub const ELECTION_TICKS: u64 = 25;

/// One process: all groups on one log, driven by one thread.
pub struct Process {
    pub nodes: BTreeMap<u64, Node>,
    pub log: RaftLog,
}

impl Process {
    fn new(id: u64, groups: u64, log: RaftLog) -> Self {
        let members = ConfState::from((vec![1, 2, 3], vec![]));
        let nodes = (1..=groups).map(|group| {
            let storage = log.create_group(group, members.clone()).unwrap();
            (group, Node::new(NodeConfig::new(id).pre_vote(false), storage).unwrap())
        });
        let nodes = nodes.collect();
        Process { nodes, log }
    }

    /// Drives all nodes, and applies what they hand out.
    fn drive(&mut self) -> Vec<(u64, Message)> {
        let mut messages = Vec::new();
        let Driven { outputs, failed } = drive_all(self.nodes.values_mut());
        assert!(failed.is_empty(), "{failed:?}");
        for out in outputs {
            if let Some(last) = out.apply.last().map(Apply::last) {
                self.nodes.get_mut(&out.group).unwrap().report_applied(last.0).unwrap();
            }
            messages.extend(out.messages.into_iter().map(|m| (out.group, m)));
        }
        messages
    }
}

pub struct Cluster {
    pub processes: BTreeMap<u64, Process>,
    /// The process that is partitioned from the others.
    pub cut: Option<u64>,
    /// The process whose disk is stalled, and whose writes are therefore not waited for.
    pub stalled: Option<u64>,
}

impl Cluster {
    /// All groups are led by process 1. `open` gives each process its log.
    pub fn new(groups: u64, open: impl Fn(u64) -> RaftLog) -> Self {
        let processes = [1, 2, 3].map(|id| (id, Process::new(id, groups, open(id))));
        let mut cluster = Cluster { processes: processes.into(), cut: None, stalled: None };
        cluster.leader().nodes.values_mut().for_each(|node| node.campaign().unwrap());
        cluster.settle();
        assert!(cluster.leads());
        cluster
    }

    pub fn leader(&mut self) -> &mut Process {
        self.processes.get_mut(&1).unwrap()
    }

    /// Whether process 1 still leads all groups.
    pub fn leads(&self) -> bool {
        self.processes[&1].nodes.values().all(Node::is_leader)
    }

    /// Drives each process once. Returns whether any made progress.
    fn round(&mut self) -> bool {
        let mut messages = Vec::new();
        for process in self.processes.values_mut() {
            messages.extend(process.drive());
        }
        let moved = !messages.is_empty();
        for (group, m) in messages {
            if self.cut == Some(m.to) || self.cut == Some(m.from) {
                continue;
            }
            let to = self.processes.get_mut(&m.to).unwrap();
            drop(to.nodes.get_mut(&group).unwrap().step(m));
        }
        moved
    }

    /// Runs rounds until the cluster is idle and everything is durable.
    pub fn settle(&mut self) {
        loop {
            let moved = self.round();
            let mut waited = false;
            let mut late = Vec::new();
            for (_, process) in self.processes.iter_mut().filter(|(id, _)| self.stalled != Some(**id)) {
                for (group, node) in &mut process.nodes {
                    while node.in_flight() > 0 {
                        waited = true;
                        let out = node.wait_durable().unwrap();
                        if let Some(last) = out.apply.last().map(Apply::last) {
                            node.report_applied(last.0).unwrap();
                        }
                        late.extend(out.messages.into_iter().map(|m| (*group, m)));
                    }
                }
            }
            for (group, m) in late {
                if self.cut != Some(m.to) && self.cut != Some(m.from) {
                    drop(self.processes.get_mut(&m.to).unwrap().nodes.get_mut(&group).unwrap().step(m));
                }
            }
            if !moved && !waited {
                return;
            }
        }
    }

    /// The sum of all terms: it rises with each election.
    pub fn terms(&self) -> u64 {
        self.processes.values().flat_map(|p| p.nodes.values().map(|n| n.status().term)).sum()
    }

    /// Ticks every node once, and settles.
    pub fn tick(&mut self) {
        for process in self.processes.values_mut() {
            process.nodes.values_mut().for_each(|node| node.tick().unwrap());
        }
        self.settle();
    }
}
