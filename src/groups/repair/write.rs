//! Brings a log to the state that its drafts describe: with ordinary writes and purges if it opens,
//! or by writing all live records into new segments.

use super::draft::Draft;
use super::group_steps::{GroupSteps, can_edit};
use super::read_order::in_read_order;
use super::remains::other_records;
use super::runs::{Origin, Slot};
use super::source::SourceLog;
use crate::error::RepairProblem;
use crate::groups::codec::key_record::{KeyAction, KeyKind, KeyRecord};
use crate::groups::codec::state_record::encode_root;
use crate::groups::codec::{Kind, StateKind, label};
use crate::groups::handles::log::GroupLog;
use crate::groups::store::read::entry_kind;
use crate::groups::table::keys::KeyTable;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::group_tombstone::GroupTombstone;
use crate::groups::types::key_types::KeyScope;
use crate::groups::types::position::Position;
use crate::repair::NewSegments;
use crate::wal::segment::BlockTimes;
use crate::{Batch, Error as LogError, LogView, Lsn, Options};

/// Writes all that the repaired log holds into `segments`.
pub(super) fn rewrite(steps: &GroupSteps, options: &Options, segments: &mut NewSegments) -> Result<()> {
    let view = steps.view();
    let batch = Batch::without_limits(view.keeping_encryption(options.clone()).check()?.encoder);
    let mut writer = Rewriter { view, sources: steps.sources(), segments, batch };
    let kept = steps.drafts().iter().filter(|draft| draft.outline().kept.is_some());
    for draft in kept.clone() {
        let root = draft.root();
        let created = label(Kind::State(StateKind::Created), draft.id(), root.start.as_position());
        writer.batch.push_labelled(created, &[&encode_root(root)]);
        writer.end_record()?;
        writer.keys(KeyScope::Group(draft.id()), &draft.found(view).contents.keys)?;
    }
    // The records of many groups share each block.
    let mut times = BlockTimes::default();
    for KeptEntry { draft, index, slot } in in_read_order(kept.map(|draft| kept_entries(draft, view))) {
        let at = Position { index, term: slot.term };
        match slot.origin {
            Origin::Own => writer.own_entry(draft, at, &mut times)?,
            Origin::Source(number) => writer.copied_entry(draft, at, number)?,
            Origin::Unreadable => return Err(unreadable()),
        }
    }
    writer.keys(KeyScope::Log, steps.log_key_table())?;
    for (group, tombstone) in steps.tombstones() {
        writer.key(KeyScope::Log, &GroupTombstone::key(*group), &tombstone.encode())?;
    }
    if steps.other_records() > 0 {
        writer.other_records()?;
    }
    Ok(writer.segments.write(&mut writer.batch)?)
}

struct KeptEntry<'a> {
    draft: &'a Draft,
    index: u64,
    slot: Slot,
}

/// The entries of a draft, with their LSNs. One that the log lacks follows its predecessor.
fn kept_entries<'a>(draft: &'a Draft, view: &'a LogView) -> impl Iterator<Item = (Lsn, KeptEntry<'a>)> {
    let contents = draft.found(view).contents;
    draft.runs().iter().flat_map(move |run| {
        run.indexes.clone().map(move |index| {
            (contents.lsn(index).unwrap_or(Lsn::ZERO), KeptEntry { draft, index, slot: run.slot })
        })
    })
}

fn unreadable() -> Error {
    Error::internal("an entry that the plan keeps cannot be read")
}

struct Rewriter<'a> {
    view: &'a LogView,
    sources: &'a [SourceLog],
    segments: &'a mut NewSegments,
    batch: Batch,
}

