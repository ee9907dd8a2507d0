//! Drills on a group that has settled. Among random faults any request may fail and any delay is
//! excused. Here the one fault is known, so a driver must be prompt and frugal as well as safe.

use super::events::{Checked, Kind, Violation};
use super::members::ids;
use super::nodes::Cluster;
use super::plan::{Mix, Style, pick};

/// The longest election timeout, in ticks.
const ELECTION: u64 = 20;

/// The exchanges of messages between two ticks.
const EXCHANGES: u64 = 8;

/// More entries than any checkpoint keeps.
const BEYOND_KEPT: u64 = 65;

/// A group with a leader, and the other voters.
struct Scene {
    group: u64,
    leader: u64,
    followers: Vec<u64>,
}

impl Cluster {
    pub(super) fn drill(&mut self) -> Checked {
        if !matches!(self.mix, Mix::Wide(_)) {
            return Ok(());
        }
        while self.exchange()? {}
        self.remove_former_members();
        // An election that a former member has caused may still be due.
        self.pass(2 * ELECTION)?;
        self.converge(10)?;
        let group = 1 + self.rng.below(self.groups.len() as u64);
        let drills: [fn(&mut Cluster, &Scene) -> Checked; 5] = [
            Cluster::serve_calmly,
            Cluster::hand_over,
            Cluster::catch_up,
            Cluster::lose_leader,
            Cluster::misroute,
        ];
        for drill in drills {
            let members = self.oracle.facts(group).members().clone();
            let Some(leader) = self.a_leader(group).filter(|_| members.voters_outgoing.is_empty()) else {
                return Ok(());
            };
            let followers = members.voters.iter().copied().filter(|id| *id != leader).collect();
            drill(self, &Scene { group, leader, followers })?;
            self.converge(10)?;
        }
        self.tally.drills += 1;
        Ok(())
    }

    fn pass(&mut self, ticks: u64) -> Checked {
        (0..ticks).try_for_each(|_| self.round(EXCHANGES))
    }

    fn leads(&mut self, id: u64, group: u64) -> bool {
        self.replica(id, group).is_some_and(|replica| replica.driver.status().is_leader)
    }

    fn term_of(&mut self, id: u64, group: u64) -> u64 {
        self.replica(id, group).unwrap().driver.status().term
    }

    fn require(&self, holds: bool, kind: Kind, what: &str) -> Checked {
        if holds { Ok(()) } else { Err(Violation::new(kind, format!("{what}: {}", self.picture()))) }
    }

    /// Without a fault, a command and every member's read finish without a tick, and nobody
    /// campaigns.
    fn serve_calmly(&mut self, scene: &Scene) -> Checked {
        let Scene { group, leader, .. } = *scene;
        let term = self.term_of(leader, group);
        let index = self.propose_bytes(group, 64)?;
        while self.exchange()? {}
        let is_committed = index.is_some_and(|index| self.oracle.facts(group).committed() >= index);
        self.require(is_committed, Kind::NotLive, "a command waits for a tick")?;
        self.require(!self.requests.has_open(leader, group), Kind::NotLive, "a proposal has no outcome")?;
        // The guide's code discards the answers to reads.
        let plan = self.processes[&leader].setup.ready_loop.as_ref();
        let sees_reads = plan.is_none_or(|plan| plan.style != Style::Guide);
        for id in ids(self.oracle.facts(group).members()).into_iter().filter(|_| sees_reads) {
            let answered = self.tally.reads_answered;
            self.read(id, group)?;
            while self.exchange()? {}
            // A follower learns the commit index with the next heartbeat at the latest.
            self.pass(2)?;
            self.require(self.tally.reads_answered > answered, Kind::NotLive, "a read has no answer")?;
        }
        self.pass(2 * ELECTION)?;
        let is_stable = self.leads(leader, group) && self.term_of(leader, group) == term;
        self.require(is_stable, Kind::Waste, "an election without a fault")
    }

    fn hand_over(&mut self, scene: &Scene) -> Checked {
        let Some(&successor) = scene.followers.first() else { return Ok(()) };
        let done = self.replica(scene.leader, scene.group).unwrap().driver.transfer_leader(successor);
        self.asked(scene.leader, done)?;
        self.pass(2)?;
        let has_taken_over = self.leads(successor, scene.group);
        self.require(has_taken_over, Kind::NotLive, "a transfer of the leadership has not finished")
    }

    /// Commits more than a checkpoint keeps, and takes one at the leader.
    fn write_and_compact(&mut self, scene: &Scene) -> Checked {
        for _ in 0..BEYOND_KEPT.div_ceil(8) {
            (0..8).try_for_each(|_| self.propose_bytes(scene.group, 64).map(drop))?;
            while self.exchange()? {}
        }
        self.snapshot(scene.leader, scene.group, false)?;
        while self.exchange()? {}
        self.compact(scene.leader, scene.group)
    }

    /// A member that has fallen behind needs one snapshot, although the leader writes and compacts
    /// while it is on its way. Afterwards the leader keeps no entries for it.
    fn catch_up(&mut self, scene: &Scene) -> Checked {
        if scene.followers.len() < 2 {
            return Ok(());
        }
        let laggard = pick(&mut self.rng, &scene.followers);
        self.network.isolate(laggard, self.processes.len() as u64);
        (0..3).try_for_each(|_| self.write_and_compact(scene))?;
        let before = self.tally;
        self.network.heal();
        self.network.hold_snapshots();
        self.pass(4)?;
        (0..2).try_for_each(|_| self.write_and_compact(scene))?;
        self.network.release_snapshots();
        self.converge(10)?;
        let sent = self.tally.snapshots_sent - before.snapshots_sent;
        // A receiver that has forgotten `stream_snapshots` refuses one snapshot, and is corrected.
        let refused = self.tally.mistakes - before.mistakes;
        self.require(sent <= 1 + refused, Kind::Waste, "a member has needed a second snapshot")?;
        self.pass(4)?;
        let written = self.oracle.facts(scene.group).committed();
        (0..2).try_for_each(|_| self.write_and_compact(scene))?;
        let first = self.replica(scene.leader, scene.group).unwrap().driver.status().first;
        self.require(first > written, Kind::Waste, "the leader keeps entries that no member needs")
    }

    /// A voter's heartbeat for another group reaches one member, which must catch up by itself.
    fn misroute(&mut self, scene: &Scene) -> Checked {
        let [from, to, ..] = scene.followers[..] else { return Ok(()) };
        let term = self.term_of(scene.leader, scene.group) + pick(&mut self.rng, &[0, 1, 100]);
        if let Some(driver) = self.replica(to, scene.group).and_then(|replica| replica.driver.as_loop()) {
            driver.step_stray_heartbeat(from, term);
        }
        Ok(())
    }

    /// A leader that is cut off steps down with `check_quorum`, and only then.
    fn lose_leader(&mut self, scene: &Scene) -> Checked {
        if scene.followers.len() < 2 {
            return Ok(());
        }
        self.network.isolate(scene.leader, self.processes.len() as u64);
        self.pass(2 * ELECTION + 1)?;
        let must_step_down = self.processes[&scene.leader].setup.check_quorum;
        let still_leads = self.leads(scene.leader, scene.group);
        self.require(still_leads != must_step_down, Kind::BrokenPromise, "`check_quorum` is not obeyed")?;
        self.network.heal();
        Ok(())
    }
}
