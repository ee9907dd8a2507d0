//! One interface for every way in which an application drives a Raft group.
//!
//! Nothing here depends on the clock. The logs have no threads, so only the test's calls write,
//! sync and purge, and time passes only by its ticks.

mod app;
mod bare;
mod cluster;
mod database;
mod node;
mod ready_loop;

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read;
use std::sync::Arc;

use raft::eraftpb::{ConfChangeV2, ConfState, Message, MessageType};
use raft::{INVALID_ID, ProgressState, RawNode, StateRole};
use seawall::Options;
use seawall::io::Disk;
use seawall::raft::{
    Forgotten, GroupStorage, Node, NodeError, PeerState, RaftLog, RaftOptions, ReadyLoop, SafeStorage,
};

pub use self::app::{App, Commands};
pub use self::cluster::{Cluster, GROUP};
pub use self::database::Database;
pub use self::node::NEVER;

pub type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The default election timeout, in ticks.
pub const TIMEOUT: usize = 20;

/// The context of an [`Input::Read`]. It stands for the one that a `Node` chooses.
pub const READ: &[u8] = b"a read";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WayIn {
    /// A `RawNode` on the store, with the loop of `docs/embed/own-ready-handling.md`.
    Bare,
    /// `ReadyLoop::next`.
    Next,
    /// `ReadyLoop::run_all`.
    RunAll,
    Node,
}

impl WayIn {
    pub const ALL: [WayIn; 4] = [WayIn::Bare, WayIn::Next, WayIn::RunAll, WayIn::Node];
    /// For the rules that need the library to see raft's messages.
    pub const DRIVERS: [WayIn; 3] = [WayIn::Next, WayIn::RunAll, WayIn::Node];
}

/// Runs a case through each of these ways in. The output of a failed test names the last one.
pub fn through(ways_in: impl IntoIterator<Item = WayIn>, mut case: impl FnMut(WayIn)) {
    for way_in in ways_in {
        println!("through {way_in:?}");
        case(way_in);
    }
}

/// The defaults, except for what a quick and repeatable run needs.
pub fn options() -> RaftOptions {
    RaftOptions::new().wal(Options::new().segment_size(64 << 10).mmap(false).threads(false))
}

/// Opens an existing log.
pub fn open(disk: Arc<dyn Disk>) -> seawall::raft::Result<RaftLog> {
    options().open_on(disk)
}

/// The settings of raft that the tests vary.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The election timeout. Raft's own random timeout would not follow the seed, so a test gives
    /// each member another, or skips ticks at random.
    pub timeout: usize,
    pub pre_vote: bool,
    pub check_quorum: bool,
    pub max_message_size: u64,
    /// `None` for the default of the way in.
    pub max_uncommitted_size: Option<u64>,
    /// In ticks. Only a `Node` has this setting.
    pub snapshot_deadline: Option<u64>,
}

impl Tuning {
    pub const DEFAULT: Tuning = Tuning {
        timeout: TIMEOUT,
        pre_vote: true,
        check_quorum: true,
        max_message_size: 1 << 20,
        max_uncommitted_size: None,
        snapshot_deadline: None,
    };

    /// A timeout that no other member has.
    pub fn staggered(id: u64) -> Tuning {
        Tuning { timeout: 8 + 2 * id as usize, ..Tuning::DEFAULT }
    }

    /// Raft's own defaults: a campaign deposes a live leader, which does not step down by itself.
    pub fn without_leases(id: u64) -> Tuning {
        Tuning { pre_vote: false, check_quorum: false, ..Tuning::staggered(id) }
    }

    fn config(&self, id: u64) -> raft::Config {
        let defaults = ReadyLoop::config(id);
        raft::Config {
            election_tick: self.timeout,
            min_election_tick: self.timeout,
            max_election_tick: self.timeout + 1,
            pre_vote: self.pre_vote,
            max_size_per_msg: self.max_message_size,
            check_quorum: self.check_quorum,
            max_uncommitted_size: self.max_uncommitted_size.unwrap_or(defaults.max_uncommitted_size),
            ..defaults
        }
    }
}

