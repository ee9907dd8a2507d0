//! Hosts on simulated disks, connected by a [`Mesh`], usually in paused time.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{RaftLog, RaftOptions, Recovered};
use seawall::{Batch, Options};
use seawall_replica::{
    Data, Error, Host, HostOptions, Partitions, Proposal, Replica, StateMachine, Status, TroubleReason,
};
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::mesh::Mesh;

pub const GROUP: u64 = 7;
const IDS: RangeInclusive<u64> = 1..=5;

/// A number, and a count of padding bytes.
#[derive(Clone, Copy, Debug)]
pub struct Note(pub u64, pub usize);

/// A command that can be encoded, and whose decoder panics.
pub const UNREADABLE: u64 = u64::MAX - 1;

/// A command on which the state machine panics.
pub const POISON: u64 = u64::MAX;

/// Commands in this range require application version 2.
pub const VERSIONED: std::ops::Range<u64> = 1 << 60..1 << 61;

impl Data for Note {
    fn encode(&self) -> Result<Vec<u8>, Box<dyn std::error::Error + Send + Sync>> {
        Ok([&self.0.to_le_bytes()[..], &vec![0; self.1]].concat())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let (number, space) = bytes.split_first_chunk().ok_or("too short")?;
        let number = u64::from_le_bytes(*number);
        assert_ne!(number, UNREADABLE, "a command whose decoder has a fault");
        Ok(Note(number, space.len()))
    }
}

/// Records the numbers in order, and answers how often it has seen this one.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Journal(pub Vec<u64>);

impl StateMachine for Journal {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, Note(command, _): Note) -> u64 {
        assert_ne!(command, POISON, "a command that the state machine does not survive");
        self.0.push(command);
        self.0.iter().filter(|known| **known == command).count() as u64
    }

    fn required_version(command: &Note) -> u32 {
        if VERSIONED.contains(&command.0) { 2 } else { 0 }
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.0.iter().try_for_each(|command| to.write_all(&command.to_le_bytes()))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.0 = bytes.as_chunks().0.iter().map(|c| u64::from_le_bytes(*c)).collect();
        Ok(())
    }
}

pub struct Server<M = Journal> {
    pub host: Host,
    pub replica: Replica<M>,
    pub disk: SimDisk,
    pub syncing: Syncing,
}

pub struct Cluster<M = Journal> {
    pub mesh: Mesh,
    /// The address list and, by member id, the options that hosts are started with.
    pub addresses: Vec<(u64, String)>,
    pub options: Box<dyn Fn(u64) -> HostOptions>,
    pub servers: BTreeMap<u64, Server<M>>,
}

pub fn address(id: u64) -> String {
    format!("member-{id}")
}

/// Syncs a log every two milliseconds until it is dropped. A log without threads syncs only for a
/// waiting caller.
pub struct Syncing(AbortHandle);

impl Syncing {
    /// To the host, the disk hangs from now on.
    pub fn stop(&self) {
        self.0.abort();
    }
}

impl Drop for Syncing {
    fn drop(&mut self) {
        self.stop();
    }
}

pub fn log_options(id: Option<u64>) -> RaftOptions {
    let options =
        RaftOptions::new().create_by_default().wal(Options::new().threads(false).segment_size(256 << 10));
    id.into_iter().fold(options, RaftOptions::node_id)
}

/// Opens a log on this disk.
pub fn log(id: Option<u64>, disk: &SimDisk) -> (RaftLog, Syncing) {
    let log = log_options(id).open_on(Arc::new(disk.clone())).unwrap();
    let syncing = start_syncing(&log);
    (log, syncing)
}

pub fn start_syncing(log: &RaftLog) -> Syncing {
    let wal = log.wal().clone();
    let mut clock = tokio::time::interval(Duration::from_millis(2));
    let syncing = tokio::spawn(async move {
        loop {
            clock.tick().await;
            if wal.durable_lsn() < wal.next_lsn() {
                wal.commit(Batch::new()).unwrap();
            }
        }
    });
    Syncing(syncing.abort_handle())
}

/// A host on this disk.
pub async fn host(mesh: &Mesh, id: u64, disk: &SimDisk) -> (Host, Syncing) {
    host_with(mesh, id, disk, HostOptions::new()).await
}

pub async fn host_with(mesh: &Mesh, id: u64, disk: &SimDisk, options: HostOptions) -> (Host, Syncing) {
    host_among(mesh, id, disk, options, &IDS.map(|id| (id, address(id))).collect::<Vec<_>>()).await
}

pub async fn host_among(
    mesh: &Mesh,
    id: u64,
    disk: &SimDisk,
    options: HostOptions,
    addresses: &[(u64, String)],
) -> (Host, Syncing) {
    let (log, syncing) = log(Some(id), disk);
    let (_, own) = addresses.iter().find(|(member, _)| *member == id).unwrap();
    (options.drivers(2).transport(mesh.listen(own)).start(log, addresses.to_vec()).await.unwrap(), syncing)
}

