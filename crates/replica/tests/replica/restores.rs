//! Backups, copies and forced recoveries.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::{NewMembers, Survey};
use seawall_replica::admin::cluster::{self, AnsweringHost};
use seawall_replica::admin::health::{Summary, Verdict, summarize};
use seawall_replica::admin::{AdminCall, AdminClient, call_directly};
use seawall_replica::{Error, FailureReason, Host, HostOptions, Partitions, Replica, TroubleReason};
use seawall_test_support::raw_records;
use tokio::time::{sleep, timeout};

use crate::cluster::{
    Cluster, GROUP, Journal, Note, Syncing, host_among, log_options, once, start_syncing, status_says,
    status_when, status_with,
};
use crate::init::{LONG, assert_waits, founded, grow, planned};

pub fn backup_of(host: &Host) -> SimDisk {
    let backup = SimDisk::new();
    host.log().unwrap().backup_on(Arc::new(backup.clone())).unwrap();
    backup
}

pub fn recover(disk: Arc<dyn Disk>, member: u64, members: &NewMembers) {
    let survey = Survey::of(&disk, &log_options(Some(member))).unwrap();
    let recovery = survey.replica(GROUP).unwrap().recovery(members).unwrap();
    survey.apply(&[recovery], None).unwrap();
}

/// The result of `seawall cluster status`.
pub async fn summary_of(cluster: &Cluster) -> Summary {
    summary_of_hosts(cluster.hosts()).await
}

async fn summary_of_hosts(running: impl Iterator<Item = &Host>) -> Summary {
    let mut hosts = Vec::new();
    for host in running {
        let overview = call_directly(host, AdminCall::Overview { first_group: 0 }, LONG).await;
        let overview = serde_json::from_value(overview.unwrap()).unwrap();
        hosts.push(AnsweringHost { client: AdminClient::new("unused"), overview });
    }
    summarize(&cluster::Cluster::merge(hosts, Vec::new()).unwrap(), None)
}

