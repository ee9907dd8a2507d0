//! The groups that a member creates after its loss. It may have had them before, and voted in them.
//!
//! Three nodes split their groups by the steps of `docs/embed/many-groups.md`. The victim loses the
//! splits, and repeats them while it catches up.

use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{ConfState, Message, MessageType, Snapshot};
use seawall::io::sim::{CrashStyle, Rng, SimDisk};
use seawall::raft::RaftLog;
use seawall_test_support::raft::conf;
use seawall_test_support::search::{seeds, sized};

use super::ways::{LOST, crash, on};
use super::{ALL, LEADER, VICTIM};
use crate::harness::{Input, Member, Outcome, Pace, TIMEOUT, Tuning, WayIn, open, options, through};

const PARENT: u64 = 1;
const CHILD: u64 = 2;
const GRANDCHILD: u64 = 3;
const GROUPS: [u64; 3] = [PARENT, CHILD, GRANDCHILD];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Backup,
    /// A disk image, and `declare_restored`.
    Image,
    Disk,
}

/// The group that a command creates, if it is a split.
fn child_of(command: &[u8]) -> Option<u64> {
    str::from_utf8(command).ok()?.strip_prefix("split ")?.parse().ok()
}

fn split(log: &RaftLog, child: u64) -> Outcome {
    if log.group(child).is_none() {
        let mut initial = Snapshot::default();
        initial.mut_metadata().index = 5;
        initial.mut_metadata().term = 1;
        initial.mut_metadata().set_conf_state(conf(&ALL));
        let mut batch = log.batch();
        batch.create_group(child, &ConfState::default())?;
        batch.install_snapshot(child, &initial)?;
        log.commit(batch)?;
    }
    Ok(())
}

/// For a member that gets a snapshot from after the split.
fn join(log: &RaftLog, child: u64) -> Outcome {
    if log.group(child).is_none() {
        log.create_group(child, ConfState::default())?;
    }
    Ok(())
}

struct Machine {
    disk: SimDisk,
    log: RaftLog,
    members: BTreeMap<u64, Member>,
}

struct Envelope {
    group: u64,
    message: Message,
}

struct Nodes {
    way_in: WayIn,
    machines: BTreeMap<u64, Machine>,
    network: VecDeque<Envelope>,
    /// The groups in which the victim has lost [`LOST`], and has not applied it again.
    lost: Vec<u64>,
}

impl Nodes {
    fn new(way_in: WayIn) -> Nodes {
        let mut nodes =
            Nodes { way_in, machines: BTreeMap::new(), network: VecDeque::new(), lost: Vec::new() };
        for id in ALL {
            let disk = SimDisk::new();
            let log = options().first_start(true).open_on(on(&disk)).unwrap();
            log.create_group(PARENT, conf(&ALL)).unwrap();
            nodes.start(id, disk, log);
        }
        nodes.elect(PARENT);
        nodes
    }

    fn start(&mut self, id: u64, disk: SimDisk, log: RaftLog) {
        self.machines.insert(id, Machine { disk, log, members: BTreeMap::new() });
        self.start_new_groups(id);
    }

    fn start_new_groups(&mut self, id: u64) {
        let Machine { log, members, .. } = self.machines.get_mut(&id).unwrap();
        for group in log.groups() {
            if members.contains_key(&group) {
                continue;
            }
            let tuning = Tuning::staggered(id);
            let mut member = Member::start(self.way_in, id, tuning, log.group(group).unwrap()).unwrap();
            let for_apply = log.clone();
            member.app.before_apply = Some(Box::new(move |entry| match child_of(&entry.data) {
                Some(child) => split(&for_apply, child),
                None => Ok(()),
            }));
            let for_restore = log.clone();
            member.app.after_restore = Some(Box::new(move |commands| {
                for child in commands.values().filter_map(|command| child_of(command)) {
                    join(&for_restore, child).unwrap();
                }
            }));
            members.insert(group, member);
        }
    }

    fn victim(&self) -> &Machine {
        &self.machines[&VICTIM]
    }

    fn is_marked(&self, group: u64) -> bool {
        self.victim().members[&group].is_marked()
    }

    fn restart_victim(&mut self, disk: SimDisk) {
        let log = open(on(&disk)).unwrap();
        self.start(VICTIM, disk, log);
    }

