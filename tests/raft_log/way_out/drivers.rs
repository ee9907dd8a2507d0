//! The applications of Raft. Each group is a follower, which gets its items as entries, and needs
//! writes of its own to drop them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use raft::eraftpb::{Entry, Message, MessageType, SnapshotMetadata};
use raft::{Config, RawNode};
use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::Rng;
use seawall::raft::{
    Error, GroupStorage, Node, NodeConfig, NodeError, Provided, RaftLog, RaftOptions, ReadyLoop, Recovered,
    SafeStorage, SnapshotPolicy, SnapshotProvider, SnapshotRequest, Space,
};
use seawall_test_support::raft::checkpoint_batch::CheckpointBatch;
use seawall_test_support::raft::{conf, entry, hard, store_commit};
use seawall_test_support::search::seeds;
use seawall_test_support::way_out::{Append, Application, Refused, drop_one_by_one, pick, refused, run_seed};

use super::{Layer, manual};

const VOTERS: [u64; 2] = [1, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// The application's own loop, with `GroupStorage::checkpoint`.
    None,
    ReadyLoop,
    /// The groups share a `CheckpointBatch`.
    ReadyLoopWithBatches,
    /// A group drops all its committed entries with the manual's code for a full disk.
    ReadyLoopByManual,
    Node,
}

/// The commit index that is stored with new entries. A heartbeat or a checkpoint raises it later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commit {
    AtOnce,
    OneAppendLater,
    Never,
}

/// How an application commits and takes checkpoints.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    pub commit: Commit,
    /// A checkpoint is this far ahead of its compaction, as far as entries are applied.
    pub keep: u64,
    /// The size of a snapshot at the commit index or the last entry. The reserve keeps one page.
    pub last_state: usize,
    /// The size of any other snapshot.
    pub earlier_state: usize,
}

impl Habits {
    pub const PLAIN: Habits = Habits { commit: Commit::AtOnce, keep: 0, last_state: 100, earlier_state: 100 };

    pub fn draw(rng: &mut Rng) -> Habits {
        Habits {
            commit: pick(rng, &[Commit::AtOnce, Commit::OneAppendLater, Commit::Never]),
            keep: pick(rng, &[0, 0, 3, u64::MAX]),
            last_state: pick(rng, &[1, 100, 3800]),
            earlier_state: pick(rng, &[100, 3800, 10_000, 60_000]),
        }
    }
}

/// The arguments of a checkpoint.
struct Checkpoint {
    index: u64,
    state: Vec<u8>,
    keep: u64,
}

/// A follower sends no snapshot.
struct NoSnapshots;

impl SnapshotProvider for NoSnapshots {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        Provided::BeingMade
    }
}

fn entries_of(items: &Range<u64>, size: usize) -> Vec<Entry> {
    let mut entries: Vec<_> = items.clone().map(|item| entry(item + 1, 1)).collect();
    entries.iter_mut().for_each(|entry| entry.data = vec![7; size].into());
    entries
}

fn of_store(error: Error) -> Refused {
    refused(error.is_full(), &error)
}

fn of_node(error: NodeError) -> Refused {
    match error {
        NodeError::Failed { cause, .. } => of_node(NodeError::clone(&cause)),
        NodeError::Storage(error) => of_store(error),
        other => panic!("{other}"),
    }
}

/// The position of a group's database, which has all that the log has recorded as applied.
fn database_of(storage: &GroupStorage) -> SnapshotMetadata {
    let mut position = SnapshotMetadata::default();
    (position.index, position.term) = storage.durably_applied().unwrap();
    position.set_conf_state(conf(&VOTERS));
    position
}

struct Loop {
    raw: RawNode<SafeStorage>,
    driver: ReadyLoop,
}

impl Loop {
    fn start(storage: GroupStorage) -> Loop {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let (raw, driver) = match storage.snapshot_policy() {
            SnapshotPolicy::Kept => ReadyLoop::start(&Config::new(1), storage, &logger).unwrap(),
            _ => {
                let position = database_of(&storage);
                ReadyLoop::start_durable(&Config::new(1), storage, &logger, &position).unwrap()
            }
        };
        let mut started = Loop { raw, driver };
        started.settle().unwrap();
        started
    }

    fn settle(&mut self) -> Result<(), Refused> {
        while self.driver.next(&mut self.raw).map_err(of_store)?.is_some() {}
        Ok(())
    }
}

fn start_node(storage: GroupStorage) -> Node {
    let mut config = NodeConfig::new(1);
    if storage.snapshot_policy() == SnapshotPolicy::OnDemand {
        let position = database_of(&storage);
        config = config.state_machine(position.index, position.term, conf(&VOTERS));
    }
    let mut node = Node::new(config, storage).unwrap();
    settle_node(&mut node).unwrap();
    node
}

fn settle_node(node: &mut Node) -> Result<(), Refused> {
    loop {
        let applied = node.wait_durable().map_err(of_node)?.apply.last().map(|apply| apply.last().0);
        match applied {
            Some(index) => node.report_applied(index).unwrap(),
            None if node.in_flight() == 0 => return Ok(()),
            None => {}
        }
    }
}

