//! The everyday calls of raft-engine's `Engine` and `LogBatch`, on a `GroupLog`. Copy this file to
//! move a program that was written for raft-engine.
//!
//! A region is a group, and an entry is stored as its protobuf encoding with term 0. Like
//! raft-engine, this does not check Raft's rules; `seawall::raft::RaftLog` does. The file needs
//! the crate `thiserror`.
//!
//! A differential test compares this file with raft-engine 0.4.2. These differences are deliberate:
//!
//! | case | raft-engine | this file |
//! |---|---|---|
//! | an append that leaves or contains a gap, or begins below the first entry | panics | an error; nothing is written |
//! | a key above 1 KiB, a value above 1 MiB, or 256 MiB of keys | accepted | `KeyLimit`, from `write` |
//! | an entry above 63 MiB, or above `max_record_size` if segments are smaller than 64 MiB | accepted | `RecordTooLarge` |
//! | a batch that is larger than a segment, 64 MiB by default | accepted | `BatchTooLarge` |
//! | a deleted key, or a compacted or truncated entry, after purges and a reopen | can reappear, if a purge had rewritten it | never reappears |
//! | `get`, `compact_to` | return no error | return a `Result` |
//! | `compact_to` more than one index beyond the last entry | returns that index minus the first entry's index | returns the number of removed entries |
//! | a region without entries and keys, after a reopen | may or may not be listed, even after `Clean` | is listed until `Clean` |
//! | `write` without `sync` | is not synced until a later write asks for it | is synced soon after |
//! | a scan during a write | sees all keys as of one instant | reads 64 keys at a time, and can see a write between two such reads |
//! | `purge_expired_files` returns | the regions that pin old files | the regions with at least 32 entries that are older than `Engine::purge_threshold`, counted since the open, and those with more live bytes than `GroupOptions::group_limit` |

use std::collections::hash_map::Entry as Slot;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::{Bound, Range};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use seawall::Flush;
use seawall::groups::{self, EntryKind, GroupLog, GroupOptions, Position, ScanOrder, State, WriteBatch};
use seawall::raft::protobuf::{Message, ProtobufError};

/// The number of keys that a scan copies at a time.
const PAGE: usize = 64;

/// The largest entry. It almost fills a segment of the default size.
const MAX_ENTRY: u32 = 63 << 20;

/// The default of [`Engine::purge_threshold`], in segments: 512 MiB with the default options.
const THRESHOLD_SEGMENTS: u64 = 8;

/// A region lags if it has at least this many old entries, as in raft-engine.
const OLD_ENTRIES: u64 = 32;

