//! [`SourceLog`]: another member's log or a backup, and the checks of an entry copied from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::read_order::in_read_order;
use super::remains::{Extent, Remains};
use crate::format::DATA_START;
use crate::format::record::LABELLED_HEADER;
use crate::groups::open::replay::salvage;
use crate::groups::purge::replace_corrupt_entry::Original;
use crate::groups::store::read::entry_kind;
use crate::groups::summary::builder::States;
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::position::Position;
use crate::groups::types::state::EntryKind;
use crate::groups::types::stream_tag;
use crate::io::Disk;
use crate::repair::{Diagnosis, FilePatch, Request};
use crate::wal::segment::{BlockTimes, SegmentReader};
use crate::{Error as LogError, LogView, Lsn, Options, Record};

/// The number of entries before and after an entry to be copied that must be equal in the corrupt
/// log and the source log, if readable.
const NEIGHBORS: u64 = 8;

/// The number of entries that are compared to tell whether two groups have the same history.
const COMPARED: usize = 16;

pub(crate) const NO_SOURCE: &str = "no other log was given";
const NO_SUCH_GROUP: &str = "the other log does not have the group";
pub(crate) const OTHER_CLUSTER: &str =
    "the other log has different entries around it, so it is not of the same cluster";

/// The reason why a part of a source is not used.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum SourceLimit {
    /// It has different entries in this group, so it may be of another cluster. It replaces only
    /// corrupt entries, in groups that have the same data in both logs.
    Contradicts(u64),
    /// It uses these ids for groups with other members and other entries.
    OtherGroups(Vec<u64>),
    /// Its records at this LSN are unknown. Later ones only replace corrupt entries.
    GapAt(Lsn),
}

/// How the groups of a source relate to those of the log under repair.
#[derive(Debug, Default)]
pub(super) struct Kinship {
    /// The groups that have the same data in both logs.
    pub(super) shared: BTreeSet<u64>,
    /// As [`SourceLimit::OtherGroups`].
    pub(super) unrelated: BTreeSet<u64>,
    /// As [`SourceLimit::Contradicts`].
    pub(super) contradiction: Option<u64>,
}

/// A corrupt source as it was before its first gap, which is like a member that lags.
#[derive(Debug)]
struct IntactPast {
    groups: BTreeMap<u64, GroupContents>,
    gap: Option<Lsn>,
}

impl IntactPast {
    /// Also returns a view in which the source's correctable bytes are corrected.
    fn read(disk: &Arc<dyn Disk>, options: &Options) -> Result<(LogView, IntactPast)> {
        let diagnosis = Diagnosis::of(disk, Request { options: options.clone(), ..Request::default() })?;
        let chain = diagnosis.chain()?;
        let view = diagnosis.view_of(&chain);
        let remains = Remains::of(&view, &chain, Extent::UpToFirstGap)?;
        let mut groups = BTreeMap::new();
        for (id, group) in remains.groups {
            // Without its tag, a stream would pass for any other.
            if !group.doubts.fields.contains(&stream_tag::FIELD) {
                groups.insert(id, group.contents);
            }
        }
        Ok((view, IntactPast { groups, gap: remains.gaps.first().map(|gap| gap.start) }))
    }
}

/// The log that the copies come from.
#[derive(Debug)]
pub(crate) struct SourceLog {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) view: LogView,
    /// As far as the readable records describe them.
    groups: BTreeMap<u64, GroupContents>,
    /// Set if the source is too corrupt to be opened.
    past: Option<IntactPast>,
    kinship: Kinship,
}

impl SourceLog {
    /// Reads a log that may be in use, or corrupt elsewhere.
    pub(super) fn open(disk: &Arc<dyn Disk>, options: &Options) -> Result<SourceLog> {
        let mut view = LogView::open_damaged_on(disk)?.with_codecs_of(options);
        view.check_keys()?;
        let mut past = None;
        if view.damage().is_some() {
            past = Some(match IntactPast::read(disk, options) {
                Ok((corrected, past)) => {
                    view = corrected;
                    past
                }
                Err(
                    Error::Log(LogError::Corruption(_) | LogError::Repair { .. }) | Error::Content { .. },
                ) => IntactPast { groups: BTreeMap::new(), gap: Some(Lsn::ZERO) },
                Err(e) => return Err(e),
            });
        }
        let groups = salvage(view.segments(), States::Decoded)?.groups.into_iter().collect();
        Ok(SourceLog { disk: Arc::clone(disk), view, groups, past, kinship: Kinship::default() })
    }

    pub(super) fn set_kinship(&mut self, kinship: Kinship) {
        self.kinship = kinship;
    }

    /// Whether any group has the same data in both logs.
    pub(crate) fn is_of_same_cluster(&self) -> bool {
        !self.kinship.shared.is_empty()
    }

