//! Reconstructs the Raft groups of a legacy log by replaying its records.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use raft::eraftpb::{ConfState, Entry};
use seawall::io::Disk;
use seawall::raft::RaftOptions;
use seawall::{Label, LogView, Lsn, Record, SubmitOptions, Ticket};

use super::legacy_raft_records::{Change, SavedSnapshot, State, change, entry, has_payload};
use super::legacy_snapshot::LegacySnapshot;
use crate::failure::Failure;
use crate::new_log::storage_order::{Extent, in_storage_order};
use crate::new_log::write_and_verify_groups::{
    GroupSource, NewGroup, PIECE, Run, for_each_chunk, in_group, options,
};
use crate::style;

/// The groups of an old log.
pub(super) struct Groups<'a> {
    log: &'a LogView,
    disk: &'a Arc<dyn Disk>,
    groups: BTreeMap<u64, Group>,
    /// The records that belong to no group, in their order.
    others: Vec<Lsn>,
}

#[derive(Default)]
struct Group {
    /// `None` until a full State record is found. The group's records before that State record
    /// depend on a State record in a segment that was already freed.
    state: Option<State>,
    /// The LSN of each entry, by index.
    entries: BTreeMap<u64, Lsn>,
}

/// The planned contents of the new log.
pub(super) struct Plan {
    pub(super) groups: Vec<NewGroup>,
    /// Length of the largest record.
    largest: usize,
}

impl Plan {
    /// Options for this node's log that allow its largest record.
    pub(super) fn options(&self, node: Option<u64>) -> RaftOptions {
        options(node, self.largest)
    }
}

impl<'a> Groups<'a> {
    /// Replays the log. `None` if it holds plain records instead of Raft groups, whatever their
    /// labels.
    ///
    /// A Raft log is recognized by a State record, whose layout is distinctive, or by a removal
    /// record; every group has one of them.
    pub(super) fn of(log: &'a LogView, disk: &'a Arc<dyn Disk>) -> Result<Option<Groups<'a>>, Failure> {
        let mut found = Groups { log, disk, groups: BTreeMap::new(), others: Vec::new() };
        let mut has_state = false;
        let mut has_removal = false;
        let mut unknown = None;
        for segment in log.segments() {
            for head in segment.heads() {
                let head = head?;
                let Some(label) = head.label else {
                    found.others.push(head.lsn);
                    continue;
                };
                let record = if has_payload(label.kind) { Some(segment.read(head.lsn)?) } else { None };
                let Some(change) = change(label, record.as_ref().map_or(&[], Record::payload)) else {
                    unknown.get_or_insert_with(|| invalid_group_record(label, head.lsn));
                    continue;
                };
                has_state |= matches!(change, Change::State(_) | Change::Reset(_));
                has_removal |= change == Change::Removed;
                found.apply(label, head.lsn, change);
            }
        }
        match unknown {
            Some(unknown) if has_state => Err(unknown),
            None if has_state || has_removal => Ok(Some(found)),
            _ => Ok(None),
        }
    }

    fn apply(&mut self, label: Label, lsn: Lsn, change: Change) {
        if change == Change::Removed {
            self.groups.remove(&label.stream);
            return;
        }
        let group = self.groups.entry(label.stream).or_default();
        let mut nothing = State::default();
        let state = group.state.as_mut().unwrap_or(&mut nothing);
        match change {
            Change::Entry => {
                while group.entries.last_key_value().is_some_and(|(index, _)| *index >= label.sequence) {
                    group.entries.pop_last();
                }
                group.entries.insert(label.sequence, lsn);
            }
            Change::Relocated => drop(group.entries.insert(label.sequence, lsn)),
            Change::Hard(hard) => state.hard = hard,
            Change::Applied(at) => state.applied = at,
            Change::Compacted(to) => state.compacted = to,
            Change::Members(index, members) => (state.members_index, state.members) = (index, members),
            Change::Snapshot(saved) => state.snapshot = Some(saved),
            Change::State(all) => group.state = Some(all),
            Change::Reset(all) => {
                group.entries.clear();
                group.state = Some(all);
            }
            Change::Removed => {}
        }
        let compacted = group.state.as_ref().map_or(0, |state| state.compacted.index);
        while group.entries.first_key_value().is_some_and(|(index, _)| *index <= compacted) {
            group.entries.pop_first();
        }
    }

    /// Plans the new log. Reads all data, so that any corruption is found now.
    pub(super) fn plan(&self) -> Result<Plan, Failure> {
        let bar = style::bar(self.groups.len() as u64, "groups read");
        let mut plan = Plan { groups: Vec::with_capacity(self.groups.len()), largest: 0 };
        for (id, group) in &self.groups {
            let group = group.plan(*id)?;
            if group.snapshot.is_some() {
                let (_, mut data) = self.snapshot_of(*id)?;
                io::copy(&mut data, &mut io::sink())
                    .map_err(|e| Failure::Damaged(format!("group {id}: {e}")))?;
            }
            plan.groups.push(group);
            bar.inc(1);
        }
        for lsn in &self.others {
            plan.largest = plan.largest.max(self.record(*lsn)?.payload().len());
        }
        bar.finish_and_clear();
        for_each_chunk(self, &plan.groups, "entries read", |_, chunk| {
            let sizes = chunk.iter().map(|entry| entry.data.len() + entry.context.len());
            plan.largest = sizes.fold(plan.largest, usize::max);
            Ok(())
        })?;
        Ok(plan)
    }

    /// Writes the records that belong to no group.
    pub(super) fn write_others(&self, at: &Path, options: &RaftOptions) -> Result<(), Failure> {
        if self.others.is_empty() {
            return Ok(());
        }
        let log = options.clone().first_start(true).open(at)?;
        let mut last: Option<Ticket> = None;
        for lsn in &self.others {
            let mut batch = log.wal().batch();
            batch.push(self.record(*lsn)?.payload());
            let admit = || Ok::<_, seawall::Error>(());
            last = Some(log.wal().submit_with(batch, SubmitOptions::new(), admit, |_| {})?);
        }
        if let Some(last) = last {
            last.wait()?;
        }
        Ok(log.close()?)
    }

    /// Reads the records that belong to no group back from the new log, and compares them with the
    /// source.
    pub(super) fn compare_others(&self, at: &Path) -> Result<(), Failure> {
        if self.others.is_empty() {
            return Ok(());
        }
        let new = crate::open_log_view::decoding(LogView::open(at)?);
        let mut old = self.others.iter();
        for segment in new.segments() {
            for head in segment.heads() {
                let head = head?;
                if head.label.is_some() {
                    continue;
                }
                let same = match old.next() {
                    Some(lsn) => self.record(*lsn)?.payload() == segment.read(head.lsn)?.payload(),
                    None => false,
                };
                if !same {
                    return Err(others_differ());
                }
            }
        }
        if old.next().is_none() { Ok(()) } else { Err(others_differ()) }
    }

    fn record(&self, lsn: Lsn) -> Result<Record, Failure> {
        let segments = self.log.segments();
        let after = segments.partition_point(|segment| segment.first_lsn() <= lsn);
        let segment = after.checked_sub(1).and_then(|at| segments.get(at));
        Ok(segment.ok_or(seawall::Error::NotFound { lsn, next: self.log.end_lsn() })?.read(lsn)?)
    }

    fn entry(&self, lsn: Lsn) -> Result<Entry, Failure> {
        let record = self.record(lsn)?;
        let label = record.label().unwrap_or_default();
        entry(label, record.payload()).ok_or_else(|| invalid_group_record(label, lsn))
    }
}

