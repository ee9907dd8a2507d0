//! `GroupView`: read-only, lock-free access to the groups of a log, even while a writer runs.
//!
//! The groups of a [`LogView`] are replayed segment by segment as at open, but from the records
//! themselves, so no footer is needed or trusted. Liveness is defined as in
//! [`GroupLog::space`](crate::groups::GroupLog::space): the newest record of each entry and key,
//! and one State record per group.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use crate::error::{Corruption, Error as LogError};
use crate::groups::codec::key_record::{KeyAction, KeyKind, KeyRecord};
use crate::groups::codec::tombstone::TombstoneRecord;
use crate::groups::codec::{Kind, StateKind};
use crate::groups::open::replay::{MergeError, Part, Salvaged, log_keys_of, merge, salvage};
use crate::groups::summary::builder::States;
use crate::groups::summary::decode::Effects;
use crate::groups::summary::{Before, Effect};
use crate::groups::table::keys::KeyTable;
use crate::groups::table::shared_group::GroupContents;
use crate::groups::types::error::{ContentProblem, Error, Result};
use crate::groups::types::key_types::KeyScope;
use crate::groups::types::position::Position;
use crate::groups::types::problem::Problem as _;
use crate::groups::types::state::State;
use crate::wal::segment::{RecordHead, SegmentReader};
use crate::{Label, LogView, Lsn};

/// A snapshot of the groups of a log.
#[derive(Clone)]
pub struct GroupView {
    groups: BTreeMap<u64, Arc<GroupContents>>,
    log_keys: Arc<KeyTable>,
    /// The LSNs of the newest records of all keys.
    key_records: Arc<HashSet<Lsn>>,
    history: u64,
}

/// The groups of a log, as far as its view has the codecs and keys to read them.
#[doc(hidden)]
#[derive(Debug)]
pub struct ReadableGroups {
    /// The groups.
    pub view: GroupView,
    /// As those of [`GroupView::salvage`].
    pub problems: Vec<Error>,
    /// The codec or key that is missing. The groups then have their entries, but empty states.
    pub missing: Option<LogError>,
}

impl std::fmt::Debug for GroupView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupView").field("groups", &self.groups.keys()).finish_non_exhaustive()
    }
}

impl GroupView {
    fn new(log: &LogView, groups: BTreeMap<u64, GroupContents>, log_keys: KeyTable) -> Result<GroupView> {
        let tables = groups.values().map(|contents| &contents.keys).chain([&log_keys]);
        let key_records = tables.flat_map(KeyTable::iter).map(|(_, stored)| stored.record.lsn).collect();
        Ok(GroupView {
            key_records: Arc::new(key_records),
            groups: groups.into_iter().map(|(id, contents)| (id, Arc::new(contents))).collect(),
            log_keys: Arc::new(log_keys),
            history: log.history()?,
        })
    }

    /// The groups of this log. Reads the headers of all its records.
    ///
    /// # Errors
    /// As [`GroupOptions::open`](crate::groups::GroupOptions::open), except for the lock.
    pub fn of(log: &LogView) -> Result<GroupView> {
        let (view, incomplete) = GroupView::with_incomplete(log)?;
        incomplete.into_iter().next().map_or(Ok(view), Err)
    }

    /// Like [`GroupView::of`], for a log that may have gaps, for example after repair truncated it.
    /// Returns the complete groups, and one error per incomplete group in order of id. Open rejects
    /// a log with an incomplete group.
    ///
    /// # Errors
    /// As [`GroupView::of`], except for [`Error::Incomplete`].
    pub fn with_incomplete(log: &LogView) -> Result<(GroupView, Vec<Error>)> {
        let parts = log.segments().iter().map(Part::of_records).collect::<Result<Vec<_>>>()?;
        let mut groups = BTreeMap::new();
        let mut incomplete = Vec::new();
        for (id, contents) in merge(&parts).map_err(MergeError::into_error)? {
            match contents.verify_complete(id) {
                Ok(()) => drop(groups.insert(id, contents)),
                Err(e) => incomplete.push(e),
            }
        }
        Ok((GroupView::new(log, groups, log_keys_of(&parts)?)?, incomplete))
    }

    /// Like [`GroupView::of`], for a corrupt log ([`LogView::open_damaged`]). Skips unreadable
    /// records, and returns the groups as far as they are known with all problems, corruption
    /// first. A tombstone (the stand-in for an unreadable entry) counts as corruption. A valid
    /// footer still describes its segment. After corruption in a segment without a footer, a group
    /// may appear in an older state.
    ///
    /// # Errors
    /// As [`GroupView::of`], except for problems of the log and its groups.
    pub fn salvage(log: &LogView) -> Result<(GroupView, Vec<Error>)> {
        // A tool asks several times: for the log's kind, to verify it, and to show it.
        let cached = log.replayed().get().and_then(|replayed| replayed.downcast_ref());
        if let Some(salvaged) = cached.cloned() {
            return Ok(salvaged);
        }
        let salvaged = GroupView::salvage_with(log, States::Decoded)?;
        log.replayed().get_or_init(|| Box::new(salvaged.clone()));
        Ok(salvaged)
    }

