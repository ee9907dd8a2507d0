//! Small Raft logs on a simulated disk, and corruption of chosen entries in them.

use std::sync::Arc;

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::io::sim::SimDisk;
use seawall::io::{Access, Disk};
use seawall::raft::{RaftLog, RaftOptions};
use seawall::{Compression, Options};

pub const GROUP: u64 = 7;
const FILLER: u64 = 99;

pub fn options() -> Options {
    Options::new().segment_size(40 << 10).threads(false).mmap(false).compression(Compression::Never)
}

pub fn open(disk: &SimDisk, id: u64, options: Options) -> RaftLog {
    RaftOptions::new().create_by_default().node_id(id).wal(options).open_on(Arc::new(disk.clone())).unwrap()
}

/// An entry whose data occurs nowhere else.
pub fn entry(index: u64, term: u64) -> Entry {
    let mut entry = Entry::default();
    entry.index = index;
    entry.term = term;
    entry.data = format!("<the command at index {index:04} of term {term:04}>").into_bytes().into();
    entry
}

/// Creates the group with entries of these terms, of which `commit` are known to be committed.
pub fn create(log: &RaftLog, voters: &[u64], terms: &[u64], commit: u64) {
    log.create_group(GROUP, ConfState::from((voters.to_vec(), vec![]))).unwrap();
    let entries: Vec<Entry> = terms.iter().zip(1..).map(|(term, index)| entry(index, *term)).collect();
    let mut batch = log.batch();
    let mut hard = HardState::default();
    hard.term = terms.last().copied().unwrap_or(1);
    hard.commit = commit;
    batch.append(GROUP, &entries).unwrap();
    batch.set_hard_state(GROUP, &hard).unwrap();
    log.commit(batch).unwrap();
}

/// Appends dead records until everything written so far is in a segment with a footer.
pub fn seal(log: &RaftLog) {
    let active = log.wal().segments().last().unwrap().id;
    log.create_group(FILLER, ConfState::default()).unwrap();
    for index in (1..).take_while(|_| log.wal().summary(active).unwrap().is_none()) {
        let mut batch = log.batch();
        let mut filler = entry(index, 1);
        filler.data = vec![0; 6000].into();
        batch.append(FILLER, &[filler]).unwrap();
        log.commit(batch).unwrap();
    }
    log.remove_group(FILLER).unwrap();
}

/// Saves a snapshot with this data at `index`, and compacts up to `compact`.
pub fn snapshot(log: &RaftLog, index: u64, data: &[u8], compact: u64) {
    let group = log.group(GROUP).unwrap();
    let mut batch = log.batch();
    batch.set_applied(GROUP, index, raft::Storage::term(&group, index).unwrap()).unwrap();
    log.commit(batch).unwrap();
    group.save_snapshot(index, group.conf_state(), data).unwrap();
    let mut batch = log.batch();
    batch.compact(GROUP, compact).unwrap();
    log.commit(batch).unwrap();
}

/// The file and offset of the newest copy of `needle`.
pub fn find(disk: &SimDisk, needle: &[u8]) -> (String, usize) {
    let in_file = |name: String| {
        let at =
            disk.contents(&name)?.windows(needle.len()).rposition(|w| w[0] == needle[0] && w == needle)?;
        Some((name, at))
    };
    let mut names = disk.files();
    names.sort();
    names.into_iter().rev().find_map(in_file).expect("nothing to corrupt")
}

/// Flips the `bits` of the byte at `offset`, even if the file is open.
pub fn flip(disk: &SimDisk, name: &str, offset: usize, bits: u8) {
    let file = disk.open(name, Access::ReadWrite).unwrap();
    let mut byte = [0];
    assert_eq!(file.read_at(&mut byte, offset as u64).unwrap(), 1);
    assert_eq!(file.write_at(&[byte[0] ^ bits], offset as u64).unwrap(), 1);
    file.sync_data().unwrap();
}

/// Flips a bit in the newest copy of `needle`.
pub fn corrupt(disk: &SimDisk, needle: &[u8]) {
    let (name, offset) = find(disk, needle);
    flip(disk, &name, offset + needle.len() / 2, 4);
}
