//! Decides whether a new Raft group starts marked, because the log may have had it before a loss.
//!
//! | a new group starts marked | because | until |
//! |---|---|---|
//! | while the log has a `RestoreKey` | any group of a copy may replay a split | its groups have caught up and applied |
//! | while a marked group applies | a group that started marked may replay a split too | that piece of work is applied |
//! | once a marked group's snapshot is opened | the application may restore it before it starts the group | its driver next runs |
//!
//! The last two rules need nothing stored: a mark does not end before its group has applied what it
//! lacked. Nor can they sustain themselves, as a key for each new group would.

use std::collections::HashSet;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::groups::table::GroupTable;
use crate::groups::types::error::{ContentProblem, Error, Result};
use crate::groups::types::raft_signature::mark_of;
use crate::groups::types::restore_key::{PREFIX, VALUE};

/// Each clone of the store's own stands for a marked group that is applying.
#[derive(Clone, Debug, Default)]
pub(crate) struct MarkedApply {
    /// The marked groups whose snapshot was opened since their driver last ran.
    loading: Arc<Mutex<HashSet<u64>>>,
}

impl MarkedApply {
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(in crate::groups) fn begin_loading(&self, group: u64) {
        self.loading.lock().insert(group);
    }

    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(in crate::groups) fn end_loading(&self, group: u64) {
        self.loading.lock().remove(&group);
    }

    /// Whether a new Raft group starts marked. `self` is the store's own.
    pub(in crate::groups) fn marks_new_groups(&self, groups: &GroupTable) -> Result<bool> {
        if Arc::strong_count(&self.loading) > 1 {
            return Ok(true);
        }
        // Such a group may have been removed or unmarked without ever being started.
        let loading = Vec::from_iter(self.loading.lock().iter().copied());
        let mut loading = loading.into_iter().filter_map(|id| groups.get(id));
        if loading.any(|group| mark_of(group.contents.read().state()).is_some()) {
            return Ok(true);
        }
        let contents = groups.log_keys().contents.read();
        match contents.keys.range(Bound::Included(PREFIX), Bound::Unbounded).next() {
            Some((key, stored)) if key.starts_with(PREFIX) => {
                if stored.value == VALUE {
                    return Ok(true);
                }
                let version = stored.value.first().copied().unwrap_or_default();
                let problem = ContentProblem::UnknownVersion(version.into());
                Err(Error::Content { group: 0, index: 0, lsn: stored.record.lsn, problem })
            }
            _ => Ok(false),
        }
    }
}
