//! The search for W16 under raft-rs: a member that has lost data neither votes nor campaigns until
//! it has caught up. `crates/openraft/tests/store/lost_data.rs` takes the same ways under openraft.
//!
//! Member 1 commits a command with member 2, while member 3 is cut off. Then member 2 loses that
//! command, so that its vote would let member 3 replace it. The checks look at the messages that
//! member 2 sends and at the commands that it has, not at its mark.
//!
//! Each seed takes every way to lose it: a backup, also of an earlier release, an archive, each
//! repair that discards data, an undo, a flipped bit, a lost standby, a removed group, an empty
//! directory, a declared loss of the disk, another member's directory, and a disk image that a
//! peer's message reveals. The member then starts with the default options, and its power fails
//! while it starts and while it catches up. It must never vote twice in a term. Afterwards its mark
//! must end, and every member must have every command.
//!
//! A bare `RawNode` must be refused instead. The member then follows the refusal's advice, and
//! catches up under a `ReadyLoop`, while its peers keep their own loops.

mod catching_up;
mod deposed_leaders;
mod earlier_groups;
mod new_groups;
mod proofs;
mod ways;

use std::assert_matches;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use raft::eraftpb::{Message, MessageType};
use seawall::groups::repair::Rules;
use seawall::io::Disk;
use seawall::io::sim::{FaultPlan, Rng, SimDisk};
use seawall::raft::{Error, NodeError, RaftLog, StartProblem};
use seawall_archive::{Archiver, Store};
use seawall_test_support::raft::{conf, shape};
use seawall_test_support::search::sized;

use self::ways::{GROUP, Victim, Way, crash, crash_and_retry, lose, on, search};
use crate::harness::{Commands, Input, Member, Outcome, TIMEOUT, Tuning, WayIn, open, options, through};

const LEADER: u64 = 1;
const VICTIM: u64 = 2;
const LAGGING: u64 = 3;
const ALL: [u64; 3] = [LEADER, VICTIM, LAGGING];

struct Episode {
    way_in: WayIn,
    victims_way_in: WayIn,
    rng: Rng,
    /// The victim's disk is here only after its loss.
    disks: BTreeMap<u64, SimDisk>,
    logs: BTreeMap<u64, RaftLog>,
    running: BTreeMap<u64, Member>,
    network: VecDeque<Message>,
    cut_off: Option<u64>,
    /// The members with which the victim creates its group, if that is missing.
    initial_members: Vec<u64>,
    /// Whether the victim's power is about to fail, so that its calls may fail.
    expects_failure: bool,
    /// Every command that any member has applied.
    committed: Commands,
    /// The index of a command that the victim must have before it takes part in an election.
    lost: Option<u64>,
    /// The victim's vote in each term.
    votes: BTreeMap<u64, u64>,
    /// The heartbeats that the victim has received.
    heartbeats: Vec<Message>,
}

impl Episode {
    fn new(way_in: WayIn, rng: Rng) -> Self {
        Episode {
            way_in,
            victims_way_in: way_in,
            rng,
            disks: BTreeMap::new(),
            logs: BTreeMap::new(),
            running: BTreeMap::new(),
            network: VecDeque::new(),
            cut_off: None,
            initial_members: ALL.to_vec(),
            expects_failure: false,
            committed: Commands::new(),
            lost: None,
            votes: BTreeMap::new(),
            heartbeats: Vec::new(),
        }
    }

    fn first_start(&mut self, id: u64, disk: Arc<dyn Disk>) {
        let log = options().first_start(true).open_on(disk).unwrap();
        log.create_group(GROUP, conf(&ALL)).unwrap();
        self.start_on(id, log).unwrap();
    }

    fn start_new_peers(&mut self) {
        for id in [LEADER, LAGGING] {
            self.disks.insert(id, SimDisk::new());
            self.first_start(id, on(&self.disks[&id]));
        }
    }

    fn start_on(&mut self, id: u64, log: RaftLog) -> Outcome {
        self.logs.insert(id, log.clone());
        let Some(storage) = log.group(GROUP) else { return Ok(()) };
        let mut tuning = Tuning::DEFAULT;
        if id != VICTIM {
            // The victim then gets real requests for votes, and catches up entry by entry.
            tuning.pre_vote = self.rng.below(2) == 0;
            tuning.max_message_size = 1 << (20 * self.rng.below(2));
        }
        let way_in = if id == VICTIM { self.victims_way_in } else { self.way_in };
        self.running.insert(id, Member::start(way_in, id, tuning, storage)?);
        Ok(())
    }

