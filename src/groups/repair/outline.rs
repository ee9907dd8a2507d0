//! A plan's description of one group, for the operator.

use std::ops::Range;

use crate::error::CorruptionReason;
use crate::groups::types::position::Position;

/// An unreadable entry or snapshot, and whether the repair's source log (another member's, or a
/// backup) has a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wanted {
    /// The group.
    pub group: u64,
    /// The index and term.
    pub at: Position,
    /// Why it cannot be copied; `None` if it can.
    pub problem: Option<&'static str>,
}

/// Consecutive entries of one term that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostEntries {
    /// The first index.
    pub first: u64,
    /// The last index.
    pub last: u64,
    /// The term of these entries.
    pub term: u64,
}

/// Everything that a repair changes in one group, or cannot vouch for.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct GroupOutline {
    /// The group.
    pub group: u64,
    /// Its name, if it is a stream.
    pub name: Option<String>,
    /// The indexes of its entries, as far as the readable records show them.
    pub found: Range<u64>,
    /// The indexes of its entries after the repair; `None` if the group is dropped.
    pub kept: Option<Range<u64>>,
    /// The entries whose record is corrupt, each with the reason if no source can supply it.
    pub unreadable: Vec<Wanted>,
    /// The other entries that are copied from a source, because their records are missing.
    pub copied: Vec<Range<u64>>,
    /// Why no source can supply its missing entries.
    pub missing_problem: Option<&'static str>,
    /// The entries that are compacted, because a snapshot or the state machine contains them.
    pub covered: Vec<Range<u64>>,
    /// The entries that are lost.
    pub lost: Vec<Range<u64>>,
    /// Whether only a source has the group.
    pub is_from_source: bool,
    /// Whether its state, such as a vote, may be outdated or incomplete.
    pub has_outdated_state: bool,
    /// Whether it may have had entries after the last one.
    pub may_lack_entries: bool,
    /// The entries that an unreadable record may have replaced or removed.
    pub outdated_entries: Option<Range<u64>>,
    /// The keys that are lost, outdated or missing.
    pub keys: KeyOutline,
    /// The parts that only a Raft group has.
    pub replica: Option<ReplicaOutline>,
    /// Set if the group stores data about a stream.
    pub auxiliary: Option<AuxiliaryOutline>,
}

/// A group that stores a consumer's position, or other data about a stream.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct AuxiliaryOutline {
    /// The stream's name.
    pub stream: String,
    /// The consumer's name, if the group stores a position.
    pub consumer: Option<String>,
    /// The offsets over which the position moves back.
    pub moved_back: Option<Range<u64>>,
}

/// The keys of one scope that may be lost or outdated after a repair.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct KeyOutline {
    /// The keys that are dropped with their group.
    pub lost: Vec<Vec<u8>>,
    /// The keys that an unreadable record may have changed or deleted.
    pub outdated: Vec<Vec<u8>>,
    /// Whether a key may be missing, because its only record is unreadable.
    pub may_be_missing: bool,
}

/// The state of a Raft group before the repair, and what happens to its snapshot.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct ReplicaOutline {
    /// The commit index.
    pub commit: u64,
    /// The term.
    pub term: u64,
    /// The vote.
    pub vote: u64,
    /// The snapshot that it refers to.
    pub snapshot: Option<Position>,
    /// Why that snapshot cannot be read.
    pub snapshot_problem: Option<CorruptionReason>,
    /// Why no source can replace it.
    pub refusal: Option<&'static str>,
    /// The snapshot that it refers to after the repair, if that is another one.
    pub new_snapshot: Option<NewSnapshot>,
    /// Whether no record and no source says who its members are.
    pub lacks_members: bool,
}

/// The snapshot that takes the place of a group's present one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum NewSnapshot {
    /// None is needed, because the log begins with the group's first entry.
    NotNeeded,
    /// A file of the log itself, whose record is unreadable.
    Own(Position),
    /// A source's.
    Copied {
        /// The last entry that it covers.
        at: Position,
        /// Whether an entry that both logs have shows that they are of the same cluster.
        is_confirmed: bool,
    },
}

impl GroupOutline {
    pub(super) fn new_snapshot(&self) -> Option<NewSnapshot> {
        self.replica.as_ref()?.new_snapshot
    }

    /// The entries whose record is corrupt, ascending.
    #[must_use]
    pub fn unreadable_runs(&self) -> Vec<LostEntries> {
        let mut runs: Vec<LostEntries> = Vec::new();
        for Wanted { at: Position { index, term }, .. } in &self.unreadable {
            match runs.last_mut() {
                Some(run) if run.last + 1 == *index && run.term == *term => run.last = *index,
                _ => runs.push(LostEntries { first: *index, last: *index, term: *term }),
            }
        }
        runs
    }

    /// Whether the group loses an entry or its state, or may have lost one.
    #[must_use]
    pub fn loses_acknowledged(&self) -> bool {
        let is_in_doubt = self.has_outdated_state || self.may_lack_entries || self.outdated_entries.is_some();
        self.kept.is_none() || !self.lost.is_empty() || is_in_doubt
    }

    /// Whether the group loses anything, or may have.
    #[must_use]
    pub(crate) fn has_loss(&self) -> bool {
        self.loses_acknowledged() || self.keys.may_be_missing
    }

    /// Whether the group takes a snapshot of a source that may be of another cluster.
    #[must_use]
    pub fn has_unconfirmed_snapshot(&self) -> bool {
        matches!(self.new_snapshot(), Some(NewSnapshot::Copied { is_confirmed: false, .. }))
    }

    /// Whether the operator must accept the group's changes as a loss.
    #[must_use]
    pub(crate) fn needs_consent(&self) -> bool {
        self.has_loss() || self.has_unconfirmed_snapshot()
    }

    /// Whether the repair leaves the group as it is.
    #[must_use]
    pub fn is_unchanged(&self) -> bool {
        let has_new_snapshot = self.new_snapshot().is_some();
        let has_changes = !(self.unreadable.is_empty() && self.copied.is_empty() && self.covered.is_empty());
        !(self.has_loss() || has_new_snapshot || has_changes)
    }
}

/// Adds `index` to ascending ranges.
pub(super) fn extend_ranges(ranges: &mut Vec<Range<u64>>, index: u64) {
    match ranges.last_mut() {
        Some(last) if last.end == index => last.end += 1,
        _ => ranges.push(index..index + 1),
    }
}
