//! Fuzzes sequences of Raft operations with kills, power failures and crashes during recovery, and
//! compares the results with the reference model.
//!
//! ```text
//!   acknowledged ── submitted ── submitted ── ...     a restart finds one of these states, and none in between
//! ```

use std::assert_matches;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use seawall::Options;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall::raft::{Error, RaftLog, RaftOptions, Result};

use super::cursor::Cursor;
use super::directory::{options, shared};
use crate::raft::conf;
use crate::raft::model::{self, Model, Models, Step};

/// `Ok` if an operation was accepted or rejected by a rule; `Err` if the underlying log failed.
type Taken = std::result::Result<(), seawall::Error>;

/// Runs this fuzz target on one input.
pub fn run(input: &[u8]) {
    let mut input = Cursor::new(input);
    let mut node = Node::new();
    for _ in 0..64 {
        if input.is_empty() {
            break;
        }
        node.step(&mut input);
    }
    // Restart once more, so that the state after the last operations is checked too.
    node.restart(CrashStyle::KeepAll, 0);
}

fn open(disk: &SimDisk) -> Result<RaftLog> {
    // A crash may corrupt a whole sector that is being written, so a block must not share a sector
    // with acknowledged data.
    let wal: Options = options().segment_size(40 << 10).block_align(4096);
    RaftOptions::new().create_by_default().node_id(1).wal(wal).snapshot_chunk(1000).open_on(shared(disk))
}

struct Node {
    disk: SimDisk,
    log: RaftLog,
    /// The states that a restart may find: the last acknowledged one, and those submitted since.
    states: Vec<Models>,
    /// Whether a power failure is planned. It may already have happened, so the log cannot be read.
    failing: bool,
}

impl Node {
    fn new() -> Self {
        let disk = SimDisk::new();
        let log = open(&disk).unwrap_or_else(|e| panic!("an empty directory is refused: {e}"));
        Node { disk, log, states: vec![Models::new()], failing: false }
    }

    fn now(&self) -> Models {
        self.states.last().cloned().unwrap_or_default()
    }

    /// Records the state after an operation and whether it was acknowledged. Restarts the node
    /// after a failure.
    fn settle(&mut self, state: Models, taken: Taken, acknowledged: bool) {
        self.states.push(state);
        match taken {
            Ok(()) if acknowledged => drop(self.states.drain(..self.states.len() - 1)),
            Ok(()) => {}
            Err(_) => self.restart(CrashStyle::LoseAll, 0),
        }
        if !self.failing {
            assert!(observe(&self.log) == self.now(), "the log shows something else than was done");
        }
    }

    fn step(&mut self, input: &mut Cursor<'_>) {
        match input.below(16) {
            0..=7 => self.batch(input),
            8 => self.create(input),
            9 => self.remove(input),
            10 | 11 => self.save(input),
            12 => {
                let purged = below(self.log.purge());
                let now = self.now();
                self.settle(now, purged, true);
            }
            13 => self.kill(),
            14 => {
                let style = match input.below(4) {
                    0 => CrashStyle::LoseAll,
                    1 => CrashStyle::KeepAll,
                    _ => CrashStyle::Chaos(u64::from(input.u16())),
                };
                self.restart(style, input.u8());
            }
            // The power fails during one of the next operations.
            _ => {
                self.disk.plan(FaultPlan::power_off_at(u64::from(input.below(40))));
                self.failing = true;
            }
        }
    }

    fn batch(&mut self, input: &mut Cursor<'_>) {
        let mut state = self.now();
        let mut batch = self.log.batch();
        for _ in 0..=input.below(4) {
            let id = u64::from(input.below(3)) + 1;
            let Some(m) = state.get_mut(&id) else { continue };
            if let Err(e) = below(model::take(&mut batch, id, Arc::make_mut(m), &step_of_batch(input))) {
                let now = self.now();
                return self.settle(now, Err(e), false);
            }
        }
        let wait = input.below(4) > 0;
        let ticket = self.log.submit(batch);
        let taken = match (wait, ticket) {
            (true, Ok(ticket)) => ticket.wait().map(|_| ()),
            (_, ticket) => below(ticket),
        };
        self.settle(state, taken, wait);
    }

