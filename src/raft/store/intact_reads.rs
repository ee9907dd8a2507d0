//! Reads that stop before a corrupt entry instead of failing, for a member that repairs its log
//! from its peers. To raft, such an entry is then a slow state machine or a slow network.

use std::ops::Range;

use ::raft::GetEntriesContext;
use ::raft::eraftpb::{Entry, EntryType};

use super::codec::state_fields;
use super::storage::GroupStorage;
use crate::groups::raft_interface::is_unreadable;
use crate::raft::error::{Error, Result};

/// Bytes of entries that are read at a time in a search for configuration changes.
const CHUNK: u64 = 1 << 20;

/// Stands for an entry that may be a configuration change. Its index is 0.
pub(super) fn possible_change() -> Entry {
    let mut change = Entry::default();
    change.set_entry_type(EntryType::EntryConfChangeV2);
    change
}

impl GroupStorage {
    /// Reads about `max_size` bytes of the entries in `range`, and stops before a corrupt one. The
    /// group's node then repairs that entry.
    ///
    /// # Errors
    /// [`Error::BelowFirst`], [`Error::NoSuchGroup`]; [`Error::Log`] when the log fails.
    #[doc(hidden)]
    pub fn intact_entries(&self, range: Range<u64>, max_size: u64) -> Result<Vec<Entry>> {
        Ok(self.intact_prefix(range, Some(max_size), GetEntriesContext::empty(false))?.unwrap_or_default())
    }

    /// Like [`GroupStorage::entries_for`], but stops before the first corrupt entry.
    pub(super) fn intact_prefix(
        &self,
        range: Range<u64>,
        max_size: Option<u64>,
        context: GetEntriesContext,
    ) -> Result<Option<Vec<Entry>>> {
        let group = self.as_group();
        let intact =
            || range.start..group.known_corrupt(range.clone(), 1).first().map_or(range.end, |at| at.index);
        let prefix = intact();
        if prefix.is_empty() {
            return Ok(Some(Vec::new()));
        }
        match self.entries_for(prefix, max_size, context) {
            Err(Error::Log(e)) if is_unreadable(&e) => {
                group.scan(range.clone(), max_size.unwrap_or(u64::MAX))?;
                let prefix = intact();
                match self.collect(prefix.clone(), max_size) {
                    // `collect` reads one entry past the size limit, so it can fail on an entry
                    // that the scan did not reach. The first entry is enough for progress.
                    Err(Error::Log(e)) if is_unreadable(&e) && max_size.is_some() => {
                        self.collect(prefix.start..prefix.start + 1, max_size).map(Some)
                    }
                    found => found.map(Some),
                }
            }
            found => found,
        }
    }

    /// The configuration changes in `range`. If a corrupt entry may be a change that the stored
    /// ConfState lacks, the list ends with [`possible_change`].
    pub(super) fn possible_changes(&self, range: Range<u64>) -> Result<Vec<Entry>> {
        let mut changes = Vec::new();
        let mut next = range.start;
        while next < range.end {
            let entries = self.intact_entries(next..range.end, CHUNK)?;
            if let Some(last) = entries.last() {
                next = last.index + 1;
                changes.extend(entries.into_iter().filter(|e| e.get_entry_type() != EntryType::EntryNormal));
            } else if next <= self.configured_through() {
                changes.clear();
                next = self.configured_through() + 1;
            } else {
                changes.push(possible_change());
                break;
            }
        }
        Ok(changes)
    }

    /// The index up to which all configuration changes are included in the stored ConfState, and
    /// therefore in raft's configuration.
    pub(in crate::raft) fn configured_through(&self) -> u64 {
        let fixed = self.read().map(|contents| state_fields::fixed_of(contents.state()));
        fixed.map_or(0, |fixed| fixed.applied.index.max(fixed.conf_index))
    }
}
