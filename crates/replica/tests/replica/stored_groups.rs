//! Opens the directories that earlier releases have stored with their default options.
//!
//! `golden/hosts-RELEASE` has the directories of three hosts, whose groups add up numbers:
//!
//! | group | voters | history |
//! |---|---|---|
//! | 1 | 1, 2, 3 | host 3 was stopped before the last five commands |
//! | 2 | 1 | |
//! | 3 | 1, 2, 3 | host 3 never started it, so no release has given it a registry |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::RaftOptions;
use seawall::raft::lost_quorum::{NewMembers, Survey};
use seawall_replica::{Host, HostOptions, InMemory, Replica};
use seawall_test_support::golden;
use tempfile::TempDir;

use crate::cluster::{Syncing, address, host, log_options, status_when};
use crate::mesh::Mesh;

/// The sum of the commands of each group: 1 to 25.
const SUM: u64 = 325;

const TICK: Duration = Duration::from_millis(20);

type Sum = InMemory<u64, u64, u64>;

fn add(sum: &mut u64, number: u64) -> u64 {
    *sum += number;
    *sum
}

fn voters_of(group: u64) -> Vec<u64> {
    if group == 2 { vec![1] } else { vec![1, 2, 3] }
}

struct Hosts {
    hosts: Vec<Host>,
    /// By group and member.
    replicas: BTreeMap<(u64, u64), Replica<Sum>>,
}

impl Hosts {
    async fn start(dir: &TempDir, ids: &[u64]) -> Hosts {
        let mesh = Mesh::seeded(1);
        let mut started = Hosts { hosts: Vec::new(), replicas: BTreeMap::new() };
        for &id in ids {
            let log = RaftOptions::new()
                .create_by_default()
                .node_id(id)
                .open(dir.path().join(format!("host-{id}")))
                .unwrap();
            let options = HostOptions::new().tick(TICK).timeout(Duration::from_mins(1));
            let options = options.transport(mesh.listen(&address(id)));
            started.hosts.push(options.start(log, (1..=3).map(|id| (id, address(id)))).await.unwrap());
        }
        for host in &started.hosts {
            for group in (1..=3).filter(|group| voters_of(*group).contains(&host.id())) {
                let replica = host.open(group, InMemory::new(0, add)).await.unwrap();
                started.replicas.insert((group, host.id()), replica);
            }
        }
        started
    }

    async fn stop(self) {
        for host in self.hosts {
            host.shutdown().await;
        }
    }

    async fn assert_sum(&self, group: u64, member: u64, expected: u64) {
        let replica = &self.replicas[&(group, member)];
        status_when(replica, |status| status.is_protected && status.node.forgotten.is_none()).await;
        assert_eq!(replica.read(|sum| sum.state).await.unwrap(), expected, "group {group}, member {member}");
    }

    async fn assert_all_sums(&self, expected: u64) {
        for &(group, member) in self.replicas.keys() {
            self.assert_sum(group, member, expected).await;
        }
    }

    /// Waits for several election timeouts.
    async fn assert_no_leader(&self, groups: &[u64]) {
        tokio::time::sleep(60 * TICK).await;
        for replica in self.replicas.iter().filter(|((group, _), _)| groups.contains(group)) {
            let status = replica.1.status().await.unwrap();
            assert_eq!((status.leader, status.is_protected), (None, false), "{status}");
        }
    }
}

/// As `seawall recover --restored`, with all voters.
fn recover(dir: &TempDir, id: u64, groups: &[u64]) {
    recover_on(&Options::new().disk(&dir.path().join(format!("host-{id}"))).unwrap(), groups);
}

fn recover_on(disk: &Arc<dyn Disk>, groups: &[u64]) {
    let survey = Survey::of(disk, &log_options(None)).unwrap();
    let plan = |group: &u64| {
        let members = NewMembers::voters(voters_of(*group)).restored();
        survey.replica(*group).unwrap().recovery(&members).unwrap()
    };
    survey.apply(&groups.iter().map(plan).collect::<Vec<_>>(), None).unwrap();
}

