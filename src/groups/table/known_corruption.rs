//! The corruption that was found since the log was opened and has not been repaired.
//!
//! An entry counts as corrupt while its group still has it at the LSN that failed, and a protocol's
//! file while the field that refers to it is unchanged. Nothing else needs to update this table.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::shared_group::SharedGroup;
use crate::groups::types::field::Field;
use crate::groups::types::position::Position;
use crate::util::counter::Counter;
use crate::{Lsn, StreamRange};

/// The maximum number of corrupt entries that are remembered. It bounds memory use during an outage
/// of the disk, when every read fails.
const MAX_ENTRIES: usize = 1 << 16;

/// The maximum number of ranges in `Health::unreadable`.
const MAX_RANGES: usize = 100;

/// The state field that refers to one of the protocol's files, and that field's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileReference {
    pub(crate) field: Field,
    pub(crate) at: Position,
    pub(crate) bytes: Vec<u8>,
}

/// Orders entries by group, and then by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct EntryId {
    group: u64,
    index: u64,
}

/// The corrupt entries and protocol files that were found since the log was opened and have not
/// been repaired. A group's lock may be taken while a lock here is held.
#[derive(Debug)]
pub(in crate::groups) struct KnownCorruption {
    /// False until corruption is first found, so that an intact log takes no lock.
    has_found: AtomicBool,
    /// The LSN of each corrupt entry.
    entries: Mutex<BTreeMap<EntryId, Lsn>>,
    /// The state field that refers to a corrupt protocol file, by group.
    files: Mutex<BTreeMap<u64, FileReference>>,
    /// The end of the newest segment with corrupt bytes, which a purge should free.
    free_below: AtomicU64,
    found: Counter,
    pub(in crate::groups) replaced: Counter,
    /// Registered with the log, so that it is exported as zero before the scrubber's first pass.
    pub(in crate::groups) scrub_errors: Counter,
}

impl Default for KnownCorruption {
    fn default() -> Self {
        KnownCorruption {
            has_found: AtomicBool::new(false),
            entries: Mutex::default(),
            files: Mutex::default(),
            free_below: AtomicU64::new(0),
            found: Counter::named("seawall_groups_corruptions_total"),
            replaced: Counter::named("seawall_groups_replaced_entries_total"),
            scrub_errors: Counter::named("seawall_scrub_errors_total"),
        }
    }
}

impl KnownCorruption {
    pub(in crate::groups) fn add_entry(&self, group: u64, index: u64, lsn: Lsn) {
        let mut entries = self.entries.lock();
        let is_new =
            entries.len() < MAX_ENTRIES && entries.insert(EntryId { group, index }, lsn) != Some(lsn);
        drop(entries);
        self.count(is_new);
    }

    pub(in crate::groups) fn add_file(&self, group: u64, file: &FileReference) {
        let is_new = self.files.lock().insert(group, file.clone()).as_ref() != Some(file);
        self.count(is_new);
    }

    fn count(&self, is_new: bool) {
        self.has_found.store(true, Ordering::Release);
        self.found.add(is_new.into());
    }

    pub(in crate::groups) fn remove_entry(&self, group: u64, index: u64) {
        self.entries.lock().remove(&EntryId { group, index });
    }

    /// The first `most` corrupt entries of `group` in `range`.
    pub(in crate::groups) fn entries(
        &self,
        group: &SharedGroup,
        range: Range<u64>,
        most: usize,
    ) -> Vec<Position> {
        let mut live = Vec::new();
        let mut stale = Vec::new();
        if !self.has_found.load(Ordering::Acquire) || range.is_empty() {
            return live;
        }
        let mut entries = self.entries.lock();
        let contents = group.contents.read();
        let id = |index| EntryId { group: group.id, index };
        for (&EntryId { index, .. }, lsn) in entries.range(id(range.start)..id(range.end)) {
            match contents.term(index).filter(|_| contents.lsn(index) == Some(*lsn)) {
                Some(_) if live.len() == most => break,
                Some(term) => live.push(Position { index, term }),
                None => stale.push(index),
            }
        }
        stale.into_iter().for_each(|index| _ = entries.remove(&id(index)));
        live
    }

    /// The position in the field that refers to the group's corrupt file, if it has one.
    pub(in crate::groups) fn file(&self, group: &SharedGroup) -> Option<Position> {
        let FileReference { field, at, bytes } =
            self.has_found.load(Ordering::Acquire).then(|| self.files.lock().get(&group.id).cloned())??;
        (group.contents.read().state().get(field) == Some((at, &bytes))).then_some(at)
    }

    /// Adds the corrupt entries and files to `ranges`, for `Health::unreadable`. `get` looks up a
    /// group by its id.
    pub(in crate::groups) fn list(
        &self,
        get: impl Fn(u64) -> Option<Arc<SharedGroup>>,
        ranges: &mut Vec<StreamRange>,
    ) {
        let mut ids: Vec<u64> = self.entries.lock().keys().map(|entry| entry.group).collect();
        ids.extend(self.files.lock().keys());
        ids.sort_unstable();
        ids.dedup();
        for id in ids {
            let Some(group) = get(id) else {
                // The corrupt entries of a removed group would count against `MAX_ENTRIES` for
                // ever.
                self.entries.lock().retain(|entry, _| entry.group != id);
                self.files.lock().remove(&id);
                continue;
            };
            for at in self.entries(&group, 0..u64::MAX, usize::MAX).into_iter().chain(self.file(&group)) {
                let has_it = |r: &StreamRange| r.stream == group.id && (r.first..=r.last).contains(&at.index);
                if ranges.len() < MAX_RANGES && !ranges.iter().any(has_it) {
                    StreamRange::extend(ranges, group.id, at.index);
                }
            }
        }
    }

    /// Asks purges to free the segments below `end`, even if they are mostly live.
    pub(in crate::groups) fn free_segments_below(&self, end: Lsn) {
        self.free_below.fetch_max(end.get(), Ordering::Relaxed);
    }

    pub(in crate::groups) fn should_free(&self, lsn: Lsn) -> bool {
        lsn.get() < self.free_below.load(Ordering::Relaxed)
    }
}
