//! A slow command of an in-memory state machine does not hold up the host's other groups.
//!
//! All hosts share one thread here, so a command that ran on it would stop every group.

use std::thread;
use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_replica::{HostOptions, InMemory, Replica};
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Note, found, found_on, host_with};
use crate::mesh::Mesh;

/// Sleeps for the milliseconds in each command, and answers whether it ran on the runtime's thread.
type Sleeper = InMemory<u64, u64, u64>;

fn sleeper() -> Sleeper {
    thread_local!(static IS_RUNTIME: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });
    IS_RUNTIME.set(true);
    InMemory::new(0, |_, millis| {
        thread::sleep(Duration::from_millis(millis));
        IS_RUNTIME.get().into()
    })
}

/// Whether one of many fast commands runs on the runtime's thread.
async fn runs_inline(replica: &Replica<Sleeper>, commands: u32) -> bool {
    for _ in 0..commands {
        if replica.propose(0).await.unwrap() == 1 {
            return true;
        }
    }
    false
}

#[tokio::test]
async fn a_slow_group_causes_no_election_in_another() {
    let cluster = Cluster::of_three(1).await;
    let leader = cluster.settle().await;
    let slow = found_on(cluster.hosts(), 1, 1..=3, |_| sleeper()).await[0].within(Duration::from_mins(1));
    let term = cluster.replica(leader).status().await.unwrap().node.term;
    let mut sleeping = std::pin::pin!(slow.propose(2500));
    let mut answered = 0;
    let ran_inline = loop {
        tokio::select! {
            answer = &mut sleeping => break answer.unwrap(),
            answer = cluster.replica(leader).propose(Note(answered, 0)) => answered += answer.unwrap(),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(ran_inline, 0);
    assert!(answered > 0);
    assert_eq!(cluster.replica(leader).status().await.unwrap().node.term, term);
}

/// The tick is long, so that a pause of this process does not count as a slow command.
#[tokio::test]
async fn one_slow_command_takes_all_groups_off_the_runtime() {
    let options = HostOptions::new().tick(Duration::from_secs(2));
    let (host, _syncing) = host_with(&Mesh::default(), 1, &SimDisk::new(), options).await;
    let first = found(&host, 1, [1], sleeper()).await.within(Duration::from_mins(1));
    let second = found(&host, 2, [1], sleeper()).await.within(Duration::from_mins(1));
    assert!(!runs_inline(&first, 16).await, "a new state machine has yet to show that it is fast");
    assert!(runs_inline(&first, 100).await && runs_inline(&second, 100).await);
    first.propose(1100).await.unwrap();
    assert!(!runs_inline(&first, 40).await && !runs_inline(&second, 40).await);
}

/// No command takes half a tick, but together they would keep the driver busy for four ticks.
#[tokio::test]
async fn shorter_commands_of_many_groups_are_taken_off_the_runtime() {
    let options = HostOptions::new().tick(Duration::from_secs(1));
    let (host, _syncing) = host_with(&Mesh::default(), 1, &SimDisk::new(), options).await;
    let mut creations = JoinSet::new();
    for group in 1..=20 {
        let replica = found(&host, group, [1], sleeper()).await.within(Duration::from_mins(1));
        creations.spawn(async move {
            assert!(runs_inline(&replica, 100).await);
            replica
        });
    }
    let replicas = creations.join_all().await;

    let proposals: Vec<_> = replicas.iter().map(|replica| replica.submit(200).unwrap()).collect();
    let mut on_runtime = 0;
    for mut proposal in proposals {
        on_runtime += proposal.answer().await.unwrap();
    }
    assert!((1..10).contains(&on_runtime), "{on_runtime} of 20 commands ran on the runtime");
}

#[tokio::test(start_paused = true)]
async fn with_isolation_no_command_runs_on_the_runtime() {
    let options = HostOptions::new().isolate_apply(true);
    let (host, _syncing) = host_with(&Mesh::default(), 1, &SimDisk::new(), options).await;
    assert!(!runs_inline(&found(&host, 1, [1], sleeper()).await, 100).await);
}