async fn assert_migration(release: &str, without_registry: &[u64]) {
    let dir = golden::copy_of(&format!("hosts-{release}"));
    let hosts = Hosts::start(&dir, &[1, 2, 3]).await;
    hosts.assert_no_leader(without_registry).await;
    for group in 1..=3 {
        if without_registry.contains(&group) {
            let status = hosts.replicas[&(group, 1)].status().await.unwrap();
            assert!(status.awaits_recovery, "{status}");
            assert!(status.to_string().contains("migrate it"), "{status}");
            assert!(!hosts.hosts[0].init(group, voters_of(group)).await.unwrap());
        } else {
            hosts.assert_sum(group, 1, SUM).await;
        }
    }
    hosts.stop().await;

    // Host 3 misses the migration.
    recover(&dir, 1, without_registry);
    let hosts = Hosts::start(&dir, &[1, 2]).await;
    hosts.assert_all_sums(SUM).await;
    hosts.stop().await;

    let hosts = Hosts::start(&dir, &[1, 2, 3]).await;
    hosts.assert_all_sums(SUM).await;
    for group in 1..=3 {
        assert_eq!(hosts.replicas[&(group, 1)].propose(1).await.unwrap(), SUM + 1);
    }
    hosts.assert_all_sums(SUM + 1).await;
    hosts.stop().await;

    // The groups do without the recovered member.
    let hosts = Hosts::start(&dir, &[2, 3]).await;
    hosts.assert_all_sums(SUM + 1).await;
    hosts.stop().await;
}

#[tokio::test]
async fn the_groups_of_895034d_are_migrated_whole() {
    assert_migration("895034d", &[1, 2, 3]).await;
}

#[tokio::test]
async fn the_groups_of_641c9905_are_migrated_whole() {
    assert_migration("641c9905", &[1, 2, 3]).await;
}

#[tokio::test]
async fn only_a_group_of_ff621e98_without_a_registry_needs_the_migration() {
    assert_migration("ff621e98", &[3]).await;
}

#[tokio::test]
async fn a_migration_on_a_member_that_lags_loses_nothing() {
    for release in ["895034d", "641c9905"] {
        let dir = golden::copy_of(&format!("hosts-{release}"));
        recover(&dir, 3, &[1]);
        let hosts = Hosts::start(&dir, &[1, 2, 3]).await;
        hosts.assert_no_leader(&[1]).await;
        hosts.stop().await;

        recover(&dir, 2, &[1]);
        let hosts = Hosts::start(&dir, &[1, 2, 3]).await;
        hosts.assert_sum(1, 1, SUM).await;
        hosts.assert_sum(1, 2, SUM).await;
        hosts.stop().await;
    }
}

/// A member of group 1 on a simulated disk.
struct Member {
    disk: SimDisk,
    replica: Replica<Sum>,
    syncing: Syncing,
}

impl Member {
    async fn start(mesh: &Mesh, id: u64, disk: SimDisk) -> Member {
        let (host, syncing) = host(mesh, id, &disk).await;
        Member { replica: host.open(1, InMemory::new(0, add)).await.unwrap(), disk, syncing }
    }
}

#[tokio::test(start_paused = true)]
async fn the_recovered_host_may_lose_power_at_any_time_of_a_migration() {
    for millis in (0..10).chain((10..800).step_by(70)) {
        let mesh = Mesh::seeded(millis);
        let mut members = Vec::new();
        for id in [3, 2, 1] {
            let disk = SimDisk::new();
            let files = golden::files_in(&golden::golden_file(&format!("hosts-895034d/host-{id}")));
            files
                .into_iter()
                .filter(|(name, _)| name != "lock")
                .for_each(|(name, bytes)| disk.put(&name, bytes));
            if id == 1 {
                recover_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>), &[1]);
            }
            members.push(Member::start(&mesh, id, disk).await);
        }
        let recovered = members.pop().unwrap();
        recovered.replica.watch().wait_for(|view| view.leader == Some(1)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(millis)).await;
        // The followers have time to store what the leader has not synced.
        recovered.syncing.stop();
        tokio::time::sleep(Duration::from_millis(50)).await;
        let disk = recovered.disk.crash(CrashStyle::LoseAll);
        drop(recovered);
        members.push(Member::start(&mesh, 1, disk).await);
        for Member { replica, .. } in &members {
            let sum = replica.within(Duration::from_secs(30)).read(|sum| sum.state).await;
            assert_eq!(sum.ok(), Some(SUM), "after {millis} ms: {}", replica.status().await.unwrap());
        }
    }
}
