//! Overload degrades to capacity (W23). The tests with a slow state machine run in real time, so
//! they assert counts and not latencies; the ignored test prints the figures.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_replica::{Durable, Error, Host, HostOptions, Replica, StateMachine};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

use crate::cluster::{
    Cluster, GROUP, Journal, Note, address, found, host_with, once, others, outcome, status_says, status_when,
};
use crate::mesh::Mesh;

/// Counts commands. Each takes `cost`, and none completes while `is_blocked`.
#[derive(Clone, Default)]
struct Slow {
    count: u64,
    cost: Duration,
    /// The time spent in `apply`. On a busy machine a sleep takes longer than `cost`.
    busy: Duration,
    is_blocked: Arc<AtomicBool>,
    /// Only a durable state machine may block: any other can run on a worker of the runtime, and
    /// hold up the driver's task.
    is_durable: bool,
}

impl Durable for Slow {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, _: &[u8]) -> io::Result<()> {
        Ok(())
    }
}

impl StateMachine for Slow {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, _: Note) -> u64 {
        let started = std::time::Instant::now();
        std::thread::sleep(self.cost);
        self.busy += started.elapsed();
        while self.is_blocked.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.count += 1;
        self.count
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.count.to_le_bytes())
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        self.count = u64::from_le_bytes(bytes);
        Ok(())
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        if self.is_durable { Some(self) } else { None }
    }
}

/// Unblocks a state machine even if the test panics, so that the runtime can shut down.
struct Unblock(Arc<AtomicBool>);

