//! W17: a fault in one group fails at most that group's node, with an error that gives the cause.
//! Raft 0.7 panics on storage errors, and a panic would take down all groups in the process.

use std::assert_matches;
use std::sync::Arc;

use parking_lot::Mutex;
use raft::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot};
use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;
use seawall::raft::{
    Apply, Driven, Error, Node, NodeConfig, NodeError, NodeResult, Provided, RaftLog, RaftOptions,
    SnapshotPolicy, SnapshotProvider, SnapshotRequest, drive_all,
};
use seawall_test_support::node::{Group, SOON, two_learners};

const GROUP: u64 = 7;

fn options() -> RaftOptions {
    RaftOptions::new().create_by_default().node_id(1).wal(Options::new().segment_size(64 << 10))
}

fn open(disk: &SimDisk) -> RaftLog {
    options().open_on(Arc::new(disk.clone())).unwrap()
}

fn members(voters: &[u64]) -> ConfState {
    ConfState::from((voters.to_vec(), vec![]))
}

fn message(kind: MessageType, term: u64, index: u64) -> Message {
    let mut m = Message::default();
    m.set_msg_type(kind);
    m.from = 2;
    m.to = 1;
    m.term = term;
    m.index = index;
    m
}

/// Without pre-vote, so that one vote response elects the node.
fn config() -> NodeConfig {
    NodeConfig::new(1).pre_vote(false)
}

/// Drives a node until everything is durable and applied.
fn settle(node: &mut Node) -> NodeResult<()> {
    loop {
        let out = node.wait_durable()?;
        let is_done = out.is_empty() && node.in_flight() == 0;
        for apply in out.apply {
            node.report_applied(apply.last().0)?;
        }
        if is_done {
            return Ok(());
        }
    }
}

/// Creates a group with a single voter and elects it.
fn single_voter(log: &RaftLog, group: u64) -> Node {
    let mut node = Node::new(config(), log.create_group(group, members(&[1])).unwrap()).unwrap();
    node.campaign().unwrap();
    settle(&mut node).unwrap();
    node
}

/// Makes a node the leader of a group of two, with the vote of node 2.
fn elect(node: &mut Node) {
    node.campaign().unwrap();
    settle(node).unwrap();
    let term = node.status().term;
    node.step(message(MessageType::MsgRequestVoteResponse, term, 0)).unwrap();
    assert!(node.is_leader());
}

fn put(node: &mut Node, data: &[u8]) {
    let _open = node.propose(data.to_vec(), SOON).unwrap();
    settle(node).unwrap();
}

/// Changes one bit of each record that contains these bytes. After a relocation, an old segment or
/// a spare file may hold a stale copy.
fn flip(disk: &SimDisk, what: &[u8]) {
    let mut copies = 0;
    for name in disk.files().into_iter().filter(|name| name.ends_with(".seg")) {
        let mut bytes = disk.contents(&name).unwrap();
        let offsets = bytes.windows(what.len()).enumerate().filter(|(_, window)| *window == what);
        for at in Vec::from_iter(offsets.map(|(at, _)| at)) {
            bytes[at] ^= 1;
            copies += 1;
        }
        disk.put(&name, bytes);
    }
    assert!(copies > 0, "{} is in no file", String::from_utf8_lossy(what));
}

/// Checks that `called` and all further calls fail with the same cause, and returns that cause.
#[track_caller]
fn cause<T: std::fmt::Debug>(node: &mut Node, called: NodeResult<T>) -> NodeError {
    let again = [
        node.tick().unwrap_err(),
        node.drive().unwrap_err(),
        node.campaign().unwrap_err(),
        node.step(message(MessageType::MsgHeartbeat, 99, 0)).unwrap_err(),
    ];
    let causes = again.into_iter().chain([called.unwrap_err()]).map(|e| match e {
        NodeError::Failed { group: GROUP, cause } => cause,
        other => panic!("not failed: {other}"),
    });
    let causes: Vec<Arc<NodeError>> = causes.collect();
    assert!(causes.iter().all(|cause| Arc::ptr_eq(cause, &causes[0])));
    assert!(node.status().failed);
    NodeError::clone(&causes[0])
}