    /// Like [`GroupView::salvage`], but falls back on the labels of the records if a codec or a key
    /// is missing.
    ///
    /// # Errors
    /// As [`GroupView::salvage`], except for a missing codec or key.
    #[doc(hidden)]
    pub fn readable(log: &LogView) -> Result<ReadableGroups> {
        let missing = match log.check_keys().map_err(Error::from).and_then(|()| GroupView::salvage(log)) {
            Ok((view, problems)) => return Ok(ReadableGroups { view, problems, missing: None }),
            Err(Error::Log(e)) if e.lacks_codec_or_key() => e,
            Err(e) => return Err(e),
        };
        let (view, mut problems) = GroupView::salvage_with(log, States::FromLabels)?;
        // A footer that cannot be decrypted may describe the records that corruption hides, so a
        // gap in a group then proves nothing.
        let is_corruption = |e: &Error| matches!(e, Error::Log(LogError::Corruption(_)));
        if problems.iter().any(|e| is_corruption(e) && !e.is_tombstone()) {
            problems.retain(is_corruption);
        }
        Ok(ReadableGroups { view, problems, missing: Some(missing) })
    }

    fn salvage_with(log: &LogView, states: States) -> Result<(GroupView, Vec<Error>)> {
        let Salvaged { groups: mut merged, mut log_keys, problems: mut wrong } =
            salvage(log.segments(), states)?;
        if states == States::FromLabels {
            // The fields and keys that came from footers may be outdated.
            for (_, contents) in &mut merged {
                contents.root.state = State::new();
                contents.keys = KeyTable::default();
            }
            log_keys = KeyTable::default();
        }
        for (id, contents) in &merged {
            wrong.extend(contents.verify_complete(*id).err());
            wrong.extend(contents.first_falling_offset().map(|index| {
                let lsn = contents.lsn(index).unwrap_or_default();
                Error::Content { group: *id, index, lsn, problem: ContentProblem::FallingOffset }
            }));
        }
        wrong.extend(
            merged
                .iter()
                .flat_map(|(id, contents)| tombstones(log, *id, contents))
                .map(|c| Error::Log(c.into())),
        );
        Ok((GroupView::new(log, merged.into_iter().collect(), log_keys)?, wrong))
    }

    /// The ids of all groups, ascending.
    #[must_use]
    pub fn groups(&self) -> Vec<u64> {
        self.groups.keys().copied().collect()
    }

    /// The indexes that have an entry in this group.
    #[must_use]
    pub fn indexes(&self, group: u64) -> Option<Range<u64>> {
        self.groups.get(&group).map(|contents| contents.first_index()..contents.end_index())
    }

    /// The last entry of this group, or the last purged one if there are no entries.
    #[must_use]
    pub fn last(&self, group: u64) -> Option<Position> {
        self.get(group).and_then(GroupContents::last)
    }

    /// The state of this group.
    #[must_use]
    pub fn state(&self, group: u64) -> Option<&State> {
        self.groups.get(&group).map(|contents| &contents.root.state)
    }

    /// The keys of this scope with their values, ascending. There are none if the group does not
    /// exist.
    pub fn keys(&self, scope: KeyScope) -> impl Iterator<Item = (&[u8], &[u8])> {
        let keys = match scope {
            KeyScope::Log => Some(&*self.log_keys),
            KeyScope::Group(group) => self.groups.get(&group).map(|contents| &contents.keys),
        };
        keys.into_iter().flat_map(KeyTable::iter).map(|(key, stored)| (key, stored.value))
    }

    /// Whether an earlier group with this id has left a tombstone that keeps it from voting.
    ///
    /// # Errors
    /// [`Error::Content`] if a newer release has written the tombstone.
    #[doc(hidden)]
    pub fn has_marked_tombstone(&self, group: u64) -> Result<bool> {
        Ok(self.log_keys.tombstone(group)?.has_lost_data)
    }

    /// `false` if the segment's footer shows that it has no record of this group.
    #[doc(hidden)]
    #[must_use]
    pub fn may_have_records(segment: &SegmentReader, group: u64) -> bool {
        may_have_effect(segment, Some(group), |_| true)
    }

    /// `false` if the segment's footer shows that it does not create this group, or any group.
    #[doc(hidden)]
    #[must_use]
    pub fn may_have_creation(segment: &SegmentReader, group: Option<u64>) -> bool {
        may_have_effect(segment, group, |effect| effect.before == Before::Gone)
    }

