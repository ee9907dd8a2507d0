//! [`SourceLog`]: another member's log or a backup, and the checks of an entry copied from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::groups::error::Result;
use crate::groups::position::Position;
use crate::groups::purge::replace_corrupt_entry::Original;
use crate::groups::read::entry_kind;
use crate::groups::replay::salvage;
use crate::groups::state::EntryKind;
use crate::groups::summary::builder::States;
use crate::groups::table::shared_group::GroupContents;
use crate::io::Disk;
use crate::wal::segment::BlockTimes;
use crate::{LogView, Lsn, Options, Record, SegmentReader};

/// The number of entries before and after an entry to be copied that must be equal in the corrupt
/// log and the source log, if readable.
const NEIGHBORS: u64 = 8;

/// The number of entries that are compared to tell whether two groups have the same history.
const COMPARED: usize = 16;

pub(crate) const NO_SUCH_GROUP: &str = "the other log does not have the group";
pub(crate) const OTHER_CLUSTER: &str =
    "the other log has different entries around it, so it is not of the same cluster";

/// The log that the copies come from.
#[derive(Debug)]
pub(crate) struct SourceLog {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) view: LogView,
    pub(crate) groups: BTreeMap<u64, GroupContents>,
    is_of_same_cluster: bool,
}

impl SourceLog {
    /// Reads a log that may be in use, or corrupt elsewhere.
    pub(super) fn open(disk: &Arc<dyn Disk>, options: &Options) -> Result<SourceLog> {
        let view = LogView::open_damaged_on(disk)?.with_codecs_of(options);
        view.check_keys()?;
        let groups = salvage(view.segments(), States::Decoded)?.groups.into_iter().collect();
        Ok(SourceLog { disk: Arc::clone(disk), view, groups, is_of_same_cluster: false })
    }

    /// Looks for evidence that the source is of the same cluster as the log with these groups.
    pub(super) fn compare_with<'a>(&mut self, mut ours: impl Iterator<Item = StoredGroup<'a>>) {
        self.is_of_same_cluster =
            ours.any(|ours| self.group(ours.id).is_some_and(|theirs| ours.shares_data_with(theirs)));
    }

    /// Whether any group has the same data in both logs.
    pub(crate) fn is_of_same_cluster(&self) -> bool {
        self.is_of_same_cluster
    }

    pub(crate) fn group(&self, id: u64) -> Option<StoredGroup<'_>> {
        self.groups.get(&id).map(|contents| StoredGroup { id, view: &self.view, contents })
    }

    /// The group, if no record of it can be missing. Only then do its entries prove anything about
    /// each other.
    pub(crate) fn whole_group(&self, id: u64) -> Option<StoredGroup<'_>> {
        self.group(id)
            .filter(|group| self.view.damage().is_none() && group.contents.verify_complete(id).is_ok())
    }

    pub(super) fn whole_groups(&self) -> impl Iterator<Item = StoredGroup<'_>> {
        self.groups.keys().filter_map(|id| self.whole_group(*id))
    }
}

/// An intact copy of an entry.
#[derive(Clone, Debug)]
pub(super) struct EntryCopy {
    pub(super) kind: EntryKind,
    pub(super) record: Record,
    /// When it was appended, in seconds since 1970; 0 if that is not known.
    pub(super) date: u32,
}

/// A group of a log that is not open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredGroup<'a> {
    pub(crate) id: u64,
    pub(crate) view: &'a LogView,
    pub(crate) contents: &'a GroupContents,
}

impl<'a> StoredGroup<'a> {
    pub(super) fn locate(self, index: u64) -> Option<(&'a SegmentReader, Lsn)> {
        let lsn = self.contents.lsn(index)?;
        let segments = self.view.segments();
        let after = segments.partition_point(|segment| segment.first_lsn() <= lsn);
        Some((segments.get(after.checked_sub(1)?)?, lsn))
    }