#[track_caller]
fn assert_corruption(cause: &NodeError, index: u64) {
    let NodeError::Storage(Error::Log(seawall::Error::Corruption(c))) = cause else { panic!("{cause}") };
    assert_eq!((c.hit[0].stream, c.hit[0].first, c.hit[0].last), (GROUP, index, index));
}

/// Returns a closed log of two groups in which one old entry of group 7 is corrupt, that entry's
/// index, and the group's applied index and term.
fn damaged(voters: &[u64]) -> (SimDisk, u64, (u64, u64)) {
    let disk = SimDisk::new();
    let log = open(&disk);
    let mut node = Node::new(config(), log.create_group(GROUP, members(voters)).unwrap()).unwrap();
    let mut index = 0;
    node.campaign().unwrap();
    settle(&mut node).unwrap();
    if !node.is_leader() {
        elect(&mut node);
    }
    for n in 0..200 {
        let _open =
            node.propose(format!("entry number {n:03} {}", "x".repeat(1000)).into_bytes(), SOON).unwrap();
        if n == 3 {
            index = node.status().last;
        }
        settle(&mut node).unwrap();
        if voters.len() > 1 {
            let status = node.status();
            node.step(message(MessageType::MsgAppendResponse, status.term, status.last)).unwrap();
            settle(&mut node).unwrap();
        }
    }
    let last = node.storage().applied();
    drop(node);
    drop(single_voter(&log, GROUP + 1));
    log.close().unwrap();
    drop(log);
    let disk = disk.kill();
    flip(&disk, b"entry number 003");
    (disk, index, last)
}

/// Checks that the log's other group still commits proposals.
fn assert_other_group_works(log: &RaftLog) {
    let mut other = Node::new(config(), log.group(GROUP + 1).unwrap()).unwrap();
    other.campaign().unwrap();
    settle(&mut other).unwrap();
    put(&mut other, b"on");
    assert_eq!(other.status().applied, other.status().last);
}

#[test]
fn w17_corrupt_entry_fails_applying_node() {
    let (disk, index, _) = damaged(&[1]);
    let log = open(&disk);
    let mut node = Node::new(config().applied(0, 0), log.group(GROUP).unwrap()).unwrap();
    let driven = settle(&mut node);
    assert_corruption(&cause(&mut node, driven), index);
    assert_other_group_works(&log);
}

/// Before an election raft looks for configuration changes that are not applied.
#[test]
fn w17_corrupt_entry_fails_campaigning_node() {
    let (disk, index, _) = damaged(&[1]);
    let log = open(&disk);
    let mut node = Node::new(config().applied(0, 0), log.group(GROUP).unwrap()).unwrap();
    let campaigned = node.campaign();
    assert_corruption(&cause(&mut node, campaigned), index);
    drop(node);
    let mut node = Node::new(config().applied(0, 0), log.group(GROUP).unwrap()).unwrap();
    let ticked = (0..100).find_map(|_| node.tick().err()).unwrap();
    assert_corruption(&cause(&mut node, Err::<(), _>(ticked)), index);
    assert_other_group_works(&log);
}

/// Covers both synchronous and background reads.
#[test]
fn w17_corrupt_entry_fails_sending_leader() {
    for threads in [false, true] {
        let (disk, index, (applied, of_term)) = damaged(&[1, 2]);
        let wal = Options::new().segment_size(64 << 10).threads(threads);
        let log = options().wal(wal).open_on(Arc::new(disk)).unwrap();
        let config = config().applied(applied, of_term);
        let mut node = Node::new(config, log.group(GROUP).unwrap()).unwrap();
        elect(&mut node);
        settle(&mut node).unwrap();
        // Node 2 has an empty log.
        let mut no = message(MessageType::MsgAppendResponse, node.status().term, node.status().last - 1);
        no.reject = true;
        let stepped = node.step(no);
        let failed = stepped.err().unwrap_or_else(|| {
            let begun = std::time::Instant::now();
            loop {
                assert!(begun.elapsed() < SOON, "the entry is not read");
                match node.drive() {
                    Ok(out) => assert!(out.messages.iter().all(|m| m.entries.is_empty())),
                    Err(e) => return e,
                }
            }
        });
        assert_corruption(&cause(&mut node, Err::<(), _>(failed)), index);
        assert_other_group_works(&log);
    }
}

