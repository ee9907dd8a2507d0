//! A second trouble beside a recovery, a disk image or a founding: a state machine that does not
//! open, a rebuilt log, or a full disk.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::NewMembers;
use seawall_replica::{Factory, HostOptions, Partitions, TroubleReason};
use tokio::time::sleep;

use crate::cluster::{Cluster, GROUP, Journal, address, host_among, log_options, once, start_syncing};
use crate::init::{LONG, founded, grow, planned};
use crate::restores::recover;

/// Fails its first calls of `open`, and counts those of `discard`.
struct Flaky {
    failures: AtomicUsize,
    os_error: i32,
    discards: Arc<AtomicUsize>,
}

const EACCES: i32 = 13;
const EMFILE: i32 = 24;

fn flaky(failures: usize, os_error: i32) -> Flaky {
    Flaky { failures: AtomicUsize::new(failures), os_error, discards: Arc::default() }
}

impl Factory for Flaky {
    type Machine = Journal;

    fn open(&self, _: u64) -> io::Result<Journal> {
        match self.failures.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)) {
            Ok(_) => Err(io::Error::from_raw_os_error(self.os_error)),
            Err(_) => Ok(Journal::default()),
        }
    }

    fn discard(&self, _: u64) -> io::Result<()> {
        self.discards.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

async fn is_deleted(cluster: &Cluster, id: u64, disk: &SimDisk, factory: Flaky) -> bool {
    let (host, _syncing) =
        host_among(&cluster.mesh, id, disk, (cluster.options)(id), &cluster.addresses).await;
    let _partitions = Partitions::start(&host, GROUP.., factory).await.unwrap();
    sleep(LONG).await;
    let is_deleted = host.log().unwrap().group(GROUP).is_none();
    host.shutdown().await;
    is_deleted
}

async fn propose(cluster: &Cluster, id: u64, commands: u64) {
    for command in 0..commands {
        once(cluster.replica(id).clone(), 100 + command).await.unwrap();
    }
}

/// Host 1 runs on an image from before member 2 was added. Returns member 2's disk.
async fn beside_image(style: CrashStyle) -> (Cluster, SimDisk) {
    let mut cluster = founded(1).await;
    cluster.settle().await;
    let image = cluster.servers[&1].disk.crash(CrashStyle::KeepAll);
    grow(&mut cluster, 3).await;
    once(cluster.replica(2).clone(), 2).await.unwrap();
    let [_, only_copy, _] = [1, 2, 3].map(|id| cluster.kill(id, style));
    cluster.start(1, image).await;
    propose(&cluster, 1, 50).await;
    (cluster, only_copy)
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_is_kept_beside_an_image_through_power_failures() {
    let (cluster, mut disk) = beside_image(CrashStyle::LoseAll).await;
    for _ in 0..2 {
        assert!(!is_deleted(&cluster, 2, &disk, flaky(0, 0)).await);
        disk = disk.crash(CrashStyle::LoseAll);
    }
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_that_does_not_start_is_kept_beside_an_image() {
    for factory in [flaky(1, EACCES), flaky(2, EMFILE)] {
        let (cluster, disk) = beside_image(CrashStyle::KeepAll).await;
        assert!(!is_deleted(&cluster, 2, &disk, factory).await);
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_of_an_only_copy_names_the_image() {
    let (mut cluster, disk) = beside_image(CrashStyle::KeepAll).await;
    cluster.start(2, disk).await;
    sleep(LONG).await;
    let status = cluster.replica(2).status().await.unwrap();
    assert!(status.trouble_reasons.contains(&TroubleReason::OtherHistory), "{status}");
    assert!(status.to_string().contains("host 1 says that this member is not in the group"), "{status}");
}

/// Member 2's log is rebuilt, so only its state machine's database has the second command.
#[tokio::test(start_paused = true)]
async fn the_state_machine_of_a_rebuilt_replica_is_kept_after_a_recovery() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let lagging = cluster.kill(1, CrashStyle::KeepAll);
    once(cluster.replica(2).clone(), 2).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    let [disk, _] = [2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    recover(Arc::new(lagging.clone()), 1, &NewMembers::voters([1]));
    cluster.start(1, lagging).await;
    propose(&cluster, 1, 1).await;

    disk.take("superblock").unwrap();
    let options = (cluster.options)(2).transport(cluster.mesh.listen(&address(2)));
    let host = options
        .start_on(Arc::new(disk.clone()), log_options(Some(2)), cluster.addresses.clone())
        .await
        .unwrap();
    let _syncing = start_syncing(&host.log().unwrap());
    assert!(disk.files().iter().any(|name| name.starts_with("corrupt-1")));
    let factory = flaky(0, 0);
    let discards = Arc::clone(&factory.discards);
    let _partitions = Partitions::start(&host, GROUP.., factory).await.unwrap();
    sleep(LONG).await;
    let is_set_aside = disk.files().iter().any(|name| name.starts_with("corrupt-1"));
    assert_eq!(discards.load(Ordering::Relaxed), 0, "discarded; old log is kept: {is_set_aside}");
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_that_does_not_start_is_kept_after_a_recovery() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let lagging = cluster.kill(1, CrashStyle::LoseAll);
    once(cluster.replica(2).clone(), 2).await.unwrap();
    let [disk, _] = [2, 3].map(|id| cluster.kill(id, CrashStyle::LoseAll));
    recover(Arc::new(lagging.clone()), 1, &NewMembers::voters([1]));
    cluster.start(1, lagging).await;
    propose(&cluster, 1, 50).await;
    assert!(!is_deleted(&cluster, 2, &disk, flaky(1, EACCES)).await);
}

/// The group takes no command after the removal, and all its hosts lose power.
#[tokio::test(start_paused = true)]
async fn a_removed_replica_is_deleted_although_its_group_is_idle() {
    let mut kept = Vec::new();
    for failures in [0, 1] {
        let options = |_| HostOptions::new().snapshot_every(5);
        let mut cluster = Cluster::new(1, options).with_three().await;
        cluster.settle().await;
        propose(&cluster, 3, 12).await;
        let removed = cluster.kill(3, CrashStyle::LoseAll);
        once(cluster.replica(1).clone(), 1).await.unwrap();
        cluster.replica(1).within(LONG).remove(3).await.unwrap();
        let disks = [1, 2].map(|id| cluster.kill(id, CrashStyle::LoseAll));
        for (id, disk) in (1..).zip(disks) {
            cluster.start(id, disk).await;
        }
        if !is_deleted(&cluster, 3, &removed, flaky(failures, EACCES)).await {
            kept.push(failures);
        }
    }
    assert_eq!(kept, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_founded_although_one_voter_cannot_store_it() {
    for (unfit, is_full) in [(1, true), (3, true), (1, false), (3, false)] {
        let cluster = planned(3);
        let mut hosts = Vec::new();
        let disks = [SimDisk::new(), SimDisk::new(), SimDisk::new()];
        for (id, disk) in (1..).zip(&disks) {
            let (host, syncing) =
                host_among(&cluster.mesh, id, disk, (cluster.options)(id), &cluster.addresses).await;
            let factory = flaky(if id == unfit && !is_full { usize::MAX } else { 0 }, EACCES);
            hosts.push((Partitions::start(&host, GROUP.., factory).await.unwrap(), host, syncing));
        }
        sleep(Duration::from_secs(2)).await;
        if is_full {
            disks[unfit as usize - 1].set_space(Some(0));
        }
        let (partitions, ..) = &hosts[1];
        assert!(partitions.init_new(GROUP, 1..=3).await.unwrap(), "{unfit}, {is_full}");
        once(partitions.get(GROUP).unwrap(), 1).await.unwrap();
    }
}