    /// Whether some group or key needs this record.
    #[must_use]
    pub fn is_live(&self, record: &RecordHead) -> bool {
        let group = record.label.and_then(|label| self.groups.get(&label.stream));
        group.is_some_and(|contents| contents.needs(record)) || self.key_records.contains(&record.lsn)
    }

    /// Whether this record is an entry or key that was rewritten so that its old segment can be
    /// released.
    #[must_use]
    pub fn is_relocated(record: &RecordHead) -> bool {
        let kind = record.label.and_then(Kind::of);
        matches!(kind, Some(Kind::Relocated(_) | Kind::Key(KeyKind { action: KeyAction::Relocate, .. })))
    }

    /// A human-readable description of a record with this label, such as "entry 2756, term 5".
    /// `None` if the record does not belong to the groups layer.
    #[must_use]
    pub fn describe(label: Label) -> Option<String> {
        let Label { sequence: index, extra: term, .. } = label;
        Some(match Kind::of(label)? {
            Kind::Entry(_) => format!("entry {index}, term {term}"),
            Kind::Relocated(_) => format!("entry {index}, term {term}, written again"),
            Kind::Field(field) => format!("field {} at {index}, term {term}", field.number()),
            Kind::Purged => format!("entries purged up to {index}"),
            Kind::Truncated => format!("entries removed from {index} on"),
            Kind::State(StateKind::Created) => format!("created, with entries from {index} on"),
            Kind::State(StateKind::Reset) => format!("begun anew, with entries from {index} on"),
            Kind::State(StateKind::Restated) => format!("its state, with entries from {index} on"),
            Kind::Removed => "removed".to_owned(),
            Kind::Key(kind) => format!("{} a key", verb_of(kind.action)),
        })
    }

    /// The owner of the key that a record with this label writes; `None` for any other record.
    #[doc(hidden)]
    #[must_use]
    pub fn key_scope(label: Label) -> Option<KeyScope> {
        let Kind::Key(kind) = Kind::of(label)? else { return None };
        Some(kind.scope(label.stream))
    }

    /// A description of a key record that names the key, and the value. `None` for any other
    /// record.
    #[doc(hidden)]
    #[must_use]
    pub fn describe_key(label: Label, payload: &[u8]) -> Option<(String, &[u8])> {
        let Kind::Key(KeyKind { action, .. }) = Kind::of(label)? else { return None };
        let KeyRecord { key, value } = KeyRecord::decode(action, payload).ok()?;
        Some((format!("{} key \"{}\"", verb_of(action), key.escape_ascii()), value.unwrap_or_default()))
    }

    // For protocol layers, which check their own rules on the groups.

    pub(crate) fn contents(&self) -> impl Iterator<Item = (u64, &GroupContents)> {
        self.groups.iter().map(|(id, contents)| (*id, &**contents))
    }

    pub(crate) fn history(&self) -> u64 {
        self.history
    }

    pub(crate) fn get(&self, group: u64) -> Option<&GroupContents> {
        self.groups.get(&group).map(Arc::as_ref)
    }

    pub(crate) fn remove(&mut self, group: u64) {
        self.groups.remove(&group);
    }
}

/// Whether the segment has such an effect on this group, or on any, or has no footer that tells.
fn may_have_effect(segment: &SegmentReader, group: Option<u64>, is_wanted: impl Fn(&Effect) -> bool) -> bool {
    let Some(summary) = segment.summary_head() else { return true };
    let Ok((_, mut effects)) = Effects::of(segment.id(), &summary) else { return true };
    let ids = group.map_or(0..=u64::MAX, |group| group..=group);
    if effects.pass_while(|id| id < *ids.start()).is_err() {
        return true;
    }
    for effect in effects {
        match effect {
            Ok((id, _)) if !ids.contains(&id) => break,
            Ok((_, effect)) if !is_wanted(&effect) => {}
            Ok(_) | Err(_) => return true,
        }
    }
    false
}

fn verb_of(action: KeyAction) -> &'static str {
    match action {
        KeyAction::Put => "put",
        KeyAction::Delete => "deleted",
        KeyAction::Relocate => "relocated",
    }
}

/// The errors that reading a group's tombstones returns.
pub(in crate::groups) fn tombstones<'a>(
    log: &'a LogView,
    group: u64,
    contents: &'a GroupContents,
) -> impl Iterator<Item = Corruption> + 'a {
    contents.live_tombstones().filter_map(move |TombstoneRecord { index, lsn, .. }| {
        let segment = log.segments().iter().rfind(|segment| segment.first_lsn() <= lsn)?;
        Some(segment.tombstone_error(lsn, Label { stream: group, sequence: index, ..Label::default() }))
    })
}