#[test]
fn a_leader_replaces_its_missing_snapshot() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.cut = [3].into();
    for n in 0..10_u8 {
        drop(group.propose(1, &[n]));
    }
    group.settle();
    let applied = group.node(1).status().applied;
    let data = group.member(1).snapshot_data();
    group.node(1).save_snapshot(applied, data).unwrap();
    group.node(1).compact(applied).unwrap();
    for file in std::fs::read_dir(group.member(1).dir().join("snapshots")).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    group.cut.clear();
    group.member(1).saves_wanted_snapshots = true;
    group.run(20);
    assert_eq!(group.commands(3).len(), 10);
    assert_eq!(group.commands(3), group.commands(1));
}

#[test]
fn a_small_snapshot_can_borrow_from_the_reserve() {
    let disk = SimDisk::new();
    let wal = Options::new().segment_size(64 << 10).threads(false);
    let log = options().wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    let mut node = single_voter(&log, GROUP);
    (0..40).for_each(|_| put(&mut node, &[7; 3000]));
    disk.set_space(Some(u64::MAX / 2));
    disk.set_space(Some(u64::MAX / 2 - disk.free_space().unwrap()));
    let last = node.status().applied;
    let refused = node.save_snapshot(last, vec![1; 1 << 20]).unwrap_err();
    assert!(refused.to_string().contains("no storage space"), "{refused}");
    let mut sink = node.snapshot_writer(last).unwrap().sink().unwrap();
    std::io::Write::write_all(&mut sink, b"state").unwrap();
    sink.finish().unwrap();
    assert_eq!(node.compact(last).unwrap(), last);
}

/// Without a snapshot, nothing can be compacted and no space can be freed. The log's records must
/// therefore come from the reserve when only the snapshot's file fits on the disk.
#[test]
fn snapshot_is_saved_on_nearly_full_disk() {
    let disk = SimDisk::new();
    let wal = Options::new().segment_size(64 << 10).threads(false);
    let log = options().wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    let mut node = single_voter(&log, GROUP);
    let mut other = single_voter(&log, GROUP + 1);
    (0..40).for_each(|_| put(&mut node, &[7; 3000]));
    disk.set_space(Some(u64::MAX / 2));
    let used = u64::MAX / 2 - disk.free_space().unwrap();
    disk.set_space(Some(used));
    while other.propose(vec![7; 300], SOON).is_ok() && settle(&mut other).is_ok() {}
    let last = node.status().applied;
    assert!(last > log.group(GROUP).unwrap().applied().0);
    disk.set_space(Some(used + (16 << 10)));
    node.save_snapshot(last, b"state").unwrap();
    assert_eq!(node.compact(last).unwrap(), last);
}

#[test]
fn w17_removing_group_fails_its_node() {
    let log = open(&SimDisk::new());
    let mut node = single_voter(&log, GROUP);
    let mut other = single_voter(&log, GROUP + 1);
    let proposal = node.propose(b"open".to_vec(), SOON).unwrap();
    log.remove_group(GROUP).unwrap();
    let ticked = node.tick();
    let cause = cause(&mut node, ticked);
    assert_matches!(cause, NodeError::Storage(Error::NoSuchGroup { group: GROUP }));
    assert!(proposal.outcome().unwrap().is_err());
    put(&mut other, b"on");
    // The id can be used again.
    drop(node);
    put(&mut single_voter(&log, GROUP), b"new");
}

/// A provider that runs a closure when raft asks for a snapshot, to change the group in the middle
/// of a raft call.
struct Interfering(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl SnapshotProvider for Interfering {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        let what = self.0.lock().take();
        what.into_iter().for_each(|what| what());
        Provided::BeingMade
    }
}

