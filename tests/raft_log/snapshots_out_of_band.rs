//! Snapshot data can be transferred separately from raft's message. It is installed with the Ready
//! that restores the snapshot, with the same result as inline data. Until then it is invisible, and
//! it is removed if it is never installed.
#![cfg(feature = "raft-protobuf")]

use std::assert_matches;
use std::io::Write as _;

use raft::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot};
use raft::{Config, GetEntriesContext, RaftState, RawNode, Storage, StorageError};
use seawall::raft::{Error, GroupStorage, ReceivedSnapshot};
use seawall_test_support::raft::{Node, conf, options, snapshot, state_at, streamed};

/// A storage whose snapshots have only metadata.
#[derive(Clone)]
struct WithoutData(GroupStorage);

impl Storage for WithoutData {
    fn initial_state(&self) -> raft::Result<RaftState> {
        self.0.initial_state()
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        self.0.entries(low, high, max_size, context)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.0.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.0.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.0.last_index()
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let source = self.0.snapshot_source()?.filter(|source| source.index() >= request_index);
        let Some(source) = source else { return Err(StorageError::SnapshotTemporarilyUnavailable.into()) };
        let mut bare = Snapshot::default();
        let metadata = bare.mut_metadata();
        metadata.index = source.index();
        metadata.term = source.term();
        metadata.set_conf_state(source.conf_state().clone());
        Ok(bare)
    }
}

/// A member that drives raft itself.
struct Member {
    node: Node,
    raw: RawNode<WithoutData>,
    received: Option<ReceivedSnapshot>,
}

impl Member {
    fn new(id: u64, node: Node) -> Self {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let storage = node.group(1);
        let config = Config { applied: storage.applied().0, ..Config::new(id) };
        let raw = RawNode::new(&config, WithoutData(storage), &logger).unwrap();
        Member { node, raw, received: None }
    }

    /// Processes all pending Readys, and returns the messages to send.
    fn process_readys(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            messages.extend(ready.take_messages());
            let has_snapshot = !ready.snapshot().is_empty();
            self.node.commit(|batch| match self.received.take_if(|_| has_snapshot) {
                Some(received) => batch.ready_received(1, &ready, received),
                None => batch.ready(1, &ready),
            });
            messages.extend(ready.take_persisted_messages());
            let mut light = self.raw.advance(ready);
            if light.commit_index().is_some() {
                let hard = self.raw.raft.hard_state();
                self.node.commit(|batch| batch.set_hard_state(1, &hard));
            }
            messages.extend(light.take_messages());
            self.raw.advance_apply();
        }
        messages
    }
}

/// Returns a voter whose log is compacted to its snapshot, and an empty learner.
fn voter_and_learner() -> [Member; 2] {
    let members = ConfState::from((vec![1], vec![2]));
    let voter = Node::new();
    voter.log().create_group(1, members.clone()).unwrap();
    voter.append_committed(1, 1, 10, 1);
    voter.commit(|batch| batch.set_applied(1, 10, 1));
    voter.group(1).save_snapshot(10, members, state_at(10)).unwrap();
    voter.compact(1, 10);
    let learner = Node::with(options().node_id(2));
    learner.log().create_group(1, ConfState::default()).unwrap();
    [Member::new(1, voter), Member::new(2, learner)]
}

#[test]
fn data_is_installed_with_its_ready() {
    let [mut voter, mut learner] = voter_and_learner();
    voter.raw.campaign().unwrap();
    let mut snapshots = 0;
    for _ in 0..20 {
        for message in voter.process_readys() {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                snapshots += 1;
                assert!(message.get_snapshot().data.is_empty());
                let mut source = voter.node.group(1).snapshot_source().unwrap().unwrap();
                let declared = streamed(message.get_snapshot(), source.len() as usize);
                let mut receiver = learner.node.group(1).snapshot_receiver(&declared).unwrap();
                let copied = std::io::copy(&mut source, &mut receiver).unwrap();
                assert_eq!((copied, receiver.written()), (source.len(), source.len()));
                learner.received = Some(receiver.finish().unwrap());
                assert!(learner.node.group(1).snapshot_source().unwrap().is_none(), "not installed yet");
            }
            learner.raw.step(message).unwrap();
        }
        learner.process_readys().into_iter().for_each(|message| voter.raw.step(message).unwrap());
    }
    assert_eq!(snapshots, 1);
    let from = voter.node.group(1);
    let to = learner.node.group(1);
    assert_eq!(to.snapshot_data().unwrap(), from.snapshot_data().unwrap());
    assert_eq!(
        (to.last_index().unwrap(), to.first_index().unwrap()),
        (11, 11),
        "raft continues after the snapshot"
    );
    drop((from, to));
    drop(learner.raw);
    learner.node.before_and_after_reopen(|node| {
        let found = node.group(1).snapshot_data().unwrap().unwrap();
        assert_eq!(found.data, state_at(10));
        assert_eq!(node.group(1).conf_state(), ConfState::from((vec![1], vec![2])));
    });
}