    /// Starts the victim as an application does that creates its missing groups.
    fn start_victim(&mut self, disk: &SimDisk) -> Outcome {
        self.disks.insert(VICTIM, disk.clone());
        let log = open(on(disk))?;
        if log.group(GROUP).is_none() {
            log.create_group(GROUP, conf(&self.initial_members))?;
        }
        self.start_on(VICTIM, log)
    }

    /// Cuts the victim's power now, and perhaps again while it starts.
    fn restart_victim(&mut self) {
        let mut rng = Rng::new(self.rng.draw());
        let disk = self.disks[&VICTIM].clone();
        let disk = crash_and_retry(&disk, &mut rng, |disk| self.start_victim(disk).unwrap());
        self.start_victim(&disk).unwrap();
        self.expects_failure = false;
    }

    /// Gives a member one input, which it may refuse, and checks what it does.
    fn give(&mut self, id: u64, input: Input) {
        let member = self.running.get_mut(&id).unwrap();
        drop(member.give(input));
        let outcome = member.run();
        let sent = member.take_messages();
        for (index, command) in &member.app.commands {
            let first = self.committed.entry(*index).or_insert_with(|| command.clone());
            assert_eq!(first, command, "member {id} has replaced the command at {index}");
        }
        for message in sent {
            if id == VICTIM {
                self.check_vote(&message);
            }
            self.network.push_back(message);
        }
        if let Err(e) = outcome {
            assert!(id == VICTIM && self.expects_failure, "member {id}: {e}");
            self.restart_victim();
        }
    }

    fn check_vote(&mut self, message: &Message) {
        let candidate = match message.get_msg_type() {
            _ if message.reject => return,
            MessageType::MsgRequestVote => Some(VICTIM),
            MessageType::MsgRequestVoteResponse => Some(message.to),
            MessageType::MsgRequestPreVote | MessageType::MsgRequestPreVoteResponse => None,
            _ => return,
        };
        if let Some(index) = self.lost {
            let has_caught_up = self.running[&VICTIM].app.commands.contains_key(&index);
            assert!(has_caught_up, "sent without the command at {index}: {message:?}");
        }
        if let Some(candidate) = candidate {
            let first = *self.votes.entry(message.term).or_insert(candidate);
            assert_eq!(first, candidate, "two votes in term {}", message.term);
        }
    }

    /// Delivers at most this many messages, including the answers.
    fn deliver(&mut self, count: u64) {
        for _ in 0..count {
            let Some(message) = self.network.pop_front() else { return };
            if self.cut_off == Some(message.from) || self.cut_off == Some(message.to) {
                continue;
            }
            if message.to == VICTIM && message.get_msg_type() == MessageType::MsgHeartbeat {
                self.heartbeats.push(message.clone());
            }
            self.give(message.to, Input::Step(message.into()));
        }
    }

    fn tick(&mut self) {
        for id in ALL {
            if self.rng.below(4) > 0 {
                self.give(id, Input::Tick);
            }
        }
    }

