//! A `Node` refuses wrong input with an error that says what was wrong, and does not change.

use std::assert_matches;

use proptest::prelude::*;
use raft::eraftpb::{ConfChangeType, ConfChangeV2, ConfState, Entry, Message, MessageType, Snapshot};
use seawall::raft::{NodeConfig, NodeError, RaftOptions};
use seawall_test_support::node::{GROUP, Group, LARGE, Member, SMALL, SOON, change, open_log};
use seawall_test_support::search::cases;

use crate::arbitrary_messages::any_message;

fn message(kind: MessageType, from: u64, to: u64, term: u64) -> Message {
    let mut m = Message::default();
    m.set_msg_type(kind);
    m.from = from;
    m.to = to;
    m.term = term;
    m
}

fn entry(index: u64, term: u64) -> Entry {
    let mut e = Entry::default();
    e.index = index;
    e.term = term;
    e.data = vec![1].into();
    e
}

fn refused(result: Result<(), NodeError>) -> &'static str {
    match result {
        Err(NodeError::Refused { why, .. }) => why,
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn message_for_other_node_is_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    let before = two.node().status();
    let wrong = two.node().step(message(MessageType::MsgHeartbeat, 1, 3, 9));
    assert_matches!(wrong, Err(NodeError::WrongNode { group: GROUP, to: 3, id: 2 }));
    assert_eq!(two.node().status(), before);
    // The same message with the right address is accepted.
    two.node().step(message(MessageType::MsgHeartbeat, 1, 2, 9)).unwrap();
    assert_eq!(two.node().status().term, 9);
}

#[test]
fn sender_zero_or_self_is_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    for from in [0, 2] {
        refused(two.node().step(message(MessageType::MsgHeartbeat, from, 2, 9)));
    }
}

#[test]
fn response_from_unknown_peer_is_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    let wrong = two.node().step(message(MessageType::MsgAppendResponse, 4, 2, 1));
    assert_matches!(wrong, Err(NodeError::UnknownPeer { peer: 4, .. }));
    assert_matches!(two.node().report_unreachable(4), Err(NodeError::UnknownPeer { peer: 4, .. }));
    assert_matches!(two.node().report_snapshot(2, true), Err(NodeError::UnknownPeer { peer: 2, .. }));
}

#[test]
fn local_message_types_are_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    for kind in [
        MessageType::MsgHup,
        MessageType::MsgBeat,
        MessageType::MsgUnreachable,
        MessageType::MsgSnapStatus,
        MessageType::MsgCheckQuorum,
        MessageType::MsgPropose,
        MessageType::MsgTransferLeader,
    ] {
        refused(two.node().step(message(kind, 1, 2, 1)));
    }
}

/// Raft treats a message without a term as local, and would fall back to term 0.
#[test]
fn message_without_term_is_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    refused(two.node().step(message(MessageType::MsgAppend, 1, 2, 0)));
}

/// Raft would panic ("to_commit is out of range"). This happens if the directory was replaced by an
/// older copy.
#[test]
fn heartbeat_beyond_log_reports_lost_entries() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    let mut m = message(MessageType::MsgHeartbeat, 1, 2, 3);
    m.commit = 5;
    let lost = two.node().step(m);
    assert_matches!(lost, Err(NodeError::LostEntries { from: 1, commit: 5, last: 0, .. }));
    let status = two.node().status();
    assert_eq!((status.term, status.commit), (3, 0), "the node adopts the term but not the commit index");
    drop(two.node().drive().unwrap());
}

#[test]
fn appends_with_gaps_or_falling_terms_are_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    let with = |index, log_term, entries: Vec<Entry>| {
        let mut m = message(MessageType::MsgAppend, 1, 2, 5);
        m.index = index;
        m.log_term = log_term;
        m.set_entries(entries.into());
        m
    };
    refused(two.node().step(with(0, 0, vec![entry(2, 1)])));
    refused(two.node().step(with(0, 0, vec![entry(1, 1), entry(3, 1)])));
    refused(two.node().step(with(0, 0, vec![entry(1, 2), entry(2, 1)])));
    refused(two.node().step(with(0, 0, vec![entry(1, 6)])));
    // Raft reports term 0 for a missing entry, so it would accept this append after a gap.
    refused(two.node().step(with(9, 0, vec![entry(10, 5)])));
    refused(two.node().step(with(u64::MAX - 1, 1, vec![])));
    assert_eq!(two.node().status().last, 0);
    two.node().step(with(0, 0, vec![entry(1, 1), entry(2, 5)])).unwrap();
    assert_eq!(two.node().status().last, 2);
}

