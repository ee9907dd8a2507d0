//! A database with snapshots on demand: no file is kept, and members still catch up.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::io::{Access, Disk as _};
use seawall_replica::admin::cluster::{AnsweringHost, Cluster};
use seawall_replica::admin::health::{Summary, Verdict, summarize};
use seawall_replica::admin::{AdminCall, AdminClient, call_directly, check_restorable};
use seawall_replica::{Durable, Error, HostOptions, SnapshotView, StateMachine, TroubleReason};
use tokio::time::sleep;

use crate::cluster::{Journal, Note, address, status_when, status_with};

/// Makes a snapshot longer than the chunks that a transfer buffers.
const BALLAST: usize = 3 << 20;

#[derive(Clone, Default)]
struct Transaction {
    journal: Journal,
    position: Option<Vec<u8>>,
}

/// A database that syncs only when it is told to. Its clones share the synced transaction.
#[derive(Clone, Default)]
pub struct Database {
    open: Transaction,
    synced: Arc<Mutex<Transaction>>,
    lacks_view: bool,
    has_broken_view: bool,
    /// `load` waits while a test holds this lock.
    load_gate: Arc<tokio::sync::Mutex<()>>,
    /// The same for `save`, in the middle of its data.
    save_gate: Arc<tokio::sync::Mutex<()>>,
}

impl Database {
    fn after_power_failure(&self) -> Database {
        Database { open: self.synced.lock().clone(), ..self.clone() }
    }
}

impl StateMachine for Database {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, command: Note) -> u64 {
        self.open.journal.apply(command)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&vec![0; BALLAST])?;
        drop(self.save_gate.blocking_lock());
        if self.has_broken_view { Err(io::Error::other("a broken view")) } else { self.open.journal.save(to) }
    }

    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        let copy = self.clone();
        Ok((!self.lacks_view).then(|| SnapshotView::new(move |to| copy.save(to))))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        drop(self.load_gate.blocking_lock());
        from.read_exact(&mut vec![0; BALLAST])?;
        self.open.journal.load(from)
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        Some(self)
    }
}

impl Durable for Database {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.open.position.clone())
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        self.open.position = Some(position.to_vec());
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        *self.synced.lock() = self.open.clone();
        Ok(())
    }
}

pub type Databases = crate::cluster::Cluster<Database>;

fn options(is_on_demand: bool) -> HostOptions {
    HostOptions::new().snapshot_every(10).snapshots_on_demand(is_on_demand).timeout(Duration::from_mins(1))
}

impl Databases {
    /// A group that has applied 55 commands.
    async fn of(databases: &[Database], is_on_demand: bool) -> Databases {
        let mut cluster = Databases::empty(3, move |_| options(is_on_demand));
        cluster.found_with(databases.iter().cloned()).await;
        cluster.elect_first().await;
        cluster.propose(0..55).await;
        cluster
    }

    async fn propose(&self, commands: std::ops::Range<u64>) {
        for command in commands {
            assert_eq!(self.replica(1).propose(Note(command, 0)).await.unwrap(), 1);
        }
        sleep(Duration::from_secs(1)).await;
    }

    async fn assert_has(&self, id: u64, commands: u64) {
        let journal = self.replica(id).read(|database| database.open.journal.0.clone()).await.unwrap();
        assert_eq!(journal, Vec::from_iter(0..commands), "member {id}");
    }

    /// The result of `seawall cluster status`.
    async fn summary(&self) -> Summary {
        let mut hosts = Vec::new();
        for member in self.servers.values() {
            let call = AdminCall::Overview { first_group: 0 };
            let overview = call_directly(&member.host, call, Duration::from_secs(5)).await.unwrap();
            let overview = serde_json::from_value(overview).unwrap();
            hosts.push(AnsweringHost { client: AdminClient::new("unused"), overview });
        }
        summarize(&Cluster::merge(hosts, Vec::new()).unwrap(), None)
    }
}

fn snapshot_index(file_name: &str) -> Option<u64> {
    u64::from_str_radix(file_name.strip_suffix(".snap")?.split('-').nth(1)?, 16).ok()
}

fn three() -> [Database; 3] {
    Default::default()
}

