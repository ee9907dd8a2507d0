//! The calls and options for snapshots that only a node has. The rules that it shares with a
//! `ReadyLoop` are in `tests/ways_in`.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io::{self, Read as _, Write};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use raft::eraftpb::{ConfState, Message, MessageType};
use seawall::Options;
use seawall::io::sim::SimDisk;
use seawall::raft::{
    Apply, Error, Node, NodeConfig, NodeError, OutgoingSnapshot, Output, PeerState, ProposalError, Provided,
    RaftLog, RaftOptions, SnapshotData, SnapshotProvider, SnapshotRequest,
};
use seawall_test_support::node::{GROUP, Group, Member, SMALL, SOON};
use seawall_test_support::wait::until;
use tempfile::TempDir;

/// Returns three members, and the index to which the leader compacted its log while member 3 was
/// partitioned off.
fn left_behind(commands: u64) -> (Group, u64) {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    group.settle();
    group.cut.insert(3);
    for n in 0..commands {
        let _open = group.propose(1, format!("command {n}").as_bytes());
        group.settle();
    }
    let index = group.node(1).status().applied;
    save(&mut group, index);
    assert_eq!(group.node(1).compact(index).unwrap(), index);
    group.settle();
    (group, index)
}

fn save(group: &mut Group, index: u64) {
    let data = group.member(1).snapshot_data();
    group.node(1).save_snapshot(index, data).unwrap();
}

/// Reconnects member 3, and returns the snapshot that the leader sends to it.
fn snapshot_for_3(group: &mut Group) -> OutgoingSnapshot {
    group.cut.remove(&3);
    for _ in 0..50 {
        group.node(1).tick().unwrap();
        let mut out = group.node(1).drive().unwrap();
        if let Some(snapshot) = out.snapshots.pop() {
            return snapshot;
        }
        let messages = group.member(1).take(out);
        group.deliver(messages);
        for id in [2, 3] {
            let messages = group.member(id).settle();
            group.deliver(messages);
        }
    }
    panic!("no snapshot: {}", group.node(1).status());
}

fn progress(group: &mut Group) -> (PeerState, u64) {
    let status = group.node(1).status();
    let peer = status.peers.iter().find(|peer| peer.id == 3).unwrap();
    (peer.state, peer.matched)
}

#[test]
fn stored_snapshot_is_streamed() {
    let (mut group, index) = left_behind(40);
    let mut snapshot = snapshot_for_3(&mut group);
    assert_eq!((snapshot.to(), snapshot.index()), (3, index));
    let message = snapshot.message().clone();
    assert!(message.get_snapshot().get_data().is_empty() && !snapshot.is_empty());
    let mut receiving = group.node(3).receive_snapshot(message).unwrap();
    let mut piece = [0; 100];
    loop {
        match snapshot.read(&mut piece).unwrap() {
            0 => break,
            n => receiving.write_all(&piece[..n]).unwrap(),
        }
    }
    assert_eq!(receiving.written(), snapshot.len());
    let status = group.node(1).status();
    assert_eq!(status.peers.iter().find(|p| p.id == 3).unwrap().snapshot_bytes, Some(snapshot.len()));
    drop(snapshot);
    assert!(group.node(3).status().last < index, "raft has not seen it");
    receiving.finish().unwrap();
    group.settle();
    group.node(1).report_snapshot(3, true).unwrap();
    let _open = group.propose(1, b"afterwards");
    group.settle();
    assert_eq!(group.commands(3), group.commands(1));
    assert_eq!(progress(&mut group).0, PeerState::Replicate);
    assert_eq!(group.node(3).storage().recovered().snapshot.unwrap().0, index);
    group.member(3).restart();
    assert_eq!(group.commands(3).len(), 40);
}

