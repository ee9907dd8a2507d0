//! A `Node` holds back output that depends on durability until the write is durable, and then
//! releases all of it.

use std::assert_matches;

use protobuf::Message as _;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType, Message, MessageType,
    Snapshot,
};
use seawall::raft::{Apply, Node, NodeConfig, NodeError, Output, ProposalError, RaftOptions, drive_all};
use seawall_test_support::node::{GROUP, Group, Member, SOON};

fn kinds(messages: &[Message]) -> Vec<MessageType> {
    messages.iter().map(Message::get_msg_type).collect()
}

fn append(term: u64, prev: (u64, u64), entries: &[(u64, u64)], commit: u64) -> Message {
    let mut m = Message::default();
    m.set_msg_type(MessageType::MsgAppend);
    m.from = 1;
    m.to = 2;
    m.term = term;
    m.index = prev.0;
    m.log_term = prev.1;
    m.commit = commit;
    let entry = |(index, term): &(u64, u64)| {
        let mut e = Entry::default();
        e.index = *index;
        e.term = *term;
        e.data = vec![b'x'; 10].into();
        e
    };
    m.set_entries(entries.iter().map(entry).collect::<Vec<_>>().into());
    m
}

/// Guards against the leader's own match and commit index running ahead of the disk, or staying 0
/// forever.
#[test]
fn own_match_and_commit_wait_for_sync() {
    let mut one = Member::new(1, &[1], &[]);
    one.gate.shut();
    one.node().campaign().unwrap();
    for _ in 0..5 {
        let out = one.node().drive().unwrap();
        assert!(out.is_empty(), "{out:?}");
        let status = one.node().status();
        assert_eq!((status.commit, status.peers[0].matched, status.last, status.visible), (0, 0, 1, 1));
        assert!(status.durable < 1);
    }
    one.gate.open();
    let out = one.node().wait_durable().unwrap();
    assert_eq!(out.apply.len(), 1, "committed in the same call: {out:?}");
    let status = one.node().status();
    assert_eq!((status.commit, status.peers[0].matched, status.durable), (1, 1, 1));
}

#[test]
fn append_response_waits_for_sync() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.gate.shut();
    two.node().step(append(1, (0, 0), &[(1, 1), (2, 1)], 0)).unwrap();
    for _ in 0..3 {
        assert!(two.node().drive().unwrap().is_empty());
        two.node().tick().unwrap();
    }
    assert_eq!(two.node().status().visible, 2);
    two.gate.open();
    let out = two.node().wait_durable().unwrap();
    assert_eq!(kinds(&out.messages), [MessageType::MsgAppendResponse]);
    assert_eq!(out.messages[0].index, 2);
}

#[test]
fn vote_waits_for_sync() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.gate.shut();
    let mut m = Message::default();
    m.set_msg_type(MessageType::MsgRequestVote);
    m.from = 3;
    m.to = 2;
    m.term = 5;
    two.node().step(m).unwrap();
    assert!(two.node().drive().unwrap().is_empty());
    assert_eq!(two.node().status().vote, Some(3));
    two.gate.open();
    let out = two.node().wait_durable().unwrap();
    assert_eq!(kinds(&out.messages), [MessageType::MsgRequestVoteResponse]);
    assert!(!out.messages[0].reject);
    two.stop();
    two.restart();
    assert_eq!((two.node().status().term, two.node().status().vote), (5, Some(3)));
}

/// Control for the three tests above: messages that promise no durability do not wait.
#[test]
fn leader_appends_do_not_wait_for_sync() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.member(1).gate.shut();
    let _open = group.propose(1, b"a");
    let out = group.node(1).drive().unwrap();
    assert_eq!(kinds(&out.messages), [MessageType::MsgAppend, MessageType::MsgAppend]);
    // Both followers have it on their disks: a quorum without the leader, whose own disk is
    // stalled.
    group.deliver(out.messages);
    group.settle();
    let status = group.node(1).status();
    assert_eq!(status.commit, 2);
    assert_eq!(status.peers.iter().map(|p| p.matched).collect::<Vec<_>>(), [1, 2, 2]);
    assert!(group.member(1).commands.is_empty(), "not applied before it is durable here");
    group.member(1).gate.open();
    group.settle();
    assert_eq!(group.commands(1), [b"a"]);
}

