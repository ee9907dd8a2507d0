//! The work of a batch under the commit lock: the check for conflicts, and the update of the groups
//! in memory.

use std::collections::HashMap;
use std::sync::Arc;

use super::Store;
use crate::groups::staged::{NewName, Replaces, Staged, key_limit};
use crate::groups::table::shared_group::{ConflictSet, SharedGroup};
use crate::groups::types::error::{Error, Result, StreamProblem};
use crate::groups::types::state::State;
use crate::{Placement, SubmitOptions, Ticket, Wait};

pub(super) struct Submission<'a> {
    store: &'a Store,
    staged: &'a Staged,
    /// The number of batches that had been applied before this one read any group.
    begun_after: u64,
}

impl<'b> Submission<'b> {
    pub(super) fn new(store: &'b Store, staged: &'b Staged, begun_after: u64) -> Self {
        Submission { store, staged, begun_after }
    }

    pub(super) fn submit(
        &self,
        how: SubmitOptions,
        wait: Wait<'_, '_>,
        lost: &mut dyn FnMut(u64, &State),
    ) -> Result<Option<Ticket>> {
        let records = &self.staged.records;
        let wal = &self.store.wal;
        let mut grown = Vec::new();
        let place = |at: &Placement| self.place(at, lost, &mut grown);
        // Another thread may make the batch durable while this one is still busy with the disk.
        let notify = |awaited| self.wake(awaited);
        let ticket = wal.submit_waiting(records, how, wait, || self.admit(), place, notify)?;
        for group in grown {
            self.store.groups.measure_state(group, wal);
        }
        Ok(ticket)
    }

    #[inline]
    fn wake(&self, awaited: Vec<&SharedGroup>) {
        for group in awaited {
            // After a rewind, every waiting consumer must check its offset.
            group
                .waiters
                .wake(|| if self.rewinds(group) { u64::MAX } else { group.contents.read().reached() });
        }
    }

    /// Checks that the names of the tagged groups (streams and their auxiliary groups) that the
    /// batch creates are not in use.
    fn admit_names(&self) -> Result<()> {
        let is_removed = |group: &Arc<SharedGroup>| {
            self.staged.groups().iter().any(|g| Arc::ptr_eq(&g.draft.group, group) && g.draft.is_removed())
        };
        let mut in_this_batch = HashMap::new();
        for NewName { nth, key } in &self.staged.names {
            let draft = &self.staged.at(*nth)?.draft;
            if draft.is_removed() {
                continue;
            }
            let holder = self.store.groups.names.get(key).into_iter().find(|group| !is_removed(group));
            if let Some(group) = holder.map(|group| group.id).or(in_this_batch.insert(key, draft.group.id)) {
                return Err(Error::Stream { group, problem: StreamProblem::NameTaken });
            }
        }
        Ok(())
    }

    fn admit(&self) -> Result<()> {
        self.admit_groups()?;
        self.staged.rewinds.iter().try_for_each(|rewind| rewind.admit(&self.store.groups))?;
        if !self.staged.names.is_empty() {
            self.admit_names()?;
        }
        if self.staged.put_bytes() > 0 && !self.staged.may_exceed_key_limit {
            key_limit::admit(self.staged, &self.store.groups)?;
        }
        Ok(())
    }

    /// Checks that no other batch has changed what this one depends on.
    fn admit_groups(&self) -> Result<()> {
        if self.store.groups.applied() == self.begun_after {
            return Ok(());
        }
        for (nth, in_batch) in self.staged.groups().iter().enumerate() {
            self.staged.ahead.fetch_after(nth);
            let group = in_batch.draft.group.id;
            match in_batch.created {
                Some(Replaces::None) if self.store.groups.has(group) => {
                    return Err(Error::GroupExists { group });
                }
                Some(_) => continue,
                None => {}
            }
            let contents = in_batch.draft.group.contents.read();
            if contents.gone && in_batch.is_changed() {
                return Err(Error::NoSuchGroup { group });
            }
            // A concurrent purge conflicts only if it removed entries that this batch replaces.
            let purged_under_batch = !in_batch.depends.has(ConflictSet::Purge)
                && in_batch.draft.reaches_below(contents.first_index());
            if purged_under_batch || contents.versions.differ(in_batch.versions, in_batch.depends) {
                return Err(Error::BatchConflict { group });
            }
        }
        Ok(())
    }

    /// Whether the batch discards offsets of the stream in this group.
    fn rewinds(&self, group: &SharedGroup) -> bool {
        self.staged.rewinds.iter().any(|rewind| rewind.group() == group.id)
    }

    /// Applies the batch to the groups in memory, and returns those with waiting tasks.
    /// It adds those whose State the codec must measure again to `grown`.
    fn place<'a>(
        &'a self,
        at: &Placement,
        lost: &mut dyn FnMut(u64, &State),
        grown: &mut Vec<&'a SharedGroup>,
    ) -> Vec<&'a SharedGroup> {
        let mut awaited: Vec<&SharedGroup> = Vec::new();
        self.store.groups.recent.add(at, &self.staged.changes);
        let mut has_new_group = false;
        for (nth, in_batch) in self.staged.groups().iter().enumerate() {
            self.staged.ahead.fetch_after(nth);
            if !in_batch.is_changed() {
                continue;
            }
            let group = &in_batch.draft.group;
            let mut contents = group.contents.write();
            let may_lose_tag = in_batch.touched.has(ConflictSet::Rest);
            let old_key = may_lose_tag.then(|| contents.state().tag().map(|tag| tag.key.to_vec())).flatten();
            if self.rewinds(group) {
                group.waiters.count_rewind(contents.offsets().end);
            }
            let key_bytes = contents.keys.size();
            let state_before = self.store.groups.state_size(&contents);
            let had_entries = contents.has_entries();
            contents.keys.enter_segment(at.segment_start());
            self.staged.apply(in_batch, &mut contents, at, lost);
            group.publish_bounds(&contents);
            self.store.groups.note_entries(had_entries, contents.has_entries());
            self.store.groups.resize_keys(key_bytes, contents.keys.size());
            let state = self.store.groups.state_size(&contents);
            if in_batch.created.is_none() {
                self.store.groups.resize_states(state_before.restated, state.restated);
            }
            if state.must_be_measured {
                grown.push(group);
            }
            let gone = contents.gone;
            if let Some(key) =
                old_key.filter(|key| gone || contents.state().tag().is_none_or(|tag| tag.key != key))
            {
                self.store.groups.names.remove(&key, group);
            }
            if group.waiters.are_any() {
                awaited.push(group);
            }
            drop(contents);
            match in_batch.created {
                Some(_) if !gone => {
                    self.store.groups.put(Arc::clone(group));
                    has_new_group = true;
                }
                None if gone => {
                    self.store.groups.remove(group.id);
                    self.store.memory.note_removal();
                }
                _ => {}
            }
        }
        if self.staged.has_log_keys() {
            self.place_log_keys(at);
        }
        // The disk may be full before the reserve grows with the next segment.
        if has_new_group {
            self.store.wal.request_refill(at.end());
        }
        self.store.reserve.note_applied(&self.staged.changes);
        self.store.groups.count_applied();
        awaited
    }

    fn place_log_keys(&self, at: &Placement) {
        let mut contents = self.store.groups.log_keys().contents.write();
        let key_bytes = contents.keys.size();
        contents.keys.enter_segment(at.segment_start());
        self.staged.log_key_changes(at.lsn()).for_each(|change| contents.apply(change));
        self.store.groups.resize_keys(key_bytes, contents.keys.size());
    }
}
