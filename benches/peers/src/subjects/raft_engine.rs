//! raft-engine with its default options, and with prefilled files that are recycled.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::eraftpb::Entry;
use raft_engine::{Command, Config, Engine, LogBatch, MessageExt, ReadableSize};

use super::Syncing;
use super::seawall::{entries, entry};
use crate::measure::Pool;
use crate::subject::{GroupWrite, Groups, Log};

#[derive(Clone)]
struct Entries;

impl MessageExt for Entries {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

/// Each writer is a separate group, as in a store of many groups.
const WRITERS: usize = 1024;

struct RaftEngine {
    engine: Engine,
    next: Vec<AtomicU64>,
}

fn config(dir: &Path) -> Config {
    // Retain about as much as the other logs, so that this one also frees files during a run.
    let purge_threshold = ReadableSize::mb(512);
    Config { dir: dir.to_str().expect("a path").to_owned(), purge_threshold, ..Config::default() }
}

pub fn open(dir: &Path) -> Box<dyn Log> {
    open_with(config(dir))
}

fn recycling(dir: &Path) -> Config {
    Config { enable_log_recycle: true, prefill_for_recycle: true, ..config(dir) }
}

pub fn open_recycling(dir: &Path) -> Box<dyn Log> {
    open_with(recycling(dir))
}

fn open_with(config: Config) -> Box<dyn Log> {
    let next = (0..WRITERS).map(|_| AtomicU64::new(1)).collect();
    Box::new(RaftEngine { engine: Engine::open(config).expect("open"), next })
}

impl Log for RaftEngine {
    fn append(&self, writer: usize, record: &[u8]) {
        let index = self.next[writer].fetch_add(1, Ordering::Relaxed);
        let mut batch = LogBatch::with_capacity(1);
        batch.add_entries::<Entries>(1 + writer as u64, &[entry(index, record)]).expect("add");
        self.engine.write(&mut batch, true).expect("write");
    }

    fn append_many(&self, records: &[&[u8]]) {
        let first = self.next[0].fetch_add(records.len() as u64, Ordering::Relaxed);
        let entries: Vec<Entry> =
            (first..).zip(records).map(|(index, record)| entry(index, record)).collect();
        let mut batch = LogBatch::with_capacity(records.len());
        batch.add_entries::<Entries>(1, &entries).expect("add");
        self.engine.write(&mut batch, true).expect("write");
    }

    fn forget(&self) {
        forget(&self.engine, &self.next);
    }
}

/// Writes without a sync; another thread may sync.
struct Early {
    engine: Arc<Engine>,
    next: Vec<AtomicU64>,
    syncing: Option<Syncing>,
}

impl Early {
    fn open(dir: &Path) -> Early {
        let engine = Arc::new(Engine::open(config(dir)).expect("open"));
        let next = (0..WRITERS).map(|_| AtomicU64::new(1)).collect();
        Early { engine, next, syncing: None }
    }
}

pub fn open_early(dir: &Path) -> Box<dyn Log> {
    let mut log = Early::open(dir);
    let engine = Arc::clone(&log.engine);
    log.syncing = Some(Syncing::begin(move || sync(&engine)));
    Box::new(log)
}

/// Without the timer, raft-engine syncs only when it closes a file of 128 MiB.
pub fn open_early_without_timer(dir: &Path) -> Box<dyn Log> {
    Box::new(Early::open(dir))
}

/// `Engine::sync` of raft-engine 0.4.2 does nothing: it writes an empty batch, and `Engine::write`
/// returns at once for those. So this writes a key of a group that no writer uses.
fn sync(engine: &Engine) {
    let mut batch = LogBatch::with_capacity(1);
    batch.put(0, b"sync".to_vec(), Vec::new()).expect("put");
    engine.write(&mut batch, true).expect("sync");
}

impl Log for Early {
    fn append(&self, writer: usize, record: &[u8]) {
        let index = self.next[writer].fetch_add(1, Ordering::Relaxed);
        let mut batch = LogBatch::with_capacity(1);
        batch.add_entries::<Entries>(1 + writer as u64, &[entry(index, record)]).expect("add");
        self.engine.write(&mut batch, false).expect("write");
    }

    fn append_many(&self, records: &[&[u8]]) {
        records.iter().for_each(|record| self.append(0, record));
    }

    fn forget(&self) {
        forget(&self.engine, &self.next);
    }
}

fn forget(engine: &Engine, next: &[AtomicU64]) {
    for (writer, next) in next.iter().enumerate() {
        let next = next.load(Ordering::Relaxed);
        if next > 1 {
            engine.compact_to(1 + writer as u64, next - 1);
        }
    }
    engine.purge_expired_files().expect("purge");
}

struct RaftEngineGroups(Engine);

pub fn open_groups(dir: &Path, _: u64) -> Box<dyn Groups> {
    Box::new(RaftEngineGroups(Engine::open(config(dir)).expect("open")))
}

pub fn open_groups_recycling(dir: &Path, _: u64) -> Box<dyn Groups> {
    Box::new(RaftEngineGroups(Engine::open(recycling(dir)).expect("open")))
}

/// With this threshold raft-engine takes about as much disk space as Seawall does in workload n.
pub fn open_groups_at_256_mb(dir: &Path, _: u64) -> Box<dyn Groups> {
    let config = Config { purge_threshold: ReadableSize::mb(256), ..recycling(dir) };
    Box::new(RaftEngineGroups(Engine::open(config).expect("open")))
}

impl Groups for RaftEngineGroups {
    fn append(&self, groups: &[u64], first: u64, count: u64, data: &Pool) {
        let mut batch = LogBatch::with_capacity(groups.len());
        for group in groups {
            batch.add_entries::<Entries>(*group, &entries(*group, first, count, data)).expect("add");
        }
        self.0.write(&mut batch, true).expect("write");
    }

    fn append_with_key(&self, writes: &[GroupWrite], data: &Pool, key: &[u8], value: &[u8]) {
        let mut batch = LogBatch::with_capacity(2 * writes.len());
        for &GroupWrite { group, first, count } in writes {
            batch.add_entries::<Entries>(group, &entries(group, first, count, data)).expect("add");
            batch.put(group, key.to_vec(), value.to_vec()).expect("put");
        }
        self.0.write(&mut batch, true).expect("write");
    }

    fn compact_each(&self, compactions: &[(u64, u64)]) {
        let mut batch = LogBatch::with_capacity(compactions.len());
        for (group, index) in compactions {
            batch.add_command(*group, Command::Compact { index: index + 1 });
        }
        self.0.write(&mut batch, true).expect("write");
    }

    fn read(&self, group: u64, low: u64, high: u64) -> usize {
        let mut entries = Vec::new();
        self.0.fetch_entries_to::<Entries>(group, low, high, None, &mut entries).expect("entries");
        entries.iter().map(|e| e.data.len()).sum()
    }

    fn compact(&self, group: u64, index: u64) {
        self.0.compact_to(group, index + 1);
    }

    fn purge(&self) {
        self.0.purge_expired_files().expect("purge");
    }

    fn close(self: Box<Self>) {}
}