#[tokio::test(start_paused = true)]
async fn the_log_is_compacted_behind_a_sync_and_a_new_member_gets_a_view() {
    let databases = three();
    let mut cluster = Databases::of(&databases, true).await;
    let disk = cluster.kill(2, CrashStyle::KeepAll);
    cluster.start_with(2, disk, databases[1].after_power_failure()).await.unwrap();
    cluster.start_with(4, SimDisk::new(), Database::default()).await.unwrap();
    cluster.replica(1).add_learner(4).await.unwrap();
    cluster.propose(55..60).await;
    for id in 1..=4 {
        cluster.assert_has(id, 60).await;
        assert!(cluster.stored(id).first_index > 30);
    }
    assert_eq!(cluster.replica(2).status().await.unwrap().snapshots_received, 0);
    sleep(Duration::from_secs(5)).await;
    assert_eq!([1, 2, 3, 4].map(|id| cluster.file_bytes(id, ".snap")), [0; 4]);
}

/// In real time, because a blocked thread would stop the paused clock.
#[tokio::test]
async fn the_log_is_kept_for_a_member_that_loads_for_thousands_of_ticks() {
    let mut cluster = Databases::empty(3, |_| options(true).tick(Duration::from_millis(1)));
    cluster.found_with([Database::default()]).await;
    cluster.propose(0..55).await;
    let slow = Database::default();
    let gate = Arc::clone(&slow.load_gate).lock_owned().await;
    cluster.start_with(2, SimDisk::new(), slow).await.unwrap();
    cluster.replica(1).add_learner(2).await.unwrap();
    status_when(cluster.replica(2), |_| cluster.file_bytes(2, ".snap") > BALLAST).await;
    for round in 0..5 {
        cluster.propose(55 + 30 * round..85 + 30 * round).await;
    }
    drop(gate);
    cluster.assert_has(2, 205).await;
    assert_eq!(cluster.replica(2).status().await.unwrap().snapshots_received, 1);
    assert_eq!(cluster.replica(1).status().await.unwrap().troubles, [""; 0]);
}

/// A slow read keeps the snapshot from being loaded, so this runs in real time too.
#[tokio::test]
async fn a_snapshot_that_becomes_corrupt_before_it_is_loaded_is_sent_again() {
    for is_on_demand in [false, true] {
        let mut cluster = Databases::empty(3, move |_| options(is_on_demand).tick(Duration::from_millis(10)));
        cluster.found_with([Database::default()]).await;
        cluster.propose(0..55).await;
        cluster.start_with(2, SimDisk::new(), Database::default()).await.unwrap();
        let (begun, has_begun) = tokio::sync::oneshot::channel();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let learner = cluster.replica(2).clone();
        let runtime = tokio::runtime::Handle::current();
        let read = tokio::task::spawn_blocking(move || {
            runtime.block_on(
                learner
                    .read_within(Duration::MAX, move |_| begun.send(()).is_ok() && released.recv().is_ok()),
            )
        });
        has_begun.await.unwrap();
        let without_learner = cluster.replica(1).status().await.unwrap().node.last;
        cluster.replica(1).add_learner(2).await.unwrap();
        // The leader may first send an older snapshot, which Raft discards without loading it.
        let lists_learner = |name: &String| snapshot_index(name) > Some(without_learner);
        let disk = &cluster.servers[&2].disk;
        let received = || disk.files().into_iter().find(lists_learner);
        let size = || received().and_then(|name| disk.contents(&name)).map(|bytes| bytes.len());
        status_when(cluster.replica(2), |_| size() > Some(BALLAST)).await;
        let name = received().unwrap();
        disk.open(&name, Access::ReadWrite).unwrap().write_at(&[1], BALLAST as u64 / 2).unwrap();
        cluster.propose(55..58).await;
        release.send(()).unwrap();
        assert!(read.await.unwrap().unwrap());
        cluster.propose(58..60).await;
        cluster.assert_has(2, 60).await;
        let troubles = cluster.replica(2).status().await.unwrap().troubles;
        assert!(troubles.iter().any(|it| it.contains("a received snapshot is corrupt")), "{troubles:?}");
    }
}

#[tokio::test]
async fn a_receiver_that_has_stalled_does_not_keep_the_view_from_another() {
    // Less than the minute after which the stalled transfer times out.
    let patience = Duration::from_secs(40);
    let hasty = move |_| options(true).tick(Duration::from_millis(10)).timeout(patience);
    let database = Database::default();
    let mut cluster = Databases::empty(3, hasty);
    cluster.found_with([database.clone()]).await;
    cluster.propose(0..55).await;
    for id in [2, 3] {
        cluster.start_with(id, SimDisk::new(), Database::default()).await.unwrap();
    }
    let saving = database.save_gate.lock().await;
    cluster.replica(1).add_learner(2).await.unwrap();
    let is_receiving = || cluster.servers[&2].disk.files().iter().any(|name| name.contains(".snap"));
    status_when(cluster.replica(2), |_| is_receiving()).await;
    cluster.mesh.cut(&address(2));
    drop(saving);

    cluster.replica(1).add_learner(3).await.unwrap();
    cluster.assert_has(3, 55).await;

    cluster.mesh.heal();
    cluster.mesh.disconnect_all();
    cluster.assert_has(2, 55).await;
}

