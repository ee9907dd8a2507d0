//! The members of one group on simulated disks, and the network between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use raft::eraftpb::{ConfState, Message};
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{GroupStorage, RaftOptions};
use seawall_test_support::raft::conf;

use super::{App, Commands, Database, Input, Member, Outcome, Pace, TIMEOUT, Tuning, WayIn, lists, options};

pub const GROUP: u64 = 7;

pub struct Cluster {
    pub way_in: WayIn,
    pub tuning: fn(u64) -> Tuning,
    pub disks: BTreeMap<u64, SimDisk>,
    /// The state machines that are not in memory.
    pub databases: BTreeMap<u64, Database>,
    pub running: BTreeMap<u64, Member>,
    pub network: VecDeque<Message>,
    /// The members whose messages are lost, in both directions.
    pub cut_off: BTreeSet<u64>,
    /// Every command that any member has applied.
    pub committed: Commands,
}

impl Cluster {
    /// Founds a group with these voters. It has no leader yet.
    pub fn new(way_in: WayIn, voters: &[u64]) -> Cluster {
        Cluster::tuned(way_in, voters, Tuning::staggered)
    }

    pub fn tuned(way_in: WayIn, voters: &[u64], tuning: fn(u64) -> Tuning) -> Cluster {
        let mut cluster = Cluster {
            way_in,
            tuning,
            disks: BTreeMap::new(),
            databases: BTreeMap::new(),
            running: BTreeMap::new(),
            network: VecDeque::new(),
            cut_off: BTreeSet::new(),
            committed: Commands::new(),
        };
        for &id in voters {
            cluster.add(id, conf(voters));
        }
        cluster
    }

    /// Like [`Cluster::new`], with a database as each member's state machine.
    pub fn with_databases(way_in: WayIn, voters: &[u64]) -> Cluster {
        let mut cluster = Cluster::new(way_in, &[]);
        for &id in voters {
            let database = Database::default();
            database.contents().position.set_conf_state(conf(voters));
            cluster.databases.insert(id, database);
            cluster.add(id, conf(voters));
        }
        cluster
    }

    fn options(&self, id: u64) -> RaftOptions {
        match self.databases.get(&id) {
            Some(database) => options().snapshots_on_demand(Arc::new(database.clone())),
            None => options(),
        }
    }

    fn start(&mut self, id: u64, storage: GroupStorage) -> Outcome {
        let app = match self.databases.get(&id) {
            Some(database) => App::on_database(id, database.clone()),
            None => App::new(id),
        };
        self.running.insert(id, Member::start_with(self.way_in, app, (self.tuning)(id), storage)?);
        Ok(())
    }

    /// Starts a member on a new log. One that joins the group has no initial members.
    pub fn add(&mut self, id: u64, initial_members: ConfState) {
        let disk = SimDisk::new();
        let log = self.options(id).first_start(true).open_on(Arc::new(disk.clone())).unwrap();
        let storage = log.create_group(GROUP, initial_members).unwrap();
        self.disks.insert(id, disk);
        self.start(id, storage).unwrap();
    }

    /// Starts a member on an existing log, in place of the one that runs.
    pub fn start_on(&mut self, id: u64, disk: SimDisk) -> Outcome {
        self.running.remove(&id);
        self.disks.insert(id, disk.clone());
        let log = self.options(id).open_on(Arc::new(disk))?;
        self.start(id, log.group(GROUP).ok_or("the log lacks the group")?)
    }

    /// Cuts a member's power, and starts it again.
    pub fn restart(&mut self, id: u64) {
        self.start_on(id, self.disks[&id].crash(CrashStyle::LoseAll)).unwrap();
    }

    pub fn member(&mut self, id: u64) -> &mut Member {
        self.running.get_mut(&id).unwrap()
    }

    /// Gives a member one input, which it must accept, and lets it do all its work.
    pub fn give(&mut self, id: u64, input: Input) {
        self.member(id).give(input).unwrap();
        self.run(id, Pace::All);
    }