fn invalid_group_record(label: Label, lsn: Lsn) -> Failure {
    let Label { kind, stream, sequence, .. } = label;
    Failure::Damaged(format!(
        "the log has Raft groups, but the record at LSN {lsn} is not one of theirs (kind {kind:#x}, stream {stream}, sequence {sequence})"
    ))
}

fn others_differ() -> Failure {
    Failure::Undone("the records of no group, read back, differ from the source; nothing was kept".to_owned())
}

impl Group {
    fn plan(&self, id: u64) -> Result<NewGroup, Failure> {
        let wrong = |what: &str| Failure::Damaged(format!("group {id} is incomplete: {what} is missing"));
        let state = self.state.clone().ok_or_else(|| wrong("its state"))?;
        let begins = state.compacted;
        let last = self.entries.last_key_value().map_or(begins.index, |(index, _)| *index);
        if (last - begins.index) != self.entries.len() as u64 {
            return Err(wrong("an entry"));
        }
        Ok(NewGroup {
            id,
            begins,
            last,
            hard: state.hard,
            members: state.members,
            // Compacted entries were applied, including their configuration changes.
            members_index: state.members_index.max(begins.index),
            applied: state.applied,
            snapshot: state.snapshot.map(|saved| saved.at),
        })
    }
}

impl GroupSource for Groups<'_> {
    fn in_read_order(&self, runs: Vec<Run>) -> impl Iterator<Item = Run> {
        in_storage_order(runs, |group, index| {
            Some(Extent { place: *self.groups.get(&group)?.entries.get(&index)?, last: index })
        })
    }

    fn entries_of(
        &self,
        group: u64,
        indexes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Result<Vec<Entry>, Failure>> {
        let places =
            self.groups.get(&group).into_iter().flat_map(move |group| group.entries.range(indexes.clone()));
        let mut places = places.map(|(_, lsn)| *lsn);
        std::iter::from_fn(move || {
            let mut some = Vec::new();
            let mut bytes = 0;
            while bytes < PIECE
                && let Some(lsn) = places.next()
            {
                match self.entry(lsn) {
                    Ok(entry) => {
                        bytes += entry.data.len() + entry.context.len() + 64;
                        some.push(entry);
                    }
                    Err(e) => return Some(Err(in_group(group, e))),
                }
            }
            (!some.is_empty()).then_some(Ok(some))
        })
    }

    fn snapshot_of(&self, group: u64) -> Result<(ConfState, Box<dyn Read + '_>), Failure> {
        let state = self.groups.get(&group).and_then(|group| group.state.as_ref());
        let saved: SavedSnapshot = state.and_then(|state| state.snapshot).unwrap_or_default();
        let snapshot =
            LegacySnapshot::open(self.disk, self.log.uuid(), group, saved).map_err(|e| in_group(group, e))?;
        Ok((snapshot.members().clone(), Box::new(snapshot)))
    }
}
