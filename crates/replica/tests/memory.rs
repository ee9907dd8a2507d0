//! The heap memory of an idle group, in the log and in a replica.
//!
//! The test fails at 10 % above the sizes below. Raise one only on purpose, and with it the figure
//! in `docs/internals/performance-service.md`. It is a separate test binary because it counts
//! allocations.

use std::time::Duration;

use seawall::raft::RaftOptions;
use seawall::raft::raft::eraftpb::ConfState;
use seawall_replica::{Host, InMemory};
use seawall_test_support::counting_allocator::{Counting, allocated};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const BYTES_IN_LOG: usize = 450;
const BYTES_IN_REPLICA: usize = 12_943;

/// The answers that a session keeps until its next command.
const BYTES_PER_COMMAND_OF_A_BURST: usize = 79;

const GROUPS: u64 = 1024;
const BURST: usize = 1000;

fn in_reopened_log(groups: u64) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let open = || RaftOptions::new().node_id(1).open(dir.path()).unwrap();
    let log = open();
    for group in 1..=groups {
        log.create_group(group, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
    }
    log.close().unwrap();
    drop(log);
    // A log with threads would allocate its next segment meanwhile.
    let options = RaftOptions::new().node_id(1).wal(seawall::Options::new().threads(false));
    let before = allocated();
    let _log = options.open(dir.path()).unwrap();
    allocated() - before
}

/// The least of several samples, which leaves out the buffers of work in the background.
async fn allocated_at_rest() -> usize {
    let mut least = usize::MAX;
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        least = least.min(allocated());
    }
    least
}

/// The memory that stopping the groups frees. Starting them also makes the log's buffers grow.
#[tokio::main(flavor = "current_thread")]
async fn in_replicas(groups: u64, concurrent_commands: usize) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().node_id(1).open(dir.path()).unwrap();
    let host = Host::start(log, [(1, "127.0.0.1:0")]).await.unwrap();
    for group in 1..=groups {
        let counter = InMemory::new(0, |count: &mut u64, _: Vec<u8>| *count += 1);
        let replica = host.create(group, [1], counter).await.unwrap().within(Duration::from_secs(60));
        let proposals: Vec<_> =
            (0..concurrent_commands).map(|_| replica.submit(Vec::new()).unwrap()).collect();
        for mut proposal in proposals {
            proposal.answer().await.unwrap();
        }
    }
    let running = allocated_at_rest().await;
    for group in 1..=groups {
        host.stop_group(group).await;
    }
    let freed = running - allocated_at_rest().await;
    host.shutdown().await;
    freed
}

#[test]
fn an_idle_group_has_not_grown() {
    // The difference cancels the fixed costs.
    let in_log = (in_reopened_log(2 * GROUPS) - in_reopened_log(GROUPS)) / GROUPS as usize;
    let in_replica = in_replicas(GROUPS, 1) / GROUPS as usize;
    println!("an idle group takes {in_log} bytes in the log, and {in_replica} in a replica");
    assert!(in_log <= BYTES_IN_LOG * 11 / 10, "{in_log} bytes in the log");
    assert!(in_replica <= BYTES_IN_REPLICA * 11 / 10, "{in_replica} bytes in a replica");
    assert!(in_replica >= BYTES_IN_REPLICA / 2, "stopping frees only {in_replica} bytes: check for a leak");

    let per_command = (in_replicas(16, BURST) / 16).saturating_sub(in_replica) / BURST;
    println!("after a burst, it keeps {per_command} bytes for each command");
    assert!(per_command <= BYTES_PER_COMMAND_OF_A_BURST * 11 / 10, "{per_command} bytes for each command");
}