/// The groups of one log. A driver is started when its group is used, and again after it has
/// failed.
pub struct Members {
    loops: HashMap<u64, Loop>,
    nodes: HashMap<u64, Node>,
    log: RaftLog,
    driver: Driver,
    policy: SnapshotPolicy,
    habits: Habits,
    item_size: usize,
}

impl Members {
    pub fn open(
        disk: Arc<dyn Disk>,
        wal: Options,
        driver: Driver,
        policy: SnapshotPolicy,
        habits: Habits,
    ) -> Result<Members, Error> {
        let mut options = RaftOptions::new().create_by_default().node_id(1).wal(wal);
        if policy == SnapshotPolicy::OnDemand {
            options = options.snapshots_on_demand(Arc::new(NoSnapshots));
        }
        Ok(Members {
            loops: HashMap::new(),
            nodes: HashMap::new(),
            log: options.open_on(disk)?,
            driver,
            policy,
            habits,
            item_size: 0,
        })
    }

    fn ready_loop(&mut self, group: u64) -> &mut Loop {
        self.loops.entry(group).or_insert_with(|| Loop::start(self.log.group(group).unwrap()))
    }

    fn node(&mut self, group: u64) -> &mut Node {
        self.nodes.entry(group).or_insert_with(|| start_node(self.log.group(group).unwrap()))
    }

    fn recovered(&self, group: u64) -> Recovered {
        self.log.group(group).unwrap().recovered()
    }

    /// Gives a message of the leader to the group's driver.
    fn step(&mut self, group: u64, kind: MessageType, mut message: Message) -> Result<(), Refused> {
        (message.from, message.to, message.term) = (2, 1, 1);
        message.set_msg_type(kind);
        let stepped = if self.driver == Driver::Node {
            let node = self.node(group);
            node.step(message).unwrap();
            settle_node(node)
        } else {
            let member = self.ready_loop(group);
            member.driver.step(&mut member.raw, message).unwrap();
            member.settle()
        };
        if stepped.is_err() {
            self.loops.remove(&group);
            self.nodes.remove(&group);
        }
        stepped
    }

    /// The commit index that is stored with these items.
    fn commit_with(&self, group: u64, items: &Range<u64>) -> u64 {
        let commit = match self.habits.commit {
            Commit::AtOnce => items.end,
            Commit::OneAppendLater => items.start,
            Commit::Never => 0,
        };
        commit.max(self.recovered(group).commit)
    }

    /// Writes the items of several groups in one batch, without their drivers.
    fn write(&mut self, appends: &[Append], size: usize) -> Result<(), Refused> {
        let mut batch = self.log.batch();
        for Append { group, items } in appends {
            self.loops.remove(group);
            self.nodes.remove(group);
            batch.append(*group, &entries_of(items, size)).unwrap();
            batch.set_hard_state(*group, &hard(1, 0, self.commit_with(*group, items))).unwrap();
        }
        self.log.commit(batch).map(drop).map_err(of_store)
    }

    fn replicate(&mut self, group: u64, items: &Range<u64>, size: usize) -> Result<(), Refused> {
        let index = items.start;
        let commit = self.commit_with(group, items);
        let mut message = Message { index, log_term: index.min(1), commit, ..Message::default() };
        message.set_entries(entries_of(items, size).into());
        self.step(group, MessageType::MsgAppend, message)
    }

    /// Applies the entries up to `end`, and returns the checkpoint that drops them.
    fn apply(&mut self, group: u64, end: u64) -> Result<Checkpoint, Refused> {
        if self.driver != Driver::None && self.recovered(group).commit < end {
            self.step(group, MessageType::MsgHeartbeat, Message { commit: end, ..Message::default() })?;
            self.log.sync().unwrap();
        }
        let Recovered { commit, last_index, .. } = self.recovered(group);
        let applied = if self.driver == Driver::None { last_index } else { commit };
        let Habits { keep, last_state, earlier_state, .. } = self.habits;
        let index = end.saturating_add(keep).min(applied);
        // No log could free space for groups whose states are larger than their entries.
        let last_state = last_state.min(index as usize * self.item_size / 2);
        let size = if index == commit || index == last_index { last_state } else { earlier_state };
        Ok(Checkpoint { index, state: vec![1; size], keep: index - end })
    }