async fn problems_of(cluster: &Cluster) -> String {
    serde_json::to_string(&summary_of(cluster).await.problems).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_a_former_only_voter_waits_until_it_is_registered() {
    let mut cluster = founded(1).await;
    let backup = backup_of(&cluster.servers[&1].host);
    grow(&mut cluster, 3).await;
    once(cluster.replica(2).clone(), 2).await.unwrap();
    cluster.journal().await;
    let disks = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));

    cluster.start(1, backup).await;
    assert_waits(&cluster, 1).await;
    cluster.restart(1).await;
    assert_waits(&cluster, 1).await;
    assert!(status_says(cluster.replica(1), "`seawall recover --restored`").await.awaits_recovery);

    cluster.start(2, disks[1].clone()).await;
    cluster.start(3, disks[2].clone()).await;
    once(cluster.replica(1).clone(), 3).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 2, 3]);
    cluster.replica(1).within(LONG).transfer_leader(1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn restored_members_elect_only_the_one_that_an_operator_has_recovered() {
    let mut cluster = founded(3).await;
    cluster.journal().await;
    let backups = [1, 2, 3].map(|id| backup_of(&cluster.servers[&id].host));
    cluster.servers.clear();
    for (id, backup) in (1..).zip(backups) {
        cluster.start(id, backup).await;
    }
    assert_waits(&cluster, 1).await;

    let disk = cluster.kill(2, CrashStyle::KeepAll);
    recover(Arc::new(disk.clone()), 2, &NewMembers::voters(1..=3).restored());
    cluster.start(2, disk).await;
    once(cluster.replica(1).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 2]);
    for id in 1..=3 {
        status_when(cluster.replica(id), |status| status.node.forgotten.is_none()).await;
    }
    cluster.kill(2, CrashStyle::KeepAll);
    once(cluster.replica(3).clone(), 3).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_restored_member_votes_although_it_is_reported_before_it_has_replayed_its_registry() {
    let mut cluster = Cluster::of_three(1).await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    cluster.settle().await;

    cluster.start(4, SimDisk::new()).await;
    assert!(!cluster.servers[&4].host.init(GROUP, 1..=3).await.unwrap());
    sleep(LONG).await;
    let [reported, recovered] = [1, 2].map(|id| backup_of(&cluster.servers[&id].host));
    cluster.servers.retain(|id, _| *id == 4);

    // Host 4 tells host 2 of host 1's former directory.
    recover(Arc::new(recovered.clone()), 2, &NewMembers::voters(1..=3).restored());
    cluster.start(2, recovered).await;
    sleep(LONG).await;
    let (host, _syncing) =
        host_among(&cluster.mesh, 1, &reported, (cluster.options)(1), &cluster.addresses).await;
    status_with(cluster.replica(2), TroubleReason::PeerLostData).await;
    let replica = host.open(GROUP, Journal::default()).await.unwrap();
    replica.within(LONG).propose(Note(2, 0)).await.unwrap();
    assert_eq!(replica.read(|journal| journal.0.clone()).await.unwrap(), [1, 2]);
}

/// The only host of a cluster, on a real directory.
struct Single {
    host: Host,
    replica: Replica<Journal>,
    syncing: Syncing,
    /// An undo is refused once the host's purge has released a segment.
    _hold: seawall::Hold,
}

impl Single {
    async fn start(dir: &Path) -> Single {
        let Cluster { mesh, addresses, options, .. } = planned(1);
        let options = options(1).transport(mesh.listen(&addresses[0].1));
        let host = options.start_in(dir, log_options(Some(1)), addresses).await.unwrap();
        let log = host.log().unwrap();
        let _hold = log.wal().hold(log.wal().first_lsn()).unwrap();
        let syncing = start_syncing(&log);
        Single { replica: host.open(GROUP, Journal::default()).await.unwrap(), host, syncing, _hold }
    }

    async fn stop(self) {
        drop(self.syncing);
        sleep(Duration::from_millis(10)).await;
        self.host.shutdown().await;
    }

    /// Runs a host on a directory, and returns whether it has served.
    async fn serves(dir: &Path) -> bool {
        let single = Single::start(dir).await;
        let has_served = single.replica.propose(Note(0, 0)).await.is_ok();
        assert_eq!(single.replica.status().await.unwrap().awaits_recovery, !has_served);
        single.stop().await;
        has_served
    }
}

fn copy_files(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy_files(&entry.path(), &target),
            false => _ = std::fs::copy(entry.path(), target).unwrap(),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_the_files_waits_and_a_recovery_is_bound_to_its_directory() {
    let parent = tempfile::tempdir().unwrap();
    let dir = |name: &str| parent.path().join(name);
    let original = Single::start(&dir("original")).await;
    assert!(original.host.init(GROUP, [1]).await.unwrap());
    original.replica.propose(Note(1, 0)).await.unwrap();
    original.stop().await;

    copy_files(&dir("original"), &dir("copy"));
    std::fs::rename(dir("original"), dir("renamed")).unwrap();
    assert!(Single::serves(&dir("renamed")).await);
    assert!(!Single::serves(&dir("copy")).await);
    assert!(!Single::serves(&dir("copy")).await);

    let disk = seawall::Options::new().disk(&dir("copy")).unwrap();
    recover(disk, 1, &NewMembers::voters([1]).restored());
    copy_files(&dir("copy"), &dir("copy of the recovered"));
    assert!(!Single::serves(&dir("copy of the recovered")).await);
    assert!(Single::serves(&dir("copy")).await);
    assert!(Single::serves(&dir("copy")).await);
}

#[tokio::test(start_paused = true)]
async fn files_that_are_put_back_serve_no_stale_read() {
    let parent = tempfile::tempdir().unwrap();
    let [dir, saved] = ["log", "saved"].map(|name| parent.path().join(name));
    let single = Single::start(&dir).await;
    assert!(single.host.init(GROUP, [1]).await.unwrap());
    single.replica.propose(Note(1, 0)).await.unwrap();
    single.stop().await;
    copy_files(&dir, &saved);

    let single = Single::start(&dir).await;
    single.replica.propose(Note(101, 0)).await.unwrap();
    assert_eq!(single.replica.read(Journal::clone).await.unwrap().0, [1, 101]);
    single.stop().await;
    std::fs::remove_dir_all(&dir).unwrap();
    copy_files(&saved, &dir);

    let single = Single::start(&dir).await;
    let read = single.replica.within(LONG).read(Journal::clone).await;
    assert_matches!(read, Err(Error::Unavailable { .. }));
    assert!(single.replica.status().await.unwrap().awaits_recovery);
    single.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_undone_recovery_leaves_the_original_directory_unless_a_host_has_run_on_it() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("log");
    let original = Single::start(&dir).await;
    assert!(original.host.init(GROUP, [1]).await.unwrap());
    original.stop().await;
    let disk = seawall::Options::new().disk(&dir).unwrap();
    for (undo_dir, has_run) in [("repair-1", false), ("repair-2", true)] {
        recover(Arc::clone(&disk), 1, &NewMembers::voters([1]).restored());
        if has_run {
            assert!(Single::serves(&dir).await);
        }
        seawall::repair::undo(&disk, &disk.open_dir(undo_dir).unwrap()).unwrap();
        assert_eq!(Single::serves(&dir).await, !has_run);
    }
}

/// Restores member 1 of three as the only voter. Returns the old directories of the others.
async fn restore_to_one_voter(cluster: &mut Cluster) -> [SimDisk; 2] {
    once(cluster.replica(1).clone(), 10).await.unwrap();
    cluster.settle().await;
    let backup = backup_of(&cluster.servers[&1].host);
    let [_, second, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    recover(Arc::new(backup.clone()), 1, &NewMembers::voters([1]));
    cluster.start(1, backup).await;
    once(cluster.replica(1).clone(), 11).await.unwrap();
    [second, third]
}

#[tokio::test(start_paused = true)]
async fn old_members_fail_after_a_restore_to_one_voter() {
    let mut cluster = Cluster::of_three(3).await;
    for (id, disk) in (2..).zip(restore_to_one_voter(&mut cluster).await) {
        cluster.start(id, disk).await;
        let ended = timeout(Duration::from_secs(10), cluster.replica(id).ended()).await.unwrap();
        assert_eq!(cluster.replica(id).failure(), Some(FailureReason::OtherHistory), "{ended}");
        cluster.restart(1).await;
    }
    once(cluster.replica(1).clone(), 12).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn old_members_that_start_together_fail_for_good_before_they_elect_a_leader() {
    let mut cluster = founded(3).await;
    let mut disks = restore_to_one_voter(&mut cluster).await;
    for _ in 0..2 {
        for (id, disk) in (2..).zip(disks) {
            cluster.start(id, disk).await;
        }
        for id in 2..=3 {
            let ended = timeout(LONG, cluster.replica(id).ended()).await.unwrap();
            assert!(ended.to_string().contains("may be the only copy"), "{ended}");
        }
        disks = [2, 3].map(|id| cluster.kill(id, CrashStyle::LoseAll));
        cluster.mesh.cut(&crate::cluster::address(1));
    }
    once(cluster.replica(1).clone(), 12).await.unwrap();
}

/// Starts a host whose `Partitions` manage `GROUP`.
pub async fn partitioned(cluster: &Cluster, id: u64, disk: &SimDisk) -> (Host, Partitions<Journal>, Syncing) {
    let (host, syncing) =
        host_among(&cluster.mesh, id, disk, (cluster.options)(id), &cluster.addresses).await;
    let partitions = Partitions::start(&host, GROUP.., |_| Journal::default()).await.unwrap();
    (host, partitions, syncing)
}

#[tokio::test(start_paused = true)]
async fn partitions_keep_a_replica_that_a_recovery_has_left_behind() {
    let mut cluster = founded(3).await;
    let [mut disk, _] = restore_to_one_voter(&mut cluster).await;
    for _ in 0..2 {
        let (host, _partitions, _syncing) = partitioned(&cluster, 2, &disk).await;
        sleep(LONG).await;
        assert_eq!(host.failure(GROUP), Some(FailureReason::OtherHistory));
        assert!(host.log().unwrap().group(GROUP).is_some());
        host.shutdown().await;
        disk = disk.kill();
    }
}

/// The recovered member rejects its vote request with a term of the new fork.
#[tokio::test(start_paused = true)]
async fn an_old_member_that_has_learned_the_new_term_is_kept_too() {
    let mut cluster = founded(3).await;
    cluster.settle().await;
    let [first, second, _] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    recover(Arc::new(first.clone()), 1, &NewMembers::voters([1]));
    let log = log_options(Some(2)).open_on(Arc::new(second.clone())).unwrap();
    let mut raised = log.group(GROUP).unwrap().hard_state();
    (raised.term, raised.vote) = (u64::from(u32::MAX) << 8, 0);
    let mut batch = log.batch();
    batch.set_hard_state(GROUP, &raised).unwrap();
    log.commit(batch).unwrap();
    drop(log);
    cluster.start(1, first).await;
    let (host, _partitions, _syncing) = partitioned(&cluster, 2, &second).await;
    sleep(LONG).await;
    assert!(host.log().unwrap().group(GROUP).is_some() && host.failure(GROUP).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_majority_returns_to_its_own_directories_one_at_a_time() {
    for pause in [0, 300, 600] {
        let mut cluster = founded(3).await;
        cluster.replica(1).transfer_leader(1).await.unwrap();
        cluster.settle().await;
        let second = cluster.kill(2, CrashStyle::KeepAll);
        cluster.start(2, SimDisk::new()).await;
        let third = cluster.kill(3, CrashStyle::KeepAll);
        sleep(Duration::from_millis(pause)).await;
        cluster.start(3, SimDisk::new()).await;
        for (id, disk) in [(2, second), (3, third)] {
            sleep(LONG).await;
            cluster.kill(id, CrashStyle::KeepAll);
            cluster.start(id, disk).await;
        }
        cluster.replica(1).within(LONG).propose(Note(2, 0)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_recovery_that_is_repeated_in_a_copy_keeps_the_intended_voters() {
    let mut cluster = founded(3).await;
    let [first, ..] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    for _ in 0..2 {
        recover(Arc::new(first.clone()), 1, &NewMembers::voters([1]).restored());
    }
    cluster.start(1, first).await;
    once(cluster.replica(1).clone(), 2).await.unwrap();
    let text = problems_of(&cluster).await;
    assert!(text.contains("only 1 of 3 intended voters"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn the_status_asks_whether_a_partition_with_one_replica_left_was_deleted() {
    let cluster = planned(3);
    let mut hosts = Vec::new();
    for id in 1..=3 {
        hosts.push(partitioned(&cluster, id, &SimDisk::new()).await);
    }
    assert!(hosts[0].0.init(GROUP, 1..=3).await.unwrap());
    for (_, partitions, _) in &hosts[..2] {
        partitions.delete(GROUP).await.unwrap();
    }
    sleep(LONG).await;
    let summary = summary_of_hosts(hosts.iter().map(|(host, ..)| host)).await;
    let text = serde_json::to_string(&summary.problems).unwrap();
    assert!(text.contains("If the partition was deleted, repeat `seawall cluster delete`"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_recovered_voter_does_not_yield_to_a_majority_of_old_members() {
    let mut cluster = Cluster::of_three(4).await;
    let old = restore_to_one_voter(&mut cluster).await;
    cluster.mesh.cut(&crate::cluster::address(1));
    for (id, disk) in (2..).zip(old) {
        cluster.start(id, disk).await;
    }
    once(cluster.replica(2).clone(), 20).await.unwrap();
    cluster.mesh.heal();
    let status = status_with(cluster.replica(1), TroubleReason::OtherHistory).await;
    assert!(status.to_string().contains("as it was before `seawall recover`"), "{status}");
    once(cluster.replica(1).clone(), 12).await.unwrap();
}

/// Host 1 has founded a group of three, and founds it again on an empty directory, with a list of
/// only itself. The hosts are still apart.
async fn with_second_leader() -> Cluster {
    let mut cluster = founded(1).await;
    grow(&mut cluster, 3).await;
    cluster.kill(1, CrashStyle::KeepAll);
    cluster.mesh.cut(&crate::cluster::address(1));
    cluster.addresses.truncate(1);
    cluster.start(1, SimDisk::new()).await;
    assert!(cluster.servers[&1].host.init(GROUP, [1]).await.unwrap());
    once(cluster.replica(1).clone(), 1).await.unwrap();
    once(cluster.replica(2).clone(), 2).await.unwrap();
    cluster
}

#[tokio::test(start_paused = true)]
async fn the_status_reports_two_groups_with_one_id_and_advises_no_deletion() {
    let mut cluster = with_second_leader().await;
    // Each restart raises the term of the second leader, until that is the highest.
    for command in 3..8 {
        cluster.restart(1).await;
        once(cluster.replica(1).clone(), command).await.unwrap();
        let summary = summary_of(&cluster).await;
        let text = serde_json::to_string(&summary).unwrap();
        assert_eq!(summary.verdict, Verdict::Degraded, "{text}");
        assert!(text.contains("two groups have this id, one on hosts [2, 3] and one on hosts [1]"), "{text}");
        assert!(!text.contains("delete"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_lists_each_of_three_groups_with_one_id() {
    let mut cluster = planned(0);
    for id in 1..=3 {
        cluster.addresses = vec![(id, crate::cluster::address(id))];
        cluster.start(id, SimDisk::new()).await;
        assert!(cluster.servers[&id].host.init(GROUP, [id]).await.unwrap());
    }
    cluster.settle().await;
    let text = problems_of(&cluster).await;
    assert!(
        text.contains("3 groups have this id") && text.contains("docs/recover/diverged-member.md"),
        "{text}"
    );
    assert!((1..=3).all(|id| text.contains(&format!("one on hosts [{id}]"))), "{text}");
}

#[tokio::test(start_paused = true)]
async fn the_status_advises_deleting_a_removed_replica_only_while_its_group_works() {
    let mut cluster = founded(1).await;
    grow(&mut cluster, 2).await;
    cluster.replica(2).within(LONG).transfer_leader(2).await.unwrap();
    cluster.replica(2).within(LONG).set_members([2], []).await.unwrap();
    timeout(LONG, cluster.replica(1).ended()).await.unwrap();
    let text = problems_of(&cluster).await;
    assert!(text.contains("host 1 still has a replica") && text.contains("delete_group"), "{text}");

    cluster.kill(2, CrashStyle::KeepAll);
    for is_emptied in [false, true] {
        if is_emptied {
            cluster.start(2, SimDisk::new()).await;
        }
        let text = problems_of(&cluster).await;
        assert!(text.contains("may be the only copy") && !text.contains("delete_group"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_advises_keeping_a_replica_that_a_recovery_has_removed() {
    let mut cluster = founded(3).await;
    let lagging = cluster.kill(1, CrashStyle::KeepAll);
    once(cluster.replica(2).clone(), 2).await.unwrap();
    let [second, _] = [2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    recover(Arc::new(lagging.clone()), 1, &NewMembers::voters([1]));
    cluster.start(1, lagging).await;
    once(cluster.replica(1).clone(), 3).await.unwrap();

    cluster.start(2, second).await;
    timeout(LONG, cluster.replica(2).ended()).await.unwrap();
    let text = problems_of(&cluster).await;
    assert!(text.contains("only copy of acknowledged commands") && !text.contains("delete_group"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn empty_hosts_keep_their_ids_after_a_restore_that_names_only_the_backup() {
    let mut cluster = founded(3).await;
    cluster.journal().await;
    let backup = backup_of(&cluster.servers[&1].host);
    cluster.servers.clear();
    recover(Arc::new(backup.clone()), 1, &NewMembers::voters(1..=3).restored());
    cluster.start(1, backup).await;
    for id in [2, 3] {
        cluster.start(id, SimDisk::new()).await;
    }
    status_says(cluster.replica(1), "run `seawall recover` without them in `--voters`").await;

    let disk = cluster.kill(1, CrashStyle::KeepAll);
    recover(Arc::new(disk.clone()), 1, &NewMembers::voters([1]).restored());
    cluster.start(1, disk).await;
    for id in [2, 3] {
        cluster.replica(1).within(LONG).add_learner(id).await.unwrap();
        cluster.replica(1).within(LONG).promote(id).await.unwrap();
    }
    once(cluster.replica(3).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_learner_beside_an_emptied_voter_advises_a_recovery_that_works() {
    let mut cluster = founded(1).await;
    cluster.addresses = planned(2).addresses;
    cluster.start(2, SimDisk::new()).await;
    cluster.servers[&1].host.set_address(2, crate::cluster::address(2));
    cluster.replica(1).within(LONG).add_learner(2).await.unwrap();
    cluster.settle().await;
    cluster.journal().await;
    let [_, learner] = [1, 2].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.start(1, SimDisk::new()).await;
    cluster.start(2, learner).await;
    status_says(cluster.replica(2), "no leader has contacted this learner").await;
    let text = problems_of(&cluster).await;
    assert!(text.contains("`seawall recover`"), "{text}");

    let disk = cluster.kill(2, CrashStyle::KeepAll);
    recover(Arc::new(disk.clone()), 2, &NewMembers::voters([2]));
    cluster.start(2, disk).await;
    once(cluster.replica(2).clone(), 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_restored_copy_of_a_cluster_never_calls_the_original() {
    let mut cluster = founded(3).await;
    cluster.addresses[1].1 = "moved".to_owned();
    cluster.restart(2).await;
    cluster.replica(1).within(LONG).set_address(2, "moved").await.unwrap();
    cluster.settle().await;
    let backups = [1, 2].map(|id| backup_of(&cluster.servers[&id].host));

    // The copy has no third host, and does not list one.
    let mut copy = planned(0);
    copy.addresses = vec![(1, "test-1".to_owned()), (2, "test-2".to_owned())];
    recover(Arc::new(backups[0].clone()), 1, &NewMembers::voters(1..=3).restored());
    for (id, backup) in (1..).zip(backups) {
        copy.start(id, backup).await;
    }
    for command in [2, 3] {
        once(copy.replica(2).clone(), command).await.unwrap();
        sleep(LONG).await;
        for id in [1, 2] {
            copy.restart(id).await;
        }
    }
    assert_eq!(copy.journal().await, [1, 2, 3]);
    assert_eq!(copy.mesh.called(), ["test-1", "test-2"]);
}

#[tokio::test(start_paused = true)]
async fn a_host_with_an_archive_purges_nothing_until_it_is_archived() {
    let cluster = planned(1);
    let disk = SimDisk::new();
    disk.subdir("archiver").unwrap();
    let (log, syncing) = crate::cluster::log(Some(1), &disk);
    while log.wal().segments().len() < 4 {
        let mut batch = seawall::Batch::new();
        batch.push(vec![1; 100_000]);
        raw_records::commit(log.wal(), &batch).unwrap();
    }
    let options = HostOptions::new().transport(cluster.mesh.listen(&cluster.addresses[0].1));
    let host = options.start(log.clone(), cluster.addresses.clone()).await.unwrap();
    let _replica = host.open(GROUP, Journal::default()).await.unwrap();
    sleep(LONG).await;
    assert_eq!(log.wal().first_lsn(), seawall::Lsn::ZERO);

    log.wal().hold_backlog(1).advance(log.wal().durable_lsn());
    sleep(LONG).await;
    assert!(log.wal().segments().len() < 4);
    drop(syncing);
}
