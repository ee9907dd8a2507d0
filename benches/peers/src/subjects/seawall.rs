//! Seawall with its default options.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::eraftpb::{ConfState, Entry};
use raft::{GetEntriesContext, Storage as _};
use seawall::raft::{Provided, RaftLog, RaftOptions, SnapshotProvider, SnapshotRequest, WriteBatch};
use seawall::{Batch, Compression, Lsn, Options, Ticket, Wal};

use super::SYNC_EVERY;
use crate::measure::Pool;
use crate::subject::{GroupWrite, Groups, Log};

struct Seawall {
    wal: Wal,
    /// The LSN of the last release. Not every append triggers one.
    released: AtomicU64,
}

impl Seawall {
    /// Submits records one by one; the last ticket stands for all.
    fn submit(&self, records: &[&[u8]]) -> Ticket {
        let mut batch = Batch::new();
        let mut last = None;
        for record in records {
            batch.clear();
            batch.push(record);
            last = Some(self.wal.submit(&batch).expect("submit"));
        }
        last.expect("at least one")
    }
}

pub fn open(dir: &Path) -> Box<dyn Log> {
    Box::new(Seawall { wal: Wal::open(dir).expect("open"), released: AtomicU64::new(0) })
}

impl Log for Seawall {
    fn append(&self, _: usize, record: &[u8]) {
        self.wal.append(record).expect("append");
    }

    fn append_many(&self, records: &[&[u8]]) {
        self.submit(records).wait().expect("wait");
    }

    fn append_rounds(&self, records: &[&[u8]], rounds: usize) {
        const AHEAD: usize = 16;
        let mut tickets = VecDeque::new();
        for _ in 0..rounds {
            tickets.push_back(self.submit(records));
            if tickets.len() > AHEAD {
                tickets.pop_front().map(Ticket::wait).transpose().expect("wait");
            }
        }
        for ticket in tickets {
            ticket.wait().expect("wait");
        }
    }

    fn forget(&self) {
        let durable = self.wal.durable_lsn();
        if durable.get() - self.released.load(Ordering::Relaxed) > 64 << 20 {
            self.released.store(durable.get(), Ordering::Relaxed);
            self.wal.release(Lsn::new(durable.get())).expect("release");
        }
    }
}

/// Writes without waiting for a sync.
struct Early(Seawall);

pub fn open_early(dir: &Path) -> Box<dyn Log> {
    let wal = Options::new().sync_every(SYNC_EVERY).open(dir).expect("open");
    Box::new(Early(Seawall { wal, released: AtomicU64::new(0) }))
}

impl Log for Early {
    fn append(&self, _: usize, record: &[u8]) {
        let mut batch = Batch::new();
        batch.push(record);
        drop(self.0.wal.write(&batch).expect("write"));
    }

    fn append_many(&self, records: &[&[u8]]) {
        records.iter().for_each(|record| self.append(0, record));
    }

    fn forget(&self) {
        self.0.forget();
    }
}

struct SeawallGroups(RaftLog);

/// A snapshot source that the benchmark never calls.
struct NoSnapshots;

impl SnapshotProvider for NoSnapshots {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        Provided::BeingMade
    }
}

/// Opens the store for durable state machines, which build snapshots on demand.
pub fn open_groups_on_demand(dir: &Path, groups: u64) -> Box<dyn Groups> {
    open_with(RaftOptions::new().create_by_default().snapshots_on_demand(Arc::new(NoSnapshots)), dir, groups)
}

pub fn open_groups(dir: &Path, groups: u64) -> Box<dyn Groups> {
    open_with(RaftOptions::new().create_by_default(), dir, groups)
}

pub fn open_groups_compressing(dir: &Path, groups: u64) -> Box<dyn Groups> {
    open_with(
        RaftOptions::new().create_by_default().wal(Options::new().compression(Compression::Always)),
        dir,
        groups,
    )
}

