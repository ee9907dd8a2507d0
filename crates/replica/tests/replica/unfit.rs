//! Members that are up, but cannot do the work, or not in the usual time.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::raft::{GetEntriesContext, Storage as _};
use seawall_replica::{Durable, Error, HostOptions, StateMachine, Stream, TroubleReason};
use tokio::time::{Instant, sleep};

use crate::cluster::{
    Cluster, GROUP, Note, address, found, host_among, host_with, once, status_when, status_with,
};
use crate::mesh::Mesh;

const SOON: Duration = Duration::from_secs(20);

/// The command that a faulty [`Sum`] gets wrong.
const UNLUCKY: u64 = 13;

#[derive(Default)]
pub struct Sum {
    sum: u64,
    is_faulty: bool,
    /// Extra bytes in each snapshot.
    ballast: usize,
    /// Present in a durable state machine, whose commits block while it is set.
    hangs: Option<Arc<AtomicBool>>,
    /// `apply` blocks while this is set.
    blocks: Arc<AtomicBool>,
}

impl StateMachine for Sum {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, add: u64) -> u64 {
        while self.blocks.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.sum += add + u64::from(self.is_faulty && add == UNLUCKY);
        self.sum
    }

    fn digest(&self) -> Option<u64> {
        Some(self.sum)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.sum.to_le_bytes())?;
        to.write_all(&vec![0; self.ballast])
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes).map(|()| self.sum = u64::from_le_bytes(bytes))
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        if self.hangs.is_some() { Some(self) } else { None }
    }
}

impl Durable for Sum {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, _: &[u8]) -> io::Result<()> {
        while self.hangs.as_ref().is_some_and(|hangs| hangs.load(Ordering::Relaxed)) {
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }
}

/// A member for each state machine. The first one leads.
async fn start<const N: usize>(options: fn() -> HostOptions, machines: [Sum; N]) -> Cluster<Sum> {
    let mut cluster = Cluster::empty(0, move |_| options().timeout(SOON));
    cluster.found_with(machines).await;
    sleep(Duration::from_millis(500)).await;
    cluster.replica(1).transfer_leader(1).await.unwrap();
    cluster
}

/// In real time, because a blocked thread stops the paused clock.
#[tokio::test]
async fn a_leader_whose_commit_hangs_hands_over() {
    let hangs = Arc::new(AtomicBool::new(false));
    let hanging = Sum { hangs: Some(Arc::clone(&hangs)), ..Sum::default() };
    let cluster = start(HostOptions::new, [hanging, Sum::default(), Sum::default()]).await;
    hangs.store(true, Ordering::Relaxed);
    let healthy = cluster.replica(2);
    let answer = healthy.propose(1).await;
    let mut view = healthy.watch();
    let handover = view.wait_for(|view| view.leader.is_some_and(|leader| leader != 1));
    let has_handed_over = tokio::time::timeout(SOON, handover).await.is_ok();
    let removed = healthy.remove(1).await;
    hangs.store(false, Ordering::Relaxed);
    assert!(has_handed_over);
    assert_eq!(answer.unwrap(), 1);
    removed.unwrap();
    assert_eq!(healthy.propose(1).await.unwrap(), 2);
}

/// A driver that was preempted while it applied leaves the next commands to other threads, and is
/// then not blocked. That spoils one attempt.
#[tokio::test]
async fn a_host_with_a_blocked_driver_hands_over_the_groups_of_its_other_driver() {
    for _ in 0..3 {
        if other_group_is_handed_over().await {
            return;
        }
    }
    panic!("the other group kept its leader in every attempt");
}

