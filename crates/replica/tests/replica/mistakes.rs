//! The table of operators' mistakes in `docs/reference/identity.md`.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::io::{Access, Disk as _};
use seawall::raft::lost_quorum::NewMembers;
use seawall_replica::{Error, FailureReason, HostOptions, TroubleReason};
use tokio::time::{sleep, timeout};

use crate::cluster::{
    self, Cluster, GROUP, Journal, Note, address, fill, found, found_on, once, others, status_says,
    status_when, status_with,
};
use crate::init::assert_waits;
use crate::restores::recover;

const SOON: Duration = Duration::from_secs(20);

/// Takes a backup of a member, which restarts for that.
async fn backup(cluster: &mut Cluster, id: u64) -> SimDisk {
    let backup = SimDisk::new();
    let disk = cluster.kill(id, CrashStyle::KeepAll);
    cluster::log(Some(id), &disk).0.backup_on(Arc::new(backup.clone())).unwrap();
    cluster.start(id, disk.crash(CrashStyle::KeepAll)).await;
    backup
}

async fn assert_is_stranded(cluster: &Cluster, id: u64) {
    let why = timeout(SOON, cluster.replica(id).ended()).await.expect("the replica continues");
    assert_eq!(cluster.replica(id).failure(), Some(FailureReason::OtherHistory), "{why}");
}

