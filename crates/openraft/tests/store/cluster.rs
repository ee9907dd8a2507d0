//! Three nodes with several groups each, driven by openraft itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use seawall::Options;
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, SyncFailure, Trigger};
use seawall_openraft::{Log, LogOptions};

use crate::support::any_start::AnyStart as _;
use crate::support::network::{Member, Network};
use crate::support::{Machine, Nodes};

const GROUPS: [u64; 3] = [1, 2, 3];
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(30));

fn config() -> Arc<Config> {
    let config = Config {
        heartbeat_interval: 100,
        election_timeout_min: 500,
        election_timeout_max: 1000,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 5,
        ..Config::default()
    };
    Arc::new(config.validate().unwrap())
}

/// A node: its directory and state machines, plus its log and members while it runs.
struct Node {
    id: u64,
    dir: tempfile::TempDir,
    machines: BTreeMap<u64, Machine<Nodes>>,
    running: Option<(Log, BTreeMap<u64, Member>)>,
}

impl Node {
    fn new(id: u64) -> Node {
        let machines = GROUPS.map(|group| (group, Machine::default())).into();
        Node { id, dir: tempfile::tempdir().unwrap(), machines, running: None }
    }

    async fn start(&mut self, network: &Network) {
        let below = Options::new().segment_size(64 << 10);
        let options = LogOptions::new()
            .durable_state_machines(true)
            .node_id(self.id)
            .wal(below)
            .purge_in_background(64 << 10);
        let log = options.open_or_create(self.dir.path()).unwrap();
        let mut members = BTreeMap::new();
        for (group, machine) in &self.machines {
            let store = log.group::<Nodes>(*group).await.unwrap();
            let member =
                Member::new(self.id, config(), network.of(*group), store, machine.clone()).await.unwrap();
            network.join(*group, self.id, &member);
            members.insert(*group, member);
        }
        self.running = Some((log, members));
    }

    async fn stop(&mut self, network: &Network) {
        let (log, members) = self.running.take().unwrap();
        for (group, member) in members {
            network.leave(group, self.id);
            member.shutdown().await.unwrap();
        }
        log.close().await.unwrap();
    }

    fn member(&self, group: u64) -> &Member {
        &self.running.as_ref().unwrap().1[&group]
    }
}

