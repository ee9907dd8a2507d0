//! Three members with the same groups, in one thread: on the least loop that a program can write
//! around `RaftLog`, and on `ReadyLoop`s. One repetition commits one command in each group.

use std::path::Path;

use seawall::raft::raft::eraftpb::{ConfState, Entry, Message};
use seawall::raft::raft::{Config, RawNode};
use seawall::raft::slog::{Discard, Logger, o};
use seawall::raft::{
    GroupHandler, GroupStorage, RaftLog, RaftOptions, ReadyLoop, SafeStorage, Work, WriteBatch,
};

use super::{RECORD, options};

const GROUPS: usize = 100;
const MEMBERS: [u64; 3] = [1, 2, 3];

/// The messages under way, and the commands that all members together have applied.
#[derive(Default)]
pub(super) struct Outlets {
    /// By member id, from 1.
    inboxes: [Vec<GroupMessage>; 3],
    applied: usize,
}

struct GroupMessage {
    group: usize,
    message: Message,
}

impl Outlets {
    fn send(&mut self, group: usize, messages: Vec<Message>) {
        for message in messages {
            self.inboxes[message.to as usize - 1].push(GroupMessage { group, message });
        }
    }

    fn apply(&mut self, entries: &[Entry]) {
        self.applied += entries.iter().filter(|entry| !entry.data.is_empty()).count();
    }
}

/// One member of all groups.
pub(super) trait Member {
    fn start(config: &Config, log: RaftLog, storages: Vec<GroupStorage>) -> Self;
    fn campaign(&mut self, group: usize);
    fn propose(&mut self, group: usize);
    fn step(&mut self, group: usize, message: Message);
    /// Does the work of all groups, with one sync.
    fn handle_readys(&mut self, outlets: &mut Outlets);
}

pub(super) fn commit_commands<M: Member>(dir: &Path, times: usize) {
    let mut members = MEMBERS.map(|id| start::<M>(dir, id));
    let mut outlets = Outlets::default();
    for group in 0..GROUPS {
        members[0].campaign(group);
    }
    settle(&mut members, &mut outlets);
    for _ in 0..times {
        for group in 0..GROUPS {
            members[0].propose(group);
        }
        settle(&mut members, &mut outlets);
    }
    // The followers learn of a commit with the next command.
    assert_eq!(outlets.applied, (times + 2 * times.saturating_sub(1)) * GROUPS);
}

fn start<M: Member>(dir: &Path, id: u64) -> M {
    let log = RaftOptions::new().create_by_default().wal(options()).open(dir.join(id.to_string())).unwrap();
    let voters = ConfState::from((MEMBERS, []));
    let storages =
        (1..=GROUPS as u64).map(|group| log.create_group(group, voters.clone()).unwrap()).collect();
    let config =
        Config { batch_append: true, skip_bcast_commit: true, max_size_per_msg: 1 << 20, ..Config::new(id) };
    M::start(&config, log, storages)
}

/// Runs the members in turn, until no message is under way.
fn settle<M: Member>(members: &mut [M; 3], outlets: &mut Outlets) {
    let mut inbox = Vec::new();
    members[0].handle_readys(outlets);
    while let Some(receiver) = outlets.inboxes.iter().rposition(|inbox| !inbox.is_empty()) {
        std::mem::swap(&mut inbox, &mut outlets.inboxes[receiver]);
        for GroupMessage { group, message } in inbox.drain(..) {
            members[receiver].step(group, message);
        }
        members[receiver].handle_readys(outlets);
    }
}

pub(super) struct HandWritten {
    log: RaftLog,
    /// A commit index waits here for the next write that must be synced.
    batch: WriteBatch,
    nodes: Vec<RawNode<GroupStorage>>,
}