/// A sole voter elects itself in the Ready that holds its vote. A learner must not hear of a term
/// that a crash could roll back, because the next run would lead the same term with different
/// entries.
#[test]
fn sole_voter_is_silent_until_term_is_durable() {
    let mut group = Group::with_learners(&[1], &[2]);
    group.member(1).gate.shut();
    group.node(1).campaign().unwrap();
    assert!(group.node(1).drive().unwrap().messages.is_empty());
    let _open = group.node(1).propose(b"a".to_vec(), SOON).unwrap();
    group.node(1).tick().unwrap();
    assert!(group.node(1).drive().unwrap().messages.is_empty());
    group.member(1).gate.open();
    group.settle();
    assert_eq!(group.commands(2), [b"a"]);
}

#[test]
fn failed_write_fails_node() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.gate.fail();
    two.node().step(append(1, (0, 0), &[(1, 1)], 0)).unwrap();
    // The first call may come before the failure is known; then it returns nothing.
    let first = two.node().drive();
    assert!(first.as_ref().map_or(true, Output::is_empty), "{first:?}");
    let failed = two.node().wait_durable();
    assert_matches!(failed, Err(NodeError::Failed { group: GROUP, .. }));
    two.gate.open();
    for _ in 0..3 {
        assert_matches!(two.node().drive(), Err(NodeError::Failed { .. }));
        assert_matches!(two.node().wait_durable(), Err(NodeError::Failed { .. }));
        assert_matches!(two.node().tick(), Err(NodeError::Failed { .. }));
        assert_matches!(two.node().campaign(), Err(NodeError::Failed { .. }));
        let again = two.node().step(append(1, (0, 0), &[(1, 1)], 0));
        assert_matches!(again, Err(NodeError::Failed { .. }));
    }
    assert!(two.node().status().failed);
    let message = two.node().tick().unwrap_err().to_string();
    assert!(message.contains("is inactive"), "{message}");
}

#[test]
fn failed_write_fails_proposals() {
    let mut one = Member::new(1, &[1], &[]);
    one.node().campaign().unwrap();
    one.settle();
    one.gate.fail();
    let open = one.node().propose(b"a".to_vec(), SOON).unwrap();
    one.settle();
    assert_matches!(open.wait(), Err(ProposalError::Failed(NodeError::Failed { .. })));
    let refused = one.node().propose(b"b".to_vec(), SOON);
    assert_matches!(refused, Err(NodeError::Failed { .. }));
}

/// Guards against writes that never complete because the caller does not wait for them.
#[test]
fn unawaited_write_completes() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.node().step(append(1, (0, 0), &[(1, 1)], 0)).unwrap();
    let begun = std::time::Instant::now();
    // On a busy machine the write may be durable before the first call returns.
    let mut messages = two.node().drive().unwrap().messages;
    while messages.is_empty() {
        assert!(begun.elapsed() < SOON, "the write was never flushed");
        std::thread::yield_now();
        messages = two.node().drive().unwrap().messages;
    }
    assert_eq!(kinds(&messages), [MessageType::MsgAppendResponse]);
}

/// Guards against acknowledging a failed write: a caller that only calls `drive` gets the error
/// too.
#[test]
fn unawaited_write_failure_is_reported() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.gate.fail();
    two.node().step(append(1, (0, 0), &[(1, 1)], 0)).unwrap();
    let begun = std::time::Instant::now();
    loop {
        match two.node().drive() {
            Ok(out) => assert!(out.is_empty(), "{out:?}"),
            Err(e) => break assert_matches!(e, NodeError::Failed { .. }),
        }
        assert!(begun.elapsed() < SOON, "the failure was never reported");
        std::thread::yield_now();
    }
}

