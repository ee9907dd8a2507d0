//! Writes Raft groups from a source into a new log, then reads them back and compares them entry by
//! entry.

use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::Path;

use raft::eraftpb::{ConfState, Entry, HardState};
use raft::{GetEntriesContext, Storage as _};
use seawall::groups::Position;
use seawall::raft::{GroupStorage, RaftLog, RaftOptions, Recovered};
use seawall::{Flush, Ticket};

use crate::failure::Failure;
use crate::{keys, style};

/// An entry's index and term; both are 0 for the position before entry 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Boundary {
    pub(crate) index: u64,
    pub(crate) term: u64,
}

/// The planned state of a group in the new log.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NewGroup {
    pub(crate) id: u64,
    /// The index and term just before the group's first entry.
    pub(crate) begins: Boundary,
    /// The last index; equal to `begins.index` if there are no entries.
    pub(crate) last: u64,
    pub(crate) hard: HardState,
    pub(crate) members: ConfState,
    pub(crate) members_index: u64,
    pub(crate) applied: Boundary,
    /// Index and term of its snapshot.
    pub(crate) snapshot: Option<Boundary>,
}

impl NewGroup {
    pub(crate) fn indexes(&self) -> RangeInclusive<u64> {
        self.begins.index.saturating_add(1)..=self.last
    }

    pub(crate) fn entries(&self) -> u64 {
        self.last - self.begins.index
    }
}

/// Consecutive entries of one group.
pub(crate) struct Run {
    pub(crate) group: u64,
    pub(crate) indexes: RangeInclusive<u64>,
}

impl Run {
    pub(crate) fn entries(&self) -> u64 {
        self.indexes.end().saturating_add(1).saturating_sub(*self.indexes.start())
    }
}

/// Entries are copied in chunks of about this many bytes; a larger entry is a chunk of its own.
pub(crate) const PIECE: usize = 1 << 20;

/// An allowance for the header of one entry.
const ENTRY_HEADER: usize = 64;

/// A generous allowance for headers and padding.
const OVERHEAD: usize = 1 << 20;

/// The default maximum record size of a log with groups.
pub(crate) const LARGEST: usize = 16 << 20;

/// The values for `Options::max_record_size` and `Options::segment_size`.
pub(crate) struct Sizes {
    pub(crate) record: usize,
    pub(crate) segment: usize,
}

impl Sizes {
    /// The sizes that a log needs for entries of up to `largest` bytes.
    pub(crate) fn for_entries(largest: usize) -> Sizes {
        // An entry may grow slightly when re-encoded, and a batch can exceed a chunk by one entry.
        let record = largest.max(LARGEST) + OVERHEAD;
        let segment = (record + PIECE + OVERHEAD).next_multiple_of(4096).max(64 << 20);
        Sizes { record, segment }
    }
}

/// Options for this node's log that allow entries of up to `largest` bytes. With
/// `--key-file`, the log is encrypted.
pub(crate) fn options(node: Option<u64>, largest: usize) -> RaftOptions {
    let Sizes { record, segment } = Sizes::for_entries(largest);
    let wal = keys::options()
        .segment_size(segment as u64)
        .max_record_size(u32::try_from(record).unwrap_or(u32::MAX));
    let options = RaftOptions::new().wal(wal);
    node.map_or(options.clone(), |node| options.node_id(node))
}

/// The source of the groups. It was read completely during planning, so an error now means a
/// failing device.
pub(crate) trait GroupSource {
    /// Splits and interleaves the runs into the order that is cheapest to read. Each group's
    /// entries stay in their order.
    fn in_read_order(&self, runs: Vec<Run>) -> impl Iterator<Item = Run>;

