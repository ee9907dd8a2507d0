//! [`Rules`]: the part of a repair that depends on the protocol which uses the groups.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::draft::{Context, Draft};
use super::source::StoredGroup;
use crate::error::Corruption;
use crate::groups::inspect::verify::problems_of_groups;
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::state::State;
use crate::io::Disk;
use crate::repair::Layer;
use crate::{LogView, Options};

/// A problem of a log's groups that the checks of its segments do not find.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub enum GroupProblem {
    /// A corrupt snapshot, or a tombstone.
    Corrupt(Box<Corruption>),
    /// The reason why a group is incomplete or inconsistent.
    Refused(String),
}

impl GroupProblem {
    /// `None` if the problem is not one of the stored data, such as a missing key.
    fn of(error: &Error) -> Option<GroupProblem> {
        match error {
            Error::Log(crate::Error::Corruption(c)) => Some(GroupProblem::Corrupt(c.clone())),
            Error::Log(_) => None,
            other => Some(GroupProblem::Refused(other.to_string())),
        }
    }
}

/// The rules of a protocol.
pub(crate) trait Protocol: fmt::Debug + Send {
    /// Whether the groups are voting replicas, for which losing acknowledged data is unsafe.
    fn has_replicas(&self) -> bool;

    /// The first index of a settled group whose entry may have been replaced within a gap.
    fn first_uncertain(&self, _draft: &Draft) -> u64 {
        0
    }

    /// The files that the protocol keeps beside the log.
    fn layer(&self) -> Option<Layer> {
        None
    }

    /// Verifies the groups, as `verify` does after it has verified the segments.
    fn verify(&self, log: &LogView, options: &Options) -> Result<Vec<GroupProblem>>;

    /// Whether an open would accept the group.
    fn is_complete(&self, id: u64, contents: &GroupContents) -> bool {
        contents.verify_complete(id).is_ok()
    }

    /// Whether the log in `view` may have had this group of a source.
    fn may_have_had(&self, view: &LogView, theirs: StoredGroup<'_>) -> bool;

    /// Whether the two groups have committed different entries. `settled` is our state before the
    /// first gap.
    fn has_other_commits(&self, _ours: StoredGroup<'_>, _settled: &State, _theirs: StoredGroup<'_>) -> bool {
        false
    }

    /// Whether the two groups are known to have different members, all of them.
    fn has_no_common_member(&self, _ours: StoredGroup<'_>, _theirs: StoredGroup<'_>) -> bool {
        false
    }

    /// Examines a group before anything is copied. Returns whether it needs an unreadable file.
    fn examine(&mut self, _draft: &mut Draft, _cx: Context<'_>) -> Result<bool> {
        Ok(false)
    }

    /// Removes the holes that the sources could not fill, with the least loss.
    fn settle(&mut self, draft: &mut Draft, cx: Context<'_>) -> Result<()>;

    /// Keeps a group that may have lost a vote or an acknowledged entry out of elections.
    fn mark_lost_data(&self, _draft: &mut Draft, _cx: Context<'_>) -> Result<()> {
        Ok(())
    }

    /// The space that [`Protocol::write_files`] needs for this group.
    fn size_of_files(&self, _group: u64) -> u64 {
        0
    }

    /// Writes the files that these drafts need, and makes their states refer to them.
    fn write_files(
        &mut self,
        _disk: &Arc<dyn Disk>,
        _options: &Options,
        _drafts: &mut [&mut Draft],
    ) -> Result<()> {
        Ok(())
    }
}

/// The rules by which a repair treats a log's groups.
#[derive(Debug)]
#[doc(hidden)]
pub struct Rules(pub(crate) Box<dyn Protocol>);

impl Rules {
    /// For streams, and for groups whose entries are of use without the others. A group with a hole
    /// keeps its longest range of entries.
    #[must_use]
    pub fn of_plain_groups() -> Rules {
        Rules(Box::new(Opaque { has_replicas: false }))
    }

    /// For replicas whose state the repair cannot adjust, such as openraft's. A group with a hole
    /// is dropped.
    #[must_use]
    pub fn of_opaque_replicas() -> Rules {
        Rules(Box::new(Opaque { has_replicas: true }))
    }
}

/// A protocol whose fields the repair does not understand.
#[derive(Debug)]
struct Opaque {
    has_replicas: bool,
}

impl Protocol for Opaque {
    fn has_replicas(&self) -> bool {
        self.has_replicas
    }

    fn verify(&self, log: &LogView, options: &Options) -> Result<Vec<GroupProblem>> {
        let problems = problems_of_groups(log, options)?;
        problems.into_iter().map(|error| GroupProblem::of(&error).ok_or(error)).collect()
    }

    /// Nothing shows which of another member's replicas this member had too.
    fn may_have_had(&self, view: &LogView, theirs: StoredGroup<'_>) -> bool {
        let is_auxiliary = theirs.contents.state().tag().is_some_and(|tag| tag.name().is_none());
        theirs.view.uuid() == view.uuid() || !(self.has_replicas || is_auxiliary)
    }

    fn settle(&mut self, draft: &mut Draft, cx: Context<'_>) -> Result<()> {
        if self.has_replicas {
            if !draft.holes().is_empty() || draft.found(cx.view).contents.record.is_none() {
                draft.drop_group();
            }
            return Ok(());
        }
        // The group needs a hole's entries no more than a source that has purged them.
        let purged = cx.sources.iter().filter_map(|source| source.whole_group(draft.id()).ok());
        let purged = purged.map(|theirs| theirs.contents.first_index()).max().unwrap_or(0);
        let holes = draft.holes();
        let skipped = holes.iter().rfind(|hole| hole.end <= purged).map_or(0, |hole| hole.end);
        let extent = draft.extent();
        let starts = std::iter::once(extent.start).chain(holes.iter().map(|hole| hole.end));
        let ends = holes.iter().map(|hole| hole.start).chain([extent.end]);
        let ranges = starts.zip(ends).map(|(start, end)| start..end).filter(|range| range.start >= skipped);
        let is_known = |range: &Range<u64>| !range.is_empty() || range.start == extent.start;
        let longest = ranges.filter(is_known).max_by_key(|range| range.end - range.start);
        let kept = longest.unwrap_or(extent.end..extent.end);
        // The group must know the term of its last purged entry. If that is lost, the first
        // readable entry takes its place.
        if kept.start > extent.start {
            match draft.known_position_from(kept.start - 1) {
                Some(to) => draft.lose_up_to(to),
                None => draft.lose_from(extent.start),
            }
        }
        draft.lose_from(kept.end);
        Ok(())
    }
}