    /// Whether any group that both logs have differs in them.
    pub(crate) fn contradicts(&self) -> bool {
        self.kinship.contradiction.is_some()
    }

    pub(super) fn limits(&self) -> Vec<SourceLimit> {
        let mut limits = Vec::new();
        if let Some(group) = self.kinship.contradiction {
            limits.push(SourceLimit::Contradicts(group));
        }
        if !self.kinship.unrelated.is_empty() {
            limits.push(SourceLimit::OtherGroups(self.kinship.unrelated.iter().copied().collect()));
        }
        if let Some(IntactPast { gap: Some(lsn), .. }) = self.past {
            limits.push(SourceLimit::GapAt(lsn));
        }
        limits
    }

    /// The group, or why none of its entries can be used.
    pub(crate) fn group(&self, id: u64) -> Result<StoredGroup<'_>, &'static str> {
        let contents = self.groups.get(&id).ok_or(NO_SUCH_GROUP)?;
        if self.kinship.unrelated.contains(&id) {
            return Err("the other log has another group with this id");
        }
        if self.contradicts() && !self.kinship.shared.contains(&id) {
            return Err(OTHER_CLUSTER);
        }
        Ok(StoredGroup { id, view: &self.view, contents })
    }

    /// The group, if no record of it can be missing. Only then do its entries prove anything about
    /// each other.
    pub(crate) fn whole_group(&self, id: u64) -> Result<StoredGroup<'_>, &'static str> {
        const INCOMPLETE: &str = "the other log is corrupt too, and lacks records of the group";
        let mut group = self.group(id)?;
        if self.contradicts() {
            return Err(OTHER_CLUSTER);
        }
        if let Some(past) = &self.past {
            group.contents = past.groups.get(&id).ok_or(INCOMPLETE)?;
        }
        group.contents.verify_complete(id).or(Err(INCOMPLETE))?;
        Ok(group)
    }

    pub(super) fn whole_groups(&self) -> impl Iterator<Item = StoredGroup<'_>> {
        self.groups.keys().filter_map(|id| self.whole_group(*id).ok())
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

/// The result of [`StoredGroup::entry`].
#[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
pub(crate) struct StoredEntry {
    pub(crate) term: u64,
    pub(crate) kind: EntryKind,
    pub(crate) record: Record,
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

    /// The indexes of all entries of these groups of one log, in the cheapest order to read.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn entries_of(groups: &[Self]) -> impl Iterator<Item = (Self, u64)> {
        in_read_order(groups.iter().map(|&group| {
            let indexes = group.contents.first_index()..group.contents.end_index();
            indexes.map(move |index| (group.contents.lsn(index).unwrap_or(Lsn::ZERO), (group, index)))
        }))
    }

    /// Reads an entry that the group has.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn entry(self, index: u64) -> Result<StoredEntry> {
        let misplaced = || Error::internal("a group's index names another record than its entry");
        let (segment, lsn) = self.locate(index).ok_or_else(misplaced)?;
        let term = self.contents.term(index).ok_or_else(misplaced)?;
        let record = segment.read(lsn)?;
        let kind = entry_kind(record.label(), self.id, index, term).ok_or_else(misplaced)?;
        Ok(StoredEntry { term, kind, record })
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

    /// The bytes that the entry's payload had, if its header is intact and it was stored as it is.
    pub(super) fn patch_from(self, index: u64, copy: &EntryCopy) -> Option<FilePatch> {
        let (segment, lsn) = self.locate(index)?;
        let head = segment.head(lsn).ok()?;
        let payload = copy.record.payload();
        if head.codec.is_some() || payload.len() as u64 > u64::from(head.payload_len) {
            return None;
        }
        let offset = DATA_START + lsn.since(segment.first_lsn()) + LABELLED_HEADER as u64;
        Some(FilePatch { file: segment.file_name().to_owned(), offset, bytes: payload.to_vec() })
    }

    /// Checks that both groups have the same history around `index`. Equal ids, indexes and terms
    /// also occur in unrelated clusters.
    fn check_neighbors(self, theirs: StoredGroup<'_>, index: u64) -> Result<(), &'static str> {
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

/// Whether the record at `lsn` is intact, and is the entry of this group at this position. It is
/// verified by its own checksums, so a partly corrupt block loses only the entries in that part.
pub(super) fn is_readable(segment: &SegmentReader, lsn: Lsn, group: u64, at: Position) -> Result<bool> {
    match segment.read_stored(lsn) {
        Ok(record) => {
            let is_entry = entry_kind(record.label(), group, at.index, at.term).is_some();
            Ok(is_entry && record.tombstone_body().is_none())
        }
        Err(LogError::Corruption(_) | LogError::NotFound { .. }) => Ok(false),
        Err(e) => Err(e.into()),
    }
}
