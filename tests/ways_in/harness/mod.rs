//! One interface for every way in which an application drives a Raft group.
//!
//! Nothing here depends on the clock. The logs have no threads, so only the test's calls write,
//! sync and purge, and time passes only by its ticks.

mod app;
mod bare;
mod cluster;
mod node;
mod ready_loop;

use std::error::Error;
use std::sync::Arc;

use raft::eraftpb::{ConfChangeV2, ConfState, Message};
use seawall::Options;
use seawall::io::Disk;
use seawall::raft::{GroupStorage, RaftLog, RaftOptions, ReadyLoop};

pub use self::app::{App, Commands};
pub use self::cluster::Cluster;

pub type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The default election timeout, in ticks.
pub const TIMEOUT: usize = 20;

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
    pub max_message_size: u64,
}

impl Tuning {
    pub const DEFAULT: Tuning = Tuning { timeout: TIMEOUT, pre_vote: true, max_message_size: 1 << 20 };

    /// A timeout that no other member has.
    pub fn staggered(id: u64) -> Tuning {
        Tuning { timeout: 8 + 2 * id as usize, ..Tuning::DEFAULT }
    }

    fn config(&self, id: u64) -> raft::Config {
        raft::Config {
            election_tick: self.timeout,
            min_election_tick: self.timeout,
            max_election_tick: self.timeout + 1,
            pre_vote: self.pre_vote,
            max_size_per_msg: self.max_message_size,
            ..ReadyLoop::config(id)
        }
    }
}

pub enum Input {
    Tick,
    Campaign,
    Propose(Vec<u8>),
    /// Passed to raft directly where possible, which lets a leader remove itself.
    Change(ConfChangeV2),
    Step(Box<Message>),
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
}

/// One member of one group, with a state machine in memory.
pub struct Member {
    driver: Box<dyn Driver>,
    pub app: App,
    pub storage: GroupStorage,
}

impl Member {
    pub fn start(way_in: WayIn, id: u64, tuning: Tuning, storage: GroupStorage) -> Outcome<Member> {
        let mut app = App::new(id);
        let driver: Box<dyn Driver> = match way_in {
            WayIn::Bare => Box::new(bare::Bare::start(&tuning.config(id), storage.clone(), &mut app)?),
            WayIn::Next | WayIn::RunAll => {
                Box::new(ready_loop::Loop::start(way_in, &tuning.config(id), storage.clone())?)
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

    pub fn is_marked(&self) -> bool {
        self.storage.recovered().forgotten.is_some()
    }
}

pub fn lists(members: &ConfState, id: u64) -> bool {
    members.voters.contains(&id) || members.learners.contains(&id) || members.voters_outgoing.contains(&id)
}

pub fn logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}
