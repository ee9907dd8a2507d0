//! W16: a node that is shown to have lost what it acknowledged neither votes nor campaigns until it has it again, and
//! no healthy node is ever taken for one.

use std::time::{Duration, Instant};

use raft::eraftpb::{Entry, Message, MessageType};
use seawall::raft::{Forgotten, NodeConfig, NodeError};
use seawall_test_support::node::{Group, Member, SMALL, SOON};

const MEMBERS: &[u64] = &[1, 2, 3];

/// Entries 2 to 10 are committed by 1 and 3; 2 lacks them. Then the directory of 3 is emptied, and 3 made again.
fn emptied() -> Group {
    emptied_of(1)
}

/// The same with entries of so many bytes.
fn emptied_of(bytes: usize) -> Group {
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

/// Lets the leader 1 reach 3, and nothing reach 2.
fn beat(group: &mut Group) {
    group.cut = [2].into();
    group.node(1).tick().unwrap();
    group.settle();
}

/// 1 is cut off, and 2 tries to be elected by 3.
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
    (m.from, m.to, m.term) = (from, to, term);
    m
}

#[test]
fn w16_a_node_that_met_proof_of_forgetting_helps_nobody_to_lead() {
    let mut group = emptied();
    // The leader fails before it has the answer.
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 1);
    m.commit = 10;
    group.node(3).step(m).unwrap_err();
    assert_eq!(forgotten(&mut group, 3).map(|f| f.index), Some(10), "{}", group.node(3).status());
    assert!(!try_to_elect_2(&mut group));
    let refused = group.node(3).campaign().unwrap_err();
    assert!(matches!(refused, NodeError::HasForgotten { index: 10, last: 0, .. }), "{refused}");

    // A restart changes nothing.
    group.member(3).restart();
    assert_eq!(forgotten(&mut group, 3).map(|f| f.index), Some(10));
    assert!(!try_to_elect_2(&mut group));
    let asked = message(MessageType::MsgRequestVote, 2, 3, 99);
    group.node(3).step(asked).unwrap();
    assert!(group.member(3).settle().is_empty());

    // 1 comes back, and has not lost anything. It may have to be elected anew.
    group.cut.clear();
    for _ in 0..100 {
        group.tick();
    }
    let leader = group.leader().unwrap();
    assert_eq!(leader, 1);
    drop(group.propose(1, b"more"));
    for _ in 0..20 {
        group.tick();
    }
    for id in [2, 3] {
        let commands = group.commands(id);
        assert_eq!(commands[..9], (2..=10).map(|n| vec![n]).collect::<Vec<_>>(), "node {id}");
    }
    assert_eq!(forgotten(&mut group, 3), None);
    // It is durable that it ended, and the node takes part again.
    group.member(3).restart();
    assert_eq!(forgotten(&mut group, 3), None);
    group.settle();
    group.cut = [1].into();
    group.elect(3);
}

/// The negative control: without the proof, the same steps lose committed entries.
#[test]
fn what_a_node_that_does_not_know_it_has_forgotten_can_do() {
    let mut group = emptied();
    assert_eq!(forgotten(&mut group, 3), None);
    assert!(try_to_elect_2(&mut group), "{}", group.node(2).status());
    assert!(group.node(2).status().last < 10, "committed entries are gone");
}

#[test]
fn a_heartbeat_is_an_error_each_time_and_confirms_no_read() {
    let mut three = Member::new(3, MEMBERS, &[]);
    for _ in 0..3 {
        let mut m = message(MessageType::MsgHeartbeat, 1, 3, 4);
        m.commit = 5;
        m.set_context(b"a read".to_vec().into());
        let lost = three.node().step(m).unwrap_err();
        assert!(matches!(lost, NodeError::LostEntries { from: 1, commit: 5, last: 0, .. }), "{lost}");
        let answers = three.settle();
        let kinds: Vec<_> = answers.iter().map(Message::get_msg_type).collect();
        let (heartbeat, append) = (MessageType::MsgHeartbeatResponse, MessageType::MsgAppendResponse);
        assert_eq!(kinds, [heartbeat, append, append]);
        assert!(answers[0].context.is_empty() && answers[0].commit == 0);
        assert!(answers[1..].iter().all(|m| m.reject && m.reject_hint == 0));
    }
    let status = three.node().status();
    assert_eq!((status.term, status.vote, status.leader), (4, Some(1), Some(1)));
    assert!(status.to_string().contains("does not vote before it has at least 5 again"), "{status}");
    let now = three.node().step(message(MessageType::MsgTimeoutNow, 1, 3, 4)).unwrap_err();
    assert!(matches!(now, NodeError::HasForgotten { index: 5, term: 4, .. }), "{now}");
}