impl Drop for Unblock {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

const COST: Duration = Duration::from_millis(2);

async fn start(machines: [Slow; 3], timeout: Duration) -> (Cluster<Slow>, Vec<Replica<Slow>>) {
    let options = move |_| HostOptions::new().timeout(timeout).max_backlog(Duration::from_secs(1));
    let mut cluster = Cluster::empty(0, options);
    cluster.found_with(machines).await;
    let replicas = Vec::from_iter((1..=3).map(|id| cluster.replica(id).clone()));
    for replica in &replicas {
        replica.propose(Note(0, 0)).await.unwrap();
    }
    (cluster, replicas)
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    answered: u64,
    refused: u64,
    undecided: u64,
}

/// Offers 2,500 commands a second, five times the capacity, spread over these replicas.
async fn flood(replicas: &[Replica<Slow>], seconds: usize) -> Vec<Counts> {
    let mut clients = JoinSet::new();
    let mut clock = interval(Duration::from_millis(10));
    for n in 0..2500 * seconds {
        if n % 25 == 0 {
            clock.tick().await;
        }
        let at = n % replicas.len();
        let replica = replicas[n % replicas.len()].clone();
        clients.spawn(async move { (at, replica.propose(Note(0, 0)).await) });
    }
    let mut counts = vec![Counts::default(); replicas.len()];
    for (at, result) in clients.join_all().await {
        match result {
            Ok(_) => counts[at].answered += 1,
            Err(e @ Error::Unavailable { .. }) if e.to_string().contains("overloaded") => {
                counts[at].refused += 1
            }
            Err(_) => counts[at].undecided += 1,
        }
    }
    counts
}

fn slow() -> [Slow; 3] {
    [(); 3].map(|()| Slow { cost: COST, ..Slow::default() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn excess_commands_are_refused_without_effect_and_every_member_is_served() {
    let (_cluster, replicas) = start(slow(), Duration::from_mins(2)).await;
    let counts = flood(&replicas, 3).await;
    assert!(counts.iter().all(|at| at.answered > 0 && at.refused > 0 && at.undecided == 0), "{counts:?}");
    let answered: u64 = counts.iter().map(|at| at.answered).sum();
    assert_eq!(replicas[0].read(|slow| slow.count).await.unwrap(), 3 + answered);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_wait_for_their_answers_within_the_timeout_are_not_refused() {
    let options = HostOptions::new().timeout(Duration::from_mins(1));
    let (host, _syncing) = host_with(&Mesh::default(), 1, &SimDisk::new(), options).await;
    let machine = Slow { cost: Duration::from_millis(40), ..Slow::default() };
    let replica = found(&host, GROUP, [1], machine).await;
    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..32 {
        let replica = replica.clone();
        clients.spawn(async move {
            for _ in 0..3 {
                replica.propose(Note(0, 0)).await.unwrap();
            }
        });
    }
    clients.join_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes three minutes, and needs an idle machine"]
async fn five_times_the_capacity_for_a_minute() {
    let (_cluster, replicas) = start(slow(), Duration::from_secs(5)).await;
    let before = replicas[0].status().await.unwrap();
    let leader = before.leader.unwrap() as usize - 1;
    let follower = before.leader.unwrap() as usize % 3;
    for (place, loaded) in [
        ("leader", &replicas[leader..=leader]),
        ("follower", &replicas[follower..=follower]),
        ("all", &replicas),
    ] {
        let work =
            async || loaded[0].read_within(Duration::MAX, |slow| (slow.count, slow.busy)).await.unwrap();
        let earlier = work().await;
        let started = Instant::now();
        let counts = flood(loaded, 60).await;
        for replica in &replicas {
            while replica.propose(Note(0, 0)).await.is_err() {
                sleep(Duration::from_millis(10)).await;
            }
        }
        let (count, busy) = work().await;
        let capacity = (count - earlier.0) as f64 / (busy - earlier.1).as_secs_f64();
        let drained = started.elapsed() - Duration::from_mins(1);
        let share = counts.iter().map(|at| at.answered).sum::<u64>() as f64
            / (capacity * started.elapsed().as_secs_f64());
        println!(
            "load at {place}: {:.0} % of {capacity:.0}/s answered, drained after {drained:.1?}: {counts:?}",
            100.0 * share
        );
        assert!(
            share >= 0.8 && drained < Duration::from_secs(2) && counts.iter().all(|at| at.undecided == 0)
        );
    }
    assert_eq!(replicas[0].status().await.unwrap().node.term, before.node.term, "there was an election");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_slow_to_apply_says_so_and_is_not_the_next_leader() {
    let machines = slow().map(|machine| Slow { is_durable: true, ..machine });
    let blockers = machines.each_ref().map(|machine| Unblock(Arc::clone(&machine.is_blocked)));
    let (cluster, replicas) = start(machines, Duration::from_mins(2)).await;
    // Without a reason against it, member 2 would succeed member 1.
    replicas[0].transfer_leader(1).await.unwrap();
    blockers[1].0.store(true, Ordering::Relaxed);
    replicas[0].propose(Note(0, 0)).await.unwrap();
    status_when(&replicas[1], |status| status.members[1].apply_lag > Some(Duration::from_millis(1100))).await;
    let e = replicas[1].within(Duration::from_millis(500)).propose(Note(0, 0)).await.unwrap_err();
    assert!(e.to_string().contains("this member is slow to apply"), "{e}");
    status_says(&replicas[0], "slow to apply").await;

    cluster.servers[&1].host.clone().shutdown().await;
    let status = status_when(&replicas[2], |status| status.leader.is_some_and(|leader| leader != 1)).await;
    assert_eq!(status.leader, Some(3), "{status}");
}

#[tokio::test(start_paused = true)]
async fn pending_commands_are_limited_in_bytes_and_one_group_gets_half() {
    let cluster = Cluster::new(1, |_| HostOptions::new().max_pending_bytes(1 << 20)).with_three().await;
    let (follower, _) = others(cluster.settle().await);
    let replica = cluster.replica(follower);
    let host = &cluster.servers[&follower].host;
    cluster.mesh.cut(&address(follower));
    let (accepted, refused): (Vec<_>, Vec<_>) =
        (0..100).map(|n| replica.submit(Note(n, 50_000))).partition(Result::is_ok);
    assert_eq!(accepted.len(), 10);
    assert!(refused.iter().all(|e| e.as_ref().is_err_and(|e| e.had_no_effect() && e.is_transient())));
    let other = found(host, GROUP + 1, [follower], Journal::default()).await;
    other.propose(Note(0, 50_000)).await.unwrap();

    cluster.mesh.heal();
    for proposal in accepted {
        assert_eq!(outcome(proposal.unwrap()).await.unwrap(), 1);
    }
    replica.propose(Note(100, 50_000)).await.unwrap();
    assert_eq!(cluster.journal().await.len(), 11);
}

/// The round trip is longer than the resend interval, so the leader receives two copies.
#[tokio::test(start_paused = true)]
async fn the_leader_appends_a_resent_command_once() {
    let cluster = Cluster::of_three(2).await;
    let leader = cluster.settle().await;
    let (first, second) = others(leader);
    once(cluster.replica(first).clone(), 0).await.unwrap();
    let before = cluster.replica(leader).status().await.unwrap().node;
    // Raised in steps, so that no election timeout passes without a heartbeat.
    for millis in [300, 600, 900] {
        [first, second]
            .iter()
            .for_each(|id| cluster.mesh.set_latency(&address(*id), Duration::from_millis(millis)));
        sleep(Duration::from_secs(2)).await;
    }
    once(cluster.replica(first).clone(), 1).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let after = cluster.replica(leader).status().await.unwrap().node;
    assert_eq!((after.term, after.last), (before.term, before.last + 1));
}

/// Real disks and TCP, because a simulated disk keeps the log in memory.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes gigabytes, and measures the memory of the whole process"]
async fn large_commands_stay_within_the_memory_bound() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = [1, 2, 3].map(|id| (id, seawall_test_support::ports::free_address()));
    let mut replicas = Vec::new();
    let mut clients = JoinSet::new();
    for id in 1..=3 {
        let log = seawall::raft::RaftOptions::new().create_by_default().node_id(id);
        let host = Host::start(dir.path().join(id.to_string()), log, addresses.clone()).await.unwrap();
        replicas.push(host.open(GROUP, Slow { cost: 10 * COST, ..Slow::default() }).await.unwrap());
        if id == 3 {
            host.init(GROUP, 1..=3).await.unwrap();
        }
    }

    let mut clock = interval(2 * COST);
    let mut peak_kib = 0;
    for replica in replicas.iter().cycle().take(5000) {
        clock.tick().await;
        let replica = replica.clone();
        clients.spawn(async move { replica.propose(Note(0, 256 << 10)).await.is_ok() });
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let kib = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse().ok());
        peak_kib = u64::max(peak_kib, kib.unwrap());
    }
    let answered = clients.join_all().await.into_iter().filter(|is_answered| *is_answered).count();
    println!("{answered} of 5000 answered; the three members took at most {} MiB together", peak_kib >> 10);
    assert!(answered > 0 && peak_kib >> 10 < 3 * 256);
}