/// Applies `what` to a leader's group in the middle of a raft call. Returns the node and the
/// result.
fn during_raft_call(what: fn(&RaftLog)) -> (Node, NodeResult<()>) {
    let log = open(&SimDisk::new());
    let storage = log.create_group_with(GROUP, members(&[1, 2]), SnapshotPolicy::OnDemand).unwrap();
    let of_provider = log.clone();
    let mut node = Node::new(config().state_machine(0, 0, members(&[1, 2])), storage).unwrap();
    elect(&mut node);
    for n in 0..20 {
        drop(node.propose(vec![n], SOON).unwrap());
    }
    settle(&mut node).unwrap();
    let term = node.status().term;
    let last = node.status().last;
    node.step(message(MessageType::MsgAppendResponse, term, last)).unwrap();
    settle(&mut node).unwrap();
    node.report_durably_applied(last).unwrap();
    node.compact(last - 5).unwrap();
    settle(&mut node).unwrap();
    let provider = Interfering(Mutex::new(Some(Box::new(move || what(&of_provider)))));
    node.storage().set_snapshot_provider(Arc::new(provider));
    // Node 2 has lost its log, and asks for a snapshot.
    let mut no = message(MessageType::MsgAppendResponse, term, last);
    no.reject = true;
    no.request_snapshot = 1;
    let stepped = node.step(no).and_then(|()| settle(&mut node)).and_then(|()| node.tick());
    (node, stepped)
}

#[test]
fn w17_group_changes_during_raft_call() {
    let (mut node, stepped) = during_raft_call(|log| log.remove_group(GROUP).unwrap());
    let gone = cause(&mut node, stepped);
    assert_matches!(gone, NodeError::Storage(Error::NoSuchGroup { group: GROUP }));

    // Entries that the node did not write.
    let (mut node, stepped) = during_raft_call(|log| {
        let mut entry = Entry::default();
        entry.index = log.group(GROUP).unwrap().recovered().last_index + 1;
        entry.term = 9;
        let mut batch = log.batch();
        batch.append(GROUP, &[entry]).unwrap();
        log.commit(batch).unwrap();
    });
    let cause = cause(&mut node, stepped);
    assert_matches!(cause, NodeError::WrittenByOthers { last: 21, found: 22, .. });

    // Compacting durably applied entries from outside the node is allowed.
    let (mut node, stepped) = during_raft_call(|log| {
        let last = log.group(GROUP).unwrap().recovered().last_index;
        let mut batch = log.batch();
        batch.compact(GROUP, last).unwrap();
        log.commit(batch).unwrap();
    });
    stepped.unwrap();
    assert_eq!((node.status().first, node.status().last), (22, 21));
    put(&mut node, b"on");
}

/// A state machine restarts from scratch, and its entries are compacted before they are replayed.
#[test]
fn w17_compaction_before_replay_fails_node() {
    let log = open(&SimDisk::new());
    let mut node = single_voter(&log, GROUP);
    for n in 0..10 {
        put(&mut node, &[n]);
    }
    let applied = node.status().applied;
    drop(node);
    let mut node = Node::new(config(), log.group(GROUP).unwrap()).unwrap();
    node.storage().checkpoint(applied, &members(&[1]), b"state", 0).unwrap();
    let driven = settle(&mut node);
    let cause = cause(&mut node, driven);
    assert_matches!(cause, NodeError::Storage(Error::BelowFirst { index: 1, .. }));
}

/// Raft treats its initial log as durable, and would acknowledge it immediately.
#[test]
fn restarted_node_waits_for_pending_writes() {
    let wal = Options::new().threads(false);
    let log = options().wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut node = single_voter(&log, GROUP);
    let _open = node.propose(b"x".to_vec(), SOON).unwrap();
    drop(node.drive().unwrap());
    assert_eq!(node.in_flight(), 1);
    drop(node);
    let node = Node::new(config(), log.group(GROUP).unwrap()).unwrap();
    assert_eq!(node.status().durable, node.status().last);
}

