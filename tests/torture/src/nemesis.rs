//! The nemesis, which injects faults on a schedule derived from the seed.
//!
//! A fault lasts for a while and is then healed; sometimes two overlap. A quiet period follows, in
//! which the cluster can elect a leader and clients can notice lost data.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::Fallible;
use crate::admin::Operator;
use crate::cluster::Cluster;
use crate::disk::{DiskFault, Injected};
use crate::load::Load;
use crate::overload::Flood;
use crate::watch::Watch;
use crate::wire::Form;
use crate::{bit_rot, idle, operator_errors, sequences};

/// The leader that is asked to transfer its leadership may be gone.
const TRANSFER_WITHIN: Duration = Duration::from_secs(1);
/// The timeout for a membership change while all nodes are running and connected.
const CHANGE_WITHIN: Duration = Duration::from_secs(30);

/// A period during which a fault was active.
#[derive(Clone, Debug)]
pub(crate) struct Episode {
    pub(crate) begun: Duration,
    pub(crate) ended: Duration,
    pub(crate) what: String,
}

#[derive(Clone, Copy)]
enum Step {
    /// One or two random faults.
    RandomFaults,
    ChangeMembers,
    Overload,
    BitRot,
    /// A fault at the leader of quiescent groups.
    IdleLeader,
    /// This step and the next three are scripted in [`sequences`].
    SlowDisk,
    Emptied,
    Candidates,
    Behind,
    /// This step and the following ones are scripted in [`operator_errors`].
    Wiped,
    UnsafeRemoval,
    CrossedAddress,
}

const STEPS: [Step; 18] = [
    Step::RandomFaults,
    Step::RandomFaults,
    Step::RandomFaults,
    Step::RandomFaults,
    Step::RandomFaults,
    Step::ChangeMembers,
    Step::SlowDisk,
    Step::Emptied,
    Step::Candidates,
    Step::Behind,
    Step::Wiped,
    Step::UnsafeRemoval,
    Step::CrossedAddress,
    Step::Overload,
    Step::BitRot,
    Step::BitRot,
    Step::IdleLeader,
    Step::IdleLeader,
];

/// An active fault that must be healed later.
enum Fault {
    Nothing,
    Down(Vec<u64>),
    Paused(u64),
    Cut,
    Delayed(u64),
    Unreliable(u64),
    Disk(Injected),
    Full(u64),
}

pub(crate) struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    watch: &'a Watch,
    load: &'a Load,
    operator: Operator,
    random: Rng,
    /// The upcoming steps, in reverse order.
    steps: Vec<Step>,
    begun: Instant,
    /// The nodes that `strace` is attached to in this step. A process can have only one tracer.
    traced: BTreeSet<u64>,
    pub(crate) episodes: Vec<Episode>,
    /// How often the rarer faults occurred.
    pub(crate) counts: BTreeMap<&'static str, usize>,
    pub(crate) wrong: Vec<String>,
    /// Faults that could not be injected on this machine, with the reasons.
    pub(crate) missing: BTreeSet<String>,
}

impl<'a> Nemesis<'a> {
    pub(crate) fn new(
        cluster: &'a mut Cluster,
        watch: &'a Watch,
        load: &'a Load,
        seed: u64,
        begun: Instant,
    ) -> Self {
        let missing = std::mem::take(&mut cluster.missing);
        Nemesis {
            operator: Operator::new(cluster.kind, &cluster.network, &cluster.members),
            cluster,
            watch,
            load,
            random: Rng::with_seed(seed),
            steps: Vec::new(),
            begun,
            traced: BTreeSet::new(),
            episodes: Vec::new(),
            counts: BTreeMap::new(),
            wrong: Vec::new(),
            missing,
        }
    }

    /// Injects faults for `time`, or until a violation is found. Afterwards all nodes are running
    /// and connected.
    pub(crate) fn run(&mut self, time: Duration) -> Fallible<()> {
        let end = Instant::now() + time;
        while Instant::now() < end && self.wrong.is_empty() {
            thread::sleep(self.between(50, 1500));
            let begun = self.begun.elapsed();
            let what = self.step()?;
            self.restart_exited_nodes()?;
            // Do not record a fault that could not be injected.
            if !what.is_empty() {
                self.episodes.push(Episode { begun, ended: self.begun.elapsed(), what });
            }
        }
        Ok(())
    }

