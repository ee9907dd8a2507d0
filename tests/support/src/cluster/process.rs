//! A simulated process: one disk, one log, and a node and state machine per group. It starts from
//! its disk through the public API, as an application would.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use raft::eraftpb::ConfState;
use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::{Rng, SimDisk};
use seawall::raft::{GroupStorage, Node, NodeConfig, NodeError, RaftLog, RaftOptions, SnapshotWriter};

use super::database::{Database, Databases};
use super::driver::{Driver, Item};
use super::machine::Machine;
use super::plan::{LoopPlan, flip, pick};
use super::read_faults::{ReadFaultDisk, ReadFaults};
use super::ready_loop::{App, LoopDriver};
use super::real_stalls::Woken;
use crate::codec::Padding;
use crate::gated_disk::Gate;
use crate::intercepted_disk::InterceptedDisk;

/// How much of a state machine survives the end of its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// It is in memory: it starts from the newest snapshot.
    Nothing,
    /// It is fully durable, including its applied index.
    All,
    /// It is fully durable, but relies on the log for its applied index, so it receives some
    /// entries twice.
    AllButAppliedIndex,
    /// It is durable as of its last sync, and builds snapshots on demand.
    OnDemand,
}

/// Configuration of logs and nodes.
#[derive(Clone)]
pub struct Setup {
    pub segment: u64,
    /// The node with the shortest election timeout.
    pub turn: u64,
    pub relocate: u64,
    pub pre_vote: bool,
    pub check_quorum: bool,
    pub repairs: bool,
    pub has_threads: bool,
    /// Whether the log's codec enlarges small entries several times.
    pub pads: bool,
    /// Raft's priority of each process.
    pub priorities: [i64; 5],
    /// The limits of a `Node`.
    pub max_message_size: u64,
    pub max_unwritten_size: u64,
    /// Set if `ReadyLoop`s drive the groups.
    pub ready_loop: Option<LoopPlan>,
}

impl Setup {
    pub fn of(rng: &mut Rng) -> Self {
        let segment = [24, 32, 64, 128][rng.below(4) as usize] << 10;
        let relocate = [0, 8 << 10, 8 << 20][rng.below(3) as usize];
        let pre_vote = rng.below(4) > 0;
        let check_quorum = rng.below(4) > 0;
        let turn = rng.below(5);
        Setup {
            segment,
            turn,
            relocate,
            pre_vote,
            check_quorum,
            repairs: false,
            has_threads: false,
            pads: false,
            priorities: [0; 5],
            max_message_size: 1500,
            max_unwritten_size: 4096,
            ready_loop: None,
        }
    }

    /// Draws the options that only the wider mixes vary.
    pub fn widen(&mut self, rng: &mut Rng) {
        self.pads = rng.below(3) == 0;
        self.max_message_size = pick(rng, &[1, 1500, 1 << 20]);
        self.max_unwritten_size = pick(rng, &[4096, u64::MAX]);
        // Raft panics at priorities in term 0, unless the driver sees the messages.
        let calls_raw_node = self.ready_loop.as_ref().is_some_and(|plan| plan.calls_raw_node);
        if flip(rng) && !calls_raw_node {
            self.priorities = [0; 5].map(|_| pick(rng, &[i64::MIN, 0, 0, 1, i64::MAX]));
        }
    }

    pub fn open(&self, id: u64, disk: &SimDisk) -> seawall::raft::Result<RaftLog> {
        disk.set_space(None);
        Setup { has_threads: false, ..self.clone() }.options(id).open_on(Arc::new(disk.clone()))
    }

    fn options(&self, id: u64) -> RaftOptions {
        let mut wal = Options::new().segment_size(self.segment).mmap(false).threads(self.has_threads);
        if self.has_threads {
            wal = wal.max_staged_size(8 << 10);
        }
        if self.pads {
            wal = wal.codec(Arc::new(Padding));
        }
        if self.ready_loop.is_some() {
            // By default a burst leaves up to 16 spare files, which is the whole bound on space.
            wal = wal.spare_segments(2);
        }
        RaftOptions::new()
            .create_by_default()
            .node_id(id)
            .wal(wal)
            .snapshot_chunk(1000)
            .max_relocated_size(self.relocate)
    }

    /// Small enough that limits are reached, and that a batch fits into a segment.
    fn node(&self, id: u64, timeout: usize) -> NodeConfig {
        NodeConfig::new(id)
            .election_timeout(timeout..timeout + 1)
            .pre_vote(self.pre_vote)
            .repair_from_peers(self.repairs)
            .check_quorum(self.check_quorum)
            .priority(self.priorities[id as usize - 1])
            .max_message_size(self.max_message_size)
            .max_inflight_messages(8)
            .max_apply_size(2000)
            .max_entry_size(2048)
            .max_unwritten_size(self.max_unwritten_size)
            .max_unapplied_size(6000)
    }
}