#[test]
fn invalid_snapshot_is_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    let with = |index, term, voters: Vec<u64>, learners: Vec<u64>| {
        let mut m = message(MessageType::MsgSnapshot, 1, 2, 5);
        let mut snapshot = Snapshot::default();
        snapshot.mut_metadata().index = index;
        snapshot.mut_metadata().term = term;
        snapshot.mut_metadata().set_conf_state(ConfState::from((voters, learners)));
        m.set_snapshot(snapshot);
        m.context = b"seawall: empty state".to_vec().into();
        m
    };
    refused(two.node().step(with(0, 0, vec![1, 2], vec![])));
    refused(two.node().step(with(9, 0, vec![1, 2], vec![])));
    refused(two.node().step(with(9, 6, vec![1, 2], vec![])));
    refused(two.node().step(with(9, 5, vec![], vec![])));
    refused(two.node().step(with(9, 5, vec![1, 1, 2], vec![])));
    refused(two.node().step(with(9, 5, vec![1, 2], vec![2])));
    refused(two.node().step(with(9, 5, vec![0, 2], vec![])));
    two.node().step(with(9, 5, vec![1, 2, 3], vec![])).unwrap();
    assert_eq!(two.node().status().last, 9);
    // Entry 9 is committed in term 5, so no snapshot at or after it can have an earlier term.
    refused(two.node().step(with(10, 4, vec![1, 2, 3], vec![])));
    refused(two.node().step(with(9, 4, vec![1, 2, 3], vec![])));
}

#[test]
fn ack_of_unsent_entries_is_refused() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let term = group.node(1).status().term;
    let mut m = message(MessageType::MsgAppendResponse, 2, 1, term);
    m.index = 1000;
    refused(group.node(1).step(m));
    assert_eq!(group.node(1).status().peers[1].matched, 1);
}

/// raft asserts that a winner's log is durable.
#[test]
fn unsolicited_vote_is_refused() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.gate.shut();
    let mut m = message(MessageType::MsgAppend, 1, 2, 1);
    m.set_entries(vec![entry(1, 1)].into());
    two.node().step(m).unwrap();
    drop(two.node().drive().unwrap());
    two.node().campaign().unwrap();
    refused(two.node().step(message(MessageType::MsgRequestPreVoteResponse, 1, 2, 2)));
    refused(two.node().step(message(MessageType::MsgRequestVoteResponse, 1, 2, 2)));
    two.gate.open();
}

#[test]
fn oversized_entry_is_refused_by_leader_and_follower() {
    let mut group = Group::new(&[1, 2]);
    group.elect(1);
    let large = vec![0; (8 << 20) + 1];
    assert_matches!(group.node(1).propose(large.clone(), SOON), Err(NodeError::EntryTooLarge { .. }));
    let mut m = message(MessageType::MsgAppend, 1, 2, 9);
    let mut e = entry(1, 9);
    e.data = large.into();
    m.set_entries(vec![e].into());
    assert_matches!(group.node(2).step(m), Err(NodeError::EntryTooLarge { .. }));
}

#[test]
fn full_batch_returns_busy() {
    let mut group = Group::new(&[1, 2]);
    for id in [1, 2] {
        group.members.insert(id, Member::with_segments(id, &[1, 2], &[], LARGE));
    }
    group.elect(1);
    let mut open = Vec::new();
    let busy = loop {
        match group.node(1).propose(vec![0; 7 << 20], SOON) {
            Ok(proposal) => open.push(proposal),
            Err(e) => break e,
        }
    };
    assert_matches!(busy, NodeError::Busy { .. });
    group.settle();
    open.push(group.propose(1, b"room again"));
    group.settle();
    assert!(open.into_iter().all(|p| p.wait().is_ok()));
}