/// Two groups share a log. When one hits an I/O error, the other's idle leader stops leading too.
#[test]
fn w15_poisoned_log_fails_all_nodes() {
    let mut one = Member::new(1, &[1], &[]);
    let other = one.log().create_group(GROUP + 1, ConfState::from((vec![1], vec![]))).unwrap();
    let mut other = Node::new(NodeConfig::new(1), other).unwrap();
    one.node().campaign().unwrap();
    one.settle();
    other.campaign().unwrap();
    let begun = std::time::Instant::now();
    while other.read_index(SOON).is_err() {
        drop(other.drive().unwrap());
        assert!(begun.elapsed() < SOON, "a single voter is elected");
    }
    assert!(other.is_leader());
    other.tick().unwrap();

    one.gate.fail();
    drop(one.node().propose(b"a".to_vec(), SOON).unwrap());
    one.settle();
    assert!(one.node().status().failed);

    let failed = other.tick().unwrap_err();
    let NodeError::Failed { group, cause } = &failed else { panic!("{failed}") };
    let is_poisoned =
        matches!(&**cause, NodeError::Storage(seawall::raft::Error::Log(seawall::Error::Poisoned { .. })));
    assert!(*group == GROUP + 1 && is_poisoned, "{failed}");
    assert!(!other.is_leader() && other.status().failed);
    assert!(other.read_index(SOON).is_err() && other.drive().is_err());
    assert!(other.propose(b"b".to_vec(), SOON).is_err());
}

/// If a HardState were durable without the entries that it commits, raft could not restart.
#[test]
fn entries_and_hard_state_are_atomic() {
    for cut in 0..6_u64 {
        let mut two = Member::new(2, &[1, 2, 3], &[]);
        for index in 1..=6 {
            if index > cut {
                two.gate.fail();
            }
            let message = append(index, (index - 1, index - 1), &[(index, index)], index);
            if two.node().step(message).is_err() {
                break;
            }
            two.settle();
        }
        two.gate.open();
        two.restart();
        let status = two.node().status();
        assert!(status.commit <= status.last && status.last >= cut, "cut {cut}: {status}");
        assert!(status.term >= cut && status.commit >= cut, "cut {cut}: {status}");
    }
}

/// raft panics with "not leader but has new msg after advance" if something happens between Ready
/// and advance.
#[test]
fn input_while_readys_are_in_flight() {
    let mut group = Group::new(&[1, 2, 3]);
    group.member(1).start(NodeConfig::new(1).stuck_tick(0)).unwrap();
    group.elect(1);
    group.member(1).gate.shut();
    let mut open = Vec::new();
    for n in 0..20_u8 {
        open.push(group.propose(1, &[n]));
        let out = group.node(1).drive().unwrap();
        group.deliver(out.messages);
        group.node(1).tick().unwrap();
        group.settle();
    }
    assert!(group.node(1).in_flight() >= 20, "{}", group.node(1).status());
    // A message of a higher term makes it step down in the middle of this.
    let mut m = Message::default();
    m.set_msg_type(MessageType::MsgHeartbeatResponse);
    m.from = 2;
    m.to = 1;
    m.term = 9;
    group.node(1).step(m).unwrap();
    drop(group.node(1).drive().unwrap());
    assert!(!group.node(1).is_leader());
    group.member(1).gate.open();
    group.elect(1);
    assert_eq!(group.commands(1).len(), 20);
    assert_eq!(group.commands(2), group.commands(1));
    assert!(open.into_iter().all(|p| p.wait().is_ok()));
}

/// Guards against dropping the messages or committed entries of a `LightReady`.
#[test]
fn light_ready_output_is_returned() {
    let mut group = Group::new(&[1, 2]);
    group.elect(1);
    group.member(1).gate.shut();
    let _open = group.propose(1, b"a");
    let out = group.node(1).drive().unwrap();
    group.deliver(out.messages);
    group.settle();
    assert_eq!(group.node(1).status().commit, 1, "one of two is no quorum");
    group.member(1).gate.open();
    let out = group.node(1).wait_durable().unwrap();
    assert_eq!(kinds(&out.messages), [MessageType::MsgAppend], "the new commit index goes to the follower");
    assert_eq!(out.messages[0].commit, 2);
    let commands: Vec<_> = out.apply.iter().flat_map(Apply::commands).map(|e| e.data.to_vec()).collect();
    assert_eq!(commands, [b"a"]);
}

fn snapshot_message(index: u64, term: u64, commands: &[u8]) -> Message {
    let mut m = Message::default();
    m.set_msg_type(MessageType::MsgSnapshot);
    m.from = 1;
    m.to = 2;
    m.term = term;
    let mut snapshot = Snapshot::default();
    snapshot.mut_metadata().index = index;
    snapshot.mut_metadata().term = term;
    snapshot.mut_metadata().set_conf_state(ConfState::from((vec![1, 2, 3], vec![])));
    snapshot.set_data(commands.to_vec().into());
    m.set_snapshot(snapshot);
    if commands.is_empty() {
        m.context = b"seawall: empty state".to_vec().into();
    }
    m
}