#[tokio::test(start_paused = true)]
async fn members_switch_one_at_a_time_and_back() {
    let databases = three();
    let mut cluster = Databases::of(&databases, false).await;
    let mut commands = 55;
    for is_on_demand in [true, false] {
        cluster.options = Box::new(move |_| options(is_on_demand));
        for (id, database) in (1..).zip(&databases) {
            let disk = cluster.kill(id, CrashStyle::KeepAll);
            cluster.start_with(id, disk, database.after_power_failure()).await.unwrap();
            cluster.assert_has(id, commands).await;
            sleep(Duration::from_secs(5)).await;
            assert_eq!(cluster.file_bytes(id, ".snap") == 0, is_on_demand);
            assert_eq!(check_restorable(&cluster.servers[&id].host.log().unwrap()).is_err(), is_on_demand);
            cluster.propose(commands..commands + 25).await;
            commands += 25;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_database_is_fetched_from_a_peer_or_else_refused() {
    let mut cluster = Databases::of(&three(), true).await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    cluster.start_with(3, disk, Database::default()).await.unwrap();
    cluster.assert_has(3, 55).await;

    let mut alone = Databases::of(&[Database::default()], true).await;
    let disk = alone.kill(1, CrashStyle::KeepAll);
    let refused = alone.start_with(1, disk, Database::default()).await.unwrap_err();
    assert!(refused.to_string().contains("Is it the right database?"), "{refused}");
}

/// A group whose members were all restarted on databases that are older than their logs.
pub async fn with_old_databases(databases: &[Database; 3]) -> Databases {
    let mut cluster = Databases::of(databases, true).await;
    let old = databases[0].after_power_failure().open;
    cluster.propose(55..150).await;
    for (id, disk) in (1..).zip([1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll))) {
        let database = Database { open: old.clone(), ..Database::default() };
        cluster.start_with(id, disk, database).await.unwrap();
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_databases_are_all_old_is_unavailable_until_one_is_restored() {
    let databases = three();
    let mut cluster = with_old_databases(&databases).await;
    let mut led_samples = 0;
    for _ in 0..10 {
        sleep(Duration::from_secs(3)).await;
        let summary = cluster.summary().await;
        assert_eq!(summary.verdict, Verdict::Unavailable, "{summary:?}");
        led_samples += usize::from(summary.without_leader.is_empty());
    }
    assert!(led_samples > 0);

    let disk = cluster.kill(2, CrashStyle::KeepAll);
    cluster.start_with(2, disk, databases[1].after_power_failure()).await.unwrap();
    for id in 1..=3 {
        cluster.assert_has(id, 150).await;
    }
    assert_ne!(cluster.summary().await.verdict, Verdict::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_view_that_fails_installs_nothing() {
    let mut cluster = Databases::of(&[Database { has_broken_view: true, ..Database::default() }], true).await;
    cluster.start_with(2, SimDisk::new(), Database::default()).await.unwrap();
    cluster.replica(1).add_learner(2).await.unwrap();
    status_with(cluster.replica(1), TroubleReason::SnapshotNotSaved).await;
    cluster.propose(55..100).await;
    status_when(cluster.replica(1), |status| status.node.first > 60).await;
    assert_eq!(cluster.replica(2).status().await.unwrap().snapshots_received, 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_removed_from_an_idle_group_before_its_snapshot_forgets_its_leader() {
    let mut cluster =
        Databases::of(&[Database { has_broken_view: true, ..Database::default() }], false).await;
    cluster.options = Box::new(|_| options(true));
    cluster.start_with(2, SimDisk::new(), Database::default()).await.unwrap();
    cluster.replica(1).add_learner(2).await.unwrap();
    status_when(cluster.replica(2), |status| status.leader == Some(1)).await;
    sleep(Duration::from_secs(1)).await;
    cluster.replica(1).remove(2).await.unwrap();
    status_when(cluster.replica(2), |status| status.leader.is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_database_without_a_view_is_refused() {
    let database = Database { lacks_view: true, ..Database::default() };
    let mut alone = Databases::empty(3, |_| options(true));
    let refused = alone.start_with(1, SimDisk::new(), database).await;
    assert_matches!(refused, Err(Error::Failed { .. }));
}
