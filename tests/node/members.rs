//! A leader reveals that a change of the members is committed only once it would still know that
//! after a power failure.

use std::sync::Arc;

use raft::eraftpb::{ConfChangeType, Message};
use seawall::Options;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{Node, NodeConfig, Output, RaftOptions, Role};
use seawall_test_support::node::{GROUP, SOON, change};
use seawall_test_support::raft::conf;

/// The index of the change.
const REMOVAL: u64 = 2;

fn start(id: u64, disk: &SimDisk) -> Node {
    let log = RaftOptions::new()
        .first_start(true)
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

/// The removed member deletes its group, so the leader must not need its vote.
#[test]
fn a_leader_that_has_revealed_the_removal_of_its_only_peer_is_elected_after_a_power_failure() {
    let disk = SimDisk::new();
    let mut leader = start(1, &disk);
    let mut follower = start(2, &SimDisk::new());
    leader.campaign().unwrap();
    exchange(&mut leader, &mut follower, |_| {});
    let _proposal = leader.propose_conf_change(change(2, ConfChangeType::RemoveNode), SOON).unwrap();
    let mut revelations = 0;
    exchange(&mut leader, &mut follower, |output| {
        if output.apply.is_empty() && output.messages.iter().all(|message| message.commit < REMOVAL) {
            return;
        }
        revelations += 1;
        let mut restarted = start(1, &disk.crash(CrashStyle::LoseAll));
        settle(&mut restarted, |_| {});
        restarted.campaign().unwrap();
        settle(&mut restarted, |_| {});
        assert_eq!(restarted.status().role, Role::Leader, "after {output:?}");
    });
    assert!(revelations > 0);
    assert_eq!(follower.conf_state().voters, [1]);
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
    assert!(
        matches!(refused, Err(seawall::raft::Error::SnapshotBeyondApplied { index: 2, .. })),
        "{refused:?}"
    );
    storage.checkpoint(1, &conf(&[1, 2]), b"", 0).unwrap();
}