/// Writes through the current leader.
async fn write(nodes: &[Node], group: u64, command: String) -> u64 {
    for _ in 0..300 {
        for node in nodes.iter().filter(|node| node.running.is_some()) {
            if let Ok(written) = node.member(group).client_write(command.clone()).await {
                return written.log_id().index;
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("group {group} has no leader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_agree_over_restarts_purges_and_snapshots() {
    let network = Network::default();
    let mut nodes = [1, 2, 3].map(Node::new);
    for node in &mut nodes {
        node.start(&network).await;
    }
    for group in GROUPS {
        nodes[0]
            .member(group)
            .initialize([1, 2, 3].map(|id| (id, Default::default())).into_iter().collect::<BTreeMap<_, _>>())
            .await
            .unwrap();
    }
    for n in 0..30 {
        for group in GROUPS {
            write(&nodes, group, format!("{group}: {n} {}", "x".repeat(1000))).await;
        }
    }
    // One node is down while the others write and purge the entries that it lacks.
    nodes[2].stop(&network).await;
    let mut last = BTreeMap::new();
    for n in 30..60 {
        for group in GROUPS {
            last.insert(group, write(&nodes, group, format!("{group}: {n} {}", "x".repeat(1000))).await);
        }
    }
    for node in &nodes[..2] {
        for group in GROUPS {
            let member = node.member(group);
            member
                .wait(TIMEOUT)
                .applied_index_at_least(Some(last[&group]), "before the snapshot")
                .await
                .unwrap();
            member.trigger().snapshot().await.unwrap();
            let is_purged =
                |metrics: &openraft::RaftMetrics<Nodes>| metrics.purged.is_some_and(|id| id.index > 40);
            member.wait(TIMEOUT).metrics(is_purged, "purged").await.unwrap();
        }
    }
    nodes[2].start(&network).await;
    // Restart the other two.
    for at in [0, 1] {
        nodes[at].stop(&network).await;
        nodes[at].start(&network).await;
    }
    for group in GROUPS {
        let last = write(&nodes, group, "the last one".into()).await;
        for node in &nodes {
            let wait = node.member(group).wait(TIMEOUT);
            wait.applied_index_at_least(Some(last), "everywhere").await.unwrap();
        }
        let data = nodes.each_ref().map(|node| node.machines[&group].data());
        assert!(data[0].len() as u64 > 60 && data[0] == data[1] && data[1] == data[2], "group {group}");
    }
    for node in &mut nodes {
        node.stop(&network).await;
    }
}

/// A failed sync stops every member on the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_disk_stops_every_member() {
    let disk = SimDisk::new();
    let network = Network::default();
    let log = LogOptions::new().first_start(true).node_id(1).open_on(Arc::new(disk.clone())).unwrap();
    let mut members = Vec::new();
    for group in GROUPS {
        let store = log.group::<Nodes>(group).await.unwrap();
        let member = Member::new(1, config(), network.of(group), store, Machine::default()).await.unwrap();
        member.initialize(BTreeMap::from([(1, Default::default())])).await.unwrap();
        member.wait(TIMEOUT).current_leader(1, "the only one").await.unwrap();
        member.client_write("before".into()).await.unwrap();
        members.push(member);
    }
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Sync(SyncFailure::DropsPages)));
    for member in &members {
        member.client_write("after".into()).await.unwrap_err();
        let stopped = |metrics: &openraft::RaftMetrics<Nodes>| metrics.running_state.is_err();
        member.wait(TIMEOUT).metrics(stopped, "stopped").await.unwrap();
    }
}

/// A member can restart while the log stays open, because its shutdown releases the store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_restarts_on_the_open_log() {
    let dir = tempfile::tempdir().unwrap();
    let network = Network::default();
    let log = LogOptions::new().first_start(true).node_id(1).open_async(dir.path()).await.unwrap();
    let machine = Machine::default();
    for round in 0..5 {
        let store = log.group::<Nodes>(1).await.unwrap();
        let member = Member::new(1, config(), network.of(1), store, machine.clone()).await.unwrap();
        if round == 0 {
            member.initialize(BTreeMap::from([(1, Default::default())])).await.unwrap();
        }
        member.wait(TIMEOUT).current_leader(1, "the only one").await.unwrap();
        member.client_write(round.to_string()).await.unwrap();
        member.shutdown().await.unwrap();
    }
    log.remove_group(1).await.unwrap();
}

/// With openraft's defaults, the log is purged behind a snapshot after 5,000 writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_in_memory_state_machine_restarts_after_a_purge() {
    let mut disk = SimDisk::new();
    let network = Network::default();
    let mut before = Vec::new();
    for first_start in [true, false] {
        let log = LogOptions::new().node_id(1).open_or_create_on(Arc::new(disk.clone())).unwrap();
        let store = log.group::<Nodes>(1).await.unwrap();
        let inner = Machine::default();
        let machine = store.durable_snapshots(inner.clone()).await.unwrap();
        let raft = openraft::Raft::new(1, Arc::default(), network.of(1), store, machine).await.unwrap();
        if first_start {
            raft.initialize(BTreeMap::from([(1, Default::default())])).await.unwrap();
        }
        raft.wait(TIMEOUT).state(openraft::ServerState::Leader, "the only voter").await.unwrap();
        for _ in 0..if first_start { 51 } else { 1 } {
            let writes = (0..100).map(|n| raft.client_write(n.to_string()));
            futures_util::future::try_join_all(writes).await.unwrap();
        }
        raft.wait(TIMEOUT).metrics(|now| now.purged.is_some(), "purged").await.unwrap();
        // This makes the purge durable.
        raft.client_write(String::new()).await.unwrap();
        assert!(inner.data().starts_with(&before) && inner.data().len() >= 5100);
        before = inner.data();
        disk = disk.crash(seawall::io::sim::CrashStyle::LoseAll);
        raft.shutdown().await.unwrap();
    }
}