fn files(node: &Node) -> usize {
    std::fs::read_dir(node.dir.path().join("snapshots")).unwrap().count()
}

/// Receives a complete snapshot at this index.
fn receive(node: &Node, index: u64) -> ReceivedSnapshot {
    let message = streamed(&snapshot(index, 1, &[1, 2]), state_at(index).len());
    let mut receiver = node.group(1).snapshot_receiver(&message).unwrap();
    receiver.write_all(&state_at(index)).unwrap();
    receiver.finish().unwrap()
}

#[test]
fn uninstalled_data_is_removed() {
    let mut node = Node::new();
    node.create(1);
    let message = streamed(&snapshot(20, 1, &[1, 2]), state_at(20).len());
    let mut receiver = node.group(1).snapshot_receiver(&message).unwrap();
    receiver.write_all(&state_at(20)).unwrap();
    assert_eq!(files(&node), 1);
    drop(receiver);
    assert_eq!(files(&node), 0);
    drop(receive(&node, 20));
    assert_eq!(files(&node), 0);
    // A process that exits before the installation leaves a file, which the next open removes.
    std::fs::write(node.dir.path().join("snapshots/README"), b"mine").unwrap();
    let received = receive(&node, 20);
    let name = std::fs::read_dir(node.dir.path().join("snapshots")).unwrap().map(|f| f.unwrap().path());
    let kept: Vec<_> = name.map(|path| (std::fs::read(&path).unwrap(), path)).collect();
    drop(received);
    node.close();
    kept.iter().for_each(|(bytes, path)| std::fs::write(path, bytes).unwrap());
    node.reopen();
    assert_eq!(files(&node), 1, "foreign files must stay");
}

#[test]
fn mismatched_snapshot_is_refused() {
    let [mut voter, mut learner] = voter_and_learner();
    voter.raw.campaign().unwrap();
    let mut refused = 0;
    for _ in 0..20 {
        for message in voter.process_readys() {
            learner.raw.step(message).unwrap();
        }
        if learner.raw.raft.raft_log.unstable_snapshot().is_some() {
            let ready = learner.raw.ready();
            let received = receive(&learner.node, 30);
            let mut batch = learner.node.log().batch();
            let e = batch.ready_received(1, &ready, received).unwrap_err();
            assert_matches!(e, Error::OtherSnapshot { group: 1, index: 10, received: 30 });
            assert!(batch.is_empty());
            assert_eq!(files(&learner.node), 0);
            refused += 1;
            break;
        }
        learner.process_readys().into_iter().for_each(|message| voter.raw.step(message).unwrap());
    }
    assert_eq!(refused, 1);
}

#[test]
fn invalid_snapshot_is_refused_before_receiving() {
    let node = Node::new();
    node.create(1);
    node.append_committed(1, 1, 10, 2);
    let refuse = |index, term, voters: &[u64]| {
        let message = streamed(&snapshot(index, term, voters), 1);
        node.group(1).snapshot_receiver(&message).unwrap_err()
    };
    assert_matches!(refuse(9, 2, &[1]), Error::SnapshotOutOfDate { index: 9, commit: 10, .. });
    assert_matches!(refuse(20, 1, &[1]), Error::SnapshotTermFalls { index: 20, .. });
    assert_matches!(refuse(20, 2, &[]), Error::EmptyConfState { index: 20, .. });
    node.log().remove_group(1).unwrap();
    node.log().create_group(1, conf(&[1])).unwrap();
    assert_eq!(files(&node), 0);
}
