//! A random search of the snapshot files that `ReadyLoop::run_all` writes in the background.
//!
//! The groups of one log follow scripted leaders, and ask for a checkpoint after almost every
//! append. Meanwhile the disk stalls, fills up and loses power, leaders send newer snapshots, and
//! the application puts keys, drops loops, removes groups and closes the log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::eraftpb::{Entry, MessageType};
use raft::{Config, RawNode};
use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, Rng, SimDisk};
use seawall::raft::{GroupFailure, GroupHandler, RaftLog, RaftOptions, ReadyLoop, SafeStorage, Work};
use seawall_test_support::gated_disk::{DEADLINE, Gate, HangingDisk};
use seawall_test_support::raft::{conf, snapshot};
use seawall_test_support::search::{seeds, sized};

use super::member::{Member, Wakes, append_after, from_leader};

const GROUPS: u64 = 6;
const STEPS: u64 = 150;

struct Server;

impl GroupHandler for Server {
    type Member = Member;
    type Error = ();

    fn parts(member: &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Member, work: Work) -> Result<(), ()> {
        member.handle(work);
        Ok(())
    }

    fn snapshot(&mut self, member: &mut Member) -> Option<Vec<u8>> {
        Some(member.state.clone())
    }
}

/// The log of a group's scripted leader, and the last index that the member has acknowledged.
#[derive(Clone, Default)]
struct Leader {
    /// One byte for each committed entry. The state at index `n` is the first `n` of them.
    commands: Vec<u8>,
    acknowledged: u64,
}

struct Episode {
    rng: Rng,
    has_threads: bool,
    disk: SimDisk,
    gate: Arc<Gate>,
    log: RaftLog,
    members: Vec<Member>,
    leaders: Vec<Leader>,
    /// Whether the disk has been full since the log was opened.
    was_full: bool,
}

fn open(disk: Arc<dyn Disk>, has_threads: bool) -> RaftLog {
    let wal = Options::new().segment_size(64 << 10).threads(has_threads).without_timers();
    RaftOptions::new().create_by_default().wal(wal).open_on(disk).unwrap()
}

fn start(log: &RaftLog, position: usize) -> Member {
    let mut member = Member::start(&Config::new(2), log.group(position as u64 + 1).unwrap());
    member.ready_loop.checkpoint_every(1);
    member
}

impl Episode {
    fn new(seed: u64) -> Episode {
        let has_threads = seed % 4 != 3;
        let disk = SimDisk::new();
        let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
        let log = open(hanging, has_threads);
        for group in 1..=GROUPS {
            log.create_group(group, conf(&[1, 2])).unwrap();
        }
        let members = (0..GROUPS as usize).map(|position| start(&log, position)).collect();
        let leaders = vec![Leader::default(); GROUPS as usize];
        Episode { rng: Rng::new(seed), has_threads, disk, gate, log, members, leaders, was_full: false }
    }

    fn step(&mut self) {
        let position = self.rng.below(GROUPS) as usize;
        match self.rng.below(40) {
            // On a full disk, the next segment waits for the file that has borrowed the reserve.
            0..4 if self.has_threads && !self.was_full => {
                let op = ["create", "fsync", "rename"][self.rng.below(3) as usize];
                self.gate.close(op, ".snap");
            }
            4..6 => self.gate.open(),
            6..11 => self.send_snapshot(position),
            11 => self.restart_member(position),
            12 if !self.was_full => self.replace_group(position),
            13 => self.reopen(),
            14 => {
                self.was_full = true;
                self.gate.open();
                self.disk.set_space(Some(0));
            }
            15..18 => self.check_power_failure(),
            18..21 if !self.was_full => self.put_key(position),
            _ => (0..=position).for_each(|position| self.append(position)),
        }
        self.run();
    }

    fn add_commands(&mut self, position: usize) -> u64 {
        for _ in 0..=self.rng.below(5) {
            self.leaders[position].commands.push(self.rng.draw() as u8);
        }
        self.leaders[position].commands.len() as u64
    }

    fn append(&mut self, position: usize) {
        let last = self.add_commands(position);
        let member = &mut self.members[position];
        let commands = &self.leaders[position].commands;
        let entry = |index: u64| {
            let data = vec![commands[index as usize - 1]; 100];
            Entry { index, term: 1, data: data.into(), ..Entry::default() }
        };
        let previous = member.raw.raft.raft_log.last_index();
        let entries: Vec<Entry> = (previous + 1..=last).map(entry).collect();
        member.step(append_after(previous, &entries, last)).unwrap();
    }

    fn send_snapshot(&mut self, position: usize) {
        let mut sent = snapshot(self.add_commands(position), 1, &[1, 2]);
        sent.data = self.leaders[position].commands.clone().into();
        let mut message = from_leader(MessageType::MsgSnapshot);
        message.set_snapshot(sent);
        self.members[position].step(message).unwrap();
    }

