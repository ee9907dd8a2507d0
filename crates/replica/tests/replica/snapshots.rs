//! Snapshots are saved once, and from a view while commands are applied.
//!
//! These tests run in real time, because paused time does not advance while a write is blocked.
//! Each group starts with one voter, so that no election can interfere.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use parking_lot::Mutex;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Error, Host, HostOptions, Replica, SnapshotView, StateMachine};
use tokio::time::sleep;

use crate::cluster::{GROUP, Journal, Note, Syncing, address, found, host_with, status_says, status_when};
use crate::mesh::Mesh;

const TICK: Duration = Duration::from_millis(10);

/// How a blocked write of a snapshot continues.
#[derive(Clone, Copy)]
enum Then {
    Write,
    Fail,
    Panic,
    /// Writes until the library refuses, and then claims success.
    WriteUntilRefused,
}

/// Blocks each write of a snapshot until the test says how it continues.
struct Gate {
    orders: Mutex<Receiver<Then>>,
    begun: AtomicU64,
    refused: AtomicU64,
}

impl Gate {
    fn write(&self, journal: &Journal, to: &mut dyn Write) -> io::Result<()> {
        self.begun.fetch_add(1, Ordering::SeqCst);
        let order = self.orders.lock().recv();
        match order.unwrap_or(Then::Write) {
            Then::Write => journal.save(to),
            Then::Fail => Err(io::Error::other("the view has an error")),
            Then::Panic => panic!("the view has a bug"),
            Then::WriteUntilRefused => {
                while to.write_all(&[0xee; 8]).is_ok() {
                    std::thread::sleep(Duration::from_millis(1));
                }
                self.refused.fetch_add(1, Ordering::SeqCst);
                Ok(())
            }
        }
    }
}

struct Gated {
    journal: Journal,
    gate: Arc<Gate>,
    has_view: bool,
}

impl StateMachine for Gated {
    type Command = Note;
    type Answer = u64;

    fn apply(&mut self, command: Note) -> u64 {
        self.journal.apply(command)
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.gate.write(&self.journal, to)
    }

    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        let journal = self.journal.clone();
        let gate = Arc::clone(&self.gate);
        Ok(self.has_view.then(|| SnapshotView::new(move |to| gate.write(&journal, to))))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.journal.load(from)
    }
}

struct Member {
    /// Dropped first, which opens the gate for good.
    orders: Sender<Then>,
    gate: Arc<Gate>,
    replica: Replica<Gated>,
    host: Host,
    disk: SimDisk,
    _syncing: Syncing,
}

fn options(snapshot_every: u64) -> HostOptions {
    HostOptions::new().tick(TICK).timeout(Duration::from_mins(1)).snapshot_every(snapshot_every)
}

impl Member {
    /// Member 1 is the voter. The others join.
    async fn start(mesh: &Mesh, id: u64, snapshot_every: u64, has_view: bool) -> Member {
        let disk = SimDisk::new();
        let (orders, receiver) = channel();
        let gate = Arc::new(Gate { orders: Mutex::new(receiver), begun: 0.into(), refused: 0.into() });
        let machine = Gated { journal: Journal::default(), gate: Arc::clone(&gate), has_view };
        let (host, _syncing) = host_with(mesh, id, &disk, options(snapshot_every)).await;
        let replica = match id {
            1 => found(&host, GROUP, [1], machine).await,
            _ => host.open(GROUP, machine).await.unwrap(),
        };
        Member { orders, gate, replica, host, disk, _syncing }
    }

    /// A voter that has applied the commands below 10, and whose first view is blocked.
    async fn with_blocked_view(mesh: &Mesh) -> Member {
        let member = Member::start(mesh, 1, 10, true).await;
        member.propose(0..10).await;
        member.wait_for_writes(1).await;
        member
    }

    async fn propose(&self, commands: Range<u64>) {
        for command in commands {
            assert_eq!(self.replica.propose(Note(command, 0)).await.unwrap(), 1);
        }
    }

    async fn wait_for_writes(&self, count: u64) {
        status_when(&self.replica, |_| self.gate.begun.load(Ordering::SeqCst) >= count).await;
    }

    async fn wait_for_journal(&self, end: u64) {
        let journal =
            async || self.replica.read_within(Duration::MAX, |m| m.journal.0.clone()).await.unwrap();
        for _ in 0..6000 {
            if journal().await == Vec::from_iter(0..end) {
                return;
            }
            sleep(TICK).await;
        }
        panic!("the journal is {:?}", journal().await);
    }
}

fn snapshot_files(disk: &SimDisk) -> Vec<String> {
    disk.files().into_iter().filter(|name| name.contains(".snap")).collect()
}

/// The journal of a voter that is started on a copy of this disk.
async fn journal_after_restart(disk: &SimDisk) -> Vec<u64> {
    let copy = disk.crash(CrashStyle::KeepAll);
    let (host, _syncing) = host_with(&Mesh::seeded(1), 1, &copy, options(1000)).await;
    host.open(GROUP, Journal::default()).await.unwrap().read(|journal| journal.0.clone()).await.unwrap()
}

