//! A random search that deletes each member as soon as its driver says that it was removed.
//!
//! Leaders change their members while messages are lost and reordered, and members lose power. When
//! the faults end, the members that remain must commit a command.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use raft::StateRole;
use raft::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use raft::eraftpb::{ConfChangeSingle, ConfChangeV2, ConfState, Message};
use seawall::io::sim::{CrashStyle, Rng, SimDisk};
use seawall::raft::{Apply, ChangeOutcome, Node, NodeConfig, NodeError, ReadyLoop, Refusal, Work};
use seawall_test_support::node::SOON;
use seawall_test_support::raft::conf;
use seawall_test_support::search::{seeds, sized};

use super::member::Member;
use super::{GROUP, options};

const IDS: u64 = 5;
const STEPS: usize = 3000;
const LAST_COMMAND: u8 = 255;

fn lists(members: &ConfState, id: u64) -> bool {
    members.voters.iter().chain(&members.learners).chain(&members.voters_outgoing).any(|listed| *listed == id)
}

enum Face {
    Loop(Box<Member>),
    Node { node: Box<Node>, state: Vec<u8>, unapplied: VecDeque<Apply> },
}

struct Process {
    face: Face,
    disk: SimDisk,
    is_removed: bool,
}

impl Process {
    fn start(is_node: bool, id: u64, disk: SimDisk, members: ConfState) -> Process {
        let log = options(false).open_on(Arc::new(disk.clone())).unwrap();
        let storage = log.group(GROUP).unwrap_or_else(|| log.create_group(GROUP, members).unwrap());
        // Raft would draw the timeouts itself, and a seed would not repeat its episode.
        let timeout = 10 + 2 * (id as usize - 1);
        let face = if is_node {
            let config = NodeConfig::new(id).election_timeout(timeout..timeout + 1);
            let node = Box::new(Node::new(config, storage).unwrap());
            Face::Node { node, state: Vec::new(), unapplied: VecDeque::new() }
        } else {
            let mut config = ReadyLoop::config(id);
            config.election_tick = 10;
            config.min_election_tick = timeout;
            config.max_election_tick = timeout + 1;
            Face::Loop(Box::new(Member::start(&config, storage)))
        };
        Process { face, disk, is_removed: false }
    }

    /// Does all the work or some of it, and returns the messages.
    fn work(&mut self, does_all: bool, rng: &mut Rng) -> Vec<Message> {
        match &mut self.face {
            Face::Loop(member) => {
                let take = if does_all { ReadyLoop::next } else { ReadyLoop::try_next };
                while let Some(work) = take(&mut member.ready_loop, &mut member.raw).unwrap() {
                    for entry in if let Work::Apply(entries) = &work { &entries[..] } else { &[] } {
                        if let Some(ChangeOutcome::Applied(after)) = member.ready_loop.change_outcome(entry) {
                            self.is_removed = !lists(&after, member.raw.raft.id);
                        }
                    }
                    member.handle(work);
                    if !does_all {
                        break;
                    }
                }
                std::mem::take(&mut member.outbox)
            }
            Face::Node { node, state, unapplied } => {
                let mut messages = Vec::new();
                loop {
                    let mut output = if does_all { node.wait_durable() } else { node.drive() }.unwrap();
                    let is_quiet = output.is_empty() && unapplied.is_empty() && node.in_flight() == 0;
                    output.inline_snapshots().unwrap();
                    messages.extend(output.messages);
                    unapplied.extend(output.apply);
                    self.is_removed |= output.removed;
                    while (does_all || rng.below(3) == 0)
                        && let Some(apply) = unapplied.pop_front()
                    {
                        if let Apply::Snapshot(snapshot) = &apply {
                            *state = snapshot.data().unwrap();
                        }
                        state.extend(apply.commands().map(|entry| entry.data[0]));
                        node.report_applied(apply.last().0).unwrap();
                    }
                    let applied = node.status().applied;
                    let is_due = output.wanted_snapshot.is_some() || rng.below(200) == 0;
                    if is_due && node.save_snapshot(applied, &*state).is_ok() {
                        node.compact(applied.saturating_sub(node.id() % 2 * 50)).unwrap();
                    }
                    if is_quiet || !does_all {
                        return messages;
                    }
                }
            }
        }
    }

    fn step(&mut self, message: Message) {
        let proves_loss = match &mut self.face {
            Face::Loop(member) => matches!(member.step(message), Err(Refusal::MayHaveLostData { .. })),
            Face::Node { node, .. } => {
                matches!(node.step(message), Err(NodeError::LostEntries { .. } | NodeError::LostTerm { .. }))
            }
        };
        assert!(!proves_loss);
    }

    fn tick(&mut self) {
        match &mut self.face {
            Face::Loop(member) => drop(member.raw.tick()),
            Face::Node { node, .. } => node.tick().unwrap(),
        }
    }

    /// The members, if this one leads them.
    fn leads(&self) -> Option<ConfState> {
        match &self.face {
            Face::Loop(member) => {
                let raft = &member.raw.raft;
                (raft.state == StateRole::Leader).then(|| raft.prs().conf().to_conf_state())
            }
            Face::Node { node, .. } => node.is_leader().then(|| node.conf_state().clone()),
        }
    }

    fn propose(&mut self, command: u8) {
        match &mut self.face {
            Face::Loop(member) => drop(member.propose(b"", &[command])),
            Face::Node { node, .. } => drop(node.propose_untracked(vec![command])),
        }
    }