#[test]
fn unreadable_snapshot_requests_new_one() {
    for is_reported in [false, true] {
        let (mut group, index) = left_behind(40);
        drop(group.propose(1, b"more"));
        group.settle();
        for file in std::fs::read_dir(group.member(1).dir().join("snapshots")).unwrap() {
            let path = file.unwrap().path();
            let mut bytes = std::fs::read(&path).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            std::fs::write(path, bytes).unwrap();
        }
        let mut snapshot = snapshot_for_3(&mut group);
        io::copy(&mut snapshot, &mut io::sink()).unwrap_err();
        drop(snapshot);
        if is_reported {
            group.node(1).report_snapshot(3, false).unwrap();
        }
        group.node(1).tick().unwrap();
        assert_eq!(group.node(1).drive().unwrap().wanted_snapshot, Some(index));
        save(&mut group, index + 1);
        let mut snapshot = snapshot_for_3(&mut group);
        assert_eq!(snapshot.index(), index + 1);
        io::copy(&mut snapshot, &mut io::sink()).unwrap();
    }
}

#[test]
fn aborted_transfer_is_retried() {
    let (mut group, index) = left_behind(10);
    let snapshot = snapshot_for_3(&mut group);
    let mut receiving = group.node(3).receive_snapshot(snapshot.message().clone()).unwrap();
    receiving.write_all(b"half of").unwrap();
    drop(receiving);
    group.settle();
    assert!(group.node(3).status().last < index);
    let mut heartbeat = snapshot.message().clone();
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    let not_one = group.node(3).receive_snapshot(heartbeat).unwrap_err();
    assert_matches!(not_one, NodeError::Refused { .. });
    // Dropping the sender with bytes left counts as a failure at the next tick, and the snapshot is
    // resent.
    drop(snapshot);
    let again = snapshot_for_3(&mut group);
    assert_eq!(again.index(), index);
}

/// The log is opened without `purge_in_background`, and nobody calls `purge`.
#[test]
fn compaction_frees_disk_space() {
    // Unlike the logs of the harness, this one has its purge thread.
    let options = RaftOptions::new().first_start(true).wal(Options::new().segment_size(SMALL));
    let log = options.open_on(Arc::new(SimDisk::new())).unwrap();
    log.create_group(GROUP, ConfState::from((vec![1], vec![]))).unwrap();
    let mut group = Group::of([Member::on_log(1, NodeConfig::new(1), move || log.clone())]);
    group.elect(1);
    group.settle();
    for _ in 0..8 {
        let _open = group.propose(1, &vec![0; SMALL as usize / 2]);
        group.settle();
    }
    let log = group.node(1).storage().log();
    let oldest = log.wal().segments()[0].id;
    let index = group.node(1).status().applied;
    group.node(1).save_snapshot(index, b"state").unwrap();
    assert_eq!(group.node(1).compact(index).unwrap(), index);
    group.settle();
    until("a segment is freed", || log.wal().segments()[0].id != oldest);
}

#[test]
fn compaction_hold_is_bounded() {
    // Each entry counts with its size in the log, 115 bytes.
    for (ticks, bytes) in [(20, u64::MAX), (u64::MAX, 575)] {
        let (mut group, index) = left_behind(10);
        let config = NodeConfig::new(1).hold_for_snapshots(ticks, bytes).snapshot_deadline(1000);
        group.member(1).config = config;
        group.member(1).restart();
        group.elect(1);
        let _sent = snapshot_for_3(&mut group);
        group.cut.insert(3);
        let mut kept = 0;
        loop {
            let _open = group.propose(1, b"some forty bytes, so that ten are a lot.");
            group.tick();
            let applied = group.node(1).status().applied;
            save(&mut group, applied);
            if group.node(1).compact(applied).unwrap() > index {
                break;
            }
            kept += 1;
            assert!(kept < 100);
        }
        assert!((4..25).contains(&kept), "{kept}");
    }
}

/// A durable state machine, like a database: its contents outlive its node.
#[derive(Clone, Default)]
struct Database {
    at: (u64, u64),
    conf_state: ConfState,
    commands: BTreeMap<u64, Vec<u8>>,
}

/// Provides snapshots of the shared database.
struct Provider {
    database: Arc<Mutex<Database>>,
    asked: Mutex<u64>,
}

