//! One application for each layer. Each stores numbered items in groups, and drops the oldest.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::groups::{Field, GroupLog, GroupOptions, Position, ScanOrder, State};
use seawall::io::sim::SimDisk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall::streams::{Keep, Streams};
use seawall_test_support::raft::{conf, entry, hard};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    Entries,
    /// Stores the position of each compaction in a field, as the openraft store does.
    EntriesAndField,
    Keys,
    Streams,
    /// Drops entries with checkpoints, as a `ReadyLoop` with snapshot files does.
    Checkpoints,
}

impl Layer {
    pub const ALL: [Layer; 5] =
        [Layer::Entries, Layer::EntriesAndField, Layer::Keys, Layer::Streams, Layer::Checkpoints];
}

/// The message of an error for which `is_full` is true.
#[derive(Debug)]
pub struct Refused(pub String);

/// Any other error fails the test.
fn refused(is_full: bool, error: &dyn std::error::Error) -> Refused {
    assert!(is_full, "{error}");
    Refused(error.to_string())
}

pub enum Application {
    Groups(GroupLog, Layer),
    Streams(Streams),
    Raft(RaftLog),
}

impl Application {
    pub fn open(layer: Layer, disk: &SimDisk, wal: Options) -> Result<Self, Box<dyn std::error::Error>> {
        let disk = Arc::new(disk.clone());
        if layer == Layer::Checkpoints {
            return Ok(Application::Raft(RaftOptions::new().wal(wal).open_on(disk)?));
        }
        let log = GroupOptions::new().wal(wal).open_on(disk)?;
        if layer == Layer::Streams {
            return Ok(Application::Streams(Streams::of(log)?));
        }
        Ok(Application::Groups(log, layer))
    }

    pub fn create(&self, groups: u64) {
        match self {
            Application::Groups(log, _) => {
                let mut batch = log.batch();
                (0..groups).for_each(|group| batch.create_group(group, None, State::new()).unwrap());
                log.commit(batch).unwrap();
            }
            Application::Streams(streams) => {
                streams.create_all((0..groups).map(|group| group.to_string())).unwrap();
            }
            Application::Raft(log) => {
                let mut batch = log.batch();
                (0..groups).for_each(|group| batch.create_group(group, &conf(&[1])).unwrap());
                log.commit(batch).unwrap();
            }
        }
    }

    pub fn append(&self, group: u64, items: Range<u64>, size: usize) -> Result<(), Refused> {
        let payload = vec![7; size];
        match self {
            Application::Groups(log, Layer::Keys) => {
                let mut batch = log.batch();
                items.for_each(|item| batch.put(group, &item.to_be_bytes(), &payload).unwrap());
                log.commit(batch).map(drop).map_err(|e| refused(e.is_full(), &e))
            }
            Application::Groups(log, _) => {
                let payloads: Vec<_> = items.map(|_| &payload).collect();
                let appended = log.group(group).unwrap().append(&payloads);
                let (_, ticket) = appended.map_err(|e| refused(e.is_full(), &e))?;
                ticket.wait().unwrap();
                Ok(())
            }
            Application::Streams(streams) => {
                let stream = streams.find(&group.to_string()).unwrap();
                let mut batch = streams.batch();
                items.for_each(|_| batch.append(&stream, &payload, 1));
                streams.commit(&batch).map(drop).map_err(|e| refused(e.is_full(), &e))
            }
            Application::Raft(log) => {
                let mut entries: Vec<_> = items.clone().map(|item| entry(item + 1, 1)).collect();
                entries.iter_mut().for_each(|entry| entry.data = payload.clone().into());
                let mut batch = log.batch();
                batch.append(group, &entries).unwrap();
                batch.set_hard_state(group, &hard(1, 1, items.end)).unwrap();
                log.commit(batch).map(drop).map_err(|e| refused(e.is_full(), &e))
            }
        }
    }

    /// Drops these items of each group, in one call if the layer has one. A stream drops about as
    /// many: its policy keeps a number of bytes, and each of its items has `size`.
    pub fn drop_items(&self, dropped: &[Range<u64>], size: usize) -> Result<(), Refused> {
        let changed = dropped.iter().cloned().zip(0..).filter(|(items, _)| !items.is_empty());
        match self {
            Application::Groups(log, Layer::Keys) => {
                let mut batch = log.batch();
                for (items, group) in changed {
                    for item in items {
                        batch.delete(group, &item.to_be_bytes()).unwrap();
                        if batch.size_in_log() + 100 > log.wal().max_batch_size() {
                            let whole = std::mem::replace(&mut batch, log.batch());
                            log.commit(whole).map_err(|e| refused(e.is_full(), &e))?;
                        }
                    }
                }
                log.commit(batch).map(drop).map_err(|e| refused(e.is_full(), &e))
            }
            Application::Groups(log, layer) => {
                let mut batch = log.batch();
                for (items, group) in changed {
                    let last = Position { index: items.end - 1, term: 0 };
                    batch.purge(group, last).unwrap();
                    if *layer == Layer::EntriesAndField {
                        batch.set(group, Field::ALL[4], last, &[1; 24]).unwrap();
                    }
                }
                log.commit(batch).map(drop).map_err(|e| refused(e.is_full(), &e))
            }
            Application::Streams(streams) => {
                let keep = |name: &str| {
                    let items = &dropped[name.parse::<usize>().unwrap()];
                    if items.is_empty() {
                        return Keep::all();
                    }
                    let end = streams.find(name).unwrap().offsets().unwrap().end;
                    if items.end == end {
                        return Keep::all().for_at_most(Duration::ZERO);
                    }
                    Keep::all().about((end - items.end) * size as u64)
                };
                streams.trim(keep).map(drop).map_err(|e| refused(e.is_full(), &e))
            }
            Application::Raft(log) => {
                let mut saved = Ok(());
                for (items, group) in changed {
                    let storage = log.group(group).unwrap();
                    // Each refusal writes a file, so skip those that are likely, to save time.
                    if saved.is_ok() || items.end == storage.recovered().last_index {
                        saved = saved.and(storage.checkpoint(items.end, &conf(&[1]), [1; 100], 0));
                    }
                }
                saved.map_err(|e| refused(e.is_full(), &e))
            }
        }
    }

    /// The number of items that a group has.
    pub fn count(&self, group: u64) -> u64 {
        match self {
            Application::Groups(log, Layer::Keys) => {
                log.scan(group, .., ScanOrder::Ascending, usize::MAX).unwrap().len() as u64
            }
            Application::Groups(log, _) => log.group(group).unwrap().indexes().unwrap().count() as u64,
            Application::Streams(streams) => {
                streams.find(&group.to_string()).unwrap().offsets().unwrap().count() as u64
            }
            Application::Raft(log) => {
                let recovered = log.group(group).unwrap().recovered();
                recovered.last_index + 1 - recovered.first_index
            }
        }
    }

    pub fn purge(&self) {
        match self {
            Application::Groups(log, _) => drop(log.purge().unwrap()),
            Application::Streams(streams) => drop(streams.log().purge().unwrap()),
            Application::Raft(log) => drop(log.purge().unwrap()),
        }
    }

    pub fn close(&self) {
        match self {
            Application::Groups(log, _) => log.close().unwrap(),
            Application::Streams(streams) => streams.log().close().unwrap(),
            Application::Raft(log) => log.close().unwrap(),
        }
    }
}
