//! Installs snapshots into a durable state machine, with a crash at every I/O call. After a
//! restart, log and state machine are consistent, nothing acknowledged is missing, and the run
//! reaches the same final state. The state machine is on the simulated disk too.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::Storage as _;
use raft::eraftpb::{ConfState, Entry, Snapshot, SnapshotMetadata};
use seawall::Options;
use seawall::io::sim::{CrashStyle, FaultPlan, Rng, SimDisk};
use seawall::io::{Access, Disk as _};
use seawall::raft::{Provided, RaftLog, RaftOptions, Recovered, SnapshotProvider, SnapshotRequest};
use seawall_test_support::common::skip_sync;
use seawall_test_support::raft::{conf, entries, entry, hard};
use seawall_test_support::search::sized;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

const GROUP: u64 = 7;

struct NoSnapshots;

impl SnapshotProvider for NoSnapshots {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        Provided::BeingMade
    }
}

/// The state machine: an applied position and the voters at that position.
#[derive(Clone, Debug, PartialEq)]
struct Machine {
    index: u64,
    term: u64,
    voters: Vec<u64>,
}

impl Machine {
    fn new() -> Machine {
        Machine { index: 0, term: 0, voters: vec![1, 2, 3] }
    }

    /// Loads the state. `store` replaces the file atomically, so it is never partial.
    fn load(disk: &SimDisk) -> io::Result<Machine> {
        let directory = disk.subdir("machine")?;
        let file = match directory.open("state", Access::Read) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Machine::new()),
            opened => opened?,
        };
        let mut bytes = vec![0; usize::try_from(file.len()?).unwrap()];
        seawall::io::read_exact_at(&*file, &mut bytes, 0)?;
        let mut numbers = bytes.as_chunks().0.iter().map(|n| u64::from_le_bytes(*n));
        Ok(Machine {
            index: numbers.next().unwrap(),
            term: numbers.next().unwrap(),
            voters: numbers.collect(),
        })
    }

    /// Replaces the state atomically and durably.
    fn store(&self, disk: &SimDisk) -> io::Result<()> {
        let directory = disk.subdir("machine")?;
        // Left by a crash.
        if directory.list()?.iter().any(|name| name == "state.new") {
            directory.remove("state.new")?;
        }
        let file = directory.create("state.new")?;
        let numbers = [self.index, self.term].into_iter().chain(self.voters.iter().copied());
        let bytes: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
        seawall::io::write_all_at(&*file, &bytes, 0)?;
        file.sync_all()?;
        directory.rename("state.new", "state")?;
        directory.sync()
    }

    fn conf_state(&self) -> ConfState {
        conf(&self.voters)
    }

    fn metadata(&self) -> SnapshotMetadata {
        let mut metadata = SnapshotMetadata::default();
        metadata.index = self.index;
        metadata.term = self.term;
        metadata.set_conf_state(self.conf_state());
        metadata
    }
}

/// A node: its log, and its state machine.
struct Service {
    disk: SimDisk,
    log: RaftLog,
    machine: Machine,
    order: Order,
}

#[derive(Clone, Copy, PartialEq)]
enum Order {
    MachineFirst,
    /// The negative control.
    LogFirst,
}

impl Service {
    /// Starts from the state on the disk, as a node would.
    fn start(disk: &SimDisk, order: Order) -> Fallible<Service> {
        let wal = Options::new()
            .segment_size(24 << 10)
            .mmap(false)
            .threads(false)
            .idle_marker(Duration::from_hours(1));
        let options = RaftOptions::new()
            .create_by_default()
            .node_id(1)
            .wal(wal)
            .snapshots_on_demand(Arc::new(NoSnapshots));
        let log = options.open_on(skip_sync::disk(disk))?;
        let machine = Machine::load(disk)?;
        if let Some(group) = log.group(GROUP) {
            group.finish_snapshot(&machine.metadata())?;
        }
        Ok(Service { disk: disk.clone(), log, machine, order })
    }

    fn commit(
        &self,
        stage: impl FnOnce(&mut seawall::raft::WriteBatch) -> seawall::raft::Result<()>,
    ) -> Fallible<()> {
        let mut batch = self.log.batch();
        stage(&mut batch)?;
        self.log.commit(batch)?;
        Ok(())
    }

    fn at(&self) -> Recovered {
        self.log.group(GROUP).map(|group| group.recovered()).unwrap()
    }

