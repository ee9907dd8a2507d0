//! Every proposal and read request ends with an explicit outcome.

use std::assert_matches;
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use raft::eraftpb::{ConfChangeType, ConfChangeV2, MessageType};
use seawall::raft::{
    Applied, Apply, Error, Membership, NodeConfig, NodeError, ProposalError, ProposalId, ReadError,
};
use seawall_test_support::node::{GROUP, Group, Member, SOON, change};

#[test]
fn completes_when_applied() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let open = group.propose(1, b"a");
    let (index, term) = open.position();
    group.member(1).slow = true;
    group.settle();
    assert!(group.node(1).status().commit >= index);
    assert!(open.outcome().is_none(), "committed is not applied");
    group.member(1).apply_all();
    assert_eq!(open.wait().unwrap(), Applied { index, term });
    assert_eq!(group.node(1).status().pending_proposals, 0);
}

#[test]
fn follower_returns_leader_hint() {
    let mut group = Group::new(&[1, 2, 3]);
    let nobody = group.node(2).propose(b"a".to_vec(), SOON);
    assert_matches!(nobody, Err(NodeError::NotLeader { group: GROUP, leader: None }));
    group.elect(1);
    let result = group.node(2).propose(b"a".to_vec(), SOON);
    assert_matches!(result, Err(NodeError::NotLeader { leader: Some(1), .. }));
    let result = group.node(2).propose_conf_change(ConfChangeV2::default(), SOON);
    assert_matches!(result, Err(NodeError::NotLeader { leader: Some(1), .. }));
    let result = group.node(2).transfer_leader(3);
    assert_matches!(result, Err(NodeError::NotLeader { leader: Some(1), .. }));
    assert!(group.node(1).propose(b"a".to_vec(), SOON).is_ok());
}

#[test]
fn overwritten_proposal_is_dropped() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.cut = [1].into();
    let lost = group.propose(1, b"lost");
    group.settle();
    group.elect(2);
    let kept = group.propose(2, b"kept");
    group.settle();
    kept.wait().unwrap();
    assert!(lost.outcome().is_none(), "the old leader cannot know yet");
    group.cut.clear();
    for _ in 0..3 {
        group.tick();
    }
    let (index, _) = lost.position();
    match lost.wait() {
        Err(ProposalError::Dropped { index: at, leader: Some(2), .. }) => assert_eq!(at, index),
        other => panic!("{other:?}"),
    }
    assert_eq!(group.commands(1), [b"kept"]);
}

/// Control for the test above: losing leadership alone does not fail a proposal.
#[test]
fn survives_leader_change() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let open = group.propose(1, b"a");
    let out = group.node(1).drive().unwrap();
    // The followers have it, and their answers never arrive.
    for message in out.messages {
        let to = message.to;
        group.node(to).step(message).unwrap();
        drop(group.member(to).settle());
    }
    group.cut = [1].into();
    group.elect(2);
    group.cut.clear();
    for _ in 0..3 {
        group.tick();
    }
    assert!(!group.node(1).is_leader());
    let (index, term) = open.position();
    assert_eq!(open.wait().unwrap(), Applied { index, term });
    assert_eq!(group.commands(1), [b"a"]);
}

#[test]
fn outcome_is_unknown_after_snapshot() {
    let mut group = Group::new(&[1, 2, 3]);
    let open = group.proposal_passed_by_a_snapshot();
    assert_eq!(group.commands(1), group.commands(2));
    assert_matches!(open.wait(), Err(ProposalError::Unknown { .. }));
}

#[test]
fn times_out_without_ticks() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.cut = [1].into();
    let begun = Instant::now();
    let open = group.node(1).propose(b"a".to_vec(), Duration::from_millis(60)).unwrap();
    assert_matches!(open.wait(), Err(ProposalError::TimedOut { group: GROUP }));
    assert!(begun.elapsed() >= Duration::from_millis(60));
}