/// A change of the configuration: 3 is removed.
fn removal(index: u64, term: u64) -> Entry {
    let mut single = ConfChangeSingle::default();
    single.node_id = 3;
    single.set_change_type(ConfChangeType::RemoveNode);
    let mut change = ConfChangeV2::default();
    change.set_changes(vec![single].into());
    let mut e = Entry::default();
    e.index = index;
    e.term = term;
    e.data = change.write_to_bytes().unwrap().into();
    e.set_entry_type(EntryType::EntryConfChangeV2);
    e
}

fn voters(member: &mut Member) -> Vec<u64> {
    let mut voters = member.node().conf_state().get_voters().to_vec();
    voters.sort_unstable();
    voters
}

/// Once raft receives a snapshot, its log and configuration are the snapshot's. Earlier entries
/// applied after that must not be stored as applied, because their configuration changes were
/// skipped.
#[test]
fn restart_before_received_snapshot_is_durable() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    let mut m = append(1, (0, 0), &[(1, 1), (2, 1), (3, 1)], 3);
    m.mut_entries()[2] = removal(3, 1);
    two.slow = true;
    two.node().step(m).unwrap();
    two.settle();
    two.node().report_applied(2).unwrap();
    two.node().save_snapshot(2, b"").unwrap();
    two.node().step(snapshot_message(9, 1, b"")).unwrap();
    two.node().report_applied(3).unwrap();
    let wrong = two.node().save_snapshot(3, b"");
    assert_matches!(wrong, Err(NodeError::BadIndex { what: "snapshot", index: 3, .. }));
    two.node().compact(2).unwrap();
    two.slow = false;
    two.start(NodeConfig::new(2)).unwrap();
    two.settle();
    assert_eq!((two.node().status().applied, voters(&mut two)), (3, vec![1, 2]));
}

/// raft adopts a snapshot's configuration when the message arrives. Earlier changes that the state
/// machine reports after that must not be applied on top of it.
#[test]
fn conf_change_before_snapshot_is_skipped() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    let mut m = append(1, (0, 0), &[(1, 1), (2, 1)], 2);
    m.mut_entries()[1] = removal(2, 1);
    two.slow = true;
    two.node().step(m).unwrap();
    two.settle();
    // By then 3 was added again.
    two.node().step(snapshot_message(9, 1, b"")).unwrap();
    two.apply_all();
    two.slow = false;
    two.settle();
    two.apply_all();
    assert_eq!(two.node().status().applied, 9);
    assert_eq!(voters(&mut two), [1, 2, 3]);
}

/// Guards against skipping a Ready that holds a snapshot without advancing it.
#[test]
fn received_snapshot_waits_for_sync() {
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.node().step(append(1, (0, 0), &[(1, 1), (2, 1)], 1)).unwrap();
    two.settle();
    two.gate.shut();
    let data = seawall_test_support::node::encode(&[(19, b"s".to_vec())].into());
    two.node().step(snapshot_message(20, 3, &data)).unwrap();
    let out = two.node().drive().unwrap();
    assert!(out.is_empty(), "{out:?}");
    // The clock keeps running; the resulting election waits for the snapshot.
    for _ in 0..100 {
        two.node().tick().unwrap();
        assert!(two.node().drive().unwrap().is_empty());
    }
    assert_matches!(two.node().campaign(), Err(NodeError::NotNow { .. }));
    two.gate.open();
    let out = two.next_output();
    assert_eq!(kinds(&out.messages), [MessageType::MsgAppendResponse]);
    assert_eq!(out.messages[0].index, 20);
    assert_matches!(out.apply.as_slice(), [Apply::Snapshot(s)] if s.data().unwrap() == data);
    // An election while the state machine is still restoring.
    two.node().campaign().unwrap();
    two.take(out);
    two.settle();
    // Replication continues after the snapshot.
    two.node().step(append(9, (20, 3), &[(21, 9)], 21)).unwrap();
    two.settle();
    assert_eq!(two.commands.keys().copied().collect::<Vec<_>>(), [19, 21]);
    two.restart();
    two.settle();
    assert_eq!(two.commands.keys().copied().collect::<Vec<_>>(), [19, 21]);
    assert_eq!(two.node().status().first, 21);
}

