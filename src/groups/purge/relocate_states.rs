//! The States in a relocation batch.
//!
//! A rewritten State states a fact about its own LSN. It supersedes the earlier State and all
//! deltas to it.

use std::sync::Arc;

use crate::groups::codec::StateKind;
use crate::groups::index::location::RecordLocation;
use crate::groups::staged::push_state;
use crate::groups::summary::changes::{Change, Changes};
use crate::groups::table::shared_group::SharedGroup;
use crate::groups::types::state::Root;
use crate::{Batch, Lsn, Placement};

/// A State that has been framed for relocation.
pub(super) struct Restated<'s> {
    group: &'s SharedGroup,
    /// The LSN of the group's newest State record when the State was framed.
    from: Lsn,
    root: Arc<Root>,
    record: RecordLocation,
}

/// Frames the group's State, unless it has a newer State record. The record adds no information, so
/// it causes no conflict for other batches. It is admitted only if it still matches the group.
pub(super) fn restate<'s>(
    batch: &mut Batch,
    changes: &mut Changes,
    (group, from): &'s (Arc<SharedGroup>, Lsn),
) -> Option<Restated<'s>> {
    let contents = group.contents.read();
    if contents.gone || contents.record.map(|record| record.lsn) != Some(*from) {
        return None;
    }
    let root = Arc::new(contents.root.clone());
    drop(contents);
    let record = push_state(batch, StateKind::Restated, group.id, &root);
    changes.push(group.id, &Change::State(StateKind::Restated, record, Arc::clone(&root)));
    Some(Restated { group, from: *from, root, record })
}

impl Restated<'_> {
    pub(super) fn is_current(&self) -> bool {
        let contents = self.group.contents.read();
        let unmoved = contents.record.is_some_and(|record| record.lsn == self.from);
        !contents.gone && unmoved && contents.root == *self.root
    }

    pub(super) fn note(&self, at: &Placement) {
        self.group.contents.write().record = Some(self.record.placed(at.lsn()));
    }
}