/// A vote that was given before the proof came, and has not left yet.
#[test]
fn votes_that_have_not_left_are_withdrawn() {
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

/// Nothing that follows from it is sent before it is durable.
#[test]
fn w16_is_durable_before_the_next_message_leaves() {
    let mut three = Member::new(3, MEMBERS, &[]);
    three.gate.shut();
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 4);
    m.commit = 5;
    three.node().step(m).unwrap_err();
    for _ in 0..3 {
        assert!(three.node().drive().unwrap().is_empty());
    }
    three.gate.open();
    assert_eq!(three.node().wait_durable().unwrap().messages.len(), 3);
    three.restart();
    assert_eq!(three.node().status().forgotten.map(|f| f.index), Some(5));
}

/// What a node writes besides raft's Readys does not pass it over.
#[test]
fn w16_is_stored_with_whatever_is_written_first() {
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

/// The leader took 3 for up to date. It brings it back all the same, also while nothing is proposed.
#[test]
fn the_same_leader_brings_it_back() {
    // The last ones do not fit into one message.
    for (is_idle, bytes) in [(true, 1), (false, 1), (true, 150 << 10)] {
        let mut group = emptied_of(bytes);
        beat(&mut group);
        if !is_idle {
            drop(group.propose(1, b"more"));
        }
        let begun = Instant::now();
        let last = if is_idle { 10 } else { 11 };
        while group.node(3).status().commit < last && begun.elapsed() < SOON {
            beat(&mut group);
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
fn a_snapshot_does_not_end_it_before_its_index() {
    let mut group = emptied();
    let data = group.member(1).snapshot_data();
    group.node(1).save_snapshot(10, data).unwrap();
    group.node(1).compact(10).unwrap();
    for n in 11..=14_u8 {
        // 3 does not hear of these, but 2 does.
        group.cut = [3].into();
        drop(group.propose(1, &[n]));
        group.tick();
    }
    // It acknowledged up to 10 to this leader, and up to 20 to one of before.
    let mut m = message(MessageType::MsgHeartbeat, 1, 3, 1);
    m.commit = 20;
    group.node(3).step(m).unwrap_err();
    group.cut = [2].into();
    for n in 15..=18_u8 {
        drop(group.propose(1, &[n]));
        beat(&mut group);
    }
    beat(&mut group);
    let status = group.node(3).status();
    assert!(status.first > 10 && status.commit >= 18 && status.commit < 20, "{status}");
    assert_eq!(status.forgotten.map(|f| f.index), Some(20), "{status}");
    group.member(3).restart();
    assert_eq!(forgotten(&mut group, 3).map(|f| f.index), Some(20));
    for n in 19..=21_u8 {
        drop(group.propose(1, &[n]));
        beat(&mut group);
    }
    beat(&mut group);
    assert_eq!(forgotten(&mut group, 3), None, "{}", group.node(3).status());
}

/// A leader elected without it has all that was committed; one entry of its term is enough, whatever the index.
#[test]
fn an_entry_of_a_later_leader_ends_it() {
    let mut group = emptied();
    beat(&mut group);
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
fn what_proves_that_a_term_was_forgotten() {
    let proof = |kind, term: u64, index: u64, commit: u64| {
        let mut m = message(kind, 1, 3, term);
        (m.index, m.commit) = (index, commit);
        m
    };
    let cases = [
        (proof(MessageType::MsgRequestVoteResponse, 6, 0, 0), 6),
        (proof(MessageType::MsgRequestPreVoteResponse, 7, 0, 0), 6),
        (proof(MessageType::MsgAppendResponse, 6, 1, 1), 6),
        (proof(MessageType::MsgHeartbeat, 6, 0, 1), 6),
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
        // The next append of a leader says how far it must get.
        three.node().step(append(told, 0)).unwrap();
        three.settle();
        assert_eq!(three.node().status().forgotten.map(|f| f.index), None, "{kind:?}");
    }
}

/// Entry 1 from node 1.
fn append(term: u64, commit: u64) -> Message {
    let mut m = message(MessageType::MsgAppend, 1, 3, term);
    let mut e = Entry::default();
    (e.index, e.term) = (1, 5);
    m.set_entries(vec![e].into());
    m.commit = commit.max(u64::from(term > 5));
    m
}

/// What a healthy node may be told at any time.
#[test]
fn what_proves_nothing() {
    let mut refused = message(MessageType::MsgRequestVoteResponse, 1, 3, 9);
    refused.reject = true;
    let mut refused_before = message(MessageType::MsgRequestPreVoteResponse, 1, 3, 9);
    refused_before.reject = true;
    let mut beyond = message(MessageType::MsgAppend, 1, 3, 9);
    (beyond.index, beyond.log_term, beyond.commit) = (50, 8, 50);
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
fn a_restored_backup_can_be_declared() {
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
    // A leader's next append names what it must have. It has that already.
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
    assert!(
        matches!(&refused, NodeError::InvalidConfig { what, .. } if what.contains("only one")),
        "{refused}"
    );
    alone.start(NodeConfig::new(1)).unwrap();
    alone.node().campaign().unwrap();
    drop(alone.node().propose(b"a".to_vec(), SOON));
}