    fn pass(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.tick();
            self.deliver(1000);
        }
    }

    /// Waits until all members that are not cut off have applied a new command. Returns its leader.
    fn commit(&mut self, command: &str) -> u64 {
        let reachable: Vec<u64> = ALL.into_iter().filter(|id| self.cut_off != Some(*id)).collect();
        for _ in 0..100 * TIMEOUT {
            if let Some(&leader) = reachable.iter().find(|id| self.running[id].is_leader()) {
                self.give(leader, Input::Propose(command.into()));
                self.deliver(1000);
                let has_it = |id| self.running[id].app.commands.values().any(|it| it == command.as_bytes());
                if reachable.iter().all(has_it) {
                    return leader;
                }
            }
            self.pass(1);
        }
        panic!("members {reachable:?} do not apply {command:?}");
    }

    /// Lets both the victim and the lagging member try to become the leader.
    fn hold_elections(&mut self) {
        let cut_off = self.cut_off.replace(LEADER);
        for id in [LAGGING, VICTIM] {
            self.give(id, Input::Campaign);
            self.deliver(1000);
        }
        self.cut_off = cut_off;
    }

    /// One random event. `late` has messages for the victim.
    fn disturb(&mut self, late: &[Message]) {
        match self.rng.below(100) {
            0 => {
                // After a restart, no leader's lease keeps the victim from voting.
                self.restart_victim();
                self.hold_elections();
            }
            1..3 if !self.expects_failure => {
                self.disks[&VICTIM].plan(FaultPlan::power_off_at(self.rng.below(12)));
                self.expects_failure = true;
            }
            3 => self.cut_off = Some([LEADER, LAGGING][self.rng.below(2) as usize]),
            4..9 => self.cut_off = None,
            9..12 => drop(self.network.pop_front()),
            12..15 => self.network.extend(self.network.front().cloned()),
            15..20 if !late.is_empty() => {
                let nth = self.rng.below(late.len() as u64) as usize;
                self.deliver_late(&late[nth]);
            }
            20..23 => {
                let command = format!("command {}", self.rng.draw());
                let id = ALL[self.rng.below(3) as usize];
                self.give(id, Input::Propose(command.into()));
            }
            23..50 => self.tick(),
            _ => self.deliver(2),
        }
    }

    fn deliver_late(&mut self, message: &Message) {
        self.give(VICTIM, Input::Step(message.clone().into()));
        assert!(!self.is_marked(), "a late message has marked the member: {message:?}");
    }

    fn is_marked(&self) -> bool {
        self.logs[&VICTIM].group(GROUP).unwrap().recovered().forgotten.is_some()
    }

    /// Without faults, the mark ends, no command is missing, and the victim's vote counts again.
    fn assert_recovers(&mut self) {
        if self.expects_failure {
            self.restart_victim();
        }
        self.cut_off = None;
        // The victim asks for the confirmation of its leader at a tick.
        self.commit("with all members");
        self.pass(TIMEOUT);
        let leader = self.commit("without a mark");
        assert!(!self.is_marked(), "the mark does not end");
        for (id, member) in &self.running {
            assert!(self.committed.keys().eq(member.app.commands.keys()), "member {id} lacks a command");
        }
        self.cut_off = Some(if leader == VICTIM { LEADER } else { leader });
        self.commit("with the victim in the majority");
    }

    /// A member without members needs a snapshot, for which only a driver asks by itself.
    fn checkpoint_for_joining_victim(&mut self) {
        if self.initial_members.is_empty() {
            for id in [LEADER, LAGGING] {
                self.running.get_mut(&id).unwrap().checkpoint(0).unwrap();
            }
        }
    }

    fn check_catching_up(&mut self, way: Way) {
        let lost = *self.committed.keys().last().unwrap();
        self.lost = Some(lost);
        if self.way_in == WayIn::Bare {
            let refused = self.start_victim(&self.disks[&VICTIM].clone()).unwrap_err();
            let Some(Error::CannotStart { problem, .. }) = refused.downcast_ref() else {
                panic!("{refused}")
            };
            assert_eq!(*problem, StartProblem::NeedsDriver);
            self.victims_way_in = WayIn::Next;
            self.checkpoint_for_joining_victim();
        }
        if way == Way::PeersProof {
            self.restart_victim();
            self.give(VICTIM, Input::Step(self.heartbeats.last().unwrap().clone().into()));
        }
        self.cut_off = Some(LEADER);
        for _ in 0..2 {
            self.restart_victim();
            self.hold_elections();
        }
        let (_, last, _) = shape(&self.logs[&VICTIM].group(GROUP).unwrap());
        assert!(last < lost, "the way has lost nothing");
        // In the other runs, the leader keeps its term and its wrong view of the victim's log.
        if self.rng.below(2) == 0 {
            self.pass(3 * TIMEOUT);
        }
        self.cut_off = None;
        for _ in 0..1000 {
            self.disturb(&[]);
            if !self.is_marked() {
                break;
            }
        }
        // If the mark has ended too early, the victim now votes.
        self.restart_victim();
        self.hold_elections();
        self.assert_recovers();
    }

    /// All members begin a new group with the same id, while the earlier one still has messages in
    /// the network. The peers' logs are new, so they use the earlier terms again.
    fn check_new_group(&mut self) {
        let mut late = Vec::new();
        for (&term, &candidate) in &self.votes {
            let from = if candidate == LEADER { LAGGING } else { LEADER };
            let mut request =
                Message { from, to: VICTIM, term, index: 99, log_term: term, ..Message::default() };
            request.set_msg_type(MessageType::MsgRequestVote);
            late.push(request);
        }
        // Raft panics at a heartbeat beyond its log, which only a driver keeps from it.
        if self.way_in != WayIn::Bare {
            late.append(&mut self.heartbeats);
        }
        self.committed.clear();
        self.start_new_peers();
        if self.way_in == WayIn::Bare {
            self.restart_victim();
            self.cut_off = Some(VICTIM);
            self.commit("before the victim joins");
            self.checkpoint_for_joining_victim();
        }
        self.cut_off = None;
        // These messages raise the victim's term, so the random events begin without them.
        let untouched = self.disks[&VICTIM].kill();
        self.restart_victim();
        late.iter().for_each(|message| self.deliver_late(message));
        self.network.clear();
        self.disks.insert(VICTIM, untouched);
        self.restart_victim();
        (0..400).for_each(|_| self.disturb(&late));
        self.assert_recovers();
    }
}

