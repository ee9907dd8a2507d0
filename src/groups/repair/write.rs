//! Brings a log to the state that its drafts describe: with ordinary writes if it opens, or by
//! writing all live records into new segments.

use super::draft::Draft;
use super::group_steps::{GroupSteps, can_edit};
use super::remains::other_records;
use super::runs::Origin;
use crate::groups::codec::key_record::{KeyAction, KeyKind, KeyRecord};
use crate::groups::codec::state_record::encode_root;
use crate::groups::codec::{Kind, StateKind, label};
use crate::groups::error::{Error, Result};
use crate::groups::key_types::KeyScope;
use crate::groups::log::GroupLog;
use crate::groups::position::Position;
use crate::groups::read::entry_kind;
use crate::groups::table::keys::KeyTable;
use crate::repair::NewSegments;
use crate::wal::segment::BlockTimes;
use crate::{Batch, Error as LogError, LogView, Options};

/// Writes all that the repaired log holds into `segments`.
pub(super) fn rewrite(steps: &GroupSteps, options: &Options, segments: &mut NewSegments) -> Result<()> {
    let view = steps.view();
    let batch = Batch::without_limits(view.keeping_encryption(options.clone()).check()?.encoder);
    let mut writer = Rewriter { view, segments, batch };
    for draft in steps.drafts().iter().filter(|draft| draft.outline().kept.is_some()) {
        let root = draft.root();
        let created = label(Kind::State(StateKind::Created), draft.id(), root.start.as_position());
        writer.batch.push_labelled(created, &[&encode_root(root)]);
        writer.entries(draft)?;
        writer.keys(KeyScope::Group(draft.id()), &draft.found(view).contents.keys)?;
    }
    writer.keys(KeyScope::Log, steps.log_key_table())?;
    if steps.other_records() > 0 {
        writer.other_records()?;
    }
    Ok(writer.segments.write(&mut writer.batch)?)
}

struct Rewriter<'a> {
    view: &'a LogView,
    segments: &'a mut NewSegments,
    batch: Batch,
}

impl Rewriter<'_> {
    fn end_record(&mut self) -> Result<()> {
        Ok(self.segments.write_if_full(&mut self.batch)?)
    }

    /// Entries keep their append times, because retention drops them by age.
    fn entries(&mut self, draft: &Draft) -> Result<()> {
        let id = draft.id();
        let mut times = BlockTimes::default();
        let fallback = self.segments.time();
        let dated = |date: u32| fallback.map(|fallback| if date == 0 { fallback } else { date });
        let lost = || Error::internal("an entry that the plan keeps cannot be read");
        for run in draft.runs().iter() {
            for index in run.indexes.clone() {
                let at = Position { index, term: run.slot.term };
                if run.slot.origin == Origin::Own {
                    let (segment, lsn) = draft.found(self.view).locate(index).ok_or_else(lost)?;
                    let record = segment.read_stored(lsn)?;
                    let kind = entry_kind(record.label(), id, index, at.term).ok_or_else(lost)?;
                    let date = dated(segment.date_of(&record, &mut times));
                    self.batch.push_stored(label(Kind::Entry(kind), id, at), &record, date);
                } else {
                    let copy = draft.copy(index).ok_or_else(lost)?;
                    let label = label(Kind::Entry(copy.kind), id, at);
                    self.batch.push_relocated(label, copy.record.payload(), dated(copy.date));
                }
                self.end_record()?;
            }
        }
        self.end_record()
    }

    fn keys(&mut self, scope: KeyScope, keys: &KeyTable) -> Result<()> {
        let (kind, stream) = KeyKind::with_stream(KeyAction::Put, scope);
        let label = label(Kind::Key(kind), stream, Position::default());
        for (key, stored) in keys.iter() {
            KeyRecord { key, value: Some(stored.value) }
                .encode(|parts| self.batch.push_labelled(label, parts));
            self.end_record()?;
        }
        Ok(())
    }

    fn other_records(&mut self) -> Result<()> {
        for segment in self.view.segments() {
            for lsn in other_records(segment) {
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
pub(super) fn edit(log: &GroupLog, draft: &Draft, view: &LogView, may_lose: bool) -> Result<()> {
    let id = draft.id();
    let outline = draft.outline();
    let is_edited = is_edited(draft, may_lose);
    let mut batch = log.batch();
    batch.allow_reserve();
    if is_edited && outline.kept.is_none() {
        batch.remove_group(id)?;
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
    let found = draft.found(view).contents.state();
    for (field, at, bytes) in
        draft.state().fields().filter(|(field, at, bytes)| found.get(*field) != Some((*at, bytes)))
    {
        batch.set(id, field, at, bytes)?;
    }
    log.submit(batch).map(drop)
}
