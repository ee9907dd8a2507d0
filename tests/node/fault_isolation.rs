//! W17: trouble of one group ends at most that group's node, with an error that says what it was. Raft 0.7 panics when its
//! storage gives it no answer, and a panic would end the process with all its groups.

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
    RaftOptions::new().node_id(1).wal(Options::new().segment_size(64 << 10))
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
    (m.from, m.to, m.term, m.index) = (2, 1, term, index);
    m
}

/// A vote for it makes such a node the leader.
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

/// A new group of this log whose only voter leads it.
fn alone(log: &RaftLog, group: u64) -> Node {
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

/// Changes one bit of the record that contains these bytes.
fn flip(disk: &SimDisk, what: &[u8]) {
    for name in disk.files().into_iter().filter(|name| name.ends_with(".seg")) {
        let mut bytes = disk.contents(&name).unwrap();
        if let Some(at) = bytes.windows(what.len()).position(|window| window == what) {
            bytes[at] ^= 1;
            return disk.put(&name, bytes);
        }
    }
    panic!("{} is in no file", String::from_utf8_lossy(what));
}

/// The reason for which this call found the node at its end, and for which every other does, too.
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
fn is_damage(cause: &NodeError, index: u64) {
    let NodeError::Storage(Error::Log(seawall::Error::Corruption(c))) = cause else { panic!("{cause}") };
    assert_eq!((c.hit[0].stream, c.hit[0].first, c.hit[0].last), (GROUP, index, index));
}

/// A closed log of two groups, in whose group 7 one old entry is damaged; that entry's index, and the last one with its term.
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
    drop(alone(&log, GROUP + 1));
    log.close().unwrap();
    drop(log);
    let disk = disk.kill();
    flip(&disk, b"entry number 003");
    (disk, index, last)
}

/// The other group of the log is as it was.
fn other_goes_on(log: &RaftLog) {
    let mut other = Node::new(config(), log.group(GROUP + 1).unwrap()).unwrap();
    other.campaign().unwrap();
    settle(&mut other).unwrap();
    put(&mut other, b"on");
    assert_eq!(other.status().applied, other.status().last);
}

#[test]
fn w17_a_damaged_entry_ends_the_node_whose_state_machine_needs_it() {
    let (disk, index, _) = damaged(&[1]);
    let log = open(&disk);
    let mut node = Node::new(config().applied(0, 0), log.group(GROUP).unwrap()).unwrap();
    let driven = settle(&mut node);
    is_damage(&cause(&mut node, driven), index);
    other_goes_on(&log);
}

/// Before an election raft looks for configuration changes that are not applied.
#[test]
fn w17_a_damaged_entry_ends_a_node_that_campaigns() {
    let (disk, index, _) = damaged(&[1]);
    let log = open(&disk);
    let mut node = Node::new(config().applied(0, 0), log.group(GROUP).unwrap()).unwrap();
    let campaigned = node.campaign();
    is_damage(&cause(&mut node, campaigned), index);
    drop(node);
    let mut node = Node::new(config().applied(0, 0), log.group(GROUP).unwrap()).unwrap();
    let ticked = (0..100).find_map(|_| node.tick().err()).unwrap();
    is_damage(&cause(&mut node, Err::<(), _>(ticked)), index);
    other_goes_on(&log);
}

/// Read at once, and by a thread of the log.
#[test]
fn w17_a_damaged_entry_ends_a_leader_that_must_send_it() {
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
        is_damage(&cause(&mut node, Err::<(), _>(failed)), index);
        other_goes_on(&log);
    }
}

#[test]
fn w17_a_snapshot_that_is_gone_ends_its_leader_and_the_group_goes_on() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.cut = [3].into();
    for n in 0..10_u8 {
        drop(group.propose(1, &[n]));
    }
    group.settle();
    let (applied, data) = (group.node(1).status().applied, group.member(1).snapshot_data());
    group.node(1).save_snapshot(applied, data).unwrap();
    group.node(1).compact(applied).unwrap();
    for file in std::fs::read_dir(group.member(1).dir().join("snapshots")).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    group.cut.clear();
    let mut ticks = 0;
    while !group.node(1).status().failed {
        group.tick();
        ticks += 1;
        assert!(ticks < 50, "{}", group.node(1).status());
    }
    let NodeError::Failed { cause, .. } = group.node(1).tick().unwrap_err() else { panic!("not failed") };
    assert!(matches!(&*cause, NodeError::Storage(Error::Log(_))), "{cause}");
    group.member(1).stop();
    group.elect(2);
    drop(group.propose(2, b"on"));
    group.settle();
    assert_eq!(group.commands(3).len(), 11);
    assert_eq!(group.commands(3), group.commands(2));
}

