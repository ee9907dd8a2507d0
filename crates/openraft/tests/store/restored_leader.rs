//! openraft replicates entries while the leader's own log is still writing them, so a leader that
//! crashes may lack entries that its followers have. It must not resume its term, because it would
//! give the same log id to two entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::{Config, RaftMetrics};
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_openraft::LogOptions;
use seawall_test_support::gated_disk::HangingDisk;

use crate::support::any_start::AnyStart as _;
use crate::support::network::{Member, Network};
use crate::support::{Machine, Nodes};

const GROUP: u64 = 1;
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(30));

/// A cluster whose leader can crash.
struct Cluster {
    network: Network,
    config: Arc<Config>,
}

impl Cluster {
    async fn start(&self, id: u64, disk: Arc<dyn Disk>) -> (Member, Machine<Nodes>) {
        let log = LogOptions::new().node_id(1).open_or_create_on(disk).unwrap();
        let store = log.group::<Nodes>(GROUP).await.unwrap();
        let machine = Machine::default();
        let network = self.network.of(GROUP);
        let member =
            Member::new(id, Arc::clone(&self.config), network, store, machine.clone()).await.unwrap();
        self.network.join(GROUP, id, &member);
        (member, machine)
    }
}

/// Writes through the leader, as soon as there is one.
async fn write<const N: usize>(members: [&Member; N], command: &str) -> u64 {
    let begun = Instant::now();
    for member in members.iter().cycle().take_while(|_| begun.elapsed() < Duration::from_mins(1)) {
        let write = tokio::time::timeout(Duration::from_secs(3), member.client_write(command.into()));
        if let Ok(Ok(done)) = write.await {
            return done.log_id().index;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("no leader was elected");
}

/// The entries that each member has applied after the leader crashed with an entry that only its
/// followers had durably.
async fn applied_after_a_crash() -> [Vec<String>; 3] {
    // Long timeouts: only the crash should end the leader's term, even on a busy machine.
    let config = Config {
        heartbeat_interval: 200,
        election_timeout_min: 3000,
        election_timeout_max: 6000,
        ..Config::default()
    };
    let cluster = Cluster { network: Network::default(), config: Arc::new(config.validate().unwrap()) };
    let disk = SimDisk::new();
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let (leader, _) = cluster.start(1, hanging).await;
    let second = cluster.start(2, Arc::new(SimDisk::new())).await;
    let third = cluster.start(3, Arc::new(SimDisk::new())).await;
    let members: BTreeMap<u64, _> = [1, 2, 3].map(|id| (id, Default::default())).into();
    leader.initialize(members).await.unwrap();
    leader.wait(TIMEOUT).current_leader(1, "the first leader").await.unwrap();
    let before = write([&leader], "before").await;

    gate.close("fdatasync", ".seg");
    let writing = leader.clone();
    let written = tokio::spawn(async move { writing.client_write("in both followers".into()).await });
    for (follower, _) in [&second, &third] {
        let has_it = |now: &RaftMetrics<Nodes>| now.last_log_index > Some(before);
        follower.wait(TIMEOUT).metrics(has_it, "the entry").await.unwrap();
    }
    let left = disk.crash(CrashStyle::LoseAll);
    cluster.network.leave(GROUP, 1);
    written.abort();
    let ended = tokio::spawn(async move { leader.shutdown().await });

    let first = cluster.start(1, Arc::new(left)).await;
    let all = [first, second, third];
    let last = write(all.each_ref().map(|(member, _)| member), "after").await;
    for (member, _) in &all {
        member.wait(TIMEOUT).applied_index_at_least(Some(last), "everywhere").await.unwrap();
    }
    gate.open();
    ended.await.unwrap().unwrap();
    all.map(|(_, machine)| machine.data())
}

fn has_the_entry(applied: &[String]) -> bool {
    applied.iter().any(|entry| entry.contains("in both followers"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_agree_after_a_leader_crashed_before_its_disk_had_an_entry() {
    let [first, second, third] = applied_after_a_crash().await;
    assert_eq!(first, second);
    assert_eq!(second, third);
    assert!(has_the_entry(&first), "{first:#?}");
}