pub enum Input {
    Tick,
    Campaign,
    Propose(Vec<u8>),
    /// Passed to raft directly where possible, which lets a leader remove itself.
    Change(ConfChangeV2),
    /// Passed to the driver's own call, which refuses what raft would drop.
    CheckedChange(ConfChangeV2),
    Read,
    Unreachable(u64),
    /// The transport's report that this member has received its snapshot.
    SnapshotDelivered(u64),
    Step(Box<Message>),
}

/// Raft's state in memory.
#[derive(Debug)]
pub struct Status {
    pub is_follower: bool,
    pub term: u64,
    pub vote: Option<u64>,
    pub leader: Option<u64>,
    pub commit: u64,
    pub last: u64,
    /// Meaningful only on a leader.
    pub peers: BTreeMap<u64, Peer>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    pub state: PeerState,
    pub matched: u64,
}

impl Status {
    fn of(raw: &RawNode<SafeStorage>) -> Status {
        let raft = &raw.raft;
        let peers = raft.prs().iter().map(|(id, progress)| {
            let state = match progress.state {
                ProgressState::Probe => PeerState::Probe,
                ProgressState::Replicate => PeerState::Replicate,
                ProgressState::Snapshot => PeerState::Snapshot,
            };
            (*id, Peer { state, matched: progress.matched })
        });
        Status {
            is_follower: raft.state == StateRole::Follower,
            term: raft.term,
            vote: (raft.vote != INVALID_ID).then_some(raft.vote),
            leader: (raft.leader_id != INVALID_ID).then_some(raft.leader_id),
            commit: raft.raft_log.committed,
            last: raft.raft_log.last_index(),
            peers: peers.collect(),
        }
    }
}

/// How much work one call does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// All of it, and it waits for the disk.
    All,
    /// As little as the way in allows, so that more input can arrive in between.
    Little,
}

/// The calls that differ between the ways in.
trait Driver {
    /// An error is a refusal of the input.
    fn give(&mut self, input: Input) -> Outcome;
    /// Takes a snapshot whose data is streamed beside its message. An error is a refusal.
    fn receive(&mut self, message: Message, data: &[u8]) -> Outcome;
    /// The messages that precede a failure are sent too.
    fn run(&mut self, app: &mut App, pace: Pace) -> Outcome;
    /// Saves the state machine, and compacts the log up to `keep` entries before it.
    fn checkpoint(&mut self, app: &App, keep: u64) -> Outcome;
    fn is_leader(&self) -> bool;
    /// The members that raft is using.
    fn members(&self) -> ConfState;
    fn status(&self) -> Status;

    /// Says that the database is durable up to the snapshot at this index.
    fn report_installed(&mut self, _: u64) -> Outcome {
        Err("the harness has no database for this way in".into())
    }

    fn stream_snapshots(&mut self, storage: &GroupStorage) {
        storage.stream_snapshots();
    }

    fn take_stream(&mut self, storage: &GroupStorage, message: &mut Message) -> Box<dyn Read> {
        Box::new(storage.take_snapshot(message).unwrap())
    }

    fn raw(&mut self) -> Option<&mut RawNode<SafeStorage>> {
        None
    }

    fn node(&mut self) -> Option<&mut Node> {
        None
    }
}

/// One member of one group, with its state machine.
pub struct Member {
    driver: Box<dyn Driver>,
    pub app: App,
    pub storage: GroupStorage,
}

impl Member {
    pub fn start(way_in: WayIn, id: u64, tuning: Tuning, storage: GroupStorage) -> Outcome<Member> {
        Member::start_with(way_in, App::new(id), tuning, storage)
    }

