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

use crate::groups::table::GroupTable;
use crate::groups::table::shared_group::SharedGroup;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::stream_owner::{Owner, POSITION, number_in};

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
    /// A rewind to the offset `from`, which moves back the positions that are now beyond it.
    pub(in crate::groups) fn new(groups: &GroupTable, owner: Owner, from: u64) -> StreamRewind {
        let mut moved: Vec<u64> = positions_beyond(groups, owner, from).collect();
        moved.sort_unstable();
        StreamRewind { owner, from, moved }
    }

    /// The offset to which the latest of `rewinds` takes the stream of `owner`.
    pub(in crate::groups) fn latest_offset(rewinds: &[StreamRewind], owner: Owner) -> Option<u64> {
        rewinds.iter().rfind(|rewind| rewind.owner == owner).map(|rewind| rewind.from)
    }

    pub(in crate::groups) fn moved(&self) -> &[u64] {
        &self.moved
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

/// The groups that store a position beyond `offset`.
fn positions_beyond(groups: &GroupTable, owner: Owner, offset: u64) -> impl Iterator<Item = u64> {
    let is_beyond = move |group: &Arc<SharedGroup>| {
        number_in(group.contents.read().state()).is_some_and(|position| position > offset)
    };
    groups.names.with_prefix(&owner.key(POSITION, "")).into_iter().filter(is_beyond).map(|group| group.id)
}
