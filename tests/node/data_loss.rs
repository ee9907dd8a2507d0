//! W16: a node with evidence that it lost acknowledged data neither votes nor campaigns until it
//! has caught up. A healthy node is never mistaken for such a node.

use std::assert_matches;
use std::time::{Duration, Instant};

use raft::eraftpb::{Entry, Message, MessageType};
use seawall::raft::{Forgotten, NodeConfig, NodeError};
use seawall_test_support::node::{Group, Member, SMALL, SOON};

const MEMBERS: &[u64] = &[1, 2, 3];

/// Nodes 1 and 3 commit entries 2 to 10, which node 2 lacks. Then node 3 is restarted on an empty
/// directory.
fn wiped() -> Group {
    wiped_with_entry_size(1)
}

/// The same, with entries of `bytes` bytes.
fn wiped_with_entry_size(bytes: usize) -> Group {
    let mut group = Group::new(MEMBERS);
    group.elect(1);
    group.cut = [2].into();
    for n in 2..=10_u8 {
        drop(group.propose(1, &vec![n; bytes]));
        group.settle();
    }
    assert_eq!(group.node(1).status().commit, 10);
    group.members.insert(3, Member::with_segments(3, MEMBERS, &[], SMALL));
    group
}

/// Ticks leader 1, with node 2 partitioned off.
fn heartbeat_round(group: &mut Group) {
    group.cut = [2].into();
    group.node(1).tick().unwrap();
    group.settle();
}

/// Partitions node 1 off, and returns whether node 2 wins an election with node 3's vote.
fn try_to_elect_2(group: &mut Group) -> bool {
    group.cut = [1].into();
    for _ in 0..60 {
        group.node(2).tick().unwrap();
        group.node(3).tick().unwrap();
        group.settle();
        assert!(!group.node(3).is_leader());
    }
    group.node(2).is_leader()
}

fn forgotten(group: &mut Group, id: u64) -> Option<Forgotten> {
    group.node(id).status().forgotten
}

fn message(kind: MessageType, from: u64, to: u64, term: u64) -> Message {
    let mut m = Message::default();
    m.set_msg_type(kind);
    m.from = from;
    m.to = to;
    m.term = term;
    m
}

/// Negative control: without the evidence, the same steps lose committed entries.
#[test]
fn undetected_data_loss_loses_commits() {
    let mut group = wiped();
    assert_eq!(forgotten(&mut group, 3), None);
    assert!(try_to_elect_2(&mut group), "{}", group.node(2).status());
    assert!(group.node(2).status().last < 10, "committed entries are gone");
}

#[test]
fn heartbeats_fail_and_confirm_no_read() {
    let mut three = Member::new(3, MEMBERS, &[]);
    for _ in 0..3 {
        let mut m = message(MessageType::MsgHeartbeat, 1, 3, 4);
        m.commit = 5;
        m.set_context(b"a read".to_vec().into());
        let lost = three.node().step(m).unwrap_err();
        assert_matches!(lost, NodeError::LostEntries { from: 1, commit: 5, last: 0, .. });
        let answers = three.settle();
        let kinds: Vec<_> = answers.iter().map(Message::get_msg_type).collect();
        let heartbeat = MessageType::MsgHeartbeatResponse;
        let append = MessageType::MsgAppendResponse;
        assert_eq!(kinds, [heartbeat, append, append]);
        assert!(answers[0].context.is_empty() && answers[0].commit == 0);
        assert!(answers[1..].iter().all(|m| m.reject && m.reject_hint == 0));
    }
    let status = three.node().status();
    assert_eq!((status.term, status.vote, status.leader), (4, Some(1), Some(1)));
    assert!(status.to_string().contains("does not vote before it has at least 5 again"), "{status}");
    let now = three.node().step(message(MessageType::MsgTimeoutNow, 1, 3, 4)).unwrap_err();
    assert_matches!(now, NodeError::HasForgotten { index: 5, term: 4, .. });
}

/// A vote was granted before the evidence arrived, but has not been sent yet.
#[test]
fn unsent_votes_are_withdrawn() {
    for driven in [false, true] {
        let mut three = Member::new(3, MEMBERS, &[]);
        three.gate.shut();
        three.node().step(message(MessageType::MsgRequestVote, 2, 3, 4)).unwrap();
        if driven {
            assert!(three.node().drive().unwrap().is_empty(), "it waits for the disk");
        }
        let mut m = message(MessageType::MsgHeartbeat, 1, 3, 3);
        m.commit = 5;
        three.node().step(m).unwrap_err();
        three.gate.open();
        let votes = |m: &Message| m.get_msg_type() == MessageType::MsgRequestVoteResponse;
        assert!(!three.settle().iter().any(votes), "{driven}");
        assert_eq!(three.node().status().vote, Some(2), "the vote itself stays");
    }
}