    /// Appends and commits entries up to `to`, with this term and vote.
    fn append(&self, to: u64, term: u64, vote: u64) -> Fallible<()> {
        let now = self.at();
        if now.last_index >= to {
            return Ok(());
        }
        let list: Vec<Entry> = (now.last_index + 1..=to).map(|index| entry(index, term)).collect();
        self.commit(|batch| {
            batch.append(GROUP, &list)?;
            batch.set_hard_state(GROUP, &hard(term, vote, to))
        })
    }

    fn apply(&mut self, to: u64) -> Fallible<()> {
        if self.machine.index < to {
            let term = self.log.group(GROUP).unwrap().term(to)?;
            let applied = Machine { index: to, term, ..self.machine.clone() };
            applied.store(&self.disk)?;
            self.machine = applied;
        }
        let Machine { index, term, .. } = self.machine;
        if self.at().durably_applied.is_some_and(|(stored, _)| stored < index) {
            self.commit(|batch| batch.set_durably_applied(GROUP, index, term))?;
        }
        Ok(())
    }

    fn compact(&self, to: u64) -> Fallible<()> {
        self.commit(|batch| batch.compact(GROUP, to))
    }

    /// Installs a leader's snapshot, in the documented order.
    fn install(&mut self, snapshot: &Machine) -> Fallible<()> {
        if self.at().last_index >= snapshot.index {
            return Ok(());
        }
        let metadata = snapshot.metadata();
        self.commit(|batch| batch.announce_snapshot(GROUP, &metadata))?;
        if self.order == Order::MachineFirst {
            snapshot.store(&self.disk)?;
        }
        let mut message = Snapshot::default();
        message.set_metadata(metadata);
        self.commit(|batch| batch.install_snapshot(GROUP, &message))?;
        if self.order == Order::LogFirst {
            snapshot.store(&self.disk)?;
        }
        self.machine = snapshot.clone();
        Ok(())
    }

    fn step(&mut self, n: usize) -> Fallible<()> {
        match n {
            0 if self.log.group(GROUP).is_some() => Ok(()),
            0 => Ok(self.log.create_group(GROUP, conf(&[1, 2, 3])).map(drop)?),
            1 => self.append(40, 1, 1),
            2 => self.apply(30),
            3 => self.compact(25),
            4 => self.append(60, 3, 2),
            5 => self.install(&Machine { index: 100, term: 3, voters: vec![1, 2] }),
            6 => self.append(130, 4, 3),
            7 => self.apply(120),
            8 => self.compact(120),
            9 => Ok(self.log.purge().map(drop)?),
            10 => self.install(&Machine { index: 300, term: 6, voters: vec![1, 2, 3, 4] }),
            11 => self.append(320, 6, 1),
            _ => self.apply(320),
        }
    }
}

const STEPS: usize = 13;

/// The observable state of the log and the state machine.
type Seen = (Recovered, Vec<Entry>, Machine);

fn see(service: &Service) -> Seen {
    let now = service.at();
    let group = service.log.group(GROUP).unwrap();
    let all = entries(&group, now.first_index, now.last_index + 1, None).unwrap();
    (now, all, service.machine.clone())
}

/// Runs all steps. Returns the disk, and the I/O call count and the state after each step.
fn whole_run(order: Order) -> (SimDisk, Vec<u64>, Vec<Seen>) {
    let disk = SimDisk::new();
    disk.keep_history();
    let mut service = Service::start(&disk, order).unwrap();
    let mut done = Vec::new();
    let mut seen = Vec::new();
    for n in 0..STEPS {
        service.step(n).unwrap();
        done.push(disk.calls());
        seen.push(see(&service));
    }
    (disk, done, seen)
}

/// Checks that log and state machine are consistent and hold all acknowledged state.
fn check_consistent(service: &Service, acknowledged: Option<&Seen>) -> Result<(), String> {
    let Some(group) = service.log.group(GROUP) else {
        return if acknowledged.is_none() { Ok(()) } else { Err("the group is gone".to_owned()) };
    };
    let now = group.recovered();
    let machine = &service.machine;
    if group.term(machine.index).ok() != Some(machine.term) {
        return Err(format!("the state machine is at {machine:?}, where the log does not know it: {now:?}"));
    }
    if now.commit < machine.index || now.announced.is_some_and(|(index, _)| index <= machine.index) {
        return Err(format!("the log is behind its state machine at {machine:?}: {now:?}"));
    }
    let Some((was, _, before)) = acknowledged else { return Ok(()) };
    let kept_term_and_vote =
        now.term > was.term || (now.term == was.term && (was.vote == 0 || now.vote == was.vote));
    if !kept_term_and_vote || now.last_index < was.last_index || machine.index < before.index {
        return Err(format!("acknowledged {was:?} {before:?}, found {now:?} {machine:?}"));
    }
    Ok(())
}

