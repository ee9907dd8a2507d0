//! Disks that are nearly full, and descriptors or memory that run out for a while.

use std::assert_matches;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use seawall::io::Disk as _;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall_replica::admin::cluster::{AnsweringHost, Cluster as ClusterView};
use seawall_replica::admin::health::summarize;
use seawall_replica::admin::{AdminCall, AdminClient, HostOverview, call_directly};
use seawall_replica::{
    Durable, Error, Factory, FailureReason, Host, HostOptions, InMemory, Partitions, Replica, StateMachine,
    TroubleReason,
};
use tokio::time::sleep;

use crate::cluster::{Cluster, Note, Syncing, found, found_on, host, host_with, once, status_with};
use crate::mesh::Mesh;

pub const DISK: u64 = 24 << 20;
const MESSAGE: usize = 32 << 10;
pub const EMFILE: i32 = 24;
const ENOMEM: i32 = 12;

/// Appends each command. An empty one deletes everything.
pub type Topic = InMemory<Vec<u8>, Vec<u8>, ()>;

fn topic() -> Topic {
    InMemory::new(Vec::new(), |data, message| match message.is_empty() {
        true => data.clear(),
        false => data.extend(message),
    })
}

pub struct Broker {
    host: Host,
    disk: SimDisk,
    metadata: Replica<Topic>,
    pub topic: Replica<Topic>,
    _syncing: Syncing,
}

pub async fn brokers(spaces: impl AsRef<[Option<u64>]>, options: fn() -> HostOptions) -> Vec<Broker> {
    let spaces = spaces.as_ref();
    let last = spaces.len() as u64;
    let mesh = Mesh::default();
    let mut brokers = Vec::new();
    for (id, space) in (1..).zip(spaces) {
        let disk = SimDisk::new();
        disk.set_space(*space);
        let (host, syncing) = host_with(&mesh, id, &disk, options()).await;
        let start = async |group| match id == last {
            true => found(&host, group, 1..=last, topic()).await,
            false => host.open(group, topic()).await.unwrap(),
        };
        let (metadata, topic) = (start(0).await, start(1).await);
        brokers.push(Broker { host, disk, metadata, topic, _syncing: syncing });
    }
    sleep(Duration::from_secs(5)).await;
    brokers
}

/// Floods a topic until its snapshots no longer free enough space.
pub async fn exhaust(topic: &Replica<Topic>) {
    for _ in 0..10 {
        assert_lacks_space(flood(topic).await);
        sleep(Duration::from_secs(15)).await;
        if topic.propose(vec![1]).await.is_err() {
            return;
        }
    }
    panic!("the disks never stay nearly full");
}

