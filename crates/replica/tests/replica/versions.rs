//! Mixed application versions, state digests, and commands that fail everywhere.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::admin::{AdminCall, HostOverview, call_directly};
use seawall_replica::{Durable, Error, FailureReason, HostOptions, StateMachine, TroubleReason};
use tokio::time::{sleep, timeout};

use crate::cluster::{
    Cluster, GROUP, Journal, Note, POISON, VERSIONED, address, host_among, once, others, status_when,
    status_with,
};
use crate::mesh::Mesh;

const MINUTE: Duration = Duration::from_mins(1);

fn version(version: u32) -> HostOptions {
    HostOptions::new().application_version(version)
}

/// The peers to which a host reports a congested connection.
async fn congested_peers(cluster: &Cluster, id: u64) -> Vec<u64> {
    let call = AdminCall::Overview { first_group: 0 };
    let overview = call_directly(&cluster.servers[&id].host, call, MINUTE).await.unwrap();
    let overview: HostOverview = serde_json::from_value(overview).unwrap();
    overview.peers.iter().filter(|peer| peer.is_congested).map(|peer| peer.id).collect()
}

#[tokio::test(start_paused = true)]
async fn a_congested_connection_is_reported() {
    let cluster = Cluster::new(1, |_| HostOptions::new().timeout(MINUTE));
    cluster.mesh.throttle(20_000);
    let cluster = cluster.with_three().await;
    sleep(Duration::from_secs(10)).await;
    let leader = cluster.leader().await;

    // The connection buffers the whole command, which then needs three seconds to arrive.
    let mut proposal = cluster.replica(leader).submit(Note(1, 60_000)).unwrap();
    sleep(Duration::from_millis(500)).await;
    let followers: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    assert_eq!(congested_peers(&cluster, leader).await, followers);

    proposal.answer().await.unwrap();
    sleep(Duration::from_secs(10)).await;
    for id in 1..=3 {
        assert!(congested_peers(&cluster, id).await.is_empty(), "host {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_waits_for_the_application_version_that_it_requires() {
    let mut cluster = Cluster::new(2, |id| version(if id == 1 { 2 } else { 1 })).with_three().await;
    cluster.settle().await;
    let command = Note(VERSIONED.start, 0);
    assert_matches!(cluster.replica(2).propose(command).await, Err(Error::Refused { .. }));
    cluster.options = Box::new(|_| version(2));
    for id in 2..=3 {
        let e = cluster.replica(1).propose(command).await.unwrap_err();
        assert!(e.had_no_effect() && e.to_string().contains("the lowest among the members is 1"), "{e}");
        cluster.restart(id).await;
    }
    cluster.replica(1).within(MINUTE).propose(command).await.unwrap();
    assert_eq!(cluster.replica(1).watch().borrow().lowest_version, 2);

    // A member that is rolled back stops instead of misinterpreting the command.
    cluster.journal().await;
    cluster.options = Box::new(|_| version(1));
    cluster.restart(3).await;
    let why = timeout(MINUTE, cluster.replica(3).ended()).await.unwrap();
    assert_eq!(
        cluster.servers[&3].host.failure(GROUP),
        Some(FailureReason::OldApplication { required: 2 }),
        "{why}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_member_refuses_a_snapshot_that_it_cannot_load_and_still_starts() {
    let mut cluster = Cluster::new(3, |id| version(if id == 4 { 1 } else { 2 })).with_three().await;
    let leader = cluster.settle().await;
    once(cluster.replica(leader).clone(), VERSIONED.start).await.unwrap();
    cluster.start(4, SimDisk::new()).await;
    cluster.replica(leader).add_learner(4).await.unwrap();
    status_with(cluster.replica(leader), TroubleReason::OldApplication).await;
    cluster.restart(4).await;
    assert_eq!(cluster.replica(4).status().await.unwrap().node.last, 0);

    cluster.options = Box::new(|_| version(2));
    cluster.restart(4).await;
    assert_eq!(cluster.journal().await, [VERSIONED.start]);
}

/// Adds up commands, with an error on one member. Answers with the command's index.
struct Sum {
    sum: u64,
    error: u64,
}

impl StateMachine for Sum {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, _: u64) -> u64 {
        unreachable!("`apply_at` is overridden")
    }

    fn apply_at(&mut self, index: u64, add: u64) -> u64 {
        self.sum += add + if add == 13 { self.error } else { 0 };
        index
    }

    fn digest(&self) -> Option<u64> {
        Some(self.sum)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.sum.to_le_bytes())
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes).map(|()| self.sum = u64::from_le_bytes(bytes))
    }
}

