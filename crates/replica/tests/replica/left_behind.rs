//! Replicas of a history that their group has left: `Partitions` keeps them, and they do not harm
//! the members of another history.

use std::sync::Arc;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::NewMembers;
use seawall_replica::{FailureReason, HostOptions, TroubleReason};
use tokio::time::sleep;

use crate::cluster::{Cluster, GROUP, How, address, once, status_with};
use crate::init::{LONG, assert_waits, founded, planned};
use crate::restores::{backup_of, partitioned, recover, summary_of};

/// Starts `Partitions` on a directory twice, and asserts that it keeps the failed replica.
async fn assert_is_kept(cluster: &Cluster, id: u64, mut disk: SimDisk) {
    for _ in 0..2 {
        let (host, _partitions, _syncing) = partitioned(cluster, id, &disk).await;
        sleep(LONG).await;
        assert!(host.log().unwrap().group(GROUP).is_some(), "the replica is deleted");
        assert_eq!(host.failure(GROUP), Some(FailureReason::OtherHistory));
        host.shutdown().await;
        disk = disk.kill();
    }
}

async fn recover_alone(cluster: &mut Cluster, id: u64, disk: SimDisk) {
    recover(Arc::new(disk.clone()), id, &NewMembers::voters([id]));
    cluster.start(id, disk, How::Open).await;
    once(cluster.replica(id).clone(), 100 + id).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_whatever_the_hosts_know_of_each_other() {
    for [recovered_has_option, old_has_option] in [[true, true], [false, true], [true, false], [false, false]]
    {
        let mut cluster = founded(3).await;
        cluster.settle().await;
        let lagging = cluster.kill(1, CrashStyle::KeepAll);
        once(cluster.replica(2).clone(), 2).await.unwrap();
        let [only_copy, _] = [2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));

        cluster.options = Box::new(move |id| {
            HostOptions::new().require_init(if id == 1 { recovered_has_option } else { old_has_option })
        });
        cluster.addresses = vec![(1, address(1))];
        recover_alone(&mut cluster, 1, lagging).await;
        cluster.addresses = planned(3).addresses;
        assert_is_kept(&cluster, 2, only_copy).await;
    }
}

/// Both histories have then been recovered once.
#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_after_a_second_recovery_from_an_older_directory() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let [first, second, _] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.addresses = planned(4).addresses;
    recover_alone(&mut cluster, 1, first).await;
    cluster.start(4, SimDisk::new(), How::Open).await;
    cluster.replica(1).within(LONG).add_learner(4).await.unwrap();
    cluster.replica(1).within(LONG).promote(4).await.unwrap();
    once(cluster.replica(4).clone(), 2).await.unwrap();
    let [_, only_copy] = [1, 4].map(|id| cluster.kill(id, CrashStyle::KeepAll));

    recover_alone(&mut cluster, 2, second).await;
    assert_is_kept(&cluster, 4, only_copy).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_a_recovered_group_removes_later_is_deleted() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let [first, ..] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.addresses = planned(4).addresses;
    recover_alone(&mut cluster, 1, first).await;
    cluster.start(4, SimDisk::new(), How::Open).await;
    cluster.replica(1).within(LONG).add_learner(4).await.unwrap();
    cluster.journal().await;
    let removed = cluster.kill(4, CrashStyle::KeepAll);
    cluster.replica(1).within(LONG).remove(4).await.unwrap();
    cluster.restart(1).await;

    let (host, _partitions, _syncing) = partitioned(&cluster, 4, &removed).await;
    sleep(LONG).await;
    assert!(host.log().unwrap().group(GROUP).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_recovered_by_mistake_does_not_harm_the_others() {
    for [is_backup, do_all_restart] in [[true, false], [true, true], [false, false], [false, true]] {
        let mut cluster = founded(3).await;
        cluster.settle().await;
        let backup = backup_of(&cluster.servers[&1].host);
        let original = cluster.kill(1, CrashStyle::KeepAll);
        for command in 2..=4 {
            once(cluster.replica(2).clone(), command).await.unwrap();
        }
        let disk = if is_backup { backup } else { original };
        recover(Arc::new(disk.clone()), 1, &NewMembers::voters(1..=3).restored());
        cluster.start(1, disk, How::Open).await;
        if do_all_restart {
            // Member 2 then has no leader, and only the recovered member asks for its vote.
            let third = cluster.kill(3, CrashStyle::KeepAll);
            cluster.restart(2).await;
            sleep(LONG).await;
            cluster.start(3, third, How::Open).await;
        }
        sleep(LONG).await;

        once(cluster.replica(3).clone(), 5).await.unwrap();
        assert_eq!(cluster.replica(2).read(|journal| journal.0.clone()).await.unwrap(), [1, 2, 3, 4, 5]);
        let status = status_with(cluster.replica(1), TroubleReason::OtherHistory).await;
        assert!(status.to_string().contains("If that recovery was a mistake"), "{status}");

        cluster.kill(1, CrashStyle::KeepAll);
        cluster.start(1, SimDisk::new(), How::Open).await;
        once(cluster.replica(1).clone(), 6).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_host_without_the_option_is_named_and_not_elected() {
    let mut cluster = founded(3).await;
    cluster.journal().await;
    let backups = [1, 2].map(|id| backup_of(&cluster.servers[&id].host));
    cluster.servers.clear();
    cluster.options = Box::new(|id| HostOptions::new().require_init(id != 2));
    for (id, backup) in (1..).zip(backups) {
        cluster.start(id, backup, How::Open).await;
    }
    assert_waits(&cluster, 2).await;
    let text = serde_json::to_string(&summary_of(&cluster).await).unwrap();
    assert!(text.contains("host 2 runs without `HostOptions::require_init`"), "{text}");
    assert!(!text.contains("host 1 runs without"), "{text}");
}
