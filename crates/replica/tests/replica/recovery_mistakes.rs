//! Recoveries that are needless, late or concurrent elect a leader, and keep every only copy.

use std::io;
use std::sync::Arc;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::NewMembers;
use seawall_replica::{Factory, FailureReason, HostOptions, Partitions};
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, GROUP, How, Journal, Note, address, fill, host_among, once};
use crate::init::{LONG, assert_waits, founded, grow, planned};
use crate::restores::{backup_of, partitioned, recover};

async fn is_deleted(cluster: &Cluster, id: u64, disk: &SimDisk) -> bool {
    let (host, _partitions, _syncing) = partitioned(cluster, id, disk).await;
    sleep(2 * LONG).await;
    host.log().unwrap().group(GROUP).is_none()
}

/// The two hosts without the option grant each other pre-votes, and skip terms.
#[tokio::test(start_paused = true)]
async fn a_recovered_replica_is_elected_after_other_hosts_have_skipped_terms() {
    let mut cluster = founded(5).await;
    cluster.settle().await;
    let backups = [1, 2, 3, 4, 5].map(|id| backup_of(&cluster.servers[&id].host));
    cluster.servers.clear();
    cluster.options = Box::new(|id| HostOptions::new().require_init(id <= 3));
    for (id, backup) in (1..).zip(backups) {
        cluster.start(id, backup, How::Open).await;
    }
    assert_waits(&cluster, 4).await;

    // The operator does what the status says.
    cluster.options = planned(5).options;
    cluster.restart(4).await;
    cluster.restart(5).await;
    let disk = cluster.kill(1, CrashStyle::KeepAll);
    recover(Arc::new(disk.clone()), 1, &NewMembers::voters(1..=5).restored());
    cluster.start(1, disk, How::Open).await;
    let proposed = cluster.replica(1).within(4 * LONG).propose(Note(2, 0)).await;
    assert!(proposed.is_ok(), "{}", cluster.replica(1).status().await.unwrap());
}

/// A sole voter and a backup of it from before its registry. The group then grows to three.
async fn grown_after_old_backup() -> (Cluster, SimDisk) {
    let mut cluster = Cluster::new(1, |_| HostOptions::new().max_protocol(2));
    cluster.start(1, SimDisk::new(), How::Create(1)).await;
    cluster.settle().await;
    let backup = backup_of(&cluster.servers[&1].host);
    cluster.options = Box::new(|_| HostOptions::new());
    cluster.restart(1).await;
    grow(&mut cluster, 3).await;
    (cluster, backup)
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_beside_a_restored_voter_that_has_skipped_no_terms() {
    let (mut cluster, backup) = grown_after_old_backup().await;
    for command in 2..=9 {
        once(cluster.replica(2).clone(), command).await.unwrap();
    }
    let [_, only_copy, _] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.start(1, backup, How::Open).await;
    once(cluster.replica(1).clone(), 10).await.unwrap();
    assert!(!is_deleted(&cluster, 2, &only_copy).await);
}

struct FailingFactory;

impl Factory for FailingFactory {
    type Machine = Journal;

    fn open(&self, _: u64) -> io::Result<Journal> {
        Err(io::Error::other("the database is locked"))
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_that_has_led_after_its_removal_is_kept_if_its_start_fails() {
    let (mut cluster, backup) = grown_after_old_backup().await;
    cluster.replica(2).within(LONG).set_members([2, 3], []).await.unwrap();
    cluster.kill(1, CrashStyle::KeepAll);
    cluster.mesh.cut(&address(1));
    cluster.start(1, backup, How::Open).await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    cluster.mesh.heal();
    timeout(2 * LONG, cluster.replica(1).ended()).await.unwrap();
    assert_eq!(cluster.replica(1).failure(), Some(FailureReason::LedAfterRemoval));
    let only_copy = cluster.kill(1, CrashStyle::KeepAll);

    let (host, _syncing) =
        host_among(&cluster.mesh, 1, &only_copy, HostOptions::new(), &cluster.addresses).await;
    let _partitions = Partitions::start(&host, GROUP.., FailingFactory).await.unwrap();
    sleep(2 * LONG).await;
    assert!(host.log().unwrap().group(GROUP).is_some(), "the replica is deleted");
}

#[tokio::test(start_paused = true)]
async fn one_of_two_calls_on_one_host_founds_the_group() {
    for caller in 1..=3 {
        let mut cluster = planned(3);
        for id in 1..=3 {
            cluster.start(id, SimDisk::new(), How::Open).await;
        }
        let host = &cluster.servers[&caller].host;
        let (first, second) = tokio::join!(host.init(GROUP, 1..=3), host.init(GROUP, 1..=3));
        assert_ne!(first.unwrap(), second.unwrap(), "caller {caller}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_original_that_is_recovered_needlessly_compacts_its_log() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let [first, second, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    recover(Arc::new(first.clone()), 1, &NewMembers::voters(1..=3).restored());
    cluster.start(1, first, How::Open).await;
    cluster.start(2, second, How::Open).await;
    once(cluster.replica(2).clone(), 2).await.unwrap();
    cluster.start(3, third, How::Open).await;
    fill(cluster.replica(1), 100).await;
    sleep(LONG).await;
    fill(cluster.replica(1), 10_000).await;
    sleep(LONG).await;
    let mut firsts = Vec::new();
    for server in cluster.servers.values() {
        firsts.push(server.replica.status().await.unwrap().node.first);
    }
    assert!(firsts[0] > 100, "{firsts:?}");
}

/// The recovered member loses power before, during or after its election.
#[tokio::test(start_paused = true)]
async fn a_needless_recovery_and_a_power_failure_lose_no_command() {
    for millis in (0..2400).step_by(150) {
        let mut cluster = founded(3).await;
        cluster.settle().await;
        let [first, second, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
        recover(Arc::new(first.clone()), 1, &NewMembers::voters(1..=3).restored());
        for (id, disk) in (1..).zip([first, second, third]) {
            cluster.start(id, disk, How::Open).await;
        }
        sleep(std::time::Duration::from_millis(millis)).await;
        let first = cluster.kill(1, CrashStyle::LoseAll);
        once(cluster.replica(2).clone(), 2).await.unwrap();
        let second = cluster.kill(2, CrashStyle::LoseAll);
        cluster.restart(3).await;
        cluster.start(1, first, How::Open).await;
        sleep(LONG / 3).await;
        cluster.start(2, second, How::Open).await;
        once(cluster.replica(3).clone(), 3).await.unwrap();
        assert_eq!(cluster.replica(2).read(|journal| journal.0.clone()).await.unwrap(), [1, 2, 3]);
    }
}