    fn start_with(way_in: WayIn, mut app: App, tuning: Tuning, storage: GroupStorage) -> Outcome<Member> {
        let id = app.id;
        let driver: Box<dyn Driver> = match way_in {
            WayIn::Bare => Box::new(bare::Bare::start(&tuning.config(id), storage.clone(), &mut app)?),
            WayIn::Next | WayIn::RunAll => {
                Box::new(ready_loop::Loop::start(way_in, &tuning.config(id), storage.clone(), &app)?)
            }
            WayIn::Node => Box::new(node::OnNode::start(id, tuning, storage.clone(), &mut app)?),
        };
        Ok(Member { driver, app, storage })
    }

    /// Passes one input, without doing the work that follows. An error is a refusal.
    pub fn give(&mut self, input: Input) -> Outcome {
        self.driver.give(input)
    }

    pub fn step(&mut self, message: Message) -> Outcome {
        self.give(Input::Step(message.into()))
    }

    /// Like [`Member::step`], for a snapshot whose data is streamed beside its message.
    pub fn receive(&mut self, message: Message, data: &[u8]) -> Outcome {
        self.driver.receive(message, data)
    }

    /// Does all work. The messages are then in the application's outbox.
    pub fn run(&mut self) -> Outcome {
        self.run_at(Pace::All)
    }

    pub fn run_at(&mut self, pace: Pace) -> Outcome {
        self.driver.run(&mut self.app, pace)
    }

    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.app.outbox)
    }

    /// Saves the state machine, and compacts the log up to `keep` entries before it.
    pub fn checkpoint(&mut self, keep: u64) -> Outcome {
        self.driver.checkpoint(&self.app, keep)
    }

    pub fn is_leader(&self) -> bool {
        self.driver.is_leader()
    }

    pub fn members(&self) -> ConfState {
        self.driver.members()
    }

    pub fn status(&self) -> Status {
        self.driver.status()
    }

    /// Tells the driver that the database has installed the snapshot that was deferred.
    pub fn report_installed(&mut self) -> Outcome {
        self.driver.report_installed(self.app.applied)
    }

    /// Ticks this member alone, and keeps its messages in the outbox.
    pub fn pass(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.give(Input::Tick).unwrap();
            self.run().unwrap();
        }
    }

    /// From now on, the messages of its snapshots have no data.
    pub fn stream_snapshots(&mut self) {
        self.driver.stream_snapshots(&self.storage);
    }

    /// The data of a streamed snapshot. The message then declares its length.
    pub fn take_stream(&mut self, message: &mut Message) -> Box<dyn Read> {
        self.driver.take_stream(&self.storage, message)
    }

    /// For the calls that an application makes past its loop. A `Node` allows none.
    pub fn raw(&mut self) -> Option<&mut RawNode<SafeStorage>> {
        self.driver.raw()
    }

    /// For what only a `Node` reports.
    pub fn node(&mut self) -> Option<&mut Node> {
        self.driver.node()
    }

    /// The stored mark of a member that has done its work. A `Node` must report the same.
    pub fn mark(&mut self) -> Option<Forgotten> {
        let stored = self.storage.recovered().forgotten;
        if let Some(node) = self.node() {
            assert_eq!(node.status().forgotten, stored);
        }
        stored
    }

    pub fn is_marked(&self) -> bool {
        self.storage.recovered().forgotten.is_some()
    }
}

pub fn message(kind: MessageType, from: u64, to: u64, term: u64) -> Message {
    let mut message = Message { from, to, term, ..Message::default() };
    message.set_msg_type(kind);
    message
}

/// The store's error in a refusal, which a `Node` wraps in its own.
pub fn storage_error<'a>(refusal: &'a (dyn Error + 'static)) -> Option<&'a seawall::raft::Error> {
    match refusal.downcast_ref() {
        Some(NodeError::Storage(error)) => Some(error),
        _ => refusal.downcast_ref(),
    }
}

pub fn is_snapshot(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgSnapshot
}

pub fn lists(members: &ConfState, id: u64) -> bool {
    members.voters.contains(&id) || members.learners.contains(&id) || members.voters_outgoing.contains(&id)
}

pub fn logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}
