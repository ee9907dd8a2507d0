//! A seeded simulation of whole hosts whose operators misbehave, while clients write and read.
//!
//! The oracle knows only what the clients saw. The state is an append-only journal of unique
//! numbers, so a history is linearizable exactly if the final journal explains it (see
//! [`History::check`]). The seed fixes the operators' actions and the network's faults; Raft draws
//! its own timeouts. `SEAWALL_SEEDS=100` runs the seeds below 100, from `SEAWALL_FIRST_SEED` on.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Error, Guard, Host, HostOptions, Replica, StateMachine, Status};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster::{Cluster, GROUP, Journal, Note, Syncing, VERSIONED, address, host_with, once, others};
use crate::mesh::{Faults, Mesh};

const MAX_PENDING_BYTES: usize = 1 << 20;

/// A violated property.
type Checked<T = ()> = Result<T, String>;

/// A journal as one version of the application runs it. Version 1 misreads versioned commands.
struct Application(Journal, u32);

impl StateMachine for Application {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, Note(number, _): Note) -> u64 {
        self.0.apply(Note(if self.1 < 2 { number % VERSIONED.start } else { number }, 0))
    }

    fn required_version(command: &Note) -> u32 {
        Journal::required_version(command)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.0.save(to)
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.0.load(from)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum WriteOutcome {
    Unknown,
    NoEffect,
    /// At this logical time.
    Acknowledged(u64),
}

/// Times are readings of a counter that every event advances.
#[derive(Default)]
struct History {
    clock: u64,
    /// By number: the start time and the outcome.
    writes: BTreeMap<u64, (u64, WriteOutcome)>,
    /// Start time, end time, and the journal that was read.
    reads: Vec<(u64, u64, Vec<u64>)>,
}

impl History {
    fn now(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Gives each operation its place in `journal`, and checks that real time agrees with that
    /// order.
    fn check(&self, journal: &[u64]) -> Checked {
        let positions: BTreeMap<u64, usize> = journal.iter().copied().zip(1..).collect();
        if positions.len() != journal.len() || journal.iter().any(|number| !self.writes.contains_key(number))
        {
            return Err(
                "not linearizable: the journal has a duplicate, or a command that nobody proposed".to_owned()
            );
        }
        // Start, end, and rank: 2n for the nth write, 2n + 1 for a read of n writes.
        let mut operations = Vec::new();
        for (number, (start, outcome)) in &self.writes {
            match (outcome, positions.get(number)) {
                (WriteOutcome::Acknowledged(_), None) => {
                    return Err(format!("not linearizable: acknowledged write {number} is lost"));
                }
                (WriteOutcome::NoEffect, Some(_)) => {
                    return Err(format!("not linearizable: refused write {number} took effect"));
                }
                (WriteOutcome::Acknowledged(end), Some(position)) => {
                    operations.push((*start, *end, 2 * position))
                }
                (WriteOutcome::Unknown, Some(position)) => operations.push((*start, u64::MAX, 2 * position)),
                (_, None) => {}
            }
        }
        for (start, end, read) in &self.reads {
            if !journal.starts_with(read) {
                return Err("not linearizable: a read is not a prefix of the final journal".to_owned());
            }
            operations.push((*start, *end, 2 * read.len() + 1));
        }
        match operations.iter().any(|a| operations.iter().any(|b| a.1 < b.0 && a.2 > b.2)) {
            true => {
                Err("not linearizable: an operation is ordered before one that had already ended".to_owned())
            }
            false => Ok(()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Episode {
    CrossedAddress,
    WipedDirectory,
    MixedVersions,
    UnsafeRemoval,
    Overload,
    PowerFailure,
    BadNetwork,
    /// These hit the leader of a quiescent group.
    IdleLeaderCutOff,
    IdleLeaderRestarted,
    IdleLeaderHangs,
}

struct Server {
    replica: Replica<Application>,
    clients: JoinSet<()>,
    disk: SimDisk,
    host: (Host, Syncing),
}

struct Simulation {
    random: u64,
    disabled: Option<Guard>,
    mesh: Mesh,
    servers: BTreeMap<u64, Server>,
    /// By member: the highest protocol version and the application version of its next start.
    versions: BTreeMap<u64, (u8, u32)>,
    history: Arc<Mutex<History>>,
}

impl Simulation {
    fn draw(&mut self, below: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % below
    }

    /// Like the careless applications that the guards exist for, this calls `create` on every
    /// start.
    async fn start(&mut self, id: u64, disk: SimDisk) -> Checked {
        let (protocol, version) = self.versions[&id];
        let options =
            HostOptions::new().max_protocol(protocol).application_version(version).snapshot_every(40);
        let options = options.max_pending_bytes(MAX_PENDING_BYTES as u64).disable_guard(self.disabled);
        let host = host_with(&self.mesh, id, &disk, options.timeout(Duration::from_secs(2))).await;
        let replica = host.0.create(GROUP, [1, 2, 3], Application(Journal::default(), version)).await;
        let replica = replica.map_err(|e| format!("member {id} cannot start: {e}"))?;
        self.servers.insert(id, Server { replica, clients: JoinSet::new(), disk, host });
        Ok(())
    }

    async fn kill(&mut self, id: u64) -> SimDisk {
        let (mut server, chaos) = (self.servers.remove(&id).unwrap(), self.draw(1000));
        server.clients.shutdown().await;
        let disk = server.disk.clone();
        drop(server);
        disk.crash(CrashStyle::Chaos(chaos))
    }

    /// Starts a write with this much padding. Returns whether it was admitted.
    fn write(&mut self, id: u64, is_versioned: bool, padding: usize) -> bool {
        let (server, history) = (self.servers.get_mut(&id).unwrap(), Arc::clone(&self.history));
        let start = history.lock().now();
        let number = start + if is_versioned { VERSIONED.start } else { 0 };
        let submitted = server.replica.submit(Note(number, padding));
        let outcome = if submitted.is_ok() { WriteOutcome::Unknown } else { WriteOutcome::NoEffect };
        history.lock().writes.insert(number, (start, outcome));
        let Ok(mut proposal) = submitted else { return false };
        server.clients.spawn(async move {
            if proposal.answer().await.is_ok() {
                let mut history = history.lock();
                let end = history.now();
                history.writes.insert(number, (start, WriteOutcome::Acknowledged(end)));
            }
        });
        true
    }

    fn read(&mut self, id: u64) {
        let (server, history) = (self.servers.get_mut(&id).unwrap(), Arc::clone(&self.history));
        let (start, replica) = (history.lock().now(), server.replica.clone());
        server.clients.spawn(async move {
            if let Ok(journal) = replica.read(|application| application.0.0.clone()).await {
                let mut history = history.lock();
                let end = history.now();
                history.reads.push((start, end, journal));
            }
        });
    }

    /// Runs clients on random members for this many seconds.
    async fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 8 {
            let at = self.draw(self.servers.len() as u64) as usize;
            let id = *self.servers.keys().nth(at).unwrap();
            match self.draw(5) {
                0 | 1 => self.read(id),
                kind => drop(self.write(id, kind == 2, 0)),
            }
            sleep(Duration::from_millis(125)).await;
        }
    }

    /// Waits until every running member serves reads and may vote. Returns the leader.
    async fn await_health(&mut self) -> Checked<u64> {
        'attempts: for _ in 0..30 {
            self.run(1).await;
            let mut leader = None;
            for (id, server) in &self.servers {
                let status =
                    server.replica.status().await.map_err(|e| format!("member {id} has ended: {e}"))?;
                if status.node.forgotten.is_some() || server.replica.read(|_| ()).await.is_err() {
                    continue 'attempts;
                }
                leader = status.leader.filter(|leader| self.servers.contains_key(leader));
            }
            if let Some(leader) = leader {
                return Ok(leader);
            }
        }
        let mut statuses = String::new();
        for server in self.servers.values() {
            statuses
                .extend(server.replica.status().await.map(|status| format!("\n{status}\n  {}", status.node)));
        }
        Err(format!("unavailable although a majority is up:{statuses}"))
    }

    async fn play(&mut self, episode: Episode) -> Checked {
        let leader = self.await_health().await?;
        let (first, second) = others(leader);
        let (first, second) = if self.draw(2) == 0 { (first, second) } else { (second, first) };
        let anyone = 1 + self.draw(3);
        match episode {
            Episode::CrossedAddress => self.cross_address(anyone).await,
            Episode::WipedDirectory => {
                let of_first = self.kill(first).await;
                self.run(2).await;
                let of_leader = self.kill(leader).await;
                self.kill(second).await;
                self.start(second, SimDisk::new()).await?;
                self.start(first, of_first).await?;
                self.run(6).await;
                self.start(leader, of_leader).await?;
            }
            Episode::MixedVersions | Episode::PowerFailure => {
                if episode == Episode::MixedVersions {
                    self.versions.insert(anyone, (2, 2));
                }
                let (disk, seconds) = (self.kill(anyone).await, self.draw(4));
                self.run(seconds).await;
                self.start(anyone, disk).await?;
                self.run(4).await;
            }
            Episode::UnsafeRemoval => {
                let (disk, removed) = (self.kill(first).await, [leader, second][self.draw(2) as usize]);
                let result =
                    self.servers[&leader].replica.within(Duration::from_secs(10)).remove(removed).await;
                if !matches!(result, Err(Error::Refused { .. })) {
                    self.kill(removed).await;
                }
                self.await_health().await?;
                self.start(first, disk).await?;
            }
            Episode::Overload => {
                let accepted = (0..100).filter(|_| self.write(anyone, false, 30_000)).count() * 30_000;
                if accepted > MAX_PENDING_BYTES {
                    return Err(format!("unbounded memory: {accepted} bytes of commands are pending"));
                }
            }
            Episode::BadNetwork => {
                self.mesh.set_faults(Faults { lost: 5, repeated: 0, late: 5 });
                self.run(2).await;
                self.mesh.cut(&address(anyone));
                self.run(3).await;
                self.mesh.heal();
            }
            Episode::IdleLeaderCutOff | Episode::IdleLeaderRestarted | Episode::IdleLeaderHangs => {
                self.hit_idle_leader(episode).await?
            }
        }
        Ok(())
    }

    /// Waits, without clients, until a status satisfies `condition` on all of these members.
    async fn await_statuses(
        &self,
        ids: &[u64],
        what: &str,
        condition: impl Fn(&Status) -> bool,
    ) -> Checked<Status> {
        let mut statuses = Vec::new();
        for _ in 0..300 {
            statuses.clear();
            for id in ids {
                statuses.push(self.servers[id].replica.status().await.map_err(|e| e.to_string())?);
            }
            if statuses.iter().all(&condition) {
                return Ok(statuses.swap_remove(0));
            }
            sleep(Duration::from_millis(100)).await;
        }
        Err(format!("{what}: {}", statuses.iter().map(Status::to_string).collect::<Vec<_>>().join("\n")))
    }

    /// The group must elect another leader although no client asks for one. Clients then use the
    /// old leader too, which may still believe that it leads.
    async fn hit_idle_leader(&mut self, episode: Episode) -> Checked {
        let before = self.await_statuses(&[1, 2, 3], "not quiescent", |status| status.is_quiescent).await?;
        let leader = before.leader.ok_or("quiescent without a leader")?;
        match episode {
            Episode::IdleLeaderCutOff => self.mesh.cut(&address(leader)),
            Episode::IdleLeaderRestarted => {
                let disk = self.kill(leader).await;
                self.start(leader, disk).await?;
            }
            _ => {
                self.servers[&leader].host.1.stop();
                self.write(leader, false, 0);
            }
        }
        let is_replaced = |status: &Status| status.leader.is_some() && status.node.term > before.node.term;
        self.await_statuses(&<[u64; 2]>::from(others(leader)), "no new leader", is_replaced).await?;
        self.write(others(leader).0, false, 0);
        sleep(Duration::from_millis(50)).await;
        self.read(leader);
        self.run(2).await;
        self.mesh.heal();
        if episode == Episode::IdleLeaderHangs {
            let disk = self.kill(leader).await;
            self.start(leader, disk).await?;
        }
        Ok(())
    }

    /// The leader of a test cluster, which has a higher term, is given the victim's address.
    async fn cross_address(&mut self, victim: u64) {
        let disabled = self.disabled;
        let mut test = Cluster::new(0, |_| HostOptions::new());
        test.mesh = self.mesh.clone();
        let test = test.neighbour(move |_| HostOptions::new().disable_guard(disabled)).with_three().await;
        let term = self.servers[&victim].replica.status().await.map_or(0, |status| status.node.term);
        for round in 0..term + 2 {
            test.replica(1).within(Duration::from_secs(60)).transfer_leader(1 + round % 3).await.unwrap();
        }
        let (leader, _) = others(victim);
        test.replica(leader).within(Duration::from_secs(60)).transfer_leader(leader).await.unwrap();
        test.servers[&leader].host.set_address(victim, address(victim));
        once(test.replica(leader).clone(), 1 << 40).await.unwrap();
        self.run(4).await;
    }
}

/// Upgrades a cluster from protocol 1, then plays the episodes in an order that the seed decides.
async fn simulate(seed: u64, mut episodes: Vec<Episode>, disabled: Option<Guard>) -> Checked {
    let versions = (1..=3).map(|id| (id, (1, 1))).collect();
    let mut sim = Simulation {
        random: seed,
        disabled,
        mesh: Mesh::seeded(seed),
        servers: BTreeMap::new(),
        versions,
        history: Arc::default(),
    };
    for id in 1..=3 {
        sim.start(id, SimDisk::new()).await?;
    }
    for id in 1..=3 {
        sim.await_health().await?;
        sim.versions.insert(id, (2, 1));
        let disk = sim.kill(id).await;
        sim.start(id, disk).await?;
    }
    sim.run(2).await;
    while !episodes.is_empty() {
        let episode = episodes.swap_remove(sim.draw(episodes.len() as u64) as usize);
        sim.play(episode).await.map_err(|why| format!("{why} (during {episode:?})"))?;
    }
    let healthy = sim.await_health().await;
    sleep(Duration::from_secs(3)).await;
    let mut journals = Vec::new();
    for server in sim.servers.values() {
        journals.extend(server.replica.read(|application| application.0.0.clone()).await);
    }
    let history = sim.history.lock();
    journals.iter().try_for_each(|journal| history.check(journal))?;
    healthy?;
    assert!(
        journals.len() == 3 && journals[0].len() > 10 && history.reads.len() > 5,
        "the simulation did too little"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn misbehaving_operators_break_no_guarantee() {
    use Episode::*;
    let variable = |name, default: u64| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    for seed in variable("SEAWALL_FIRST_SEED", 0)..variable("SEAWALL_SEEDS", 3) {
        println!("seed {seed}");
        let mut episodes = vec![
            CrossedAddress,
            WipedDirectory,
            WipedDirectory,
            UnsafeRemoval,
            Overload,
            PowerFailure,
            BadNetwork,
            IdleLeaderCutOff,
            IdleLeaderRestarted,
            IdleLeaderHangs,
        ];
        episodes.extend([MixedVersions; 4]);
        if let Err(why) = simulate(seed, episodes, None).await {
            panic!("seed {seed}: {why}");
        }
    }
}

/// Negative controls: without each guard, the simulation reports the harm that the guard prevents.
#[tokio::test(start_paused = true)]
async fn the_simulation_notices_each_missing_guard() {
    for (guard, episode, harms) in [
        (Guard::ClusterIdentity, Episode::CrossedAddress, &["not linearizable", "contradicts"][..]),
        (Guard::DataLoss, Episode::WipedDirectory, &["is lost"]),
        (Guard::ApplicationVersion, Episode::MixedVersions, &["not linearizable"]),
        (Guard::LiveMajority, Episode::UnsafeRemoval, &["unavailable"]),
        (Guard::Admission, Episode::Overload, &["unbounded memory"]),
        (Guard::FailureDetection, Episode::IdleLeaderCutOff, &["no new leader"]),
    ] {
        let mut results = Vec::new();
        for seed in 0..5 {
            results.push(simulate(seed, vec![episode], Some(guard)).await);
            if results
                .iter()
                .any(|result| result.as_ref().is_err_and(|why| harms.iter().any(|harm| why.contains(harm))))
            {
                break;
            }
            assert!(seed < 4, "{guard:?}: {results:?}");
        }
    }
}