/// The length of a raft-engine file without records.
const RAFT_ENGINE_HEADER: u64 = 69;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the entry has been compacted")]
    EntryCompacted,
    #[error("the entry does not exist")]
    EntryNotFound,
    #[error("group {0} was written by `RaftLog`, an import or another program; open the log with that")]
    ForeignGroup(u64),
    #[error(
        "{} is a file of raft-engine, whose data this engine cannot read. Open another directory, and copy \
         each region's entries and keys there", .0.display()
    )]
    RaftEngineDirectory(PathBuf),
    #[error(transparent)]
    Protobuf(#[from] ProtobufError),
    #[error(transparent)]
    Log(#[from] groups::Error),
}

/// Names the type of the entries, and finds an entry's index.
pub trait MessageExt {
    type Entry: Message;

    fn index(entry: &Self::Entry) -> u64;
}

#[derive(Clone, Copy, Debug)]
pub enum Command {
    /// Removes the region with its entries and keys.
    Clean,
    /// Removes the entries below `index`.
    Compact { index: u64 },
}

#[derive(Debug)]
enum Operation {
    Append { first: u64, entries: Vec<Vec<u8>> },
    Put { key: Vec<u8>, value: Vec<u8> },
    Delete { key: Vec<u8> },
    Command(Command),
}

/// Operations on regions that are written atomically. Unlike a `WriteBatch`, it is built without a
/// log, so nothing is checked before [`Engine::write`].
#[derive(Debug, Default)]
pub struct LogBatch {
    operations: Vec<(u64, Operation)>,
}

impl LogBatch {
    /// Adds entries with consecutive indexes. They replace the entries from the first of them on.
    pub fn add_entries<M: MessageExt>(&mut self, region: u64, entries: &[M::Entry]) -> Result<()> {
        let Some(first) = entries.first().map(M::index) else { return Ok(()) };
        if let Some((expected, index)) = (first..).zip(entries.iter().map(M::index)).find(|(a, b)| a != b) {
            return Err(groups::Error::NotContiguous { group: region, index, expected }.into());
        }
        let entries = entries.iter().map(|entry| Ok(entry.write_to_bytes()?)).collect::<Result<_>>()?;
        self.operations.push((region, Operation::Append { first, entries }));
        Ok(())
    }

    pub fn add_command(&mut self, region: u64, command: Command) {
        self.operations.push((region, Operation::Command(command)));
    }

    pub fn put(&mut self, region: u64, key: Vec<u8>, value: Vec<u8>) -> Result<()> {
        self.operations.push((region, Operation::Put { key, value }));
        Ok(())
    }

    pub fn put_message(&mut self, region: u64, key: Vec<u8>, value: &impl Message) -> Result<()> {
        self.put(region, key, value.write_to_bytes()?)
    }

    pub fn delete(&mut self, region: u64, key: Vec<u8>) {
        self.operations.push((region, Operation::Delete { key }));
    }

    /// Moves the operations of `other` to the end of this batch.
    pub fn merge(&mut self, other: &mut LogBatch) -> Result<()> {
        self.operations.append(&mut other.operations);
        Ok(())
    }
}

#[derive(Clone, Debug)]
pub struct Engine {
    log: GroupLog,
    purge_threshold: u64,
    /// Marks from the last `purge_threshold` bytes of the log, and one before. The oldest is first.
    marks: Arc<Mutex<VecDeque<Mark>>>,
}

/// Where each region ended when the log had this many bytes. A purge moves old entries to the end
/// of the log, so their place does not tell their age.
#[derive(Debug)]
struct Mark {
    bytes: u64,
    ends: Vec<(u64, u64)>,
}

impl Engine {
    pub fn open(dir: &Path, options: GroupOptions) -> Result<Engine> {
        if let Some(file) = file_of_raft_engine(dir) {
            return Err(Error::RaftEngineDirectory(file));
        }
        let with_large_entries = options.wal_options().clone().max_record_size(MAX_ENTRY);
        let log = match options.clone().wal(with_large_entries).open(dir) {
            // With smaller segments than the default, the limit is that of the options.
            Err(groups::Error::Log(seawall::Error::InvalidOptions { .. })) => options.open(dir)?,
            opened => opened?,
        };
        // The layers above `GroupLog` store a state in each group, and other bytes in its entries.
        let has_state = |id: &u64| log.group(*id).is_some_and(|g| g.state().is_ok_and(|s| !s.is_empty()));
        if let Some(group) = log.groups().into_iter().find(has_state) {
            return Err(Error::ForeignGroup(group));
        }
        let purge_threshold = THRESHOLD_SEGMENTS * log.wal().max_batch_size();
        let engine = Engine { log, purge_threshold, marks: Arc::default() };
        engine.mark_ends();
        Ok(engine)
    }

    /// Sets the age, in bytes of later writes, from which entries count as old in
    /// [`Engine::purge_expired_files`].
    pub fn purge_threshold(self, bytes: u64) -> Engine {
        Engine { purge_threshold: bytes, ..self }
    }

    fn marks(&self) -> MutexGuard<'_, VecDeque<Mark>> {
        self.marks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a mark after each quarter of the threshold.
    fn mark_ends(&self) {
        let mut marks = self.marks();
        let bytes = self.log.wal().next_lsn().get();
        if marks.back().is_some_and(|newest| bytes - newest.bytes < self.purge_threshold / 4) {
            return;
        }
        let ends = self.log.groups().into_iter().filter_map(|region| Some((region, self.span(region)?.end)));
        marks.push_back(Mark { bytes, ends: ends.collect() });
        while marks.get(1).is_some_and(|next| bytes - next.bytes >= self.purge_threshold) {
            marks.pop_front();
        }
    }

    /// Writes the batch and empties it. Without `sync` the write survives a crash of the process,
    /// and is synced soon after.
    pub fn write(&self, batch: &mut LogBatch, sync: bool) -> Result<()> {
        use groups::Error::{BatchConflict, GroupExists, NoSuchGroup};
        loop {
            let written = self.stage(batch).and_then(|staged| match sync {
                true => self.log.commit(staged).map(drop),
                false => self.log.submit_with(staged, Flush::Soon).map(drop),
            });
            // These errors mean that another thread has changed one of the regions meanwhile.
            if !matches!(written, Err(BatchConflict { .. } | GroupExists { .. } | NoSuchGroup { .. })) {
                written?;
                batch.operations.clear();
                self.mark_ends();
                return Ok(());
            }
        }
    }

    fn stage(&self, batch: &LogBatch) -> groups::Result<WriteBatch> {
        let mut staged = self.log.batch();
        let mut spans = HashMap::new();
        for (region, operation) in &batch.operations {
            let region = *region;
            let span = match spans.entry(region) {
                Slot::Occupied(slot) => slot.into_mut(),
                Slot::Vacant(slot) => slot.insert(self.open_region(&mut staged, region)?),
            };
            match operation {
                Operation::Append { first, entries } => append(&mut staged, region, span, *first, entries)?,
                Operation::Put { key, value } => staged.put(region, key, value)?,
                Operation::Delete { key } => staged.delete(region, key)?,
                Operation::Command(Command::Compact { index }) => {
                    let first = span.end.min(*index);
                    if first > span.start {
                        staged.purge(region, Position { index: first - 1, term: 0 })?;
                        span.start = first;
                    }
                }
                Operation::Command(Command::Clean) => {
                    staged.remove_group(region)?;
                    spans.remove(&region);
                }
            }
        }
        Ok(staged)
    }

    /// The indexes of a region's entries. The first write to a region creates it.
    fn open_region(&self, staged: &mut WriteBatch, region: u64) -> groups::Result<Range<u64>> {
        match staged.end_index(region) {
            Ok(end) => Ok(self.span(region).map_or(end, |span| span.start.min(end))..end),
            Err(groups::Error::NoSuchGroup { .. }) => {
                staged.create_group(region, None, State::new())?;
                Ok(0..0)
            }
            Err(e) => Err(e),
        }
    }

    /// Makes all earlier writes durable.
    pub fn sync(&self) -> Result<()> {
        Ok(self.log.sync()?)
    }

    pub fn get(&self, region: u64, key: &[u8]) -> Result<Option<Vec<u8>>> {
        or_empty(self.log.get(region, key))
    }

    pub fn get_message<S: Message>(&self, region: u64, key: &[u8]) -> Result<Option<S>> {
        Ok(self.get(region, key)?.map(|value| S::parse_from_bytes(&value)).transpose()?)
    }

    /// Passes the keys from `start` up to but excluding `end` to `each`, while it returns `true`.
    pub fn scan_raw_messages(
        &self,
        region: u64,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        reverse: bool,
        mut each: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        let order = if reverse { ScanOrder::Descending } else { ScanOrder::Ascending };
        let mut start = start.map_or(Bound::Unbounded, |key| Bound::Included(key.to_vec()));
        let mut end = end.map_or(Bound::Unbounded, |key| Bound::Excluded(key.to_vec()));
        loop {
            let range = (start.as_ref().map(Vec::as_slice), end.as_ref().map(Vec::as_slice));
            let mut page = or_empty(self.log.scan(region, range, order, PAGE))?;
            let wants_more = page.iter().all(|found| each(&found.key, &found.value));
            let Some(last) = page.pop().filter(|_| wants_more) else { return Ok(()) };
            *(if reverse { &mut end } else { &mut start }) = Bound::Excluded(last.key);
        }
    }

    pub fn get_entry<M: MessageExt>(&self, region: u64, index: u64) -> Result<Option<M::Entry>> {
        let mut entries = Vec::new();
        match self.fetch_entries_to::<M>(region, index, index.saturating_add(1), None, &mut entries) {
            Ok(_) | Err(Error::EntryCompacted | Error::EntryNotFound) => Ok(entries.pop()),
            Err(e) => Err(e),
        }
    }

    /// Adds the entries from `begin` up to but excluding `end` to `entries`, and returns their
    /// number: as many as fit into `max_size` bytes, but at least one.
    pub fn fetch_entries_to<M: MessageExt>(
        &self,
        region: u64,
        begin: u64,
        end: u64,
        max_size: Option<usize>,
        entries: &mut Vec<M::Entry>,
    ) -> Result<usize> {
        let Some(group) = self.log.group(region).filter(|_| begin < end) else { return Ok(0) };
        let found = match group.entries(begin..end, max_size.map_or(u64::MAX, |size| size as u64)) {
            Err(groups::Error::BelowFirst { .. }) if self.span(region).is_some() => {
                Err(Error::EntryCompacted)
            }
            Err(groups::Error::BelowFirst { .. } | groups::Error::Gap { .. }) => Err(Error::EntryNotFound),
            found => or_empty(found),
        }?;
        for entry in &found {
            entries.push(M::Entry::parse_from_bytes(&entry.payload)?);
        }
        Ok(found.len())
    }

    /// The indexes of a region's entries, if it has any.
    fn span(&self, region: u64) -> Option<Range<u64>> {
        self.log.group(region)?.indexes().ok().filter(|span| !span.is_empty())
    }

    pub fn first_index(&self, region: u64) -> Option<u64> {
        self.span(region).map(|span| span.start)
    }

    pub fn last_index(&self, region: u64) -> Option<u64> {
        self.span(region).map(|span| span.end - 1)
    }

    /// Removes the entries below `index`, and returns their number.
    pub fn compact_to(&self, region: u64, index: u64) -> Result<u64> {
        let Some(span) = self.span(region) else { return Ok(0) };
        let mut batch = LogBatch::default();
        batch.add_command(region, Command::Compact { index });
        self.write(&mut batch, false)?;
        Ok(index.clamp(span.start, span.end) - span.start)
    }

    /// Frees disk space, and returns the regions that should be compacted: those with many old
    /// entries, and those that exceed `GroupOptions::group_limit`.
    pub fn purge_expired_files(&self) -> Result<Vec<u64>> {
        let mut regions: BTreeSet<u64> =
            self.log.purge()?.over_limit.iter().map(|space| space.group).collect();
        let marks = self.marks();
        let bytes = self.log.wal().next_lsn().get();
        let old = marks.iter().rfind(|mark| bytes - mark.bytes >= self.purge_threshold);
        for &(region, end) in old.iter().flat_map(|mark| &mark.ends) {
            if self.span(region).is_some_and(|span| span.start + OLD_ENTRIES <= end.min(span.end)) {
                regions.insert(region);
            }
        }
        Ok(regions.into_iter().collect())
    }

    pub fn raft_groups(&self) -> Vec<u64> {
        self.log.groups()
    }
}

/// A file with raft-engine's data, unless the directory has a log of this engine as well. An engine
/// that was created there would be empty, and the node would forget its votes and entries.
fn file_of_raft_engine(dir: &Path) -> Option<PathBuf> {
    if dir.join("superblock").exists() {
        return None;
    }
    let has_data = |path: &PathBuf| {
        path.extension().is_some_and(|extension| extension == "raftlog" || extension == "rewrite")
            && path.metadata().is_ok_and(|file| file.len() > RAFT_ENGINE_HEADER)
    };
    // If the directory cannot be listed, opening the log reports that.
    std::fs::read_dir(dir).ok()?.flatten().map(|file| file.path()).find(has_data)
}

/// Stages entries, and updates `span`, the indexes of the region's entries.
fn append(
    staged: &mut WriteBatch,
    region: u64,
    span: &mut Range<u64>,
    first: u64,
    entries: &[Vec<u8>],
) -> groups::Result<()> {
    // A region without entries may continue at any index, as it does after a snapshot.
    if span.is_empty() && first != span.end {
        let before = first.checked_sub(1).map(|index| Position { index, term: 0 });
        staged.reset(region, before, State::new())?;
        span.start = first;
    }
    let mut appender = staged.append(region, first)?;
    for entry in entries {
        span.end = appender.push(0, EntryKind::ZERO, &[entry])? + 1;
    }
    Ok(())
}

/// Treats a region that does not exist as one that has nothing.
fn or_empty<T: Default>(result: groups::Result<T>) -> Result<T> {
    match result {
        Err(groups::Error::NoSuchGroup { .. }) => Ok(T::default()),
        result => Ok(result?),
    }
}
