//! `StreamRewind`: a truncation, overwrite or reset of a stream's group, after which the stream
//! uses offsets again.
//!
//! The same batch changes the stream's id, so that consumers outside the log find out, and moves
//! the stored positions back, so that the others skip nothing.
//!
//! **Invariant.** No stored position is beyond the end of its stream. A batch that stores a
//! position depends on the stream's conflict set `Rest`, which a rewind changes. In the other
//! order, the rewind fails [`StreamRewind::admit`].

use std::sync::Arc;

use crate::groups::batch::WriteBatch;
use crate::groups::error::{Error, Result};
use crate::groups::state::Position;
use crate::groups::stream_owner::{Owner, POSITION, VALUE, new_state, number_in, random_id};
use crate::groups::table::GroupTable;
use crate::groups::table::shared_group::SharedGroup;
use crate::util::mutant::mutant;

/// A rewind that a batch has staged.
#[derive(Debug)]
pub(in crate::groups) struct StreamRewind {
    owner: Owner,
    /// The first offset that is used again.
    from: u64,
    /// The groups of the positions that the batch moves back, by ascending id.
    moved: Vec<u64>,
}

impl StreamRewind {
    /// Stages the consequences of discarding a stream's offsets from `from` on. `earlier` has the
    /// batch's previous rewinds. Returns `None` if one of those covers this one.
    pub(in crate::groups) fn stage(
        batch: &mut WriteBatch,
        earlier: &[StreamRewind],
        owner: Owner,
        from: u64,
    ) -> Result<Option<StreamRewind>> {
        let groups = Arc::clone(&batch.store().groups);
        match earlier.iter().rfind(|rewind| rewind.owner == owner) {
            Some(last) if last.from <= from => return Ok(None),
            Some(_) => {}
            None => {
                mutant!(change_id(batch, &groups, owner)?, RewindKeepsId => ());
                // Clock marks refer to indexes, which new entries will take.
                for marks in groups.names.get(&owner.clock_marks_key()) {
                    unless_removed(batch.remove_group(marks.id))?;
                }
            }
        }
        let mut moved: Vec<u64> = positions_beyond(&groups, owner, from).collect();
        moved.sort_unstable();
        for group in &moved {
            unless_removed(batch.set(*group, VALUE, Position { index: from, term: 0 }, &[]))?;
        }
        Ok(Some(StreamRewind { owner, from, moved }))
    }

    pub(in crate::groups) fn group(&self) -> u64 {
        self.owner.group
    }

    /// Fails if another batch has stored a position that this rewind should have moved back.
    pub(in crate::groups) fn admit(&self, groups: &GroupTable) -> Result<()> {
        let is_moved = |group: u64| self.moved.binary_search(&group).is_ok();
        if positions_beyond(groups, self.owner, self.from).all(is_moved) {
            return Ok(());
        }
        Err(Error::BatchConflict { group: self.owner.group })
    }
}

fn change_id(batch: &mut WriteBatch, groups: &GroupTable, owner: Owner) -> Result<()> {
    let key = owner.rewind_key();
    let number = Position { index: random_id(), term: 0 };
    match groups.names.get(&key).pop().map(|group| batch.set(group.id, VALUE, number, &[])) {
        None | Some(Err(Error::NoSuchGroup { .. })) => {
            batch.create_group(random_id(), None, new_state(&key, number, &[]))
        }
        Some(set) => set,
    }
}

/// The groups that store a position beyond `offset`.
fn positions_beyond(groups: &GroupTable, owner: Owner, offset: u64) -> impl Iterator<Item = u64> {
    let is_beyond = move |group: &Arc<SharedGroup>| {
        number_in(group.contents.read().state()).is_some_and(|position| position > offset)
    };
    groups.names.with_prefix(&owner.key(POSITION, "")).into_iter().filter(is_beyond).map(|group| group.id)
}

/// An auxiliary group that was removed meanwhile needs no change.
fn unless_removed(staged: Result<()>) -> Result<()> {
    match staged {
        Err(Error::NoSuchGroup { .. }) => Ok(()),
        staged => staged,
    }
}