    fn create(&mut self, input: &mut Cursor<'_>) {
        let id = u64::from(input.below(3)) + 1;
        let choice = input.u8();
        let voters = Vec::from_iter(1..=u64::from(choice % 4) + 1);
        let mut state = self.now();
        let created = if choice >= 200 {
            let at = (u64::from(input.below(64)), u64::from(input.below(4)));
            model::create_behind(&self.log, id, &mut state, at, &voters)
        } else if let Entry::Vacant(vacant) = state.entry(id) {
            vacant.insert(Arc::new(Model::created_in(&self.log, id, &voters)));
            self.log.create_group(id, conf(&voters)).map(drop)
        } else {
            assert_matches!(self.log.create_group(id, conf(&voters)), Err(Error::GroupExists { .. }));
            return;
        };
        self.settle_call(state, created);
    }

    /// Like `settle`, for a call that syncs unless a rule rejects it. A rejected call changes
    /// nothing, and does not acknowledge earlier submissions.
    fn settle_call(&mut self, state: Models, answer: Result<()>) {
        let acknowledged = state != self.now();
        self.settle(state, below(answer), acknowledged);
    }

    fn remove(&mut self, input: &mut Cursor<'_>) {
        let id = u64::from(input.below(3)) + 1;
        let mut state = self.now();
        if state.remove(&id).is_none() {
            assert_matches!(self.log.remove_group(id), Err(Error::NoSuchGroup { .. }));
            return;
        }
        let removed = below(self.log.remove_group(id));
        self.settle(state, removed, true);
    }

    fn save(&mut self, input: &mut Cursor<'_>) {
        let id = u64::from(input.below(3)) + 1;
        let mut state = self.now();
        let Some(m) = state.get_mut(&id) else { return };
        // A group that begins after an entry has no snapshot at first, and knows no term before
        // that entry.
        let skipped = m.compacted.0.saturating_sub(2).saturating_sub(m.snapshot_index());
        let ahead = skipped + u64::from(input.below(32));
        let saved = model::save(&self.log, id, Arc::make_mut(m), ahead, usize::from(input.u8()) * 20);
        self.settle_call(state, saved);
    }

    /// The process dies; the page cache survives.
    fn kill(&mut self) {
        let found = self.disk.kill();
        self.reopen(found);
    }

    /// The power fails; when `again` is not 0, it fails again during recovery.
    fn restart(&mut self, style: CrashStyle, again: u8) {
        let mut found = self.disk.crash(style);
        if again > 0 {
            found.plan(FaultPlan::power_off_at(u64::from(again) % 40));
            let opened = open(&found);
            let next = found.crash(CrashStyle::Chaos(u64::from(again)));
            drop(opened);
            found = next;
        }
        self.reopen(found);
    }

    fn reopen(&mut self, found: SimDisk) {
        let log = open(&found).unwrap_or_else(|e| panic!("refused after a crash: {e}"));
        let seen = observe(&log);
        assert!(self.states.contains(&seen), "found {seen:#?}, which is none of {:#?}", self.states);
        *self = Node { disk: found, log, states: vec![seen], failing: false };
    }
}

fn step_of_batch(input: &mut Cursor<'_>) -> Step {
    let kind = input.below(9);
    let mut below = |limit| u64::from(input.below(limit));
    match kind {
        0..=2 => Step::Append {
            back: below(8).saturating_sub(3),
            count: below(24) + 1,
            rise: below(2),
            size: below(u8::MAX) as usize * 2,
            commit: below(32),
        },
        3 => Step::Hard { term: below(2), vote: below(3), commit: below(16) },
        4 => Step::Applied { ahead: below(32) },
        5 => Step::Conf { ahead: below(16), voters: below(5) + 1 },
        6 => Step::Compact { ahead: below(32) },
        7 => Step::Install { ahead: below(32), rise: below(2) },
        _ => Step::Key { key: below(3) as u8, size: (below(u8::MAX) as usize).checked_sub(1) },
    }
}

fn observe(log: &RaftLog) -> Models {
    model::see(log).unwrap_or_else(|e| panic!("a group cannot be read: {e}"))
}

/// Converts a result whose only allowed error is a failure of the underlying log.
fn below<T>(answer: Result<T>) -> Taken {
    match answer {
        Ok(_) => Ok(()),
        Err(Error::Log(e)) => Err(e),
        Err(e) => panic!("refused: {e}"),
    }
}