    fn propose_change(&mut self, change: ConfChangeV2) {
        match &mut self.face {
            // Unlike the loop's call, raft's lets a leader remove itself.
            Face::Loop(member) => drop(member.raw.propose_conf_change(vec![], change)),
            Face::Node { node, .. } => drop(node.propose_conf_change(change, SOON)),
        }
    }

    fn state(&self) -> &[u8] {
        match &self.face {
            Face::Loop(member) => &member.state,
            Face::Node { state, .. } => state,
        }
    }
}

struct Episode {
    rng: Rng,
    is_node: bool,
    processes: BTreeMap<u64, Process>,
    /// The ids that have never been members.
    unused: Vec<u64>,
    in_flight: Vec<Message>,
    /// The longest state so far.
    history: Vec<u8>,
}

impl Episode {
    fn new(seed: u64, is_node: bool) -> Episode {
        let mut rng = Rng::new(seed);
        let (voters, unused): (Vec<u64>, Vec<u64>) =
            (1..=IDS).partition(|id| *id <= 2 || *id == 3 && rng.below(2) == 0);
        let start = |id| {
            let members = conf(if voters.contains(&id) { &voters } else { &[] });
            (id, Process::start(is_node, id, SimDisk::new(), members))
        };
        let processes = (1..=IDS).map(start).collect();
        Episode { rng, is_node, processes, unused, in_flight: Vec::new(), history: Vec::new() }
    }

    fn step(&mut self) {
        let mut id = 1 + self.rng.below(IDS);
        let action = self.rng.below(1000);
        if action < 400 && !self.in_flight.is_empty() {
            let at =
                if self.rng.below(5) == 0 { self.rng.below(self.in_flight.len() as u64) as usize } else { 0 };
            let message =
                if self.rng.below(30) == 0 { self.in_flight[at].clone() } else { self.in_flight.remove(at) };
            id = message.to;
            if self.rng.below(8) != 0 {
                self.deliver(message);
            }
        }
        let Some(mut process) = self.processes.remove(&id) else { return };
        match (action, process.leads()) {
            (400..700, _) => process.tick(),
            (700..760, Some(_)) => process.propose(self.rng.below(LAST_COMMAND.into()) as u8),
            (760..800, Some(members)) if members.voters_outgoing.is_empty() => {
                let change = self.any_change(&members);
                if !change.changes.is_empty() {
                    process.propose_change(change);
                }
            }
            (800..806, _) => {
                process =
                    Process::start(self.is_node, id, process.disk.crash(CrashStyle::LoseAll), conf(&[]));
            }
            _ => {}
        }
        self.processes.insert(id, process);
        let does_all = self.rng.below(2) == 0;
        self.work(id, does_all);
    }

    fn any_change(&mut self, members: &ConfState) -> ConfChangeV2 {
        let mut change = ConfChangeV2::default();
        for _ in 0..=self.rng.below(2) {
            let id = 1 + self.rng.below(IDS);
            let kind = [AddNode, AddLearnerNode, RemoveNode][self.rng.below(3) as usize];
            let is_new = self.unused.contains(&id) && kind != RemoveNode;
            if (is_new || lists(members, id)) && change.changes.iter().all(|other| other.node_id != id) {
                self.unused.retain(|other| *other != id);
                let mut single = ConfChangeSingle { node_id: id, ..ConfChangeSingle::default() };
                single.set_change_type(if is_new { AddLearnerNode } else { kind });
                change.changes.push(single);
            }
        }
        change
    }

    fn deliver(&mut self, message: Message) {
        if let Some(process) = self.processes.get_mut(&message.to) {
            process.step(message);
        }
    }

    /// A deleted member's last messages are lost.
    fn work(&mut self, id: u64, does_all: bool) {
        let Some(process) = self.processes.get_mut(&id) else { return };
        self.in_flight.extend(process.work(does_all, &mut self.rng));
        let shared = process.state().len().min(self.history.len());
        assert_eq!(process.state()[..shared], self.history[..shared]);
        self.history.extend(&process.state()[shared..]);
        if process.is_removed {
            self.processes.remove(&id);
            self.in_flight.retain(|message| message.from != id);
        }
    }

    /// Runs without faults. Returns whether each member applies a last command.
    fn recovers(&mut self) -> bool {
        (0..1000).any(|_| {
            let mut led = None;
            for process in self.processes.values_mut() {
                process.tick();
                if let Some(members) = process.leads() {
                    led = Some(members);
                    process.propose(LAST_COMMAND);
                }
            }
            for _ in 0..4 {
                std::mem::take(&mut self.in_flight).into_iter().for_each(|message| self.deliver(message));
                (1..=IDS).for_each(|id| self.work(id, true));
            }
            led.is_some_and(|members| {
                let mut remaining = self.processes.iter().filter(|(id, _)| lists(&members, **id));
                remaining.all(|(_, process)| process.state().contains(&LAST_COMMAND))
            })
        })
    }
}

fn search(is_node: bool) {
    let mut deleted = 0;
    for seed in seeds(0..sized(16, 64)) {
        let mut episode = Episode::new(seed, is_node);
        (0..STEPS).for_each(|_| episode.step());
        deleted += IDS as usize - episode.processes.len();
        assert!(episode.recovers());
    }
    assert!(deleted > 0);
    println!("{deleted} members were deleted");
}

#[test]
fn loops_outlive_their_deleted_members() {
    search(false);
}

#[test]
fn nodes_outlive_their_deleted_members() {
    search(true);
}