#[tokio::test]
async fn adding_a_learner_saves_one_snapshot() {
    for has_view in [false, true] {
        let mesh = Mesh::seeded(1);
        let leader = Member::start(&mesh, 1, 1000, has_view).await;
        let learner = Member::start(&mesh, 2, 1000, has_view).await;
        leader.propose(0..5).await;
        let adding = tokio::spawn({
            let replica = leader.replica.clone();
            async move { replica.add_learner(2).await }
        });
        leader.wait_for_writes(1).await;
        // The node asks for the snapshot again at each tick.
        sleep(10 * TICK).await;
        (0..2).for_each(|_| leader.orders.send(Then::Write).unwrap());
        adding.await.unwrap().unwrap();
        leader.propose(5..10).await;
        learner.wait_for_journal(10).await;
        assert_eq!(leader.gate.begun.load(Ordering::SeqCst), 1, "with a view: {has_view}");
    }
}

#[tokio::test]
async fn commands_are_applied_while_a_view_is_written_and_are_not_in_the_snapshot() {
    let member = Member::with_blocked_view(&Mesh::seeded(1)).await;
    member.propose(10..30).await;
    assert_eq!(member.replica.read(|machine| machine.journal.0.len()).await.unwrap(), 30);
    assert_eq!(member.gate.begun.load(Ordering::SeqCst), 1);
    member.orders.send(Then::Write).unwrap();
    // The snapshot that became due meanwhile begins without a further command, and stays blocked.
    member.wait_for_writes(2).await;
    assert!(snapshot_files(&member.disk).iter().any(|name| name.ends_with(".snap")));
    // A later state would repeat commands here, and a later deduplication table would drop them.
    assert_eq!(journal_after_restart(&member.disk).await, Vec::from_iter(0..30));
}

#[tokio::test]
async fn a_view_that_fails_or_panics_costs_only_its_snapshot() {
    for (then, text) in [(Then::Fail, "the view has an error"), (Then::Panic, "the view has a bug")] {
        let member = Member::with_blocked_view(&Mesh::seeded(1)).await;
        member.orders.send(then).unwrap();
        assert!(status_says(&member.replica, text).await.to_string().contains("no snapshot was saved"));
        assert_eq!(snapshot_files(&member.disk), [""; 0]);
        member.orders.send(Then::Write).unwrap();
        member.propose(10..30).await;
        status_when(&member.replica, |status| status.node.first > 1).await;
        assert_eq!(journal_after_restart(&member.disk).await, Vec::from_iter(0..30));
    }
}

#[tokio::test]
async fn stopping_interrupts_a_view_and_waits_until_it_is_dropped() {
    for how in ["shutdown", "stop", "delete"] {
        let Member { orders, gate, replica, host, disk, _syncing } =
            Member::with_blocked_view(&Mesh::seeded(1)).await;
        orders.send(Then::WriteUntilRefused).unwrap();
        match how {
            "shutdown" => host.shutdown().await,
            "stop" => host.stop_group(GROUP).await,
            _ => host.delete_group(GROUP).await.unwrap(),
        }
        drop(replica);
        assert_eq!((gate.refused.load(Ordering::SeqCst), Arc::strong_count(&gate)), (1, 1), "{how}");
        assert_eq!(snapshot_files(&disk), [""; 0], "{how}");
        if how != "delete" {
            assert_eq!(journal_after_restart(&disk).await, Vec::from_iter(0..10));
        }
    }
}

/// A leader whose snapshots are not blocked, and a learner whose first view writes until refused.
async fn with_a_learner_that_writes(mesh: &Mesh) -> (Member, Member) {
    let mut leader = Member::start(mesh, 1, 10, true).await;
    leader.orders = channel().0;
    let learner = Member::start(mesh, 2, 5, true).await;
    leader.replica.add_learner(2).await.unwrap();
    learner.orders.send(Then::WriteUntilRefused).unwrap();
    status_when(&learner.replica, |status| status.snapshots_received > 0).await;
    for command in 0..6 {
        leader.propose(command..command + 1).await;
        learner.wait_for_journal(command + 1).await;
    }
    learner.wait_for_writes(1).await;
    (leader, learner)
}

#[tokio::test]
async fn an_incoming_snapshot_is_installed_during_a_write_and_supersedes_it() {
    let mesh = Mesh::seeded(1);
    let (leader, learner) = with_a_learner_that_writes(&mesh).await;
    let received = learner.replica.status().await.unwrap().snapshots_received;
    mesh.cut(&address(2));
    mesh.disconnect_all();
    leader.propose(6..60).await;
    status_when(&leader.replica, |status| status.node.first > 30).await;
    mesh.heal();
    learner.wait_for_journal(60).await;
    status_when(&learner.replica, |_| learner.gate.refused.load(Ordering::SeqCst) == 1).await;
    // The learner keeps saving its own snapshots.
    leader.propose(60..70).await;
    learner.wait_for_writes(2).await;
    let status = learner.replica.status().await.unwrap();
    assert!(
        status.snapshots_received > received && !status.to_string().contains("no snapshot was saved"),
        "{status}"
    );
}

#[tokio::test]
async fn a_removal_interrupts_a_view() {
    let mesh = Mesh::seeded(1);
    let (leader, learner) = with_a_learner_that_writes(&mesh).await;
    // A voter finds out about its removal even if the leader's last message is lost.
    leader.replica.forced().promote(2).await.unwrap();
    leader.replica.remove(2).await.unwrap();
    assert_matches!(learner.replica.ended().await, Error::Removed { .. });
    status_when(&leader.replica, |_| learner.gate.refused.load(Ordering::SeqCst) == 1).await;
}