    /// Runs the next step. Every kind of step runs once before any repeats; most are
    /// [`Step::RandomFaults`].
    fn step(&mut self) -> Fallible<String> {
        if self.steps.is_empty() {
            self.steps = STEPS.to_vec();
            self.random.shuffle(&mut self.steps);
        }
        let step = self.steps.pop();
        let victim = self.victim();
        let kind = self.cluster.kind;
        let is_replica = kind.form() == Form::Replica;
        match step {
            Some(Step::ChangeMembers) => self.change_members(victim),
            Some(Step::SlowDisk) => match sequences::killed_with_a_slow_disk(self.cluster, victim) {
                Err(e) => {
                    self.missing.insert(format!("no failing calls of the disk: {e}"));
                    Ok(String::new())
                }
                done => done,
            },
            Some(Step::Emptied) if kind.detects_data_loss() => {
                sequences::emptied(self.cluster, &mut self.operator, victim)
            }
            Some(Step::Candidates) => {
                sequences::asked_by_two_candidates(self.cluster, &mut self.operator, victim, &mut self.random)
            }
            Some(Step::Behind) => sequences::killed_behind(self.cluster, victim, &mut self.random),
            Some(Step::Wiped) if is_replica => {
                self.wait_for_cluster_ids();
                self.count("wiped directories", 1);
                operator_errors::wiped_behind_the_leaders_back(self.cluster, &mut self.operator, victim)
            }
            Some(Step::UnsafeRemoval) if is_replica => {
                self.count("unsafe removals", 1);
                if !operator_errors::unsafe_removal(self.cluster, &mut self.operator, victim)? {
                    self.wrong.push(format!("a member was removed while {victim} was down"));
                }
                Ok(format!("{victim} killed, and another member's removal requested"))
            }
            Some(Step::CrossedAddress) if is_replica => self.cross_address(victim),
            Some(Step::Overload) if is_replica => Ok(self.overload(victim)),
            Some(Step::BitRot) if is_replica => self.rot(victim),
            Some(Step::IdleLeader) if is_replica => self.hit_idle_leader(victim),
            _ => self.random_faults(),
        }
    }

    fn count(&mut self, what: &'static str, times: usize) {
        *self.counts.entry(what).or_default() += times;
    }

    /// A member recognizes another cluster or a wiped peer only once it has received its groups.
    fn wait_for_cluster_ids(&mut self) {
        let done = self.change(|operator, _| operator.check_cluster_ids());
        self.wrong.extend(done.err().map(|e| e.to_string()));
    }

    fn cross_address(&mut self, victim: u64) -> Fallible<String> {
        self.wait_for_cluster_ids();
        self.count("crossed addresses", 1);
        let twin = self.cluster.members.next(victim);
        operator_errors::crossed_address(self.cluster, twin, victim)?;
        // The victim can confirm this only if it still accepts the real member with that id.
        let done = self.change(|operator, within| operator.order_at(victim, &format!("lead {twin}"), within));
        self.wrong.extend(done.err().map(|e| e.to_string()));
        Ok(format!("{victim} called by member {twin} of another cluster"))
    }

