//! A Raft group in one process, in which the test controls when each message is delivered, each
//! write becomes durable and each entry is applied.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use raft::prelude::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Message,
};
use seawall::Options;
use seawall::io::RealDisk;
use seawall::raft::{
    Apply, Node, NodeConfig, NodeError, Output, Proposal, RaftLog, RaftOptions, RepairMessage, Role,
    SnapshotPolicy,
};
use tempfile::TempDir;

use crate::intercepted_disk::{InterceptedDisk, Interceptor, Op};

pub const GROUP: u64 = 7;
/// A segment size that is quick to preallocate.
pub const SMALL: u64 = 1 << 20;
/// The default segment size.
pub const LARGE: u64 = 64 << 20;
pub const SOON: Duration = Duration::from_secs(30);

#[derive(Debug, Default, Clone, Copy, PartialEq)]
enum Mode {
    #[default]
    Open,
    Shut,
    Failing,
}

/// Blocks or fails every fsync of a disk.
#[derive(Debug, Default)]
pub struct Gate {
    mode: Mutex<Mode>,
    changed: Condvar,
}

/// The OS error code for a device I/O error.
const DEVICE_FAILED: i32 = if cfg!(windows) { 1117 } else { 5 };

impl Gate {
    fn set(&self, mode: Mode) {
        *self.mode.lock().unwrap() = mode;
        self.changed.notify_all();
    }

    pub fn shut(&self) {
        self.set(Mode::Shut);
    }

    pub fn open(&self) {
        self.set(Mode::Open);
    }

    pub fn fail(&self) {
        self.set(Mode::Failing);
    }

    fn is_shut(&self) -> bool {
        *self.mode.lock().unwrap() == Mode::Shut
    }

    fn pass(&self) -> io::Result<()> {
        let mode = self.changed.wait_while(self.mode.lock().unwrap(), |mode| *mode == Mode::Shut).unwrap();
        match *mode {
            Mode::Failing => Err(io::Error::from_raw_os_error(DEVICE_FAILED)),
            _ => Ok(()),
        }
    }
}

impl Interceptor for Arc<Gate> {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if matches!(op, Op::SyncDirectory | Op::SyncPath | Op::SyncData | Op::SyncAll) {
            self.pass()?;
        }
        call()
    }

    /// Snapshots live in the subdirectory, which bypasses the gate: their files are written before
    /// the batch that refers to them.
    fn for_subdirectory(&self) -> Option<Self> {
        None
    }
}

pub fn open_log(id: u64, dir: &Path, gate: &Arc<Gate>, segment: u64) -> RaftLog {
    let inner = Arc::new(RealDisk::open_or_create(dir).unwrap());
    let disk = InterceptedDisk::wrap(inner, Arc::clone(gate));
    let options = Options::new().segment_size(segment).without_timers();
    RaftOptions::new().create_by_default().node_id(id).wal(options).open_on(disk).unwrap()
}

/// Opens a member's log, at each start.
type OpenLog = Box<dyn Fn() -> RaftLog + Send>;

/// One member: a log, a node on it while it runs, and a state machine in memory.
pub struct Member {
    pub id: u64,
    pub gate: Arc<Gate>,
    open_log: OpenLog,
    /// `None` on a simulated disk.
    dir: Option<PathBuf>,
    /// Removes the directory on drop, if this member created it.
    made: Option<TempDir>,
    log: Option<RaftLog>,
    node: Option<Node>,
    /// The state machine: the commands, by index.
    pub commands: BTreeMap<u64, Vec<u8>>,
    /// Work that the node handed out while `slow` was set and that is not applied yet.
    pub waiting: Vec<Apply>,
    /// Whether the state machine is paused.
    pub slow: bool,
    /// Whether the state machine saves a snapshot when the node asks for one.
    pub saves_wanted_snapshots: bool,
    pub reads: Vec<(seawall::raft::ReadId, u64)>,
    pub failed_reads: Vec<(seawall::raft::ReadId, seawall::raft::ReadError)>,
    /// Whether the node reported that it was removed from the group.
    pub removed: bool,
    pub config: NodeConfig,
    /// The repair messages that are not sent yet.
    repairs: Vec<RepairMessage>,
}

impl Member {
    pub fn new(id: u64, voters: &[u64], learners: &[u64]) -> Self {
        Self::with_segments(id, voters, learners, SMALL)
    }