impl Rewriter<'_> {
    fn end_record(&mut self) -> Result<()> {
        Ok(self.segments.write_if_full(&mut self.batch)?)
    }

    /// Entries keep their append times, because retention drops them by age.
    fn date(&self, found: u32) -> Option<u32> {
        let fallback = self.segments.time()?;
        Some(if found == 0 { fallback } else { found })
    }

    fn own_entry(&mut self, draft: &Draft, at: Position, times: &mut BlockTimes) -> Result<()> {
        let id = draft.id();
        let (segment, lsn) = draft.found(self.view).locate(at.index).ok_or_else(unreadable)?;
        let record = segment.read_stored(lsn)?;
        let kind = entry_kind(record.label(), id, at.index, at.term).ok_or_else(unreadable)?;
        let date = self.date(segment.date_of(&record, times));
        self.batch.push_stored(label(Kind::Entry(kind), id, at), &record, date);
        self.end_record()
    }

    fn copied_entry(&mut self, draft: &Draft, at: Position, number: usize) -> Result<()> {
        let source = self.sources.get(number).ok_or_else(unreadable)?;
        let read = || source.whole_group(draft.id()).ok()?.read(at);
        let Some(copy) = draft.copy(at.index).cloned().or_else(read) else {
            // The source is in use, and has recycled the entry's segment since it was read.
            let path = source.disk.path().to_owned();
            return Err(LogError::Repair { path, problem: RepairProblem::Changed }.into());
        };
        let label = label(Kind::Entry(copy.kind), draft.id(), at);
        self.batch.push_relocated(label, copy.record.payload(), self.date(copy.date));
        self.end_record()
    }

    fn keys(&mut self, scope: KeyScope, keys: &KeyTable) -> Result<()> {
        keys.iter().try_for_each(|(key, stored)| self.key(scope, key, stored.value))
    }

    fn key(&mut self, scope: KeyScope, key: &[u8], value: &[u8]) -> Result<()> {
        let (kind, stream) = KeyKind::with_stream(KeyAction::Put, scope);
        let label = label(Kind::Key(kind), stream, Position::default());
        KeyRecord { key, value: Some(value) }.encode(|parts| self.batch.push_labelled(label, parts));
        self.end_record()
    }

    fn other_records(&mut self) -> Result<()> {
        for segment in self.view.segments() {
            for lsn in other_records(self.view, segment) {
                let record = match segment.read(lsn) {
                    Err(LogError::Corruption(_)) => continue,
                    record => record?,
                };
                match record.label() {
                    Some(label) => self.batch.push_labelled(label, &[record.payload()]),
                    None => self.batch.push(record.payload()),
                };
                self.end_record()?;
            }
        }
        Ok(())
    }
}

/// Whether [`edit`] brings the group to its planned state. Otherwise it only replaces entries.
pub(super) fn is_edited(draft: &Draft, may_lose: bool) -> bool {
    let outline = draft.outline();
    !outline.is_unchanged() && can_edit(outline) && (may_lose || !outline.needs_consent())
}

/// Makes the changes to a group that an open log allows.
pub(super) fn edit(log: &GroupLog, draft: &Draft, steps: &GroupSteps, may_lose: bool) -> Result<()> {
    let id = draft.id();
    let outline = draft.outline();
    let is_edited = is_edited(draft, may_lose);
    let mut batch = log.batch();
    batch.allow_reserve();
    if is_edited && outline.kept.is_none() {
        batch.remove_group(id)?;
        if let Some(tombstone) = steps.tombstones().get(&id) {
            batch.put_tombstone(id, *tombstone)?;
        }
        return log.submit(batch).map(drop);
    }
    let group = log.group(id).ok_or(Error::NoSuchGroup { group: id })?;
    for wanted in outline.unreadable.iter().filter(|wanted| wanted.problem.is_none()) {
        let copy = draft.copy(wanted.at.index).map(|copy| (copy.kind, copy.record.payload()));
        group.rewrite(wanted.at, copy)?;
    }
    if !is_edited {
        return Ok(());
    }
    if outline.kept.as_ref().is_some_and(|kept| kept.is_empty()) {
        batch.truncate(id, outline.found.start)?;
    }
    draft.before().map_or(Ok(()), |to| batch.purge(id, to))?;
    let found = draft.found(steps.view()).contents.state();
    for (field, at, bytes) in
        draft.state().fields().filter(|(field, at, bytes)| found.get(*field) != Some((*at, bytes)))
    {
        batch.set(id, field, at, bytes)?;
    }
    log.submit(batch).map(drop)
}

/// Purges until the segments below `end` are freed, except those that an archive lacks.
pub(super) fn purge_below(log: &GroupLog, end: Lsn) -> Result<()> {
    log.all_groups().corrupt.free_segments_below(end);
    while log.has_corrupt_segment() {
        let first = log.wal().first_lsn();
        if log.purge()?.bytes_relocated == 0 && log.wal().first_lsn() == first {
            break;
        }
    }
    Ok(())
}