impl SnapshotProvider for Provider {
    fn provide(&self, request: &SnapshotRequest) -> Provided {
        let mut asked = self.asked.lock();
        *asked += 1;
        if *asked == 1 {
            return Provided::BeingMade;
        }
        let database = self.database.lock();
        assert!(request.at_least <= database.at.0, "{request:?} {:?}", database.at);
        if database.at.0 > request.at_most {
            return Provided::BeingMade;
        }
        Provided::Snapshot { index: database.at.0, data: SnapshotData::from_bytes(encode(&database)) }
    }
}

fn encode(database: &Database) -> Vec<u8> {
    let line = |(index, command): (&u64, &Vec<u8>)| format!("{index} {}\n", String::from_utf8_lossy(command));
    database.commands.iter().map(line).collect::<String>().into_bytes()
}

fn decode(data: &[u8]) -> BTreeMap<u64, Vec<u8>> {
    let text = String::from_utf8(data.to_vec()).unwrap();
    let line = |line: &str| {
        let (index, command) = line.split_once(' ').unwrap();
        (index.parse().unwrap(), command.as_bytes().to_vec())
    };
    text.lines().map(line).collect()
}

/// A node with a `Database` as its state machine.
struct Service {
    id: u64,
    dir: TempDir,
    database: Arc<Mutex<Database>>,
    running: Option<(RaftLog, Node)>,
    /// Snapshots queued while `paused` is set.
    to_install: Vec<Apply>,
    paused: bool,
    /// Apply entries without reporting them.
    silent: bool,
}

impl Service {
    fn new(id: u64) -> Service {
        let mut service = Service {
            id,
            dir: TempDir::new().unwrap(),
            database: Arc::default(),
            running: None,
            to_install: Vec::new(),
            paused: false,
            silent: false,
        };
        service.database.lock().conf_state = members();
        let log = service.open();
        log.create_group(GROUP, members()).unwrap();
        drop(log);
        service.start().unwrap();
        service
    }

    fn open(&self) -> RaftLog {
        let provider = Provider { database: Arc::clone(&self.database), asked: Mutex::default() };
        RaftOptions::new()
            .create_by_default()
            .node_id(self.id)
            .wal(Options::new().segment_size(SMALL).without_timers())
            .snapshots_on_demand(Arc::new(provider))
            .open(self.dir.path())
            .unwrap()
    }

    /// Starts the node from its directory and its database.
    fn start(&mut self) -> Result<(), NodeError> {
        self.running = None;
        self.to_install.clear();
        let log = self.open();
        let database = self.database.lock();
        let config =
            NodeConfig::new(self.id).state_machine(database.at.0, database.at.1, database.conf_state.clone());
        let node = Node::new(config, log.group(GROUP).unwrap())?;
        drop(database);
        self.running = Some((log, node));
        Ok(())
    }

    fn node(&mut self) -> &mut Node {
        &mut self.running.as_mut().unwrap().1
    }

    fn install(&mut self, apply: &Apply) {
        let Apply::Snapshot(snapshot) = apply else { panic!("entries") };
        let installed = Database {
            at: apply.last(),
            conf_state: snapshot.conf_state().clone(),
            commands: decode(&snapshot.data().unwrap()),
        };
        *self.database.lock() = installed;
    }

    fn take(&mut self, mut out: Output) -> Vec<Message> {
        out.inline_snapshots().unwrap();
        for apply in out.apply {
            match &apply {
                Apply::Entries(_) => {
                    let mut database = self.database.lock();
                    database.commands.extend(apply.commands().map(|e| (e.index, e.data.to_vec())));
                    database.at = apply.last();
                    drop(database);
                    if !self.silent {
                        self.node().report_durably_applied(apply.last().0).unwrap();
                    }
                }
                Apply::Snapshot(_) if self.paused => self.to_install.push(apply),
                Apply::Snapshot(_) => {
                    self.install(&apply);
                    self.node().report_durably_applied(apply.last().0).unwrap();
                }
            }
        }
        out.messages
    }

    fn settle(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        loop {
            let out = self.node().wait_durable().unwrap();
            if out.is_empty() && self.node().in_flight() == 0 {
                return messages;
            }
            messages.extend(self.take(out));
        }
    }
}