    pub fn with_segments(id: u64, voters: &[u64], learners: &[u64], segment: u64) -> Self {
        let dir = TempDir::new().unwrap();
        let mut member = Member::in_directory(id, dir.path().to_owned(), segment);
        let log = (member.open_log)();
        let state = ConfState::from((voters.to_vec(), learners.to_vec()));
        let storage = log.create_group(GROUP, state).unwrap();
        let node = Node::new(NodeConfig::new(id), storage).unwrap();
        member.log = Some(log);
        member.node = Some(node);
        member.made = Some(dir);
        member
    }

    /// Starts a member from an existing directory.
    pub fn found(id: u64, dir: PathBuf) -> Self {
        let mut member = Member::in_directory(id, dir, SMALL);
        member.restart();
        member
    }

    /// Starts a member from an existing log, which its [`Gate`] does not affect.
    pub fn on_log(id: u64, config: NodeConfig, open_log: impl Fn() -> RaftLog + Send + 'static) -> Self {
        let mut member = Member::stopped(id, Box::new(open_log));
        member.config = config;
        member.restart();
        member
    }

    fn in_directory(id: u64, dir: PathBuf, segment: u64) -> Self {
        let gate = Arc::<Gate>::default();
        let open = {
            let dir = dir.clone();
            let gate = Arc::clone(&gate);
            move || open_log(id, &dir, &gate, segment)
        };
        let mut member = Member::stopped(id, Box::new(open));
        member.gate = gate;
        member.dir = Some(dir);
        member
    }

    fn stopped(id: u64, open_log: OpenLog) -> Self {
        Member {
            id,
            gate: Arc::default(),
            open_log,
            dir: None,
            made: None,
            log: None,
            node: None,
            commands: BTreeMap::new(),
            waiting: Vec::new(),
            slow: false,
            saves_wanted_snapshots: false,
            reads: Vec::new(),
            failed_reads: Vec::new(),
            removed: false,
            config: NodeConfig::new(id),
            repairs: Vec::new(),
        }
    }

    pub fn node(&mut self) -> &mut Node {
        self.node.as_mut().unwrap()
    }

    pub fn dir(&self) -> &Path {
        self.dir.as_deref().unwrap()
    }

    pub fn log(&self) -> &RaftLog {
        self.log.as_ref().unwrap()
    }

    pub fn drop_node(&mut self) {
        self.node = None;
    }

    pub fn stop(&mut self) {
        self.node = None;
        self.log = None;
        self.waiting.clear();
    }

    /// Restarts the node from its disk. The state machine keeps its state up to the index at which
    /// the node starts, as a durable one would.
    pub fn start(&mut self, config: NodeConfig) -> Result<(), NodeError> {
        self.stop();
        self.gate.open();
        let log = (self.open_log)();
        let storage = log.group(GROUP).unwrap();
        self.log = Some(log);
        let node = Node::new(config, storage)?;
        self.commands.split_off(&(node.status().applied + 1));
        self.node = Some(node);
        Ok(())
    }

    /// Restarts the node and rebuilds the state machine from the newest snapshot, unless that is
    /// corrupt.
    pub fn restart(&mut self) {
        self.stop();
        let log = (self.open_log)();
        let storage = log.group(GROUP).unwrap();
        self.commands.clear();
        let mut at = (0, 0);
        if storage.find_corrupt_snapshot().unwrap().is_none()
            && let Some(snapshot) = storage.snapshot_data().unwrap()
        {
            at = (snapshot.get_metadata().index, snapshot.get_metadata().term);
            self.commands = decode(snapshot.get_data());
        }
        self.log = Some(log);
        self.node = Some(Node::new(self.config.clone().applied(at.0, at.1), storage).unwrap());
    }

    /// Applies one item and reports it to the node.
    pub fn apply(&mut self, apply: Apply) {
        if let Apply::Snapshot(snapshot) = &apply {
            self.commands = decode(&snapshot.data().unwrap());
        }
        for entry in apply.commands() {
            assert_eq!(self.commands.insert(entry.index, entry.data.to_vec()), None, "applied twice");
        }
        let node = self.node();
        match node.storage().snapshot_policy() {
            SnapshotPolicy::OnDemand => node.report_durably_applied(apply.last().0).unwrap(),
            _ => node.report_applied(apply.last().0).unwrap(),
        }
    }

    pub fn apply_all(&mut self) {
        for apply in std::mem::take(&mut self.waiting) {
            self.apply(apply);
        }
    }

