//! A log of groups on a small volume, for the scripted cases.

use std::ops::Range;
use std::sync::Arc;

use seawall::Options;
use seawall::encryption::{Encryption, Key};
use seawall::groups::{Field, GroupLog, GroupOptions, Position, State};
use seawall::io::Disk as _;
use seawall::io::sim::SimDisk;

pub const SPACE: u64 = 3 << 20;

pub fn options() -> Options {
    Options::new().segment_size(256 << 10).threads(false).mmap(false)
}

pub fn encrypted() -> Options {
    options().encryption(Encryption::new(Key::from_bytes(&[1; 32])).unwrap())
}

pub fn small_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.set_space(Some(SPACE));
    disk
}

pub fn open(disk: &SimDisk, wal: Options) -> GroupLog {
    GroupOptions::new().wal(wal).open_on(Arc::new(disk.clone())).unwrap()
}

pub fn append(log: &GroupLog, group: u64, size: usize) -> bool {
    log.group(group).unwrap().append(&[vec![7; size]]).map(|(_, ticket)| ticket.wait().unwrap()).is_ok()
}

pub fn set_field(log: &GroupLog, group: u64, value: &[u8]) -> bool {
    let mut batch = log.batch();
    batch.set(group, Field::ALL[8], Position::default(), value).unwrap();
    log.commit(batch).map_err(|refused| assert!(refused.is_full(), "{refused}")).is_ok()
}

pub fn create_groups(log: &GroupLog, groups: Range<u64>, field: usize) {
    let mut batch = log.batch();
    let state = State::new().with(Field::ALL[8], Position::default(), &vec![7; field]);
    groups.for_each(|group| batch.create_group(group, None, state.clone()).unwrap());
    log.commit(batch).unwrap();
}

pub fn take_free_space(disk: &SimDisk) {
    disk.set_space(Some(SPACE - disk.free_space().unwrap()));
}

pub fn drop_entries(log: &GroupLog, group: u64) {
    let mut batch = log.batch();
    batch.purge(group, log.group(group).unwrap().last().unwrap().unwrap()).unwrap();
    log.commit(batch).unwrap();
}

/// Drops the entries of group 0 one by one, as far as that is accepted without a purge.
pub fn spend_reserve(log: &GroupLog) {
    for index in log.group(0).unwrap().indexes().unwrap() {
        let mut batch = log.batch();
        batch.purge(0, Position { index, term: 0 }).unwrap();
        log.commit(batch).map(drop).unwrap_or_else(|refused| assert!(refused.is_full(), "{refused}"));
    }
}

/// A full log whose groups have set a field of this size. Only group 0 has entries.
pub fn full_of_groups(disk: &SimDisk, groups: u64, field: usize) -> GroupLog {
    let log = open(disk, options());
    let mut batch = log.batch();
    (0..groups).for_each(|group| batch.create_group(group, None, State::new()).unwrap());
    log.commit(batch).unwrap();
    let mut batch = log.batch();
    for group in (0..groups).filter(|_| field > 0) {
        batch.set(group, Field::ALL[8], Position::default(), &vec![7; field]).unwrap();
    }
    log.commit(batch).unwrap();
    while append(&log, 0, 3000) {}
    take_free_space(disk);
    log
}

pub fn assert_way_out(log: &GroupLog) {
    log.purge().unwrap();
    drop_entries(log, 0);
    log.purge().unwrap();
    assert!(append(log, 0, 20_000));
}