impl Victim for Episode {
    fn found(&mut self, disk: Arc<dyn Disk>) {
        self.start_new_peers();
        self.first_start(VICTIM, disk);
        // Each election adds a term, and a vote of the victim. A restart ends the leader's lease.
        for _ in 0..=self.rng.below(3) {
            self.running.clear();
            ALL.into_iter().for_each(|id| self.start_on(id, self.logs[&id].clone()).unwrap());
            self.give(LEADER, Input::Campaign);
            self.deliver(1000);
        }
    }

    fn start(&mut self, disk: Arc<dyn Disk>) {
        self.start_on(VICTIM, open(disk).unwrap()).unwrap();
    }

    fn acknowledge(&mut self, command: &str) {
        self.cut_off = (command == ways::LOST).then_some(LAGGING);
        for _ in 0..self.rng.below(5) {
            self.commit(&format!("after {} commands", self.committed.len()));
        }
        assert_eq!(self.commit(command), LEADER);
        // A heartbeat takes at most two ticks.
        (0..2).for_each(|_| self.give(LEADER, Input::Tick));
        self.deliver(1000);
    }

    fn stop(&mut self) {
        self.running.remove(&VICTIM);
        // The close fails if the primary has.
        drop(self.logs.remove(&VICTIM).unwrap().close());
    }

    fn backup(&self) -> SimDisk {
        let backup = SimDisk::new();
        self.logs[&VICTIM].backup_on(on(&backup)).unwrap();
        backup
    }

    fn archiver(&self, store: Arc<dyn Store>) -> Archiver {
        Archiver::new(&self.logs[&VICTIM], store)
    }

    fn remove_group(&mut self) {
        self.running.remove(&VICTIM);
        self.logs[&VICTIM].remove_group(GROUP).unwrap();
    }

    fn other_directory(&mut self) -> SimDisk {
        crash(&self.disks[&LAGGING], &mut self.rng)
    }

    fn rules() -> Rules {
        seawall::raft::repair::rules()
    }
}

fn run(way_in: WayIn, way: Way, rng: &mut Rng) {
    if way == Way::PeersProof && way_in == WayIn::Bare {
        // The store sees no message that the application passes to raft.
        return;
    }
    let mut episode = Episode::new(way_in, Rng::new(rng.draw()));
    let mut disk = lose(way, &mut episode, rng);
    if way == Way::LostDisk {
        let declare = |disk: &SimDisk| drop(options().lost_disk(true).open_on(on(disk)).unwrap());
        disk = crash_and_retry(&disk, rng, declare);
        declare(&disk);
    }
    episode.disks.insert(VICTIM, disk.clone());
    if way == Way::RemovedThenJoined || (way != Way::RemovedThenFounded && rng.below(2) == 0) {
        episode.initial_members.clear();
    }
    match way {
        Way::EmptyDirectory => {
            let refused = episode.start_victim(&disk).unwrap_err();
            assert!(matches!(refused.downcast_ref(), Some(Error::NoLog { .. })), "{refused}");
            let missing = RaftLog::open(tempfile::tempdir().unwrap().path().join("missing"));
            assert_matches!(missing, Err(Error::NoLog { .. }));
        }
        Way::OtherDirectory => {
            let refused = episode.start_victim(&disk).unwrap_err();
            let by_loop = matches!(
                refused.downcast_ref(),
                Some(Error::CannotStart { problem: StartProblem::OtherNode { .. }, .. })
            );
            let by_node = matches!(refused.downcast_ref(), Some(NodeError::WrongDirectory { .. }));
            assert!(by_loop || by_node, "{refused}");
        }
        Way::RemovedThenFounded | Way::RemovedThenJoined => episode.check_new_group(),
        _ => episode.check_catching_up(way),
    }
}

#[test]
fn a_member_that_lost_data_does_not_vote_until_it_has_caught_up() {
    let cases = Cell::new(0);
    search(|way, rng| {
        // At the quick size the ways in take turns, and the three seeds give each of them each way.
        const TURNS: [&[WayIn]; 3] = [&[WayIn::Next], &[WayIn::RunAll], &[WayIn::Node, WayIn::Bare]];
        let turn = cases.replace(cases.get() + 1) % TURNS.len();
        let ways_in = sized(TURNS[turn], &WayIn::ALL);
        let seed = rng.draw();
        through(ways_in.iter().copied(), |way_in| run(way_in, way, &mut Rng::new(seed)));
    });
}