    /// Processes an output; returns the messages to send.
    pub fn take(&mut self, mut out: Output) -> Vec<Message> {
        if let Err(e) = out.inline_snapshots() {
            assert_eq!(e.kind(), io::ErrorKind::InvalidData, "only a corrupt snapshot stays unsent: {e}");
        }
        self.repairs.extend(out.repairs);
        self.waiting.extend(out.apply);
        self.reads.extend(out.reads);
        self.failed_reads.extend(out.failed_reads);
        self.removed |= out.removed;
        if !self.slow {
            self.apply_all();
        }
        if self.saves_wanted_snapshots && out.wanted_snapshot.is_some() {
            let data = self.snapshot_data();
            let node = self.node();
            // The node asks again if the state machine is not far enough.
            node.save_snapshot(node.status().applied, data).ok();
        }
        out.messages
    }

    /// Drives the node until all remaining work waits for an fsync that its [`Gate`] blocks.
    pub fn settle(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        loop {
            let out = match self.node().drive() {
                Ok(out) => out,
                Err(_) => return messages,
            };
            let quiet = out.is_empty();
            messages.extend(self.take(out));
            if quiet && (self.node().in_flight() == 0 || self.gate.is_shut()) {
                return messages;
            }
            if !self.gate.is_shut() && self.node().in_flight() > 0 {
                match self.node().wait_durable() {
                    Ok(out) => messages.extend(self.take(out)),
                    Err(_) => return messages,
                }
            }
        }
    }

    /// Waits for the node's writes until one of them releases something.
    pub fn next_output(&mut self) -> Output {
        loop {
            let out = self.node().wait_durable().unwrap();
            if !out.is_empty() || self.node().in_flight() == 0 {
                return out;
            }
        }
    }

    pub fn snapshot_data(&self) -> Vec<u8> {
        encode(&self.commands)
    }
}

impl Drop for Member {
    /// Closing a log waits for its disk, so open the gate: a failing test must not hang.
    fn drop(&mut self) {
        self.gate.open();
    }
}

pub fn encode(commands: &BTreeMap<u64, Vec<u8>>) -> Vec<u8> {
    let mut out = Vec::new();
    for (index, data) in commands {
        out.extend_from_slice(&index.to_le_bytes());
        out.extend_from_slice(&(data.len() as u64).to_le_bytes());
        out.extend_from_slice(data);
    }
    out
}

pub fn decode(mut bytes: &[u8]) -> BTreeMap<u64, Vec<u8>> {
    let mut commands = BTreeMap::new();
    while let Some((head, rest)) = bytes.split_at_checked(16) {
        let index = u64::from_le_bytes(head[..8].try_into().unwrap());
        let len = u64::from_le_bytes(head[8..].try_into().unwrap()) as usize;
        commands.insert(index, rest[..len].to_vec());
        bytes = &rest[len..];
    }
    commands
}

/// A group and the network between its members.
pub struct Group {
    pub members: BTreeMap<u64, Member>,
    /// The nodes that are partitioned from the rest.
    pub cut: BTreeSet<u64>,
    /// The number of snapshots that were sent.
    pub snapshots: usize,
}

impl Group {
    pub fn new(voters: &[u64]) -> Self {
        Self::with_learners(voters, &[])
    }

    pub fn with_learners(voters: &[u64], learners: &[u64]) -> Self {
        let ids = voters.iter().chain(learners);
        Group::of(ids.map(|id| Member::new(*id, voters, learners)))
    }

    pub fn of(members: impl IntoIterator<Item = Member>) -> Self {
        let members = members.into_iter().map(|member| (member.id, member)).collect();
        Group { members, cut: BTreeSet::new(), snapshots: 0 }
    }

    /// Makes a proposal at the partitioned node 1, while node 2 continues and compacts, so that
    /// node 1 later receives a snapshot that covers the proposal's index.
    pub fn proposal_passed_by_a_snapshot(&mut self) -> Proposal {
        self.elect(1);
        self.cut = [1].into();
        let open = self.propose(1, b"?");
        self.settle();
        self.elect(2);
        for n in 0..10_u8 {
            let _open = self.propose(2, &[n]);
        }
        self.settle();
        let applied = self.node(2).status().applied;
        let data = self.member(2).snapshot_data();
        self.node(2).save_snapshot(applied, data).unwrap();
        self.node(2).compact(applied).unwrap();
        self.cut.clear();
        self.run(5);
        open
    }

    pub fn member(&mut self, id: u64) -> &mut Member {
        self.members.get_mut(&id).unwrap()
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.member(id).node()
    }

    /// Delivers messages and completes writes until the group is idle.
    pub fn settle(&mut self) {
        loop {
            let mut messages = Vec::new();
            let mut repairs = Vec::new();
            for member in self.members.values_mut().filter(|m| m.node.is_some()) {
                messages.extend(member.settle());
                repairs.append(&mut member.repairs);
            }
            if messages.is_empty() && repairs.is_empty() {
                return;
            }
            self.deliver(messages);
            self.deliver_repairs(repairs);
        }
    }

