//! The same thread with a `ReadyLoop` for each group, driven as the manual says. The log has its
//! default options, and the state machines count their commands.

use std::collections::VecDeque;
use std::sync::{Arc, mpsc};
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use seawall::raft::raft::RawNode;
use seawall::raft::raft::eraftpb::ConfState;
use seawall::raft::slog::{Discard, Logger, o};
use seawall::raft::{GroupHandler, RaftOptions, ReadyLoop, SafeStorage, Work};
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
    /// It waits.
    Blocking,
    /// It takes more input meanwhile, because the loops have wakers.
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
    /// The error of a flush, which ends the server.
    broken: Option<Failure>,
}

pub(super) struct ReadyLoops {
    /// By group. A member is absent while it is in `with_input`.
    idle: Vec<Option<Box<Member>>>,
    #[allow(clippy::vec_box)] // a member is large, and moves in each turn
    with_input: Vec<Box<Member>>,
    /// By group, the member's position in `with_input`.
    positions: Vec<usize>,
    outlets: Outlets,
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
        let log = RaftOptions::new().create_by_default().open(dir)?;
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
            outlets: Outlets { peers, leaders, broken: None },
        })
    }

    pub(super) fn run(mut self, queue: &mpsc::Receiver<Input>) -> Result<(), Failure> {
        loop {
            let members = self.with_input.iter_mut().map(Box::as_mut);
            if let Some(failure) = ReadyLoop::run_all(&mut self.outlets, members, KEEP).first() {
                return Err(failure.to_string().into());
            }
            if let Some(failure) = self.outlets.broken {
                return Err(failure);
            }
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

impl GroupHandler for Outlets {
    type Member = Member;
    type Error = Failure;

    fn parts(member: &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Member, work: Work) -> Result<(), Failure> {
        match work {
            Work::Send(messages) => self.peers.queue(member.group, messages)?,
            Work::Apply(entries) => {
                for _ in entries.iter().filter(|entry| !entry.data.is_empty()) {
                    member.commands += 1;
                    // A client may be gone.
                    member.replies.pop_front().map(|reply| reply.send(()));
                }
            }
            Work::Restore(snapshot) => member.commands = u64::from_le_bytes(snapshot.data[..].try_into()?),
            Work::Leader(state) => self.leaders.lock()[member.group as usize - 1] = state.leader_id,
            Work::Checkpoint(_) | Work::Reads(_) => {}
        }
        Ok(())
    }

    fn snapshot(&mut self, member: &mut Member) -> Option<Vec<u8>> {
        Some(member.commands.to_le_bytes().to_vec())
    }

    fn flush(&mut self) {
        if let Err(failure) = self.peers.flush() {
            self.broken = Some(failure);
        }
    }
}
