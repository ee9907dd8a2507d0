//! The messages that prove a loss of data, and those that do not.

use std::assert_matches;

use raft::eraftpb::MessageType::{
    MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse, MsgReadIndexResp, MsgRequestPreVote,
    MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse, MsgTimeoutNow,
};
use raft::eraftpb::{Entry, Message, MessageType};
use seawall::raft::{Error, NodeError, Refusal, StartProblem};
use seawall_test_support::raft::conf;

use super::ways::GROUP;
use super::{ALL, LEADER, VICTIM};
use crate::harness::{Cluster, Input, TIMEOUT, Tuning, WayIn, message, storage_error, through};

pub fn heartbeat(from: u64, term: u64, commit: u64) -> Message {
    Message { commit, ..message(MsgHeartbeat, from, VICTIM, term) }
}

/// Whether a message asks for a vote, or grants one.
pub fn is_vote(message: &Message) -> bool {
    let votes = [MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse];
    votes.contains(&message.get_msg_type()) && !message.reject
}

/// Only the victim runs, on a new log.
pub fn alone(way_in: WayIn, voters: &[u64]) -> Cluster {
    let mut cluster = Cluster::new(way_in, &[]);
    cluster.add(VICTIM, conf(voters));
    cluster
}

fn from_leader(kind: MessageType, term: u64) -> Message {
    message(kind, LEADER, VICTIM, term)
}

/// An append of entry 1, which is of term 5.
fn append(term: u64, commit: u64) -> Message {
    let mut append = Message { commit, ..from_leader(MsgAppend, term) };
    append.entries.push(Entry { index: 1, term: 5, ..Entry::default() });
    append
}

fn with_one_entry(way_in: WayIn, commit: u64) -> Cluster {
    let mut cluster = alone(way_in, &ALL);
    cluster.give(VICTIM, Input::Step(append(5, commit).into()));
    cluster
}

#[test]
fn a_heartbeat_beyond_the_log_is_refused_and_confirms_no_read() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = alone(way_in, &ALL);
        let victim = cluster.member(VICTIM);
        for _ in 0..3 {
            let mut proof = heartbeat(LEADER, 4, 5);
            proof.set_context(b"a read".to_vec().into());
            let lost = victim.step(proof).unwrap_err();
            if way_in == WayIn::Node {
                let lost = lost.downcast_ref();
                assert_matches!(lost, Some(NodeError::LostEntries { from: LEADER, commit: 5, last: 0, .. }));
            } else {
                let lost = lost.downcast_ref();
                assert_matches!(lost, Some(Refusal::MayHaveLostData { group: GROUP, from: LEADER }));
            }
            victim.run().unwrap();
            let answers = victim.take_messages();
            let kinds: Vec<_> = answers.iter().map(Message::get_msg_type).collect();
            assert_eq!(kinds, [MsgHeartbeatResponse, MsgAppendResponse, MsgAppendResponse]);
            assert!(answers[0].context.is_empty() && answers[0].commit == 0);
            assert!(answers[1..].iter().all(|answer| answer.reject && answer.reject_hint == 0));
        }
        let status = victim.status();
        assert_eq!((status.term, status.vote, status.leader), (4, Some(LEADER), Some(LEADER)));

        let refusal = victim.step(from_leader(MsgTimeoutNow, 4)).unwrap_err();
        if let Some(node) = victim.node() {
            assert_matches!(refusal.downcast_ref(), Some(NodeError::HasForgotten { index: 5, term: 4, .. }));
            let status = node.status().to_string();
            assert!(status.contains("does not vote before it has at least 5 again"), "{status}");
        } else {
            assert_matches!(refusal.downcast_ref(), Some(Refusal::MayHaveLostData { .. }));
        }
    });
}

#[test]
fn a_message_can_prove_a_lost_term() {
    const LOST_TERM: u64 = 6;
    let proofs = [
        from_leader(MsgRequestVoteResponse, LOST_TERM),
        from_leader(MsgRequestPreVoteResponse, LOST_TERM + 1),
        Message { index: 1, commit: 1, ..from_leader(MsgAppendResponse, LOST_TERM) },
        heartbeat(LEADER, LOST_TERM, 1),
    ];
    through(WayIn::DRIVERS, |way_in| {
        for proof in &proofs {
            println!("{:?}", proof.get_msg_type());
            let mut cluster = with_one_entry(way_in, 0);
            let victim = cluster.member(VICTIM);
            let lost = victim.step(proof.clone()).unwrap_err();
            if way_in == WayIn::Node {
                let lost = lost.downcast_ref();
                assert_matches!(
                    lost,
                    Some(NodeError::LostTerm { from: LEADER, told: LOST_TERM, term: 5, .. })
                );
            } else {
                assert_matches!(lost.downcast_ref(), Some(Refusal::MayHaveLostData { from: LEADER, .. }));
            }
            assert_eq!(victim.status().term, LOST_TERM);
            victim.give(Input::Campaign).unwrap_err();
            victim.run().unwrap();
            assert_eq!(victim.mark().map(|mark| mark.term), Some(LOST_TERM));
            cluster.restart(VICTIM);

            // Once a quorum has confirmed the leader, its next append sets the index to reach.
            let victim = cluster.member(VICTIM);
            assert!(victim.mark().is_some());
            victim.step(append(LOST_TERM, 1)).unwrap();
            victim.pass(1);
            assert!(victim.mark().is_some());
            let read = victim.take_messages().pop().unwrap();
            victim
                .step(Message { entries: read.entries, ..from_leader(MsgReadIndexResp, LOST_TERM) })
                .unwrap();
            victim.step(append(LOST_TERM, 1)).unwrap();
            victim.run().unwrap();
            assert_eq!(victim.mark(), None);
        }
    });
}