    /// Gives a member one input, which it may refuse, and checks the victim's votes.
    fn give(&mut self, id: u64, group: u64, input: Input, pace: Pace) {
        let Some(member) = self.machines.get_mut(&id).unwrap().members.get_mut(&group) else { return };
        drop(member.give(input));
        member.run_at(pace).unwrap();
        if id == VICTIM && member.app.has(LOST) {
            self.lost.retain(|other| *other != group);
        }
        let may_vote = id != VICTIM || !self.lost.contains(&group);
        for message in member.take_messages() {
            use MessageType::{MsgRequestPreVote, MsgRequestVote};
            let is_vote = matches!(message.get_msg_type(), MsgRequestPreVote | MsgRequestVote);
            assert!(may_vote || !is_vote, "group {group} has not caught up, and sends {message:?}");
            self.network.push_back(Envelope { group, message });
        }
        self.start_new_groups(id);
    }

    /// Delivers all messages. The victim gets only those of these groups.
    fn settle(&mut self, groups: &[u64], pace: Pace) {
        while let Some(Envelope { group, message }) = self.network.pop_front() {
            let to = message.to;
            if to != VICTIM {
                self.give(to, group, Input::Step(message.into()), Pace::All);
            } else if groups.contains(&group) {
                self.give(to, group, Input::Step(message.into()), pace);
            }
        }
    }

    /// Ticks these groups on the leader and on the victim.
    fn pass(&mut self, groups: &[u64], ticks: usize, pace: Pace) {
        for _ in 0..ticks {
            for &group in groups {
                self.give(LEADER, group, Input::Tick, Pace::All);
                self.give(VICTIM, group, Input::Tick, pace);
            }
            self.settle(groups, pace);
        }
    }

    fn elect(&mut self, group: u64) {
        self.give(LEADER, group, Input::Campaign, Pace::All);
        self.settle(&[group], Pace::All);
    }

    fn commit(&mut self, group: u64, command: &str) {
        self.give(LEADER, group, Input::Propose(command.into()), Pace::All);
        self.pass(&[group], 2, Pace::All);
        assert!(self.victim().members[&group].app.has(command), "group {group} lacks {command:?}");
    }

    fn split(&mut self, parent: u64, child: u64) {
        self.commit(parent, &format!("split {child}"));
        self.elect(child);
    }

    /// Splits the parent and its child, and restarts the victim without either split.
    fn lose_splits(&mut self, loss: Loss) {
        let mut disk = SimDisk::new();
        match loss {
            Loss::Backup => drop(self.victim().log.backup_on(on(&disk)).unwrap()),
            Loss::Image => disk = self.victim().disk.kill(),
            Loss::Disk => {}
        }
        self.split(PARENT, CHILD);
        self.split(CHILD, GRANDCHILD);
        for group in GROUPS {
            self.commit(group, LOST);
        }
        self.lost = GROUPS.to_vec();
        let log = options().lost_disk(loss == Loss::Disk).open_on(on(&disk)).unwrap();
        match loss {
            Loss::Backup => {}
            Loss::Image => drop(log.declare_restored().unwrap()),
            Loss::Disk => drop(log.create_group(PARENT, conf(&ALL)).unwrap()),
        }
        self.start(VICTIM, disk, log);
    }

    /// Whether a group that the victim created after a power failure now would start marked.
    fn marks_new_groups(&self) -> bool {
        self.victim().log.sync().unwrap();
        let log = open(on(&self.victim().disk.crash(CrashStyle::LoseAll))).unwrap();
        log.create_group(99, conf(&ALL)).unwrap().recovered().forgotten.is_some()
    }
}

