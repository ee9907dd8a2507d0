//! The heap memory of an idle group, in the log and in a replica.
//!
//! The test fails at 10 % above the sizes below. Raise one only on purpose, and with it the figure
//! in `docs/internals/performance-service.md`. It is a separate test binary because it counts
//! allocations.

use std::time::Duration;

use seawall::raft::RaftOptions;
use seawall::raft::raft::eraftpb::ConfState;
use seawall_replica::{Host, HostOptions, InMemory, Tcp};
use seawall_test_support::counting_allocator::{Counting, allocated, allocated_without_buffers};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const BYTES_IN_LOG: usize = 458;
const BYTES_IN_REPLICA: usize = 7_520;
const BYTES_IN_ONE_OF_THREE_REPLICAS: usize = 8_100;

/// The answers that a session keeps until its next command.
const BYTES_PER_COMMAND_OF_A_BURST: usize = 32;

const GROUPS: u64 = 1024;
const GROUPS_OF_THREE: u64 = 128;
const BURST: usize = 1000;

fn in_reopened_log(groups: u64) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let open = || RaftOptions::new().create_by_default().node_id(1).open(dir.path()).unwrap();
    let log = open();
    for group in 1..=groups {
        log.create_group(group, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
    }
    log.close().unwrap();
    drop(log);
    // A log with threads would allocate its next segment meanwhile.
    let options =
        RaftOptions::new().create_by_default().node_id(1).wal(seawall::Options::new().threads(false));
    let before = allocated();
    let _log = options.open(dir.path()).unwrap();
    allocated() - before
}

/// The least of several samples, which leaves out the buffers of work in the background.
async fn at_rest(allocated: fn() -> usize) -> usize {
    let mut least = usize::MAX;
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        least = least.min(allocated());
    }
    least
}

fn options() -> HostOptions {
    HostOptions::new().timeout(Duration::from_mins(1))
}

/// Founds the groups from 1 on, many at a time, because each founding takes a few ticks.
async fn found_groups(host: &Host, groups: u64, voters: u64) {
    for batch in Vec::from_iter(1..=groups).chunks(64) {
        let mut foundings = tokio::task::JoinSet::new();
        for &group in batch {
            let host = host.clone();
            foundings.spawn(async move { host.init(group, 1..=voters).await.unwrap() });
        }
        foundings.join_all().await;
    }
}

/// The memory that stopping the groups frees. Starting them also makes the log's buffers grow.
#[tokio::main(flavor = "current_thread")]
async fn in_replicas(groups: u64, concurrent_commands: usize, allocated: fn() -> usize) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap();
    let host = options().start(log, [(1, "127.0.0.1:0")]).await.unwrap();
    let mut replicas = Vec::new();
    for group in 1..=groups {
        let counter = InMemory::new(0, |count: &mut u64, _: Vec<u8>| *count += 1);
        replicas.push(host.open(group, counter).await.unwrap());
    }
    found_groups(&host, groups, 1).await;
    for replica in replicas {
        let proposals: Vec<_> =
            (0..concurrent_commands).map(|_| replica.submit(Vec::new()).unwrap()).collect();
        for mut proposal in proposals {
            proposal.answer().await.unwrap();
        }
    }
    let running = at_rest(allocated).await;
    for group in 1..=groups {
        host.stop_group(group).await;
    }
    let freed = running - at_rest(allocated).await;
    host.shutdown().await;
    freed
}

/// The same for groups of three members, in which each member has proposed a command.
#[tokio::main(flavor = "current_thread")]
async fn in_three_replicas(groups: u64) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let mut listeners = Vec::new();
    for _ in 0..3 {
        listeners.push(Tcp::listen("127.0.0.1:0").await.unwrap());
    }
    let addresses: Vec<_> = listeners.iter().map(|tcp| tcp.local_addr().unwrap().to_string()).collect();
    let mut hosts = Vec::new();
    for (id, tcp) in (1..).zip(listeners) {
        let log =
            RaftOptions::new().create_by_default().node_id(id).open(dir.path().join(id.to_string())).unwrap();
        hosts.push(options().transport(tcp).start(log, (1..).zip(addresses.clone())).await.unwrap());
    }
    let mut replicas = Vec::new();
    for group in 1..=groups {
        for host in &hosts {
            let counter = InMemory::new(0, |count: &mut u64, _: Vec<u8>| *count += 1);
            replicas.push(host.open(group, counter).await.unwrap());
        }
    }
    found_groups(&hosts[0], groups, 3).await;
    for replica in &replicas {
        replica.propose(Vec::new()).await.unwrap();
    }
    for replica in replicas {
        while !replica.status().await.unwrap().is_quiescent {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let running = at_rest(allocated_without_buffers).await;
    let mut stopping = tokio::task::JoinSet::new();
    for (host, group) in hosts.iter().flat_map(|host| (1..=groups).map(move |group| (host.clone(), group))) {
        stopping.spawn(async move { host.stop_group(group).await });
    }
    stopping.join_all().await;
    let freed = running - at_rest(allocated_without_buffers).await;
    for host in hosts {
        host.shutdown().await;
    }
    freed
}

#[test]
fn an_idle_group_has_not_grown() {
    // The difference cancels the fixed costs.
    let in_log = (in_reopened_log(2 * GROUPS) - in_reopened_log(GROUPS)) / GROUPS as usize;
    let in_replica = in_replicas(GROUPS, 1, allocated_without_buffers) / GROUPS as usize;
    println!("an idle group takes {in_log} bytes in the log, and {in_replica} in a replica");
    assert!(in_log <= BYTES_IN_LOG * 11 / 10, "{in_log} bytes in the log");
    assert!(in_replica <= BYTES_IN_REPLICA * 11 / 10, "{in_replica} bytes in a replica");
    assert!(in_replica >= BYTES_IN_REPLICA / 2, "stopping frees only {in_replica} bytes: check for a leak");

    let in_one_of_three = in_three_replicas(GROUPS_OF_THREE) / (3 * GROUPS_OF_THREE) as usize;
    println!("a replica in a group of three takes {in_one_of_three} bytes");
    assert!(in_one_of_three <= BYTES_IN_ONE_OF_THREE_REPLICAS * 11 / 10, "{in_one_of_three} bytes");

    let per_command = (in_replicas(16, BURST, allocated) / 16).saturating_sub(in_replica) / BURST;
    println!("after a burst, it keeps {per_command} bytes for each command");
    assert!(per_command <= BYTES_PER_COMMAND_OF_A_BURST * 11 / 10, "{per_command} bytes for each command");
}