struct Tally {
    states: usize,
    completed: usize,
    wrong: Vec<String>,
}

/// A crash at every call, and another one during the start after it.
fn sweep(order: Order) -> Tally {
    let (disk, done, seen) = whole_run(order);
    let mut tally = Tally { states: 0, completed: 0, wrong: Vec::new() };
    // The state machine is ahead of the log for four calls, which a wider sample can miss.
    for cut in disk.history().into_iter().step_by(sized(3, 1)) {
        let before = disk.before(cut).unwrap();
        let acknowledged = done.iter().filter(|at| **at <= cut).count().checked_sub(1);
        let mut rng = Rng::new(cut);
        let chaos: Vec<_> = (0..3).map(|_| CrashStyle::Chaos(rng.draw())).collect();
        for style in [CrashStyle::LoseAll, CrashStyle::KeepAll].into_iter().chain(chaos) {
            let mut found = before.crash(style);
            if rng.below(2) == 0 {
                found.plan(FaultPlan::power_off_at(rng.below(30)));
                drop(Service::start(&found, order));
                found = found.crash(CrashStyle::Chaos(rng.draw()));
            }
            tally.states += 1;
            tally.completed += usize::from(needs_completion(&found));
            let acknowledged = acknowledged.map(|n| &seen[n]);
            if let Err(e) = resume(&found, order, acknowledged, seen.last().unwrap()) {
                tally.wrong.push(format!("power off at call {cut}, {style:?}: {e}"));
            }
        }
    }
    tally
}

/// Whether the state machine has a snapshot that the log does not have.
fn needs_completion(found: &SimDisk) -> bool {
    let machine = Machine::load(found).unwrap();
    let log = RaftOptions::new()
        .create_by_default()
        .wal(Options::new().mmap(false).threads(false))
        .open_on(Arc::new(found.kill()));
    let group = log.ok().and_then(|log| log.group(GROUP));
    group.is_some_and(|group| group.recovered().last_index < machine.index)
}

/// Starts twice, checking that the second start changes nothing, and runs the remaining steps.
fn resume(found: &SimDisk, order: Order, acknowledged: Option<&Seen>, end: &Seen) -> Result<(), String> {
    let service = Service::start(found, order).map_err(|e| format!("start: {e}"))?;
    check_consistent(&service, acknowledged)?;
    let first = service.log.group(GROUP).map(|_| see(&service));
    service.log.close().map_err(|e| e.to_string())?;
    drop(service);
    let mut service = Service::start(found, order).map_err(|e| format!("second start: {e}"))?;
    let second = service.log.group(GROUP).map(|_| see(&service));
    if first != second {
        return Err(format!("one more start changed {first:?} to {second:?}"));
    }
    for n in 0..STEPS {
        service.step(n).map_err(|e| format!("step {n} afterwards: {e}"))?;
    }
    if see(&service) == *end {
        Ok(())
    } else {
        Err(format!("in the end {:?} instead of {end:?}", see(&service)))
    }
}

#[test]
fn interrupted_install_is_atomic() {
    let tally = sweep(Order::MachineFirst);
    println!("{} states, {} to be completed", tally.states, tally.completed);
    assert!(tally.wrong.is_empty(), "{} of {}: {}", tally.wrong.len(), tally.states, tally.wrong[0]);
    assert!(
        tally.states > sized(40, 500) && tally.completed > sized(0, 10),
        "{} {}",
        tally.states,
        tally.completed
    );
}

/// The negative control.
#[test]
fn installing_in_log_first_is_detected() {
    let tally = sweep(Order::LogFirst);
    let mismatches = tally.wrong.iter().filter(|e| e.contains("the log does not know it"));
    assert!(mismatches.count() > sized(0, 20), "{:?}", tally.wrong.first());
}