/// Only members 1 and 3 have command 2. Member 1 dies, and 3 returns on `older`, which lacks it.
async fn assert_older_disk_does_not_count(mut cluster: Cluster, older: SimDisk) {
    cluster.replica(1).within(SOON).transfer_leader(1).await.unwrap();
    let of_second = cluster.kill(2, CrashStyle::LoseAll);
    once(cluster.replica(1).clone(), 2).await.unwrap();
    let of_first = cluster.kill(1, CrashStyle::LoseAll);
    cluster.kill(3, CrashStyle::LoseAll);
    cluster.start(3, older).await;
    cluster.start(2, of_second).await;
    let read = cluster.replica(3).within(SOON).read(Journal::clone).await;
    assert!(read.is_err(), "{read:?}");

    cluster.start(1, of_first).await;
    cluster.settle().await;
    assert_eq!(cluster.journal().await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_disk_that_was_missing_once_does_not_count_on_its_return() {
    let mut cluster = Cluster::of_three(1).await;
    cluster.settle().await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    let mut unmounted = Vec::new();
    for _ in ["replaced", "missing"] {
        unmounted.push(cluster.kill(3, CrashStyle::KeepAll));
        cluster.start(3, SimDisk::new()).await;
        // The elections keep the group from being idle, which another test covers.
        for leader in [2, 1] {
            cluster.replica(1).within(SOON).transfer_leader(leader).await.unwrap();
        }
        cluster.settle().await;
    }
    assert_older_disk_does_not_count(cluster, unmounted.pop().unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn an_image_with_its_identity_file_does_not_count() {
    let mut cluster = Cluster::of_three(2).await;
    cluster.settle().await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    let image = cluster.servers[&3].disk.crash(CrashStyle::KeepAll);
    cluster.restart(3).await;
    cluster.settle().await;
    sleep(Duration::from_secs(5)).await;
    assert_older_disk_does_not_count(cluster, image).await;
}

#[tokio::test(start_paused = true)]
async fn the_learner_of_a_restored_only_voter_fails_instead_of_diverging() {
    let mut cluster = Cluster::new(3, |_| HostOptions::new());
    cluster.found(1).await;
    cluster.start(2, SimDisk::new()).await;
    cluster.replica(1).add_learner(2).await.unwrap();
    cluster.settle().await;
    let backup = backup(&mut cluster, 1).await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    assert_eq!(cluster.journal().await, [1]);
    cluster.kill(1, CrashStyle::LoseAll);
    recover(Arc::new(backup.clone()), 1, &NewMembers::voters([1]).restored());
    cluster.start(1, backup).await;
    once(cluster.replica(1).clone(), 2).await.unwrap();
    assert_is_stranded(&cluster, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_late_backup_joins_a_restored_majority_only_if_it_is_not_newer() {
    for is_newer in [false, true] {
        let mut cluster = Cluster::of_three(4).await;
        cluster.settle().await;
        let mut late = backup(&mut cluster, 3).await;
        once(cluster.replica(1).clone(), 1).await.unwrap();
        cluster.journal().await;
        let majority = [backup(&mut cluster, 1).await, backup(&mut cluster, 2).await];
        once(cluster.replica(1).clone(), 2).await.unwrap();
        if is_newer {
            cluster.journal().await;
            late = backup(&mut cluster, 3).await;
        }
        cluster.servers.clear();
        recover(Arc::new(majority[0].clone()), 1, &NewMembers::voters(1..=3).restored());
        for (id, disk) in (1..).zip(majority) {
            cluster.start(id, disk).await;
        }
        once(cluster.replica(1).clone(), 3).await.unwrap();
        assert!(cluster.replica(1).status().await.unwrap().node.term > u64::from(u32::MAX));
        cluster.start(3, late).await;
        match is_newer {
            true => assert_is_stranded(&cluster, 3).await,
            false => assert_eq!(cluster.journal().await, [1, 3]),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_members_return_after_a_run_on_empty_directories() {
    let mut cluster = Cluster::of_three(5).await;
    cluster.settle().await;
    let disks = [2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    let mut empty = Vec::new();
    for id in [2, 3] {
        let (host, syncing) = cluster::host(&cluster.mesh, id, &SimDisk::new()).await;
        host.open(GROUP, Journal::default()).await.unwrap();
        empty.push((host, syncing));
    }
    sleep(Duration::from_secs(3)).await;
    drop(empty);
    for (id, disk) in (2..).zip(disks) {
        cluster.start(id, disk).await;
    }
    once(cluster.replica(2).clone(), 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_is_deleted_everywhere_and_created_again() {
    let mut cluster = Cluster::of_three(6).await;
    (1..=3).for_each(|id| cluster.mesh.set_latency(&address(id), Duration::from_millis(40)));
    for command in 0..5 {
        cluster.settle().await;
        for server in cluster.servers.values() {
            server.host.delete_group(GROUP).await.unwrap();
        }
        sleep(Duration::from_secs(command)).await;
        cluster.found_again(1..=3).await;
        once(cluster.replica(1).clone(), command).await.unwrap();
        assert_eq!(cluster.journal().await, [command]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_moves_away_from_a_host_and_back() {
    let mut cluster = Cluster::of_three(7).await;
    cluster.start(4, SimDisk::new()).await;
    let admin = cluster.replica(1).within(SOON);
    for (from, to) in [(3, 4), (4, 3), (3, 4)] {
        admin.add_learner(to).await.unwrap();
        admin.promote(to).await.unwrap();
        admin.remove(from).await.unwrap();
        let left = cluster.servers.get_mut(&from).unwrap();
        left.host.delete_group(GROUP).await.unwrap();
        left.replica = left.host.open(GROUP, Journal::default()).await.unwrap();
        admin.transfer_leader(to).await.unwrap();
        assert!(timeout(SOON, cluster.replica(to).ended()).await.is_err(), "member {to} has ended");
    }
}

#[tokio::test(start_paused = true)]
async fn a_clone_that_has_run_briefly_does_not_lock_the_member_out() {
    let mut cluster = Cluster::of_three(8).await;
    cluster.settle().await;
    let mut clone = cluster.neighbour(|_| HostOptions::new());
    clone.addresses[0].1 = address(1);
    clone.addresses[2].1 = address(3);
    clone.start(2, cluster.servers[&2].disk.crash(CrashStyle::KeepAll)).await;
    sleep(Duration::from_secs(3)).await;
    drop(clone);
    // Only a new connection can be refused.
    cluster.mesh.disconnect_all();
    cluster.kill(3, CrashStyle::LoseAll);
    once(cluster.replica(2).clone(), 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_fills_a_new_disk_and_survives_its_leader() {
    let mut cluster = Cluster::of_three(9).await;
    let leader = cluster.settle().await;
    let (replaced, _) = others(leader);
    once(cluster.replica(leader).clone(), 1).await.unwrap();
    status_when(cluster.replica(leader), |status| status.is_quiescent).await;
    cluster.kill(replaced, CrashStyle::LoseAll);
    cluster.start(replaced, SimDisk::new()).await;
    sleep(Duration::from_secs(5)).await;
    cluster.kill(leader, CrashStyle::LoseAll);
    once(cluster.replica(replaced).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_member_learns_of_its_removal_after_a_compaction() {
    let mut cluster = Cluster::of_three(10).await;
    cluster.settle().await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    cluster.replica(1).within(SOON).remove(3).await.unwrap();
    fill(cluster.replica(1), 0).await;
    cluster.restart(1).await;
    cluster.restart(2).await;
    cluster.start(3, disk).await;
    let why = timeout(SOON, cluster.replica(3).ended()).await;
    assert_matches!(why, Ok(Error::Removed { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_removal_does_not_count_on_a_member_that_is_still_catching_up() {
    let mut cluster = Cluster::of_three(11).await;
    cluster.settle().await;
    cluster.replica(1).within(SOON).transfer_leader(1).await.unwrap();
    fill(cluster.replica(1), 0).await;
    cluster.journal().await;
    cluster.kill(3, CrashStyle::LoseAll);
    cluster.mesh.throttle(20_000);
    cluster.start(3, SimDisk::new()).await;
    sleep(Duration::from_secs(2)).await;
    let refusal = cluster.replica(1).remove(2).await.unwrap_err();
    assert!(refusal.to_string().contains("[3] have not caught up"), "{refusal}");
    assert_eq!(cluster.replica(1).status().await.unwrap().members.len(), 3);
    once(cluster.replica(1).clone(), u64::from(u32::MAX)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_backup_from_before_a_disk_replacement_catches_up() {
    let mut cluster = Cluster::of_three(12).await;
    cluster.settle().await;
    let old = backup(&mut cluster, 3).await;
    for (command, disk) in (0..).zip([SimDisk::new(), old]) {
        cluster.kill(3, CrashStyle::LoseAll);
        cluster.start(3, disk).await;
        once(cluster.replica(3).clone(), command).await.unwrap();
    }
    assert_eq!(cluster.journal().await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn two_restored_members_of_five_rejoin_although_they_meet_each_other_first() {
    let mut cluster = Cluster::new(14, |_| HostOptions::new());
    cluster.found(5).await;
    cluster.settle().await;
    let backups = [backup(&mut cluster, 1).await, backup(&mut cluster, 2).await];
    (3..=5).for_each(|id| cluster.mesh.cut(&address(id)));
    for (id, disk) in (1..).zip(backups) {
        cluster.kill(id, CrashStyle::LoseAll);
        cluster.start(id, disk).await;
    }
    sleep(SOON).await;
    cluster.mesh.heal();
    once(cluster.replica(1).clone(), 1).await.unwrap();
    assert_eq!(cluster.journal().await, [1]);
}

/// Three voters that have grown from one, whose disk is then gone, and a backup from when it was
/// alone.
async fn without_the_first_founder() -> (Cluster, SimDisk) {
    let mut cluster = Cluster::new(15, |_| HostOptions::new());
    cluster.found(1).await;
    sleep(SOON).await;
    let backup = backup(&mut cluster, 1).await;

    for id in [2, 3] {
        cluster.start(id, SimDisk::new()).await;
        cluster.replica(1).within(SOON).add_learner(id).await.unwrap();
        cluster.replica(1).within(SOON).promote(id).await.unwrap();
    }
    cluster.settle().await;
    cluster.kill(1, CrashStyle::LoseAll);
    once(cluster.replica(2).clone(), 1).await.unwrap();
    (cluster, backup)
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_returns_as_the_only_voter_joins_its_grown_group() {
    for is_restored in [false, true] {
        let (mut cluster, backup) = without_the_first_founder().await;
        cluster.start(1, if is_restored { backup } else { SimDisk::new() }).await;
        once(cluster.replica(1).clone(), 2).await.unwrap();
        assert_eq!(cluster.journal().await, [1, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn such_a_founder_waits_for_the_election_of_its_group() {
    let (mut cluster, backup) = without_the_first_founder().await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    sleep(SOON).await;
    cluster.start(1, backup).await;
    let answer = cluster.replica(1).within(Duration::from_secs(5)).propose(Note(2, 0)).await;
    assert!(answer.is_err(), "the founder leads alone");
    cluster.start(3, disk).await;
    once(cluster.replica(1).clone(), 3).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 3]);
}

#[tokio::test(start_paused = true)]
async fn such_a_founder_that_was_removed_since_its_backup_does_not_lead() {
    let (mut cluster, backup) = without_the_first_founder().await;
    cluster.replica(2).within(SOON).remove(1).await.unwrap();
    cluster.start(1, backup).await;
    let answer = cluster.replica(1).propose(Note(2, 0)).await;
    assert_matches!(answer, Err(Error::Removed { .. }));
    sleep(SOON).await;
    let disk = cluster.kill(1, CrashStyle::LoseAll);
    cluster.start(1, disk).await;
    assert!(cluster.replica(1).propose(Note(3, 0)).await.is_err());
    cluster.kill(1, CrashStyle::LoseAll);
    assert_eq!(cluster.journal().await, [1]);
}

#[tokio::test(start_paused = true)]
async fn such_a_founder_that_is_cut_off_waits_until_it_meets_the_group() {
    for is_restored in [false, true] {
        let (mut cluster, backup) = without_the_first_founder().await;
        cluster.mesh.cut(&address(1));
        cluster.start(1, if is_restored { backup } else { SimDisk::new() }).await;
        assert_waits(&cluster, 1).await;
        cluster.mesh.heal();
        once(cluster.replica(1).clone(), 3).await.unwrap();
        assert_eq!(cluster.journal().await, [1, 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_founder_that_meets_its_group_late_never_leads() {
    for is_restored in [false, true] {
        let (mut cluster, backup) = without_the_first_founder().await;
        cluster.replica(2).within(SOON).remove(1).await.unwrap();
        cluster.mesh.cut(&address(1));
        cluster.start(1, if is_restored { backup } else { SimDisk::new() }).await;
        assert_waits(&cluster, 1).await;
        cluster.mesh.heal();
        // An empty replica does not know that it has been a member, and waits to be added.
        if is_restored {
            let why = timeout(3 * SOON, cluster.replica(1).ended()).await;
            assert_matches!(why, Ok(Error::Removed { .. }));
        } else {
            assert_waits(&cluster, 1).await;
        }
        for id in [2, 3] {
            once(cluster.replica(id).clone(), 10 + id).await.unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        cluster.restart(1).await;
        assert!(cluster.replica(1).propose(Note(3, 0)).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn an_emptied_founder_that_was_removed_does_not_lead() {
    let (mut cluster, _) = without_the_first_founder().await;
    cluster.replica(2).within(SOON).remove(1).await.unwrap();
    cluster.start(1, SimDisk::new()).await;
    assert_waits(&cluster, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_leader_is_not_ended_by_a_restored_founder() {
    for restarts in [0, 1] {
        let (mut cluster, backup) = without_the_first_founder().await;
        cluster.replica(2).within(SOON).remove(1).await.unwrap();
        cluster.mesh.cut(&address(3));
        sleep(SOON).await;
        cluster.start(1, backup).await;
        assert_waits(&cluster, 1).await;
        for _ in 0..restarts {
            sleep(Duration::from_secs(1)).await;
            cluster.restart(1).await;
        }
        let ended = timeout(3 * SOON, cluster.replica(2).ended()).await;
        assert!(ended.is_err(), "{ended:?}");
        cluster.mesh.heal();
        once(cluster.replica(2).clone(), 3).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_only_voter_tells_a_member_that_it_has_removed() {
    let mut cluster = Cluster::new(30, |_| HostOptions::new());
    cluster.found(1).await;
    cluster.settle().await;
    let backup = backup(&mut cluster, 1).await;
    cluster.kill(1, CrashStyle::LoseAll);
    recover(Arc::new(backup.clone()), 1, &NewMembers::voters([1]).restored());
    cluster.start(1, backup).await;
    cluster.start(2, SimDisk::new()).await;
    cluster.replica(1).within(SOON).add_learner(2).await.unwrap();
    cluster.settle().await;
    let disk = cluster.kill(2, CrashStyle::KeepAll);
    cluster.replica(1).within(SOON).remove(2).await.unwrap();
    cluster.restart(1).await;
    cluster.start(2, disk).await;
    let why = timeout(SOON, cluster.replica(2).ended()).await;
    assert_matches!(why, Ok(Error::Removed { .. }));
}

#[tokio::test(start_paused = true)]
async fn hosts_may_each_have_a_group_of_their_own_under_one_id() {
    let mut cluster = Cluster::of_three(27).await;
    cluster.settle().await;
    let other = found(&cluster.servers[&2].host, GROUP + 1, [2], Journal::default()).await;
    once(other, 1).await.unwrap();
    cluster.kill(1, CrashStyle::LoseAll);
    cluster.start(1, SimDisk::new()).await;
    let own = found(&cluster.servers[&1].host, GROUP + 1, [1], Journal::default()).await;
    once(own.clone(), 1).await.unwrap();
    assert!(timeout(SOON, own.ended()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_member_follows_an_idle_leader_that_was_added_while_it_was_down() {
    for (lists_leader, idle) in [(true, 0), (true, 30), (false, 0), (false, 30)] {
        let mut cluster = Cluster::new(28, |_| HostOptions::new());
        let all = cluster.addresses.clone();
        cluster.addresses.truncate(3);
        cluster = cluster.with_three().await;
        cluster.settle().await;
        let disk = cluster.kill(3, CrashStyle::KeepAll);
        cluster.addresses = all;
        cluster.start(4, SimDisk::new()).await;
        cluster.servers[&1].host.set_address(4, address(4));
        let admin = cluster.replica(1).within(SOON);
        admin.set_members([1, 2, 3, 4], []).await.unwrap();
        admin.transfer_leader(4).await.unwrap();
        sleep(Duration::from_secs(idle)).await;
        cluster.addresses.truncate(if lists_leader { 4 } else { 3 });
        cluster.start(3, disk).await;
        let served = cluster.replica(3).within(SOON).propose(Note(1, 0)).await;
        assert!(served.is_ok(), "{lists_leader}, {idle}: {}", cluster.replica(3).status().await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_has_just_lost_its_data_is_promoted_only_when_it_has_it_again() {
    let mut cluster = Cluster::of_three(17).await;
    cluster.start(4, SimDisk::new()).await;
    let admin = cluster.replica(2).within(SOON);
    admin.add_learner(4).await.unwrap();
    once(cluster.replica(4).clone(), 1).await.unwrap();
    cluster.kill(4, CrashStyle::LoseAll);
    sleep(Duration::from_secs(3)).await;
    cluster.start(4, SimDisk::new()).await;
    admin.promote(4).await.unwrap();
    cluster.kill(1, CrashStyle::LoseAll);
    once(admin, 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_that_missed_the_deletion_of_its_group_is_told_what_to_do() {
    let mut cluster = Cluster::of_three(16).await;
    cluster.settle().await;
    let absent = cluster.kill(3, CrashStyle::KeepAll);
    for server in cluster.servers.values() {
        server.host.delete_group(GROUP).await.unwrap();
    }
    cluster.found_again(1..=3).await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    cluster.start(3, absent).await;
    for id in [cluster.leader().await, 3] {
        status_says(cluster.replica(id), "reset the replicas of the earlier one").await;
    }
    let late = cluster.servers.get_mut(&3).unwrap();
    late.host.delete_group(GROUP).await.unwrap();
    late.replica = late.host.open(GROUP, Journal::default()).await.unwrap();
    assert_eq!(cluster.journal().await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_member_learns_of_its_removal_although_all_its_peers_have_left() {
    let mut cluster = Cluster::of_three(18).await;
    cluster.settle().await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    cluster.replica(1).within(SOON).remove(3).await.unwrap();
    for (from, to) in [(2, 5), (1, 4)] {
        cluster.start(to, SimDisk::new()).await;
        cluster.replica(1).within(SOON).add_learner(to).await.unwrap();
        cluster.replica(1).within(SOON).promote(to).await.unwrap();
        cluster.replica(5).within(SOON).remove(from).await.unwrap();
        cluster.servers[&from].host.delete_group(GROUP).await.unwrap();
    }
    cluster.start(3, disk).await;
    let why = timeout(SOON, cluster.replica(3).ended()).await;
    assert_matches!(why, Ok(Error::Removed { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_group_stores_the_addresses_that_all_its_hosts_have_moved_to() {
    let mut cluster = Cluster::of_three(19).await;
    cluster.settle().await;
    let moved: Vec<_> = (1..=3).map(|id| (id, format!("elsewhere-{id}"))).collect();
    for lists_all in [true, false] {
        for (id, disk) in [1, 2, 3].map(|id| (id, cluster.kill(id, CrashStyle::KeepAll))) {
            cluster.addresses =
                moved.iter().filter(|(member, _)| lists_all || *member == id).cloned().collect();
            cluster.start(id, disk).await;
        }
        sleep(SOON).await;
        once(cluster.replica(1).clone(), u64::from(lists_all)).await.unwrap();
        cluster.journal().await;
    }
}

/// In the end, every host remembers the two others with directories that they no longer use.
#[tokio::test(start_paused = true)]
async fn hosts_recognize_each_other_after_each_has_run_without_its_volume() {
    let mut cluster = Cluster::of_three(20).await;
    cluster.settle().await;
    let mut volumes = Vec::new();
    for (id, volume) in [1, 2, 3].map(|id| (id, cluster.kill(id, CrashStyle::KeepAll))) {
        cluster.start(id, volume).await;
        let (second, third) = others(id);
        let _empty = [
            cluster::host(&cluster.mesh, second, &SimDisk::new()).await,
            cluster::host(&cluster.mesh, third, &SimDisk::new()).await,
        ];
        sleep(Duration::from_secs(3)).await;
        volumes.push(cluster.kill(id, CrashStyle::KeepAll));
    }
    for (id, volume) in (1..).zip(volumes) {
        cluster.start(id, volume).await;
    }
    once(cluster.replica(1).clone(), 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_missed_the_move_of_its_next_leader_catches_up() {
    let mut cluster = Cluster::of_three(21).await;
    let leader = cluster.settle().await;
    let (moved, away) = others(leader);
    cluster.mesh.cut(&address(away));
    cluster.addresses[moved as usize - 1].1 = "elsewhere".to_owned();
    cluster.restart(moved).await;
    let admin = cluster.replica(leader).within(SOON);
    admin.set_address(moved, "elsewhere").await.unwrap();
    admin.transfer_leader(moved).await.unwrap();
    once(admin, 1).await.unwrap();
    sleep(SOON).await;
    cluster.mesh.heal();
    assert_eq!(cluster.journal().await, [1]);
}

#[tokio::test(start_paused = true)]
async fn frames_of_a_deleted_group_do_not_reach_a_member_that_never_ran_it() {
    let mut cluster = Cluster::new(22, |_| HostOptions::new());
    cluster.found_without(3).await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    // Member 1 is deleted first, and hands over to member 2, which asks member 3 for its vote.
    cluster.replica(1).within(SOON).transfer_leader(1).await.unwrap();
    // The frames of both wait for a connection to host 3.
    cluster.mesh.set_connect_time(Duration::from_secs(5));
    sleep(Duration::from_secs(2)).await;
    for server in cluster.servers.values() {
        server.host.delete_group(GROUP).await.unwrap();
    }
    let (host, _syncing) = cluster::host(&cluster.mesh, 3, &SimDisk::new()).await;
    let later = host.open(GROUP, Journal::default()).await.unwrap();
    sleep(SOON).await;
    let status = later.status().await.unwrap();
    assert_eq!((status.node.term, status.node.last), (0, 0), "{status}");
}

#[tokio::test(start_paused = true)]
async fn an_image_is_accepted_by_a_peer_that_was_connected_before_the_rollback_was_noticed() {
    let mut cluster = Cluster::of_three(23).await;
    cluster.settle().await;
    // An election after the image would commit an entry that only member 1 keeps.
    cluster.replica(1).within(SOON).transfer_leader(1).await.unwrap();
    cluster.settle().await;
    let image = cluster.servers[&3].disk.crash(CrashStyle::KeepAll);
    let of_second = cluster.kill(2, CrashStyle::KeepAll);
    cluster.restart(3).await;
    cluster.settle().await;
    let of_first = cluster.kill(1, CrashStyle::KeepAll);
    cluster.kill(3, CrashStyle::KeepAll);
    cluster.start(3, image).await;
    cluster.start(2, of_second).await;
    cluster.replica(2).within(SOON).transfer_leader(2).await.unwrap();

    cluster.start(1, of_first).await;
    status_with(cluster.replica(3), TroubleReason::LostData).await;
    sleep(SOON).await;
    cluster.mesh.disconnect_from(&address(3));
    let served = cluster.replica(3).within(SOON).propose(Note(1, 0)).await;
    assert!(served.is_ok(), "{}", cluster.replica(3).status().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_late_frame_of_a_young_deleted_group_does_not_stop_its_successor() {
    let mut cluster = Cluster::new(24, |_| HostOptions::new());
    cluster.mesh.set_latency(&address(1), Duration::from_millis(300));
    cluster.found(2).await;
    for server in cluster.servers.values() {
        server.host.delete_group(GROUP).await.unwrap();
    }
    cluster.found_again(1..=2).await;
    let served = cluster.replica(1).within(SOON).propose(Note(1, 0)).await;
    assert!(served.is_ok(), "{}", cluster.replica(1).status().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_joined_during_its_deletion_is_either_stopped_or_whole() {
    let mut cluster = Cluster::of_three(25).await;
    for yields in 0..40 {
        cluster.settle().await;
        let host = cluster.servers[&3].host.clone();
        host.stop_group(GROUP).await;
        let joining = async {
            for _ in 0..yields {
                tokio::task::yield_now().await;
            }
            host.open(GROUP, Journal::default()).await
        };
        let (deleted, joined) = tokio::join!(host.delete_group(GROUP), joining);
        deleted.unwrap();
        let mut replica = joined.unwrap();
        if let Err(e) = replica.within(SOON).read(|_| ()).await {
            assert_matches!(e, Error::Stopped { .. });
            replica = host.open(GROUP, Journal::default()).await.unwrap();
        }
        cluster.servers.get_mut(&3).unwrap().replica = replica;
    }
}

#[tokio::test(start_paused = true)]
async fn an_image_founds_a_group_whose_predecessor_it_had_deleted() {
    let mut cluster = Cluster::of_three(31).await;
    cluster.settle().await;
    found_on(cluster.hosts(), GROUP + 1, 1..=3, |_| Journal::default()).await;
    sleep(Duration::from_secs(5)).await;
    for server in cluster.servers.values() {
        server.host.delete_group(GROUP + 1).await.unwrap();
    }
    let image = cluster.servers[&3].disk.crash(CrashStyle::KeepAll);
    cluster.restart(3).await;
    cluster.settle().await;
    sleep(Duration::from_secs(5)).await;
    cluster.kill(3, CrashStyle::KeepAll);
    cluster.start(3, image).await;
    status_with(cluster.replica(3), TroubleReason::LostData).await;

    let founders = found_on(cluster.hosts(), GROUP + 1, 1..=3, |_| Journal::default()).await;
    once(founders[2].within(SOON), 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_host_without_its_replica_knows_its_cluster_although_all_directories_have_changed() {
    let mut cluster = Cluster::of_three(32).await;
    cluster.settle().await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    cluster.servers[&3].host.delete_group(GROUP).await.unwrap();
    let unmounted = cluster.kill(3, CrashStyle::KeepAll);
    for id in [3, 1, 2] {
        cluster.servers.remove(&id);
        cluster.start(id, SimDisk::new()).await;
        cluster.settle().await;
    }
    cluster.kill(3, CrashStyle::KeepAll);
    cluster.start(3, unmounted).await;
    assert_eq!(cluster.replica(3).within(SOON).read(Journal::clone).await.unwrap().0, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_member_that_has_met_only_empty_directories_joins_the_real_ones() {
    let mut cluster = Cluster::of_three(31).await;
    cluster.settle().await;
    let restored = backup(&mut cluster, 1).await;
    let [_, second, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.start(1, restored).await;
    cluster.start(2, SimDisk::new()).await;
    cluster.start(3, SimDisk::new()).await;
    sleep(Duration::from_secs(3)).await;
    drop([2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll)));
    cluster.start(2, second).await;
    cluster.start(3, third).await;
    cluster.replica(1).within(SOON).propose(Note(1, 0)).await.unwrap();
}

/// Flips a bit in the last block of a log, which has no marker block after it.
fn flip_last_write(disk: &SimDisk, before: &SimDisk) {
    let is_changed = |name: &String| name.ends_with(".seg") && disk.contents(name) != before.contents(name);
    let name = disk.files().into_iter().find(is_changed).unwrap();
    let [old, new] = [before, disk].map(|disk| disk.contents(&name).unwrap());
    let at = (0..new.len()).rfind(|at| old[*at] != new[*at]).unwrap();
    let file = disk.open(&name, Access::ReadWrite).unwrap();
    file.write_at(&[new[at] ^ 0x40], at as u64).unwrap();
    file.sync_data().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_with_a_flipped_bit_in_its_last_block_does_not_count() {
    let mut cluster = Cluster::of_three(1).await;
    cluster.settle().await;
    once(cluster.replica(1).clone(), 1).await.unwrap();
    cluster.replica(1).within(SOON).transfer_leader(1).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let of_second = cluster.kill(2, CrashStyle::LoseAll);
    let before = cluster.servers[&3].disk.crash(CrashStyle::LoseAll);
    once(cluster.replica(1).clone(), 2).await.unwrap();
    let of_third = cluster.kill(3, CrashStyle::LoseAll);
    let of_first = cluster.kill(1, CrashStyle::LoseAll);
    flip_last_write(&of_third, &before);

    cluster.start(3, of_third).await;
    cluster.start(2, of_second).await;
    let read = cluster.replica(3).within(SOON).read(Journal::clone).await;
    assert!(read.is_err(), "{read:?}");
    status_with(cluster.replica(3), TroubleReason::LostData).await;

    cluster.start(1, of_first).await;
    cluster.settle().await;
    assert_eq!(cluster.journal().await, [1, 2]);
}