/// Without a snapshot nothing can be compacted, and no room is made.
#[test]
fn a_snapshot_is_saved_on_a_disk_that_has_room_for_nothing_else() {
    let disk = SimDisk::new();
    let log = open(&disk);
    let (mut node, mut other) = (alone(&log, GROUP), alone(&log, GROUP + 1));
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
fn w17_a_group_that_is_removed_ends_its_node() {
    let log = open(&SimDisk::new());
    let (mut node, mut other) = (alone(&log, GROUP), alone(&log, GROUP + 1));
    let proposal = node.propose(b"open".to_vec(), SOON).unwrap();
    log.remove_group(GROUP).unwrap();
    let ticked = node.tick();
    let cause = cause(&mut node, ticked);
    assert!(matches!(cause, NodeError::Storage(Error::NoSuchGroup { group: GROUP })), "{cause}");
    assert!(proposal.outcome().unwrap().is_err());
    put(&mut other, b"on");
    // The id can be used again.
    drop(node);
    put(&mut alone(&log, GROUP), b"new");
}

/// What happens to a group while raft works with it: raft asks for a snapshot, and the program does this meanwhile.
struct Meanwhile(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl SnapshotProvider for Meanwhile {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        let what = self.0.lock().take();
        what.into_iter().for_each(|what| what());
        Provided::BeingMade
    }
}

/// The error of a leader to whose group this is done while raft works with it.
fn meanwhile(what: fn(&RaftLog)) -> (Node, NodeResult<()>) {
    let log = open(&SimDisk::new());
    let storage = log.create_group_with(GROUP, members(&[1, 2]), SnapshotPolicy::OnDemand).unwrap();
    let of_provider = log.clone();
    let mut node = Node::new(config().state_machine(0, 0, members(&[1, 2])), storage).unwrap();
    elect(&mut node);
    for n in 0..20 {
        drop(node.propose(vec![n], SOON).unwrap());
    }
    settle(&mut node).unwrap();
    let (term, last) = (node.status().term, node.status().last);
    node.step(message(MessageType::MsgAppendResponse, term, last)).unwrap();
    settle(&mut node).unwrap();
    node.report_durably_applied(last).unwrap();
    node.compact(last - 5).unwrap();
    settle(&mut node).unwrap();
    let provider = Meanwhile(Mutex::new(Some(Box::new(move || what(&of_provider)))));
    node.storage().set_snapshot_provider(Arc::new(provider));
    // Node 2 has lost its log, and asks for a snapshot.
    let mut no = message(MessageType::MsgAppendResponse, term, last);
    (no.reject, no.request_snapshot) = (true, 1);
    let stepped = node.step(no).and_then(|()| settle(&mut node)).and_then(|()| node.tick());
    (node, stepped)
}

#[test]
fn w17_what_happens_to_a_group_while_raft_works_with_it_ends_at_most_its_node() {
    let (mut node, stepped) = meanwhile(|log| log.remove_group(GROUP).unwrap());
    let gone = cause(&mut node, stepped);
    assert!(matches!(gone, NodeError::Storage(Error::NoSuchGroup { group: GROUP })), "{gone}");

    // Entries that the node did not write.
    let (mut node, stepped) = meanwhile(|log| {
        let mut entry = Entry::default();
        (entry.index, entry.term) = (log.group(GROUP).unwrap().recovered().last_index + 1, 9);
        let mut batch = log.batch();
        batch.append(GROUP, &[entry]).unwrap();
        log.commit(batch).unwrap();
    });
    let cause = cause(&mut node, stepped);
    assert!(matches!(cause, NodeError::WrittenByOthers { last: 21, found: 22, .. }), "{cause}");

    // Anybody may compact what is durably applied.
    let (mut node, stepped) = meanwhile(|log| {
        let last = log.group(GROUP).unwrap().recovered().last_index;
        let mut batch = log.batch();
        batch.compact(GROUP, last).unwrap();
        log.commit(batch).unwrap();
    });
    stepped.unwrap();
    assert_eq!((node.status().first, node.status().last), (22, 21));
    put(&mut node, b"on");
}

/// A state machine that begins anew gets the entries again, and somebody compacts them.
#[test]
fn w17_entries_that_are_compacted_before_they_are_handed_out_are_missed() {
    let log = open(&SimDisk::new());
    let mut node = alone(&log, GROUP);
    for n in 0..10 {
        put(&mut node, &[n]);
    }
    let applied = node.status().applied;
    node.save_snapshot(applied, b"state").unwrap();
    drop(node);
    let config = config().applied(0, 0).max_apply_size(1);
    let mut node = Node::new(config, log.group(GROUP).unwrap()).unwrap();
    let mut batch = log.batch();
    batch.compact(GROUP, applied).unwrap();
    log.commit(batch).unwrap();
    let driven = settle(&mut node);
    let cause = cause(&mut node, driven);
    assert!(matches!(cause, NodeError::Storage(Error::BelowFirst { index: 1, .. })), "{cause}");
}

/// Raft takes what it starts with for durable, and would acknowledge it at once.
#[test]
fn a_node_that_is_started_again_on_an_open_log_waits_for_what_the_first_one_wrote() {
    let wal = Options::new().threads(false);
    let log = options().wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let mut node = alone(&log, GROUP);
    let _open = node.propose(b"x".to_vec(), SOON).unwrap();
    drop(node.drive().unwrap());
    assert_eq!(node.in_flight(), 1);
    drop(node);
    let node = Node::new(config(), log.group(GROUP).unwrap()).unwrap();
    assert_eq!(node.status().durable, node.status().last);
}

/// Raft panics if it is told that something is applied which the log does not have.
#[test]
fn w17_a_report_for_a_snapshot_that_is_not_durable_does_no_harm() {
    let wal = Options::new().threads(false);
    let log = options().wal(wal).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = log.create_group_with(GROUP, members(&[1, 2]), SnapshotPolicy::OnDemand).unwrap();
    let mut node = Node::new(config().state_machine(0, 0, members(&[1, 2])), storage).unwrap();
    let mut m = message(MessageType::MsgSnapshot, 3, 0);
    let mut snapshot = Snapshot::default();
    (snapshot.mut_metadata().index, snapshot.mut_metadata().term) = (10, 3);
    snapshot.mut_metadata().set_conf_state(members(&[1, 2]));
    m.set_snapshot(snapshot);
    node.step(m).unwrap();
    let handed_out = std::iter::repeat_with(|| node.wait_durable().unwrap().apply).take(3).flatten().next();
    assert!(matches!(handed_out, Some(Apply::Snapshot(_))));
    node.report_applied(5).unwrap();
    node.report_durably_applied(10).unwrap();
    drop(node.drive().unwrap());
    assert_eq!(node.in_flight(), 1);
    node.report_applied(10).unwrap();
    settle(&mut node).unwrap();
    assert_eq!((node.status().applied, node.status().first), (10, 11));
}

/// The only voter is the only voter also between two configurations.
fn between_two_configurations(log: &RaftLog) -> Node {
    let mut node = alone(log, GROUP);
    let _open = node.propose_conf_change(two_learners(), SOON).unwrap();
    settle(&mut node).unwrap();
    assert_eq!((node.conf_state().voters, node.conf_state().voters_outgoing), (vec![1], vec![1]));
    node
}

/// Raft would elect it at once, and panics if not everything is durable then.
#[test]
fn w17_the_only_voter_of_a_joint_configuration_campaigns_when_its_log_is_durable() {
    let mut node = between_two_configurations(&open(&SimDisk::new()));
    let _open = node.propose(b"x".to_vec(), SOON).unwrap();
    let term = node.status().term;
    node.step(message(MessageType::MsgHeartbeatResponse, term + 1, 0)).unwrap();
    assert!(!node.is_leader());
    assert!(matches!(node.campaign(), Err(NodeError::NotNow { .. })));
    for _ in 0..100 {
        node.tick().unwrap();
    }
    settle(&mut node).unwrap();
    node.campaign().unwrap();
    settle(&mut node).unwrap();
    assert!(node.is_leader());
}

/// Nobody else is there to confirm that it leads.
#[test]
fn the_only_voter_of_a_joint_configuration_answers_reads() {
    let mut node = between_two_configurations(&open(&SimDisk::new()));
    let asked = node.read_index(SOON).unwrap();
    assert_eq!(node.drive().unwrap().reads, [(asked, node.status().commit)]);
}

/// Drives all nodes, of groups 1, 2 and so on, until everything is durable and applied; returns those that failed.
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
fn w17_of_a_thousand_groups_three_are_in_trouble_and_the_others_go_on() {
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
    let mut failed = vec![(SNAPSHOT, node.step(no).unwrap_err())];
    failed.extend(settle_all(&mut nodes));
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
                (SNAPSHOT, NodeError::Storage(Error::Log(_))),
                (REMOVED, NodeError::Storage(Error::NoSuchGroup { .. })),
            ]
        ),
        "{causes:?}"
    );

    // Nobody else notices.
    nodes.retain(|node| !node.status().failed);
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