fn run(way_in: WayIn, loss: Loss, rng: &mut Rng) {
    let mut nodes = Nodes::new(way_in);
    nodes.lose_splits(loss);
    for group in [PARENT, CHILD] {
        // A leader keeps the entries since its previous checkpoint.
        for _ in 0..2 * rng.below(2) {
            nodes.give(LEADER, group, Input::Propose(b"command".into()), Pace::All);
            nodes.settle(&[], Pace::All);
            nodes.machines.get_mut(&LEADER).unwrap().members.get_mut(&group).unwrap().checkpoint(0).unwrap();
        }
    }
    // One group at a time is connected, so a parent can catch up before its child hears anything.
    for _ in 0..20 {
        let group = PARENT + rng.below(3);
        let pace = [Pace::All, Pace::Little][rng.below(2) as usize];
        nodes.pass(&[group], 1 + rng.below(6) as usize, pace);
        if rng.below(6) == 0 {
            nodes.restart_victim(crash(&nodes.victim().disk, rng));
        }
        // Some applications create a group when its first message arrives.
        if rng.below(8) == 0 && nodes.is_marked(PARENT) {
            join(&nodes.victim().log, group).unwrap();
            nodes.start_new_groups(VICTIM);
        }
        for group in GROUPS {
            nodes.give(VICTIM, group, Input::Campaign, pace);
        }
    }

    let has_caught_up = |nodes: &Nodes| {
        let members = &nodes.victim().members;
        members.len() == GROUPS.len() && members.values().all(|it| it.app.has(LOST) && !it.is_marked())
    };
    for _ in 0..50 * TIMEOUT {
        if !has_caught_up(&nodes) {
            nodes.pass(&GROUPS, 1, Pace::All);
        }
    }
    assert!(has_caught_up(&nodes));
    if loss == Loss::Disk {
        assert!(nodes.marks_new_groups());
        nodes.victim().log.declare_caught_up().unwrap();
    }
    nodes.split(GRANDCHILD, 4);
    assert!(!nodes.is_marked(4));
}

#[test]
fn a_member_does_not_vote_in_a_group_that_it_creates_again() {
    for seed in seeds(0..sized(2, 20)) {
        for loss in [Loss::Backup, Loss::Image, Loss::Disk] {
            println!("seed {seed}, {loss:?}");
            through(WayIn::DRIVERS, |way_in| run(way_in, loss, &mut Rng::new(seed << 8 | loss as u64)));
        }
    }
}

/// The child's leader is not heard, so the child stays marked.
#[test]
fn a_new_groups_mark_is_not_passed_on_to_unrelated_groups() {
    through(WayIn::DRIVERS, |way_in| {
        let mut nodes = Nodes::new(way_in);
        nodes.lose_splits(Loss::Backup);
        assert!(nodes.marks_new_groups());
        nodes.pass(&[PARENT], TIMEOUT, Pace::All);
        assert!(!nodes.is_marked(PARENT) && nodes.is_marked(CHILD));
        assert!(!nodes.marks_new_groups());
        // Until it first runs, the child may still be restoring its initial snapshot.
        nodes.give(VICTIM, CHILD, Input::Tick, Pace::All);
        nodes.split(PARENT, 4);
        assert!(!nodes.is_marked(4));
    });
}

/// The parent has stored the split, and knows that it is committed, long before it applies it.
#[test]
fn new_groups_are_marked_until_the_restored_ones_have_applied() {
    through(WayIn::DRIVERS, |way_in| {
        let mut nodes = Nodes::new(way_in);
        nodes.lose_splits(Loss::Backup);
        for _ in 0..10 * TIMEOUT {
            if !nodes.victim().members[&PARENT].app.has(LOST) {
                assert!(nodes.marks_new_groups());
                nodes.pass(&[PARENT], 1, Pace::Little);
            }
        }
        assert!(nodes.is_marked(CHILD));
    });
}

/// An application may restore its state machine, and create the groups that it lists, before it
/// starts the group.
#[test]
fn a_marked_group_that_is_restored_before_its_start_passes_its_mark_on() {
    through(WayIn::DRIVERS, |way_in| {
        let mut nodes = Nodes::new(way_in);
        nodes.lose_splits(Loss::Backup);
        nodes.pass(&[PARENT], TIMEOUT, Pace::All);
        assert!(nodes.is_marked(CHILD) && !nodes.marks_new_groups());

        let log = open(on(&nodes.victim().disk.crash(CrashStyle::LoseAll))).unwrap();
        let is_new_group_marked =
            |id| log.create_group(id, ConfState::default()).unwrap().recovered().forgotten.is_some();
        log.key_usage().unwrap();
        assert!(!is_new_group_marked(5));
        let child = log.group(CHILD).unwrap();
        child.snapshot_data().unwrap().unwrap();
        assert!(is_new_group_marked(GRANDCHILD));
        let mut member = Member::start(way_in, VICTIM, Tuning::staggered(VICTIM), child).unwrap();
        member.give(Input::Tick).unwrap();
        member.run_at(Pace::All).unwrap();
        assert!(!is_new_group_marked(4));
    });
}
