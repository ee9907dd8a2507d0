//! A simulated process: one disk, one log, and a node and state machine per group. It starts from
//! its disk through the public API, as an application would.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use raft::eraftpb::ConfState;
use seawall::Options;
use seawall::io::sim::{Rng, SimDisk};
use seawall::raft::{
    Apply, GroupStorage, Node, NodeConfig, NodeError, Provided, RaftLog, RaftOptions, SnapshotData,
    SnapshotProvider, SnapshotRequest, SnapshotWriter,
};

use super::machine::Machine;
use super::read_faults::{ReadFaultDisk, ReadFaults};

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

/// The synced state of a durable state machine.
#[derive(Clone, Debug, Default)]
pub struct Database {
    pub machine: Machine,
    pub members: ConfState,
}

/// The databases of a process, by group.
type Databases = Arc<Mutex<BTreeMap<u64, Database>>>;

/// Builds a snapshot on demand, after several requests.
struct SnapshotBuilder {
    databases: Databases,
    asked: Mutex<u64>,
}

impl SnapshotProvider for SnapshotBuilder {
    fn provide(&self, request: &SnapshotRequest) -> Provided {
        let mut asked = self.asked.lock();
        *asked += 1;
        match self.databases.lock().get(&request.group) {
            Some(Database { machine, .. }) if !asked.is_multiple_of(3) && machine.index > 0 => {
                Provided::Snapshot {
                    index: machine.index,
                    data: SnapshotData::from_bytes(machine.encode(&mut Rng::new(machine.hash))),
                }
            }
            _ => Provided::BeingMade,
        }
    }
}

/// Configuration of logs and nodes.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub segment: u64,
    /// The node with the shortest election timeout.
    pub turn: u64,
    pub relocate: u64,
    pub pre_vote: bool,
    pub check_quorum: bool,
    pub repairs: bool,
}

impl Setup {
    pub fn of(rng: &mut Rng) -> Self {
        let segment = [24, 32, 64, 128][rng.below(4) as usize] << 10;
        let relocate = [0, 8 << 10, 8 << 20][rng.below(3) as usize];
        let pre_vote = rng.below(4) > 0;
        let check_quorum = rng.below(4) > 0;
        Setup { segment, turn: rng.below(5), relocate, pre_vote, check_quorum, repairs: false }
    }

    pub fn open(&self, id: u64, disk: &SimDisk) -> seawall::raft::Result<RaftLog> {
        self.options(id).open_on(Arc::new(disk.clone()))
    }

    fn options(&self, id: u64) -> RaftOptions {
        let wal = Options::new().segment_size(self.segment).mmap(false).threads(false);
        RaftOptions::new().node_id(id).wal(wal).snapshot_chunk(1000).max_relocated_size(self.relocate)
    }

    /// Small enough that limits are reached, and that a batch fits into a segment.
    fn node(&self, id: u64, timeout: usize) -> NodeConfig {
        NodeConfig::new(id)
            .election_timeout(timeout..timeout + 1)
            .pre_vote(self.pre_vote)
            .repair_from_peers(self.repairs)
            .check_quorum(self.check_quorum)
            .max_message_size(1500)
            .max_inflight_messages(8)
            .max_apply_size(2000)
            .max_entry_size(2048)
            .max_unwritten_size(4096)
            .max_unapplied_size(6000)
    }
}

/// A node and what belongs to it.
pub struct Replica {
    pub node: Node,
    /// Work that the node handed out and that is not applied yet.
    pub waiting: VecDeque<Apply>,
    pub machine: Machine,
    /// A snapshot that is being saved in the background.
    pub writer: Option<(SnapshotWriter, Vec<u8>)>,
    /// A snapshot that the database has installed, which was not reported yet.
    pub unreported: Option<u64>,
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
    databases: Databases,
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
            completed: 0,
            to_declare: BTreeSet::new(),
            was_wiped: BTreeSet::new(),
        }
    }

    /// Opens the log and starts a node for each group in it.
    pub fn start(&mut self, rng: &mut Rng) -> Result<(), NodeError> {
        let mut options = self.setup.options(self.id);
        if self.keeping == Persistence::OnDemand {
            let maker = SnapshotBuilder { databases: Arc::clone(&self.databases), asked: Mutex::new(0) };
            options = options.snapshots_on_demand(Arc::new(maker));
        }
        self.read_faults = Arc::new(self.read_faults.restarted());
        let log = options.open_on(ReadFaultDisk::of(&self.disk, &self.read_faults))?;
        let mut running = Running { replicas: BTreeMap::new(), log };
        for group in running.log.groups() {
            if let Some(storage) = running.log.group(group) {
                running.replicas.insert(group, self.replica(storage, rng)?);
            }
        }
        self.running = Some(running);
        Ok(())
    }

    fn replica(&mut self, storage: GroupStorage, rng: &mut Rng) -> Result<Replica, NodeError> {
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
                let database = self.databases.lock().get(&group).cloned().unwrap_or_default();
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
        Ok(Replica { node, waiting: VecDeque::new(), machine, writer: None, unreported: None })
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
        self.databases.lock().clear();
        self.was_wiped.extend(&groups);
        self.to_declare.extend(groups);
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

    /// The database is synced.
    pub fn sync(&mut self, group: u64, database: Database) {
        self.databases.lock().insert(group, database);
    }
}
