//! Which batches ask for the reserve on a full disk, and for what purpose.

use super::rule::Purpose;
use crate::groups::codec::StateKind;
use crate::groups::codec::key_record::{KeyAction, KeyKind};
use crate::groups::staged::{InBatch, Staged};
use crate::groups::summary::changes::Change;
use crate::groups::summary::keys::KeyChange;
use crate::groups::types::group_tombstone::GroupTombstone;

/// The largest field value or key record, in bytes, that a batch may write and still use the
/// reserve (the disk space that the log sets aside so that it can free segments on a full disk).
pub(in crate::groups) const SMALL: usize = 1 << 10;

/// Why a batch asks for the reserve on a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveUse {
    Never,
    /// Only if the batch drops entries, keys or groups.
    IfFreeing,
    /// The same, or if it only stores small values that let the application drop data.
    Bookkeeping(Purpose),
    /// The batch appends a snapshot, which lets the application drop data.
    Snapshot(Purpose),
    /// The batch is a part of one that the rule has admitted.
    Admitted,
}

impl ReserveUse {
    /// The purpose with which the rule must judge the batch; `None` if it need not.
    pub(in crate::groups) fn purpose(self, staged: &Staged) -> Option<Purpose> {
        match self {
            ReserveUse::Snapshot(purpose) => Some(purpose),
            ReserveUse::Bookkeeping(Purpose::Final) if is_bookkeeping(staged) => Some(Purpose::Final),
            ReserveUse::IfFreeing | ReserveUse::Bookkeeping(_) if frees_space(staged) => {
                Some(purpose_of_drop(staged))
            }
            ReserveUse::Bookkeeping(purpose) if is_bookkeeping(staged) => Some(purpose),
            _ => None,
        }
    }
}

/// A batch that removes a group, or drops its last entry, cannot be repeated for that group.
pub(in crate::groups) fn purpose_of_drop(staged: &Staged) -> Purpose {
    let mut changed = staged.groups().iter().filter(|in_batch| in_batch.is_changed());
    if changed.any(|in_batch| in_batch.draft.is_removed() || is_emptied(in_batch)) {
        Purpose::Final
    } else {
        Purpose::Drops
    }
}

/// Whether the group has entries, and none after the batch.
pub(super) fn is_emptied(in_batch: &InBatch) -> bool {
    let draft = &in_batch.draft;
    let ends = draft.ends();
    (draft.is_removed() || ends.last == ends.purged) && draft.group.contents.read().has_entries()
}

/// Whether the batch is small, apart from the groups that it creates for consumer positions.
fn is_bookkeeping(staged: &Staged) -> bool {
    // One key may hold a group's members or position. More are the application's data, which a
    // driver writes in the same batch as a commit index.
    let mut keys = staged
        .changes
        .iter()
        .filter(|(_, change)| matches!(change, Change::Key(..)) && !is_tombstone(change));
    if keys.nth(1).is_some() {
        return false;
    }
    staged.changes.iter().all(|(_, change)| match change {
        Change::State(StateKind::Created, record, _) => record.bytes as usize <= SMALL,
        _ => is_small_change(&change),
    })
}

/// Whether the batch is small and frees space.
pub(in crate::groups) fn frees_space(staged: &Staged) -> bool {
    if !is_small(staged) {
        return false;
    }
    let mut compactions = 0usize;
    let mut puts = 0;
    let mut deletes = 0usize;
    for (_, change) in staged.changes.iter() {
        match change {
            _ if is_compaction(&change) => compactions += 1,
            Change::Key(KeyKind { action: KeyAction::Delete, .. }, ..) => deletes += 1,
            Change::Key(..) if !is_tombstone(&change) => puts += 1,
            _ => {}
        }
    }
    // An application may record each compaction in a key. Any further key is new data.
    compactions + deletes > 0 && puts <= compactions
}

/// A tombstone replaces its group's state, which is larger, so it is no new data.
fn is_tombstone(change: &Change<'_>) -> bool {
    match change.key_change() {
        Some(KeyChange::Put { key, .. } | KeyChange::Delete { key }) => {
            GroupTombstone::group_of(key).is_some()
        }
        None => false,
    }
}

pub(super) fn is_compaction(change: &Change<'_>) -> bool {
    matches!(change, Change::Purge(_) | Change::Remove)
}

fn is_small(staged: &Staged) -> bool {
    staged.changes.iter().all(|(_, change)| is_small_change(&change))
}

fn is_small_change(change: &Change<'_>) -> bool {
    match change {
        Change::Purge(_) | Change::Remove | Change::Truncate(_) | Change::State(StateKind::Reset, ..) => true,
        Change::Key(KeyKind { action: KeyAction::Delete, .. }, ..) => true,
        Change::Set(.., bytes) | Change::Key(.., bytes) => bytes.len() <= SMALL,
        Change::Append { .. } | Change::Relocate(..) | Change::State(..) => false,
    }
}
