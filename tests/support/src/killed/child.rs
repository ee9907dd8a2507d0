//! The child process of the kill test. Each thread owns some groups, and appends, overwrites, saves
//! and installs snapshots, compacts, removes and creates groups, and purges as fast as it can, with
//! a few batches in flight.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use seawall::Ticket;
use seawall::io::sim::Rng;
use seawall::raft::RaftLog;

use super::ops::{MEMBERS, Op};
use super::oracle::digest;
use super::{options, read};
use crate::raft::model::Model;
use crate::raft::{conf, state_at};

const THREADS: u64 = 3;
const GROUPS: u64 = 4;

/// A group with this many entries is compacted.
const LONG: usize = 150;

/// Opens the log, reports its contents, and runs the workload until it is killed.
///
/// With `ack_early`, it reports each operation as durable on submission, which is the negative
/// control.
pub fn run(dir: &Path, seed: u64, ack_early: bool) {
    let log = options().open(dir).unwrap();
    let models: BTreeMap<u64, Model> = log.groups().into_iter().map(|id| (id, read(&log, id))).collect();
    // The test harness has printed an unterminated line, so end it.
    println!();
    for (id, model) in &models {
        println!("at {id} {}", digest(Some(model)));
    }
    println!("open");
    let batches = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let mine = thread * GROUPS + 1..=thread * GROUPS + GROUPS;
            let models = mine.map(|id| (id, models.get(&id).cloned())).collect();
            let mut worker = Worker {
                log: log.clone(),
                rng: Rng::new(seed * THREADS + thread),
                models,
                waiting: VecDeque::new(),
                batches: &batches,
                ack_early,
            };
            scope.spawn(move || {
                loop {
                    worker.step();
                }
            });
        }
    });
}

struct Worker<'a> {
    log: RaftLog,
    rng: Rng,
    models: BTreeMap<u64, Option<Model>>,
    /// Batches in flight, and the groups in them.
    waiting: VecDeque<(Ticket, Vec<u64>)>,
    batches: &'a AtomicU64,
    ack_early: bool,
}

impl Worker<'_> {
    fn step(&mut self) {
        if self.rng.below(12) == 0 {
            let report = self.log.purge().unwrap();
            println!("purged {} {}", report.segments_freed, report.entries_relocated);
        }
        let one = self.pick();
        let Some(model) = self.models[&one].clone() else { return self.alone(one, Op::Create) };
        let op = self.choose(&model);
        if matches!(op, Op::Remove | Op::Save { .. }) {
            return self.alone(one, op);
        }
        let mut ops = vec![(one, op)];
        let other = self.pick();
        if other != one
            && self.rng.below(2) == 0
            && let Some(model) = self.models[&other].clone()
        {
            let op = self.choose(&model);
            if !matches!(op, Op::Remove | Op::Save { .. }) {
                ops.push((other, op));
            }
        }
        self.together(&ops);
        while self.waiting.len() as u64 > self.rng.below(4) {
            self.acknowledge();
        }
    }

    fn pick(&mut self) -> u64 {
        let at = self.rng.below(self.models.len() as u64) as usize;
        *self.models.keys().nth(at).unwrap()
    }

    /// Picks a valid next operation for this group.
    fn choose(&mut self, model: &Model) -> Op {
        let rng = &mut self.rng;
        let (first, last) = (model.compacted.0 + 1, model.last().0);
        let (term, vote, commit) = model.hard;
        let (applied, saved) = (model.applied.0, model.snapshot_index());
        let long = model.entries.len() >= LONG;
        match rng.below(20) {
            0 if rng.below(4) == 0 => return Op::Remove,
            1 if rng.below(2) == 0 => {
                let index = last + 1 + rng.below(20);
                let more = rng.below(4);
                return Op::Install { index, term: term + 1, more };
            }
            2..=4 if applied > saved => return Op::Save { index: applied },
            n if (n > 16 || long) && saved >= first => {
                let index = if long { saved } else { first + rng.below(saved + 1 - first) };
                return Op::Compact { index };
            }
            _ if long && applied > saved => return Op::Save { index: applied },
            _ => {}
        }
        let new_term = term == 0 || rng.below(6) == 0;
        let (term, vote) = if new_term { (term + 1, 1 + rng.below(2)) } else { (term, vote) };
        // A new leader may replace what is not committed.
        let from = if new_term && last > commit { commit + 1 + rng.below(last - commit) } else { last + 1 };
        // Sometimes the new leader has appended nothing yet.
        let to = if new_term && rng.below(3) == 0 { from - 1 } else { from + rng.below(8) };
        let (from, end) = if to < from { (last + 1, last) } else { (from, to) };
        let commit = commit + rng.below(end + 1 - commit);
        let applied = applied + rng.below(commit + 1 - applied);
        Op::Append { from, to: end, term, vote, commit, applied }
    }

    /// Reports the operations to the parent before they are submitted.
    fn announce(&mut self, ops: &[(u64, Op)]) {
        let batch = self.batches.fetch_add(1, Ordering::Relaxed);
        for (group, op) in ops {
            // One write per line: a killed process leaves no partial lines.
            println!("do {batch} {group} {}", op.to_words());
            let model = self.models.get_mut(group).unwrap();
            *model = op.apply(model.as_ref());
        }
    }

    fn together(&mut self, ops: &[(u64, Op)]) {
        self.announce(ops);
        let mut batch = self.log.batch();
        for (group, op) in ops {
            op.stage(&mut batch, *group, self.models[group].as_ref().unwrap()).unwrap();
        }
        let ticket = self.log.submit(batch).unwrap();
        self.waiting.push_back((ticket, ops.iter().map(|(group, _)| *group).collect()));
    }

    /// Runs an operation that is not part of a batch and is durable on return.
    fn alone(&mut self, group: u64, op: Op) {
        while !self.waiting.is_empty() {
            self.acknowledge();
        }
        self.announce(&[(group, op)]);
        match op {
            Op::Create => drop(self.log.create_group(group, conf(MEMBERS)).unwrap()),
            // The model begins each group at term 0.
            Op::Remove => self.log.remove_group_without_tombstone(group).unwrap(),
            Op::Save { index } => {
                self.log.group(group).unwrap().save_snapshot(index, conf(MEMBERS), state_at(index)).unwrap();
            }
            _ => unreachable!("{op:?} goes into a batch"),
        }
        println!("ack {group}");
    }

    fn acknowledge(&mut self) {
        let Some((ticket, groups)) = self.waiting.pop_front() else { return };
        if !self.ack_early {
            ticket.wait().unwrap();
        }
        for group in groups {
            println!("ack {group}");
        }
    }
}