    /// Reads these entries in chunks.
    fn entries_of(
        &self,
        group: u64,
        indexes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Result<Vec<Entry>, Failure>>;

    /// The members as of the group's snapshot, and its data. Only for groups that have one.
    fn snapshot_of(&self, group: u64) -> Result<(ConfState, Box<dyn Read + '_>), Failure>;
}

/// Writes all groups into a new log at `at`. They are durable when this returns.
pub(crate) fn write(
    at: &Path,
    options: &RaftOptions,
    source: &impl GroupSource,
    groups: &[NewGroup],
) -> Result<(), Failure> {
    let log = options.clone().first_start(true).open(at)?;
    for group in groups {
        create_group(&log, group).map_err(|e| in_group(group.id, e))?;
    }
    write_entries(&log, source, groups)?;
    let bar = style::bar(groups.len() as u64, "groups written");
    for group in groups {
        write_state(&log, source, group).map_err(|e| in_group(group.id, e))?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    log.sync()?;
    Ok(log.close()?)
}

/// Reads everything back and compares it with the source.
pub(crate) fn compare(
    at: &Path,
    options: &RaftOptions,
    source: &impl GroupSource,
    groups: &[NewGroup],
) -> Result<(), Failure> {
    let log = options.clone().open(at)?;
    let wanted: Vec<u64> = groups.iter().map(|group| group.id).collect();
    if log.groups() != wanted {
        return Err(Failure::Undone("the groups read back differ from those written".to_owned()));
    }
    let bar = style::bar(groups.len() as u64, "groups compared");
    for group in groups {
        let storage = log.group(group.id).ok_or_else(|| differs(group.id, "the group"))?;
        same_state(&storage, group)?;
        same_snapshot(&storage, source, group)?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    for_each_chunk(source, groups, "entries compared", |group, chunk| same_entries(&log, group, chunk))?;
    log.close()?;
    drop(log);
    let report = seawall::verify(at)?;
    if report.is_ok() { Ok(()) } else { Err(Failure::Undone(format!("the new log is corrupt: {report}"))) }
}

/// Passes all entries of the groups to `each`, with their group's id, in the source's order.
pub(crate) fn for_each_chunk(
    source: &impl GroupSource,
    groups: &[NewGroup],
    label: &'static str,
    mut each: impl FnMut(u64, &[Entry]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let runs: Vec<Run> =
        groups.iter().map(|group| Run { group: group.id, indexes: group.indexes() }).collect();
    let bar = style::bar(runs.iter().map(Run::entries).sum(), label);
    for run in source.in_read_order(runs) {
        for chunk in source.entries_of(run.group, run.indexes) {
            let chunk = chunk?;
            each(run.group, &chunk)?;
            bar.inc(chunk.len() as u64);
        }
    }
    bar.finish_and_clear();
    Ok(())
}

fn create_group(log: &RaftLog, group: &NewGroup) -> Result<(), Failure> {
    let Boundary { index, term } = group.begins;
    if index > 0 {
        log.submit_group(group.id, Position { index, term }, &group.members)?;
    } else {
        let members = if group.members_index == 0 { group.members.clone() } else { ConfState::default() };
        log.submit_group(group.id, Position::default(), &members)?;
    }
    Ok(())
}

fn write_entries(log: &RaftLog, source: &impl GroupSource, groups: &[NewGroup]) -> Result<(), Failure> {
    let mut batch = log.batch();
    let mut batch_bytes = 0;
    // One batch is written while the next is read.
    let mut before: Option<Ticket> = None;
    for_each_chunk(source, groups, "entries written", |group, chunk| {
        let bytes: usize =
            chunk.iter().map(|entry| entry.data.len() + entry.context.len() + ENTRY_HEADER).sum();
        if batch_bytes > 0 && batch_bytes + bytes > PIECE {
            let full = std::mem::replace(&mut batch, log.batch());
            batch_bytes = 0;
            if let Some(before) = before.replace(log.submit(full)?) {
                before.wait()?;
            }
        }
        batch_bytes += bytes;
        batch.append(group, chunk).map_err(|e| in_group(group, e.into()))?;
        Ok(())
    })?;
    if batch_bytes > 0 {
        log.submit(batch)?.wait()?;
    }
    Ok(())
}

/// Writes the state and the snapshot of a group that has its entries. The caller syncs once for all
/// groups.
fn write_state(log: &RaftLog, source: &impl GroupSource, group: &NewGroup) -> Result<(), Failure> {
    let id = group.id;
    let begins = group.begins;
    // The HardState is written after the entries, because entries at or below the commit index are
    // refused.
    let mut batch = log.batch();
    batch.set_hard_state(id, &group.hard)?;
    if group.members_index != begins.index {
        batch.set_conf_state(id, group.members_index, &group.members)?;
    }
    if group.applied != begins {
        batch.set_applied(id, group.applied.index, group.applied.term)?;
    }
    drop(log.submit_with(batch, Flush::WithNext)?);
    if let Some(at) = group.snapshot {
        let storage = log.group(id).ok_or_else(|| differs(id, "the group"))?;
        let (members, mut data) = source.snapshot_of(id)?;
        let mut sink = storage.snapshot_sink(at.index, &members)?;
        io::copy(&mut data, &mut sink)?;
        sink.finish()?;
    }
    Ok(())
}

fn same_state(storage: &GroupStorage, group: &NewGroup) -> Result<(), Failure> {
    let got: Recovered = storage.recovered();
    let begins = group.begins;
    let hard = &group.hard;
    let applied = group.applied;
    let term_before =
        storage.term(begins.index).map_err(|e| in_group(group.id, Failure::Undone(e.to_string())))?;
    let checks = [
        ("the HardState", (got.term, got.vote, got.commit) == (hard.term, hard.vote, hard.commit)),
        ("the first index", got.first_index == begins.index.saturating_add(1)),
        ("the last index", got.last_index == group.last),
        ("the term before the first entry", term_before == begins.term),
        ("the applied index", (got.applied, got.applied_term) == (applied.index, applied.term)),
        ("the ConfState", got.conf_state == group.members),
        ("the ConfState's index", got.conf_state_index == group.members_index),
        ("the snapshot", got.snapshot == group.snapshot.map(|at| (at.index, at.term))),
    ];
    match checks.iter().find(|(_, same)| !same) {
        Some((what, _)) => Err(differs(group.id, what)),
        None => Ok(()),
    }
}

fn same_entries(log: &RaftLog, group: u64, chunk: &[Entry]) -> Result<(), Failure> {
    let (Some(first), Some(last)) = (chunk.first(), chunk.last()) else { return Ok(()) };
    let storage = log.group(group).ok_or_else(|| differs(group, "the group"))?;
    let got = storage
        .entries(first.index, last.index.saturating_add(1), None, GetEntriesContext::empty(false))
        .map_err(|e| in_group(group, Failure::Undone(e.to_string())))?;
    let differing = chunk.iter().zip(&got).find(|(a, b)| !same_entry(a, b));
    if let Some((entry, _)) = differing {
        return Err(differs(group, &format!("entry {}", entry.index)));
    }
    if got.len() != chunk.len() {
        return Err(differs(group, &format!("the number of entries from {} on", first.index)));
    }
    Ok(())
}

/// `sync_log` is deprecated in raft and not stored.
fn same_entry(a: &Entry, b: &Entry) -> bool {
    (a.index, a.term, a.entry_type) == (b.index, b.term, b.entry_type)
        && a.data == b.data
        && a.context == b.context
}

fn same_snapshot(storage: &GroupStorage, source: &impl GroupSource, group: &NewGroup) -> Result<(), Failure> {
    let Some(mut got) = storage.snapshot_source()? else { return Ok(()) };
    let (members, mut data) = source.snapshot_of(group.id)?;
    let mut ours = vec![0; COMPARED];
    let mut theirs = vec![0; COMPARED];
    let mut same = *got.conf_state() == members;
    while same {
        let len = read_full(&mut got, &mut ours)?;
        same = len == read_full(&mut data, &mut theirs)? && ours.get(..len) == theirs.get(..len);
        if len == 0 {
            break;
        }
    }
    if same { Ok(()) } else { Err(differs(group.id, "the snapshot's data")) }
}

/// Bytes of snapshot data compared at a time.
const COMPARED: usize = 1 << 16;

/// Fills the buffer unless the data ends first. Returns the number of bytes read.
fn read_full(from: &mut dyn Read, into: &mut [u8]) -> io::Result<usize> {
    let mut len = 0;
    while let Some(rest) = into.get_mut(len..).filter(|rest| !rest.is_empty()) {
        match from.read(rest)? {
            0 => break,
            more => len += more,
        }
    }
    Ok(len)
}

fn differs(group: u64, what: &str) -> Failure {
    Failure::Undone(format!("group {group}: {what} read back differs from the source; nothing was kept"))
}

pub(crate) fn in_group(group: u64, e: Failure) -> Failure {
    e.in_context(format_args!("group {group}"))
}
