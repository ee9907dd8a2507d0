//! The applications of groups, keys and streams, which drop their items in one call.

use std::ops::Range;
use std::time::Duration;

use seawall::groups::{Field, GroupLog, Position, ScanOrder, Space, State, WriteBatch};
use seawall::streams::{Keep, Stream, Streams};
use seawall_test_support::way_out::{Application, Refused, refused};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Items {
    Entries,
    Keys,
}

pub struct OfGroups {
    log: GroupLog,
    items: Items,
}

impl OfGroups {
    pub fn new(log: GroupLog, items: Items) -> OfGroups {
        OfGroups { log, items }
    }

    fn commit(&self, batch: WriteBatch) -> Result<(), Refused> {
        self.log.commit(batch).map(drop).map_err(|e| refused(e.is_full(), &e))
    }
}

impl Application for OfGroups {
    fn create(&mut self, groups: Range<u64>) -> Result<(), Refused> {
        let mut batch = self.log.batch();
        groups.clone().for_each(|group| batch.create_group(group, None, State::new()).unwrap());
        // A relocated State is larger than the record that it replaces.
        let value = vec![7; 130];
        groups.for_each(|group| batch.set(group, Field::ALL[8], Position::default(), &value).unwrap());
        self.commit(batch)
    }

    fn append(&mut self, group: u64, items: Range<u64>, size: usize) -> Result<(), Refused> {
        let payload = vec![7; size];
        if self.items == Items::Keys {
            let mut batch = self.log.batch();
            items.for_each(|item| batch.put(group, &item.to_be_bytes(), &payload).unwrap());
            return self.commit(batch);
        }
        let payloads: Vec<_> = items.map(|_| &payload).collect();
        let appended = self.log.group(group).unwrap().append(&payloads);
        let (_, ticket) = appended.map_err(|e| refused(e.is_full(), &e))?;
        ticket.wait().unwrap();
        Ok(())
    }

    fn drop_items(&mut self, dropped: &[Range<u64>], _: usize) -> Result<(), Refused> {
        let mut batch = self.log.batch();
        for (items, group) in dropped.iter().cloned().zip(0..).filter(|(items, _)| !items.is_empty()) {
            if self.items == Items::Entries {
                batch.purge(group, Position { index: items.end - 1, term: 0 }).unwrap();
                continue;
            }
            for item in items {
                batch.delete(group, &item.to_be_bytes()).unwrap();
                if batch.size_in_log() + 100 > self.log.wal().max_batch_size() {
                    self.commit(std::mem::replace(&mut batch, self.log.batch()))?;
                }
            }
        }
        self.commit(batch)
    }

    fn count(&mut self, group: u64) -> u64 {
        match self.items {
            Items::Entries => self.log.group(group).unwrap().indexes().unwrap().count() as u64,
            Items::Keys => self.log.scan(group, .., ScanOrder::Ascending, usize::MAX).unwrap().len() as u64,
        }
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

pub struct OfStreams {
    streams: Streams,
}

impl OfStreams {
    pub fn new(streams: Streams) -> OfStreams {
        OfStreams { streams }
    }

    fn stream(&self, group: u64) -> Stream {
        self.streams.find(&group.to_string()).unwrap()
    }
}

impl Application for OfStreams {
    fn create(&mut self, groups: Range<u64>) -> Result<(), Refused> {
        self.streams
            .create_all(groups.map(|group| group.to_string()))
            .map(drop)
            .map_err(|e| refused(e.is_full(), &e))
    }

    fn append(&mut self, group: u64, items: Range<u64>, size: usize) -> Result<(), Refused> {
        let payload = vec![7; size];
        let stream = self.stream(group);
        let mut batch = self.streams.batch();
        items.for_each(|_| batch.append(&stream, &payload, 1));
        self.streams.commit(&batch).map(drop).map_err(|e| refused(e.is_full(), &e))
    }

    fn drop_items(&mut self, dropped: &[Range<u64>], size: usize) -> Result<(), Refused> {
        let keep = |name: &str| {
            let items = &dropped[name.parse::<usize>().unwrap()];
            if items.is_empty() {
                return Keep::all();
            }
            let end = self.streams.find(name).unwrap().offsets().unwrap().end;
            if items.end == end {
                return Keep::all().for_at_most(Duration::ZERO);
            }
            Keep::all().about((end - items.end) * size as u64)
        };
        self.streams.trim(keep).map(drop).map_err(|e| refused(e.is_full(), &e))
    }

    /// A policy keeps a number of bytes.
    fn is_approximate(&self) -> bool {
        true
    }

    fn count(&mut self, group: u64) -> u64 {
        self.stream(group).offsets().unwrap().count() as u64
    }

    fn group_with_id(&self, id: u64) -> Option<u64> {
        self.streams.all().iter().find(|stream| stream.id() == id)?.name().parse().ok()
    }

    fn space(&self) -> Space {
        self.streams.log().space().unwrap()
    }

    fn purge(&self) {
        self.streams.log().purge().unwrap();
    }

    fn close(&mut self) {
        self.streams.log().close().unwrap();
    }
}