/// Raft panics if the applied index is beyond its log.
#[test]
fn w17_applied_report_before_snapshot_is_durable() {
    let wal = Options::new().threads(false);
    let log = options().wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = log.create_group_with(GROUP, members(&[1, 2]), SnapshotPolicy::OnDemand).unwrap();
    let mut node = Node::new(config().state_machine(0, 0, members(&[1, 2])), storage).unwrap();
    let mut m = message(MessageType::MsgSnapshot, 3, 0);
    let mut snapshot = Snapshot::default();
    snapshot.mut_metadata().index = 10;
    snapshot.mut_metadata().term = 3;
    snapshot.mut_metadata().set_conf_state(members(&[1, 2]));
    snapshot.data = b"state"[..].into();
    m.set_snapshot(snapshot);
    node.step(m).unwrap();
    let handed_out = std::iter::repeat_with(|| node.wait_durable().unwrap().apply).take(3).flatten().next();
    assert_matches!(handed_out, Some(Apply::Snapshot(_)));
    node.report_applied(5).unwrap();
    node.report_durably_applied(10).unwrap();
    drop(node.drive().unwrap());
    assert_eq!(node.in_flight(), 1);
    node.report_applied(10).unwrap();
    settle(&mut node).unwrap();
    assert_eq!((node.status().applied, node.status().first), (10, 11));
}

/// Returns a node in a joint configuration whose halves both have it as their only voter.
fn in_joint_configuration(log: &RaftLog) -> Node {
    let mut node = single_voter(log, GROUP);
    let _open = node.propose_conf_change(two_learners(), SOON).unwrap();
    settle(&mut node).unwrap();
    assert_eq!((node.conf_state().voters, node.conf_state().voters_outgoing), (vec![1], vec![1]));
    node
}

/// Raft would elect the node immediately, and panics if its log is not durable by then.
#[test]
fn w17_sole_joint_voter_campaigns_after_sync() {
    let mut node = in_joint_configuration(&open(&SimDisk::new()));
    let _open = node.propose(b"x".to_vec(), SOON).unwrap();
    let term = node.status().term;
    node.step(message(MessageType::MsgHeartbeatResponse, term + 1, 0)).unwrap();
    assert!(!node.is_leader());
    assert_matches!(node.campaign(), Err(NodeError::NotNow { .. }));
    for _ in 0..100 {
        node.tick().unwrap();
    }
    settle(&mut node).unwrap();
    node.campaign().unwrap();
    settle(&mut node).unwrap();
    assert!(node.is_leader());
}

/// Drives all nodes until everything is durable and applied, and returns those that failed.
/// `nodes[i]` must belong to group `i + 1`.
fn settle_all(nodes: &mut [Node]) -> Vec<(u64, NodeError)> {
    let mut all_failed = Vec::new();
    loop {
        let Driven { mut outputs, failed } = drive_all(nodes.iter_mut().filter(|node| !node.status().failed));
        all_failed.extend(failed);
        let waiting = nodes.iter_mut().find(|node| node.in_flight() > 0);
        if waiting.is_none() && outputs.is_empty() {
            return all_failed;
        }
        outputs.extend(waiting.map(|node| node.wait_durable().unwrap()));
        for out in outputs {
            let node = &mut nodes[out.group as usize - 1];
            for apply in out.apply {
                node.report_applied(apply.last().0).unwrap();
            }
        }
    }
}