/// Guards against slow application of entries delaying ticks and heartbeats.
#[test]
fn slow_apply_blocks_neither_heartbeats_nor_commits() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    for id in 1..=3 {
        group.member(id).slow = true;
    }
    let term = group.node(1).status().term;
    let mut open = Vec::new();
    for n in 0..50_u8 {
        open.push(group.propose(1, &[n]));
        group.tick();
    }
    let status = group.node(1).status();
    assert_eq!((status.term, group.node(1).is_leader()), (term, true), "{status}");
    assert_eq!((status.commit, status.applied, status.handed_out), (51, 1, 51));
    assert!(open.iter().all(|p| p.outcome().is_none()), "a proposal completes when it is applied");
    for id in 1..=3 {
        group.member(id).slow = false;
        group.member(id).apply_all();
    }
    assert!(open.into_iter().all(|p| p.wait().is_ok()));
}

#[test]
fn lagging_state_machine_catches_up() {
    let mut one = Member::new(1, &[1], &[]);
    one.config = NodeConfig::new(1).max_unapplied_size(10_000).max_apply_size(5_000);
    one.restart();
    one.slow = true;
    one.node().campaign().unwrap();
    for _ in 0..100 {
        let _open = one.node().propose(vec![1; 1000], SOON).unwrap();
        one.settle();
    }
    // Bookkeeping is held back until there is something else to write.
    for _ in 0..10 {
        one.settle();
    }
    one.slow = false;
    while one.node().status().applied < 101 {
        one.apply_all();
        one.settle();
    }
    assert_eq!(one.commands.len(), 100);
}

/// While the state machine is at its backlog limit, each further Ready hands out one entry, not
/// another `max_apply_size`.
#[test]
fn replay_backlog_is_bounded() {
    let mut one = Member::new(1, &[1], &[]);
    one.node().campaign().unwrap();
    one.settle();
    for _ in 0..100 {
        drop(one.node().propose(vec![1; 1000], SOON).unwrap());
        one.settle();
    }
    one.config = NodeConfig::new(1).max_unapplied_size(10_000).max_apply_size(5_000);
    one.restart();
    one.slow = true;
    one.node().campaign().unwrap();
    one.settle();
    for _ in 0..20 {
        drop(one.node().propose(vec![], SOON).unwrap());
        one.settle();
    }
    let handed_out = one.node().status().handed_out;
    assert!((10..=60).contains(&handed_out), "{handed_out} entries were handed out");
}

/// `drive_all` writes the Readys of many groups in one batch.
#[test]
fn drive_all_commits_many_groups() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap();
    let mut nodes: Vec<Node> = (1..=50)
        .map(|group| {
            let storage = log.create_group(group, ConfState::from((vec![1], vec![]))).unwrap();
            let mut node = Node::new(NodeConfig::new(1), storage).unwrap();
            node.campaign().unwrap();
            node
        })
        .collect();
    let driven = drive_all(&mut nodes);
    assert!(driven.outputs.iter().all(|out| out.messages.is_empty()) && driven.failed.is_empty());
    let mut led = 0;
    for node in &mut nodes {
        while node.in_flight() > 0 {
            let out = node.wait_durable().unwrap();
            led += out.apply.len();
        }
        assert_eq!(node.status().commit, 1);
    }
    assert!(led <= 50);
}

#[test]
fn waker_fires_when_batch_is_durable() {
    use std::sync::Arc;
    use std::sync::mpsc;
    struct ChannelWaker(mpsc::Sender<()>);
    impl std::task::Wake for ChannelWaker {
        fn wake(self: Arc<Self>) {
            let _nobody_listens = self.0.send(());
        }
    }
    let (wake_sender, wakes) = mpsc::channel();
    let mut two = Member::new(2, &[1, 2, 3], &[]);
    two.gate.shut();
    two.node().set_waker(&Arc::new(ChannelWaker(wake_sender)).into());
    two.node().step(append(1, (0, 0), &[(1, 1)], 0)).unwrap();
    assert!(two.node().drive().unwrap().is_empty());
    assert!(wakes.try_recv().is_err());
    two.gate.open();
    wakes.recv_timeout(SOON).unwrap();
    assert_eq!(kinds(&two.node().drive().unwrap().messages), [MessageType::MsgAppendResponse]);
}
