//! The same thread with a `ReadyLoop` for each group, driven as the manual says. The log has its
//! default options, and the state machines count their commands.

use std::collections::VecDeque;
use std::sync::{Arc, mpsc};
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use seawall::raft::raft::RawNode;
use seawall::raft::raft::eraftpb::ConfState;
use seawall::raft::slog::{Discard, Logger, o};
use seawall::raft::{CheckpointBatch, RaftOptions, ReadyLoop, SafeStorage, Work};
use tokio::sync::oneshot;

use super::frames::{GroupMessage, Peers};
use super::input::Input;
use super::{Setup, config, is_first_leader};
use crate::Failure;

/// The entries that a checkpoint keeps for a slow follower.
const KEEP: u64 = 1000;

/// How the thread treats a sync.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// It waits, in `next`.
    Blocking,
    /// It takes more input meanwhile, and uses `try_next`.
    Pipelined,
}

struct Member {
    group: u64,
    raw: RawNode<SafeStorage>,
    ready_loop: ReadyLoop,
    commands: u64,
    /// On the leader, one for each command that has not been applied, in their order.
    replies: VecDeque<oneshot::Sender<()>>,
}

/// The parts of a server that take the work of its members.
struct Outlets {
    peers: Peers,
    leaders: Arc<Mutex<Vec<u64>>>,
    checkpoints: CheckpointBatch,
}

pub(super) struct ReadyLoops {
    /// By group. A member is absent while it is in `with_input`.
    idle: Vec<Option<Box<Member>>>,
    #[allow(clippy::vec_box)] // a member is large, and moves in each turn
    with_input: Vec<Box<Member>>,
    /// By group, the member's position in `with_input`.
    positions: Vec<usize>,
    outlets: Outlets,
    pace: Pace,
}

struct GroupWaker {
    group: u64,
    inputs: mpsc::Sender<Input>,
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        // The thread may have failed.
        drop(self.inputs.send(Input::Woken { group: self.group }));
    }
}

impl ReadyLoops {
    pub(super) fn start(setup: Setup, pace: Pace) -> Result<ReadyLoops, Failure> {
        let Setup { member: id, dir, workload, peers, leaders, inputs } = setup;
        let log = RaftOptions::new().open(dir)?;
        let logger = Logger::root(Discard, o!());
        let mut with_input = Vec::new();
        for group in 1..=workload.groups {
            let storage = log.create_group(group, ConfState::from((vec![1, 2, 3], vec![])))?;
            let (mut raw, mut ready_loop) = ReadyLoop::start(&config(id), storage, &logger)?;
            if pace == Pace::Pipelined {
                let waker = Waker::from(Arc::new(GroupWaker { group, inputs: inputs.clone() }));
                ready_loop.set_waker(&mut raw, &waker);
            }
            if is_first_leader(id, group) {
                ready_loop.campaign(&mut raw)?;
            }
            with_input.push(Box::new(Member {
                group,
                raw,
                ready_loop,
                commands: 0,
                replies: VecDeque::new(),
            }));
        }
        Ok(ReadyLoops {
            idle: with_input.iter().map(|_| None).collect(),
            positions: (0..with_input.len()).collect(),
            with_input,
            outlets: Outlets { peers, leaders, checkpoints: CheckpointBatch::new() },
            pace,
        })
    }

    pub(super) fn run(mut self, queue: &mpsc::Receiver<Input>) -> Result<(), Failure> {
        loop {
            match (self.pace, &mut self.with_input[..]) {
                (Pace::Blocking, [only]) => run_one(only, &mut self.outlets)?,
                (Pace::Blocking, members) => run_all(members, &mut self.outlets)?,
                (Pace::Pipelined, members) => run_without_waiting(members, &mut self.outlets)?,
            }
            std::mem::take(&mut self.outlets.checkpoints).commit()?;
            for member in self.with_input.drain(..) {
                let place = member.group as usize - 1;
                self.idle[place] = Some(member);
            }
            self.step(queue.recv()?)?;
            queue.try_iter().try_for_each(|input| self.step(input))?;
        }
    }

    fn step(&mut self, input: Input) -> Result<(), Failure> {
        match input {
            Input::Messages(messages) => {
                for GroupMessage { group, message } in messages {
                    let member = self.touch(group);
                    member.ready_loop.step(&mut member.raw, message)?;
                }
            }
            Input::Command { group, command, reply } => {
                let member = self.touch(group);
                member.ready_loop.propose(&mut member.raw, Vec::new(), command)?;
                member.replies.push_back(reply);
            }
            Input::Woken { group } => _ = self.touch(group),
        }
        Ok(())
    }

    fn touch(&mut self, group: u64) -> &mut Member {
        let place = group as usize - 1;
        if let Some(member) = self.idle[place].take() {
            self.positions[place] = self.with_input.len();
            self.with_input.push(member);
        }
        &mut self.with_input[self.positions[place]]
    }
}

fn run_one(member: &mut Member, outlets: &mut Outlets) -> Result<(), Failure> {
    while let Some(work) = member.ready_loop.next(&mut member.raw)? {
        member.handle(work, outlets)?;
        outlets.peers.flush()?;
    }
    Ok(())
}

fn run_all(members: &mut [Box<Member>], outlets: &mut Outlets) -> Result<(), Failure> {
    loop {
        run_without_waiting(members, outlets)?;
        // One member waits for the sync that all of them share.
        let Some(member) = members.iter_mut().find(|member| !member.ready_loop.is_idle(&member.raw)) else {
            return Ok(());
        };
        if let Some(work) = member.ready_loop.next(&mut member.raw)? {
            member.handle(work, outlets)?;
        }
    }
}

fn run_without_waiting(members: &mut [Box<Member>], outlets: &mut Outlets) -> Result<(), Failure> {
    ReadyLoop::submit_all(members.iter_mut().map(|member| (&mut member.ready_loop, &mut member.raw)));
    for member in members {
        while let Some(work) = member.ready_loop.try_next(&mut member.raw)? {
            member.handle(work, outlets)?;
        }
    }
    outlets.peers.flush()
}

impl Member {
    fn handle(&mut self, work: Work, outlets: &mut Outlets) -> Result<(), Failure> {
        match work {
            Work::Send(messages) => outlets.peers.queue(self.group, messages)?,
            Work::Apply(entries) => {
                for _ in entries.iter().filter(|entry| !entry.data.is_empty()) {
                    self.commands += 1;
                    // A client may be gone.
                    self.replies.pop_front().map(|reply| reply.send(()));
                }
            }
            Work::Restore(snapshot) => self.commands = u64::from_le_bytes(snapshot.data[..].try_into()?),
            Work::Checkpoint(index) => {
                let state = self.commands.to_le_bytes().to_vec();
                self.ready_loop.checkpoint_in(&mut outlets.checkpoints, index, state, KEEP)?;
            }
            Work::Leader(state) => outlets.leaders.lock()[self.group as usize - 1] = state.leader_id,
            Work::Reads(_) => {}
        }
        Ok(())
    }
}
