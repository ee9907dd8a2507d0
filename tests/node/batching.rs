//! A `Node` saves syncs and messages where Raft allows it, and says when it needs no ticks.

use std::time::Instant;

use raft::eraftpb::{ConfState, HardState, MessageType};
use seawall::raft::{Node, NodeConfig, ProposalId};
use seawall_test_support::node::{GROUP, Group, Member, SOON};

fn tick_until_idle(group: &mut Group) {
    let begun = Instant::now();
    while ![1, 2, 3].iter().all(|id| group.node(*id).is_idle()) {
        assert!(begun.elapsed() < SOON, "{}", group.node(1).status());
        group.tick();
    }
}

#[test]
fn nothing_waits_for_a_commit_index_and_a_tick_syncs_it() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    tick_until_idle(&mut group);
    let proposal = group.propose(1, b"one sync");
    let appends = group.member(1).settle();
    group.deliver(appends);
    let acknowledgements = [2, 3].map(|id| group.member(id).settle()).concat();
    // From here on no sync completes, and the command is applied everywhere all the same.
    (1..=3).for_each(|id| group.member(id).gate.shut());
    group.deliver(acknowledgements);
    group.settle();
    let index = proposal.wait().unwrap().index;
    for id in 1..=3 {
        assert_eq!((group.commands(id).len(), group.node(id).in_flight()), (1, 0));
        assert_eq!(group.member(id).log().group(GROUP).unwrap().recovered().commit, index);
        assert!(!group.node(id).is_idle());
        group.member(id).gate.open();
    }
    tick_until_idle(&mut group);
    for id in 1..=3 {
        let wal = group.member(id).log().wal();
        // An empty marker block may follow, so compare the last record instead of the log's end.
        let last = wal.iter().last().unwrap().unwrap().lsn();
        assert!(last < wal.durable_lsn());
    }
}

#[test]
fn proposals_share_messages_up_to_the_size_limit() {
    let mut group = Group::new(&[1, 2, 3]);
    group.member(1).start(NodeConfig::new(1).max_message_size(4500)).unwrap();
    group.elect(1);
    let indexes: Vec<_> = (0..10).map(|n| group.node(1).propose_untracked(vec![n; 1000]).unwrap()).collect();
    assert_eq!((indexes[0] + 9, indexes[9]), (indexes[9], group.node(1).last_index()));
    assert_eq!(group.node(1).status().pending_proposals, 0);
    let appends = group.member(1).settle();
    assert!(appends.iter().all(|message| message.get_msg_type() == MessageType::MsgAppend));
    assert!(
        appends.iter().flat_map(|append| append.entries.iter()).all(|entry| ProposalId::of(entry).is_none())
    );
    for id in [2, 3] {
        let lengths: Vec<_> =
            appends.iter().filter(|append| append.to == id).map(|append| append.entries.len()).collect();
        assert_eq!(lengths, [4, 4, 2]);
    }
    group.deliver(appends);
    group.settle();
    assert_eq!(group.commands(3), (0..10).map(|n| vec![n; 1000]).collect::<Vec<_>>());
    assert!(group.node(2).propose_untracked(vec![1]).is_err());
}

#[test]
fn a_node_with_work_is_not_idle() {
    let mut group = Group::new(&[1, 2, 3]);
    assert!(!group.node(1).is_idle(), "no leader is known");
    group.elect(1);
    let works: [fn(&mut Group); 3] = [
        |group| _ = group.node(1).propose_untracked(vec![1]).unwrap(),
        |group| _ = group.node(1).read_index(SOON).unwrap(),
        |group| group.node(1).transfer_leader(2).unwrap(),
    ];
    for work in works {
        group.elect(1);
        tick_until_idle(&mut group);
        group.cut = [1].into();
        work(&mut group);
        group.settle();
        assert!(!group.node(1).is_idle() && group.node(2).is_idle());
        group.cut.clear();
    }
    group.elect(1);
    tick_until_idle(&mut group);
    group.member(3).slow = true;
    group.node(1).propose_untracked(vec![2]).unwrap();
    (0..5).for_each(|_| group.tick());
    assert!(!group.node(3).is_idle(), "an entry is not applied");
}

#[test]
fn a_starting_node_waits_only_for_the_writes_of_its_own_group() {
    let mut member = Member::new(1, &[1, 2, 3], &[]);
    let log = member.log().clone();
    let untouched = log.create_group(GROUP + 1, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
    member.drop_node();
    member.gate.shut();
    let mut batch = log.batch();
    let mut vote = HardState::default();
    vote.term = 1;
    vote.vote = 2;
    batch.set_hard_state(GROUP, &vote).unwrap();
    let ticket = log.submit(batch).unwrap();
    Node::new(NodeConfig::new(1), untouched).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            std::thread::sleep(SOON / 1000);
            member.gate.open();
        });
        Node::new(NodeConfig::new(1), log.group(GROUP).unwrap()).unwrap();
        assert!(ticket.is_durable());
    });
}

#[test]
fn a_follower_catches_up_on_more_entries_than_one_batch_takes() {
    const SEGMENT: u64 = 64 << 10;
    let empty_entries = (SEGMENT, 0, 3000);
    let tiny_entries = (SEGMENT, 1, 3000);
    let larger_segments = (16 * SEGMENT, 1000, 200);
    for (leaders_segment, length, count) in [empty_entries, tiny_entries, larger_segments] {
        let mut group = Group::with_learners(&[1], &[2]);
        group.members.insert(1, Member::with_segments(1, &[1], &[2], leaders_segment));
        group.members.insert(2, Member::with_segments(2, &[1], &[2], SEGMENT));
        group.elect(1);
        group.cut = [2].into();
        for _ in 0..count / 100 {
            (0..100).for_each(|_| _ = group.node(1).propose_untracked(vec![7; length]).unwrap());
            group.settle();
        }
        group.cut.clear();
        group.tick_until_equal();
        assert!(group.node(2).status().durable > count, "{}", group.node(2).status());
        assert_eq!(group.commands(2), group.commands(1));
    }
}