async fn other_group_is_handed_over() -> bool {
    const OTHER: u64 = GROUP + 1;
    let mesh = Mesh::default();
    let blocks = Arc::new(AtomicBool::new(false));
    let threads = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
    let mut hosts = Vec::new();
    for id in 1..=3 {
        let mesh = mesh.clone();
        let blocks = if id == 1 { Arc::clone(&blocks) } else { Arc::default() };
        let starting = async move {
            let options = HostOptions::new().timeout(SOON);
            let host =
                host_among(&mesh, id, &SimDisk::new(), options, &[1, 2, 3].map(|id| (id, address(id)))).await;
            let blocking = host.0.open(GROUP, Sum { blocks, ..Sum::default() }).await.unwrap();
            let other = host.0.open(OTHER, Sum::default()).await.unwrap();
            (host, blocking, other)
        };
        hosts.push(if id == 1 { threads.spawn(starting).await.unwrap() } else { starting.await });
    }
    let ((host, _), blocking, other) = &hosts[1];
    for group in [GROUP, OTHER] {
        host.init(group, 1..=3).await.unwrap();
    }
    status_when(other, |status| status.is_quiescent).await;
    // The driver itself applies only the commands of a state machine that has been fast so far.
    for _ in 0..40 {
        hosts[0].1.propose(1).await.unwrap();
    }
    blocking.transfer_leader(2).await.unwrap();
    other.transfer_leader(1).await.unwrap();
    blocks.store(true, Ordering::Relaxed);
    blocking.propose(1).await.unwrap();
    let mut view = other.watch();
    let handover = view.wait_for(|view| view.leader.is_some_and(|leader| leader != 1));
    let has_handed_over = tokio::time::timeout(SOON, handover).await.is_ok();
    blocks.store(false, Ordering::Relaxed);
    threads.shutdown_background();
    has_handed_over
}

#[tokio::test(start_paused = true)]
async fn a_diverged_leader_hands_over_and_does_not_spread_its_state() {
    let options = || HostOptions::new().digest_interval(Duration::from_secs(1)).snapshot_every(3);
    let faulty = Sum { is_faulty: true, ..Sum::default() };
    let mut cluster = start(options, [faulty, Sum::default(), Sum::default()]).await;
    cluster.replica(2).propose(UNLUCKY).await.unwrap();
    status_with(cluster.replica(1), TroubleReason::Diverged { member: 1 }).await;

    cluster.servers.remove(&3);
    for _ in 0..10 {
        cluster.replica(2).propose(0).await.unwrap();
    }
    cluster.start_with(3, SimDisk::new(), Sum::default()).await.unwrap();
    let rebuilt = cluster.replica(3);
    assert_eq!(rebuilt.read(|state| state.sum).await.unwrap(), UNLUCKY);
    assert_matches!(rebuilt.transfer_leader(1).await, Err(Error::Refused { .. }));
}

/// Member 3 gets [`UNLUCKY`] wrong.
async fn with_faulty_follower(options: fn() -> HostOptions) -> Cluster<Sum> {
    start(options, [Sum::default(), Sum::default(), Sum { is_faulty: true, ..Sum::default() }]).await
}

/// A group in which member 3 knows that it has diverged.
pub async fn diverged() -> Cluster<Sum> {
    let options = || HostOptions::new().digest_interval(Duration::from_secs(10)).snapshot_every(1);
    let cluster = with_faulty_follower(options).await;
    cluster.replica(1).propose(UNLUCKY).await.unwrap();
    status_with(cluster.replica(3), TroubleReason::Diverged { member: 3 }).await;
    cluster
}

#[track_caller]
fn assert_diverged<T: std::fmt::Debug>(result: Result<T, Error>) {
    let e = result.unwrap_err();
    assert!(matches!(e, Error::Diverged { .. }) && e.had_no_effect() && !e.is_transient(), "{e}");
}

