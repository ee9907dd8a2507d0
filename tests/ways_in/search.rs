//! A random search of members and snapshots.
//!
//! Leaders change their members while messages are lost and reordered, and members take checkpoints
//! and lose power. A member is deleted as soon as its driver says that it was removed. When the
//! faults end, the members that remain must commit a command, and have all earlier ones.

use raft::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use raft::eraftpb::{ConfChangeSingle, ConfChangeV2, ConfState};
use seawall::io::sim::Rng;
use seawall_test_support::search::{seeds, sized};

use crate::harness::{Cluster, Input, Pace, TIMEOUT, WayIn, lists};

const IDS: u64 = 5;
const STEPS: usize = 3000;
const LAST_COMMAND: &str = "the last command";

struct Episode {
    rng: Rng,
    cluster: Cluster,
    /// The ids that have never been members.
    unused: Vec<u64>,
    /// The snapshots that members have received from their leaders.
    installs: u64,
}

impl Episode {
    fn new(way_in: WayIn, seed: u64) -> Episode {
        let mut rng = Rng::new(seed);
        let (voters, unused): (Vec<u64>, Vec<u64>) =
            (1..=IDS).partition(|id| *id <= 2 || *id == 3 && rng.below(2) == 0);
        let mut cluster = Cluster::new(way_in, &voters);
        for &id in &unused {
            cluster.add(id, ConfState::default());
        }
        Episode { rng, cluster, unused, installs: 0 }
    }

    fn step(&mut self) {
        let id = 1 + self.rng.below(IDS);
        let action = self.rng.below(1000);
        let pace = [Pace::All, Pace::Little][self.rng.below(2) as usize];
        if action < 400 && !self.cluster.network.is_empty() {
            return self.deliver_any(pace);
        }
        let Some(member) = self.cluster.running.get_mut(&id) else { return };
        match action {
            400..700 => member.give(Input::Tick).unwrap(),
            700..760 if member.is_leader() => {
                drop(member.give(Input::Propose(self.rng.draw().to_le_bytes().to_vec())));
            }
            760..800 if member.is_leader() && member.members().voters_outgoing.is_empty() => {
                let members = member.members();
                let change = self.any_change(&members);
                if !change.changes.is_empty() {
                    drop(self.cluster.member(id).give(Input::Change(change)));
                }
            }
            800..806 => self.cluster.restart(id),
            806..816 => member.checkpoint(id % 2 * 5).unwrap(),
            _ => {}
        }
        self.cluster.run(id, pace);
        self.check(id);
    }

    /// Delivers, repeats or loses a message, which is usually the oldest.
    fn deliver_any(&mut self, pace: Pace) {
        let network = &mut self.cluster.network;
        let at = if self.rng.below(5) == 0 { self.rng.below(network.len() as u64) as usize } else { 0 };
        let message = if self.rng.below(30) == 0 { network[at].clone() } else { network.remove(at).unwrap() };
        let to = message.to;
        let Some(receiver) = self.cluster.running.get(&to) else { return };
        if self.rng.below(8) != 0 {
            let restores = receiver.app.restores;
            let has_started = receiver.app.applied > 0;
            self.cluster.deliver(message, pace);
            self.installs += u64::from(has_started && self.cluster.member(to).app.restores > restores);
            self.check(to);
        }
    }

    fn any_change(&mut self, members: &ConfState) -> ConfChangeV2 {
        let mut change = ConfChangeV2::default();
        for _ in 0..=self.rng.below(2) {
            let id = 1 + self.rng.below(IDS);
            let kind = [AddNode, AddLearnerNode, RemoveNode][self.rng.below(3) as usize];
            let is_new = self.unused.contains(&id) && kind != RemoveNode;
            if (is_new || lists(members, id)) && change.changes.iter().all(|other| other.node_id != id) {
                self.unused.retain(|other| *other != id);
                let mut single = ConfChangeSingle { node_id: id, ..ConfChangeSingle::default() };
                single.set_change_type(if is_new { AddLearnerNode } else { kind });
                change.changes.push(single);
            }
        }
        change
    }

    /// Deletes a member that was removed, together with its last messages.
    fn check(&mut self, id: u64) {
        let Some(member) = self.cluster.running.get(&id) else { return };
        assert!(!member.is_marked(), "member {id} takes a message for the proof of a loss");
        // Raft alone does not say when the others can do without the member.
        if member.app.is_removed && self.cluster.way_in != WayIn::Bare {
            self.cluster.running.remove(&id);
            self.cluster.network.retain(|message| message.from != id);
        }
    }

    /// Runs without faults. Returns whether each member applies a last command.
    fn recovers(&mut self) -> bool {
        for _ in 0..50 * TIMEOUT {
            let leader = self.cluster.leader();
            if let Some(leader) = leader {
                drop(self.cluster.member(leader).give(Input::Propose(LAST_COMMAND.into())));
            }
            self.cluster.tick();
            (1..=IDS).for_each(|id| self.check(id));
            while let Some(message) = self.cluster.network.pop_front() {
                let to = message.to;
                self.cluster.deliver(message, Pace::All);
                self.check(to);
            }
            if let Some(leader) = self.cluster.leader() {
                let members = self.cluster.member(leader).members();
                let mut remaining = self.cluster.running.iter().filter(|(id, _)| lists(&members, **id));
                if remaining.all(|(_, member)| member.app.has(LAST_COMMAND)) {
                    return true;
                }
            }
        }
        false
    }
}

#[test]
fn a_group_outlives_its_changes_of_members_and_its_snapshots() {
    let mut removed = 0;
    let mut installs = 0;
    for seed in seeds(0..sized(4, 64)) {
        for way_in in WayIn::ALL {
            println!("seed {seed} through {way_in:?}");
            let mut episode = Episode::new(way_in, seed);
            (0..STEPS).for_each(|_| episode.step());
            assert!(episode.recovers());
            removed += IDS as usize - episode.cluster.running.len();
            installs += episode.installs;
        }
    }
    println!("{removed} members were deleted, and {installs} lagging members got a snapshot");
    assert!(removed > 0 && installs > 0);
}