/// The node must be able to write every proposal that it accepts, so the log's batch limit caps the
/// entry size.
#[test]
fn entry_above_batch_limit_is_refused() {
    let mut one = Member::new(1, &[1], &[]);
    one.node().campaign().unwrap();
    one.settle();
    let most = one.log().wal().max_batch_size() - 1024 - 4 - 24;
    let over = one.node().propose(vec![0; most as usize + 1], SOON).unwrap_err();
    assert_matches!(over, NodeError::EntryTooLarge { max, .. } if max == most + 24);
    let mut open = vec![one.node().propose(vec![0; most as usize], SOON).unwrap()];
    one.settle();
    // Fill the batch with proposals of various sizes.
    for size in [0, 1, 100, 10_000, 400_000] {
        let busy = loop {
            match one.node().propose(vec![0; size], SOON) {
                Ok(proposal) => open.push(proposal),
                Err(e) => break e,
            }
        };
        assert_matches!(busy, NodeError::Busy { .. });
        one.settle();
    }
    assert!(open.into_iter().all(|p| p.wait().is_ok()));
}

#[test]
fn node_id_zero_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    assert!(RaftOptions::new().first_start(true).node_id(0).open(dir.path()).is_err());
    let mut one = Member::new(1, &[1], &[]);
    assert_matches!(one.start(NodeConfig::new(0)), Err(NodeError::InvalidConfig { .. }));
}

#[test]
fn directory_of_other_node_is_refused() {
    let mut one = Member::new(1, &[1, 2], &[]);
    let wrong = one.start(NodeConfig::new(2));
    assert_matches!(wrong, Err(NodeError::WrongDirectory { configured: 2, log: Some(1), .. }));

    let dir = tempfile::tempdir().unwrap();
    drop(open_log(1, dir.path(), &Default::default(), SMALL));
    assert!(RaftOptions::new().create_by_default().node_id(2).open(dir.path()).is_err());
}

#[test]
fn invalid_timings_and_limits_are_refused() {
    let mut one = Member::new(1, &[1], &[]);
    let config = NodeConfig::new(1);
    for bad in [
        config.clone().heartbeat_tick(2),
        config.clone().heartbeat_tick(0),
        config.clone().election_tick(9),
        config.clone().election_tick(usize::MAX),
        config.clone().election_timeout(9..12),
        config.clone().election_timeout(12..12),
        config.clone().max_inflight_messages(0),
        config.clone().max_unwritten_size(1),
        config.clone().max_uncommitted_size(1),
    ] {
        let refused = one.start(bad);
        assert_matches!(refused, Err(NodeError::InvalidConfig { group: GROUP, .. }));
    }
    one.start(config.heartbeat_tick(2).election_tick(20)).unwrap();
}

#[test]
fn fixed_election_timeout_is_exact() {
    for ticks in [10, 13, 19] {
        let mut two = Member::new(2, &[1, 2, 3], &[]);
        two.start(NodeConfig::new(2).election_timeout(ticks..ticks + 1)).unwrap();
        for _ in 1..ticks {
            two.node().tick().unwrap();
        }
        assert!(two.settle().is_empty());
        two.node().tick().unwrap();
        assert_eq!(two.settle().len(), 2, "asks both others");
    }
}

/// raft silently turns an unwanted change into an empty entry, and panics when a leader that
/// removed itself commits again.
#[test]
fn invalid_conf_changes_are_refused() {
    let mut group = Group::new(&[1, 2]);
    group.elect(1);
    let mut refused = |change: ConfChangeV2| {
        let result = group.node(1).propose_conf_change(change, SOON);
        assert_matches!(result, Err(NodeError::ConfChangeRefused { .. }));
    };
    refused(change(1, ConfChangeType::RemoveNode));
    refused(change(1, ConfChangeType::AddLearnerNode));
    refused(change(0, ConfChangeType::AddNode));
    refused(ConfChangeV2::default());
    let learner = change(3, ConfChangeType::AddLearnerNode);
    let taken = group.node(1).propose_conf_change(learner.clone(), SOON).unwrap();
    let result = group.node(1).propose_conf_change(learner, SOON);
    assert!(matches!(result, Err(NodeError::ConfChangeRefused { .. })), "one is pending: {result:?}");
    group.settle();
    taken.wait().unwrap();
    assert_eq!(group.node(2).conf_state().get_learners(), [3]);
}