/// A driver and what belongs to it. A `ReadyLoop`'s application has a state machine of its own,
/// which `machine` follows in order to check it.
pub struct Replica {
    pub driver: Box<dyn Driver>,
    pub woken: Arc<Woken>,
    /// Work that a `Node` handed out and that is not applied yet.
    pub waiting: VecDeque<Item>,
    pub machine: Machine,
    /// A snapshot that is being saved in the background.
    pub writer: Option<(SnapshotWriter, Vec<u8>)>,
    /// A snapshot that the database has installed, which was not reported yet.
    pub unreported: Option<u64>,
}

impl Replica {
    fn new(mut driver: Box<dyn Driver>, machine: Machine, setup: &Setup) -> Replica {
        let woken = Arc::new(Woken::default());
        if setup.has_threads {
            driver.set_waker(&Arc::clone(&woken).into());
        }
        Replica { driver, woken, waiting: VecDeque::new(), machine, writer: None, unreported: None }
    }

    /// For the actions that only episodes with `Node`s have.
    pub fn node(&self) -> &Node {
        self.driver.as_node().unwrap()
    }

    pub fn node_mut(&mut self) -> &mut Node {
        self.driver.as_node_mut().unwrap()
    }
}

pub struct Running {
    pub replicas: BTreeMap<u64, Replica>,
    pub log: RaftLog,
}

impl Running {
    pub fn is_poisoned(&self) -> bool {
        self.log.wal().stats().poisonings > 0
    }
}

pub struct Process {
    pub id: u64,
    pub disk: SimDisk,
    /// The read faults of the running process.
    pub read_faults: Arc<ReadFaults>,
    pub setup: Setup,
    pub keeping: Persistence,
    pub running: Option<Running>,
    /// State machines that outlive the process.
    kept: BTreeMap<u64, Machine>,
    /// The durable state machines that build snapshots on demand.
    pub databases: Databases,
    /// Stalls the disk of a log with threads.
    pub gate: Arc<Gate>,
    /// Whether the application will fail to turn on the streaming of snapshots, and whether it has.
    pub forgets_streaming: bool,
    pub has_forgotten_streaming: bool,
    /// Installations of snapshots that were completed at a start.
    pub completed: u64,
    /// Groups that this process lost in a wipe and has not yet declared as restored.
    pub to_declare: BTreeSet<u64>,
    /// Groups that this process has ever lost in a wipe.
    pub was_wiped: BTreeSet<u64>,
}

impl Process {
    pub fn new(id: u64, setup: Setup, keeping: Persistence) -> Self {
        Process {
            id,
            disk: SimDisk::new(),
            read_faults: Arc::default(),
            setup,
            keeping,
            running: None,
            kept: BTreeMap::new(),
            databases: Databases::default(),
            gate: Arc::default(),
            forgets_streaming: false,
            has_forgotten_streaming: false,
            completed: 0,
            to_declare: BTreeSet::new(),
            was_wiped: BTreeSet::new(),
        }
    }

    /// Opens the log and starts a node for each group in it.
    pub fn start(&mut self, rng: &mut Rng) -> Result<(), NodeError> {
        let mut options = self.setup.options(self.id);
        if self.keeping == Persistence::OnDemand {
            options = options.snapshots_on_demand(self.databases.quick_provider());
        }
        self.read_faults = Arc::new(self.read_faults.restarted());
        let mut disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        if self.setup.has_threads {
            disk = InterceptedDisk::wrap(disk, Arc::clone(&self.gate));
        }
        let log = options.open_on(ReadFaultDisk::of(disk, &self.read_faults))?;
        let mut running = Running { replicas: BTreeMap::new(), log };
        for group in running.log.groups() {
            if let Some(storage) = running.log.group(group) {
                running.replicas.insert(group, self.replica(storage, rng)?);
            }
        }
        self.running = Some(running);
        Ok(())
    }

    pub fn disk_bytes(&self) -> u64 {
        self.disk
            .files()
            .iter()
            .filter_map(|name| self.disk.contents(name))
            .map(|bytes| bytes.len() as u64)
            .sum()
    }

    fn replica(&mut self, storage: GroupStorage, rng: &mut Rng) -> Result<Replica, NodeError> {
        match self.setup.ready_loop.clone() {
            Some(mut plan) => {
                plan.config.priority = self.setup.priorities[self.id as usize - 1];
                self.start_loop(&plan, storage, rng)
            }
            None => self.start_node(storage, rng),
        }
    }