    /// An entry, if its record is intact and has this term.
    pub(super) fn read(self, at: Position) -> Option<EntryCopy> {
        let (segment, lsn) = self.locate(at.index)?;
        let stored = segment.read_stored(lsn).ok()?;
        let kind = entry_kind(stored.label(), self.id, at.index, at.term)?;
        let date = segment.date_of(&stored, &mut BlockTimes::default());
        Some(EntryCopy { kind, date, record: segment.decode(stored).ok()? })
    }

    /// The copy that `theirs` has of an entry of this group, checked against what remains of it.
    pub(super) fn copy_from(self, theirs: StoredGroup<'_>, at: Position) -> Result<EntryCopy, &'static str> {
        match theirs.contents.term(at.index) {
            _ if at.index < theirs.contents.first_index() => return Err("the other log has compacted it"),
            None => return Err("the other log ends before it"),
            Some(term) if term != at.term => return Err("the other log has another term at its index"),
            Some(_) => self.check_neighbors(theirs, at.index)?,
        }
        let copy = theirs.read(at).ok_or("the other log's copy is unreadable too")?;
        let place = self.locate(at.index).ok_or("it has no record")?;
        let original = Original::of(place, self.id, at, self.contents.tombstone(at.index));
        original.check(place, copy.kind, copy.record.payload()).map(|()| copy)
    }

    /// Checks that both groups have the same history around `index`. Equal ids, indexes and terms
    /// also occur in unrelated clusters.
    pub(crate) fn check_neighbors(self, theirs: StoredGroup<'_>, index: u64) -> Result<(), &'static str> {
        for index in index.saturating_sub(NEIGHBORS)..=index.saturating_add(NEIGHBORS) {
            if let Some((ours, theirs)) = self.both_entries(theirs, index)
                && ours.payload() != theirs.payload()
            {
                return Err(OTHER_CLUSTER);
            }
        }
        Ok(())
    }

    /// Two logs may have given one id to different streams.
    pub(super) fn is_other_stream(self, theirs: StoredGroup<'_>) -> bool {
        let tags = self.contents.state().tag().zip(theirs.contents.state().tag());
        tags.is_some_and(|(our_tag, their_tag)| our_tag.key != their_tag.key)
    }

    /// Whether the newest entries that both groups can read are equal; `None` if there are none.
    pub(crate) fn has_same_history(self, theirs: StoredGroup<'_>) -> Option<bool> {
        if self.is_other_stream(theirs) {
            return Some(false);
        }
        let mut is_same = None;
        for (ours, theirs) in self.newest_common_entries(theirs) {
            if ours.payload() != theirs.payload() {
                return Some(false);
            }
            is_same = Some(true);
        }
        is_same
    }

    /// Whether the groups have the same history, and data in it. Unrelated clusters have equal
    /// empty entries, because every leader begins its term with one.
    pub(crate) fn shares_data_with(self, theirs: StoredGroup<'_>) -> bool {
        self.has_same_history(theirs) == Some(true)
            && self.newest_common_entries(theirs).any(|(ours, _)| !ours.payload().is_empty())
    }

    /// The newest entries that both groups can read.
    fn newest_common_entries(self, theirs: StoredGroup<'_>) -> impl Iterator<Item = (Record, Record)> {
        let their = theirs.contents;
        let common: Vec<_> =
            self.contents.positions.overlaps(their.first_index(), their.end_index()).collect();
        let indexes = common.into_iter().flatten().rev();
        indexes.filter_map(move |index| self.both_entries(theirs, index)).take(COMPARED)
    }

    /// `None` unless both groups can read an entry with this index and the same term.
    fn both_entries(self, theirs: StoredGroup<'_>, index: u64) -> Option<(Record, Record)> {
        let term = self.contents.term(index)?;
        if theirs.contents.term(index) != Some(term) {
            return None;
        }
        let at = Position { index, term };
        Some((self.read(at)?.record, theirs.read(at)?.record))
    }
}