#[test]
fn tick_expires_proposals() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.cut = [1].into();
    let open = group.node(1).propose(b"a".to_vec(), Duration::from_millis(5)).unwrap();
    let long = group.node(1).propose(b"b".to_vec(), SOON).unwrap();
    std::thread::sleep(Duration::from_millis(10));
    group.node(1).tick().unwrap();
    assert_matches!(open.outcome(), Some(Err(ProposalError::TimedOut { .. })));
    assert!(long.outcome().is_none());
    assert_eq!(group.node(1).status().pending_proposals, 1);
    // A proposal that timed out can still commit.
    group.cut.clear();
    group.elect(1);
    assert!(group.commands(3).contains(&b"a".to_vec()));
}

#[test]
fn proposal_is_a_future() {
    let mut group = Group::new(&[1, 2]);
    group.elect(1);
    let mut open = pin!(group.propose(1, b"a"));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(open.as_mut().poll(&mut cx).is_pending());
    group.settle();
    assert_matches!(open.as_mut().poll(&mut cx), Poll::Ready(Ok(_)));
}

#[test]
fn fails_when_node_is_dropped() {
    let mut one = Member::new(1, &[1, 2], &[]);
    one.node().campaign().unwrap();
    one.stop();
    let mut group = Group::new(&[1]);
    group.elect(1);
    group.member(1).gate.shut();
    let open = group.propose(1, b"a");
    group.member(1).gate.open();
    group.member(1).stop();
    assert_matches!(open.wait(), Err(ProposalError::NodeGone { group: GROUP }));
}

#[test]
fn dropped_during_leader_transfer() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.cut = [2].into();
    group.node(1).transfer_leader(2).unwrap();
    let result = group.node(1).propose(b"a".to_vec(), SOON);
    assert_matches!(result, Err(NodeError::Dropped { .. }));
}

#[test]
fn leader_transfer() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.node(1).transfer_leader(3).unwrap();
    group.settle();
    assert!(group.node(3).is_leader());
    assert_eq!(group.node(1).leader(), Some(3));
}

#[test]
fn dropped_above_uncommitted_limit() {
    let mut group = Group::new(&[1, 2, 3]);
    group.member(1).config = NodeConfig::new(1).max_uncommitted_size(1 << 20);
    group.member(1).restart();
    group.elect(1);
    group.cut = [1].into();
    let _first = group.propose(1, &[0; 900_000]);
    group.settle();
    let result = group.node(1).propose(vec![0; 900_000], SOON);
    assert_matches!(result, Err(NodeError::Dropped { .. }));
}

/// Each run of a node restarts its proposal counter, so the entry's context must also identify the
/// run.
#[test]
fn ids_are_unique_across_restarts() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let first = group.propose(1, b"a");
    group.settle();
    first.wait().unwrap();
    let context = |apply: &Apply| match apply {
        Apply::Entries(entries) => entries.last().unwrap().context.to_vec(),
        Apply::Snapshot(_) => panic!("a snapshot"),
    };
    let mut contexts = Vec::new();
    for _ in 0..3 {
        group.member(1).restart();
        group.elect(1);
        group.member(1).slow = true;
        let open = group.propose(1, b"b");
        group.settle();
        contexts.push(context(group.member(1).waiting.last().unwrap()));
        group.member(1).slow = false;
        group.member(1).apply_all();
        open.wait().unwrap();
    }
    contexts.sort();
    contexts.dedup();
    assert_eq!(contexts.len(), 3);
}