#[test]
fn the_messages_that_a_healthy_member_can_receive_prove_nothing() {
    let messages = [
        Message { reject: true, ..from_leader(MsgRequestVoteResponse, 9) },
        Message { reject: true, ..from_leader(MsgRequestPreVoteResponse, 9) },
        Message { index: 50, log_term: 8, commit: 50, ..from_leader(MsgAppend, 9) },
        heartbeat(LEADER, 5, 1),
        Message { index: 1, ..from_leader(MsgAppendResponse, 5) },
        from_leader(MsgHeartbeat, 9),
        from_leader(MsgHeartbeatResponse, 9),
        from_leader(MsgAppendResponse, 9),
        from_leader(MsgRequestVoteResponse, 5),
        from_leader(MsgRequestPreVoteResponse, 6),
        from_leader(MsgRequestVote, 9),
    ];
    through(WayIn::DRIVERS, |way_in| {
        for message in &messages {
            let mut cluster = with_one_entry(way_in, 1);
            cluster.give(VICTIM, Input::Step(message.clone().into()));
            assert_eq!(cluster.member(VICTIM).mark(), None, "{message:?}");
        }
    });
}

/// No Ready is written between the proof and the restart.
#[test]
fn a_checkpoint_stores_a_new_mark() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = with_one_entry(way_in, 1);
        let victim = cluster.member(VICTIM);
        assert_eq!(victim.app.applied, 1);
        victim.step(heartbeat(LEADER, 5, 9)).unwrap_err();
        victim.checkpoint(0).unwrap();
        cluster.start_on(VICTIM, cluster.disks[&VICTIM].clone()).unwrap();
        assert_eq!(cluster.member(VICTIM).mark().map(|mark| mark.index), Some(9));
    });
}

/// The member runs on a copy from before its leader joined.
#[test]
fn a_leader_that_the_member_does_not_know_also_proves_a_loss() {
    through(WayIn::DRIVERS, |way_in| {
        for voters in [&[VICTIM][..], &[VICTIM, 3]] {
            let mut cluster = alone(way_in, voters);
            let victim = cluster.member(VICTIM);
            for _ in 0..=TIMEOUT {
                victim.step(heartbeat(LEADER, 1, 50)).unwrap_err();
                victim.pass(1);
                assert!(!victim.take_messages().iter().any(is_vote) && victim.status().is_follower);
            }
            let started = cluster.start_on(VICTIM, cluster.disks[&VICTIM].kill());
            if voters != [VICTIM] {
                started.unwrap();
                continue;
            }
            let refusal = started.unwrap_err();
            let cause = storage_error(&*refusal);
            assert_matches!(
                cause,
                Some(Error::CannotStart { problem: StartProblem::LostData, .. }),
                "{refusal}"
            );
        }
    });
}

/// A transport has delivered the heartbeats of another group to one member.
#[test]
fn misrouted_heartbeats_cost_one_vote_until_the_member_has_caught_up() {
    through(WayIn::DRIVERS, |way_in| {
        for (from, term) in [(1, 1), (1, 7), (9, 1), (9, 7)] {
            println!("heartbeats of {from} in term {term}");
            let mut cluster = Cluster::tuned(way_in, &ALL, Tuning::without_leases);
            cluster.elect(LEADER);
            for _ in 0..30 {
                cluster.member(VICTIM).step(heartbeat(from, term, 50)).unwrap_err();
            }
            cluster.pass(2 * TIMEOUT);
            let leader = cluster.commit("after the heartbeats");
            for _ in 0..50 {
                cluster.member(leader).give(Input::Propose(b"x".into())).unwrap();
            }
            let leader = cluster.commit("beyond their commit index");
            cluster.running.remove(&leader);
            cluster.commit("without the leader");
        }
    });
}
