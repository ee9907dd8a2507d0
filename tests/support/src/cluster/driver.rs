//! The interface through which the simulation runs a `Node` or a `ReadyLoop`.

use raft::eraftpb::{ConfChangeV2, ConfState, Entry, SnapshotMetadata};
use seawall::raft::{
    ChangeOutcome, GroupStorage, Node, NodeError, NodeResult, Proposal, ReadId, RepairMessage,
};

use super::events::Violation;
use super::network::Envelope;
use super::ready_loop::LoopDriver;

/// The driver under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverKind {
    Node,
    ReadyLoop,
}

/// The state of a member, as the checks see it.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    pub id: u64,
    pub group: u64,
    pub term: u64,
    pub is_leader: bool,
    /// The commit index, as far as the stored log has its entries.
    pub commit: u64,
    /// The commit index in raft's memory.
    pub raft_commit: u64,
    pub first: u64,
    pub last: u64,
    pub handed_out: u64,
    /// A leader's own match index.
    pub own_match: u64,
    /// The lowest index that a leader will send next.
    pub slowest_next: Option<u64>,
    pub is_installing: bool,
    pub has_failed: bool,
    pub has_lost_data: bool,
}

/// Work for a state machine.
#[derive(Clone, Debug)]
pub enum Item {
    Entries(Vec<Entry>),
    Snapshot { metadata: SnapshotMetadata, data: Vec<u8> },
}

impl Item {
    /// The index and term at which this leaves a state machine.
    pub fn last(&self) -> (u64, u64) {
        match self {
            Item::Entries(entries) => entries.last().map_or((0, 0), |entry| (entry.index, entry.term)),
            Item::Snapshot { metadata, .. } => (metadata.index, metadata.term),
        }
    }
}

/// Identifies a read until it is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadKey {
    Id(ReadId),
    Context(Vec<u8>),
}

/// What a driver says about the configuration change at `index`.
#[derive(Clone, Debug)]
pub struct Change {
    pub index: u64,
    pub outcome: Option<ChangeOutcome>,
}

/// Everything that one group has handed out during a call.
#[derive(Debug, Default)]
pub struct Handout {
    pub group: u64,
    pub messages: Vec<Envelope>,
    pub repairs: Vec<RepairMessage>,
    pub items: Vec<Item>,
    pub changes: Vec<Change>,
    pub reads: Vec<(ReadKey, u64)>,
    pub wants_snapshot: bool,
    /// The checkpoints that the application has asked the driver to save.
    pub checkpoints: u64,
    /// Whether the guide's loop for many groups has made the calls.
    pub was_run_together: bool,
    /// The errors that calls have returned.
    pub errors: Vec<NodeError>,
    /// The promises of single calls that were broken.
    pub violations: Vec<Violation>,
}

impl Handout {
    pub fn of(group: u64) -> Handout {
        Handout { group, ..Handout::default() }
    }

    pub fn promises_nothing(&self) -> bool {
        self.messages.is_empty() && self.items.is_empty() && self.reads.is_empty() && self.repairs.is_empty()
    }
}

/// Whether a call may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    NeverWait,
    Wait,
}

/// An entry that raft has accepted.
pub struct Proposed {
    pub index: u64,
    /// The handle for its outcome, if the driver tracks proposals.
    pub handle: Option<Proposal>,
}

/// One member of one group. A request that raft may refuse returns `None` or an error then.
pub trait Driver {
    fn storage(&self) -> &GroupStorage;
    fn status(&self) -> Status;
    /// The members that raft is using.
    fn conf_state(&self) -> ConfState;
    /// Whether a write waits to be submitted, or to become durable.
    fn is_writing(&self) -> bool;
    fn describe(&self) -> String;
    fn set_waker(&mut self, waker: &std::task::Waker);

    fn drive(&mut self, pace: Pace) -> Handout;
    fn tick(&mut self) -> NodeResult<()>;
    fn step(&mut self, envelope: Envelope) -> NodeResult<()>;
    fn campaign(&mut self) -> NodeResult<()>;
    fn transfer_leader(&mut self, to: u64) -> NodeResult<()>;
    fn report_snapshot(&mut self, to: u64, was_delivered: bool);
    fn report_unreachable(&mut self, to: u64);
    fn propose(&mut self, data: Vec<u8>) -> NodeResult<Option<Proposed>>;
    fn propose_change(&mut self, change: ConfChangeV2) -> NodeResult<Option<Proposed>>;
    fn read_index(&mut self) -> NodeResult<ReadKey>;

    /// For the calls that only one of the drivers has.
    fn as_node(&self) -> Option<&Node> {
        None
    }

    fn as_node_mut(&mut self) -> Option<&mut Node> {
        None
    }

    fn as_loop(&mut self) -> Option<&mut LoopDriver> {
        None
    }
}