    fn deliver_repairs(&mut self, repairs: Vec<RepairMessage>) {
        for repair in repairs {
            if !self.cut.contains(&repair.sender()) && !self.cut.contains(&repair.to()) {
                self.node(repair.to()).step_repair(RepairMessage::decode(&repair.encode()).unwrap()).unwrap();
            }
        }
    }

    pub fn deliver(&mut self, messages: Vec<Message>) {
        for message in messages {
            let snapshot = message.get_msg_type() == raft::eraftpb::MessageType::MsgSnapshot;
            self.snapshots += usize::from(snapshot);
            if self.cut.contains(&message.from) || self.cut.contains(&message.to) {
                continue;
            }
            let from = message.from;
            let to = message.to;
            let delivered = match self.members.get_mut(&to) {
                Some(member) if member.node.is_some() => {
                    let _lost_is_lost = member.node().step(message);
                    true
                }
                _ => false,
            };
            if snapshot && let Some(sender) = self.members.get_mut(&from) {
                sender.node().report_snapshot(to, delivered).unwrap();
            }
        }
    }

    /// Makes this member the leader.
    pub fn elect(&mut self, id: u64) {
        self.settle();
        for _ in 0..50 {
            self.node(id).campaign().unwrap();
            self.settle();
            if self.node(id).is_leader() {
                return;
            }
            let cut = self.cut.clone();
            let mut running = self.members.values_mut().filter(|m| m.node.is_some() && !cut.contains(&m.id));
            if let Some(leader) = running.find(|m| m.node.as_ref().is_some_and(Node::is_leader)) {
                // The leader's heartbeat turns all others into followers, including a previous
                // leader.
                leader.node().tick().unwrap();
                let leader = leader.id;
                self.settle();
                drop(self.node(leader).transfer_leader(id));
                self.settle();
                if self.node(id).is_leader() {
                    return;
                }
            }
            // Let the leases of a partitioned leader expire.
            let ids: Vec<u64> = self.members.keys().copied().filter(|m| !self.cut.contains(m)).collect();
            for _ in 0..3 {
                for id in &ids {
                    if self.members.get(id).is_some_and(|m| m.node.is_some()) {
                        self.node(*id).tick().unwrap();
                    }
                }
            }
            self.settle();
        }
        panic!("{id} was not elected: {}", self.node(id).status());
    }

    pub fn leader(&mut self) -> Option<u64> {
        let led = |m: &mut Member| m.node.is_some() && m.node().status().role == Role::Leader;
        self.members.values_mut().filter_map(|m| led(m).then_some(m.id)).next()
    }

    pub fn tick(&mut self) {
        for member in self.members.values_mut().filter(|m| m.node.is_some()) {
            member.node().tick().unwrap();
        }
        self.settle();
    }

    pub fn run(&mut self, ticks: u64) {
        (0..ticks).for_each(|_| self.tick());
    }

    /// Ticks until all members have the same entries. This can take time, because the leader
    /// fetches old entries on a background thread.
    pub fn tick_until_equal(&mut self) {
        let begun = Instant::now();
        loop {
            self.tick();
            let mut last = self.members.values_mut().map(|m| m.node().status().last);
            let first = last.next();
            if last.all(|other| Some(other) == first) {
                return;
            }
            assert!(begun.elapsed() < SOON, "the members do not become equal");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    pub fn propose(&mut self, at: u64, data: &[u8]) -> Proposal {
        self.node(at).propose(data.to_vec(), SOON).unwrap()
    }

    pub fn commands(&mut self, id: u64) -> Vec<Vec<u8>> {
        self.member(id).commands.values().cloned().collect()
    }
}

/// A configuration change for one member.
pub fn change(id: u64, kind: ConfChangeType) -> ConfChangeV2 {
    let mut change = ConfChangeV2::default();
    change.set_changes(vec![single(id, kind)].into());
    change
}

fn single(id: u64, kind: ConfChangeType) -> ConfChangeSingle {
    let mut single = ConfChangeSingle::default();
    single.node_id = id;
    single.set_change_type(kind);
    single
}

/// A change that adds learners 2 and 3 and stays in the joint configuration.
pub fn two_learners() -> ConfChangeV2 {
    let mut change = ConfChangeV2::default();
    change.set_changes([2, 3].map(|id| single(id, ConfChangeType::AddLearnerNode)).to_vec().into());
    change.set_transition(ConfChangeTransition::Explicit);
    change
}