#[test]
fn out_of_order_applied_is_refused() {
    let mut one = Member::new(1, &[1], &[]);
    one.node().campaign().unwrap();
    one.settle();
    for n in 0..5_u8 {
        let _open = one.node().propose(vec![n], SOON).unwrap();
    }
    one.slow = true;
    one.settle();
    let beyond = one.node().report_applied(7);
    assert_matches!(beyond, Err(NodeError::AppliedOutOfOrder { index: 7, applied: 1, handed_out: 6, .. }));
    one.node().report_applied(4).unwrap();
    assert_matches!(one.node().report_applied(3), Err(NodeError::AppliedOutOfOrder { index: 3, .. }));
    one.node().report_applied(4).unwrap();
    one.node().report_applied(6).unwrap();
}

#[derive(Clone, Debug)]
enum Step {
    Message(Message),
    Tick,
    Campaign,
    Propose,
    Settle,
    Shut,
    Open,
}

/// Draws each option that reaches raft, at times with an extreme value.
fn any_config() -> impl Strategy<Value = NodeConfig> {
    let bytes = || prop::sample::select(vec![1, 1000, u64::MAX - 1, u64::MAX]);
    let ticks = prop::sample::select(vec![10, 10, 10, usize::MAX / 4, usize::MAX]);
    let in_flight = prop::sample::select(vec![1, 256, 1 << 24, usize::MAX]);
    let priority = prop::sample::select(vec![i64::MIN, 0, 0, 1, i64::MAX]);
    (ticks, [bytes(), bytes(), bytes()], in_flight, priority, any::<[bool; 3]>()).prop_map(
        |(ticks, bytes, in_flight, priority, flags)| {
            NodeConfig::new(2)
                .election_tick(ticks)
                .election_timeout(if flags[2] { ticks..usize::MAX } else { 0..0 })
                .max_message_size(bytes[0].min(bytes[1]))
                .max_uncommitted_size(bytes[1])
                .max_apply_size(bytes[2])
                .max_inflight_messages(in_flight)
                .priority(priority)
                .pre_vote(flags[0])
                .check_quorum(flags[1])
        },
    )
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => any_message().prop_map(Step::Message),
        3 => Just(Step::Tick),
        1 => Just(Step::Campaign),
        2 => Just(Step::Propose),
        4 => Just(Step::Settle),
        1 => Just(Step::Shut),
        1 => Just(Step::Open),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: cases(30, 150), ..ProptestConfig::default() })]

    /// A node accepts or refuses any network input without failing, and can restart from its log
    /// afterwards.
    #[test]
    fn arbitrary_messages_never_panic(
        steps in proptest::collection::vec(any_step(), 1..60),
        single in any::<bool>(),
        config in any_config(),
    ) {
        let voters: &[u64] = if single { &[2] } else { &[1, 2, 3] };
        let mut two = Member::with_segments(2, voters, &[4], 1 << 18);
        match two.start(config) {
            Err(NodeError::InvalidConfig { .. }) => two.start(NodeConfig::new(2)).unwrap(),
            started => started.unwrap(),
        }
        // The first write needs a new segment, for which it would wait at a shut gate.
        two.log().create_group(GROUP + 1, ConfState::default()).unwrap();
        for step in steps {
            match step {
                Step::Message(m) => drop(two.node().step(m)),
                Step::Tick => (0..7).for_each(|_| drop(two.node().tick())),
                Step::Campaign => drop(two.node().campaign()),
                Step::Propose => drop(two.node().propose(b"p".to_vec(), SOON)),
                Step::Settle => drop(two.settle()),
                Step::Shut => two.gate.shut(),
                Step::Open => two.gate.open(),
            }
        }
        two.gate.open();
        two.settle();
        let failed = two.node().status().failed;
        prop_assert!(!failed, "{:?}", two.node().tick());
        let before = two.node().status();
        // An only voter that has lost data does not start.
        if before.forgotten.is_some() && two.node().conf_state().voters == [2] {
            return Ok(());
        }
        two.restart();
        let after = two.node().status();
        prop_assert_eq!((before.term, before.vote, before.commit), (after.term, after.vote, after.commit));
        prop_assert_eq!(before.last, after.last);
    }
}