#[tokio::test(start_paused = true)]
async fn a_diverged_member_answers_no_client_and_can_still_be_removed() {
    let cluster = with_faulty_follower(|| HostOptions::new().digest_interval(Duration::from_secs(5))).await;
    let faulty = cluster.replica(3);
    let stream = Stream::of(faulty);
    let mut earlier = faulty.submit(UNLUCKY).unwrap();
    let waits = async { tokio::join!(faulty.wait_for(|_| None::<()>), stream.wait_for(0)) };
    let (for_state, for_message) = tokio::time::timeout(SOON, waits).await.unwrap();
    assert_diverged(for_state);
    assert_diverged(for_message);
    assert_matches!(earlier.answer().await, Err(Error::NoAnswer { .. }));
    assert_diverged(faulty.propose(1).await);
    assert_diverged(faulty.submit(1));
    assert_diverged(faulty.read(|state| state.sum).await);
    for age in [SOON, Duration::MAX] {
        assert_diverged(faulty.read_within(age, |state| state.sum).await);
    }
    assert_diverged(stream.append(&["message"]).await);
    assert_diverged(stream.read(0, 100).await);
    assert_diverged(stream.offsets().await);
    assert_eq!(cluster.replica(2).propose(1).await.unwrap(), UNLUCKY + 1);
    faulty.set_members([1, 2], []).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_last_voter_with_the_right_state_is_removed_only_by_force() {
    let cluster = diverged().await;
    let last = cluster.replica(2).within(SOON);
    last.remove(1).await.unwrap();
    let refused = last.remove(2).await.unwrap_err();
    assert!(refused.to_string().contains("the last voter whose state has not diverged"), "{refused}");
    assert_eq!(last.read(|state| state.sum).await.unwrap(), UNLUCKY);
    cluster.replica(3).within(SOON).forced().remove(2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_that_reaches_a_comparison_late_learns_at_once_that_it_has_diverged() {
    let mut cluster = with_faulty_follower(|| HostOptions::new().digest_interval(SOON)).await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    cluster.replica(1).propose(UNLUCKY).await.unwrap();
    sleep(2 * SOON).await;
    cluster.start_with(3, disk, Sum { is_faulty: true, ..Sum::default() }).await.unwrap();
    assert_soon_diverged(&cluster).await;
}

/// Far sooner than the next regular comparison.
async fn assert_soon_diverged(cluster: &Cluster<Sum>) {
    let waiting = cluster.replica(3).wait_for(|_| None::<()>);
    assert_diverged(tokio::time::timeout(Duration::from_secs(3), waiting).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_diverged_member_serves_again_when_a_restart_has_corrected_its_state() {
    let mut cluster = with_faulty_follower(|| HostOptions::new().digest_interval(SOON)).await;
    cluster.replica(1).propose(UNLUCKY).await.unwrap();
    status_with(cluster.replica(3), TroubleReason::Diverged { member: 3 }).await;
    sleep(2 * SOON).await;
    // It has no snapshot of its wrong state, and applies the command again.
    for _ in 0..2 {
        let disk = cluster.kill(3, CrashStyle::KeepAll);
        cluster.start_with(3, disk, Sum::default()).await.unwrap();
        sleep(Duration::from_secs(3)).await;
        assert_eq!(cluster.replica(3).read(|state| state.sum).await.unwrap(), UNLUCKY);
    }
}

#[tokio::test(start_paused = true)]
async fn a_diverged_member_keeps_its_verdict_while_no_majority_can_repeat_it() {
    let mut cluster = diverged().await;
    sleep(SOON).await;
    let [one, _, three] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::Chaos(id)));
    cluster.start_with(3, three, Sum::default()).await.unwrap();
    assert_diverged(cluster.replica(3).read_within(Duration::MAX, |state| state.sum).await);
    cluster.start_with(1, one, Sum::default()).await.unwrap();
    cluster.replica(1).propose(0).await.unwrap();
    sleep(3 * SOON).await;
    assert_diverged(cluster.replica(3).read(|state| state.sum).await);
    assert!(cluster.replica(1).is_leader());

    // The operator accepts its state.
    let three = cluster.kill(3, CrashStyle::KeepAll);
    three.take("replica/diverged").unwrap();
    cluster.start_with(3, three, Sum::default()).await.unwrap();
    assert_eq!(cluster.replica(3).read(|state| state.sum).await.unwrap(), UNLUCKY + 1);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_member_that_is_emptied_serves_again() {
    let mut cluster = diverged().await;
    cluster.servers.remove(&3);
    cluster.start_with(3, SimDisk::new(), Sum::default()).await.unwrap();
    cluster.replica(3).read(|_| ()).await.unwrap();
    cluster.replica(1).propose(0).await.unwrap();
    status_when(cluster.replica(1), |status| status.members.iter().all(|it| it.diverged_at.is_none())).await;
    assert_eq!(cluster.replica(3).read(|state| state.sum).await.unwrap(), UNLUCKY);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_replica_that_is_opened_again_is_told_the_digests_that_it_has_missed() {
    let cluster = with_faulty_follower(|| HostOptions::new().digest_interval(SOON)).await;
    cluster.replica(1).propose(UNLUCKY).await.unwrap();
    status_with(cluster.replica(3), TroubleReason::Diverged { member: 3 }).await;
    sleep(2 * SOON).await;
    let host = &cluster.servers[&3].host;
    host.stop_group(GROUP).await;
    let reopened = host.open(GROUP, Sum { is_faulty: true, ..Sum::default() }).await.unwrap();
    assert_diverged(tokio::time::timeout(SOON, reopened.wait_for(|_| None::<()>)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_diverged_leader_passes_over_another_diverged_voter() {
    let options = || HostOptions::new().digest_interval(Duration::from_secs(1));
    for other in 2..=5 {
        let machines = [1, 2, 3, 4, 5].map(|id| Sum { is_faulty: id == 1 || id == other, ..Sum::default() });
        let cluster = start(options, machines).await;
        cluster.replica(1).propose(UNLUCKY).await.unwrap();
        let mut view = cluster.replica(1).watch();
        let handover = view.wait_for(|view| view.leader.is_some_and(|id| id != 1 && id != other));
        assert!(tokio::time::timeout(SOON, handover).await.is_ok(), "member {other} has diverged too");
    }
}

#[tokio::test(start_paused = true)]
async fn a_diverged_leader_says_that_it_withholds_its_snapshot() {
    let options = || HostOptions::new().digest_interval(Duration::from_secs(1)).snapshot_every(3);
    let faulty = Sum { is_faulty: true, ..Sum::default() };
    let mut cluster = start(options, [faulty, Sum::default(), Sum::default()]).await;
    cluster.replica(2).propose(UNLUCKY).await.unwrap();
    status_with(cluster.replica(1), TroubleReason::Diverged { member: 1 }).await;
    let received = cluster.replica(3).status().await.unwrap().snapshots_received;
    cluster.mesh.cut(&address(3));
    cluster.replica(2).transfer_leader(2).await.unwrap();
    for _ in 0..20 {
        cluster.replica(2).propose(0).await.unwrap();
    }
    cluster.servers.remove(&2);
    cluster.mesh.heal();
    status_with(cluster.replica(1), TroubleReason::SnapshotWithheld { member: 3 }).await;
    assert_eq!(cluster.replica(3).status().await.unwrap().snapshots_received, received);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_leader_prefers_a_drained_successor_to_one_that_needs_its_snapshot() {
    let options = || HostOptions::new().digest_interval(Duration::from_secs(1)).snapshot_every(3);
    let faulty = Sum { is_faulty: true, ..Sum::default() };
    let cluster = start(options, [faulty, Sum::default(), Sum::default()]).await;
    cluster.replica(2).propose(UNLUCKY).await.unwrap();
    status_with(cluster.replica(1), TroubleReason::Diverged { member: 1 }).await;
    cluster.mesh.cut(&address(3));
    cluster.replica(2).transfer_leader(2).await.unwrap();
    for _ in 0..20 {
        cluster.replica(2).propose(0).await.unwrap();
    }
    drop(cluster.servers[&2].host.drain().await);
    cluster.mesh.heal();
    cluster.mesh.cut(&address(2));
    status_with(cluster.replica(1), TroubleReason::SnapshotWithheld { member: 3 }).await;
    cluster.mesh.heal();
    assert_eq!(cluster.replica(3).read(|state| state.sum).await.unwrap(), UNLUCKY);
}

/// Member 1 leads, and has committed 40 commands that do not fit on the disk of member 3.
async fn cluster_with_a_full_disk() -> Cluster {
    let cluster = Cluster::of_three(1).await;
    cluster.settle().await;
    cluster.replica(1).within(SOON).transfer_leader(1).await.unwrap();
    let disk = &cluster.servers[&3].disk;
    disk.set_space(Some(0));
    for command in 0..40 {
        cluster.replica(1).propose(Note(command, 50_000)).await.unwrap();
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_replica_resumes_when_its_disk_has_space_again() {
    let cluster = cluster_with_a_full_disk().await;
    let disk = &cluster.servers[&3].disk;
    let behind = cluster.replica(3).read_within(Duration::MAX, |journal| journal.0.len()).await;
    assert!(behind.unwrap() < 40, "the disk was not full");
    disk.set_space(None);
    once(cluster.replica(3).clone(), 40).await.unwrap();
    assert_eq!(cluster.journal().await, Vec::from_iter(0..=40));
}

#[tokio::test(start_paused = true)]
async fn a_member_with_a_full_disk_does_not_fill_the_other_logs_with_its_command() {
    let cluster = cluster_with_a_full_disk().await;
    let disk = &cluster.servers[&3].disk;
    let before = cluster.replica(1).status().await.unwrap().node.last;
    let proposing = tokio::spawn(once(cluster.replica(3).clone(), 40));
    sleep(Duration::from_secs(30)).await;
    let storage = cluster.servers[&1].host.log().unwrap().group(GROUP).unwrap();
    let end = storage.last_index().unwrap() + 1;
    let entries = storage.entries(before + 1, end, None, GetEntriesContext::empty(false)).unwrap();
    assert_eq!(entries.iter().filter(|entry| !entry.data.is_empty()).count(), 1);
    disk.set_space(None);
    proposing.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_outdated_stored_address_costs_no_time_and_is_corrected() {
    let mut cluster = Cluster::of_three(2).await;
    cluster.settle().await;
    for (address, is_stored) in [("second-home", true), ("third-home", false)] {
        let disks = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
        // The machine at the old address is gone, so nothing refuses a connection.
        cluster.mesh.cut(&cluster.addresses[2].1);
        cluster.addresses[2].1 = address.to_owned();
        let started = Instant::now();
        for (id, disk) in (1..).zip(disks) {
            cluster.start(id, disk).await;
        }
        once(cluster.replica(3).clone(), u64::from(is_stored)).await.unwrap();
        if is_stored {
            cluster.replica(1).set_address(3, address).await.unwrap();
        }
        cluster.replica(1).within(SOON).transfer_leader(1).await.unwrap();
        cluster.journal().await;
        assert!(started.elapsed() < Duration::from_secs(6), "{:?}", started.elapsed());
    }
    sleep(Duration::from_secs(2)).await;
    cluster.addresses.remove(2);
    cluster.restart(2).await;
    let knows_it = |status: &seawall_replica::Status| {
        status.members.iter().any(|member| member.address.as_deref() == Some("third-home"))
    };
    status_when(cluster.replica(2), knows_it).await;
}

#[tokio::test(start_paused = true)]
async fn one_snapshot_is_enough_however_long_its_transfer_takes() {
    let mesh = Mesh::default();
    mesh.throttle(20_000);
    let options = || HostOptions::new().snapshot_every(20).timeout(SOON);
    let first = host_with(&mesh, 1, &SimDisk::new(), options()).await;
    let leader = found(&first.0, GROUP, [1], Sum { ballast: 3 << 20, ..Sum::default() }).await;
    let second = host_with(&mesh, 2, &SimDisk::new(), options()).await;
    let learner = second.0.open(GROUP, Sum::default()).await.unwrap();
    leader.add_learner(2).await.unwrap();
    let started = Instant::now();
    let mut sum = 0;
    while learner.status().await.unwrap().snapshots_received == 0 {
        assert!(started.elapsed() < 20 * SOON, "no snapshot arrives");
        sum = leader.propose(1).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    assert!(started.elapsed() > Duration::from_secs(130), "{:?}", started.elapsed());
    let read = learner.read(|state| state.sum).await;
    assert_eq!(read.ok(), Some(sum), "{}", leader.status().await.unwrap().node);
    assert_eq!(learner.status().await.unwrap().snapshots_received, 1);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_only_voter_quiesces() {
    let options = |_| HostOptions::new().digest_interval(Duration::from_secs(1)).timeout(SOON);
    let mut cluster = Cluster::empty(0, options);
    let faulty = Sum { is_faulty: true, ..Sum::default() };
    cluster.found_with([faulty]).await;
    let voter = cluster.replica(1).clone();
    for id in [2, 3] {
        cluster.start_with(id, SimDisk::new(), Sum::default()).await.unwrap();
        voter.add_learner(id).await.unwrap();
        cluster.replica(id).read(|_| ()).await.unwrap();
    }
    voter.propose(UNLUCKY).await.unwrap();
    status_with(&voter, TroubleReason::Diverged { member: 1 }).await;
    status_when(&voter, |status| status.is_quiescent).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_member_does_not_keep_handing_over_to_a_diverged_one() {
    let options = || HostOptions::new().digest_interval(Duration::from_secs(5));
    let faulty = Sum { is_faulty: true, ..Sum::default() };
    let mut cluster = start(options, [faulty, Sum::default(), Sum::default()]).await;
    cluster.replica(2).propose(UNLUCKY).await.unwrap();
    status_with(cluster.replica(1), TroubleReason::Diverged { member: 1 }).await;
    cluster.servers.remove(&3);
    let host = &cluster.servers[&2].host;
    drop(host.drain().await);
    host.stop_group(GROUP).await;
    let restarted = host.open(GROUP, Sum::default()).await.unwrap();
    sleep(SOON).await;
    let term = restarted.status().await.unwrap().node.term;
    sleep(SOON).await;
    assert_eq!(restarted.status().await.unwrap().node.term, term);
}