    /// The key is durable after a sync, whatever the group's file waits for.
    fn put_key(&mut self, position: usize) {
        let group = position as u64 + 1;
        let value = self.rng.draw().to_le_bytes();
        self.members[position].ready_loop.put(group, b"key", &value).unwrap();
        self.run();
        self.log.sync().unwrap();
        let left = open(Arc::new(self.disk.crash(CrashStyle::LoseAll)), false);
        assert_eq!(left.get(group, b"key").unwrap().as_deref(), Some(&value[..]));
    }

    /// Dropping a loop waits for its file, so each of these calls ends a stall first.
    fn restart_member(&mut self, position: usize) {
        if self.was_full {
            return self.reopen();
        }
        self.gate.open();
        drop(self.members.remove(position));
        self.members.insert(position, start(&self.log, position));
    }

    /// Removes the group before it drops the loop, and then uses the id again.
    fn replace_group(&mut self, position: usize) {
        let group = position as u64 + 1;
        self.log.remove_group_without_tombstone(group).unwrap();
        self.gate.open();
        drop(self.members.remove(position));
        self.log.create_group(group, conf(&[1, 2])).unwrap();
        self.leaders[position] = Leader::default();
        self.members.insert(position, start(&self.log, position));
    }

    /// Closes the log before it drops the loops.
    fn reopen(&mut self) {
        self.gate.open();
        let closed = self.log.close();
        assert!(closed.is_ok() || self.was_full, "{closed:?}");
        let failures = ReadyLoop::run_all(&mut Server, &mut self.members, 0);
        let stopped = failures.iter().filter(|failure| matches!(failure, GroupFailure::Stopped { .. }));
        assert_eq!(stopped.count(), self.members.len(), "{failures:?}");
        self.members.clear();
        self.disk.set_space(None);
        self.was_full = false;
        let (hanging, gate) = HangingDisk::new(Arc::new(self.disk.clone()));
        self.gate = gate;
        self.log = open(hanging, self.has_threads);
        self.members = (0..GROUPS as usize).map(|position| start(&self.log, position)).collect();
    }

    fn run(&mut self) {
        let failures = ReadyLoop::run_all(&mut Server, &mut self.members, self.rng.below(3));
        assert!(failures.is_empty() || self.was_full, "{failures:?}");
        for (member, leader) in self.members.iter_mut().zip(&mut self.leaders) {
            assert_eq!(member.state, leader.commands[..member.ready_loop.applied() as usize]);
            for response in member.outbox.drain(..).filter(|response| !response.reject) {
                leader.acknowledged = leader.acknowledged.max(response.index);
            }
        }
        if failures.iter().any(|failure| matches!(failure, GroupFailure::Stopped { .. })) {
            self.reopen();
        }
    }

    fn check_power_failure(&mut self) {
        let style = [CrashStyle::LoseAll, CrashStyle::Chaos(self.rng.draw())][self.rng.below(2) as usize];
        let left = self.disk.crash(style);
        left.set_space(None);
        let log = open(Arc::new(left), false);
        for (position, leader) in self.leaders.iter().enumerate() {
            let mut member = start(&log, position);
            member.saves_checkpoints = false;
            member.run();
            assert!(member.state.len() as u64 >= leader.acknowledged);
            assert_eq!(member.state, leader.commands[..member.ready_loop.applied() as usize]);
        }
    }

    /// Without faults, each group saves a further checkpoint, and keeps only that file.
    fn finish(mut self) {
        self.gate.open();
        if self.was_full {
            self.reopen();
        }
        let begun = Instant::now();
        for position in 0..GROUPS as usize {
            let first = self.leaders[position].commands.len() as u64 + 1;
            while self.members[position].storage().recovered().first_index <= first {
                assert!(begun.elapsed() < DEADLINE, "group {} is not compacted", position + 1);
                self.append(position);
                self.run();
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        self.check_power_failure();
        self.members.clear();
        self.log.wal().sync().unwrap();
        self.log.purge().unwrap();
        let files = self.disk.subdir("snapshots").unwrap().list().unwrap();
        assert_eq!(files.len() as u64, GROUPS, "{files:?}");
    }
}

impl Drop for Episode {
    /// After a failed assertion, the loops would wait for their files.
    fn drop(&mut self) {
        self.gate.open();
    }
}

#[test]
fn background_snapshots_survive_faults() {
    for seed in seeds(0..sized(3, 60)) {
        let mut episode = Episode::new(seed);
        for _ in 0..STEPS {
            episode.step();
        }
        episode.finish();
    }
}

#[test]
fn the_newest_waker_is_woken_when_a_file_is_written() {
    let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let mut member = Member::on(2, &open(disk, true), &conf(&[1, 2]));
    gate.close("create", ".snap");
    let mut message = from_leader(MessageType::MsgSnapshot);
    message.set_snapshot(snapshot(9, 1, &[1, 2]));
    member.step(message).unwrap();
    let wakes = Arc::new(Wakes::default());
    for waker in [Arc::default(), Arc::clone(&wakes)] {
        member.ready_loop.set_waker(&mut member.raw, &waker.into());
        member.run_without_waiting();
    }
    gate.open();
    while member.ready_loop.applied() < 9 {
        wakes.wait();
        member.run_without_waiting();
    }
}