/// No response is sent until the data-loss state is durable.
#[test]
fn w16_state_is_durable_before_next_message() {
    let mut three = Member::new(3, MEMBERS, &[]);
    three.gate.shut();
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 4);
    m.commit = 5;
    three.node().step(m).unwrap_err();
    for _ in 0..3 {
        assert!(three.node().drive().unwrap().is_empty());
    }
    three.gate.open();
    assert_eq!(three.next_output().messages.len(), 3);
    three.restart();
    assert_eq!(three.node().status().forgotten.map(|f| f.index), Some(5));
}

/// Writes outside a Ready, such as a snapshot or a compaction, also store the data-loss state.
#[test]
fn w16_state_is_stored_by_first_write() {
    let mut three = Member::new(3, MEMBERS, &[]);
    three.node().step(append(5, 1)).unwrap();
    three.settle();
    assert_eq!(three.node().status().applied, 1);
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 5);
    m.commit = 9;
    three.node().step(m).unwrap_err();
    three.node().save_snapshot(1, b"").unwrap();
    three.node().compact(1).unwrap();
    three.restart();
    assert_eq!(three.node().status().forgotten.map(|f| f.index), Some(9));
}

/// The leader believes that node 3 is up to date. It must still resend the entries, even when
/// nothing is proposed.
#[test]
fn same_leader_resends_entries() {
    // In the last case the entries do not fit in one message.
    for (is_idle, bytes) in [(true, 1), (false, 1), (true, 150 << 10)] {
        let mut group = wiped_with_entry_size(bytes);
        heartbeat_round(&mut group);
        if !is_idle {
            drop(group.propose(1, b"more"));
        }
        let begun = Instant::now();
        let last = if is_idle { 10 } else { 11 };
        while group.node(3).status().commit < last && begun.elapsed() < SOON {
            heartbeat_round(&mut group);
            // A thread reads old entries for the leader.
            std::thread::sleep(Duration::from_millis(1));
        }
        let status = group.node(3).status();
        assert_eq!((status.forgotten, status.commit, status.term), (None, last, 1), "{bytes}: {status}");
        assert_eq!(group.commands(3).len() as u64, last - 1);
        assert_eq!(group.node(1).status().peers[2].matched, last);
    }
}

#[test]
fn older_snapshot_does_not_clear_state() {
    let mut group = wiped();
    let data = group.member(1).snapshot_data();
    group.node(1).save_snapshot(10, data).unwrap();
    group.node(1).compact(10).unwrap();
    for n in 11..=14_u8 {
        // Only node 2 receives these entries.
        group.cut = [3].into();
        drop(group.propose(1, &[n]));
        group.tick();
    }
    // Node 3 acknowledged up to 10 to this leader. Pretend that it acknowledged up to 20 to an
    // earlier one.
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 1);
    m.commit = 20;
    group.node(3).step(m).unwrap_err();
    group.cut = [2].into();
    for n in 15..=18_u8 {
        drop(group.propose(1, &[n]));
        heartbeat_round(&mut group);
    }
    heartbeat_round(&mut group);
    let status = group.node(3).status();
    assert!(status.first > 10 && status.commit >= 18 && status.commit < 20, "{status}");
    assert_eq!(status.forgotten.map(|f| f.index), Some(20), "{status}");
    group.member(3).restart();
    assert_eq!(forgotten(&mut group, 3).map(|f| f.index), Some(20));
    for n in 19..=21_u8 {
        drop(group.propose(1, &[n]));
        heartbeat_round(&mut group);
    }
    heartbeat_round(&mut group);
    assert_eq!(forgotten(&mut group, 3), None, "{}", group.node(3).status());
}

/// A leader elected without this node's vote has all committed entries, so one entry of its term
/// clears the state, at any index.
#[test]
fn entry_of_later_leader_clears_state() {
    let mut group = wiped();
    heartbeat_round(&mut group);
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 1);
    m.commit = 1000;
    group.node(3).step(m).unwrap_err();
    group.cut.clear();
    for _ in 0..5 {
        drop(group.propose(1, b"more"));
        group.tick();
    }
    assert!(group.node(3).status().commit > 10);
    assert_eq!(forgotten(&mut group, 3).map(|f| (f.index, f.is_final)), Some((1000, true)));
    group.elect(2);
    group.tick();
    assert_eq!(forgotten(&mut group, 3), None, "{}", group.node(3).status());
}