fn open_with(options: RaftOptions, dir: &Path, groups: u64) -> Box<dyn Groups> {
    let log = options.node_id(1).open(dir).expect("open");
    if log.groups().is_empty() {
        std::thread::scope(|scope| {
            for part in 0..16 {
                let log = &log;
                scope.spawn(move || {
                    for group in (1..=groups).filter(|g| g % 16 == part) {
                        let members = ConfState::from((vec![1, 2, 3], vec![]));
                        log.create_group(group, members).expect("create a group");
                    }
                });
            }
        });
    }
    Box::new(SeawallGroups(log))
}

/// Entries of a group, each with different data.
pub fn entries(group: u64, first: u64, count: u64, data: &Pool) -> Vec<Entry> {
    (first..first + count).map(|index| entry(index, data.record(group * 1_000_003 + index))).collect()
}

pub fn entry(index: u64, data: &[u8]) -> Entry {
    let mut entry = Entry::default();
    entry.index = index;
    entry.term = 1;
    entry.data = data.to_vec().into();
    entry
}

impl SeawallGroups {
    fn batch_of(&self, groups: &[u64], first: u64, count: u64, data: &Pool) -> WriteBatch {
        let mut batch = self.0.batch();
        for group in groups {
            batch.append(*group, &entries(*group, first, count, data)).expect("append");
        }
        batch
    }
}

impl Groups for SeawallGroups {
    fn append(&self, groups: &[u64], first: u64, count: u64, data: &Pool) {
        self.0.commit(self.batch_of(groups, first, count, data)).expect("commit");
    }

    fn append_rounds(&self, groups: &[u64], first: u64, count: u64, data: &Pool, rounds: u64) {
        const AHEAD: usize = 4;
        let mut tickets = VecDeque::new();
        for n in 0..rounds {
            let batch = self.batch_of(groups, first + n * count, count, data);
            tickets.push_back(self.0.submit(batch).expect("submit"));
            if tickets.len() > AHEAD {
                tickets.pop_front().map(Ticket::wait).transpose().expect("wait");
            }
        }
        for ticket in tickets {
            ticket.wait().expect("wait");
        }
    }

    fn append_with_key(&self, writes: &[GroupWrite], data: &Pool, key: &[u8], value: &[u8]) {
        let mut batch = self.0.batch();
        for &GroupWrite { group, first, count } in writes {
            batch.append(group, &entries(group, first, count, data)).expect("append");
            batch.put(group, key, value).expect("put");
        }
        self.0.commit(batch).expect("commit");
    }

    fn read(&self, group: u64, low: u64, high: u64) -> usize {
        let storage = self.0.group(group).expect("a group");
        let entries = storage.entries(low, high, None, GetEntriesContext::empty(false)).expect("entries");
        entries.iter().map(|e| e.data.len()).sum()
    }

    fn compact(&self, group: u64, index: u64) {
        let mut hard = raft::eraftpb::HardState::default();
        hard.term = 1;
        hard.commit = index;
        let mut batch = self.0.batch();
        batch.set_hard_state(group, &hard).expect("hard state");
        batch.set_applied(group, index, 1).expect("applied");
        self.0.commit(batch).expect("commit");
        let storage = self.0.group(group).expect("a group");
        let members = ConfState::from((vec![1, 2, 3], vec![]));
        storage.save_snapshot(index, members, vec![]).expect("snapshot");
        let mut batch = self.0.batch();
        batch.compact(group, index).expect("compact");
        self.0.commit(batch).expect("commit");
    }

    fn compact_all(&self, groups: &[u64], index: u64) {
        self.compact_each(&groups.iter().map(|group| (*group, index)).collect::<Vec<_>>());
    }

    fn compact_each(&self, compactions: &[(u64, u64)]) {
        let mut hard = raft::eraftpb::HardState::default();
        hard.term = 1;
        for some in compactions.chunks(1000) {
            let mut batch = self.0.batch();
            for &(group, index) in some {
                hard.commit = index;
                batch.set_hard_state(group, &hard).expect("hard state");
                batch.set_durably_applied(group, index, 1).expect("durably applied");
                batch.compact(group, index).expect("compact");
            }
            self.0.commit(batch).expect("commit");
        }
    }

    fn purge(&self) {
        self.0.purge().expect("purge");
    }

    fn close(self: Box<Self>) {
        self.0.close().expect("close");
    }
}