    /// Lets a member work, if it runs, and checks its state machine against those of the others.
    pub fn run(&mut self, id: u64, pace: Pace) {
        let Some(member) = self.running.get_mut(&id) else { return };
        let applied_before = member.app.applied;
        member.run_at(pace).unwrap_or_else(|e| panic!("member {id}: {e}"));
        self.network.extend(member.take_messages());
        if member.app.applied == applied_before {
            return;
        }
        for (index, command) in &member.app.commands {
            let first = self.committed.entry(*index).or_insert_with(|| command.clone());
            assert_eq!(first, command, "member {id} has replaced the command at {index}");
        }
        let expected = self.committed.range(..=member.app.applied).count();
        assert_eq!(member.app.commands.len(), expected, "member {id} lacks a command");
    }

    /// Passes a message to its receiver, unless it is lost. The receiver may refuse it.
    pub fn deliver(&mut self, message: Message, pace: Pace) {
        let to = message.to;
        if self.cut_off.contains(&message.from) || self.cut_off.contains(&to) {
            return;
        }
        if let Some(member) = self.running.get_mut(&to) {
            drop(member.step(message));
            self.run(to, pace);
        }
    }

    /// Delivers messages until none is left, or until `stops_at` accepts one, which it returns.
    pub fn deliver_until(&mut self, mut stops_at: impl FnMut(&Message) -> bool) -> Option<Message> {
        while let Some(message) = self.network.pop_front() {
            if stops_at(&message) {
                return Some(message);
            }
            self.deliver(message, Pace::All);
        }
        None
    }

    pub fn settle(&mut self) {
        self.deliver_until(|_| false);
    }

    /// Ticks every member once, and delivers nothing.
    pub fn tick(&mut self) {
        for id in Vec::from_iter(self.running.keys().copied()) {
            self.give(id, Input::Tick);
        }
    }

    pub fn pass(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.tick();
            self.settle();
        }
    }

    /// Like [`Cluster::pass`]. Returns the messages, including the lost ones.
    pub fn watch(&mut self, ticks: usize) -> Vec<Message> {
        let mut sent = Vec::new();
        for _ in 0..ticks {
            self.tick();
            sent.extend(self.settle_and_watch());
        }
        sent
    }

    pub fn settle_and_watch(&mut self) -> Vec<Message> {
        let mut sent = Vec::new();
        self.deliver_until(|message| {
            sent.push(message.clone());
            false
        });
        sent
    }

    /// Meanwhile this member gets neither ticks nor messages, so it notices nothing.
    pub fn without<T>(&mut self, id: u64, meanwhile: impl FnOnce(&mut Cluster) -> T) -> T {
        let paused = self.running.remove(&id).unwrap();
        let outcome = meanwhile(self);
        self.running.insert(id, paused);
        outcome
    }

    /// Proposes a command, and delivers all messages. No time passes.
    pub fn propose(&mut self, id: u64, command: &str) {
        self.give(id, Input::Propose(command.into()));
        self.settle();
    }

    /// Whether these two members have applied the same commands.
    pub fn agree(&self, one: u64, other: u64) -> bool {
        self.running[&one].app.commands == self.running[&other].app.commands
    }

    pub fn elect(&mut self, id: u64) {
        self.give(id, Input::Campaign);
        self.settle();
        assert!(self.member(id).is_leader(), "member {id} is not elected");
    }

    /// A leader that is not cut off.
    pub fn leader(&self) -> Option<u64> {
        self.running.keys().copied().find(|id| self.running[id].is_leader() && !self.cut_off.contains(id))
    }

    /// Waits until a leader's members have applied a new command, except those that are stopped or
    /// cut off. Returns that leader.
    pub fn commit(&mut self, command: &str) -> u64 {
        for _ in 0..50 * TIMEOUT {
            if let Some(leader) = self.leader() {
                if !self.member(leader).app.has(command) {
                    drop(self.member(leader).give(Input::Propose(command.into())));
                    self.run(leader, Pace::All);
                    self.settle();
                }
                let members = self.member(leader).members();
                let is_awaited = |id: u64| lists(&members, id) && !self.cut_off.contains(&id);
                if self.running.iter().all(|(id, member)| !is_awaited(*id) || member.app.has(command)) {
                    return leader;
                }
            }
            self.pass(1);
        }
        panic!("the members do not apply {command:?}");
    }
}