#[test]
fn add_and_remove_members() {
    let mut group = Group::new(&[1, 2]);
    group.elect(1);
    let _open = group.propose(1, b"before");
    group.settle();
    // The new member starts from an empty group that knows the others.
    group.members.insert(3, Member::new(3, &[1, 2], &[]));
    let added = group.node(1).propose_conf_change(change(3, ConfChangeType::AddNode), SOON).unwrap();
    group.settle();
    added.wait().unwrap();
    for _ in 0..3 {
        group.tick();
    }
    for id in 1..=3 {
        assert_eq!(group.node(id).conf_state().get_voters().len(), 3);
        assert_eq!(group.commands(id), [b"before"]);
    }
    let removed = group.node(1).propose_conf_change(change(2, ConfChangeType::RemoveNode), SOON).unwrap();
    group.settle();
    removed.wait().unwrap();
    assert!(!group.node(3).conf_state().get_voters().contains(&2));
    let after = group.propose(1, b"after");
    group.settle();
    after.wait().unwrap();
    assert_eq!(group.commands(3), [&b"before"[..], b"after"]);
}

/// Raft lets a removed leader continue, and panics at its next commit.
#[test]
fn removed_leader_steps_down() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let removed = group.node(1).propose_conf_change(change(2, ConfChangeType::RemoveNode), SOON).unwrap();
    // 2 and 3 have the entry, the answers are lost, and 2 becomes the leader that commits its own
    // removal.
    let out = group.node(1).drive().unwrap();
    for message in out.messages {
        let to = message.to;
        group.node(to).step(message).unwrap();
        drop(group.member(to).settle());
    }
    group.cut = [1].into();
    group.node(2).campaign().unwrap();
    for _ in 0..25 {
        group.tick();
        if group.node(2).status().applied >= removed.position().0 {
            break;
        }
        if !group.node(2).is_leader() && group.leader().is_none() {
            drop(group.node(2).campaign());
        }
    }
    assert!(!group.node(2).is_leader());
    assert!(!group.node(2).conf_state().get_voters().contains(&2));
    group.settle();
    assert_matches!(group.node(2).campaign(), Err(NodeError::NotNow { .. }));
}

#[test]
fn read_index_needs_quorum() {
    let mut group = Group::new(&[1, 2, 3]);
    assert_matches!(group.node(2).read_index(SOON), Err(NodeError::NotLeader { leader: None, .. }));
    group.elect(1);
    let open = group.propose(1, b"a");
    group.settle();
    let (index, _) = open.position();
    let at_leader = group.node(1).read_index(SOON).unwrap();
    let at_follower = group.node(2).read_index(SOON).unwrap();
    assert_ne!(at_leader, at_follower);
    group.settle();
    assert_eq!(group.member(1).reads, [(at_leader, index)]);
    assert_eq!(group.member(2).reads, [(at_follower, index)]);
    // Cut off from its quorum, a leader gives no answer.
    group.cut = [1].into();
    let unanswered = group.node(1).read_index(SOON).unwrap();
    group.settle();
    assert!(!group.member(1).reads.iter().any(|(id, _)| *id == unanswered));
}

/// Node 2 asks the leader and then becomes the leader itself, so the request is forwarded back to
/// it.
#[test]
fn read_forwarded_to_its_sender_is_answered() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let asked = group.node(2).read_index(SOON).unwrap();
    let request = group.node(2).drive().unwrap().messages;
    assert_eq!((request[0].from, request[0].to), (2, 1));
    group.elect(2);
    let _open = group.propose(2, b"of its own term");
    group.settle();
    group.deliver(request);
    let passed_on = group.node(1).drive().unwrap().messages;
    assert_eq!((passed_on[0].from, passed_on[0].to), (2, 2));
    group.node(2).step(passed_on[0].clone()).unwrap();
    group.settle();
    let answered = group.member(2).reads.clone();
    assert!(answered.iter().any(|(id, index)| *id == asked && *index > 1), "{answered:?}");
}