    fn start_loop(
        &mut self,
        plan: &LoopPlan,
        storage: GroupStorage,
        rng: &mut Rng,
    ) -> Result<Replica, NodeError> {
        let group = storage.id();
        let state = match self.keeping {
            Persistence::OnDemand => self.databases.get(group),
            _ => Database {
                machine: self.kept.get(&group).copied().unwrap_or_default(),
                ..Database::default()
            },
        };
        let machine = state.machine;
        let mut app = App::new(state, &storage, &self.read_faults);
        if self.keeping == Persistence::OnDemand {
            app = app.in_database(&self.databases);
        }
        if self.forgets_streaming {
            self.has_forgotten_streaming = true;
        } else if plan.streams_snapshots {
            app.stream_snapshots();
        }
        let is_behind = storage.recovered().last_index < machine.index;
        let driver = LoopDriver::start(self.id, plan, storage, app, rng.draw())?;
        self.completed += u64::from(is_behind);
        Ok(Replica::new(Box::new(driver), machine, &self.setup))
    }

    fn start_node(&mut self, storage: GroupStorage, rng: &mut Rng) -> Result<Replica, NodeError> {
        let group = storage.id();
        let mut machine = self.kept.get(&group).copied().unwrap_or_default();
        let lacks_snapshot = self.setup.repairs && storage.find_corrupt_snapshot()?.is_some();
        if let Some((index, _)) = storage.recovered().snapshot
            && index > machine.index
            && !lacks_snapshot
            && let Some(restored) = storage.snapshot_data()?.and_then(|s| {
                let meta = s.get_metadata();
                Machine::restored((meta.index, meta.term), s.get_data())
            })
        {
            machine = restored;
        }
        // Give each member a different timeout, or elections could split forever.
        let place = (self.id + group + self.setup.turn) % 5;
        let mut config = self.setup.node(self.id, 10 + (2 * place + rng.below(2)) as usize);
        match self.keeping {
            Persistence::AllButAppliedIndex if !lacks_snapshot => {}
            Persistence::Nothing | Persistence::All | Persistence::AllButAppliedIndex => {
                config = config.applied(machine.index, machine.term)
            }
            Persistence::OnDemand => {
                let database = self.databases.get(group);
                machine = database.machine;
                config = config.state_machine(machine.index, machine.term, database.members);
            }
        }
        let behind = storage.recovered().last_index < machine.index;
        if self.to_declare.contains(&group) {
            config = config.restored_from_backup();
        }
        let node = Node::new(config, storage)?;
        // The declaration is durable now.
        self.to_declare.remove(&group);
        self.completed += u64::from(behind);
        Ok(Replica::new(Box::new(node), machine, &self.setup))
    }

    /// Creates a group that starts with these members, unless it exists.
    pub fn join(&mut self, group: u64, members: ConfState, rng: &mut Rng) -> Result<(), NodeError> {
        let Some(mut running) = self.running.take() else { return Ok(()) };
        let made = match running.log.group(group) {
            Some(_) => Ok(()),
            None => running.log.create_group(group, members).map_err(NodeError::from).and_then(|storage| {
                running.replicas.insert(group, self.replica(storage, rng)?);
                Ok(())
            }),
        };
        self.running = Some(running);
        made
    }

    /// Restarts one group's node without reopening the log.
    pub fn replace(&mut self, group: u64, rng: &mut Rng) -> Result<(), NodeError> {
        let Some(mut running) = self.running.take() else { return Ok(()) };
        running.replicas.remove(&group);
        let storage = running.log.group(group);
        let made = storage.map(|storage| self.replica(storage, rng)).transpose();
        let made = made.map(|replica| running.replicas.extend(replica.map(|replica| (group, replica))));
        self.running = Some(running);
        made
    }

    /// Replaces the process's disk with an empty one and discards its state machines.
    pub fn wiped(&mut self, disk: SimDisk, groups: BTreeSet<u64>) {
        self.disk = disk;
        self.read_faults = Arc::default();
        self.kept.clear();
        self.databases = Databases::default();
        self.was_wiped.extend(&groups);
        self.to_declare.extend(groups);
    }

    /// A member of high priority can keep the others from being elected, even if it cannot win.
    pub fn end_priorities(&mut self) {
        self.setup.priorities = [0; 5];
        let replicas = self.running.iter_mut().flat_map(|running| running.replicas.values_mut());
        replicas.filter_map(|replica| replica.driver.as_loop()).for_each(LoopDriver::end_priority);
    }

    /// Switches to a configuration that guarantees progress, effective from the next start.
    pub fn reasonable(&mut self) {
        // Timeouts are fixed here, so a node that cannot win would otherwise disturb the one that
        // can forever.
        self.setup.pre_vote = true;
        // A state machine that is ahead of its node's applied index cannot save a snapshot. A newly
        // added member refuses an older snapshot, so the group could wait for that member forever.
        if self.keeping == Persistence::AllButAppliedIndex {
            self.keeping = Persistence::All;
        }
    }

    /// Saves the state machine's progress so that it survives a restart.
    pub fn keep(&mut self, group: u64, machine: Machine) {
        if matches!(self.keeping, Persistence::All | Persistence::AllButAppliedIndex) {
            self.kept.insert(group, machine);
        }
    }
}