/// Starts a voter's replica and founds its group, which the other voters have opened. Most hosts
/// here list spare ones that do not run. [`Host::init`] would wait for those, so this calls
/// [`Partitions::init_new`], which asks only the voters.
pub async fn found<M: StateMachine>(
    host: &Host,
    group: u64,
    voters: impl IntoIterator<Item = u64>,
    machine: M,
) -> Replica<M> {
    let no_factory = |_| -> M { unreachable!("the replica is started by hand") };
    let partitions = Partitions::start(host, group..=group, no_factory).await.unwrap();
    let replica = host.open(group, machine).await.unwrap();
    let voters = Vec::from_iter(voters);
    // On a slow network or a busy machine, one call may time out.
    for attempt in 1.. {
        match partitions.init_new(group, voters.clone()).await {
            Ok(_) => break,
            Err(e) => assert!(e.is_transient() && attempt < 20, "{e}"),
        }
    }
    replica
}

/// Starts a replica on each host, and [founds](found) their group. Returns once all have it.
pub async fn found_on<'a, M: StateMachine>(
    hosts: impl IntoIterator<Item = &'a Host>,
    group: u64,
    voters: impl IntoIterator<Item = u64>,
    mut machine: impl FnMut(u64) -> M,
) -> Vec<Replica<M>> {
    let hosts = Vec::from_iter(hosts);
    let (last, others) = hosts.split_last().unwrap();
    let mut replicas = Vec::new();
    for host in others {
        replicas.push(host.open(group, machine(host.id())).await.unwrap());
    }
    replicas.push(found(last, group, voters, machine(last.id())).await);
    for replica in &replicas {
        status_when(replica, |status| status.is_protected && status.node.forgotten.is_none()).await;
    }
    replicas
}

/// Polls a replica's status until it satisfies the condition.
pub async fn status_when<M: StateMachine>(
    replica: &Replica<M>,
    condition: impl Fn(&Status) -> bool,
) -> Status {
    for _ in 0..1200 {
        let status = replica.status().await.unwrap();
        if condition(&status) {
            return status;
        }
        sleep(Duration::from_millis(50)).await;
    }
    panic!("the condition was never met: {}", replica.status().await.unwrap());
}

pub async fn status_with<M: StateMachine>(replica: &Replica<M>, trouble: TroubleReason) -> Status {
    status_when(replica, |status| status.trouble_reasons.contains(&trouble)).await
}

/// For the tests of what an operator reads.
pub async fn status_says<M: StateMachine>(replica: &Replica<M>, text: &str) -> Status {
    status_when(replica, |status| status.to_string().contains(text)).await
}

/// The two other members of a group of three.
pub fn others(id: u64) -> (u64, u64) {
    (1 + id % 3, 1 + (id + 1) % 3)
}

impl<M: StateMachine> Cluster<M> {
    /// No hosts yet.
    pub fn empty(seed: u64, options: impl Fn(u64) -> HostOptions + 'static) -> Self {
        let addresses = IDS.map(|id| (id, address(id))).collect();
        Cluster { mesh: Mesh::seeded(seed), addresses, options: Box::new(options), servers: BTreeMap::new() }
    }

    pub async fn start_with(&mut self, id: u64, disk: SimDisk, machine: M) -> Result<(), Error> {
        let (host, syncing) = host_among(&self.mesh, id, &disk, (self.options)(id), &self.addresses).await;
        let replica = host.open(GROUP, machine).await?;
        self.servers.insert(id, Server { host, replica, disk, syncing });
        Ok(())
    }

    /// Starts a host for each state machine, on an empty disk, and founds their group.
    pub async fn found_with(&mut self, machines: impl IntoIterator<Item = M>) {
        let machines = BTreeMap::from_iter((1..).zip(machines));
        self.found_among(1..=machines.len() as u64, machines).await;
    }

    /// The same for the hosts with these ids. Any other voter is down.
    async fn found_among(&mut self, voters: RangeInclusive<u64>, mut machines: BTreeMap<u64, M>) {
        let mut started = Vec::new();
        for &id in machines.keys() {
            let disk = SimDisk::new();
            started
                .push((host_among(&self.mesh, id, &disk, (self.options)(id), &self.addresses).await, disk));
        }
        let hosts = started.iter().map(|((host, _), _)| host);
        let replicas = found_on(hosts, GROUP, voters, |id| machines.remove(&id).unwrap()).await;
        for (((host, syncing), disk), replica) in started.into_iter().zip(replicas) {
            self.servers.insert(host.id(), Server { host, replica, disk, syncing });
        }
    }

    pub fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.servers.values().map(|server| &server.host)
    }

    pub fn replica(&self, id: u64) -> &Replica<M> {
        &self.servers[&id].replica
    }

    /// Stops a host as a power failure would. Returns its disk.
    pub fn kill(&mut self, id: u64, style: CrashStyle) -> SimDisk {
        let disk = self.servers.remove(&id).unwrap().disk;
        disk.crash(style)
    }

    /// Waits until the group is protected, and makes member 1 its leader.
    pub async fn elect_first(&self) {
        for server in self.servers.values() {
            status_when(&server.replica, |status| status.is_protected).await;
        }
        self.replica(1).transfer_leader(1).await.unwrap();
    }

    pub fn stored(&self, id: u64) -> Recovered {
        self.servers[&id].host.log().unwrap().group(GROUP).unwrap().recovered()
    }

    /// The size of a member's files with this ending.
    pub fn file_bytes(&self, id: u64, ending: &str) -> usize {
        let disk = &self.servers[&id].disk;
        let names = disk.files().into_iter().filter(|name| name.ends_with(ending));
        names.filter_map(|name| disk.contents(&name)).map(|bytes| bytes.len()).sum()
    }
}