#[test]
fn w17_three_faulty_groups_among_a_thousand() {
    const ENTRY: u64 = 100;
    const SNAPSHOT: u64 = 500;
    const REMOVED: u64 = 900;
    let disk = SimDisk::new();
    let log = open(&disk);
    let start = |group: u64, at: (u64, u64), log: &RaftLog| {
        Node::new(config().applied(at.0, at.1), log.group(group).unwrap()).unwrap()
    };
    let mut nodes = Vec::new();
    for group in 1..=1000 {
        let voters: &[u64] = if group == SNAPSHOT { &[1, 2] } else { &[1] };
        log.create_group(group, members(voters)).unwrap();
        nodes.push(start(group, (0, 0), &log));
    }
    nodes.iter_mut().for_each(|node| node.campaign().unwrap());
    assert!(settle_all(&mut nodes).is_empty());
    elect(&mut nodes[SNAPSHOT as usize - 1]);
    for node in &mut nodes {
        let command = format!("a command for group {:04}{}", node.group(), " ".repeat(300));
        let _open = node.propose(command.into_bytes(), SOON).unwrap();
    }
    assert!(settle_all(&mut nodes).is_empty());
    let node = &mut nodes[SNAPSHOT as usize - 1];
    node.step(message(MessageType::MsgAppendResponse, node.status().term, node.status().last)).unwrap();
    settle(node).unwrap();
    let at = (node.status().applied, node.status().term);
    node.save_snapshot(at.0, b"state").unwrap();
    node.compact(at.0).unwrap();
    drop(nodes);
    log.close().unwrap();
    drop(log);

    let disk = disk.kill();
    flip(&disk, format!("a command for group {ENTRY:04}").as_bytes());
    for file in disk.files().into_iter().filter(|name| name.starts_with("snapshots/")) {
        disk.take(&file).unwrap();
    }
    let log = open(&disk);
    let from = |group| if group == SNAPSHOT { at } else { (0, 0) };
    let mut nodes: Vec<Node> = (1..=1000).map(|group| start(group, from(group), &log)).collect();
    elect(&mut nodes[SNAPSHOT as usize - 1]);
    log.remove_group(REMOVED).unwrap();
    let node = &mut nodes[SNAPSHOT as usize - 1];
    // Node 2 has an empty log.
    let mut no = message(MessageType::MsgAppendResponse, node.status().term, node.status().last - 1);
    no.reject = true;
    node.step(no).unwrap();
    node.tick().unwrap();
    assert_eq!(node.drive().unwrap().wanted_snapshot, Some(at.0));
    let mut failed = settle_all(&mut nodes);
    failed.sort_by_key(|(group, _)| *group);
    let causes: Vec<(u64, &NodeError)> = failed
        .iter()
        .map(|(group, e)| match e {
            NodeError::Failed { cause, .. } => (*group, &**cause),
            other => panic!("{other}"),
        })
        .collect();
    use seawall::Error as Log;
    assert!(
        matches!(
            causes.as_slice(),
            [
                (ENTRY, NodeError::Storage(Error::Log(Log::Corruption(_)))),
                (REMOVED, NodeError::Storage(Error::NoSuchGroup { .. })),
            ]
        ),
        "{causes:?}"
    );

    // The other groups are unaffected.
    nodes.retain(|node| !node.status().failed && node.group() != SNAPSHOT);
    assert_eq!(nodes.len(), 997);
    for node in &mut nodes {
        node.campaign().unwrap();
        settle(node).unwrap();
        put(node, b"on");
        (0..30).for_each(|_| node.tick().unwrap());
        let status = node.status();
        assert!(node.is_leader() && status.applied == status.last, "{status}");
    }
}

/// A refused batch is repeated group by group. Those submits must not wait for a new attempt at the
/// segment, or no node would ever get the error.
#[test]
fn nodes_with_a_waker_fail_if_their_batch_gets_no_segment() {
    let disk = SimDisk::new();
    let log = options().open_on(Arc::new(disk.clone())).unwrap();
    let mut nodes = [1, 2].map(|group| {
        let storage = log.create_group(group, ConfState::from((vec![1], vec![]))).unwrap();
        let mut node = Node::new(NodeConfig::new(1), storage).unwrap();
        node.campaign().unwrap();
        node
    });
    assert!(settle_all(&mut nodes).is_empty());
    nodes.iter_mut().for_each(|node| node.set_waker(std::task::Waker::noop()));
    disk.set_space(Some(0));
    for _ in 0..20 {
        nodes.iter_mut().for_each(|node| _ = node.propose_untracked(vec![7; 10 << 10]).unwrap());
        let begun = std::time::Instant::now();
        while nodes.iter().any(|node| node.storage().recovered().last_index < node.last_index()) {
            if let Some((_, error)) = drive_all(&mut nodes).failed.pop() {
                return assert!(error.to_string().contains("space"), "{error}");
            }
            assert!(begun.elapsed() < SOON, "the nodes neither write nor fail");
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    }
    panic!("the disk is not full");
}