impl Member for HandWritten {
    fn start(config: &Config, log: RaftLog, storages: Vec<GroupStorage>) -> Self {
        let logger = Logger::root(Discard, o!());
        let nodes = storages.into_iter().map(|storage| RawNode::new(config, storage, &logger).unwrap());
        HandWritten { batch: log.batch(), log, nodes: nodes.collect() }
    }

    fn campaign(&mut self, group: usize) {
        self.nodes[group].campaign().unwrap();
    }

    fn propose(&mut self, group: usize) {
        self.nodes[group].propose(Vec::new(), RECORD.to_vec()).unwrap();
    }

    fn step(&mut self, group: usize, message: Message) {
        self.nodes[group].step(message).unwrap();
    }

    fn handle_readys(&mut self, outlets: &mut Outlets) {
        let mut readys = Vec::with_capacity(GROUPS);
        for (group, node) in self.nodes.iter_mut().enumerate().filter(|(_, node)| node.has_ready()) {
            let mut ready = node.ready();
            outlets.send(group, ready.take_messages());
            self.batch.ready(node.store().id(), &ready).unwrap();
            outlets.apply(&ready.take_committed_entries());
            readys.push((group, ready));
        }
        if readys.iter().any(|(_, ready)| ready.must_sync()) {
            self.log.commit(std::mem::replace(&mut self.batch, self.log.batch())).unwrap();
        }
        for (group, mut ready) in readys {
            let node = &mut self.nodes[group];
            outlets.send(group, ready.take_persisted_messages());
            let mut light = node.advance(ready);
            self.batch.light_ready(node.store().id(), &light).unwrap();
            outlets.send(group, light.take_messages());
            outlets.apply(light.committed_entries());
            node.advance_apply();
        }
    }
}

pub(super) struct ReadyLoops {
    replicas: Vec<Replica>,
}

pub(super) struct Replica {
    group: usize,
    raw: RawNode<SafeStorage>,
    ready_loop: ReadyLoop,
}

impl Replica {
    /// A checkpoint is not due within the few repetitions that are counted.
    fn handle(&self, work: Work, outlets: &mut Outlets) {
        match work {
            Work::Send(messages) => outlets.send(self.group, messages),
            Work::Apply(entries) => outlets.apply(&entries),
            _ => {}
        }
    }
}

impl Member for ReadyLoops {
    fn start(config: &Config, _: RaftLog, storages: Vec<GroupStorage>) -> Self {
        let logger = Logger::root(Discard, o!());
        let mut replicas = Vec::new();
        for (group, storage) in storages.into_iter().enumerate() {
            let (raw, ready_loop) = ReadyLoop::start(config, storage, &logger).unwrap();
            replicas.push(Replica { group, raw, ready_loop });
        }
        ReadyLoops { replicas }
    }

    fn campaign(&mut self, group: usize) {
        let Replica { raw, ready_loop, .. } = &mut self.replicas[group];
        ready_loop.campaign(raw).unwrap();
    }

    fn propose(&mut self, group: usize) {
        let Replica { raw, ready_loop, .. } = &mut self.replicas[group];
        ready_loop.propose(raw, Vec::new(), RECORD.to_vec()).unwrap();
    }

    fn step(&mut self, group: usize, message: Message) {
        let Replica { raw, ready_loop, .. } = &mut self.replicas[group];
        ready_loop.step(raw, message).unwrap();
    }

    fn handle_readys(&mut self, outlets: &mut Outlets) {
        assert!(ReadyLoop::run_all(outlets, &mut self.replicas, 0).is_empty());
    }
}

impl GroupHandler for Outlets {
    type Member = Replica;
    type Error = std::convert::Infallible;

    fn parts(replica: &mut Replica) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut replica.ready_loop, &mut replica.raw)
    }

    fn handle(&mut self, replica: &mut Replica, work: Work) -> Result<(), Self::Error> {
        replica.handle(work, self);
        Ok(())
    }

    fn snapshot(&mut self, _: &mut Replica) -> Option<Vec<u8>> {
        None
    }
}