fn members() -> ConfState {
    ConfState::from((vec![1, 2, 3], vec![]))
}

/// Delivers messages among all services except those in `away`, until none is left.
fn settle(services: &mut [Service], away: &[u64]) {
    loop {
        let mut messages = Vec::new();
        for service in services.iter_mut().filter(|service| !away.contains(&service.id)) {
            messages.extend(service.settle());
        }
        messages.retain(|m| !away.contains(&m.to));
        if messages.is_empty() {
            return;
        }
        for message in messages {
            let from = message.from;
            let to = message.to;
            let kind = message.get_msg_type();
            drop(services[to as usize - 1].node().step(message));
            if kind == MessageType::MsgSnapshot {
                services[from as usize - 1].node().report_snapshot(to, true).unwrap();
            }
        }
    }
}

fn tick(services: &mut [Service], away: &[u64]) {
    for service in services.iter_mut().filter(|service| !away.contains(&service.id)) {
        service.node().tick().unwrap();
    }
    settle(services, away);
}

fn put(services: &mut [Service], away: &[u64], commands: std::ops::Range<u64>) {
    for n in commands {
        let _open = services[0].node().propose(format!("command-{n}").into_bytes(), SOON).unwrap();
        settle(services, away);
    }
}

fn files(dir: &Path) -> usize {
    std::fs::read_dir(dir.join("snapshots")).map_or(0, Iterator::count)
}

fn caught_up(services: &mut [Service]) {
    services[2].paused = false;
    for _ in 0..40 {
        tick(services, &[]);
    }
    put(services, &[], 100..101);
    let first = services[0].database.lock().clone();
    let third = services[2].database.lock().clone();
    assert_eq!(first.commands, third.commands);
    assert_eq!((first.at, first.conf_state), (third.at, third.conf_state));
    for service in services {
        assert_eq!(files(service.dir.path()), 0, "a snapshot file of node {}", service.id);
    }
}

/// Configuration changes below the snapshot are skipped, so they must stay above the stored applied
/// index for a restart to replay them.
#[test]
fn applied_is_not_stored_during_install() {
    let mut services: Vec<Service> = (1..=3).map(Service::new).collect();
    services[0].node().campaign().unwrap();
    settle(&mut services, &[]);
    put(&mut services, &[], 0..5);
    services[2].silent = true;
    put(&mut services, &[], 5..10);
    let three = services[2].node();
    let stored = three.storage().durably_applied();
    let last = three.status().handed_out;
    let mut coming = Message::default();
    coming.set_msg_type(MessageType::MsgSnapshot);
    coming.from = 1;
    coming.to = 3;
    coming.term = three.status().term;
    let meta = coming.mut_snapshot().mut_metadata();
    meta.index = last + 50;
    meta.term = 1;
    meta.set_conf_state(members());
    coming.mut_snapshot().data = b"state"[..].into();
    three.step(coming).unwrap();
    three.report_durably_applied(last).unwrap();
    three.compact(stored.unwrap().0).unwrap();
    assert_eq!(three.storage().durably_applied(), stored);
}

#[test]
fn proposal_superseded_by_snapshot_is_unknown() {
    let mut services: Vec<Service> = (1..=3).map(Service::new).collect();
    services[0].node().campaign().unwrap();
    settle(&mut services, &[]);
    let open = services[0].node().propose(b"never sent".to_vec(), SOON).unwrap();
    let (index, _) = open.position();
    // The proposal is never sent, and the others elect a new leader.
    let _lost = services[0].settle();
    let leads = |services: &mut [Service]| (1..3).find(|n| services[*n].node().is_leader());
    while leads(&mut services).is_none() {
        tick(&mut services, &[1]);
    }
    let leader = leads(&mut services).unwrap();
    for n in 0..30 {
        let _open = services[leader].node().propose(format!("command-{n}").into_bytes(), SOON).unwrap();
        settle(&mut services, &[1]);
    }
    let applied = services[leader].node().status().applied;
    services[leader].node().compact(applied).unwrap();
    settle(&mut services, &[1]);
    for _ in 0..50 {
        tick(&mut services, &[]);
    }
    let outcome = open.outcome().unwrap().unwrap_err();
    assert_matches!(outcome, ProposalError::Unknown { index: at, .. } if at == index);
    assert_eq!(services[0].node().status().applied, services[leader].node().status().applied);
}