    /// Corrupts different entries on each member, and waits until all logs verify again. Either the
    /// members keep running, or all are restarted and the victim also loses a snapshot.
    fn rot(&mut self, victim: u64) -> Fallible<String> {
        let members = self.cluster.members.all();
        let restarts = self.random.bool();
        let mut entries = 0;
        let mut snapshots = 0;
        for (id, turn) in members.iter().copied().zip(0..) {
            if restarts { self.cluster.kill(id) } else { self.cluster.pause(id, true) }?;
            let log = self.cluster.log_of(id);
            entries +=
                bit_rot::in_entries(&log, |index| index % members.len() as u64 == turn, &mut self.random)?;
            if restarts && id == victim {
                snapshots += bit_rot::in_snapshot(&log, &mut self.random)?;
            }
            self.cluster.pause(id, false)?;
        }
        members.iter().try_for_each(|id| self.cluster.start(*id))?;
        let logs: Vec<_> = members.iter().map(|id| self.cluster.log_of(*id)).collect();
        let healed = self.change(|_, _| {
            thread::sleep(Duration::from_millis(500));
            logs.iter().try_for_each(|log| bit_rot::check_healed(log))
        });
        self.count("bit rot: entries corrupted", entries);
        self.count("bit rot: snapshots corrupted", snapshots);
        self.count(
            "bit rot: steps after which all logs verified again",
            usize::from(healed.is_ok() && entries + snapshots > 0),
        );
        self.wrong.extend(healed.err().map(|e| e.to_string()));
        Ok(format!(
            "{entries} entries and {snapshots} snapshots corrupted{}",
            if restarts { ", all killed" } else { "" }
        ))
    }

    /// Makes the victim lead all groups, and stops the clients until the groups are quiescent and
    /// have replaced the victim. The clients resume while the fault lasts, so that they also reach
    /// the old leader.
    fn hit_idle_leader(&mut self, victim: u64) -> Fallible<String> {
        self.wait_for_cluster_ids();
        self.load.suspend(true);
        let led = self.change(|operator, within| operator.order(&format!("lead {victim}"), within));
        let quiescent = led.and_then(|()| idle::await_quiescence(self.cluster));
        let choice = self.random.u8(..5);
        let hang = (choice >= 3).then(|| self.hang_disk(victim)).flatten();
        let (fault, what) = match (choice, hang) {
            (_, Some(hang)) => (hang, "quiescent leaders whose disk hung"),
            (0, _) => (self.kill(vec![victim])?.0, "quiescent leaders killed"),
            (1, _) => (
                self.cluster.pause(victim, true).map(|()| Fault::Paused(victim))?,
                "quiescent leaders paused",
            ),
            _ => {
                self.cluster.network.cut(true, |from, to| from == victim || to == victim);
                (Fault::Cut, "quiescent leaders cut off")
            }
        };
        let replaced = quiescent.and_then(|()| idle::await_other_leaders(self.cluster, victim));
        self.count(what, usize::from(replaced.is_ok()));
        self.wrong.extend(replaced.err().map(|e| e.to_string()));
        self.load.suspend(false);
        thread::sleep(self.between(200, 1000));
        self.take_back(fault)?;
        Ok(format!("{what}: {victim}"))
    }

    /// Returns `None` without `strace`, and if the log would fail over to its standby instead.
    fn hang_disk(&mut self, victim: u64) -> Option<Fault> {
        if self.cluster.has_standbys() {
            return None;
        }
        let injected = self.cluster.inject(victim, DiskFault::SlowSync(2 * idle::REACT_WITHIN));
        let injected =
            injected.inspect_err(|e| _ = self.missing.insert(format!("no failing calls of the disk: {e}")));
        let hang = Fault::Disk(injected.ok()??);
        idle::write_once(self.cluster, victim);
        Some(hang)
    }

    fn overload(&mut self, victim: u64) -> String {
        let flood = Flood::run(&self.cluster.network, victim, &format!("flood {}", self.episodes.len()));
        let answered = flood.answered.into_inner();
        let refused = flood.refused.into_inner();
        self.count("floods", 1);
        self.count("writes answered in floods", answered);
        self.count("writes refused in floods", refused);
        if flood.wrong.into_inner() > 0 {
            self.wrong
                .push(format!("a refused write at {victim} took effect, or an acknowledged one was lost"));
        }
        format!("{victim} flooded: {answered} writes answered, {refused} refused")
    }

