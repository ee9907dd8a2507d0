//! Decides whether a new Raft group starts marked, because the log may have had it before a loss.
//!
//! | a new group starts marked | because | until |
//! |---|---|---|
//! | while the log has a `RestoreKey` | any group of a copy may replay a split | its groups have caught up and applied |
//! | while a marked group applies | a group that started marked may replay a split too | that piece of work is applied |
//!
//! The second rule needs nothing stored: a mark does not end before its group has applied what it
//! lacked. Nor can it sustain itself, as a key for each new group would.

use std::ops::Bound;
use std::sync::Arc;

use crate::groups::table::GroupTable;
use crate::groups::types::error::{ContentProblem, Error, Result};
use crate::groups::types::restore_key::{PREFIX, VALUE};

/// Each clone of the store's own stands for a marked group that is applying.
#[derive(Clone, Debug, Default)]
pub(crate) struct MarkedApply(Arc<()>);

impl MarkedApply {
    /// Whether a new Raft group starts marked. `self` is the store's own.
    pub(in crate::groups) fn marks_new_groups(&self, groups: &GroupTable) -> Result<bool> {
        if Arc::strong_count(&self.0) > 1 {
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
