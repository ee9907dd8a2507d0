//! Idle groups go quiescent, and wake whenever an active group would have reacted.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{PeerState, RaftOptions};
use seawall_replica::{Error, HostOptions, Replica, StateMachine};
use seawall_test_support::gated_disk::HangingDisk;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, GROUP, Journal, Note, address, found_on, once, others, status_when};
use crate::mesh::Mesh;

const TICK: Duration = Duration::from_millis(100);

async fn await_quiescence<'a, M: StateMachine>(replicas: impl IntoIterator<Item = &'a Replica<M>>) {
    for replica in replicas {
        status_when(replica, |status| status.is_quiescent).await;
    }
}

/// Returns the leader, once the running members are quiescent.
async fn quiescent(cluster: &Cluster) -> u64 {
    let leader = cluster.settle().await;
    await_quiescence(cluster.servers.values().map(|server| &server.replica)).await;
    leader
}

/// Starts more groups on all hosts than one tick checks. Returns their replicas by member.
async fn add_groups(cluster: &Cluster) -> Vec<Vec<Replica<Journal>>> {
    let mut members = vec![Vec::new(); 3];
    for group in 100..200 {
        let replicas = found_on(cluster.hosts(), group, 1..=3, |_| Journal::default()).await;
        for (member, replica) in members.iter_mut().zip(replicas) {
            member.push(replica);
        }
    }
    await_quiescence(members.iter().flatten()).await;
    members
}

#[tokio::test(start_paused = true)]
async fn idle_groups_send_only_host_heartbeats_and_serve_at_once() {
    let cluster = Cluster::of_three(1).await;
    let _members = add_groups(&cluster).await;
    // The leaders are spread first.
    sleep(200 * TICK).await;
    let leader = quiescent(&cluster).await;
    let before = cluster.replica(leader).status().await.unwrap();
    let sent = cluster.mesh.frames();
    sleep(100 * TICK).await;
    // Six directions, each with a heartbeat per tick a report in ten, and a few keepalives.
    assert!((650..780).contains(&(cluster.mesh.frames() - sent)), "{}", cluster.mesh.frames() - sent);
    let after = cluster.replica(leader).status().await.unwrap();
    assert!(after.to_string().contains("quiescent") && after.node.term == before.node.term, "{after}");
    assert!(after.members.iter().all(|member| member.is_active == Some(true)), "{after}");
    for id in 1..=3 {
        let begun = Instant::now();
        once(cluster.replica(id).clone(), id).await.unwrap();
        assert!(begun.elapsed() < TICK / 2, "a command waited for a tick");
        quiescent(&cluster).await;
        let begun = Instant::now();
        assert_eq!(cluster.replica(others(id).0).read(|journal| journal.0.len() as u64).await.unwrap(), id);
        assert!(begun.elapsed() < TICK / 2, "a read waited for a tick");
        assert_eq!(quiescent(&cluster).await, leader);
    }
}