#[test]
fn unconfirmed_read_times_out() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.settle();
    group.cut = [1].into();
    let soon = group.node(1).read_index(Duration::from_millis(1)).unwrap();
    let later = group.node(1).read_index(SOON).unwrap();
    group.settle();
    std::thread::sleep(Duration::from_millis(5));
    assert!(group.member(1).failed_reads.is_empty(), "only a tick ends it");
    group.node(1).tick().unwrap();
    group.settle();
    assert_eq!(group.member(1).failed_reads, [(soon, ReadError::TimedOut { group: GROUP })]);
    group.cut.clear();
    for _ in 0..3 {
        group.tick();
    }
    let answered: Vec<_> = group.member(1).reads.iter().map(|(id, _)| *id).collect();
    assert!(!answered.contains(&soon), "an answer after the deadline is not given");
    let is_over = answered.contains(&later) || !group.node(1).is_leader();
    assert!(is_over, "{}", group.node(1).status());
}

#[test]
fn removed_node_is_notified_and_refuses_reads() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.settle();
    // Its request waits for the leader's confirmation.
    let asked = group.node(3).read_index(SOON).unwrap();
    let removal = change(3, ConfChangeType::RemoveNode);
    let proposal = group.node(1).propose_conf_change(removal, SOON).unwrap();
    let lost = group.node(3).drive().unwrap().messages;
    assert!(lost.iter().any(|m| m.get_msg_type() == MessageType::MsgReadIndex), "{lost:?}");
    assert_eq!(group.node(3).status().membership, Membership::Voter);
    for _ in 0..5 {
        group.tick();
    }
    proposal.outcome().unwrap().unwrap();
    let status = group.node(3).status();
    assert_eq!(status.membership, Membership::None, "{status}");
    assert!(group.member(3).removed && !group.member(2).removed && !group.member(1).removed);
    assert_eq!(group.member(3).failed_reads, [(asked, ReadError::Removed { group: GROUP })]);
    assert_matches!(group.node(3).read_index(SOON), Err(NodeError::NotNow { .. }));
    group.member(3).removed = false;
    group.tick();
    assert!(!group.member(3).removed, "the removal must be reported only once");
}

/// The leader sends nothing more to a member that it has removed, unless that member asks for
/// votes.
#[test]
fn partitioned_node_learns_of_its_removal() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.settle();
    group.cut = [3].into();
    let removal = change(3, ConfChangeType::RemoveNode);
    let proposal = group.node(1).propose_conf_change(removal, SOON).unwrap();
    group.settle();
    proposal.outcome().unwrap().unwrap();
    let _later = group.propose(1, b"later");
    group.settle();
    let term = group.node(1).status().term;
    group.cut.clear();
    for _ in 0..50 {
        group.tick();
    }
    let status = group.node(3).status();
    assert!(group.member(3).removed && status.membership == Membership::None, "{status}");
    assert_eq!((group.leader(), group.node(1).status().term), (Some(1), term));
}

#[test]
fn closed_log_refuses_proposals() {
    let mut group = Group::new(&[1]);
    group.elect(1);
    group.settle();
    group.member(1).log().close().unwrap();
    let closed = |e: NodeError| matches!(e, NodeError::Storage(Error::Log(seawall::Error::Closed)));
    assert!(closed(group.node(1).propose(b"x".to_vec(), SOON).unwrap_err()));
    assert!(closed(group.node(1).tick().unwrap_err()));
    assert!(closed(group.node(1).read_index(SOON).unwrap_err()));
    assert!(closed(group.node(1).drive().unwrap_err()));
}

#[test]
fn entry_carries_proposal_id() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.settle();
    group.member(1).slow = true;
    group.member(2).slow = true;
    let ids: Vec<ProposalId> = (0..3u8).map(|n| group.propose(1, &[n]).id()).collect();
    group.settle();
    for id in [1, 2] {
        let waiting = &group.member(id).waiting;
        let entries =
            waiting.iter().flat_map(Apply::commands).map(|e| (ProposalId::of(e).unwrap(), e.data[0]));
        let found: Vec<_> = entries.collect();
        assert_eq!(found, [(ids[0], 0), (ids[1], 1), (ids[2], 2)], "node {id}");
    }
    let own = raft::eraftpb::Entry::default();
    assert_eq!(ProposalId::of(&own), None, "raft's own entries have none");
}
