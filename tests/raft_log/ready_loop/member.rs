//! A small application with a `ReadyLoop`, for the scripted cases.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Wake;
use std::time::{Duration, Instant};

use raft::eraftpb::{ConfChange, ConfChangeType, ConfState, Entry, Message, MessageType};
use raft::{Config, RawNode};
use seawall::io::sim::SimDisk;
use seawall::raft::{GroupStorage, RaftLog, ReadyLoop, Refusal, SafeStorage, Work};
use seawall_test_support::raft::{entry, snapshot};

use super::{GROUP, options};

pub fn logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}

/// A member whose state machine is the concatenation of its commands.
pub struct Member {
    pub raw: RawNode<SafeStorage>,
    pub ready_loop: ReadyLoop,
    pub state: Vec<u8>,
    pub outbox: Vec<Message>,
    pub saves_checkpoints: bool,
}

impl Member {
    pub fn start(config: &Config, storage: GroupStorage) -> Member {
        let (raw, ready_loop) = ReadyLoop::start(config, storage, &logger()).unwrap();
        Member { raw, ready_loop, state: Vec::new(), outbox: Vec::new(), saves_checkpoints: true }
    }

    pub fn on(id: u64, log: &RaftLog, members: &ConfState) -> Member {
        let storage = log.group(GROUP).unwrap_or_else(|| log.create_group(GROUP, members.clone()).unwrap());
        Member::start(&Config { max_size_per_msg: 1 << 20, ..Config::new(id) }, storage)
    }

    pub fn new(id: u64, members: &ConfState) -> Member {
        Member::on(id, &options(true).open_on(Arc::new(SimDisk::new())).unwrap(), members)
    }

    pub fn storage(&self) -> GroupStorage {
        self.raw.store().group().clone()
    }

    pub fn handle(&mut self, work: Work) {
        match work {
            Work::Send(messages) => self.outbox.extend(messages),
            Work::Apply(entries) => {
                let commands =
                    entries.iter().filter(|e| e.get_entry_type() == raft::eraftpb::EntryType::EntryNormal);
                commands.for_each(|entry| self.state.extend(entry.data.first()));
            }
            Work::Restore(snapshot) => self.state = snapshot.data.to_vec(),
            Work::Checkpoint(index) if self.saves_checkpoints => {
                self.ready_loop.checkpoint(&self.raw, index, &self.state, 0).unwrap();
            }
            Work::Checkpoint(_) | Work::Reads(_) | Work::Leader(_) => {}
        }
    }

    pub fn try_run(&mut self) -> seawall::raft::Result<()> {
        while let Some(work) = self.ready_loop.next(&mut self.raw)? {
            self.handle(work);
        }
        Ok(())
    }

    pub fn run(&mut self) {
        self.try_run().unwrap();
    }

    pub fn run_without_waiting(&mut self) {
        while let Some(work) = self.ready_loop.try_next(&mut self.raw).unwrap() {
            self.handle(work);
        }
    }

    pub fn step(&mut self, message: Message) -> Result<(), Refusal> {
        self.ready_loop.step(&mut self.raw, message)
    }

    pub fn propose(&mut self, context: &[u8], data: &[u8]) -> Result<(), Refusal> {
        self.ready_loop.propose(&mut self.raw, context.to_vec(), data.to_vec())
    }

    pub fn campaign(&mut self) -> Result<(), Refusal> {
        self.ready_loop.campaign(&mut self.raw)
    }

    pub fn lead(&mut self) {
        self.raw.campaign().unwrap();
        self.run();
    }

    pub fn commit(&mut self, data: &[u8]) {
        self.raw.propose(vec![], data.to_vec()).unwrap();
        self.run();
    }

    pub fn propose_change(&mut self, kind: ConfChangeType, id: u64) {
        let mut change = ConfChange::default();
        change.set_change_type(kind);
        change.node_id = id;
        self.raw.propose_conf_change(vec![], change).unwrap();
    }

    pub fn add_learner(&mut self, id: u64) {
        self.propose_change(ConfChangeType::AddLearnerNode, id);
        self.run();
    }

    /// Takes all work, and does none of it.
    pub fn take_work(&mut self) -> Vec<Work> {
        std::iter::from_fn(|| self.ready_loop.next(&mut self.raw).unwrap()).collect()
    }

    pub fn send_to(&mut self, other: &mut Member) {
        for message in self.outbox.drain(..) {
            match message.get_msg_type() {
                MessageType::MsgSnapshot => other.step(message).unwrap(),
                _ => other.raw.step(message).unwrap(),
            }
        }
    }
}

/// Lets the leader send `heartbeats` heartbeats, and exchanges all messages.
pub fn exchange(leader: &mut Member, other: &mut Member, heartbeats: usize) {
    for _ in 0..heartbeats * 2 {
        leader.raw.tick();
        leader.run();
        while !leader.outbox.is_empty() {
            leader.send_to(other);
            other.run();
            other.send_to(leader);
            leader.run();
        }
    }
}

/// Delivers messages among these members, through their loops, until none is left. Returns copies
/// of them.
pub fn settle(members: &mut [&mut Member]) -> Vec<Message> {
    let mut delivered = Vec::new();
    loop {
        members.iter_mut().for_each(|member| member.run());
        let messages: Vec<Message> = members.iter_mut().flat_map(|member| member.outbox.drain(..)).collect();
        if messages.is_empty() {
            return delivered;
        }
        for message in messages {
            if let Some(receiver) = members.iter_mut().find(|member| member.raw.raft.id == message.to) {
                delivered.push(message.clone());
                receiver.step(message).unwrap();
            }
        }
    }
}

/// A member whose log is a snapshot at 5 and the acknowledged entry 6, which it does not know to be
/// committed.
pub fn after_a_split() -> Member {
    let log = options(false).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut batch = log.batch();
    batch.create_group(GROUP, &ConfState::default()).unwrap();
    batch.install_snapshot(GROUP, &snapshot(5, 1, &[1, 2])).unwrap();
    log.commit(batch).unwrap();
    let mut member = Member::start(&Config::new(2), log.group(GROUP).unwrap());
    member.raw.step(append_after(5, &[entry(6, 1)], 0)).unwrap();
    member.run();
    assert_eq!(member.outbox.pop().map(|response| response.index), Some(6));
    member
}

/// The leader's append of `entries` after the entry at `index`.
pub fn append_after(index: u64, entries: &[Entry], commit: u64) -> Message {
    let mut append = from_leader(MessageType::MsgAppend);
    append.index = index;
    append.log_term = index.min(1);
    append.commit = commit;
    append.entries = entries.iter().cloned().collect();
    append
}

pub fn voter_and_learner() -> ConfState {
    ConfState::from((vec![1], vec![2]))
}

#[derive(Default)]
pub struct Wakes(pub AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl Wakes {
    pub fn wait(&self) {
        let begun = Instant::now();
        while self.0.swap(0, Ordering::SeqCst) == 0 {
            assert!(begun.elapsed() < Duration::from_mins(1), "the waker is not woken");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

pub fn from_leader(kind: MessageType) -> Message {
    let mut message = Message::default();
    message.set_msg_type(kind);
    message.from = 1;
    message.to = 2;
    message.term = 1;
    message
}