/// Writes 1.6 MB a second until a command fails, or more than a disk holds.
async fn flood(topic: &Replica<Topic>) -> Result<(), Error> {
    for _ in 0..DISK as usize / MESSAGE {
        topic.propose(vec![1; MESSAGE]).await?;
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

pub fn assert_lacks_space(result: Result<(), Error>) {
    let e = result.unwrap_err();
    assert!(e.had_no_effect() && e.is_transient() && e.to_string().contains("are nearly full"), "{e}");
}

#[tokio::test(start_paused = true)]
async fn a_large_group_is_refused_before_the_disks_are_full_and_a_small_one_is_not() {
    let brokers = brokers([Some(DISK); 3], HostOptions::new).await;
    exhaust(&brokers[0].topic).await;
    let mut has_number = false;
    for broker in &brokers {
        let refused = broker.topic.propose(vec![1]).await;
        has_number |= refused.as_ref().is_err_and(|e| e.to_string().contains("more bytes of free space"));
        assert_lacks_space(refused);
        broker.metadata.propose(b"delete the topic".to_vec()).await.unwrap();
        assert!(broker.disk.free_space().unwrap() > 0);
    }
    assert!(has_number, "no member says how much space it needs");

    for broker in &brokers {
        broker.host.delete_group(1).await.unwrap();
    }
    let next = found_on(brokers.iter().map(|broker| &broker.host), 2, 1..=3, |_| topic()).await;
    sleep(Duration::from_secs(10)).await;
    for _ in 0..100 {
        next[0].propose(vec![1; MESSAGE]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_accepted_on_nearly_full_disks_and_frees_their_space() {
    let brokers = brokers([Some(DISK); 3], HostOptions::new).await;
    exhaust(&brokers[0].topic).await;
    // Two nearly full disks end the flood. The third may be a block short of that, and would then
    // keep the usual 8 MiB of entries below its snapshot.
    brokers.iter().for_each(|broker| broker.disk.set_space(Some(DISK - (512 << 10))));
    sleep(Duration::from_secs(1)).await;
    brokers[1].topic.freeing_space().propose(Vec::new()).await.unwrap();
    sleep(Duration::from_secs(8)).await;
    for broker in &brokers {
        assert!(broker.disk.free_space().unwrap() > DISK / 2);
        broker.topic.propose(vec![1; MESSAGE]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_with_space_refuses_only_if_it_has_no_majority_with_space() {
    let one_short = brokers([None, None, Some(DISK)], HostOptions::new).await;
    one_short[0].topic.transfer_leader(1).await.unwrap();
    flood(&one_short[0].topic).await.unwrap();

    let two_short = brokers([None, Some(DISK), Some(DISK)], HostOptions::new).await;
    assert_lacks_space(flood(&two_short[0].topic).await);
    two_short[1].disk.set_space(None);
    sleep(Duration::from_secs(3)).await;
    two_short[0].topic.propose(vec![1; MESSAGE]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_state_is_smaller_than_it_seems_accepts_commands_again() {
    // With 50 messages the group has no snapshot yet, and with 150 an outdated one. The first needs
    // a sole voter, because a founder saves a snapshot for the other voters.
    for (messages, voters) in [(50, 1), (150, 3)] {
        let brokers = brokers(vec![None; voters], HostOptions::new).await;
        for _ in 0..messages {
            brokers[0].topic.propose(vec![1; MESSAGE]).await.unwrap();
        }
        brokers[0].topic.propose(Vec::new()).await.unwrap();
        brokers.iter().for_each(|broker| broker.disk.set_space(Some(DISK)));
        sleep(Duration::from_secs(5)).await;
        for broker in &brokers {
            broker.topic.propose(vec![1]).await.unwrap();
            assert!(broker.topic.status().await.unwrap().node.first > messages - 5, "the entries are kept");
        }
    }
}

/// Other files may have filled the disk.
#[tokio::test(start_paused = true)]
async fn only_an_explicit_minimum_refuses_a_group_that_does_not_grow() {
    for (options, accepts) in
        [(HostOptions::new as fn() -> HostOptions, true), (|| HostOptions::new().min_free_bytes(DISK), false)]
    {
        let brokers = brokers([None; 3], options).await;
        let topic = &brokers[0].topic;
        topic.propose(vec![1; 100_000]).await.unwrap();
        // Enough for a snapshot, which shows the size of the group.
        for _ in 0..140 {
            topic.propose(vec![1; MESSAGE]).await.unwrap();
        }
        brokers.iter().for_each(|broker| broker.disk.set_space(Some(DISK)));
        sleep(Duration::from_secs(3)).await;
        for _ in 0..200 {
            assert_eq!(topic.propose(vec![1]).await.is_ok(), accepts);
        }
        assert_lacks_space(flood(topic).await);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_host_stops_reporting_a_full_disk_when_the_space_has_returned() {
    let brokers = brokers([None; 3], HostOptions::new).await;
    let Broker { host, disk, topic, .. } = &brokers[2];
    let overview = async || {
        let overview =
            call_directly(host, AdminCall::Overview { first_group: 0 }, Duration::from_secs(5)).await;
        serde_json::from_value::<HostOverview>(overview.unwrap()).unwrap()
    };
    let has_been_full = || host.log().unwrap().wal().health().full.is_some();
    disk.set_space(Some(0));
    while !has_been_full() {
        topic.propose(vec![1; 4096]).await.unwrap();
    }
    sleep(Duration::from_secs(3)).await;
    assert!(overview().await.is_disk_full);

    disk.set_space(None);
    sleep(Duration::from_secs(5)).await;
    assert!(has_been_full(), "the log has needed a segment, so this test shows nothing");
    let overview = overview().await;
    assert_eq!(
        (overview.is_disk_full, overview.is_short_of_space, overview.log_problem),
        (false, false, None)
    );
}

pub fn lacking(errno: i32) -> FaultPlan {
    let calls = [Call::Create, Call::Open, Call::List].into_iter();
    calls.fold(FaultPlan::none(), |plan, call| plan.with(Trigger::From(call, 0), Fault::Os(errno)))
}

#[tokio::test(start_paused = true)]
async fn a_replica_resumes_when_it_has_descriptors_or_memory_again() {
    for errno in [EMFILE, ENOMEM] {
        let cluster = Cluster::of_three(1).await;
        cluster.settle().await;
        cluster.replica(1).transfer_leader(1).await.unwrap();
        let disk = &cluster.servers[&3].disk;
        disk.plan(lacking(errno));
        for command in 0..40 {
            cluster.replica(1).propose(Note(command, 50_000)).await.unwrap();
        }
        status_with(cluster.replica(3), TroubleReason::Shortage).await;
        sleep(Duration::from_secs(15)).await;
        disk.plan(FaultPlan::none());
        once(cluster.replica(3).clone(), 40).await.unwrap();
        assert_eq!(cluster.journal().await, Vec::from_iter(0..=40));
    }
}

/// A counter in a database that cannot be opened or written while the flag is set.
#[derive(Clone, Default)]
struct Database {
    lacks_memory: Arc<AtomicBool>,
    sum: u64,
}

impl Database {
    fn call(&self) -> io::Result<()> {
        match self.lacks_memory.load(Ordering::Relaxed) {
            true => Err(io::ErrorKind::OutOfMemory.into()),
            false => Ok(()),
        }
    }
}

impl Factory for Database {
    type Machine = Database;

    fn open(&self, _: u64) -> io::Result<Database> {
        self.call().map(|()| self.clone())
    }
}

impl StateMachine for Database {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, add: u64) -> u64 {
        self.sum += add;
        self.sum
    }

    fn save(&self, to: &mut dyn io::Write) -> io::Result<()> {
        to.write_all(&self.sum.to_le_bytes())
    }

    fn load(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes).map(|()| self.sum = u64::from_le_bytes(bytes))
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Database {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, _: &[u8]) -> io::Result<()> {
        self.call()
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_whose_database_has_met_a_shortage_is_started_again() {
    let database = Database::default();
    let disk = SimDisk::new();
    let (first, syncing) = host(&Mesh::default(), 1, &disk).await;
    let partitions = Partitions::start(&first, .., database.clone()).await.unwrap();
    partitions.init_new(7, [1]).await.unwrap();
    let replica = partitions.get(7).unwrap();
    replica.propose(1).await.unwrap();

    database.lacks_memory.store(true, Ordering::Relaxed);
    assert_matches!(replica.propose(2).await, Err(Error::Failed { .. }));
    sleep(Duration::from_secs(15)).await;
    assert_eq!(first.failure(7), Some(FailureReason::Shortage));
    database.lacks_memory.store(false, Ordering::Relaxed);
    sleep(Duration::from_secs(6)).await;
    assert_eq!(partitions.get(7).unwrap().propose(4).await.unwrap(), 7);

    // The shortage may also be there at the host's start.
    drop((first, syncing, partitions, replica));
    database.lacks_memory.store(true, Ordering::Relaxed);
    let (second, _syncing) = host(&Mesh::default(), 1, &disk.crash(CrashStyle::KeepAll)).await;
    let partitions = Partitions::start(&second, .., database.clone()).await.unwrap();
    assert!(partitions.get(7).is_none());
    database.lacks_memory.store(false, Ordering::Relaxed);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(partitions.get(7).unwrap().propose(8).await.unwrap(), 15);
}

/// The log needs a whole segment, which is more than this host keeps free.
#[tokio::test(start_paused = true)]
async fn the_status_of_a_full_disk_names_enough_space() {
    let mut cluster = Cluster::new(1, |_| HostOptions::new().min_free_bytes(100 << 10));
    cluster.found(1).await;
    let disk = &cluster.servers[&1].disk;
    disk.set_space(Some(DISK));
    once(cluster.replica(1).clone(), 0).await.unwrap();
    let used = DISK - disk.free_space().unwrap();
    disk.set_space(Some(used));
    while cluster.replica(1).propose(Note(1, MESSAGE)).await.is_ok() {}

    let call = AdminCall::Overview { first_group: 0 };
    let overview = call_directly(&cluster.servers[&1].host, call, Duration::from_mins(1)).await.unwrap();
    let overview = serde_json::from_value(overview).unwrap();
    let host = AnsweringHost { client: AdminClient::new("unused"), overview };
    let problems = summarize(&ClusterView::merge(vec![host], Vec::new()).unwrap(), None).problems;
    let text = &problems[0].text;
    assert!(text.starts_with("host 1: the disk is full"), "{text}");
    let (_, amount) = text.split_once(" needs ").unwrap();
    let bytes: u64 = amount.split(' ').next().unwrap().parse().unwrap();

    disk.set_space(Some(used + bytes));
    sleep(Duration::from_secs(10)).await;
    let log = cluster.servers[&1].host.log().unwrap();
    assert!(log.wal().health().full.is_none(), "{text}");
}