#[test]
fn durable_state_machine_position_is_required() {
    let mut service = Service::new(1);
    service.running = None;
    let log = service.open();
    let refused = Node::new(NodeConfig::new(1), log.group(GROUP).unwrap()).unwrap_err();
    assert_matches!(refused, NodeError::InvalidConfig { .. });
    assert!(refused.to_string().contains("state_machine"), "{refused}");
    // A group that keeps snapshot files refuses durably-applied reports.
    let mut group = Group::new(&[1]);
    group.elect(1);
    group.settle();
    let kept = group.node(1).report_durably_applied(1).unwrap_err();
    assert_matches!(kept, NodeError::Storage(Error::SnapshotsAreKept { group: GROUP }));
}

#[test]
fn compaction_beyond_durably_applied_is_refused() {
    let mut services: Vec<Service> = (1..=3).map(Service::new).collect();
    services[0].node().campaign().unwrap();
    settle(&mut services, &[]);
    let _open = services[0].node().propose(b"one".to_vec(), SOON).unwrap();
    let out = loop {
        let out = services[0].node().wait_durable().unwrap();
        if out.apply.iter().any(|apply| apply.commands().next().is_some()) {
            break out;
        }
        for message in services[0].take(out) {
            drop(services[message.to as usize - 1].node().step(message));
        }
        for n in [1, 2] {
            for message in services[n].settle() {
                drop(services[0].node().step(message));
            }
        }
    };
    let index = out.apply.last().unwrap().last().0;
    services[0].node().report_applied(index).unwrap();
    let refused = services[0].node().compact(index).unwrap_err();
    assert!(refused.to_string().contains("durably applied"), "{refused}");
    services[0].node().report_durably_applied(index).unwrap();
    assert_eq!(services[0].node().compact(index).unwrap(), index);
}

/// The application's destination for streamed snapshot data.
#[derive(Clone, Default)]
struct Staging(Arc<Mutex<Vec<u8>>>);

impl Write for Staging {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(buf);
        Ok(buf.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn on_demand_snapshot_is_streamed() {
    let mut services: Vec<Service> = (1..=3).map(Service::new).collect();
    services[0].node().campaign().unwrap();
    settle(&mut services, &[]);
    put(&mut services, &[3], 0..30);
    let applied = services[0].node().status().applied;
    services[0].node().compact(applied).unwrap();
    settle(&mut services, &[3]);
    services[2].paused = true;
    let mut snapshot = None;
    for _ in 0..50 {
        services[0].node().tick().unwrap();
        let mut out = services[0].node().wait_durable().unwrap();
        snapshot = out.snapshots.pop();
        if snapshot.is_some() {
            break;
        }
        for message in services[0].take(out) {
            drop(services[message.to as usize - 1].node().step(message));
        }
        for n in [1, 2] {
            for message in services[n].settle() {
                drop(services[0].node().step(message));
            }
        }
    }
    let mut snapshot = snapshot.unwrap();
    let message = snapshot.message().clone();
    let staging = Staging::default();
    let mut receiving = services[2].node().receive_snapshot_into(message, Box::new(staging.clone())).unwrap();
    io::copy(&mut snapshot, &mut receiving).unwrap();
    receiving.finish().unwrap();
    settle(&mut services, &[]);
    let Some(Apply::Snapshot(handed_out)) = services[2].to_install.pop() else { panic!("no snapshot") };
    assert_eq!(
        handed_out.data().unwrap_err().kind(),
        io::ErrorKind::NotFound,
        "the application holds the data"
    );
    *services[2].database.lock() = Database {
        at: (handed_out.index(), handed_out.term()),
        conf_state: handed_out.conf_state().clone(),
        commands: decode(&staging.0.lock()),
    };
    services[2].node().report_durably_applied(handed_out.index()).unwrap();
    services[0].node().report_snapshot(3, true).unwrap();
    caught_up(&mut services);
}