#[tokio::test(start_paused = true)]
async fn every_member_names_the_one_whose_state_has_diverged() {
    let mut cluster = Cluster::empty(0, |_| HostOptions::new().digest_interval(Duration::from_secs(1)));
    cluster.found_with([0, 1, 0].map(|error| Sum { sum: 0, error })).await;
    let replicas = [1, 2, 3].map(|id| cluster.replica(id));
    let first = replicas[0].propose(1).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    let quiet = replicas[0].status().await.unwrap();
    assert!(quiet.members.iter().all(|member| member.diverged_at.is_none()), "{quiet}");
    sleep(Duration::from_secs(10)).await;

    let second = replicas[2].propose(13).await.unwrap();
    assert!(
        first < second && second == quiet.node.last + 1,
        "an idle group appends nothing: {second}, {quiet}"
    );
    for replica in replicas {
        let status = status_with(replica, TroubleReason::Diverged { member: 2 }).await;
        let diverged: Vec<_> = status.members.iter().map(|member| member.diverged_at).collect();
        assert_eq!(diverged, [None, Some(second + 1), None]);
    }
}

/// The first number after `marker` in the error.
fn index_in(error: &Error, marker: &str) -> u64 {
    let text = error.to_string();
    let (_, rest) = text.split_once(marker).unwrap_or_else(|| panic!("{text}"));
    rest.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_command_that_panics_everywhere_can_be_skipped() {
    let mut cluster = Cluster::of_three(4).await;
    let follower = others(cluster.settle().await).0;
    once(cluster.replica(follower).clone(), 1).await.unwrap();
    let index = index_in(&cluster.replica(follower).propose(Note(POISON, 0)).await.unwrap_err(), "at index ");

    cluster.options = Box::new(move |_| HostOptions::new().skip_command(GROUP, index));
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    once(cluster.replica(follower).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [1, 2]);
    status_with(cluster.replica(1), TroubleReason::CommandSkipped { index }).await;

    // Each member has saved a snapshot above the command, so the option can go.
    sleep(Duration::from_secs(1)).await;
    cluster.options = Box::new(|_| HostOptions::new());
    for id in 1..=3 {
        cluster.restart(id).await;
        once(cluster.replica(id).clone(), 2 + id).await.unwrap();
    }
    status_when(cluster.replica(1), |status| status.unapplied == 0).await;

    // A member with a new disk gets a snapshot instead of the command.

    cluster.kill(3, CrashStyle::LoseAll);
    cluster.start(3, SimDisk::new()).await;
    cluster.replica(3).within(MINUTE).propose(Note(6, 0)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_failed_no_longer_names_itself() {
    let cluster = Cluster::of_three(4).await;
    let leader = cluster.replica(cluster.settle().await);
    let mut view = leader.watch();

    leader.propose(Note(POISON, 0)).await.unwrap_err();
    assert!(!leader.is_leader());
    timeout(MINUTE, view.wait_for(|view| view.leader.is_none())).await.unwrap().unwrap();
}

/// A database that starts empty, and whose commit fails if the transaction has command 13.
#[derive(Default)]
struct Constrained(Journal);

impl StateMachine for Constrained {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, command: Note) -> u64 {
        self.0.apply(command)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.0.save(to)
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.0.load(from)
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Constrained {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, _: &[u8]) -> io::Result<()> {
        if self.0.0.contains(&13) { Err(io::Error::other("a constraint is violated")) } else { Ok(()) }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_commit_is_narrowed_down_to_one_command() {
    let mut disk = SimDisk::new();
    let mut start = async |options| {
        disk = disk.crash(CrashStyle::KeepAll);
        let host = host_among(&Mesh::default(), 1, &disk, options, &[(1, address(1))]).await;
        (host.0.open(GROUP, Constrained::default()).await.unwrap(), host)
    };
    let (replica, host) = start(HostOptions::new()).await;
    host.0.init(GROUP, [1]).await.unwrap();
    let proposals: Vec<_> = (10..20).map(|command| replica.submit(Note(command, 0)).unwrap()).collect();
    let why = replica.ended().await.to_string();
    assert_eq!(replica.failure(), Some(FailureReason::StateMachine), "{why}");
    assert!(why.contains("a constraint is violated"), "{why}");
    drop((proposals, replica, host));

    let (replica, host) = start(HostOptions::new()).await;
    let why = replica.ended().await;
    let Some(FailureReason::Command { index }) = replica.failure() else { panic!("{why}") };
    assert!(why.to_string().contains(&format!("has failed at index {index}")), "{why}");
    drop((replica, host));

    let (replica, _host) = start(HostOptions::new().skip_command(GROUP, index)).await;
    assert_eq!(
        replica.read(|database| database.0.0.clone()).await.unwrap(),
        [10, 11, 12, 14, 15, 16, 17, 18, 19]
    );
}
