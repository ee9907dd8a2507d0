//! Fuzzes the Raft layer's decoders, summaries and replay, with a log whose records and footers are
//! labelled as Raft data but have arbitrary content. Nothing may panic, and no allocation may be
//! larger than the records.

use std::sync::{Arc, Mutex};

use raft::{GetEntriesContext, Storage};
use seawall::inspect::SegmentReader;
use seawall::io::sim::SimDisk;
use seawall::raft::{KeyScope, RaftLog, RaftOptions, ScanOrder};
use seawall::{Batch, Label, Result, SegmentId, Summarizer, Summary, Wal};

use super::cursor::Cursor;
use super::directory::{options, shared};

/// The kinds of records that the Raft layer knows.
const KINDS: &[u8] =
    &[0xe1, 0x80, 0xc0, 0xc4, 0xd0, 0xc5, 0xc8, 0xe0, 0xe2, 0xe3, 0xa0, 0x81, 0x82, 0xd1, 0x84];

/// The kinds of the records of keys.
const KEY_KINDS: &[u8] = &[0xf0, 0xf1, 0xf2, 0xf4, 0xf5, 0xf6];

/// Runs this fuzz target on one input.
pub fn run(input: &[u8]) {
    let mut input = Cursor::new(input);
    let disk = SimDisk::new();
    let summaries = Arc::new(Forged(Mutex::default()));
    for _ in 0..input.below(4) {
        let summary = Summary { head: summary_head(&mut input).into(), body: input.blob().into() };
        summaries.0.lock().expect("one thread").push(summary);
    }
    let Ok(wal) = options().owner(1).open_with_summarizer(shared(&disk), summaries) else { return };
    while !input.is_empty() {
        if records(&mut input, &wal).is_err() {
            break;
        }
    }
    drop(wal);
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(options())
        .snapshot_chunk(1000)
        .open_on(shared(&disk));
    if let Ok(log) = log {
        look(&log);
    }
}

/// Gives each sealed segment the next summary of the input, and after that none.
struct Forged(Mutex<Vec<Summary>>);

impl Summarizer for Forged {
    fn summarize(&self, _: &SegmentReader, _: u64) -> Result<Summary> {
        Ok(self.0.lock().expect("one thread").pop().unwrap_or_default())
    }

    fn sealed(&self, _: SegmentId, _: &Summary) {}
}

/// Generates the head of a footer's summary. Half of the heads get a valid prefix, so that the
/// decoder reads the rest.
fn summary_head(input: &mut Cursor<'_>) -> Vec<u8> {
    let mut head = Vec::new();
    if input.below(2) == 0 {
        let choice = input.below(4);
        let has_keys = choice >= 2;
        head.extend_from_slice(&[
            if has_keys { 3 } else { 1 },
            0,
            if choice.is_multiple_of(2) { 4 } else { 8 },
            0,
        ]);
        head.extend_from_slice(&u32::from(input.below(4)).to_le_bytes());
        head.extend_from_slice(&[0; 8]);
        head.extend_from_slice(&u64::from(input.u16()).to_le_bytes());
        if has_keys {
            let log_keys = input.blob();
            head.extend_from_slice(&(log_keys.len() as u32).to_le_bytes());
            head.extend(log_keys);
        }
    }
    head.extend(input.blob());
    head
}

/// A batch of records.
fn records(input: &mut Cursor<'_>, wal: &Wal) -> Result<()> {
    let mut batch = Batch::new();
    for _ in 0..=input.below(8) {
        let choice = usize::from(input.u8());
        let is_key = choice >= 192;
        let kinds = if is_key { KEY_KINDS } else { KINDS };
        let known = kinds[choice % kinds.len()];
        let label = Label {
            kind: input.or_any(known, Cursor::u8),
            stream: u64::from(input.below(3)),
            sequence: number(input),
            extra: number(input),
        };
        batch.push_labelled(label, &[&if is_key { key_payload(input) } else { payload(input) }]);
    }
    crate::raw_records::commit(wal, &batch).map(|_| ())
}

fn number(input: &mut Cursor<'_>) -> u64 {
    let small = u64::from(input.below(16));
    input.or_any(small, Cursor::u64)
}

/// A short key with a length that may be wrong, and a value.
fn key_payload(input: &mut Cursor<'_>) -> Vec<u8> {
    let key = vec![b'k'; input.below(4).into()];
    let len = input.or_any(key.len() as u16, Cursor::u16);
    [&len.to_le_bytes()[..], &key, &input.blob()].concat()
}

/// A State record, a number as in a HardState or snapshot record, a member list, or arbitrary
/// bytes.
fn payload(input: &mut Cursor<'_>) -> Vec<u8> {
    let conf = |input: &mut Cursor<'_>, out: &mut Vec<u8>| {
        out.extend_from_slice(&[1, input.below(2)]);
        for _ in 0..4 {
            let count = input.below(3);
            out.push(input.or_any(count, Cursor::u8));
            (0..count).for_each(|_| out.push(input.u8() & 0x7f));
        }
    };
    let field = |number: u8, input: &mut Cursor<'_>, bytes: &[u8], out: &mut Vec<u8>| {
        let len = bytes.len() as u8;
        out.extend_from_slice(&[number, input.u8() & 0x7f, input.u8() & 0x7f, input.or_any(len, Cursor::u8)]);
        out.extend_from_slice(bytes);
    };
    let mut out = Vec::new();
    match input.below(4) {
        0 => {
            out.push(1);
            (0..2).for_each(|_| out.extend_from_slice(&number(input).to_le_bytes()));
            let fields = input.or_any(7, Cursor::u8);
            let mut members = Vec::new();
            conf(input, &mut members);
            for (n, number, bytes) in [(0, 0, &[0; 8][..]), (1, 4, &[]), (2, 5, &members), (3, 8, &[0; 8])] {
                if fields & (1 << n) != 0 {
                    field(number, input, bytes, &mut out);
                }
            }
        }
        1 => out.extend_from_slice(&number(input).to_le_bytes()),
        2 => conf(input, &mut out),
        _ => return input.blob(),
    }
    out
}

/// Makes every query that a node would make. A corruption error is an acceptable result.
fn look(log: &RaftLog) {
    for scope in log.groups().into_iter().map(KeyScope::Group).chain([KeyScope::Log]) {
        for found in log.scan(scope, .., ScanOrder::Descending, usize::MAX).expect("the scope is listed") {
            assert_eq!(log.get(scope, &found.key).ok().flatten(), Some(found.value), "{scope}");
        }
    }
    for id in log.groups() {
        let Some(group) = log.group(id) else { panic!("group {id} is listed and not there") };
        let (Ok(first), Ok(last)) = (group.first_index(), group.last_index()) else { continue };
        assert!(last.checked_add(1).is_some_and(|end| first <= end), "group {id}: from {first} to {last}");
        for index in [first - 1, first, last, last.saturating_add(1), 0, u64::MAX] {
            drop(group.term(index));
        }
        let end = last.saturating_add(1).min(first.saturating_add(300));
        if let Ok(entries) = group.entries(first, end, None, GetEntriesContext::empty(false)) {
            for (entry, index) in entries.iter().zip(first..) {
                assert_eq!(entry.index, index, "group {id}");
                assert_eq!(group.term(index).ok(), Some(entry.term), "group {id}, {index}");
            }
        }
        drop(group.initial_state());
        drop(group.snapshot(0, 0));
        drop(group.snapshot_data());
        drop(group.recovered());
    }
    drop(log.purge());
}