    fn between(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.random.u64(least..=most))
    }

    /// Mostly the leader of some group, since that hurts the most.
    fn victim(&mut self) -> u64 {
        let groups = self.cluster.kind.groups();
        let group = self.random.choice(groups).copied().unwrap_or(1);
        let any = self.cluster.members.any(&mut self.random);
        if self.random.u8(..3) == 0 { any } else { self.watch.leader(group).unwrap_or(any) }
    }

    /// One or two faults, for a while.
    fn random_faults(&mut self) -> Fallible<String> {
        let lasts = self.between(50, 2500);
        let mut faults = vec![self.begin()?];
        if self.random.u8(..3) == 0 {
            thread::sleep(self.between(0, 300));
            faults.push(self.begin()?);
        }
        thread::sleep(lasts);
        self.random.shuffle(&mut faults);
        let mut what = Vec::new();
        for (fault, said) in faults {
            self.take_back(fault)?;
            what.extend(Some(said).filter(|said| !said.is_empty()));
        }
        Ok(what.join("; "))
    }

    fn begin(&mut self) -> Fallible<(Fault, String)> {
        let victim = self.victim();
        let next = self.cluster.members.next(victim);
        Ok(match self.random.u8(..22) {
            0 | 1 => self.kill(vec![victim])?,
            16 | 17 => self.kill_often(victim)?,
            18 | 19 => (Fault::Nothing, self.set_clock(victim)),
            20.. => {
                self.cluster.network.make_unreliable(victim, true);
                (Fault::Unreliable(victim), format!("messages of {victim} lost, late and doubled"))
            }
            2 => self.kill(vec![victim, next])?,
            3 => self.kill(self.cluster.members.all())?,
            4..=6 => {
                self.cluster.pause(victim, true)?;
                (Fault::Paused(victim), format!("{victim} paused"))
            }
            7 => {
                let delay = self.between(2, 80);
                self.cluster.network.delay(victim, delay);
                (Fault::Delayed(victim), format!("{victim} delayed by {delay:?}"))
            }
            8..=11 => (Fault::Cut, self.partition(victim, next)),
            12 | 13 => self.spoil_disk(victim)?,
            14 => self.fill_disk(victim)?,
            _ => {
                let done = self.operator.order(&format!("lead {next}"), TRANSFER_WITHIN);
                let outcome = if done.is_ok() { "and does" } else { "and does not lead every group" };
                (Fault::Nothing, format!("{next} asked to lead, {outcome}"))
            }
        })
    }

    fn kill(&mut self, ids: Vec<u64>) -> Fallible<(Fault, String)> {
        for id in &ids {
            self.cluster.kill(*id)?;
        }
        let said = format!("{ids:?} killed");
        Ok((Fault::Down(ids), said))
    }

    /// Kills a node repeatedly, shortly after each start.
    fn kill_often(&mut self, victim: u64) -> Fallible<(Fault, String)> {
        let times = self.random.u8(2..10);
        for _ in 0..times {
            self.cluster.kill(victim)?;
            self.cluster.start(victim)?;
            thread::sleep(self.between(20, 400));
        }
        Ok((Fault::Nothing, format!("{victim} killed {times} times")))
    }

    /// Cuts some links. Returns a description of the partition.
    fn partition(&mut self, victim: u64, next: u64) -> String {
        let network = &self.cluster.network;
        match self.random.u8(..6) {
            0 | 1 => {
                network.cut(true, |from, to| from == victim || to == victim);
                format!("{victim} cut off")
            }
            2 => {
                network.cut(true, |from, _| from == victim);
                format!("{victim} is not heard")
            }
            3 => {
                network.cut(true, |_, to| to == victim);
                format!("{victim} hears nothing")
            }
            4 => {
                let pair = [victim, next];
                network.cut(true, |from, to| pair.contains(&from) && pair.contains(&to));
                format!("{victim} and {next} do not reach each other")
            }
            _ => {
                for _ in 0..self.random.u8(2..8) {
                    for is_cut in [true, false] {
                        network.cut(is_cut, |from, to| from == victim || to == victim);
                        thread::sleep(Duration::from_millis(self.random.u64(20..400)));
                    }
                }
                format!("{victim} cut off again and again")
            }
        }
    }

    fn spoil_disk(&mut self, victim: u64) -> Fallible<(Fault, String)> {
        if self.traced.contains(&victim) {
            return Ok((Fault::Nothing, String::new()));
        }
        let fault = match self.random.u8(..4) {
            0 => DiskFault::FailedSync,
            1 => DiskFault::FailedRead,
            _ => DiskFault::SlowSync(self.between(50, 3000)),
        };
        match self.cluster.inject(victim, fault) {
            Ok(Some(injected)) => {
                self.traced.insert(victim);
                Ok((Fault::Disk(injected), format!("disk of {victim}: {fault:?}")))
            }
            Ok(None) => Ok((Fault::Nothing, String::new())),
            Err(e) => {
                self.missing.insert(format!("no failing calls of the disk: {e}"));
                Ok((Fault::Nothing, String::new()))
            }
        }
    }

    /// Moves a node's clock forwards or backwards by up to a day, permanently.
    fn set_clock(&mut self, victim: u64) -> String {
        let off = self.random.i64(-86_400..=86_400);
        match self.cluster.set_clock(victim, off) {
            Ok(()) => format!("clock of {victim} set {off:+} s off"),
            Err(e) => {
                self.missing.insert(format!("no clocks that are set: {e}"));
                String::new()
            }
        }
    }

    fn fill_disk(&mut self, victim: u64) -> Fallible<(Fault, String)> {
        if !self.cluster.fill_disk(victim)? {
            return Ok((Fault::Nothing, String::new()));
        }
        Ok((Fault::Full(victim), format!("disk of {victim} full")))
    }

    fn take_back(&mut self, fault: Fault) -> Fallible<()> {
        match fault {
            Fault::Nothing => {}
            Fault::Down(ids) => ids.into_iter().try_for_each(|id| self.cluster.start(id))?,
            Fault::Paused(id) => self.cluster.pause(id, false)?,
            Fault::Delayed(id) => self.cluster.network.delay(id, Duration::ZERO),
            Fault::Unreliable(id) => self.cluster.network.make_unreliable(id, false),
            Fault::Disk(injected) => drop(injected),
            Fault::Full(id) => self.cluster.disk(id).map_or(Ok(()), |disk| disk.free())?,
            Fault::Cut => {
                // Messages in flight are either lost or delivered late.
                if self.random.bool() {
                    self.cluster.network.break_connections();
                }
                self.cluster.network.cut(false, |_, _| true);
            }
        }
        Ok(())
    }

    /// Takes a member out and back in, or puts a new node in its place.
    fn change_members(&mut self, old: u64) -> Fallible<String> {
        let spare = if self.random.bool() { self.cluster.next_spare() } else { None };
        let next = self.cluster.members.next(old);
        let Some(new) = spare else {
            let done = self.remove(old, next).and_then(|()| self.add(old));
            self.wrong.extend(done.err().map(|e| e.to_string()));
            return Ok(format!("{old} removed and added"));
        };
        self.cluster.start(new)?;
        let done = self.add(new).and_then(|()| self.remove(old, next));
        match done {
            Ok(()) => {
                self.cluster.members.replace(old, new);
                self.cluster.wipe(old)?;
            }
            Err(e) => self.wrong.push(e.to_string()),
        }
        Ok(format!("{new} in the place of {old}, which is wiped"))
    }

    fn add(&mut self, id: u64) -> Fallible<()> {
        self.change(|operator, within| operator.order(&format!("learner {id}"), within))?;
        self.change(|operator, within| operator.order(&format!("voter {id}"), within))
    }

    fn remove(&mut self, id: u64, other: u64) -> Fallible<()> {
        self.change(|operator, within| operator.remove(id, other, within))
    }

    /// Retries a membership change or a check until it succeeds. A node whose disk had failed may
    /// exit meanwhile, and is restarted.
    fn change(&mut self, make: impl Fn(&mut Operator, Duration) -> Fallible<()>) -> Fallible<()> {
        let end = Instant::now() + CHANGE_WITHIN;
        loop {
            match make(&mut self.operator, CHANGE_WITHIN / 5) {
                Err(_) if Instant::now() < end => self.restart_exited_nodes()?,
                done => return done,
            }
        }
    }

    /// Restarts the nodes that exited by themselves.
    fn restart_exited_nodes(&mut self) -> Fallible<()> {
        for exited in self.cluster.exited()? {
            self.wrong.extend(exited.complaint());
            self.cluster.start(exited.id)?;
        }
        self.traced.clear();
        Ok(())
    }
}
