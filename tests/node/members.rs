//! The conditions under which a node takes a checkpoint, or takes over.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::Message;
use seawall::Options;
use seawall::io::sim::SimDisk;
use seawall::raft::{Node, NodeConfig, Output, RaftOptions};
use seawall_test_support::node::{GROUP, Group, LARGE, Member, SOON};
use seawall_test_support::raft::conf;

fn start(id: u64, disk: &SimDisk) -> Node {
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(id)
        .wal(Options::new().threads(false))
        .open_on(Arc::new(disk.clone()))
        .unwrap();
    let storage = log.group(GROUP).unwrap_or_else(|| log.create_group(GROUP, conf(&[1, 2])).unwrap());
    Node::new(NodeConfig::new(id), storage).unwrap()
}

/// Drives the node until it has no work, and shows each output to `check`. Returns the messages.
fn settle(node: &mut Node, mut check: impl FnMut(&Output)) -> Vec<Message> {
    let mut messages = Vec::new();
    loop {
        let output = node.wait_durable().unwrap();
        if output.is_empty() && node.in_flight() == 0 {
            return messages;
        }
        check(&output);
        messages.extend(output.messages);
        for apply in output.apply {
            node.report_applied(apply.last().0).unwrap();
        }
    }
}

fn exchange(leader: &mut Node, follower: &mut Node, mut check: impl FnMut(&Output)) {
    for _ in 0..6 {
        settle(leader, &mut check).into_iter().for_each(|message| drop(follower.step(message)));
        settle(follower, |_| {}).into_iter().for_each(|message| drop(leader.step(message)));
    }
}

#[test]
fn a_checkpoint_at_an_uncommitted_entry_is_refused() {
    let mut leader = start(1, &SimDisk::new());
    leader.campaign().unwrap();
    exchange(&mut leader, &mut start(2, &SimDisk::new()), |_| {});
    let _proposal = leader.propose(b"x".to_vec(), SOON).unwrap();
    settle(&mut leader, |_| {});
    let storage = leader.storage();
    let refused = storage.checkpoint(2, &conf(&[1, 2]), b"x", 0);
    assert_matches!(refused, Err(seawall::raft::Error::AppliedBeyondCommit { index: 2, .. }));
    storage.checkpoint(1, &conf(&[1, 2]), b"", 0).unwrap();
}

/// Raft looks through all unapplied entries before an election.
#[test]
fn a_node_with_a_large_backlog_takes_over() {
    let mut group = Group::of([1, 2].map(|id| Member::with_segments(id, &[1, 2], &[], LARGE)));
    group.elect(1);
    group.member(2).slow = true;
    for _ in 0..7 {
        for _ in 0..10_000 {
            group.node(1).propose_untracked(vec![1]).unwrap();
        }
        group.settle();
    }
    group.tick_until_equal();
    group.node(1).transfer_leader(2).unwrap();
    group.run(30);
    assert!(group.node(2).is_leader(), "{}", group.node(2).status());
}