#[test]
fn evidence_of_lost_term() {
    let evidence = |kind, term: u64, index: u64, commit: u64| {
        let mut m = message(kind, 1, 3, term);
        m.index = index;
        m.commit = commit;
        m
    };
    let cases = [
        (evidence(MessageType::MsgRequestVoteResponse, 6, 0, 0), 6),
        (evidence(MessageType::MsgRequestPreVoteResponse, 7, 0, 0), 6),
        (evidence(MessageType::MsgAppendResponse, 6, 1, 1), 6),
        (evidence(MessageType::MsgHeartbeat, 6, 0, 1), 6),
    ];
    for (m, told) in cases {
        let kind = m.get_msg_type();
        // Its log has one entry of term 5.
        let mut three = Member::new(3, MEMBERS, &[]);
        three.node().step(append(5, 0)).unwrap();
        three.settle();
        let lost = three.node().step(m).unwrap_err();
        assert!(
            matches!(lost, NodeError::LostTerm { from: 1, told: t, term: 5, .. } if t == told),
            "{kind:?}: {lost}"
        );
        let status = three.node().status();
        assert_eq!((status.term, status.forgotten.map(|f| f.term)), (told, Some(told)), "{kind:?}");
        assert!(three.node().campaign().is_err());
        three.settle();
        three.restart();
        assert!(three.node().status().forgotten.is_some(), "{kind:?}");
        // Once a quorum has confirmed the leader, its next append sets the index to reach.
        three.node().step(append(told, 0)).unwrap();
        three.node().tick().unwrap();
        let read = three.settle().pop().unwrap();
        assert!(three.node().status().forgotten.is_some(), "{kind:?}");
        let answer = Message { entries: read.entries, ..message(MessageType::MsgReadIndexResp, 1, 3, told) };
        three.node().step(answer).unwrap();
        three.node().step(append(told, 0)).unwrap();
        three.settle();
        assert_eq!(three.node().status().forgotten.map(|f| f.index), None, "{kind:?}");
    }
}

/// Entry 1 from node 1.
fn append(term: u64, commit: u64) -> Message {
    let mut m = message(MessageType::MsgAppend, 1, 3, term);
    let mut e = Entry::default();
    e.index = 1;
    e.term = 5;
    m.set_entries(vec![e].into());
    m.commit = commit.max(u64::from(term > 5));
    m
}

/// Messages that a healthy node can receive at any time.
#[test]
fn normal_messages_are_not_evidence() {
    let mut refused = message(MessageType::MsgRequestVoteResponse, 1, 3, 9);
    refused.reject = true;
    let mut refused_before = message(MessageType::MsgRequestPreVoteResponse, 1, 3, 9);
    refused_before.reject = true;
    let mut beyond = message(MessageType::MsgAppend, 1, 3, 9);
    beyond.index = 50;
    beyond.log_term = 8;
    beyond.commit = 50;
    let mut known = message(MessageType::MsgHeartbeat, 1, 3, 5);
    known.commit = 1;
    let mut answer = message(MessageType::MsgAppendResponse, 1, 3, 5);
    answer.index = 1;
    let cases = [
        refused,
        refused_before,
        beyond,
        known,
        answer,
        message(MessageType::MsgHeartbeat, 1, 3, 9),
        message(MessageType::MsgHeartbeatResponse, 1, 3, 9),
        message(MessageType::MsgAppendResponse, 1, 3, 9),
        message(MessageType::MsgRequestVoteResponse, 1, 3, 5),
        message(MessageType::MsgRequestPreVoteResponse, 1, 3, 6),
        message(MessageType::MsgRequestVote, 1, 3, 9),
    ];
    for m in cases {
        let kind = m.get_msg_type();
        let mut three = Member::new(3, MEMBERS, &[]);
        three.node().step(append(5, 1)).unwrap();
        three.settle();
        three.node().step(m).unwrap();
        three.settle();
        assert_eq!(three.node().status().forgotten, None, "{kind:?}");
    }
}

#[test]
fn restored_backup_does_not_vote() {
    let mut group = Group::new(MEMBERS);
    group.elect(1);
    for n in 2..=5_u8 {
        drop(group.propose(1, &[n]));
        group.settle();
    }
    group.member(3).start(NodeConfig::new(3).restored_from_backup()).unwrap();
    let declared = forgotten(&mut group, 3).unwrap();
    assert!(!declared.is_final && declared.index >= 4, "{declared:?}");
    // It is recorded: the next start needs no declaration.
    group.member(3).start(NodeConfig::new(3)).unwrap();
    assert_eq!(forgotten(&mut group, 3), Some(declared));
    assert!(group.node(3).campaign().is_err());
    assert!(!try_to_elect_2(&mut group));
    // The leader's next append sets the index to reach, which the node already has.
    group.cut.clear();
    for _ in 0..40 {
        group.tick();
    }
    let leader = group.leader().unwrap();
    drop(group.propose(leader, b"more"));
    for _ in 0..3 {
        group.tick();
    }
    assert_eq!(forgotten(&mut group, 3), None);

    let mut alone = Member::new(1, &[1], &[2]);
    let refused = alone.start(NodeConfig::new(1).restored_from_backup()).unwrap_err();
    assert_matches!(&refused, NodeError::InvalidConfig { what, .. } if what.contains("only voter"));
    alone.start(NodeConfig::new(1)).unwrap();
    alone.node().campaign().unwrap();
    drop(alone.node().propose(b"a".to_vec(), SOON));
}