    fn compact(&mut self, group: u64, end: u64) -> Result<(), Refused> {
        let Checkpoint { index, state, keep } = self.apply(group, end)?;
        let has_files = self.policy == SnapshotPolicy::Kept;
        match self.driver {
            Driver::None => {
                let storage = self.log.group(group).unwrap();
                store_commit(&storage, index).map_err(of_store)?;
                storage.checkpoint(index, &conf(&VOTERS), state, keep).map_err(of_store)?;
            }
            Driver::ReadyLoopByManual if end == self.recovered(group).commit => {
                self.loops.remove(&group);
                let storage = self.log.group(group).unwrap();
                let logger = slog::Logger::root(slog::Discard, slog::o!());
                let started =
                    manual::Member::start_on_full_disk(&Config::new(1), storage, &logger, manual::App(state));
                let manual::Member { raw, ready_loop, .. } = started.map_err(of_store)?;
                self.loops.insert(group, Loop { raw, driver: ready_loop });
            }
            Driver::ReadyLoop | Driver::ReadyLoopWithBatches | Driver::ReadyLoopByManual => {
                let Loop { raw, driver } = self.ready_loop(group);
                let saved = match has_files {
                    true => driver.checkpoint(raw, index, state, keep),
                    false => driver.checkpoint_durable(raw, index, keep),
                };
                saved.map_err(of_store)?;
            }
            Driver::Node => {
                let node = self.node(group);
                if !has_files {
                    node.report_durably_applied(index).unwrap();
                } else if node.storage().recovered().snapshot.is_none_or(|(saved, _)| saved < index) {
                    let saved = node.save_snapshot(index, state);
                    settle_node(node).unwrap();
                    saved.map_err(of_node)?;
                }
                node.compact(end).map_err(of_node)?;
                settle_node(node).unwrap();
            }
        }
        self.log.sync().unwrap();
        Ok(())
    }

    /// Saves the snapshots together. Each loop then compacts in its own turn, and reports no
    /// refusal.
    fn save_in_batch(&mut self, dropped: &[Range<u64>]) {
        let changed = || dropped.iter().zip(0..).filter(|(items, _)| !items.is_empty());
        let mut batch = CheckpointBatch::new();
        // Each refusal writes a file, so the number of those that are likely is limited.
        let mut unlikely = 0;
        for (items, group) in changed() {
            let is_last = items.end == self.recovered(group).last_index;
            unlikely += u64::from(!is_last);
            if (unlikely <= 3 || is_last)
                && let Ok(Checkpoint { index, state, keep }) = self.apply(group, items.end)
            {
                batch.add(&mut self.ready_loop(group).driver, index, state, keep).unwrap();
            }
        }
        drop(batch.commit().map_err(of_store));
        for (_, group) in changed() {
            self.ready_loop(group).settle().unwrap();
        }
        self.log.sync().unwrap();
    }
}

impl Application for Members {
    fn create(&mut self, groups: Range<u64>) -> Result<(), Refused> {
        let mut batch = self.log.batch();
        groups.for_each(|group| batch.create_group(group, &conf(&VOTERS)).unwrap());
        self.log.commit(batch).map(drop).map_err(of_store)
    }

    fn append(&mut self, group: u64, items: Range<u64>, size: usize) -> Result<(), Refused> {
        if self.driver == Driver::None {
            return self.write(&[Append { group, items }], size);
        }
        self.replicate(group, &items, size)
    }

    fn append_together(&mut self, appends: &[Append], size: usize) -> usize {
        self.write(appends, size).map_or(0, |()| appends.len())
    }

    fn drop_items(&mut self, dropped: &[Range<u64>], size: usize) -> Result<(), Refused> {
        self.item_size = size;
        // The costliest order: each group drops its committed entries before it learns of more.
        for (items, group) in dropped.iter().zip(0..).filter(|(items, _)| !items.is_empty()) {
            let Recovered { first_index, commit, last_index, .. } = self.recovered(group);
            if items.end == last_index && (first_index..last_index).contains(&commit) {
                drop(self.compact(group, commit));
            }
        }
        if self.driver == Driver::ReadyLoopWithBatches {
            self.save_in_batch(dropped);
        }
        let log = self.log.clone();
        let recovered = |group| log.group(group).unwrap().recovered();
        drop_one_by_one(
            dropped,
            |group, end| end == recovered(group).last_index,
            |group, end| {
                if recovered(group).first_index > end { Ok(()) } else { self.compact(group, end) }
            },
        )
    }

    fn prepared(&self) -> u64 {
        let of_group = |group| {
            let recovered = self.log.group(group).unwrap().recovered();
            recovered.commit + recovered.applied + recovered.snapshot.map_or(0, |(index, _)| index)
        };
        self.log.groups().into_iter().map(of_group).sum()
    }

    fn count(&mut self, group: u64) -> u64 {
        let recovered = self.log.group(group).unwrap().recovered();
        recovered.last_index + 1 - recovered.first_index
    }

    fn space(&self) -> Space {
        self.log.space().unwrap()
    }

    fn purge(&self) {
        self.log.purge().unwrap();
    }

    fn close(&mut self) {
        self.log.close().unwrap();
    }
}

#[test]
fn the_manuals_code_for_a_stopped_loop_finds_the_way_out() {
    for seed in seeds(0..3) {
        let habits = Habits::draw(&mut Rng::new(!seed));
        run_seed(&[Layer::Raft(Driver::ReadyLoopByManual, SnapshotPolicy::Kept, habits)], seed);
    }
}
