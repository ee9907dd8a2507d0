//! Replicas of a history that their group has left: `Partitions` keeps them, and they do not harm
//! the members of another history.

use std::assert_matches;
use std::sync::Arc;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::NewMembers;
use seawall_replica::{Error, FailureReason, TroubleReason};
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, GROUP, Note, address, once, status_with};
use crate::init::{LONG, assert_waits, founded, grow, planned};
use crate::restores::{backup_of, partitioned, recover};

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
    cluster.start(id, disk).await;
    once(cluster.replica(id).clone(), 100 + id).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_whatever_the_hosts_know_of_each_other() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let lagging = cluster.kill(1, CrashStyle::KeepAll);
    once(cluster.replica(2).clone(), 2).await.unwrap();
    let [only_copy, _] = [2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));

    cluster.addresses = vec![(1, address(1))];
    recover_alone(&mut cluster, 1, lagging).await;
    cluster.addresses = planned(3).addresses;
    assert_is_kept(&cluster, 2, only_copy).await;
}

/// Both histories have then been recovered once.
#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_after_a_second_recovery_from_an_older_directory() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let [first, second, _] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.addresses = planned(4).addresses;
    recover_alone(&mut cluster, 1, first).await;
    cluster.start(4, SimDisk::new()).await;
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
    cluster.start(4, SimDisk::new()).await;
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
        cluster.start(1, disk).await;
        if do_all_restart {
            // Member 2 then has no leader, and only the recovered member asks for its vote.
            let third = cluster.kill(3, CrashStyle::KeepAll);
            cluster.restart(2).await;
            sleep(LONG).await;
            cluster.start(3, third).await;
        }
        sleep(LONG).await;

        once(cluster.replica(3).clone(), 5).await.unwrap();
        assert_eq!(cluster.replica(2).read(|journal| journal.0.clone()).await.unwrap(), [1, 2, 3, 4, 5]);
        let status = status_with(cluster.replica(1), TroubleReason::OtherHistory).await;
        assert!(status.to_string().contains("If that recovery was a mistake"), "{status}");

        cluster.kill(1, CrashStyle::KeepAll);
        cluster.start(1, SimDisk::new()).await;
        once(cluster.replica(1).clone(), 6).await.unwrap();
    }
}

/// Member 3 has acknowledged the second command, and has not heard that it is committed.
#[tokio::test(start_paused = true)]
async fn a_lagging_voter_does_not_elect_a_member_that_is_recovered_by_mistake() {
    for recoveries in 1..=2 {
        let mut cluster = founded(3).await;
        cluster.replica(2).within(LONG).transfer_leader(2).await.unwrap();
        cluster.settle().await;
        let original = cluster.kill(1, CrashStyle::KeepAll);
        once(cluster.replica(2).clone(), 2).await.unwrap();
        let [second, third] = [2, 3].map(|id| cluster.kill(id, CrashStyle::LoseAll));
        for _ in 0..recoveries {
            recover(Arc::new(original.clone()), 1, &NewMembers::voters(1..=3).restored());
        }
        cluster.start(1, original).await;
        cluster.start(3, third).await;
        assert_waits(&cluster, 1).await;

        cluster.start(2, second).await;
        once(cluster.replica(3).clone(), 3).await.unwrap();
        assert_eq!(cluster.replica(2).read(|journal| journal.0.clone()).await.unwrap(), [1, 2, 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_original_that_is_recovered_needlessly_is_elected_if_it_lacks_nothing() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let [first, second, _] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    for _ in 0..2 {
        recover(Arc::new(first.clone()), 1, &NewMembers::voters(1..=3).restored());
    }
    cluster.start(1, first).await;
    cluster.start(2, second).await;
    once(cluster.replica(2).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 2]);
}

/// Restores members 1 and 2 from new backups, of which the first is recovered.
async fn restore_two(cluster: &mut Cluster) -> [SimDisk; 2] {
    cluster.settle().await;
    let backups = [1, 2].map(|id| backup_of(&cluster.servers[&id].host));
    recover(Arc::new(backups[0].clone()), 1, &NewMembers::voters(1..=3).restored());
    cluster.servers.retain(|id, _| *id == 3);
    backups
}

#[tokio::test(start_paused = true)]
async fn an_original_that_starts_first_does_not_keep_a_restored_majority_from_electing() {
    let mut cluster = founded(3).await;
    let [first, second] = restore_two(&mut cluster).await;
    cluster.restart(3).await;
    cluster.start(2, second).await;
    sleep(LONG).await;
    cluster.start(1, first).await;
    cluster.replica(2).within(LONG).propose(Note(2, 0)).await.unwrap();
}

/// Starts `Partitions` on a directory, and returns whether they delete its replica.
async fn is_deleted(cluster: &Cluster, id: u64, disk: &SimDisk) -> bool {
    let (host, _partitions, _syncing) = partitioned(cluster, id, disk).await;
    sleep(2 * LONG).await;
    host.log().unwrap().group(GROUP).is_none()
}

/// The image is of a running host, so no peer has met a later start of its member.
#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_beside_an_image_from_before_its_member_was_added() {
    for commands_on_image in [0, 50] {
        let mut cluster = founded(1).await;
        cluster.settle().await;
        let image = cluster.servers[&1].disk.crash(CrashStyle::KeepAll);
        grow(&mut cluster, 3).await;
        once(cluster.replica(2).clone(), 2).await.unwrap();
        let [_, only_copy, _] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));

        cluster.start(1, image).await;
        for command in 0..commands_on_image {
            once(cluster.replica(1).clone(), 100 + command).await.unwrap();
        }
        assert!(!is_deleted(&cluster, 2, &only_copy).await, "{commands_on_image}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_beside_a_group_that_was_founded_again() {
    let mut cluster = founded(3).await;
    cluster.journal().await;
    let [_, only_copy, _] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.found(1).await;
    once(cluster.replica(1).clone(), 2).await.unwrap();
    assert!(!is_deleted(&cluster, 2, &only_copy).await);
}

/// The replica first runs outside `Partitions`.
#[tokio::test(start_paused = true)]
async fn a_recorded_removal_deletes_a_replica_only_with_proof() {
    for is_left_behind in [false, true] {
        let mut cluster = Cluster::of_three(1).await;
        once(cluster.replica(2).clone(), 1).await.unwrap();
        cluster.settle().await;
        let second = cluster.kill(2, CrashStyle::KeepAll);
        if is_left_behind {
            let [first, _] = [1, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
            recover_alone(&mut cluster, 1, first).await;
        } else {
            once(cluster.replica(1).clone(), 2).await.unwrap();
            cluster.replica(1).within(LONG).remove(2).await.unwrap();
        }
        cluster.start(2, second).await;
        let ended = timeout(LONG, cluster.replica(2).ended()).await.unwrap();
        match is_left_behind {
            true => assert_eq!(cluster.replica(2).failure(), Some(FailureReason::OtherHistory), "{ended}"),
            false => assert_matches!(ended, Error::Removed { .. }),
        }
        sleep(LONG).await;
        let second = cluster.kill(2, CrashStyle::KeepAll);
        assert_eq!(is_deleted(&cluster, 2, &second).await, !is_left_behind);
    }
}