impl Cluster {
    /// An [empty](Cluster::empty) cluster whose state machine is a [`Journal`].
    pub fn new(seed: u64, options: impl Fn(u64) -> HostOptions + 'static) -> Cluster {
        Cluster::empty(seed, options)
    }

    /// A group of three.
    pub async fn of_three(seed: u64) -> Cluster {
        Cluster::new(seed, |_| HostOptions::new()).with_three().await
    }

    pub async fn with_three(mut self) -> Cluster {
        self.found(3).await;
        self
    }

    /// Starts the hosts from 1 to `voters` on empty disks, and founds their group.
    pub async fn found(&mut self, voters: u64) {
        self.found_with((1..=voters).map(|_| Journal::default())).await;
    }

    /// Founds a group of three while one voter is down.
    pub async fn found_without(&mut self, down: u64) {
        let machines = (1..=3).filter(|id| *id != down).map(|id| (id, Journal::default()));
        self.found_among(1..=3, machines.collect()).await;
    }

    /// Founds the group on the running hosts, which have deleted it.
    pub async fn found_again(&mut self, voters: RangeInclusive<u64>) {
        let replicas = found_on(self.hosts(), GROUP, voters, |_| Journal::default()).await;
        for (server, replica) in self.servers.values_mut().zip(replicas) {
            server.replica = replica;
        }
    }

    /// Another cluster on the same network, with the same member ids and no hosts yet.
    pub fn neighbour(&self, options: impl Fn(u64) -> HostOptions + 'static) -> Cluster {
        let addresses = IDS.map(|id| (id, format!("test-{id}"))).collect();
        Cluster { mesh: self.mesh.clone(), addresses, options: Box::new(options), servers: BTreeMap::new() }
    }

    /// Waits until every member has a cluster id and has caught up. Returns the leader.
    pub async fn settle(&self) -> u64 {
        for server in self.servers.values() {
            status_when(&server.replica, |status| {
                status.cluster_id.is_some() && status.leader.is_some() && status.node.forgotten.is_none()
            })
            .await;
        }
        sleep(Duration::from_millis(500)).await;
        self.leader().await
    }

    pub async fn restart(&mut self, id: u64) {
        let disk = self.kill(id, CrashStyle::KeepAll);
        self.start(id, disk).await;
    }

    pub async fn start(&mut self, id: u64, disk: SimDisk) {
        self.start_with(id, disk, Journal::default()).await.unwrap();
    }

    pub async fn leader(&self) -> u64 {
        for _ in 0..1000 {
            if let Some((id, _)) = self.servers.iter().find(|(_, server)| server.replica.is_leader()) {
                return *id;
            }
            sleep(Duration::from_millis(50)).await;
        }
        panic!("nobody leads");
    }

    /// The journal, once it is the same on all members.
    pub async fn journal(&self) -> Vec<u64> {
        let mut all = Vec::new();
        for _ in 0..1000 {
            all.clear();
            for server in self.servers.values() {
                // Stale states can be equal too, as when all members have just restarted.
                let replica = server.replica.within(Duration::from_mins(10));
                all.push(replica.read(Clone::clone).await.unwrap().0);
            }
            // The logs also store their commit indexes in this time.
            sleep(Duration::from_millis(50)).await;
            if all.windows(2).all(|pair| pair[0] == pair[1]) {
                return all.pop().unwrap();
            }
        }
        panic!("members differ: {all:?}");
    }
}

/// Commands that [`fill`] proposes.
pub const FILL: u64 = 1300;

/// Proposes enough for a snapshot to be saved and the log to be compacted.
pub async fn fill(replica: &Replica<Journal>, from: u64) {
    for first in (from..from + FILL).step_by(100) {
        let proposals: Vec<_> =
            (first..first + 100).map(|number| replica.submit(Note(number, 8 << 10)).unwrap()).collect();
        for mut proposal in proposals {
            assert_eq!(proposal.answer().await.unwrap(), 1);
        }
    }
    status_when(replica, |status| status.node.first > 1).await;
}

/// The retry loop of the guide. Its rounds are counted, because a loop that never waits would
/// starve a timeout.
pub async fn outcome(mut proposal: Proposal<Journal>) -> Result<u64, Error> {
    for _ in 0..100 {
        match proposal.answer().await {
            Err(e) if e.is_transient() => {}
            done => return done,
        }
    }
    panic!("the loop does not end");
}

/// Proposes a command until it is answered, and asserts that it was applied once.
pub async fn once(replica: Replica<Journal>, command: u64) -> Result<(), Error> {
    let count = outcome(replica.submit(Note(command, 0))?).await?;
    assert_eq!(count, 1, "{command} was applied {count} times");
    Ok(())
}
