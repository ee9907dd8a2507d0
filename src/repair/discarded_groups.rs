//! Finds the ids of the groups that a repair discards, from the labels of their records, which are
//! readable without the log's codec and keys.
//!
//! An application may create such a group again, often just because a peer has written to it, and
//! that replica must not vote as if it had promised nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::later_writes::view_of;
use crate::error::Result;
use crate::inspect::view::LogView;
use crate::io::Disk;
use crate::lsn::Label;

/// The lowest label kind of the groups layer.
const FIRST_KIND_OF_GROUPS: u8 = 0x80;

/// The label kind of the record that removes a group.
const REMOVED: u8 = 0xe3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Found {
    Exists,
    Removed,
}

/// The groups that have a readable record in `disk`, and of which `remaining` has neither the state
/// nor the tombstone.
pub(super) fn discarded_groups(disk: &Arc<dyn Disk>, remaining: Option<&LogView>) -> Result<BTreeSet<u64>> {
    let mut groups = view_of(disk)?.as_ref().map(groups_of).unwrap_or_default();
    if let Some(remaining) = remaining
        && !groups.is_empty()
    {
        let kept = groups_of(remaining);
        groups.retain(|group, found| match kept.get(group) {
            None => true,
            Some(Found::Removed) => *found == Found::Exists,
            Some(Found::Exists) => false,
        });
    }
    Ok(groups.into_keys().collect())
}

fn groups_of(log: &LogView) -> BTreeMap<u64, Found> {
    let heads = log.segments().iter().flat_map(|segment| segment.salvage().flatten());
    let mut groups = BTreeMap::new();
    for label in heads.filter_map(|head| head.label) {
        if label.kind == REMOVED {
            groups.insert(label.stream, Found::Removed);
        } else if (FIRST_KIND_OF_GROUPS..Label::FIRST_KEY_KIND).contains(&label.kind) {
            groups.insert(label.stream, Found::Exists);
        }
    }
    groups
}