#[tokio::test(start_paused = true)]
async fn the_heartbeats_of_active_groups_share_frames() {
    let cluster = Cluster::of_three(1).await;
    let members = add_groups(&cluster).await;
    // A leader keeps sending heartbeats to a member that is stopped on a live host.
    for group in 100..200 {
        cluster.servers[&3].host.stop_group(group).await;
    }
    sleep(30 * TICK).await;
    let sent = cluster.mesh.frames();
    sleep(20 * TICK).await;
    assert!(cluster.mesh.frames() - sent < 20 * 40, "{}", cluster.mesh.frames() - sent);
    for replica in members[..2].iter().flatten().filter(|replica| replica.is_leader()) {
        let status = replica.status().await.unwrap();
        assert!(!status.is_quiescent && status.members[2].is_active == Some(false), "{status}");
    }
    let restarted = cluster.servers[&3].host.open(100, Journal::default()).await.unwrap();
    await_quiescence([&members[0][0], &members[1][0], &restarted]).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_host_is_replaced_without_delay_and_catches_up_when_it_returns() {
    let mut cluster = Cluster::of_three(2).await;
    let mut members = add_groups(&cluster).await;
    let leader = quiescent(&cluster).await;
    members.remove(leader as usize - 1);
    let disk = cluster.kill(leader, CrashStyle::LoseAll);
    sleep(21 * TICK).await;
    let follows_the_dead = |replica: &&Replica<Journal>| replica.watch().borrow().leader == Some(leader);
    assert_eq!(
        members.iter().flatten().filter(follows_the_dead).count(),
        0,
        "an election timeout has passed"
    );
    await_quiescence(members.iter().flatten()).await;
    once(cluster.replica(others(leader).0).clone(), 1).await.unwrap();
    quiescent(&cluster).await;
    cluster.start(leader, disk).await;
    sleep(8 * TICK).await;
    let local = cluster.replica(leader).read_within(Duration::MAX, Clone::clone).await.unwrap();
    assert_eq!(local, Journal(vec![1]), "the leader did not wait for a request of the member");
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_steps_down_and_serves_no_stale_read() {
    let cluster = Cluster::of_three(3).await;
    let leader = quiescent(&cluster).await;
    cluster.mesh.cut(&address(leader));
    once(cluster.replica(others(leader).0).clone(), 1).await.unwrap();
    let read = cluster.replica(leader).within(TICK).read(|_| ()).await;
    assert_matches!(read, Err(Error::Unavailable { .. }));
    cluster.mesh.heal();
    let leader = {
        status_when(cluster.replica(leader), |status| status.leader.is_some_and(|id| id != leader)).await;
        quiescent(&cluster).await
    };
    cluster.mesh.cut(&address(leader));
    sleep(31 * TICK).await;
    assert!(!cluster.replica(leader).is_leader());
}

/// Panics on member 1, and partitions that member first if it has the network.
struct FailsOnOne {
    id: u64,
    cuts: Option<Mesh>,
}

impl StateMachine for FailsOnOne {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, _: u64) {
        if self.id == 1 {
            self.cuts.iter().for_each(|mesh| mesh.cut(&address(1)));
            panic!("a fault of one member");
        }
    }

    fn save(&self, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

/// The leader's replica fails while its host lives on. With `is_cut`, its `Wake` is lost too.
async fn fail_the_leader_alone(is_cut: bool) {
    let cluster = Cluster::of_three(4).await;
    let machine = |id| FailsOnOne { id, cuts: is_cut.then(|| cluster.mesh.clone()) };
    let replicas = found_on(cluster.hosts(), GROUP + 1, 1..=3, machine).await;
    replicas[0].transfer_leader(1).await.unwrap();
    await_quiescence(&replicas).await;
    assert!(replicas[0].propose(1).await.is_err());
    sleep(3 * TICK).await;
    cluster.mesh.heal();
    status_when(&replicas[1], |status| status.leader.is_some_and(|id| id != 1)).await;
}

#[tokio::test(start_paused = true)]
async fn followers_notice_a_leader_that_fails_on_a_live_host() {
    fail_the_leader_alone(false).await;
    fail_the_leader_alone(true).await;
}

#[tokio::test(start_paused = true)]
async fn followers_learn_of_a_commit_without_waiting_for_a_tick() {
    let cluster = Cluster::of_three(6).await;
    let leader = quiescent(&cluster).await;
    let sent = cluster.mesh.frames();
    for command in 0..20 {
        once(cluster.replica(leader).clone(), command).await.unwrap();
    }
    // An append and a response for each follower; commit notices would double that.
    assert!(cluster.mesh.frames() - sent < 20 * 7, "{}", cluster.mesh.frames() - sent);
    for command in 20..25 {
        once(cluster.replica(leader).clone(), command).await.unwrap();
        sleep(TICK / 10).await;
        let last =
            cluster.replica(others(leader).0).read_within(Duration::MAX, |journal| journal.0.last().copied());
        assert_eq!(last.await.unwrap(), Some(command));
    }
}

/// Real time and threads, because the log measures a stalled call on the real clock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_hangs_in_one_group_ends_the_leadership_of_all() {
    let mesh = Mesh::default();
    let addresses = [1, 2, 3].map(|id| (id, address(id)));
    let mut members = Vec::new();
    let mut gates = Vec::new();
    for id in 1..=3 {
        let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
        let wal = Options::new().segment_size(1 << 20).slow_sync(TICK);
        let log = RaftOptions::new().create_by_default().node_id(id).wal(wal).open_on(disk).unwrap();
        let options = HostOptions::new().tick(TICK / 4).timeout(Duration::from_mins(1));
        let host = options.transport(mesh.listen(&address(id))).start(log, addresses.clone()).await.unwrap();
        let mut replicas = Vec::new();
        for group in 1..=4 {
            replicas.push(host.open(group, Journal::default()).await.unwrap());
            if id == 3 {
                host.init(group, 1..=3).await.unwrap();
            }
        }
        members.push(replicas);
        gates.push(gate);
    }
    for replica in &members[0] {
        replica.transfer_leader(1).await.unwrap();
    }
    await_quiescence(members.iter().flatten()).await;
    gates[0].close("fdatasync", "");
    let _pending = members[0][0].submit(Note(1, 0)).unwrap();
    let mut leaders = Vec::new();
    for replica in &members[1] {
        let mut view = replica.watch();
        let replaced = view.wait_for(|view| view.leader.is_some_and(|id| id != 1));
        leaders.push(tokio::time::timeout(Duration::from_mins(1), replaced).await.is_ok());
    }
    // Closing the log would wait for the disk, so open the gate before any assertion fails.
    gates[0].open();
    assert_eq!(leaders, [true; 4]);
}

/// A leader that writes nothing has only its reads to notice a hanging disk by.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_hangs_while_a_snapshot_is_sent_ends_the_leadership() {
    let mesh = Mesh::default();
    let start = async |id: u64| {
        let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
        let wal = Options::new().segment_size(1 << 20).slow_sync(TICK);
        let log = RaftOptions::new().create_by_default().node_id(id).wal(wal).open_on(disk).unwrap();
        let options = HostOptions::new().tick(TICK / 4).snapshot_every(5).retained_bytes(0);
        let options = options.timeout(Duration::from_mins(1)).transport(mesh.listen(&address(id)));
        let host = options.start(log, [1, 2, 3].map(|id| (id, address(id)))).await.unwrap();
        let replica = host.open(1, Journal::default()).await.unwrap();
        if id == 3 {
            host.init(1, 1..=3).await.unwrap();
        }
        (replica, gate)
    };
    let (leader, gate) = start(1).await;
    let (follower, _) = start(2).await;
    let (late, _) = start(3).await;
    leader.transfer_leader(1).await.unwrap();
    await_quiescence([&leader, &follower, &late]).await;
    mesh.cut(&address(3));
    while leader.status().await.unwrap().node.first <= late.status().await.unwrap().node.last + 1 {
        leader.propose(Note(1, 0)).await.unwrap();
    }
    await_quiescence([&leader, &follower]).await;

    // The leader opens its snapshot, connects, and only then reads it.
    mesh.set_connect_time(Duration::from_secs(1));
    mesh.heal();
    status_when(&leader, |status| status.node.peers.iter().any(|peer| peer.state == PeerState::Snapshot))
        .await;
    gate.close("read", "snap");
    let reading = Arc::clone(&gate);
    tokio::task::spawn_blocking(move || reading.await_hanging(1)).await.unwrap();
    gate.also_close_all();
    let mut view = follower.watch();
    let replaced = view.wait_for(|view| view.leader.is_some_and(|id| id != 1));
    let is_replaced = tokio::time::timeout(Duration::from_secs(20), replaced).await.is_ok();
    gate.open();
    assert!(is_replaced);
}
