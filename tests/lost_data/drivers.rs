//! One interface for a `ReadyLoop` and a `Node`.

use std::collections::BTreeMap;
use std::error::Error;

use raft::eraftpb::Message;
use raft::{RawNode, StateRole};
use seawall::raft::{Apply, GroupStorage, Node, NodeConfig, ReadyLoop, SafeStorage, Work};
use seawall_test_support::node::{decode, encode};

pub type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// A state machine: the commands, by index.
pub type Commands = BTreeMap<u64, Vec<u8>>;

/// The election timeout in ticks. Raft's own random timeout would not follow the seed, so the
/// search skips ticks at random instead.
pub const TIMEOUT: usize = 20;

/// Two settings that the victim's peers vary.
pub struct Tuning {
    pub pre_vote: bool,
    pub max_message_size: u64,
}

impl Tuning {
    pub const DEFAULT: Tuning = Tuning { pre_vote: true, max_message_size: 1 << 20 };
}

pub enum Input {
    Tick,
    Campaign,
    Propose(Vec<u8>),
    Step(Box<Message>),
}

pub trait Driver: Sized {
    fn start(id: u64, tuning: &Tuning, storage: GroupStorage) -> Outcome<Self>;
    fn give(&mut self, input: Input) -> Outcome;
    /// Does all work. The messages that precede a failure are sent too.
    fn run(&mut self, commands: &mut Commands, sent: &mut Vec<Message>) -> Outcome;
    fn is_leader(&self) -> bool;
}

pub struct Loop {
    raw: RawNode<SafeStorage>,
    ready_loop: ReadyLoop,
}

impl Driver for Loop {
    fn start(id: u64, tuning: &Tuning, storage: GroupStorage) -> Outcome<Self> {
        let config = raft::Config {
            min_election_tick: TIMEOUT,
            max_election_tick: TIMEOUT + 1,
            pre_vote: tuning.pre_vote,
            max_size_per_msg: tuning.max_message_size,
            ..ReadyLoop::config(id)
        };
        let (raw, ready_loop) =
            ReadyLoop::start(&config, storage, &slog::Logger::root(slog::Discard, slog::o!()))?;
        Ok(Loop { raw, ready_loop })
    }

    fn give(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => _ = self.raw.tick(),
            Input::Campaign => self.ready_loop.campaign(&mut self.raw)?,
            Input::Propose(command) => self.ready_loop.propose(&mut self.raw, Vec::new(), command)?,
            Input::Step(message) => self.ready_loop.step(&mut self.raw, *message)?,
        }
        Ok(())
    }

    fn run(&mut self, commands: &mut Commands, sent: &mut Vec<Message>) -> Outcome {
        while let Some(work) = self.ready_loop.next(&mut self.raw)? {
            match work {
                Work::Send(messages) => sent.extend(messages),
                Work::Apply(entries) => {
                    let entries = entries.iter().filter(|entry| !entry.data.is_empty());
                    commands.extend(entries.map(|entry| (entry.index, entry.data.to_vec())));
                }
                Work::Restore(snapshot) => *commands = decode(&snapshot.data),
                Work::Checkpoint(index) => {
                    self.ready_loop.checkpoint(&self.raw, index, encode(commands), 0)?
                }
                Work::Reads(_) | Work::Leader(_) => {}
            }
        }
        Ok(())
    }

    fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }
}

impl Driver for Node {
    fn start(id: u64, tuning: &Tuning, storage: GroupStorage) -> Outcome<Self> {
        let mut config = NodeConfig::new(id)
            .election_timeout(TIMEOUT..TIMEOUT + 1)
            .pre_vote(tuning.pre_vote)
            .max_message_size(tuning.max_message_size);
        if let Some((index, term)) = storage.recovered().snapshot {
            config = config.applied(index, term);
        }
        Ok(Node::new(config, storage)?)
    }

    fn give(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => self.tick()?,
            Input::Campaign => self.campaign()?,
            Input::Propose(command) => _ = self.propose_untracked(command)?,
            Input::Step(message) => self.step(*message)?,
        }
        Ok(())
    }

    fn run(&mut self, commands: &mut Commands, sent: &mut Vec<Message>) -> Outcome {
        loop {
            let mut output = self.wait_durable()?;
            if output.is_empty() && self.in_flight() == 0 {
                return Ok(());
            }
            output.inline_snapshots()?;
            sent.extend(output.messages);
            for apply in output.apply {
                if let Apply::Snapshot(snapshot) = &apply {
                    *commands = decode(&snapshot.data()?);
                }
                commands.extend(apply.commands().map(|entry| (entry.index, entry.data.to_vec())));
                self.report_applied(apply.last().0)?;
            }
            let applied = self.status().applied;
            if output.wanted_snapshot.is_some_and(|index| index <= applied) {
                self.save_snapshot(applied, encode(commands))?;
            }
        }
    }

    fn is_leader(&self) -> bool {
        Node::is_leader(self)
    }
}
