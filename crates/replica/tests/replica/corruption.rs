//! Members repair corrupt entries and snapshots from each other, without an operator.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use seawall::Verdict;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::RaftOptions;
use seawall::raft::inspect::verify_on;
use seawall_replica::HostOptions;
use tokio::time::sleep;

use crate::cluster::{Cluster, Note, once, others, status_says, status_when};

pub const FIRST: u64 = 0x5eaa_0000_1111_0000;
const COMMANDS: Range<u64> = FIRST..FIRST + 30;

/// Flips a bit in each copy of a command, in the files with this ending.
pub fn corrupt(disk: &SimDisk, ending: &str, command: u64) {
    let mut flipped = 0;
    for name in disk.files().into_iter().filter(|name| name.ends_with(ending)) {
        let mut bytes = disk.take(&name).unwrap();
        if let Some(at) = bytes.windows(8).position(|window| window == command.to_le_bytes()) {
            bytes[at] ^= 0x80;
            flipped += 1;
        }
        disk.put(&name, bytes);
    }
    assert!(flipped > 0, "nothing to corrupt");
}

/// A cluster whose first commands are in sealed segments, restarted after `harm` to each disk.
pub async fn restarted(options: fn(u64) -> HostOptions, harm: impl Fn(u64, &SimDisk)) -> Cluster {
    let mut cluster = Cluster::new(5, options).with_three().await;
    let leader = cluster.settle().await;
    for command in COMMANDS {
        cluster.replica(leader).propose(Note(command, 30 << 10)).await.unwrap();
    }
    cluster.journal().await;
    cluster.settle().await;
    for (id, disk) in [1, 2, 3].map(|id| (id, cluster.kill(id, CrashStyle::KeepAll))) {
        harm(id, &disk);
        cluster.start(id, disk).await;
    }
    cluster
}

async fn check_nothing_is_lost(cluster: &Cluster) {
    once(cluster.replica(1).clone(), 1).await.unwrap();
    assert_eq!(cluster.journal().await, COMMANDS.chain([1]).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn three_members_with_different_corrupt_entries_repair_each_other() {
    let cluster = restarted(|_| HostOptions::new(), |id, disk| corrupt(disk, ".seg", FIRST + id)).await;
    check_nothing_is_lost(&cluster).await;
    for (id, server) in &cluster.servers {
        let status = status_when(&server.replica, |status| status.node.corrupt.is_empty()).await;
        assert_eq!(status.node.repaired, 1, "member {id}");
        // The host frees the corrupt segment.
        let disk: Arc<dyn Disk> = Arc::new(server.disk.clone());
        let verdict = || verify_on(&disk, &RaftOptions::new(), |_| {}).unwrap().verdict();
        status_when(&server.replica, |_| verdict() != Verdict::Damaged).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_all_members_have_lost_is_named_and_never_skipped() {
    let cluster = restarted(|_| HostOptions::new(), |_, disk| corrupt(disk, ".seg", FIRST + 2)).await;
    for id in 1..=3 {
        status_says(cluster.replica(id), "LOST: no member has it").await;
        assert!(cluster.replica(id).read(Clone::clone).await.is_err());
        let refusal = cluster.replica(id).propose(Note(1, 0)).await.unwrap_err().to_string();
        assert!(refusal.contains("no member has an intact copy"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_to_an_only_voter_names_its_lost_entry() {
    let mut cluster = Cluster::new(5, |_| HostOptions::new());
    cluster.found(1).await;
    for command in FIRST..FIRST + 5 {
        cluster.replica(1).propose(Note(command, 100)).await.unwrap();
    }
    let disk = cluster.kill(1, CrashStyle::KeepAll);
    corrupt(&disk, ".seg", FIRST + 2);
    cluster.start(1, disk).await;
    status_says(cluster.replica(1), "LOST: no member has it").await;
    let refusal = cluster.replica(1).read(|_| ()).await.unwrap_err().to_string();
    assert!(refusal.contains("no member has an intact copy, so an operator"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn members_with_corrupt_snapshots_get_the_one_that_is_intact() {
    let harm = |id, disk: &SimDisk| {
        if id < 3 {
            corrupt(disk, ".snap", FIRST);
        }
    };
    let cluster = restarted(|_| HostOptions::new().snapshot_every(10), harm).await;
    check_nothing_is_lost(&cluster).await;
    for id in [1, 2] {
        status_when(cluster.replica(id), |status| {
            status.snapshots_received > 0 && !status.node.awaits_snapshot
        })
        .await;
    }
}

/// Corrupts the snapshot of a member that has compacted its log, and starts the member again.
async fn restart_without_snapshot(cluster: &mut Cluster, id: u64) {
    status_when(cluster.replica(id), |status| status.node.first > 1).await;
    let disk = cluster.kill(id, CrashStyle::KeepAll);
    corrupt(&disk, ".snap", FIRST);
    cluster.start(id, disk).await;
    assert!(cluster.replica(id).status().await.unwrap().node.awaits_snapshot);
}

#[tokio::test(start_paused = true)]
async fn the_only_electable_member_gets_a_snapshot_from_a_follower() {
    let mut cluster = restarted(|_| HostOptions::new().snapshot_every(10), |_, _| {}).await;
    let leader = cluster.settle().await;
    let (follower, removed) = others(leader);
    // The leader cannot campaign again before it has applied this change.
    cluster.replica(leader).remove(removed).await.unwrap();
    cluster.kill(removed, CrashStyle::KeepAll);
    cluster.journal().await;
    // The follower cannot win, because it lacks the leader's last entry.
    let disk = cluster.kill(follower, CrashStyle::KeepAll);
    let pending = cluster.replica(leader).submit(Note(2, 0)).unwrap();
    status_when(cluster.replica(leader), |status| status.node.last > status.node.commit).await;
    sleep(Duration::from_millis(50)).await;
    // The proposal would keep its host running.
    drop(pending);
    restart_without_snapshot(&mut cluster, leader).await;
    cluster.start(follower, disk).await;
    assert_eq!(cluster.settle().await, leader);
    cluster.replica(follower).read(|_| ()).await.unwrap();
    assert_eq!(cluster.journal().await, COMMANDS.chain([2]).collect::<Vec<_>>());
    assert_eq!(cluster.replica(leader).status().await.unwrap().snapshots_received, 1);
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_gets_a_snapshot_from_a_learner() {
    let mut cluster = Cluster::new(5, |_| HostOptions::new().snapshot_every(10));
    cluster.found(1).await;
    cluster.start(2, SimDisk::new()).await;
    cluster.replica(1).add_learner(2).await.unwrap();
    for command in COMMANDS {
        once(cluster.replica(1).clone(), command).await.unwrap();
    }
    cluster.journal().await;
    restart_without_snapshot(&mut cluster, 1).await;
    check_nothing_is_lost(&cluster).await;
}
